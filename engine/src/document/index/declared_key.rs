//! Renders the fields of an index as SQL declares them, for the detail of error messages.

use aerodb_proto::SqlColumn;

use super::functions::{KeyFunction, split_key_functions};

/// A field of an index, in terms of its table's columns.
#[derive(Debug)]
pub struct DeclaredKey<'k> {
    column: &'k str,
    /// The path of the stored value.
    pub(crate) path: &'k str,
    pub(crate) functions: Vec<KeyFunction>,
}

impl<'k> DeclaredKey<'k> {
    /// Describes the index field with the path `field`, such as `email.$lower`.
    pub fn new(field: &'k str, columns: &'k [SqlColumn]) -> Self {
        let (path, mut functions) = split_key_functions(field);
        let column =
            columns.iter().find(|it| it.field == path || (it.field.is_empty() && it.name == path));
        // These functions implement the equality of a type, and are not part of the declared key.
        if functions.contains(&KeyFunction::Interval)
            || column.is_some_and(|it| it.sql_type == "citext")
        {
            functions.clear();
        }
        Self { column: column.map_or(path, |it| it.name.as_str()), path, functions }
    }

    /// The key as SQL, such as `lower(email)`.
    pub fn render(&self) -> String {
        self.functions.iter().fold(self.column.to_owned(), |inner, function| match function {
            KeyFunction::Lower => format!("lower({inner})"),
            KeyFunction::Upper => format!("upper({inner})"),
            KeyFunction::Trim => format!("TRIM(BOTH FROM {inner})"),
            _ => inner,
        })
    }
}
