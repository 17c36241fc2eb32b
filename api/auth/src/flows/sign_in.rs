//! Sign-up, password sign-in and the creation of sessions.

use aerodb_engine::credential::{ADMIN, SESSIONS, USERS};
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto::precondition::Kind as Condition;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::mail::MAIL;
use super::mail_sign_in::PendingPassword;
use super::profiles::{adopt_stored_metadata, insert_user, renew_user};
use super::rate_limits::ProofTarget;
use super::service::{
    AuthService, contended, find_by_email, find_by_login, find_document, secrets_of,
};
use super::session::{AuthSession, LINK_METHOD};
use crate::model::account::{
    SECRETS, UserAccount, UserSecrets, invalid_email, normal_email, takes_mails,
};
use crate::model::error::{AuthError, AuthFailure, no_phone};
use crate::model::hooks::HookKind;
use crate::model::mail_templates::decoy_mail_job;
use crate::model::one_time_tokens::{PkceChallenge, TokenPurpose};
use crate::model::password::PasswordCheck;
use crate::model::phone::parse_phone;
use crate::model::settings::AuthSettings;
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::outbox::enqueue;
use aerodb_api_http::error::Code;

/// Attempts to sign in while the account changes.
const ATTEMPTS: usize = 4;

/// A sign-up request. Omit the email address and phone number to create an anonymous user.
#[derive(Deserialize, utoipa::ToSchema)]
#[schema(as = SignUp)]
pub(crate) struct SignUpRequest {
    email: Option<String>,
    phone: Option<String>,
    password: Option<String>,
    /// User metadata.
    #[schema(value_type = Option<Object>)]
    data: Option<Map<String, Value>>,
    code_challenge: Option<String>,
    code_challenge_method: Option<String>,
}

/// Sign-in credentials. The required fields depend on `grant_type`.
#[derive(Deserialize, utoipa::ToSchema)]
#[schema(as = Grant)]
pub(crate) struct SignInCredentials {
    email: Option<String>,
    phone: Option<String>,
    password: Option<String>,
    pub(crate) refresh_token: Option<String>,
    pub(crate) auth_code: Option<String>,
    pub(crate) code_verifier: Option<String>,
    pub(crate) provider: Option<String>,
    pub(crate) id_token: Option<String>,
    pub(crate) nonce: Option<String>,
    /// For `id_token`: links the provider identity to the current user.
    pub(crate) link_identity: Option<bool>,
}

impl AuthService {
    pub(crate) async fn sign_up(
        &self,
        wanted: SignUpRequest,
        redirect: Option<&str>,
    ) -> Result<Value, AuthFailure> {
        let view = self.fresh().await?;
        let settings = AuthSettings::of(&view)?;
        let phone = wanted.phone.filter(|phone| !phone.is_empty());
        if phone.is_some() && !settings.hooks.has(HookKind::SendSms) {
            return Err(no_phone(400, "Phone signups are disabled").into());
        }
        if !settings.signup {
            return Err(AuthError::new(
                422,
                "signup_disabled",
                "Signups not allowed for this instance",
            )
            .into());
        }
        self.limit_requests("over_request_rate_limit", &settings.limits)?;
        if let Some(phone) = phone {
            if wanted.email.is_some_and(|email| !email.is_empty()) {
                return Err(AuthError::invalid("Specify either email or phone, not both").into());
            }
            let password = wanted.password.unwrap_or_default();
            return self.sign_up_by_phone(&phone, &password, wanted.data, &settings).await;
        }
        let now_ms = self.state.now_ms();
        let email = match wanted.email.filter(|email| !email.is_empty()) {
            Some(_) if settings.disable_email_sign_in => {
                let message = "Email signups are disabled";
                return Err(AuthError::new(400, "email_provider_disabled", message).into());
            }
            Some(email) => {
                let usable = normal_email(&email).filter(|email| takes_mails(email));
                Some(usable.ok_or_else(|| invalid_email(&email))?)
            }
            None if wanted.password.is_some() => {
                return Err(AuthError::invalid(
                    "To sign up with a password, provide an email address",
                )
                .into());
            }
            None if !settings.anonymous_users => {
                let message = "Anonymous sign-ins are disabled";
                return Err(AuthError::new(422, "anonymous_provider_disabled", message).into());
            }
            None => None,
        };
        let mut account = UserAccount::new(UserAccount::generate_id(), email.clone(), now_ms);
        account.merge_user_metadata(&wanted.data.unwrap_or_default())?;
        let mut secrets = UserSecrets::default();
        if let Some(email) = &email {
            let password = wanted.password.unwrap_or_default();
            if password.is_empty() {
                return Err(AuthError::invalid("Signup requires a valid password").into());
            }
            settings.password.check(&password, Some(email))?;
            secrets.password_hash = Some(self.hasher.hash(&password).await?);
            if settings.confirms(&view)? {
                settings.check_link_delivery(&view)?;
                let challenge = PkceChallenge::of(
                    wanted.code_challenge,
                    wanted.code_challenge_method.as_deref(),
                )?;
                let redirect = settings.redirect(redirect);
                return self
                    .sign_up_by_mail(
                        account,
                        (&password, secrets.password_hash),
                        challenge,
                        &redirect,
                        &settings,
                    )
                    .await;
            }
            account.accept_email(&settings, now_ms);
        }
        let taken = || AuthError::new(422, "user_already_exists", "User already registered");
        let write = SystemWrite::new().put(&SECRETS, &account.id, &secrets)?;
        match self.begin(account, write, AccountOrigin::New, "password", &settings).await {
            Err(AuthFailure::Problem(problem)) if problem.code() == Code::UniqueViolation => {
                Err(taken().into())
            }
            other => other,
        }
    }

