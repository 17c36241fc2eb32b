//! Ways to sign in that users add to their accounts, and guests that become full users.

use serde_json::json;

use super::account_security::{link_of, token_of};
use super::auth::provider;
use super::*;

const ADA: &str = "ada@x.example";

impl TestApi {
    /// A guest's session.
    async fn guest(&self, name: &str) -> Value {
        let data = json!({ "data": { "name": name } });
        let session = self.done("POST", "/auth/v1/signup", None, &data).await;
        assert_eq!(session["user"]["is_anonymous"], true, "{session}");
        session
    }

    /// Signs in at the provider that `begun` names, and goes back: where the browser ends.
    pub(super) async fn sign_in_there(&self, begun: &Value) -> String {
        self.ask("GET", &way_back(begun), None, "").await.header("location").to_owned()
    }

    /// The user whose tokens are in an address.
    pub(super) async fn user_in(&self, address: &str) -> Value {
        let token = address.split_once("access_token=").unwrap_or_else(|| panic!("{address}")).1;
        let token = token.split('&').next().unwrap();
        self.done("GET", "/auth/v1/user", Some(token), &json!({})).await
    }
}

/// Where the provider that `begun` names sends the browser.
pub(super) fn way_back(begun: &Value) -> String {
    let to = begun["url"].as_str().unwrap();
    let parameter =
        |name: &str| to.split_once(&format!("{name}=")).unwrap().1.split('&').next().unwrap();
    format!("/auth/v1/callback?state={}&code={}", parameter("state"), parameter("nonce"))
}

