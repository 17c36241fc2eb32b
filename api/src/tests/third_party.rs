//! JWTs of third-party issuers, on every service.

use std::sync::atomic::AtomicU64;

use aerodb_api_core::caller::KeySet;
use aerodb_api_functions as functions;
use axum::routing::get;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures::StreamExt;
use parking_lot::Mutex;
use ring::hmac;
use serde_json::json;
use tokio::net::TcpListener;

use super::budgets::wait_until;
use super::functions::with_functions;
use super::sockets::SocketServer;
use super::*;
use crate::router::in_process;

const SUBJECT: &str = "user_2abc";
const SETTINGS: &str = "/admin/settings/auth";
const SCHEMA: &str = "
    create table notes (id text primary key, owner text default auth.jwt() ->> 'sub');
    alter table notes enable row level security;
    create policy own on notes to authenticated using (owner = auth.jwt() ->> 'sub');
    insert into notes values ('theirs', 'someone else');
    alter table notes set (aerodb.client_history = on);
    create role editor;
    grant authenticated to editor;
    grant editor to authenticator;
    create function claims() returns jsonb language sql stable as 'select auth.jwt()';
    create function uid() returns uuid language sql stable as 'select auth.uid()';
";
/// Writes a note as its caller.
const FUNCTION: &str = r#"Deno.serve(async (request) => {
  const authorization = request.headers.get("authorization");
  const response = await fetch(Deno.env.get("SUPABASE_URL") + "/rest/v1/notes", {
    method: "POST",
    headers: { "content-type": "application/json", authorization },
    body: await request.text(),
  });
  return new Response(await response.text(), { status: response.status });
})"#;

/// An issuer with a discovery document.
struct MockIssuer {
    url: String,
    signer: KeySet,
    /// The published keys. Null simulates an outage.
    jwks: Arc<Mutex<Value>>,
    fetches: Arc<AtomicU64>,
}

impl MockIssuer {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let signer = KeySet::generate_unstored().unwrap();
        let jwks = Arc::new(Mutex::new(json!(signer.to_jwks())));
        let fetches = Arc::new(AtomicU64::new(0));
        let discovery = json!({ "issuer": url, "jwks_uri": format!("{url}keys") });
        let (published, counted) = (jwks.clone(), fetches.clone());
        let serve_keys = move || async move {
            counted.fetch_add(1, Ordering::Relaxed);
            axum::Json(published.lock().clone())
        };
        let discover = move || async move { axum::Json(discovery) };
        let routes = Router::new()
            .route("/.well-known/openid-configuration", get(discover))
            .route("/keys", get(serve_keys));
        tokio::spawn(async move { axum::serve(listener, routes).await });
        Self { url, signer, jwks, fetches }
    }

    /// Valid claims, except for `changes`. Null removes a claim.
    fn build_claims(&self, changes: Value) -> Value {
        let exp = now_seconds() + 86_400;
        let mut claims = json!({
            "iss": self.url, "aud": "shop", "sub": SUBJECT, "role": "authenticated", "exp": exp,
        });
        let members = claims.as_object_mut().unwrap();
        members.extend(changes.as_object().unwrap().clone());
        members.retain(|_, value| !value.is_null());
        claims
    }

    fn sign(&self, changes: Value) -> String {
        self.signer.sign(&self.build_claims(changes), 0).unwrap()
    }

    /// A token with a published key ID whose "signature" is an HMAC under the public key.
    fn forge(&self, algorithm: &str) -> String {
        let jwk = self.jwks.lock()["keys"][0].clone();
        let parts = [json!({ "alg": algorithm, "kid": jwk["kid"] }), self.build_claims(json!({}))];
        let message = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let key = hmac::Key::new(hmac::HMAC_SHA256, jwk.to_string().as_bytes());
        format!("{message}.{}", URL_SAFE_NO_PAD.encode(hmac::sign(&key, message.as_bytes())))
    }
}

fn now_seconds() -> u64 {
    aerodb_api_http::clock::now_ms() / 1_000
}

/// The system clock, which a test can move forward.
pub(super) struct ShiftedClock {
    system: SystemClock,
    ahead_ms: AtomicU64,
}

impl Clock for ShiftedClock {
    fn now_ms(&self) -> u64 {
        self.system.now_ms() + self.ahead_ms.load(Ordering::Relaxed)
    }

