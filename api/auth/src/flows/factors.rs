//! Multi-factor authentication (MFA), with the logic for authenticator apps (TOTP, RFC 6238).
//!
//! A session that has shown one has `aal2`. Its secret is among the user's secrets; the user's
//! document says that it is there.

use aerodb_engine::StateView;
use aerodb_engine::credential::{ADMIN, SESSIONS, USERS};
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto::precondition::Kind as Condition;
use qrcodegen::{QrCode, QrCodeEcc};
use serde::Deserialize;
use serde_json::{Value, json};
use totp_rs::{Builder, Secret, Totp};
use uuid::Uuid;

use super::ceremonies::WebauthnCeremony;
use super::key_factors::{KeyProof, WEBAUTHN};
use super::notices::{AccountNotice, with_notice};
use super::service::{ATTEMPTS, AuthService, RACE_CODES, contended, find_document, secrets_of};
use super::session::{AuthMethod, AuthSession, find_session, list_sessions};
use crate::model::account::{SECRETS, UserAccount, UserSecrets};
use crate::model::error::{AuthError, AuthFailure};
use crate::model::factors::TotpFactor;
use crate::model::settings::AuthSettings;
use crate::model::url_query::query_of;
use aerodb_api_http::error::Problem;

const FACTORS_MAX: usize = 10;
const SECRET_BYTES: usize = 20;
pub(crate) const CHALLENGE_MS: u64 = 300_000;
/// What clients call this sort of factor.
pub(crate) const TOTP: &str = "totp";
/// Sessions that one command changes one by one; of more, all end.
const SESSIONS_CHANGED_MAX: usize = 100;

/// Parameters for enrolling an MFA factor.
#[derive(Deserialize, utoipa::ToSchema)]
#[schema(as = NewFactor)]
pub(crate) struct FactorEnrollment {
    friendly_name: Option<String>,
    /// `totp` or `webauthn`
    factor_type: String,
    /// The issuer name shown in the authenticator app.
    issuer: Option<String>,
}

/// A TOTP code or a WebAuthn response.
#[derive(Deserialize, utoipa::ToSchema)]
#[schema(as = Shown)]
pub(crate) struct FactorProof {
    challenge_id: String,
    #[serde(default)]
    code: String,
    webauthn: Option<KeyProof>,
}

/// A factor that was just shown.
pub(crate) struct ShownFactor {
    /// It has not counted before.
    pub(crate) is_first: bool,
    /// What sessions call it.
    pub(crate) method: &'static str,
    /// What is written with it.
    pub(crate) write: SystemWrite,
}

pub(crate) fn unknown() -> AuthError {
    AuthError::new(404, "mfa_factor_not_found", "Factor not found")
}

fn is_verified(factor: &Value) -> bool {
    factor["status"] == "verified"
}

/// Refuses when the user has a second factor and this session has not shown it.
pub(crate) fn check_level(account: &UserAccount, session: &AuthSession) -> Result<(), AuthError> {
    match session.aal == "aal2" || !account.factors.iter().any(is_verified) {
        true => Ok(()),
        false => Err(AuthError::new(
            401,
            "insufficient_aal",
            "AAL2 session is required: complete multi-factor authentication first",
        )),
    }
}

fn totp(secret: &str) -> Result<Totp, Problem> {
    let secret = Secret::try_from_base32(secret)
        .map_err(|_| Problem::internal("a stored MFA factor is corrupt"))?;
    Builder::new()
        .with_secret(secret)
        .build()
        .map_err(|_| Problem::internal("a stored MFA factor is corrupt"))
}

/// `text` as a picture that a camera reads.
fn qr_code(text: &str) -> Result<String, Problem> {
    let code = QrCode::encode_text(text, QrCodeEcc::Medium).map_err(Problem::internal)?;
    let (size, mut path) = (code.size(), String::new());
    for (x, y) in (0..size)
        .flat_map(|y| (0..size).map(move |x| (x, y)))
        .filter(|(x, y)| code.get_module(*x, *y))
    {
        path.push_str(&format!("M{},{}h1v1h-1z", x + 4, y + 4));
    }
    let all = size + 8;
    Ok(format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {all} {all}\" width=\"256\" height=\"256\">\
         <rect width=\"100%\" height=\"100%\" fill=\"white\"/><path d=\"{path}\" fill=\"black\"/></svg>"
    ))
}

