//! Runs SQL for a caller: on this node if it cannot write, and otherwise on the leader.

mod role_suspensions;
mod sequences;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aerodb_engine::StateView;
use aerodb_engine::credential::Principal;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{SqlState, SystemCatalog};
use aerodb_engine::sql::{
    AdvisoryLockUse, ConnectionRead, HeldAdvisoryLocks, SqlInspection, SqlReadContext,
    SqlReadOutcome, SqlSchema,
};
use aerodb_engine::view::ReadNotifications;
use aerodb_proto as proto;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::audit::{AuditedReader, command_with_audit_entry};
use crate::caller::Caller;
use crate::state::{ApiState, Freshness, FreshnessMode, choose_read_priority};
use aerodb_api_http::error::convert::refusal_problem;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::headers::ReadRevision;
pub use role_suspensions::{RoleDisconnectorCell, RoleSuspension};
pub use sequences::open_leader_sequences;

/// The schema that `/rest/v1` always exposes, and uses unless a request selects another one.
pub const EXPOSED_SCHEMA: &str = "public";
/// Makes the leader assign a transaction ID.
pub const TRANSACTION_ID_QUERY: &str = "select pg_catalog.txid_current() as id";

/// How often a read that waits for an advisory lock asks the leader.
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Adds the relations about connections, such as `pg_stat_activity`, to an operator's queries.
pub trait CatalogExtension: Send + Sync {
    /// Extends the catalog of one request. It runs on a query thread.
    fn extend(
        &self,
        state: &ApiState,
        caller: &Caller,
        inner: Arc<dyn SystemCatalog>,
    ) -> Arc<dyn SystemCatalog>;
}

/// Holds the node's [`CatalogExtension`], as the state of a service.
pub type CatalogExtensionCell = OnceLock<Box<dyn CatalogExtension>>;

/// A call or statements, and how to run them.
pub struct SqlRequest {
    /// What to run.
    pub sql: proto::RunSql,
    /// Whether it may write.
    pub mode: SqlMode,
    /// The consistency of SQL that cannot write. Historical reads are not supported.
    pub freshness: Freshness,
    /// The idempotency key of SQL that can write.
    pub idempotency: Option<proto::IdempotencyKey>,
    /// Whether writes fire no triggers. Only operators may request this.
    pub skips_triggers: bool,
    /// The action, target and detail of an audit entry that is committed with the writes.
    pub audit: Option<(&'static str, String, Value)>,
    /// If it is active, SQL that can write is refused in every mode.
    pub inspection: SqlInspection,
}

/// Whether a request accepts SQL that can write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SqlMode {
    /// The call graph determines where the SQL runs.
    Inferred,
    /// SQL that can write is refused with `25006` before it runs.
    ReadOnly,
    /// The API has generated a write, which runs on the leader.
    Writing,
}

/// The results of SQL that succeeded.
pub struct SqlOutcome {
    /// One result for a call, or one for each statement.
    pub results: proto::SqlResults,
    /// The revision that was read or written.
    pub at: ReadRevision,
    /// Whether the leader ran the SQL, so that it may have changed data.
    pub is_write: bool,
}

impl SqlRequest {
    /// A request that may write and otherwise reads linearizably.
    pub fn new(sql: proto::RunSql) -> Self {
        Self {
            sql,
            mode: SqlMode::Inferred,
            freshness: Freshness { mode: FreshnessMode::Linearizable, as_of: None },
            idempotency: None,
            skips_triggers: false,
            audit: None,
            inspection: SqlInspection::default(),
        }
    }
}

