//! `authorize`, `callback` and `user/identities`: sign-in with OAuth and OIDC providers.

use aerodb_engine::StateView;
use aerodb_engine::credential::USERS;
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto::precondition::Kind as Condition;
use axum::extract::{Path, Request};
use axum::response::Response;
use http::StatusCode;
use serde_json::json;

use crate::flows::factors::check_level;
use crate::flows::service::{AuthService, contended, secrets_of};
use crate::flows::session::find_session;
use crate::flows::verify::is_from_elsewhere;
use crate::model::account::{SECRETS, UserSecrets, identity_key};
use crate::model::error::{AuthError, AuthFailure};
use crate::model::phone::PHONE_PROVIDER;
use crate::model::settings::AuthSettings;
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::request::body;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_http::error::Code;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

const FORM_BYTES_MAX: usize = 64 << 10;

/// Redirects the browser to an OAuth or OIDC provider to sign in.
#[utoipa::path(
    get, path = "/auth/v1/authorize", tag = "auth", operation_id = "signInElsewhere", security((), ("bearer" = ["user"])),
    params(
        ("provider" = String, Query, description = "The name of a configured provider"),
        ("redirect_to" = Option<String>, Query, description = "The URL to redirect to after sign-in"),
        ("code_challenge" = Option<String>, Query, description = "The PKCE code challenge. If set, the flow returns an authorization code"),
        ("code_challenge_method" = Option<String>, Query, description = "`s256` or `plain`"),
        ("skip_http_redirect" = Option<bool>, Query, description = "Return the provider URL instead of redirecting"),
        ("scopes" = Option<String>, Query, description = "Additional scopes. Other query parameters, such as `prompt`, are forwarded to the provider"),
    ),
    responses((status = 302, description = "Redirect to the provider"), ProblemResponses)
)]
pub(crate) async fn authorize(
    service: AuthService,
    params: QueryParams,
) -> Result<Response, AuthFailure> {
    service.depart(params, None).await
}

/// Starts an OAuth flow that links a provider identity to the current user.
#[utoipa::path(
    get, path = "/auth/v1/user/identities/authorize", tag = "auth", operation_id = "linkIdentity",
    security(("bearer" = ["user"])),
    params(("provider" = String, Query, description = "The name of a configured provider")),
    responses((status = 200, description = "The provider URL to open, in `url`", body = Object), ProblemResponses)
)]
pub(crate) async fn link(service: AuthService, request: Request) -> Result<Response, AuthFailure> {
    let account = service.linking_user(&*service.fresh().await?)?;
    service.depart(QueryParams::parse(request.uri().query())?, Some(account)).await
}

/// Unlinks an identity from the current user. At least one identity must remain.
#[utoipa::path(
    delete, path = "/auth/v1/user/identities/{identity}", tag = "auth", operation_id = "unlinkIdentity",
    security(("bearer" = ["user"])),
    params(("identity" = String, Path, description = "Its `identity_id`")),
    responses((status = 200, description = "`{}`", body = Object), ProblemResponses)
)]
pub(crate) async fn unlink(
    service: AuthService,
    Path(id): Path<String>,
) -> Result<Response, AuthFailure> {
    let build = |view: &StateView| -> Result<_, AuthFailure> {
        let (mut account, session) = service.signed_in(view)?;
        AuthSettings::of(view)?.check_manual_linking()?;
        check_level(&account, &find_session(view, &session)?.ok_or_else(contended)?)?;
        let place = account.identities.iter().position(|identity| identity.identity_id == id);
        let place = place
            .ok_or_else(|| AuthError::new(404, "identity_not_found", "Identity doesn't exist"))?;
        if account.identities.len() == 1 {
            let message = "User must have at least 1 identity after unlinking";
            return Err(AuthError::new(422, "single_identity_not_deletable", message).into());
        }
        let gone = account.identities.remove(place);
        if gone.provider == PHONE_PROVIDER {
            account.remove_phone();
        }
        account.identity_keys.retain(|key| *key != identity_key(&gone.provider, &gone.id));
        account.note_providers();
        let unchanged = Condition::IfRevision(account.revision);
        let write = SystemWrite::new().put(&USERS, &account.id, &account)?.when(unchanged);
        let (id, detail) = (&account.id, json!({ "provider": gone.provider }));
        let mut write = with_audit_entry(write, &service.caller, "identity_unlinked", id, detail)?;
        if gone.provider == "email" {
            // Neither the password nor what was mailed signs in any longer.
            let secrets = secrets_of(view, &account.id)?;
            let unchanged = secrets.unchanged();
            let left = UserSecrets { password_hash: None, one_time: Vec::new(), ..secrets };
            write = write.put(&SECRETS, &account.id, &left)?.when(unchanged);
        }
        Ok((write, ()))
    };
    service.write_with_retry(&[Code::Conflict], build).await?;
    Ok(serialized(StatusCode::OK, &json!({}))?)
}

/// Handles the OAuth callback from a provider.
#[utoipa::path(
    get, path = "/auth/v1/callback", tag = "auth", operation_id = "comeBack",
    security((), ("bearer" = ["user"])),
    params(
        ("state" = Option<String>, Query, description = "The state that was sent to the provider"),
        ("code" = Option<String>, Query, description = "The authorization code from the provider"),
    ),
    responses(
        (status = 200, description = "A confirmation page", content_type = "text/html", body = String),
        (status = 303, description = "Redirect to the app, with a session or an authorization code in the URL"),
        ProblemResponses,
    )
)]
pub(crate) async fn callback(
    service: AuthService,
    params: QueryParams,
) -> Result<Response, AuthFailure> {
    service.come_back(params, false).await
}

/// Handles an OAuth callback submitted as a form by a provider or by the confirmation page.
#[utoipa::path(
    post, path = "/auth/v1/callback", tag = "auth", operation_id = "comeBackWithForm",
    security((), ("bearer" = ["user"])),
    responses(
        (status = 200, description = "A confirmation page", content_type = "text/html", body = String),
        (status = 303, description = "Redirect to the app, with a session or an authorization code in the URL"),
        ProblemResponses,
    )
)]
pub(crate) async fn callback_form(
    service: AuthService,
    request: Request,
) -> Result<Response, AuthFailure> {
    let (parts, body) = request.into_parts();
    let body = body::read_body(&service.state, &parts.headers, body, FORM_BYTES_MAX).await?;
    let mut params = QueryParams::parse(Some(&String::from_utf8_lossy(&body.bytes)))?;
    // Only the page that asks may say so, not the provider or another site.
    let agrees = params.take("agreed").is_some() && !is_from_elsewhere(&parts.headers);
    service.come_back(params, agrees).await
}
