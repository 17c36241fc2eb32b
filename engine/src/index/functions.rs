//! Functions in the path of an index field, such as `email.$lower`. A unique index compares their
//! results instead of the stored strings. It serves no queries.

use super::CompiledIndex;
use crate::json::Value;

/// The functions of one field.
const KEY_FUNCTIONS_MAX: usize = 5;

/// A function of a string. Other values are indexed as they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyFunction {
    Lower,
    Upper,
    /// Removes spaces from both ends, as SQL's `trim` does.
    Trim,
    /// Changes no value, but makes null equal to null, as `NULLS NOT DISTINCT` does.
    Nulls,
}

/// The path of a field without its functions, and these in the order in which they apply.
pub(crate) fn split_key_functions(mut path: &str) -> (&str, Vec<KeyFunction>) {
    let mut functions = Vec::new();
    while functions.len() < KEY_FUNCTIONS_MAX
        && let Some((inner, name)) = path.rsplit_once(".$")
    {
        let function = match name {
            "lower" => KeyFunction::Lower,
            "upper" => KeyFunction::Upper,
            "trim" => KeyFunction::Trim,
            "nulls" => KeyFunction::Nulls,
            _ => break,
        };
        functions.insert(0, function);
        path = inner;
    }
    (path, functions)
}

pub(crate) fn has_key_function(path: &str) -> bool {
    !split_key_functions(path).1.is_empty()
}

/// The result of `functions`, or `None` if it is `value` itself.
pub(super) fn apply_key_functions(functions: &[KeyFunction], value: &Value) -> Option<Value> {
    let text = value.as_str().filter(|_| !functions.is_empty())?;
    let apply = |text: String, function: &KeyFunction| match function {
        KeyFunction::Lower => text.to_lowercase(),
        KeyFunction::Upper => text.to_uppercase(),
        KeyFunction::Trim => text.trim_matches(' ').to_owned(),
        KeyFunction::Nulls => text,
    };
    Some(Value::String(functions.iter().fold(text.to_owned(), apply)))
}

impl CompiledIndex {
    pub(super) fn has_key_functions(&self) -> bool {
        self.fields.iter().any(|field| !field.functions.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use aerodb_proto::{Index, IndexField, IndexState};

    use super::*;
    use crate::index::{EntryRoles, IndexScan};
    use crate::json::tests::value;

    #[test]
    fn entries_hold_the_results_and_serve_no_query() {
        let fields = vec![IndexField { path: "name.$trim.$lower".into(), descending: false }];
        let state = IndexState::Ready.into();
        let index = CompiledIndex::compile(Index { fields, state, ..Index::default() }).unwrap();
        let list_entries = |document: &str| index.entries(&value(document)).unwrap();
        assert_eq!(list_entries(r#"{"name":" Åsa "}"#), list_entries(r#"{"name":"åsa"}"#));
        assert_ne!(list_entries(r#"{"name":"asa"}"#), list_entries(r#"{"name":"åsa"}"#));
        assert!(IndexScan::find(&Arc::new(index), None, EntryRoles::default(), 1).is_err());
        assert!(!has_key_function("name.$reverse"));
    }
}
