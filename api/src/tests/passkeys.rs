//! Passkeys and keys as second factors, with an authenticator in software.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::account_security::token_of;
use super::auth::refused;
use super::*;

const ADA: &str = "ada@x.example";
/// The app's own page, as `with_mails` names it.
const APP: &str = "https://app.example";
const NEW: &str = "/auth/v1/passkeys/registration";
const SIGN_IN: &str = "/auth/v1/passkeys/authentication";

/// An authenticator with one credential, and the browser around it. It does not count, as those
/// that share their passkeys with others.
struct TestAuthenticator {
    pair: EcdsaKeyPair,
    id: [u8; 16],
    user: Value,
}

impl TestAuthenticator {
    fn new() -> Self {
        let random = SystemRandom::new();
        let algorithm = &ECDSA_P256_SHA256_ASN1_SIGNING;
        let stored = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        let pair = EcdsaKeyPair::from_pkcs8(algorithm, stored.as_ref(), &random).unwrap();
        Self { pair, id: rand::random(), user: Value::Null }
    }

    /// What `navigator.credentials.create` returns at a page.
    fn create(&mut self, options: &Value, page: &str) -> Value {
        self.user = options["user"]["id"].clone();
        // Beside the user's presence: a new credential follows.
        let mut data = said(&options["rp"]["id"], 1 << 6);
        data.extend([0; 16]);
        data.extend([0, 16]);
        data.extend(self.id);
        // COSE: a key of two coordinates, for ES256, on P-256.
        let point: &[u8] = self.pair.public_key().as_ref();
        data.extend([0xa5, 1, 2, 3, 0x26, 0x20, 1]);
        data.extend([0x21, 0x58, 32]);
        data.extend(&point[1..33]);
        data.extend([0x22, 0x58, 32]);
        data.extend(&point[33..]);
        let length = u8::try_from(data.len()).unwrap();
        let mut attestation = b"\xa3\x63fmt\x64none\x67attStmt\xa0\x68authData\x58".to_vec();
        attestation.push(length);
        attestation.extend(data);
        let client_data = client_data("webauthn.create", options, page);
        self.sent(json!({
            "clientDataJSON": encoded(client_data),
            "attestationObject": encoded(attestation),
        }))
    }

    /// What `navigator.credentials.get` returns at a page.
    fn get(&self, options: &Value, page: &str) -> Value {
        let (data, client_data) =
            (said(&options["rpId"], 0), client_data("webauthn.get", options, page));
        let mut signed = data.clone();
        signed.extend(Sha256::digest(&client_data));
        let signature = self.pair.sign(&SystemRandom::new(), &signed).unwrap();
        self.sent(json!({
            "clientDataJSON": encoded(client_data),
            "authenticatorData": encoded(data),
            "signature": encoded(signature),
            "userHandle": self.user,
        }))
    }

    fn sent(&self, response: Value) -> Value {
        let id = encoded(self.id);
        json!({
            "id": id, "rawId": id, "type": "public-key", "clientExtensionResults": {},
            "response": response,
        })
    }
}

