//! Finds the generated columns whose stored values differ from this release's results.
//!
//! The values are reported, and not rewritten. They can be slugs or hashes that other systems have
//! stored, and an update would fire triggers and webhooks or violate a constraint.
//!
//! The check only reads, in batches. A new leader repeats it for the tables that have no result.

use aerodb_ddl::{GeneratedColumn, RowSelection};
use aerodb_proto::{Collection, SqlUpgradeFinding, SqlUpgradeOutcome};
use aerodb_raft::ReadConsistency;

use super::super::migrations::{exceeds_limit, query_string};
use super::steps::UpgradeCommand;
use super::{can_upgrade, is_temporary, submit};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// The rows that one query compares.
const BATCH_ROWS_MAX: u64 = 1_024;

/// Compares each generated column of `table` with its expression, and stores the findings.
pub(super) async fn check_table(
    state: &ApiState,
    caller: &Caller,
    table: &Collection,
) -> Result<(), Problem> {
    let Some(record) = table.sql_table.as_deref() else { return Ok(()) };
    let mut findings = Vec::new();
    for column in GeneratedColumn::list(&table.name, record) {
        let detail = match has_any_row(state, caller, &column.stale_rows).await {
            Ok(false) => continue,
            Ok(true) => {
                "Some stored values differ from the result of the column's expression.".to_owned()
            }
            Err(problem)
                if problem.sql().is_none()
                    && !exceeds_limit(&problem)
                    && is_temporary(&problem) =>
            {
                return Err(problem);
            }
            // The error's message is omitted, because it can contain a row's values.
            Err(problem) => format!(
                "Comparing the stored values with the column's expression failed with {}.",
                problem.sql().map_or(problem.code().name(), |failure| failure.sqlstate.as_str())
            ),
        };
        let outcome = SqlUpgradeOutcome::ValuesStale.into();
        findings.push(SqlUpgradeFinding { outcome, policy: column.name, detail });
    }

    // The scan can take long, so only a change of this table makes it start again.
    let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
    let is_unchanged =
        view.collection(&table.name).is_some_and(|it| it.sql_table == table.sql_table);
    if is_unchanged && can_upgrade(&view) {
        let replaced = [SqlUpgradeOutcome::ValuesPending, SqlUpgradeOutcome::ValuesStale];
        let command =
            UpgradeCommand::replace_findings(&table.name, record.clone(), &replaced, findings);
        submit(state, caller, command, view.catalog_revision()).await?;
    }
    Ok(())
}

async fn has_any_row(
    state: &ApiState,
    caller: &Caller,
    rows: &RowSelection,
) -> Result<bool, Problem> {
    let RowSelection { table, alias, .. } = rows;
    let mut after: Option<String> = None;
    while state.handle().is_leader() {
        let last = match rows.render_bound_query(after.as_deref(), BATCH_ROWS_MAX) {
            Some(query) => query_string(state, caller, query).await?,
            None => None,
        };
        let condition = rows.render_batch(after.as_deref(), last.as_deref());
        let query = format!("select 'found' from {table} {alias} where {condition} limit 1");
        let is_found = query_string(state, caller, query).await?.is_some();
        if is_found || last.is_none() {
            return Ok(is_found);
        }
        after = last;
    }
    Err(Problem::new(Code::Conflict, "another node has become the leader"))
}
