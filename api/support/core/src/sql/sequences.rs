//! Reads sequences for SQL that runs on a snapshot. They are not transactional, and only the leader
//! knows the values that open or failed transactions have drawn.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use aerodb_api_http::error::Problem;
use aerodb_engine::sql::interpreter::{SequenceRow, SqlError, SqlResult, SqlState, sqlstate};
use aerodb_engine::sql::{SequenceSource, quote_always};
use aerodb_proto::RunSql;
use tokio::runtime::Handle;

use super::submit_as_owner;
use crate::state::ApiState;

struct LeaderSequences {
    state: ApiState,
    runtime: Handle,
    /// The rows by their queries, so that a read asks the leader once for each sequence.
    rows: Mutex<BTreeMap<String, Option<SequenceRow>>>,
}

/// Returns the sequences for one read, which must run on a query thread.
pub fn open_leader_sequences(state: &ApiState) -> Arc<dyn SequenceSource> {
    Arc::new(LeaderSequences {
        state: state.clone(),
        runtime: Handle::current(),
        rows: Mutex::default(),
    })
}

fn is_missing(problem: &Problem) -> bool {
    let states = [sqlstate::UNDEFINED_TABLE, sqlstate::INVALID_SCHEMA_NAME];
    problem.sql().is_some_and(|failure| states.contains(&SqlState::decode(&failure.sqlstate)))
}

/// Runs `query`, which adds no log entry. The read has already checked its caller's privileges.
async fn fetch_row(state: &ApiState, query: String) -> Result<Option<SequenceRow>, Problem> {
    let sql = RunSql { statements: vec![query], ..RunSql::default() };
    let mut results = match submit_as_owner(state, sql).await {
        Err(problem) if is_missing(&problem) => return Ok(None),
        other => other?.results,
    };
    let json = results.pop().unwrap_or_default().json;
    let [(last_value, is_called)]: [(String, bool); 1] =
        serde_json::from_slice(&json).map_err(Problem::internal)?;
    let last_value = last_value.parse::<i64>().map_err(Problem::internal)?;
    Ok(Some(SequenceRow { last_value, is_called }))
}

impl SequenceSource for LeaderSequences {
    fn read_sequence(&self, schema: &str, name: &str) -> SqlResult<Option<SequenceRow>> {
        let sequence = format!("{}.{}", quote_always(schema), quote_always(name));
        let query = format!("select last_value::text, is_called from {sequence}");
        let mut rows = self.rows.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(row) = rows.get(&query) {
            return Ok(*row);
        }
        let fetched = self.runtime.block_on(Box::pin(fetch_row(&self.state, query.clone())));
        let row = fetched.map_err(|problem| {
            let message = format!("could not read sequence {sequence}: {}", problem.detail());
            SqlError::new(sqlstate::CANNOT_CONNECT_NOW, message)
        })?;
        rows.insert(query, row);
        Ok(row)
    }
}

impl std::fmt::Debug for LeaderSequences {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("LeaderSequences").finish_non_exhaustive()
    }
}
