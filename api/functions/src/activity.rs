//! The recent calls of functions on this node, their output, and sums. All of it is in memory.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aerodb_telemetry::records::{FieldValue, Record, RecordLevel, RecordLog};
use aerodb_wasm::{CallReport, StandardStream};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::metrics::{BacklogGauges, Metrics};
use super::redaction::redact;
use super::source_map::FrameMapper;

/// Calls that are remembered.
const INVOCATIONS_MAX: usize = 5_000;
/// Deliveries to webhooks that are remembered, on top of calls.
const DELIVERIES_MAX: usize = 1_000;
/// Bytes of printed lines that are remembered.
const LINES_BYTES_MAX: usize = 8 << 20;
/// Memory of a line beside its text, about.
const LINE_BYTES: usize = 200;
/// Lines of a function that have records of their own within a minute. More are counted.
const RECORDS_PER_MINUTE: u32 = 6_000;

/// A function invocation.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = FunctionInvocation)]
pub(crate) struct Invocation {
    /// The start time (RFC 3339).
    pub(super) time: String,
    pub(super) request_id: String,
    pub(super) function: String,
    pub(super) version: u64,
    /// `http`, `database`, `signup`, `schedule`, `job` or `async`.
    pub(super) cause: String,
    pub(super) node: u64,
    /// The HTTP status of the response, or null if there was no response.
    pub(super) status: Option<u16>,
    /// The reason for the failure.
    pub(super) error: Option<String>,
    pub(super) duration_ms: f64,
    pub(super) cpu_ms: f64,
    pub(super) memory_bytes: u64,
    /// Whether this was a cold start, in which the component had to be loaded first.
    pub(super) cold: bool,
    /// The memory image that a JavaScript function started from: `evaluated` if its top-level code
    /// had already run, or `compiled` if only its bytecode was ready. Null without an image.
    pub(super) image: Option<String>,
}

impl Invocation {
    /// Whether it counts as an error. An exception in JavaScript source is answered with 500.
    pub(super) fn has_failed(&self) -> bool {
        self.error.is_some() || self.status.is_some_and(|status| status >= 500)
    }
}

/// A line of function output.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = FunctionLine)]
pub(crate) struct LogLine {
    /// When the line was written (RFC 3339).
    pub(super) time: String,
    pub(super) function: String,
    pub(super) version: u64,
    pub(super) request_id: String,
    pub(super) node: u64,
    /// `stdout`, `stderr`, or `system` for messages from AeroDB about the invocation.
    pub(super) stream: String,
    pub(super) text: String,
}

/// Totals for all invocations since the node started.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = FunctionTotals)]
pub(crate) struct CallTotals {
    pub(super) calls: u64,
    pub(super) errors: u64,
    pub(super) cold_starts: u64,
    pub(super) duration_ms: f64,
    pub(super) cpu_ms: f64,
    /// The peak memory use of a single invocation.
    pub(super) memory_bytes: u64,
}

impl CallTotals {
    /// Adds what another node has counted.
    pub(super) fn add(&mut self, other: &Self) {
        self.calls += other.calls;
        self.errors += other.errors;
        self.cold_starts += other.cold_starts;
        self.duration_ms += other.duration_ms;
        self.cpu_ms += other.cpu_ms;
        self.memory_bytes = self.memory_bytes.max(other.memory_bytes);
    }
}

#[derive(Default)]
pub(super) struct ActivityLog {
    kept: Mutex<RecentActivity>,
    /// Set when the node starts.
    metrics: OnceLock<Metrics>,
    /// Set when the node starts: lines are kept there for days.
    records: OnceLock<RecordLog>,
}

#[derive(Default)]
struct RecentActivity {
    invocations: VecDeque<Invocation>,
    deliveries: VecDeque<Invocation>,
    lines: VecDeque<LogLine>,
    lines_bytes: usize,
    totals: BTreeMap<String, CallTotals>,
}

impl ActivityLog {
    /// Has calls counted in `metrics`, too.
    pub(super) fn measure(&self, metrics: Metrics) {
        // It is called once.
        let _ = self.metrics.set(metrics);
    }

    /// Has lines kept in `records`, too.
    pub(super) fn record(&self, records: RecordLog) {
        let _ = self.records.set(records);
    }

