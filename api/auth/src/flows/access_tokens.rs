//! Issues the tokens of a session, with the claims of the `custom_access_token` hook.
//!
//! Policies read claims from documents and not from the token, so what the hook adds is also stored
//! in the session. It applies until the session's next token is issued.

use aerodb_engine::credential::{ADMIN, SESSIONS};
use aerodb_engine::prepare::SystemWrite;
use serde_json::{Map, Value, json};

use super::admin::checked_role;
use super::hook_calls::report_failure;
use super::service::{ATTEMPTS, AuthService, RACE_CODES, contended};
use super::session::{AuthSession, find_session};
use crate::model::account::UserAccount;
use crate::model::error::{AuthError, AuthFailure};
use crate::model::hooks::HookKind;
use crate::model::settings::AuthSettings;
use aerodb_api_core::caller::{AUDIENCE, NODE_CLAIM};

/// The size of a hook's claims as JSON. Encoded and signed, they fit the token limit of 16 KiB.
const CLAIMS_BYTES_MAX: usize = 11 << 10;
/// The longest lifetime that a hook can give a token, as for `access_token_seconds`.
const LIFETIME_SECONDS_MAX: u64 = 86_400;
/// The claims that a hook must return.
const REQUIRED_CLAIMS: [&str; 7] = ["aud", "exp", "iat", "sub", "role", "aal", "session_id"];
/// The claims that a hook cannot change, because they say who the caller is.
const FIXED_CLAIMS: [&str; 11] = [
    "iss",
    "aud",
    "iat",
    "sub",
    "aal",
    "amr",
    "session_id",
    "email",
    "phone",
    "is_anonymous",
    NODE_CLAIM,
];

/// What a hook changed, as the session stores it.
#[derive(Debug, Default, PartialEq)]
struct ClaimChanges {
    role: Option<String>,
    claims: Map<String, Value>,
}

/// The claims of a token that the hook has accepted.
pub(crate) struct AcceptedClaims {
    claims: Value,
    changes: ClaimChanges,
    issued_ms: u64,
}

impl AcceptedClaims {
    /// Copies the hook's changes to a session that is about to be written.
    pub(crate) fn copy_to(&self, session: &mut AuthSession) {
        session.role.clone_from(&self.changes.role);
        session.claims.clone_from(&self.changes.claims);
    }
}

/// Compares the claims that a hook returned with the `original` ones, or says why they are refused.
fn compare_claims(original: &Value, returned: &Value) -> Result<ClaimChanges, String> {
    let claims = returned.as_object().ok_or("the output has no `claims` object")?;
    if let Some(name) = REQUIRED_CLAIMS.into_iter().find(|name| !claims.contains_key(*name)) {
        return Err(format!("the claim `{name}` is missing"));
    }
    let bytes = returned.to_string().len();
    if bytes > CLAIMS_BYTES_MAX {
        return Err(format!("the claims have {bytes} bytes, but the limit is {CLAIMS_BYTES_MAX}"));
    }
    let mut changes = ClaimChanges::default();
    for (name, value) in claims.iter().filter(|(name, value)| original.get(name) != Some(*value)) {
        match name.as_str() {
            name if FIXED_CLAIMS.contains(&name) => {
                return Err(format!("the claim `{name}` cannot be changed"));
            }
            "exp" => {
                let now = original["iat"].as_u64().unwrap_or_default();
                if !value.as_u64().is_some_and(|exp| exp > now && exp <= now + LIFETIME_SECONDS_MAX)
                {
                    return Err(format!("`exp` must be within {LIFETIME_SECONDS_MAX} s of `iat`"));
                }
            }
            "role" => {
                let role = value.as_str().filter(|role| !role.is_empty() && *role != ADMIN);
                let role = role.and_then(|role| checked_role(role).ok());
                changes.role =
                    Some(role.ok_or_else(|| format!("{value} is not a role for users"))?);
            }
            _ => {
                changes.claims.insert(name.clone(), value.clone());
            }
        }
    }
    Ok(changes)
}

fn build_claims(
    session: &AuthSession,
    account: &UserAccount,
    settings: &AuthSettings,
    now_seconds: u64,
) -> Value {
    json!({
        "iss": format!("{}/auth/v1", settings.public_url.trim_end_matches('/')),
        "sub": account.id,
        "aud": AUDIENCE,
        "exp": now_seconds + settings.access_token_seconds,
        "iat": now_seconds,
        "email": account.email.as_deref().unwrap_or_default(),
        "phone": account.confirmed_phone().unwrap_or_default(),
        "app_metadata": account.app_metadata,
        "user_metadata": account.user_metadata,
        "role": account.role,
        "aal": session.aal,
        "amr": session.amr,
        "session_id": session.id,
        "is_anonymous": account.is_anonymous,
    })
}

