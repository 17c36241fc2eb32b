//! JSON Patch (RFC 6902): a sequence of operations applied atomically to a document.
//!
//! Existing crates use `serde_json` values, which lose field order and round some numbers.

use aerodb_engine::json::Value;

use aerodb_api_http::error::{Code, Problem};

/// Maximum operations in one patch.
const OPERATIONS_MAX: usize = 1_000;
/// Maximum values that one patch can copy, at any depth. Each copy can contain all earlier copies,
/// so growth is exponential.
const COPIED_VALUES_MAX: usize = 1 << 20;

/// The operations of a patch, in order.
#[derive(Debug)]
pub(super) struct JsonPatch(Vec<JsonPatchOperation>);

#[derive(Debug)]
struct JsonPatchOperation {
    action: PatchAction,
    path: JsonPointer,
}

#[derive(Debug)]
enum PatchAction {
    Add(Value),
    Remove,
    Replace(Value),
    Move(JsonPointer),
    Copy(JsonPointer),
    Test(Value),
}

/// A JSON Pointer (RFC 6901): the member names and array indexes that lead to a value.
#[derive(Clone, Debug, PartialEq)]
struct JsonPointer(Vec<String>);

/// Why an operation failed.
enum PatchFailure {
    /// The path does not exist.
    Missing(String),
    /// A `test` operation failed.
    Untrue,
    /// The patch exceeds the copy limit.
    TooLarge,
}

impl JsonPatch {
    /// Parses an array of operations. A single operation is treated as an array of one.
    pub(super) fn parse(value: Value) -> Result<Self, Problem> {
        let operations = match value {
            Value::Array(operations) => operations,
            single @ Value::Object(_) => vec![single],
            _ => {
                return Err(invalid_patch_error("", "a JSON Patch must be an array of operations"));
            }
        };
        if operations.len() > OPERATIONS_MAX {
            return Err(invalid_patch_error(
                "",
                &format!("a JSON Patch can have at most {OPERATIONS_MAX} operations"),
            ));
        }
        let operations = operations
            .into_iter()
            .enumerate()
            .map(|(index, value)| JsonPatchOperation::parse(index, value));
        Ok(Self(operations.collect::<Result<_, _>>()?))
    }

    /// Applies all operations to `document`.
    pub(super) fn apply(&self, mut document: Value) -> Result<Value, Problem> {
        let mut copied = 0;
        for (index, operation) in self.0.iter().enumerate() {
            operation
                .apply(&mut document, &mut copied)
                .map_err(|failure| failure.at(index, &operation.path))?;
        }
        Ok(document)
    }
}

impl PatchFailure {
    fn at(self, index: usize, path: &JsonPointer) -> Problem {
        let (code, what) = match self {
            Self::Missing(place) => (
                Code::UpdateNotApplicable,
                format!("path `{place}` does not exist in the document"),
            ),
            Self::Untrue => {
                (Code::TestFailed, format!("the value at `{path}` does not match the test"))
            }
            Self::TooLarge => (
                Code::TooLarge,
                "the `copy` operations of the JSON Patch copy too many values: split the patch"
                    .to_owned(),
            ),
        };
        Problem::new(code, format!("operation {index}: {what}; nothing was changed"))
            .with_mistake(format!("/{index}"), what)
            .with("index", index)
    }
}

fn invalid_patch_error(at: &str, message: &str) -> Problem {
    Problem::new(Code::InvalidPatch, message).with_mistake(at, message)
}

