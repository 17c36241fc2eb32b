//! The resolved name of an object.

/// The schema and name of a table, view, sequence, type or function. Unlike in a `QualifiedName`,
/// the schema is always known. Names are ordered by schema first.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FullName {
    /// The schema, such as `public`.
    pub schema: String,
    /// The name in that schema.
    pub name: String,
}

impl FullName {
    /// The object `name` in `schema`. Neither is quoted.
    pub fn new(schema: impl Into<String>, name: impl Into<String>) -> Self {
        Self { schema: schema.into(), name: name.into() }
    }
}
