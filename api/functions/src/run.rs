//! One call of a function on this node.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use aerodb_wasm::{CallFailure, CallReport, FunctionCall, ImageStage, Limit};
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::response::Response;
use http::{HeaderValue, StatusCode, Uri, header};
use tokio::sync::oneshot;
use uuid::Uuid;

use super::activity::{CallJournal, Invocation};
use super::database_socket::DatabaseSockets;
use super::node::FunctionHost;
use super::operator_credentials::ReplacedCredentials;
use super::outbound::OutboundGateway;
use super::record::FunctionDocument;
use super::redaction::header_secrets;
use super::source_map::FrameMapper;
use super::startup::{CallStart, FunctionEnvironment};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::budget::current_caller;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;
use aerodb_api_http::request_id::RequestId;
use aerodb_api_http::response::{endless, unbuffered};

/// How deep functions may call each other.
const DEPTH_MAX: u8 = 8;
/// Where a function finds this node's API.
pub(super) const INSIDE: &str = "aerodb.internal";

/// How many functions have called each other before this request. No request from outside has one.
#[derive(Clone, Copy, Default)]
pub(super) struct CallDepth(pub(super) u8);

/// Calls the active version of `function`. The path of `request` begins with the function's name,
/// as Supabase's do.
pub(super) async fn run(
    state: &ApiState,
    function: &FunctionDocument,
    cause: &str,
    request: Request,
) -> Result<Response, Problem> {
    let depth = request.extensions().get::<CallDepth>().copied().unwrap_or_default();
    if depth.0 > DEPTH_MAX {
        return Err(Problem::new(
            Code::FunctionLoop,
            format!("nested function invocations reached the depth limit of {DEPTH_MAX}"),
        ));
    }
    let (node, version, settings) =
        (FunctionHost::of(state), function.active()?, &function.settings);
    let runtime = node.runtime(state)?;
    let calls_max = settings.limits.calls_running_max();
    let turn = node
        .running
        .admit(&function.name, calls_max, current_caller(), || runtime.create_share())?;
    let began = Instant::now();
    let ready = node.prepare(state, version).await?;
    if ready.cold {
        node.activity.cold_start(&function.name, began.elapsed());
    }
    let (mut parts, body) = request.into_parts();
    let (by_developer, limits) = (version.by_developer, settings.limits.of_call());
    let environment = FunctionEnvironment::read(state, function, version)?;
    let configured = &environment.configured;
    let replaced =
        ReplacedCredentials::find(state, &parts, configured, by_developer, limits.wall_ms_max)
            .await?;
    replaced.replace_in_request(&mut parts)?;
    let start = environment.choose_start(&ready, &parts, &replaced, &limits)?;
    let request = Request::from_parts(parts, body);
    let secrets = configured.values().chain(replaced.secrets()).cloned();
    let request_id = panics::contained_panic().and_then(|contained| contained.request_id);
    let request_id = request_id.unwrap_or_else(|| Uuid::now_v7().to_string());
    let journal = Arc::new(CallJournal {
        activity: node.activity.clone(),
        begun: Invocation {
            time: aerodb_engine::rfc3339(state.now_ms()),
            request_id: request_id.clone(),
            function: function.name.clone(),
            version: version.version,
            cause: cause.to_owned(),
            node: state.handle().node_id(),
            status: None,
            error: None,
            duration_ms: 0.0,
            cpu_ms: 0.0,
            memory_bytes: 0,
            cold: ready.cold,
            image: start.stage.map(|stage| stage_name(stage).to_owned()),
        },
        secrets: secrets.chain(header_secrets(request.headers())).collect(),
        log_bytes_max: settings.limits.log_bytes_max(),
        printed_bytes: AtomicU64::new(0),
        frames: FrameMapper::new(&function.name, ready.source().cloned()),
    });
    let CallStart { function: loaded, identity, .. } = start;
    let printer = journal.clone();
    let (id, threads) = (RequestId(request_id.as_str().into()), runtime.threads());
    let call = FunctionCall {
        request: request.map(aerodb_wasm::body),
        env: identity.variables,
        caller: turn.share.clone(),
        limits,
        printed: Arc::new(move |stream, text| printer.print(stream, text)),
        outgoing: Arc::new(OutboundGateway {
            state: state.clone(),
            serving: node.serving_function(&function.name)?,
            keys: Arc::new(identity.keys),
            own_url: environment.own_url,
            sockets: DatabaseSockets::new(identity.database_host),
            depth,
            allowed_hosts: settings.allowed_hosts.clone(),
            journal: journal.clone(),
        }),
        spawner: Arc::new(panics::task_spawner(threads.clone(), id.clone())),
    };
    let (sender, answer) = oneshot::channel();
    let running = async move {
        let _turn = turn;
        let report = panics::catch_panic(loaded.run(call, sender)).await;
        let report = report.unwrap_or_else(|panic| crashed(&panic));
        drop(replaced);
        journal.end(&report);
        report
    };
    let running = threads.spawn(panics::of_request(id, running));
    match answer.await {
        Ok(answer) => Ok(dressed(answer.map(Body::new))),
        Err(_) => Err(failed(&function.name, &running.await.map_err(Problem::from_join_error)?)),
    }
}

