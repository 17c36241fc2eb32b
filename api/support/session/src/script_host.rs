//! What scripts share with the connections of their node. `api/postgres` provides it.

use std::sync::{Arc, OnceLock};

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use tokio_util::sync::CancellationToken;

use crate::ActivitySource;
use crate::quota::ByteQuota;

/// Treats a script like a connection.
pub trait ScriptHost: Send + Sync {
    /// Creates the memory quota of a script.
    fn open_quota(&self, state: &ApiState, caller: &Caller) -> Arc<ByteQuota>;

    /// Returns the connections as `caller` may see them.
    fn view_activity(&self, state: &ApiState, caller: &Caller) -> Arc<dyn ActivitySource>;

    /// Adds a script to `pg_stat_activity`, where operators can watch and stop it.
    fn list_script(&self, state: &ApiState) -> Box<dyn ListedScript>;
}

/// Keeps a script in `pg_stat_activity` until it is dropped.
pub trait ListedScript: Send + Sync {
    /// Identifies the script in the cluster.
    fn process_id(&self) -> i32;

    /// Is triggered when an operator cancels or terminates the script.
    fn cancellation(&self) -> CancellationToken;

    /// Shows `query` as its current statement, and returns [`Self::cancellation`].
    fn begin_statement(&self, query: &str, now_ms: u64) -> CancellationToken;
}

/// Holds the node's [`ScriptHost`], as the state of a service.
pub type ScriptHostCell = OnceLock<Arc<dyn ScriptHost>>;

pub(crate) fn find_script_host(state: &ApiState) -> Result<Arc<dyn ScriptHost>, Problem> {
    let host = state.service::<ScriptHostCell>().get().cloned();
    host.ok_or_else(|| Problem::internal("the registry of connections has not started"))
}
