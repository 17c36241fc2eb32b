//! Around every request: its id, the headers that every answer carries, the log line, the metrics,
//! its record and its trace; and the place where a [`Problem`] becomes an answer.

use std::cell::RefCell;
use std::future::poll_fn;
use std::net::IpAddr;
use std::pin::pin;
use std::time::{Duration, Instant, SystemTime};

use axum::Router;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use futures::FutureExt;
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use tower::ServiceExt;

use crate::budget_errors;
use crate::cors;
use crate::fast_path::FastPath;
use crate::local_guard;
use crate::member_origins::MemberOrigins;
use crate::request_record::{AnsweredRequest, HEALTH, known_method, record_of};
use aerodb_api_core::state::NodeInfo;
use aerodb_api_functions::is_preflight;
use aerodb_api_http::budget::{self, REQUEST_ACCOUNT, RequestAccount};
use aerodb_api_http::compression::{self, AcceptedEncodings};
use aerodb_api_http::error::Problem;
use aerodb_api_http::request_id::{self, RequestId, trace_parent};
use aerodb_api_http::route::{CallingFunction, REQUEST_NOTES, RequestNotes, Route};
use aerodb_api_http::{address, headers, panics, path_prefix};
use aerodb_api_storage::tus;
use aerodb_telemetry::stages::StageTimes;
use aerodb_telemetry::traces::{TraceId, TraceParent, TracedRequest};

/// Bytes of one request body that may be in memory, unless `body_bytes_max` is higher: the largest
/// body that a route reads whole is a function of 64 MiB. Routes have lower limits of their own.
const HELD_BODY_BYTES_MAX: usize = 65 << 20;

/// The routes, with what every request passes through. Cheap to clone.
///
/// Not layers of the router: it would box and copy each of them for every request, and some
/// requests take no longer than that.
#[derive(Clone)]
pub struct ApiService {
    front: NodeInfo,
    routes: Router,
    shortcut: Option<FastPath>,
}

impl ApiService {
    pub(crate) fn new(front: NodeInfo, routes: Router) -> Self {
        Self { front, routes, shortcut: None }
    }

    /// Adds the fast path for the most frequent requests.
    pub(crate) fn with_fast_path(self, shortcut: FastPath) -> Self {
        Self { shortcut: Some(shortcut), ..self }
    }

    /// The node that it belongs to.
    pub(crate) fn front(&self) -> &NodeInfo {
        &self.front
    }