    /// Creates the user and mails a link. The answer is the same if the address already has an
    /// account.
    async fn sign_up_by_mail(
        &self,
        account: UserAccount,
        (password, password_hash): (&str, Option<String>),
        challenge: Option<PkceChallenge>,
        redirect: &str,
        settings: &AuthSettings,
    ) -> Result<Value, AuthFailure> {
        let now_ms = self.state.now_ms();
        let email = account.email.as_deref().unwrap_or_default();
        let view = self.fresh().await?;
        let (is_disputed, is_own, pending) = match find_by_email(&view, email)? {
            Some(known) => {
                let UserSecrets { password_hash, one_time, .. } = secrets_of(&view, &known.id)?;
                let mut one_time = one_time.into_iter();
                let awaited = one_time.find(|one| one.purpose == TokenPurpose::Signup);
                // An operator may have made the account, and sent its owner there.
                let is_prepared = password_hash.is_some() || known.invited_ms.is_some();
                let is_disputed = awaited.is_some() || is_prepared;
                // An earlier sign-up has made the account.
                let is_own = awaited.is_some() && !is_prepared;
                let pending = password_hash.or(awaited.and_then(|one| one.password_hash));
                (is_disputed, is_own, pending)
            }
            None => (false, false, None),
        };
        // Of two who sign up with one address at most one reads its mails, and nobody knows which:
        // then neither password counts. The check is made for every sign-up, so that its time
        // tells nothing.
        let is_same =
            self.hasher.verify(password, pending.as_deref()).await? == PasswordCheck::Right;
        let is_disputed = is_disputed && !is_same;
        if let (true, Some(known)) = (is_disputed, find_by_email(&view, email)?) {
            self.distrust_pending_password(&known).await?;
        }
        self.limit_mails(&view, email, &settings.limits)?;
        let view = &self.fresh().await?;
        let password = PendingPassword::New(password_hash.filter(|_| !is_disputed));
        let known = find_by_email(view, email)?;
        if known.is_none() {
            self.admit_new_user(&account, settings).await?;
        }
        let write = match known.as_ref().unwrap_or(&account) {
            known if known.email_confirmed_ms.is_some() => None,
            unconfirmed => {
                let purpose = (TokenPurpose::Signup, challenge);
                self.letter(view, unconfirmed, purpose, password, redirect, settings).await?
            }
        };
        let write = match (write, known) {
            (Some(write), None) => insert_user(write, &account, (view, settings, now_ms))?,
            // The newest mail confirms the account, with the data that was sent with it.
            (Some(write), Some(mut known)) if is_own => {
                known.user_metadata.clone_from(&account.user_metadata);
                renew_user(write, &known, view, settings)?
            }
            (Some(write), Some(_)) => write,
            (None, _) => enqueue(SystemWrite::new(), MAIL, decoy_mail_job(), now_ms)?,
        };
        // Another request may have changed the account meanwhile, and sent a mail.
        let is_overtaken =
            |code| matches!(code, Code::Conflict | Code::UniqueViolation | Code::NotFound);
        match self.state.write_as_service(write, None).await {
            Err(problem) if !is_overtaken(problem.code()) => Err(problem.into()),
            _ => Ok(account.user_json_at(now_ms)),
        }
    }

    pub(crate) async fn with_password(
        &self,
        grant: SignInCredentials,
    ) -> Result<Value, AuthFailure> {
        let wrong = || AuthError::new(400, "invalid_credentials", "Invalid login credentials");
        let login = match grant.phone.filter(|phone| !phone.is_empty()) {
            Some(phone) => {
                if !AuthSettings::of(&*self.fresh().await?)?.hooks.has(HookKind::SendSms) {
                    return Err(no_phone(422, "Phone logins are disabled").into());
                }
                parse_phone(&phone).ok().map(|phone| format!("+{phone}"))
            }
            None => grant.email.as_deref().and_then(normal_email),
        };
        let password = grant.password.filter(|password| !password.is_empty());
        let (Some(login), Some(password)) = (login, password) else { return Err(wrong().into()) };
        let attempt = async {
            for _ in 0..ATTEMPTS {
                match self.try_password(&login, &password).await {
                    // The password was changed while it was checked, or its hash replaced: it is
                    // checked again.
                    Err(AuthFailure::Problem(problem)) if problem.code() == Code::Conflict => {}
                    other => return other,
                }
            }
            Err(contended().into())
        };
        self.limit_proofs(ProofTarget::Password(&login), attempt).await
    }

