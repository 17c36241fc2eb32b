//! Verification of emailed tokens and codes.
//!
//! A link opens a page with a button, and only the button uses the link up: programs that look at
//! mails open every link in them.

use aerodb_engine::credential::USERS;
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto::precondition::Kind as Condition;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use serde_json::{Value, json};

use super::email_change;
use super::notices::{AccountNotice, with_notice, with_welcome};
use super::pages::sent_page;
use super::providers::ProviderGrant;
use super::rate_limits::ProofTarget;
use super::service::{
    AuthService, find_account, find_by_email, find_by_new_email, find_document, secrets_of,
};
use super::session::LINK_METHOD;
use super::sign_in::AccountOrigin;
use crate::model::account::{SECRETS, UserAccount, UserSecrets, normal_email};
use crate::model::error::{AuthError, AuthFailure};
use crate::model::flow_initiator::FlowInitiator;
use crate::model::mail_templates::page;
use crate::model::one_time_tokens::{
    OneTimeToken, PkceChallenge, TokenProof, TokenPurpose, find, take, user_of,
};
use crate::model::settings::AuthSettings;
use crate::model::url_query::query_of;
use aerodb_api_core::audit::{with_audit_entry, with_audit_entry_by};
use aerodb_api_core::request::body;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_http::error::{Code, Problem};

const FORM_BYTES_MAX: usize = 64 << 10;
/// What clients of GoTrue are told once one of two addresses has agreed to a change.
pub(crate) const HALF_AGREED: &str =
    "Confirmation link accepted. Please proceed to confirm link sent to the other email";

/// Sends a browser to `to`, which may hold tokens.
pub(crate) fn redirected(status: StatusCode, to: &str) -> Result<Response, AuthFailure> {
    let mut answer = status.into_response();
    answer.headers_mut().insert(
        header::LOCATION,
        HeaderValue::from_bytes(to.as_bytes()).map_err(Problem::internal)?,
    );
    answer.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(answer)
}

/// What a link says.
pub(crate) struct LinkParams {
    pub(crate) token: String,
    kind: String,
    redirect_to: Option<String>,
}

impl LinkParams {
    pub(crate) fn of(mut params: QueryParams) -> Self {
        Self {
            token: params.take("token").unwrap_or_default(),
            kind: params.take("type").unwrap_or_default(),
            redirect_to: params.take("redirect_to"),
        }
    }

    pub(crate) fn with_error(&self, redirect: String, error: &AuthError) -> String {
        let pairs = [
            ("error", "access_denied"),
            ("error_code", error.code()),
            ("error_description", error.message()),
        ];
        let is_pkce = self.token.starts_with("pkce_");
        let to = if is_pkce { with_query(&redirect, &pairs) } else { redirect };
        format!("{}#{}", to.split('#').next().unwrap_or_default(), query_of(&pairs))
    }

    /// Title and text of the page that asks first.
    fn words(&self) -> (&'static str, &'static str) {
        match self.kind.as_str() {
            "signup" => (
                "Confirm your email address",
                "You are about to confirm that you signed up with this email address. \
                 If you did not, close this page.",
            ),
            "invite" => ("Accept the invitation", "You are about to accept an invitation."),
            "recovery" => (
                "Set a new password",
                "You are about to sign in to set a new password. If you did not request \
                 this, close this page.",
            ),
            "email_change" => (
                "Confirm your new email address",
                "You are about to change your account's email address. If you did not \
                 request this, close this page.",
            ),
            _ => (
                "Sign in",
                "You are about to sign in. If you did not request this, close this page.",
            ),
        }
    }
}

/// Subject of a proof.
#[derive(Clone, Copy)]
pub(crate) enum ProofSubject<'a> {
    Token(&'a str),
    Email(&'a str, &'a str),
}

/// A proof that was right. It counts once it is written.
pub(crate) struct VerifiedProof {
    account: UserAccount,
    secrets: UserSecrets,
    used: OneTimeToken,
    settings: AuthSettings,
}

