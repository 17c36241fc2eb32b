//! Each built-in provider, against a mock with its paths, client authentication and profile format.

use std::collections::HashMap;

use aerodb_api_core::caller::KeySet;
use axum::extract::{Form, Query};
use axum::routing::{get, post};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use http::Uri;
use parking_lot::Mutex;
use ring::rand::SystemRandom;
use ring::signature::{self, EcdsaKeyPair, KeyPair, UnparsedPublicKey};
use serde_json::json;
use sha2::{Digest, Sha256};
use tokio::net::TcpListener;

use super::*;

const ADA: &str = "ada@x.example";
const SETTINGS: &str = "/admin/settings/auth";

type Parameters = HashMap<String, String>;

/// What a mock provider returns, and the requests that it has received.
#[derive(Default)]
struct MockState {
    /// Response bodies by path.
    documents: HashMap<String, Value>,
    /// The headers and the form or query of the last request to each path.
    received: HashMap<String, (HeaderMap, Parameters)>,
}

struct MockProvider {
    url: String,
    state: Arc<Mutex<MockState>>,
}

impl MockProvider {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::new(Mutex::new(MockState::default()));
        let shared = state.clone();
        let respond = move |uri: Uri, headers: HeaderMap, parameters: Parameters| {
            let mut state = shared.lock();
            state.received.insert(uri.path().to_owned(), (headers, parameters));
            state.documents.get(uri.path()).cloned().map(axum::Json).ok_or(StatusCode::NOT_FOUND)
        };
        let respond_to_form = respond.clone();
        let read = move |uri: Uri, headers: HeaderMap, query: Query<Parameters>| async move {
            respond(uri, headers, query.0)
        };
        let write = move |uri: Uri, headers: HeaderMap, form: Form<Parameters>| async move {
            respond_to_form(uri, headers, form.0)
        };
        let routes = Router::new().route("/{*path}", get(read).merge(post(write)));
        tokio::spawn(async move { axum::serve(listener, routes).await });
        Self { url, state }
    }

    fn serve(&self, path: &str, document: Value) {
        self.state.lock().documents.insert(path.to_owned(), document);
    }

    fn find_request(&self, path: &str) -> (HeaderMap, Parameters) {
        self.state.lock().received.get(path).cloned().unwrap_or_else(|| panic!("no {path}"))
    }

    /// Serves a discovery document under `path` that names `issuer`, and returns the signing keys.
    fn serve_discovery(&self, path: &str, issuer: &str) -> KeySet {
        let (keys, url) = (KeySet::generate_unstored().unwrap(), &self.url);
        let discovery = json!({
            "issuer": issuer, "authorization_endpoint": format!("{url}/authorize"),
            "token_endpoint": format!("{url}/token"), "jwks_uri": format!("{url}/keys"),
        });
        self.serve(&format!("{path}/.well-known/openid-configuration"), discovery);
        self.serve("/keys", json!(keys.to_jwks()));
        keys
    }

    fn serve_id_token(&self, keys: &KeySet, sent: &Parameters, mut claims: Value) {
        claims["aud"] = "app".into();
        claims["exp"] = (aerodb_api_http::clock::now_ms() / 1_000 + 60).into();
        claims["nonce"] = sent["nonce"].as_str().into();
        let id_token = keys.sign(&claims, 0).unwrap();
        self.serve("/token", json!({ "access_token": "theirs", "id_token": id_token }));
    }
}

async fn configure(api: &TestApi, name: &str, mut provider: Value) {
    provider["client_id"] = "app".into();
    if provider.get("client_secret").is_none() {
        provider["client_secret"] = "hush".into();
    }
    let settings = json!({ "public_url": "https://db.example", "providers": { name: provider } });
    api.done("PATCH", SETTINGS, Some(KEY), &settings).await;
}

/// Starts a sign-in, and returns the path and query that the browser is sent to.
async fn begin_sign_in(api: &TestApi, name: &str) -> (String, Parameters) {
    let path = format!("/auth/v1/authorize?provider={name}&skip_http_redirect=true");
    let begun = api.done("GET", &path, None, &json!({})).await;
    let uri: Uri = begun["url"].as_str().unwrap().parse().unwrap();
    (uri.path().to_owned(), Query::<Parameters>::try_from_uri(&uri).unwrap().0)
}

