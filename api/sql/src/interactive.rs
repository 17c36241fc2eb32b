//! Runs the planned steps of an HTTP request (catalog changes and data statements) in an open
//! transaction on the leader, as a PostgreSQL connection would. Unlike a single command, such a
//! transaction has no limit on its duration or on the rows that it writes. It is rolled back if the
//! request is dropped.
//!
//! The client sees no result before the commit, so the transaction is retried automatically after a
//! failover, a deadlock or a serialization failure.

use std::sync::Arc;

use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_proto as proto;
use aerodb_raft::{LeaderConnection, ReadConsistency, StatementControl, TransactionError};
use aerodb_telemetry::stages::RequestStage;
use proto::transaction_step::Action;
use proto::{IsolationLevel, SqlTransactionMode};

use super::errors::has_sqlstate;
use super::retries::RETRY_STEP;
use super::spool::RecordSpool;
use super::transaction::PlannedTransaction;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::sql::{ListedScript, read_sql_outcome};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::route::begin_stage;
use aerodb_api_http::{budget, panics};

const ATTEMPTS_MAX: u32 = 8;

/// Why an attempt has not succeeded.
enum AttemptFailure {
    /// A statement or the commit has failed, or the plan could not be read.
    Refused(Problem),
    /// The transaction was interrupted, for example by a failover or a lock timeout.
    Interrupted(TransactionError),
}

/// Commits `transaction` together with `record`, such as its audit entry, and returns the revision
/// and the results. Fails with `Code::Conflict` if the catalog has changed, in which case the
/// caller must plan the steps again.
pub(super) async fn commit_steps(
    state: &ApiState,
    caller: &Caller,
    transaction: &mut PlannedTransaction,
    record: proto::SystemWrite,
) -> Result<(u64, proto::SqlResults), Problem> {
    budget::note_write();
    transaction.operation.set_mode(SqlTransactionMode::Script);
    let listed = ListedScript::register(state, &transaction.operation)?;
    let mut attempts = 0;
    loop {
        attempts += 1;
        let mut leader = state.handle().open_script_connection(listed.process_id);
        let result = run_attempt(state, caller, &mut leader, transaction, &record, &listed).await;
        // Release the locks and roll back anything uncommitted before responding, so that the
        // caller's next request does not wait for them.
        panics::of_cluster(leader.release_session_locks()).await;
        let problem = match result {
            Ok(committed) => return Ok(committed),
            Err(AttemptFailure::Refused(problem)) if is_contention(&problem) => {
                let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
                if !view.has_definitions_of(transaction.operation.catalog_revision) {
                    let detail =
                        "the catalog changed while the transaction was planned: retry the request";
                    return Err(Problem::new(Code::Conflict, detail));
                }
                // Retry with table locks, so that the same writers cannot cause another conflict.
                transaction.operation.set_mode(SqlTransactionMode::LockingScript);
                problem
            }
            Err(AttemptFailure::Refused(problem)) => return Err(problem),
            Err(AttemptFailure::Interrupted(
                error @ (TransactionError::Lost | TransactionError::LocksLost),
            )) => convert_interruption(error),
            Err(AttemptFailure::Interrupted(error)) => return Err(convert_interruption(error)),
        };
        if attempts == ATTEMPTS_MAX {
            return Err(problem);
        }
        tokio::time::sleep(RETRY_STEP * (attempts - 1)).await;
    }
}

