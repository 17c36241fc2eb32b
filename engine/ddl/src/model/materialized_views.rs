//! How a materialized view is represented by a table and a view.

use aerodb_sql::MATERIALIZED_SCHEMA;

use super::DefinitionModel;
use crate::syntax::names::ObjectKey;
use crate::syntax::triggers::find_argument;

/// The function of the trigger. Its argument is the name of the view with the query.
pub(crate) const GUARD_FUNCTION: &str = "aerodb_guards.materialized_view";

impl DefinitionModel {
    /// The view with the query of the table `key`, if that is a materialized view. The model must
    /// have the current triggers.
    pub(crate) fn find_query_view(&self, key: &ObjectKey) -> Option<ObjectKey> {
        self.tables.get(key)?;
        let mut triggers = self.triggers.get(&self.name_collection(key))?.iter();
        let name = triggers.find_map(|source| find_argument(source, GUARD_FUNCTION))?;
        Some((MATERIALIZED_SCHEMA.to_owned(), name))
    }
}
