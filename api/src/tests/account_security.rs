//! Nobody gets into an account who should not, and its owner always does.

use std::net::IpAddr;

use aerodb_api_http::address::RemoteAddress;
use serde_json::json;

use super::auth::provider;
use super::*;

const PASSWORD: &str = "/auth/v1/token?grant_type=password";
const ADA: &str = "ada@x.example";

/// A request of a client that is somewhere.
struct TestClient<'a> {
    api: &'a TestApi,
    address: &'static str,
}

impl TestClient<'_> {
    async fn ask(&self, method: &str, path: &str, body: &Value) -> TestResponse {
        let mut request = Request::builder()
            .method(method)
            .uri(path)
            .header("x-supabase-api-version", "2024-01-01")
            .body(Body::from(body.to_string()))
            .unwrap();
        let address: IpAddr = self.address.parse().unwrap();
        request.extensions_mut().insert(RemoteAddress(address));
        let (parts, body) = self.api.service.answer(request).await.into_parts();
        let body = axum::body::to_bytes(body, ANSWER_BYTES_MAX).await.unwrap();
        TestResponse { status: parts.status, headers: parts.headers, body }
    }

    async fn signs_in(&self, email: &str, password: &str) -> u16 {
        let body = json!({ "email": email, "password": password });
        self.ask("POST", PASSWORD, &body).await.status.as_u16()
    }
}

impl TestApi {
    /// A node that keeps the mails that it would send, with these settings beside.
    pub(super) async fn with_mails(settings: Value) -> Self {
        let api = Self::start().await;
        aerodb_api_core::outbox::start(api.state.clone(), aerodb_api_auth::outbox_jobs().into());
        let mut all = json!({
            "site_url": "https://app.example", "public_url": "https://db.example",
            "mail_sender": "App <app@x.example>", "smtp_url": "keep:",
            "limits": { "mail_pause_seconds": 0, "mails_per_recipient_max": 1_000 },
        });
        all.as_object_mut().unwrap().extend(settings.as_object().unwrap().clone());
        api.done("PATCH", "/admin/settings/auth", Some(KEY), &all).await;
        api
    }

    /// The text of the mail to `to` whose subject holds `about`.
    pub(super) async fn mail_to(&self, to: &str, about: &str) -> String {
        self.nth_mail_to(to, about, 1).await
    }

