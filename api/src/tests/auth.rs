//! Users and their sessions, at one node. How supabase-js gets on with three is a test of
//! `cluster-tests`.

use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::*;

impl TestApi {
    /// A session that a sign-in gives.
    async fn session(&self, path: &str, body: &Value) -> TestSession {
        let session = self.done("POST", &format!("/auth/v1/{path}"), None, body).await;
        let text = |name: &str| {
            session[name].as_str().unwrap_or_else(|| panic!("{name}: {session}")).to_owned()
        };
        TestSession {
            access: text("access_token"),
            refresh: text("refresh_token"),
            user: session["user"].clone(),
        }
    }

    /// The code with which a request of this service is refused, and its status.
    pub(super) async fn refusal(
        &self,
        method: &str,
        path: &str,
        credential: Option<&str>,
        body: &Value,
    ) -> (u16, String) {
        let answer =
            self.ask(method, &format!("/auth/v1/{path}"), credential, &body.to_string()).await;
        assert_eq!(answer.header("x-supabase-api-version"), "2024-01-01");
        let body = answer.json();
        assert!(body["message"].is_string(), "{answer:?}");
        (answer.status.as_u16(), body["code"].as_str().unwrap_or_default().to_owned())
    }
}

struct TestSession {
    access: String,
    refresh: String,
    user: Value,
}

const PASSWORD: &str = "token?grant_type=password";
const REFRESH: &str = "token?grant_type=refresh_token";

