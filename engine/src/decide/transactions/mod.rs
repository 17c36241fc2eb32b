//! An interactive transaction: a [run](super::detached) that stays open between the statements of a
//! connection, and is protected by [locks](super::locks).
//!
//! A request reads a snapshot plus the transaction's staged writes. If it meets a lock, or its
//! snapshot turns out to be stale, it is undone and attempted again, and keeps its locks meanwhile.
//! The client sees only the last attempt.
//!
//! | Isolation level | Snapshot | Stale statement | Commit also validates |
//! |---|---|---|---|
//! | Read committed | One for each attempt, and after `pg_sleep` | Runs again | |
//! | Repeatable read | That of the first statement | Fails with `40001` | |
//! | Serializable | That of the first statement | Fails with `40001` | Everything that was read |
//!
//! A request of the connection is a data statement (`Action::Run`), DDL (`Action::Define`), a
//! request for the catalog lock, or only savepoint commands.

mod commit;
mod requests;
mod savepoints;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aerodb_proto::interactive_request::Action;
use aerodb_proto::savepoint_change::Change;
use aerodb_proto::{
    FEATURE_LEVEL_MIN, InteractiveRequest, IsolationLevel, Outcome, Refusal, SavepointChange,
    SqlResults, SystemWrite, TransactionMode, outcome,
};
use aerodb_sql::CopyStream;
use aerodb_sql::base::sqlstate;

pub use self::commit::PreparedCommit;
use self::savepoints::SavepointStack;
use crate::decide::base::error::{DecideError, refuse_concurrent, refuse_with_sqlstate};
use crate::decide::base::refusal;
use crate::decide::detached::open_run::OpenRun;
use crate::decide::locks::{
    CommandLocks, LockConflict, LockTable, LockWait, ScriptDraws, StatementSnapshot,
    TransactionLocks,
};
use crate::decide::overlay::StatementSleeper;
use crate::decide::sql;
use crate::decide::xmin::RunXmin;
use crate::engine::Engine;
use crate::storage::error::Error;

/// The maximum number of rows in a [small](OpenTransaction::is_small) transaction.
const SMALL_ROWS_MAX: usize = 256;
/// The maximum memory of those rows.
const SMALL_BYTES_MAX: usize = 256 << 10;

/// The input of [`OpenTransaction::begin`].
pub struct TransactionOptions {
    /// The connection, as the [`LockTable`] knows it.
    pub owner: u64,
    /// The isolation level.
    pub isolation: IsolationLevel,
    /// The leader's clock.
    pub now_ms: u64,
    /// The seed of SQL's random values. It must be unpredictable.
    pub secret: [u8; 32],
}

/// The result of one attempt at a request.
pub enum RequestProgress<T> {
    /// It has succeeded or failed.
    Done(T),
    /// Repeat the same call once the wait is over, or call [`OpenTransaction::cancel_request`].
    /// Check [`OpenTransaction::needs_xmin`] first.
    Blocked(LockWait),
}

/// A transaction between its requests. Dropping it is a rollback. It is empty once it is aborted or
/// prepared.
pub struct OpenTransaction(Option<Box<ActiveTransaction>>);

struct ActiveTransaction {
    run: OpenRun,
    locks: TransactionLocks,
    isolation: IsolationLevel,
    savepoints: SavepointStack,
    /// The revision at which the transaction began.
    first_revision: u64,
    /// Whether a statement has taken the snapshot that all later ones must read.
    is_snapshot_fixed: bool,
    /// The request that has begun and not ended. The latest savepoint is its own.
    current_request: Option<CurrentRequest>,
    /// The counters of temporary tables that the blocked attempt at that request has advanced.
    drawn_serials: BTreeMap<i64, i64>,
    /// Present if the transaction is a script.
    script_draws: Option<ScriptDraws>,
    /// The rows for the next attempt. They are outside `run` until then, so no savepoint has them.
    copy_stream: Option<Arc<dyn CopyStream>>,
}

