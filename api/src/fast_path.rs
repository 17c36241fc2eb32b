//! Serves the most frequent `GET` requests without the router: a document, `/rest/v1` rows, and the
//! caller's own user.
//!
//! The router allocates for each layer and path parameter. For a cached document, that takes a
//! seventh of the request's CPU time, twice as much as the read. All other requests use the router.

use std::future::poll_fn;

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use futures::FutureExt;
use http::{HeaderValue, Method, header};

use crate::cors::AllowedOrigins;
use crate::routes::documents::document;
use aerodb_api_auth::{UserCache, user_at_once};
use aerodb_api_core::caller::{AccessTable, RouteAccess};
use aerodb_api_core::request::authenticate;
use aerodb_api_core::request::path::DocumentPath;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::budget;
use aerodb_api_http::error::Problem;
use aerodb_api_http::panics;
use aerodb_api_http::route::{DOCUMENT, ROWS, Route, USER, record_route};
use aerodb_api_postgrest::rows_at_once;

/// The state of the fast path. Cheap to clone.
#[derive(Clone)]
pub(crate) struct FastPath {
    state: ApiState,
    /// Access rules of the document route.
    access: RouteAccess,
    /// The CORS origins allowed on the document route.
    origins: Option<AllowedOrigins>,
    /// Access rules of the current-user route.
    of_user: RouteAccess,
    shown: UserCache,
    /// Access rules of the `/rest/v1` table route.
    of_rows: RouteAccess,
    /// The CORS origins allowed on the Supabase-compatible routes. The default is all.
    origins_of_apps: AllowedOrigins,
}

impl FastPath {
    pub(crate) fn new(state: ApiState, table: &AccessTable) -> Self {
        let origins = AllowedOrigins::of(&state.options().cors_origins);
        let [access, of_user, of_rows] =
            [DOCUMENT, USER, ROWS].map(|route| table.access(route, &Method::GET));
        let origins_of_apps = origins.clone().unwrap_or_else(AllowedOrigins::all);
        let shown = UserCache::default();
        Self { state, access, origins, of_user, shown, of_rows, origins_of_apps }
    }

    /// Responds to `request` as its route would, or returns it as `Err` if it needs the router.
    #[expect(clippy::result_large_err, reason = "a box would cost routed requests an allocation")]
    pub(crate) async fn answer(&self, request: Request) -> Result<Response, Request> {
        let is_get = request.method() == Method::GET;
        if is_get && request.uri().path() == USER {
            record_route(Route::User);
            let origin = request.headers().get(header::ORIGIN).cloned();
            let answering = user_at_once(&self.state, request, self.of_user, &self.shown);
            return Ok(answer_page(Some(&self.origins_of_apps), origin, answering).await);
        }
        if is_get && let Some(collection) = table(request.uri().path()).map(str::to_owned) {
            record_route(Route::Rows);
            let origin = request.headers().get(header::ORIGIN).cloned();
            // Boxed to keep the future small for document reads.
            let mut rows = Box::pin(rows_at_once(&self.state, &collection, request, self.of_rows));
            let budgets = self.state.front().budgets();
            let answering =
                poll_fn(|context| budget::poll_handler(budgets, rows.as_mut(), context));
            return Ok(answer_page(Some(&self.origins_of_apps), origin, answering).await);
        }
        let Some((collection, id)) = names(request.uri().path()).filter(|_| is_get) else {
            return Err(request);
        };
        record_route(Route::Document);
        let path = DocumentPath::of(collection, id);
        let origin =
            self.origins.as_ref().and_then(|_| request.headers().get(header::ORIGIN).cloned());
        let answering = self.get(path, request).map(IntoResponse::into_response);
        Ok(answer_page(self.origins.as_ref(), origin, answering).await)
    }

    async fn get(
        &self,
        path: Result<DocumentPath, Problem>,
        request: Request,
    ) -> Result<Response, Problem> {
        let (headers, extensions) = (request.headers(), request.extensions());
        let (_admitted, caller) =
            authenticate::authorize_request(&self.state, headers, extensions, self.access).await?;
        document::answer(&self.state, &caller, &path?, request.uri(), request.headers()).await
    }
}

