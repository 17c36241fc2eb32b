//! Authentication emails: magic links, one-time codes, password recovery and confirmations.
//!
//! Whether an address has an account shows in no answer: each of these requests writes one command
//! and answers `{}`. The exception is a sign-in with `create_user: false` where sign-up is open and
//! needs no confirmation, because a sign-up reveals the same there.

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use axum::response::Response;
use http::StatusCode;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::mail::MAIL;
use super::phone_sign_in::SmsReason;
use super::profiles::insert_user;
use super::service::{
    ATTEMPTS, AuthService, contended, find_by_email, find_by_new_email, secrets_of,
};
use crate::model::account::{
    SECRETS, UserAccount, UserSecrets, invalid_email, normal_email, takes_mails,
};
use crate::model::error::{AuthError, AuthFailure};
use crate::model::flow_initiator::FlowInitiator;
use crate::model::mail_templates::{MailVariables, decoy_mail_job};
use crate::model::one_time_tokens::{
    IssuedToken, OneTimeToken, PkceChallenge, TokenPurpose, was_just_sent,
};
use crate::model::settings::AuthSettings;
use aerodb_api_core::outbox::enqueue;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_http::error::Code;
use aerodb_api_http::response::serialized;

/// A one-time token to be made.
pub(crate) struct NewToken {
    pub(crate) purpose: TokenPurpose,
    pub(crate) challenge: Option<PkceChallenge>,
    pub(crate) password_hash: Option<String>,
    /// Its link works without a page that asks first.
    pub(crate) is_direct: bool,
    /// The link does not go to the address.
    pub(crate) is_no_proof: bool,
    /// The operator who issues the link.
    pub(crate) initiator: Option<FlowInitiator>,
}

impl NewToken {
    pub(crate) fn of(purpose: TokenPurpose) -> Self {
        Self {
            purpose,
            challenge: None,
            password_hash: None,
            is_direct: false,
            is_no_proof: false,
            initiator: None,
        }
    }
}

/// The password that counts once a sign-up is confirmed.
pub(crate) enum PendingPassword {
    /// That of the sign-up whose mail is sent again.
    Former,
    /// That of this request, if it has one.
    New(Option<String>),
}

/// A request to send an authentication email or SMS.
#[derive(Default, Deserialize, utoipa::ToSchema)]
#[serde(default)]
#[schema(as = Asked)]
pub(crate) struct MailRequest {
    pub(crate) email: Option<String>,
    pub(crate) phone: Option<String>,
    /// How to send a code to `phone`. Only `sms` is supported.
    pub(crate) channel: Option<String>,
    /// For `resend`: `signup`, `email_change`, `sms` or `phone_change`.
    pub(crate) r#type: Option<String>,
    /// For `otp`: whether to create the user if they do not exist. Defaults to true.
    pub(crate) create_user: Option<bool>,
    #[schema(value_type = Option<Object>)]
    pub(crate) data: Option<Map<String, Value>>,
    pub(crate) code_challenge: Option<String>,
    pub(crate) code_challenge_method: Option<String>,
}

impl AuthService {
    pub(crate) async fn mail(
        &self,
        asked: MailRequest,
        mut params: QueryParams,
        purpose: TokenPurpose,
    ) -> Result<Response, AuthFailure> {
        if asked.phone.as_deref().is_some_and(|phone| !phone.is_empty()) {
            if purpose != TokenPurpose::Magiclink
                || asked.email.as_deref().is_some_and(|email| !email.is_empty())
            {
                return Err(AuthError::invalid("This request takes only an email address").into());
            }
            self.request_sms_code(asked, SmsReason::SignIn).await?;
            return Ok(serialized(StatusCode::OK, &json!({}))?);
        }
        let email = asked.email.unwrap_or_default();
        let usable = normal_email(&email).filter(|email| takes_mails(email));
        let email = usable.ok_or_else(|| invalid_email(&email))?;
        let challenge =
            PkceChallenge::of(asked.code_challenge, asked.code_challenge_method.as_deref())?;
        let view = self.fresh().await?;
        let settings = AuthSettings::of(&view)?;
        settings.check_email_sign_in()?;
        settings.check_link_delivery(&view)?;
        self.limit_requests("over_email_send_rate_limit", &settings.limits)?;
        let redirect = settings.redirect(params.take("redirect_to").as_deref());
        let now_ms = self.state.now_ms();
        let known = match purpose {
            // Clients send this with their key only, and name the present address or the new one.
            TokenPurpose::EmailChange => match self.signed_in(&view).ok() {
                Some((account, _)) => Some(account),
                None => match find_by_email(&view, &email)? {
                    Some(account) => Some(account),
                    None => find_by_new_email(&view, &email)?.pop(),
                },
            },
            _ => find_by_email(&view, &email)?,
        };
        if known.is_none()
            && purpose == TokenPurpose::Magiclink
            && asked.create_user == Some(false)
            && settings.signup
            && !settings.confirms(&view)?
        {
            return Err(AuthError::new(422, "otp_disabled", "Signups not allowed for otp").into());
        }
        if let (Some(account), TokenPurpose::Magiclink | TokenPurpose::Recovery) = (&known, purpose)
        {
            self.distrust_pending_password(account).await?;
        }
        match known
            .as_ref()
            .filter(|account| purpose == TokenPurpose::EmailChange && account.new_email.is_some())
        {
            Some(account) => self.limit_email_change(&view, account, &settings)?,
            None => self.limit_mails(&view, &email, &settings.limits)?,
        }
        let view = self.fresh().await?;
        let write = match known {
            Some(account) => {
                let purpose = match purpose {
                    // The link also confirms the address.
                    TokenPurpose::Magiclink if account.email_confirmed_ms.is_none() => {
                        TokenPurpose::Signup
                    }
                    other => other,
                };
                let is_over =
                    purpose == TokenPurpose::Signup && account.email_confirmed_ms.is_some();
                match is_over || account.is_banned(now_ms) {
                    true => None,
                    false if purpose == TokenPurpose::EmailChange => {
                        let mut secrets = secrets_of(&view, &account.id)?;
                        let (unchanged, to) = (secrets.unchanged(), (&*redirect, &settings));
                        let begun = SystemWrite::new();
                        let write = self
                            .with_email_change_letters(begun, &account, &mut secrets, challenge, to)
                            .await?;
                        let is_asked = account.new_email.is_some();
                        is_asked
                            .then(|| write.put(&SECRETS, &account.id, &secrets))
                            .transpose()?
                            .map(|write| write.when(unchanged))
                    }
                    false => {
                        self.letter(
                            &view,
                            &account,
                            (purpose, challenge),
                            PendingPassword::Former,
                            &redirect,
                            &settings,
                        )
                        .await?
                    }
                }
            }
            None if asked.create_user != Some(false)
                && settings.signup
                && purpose == TokenPurpose::Magiclink =>
            {
                let mut account =
                    UserAccount::new(UserAccount::generate_id(), Some(email.clone()), now_ms);
                account.merge_user_metadata(&asked.data.unwrap_or_default())?;
                self.admit_new_user(&account, &settings).await?;
                let letter = self
                    .letter(
                        &view,
                        &account,
                        (TokenPurpose::Signup, challenge),
                        PendingPassword::New(None),
                        &redirect,
                        &settings,
                    )
                    .await?;
                letter
                    .map(|write| insert_user(write, &account, (&view, &settings, now_ms)))
                    .transpose()?
            }
            None => None,
        };
        let write = match write {
            Some(write) => write,
            None => enqueue(SystemWrite::new(), MAIL, decoy_mail_job(), now_ms)?,
        };
        match self.state.write_as_service(write, None).await {
            // A concurrent request sends the mail: one is enough.
            Err(problem) if !matches!(problem.code(), Code::Conflict | Code::UniqueViolation) => {
                Err(problem.into())
            }
            _ => Ok(serialized(StatusCode::OK, &json!({}))?),
        }
    }

