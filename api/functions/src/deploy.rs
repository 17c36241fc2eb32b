//! `PUT /admin/functions/{name}`: a new version.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_engine::prepare::SystemWrite;
use aerodb_file_formats::require_utf8;
use aerodb_raft::ReadConsistency;
use aerodb_wasm::{BoxedBody, FunctionCall, Limits, PendingResponse, RequestSender, SendFailure};
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::response::Response;
use bytes::{Bytes, BytesMut};
use futures::{FutureExt, StreamExt};
use http::{HeaderMap, StatusCode, header};
use serde::Serialize;
use serde_json::json;
use tokio::sync::oneshot;
use tokio::time::timeout;
use utoipa::ToSchema;

use super::content;
use super::node::{FunctionHost, load_everywhere, name_source};
use super::outbound::read_whole_body;
use super::record::{
    FUNCTIONS_MAX, FunctionDocument, FunctionKind, FunctionVersion, all, check_name, function_in,
};
use super::required_variables::find_required_variables;
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::{body_interrupted, body_timeout};
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;
use aerodb_api_http::request_id::RequestId;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Bytes of a component or a source.
const BYTES_MAX: usize = 64 << 20;
/// Versions of a function that are kept.
pub(super) const VERSIONS_MAX: usize = 20;
/// Attempts of a deployment that conflicts with others of the function.
const TRIES_MAX: usize = 10;

/// A new version of a function.
#[derive(Serialize, ToSchema)]
#[schema(as = DeployedFunction)]
pub(crate) struct DeployedVersion {
    name: String,
    /// The new version, which is now active.
    version: u64,
    /// The size in bytes.
    size: u64,
}

/// Deploys a function from a `wasi:http/proxy` 0.2 component or JavaScript source. Returns after
/// all reachable nodes have loaded it. The previous version handles invocations until then.
#[utoipa::path(
    put, path = "/admin/functions/{name}", tag = "functions", operation_id = "deployFunction",
    params(("name" = String, Path, description = "The function name")),
    request_body(
        content = String, content_type = "application/wasm",
        description = "A WebAssembly component; or, as `text/javascript`, source that calls `Deno.serve`"
    ),
    responses((status = 200, description = "The new version is active", body = DeployedVersion), ProblemResponses)
)]
pub(crate) async fn deploy(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    let version = receive(&state, &caller, &name, request).await?;
    let (content, parts, size) = (version.content.clone(), version.parts, version.size);
    match activate(&state, &caller, &name, version).await {
        Ok(version) => serialized(StatusCode::OK, &DeployedVersion { name, version, size }),
        Err(problem) => {
            content::remove(&state, &content, parts).await;
            Err(problem)
        }
    }
}

/// Takes the code in a request, tries it, and has all nodes load it. Nothing calls it yet.
pub(super) async fn receive(
    state: &ApiState,
    caller: &Caller,
    name: &str,
    request: Request,
) -> Result<FunctionVersion, Problem> {
    check_name(name)?;
    let (parts, body) = request.into_parts();
    QueryParams::parse(parts.uri.query())?.finish()?;
    let kind = kind(&parts.headers)?;
    let bytes = read(state, body).await?;
    let (digest, size) = (blake3::hash(&bytes).to_hex().to_string(), bytes.len() as u64);
    match kind {
        FunctionKind::Component => {
            FunctionHost::of(state).try_component(state, &digest, bytes.clone()).await?
        }
        FunctionKind::Javascript => check_source(state, name, &bytes).await?,
    }
    let mut required_variables = Vec::new();
    if kind == FunctionKind::Javascript {
        let code = bytes.clone();
        let search = move || find_required_variables(&String::from_utf8_lossy(&code));
        required_variables =
            panics::spawn_blocking(search).await.map_err(Problem::from_join_error)?;
    }
    let (content, parts) = content::store(state, bytes).await?;
    let version = FunctionVersion {
        version: 0,
        kind,
        size,
        digest,
        deployed_at: aerodb_engine::rfc3339(state.now_ms()),
        content,
        parts,
        by_developer: !caller.is_owner(),
        required_variables,
    };
    load_everywhere(state, name, &version).await?;
    Ok(version)
}

