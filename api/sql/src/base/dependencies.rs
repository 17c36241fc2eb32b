//! Gives the DDL planner access to the stored queries, buckets and triggers of other services. This
//! crate must not import those services, so the `api` crate passes them in at startup.

use std::sync::OnceLock;

use aerodb_api_core::project::ProjectPart;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_engine::StateView;

type TriggerFilterReader = fn(&StateView, &str) -> Result<Vec<(String, String)>, Problem>;

/// The parts of the project that other services own and the DDL planner needs.
pub struct SqlDependencies {
    /// The stored queries, which share their RPC names with SQL functions.
    pub queries: &'static dyn ProjectPart,
    /// The buckets, which migrations can read and change.
    pub buckets: &'static dyn ProjectPart,
    /// Lists the owner and the JSON filter of each trigger on a collection, whose fields can move.
    pub list_trigger_filters: TriggerFilterReader,
}

type DependencySlot = OnceLock<&'static SqlDependencies>;

/// Sets the dependencies of this node. Call it before any definition is planned.
pub fn set_dependencies(state: &ApiState, dependencies: &'static SqlDependencies) {
    state.service::<DependencySlot>().get_or_init(|| dependencies);
}

pub(crate) fn get_dependencies(state: &ApiState) -> &'static SqlDependencies {
    let slot = state.service::<DependencySlot>();
    slot.get().copied().expect("`set_dependencies` is called at startup")
}
