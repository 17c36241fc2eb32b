//! The open connections of this node.
//!
//! The registry supplies `pg_stat_activity`, delivers cancel requests, and enforces the connection
//! limit. As in PostgreSQL, a *process ID* identifies a connection, although it is only a task
//! here.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use aerodb_api_core::state::ApiState;
use aerodb_api_session::shares::LoginRights;
use aerodb_sql::base::redaction::{RedactedValues, redact_literals};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult, SqlValue};
use parking_lot::Mutex;
use prometheus::{IntGauge, IntGaugeVec};
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;
use utoipa::ToSchema;

use crate::limits::{ACTIVITY_QUERY_BYTES_MAX, NODE_CONNECTIONS};

/// A process ID is the node's ID, followed by six random digits.
const PROCESS_IDS_PER_NODE: i32 = 1_000_000;
/// Node IDs are reduced modulo this, so that process IDs fit into 31 bits.
const NODE_PREFIXES: u64 = 2_000;

/// The process IDs that `node` assigns.
pub(super) fn list_process_ids(node: u64) -> std::ops::Range<i32> {
    let start = (node % NODE_PREFIXES) as i32 * PROCESS_IDS_PER_NODE;
    start + 1..start + PROCESS_IDS_PER_NODE
}

/// The state of a connection, as in `pg_stat_activity`.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) enum ActivityState {
    #[serde(rename = "active")]
    Active,
    #[default]
    #[serde(rename = "idle")]
    Idle,
    #[serde(rename = "idle in transaction")]
    InTransaction,
    #[serde(rename = "idle in transaction (aborted)")]
    InFailedTransaction,
}

impl ActivityState {
    const NAMES: [&str; 4] =
        ["active", "idle", "idle in transaction", "idle in transaction (aborted)"];

    pub(super) fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }
}

/// A PostgreSQL connection. Times are milliseconds since the Unix epoch.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub(crate) struct ConnectionActivity {
    /// Its process ID, which identifies it in the cluster.
    pub(crate) pid: i32,
    pub(crate) node: u64,
    pub(crate) user: String,
    pub(crate) application_name: String,
    /// Null for a connection from a function, and for a script.
    pub(crate) client_address: Option<String>,
    pub(crate) client_port: Option<u16>,
    pub(crate) state: ActivityState,
    /// The start of its current or last statement. Only owners see the literals.
    pub(crate) query: String,
    pub(crate) connected_ms: u64,
    pub(crate) transaction_started_ms: Option<u64>,
    pub(crate) query_started_ms: Option<u64>,
    pub(crate) state_changed_ms: u64,
    /// The process IDs of the connections whose locks it waits for.
    pub(crate) blocked_by: Vec<u32>,
    /// The rows that its open transaction has written. Only owners see it.
    pub(crate) rows_written: Option<u64>,
    /// The rows that its running `COPY FROM` has received. Only owners see it.
    pub(crate) rows_received: Option<u64>,
}