impl AuthService {
    pub(crate) async fn enroll(&self, new: FactorEnrollment) -> Result<Value, AuthFailure> {
        if new.factor_type == "phone" {
            let message = "MFA enroll is disabled for Phone";
            return Err(AuthError::new(422, "mfa_phone_enroll_not_enabled", message).into());
        }
        let (kind, has_code) = (&*new.factor_type, new.factor_type == TOTP);
        if !has_code && kind != WEBAUTHN {
            return Err(AuthError::invalid("factor_type needs to be totp or webauthn").into());
        }
        let name = new.friendly_name.unwrap_or_default();
        for _ in 0..ATTEMPTS {
            let view = self.fresh().await?;
            let (mut account, session) = self.signed_in(&view)?;
            check_level(&account, &find_session(&view, &session)?.ok_or_else(unknown)?)?;
            if account.role != ADMIN && AuthSettings::of(&view)?.disable_mfa_enrollment {
                let code = if has_code {
                    "mfa_totp_enroll_not_enabled"
                } else {
                    "mfa_webauthn_enroll_not_enabled"
                };
                return Err(AuthError::new(422, code, "MFA enrollment is disabled").into());
            }
            let is_taken =
                |factor: &Value| is_verified(factor) && factor["friendly_name"] == name.as_str();
            if !name.is_empty() && account.factors.iter().any(is_taken) {
                let message = format!(
                    "A factor with the friendly name {name:?} for this user already exists"
                );
                return Err(AuthError::new(422, "mfa_factor_name_conflict", message).into());
            }
            if account.factors.iter().filter(|factor| is_verified(factor)).count() >= FACTORS_MAX {
                let message = "Maximum number of verified factors reached, unenroll to continue";
                return Err(AuthError::new(422, "too_many_enrolled_mfa_factors", message).into());
            }
            let mut secrets = secrets_of(&view, &account.id)?;
            // A page may ask twice and show either code. The others that were never verified go.
            let newest = account.factors.iter().rfind(|factor| !is_verified(factor));
            let newest = newest.map(|factor| factor["id"].clone());
            account
                .factors
                .retain(|factor| is_verified(factor) || Some(&factor["id"]) == newest.as_ref());
            secrets.factors.retain(|factor| {
                account.factors.iter().any(|shown| shown["id"] == factor.id.as_str())
            });
            let random: [u8; SECRET_BYTES] = rand::random();
            let secret = Secret::new(Box::new(random)).to_base32();
            let id = Uuid::now_v7().to_string();
            let now = aerodb_engine::rfc3339(self.state.now_ms());
            if has_code {
                secrets.factors.push(TotpFactor {
                    id: id.clone(),
                    secret: secret.clone(),
                    is_verified: false,
                    last_step: 0,
                });
            }
            account.factors.push(json!({
                "id": id, "friendly_name": name, "factor_type": kind, "status": "unverified",
                "created_at": now, "updated_at": now,
            }));
            if !self.try_write(with_factors(SystemWrite::new(), &account, &secrets)?).await? {
                continue;
            }
            if !has_code {
                return Ok(json!({ "id": id, "type": kind, "friendly_name": name }));
            }
            let issuer = new.issuer.clone().filter(|issuer| !issuer.is_empty());
            let issuer = issuer.unwrap_or_else(|| {
                AuthSettings::of(&view).map_or_else(|_| String::new(), |one| one.name())
            });
            let label = query_of(&[(
                "",
                &format!("{issuer}:{}", account.email.as_deref().unwrap_or(&account.id)),
            )]);
            let query = query_of(&[
                ("secret", &secret),
                ("issuer", &issuer),
                ("digits", "6"),
                ("period", "30"),
            ]);
            let uri = format!("otpauth://totp/{}?{query}", label.trim_start_matches('='));
            return Ok(json!({
                "id": id, "type": kind, "friendly_name": name,
                "totp": { "qr_code": qr_code(&uri)?, "secret": secret, "uri": uri },
            }));
        }
        Err(contended().into())
    }