/// What follows from a proof.
pub(crate) enum SettledProof {
    /// The other address has yet to agree to a change.
    Half(SystemWrite),
    /// The user is let in.
    Whole(Box<SettledSignIn>),
}

pub(crate) struct SettledSignIn {
    account: UserAccount,
    /// Changes the account, and uses the proof up.
    write: SystemWrite,
    settings: AuthSettings,
    challenge: Option<PkceChallenge>,
    initiator: Option<FlowInitiator>,
    /// The link was handed to an operator who is not known to be an owner.
    is_impersonated: bool,
}

pub(crate) fn expired() -> AuthError {
    AuthError::new(403, "otp_expired", "Token has expired or is invalid")
}

pub(crate) fn with_query(url: &str, pairs: &[(&str, &str)]) -> String {
    let (before, fragment) =
        url.split_once('#').map_or((url, String::new()), |(url, rest)| (url, format!("#{rest}")));
    let sign = if before.contains('?') { '&' } else { '?' };
    format!("{before}{sign}{}{fragment}", query_of(pairs))
}

pub(crate) fn with_session(url: &str, session: &Value, kind: &str) -> String {
    let text = |name: &str| {
        session[name].as_str().map_or_else(|| session[name].to_string(), str::to_owned)
    };
    let names = ["access_token", "refresh_token", "expires_in", "expires_at", "token_type"];
    let values = names.map(text);
    let mut pairs: Vec<(&str, &str)> =
        names.into_iter().zip(values.iter().map(String::as_str)).collect();
    pairs.push(("type", kind));
    format!("{}#{}", url.split('#').next().unwrap_or_default(), query_of(&pairs))
}

impl AuthService {
    /// The button of a link's page.
    pub(crate) async fn press(&self, request: Request) -> Result<Response, AuthFailure> {
        let (parts, body) = request.into_parts();
        let body = body::read_body(&self.state, &parts.headers, body, FORM_BYTES_MAX).await?;
        let link = LinkParams::of(QueryParams::parse(Some(&String::from_utf8_lossy(&body.bytes)))?);
        // Another site's page could press it, and sign its visitors in as somebody else.
        if is_from_elsewhere(&parts.headers) {
            self.ask_first(&link).await
        } else {
            self.go_on(&link).await
        }
    }

    pub(crate) async fn redirect_of(&self, link: &LinkParams) -> Result<String, AuthFailure> {
        Ok(AuthSettings::of(&*self.fresh().await?)?.redirect(link.redirect_to.as_deref()))
    }

    /// The page with the button.
    pub(crate) async fn ask_first(&self, link: &LinkParams) -> Result<Response, AuthFailure> {
        let (title, text) = link.words();
        let values = [
            ("Title", title),
            ("Text", text),
            ("Token", &link.token),
            ("Type", &link.kind),
            ("RedirectTo", link.redirect_to.as_deref().unwrap_or_default()),
        ];
        let mut answer =
            sent_page("text/html; charset=utf-8", page(include_str!("verify.html"), &values));
        answer.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        Ok(answer)
    }

    /// Uses a link up, and sends the browser on to the app.
    pub(crate) async fn go_on(&self, link: &LinkParams) -> Result<Response, AuthFailure> {
        let redirect = self.redirect_of(link).await?;
        let purposes = TokenPurpose::named(&link.kind);
        let ended = async {
            let verified = self.verified(purposes, ProofSubject::Token(&link.token)).await?;
            match self.settle(verified)? {
                SettledProof::Half(write) => {
                    self.write_proof(write).await?;
                    let to = redirect.split('#').next().unwrap_or_default();
                    Ok(format!("{to}#{}", query_of(&[("message", HALF_AGREED)])))
                }
                SettledProof::Whole(settled) => match settled.challenge.clone() {
                    Some(challenge) => {
                        let SettledSignIn { account, write, initiator, .. } = *settled;
                        let (origin, grant) = (AccountOrigin::Known, ProviderGrant::default());
                        let code = self
                            .begin_by_code(account, write, origin, (challenge, initiator), grant)
                            .await
                            .map_err(or_expired)?;
                        Ok(with_query(&redirect, &[("code", &code)]))
                    }
                    None => {
                        let session = self.sign_in_settled(*settled).await?;
                        Ok(with_session(&redirect, &session, &link.kind))
                    }
                },
            }
        };
        let to = match ended.await {
            Ok(to) => to,
            Err(AuthFailure::Refused(error)) => link.with_error(redirect, &error),
            Err(failure) => return Err(failure),
        };
        redirected(StatusCode::SEE_OTHER, &to)
    }