/// Runs SQL as one transaction with the rights of `caller`.
///
/// # Errors
/// `sql_error` if the SQL fails; the member `index` is the position of a failed statement.
pub async fn run_sql(
    state: &ApiState,
    caller: &Caller,
    mut request: SqlRequest,
) -> Result<SqlOutcome, Problem> {
    if request.freshness.as_of.is_some() {
        let message = "SQL reads only current data; remove the header";
        return Err(Problem::header("Aerodb-As-Of", message));
    }
    if request.inspection.is_active() {
        request.mode = SqlMode::ReadOnly;
    }
    if request.mode == SqlMode::Writing {
        return submit_to_leader(state, caller, request).await;
    }
    if let Some(call) = &request.sql.call {
        caller.meter().count_rpc(&call.name)?;
        // The leader resolves the call again, so a write need not wait for a current view.
        if request.mode == SqlMode::Inferred && needs_leader(state, caller, &request.sql)? {
            return submit_to_leader(state, caller, request).await;
        }
    }
    let (mut view, age) = state.read(caller, request.freshness.consistency()).await?;
    let mut at = ReadRevision {
        revision: view.revision(),
        age: request.freshness.shows_age().then_some(age),
    };
    // A stale read must work without a leader.
    if !matches!(request.freshness.mode, FreshnessMode::Stale { .. }) {
        request.inspection.sequences = Some(open_leader_sequences(state, Some(caller)));
    }
    let mut sql = Arc::new(std::mem::take(&mut request.sql));
    let budgets = state.front().budgets();
    // Set once the read has been given the locks of connections.
    let mut lock_deadline: Option<Instant> = None;
    let mut listed_locks: Option<Vec<proto::ConnectionLock>> = None;
    while let Some(outcome) = run_on_view(state, caller, &view, &sql, &request.inspection).await? {
        if !outcome.locked_collections.is_empty() {
            if listed_locks.is_none() {
                let timeout = state.options().read_timeout;
                listed_locks = Some(Box::pin(state.handle().list_locks(timeout)).await?);
                // The snapshot must include what earlier holders of the locks have committed.
                (view, _) =
                    Box::pin(state.read(caller, aerodb_raft::ReadConsistency::Linearizable))
                        .await?;
                if view.revision() != at.revision {
                    at.revision = view.revision();
                    continue;
                }
            }
            if outcome.can_conflict_with(listed_locks.as_deref().unwrap_or_default()) {
                if request.mode == SqlMode::ReadOnly || is_read_only(caller) {
                    return Err(refuse_lock());
                }
                // Only the leader knows which rows are locked.
                break;
            }
        }
        let needs_locks = match outcome.lock_use {
            AdvisoryLockUse::Unused => false,
            AdvisoryLockUse::Tested => lock_deadline.is_none(),
            AdvisoryLockUse::Blocked(..) => true,
        };
        if needs_locks {
            let deadline =
                *lock_deadline.get_or_insert(Instant::now() + state.options().read_timeout);
            let held = Box::pin(wait_for_locks(state, outcome.lock_use, deadline)).await?;
            // The snapshot must include what earlier holders of the locks have committed.
            (view, _) =
                Box::pin(state.read(caller, aerodb_raft::ReadConsistency::Linearizable)).await?;
            if held != request.inspection.held_locks || view.revision() != at.revision {
                request.inspection.held_locks = held;
                at.revision = view.revision();
                continue;
            }
        }
        if outcome.needs_transaction_id {
            let id = Box::pin(allocate_transaction_id(state, caller)).await?;
            Arc::make_mut(&mut sql).transaction_id = Some(id);
            continue;
        }
        let results =
            outcome.result.map_err(|refusal| refusal_problem(refusal, view.revision()))?;
        let bytes = results.results.iter().map(|result| result.json.len()).sum();
        // A large result is computed again if it has to wait for a build slot.
        if let Some(results) = budgets.admit_read(results, bytes).await? {
            budgets.reserve_response(bytes).await?;
            if let Some(statement) = outcome.notifying_statement
                && !request.inspection.is_active()
            {
                let statements = vec![statement];
                let sql = proto::RunSql { statements, is_generated: true, ..Default::default() };
                let sending =
                    SqlRequest { idempotency: request.idempotency, ..SqlRequest::new(sql) };
                Box::pin(submit_to_leader(state, caller, sending)).await?;
            }
            return Ok(SqlOutcome { results, at, is_write: false });
        }
    }
    if request.mode == SqlMode::ReadOnly {
        return Err(refuse_write(&sql));
    }
    submit_to_leader(state, caller, SqlRequest { sql: Arc::unwrap_or_clone(sql), ..request }).await
}

