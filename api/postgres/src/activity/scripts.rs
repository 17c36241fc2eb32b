//! Lists the SQL scripts and migration files that HTTP requests run in `pg_stat_activity`, as if
//! each were a connection.

use aerodb_api_core::sql::ListedScript;
use aerodb_api_core::state::ApiState;
use aerodb_proto::SqlTransaction;
use aerodb_proto::sql_transaction_step::Action;

use super::registry::{ActivityState, ConnectionActivity, ScriptEntry};
use crate::limits::ACTIVITY_QUERY_BYTES_MAX;

/// Adds the script that runs `operation` to `pg_stat_activity`. The user is always shown as
/// `postgres`, because read-only logins see the list but must not learn about admin accounts.
pub(crate) fn register_script(state: &ApiState, operation: &SqlTransaction) -> ListedScript {
    let now_ms = state.now_ms();
    let activity = ConnectionActivity {
        node: state.node_id(),
        user: "postgres".to_owned(),
        application_name: "aerodb script".to_owned(),
        state: ActivityState::Active,
        query: join_statements(operation),
        connected_ms: now_ms,
        transaction_started_ms: Some(now_ms),
        query_started_ms: Some(now_ms),
        state_changed_ms: now_ms,
        ..ConnectionActivity::default()
    };
    let entry = ScriptEntry::register(state, activity);
    ListedScript {
        process_id: entry.shared.process_id as u32,
        cancel: entry.shared.terminated.clone(),
        entry: Box::new(entry),
    }
}

/// Joins the data statements of `operation` for the `query` column, up to its size limit. DDL is
/// omitted, because it has already been translated from SQL to catalog changes.
fn join_statements(operation: &SqlTransaction) -> String {
    let mut query = String::new();
    for step in &operation.steps {
        let truncation;
        let statements = match &step.action {
            Some(Action::Run(run)) => run.statements.as_slice(),
            Some(Action::Truncate(tables)) => {
                let names = [tables.collections.as_slice(), tables.partitions.as_slice()].concat();
                truncation = format!("truncate {}", names.join(", "));
                std::slice::from_ref(&truncation)
            }
            Some(Action::Define(_)) | None => continue,
        };
        for statement in statements {
            let separator = if query.is_empty() { "" } else { ";\n" };
            for part in [separator, statement.as_str()] {
                let end = part.floor_char_boundary(ACTIVITY_QUERY_BYTES_MAX - query.len());
                query.push_str(&part[..end]);
                if end < part.len() {
                    return query;
                }
            }
        }
    }
    query
}