impl AuthService {
    /// The response that gives a stored session to its client. `method` is the hook's
    /// `authentication_method`.
    pub(crate) async fn issue_tokens(
        &self,
        session: &AuthSession,
        (account, user): (&UserAccount, Value),
        method: &str,
        settings: &AuthSettings,
    ) -> Result<Value, AuthFailure> {
        let accepted = self.resolve_claims(session, account, method, settings).await?;
        self.sign_tokens(session, user, accepted).await
    }

    /// Builds the claims of the session's next token, and lets the hook change or refuse them.
    pub(crate) async fn resolve_claims(
        &self,
        session: &AuthSession,
        account: &UserAccount,
        method: &str,
        settings: &AuthSettings,
    ) -> Result<AcceptedClaims, AuthFailure> {
        let now_ms = self.state.now_ms();
        let mut claims = build_claims(session, account, settings, now_ms / 1_000);
        let (kind, mut changes) = (HookKind::CustomAccessToken, ClaimChanges::default());
        if settings.runs_hook(kind, account) {
            self.limit_token_hook_calls(&session.id)?;
            let payload =
                json!({ "user_id": account.id, "claims": claims, "authentication_method": method });
            let output = self.call_hook(kind, payload, settings).await?;
            let compared = compare_claims(&claims, &output["claims"]);
            changes = compared.map_err(|cause| report_failure(kind, &cause))?;
            claims = output["claims"].clone();
        }
        Ok(AcceptedClaims { claims, changes, issued_ms: now_ms })
    }

    /// Like [`Self::issue_tokens`], with claims that are already resolved.
    pub(crate) async fn sign_tokens(
        &self,
        session: &AuthSession,
        user: Value,
        accepted: AcceptedClaims,
    ) -> Result<Value, AuthFailure> {
        let AcceptedClaims { claims, changes, issued_ms: now_ms } = accepted;
        let keys = self.state.token_keys().await?;
        if session.role != changes.role || session.claims != changes.claims {
            self.store_claims(&session.id, &changes).await?;
        }
        let expires_at = claims["exp"].as_u64().unwrap_or_default();
        Ok(json!({
            "access_token": keys.sign(&claims, now_ms)?,
            "token_type": "bearer",
            "expires_in": expires_at.saturating_sub(now_ms / 1_000),
            "expires_at": expires_at,
            "refresh_token": keys.refresh_token(session.to_refresh_token()?),
            "user": user,
        }))
    }

    async fn store_claims(&self, id: &str, changes: &ClaimChanges) -> Result<(), AuthFailure> {
        for _ in 0..ATTEMPTS {
            let mut session = find_session(&*self.fresh().await?, id)?.ok_or_else(|| {
                AuthError::new(403, "session_not_found", "The session has expired or was revoked")
            })?;
            (session.role, session.claims) = (changes.role.clone(), changes.claims.clone());
            let write = SystemWrite::new().put(&SESSIONS, id, &session)?.when(session.unchanged());
            match self.state.write_as_service(write, None).await {
                Err(problem) if RACE_CODES.contains(&problem.code()) => {}
                written => return Ok(written.map(drop)?),
            }
        }
        Err(contended().into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_hook_cannot_change_the_caller() {
        let (account, settings) = (UserAccount::new("u".into(), None, 0), AuthSettings::default());
        let session = AuthSession::new(&account, "password", "", &settings, 0);
        let original = build_claims(&session, &account, &settings, 1_000);
        let compare = |name: &str, value: Value| {
            let mut claims = original.clone();
            claims[name] = value;
            compare_claims(&original, &claims)
        };
        assert_eq!(compare("exp", json!(1_060)), Ok(ClaimChanges::default()));
        assert_eq!(compare("role", json!("editor")).unwrap().role.as_deref(), Some("editor"));
        assert_eq!(Value::from(compare("plan", json!(2)).unwrap().claims), json!({ "plan": 2 }));
        for (name, value) in [
            ("sub", json!("other")),
            ("session_id", json!("other")),
            ("aal", json!("aal2")),
            ("email", json!("other@x.example")),
            ("is_anonymous", json!(false)),
            (NODE_CLAIM, json!(1)),
            ("role", json!("admin")),
            ("role", json!("service_role")),
            ("role", json!(null)),
            ("exp", json!(1_000)),
            ("exp", json!(1_001 + LIFETIME_SECONDS_MAX)),
            ("large", json!("x".repeat(CLAIMS_BYTES_MAX))),
        ] {
            assert!(compare(name, value).is_err(), "{name}");
        }
        for incomplete in [json!(null), json!({ "sub": "u" })] {
            assert!(compare_claims(&original, &incomplete).is_err(), "{incomplete}");
        }
    }
}
