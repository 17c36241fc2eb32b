//! Changes that users make to their own account, and sign-out.

use aerodb_engine::StateView;
use aerodb_engine::credential::{SESSIONS, USERS};
use aerodb_engine::filter::Filter;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::view::ListQuery;
use aerodb_proto::precondition::Kind as Condition;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::factors::check_level;
use super::notices::{AccountNotice, with_notice, with_welcome};
use super::rate_limits::ProofTarget;
use super::service::{ATTEMPTS, AuthService, contended, find_account, secrets_of};
use super::session::find_session;
use crate::model::account::{SECRETS, UserAccount, invalid_email, normal_email, takes_mails};
use crate::model::error::{AuthError, AuthFailure};
use crate::model::one_time_tokens::PkceChallenge;
use crate::model::password::PasswordCheck;
use crate::model::settings::AuthSettings;
use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_http::error::{Code, Problem};

/// Sessions that one command ends one by one; what is left of others goes when its time is over.
const ENDED_MAX: usize = 100;

/// Changes to the current user's account.
#[derive(Deserialize, utoipa::ToSchema)]
pub(crate) struct UserChange {
    email: Option<String>,
    phone: Option<String>,
    password: Option<String>,
    /// If it is given with `password`, it must be the user's current password.
    current_password: Option<String>,
    /// User metadata fields to set. A null value removes the field.
    #[schema(value_type = Option<Object>)]
    data: Option<Map<String, Value>>,
    code_challenge: Option<String>,
    code_challenge_method: Option<String>,
    /// The code sent by `reauthenticate`.
    nonce: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LogoutScope {
    Global,
    Local,
    Others,
}

impl AuthService {
    pub(crate) async fn change_self(
        &self,
        change: UserChange,
        redirect: Option<&str>,
    ) -> Result<Value, AuthFailure> {
        let phone = change.phone.clone().filter(|phone| !phone.is_empty());
        let Some(phone) = phone else { return self.change_account(change, redirect).await };
        // A new password ends all codes, so the code for the new number is sent last.
        if change.email.is_some() || change.password.is_some() || change.data.is_some() {
            self.check_phone_change(&*self.fresh().await?, &phone)?;
            self.change_account(change, redirect).await?;
        }
        self.request_phone_change(&phone).await?;
        Ok(self.signed_in(&*self.fresh().await?)?.0.user_json())
    }

    /// A wrong password counts as a failed sign-in.
    async fn check_current_password(
        &self,
        account: &UserAccount,
        given: &str,
        hash: &str,
    ) -> Result<(), AuthFailure> {
        let attempt = async {
            if self.hasher.verify(given, Some(hash)).await? == PasswordCheck::Wrong {
                return Err(AuthError::new(
                    400,
                    "invalid_credentials",
                    "The current password is incorrect",
                )
                .into());
            }
            Ok(Value::Null)
        };
        let login = account.email.as_ref().unwrap_or(&account.id);
        self.limit_proofs(ProofTarget::Password(login), attempt).await.map(drop)
    }

