//! The transaction of a session: implicit transactions, blocks, savepoints and the failed state.
//!
//! A *block* is a transaction that `BEGIN` starts. An *implicit* transaction covers one query
//! string, or the messages up to `Sync`. Either exists only on this node until it needs the leader,
//! usually for its first write or lock.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use aerodb_engine::StateView;
use aerodb_proto::IsolationLevel;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    ConnectionSettings, SavedTables, SettingLifetime, SqlError, SqlResult, TemporaryFunctions,
    TransactionCommand,
};
use tokio::time::Instant;

use crate::descriptions::UnconfirmedDescription;
use crate::errors::build_hinted_error;
use crate::leader::LeaderTransaction;
use crate::memory::NAMED_ENTRY_BYTES;
use crate::notifications::ListenedChannels;
use crate::planners::StagedDefinitions;
use crate::quota::QuotaLease;
use crate::{DatabaseSession, ScriptAccess};

/// The maximum number of open savepoints in one transaction.
const SAVEPOINTS_MAX: usize = 1_000;
/// Longer names are truncated, as in PostgreSQL.
const NAME_BYTES_MAX: usize = 63;

/// The state that `ReadyForQuery` reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionStatus {
    /// No transaction block is open.
    Idle,
    /// A block is open.
    InBlock,
    /// The open block has failed.
    Failed,
}

/// How many transactions the connections of this node have ended, for `pg_stat_database`.
#[derive(Default)]
pub struct TransactionCounts {
    /// Those that have committed.
    pub committed: AtomicU64,
    /// Those that were rolled back.
    pub rolled_back: AtomicU64,
}

/// The current transaction. The default value means that none is open.
#[derive(Default)]
pub(crate) struct SessionTransaction {
    /// `None` until the first statement runs.
    pub(crate) start: Option<TransactionStart>,
    /// Whether `BEGIN` has run, so that the transaction ends only with `COMMIT` or `ROLLBACK`.
    pub(crate) is_block: bool,
    /// Whether the running statement is the first of the transaction.
    is_first_statement: bool,
    /// Whether the running statement is the whole transaction, which can then be retried.
    pub(crate) is_autocommit: bool,
    /// Whether the running statement is the last one before an implicit commit.
    is_last_statement: bool,
    /// The description that the next statement on the leader must confirm.
    pub(crate) unconfirmed: Option<UnconfirmedDescription>,
    pub(crate) is_failed: bool,
    /// A refusal by the leader between statements, which fails the next one or the commit.
    pub(crate) refusal: Option<SqlError>,
    /// Whether a query has run, after which the isolation level is fixed.
    pub(crate) has_queried: bool,
    /// The value of `txid_current()`, once a read on this node has needed it.
    pub(crate) id: Option<i64>,
    /// The local snapshot of a read-only `REPEATABLE READ` or `SERIALIZABLE` transaction.
    pub(crate) snapshot: Option<Arc<StateView>>,
    /// Set once the transaction has started on the leader.
    pub(crate) leader: Option<LeaderTransaction>,
    pub(crate) effects: TransactionEffects,
    pub(crate) savepoints: Vec<SessionSavepoint>,
}

pub(crate) struct TransactionStart {
    pub(crate) instant: Instant,
    /// The value of `now()`.
    pub(crate) time_ms: u64,
    /// The settings that a rollback restores.
    settings: ConnectionSettings,
    temporary_functions: TemporaryFunctions,
    temporary_tables: SavedTables,
    /// The highest ID that the counters of those tables can have.
    last_counter_id: i64,
}

/// What the session knows of a transaction's changes. A rollback to a savepoint restores it.
#[derive(Clone, Default)]
pub(crate) struct TransactionEffects {
    /// Whether the leader has run a statement that can write rows.
    pub(crate) has_written: bool,
    pub(crate) has_deferred_triggers: bool,
    /// For each portal whose query has written, whether that was for a row that is still unfetched.
    unfetched_writes: Vec<Arc<AtomicBool>>,
    pub(crate) definitions: Option<Arc<dyn StagedDefinitions>>,
    /// The channels after the commit, if `LISTEN` or `UNLISTEN` has changed them.
    pub(crate) channels: Option<ListenedChannels>,
}

pub(crate) struct SessionSavepoint {
    name: String,
    /// Its position among all savepoints of the session, from 1.
    number: u64,
    pub(crate) settings: ConnectionSettings,
    temporary_functions: TemporaryFunctions,
    temporary_tables: SavedTables,
    /// The highest ID that the counters of those tables can have.
    last_counter_id: i64,
    /// Accounts for the state that it does not share with the previous savepoint.
    _memory: QuotaLease,
    effects: TransactionEffects,
}

