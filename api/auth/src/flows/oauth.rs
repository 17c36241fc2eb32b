//! Sign-in and identity linking with OAuth and OpenID Connect providers.
//!
//! The state of a sign-in is a document, so it may begin at one node and end at another. An
//! identity is linked to an existing user only through an address that both sides have verified.

use aerodb_engine::StateView;
use aerodb_engine::credential::USERS;
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto::precondition::Kind as Condition;
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{HeaderValue, StatusCode, header};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::auth_codes::{FLOWS, find_flow};
use super::factors::check_level;
use super::notices::with_welcome;
use super::pages::sent_page;
use super::providers::{EnabledProvider, OidcSignIn, ProviderProfile, ProviderRequest};
use super::service::{
    AuthService, contended, find_account, find_by_email, find_by_identity, random_id, secrets_of,
};
use super::session::find_session;
use super::sign_in::AccountOrigin;
use super::verify::{redirected, with_query, with_session};
use crate::model::account::{SECRETS, UserAccount, UserSecrets, fill, identity_key, normal_email};
use crate::model::apple::parse_posted_name;
use crate::model::error::{AuthError, AuthFailure};
use crate::model::flow_initiator::FlowInitiator;
use crate::model::mail_templates::page;
use crate::model::one_time_tokens::PkceChallenge;
use crate::model::provider_presets::APPLE;
use crate::model::settings::{AuthSecrets, AuthSettings};
use crate::model::url_query::query_of;
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_http::error::Code;
use aerodb_api_http::response::serialized;

const FLOW_MS: u64 = 600_000;

/// A sign-in that is on its way at a provider.
#[derive(Serialize, Deserialize)]
struct OAuthState {
    began: OidcSignIn,
    redirect: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    challenge: Option<PkceChallenge>,
    /// Id of the user that gets the identity; absent: the identity's user signs in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    link_to: Option<String>,
    /// That user's session epoch: a new password ends what began before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    epoch: Option<u64>,
    /// The session that began linking.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    initiator: Option<FlowInitiator>,
    expires_at: String,
}

impl OAuthState {
    /// The user that gets the identity, and the epoch in which that was asked for.
    fn link_target(&self) -> Option<(&str, Option<u64>)> {
        self.link_to.as_deref().map(|user| (user, self.epoch))
    }
}

fn random_text() -> String {
    URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>())
}

fn with_error(redirect: &str, is_pkce: bool, code: &str, message: &str) -> String {
    let pairs = [("error", "server_error"), ("error_code", code), ("error_description", message)];
    let to = if is_pkce { with_query(redirect, &pairs) } else { redirect.to_owned() };
    format!("{}#{}", to.split('#').next().unwrap_or_default(), query_of(&pairs))
}

/// Enforces the provider's `require_verified_email`. Apps read the address from the user's metadata
/// and identities, and assume that a user with a session owns it.
fn check_email_verified(
    view: &StateView,
    name: &str,
    profile: &ProviderProfile,
    settings: &AuthSettings,
) -> Result<(), AuthFailure> {
    let claimed = profile.data.get("email").and_then(Value::as_str);
    let is_unverified = profile.email.is_none() && claimed.is_some_and(|email| !email.is_empty());
    let is_required = settings.providers.get(name).is_some_and(|provider| {
        provider.require_verified_email.unwrap_or(true)
            && provider.reports_verification(name, &profile.data)
    });
    if is_unverified && is_required && settings.confirms(view)? {
        let message = format!("Unverified email with {name}: verify it there, then sign in again");
        return Err(AuthError::new(422, "provider_email_needs_verification", message).into());
    }
    Ok(())
}

