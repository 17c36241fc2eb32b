//! OpenID Connect providers that differ from most.

use std::collections::HashMap;

use aerodb_api_core::caller::KeySet;
use axum::extract::Form;
use axum::routing::{get, post};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;
use serde_json::json;
use tokio::net::TcpListener;

use super::*;

/// A provider that takes an app's secret by HTTP Basic only.
struct TestProvider {
    issuer: String,
    /// It signs with them.
    keys: Arc<Mutex<Arc<KeySet>>>,
}

impl TestProvider {
    /// It says of itself what is in `metadata`, and of its user what is in `claims`.
    async fn start(metadata: Value, claims: Value) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = format!("http://{}", listener.local_addr().unwrap());
        let keys = Arc::new(Mutex::new(Arc::new(KeySet::generate_unstored().unwrap())));
        let mut discovery = json!({
            "issuer": issuer, "authorization_endpoint": format!("{issuer}/authorize"),
            "token_endpoint": format!("{issuer}/token"), "jwks_uri": format!("{issuer}/keys"),
        });
        discovery.as_object_mut().unwrap().extend(metadata.as_object().unwrap().clone());
        let (named, signing) = (issuer.clone(), keys.clone());
        let token = move |headers: HeaderMap, Form(form): Form<HashMap<String, String>>| async move {
            let secret = format!("Basic {}", STANDARD.encode("my%20app:hush%3A%2B"));
            if headers.get("authorization").is_none_or(|sent| *sent != *secret) {
                let refused = json!({ "error": "invalid_client" });
                return (StatusCode::UNAUTHORIZED, axum::Json(refused));
            }
            let now_ms = aerodb_api_http::clock::now_ms();
            let mut all = json!({
                "iss": named, "aud": "my app", "sub": "42", "exp": now_ms / 1_000 + 60,
                "nonce": form["code"], "email": "ada@x.example", "email_verified": true,
            });
            all.as_object_mut().unwrap().extend(claims.as_object().unwrap().clone());
            let id_token = signing.lock().sign(&all, now_ms).unwrap();
            (StatusCode::OK, axum::Json(json!({ "access_token": "theirs", "id_token": id_token })))
        };
        let published = keys.clone();
        let routes = Router::new()
            .route(
                "/.well-known/openid-configuration",
                get(move || async move { axum::Json(discovery) }),
            )
            .route("/keys", get(move || async move { axum::Json(published.lock().to_jwks()) }))
            .route("/token", post(token));
        tokio::spawn(async move { axum::serve(listener, routes).await });
        Self { issuer, keys }
    }
}

impl TestApi {
    /// A node whose users sign in with `provider`.
    async fn with_provider(provider: &TestProvider) -> Self {
        let api = Self::start().await;
        let company =
            json!({ "issuer": provider.issuer, "client_id": "my app", "client_secret": "hush:+" });
        let settings =
            json!({ "public_url": "https://db.example", "providers": { "company": company } });
        api.done("PATCH", "/admin/settings/auth", Some(KEY), &settings).await;
        api
    }

    /// The user who signs in with the provider.
    async fn user_of_provider(&self) -> Value {
        let path = "/auth/v1/authorize?provider=company&skip_http_redirect=true";
        let begun = self.done("GET", path, None, &json!({})).await;
        self.user_in(&self.sign_in_there(&begun).await).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn provider_gets_the_secret_by_http_basic() {
    for metadata in [
        json!({ "token_endpoint_auth_methods_supported": ["client_secret_basic"] }),
        // It does not say how, and refuses the other way.
        json!({}),
    ] {
        let provider = TestProvider::start(metadata, json!({})).await;
        let api = TestApi::with_provider(&provider).await;
        assert_eq!(api.user_of_provider().await["email"], "ada@x.example");
        api.end().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn provider_changes_its_keys() {
    let provider = TestProvider::start(json!({}), json!({})).await;
    let api = TestApi::with_provider(&provider).await;
    let user = api.user_of_provider().await;
    *provider.keys.lock() = Arc::new(KeySet::generate_unstored().unwrap());
    // The former keys are kept for a moment, because forged tokens name unknown ones, too.
    let signed_in = async {
        loop {
            let path = "/auth/v1/authorize?provider=company&skip_http_redirect=true";
            let begun = api.done("GET", path, None, &json!({})).await;
            let to = api.sign_in_there(&begun).await;
            if to.contains("access_token=") {
                return api.user_in(&to).await;
            }
            assert!(to.contains("error_code=bad_oauth_callback"), "{to}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let again = timeout(PATIENCE, signed_in).await.expect("the new keys are asked for");
    assert_eq!(again["id"], user["id"]);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn provider_tells_more_than_there_is_room_for() {
    let groups: Vec<String> = (0..2_000).map(|n| format!("group {n}")).collect();
    let claims = json!({ "name": "Ada", "groups": groups, "picture": "x".repeat(60_000) });
    let provider = TestProvider::start(json!({}), claims).await;
    let api = TestApi::with_provider(&provider).await;
    for _ in 0..2 {
        let user = api.user_of_provider().await;
        let metadata = &user["user_metadata"];
        assert_eq!((&metadata["name"], metadata.get("groups")), (&json!("Ada"), None));
        assert_eq!(user["identities"][0]["identity_data"], *metadata);
    }
    api.end().await;
}