#[derive(Clone, Copy)]
struct CurrentRequest {
    /// Restored after a `LOCK`, which does not fix the snapshot.
    was_snapshot_fixed: bool,
    /// Whether an inline attempt has failed.
    needs_thread: bool,
}

/// What a request does.
#[derive(Clone, Copy)]
enum RequestWork<'a> {
    Client(&'a InteractiveRequest),
    /// Checks the deferred constraints, and stages the audit entry.
    Prepare(Option<&'a SystemWrite>),
}

fn refuse_aborted() -> Refusal {
    let message = "current transaction is aborted, commands ignored until end of transaction block";
    refuse_with_sqlstate(sqlstate::IN_FAILED_SQL_TRANSACTION, message)
}

/// Converts `error` to the client's refusal, or returns it as a storage failure. Cancellation is
/// checked first, because it also makes reads fail.
fn to_refusal(error: DecideError, is_cancelled: &AtomicBool) -> Result<Refusal, Error> {
    match error {
        _ if is_cancelled.load(Ordering::Relaxed) => {
            let message = "canceling statement due to user request";
            Ok(refuse_with_sqlstate(sqlstate::QUERY_CANCELED, message))
        }
        DecideError::Refused(refused) => Ok(refused),
        DecideError::Failed(error) => Err(error),
    }
}

/// The last values of the counters of temporary tables that a statement has advanced.
fn find_drawn_serials(result: &Result<SqlResults, DecideError>) -> Option<&BTreeMap<i64, i64>> {
    match result {
        Ok(done) => Some(&done.results.last()?.connection.as_ref()?.state.as_ref()?.serial_values),
        Err(DecideError::Refused(refused)) => {
            Some(&refused.sql.as_ref()?.connection_state.as_ref()?.serial_values)
        }
        Err(DecideError::Failed(_)) => None,
    }
}

impl OpenTransaction {
    /// Opens a transaction in the epoch of `table`.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn begin(
        engine: &Arc<Engine>,
        table: &LockTable,
        options: TransactionOptions,
    ) -> Result<Result<Self, Refusal>, Error> {
        let TransactionOptions { owner, isolation, now_ms, secret } = options;
        let mut run = OpenRun::begin(engine, engine.view()?, now_ms, Arc::default());
        run.set_secret(secret);
        // The other levels rely on locks and row versions alone.
        if isolation != IsolationLevel::Serializable
            && let Some(state) = &mut run.overlay().detached
        {
            state.snapshot = Arc::new(state.snapshot.without_recording());
        }
        let allowed = run.overlay().require_level(FEATURE_LEVEL_MIN, "A transaction");
        let registered = allowed.and_then(|()| TransactionLocks::register(table, owner, isolation));
        Ok(registered.map(|locks| {
            run.overlay().locks = CommandLocks::for_transaction(&locks);
            Self(Some(Box::new(ActiveTransaction {
                first_revision: run.context.view.revision(),
                run,
                locks,
                isolation,
                savepoints: SavepointStack::default(),
                is_snapshot_fixed: false,
                current_request: None,
                drawn_serials: BTreeMap::new(),
                script_draws: None,
                copy_stream: None,
            })))
        }))
    }

    /// Attempts `request`. The outcome has SQL results or a refusal, and the revision that was
    /// read.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn attempt_request(
        &mut self,
        request: &InteractiveRequest,
        now_ms: u64,
        is_cancelled: Arc<AtomicBool>,
    ) -> Result<RequestProgress<Outcome>, Error> {
        let result = match self.advance(RequestWork::Client(request), now_ms, &is_cancelled) {
            Ok(RequestProgress::Blocked(wait)) => return Ok(RequestProgress::Blocked(wait)),
            Ok(RequestProgress::Done(results)) => outcome::Result::Sql(results),
            Err(error) => {
                if let Some(active) = &mut self.0 {
                    active.end_request();
                    if let Some(draws) = active.script_draws.take() {
                        draws.return_if_retried(&error);
                    }
                }
                self.cancel_request();
                outcome::Result::Refusal(to_refusal(error, &is_cancelled)?)
            }
        };
        Ok(RequestProgress::Done(Outcome {
            revision: self.0.as_ref().map_or(0, |active| active.run.context.view.revision()),
            time_ms: now_ms,
            result: Some(result),
            ..Outcome::default()
        }))
    }

    /// Provides the rows of `COPY FROM`, from the first one, to the next attempt at a request.
    pub fn set_copy_stream(&mut self, stream: Arc<dyn CopyStream>) {
        if let Some(active) = &mut self.0 {
            active.copy_stream = Some(stream);
        }
    }

    /// Lets large parameters and results, and queued triggers and checks, overflow to `disk`. Call
    /// it before the first request.
    pub fn set_spool_disk(&mut self, disk: Arc<dyn aerodb_sql::SpoolDisk>) {
        if let Some(active) = &mut self.0 {
            active.run.overlay().spill.disk = Some(disk.clone());
            active.run.connection.source_parts = aerodb_sql::ParameterSpool::new(disk.clone());
            active.run.connection.parameter_parts = aerodb_sql::ParameterSpool::new(disk);
        }
    }

    /// Replaces the means by which `pg_sleep` blocks the thread. Without one, it is refused.
    pub fn set_sleeper(&mut self, sleeper: Option<StatementSleeper>) {
        if let Some(active) = &mut self.0
            && let Some(state) = &mut active.run.overlay().detached
        {
            state.sleeper = sleeper;
        }
    }

    /// Whether [`Self::prepare_commit`] may block until the decide task has taken hidden batches.
    pub fn needs_hidden_batches(&self) -> bool {
        let Some(active) = &self.0 else { return false };
        let overlay = &active.run.context.decider.overlay;
        !overlay.hidden.is_empty()
            || overlay.may_need_batches_for_messages()
            || overlay.measure_large_commit().is_some()
    }

    /// Whether the transaction has changes to rows or definitions that are not rolled back.
    pub fn has_writes(&self) -> bool {
        let Some(active) = &self.0 else { return false };
        let overlay = &active.run.context.decider.overlay;
        overlay.staged_count() > 0
            || !overlay.hidden.is_empty()
            || !overlay.messages.is_empty()
            || overlay.has_staged_catalog()
    }

    /// Whether the latest statement has asked for an advisory lock, even without getting it.
    pub fn has_advisory_call(&self) -> bool {
        self.0.as_ref().is_some_and(|it| it.run.context.decider.overlay.locks.has_advisory_call)
    }

    /// Whether the transaction has few changes, all in memory, and no DDL or deferred checks.
    /// Unless it [needs hidden batches](Self::needs_hidden_batches), its commit needs no thread.
    pub fn is_small(&self) -> bool {
        let Some(active) = &self.0 else { return false };
        let overlay = &active.run.context.decider.overlay;
        active.is_in_memory()
            && overlay.staged_count() <= SMALL_ROWS_MAX
            && overlay.measure_memory() <= SMALL_BYTES_MAX
            && !overlay.may_need_batches_for_messages()
            && !overlay.sql.deferred.has_checks()
    }

    /// Whether the next attempt at `request` is short and never blocks, so that an async task can
    /// make it. If it needs the disk or more work, or fails, it is undone and reported as blocked.
    pub fn can_attempt_inline(&self, request: &InteractiveRequest) -> bool {
        self.0.as_ref().is_some_and(|active| active.can_attempt_inline(request))
    }

    /// Whether the blocked request can continue only after [`Self::set_xmin`].
    pub fn needs_xmin(&self) -> bool {
        let Some(active) = &self.0 else { return false };
        active.run.context.decider.overlay.locks.xmin == RunXmin::Requested
    }

    /// Gives the transaction the revision of a `ReserveRevision` command as its `xmin`.
    pub fn set_xmin(&mut self, revision: u64) {
        if let Some(active) = &mut self.0 {
            active.run.overlay().locks.xmin = RunXmin::Reserved(revision);
        }
    }

    /// The last values that the blocked request has drawn for temporary tables, by counter ID. They
    /// stay used if the request is cancelled.
    pub fn list_drawn_serials(&self) -> BTreeMap<i64, i64> {
        self.0.as_ref().map(|active| active.drawn_serials.clone()).unwrap_or_default()
    }

    /// Fails the current request. As in PostgreSQL, the transaction returns to its latest savepoint
    /// at once, so that others get its locks. Without one, it is aborted.
    pub fn cancel_request(&mut self) {
        let Some(active) = &mut self.0 else { return };
        active.end_request();
        // A script whose wait for a lock has timed out may run again.
        if let Some(draws) = active.script_draws.take() {
            draws.return_all();
        }
        if active.savepoints.depth() == 0 {
            self.0 = None;
        } else {
            active.roll_back();
        }
    }

    /// Runs the deferred checks, and hands the writes and locks over for the commit.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn prepare_commit(
        &mut self,
        audit: Option<&SystemWrite>,
        now_ms: u64,
        is_cancelled: Arc<AtomicBool>,
    ) -> Result<RequestProgress<Result<PreparedCommit, Refusal>>, Error> {
        let checked = self.advance(RequestWork::Prepare(audit), now_ms, &is_cancelled);
        if let Ok(RequestProgress::Blocked(wait)) = checked {
            return Ok(RequestProgress::Blocked(wait));
        }
        let mut active = self.0.take();
        let script_draws = active.as_mut().and_then(|active| active.script_draws.take());
        let prepared = checked.and_then(|_| {
            let active = *active.ok_or_else(refuse_aborted)?;
            PreparedCommit::new(active.run, active.locks, active.isolation, active.first_revision)
        });
        Ok(RequestProgress::Done(match prepared {
            Ok(mut prepared) => {
                prepared.script_draws = script_draws;
                Ok(prepared)
            }
            Err(error) => {
                if let Some(draws) = script_draws {
                    draws.return_if_retried(&error);
                }
                Err(to_refusal(error, &is_cancelled)?)
            }
        }))
    }

    /// Begins or resumes the request for `work`, and makes one attempt at it.
    fn advance(
        &mut self,
        work: RequestWork<'_>,
        now_ms: u64,
        is_cancelled: &Arc<AtomicBool>,
    ) -> Result<RequestProgress<SqlResults>, DecideError> {
        let active = self.0.as_mut().ok_or_else(refuse_aborted)?;
        if active.current_request.is_none() {
            active.begin_request(work)?;
        }
        let Some(results) = active.attempt(work, now_ms, is_cancelled)? else {
            active.savepoints.undo(&mut active.run);
            active.release_snapshot();
            return Ok(RequestProgress::Blocked(active.locks.wait()));
        };
        if matches!(
            work,
            RequestWork::Client(InteractiveRequest { action: Some(Action::Define(_)), .. })
        ) {
            active.fix_snapshot();
        }
        active.end_request();
        active.locks.reserve_memory(active.measure_memory())?;
        Ok(RequestProgress::Done(results))
    }
}

