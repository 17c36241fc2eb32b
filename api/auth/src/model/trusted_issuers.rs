//! The settings of third-party issuers whose JWTs are accepted as access tokens.
//! `aerodb_engine::credential` reads the same fields to check audiences and roles.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_engine::StateView;
use aerodb_engine::credential::{ADMIN, SIGN_IN_SETTINGS};
use serde::{Deserialize, Serialize};
use url::{Host, Url};

use aerodb_api_http::error::Problem;

pub(crate) const ISSUERS_MAX: usize = 16;
/// The claims that can name the app: Clerk uses `azp`, and Amazon Cognito `client_id`.
const AUDIENCE_CLAIMS: [&str; 3] = ["aud", "azp", "client_id"];
const RESERVED_ROLES: [&str; 7] =
    ["", ADMIN, "anon", "postgres", "scoped", "scoped_key", "service_role"];

/// An issuer, such as Clerk, Auth0 or Firebase, whose JWTs are accepted as access tokens.
#[derive(Clone, Debug, Default, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct TrustedIssuer {
    /// The exact `iss` claim of its tokens, including any trailing slash.
    pub(crate) issuer: String,
    /// The accepted audiences. A token must name at least one.
    audiences: Vec<String>,
    /// The claim that holds the audience: `aud` (the default), `azp` or `client_id`.
    #[serde(skip_serializing_if = "Option::is_none")]
    audience_claim: Option<String>,
    /// The URL of its public keys. Defaults to the `jwks_uri` of its OIDC discovery document.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) jwks_url: Option<String>,
    /// The roles that the `role` claim can assign, besides `authenticated`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    roles: Vec<String>,
}

/// The part of the auth settings that each request with a third-party JWT reads.
#[derive(Deserialize)]
struct IssuerSettings {
    #[serde(default)]
    third_party: BTreeMap<String, TrustedIssuer>,
}

impl TrustedIssuer {
    /// The issuer whose tokens have the claim `iss`, if it is trusted.
    pub(crate) fn find(view: &StateView, iss: &str) -> Result<Option<Self>, Problem> {
        let Some(collection) = view.system_collection(SIGN_IN_SETTINGS.0) else { return Ok(None) };
        let Some(found) = view.get(&collection, SIGN_IN_SETTINGS.1)? else { return Ok(None) };
        let settings: IssuerSettings =
            serde_json::from_slice(&found.body).map_err(Problem::internal)?;
        Ok(settings.third_party.into_values().find(|trusted| trusted.issuer == iss))
    }

    fn check(&self) -> Result<(), &'static str> {
        if self.issuer.is_empty() || (self.jwks_url.is_none() && !is_secure_url(&self.issuer)) {
            return Err("issuer: expected the `iss` claim of the tokens, which must be an HTTPS \
                        URL unless jwks_url is set");
        }
        if self.jwks_url.as_deref().is_some_and(|url| !is_secure_url(url)) {
            return Err("jwks_url: expected an HTTPS URL");
        }
        if self.audiences.is_empty() || self.audiences.iter().any(String::is_empty) {
            return Err("audiences: expected at least one audience, so that tokens for other \
                        apps are rejected");
        }
        if self.audience_claim.as_deref().is_some_and(|name| !AUDIENCE_CLAIMS.contains(&name)) {
            return Err("audience_claim: expected aud, azp or client_id");
        }
        if self.roles.iter().any(|role| RESERVED_ROLES.contains(&role.as_str())) {
            return Err("roles: a third-party token cannot assign admin or another built-in role");
        }
        Ok(())
    }
}

/// Checks the `third_party` setting.
pub(crate) fn check_issuers(issuers: &BTreeMap<String, TrustedIssuer>) -> Result<(), String> {
    if issuers.len() > ISSUERS_MAX {
        return Err(format!("third_party: expected at most {ISSUERS_MAX} issuers"));
    }
    let mut seen = BTreeSet::new();
    for (name, trusted) in issuers {
        trusted.check().map_err(|message| format!("third_party.{name}.{message}"))?;
        if !seen.insert(&trusted.issuer) {
            return Err(format!(
                "third_party.{name}.issuer: another entry has this issuer; merge their audiences"
            ));
        }
    }
    Ok(())
}

/// Whether `url` uses HTTPS, or HTTP on the loopback interface.
pub(crate) fn is_secure_url(url: &str) -> bool {
    let Ok(url) = Url::parse(url) else { return false };
    let is_loopback = match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    };
    url.scheme() == "https" || (url.scheme() == "http" && is_loopback)
}
