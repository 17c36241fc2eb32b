//! Identity providers: the authorization code flow, with OpenID Connect or an OAuth preset.

use std::time::Duration;

use percent_encoding::utf8_percent_encode;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use aerodb_api_http::percent::COMPONENT_ESCAPES;

use super::discovery::{KEPT, KEPT_FOR_NEW_KEYS, ProviderMetadata, discover};
use super::id_tokens::{IdTokenError, profile_of, verify_id_token};
use super::provider_requests::{HTTP, ask, failed};
use crate::model::apple::sign_client_secret;
use crate::model::error::{AuthError, AuthFailure};
use crate::model::provider_presets::{DOMAIN_VERIFIED_CLAIM, ProviderPreset, ProviderProtocol};
use crate::model::providers::OidcProvider;
use crate::model::settings::{AuthSecrets, AuthSettings};
use crate::model::url_query::query_of;

/// What a provider says when it finds no secret, or a wrong one.
const INVALID_CLIENT: &str = "invalid_client";
/// Parameters that belong to the sign-in itself, or would replace it. An app cannot set them.
const RESERVED: [&str; 15] = [
    "access_token",
    "apikey",
    "client_id",
    "client_secret",
    "code_challenge",
    "code_challenge_method",
    "nonce",
    "redirect_uri",
    "registration",
    "request",
    "request_uri",
    "response_mode",
    "response_type",
    "scope",
    "state",
];

/// A user's profile at a provider.
#[derive(Clone, Debug)]
pub(crate) struct ProviderProfile {
    /// The provider's id of the user. It never changes.
    pub(crate) subject: String,
    /// An address that the provider has verified.
    pub(crate) email: Option<String>,
    pub(crate) data: Map<String, Value>,
    pub(crate) grant: ProviderGrant,
}

/// Tokens with which the app may ask the provider for more.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ProviderGrant {
    #[serde(rename = "provider_token", default, skip_serializing_if = "Option::is_none")]
    pub(crate) access_token: Option<String>,
    /// For when the other one has expired. Providers give it on request only.
    #[serde(rename = "provider_refresh_token", default, skip_serializing_if = "Option::is_none")]
    pub(crate) refresh_token: Option<String>,
}

impl ProviderGrant {
    /// The tokens that there are, by their names in a session.
    pub(crate) fn named(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let tokens = [
            ("provider_token", &self.access_token),
            ("provider_refresh_token", &self.refresh_token),
        ];
        tokens.into_iter().filter_map(|(name, token)| Some((name, token.as_deref()?)))
    }
}

/// What an app wants of the provider beside a sign-in.
#[derive(Debug, Default)]
pub(crate) struct ProviderRequest {
    /// Further scopes, with blanks or commas between them.
    pub(crate) scopes: String,
    /// Parameters that are handed on, such as `prompt`, `access_type` and `login_hint`.
    pub(crate) parameters: Vec<(String, String)>,
}

impl ProviderRequest {
    fn scopes(&self) -> impl Iterator<Item = &str> {
        self.scopes.split([' ', ',']).filter(|scope| !scope.is_empty())
    }

    /// The parameters that an app may set.
    fn parameters(&self) -> impl Iterator<Item = (&str, &str)> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
        let is_free = move |name: &str| {
            name.bytes().all(is_plain)
                && !RESERVED.iter().any(|reserved| reserved.eq_ignore_ascii_case(name))
        };
        let parameters = self.parameters.iter().map(|(name, value)| (&**name, &**value));
        parameters.filter(move |(name, _)| is_free(name))
    }
}

/// The state of one sign-in that a provider needs again.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct OidcSignIn {
    pub(crate) provider: String,
    pub(crate) nonce: String,
    pub(crate) verifier: String,
}

#[derive(Deserialize)]
struct ProviderTokens {
    #[serde(default)]
    access_token: Option<String>,
    #[serde(default)]
    refresh_token: Option<String>,
    #[serde(default)]
    id_token: Option<String>,
    #[serde(default)]
    error_description: Option<String>,
    #[serde(default)]
    error: Option<String>,
}

pub(crate) fn unsupported(name: &str) -> AuthError {
    let shown: String = name.chars().take(50).collect();
    AuthError::new(
        400,
        "provider_disabled",
        format!("Unsupported provider: {shown:?} is not enabled"),
    )
}

/// A provider that is set, with its secret.
pub(crate) struct EnabledProvider<'a> {
    pub(super) name: &'a str,
    pub(super) provider: &'a OidcProvider,
    pub(super) preset: &'static ProviderPreset,
    pub(super) secret: &'a str,
    callback: String,
}