    pub(crate) async fn show_factor(
        &self,
        id: &str,
        proof: &FactorProof,
    ) -> Result<Value, AuthFailure> {
        for _ in 0..ATTEMPTS {
            let view = self.fresh().await?;
            let (now_ms, settings) = (self.state.now_ms(), AuthSettings::of(&view)?);
            let (mut account, session) = self.signed_in(&view)?;
            let mut session = find_session(&view, &session)?.ok_or_else(unknown)?;
            let mut secrets: UserSecrets =
                find_document(&view, &SECRETS, &account.id)?.ok_or_else(unknown)?;
            let shown = match &proof.webauthn {
                Some(key) => {
                    let (who, key) = ((&account, &session), (&*proof.challenge_id, key));
                    self.check_key(who, &mut secrets, id, key, &settings).await?
                }
                None => {
                    let shown = check_code(&mut secrets, id, proof, now_ms)?;
                    self.admit_totp_attempt(&account, id, shown.is_some(), &settings).await?;
                    let ceremony = WebauthnCeremony::ShowFactor(id);
                    shown.ok_or_else(|| ceremony.refused("Invalid TOTP code entered"))?
                }
            };
            let ShownFactor { is_first, method, write } = shown;
            for shown in account.factors.iter_mut().filter(|factor| factor["id"] == id) {
                shown["status"] = "verified".into();
            }
            (session.aal, session.factor) = ("aal2".to_owned(), Some(id.to_owned()));
            session.amr.push(AuthMethod { method: method.to_owned(), timestamp: now_ms / 1_000 });
            if is_first {
                secrets.factors.retain(|factor| factor.is_verified);
                // Links that were mailed before it would sign in without it.
                secrets.one_time.clear();
                account.factors.retain(is_verified);
                // Sessions that were there before the factor have not shown it.
                account.session_epoch += 1;
                session.epoch = account.session_epoch;
            }
            // The token hook runs first: the write also gives the session's older tokens `aal2`.
            let accepted = self.resolve_claims(&session, &account, method, &settings).await?;
            accepted.copy_to(&mut session);
            let mut write = write.put(&SESSIONS, &session.id, &session)?.when(session.unchanged());
            if is_first {
                write = self.with_factors_notice(&view, &account, write)?;
            }
            let written = self.try_write(with_factors(write, &account, &secrets)?).await;
            if written.map_err(|failure| WebauthnCeremony::ShowFactor(id).failure(failure))? {
                return self.sign_tokens(&session, account.user_json(), accepted).await;
            }
        }
        Err(contended().into())
    }

    pub(crate) async fn unenroll(&self, id: &str) -> Result<(), AuthFailure> {
        let build = |view: &StateView| -> Result<_, AuthFailure> {
            let (account, session) = self.signed_in(view)?;
            let factor =
                account.factors.iter().find(|factor| factor["id"] == id).ok_or_else(unknown)?;
            if is_verified(factor) {
                check_level(&account, &find_session(view, &session)?.ok_or_else(unknown)?)?;
            }
            Ok((self.with_factor_removed(view, account, id, SystemWrite::new())?, ()))
        };
        self.write_with_retry(RACE_CODES, build).await
    }

