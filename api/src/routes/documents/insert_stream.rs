//! An insert of many documents as NDJSON: each line is a write of its own, and each is reported.
//! Lines go through the log side by side, so two lines with one id may arrive in either order; one
//! of them is reported as a conflict. Where lines replace what is there, those with one id go one
//! after the other.

use std::num::NonZeroUsize;
use std::sync::Arc;

use aerodb_engine::credential::AccessOperation;
use aerodb_engine::prepare::{self, InsertBody};
use aerodb_file_formats::require_utf8;
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use axum::body::Body;
use axum::response::Response;
use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt};
use http::request::Parts;
use http::{StatusCode, header};
use serde_json::json;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Duration, Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::insert_report::{self, ClientGone, ReportSender};
use super::keyed_queue::{KeyedQueue, QueueTicket};
use super::row_forms::RowImporter;
use super::user_addresses::{may_have_address, user_fields, user_of_id, with_user_ids};
use aerodb_api_core::access::{CallerWriter, DocumentReader, WriteResult, check_open, new_id};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::negotiate::MediaFormat;
use aerodb_api_core::request::{body, idempotency};
use aerodb_api_core::state::{ApiState, Freshness, FreshnessMode};
use aerodb_api_http::budget::BodyReservation;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;
use aerodb_api_http::response::{typed, unbuffered};

/// Blanks and escapes make a line longer than the document that is stored.
const LINE_SLACK: usize = 2;
/// Bytes of the records of one insert that are being written at once.
const RECORD_BYTES_IN_FLIGHT_MAX: usize = 8 << 20;

/// A document from a source, or why there is none.
pub(super) struct SourceRecord {
    /// The lines that it begins and ends on.
    pub(super) line: u64,
    pub(super) last_line: u64,
    /// How many records it stands for: more than one where the rest of a file cannot be read.
    pub(super) records: u64,
    pub(super) document: Result<Bytes, Problem>,
}

/// How records are written.
pub(super) struct InsertMode {
    /// They replace the documents that have their IDs.
    pub(super) upsert: bool,
    /// Set if they are rows, and not documents.
    pub(super) rows: Option<Arc<RowImporter>>,
}

/// Answers with a report that grows while lines come in.
pub(super) async fn insert(
    state: ApiState,
    caller: Caller,
    collection: String,
    parts: &Parts,
    body: Body,
    mode: InsertMode,
) -> Result<Response, Problem> {
    // Refused before the client is asked for the body.
    idempotency::key(&parts.headers)?;
    check_collection(&state, &caller, &collection).await?;
    let body = match parts.headers.contains_key(header::EXPECT) {
        true => asked_for(body, state.options().body_timeout).await?,
        false => body,
    };
    let line_bytes_max = LINE_SLACK * state.limits().document_bytes_max;
    let lines = lines(body, line_bytes_max, state.options().body_timeout);
    let records =
        lines.map(|(line, document)| SourceRecord { line, last_line: line, records: 1, document });
    insert_records(state, caller, collection, parts, records, mode).await
}

/// Inserts documents one by one. Answers with a report that grows meanwhile.
pub(super) async fn insert_records(
    state: ApiState,
    caller: Caller,
    collection: String,
    parts: &Parts,
    records: impl Stream<Item = SourceRecord> + Send + 'static,
    mode: InsertMode,
) -> Result<Response, Problem> {
    let key = idempotency::key(&parts.headers)?;
    check_collection(&state, &caller, &collection).await?;
    let open = (state.acquire_stream_of(&caller)?, state.metrics().stream());
    let (reports, report) = insert_report::channel(&state);
    let scope = format!("{} {} ndjson", parts.method, parts.uri.path());
    let catalog = state.catalog();
    let user_fields =
        catalog.get(&collection).map(|it| user_fields(&caller, it)).unwrap_or_default();
    let body = BodyReservation::current();
    let InsertMode { upsert, rows } = mode;
    let work =
        InsertContext { state, caller, collection, key, scope, upsert, rows, user_fields, body };
    panics::spawn(async move {
        // A client that went away takes the receiver with it, and the rest of its lines are not
        // read.
        if panics::catch_panic(work.run(records, &reports)).await.is_err() {
            // The report breaks off. Without its summary a client does not take it for whole.
            reports.abort().await;
        }
        drop(open);
    });
    Ok(unbuffered(typed(StatusCode::OK, MediaFormat::NdJson.content_type(), report)))
}

