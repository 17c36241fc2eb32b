//! Avoids rewriting an integer column that gains or loses a foreign key.
//!
//! An integer has two *stored forms*: a JSON number, or a document ID if the column references
//! another table. So `ADD FOREIGN KEY (author_id) ...` would have to convert every row. Instead,
//! the option `aerodb.stored_as` is set first, which pins the column to its current form.

use aerodb_sql::{SourcePosition, SqlResult};

use super::{MigrationPlanner, PlacedStatement};
use crate::model::table_parts::IntegerForm;
use crate::planning::DefinitionPlan;
use crate::planning::stored_state::StoredState;
use crate::rendering::render_stored_form;

impl MigrationPlanner<'_, '_> {
    /// The statements that pin each column whose form `plan` would change. Empty tables are not
    /// pinned, because the ID form allows a native reference, which makes joins faster.
    pub(super) fn list_form_statements(
        &self,
        plan: &DefinitionPlan,
        position: SourcePosition,
    ) -> SqlResult<Vec<PlacedStatement>> {
        let stored = StoredState::load(self.catalog).map_err(|failure| failure.error)?;
        let mut statements = Vec::new();
        for change in plan.collections.iter().filter(|it| self.inputs.populated.contains(&it.name))
        {
            let Some((key, _)) = stored.model.find_stored_in(&change.name) else { continue };
            let Some(new) = &change.table else { continue };
            let Some(old) = stored.find_record(&change.name) else { continue };
            // A change of the primary key copies the rows, which converts their values.
            if old.primary_key != new.primary_key {
                continue;
            }
            for before in &old.columns {
                let changes_form = new.columns.iter().any(|after| {
                    after.name == before.name
                        && after.sql_type == before.sql_type
                        && after.stores_integer_id != before.stores_integer_id
                });
                if changes_form {
                    let form = if before.stores_integer_id {
                        IntegerForm::Id
                    } else {
                        IntegerForm::Number
                    };
                    statements.push((render_stored_form(key, &before.name, form), position));
                }
            }
        }
        Ok(statements)
    }
}
