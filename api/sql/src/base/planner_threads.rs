//! Parses and plans SQL on threads that can block, within the node's limits on queries.

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::budget::Reservation;
use aerodb_api_http::error::Problem;
use aerodb_engine::sql::interpreter::{FREE_QUERY_BYTES, estimate_parsing_bytes};

use super::errors::convert_error;

/// Reserves the memory needed to parse `sql`, unless the script is small. This blocks until the
/// memory is available, so call it only inside [`run_planner`].
pub(crate) fn reserve_parsing(
    state: &ApiState,
    caller: &Caller,
    sql: &str,
) -> Result<Option<Reservation>, Problem> {
    let bytes = estimate_parsing_bytes(sql).map_err(|error| convert_error(&error))?;
    if bytes <= FREE_QUERY_BYTES {
        return Ok(None);
    }
    tokio::runtime::Handle::current().block_on(state.reserve_query_memory(caller, bytes)).map(Some)
}

/// Runs CPU-bound parsing or planning on a blocking thread, under a query permit.
pub(crate) async fn run_planner<T: Send + 'static>(
    state: &ApiState,
    caller: &Caller,
    work: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    let permit = state.query_permit(Some(caller)).await?;
    let planned = state.fetching(move || {
        let _permit = permit;
        Ok(work())
    });
    planned.await?
}
