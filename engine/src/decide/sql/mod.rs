//! SQL that can write. It runs while a command is decided, over the overlay, so it is serializable
//! unless it belongs to an interactive transaction, and the log carries only its effects.
//!
//! [`run`] handles explicit function calls and statements. [`native`] passes the rows of *native*
//! writes, which come from the document API, to the same interpreter. It accesses data through an
//! [`OverlayHost`].
//!
//! The interpreter counts work units, which three mechanisms limit:
//!
//! - `CommandBudget` limits all SQL of one command.
//! - The command's `WorkMeter` limits all of its work, including SQL.
//! - The caller's *share*, a token bucket, limits its SQL work units across commands.

mod assumed_callers;
mod auth_role;
mod host;
mod keys;
mod loads;
mod locking;
pub(super) mod native;
mod nul_characters;
mod partitions;
mod rows;
mod sequence_scope;
mod sequences;
mod services;
mod shares;
pub(super) mod source;
mod staging;
mod statistics;
mod steps;

use std::cell::{Cell, LazyCell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use aerodb_proto as proto;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    ErrorKind, SessionState, SqlCaller, SqlError, SqlLimits, SqlResult, SqlSession, contain_panics,
};
use proto::command::Op;
use proto::effect::Kind;
use proto::{Command, Effect, RunSql, outcome};

use super::base::OperationDecision;
use super::base::error::DecideError;
use super::commands::system;
use super::write::audit::DocumentReads;
use super::write::writer::OverlayWriter;
use crate::catalog::credential::{AccessOperation, Principal};
use crate::catalog::sql::SqlSchema;
use crate::query::predicates::{PolicyMessages, PolicySession, read_zone};
use crate::query::sql::{
    NoticeLog, SqlOutput, SqlRandom, SqlTrace, attach_lasting_changes, execute_with_state,
    run_traced, trace_session,
};
use assumed_callers::{ASSUMED_CALLERS_MAX, AssumedCallers};
use host::OverlayHost;
pub(super) use keys::deferred::{DeferredChecks, DeferredSavepoint};
pub use services::outbox::{SQL_BROADCAST_JOB, SQL_HTTP_JOB, SQL_OUTBOX};
pub(super) use shares::rate_limit_key;
use shares::{CommandBudget, SqlShares};
pub(super) use steps::{StatementSteps, run_interactive, run_last_step};

/// One SQL work unit takes as long as this many units of the command's `WorkMeter`.
const WORK_UNITS_PER_SQL_UNIT: u64 = 12;
/// What a request may spend on the triggers of one row, in work units of the `WorkMeter`.
pub(super) const TRIGGER_ROW_WORK_UNITS: u64 = shares::ROW_UNITS * WORK_UNITS_PER_SQL_UNIT;

type LazyRandom = LazyCell<RefCell<SqlRandom>, Box<dyn FnOnce() -> RefCell<SqlRandom> + Send>>;

/// The state shared by all SQL that one command runs. Only `random` and `shares` outlast the
/// command.
#[derive(Default)]
pub(super) struct OverlaySql {
    /// The random number generator, derived from the leader's secret and a counter.
    random: Option<LazyRandom>,
    shares: SqlShares,
    budget: CommandBudget,
    /// Measurements for the query statistics, if those are enabled.
    trace: Option<Box<SqlTrace>>,
    /// The command migrates or restores data, so no trigger fires.
    pub(super) skips_triggers: bool,
    /// The running statements were generated to rewrite or validate rows for a definition.
    is_internal_step: bool,
    /// The command has updated or deleted a row that contains a NUL character.
    has_changed_row_with_nul: bool,
    /// The settings that describe the HTTP request of the command, if its route has them.
    pub(super) request_settings: Option<BTreeMap<String, String>>,
    pub(super) policy_session: PolicySession,
    pub(super) policy_messages: RefCell<PolicyMessages>,
    pub(super) native: native::NativeState,
    pub(super) deferred: DeferredChecks,
    /// Kept once a cursor has run side effects ahead of its fetches.
    pub(super) accesses: Option<aerodb_sql::AccessCounts>,
    /// The caller as SQL sees it.
    caller: OnceCell<SqlCaller>,
    /// The collections in which SQL inserted or updated rows, for their quotas.
    written_collections: BTreeSet<u32>,
    /// What SQL has read in collections that audit reads, by their names.
    pub(super) audited_reads: BTreeMap<String, DocumentReads>,
    /// The ID of the partition whose row was last written or found by its ID.
    pub(in crate::decide) recent_partition: std::cell::Cell<u32>,
    /// The users that SQL has created or deleted, or whose credentials it has changed.
    pub(super) audited_users: BTreeSet<String>,
    /// The last value of `clock_timestamp()`, including those of earlier commands.
    clock_micros: i64,
    /// The value of `txid_current()`, once SQL has asked for it. No savepoint resets this.
    transaction_id: Option<i64>,
    /// The revision from which a detached run derives `ctid`, once SQL has asked for it.
    expected_revision: Option<u64>,
    /// The HTTP requests that were queued.
    request_count: usize,
    /// The command has encrypted or decrypted a Vault secret. No savepoint resets this.
    has_secrets: Cell<bool>,
    /// The effects that create the system collections that the command is the first to use.
    catalog_effects: Vec<Effect>,
}

