//! Impersonation for `SET ROLE`. The claims are not verified, because the real caller can already
//! write any row.

use super::third_party::{ClaimSource, build_claims_user};
use super::{ADMIN, CredentialError, Principal};
use crate::catalog::policy::ANON;
use crate::document::json::{self, Value};

/// The caller with `claims`. A user need not exist, and is never an operator.
pub(crate) fn assume_claims(claims: &str) -> Result<Principal, CredentialError> {
    let claims = json::parse(claims.as_bytes(), &json::STORED).unwrap_or(Value::Null);
    let text = |name: &str| claims.get(name).and_then(Value::as_str);
    match text("role") {
        None | Some(ADMIN) => Err(CredentialError::Role),
        Some(ANON) => Ok(Principal::Anonymous),
        Some("service_role") => Ok(Principal::Service),
        Some(role) => Ok(build_claims_user(
            text("sub").unwrap_or_default(),
            role,
            &claims,
            ClaimSource::Owner,
        )),
    }
}
