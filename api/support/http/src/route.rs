//! What is learned of a request while it is answered: its route, its caller and its stages.
//! Metrics, the log, records and traces name them.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Instant;

use aerodb_telemetry::stages::{LeaderTimes, RequestStage, StageSlot, StageTimes};
use aerodb_telemetry::traces::TraceParent;
use axum::extract::{MatchedPath, Request};
use axum::middleware::Next;
use axum::response::Response;
use http::Method;

use crate::error::{Code, Problem};

/// The route to a document, as the router names it.
pub const DOCUMENT: &str = "/api/{collection}/{id}";
/// The route by which users ask for themselves.
pub const USER: &str = "/auth/v1/user";
/// The route to the rows of a collection, as the router names it.
pub const ROWS: &str = "/rest/v1/{collection}";

tokio::task_local! {
    /// What is known of the request that this task answers.
    pub static REQUEST_NOTES: RequestNotes;
}

/// What is learned of a request while it is answered.
pub struct RequestNotes {
    /// When the request came.
    began: Instant,
    /// Its span, if it is traced.
    span: Option<TraceParent>,
    route: Cell<Route>,
    caller: Cell<Option<Arc<str>>>,
    stages: RefCell<StageTimes>,
    /// Boxed, because most requests have none.
    facts: Cell<Option<Box<RequestFacts>>>,
}

/// What services know about a request. It is logged, so it never contains what a client sent.
#[derive(Debug, Default)]
pub struct RequestFacts {
    /// The existing function or stored query that the request called.
    pub function: Option<String>,
    /// The first existing bucket that the request used.
    pub bucket: Option<String>,
    /// The code of an error that is not a [`Problem`], such as `PGRST116`.
    pub error_code: Option<&'static str>,
    /// Whether an operator sent the request from the dashboard.
    pub is_from_dashboard: bool,
}

/// An extension of the requests that a function sends to this node's API.
#[derive(Clone, Debug)]
pub struct CallingFunction {
    /// The function's name.
    pub name: Arc<str>,
    /// Whether the request uses the service key that the function was given.
    pub uses_service_key: bool,
}

impl RequestNotes {
    /// Notes of a request that came at `began`, with its span if it is traced.
    pub fn new(began: Instant, span: Option<TraceParent>) -> Self {
        let (route, caller, stages) = (Cell::default(), Cell::default(), RefCell::default());
        Self { began, span, route, caller, stages, facts: Cell::default() }
    }

    /// Takes the route, the id of the caller if there is one, the stages and the facts.
    pub fn take(&self) -> (Route, Option<Arc<str>>, StageTimes, Option<Box<RequestFacts>>) {
        (self.route.take(), self.caller.take(), self.stages.take(), self.facts.take())
    }
}

/// A stage of the request that this task answers. It ends when this is dropped.
#[must_use = "the stage ends at once"]
pub struct StageGuard(Option<StageSlot>);

/// Begins `stage` of the request that this task answers.
pub fn begin_stage(stage: RequestStage) -> StageGuard {
    let begin =
        |notes: &RequestNotes| notes.stages.borrow_mut().begin(stage, notes.began.elapsed());
    // Background work has no request.
    StageGuard(REQUEST_NOTES.try_with(begin).ok().flatten())
}

impl StageGuard {
    /// The `traceparent` by which other nodes put their spans below this stage; empty if the
    /// request is not traced.
    pub fn traceparent(&self) -> String {
        let span = REQUEST_NOTES.try_with(|notes| notes.span).ok().flatten();
        let below = self.0.zip(span).map(|(slot, span)| span.child(slot).to_string());
        below.unwrap_or_default()
    }

    /// Adds what the leader did for this stage.
    pub fn add_leader(&self, times: LeaderTimes) {
        let Some(slot) = self.0 else { return };
        let _ = REQUEST_NOTES.try_with(|notes| notes.stages.borrow_mut().add_leader(slot, times));
    }
}