/// Refuses where there is no such collection, or no policy lets the caller insert.
async fn check_collection(state: &ApiState, caller: &Caller, name: &str) -> Result<(), Problem> {
    if state.catalog().get(name).is_none() {
        // This node may lag: it asks the cluster.
        let freshness = Freshness { mode: FreshnessMode::Linearizable, as_of: None };
        DocumentReader::open_table(state, caller, freshness, name).await?;
    }
    check_open(state, caller, name, &[AccessOperation::Insert]).await
}

/// A body of which the first part has arrived. A client that expects `100 Continue` gets it when
/// the body is read, and never once the answer has begun.
async fn asked_for(body: Body, time_max: Duration) -> Result<Body, Problem> {
    let mut parts = body.into_data_stream();
    let first = timeout(time_max, parts.next()).await.map_err(|_| body::body_timeout())?;
    Ok(Body::from_stream(futures::stream::iter(first).chain(parts)))
}

struct InsertContext {
    state: ApiState,
    caller: Caller,
    collection: String,
    key: Option<String>,
    scope: String,
    /// Documents whose ids are there are replaced.
    upsert: bool,
    /// Fields that refer to users, in which addresses become ids.
    user_fields: Vec<String>,
    rows: Option<Arc<RowImporter>>,
    body: BodyReservation,
}

/// Result of a line.
struct LineResult {
    id: String,
    revision: u64,
    /// There was none with its id.
    created: bool,
    /// A BEFORE trigger skipped the document.
    is_skipped: bool,
}

impl InsertContext {
    async fn run(
        &self,
        records: impl Stream<Item = SourceRecord> + Send + 'static,
        reports: &ReportSender,
    ) -> Result<(), ClientGone> {
        let lanes = NonZeroUsize::new(self.state.options().ndjson_lines_in_flight_max)
            .unwrap_or(NonZeroUsize::MIN);
        // Once there is no point in going on no further line is taken; those under way are still
        // awaited and reported.
        let stop = CancellationToken::new();
        let mut turns = KeyedQueue::new(lanes.get());
        let records = limit_in_flight(records, self.body.clone());
        let results = records.take_until(stop.clone().cancelled_owned()).map(|(record, permit)| {
            let SourceRecord { line: number, last_line, records, document } = record;
            let read = document.and_then(|document| self.read(document));
            let turn = read
                .as_ref()
                .ok()
                .filter(|_| self.upsert)
                .map(|(_, insert)| turns.push(id_of(insert)));
            async move {
                let _permit = permit;
                (number, last_line, records, self.line(number, read, turn).await)
            }
        });
        let mut results = std::pin::pin!(results.buffered(lanes.get()));
        let (mut inserted, mut replaced, mut failed, mut stopped) = (0_u64, 0_u64, 0_u64, None);
        let mut skipped = 0_u64;
        while let Some((number, last_line, records, result)) = results.next().await {
            let report = match result {
                Ok(LineResult { id, revision, created, is_skipped }) => {
                    let (status, count) = if is_skipped {
                        (StatusCode::NO_CONTENT, &mut skipped)
                    } else if created {
                        (StatusCode::CREATED, &mut inserted)
                    } else {
                        (StatusCode::OK, &mut replaced)
                    };
                    *count += 1;
                    json!({"line": number, "status": status.as_u16(), "id": id, "revision": revision})
                }
                Err(problem) => {
                    failed += records;
                    let mut report = failure(number, &problem);
                    if last_line > number {
                        report["last_line"] = last_line.into();
                    }
                    // An error that affects the whole request would repeat for the next line.
                    let hopeless = problem.code().status() >= 500
                        || matches!(
                            problem.code(),
                            Code::Unauthorized
                                | Code::CollectionNotFound
                                | Code::RequestTimeout
                                | Code::RateLimited
                                | Code::BadRequest
                        );
                    stopped = stopped.or(hopeless.then(|| problem.code().name()));
                    report
                }
            };
            reports.send(&report).await?;
            if stopped.is_some() {
                stop.cancel();
            }
        }
        let mut summary = json!({"type": "summary", "inserted": inserted, "failed": failed, "complete": stopped.is_none()});
        if self.upsert {
            summary["replaced"] = replaced.into();
        }
        if skipped > 0 {
            summary["skipped"] = skipped.into();
        }
        if let Some(code) = stopped {
            summary["stopped_by"] = code.into();
        }
        reports.send(&summary).await
    }

