//! Plans data statements among definitions that share one transaction, such as those of a `DO`
//! block. They are never divided into batches, so each fires its statement triggers once.

use super::{MigrationPlanner, StepAction};
use crate::commands::script::{ScriptStatement, StatementKind};

/// Reclassifies each `SET CONSTRAINTS` as a data statement, so that it is executed. Its mode must
/// also apply to writes that follow later DDL.
pub(super) fn keep_constraint_modes(statements: &mut [ScriptStatement<'_>]) {
    for statement in statements.iter_mut().filter(|statement| statement.sets_constraints()) {
        statement.kind = StatementKind::Data;
    }
}

impl MigrationPlanner<'_, '_> {
    /// Adds `statement` unchanged as a step of its own.
    pub(super) fn plan_verbatim(&mut self, statement: &ScriptStatement<'_>) {
        self.inputs.assume_any_rows(self.catalog);
        let statements = vec![statement.text.to_owned()];
        // Under `session_replication_role = replica`, use a `Load` step, which fires no triggers.
        let action = if self.replica_sections.contains(statement.position) {
            StepAction::Load(statements)
        } else {
            StepAction::Run(statements)
        };
        self.push(statement.position, action);
    }
}
