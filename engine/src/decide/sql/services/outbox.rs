//! HTTP requests of `net.http_post` and database webhooks. Each becomes an outbox job in the same
//! command, and the API's worker sends it after the commit.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{ChannelMessage, ErrorKind, HttpRequest, JsonValue, SqlError};

use super::backlog::REQUEST_BYTES_MAX;
use crate::catalog::sql::OUTBOX_COLLECTION;
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::decide::overlay::{HeldMessage, MessageQueue, Overlay};
use crate::decide::sql::host::{HostError, OverlayHost, stage_system_document};
use crate::decide::sql::staging::check_unspilled_memory;
use crate::document::json;
use crate::planted;
use crate::prepare::{self, SystemCollection};

/// The jobs of HTTP requests from SQL. They have their own outbox, so that a backlog does not delay
/// authentication emails.
pub const SQL_OUTBOX: SystemCollection = SystemCollection {
    name: OUTBOX_COLLECTION,
    indexes: &[
        r#"{"name":"due","fields":["due_ms"]}"#,
        r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#,
    ],
    history_seconds: 0,
};

/// The kind of those jobs.
pub const SQL_HTTP_JOB: &str = "sql_http";
/// The kind of the jobs of `realtime.send`, which are in the same outbox.
pub const SQL_BROADCAST_JOB: &str = "sql_broadcast";

const METHODS: [&str; 5] = ["GET", "POST", "PUT", "PATCH", "DELETE"];
/// Each row of a native write raises its command's limit on requests by this much.
const ROW_REQUESTS_MAX: u64 = 2;
const TIMEOUT_MS_MAX: i64 = 30_000;
/// The ID that SQL gets for a request is the revision times this, plus the request's position.
const IDS_PER_REVISION: u64 = 100_000;
/// Keeps request IDs unique for large commands, which run on a worker thread with a provisional
/// revision. An ordinary command can have the same revision, so this offset is added. Two large
/// commands that both commit never have the same provisional revision.
const DETACHED_ID_BASE: u64 = 1 << 52;
/// Interactive transactions do share provisional revisions, so their IDs are allocated from here.
const INTERACTIVE_ID_BASE: u64 = 3 << 51;

impl Overlay {
    /// The part of a generated document ID between the revision and the position. It tells apart
    /// the commands that run with the same revision.
    pub(in crate::decide::sql) fn describe_origin(&self) -> String {
        if self.locks.is_transaction() && !planted!("outbox-id-shared") {
            return format!("-t{}-", self.locks.transaction_number);
        }
        String::from(if self.detached.is_some() { "-d" } else { "-" })
    }
}

fn exceed_limit(message: String) -> HostError {
    SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message).with_kind(ErrorKind::Limit).into()
}

fn check_request(request: &HttpRequest) -> Result<(), SqlError> {
    let scheme = request.url.split_once("://").map_or("", |(scheme, _)| scheme);
    let is_object = |value| matches!(value, &JsonValue::Object(_) | &JsonValue::Null);
    let problem = if !METHODS.iter().any(|method| method.eq_ignore_ascii_case(&request.method)) {
        "the method must be GET, POST, PUT, PATCH or DELETE"
    } else if !scheme.eq_ignore_ascii_case("http") && !scheme.eq_ignore_ascii_case("https") {
        "the URL must start with http:// or https://"
    } else if !is_object(&request.headers) || !is_object(&request.parameters) {
        "the headers and the parameters must be JSON objects"
    } else {
        return Ok(());
    };
    Err(SqlError::new(
        sqlstate::INVALID_PARAMETER_VALUE,
        format!("invalid HTTP request: {problem}"),
    ))
}