    /// The token of a link, if it is good. It stays so.
    pub(crate) async fn find_link(
        &self,
        link: &LinkParams,
    ) -> Result<Option<OneTimeToken>, AuthFailure> {
        let keys = self.state.token_keys().await?;
        let Some(id) = user_of(&link.token) else { return Ok(None) };
        let secrets = secrets_of(&*self.fresh().await?, &id)?;
        let (purposes, proof) = (TokenPurpose::named(&link.kind), TokenProof::Token(&link.token));
        Ok(find(&secrets.one_time, purposes, &id, proof, &keys, self.state.now_ms()).cloned())
    }

    /// Verifies a token or code that was mailed. A wrong one is counted, and changes nothing.
    pub(crate) async fn verified(
        &self,
        purposes: &[TokenPurpose],
        who: ProofSubject<'_>,
    ) -> Result<VerifiedProof, AuthFailure> {
        match who {
            ProofSubject::Token(_) => {
                self.limit_proofs(ProofTarget::Link, self.proved(purposes, who)).await
            }
            ProofSubject::Email(email, _) => {
                let email = normal_email(email).ok_or_else(expired)?;
                self.limit_proofs(ProofTarget::Code(&email), self.proved(purposes, who)).await
            }
        }
    }

    async fn proved(
        &self,
        purposes: &[TokenPurpose],
        who: ProofSubject<'_>,
    ) -> Result<VerifiedProof, AuthFailure> {
        let keys = self.state.token_keys().await?;
        let view = self.fresh().await?;
        let (accounts, proof) = match who {
            ProofSubject::Token(token) => {
                let id = user_of(token).ok_or_else(expired)?;
                (Vec::from_iter(find_account(&view, &id)?), TokenProof::Token(token))
            }
            ProofSubject::Email(email, code) => {
                let email = normal_email(email).ok_or_else(expired)?;
                let mut accounts = Vec::from_iter(find_by_email(&view, &email)?);
                if purposes.contains(&TokenPurpose::EmailChange) {
                    accounts.extend(find_by_new_email(&view, &email)?);
                }
                (accounts, TokenProof::Code(code))
            }
        };
        for account in accounts {
            let secrets: Option<UserSecrets> = find_document(&view, &SECRETS, &account.id)?;
            let Some(mut secrets) = secrets else { continue };
            let now_ms = self.state.now_ms();
            let used = take(&mut secrets.one_time, purposes, &account.id, proof, &keys, now_ms);
            if let Some(used) = used {
                if account.is_banned(now_ms) {
                    return Err(AuthError::new(403, "user_banned", "User is banned").into());
                }
                if let Some(initiator) = &used.initiator {
                    let is_valid = if used.is_operator_link() {
                        initiator.may_manage(&account, &view, now_ms)?
                    } else {
                        initiator.is_signed_in(&view, now_ms)?
                    };
                    if !is_valid {
                        return Err(expired().into());
                    }
                }
                let settings = AuthSettings::of(&view)?;
                return Ok(VerifiedProof { account, secrets, used, settings });
            }
        }
        Err(expired().into())
    }

