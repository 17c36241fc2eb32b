//! Translates conditions into engine filters. Columns with a SQL type use SQL semantics. Other
//! fields use document filter semantics, which this module defines.

use aerodb_engine::json::Value;
use aerodb_engine::sql::translate_like;

use super::reader::array_elements;
use super::{ColumnCondition, ColumnOperator, RowCondition};
use crate::postgrest_query::{QuerySyntaxError, TableSchema, scan};

impl RowCondition {
    /// Returns the equivalent filter or, with `negated`, the filter for documents where the
    /// condition is false. Neither matches if the condition is unknown because a field is missing
    /// or null.
    pub fn filter(&self, types: &TableSchema, negated: bool) -> Result<Value, QuerySyntaxError> {
        let all = |items: &[Self]| {
            items.iter().map(|item| item.filter(types, negated)).collect::<Result<Vec<_>, _>>()
        };
        match self {
            Self::Not(condition) => condition.filter(types, !negated),
            Self::All(items) if items.is_empty() => {
                Ok(if negated { match_nothing() } else { object([]) })
            }
            Self::Any(items) if items.is_empty() => {
                Ok(if negated { object([]) } else { match_nothing() })
            }
            Self::All(items) => Ok(if negated { any(all(items)?) } else { match_all(all(items)?) }),
            Self::Any(items) => Ok(if negated { match_all(all(items)?) } else { any(all(items)?) }),
            Self::Compare(compared) => compare(types, compared, negated),
            Self::Selected(filter) if negated => {
                Ok(object([("$nor", Value::Array(vec![filter.clone()]))]))
            }
            Self::Selected(filter) => Ok(filter.clone()),
            Self::Unknown => Ok(match_nothing()),
        }
    }
}

