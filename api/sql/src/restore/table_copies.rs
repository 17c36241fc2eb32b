//! Creates the table that receives the rows of a SQL table which is restored under a new name.

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_ddl::{classify_script, plan_statements};
use aerodb_engine::sql::{RowLayout, quote_always};
use aerodb_raft::ReadConsistency;
use serde_json::json;

use crate::base::errors::convert_error;
use crate::online;
use crate::online::planned_change::DefinitionPlanner;

/// Creates the empty table `name` for rows that were saved with `layout`. Returns the revision.
pub async fn create_table_copy(
    state: &ApiState,
    caller: &Caller,
    name: &str,
    layout: &RowLayout,
) -> Result<u64, Problem> {
    aerodb_engine::prepare::check_collection_name(name)?;
    let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
    if view.collection(name).is_some() {
        let detail = format!("collection {name:?} already exists: choose another name");
        return Err(Problem::new(Code::CollectionExists, detail));
    }
    let script = layout.render_copy(name, view.sql_schema().catalog());
    define(state, caller, name, script).await
}

/// Undoes [`create_table_copy`], if the restore cannot start.
pub async fn drop_table_copy(
    state: &ApiState,
    caller: &Caller,
    name: &str,
) -> Result<u64, Problem> {
    define(state, caller, name, format!("drop table public.{}", quote_always(name))).await
}

async fn define(
    state: &ApiState,
    caller: &Caller,
    name: &str,
    script: String,
) -> Result<u64, Problem> {
    let planner = DefinitionPlanner::new(move |catalog| {
        let statements = classify_script(&script).map_err(|error| convert_error(&error))?;
        plan_statements(catalog, &statements).map_err(|failure| convert_error(&failure.error))
    });
    online::reinstate(state, caller, planner, "sql_restored", json!({ "tables": [name] })).await
}
