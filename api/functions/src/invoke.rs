//! `/functions/v1`: calls over HTTP, by any method.

use aerodb_engine::credential::Principal;
use aerodb_raft::ReadConsistency;
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures::StreamExt as _;
use http::{Extensions, HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use serde_json::{Map, Value, json};

use super::call_keys::issue_replacement_tokens;
use super::events::{self, CallEvent};
use super::node::FunctionHost;
use super::operator_credentials::may_be_operator_credential;
use super::rate_limits::{count_preflight, count_public_call};
use super::record::{AllowedCallers, FunctionAccess, FunctionDocument, find};
use super::run::{inner_uri, run};
use aerodb_api_core::caller::{RouteAccess as Open, secret};
use aerodb_api_core::request::{authenticate, params};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::budget::BodyReservation;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::route::record_function;

/// Marks an answer that is not the function's: supabase-js reports it as `FunctionsRelayError`.
pub const RELAY_ERROR: HeaderName = HeaderName::from_static("x-relay-error");
/// Marks a repeated `rpc()` whose earlier attempt may have run. SQL functions recognize it by its
/// idempotency key, but a deployed function would run again.
const RETRY: &str = "aerodb-retry";
/// Bytes of a body that is kept for an asynchronous call.
const KEPT_BYTES_MAX: usize = 512 << 10;

/// Invokes a function. Any HTTP method and subpath is accepted, and the response is streamed. With
/// `Prefer: respond-async`, the invocation is queued and retried until it succeeds.
#[utoipa::path(
    post, path = "/functions/v1/{name}", tag = "functions", operation_id = "callFunction", security(()),
    params(
        ("name" = String, Path, description = "The function name"),
        ("Prefer" = Option<String>, Header, description = "`respond-async` returns 202 immediately"),
    ),
    request_body(content = String, content_type = "*/*", description = "The request body to pass to the function"),
    responses((status = 200, description = "The function's response"), (status = 202, description = "The invocation was queued"), ProblemResponses)
)]
pub(crate) async fn call(
    State(state): State<ApiState>,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    answer(&state, &name, "", request).await
}

/// Calls a function at a path below its name, which is for the function to read.
pub(crate) async fn call_below(
    State(state): State<ApiState>,
    Path((name, _)): Path<(String, String)>,
    request: Request,
) -> Result<Response, Problem> {
    // As it was sent, not decoded.
    let path = request
        .uri()
        .path()
        .splitn(5, '/')
        .nth(4)
        .map(|path| format!("/{path}"))
        .unwrap_or_default();
    answer(&state, &name, &path, request).await
}

