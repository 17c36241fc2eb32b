//! The `/auth/v1` service: users, sign-in and sessions. It implements the GoTrue protocol used by
//! supabase-js and the other Supabase clients.
//!
//! An access token only identifies a session. The user, role and ban status are read from
//! documents, so changes take effect on all nodes immediately (see `aerodb_engine::credential`).

// This crate stands outside of what replicas decide: it reads the clock and draws ids.
#![allow(clippy::disallowed_methods)]

mod flows;
#[doc(hidden)]
pub mod fuzzing;
mod model;
mod project;
mod readiness;
mod routes;

use axum::extract::State;
use axum::middleware::from_fn;
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use axum::{Extension, Router};
use http::{HeaderValue, StatusCode, header};
use serde::Deserialize;
use serde_json::json;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::outbox::JobHandler;
use aerodb_api_core::request::body::BoundedBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::route;
pub use flows::hook_calls::{HookTransport, set_hook_transport};
use flows::mail;
pub use flows::mail::send_mail;
use flows::rate_limits::AttemptLimiter;
use flows::service::AuthServiceState;
pub use flows::service::UserCache;
use flows::sign_in_failures::SignInFailureLog;
pub use model::error::with_numbers as render_error;
use model::error::{self, AuthFailure};
use model::hooks::HookKind;
use model::password;
use model::settings::{self, AuthSettings};
pub use project::AuthProject;
pub use readiness::{has_https_public_url, list_readiness_issues};

pub use crate::routes::api_keys::{add_service_key, list_logins_exceeding_roles};
pub use crate::routes::user::get_at_once as user_at_once;
use crate::routes::{
    account_page, admin, admin_settings, api_keys, audit, audit_verify, captured_mails, factors,
    mail_server, mail_sign_in, manage, missing, oauth, operator_links, passkeys, reauthenticate,
    sessions, sign_in, user, user_import, verify,
};

/// The system collections that this crate declares.
pub const SYSTEM_COLLECTIONS: &[aerodb_engine::prepare::SystemCollection] = &[
    flows::auth_codes::FLOWS,
    flows::phone_sign_in::PHONE_CHANGES,
    flows::sign_in_networks::SIGN_IN_NETWORKS,
    model::captured_mails::MAILS,
    model::settings::SETTINGS,
];

/// Password hashes that are computed at once, and how many more wait.
const HASHES_RUNNING_MAX: usize = 2;
const HASHES_WAITING_MAX: usize = 256;
const ROTATION_BYTES_MAX: usize = 1 << 10;

/// Routes that authenticate their callers.
pub fn routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(sign_in::sign_up))
        .routes(routes!(sign_in::token))
        .routes(routes!(user::get, user::put))
        .routes(routes!(user::log_out))
        .routes(routes!(reauthenticate::reauthenticate))
        .routes(routes!(sessions::list))
        .routes(routes!(sessions::end))
        .routes(routes!(show_settings))
        .routes(routes!(oauth::authorize))
        .routes(routes!(oauth::callback, oauth::callback_form))
        .routes(routes!(oauth::link))
        .routes(routes!(oauth::unlink))
        .routes(routes!(factors::enroll))
        .routes(routes!(factors::unenroll))
        .routes(routes!(factors::challenge))
        .routes(routes!(factors::verify))
        .routes(routes!(passkeys::list))
        .routes(routes!(passkeys::rename, passkeys::remove))
        .routes(routes!(passkeys::begin_registration))
        .routes(routes!(passkeys::register))
        .routes(routes!(passkeys::begin_sign_in))
        .routes(routes!(passkeys::sign_in))
        .routes(routes!(mail_sign_in::otp))
        .routes(routes!(mail_sign_in::magic_link))
        .routes(routes!(mail_sign_in::recover))
        .routes(routes!(mail_sign_in::resend))
        .routes(routes!(verify::follow, verify::verify))
        .routes(routes!(operator_links::invite))
        .routes(routes!(operator_links::generate_link))
        .routes(routes!(admin::list, admin::create))
        .routes(routes!(user_import::import))
        .routes(routes!(admin::get, admin::put, admin::delete))
        .routes(routes!(manage::sessions, manage::end_sessions))
        .routes(routes!(manage::end_session))
        .routes(routes!(manage::factors))
        .routes(routes!(manage::remove_factor))
        .routes(routes!(passkeys::list_of_user))
        .routes(routes!(passkeys::remove_of_user))
}

/// The routes of `/admin` that belong to this service. Their errors have the form of `/admin`.
pub fn admin_routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(api_keys::list, api_keys::create))
        .routes(routes!(api_keys::revoke))
        .routes(routes!(admin_settings::show, admin_settings::change))
        .routes(routes!(audit::list))
        .routes(routes!(audit_verify::verify))
        .routes(routes!(captured_mails::list, mail_server::send_trial))
        .routes(routes!(rotate_keys))
        .routes(routes!(rotate_secret))
}

/// The jobs of the outbox that this service does.
pub fn outbox_jobs() -> [(&'static str, JobHandler); 1] {
    [(mail::MAIL, mail::send)]
}

/// Public routes: every client may call them, whatever key it brings.
pub fn open_routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(health))
        .routes(routes!(published_keys))
        .routes(routes!(account_page::show))
        .routes(routes!(account_page::script))
}