/// Adds the CORS headers that the router would add, even if the handler panics, because browsers
/// hide responses without them. An `async fn` would store `answering` twice in its future.
fn answer_page(
    origins: Option<&AllowedOrigins>,
    origin: Option<HeaderValue>,
    answering: impl Future<Output = Response>,
) -> impl Future<Output = Response> {
    panics::catch_panic(answering).map(move |answered| {
        let mut answer = answered.unwrap_or_else(|panic| panics::panic_response(&panic));
        if let Some(origins) = origins {
            origins.add_cors_headers(origin.as_ref(), answer.headers_mut());
        }
        answer
    })
}

/// Returns the collection and ID if `path` certainly matches the document route and needs no
/// percent-decoding.
fn names(path: &str) -> Option<(&str, &str)> {
    let (collection, id) = path.strip_prefix("/api/")?.split_once('/')?;
    let is_plain = |name: &str| !name.is_empty() && !name.contains('%');
    // Other routes under a collection start with `_`, or are `query` or `explain`. A test checks
    // this for every route.
    let is_other = id.contains('/') || id.starts_with('_') || matches!(id, "query" | "explain");
    (is_plain(collection) && is_plain(id) && !is_other).then_some((collection, id))
}

/// Returns the collection if `path` certainly matches the `/rest/v1` table route and needs no
/// percent-decoding.
fn table(path: &str) -> Option<&str> {
    let collection = path.strip_prefix("/rest/v1/")?;
    (!collection.is_empty() && !collection.contains(['/', '%'])).then_some(collection)
}

#[cfg(test)]
mod tests {
    use http::StatusCode;

    use super::*;

    #[tokio::test]
    async fn pages_see_that_a_handler_has_panicked() {
        async fn panicking() -> Response {
            panic!("on purpose")
        }
        let origin = HeaderValue::from_static("https://app.example");
        let origins = AllowedOrigins::all();
        let answer = answer_page(Some(&origins), Some(origin.clone()), panicking()).await;
        assert_eq!(answer.status(), StatusCode::INTERNAL_SERVER_ERROR);
        assert_eq!(answer.headers().get(header::ACCESS_CONTROL_ALLOW_ORIGIN), Some(&origin));
    }

    #[test]
    fn fast_path_leaves_other_routes_to_the_router() {
        let described = crate::openapi("0");
        let filled = |path: &str| {
            path.replace("{collection}", "c").replace("{id}", "a").replace("{index}", "i")
        };
        let taken = |is_taken: fn(&str) -> bool| -> Vec<&str> {
            let paths = described.paths.paths.keys().map(String::as_str);
            paths.filter(|path| is_taken(&filled(path))).collect()
        };
        assert_eq!(taken(|path| names(path).is_some()), [DOCUMENT]);
        assert_eq!(taken(|path| table(path).is_some()), [ROWS]);
    }

    #[test]
    fn fast_path_leaves_unusual_paths_to_the_router() {
        assert_eq!(names("/api/c/a"), Some(("c", "a")));
        assert_eq!(names("/api/c/a+b:c.d"), Some(("c", "a+b:c.d")));
        for path in [
            "/api/c",
            "/api/c/",
            "/api//a",
            "/api/",
            "/api",
            "/",
            "",
            "/api/c/a/",
            "/api/c/a/_history",
            "/api/c/a%20b",
            "/api/%63/a",
            "/api/c/_changes",
            "/api/c/query",
            "/api/c/explain",
            "/admin/c/a",
            "/API/c/a",
            "//api/c/a",
        ] {
            assert_eq!(names(path), None, "{path}");
        }
        assert_eq!(table("/rest/v1/c"), Some("c"));
        for path in ["/rest/v1/", "/rest/v1", "/rest/v1/c/", "/rest/v1/%63", "/rest/v1/rpc/f"] {
            assert_eq!(table(path), None, "{path}");
        }
    }
}
