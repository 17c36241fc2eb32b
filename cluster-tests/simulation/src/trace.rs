//! Trace of a run: a hash over all events, to compare two runs, and the last events as text.
//!
//! Everything of a simulation runs on one thread, so this is a thread's own.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;
use xxhash_rust::xxh3::Xxh3;

use crate::check::SimCoverage;

/// Events kept in words.
const EVENTS_MAX: usize = 400;

struct Trace {
    now: Duration,
    hash: Xxh3,
    events: u64,
    last: VecDeque<String>,
    /// Print each event as it comes.
    aloud: bool,
    /// Log lines of the nodes that none of them may ever write.
    alarms: Vec<String>,
    /// The number of log lines that contain each string in [`COUNTED`].
    counts: [u64; COUNTED.len()],
}

thread_local! {
    static TRACE: RefCell<Trace> = const { RefCell::new(Trace::new()) };
}

impl Trace {
    const fn new() -> Self {
        Self {
            now: Duration::ZERO,
            hash: Xxh3::new(),
            events: 0,
            last: VecDeque::new(),
            aloud: false,
            alarms: Vec::new(),
            counts: [0; COUNTED.len()],
        }
    }
}

/// Starts over. `aloud`: print each event as it comes.
pub fn begin(aloud: bool) {
    TRACE.with_borrow_mut(|trace| {
        *trace = Trace { aloud, ..Trace::new() };
    });
}

/// The simulated time is `now`.
pub fn set_now(now: Duration) {
    TRACE.with_borrow_mut(|trace| trace.now = now);
}

/// The simulated time.
pub fn now() -> Duration {
    TRACE.with_borrow(|trace| trace.now)
}

/// Adds an event to the hash only.
pub fn fold(words: &[u64]) {
    TRACE.with_borrow_mut(|trace| {
        let now = trace.now.as_micros() as u64;
        trace.hash.update(&now.to_le_bytes());
        words.iter().for_each(|word| trace.hash.update(&word.to_le_bytes()));
        trace.events += 1;
    });
}

/// Adds an event to the hash and to the last events.
pub fn note(event: String) {
    TRACE.with_borrow_mut(|trace| {
        trace.hash.update(event.as_bytes());
        trace.events += 1;
        trace.keep(event);
    });
}

/// Prints an event where each is printed; it is part of nothing else.
pub fn detail(event: impl FnOnce() -> String) {
    let aloud = TRACE.with_borrow(|trace| trace.aloud.then_some(trace.now));
    if let Some(now) = aloud {
        eprintln!("{:>10.3} ms      {}", now.as_secs_f64() * 1_000.0, event());
    }
}

/// The hash of all events so far, and their number.
pub fn hash() -> (u64, u64) {
    TRACE.with_borrow(|trace| (trace.hash.digest(), trace.events))
}

/// The last events.
pub fn last() -> Vec<String> {
    TRACE.with_borrow(|trace| trace.last.iter().cloned().collect())
}

/// Log lines that no node may ever write.
pub fn alarms() -> Vec<String> {
    TRACE.with_borrow(|trace| trace.alarms.clone())
}

/// Copies the counters that come from log lines into `coverage`.
pub fn copy_log_counts(coverage: &mut SimCoverage) {
    [
        coverage.repairs,
        coverage.scrubs,
        coverage.stopped_catching_up,
        coverage.purged_under_stream,
        coverage.ages_with_unapplied,
        coverage.large_writes,
        coverage.large_writes_in_run_2,
        coverage.large_writes_in_run_3,
        coverage.transfers_outrun,
    ] = TRACE.with_borrow(|trace| trace.counts);
}

impl Trace {
    fn keep(&mut self, event: String) {
        let line = format!("{:>10.3} ms  {event}", self.now.as_secs_f64() * 1_000.0);
        if self.aloud {
            eprintln!("{line}");
        }
        if self.last.len() == EVENTS_MAX {
            self.last.pop_front();
        }
        self.last.push_back(line);
    }
}

/// Lines by which the product says that it found itself in the wrong.
const ALARMS: [&str; 2] =
    ["an entry was voided although no earlier entry was rejected", "state_diverged"];

/// Log lines that are counted, in the order of [`copy_log_counts`].
const COUNTED: [&str; 9] = [
    "repair_finished",
    "scrub_finished",
    "not caught up yet error=raft is shutting down",
    "the log was purged under an append stream",
    "the age of a stale read includes unapplied entries",
    "large_write_applied",
    "runs=2 held_ms=",
    "runs=3 held_ms=",
    "snapshot_transfer_outrun",
];

/// The modules that write counted lines at the debug level.
pub(crate) const DEBUG_TARGETS: [&str; 3] =
    ["aerodb_raft::upkeep", "aerodb_raft::network::pipeline", "aerodb_raft::read::fresh_view"];

/// Keeps the nodes' log lines among the last events. They are no part of the hash: words may
/// change, behaviour not.
pub struct TraceLogLayer;

impl<S: Subscriber + for<'a> tracing_subscriber::registry::LookupSpan<'a>> Layer<S>
    for TraceLogLayer
{
    fn on_new_span(
        &self,
        attributes: &tracing::span::Attributes<'_>,
        id: &tracing::span::Id,
        context: Context<'_, S>,
    ) {
        let mut name = TraceFieldVisitor::default();
        attributes.record(&mut name);
        if let Some(span) = context.span(id).filter(|span| span.name() == "node") {
            span.extensions_mut().insert(name);
        }
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let mut words = TraceFieldVisitor::default();
        event.record(&mut words);
        let node = context.event_scope(event).and_then(|scope| {
            scope.from_root().find_map(|span| {
                span.extensions().get::<TraceFieldVisitor>().map(|words| words.0.clone())
            })
        });
        let line =
            format!("{:<8}{} {}", node.unwrap_or_default(), event.metadata().level(), words.0);
        // A log line written while the trace itself is at work would find it borrowed; there is
        // none today.
        TRACE.with(|trace| {
            if let Ok(mut trace) = trace.try_borrow_mut() {
                if ALARMS.iter().any(|alarm| line.contains(alarm)) {
                    trace.alarms.push(line.clone());
                }
                for (count, pattern) in trace.counts.iter_mut().zip(COUNTED) {
                    *count += u64::from(line.contains(pattern));
                }
                trace.keep(line);
            }
        });
    }
}

#[derive(Default)]
struct TraceFieldVisitor(String);

impl Visit for TraceFieldVisitor {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let text = match field.name() {
            "message" => format!("{value:?} "),
            "name" => format!("{value:?}"),
            name => format!("{name}={value:?} "),
        };
        if field.name() == "message" { self.0.insert_str(0, &text) } else { self.0.push_str(&text) }
    }
}

#[cfg(test)]
mod tests {
    /// An alarm whose words the product does not log any more never rings.
    #[test]
    fn trace_alarms_are_messages_of_the_product() {
        let product = concat!(
            include_str!("../../../raft/src/propose/epoch.rs"),
            include_str!("../../../raft/src/integrity/digests.rs"),
        );
        for alarm in super::ALARMS {
            assert!(product.contains(&format!("\"{alarm}\"")), "nobody says {alarm:?}");
        }
    }
}