impl ActiveTransaction {
    /// Whether the transaction has no DDL, and no hidden batches to write or await.
    fn is_in_memory(&self) -> bool {
        let overlay = &self.run.context.decider.overlay;
        self.run.definitions.is_none() && !overlay.is_spilling() && !overlay.has_spilled()
    }

    fn can_attempt_inline(&self, request: &InteractiveRequest) -> bool {
        request.is_point
            && request.savepoints.is_empty()
            && matches!(request.action, Some(Action::Run(_)))
            && self.current_request.is_none_or(|current| !current.needs_thread)
            && self.is_in_memory()
    }

    /// Applies the client's savepoint commands, and creates the request's own savepoint.
    fn begin_request(&mut self, work: RequestWork<'_>) -> Result<(), Refusal> {
        if let RequestWork::Client(request) = work {
            request.savepoints.iter().try_for_each(|change| self.change_savepoints(change))?;
            if request.mode() != TransactionMode::Connection && self.script_draws.is_none() {
                self.script_draws = Some(ScriptDraws::new(&self.run.overlay().locks));
            }
        }
        self.savepoints.create(&mut self.run, self.locks.count_held());
        self.run.overlay().locks.earlier_count = self.savepoints.count_locks();
        self.current_request = Some(CurrentRequest {
            was_snapshot_fixed: self.is_snapshot_fixed,
            needs_thread: false,
        });
        Ok(())
    }