impl<'a> EnabledProvider<'a> {
    pub(crate) fn of(
        name: &'a str,
        settings: &'a AuthSettings,
        hidden: &'a AuthSecrets,
    ) -> Result<Self, AuthError> {
        let provider =
            settings.providers.get(name).filter(|provider| !provider.client_id.is_empty());
        let provider = provider.ok_or_else(|| unsupported(name))?;
        let secret = hidden.client_secrets.get(name).map_or("", String::as_str);
        let callback = format!("{}/auth/v1/callback", settings.public_url.trim_end_matches('/'));
        Ok(Self { name, provider, preset: provider.find_preset(name), secret, callback })
    }

    /// Where the browser is sent.
    pub(crate) async fn begin(
        &self,
        state: &str,
        began: &OidcSignIn,
        challenge: &str,
        wanted: &ProviderRequest,
    ) -> Result<String, AuthFailure> {
        let mut scopes: Vec<&str> = self.provider.scopes.iter().map(String::as_str).collect();
        scopes.extend_from_slice(self.preset.scopes);
        for scope in wanted.scopes() {
            if !scopes.contains(&scope) {
                scopes.push(scope);
            }
        }
        let scopes = scopes.join(" ");
        let mut own: Vec<(&str, &str)> = vec![
            ("client_id", self.provider.client_id.as_str()),
            ("redirect_uri", self.callback.as_str()),
            ("response_type", "code"),
            ("scope", scopes.as_str()),
            ("state", state),
        ];
        let endpoint = match &self.preset.protocol {
            ProviderProtocol::OAuth(api) => {
                self.provider.resolve_endpoint(self.name, api.authorize_url)
            }
            ProviderProtocol::Oidc(_) => {
                own.push(("nonce", began.nonce.as_str()));
                self.discovered(KEPT).await?.endpoints.authorization_endpoint
            }
        };
        if self.preset.has_pkce {
            own.extend([("code_challenge", challenge), ("code_challenge_method", "S256")]);
        }
        if self.preset.posts_form {
            own.push(("response_mode", "form_post"));
        }
        let all: Vec<(&str, &str)> = own.into_iter().chain(wanted.parameters()).collect();
        let query = query_of(&all);
        let sign = if endpoint.contains('?') { '&' } else { '?' };
        Ok(format!("{endpoint}{sign}{query}"))
    }

    /// The signed-in user's profile, by the code that the provider sent.
    pub(crate) async fn finish(
        &self,
        code: &str,
        began: &OidcSignIn,
    ) -> Result<ProviderProfile, AuthFailure> {
        let (endpoint, wants_basic) = match &self.preset.protocol {
            ProviderProtocol::OAuth(api) => {
                (self.provider.resolve_endpoint(self.name, api.token_url), self.preset.wants_basic)
            }
            ProviderProtocol::Oidc(_) => {
                let endpoints = self.discovered(KEPT).await?.endpoints;
                let wants_basic = endpoints.wants_basic();
                (endpoints.token_endpoint, wants_basic)
            }
        };
        let mut tokens = self.tokens(&endpoint, code, began, wants_basic).await?;
        if !wants_basic && tokens.error.as_deref() == Some(INVALID_CLIENT) {
            // It has not said how it wants the secret. The code is still good.
            tokens = self.tokens(&endpoint, code, began, true).await?;
        }
        if let Some(error) = tokens.error_description.or(tokens.error) {
            return Err(failed(self.name, error).into());
        }
        let grant = ProviderGrant {
            access_token: tokens.access_token,
            refresh_token: tokens.refresh_token,
        };
        if let ProviderProtocol::OAuth(api) = &self.preset.protocol {
            return Ok(self.fetch_profile(api, grant).await?);
        }
        let id_token =
            tokens.id_token.ok_or_else(|| failed(self.name, "the response has no id_token"))?;
        let profile = self.read(&id_token, Some(&began.nonce)).await?;
        let profile = ProviderProfile { grant, ..profile };
        if profile.email.is_some() { Ok(profile) } else { self.asked(profile).await }
    }

