//! Parameters of a list, from the URL or a JSON body.

use std::time::Duration;

use aerodb_engine::Limits;
use aerodb_engine::filter::Filter;
use aerodb_engine::json::{FieldPath, Value};
use aerodb_engine::order::SortOrder;
use aerodb_engine::prepare;
use aerodb_engine::projection::Projection;
use aerodb_engine::view::{
    AGGREGATES_MAX, Aggregate, CountMode, GROUP_PATHS_MAX, Grouping, ListQuery,
};
use http::HeaderMap;

use super::spelling;
use aerodb_api_core::access::ListRequest;
use aerodb_api_core::request::as_of;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::Freshness;
use aerodb_api_http::error::{Code, Problem};

/// The parts of a query, wherever they came from.
#[derive(Default)]
struct QueryParts {
    filter: Option<Filter>,
    select: Option<Projection>,
    excerpts: Vec<FieldPath>,
    order: SortOrder,
    limit: Option<u64>,
    offset: Option<u64>,
    cursor: Option<String>,
    count: CountMode,
    group_by: Option<Vec<FieldPath>>,
    aggregates: Vec<(String, Aggregate)>,
    distinct: Option<Vec<FieldPath>>,
    timeout_ms: Option<u64>,
}

/// Takes `?filter=`.
pub(super) fn filter_param(
    params: &mut QueryParams,
    limits: &Limits,
) -> Result<Option<Filter>, Problem> {
    let Some(text) = params.take("filter") else { return Ok(None) };
    let value = prepare::body(text.as_bytes(), limits).map_err(|error| {
        let problem = Problem::from(prepare::Error { path: "filter".into(), ..error });
        problem.prefixed("filter: ")
    })?;
    spelling::filter(&value, "filter").map(Some)
}

/// Reads `?filter=..&select=..`.
pub(super) fn list_from_params(
    mut params: QueryParams,
    headers: &HeaderMap,
    limits: &Limits,
    caller: &str,
) -> Result<ListRequest, Problem> {
    let freshness = Freshness::take(&mut params, headers)?;
    let filter = filter_param(&mut params, limits)?;
    let parts = QueryParts {
        filter,
        select: params.take("select").map(|text| spelling::select(&text)).transpose()?.flatten(),
        excerpts: match params.take("excerpts") {
            Some(text) => {
                let names = text.split(',').map(|name| Value::from(name.trim())).collect();
                paths(&Value::Array(names)).ok_or_else(|| Problem::parameter("excerpts", PATHS))?
            }
            None => Vec::new(),
        },
        order: spelling::order(&params.take("order").unwrap_or_default())?,
        limit: params.take_number("limit", 1, limits.page_items_max as u64)?,
        offset: params.take_number("offset", 0, limits.page_offset_max as u64)?,
        cursor: params.take("cursor"),
        count: match params.take("count") {
            Some(text) => count(&text).ok_or_else(|| Problem::parameter("count", COUNTS))?,
            None => CountMode::None,
        },
        timeout_ms: params.take_number("timeout_ms", 1, limits.query_ms_max)?,
        ..QueryParts::default()
    };
    params.finish_with(spelling::advice)?;
    parts.request(freshness, limits, caller)
}

/// The list that a body asks to explain, and its `analyze`: whether the query is run too.
pub(super) fn list_to_explain(
    body: &[u8],
    params: QueryParams,
    headers: &HeaderMap,
    limits: &Limits,
    caller: &str,
) -> Result<(ListRequest, bool), Problem> {
    let Value::Object(mut members) = prepare::body(body, limits)? else {
        return Err(Problem::new(Code::InvalidParameter, "the query must be a JSON object"));
    };
    let analyze =
        match members.iter().position(|(name, _)| name == "analyze").map(|at| members.remove(at).1)
        {
            None | Some(Value::Null) => false,
            Some(Value::Bool(analyze)) => analyze,
            Some(_) => return Err(Problem::parameter("/analyze", "expected `true` or `false`")),
        };
    Ok((list_from_members(members, params, headers, limits, caller)?, analyze))
}

