//! Reads sequences for SQL that runs on a snapshot. They are not transactional, and only the leader
//! knows the values that open or failed transactions have drawn.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use aerodb_api_http::error::Problem;
use aerodb_engine::sql::SequenceSource;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{SequenceRow, SqlError, SqlResult, SqlState};
use aerodb_proto::RunSql;
use tokio::runtime::Handle;

use super::{SqlRequest, submit_as_owner, submit_to_leader};
use crate::caller::Caller;
use crate::state::ApiState;

struct LeaderSequences {
    state: ApiState,
    caller: Option<Caller>,
    runtime: Handle,
    /// The rows by `schema.name`, so that a read asks the leader once for each sequence.
    rows: Mutex<BTreeMap<String, Option<SequenceRow>>>,
}

/// Returns the sequences for one read, which must run on a query thread. The leader charges its
/// time to `caller`, which is `None` for a service's own statement.
pub fn open_leader_sequences(state: &ApiState, caller: Option<&Caller>) -> Arc<dyn SequenceSource> {
    Arc::new(LeaderSequences {
        state: state.clone(),
        caller: caller.cloned(),
        runtime: Handle::current(),
        rows: Mutex::default(),
    })
}

fn is_missing(problem: &Problem) -> bool {
    let states = [sqlstate::UNDEFINED_TABLE, sqlstate::INVALID_SCHEMA_NAME];
    problem.sql().is_some_and(|failure| states.contains(&SqlState::decode(&failure.sqlstate)))
}

/// Asks the leader, which adds no log entry. The read has already checked its caller's privileges.
async fn fetch_row(
    state: &ApiState,
    caller: Option<&Caller>,
    sequence: &str,
) -> Result<Option<SequenceRow>, Problem> {
    let sql =
        RunSql { inspected_sequence: sequence.to_owned(), is_generated: true, ..RunSql::default() };
    let response = if let Some(caller) = caller {
        let outcome = Box::pin(submit_to_leader(state, caller, SqlRequest::new(sql))).await;
        outcome.map(|outcome| outcome.results)
    } else {
        submit_as_owner(state, sql).await
    };
    let mut results = match response {
        Err(problem) if is_missing(&problem) => return Ok(None),
        other => other?.results,
    };
    let json = results.pop().unwrap_or_default().json;
    let (last_value, is_called): (i64, bool) =
        serde_json::from_slice(&json).map_err(Problem::internal)?;
    Ok(Some(SequenceRow { last_value, is_called }))
}

impl SequenceSource for LeaderSequences {
    fn read_sequence(&self, schema: &str, name: &str) -> SqlResult<Option<SequenceRow>> {
        let sequence = format!("{schema}.{name}");
        let mut rows = self.rows.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(row) = rows.get(&sequence) {
            return Ok(*row);
        }
        let fetched = self.runtime.block_on(Box::pin(fetch_row(
            &self.state,
            self.caller.as_ref(),
            &sequence,
        )));
        let row = fetched.map_err(|problem| {
            let message = format!("could not read sequence {sequence}: {}", problem.detail());
            SqlError::new(sqlstate::CANNOT_CONNECT_NOW, message)
        })?;
        rows.insert(sequence, row);
        Ok(row)
    }

    fn forget_rows(&self) {
        self.rows.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }
}

impl std::fmt::Debug for LeaderSequences {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("LeaderSequences").finish_non_exhaustive()
    }
}
