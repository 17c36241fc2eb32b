//! References (foreign keys), which are indexes whose only field holds document IDs. This module
//! reads and removes those IDs.
//!
//! The field holds an ID, an array of IDs, or null. If its path passes through an array of objects,
//! this applies to each object.

use std::collections::BTreeSet;

use aerodb_proto::Reference;

use super::{CompiledIndex, encode};
use crate::document::json::{JsonType, PathSegment, Value};
use crate::storage::state::keys;

/// The content of a reference field.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReferencedIds {
    pub(crate) ids: BTreeSet<String>,
    /// The type of a value that is not a valid reference, if there is one.
    pub(crate) invalid_type: Option<JsonType>,
}

impl CompiledIndex {
    /// The collection that this index refers to, while the reference is enforced.
    pub(crate) fn reference(&self) -> Option<&Reference> {
        self.definition.reference.as_ref().filter(|_| self.is_kept())
    }

    /// The path of the first field, as written in the definition.
    pub(crate) fn path(&self) -> &str {
        self.definition.fields.first().map_or("", |field| &field.path)
    }

    /// Reads the field of `document`.
    pub(crate) fn ids(&self, document: &Value) -> ReferencedIds {
        let mut found = ReferencedIds::default();
        let Some(field) = self.fields.first() else { return found };
        field.path.any(document, &mut |value| {
            match value {
                Value::Null | Value::Verbatim(_) => {}
                Value::Array(items) => items.iter().for_each(|item| found.collect_ids(item)),
                value => found.collect_ids(value),
            }
            false
        });
        found
    }

    /// Removes `ids` from the field: array elements are removed, any other value becomes null.
    pub(crate) fn remove_ids(&self, document: &mut Value, ids: &BTreeSet<String>) {
        if let Some(field) = self.fields.first() {
            remove_ids(field.path.segments(), document, ids);
        }
    }

    /// The key prefix of entries whose documents, in `collection`, refer to `id`. The id of the
    /// referring document follows.
    pub(crate) fn referrers_key(&self, collection: u32, id: &str) -> Vec<u8> {
        let mut value = Vec::new();
        encode::encode_bytes(id.as_bytes(), &mut value);
        if let Some(field) = self.fields.first() {
            super::compact::rewrite(field.form, &mut value, 0);
        }
        keys::index_position(collection, self.definition.id, &value)
    }
}

impl ReferencedIds {
    fn collect_ids(&mut self, value: &Value) {
        match value {
            Value::String(id) => drop(self.ids.insert(id.clone())),
            other => self.invalid_type = Some(other.kind()),
        }
    }
}

/// Traverses the path as [`FieldPath`](crate::document::json::FieldPath) does.
fn remove_ids(segments: &[PathSegment], value: &mut Value, ids: &BTreeSet<String>) {
    let is_removed = |value: &Value| value.as_str().is_some_and(|id| ids.contains(id));
    let Some((first, rest)) = segments.split_first() else {
        match value {
            Value::Array(items) => items.retain(|item| !is_removed(item)),
            value if is_removed(value) => *value = Value::Null,
            _ => {}
        }
        return;
    };
    match value {
        Value::Object(entries) => {
            if let Some((_, value)) = entries.iter_mut().find(|(name, _)| name == first.name()) {
                remove_ids(rest, value, ids);
            }
        }
        Value::Array(items) => match first.index() {
            Some(index) => {
                items.get_mut(index).into_iter().for_each(|item| remove_ids(rest, item, ids))
            }
            None => {
                let objects = items.iter_mut().filter(|item| matches!(item, Value::Object(_)));
                objects.for_each(|item| remove_ids(segments, item, ids));
            }
        },
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::json::tests::value;

    fn index(path: &str) -> CompiledIndex {
        let field = aerodb_proto::IndexField { path: path.into(), descending: false };
        let definition =
            aerodb_proto::Index { id: 7, fields: vec![field], ..aerodb_proto::Index::default() };
        CompiledIndex::compile(definition).unwrap()
    }

    #[track_caller]
    fn check(
        path: &str,
        document: &str,
        ids: &[&str],
        stranger: Option<JsonType>,
        without_x: &str,
    ) {
        let (index, mut document) = (index(path), value(document));
        let expected = ReferencedIds {
            ids: ids.iter().map(|id| (*id).to_owned()).collect(),
            invalid_type: stranger,
        };
        assert_eq!(index.ids(&document), expected);
        // Each referenced ID has an entry.
        let entries = index.entries(&document).unwrap();
        for id in ids {
            let key = index.referrers_key(3, id);
            assert!(entries.keys().any(|values| keys::index_position(3, 7, values) == key), "{id}");
        }
        index.remove_ids(&mut document, &BTreeSet::from(["x".to_owned()]));
        assert_eq!(document, value(without_x));
        assert!(!index.ids(&document).ids.contains("x"));
    }

    #[test]
    fn referenced_ids_are_found_and_removed() {
        check("a", r#"{"a":"x"}"#, &["x"], None, r#"{"a":null}"#);
        check("a", r#"{"a":"y"}"#, &["y"], None, r#"{"a":"y"}"#);
        check("a", r#"{"b":"x"}"#, &[], None, r#"{"b":"x"}"#);
        check("a", r#"{"a":["x","y","x"]}"#, &["x", "y"], None, r#"{"a":["y"]}"#);
        check("a", r#"{"a":[]}"#, &[], None, r#"{"a":[]}"#);
        check("a.b", r#"{"a":{"b":"x"}}"#, &["x"], None, r#"{"a":{"b":null}}"#);
        check(
            "a.b",
            r#"{"a":[{"b":"x"},{"b":["y","x"]},{"c":1},7]}"#,
            &["x", "y"],
            None,
            r#"{"a":[{"b":null},{"b":["y"]},{"c":1},7]}"#,
        );
        check("a.1", r#"{"a":["x","x"]}"#, &["x"], None, r#"{"a":["x",null]}"#);
    }

    #[test]
    fn referenced_ids_report_invalid_types() {
        check("a", r#"{"a":7}"#, &[], Some(JsonType::Number), r#"{"a":7}"#);
        check("a", r#"{"a":["x",null]}"#, &["x"], Some(JsonType::Null), r#"{"a":[null]}"#);
        check("a", r#"{"a":{"b":"x"}}"#, &[], Some(JsonType::Object), r#"{"a":{"b":"x"}}"#);
        check("a", r#"{"a":[["x"]]}"#, &[], Some(JsonType::Array), r#"{"a":[["x"]]}"#);
    }
}
