//! Settings of users and sign-in: one document for all nodes, at `/admin/settings/auth`.

use std::collections::BTreeMap;

use aerodb_engine::StateView;
use aerodb_engine::credential::SIGN_IN_SETTINGS;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_proto as proto;
use aerodb_proto::precondition::Kind as Condition;
use aerodb_raft::ReadConsistency;
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use url::Url;

use super::account::SECRETS;
use super::error::AuthError;
use super::mail::check_server;
use super::mail_server::{with_known_password, without_password};
use super::mail_templates::MailTemplate;
use super::password::PasswordPolicy;
use super::profiles::Profiles;
use super::providers::OidcProvider;
use super::rate_limits::Limits;
use super::redirect_urls;
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Settings of services, by the service's name.
const SETTINGS: SystemCollection =
    SystemCollection { name: SIGN_IN_SETTINGS.0, indexes: &[], history_seconds: 86_400 };
const ID: &str = SIGN_IN_SETTINGS.1;
/// Where the secret ones are, beside those of users.
const SECRETS_ID: &str = "settings";
const BODY_BYTES_MAX: usize = 1 << 20;

/// Auth settings. Omitted fields use their defaults.
#[derive(Clone, Debug, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(default, deny_unknown_fields)]
#[schema(as = AuthSettings)]
pub(crate) struct AuthSettings {
    /// The app's URL. Email links redirect here unless the request specifies a URL that matches
    /// `redirect_urls`.
    pub(super) site_url: String,
    /// URLs allowed as redirect targets after sign-in. `*` matches a hostname label, a port or a
    /// path segment, and `**` matches several.
    pub(super) redirect_urls: Vec<String>,
    /// The cluster's public URL, used as the base of email links.
    pub(super) public_url: String,
    /// Whether new users can sign up.
    pub(super) signup: bool,
    /// Whether anonymous sign-ins are allowed.
    pub(super) anonymous_users: bool,
    /// Whether email addresses are confirmed automatically. They always are if no SMTP server is
    /// configured.
    pub(super) autoconfirm: bool,
    /// The password policy.
    pub(super) password: PasswordPolicy,
    /// Whether changing the password requires an emailed code when the session is more than a day
    /// old.
    pub(super) reauthentication: bool,
    /// Whether an email change must also be confirmed from the current address. Enabled by default,
    /// except in clusters whose auth settings predate this option.
    #[serde(skip_serializing_if = "is_false")]
    pub(super) secure_email_change: bool,
    /// Whether admins must use multi-factor authentication (MFA) to act as operators.
    #[serde(skip_serializing_if = "is_false")]
    pub(super) operators_need_factor: bool,
    /// Creates a profile document for each new user. Disabled if omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) profiles: Option<Profiles>,
    /// Rate limits for unauthenticated requests.
    pub(super) limits: Limits,
    /// The lifetime of an access token in seconds.
    pub(super) access_token_seconds: u64,
    /// The number of days after which an unused session expires.
    pub(super) session_idle_days: u64,
    /// The email sender, such as `App <no-reply@app.example>`.
    pub(super) mail_sender: String,
    /// Sign-in providers by name: `github` or any OpenID Connect (OIDC) provider.
    pub(super) providers: BTreeMap<String, OidcProvider>,
    /// Custom email templates: `signup`, `invite`, `magiclink`, `recovery`, `email_change`,
    /// `reauthentication`, `email_changed`, `password_changed`, `factors_changed`,
    /// `passkeys_changed`, `session_stolen` and `welcome`. The welcome email is sent only if its
    /// template is set.
    pub(super) templates: BTreeMap<String, MailTemplate>,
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
            password: PasswordPolicy::default(),
            reauthentication: false,
            secure_email_change: false,
            operators_need_factor: false,
            profiles: None,
            limits: Limits::default(),
            access_token_seconds: 3_600,
            session_idle_days: 180,
            mail_sender: String::new(),
            providers: BTreeMap::new(),
            templates: BTreeMap::new(),
        }
    }
}

