//! Formats errors as Realtime clients expect them: `{code, message}`.

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use serde_json::{Value, json};

use aerodb_api_http::error::Problem;

/// Middleware that applies this format.
pub(super) async fn format_errors(request: Request, next: Next) -> Response {
    let mut answer = next.run(request).await;
    if let Some(problem) = answer.extensions_mut().remove::<Problem>() {
        answer.extensions_mut().insert(problem.in_form(render_error));
    }
    answer
}

/// The body of an error, as clients of this service read it.
pub fn render_error(problem: &Problem) -> Value {
    json!({ "code": problem.code().name(), "message": problem.detail() })
}
