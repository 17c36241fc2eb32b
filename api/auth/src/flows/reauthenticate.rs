//! Reauthentication: an emailed code that lets an old session set a new password.

use super::rate_limits::ProofTarget;
use super::service::AuthService;
use super::session::AuthSession;
use crate::model::account::{UserAccount, UserSecrets};
use crate::model::error::{AuthError, AuthFailure};
use crate::model::one_time_tokens::{TokenProof, TokenPurpose, find};

/// In a session that is younger no code is needed.
const YOUNG_MS: u64 = 86_400_000;

impl AuthService {
    /// Refuses a new password unless the session is young, or `nonce` is the code that was mailed.
    /// A new password ends that code with all others.
    pub(crate) async fn check_reauthentication(
        &self,
        account: &UserAccount,
        session: &AuthSession,
        secrets: &UserSecrets,
        nonce: Option<&str>,
    ) -> Result<(), AuthFailure> {
        let now_ms = self.state.now_ms();
        if now_ms < session.started_ms + YOUNG_MS {
            return Ok(());
        }
        let Some(nonce) = nonce.filter(|nonce| !nonce.is_empty()) else {
            let message = "Password update requires reauthentication";
            return Err(AuthError::new(400, "reauthentication_needed", message).into());
        };
        let keys = self.state.token_keys().await?;
        let (purposes, proof) = ([TokenPurpose::Reauthentication], TokenProof::Code(nonce));
        let check = async {
            match find(&secrets.one_time, &purposes, &account.id, proof, &keys, now_ms) {
                Some(_) => Ok(()),
                None => {
                    let message = "Nonce has expired or is invalid";
                    Err(AuthError::new(422, "reauthentication_not_valid", message).into())
                }
            }
        };
        self.limit_proofs(ProofTarget::Code(&account.id), check).await
    }
}