/// Secret settings.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct AuthSecrets {
    /// Client secrets, by provider.
    #[serde(default)]
    pub(super) client_secrets: BTreeMap<String, String>,
    /// With the password of the mail server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) smtp_url: Option<String>,
}

impl AuthSettings {
    /// The settings that `view` has.
    pub(super) fn of(view: &StateView) -> Result<Self, Problem> {
        Ok(stored(view)?.0)
    }

    /// How apps that show codes call this one: the host of its address.
    pub(super) fn name(&self) -> String {
        let host = self.site_url.split("//").nth(1).and_then(|rest| rest.split(['/', ':']).next());
        host.unwrap_or_default().to_owned()
    }

    /// Whether addresses are confirmed by mail.
    pub(super) fn confirms(&self, view: &StateView) -> Result<bool, Problem> {
        Ok(!self.autoconfirm && self.can_send_mail(view)?)
    }

    /// Whether there is everything that a mail needs.
    pub(super) fn can_send_mail(&self, view: &StateView) -> Result<bool, Problem> {
        Ok(!self.public_url.is_empty()
            && !self.mail_sender.is_empty()
            && AuthSecrets::of(view)?.smtp_url.is_some())
    }

    /// Where a sign-in ends: at `wanted` if that is allowed, else at the app's own address. It
    /// receives the tokens.
    pub(super) fn redirect(&self, wanted: Option<&str>) -> String {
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
    pub(super) fn account_page(&self) -> Option<String> {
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

    /// Whether one of these is set that older programs refuse to read.
    fn has_new_settings(&self) -> bool {
        self.secure_email_change
            || self.operators_need_factor
            || self.limits.has_new_limits()
            || self.password.has_new_settings()
    }

    fn check(&self) -> Result<(), AuthError> {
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
    pub(super) fn of(view: &StateView) -> Result<Self, Problem> {
        let Some(collection) = view.system_collection(SECRETS.name) else {
            return Ok(Self::default());
        };
        let found = view.get(&collection, SECRETS_ID)?;
        found.map_or(Ok(Self::default()), |found| {
            serde_json::from_slice(&found.body).map_err(Problem::internal)
        })
    }
}

/// Whether every node can read settings that came with this version.
fn knows_new_settings(view: &StateView) -> bool {
    view.feature_level() >= proto::FEATURE_LEVEL_7
}

fn is_false(value: &bool) -> bool {
    !value
}

/// The settings, and the revision of their document; 0 without one.
pub(super) fn stored(view: &StateView) -> Result<(AuthSettings, u64), Problem> {
    let found = match view.system_collection(SETTINGS.name) {
        Some(collection) => view.get(&collection, ID)?,
        None => None,
    };
    let Some(found) = found else {
        // Those that are there already keep what they do until somebody says otherwise.
        let secure_email_change = knows_new_settings(view);
        return Ok((AuthSettings { secure_email_change, ..AuthSettings::default() }, 0));
    };
    let mut value: Map<String, Value> =
        serde_json::from_slice(&found.body).map_err(Problem::internal)?;
    // Drops members that all documents have.
    value.retain(|name, _| name != "id" && !name.starts_with('_'));
    Ok((serde_json::from_value(value.into()).map_err(Problem::internal)?, found.revision))
}

/// Retrieves the auth settings.
#[utoipa::path(
    get, path = "/admin/settings/auth", tag = "admin", operation_id = "readAuthSettings",
    responses((status = 200, description = "The settings, without secrets", body = AuthSettings), ProblemResponses)
)]
pub(crate) async fn show(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> Result<Response, Problem> {
    QueryParams::parse(request.uri().query())?.finish()?;
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    shown(&view)
}

/// Updates the auth settings with a JSON merge patch. `smtp_url` sets the SMTP server, such as
/// `smtps://user:password@host`; use `keep:` to capture emails at `/admin/mails` instead. Responses
/// return it as `mail_server`, without the password. A URL with the same user and host but no
/// password keeps the stored password. A provider's `client_secret` is never returned.
#[utoipa::path(
    patch, path = "/admin/settings/auth", tag = "admin", operation_id = "changeAuthSettings", request_body = AuthSettings,
    responses((status = 200, description = "The settings, without secrets", body = AuthSettings), ProblemResponses)
)]
pub(crate) async fn change(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    QueryParams::parse(parts.uri.query())?.finish()?;
    let body = body::read_body(&state, &parts.headers, body, BODY_BYTES_MAX).await?;
    let refused = |message: String| Problem::new(Code::InvalidParameter, message);
    let mut patch: Map<String, Value> = serde_json::from_slice(&body.bytes)
        .map_err(|error| refused(format!("invalid settings: expected a JSON object: {error}")))?;
    let names: Vec<String> = patch.keys().cloned().collect();
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let (settings, revision) = stored(&view)?;
    let mut secrets = AuthSecrets::of(&view)?;
    if let Some(url) = patch.remove("smtp_url") {
        let url = url.as_str().filter(|url| !url.is_empty());
        secrets.smtp_url = url.map(|url| with_known_password(url, secrets.smtp_url.as_deref()));
    }
    for (name, provider) in
        patch.get_mut("providers").and_then(Value::as_object_mut).into_iter().flatten()
    {
        match provider.as_object_mut().map(|provider| provider.remove("client_secret")) {
            Some(Some(Value::String(secret))) => {
                drop(secrets.client_secrets.insert(name.clone(), secret))
            }
            Some(None) => {}
            _ => drop(secrets.client_secrets.remove(name)),
        }
    }
    if patch.get("secure_email_change") == Some(&Value::Null) {
        // The default of a new cluster, whatever this one began with.
        patch.insert("secure_email_change".to_owned(), knows_new_settings(&view).into());
    }
    let mut changed = serde_json::to_value(&settings).map_err(Problem::internal)?;
    merge(&mut changed, patch.into());
    let changed: AuthSettings =
        serde_json::from_value(changed).map_err(|error| refused(error.to_string()))?;
    let has_collection = |name: &str| view.collection(name).is_some();
    check(&view, &changed, &secrets, &has_collection)?;
    let write = put(SystemWrite::new(), revision, &changed, &secrets)?;
    state
        .write_as_service(
            with_audit_entry(write, &caller, "settings_changed", ID, names.into())?,
            Some(&caller),
        )
        .await?;
    shown(&state.read(&caller, ReadConsistency::Linearizable).await?.0)
}

