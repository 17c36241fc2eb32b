//! Settings of users and sign-in: one document for all nodes, at `/admin/settings/auth`.

use std::collections::BTreeMap;

use aerodb_engine::StateView;
use aerodb_engine::credential::SIGN_IN_SETTINGS;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_proto::precondition::Kind as Condition;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use url::Url;

use super::account::SECRETS;
use super::error::{AuthError, AuthFailure};
use super::hooks::{AuthHooks, HookKind};
use super::limits::Limits;
use super::mail_templates::MailTemplate;
use super::password::PasswordPolicy;
use super::profiles::Profiles;
use super::providers::OidcProvider;
use super::redirect_urls;
use super::relying_party::RelyingParty;
use super::smtp::check_server;
use super::trusted_issuers::{TrustedIssuer, check_issuers};
use aerodb_api_core::access::TypedCollection;
use aerodb_api_http::error::{Code, Problem};

/// Settings of services, by the service's name.
pub(crate) const SETTINGS: SystemCollection =
    SystemCollection { name: SIGN_IN_SETTINGS.0, indexes: &[], history_seconds: 86_400 };
pub(crate) const ID: &str = SIGN_IN_SETTINGS.1;
/// Where the secret ones are, beside those of users.
const SECRETS_ID: &str = "settings";
/// The longest session timeout: 3,660 days.
const SESSION_SECONDS_MAX: u64 = 316_224_000;

/// Auth settings. Omitted fields use their defaults.
#[derive(Clone, Debug, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(default, deny_unknown_fields)]
#[schema(as = AuthSettings)]
pub(crate) struct AuthSettings {
    /// The app's URL. Email links redirect here unless the request specifies a URL that matches
    /// `redirect_urls`.
    pub(crate) site_url: String,
    /// URLs allowed as redirect targets after sign-in. `*` matches a hostname label, a port or a
    /// path segment, and `**` matches several.
    pub(crate) redirect_urls: Vec<String>,
    /// The cluster's public URL, used as the base of email links.
    pub(crate) public_url: String,
    /// Whether new users can sign up.
    pub(crate) signup: bool,
    /// Whether anonymous sign-ins are allowed.
    pub(crate) anonymous_users: bool,
    /// Whether email addresses are confirmed automatically. Otherwise, if the cluster cannot send
    /// email, users can sign in but have no `email_confirmed_at`.
    pub(crate) autoconfirm: bool,
    /// Whether email addresses must always be confirmed. It overrides `autoconfirm`, and sign-ups
    /// fail while emails cannot be sent.
    #[serde(skip_serializing_if = "is_false")]
    pub(crate) require_email_confirmation: bool,
    /// Ignored: permanent users must always confirm a new email address.
    #[serde(skip_serializing_if = "is_false")]
    pub(crate) verify_email_change: bool,
    /// Disables sign-up and sign-in by email address. Admins can still sign in with a password.
    #[serde(skip_serializing_if = "is_false")]
    pub(crate) disable_email_sign_in: bool,
    /// Prevents users from linking and unlinking identities themselves.
    #[serde(skip_serializing_if = "is_false")]
    pub(crate) disable_manual_linking: bool,
    /// Prevents users other than admins from enrolling an MFA factor.
    #[serde(skip_serializing_if = "is_false")]
    pub(crate) disable_mfa_enrollment: bool,
    /// The password policy.
    pub(crate) password: PasswordPolicy,
    /// Whether changing the password requires an emailed code when the session is more than a day
    /// old.
    pub(crate) reauthentication: bool,
    /// Whether an email change must also be confirmed from the current address. Enabled by default,
    /// except in clusters whose auth settings predate this option.
    #[serde(skip_serializing_if = "is_false")]
    pub(crate) secure_email_change: bool,
    /// Whether admins must use multi-factor authentication (MFA) to act as operators.
    #[serde(skip_serializing_if = "is_false")]
    pub(crate) operators_need_factor: bool,
    /// Creates a profile document for each new user. Disabled if omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) profiles: Option<Profiles>,
    /// Rate limits for unauthenticated requests.
    pub(crate) limits: Limits,
    /// The lifetime of an access token in seconds.
    pub(crate) access_token_seconds: u64,
    /// The number of days after which an unused session expires.
    pub(crate) session_idle_days: u64,
    /// An inactivity timeout in seconds. It applies if it is shorter than `session_idle_days`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) session_idle_seconds: Option<u64>,
    /// The number of seconds after sign-in at which a session expires, even if it is in use.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) session_max_seconds: Option<u64>,
    /// The email sender, such as `App <no-reply@app.example>`.
    pub(crate) mail_sender: String,
    /// Sign-in providers by name: a built-in one such as `apple`, `google` or `github`, or any
    /// OpenID Connect (OIDC) provider.
    pub(crate) providers: BTreeMap<String, OidcProvider>,
    /// Issuers whose JWTs are accepted as access tokens, under names of your choice.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) third_party: BTreeMap<String, TrustedIssuer>,
    /// Custom email templates: `signup`, `invite`, `magiclink`, `recovery`, `email_change`,
    /// `email_change_current`, `reauthentication`, `email_changed`, `password_changed`,
    /// `phone_changed`, `factors_changed`, `passkeys_changed`, `session_stolen` and `welcome`. The
    /// welcome email is sent only if its template is set.
    pub(crate) templates: BTreeMap<String, MailTemplate>,
    /// SQL functions, deployed functions or URLs that take part in sign-up and sign-in.
    #[serde(skip_serializing_if = "AuthHooks::is_empty")]
    pub(crate) hooks: AuthHooks,
    /// The relying party of passkeys. If omitted, it follows from the page that uses them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) webauthn: Option<RelyingParty>,
}

