//! Plans the data statements of a `BEGIN` block. Unlike those of a file, they are never divided into
//! batches, so that each keeps its result and fires its statement triggers once.

use super::super::{ScriptStatement, StatementKind};
use super::{MigrationPlanner, StepAction};

/// Makes every `SET CONSTRAINTS` run, because it also applies to writes after a definition.
pub(super) fn keep_constraint_modes(statements: &mut [ScriptStatement<'_>]) {
    for statement in statements.iter_mut().filter(|statement| statement.sets_constraints()) {
        statement.kind = StatementKind::Data;
    }
}

impl MigrationPlanner<'_, '_> {
    /// Adds `statement` as a step of its own. Through functions and triggers, it can fill or empty
    /// any table.
    pub(super) fn plan_verbatim(&mut self, statement: &ScriptStatement<'_>) {
        for collection in &self.catalog.collections {
            if !self.inputs.uncertain.contains(&collection.name)
                || !self.inputs.populated.contains(&collection.name)
            {
                self.inputs.populated.insert(collection.name.clone());
                self.inputs.uncertain.insert(collection.name.clone());
            }
        }
        let statements = vec![statement.text.to_owned()];
        let action = if self.replica_sections.contains(statement.position) {
            StepAction::Load(statements)
        } else {
            StepAction::Run(statements)
        };
        self.push(statement.position, action);
    }
}
