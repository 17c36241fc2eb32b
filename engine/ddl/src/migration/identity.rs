//! Plans the data statements that run as another caller.
//!
//! A seed file can call `set_config('request.jwt.claims', ...)` and then insert rows as that user.
//! Each step of a migration starts as the owner again, so that call and all data statements after
//! it must share one step. If a definition comes between them, the file cannot run in steps.

use aerodb_sql::{CodeFacts, SourcePosition, is_identity_setting};

use super::{MigrationPlanner, StepAction};
use crate::commands::script::ScriptStatement;

/// Stands for a `COMMIT` within the step, which ends a transaction-local role or claims.
const END_OF_TRANSACTION: &str = "select aerodb_guards.end_local_identity()";

/// The part of a file that may run as another caller.
#[derive(Default)]
pub(super) struct IdentitySection {
    /// The positions of the `COMMIT` statements that are still ahead.
    pub(super) commits: Vec<SourcePosition>,
    /// The index of the shared step, once a statement may have changed the identity.
    step: Option<usize>,
}

/// Whether code may set the role or the claims. A setting with a computed name counts.
fn may_change_identity(facts: &CodeFacts) -> bool {
    facts.changed_settings.iter().any(|name| name.as_deref().is_none_or(is_identity_setting))
}

impl MigrationPlanner<'_, '_> {
    /// Adds a data statement to the shared step, if it or an earlier statement may change the
    /// identity. Returns whether it was added. `facts` include the functions that it calls.
    pub(super) fn try_add_to_identity_step(
        &mut self,
        facts: &CodeFacts,
        statement: &ScriptStatement<'_>,
    ) -> bool {
        let position = statement.position;
        let is_earlier =
            |it: &SourcePosition| (it.line, it.column) < (position.line, position.column);
        let passed_commits = self.identity.commits.partition_point(is_earlier);
        self.identity.commits.drain(..passed_commits);
        // In replica mode, statements run in a `Load` step, which fires no triggers.
        let is_replica = self.replica_sections.contains(position);
        if self.identity.step.is_none() {
            if !may_change_identity(facts) {
                return false;
            }
            self.identity.step = Some(self.planned.steps.len());
            let build = if is_replica { StepAction::Load } else { StepAction::Run };
            self.push(position, build(Vec::new()));
        }
        // The shared step can grow only while it is the last one and has the same trigger mode.
        let is_last = self.identity.step == self.planned.steps.len().checked_sub(1);
        let statements = match self.planned.steps.last_mut().map(|step| &mut step.action) {
            Some(StepAction::Run(statements)) if is_last && !is_replica => statements,
            Some(StepAction::Load(statements)) if is_last && is_replica => statements,
            _ => {
                let feature = format!("the role or claims in line {}", position.line);
                self.planned.atomic_feature.get_or_insert(feature);
                return false;
            }
        };
        if passed_commits > 0 {
            statements.push(END_OF_TRANSACTION.to_owned());
        }
        statements.push(statement.text.to_owned());
        true
    }
}