    /// Changes the email address, password and metadata.
    async fn change_account(
        &self,
        change: UserChange,
        redirect: Option<&str>,
    ) -> Result<Value, AuthFailure> {
        let (mut hash, mut mails, mut is_counted) = (None, false, false);
        let challenge =
            PkceChallenge::of(change.code_challenge, change.code_challenge_method.as_deref())?;
        for _ in 0..ATTEMPTS {
            let view = self.fresh().await?;
            let settings = AuthSettings::of(&view)?;
            let (mut account, session) = self.signed_in(&view)?;
            let (id, revision, now_ms) =
                (account.id.clone(), account.revision, self.state.now_ms());
            let former = account.email.clone().filter(|_| account.email_confirmed_ms.is_some());
            let is_first = account.email_confirmed_ms.is_none();
            let names_email = change.email.as_deref().is_some_and(|email| !email.is_empty());
            let names_phone = change.phone.as_deref().is_some_and(|phone| !phone.is_empty());
            if account.is_anonymous && change.password.is_some() && !names_email && !names_phone {
                let message = "Updating password of an anonymous user without an email or phone is not allowed";
                return Err(AuthError::new(422, "validation_failed", message).into());
            }
            let mut moves = false;
            if let Some(data) = &change.data {
                account.merge_user_metadata(data)?;
            }
            if let Some(email) = change.email.as_deref().filter(|email| !email.is_empty()) {
                let usable = normal_email(email)
                    .filter(|email| account.email.as_ref() == Some(email) || takes_mails(email));
                let email = usable.ok_or_else(|| invalid_email(email))?;
                let is_new = account.email.as_ref() != Some(&email);
                // An anonymous user's first address is confirmed like a sign-up.
                let must_verify = !account.is_anonymous;
                mails = is_new && (must_verify || settings.confirms(&view)?);
                moves = is_new && account.new_email.as_ref() != Some(&email);
                match mails {
                    true => account.new_email = Some(email),
                    false if is_new => {
                        account.accept_email(&settings, now_ms);
                        account.set_email(email, now_ms);
                        account.new_email = None;
                    }
                    false => {}
                }
            }
            let stored = find_session(&view, &session)?.ok_or_else(contended)?;
            if change.password.is_some() || change.email.is_some() {
                check_level(&account, &stored)?;
            }
            let mut write = SystemWrite::new();
            let mut secrets = secrets_of(&view, &id)?;
            if mails && !std::mem::replace(&mut is_counted, true) {
                settings.check_link_delivery(&view)?;
                self.limit_requests("over_email_send_rate_limit", &settings.limits)?;
                self.limit_email_change(&view, &account, &settings)?;
            }
            if moves {
                // A code that was mailed to another address proves nothing about this one.
                secrets.one_time.retain(|one| mails && !one.purpose.changes_email());
            }
            if let Some(password) = &change.password {
                if settings.reauthentication {
                    let nonce = change.nonce.as_deref();
                    self.check_reauthentication(&account, &stored, &secrets, nonce).await?;
                }
                if hash.is_none() {
                    settings.password.check(password, account.email.as_deref())?;
                    let former = secrets.password_hash.as_deref();
                    if let Some((given, hash)) = change.current_password.as_deref().zip(former) {
                        self.check_current_password(&account, given, hash).await?;
                    }
                    if former.is_some()
                        && self.hasher.verify(password, former).await? != PasswordCheck::Wrong
                    {
                        let message = "New password should be different from the old password.";
                        return Err(AuthError::new(422, "same_password", message).into());
                    }
                    hash = Some(self.hasher.hash(password).await?);
                }
                // Sessions that used the old password end.
                account.session_epoch += 1;
                secrets.password_hash.clone_from(&hash);
                // So does everything that was mailed before, and a change that is not confirmed
                // yet.
                secrets.one_time.clear();
                if change.email.is_none() {
                    account.new_email = None;
                }
                write =
                    write.patch(&SESSIONS, &session, &json!({ "epoch": account.session_epoch }))?;
            }
            if mails {
                // It is the address that was asked for only once the user has shown to read its
                // mails.
                let (redirect, challenge) = (settings.redirect(redirect), challenge.clone());
                let to = (&*redirect, &settings);
                write = self
                    .with_email_change_letters(write, &account, &mut secrets, challenge, to)
                    .await?;
            }
            if moves || mails || change.password.is_some() {
                write = write.put(&SECRETS, &id, &secrets)?.when(secrets.unchanged());
            }
            if let Some(email) = account.email.as_deref().filter(|_| moves && !mails) {
                let notice = AccountNotice::EmailChanged { new_email: email };
                write = with_notice(write, notice, former.as_deref(), (&view, &settings, now_ms))?;
            }
            if change.password.is_some() {
                let (notice, email) = (AccountNotice::PasswordChanged, account.email.as_deref());
                write = with_notice(write, notice, email, (&view, &settings, now_ms))?;
            }
            if is_first {
                write = with_welcome(write, &account, (&view, &settings, now_ms))?;
            }
            let mut write = write.put(&USERS, &id, &account)?.when(Condition::IfRevision(revision));
            if change.password.is_some() || change.email.is_some() {
                let detail =
                    json!({ "password": change.password.is_some(), "email": change.email });
                write = with_audit_entry(write, &self.caller, "user_changed", &id, detail)?;
            }
            match self.state.write_as_service(write, Some(&self.caller)).await {
                Ok(_) => {
                    let view = self.fresh().await?;
                    let account = find_account(&view, &id)?.unwrap_or(account);
                    return Ok(account.user_json());
                }
                Err(problem) if problem.code() == Code::Conflict => {}
                Err(problem) if problem.code() == Code::UniqueViolation => {
                    let message = "A user with this email address has already been registered";
                    return Err(AuthError::new(422, "email_exists", message).into());
                }
                Err(problem) => return Err(problem.into()),
            }
        }
        Err(contended().into())
    }

    pub(crate) async fn sign_out(&self, scope: LogoutScope) -> Result<(), AuthFailure> {
        let mut ends_each = true;
        for _ in 0..ATTEMPTS {
            let view = self.fresh().await?;
            let (account, session) = self.signed_in(&view)?;
            let scope_name = match scope {
                LogoutScope::Global => "global",
                LogoutScope::Local => "local",
                LogoutScope::Others => "others",
            };
            let write = match scope {
                LogoutScope::Local => SystemWrite::new().delete(&SESSIONS, &session)?,
                LogoutScope::Global | LogoutScope::Others => {
                    let epoch = account.session_epoch + 1;
                    let raise = json!({ "session_epoch": epoch });
                    let mut write = SystemWrite::new().patch(&USERS, &account.id, &raise)?;
                    write = write.when(Condition::IfRevision(account.revision));
                    if scope == LogoutScope::Others {
                        write = write.patch(&SESSIONS, &session, &json!({ "epoch": epoch }))?;
                    }
                    let ended =
                        if ends_each { sessions_of(&view, &account.id)? } else { Vec::new() };
                    for id in
                        ended.iter().filter(|id| scope == LogoutScope::Global || **id != session)
                    {
                        write = write.delete(&SESSIONS, id)?;
                    }
                    write
                }
            };
            let write = with_audit_entry(
                write,
                &self.caller,
                "sign_out",
                &account.id,
                json!({ "scope": scope_name }),
            )?;
            match self.state.write_as_service(write, Some(&self.caller)).await {
                Ok(_) => return Ok(()),
                // Another one of them ended meanwhile; the epoch ends all of them anyway.
                Err(problem) if problem.code() == Code::NotFound => ends_each = false,
                Err(problem) if problem.code() == Code::Conflict => {}
                Err(problem) => return Err(problem.into()),
            }
        }
        Err(contended().into())
    }
}

/// The ids of a user's sessions, up to [`ENDED_MAX`].
pub(crate) fn sessions_of(view: &StateView, user: &str) -> Result<Vec<String>, AuthFailure> {
    let filter = aerodb_engine::json::Value::Object(vec![("user".to_owned(), user.into())]);
    let filter = Some(Filter::parse(&filter).map_err(Problem::internal)?);
    let sessions: Vec<Value> =
        SESSIONS.list(view, &ListQuery { filter, ..ListQuery::of(ENDED_MAX) })?;
    Ok(sessions.iter().map(|found| found["id"].as_str().unwrap_or_default().to_owned()).collect())
}
