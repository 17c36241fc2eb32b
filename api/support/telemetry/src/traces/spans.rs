//! Spans of what nodes did for requests. Their names and attributes are templates of routes, names
//! of stages, and figures: there is no way to put in what a client has sent.

use std::borrow::Cow;
use std::time::{Duration, SystemTime};

use opentelemetry::trace::{SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceState};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_sdk::trace::{SpanData, SpanEvents, SpanLinks};

use super::context::TraceParent;
use crate::stages::{LeaderTimes, StageTimes};

/// Name of what measures the spans.
const SCOPE: &str = "aerodb";

/// A request that was answered, for its trace.
#[derive(Clone, Debug)]
pub struct TracedRequest {
    /// Its own span.
    pub own: TraceParent,
    /// The caller's span.
    pub parent: Option<TraceParent>,
    /// The method, if it is a known one.
    pub method: Option<&'static str>,
    /// The template of its route, if it has one.
    pub route: Option<String>,
    /// The status of the answer.
    pub status: u16,
    /// The error code of a failure.
    pub code: Option<&'static str>,
    /// When it was answered.
    pub ended: SystemTime,
    /// How long that took.
    pub took: Duration,
    /// Its stages.
    pub stages: StageTimes,
}

/// A command of another node that this one has decided as the leader.
#[derive(Clone, Debug)]
pub struct TracedCommand {
    /// The span of the write at the other node.
    pub parent: TraceParent,
    /// How long it took here.
    pub times: LeaderTimes,
    /// When it was answered.
    pub ended: SystemTime,
}

impl TracedRequest {
    /// The request's span, and below it those of its stages on this node. Another leader sends its
    /// own.
    pub(super) fn spans(self) -> Vec<SpanData> {
        let Self { own, parent, method, route, status, code, ended, took, stages } = self;
        let start = before(ended, took);
        let mut attributes = vec![
            KeyValue::new("http.request.method", method.unwrap_or("_OTHER")),
            KeyValue::new("http.response.status_code", i64::from(status)),
        ];
        let mut name = method.unwrap_or("HTTP").to_owned();
        if let Some(route) = route {
            name = format!("{name} {route}");
            attributes.push(KeyValue::new("http.route", route));
        }
        let has_failed = status >= 500;
        if has_failed {
            let kind = code.map_or_else(|| Cow::Owned(status.to_string()), Cow::Borrowed);
            attributes.push(KeyValue::new("error.type", kind));
        }
        let mut request = span(own, parent.map(|parent| parent.span), name, start, took);
        request.parent_span_is_remote = parent.is_some();
        request.span_kind = SpanKind::Server;
        request.attributes = attributes;
        if has_failed {
            request.status = Status::error("");
        }
        let mut spans = vec![request];
        for timed in stages.all() {
            let stage = own.child(timed.slot);
            let start = start + timed.start;
            match timed.leader {
                None => {
                    let name = timed.stage.name();
                    spans.push(span(stage, Some(own.span), name, start, timed.took));
                }
                Some(leader) if leader.is_here => {
                    let (own, name) = (stage.fresh(), timed.stage.name());
                    spans.push(span(own, Some(stage.span), name, start, timed.took));
                }
                Some(_) => {}
            }
        }
        spans
    }

    /// How many spans it has, at most.
    pub(super) fn count(&self) -> usize {
        1 + self.stages.count()
    }
}

impl TracedCommand {
    /// Spans of the leader's stages, below that of the write at the other node.
    pub(super) fn spans(self) -> Vec<SpanData> {
        let start = before(self.ended, self.times.total());
        let stages = self.times.stages(Duration::ZERO).into_iter();
        let spans = stages.map(|(stage, after, took)| {
            let own = self.parent.fresh();
            let mut span = span(own, Some(self.parent.span), stage.name(), start + after, took);
            span.parent_span_is_remote = true;
            span
        });
        spans.collect()
    }
}

fn before(time: SystemTime, by: Duration) -> SystemTime {
    time.checked_sub(by).unwrap_or(time)
}

fn span(
    own: TraceParent,
    parent: Option<u64>,
    name: impl Into<Cow<'static, str>>,
    start: SystemTime,
    took: Duration,
) -> SpanData {
    let (trace, id) = (own.trace.0.into(), own.span.into());
    SpanData {
        span_context: SpanContext::new(trace, id, TraceFlags::SAMPLED, false, TraceState::NONE),
        parent_span_id: parent.map_or(SpanId::INVALID, SpanId::from),
        parent_span_is_remote: false,
        span_kind: SpanKind::Internal,
        name: name.into(),
        start_time: start,
        end_time: start + took,
        attributes: Vec::new(),
        dropped_attributes_count: 0,
        events: SpanEvents::default(),
        links: SpanLinks::default(),
        status: Status::Unset,
        instrumentation_scope: InstrumentationScope::builder(SCOPE).build(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stages::RequestStage;

    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7-01";

    fn request(is_here: bool) -> TracedRequest {
        let parent: TraceParent = PARENT.parse().unwrap();
        let ms = Duration::from_millis;
        let mut stages = StageTimes::default();
        let write = stages.begin(RequestStage::Write, ms(1)).unwrap();
        let (queue, decide, commit) = (ms(1), ms(1), ms(1));
        let times = LeaderTimes { leader: 2, is_here, queue, decide, commit };
        stages.add_leader(write, times);
        stages.end(write, ms(5));
        TracedRequest {
            own: parent.fresh(),
            parent: Some(parent),
            method: Some("PUT"),
            route: Some("/api/{collection}/{id}".to_owned()),
            status: 503,
            code: Some("no_leader"),
            ended: SystemTime::UNIX_EPOCH + ms(1_000),
            took: ms(6),
            stages,
        }
    }

    #[test]
    fn write_is_one_trace_of_both_nodes() {
        let parent: TraceParent = PARENT.parse().unwrap();
        let follower = request(false);
        let first = StageTimes::default().begin(RequestStage::Write, Duration::ZERO).unwrap();
        let write = follower.own.child(first);
        let spans = follower.spans();
        let names: Vec<&str> = spans.iter().map(|span| &*span.name).collect();
        assert_eq!(names, ["PUT /api/{collection}/{id}", "write"]);
        assert_eq!(spans[0].parent_span_id, SpanId::from(parent.span));
        assert_eq!(spans[1].parent_span_id, spans[0].span_context.span_id());
        assert_eq!(spans[1].span_context.span_id(), SpanId::from(write.span));
        assert!(matches!(spans[0].status, Status::Error { .. }));

        let times = LeaderTimes {
            leader: 2,
            is_here: true,
            queue: Duration::ZERO,
            decide: Duration::ZERO,
            commit: Duration::from_millis(3),
        };
        let command = TracedCommand { parent: write, times, ended: SystemTime::UNIX_EPOCH };
        let at_leader = command.spans();
        assert_eq!(at_leader.len(), 3);
        for span in &at_leader {
            assert_eq!(span.parent_span_id, spans[1].span_context.span_id());
            assert_eq!(span.span_context.trace_id(), spans[0].span_context.trace_id());
        }
    }

    #[test]
    fn leader_sends_its_stages_with_its_own_request() {
        let spans = request(true).spans();
        let names: Vec<&str> = spans.iter().skip(1).map(|span| &*span.name).collect();
        assert_eq!(names, ["write", "queue", "decide", "commit"]);
        let write = spans[1].span_context.span_id();
        assert!(spans.iter().skip(2).all(|span| span.parent_span_id == write));
    }
}