/// Sends what policies have passed to `pg_notify` during a read of files or changes.
///
/// # Errors
/// If the notifications are too large, or the leader does not store them.
pub async fn send_read_notifications(
    state: &ApiState,
    caller: &Caller,
    notifications: &ReadNotifications,
) -> Result<(), Problem> {
    let taken = notifications.take_statement();
    let taken = taken.map_err(|error| Problem::new(Code::TooLarge, error.message.clone()))?;
    let Some(statement) = taken else { return Ok(()) };
    let statements = vec![statement];
    let sql = proto::RunSql { statements, is_generated: true, ..Default::default() };
    Box::pin(submit_to_leader(state, caller, SqlRequest::new(sql))).await.map(drop)
}

/// Lists the advisory locks of connections, once the one that has blocked a read is free.
async fn wait_for_locks(
    state: &ApiState,
    lock_use: AdvisoryLockUse,
    deadline: Instant,
) -> Result<HeldAdvisoryLocks, Problem> {
    let fail = |code: SqlState, message: &str| -> Problem {
        let sqlstate = code.as_str().to_owned();
        proto::SqlFailure { sqlstate, message: message.to_owned(), ..Default::default() }.into()
    };
    while Instant::now() < deadline {
        let listed = state.handle().list_advisory_locks(state.options().read_timeout).await?;
        let Some(held) = listed else {
            let message = "connections hold too many advisory locks for a read to test one";
            return Err(fail(sqlstate::OUT_OF_MEMORY, message));
        };
        match lock_use {
            AdvisoryLockUse::Blocked(key, mode) if !held.is_free(key, mode) => {
                sleep(LOCK_POLL_INTERVAL).await;
            }
            _ => return Ok(held),
        }
    }
    Err(fail(sqlstate::LOCK_NOT_AVAILABLE, "canceling statement due to lock timeout"))
}

/// Whether the function that `sql` calls can write or use advisory locks. A read-only caller tests
/// its locks on this node instead.
fn needs_leader(state: &ApiState, caller: &Caller, sql: &proto::RunSql) -> Result<bool, Problem> {
    let view = state.local()?;
    let schema = view.sql_schema();
    if schema.can_write(sql) == Ok(true) {
        return Ok(true);
    }
    let found = sql.call.as_ref().and_then(|call| schema.find_function(call).ok());
    let uses_locks = sql.returned_rows.is_empty()
        && found.is_some_and(|(function, _)| schema.catalog().can_use_advisory_locks(function));
    Ok(uses_locks && !is_read_only(caller))
}

fn is_read_only(caller: &Caller) -> bool {
    caller.is_read_only_key() || (caller.is_operator_account() && !caller.is_developer())
}

/// Runs a statement for a service, with the owner's rights: on this node if it cannot write, and
/// otherwise on the leader, where it shares the budget of scheduled jobs.
///
/// # Errors
/// `sql_error` if the statement fails.
pub async fn run_as_owner(
    state: &ApiState,
    statement: String,
) -> Result<proto::SqlResults, Problem> {
    let view = state.fresh(aerodb_raft::ReadConsistency::Linearizable).await?.view;
    let (now_ms, revision) = (state.now_ms(), view.revision());
    let sql = proto::RunSql { statements: vec![statement], ..Default::default() };
    let read = sql.clone();
    let sequences = Some(open_leader_sequences(state, None));
    let inspection = SqlInspection { sequences, ..SqlInspection::default() };
    let run = move |is_cancelled: &(dyn Fn() -> bool + Sync)| {
        if view.sql_schema().can_write(&read) == Ok(true) {
            return Ok(None);
        }
        let who = Principal::Service;
        let context = SqlReadContext { who: &who, now_ms, seed: rand::random(), is_cancelled };
        view.inspect_sql(&read, &context, &inspection).map(Some)
    };
    if let Some(outcome) = state.blocking_of(None, run).await?
        && outcome.notifying_statement.is_none()
        && outcome.lock_use == AdvisoryLockUse::Unused
        && outcome.locked_collections.is_empty()
        && !outcome.needs_transaction_id
    {
        return outcome.result.map_err(|refusal| refusal_problem(refusal, revision));
    }
    submit_as_owner(state, sql).await
}

