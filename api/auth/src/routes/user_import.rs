//! `admin/users/import`: imports users in bulk.

use aerodb_engine::json::has_more_items;
use aerodb_file_formats::Utf8Reader;
use axum::response::Response;
use http::StatusCode;
use serde_json::json;

use crate::flows::service::AuthService;
use crate::flows::user_import::UserImport;
use crate::model::error::{AuthError, AuthFailure};
use aerodb_api_core::request::body::BoundedBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Users of one request.
const USERS_MAX: usize = 250;
/// Bytes of one request.
const IMPORT_BYTES_MAX: usize = 8 << 20;

/// Imports users with their IDs and password hashes. No welcome emails are sent.
#[utoipa::path(
    post, path = "/auth/v1/admin/users/import", tag = "auth", operation_id = "importUsers", request_body = UserImport,
    responses(
        (status = 200, description = "`results`: for each user `created`, `updated`, `unchanged`, `kept`, `deleted` or `refused`, with `notes`", body = Object),
        ProblemResponses,
    )
)]
pub(crate) async fn import(
    service: AuthService,
    _: NoQuery,
    body: BoundedBody<IMPORT_BYTES_MAX>,
) -> Result<Response, AuthFailure> {
    let decoded =
        std::io::read_to_string(Utf8Reader::new(&body.bytes[..], None)).map_err(refuse_body)?;
    let text = if decoded.trim_ascii().is_empty() { "{}" } else { decoded.as_str() };
    let too_many =
        || AuthError::invalid(format!("users: expected at most {USERS_MAX} per request"));
    if has_more_items(text.as_bytes(), Some("users"), USERS_MAX) {
        return Err(too_many().into());
    }
    let wanted: UserImport = serde_json::from_str(text).map_err(refuse_body)?;
    if wanted.users.len() > USERS_MAX {
        return Err(too_many().into());
    }
    let results = service.import_users(&wanted).await?;
    Ok(serialized(StatusCode::OK, &json!({ "results": results }))?)
}

fn refuse_body(cause: impl std::fmt::Display) -> AuthError {
    AuthError::new(400, "bad_json", format!("Could not read the body: {cause}"))
}
