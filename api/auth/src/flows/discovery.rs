//! What OpenID Connect providers say of themselves: where they are asked for what, and the keys
//! that they sign with.

use std::collections::HashMap;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use jsonwebtoken::jwk::JwkSet;
use parking_lot::Mutex;
use serde::Deserialize;

use super::provider_requests::{HTTP, ask, failed};
use crate::model::error::AuthError;
use crate::model::provider_presets::APPLE_ISSUER;
use aerodb_api_http::panics;

/// For how long a discovery document and its keys are kept.
pub(crate) const KEPT: Duration = Duration::from_secs(600);
/// How old they may be when a token names another key. Forged tokens do so, too.
pub(crate) const KEPT_FOR_NEW_KEYS: Duration = Duration::from_secs(2);

/// Other names under which an issuer signs.
const ISSUER_ALIASES: [(&str, &str); 2] = [
    (APPLE_ISSUER, "https://account.apple.com"),
    ("https://accounts.google.com", "accounts.google.com"),
];
/// Microsoft's tenant of personal accounts.
const CONSUMER_TENANT: &str = "9188040d-6c67-4c5b-b112-36a304b66dad";

/// Whether `claimed` names the `configured` issuer. Microsoft's multi-tenant endpoints issue tokens
/// in the name of the user's `tenant`.
pub(crate) fn is_same_issuer(configured: &str, claimed: &str, tenant: Option<&str>) -> bool {
    let claimed = claimed.trim_end_matches('/');
    if claimed == configured || ISSUER_ALIASES.contains(&(configured, claimed)) {
        return true;
    }
    let split = configured.strip_suffix("/v2.0").and_then(|rest| rest.rsplit_once('/'));
    let (base, tenant) = match (split, tenant) {
        (Some((base, "consumers")), _) => (base, CONSUMER_TENANT),
        (Some((base, "common")), Some(tenant)) => (base, tenant),
        (Some((base, "organizations")), Some(id)) if id != CONSUMER_TENANT => (base, id),
        _ => return false,
    };
    claimed == format!("{base}/{tenant}/v2.0")
}

/// Where a provider is asked for what.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct ProviderEndpoints {
    issuer: String,
    pub(crate) authorization_endpoint: String,
    pub(crate) token_endpoint: String,
    jwks_uri: String,
    #[serde(default)]
    pub(crate) userinfo_endpoint: Option<String>,
    /// How an app shows its secret to `token_endpoint`; many providers do not say.
    #[serde(default)]
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

impl ProviderEndpoints {
    /// Whether the provider takes an app's secret only by HTTP Basic.
    pub(crate) fn wants_basic(&self) -> bool {
        let methods = self.token_endpoint_auth_methods_supported.as_deref().unwrap_or_default();
        let has = |wanted: &str| methods.iter().any(|method| method == wanted);
        has("client_secret_basic") && !has("client_secret_post")
    }
}

/// A provider's endpoints, and the keys that it signs with.
#[derive(Clone, Debug)]
pub(crate) struct ProviderMetadata {
    pub(crate) endpoints: ProviderEndpoints,
    pub(crate) keys: JwkSet,
}

type SharedMetadata = Shared<BoxFuture<'static, Result<ProviderMetadata, AuthError>>>;

/// What a provider has answered, or is about to: requests at the same time ask once.
struct ProviderAnswer {
    asked: Instant,
    metadata: SharedMetadata,
}

impl ProviderAnswer {
    fn is_good(&self, age_max: Duration) -> bool {
        self.asked.elapsed() < age_max && !matches!(self.metadata.peek(), Some(Err(_)))
    }
}

/// The last answer of each provider, by its issuer.
static ANSWERS: LazyLock<Mutex<HashMap<String, ProviderAnswer>>> = LazyLock::new(Mutex::default);

/// What the provider `name` at `issuer` says of itself, or has said within `age_max`.
pub(crate) async fn discover(
    name: &str,
    issuer: &str,
    age_max: Duration,
) -> Result<ProviderMetadata, AuthError> {
    let metadata = {
        let mut answers = ANSWERS.lock();
        match answers.get(issuer).filter(|answer| answer.is_good(age_max)) {
            Some(answer) => answer.metadata.clone(),
            None => {
                let metadata = metadata_of(name.to_owned(), issuer.to_owned());
                let answer = ProviderAnswer { asked: Instant::now(), metadata: metadata.clone() };
                answers.insert(issuer.to_owned(), answer);
                metadata
            }
        }
    };
    metadata.await
}

/// Asks a provider. That comes to its end even if no request waits for it any more.
fn metadata_of(name: String, issuer: String) -> SharedMetadata {
    let asking = panics::spawn(ask_provider(name.clone(), issuer));
    let metadata = asking.map(move |metadata| match metadata {
        Ok(metadata) => metadata,
        Err(error) => Err(failed(&name, error)),
    });
    metadata.boxed().shared()
}

async fn ask_provider(name: String, issuer: String) -> Result<ProviderMetadata, AuthError> {
    let address = format!("{issuer}/.well-known/openid-configuration");
    let endpoints: ProviderEndpoints = ask(&name, HTTP.get(address)).await?;
    if !is_same_issuer(&issuer, &endpoints.issuer, Some("{tenantid}")) {
        let what = format!(
            "the discovery document has issuer {:?}, expected {issuer:?}",
            endpoints.issuer
        );
        return Err(failed(&name, what));
    }
    let keys: JwkSet = ask(&name, HTTP.get(&endpoints.jwks_uri)).await?;
    Ok(ProviderMetadata { endpoints, keys })
}