/// Reads `{"filter":{..},"select":["a"],..}`. How fresh the read must be is said in the URL;
/// `as_of` in either.
pub(super) fn list_from_body(
    body: &[u8],
    params: QueryParams,
    headers: &HeaderMap,
    limits: &Limits,
    caller: &str,
) -> Result<ListRequest, Problem> {
    let Value::Object(members) = prepare::body(body, limits)? else {
        return Err(Problem::new(Code::InvalidParameter, "the query must be a JSON object"));
    };
    list_from_members(members, params, headers, limits, caller)
}

fn list_from_members(
    members: Vec<(String, Value)>,
    mut params: QueryParams,
    headers: &HeaderMap,
    limits: &Limits,
    caller: &str,
) -> Result<ListRequest, Problem> {
    let mut freshness = Freshness::take(&mut params, headers)?;
    params.finish()?;
    let mut parts = QueryParts::default();
    for (name, value) in members {
        let invalid = |message: &str| Problem::parameter(&format!("/{name}"), message);
        let whole =
            |min, max: usize| number(&value).filter(|number| (min..=max as u64).contains(number));
        let bounds =
            |min: u64, max: usize| invalid(&format!("expected an integer from {min} to {max}"));
        match name.as_str() {
            // Null means absent.
            _ if value.is_null() => {}
            "filter" => parts.filter = Some(spelling::filter(&value, "/filter")?),
            "select" => {
                parts.select = match &value {
                    Value::String(text) => spelling::select(text)?,
                    other => Some(Projection::from_value(other)?),
                };
            }
            "order" => {
                let text = value
                    .as_str()
                    .ok_or_else(|| invalid("expected a string such as `n.desc,a`"))?;
                parts.order = spelling::order(text)?;
            }
            "limit" => {
                let max = limits.page_items_max;
                parts.limit = Some(whole(1, max).ok_or_else(|| bounds(1, max))?);
            }
            "offset" => {
                let max = limits.page_offset_max;
                parts.offset = Some(whole(0, max).ok_or_else(|| bounds(0, max))?);
            }
            "cursor" => {
                parts.cursor =
                    Some(value.as_str().ok_or_else(|| invalid("expected a string"))?.to_owned())
            }
            "count" => {
                parts.count = value.as_str().and_then(count).ok_or_else(|| invalid(COUNTS))?
            }
            "excerpts" => parts.excerpts = paths(&value).ok_or_else(|| invalid(PATHS))?,
            "group_by" => parts.group_by = Some(paths(&value).ok_or_else(|| invalid(PATHS))?),
            "distinct" => parts.distinct = Some(paths(&value).ok_or_else(|| invalid(PATHS))?),
            "aggregates" => parts.aggregates = aggregates(&value)?,
            "timeout_ms" => {
                let max = limits.query_ms_max as usize;
                parts.timeout_ms = Some(whole(1, max).ok_or_else(|| bounds(1, max))?);
            }
            // A snapshot's name: its revision is among the parameters by now.
            "as_of" if value.as_str().is_some_and(as_of::is_name) && freshness.as_of.is_some() => {}
            "as_of" => {
                let revision = number(&value)
                    .ok_or_else(|| invalid("expected a revision or a snapshot name"))?;
                if freshness.as_of.is_some_and(|other| other != revision) {
                    return Err(invalid("conflicts with `as_of` in the URL"));
                }
                freshness.as_of = Some(revision);
            }
            _ => {
                let shown: String = name.chars().take(64).collect();
                let advice = spelling::advice(&shown, value.as_str().unwrap_or_default());
                let detail = format!("unknown query field {shown:?}: {advice}");
                return Err(Problem::new(Code::UnknownParameter, detail)
                    .with_mistake(format!("/{shown}"), advice));
            }
        }
    }
    parts.request(freshness, limits, caller)
}

