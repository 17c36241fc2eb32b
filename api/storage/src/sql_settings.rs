//! Describes a request to the SQL policies of files, including `storage.operation()`.

use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::sql_settings::describe_request;
use aerodb_api_core::state::ApiState;
use aerodb_engine::sql::interpreter::STORAGE_OPERATION_SETTING;
use axum::extract::{MatchedPath, Request, State};

const PREFIX: &str = "/storage/v1";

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
pub async fn attach_sql_settings(State(state): State<ApiState>, request: Request) -> Request {
    let (catalog, (mut parts, body)) = (state.catalog(), request.into_parts());
    if catalog.sql().reads_request()
        && let Some(caller) = parts.extensions.remove::<Caller>()
    {
        let path = parts.uri.path().strip_prefix(PREFIX).unwrap_or_default();
        let mut settings = describe_request(&catalog, &caller, &parts, path, None);
        let route = parts.extensions.get::<MatchedPath>().map_or("", MatchedPath::as_str);
        if let Some(name) = name_operation(parts.method.as_str(), route) {
            settings.push((STORAGE_OPERATION_SETTING.to_owned(), format!("storage.{name}")));
        }
        parts.extensions.insert(caller.with_request_settings(settings.into_iter().collect()));
    }
    Request::from_parts(parts, body)
}