    async fn try_password(&self, login: &str, password: &str) -> Result<Value, AuthFailure> {
        let wrong = || AuthError::new(400, "invalid_credentials", "Invalid login credentials");
        let view = self.fresh().await?;
        let settings = AuthSettings::of(&view)?;
        let account = find_by_login(&view, login)?;
        let secrets: Option<UserSecrets> = match &account {
            Some(account) => find_document(&view, &SECRETS, &account.id)?,
            None => None,
        };
        let hash = secrets.as_ref().and_then(UserSecrets::password_hash);
        let verdict = self.hasher.verify(password, hash).await?;
        let (Some(account), Some(mut secrets)) = (account, secrets) else {
            return Err(wrong().into());
        };
        self.admit_password_attempt(&account, verdict != PasswordCheck::Wrong, &settings).await?;
        if verdict == PasswordCheck::Wrong {
            return Err(wrong().into());
        }
        if account.is_banned(self.state.now_ms()) {
            return Err(AuthError::new(400, "user_banned", "User is banned").into());
        }
        let (is_email, is_pending) = (login.contains('@'), secrets.password_hash.is_none());
        // Admins need their password for the dashboard. Checking this only after the password
        // keeps the response from revealing who is an admin.
        if is_email && account.role != ADMIN {
            settings.check_email_sign_in()?;
        }
        if !is_email && (account.phone_confirmed_ms.is_none() || is_pending) {
            return Err(AuthError::new(400, "phone_not_confirmed", "Phone not confirmed").into());
        }
        if is_email && (account.email_confirmed_ms.is_none() || is_pending) {
            return Err(AuthError::new(400, "email_not_confirmed", "Email not confirmed").into());
        }
        let unchanged = Condition::IfRevision(secrets.revision);
        let id = account.id.clone();
        let write = match verdict {
            PasswordCheck::Outdated => {
                secrets.upgrade_password_hash(self.hasher.hash(password).await?)?;
                SystemWrite::new().put(&SECRETS, &id, &secrets)?
            }
            _ => SystemWrite::new().get(&SECRETS, &id)?,
        };
        self.begin(account, write.when(unchanged), AccountOrigin::Known, "password", &settings)
            .await
    }

    /// Begins a session of `account`, in one command with `write`.
    pub(crate) async fn begin(
        &self,
        account: UserAccount,
        write: SystemWrite,
        origin: AccountOrigin,
        method: &str,
        settings: &AuthSettings,
    ) -> Result<Value, AuthFailure> {
        self.begin_session(account, write, origin, (method, false), settings).await
    }

    /// Like [`Self::begin`]. `is_impersonated`: an operator other than an owner may know the link.
    pub(crate) async fn begin_session(
        &self,
        mut account: UserAccount,
        write: SystemWrite,
        origin: AccountOrigin,
        (method, is_impersonated): (&str, bool),
        settings: &AuthSettings,
    ) -> Result<Value, AuthFailure> {
        if origin == AccountOrigin::New {
            self.admit_new_user(&account, settings).await?;
        }
        let now_ms = self.state.now_ms();
        account.last_sign_in_ms = Some(now_ms);
        let mut session = AuthSession::new(&account, method, &self.user_agent, settings, now_ms);
        session.address = self.address;
        session.has_trusted_link = method == LINK_METHOD
            && !is_impersonated
            && !settings.runs_hook(HookKind::SendEmail, &account);
        let write = match origin {
            AccountOrigin::New => {
                insert_user(write, &account, (&*self.state.local()?, settings, now_ms))?
            }
            AccountOrigin::Known => {
                write.patch(&USERS, &account.id, &json!({ "last_sign_in_ms": now_ms }))?
            }
        };
        let write = write.insert(&SESSIONS, &session.id, &session)?;
        let write = self.note_network(&*self.state.local()?, &account, write)?;
        let write = with_audit_entry(
            write,
            &self.caller,
            "sign_in",
            &account.id,
            json!({ "method": method, "address": self.address }),
        )?;
        let outcome = self.state.write_as_service(write, None).await?;
        adopt_stored_metadata(&mut account, &self.state, outcome).await?;
        let user = match origin {
            AccountOrigin::New => account.clone().user_json_at(now_ms),
            AccountOrigin::Known => account.user_json(),
        };
        // The hook runs after the write, so that it sees the rows that sign-up triggers inserted.
        let method = if account.is_anonymous { "anonymous" } else { method };
        let issued = self.issue_tokens(&session, (&account, user), method, settings).await;
        if let Err(AuthFailure::Refused(error)) = &issued {
            let write = SystemWrite::new().delete(&SESSIONS, &session.id)?;
            let detail = json!({ "code": error.code(), "address": self.address });
            let write =
                with_audit_entry(write, &self.caller, "sign_in_refused", &account.id, detail)?;
            // Nobody has a token for the session, so it is harmless if it stays until it expires.
            let _ = self.state.write_as_service(write, None).await;
        }
        issued
    }
}

/// Whether an account is stored already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AccountOrigin {
    New,
    Known,
}