    /// Answers a request, whatever happens to it.
    pub async fn answer(&self, mut request: Request) -> Response {
        path_prefix::remove(&mut request, &self.front.options().path_prefix);
        let asked = RequestInfo::of(&request, &self.front);
        let accepted = AcceptedEncodings::of(request.headers());
        let member_page = MemberOrigins::page_of(request.headers(), &self.front);
        let in_flight = self.front.metrics().in_flight();
        let budgets = self.front.budgets();
        let account = RequestAccount::open(budgets, asked.address, &mut request, || {
            self.front.live_limits().body_bytes_max().max(HELD_BODY_BYTES_MAX)
        });
        let answering =
            panics::catch_panic(panics::of_request(asked.id.clone(), self.route(request)));
        // Combinators, not blocks: each of those would have room for all of it twice, and all of it
        // is moved once a request.
        let noted = answering.map(|answer| {
            (answer, REQUEST_NOTES.with(RequestNotes::take), REQUEST_ACCOUNT.with(RefCell::take))
        });
        let noted = REQUEST_ACCOUNT.scope(RefCell::new(account), noted);
        let notes = RequestNotes::new(asked.began, asked.span);
        let (answer, (route, caller, stages, mut facts), account) =
            REQUEST_NOTES.scope(notes, noted).await;
        let mut answer = answer.unwrap_or_else(|panic| panics::panic_response(&panic));
        drop(in_flight);
        let mut problem = answer.extensions_mut().remove::<Problem>();
        // Handlers only see that the body broke off, or that a pattern was not compiled.
        if let Some(failure) = account.failure()
            && (answer.status().is_client_error() || answer.status().is_server_error())
        {
            let form = problem.as_ref().and_then(Problem::form);
            problem = Some(budget_errors::replace(&mut answer, failure, form, asked.uri.path()));
        }
        if let Some(problem) = &problem {
            answer = render_problem(answer, problem, &asked);
        }
        let mut answer = answer.map(|body| panics::guard_body(asked.id.clone(), body));
        if let Err(refusal) = account.meter_response(budgets, &asked.method, &mut answer) {
            let refusal = budget_errors::replace(&mut answer, refusal, None, asked.uri.path());
            answer = render_problem(answer, &refusal, &asked);
            problem = Some(refusal);
        }
        tus::adapt(&asked.method, asked.uri.path(), &mut answer);
        if matches!(asked.method, Method::GET | Method::HEAD) {
            restrict_caching(answer.headers_mut());
        }
        let mut answer = compression::compressed(accepted, answer).await;
        add_common_headers(&mut answer, &asked, &self.front);
        if let Some(origin) = member_page {
            cors::admit_origin(origin, answer.headers_mut());
        }
        if let Some(prefix) = &asked.path_prefix {
            path_prefix::add_to_location(answer.headers_mut(), prefix);
        }
        let (status, took) = (answer.status(), asked.began.elapsed());
        // A function can forward a user's headers together with an operator's credential.
        if let Some(facts) = facts.as_mut() {
            facts.is_from_dashboard &= asked.calling_function.is_none();
        }
        // The dashboard looks up things that may not exist, which is not an error of an app.
        if status.is_client_error() && facts.as_ref().is_some_and(|facts| facts.is_from_dashboard) {
            self.front.metrics().observe(&Route::Dashboard, &asked.method, status, took);
        } else {
            self.front.metrics().observe(&route, &asked.method, status, took);
        }
        log(&asked, route.name(), status, took, problem.as_ref());
        let answered = AnsweredRequest {
            id: &asked.id.0,
            trace: asked.trace(),
            method: &asked.method,
            route: route.name(),
            path: asked.uri.path(),
            caller,
            address: asked.address,
            status,
            problem: problem.as_ref(),
            took,
            stages: &stages,
            facts: facts.as_deref(),
            calling_function: asked.calling_function.as_ref(),
            has_collection: &|name| self.front.has_collection(name),
            is_declared: &|name, path| self.front.is_declared(name, path),
        };
        let options = self.front.options();
        if let Some(record) = record_of(answered, self.front.live_limits().slow_request()) {
            options.telemetry.records.write(record);
        }
        if let Some(span) = asked.span {
            let code = problem.as_ref().map(|problem| problem.code().name());
            let traced = traced_request(&asked, span, &route, status, code, took, stages);
            options.telemetry.traces.send_request(traced);
        }
        answer
    }

    /// Hands a request to the fast path or the router.
    async fn route(&self, request: Request) -> Response {
        if let Some(mode) = &self.front.options().local_mode
            && let Err(refusal) = local_guard::check_request(mode, &request)
        {
            return refusal.into_response();
        }
        if is_preflight(&request)
            && MemberOrigins::page_of(request.headers(), &self.front).is_some()
        {
            let wanted = request.headers().get(header::ACCESS_CONTROL_REQUEST_HEADERS);
            return cors::preflight_answer(wanted.cloned());
        }
        let request = match &self.shortcut {
            Some(shortcut) => match shortcut.answer(request).await {
                Ok(answer) => return answer,
                Err(request) => request,
            },
            None => request,
        };
        let mut handler = pin!(self.routes.clone().oneshot(request));
        match poll_fn(|context| {
            budget::poll_handler(self.front.budgets(), handler.as_mut(), context)
        })
        .await
        {
            Ok(answer) => answer,
            Err(never) => match never {},
        }
    }
}

/// Fields of a request in the log.
struct RequestInfo {
    id: RequestId,
    method: Method,
    uri: Uri,
    /// The caller's span.
    parent: Option<TraceParent>,
    /// Its own span, if it is traced.
    span: Option<TraceParent>,
    address: Option<IpAddr>,
    /// What the client's URL has before the path.
    path_prefix: Option<String>,
    /// The function that sent the request.
    calling_function: Option<CallingFunction>,
    began: Instant,
}