/// Makes `version` the one that is called, and gives it its number.
async fn activate(
    state: &ApiState,
    caller: &Caller,
    name: &str,
    version: FunctionVersion,
) -> Result<u64, Problem> {
    for _ in 0..TRIES_MAX {
        let view = state.read(caller, ReadConsistency::Linearizable).await?.0;
        let mut function = match function_in(&view, name)? {
            Some(function) => function,
            None if all(&view)?.len() >= FUNCTIONS_MAX => {
                return Err(Problem::new(
                    Code::TooLarge,
                    format!(
                        "the limit of {FUNCTIONS_MAX} functions has been reached: delete \
                        unused functions first"
                    ),
                ));
            }
            None => FunctionDocument { name: name.to_owned(), ..FunctionDocument::default() },
        };
        let number = function.versions.last().map_or(1, |last| last.version + 1);
        function.versions.push(FunctionVersion { version: number, ..version.clone() });
        function.version = number;
        let surplus = function.versions.len().saturating_sub(VERSIONS_MAX);
        let removed: Vec<_> = function.versions.drain(..surplus).collect();
        let write = function.put_if_unchanged(SystemWrite::new())?;
        let write = with_audit_entry(
            write,
            caller,
            "function_deployed",
            name,
            json!({ "version": number }),
        )?;
        match state.write_as_service(write, Some(caller)).await {
            Ok(_) => {
                for old in removed {
                    content::remove(state, &old.content, old.parts).await;
                }
                return Ok(number);
            }
            Err(problem) if problem.code() == Code::Conflict => {}
            Err(problem) => return Err(problem),
        }
    }
    Err(Problem::new(
        Code::Overloaded,
        "the function is being deployed concurrently: retry the request",
    ))
}

fn kind(headers: &HeaderMap) -> Result<FunctionKind, Problem> {
    let kind =
        headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    match kind.split(';').next().unwrap_or_default().trim().to_ascii_lowercase().as_str() {
        "application/wasm" => Ok(FunctionKind::Component),
        "text/javascript" | "application/javascript" => Ok(FunctionKind::Javascript),
        other => {
            let detail = format!(
                "unsupported content type {other:?}: expected `application/wasm` (a \
                 component) or `text/javascript` (source)"
            );
            Err(Problem::new(Code::UnsupportedMediaType, detail))
        }
    }
}

/// Reads a body that may be longer than those of other routes.
async fn read(state: &ApiState, body: Body) -> Result<Bytes, Problem> {
    let (mut parts, mut whole) = (body.into_data_stream(), BytesMut::new());
    loop {
        match timeout(state.options().body_timeout, parts.next()).await {
            Err(_) => return Err(body_timeout()),
            Ok(None) if whole.is_empty() => {
                return Err(Problem::new(
                    Code::InvalidFunction,
                    "the request body is empty: send the function's code",
                ));
            }
            Ok(None) => return Ok(whole.freeze()),
            Ok(Some(Err(_))) => return Err(body_interrupted()),
            Ok(Some(Ok(part))) if whole.len() + part.len() > BYTES_MAX => {
                return Err(Problem::new(
                    Code::BodyTooLarge,
                    format!("the function exceeds the size limit of {BYTES_MAX} bytes"),
                ));
            }
            Ok(Some(Ok(part))) => whole.extend_from_slice(&part),
        }
    }
}

/// Refuses source that cannot be parsed. Only the engine that will run it knows.
async fn check_source(state: &ApiState, name: &str, source: &Bytes) -> Result<(), Problem> {
    let source = require_utf8(source).map_err(|cause| {
        Problem::new(Code::InvalidUtf8, format!("cannot read the function's source code: {cause}"))
    })?;
    let node = FunctionHost::of(state);
    let engine = node.javascript(state).await?.checking(name_source(name, source.into()));
    let request =
        http::Request::post("http://aerodb.internal/").body(aerodb_wasm::body(Body::empty()));
    let runtime = node.runtime(state)?;
    let threads = runtime.threads();
    let id = RequestId(panics::request_id().unwrap_or_default().into());
    let call = FunctionCall {
        request: request.map_err(Problem::internal)?,
        env: BTreeMap::new(),
        caller: runtime.create_share(),
        limits: Limits {
            cpu_ms_max: 10_000,
            wall_ms_max: 60_000,
            memory_bytes_max: 512 << 20,
            response_bytes_max: 1 << 20,
            requests_max: 100,
        },
        printed: Arc::new(|_, _| {}),
        outgoing: Arc::new(NoNetwork),
        spawner: Arc::new(panics::task_spawner(threads.clone(), id)),
    };
    let (sender, answer) = oneshot::channel();
    let running = panics::spawn_on(&threads, async move { engine.run(call, sender).await });
    let Ok(answer) = answer.await else {
        let report = running.await.map_err(Problem::from_join_error)?;
        let why = report.failure.map(|failure| failure.to_string()).unwrap_or_default();
        return Err(Problem::new(
            Code::InvalidFunction,
            format!("cannot parse the function's source code: {why}"),
        ));
    };
    if answer.status().is_success() {
        return Ok(());
    }
    let said = read_whole_body(answer.into_body(), 64 << 10).await.unwrap_or_default();
    Err(Problem::new(Code::InvalidFunction, String::from_utf8_lossy(&said).into_owned()))
}

/// Network that denies all requests, for source that is only parsed.
struct NoNetwork;

impl RequestSender for NoNetwork {
    fn send(&self, _: http::Request<BoxedBody>) -> PendingResponse {
        let message = "requests are not sent while a function is deployed".to_owned();
        async { Err(SendFailure::other(message)) }.boxed()
    }
}
