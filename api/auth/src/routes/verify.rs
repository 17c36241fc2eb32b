//! `verify`: exchanges an emailed token or code for a session.

use axum::extract::{Request, State};
use axum::response::Response;
use http::{Method, StatusCode, header};
use serde::Deserialize;
use serde_json::json;

use crate::flows::rate_limits::ProofTarget;
use crate::flows::service::{AuthService, read_body};
use crate::flows::verify::{
    HALF_AGREED, LinkParams, ProofSubject, SettledProof, expired, redirected,
};
use crate::model::error::{AuthError, AuthFailure};
use crate::model::one_time_tokens::TokenPurpose;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

const FORM: &str = "application/x-www-form-urlencoded";

/// A token or one-time code from an email or SMS.
#[derive(Default, Deserialize, utoipa::ToSchema)]
#[serde(default)]
#[schema(as = Proved)]
pub(crate) struct VerifyRequest {
    r#type: String,
    email: Option<String>,
    /// The number, for the types `sms` and `phone_change`.
    phone: Option<String>,
    /// The six-digit code. Requires `email` or `phone`.
    token: Option<String>,
    /// The token from the link. Does not require `email`.
    token_hash: Option<String>,
}

/// Verifies an emailed token or code and creates a session. A form submitted from the link's
/// confirmation page receives a redirect instead.
#[utoipa::path(
    post, path = "/auth/v1/verify", tag = "auth", operation_id = "verifyCode", request_body = VerifyRequest,
    security((), ("bearer" = ["user"])),
    responses((status = 200, description = "A session", body = Object), ProblemResponses)
)]
pub(crate) async fn verify(
    State(state): State<ApiState>,
    service: AuthService,
    request: Request,
) -> Result<Response, AuthFailure> {
    let sent_as = request.headers().get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    if sent_as.is_some_and(|kind| kind.to_ascii_lowercase().starts_with(FORM)) {
        return service.press(request).await;
    }
    let (proved, _): (VerifyRequest, _) = read_body(&state, request).await?;
    if matches!(&*proved.r#type, "sms" | "phone_change") {
        let purpose =
            if proved.r#type == "sms" { TokenPurpose::Sms } else { TokenPurpose::PhoneChange };
        let (phone, code) = (proved.phone.unwrap_or_default(), proved.token.unwrap_or_default());
        let session = service.verify_sms_code(purpose, &phone, &code).await?;
        return Ok(serialized(StatusCode::OK, &session)?);
    }
    let purposes = TokenPurpose::named(&proved.r#type);
    if purposes.is_empty() {
        return Err(AuthError::invalid(
            "type must be signup, invite, magiclink, recovery, email_change, email, sms or phone_change",
        )
        .into());
    }
    let verified = match (&proved.token_hash, &proved.email, &proved.token) {
        (Some(token), ..) => service.verified(purposes, ProofSubject::Token(token)).await?,
        (None, Some(email), Some(code)) => {
            service.verified(purposes, ProofSubject::Email(email, code)).await?
        }
        _ => return Err(AuthError::invalid("Specify either email and token, or token_hash").into()),
    };
    Ok(match service.settle(verified)? {
        SettledProof::Half(write) => {
            service.write_proof(write).await?;
            serialized(StatusCode::OK, &json!({ "msg": HALF_AGREED, "code": "200" }))?
        }
        SettledProof::Whole(settled) => {
            serialized(StatusCode::OK, &service.sign_in_settled(*settled).await?)?
        }
    })
}

/// Serves the confirmation page for an email link. Its button signs the user in and redirects to
/// the app. Links from `generate_link` redirect immediately.
#[utoipa::path(
    get, path = "/auth/v1/verify", tag = "auth", operation_id = "followLink", security((), ("bearer" = ["user"])),
    params(
        ("token" = String, Query, description = "The link's token"),
        ("type" = String, Query, description = "The verification type"),
        ("redirect_to" = Option<String>, Query, description = "The URL to redirect to"),
    ),
    responses(
        (status = 200, description = "A confirmation page", content_type = "text/html", body = String),
        (status = 303, description = "Redirect to the app, with a session, an authorization code or an error in the URL"),
        ProblemResponses,
    )
)]
pub(crate) async fn follow(
    service: AuthService,
    params: QueryParams,
    request: Request,
) -> Result<Response, AuthFailure> {
    let link = LinkParams::of(params);
    let found = service
        .limit_proofs(ProofTarget::Link, async {
            service.find_link(&link).await?.ok_or_else(|| expired().into())
        })
        .await;
    match found {
        Ok(found) if found.is_direct && request.method() == Method::GET => {
            service.go_on(&link).await
        }
        Ok(_) => service.ask_first(&link).await,
        Err(AuthFailure::Refused(error)) => {
            let redirect = service.redirect_of(&link).await?;
            redirected(StatusCode::SEE_OTHER, &link.with_error(redirect, &error))
        }
        Err(failure) => Err(failure),
    }
}