    /// Counts a call that waited for its function.
    pub(super) fn cold_start(&self, function: &str, took: Duration) {
        if let Some(metrics) = self.metrics.get() {
            metrics.cold_start(function, took);
        }
    }

    /// Shows which changes of a trigger wait.
    pub(super) fn trigger(&self, function: &str, collection: &str) -> BacklogGauges {
        self.metrics
            .get()
            .map_or_else(BacklogGauges::default, |metrics| metrics.trigger(function, collection))
    }

    fn line(&self, line: LogLine) {
        if let Some(records) = self.records.get() {
            records.write(record_of(&line));
        }
        let mut kept = self.kept.lock();
        kept.lines_bytes += line.text.len() + LINE_BYTES;
        kept.lines.push_back(line);
        while kept.lines_bytes > LINES_BYTES_MAX
            && let Some(oldest) = kept.lines.pop_front()
        {
            kept.lines_bytes -= oldest.text.len() + LINE_BYTES;
        }
    }

    fn ended(&self, invocation: Invocation) {
        if let Some(metrics) = self.metrics.get() {
            metrics.ended(&invocation);
        }
        let mut kept = self.kept.lock();
        let one = CallTotals {
            calls: 1,
            errors: invocation.has_failed().into(),
            cold_starts: invocation.cold.into(),
            duration_ms: invocation.duration_ms,
            cpu_ms: invocation.cpu_ms,
            memory_bytes: invocation.memory_bytes,
        };
        kept.totals.entry(invocation.function.clone()).or_default().add(&one);
        if kept.invocations.len() >= INVOCATIONS_MAX {
            kept.invocations.pop_front();
        }
        kept.invocations.push_back(invocation);
    }

    /// Keeps a delivery to a webhook. Failed ones stay for longer.
    pub(super) fn delivered(&self, delivery: Invocation) {
        let mut kept = self.kept.lock();
        if kept.deliveries.len() >= DELIVERIES_MAX {
            // Of the webhook with the most: one that fails must not hide what others have taken.
            let mut counts = BTreeMap::<&str, usize>::new();
            for one in &kept.deliveries {
                *counts.entry(&one.function).or_default() += 1;
            }
            let most = counts.into_iter().max_by_key(|(_, count)| *count);
            let most = most.map(|(webhook, _)| webhook.to_owned()).unwrap_or_default();
            let taken = |one: &Invocation| one.function == most && one.error.is_none();
            let oldest = kept.deliveries.iter().position(taken);
            let oldest =
                oldest.or_else(|| kept.deliveries.iter().position(|one| one.function == most));
            kept.deliveries.remove(oldest.unwrap_or(0));
        }
        kept.deliveries.push_back(delivery);
    }

    /// The last calls of a function, or deliveries of a webhook, after a time, the oldest first.
    pub(super) fn invocations(&self, function: &str, since: &str, limit: usize) -> Vec<Invocation> {
        let kept = self.kept.lock();
        let wanted = |one: &&Invocation| one.function == function && one.time.as_str() > since;
        // No function has the name of a webhook's owner.
        let all = kept.invocations.iter().rev().chain(kept.deliveries.iter().rev());
        let mut found: Vec<_> = all.filter(wanted).take(limit).cloned().collect();
        found.reverse();
        found
    }

    /// The last lines of a function after a time, the oldest first; only of `request` if it is
    /// given.
    pub(super) fn lines(
        &self,
        function: &str,
        since: &str,
        request: Option<&str>,
        limit: usize,
    ) -> Vec<LogLine> {
        let kept = self.kept.lock();
        let wanted = |one: &&LogLine| {
            one.function == function
                && one.time.as_str() > since
                && request.is_none_or(|request| one.request_id == request)
        };
        let mut found: Vec<_> =
            kept.lines.iter().rev().filter(wanted).take(limit).cloned().collect();
        found.reverse();
        found
    }

    pub(super) fn totals(&self) -> BTreeMap<String, CallTotals> {
        self.kept.lock().totals.clone()
    }
}

