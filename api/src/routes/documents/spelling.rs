//! Orders, selections and parameters as other products spell them.
//!
//! A spelling with one meaning is understood. Any other is refused with the right form: taken for
//! the name of a field it would be answered, with documents in the wrong order or without the
//! fields that were meant.

use std::borrow::Cow;

use aerodb_engine::filter::Filter;
use aerodb_engine::json::{FieldPath, Value as Document};
use aerodb_engine::order::SortOrder;
use aerodb_engine::projection::Projection;
use serde_json::{Value, json};

use aerodb_api_http::error::convert::bad_filter;
use aerodb_api_http::error::{Code, Problem};

/// All fields of documents that begin with `_`.
const SYSTEM_FIELDS: [&str; 5] =
    ["_revision", "_created_at", "_updated_at", "_relevance", "_distance"];
/// Fields that a search adds to its results. Documents do not have them when they are filtered.
const COMPUTED_FIELDS: [&str; 3] = ["_relevance", "_distance", "_excerpts"];
/// Bytes of a parameter's value that advice repeats, at most.
const REPEATED_BYTES_MAX: usize = 200;

/// Reads an order of documents or groups, such as `age.desc,name`.
///
/// Understood are also `-age`, `+age`, `age desc`, `age:desc`, `age:-1`, `desc(age)`, blanks around
/// keys, and where nulls are to be if they are there anyway. A field with a name like that is
/// `-age.asc`.
pub(super) fn order(text: &str) -> Result<SortOrder, Problem> {
    if text.starts_with(['[', '{', '"']) {
        return Err(no_order("expected an unquoted sort order such as `age.desc,name`"));
    }
    let keys = text.split(',').map(order_key).collect::<Result<Vec<_>, _>>()?;
    // Whether it is over groups is not known yet.
    Ok(SortOrder::parse_for_groups(&keys.join(","))?)
}

fn order_key(text: &str) -> Result<Cow<'_, str>, Problem> {
    let (key, nulls_first) = without_nulls(text.trim());
    let (path, descending) = match direction(key) {
        Some(found) => found,
        None => match ambiguous(key) {
            Some(problem) => return Err(problem),
            None if nulls_first.is_none() => return Ok(key.into()),
            None => (key, false),
        },
    };
    let nulls = match nulls_first {
        Some(true) if descending => ".nullsfirst",
        Some(false) if !descending => ".nullslast",
        // Null is less than any other value.
        _ => "",
    };
    Ok(format!("{}.{}{nulls}", path.trim(), way(descending)).into())
}

fn way(descending: bool) -> &'static str {
    if descending { "desc" } else { "asc" }
}

/// Cuts off where nulls are to be, and tells whether that is before everything else.
fn without_nulls(key: &str) -> (&str, Option<bool>) {
    for (end, first) in [
        (".nullsfirst", true),
        (".nullslast", false),
        (" nulls first", true),
        (" nulls last", false),
    ] {
        let at = key.len().saturating_sub(end.len());
        if key.get(at..).is_some_and(|found| found.eq_ignore_ascii_case(end)) {
            return (&key[..at], Some(first));
        }
    }
    (key, None)
}

/// The field of a key and whether it is descending, where the key says that.
fn direction(key: &str) -> Option<(&str, bool)> {
    if let Some((path, way @ ("asc" | "desc"))) = key.rsplit_once('.') {
        return Some((path, way == "desc"));
    }
    let called = |name: &str| key.strip_prefix(name)?.strip_prefix('(')?.strip_suffix(')');
    let signed = |sign: char| key.strip_prefix(sign).filter(|path| !path.is_empty());
    if let Some(path) = signed('-').or_else(|| called("desc")) {
        return Some((path, true));
    }
    if let Some(path) = signed('+').or_else(|| called("asc")) {
        return Some((path, false));
    }
    let (path, last) = key.rsplit_once([' ', ':'])?;
    match last {
        "1" | "-1" if key.ends_with(&[":", last].concat()) => Some((path, last == "-1")),
        _ => Some((path, is_descending(last)?)),
    }
}

fn is_descending(word: &str) -> Option<bool> {
    let is = |names: [&str; 2]| names.iter().any(|name| word.eq_ignore_ascii_case(name));
    if is(["desc", "descending"]) { Some(true) } else { is(["asc", "ascending"]).then_some(false) }
}

