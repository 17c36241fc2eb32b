//! The routes that read-only API keys can use. Every other route refuses them, so a new route is
//! closed until it is listed here.
//!
//! A route belongs here only if it changes nothing and returns no credentials. Signed URLs,
//! function settings, webhooks, captured emails, project files and backups are credentials or
//! contain them.

use http::Method;

use aerodb_api_http::error::{Code, Problem};

/// Path templates that allow `GET` and `HEAD`.
const GET_ROUTES: &[&str] = &[
    "/api/{collection}",
    "/api/{collection}/{id}",
    "/api/{collection}/{id}/_history",
    "/api/{collection}/_changes",
    "/rest/v1/{collection}",
    "/admin/collections",
    "/admin/collections/{collection}",
    "/admin/collections/{collection}/stats",
    "/admin/collections/{collection}/indexes",
    "/admin/collections/{collection}/indexes/{index}",
    "/admin/collections/{collection}/policies",
    "/admin/collections/{collection}/policies/{policy}",
    "/admin/sql/definitions",
    "/admin/sql/migrations",
    "/admin/logs",
    "/admin/slow-queries",
    "/admin/advisors",
];

/// Path templates that allow `POST`. `/admin/sql` runs their scripts in read-only mode.
const POST_ROUTES: &[&str] =
    &["/api/{collection}/query", "/api/{collection}/explain", "/admin/policies/test", "/admin/sql"];

/// Whether read-only keys can use a route.
pub(super) fn is_allowed(path: &str, method: &Method) -> bool {
    match *method {
        Method::GET | Method::HEAD => GET_ROUTES.contains(&path),
        Method::POST => POST_ROUTES.contains(&path),
        _ => false,
    }
}

/// The error for any other route.
pub(super) fn refuse_route() -> Problem {
    let detail = "a read-only API key cannot use this route: it can read only documents, schemas, \
                  policies, logs, slow queries and advisor findings";
    Problem::new(Code::Forbidden, detail)
}