impl JsonPatchOperation {
    fn parse(index: usize, value: Value) -> Result<Self, Problem> {
        let refused =
            |name: &str, message: &str| invalid_patch_error(&format!("/{index}{name}"), message);
        let Value::Object(mut members) = value else {
            return Err(refused("", "a JSON Patch operation must be an object"));
        };
        let mut take = |name: &str| {
            let at = members.iter().position(|(found, _)| found == name)?;
            Some(members.swap_remove(at).1)
        };
        let (op, path, from, value) = (take("op"), take("path"), take("from"), take("value"));
        let pointer = |name: &str, value: Option<Value>| {
            let pointer = value.as_ref().and_then(Value::as_str).and_then(JsonPointer::parse);
            pointer.ok_or_else(|| {
                refused(
                    name,
                    "expected a JSON Pointer such as `/address/city`; escape `/` in a name as `~1`",
                )
            })
        };
        let value = || value.ok_or_else(|| refused("/value", "this operation requires a `value`"));
        let action = match op.as_ref().and_then(Value::as_str) {
            Some("add") => PatchAction::Add(value()?),
            Some("remove") => PatchAction::Remove,
            Some("replace") => PatchAction::Replace(value()?),
            Some("move") => PatchAction::Move(pointer("/from", from)?),
            Some("copy") => PatchAction::Copy(pointer("/from", from)?),
            Some("test") => PatchAction::Test(value()?),
            _ => {
                return Err(refused(
                    "/op",
                    "invalid `op`: expected `add`, `remove`, `replace`, `move`, `copy` or `test`",
                ));
            }
        };
        let operation = Self { action, path: pointer("/path", path)? };
        operation.check().map_err(|(name, code, message)| {
            Problem::new(code, message).with_mistake(format!("/{index}{name}"), message)
        })?;
        Ok(operation)
    }

    /// Rejects an operation that would fail on every document.
    fn check(&self) -> Result<(), (&'static str, Code, &'static str)> {
        const SYSTEM: &str = "fields that start with `_` are reserved for the system";
        if let PatchAction::Move(from) = &self.action {
            if from.is_system() {
                return Err(("/from", Code::ReservedField, SYSTEM));
            }
            if from.0 == ["id"] {
                return Err(("/from", Code::IdMismatch, "the ID of a document cannot be changed"));
            }
            if self.path.0.len() > from.0.len() && self.path.0.starts_with(&from.0) {
                return Err(("/path", Code::InvalidPatch, "a value cannot be moved into itself"));
            }
        }
        match self.action {
            PatchAction::Test(_) => Ok(()),
            _ if self.path.is_system() => Err(("/path", Code::ReservedField, SYSTEM)),
            PatchAction::Remove if self.path.0 == ["id"] => {
                Err(("/path", Code::IdMismatch, "the ID of a document cannot be changed"))
            }
            _ => Ok(()),
        }
    }

    fn apply(&self, document: &mut Value, copied: &mut usize) -> Result<(), PatchFailure> {
        let path = &self.path;
        match &self.action {
            PatchAction::Add(value) => path.add(document, value.clone()),
            PatchAction::Remove => path.remove(document).map(drop),
            PatchAction::Replace(value) => {
                *path.find_mut(document)? = value.clone();
                Ok(())
            }
            PatchAction::Move(from) if from == path => from.find(document).map(drop),
            PatchAction::Move(from) => {
                let value = from.remove(document)?;
                path.add(document, value)
            }
            PatchAction::Copy(from) => {
                let value = from.find(document)?;
                *copied += count_values(value);
                if *copied > COPIED_VALUES_MAX {
                    return Err(PatchFailure::TooLarge);
                }
                let value = value.clone();
                path.add(document, value)
            }
            PatchAction::Test(value) => match path.find(document)?.equals(value) {
                true => Ok(()),
                false => Err(PatchFailure::Untrue),
            },
        }
    }
}

/// Counts a value and all nested values. A long string counts as several.
fn count_values(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(count_values).sum::<usize>(),
        Value::Object(entries) => {
            1 + entries
                .iter()
                .map(|(name, value)| name.len() / 64 + count_values(value))
                .sum::<usize>()
        }
        Value::String(text) => 1 + text.len() / 64,
        _ => 1,
    }
}

impl std::fmt::Display for JsonPointer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0
            .iter()
            .try_for_each(|name| write!(f, "/{}", name.replace('~', "~0").replace('/', "~1")))
    }
}

impl JsonPointer {
    fn parse(text: &str) -> Option<Self> {
        if text.is_empty() {
            return Some(Self(Vec::new()));
        }
        let names = text.strip_prefix('/')?.split('/').map(|name| {
            let is_escaped = name.split('~').skip(1).all(|rest| rest.starts_with(['0', '1']));
            is_escaped.then(|| name.replace("~1", "/").replace("~0", "~"))
        });
        Some(Self(names.collect::<Option<_>>()?))
    }

    fn is_system(&self) -> bool {
        self.0.first().is_some_and(|name| name.starts_with('_'))
    }

    fn missing_path_error(&self) -> PatchFailure {
        PatchFailure::Missing(self.to_string())
    }

