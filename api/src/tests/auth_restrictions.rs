//! Auth settings that restrict sign-up, sign-in and sessions.

use serde_json::json;

use super::account_security::{link_of, token_of};
use super::auth::refused;
use super::third_party::ShiftedClock;
use super::*;

const ADA: &str = "ada@x.example";
const PASSWORD: &str = "token?grant_type=password";
const EMAIL_DISABLED: &str = "email_provider_disabled";

fn build_login(email: &str) -> Value {
    json!({ "email": email, "password": "correct horse" })
}

async fn configure(api: &TestApi, settings: Value) {
    api.done("PATCH", "/admin/settings/auth", Some(KEY), &settings).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn required_confirmation_fails_closed_without_an_smtp_server() {
    let api = TestApi::start().await;
    let token = api.sign_up("bob@x.example", "authenticated").await;
    configure(&api, json!({ "require_email_confirmation": true, "autoconfirm": true })).await;
    let expected = refused(422, EMAIL_DISABLED);
    assert_eq!(api.refusal("POST", "signup", None, &build_login(ADA)).await, expected);
    assert_eq!(api.refusal("PUT", "user", Some(&token), &json!({ "email": ADA })).await, expected);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn email_change_is_verified_despite_autoconfirm() {
    let settings = json!({ "autoconfirm": true });
    let api = TestApi::with_mails(settings).await;
    let session = api.done("POST", "/auth/v1/signup", None, &build_login(ADA)).await;
    let (token, change) = (Some(token_of(&session)), json!({ "email": "new@x.example" }));
    assert_eq!(api.done("PUT", "/auth/v1/user", token, &change).await["email"], ADA);
    api.press(&link_of(&api.mail_to("new@x.example", "").await)).await;
    assert_eq!(api.done("GET", "/auth/v1/user", token, &json!({})).await["email"], "new@x.example");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn email_sign_in_is_disabled_except_for_admins() {
    let api = TestApi::with_mails(json!({ "anonymous_users": true })).await;
    api.sign_up(ADA, "authenticated").await;
    configure(&api, json!({ "disable_email_sign_in": true })).await;
    for (path, status) in [("signup", 400), (PASSWORD, 422), ("otp", 422), ("recover", 422)] {
        let found = api.refusal("POST", path, None, &build_login(ADA)).await;
        assert_eq!(found, refused(status, EMAIL_DISABLED), "{path}");
    }
    assert_eq!(api.get("/auth/v1/settings").await.json()["external"]["email"], false);
    api.done("POST", "/auth/v1/signup", None, &json!({})).await;
    api.sign_up("admin@x.example", "admin").await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn manual_linking_can_be_disabled() {
    let api = TestApi::start().await;
    let token = api.sign_up(ADA, "authenticated").await;
    configure(&api, json!({ "disable_manual_linking": true })).await;
    for (method, path) in
        [("GET", "user/identities/authorize?provider=company"), ("DELETE", "user/identities/1")]
    {
        let found = api.refusal(method, path, Some(&token), &json!({})).await;
        assert_eq!(found, refused(404, "manual_linking_disabled"), "{path}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_expire_by_age_and_by_inactivity() {
    for (setting, refreshes) in [
        ("session_max_seconds", [(400, true), (300, true), (400, false)]),
        ("session_idle_seconds", [(700, true), (700, true), (1_100, false)]),
    ] {
        let (api, clock) = ShiftedClock::start_api().await;
        let mut session = api.done("POST", "/auth/v1/signup", None, &build_login(ADA)).await;
        configure(&api, json!({ (setting): 1_000 })).await;
        for (seconds, is_valid) in refreshes {
            clock.advance(&api, seconds).await;
            let body = json!({ "refresh_token": session["refresh_token"] }).to_string();
            let path = "/auth/v1/token?grant_type=refresh_token";
            let response = api.ask("POST", path, None, &body).await;
            let expected = if is_valid { 200 } else { 400 };
            assert_eq!(response.status.as_u16(), expected, "{setting}: {response:?}");
            session = response.json();
        }
        api.end().await;
    }
}