/// The data of a job, as the API's outbox worker reads it. A body with numbers that would be
/// rounded in a stored document is queued as the string `exact_body` instead.
fn describe_request(request: HttpRequest) -> String {
    let HttpRequest { method, url, parameters, headers, body, timeout_ms } = request;
    let or_empty = |it| if it == JsonValue::Null { JsonValue::object(Vec::new()) } else { it };
    let (parameters, headers) = (or_empty(parameters), or_empty(headers));
    let (method, url) = (method.to_ascii_uppercase(), JsonValue::String(url.into()));
    let timeout_ms = timeout_ms.clamp(1, TIMEOUT_MS_MAX);
    let mut body = body.to_string();
    if let Ok(exact) = json::parse(body.as_bytes(), &json::EXACT)
        && exact.has_decimal(|it| it.to_primitive().is_none())
    {
        body = format!(r#"null,"exact_body":{}"#, JsonValue::String(body.as_str().into()));
    }
    format!(
        r#"{{"method":"{method}","url":{url},"parameters":{parameters},"headers":{headers},"body":{body},"timeout_ms":{timeout_ms}}}"#
    )
}

impl OverlayHost<'_, '_> {
    /// Queues a request, and returns its ID.
    pub(in crate::decide::sql) fn queue_request(
        &mut self,
        request: HttpRequest,
    ) -> Result<i64, HostError> {
        check_request(&request)?;
        self.queue_job(SQL_HTTP_JOB, &describe_request(request))
    }

    pub(in crate::decide::sql) fn queue_broadcast(
        &mut self,
        message: &ChannelMessage<'_>,
    ) -> Result<(), HostError> {
        let data = serde_json::json!({
            "topic": message.topic,
            "event": message.event,
            "private": message.is_private,
            "payload": message.payload.to_string(),
        });
        self.queue_job(SQL_BROADCAST_JOB, &data.to_string()).map(drop)
    }

    fn queue_job(&mut self, kind: &str, data: &str) -> Result<i64, HostError> {
        let state = &self.writer.overlay.sql;
        let position = (state.request_count + self.requests.len()) as u64;
        let requests_max =
            state.budget.limits().written_rows_max + state.budget.rows * ROW_REQUESTS_MAX;
        let requests_max = requests_max.min(IDS_PER_REVISION);
        if position >= requests_max {
            return Err(exceed_limit(format!(
                "the transaction queues more than {requests_max} HTTP requests or messages: split it"
            )));
        }
        if position == 0 && !self.has_held_jobs() {
            self.check_backlog()?;
        }
        let now_ms = self.writer.stamp.time_ms;
        let job = format!(
            r#"{{"kind":"{kind}","data":{data},"created_ms":{now_ms},"due_ms":{now_ms},"attempts":0}}"#
        );
        if job.len() > REQUEST_BYTES_MAX {
            let message = format!(
                "the HTTP request or message exceeds {REQUEST_BYTES_MAX} bytes: send an ID instead"
            );
            return Err(SqlError::oversized_value(message).with_kind(ErrorKind::Limit).into());
        }
        let job = json::parse(job.as_bytes(), &prepare::json_limits(self.writer.limits));
        let invalid = |error| {
            SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("invalid HTTP request: {error}"),
            )
        };
        let fields = job.map_err(invalid)?.to_bytes();
        if self.writer.overlay.spill.is_allowed {
            self.hold_job(fields)?;
        } else {
            self.requests.push(fields);
        }
        let locks = &self.writer.overlay.locks;
        if locks.is_transaction() {
            return Ok((INTERACTIVE_ID_BASE + locks.table.allocate_number()).cast_signed());
        }
        let id = self.writer.stamp.revision.wrapping_mul(IDS_PER_REVISION).wrapping_add(position);
        let base = if self.writer.overlay.detached.is_some() { DETACHED_ID_BASE } else { 0 };
        Ok(id.wrapping_add(base) as i64)
    }

    fn has_held_jobs(&self) -> bool {
        self.writer.overlay.messages.measure(MessageQueue::Outbox).count > 0
    }

    /// Keeps a job until the commit, in a transaction that can queue any number of them.
    fn hold_job(&mut self, fields: Vec<u8>) -> Result<(), HostError> {
        let revision = self.writer.stamp.revision;
        let overlay = &mut *self.writer.overlay;
        let earlier = overlay.messages.measure(MessageQueue::Outbox);
        let id = if overlay.has_bulk_messages(MessageQueue::Outbox) {
            overlay.format_bulk_id(earlier)
        } else {
            format!("{revision:016}{}{:08}", overlay.describe_origin(), earlier.count)
        };
        let fields = overlay.seal_job(&id, fields)?;
        overlay.hold_message(MessageQueue::Outbox, HeldMessage { id, fields })?;
        Ok(check_unspilled_memory(overlay.measure_memory())?)
    }

    fn check_backlog(&self) -> Result<(), HostError> {
        if !self.writer.overlay.is_outbox_full()? {
            return Ok(());
        }
        // `WHEN OTHERS` can catch this, so that an application can write without its webhook.
        let message = "too many HTTP requests are waiting: check their endpoints";
        Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message).into())
    }

    /// Stages the jobs that the run has queued. Held jobs only need their collection to exist.
    pub(in crate::decide::sql) fn stage_requests(&mut self) -> Result<(), DecideError> {
        if self.has_held_jobs() {
            self.ensure_collection(&SQL_OUTBOX)?;
        }
        if self.requests.is_empty() {
            return Ok(());
        }
        let target = self.ensure_collection(&SQL_OUTBOX)?;
        let separator = self.writer.overlay.describe_origin();
        for fields in std::mem::take(&mut self.requests) {
            // The IDs are unique, and jobs that are due at the same time run in their order.
            let state = &mut self.writer.overlay.sql;
            let id =
                format!("{:016}{separator}{:05}", self.writer.stamp.revision, state.request_count);
            state.request_count += 1;
            let fields = self.writer.overlay.seal_job(&id, fields)?;
            stage_system_document(self.writer, &target, (id, fields), None)?;
        }
        // Limit the total here, because the triggers of one command run in many sessions, each with
        // its own memory limit. The factor of 2 allows for the old versions of staged rows.
        let bytes_max = self.writer.limits.transaction_bytes_max;
        if self.writer.overlay.staged_bytes() > 2 * bytes_max {
            let detail =
                format!("the rows and HTTP requests of the transaction exceed {bytes_max} bytes");
            return Err(refusal("too_large", detail).into());
        }
        Ok(())
    }
}