pub(super) fn refused(status: u16, code: &str) -> (u16, String) {
    (status, code.to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn users_sign_up_and_change_their_profile() {
    let api = TestApi::start().await;
    let ada = json!({ "email": " Ada@Example.com", "password": "correct horse", "data": { "name": "Ada", "n": 1 } });
    let session = api.session("signup", &ada).await;
    assert_eq!(
        (&session.user["email"], &session.user["user_metadata"], &session.user["role"]),
        (&"ada@example.com".into(), &json!({ "name": "Ada", "n": 1 }), &"authenticated".into())
    );
    for (path, body, expected) in [
        (
            "signup",
            json!({ "email": "ada@example.com", "password": "battery staple" }),
            refused(422, "user_already_exists"),
        ),
        (
            "signup",
            json!({ "email": "eve@example.com", "password": "short" }),
            refused(422, "weak_password"),
        ),
        (
            "signup",
            json!({ "email": "eve", "password": "correct horse" }),
            refused(400, "email_address_invalid"),
        ),
        ("signup", json!({}), refused(422, "anonymous_provider_disabled")),
        (
            PASSWORD,
            json!({ "email": "ada@example.com", "password": "wrong" }),
            refused(400, "invalid_credentials"),
        ),
        (
            PASSWORD,
            json!({ "email": "eve@example.com", "password": "wrong" }),
            refused(400, "invalid_credentials"),
        ),
        ("token?grant_type=none", json!({}), refused(400, "validation_failed")),
        (REFRESH, json!({ "refresh_token": "none" }), refused(400, "refresh_token_not_found")),
    ] {
        assert_eq!(api.refusal("POST", path, None, &body).await, expected, "{path} {body}");
    }
    let weak = api
        .ask("POST", "/auth/v1/signup", None, r#"{"email":"e@x.example","password":"short"}"#)
        .await;
    assert_eq!(weak.json()["weak_password"]["reasons"], json!(["length"]));

    // A new password ends all other sessions.
    let other = api.session(PASSWORD, &ada).await;
    let change = json!({ "password": "battery staple", "data": { "n": null, "city": "London" } });
    let user = api.done("PUT", "/auth/v1/user", Some(&session.access), &change).await;
    assert_eq!(user["user_metadata"], json!({ "name": "Ada", "city": "London" }));
    assert_eq!(
        api.refusal("PUT", "user", Some(&session.access), &change).await,
        refused(422, "same_password")
    );
    assert_eq!(
        api.refusal("GET", "user", Some(&other.access), &json!({})).await,
        refused(401, "session_not_found")
    );
    let body = json!({ "refresh_token": other.refresh });
    assert_eq!(
        api.refusal("POST", REFRESH, None, &body).await,
        refused(400, "refresh_token_not_found")
    );
    assert_eq!(
        api.refusal("POST", PASSWORD, None, &ada).await,
        refused(400, "invalid_credentials")
    );
    let again = api.session(REFRESH, &json!({ "refresh_token": session.refresh })).await;
    assert_eq!(
        api.done("GET", "/auth/v1/user", Some(&again.access), &json!({})).await["id"],
        session.user["id"]
    );
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_missing_says_so_in_the_form_of_this_service() {
    let api = TestApi::start().await;
    let ada = api.sign_up("ada@x.example", "authenticated").await;
    let phone = json!({ "phone": "+4915112345678", "password": "correct horse" });
    for (method, path, body, expected) in [
        ("GET", "nothing", json!({}), refused(404, "route_not_found")),
        ("PATCH", "user", json!({}), refused(405, "method_not_allowed")),
        ("POST", "sso", json!({ "domain": "x.example" }), refused(404, "saml_provider_disabled")),
        ("GET", "admin/sso/providers", json!({}), refused(404, "saml_provider_disabled")),
        ("GET", "oauth/authorizations/1", json!({}), refused(404, "feature_disabled")),
        ("POST", "token?grant_type=web3", json!({}), refused(422, "web3_provider_disabled")),
        ("POST", "signup", phone.clone(), refused(400, "phone_provider_disabled")),
        ("POST", "otp", phone.clone(), refused(400, "phone_provider_disabled")),
        ("POST", PASSWORD, phone.clone(), refused(422, "phone_provider_disabled")),
        ("PUT", "user", phone, refused(400, "phone_provider_disabled")),
        ("POST", "verify", json!({ "type": "sms" }), refused(400, "phone_provider_disabled")),
        ("POST", "resend", json!({ "type": "sms" }), refused(400, "phone_provider_disabled")),
        (
            "POST",
            "factors",
            json!({ "factor_type": "phone" }),
            refused(422, "mfa_phone_enroll_not_enabled"),
        ),
    ] {
        let asked = api.refusal(method, path, Some(&ada), &body).await;
        assert_eq!(asked, expected, "{method} {path} {body}");
    }
    api.end().await;
}

/// Two tabs refresh with the same token, and answers get lost: the user stays signed in.
#[tokio::test(flavor = "multi_thread")]
async fn refresh_tokens_can_be_used_again_after_a_lost_answer() {
    let api = TestApi::start().await;
    let new = json!({ "email": "ada@example.com", "password": "correct horse" });
    let first = api.session("signup", &new).await;
    let body = |session: &TestSession| json!({ "refresh_token": session.refresh });
    let both = body(&first);
    let tabs = futures::future::join_all((0..8).map(|_| api.session(REFRESH, &both))).await;
    let second = &tabs[0];
    assert!(
        tabs.iter().all(|tab| tab.refresh == second.refresh) && second.refresh != first.refresh
    );
    let third = api.session(REFRESH, &body(second)).await;
    // An older one is taken for a late request, for a while.
    assert_eq!(api.session(REFRESH, &body(&first)).await.refresh, third.refresh);
    api.done("GET", "/auth/v1/user", Some(&third.access), &json!({})).await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sign_out_ends_the_sessions_of_its_scope() {
    let api = TestApi::start().await;
    let new = json!({ "email": "ada@example.com", "password": "correct horse" });
    let mut sessions = vec![api.session("signup", &new).await];
    for _ in 0..3 {
        sessions.push(api.session(PASSWORD, &new).await);
    }
    for (by, scope, left) in
        [(0, "local", [false, true, true, true]), (1, "others", [false, true, false, false])]
    {
        api.done(
            "POST",
            &format!("/auth/v1/logout?scope={scope}"),
            Some(&sessions[by].access),
            &json!({}),
        )
        .await;
        for (session, is_left) in sessions.iter().zip(left) {
            let answer = api.ask("GET", "/auth/v1/user", Some(&session.access), "").await;
            assert_eq!(answer.status.is_success(), is_left, "{scope}: {answer:?}");
        }
    }
    let last = api.session(PASSWORD, &new).await;
    api.done("POST", "/auth/v1/logout", Some(&last.access), &json!({})).await;
    for session in [&sessions[1], &last] {
        let ended = api.refusal("GET", "user", Some(&session.access), &json!({})).await;
        assert_eq!(ended, refused(401, "session_not_found"));
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_manage_users() {
    let api = TestApi::start().await;
    let hash = bcrypt::hash("from elsewhere", 4).unwrap();
    let id = "0b9f0c3e-6b6a-4f0e-9a55-0d7c3a0f7f11";
    let moved =
        json!({ "id": id, "email": "old@x.example", "password_hash": hash, "email_confirm": true });
    api.done("POST", "/auth/v1/admin/users", Some(KEY), &moved).await;
    let sign_in = json!({ "email": "old@x.example", "password": "from elsewhere" });
    // The second time the hash is one of ours.
    api.session(PASSWORD, &sign_in).await;
    let session = api.session(PASSWORD, &sign_in).await;
    assert_eq!(session.user["id"], id);
    for n in 0..3 {
        let new = json!({ "email": format!("u{n}@x.example"), "app_metadata": { "plan": "free" } });
        api.done("POST", "/auth/v1/admin/users", Some(KEY), &new).await;
    }
    let page = api.ask("GET", "/auth/v1/admin/users?page=1&per_page=3", Some(KEY), "").await;
    assert_eq!(
        (page.json()["users"].as_array().unwrap().len(), page.header("x-total-count")),
        (3, "4")
    );
    assert!(page.header("link").contains(r#"page=2&per_page=3>; rel="next""#), "{page:?}");
    let found = api.done("GET", "/auth/v1/admin/users?filter=U1@", Some(KEY), &json!({})).await;
    assert_eq!(found["users"][0]["email"], "u1@x.example");
    assert!(!found.to_string().contains("argon2") && !page.json().to_string().contains("$2"));

    // Rights are those of now, whatever the token says.
    let user = format!("/auth/v1/admin/users/{id}");
    let is_let_in = async || {
        api.ask("GET", "/admin/collections", Some(&session.access), "").await.status.as_u16()
    };
    assert_eq!(is_let_in().await, 403);
    api.done("PUT", &user, Some(KEY), &json!({ "role": "admin", "operator_role": "owner" })).await;
    assert_eq!(is_let_in().await, 200);
    api.done("PUT", &user, Some(KEY), &json!({ "ban_duration": "1h" })).await;
    assert_eq!(
        api.refusal("GET", "user", Some(&session.access), &json!({})).await,
        refused(403, "user_banned")
    );
    api.done("PUT", &user, Some(KEY), &json!({ "ban_duration": "none" })).await;
    assert_eq!(is_let_in().await, 200);
    let taken = json!({ "email": "u1@x.example" });
    let user_path = format!("admin/users/{id}");
    assert_eq!(
        api.refusal("PUT", &user_path, Some(KEY), &taken).await,
        refused(422, "email_exists")
    );
    api.done("DELETE", &user, Some(KEY), &json!({})).await;
    assert_eq!(is_let_in().await, 401);
    assert_eq!(
        api.refusal("GET", &user_path, Some(KEY), &json!({})).await,
        refused(404, "user_not_found")
    );
    api.end().await;
}

/// A mail server that refuses the first mail for now, and gives the text of all others.
async fn mail_server() -> (u16, UnboundedReceiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let (sender, mails) = unbounded_channel();
    let is_busy = Arc::new(AtomicBool::new(true));
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(take_mails(stream, sender.clone(), is_busy.clone()));
        }
    });
    (port, mails)
}

async fn take_mails(
    stream: TcpStream,
    mails: UnboundedSender<String>,
    is_busy: Arc<AtomicBool>,
) -> Option<()> {
    let (read, mut write) = stream.into_split();
    let mut lines = BufReader::new(read).lines();
    write.write_all(b"220 here\r\n").await.ok()?;
    while let Some(line) = lines.next_line().await.ok()? {
        let mut answer = "250 ok\r\n";
        if line.starts_with("RCPT") && is_busy.swap(false, Ordering::Relaxed) {
            answer = "451 busy\r\n";
        } else if line == "DATA" {
            write.write_all(b"354 go on\r\n").await.ok()?;
            let mut text = String::new();
            while let Some(line) = lines.next_line().await.ok()?.filter(|line| line != ".") {
                text.push_str(&line);
                text.push('\n');
            }
            // Long lines are folded.
            mails.send(text.replace("=\n", "").replace("=3D", "=")).ok()?;
        }
        write.write_all(answer.as_bytes()).await.ok()?;
    }
    Some(())
}

/// The code and the link of a mail.
fn read_mail(mail: &str) -> (String, String) {
    let after = |mark: &str| {
        mail.split_once(mark).unwrap_or_else(|| panic!("{mark} is missing in {mail}")).1
    };
    let code = after("enter this code: ").split_whitespace().next().unwrap().to_owned();
    let link = after("https://db.example/auth/v1/").split_whitespace().next().unwrap().to_owned();
    (code, link)
}

#[tokio::test(flavor = "multi_thread")]
async fn email_addresses_are_confirmed_by_mail() {
    let api = TestApi::start().await;
    aerodb_api_core::outbox::start(api.state.clone(), aerodb_api_auth::outbox_jobs().into());
    let (port, mut mails) = mail_server().await;
    let settings = json!({
        "site_url": "https://app.example", "public_url": "https://db.example", "mail_sender": "App <app@x.example>",
        "smtp_url": format!("smtp://127.0.0.1:{port}"), "secure_email_change": false,
        "limits": { "mail_pause_seconds": 0, "mails_per_recipient_max": 100 },
    });
    let shown = api.done("PATCH", "/admin/settings/auth", Some(KEY), &settings).await;
    assert!(shown["sends_mail"] == true && shown.get("smtp_url").is_none(), "{shown}");
    let mut mail = async || loop {
        let mail = timeout(PATIENCE, mails.recv()).await.expect("the mail arrives").unwrap();
        // Others tell what happened, and hold no code.
        if mail.contains("enter this code") {
            return mail;
        }
    };

    let ada = json!({ "email": "ada@x.example", "password": "correct horse" });
    let user = api.done("POST", "/auth/v1/signup", None, &ada).await;
    assert!(user["id"].is_string() && user.get("access_token").is_none(), "{user}");
    assert_eq!(
        api.refusal("POST", PASSWORD, None, &ada).await,
        refused(400, "email_not_confirmed")
    );
    let (code, _) = read_mail(&mail().await);
    let proof =
        |kind: &str, code: &str| json!({ "type": kind, "email": "ada@x.example", "token": code });
    assert_eq!(
        api.refusal("POST", "verify", None, &proof("signup", "none")).await,
        refused(403, "otp_expired")
    );
    let session = api.session("verify", &proof("signup", &code)).await;
    assert_eq!(session.user["id"], user["id"]);
    assert_eq!(
        api.refusal("POST", "verify", None, &proof("signup", &code)).await,
        refused(403, "otp_expired")
    );
    api.session(PASSWORD, &ada).await;

    // Whether there is an account shows in no answer.
    let again = api.done("POST", "/auth/v1/signup", None, &ada).await;
    let stranger = json!({ "email": "eve@x.example", "password": "correct horse" });
    let new = api.done("POST", "/auth/v1/signup", None, &stranger).await;
    let names = |user: &Value| user.as_object().unwrap().keys().cloned().collect::<Vec<_>>();
    assert_eq!(names(&again), names(&new));
    assert_ne!(again["id"], user["id"]);
    mail().await;
    for email in ["ada@x.example", "nobody@x.example"] {
        assert_eq!(
            api.done("POST", "/auth/v1/recover", None, &json!({ "email": email })).await,
            json!({})
        );
    }
    // The link signs in, and ends at the app.
    let (_, link) = read_mail(&mail().await);
    let to = api.press(&link).await;
    assert!(to.starts_with("https://app.example#access_token=ey"), "{to}");
    assert!(to.ends_with("&type=recovery"), "{to}");
    let answer = api.ask("GET", &format!("/auth/v1/{link}"), None, "").await;
    assert!(answer.header("location").contains("error_code=otp_expired"), "{answer:?}");

    // With PKCE the link ends with a code, which only the client that asked for the mail can use.
    let verifier = "v".repeat(50);
    let asked = json!({ "email": "ada@x.example", "code_challenge": verifier, "code_challenge_method": "plain" });
    api.done("POST", "/auth/v1/otp", None, &asked).await;
    let (_, link) = read_mail(&mail().await);
    let to = api.press(&link).await;
    let code = to.strip_prefix("https://app.example?code=").unwrap_or_else(|| panic!("{to}"));
    let grant = |verifier: &str| json!({ "auth_code": code, "code_verifier": verifier });
    let pkce = "token?grant_type=pkce";
    assert_eq!(
        api.refusal("POST", pkce, None, &grant("other")).await,
        refused(400, "bad_code_verifier")
    );
    assert_eq!(api.session(pkce, &grant(&verifier)).await.user["id"], user["id"]);
    assert_eq!(
        api.refusal("POST", pkce, None, &grant(&verifier)).await,
        refused(404, "flow_state_not_found")
    );

    // A new address counts once it is confirmed, by a code that was mailed to it and no other.
    api.done("PUT", "/auth/v1/user", Some(&session.access), &json!({ "email": "own@x.example" }))
        .await;
    let (own, _) = read_mail(&mail().await);
    let change = json!({ "email": "countess@x.example" });
    api.done("PUT", "/auth/v1/user", Some(&session.access), &change).await;
    let (code, _) = read_mail(&mail().await);
    let proof = |code: &str| json!({ "type": "email_change", "email": "countess@x.example", "token": code });
    assert_eq!(
        api.refusal("POST", "verify", None, &proof(&own)).await,
        refused(403, "otp_expired")
    );
    assert_eq!(api.session("verify", &proof(&code)).await.user["email"], "countess@x.example");
    // An address that another user has taken meanwhile is refused.
    api.done("PUT", "/auth/v1/user", Some(&session.access), &json!({ "email": "ada@x.example" }))
        .await;
    let (code, _) = read_mail(&mail().await);
    api.sign_up("ada@x.example", "authenticated").await;
    let proof = json!({ "type": "email_change", "email": "ada@x.example", "token": code });
    assert_eq!(api.refusal("POST", "verify", None, &proof).await, refused(422, "email_exists"));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn second_factor_is_required_once_verified() {
    let api = TestApi::start().await;
    let ada = json!({ "email": "ada@x.example", "password": "correct horse" });
    let (session, other) = (api.session("signup", &ada).await, api.session(PASSWORD, &ada).await);
    let new = json!({ "factor_type": "totp", "friendly_name": "phone" });
    let factor = api.done("POST", "/auth/v1/factors", Some(&session.access), &new).await;
    // Pages ask twice, and show the first code.
    api.done("POST", "/auth/v1/factors", Some(&session.access), &new).await;
    let path = format!("factors/{}", factor["id"].as_str().unwrap());
    let secret =
        totp_rs::Secret::try_from_base32(factor["totp"]["secret"].as_str().unwrap()).unwrap();
    let code = |step: u64| {
        let totp = totp_rs::Builder::new().with_secret(secret.clone()).build().unwrap();
        totp.generate(aerodb_api_http::clock::now_ms() / 1_000 + 30 * step).to_string()
    };
    let challenge = format!("/auth/v1/{path}/challenge");
    let challenge =
        api.done("POST", &challenge, Some(&session.access), &json!({})).await["id"].clone();
    let shown = |code: &str| json!({ "challenge_id": challenge, "code": code });
    let verify = format!("{path}/verify");
    let wrong = api.refusal("POST", &verify, Some(&session.access), &shown("000")).await;
    assert_eq!(wrong, refused(422, "mfa_verification_failed"));
    let first = code(0);
    let strong = api
        .done("POST", &format!("/auth/v1/{verify}"), Some(&session.access), &shown(&first))
        .await;
    assert_eq!(strong["user"]["factors"][0]["status"], "verified");
    let again = api.refusal("POST", &verify, Some(&session.access), &shown(&first)).await;
    assert_eq!(again, refused(422, "mfa_verification_failed"), "no code counts twice");
    // Sessions from before it are over, and new ones may not change the password without a code.
    assert_eq!(
        api.refusal("GET", "user", Some(&other.access), &json!({})).await,
        refused(401, "session_not_found")
    );
    let weak = api.session(PASSWORD, &ada).await;
    let change = json!({ "password": "battery staple" });
    assert_eq!(
        api.refusal("PUT", "user", Some(&weak.access), &change).await,
        refused(401, "insufficient_aal")
    );
    assert_eq!(
        api.refusal("DELETE", &path, Some(&weak.access), &json!({})).await,
        refused(401, "insufficient_aal")
    );
    api.done("PUT", "/auth/v1/user", strong["access_token"].as_str(), &change).await;
    api.done("DELETE", &format!("/auth/v1/{path}"), strong["access_token"].as_str(), &json!({}))
        .await;
    api.end().await;
}

/// A user has lost a phone that was signed in and showed codes.
#[tokio::test(flavor = "multi_thread")]
async fn operators_end_sessions_and_remove_factors() {
    let api = TestApi::start().await;
    let ada = json!({ "email": "ada@x.example", "password": "correct horse" });
    let (phone, laptop) = (api.session("signup", &ada).await, api.session(PASSWORD, &ada).await);
    let new = json!({ "factor_type": "totp", "friendly_name": "phone" });
    api.done("POST", "/auth/v1/factors", Some(&laptop.access), &new).await;
    let path = format!("/auth/v1/admin/users/{}", phone.user["id"].as_str().unwrap());
    let read =
        async |what: &str| api.done("GET", &format!("{path}/{what}"), Some(KEY), &json!({})).await;
    let end = async |what: &str| {
        api.done("DELETE", &format!("{path}/{what}"), Some(KEY), &json!({})).await
    };
    let is_in = async |session: &TestSession| {
        api.ask("GET", "/auth/v1/user", Some(&session.access), "").await.status == 200
    };

    let sessions = read("sessions").await["items"].clone();
    assert_eq!(sessions.as_array().unwrap().len(), 2, "{sessions}");
    // The newest is first.
    end(&format!("sessions/{}", sessions[1]["id"].as_str().unwrap())).await;
    assert_eq!((is_in(&phone).await, is_in(&laptop).await), (false, true));
    let factors = read("factors").await;
    assert_eq!(
        (&factors[0]["friendly_name"], &factors[0]["status"]),
        (&"phone".into(), &"unverified".into())
    );
    end(&format!("factors/{}", factors[0]["id"].as_str().unwrap())).await;
    assert_eq!(read("factors").await, json!([]));
    end("sessions").await;
    assert!(!is_in(&laptop).await);
    assert_eq!(read("sessions").await["items"], json!([]));
    api.end().await;
}

/// An answer of GitHub's API.
fn of_github(headers: &HeaderMap, answer: Value) -> Result<axum::Json<Value>, StatusCode> {
    match headers.get("authorization").is_some_and(|token| token == "Bearer gho_1") {
        true => Ok(axum::Json(answer)),
        false => Err(StatusCode::UNAUTHORIZED),
    }
}

/// An OpenID Connect provider at which every user is signed in already. The code that it gives is
/// the nonce, which its id token has to repeat. It is a GitHub of a company as well.
pub(super) async fn provider() -> (String, Arc<aerodb_api_core::caller::KeySet>) {
    use axum::extract::Form;
    use axum::routing::{get, post};
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let issuer = format!("http://{}", listener.local_addr().unwrap());
    let keys = Arc::new(aerodb_api_core::caller::KeySet::generate_unstored().unwrap());
    let discovery = json!({
        "issuer": issuer, "authorization_endpoint": format!("{issuer}/authorize"),
        "token_endpoint": format!("{issuer}/token"), "jwks_uri": format!("{issuer}/keys"),
    });
    let published = keys.to_jwks();
    let (named, signing) = (issuer.clone(), keys.clone());
    let token = move |Form(form): Form<std::collections::HashMap<String, String>>| async move {
        assert_eq!((&*form["client_id"], &*form["client_secret"]), ("app", "hush"));
        let now_ms = aerodb_api_http::clock::now_ms();
        let claims = json!({
            "iss": named, "aud": "app", "sub": "42", "exp": now_ms / 1_000 + 60, "nonce": form["code"],
            "email": "Ada@x.example", "email_verified": true, "name": "Ada",
        });
        axum::Json(json!({
            "access_token": "theirs", "refresh_token": "for later",
            "id_token": signing.sign(&claims, now_ms).unwrap(),
        }))
    };
    let octocat = || json!({ "id": 583_231, "login": "octocat", "name": null });
    let emails = || {
        json!([
            { "email": "old@x.example", "verified": true, "primary": false },
            { "email": "octocat@x.example", "verified": true, "primary": true },
        ])
    };
    let routes = Router::new()
        .route(
            "/.well-known/openid-configuration",
            get(move || async move { axum::Json(discovery) }),
        )
        .route("/keys", get(move || async move { axum::Json(published) }))
        .route("/token", post(token))
        .route(
            "/login/oauth/access_token",
            post(|| async { axum::Json(json!({ "access_token": "gho_1" })) }),
        )
        .route(
            "/api/v3/user",
            get(move |headers: HeaderMap| async move { of_github(&headers, octocat()) }),
        )
        .route(
            "/api/v3/user/emails",
            get(move |headers: HeaderMap| async move { of_github(&headers, emails()) }),
        );
    tokio::spawn(async move { axum::serve(listener, routes).await });
    (issuer, keys)
}

#[tokio::test(flavor = "multi_thread")]
async fn oauth_providers_sign_users_in() {
    let api = TestApi::start().await;
    let provider =
        json!({ "issuer": provider().await.0, "client_id": "app", "client_secret": "hush" });
    let settings = json!({
        "site_url": "https://app.example", "public_url": "https://db.example",
        "providers": { "company": provider, "github": provider },
    });
    let shown = api.done("PATCH", "/admin/settings/auth", Some(KEY), &settings).await;
    assert!(!shown.to_string().contains("hush"), "{shown}");
    // A user that is there already, with the same address.
    let new = json!({ "email": "ada@x.example", "email_confirm": true });
    let ada = api.done("POST", "/auth/v1/admin/users", Some(KEY), &new).await;
    let parameter = |url: &str, name: &str| {
        let value =
            url.split_once(&format!("{name}=")).unwrap_or_else(|| panic!("{name}: {url}")).1;
        value.split(['&', '#']).next().unwrap().to_owned()
    };
    let sign_in = async |provider: &str| {
        let begun =
            api.ask("GET", &format!("/auth/v1/authorize?provider={provider}"), None, "").await;
        let to = begun.header("location").to_owned();
        assert!(begun.status == 302 && to.contains("/authorize?client_id=app&"), "{begun:?}");
        // The mock issuer copies the code into the ID token's nonce. GitHub has no ID tokens.
        let code = if provider == "github" { "code".to_owned() } else { parameter(&to, "nonce") };
        let back = format!("/auth/v1/callback?state={}&code={code}", parameter(&to, "state"));
        let ended = api.ask("GET", &back, None, "").await.header("location").to_owned();
        let again = api.ask("GET", &back, None, "").await;
        assert!(again.header("location").contains("error_code=bad_oauth_state"), "{again:?}");
        let token = parameter(&ended, "access_token");
        api.done("GET", "/auth/v1/user", Some(&token), &json!({})).await
    };
    for _ in 0..2 {
        let user = sign_in("company").await;
        assert_eq!(
            (&user["id"], &user["app_metadata"]["providers"]),
            (&ada["id"], &json!(["email", "company"]))
        );
    }
    let octocat = sign_in("github").await;
    assert_eq!(
        (&octocat["email"], &octocat["user_metadata"]["user_name"]),
        (&json!("octocat@x.example"), &json!("octocat"))
    );
    let unknown = api.refusal("GET", "authorize?provider=other", None, &json!({})).await;
    assert_eq!(unknown, refused(400, "provider_disabled"));
    api.end().await;
}
