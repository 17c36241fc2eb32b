//! Update operators: `{"$set": {"address.city": "Oslo"}, "$inc": {"visits": 1}}`.
//!
//! Unlike a merge patch, an update can depend on the current values, so callers need not read
//! first. A path traverses objects by name and arrays by position, and creates missing objects.
//! Edits must not overlap, so their order does not matter.

use std::cmp::Ordering;
use std::collections::HashSet;

use crate::document::filter::{self, ElemMatch};
use crate::document::index::encode;
use crate::document::json::{FieldPath, PathSegment, Value};

/// The maximum number of edits in an update.
pub const UPDATE_EDITS_MAX: usize = 256;

/// Operators of an update.
const OPERATORS: [&str; 8] =
    ["$set", "$unset", "$inc", "$min", "$max", "$push", "$pull", "$addToSet"];

/// Integers up to this magnitude convert to floats exactly.
const EXACT_FLOAT_MAX: i128 = 1 << 53;

/// Edits of a document that are applied atomically.
#[derive(Clone, Debug, PartialEq)]
pub struct DocumentUpdate {
    edits: Vec<FieldEdit>,
}

#[derive(Clone, Debug, PartialEq)]
struct FieldEdit {
    path: FieldPath,
    operation: UpdateOperator,
}

#[derive(Clone, Debug, PartialEq)]
enum UpdateOperator {
    Set(Value),
    Unset,
    /// The operand is a number.
    Inc(Value),
    Min(Value),
    Max(Value),
    Push(Vec<Value>),
    Pull(PullCondition),
    AddToSet(Vec<Value>),
}

/// Which elements `$pull` removes.
#[derive(Clone, Debug, PartialEq)]
enum PullCondition {
    Equal(Value),
    Matching(ElemMatch),
}

/// Why an update is invalid. The code is `invalid_update`, unless the error is in a name, path or
/// filter.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// A stable, documented error code.
    pub code: &'static str,
    /// Where in the update: a JSON pointer.
    pub path: String,
    /// What is wrong and how to correct it.
    pub message: String,
}

/// Why an update cannot be applied to a document: an operator does not support the existing value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {message}")]
pub struct UpdateMismatch {
    /// The path of the failed edit.
    pub path: String,
    /// Message about the value in the document.
    pub message: String,
}

impl DocumentUpdate {
    /// Whether an object is an update rather than a merge patch. Field names never start with `$`.
    pub fn is_meant(fields: &[(String, Value)]) -> bool {
        fields.iter().any(|(name, _)| name.starts_with('$'))
    }

    /// Reads an update.
    ///
    /// # Errors
    /// If an operator is unknown, an operand is invalid, or two edits overlap.
    pub fn parse(fields: &[(String, Value)]) -> Result<Self, Error> {
        let mut edits = Vec::new();
        for (operator, operands) in fields {
            if !OPERATORS.contains(&operator.as_str()) {
                let shown: String = operator.chars().take(64).collect();
                let known = OPERATORS.join(" ");
                return Err(match operator.starts_with('$') {
                    // The caller may have meant a field that starts with `$`, so use that error
                    // code.
                    true => Error {
                        code: "invalid_field_name",
                        ..invalid(
                            operator,
                            None,
                            format!("unknown update operator `{shown}`; expected one of {known}"),
                        )
                    },
                    false => {
                        let message = format!(
                            "field `{shown}` cannot be mixed with update operators: send a merge \
                             patch, or use `$set`"
                        );
                        invalid(operator, None, message)
                    }
                });
            }
            let Value::Object(operands) = operands else {
                return Err(invalid(
                    operator,
                    None,
                    format!("{operator} expects an object that maps paths to values"),
                ));
            };
            for (path, operand) in operands {
                if edits.len() == UPDATE_EDITS_MAX {
                    let message = format!("an update can modify at most {UPDATE_EDITS_MAX} paths");
                    return Err(invalid(operator, Some(path), message));
                }
                edits.push(FieldEdit {
                    operation: UpdateOperator::parse(operator, path, operand)?,
                    path: FieldPath::parse(path).map_err(|error| Error {
                        code: error.code(),
                        ..invalid(operator, Some(path), error.to_string())
                    })?,
                });
            }
        }
        check_disjoint(&edits)?;
        Ok(Self { edits })
    }