impl RequestInfo {
    fn of(request: &Request, front: &NodeInfo) -> Self {
        let headers: &HeaderMap = request.headers();
        let parent = trace_parent(headers);
        let is_traced = !request.uri().path().starts_with(HEALTH);
        Self {
            id: RequestId::from_headers(headers),
            method: request.method().clone(),
            uri: request.uri().clone(),
            parent,
            span: is_traced.then(|| front.options().telemetry.traces.begin(parent)).flatten(),
            address: address::client(
                request.extensions(),
                headers,
                &front.options().trusted_proxies,
            ),
            // Where a function leads to is its own matter.
            path_prefix: path_prefix::of_client(&front.options().path_prefix, headers)
                .filter(|_| !request.uri().path().starts_with("/functions/v1/")),
            calling_function: request.extensions().get::<CallingFunction>().cloned(),
            began: Instant::now(),
        }
    }

    /// The trace that it belongs to.
    fn trace(&self) -> Option<TraceId> {
        self.span.or(self.parent).map(|span| span.trace)
    }
}

/// What the trace of a request has of it.
fn traced_request(
    asked: &RequestInfo,
    own: TraceParent,
    route: &Route,
    status: StatusCode,
    code: Option<&'static str>,
    took: Duration,
    stages: StageTimes,
) -> TracedRequest {
    let is_matched = !matches!(route, Route::Unmatched);
    TracedRequest {
        own,
        parent: asked.parent,
        method: known_method(&asked.method),
        route: is_matched.then(|| route.name().to_owned()),
        status: status.as_u16(),
        code,
        ended: SystemTime::now(),
        took,
        stages,
    }
}

/// The problem's own answer, with what the layers in between have added (CORS, `Allow`).
fn render_problem(placeholder: Response, problem: &Problem, asked: &RequestInfo) -> Response {
    let mut answer = problem.render(&asked.id.0);
    for (name, value) in placeholder.headers() {
        if name != header::CONTENT_LENGTH && !answer.headers().contains_key(name) {
            answer.headers_mut().append(name, value.clone());
        }
    }
    if asked.method == Method::HEAD {
        *answer.body_mut() = axum::body::Body::empty();
    }
    answer
}

/// Only the client itself may keep what it read, and it has to ask each time whether that still
/// holds. Proxies and browsers would otherwise decide by themselves how long a document is good
/// for, and for which users.
fn restrict_caching(headers: &mut HeaderMap) {
    headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("private, no-cache"));
    // CORS has named others already.
    headers.append(
        header::VARY,
        HeaderValue::from_static("accept, accept-encoding, authorization, apikey"),
    );
}

fn add_common_headers(answer: &mut Response, asked: &RequestInfo, front: &NodeInfo) {
    let not_modified = answer.status() == StatusCode::NOT_MODIFIED;
    let headers = answer.headers_mut();
    // `Content-Length` may state the length of the document, not that of the empty body (RFC 9110,
    // 8.6).
    if not_modified {
        headers.remove(header::CONTENT_LENGTH);
    }
    if let Ok(id) = HeaderValue::from_str(&asked.id.0) {
        headers.insert(request_id::HEADER, id);
    }
    headers.insert(headers::NODE, front.node().clone());
    // Whatever was not read at some revision was answered at the one that this node has.
    if !headers.contains_key(headers::REVISION)
        && let Some(revision) = front.revision()
    {
        headers.insert(headers::REVISION, HeaderValue::from(revision));
    }
}

fn log(
    asked: &RequestInfo,
    route: &str,
    status: StatusCode,
    took: Duration,
    problem: Option<&Problem>,
) {
    let RequestInfo { id, method, uri, .. } = asked;
    // The path only: a query may hold secrets.
    let trace = asked.trace().map(tracing::field::display);
    let (id, path, ms) = (&*id.0, uri.path(), took.as_secs_f64() * 1_000.0);
    let (status_code, code) = (status.as_u16(), problem.map(|problem| problem.code().name()));
    if status.is_server_error() {
        let (detail, cause) = (problem.map(Problem::detail), problem.and_then(Problem::cause));
        tracing::warn!(request_id = id, trace_id = trace, %method, path, route, status = status_code, ms, code, detail, cause, "request failed");
    } else {
        tracing::debug!(request_id = id, trace_id = trace, %method, path, route, status = status_code, ms, code, "request");
    }
}
