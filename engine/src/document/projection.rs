//! Projection: which fields of a document a response includes.

use crate::document::json::{FieldPath, JsonType, PathError, PathSegment, Value};

/// The maximum number of paths in a selection.
pub const SELECT_PATHS_MAX: usize = 256;

/// The fields that every response includes, even if they are not selected.
pub(crate) const ALWAYS_SHOWN: [&str; 2] = ["id", "_revision"];

/// The fields that were asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Projection {
    paths: Vec<FieldPath>,
    tree: PathTree,
}

/// Why a selection is invalid. The code is always `invalid_select`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A field that no document can have.
    #[error("cannot select `{path}`: {error}")]
    InvalidPath {
        /// The path as it was given.
        path: String,
        /// Why it is invalid.
        error: PathError,
    },
    /// The value is not an array of strings.
    #[error("`select` must be an array of strings, not {}", .0.name())]
    WrongType(JsonType),
    /// No path at all.
    #[error("`select` must have at least one field")]
    Empty,
    /// More than [`SELECT_PATHS_MAX`].
    #[error("`select` can have at most {SELECT_PATHS_MAX} fields")]
    TooManyPaths,
}

impl Error {
    /// The stable error code.
    pub const fn code(&self) -> &'static str {
        "invalid_select"
    }
}

impl Projection {
    /// Reads `a,b.c`.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn parse(text: &str) -> Result<Self, Error> {
        if text.is_empty() {
            return Err(Error::Empty);
        }
        Self::from_texts(text.split(','))
    }

    /// Reads `["a", "b.c"]`.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn from_value(value: &Value) -> Result<Self, Error> {
        let items = value.as_array().ok_or(Error::WrongType(value.kind()))?;
        if items.is_empty() {
            return Err(Error::Empty);
        }
        if items.len() > SELECT_PATHS_MAX {
            return Err(Error::TooManyPaths);
        }
        let text =
            |item: &Value| item.as_str().map(str::to_owned).ok_or(Error::WrongType(item.kind()));
        let texts = items.iter().map(text).collect::<Result<Vec<_>, _>>()?;
        Self::from_texts(texts.iter().map(String::as_str))
    }

    fn from_texts<'t>(texts: impl Iterator<Item = &'t str>) -> Result<Self, Error> {
        let mut paths: Vec<FieldPath> = Vec::new();
        for (position, text) in texts.enumerate() {
            if position == SELECT_PATHS_MAX {
                return Err(Error::TooManyPaths);
            }
            let invalid =
                |error| Error::InvalidPath { path: text.chars().take(64).collect(), error };
            let path = FieldPath::parse(text).map_err(invalid)?;
            if !paths.contains(&path) {
                paths.push(path);
            }
        }
        let mut tree = PathTree::default();
        for path in &paths {
            tree.add(path.segments());
        }
        Ok(Self { paths, tree })
    }

    /// The selected paths, each once.
    pub fn paths(&self) -> &[FieldPath] {
        &self.paths
    }

    /// `document` with the selected fields only, in the document's order, and always with `id` and
    /// `_revision`.
    ///
    /// A dotted path keeps the objects and arrays that it leads through: each object of an array is
    /// projected, other elements are left out, and `a.0` keeps that element. Where an object lacks
    /// the rest of the path, `{}` remains.
    pub fn apply(&self, document: &Value) -> Value {
        let Value::Object(entries) = document else {
            return document.clone();
        };
        let shown = |(key, value): &(String, Value)| {
            let projected = match ALWAYS_SHOWN.contains(&key.as_str()) {
                true => Some(value.clone()),
                false => project_member(&[&self.tree], key, value),
            };
            projected.map(|projected| (key.clone(), projected))
        };
        Value::Object(entries.iter().filter_map(shown).collect())
    }
}

/// A prefix tree of paths.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct PathTree {
    /// A path ends here: everything below is shown.
    whole: bool,
    children: Vec<(PathSegment, PathTree)>,
}

impl PathTree {
    fn add(&mut self, segments: &[PathSegment]) {
        let Some((first, rest)) = segments.split_first() else {
            self.whole = true;
            return;
        };
        match self.children.iter_mut().find(|(segment, _)| segment == first) {
            Some((_, child)) => child.add(rest),
            None => {
                let mut child = PathTree::default();
                child.add(rest);
                self.children.push((first.clone(), child));
            }
        }
    }

    fn child(&self, key: &str) -> Option<&PathTree> {
        self.children.iter().find(|(segment, _)| segment.name() == key).map(|(_, child)| child)
    }
}

