//! Returns the stored results of a script that has committed under the same `Idempotency-Key`.
//!
//! The commit checks the key too, but a retry can fail before it gets there, for example because
//! its table or row already exists. This module therefore looks up the key separately.

use std::ops::Range;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::sql::read_sql_outcome;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_session::{FailureCause, ScriptError};
use aerodb_ddl::RoutedStatement;
use aerodb_proto as proto;
use proto::command::Op;

use super::grouping::{TransactionKind, group_statements, split_statements};
use super::responses::{ScriptOutput, SqlScriptResults};
use crate::base::errors::convert_error;
use crate::base::planner_threads::{reserve_parsing, run_planner};
use crate::catalog::stored::read_zone;
use crate::sessions::results::render_committed;

/// A transaction ID (*ticket*) that is never assigned. Committing it changes nothing: the leader
/// returns the outcome stored under the idempotency key, or else a serialization failure.
const UNUSED_TICKET: u64 = 0;

/// A script that consists of one transaction, with its idempotency key.
pub(super) struct KeyedScript {
    key: proto::IdempotencyKey,
    statements: Vec<RoutedStatement>,
    /// The statements without `BEGIN` and `COMMIT`.
    range: Range<usize>,
    kind: TransactionKind,
}

impl KeyedScript {
    /// Parses `sql`. Returns `None` if it is invalid or does not support an idempotency key. The
    /// caller then runs it as usual, which reports the error.
    pub(super) async fn parse(
        state: &ApiState,
        caller: &Caller,
        sql: String,
        key: proto::IdempotencyKey,
    ) -> Result<Option<Self>, Problem> {
        let planning = state.clone();
        let author = caller.clone();
        run_planner(state, caller, move || {
            let _memory = reserve_parsing(&planning, &author, &sql)
                .map_err(|problem| problem.with_sql_member("committed_statements", 0))?;
            Ok(Self::split(&sql, key))
        })
        .await
    }

    /// Splits `sql` into statements. Returns `None` unless they form exactly one transaction of
    /// a kind that supports an idempotency key.
    fn split(sql: &str, key: proto::IdempotencyKey) -> Option<Self> {
        let statements = split_statements(sql).ok()?;
        let mut transactions = group_statements(&statements).ok()?;
        let last = transactions.pop()?;
        if !transactions.is_empty()
            || !matches!(last.kind, TransactionKind::Data | TransactionKind::Mixed)
        {
            return None;
        }
        Some(Self { key, statements, range: last.statements, kind: last.kind })
    }

    /// Awaits `run`, unless a request with the same key has committed. In that case, it returns the
    /// stored results of that request.
    pub(super) async fn run_once(
        &self,
        state: &ApiState,
        caller: &Caller,
        run: impl Future<Output = Result<SqlScriptResults, Problem>>,
    ) -> Result<SqlScriptResults, Problem> {
        // Definitions are not worth repeating. Data statements are usually one command, which looks
        // up the key itself.
        if self.kind == TransactionKind::Mixed
            && let Some(stored) = self.look_up(state, caller).await?
        {
            return Ok(stored);
        }
        let problem = match run.await {
            Err(problem) if problem.sql().is_some() => problem,
            result => return result,
        };
        // The first request may have committed in the meantime, and caused this error.
        match self.look_up(state, caller).await {
            Ok(Some(stored)) => Ok(stored),
            Err(failure) if failure.status().is_server_error() => Err(failure),
            Ok(None) | Err(_) => Err(problem),
        }
    }

    /// Returns the results that are stored under the key, or `None` if no request has committed
    /// with it. It asks the leader by committing `UNUSED_TICKET`.
    async fn look_up(
        &self,
        state: &ApiState,
        caller: &Caller,
    ) -> Result<Option<SqlScriptResults>, Problem> {
        let commit = Op::CommitTransaction(UNUSED_TICKET);
        let written = state.write(caller, Some(self.key.clone()), commit).await;
        let outcome = match written.map_err(ScriptError::from) {
            Ok(outcome) => outcome,
            Err(error) if error.cause == FailureCause::Contention => return Ok(None),
            Err(error) => return Err(error.problem),
        };
        let mut output = ScriptOutput::new(self.statements.len(), outcome.revision);
        let mut stored = read_sql_outcome(state, caller, outcome)?;
        let zone = read_zone(&*state.local()?);
        for (result, statement) in
            stored.results.iter_mut().zip(&self.statements[self.range.clone()])
        {
            *result = render_committed(std::mem::take(result), &statement.command, &zone)
                .map_err(|error| convert_error(&error))?;
        }
        output.add_transaction(0, self.range.start, stored);
        output.into_response(&self.statements).map(Some)
    }
}