    /// What a proof changes of the account.
    pub(crate) fn settle(&self, verified: VerifiedProof) -> Result<SettledProof, AuthFailure> {
        let VerifiedProof { mut account, mut secrets, used, settings } = verified;
        let (now_ms, view) = (self.state.now_ms(), self.state.local()?);
        let unchanged = Condition::IfRevision(secrets.revision);
        let mut write = SystemWrite::new();
        let is_first = account.email_confirmed_ms.is_none();
        if let Some(initiator) = &used.initiator {
            write = initiator.require_session(write)?;
            if used.is_operator_link() {
                let detail = json!({ "type": used.purpose.name(), "address": self.address });
                write = with_audit_entry_by(
                    write,
                    now_ms,
                    &initiator.actor,
                    "link_used",
                    &account.id,
                    detail,
                )?;
            }
        }
        if used.purpose.changes_email() {
            if used.is_half {
                if !email_change::agree(&mut secrets) {
                    return Err(expired().into());
                }
                let write = write.put(&SECRETS, &account.id, &secrets)?.when(unchanged);
                return Ok(SettledProof::Half(write));
            }
            let email = account.new_email.take().ok_or_else(expired)?;
            let former = account.email.clone().filter(|_| account.email_confirmed_ms.is_some());
            let notice = AccountNotice::EmailChanged { new_email: &email };
            write = with_notice(write, notice, former.as_deref(), (&view, &settings, now_ms))?;
            let detail = json!({ "email": email });
            write = with_audit_entry(write, &self.caller, "email_changed", &account.id, detail)?;
            account.confirm_email(now_ms);
            account.set_email(email, now_ms);
            // What was mailed before is worth nothing now.
            secrets.one_time.clear();
        } else if used.is_no_proof {
            if account.email_confirmed_ms.is_none() {
                account.accept_email(&settings, now_ms);
            }
        } else {
            if account.email_unproven {
                account.take_over(&mut secrets);
                write = self.forget_networks(&account.id, write)?;
                let detail = Value::Null;
                write = with_audit_entry(
                    write,
                    &self.caller,
                    "account_taken_over",
                    &account.id,
                    detail,
                )?;
            }
            if used.password_hash.is_some() {
                secrets.password_hash = used.password_hash;
            }
            account.confirm_email(now_ms);
        }
        write = write.put(&SECRETS, &account.id, &secrets)?.when(unchanged);
        if is_first {
            write = with_welcome(write, &account, (&view, &settings, now_ms))?;
        }
        let unchanged = Condition::IfRevision(account.revision);
        let write = write.put(&USERS, &account.id, &account)?.when(unchanged);
        let (challenge, initiator) = (used.challenge, used.initiator);
        let is_by_owner = initiator.as_ref().is_some_and(|initiator| initiator.was_owner);
        Ok(SettledProof::Whole(Box::new(SettledSignIn {
            account,
            write,
            settings,
            challenge,
            initiator,
            is_impersonated: used.is_direct && !is_by_owner,
        })))
    }

    pub(crate) async fn write_proof(&self, write: SystemWrite) -> Result<(), AuthFailure> {
        let written = self.state.write_as_service(write, None).await;
        written.map(drop).map_err(|problem| or_expired(problem.into()))
    }

    /// Begins a session for the user of a settled proof.
    pub(crate) async fn sign_in_settled(
        &self,
        settled: SettledSignIn,
    ) -> Result<Value, AuthFailure> {
        let SettledSignIn { account, write, settings, is_impersonated, .. } = settled;
        let method = (LINK_METHOD, is_impersonated);
        let session =
            self.begin_session(account, write, AccountOrigin::Known, method, &settings).await;
        session.map_err(or_expired)
    }
}

/// Whether a page of another site sent the request. Older browsers do not say.
pub(crate) fn is_from_elsewhere(headers: &HeaderMap) -> bool {
    headers.get("sec-fetch-site").is_some_and(|site| site == "cross-site")
}

/// Converts the conflict of a link that was used meanwhile, or whose address another user has.
fn or_expired(failure: AuthFailure) -> AuthFailure {
    match failure {
        AuthFailure::Problem(problem) if problem.code() == Code::Conflict => expired().into(),
        AuthFailure::Problem(problem) if problem.code() == Code::UniqueViolation => {
            let message = "A user with this email address has already been registered";
            AuthError::new(422, "email_exists", message).into()
        }
        other => other,
    }
}