impl OverlaySql {
    pub(super) fn set_secret_source(&mut self, draw: impl FnOnce() -> [u8; 32] + Send + 'static) {
        self.random = Some(LazyCell::new(Box::new(|| RefCell::new(SqlRandom::new(draw())))));
    }

    pub(super) fn begin_command(&mut self, command: &Command) {
        // The other fields need a reset only if the previous command ran SQL.
        if self.budget.is_used() {
            let (random, shares) = (self.random.take(), std::mem::take(&mut self.shares));
            *self = Self { random, shares, clock_micros: self.clock_micros, ..Self::default() };
        }
        self.native = native::NativeState::default();
        self.budget.rows = 0;
        self.transaction_id = None;
        self.expected_revision = None;
        self.has_secrets.set(false);
        self.skips_triggers = command.skips_triggers;
        self.request_settings = match &command.op {
            Some(Op::RunSql(run)) => Some(run.settings.clone()),
            Some(Op::ApplyMigration(_) | Op::SqlTransaction(_)) => Some(BTreeMap::new()),
            _ => (!command.request_settings.is_empty()).then(|| command.request_settings.clone()),
        };
        self.policy_session = PolicySession::begin(None);
        self.policy_session.zone = read_zone(&command.request_settings);
        self.policy_messages = RefCell::default();
        // Exempt expiry from throttling. The leader already paces it, and a refusal would leave
        // expired documents in place.
        self.budget.is_exempt = matches!(command.op, Some(Op::Expire(_)));
    }

    /// Gives the next request of an interactive transaction a full budget and the current time.
    pub(super) fn begin_request(&mut self, now_ms: u64) {
        self.shares = SqlShares::default();
        self.budget = CommandBudget::default();
        // This marks the state as used, so that the command after the commit resets it.
        self.budget.begin_run(&self.shares, "", now_ms);
        self.clock_micros = self.clock_micros.max(now_ms.cast_signed().saturating_mul(1_000));
        self.request_settings = Some(BTreeMap::new());
        self.policy_messages = RefCell::default();
        self.native = native::NativeState::default();
        self.skips_triggers = false;
        self.caller.take();
        self.trace = None;
        self.catalog_effects.clear();
    }

    /// Takes over the state of a command that ran on the worker thread (a detached run), in order
    /// to commit it.
    pub(super) fn adopt(&mut self, run: Self) {
        let (random, shares) = (self.random.take(), std::mem::take(&mut self.shares));
        let clock_micros = self.clock_micros.max(run.clock_micros);
        *self =
            Self { random, shares, clock_micros, catalog_effects: Vec::new(), trace: None, ..run };
    }

    pub(super) fn take_written_collections(&mut self) -> BTreeSet<u32> {
        std::mem::take(&mut self.written_collections)
    }