const COUNTS: &str = "expected `none`, `estimated` or `exact`";

fn count(text: &str) -> Option<CountMode> {
    match text {
        "none" => Some(CountMode::None),
        "estimated" => Some(CountMode::Estimated),
        "exact" => Some(CountMode::Exact),
        _ => None,
    }
}

fn number(value: &Value) -> Option<u64> {
    match value {
        Value::Int(number) => u64::try_from(*number).ok(),
        Value::UInt(number) => Some(*number),
        _ => None,
    }
}

const PATHS: &str = "expected a field or an array of 1 to 8 distinct fields, such as \
     `[\"city\",\"address.street\"]`";

/// A field, or several.
fn paths(value: &Value) -> Option<Vec<FieldPath>> {
    let items = value.as_array().unwrap_or(std::slice::from_ref(value));
    let paths: Vec<FieldPath> =
        items.iter().map(|item| FieldPath::parse(item.as_str()?).ok()).collect::<Option<_>>()?;
    let apart = paths.iter().enumerate().all(|(at, path)| !paths[..at].contains(path));
    (apart && (1..=GROUP_PATHS_MAX).contains(&paths.len())).then_some(paths)
}

/// `{"n":{"count":"*"},"total":{"sum":"amount"}}`.
fn aggregates(value: &Value) -> Result<Vec<(String, Aggregate)>, Problem> {
    let refused = |path: &str, message: &str| {
        let problem = Problem::new(Code::InvalidGroup, format!("aggregates: {message}"));
        problem.with_mistake(format!("/aggregates{path}"), message)
    };
    let entries = value
        .as_object()
        .ok_or_else(|| refused("", "expected an object that maps names to aggregate functions"))?;
    if entries.len() > AGGREGATES_MAX {
        return Err(refused("", "expected at most 32 aggregates"));
    }
    let one = |(name, figure): &(String, Value)| {
        let place = format!("/{}", name.chars().take(64).collect::<String>());
        let problem = || {
            refused(
                &place,
                "expected `count` with a field or `*`, or `sum`, `avg`, `min` or `max` with a \
                 field",
            )
        };
        let Some([(function, of)]) = figure.as_object() else { return Err(problem()) };
        let of = of.as_str().ok_or_else(problem)?;
        if (function.as_str(), of) == ("count", "*") {
            return Ok((name.clone(), Aggregate::Count(None)));
        }
        let path = FieldPath::parse(of).map_err(|_| problem())?;
        let aggregate = match function.as_str() {
            "count" => Aggregate::Count(Some(path)),
            "sum" => Aggregate::Sum(path),
            "avg" => Aggregate::Avg(path),
            "min" => Aggregate::Min(path),
            "max" => Aggregate::Max(path),
            _ => return Err(problem()),
        };
        Ok((name.clone(), aggregate))
    };
    entries.iter().map(one).collect()
}

impl QueryParts {
    /// The groups that were asked for, if any were.
    fn grouping(&mut self) -> Result<Option<Grouping>, Problem> {
        let refused = |message: &str| {
            Problem::new(Code::InvalidGroup, message).with_mistake("/group_by", message)
        };
        let aggregates = std::mem::take(&mut self.aggregates);
        let group_by = match (self.group_by.take(), self.distinct.take()) {
            (Some(_), Some(_)) => {
                return Err(refused("`distinct` cannot be combined with `group_by`"));
            }
            (None, Some(_)) if !aggregates.is_empty() => {
                return Err(refused(
                    "`distinct` cannot be combined with `aggregates`; use `group_by`",
                ));
            }
            (Some(paths), None) | (None, Some(paths)) => paths,
            (None, None) if aggregates.is_empty() => return Ok(None),
            (None, None) => Vec::new(),
        };
        if self.select.is_some() || !self.excerpts.is_empty() {
            return Err(refused(
                "`select` and `excerpts` cannot be used in a grouped query, which returns only \
                 its grouping fields and aggregates",
            ));
        }
        let shown: Vec<String> = group_by.iter().map(FieldPath::to_string).collect();
        if let Some((name, _)) = aggregates.iter().find(|(name, _)| shown.contains(name)) {
            return Err(refused(&format!(
                "{name:?} is both a grouping field and an aggregate name; rename the aggregate"
            )));
        }
        Ok(Some(Grouping { group_by, aggregates }))
    }