    /// The one document of a line, and the line.
    fn read(&self, line: Bytes) -> Result<(Bytes, InsertBody), Problem> {
        let inserts = match &self.rows {
            Some(rows) => rows.prepare(&line)?,
            None => {
                prepare::insert(&line, &mut new_id, &self.state.write_limits(&self.collection))?
            }
        };
        if inserts.many {
            return Err(Problem::new(Code::NotAnObject, "each line must be a JSON object"));
        }
        Ok((line, inserts))
    }

    /// The document of a line, with the ids of users for their addresses.
    async fn with_user_ids(&self, mut inserts: InsertBody) -> Result<InsertBody, Problem> {
        for document in &mut inserts.documents {
            let texts = [document.id.as_bytes(), &document.fields[..]];
            if !texts.iter().any(|text| may_have_address(&self.user_fields, text)) {
                continue;
            }
            let view = self.state.read(&self.caller, ReadConsistency::Linearizable).await?.0;
            let (user_fields, document_id, fields) =
                (self.user_fields.clone(), document.id.clone(), document.fields.clone());
            let limits = prepare::json_limits(&self.state.write_limits(&self.collection));
            let search = move || {
                let id = user_of_id(&view, &user_fields, &document_id);
                let found = with_user_ids(&view, &user_fields, &fields, &limits);
                Ok((id, found))
            };
            // The write refuses addresses that no user has.
            let (id, found) = self.state.fetching(search).await?;
            if let Some(id) = id? {
                document.id = id;
            }
            if let Some(found) = found? {
                document.fields = found.json.into();
            }
        }
        Ok(inserts)
    }

    /// Writes a line's document once it is its turn, which ends with this.
    async fn line(
        &self,
        number: u64,
        read: Result<(Bytes, InsertBody), Problem>,
        mut turn: Option<QueueTicket>,
    ) -> Result<LineResult, Problem> {
        let (line, inserts) = read?;
        if let Some(turn) = &mut turn {
            turn.wait().await;
        }
        let how: &[u8] = if self.upsert { b"\0upsert" } else { b"" };
        let idempotency = self.key.as_ref().map(|key| proto::IdempotencyKey {
            key: format!("{key}#{number}"),
            scope: self.scope.clone(),
            body_digest: idempotency::digest(&[&line[..], how]),
            minimal: false,
        });
        let sent_id = id_of(&inserts).to_owned();
        let written = self.write(idempotency, self.with_user_ids(inserts).await?).await?;
        let proto::Documents { mut documents, created, .. } = written.documents;
        let is_skipped = documents.is_empty();
        let id = documents.pop().map_or(sent_id, |document| document.id);
        Ok(LineResult { id, revision: written.revision, created, is_skipped })
    }
}

