//! The explicit WebAuthn relying party.

use serde::{Deserialize, Serialize};

use super::redirect_urls;
use aerodb_api_http::error::Problem;

/// The origins of one relying party.
const ORIGINS_MAX: usize = 100;

/// The relying party of passkeys and security keys.
#[derive(Clone, Debug, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RelyingParty {
    /// The domain that credentials are bound to, such as `example.com`. Changing it makes existing
    /// credentials unusable.
    pub(crate) rp_id: String,
    /// The origins that may use them, such as `https://app.example.com` or
    /// `android:apk-key-hash:…`.
    pub(crate) rp_origins: Vec<String>,
    /// The name that authenticators show. Defaults to the host of `site_url`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) rp_display_name: Option<String>,
}

impl RelyingParty {
    pub(crate) fn check(&self) -> Result<(), Problem> {
        let url = redirect_urls::parse(&format!("https://{}", self.rp_id));
        if url.is_none_or(|url| url.domain() != Some(self.rp_id.as_str())) {
            let message = "expected a lowercase domain name without a scheme or port";
            return Err(Problem::parameter("/webauthn/rp_id", message));
        }
        let is_origin = |origin: &String| {
            origin.starts_with("android:apk-key-hash:")
                || !origin.contains('*')
                    && redirect_urls::parse(origin).is_some_and(|url| {
                        url.domain().is_some() && url.origin().ascii_serialization() == *origin
                    })
        };
        if !(1..=ORIGINS_MAX).contains(&self.rp_origins.len())
            || !self.rp_origins.iter().all(is_origin)
        {
            let message = format!(
                "expected 1 to {ORIGINS_MAX} origins without a path, such as https://app.example"
            );
            return Err(Problem::parameter("/webauthn/rp_origins", message));
        }
        Ok(())
    }
}