    /// Adds the creation of system collections to `decision`, ahead of their documents.
    pub(super) fn add_catalog_effects(&mut self, decision: OperationDecision) -> OperationDecision {
        if self.catalog_effects.is_empty() {
            return decision;
        }
        let (mut effects, result) = match decision {
            OperationDecision::Change { effects, result }
            | OperationDecision::Internal { effects, result } => (effects, result),
            OperationDecision::Noop { result, .. } => (Vec::new(), result),
        };
        // Apply requires collections to be created in the order of their IDs.
        let find_id = |effect: &Effect| match &effect.kind {
            Some(Kind::CreateCollection(collection)) => Some(collection.id),
            _ => None,
        };
        for effect in self.catalog_effects.drain(..) {
            let is_earlier =
                |other: &Effect| find_id(other).is_some_and(|id| Some(id) < find_id(&effect));
            let at = effects.iter().rposition(is_earlier).map_or(0, |at| at + 1);
            effects.insert(at, effect);
        }
        OperationDecision::Change { effects, result }
    }
}

/// Runs one session outside a SQL request. If it fails, the command must be refused or rolled back.
fn with_session<T>(
    writer: &mut OverlayWriter<'_>,
    run: impl FnOnce(&mut SqlSession<'_>) -> SqlResult<T>,
) -> Result<T, DecideError> {
    with_host(writer, None, |schema, host, limits| {
        let mut session = SqlSession::new(schema.catalog(), host, limits);
        let result = run(&mut session);
        trace_session(session.meter());
        (result, session.meter().units())
    })
}

/// Calls `run` with a host and the remaining SQL budget, and turns panics into errors. The work
/// units that `run` returns are charged to the command's work meter and to the caller's token
/// bucket. `request` is `None` for the SQL of native writes.
fn with_host<'w, T>(
    writer: &mut OverlayWriter<'w>,
    request: Option<&RunSql>,
    run: impl FnOnce(&SqlSchema, &mut OverlayHost<'_, 'w>, SqlLimits) -> (SqlResult<T>, u64),
) -> Result<T, DecideError> {
    let caller = shares::rate_limit_key(writer.principal, writer.caller, request.is_some());
    let now_ms = writer.stamp.time_ms;
    let detached_limits = writer.overlay.detached.as_ref().map(|state| state.sql_limits);
    let OverlaySql { shares, budget, .. } = &mut writer.overlay.sql;
    budget.detached_limits = detached_limits;
    let steps_max = budget.begin_run(shares, caller, now_ms);
    let earlier_budget = budget.steps_max();
    let steps_max = steps_max.min(writer.meter.remaining() / WORK_UNITS_PER_SQL_UNIT);
    let limits = SqlLimits { steps_max, ..budget.limits() };
    let schema = writer.overlay.catalog().sql().clone();
    let (statement_start, guard) = (writer.overlay.statement_start(), writer.guard);
    let earlier_trace = writer.overlay.sql.trace.take();
    let mut trace =
        earlier_trace.or_else(|| writer.overlay.index_usage().sql_observer().map(SqlTrace::begin));
    // The policies of a function's owner can read settings even if none apply to the caller.
    let _settings = crate::catalog::policy::SettingScope::ensure();
    let mut host = OverlayHost::new(writer, &schema, request);
    let (result, units) =
        run_traced(&mut trace, || contain_panics(|| Ok(run(&schema, &mut host, limits))))
            .unwrap_or_else(|panic| (Err(panic), steps_max));
    let failure = result.as_ref().err().map(|error| error.kind);
    let mut result = host.finish(result);
    writer.overlay.sql.trace = trace;
    if let Err(DecideError::Refused(proto::Refusal { sql: Some(sql), .. })) = &mut result {
        sql.may_quote_secret = writer.overlay.sql.has_secrets.get();
        sql.audited_collections = writer.overlay.sql.audited_reads.keys().cloned().collect();
    }
    if failure == Some(ErrorKind::Panic) {
        // The panic may have skipped the code that restores these.
        writer.guard = guard;
        writer.overlay.resume_statement(statement_start);
        writer.overlay.replace_earlier_view(None);
        writer.overlay.forget_changed_keys();
    }
    if let Err(DecideError::Failed(error)) = result {
        return Err(error.into());
    }
    // Scans and written rows may have raised the limit while the SQL ran.
    let steps_max = steps_max + writer.overlay.sql.budget.steps_max() - earlier_budget;
    // Charge at most the limit, plus one work unit to record that it was exceeded. The interpreter
    // can report more, for parsing or for work that the limit prevented.
    let units = units.min(steps_max + u64::from(failure == Some(ErrorKind::Limit)));
    // If this exceeds the command's work meter, return before the caller's share is charged. The
    // command is decided again with a larger budget, and is charged then.
    let spent =
        writer.meter.spend(usize::try_from(units * WORK_UNITS_PER_SQL_UNIT).unwrap_or(usize::MAX));
    // A detached run is not retried with a larger budget, so keep its SQL error, which says what
    // exceeded the limit.
    if detached_limits.is_none() || result.is_ok() {
        spent?;
    }
    let OverlaySql { shares, budget, .. } = &mut writer.overlay.sql;
    match budget.charge(shares, caller, units, now_ms) {
        Some(throttled) => Err(throttled.into()),
        None => result,
    }
}