impl AuthService {
    /// Sends a browser to a provider.
    pub(crate) async fn depart(
        &self,
        mut params: QueryParams,
        link_to: Option<UserAccount>,
    ) -> Result<Response, AuthFailure> {
        let view = self.fresh().await?;
        let (settings, hidden) = (AuthSettings::of(&view)?, AuthSecrets::of(&view)?);
        if link_to.is_some() {
            settings.check_manual_linking()?;
        }
        let name = params.take("provider").unwrap_or_default();
        let provider = EnabledProvider::of(&name, &settings, &hidden)?;
        if settings.public_url.is_empty() {
            let message = "public_url is not set: an operator must set it so that the provider \
                 can redirect back";
            return Err(AuthError::new(422, "provider_disabled", message).into());
        }
        self.limit_oauth_flows(&settings.limits)?;
        let challenge = PkceChallenge::of(
            params.take("code_challenge"),
            params.take("code_challenge_method").as_deref(),
        )?;
        let began =
            OidcSignIn { provider: name.clone(), nonce: random_text(), verifier: random_text() };
        let hashed = URL_SAFE_NO_PAD.encode(Sha256::digest(&began.verifier));
        let is_shown =
            params.take("skip_http_redirect").as_deref() == Some("true") || link_to.is_some();
        let redirect = settings.redirect(params.take("redirect_to").as_deref());
        let wanted = ProviderRequest {
            scopes: params.take("scopes").unwrap_or_default(),
            parameters: params.into_rest(),
        };
        let state = random_id();
        let to = provider.begin(&state, &began, &hashed, &wanted).await?;
        let flow = OAuthState {
            began,
            redirect,
            challenge,
            epoch: link_to.as_ref().map(|account| account.session_epoch),
            initiator: link_to.as_ref().map(|_| FlowInitiator::of(&self.caller)),
            link_to: link_to.map(|account| account.id),
            expires_at: aerodb_engine::rfc3339(self.state.now_ms() + FLOW_MS),
        };
        self.state
            .write_as_service(SystemWrite::new().insert(&FLOWS, &state, &flow)?, None)
            .await?;
        if is_shown {
            return Ok(serialized(StatusCode::OK, &json!({ "provider": name, "url": to }))?);
        }
        redirected(StatusCode::FOUND, &to)
    }

    /// A browser comes back from a provider. `agrees`: its user wants an identity to be linked.
    pub(crate) async fn come_back(
        &self,
        mut params: QueryParams,
        agrees: bool,
    ) -> Result<Response, AuthFailure> {
        if !agrees && let Some(page) = self.ask_to_link(&params).await? {
            return Ok(page);
        }
        redirected(StatusCode::SEE_OTHER, &self.arrive(&mut params).await?)
    }

    /// The page that asks before a full user gets an identity. Someone else may have begun that,
    /// and sent the browser to the provider: its user would sign in to a stranger's account.
    async fn ask_to_link(&self, params: &QueryParams) -> Result<Option<Response>, AuthFailure> {
        let (Some(state), Some(code)) = (params.value("state"), params.value("code")) else {
            return Ok(None);
        };
        let view = self.fresh().await?;
        let flow: Option<OAuthState> = find_flow(&view, state)?;
        let Some(flow) = flow else { return Ok(None) };
        let account = match &flow.link_to {
            Some(user) => find_account(&view, user)?,
            None => None,
        };
        // A guest becomes the provider's user, and keeps no other way to sign in.
        let Some(account) = account.filter(|account| !account.is_anonymous) else {
            return Ok(None);
        };
        let (name, provider) =
            (account.email.as_ref().unwrap_or(&account.id), &flow.began.provider);
        let text = format!(
            "You are about to link your {provider} identity to the account {name}. If \
             that account is not yours, close this page."
        );
        let values = [("Text", &*text), ("State", state), ("Code", code)];
        let page = page(include_str!("link_identity.html"), &values);
        let mut answer = sent_page("text/html; charset=utf-8", page);
        answer.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        Ok(Some(answer))
    }

    /// A browser comes back from a provider: where it goes on.
    async fn arrive(&self, params: &mut QueryParams) -> Result<String, AuthFailure> {
        let view = self.fresh().await?;
        let (settings, hidden) = (AuthSettings::of(&view)?, AuthSecrets::of(&view)?);
        let state = params.take("state");
        let flow: Option<OAuthState> = match &state {
            Some(state) => find_flow(&view, state)?,
            None => None,
        };
        let (Some(state), Some(flow)) = (state, flow) else {
            let message = "OAuth state is invalid or has expired";
            return Ok(with_error(&settings.site_url, true, "bad_oauth_state", message));
        };
        let is_pkce = flow.challenge.is_some();
        let used = SystemWrite::new().delete(&FLOWS, &state)?;
        match self.end(params, &flow, used, (&view, &settings, &hidden)).await {
            Ok(to) => Ok(to),
            Err(AuthFailure::Refused(error)) => {
                Ok(with_error(&flow.redirect, is_pkce, error.code(), error.message()))
            }
            Err(AuthFailure::Problem(problem)) if problem.code() == Code::UniqueViolation => {
                let message = "Identity is already linked to another user";
                Ok(with_error(&flow.redirect, is_pkce, "identity_already_exists", message))
            }
            Err(failure) => Err(failure),
        }
    }

