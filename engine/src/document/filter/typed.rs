//! The `$typed` operator, which compares a field by the rules of a SQL type. `/rest/v1` uses it for
//! column filters that no ordinary operator expresses exactly. For example:
//!
//! `{"span": {"$typed": {"type": "interval", "operator": "<", "value": "1 day"}}}`
//!
//! [`TypedComparison`] renders the comparison as a SQL expression and binds it once. For each
//! document, [`TypedTest`] first tries cheap checks on the stored JSON. If they are inconclusive,
//! it converts the field to the SQL type and runs the interpreter.
//!
//! The operand names its type and reads only the field, so the result is the same in a query, in a
//! subscription and on the leader. It has its own `not` flag, because in SQL a comparison with null
//! fails even when negated, whereas `$not` would make it pass.

use std::sync::Arc;

use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    EnumType, ScalarExpression, ScanOperator, SqlError, SqlLimits, SqlResult, SqlType, SqlValue,
    StructuredType, TranslatedRegex, limit_conversion, translate_regex,
};

use super::typed_shortcut::TypedShortcut;
use super::{FilterRegex, KeyHint};
use crate::base::work::Metering;
use crate::document::filter::comparison::{ColumnComparison, JsonStep};
use crate::document::json::Value;
use crate::document::sql_values::{has_verbatim_form, read_plain_value};

/// The filter's work units that one unit of the interpreter costs.
const UNITS_PER_SQL_UNIT: usize = 32;
/// The filter's work units for each byte that is built when a field is converted to a SQL value.
const UNITS_PER_BUILT_BYTE: usize = 2;
/// The interpreter's work limit in the first attempt to evaluate a comparison.
const SQL_UNITS_MIN: usize = 64;

/// A comparison that has been type-checked and compiled for a column type.
#[derive(Debug)]
pub(crate) struct TypedComparison {
    column_type: SqlType,
    /// In a `NOT NULL` JSON column, a stored null is the JSON value `null`.
    has_json_null: bool,
    comparison: ColumnComparison,
    is_negated: bool,
    /// The SQL condition, with the field as `$1`. If there is a `pattern`, it yields the string to
    /// search instead.
    expression: ScalarExpression,
    /// The regular expression of `~` and `~*`, in the syntax of `$regex`.
    pub(super) pattern: Option<String>,
    /// Necessary conditions for a match, which an index can look up.
    pub(super) hints: Vec<KeyHint>,
    /// A fast path that avoids the interpreter, if this comparison has one.
    shortcut: Option<TypedShortcut>,
}

/// The operand of `$typed`.
#[derive(Clone, Debug)]
pub struct TypedTest {
    pub(super) bound: Arc<TypedComparison>,
    /// Its pattern, compiled once and under the limits of `$regex`.
    pub(super) regex: Option<FilterRegex>,
}

impl PartialEq for TypedTest {
    fn eq(&self, other: &Self) -> bool {
        self.bound.to_value() == other.bound.to_value()
    }
}

/// The element type of an array type. Any other type is returned unchanged.
fn find_element_type(column_type: &SqlType) -> &SqlType {
    if let SqlType::Array(element) = column_type { element } else { column_type }
}

/// Whether the operator treats a multidimensional array as a flat set of elements.
fn ignores_dimensions(comparison: &ColumnComparison) -> bool {
    comparison.steps.is_empty() && matches!(&*comparison.operator, "@>" | "<@" | "&&")
}

fn derive_hints(column_type: &SqlType, comparison: &ColumnComparison) -> Vec<KeyHint> {
    let (operator, literal_type) = match (comparison.operator.as_str(), column_type) {
        _ if !comparison.steps.is_empty() => return Vec::new(),
        ("=", SqlType::Citext | SqlType::Array(_)) => (ScanOperator::Equal, column_type.clone()),
        ("in", SqlType::Citext) => (ScanOperator::In, SqlType::Citext.to_array()),
        ("@>", SqlType::Array(_)) => (ScanOperator::Contains, column_type.clone()),
        ("&&", SqlType::Array(_)) => (ScanOperator::Overlaps, column_type.clone()),
        _ => return Vec::new(),
    };
    let value = SqlValue::parse(&comparison.literal, &literal_type);
    value.map(|value| KeyHint::derive(column_type, &[], operator, &value)).unwrap_or_default()
}

