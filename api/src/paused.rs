//! Answers of a paused node: operators are served as ever, apps get 503 and ask another node.

use axum::Router;

use crate::service::ApiService;
use crate::unavailable::refuse_other_routes;
use aerodb_api_core::state::NodeInfo;
use aerodb_api_http::error::{Code, Problem};

/// What a paused node goes on serving: the dashboard with its sign-in, the routes of operators, and
/// what programs ask that watch the node.
const SERVED: [&str; 7] =
    ["/_", "/admin", "/auth/v1", "/cluster", "/health", "/metrics", "/openapi.json"];

/// Whether a paused node serves `path`.
pub(crate) fn serves(path: &str) -> bool {
    SERVED.iter().any(|served| {
        path.strip_prefix(served).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    })
}

/// The API that a paused node has for apps.
pub(crate) fn paused(front: NodeInfo) -> ApiService {
    refuse_other_routes(Router::new(), front, refuse)
}

fn refuse() -> Problem {
    Problem::new(Code::NodePaused, "this node is paused; send the request to another node")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paused_node_serves_operators_only() {
        for path in ["/_/", "/_/cluster", "/admin/collections", "/cluster", "/health/ready"] {
            assert!(serves(path), "{path}");
        }
        for path in ["/", "/api/notes/a", "/rest/v1/notes", "/storage/v1/object/a", "/clusters"] {
            assert!(!serves(path), "{path}");
        }
    }
}
