//! Applies a migration file that is too large for one request as one transaction, in bounded
//! memory. The client splits it into *parts*, and uploads each as one line of JSON.
//!
//! The parts are first written to a temporary file, so that a slow client holds no locks and a
//! retry needs no new upload.

use std::sync::Arc;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::{body_interrupted, body_timeout};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::budget::BodyReservation;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;
use aerodb_ddl::{FileRouter, RoutedStatement, UnappliedStatements};
use aerodb_engine::StateView;
use aerodb_raft::ReadConsistency;
use axum::body::Body;
use futures::StreamExt;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::runner::{MigrationRunner, is_started};
use super::{BODY_BYTES_MAX, SqlMigrationFile};
use crate::base::errors::{STEP_LINE, convert_error};
use crate::base::planner_threads::run_planner;
use crate::base::retries;
use crate::base::spool::RecordSpool;
use crate::catalog::migration_records::{
    MigrationLedger, MigrationProgress, OnlineRequest, PART_PREFIX, RunState, compute_checksum,
};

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
    /// The size of the settings at the start of `sql` that repeat those of earlier parts.
    #[serde(default)]
    repeated_bytes: usize,
}

/// A file that has arrived completely.
pub(super) struct LargeFile {
    /// The file's entry for the ledger of applied migrations.
    pub(super) record: SqlMigrationFile,
    /// Each [`FilePart`] as JSON.
    parts: Arc<RecordSpool>,
    /// Depends on whether its first part shows it to be a dump.
    pub(super) unapplied: UnappliedStatements,
    /// Whether a part asks to run in steps.
    needs_steps: bool,
}

/// Routes the parts of a large file in their order.
pub(super) struct PartReader {
    parts: Arc<RecordSpool>,
    next: usize,
    /// Absent after the last part.
    router: Option<FileRouter>,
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
        let mut unapplied = None;
        let mut needs_steps = false;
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
                    let append = move || -> Result<_, Problem> {
                        parts.append(&part)?;
                        Ok((parts, parse_line::<FilePart>(&part)?.sql))
                    };
                    let sql;
                    (parts, sql) = panics::spawn_blocking(append)
                        .await
                        .map_err(Problem::from_join_error)??;
                    unapplied.get_or_insert_with(|| UnappliedStatements::of_script(&sql));
                    needs_steps |= OnlineRequest::is_forced(&sql);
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
        let unapplied = unapplied.unwrap_or_default();
        Ok(Self { record: parse_line(&line)?, parts: Arc::new(parts), unapplied, needs_steps })
    }
}

impl FilePart {
    /// Returns its statements, with their lines in the file.
    fn route(&self, router: &mut FileRouter) -> Result<Vec<RoutedStatement>, Problem> {
        let Some((repeated, sql)) = self.sql.split_at_checked(self.repeated_bytes) else {
            return Err(Problem::parameter("repeated_bytes", "expected an offset in `sql`"));
        };
        let offset =
            self.line_offset.saturating_add_unsigned(repeated.matches('\n').count() as u64);
        router.route_part(sql, offset).map_err(|error| {
            convert_error(&error).with(STEP_LINE, error.position.map_or(1, |at| at.line))
        })
    }
}

impl PartReader {
    pub(super) fn new(file: &LargeFile) -> Self {
        Self { parts: file.parts.clone(), next: 0, router: Some(FileRouter::default()) }
    }

    /// Returns the statements of the next part.
    pub(super) async fn read_next(
        &mut self,
        state: &ApiState,
        caller: &Caller,
    ) -> Result<Option<Vec<RoutedStatement>>, Problem> {
        let Some(mut router) = self.router.take() else { return Ok(None) };
        let index = self.next;
        if index == self.parts.count() {
            return Ok(Some(router.finish()));
        }
        let parts = self.parts.clone();
        let route = move || {
            let statements = parse_line::<FilePart>(&parts.read(index)?)?.route(&mut router)?;
            Ok((router, statements))
        };
        let (router, statements) = run_planner(state, caller, route).await?;
        self.router = Some(router);
        self.next += 1;
        Ok(Some(statements))
    }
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
            if let Some(problem) = failure.take()
                && (problem.code() != Code::Conflict || attempts == retries::ATTEMPTS_MAX)
            {
                return Err(problem.into());
            }
            if file.needs_steps {
                return Err(LargeFileFailure::NeedsParts(OnlineRequest::NoTransaction.describe()));
            }
            match self.apply_parts(view, file, &progress).await {
                Ok(warnings) => return Ok(warnings),
                Err(problem) => failure = Some(problem),
            }
            tokio::time::sleep(retries::RETRY_STEP * attempts).await;
            attempts += 1;
        }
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