    /// The paths that the edits write to, each with its new values.
    pub fn writes(&self) -> impl Iterator<Item = (&FieldPath, &[Value])> {
        self.edits.iter().map(|edit| {
            let values = match &edit.operation {
                UpdateOperator::Set(value)
                | UpdateOperator::Inc(value)
                | UpdateOperator::Min(value)
                | UpdateOperator::Max(value) => std::slice::from_ref(value),
                UpdateOperator::Push(values) | UpdateOperator::AddToSet(values) => values,
                UpdateOperator::Unset | UpdateOperator::Pull(_) => &[],
            };
            (&edit.path, values)
        })
    }

    /// The paths of the edits that depend on what is stored: all except `$set` and `$unset` of a
    /// top-level field.
    pub(crate) fn reads(&self) -> impl Iterator<Item = &FieldPath> {
        let reading = self.edits.iter().filter(|edit| {
            edit.path.segments().len() > 1
                || !matches!(edit.operation, UpdateOperator::Set(_) | UpdateOperator::Unset)
        });
        reading.map(|edit| &edit.path)
    }

    /// The operand of the `$inc` of a top-level field.
    pub(crate) fn find_increment(&self, field: &str) -> Option<&Value> {
        self.edits.iter().find_map(|edit| match (&edit.operation, edit.path.segments()) {
            (UpdateOperator::Inc(by), [only]) if only.name() == field => Some(by),
            _ => None,
        })
    }

    /// The most tests that a `$pull` evaluates for one element. Edits never share a path, so this
    /// bounds the passes over a document.
    pub(crate) fn pull_tests_max(&self) -> usize {
        let tests = self.edits.iter().filter_map(|edit| match &edit.operation {
            UpdateOperator::Pull(PullCondition::Matching(wanted)) => Some(wanted.tests()),
            _ => None,
        });
        tests.max().unwrap_or(0)
    }

    /// Applies all edits. After an error, `document` may be partly changed.
    ///
    /// # Errors
    /// If an operator does not support the existing value.
    pub fn apply(&self, document: &mut Value) -> Result<(), UpdateMismatch> {
        for edit in &self.edits {
            edit.apply(document)
                .map_err(|message| UpdateMismatch { path: edit.path.to_string(), message })?;
        }
        Ok(())
    }
}

fn invalid(operator: &str, path: Option<&str>, message: impl Into<String>) -> Error {
    let escape = |name: &str| {
        name.chars().take(64).collect::<String>().replace('~', "~0").replace('/', "~1")
    };
    let below = path.map_or_else(String::new, |path| format!("/{}", escape(path)));
    Error {
        code: "invalid_update",
        path: format!("/{}{below}", escape(operator)),
        message: message.into(),
    }
}

/// Checks that no path equals another or is a prefix of it.
fn check_disjoint(edits: &[FieldEdit]) -> Result<(), Error> {
    let mut paths: Vec<&FieldPath> = edits.iter().map(|edit| &edit.path).collect();
    // When sorted by segments, a path is directly followed by those that it is a prefix of.
    paths.sort_unstable();
    match paths.windows(2).find(|pair| pair[1].segments().starts_with(pair[0].segments())) {
        None => Ok(()),
        Some(pair) => {
            let message = format!(
                "conflicting update paths `{}` and `{}`: they modify the same field",
                pair[0], pair[1]
            );
            Err(Error { code: "invalid_update", path: String::new(), message })
        }
    }
}

impl UpdateOperator {
    fn parse(operator: &str, path: &str, operand: &Value) -> Result<Self, Error> {
        let operand_error =
            |message: &str| invalid(operator, Some(path), format!("{operator} {message}"));
        Ok(match operator {
            "$set" => UpdateOperator::Set(operand.clone()),
            "$unset" => UpdateOperator::Unset,
            "$inc" => match operand {
                Value::Int(_) | Value::UInt(_) | Value::Float(_) | Value::Decimal(_) => {
                    UpdateOperator::Inc(operand.clone())
                }
                _ => return Err(operand_error("expects a number")),
            },
            "$min" => UpdateOperator::Min(operand.clone()),
            "$max" => UpdateOperator::Max(operand.clone()),
            "$push" => UpdateOperator::Push(expand_each(operand).ok_or_else(|| {
                operand_error("expects `$each` to be the only key and to contain an array")
            })?),
            "$addToSet" => UpdateOperator::AddToSet(expand_each(operand).ok_or_else(|| {
                operand_error("expects `$each` to be the only key and to contain an array")
            })?),
            _ => UpdateOperator::Pull(match operand {
                Value::Object(_) => {
                    let wanted = ElemMatch::parse(operand)
                        .map_err(|error| filter_error(operator, path, error))?;
                    if let Some(reason) = wanted.too_slow_reason() {
                        let message = format!(
                            "$pull blocks other writes while it is evaluated, so it {reason}. Read \
                             the document, then `$set` the remaining elements with its revision \
                             in `If-Match`"
                        );
                        return Err(invalid(operator, Some(path), message));
                    }
                    PullCondition::Matching(wanted)
                }
                value => PullCondition::Equal(value.clone()),
            }),
        })
    }
}

