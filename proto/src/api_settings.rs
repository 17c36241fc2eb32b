//! Interprets the stored list of exposed schemas.

use crate::SqlApiSettings;

impl SqlApiSettings {
    /// All exposed schemas, starting with the default one. `others` are those besides `public`.
    pub fn list_schemas<'s>(&self, others: impl IntoIterator<Item = &'s String>) -> Vec<&'s str> {
        let public = (!self.hides_public).then_some("public");
        let mut names: Vec<&str> =
            public.into_iter().chain(others.into_iter().map(String::as_str)).collect();
        names.sort_by_key(|name| Some(*name) != self.default_schema.as_deref());
        names
    }
}
