//! `/admin/logs/stream`: the records of all nodes as they are written.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use aerodb_telemetry::records::{RecordLine, RecordPage, RecordQuery, RecordTime};
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use bytes::Bytes;
use futures::stream;
use http::StatusCode;
use tokio::time::{MissedTickBehavior, interval};

use super::logs::LogSearch;
use super::{TelemetryMessage, ask};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::negotiate::MediaFormat;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::events::{KEEP_ALIVE, event};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{endless, typed};

/// How often the nodes are asked.
const LOOK: Duration = Duration::from_secs(1);
/// Looks without a record after which the client hears that the stream is still there.
const LOOKS_SILENT: u32 = 15;

/// Streams log entries as Server-Sent Events.
///
/// Each `record` event contains a log entry in the format of `/admin/logs`. A `nodes` event lists
/// the unresponsive nodes whenever that list changes.
#[utoipa::path(
    get, path = "/admin/logs/stream", tag = "operations", operation_id = "followLogs",
    params(
        ("since" = Option<String>, Query, description = "Start with up to `limit` existing entries from this time onward"),
        ("level" = Option<String>, Query, description = "The minimum log level"),
        ("name" = Option<String>, Query, description = "The entry name, as for `/admin/logs`"),
        ("node" = Option<u64>, Query, description = "Filter by node ID"),
        ("request_id" = Option<String>, Query, description = "Filter by request ID"),
        ("caller" = Option<String>, Query, description = "Filter by caller"),
        ("status" = Option<String>, Query, description = "Filter requests by HTTP status"),
        ("text" = Option<String>, Query, description = "Return only entries that contain this text"),
        ("limit" = Option<u64>, Query, description = "The maximum number of entries per node per second. Defaults to 100"),
    ),
    responses((status = 200, content_type = "text/event-stream", body = String), ProblemResponses)
)]
pub(crate) async fn follow(
    State(state): State<ApiState>,
    caller: Caller,
    mut params: QueryParams,
) -> Result<Response, Problem> {
    let search = LogSearch::take(&mut params)?;
    params.finish()?;
    search.nodes(&state)?;
    let open = (state.acquire_stream_of(&caller)?, state.metrics().stream());
    let mut looks = interval(LOOK);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let begin = search.query.since.unwrap_or_else(RecordTime::now);
    let tail = LogTail {
        state,
        caller,
        search,
        looks,
        begin,
        next: BTreeMap::new(),
        silent: 0,
        unanswered: BTreeSet::new(),
    };
    let parts = stream::unfold((tail, open), |(mut tail, open)| async move {
        let part = tail.next_part().await?;
        Some((Ok::<_, Infallible>(part), (tail, open)))
    });
    let body = Body::from_stream(parts);
    Ok(endless(typed(StatusCode::OK, MediaFormat::EventStream.content_type(), body)))
}

/// A client that follows the records.
struct LogTail {
    state: ApiState,
    caller: Caller,
    search: LogSearch,
    looks: tokio::time::Interval,
    begin: RecordTime,
    /// From where on each node's records are new.
    next: BTreeMap<u64, RecordTime>,
    /// Looks since something was sent.
    silent: u32,
    unanswered: BTreeSet<u64>,
}

impl LogTail {
    async fn next_part(&mut self) -> Option<Bytes> {
        loop {
            tokio::select! {
                biased;
                () = self.state.shutdown().cancelled() => return None,
                _ = self.looks.tick() => {}
            }
            // A key that was revoked ends what it opened.
            self.caller.confirm(&*self.state.local().ok()?).ok()?;
            let part = self.look().await?;
            self.silent += 1;
            if !part.is_empty() {
                self.silent = 0;
                return Some(part.into());
            }
            if self.silent >= LOOKS_SILENT {
                self.silent = 0;
                return Some(Bytes::from_static(KEEP_ALIVE.as_bytes()));
            }
        }
    }

    /// What has come since the last look.
    async fn look(&mut self) -> Option<String> {
        let nodes = self.search.nodes(&self.state).ok()?;
        let (next, begin, query) = (&self.next, self.begin, &self.search.query);
        let question = |node: u64| {
            let since = Some(next.get(&node).copied().unwrap_or(begin));
            TelemetryMessage::Records(RecordQuery { since, ..query.clone() })
        };
        let found = ask::<RecordPage>(&self.state, &nodes, question).await.ok()?;
        let mut records: Vec<RecordLine> = Vec::new();
        for (node, page) in found.answers {
            // Also where nothing was looked for: it is not looked at again.
            if let Some(newest) = page.newest {
                self.next.insert(node, newest.next());
            }
            records.extend(page.records.into_iter().map(|record| RecordLine { node, ..record }));
        }
        records.sort_by_key(|record| (record.time, record.node));
        let mut part = String::new();
        let unanswered = found.unanswered.into_iter().collect();
        if unanswered != self.unanswered {
            let data = serde_json::json!({ "unanswered": &unanswered });
            event(&mut part, "nodes", None, &data.to_string());
            self.unanswered = unanswered;
        }
        for record in &records {
            event(&mut part, "record", None, &serde_json::to_string(record).ok()?);
        }
        Some(part)
    }
}