async fn submit_as_owner(
    state: &ApiState,
    sql: proto::RunSql,
) -> Result<proto::SqlResults, Problem> {
    state.acquire_write()?;
    match state.run_cron_job(sql, SystemWrite::new()).await?.result {
        Some(proto::outcome::Result::Sql(results)) => Ok(results),
        other => Err(Problem::internal(format!("unexpected result for SQL: {other:?}"))),
    }
}

/// Obtains a value of `txid_current()` from the leader, for a transaction that only reads.
///
/// # Errors
/// If the leader is unavailable.
pub async fn allocate_transaction_id(state: &ApiState, caller: &Caller) -> Result<i64, Problem> {
    let statements = vec![TRANSACTION_ID_QUERY.to_owned()];
    let sql = proto::RunSql { statements, is_generated: true, ..Default::default() };
    // The leader accepts no command from a read-only caller. Others use their own budget.
    let results = if is_read_only(caller) {
        submit_as_owner(state, sql).await?
    } else {
        submit_to_leader(state, caller, SqlRequest::new(sql)).await?.results
    };
    let rows =
        results.results.first().and_then(|it| serde_json::from_slice::<Value>(&it.json).ok());
    let id = rows.and_then(|rows| rows[0]["id"].as_i64());
    id.ok_or_else(|| Problem::internal("the leader has returned no transaction ID"))
}

/// Runs the SQL on a query thread. Returns `None` without running it if it can write.
async fn run_on_view(
    state: &ApiState,
    caller: &Caller,
    view: &Arc<StateView>,
    sql: &Arc<proto::RunSql>,
    inspection: &SqlInspection,
) -> Result<Option<SqlReadOutcome>, Problem> {
    let who = caller.who(view)?;
    let now_ms = state.now_ms();
    let (view, sql, inspection) = (view.clone(), sql.clone(), inspection.clone());
    let is_script = sql.call.is_none() && !sql.is_generated;
    let operator = is_script.then(|| (state.clone(), caller.clone()));
    let run = move |is_cancelled: &(dyn Fn() -> bool + Sync)| {
        // `can_write` parses the statements, so it belongs on the query thread too. SQL that does
        // not parse is run anyway, to report the error with the position of its statement.
        if view.sql_schema().can_write(&sql) == Ok(true) {
            return Ok(None);
        }
        choose_read_priority(&view.choose_read_limits(&who));
        let context = SqlReadContext { who: &who, now_ms, seed: rand::random(), is_cancelled };
        let Some((state, caller)) = &operator else {
            return view.inspect_sql(&sql, &context, &inspection).map(Some);
        };
        let extension = state.service::<CatalogExtensionCell>();
        let extend = |inner: Arc<dyn SystemCatalog>| match extension.get() {
            Some(extension) => extension.extend(state, caller, inner),
            None => inner,
        };
        let mut read = ConnectionRead {
            sink: None,
            prepared: None,
            wrap_catalog: &extend,
            sleeper: None,
            audited: Vec::new(),
        };
        view.stream_sql(&sql, &context, &inspection, Some(&mut read)).map(Some)
    };
    let Some(outcome) = state.blocking_of(Some(caller), run).await? else { return Ok(None) };
    note_audited_reads(state, caller, &outcome);
    Ok(Some(outcome))
}

/// Records the reads of collections whose reads are audited.
pub fn note_audited_reads(state: &ApiState, caller: &Caller, outcome: &SqlReadOutcome) {
    note_collection_reads(state, caller, &outcome.audited);
}

/// Records that SQL has read `collections`, if their reads are audited.
pub fn note_collection_reads(
    state: &ApiState,
    caller: &Caller,
    collections: &[Arc<proto::Collection>],
) {
    for reader in collections.iter().filter_map(|read| AuditedReader::of(caller, read)) {
        reader.note_sql(state);
    }
}