    /// Has the password of a sign-up count no longer that awaits a mail: somebody else may have
    /// chosen it. The next mail signs in without it.
    pub(crate) async fn distrust_pending_password(
        &self,
        account: &UserAccount,
    ) -> Result<(), AuthFailure> {
        for _ in 0..ATTEMPTS {
            let view = self.fresh().await?;
            let mut secrets = secrets_of(&view, &account.id)?;
            let mut is_changed = false;
            for one in &mut secrets.one_time {
                is_changed |= one.password_hash.take().is_some();
            }
            if !is_changed {
                return Ok(());
            }
            let unchanged = secrets.unchanged();
            let write = SystemWrite::new().put(&SECRETS, &account.id, &secrets)?.when(unchanged);
            match self.state.write_as_service(write, None).await {
                Err(problem) if problem.code() == Code::Conflict => {}
                written => return Ok(written.map(drop)?),
            }
        }
        Err(contended().into())
    }

    /// Writes a mail with a new link, unless one went out just now.
    pub(crate) async fn letter(
        &self,
        view: &StateView,
        account: &UserAccount,
        (purpose, challenge): (TokenPurpose, Option<PkceChallenge>),
        password: PendingPassword,
        redirect: &str,
        settings: &AuthSettings,
    ) -> Result<Option<SystemWrite>, AuthFailure> {
        let secrets = secrets_of(view, &account.id)?;
        let pause_ms = u64::from(settings.limits.mail_pause_seconds) * 1_000;
        if was_just_sent(&secrets.one_time, pause_ms, self.state.now_ms()) {
            return Ok(None);
        }
        let Some(email) = account.email.as_deref() else { return Ok(None) };
        let former = secrets.one_time.iter().find(|one| one.purpose == purpose);
        let password_hash = match password {
            PendingPassword::Former => former.and_then(|one| one.password_hash.clone()),
            PendingPassword::New(hash) => hash,
        };
        let token = NewToken { challenge, password_hash, ..NewToken::of(purpose) };
        let (write, issued) = self.issue(account, secrets, token).await?;
        let letter = MailVariables {
            purpose,
            email,
            new_email: None,
            issued: &issued,
            redirect_to: redirect,
        };
        Ok(Some(self.deliver_links(write, account, &[letter], settings).await?))
    }

    /// Writes a new link and code among the secrets of the user, in the place of a former one.
    pub(crate) async fn issue(
        &self,
        account: &UserAccount,
        mut secrets: UserSecrets,
        new: NewToken,
    ) -> Result<(SystemWrite, IssuedToken), AuthFailure> {
        let NewToken { purpose, challenge, password_hash, is_direct, is_no_proof, initiator } = new;
        let keys = self.state.token_keys().await?;
        let (mut one_time, issued) =
            OneTimeToken::issue(&account.id, purpose, challenge, &keys, self.state.now_ms());
        secrets.one_time.retain(|one| one.purpose != purpose);
        (one_time.password_hash, one_time.initiator) = (password_hash, initiator);
        (one_time.is_direct, one_time.is_no_proof) = (is_direct, is_no_proof);
        secrets.one_time.push(one_time);
        let unchanged = secrets.unchanged();
        Ok((SystemWrite::new().put(&SECRETS, &account.id, &secrets)?.when(unchanged), issued))
    }
}
