//! `signup` and `token`: creates and refreshes sessions.

use axum::response::Response;
use http::StatusCode;

use crate::flows::service::{AuthBody, AuthService};
use crate::flows::sign_in::{SignInCredentials, SignUpRequest};
use crate::model::error::{AuthError, AuthFailure};
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Creates a user and signs them in, unless email confirmation is required.
#[utoipa::path(
    post, path = "/auth/v1/signup", tag = "auth", operation_id = "signUp", request_body = SignUpRequest,
    security((), ("bearer" = ["user"])),
    responses((status = 200, description = "A session, or the user if a confirmation email was sent", body = Object), ProblemResponses)
)]
pub(crate) async fn sign_up(
    service: AuthService,
    AuthBody(wanted, mut params): AuthBody<SignUpRequest>,
) -> Result<Response, AuthFailure> {
    let redirect = params.take("redirect_to");
    Ok(serialized(StatusCode::OK, &service.sign_up(wanted, redirect.as_deref()).await?)?)
}

/// Signs in or refreshes a session, depending on `grant_type`.
#[utoipa::path(
    post, path = "/auth/v1/token", tag = "auth", operation_id = "signIn", request_body = SignInCredentials,
    security((), ("bearer" = ["user"])),
    params(("grant_type" = String, Query, description = "`password`, `refresh_token`, `pkce` or `id_token`")),
    responses((status = 200, description = "A session", body = Object), ProblemResponses)
)]
pub(crate) async fn token(
    service: AuthService,
    AuthBody(grant, mut params): AuthBody<SignInCredentials>,
) -> Result<Response, AuthFailure> {
    let session = match params.take("grant_type").as_deref() {
        Some("password") => service.with_password(grant).await?,
        Some("refresh_token") => service.refresh(&grant.refresh_token.unwrap_or_default()).await?,
        Some("pkce") => {
            let (code, verifier) =
                (grant.auth_code.unwrap_or_default(), grant.code_verifier.unwrap_or_default());
            service.exchange_code(&code, &verifier).await?
        }
        Some("id_token") => {
            let (provider, token) =
                (grant.provider.unwrap_or_default(), grant.id_token.unwrap_or_default());
            let is_linked = grant.link_identity == Some(true);
            service.with_id_token(&provider, &token, grant.nonce.as_deref(), is_linked).await?
        }
        Some("web3") => {
            let message = "Web3 provider is disabled";
            return Err(AuthError::new(422, "web3_provider_disabled", message).into());
        }
        _ => {
            let message = "grant_type must be `password`, `refresh_token`, `pkce` or `id_token`";
            return Err(AuthError::invalid(message).into());
        }
    };
    Ok(serialized(StatusCode::OK, &session)?)
}