    fn monotonic(&self) -> Duration {
        self.system.monotonic()
    }
}

impl ShiftedClock {
    pub(super) async fn start_api() -> (TestApi, Arc<Self>) {
        let clock = Arc::new(Self { system: SystemClock::new(), ahead_ms: AtomicU64::new(0) });
        let (options, limits) = (ApiOptions::default(), Limits::default());
        (TestApi::with_clock(options, limits, Router::new(), clock.clone()).await, clock)
    }

    /// Cluster time follows a jump only after the next comparison of clocks, so this waits for it.
    pub(super) async fn advance(&self, api: &TestApi, seconds: u64) {
        self.ahead_ms.fetch_add(seconds * 1_000, Ordering::Relaxed);
        let target_ms = self.now_ms();
        wait_until("cluster time follows", || api.state.now_ms() >= target_ms).await;
    }
}

async fn trust(api: &TestApi, issuer: &MockIssuer) {
    let trusted = json!({
        "issuer": issuer.url, "audiences": ["shop"], "roles": ["editor"],
    });
    api.done("PATCH", SETTINGS, Some(KEY), &json!({ "third_party": { "idp": trusted } })).await;
    api.load_rpc_script(SCHEMA).await;
}

async fn send_as(api: &TestApi, token: &str, request: &str, body: &str) -> TestResponse {
    let (method, path) = request.split_once(' ').unwrap();
    let bearer = format!("Bearer {token}");
    let headers = [("authorization", bearer.as_str()), ("content-type", "application/json")];
    api.send(method.parse().unwrap(), path, &headers, body.to_owned()).await
}

async fn read_status(api: &TestApi, token: &str) -> u16 {
    send_as(api, token, "GET /api/notes", "").await.status.as_u16()
}

