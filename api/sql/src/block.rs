//! Plans a script's transaction that mixes definitions and data statements, such as a `BEGIN`
//! block. The migration planner divides it into steps, which identify their statements by line.
//!
//! An error says where it occurred in a JSON member: [`STEP_LINE`] is a line of the joined script,
//! and [`STATEMENT`] is the statement's position in the transaction.

use std::sync::Arc;

use aerodb_ddl::{
    DefinitionPlan, MigrationInputs, MigrationStep, StoredCatalog, UnappliedStatements,
    plan_migration,
};
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{SqlError, SqlResult, SqlState};
use serde_json::Value;

use super::errors::{STATEMENT, STEP_LINE, convert_error, sql_problem};
use super::{changes, stored};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// The statements of a transaction as one script, in which each starts on a new line.
#[derive(Default)]
pub(super) struct BlockScript {
    text: String,
    line_count: u64,
    /// The first line of each statement, and its position in the transaction.
    starts: Vec<(u64, usize)>,
    /// Whether the planner runs the functions that execute definitions.
    pub(super) expands_calls: bool,
    /// Replaces that of the catalog, because it depends on the whole script.
    pub(super) unapplied: Option<UnappliedStatements>,
}

/// The result of [`BlockScript::plan`].
pub(super) struct BlockPlan {
    pub(super) steps: Vec<MigrationStep>,
    /// The changed collections and the notices of all steps.
    pub(super) summary: DefinitionPlan,
}

impl BlockScript {
    /// Appends a statement. Its errors and results belong to `position`.
    pub(super) fn push(&mut self, text: &str, position: usize) {
        self.starts.push((self.line_count + 1, position));
        // The statement may end with a comment.
        let terminated = format!("{text}\n;\n");
        self.line_count += terminated.matches('\n').count() as u64;
        self.text += &terminated;
    }

    /// Returns the first line and the position of the statement that contains `line`. The default
    /// is the first statement, at line 1 and position 0.
    pub(super) fn find_statement(&self, line: u64) -> (u64, usize) {
        let count = self.starts.partition_point(|(start, _)| *start <= line);
        self.starts[..count].last().copied().unwrap_or((1, 0))
    }

    /// The first line of each statement.
    pub(super) fn list_lines(&self) -> Vec<u64> {
        self.starts.iter().map(|(line, _)| *line).collect()
    }

    /// Sets [`STATEMENT`] for the error of a step.
    pub(super) fn attribute(&self, problem: Problem) -> Problem {
        let line = problem.member(STEP_LINE).and_then(Value::as_u64);
        let (_, position) = self.find_statement(line.unwrap_or(1));
        problem.with(STATEMENT, position)
    }

    /// Plans the steps, and changes `catalog` to their result. An error has [`STATEMENT`], and its
    /// line and column refer to that statement.
    pub(super) fn plan(
        &self,
        state: &ApiState,
        view: &Arc<StateView>,
        catalog: &mut StoredCatalog,
        inputs: MigrationInputs,
    ) -> Result<BlockPlan, Problem> {
        let mut inputs =
            MigrationInputs { is_transaction: true, expands_calls: self.expands_calls, ..inputs };
        catalog.unapplied = self.unapplied.unwrap_or(catalog.unapplied);
        let mut summary = DefinitionPlan::default();
        // The planner calls this for each DDL step, to validate it and get the resulting catalog.
        let mut review = |before: &StoredCatalog, plan: &DefinitionPlan| -> SqlResult<_> {
            changes::check_definitions(state, view, before, plan).map_err(|problem| {
                let code = problem.sql().map(|failure| SqlState::decode(&failure.sqlstate));
                SqlError::new(code.unwrap_or(sqlstate::INVALID_OBJECT_DEFINITION), problem.detail())
            })?;
            summary.collections.extend(plan.collections.iter().cloned());
            summary.notices.extend(plan.notices.iter().cloned());
            Ok(stored::apply_plan(before, plan))
        };
        let planned = plan_migration(catalog, &mut inputs, &self.text, &mut review)
            .map_err(|error| self.locate_error(error))?;
        if !planned.buckets.is_empty() {
            let message = "a transaction cannot change storage.buckets; use a migration";
            return Err(sql_problem(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        Ok(BlockPlan { steps: planned.steps, summary })
    }

    /// Makes the line of `error` relative to the start of its statement.
    fn locate_error(&self, mut error: SqlError) -> Problem {
        let (start, position) = self.find_statement(error.position.map_or(1, |at| at.line));
        if let Some(at) = &mut error.position {
            at.line = at.line.saturating_sub(start) + 1;
        }
        convert_error(&error).with(STATEMENT, position)
    }
}