impl TypedComparison {
    /// Compiles `comparison`. Fails if its operator or literal is invalid for `column_type`.
    pub(crate) fn new(
        column_type: &SqlType,
        is_not_null: bool,
        comparison: ColumnComparison,
        is_negated: bool,
    ) -> SqlResult<Self> {
        let column_type = match find_element_type(column_type) {
            SqlType::Row(_) | SqlType::Record | SqlType::Dynamic => SqlType::Jsonb,
            _ => column_type.base(),
        };
        let bind = |source: String| ScalarExpression::bind(&source, &column_type);
        // `and true` rejects operators that do not return a boolean, such as `<<` on integers.
        let mut expression =
            bind(format!("({}) and true", comparison.render("$1", &column_type)?))?;
        if matches!(column_type, SqlType::Array(_)) && ignores_dimensions(&comparison) {
            // Evaluate once to fail early: the interpreter rejects a multidimensional literal only
            // when it is used.
            expression.evaluate(&SqlValue::array(Vec::new()), SqlLimits::READING.steps_max)?;
        }
        let mut pattern = None;
        // The pattern for an `ltree` is an `lquery`, and not a regular expression.
        let is_path = column_type == SqlType::Structured(StructuredType::LabelPath);
        if !is_path && matches!(&*comparison.operator, "~" | "~*") {
            let ignores_case = comparison.operator == "~*" || column_type == SqlType::Citext;
            if let TranslatedRegex::Exact(exact) =
                translate_regex(&comparison.literal, ignores_case)?
            {
                pattern = Some(exact);
                expression = bind(comparison.render_subject("$1", &column_type) + "::text")?;
            }
        }
        let has_json_null = is_not_null && matches!(column_type, SqlType::Json | SqlType::Jsonb);
        let hints = if is_negated { Vec::new() } else { derive_hints(&column_type, &comparison) };
        let shortcut = TypedShortcut::find(&column_type, &comparison);
        Ok(Self {
            column_type,
            has_json_null,
            comparison,
            is_negated,
            expression,
            pattern,
            hints,
            shortcut,
        })
    }

    /// Parses the JSON operand of `$typed`.
    pub(super) fn parse(operand: &Value) -> SqlResult<Self> {
        let malformed = || {
            let message = "$typed requires the strings `type`, `operator` and `value`, and accepts \
                           the arrays `labels` and `path` and the booleans `text`, `not` and \
                           `not_null`";
            SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message)
        };
        let read_step = |step: &Value| match step {
            Value::String(key) => Some(JsonStep::Key(key.clone())),
            Value::Int(index) => i32::try_from(*index).ok().map(JsonStep::Index),
            _ => None,
        };
        let (mut comparison, mut labels) = (ColumnComparison::default(), None);
        let (mut name, mut literal, mut is_negated, mut is_not_null) = (None, None, false, false);
        for (member, value) in operand.as_object().ok_or_else(malformed)? {
            match (member.as_str(), value) {
                ("type", Value::String(text)) => name = Some(text),
                ("operator", Value::String(text)) => comparison.operator.clone_from(text),
                ("value", Value::String(text)) => literal = Some(text.clone()),
                ("text", Value::Bool(flag)) => comparison.as_text = *flag,
                ("not", Value::Bool(flag)) => is_negated = *flag,
                ("not_null", Value::Bool(flag)) => is_not_null = *flag,
                ("path", Value::Array(items)) => {
                    let steps: Option<_> = items.iter().map(read_step).collect();
                    comparison.steps = steps.ok_or_else(malformed)?;
                }
                ("labels", Value::Array(items)) => {
                    let items = items.iter().map(|item| item.as_str().map(str::to_owned));
                    labels = Some(items.collect::<Option<_>>().ok_or_else(malformed)?);
                }
                _ => return Err(malformed()),
            }
        }
        let (name, literal) = name.zip(literal).ok_or_else(malformed)?;
        let column_type = match labels {
            None => ScalarExpression::parse_type(name)?,
            Some(labels) => {
                let element = EnumType {
                    schema: String::new(),
                    name: name.trim_end_matches("[]").to_owned(),
                    labels,
                };
                let element = SqlType::Enum(Arc::new(element));
                if name.ends_with("[]") { element.to_array() } else { element }
            }
        };
        Self::new(&column_type, is_not_null, ColumnComparison { literal, ..comparison }, is_negated)
    }

    /// The inverse of [`Self::parse`].
    pub(crate) fn to_value(&self) -> Value {
        let ColumnComparison { steps, as_text, operator, literal } = &self.comparison;
        let element = find_element_type(&self.column_type);
        let name = match element {
            SqlType::Structured(StructuredType::Bits(length)) => format!("bit({length})"),
            other => other.to_string(),
        };
        let suffix = if *element == self.column_type { "" } else { "[]" };
        let mut members = vec![
            ("type", Value::from(name + suffix)),
            ("operator", operator.as_str().into()),
            ("value", literal.as_str().into()),
        ];
        if let SqlType::Enum(enum_type) = element {
            let labels = enum_type.labels.iter().map(|label| label.as_str().into());
            members.push(("labels", Value::Array(labels.collect())));
        }
        if !steps.is_empty() {
            let steps = steps.iter().map(|step| match step {
                JsonStep::Key(key) => key.as_str().into(),
                JsonStep::Index(index) => Value::Int((*index).into()),
            });
            members.push(("path", Value::Array(steps.collect())));
        }
        let flags =
            [("text", *as_text), ("not", self.is_negated), ("not_null", self.has_json_null)];
        members.extend(flags.iter().filter(|it| it.1).map(|it| (it.0, Value::Bool(true))));
        Value::Object(members.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
    }

    /// The field as a SQL value, unless it has another type or `meter` stops the conversion.
    fn convert_field(&self, stored: &Value, meter: impl Metering) -> Option<SqlValue> {
        if self.has_json_null && stored.is_null() {
            return SqlValue::parse("null", &self.column_type).ok();
        }
        let mut limit = limit_conversion();
        let mut charge = |bytes: usize| {
            if !meter.allows(bytes * UNITS_PER_BUILT_BYTE) {
                return Err(SqlError::new(
                    sqlstate::PROGRAM_LIMIT_EXCEEDED,
                    "the filter exceeds its work limit",
                ));
            }
            limit(bytes).inspect_err(|_| meter.halt())
        };
        let value = read_plain_value(stored, &self.column_type, &mut charge).ok()?;
        Some(if ignores_dimensions(&self.comparison) { value.flatten() } else { value })
    }
}