/// Gives each record a permit for its bytes, and has `body` reserve only the records that hold one.
fn limit_in_flight(
    records: impl Stream<Item = SourceRecord> + Send + 'static,
    body: BodyReservation,
) -> impl Stream<Item = (SourceRecord, Option<OwnedSemaphorePermit>)> + Send + 'static {
    let in_flight = Arc::new(Semaphore::new(RECORD_BYTES_IN_FLIGHT_MAX));
    records.then(move |record| {
        let (in_flight, body) = (in_flight.clone(), body.clone());
        async move {
            let bytes = record.document.as_ref().map_or(0, Bytes::len);
            let bytes = bytes.min(RECORD_BYTES_IN_FLIGHT_MAX) as u32;
            let permit = in_flight.clone().acquire_many_owned(bytes).await.ok();
            body.retain(RECORD_BYTES_IN_FLIGHT_MAX - in_flight.available_permits());
            (record, permit)
        }
    })
}

fn id_of(inserts: &InsertBody) -> &str {
    inserts.documents.first().map_or("", |document| &document.id)
}

/// How long a line waits before it is tried again while the cluster has enough to do.
const LINE_PAUSE: Duration = Duration::from_millis(50);

impl InsertContext {
    /// A stream can wait and slows down its sender: a line is turned away only when that goes on
    /// for as long as a request may take.
    async fn write(
        &self,
        key: Option<proto::IdempotencyKey>,
        inserts: InsertBody,
    ) -> Result<WriteResult, Problem> {
        let caller = self.caller.for_next_write();
        let writer = CallerWriter { state: &self.state, caller: &caller, key, minimal: false };
        let deadline = Instant::now() + self.state.live_limits().request_time_max();
        loop {
            match writer.insert(self.collection.clone(), inserts.clone(), self.upsert).await {
                Err(problem) if problem.code() == Code::Overloaded && Instant::now() < deadline => {
                    sleep(LINE_PAUSE).await
                }
                result => return result,
            }
        }
    }
}

fn failure(number: u64, problem: &Problem) -> serde_json::Value {
    if let Some(cause) = problem.cause() {
        tracing::warn!(
            line = number,
            code = problem.code().name(),
            cause,
            "failed to insert an NDJSON line"
        );
    }
    let mut report = problem.to_json(None);
    report["line"] = number.into();
    report
}

/// The lines of `body`, numbered from 1, without empty ones. A line that is too long is an error,
/// and reading continues. A body that is truncated, stalls or is UTF-16 ends with an error.
fn lines(
    body: Body,
    line_bytes_max: usize,
    part_timeout: std::time::Duration,
) -> impl Stream<Item = (u64, Result<Bytes, Problem>)> {
    let splitter = NdjsonSplitter {
        part: Bytes::new(),
        pending: BytesMut::new(),
        too_long: false,
        number: 0,
        line_bytes_max,
    };
    let state = Some((body.into_data_stream(), splitter, BodyReservation::current()));
    futures::stream::unfold(state, move |state| async move {
        let (mut parts, mut splitter, reservation) = state?;
        loop {
            if let Some(line) = splitter.next() {
                if line.1.as_ref().is_err_and(|problem| problem.code() == Code::BadRequest) {
                    return Some((line, None));
                }
                return Some((line, Some((parts, splitter, reservation))));
            }
            let problem = match timeout(part_timeout, parts.next()).await {
                Ok(Some(Ok(part))) => {
                    if splitter.too_long {
                        reservation.release(part.len());
                    }
                    splitter.part = part;
                    continue;
                }
                Ok(None) => return splitter.last().map(|line| (line, None)),
                Ok(Some(Err(_))) => reservation.failure().unwrap_or_else(body::body_interrupted),
                Err(_) => body::body_timeout(),
            };
            return Some(((splitter.number + 1, Err(problem)), None));
        }
    })
}

/// Cuts parts of a body into lines.
struct NdjsonSplitter {
    /// Received data that is not parsed yet.
    part: Bytes,
    /// The beginning of a line that goes on in the next part.
    pending: BytesMut,
    /// The line under way has passed its bound; the rest of it is skipped.
    too_long: bool,
    number: u64,
    line_bytes_max: usize,
}

impl NdjsonSplitter {
    fn next(&mut self) -> Option<(u64, Result<Bytes, Problem>)> {
        while !self.part.is_empty() {
            let Some(end) = self.part.iter().position(|&byte| byte == b'\n') else {
                let rest = std::mem::take(&mut self.part);
                self.keep(&rest);
                return None;
            };
            let piece = self.part.split_to(end + 1);
            self.keep(&piece[..end]);
            if let Some(line) = self.finish() {
                return Some(line);
            }
        }
        None
    }

