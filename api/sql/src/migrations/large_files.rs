//! Applies a migration file that is too large for one request as one transaction, in bounded
//! memory. The client splits it into *parts*, and uploads each as one line of JSON.
//!
//! The parts are first written to a temporary file, so that a slow client holds no locks and a
//! retry needs no new upload. As with a small file, everything is planned before anything runs.

use std::sync::{Arc, Weak};

use aerodb_ddl::MigrationBucket;
use aerodb_engine::StateView;
use aerodb_raft::ReadConsistency;
use axum::body::Body;
use futures::StreamExt;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::super::errors::STEP_LINE;
use super::super::spool::RecordSpool;
use super::super::transaction::PlannedTransaction;
use super::super::{retries, run_planner};
use super::atomic::{
    LOCK_CONFLICT, check_contents, check_settled, is_lock_conflict, recommend_steps,
};
use super::planning::SimulatedCluster;
use super::records::{MigrationLedger, MigrationProgress, PART_PREFIX, RunState, compute_checksum};
use super::runner::{MigrationRunner, describe_for_audit, is_started};
use super::{BODY_BYTES_MAX, SqlMigrationFile};
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::{body_interrupted, body_timeout};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::budget::BodyReservation;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;

/// The maximum number of parts, which bounds the memory for their offsets. With the CLI's part
/// size, this allows about 2 TB.
const PARTS_MAX: usize = 1 << 22;

/// One part of a file. It consists of whole statements.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FilePart {
    sql: String,
    /// Adding this to a line number of `sql` gives the line number in the file.
    line_offset: i64,
}

/// A file that has arrived completely.
pub(super) struct LargeFile {
    /// The file's entry for the ledger of applied migrations.
    pub(super) record: SqlMigrationFile,
    /// Each [`FilePart`] as JSON.
    parts: Arc<RecordSpool>,
}

/// Why a large file was not applied. In both cases, nothing has changed.
pub(super) enum LargeFileFailure {
    Refused(Problem),
    /// It cannot be one transaction for this reason, but its parts can be separate migrations.
    NeedsParts(String),
}

impl From<Problem> for LargeFileFailure {
    fn from(problem: Problem) -> Self {
        Self::Refused(problem)
    }
}

fn parse_line<T: DeserializeOwned>(line: &[u8]) -> Result<T, Problem> {
    serde_json::from_slice(line).map_err(|error| {
        let detail = format!("expected a line for each part, and then one for the file: {error}");
        Problem::new(Code::InvalidParameter, detail)
    })
}

impl LargeFile {
    /// Reads `body`, which has one line for each part and then one for the file's ledger entry.
    /// That entry comes last, so a truncated upload is never applied.
    pub(super) async fn receive(state: &ApiState, body: Body) -> Result<Self, Problem> {
        let _stream = state.acquire_stream()?;
        BodyReservation::current().release_when_read();
        let mut chunks = body.into_data_stream();
        let mut parts = RecordSpool::new(state);
        let mut line: Vec<u8> = Vec::new();
        let time_max = state.options().body_timeout;
        while let Some(chunk) =
            timeout(time_max, chunks.next()).await.map_err(|_| body_timeout())?
        {
            let mut chunk = chunk.map_err(|_| body_interrupted())?;
            while !chunk.is_empty() {
                // Store a complete line as a part only once more data follows it, so that the last
                // line stays in `line` as the ledger entry.
                if line.ends_with(b"\n") {
                    let part = std::mem::take(&mut line);
                    let append = move || parts.append(&part).map(|()| parts);
                    parts = panics::spawn_blocking(append)
                        .await
                        .map_err(Problem::from_join_error)??;
                }
                let line_end = chunk.iter().position(|byte| *byte == b'\n');
                let length = line_end.map_or(chunk.len(), |at| at + 1);
                line.extend_from_slice(&chunk.split_to(length));
                if line.len() > BODY_BYTES_MAX || parts.count() > PARTS_MAX {
                    let detail =
                        format!("a file can have {PARTS_MAX} parts of {BODY_BYTES_MAX} bytes each");
                    return Err(Problem::new(Code::BodyTooLarge, detail));
                }
            }
        }
        Ok(Self { record: parse_line(&line)?, parts: Arc::new(parts) })
    }
}

/// Sets [`STEP_LINE`] to the line in the file at which the planner has refused a part.
fn locate_in_file(problem: Problem, line_offset: i64) -> Problem {
    let line = problem.sql().map_or(1, |failure| failure.line);
    problem.with(STEP_LINE, line.saturating_add_signed(line_offset).max(1))
}