fn encoded(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

fn client_data(kind: &str, options: &Value, page: &str) -> String {
    json!({ "type": kind, "challenge": options["challenge"], "origin": page, "crossOrigin": false })
        .to_string()
}

/// The beginning of what authenticators say: their owner was there.
fn said(domain: &Value, flags: u8) -> Vec<u8> {
    let mut data = Sha256::digest(domain.as_str().unwrap()).to_vec();
    data.push(flags | 0b101);
    data.extend([0; 4]);
    data
}

/// The answer to a challenge that `begun` has.
fn answer(begun: &Value, credential: &Value) -> Value {
    json!({ "challenge_id": begun["challenge_id"], "credential": credential })
}

impl TestApi {
    /// A session by a passkey.
    async fn with_passkey(&self, key: &TestAuthenticator) -> Value {
        let begun = self.done("POST", &format!("{SIGN_IN}/options"), None, &json!({})).await;
        let answer = answer(&begun, &key.get(&begun["options"], APP));
        self.done("POST", &format!("{SIGN_IN}/verify"), None, &answer).await
    }

    /// Sets a factor up, or shows it: a stronger session.
    async fn with_key(&self, token: &str, factor: &str, key: &mut TestAuthenticator) -> Value {
        let path = format!("/auth/v1/factors/{factor}");
        let begun = self.done("POST", &format!("{path}/challenge"), Some(token), &json!({})).await;
        let asked = &begun["webauthn"];
        let options = &asked["credential_options"]["publicKey"];
        let credential = match asked["type"].as_str() {
            Some("create") => {
                let name = options["user"]["name"].as_str().unwrap();
                assert!(name.ends_with(" (second factor)"), "{name}");
                key.create(options, APP)
            }
            _ => key.get(options, APP),
        };
        let proof = json!({
            "challenge_id": begun["id"],
            "webauthn": { "type": asked["type"], "credential_response": credential },
        });
        let (path, proof) = (format!("{path}/verify"), proof.to_string());
        self.ask("POST", &path, Some(token), &proof).await.json()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn users_sign_in_with_passkeys() {
    let api = TestApi::with_mails(json!({})).await;
    let token = api.sign_up(ADA, "authenticated").await;
    let (ada, mut key) = (Some(&*token), TestAuthenticator::new());
    let begun = api.done("POST", &format!("{NEW}/options"), ada, &json!({})).await;
    assert_eq!(begun["options"]["rp"]["id"], "app.example");
    assert_eq!(begun["options"]["user"]["name"], ADA);
    for (page, expected) in [
        ("https://evil.example", refused(400, "validation_failed")),
        ("https://app.example.evil.example", refused(400, "validation_failed")),
    ] {
        let sent = answer(&begun, &key.create(&begun["options"], page));
        assert_eq!(api.refusal("POST", "passkeys/registration/verify", ada, &sent).await, expected);
    }
    let sent = answer(&begun, &key.create(&begun["options"], APP));
    let passkey = api.done("POST", &format!("{NEW}/verify"), ada, &sent).await;
    let again = api.refusal("POST", "passkeys/registration/verify", ada, &sent).await;
    assert_eq!(again, refused(422, "webauthn_credential_exists"));
    api.mail_to(ADA, "passkeys were changed").await;
    let begun = api.done("POST", &format!("{NEW}/options"), ada, &json!({})).await;
    assert_eq!(begun["options"]["excludeCredentials"][0]["id"], encoded(key.id));

    let session = api.with_passkey(&key).await;
    assert_eq!(session["user"]["email"], ADA);
    let one = format!("/auth/v1/passkeys/{}", passkey["id"].as_str().unwrap());
    api.done("PATCH", &one, ada, &json!({ "friendly_name": "Phone" })).await;
    let all = api.done("GET", "/auth/v1/passkeys", ada, &json!({})).await;
    assert_eq!((&all[0]["friendly_name"], &all[0]["id"]), (&"Phone".into(), &passkey["id"]));
    assert!(all[0]["last_used_at"].is_string() && all[1].is_null(), "{all}");

    // What was sent counts once, for its challenge, its page and its domain.
    let begun = api.done("POST", &format!("{SIGN_IN}/options"), None, &json!({})).await;
    let options = &begun["options"];
    let good = answer(&begun, &key.get(options, APP));
    let of_stranger = TestAuthenticator { user: key.user.clone(), ..TestAuthenticator::new() };
    let of_stranger = TestAuthenticator { id: key.id, ..of_stranger };
    let mut of_other_domain = options.clone();
    of_other_domain["rpId"] = "evil.example".into();
    let mut of_other_challenge = options.clone();
    of_other_challenge["challenge"] = encoded("others").into();
    api.done("POST", &format!("{SIGN_IN}/verify"), None, &good).await;
    let wrong = refused(400, "webauthn_verification_failed");
    for (sent, expected) in [
        (good, refused(400, "webauthn_challenge_not_found")),
        (answer(&begun, &of_stranger.get(options, APP)), wrong.clone()),
        (answer(&begun, &key.get(&of_other_domain, APP)), wrong.clone()),
        (
            answer(&begun, &key.get(&of_other_challenge, APP)),
            refused(400, "webauthn_challenge_not_found"),
        ),
        (
            answer(&begun, &key.get(options, "https://evil.example")),
            refused(400, "validation_failed"),
        ),
    ] {
        let found = api.refusal("POST", "passkeys/authentication/verify", None, &sent).await;
        assert_eq!(found, expected, "{sent}");
    }

    api.done("DELETE", &one, ada, &json!({})).await;
    let begun = api.done("POST", &format!("{SIGN_IN}/options"), None, &json!({})).await;
    let sent = answer(&begun, &key.get(&begun["options"], APP));
    let gone = api.refusal("POST", "passkeys/authentication/verify", None, &sent).await;
    assert_eq!(gone, wrong);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_second_factors_of_operators() {
    let api = TestApi::with_mails(json!({ "operators_need_factor": true })).await;
    let (weak, mut key) = (api.sign_up(ADA, "admin").await, TestAuthenticator::new());
    let refusal = api.ask("GET", "/cluster", Some(&weak), "").await;
    refusal.refused(403, "second_factor_required");
    let new = json!({ "factor_type": "webauthn", "friendly_name": "key" });
    let factor = api.done("POST", "/auth/v1/factors", Some(&weak), &new).await;
    let id = factor["id"].as_str().unwrap();
    let strong = api.with_key(&weak, id, &mut key).await;
    let strong = token_of(&strong);
    assert_eq!(api.ask("GET", "/cluster", Some(strong), "").await.status, 200);

    // A session with the password only shows the key, and adds no other one: not even where the
    // user has begun to add it.
    let ada = json!({ "email": ADA, "password": "correct horse" });
    let session = api.done("POST", "/auth/v1/token?grant_type=password", None, &ada).await;
    let weak = token_of(&session);
    let other = json!({ "factor_type": "webauthn", "friendly_name": "other" });
    let level = refused(401, "insufficient_aal");
    assert_eq!(api.refusal("POST", "factors", Some(weak), &other).await, level);
    let other = api.done("POST", "/auth/v1/factors", Some(strong), &other).await;
    let mut of_stranger = TestAuthenticator::new();
    let added = api.with_key(weak, other["id"].as_str().unwrap(), &mut of_stranger).await;
    assert_eq!(added["code"], "insufficient_aal", "{added}");
    of_stranger = TestAuthenticator { id: key.id, ..of_stranger };
    let shown = api.with_key(weak, id, &mut of_stranger).await;
    assert_eq!(shown["code"], "mfa_verification_failed", "{shown}");
    let shown = api.with_key(weak, id, &mut key).await;
    assert_eq!(api.ask("GET", "/cluster", Some(token_of(&shown)), "").await.status, 200);
    api.end().await;
}