    /// Runs `SAVEPOINT`, `RELEASE` or `ROLLBACK TO`.
    fn change_savepoints(&mut self, change: &SavepointChange) -> Result<(), Refusal> {
        let count = self.savepoints.depth();
        match change.change {
            Some(Change::Create(_)) => {
                self.savepoints.create(&mut self.run, self.locks.count_held())
            }
            Some(Change::Release(depth)) if (depth as usize) < count => {
                self.savepoints.release(depth as usize);
            }
            Some(Change::RollBackTo(depth)) if (depth as usize) < count => {
                self.savepoints.release(depth as usize + 1);
                self.roll_back();
            }
            _ => return Err(refusal("invalid_request", "the savepoint does not exist")),
        }
        let reserved = self.locks.reserve_memory(self.measure_memory());
        if reserved.is_err() {
            // The client's savepoints no longer match. Release all of them, so that
            // `cancel_request` aborts the whole transaction.
            self.savepoints.release(0);
        }
        reserved
    }

    /// Returns to the latest savepoint.
    fn roll_back(&mut self) {
        self.savepoints.roll_back(&mut self.run);
        self.locks.roll_back(self.savepoints.count_locks());
    }

    /// Runs `work` once. Returns `None` if it has to be undone and repeated.
    fn attempt(
        &mut self,
        work: RequestWork<'_>,
        now_ms: u64,
        is_cancelled: &Arc<AtomicBool>,
    ) -> Result<Option<SqlResults>, DecideError> {
        if matches!(work, RequestWork::Client(InteractiveRequest { action: None, .. })) {
            return Ok(Some(SqlResults::default()));
        }
        self.run.overlay().locks.resume_acquiring();
        self.check_fatal_conflict()?;
        // Pinning makes the lock table remember later releases, which reveal a stale snapshot. It
        // fails while the transaction has to wait for a lock, or for a commit to be applied.
        if !self.locks.pin_snapshot() {
            return Ok(None);
        }

        self.take_snapshot(work, now_ms, is_cancelled)?;
        if matches!(work, RequestWork::Client(request) if self.can_attempt_inline(request)) {
            self.run.restrict_to_memory();
        }
        let result = self.run_work(work);
        if let Err(error) = &result
            && self.may_be_inline_failure(error)
        {
            self.check_fatal_conflict()?;
            self.current_request =
                self.current_request.map(|it| CurrentRequest { needs_thread: true, ..it });
            return Ok(None);
        }
        if let Err(failed @ DecideError::Failed(_)) = result {
            return Err(failed);
        }

        let overlay = self.run.overlay();
        // Even a data statement can change the catalog, by creating a system collection.
        overlay.request_definition_locks();
        // Acquire the locks even if the statement has failed. Its error may be due to a row that
        // another transaction is changing, and then it must wait and retry.
        overlay.locks.acquire_requested();
        let has_conflict = overlay.locks.conflict.is_some();
        self.check_fatal_conflict()?;
        if has_conflict {
            self.drawn_serials = find_drawn_serials(&result).cloned().unwrap_or_default();
            return Ok(None);
        }
        result.map(Some)
    }