/// A key that may name a field as well as a direction.
fn ambiguous(key: &str) -> Option<Problem> {
    let (path, last) = key.rsplit_once(['.', '-']).filter(|(path, _)| !path.is_empty())?;
    let way = way(is_descending(last)?);
    Some(no_order(&format!(
        "`{key}` is ambiguous: use `{path}.{way}`, or `{key}.asc` to sort by a field with that \
         name"
    )))
}

fn no_order(message: &str) -> Problem {
    Problem::new(Code::InvalidOrder, message).with_mistake("order", message)
}

/// Refuses an order of documents by a field that none can have.
pub(super) fn check_order(order: &SortOrder) -> Result<(), Problem> {
    match order.keys().iter().find_map(|key| foreign(&key.path)) {
        Some(message) => Err(no_order(&message)),
        None => Ok(()),
    }
}

/// Reads a selection such as `a,b.c`. `*` stands for all fields, and is none.
pub(crate) fn select(text: &str) -> Result<Option<Projection>, Problem> {
    if text.trim() == "*" {
        return Ok(None);
    }
    let refused = |message: String| {
        Problem::new(Code::InvalidSelect, &*message).with_mistake("select", message)
    };
    let names: Vec<&str> = text.split(',').map(str::trim).collect();
    if let Some(name) =
        names.iter().find(|name| name.starts_with(['-', '[', '{', '"']) || **name == "*")
    {
        return Err(refused(format!(
            "invalid field `{name}`: expected a list of fields to return, such as `a,b.c`"
        )));
    }
    let select = Projection::parse(&names.join(","))?;
    match select.paths().iter().find_map(foreign) {
        Some(message) => Err(refused(message)),
        None => Ok(Some(select)),
    }
}

/// Reads a filter that stands at `at` in the request.
pub(super) fn filter(value: &Document, at: &str) -> Result<Filter, Problem> {
    let filter = Filter::parse(value).map_err(|error| bad_filter(at, error))?;
    // `{"_id":{"$ne":"a"}}` would hold for all documents.
    let mut found = None;
    filter.each_path(&mut |path| found = found.take().or_else(|| explain_unfilterable(path)));
    if let Some(message) = found {
        return Err(Problem::new(Code::InvalidPath, &*message).with_mistake(at, message));
    }
    match bare_operator(value) {
        Some(message) => {
            Err(Problem::new(Code::InvalidFilter, &*message).with_mistake(at, message))
        }
        None => Ok(filter),
    }
}

/// Why a filter cannot test `path`, if it cannot.
fn explain_unfilterable(path: &FieldPath) -> Option<String> {
    let name = path.segments().first()?.name();
    if !COMPUTED_FIELDS.contains(&name) {
        return foreign(path);
    }
    Some(format!(
        "cannot filter on `{name}`, because it is computed after filtering: use `max_distance` in \
         `$near` to limit the distance, or `order=_relevance` with `limit` for the best matches"
    ))
}

/// Finds operators without `$`, as in `{"age":{"gte":21}}`, which would compare age with an object.
fn bare_operator(filter: &Document) -> Option<String> {
    filter.as_object()?.iter().find_map(|(name, value)| match (name.as_str(), value) {
        ("$and" | "$or" | "$nor", Document::Array(filters)) => {
            filters.iter().find_map(bare_operator)
        }
        ("$not", filter) => bare_operator(filter),
        (path, Document::Object(tests)) if !tests.is_empty() && !path.starts_with('$') => {
            // Words with a `$` are operators: the filter's own parser has read them.
            if !tests.iter().all(|(word, _)| !word.starts_with('$') && operator(word).is_some()) {
                return None;
            }
            let word = &tests[0].0;
            let right = operator(word).unwrap_or("$eq");
            Some(format!(
                "`{word}` in `{path}` is not an operator: use `{right}`, or \
                 `{{\"$eq\":{{\"{word}\":..}}}}` to match a literal object"
            ))
        }
        _ => None,
    })
}

/// Why a path leads to nothing in any document, if its name shows that.
fn foreign(path: &FieldPath) -> Option<String> {
    let name = path.segments().first()?.name();
    if !name.starts_with('_') || SYSTEM_FIELDS.contains(&name) {
        return None;
    }
    let right = match name {
        "_id" => "use `id` for the document ID".to_owned(),
        _ => format!(
            "names that start with `_` are reserved for the system fields {}",
            SYSTEM_FIELDS.join(", ")
        ),
    };
    Some(format!("unknown field `{name}`: {right}"))
}

