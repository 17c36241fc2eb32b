//! Detects concurrent DDL and `TRUNCATE` for the statements whose relations are unknown: DDL, and
//! queries that no longer bind. They are checked against all relations that the transaction has
//! used. The engine checks every other statement where it runs.

use aerodb_sql::{SqlError, SqlResult, sqlstate};

use super::DatabaseSession;

impl DatabaseSession {
    /// Fails with `40001` if another transaction has changed a relation that this one has used.
    pub(super) async fn validate_used_relations(&mut self) -> SqlResult<()> {
        if self.transaction.used_relations.is_empty() {
            return Ok(());
        }
        let view = self.read_current().await?;
        let used = self.transaction.used_relations.clone();
        let work = move |_: &(dyn Fn() -> bool + Sync)| view.find_relation_change(&used);
        let running = self.state.blocking_of(Some(&self.caller), work);
        let finished = self.interrupt.guard(running).await?;
        finished.map_err(|problem| self.report_problem(&problem))?.map_or(Ok(()), Err)
    }

    /// Replaces the error for a missing table or column if concurrent DDL can be its cause.
    pub(super) async fn explain_missing_name(&mut self, error: SqlError) -> SqlError {
        if ![sqlstate::UNDEFINED_TABLE, sqlstate::UNDEFINED_COLUMN].contains(&error.code) {
            return error;
        }
        self.validate_used_relations().await.err().unwrap_or(error)
    }
}