/// Stages `write`, and returns the effects that create its collections.
fn stage_system_write(
    writer: &mut OverlayWriter<'_>,
    write: &proto::SystemWrite,
) -> Result<Vec<Effect>, DecideError> {
    let mut effects = Vec::new();
    for declaration in &write.collections {
        effects.extend(system::ensure(writer.overlay, declaration, writer.stamp)?);
    }
    effects.extend(system::stage(writer, write)?);
    Ok(effects)
}

/// Whether `principal` is an operator or a scoped key that cannot write to any table.
fn is_read_only(principal: &Principal, schema: &SqlSchema) -> bool {
    use AccessOperation::{Delete, Insert, Update};
    let can_write =
        |name: &str| [Insert, Update, Delete].into_iter().any(|it| principal.may(it, name));
    !principal.is_bound_by_policies()
        && principal.login_role().is_none()
        && !schema.tables().any(|table| can_write(&table.collection))
}

/// Whether `request` has statements that an owner, a developer or a login role wrote.
fn is_script(request: &RunSql, principal: &Principal) -> bool {
    principal.can_run_transactions() && request.call.is_none() && !request.is_generated
}

/// Stages the writes of `request` and returns its results.
fn run_request(
    writer: &mut OverlayWriter<'_>,
    request: &RunSql,
    principal: &Principal,
    notices: &mut NoticeLog,
    result_bytes_max: usize,
    state: Option<&mut SessionState>,
) -> Result<Vec<proto::SqlResultSet>, DecideError> {
    let mut index = None;
    let mut changes = None;
    writer.overlay.sql.policy_session = PolicySession::begin(Some(request));
    let is_script = is_script(request, principal);
    // Only scripts can `SET ROLE`. Allocate the storage for the callers that they switch to.
    let slots = 0..if is_script { ASSUMED_CALLERS_MAX } else { 0 };
    let callers: Vec<_> = slots.clone().map(|_| OnceCell::new()).collect();
    let guards: Vec<_> = slots.map(|_| OnceCell::new()).collect();
    let assumed = AssumedCallers { original: writer.principal, callers: &callers, guards: &guards };
    let mut inner = OverlayWriter { overlay: &mut *writer.overlay, ..*writer };
    let mut results = with_host(&mut inner, Some(request), |schema, host, limits| {
        host.assumed = is_script.then_some(assumed);
        host.notices = std::mem::take(notices);
        let SqlOutput { result, units, failed_statement, lasting_changes } =
            execute_with_state(schema, host, request, principal, limits, result_bytes_max, state);
        let result = if is_script { host.switch_caller(None).and(result) } else { result };
        *notices = std::mem::take(&mut host.notices);
        index = failed_statement;
        changes = lasting_changes;
        (result, units)
    });
    if let Err(DecideError::Refused(refusal)) = &mut results {
        notices.attach_to(refusal, request);
        // No client sees this refusal, but the changes are needed if the wait for the lock fails.
        if changes.is_some() && writer.overlay.locks.must_stop() {
            refusal.sql.get_or_insert_default();
        }
        attach_lasting_changes(refusal, changes);
    }
    results.map_err(|error| match index {
        Some(index) => error.with_index(index as usize),
        None => error,
    })
}

