//! Recognizes materialized views. Each consists of a table with the rows, a hidden view with the
//! query, and a trigger on the table that guards it against writes and names that view.

use aerodb_sql::{FullName, MATERIALIZED_SCHEMA};

use super::DefinitionModel;
use crate::syntax::triggers::find_argument;

/// The function of the guard trigger. Its argument is the name of the hidden view.
pub(crate) const GUARD_FUNCTION: &str = "aerodb_guards.materialized_view";

impl DefinitionModel {
    /// The hidden view, if the table `key` is a materialized view. The triggers in the model must
    /// be up to date.
    pub(crate) fn find_query_view(&self, key: &FullName) -> Option<FullName> {
        self.tables().get(key)?;
        let mut triggers = self.triggers.get(&self.name_collection(key))?.iter();
        let name = triggers.find_map(|trigger| find_argument(&trigger.source, GUARD_FUNCTION))?;
        Some(FullName::new(MATERIALIZED_SCHEMA, name))
    }
}
