//! Carries the requests of auth hooks to a function or a URL. The auth service builds and signs
//! them, and limits their time and the size of the response.

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;

use super::node::FunctionHost;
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
    let outgoing = FunctionHost::of(state).serving()?.outgoing;
    match outgoing.send(request).await {
        Ok(response) => Ok(response.map(Body::new)),
        Err(error) => Err(Problem::new(Code::FunctionFailed, error.to_string())),
    }
}