    /// The text of the newest of `count` such mails.
    pub(super) async fn nth_mail_to(&self, to: &str, about: &str, count: usize) -> String {
        let found = async {
            loop {
                let kept = self.done("GET", "/admin/mails", Some(KEY), &json!({})).await;
                let mails = kept["items"].as_array().unwrap().iter();
                let is_it = |mail: &&Value| {
                    mail["to"] == to && mail["subject"].as_str().unwrap().contains(about)
                };
                let mails: Vec<&Value> = mails.filter(is_it).collect();
                if mails.len() >= count {
                    return mails[0]["text"].as_str().unwrap().to_owned();
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(PATIENCE, found).await.unwrap_or_else(|_| panic!("no mail to {to} about {about}"))
    }

    async fn sign_up_with(&self, email: &str, password: &str) -> Value {
        let new = json!({ "email": email, "password": password });
        self.done("POST", "/auth/v1/signup", None, &new).await
    }

    pub(super) async fn password_status(&self, email: &str, password: &str) -> u16 {
        let body = json!({ "email": email, "password": password }).to_string();
        self.ask("POST", PASSWORD, None, &body).await.status.as_u16()
    }

    /// Presses the button of a mailed link: where the browser goes.
    pub(super) async fn press(&self, link: &str) -> String {
        let query = link.split_once('?').unwrap().1;
        let request = Request::builder()
            .method("POST")
            .uri("/auth/v1/verify")
            .header("content-type", "application/x-www-form-urlencoded")
            .header("sec-fetch-site", "same-origin")
            .body(Body::from(query.to_owned()))
            .unwrap();
        let answer = self.service.answer(request).await;
        assert_eq!(answer.status(), 303, "{answer:?}");
        answer.headers()["location"].to_str().unwrap().to_owned()
    }

    /// A verified second factor of a session: the new access token, and the factor's id.
    pub(super) async fn with_factor(&self, token: &str) -> (String, String, totp_rs::Secret) {
        let new = json!({ "factor_type": "totp", "friendly_name": "phone" });
        let factor = self.done("POST", "/auth/v1/factors", Some(token), &new).await;
        let secret = factor["totp"]["secret"].as_str().unwrap();
        let secret = totp_rs::Secret::try_from_base32(secret).unwrap();
        let id = factor["id"].as_str().unwrap().to_owned();
        let session = self.show_factor(token, &id, &secret, 0).await;
        (session["access_token"].as_str().unwrap().to_owned(), id, secret)
    }

    async fn show_factor(
        &self,
        token: &str,
        id: &str,
        secret: &totp_rs::Secret,
        step: u64,
    ) -> Value {
        let path = format!("/auth/v1/factors/{id}");
        let challenge =
            self.done("POST", &format!("{path}/challenge"), Some(token), &json!({})).await;
        let totp = totp_rs::Builder::new().with_secret(secret.clone()).build().unwrap();
        let code = totp.generate(aerodb_api_http::clock::now_ms() / 1_000 + 30 * step).to_string();
        let shown = json!({ "challenge_id": challenge["id"], "code": code });
        self.done("POST", &format!("{path}/verify"), Some(token), &shown).await
    }
}

/// The link of a mail, from its path on.
pub(super) fn link_of(mail: &str) -> String {
    let link = mail.split_once("https://db.example").expect("the mail has a link").1;
    link.split_whitespace().next().unwrap().to_owned()
}

fn code_of(mail: &str) -> String {
    mail.split_once("code: ").expect("the mail has a code").1[..6].to_owned()
}

pub(super) fn token_of(session: &Value) -> &str {
    session["access_token"].as_str().unwrap_or_else(|| panic!("{session}"))
}

/// The clock of a cluster whose time is another one than this machine's.
struct ClockAhead(aerodb_raft::SystemClock);

const AHEAD_MS: u64 = 3 * 3_600_000;

impl aerodb_raft::Clock for ClockAhead {
    fn now_ms(&self) -> u64 {
        self.0.now_ms() + AHEAD_MS
    }

    fn monotonic(&self) -> Duration {
        self.0.monotonic()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_and_bans_go_by_the_clusters_time() {
    let clock = Arc::new(ClockAhead(aerodb_raft::SystemClock::new()));
    let api =
        TestApi::with_clock(ApiOptions::default(), Limits::default(), Router::new(), clock).await;
    let session = api.sign_up_with(ADA, "correct horse").await;
    let ahead = session["expires_at"].as_u64().unwrap() * 1_000
        - aerodb_api_http::clock::now_ms()
        - 3_600_000;
    assert!(ahead.abs_diff(AHEAD_MS) < 60_000, "{ahead}");
    let user = api.done("GET", "/auth/v1/user", Some(token_of(&session)), &json!({})).await;
    let path = format!("/auth/v1/admin/users/{}", user["id"].as_str().unwrap());
    api.done("PUT", &path, Some(KEY), &json!({ "ban_duration": "1h" })).await;
    let banned = api.ask("GET", "/auth/v1/user", Some(token_of(&session)), "").await;
    assert_eq!(banned.status, 403);
    api.end().await;
}

/// A stranger signs up with an address whose owner comes later.
#[tokio::test(flavor = "multi_thread")]
async fn proof_of_an_address_takes_the_account_over() {
    let api = TestApi::with_mails(json!({ "autoconfirm": true })).await;
    let issuer = provider().await.0;
    let company = json!({ "issuer": issuer, "client_id": "app", "client_secret": "hush" });
    let settings = json!({ "providers": { "company": company } });
    api.done("PATCH", "/admin/settings/auth", Some(KEY), &settings).await;
    api.create("notes").await;
    let mut links = 0;
    for by_provider in [false, true] {
        let stranger = api.sign_up_with(ADA, "of a stranger").await;
        let (strong, factor, _) = api.with_factor(token_of(&stranger)).await;
        let policy = json!({ "email": "$auth.email" });
        let trial = json!({
            "collection": "notes", "caller": ADA, "operation": "select", "document": { "email": ADA },
            "policies": [{ "name": "own", "operation": "select", "using": policy }],
        });
        let is_seen = async || {
            let verdict = api.done("POST", "/admin/policies/test", Some(KEY), &trial).await;
            verdict["allowed"] == true
        };
        assert!(!is_seen().await, "an address without proof has no value for policies");
        let to = if by_provider {
            let begun = api.ask("GET", "/auth/v1/authorize?provider=company", None, "").await;
            let to = begun.header("location").to_owned();
            let parameter = |name: &str| {
                to.split_once(&format!("{name}=")).unwrap().1.split('&').next().unwrap().to_owned()
            };
            let back = format!(
                "/auth/v1/callback?state={}&code={}",
                parameter("state"),
                parameter("nonce")
            );
            api.ask("GET", &back, None, "").await.header("location").to_owned()
        } else {
            api.done("POST", "/auth/v1/otp", None, &json!({ "email": ADA })).await;
            links += 1;
            api.press(&link_of(&api.nth_mail_to(ADA, "sign-in link", links).await)).await
        };
        let token = to.split_once("access_token=").unwrap_or_else(|| panic!("{to}")).1;
        let token = token.split('&').next().unwrap();
        let user = api.done("GET", "/auth/v1/user", Some(token), &json!({})).await;
        assert_eq!((&user["id"], user.get("factors")), (&stranger["user"]["id"], None), "{factor}");
        assert_eq!(api.password_status(ADA, "of a stranger").await, 400);
        assert_eq!(api.ask("GET", "/auth/v1/user", Some(&strong), "").await.status, 401);
        assert!(is_seen().await);
        // Once proved, the next proof changes nothing.
        let password = json!({ "password": "battery staple" });
        api.done("PUT", "/auth/v1/user", Some(token), &password).await;
        api.done("POST", "/auth/v1/otp", None, &json!({ "email": ADA })).await;
        links += 1;
        let code = code_of(&api.nth_mail_to(ADA, "sign-in link", links).await);
        let code = json!({ "type": "email", "email": ADA, "token": code });
        api.done("POST", "/auth/v1/verify", None, &code).await;
        assert_eq!(api.password_status(ADA, "battery staple").await, 200);
        let path = format!("/auth/v1/admin/users/{}", user["id"].as_str().unwrap());
        api.done("DELETE", &path, Some(KEY), &json!({})).await;
    }
    api.end().await;
}

/// Two people sign up with one address; only one of them reads its mails.
#[tokio::test(flavor = "multi_thread")]
async fn disputed_sign_up_has_no_password() {
    let api = TestApi::with_mails(json!({})).await;
    api.sign_up_with(ADA, "of a stranger").await;
    api.mail_to(ADA, "Confirm").await;
    api.sign_up_with(ADA, "of the owner").await;
    let (mut link, mut count) = (String::new(), 0);
    while count < 2 {
        let kept = api.done("GET", "/admin/mails", Some(KEY), &json!({})).await;
        count = kept["items"].as_array().unwrap().len();
        link = link_of(kept["items"][0]["text"].as_str().unwrap());
    }
    assert!(api.press(&link).await.contains("access_token="));
    assert_eq!(api.password_status(ADA, "of a stranger").await, 400);
    assert_eq!(api.password_status(ADA, "of the owner").await, 400);
    // The same password twice is one person.
    for _ in 0..2 {
        api.sign_up_with("bob@x.example", "correct horse").await;
    }
    let code = code_of(&api.mail_to("bob@x.example", "Confirm").await);
    let proof = json!({ "type": "signup", "email": "bob@x.example", "token": code });
    if api.ask("POST", "/auth/v1/verify", None, &proof.to_string()).await.status == 200 {
        assert_eq!(api.password_status("bob@x.example", "correct horse").await, 200);
    }
    api.end().await;
}

/// Somebody corrects the form, and sends it again.
#[tokio::test(flavor = "multi_thread")]
async fn sign_up_before_confirmation_takes_the_newest_data() {
    let profiles = json!({ "collection": "profiles", "fields": ["name", "city"] });
    let api = TestApi::with_mails(json!({})).await;
    api.create("profiles").await;
    let settings = json!({ "profiles": profiles });
    api.done("PATCH", "/admin/settings/auth", Some(KEY), &settings).await;
    let sign_up = async |email: &str, data: Value| {
        let new = json!({ "email": email, "password": "correct horse", "data": data });
        let shown = api.done("POST", "/auth/v1/signup", None, &new).await;
        assert_eq!(shown["user_metadata"], data);
    };
    sign_up(ADA, json!({ "name": "Adda", "city": "London" })).await;
    api.mail_to(ADA, "Confirm").await;
    sign_up(ADA, json!({ "name": "Ada", "plan": "free" })).await;
    let mail = api.nth_mail_to(ADA, "Confirm", 2).await;
    let proof = json!({ "type": "signup", "email": ADA, "token": code_of(&mail) });
    let user = api.done("POST", "/auth/v1/verify", None, &proof).await["user"].clone();
    assert_eq!(user["user_metadata"], json!({ "name": "Ada", "plan": "free" }));
    let profile = api.get(&format!("/api/profiles/{}", user["id"].as_str().unwrap())).await.json();
    assert_eq!((&profile["name"], profile.get("city")), (&json!("Ada"), None));
    assert_eq!(api.password_status(ADA, "correct horse").await, 200);

    // What an operator has said of an invited user stays, and so does what a user has confirmed.
    let bob = "bob@x.example";
    let invited = json!({ "email": bob, "data": { "team": "blue" } });
    let invited = api.done("POST", "/auth/v1/invite", Some(KEY), &invited).await;
    for (email, id, metadata) in [
        (bob, &invited["id"], json!({ "team": "blue" })),
        (ADA, &user["id"], json!({ "name": "Ada", "plan": "free" })),
    ] {
        sign_up(email, json!({ "team": "red" })).await;
        let path = format!("/auth/v1/admin/users/{}", id.as_str().unwrap());
        let stored = api.done("GET", &path, Some(KEY), &json!({})).await;
        assert_eq!(stored["user_metadata"], metadata);
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_password_ends_what_was_mailed_before() {
    let api = TestApi::with_mails(json!({ "autoconfirm": true })).await;
    let token = api.sign_up(ADA, "authenticated").await;
    let id = api.done("GET", "/auth/v1/user", Some(&token), &json!({})).await["id"].clone();
    let path = format!("/auth/v1/admin/users/{}", id.as_str().unwrap());
    for (count, (who, path, password)) in
        [(&*token, "/auth/v1/user", "battery staple"), (KEY, &path, "correct horse")]
            .into_iter()
            .enumerate()
    {
        api.done("POST", "/auth/v1/recover", None, &json!({ "email": ADA })).await;
        let link = link_of(&api.nth_mail_to(ADA, "Set a new", count + 1).await);
        api.done("PUT", path, Some(who), &json!({ "password": password })).await;
        let to = api.press(&link).await;
        assert!(to.contains("error_code=otp_expired"), "{to}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn both_addresses_confirm_a_change() {
    let api = TestApi::with_mails(json!({})).await;
    let shown = api.done("GET", "/admin/settings/auth", Some(KEY), &json!({})).await;
    assert_eq!(shown["secure_email_change"], true, "a new cluster");
    let token = api.sign_up(ADA, "authenticated").await;
    let new = "countess@x.example";
    api.done("PUT", "/auth/v1/user", Some(&token), &json!({ "email": new })).await;
    let (present, next) =
        (api.mail_to(ADA, "change").await, api.mail_to(new, "new email address").await);
    assert!(present.contains(new), "{present}");
    let email =
        async || api.done("GET", "/auth/v1/user", Some(&token), &json!({})).await["email"].clone();
    let half = api.press(&link_of(&next)).await;
    assert!(half.starts_with("https://app.example#message="), "{half}");
    assert_eq!(email().await, ADA);
    let proof = json!({ "type": "email_change", "email": ADA, "token": code_of(&present) });
    let session = api.done("POST", "/auth/v1/verify", None, &proof).await;
    assert_eq!((&session["user"]["email"], email().await), (&json!(new), json!(new)));
    assert!(api.mail_to(ADA, "was changed").await.contains(new));
    // Existing clusters keep one confirmation, and the former address hears of it.
    let off = json!({ "secure_email_change": false });
    api.done("PATCH", "/admin/settings/auth", Some(KEY), &off).await;
    api.done("PUT", "/auth/v1/user", Some(&token), &json!({ "email": ADA })).await;
    api.press(&link_of(&api.mail_to(ADA, "new email address").await)).await;
    assert_eq!(email().await, ADA);
    assert!(api.mail_to(new, "was changed").await.contains(ADA));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nonce_is_in_the_id_token_and_in_the_request() {
    let api = TestApi::start().await;
    let (issuer, keys) = provider().await;
    let company = json!({ "issuer": issuer, "client_id": "app", "client_secret": "hush" });
    let settings =
        json!({ "public_url": "https://db.example", "providers": { "company": company } });
    api.done("PATCH", "/admin/settings/auth", Some(KEY), &settings).await;
    let digest = {
        use sha2::Digest;
        let bytes = sha2::Sha256::digest("n1");
        hex::encode(bytes)
    };
    let now_ms = aerodb_api_http::clock::now_ms();
    for (in_token, in_request, expected) in [
        (None, None, 200),
        (Some(&digest), Some("n1"), 200),
        (Some(&digest), Some("n2"), 400),
        (Some(&digest), None, 400),
        (None, Some("n1"), 400),
    ] {
        let claims = json!({
            "iss": issuer, "aud": "app", "sub": "42", "exp": now_ms / 1_000 + 60, "nonce": in_token,
        });
        let token = keys.sign(&claims, now_ms).unwrap();
        let grant = json!({ "provider": "company", "id_token": token, "nonce": in_request });
        let path = "/auth/v1/token?grant_type=id_token";
        let answer = api.ask("POST", path, None, &grant.to_string()).await;
        assert_eq!(answer.status, expected, "{in_token:?} {in_request:?} {answer:?}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reused_refresh_token_is_told_to_the_user_and_the_audit_log() {
    let api = TestApi::with_mails(json!({ "autoconfirm": true })).await;
    let first = api.sign_up_with(ADA, "correct horse").await;
    let refresh = async |session: &Value| {
        let body = json!({ "refresh_token": session["refresh_token"] }).to_string();
        api.ask("POST", "/auth/v1/token?grant_type=refresh_token", None, &body).await
    };
    let second = refresh(&first).await.json();
    let third = refresh(&second).await.json();
    let path = "/auth/v1/user/sessions";
    let sessions = api.done("GET", path, Some(token_of(&third)), &json!({})).await;
    let id = sessions["items"][0]["id"].as_str().unwrap().to_owned();
    let aged = aerodb_engine::prepare::SystemWrite::new()
        .patch(&aerodb_engine::credential::SESSIONS, &id, &json!({ "refreshed_ms": 0 }))
        .unwrap();
    api.state.write_as_service(aged, None).await.unwrap();
    assert_eq!(refresh(&first).await.json()["code"], "refresh_token_already_used");
    assert_eq!(refresh(&third).await.status, 400, "the session is over");
    let path = "/admin/audit?action=refresh_token_reused";
    let log = api.done("GET", path, Some(KEY), &json!({})).await;
    assert_eq!(log["items"][0]["target"], first["user"]["id"]);
    api.mail_to(ADA, "signed out").await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn admin_with_a_second_factor_operates_only_with_it() {
    let api = TestApi::start().await;
    let token = api.sign_up(ADA, "admin").await;
    let (strong, factor, secret) = api.with_factor(&token).await;
    let weak = json!({ "email": ADA, "password": "correct horse" });
    let weak = api.done("POST", PASSWORD, None, &weak).await;
    let (weak, id) = (token_of(&weak).to_owned(), weak["user"]["id"].as_str().unwrap().to_owned());
    let own = format!("/auth/v1/admin/users/{id}/factors/{factor}");
    for (method, path, expected) in [
        ("GET", "/cluster", 403),
        ("GET", "/admin/collections", 403),
        ("DELETE", &*own, 403),
        ("GET", "/auth/v1/user/identities/authorize?provider=x", 401),
        ("GET", "/auth/v1/user", 200),
    ] {
        let answer = api.ask(method, path, Some(&weak), "").await;
        assert_eq!(answer.status, expected, "{method} {path} {answer:?}");
    }
    let refused = api.ask("GET", "/cluster", Some(&weak), "").await;
    refused.refused(403, "second_factor_required");
    assert_eq!(api.ask("GET", "/cluster", Some(&strong), "").await.status, 200);
    let shown = api.show_factor(&weak, &factor, &secret, 1).await;
    assert_eq!(api.ask("GET", "/cluster", Some(token_of(&shown)), "").await.status, 200);

    // Without the factor both sessions are weak again, at once.
    api.done("DELETE", &own, Some(KEY), &json!({})).await;
    let path = format!("/auth/v1/admin/users/{id}/sessions");
    let sessions = api.done("GET", &path, Some(KEY), &json!({})).await;
    let levels = sessions["items"].as_array().unwrap().iter().map(|session| &session["aal"]);
    assert!(levels.clone().all(|level| level == "aal1"), "{sessions}");
    assert_eq!(api.ask("GET", "/cluster", Some(&strong), "").await.status, 200);
    let needed = json!({ "operators_need_factor": true });
    api.done("PATCH", "/admin/settings/auth", Some(KEY), &needed).await;
    let refused = api.ask("GET", "/cluster", Some(&strong), "").await;
    refused.refused(403, "second_factor_required");
    api.with_factor(&strong).await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_roles_bound_what_admins_do() {
    let api = TestApi::start().await;
    api.create("notes").await;
    api.done("PUT", "/api/notes/a", Some(KEY), &json!({ "text": "a" })).await;
    let mut tokens = Vec::new();
    for role in ["owner", "developer", "support", "viewer"] {
        let email = format!("{role}@x.example");
        tokens.push(api.sign_up(&email, "admin").await);
        let user =
            api.done("GET", "/auth/v1/user", Some(&tokens[tokens.len() - 1]), &json!({})).await;
        let path = format!("/auth/v1/admin/users/{}", user["id"].as_str().unwrap());
        let set = json!({ "operator_role": role });
        let changed = api.done("PUT", &path, Some(KEY), &set).await;
        assert_eq!(changed.get("operator_role").is_some(), role != "owner", "{changed}");
    }
    let ada = api.sign_up(ADA, "authenticated").await;
    let ada = api.done("GET", "/auth/v1/user", Some(&ada), &json!({})).await;
    let ada = format!("/auth/v1/admin/users/{}", ada["id"].as_str().unwrap());
    let owner = api.done("GET", "/auth/v1/user", Some(&tokens[0]), &json!({})).await;
    let owner = format!("/auth/v1/admin/users/{}", owner["id"].as_str().unwrap());
    let named = json!({ "user_metadata": { "name": "Ada" } });
    let link = |email: &str| json!({ "type": "magiclink", "email": email });
    // For owners, developers, support and viewers.
    for (method, path, body, expected) in [
        ("GET", "/cluster", json!({}), [200, 200, 200, 200]),
        ("GET", "/admin/audit", json!({}), [200, 403, 200, 200]),
        ("GET", "/admin/rate-limits", json!({}), [200, 200, 200, 200]),
        ("DELETE", "/admin/rate-limits/none", json!({}), [404, 404, 403, 403]),
        ("GET", "/admin/collections", json!({}), [200, 200, 200, 403]),
        ("PATCH", "/admin/collections/notes", json!({ "full_scans": true }), [200, 200, 403, 403]),
        ("GET", "/api/notes/a", json!({}), [200, 200, 200, 403]),
        ("PUT", "/api/notes/a", json!({ "text": "b" }), [200, 200, 403, 403]),
        (
            "POST",
            "/transactions",
            json!({ "operations": [
            { "op": "put", "collection": "notes", "id": "a", "document": {} } ] }),
            [200, 200, 403, 403],
        ),
        ("GET", "/admin/functions", json!({}), [200, 200, 403, 200]),
        ("GET", "/storage/v1/bucket", json!({}), [200, 200, 200, 200]),
        ("POST", "/storage/v1/bucket", json!({ "id": "b", "name": "b" }), [200, 409, 403, 403]),
        ("GET", "/auth/v1/admin/users", json!({}), [200, 403, 200, 403]),
        ("PUT", &*ada, named.clone(), [200, 403, 200, 403]),
        ("PUT", &*ada, json!({ "role": "admin", "operator_role": "owner" }), [200, 403, 403, 403]),
        ("PUT", &*ada, json!({ "role": "authenticated" }), [200, 403, 200, 403]),
        ("PUT", &*owner, named, [200, 403, 403, 403]),
        ("PUT", &*owner, json!({ "password": "battery staple" }), [0, 403, 403, 403]),
        ("POST", "/auth/v1/admin/generate_link", link("owner@x.example"), [200, 403, 403, 403]),
        ("POST", "/auth/v1/admin/generate_link", link(ADA), [200, 403, 200, 403]),
        ("GET", "/admin/api-keys", json!({}), [200, 403, 403, 403]),
        ("GET", "/admin/mails", json!({}), [200, 403, 403, 403]),
        ("GET", "/admin/settings/auth", json!({}), [200, 403, 403, 403]),
    ] {
        for (token, expected) in tokens.iter().zip(expected).filter(|(_, expected)| *expected > 0) {
            let answer = api.ask(method, path, Some(token), &body.to_string()).await;
            let status = if answer.status == 400 {
                answer.json()["statusCode"].clone()
            } else {
                Value::Null
            };
            let status = status.as_str().and_then(|text| text.parse().ok());
            let status = status.unwrap_or(answer.status.as_u16());
            assert_eq!(status, expected, "{method} {path} {body} {answer:?}");
            if path == ada
                && body == json!({ "role": "admin", "operator_role": "owner" })
                && status == 200
            {
                api.done("PUT", path, Some(KEY), &json!({ "role": "authenticated" })).await;
            }
        }
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn strangers_cannot_keep_a_user_out() {
    let api = TestApi::start().await;
    let settings = json!({ "limits": { "failures_per_account_max": 3 } });
    api.done("PATCH", "/admin/settings/auth", Some(KEY), &settings).await;
    let [home, elsewhere, office] = ["192.0.2.1", "198.51.100.7", "203.0.113.9"]
        .map(|address| TestClient { api: &api, address });
    let ada = json!({ "email": ADA, "password": "correct horse" });
    assert_eq!(home.ask("POST", "/auth/v1/signup", &ada).await.status, 200);
    for _ in 0..3 {
        assert_eq!(elsewhere.signs_in(ADA, "wrong").await, 400);
    }
    assert_eq!(elsewhere.signs_in(ADA, "correct horse").await, 429);
    assert_eq!(office.signs_in(ADA, "correct horse").await, 429, "all strangers count together");
    assert_eq!(home.signs_in(ADA, "correct horse").await, 200);
    // The user's own network has its own limit.
    for _ in 0..3 {
        assert_eq!(home.signs_in(ADA, "wrong").await, 400);
    }
    assert_eq!(home.signs_in(ADA, "correct horse").await, 429);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_tokens_and_codes_write_nothing_and_end_nothing() {
    let api = TestApi::with_mails(json!({ "autoconfirm": true })).await;
    let limits = json!({ "limits": { "failures_per_address_max": 50 } });
    api.done("PATCH", "/admin/settings/auth", Some(KEY), &limits).await;
    api.sign_up(ADA, "authenticated").await;
    api.done("POST", "/auth/v1/otp", None, &json!({ "email": ADA })).await;
    let link = link_of(&api.mail_to(ADA, "sign-in link").await);
    let token = link.split_once("token=").unwrap().1.split('&').next().unwrap();
    let revision = || api.state.local().unwrap().revision();
    let (before, mut limited) = (revision(), 0);
    for n in 0..60 {
        // Whoever knows the user's id knows how tokens begin.
        let forged = format!("{}{n:032x}", &token[..32]);
        let proof = json!({ "type": "magiclink", "token_hash": forged }).to_string();
        let answer = api.ask("POST", "/auth/v1/verify", None, &proof).await;
        assert!([403, 429].contains(&answer.status.as_u16()), "{answer:?}");
        limited += u32::from(answer.status == 429);
    }
    assert!(limited >= 10, "{limited}");
    // Failures are summed for the audit log, a few entries at most.
    assert!(revision() - before <= 5, "{} revisions", revision() - before);
    assert!(api.press(&link).await.contains("over_request_rate_limit"));
    let limits = json!({ "limits": { "failures_per_address_max": 1_000 } });
    api.done("PATCH", "/admin/settings/auth", Some(KEY), &limits).await;
    // There is room again soon, and the link still works.
    let signed_in = async {
        while !api.press(&link).await.contains("access_token=") {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(PATIENCE, signed_in).await.expect("the link is as good as before");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mailed_link_is_used_up_by_its_button_only() {
    let api = TestApi::with_mails(json!({ "autoconfirm": true })).await;
    api.sign_up(ADA, "authenticated").await;
    api.done("POST", "/auth/v1/otp", None, &json!({ "email": ADA })).await;
    let mail = api.mail_to(ADA, "sign-in link").await;
    let link = link_of(&mail);
    for method in ["HEAD", "GET", "GET"] {
        let answer = api.ask(method, &link, None, "").await;
        assert_eq!(answer.status, 200, "{answer:?}");
        let page = String::from_utf8_lossy(&answer.body);
        assert_eq!(page.contains("<form method=\"post\""), method == "GET", "{page}");
    }
    // Pages elsewhere cannot press it.
    let query = link.split_once('?').unwrap().1;
    let request = Request::builder()
        .method("POST")
        .uri("/auth/v1/verify")
        .header("content-type", "application/x-www-form-urlencoded")
        .header("sec-fetch-site", "cross-site")
        .body(Body::from(query.to_owned()));
    assert_eq!(api.service.answer(request.unwrap()).await.status(), 200);
    let code = json!({ "type": "email", "email": ADA, "token": code_of(&mail) });
    api.done("POST", "/auth/v1/verify", None, &code).await;
    assert!(api.press(&link).await.contains("otp_expired"));
    // A link that a program asked for works at once, but not by looking at it.
    let asked = json!({ "type": "magiclink", "email": ADA });
    let made = api.done("POST", "/auth/v1/admin/generate_link", Some(KEY), &asked).await;
    let link = made["action_link"].as_str().unwrap().strip_prefix("https://db.example").unwrap();
    assert_eq!(api.ask("HEAD", link, None, "").await.status, 200);
    let answer = api.ask("GET", link, None, "").await;
    assert!(answer.header("location").contains("access_token="), "{answer:?}");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mails_to_one_address_are_limited() {
    let limits = json!({ "mail_pause_seconds": 60, "mails_per_recipient_max": 6 });
    let api = TestApi::with_mails(json!({ "autoconfirm": true, "limits": limits })).await;
    api.sign_up(ADA, "authenticated").await;
    // Whether there is such an account shows in no answer.
    for email in [ADA, "nobody@x.example"] {
        let body = json!({ "email": email }).to_string();
        assert_eq!(api.ask("POST", "/auth/v1/otp", None, &body).await.status, 200);
        for path in ["otp", "recover", "magiclink"] {
            let answer = api.ask("POST", &format!("/auth/v1/{path}"), None, &body).await;
            assert_eq!(answer.json()["code"], "over_email_send_rate_limit", "{answer:?}");
            assert!(answer.header("retry-after").parse::<u32>().unwrap() <= 61, "{answer:?}");
        }
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn token_secret_is_replaced() {
    let api = TestApi::start().await;
    let session = api.sign_up_with(ADA, "correct horse").await;
    let refresh = async |session: &Value| {
        let body = json!({ "refresh_token": session["refresh_token"] }).to_string();
        api.ask("POST", "/auth/v1/token?grant_type=refresh_token", None, &body).await
    };
    api.done("POST", "/admin/token-secret", Some(KEY), &json!({})).await;
    let renewed = refresh(&session).await;
    assert_eq!(renewed.status, 200, "{renewed:?}");
    api.done("POST", "/admin/token-secret", Some(KEY), &json!({ "revoke": true })).await;
    assert_eq!(refresh(&renewed.json()).await.status, 400);
    let rotate = async || api.ask("POST", "/admin/signing-keys", Some(KEY), "").await;
    assert_eq!(rotate().await.status, 201);
    let again = rotate().await;
    assert_eq!((again.status.as_u16(), again.json()["keys"].as_array().unwrap().len()), (200, 2));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unlinked_email_identity_signs_in_no_longer() {
    let api = TestApi::start().await;
    let (issuer, keys) = provider().await;
    let company = json!({ "issuer": issuer, "client_id": "app", "client_secret": "hush" });
    let settings =
        json!({ "public_url": "https://db.example", "providers": { "company": company } });
    api.done("PATCH", "/admin/settings/auth", Some(KEY), &settings).await;
    let token = api.sign_up(ADA, "authenticated").await;
    let now_ms = aerodb_api_http::clock::now_ms();
    let claims = json!({
        "iss": issuer, "aud": "app", "sub": "42", "exp": now_ms / 1_000 + 60,
        "email": ADA, "email_verified": true,
    });
    let grant = json!({ "provider": "company", "id_token": keys.sign(&claims, now_ms).unwrap() });
    api.done("POST", "/auth/v1/token?grant_type=id_token", None, &grant).await;
    let user = api.done("GET", "/auth/v1/user", Some(&token), &json!({})).await;
    let identity = { user["identities"].as_array().unwrap().iter() }
        .find(|identity| identity["provider"] == "email")
        .unwrap();
    let path = format!("/auth/v1/user/identities/{}", identity["identity_id"].as_str().unwrap());
    api.done("DELETE", &path, Some(&token), &json!({})).await;
    assert_eq!(api.password_status(ADA, "correct horse").await, 400);
    // The state of a sign-in at a provider is no code for a session.
    let begun = api.ask("GET", "/auth/v1/authorize?provider=company", None, "").await;
    let state = begun.header("location").split_once("state=").unwrap().1.split('&').next().unwrap();
    let grant = json!({ "auth_code": state, "code_verifier": "v".repeat(50) }).to_string();
    let answer = api.ask("POST", "/auth/v1/token?grant_type=pkce", None, &grant).await;
    assert_eq!(answer.json()["code"], "flow_state_not_found", "{answer:?}");
    api.end().await;
}

/// What operators do for a user whose mail never arrives counts, and clients may ask for mails
/// about a new address with their key only.
#[tokio::test(flavor = "multi_thread")]
async fn owners_find_the_way_in_without_a_mail() {
    let api = TestApi::with_mails(json!({})).await;
    let user = api.sign_up_with(ADA, "correct horse").await;
    assert_eq!(api.password_status(ADA, "correct horse").await, 400);
    let path = format!("/auth/v1/admin/users/{}", user["id"].as_str().unwrap());
    api.done("PUT", &path, Some(KEY), &json!({ "email_confirm": true })).await;
    assert_eq!(api.password_status(ADA, "correct horse").await, 200);
    let session = json!({ "email": ADA, "password": "correct horse" });
    let session = api.done("POST", PASSWORD, None, &session).await;
    let new = "countess@x.example";
    api.done("PUT", "/auth/v1/user", Some(token_of(&session)), &json!({ "email": new })).await;
    for (count, email) in [ADA, new].into_iter().enumerate() {
        let again = json!({ "type": "email_change", "email": email });
        api.done("POST", "/auth/v1/resend", None, &again).await;
        api.nth_mail_to(new, "new email address", count + 2).await;
    }
    let limits = json!({ "limits": { "mail_pause_seconds": 60 } });
    api.done("PATCH", "/admin/settings/auth", Some(KEY), &limits).await;
    let change = json!({ "email": "other@x.example" }).to_string();
    let put = async || api.ask("PUT", "/auth/v1/user", Some(token_of(&session)), &change).await;
    assert_eq!((put().await.status.as_u16(), put().await.status.as_u16()), (200, 429));
    api.end().await;
}