async fn answer(
    state: &ApiState,
    name: &str,
    path: &str,
    mut request: Request,
) -> Result<Response, Problem> {
    // A function may forward its request's headers to the API along with its own, greater rights.
    request.headers_mut().remove(aerodb_api_core::caller::SKIP_TRIGGERS);
    let function = find(state, name).await?;
    record_function(&function.name);
    let wall_ms_max = function.settings.limits.of_call().wall_ms_max;
    let _tokens = issue_replacement_tokens(state, &mut request, wall_ms_max)?;
    let is_preflight = is_preflight(&request);
    if !is_preflight {
        admit(state, &function, request.headers(), request.extensions()).await?;
    } else if !answers_preflights(state, &function).await?
        || count_preflight(state, &function.name, request.headers(), request.extensions()).is_err()
    {
        // The CORS layer completes the response. A browser would hide a 429 from its page.
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    *request.uri_mut() = inner_uri(&request, name, path)?;
    if is_preflight {
        // It comes without a key, also to functions that need one: it brings and gets no data.
        let answer = run(state, &function, "http", without_body(request)).await?;
        return Ok(preflight_answer(answer).await);
    }
    if is_async(&request) {
        let event = CallEvent::of_request(state, &function.name, request, KEPT_BYTES_MAX).await?;
        let id = events::enqueue(state, events::ASYNC_CALL, event).await?;
        let body = json!({ "id": id }).to_string();
        let headers = [
            (header::CONTENT_TYPE, "application/json"),
            (aerodb_api_core::request::prefer::APPLIED, "respond-async"),
        ];
        return Ok((StatusCode::ACCEPTED, headers, body).into_response());
    }
    // What the function has read counts as its own memory.
    BodyReservation::current().release_when_read();
    run(state, &function, "http", request).await
}

/// Whether a browser asks which requests its page may send. It sends no key with that.
pub fn is_preflight(request: &Request) -> bool {
    *request.method() == Method::OPTIONS
        && request.headers().contains_key(header::ACCESS_CONTROL_REQUEST_METHOD)
}

/// A request with the same headers, but for those of its body.
fn without_body(mut request: Request) -> Request {
    for name in [header::CONTENT_LENGTH, header::CONTENT_TYPE, header::TRANSFER_ENCODING] {
        request.headers_mut().remove(name);
    }
    *request.body_mut() = Body::empty();
    request
}

/// What a browser reads of the answer to a preflight: the status and the headers of CORS.
async fn preflight_answer(answer: Response) -> Response {
    let (parts, body) = answer.into_parts();
    // Read to its end, so that the function does not fail as it writes.
    let mut body = body.into_data_stream();
    while let Some(Ok(_)) = body.next().await {}
    let mut shown = parts.status.into_response();
    let is_cors =
        |name: &HeaderName| *name == header::VARY || name.as_str().starts_with("access-control-");
    for (name, value) in parts.headers.iter().filter(|(name, _)| is_cors(name)) {
        shown.headers_mut().append(name, value.clone());
    }
    shown
}

/// Whether a function tells preflights from other requests. All others would do their work twice.
async fn answers_preflights(
    state: &ApiState,
    function: &FunctionDocument,
) -> Result<bool, Problem> {
    let ready = FunctionHost::of(state).prepare(state, function.active()?).await?;
    Ok(ready.source().is_some_and(|source| compares_with_options(source)))
}

/// Whether source compares a text with `OPTIONS`, as in `request.method === "OPTIONS"`. Libraries
/// have lists of methods, which mean nothing.
fn compares_with_options(source: &str) -> bool {
    const QUOTES: [char; 3] = ['"', '\'', '`'];
    source.match_indices("OPTIONS").any(|(at, word)| {
        let before = source[..at].strip_suffix(QUOTES);
        let behind = source[at + word.len()..].strip_prefix(QUOTES);
        let (Some(before), Some(behind)) = (before, behind) else { return false };
        let before = before.trim_end();
        before.ends_with("==") || before.ends_with("case") || behind.trim_start().starts_with("==")
    })
}

/// Refuses callers that the function is not open to.
async fn admit(
    state: &ApiState,
    function: &FunctionDocument,
    headers: &HeaderMap,
    extensions: &Extensions,
) -> Result<(), Problem> {
    let wanted = &function.settings.access;
    if *wanted == FunctionAccess::Everybody(AllowedCallers::Public) {
        // The function may have credentials of its own in these headers.
        return count_public_call(state, &function.name, headers, extensions).await;
    }
    let all = Open::OPEN;
    let (_, caller) = authenticate::authorize_request(state, headers, extensions, all).await?;
    caller.meter().count_function(&function.name)?;
    let view = match caller.is_service() || caller.is_anonymous() {
        true => state.local()?,
        // A ban or a sign-out that this node has not applied yet counts, too.
        false => state.read(&caller, ReadConsistency::Linearizable).await?.0,
    };
    let who = caller.who(&view)?;
    let is_open = match (wanted, &who) {
        _ if who.is_developer() => true,
        (FunctionAccess::Everybody(AllowedCallers::Public), _) => true,
        (FunctionAccess::Everybody(AllowedCallers::Key), _) => secret(headers)?.is_some(),
        (FunctionAccess::Everybody(AllowedCallers::User), Principal::User(_)) => true,
        (FunctionAccess::Roles(roles), Principal::User(user)) => roles.contains(&user.role),
        _ => false,
    };
    match (is_open, &who) {
        (true, _) => Ok(()),
        (false, Principal::Anonymous) => {
            let needed = if *wanted == FunctionAccess::default() {
                "an API key"
            } else {
                "a user access token"
            };
            Err(Problem::new(
                Code::Unauthorized,
                format!(
                    "function {:?} requires {needed}: send it as `Authorization: Bearer \
                    <token>`",
                    function.name
                ),
            ))
        }
        (false, _) => Err(Problem::new(
            Code::Forbidden,
            format!("permission denied for function {:?}", function.name),
        )),
    }
}

fn is_async(request: &Request) -> bool {
    let preferences =
        request.headers().get_all("prefer").into_iter().filter_map(|value| value.to_str().ok());
    preferences
        .flat_map(|value| value.split(','))
        .any(|one| one.trim().eq_ignore_ascii_case("respond-async"))
}

/// Calls a SQL function, a stored query or a deployed function, as `rpc(name, arguments)` does.
#[utoipa::path(
    post, path = "/rest/v1/rpc/{name}", tag = "rest", operation_id = "callProcedure", security(()),
    params(("name" = String, Path, description = "The function name")),
    request_body(content = Object, description = "The arguments. For `GET`, pass them in the query string"),
    responses((status = 200, description = "The function's response"), ProblemResponses)
)]
pub(crate) async fn rpc(
    State(state): State<ApiState>,
    Path(name): Path<String>,
    mut request: Request,
) -> Result<Response, Problem> {
    let answering = async {
        if request.headers().contains_key(RETRY) {
            find(&state, &name).await?;
            let detail = format!(
                "an earlier attempt may have run function {name:?}, so it was not called again"
            );
            return Err(Problem::new(Code::OutcomeUnknown, detail));
        }
        if request.method() == Method::GET {
            let arguments = query_arguments(&state, request.uri().query())?.to_string();
            *request.method_mut() = Method::POST;
            request
                .headers_mut()
                .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
            request.headers_mut().remove(header::CONTENT_LENGTH);
            *request.body_mut() = arguments.into();
        }
        let mut response = answer(&state, &name, "", request).await?;
        if response.status() == StatusCode::SERVICE_UNAVAILABLE {
            // `anyNode` must not take it for a refusal of the node, after which nothing has run.
            response.headers_mut().insert(RELAY_ERROR, HeaderValue::from_static("false"));
        }
        Ok(response)
    };
    answering.await.map_err(|problem: Problem| problem.in_form(as_postgrest))
}

