//! Phone sign-up, sign-in and number changes, with codes that the `send_sms` hook delivers.

use aerodb_engine::StateView;
use aerodb_engine::credential::USERS;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_proto::precondition::Kind as Condition;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::factors::check_level;
use super::hook_calls::HOOK_REFUSAL_CODE;
use super::mail_sign_in::{MailRequest, NewToken};
use super::notices::{AccountNotice, with_notice};
use super::profiles::insert_user;
use super::rate_limits::ProofTarget;
use super::service::{
    AuthService, contended, find_account, find_by_phone, find_document, secrets_of,
};
use super::session::{LINK_METHOD, find_session};
use super::sign_in::AccountOrigin;
use super::verify::expired;
use crate::model::account::{AUTHENTICATED, SECRETS, UserAccount, UserSecrets};
use crate::model::error::{AuthError, AuthFailure, no_phone};
use crate::model::flow_initiator::FlowInitiator;
use crate::model::hooks::HookKind;
use crate::model::one_time_tokens::{SMS_VALID_MS, TokenProof, TokenPurpose, take};
use crate::model::password::PasswordCheck;
use crate::model::phone::{parse_phone, phone_exists};
use crate::model::settings::AuthSettings;
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_http::error::Code;

/// Pending number changes by the new number. Clients verify a change without their access token.
pub(crate) const PHONE_CHANGES: SystemCollection = SystemCollection {
    name: "_phone_changes",
    indexes: &[r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#],
    history_seconds: 0,
};

#[derive(Serialize, Deserialize)]
struct PhoneChange {
    /// The user who asked for the number. Nobody else can until the change expires.
    user: String,
    expires_at: String,
}

/// Why a client asks for a code.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SmsReason {
    SignIn,
    ResendSignUp,
    ResendChange,
}

fn find_by_new_phone(view: &StateView, phone: &str) -> Result<Option<UserAccount>, AuthFailure> {
    let change: Option<PhoneChange> = find_document(view, &PHONE_CHANGES, phone)?;
    let Some(change) = change else { return Ok(None) };
    let account = find_account(view, &change.user)?;
    Ok(account.filter(|account| account.new_phone.as_deref() == Some(phone)))
}

fn check_enabled(settings: &AuthSettings) -> Result<(), AuthError> {
    if settings.hooks.has(HookKind::SendSms) {
        Ok(())
    } else {
        Err(no_phone(400, "Unsupported phone provider"))
    }
}

impl AuthService {
    /// Issues a code and has the hook send it to `phone`. The returned write stores it.
    pub(crate) async fn send_sms_code(
        &self,
        (account, phone): (&UserAccount, &str),
        mut token: NewToken,
        settings: &AuthSettings,
    ) -> Result<SystemWrite, AuthFailure> {
        let view = self.fresh().await?;
        // A change of the number ends all codes. One for the old number must not be added later.
        let stored = find_account(&view, &account.id)?;
        if stored.as_ref().is_some_and(|stored| stored.phone != account.phone) {
            return Err(contended().into());
        }
        let secrets = secrets_of(&view, &account.id)?;
        if stored.is_some() {
            // Another request may have distrusted the password since the caller read it. From here
            // on, the write's condition on `secrets` detects that.
            token.password_hash = token.password_hash.filter(|hash| is_pending(&secrets, hash));
        }
        let (write, issued) = self.issue(account, secrets, token).await?;
        let mut user = account.to_hook_json(self.state.now_ms());
        // Supabase's examples send to `user.phone`, which must not get the code for another number.
        user["phone"] = phone.into();
        let payload = json!({ "user": user, "sms": { "otp": issued.code, "phone": phone } });
        self.take_sms_from_total(&settings.limits)?;
        let sent = self.call_hook(HookKind::SendSms, payload, settings).await;
        // A hook that failed or timed out may have sent the message, so that still counts.
        if matches!(&sent, Err(AuthFailure::Refused(error)) if error.code() == HOOK_REFUSAL_CODE) {
            self.return_sms_to_total(&settings.limits);
        }
        sent.map(|_| write)
    }

    /// Commits a code that has been sent. If the account changed meanwhile, the code does not work,
    /// so the client is told to ask again.
    async fn store_sms_code(&self, write: SystemWrite) -> Result<(), AuthFailure> {
        match self.state.write_as_service(write, None).await {
            Err(problem)
                if matches!(
                    problem.code(),
                    Code::Conflict | Code::UniqueViolation | Code::NotFound
                ) =>
            {
                Err(contended().into())
            }
            written => Ok(written.map(drop)?),
        }
    }

