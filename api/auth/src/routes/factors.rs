//! `factors`: enrolls, challenges, verifies and removes MFA factors.

use axum::extract::Path;
use axum::response::Response;
use http::StatusCode;
use serde_json::json;
use uuid::Uuid;

use crate::flows::factors::{CHALLENGE_MS, FactorEnrollment, FactorProof, TOTP, unknown};
use crate::flows::key_factors::is_key;
use crate::flows::rate_limits::ProofTarget;
use crate::flows::service::{AuthBody, AuthService};
use crate::model::error::AuthFailure;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Enrolls an MFA factor. The factor becomes active after it is verified.
#[utoipa::path(
    post, path = "/auth/v1/factors", tag = "auth", operation_id = "enrollFactor", request_body = FactorEnrollment,
    security(("bearer" = ["user"])),
    responses((status = 200, description = "The factor. A TOTP factor includes its secret as a string, a URI and a QR code", body = Object), ProblemResponses)
)]
pub(crate) async fn enroll(
    service: AuthService,
    AuthBody(new, _): AuthBody<FactorEnrollment>,
) -> Result<Response, AuthFailure> {
    Ok(serialized(StatusCode::OK, &service.enroll(new).await?)?)
}

/// Creates a challenge for an MFA factor.
#[utoipa::path(
    post, path = "/auth/v1/factors/{factor}/challenge", tag = "auth", operation_id = "challengeFactor",
    security(("bearer" = ["user"])),
    params(("factor" = String, Path, description = "The factor ID")),
    responses((status = 200, description = "The challenge and its expiration time", body = Object), ProblemResponses)
)]
pub(crate) async fn challenge(
    service: AuthService,
    Path(id): Path<String>,
) -> Result<Response, AuthFailure> {
    let view = service.fresh().await?;
    let (account, _) = service.signed_in(&view)?;
    if !account.factors.iter().any(|factor| factor["id"] == id.as_str()) {
        return Err(unknown().into());
    }
    if account.factors.iter().any(|factor| is_key(factor, &id)) {
        let shown = service.challenge_key(&view, &account, &id).await?;
        return Ok(serialized(StatusCode::OK, &shown)?);
    }
    let now_ms = service.state.now_ms();
    // When it was made is in its id.
    let shown = json!({
        "id": Uuid::now_v7().to_string(), "type": TOTP, "expires_at": (now_ms + CHALLENGE_MS) / 1_000,
    });
    Ok(serialized(StatusCode::OK, &shown)?)
}

/// Verifies an MFA challenge and upgrades the session to `aal2`.
#[utoipa::path(
    post, path = "/auth/v1/factors/{factor}/verify", tag = "auth", operation_id = "verifyFactor", request_body = FactorProof,
    security(("bearer" = ["user"])),
    params(("factor" = String, Path, description = "The factor ID")),
    responses((status = 200, description = "The session, with new tokens", body = Object), ProblemResponses)
)]
pub(crate) async fn verify(
    service: AuthService,
    Path(id): Path<String>,
    AuthBody(proof, _): AuthBody<FactorProof>,
) -> Result<Response, AuthFailure> {
    let (account, _) = service.signed_in(&*service.fresh().await?)?;
    let target = ProofTarget::Code(&account.id);
    let session = service.limit_proofs(target, service.show_factor(&id, &proof)).await?;
    Ok(serialized(StatusCode::OK, &session)?)
}

/// Unenrolls an MFA factor. Removing a verified factor requires an `aal2` session.
#[utoipa::path(
    delete, path = "/auth/v1/factors/{factor}", tag = "auth", operation_id = "unenrollFactor",
    security(("bearer" = ["user"])),
    params(("factor" = String, Path, description = "The factor ID")),
    responses((status = 200, description = "The ID of the removed factor", body = Object), ProblemResponses)
)]
pub(crate) async fn unenroll(
    service: AuthService,
    Path(id): Path<String>,
) -> Result<Response, AuthFailure> {
    service.unenroll(&id).await?;
    Ok(serialized(StatusCode::OK, &json!({ "id": id }))?)
}
