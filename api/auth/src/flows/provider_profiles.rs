//! Reads a user's profile from the API of a plain OAuth 2.0 provider, as its preset describes.

use ring::hmac;
use serde_json::{Value, json};

use super::provider_requests::{HTTP, ask, failed};
use super::providers::{EnabledProvider, ProviderGrant, ProviderProfile};
use crate::model::account::fill;
use crate::model::error::AuthError;
use crate::model::provider_presets::{AvatarSource, ClientProof, EmailSource, OAuthApi};

fn read_text<'a>(value: &'a Value, pointer: &str) -> Option<&'a str> {
    value.pointer(pointer)?.as_str().filter(|text| !text.is_empty())
}

impl EnabledProvider<'_> {
    /// The profile of the user that `grant` was issued for.
    pub(super) async fn fetch_profile(
        &self,
        api: &OAuthApi,
        grant: ProviderGrant,
    ) -> Result<ProviderProfile, AuthError> {
        let token = grant.access_token.as_deref();
        let token = token.ok_or_else(|| failed(self.name, "the response has no access_token"))?;
        let user = self.call_api(api, api.user_url, token).await?;
        let number = user.pointer(api.subject).and_then(Value::as_u64).map(|id| id.to_string());
        let subject = read_text(&user, api.subject).map(str::to_owned).or(number);
        let subject = subject.ok_or_else(|| failed(self.name, "the response has no user ID"))?;
        // `entry` has the address and the fields that say whether it is verified.
        let (entry, pointer) = match api.email {
            EmailSource::Profile(pointer) => (user.clone(), pointer),
            EmailSource::List { url, items, primary } => {
                let list = self.call_api(api, url, token).await?;
                let list = list.pointer(items).and_then(Value::as_array);
                let list = list.ok_or_else(|| failed(self.name, "it returned no email list"))?;
                let entry = list.iter().find(|entry| entry[primary] == true);
                (entry.cloned().unwrap_or_default(), "/email")
            }
        };
        let email = read_text(&entry, pointer);
        let verified = email.filter(|_| self.provider.is_email_verified(self.preset, &entry));
        let user_name = api.user_name.and_then(|pointer| read_text(&user, pointer));
        let name = read_text(&user, api.name);
        let avatar = match api.avatar {
            AvatarSource::Url(pointer) => read_text(&user, pointer).map(str::to_owned),
            AvatarSource::Hash { base, hash } => {
                read_text(&user, hash).map(|hash| format!("{base}/{subject}/{hash}.png"))
            }
        };
        let fields = json!({
            "sub": subject, "provider_id": subject, "email": email,
            "email_verified": verified.is_some(), "name": name, "full_name": name,
            "user_name": user_name, "preferred_username": user_name,
            "avatar_url": avatar, "picture": avatar,
        });
        let mut data = serde_json::Map::new();
        if let Some(fields) = fields.as_object() {
            fill(&mut data, fields);
        }
        Ok(ProviderProfile { subject, email: verified.map(str::to_owned), data, grant })
    }

    async fn call_api(&self, api: &OAuthApi, url: &str, token: &str) -> Result<Value, AuthError> {
        let request = HTTP.get(self.provider.resolve_endpoint(self.name, url)).bearer_auth(token);
        let request = match api.client_proof {
            ClientProof::None => request,
            ClientProof::IdHeader => request.header("client-id", &self.provider.client_id),
            ClientProof::SecretHmac => {
                let key = hmac::Key::new(hmac::HMAC_SHA256, self.secret.as_bytes());
                let tag = hmac::sign(&key, token.as_bytes());
                let proof = hex::encode(tag);
                request.query(&[("appsecret_proof", proof)])
            }
        };
        ask(self.name, request).await
    }
}