fn stage_name(stage: ImageStage) -> &'static str {
    match stage {
        ImageStage::Compiled => "compiled",
        ImageStage::Evaluated => "evaluated",
    }
}

fn crashed(panic: &str) -> CallReport {
    let failure = Some(CallFailure::Trap(format!("internal error in AeroDB: {panic}")));
    CallReport {
        failure,
        status: None,
        cpu: Duration::ZERO,
        wall: Duration::ZERO,
        memory_bytes: 0,
        response_bytes: 0,
    }
}

fn failed(name: &str, report: &CallReport) -> Problem {
    match &report.failure {
        Some(CallFailure::Limit(limit @ Limit::AllMemoryBytes(_))) => {
            Problem::new(Code::Overloaded, format!("{name} was terminated: {limit}"))
        }
        Some(CallFailure::Limit(limit)) => {
            Problem::new(Code::FunctionLimit, format!("{name} was terminated: {limit}"))
        }
        Some(failure) => {
            // The frames of the function are in its log, and nothing for its callers.
            let reason = failure.to_string();
            let reason = reason.lines().next().unwrap_or_default();
            Problem::new(Code::FunctionFailed, format!("{name} failed: {reason}"))
        }
        None => Problem::new(Code::FunctionFailed, format!("{name} returned no response")),
    }
}

/// The answer of a function as it leaves this node. It shares its origin with the dashboard, where
/// browsers keep keys: scripts of its pages run, and reach nothing there.
fn dressed(answer: Response) -> Response {
    let kind = answer.headers().get(header::CONTENT_TYPE).map(HeaderValue::as_bytes);
    // Such a stream can be silent for long, so no failed write reveals that its client has left.
    let has_events = kind.is_some_and(|kind| kind.starts_with(b"text/event-stream"));
    let mut answer = if has_events { endless(answer) } else { unbuffered(answer) };
    let has_content = !matches!(answer.status(), StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED)
        && answer.body().size_hint().exact() != Some(0);
    let headers = answer.headers_mut();
    if has_content && !headers.contains_key(header::CONTENT_TYPE) {
        // As Supabase does. Browsers would take it for a page if it looked like one.
        let text = HeaderValue::from_static("text/plain; charset=utf-8");
        headers.insert(header::CONTENT_TYPE, text);
    }
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    // Browsers show no PDF in a sandbox, and choose among several types by rules of their own.
    let mut kinds = headers.get_all(header::CONTENT_TYPE).into_iter();
    let is_pdf = kinds.next().is_some_and(|kind| kind == "application/pdf");
    if !is_pdf || kinds.next().is_some() {
        // On all others: a type does not tell whether a browser makes a page of it.
        let sandbox = "sandbox allow-scripts allow-forms allow-popups allow-modals allow-downloads";
        headers.append(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(sandbox));
    }
    answer
}

/// The URI that a function sees: `/{name}/{path}` at the host that was asked.
pub(super) fn inner_uri(request: &Request, name: &str, path: &str) -> Result<Uri, Problem> {
    let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
    let host =
        host.or(request.uri().authority().map(|authority| authority.as_str())).unwrap_or(INSIDE);
    let scheme = request.headers().get("x-forwarded-proto").and_then(|scheme| scheme.to_str().ok());
    let scheme = if scheme == Some("https") { "https" } else { "http" };
    let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
    let uri = Uri::builder()
        .scheme(scheme)
        .authority(host)
        .path_and_query(format!("/{name}{path}{query}"))
        .build();
    uri.map_err(|error| Problem::new(Code::BadRequest, format!("invalid URL: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn function_answers_run_nothing_in_the_origin_of_the_dashboard() {
        let text = "text/plain; charset=utf-8";
        for (kinds, shown, is_sandboxed) in [
            (&[][..], text, true),
            (&["text/html"], "text/html", true),
            (&["application/json"], "application/json", true),
            (&["text/xsl"], "text/xsl", true),
            (&["application/pdf"], "application/pdf", false),
            (&["application/pdf", "text/html"], "application/pdf", true),
        ] {
            let mut answer = Response::new(Body::from("<script>alert(1)</script>"));
            for kind in kinds {
                answer.headers_mut().append(header::CONTENT_TYPE, HeaderValue::from_static(kind));
            }
            let headers = dressed(answer).headers().clone();
            assert_eq!(headers[header::CONTENT_TYPE], shown, "{kinds:?}");
            assert_eq!(headers[header::X_CONTENT_TYPE_OPTIONS], "nosniff", "{kinds:?}");
            let policy = headers.get(header::CONTENT_SECURITY_POLICY);
            let sandbox = policy.and_then(|policy| policy.to_str().ok()).unwrap_or_default();
            assert_eq!(sandbox.starts_with("sandbox allow-scripts "), is_sandboxed, "{kinds:?}");
            assert!(!sandbox.contains("allow-same-origin"), "{sandbox}");
        }
        let mut empty = Response::new(Body::empty());
        *empty.status_mut() = StatusCode::NO_CONTENT;
        assert!(!dressed(empty).headers().contains_key(header::CONTENT_TYPE));
    }
}