/// Runs the transaction once on `leader`: first the earlier parts of a large script, then its
/// remaining steps, and then the commit. Returns the revision and the results.
async fn run_attempt(
    state: &ApiState,
    caller: &Caller,
    leader: &mut LeaderConnection,
    transaction: &PlannedTransaction,
    record: &proto::SystemWrite,
    listed: &ListedScript,
) -> Result<(u64, proto::SqlResults), AttemptFailure> {
    let PlannedTransaction { operation, earlier_parts, key, .. } = transaction;
    let stage = begin_stage(RequestStage::Write);
    // A locking script blocks the writers of every table that it reads. Its snapshot therefore
    // stays current, and its reads do not need the validation of `Serializable`.
    let isolation = if operation.mode() == SqlTransactionMode::LockingScript {
        IsolationLevel::ReadCommitted
    } else {
        IsolationLevel::Serializable
    };
    // Limit each lock wait, because other writers queue behind DDL that waits for a lock.
    let lock_timeout = transaction.lock_timeout.or(Some(state.live_limits().request_time_max()));
    let cancel = listed.cancel.clone();
    let control = StatementControl { cancel, lock_timeout, ..StatementControl::default() };
    let build_step = |operation: proto::SqlTransaction| proto::TransactionStep {
        caller: Some(caller.identity()),
        action: Some(Action::Define(operation)),
        ..Default::default()
    };
    for index in 0..earlier_parts.count() {
        let mut part = read_part(earlier_parts, index).await.map_err(AttemptFailure::Refused)?;
        let step = build_step(proto::SqlTransaction {
            steps: std::mem::take(&mut part.operation.steps),
            time_zone: operation.time_zone.clone(),
            settings: operation.settings.clone(),
            stored_results: None,
            ..*operation
        });
        let outcome = panics::of_cluster(leader.step(step, isolation, &control)).await;
        read_sql_outcome(state, caller, outcome.map_err(AttemptFailure::Interrupted)?)
            .map_err(|problem| AttemptFailure::Refused(part.explain_refusal(problem)))?;
    }
    let step = build_step(operation.clone());
    let outcome = panics::of_cluster(leader.step(step, isolation, &control)).await;
    let outcome = outcome.map_err(AttemptFailure::Interrupted)?;
    let results = read_sql_outcome(state, caller, outcome).map_err(AttemptFailure::Refused)?;

    let command = proto::Command {
        caller: Some(caller.identity()),
        audit: Some(record.clone()),
        idempotency: key.clone(),
        snapshot_first: true,
        request_id: panics::request_id().unwrap_or_default(),
        traceparent: stage.traceparent(),
        ..Default::default()
    };
    let outcome = panics::of_cluster(leader.commit(command, &control)).await;
    let outcome = outcome.map_err(AttemptFailure::Interrupted)?;
    let revision = outcome.revision;
    let stored = read_sql_outcome(state, caller, outcome).map_err(AttemptFailure::Refused)?;
    // With an idempotency key, return the results that are stored with the commit. They are those
    // of another request if that one has committed first under the same key.
    Ok((revision, if key.is_some() { stored } else { results }))
}

/// Reads one of the planned parts that a large script has set aside, on a blocking thread.
async fn read_part(parts: &Arc<RecordSpool>, index: usize) -> Result<PlannedTransaction, Problem> {
    let parts = parts.clone();
    let read = move || PlannedTransaction::decode_part(&parts.read(index)?);
    panics::spawn_blocking(read).await.map_err(Problem::from_join_error)?
}

pub(super) fn is_contention(problem: &Problem) -> bool {
    has_sqlstate(problem, sqlstate::SERIALIZATION_FAILURE)
        || has_sqlstate(problem, sqlstate::DEADLOCK_DETECTED)
}

/// Converts `error` to a problem whose HTTP status tells clients whether they can retry.
fn convert_interruption(error: TransactionError) -> Problem {
    let message = error.to_string();
    let sqlstate = error.sqlstate().to_string();
    match error {
        TransactionError::Unavailable(cause) => Problem::from(cause),
        TransactionError::OutcomeUnknown => Problem::from(aerodb_raft::Error::OutcomeUnknown),
        TransactionError::Lost | TransactionError::LocksLost => {
            Problem::from(aerodb_raft::Error::NoLeader)
        }
        TransactionError::TooManyTransactions => Problem::new(Code::Overloaded, message),
        TransactionError::LockTimeout => Problem::new(Code::RateLimited, message.clone())
            .with_sql(proto::SqlFailure { sqlstate, message, ..Default::default() }),
        _ => Problem::from(proto::SqlFailure { sqlstate, message, ..Default::default() }),
    }
}