/// The right form of a parameter that a list does not have.
pub(super) fn advice(name: &str, value: &str) -> String {
    let value = match value.len() <= REPEATED_BYTES_MAX {
        true => value,
        false => "..",
    };
    let plain: String =
        name.chars().filter(char::is_ascii_alphanumeric).collect::<String>().to_ascii_lowercase();
    match plain.as_str() {
        "order" | "sort" | "orderby" | "sortby" | "ordering" | "sorting" => match order(value) {
            Ok(order) if !order.is_by_id() => format!("use `order={order}`"),
            _ => "use `order=age.desc`".to_owned(),
        },
        "direction" | "dir" | "sortdir" | "sortdirection" | "sortorder" | "desc" | "descending"
        | "reverse" => "specify the direction in `order`, as in `order=age.desc`".to_owned(),
        "limit" | "perpage" | "pagesize" | "size" | "top" | "take" | "first" | "pagelimit"
        | "max" | "maxresults" => {
            format!("use `limit={}`", if value.is_empty() { "50" } else { value })
        }
        "offset" | "skip" | "start" | "startat" | "startindex" | "pageoffset" => {
            format!("use `offset={}`", if value.is_empty() { "50" } else { value })
        }
        "page" | "pagenumber" | "pageno" | "after" | "startafter" | "pagetoken" | "nextcursor"
        | "pagecursor" | "bookmark" | "continuation" | "cursor" => {
            "use `cursor=..` with the `next_cursor` of the previous page, or `offset` to skip \
             documents"
                .to_owned()
        }
        "select" | "fields" | "field" | "columns" | "projection" | "project" | "attributes"
        | "include" | "only" => {
            format!("use `select={}`", if value.is_empty() { "a,b.c" } else { value })
        }
        "filter" | "where" | "q" | "query" | "search" | "filters" | "selector" | "find"
        | "match" => r#"conditions are JSON: `filter={"age":{"$gte":21}}`"#.to_owned(),
        "total" | "includecount" | "includetotal" | "withcount" | "counttotal" => {
            "use `count=exact`".to_owned()
        }
        "groupby" | "distinct" | "aggregates" | "aggregate" | "group" => {
            "use `POST /api/{collection}/query` for grouping and aggregation".to_owned()
        }
        _ => format!("to filter by a field, use `filter={}`", condition(name, value)),
    }
}

/// A condition as other products have it in a URL: `age=21`, `age=gte.21`, `age[gte]=21`,
/// `age__gte=21`, `filter[age]=21`.
fn condition(name: &str, value: &str) -> Value {
    let name = name.strip_suffix("[]").unwrap_or(name);
    let name = name
        .strip_prefix("filter[")
        .and_then(|rest| rest.split_once(']'))
        .map_or_else(|| name.to_owned(), |(field, rest)| format!("{field}{rest}"));
    let bracketed = name.strip_suffix(']').and_then(|name| name.split_once('['));
    let within = bracketed
        .or_else(|| name.split_once("__"))
        .and_then(|(path, word)| Some((path, operator(word)?)));
    let (path, operator, value) = match (within, value.split_once('.')) {
        (Some((path, operator)), _) => (path, operator, value),
        (None, Some((word, value))) if operator(word).is_some() => {
            (&*name, operator(word).unwrap_or("$eq"), value)
        }
        _ => (&*name, "$eq", value),
    };
    // Text that looks like a number, true, false or null is read as such.
    let value = match serde_json::from_str(value) {
        Ok(Value::Array(_) | Value::Object(_)) | Err(_) => Value::from(value),
        Ok(value) => value,
    };
    match operator {
        "$eq" => json!({ path: value }),
        "$in" => json!({ path: { "$in": [value] } }),
        _ => json!({ path: { operator: value } }),
    }
}

