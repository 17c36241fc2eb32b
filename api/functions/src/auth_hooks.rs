//! Carries the requests of auth hooks to a function or a URL. The auth service builds and signs
//! them, and limits their time and the size of the response.

use axum::extract::Request;
use axum::response::Response;

use super::node::FunctionHost;
use super::own_url::OwnUrl;
use super::record::find;
use super::run::run;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// Compiles a function, unless this node has done so.
pub async fn prepare_function(state: &ApiState, name: &str) -> Result<(), Problem> {
    let (function, host) = (find(state, name).await?, FunctionHost::of(state));
    host.prepare(state, function.active()?).await?;
    Ok(())
}

/// Invokes a function regardless of its `access` setting, as triggers do.
pub async fn invoke_function(
    state: &ApiState,
    name: &str,
    request: Request,
) -> Result<Response, Problem> {
    let function = find(state, name).await?;
    run(state, &function, "auth_hook", request).await
}

/// Sends a request, unless its URL is in a network that functions and webhooks cannot reach.
pub async fn send_request(state: &ApiState, request: Request) -> Result<Response, Problem> {
    let serving = FunctionHost::of(state).serving()?;
    // No other route of the cluster can be a hook, but that of an app on the same origin can.
    let is_function = request.uri().path().contains("/functions/v1/");
    let own_url = if is_function { OwnUrl::read(&*state.local()?)? } else { OwnUrl::default() };
    let sent = serving.send(&own_url, request).await;
    sent.map_err(|error| Problem::new(Code::FunctionFailed, error.to_string()))
}