/// The record of a line. Its text is the function's own.
fn record_of(line: &LogLine) -> Record {
    let level = if line.stream == "stdout" { RecordLevel::Info } else { RecordLevel::Warn };
    Record::new(level, "function", line.text.clone())
        .of_request(line.request_id.as_str().into())
        .with("function", FieldValue::name_of(&line.function))
        .with("version", line.version)
        .with("stream", FieldValue::name_of(&line.stream))
        .at_most(RECORDS_PER_MINUTE, ("function", &line.function))
}

/// The journal of one call.
pub(super) struct CallJournal {
    pub(super) activity: Arc<ActivityLog>,
    /// The call as it begins.
    pub(super) begun: Invocation,
    /// Values that are masked in logs.
    pub(super) secrets: Vec<String>,
    pub(super) log_bytes_max: u64,
    pub(super) printed_bytes: AtomicU64,
    pub(super) frames: FrameMapper,
}

impl CallJournal {
    /// Keeps a line that the function printed.
    pub(super) fn print(&self, stream: StandardStream, text: String) {
        // Output beyond the limit is dropped, so it is not worth mapping.
        if self.printed_bytes.load(Ordering::Relaxed) > self.log_bytes_max {
            return;
        }
        let text = self.frames.map_frames(text);
        let bytes = text.len() as u64 + 1;
        let before = self.printed_bytes.fetch_add(bytes, Ordering::Relaxed);
        if before > self.log_bytes_max {
            return;
        }
        if before + bytes > self.log_bytes_max {
            return self.note(format!(
                "output truncated: the invocation exceeded log_bytes_max ({})",
                self.log_bytes_max
            ));
        }
        self.line(if stream == StandardStream::Out { "stdout" } else { "stderr" }, text);
    }

    /// Tells something about the call.
    pub(super) fn note(&self, text: String) {
        self.line("system", text);
    }

    fn line(&self, stream: &str, text: String) {
        let text = redact(text, &self.secrets);
        let Invocation { function, version, request_id, node, .. } = &self.begun;
        self.activity.line(LogLine {
            time: aerodb_engine::rfc3339(aerodb_api_http::clock::now_ms()),
            function: function.clone(),
            version: *version,
            request_id: request_id.clone(),
            node: *node,
            stream: stream.to_owned(),
            text,
        });
    }

    /// Writes down how the call ended.
    pub(super) fn end(&self, report: &CallReport) {
        let ms = |time: std::time::Duration| (time.as_secs_f64() * 10_000.0).round() / 10.0;
        let error =
            report.failure.as_ref().map(|failure| redact(failure.to_string(), &self.secrets));
        if let Some(error) = &error {
            self.note(format!("invocation failed: {error}"));
        }
        self.activity.ended(Invocation {
            status: report.status,
            error,
            duration_ms: ms(report.wall),
            cpu_ms: ms(report.cpu),
            memory_bytes: report.memory_bytes as u64,
            ..self.begun.clone()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn function_log_hides_secrets_and_is_bounded() {
        let activity = Arc::new(ActivityLog::default());
        let begun = Invocation {
            time: String::new(),
            request_id: "r".into(),
            function: "f".into(),
            version: 1,
            cause: "http".into(),
            node: 1,
            status: None,
            error: None,
            duration_ms: 0.0,
            cpu_ms: 0.0,
            memory_bytes: 0,
            cold: false,
            image: None,
        };
        let journal = CallJournal {
            activity: activity.clone(),
            begun,
            secrets: vec!["sk_live_1".into(), "on".into()],
            log_bytes_max: 40,
            printed_bytes: AtomicU64::new(0),
            frames: FrameMapper::default(),
        };
        for text in ["key sk_live_1 is on", "0123456789012345678901234", "x", "y"] {
            journal.print(StandardStream::Out, text.to_owned());
        }
        let texts: Vec<_> =
            activity.lines("f", "", None, 10).into_iter().map(|line| line.text).collect();
        assert_eq!(texts.len(), 2, "{texts:?}");
        assert_eq!(texts[0], "key *** is on");
        assert!(texts[1].contains("log_bytes_max (40)"), "{texts:?}");
        assert!(
            activity.lines("f", "", Some("other"), 10).is_empty()
                && activity.lines("g", "", None, 10).is_empty()
        );
    }
}