/// A single value, or the values of `$each`.
fn expand_each(operand: &Value) -> Option<Vec<Value>> {
    match operand {
        Value::Object(entries) if entries.iter().any(|(name, _)| name.starts_with('$')) => {
            match &entries[..] {
                [(name, Value::Array(values))] if name == "$each" => Some(values.clone()),
                _ => None,
            }
        }
        value => Some(vec![value.clone()]),
    }
}

fn filter_error(operator: &str, path: &str, error: filter::Error) -> Error {
    let outer = invalid(operator, Some(path), error.message.clone());
    Error { code: error.code(), path: format!("{}{}", outer.path, error.path), ..outer }
}

impl FieldEdit {
    fn apply(&self, document: &mut Value) -> Result<(), String> {
        let segments = self.path.segments();
        match &self.operation {
            UpdateOperator::Unset => {
                unset(segments, document);
                Ok(())
            }
            UpdateOperator::Pull(condition) => match find(segments, document) {
                None => Ok(()),
                Some(Value::Array(items)) => {
                    items.retain(|item| !condition.matches(item));
                    Ok(())
                }
                Some(other) => Err(format!(
                    "$pull requires an array, but the field is {}",
                    describe_type(other)
                )),
            },
            UpdateOperator::Set(value) => update_at_path(segments, document, &mut |found| {
                *found = Some(value.clone());
                Ok(())
            }),
            UpdateOperator::Inc(by) => update_at_path(segments, document, &mut |found| {
                *found = Some(match found {
                    None => by.clone(),
                    Some(number) => add(number, by)?,
                });
                Ok(())
            }),
            UpdateOperator::Min(value) => update_at_path(segments, document, &mut |found| {
                replace_if(found, value, Ordering::Less);
                Ok(())
            }),
            UpdateOperator::Max(value) => update_at_path(segments, document, &mut |found| {
                replace_if(found, value, Ordering::Greater);
                Ok(())
            }),
            UpdateOperator::Push(values) => update_at_path(segments, document, &mut |found| {
                ensure_array(found, "$push")?.extend(values.iter().cloned());
                Ok(())
            }),
            UpdateOperator::AddToSet(values) => update_at_path(segments, document, &mut |found| {
                let items = ensure_array(found, "$addToSet")?;
                // Equal values have equal encodings. A set of those avoids quadratic time.
                let mut known: HashSet<Vec<u8>> = items.iter().map(encode_value).collect();
                items.extend(
                    values.iter().filter(|value| known.insert(encode_value(value))).cloned(),
                );
                Ok(())
            }),
        }
    }
}

fn encode_value(value: &Value) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode::encode(value, &mut bytes);
    bytes
}

impl PullCondition {
    fn matches(&self, element: &Value) -> bool {
        match self {
            PullCondition::Equal(value) => element.equals(value),
            PullCondition::Matching(wanted) => wanted.matches(element),
        }
    }
}

fn replace_if(found: &mut Option<Value>, value: &Value, wanted: Ordering) {
    if found.as_ref().is_none_or(|found| value.compare(found) == wanted) {
        *found = Some(value.clone());
    }
}

/// The existing array, or a new empty one if the field is missing.
fn ensure_array<'v>(
    found: &'v mut Option<Value>,
    operator: &str,
) -> Result<&'v mut Vec<Value>, String> {
    match found.get_or_insert_with(|| Value::Array(Vec::new())) {
        Value::Array(items) => Ok(items),
        other => {
            Err(format!("{operator} requires an array, but the field is {}", describe_type(other)))
        }
    }
}