/// Plans each part against the catalog that results from the earlier parts. `parts` is a weak
/// reference, so planning stops if the request is dropped. Also returns the changes of buckets.
fn plan_parts(
    state: &ApiState,
    caller: &Caller,
    view: &Arc<StateView>,
    mut file: SqlMigrationFile,
    parts: &Weak<RecordSpool>,
) -> Result<(PlannedTransaction, Vec<MigrationBucket>), LargeFileFailure> {
    let mut cluster = SimulatedCluster::read(state, caller, view)?;
    let mut preview = state.handle().preview_catalog(view.clone());
    let mut earlier_parts = RecordSpool::new(state);
    let mut plain_indexes = Vec::new();
    let mut buckets = Vec::new();
    let open_parts = || parts.upgrade().ok_or_else(body_interrupted);
    let count = open_parts()?.count();
    for index in 0..count {
        let FilePart { sql, line_offset } = parse_line(&open_parts()?.read(index)?)?;
        file.sql = sql;
        let planned = cluster.plan_part(&file);
        if index > 0 && cluster.has_assumed_rows() {
            let reason = "its definitions depend on rows that its earlier parts can write";
            return Err(LargeFileFailure::NeedsParts(reason.to_owned()));
        }
        let mut plan = planned.map_err(|problem| locate_in_file(problem, line_offset))?;
        check_contents(&plan).map_err(LargeFileFailure::NeedsParts)?;
        check_settled(view, &plan).map_err(LargeFileFailure::NeedsParts)?;
        buckets.append(&mut plan.script.buckets);
        for step in &mut plan.script.steps {
            step.line = step.line.saturating_add_signed(line_offset).max(1);
        }
        let zone = crate::stored::read_zone(view);
        let (mut part, next) =
            PlannedTransaction::build_after(state, preview, &plan.script.steps, zone, None)?;
        preview = next;
        plain_indexes.append(&mut part.plain_indexes);
        part.discard_rows();
        part.move_steps_to(&mut earlier_parts)?;
    }
    // All steps are in `earlier_parts`, so the transaction needs none of its own.
    let mut transaction = PlannedTransaction::build(state, view, &[])?;
    transaction.plain_indexes = plain_indexes;
    transaction.earlier_parts = Arc::new(earlier_parts);
    Ok((transaction, buckets))
}

impl MigrationRunner<'_> {
    /// Applies and records `file`, unless it has been applied. Returns warnings.
    pub(super) async fn apply_large_file(
        &self,
        file: &LargeFile,
    ) -> Result<Vec<String>, LargeFileFailure> {
        let progress = MigrationProgress {
            version: file.record.version.clone(),
            name: file.record.name.clone(),
            checksum: compute_checksum(&file.record.sql),
            ..MigrationProgress::default()
        };
        self.state.create_service_collections().await;
        let mut attempts = 0;
        // The error of the previous attempt. It is reported only after the next iteration has
        // checked that no other request has applied the file in the meantime.
        let mut failure: Option<Problem> = None;
        loop {
            let (view, _) = self.state.read(self.caller, ReadConsistency::Linearizable).await?;
            if has_started_parts(&view, &progress.name)? {
                let reason = "another run has started to commit its parts";
                return Err(LargeFileFailure::NeedsParts(reason.to_owned()));
            }
            // The file is already applied or in progress, so there is nothing to do.
            if is_started(&view, &progress.version, &progress.checksum)? {
                return Ok(Vec::new());
            }
            if let Some(problem) = failure.take() {
                if is_lock_conflict(&problem) {
                    return Err(LargeFileFailure::NeedsParts(LOCK_CONFLICT.to_owned()));
                }
                if problem.code() != Code::Conflict || attempts == retries::ATTEMPTS_MAX {
                    return Err(recommend_steps(problem).into());
                }
            }
            match self.commit_large_file(view, file, &progress).await {
                Err(LargeFileFailure::Refused(problem)) => failure = Some(problem),
                other => return other,
            }
            tokio::time::sleep(retries::RETRY_STEP * attempts).await;
            attempts += 1;
        }
    }

    /// Makes one attempt to plan all parts on `view`, and to commit them with the file's ledger
    /// entry. Returns warnings.
    async fn commit_large_file(
        &self,
        view: Arc<StateView>,
        file: &LargeFile,
        progress: &MigrationProgress,
    ) -> Result<Vec<String>, LargeFileFailure> {
        self.state.acquire_write()?;
        let mut ledger = MigrationLedger::read(&view)?;
        ledger.record(progress.to_applied(self.state.now_ms()));
        let write = ledger.save(RunState::require_none()?)?;
        let detail = describe_for_audit(progress);
        let write = with_audit_entry(write, self.caller, "sql_migration_applied", "sql", detail)?;

        let state = self.state.clone();
        let caller = self.caller.clone();
        let record = file.record.clone();
        let parts = Arc::downgrade(&file.parts);
        let planned = view.clone();
        let plan = move || Ok(plan_parts(&state, &caller, &planned, record, &parts));
        let (transaction, buckets) = run_planner(self.state, self.caller, plan).await??;
        let write = self.add_bucket_changes(&view, buckets, write).await?;
        let committed = transaction.commit(self.state, self.caller, write).await?;
        Ok(committed.build_warnings.into_iter().map(|notice| notice.message).collect())
    }
}

/// Whether parts of the file `name` have already started as separate migrations. Applying the whole
/// file would then load their rows a second time.
fn has_started_parts(view: &StateView, name: &str) -> Result<bool, Problem> {
    let applied = MigrationLedger::read(view)?.applied.into_iter().map(|it| (it.version, it.name));
    let current = RunState::read(view)?.map(|run| (run.progress.version, run.progress.name));
    Ok(applied
        .chain(current)
        .any(|(version, file)| version.starts_with(PART_PREFIX) && file == name))
}