impl Default for AuthSettings {
    fn default() -> Self {
        Self {
            site_url: "http://localhost:3000".to_owned(),
            redirect_urls: Vec::new(),
            public_url: String::new(),
            signup: true,
            anonymous_users: false,
            autoconfirm: false,
            require_email_confirmation: false,
            verify_email_change: false,
            disable_email_sign_in: false,
            disable_manual_linking: false,
            disable_mfa_enrollment: false,
            password: PasswordPolicy::default(),
            reauthentication: false,
            secure_email_change: false,
            operators_need_factor: false,
            profiles: None,
            limits: Limits::default(),
            access_token_seconds: 3_600,
            session_idle_days: 180,
            session_idle_seconds: None,
            session_max_seconds: None,
            mail_sender: String::new(),
            providers: BTreeMap::new(),
            third_party: BTreeMap::new(),
            templates: BTreeMap::new(),
            hooks: AuthHooks::default(),
            webauthn: None,
        }
    }
}

/// Secret settings.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct AuthSecrets {
    /// Client secrets, by provider.
    #[serde(default)]
    pub(crate) client_secrets: BTreeMap<String, String>,
    /// With the password of the mail server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) smtp_url: Option<String>,
    /// The signing secrets of hooks, by the name of the hook.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) hook_secrets: BTreeMap<String, String>,
}

impl AuthSettings {
    /// The settings that `view` has.
    pub(crate) fn of(view: &StateView) -> Result<Self, Problem> {
        Ok(stored(view)?.0)
    }

    /// How apps that show codes call this one: the host of its address.
    pub(crate) fn name(&self) -> String {
        let host = self.site_url.split("//").nth(1).and_then(|rest| rest.split(['/', ':']).next());
        host.unwrap_or_default().to_owned()
    }

    /// Whether email addresses must be confirmed. An SMTP server counts even while `public_url` is
    /// missing, so that an incomplete configuration fails sign-ups instead of accepting them.
    pub(crate) fn confirms(&self, view: &StateView) -> Result<bool, Problem> {
        let has_transport = self.hooks.has(HookKind::SendEmail) || has_smtp_server(view)?;
        Ok(self.require_email_confirmation || (!self.autoconfirm && has_transport))
    }

    /// Refuses a request that must send a link or code if nothing can deliver it.
    pub(crate) fn check_link_delivery(&self, view: &StateView) -> Result<(), AuthFailure> {
        if self.can_send_links(view)? {
            return Ok(());
        }
        let message = format!(
            "Email is not configured for this cluster: ask an operator to set {} in the auth \
             settings",
            self.list_missing_smtp_settings(view)?.join(", ")
        );
        Err(AuthError::new(422, "email_provider_disabled", message).into())
    }

    /// Enforces `disable_email_sign_in`.
    pub(crate) fn check_email_sign_in(&self) -> Result<(), AuthError> {
        if self.disable_email_sign_in {
            return Err(AuthError::new(
                422,
                "email_provider_disabled",
                "Email logins are disabled",
            ));
        }
        Ok(())
    }

    /// Enforces `disable_manual_linking`.
    pub(crate) fn check_manual_linking(&self) -> Result<(), AuthError> {
        if self.disable_manual_linking {
            let message = "Manual linking is disabled";
            return Err(AuthError::new(404, "manual_linking_disabled", message));
        }
        Ok(())
    }