/// The parts of `value` that any of `trees` selects. Several trees reach an array element that is
/// selected both by position and by field.
fn project(trees: &[&PathTree], value: &Value) -> Option<Value> {
    match value {
        _ if trees.is_empty() => None,
        _ if trees.iter().any(|tree| tree.whole) => Some(value.clone()),
        Value::Object(entries) => {
            let shown = |(key, value): &(String, Value)| {
                project_member(trees, key, value).map(|value| (key.clone(), value))
            };
            Some(Value::Object(entries.iter().filter_map(shown).collect()))
        }
        Value::Array(items) => {
            let shown = |(position, item)| project_element(trees, position, item);
            Some(Value::Array(items.iter().enumerate().filter_map(shown).collect()))
        }
        _ => None,
    }
}

fn project_member(trees: &[&PathTree], key: &str, value: &Value) -> Option<Value> {
    if let [tree] = trees {
        return project(&[tree.child(key)?], value);
    }
    let children: Vec<_> = trees.iter().filter_map(|tree| tree.child(key)).collect();
    project(&children, value)
}

fn project_element(trees: &[&PathTree], position: usize, item: &Value) -> Option<Value> {
    let mut reaching = Vec::new();
    for tree in trees {
        let by_position = tree.children.iter().find(|it| it.0.index() == Some(position));
        reaching.extend(by_position.map(|(_, child)| child));
        let has_names = tree.children.iter().any(|(segment, _)| segment.index().is_none());
        if has_names && matches!(item, Value::Object(_)) {
            reaching.push(*tree);
        }
    }
    project(&reaching, item)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::json::tests::value;

    #[track_caller]
    fn check(select: &str, document: &str, expected: &str) {
        assert_eq!(
            Projection::parse(select).unwrap().apply(&value(document)),
            value(expected),
            "select={select}"
        );
    }

    #[test]
    fn projection_keeps_the_order_of_the_document() {
        let document =
            r#"{"id":"1","b":{"d":4,"c":3},"a":1,"_revision":7,"_created_at":"t","e":[1]}"#;
        check("a,b.c", document, r#"{"id":"1","b":{"c":3},"a":1,"_revision":7}"#);
        check("b", document, r#"{"id":"1","b":{"d":4,"c":3},"_revision":7}"#);
        check("b.c,b", document, r#"{"id":"1","b":{"d":4,"c":3},"_revision":7}"#);
        check("_created_at,e", document, r#"{"id":"1","_revision":7,"_created_at":"t","e":[1]}"#);
        check("id", document, r#"{"id":"1","_revision":7}"#);
        check("id.x", document, r#"{"id":"1","_revision":7}"#);
        check("nothing,a.b", document, r#"{"id":"1","_revision":7}"#);
        check("b.nothing", document, r#"{"id":"1","b":{},"_revision":7}"#);
    }

    #[test]
    fn projection_applies_to_each_object_of_an_array() {
        let document = r#"{"a":[{"b":1,"c":2},{"c":3},5,[{"b":9}],{"b":{"x":1},"c":4}]}"#;
        check("a.b", document, r#"{"a":[{"b":1},{},{"b":{"x":1}}]}"#);
        check("a.b.x", document, r#"{"a":[{},{},{"b":{"x":1}}]}"#);
        check("a.0", document, r#"{"a":[{"b":1,"c":2}]}"#);
        check("a.4.c,a.2", document, r#"{"a":[5,{"c":4}]}"#);
        check("a.0,a.c", document, r#"{"a":[{"b":1,"c":2},{"c":3},{"c":4}]}"#);
        check("a.0.b,a.c", document, r#"{"a":[{"b":1,"c":2},{"c":3},{"c":4}]}"#);
        check("a.0.b.x,a.b.y", r#"{"a":[{"b":{"x":1,"y":2}}]}"#, r#"{"a":[{"b":{"x":1,"y":2}}]}"#);
        check("a.3.b", document, r#"{"a":[[{"b":9}]]}"#);
        check("a.b", r#"{"a":[]}"#, r#"{"a":[]}"#);
        check("a.0", r#"{"a":{"0":1,"1":2}}"#, r#"{"a":{"0":1}}"#);
    }

    #[test]
    fn projection_parses_both_forms_and_drops_duplicates() {
        let select = Projection::from_value(&value(r#"["a","b.c","a"]"#)).unwrap();
        assert_eq!(select, Projection::parse("a,b.c,a").unwrap());
        assert_eq!(select.paths().len(), 2);
    }

    #[test]
    fn projection_refuses_invalid_input() {
        for text in ["", ",", "a,", "a,,b", "a..b", ".a", "$a"] {
            assert_eq!(Projection::parse(text).unwrap_err().code(), "invalid_select", "{text}");
        }
        for json in ["[]", "{}", "\"a\"", "[1]", "[\"\"]", "null"] {
            assert!(Projection::from_value(&value(json)).is_err(), "{json}");
        }
        let many = |count: usize| (0..count).map(|n| format!("f{n}")).collect::<Vec<_>>().join(",");
        assert!(Projection::parse(&many(SELECT_PATHS_MAX)).is_ok());
        assert_eq!(Projection::parse(&many(SELECT_PATHS_MAX + 1)), Err(Error::TooManyPaths));
    }
}