impl ConnectionActivity {
    /// Removes what only owners may see. Row counts reveal data that the viewer may be denied.
    pub(crate) fn redact(&mut self) {
        self.rows_written = None;
        self.rows_received = None;
        self.query = redact_literals(&self.query, RedactedValues::All);
    }
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum ConnectionSignal {
    /// The protocol's cancel request, which anyone can send.
    CancelWithSecret(i32),
    Cancel,
    Terminate,
}

/// The values of a row of a system relation, by column.
pub(crate) type NamedValues = Vec<(&'static str, SqlValue)>;

/// The part of a connection that other tasks can see.
pub(crate) struct SharedConnection {
    pub(crate) process_id: i32,
    pub(crate) secret: i32,
    /// Ends the connection at once.
    pub(crate) terminated: CancellationToken,
    /// Ends the connection after its transaction.
    pub(crate) draining: CancellationToken,
    /// Cancels the current statement.
    statement: Mutex<CancellationToken>,
    activity: Mutex<ConnectionActivity>,
    /// Its prepared statements and cursors, by system relation and name.
    pub(super) listed_rows: Mutex<BTreeMap<(&'static str, String), NamedValues>>,
}

impl SharedConnection {
    pub(super) fn show_statement(&self, query: &str, now_ms: u64) {
        let mut activity = self.activity.lock();
        query[..query.floor_char_boundary(ACTIVITY_QUERY_BYTES_MAX)]
            .clone_into(&mut activity.query);
        activity.query_started_ms = Some(now_ms);
        activity.transaction_started_ms.get_or_insert(now_ms);
    }
}

#[derive(Default)]
pub(crate) struct ActivityRegistry {
    /// Where clients reach the port, if it is open.
    pub(crate) address: OnceLock<String>,
    connections: Mutex<BTreeMap<i32, Arc<SharedConnection>>>,
    /// Whether the port refuses new connections.
    is_draining: AtomicBool,
}

impl ActivityRegistry {
    pub(super) fn list(&self) -> Vec<ConnectionActivity> {
        self.connections.lock().values().map(|it| it.activity.lock().clone()).collect()
    }

    /// Delivers `signal` to a connection of this node. Returns whether the connection exists.
    pub(super) fn signal(&self, process_id: i32, signal: ConnectionSignal) -> bool {
        let Some(connection) = self.connections.lock().get(&process_id).cloned() else {
            return false;
        };
        match signal {
            ConnectionSignal::CancelWithSecret(secret) if secret != connection.secret => {}
            ConnectionSignal::CancelWithSecret(_) | ConnectionSignal::Cancel => {
                connection.statement.lock().cancel();
            }
            ConnectionSignal::Terminate => connection.terminated.cancel(),
        }
        true
    }

    pub(crate) fn check_accepting(&self) -> SqlResult<()> {
        if self.is_draining.load(Ordering::SeqCst) {
            let message = "this node is paused or drained: connect to another node";
            return Err(SqlError::new(sqlstate::CANNOT_CONNECT_NOW, message));
        }
        Ok(())
    }

    pub(crate) fn resume(&self) {
        self.is_draining.store(false, Ordering::SeqCst);
    }

    /// Refuses new network connections, and closes open ones after their transactions. Connections
    /// of functions end with their invocations instead.
    pub(crate) fn drain(&self) {
        self.is_draining.store(true, Ordering::SeqCst);
        for connection in self.connections.lock().values() {
            if connection.activity.lock().client_address.is_some() {
                connection.draining.cancel();
            }
        }
    }
}

/// Fails if a node with `open_count` connections cannot accept another one of a login that has
/// `own_count` of them.
fn check_capacity(open_count: usize, own_count: usize, rights: LoginRights) -> SqlResult<()> {
    let total = NODE_CONNECTIONS.total;
    let limit = NODE_CONNECTIONS.find_limit(rights, own_count + 1);
    let reason = if open_count >= total {
        format!("this node has {} ({total})", NODE_CONNECTIONS.name)
    } else if open_count >= limit {
        format!("this node reserves its last {} connections for other logins", total - limit)
    } else {
        return Ok(());
    };
    let message = format!("sorry, too many clients already: {reason}");
    Err(SqlError::new(sqlstate::TOO_MANY_CONNECTIONS, message))
}

/// Adds a connection under an unused process ID.
fn insert_connection(
    connections: &mut BTreeMap<i32, Arc<SharedConnection>>,
    mut activity: ConnectionActivity,
) -> Arc<SharedConnection> {
    while activity.pid == 0 || connections.contains_key(&activity.pid) {
        activity.pid = rand::random_range(list_process_ids(activity.node));
    }
    let shared = Arc::new(SharedConnection {
        process_id: activity.pid,
        secret: rand::random(),
        terminated: CancellationToken::new(),
        draining: CancellationToken::new(),
        statement: Mutex::default(),
        activity: Mutex::new(activity),
        listed_rows: Mutex::default(),
    });
    connections.insert(shared.process_id, shared.clone());
    shared
}

/// Keeps the script of an HTTP request in the registry until it is dropped.
pub(super) struct ScriptEntry {
    pub(super) shared: Arc<SharedConnection>,
    registry: Arc<ActivityRegistry>,
}

impl ScriptEntry {
    /// Adds a script, even if the PostgreSQL port is full or draining.
    pub(super) fn register(state: &ApiState, activity: ConnectionActivity) -> Self {
        let registry = state.service::<ActivityRegistry>();
        let mut connections = registry.connections.lock();
        let shared = insert_connection(&mut connections, activity);
        // A script ends at its first error, so cancelling it is the same as terminating it.
        *shared.statement.lock() = shared.terminated.clone();
        drop(connections);
        Self { shared, registry }
    }
}

impl Drop for ScriptEntry {
    fn drop(&mut self) {
        self.registry.connections.lock().remove(&self.shared.process_id);
    }
}

/// Keeps a connection in the registry until it is dropped.
pub(crate) struct ActivityEntry {
    pub(crate) shared: Arc<SharedConnection>,
    registry: Arc<ActivityRegistry>,
    /// The number of connections in each state.
    gauges: [IntGauge; 4],
}

impl ActivityEntry {
    /// Adds a connection and assigns its process ID. Fails if the node is full or draining, or if
    /// the login has reached `own_count_max`.
    pub(crate) fn register(
        state: &ApiState,
        gauges: &IntGaugeVec,
        activity: ConnectionActivity,
        rights: LoginRights,
        own_count_max: Option<usize>,
    ) -> SqlResult<Self> {
        let registry = state.service::<ActivityRegistry>();
        let mut connections = registry.connections.lock();
        // A drain may have started while the client authenticated.
        if activity.client_address.is_some() {
            registry.check_accepting()?;
        }
        let user = &activity.user;
        let own_count = connections.values().filter(|it| it.activity.lock().user == *user).count();
        if own_count_max.is_some_and(|count_max| own_count >= count_max) {
            let message = format!("too many connections for role \"{user}\"");
            return Err(SqlError::new(sqlstate::TOO_MANY_CONNECTIONS, message));
        }
        check_capacity(connections.len(), own_count, rights)?;
        let gauges = ActivityState::NAMES.map(|name| gauges.with_label_values(&[name]));
        gauges[activity.state as usize].inc();
        let shared = insert_connection(&mut connections, activity);
        drop(connections);
        Ok(Self { shared, registry, gauges })
    }

    pub(crate) fn set_state(&self, state: ActivityState, now_ms: u64) {
        let mut activity = self.shared.activity.lock();
        self.gauges[activity.state as usize].dec();
        self.gauges[state as usize].inc();
        activity.state = state;
        activity.state_changed_ms = now_ms;
        activity.rows_received = None;
        if state == ActivityState::Idle {
            activity.transaction_started_ms = None;
        }
    }

    pub(crate) fn begin_statement(&self, query: &str, now_ms: u64) {
        self.set_state(ActivityState::Active, now_ms);
        self.shared.show_statement(query, now_ms);
    }

    pub(crate) fn set_rows_received(&self, count: u64) {
        self.shared.activity.lock().rows_received = Some(count);
    }

    /// Returns the token that cancel requests trigger from now on.
    pub(crate) fn renew_cancellation(&self) -> CancellationToken {
        let mut token = self.shared.statement.lock();
        if token.is_cancelled() {
            *token = CancellationToken::new();
        }
        token.clone()
    }

    pub(crate) fn set_application_name(&self, name: &str) {
        const NAME_BYTES_MAX: usize = 63;
        let name = &name[..name.floor_char_boundary(NAME_BYTES_MAX)];
        name.clone_into(&mut self.shared.activity.lock().application_name);
    }

    /// Shows a row in this connection's view of `relation`.
    pub(crate) fn list_row(
        &self,
        relation: &'static str,
        name: &str,
        mut row: NamedValues,
    ) -> ListedRow {
        let key = (relation, name.to_owned());
        row.push(("name", SqlValue::text(name)));
        self.shared.listed_rows.lock().insert(key.clone(), row);
        ListedRow { connection: self.shared.clone(), key }
    }
}

impl Drop for ActivityEntry {
    fn drop(&mut self) {
        self.registry.connections.lock().remove(&self.shared.process_id);
        self.shared.statement.lock().cancel();
        self.gauges[self.shared.activity.lock().state as usize].dec();
    }
}

/// Keeps a row listed until it is dropped.
pub(crate) struct ListedRow {
    connection: Arc<SharedConnection>,
    key: (&'static str, String),
}

impl Drop for ListedRow {
    fn drop(&mut self) {
        self.connection.listed_rows.lock().remove(&self.key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_connections_are_reserved_for_other_logins() {
        for (rights, own_count, limit) in [
            (LoginRights::ReadOnly, 25, 900),
            (LoginRights::Role, 800, 900),
            (LoginRights::Role, 24, 950),
            (LoginRights::Service, 800, 1_000),
        ] {
            assert!(check_capacity(limit - 1, own_count, rights).is_ok());
            let error = check_capacity(limit, own_count, rights).unwrap_err();
            assert_eq!(error.code, sqlstate::TOO_MANY_CONNECTIONS);
        }
    }
}