/// Adds two numbers. Integers stay integers, and nothing is silently rounded except by
/// floating-point arithmetic.
fn add(number: &Value, by: &Value) -> Result<Value, String> {
    if let (Some(a), Some(b)) = (to_integer(number), to_integer(by)) {
        let sum = a + b;
        return match (i64::try_from(sum), u64::try_from(sum)) {
            (Ok(int), _) => Ok(Value::Int(int)),
            (_, Ok(int)) => Ok(Value::UInt(int)),
            _ => Err(format!("{sum} is out of range for a 64-bit integer")),
        };
    }
    if (matches!(number, Value::Decimal(_)) || matches!(by, Value::Decimal(_)))
        && let Some((a, b)) = number.to_decimal().zip(by.to_decimal())
    {
        let sum = a.add(&b).ok().and_then(|sum| Value::from_decimal(&sum));
        return sum.ok_or_else(|| "the sum is out of range for a stored number".to_owned());
    }
    let sum = to_float(number)? + to_float(by)?;
    if sum.is_finite() {
        Ok(Value::Float(sum))
    } else {
        Err("the sum is out of range for a 64-bit float".into())
    }
}

fn to_integer(value: &Value) -> Option<i128> {
    match value {
        Value::Int(int) => Some(i128::from(*int)),
        Value::UInt(int) => Some(i128::from(*int)),
        _ => None,
    }
}

fn to_float(value: &Value) -> Result<f64, String> {
    match (value, to_integer(value)) {
        (Value::Float(float), _) => Ok(*float),
        (_, Some(int)) if int.abs() <= EXACT_FLOAT_MAX => Ok(int as f64),
        (_, Some(int)) => Err(format!("{int} cannot be added to a float without losing precision")),
        (other, None) => {
            Err(format!("$inc requires a number, but the field is {}", describe_type(other)))
        }
    }
}

/// A kind of value with its article.
fn describe_type(value: &Value) -> String {
    let name = value.kind().name();
    match name.starts_with(['a', 'o']) {
        true => format!("an {name}"),
        false => format!("a {name}"),
    }
}

/// Calls `change` on the value at the end of the path (`None` if it is missing), and stores the
/// result. Creates missing objects along the path.
fn update_at_path(
    segments: &[PathSegment],
    value: &mut Value,
    change: &mut dyn FnMut(&mut Option<Value>) -> Result<(), String>,
) -> Result<(), String> {
    let Some((first, rest)) = segments.split_first() else {
        // Reached only by recursion, because a path has at least one segment.
        let mut found = Some(std::mem::replace(value, Value::Null));
        change(&mut found)?;
        *value = found.unwrap_or(Value::Null);
        return Ok(());
    };
    match value {
        Value::Object(entries) => match entries.iter().position(|(name, _)| name == first.name()) {
            Some(at) => update_at_path(rest, &mut entries[at].1, change),
            None => {
                entries.push((first.name().to_owned(), create_at_path(rest, change)?));
                Ok(())
            }
        },
        Value::Array(items) => match first.index() {
            Some(index) if index < items.len() => update_at_path(rest, &mut items[index], change),
            Some(index) if index == items.len() => {
                items.push(create_at_path(rest, change)?);
                Ok(())
            }
            Some(index) => Err(format!(
                "the array has {} elements: index {index} is out of bounds",
                items.len()
            )),
            None => Err(format!("`{}` is not an array index: expected a number", first.name())),
        },
        other => {
            Err(format!("cannot create field `{}` inside {}", first.name(), describe_type(other)))
        }
    }
}

/// Applies `change` to a missing field and creates the objects that lead there.
fn create_at_path(
    segments: &[PathSegment],
    change: &mut dyn FnMut(&mut Option<Value>) -> Result<(), String>,
) -> Result<Value, String> {
    let mut found = None;
    change(&mut found)?;
    let innermost = found.unwrap_or(Value::Null);
    Ok(segments
        .iter()
        .rev()
        .fold(innermost, |value, segment| Value::Object(vec![(segment.name().to_owned(), value)])))
}

fn find<'v>(segments: &[PathSegment], value: &'v mut Value) -> Option<&'v mut Value> {
    segments.iter().try_fold(value, |value, segment| match value {
        Value::Object(entries) => {
            entries.iter_mut().find(|(name, _)| name == segment.name()).map(|(_, value)| value)
        }
        Value::Array(items) => segment.index().and_then(|index| items.get_mut(index)),
        _ => None,
    })
}

