//! Describes a request to the SQL policies of files, including `storage.operation()`, and sends
//! their notifications.

use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::sql_settings::describe_request;
use aerodb_api_core::sql::send_read_notifications;
use aerodb_api_core::state::ApiState;
use aerodb_engine::sql::interpreter::STORAGE_OPERATION_SETTING;
use aerodb_engine::view::ReadNotifications;
use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

const PREFIX: &str = "/storage/v1";
/// The operations whose reads Supabase commits. The leader sends the notifications of writes.
const READ_OPERATIONS: [&str; 9] = [
    "object.copy",
    "object.get_authenticated",
    "object.get_authenticated_info",
    "object.head_authenticated_info",
    "object.list",
    "object.list_v2",
    "object.sign",
    "object.sign_many",
    "render.image_authenticated",
];

/// Supabase's name for the operation of a route.
fn name_operation(method: &str, route: &str) -> Option<&'static str> {
    let has_object = route.ends_with("path}");
    let stem = route.strip_prefix(PREFIX)?.split("/{").next()?;
    Some(match (method, stem) {
        ("GET", "/object" | "/object/authenticated") => "object.get_authenticated",
        ("GET" | "HEAD", "/bucket") if route.ends_with('}') => "bucket.get",
        ("GET" | "HEAD", "/bucket") => "bucket.list",
        ("HEAD", "/object/public") => "object.info_public",
        ("GET", "/object/public") => "object.get_public",
        ("GET" | "HEAD", "/object/info") => "object.get_authenticated_info",
        ("HEAD", "/object" | "/object/authenticated") => "object.head_authenticated_info",
        ("POST", "/object" | "/object/public") => "object.upload",
        ("PUT", "/object" | "/object/public") => "object.upload_update",
        ("DELETE", "/object" | "/object/public") if has_object => "object.delete",
        ("DELETE", "/object") => "object.delete_many",
        ("POST", "/object/copy") => "object.copy",
        ("POST", "/object/move" | "/folder/move") => "object.move",
        ("POST", "/object/sign") if has_object => "object.sign",
        ("POST", "/object/sign") => "object.sign_many",
        ("POST", "/object/upload/sign") => "object.sign_upload_url",
        ("POST", "/object/list" | "/search") => "object.list",
        ("POST", "/object/list-v2") => "object.list_v2",
        ("GET" | "HEAD", "/render/image/authenticated") => "render.image_authenticated",
        ("POST", "/upload/resumable") if !route.ends_with('}') => "tus.upload.create",
        ("PATCH", "/upload/resumable") => "tus.upload.part",
        ("HEAD", "/upload/resumable") => "tus.upload.get",
        ("DELETE", "/upload/resumable") => "tus.upload.delete",
        _ => return None,
    })
}

/// Adds the settings to the authenticated caller of `request`, if any SQL reads them.
fn attach_sql_settings(state: &ApiState, request: Request) -> Request {
    let (catalog, (mut parts, body)) = (state.catalog(), request.into_parts());
    if catalog.sql().reads_request()
        && let Some(caller) = parts.extensions.remove::<Caller>()
    {
        let path = parts.uri.path().strip_prefix(PREFIX).unwrap_or_default();
        let mut settings = describe_request(&caller, &parts, path, None);
        let route = parts.extensions.get::<MatchedPath>().map_or("", MatchedPath::as_str);
        if let Some(name) = name_operation(parts.method.as_str(), route) {
            settings.push((STORAGE_OPERATION_SETTING.to_owned(), format!("storage.{name}")));
        }
        parts.extensions.insert(caller.with_request_settings(settings.into_iter().collect()));
    }
    Request::from_parts(parts, body)
}

/// Whether `request` reads files, and a connection may be listening to their policies.
fn can_notify(state: &ApiState, request: &Request) -> bool {
    let route = request.extensions().get::<MatchedPath>().map_or("", MatchedPath::as_str);
    state.catalog().sql().catalog().has_listeners
        && name_operation(request.method().as_str(), route)
            .is_some_and(|name| READ_OPERATIONS.contains(&name))
}

/// Runs `request` with its SQL settings, and then sends what its policies passed to `pg_notify`.
pub async fn run_in_sql_session(
    State(state): State<ApiState>,
    request: Request,
    next: Next,
) -> Response {
    let mut request = attach_sql_settings(&state, request);
    if !can_notify(&state, &request) {
        return next.run(request).await;
    }
    let Some(mut caller) = request.extensions_mut().remove::<Caller>() else {
        return next.run(request).await;
    };
    let notifications = ReadNotifications::default();
    caller.notifications = Some(notifications.clone());
    request.extensions_mut().insert(caller.clone());
    let response = next.run(request).await;
    // A read that finds no visible file commits too.
    if !response.status().is_server_error()
        && let Err(problem) = send_read_notifications(&state, &caller, &notifications).await
    {
        return problem.into_response();
    }
    response
}