    /// The provider's tokens for `code`. The app shows its secret by HTTP Basic, or in the form.
    async fn tokens(
        &self,
        endpoint: &str,
        code: &str,
        began: &OidcSignIn,
        is_basic: bool,
    ) -> Result<ProviderTokens, AuthError> {
        let (client_id, secret) = (self.provider.client_id.as_str(), self.client_secret()?);
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", self.callback.as_str()),
        ];
        if self.preset.has_pkce {
            form.push(("code_verifier", began.verifier.as_str()));
        }
        let mut request = HTTP.post(endpoint).header("accept", "application/json");
        if is_basic {
            // Both are encoded before they are joined (RFC 6749, 2.3.1).
            let secret = utf8_percent_encode(&secret, COMPONENT_ESCAPES);
            request =
                request.basic_auth(utf8_percent_encode(client_id, COMPONENT_ESCAPES), Some(secret));
        } else {
            form.extend([("client_id", client_id), ("client_secret", secret.as_str())]);
        }
        ask(self.name, request.form(&form)).await
    }

    fn client_secret(&self) -> Result<String, AuthError> {
        if self.provider.team_id.is_empty() {
            return Ok(self.secret.to_owned());
        }
        sign_client_secret(self.provider, self.secret, jsonwebtoken::get_current_timestamp())
            .ok_or_else(|| failed(self.name, "client_secret is not a .p8 private key"))
    }

    /// Profile in an id token, if the provider has signed it for this app.
    pub(crate) async fn read(
        &self,
        token: &str,
        nonce: Option<&str>,
    ) -> Result<ProviderProfile, AuthFailure> {
        let clients = self.provider.other_client_ids.iter().chain([&self.provider.client_id]);
        let clients: Vec<&str> = clients.map(String::as_str).collect();
        let (issuer, known) = (self.issuer()?, self.discovered(KEPT).await?);
        let claims = match verify_id_token(token, issuer, &known, &clients, nonce) {
            // The provider may have changed its keys.
            Err(IdTokenError::UnknownKey) => {
                let renewed = self.discovered(KEPT_FOR_NEW_KEYS).await?;
                verify_id_token(token, issuer, &renewed, &clients, nonce)
            }
            other => other,
        };
        Ok(self.read_claims(claims.map_err(AuthError::from)?))
    }

    fn read_claims(&self, claims: Map<String, Value>) -> ProviderProfile {
        let is_verified = self.provider.is_email_verified(self.preset, &claims.clone().into());
        profile_of(claims, is_verified)
    }

    /// Profile from the provider's userinfo endpoint: it may tell more of the user than the id
    /// token.
    async fn asked(&self, known: ProviderProfile) -> Result<ProviderProfile, AuthFailure> {
        let (endpoint, token) = (
            self.discovered(KEPT).await?.endpoints.userinfo_endpoint,
            known.grant.access_token.clone(),
        );
        let (Some(endpoint), Some(token)) = (endpoint, token) else { return Ok(known) };
        let mut told: Map<String, Value> =
            ask(self.name, HTTP.get(endpoint).bearer_auth(token)).await?;
        // Omitting a claim here must not override what the ID token says about the address.
        if let Some(flag) = known.data.get(DOMAIN_VERIFIED_CLAIM) {
            told.insert(DOMAIN_VERIFIED_CLAIM.to_owned(), flag.clone());
        }
        if let Some(email) = known.data.get("email").filter(|email| email.is_string()) {
            if !told.get("email").is_some_and(Value::is_string) {
                told.insert("email".to_owned(), email.clone());
                told.remove("email_verified");
            }
            told.entry("email_verified").or_insert(Value::Bool(false));
        }
        let told = self.read_claims(told);
        // The answer counts only if it is about the subject of the id token.
        Ok(if told.subject == known.subject {
            ProviderProfile { grant: known.grant, ..told }
        } else {
            known
        })
    }

    /// The OIDC issuer, without a trailing slash.
    fn issuer(&self) -> Result<&str, AuthError> {
        match (&self.preset.protocol, self.provider.issuer.trim_end_matches('/')) {
            (ProviderProtocol::OAuth(_), _) => Err(AuthError::invalid(format!(
                "Sign-in with an ID token is not supported for {}: use signInWithOAuth",
                self.name
            ))),
            (ProviderProtocol::Oidc(""), "") => Err(unsupported(self.name)),
            (ProviderProtocol::Oidc(default), "") => Ok(*default),
            (ProviderProtocol::Oidc(_), configured) => Ok(configured),
        }
    }

    /// What the provider says of itself, or has said within `age_max`.
    async fn discovered(&self, age_max: Duration) -> Result<ProviderMetadata, AuthError> {
        discover(self.name, self.issuer()?, age_max).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn apps_set_only_parameters_that_leave_the_sign_in_as_it_is() {
        let given = [
            ("prompt", "consent"),
            ("access_type", "offline"),
            ("login_hint", "ada@x.example"),
            ("Redirect_Uri", "https://evil.example"),
            ("state", "other"),
            ("request_uri", "https://evil.example"),
            ("apikey", "k"),
            ("a&redirect_uri", "https://evil.example"),
        ];
        let parameters = given.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
        let wanted = ProviderRequest { scopes: " repo,gist  user ".to_owned(), parameters };
        assert_eq!(wanted.parameters().collect::<Vec<_>>(), given[..3]);
        assert_eq!(wanted.scopes().collect::<Vec<_>>(), ["repo", "gist", "user"]);
    }
}