impl SessionTransaction {
    /// Returns the transaction's own view of the database, if it has run DDL or fixed a snapshot.
    pub(crate) fn view(&self) -> Option<Arc<StateView>> {
        let staged = self.effects.definitions.as_ref().map(|staged| staged.view());
        staged.or_else(|| self.snapshot.clone())
    }

    fn require_block(&self, command: &str) -> SqlResult<()> {
        if self.is_block {
            return Ok(());
        }
        let message = format!("{command} can only be used in transaction blocks");
        Err(SqlError::new(sqlstate::NO_ACTIVE_SQL_TRANSACTION, message))
    }

    fn find_savepoint(&self, name: &str) -> SqlResult<usize> {
        let name = truncate_name(name);
        self.savepoints.iter().rposition(|savepoint| savepoint.name == name).ok_or_else(|| {
            let message = format!("savepoint \"{name}\" does not exist");
            SqlError::new(sqlstate::INVALID_SAVEPOINT_SPECIFICATION, message)
        })
    }
}

pub(crate) fn truncate_name(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

impl DatabaseSession {
    /// The state of the transaction block.
    pub fn status(&self) -> TransactionStatus {
        match (self.transaction.is_block, self.transaction.is_failed) {
            (false, _) => TransactionStatus::Idle,
            (true, false) => TransactionStatus::InBlock,
            (true, true) => TransactionStatus::Failed,
        }
    }

    /// A number that changes whenever a transaction ends.
    pub fn count_ended_transactions(&self) -> u64 {
        self.ended_transactions
    }

    /// Whether the latest transaction that ended was rolled back.
    pub fn was_rolled_back(&self) -> bool {
        self.was_rolled_back
    }

    /// The number of the latest savepoint that the session has created.
    pub fn count_created_savepoints(&self) -> u64 {
        self.created_savepoints
    }

    /// The number of the savepoint that `ROLLBACK TO` has restored since the last call.
    pub fn take_restored_savepoint(&mut self) -> Option<u64> {
        self.restored_savepoint.take()
    }

    /// Whether the latest statement has committed, even if it then failed to deliver its rows.
    pub fn has_committed(&self) -> bool {
        self.has_committed
    }

    /// Returns a flag for a portal to set while its query has written something for an unfetched
    /// row. The transaction cannot commit while it is set.
    pub fn track_portal_writes(&mut self) -> Arc<AtomicBool> {
        let flag = Arc::new(AtomicBool::new(false));
        if self.transaction.start.is_some() {
            let flags = &mut self.transaction.effects.unfetched_writes;
            // Forget the portals that were closed with a clear flag.
            flags.retain(|it| Arc::strong_count(it) > 1 || it.load(Ordering::Relaxed));
            flags.push(flag.clone());
        }
        flag
    }

    /// Marks the open transaction, if any, as failed.
    pub fn fail(&mut self) {
        self.transaction.is_failed = self.transaction.start.is_some();
    }

    /// Ends an implicit transaction. Call it before every `ReadyForQuery`.
    pub async fn sync(&mut self) -> SqlResult<()> {
        self.require_catch_up();
        let transaction = &self.transaction;
        let mut result = Ok(());
        if transaction.is_block && transaction.is_failed && transaction.savepoints.is_empty() {
            // Nothing can rescue the transaction, so others need not wait for its `ROLLBACK`.
            self.roll_back_on_leader().await;
            self.transaction.effects.definitions = None;
            self.transaction.snapshot = None;
        } else if transaction.is_block {
            self.keep_transaction_alive().await;
        } else if transaction.is_failed {
            self.roll_back().await;
        } else if transaction.start.is_some() {
            result = Box::pin(self.commit()).await;
            result = self.claim_locks().and(result);
        }
        result
    }

    /// Starts an implicit transaction, unless one is open.
    pub(crate) fn begin_statement(&mut self, is_last: bool) {
        let transaction = &mut self.transaction;
        transaction.is_first_statement = transaction.start.is_none();
        transaction.is_last_statement = is_last;
        transaction.is_autocommit = transaction.is_first_statement && is_last;
        let at_start = transaction.start.as_ref().map_or(0, |start| start.last_counter_id);
        let restorable = transaction.savepoints.last().map_or(at_start, |it| it.last_counter_id);
        self.variables.remove_unused_counters(restorable);
        transaction.start.get_or_insert_with(|| TransactionStart {
            instant: Instant::now(),
            time_ms: self.state.now_ms(),
            temporary_functions: self.variables.temporary_functions.clone(),
            temporary_tables: self.variables.temporary_tables.clone(),
            last_counter_id: self.variables.last_counter_id(),
            settings: self.variables.settings.clone(),
        });
    }

    /// Whether the running statement ends an implicit transaction that has not started on the
    /// leader. It can then be sent as a self-contained write.
    pub(crate) fn commits_alone(&self) -> bool {
        let transaction = &self.transaction;
        transaction.is_last_statement && !transaction.is_block && transaction.leader.is_none()
    }

    pub(crate) fn isolation(&self) -> IsolationLevel {
        if let Some(script) = &self.script {
            return script.mode.isolation();
        }
        match self.variables.settings.get("transaction_isolation") {
            Some("serializable") => IsolationLevel::Serializable,
            Some("repeatable read") => IsolationLevel::RepeatableRead,
            _ => IsolationLevel::ReadCommitted,
        }
    }

    /// Whether any transaction of this session can write or lock.
    pub(crate) fn can_write(&self) -> bool {
        self.caller.can_run_transactions()
            && self.script.as_ref().is_none_or(|it| it.access == ScriptAccess::ReadWrite)
    }

    pub(crate) fn is_read_only(&self) -> bool {
        !self.can_write() || self.variables.settings.get("transaction_read_only") == Some("on")
    }

    /// The error for `command` in a read-only transaction.
    pub fn refuse_write(&self, command: &str) -> SqlError {
        let message = format!("cannot execute {command} in a read-only transaction");
        let mut error = SqlError::new(sqlstate::READ_ONLY_SQL_TRANSACTION, message);
        if !self.caller.can_run_transactions() {
            error.hint = Some("This login is read-only. Connect with a service key.".to_owned());
        }
        error
    }

    /// Refuses a command that cannot be rolled back, such as `VACUUM`, unless it is the first
    /// statement of its transaction.
    pub(crate) fn refuse_in_transaction(&self, command: &str) -> SqlResult<()> {
        if self.transaction.is_first_statement {
            return Ok(());
        }
        let message = format!("{command} cannot run inside a transaction block");
        Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, message))
    }

    /// Runs `BEGIN`, `COMMIT`, `ROLLBACK` or a savepoint command, and returns its command tag.
    pub(crate) async fn control_transaction(
        &mut self,
        command: &TransactionCommand,
    ) -> SqlResult<&'static str> {
        match command {
            TransactionCommand::Begin { tag, modes } => {
                if self.transaction.is_block {
                    self.warn("there is already a transaction in progress");
                }
                self.transaction.is_autocommit = false;
                self.run_set(modes).await?;
                self.transaction.is_block = true;
                Ok(tag)
            }
            TransactionCommand::End { commits, chains } => {
                let ended = self.variables.settings.clone();
                if *chains {
                    self.transaction.require_block("AND CHAIN")?;
                } else if !self.transaction.is_block {
                    self.warn("there is no transaction in progress");
                }
                let tag = if *commits && !self.transaction.is_failed {
                    self.commit().await.map(|()| "COMMIT")?
                } else {
                    self.roll_back().await;
                    "ROLLBACK"
                };
                if *chains {
                    self.begin_chained(&ended)?;
                }
                Ok(tag)
            }
            TransactionCommand::Savepoint(name) => {
                self.create_savepoint(name).map(|()| "SAVEPOINT")
            }
            TransactionCommand::Release(name) => {
                self.transaction.require_block("RELEASE SAVEPOINT")?;
                let depth = self.transaction.find_savepoint(name)?;
                self.transaction.savepoints.truncate(depth);
                if let Some(leader) = &mut self.transaction.leader {
                    leader.release_savepoints(depth);
                }
                Ok("RELEASE")
            }
            TransactionCommand::RollBackTo(name) => {
                Box::pin(self.roll_back_to(name)).await.map(|()| "ROLLBACK")
            }
        }
    }

    /// Starts the next block for `AND CHAIN`, with the isolation level and other modes in `ended`.
    fn begin_chained(&mut self, ended: &ConnectionSettings) -> SqlResult<()> {
        self.begin_statement(false);
        self.transaction.is_block = true;
        let names = ConnectionSettings::list_names();
        for name in names.filter(|name| ConnectionSettings::is_transaction_mode(name)) {
            self.variables.settings.set(name, ended.get(name), SettingLifetime::Transaction)?;
        }
        Ok(())
    }

    fn create_savepoint(&mut self, name: &str) -> SqlResult<()> {
        self.transaction.require_block("SAVEPOINT")?;
        if self.transaction.savepoints.len() >= SAVEPOINTS_MAX {
            let message = format!("the transaction exceeds savepoints_max ({SAVEPOINTS_MAX})");
            return Err(build_hinted_error(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                message,
                "Release savepoints.",
            ));
        }
        let previous = self.transaction.savepoints.last();
        let mut effects = self.transaction.effects.clone();
        let mut bytes = size_of::<SessionSavepoint>() + size_of_val(&effects.unfetched_writes[..]);
        let mut temporary_tables = &self.variables.temporary_tables;
        match previous {
            Some(it) if it.temporary_tables == *temporary_tables => {
                temporary_tables = &it.temporary_tables
            }
            Some(it) => bytes += temporary_tables.count_bytes_beyond(&it.temporary_tables),
            None => bytes += temporary_tables.count_bytes(),
        }
        let mut functions = &self.variables.temporary_functions;
        match previous {
            Some(it) if it.temporary_functions == *functions => functions = &it.temporary_functions,
            _ => bytes += functions.count_bytes(),
        }
        let temporary_functions = functions.clone();
        let mut settings = &self.variables.settings;
        match previous {
            Some(it) if it.settings == *settings => settings = &it.settings,
            _ => bytes += settings.count_bytes(),
        }
        match previous {
            Some(it) if it.effects.channels == effects.channels => {
                effects.channels.clone_from(&it.effects.channels)
            }
            _ => bytes += effects.channels.as_ref().map_or(0, |it| it.len() * NAMED_ENTRY_BYTES),
        }
        let memory = self.memory.lease(bytes)?;
        let temporary_tables = temporary_tables.clone();
        let settings = settings.clone();
        self.created_savepoints += 1;
        self.transaction.savepoints.push(SessionSavepoint {
            number: self.created_savepoints,
            name: truncate_name(name).to_owned(),
            temporary_functions,
            temporary_tables,
            last_counter_id: self.variables.last_counter_id(),
            _memory: memory,
            settings,
            effects,
        });
        Ok(())
    }

    async fn roll_back_to(&mut self, name: &str) -> SqlResult<()> {
        self.transaction.require_block("ROLLBACK TO SAVEPOINT")?;
        let depth = self.transaction.find_savepoint(name)?;
        self.restore_leader_savepoint(depth).await?;
        self.transaction.savepoints.truncate(depth + 1);
        let savepoint = &self.transaction.savepoints[depth];
        self.restored_savepoint = Some(savepoint.number);
        self.variables.settings = savepoint.settings.clone();
        self.variables.temporary_tables = savepoint.temporary_tables.clone();
        self.variables.temporary_functions = savepoint.temporary_functions.clone();
        self.transaction.effects = savepoint.effects.clone();
        self.transaction.is_failed = false;
        Ok(())
    }

    /// Commits the transaction, or rolls it back if the commit fails.
    pub(crate) async fn commit(&mut self) -> SqlResult<()> {
        if self.transaction.effects.unfetched_writes.iter().any(|it| it.load(Ordering::Relaxed)) {
            self.roll_back().await;
            return Err(SqlError::unfetched_writes());
        }
        if self.transaction.leader.is_some()
            && let Err(error) = Box::pin(self.commit_on_leader()).await
        {
            self.roll_back().await;
            return Err(error);
        }
        let ended = std::mem::take(&mut self.transaction);
        if ended.start.is_none() {
            return Ok(());
        }
        self.variables.settings.end_transaction();
        self.variables.temporary_tables.commit();
        if let Some(channels) = ended.effects.channels {
            self.listener.replace_channels(channels);
        }
        self.ended_transactions += 1;
        self.was_rolled_back = false;
        self.node_transactions.committed.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    pub(crate) async fn roll_back(&mut self) {
        self.roll_back_on_leader().await;
        if let Some(start) = std::mem::take(&mut self.transaction).start {
            self.variables.settings = start.settings;
            self.variables.temporary_tables = start.temporary_tables;
            self.variables.temporary_functions = start.temporary_functions;
            self.node_transactions.rolled_back.fetch_add(1, Ordering::Relaxed);
        }
        self.ended_transactions += 1;
        self.was_rolled_back = true;
    }
}