fn operator(word: &str) -> Option<&'static str> {
    Some(match word.trim_start_matches('$') {
        "eq" | "is" | "exact" => "$eq",
        "ne" | "neq" | "not" => "$ne",
        "gt" => "$gt",
        "gte" | "ge" => "$gte",
        "lt" => "$lt",
        "lte" | "le" => "$lte",
        "in" => "$in",
        "contains" => "$contains",
        "startswith" | "startsWith" => "$startsWith",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_accepts_unambiguous_spellings() {
        for (text, expected) in [
            ("", ""),
            ("age", "age.asc"),
            ("age.desc,name", "age.desc,name.asc"),
            ("-age", "age.desc"),
            ("-age,+name, city", "age.desc,name.asc,city.asc"),
            ("age desc", "age.desc"),
            ("age DESC, full name", "age.desc,full name.asc"),
            ("a.b:desc", "a.b.desc"),
            ("age:-1,name:1", "age.desc,name.asc"),
            ("age descending", "age.desc"),
            ("desc(age)", "age.desc"),
            ("age.desc.nullslast,name.nullsfirst", "age.desc,name.asc"),
            ("age DESC NULLS LAST", "age.desc"),
            ("age.desc.nullsfirst,name nulls last", "age.desc.nullsfirst,name.asc.nullslast"),
            // Fields with such names.
            ("-age.asc", "-age.asc"),
            ("item.DESC.asc", "item.DESC.asc"),
            ("item_desc", "item_desc.asc"),
            ("Population (2020)", "Population (2020).asc"),
            ("dc:title", "dc:title.asc"),
        ] {
            let order =
                order(text).unwrap_or_else(|problem| panic!("{text}: {}", problem.detail()));
            assert_eq!(order.to_string(), expected, "{text}");
        }
    }

    #[test]
    fn order_errors_suggest_the_right_form() {
        for (text, right) in [
            ("age.DESC", "`age.desc`"),
            ("price-desc", "`price.desc`"),
            (r#"{"age":-1}"#, "`age.desc,name`"),
            ("age,desc", "`desc.asc`"),
        ] {
            let problem = order(text).expect_err(text);
            assert_eq!(problem.code(), Code::InvalidOrder, "{text}");
            assert!(problem.detail().contains(right), "{text}: {}", problem.detail());
        }
        assert!(check_order(&order("_id.desc").unwrap()).is_err());
        assert!(check_order(&order("-_updated_at").unwrap()).is_ok());
    }

    #[test]
    fn select_and_filter_refuse_impossible_fields() {
        assert_eq!(select("*").unwrap(), None);
        assert_eq!(select("a, b.c").unwrap(), select("a,b.c").unwrap());
        for text in ["-a", "*,a", "_id", ""] {
            assert_eq!(select(text).expect_err(text).code(), Code::InvalidSelect, "{text}");
        }
        let filter = |text: &str| {
            let value = aerodb_engine::json::parse(text.as_bytes(), &Default::default()).unwrap();
            filter(&value, "filter").map(drop).map_err(|problem| problem.code())
        };
        assert_eq!(filter(r#"{"$or":[{"a":1},{"_id":{"$ne":"x"}}]}"#), Err(Code::InvalidPath));
        for name in COMPUTED_FIELDS {
            let negated = json!({ "$not": { name: { "$lt": 5 } } });
            assert_eq!(filter(&negated.to_string()), Err(Code::InvalidPath), "{name}");
        }
        assert_eq!(filter(r#"{"_revision":{"$gt":1},"a._x":1}"#), Ok(()));
        assert_eq!(filter(r#"{"$and":[{"n":{"gte":21}}]}"#), Err(Code::InvalidFilter));
        assert_eq!(filter(r#"{"n":{"$eq":{"gte":21}},"m":{"gte":1,"unit":"cm"},"l":{}}"#), Ok(()));
        assert_eq!(filter(r#"{"n":{"$not":{"$gt":21}}}"#), Ok(()));
    }

    #[test]
    fn query_parameters_of_other_products_get_a_suggestion() {
        for (name, value, expected) in [
            ("sort", "-age", "`order=age.desc`"),
            ("$orderby", "age desc", "`order=age.desc`"),
            ("page", "2", "`next_cursor`"),
            ("per_page", "20", "`limit=20`"),
            ("fields", "a,b", "`select=a,b`"),
            ("age", "21", r#"`filter={"age":21}`"#),
            ("age", "gte.21", r#"`filter={"age":{"$gte":21}}`"#),
            ("age[gte]", "21", r#"`filter={"age":{"$gte":21}}`"#),
            ("age__lt", "21", r#"`filter={"age":{"$lt":21}}`"#),
            ("filter[name]", "Ann", r#"`filter={"name":"Ann"}`"#),
        ] {
            let advice = advice(name, value);
            assert!(advice.contains(expected), "{name}={value}: {advice}");
        }
    }
}