impl Drop for StageGuard {
    fn drop(&mut self) {
        let Some(slot) = self.0 else { return };
        let _ = REQUEST_NOTES
            .try_with(|notes| notes.stages.borrow_mut().end(slot, notes.began.elapsed()));
    }
}

/// The route that answers a request.
#[derive(Default)]
pub enum Route {
    /// None.
    #[default]
    Unmatched,
    /// The one to documents, by the short way.
    Document,
    /// The one by which users ask for themselves, by the short way.
    User,
    /// The one to the rows of a collection, by the short way.
    Rows,
    /// In metrics, replaces the route of a dashboard request that was rejected.
    Dashboard,
    /// Whichever the router found.
    Matched(MatchedPath),
}

impl Route {
    /// Its template, as figures and the log name it.
    pub fn name(&self) -> &str {
        match self {
            Self::Unmatched => "unmatched",
            Self::Document => DOCUMENT,
            Self::User => USER,
            Self::Rows => ROWS,
            Self::Dashboard => "dashboard",
            Self::Matched(path) => path.as_str(),
        }
    }
}

impl From<Option<MatchedPath>> for Route {
    fn from(path: Option<MatchedPath>) -> Self {
        path.map_or(Self::Unmatched, Self::Matched)
    }
}

/// Tells the service which route answers: only the router or the fast path knows.
pub fn record_route(route: Route) {
    // Outside of the service no task asks.
    let _ = REQUEST_NOTES.try_with(|notes| notes.route.set(route));
}

/// Tells the service who asks: only authentication knows.
pub fn record_caller(id: &Arc<str>) {
    let _ = REQUEST_NOTES.try_with(|notes| notes.caller.set(Some(id.clone())));
}

fn record_fact(change: impl FnOnce(&mut RequestFacts)) {
    let _ = REQUEST_NOTES.try_with(|notes| {
        let mut facts = notes.facts.take().unwrap_or_default();
        change(&mut facts);
        notes.facts.set(Some(facts));
    });
}

/// Records the function or stored query that the request calls. It must exist: other names in a
/// path can be user values.
pub fn record_function(name: &str) {
    record_fact(|facts| facts.function = Some(name.to_owned()));
}

/// Records an existing bucket that the request uses, unless one is recorded already.
pub fn record_bucket(name: &str) {
    record_fact(|facts| {
        facts.bucket.get_or_insert_with(|| name.to_owned());
    });
}

/// Records the code of an error that a service renders itself.
pub fn record_error_code(code: &'static str) {
    record_fact(|facts| facts.error_code = Some(code));
}

/// Records that an operator sent the request from the dashboard.
pub fn record_dashboard_request() {
    record_fact(|facts| facts.is_from_dashboard = true);
}

/// Answers a request whose path takes other methods.
pub async fn no_method(method: Method, route: Option<MatchedPath>) -> Problem {
    record_route(route.into());
    let detail = format!("method {method} is not allowed for this path: see the `Allow` header");
    Problem::new(Code::MethodNotAllowed, detail)
}

/// A layer for routes that have no other that says which they are.
pub async fn record_matched_path(
    route: Option<MatchedPath>,
    request: Request,
    next: Next,
) -> Response {
    record_route(route.into());
    next.run(request).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn stages_belong_to_the_request_of_their_task() {
        assert_eq!(begin_stage(RequestStage::Query).traceparent(), "", "there is no request");
        let parent = "00-0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7-01".parse().unwrap();
        let notes = RequestNotes::new(Instant::now(), Some(parent));
        let work = async {
            drop(begin_stage(RequestStage::ReadBody));
            let write = begin_stage(RequestStage::Write);
            let below = write.traceparent();
            assert_ne!(below, parent.to_string());
            drop(write);
            assert!(below.contains(&parent.trace.to_string()), "{below}");
            REQUEST_NOTES.with(RequestNotes::take).2.recorded().len()
        };
        assert_eq!(REQUEST_NOTES.scope(notes, work).await, 2);
    }
}