/// Removes a field. An array element becomes null, so that the others keep their positions.
fn unset(segments: &[PathSegment], document: &mut Value) {
    let Some((last, parents)) = segments.split_last() else { return };
    match find(parents, document) {
        Some(Value::Object(entries)) => entries.retain(|(name, _)| name != last.name()),
        Some(Value::Array(items)) => {
            if let Some(item) = last.index().and_then(|index| items.get_mut(index)) {
                *item = Value::Null;
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::json::tests::value;

    fn parse(update: &str) -> Result<DocumentUpdate, Error> {
        DocumentUpdate::parse(value(update).as_object().unwrap())
    }

    #[track_caller]
    fn check(document: &str, update: &str, expected: &str) {
        let mut document = value(document);
        let applied = parse(update).unwrap().apply(&mut document);
        match expected.strip_prefix("! ") {
            None => {
                assert_eq!(applied, Ok(()), "{update}");
                assert_eq!(String::from_utf8(document.to_bytes()).unwrap(), expected, "{update}");
            }
            Some(problem) => assert_eq!(applied.unwrap_err().to_string(), problem, "{update}"),
        }
    }

    #[test]
    fn set_and_unset_change_fields() {
        check(r#"{"a":1,"b":2}"#, r#"{"$set":{"a":3,"c.d":4}}"#, r#"{"a":3,"b":2,"c":{"d":4}}"#);
        check(r#"{"a":[1,2]}"#, r#"{"$set":{"a.1":9}}"#, r#"{"a":[1,9]}"#);
        check(r#"{"a":[1,2]}"#, r#"{"$set":{"a.2":9}}"#, r#"{"a":[1,2,9]}"#);
        check(
            r#"{"a":[1,2]}"#,
            r#"{"$set":{"a.3":9}}"#,
            "! a.3: the array has 2 elements: index 3 is out of bounds",
        );
        check(
            r#"{"a":[1,2]}"#,
            r#"{"$set":{"a.x":9}}"#,
            "! a.x: `x` is not an array index: expected a number",
        );
        check(
            r#"{"a":1}"#,
            r#"{"$set":{"a.x":9}}"#,
            "! a.x: cannot create field `x` inside a number",
        );
        check(r#"{"a":{"0":1}}"#, r#"{"$set":{"a.0":2,"b.0":3}}"#, r#"{"a":{"0":2},"b":{"0":3}}"#);
        check(
            r#"{"a":1,"b":{"c":2,"d":3}}"#,
            r#"{"$unset":{"a":1,"b.c":"","x.y":1}}"#,
            r#"{"b":{"d":3}}"#,
        );
        check(r#"{"a":[1,2,3]}"#, r#"{"$unset":{"a.1":1,"a.7":1}}"#, r#"{"a":[1,null,3]}"#);
    }

    #[test]
    fn inc_adds_exactly() {
        check(r#"{"n":1}"#, r#"{"$inc":{"n":2,"m":-5}}"#, r#"{"n":3,"m":-5}"#);
        check(r#"{"n":1}"#, r#"{"$inc":{"n":0.5}}"#, r#"{"n":1.5}"#);
        check(
            r#"{"n":9223372036854775807}"#,
            r#"{"$inc":{"n":1}}"#,
            r#"{"n":9223372036854775808}"#,
        );
        check(
            r#"{"n":18446744073709551615}"#,
            r#"{"$inc":{"n":1}}"#,
            "! n: 18446744073709551616 is out of range for a 64-bit integer",
        );
        check(
            r#"{"n":9007199254740993}"#,
            r#"{"$inc":{"n":0.5}}"#,
            "! n: 9007199254740993 cannot be added to a float without losing precision",
        );
        check(
            r#"{"n":1e308}"#,
            r#"{"$inc":{"n":1e308}}"#,
            "! n: the sum is out of range for a 64-bit float",
        );
        check(
            r#"{"n":null}"#,
            r#"{"$inc":{"n":1}}"#,
            "! n: $inc requires a number, but the field is a null",
        );
        check(
            r#"{"n":"1"}"#,
            r#"{"$inc":{"n":1}}"#,
            "! n: $inc requires a number, but the field is a string",
        );
    }

    #[test]
    fn min_and_max_keep_the_least_and_the_greatest() {
        check(
            r#"{"a":5,"b":5}"#,
            r#"{"$min":{"a":3,"c":7},"$max":{"b":3}}"#,
            r#"{"a":3,"b":5,"c":7}"#,
        );
        check(r#"{"a":5}"#, r#"{"$min":{"a":5.0}}"#, r#"{"a":5}"#);
        check(r#"{"a":5}"#, r#"{"$max":{"a":"x"}}"#, r#"{"a":"x"}"#);
    }

    #[test]
    fn push_pull_and_add_to_set_change_arrays() {
        check(r#"{"a":[1]}"#, r#"{"$push":{"a":1,"b":{"x":1}}}"#, r#"{"a":[1,1],"b":[{"x":1}]}"#);
        check(r#"{"a":[1]}"#, r#"{"$push":{"a":{"$each":[2,[3]]}}}"#, r#"{"a":[1,2,[3]]}"#);
        check(r#"{"a":[1]}"#, r#"{"$addToSet":{"a":{"$each":[1.0,2,2]}}}"#, r#"{"a":[1,2]}"#);
        check(r#"{"a":[1,2,1.0,"1"]}"#, r#"{"$pull":{"a":1,"z":1}}"#, r#"{"a":[2,"1"]}"#);
        check(r#"{"a":[1,2,3]}"#, r#"{"$pull":{"a":{"$gte":2}}}"#, r#"{"a":[1]}"#);
        check(
            r#"{"a":[{"x":1,"y":2},{"x":2},3]}"#,
            r#"{"$pull":{"a":{"x":1}}}"#,
            r#"{"a":[{"x":2},3]}"#,
        );
        check(
            r#"{"a":1}"#,
            r#"{"$push":{"a":1}}"#,
            "! a: $push requires an array, but the field is a number",
        );
        check(
            r#"{"a":{}}"#,
            r#"{"$pull":{"a":1}}"#,
            "! a: $pull requires an array, but the field is an object",
        );
    }

    #[test]
    fn invalid_updates_are_refused() {
        let long = format!(r#"{{"$pull":{{"a":{{"$nin":{:?}}}}}}}"#, (0..65).collect::<Vec<_>>());
        for (update, code, path) in [
            (r#"{"$set":{"a":1},"b":2}"#, "invalid_update", "/b"),
            (r#"{"$rename":{"a":"b"}}"#, "invalid_field_name", "/$rename"),
            (r#"{"$set":3}"#, "invalid_update", "/$set"),
            (r#"{"$set":{"a..b":3}}"#, "invalid_path", "/$set/a..b"),
            (r#"{"$set":{"$a":3}}"#, "invalid_path", "/$set/$a"),
            (r#"{"$inc":{"a":"1"}}"#, "invalid_update", "/$inc/a"),
            (r#"{"$push":{"a":{"$each":1}}}"#, "invalid_update", "/$push/a"),
            (r#"{"$push":{"a":{"$each":[1],"$slice":1}}}"#, "invalid_update", "/$push/a"),
            (r#"{"$pull":{"a":{"$beside":1}}}"#, "unknown_operator", "/$pull/a/$beside"),
            (r#"{"$pull":{"a":{"$or":[{"t":{"$regex":"x"}}]}}}"#, "invalid_update", "/$pull/a"),
            (r#"{"$pull":{"a":{"$not":{"$regex":"x"}}}}"#, "invalid_update", "/$pull/a"),
            (&long, "invalid_update", "/$pull/a"),
            (r#"{"$set":{"a":1},"$inc":{"a":1}}"#, "invalid_update", ""),
            (r#"{"$set":{"a":1,"a-b":1,"a.b":1}}"#, "invalid_update", ""),
        ] {
            let error = parse(update).unwrap_err();
            assert_eq!((error.code, error.path.as_str()), (code, path), "{update}: {error}");
        }
        assert!(parse(r#"{"$set":{"a.b":1,"a.c":1}}"#).is_ok());
        let many: Vec<String> = (0..=UPDATE_EDITS_MAX).map(|n| format!(r#""f{n}":1"#)).collect();
        assert!(parse(&format!(r#"{{"$set":{{{}}}}}"#, many.join(","))).is_err());
    }
}