    /// Sends a code that signs `account` in. `password_hash` counts once that code is verified.
    /// For a stored account, it must be the hash that is already pending.
    async fn send_sign_in_code(
        &self,
        (account, origin): (&UserAccount, AccountOrigin),
        phone: &str,
        password_hash: Option<String>,
        settings: &AuthSettings,
    ) -> Result<(), AuthFailure> {
        let now_ms = self.state.now_ms();
        if account.is_banned(now_ms) || !settings.runs_hook(HookKind::SendSms, account) {
            return Ok(());
        }
        if origin == AccountOrigin::New {
            self.admit_new_user(account, settings).await?;
        }
        let token = NewToken { password_hash, ..NewToken::of(TokenPurpose::Sms) };
        let mut write = self.send_sms_code((account, phone), token, settings).await?;
        if origin == AccountOrigin::New {
            write = insert_user(write, account, (&*self.state.local()?, settings, now_ms))?;
        }
        self.store_sms_code(write).await
    }

    fn build_phone_account(
        &self,
        phone: &str,
        data: Option<Map<String, Value>>,
    ) -> Result<UserAccount, AuthError> {
        let now_ms = self.state.now_ms();
        let mut account = UserAccount::new(UserAccount::generate_id(), None, now_ms);
        account.set_phone(phone, now_ms);
        account.merge_user_metadata(&data.unwrap_or_default())?;
        Ok(account)
    }

    /// `signUp` with a number and a password. The response is the same if the number is taken.
    pub(crate) async fn sign_up_by_phone(
        &self,
        phone: &str,
        password: &str,
        data: Option<Map<String, Value>>,
        settings: &AuthSettings,
    ) -> Result<Value, AuthFailure> {
        let phone = parse_phone(phone)?;
        if password.is_empty() {
            return Err(AuthError::invalid("Signup requires a valid password").into());
        }
        settings.password.check(password, None)?;
        let new = self.build_phone_account(&phone, data)?;
        let hash = self.hasher.hash(password).await?;
        let view = self.fresh().await?;
        let known = find_by_phone(&view, &phone)?;
        let pending = match &known {
            Some(known) => find_pending_password(&view, known)?,
            None => None,
        };
        // Of two people who sign up with one number, nobody knows which one receives the code, so
        // neither password counts.
        let is_same =
            self.hasher.verify(password, pending.as_deref()).await? == PasswordCheck::Right;
        let unconfirmed = known.as_ref().filter(|known| known.phone_confirmed_ms.is_none());
        if let Some(known) = unconfirmed.filter(|_| !is_same) {
            self.distrust_pending_password(known).await?;
        }
        self.limit_sms(&view, &phone, &settings.limits)?;
        if let Some(known) = unconfirmed {
            let (user, hash) = ((known, AccountOrigin::Known), pending.filter(|_| is_same));
            self.send_sign_in_code(user, &phone, hash, settings).await?;
        } else if known.is_none() {
            self.send_sign_in_code((&new, AccountOrigin::New), &phone, Some(hash), settings)
                .await?;
        }
        Ok(new.user_json_at(self.state.now_ms()))
    }

