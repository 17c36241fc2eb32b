//! Lists the SQL scripts and migration files that HTTP requests run in `pg_stat_activity`, as if
//! each were a connection.

use aerodb_api_core::state::ApiState;
use aerodb_api_session::ListedScript;
use tokio_util::sync::CancellationToken;

use super::registry::{ActivityState, ConnectionActivity, ScriptEntry};

/// Adds a script to `pg_stat_activity`. The user is always shown as `postgres`, because read-only
/// logins see the list but must not learn about admin accounts.
pub(crate) fn register_script(state: &ApiState) -> Box<dyn ListedScript> {
    let now_ms = state.now_ms();
    let activity = ConnectionActivity {
        node: state.node_id(),
        user: "postgres".to_owned(),
        application_name: "aerodb script".to_owned(),
        state: ActivityState::Active,
        connected_ms: now_ms,
        transaction_started_ms: Some(now_ms),
        state_changed_ms: now_ms,
        ..ConnectionActivity::default()
    };
    Box::new(ScriptEntry::register(state, activity))
}

impl ListedScript for ScriptEntry {
    fn process_id(&self) -> i32 {
        self.shared.process_id
    }

    fn cancellation(&self) -> CancellationToken {
        self.shared.terminated.clone()
    }

    fn begin_statement(&self, query: &str, now_ms: u64) -> CancellationToken {
        self.shared.show_statement(query, now_ms);
        self.cancellation()
    }
}
