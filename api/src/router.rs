//! All routes, and what stands around them.

use std::any::Any;
use std::sync::{Arc, LazyLock};

use axum::extract::Request;
use axum::{Extension, Router, middleware};
use futures::FutureExt;
use tower::ServiceBuilder;
use tower_http::catch_panic::CatchPanicLayer;
use utoipa::openapi::OpenApi;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::cors::{self, AllowedOrigins};
use crate::fast_path::FastPath;
use crate::openapi;
use crate::openapi::{OpenApiDocument, base};
use crate::routes::dashboard::{branding, offline_module, saved_queries, sign_in};
use crate::routes::observability::{health, metrics};
use crate::routes::{admin, cluster, dashboard, documents, manual, snapshots, telemetry};
use crate::service::ApiService;
use crate::service_collections::SERVICE_COLLECTIONS;
use aerodb_api_core::caller::AccessTable;
use aerodb_api_core::outbox;
use aerodb_api_core::request::authenticate::{self, AccessGuard};
use aerodb_api_core::state::ApiState;
use aerodb_api_functions::LocalApi;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::{panics, route};
use aerodb_api_realtime::hub::ChannelHub;
use {
    aerodb_api_alerts as alerts, aerodb_api_auth as auth, aerodb_api_backups as backups,
    aerodb_api_functions as functions, aerodb_api_postgrest as postgrest,
    aerodb_api_realtime as realtime, aerodb_api_sql as sql, aerodb_api_storage as storage,
};

/// The functions of other services that alerts use.
pub(crate) static ALERT_DEPENDENCIES: alerts::AlertDependencies = alerts::AlertDependencies {
    query_metrics: |state, query| telemetry::query_metrics(state, query).boxed(),
    send_mail: |state, id, to, subject, text| auth::send_mail(state, id, to, subject, text).boxed(),
    send_webhook: |state, url, secret, id, body| {
        functions::send_webhook(state, url, secret, id, body).boxed()
    },
    reach_webhook: |state, url| functions::reach_webhook(state, url).boxed(),
    check_webhook_url: functions::check_webhook_url,
    check_webhook_secret: functions::check_webhook_secret,
};

/// The project files of other services that SQL definitions depend on.
pub(crate) static SQL_DEPENDENCIES: sql::SqlDependencies = sql::SqlDependencies {
    queries: &postgrest::QueriesProject,
    buckets: &storage::BucketsProject,
    list_trigger_filters: functions::list_trigger_filters,
};

/// How auth hooks reach functions and URLs.
pub(crate) static HOOK_TRANSPORT: auth::HookTransport = auth::HookTransport {
    prepare_function: |state, name| functions::auth_hooks::prepare_function(state, name).boxed(),
    invoke_function: |state, name, request| {
        functions::auth_hooks::invoke_function(state, name, request).boxed()
    },
    send_request: |state, request| functions::auth_hooks::send_request(state, request).boxed(),
};

/// The whole API.
pub fn service(state: ApiState) -> ApiService {
    state.set_service_collections(SERVICE_COLLECTIONS);
    alerts::set_dependencies(&state, &ALERT_DEPENDENCIES);
    sql::set_dependencies(&state, &SQL_DEPENDENCIES);
    auth::set_hook_transport(&state, &HOOK_TRANSPORT);
    outbox::start(
        state.clone(),
        auth::outbox_jobs()
            .into_iter()
            .chain(functions::outbox_jobs())
            .chain(alerts::outbox_jobs())
            .chain(storage::outbox_jobs())
            .chain(aerodb_api_realtime::outbox_jobs())
            .collect(),
    );
    let service = service_with_fast_path(routes(&state), state.clone());
    aerodb_api_postgres::start(&state, Arc::new(crate::ConnectionDefinitions));
    functions::enable_database_connections(&state, |state, caller, stream| {
        aerodb_api_postgres::serve_stream(state, caller, stream).boxed()
    });
    functions::start(&state, in_process(&service));
    storage::start(&state);
    telemetry::start(&state);
    sql::start_sql_upgrades(&state);
    alerts::start(&state);
    backups::start(&state);
    service
}

/// `service`, for requests that are made in this process.
pub(crate) fn in_process(service: &ApiService) -> LocalApi {
    let service = service.clone();
    Arc::new(move |request: Request| {
        let service = service.clone();
        async move { service.answer(request).await }.boxed()
    })
}

/// `routes`, those of the API among them, and the short way to documents.
pub(crate) fn service_with_fast_path(routes: Router<ApiState>, state: ApiState) -> ApiService {
    ApiService::new(state.front().clone(), routes.with_state(state.clone()))
        .with_fast_path(FastPath::new(state, &TABLE))
}

/// Access rules of each route.
pub(crate) static TABLE: LazyLock<AccessTable> = LazyLock::new(|| {
    // These are documents' ids like any other.
    let named = ["/api/{collection}/query", "/api/{collection}/explain"];
    // One part after the other: the whole description takes 14 MB.
    let parts = CLOSED.iter().chain(&OTHERS);
    let table = parts.fold(AccessTable::default(), |table, routes| {
        table.with_described(&routes().into_openapi())
    });
    let table =
        named.into_iter().fold(table, |table, path| table.with_alias(path, route::DOCUMENT));
    table.with_alias(storage::PUBLIC_OBJECT, storage::OBJECT)
});

