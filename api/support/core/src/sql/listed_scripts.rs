//! Lists the SQL scripts of HTTP requests in `pg_stat_activity`, so that operators can watch and
//! cancel them like connections. The registry belongs to `api/postgres`, which this crate cannot
//! import, so that service installs a function to register scripts.

use std::sync::OnceLock;

use aerodb_api_http::error::Problem;
use aerodb_proto::SqlTransaction;
use tokio_util::sync::CancellationToken;

use crate::state::ApiState;

/// The slot in `ApiState` for the function that [`ListedScript::register`] calls.
pub type ScriptRegistrarCell = OnceLock<fn(&ApiState, &SqlTransaction) -> ListedScript>;

/// Keeps a script in `pg_stat_activity` until it is dropped.
pub struct ListedScript {
    /// Identifies the script in the cluster.
    pub process_id: u32,
    /// Triggered when an operator cancels or terminates the script.
    pub cancel: CancellationToken,
    /// Removes the script from the registry when it is dropped.
    pub entry: Box<dyn Send + Sync>,
}

impl ListedScript {
    /// Lists the script that runs `operation`.
    ///
    /// # Errors
    /// If this node has no registry, so that nobody could stop the script.
    pub fn register(state: &ApiState, operation: &SqlTransaction) -> Result<Self, Problem> {
        let Some(register) = state.service::<ScriptRegistrarCell>().get().copied() else {
            return Err(Problem::internal("the registry of connections has not started"));
        };
        Ok(register(state, operation))
    }
}