    fn find<'v>(&self, document: &'v Value) -> Result<&'v Value, PatchFailure> {
        let found = self.0.iter().try_fold(document, |value, name| match value {
            Value::Object(_) => value.get(name),
            Value::Array(items) => items.get(parse_index(name)?),
            _ => None,
        });
        found.ok_or_else(|| self.missing_path_error())
    }

    fn find_mut<'v>(&self, document: &'v mut Value) -> Result<&'v mut Value, PatchFailure> {
        find_mut(&self.0, document).ok_or_else(|| self.missing_path_error())
    }

    fn add(&self, document: &mut Value, value: Value) -> Result<(), PatchFailure> {
        let Some((last, parent)) = self.0.split_last() else {
            *document = value;
            return Ok(());
        };
        match find_mut(parent, document) {
            Some(Value::Object(entries)) => {
                match entries.iter_mut().find(|(name, _)| name == last) {
                    Some((_, found)) => *found = value,
                    None => entries.push((last.clone(), value)),
                }
                Ok(())
            }
            Some(Value::Array(items)) => {
                let at = if last == "-" { Some(items.len()) } else { parse_index(last) };
                let at =
                    at.filter(|at| *at <= items.len()).ok_or_else(|| self.missing_path_error())?;
                items.insert(at, value);
                Ok(())
            }
            _ => Err(self.missing_path_error()),
        }
    }

    fn remove(&self, document: &mut Value) -> Result<Value, PatchFailure> {
        let Some((last, parent)) = self.0.split_last() else {
            return Ok(std::mem::replace(document, Value::Null));
        };
        let removed = match find_mut(parent, document) {
            Some(Value::Object(entries)) => {
                entries.iter().position(|(name, _)| name == last).map(|at| entries.remove(at).1)
            }
            Some(Value::Array(items)) => {
                parse_index(last).filter(|at| *at < items.len()).map(|at| items.remove(at))
            }
            _ => None,
        };
        removed.ok_or_else(|| self.missing_path_error())
    }
}

fn find_mut<'v>(names: &[String], document: &'v mut Value) -> Option<&'v mut Value> {
    names.iter().try_fold(document, |value, name| match value {
        Value::Object(entries) => {
            entries.iter_mut().find(|(found, _)| found == name).map(|(_, value)| value)
        }
        Value::Array(items) => items.get_mut(parse_index(name)?),
        _ => None,
    })
}