impl TypedTest {
    /// Whether it tests the whole field for SQL `NULL`. Index entries can depend on such a test.
    pub(super) fn is_null_test(&self) -> bool {
        let ColumnComparison { steps, operator, literal, .. } = &self.bound.comparison;
        steps.is_empty() && operator == "is" && literal.ends_with("null")
    }

    /// Whether the text of `json` or the shape of an array can change the result.
    pub(super) fn needs_verbatim(&self) -> bool {
        has_verbatim_form(&self.bound.column_type) && !self.is_null_test()
    }

    /// Whether a field passes, given as ordinary JSON and in its `verbatim` form. Halts `meter` if
    /// the interpreter fails.
    pub(super) fn holds(&self, stored: &Value, verbatim: &Value, meter: impl Metering) -> bool {
        let bound = &*self.bound;
        // A null test needs no conversion, which is expensive for a vector or a large document.
        if self.is_null_test() {
            let is_null = *stored == Value::Null && !bound.has_json_null;
            return (is_null == (bound.comparison.literal == "null")) != bound.is_negated;
        }
        // An index scan skips fields that fail a hint. Rejecting them here too gives the same
        // result without an index, even for a field of the wrong type.
        if !bound.hints.iter().all(|hint| hint.admits(stored, meter)) {
            return false;
        }
        // The shortcuts for `json` decide only on values that have a single spelling.
        let subject =
            if matches!(bound.column_type, SqlType::Array(_)) { verbatim } else { stored };
        if let Some(shortcut) = &bound.shortcut
            && let Some(result) =
                shortcut.decide(subject, &bound.comparison, !bound.is_negated, meter)
        {
            return result;
        }
        let Some(input) = bound.convert_field(verbatim, meter) else { return false };
        let mut units = SQL_UNITS_MIN;
        // The interpreter cannot consult `meter`, so its work limit is charged in advance. If it
        // reaches that limit (`54000`), retry with four times as many units.
        while meter.allows(units * UNITS_PER_SQL_UNIT) {
            match (bound.expression.evaluate(&input, units as u64), &self.regex) {
                (Ok(SqlValue::Bool(result)), _) => return result != bound.is_negated,
                (Ok(SqlValue::Text(text)), Some(regex)) => {
                    return regex.search(&text, meter) != bound.is_negated;
                }
                (Ok(_), _) => return false,
                (Err(error), _)
                    if error.code == sqlstate::PROGRAM_LIMIT_EXCEEDED
                        && units as u64 * 4 <= SqlLimits::READING.steps_max =>
                {
                    units *= 4;
                }
                (Err(_), _) => {
                    meter.halt();
                    break;
                }
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {

    use super::{TypedComparison, TypedTest};
    use crate::base::work::{Unmetered, WorkMeter};
    use crate::document::filter::Filter;
    use crate::document::json::tests::value;

    fn parse(operand: &str) -> Result<Filter, crate::document::filter::Error> {
        Filter::parse(&value(&format!(r#"{{"a":{{"$typed":{{{operand}}}}}}}"#)))
    }

    #[test]
    fn a_typed_test_prints_as_it_parses() {
        let operand =
            r#""type":"size[]","labels":["s","l"],"operator":"<","value":"{l}","not":true"#;
        let filter = parse(operand).unwrap();
        assert_eq!(Filter::parse(&filter.to_value()).unwrap(), filter);
        let documents = [r#"{"a":["l"]}"#, r#"{"a":["s"]}"#, r#"{"a":7}"#, "{}"];
        assert_eq!(documents.map(|it| filter.matches(&value(it))), [true, false, false, false]);
    }

    #[test]
    fn hints_and_shortcuts_agree_with_the_interpreter() {
        let arrays = r#"null [] ["a"] ["b","a"] ["a",null] [["a"],["c"]] ["c"]"#;
        let json = r#"null 1 "a" [] [1,"a"] [[1]] {} {"k":1} {"k":1.0} {"k":"a"} {"k":null}
            {"k":true} {"k":[1,{"k":2}]} {"k":{"k":"B"}} [{"k":1},2]"#;
        let groups = [
            (r#""type":"text[]""#, "@> <@ && =", "{} {a} {b,a} {a,NULL}", arrays),
            (r#""type":"citext""#, "= in", "{A}", r#"null "a" "{a}""#),
            (r#""type":"jsonb""#, "@> = <", json, json),
            (r#""type":"jsonb","path":["k"]"#, "@> = >=", json, json),
            (r#""type":"jsonb","path":["k"],"text":true"#, "= < ilike", "1 a A% true", json),
            (r#""type":"jsonb","path":[0],"text":true"#, "in", "{} {1,a} {2,NULL}", json),
            (r#""type":"jsonb","path":["k","k"],"text":true"#, "is", "null", json),
        ];
        let check = |operand: &str, fields: &str| {
            let bind = || TypedComparison::parse(&value(operand)).unwrap();
            let tests = [bind(), TypedComparison { hints: Vec::new(), shortcut: None, ..bind() }];
            let [fast, slow] = tests.map(|it| TypedTest { bound: it.into(), regex: None });
            for field in fields.split_whitespace().map(value) {
                let expected = slow.holds(&field, &field, Unmetered);
                assert_eq!(fast.holds(&field, &field, Unmetered), expected, "{operand} on {field}");
            }
        };
        for (subject, operators, literals, fields) in groups {
            for operator in operators.split(' ') {
                for literal in literals.split_whitespace() {
                    let test = format!(r#"{subject},"operator":"{operator}","value":{literal:?}"#);
                    check(&format!("{{{test}}}"), fields);
                    check(&format!(r#"{{{test},"not":true}}"#), fields);
                }
            }
        }
    }

    #[test]
    fn a_typed_test_cannot_contain_other_sql() {
        for operand in [
            r#""type":"text","operator":"= now()::text or '' =","value":"""#,
            r#""type":"text","operator":"is","value":"null or true""#,
            r#""type":"text","operator":"=","value":"","other":true"#,
        ] {
            assert!(parse(operand).is_err(), "{operand}");
        }
    }

    #[test]
    fn the_work_of_the_interpreter_is_charged() {
        let pattern = "a".repeat(100);
        let filter = parse(&format!(r#""type":"text","operator":"like","value":"%{pattern}b""#));
        let (filter, document) =
            (filter.unwrap(), value(&format!(r#"{{"a":"{}b"}}"#, pattern.repeat(20))));
        assert!(filter.matches(&document));
        assert!(filter.matches_within(&document, &WorkMeter::with_limit(100_000)).is_err());
    }
}