    /// Adds the removal of a factor to `write`. Sessions that were verified with the factor fall
    /// back to `aal1`.
    pub(crate) fn with_factor_removed(
        &self,
        view: &StateView,
        mut account: UserAccount,
        id: &str,
        mut write: SystemWrite,
    ) -> Result<SystemWrite, AuthFailure> {
        let mut secrets: UserSecrets =
            find_document(view, &SECRETS, &account.id)?.ok_or_else(unknown)?;
        let counted = |account: &UserAccount| {
            account.factors.iter().filter(|factor| is_verified(factor)).count()
        };
        let former = counted(&account);
        account.factors.retain(|factor| factor["id"] != id);
        secrets.factors.retain(|factor| factor.id != id);
        secrets.key_factors.retain(|factor| factor.id != id);
        let sessions = list_sessions(view, &account)?;
        let is_lost = counted(&account) < former;
        let has_shown = |session: &&AuthSession| is_lost && session.has_shown(id);
        let strong: Vec<_> = sessions.iter().filter(has_shown).collect();
        if strong.len() > SESSIONS_CHANGED_MAX {
            account.session_epoch += 1;
        } else {
            for session in strong {
                write = write.patch(&SESSIONS, &session.id, &json!({ "aal": "aal1" }))?;
            }
        }
        if is_lost {
            write = self.with_factors_notice(view, &account, write)?;
        }
        with_factors(write, &account, &secrets)
    }

    fn with_factors_notice(
        &self,
        view: &StateView,
        account: &UserAccount,
        write: SystemWrite,
    ) -> Result<SystemWrite, AuthFailure> {
        let (settings, email) = (AuthSettings::of(view)?, account.email.as_deref());
        let notice = AccountNotice::FactorsChanged;
        with_notice(write, notice, email, (view, &settings, self.state.now_ms()))
    }
}

/// Adds the account and its secrets to `write`, on the condition that neither has changed.
fn with_factors(
    write: SystemWrite,
    account: &UserAccount,
    secrets: &UserSecrets,
) -> Result<SystemWrite, AuthFailure> {
    let write = write.put(&SECRETS, &account.id, secrets)?.when(secrets.unchanged());
    Ok(write.put(&USERS, &account.id, account)?.when(Condition::IfRevision(account.revision)))
}

/// Checks a TOTP code for the factor `id`. Returns `None` if it is wrong or was already used.
fn check_code(
    secrets: &mut UserSecrets,
    id: &str,
    proof: &FactorProof,
    now_ms: u64,
) -> Result<Option<ShownFactor>, AuthFailure> {
    let factor = secrets.factors.iter_mut().find(|factor| factor.id == id).ok_or_else(unknown)?;
    if !is_fresh(&proof.challenge_id, now_ms) {
        return Err(WebauthnCeremony::ShowFactor(id).expired_challenge().into());
    }
    let step = totp(&factor.secret)?.check(proof.code.trim(), now_ms / 1_000);
    let Some(step) = step.filter(|step| *step > factor.last_step) else {
        return Ok(None);
    };
    let is_first = !std::mem::replace(&mut factor.is_verified, true);
    factor.last_step = step;
    Ok(Some(ShownFactor { is_first, method: TOTP, write: SystemWrite::new() }))
}

/// Whether a challenge was made not long ago: when, is in its id.
pub(crate) fn is_fresh(challenge: &str, now_ms: u64) -> bool {
    let made = Uuid::parse_str(challenge).ok().and_then(|id| id.get_timestamp());
    let made_ms = made
        .map(|made| made.to_unix())
        .map(|(seconds, nanos)| seconds * 1_000 + u64::from(nanos) / 1_000_000);
    made_ms.is_some_and(|made| now_ms < made + CHALLENGE_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_factor_challenge_expires() {
        let id = Uuid::now_v7().to_string();
        let (seconds, _) = Uuid::parse_str(&id).unwrap().get_timestamp().unwrap().to_unix();
        assert!(is_fresh(&id, seconds * 1_000) && !is_fresh(&id, (seconds + 301) * 1_000));
        assert!(!is_fresh("none", 0) && !is_fresh(&crate::flows::service::random_id(), 0));
    }

    /// The secret of RFC 6238, whose code at 59 seconds ends so.
    #[test]
    fn totp_codes_match_rfc_6238() {
        let totp = totp("GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ").unwrap();
        assert_eq!(totp.check("287082", 59), Some(1));
        assert_eq!(totp.check("287083", 59), None);
        let picture = qr_code("otpauth://totp/x?secret=ABC").unwrap();
        assert!(picture.starts_with("<svg") && picture.contains("M4,4h1v1h-1z"));
    }
}
