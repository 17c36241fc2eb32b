//! `GET /admin/policies/templates`: policies to begin with.

use axum::response::Response;
use http::StatusCode;

use aerodb_api_core::request::params::NoQuery;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response;
use aerodb_api_http::response::shapes::ProblemResponses;

const TEMPLATES: &str = include_str!("policy_templates.json");

/// Lists the policy templates.
///
/// Each template contains `policies` and, optionally, `defaults` for the collection.
#[utoipa::path(
    get, path = "/admin/policies/templates", tag = "admin", operation_id = "listPolicyTemplates",
    responses((status = 200, description = "`items`: `name`, `title`, `description`, `policies`, `defaults`", body = Object), ProblemResponses)
)]
pub(super) async fn list(_: NoQuery) -> Result<Response, Problem> {
    Ok(response::json(StatusCode::OK, TEMPLATES))
}

#[cfg(test)]
mod tests {
    use aerodb_engine::{Limits, prepare};
    use serde_json::Value;

    use super::*;

    #[test]
    fn policy_templates_are_valid() {
        let templates: Value = serde_json::from_str(TEMPLATES).unwrap();
        for template in templates["items"].as_array().unwrap() {
            for policy in template["policies"].as_array().unwrap() {
                prepare::policy(policy.to_string().as_bytes(), &Limits::default())
                    .expect("a policy");
            }
            prepare::defaults(template["defaults"].to_string().as_bytes(), &Limits::default())
                .expect("defaults");
        }
    }
}