    /// Ends a sign-in that a provider has answered; `used` takes its state away, so that it works
    /// once.
    async fn end(
        &self,
        params: &mut QueryParams,
        flow: &OAuthState,
        used: SystemWrite,
        (view, settings, hidden): (&StateView, &AuthSettings, &AuthSecrets),
    ) -> Result<String, AuthFailure> {
        if let Some(error) = params.take("error") {
            let message = params.take("error_description").unwrap_or(error);
            return Err(AuthError::new(400, "oauth_provider_error", message).into());
        }
        let code = params
            .take("code")
            .ok_or_else(|| AuthError::new(400, "bad_oauth_callback", "OAuth code missing"))?;
        let name = &flow.began.provider;
        let mut profile =
            EnabledProvider::of(name, settings, hidden)?.finish(&code, &flow.began).await?;
        if let Some(user) = params.take("user").filter(|_| name == APPLE) {
            fill(&mut profile.data, &parse_posted_name(&user));
        }
        let grant = profile.grant.clone();
        // The session may have ended while the provider was responding.
        let used = match &flow.initiator {
            Some(initiator) => {
                initiator.check_session(&*self.fresh().await?, self.state.now_ms())?;
                initiator.require_session(used)?
            }
            None => used,
        };
        let (account, write, origin) =
            self.recognised(view, name, profile, flow.link_target(), used, settings)?;
        if let Some(challenge) = &flow.challenge {
            // A new owner ends all earlier sessions, including the one that began this.
            let initiator = flow.initiator.clone().filter(|_| !account.has_new_owner);
            let challenge = challenge.clone();
            let code =
                self.begin_by_code(account, write, origin, (challenge, initiator), grant).await?;
            return Ok(with_query(&flow.redirect, &[("code", &code)]));
        }
        let session = self.begin(account, write, origin, "oauth", settings).await?;
        let mut to = with_session(&flow.redirect, &session, "");
        for (name, token) in grant.named() {
            to.push_str(&format!("&{}", query_of(&[(name, token)])));
        }
        Ok(to)
    }

