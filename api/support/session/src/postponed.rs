//! Runs *postponed* statements. A statement runs with one fixed catalog, so DDL inside a function
//! cannot run when the function reaches it. The leader instead returns that DDL, and the writes
//! that follow it, with the statement's result. This module then runs them in the same transaction,
//! and authorizes each as if the client had sent it.

use aerodb_proto::{SqlPostponedStatement, SqlResultSet};
use aerodb_sql::{ConnectionSettings, SqlError, SqlResult, TemporaryFunctions};
use futures::FutureExt;

use crate::DatabaseSession;
use crate::queries::BoundQuery;
use crate::statement::StatementAction;

impl DatabaseSession {
    /// Runs a statement in the leader's transaction, and then the statements that it has postponed,
    /// each under the settings that the leader has returned with it. `is_point` says that the query
    /// is expected to be short, so the leader first tries it without a worker thread.
    pub(crate) async fn run_with_postponed(
        &mut self,
        query: &BoundQuery<'_>,
        is_point: bool,
    ) -> SqlResult<SqlResultSet> {
        let result = self.run_in_transaction(query, is_point).await?;
        let Some(wire_result) = &result.connection else { return Ok(result) };
        for SqlPostponedStatement { source, settings } in &wire_result.postponed {
            self.transaction.effects.has_written = true;
            let settings = ConnectionSettings::from_map(settings);
            let own_settings = std::mem::replace(&mut self.variables.settings, settings);
            let outcome = self.run_postponed(source).boxed().await;
            self.variables.settings = own_settings;
            outcome?;
        }
        Ok(result)
    }

    async fn run_postponed(&mut self, source: &str) -> SqlResult<()> {
        let statement = self.parse(source).await?.pop();
        let mut text = source.to_owned();
        if let Some(statement) = &statement
            && let StatementAction::Definition(tag) = &statement.action
        {
            self.authorize_definition(tag)?;
            if TemporaryFunctions::is_changed_by(source) {
                return self.define_temporary_function(source, tag).await;
            }
            let Some(block) = self.variables.temporary_tables.redirect_definition(source)? else {
                let planned = self.plan_definitions(vec![source.to_owned()]).await?;
                return self.stage_definition(planned).await;
            };
            text = block;
        }
        let query = BoundQuery { verb: "DO", text: &text, ..BoundQuery::default() };
        let is_point = false;
        let settings = self.variables.settings.clone();
        self.run_in_transaction(&query, is_point).await?;
        if self.variables.settings != settings {
            let what = "changing a setting in a write that follows a function's definition";
            return Err(SqlError::unsupported(what, "Run the write in a separate statement."));
        }
        Ok(())
    }
}
