//! `grant_type=pkce`: a sign-in by mail or by a provider ends at the app with a code, which only
//! the client that began it can exchange for a session (RFC 7636).

use aerodb_engine::StateView;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

use super::profiles::insert_user;
use super::providers::ProviderGrant;
use super::service::{AuthService, find_account, find_document, random_id};
use super::sign_in::AccountOrigin;
use crate::model::account::UserAccount;
use crate::model::error::{AuthError, AuthFailure};
use crate::model::flow_initiator::FlowInitiator;
use crate::model::one_time_tokens::PkceChallenge;
use crate::model::settings::AuthSettings;
use aerodb_api_http::error::Code;

/// Sign-ins on their way: those that ended with a code, and those that are at a provider.
pub(crate) const FLOWS: SystemCollection = SystemCollection {
    name: "_auth_flows",
    indexes: &[r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#],
    history_seconds: 0,
};
const FLOW_MS: u64 = 300_000;

/// A sign-in that waits for its client.
#[derive(Serialize, Deserialize)]
struct PkceFlow {
    user: String,
    method: String,
    challenge: PkceChallenge,
    #[serde(flatten)]
    grant: ProviderGrant,
    /// The user's session epoch and address when the code was made: a new password or address ends
    /// it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    valid_for: Option<(u64, Option<String>)>,
    /// The session that began linking an identity or changing the email address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    initiator: Option<FlowInitiator>,
    expires_at: String,
}

/// The sign-in `id`, if it is there and of this sort.
pub(crate) fn find_flow<T: DeserializeOwned>(
    view: &StateView,
    id: &str,
) -> Result<Option<T>, AuthFailure> {
    if Uuid::parse_str(id).is_err() {
        return Ok(None);
    }
    let found: Option<Value> = find_document(view, &FLOWS, id)?;
    Ok(found.and_then(|flow| serde_json::from_value(flow).ok()))
}

impl AuthService {
    /// Issues a code for a user that a mail or a provider has verified, in one command with
    /// `write`.
    pub(crate) async fn begin_by_code(
        &self,
        account: UserAccount,
        write: SystemWrite,
        origin: AccountOrigin,
        (challenge, initiator): (PkceChallenge, Option<FlowInitiator>),
        grant: ProviderGrant,
    ) -> Result<String, AuthFailure> {
        let code = random_id();
        let expires_at = aerodb_engine::rfc3339(self.state.now_ms() + FLOW_MS);
        let method = if grant.access_token.is_some() { "oauth" } else { "otp" };
        let write = match origin {
            AccountOrigin::New => {
                let view = self.state.local()?;
                let settings = AuthSettings::of(&view)?;
                self.admit_new_user(&account, &settings).await?;
                insert_user(write, &account, (&view, &settings, self.state.now_ms()))?
            }
            AccountOrigin::Known => write,
        };
        let flow = PkceFlow {
            valid_for: Some((account.session_epoch, account.email)),
            user: account.id,
            method: method.to_owned(),
            challenge,
            grant,
            initiator,
            expires_at,
        };
        self.state.write_as_service(write.insert(&FLOWS, &code, &flow)?, None).await?;
        Ok(code)
    }

    /// Begins the session that a code stands for.
    pub(crate) async fn exchange_code(
        &self,
        code: &str,
        verifier: &str,
    ) -> Result<Value, AuthFailure> {
        let unknown = || {
            AuthError::new(
                404,
                "flow_state_not_found",
                "invalid flow state, no valid flow state found",
            )
        };
        let view = self.fresh().await?;
        let flow: PkceFlow = find_flow(&view, code)?.ok_or_else(unknown)?;
        if !flow.challenge.is_met_by(verifier) {
            let message = "code challenge does not match previously saved code verifier";
            return Err(AuthError::new(400, "bad_code_verifier", message).into());
        }
        let account = find_account(&view, &flow.user)?.ok_or_else(unknown)?;
        let is_valid = flow.valid_for.is_none_or(|(epoch, email)| {
            (epoch, &email) == (account.session_epoch, &account.email)
        });
        if !is_valid {
            return Err(unknown().into());
        }
        if account.is_banned(self.state.now_ms()) {
            return Err(AuthError::new(403, "user_banned", "User is banned").into());
        }
        if let Some(initiator) = &flow.initiator {
            initiator.check_session(&view, self.state.now_ms())?;
        }
        let write = SystemWrite::new().delete(&FLOWS, code)?;
        let begun = self
            .begin(account, write, AccountOrigin::Known, &flow.method, &AuthSettings::of(&view)?)
            .await;
        let mut session = begun.map_err(|failure| match failure {
            AuthFailure::Problem(problem) if problem.code() == Code::NotFound => unknown().into(),
            other => other,
        })?;
        for (name, token) in flow.grant.named() {
            session[name] = token.into();
        }
        Ok(session)
    }
}
