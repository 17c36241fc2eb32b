//! Runs the data statements of a transaction that has several steps, and collects their results.

use std::borrow::Cow;

use aerodb_proto::{
    RunSql, SqlResultSet, SqlResults, SqlStatementStep, SqlTruncation, SystemWrite, outcome,
};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SessionState, SqlError, SqlMeter, SqlResult, SqlState, TriggerMode};
use prost::Message;

use super::host::stage_system_document;
use super::{run_request, stage_system_write, with_host};
use crate::base::levels::UPGRADE_UNFINISHED;
use crate::catalog::sql::to_refusal;
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::decide::overlay::{HeldMessage, MessageQueue, Overlay};
use crate::decide::write::target::TargetCollection;
use crate::decide::write::writer::OverlayWriter;
use crate::query::sql::{NoticeLog, SqlOrigin, read_result_part, transfer_segment};

/// The session state, notices and results that the steps of one transaction accumulate.
#[derive(Default)]
pub(in crate::decide) struct StatementSteps {
    pub(in crate::decide) session: SessionState,
    notices: NoticeLog,
    results: Vec<SqlResultSet>,
    result_bytes: usize,
    /// The results of a script, which the commit stores for an idempotency key.
    pub(in crate::decide) stored_results: Option<SqlResults>,
}

impl StatementSteps {
    /// The position of the next result.
    pub(in crate::decide) fn position(&self) -> usize {
        self.results.len()
    }

    /// Adds the result of a step that has no statements.
    pub(in crate::decide) fn push_empty_result(&mut self) {
        self.results.push(SqlResultSet::default());
    }

    /// Runs the statements of `step`, and appends their results. A step with a `violation_sqlstate`
    /// validates a constraint: it fails if its query returns any row. A step without statements
    /// fires the deferred triggers.
    pub(in crate::decide) fn run(
        &mut self,
        writer: &mut OverlayWriter<'_>,
        step: &SqlStatementStep,
    ) -> Result<(), DecideError> {
        let Some(principal) = writer.principal else {
            return Err(refusal("forbidden", "SQL cannot run without a caller").into());
        };
        let position = self.position();
        let mut request = RunSql { statements: step.statements.clone(), ..RunSql::default() };
        if step.is_replica {
            request.settings = TriggerMode::Replica.list_settings();
        } else if step.skips_triggers && !step.is_internal {
            // This stands for `DISABLE TRIGGER ALL`.
            request.settings = TriggerMode::Disabled.list_settings();
        }
        let bytes_max = writer.overlay.result_bytes_max().saturating_sub(self.result_bytes);
        // An internal step runs on a copy of the session, without any identity that SQL has set.
        let mut internal = step.is_internal.then(|| self.session.without_identity());
        let session = internal.as_mut().unwrap_or(&mut self.session);
        writer.overlay.sql.skips_triggers = step.skips_triggers;
        writer.overlay.sql.is_internal_step = step.is_internal;
        writer.overlay.locks.sequences.is_transactional = step.is_internal;
        let results =
            run_request(writer, &request, principal, &mut self.notices, bytes_max, Some(session));
        writer.overlay.sql.skips_triggers = false;
        writer.overlay.sql.is_internal_step = false;
        writer.overlay.locks.sequences.is_transactional = false;
        if let Some(internal) = &mut internal {
            self.session.take_triggers_from(internal);
        }
        let results = results.map_err(|error| error.with_index_offset(position))?;
        for result in results {
            if !step.violation_sqlstate.is_empty() && result.row_count > 0 {
                return Err(report_violation(step, &result).with_index(self.position()));
            }
            self.result_bytes += result.encoded_len();
            self.results.push(result);
        }
        Ok(())
    }

    /// Empties the tables of `truncation`, and appends one result.
    pub(in crate::decide) fn truncate(
        &mut self,
        writer: &mut OverlayWriter<'_>,
        truncation: &SqlTruncation,
    ) -> Result<(), DecideError> {
        if writer.principal.is_none() {
            return Err(refusal("forbidden", "SQL cannot run without a caller").into());
        }
        writer.overlay.sql.skips_triggers = true;
        writer.overlay.sql.is_internal_step = true;
        let truncated = with_host(writer, Some(&RunSql::default()), |_, host, limits| {
            let mut meter = SqlMeter::new(limits);
            let result = host.truncate_together(truncation, limits, &mut meter);
            (result, meter.units())
        });
        writer.overlay.sql.skips_triggers = false;
        writer.overlay.sql.is_internal_step = false;
        truncated.map_err(|error| error.with_index(self.position()))?;
        self.push_empty_result();
        Ok(())
    }

    pub(in crate::decide) fn into_results(self) -> SqlResults {
        let notices = self.notices.into_notices();
        SqlResults { results: self.results, notices, ..SqlResults::default() }
    }

    /// Stages `audit`, checks the deferred constraints, and returns the results of all steps.
    pub(in crate::decide) fn finish(
        mut self,
        writer: &mut OverlayWriter<'_>,
        audit: Option<&SystemWrite>,
    ) -> Result<outcome::Result, DecideError> {
        if let Some(write) = audit {
            stage_system_write(writer, write).map_err(|error| error.with_index(self.position()))?;
        }
        let results = self.stored_results.take().unwrap_or_else(|| self.into_results());
        let results = writer.overlay.seal_results(results)?;
        Ok(writer.finish(outcome::Result::Sql(results))?.into_result())
    }
}

