//! Runs SQL statements for a connection, a script or a migration file.
//!
//! A [`DatabaseSession`] lives on the client's node, so it survives a failover. Reads run there.
//! A write outside a transaction is one command, and a transaction moves to the leader with its
//! first write or lock.
//!
//! A *block* is a transaction that `BEGIN` starts. An *implicit* transaction covers one query
//! string, or the messages up to `Sync`.

// Sessions are outside the replicated state machine, so they can use the clock and randomness.
#![allow(clippy::disallowed_methods)]
// Proving that the nested futures of a statement are `Send` exceeds the default.
#![recursion_limit = "256"]

mod definitions;
mod descriptions;
mod errors;
mod execution;
mod idle;
mod interrupt;
mod leader;
mod limits;
mod login;
mod memory;
mod notifications;
mod origins;
mod parameter_parts;
pub mod planners;
mod point_lookups;
mod postponed;
mod queries;
pub mod quota;
mod reads;
mod result_parts;
mod running_reads;
mod script_failures;
mod script_host;
mod scripts;
mod settings;
pub mod shares;
mod snapshots;
mod statement;
mod temporary_objects;
mod transaction;
mod transaction_id;
mod unconverted_partitions;

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_engine::StateView;
use aerodb_proto::SqlNotice;
use aerodb_raft::LeaderConnection;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    ConnectionSettings, ConnectionState, PreparedStatement, SqlError, SqlResult, SystemCatalog,
};
use tokio::time::{Instant, Sleep, sleep_until};

use crate::planners::DefinitionService;
use crate::quota::{ByteQuota, QuotaLease};
pub use descriptions::DescriptionUse;
pub use errors::{convert_problem, is_transient};
pub use execution::{ResultSink, StatementDescription, StatementOutcome, StatementRun};
pub use idle::PauseLimits;
use interrupt::StatementInterrupt;
pub use limits::{RETRY_INTERVAL, SNAPSHOT_AGE_MAX};
pub use notifications::ChannelNotification;
use notifications::NotificationListener;
pub use origins::TracedColumns;
pub use queries::shows_columns;
pub use running_reads::{ReadPace, RunningRead};
pub use script_failures::{FailureCause, ScriptError};
pub use script_host::{ListedScript, ScriptHost, ScriptHostCell};
use scripts::ScriptState;
pub use scripts::{ScriptAccess, ScriptAttempts, ScriptCommit, ScriptMode, StatementNeed};
pub use snapshots::ExportedSnapshots;
pub use statement::SessionStatement;
use transaction::SessionTransaction;
pub use transaction::{TransactionCounts, TransactionStatus};

/// Provides the relations and functions about connections, such as `pg_stat_activity`.
pub trait ActivitySource: Send + Sync {
    /// Adds them to the catalog of one statement. It runs on a thread that can block.
    /// `snapshot` is the transaction's own, if it has one that it can export.
    fn wrap_catalog(
        &self,
        inner: Arc<dyn SystemCatalog>,
        snapshot: Option<Weak<StateView>>,
    ) -> Arc<dyn SystemCatalog>;
}

/// The input of [`DatabaseSession::open`].
pub struct SessionOptions {
    /// The node.
    pub state: ApiState,
    /// The authenticated login.
    pub caller: Caller,
    /// Plans DDL.
    pub definitions: Arc<dyn DefinitionService>,
    /// Lists the connections.
    pub activity: Arc<dyn ActivitySource>,
    /// The value of `pg_backend_pid()`.
    pub process_id: i32,
    /// The defaults of the database and the login, and then the settings of the startup message.
    pub parameters: Vec<(String, String)>,
    /// The memory quota of the connection.
    pub memory: Arc<ByteQuota>,
}