/// A user begins to link a service, and sends someone else to the provider.
#[tokio::test(flavor = "multi_thread")]
async fn browsers_are_asked_before_a_full_user_gets_an_identity() {
    let api = TestApi::start().await;
    let company =
        json!({ "issuer": provider().await.0, "client_id": "app", "client_secret": "hush" });
    let settings =
        json!({ "public_url": "https://db.example", "providers": { "company": company } });
    api.done("PATCH", "/admin/settings/auth", Some(KEY), &settings).await;
    let token = api.sign_up("bob@x.example", "authenticated").await;
    let providers = async || {
        let user = api.done("GET", "/auth/v1/user", Some(&token), &json!({})).await;
        user["app_metadata"]["providers"].clone()
    };
    let path = "/auth/v1/user/identities/authorize?provider=company";
    let back = way_back(&api.done("GET", path, Some(&token), &json!({})).await);
    let asked = api.ask("GET", &back, None, "").await;
    assert_eq!(asked.status, 200, "{asked:?}");
    assert!(String::from_utf8_lossy(&asked.body).contains("bob@x.example"), "{asked:?}");
    let form = format!("{}&agreed=true", back.split_once('?').unwrap().1);
    for (site, status, linked) in
        [("cross-site", 200, json!(["email"])), ("same-origin", 303, json!(["email", "company"]))]
    {
        let request = Request::builder()
            .method("POST")
            .uri("/auth/v1/callback")
            .header("content-type", "application/x-www-form-urlencoded")
            .header("sec-fetch-site", site)
            .body(Body::from(form.clone()))
            .unwrap();
        let answer = api.service.answer(request).await;
        assert_eq!(answer.status(), status, "{answer:?}");
        assert_eq!(providers().await, linked, "{site}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scopes_and_parameters_reach_the_provider() {
    let api = TestApi::start().await;
    let company = json!({
        "issuer": provider().await.0, "client_id": "app", "client_secret": "hush",
        "scopes": ["groups"],
    });
    let settings =
        json!({ "public_url": "https://db.example", "providers": { "company": company } });
    api.done("PATCH", "/admin/settings/auth", Some(KEY), &settings).await;
    let path = "/auth/v1/authorize?provider=company&skip_http_redirect=true&scopes=files+email\
                &prompt=select_account&access_type=offline&redirect_uri=https://evil.example";
    let begun = api.done("GET", path, None, &json!({})).await;
    let url = begun["url"].as_str().unwrap();
    for part in [
        "&scope=groups%20openid%20email%20profile%20files&",
        "&prompt=select_account",
        "&access_type=offline",
    ] {
        assert!(url.contains(part), "{part}: {url}");
    }
    assert!(!url.contains("evil") && !url.contains("skip_http_redirect"), "{url}");
    let to = api.sign_in_there(&begun).await;
    assert!(to.ends_with("&provider_token=theirs&provider_refresh_token=for%20later"), "{to}");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn guests_become_full_users_by_a_provider() {
    let api = TestApi::start().await;
    let (issuer, keys) = provider().await;
    let company = json!({ "issuer": issuer, "client_id": "app", "client_secret": "hush" });
    let settings = json!({
        "public_url": "https://db.example", "anonymous_users": true,
        "providers": { "company": company },
    });
    api.done("PATCH", "/admin/settings/auth", Some(KEY), &settings).await;
    let guest = api.guest("Guest").await;
    let path = "/auth/v1/user/identities/authorize?provider=company&skip_http_redirect=true";
    let begun = api.done("GET", path, Some(token_of(&guest)), &json!({})).await;
    let user = api.user_in(&api.sign_in_there(&begun).await).await;
    assert_eq!(
        (&user["id"], &user["email"], &user["is_anonymous"]),
        (&guest["user"]["id"], &json!(ADA), &json!(false))
    );
    // What the guest has said stays, and the provider adds to it.
    let metadata = &user["user_metadata"];
    assert_eq!((&metadata["name"], &metadata["full_name"]), (&json!("Guest"), &json!("Ada")));
    assert_eq!(api.ask("GET", "/auth/v1/user", Some(token_of(&guest)), "").await.status, 401);
    let path = "/admin/audit?action=identity_linked";
    let log = api.done("GET", path, Some(KEY), &json!({})).await;
    assert_eq!(log["items"][0]["target"], user["id"]);

    // Another guest cannot have the address, and signs in instead.
    let other = api.guest("Other").await;
    let now_ms = aerodb_api_http::clock::now_ms();
    let grant = |subject: &str, email: Option<&str>| {
        let claims = json!({
            "iss": issuer, "aud": "app", "sub": subject, "exp": now_ms / 1_000 + 60,
            "email": email, "email_verified": email.is_some(),
        });
        let token = keys.sign(&claims, now_ms).unwrap();
        json!({ "provider": "company", "id_token": token, "link_identity": true })
    };
    let path = "/auth/v1/token?grant_type=id_token";
    for (subject, email, status, code) in [
        ("7", Some(ADA), 422, "email_exists"),
        ("42", None, 422, "identity_already_exists"),
        ("7", None, 200, ""),
    ] {
        let body = grant(subject, email).to_string();
        let answer = api.ask("POST", path, Some(token_of(&other)), &body).await;
        let said = answer.json();
        let found = said["code"].as_str().unwrap_or_default();
        assert_eq!((answer.status.as_u16(), found), (status, code), "{answer:?}");
        if status == 200 {
            assert_eq!(said["user"]["id"], other["user"]["id"]);
            assert_eq!(said["user"]["is_anonymous"], false);
        }
    }
    // Only users link anything.
    let body = grant("8", None).to_string();
    assert_eq!(api.ask("POST", path, None, &body).await.status, 401);
    api.end().await;
}

/// A guest prepares ways to sign in, and sends someone else to the provider.
#[tokio::test(flavor = "multi_thread")]
async fn secrets_of_a_guest_end_with_a_provider() {
    let api = TestApi::with_mails(json!({ "anonymous_users": true })).await;
    let company =
        json!({ "issuer": provider().await.0, "client_id": "app", "client_secret": "hush" });
    let settings = json!({ "providers": { "company": company } });
    api.done("PATCH", "/admin/settings/auth", Some(KEY), &settings).await;
    let guest = api.guest("Guest").await;
    let (strong, _, _) = api.with_factor(token_of(&guest)).await;
    let change = json!({ "email": "guest@x.example", "password": "of a stranger" });
    api.done("PUT", "/auth/v1/user", Some(&strong), &change).await;
    let mailed = link_of(&api.mail_to("guest@x.example", "new email address").await);
    let path = "/auth/v1/user/identities/authorize?provider=company&skip_http_redirect=true";
    let begun = api.done("GET", path, Some(&strong), &json!({})).await;
    let user = api.user_in(&api.sign_in_there(&begun).await).await;
    assert_eq!((&user["id"], &user["email"]), (&guest["user"]["id"], &json!(ADA)));
    assert_eq!((user.get("factors"), user.get("new_email")), (None, None), "{user}");
    assert_eq!(api.password_status(ADA, "of a stranger").await, 400);
    let used = api.ask("GET", &mailed, None, "").await;
    assert!(used.header("location").contains("error_code=otp_expired"), "{used:?}");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn guests_become_full_users_by_an_address() {
    let api = TestApi::with_mails(json!({ "anonymous_users": true })).await;
    let guest = api.guest("Ada").await;
    let put = async |change: Value| {
        api.ask("PUT", "/auth/v1/user", Some(token_of(&guest)), &change.to_string()).await
    };
    let alone = put(json!({ "password": "correct horse" })).await;
    assert_eq!((alone.status.as_u16(), &alone.json()["code"]), (422, &json!("validation_failed")));
    let both = put(json!({ "email": ADA, "password": "correct horse" })).await.json();
    assert_eq!((&both["new_email"], &both["is_anonymous"]), (&json!(ADA), &json!(true)));
    let to = api.press(&link_of(&api.mail_to(ADA, "new email address").await)).await;
    let user = api.user_in(&to).await;
    assert_eq!(
        (&user["id"], &user["email"], &user["is_anonymous"]),
        (&guest["user"]["id"], &json!(ADA), &json!(false))
    );
    let grant = json!({ "email": ADA, "password": "correct horse" });
    api.done("POST", "/auth/v1/token?grant_type=password", None, &grant).await;
    api.end().await;
}