/// Runs a statement of an interactive transaction. Its results are not stored in the log, so they
/// need no encryption.
pub(in crate::decide) fn run_interactive(
    writer: &mut OverlayWriter<'_>,
    request: &RunSql,
    session: &mut SessionState,
) -> Result<SqlResults, DecideError> {
    let Some(principal) = writer.principal else {
        return Err(refusal("forbidden", "SQL cannot run without a caller").into());
    };

    // A large source or large parameters arrive in several requests, and only the last one runs the
    // statement.
    if let Some(call) = request.connection.as_ref().filter(|call| call.is_partial) {
        for part in &request.statements {
            session.source_parts.append(part.as_bytes()).map_err(|error| to_refusal(&error))?;
        }
        session.parameter_parts.append(&call.parameters).map_err(|error| to_refusal(&error))?;
        return Ok(SqlResults::default());
    }
    if request.connection.as_ref().is_some_and(|call| call.has_row_batches)
        && !session.parameter_parts.is_empty()
    {
        let detail = "COPY FROM with more than 2 MiB of rows is unavailable through this node, \
                      because it runs an older version than the leader. Connect to an upgraded \
                      node (see GET /cluster), then retry";
        return Err(refusal(UPGRADE_UNFINISHED, detail).into());
    }
    if let Some(call) = &request.connection
        && let Some(results) = transfer_segment(&mut session.segments, call)
    {
        return Ok(results);
    }
    if let Some(part) = request.connection.as_ref().and_then(|call| call.result_part.as_ref()) {
        let results = read_result_part(&mut session.parameter_parts, part);
        return results.map_err(|error| to_refusal(&error).into());
    }

    let request = &*join_source(request, session).map_err(|error| to_refusal(&error))?;
    writer.overlay.sql.request_settings = Some(request.settings.clone());
    let mut notices = NoticeLog::default();
    let bytes_max = writer.overlay.result_bytes_max();
    let results = run_request(writer, request, principal, &mut notices, bytes_max, Some(session))?;
    let overlay = &mut *writer.overlay;
    report_statistics(overlay, request, &results);
    Ok(SqlResults {
        results,
        notices: notices.into_notices(),
        audited_collections: overlay.sql.audited_reads.keys().cloned().collect(),
        ..SqlResults::default()
    })
}

/// Completes the statement of `request` with the parts of its source that have arrived earlier.
fn join_source<'r>(request: &'r RunSql, session: &mut SessionState) -> SqlResult<Cow<'r, RunSql>> {
    if session.source_parts.is_empty() {
        return Ok(Cow::Borrowed(request));
    }
    let parts = session.source_parts.take();
    let start = String::from_utf8(parts.read(0..parts.len())?);
    let (Ok(start), [end]) = (start, &request.statements[..]) else {
        let message = "the parts of a large statement are damaged";
        return Err(SqlError::new(sqlstate::INTERNAL_ERROR, message));
    };
    Ok(Cow::Owned(RunSql { statements: vec![start + end], ..request.clone() }))
}

fn report_statistics(overlay: &mut Overlay, request: &RunSql, results: &[SqlResultSet]) {
    // The query statistics count only the attempt whose result the client gets.
    // A lock conflict means that the statement will run again, so acquire the locks first.
    overlay.locks.acquire_requested();
    if let Some(mut trace) = overlay.sql.trace.take()
        && let Some(observer) = overlay.index_usage().sql_observer()
        && overlay.locks.conflict.is_none()
    {
        trace.returned = results.iter().map(|result| result.row_count).sum();
        observer.record_sql(overlay.catalog(), SqlOrigin::Request(request), &trace);
    }
}

/// Stages the messages that the transaction holds for `queue`, unless they need hidden batches.
fn stage_messages(writer: &mut OverlayWriter<'_>, queue: MessageQueue) -> Result<(), DecideError> {
    let count = writer.overlay.messages.measure(queue).count;
    if count == 0 || writer.overlay.find_batched_queue(queue).is_some() {
        return Ok(());
    }
    let target = TargetCollection::find_any(writer.overlay, queue.name(), "retry")?;
    for position in 0..count {
        let HeldMessage { id, fields } = writer.overlay.messages.read(queue, position)?;
        stage_system_document(writer, &target, (id, fields), None)?;
    }
    Ok(())
}

/// Checks the deferred constraints, and stages messages and `audit`. All can wait for locks, so an
/// interactive transaction does this in a request before its commit.
pub(in crate::decide) fn run_last_step(
    writer: &mut OverlayWriter<'_>,
    audit: Option<&SystemWrite>,
) -> Result<(), DecideError> {
    writer.check_deferred_constraints()?;
    MessageQueue::ALL.into_iter().try_for_each(|queue| stage_messages(writer, queue))?;
    audit.map_or(Ok(()), |write| stage_system_write(writer, write).map(drop))
}

/// Builds the error of a validation query, whose first value is the key of a violating row.
fn report_violation(step: &SqlStatementStep, result: &SqlResultSet) -> DecideError {
    let rows: serde_json::Value = serde_json::from_slice(&result.json).unwrap_or_default();
    let key = rows[0][0].as_str().unwrap_or("unknown");
    let message = format!("{} (key {key})", step.violation_message);
    to_refusal(&SqlError::new(SqlState::decode(&step.violation_sqlstate), message)).into()
}
