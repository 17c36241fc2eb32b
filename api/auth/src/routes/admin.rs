//! `admin/users`: creates, lists, updates and deletes users.

use axum::extract::Path;
use axum::response::Response;
use http::StatusCode;
use serde::Deserialize;

use crate::flows::admin::{UserAttributes, unknown};
use crate::flows::service::{AuthBody, AuthService, find_account};
use crate::model::error::{AuthError, AuthFailure};
use aerodb_api_core::request::params::{QueryParams, number as number_of};
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

const PAGE_USERS: u64 = 50;
const PAGE_USERS_MAX: u64 = 1_000;

#[derive(Default, Deserialize, utoipa::ToSchema)]
#[serde(default)]
#[schema(as = Deletion)]
pub(crate) struct DeletionOptions {
    /// Keeps an empty account so that references to the user remain valid.
    should_soft_delete: bool,
}

/// Creates a user without sending a confirmation email.
#[utoipa::path(
    post, path = "/auth/v1/admin/users", tag = "auth", operation_id = "createUser", request_body = UserAttributes,
    responses((status = 200, description = "The user", body = Object), ProblemResponses)
)]
pub(crate) async fn create(
    service: AuthService,
    AuthBody(wanted, _): AuthBody<UserAttributes>,
) -> Result<Response, AuthFailure> {
    Ok(serialized(StatusCode::OK, &service.create_user(wanted).await?)?)
}

/// Lists users, newest first.
#[utoipa::path(
    get, path = "/auth/v1/admin/users", tag = "auth", operation_id = "listUsers",
    params(
        ("page" = Option<u64>, Query, description = "From 1"),
        ("per_page" = Option<u64>, Query, description = "Page size (default 50, maximum 1000)"),
        ("filter" = Option<String>, Query, description = "A substring of the email address, or an exact user ID"),
        ("role" = Option<String>, Query, description = "Only users with this role, such as `admin`"),
    ),
    responses((status = 200, description = "A page of `users`. `X-Total-Count` contains the total", body = Object), ProblemResponses)
)]
pub(crate) async fn list(
    service: AuthService,
    mut params: QueryParams,
) -> Result<Response, AuthFailure> {
    let mut number = |name: &str, default: u64, max: u64| match params.take(name).as_deref() {
        None | Some("") => Ok(default),
        Some(text) => number_of(text, 1, max)
            .map_err(|message| AuthError::invalid(format!("{name}: {message}"))),
    };
    let (page, size) =
        (number("page", 1, 1_000_000)?, number("per_page", PAGE_USERS, PAGE_USERS_MAX)?);
    let wanted = params.take("filter").filter(|text| !text.is_empty());
    let role = params.take("role").filter(|text| !text.is_empty());
    service.list_users(page, size, wanted, role).await
}

/// Retrieves a user.
#[utoipa::path(
    get, path = "/auth/v1/admin/users/{user}", tag = "auth", operation_id = "describeUser",
    params(("user" = String, Path, description = "The user ID")),
    responses((status = 200, description = "The user", body = Object), ProblemResponses)
)]
pub(crate) async fn get(
    service: AuthService,
    Path(id): Path<String>,
) -> Result<Response, AuthFailure> {
    let account = find_account(&*service.fresh().await?, &id)?.ok_or_else(unknown)?;
    Ok(serialized(StatusCode::OK, &account.user_json())?)
}

/// Updates a user's role, metadata, email address, password or ban.
#[utoipa::path(
    put, path = "/auth/v1/admin/users/{user}", tag = "auth", operation_id = "changeUser", request_body = UserAttributes,
    params(("user" = String, Path, description = "The user ID")),
    responses((status = 200, description = "The user", body = Object), ProblemResponses)
)]
pub(crate) async fn put(
    service: AuthService,
    Path(id): Path<String>,
    AuthBody(wanted, _): AuthBody<UserAttributes>,
) -> Result<Response, AuthFailure> {
    Ok(serialized(StatusCode::OK, &service.change_user(&id, wanted).await?)?)
}

/// Deletes a user and revokes all of their sessions.
#[utoipa::path(
    delete, path = "/auth/v1/admin/users/{user}", tag = "auth", operation_id = "deleteUser", request_body = DeletionOptions,
    params(("user" = String, Path, description = "The user ID")),
    responses((status = 200, description = "The deleted user", body = Object), ProblemResponses)
)]
pub(crate) async fn delete(
    service: AuthService,
    Path(id): Path<String>,
    AuthBody(how, _): AuthBody<DeletionOptions>,
) -> Result<Response, AuthFailure> {
    Ok(serialized(StatusCode::OK, &service.delete_user(&id, how.should_soft_delete).await?)?)
}