    /// Whether the limits of an inline attempt can have caused `error`.
    fn may_be_inline_failure(&self, error: &DecideError) -> bool {
        let overlay = &self.run.context.decider.overlay;
        overlay.is_inline()
            && (overlay.locks.conflict.is_none() || matches!(error, DecideError::Failed(_)))
    }

    /// Chooses the snapshot of an attempt: the fixed one if there is one, or else the latest state.
    fn take_snapshot(
        &mut self,
        work: RequestWork<'_>,
        now_ms: u64,
        is_cancelled: &Arc<AtomicBool>,
    ) -> Result<(), DecideError> {
        let context = &self.run.context;
        let view = if self.is_snapshot_fixed {
            context.view.clone()
        } else {
            context.decider.engine.view()?
        };
        let revision = view.revision();
        self.run.move_to(view, now_ms, is_cancelled.clone())?;
        // A data statement fixes the snapshot at once. DDL does so only after it has succeeded (in
        // `advance`), because it may have to wait for writers and then see their rows.
        if matches!(
            work,
            RequestWork::Client(InteractiveRequest { action: Some(Action::Run(_)), .. })
        ) {
            self.fix_snapshot();
        }
        let snapshot = StatementSnapshot { revision, is_fixed: self.is_snapshot_fixed };
        self.run.overlay().locks.begin_attempt(snapshot);
        self.run.overlay().add_own_batches_to_view()
    }

