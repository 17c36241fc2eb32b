//! Which pages may use authenticators, and the domain that their credentials belong to: WebAuthn's
//! relying party. A browser offers a credential to no page of another domain.

use http::request::Parts;
use http::{HeaderName, header};
use url::{Origin, Url};

use super::service::AuthService;
use crate::model::error::{AuthError, AuthFailure};
use crate::model::redirect_urls;
use crate::model::settings::AuthSettings;

/// The page that a request comes from, as its browser says.
#[derive(Clone, Debug, Default)]
pub(crate) struct AskingPage {
    origin: Option<String>,
    /// The address that it asks, without the scheme.
    host: String,
}

impl AskingPage {
    pub(crate) fn of(parts: &Parts) -> Self {
        let text = |name: HeaderName| parts.headers.get(name).and_then(|value| value.to_str().ok());
        let host = text(header::HOST).or(parts.uri.authority().map(|one| one.as_str()));
        Self {
            origin: text(header::ORIGIN).map(str::to_owned),
            host: host.unwrap_or_default().to_owned(),
        }
    }
}

impl AuthSettings {
    /// The domain of credentials for a page at `origin`, if it may use any. With an explicit
    /// relying party, the only other pages are the cluster's own, such as the dashboard.
    fn credential_domain(&self, origin: &str, host: &str) -> Option<String> {
        let Some(party) = &self.webauthn else { return self.derive_domain(origin, host) };
        if party.rp_origins.iter().any(|allowed| allowed == origin) {
            return Some(party.rp_id.clone());
        }
        let public = redirect_urls::parse(&self.public_url);
        let is_public = public.is_some_and(|url| url.origin().ascii_serialization() == origin);
        let is_node = origin.split_once("://").is_some_and(|(_, own)| own == host);
        // A client chooses its `Host`, so that alone must not open the app's credentials.
        let domain = self.derive_domain(origin, host)?;
        (is_public || is_node && domain != party.rp_id).then_some(domain)
    }

    /// The domain of credentials for a page at `origin`, if users sign in there. Pages below the
    /// app's own domain share its credentials. `host` is where the page sends its requests: the
    /// dashboard comes from there itself.
    fn derive_domain(&self, origin: &str, host: &str) -> Option<String> {
        let url = redirect_urls::parse(origin)?;
        let is_same = |known: &str| {
            let known = redirect_urls::parse(known).map(|known| known.origin());
            known.filter(Origin::is_tuple).is_some_and(|known| known == url.origin())
        };
        let is_allowed = origin.split_once("://").is_some_and(|(_, own)| own == host)
            || is_same(&self.site_url)
            || is_same(&self.public_url)
            || self.redirect_urls.iter().any(|one| redirect_urls::matches_origin(one, &url));
        let site = redirect_urls::parse(&self.site_url);
        let site = site.as_ref().and_then(Url::domain);
        let is_web = url.origin().is_tuple();
        let domain = match (url.domain(), site) {
            (Some(own), Some(site)) if is_within(own, site) => Some(site),
            (Some(own), _) if is_web => Some(own),
            // An app on a phone vouches for the site.
            (_, site) if !is_web => site,
            // An address in numbers has no credentials.
            _ => None,
        };
        domain.filter(|_| is_allowed).map(str::to_owned)
    }
}

fn is_within(domain: &str, site: &str) -> bool {
    let below = domain.strip_suffix(site).is_some_and(|name| name.ends_with('.'));
    domain == site || below && site.contains('.')
}

impl AuthService {
    /// The domain of credentials for a page at `origin`.
    pub(crate) fn credential_domain(
        &self,
        origin: &str,
        settings: &AuthSettings,
    ) -> Result<String, AuthError> {
        settings.credential_domain(origin, &self.page.host).ok_or_else(|| {
            let shown: String = origin.chars().take(200).collect();
            let allowed = if settings.webauthn.is_some() {
                "webauthn.rp_origins"
            } else {
                "site_url or redirect_urls"
            };
            AuthError::invalid(format!(
                "Passkeys are not available for the origin {shown:?}: it must have a \
                 domain name and match {allowed}"
            ))
        })
    }

    /// The same for the page that asks; without one, for the app's own.
    pub(crate) fn own_credential_domain(
        &self,
        settings: &AuthSettings,
    ) -> Result<String, AuthFailure> {
        if let (None, Some(party)) = (&self.page.origin, &settings.webauthn) {
            return Ok(party.rp_id.clone());
        }
        let origin = self.page.origin.as_deref().unwrap_or(&settings.site_url);
        Ok(self.credential_domain(origin, settings)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_belong_to_the_domain_of_an_allowed_page() {
        let redirect_urls =
            ["https://*.app.example/back", "http://localhost:*/**", "android:apk-key-hash:x"];
        let settings = AuthSettings {
            site_url: "https://app.example/start".into(),
            public_url: "https://db.example".into(),
            redirect_urls: redirect_urls.map(str::to_owned).to_vec(),
            ..AuthSettings::default()
        };
        for (origin, expected) in [
            ("https://app.example", Some("app.example")),
            ("https://shop.app.example", Some("app.example")),
            ("https://db.example", Some("db.example")),
            ("http://localhost:5173", Some("localhost")),
            ("android:apk-key-hash:x", Some("app.example")),
            // The dashboard of a node.
            ("https://node1.example:7401", Some("node1.example")),
            ("https://node1.example", None),
            ("http://app.example", None),
            ("https://app.example:8443", None),
            ("https://app.example.evil.example", None),
            ("https://evil.example", None),
            ("android:apk-key-hash:y", None),
            ("http://127.0.0.1:7401", None),
            ("null", None),
            ("", None),
        ] {
            let domain = settings.credential_domain(origin, "node1.example:7401");
            assert_eq!(domain.as_deref(), expected, "{origin}");
        }
        let by_number = settings.credential_domain("http://127.0.0.1:7401", "127.0.0.1:7401");
        assert_eq!(by_number, None);
    }

    #[test]
    fn explicit_relying_party_admits_only_its_origins() {
        let settings: AuthSettings = serde_json::from_value(serde_json::json!({
            "site_url": "https://www.app.example",
            "public_url": "https://db.example",
            "redirect_urls": ["https://*.app.example/**"],
            "webauthn": { "rp_id": "app.example", "rp_origins": ["https://shop.app.example"] },
        }))
        .unwrap();
        let mut party = settings.webauthn.clone().unwrap();
        assert!(party.check().is_ok());
        for (origin, host, expected) in [
            ("https://shop.app.example", "db.example", Some("app.example")),
            ("https://www.app.example", "db.example", None),
            ("https://blog.app.example", "db.example", None),
            ("https://app.example", "app.example", None),
            ("https://db.example", "db.example", Some("db.example")),
            ("https://node1.example", "node1.example", Some("node1.example")),
        ] {
            assert_eq!(settings.credential_domain(origin, host).as_deref(), expected, "{origin}");
        }
        for id in ["https://app.example", "app.example:443", "App.example", "127.0.0.1", ""] {
            id.clone_into(&mut party.rp_id);
            assert!(party.check().is_err(), "{id}");
        }
    }
}