fn compare(
    types: &TableSchema,
    compared: &ColumnCondition,
    negated: bool,
) -> Result<Value, QuerySyntaxError> {
    let (path, operator, operand) = (&*compared.path, compared.operator, &*compared.operand);
    // A search can name a full-text index instead of a column.
    let is_index = matches!(operator, ColumnOperator::Text { .. }) && types.is_text_index(path);
    let mut postgres_analysis = None;
    if !is_index {
        types.check(path)?;
        let column = types.find_typed_column(compared.column())?;
        if let Some(column) = column
            && let Some(search) = compared.to_postgres_search(column.column_type)?
        {
            if let Some(comparison) = compared.to_json_search(column.column_type, &search) {
                let filter = column.build_filter(comparison, negated);
                return filter.map_err(|error| QuerySyntaxError::from_sql(path, &error));
            }
            postgres_analysis = Some(search.analysis().name());
        }
        if let Some(column) = column
            && let Some(comparison) = compared.to_comparison(column.column_type, types.now_ms)?
        {
            let filter = column.build_filter(comparison, negated);
            return filter.map_err(|error| QuerySyntaxError::from_sql(path, &error));
        }
    }
    let path = types.stored_path(path);
    let test = |operator: &str, value: Value| object([(path, object([(operator, value)]))]);
    let list = |values: Vec<Value>| Value::Array(values);
    let found = match operator {
        // These operators treat null as an ordinary value, so their result is never unknown.
        ColumnOperator::Is => return translate_is(types, path, operand, negated),
        ColumnOperator::Distinct => {
            let operator = if negated { "$in" } else { "$nin" };
            return Ok(test(operator, list(types.values(path, operand)?)));
        }
        ColumnOperator::Position(_) => {
            return Err(QuerySyntaxError::new(
                path,
                "sl, sr, nxl, nxr and adj need a range column",
            ));
        }
        ColumnOperator::Equal => test("$in", list(types.values(path, operand)?)),
        ColumnOperator::In => {
            let items = scan::elements(scan::within(operand, '(', ')')?);
            let values = |text: fn(&str) -> &str| {
                let values =
                    items.iter().map(|item| types.values(path, &scan::unquoted(text(item))));
                values.collect::<Result<Vec<_>, _>>().map(|values| list(values.concat()))
            };
            // Whitespace is part of a value, but users often write `(a, b, c)`, so match both
            // forms.
            let is_spaced = items.split_first().is_some_and(|(first, others)| {
                let has_blank = |item: &&str| item.starts_with(' ');
                !others.is_empty() && !has_blank(first) && others.iter().all(has_blank)
            });
            match is_spaced {
                true => {
                    any(vec![test("$in", values(|item| item)?), test("$in", values(str::trim)?)])
                }
                false => test("$in", values(|item| item)?),
            }
        }
        ColumnOperator::Range(operator) => {
            // A value of another type is neither greater nor less.
            any(types
                .values(path, operand)?
                .into_iter()
                .map(|value| test(operator, value))
                .collect())
        }
        ColumnOperator::Like { any_case } => {
            // `*` is an alias for `%`, which must be escaped in URLs.
            let pattern = operand.split("\\*").map(|part| part.replace('*', "%"));
            let pattern = pattern.collect::<Vec<_>>().join("*");
            test("$regex", Value::String(translate_like(&pattern, any_case)))
        }
        ColumnOperator::Match { any_case } => {
            // As in PostgreSQL, a dot also matches line breaks.
            let flags = if any_case { "(?is)" } else { "(?s)" };
            test("$regex", Value::String(format!("{flags}{operand}")))
        }
        ColumnOperator::Contains => match serde_json::from_str(operand) {
            Ok(wanted @ (serde_json::Value::Object(_) | serde_json::Value::Array(_))) => {
                contains(path, &wanted)
            }
            _ => match_all(
                parse_elements(types, path, operand)?
                    .into_iter()
                    .map(|values| test("$in", list(values)))
                    .collect(),
            ),
        },
        ColumnOperator::Around(operator) => {
            let limits = aerodb_engine::json::Limits::default();
            let wanted = aerodb_engine::json::parse(operand.as_bytes(), &limits);
            let wanted = wanted.map_err(|_| {
                QuerySyntaxError::new(operand, "JSON after `near` or `within`, such as `[0.1,0.2]`")
            })?;
            match wanted {
                Value::Array(_) => test(operator, object([("vector", wanted)])),
                wanted => test(operator, wanted),
            }
        }
        ColumnOperator::Text { syntax, language, is_forgiving } => {
            let text = |text: &str| Value::String(text.to_owned());
            let mut search = vec![
                ("search".to_owned(), text(operand)),
                ("syntax".to_owned(), text(syntax.name())),
            ];
            let language = postgres_analysis.as_deref().or(language.map(|it| it.name()));
            search.extend(language.map(|language| ("language".to_owned(), text(language))));
            search.extend(is_forgiving.then(|| ("fuzzy".to_owned(), Value::Bool(true))));
            test("$text", Value::Object(search))
        }
        ColumnOperator::Overlaps => {
            test("$in", list(parse_elements(types, path, operand)?.into_iter().flatten().collect()))
        }
        ColumnOperator::ContainedBy => {
            let allowed =
                list(parse_elements(types, path, operand)?.into_iter().flatten().collect());
            let outside = object([("$elemMatch", object([("$nin", allowed)]))]);
            match_all(vec![test("$type", Value::String("array".into())), test("$not", outside)])
        }
    };
    match negated {
        false => Ok(found),
        // An index name is not a field, so it needs no null check.
        true if is_index => Ok(object([("$nor", list(vec![found]))])),
        true => {
            let is_there = not_null(path, types.is_scalar(path));
            Ok(match_all(vec![is_there, object([("$nor", list(vec![found]))])]))
        }
    }
}

fn translate_is(
    types: &TableSchema,
    path: &str,
    operand: &str,
    negated: bool,
) -> Result<Value, QuerySyntaxError> {
    let (value, negated) = match operand.to_ascii_lowercase().as_str() {
        "null" | "unknown" => (Value::Null, negated),
        "not_null" => (Value::Null, !negated),
        "true" => (Value::Bool(true), negated),
        "false" => (Value::Bool(false), negated),
        _ => {
            return Err(QuerySyntaxError::new(
                operand,
                "null, not_null, true, false or unknown after `is`",
            ));
        }
    };
    Ok(match (value, negated) {
        (Value::Null, true) => not_null(path, types.is_scalar(path)),
        (Value::Null, false) if !types.is_scalar(path) => {
            object([(path, object([("$eq", Value::Null), ("$not", array_type())]))])
        }
        (value, _) => object([(path, object([(if negated { "$ne" } else { "$eq" }, value)]))]),
    })
}