/// The parameters of a query as a JSON body. Credentials of operators are left out, because bodies
/// reach the function unchanged.
fn query_arguments(state: &ApiState, query: Option<&str>) -> Result<Value, Problem> {
    let (view, mut arguments) = (state.local()?, Map::new());
    for (name, value) in params::pairs(query)? {
        if !may_be_operator_credential(state, &view, &value)? {
            arguments.insert(name, value.into());
        }
    }
    Ok(Value::Object(arguments))
}

/// An error as clients of `/rest/v1` read it.
fn as_postgrest(problem: &Problem) -> Value {
    let code = match problem.code() {
        Code::FunctionNotFound => "PGRST202",
        other => other.name(),
    };
    json!({ "code": code, "message": problem.detail(), "details": null, "hint": null })
}

/// Marks errors of ours.
pub(super) async fn mark_own_errors(request: Request, next: Next) -> Response {
    let mut answer = next.run(request).await;
    if answer.extensions().get::<Problem>().is_some() {
        answer.headers_mut().insert(RELAY_ERROR, HeaderValue::from_static("true"));
    }
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn preflights_bring_and_get_no_data() {
        let asked = Request::builder().header("content-length", "4").header("origin", "null");
        let asked = without_body(asked.body("data".into()).unwrap());
        assert_eq!(asked.headers().keys().collect::<Vec<_>>(), ["origin"]);
        let bytes = axum::body::to_bytes(asked.into_body(), 10).await.unwrap();
        assert!(bytes.is_empty());

        let answer = Response::builder().header("access-control-allow-origin", "*");
        let answer = answer.header("x-secret", "hush").body("data".into()).unwrap();
        let shown = preflight_answer(answer).await;
        let names: Vec<&str> = shown.headers().keys().map(HeaderName::as_str).collect();
        assert_eq!(names, ["access-control-allow-origin"]);
        let bytes = axum::body::to_bytes(shown.into_body(), 10).await.unwrap();
        assert!(bytes.is_empty());
    }

    #[test]
    fn functions_that_handle_preflights_are_known_by_their_source() {
        for (source, expected) in [
            (r#"if (request.method === "OPTIONS") return"#, true),
            ("if(e.method==`OPTIONS`)return", true),
            ("if ('OPTIONS' === method) {", true),
            (r#"switch (method) { case "OPTIONS": "#, true),
            (r#"const retried = ["GET", "HEAD", "OPTIONS"]"#, false),
            ("const OPTIONS = {}", false),
            ("return new Response()", false),
        ] {
            assert_eq!(compares_with_options(source), expected, "{source}");
        }
    }
}