/// Returns from the provider, and returns where the browser is redirected.
async fn finish_sign_in(api: &TestApi, sent: &Parameters) -> String {
    let path = format!("/auth/v1/callback?state={}&code=granted", sent["state"]);
    api.ask("GET", &path, None, "").await.header("location").to_owned()
}

/// A plain OAuth provider.
struct OAuthCase {
    name: &'static str,
    /// The authorization, token and profile paths.
    paths: [&'static str; 3],
    scope: &'static str,
    wants_basic: bool,
    /// The profile and the email list of the user with this ID, whose address is verified or not.
    build_user: fn(u64, bool) -> (Value, Value),
    /// Whether the address counts, for an unverified and for a verified user.
    counts: [bool; 2],
}

const OAUTH_CASES: [OAuthCase; 10] = [
    OAuthCase {
        name: "bitbucket",
        paths: ["/site/oauth2/authorize", "/site/oauth2/access_token", "/2.0/user"],
        scope: "account email",
        wants_basic: true,
        build_user: |id, is_verified| {
            let email = json!({ "email": ADA, "is_primary": true, "is_confirmed": is_verified });
            (json!({ "uuid": id.to_string(), "display_name": "Ada" }), json!({ "values": [email] }))
        },
        counts: [false, true],
    },
    OAuthCase {
        name: "discord",
        paths: ["/api/oauth2/authorize", "/api/oauth2/token", "/api/users/@me"],
        scope: "identify email",
        wants_basic: false,
        build_user: |id, is_verified| {
            let id = id.to_string();
            let user =
                json!({ "id": id, "global_name": "Ada", "email": ADA, "verified": is_verified });
            (user, Value::Null)
        },
        counts: [false, true],
    },
    OAuthCase {
        name: "facebook",
        paths: ["/dialog/oauth", "/oauth/access_token", "/me"],
        scope: "email",
        wants_basic: false,
        build_user: |id, _| {
            (json!({ "id": id.to_string(), "name": "Ada", "email": ADA }), Value::Null)
        },
        counts: [false, false],
    },
    OAuthCase {
        name: "github",
        paths: ["/login/oauth/authorize", "/login/oauth/access_token", "/user"],
        scope: "user:email",
        wants_basic: false,
        build_user: |id, is_verified| {
            let other = json!({ "email": "old@x.example", "primary": false, "verified": true });
            let primary = json!({ "email": ADA, "primary": true, "verified": is_verified });
            (json!({ "id": id, "name": "Ada", "email": ADA }), json!([other, primary]))
        },
        counts: [false, true],
    },
    OAuthCase {
        name: "gitlab",
        paths: ["/oauth/authorize", "/oauth/token", "/api/v4/user"],
        scope: "read_user",
        wants_basic: false,
        build_user: |id, is_verified| {
            let at = is_verified.then_some("2024-05-23T09:05:22Z");
            (json!({ "id": id, "name": "Ada", "email": ADA, "confirmed_at": at }), Value::Null)
        },
        counts: [false, true],
    },
    OAuthCase {
        name: "kakao",
        paths: ["/oauth/authorize", "/oauth/token", "/v2/user/me"],
        scope: "account_email profile_image profile_nickname",
        wants_basic: false,
        build_user: |id, is_verified| {
            let account = json!({
                "email": ADA, "is_email_verified": true, "is_email_valid": is_verified,
                "profile": { "nickname": "Ada" },
            });
            (json!({ "id": id, "kakao_account": account }), Value::Null)
        },
        counts: [false, true],
    },
    OAuthCase {
        name: "linkedin_oidc",
        paths: ["/oauth/v2/authorization", "/oauth/v2/accessToken", "/v2/userinfo"],
        scope: "openid email profile",
        wants_basic: false,
        build_user: |id, is_verified| {
            let id = id.to_string();
            let user =
                json!({ "sub": id, "name": "Ada", "email": ADA, "email_verified": is_verified });
            (user, Value::Null)
        },
        counts: [false, true],
    },
    OAuthCase {
        name: "spotify",
        paths: ["/authorize", "/api/token", "/v1/me"],
        scope: "user-read-email",
        wants_basic: true,
        build_user: |id, _| {
            (json!({ "id": id.to_string(), "display_name": "Ada", "email": ADA }), Value::Null)
        },
        counts: [false, false],
    },
    OAuthCase {
        name: "twitch",
        paths: ["/oauth2/authorize", "/oauth2/token", "/helix/users"],
        scope: "user:read:email",
        wants_basic: false,
        build_user: |id, is_verified| {
            let email = is_verified.then_some(ADA);
            let user = json!({ "id": id.to_string(), "display_name": "Ada", "email": email });
            (json!({ "data": [user] }), Value::Null)
        },
        counts: [false, true],
    },
    OAuthCase {
        name: "x",
        paths: ["/i/oauth2/authorize", "/2/oauth2/token", "/2/users/me"],
        scope: "users.read users.email tweet.read",
        wants_basic: true,
        build_user: |id, is_verified| {
            let email = is_verified.then_some(ADA);
            let user = json!({ "id": id.to_string(), "name": "Ada", "confirmed_email": email });
            (json!({ "data": user }), Value::Null)
        },
        counts: [false, true],
    },
];

/// Checks what the provider of `case` received after the browser was sent to it with `sent`.
fn check_requests(mock: &MockProvider, case: &OAuthCase, sent: &Parameters) {
    let (name, (headers, form)) = (case.name, mock.find_request(case.paths[1]));
    assert_eq!((&*form["code"], &form["redirect_uri"]), ("granted", &sent["redirect_uri"]));
    if case.wants_basic {
        assert_eq!(headers["authorization"], format!("Basic {}", STANDARD.encode("app:hush")));
    } else {
        assert_eq!((&*form["client_id"], &*form["client_secret"]), ("app", "hush"), "{name}");
    }
    let challenge = form.get("code_verifier").map(|it| URL_SAFE_NO_PAD.encode(Sha256::digest(it)));
    assert_eq!(challenge.as_ref(), sent.get("code_challenge"), "{name}");
    assert_eq!(challenge.is_some(), ["github", "gitlab", "x"].contains(&name), "{name}");
    let (headers, query) = mock.find_request(case.paths[2]);
    assert_eq!(headers["authorization"], "Bearer theirs");
    assert_eq!(headers.get("client-id").is_some_and(|id| id == "app"), name == "twitch");
    if name == "facebook" {
        let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, b"hush");
        let tag = ring::hmac::sign(&key, b"theirs");
        let proof = hex::encode(tag);
        assert_eq!(query["appsecret_proof"], proof);
        assert!(query["fields"].contains("email"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn oauth_presets_sign_in_and_match_only_verified_emails() {
    let api = TestApi::start().await;
    let new = json!({ "email": ADA, "email_confirm": true });
    let ada = api.done("POST", "/auth/v1/admin/users", Some(KEY), &new).await["id"].clone();
    for case in &OAUTH_CASES {
        let (name, mock) = (case.name, MockProvider::start().await);
        configure(&api, name, json!({ "base_url": mock.url })).await;
        mock.serve(case.paths[1], json!({ "access_token": "theirs", "token_type": "bearer" }));
        let sign_in = async |id: u64, is_verified: bool| {
            let (user, emails) = (case.build_user)(id, is_verified);
            mock.serve(case.paths[2], user);
            mock.serve(&format!("{}/emails", case.paths[2]), emails);
            let (path, sent) = begin_sign_in(&api, name).await;
            assert_eq!((&*path, &*sent["scope"]), (case.paths[0], case.scope));
            let user = api.user_in(&finish_sign_in(&api, &sent).await).await;
            check_requests(&mock, case, &sent);
            user
        };
        for (id, is_verified, counts) in [(1, false, case.counts[0]), (2, true, case.counts[1])] {
            let user = sign_in(id, is_verified).await;
            assert_eq!((user["id"] == ada, user["email"] == ADA), (counts, counts), "{name} {id}");
            let mut identities = user["identities"].as_array().unwrap().iter();
            let data = &identities.find(|it| it["provider"] == name).unwrap()["identity_data"];
            let expected = json!([id.to_string(), "Ada", counts]);
            assert_eq!(json!([data["sub"], data["full_name"], data["email_verified"]]), expected);
        }
        if ["facebook", "discord"].contains(&name) {
            // The setting does not override a provider's statement.
            configure(&api, name, json!({ "trust_email": true })).await;
            assert_eq!(sign_in(3, false).await["id"] == ada, name == "facebook");
        }
        mock.serve(case.paths[2], json!({ "message": "401: Unauthorized" }));
        let to = finish_sign_in(&api, &begin_sign_in(&api, name).await.1).await;
        assert!(to.contains("error_code=unexpected_failure"), "{name}: {to}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn oidc_presets_check_issuer_and_email_verification() {
    let api = TestApi::start().await;
    for (name, path, published, claimed, flag) in [
        ("google", "", "", "", "email_verified"),
        ("slack_oidc", "", "", "", "email_verified"),
        ("azure", "/common/v2.0", "/{tenantid}/v2.0", "/t1/v2.0", "xms_edov"),
    ] {
        let mock = MockProvider::start().await;
        let keys = mock.serve_discovery(path, &format!("{}{published}", mock.url));
        configure(&api, name, json!({ "issuer": format!("{}{path}", mock.url) })).await;
        let sign_in = async |sub: &str, issuer_path: &str, verified: Value| {
            let sent = begin_sign_in(&api, name).await.1;
            let iss = format!("{}{issuer_path}", mock.url);
            let claims =
                json!({ "iss": iss, "tid": "t1", "sub": sub, "email": ADA, flag: verified });
            mock.serve_id_token(&keys, &sent, claims);
            finish_sign_in(&api, &sent).await
        };
        for (sub, verified) in [("1", Value::Null), ("2", json!(false)), ("3", json!(true))] {
            let user = api.user_in(&sign_in(sub, claimed, verified).await).await;
            assert_eq!(user["email"] == ADA, sub == "3", "{name} {sub}");
        }
        let to = sign_in("3", "/t2/v2.0", json!(true)).await;
        assert!(to.contains("error_code=bad_oauth_callback"), "{name}: {to}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn apple_posts_a_form_and_receives_a_signed_secret() {
    let (api, mock) = (TestApi::start().await, MockProvider::start().await);
    let (algorithm, random) = (&signature::ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
    let der = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
    let pair = EcdsaKeyPair::from_pkcs8(algorithm, der.as_ref(), &random).unwrap();
    let body = STANDARD.encode(der.as_ref());
    let p8 = format!("-----BEGIN PRIVATE KEY-----\n{body}\n-----END PRIVATE KEY-----\n");
    let keys = mock.serve_discovery("", &mock.url);
    let apple =
        json!({ "issuer": mock.url, "team_id": "TEAM", "key_id": "KEY", "client_secret": p8 });
    configure(&api, "apple", apple).await;

    // Apple sends the name only once, and its email address there is not signed.
    let first = r#"&user={"name":{"firstName":"Ada","lastName":"King"},"email":"b@x.example"}"#;
    for posted in [first, ""] {
        let sent = begin_sign_in(&api, "apple").await.1;
        assert_eq!((&*sent["response_mode"], &*sent["scope"]), ("form_post", "name email"));
        let claims =
            json!({ "iss": mock.url, "sub": "0.1", "email": ADA, "email_verified": "true" });
        mock.serve_id_token(&keys, &sent, claims);
        let headers = [
            ("content-type", "application/x-www-form-urlencoded"),
            ("origin", "https://appleid.apple.com"),
            ("sec-fetch-site", "cross-site"),
        ];
        let form = format!("state={}&code=granted{posted}", sent["state"]);
        let response = api.send(Method::POST, "/auth/v1/callback", &headers, form).await;
        assert_eq!(response.status, 303);
        let user = api.user_in(response.header("location")).await;
        let found = json!([user["email"], user["user_metadata"]["full_name"]]);
        assert_eq!(found, json!([ADA, "Ada King"]));
    }

    let form = mock.find_request("/token").1;
    let decode = |part: &str| URL_SAFE_NO_PAD.decode(part).unwrap();
    let (message, signed) = form["client_secret"].rsplit_once('.').unwrap();
    UnparsedPublicKey::new(&signature::ECDSA_P256_SHA256_FIXED, pair.public_key().as_ref())
        .verify(message.as_bytes(), &decode(signed))
        .unwrap();
    let parts: Vec<Value> =
        message.split('.').map(|part| serde_json::from_slice(&decode(part)).unwrap()).collect();
    let (head, claims) = (&parts[0], &parts[1]);
    assert_eq!(
        json!([head["alg"], head["kid"], claims["iss"], claims["sub"], claims["aud"]]),
        json!(["ES256", "KEY", "TEAM", "app", "https://appleid.apple.com"])
    );
    assert!(claims["exp"].as_u64().unwrap() * 1_000 > aerodb_api_http::clock::now_ms());
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn preset_settings_that_cannot_work_are_rejected() {
    let api = TestApi::start().await;
    for (name, provider, field) in [
        ("apple", json!({ "team_id": "T" }), "team_id"),
        ("apple", json!({ "team_id": "T", "key_id": "K", "client_secret": "no" }), "client_secret"),
        ("apple", json!({ "client_secret": "-----BEGIN PRIVATE KEY-----" }), "client_secret"),
        ("google", json!({ "base_url": "https://x.example" }), "base_url"),
        ("gitlab", json!({ "base_url": "http://x.example" }), "base_url"),
        ("azure", json!({ "trust_email": true }), "trust_email"),
        ("spotify", json!({ "trust_email": true }), "trust_email"),
    ] {
        let patch = json!({ "providers": { name: provider } }).to_string();
        let response = api.ask("PATCH", SETTINGS, Some(KEY), &patch).await;
        let detail = response.refused(400, "invalid_parameter")["detail"].to_string();
        assert!(detail.contains(&format!("providers.{name}.{field}")), "{detail}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unverified_provider_email_gets_no_session_while_confirmations_are_on() {
    const REFUSAL: &str = "provider_email_needs_verification";
    let api = TestApi::with_mails(json!({})).await;
    let overridden = json!({ "xms_edov": false, "email_verified": true });
    for (name, mut claims) in [
        ("google", json!({ "email_verified": false })),
        ("company", json!({})),
        ("azure", overridden.clone()),
        ("entra", overridden),
    ] {
        let mock = MockProvider::start().await;
        let keys = mock.serve_discovery("", &mock.url);
        configure(&api, name, json!({ "issuer": mock.url })).await;
        let exp = aerodb_api_http::clock::now_ms() / 1_000 + 600;
        let common = json!({ "iss": mock.url, "aud": "app", "exp": exp, "sub": "1", "email": ADA });
        claims.as_object_mut().unwrap().extend(common.as_object().unwrap().clone());
        let grant = json!({ "provider": name, "id_token": keys.sign(&claims, 0).unwrap() });
        let found = api.refusal("POST", "token?grant_type=id_token", None, &grant).await;
        assert_eq!(found, (422, REFUSAL.to_owned()), "{name}");
        let sent = begin_sign_in(&api, name).await.1;
        mock.serve_id_token(&keys, &sent, claims);
        let to = finish_sign_in(&api, &sent).await;
        assert!(to.contains(REFUSAL), "{name}: {to}");

        configure(&api, name, json!({ "require_verified_email": false })).await;
        let session = api.done("POST", "/auth/v1/token?grant_type=id_token", None, &grant).await;
        assert_ne!(session["user"]["email"], ADA, "{name}");
        configure(&api, name, json!({ "require_verified_email": true })).await;
        let again = api.refusal("POST", "token?grant_type=id_token", None, &grant).await;
        assert_eq!(again, found, "{name}");
    }
    api.end().await;
}