/// Runs a function call or SQL statements. If they change anything, the audit entry is written in
/// the same command.
pub(super) fn run(
    writer: &mut OverlayWriter<'_>,
    request: &RunSql,
    command: &Command,
) -> Result<OperationDecision, DecideError> {
    let mut effects = Vec::new();
    let principal = match (writer.principal, &command.cron_run) {
        (Some(principal), _) => principal,
        (None, Some(record)) => {
            effects = stage_system_write(writer, record)?;
            &Principal::Service
        }
        (None, None) => {
            return Err(super::base::refusal("forbidden", "SQL cannot run without a caller").into());
        }
    };
    let _settings = is_script(request, principal).then(crate::catalog::policy::SettingScope::begin);
    let mut notices = NoticeLog::default();
    let bytes_max = writer.overlay.result_bytes_max();
    // The writes of a read-only caller are refused below, and must leave no trace in sequences.
    let is_reader = is_read_only(principal, writer.overlay.catalog().sql());
    writer.overlay.locks.sequences.is_transactional |= is_reader;
    let results = run_request(writer, request, principal, &mut notices, bytes_max, None)?;
    if request.connection.is_some() && writer.overlay.staged_count() > 0 {
        writer.overlay.locks.use_unstored_sequences(None);
    }
    writer.stage_used_sequences()?;
    // A detached run stages its sequences only when it commits.
    let has_writes = writer.overlay.staged_count() > 0
        || !writer.overlay.hidden.is_empty()
        || !writer.overlay.locks.sequences.used.is_empty();
    // Refuse any write by a read-only caller here. Table privileges are not enough, because they do
    // not cover sequences and HTTP requests.
    if has_writes && is_reader {
        let message = "a read-only key or operator cannot change sequences or send HTTP requests";
        return Err(native::refuse_sql(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message)));
    }
    if has_writes && let Some(entry) = &command.audit {
        effects.extend(stage_system_write(writer, entry)?);
    }
    // A deferred constraint can still fail the statement, which has then used up its serial values.
    let state = results.last().and_then(|result| result.connection.as_ref()?.state.as_ref());
    let changes = state.filter(|it| !it.serial_values.is_empty()).cloned().map(Box::new);
    // `finish` skips references, which were checked after each statement. Its refusals can be about
    // a row that the caller may not see, so their document ID is removed.
    let results =
        proto::SqlResults { results, notices: notices.into_notices(), ..Default::default() };
    let results = writer.overlay.seal_results(results)?;
    let mut decision = writer.finish(outcome::Result::Sql(results));
    if let Err(DecideError::Refused(refusal)) = &mut decision {
        attach_lasting_changes(refusal, changes);
    }
    Ok(match decision.map_err(|error| error.with_document_id(""))? {
        OperationDecision::Change { effects: documents, result } => {
            effects.extend(documents);
            OperationDecision::Change { effects, result }
        }
        unchanged => unchanged,
    })
}

#[cfg(test)]
mod tests {
    use aerodb_sql::SqlStatement;

    use super::*;
    use crate::base::limits::Limits;
    use crate::base::work::{WORK_UNITS_MAX, WorkMeter};
    use crate::decide::base::CommitStamp;
    use crate::testing::{TestLeader, insert};

    #[test]
    fn a_panic_refuses_the_command_and_the_next_one_succeeds() {
        let mut leader = TestLeader::new();
        let mut writer = OverlayWriter {
            overlay: &mut leader.decider.overlay,
            stamp: CommitStamp { revision: 3, time_ms: leader.clock_ms },
            limits: &Limits::default(),
            meter: &WorkMeter::with_limit(WORK_UNITS_MAX),
            caller: None,
            principal: None,
            guard: None,
            snapshot_first: false,
        };
        let result = with_session::<()>(&mut writer, |session| {
            session.execute(&SqlStatement::parse("insert into c (id) values ('a')")?, &[])?;
            panic!("on purpose")
        });
        let Err(DecideError::Refused(refusal)) = result else { panic!("it was not refused") };
        assert_eq!(refusal.sql.as_ref().unwrap().sqlstate, "XX000", "{refusal:?}");
        leader.decider.refuse(refusal);
        assert!(leader.submit(&insert("c", r#"{"id":"a"}"#)).changed);
    }
}