/// Parses an array index: digits without leading zeros.
fn parse_index(name: &str) -> Option<usize> {
    let is_canonical =
        name == "0" || (!name.starts_with('0') && name.bytes().all(|byte| byte.is_ascii_digit()));
    if is_canonical { name.parse().ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(text: &str) -> Value {
        aerodb_engine::json::parse(text.as_bytes(), &Default::default()).unwrap()
    }

    fn apply(document: &str, patch: &str) -> Result<String, Code> {
        let patched = JsonPatch::parse(value(patch)).and_then(|patch| patch.apply(value(document)));
        patched.map(|document| document.to_string()).map_err(|problem| problem.code())
    }

    /// The examples from RFC 6902, appendix A, and cases that they do not cover.
    #[test]
    fn json_patch_follows_rfc_6902() {
        for (document, patch, expected) in [
            (
                r#"{"foo":"bar"}"#,
                r#"[{"op":"add","path":"/baz","value":"qux"}]"#,
                r#"{"foo":"bar","baz":"qux"}"#,
            ),
            (
                r#"{"foo":["a","b"]}"#,
                r#"[{"op":"add","path":"/foo/1","value":"q"}]"#,
                r#"{"foo":["a","q","b"]}"#,
            ),
            (
                r#"{"baz":"qux","foo":"bar"}"#,
                r#"[{"op":"remove","path":"/baz"}]"#,
                r#"{"foo":"bar"}"#,
            ),
            (
                r#"{"foo":["a","q","b"]}"#,
                r#"[{"op":"remove","path":"/foo/1"}]"#,
                r#"{"foo":["a","b"]}"#,
            ),
            (
                r#"{"b":"q","f":1}"#,
                r#"[{"op":"replace","path":"/b","value":"boo"}]"#,
                r#"{"b":"boo","f":1}"#,
            ),
            (
                r#"{"foo":{"bar":"baz","waldo":"fred"},"qux":{"corge":"grault"}}"#,
                r#"[{"op":"move","from":"/foo/waldo","path":"/qux/thud"}]"#,
                r#"{"foo":{"bar":"baz"},"qux":{"corge":"grault","thud":"fred"}}"#,
            ),
            (
                r#"{"f":[1,2,3,4]}"#,
                r#"[{"op":"move","from":"/f/1","path":"/f/3"}]"#,
                r#"{"f":[1,3,4,2]}"#,
            ),
            (
                r#"{"baz":"qux","foo":["a",2,"c"]}"#,
                r#"[{"op":"test","path":"/baz","value":"qux"},{"op":"test","path":"/foo/1","value":2.0}]"#,
                r#"{"baz":"qux","foo":["a",2,"c"]}"#,
            ),
            (
                r#"{"f":1}"#,
                r#"[{"op":"add","path":"/c","value":{"g":{}}}]"#,
                r#"{"f":1,"c":{"g":{}}}"#,
            ),
            (r#"{"f":1}"#, r#"[{"op":"add","path":"/b","value":2,"xyz":123}]"#, r#"{"f":1,"b":2}"#),
            (
                r#"{"/":9,"~1":10}"#,
                r#"[{"op":"test","path":"/~01","value":10}]"#,
                r#"{"/":9,"~1":10}"#,
            ),
            (
                r#"{"f":["b"]}"#,
                r#"[{"op":"add","path":"/f/-","value":["a","d"]}]"#,
                r#"{"f":["b",["a","d"]]}"#,
            ),
            (
                r#"{"f":{"a":1}}"#,
                r#"[{"op":"copy","from":"/f","path":"/f/b"}]"#,
                r#"{"f":{"a":1,"b":{"a":1}}}"#,
            ),
            (r#"{"f":null}"#, r#"[{"op":"add","path":"","value":{"g":1}}]"#, r#"{"g":1}"#),
            (r#"{"f":1.50,"g":0}"#, r#"{"op":"remove","path":"/g"}"#, r#"{"f":1.5}"#),
        ] {
            assert_eq!(apply(document, patch).as_deref(), Ok(expected), "{patch}");
        }
    }

    #[test]
    fn json_patch_refuses_operations_that_do_not_fit() {
        for (patch, code) in [
            (r#"[{"op":"test","path":"/n","value":2}]"#, Code::TestFailed),
            (r#"[{"op":"add","path":"/x/y","value":2}]"#, Code::UpdateNotApplicable),
            (r#"[{"op":"replace","path":"/x","value":2}]"#, Code::UpdateNotApplicable),
            (r#"[{"op":"remove","path":"/l/2"}]"#, Code::UpdateNotApplicable),
            (r#"[{"op":"add","path":"/l/3","value":2}]"#, Code::UpdateNotApplicable),
            (r#"[{"op":"add","path":"/l/01","value":2}]"#, Code::UpdateNotApplicable),
            (r#"[{"op":"remove","path":"/l/-"}]"#, Code::UpdateNotApplicable),
            (r#"[{"op":"add","path":"/n"}]"#, Code::InvalidPatch),
            (r#"[{"op":"merge","path":"/n","value":1}]"#, Code::InvalidPatch),
            (r#"[{"op":"remove","path":"n"}]"#, Code::InvalidPatch),
            (r#"[{"op":"remove","path":"/~2"}]"#, Code::InvalidPatch),
            (r#"[{"op":"move","from":"/o","path":"/o/a"}]"#, Code::InvalidPatch),
            (r#"[1]"#, Code::InvalidPatch),
            (r#"7"#, Code::InvalidPatch),
            (r#"[{"op":"replace","path":"/_revision","value":1}]"#, Code::ReservedField),
            (r#"[{"op":"remove","path":"/id"}]"#, Code::IdMismatch),
        ] {
            assert_eq!(apply(r#"{"id":"a","n":1,"l":[1,2],"o":{}}"#, patch), Err(code), "{patch}");
        }
        let doubling = vec![r#"{"op":"copy","from":"/o","path":"/o/-"}"#; 40].join(",");
        assert_eq!(apply(r#"{"o":[1]}"#, &format!("[{doubling}]")), Err(Code::TooLarge));
    }
}