    /// The line that no line break ended.
    fn last(&mut self) -> Option<(u64, Result<Bytes, Problem>)> {
        self.finish()
    }

    fn keep(&mut self, piece: &[u8]) {
        if self.too_long || self.pending.len() + piece.len() > self.line_bytes_max {
            self.too_long = true;
            self.pending.clear();
        } else {
            self.pending.extend_from_slice(piece);
        }
    }

    fn finish(&mut self) -> Option<(u64, Result<Bytes, Problem>)> {
        self.number += 1;
        let line = self.pending.split().freeze();
        if std::mem::take(&mut self.too_long) {
            let detail = format!("the line exceeds the limit of {} bytes", self.line_bytes_max);
            return Some((self.number, Err(Problem::new(Code::DocumentTooLarge, detail))));
        }
        // Other invalid bytes affect only their line, but UTF-16 cannot even be split into lines.
        if self.number == 1
            && line.contains(&0)
            && let Err(cause) = require_utf8(&line)
        {
            let detail = format!("NDJSON must be UTF-8, but {cause}");
            return Some((self.number, Err(Problem::new(Code::BadRequest, detail))));
        }
        let empty = line.iter().all(u8::is_ascii_whitespace);
        (!empty).then_some((self.number, Ok(line)))
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::time::Duration;

    use super::*;

    async fn check(parts: &[&'static str]) -> Vec<(u64, Result<String, Code>)> {
        let parts: Vec<_> = parts
            .iter()
            .map(|part| Ok::<_, Infallible>(Bytes::from_static(part.as_bytes())))
            .collect();
        let body = Body::from_stream(futures::stream::iter(parts));
        let lines = lines(body, 8, Duration::from_secs(5));
        let text = |line: Bytes| String::from_utf8(line.to_vec()).unwrap();
        lines
            .map(|(number, line)| (number, line.map(text).map_err(|problem| problem.code())))
            .collect()
            .await
    }

    fn line(number: u64, text: &str) -> (u64, Result<String, Code>) {
        (number, Ok(text.to_owned()))
    }

    #[tokio::test]
    async fn ndjson_lines_are_split_across_body_parts() {
        let expected = vec![line(1, "{1}"), line(3, "{2}\r"), line(4, "{3}")];
        assert_eq!(check(&["{1}\n\n{2}\r\n{3}"]).await, expected);
        assert_eq!(check(&["{", "1", "}\n", "\n{2", "}\r\n{3", "}\n"]).await, expected);
        assert_eq!(check(&[]).await, []);
        assert_eq!(check(&["\n \n"]).await, []);
    }

    #[tokio::test]
    async fn ndjson_lines_that_are_too_long_are_reported_and_skipped() {
        let long = (1, Err(Code::DocumentTooLarge));
        assert_eq!(check(&["123456789\n{2}\n"]).await, [long.clone(), line(2, "{2}")]);
        assert_eq!(check(&["12345", "67", "89", "0\n{2}"]).await, [long.clone(), line(2, "{2}")]);
        assert_eq!(check(&["123456789"]).await, [long]);
        assert_eq!(check(&["12345678\n"]).await, [line(1, "12345678")]);
    }

    #[tokio::test]
    async fn ndjson_bodies_that_break_off_are_reported() {
        let parts = [Ok(Bytes::from_static(b"{1}\n{2")), Err(std::io::Error::other("gone"))];
        let lines =
            lines(Body::from_stream(futures::stream::iter(parts)), 8, Duration::from_secs(5));
        let found: Vec<_> = lines
            .map(|(number, line)| (number, line.map_err(|problem| problem.code())))
            .collect()
            .await;
        assert_eq!(found, [(1, Ok(Bytes::from_static(b"{1}"))), (2, Err(Code::BadRequest))]);
    }
}
