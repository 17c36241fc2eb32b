//! Repairs the generated columns whose stored values differ from this release's results.
//!
//! Stale rows are updated in batches and without triggers, like the backfill of a migration. A
//! column gets a finding instead if that is [unsafe](find_repair_obstacle), or fails for some rows.
//!
//! The work is idempotent. A new leader repeats it for the tables that have no result.

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_ddl::{GeneratedColumn, RowSelection, find_repair_obstacle};
use aerodb_engine::StateView;
use aerodb_proto::command::Op;
use aerodb_proto::{Collection, Command, RunSql, SqlUpgradeFinding, SqlUpgradeOutcome};
use aerodb_raft::ReadConsistency;

use super::steps::UpgradeCommand;
use super::{can_upgrade, is_temporary, submit};
use crate::base::errors::exceeds_limit;
use crate::migrations::query_string;

/// Stored logs and log filters refer to this name.
const LOG_TARGET: &str = "aerodb_api::routes::admin::sql::upgrade::generated_values";

/// The rows that one statement compares or updates.
const BATCH_ROWS_MAX: u64 = 256;
/// The repair of a column stops once it has failed for this many rows.
const FAILED_ROWS_MAX: usize = 100;

/// Repairs each generated column of `table`, and stores findings for those that stay stale.
pub(super) async fn check_table(
    state: &ApiState,
    caller: &Caller,
    table: &Collection,
) -> Result<(), Problem> {
    let Some(record) = table.sql_table.as_deref() else { return Ok(()) };
    let mut findings = Vec::new();
    for column in GeneratedColumn::list(&table.name, record) {
        let obstacle = {
            let view = state.local()?;
            let collections = view.collections();
            find_repair_obstacle(view.sql_schema().catalog(), &collections, table, &column.name)
        };
        let mut repair =
            ColumnRepair { state, caller, table, column: &column, obstacle, repaired_rows: 0 };
        let result = repair.run().await;
        // An interrupted repair has changed rows too, and the next attempt will not count them.
        if repair.repaired_rows > 0 {
            tracing::warn!(
                target: LOG_TARGET,
                event = "sql_values_repaired",
                collection = table.name.as_str(),
                column = column.name.as_str(),
                rows = repair.repaired_rows,
                "replaced the stale values of a generated column"
            );
        }
        let Some(detail) = result? else { continue };
        let outcome = SqlUpgradeOutcome::ValuesStale.into();
        findings.push(SqlUpgradeFinding { outcome, policy: column.name, detail });
    }

    // The scan can take long, so only a change of this table makes it start again.
    let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
    if can_continue(&view, table) {
        let replaced = [SqlUpgradeOutcome::ValuesPending, SqlUpgradeOutcome::ValuesStale];
        let command =
            UpgradeCommand::replace_findings(&table.name, record.clone(), &replaced, findings);
        submit(state, caller, command, view.catalog_revision()).await?;
    }
    Ok(())
}

fn can_continue(view: &StateView, table: &Collection) -> bool {
    view.collection(&table.name).is_some_and(|it| it.sql_table == table.sql_table)
        && can_upgrade(view)
}

/// Whether the rows of a batch have caused `problem`, and not the state of the cluster.
fn is_caused_by_rows(problem: &Problem) -> bool {
    problem.sql().is_some() || exceeds_limit(problem) || !is_temporary(problem)
}

/// Omits the error's message, because it can contain a row's values.
fn describe_failure(problem: &Problem) -> String {
    let code = problem.sql().map_or(problem.code().name(), |failure| failure.sqlstate.as_str());
    format!("Computing some values again failed with {code}.")
}

struct ColumnRepair<'r> {
    state: &'r ApiState,
    caller: &'r Caller,
    table: &'r Collection,
    column: &'r GeneratedColumn,
    /// Why stale values must only be reported.
    obstacle: Option<&'static str>,
    /// The stale rows of the committed batches, counted just before each update.
    repaired_rows: u64,
}

impl ColumnRepair<'_> {
    /// Visits all rows. Returns the detail of the column's finding, if it needs one.
    async fn run(&mut self) -> Result<Option<String>, Problem> {
        let column = self.column;
        let rows = &column.stale_rows;
        let mut after: Option<String> = None;
        // Starting with one row gives every batch a key bound, which `full_scans: false` requires.
        let mut batch_rows = 1;
        let mut failures = Vec::new();
        while failures.len() < FAILED_ROWS_MAX {
            let last = match self.find_batch_end(after.as_deref(), batch_rows).await {
                Err(problem) if is_caused_by_rows(&problem) => {
                    return Ok(Some(describe_failure(&problem)));
                }
                result => result?,
            };
            let is_empty = rows.key.is_some() && after.is_none() && last.is_none();
            if is_empty {
                break;
            }
            let condition = rows.render_batch(after.as_deref(), last.as_deref());
            match self.repair_batch(&condition).await {
                Ok(None) => batch_rows = BATCH_ROWS_MAX.min(batch_rows * 2),
                Ok(Some(obstacle)) => {
                    return Ok(Some(format!("They were not computed again, because {obstacle}.")));
                }
                Err(problem) if !is_caused_by_rows(&problem) => return Err(problem),
                // A smaller batch may fit the limits, or leave out the row that fails.
                Err(_) if batch_rows > 1 && rows.key.is_some() => {
                    batch_rows /= 2;
                    continue;
                }
                Err(problem) => failures.push(describe_failure(&problem)),
            }
            if last.is_none() {
                break;
            }
            after = last;
        }
        Ok(failures.pop())
    }

    /// The last key of the batch that follows the key `after`. The final batch has none.
    async fn find_batch_end(
        &self,
        after: Option<&str>,
        batch_rows: u64,
    ) -> Result<Option<String>, Problem> {
        match self.column.stale_rows.render_bound_query(after, batch_rows) {
            Some(query) => query_string(self.state, self.caller, query).await,
            None => Ok(None),
        }
    }

    /// Updates the stale rows that `condition` selects. Returns the obstacle if any must stay.
    async fn repair_batch(&mut self, condition: &str) -> Result<Option<&'static str>, Problem> {
        let is_current = self.state.handle().is_leader()
            && self.state.local().is_ok_and(|view| can_continue(&view, self.table));
        if !is_current {
            return Err(Problem::new(Code::Conflict, "the leader or the table has changed"));
        }
        // Read first, so that a batch without stale rows does not occupy the write path.
        let RowSelection { table, alias, .. } = &self.column.stale_rows;
        let query = format!("select count(*)::text from {table} {alias} where {condition}");
        let count = query_string(self.state, self.caller, query).await?.unwrap_or_default();
        let stale_rows = count.parse::<u64>().map_err(Problem::internal)?;
        if stale_rows == 0 {
            return Ok(None);
        }
        if self.obstacle.is_none() {
            let statements = vec![self.column.render_update(condition)];
            let op = Some(Op::RunSql(RunSql { statements, ..RunSql::default() }));
            let command = Command { op, skips_triggers: true, ..Command::default() };
            self.state.submit(self.caller, command).await?;
            self.repaired_rows += stale_rows;
        }
        Ok(self.obstacle)
    }
}