    fn request(
        mut self,
        freshness: Freshness,
        limits: &Limits,
        caller: &str,
    ) -> Result<ListRequest, Problem> {
        let grouping = self.grouping()?;
        let offset = self.offset.unwrap_or(0) as usize;
        if offset > 0 && self.cursor.is_some() {
            return Err(Problem::parameter("offset", "cannot be combined with `cursor`"));
        }
        let query = ListQuery {
            // One that turns nothing away is none: what is known of all documents then holds.
            filter: self.filter.filter(|filter| !filter.conditions.is_empty()),
            policy_conditions: 0,
            bytes_max: usize::MAX,
            select: self.select,
            excerpts: self.excerpts,
            order: match grouping {
                Some(_) => self.order,
                None => {
                    spelling::check_order(&self.order)?;
                    self.order.for_documents()
                }
            },
            limit: self.limit.map_or(limits.page_items_default, |limit| limit as usize),
            offset,
            cursor: self.cursor,
            cursor_revision: Default::default(),
            count: self.count,
            as_of: freshness.as_of,
            grouping,
            caller: caller.to_owned(),
        };
        // The cursor names the revision of all its pages. An `as_of` beside it must be the same,
        // and the read does not wait for it.
        let freshness =
            Freshness { as_of: freshness.as_of.filter(|_| query.cursor.is_none()), ..freshness };
        let timeout = Duration::from_millis(self.timeout_ms.unwrap_or(limits.query_ms_max));
        Ok(ListRequest { query, freshness, limited: self.limit.is_some(), timeout })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url(query: &str) -> Result<ListRequest, Problem> {
        list_from_params(
            QueryParams::parse(Some(query))?,
            &HeaderMap::new(),
            &Limits::default(),
            "k",
        )
    }

    fn body(body: &str) -> Result<ListRequest, Problem> {
        list_from_body(
            body.as_bytes(),
            QueryParams::default(),
            &HeaderMap::new(),
            &Limits::default(),
            "k",
        )
    }

    /// Ids decide an order of documents; among groups `id` is a field as any other.
    #[test]
    fn order_ignores_keys_after_the_id_except_in_groups() {
        let keys = |query: &str| body(query).unwrap().query.order.keys().len();
        assert_eq!(keys(r#"{"order":"id,n"}"#), 0);
        assert_eq!(keys(r#"{"order":"id.desc,n"}"#), 1);
        assert_eq!(keys(r#"{"order":"id,n","distinct":["id","n"]}"#), 2);
    }

    fn at(result: Result<ListRequest, Problem>) -> (Code, Option<String>) {
        let problem = result.expect_err("it is refused");
        (problem.code(), problem.mistakes().first().map(|mistake| mistake.path.clone()))
    }

    #[test]
    fn query_url_and_body_are_equivalent() {
        let a = url(
            "filter=%7B%22n%22%3A%7B%22$gte%22%3A21%7D%7D&select=a,b.c&order=n.desc&limit=5&offset=2&count=exact&as_of=7&timeout_ms=90",
        );
        let b = body(
            r#"{"filter":{"n":{"$gte":21}},"select":["a","b.c"],"order":"n.desc","limit":5,"offset":2,"count":"exact","as_of":7,"timeout_ms":90}"#,
        );
        let (a, b) = (a.unwrap(), b.unwrap());
        assert_eq!(format!("{a:?}"), format!("{b:?}"));
        assert_eq!(
            (a.query.limit, a.query.offset, a.query.as_of, a.limited),
            (5, 2, Some(7), true)
        );
        assert_eq!((a.freshness.as_of, a.timeout), (Some(7), Duration::from_millis(90)));
        assert_eq!(url("").unwrap().timeout, Duration::from_millis(Limits::default().query_ms_max));
    }

    #[test]
    fn query_limit_has_a_default() {
        let wanted = url("").unwrap();
        assert_eq!(
            (wanted.query.limit, wanted.limited, wanted.query.caller.as_str()),
            (100, false, "k")
        );
        assert_eq!(body(r#"{"limit":null}"#).unwrap().query.limit, 100);
    }

    #[test]
    fn empty_filters_are_ignored() {
        assert_eq!(url("filter=%7B%7D").unwrap().query.filter, None);
        assert_eq!(body(r#"{"filter":{}}"#).unwrap().query.filter, None);
        assert!(body(r#"{"filter":{"n":1}}"#).unwrap().query.filter.is_some());
    }

    #[test]
    fn query_errors_name_the_parameter() {
        for bad in ["-1", "0", "1001", "x", ""] {
            assert_eq!(
                at(url(&format!("limit={bad}"))),
                (Code::InvalidParameter, Some("limit".into())),
                "{bad}"
            );
        }
        for bad in ["-1", "0", "1001", "\"5\"", "5.0", "[]"] {
            let refused = at(body(&format!(r#"{{"limit":{bad}}}"#)));
            assert_eq!(refused, (Code::InvalidParameter, Some("/limit".into())), "{bad}");
        }
        for bad in ["0", "30001"] {
            assert_eq!(at(url(&format!("timeout_ms={bad}"))).0, Code::InvalidParameter, "{bad}");
            assert_eq!(
                at(body(&format!(r#"{{"timeout_ms":{bad}}}"#))).0,
                Code::InvalidParameter,
                "{bad}"
            );
        }
        assert_eq!(at(url("filter=%7B")), (Code::InvalidJson, Some("filter".into())));
        assert_eq!(at(url("filter=%7B%22a%22:1,%22a%22:2%7D")).0, Code::DuplicateKey);
        assert_eq!(at(url("filter=%5B%5D")).0, Code::InvalidFilter);
        assert_eq!(
            at(body(r#"{"filter":{"a":{"$nearby":1}}}"#)),
            (Code::UnknownOperator, Some("/filter/a/$nearby".into()))
        );
        assert_eq!(at(url("order=a,,b")).0, Code::InvalidOrder);
        assert_eq!(at(url("select=")).0, Code::InvalidSelect);
        assert_eq!(at(url("count=maybe")).0, Code::InvalidParameter);
        assert_eq!(at(url("page=2")), (Code::UnknownParameter, Some("page".into())));
        assert_eq!(at(body(r#"{"page":2}"#)), (Code::UnknownParameter, Some("/page".into())));
        for bad in [
            r#"{"group_by":[]}"#,
            r#"{"group_by":["a","a"]}"#,
            r#"{"group_by":[1]}"#,
            r#"{"distinct":"a..b"}"#,
        ] {
            assert_eq!(at(body(bad)).0, Code::InvalidParameter, "{bad}");
        }
        for bad in [
            r#"{"group_by":["a"],"distinct":"b"}"#,
            r#"{"group_by":["a"],"select":["a"]}"#,
            r#"{"group_by":["n"],"aggregates":{"n":{"count":"*"}}}"#,
            r#"{"aggregates":{"n":{"median":"a"}}}"#,
            r#"{"aggregates":{"n":{"sum":"*","avg":"a"}}}"#,
            r#"{"aggregates":[]}"#,
        ] {
            assert_eq!(at(body(bad)).0, Code::InvalidGroup, "{bad}");
        }
        assert_eq!(at(body("[]")).0, Code::InvalidParameter);
        assert_eq!(at(body("{")).0, Code::InvalidJson);
        assert_eq!(at(url("offset=5&cursor=x")), (Code::InvalidParameter, Some("offset".into())));
        assert!(url("offset=0&cursor=x").is_ok());
    }
}
