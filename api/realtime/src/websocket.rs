//! `GET /realtime/v1/websocket`: the WebSocket upgrade.

use axum::Extension;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use futures::FutureExt;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use hyper::upgrade;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;

use super::connection::WebSocketConnection;
use super::connections::ConnectionRegistry;
use super::frame::ProtocolVersion;
use super::join;
use super::socket::RealtimeSocket;
use aerodb_api_core::caller::secret;
use aerodb_api_core::request::params;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::address;
use aerodb_api_http::budget::{MessageReservation, current_caller};
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::upgrade::upgrade_response;

/// Maximum characters of the `User-Agent` header that are kept.
const USER_AGENT_CHARS_MAX: usize = 200;

/// Opens a WebSocket that uses the Phoenix Channels protocol.
///
/// Client libraries call this route for `channel(…)`. See `docs/guides/realtime.md` for the message
/// format.
#[utoipa::path(
    get, path = "/realtime/v1/websocket", tag = "realtime", operation_id = "openSocket", security(()),
    params(
        ("apikey" = Option<String>, Query, description = "An API key or a user's access token"),
        ("vsn" = Option<String>, Query, description = "The protocol version: `2.0.0` or `1.0.0` (default)"),
    ),
    responses((status = 101, description = "The connection was upgraded to a WebSocket"), ProblemResponses)
)]
pub(super) async fn open(
    State(state): State<ApiState>,
    Extension(connections): Extension<ConnectionRegistry>,
    mut request: Request,
) -> Result<Response, Problem> {
    let accepted = accept_key(request.headers())?;
    let (mut key, mut version) = (None, ProtocolVersion::One);
    for (name, value) in params::pairs(request.uri().query())? {
        match name.as_str() {
            "apikey" => key = Some(value),
            "vsn" if value.starts_with("2.") => version = ProtocolVersion::Two,
            "vsn" if value.starts_with("1.") => {}
            "vsn" => return Err(Problem::parameter("vsn", "expected `1.0.0` or `2.0.0`")),
            // Ignore other client settings, such as `log_level`.
            _ => {}
        }
    }
    let key = secret(request.headers())?.map(str::to_owned).or(key).filter(|key| !key.is_empty());
    // Browsers hide the reason for a failed upgrade, so report an invalid key in join replies
    // instead.
    let (caller, refusal) = match join::caller(&state, key.as_deref()).await {
        Ok(caller) => (caller, None),
        Err(problem) if problem.code() == Code::Unauthorized => {
            (join::caller(&state, None).await?, Some(problem))
        }
        Err(problem) => return Err(problem),
    };
    let user_agent =
        request.headers().get(header::USER_AGENT).and_then(|value| value.to_str().ok());
    let user_agent =
        user_agent.map(|name| name.chars().take(USER_AGENT_CHARS_MAX).collect::<String>());
    let address =
        address::client(request.extensions(), request.headers(), &state.options().trusted_proxies);
    let upgrade = upgrade::on(&mut request);
    let mut answer = Response::new(Body::empty());
    *answer.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    answer.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
    answer.headers_mut().insert(header::UPGRADE, HeaderValue::from_static("websocket"));
    answer.headers_mut().insert(header::SEC_WEBSOCKET_ACCEPT, accepted);
    caller.charge_request();
    let message = MessageReservation::open(state.front().budgets());
    let backlog = state.front().budgets().sockets.open(current_caller());
    let serve = move |connection, closing| {
        async move {
            let open = connections.add(caller.clone(), address, user_agent);
            let socket = RealtimeSocket::metered(connection, message, backlog.clone()).await;
            WebSocketConnection::new(open, socket, backlog, version, (caller, refusal))
                .serve(closing)
                .await;
        }
        .boxed()
    };
    Ok(upgrade_response(answer, upgrade, Box::new(serve)))
}

/// Computes `Sec-WebSocket-Accept`, or fails if this is not a valid upgrade request.
fn accept_key(headers: &HeaderMap) -> Result<HeaderValue, Problem> {
    let has = |name, wanted: &str| {
        let values =
            headers.get_all(name).into_iter().filter_map(|value: &HeaderValue| value.to_str().ok());
        values
            .flat_map(|value| value.split(','))
            .any(|value| value.trim().eq_ignore_ascii_case(wanted))
    };
    let key = headers.get(header::SEC_WEBSOCKET_KEY).filter(|_| {
        has(header::CONNECTION, "upgrade")
            && has(header::UPGRADE, "websocket")
            && has(header::SEC_WEBSOCKET_VERSION, "13")
    });
    let key = key.ok_or_else(|| {
        let detail =
            "this route requires a WebSocket upgrade (RFC 6455, version 13): check that your \
             proxy forwards the `Upgrade` header";
        Problem::new(Code::BadRequest, detail)
    })?;
    HeaderValue::try_from(derive_accept_key(key.as_bytes())).map_err(Problem::internal)
}
