//! JWTs of third-party issuers. The service that manages issuers installs their verifier, which
//! then applies to every route.

use std::sync::OnceLock;

use futures::future::BoxFuture;

use crate::state::ApiState;
use aerodb_api_http::error::Problem;

/// A third-party JWT with a valid signature that has not expired. Its audience and subject are
/// checked when the caller is identified.
pub struct ThirdPartyToken {
    /// The claims, as a JSON object.
    pub claims: String,
    /// The expiry time, in milliseconds since the Unix epoch.
    pub until_ms: u64,
}

/// Verifies a JWT. Returns `None` if this node's state does not list its issuer.
pub type ThirdPartyVerifier =
    fn(ApiState, String) -> BoxFuture<'static, Result<Option<ThirdPartyToken>, Problem>>;

#[derive(Default)]
struct InstalledVerifier(OnceLock<ThirdPartyVerifier>);

impl ApiState {
    /// Installs the verifier of third-party JWTs. Until then, they are all rejected.
    pub fn install_third_party_verifier(&self, verifier: ThirdPartyVerifier) {
        self.service::<InstalledVerifier>().0.get_or_init(|| verifier);
    }

    pub(crate) async fn verify_third_party(
        &self,
        token: &str,
    ) -> Result<Option<ThirdPartyToken>, Problem> {
        let verifier = self.service::<InstalledVerifier>().0.get().copied();
        match verifier {
            Some(verify) => verify(self.clone(), token.to_owned()).await,
            None => Ok(None),
        }
    }
}