    /// Whether a hook or an SMTP server delivers emails with links and codes.
    pub(crate) fn can_send_links(&self, view: &StateView) -> Result<bool, Problem> {
        Ok(self.hooks.has(HookKind::SendEmail) || self.can_send_mail(view)?)
    }

    /// Whether emails with links can be sent by SMTP.
    pub(crate) fn can_send_mail(&self, view: &StateView) -> Result<bool, Problem> {
        Ok(self.list_missing_smtp_settings(view)?.is_empty())
    }

    /// The settings that must be set before emails with links can be sent by SMTP.
    pub(crate) fn list_missing_smtp_settings(
        &self,
        view: &StateView,
    ) -> Result<Vec<&'static str>, Problem> {
        let required = [
            ("smtp_url", has_smtp_server(view)?),
            ("mail_sender", !self.mail_sender.is_empty()),
            ("public_url", !self.public_url.is_empty()),
        ];
        Ok(required.into_iter().filter(|(_, is_set)| !is_set).map(|(name, _)| name).collect())
    }

    /// Where a sign-in ends: at `wanted` if that is allowed, else at the app's own address. It
    /// receives the tokens.
    pub(crate) fn redirect(&self, wanted: Option<&str>) -> String {
        let Some(wanted) = wanted.filter(|wanted| !wanted.is_empty()) else {
            return self.site_url.clone();
        };
        let is_allowed = |url: &Url| {
            redirect_urls::is_within(&self.site_url, url)
                || self.is_account_page(url)
                || self.redirect_urls.iter().any(|allowed| redirect_urls::matches(allowed, url))
        };
        match redirect_urls::parse(wanted).filter(is_allowed) {
            Some(url) => redirect_urls::written(wanted, &url),
            None => {
                let refused: String = wanted.chars().take(200).collect();
                tracing::info!(
                    redirect_to = refused,
                    "redirect URL does not match redirect_urls; using site_url"
                );
                self.site_url.clone()
            }
        }
    }

    /// The address of the page for users that this service has itself, if the cluster knows its
    /// own.
    pub(crate) fn account_page(&self) -> Option<String> {
        let public_url = self.public_url.trim_end_matches('/');
        (!public_url.is_empty()).then(|| format!("{public_url}/auth/v1/account"))
    }

    /// Whether it is the page for users that this service has itself.
    fn is_account_page(&self, url: &Url) -> bool {
        let page = self.account_page().as_deref().and_then(redirect_urls::parse);
        page.is_some_and(|page| {
            page.origin() == url.origin() && page.path() == url.path() && url.query().is_none()
        })
    }

    fn check(&self) -> Result<(), AuthError> {
        let is_timeout = |seconds: u64| (1..=SESSION_SECONDS_MAX).contains(&seconds);
        let is_url = |text: &str| text.starts_with("https://") || text.starts_with("http://");
        let checks = [
            (is_url(&self.site_url), "site_url: expected a URL such as https://app.example"),
            (
                self.public_url.is_empty() || is_url(&self.public_url),
                "public_url: expected a URL such as https://db.example",
            ),
            (
                (60..=86_400).contains(&self.access_token_seconds),
                "access_token_seconds: expected 60 to 86400",
            ),
            (
                (1..=3_660).contains(&self.session_idle_days),
                "session_idle_days: expected 1 to 3660",
            ),
            (
                self.session_idle_seconds.is_none_or(is_timeout),
                "session_idle_seconds: expected 1 to 316224000",
            ),
            (
                self.session_max_seconds.is_none_or(is_timeout),
                "session_max_seconds: expected 1 to 316224000",
            ),
            (
                self.password.is_sound(),
                "password: min_length must be 1 to 128, and refused can list at most \
                 1000 passwords of up to 100 bytes",
            ),
            (
                self.limits.are_sound(),
                "limits: each hourly limit must be 1 to 1000000, and mail_pause_seconds \
                 must be 0 to 3600",
            ),
        ];
        let wrong = checks.into_iter().find(|(holds, _)| !holds);
        wrong.map_or(Ok(()), |(_, message)| Err(AuthError::invalid(message)))
    }
}

impl AuthSecrets {
    pub(crate) fn of(view: &StateView) -> Result<Self, Problem> {
        Ok(SECRETS.get(view, SECRETS_ID)?.unwrap_or_default())
    }
}

/// Whether `smtp_url` is set. That suffices for emails without links, because it requires a sender.
pub(crate) fn has_smtp_server(view: &StateView) -> Result<bool, Problem> {
    Ok(AuthSecrets::of(view)?.smtp_url.is_some())
}

fn is_false(value: &bool) -> bool {
    !value
}