/// Every route, each behind what only it needs.
pub(crate) fn routes(state: &ApiState) -> Router<ApiState> {
    let described = OpenApiDocument::of(&state.options().version);
    let guard = AccessGuard { state: state.clone(), table: &TABLE };
    let guarded = |routes: Router<ApiState>| {
        routes.route_layer(middleware::from_fn_with_state(guard.clone(), authenticate::require))
    };
    let named = |routes: Router<ApiState>| {
        routes.route_layer(middleware::from_fn(route::record_matched_path))
    };
    let of_apps = auth::with_layers(
        state,
        guarded(auth::routes().into()).merge(named(auth::open_routes().into())),
    )
    .merge(postgrest::with_layers(guarded(postgrest::routes().into())))
    .merge(named(postgrest::open_routes().into()))
    .merge(guarded(documents::offline::routes().into()))
    .merge(named(offline_module::routes().into()))
    .merge(storage::with_layers(guarded(
        Router::from(storage::routes()).merge(storage::aliases()).route_layer(
            middleware::from_fn_with_state(state.clone(), storage::run_in_sql_session),
        ),
    )))
    .merge(named(storage::open_routes().into()))
    .merge(functions::with_layers(named(postgrest::with_function_rows(
        state,
        functions::rpc_routes().into(),
    ))));
    let hub = ChannelHub::start(state.clone());
    let of_apps = of_apps
        .merge(realtime::with_layers(guarded(realtime::attach_hub(
            realtime::routes(),
            hub.clone(),
        ))))
        .merge(named(realtime::build_websocket_router(state, hub.clone())));
    let origins = AllowedOrigins::of(&state.options().cors_origins);
    let of_apps = match &origins {
        // The fallback for other methods is inside the layer, because browsers send `OPTIONS`.
        None => {
            reachable(of_apps.method_not_allowed_fallback(route::no_method), &AllowedOrigins::all())
        }
        // Those that an operator has named, as for all routes.
        Some(_) => of_apps,
    };
    let codes = Extension(sign_in::SignInCodes::default());
    let open = Router::from(open()).merge(dashboard::routes()).merge(sign_in::open());
    let all =
        guarded(Router::from(closed()).merge(Router::from(sign_in::closed()).layer(codes.clone())))
            .merge(guarded(realtime::attach_hub(realtime::admin_routes(), hub)))
            .merge(of_apps)
            .merge(named(open).layer(Extension(described)).layer(codes))
            .fallback(no_route)
            .method_not_allowed_fallback(route::no_method);
    let all = match &origins {
        Some(origins) => reachable(all, origins),
        None => all,
    };
    all.merge(of_functions(origins.unwrap_or_else(AllowedOrigins::all)))
}

/// Calls of functions, whose own answers to browsers count.
fn of_functions(origins: AllowedOrigins) -> Router<ApiState> {
    let calls = Router::from(functions::open_routes());
    functions::with_layers(calls.route_layer(middleware::from_fn(route::record_matched_path)))
        .method_not_allowed_fallback(route::no_method)
        .layer(CatchPanicLayer::custom(panicked))
        .layer(middleware::from_fn_with_state(origins, cors::around_functions))
}

/// `routes`, open to pages of these origins.
pub(crate) fn reachable<S: Clone + Send + Sync + 'static>(
    routes: Router<S>,
    origins: &AllowedOrigins,
) -> Router<S> {
    // A browser shows an error to its page only where CORS allows it: a panic is caught inside of
    // it.
    routes.layer(
        ServiceBuilder::new().layer(origins.layer()).layer(CatchPanicLayer::custom(panicked)),
    )
}

/// Describes some routes, and has their handlers.
type RoutesBuilder = fn() -> OpenApiRouter<ApiState>;

/// The routes that need a key.
static CLOSED: [RoutesBuilder; 14] = [
    documents::routes,
    admin::routes,
    cluster::routes,
    backups::admin_routes,
    snapshots::routes,
    telemetry::routes,
    alerts::admin_routes,
    saved_queries::routes,
    branding::routes,
    auth::admin_routes,
    storage::admin_routes,
    functions::admin_routes,
    postgrest::admin_routes,
    aerodb_api_postgres::admin_routes,
];

/// All others that are described.
static OTHERS: [RoutesBuilder; 16] = [
    sign_in::closed,
    open,
    sign_in::open,
    auth::routes,
    auth::open_routes,
    postgrest::routes,
    postgrest::open_routes,
    functions::open_routes,
    functions::rpc_routes,
    documents::offline::routes,
    offline_module::routes,
    realtime::routes,
    realtime::open_routes,
    realtime::admin_routes,
    storage::routes,
    storage::open_routes,
];

/// The description of all routes.
pub(crate) fn describe(version: &str) -> OpenApi {
    let all = OpenApiRouter::with_openapi(base(version));
    CLOSED.iter().chain(&OTHERS).fold(all, |all, routes| all.merge(routes())).into_openapi()
}

/// The routes that need a key.
fn closed() -> OpenApiRouter<ApiState> {
    CLOSED.iter().fold(OpenApiRouter::new(), |all, routes| all.merge(routes()))
}

/// The routes that do not.
fn open() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(health::live))
        .routes(routes!(health::ready))
        .routes(routes!(health::startup))
        .routes(routes!(metrics::metrics))
        .routes(routes!(openapi::show))
        .merge(manual::routes())
}

async fn no_route() -> Problem {
    Problem::new(
        Code::RouteNotFound,
        "no route matches this path; see /openapi.json for the available routes",
    )
}

fn panicked(panic: Box<dyn Any + Send + 'static>) -> axum::response::Response {
    panics::panic_response(&panics::text(&*panic))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn access_table_has_every_described_route() {
        let whole = AccessTable::default().with_described(&describe(""));
        for (path, method) in whole.routes() {
            assert!(TABLE.routes().any(|known| known == (path, method)), "{method} {path}");
            assert!(TABLE.access(path, method) == whole.access(path, method), "{method} {path}");
        }
    }
}
