//! Keeps a statement that sets the role or the JWT claims in one transaction with the data
//! statements after it, because a later step would run as the owner again.

use aerodb_sql::{CodeFacts, SourcePosition, SqlResult, is_identity_setting};

use super::{MigrationPlanner, StepAction};
use crate::commands::script::ScriptStatement;
use crate::syntax::cursor::refuse;

const END_OF_TRANSACTION: &str = "select aerodb_guards.end_local_identity()";

/// The part of a file that may run as another caller.
#[derive(Default)]
pub(super) struct IdentitySection {
    /// The `COMMIT` statements that planning has not passed.
    pub(super) commits: Vec<SourcePosition>,
    /// The index of its step, once it has begun.
    step: Option<usize>,
}

/// Whether code may set the role or the claims.
fn may_change_identity(facts: &CodeFacts) -> bool {
    facts.changed_settings.iter().any(|name| name.as_deref().is_none_or(is_identity_setting))
}

impl MigrationPlanner<'_, '_> {
    /// Plans a data statement if it belongs to the section. Returns whether it does. `facts`
    /// include the functions that it calls.
    pub(super) fn plan_assumed(
        &mut self,
        facts: &CodeFacts,
        statement: &ScriptStatement<'_>,
    ) -> SqlResult<bool> {
        let position = statement.position;
        let is_earlier =
            |it: &SourcePosition| (it.line, it.column) < (position.line, position.column);
        let passed = self.identity.commits.partition_point(is_earlier);
        self.identity.commits.drain(..passed);
        let is_replica = self.replica_sections.contains(position);
        if self.identity.step.is_none() {
            if !may_change_identity(facts) {
                return Ok(false);
            }
            self.identity.step = Some(self.planned.steps.len());
            let build = if is_replica { StepAction::Load } else { StepAction::Run };
            self.push(position, build(Vec::new()));
        }
        let is_last = self.identity.step == self.planned.steps.len().checked_sub(1);
        let last = self.planned.steps.last_mut().filter(|_| is_last).map(|it| &mut it.action);
        let ((Some(StepAction::Run(all)), false) | (Some(StepAction::Load(all)), true)) =
            (last, is_replica)
        else {
            let what = "a definition between setting the role or claims and a data statement";
            return Err(
                statement.locate_error(refuse(what, "Move the definition, or split the file."))
            );
        };
        all.extend((passed > 0).then(|| END_OF_TRANSACTION.to_owned()));
        all.push(statement.text.to_owned());
        Ok(true)
    }
}