/// A filter for non-null values. `$ne` alone would inspect array elements and exclude arrays that
/// contain null.
fn not_null(path: &str, is_scalar: bool) -> Value {
    let found = object([(path, object([("$ne", Value::Null)]))]);
    match is_scalar {
        true => found,
        false => any(vec![found, object([(path, array_type())])]),
    }
}

fn array_type() -> Value {
    object([("$type", Value::String("array".into()))])
}

/// Parses `{a,"b,c"}` into the possible typed values of each element.
fn parse_elements(
    types: &TableSchema,
    path: &str,
    operand: &str,
) -> Result<Vec<Vec<Value>>, QuerySyntaxError> {
    array_elements(operand)?.map(|item| types.values(path, &item)).collect()
}

/// Filter for values that contain `wanted`: objects with at least these members, arrays with at
/// least these elements.
fn contains(path: &str, wanted: &serde_json::Value) -> Value {
    match wanted {
        serde_json::Value::Object(members) if !members.is_empty() => match_all(
            members
                .iter()
                .map(|(name, value)| contains(&format!("{path}.{name}"), value))
                .collect(),
        ),
        serde_json::Value::Array(items) if !items.is_empty() => {
            let contains_item = |item: &serde_json::Value| match item.as_object() {
                // One element must have all the members.
                Some(members) if !members.is_empty() => {
                    let tests = members.iter().map(|(name, value)| contains(name, value));
                    object([(path, object([("$elemMatch", match_all(tests.collect()))]))])
                }
                _ => contains(path, item),
            };
            match_all(items.iter().map(contains_item).collect())
        }
        serde_json::Value::Object(_) | serde_json::Value::Array(_) => not_null(path, false),
        scalar => object([(path, object([("$eq", value(scalar))]))]),
    }
}

fn value(scalar: &serde_json::Value) -> Value {
    match scalar {
        serde_json::Value::Bool(value) => Value::Bool(*value),
        serde_json::Value::String(text) => Value::String(text.clone()),
        serde_json::Value::Number(number) => {
            match (number.as_i64(), number.as_u64(), number.as_f64()) {
                (Some(number), _, _) => Value::Int(number),
                (_, Some(number), _) => Value::UInt(number),
                (_, _, Some(number)) => Value::Float(number),
                _ => Value::Null,
            }
        }
        _ => Value::Null,
    }
}