/// The results of SQL that the leader has run for a connection.
///
/// # Errors
/// The leader's refusal. The audited reads that preceded it are recorded.
pub fn read_sql_outcome(
    state: &ApiState,
    caller: &Caller,
    outcome: proto::Outcome,
) -> Result<proto::SqlResults, Problem> {
    match outcome.result {
        Some(proto::outcome::Result::Sql(results)) => {
            // The transaction may never commit.
            AuditedReader::note_uncommitted_sql(state, Some(caller), &results.audited_collections);
            Ok(results)
        }
        Some(proto::outcome::Result::Refusal(refusal)) => {
            Err(state.report_refusal(Some(caller), refusal, outcome.revision))
        }
        None => Ok(proto::SqlResults::default()),
        Some(_) => Err(Problem::internal("the leader has returned no SQL results")),
    }
}

async fn submit_to_leader(
    state: &ApiState,
    caller: &Caller,
    request: SqlRequest,
) -> Result<SqlOutcome, Problem> {
    state.acquire_write()?;
    let SqlRequest { sql, idempotency, skips_triggers, audit, .. } = request;
    let op = Some(proto::command::Op::RunSql(sql));
    let mut command = proto::Command { idempotency, skips_triggers, op, ..Default::default() };
    if let Some((action, target, detail)) = audit {
        command = command_with_audit_entry(command, caller, action, &target, detail)?;
    }
    let outcome = state.submit(caller, command).await?;
    match outcome.result {
        Some(proto::outcome::Result::Sql(results)) => {
            Ok(SqlOutcome { results, at: ReadRevision::revision(outcome.revision), is_write: true })
        }
        other => Err(Problem::internal(format!("unexpected result for SQL: {other:?}"))),
    }
}

fn refuse_lock() -> Problem {
    let failure = proto::SqlFailure {
        sqlstate: sqlstate::READ_ONLY_SQL_TRANSACTION.as_str().to_owned(),
        message: "cannot execute a locking statement in a read-only transaction".to_owned(),
        hint: "Remove FOR UPDATE or LOCK, or send a request that may write.".to_owned(),
        ..Default::default()
    };
    failure.into()
}

fn refuse_write(sql: &proto::RunSql) -> Problem {
    let (message, hint) = match &sql.call {
        Some(call) => (
            format!("cannot execute function {} in a read-only transaction", call.name),
            "The function can write. Call it with POST.",
        ),
        None => (
            "cannot execute a statement that can write in a read-only transaction".to_owned(),
            "Remove the writes, or send the request without read_only.",
        ),
    };
    let sqlstate = "25006".to_owned();
    proto::SqlFailure { sqlstate, message, hint: hint.to_owned(), ..Default::default() }.into()
}

/// Waits until this node has the leader's definitions.
///
/// # Errors
/// If the leader cannot be reached.
pub async fn wait_for_definitions(state: &ApiState) -> Result<(), Problem> {
    Box::pin(state.fresh(aerodb_raft::ReadConsistency::Linearizable)).await?;
    Ok(())
}

/// Whether `rpc(name)` calls a SQL function, once this node has caught up with the leader.
pub async fn has_function_now(state: &ApiState, name: &str) -> bool {
    let current = state.fresh(aerodb_raft::ReadConsistency::Linearizable).await;
    current.is_ok_and(|current| current.view.sql_schema().has_function(EXPOSED_SCHEMA, name))
}

/// Refuses `name` for a new stored query if `rpc(name)` calls a SQL function.
///
/// # Errors
/// If a SQL function has the name.
pub fn check_rpc_name(schema: &SqlSchema, name: &str) -> Result<(), Problem> {
    if schema.has_function(EXPOSED_SCHEMA, name) {
        let message = format!(
            "the SQL function {EXPOSED_SCHEMA}.{name} has this name; drop it or choose another name"
        );
        return Err(Problem::parameter("name", message));
    }
    Ok(())
}
