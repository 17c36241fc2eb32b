//! Runs the `VACUUM FULL` statements of a script.

use std::time::Duration;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_ddl::{FullName, FullVacuum};
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_proto::SqlNotice;
use aerodb_raft::ReadConsistency;
use tokio::time::{Instant, sleep};

use super::requests::{read_progress, request_vacuum};
use crate::base::errors::sql_problem;

/// How long a statement waits for the nodes. It is below the timeout of the CLI.
const WAIT_TIME_MAX: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Requests the vacuum, and waits for the reachable nodes. Returns the revision, and warnings about
/// the nodes that have not finished.
pub(crate) async fn run_vacuum(
    state: &ApiState,
    caller: &Caller,
    vacuum: &FullVacuum,
) -> Result<(u64, Vec<SqlNotice>), Problem> {
    let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
    let collections = resolve_tables(&view, vacuum)?;
    let revision = view.revision();
    // The vacuum waits until earlier views are closed.
    drop(view);
    // The named tables store nothing, and an empty list would vacuum the whole database.
    if collections.is_empty() && !vacuum.tables.is_empty() {
        return Ok((revision, Vec::new()));
    }
    let started = request_vacuum(state, caller, &collections).await?;
    let deadline = Instant::now() + WAIT_TIME_MAX;
    let progress = loop {
        sleep(POLL_INTERVAL).await;
        let progress = read_progress(state, caller).await?;
        if progress.running_nodes.is_empty()
            || Instant::now() >= deadline
            || state.shutdown().is_cancelled()
        {
            break progress;
        }
    };
    let notices = started
        .list_notices()
        .into_iter()
        .map(|message| SqlNotice { level: "notice".to_owned(), message });
    let warnings = progress.list_unfinished().into_iter().map(|node| SqlNotice {
        level: "warning".to_owned(),
        message: format!("{node}; check with `aerodb vacuum --status`"),
    });
    Ok((started.revision, notices.chain(warnings).collect()))
}

/// The collections that store the tables. A table such as `auth.users` has none until its first
/// row.
fn resolve_tables(view: &StateView, vacuum: &FullVacuum) -> Result<Vec<String>, Problem> {
    let sql_schema = view.sql_schema();
    let mut collections = Vec::new();
    for FullName { schema, name } in &vacuum.tables {
        let table = sql_schema.tables().find(|it| {
            let definition = &it.table.definition;
            *definition.schema == **schema && *definition.name == **name
        });
        let Some(table) = table else {
            let message = format!("relation \"{schema}.{name}\" does not exist");
            return Err(sql_problem(sqlstate::UNDEFINED_TABLE, message));
        };
        if !view.list_stored_collections(&table.collection).is_empty() {
            collections.push(table.collection.clone());
        }
    }
    Ok(collections)
}