    /// Makes all later statements read the current snapshot, except under `READ COMMITTED`.
    fn fix_snapshot(&mut self) {
        self.is_snapshot_fixed = self.isolation != IsolationLevel::ReadCommitted;
    }

    fn run_work(&mut self, work: RequestWork<'_>) -> Result<SqlResults, DecideError> {
        let undone = &self.savepoints.undone_sequences;
        self.run.context.write(|writer| writer.restore_private_sequences(undone))?;
        match work {
            RequestWork::Client(request) => {
                // DDL discards the undo log, so undoing it needs a copy of the state.
                if matches!(request.action, Some(Action::Define(_))) {
                    self.savepoints.create_checkpoint(&self.run);
                }
                self.run.connection.copy_stream = self.copy_stream.take();
                self.run.run_action(request)
            }
            RequestWork::Prepare(audit) => {
                if self.run.overlay().sql.deferred.has_checks() {
                    self.savepoints.create_checkpoint(&self.run);
                }
                self.run.context.write(|writer| sql::run_last_step(writer, audit))?;
                self.run.overlay().lock_for_commit()?;
                Ok(SqlResults::default())
            }
        }
    }

    /// Fails if the request has a conflict that another attempt cannot resolve.
    fn check_fatal_conflict(&mut self) -> Result<(), Refusal> {
        match self.run.overlay().locks.conflict {
            Some(LockConflict::Deadlock) => {
                Err(refuse_with_sqlstate(sqlstate::DEADLOCK_DETECTED, "deadlock detected"))
            }
            Some(LockConflict::ConcurrentUpdate) => Err(refuse_concurrent("update")),
            Some(LockConflict::Stale | LockConflict::Blocked) | None => Ok(()),
        }
    }

    /// Releases the request's own savepoint, and the locks that it needed only temporarily.
    fn end_request(&mut self) {
        self.copy_stream = None;
        let Some(request) = self.current_request.take() else { return };
        self.drawn_serials.clear();
        let locks = &mut self.run.overlay().locks;
        if locks.has_only_locked_tables() {
            self.is_snapshot_fixed = request.was_snapshot_fixed;
        }
        if let Some(draws) = &mut self.script_draws {
            draws.take_from(locks);
        }
        locks.end_statement();
        self.savepoints.record_sequences(std::mem::take(&mut locks.sequences.private));
        self.savepoints.release(self.savepoints.depth() - 1);
        self.release_snapshot();
    }

    /// Unpins the snapshot and discards the recorded reads, unless the isolation level needs them.
    fn release_snapshot(&mut self) {
        if !self.is_snapshot_fixed {
            self.locks.unpin_snapshot();
        }
        let keeps_reads = self.is_snapshot_fixed && self.isolation == IsolationLevel::Serializable;
        if !keeps_reads && let Some(state) = &self.run.overlay().detached {
            state.snapshot.take_reads();
        }
    }

    fn measure_memory(&self) -> usize {
        let overlay = &self.run.context.decider.overlay;
        let read_bytes = overlay.detached.as_ref().map_or(0, |it| it.snapshot.measure_reads());
        let parameter_bytes = self.run.connection.parameter_parts.measure_memory();
        overlay.measure_memory()
            + self.run.connection.portals.count_bytes()
            + parameter_bytes
            + self.run.connection.source_parts.measure_memory()
            + self.run.connection.segments.iter().map(|it| it.rows.len()).sum::<usize>()
            + read_bytes
            + self.savepoints.bytes
    }
}