#[tokio::test(flavor = "multi_thread")]
async fn third_party_tokens_are_verified_on_every_service() {
    let (dir, issuer) = (TempDir::new().unwrap(), MockIssuer::start().await);
    let served = SocketServer::start(with_functions(&dir)).await;
    let api = &served.api;
    functions::start(&api.state, in_process(&api.service));
    aerodb_api_core::outbox::start(api.state.clone(), functions::outbox_jobs().into());
    trust(api, &issuer).await;
    let script = [("content-type", "text/javascript")];
    assert_eq!(api.send(Method::PUT, "/admin/functions/note", &script, FUNCTION).await.status, 200);
    api.done("POST", "/storage/v1/bucket", Some(KEY), &json!({ "id": "b" })).await;
    for (collection, field) in [("_objects", "folders.0"), ("_messages", "topic")] {
        let own = json!({ "name": "own", "operation": "all", "using": { field: "$auth.uid" } });
        let path = format!("/admin/collections/{collection}/policies");
        api.done("POST", &path, Some(KEY), &own).await;
    }
    let local = api.sign_up("ann@x.example", "admin").await;
    let local_id = api.done("GET", "/auth/v1/user", Some(&local), &json!({})).await["id"].clone();
    let requests = [
        ("POST /rest/v1/notes", r#"{"id":"rest"}"#),
        ("PUT /api/notes/native", r#"{"owner":"user_2abc"}"#),
        ("GET /api/notes/native", ""),
        ("GET /rest/v1/notes", ""),
        ("POST /rest/v1/rpc/claims", "{}"),
        ("POST /storage/v1/object/b/user_2abc/a.json", "{}"),
        ("GET /storage/v1/object/b/user_2abc/a.json", ""),
        ("POST /functions/v1/note", r#"{"id":"function"}"#),
    ];
    let join = |token: &str| json!({ "config": { "private": true }, "access_token": token });
    let mut client = served.client("").await;

    let valid = issuer.sign(json!({}));
    for (request, body) in requests {
        let response = send_as(api, &valid, request, body).await;
        assert!(response.status.is_success(), "{request}: {response:?}");
    }
    let notes = send_as(api, &valid, "GET /rest/v1/notes?select=id&order=id", "").await.json();
    assert_eq!(notes, json!([{ "id": "function" }, { "id": "native" }, { "id": "rest" }]));
    for (request, body) in [
        ("PUT /api/notes/forged", r#"{"owner":"someone else"}"#),
        ("GET /admin/settings/auth", ""),
        ("GET /auth/v1/admin/users", ""),
        ("GET /auth/v1/user", ""),
        ("PUT /auth/v1/user", r#"{"password":"correct horse 2"}"#),
    ] {
        assert_eq!(send_as(api, &valid, request, body).await.status, 403, "{request}");
    }
    // Like Supabase Storage, this reports the actual status in the body.
    let upload = send_as(api, &valid, "POST /storage/v1/object/b/other/a.json", "{}").await;
    assert_eq!(upload.json()["statusCode"], "403");
    assert_eq!(client.join("other", join(&valid)).await["status"], "error");

    let bearer = format!("Bearer {valid}");
    let queued = [("authorization", bearer.as_str()), ("prefer", "respond-async")];
    let response = api.send(Method::POST, "/functions/v1/note", &queued, r#"{"id":"later"}"#).await;
    assert_eq!(response.status, 202);
    let written = async {
        while send_as(api, &valid, "GET /api/notes/later", "").await.status != 200 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(PATIENCE, written).await.expect("the queued call runs as the third-party user");

    let stranger = KeySet::generate_unstored().unwrap();
    let other = issuer.sign(json!({ "sub": "other" }));
    let (message, signature) = (valid.rsplit_once('.').unwrap().0, other.rsplit('.').next());
    for (what, token) in [
        ("issuer", issuer.sign(json!({ "iss": format!("{}other", issuer.url) }))),
        ("audience", issuer.sign(json!({ "aud": "other" }))),
        ("no audience", issuer.sign(json!({ "aud": null }))),
        ("expired", issuer.sign(json!({ "exp": now_seconds() - 60 }))),
        ("no expiry", issuer.sign(json!({ "exp": null }))),
        ("too early", issuer.sign(json!({ "nbf": now_seconds() + 600 }))),
        ("admin", issuer.sign(json!({ "role": "admin" }))),
        ("service", issuer.sign(json!({ "role": "service_role" }))),
        ("local user", issuer.sign(json!({ "sub": local_id }))),
        ("key", stranger.sign(&issuer.build_claims(json!({})), 0).unwrap()),
        ("signature", format!("{message}.{}", signature.unwrap())),
        ("HS256", issuer.forge("HS256")),
        ("RS256", issuer.forge("RS256")),
        ("none", issuer.forge("none")),
    ] {
        for (request, body) in requests {
            let response = send_as(api, &token, request, body).await;
            let is_rejected = response.status == 401 || response.json()["code"] == "InvalidJWT";
            assert!(is_rejected, "{what}, {request}: {response:?}");
        }
        assert_eq!(client.join(SUBJECT, join(&token)).await["status"], "error", "{what}");
    }

    assert_eq!(client.join(SUBJECT, join(&valid)).await["status"], "ok");
    api.done("PATCH", SETTINGS, Some(KEY), &json!({ "third_party": { "idp": null } })).await;
    assert!(client.event("phx_close").await["reason"].as_str().unwrap().contains("issuer"));
    assert_eq!(read_status(api, &valid).await, 401);
    drop(client);
    served.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_refresh_changes_offline_access_only_if_a_policy_reads_its_time() {
    let (api, issuer) = (TestApi::start().await, MockIssuer::start().await);
    trust(&api, &issuer).await;
    for (claim, is_kept) in [("org", true), ("iat", false)] {
        let sql = format!("alter policy own on notes using (owner <> auth.jwt() ->> '{claim}')");
        api.done("POST", "/admin/sql", Some(KEY), &json!({ "sql": sql })).await;
        let mut digests = Vec::new();
        for iat in [1, 2] {
            let token = issuer.sign(json!({ "org": "a", "iat": iat, "jti": iat }));
            let pulled = send_as(&api, &token, "POST /offline/v1/notes/pull", "{}").await.json();
            digests.push(pulled["access"].as_str().unwrap().to_owned());
        }
        assert_eq!(digests[0] == digests[1], is_kept, "{claim}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn third_party_claims_reach_sql() {
    let (api, issuer) = (TestApi::start().await, MockIssuer::start().await);
    trust(&api, &issuer).await;
    let call = async |function: &str, changes: Value| {
        let request = format!("POST /rest/v1/rpc/{function}");
        send_as(&api, &issuer.sign(changes), &request, "{}").await.json()
    };
    let given = json!({ "role": "editor", "o": { "id": "org_1" }, "email": "a@x.example" });
    let claims = call("claims", given).await;
    assert_eq!(
        json!([claims["sub"], claims["role"], claims["o"]["id"], claims["iss"], claims["email"]]),
        json!([SUBJECT, "editor", "org_1", issuer.url, null])
    );
    let given = json!({ "email": "a@x.example", "email_verified": true });
    let claims = call("claims", given).await;
    assert_eq!(json!([claims["role"], claims["email"]]), json!(["authenticated", "a@x.example"]));
    let given = json!({ "firebase": { "sign_in_provider": "anonymous" } });
    assert_eq!(call("claims", given).await["is_anonymous"], true);
    let uuid = "0190aaaa-bbbb-7ccc-8ddd-eeeeffff0000";
    assert_eq!(call("uid", json!({ "sub": uuid })).await, uuid);
    let error = call("uid", json!({})).await;
    assert_eq!(error["code"], "22P02");
    assert!(error["hint"].as_str().unwrap().contains("auth.jwt()"), "{error}");

    // An idempotency key belongs to the user, not to one token.
    for (sub, jti, status) in [("a", 1, 201), ("a", 2, 201), ("b", 3, 403)] {
        let bearer = format!("Bearer {}", issuer.sign(json!({ "sub": sub, "jti": jti })));
        let headers = [
            ("authorization", bearer.as_str()),
            ("content-type", "application/json"),
            ("idempotency-key", "once"),
        ];
        let note = r#"{"id":"once","owner":"a"}"#;
        let response = api.send(Method::POST, "/api/notes", &headers, note).await;
        let found = response.status.as_u16();
        // Whether a taken ID or the policy is reported first does not matter here.
        assert!(found == status || (found, status) == (409, 403), "{sub} {jti}: {response:?}");
    }

    // An RSA key at a fixed URL, next to a key that is not understood.
    let fixture: Value = serde_json::from_str(include_str!("third_party_rs256.json")).unwrap();
    *issuer.jwks.lock() = json!({ "keys": [{ "kty": "unknown" }, fixture["key"]] });
    let firebase = json!({
        "issuer": "https://securetoken.google.com/shop", "audiences": ["shop"],
        "jwks_url": format!("{}keys", issuer.url),
    });
    api.done("PATCH", SETTINGS, Some(KEY), &json!({ "third_party": { "idp": firebase } })).await;
    let token = fixture["token"].as_str().unwrap();
    // The token is valid, but has no role.
    let claims = send_as(&api, token, "POST /rest/v1/rpc/claims", "{}").await.json();
    assert_eq!(json!([claims["role"], claims["sub"]]), json!(["anon", null]));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn third_party_keys_rotate_and_outlast_an_outage() {
    let ((api, clock), issuer) = (ShiftedClock::start_api().await, MockIssuer::start().await);
    trust(&api, &issuer).await;
    let next = KeySet::generate_unstored().unwrap();
    let (old, new) = (issuer.sign(json!({})), next.sign(&issuer.build_claims(json!({})), 0));
    let new = new.unwrap();
    assert_eq!(read_status(&api, &old).await, 200);
    let began = std::time::Instant::now();
    for _ in 0..20 {
        assert_eq!(read_status(&api, &new).await, 401);
    }
    let fetches = issuer.fetches.load(Ordering::Relaxed);
    assert!(fetches <= 2 + began.elapsed().as_secs(), "{fetches} fetches for unknown keys");

    // A new key is fetched on first use, and a withdrawn one is dropped when the cache expires.
    let next_jwks = json!(next.to_jwks());
    issuer.jwks.lock()["keys"].as_array_mut().unwrap().push(next_jwks["keys"][0].clone());
    clock.advance(&api, 3).await;
    assert_eq!((read_status(&api, &new).await, read_status(&api, &old).await), (200, 200));
    *issuer.jwks.lock() = next_jwks.clone();
    clock.advance(&api, 601).await;
    assert_eq!((read_status(&api, &old).await, read_status(&api, &new).await), (401, 200));

    *issuer.jwks.lock() = Value::Null;
    clock.advance(&api, 601).await;
    assert_eq!(read_status(&api, &new).await, 200);
    clock.advance(&api, 6 * 3_600).await;
    send_as(&api, &new, "GET /api/notes", "").await.refused(503, "issuer_unavailable");
    *issuer.jwks.lock() = next_jwks;
    clock.advance(&api, 3).await;
    assert_eq!(read_status(&api, &new).await, 200);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn third_party_change_stream_ends_when_the_token_expires() {
    let ((api, clock), issuer) = (ShiftedClock::start_api().await, MockIssuer::start().await);
    trust(&api, &issuer).await;
    let bearer = format!("Bearer {}", issuer.sign(json!({ "exp": now_seconds() + 300 })));
    let headers = [("authorization", bearer.as_str()), ("accept", "text/event-stream")];
    let response = api.open(Method::GET, "/api/notes/_changes", &headers, Body::empty()).await;
    assert_eq!(response.status(), 200);
    clock.advance(&api, 400).await;
    api.write(Method::PUT, "/api/notes/too-late", json!({ "owner": SUBJECT }).to_string()).await;
    let parts = response.into_body().into_data_stream().map(|part| part.unwrap().to_vec());
    let sent = timeout(PATIENCE, parts.concat()).await.expect("the stream ends");
    assert!(!String::from_utf8_lossy(&sent).contains("too-late"));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn third_party_settings_reject_unsafe_issuers() {
    let api = TestApi::start().await;
    for (field, value) in [
        ("issuer", json!("http://idp.example")),
        ("jwks_url", json!("http://idp.example/keys")),
        ("audiences", json!([])),
        ("audience_claim", json!("iss")),
        ("roles", json!(["admin"])),
        ("roles", json!(["service_role"])),
    ] {
        let mut trusted = json!({ "issuer": "https://idp.example", "audiences": ["shop"] });
        trusted[field] = value;
        let patch = json!({ "third_party": { "idp": trusted } }).to_string();
        let response = api.ask("PATCH", SETTINGS, Some(KEY), &patch).await;
        let detail = response.refused(400, "invalid_parameter")["detail"].to_string();
        assert!(detail.contains(&format!("third_party.idp.{field}")), "{detail}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_owners_choose_user_ids_while_an_issuer_is_trusted() {
    let (api, issuer) = (TestApi::start().await, MockIssuer::start().await);
    let support = api.sign_up_operator("support").await;
    let (create, import) = ("/auth/v1/admin/users", "/auth/v1/admin/users/import");
    let earlier = json!({ "id": "earlier", "email": "earlier@x.example" });
    api.done("POST", create, Some(&support), &earlier).await;
    trust(&api, &issuer).await;
    let user = json!({ "id": "subject-1", "email": "ada@x.example" });
    let users = json!({ "users": [user] });
    for (path, body) in [(create, &user), (import, &users)] {
        let response = api.ask("POST", path, Some(&support), &body.to_string()).await;
        assert_eq!(response.status, 403, "{path}");
    }
    assert_eq!(read_status(&api, &issuer.sign(json!({ "sub": "subject-1" }))).await, 200);
    api.done("POST", create, Some(&support), &json!({ "email": "bob@x.example" })).await;
    api.done("POST", create, Some(KEY), &user).await;
    api.done("POST", import, Some(KEY), &json!({ "users": [{ "id": "subject-2" }] })).await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn third_party_tokens_need_a_listed_role() {
    let (api, issuer) = (TestApi::start().await, MockIssuer::start().await);
    api.load_rpc_script(SCHEMA).await;
    let configure = async |idp: Value| {
        api.done("PATCH", SETTINGS, Some(KEY), &json!({ "third_party": { "idp": idp } })).await;
    };
    // The effective role for each claim, or the status of the error.
    let list_roles = async || {
        let mut found = Vec::new();
        for role in [None, Some("pending"), Some("authenticated"), Some("editor")] {
            let token = issuer.sign(json!({ "role": role }));
            let response = send_as(&api, &token, "POST /rest/v1/rpc/claims", "{}").await;
            found.push(match response.status.as_u16() {
                200 => response.json()["role"].clone(),
                status => json!(status),
            });
        }
        Value::Array(found)
    };
    let strict = json!(["anon", 401, "authenticated", "editor"]);
    configure(json!({ "issuer": issuer.url, "audiences": ["shop"], "roles": ["editor"] })).await;
    assert_eq!(list_roles().await, strict);
    let note = r#"{"id":"a","owner":"user_2abc"}"#;
    let without_role = issuer.sign(json!({ "role": null }));
    let write = send_as(&api, &without_role, "POST /rest/v1/notes", note).await;
    assert!(write.status.is_client_error(), "{write:?}");
    api.end().await;
}