/// Stands around all routes of this service: gives errors the form that its clients read, and
/// shares what handlers do. It also makes all services accept the JWTs of trusted issuers.
pub fn with_layers(state: &ApiState, routes: Router<ApiState>) -> Router<ApiState> {
    state.install_third_party_verifier(flows::third_party::verify_third_party);
    let shared = AuthServiceState {
        shown: UserCache::default(),
        hasher: password::HashWorker::new(HASHES_RUNNING_MAX, HASHES_WAITING_MAX),
        attempts: AttemptLimiter::start(state),
        failures: SignInFailureLog::default(),
    };
    routes
        .route("/auth/v1/{*path}", any(missing::no_route))
        .method_not_allowed_fallback(route::no_method)
        .route_layer(Extension(shared))
        .route_layer(from_fn(error::format_errors))
}

/// Rotates the JWT signing key. The new key is published immediately and starts signing after 15
/// minutes. The two previous keys are kept to verify existing tokens.
#[utoipa::path(
    post, path = "/admin/signing-keys", tag = "admin", operation_id = "rotateSigningKeys",
    responses(
        (status = 201, description = "The public keys, in the format of `/auth/v1/.well-known/jwks.json`", body = Object),
        (status = 200, description = "The public keys. No key was created, because the newest key is not yet in use", body = Object),
        ProblemResponses,
    )
)]
async fn rotate_keys(State(state): State<ApiState>, caller: Caller) -> Result<Response, Problem> {
    let (keys, is_new) = state.rotate_token_keys(&caller).await?;
    serialized(if is_new { StatusCode::CREATED } else { StatusCode::OK }, &keys.to_jwks())
}

/// Options for rotating the token secret.
#[derive(Default, Deserialize, utoipa::ToSchema)]
#[serde(default, deny_unknown_fields)]
struct TokenSecretRotation {
    /// Invalidates all sessions, email links and signed URLs. Use this after a leak.
    revoke: bool,
}

/// Rotates the secret for refresh tokens, email links and signed URLs. Those issued with the two
/// previous secrets remain valid unless `revoke` is set.
#[utoipa::path(
    post, path = "/admin/token-secret", tag = "admin", operation_id = "rotateTokenSecret", request_body = TokenSecretRotation,
    responses((status = 204, description = "The new secret is in use"), ProblemResponses)
)]
async fn rotate_secret(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    body: BoundedBody<ROTATION_BYTES_MAX>,
) -> Result<Response, Problem> {
    let text = if body.bytes.is_empty() { b"{}" } else { &body.bytes[..] };
    let wanted: TokenSecretRotation = serde_json::from_slice(text).map_err(|error| {
        Problem::new(Code::InvalidParameter, format!(r#"such as {{"revoke":true}}: {error}"#))
    })?;
    state.rotate_token_secret(&caller, wanted.revoke).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Returns the public settings that clients need before sign-in.
#[utoipa::path(
    get, path = "/auth/v1/settings", tag = "auth", operation_id = "readSignInSettings",
    security((), ("bearer" = ["user", "scoped"])),
    responses((status = 200, description = "The enabled sign-in methods and the password policy", body = Object), ProblemResponses)
)]
async fn show_settings(State(state): State<ApiState>) -> Result<Response, AuthFailure> {
    let view = state.local()?;
    let settings = AuthSettings::of(&view)?;
    let has_phone = settings.hooks.has(HookKind::SendSms);
    let mut external = json!({
        "email": !settings.disable_email_sign_in,
        "phone": has_phone,
        "anonymous_users": settings.anonymous_users,
    });
    settings.providers.keys().for_each(|name| external[name] = true.into());
    let shown = json!({
        "external": external,
        "disable_signup": !settings.signup,
        "mailer_autoconfirm": !settings.confirms(&view)?,
        "phone_autoconfirm": false,
        "sms_provider": "",
        "saml_enabled": false,
        "password": settings.password.shown(),
    });
    Ok(serialized(StatusCode::OK, &shown)?)
}

/// Checks the health of the auth service.
#[utoipa::path(
    get, path = "/auth/v1/health", tag = "auth", operation_id = "authHealth", security(()),
    responses((status = 200, description = "The service name and version", body = Object))
)]
async fn health(State(state): State<ApiState>) -> Result<Response, AuthFailure> {
    let shown = json!({ "name": "AeroDB", "version": state.options().version, "description": "GoTrue-compatible authentication API" });
    Ok(serialized(StatusCode::OK, &shown)?)
}

/// Returns the public keys that clients can use to verify access tokens locally.
#[utoipa::path(
    get, path = "/auth/v1/.well-known/jwks.json", tag = "auth", operation_id = "readSigningKeys", security(()),
    responses((status = 200, description = "A JSON Web Key Set", body = Object))
)]
async fn published_keys(State(state): State<ApiState>) -> Result<Response, AuthFailure> {
    let keys = state.token_keys().await?;
    let mut answer = serialized(StatusCode::OK, &keys.to_jwks())?;
    answer
        .headers_mut()
        .insert(header::CACHE_CONTROL, HeaderValue::from_static("public, max-age=600"));
    Ok(answer)
}