/// The settings, and the revision of their document; 0 without one.
pub(crate) fn stored(view: &StateView) -> Result<(AuthSettings, u64), Problem> {
    let found = match view.system_collection(SETTINGS.name) {
        Some(collection) => view.get(&collection, ID)?,
        None => None,
    };
    let Some(found) = found else {
        // This default applies only until settings are stored, so stored ones keep their meaning.
        return Ok((AuthSettings { secure_email_change: true, ..AuthSettings::default() }, 0));
    };
    let mut value: Map<String, Value> =
        serde_json::from_slice(&found.body).map_err(Problem::internal)?;
    // Drops members that all documents have.
    value.retain(|name, _| name != "id" && !name.starts_with('_'));
    Ok((serde_json::from_value(value.into()).map_err(Problem::internal)?, found.revision))
}

/// Refuses settings that cannot work. `has_collection` tells which collections are there.
pub(crate) fn check(
    changed: &AuthSettings,
    secrets: &AuthSecrets,
    has_collection: &dyn Fn(&str) -> bool,
) -> Result<(), Problem> {
    check_extensions(changed, secrets)?;
    check_external_identity(changed, secrets)?;
    let checked = changed.check().and_then(|()| match &secrets.smtp_url {
        Some(url) => check_server(url, &changed.mail_sender),
        None => Ok(()),
    });
    checked.map_err(|error| Problem::new(Code::InvalidParameter, error.message().to_owned()))?;
    match changed.profiles.as_ref().filter(|profiles| !has_collection(&profiles.collection)) {
        Some(profiles) => Err(Problem::collection_not_found(&profiles.collection)
            .advising("create the profiles collection first; otherwise, every sign-up would fail")),
        None => Ok(()),
    }
}

/// Checks hooks, SMS limits and the relying party.
fn check_extensions(changed: &AuthSettings, secrets: &AuthSecrets) -> Result<(), Problem> {
    changed.hooks.check(&secrets.hook_secrets)?;
    changed.limits.sms.check()?;
    changed.webauthn.as_ref().map_or(Ok(()), RelyingParty::check)
}

/// Checks providers and third-party issuers.
fn check_external_identity(changed: &AuthSettings, secrets: &AuthSecrets) -> Result<(), Problem> {
    let invalid = |message: String| Problem::new(Code::InvalidParameter, message);
    for (name, provider) in &changed.providers {
        let secret = secrets.client_secrets.get(name).map(String::as_str);
        provider.check(name, secret).map_err(invalid)?;
    }
    check_issuers(&changed.third_party).map_err(invalid)
}

/// `write` with the settings in the place of those of `revision`.
pub(crate) fn put(
    write: SystemWrite,
    revision: u64,
    settings: &AuthSettings,
    secrets: &AuthSecrets,
) -> Result<SystemWrite, Problem> {
    let unchanged =
        if revision == 0 { Condition::IfAbsent(true) } else { Condition::IfRevision(revision) };
    let write = write.put(&SETTINGS, ID, settings)?.when(unchanged);
    Ok(write.put(&SECRETS, SECRETS_ID, secrets)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirect_urls_limit_where_a_sign_in_ends() {
        let redirect_urls = ["https://*.app.example/back", "myapp://**", "http://localhost:*/**"];
        let settings = AuthSettings {
            site_url: "https://app.example".into(),
            redirect_urls: redirect_urls.map(str::to_owned).to_vec(),
            ..AuthSettings::default()
        };
        for (wanted, is_allowed) in [
            ("https://app.example/welcome?a=1", true),
            ("https://app.example.evil.example/", false),
            ("https://app.example@evil.example/", false),
            ("https://preview-7.app.example/back", true),
            ("https://preview-7.app.example/other", false),
            ("https://evil.example/.app.example/back", false),
            ("https://a.b.app.example/back", false),
            ("myapp://anything/at/all", true),
            ("http://localhost:5173/auth", true),
            ("http://localhost:5173", true),
            ("http://localhost:5173@evil.example", false),
            ("http://localhost:1@evil.example/x", false),
            ("javascript:alert(1)", false),
            ("", false),
        ] {
            let expected = if is_allowed { wanted } else { "https://app.example" };
            assert_eq!(settings.redirect(Some(wanted)), expected, "{wanted}");
        }
        assert_eq!(settings.redirect(None), "https://app.example");
        let settings = AuthSettings { public_url: "https://db.example/".into(), ..settings };
        let page = "https://db.example/auth/v1/account";
        assert_eq!(settings.redirect(Some(page)), page);
        assert_ne!(
            settings.redirect(Some("https://db.example/rest/v1/x")),
            "https://db.example/rest/v1/x"
        );
    }
}