/// Refuses settings that cannot work. `has_collection` tells which collections are there.
pub(super) fn check(
    view: &StateView,
    changed: &AuthSettings,
    secrets: &AuthSecrets,
    has_collection: &dyn Fn(&str) -> bool,
) -> Result<(), Problem> {
    if !knows_new_settings(view) && changed.has_new_settings() {
        let detail = aerodb_engine::levels::check(
            view.feature_level(),
            proto::FEATURE_LEVEL_7,
            "This setting",
        );
        return Err(Problem::new(Code::UpgradeUnfinished, detail.err().unwrap_or_default()));
    }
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

/// `write` with the settings in the place of those of `revision`.
pub(super) fn put(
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

fn shown(view: &StateView) -> Result<Response, Problem> {
    let settings = AuthSettings::of(view)?;
    let mut value = serde_json::to_value(&settings).map_err(Problem::internal)?;
    value["sends_mail"] = settings.can_send_mail(view)?.into();
    value["mail_server"] = AuthSecrets::of(view)?.smtp_url.as_deref().map(without_password).into();
    serialized(StatusCode::OK, &value)
}

/// A merge patch (RFC 7396). Null restores the default.
fn merge(into: &mut Value, patch: Value) {
    match (into, patch) {
        (Value::Object(into), Value::Object(patch)) => {
            for (name, value) in patch {
                match value.is_null() {
                    true => drop(into.remove(&name)),
                    false => merge(into.entry(name).or_insert(Value::Null), value),
                }
            }
        }
        (into, patch) => *into = patch,
    }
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