    /// `signInWithOtp` and `resend`. The response is the same whether or not the user exists.
    pub(crate) async fn request_sms_code(
        &self,
        asked: MailRequest,
        reason: SmsReason,
    ) -> Result<(), AuthFailure> {
        let view = self.fresh().await?;
        let settings = AuthSettings::of(&view)?;
        check_enabled(&settings)?;
        if asked.channel.as_deref().is_some_and(|channel| !["", "sms"].contains(&channel)) {
            return Err(AuthError::invalid("channel must be `sms`").into());
        }
        let phone = parse_phone(asked.phone.as_deref().unwrap_or_default())?;
        self.limit_requests("over_sms_send_rate_limit", &settings.limits)?;
        let known = if reason == SmsReason::ResendChange {
            find_by_new_phone(&view, &phone)?
        } else {
            find_by_phone(&view, &phone)?
        };
        let unconfirmed = known.as_ref().filter(|known| known.phone_confirmed_ms.is_none());
        if let Some(account) = unconfirmed.filter(|_| reason == SmsReason::SignIn) {
            // Someone else may have chosen the password of a sign-up with this number.
            self.distrust_pending_password(account).await?;
        }
        self.limit_sms(&view, &phone, &settings.limits)?;
        match (reason, &known) {
            (SmsReason::SignIn, Some(account)) => {
                let user = (account, AccountOrigin::Known);
                self.send_sign_in_code(user, &phone, None, &settings).await
            }
            (SmsReason::SignIn, None) if asked.create_user != Some(false) && settings.signup => {
                let account = self.build_phone_account(&phone, asked.data)?;
                let user = (&account, AccountOrigin::New);
                self.send_sign_in_code(user, &phone, None, &settings).await
            }
            (SmsReason::ResendSignUp, Some(account)) if account.phone_confirmed_ms.is_none() => {
                let (user, hash) =
                    ((account, AccountOrigin::Known), find_pending_password(&view, account)?);
                self.send_sign_in_code(user, &phone, hash, &settings).await
            }
            (SmsReason::ResendChange, Some(account)) => {
                let mut tokens = secrets_of(&view, &account.id)?.one_time.into_iter();
                let former = tokens.find(|one| one.purpose == TokenPurpose::PhoneChange);
                // The new code stays bound to the session that asked first.
                match former.filter(|_| settings.runs_hook(HookKind::SendSms, account)) {
                    Some(former) => {
                        self.send_change_code(account, &phone, former.initiator, &settings).await
                    }
                    None => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }

    /// Refuses a number that the caller cannot ask for, and otherwise normalizes it.
    pub(crate) fn check_phone_change(
        &self,
        view: &StateView,
        phone: &str,
    ) -> Result<String, AuthFailure> {
        let settings = AuthSettings::of(view)?;
        check_enabled(&settings)?;
        if !settings.runs_hook(HookKind::SendSms, &self.signed_in(view)?.0) {
            return Err(no_phone(422, "Phone sign-in is not available to admins").into());
        }
        Ok(parse_phone(phone)?)
    }

    /// `updateUser` with a number: sends it a code, unless the caller already has it.
    pub(crate) async fn request_phone_change(&self, phone: &str) -> Result<(), AuthFailure> {
        let view = self.fresh().await?;
        let settings = AuthSettings::of(&view)?;
        let phone = self.check_phone_change(&view, phone)?;
        let (account, session) = self.signed_in(&view)?;
        if account.confirmed_phone() == Some(phone.as_str()) {
            return Ok(());
        }
        check_level(&account, &find_session(&view, &session)?.ok_or_else(contended)?)?;
        self.limit_sms(&view, &phone, &settings.limits)?;
        let holder = find_by_phone(&view, &phone)?;
        if holder.is_some_and(|other| other.id != account.id && !is_unverified_sign_up(&other)) {
            return Err(phone_exists().into());
        }
        // The owner of the number would enter the newer code, and so give it to the other account.
        if find_by_new_phone(&view, &phone)?.is_some_and(|other| other.id != account.id) {
            let message = "Another user is verifying this phone number: retry in ten minutes";
            return Err(AuthError::new(422, "phone_exists", message).into());
        }
        let initiator = Some(FlowInitiator::of(&self.caller));
        self.send_change_code(&account, &phone, initiator, &settings).await
    }

    async fn send_change_code(
        &self,
        account: &UserAccount,
        phone: &str,
        initiator: Option<FlowInitiator>,
        settings: &AuthSettings,
    ) -> Result<(), AuthFailure> {
        let mut account = account.clone();
        account.new_phone = Some(phone.to_owned());
        let token = NewToken { initiator, ..NewToken::of(TokenPurpose::PhoneChange) };
        let write = self.send_sms_code((&account, phone), token, settings).await?;
        let expires_at = aerodb_engine::rfc3339(self.state.now_ms() + SMS_VALID_MS);
        let change = PhoneChange { user: account.id.clone(), expires_at };
        let write = write.put(&PHONE_CHANGES, phone, &change)?;
        let write = write.patch(&USERS, &account.id, &json!({ "new_phone": phone }))?;
        self.store_sms_code(write).await
    }

    /// `verifyOtp` with the type `sms` or `phone_change`: confirms the number and signs in.
    pub(crate) async fn verify_sms_code(
        &self,
        purpose: TokenPurpose,
        phone: &str,
        code: &str,
    ) -> Result<Value, AuthFailure> {
        let view = self.fresh().await?;
        let settings = AuthSettings::of(&view)?;
        check_enabled(&settings)?;
        let phone = parse_phone(phone)?;
        let attempt = self.use_sms_code(&view, purpose, (&phone, code), &settings);
        let verified = self.limit_proofs(ProofTarget::Code(&format!("+{phone}")), attempt).await;
        verified.map_err(|failure| match failure {
            AuthFailure::Problem(problem) => match problem.code() {
                Code::Conflict => expired().into(),
                Code::UniqueViolation => phone_exists().into(),
                _ => AuthFailure::Problem(problem),
            },
            refused => refused,
        })
    }

    /// Takes `phone` from an unverified sign-up, because the user `owner` has entered its code.
    async fn release_unverified_phone(
        &self,
        view: &StateView,
        phone: &str,
        owner: &str,
    ) -> Result<(), AuthFailure> {
        let holder = find_by_phone(view, phone)?;
        let holder = holder.filter(|other| other.id != owner && is_unverified_sign_up(other));
        let Some(mut holder) = holder else { return Ok(()) };
        holder.remove_phone();
        let mut secrets = secrets_of(view, &holder.id)?;
        secrets.one_time.clear();
        let unchanged = Condition::IfRevision(holder.revision);
        let write =
            SystemWrite::new().put(&SECRETS, &holder.id, &secrets)?.when(secrets.unchanged());
        let write = write.put(&USERS, &holder.id, &holder)?.when(unchanged);
        self.state.write_as_service(write, None).await?;
        Ok(())
    }

    async fn use_sms_code(
        &self,
        view: &StateView,
        purpose: TokenPurpose,
        (phone, code): (&str, &str),
        settings: &AuthSettings,
    ) -> Result<Value, AuthFailure> {
        let (keys, now_ms) = (self.state.token_keys().await?, self.state.now_ms());
        let is_change = purpose == TokenPurpose::PhoneChange;
        let found =
            if is_change { find_by_new_phone(view, phone)? } else { find_by_phone(view, phone)? };
        let found = found.filter(|account| settings.runs_hook(HookKind::SendSms, account));
        let mut account = found.ok_or_else(expired)?;
        let mut secrets = secrets_of(view, &account.id)?;
        let proof = TokenProof::Code(code);
        let used = take(&mut secrets.one_time, &[purpose], &account.id, proof, &keys, now_ms);
        let used = used.ok_or_else(expired)?;
        if account.is_banned(now_ms) {
            return Err(AuthError::new(403, "user_banned", "User is banned").into());
        }
        let mut write = SystemWrite::new();
        if let Some(initiator) = &used.initiator {
            if !initiator.is_signed_in(view, now_ms)? {
                return Err(expired().into());
            }
            write = initiator.require_session(write)?;
        }
        if is_change {
            self.release_unverified_phone(view, phone, &account.id).await?;
        }
        if is_change || account.phone.as_deref() != Some(phone) {
            account.set_phone(phone, now_ms);
        }
        if is_change {
            let detail = json!({ "phone": phone });
            write = with_audit_entry(write, &self.caller, "phone_changed", &account.id, detail)?;
            let email = account.email.as_deref().filter(|_| account.email_confirmed_ms.is_some());
            write =
                with_notice(write, AccountNotice::PhoneChanged, email, (view, settings, now_ms))?;
        }
        account.set_phone_confirmed(account.phone_confirmed_ms.or(Some(now_ms)));
        if used.password_hash.is_some() {
            secrets.password_hash = used.password_hash;
        }
        let write = write.put(&SECRETS, &account.id, &secrets)?.when(secrets.unchanged());
        let unchanged = Condition::IfRevision(account.revision);
        let write = write.put(&USERS, &account.id, &account)?.when(unchanged);
        // A developer can read the code in the hook, so a promotion must revoke this session.
        self.begin_session(account, write, AccountOrigin::Known, (LINK_METHOD, true), settings)
            .await
    }
}

/// The hash of the password that counts once the user's number is confirmed.
fn find_pending_password(
    view: &StateView,
    account: &UserAccount,
) -> Result<Option<String>, AuthFailure> {
    let mut tokens = secrets_of(view, &account.id)?.one_time.into_iter();
    Ok(tokens.find(|one| one.purpose == TokenPurpose::Sms).and_then(|one| one.password_hash))
}

/// Whether `hash` is the password that counts once the user's number is confirmed.
fn is_pending(secrets: &UserSecrets, hash: &str) -> bool {
    let mut tokens = secrets.one_time.iter();
    tokens.any(|one| one.purpose == TokenPurpose::Sms && one.password_hash.as_deref() == Some(hash))
}

/// Whether `account` is only an unverified sign-up, which anyone can create for any number.
fn is_unverified_sign_up(account: &UserAccount) -> bool {
    account.phone_confirmed_ms.is_none()
        && account.email.is_none()
        && account.last_sign_in_ms.is_none()
        && account.banned_until_ms.is_none()
        && account.role == AUTHENTICATED
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::one_time_tokens::OneTimeToken;
    use aerodb_api_core::caller::KeySet;

    #[test]
    fn distrusted_phone_password_is_no_longer_pending() {
        let keys = KeySet::generate_unstored().unwrap();
        let (mut token, _) = OneTimeToken::issue("u", TokenPurpose::Sms, None, &keys, 0);
        token.password_hash = Some("first".to_owned());
        let mut secrets = UserSecrets { one_time: vec![token], ..UserSecrets::default() };
        assert!(is_pending(&secrets, "first") && !is_pending(&secrets, "second"));
        secrets.one_time[0].password_hash = None;
        assert!(!is_pending(&secrets, "first"));
    }
}