/// The state of one connection or script. Dropping it rolls back its transaction and releases its
/// locks.
pub struct DatabaseSession {
    state: ApiState,
    caller: Caller,
    /// The epoch and revision at which this node last found `caller` valid.
    login_confirmed_at: Option<(u64, u64)>,
    definitions: Arc<dyn DefinitionService>,
    activity: Arc<dyn ActivitySource>,
    process_id: i32,
    memory: Arc<ByteQuota>,
    /// Accounts for `variables` and the channels of `listener`.
    state_memory: QuotaLease,
    segment_keys: aerodb_sql::SegmentKeys,
    leader: LeaderConnection,
    /// The settings and sequence values. The leader has a copy only during a transaction.
    variables: ConnectionState,
    /// The values that `RESET` restores.
    initial_settings: ConnectionSettings,
    /// The settings that the client was last told about.
    reported_settings: Option<ConnectionSettings>,
    transaction: SessionTransaction,
    ended_transactions: u64,
    node_transactions: Arc<TransactionCounts>,
    was_rolled_back: bool,
    created_savepoints: u64,
    /// The savepoint that `ROLLBACK TO` has restored. The connection takes this number, and closes
    /// the portals that were opened after that savepoint.
    restored_savepoint: Option<u64>,
    /// Whether the leader has committed something since the latest statement began.
    has_committed: bool,
    /// Whether a linearizable read has begun after the current message arrived and the previous
    /// statement ended. This node's state is then current enough for that message.
    is_caught_up: bool,
    /// The plan of a short read that has just run without a description, which comes next.
    undescribed_read: Option<Arc<PreparedStatement>>,
    /// The cancellation token and the deadline of the running statement.
    interrupt: StatementInterrupt,
    listener: NotificationListener,
    notices: Vec<SqlNotice>,
    /// Set while the session waits for a message outside a statement.
    idle_since: Option<Instant>,
    /// For how long the transaction has obstructed others since the client's last activity.
    obstruction_time: Duration,
    /// Shared by all waits, because postponing a timer does not lock the runtime's timer wheel.
    idle_timer: Pin<Box<Sleep>>,
    is_closed: bool,
    /// Absent for a connection.
    script: Option<Box<ScriptState>>,
}

impl DatabaseSession {
    /// Starts a session. Fails if a startup setting is invalid.
    pub async fn open(options: SessionOptions) -> SqlResult<Self> {
        let SessionOptions { state, caller, definitions, activity, process_id, parameters, memory } =
            options;
        let mut session = Self {
            leader: state.handle().open_connection(process_id.cast_unsigned()),
            node_transactions: state.service(),
            state,
            caller,
            login_confirmed_at: None,
            definitions,
            activity,
            process_id,
            state_memory: memory.open_lease(),
            segment_keys: Default::default(),
            memory,
            variables: ConnectionState::default(),
            initial_settings: ConnectionSettings::default(),
            reported_settings: None,
            transaction: SessionTransaction::default(),
            ended_transactions: 0,
            was_rolled_back: false,
            created_savepoints: 0,
            restored_savepoint: None,
            has_committed: false,
            is_caught_up: false,
            undescribed_read: None,
            interrupt: StatementInterrupt::default(),
            listener: NotificationListener::default(),
            notices: Vec::new(),
            idle_since: None,
            obstruction_time: Duration::ZERO,
            idle_timer: Box::pin(sleep_until(Instant::now())),
            is_closed: false,
            script: None,
        };
        session.apply_startup_settings(parameters).await?;
        Ok(session)
    }

    /// Must precede a wait for a message, which has to see all commits before its arrival. The
    /// statements of a script have all arrived together.
    pub fn require_catch_up(&mut self) {
        self.is_caught_up = self.script.is_some();
    }

    /// Whether the last error has ended the session, so that it is fatal.
    pub fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Fails if the login has been revoked, or the transaction has failed.
    pub fn check_usable(&mut self) -> SqlResult<()> {
        self.check_login()?;
        if self.transaction.is_failed {
            let message =
                "current transaction is aborted, commands ignored until end of transaction block";
            return Err(SqlError::new(sqlstate::IN_FAILED_SQL_TRANSACTION, message));
        }
        self.transaction.refusal.clone().map_or(Ok(()), Err)
    }

    /// Returns the transaction's own view of the database, or else this node's latest state, which
    /// can lag behind the leader.
    pub fn view(&self) -> SqlResult<Arc<StateView>> {
        match self.transaction.view() {
            Some(view) => Ok(view),
            None => self.state.local().map_err(|problem| convert_problem(&problem)),
        }
    }

    /// The system catalog of [`Self::view`].
    pub fn system_catalog(&self) -> SqlResult<Arc<dyn SystemCatalog>> {
        self.view()?.open_system_catalog()
    }

    /// Adds a warning to the notices.
    pub fn warn(&mut self, message: &str) {
        self.notices.push(SqlNotice { level: "warning".to_owned(), message: message.to_owned() });
    }
}
