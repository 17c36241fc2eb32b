//! Keeps a statement that sets the role or the JWT claims in one transaction with the data
//! statements after it, because a later step would run as the owner again.

use std::collections::BTreeSet;

use aerodb_engine::sql::SqlSchema;
use aerodb_sql::{SourcePosition, SqlResult, is_identity_setting};

use super::{MigrationPlanner, StepAction};
use crate::commands::script::ScriptStatement;
use crate::syntax::cursor::refuse;
use crate::syntax::tokens::{TokenCursor, TokenKind, tokenize};

const END_OF_TRANSACTION: &str = "select aerodb_guards.end_local_identity()";

/// The part of a file that may run as another caller.
#[derive(Default)]
pub(super) struct IdentitySection {
    /// The `COMMIT` statements that planning has not passed.
    pub(super) commits: Vec<SourcePosition>,
    /// The index of its step, once it has begun.
    step: Option<usize>,
}

/// Whether a statement, or a function that it calls, may set the role or the claims.
fn may_change_identity(compiled: &SqlSchema, text: &str) -> bool {
    let (mut unread, mut seen) = (vec![text], BTreeSet::new());
    while let Some(source) = unread.pop() {
        let mut tokens = tokenize(source);
        if TokenCursor(&tokens).eat_any(&["do", "create"]) {
            let body: Vec<_> = TokenCursor(&tokens).literals().flat_map(tokenize).collect();
            let dynamic: Vec<_> = TokenCursor(&body).literals().flat_map(tokenize).collect();
            tokens.extend(body.into_iter().chain(dynamic));
        }
        let sets_identity = tokens.windows(4).any(|call| {
            let is_constant = call[2].kind == TokenKind::Literal && !call[3].is("|");
            call[0].name() == Some("set_config")
                && call[1].is("(")
                && (!is_constant || is_identity_setting(&call[2].text.to_lowercase()))
        });
        if sets_identity {
            return true;
        }
        for called in TokenCursor(&tokens).calls().filter(|it| seen.insert(it.name.clone())) {
            let overloads = compiled.catalog().functions().filter(|it| it.name().1 == called.name);
            unread.extend(overloads.map(|it| it.source()));
        }
    }
    false
}

impl MigrationPlanner<'_, '_> {
    /// Plans a data statement if it belongs to the section. Returns whether it does.
    pub(super) fn plan_assumed(
        &mut self,
        compiled: &SqlSchema,
        statement: &ScriptStatement<'_>,
    ) -> SqlResult<bool> {
        let position = statement.position;
        let is_earlier =
            |it: &SourcePosition| (it.line, it.column) < (position.line, position.column);
        let passed = self.identity.commits.partition_point(is_earlier);
        self.identity.commits.drain(..passed);
        let is_replica = self.replica_sections.contains(position);
        if self.identity.step.is_none() {
            if !may_change_identity(compiled, statement.text) {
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