    /// The user of a provider's profile, with `write` grown by what changes of the account.
    fn recognised(
        &self,
        view: &StateView,
        provider: &str,
        profile: ProviderProfile,
        link_to: Option<(&str, Option<u64>)>,
        mut write: SystemWrite,
        settings: &AuthSettings,
    ) -> Result<(UserAccount, SystemWrite, AccountOrigin), AuthFailure> {
        let now_ms = self.state.now_ms();
        let email = profile.email.as_deref().and_then(normal_email);
        let known = find_by_identity(view, provider, &profile.subject)?;
        let by_email = match &email {
            Some(email) => find_by_email(view, email)?,
            None => None,
        };
        let holder = by_email.as_ref().map(|account| account.id.clone());
        let account = match (link_to, known) {
            (Some((user, epoch)), known) => {
                settings.check_manual_linking()?;
                if known.is_some_and(|known| known.id != user) {
                    let message = "Identity is already linked to another user";
                    return Err(AuthError::new(422, "identity_already_exists", message).into());
                }
                let account = find_account(view, user)?.ok_or_else(contended)?;
                if epoch.is_some_and(|epoch| epoch != account.session_epoch) {
                    let message = "The session that started this flow has expired or was revoked: \
                        sign in again";
                    return Err(AuthError::new(401, "session_not_found", message).into());
                }
                account
            }
            (None, Some(known)) => known,
            // The provider has verified the address: it is the same person.
            (None, None) => match by_email {
                Some(account) => account,
                None if settings.signup => {
                    check_email_verified(view, provider, &profile, settings)?;
                    let mut account = UserAccount::new(UserAccount::generate_id(), None, now_ms);
                    account.is_anonymous = false;
                    account.link(provider, profile.subject.clone(), profile.data.clone(), now_ms);
                    account.merge_user_metadata(&profile.data)?;
                    if let Some(email) = email {
                        (account.email, account.email_confirmed_ms) = (Some(email), Some(now_ms));
                    }
                    let write = write.put(&SECRETS, &account.id, &UserSecrets::default())?;
                    return Ok((account, write, AccountOrigin::New));
                }
                None => {
                    return Err(AuthError::new(
                        422,
                        "signup_disabled",
                        "Signups not allowed for this instance",
                    )
                    .into());
                }
            },
        };
        if account.is_banned(now_ms) {
            return Err(AuthError::new(403, "user_banned", "User is banned").into());
        }
        let mut account = account;
        let is_first = account.email_confirmed_ms.is_none();
        if is_first && account.phone_confirmed_ms.is_none() {
            check_email_verified(view, provider, &profile, settings)?;
        }
        if account.is_anonymous {
            if holder.is_some_and(|holder| holder != account.id) {
                let message = "A user with this email address has already been registered";
                return Err(AuthError::new(422, "email_exists", message).into());
            }
            let mut secrets = secrets_of(view, &account.id)?;
            let unchanged = secrets.unchanged();
            account.become_permanent(&mut secrets, email.clone(), &profile.data, now_ms);
            write = write.put(&SECRETS, &account.id, &secrets)?.when(unchanged);
            write = self.forget_networks(&account.id, write)?;
        }
        let key = identity_key(provider, &profile.subject);
        if email.is_some() && email == account.email && !account.has_proved_email() {
            // The owner takes the account over from whoever could give the address without proof.
            // Also by a link that somebody else began: the owner may have been sent there.
            if !account.identity_keys.contains(&key) {
                let mut secrets = secrets_of(view, &account.id)?;
                let unchanged = secrets.unchanged();
                secrets.one_time.clear();
                if account.email_unproven {
                    account.take_over(&mut secrets);
                    write = self.forget_networks(&account.id, write)?;
                    let (id, detail) = (&account.id, json!({ "provider": provider }));
                    write =
                        with_audit_entry(write, &self.caller, "account_taken_over", id, detail)?;
                }
                write = write.put(&SECRETS, &account.id, &secrets)?.when(unchanged);
            }
            account.confirm_email(now_ms);
        }
        match account.identity_keys.contains(&key) {
            true => {
                let same = |one: &&mut crate::model::account::LinkedIdentity| {
                    identity_key(&one.provider, &one.id) == key
                };
                if let Some(identity) = account.identities.iter_mut().find(same) {
                    (identity.identity_data, identity.last_sign_in_ms) =
                        (profile.data.clone(), now_ms);
                }
            }
            false => {
                if link_to.is_some() {
                    let (id, detail) = (&account.id, json!({ "provider": provider }));
                    write = with_audit_entry(write, &self.caller, "identity_linked", id, detail)?;
                }
                account.link(provider, profile.subject, profile.data, now_ms);
            }
        }
        if is_first {
            write = with_welcome(write, &account, (view, settings, now_ms))?;
        }
        let unchanged = Condition::IfRevision(account.revision);
        let write = write.put(&USERS, &account.id, &account)?.when(unchanged);
        Ok((account, write, AccountOrigin::Known))
    }

    /// `grant_type=id_token`: an app on a phone has signed in with the provider by itself. With
    /// `is_linked` the user who asks can sign in by that provider from now on.
    pub(crate) async fn with_id_token(
        &self,
        provider: &str,
        token: &str,
        nonce: Option<&str>,
        is_linked: bool,
    ) -> Result<Value, AuthFailure> {
        let view = self.fresh().await?;
        let link_to = match is_linked {
            true => Some(self.linking_user(&view)?),
            false => None,
        };
        let link_to = link_to.as_ref().map(|account| (&*account.id, Some(account.session_epoch)));
        let (settings, hidden) = (AuthSettings::of(&view)?, AuthSecrets::of(&view)?);
        // The provider was given its digest.
        let nonce = nonce.map(|nonce| hex::encode(Sha256::digest(nonce)));
        let profile = EnabledProvider::of(provider, &settings, &hidden)?
            .read(token, nonce.as_deref())
            .await?;
        let (account, write, origin) =
            self.recognised(&view, provider, profile, link_to, SystemWrite::new(), &settings)?;
        self.begin(account, write, origin, "oauth", &settings).await
    }

    /// The user who asks, if this session may give the account another way to sign in.
    pub(crate) fn linking_user(&self, view: &StateView) -> Result<UserAccount, AuthFailure> {
        let (account, session) = self.signed_in(view)?;
        check_level(&account, &find_session(view, &session)?.ok_or_else(contended)?)?;
        Ok(account)
    }
}