pub(super) fn object<const N: usize>(members: [(&str, Value); N]) -> Value {
    Value::Object(members.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
}

fn match_all(filters: Vec<Value>) -> Value {
    combined("$and", filters)
}

fn any(mut filters: Vec<Value>) -> Value {
    // Drop branches that match nothing, because they would prevent index use for the others.
    let nothing = match_nothing();
    if filters.iter().any(|filter| *filter != nothing) {
        filters.retain(|filter| *filter != nothing);
    }
    combined("$or", filters)
}

fn combined(operator: &str, mut filters: Vec<Value>) -> Value {
    match filters.len() {
        1 => filters.remove(0),
        _ => object([(operator, Value::Array(filters))]),
    }
}

/// A filter that selects no document.
fn match_nothing() -> Value {
    object([("id", object([("$in", Value::Array(Vec::new()))]))])
}

#[cfg(test)]
mod tests {
    use super::super::tests::{ROWS, selected};
    use super::*;

    #[test]
    fn conditions_select_like_sql() {
        for (name, text, expected) in [
            ("n", "eq.5", &[0, 1][..]),
            ("n", "neq.5", &[2, 5]),
            ("n", "not.eq.5", &[2, 5]),
            ("n", "gt.5", &[2]),
            ("n", "not.gt.5", &[0, 1, 5]),
            ("n", "lte.5", &[0, 1, 5]),
            ("n", "in.(7,-1.5)", &[2, 5]),
            ("n", "not.in.(7,-1.5)", &[0, 1]),
            ("n", "is.null", &[3, 4]),
            ("n", "not.is.null", &[0, 1, 2, 5]),
            ("done", "is.true", &[4]),
            ("done", "not.is.true", &[0, 1, 2, 3, 5]),
            ("n", "isdistinct.5", &[2, 3, 4, 5]),
            ("s", "like.Os%", &[0]),
            ("s", "ilike.*SLO", &[0, 1]),
            ("s", r"like.a\_b", &[5]),
            ("s", "not.like.%o%", &[2, 5]),
            ("s", "match.^[Oo]s", &[0, 1]),
            ("s", "match.^50..\\(a,b.$", &[2]),
            ("s", "eq.50% (a,b)", &[2]),
            ("s", "like(any).{Oslo,a%}", &[0, 5]),
            ("s", "wfts.oslo", &[0, 1]),
            ("s", "fts(english).oslo & !a", &[0, 1]),
            ("s", "not.plfts(simple).oslo", &[2, 5]),
            ("tags", "cs.{a,b}", &[0]),
            ("tags", "ov.{b,c}", &[0, 1]),
            ("tags", "cd.{a,b,z}", &[0, 2]),
            ("data", r#"cs.{"a":{"b":"x"}}"#, &[0]),
            ("data->a->>b", "eq.y", &[1]),
            ("or", r#"(n.eq.7,s.in.("Oslo","x,y"))"#, &[0, 2]),
            ("and", r#"(n.gte.5,not.or(s.eq.Oslo,s.eq."50% (a,b)"))"#, &[1]),
            ("not.or", "(n.eq.5,s.is.null)", &[2, 5]),
            ("n", "in.(7, -1.5)", &[2, 5]),
            ("s", "in.(Oslo, oslo)", &[0, 1]),
            ("s", "in.(x, Oslo,oslo)", &[1]),
            ("or", "( n.eq.7 , s.eq.oslo )", &[1, 2]),
            ("or", r#"(data.cs.{"a":{"b":"x"}},tags.cs.{c})"#, &[0, 1]),
        ] {
            assert_eq!(selected(name, text, &ROWS), expected, "{name}={text}");
        }
    }

    #[test]
    fn one_element_must_contain_all_members() {
        let rows = [r#"{"m":[{"a":1,"b":2}]}"#, r#"{"m":[{"a":1},{"b":2}]}"#];
        assert_eq!(selected("m", r#"cs.[{"a":1,"b":2}]"#, &rows), [0]);
    }

    #[test]
    fn arrays_with_a_null_are_none() {
        let rows = [
            r#"{"id":"0","sizes":[36,null]}"#,
            r#"{"id":"1","sizes":null}"#,
            r#"{"id":"2"}"#,
            r#"{"id":"3","sizes":[]}"#,
        ];
        for (text, expected) in [
            ("is.null", &[1, 2][..]),
            ("not.is.null", &[0, 3]),
            ("is.not_null", &[0, 3]),
            ("not.cs.{7}", &[0, 3]),
            ("cs.{}", &[0, 3]),
        ] {
            assert_eq!(selected("sizes", text, &rows), expected, "{text}");
        }
    }

    #[test]
    fn search_by_a_text_index_can_be_negated() {
        let field = |path: &str| aerodb_proto::TextField { path: path.to_owned(), weight: 1 };
        let index = |name: &str, path: &str| aerodb_proto::Index {
            name: name.to_owned(),
            text: Some(aerodb_proto::TextIndex { fields: vec![field(path)], ..Default::default() }),
            ..Default::default()
        };
        let indexes = vec![index("fts", "body"), index("body", "title")];
        let json = r#"{"properties":{"title":{},"body":{}},"additionalProperties":false}"#;
        let schema = aerodb_proto::Schema { json: json.into(), ..Default::default() };
        let schema = Some(Box::new(schema));
        let collection = aerodb_proto::Collection { indexes, schema, ..Default::default() };
        let types = TableSchema::of(&collection);
        let unknown = RowCondition::parameter("bdy", "wfts.raft").unwrap();
        assert_eq!(unknown.filter(&types, false).unwrap_err().code, "42703");
        let filter = |name: &str| {
            let condition = RowCondition::parameter(name, "not.wfts.raft").unwrap();
            condition.filter(&types, false).unwrap().to_string()
        };
        assert!(filter("fts").starts_with(r#"{"$nor":[{"fts":{"$text":"#), "{}", filter("fts"));
        assert!(filter("body").contains(r#"{"body":{"$ne":null}}"#), "{}", filter("body"));
    }
}
