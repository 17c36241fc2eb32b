//! The settings of an OAuth or OpenID Connect provider.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::apple::sign_client_secret;
use super::provider_presets::{
    APPLE, AZURE, DOMAIN_VERIFIED_CLAIM, EmailProof, GENERIC_OIDC, GITHUB, PRESETS, ProviderPreset,
    ProviderProtocol,
};
use super::trusted_issuers::is_secure_url;

/// The configuration of an OAuth or OIDC provider. The client secret is stored separately.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(default, deny_unknown_fields)]
#[schema(as = Provider)]
pub(crate) struct OidcProvider {
    /// The client ID issued by the provider.
    pub(crate) client_id: String,
    /// The issuer URL, without `/.well-known/openid-configuration`. Built-in providers do not need
    /// it. For `github`, it is the URL of a GitHub Enterprise Server.
    pub(crate) issuer: String,
    /// Additional scopes.
    pub(crate) scopes: Vec<String>,
    /// Additional client IDs whose ID tokens are accepted, such as those of mobile apps.
    pub(crate) other_client_ids: Vec<String>,
    /// Replaces the scheme and host in the endpoints of a built-in OAuth provider, for example for
    /// a self-managed GitLab.
    #[serde(skip_serializing_if = "String::is_empty")]
    base_url: String,
    /// Whether an email address counts as verified if the provider does not say.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    trust_email: bool,
    /// Whether an unverified email address is refused while confirmations are on. Defaults to
    /// true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) require_verified_email: Option<bool>,
    /// For `apple`: the team ID. With `key_id`, it makes `client_secret` the `.p8` private key.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) team_id: String,
    /// For `apple`: the ID of the private key.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) key_id: String,
}

impl OidcProvider {
    /// How to sign in with this provider, which is configured as `name`. An `issuer` selects OIDC
    /// even if an OAuth preset has that name, except for GitHub.
    pub(crate) fn find_preset(&self, name: &str) -> &'static ProviderPreset {
        let applies = |preset: &&ProviderPreset| {
            let is_oidc = matches!(preset.protocol, ProviderProtocol::Oidc(_));
            preset.name == name && (is_oidc || self.issuer.is_empty() || name == GITHUB)
        };
        PRESETS.iter().find(applies).unwrap_or(&GENERIC_OIDC)
    }

    /// The URL of a preset's endpoint, on a self-hosted server if one is configured.
    pub(crate) fn resolve_endpoint(&self, name: &str, url: &str) -> String {
        let rest = url.strip_prefix("https://").unwrap_or(url);
        let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
        match (self.issuer.trim_end_matches('/'), self.base_url.trim_end_matches('/')) {
            ("", "") => url.to_owned(),
            ("", base) => format!("{base}/{path}"),
            (server, _) if name == GITHUB && host.starts_with("api.") => {
                format!("{}/{path}", github_api(server))
            }
            (server, _) => format!("{server}/{path}"),
        }
    }

    /// Whether the email address in `profile` is known to belong to the user.
    pub(crate) fn is_email_verified(&self, preset: &ProviderPreset, profile: &Value) -> bool {
        let read = |pointer: &str| profile.pointer(pointer).filter(|value| !value.is_null());
        // Apple and Microsoft sometimes send flags as strings.
        let is_true = |flag: &Value| *flag == true || matches!(flag.as_str(), Some("true" | "1"));
        // Microsoft can also be configured as a generic provider, under any name.
        if profile.get(DOMAIN_VERIFIED_CLAIM).is_some_and(|flag| !is_true(flag)) {
            return false;
        }
        match preset.email_proof {
            EmailProof::Flags(flags) => {
                flags.iter().all(|flag| read(flag).map_or(self.trust_email, is_true))
            }
            EmailProof::Timestamp(pointer) => read(pointer).is_some_and(Value::is_string),
            EmailProof::Documented => true,
            EmailProof::Unstated => self.trust_email,
            EmailProof::Unchecked(flags) => flags.iter().any(|it| read(it).is_some_and(is_true)),
        }
    }

    /// Whether the provider reports on verification at all for a user with this identity `data`.
    /// Facebook never does, and Microsoft only if the app registration asks for it.
    pub(crate) fn reports_verification(&self, name: &str, data: &Map<String, Value>) -> bool {
        !matches!(self.find_preset(name).email_proof, EmailProof::Unstated)
            && (name != AZURE || data.contains_key(DOMAIN_VERIFIED_CLAIM))
    }

    /// Rejects settings that cannot work or would be ignored.
    pub(crate) fn check(&self, name: &str, secret: Option<&str>) -> Result<(), String> {
        let preset = self.find_preset(name);
        let is_oauth = matches!(preset.protocol, ProviderProtocol::OAuth(_));
        let signs_secret = !self.team_id.is_empty();
        // A project diff has the placeholder of a secret that was not supplied.
        let secret = secret.filter(|secret| name == APPLE && !secret.starts_with('$'));
        let checks = [
            (
                self.base_url.is_empty() || (is_oauth && self.issuer.is_empty()),
                "base_url: applies only to built-in OAuth providers without an issuer",
            ),
            (
                self.base_url.is_empty() || is_secure_url(&self.base_url),
                "base_url: expected an HTTPS URL",
            ),
            (
                !self.trust_email || !matches!(preset.email_proof, EmailProof::Unchecked(_)),
                "trust_email: users of this provider can enter any email address, which would \
                 let them take over accounts",
            ),
            (
                signs_secret != self.key_id.is_empty() && (name == APPLE || !signs_secret),
                "team_id: set both team_id and key_id, and only for apple",
            ),
            (
                !signs_secret
                    || secret.is_none_or(|key| sign_client_secret(self, key, 0).is_some()),
                "client_secret: expected the contents of the .p8 private key file",
            ),
            (
                signs_secret || secret.is_none_or(|secret| !secret.contains("PRIVATE KEY")),
                "client_secret: a private key also needs team_id and key_id",
            ),
        ];
        match checks.into_iter().find(|(holds, _)| !holds) {
            Some((_, message)) => Err(format!("providers.{name}.{message}")),
            None => Ok(()),
        }
    }
}

/// The REST API of the GitHub at `url`: GitHub itself, `company.ghe.com` and GitHub Enterprise
/// Server each have it elsewhere.
fn github_api(url: &str) -> String {
    match url.strip_prefix("https://") {
        Some(host) if host == "github.com" || host.ends_with(".ghe.com") => {
            format!("https://api.{host}")
        }
        _ => format!("{url}/api/v3"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn github_api_url_follows_from_the_server_url() {
        for (url, api) in [
            ("https://github.com", "https://api.github.com"),
            ("https://company.ghe.com", "https://api.company.ghe.com"),
            ("https://git.company.example", "https://git.company.example/api/v3"),
        ] {
            assert_eq!(github_api(url), api);
        }
    }

    #[test]
    fn presets_use_https_and_have_unique_names() {
        assert!(PRESETS.is_sorted_by(|a, b| a.name < b.name));
        for preset in &PRESETS {
            let urls = match &preset.protocol {
                ProviderProtocol::Oidc(issuer) => vec![*issuer],
                ProviderProtocol::OAuth(api) => {
                    vec![api.authorize_url, api.token_url, api.user_url]
                }
            };
            for url in urls {
                assert!(url.starts_with("https://"), "{url}");
                assert_eq!(OidcProvider::default().resolve_endpoint(preset.name, url), url);
            }
        }
    }
}
