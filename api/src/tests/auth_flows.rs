//! Flows that complete later recheck who began them, and operators leave a trail.

use serde_json::json;

use super::account_security::link_of;
use super::auth::{provider, refused};
use super::identities::way_back;
use super::*;

const ANN: &str = "ann@x.example";
const GENERATE_LINK: &str = "/auth/v1/admin/generate_link";

impl TestApi {
    async fn with_oauth(limits: Value) -> Self {
        let api = Self::start().await;
        let company =
            json!({ "issuer": provider().await.0, "client_id": "app", "client_secret": "hush" });
        let settings = json!({
            "public_url": "https://db.example", "providers": { "company": company }, "limits": limits,
        });
        api.done("PATCH", "/admin/settings/auth", Some(KEY), &settings).await;
        api
    }

    async fn revoke_session(&self, token: &str) {
        self.done("POST", "/auth/v1/logout?scope=local", Some(token), &json!({})).await;
    }

    /// The admin route of the user with this token.
    async fn admin_path(&self, token: &str) -> String {
        let user = self.done("GET", "/auth/v1/user", Some(token), &json!({})).await;
        format!("/auth/v1/admin/users/{}", user["id"].as_str().unwrap())
    }

    /// Audit entries that match `query`, the newest first.
    async fn audit_entries(&self, query: &str) -> Vec<Value> {
        let page = self.get(&format!("/admin/audit?{query}")).await.json();
        page["items"].as_array().unwrap().clone()
    }

    /// The body of `verify` for a new magic link for Ann.
    async fn issue_magic_link(&self, operator: &str) -> Value {
        let wanted = json!({ "type": "magiclink", "email": ANN });
        let link = self.done("POST", GENERATE_LINK, Some(operator), &wanted).await;
        json!({ "type": "magiclink", "token_hash": link["hashed_token"] })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_session_cannot_finish_linking_an_identity() {
    let api = TestApi::with_oauth(json!({})).await;
    let ann = api.sign_up(ANN, "authenticated").await;
    let path = api.admin_path(&ann).await;
    let begin = "/auth/v1/user/identities/authorize?provider=company";
    let back = way_back(&api.done("GET", begin, Some(&ann), &json!({})).await);
    api.revoke_session(&ann).await;
    let form = format!("{}&agreed=true", back.split_once('?').unwrap().1);
    let response = api.ask("POST", "/auth/v1/callback", None, &form).await;
    assert!(response.header("location").contains("error_code=session_not_found"), "{response:?}");
    assert_eq!(api.get(&path).await.json()["app_metadata"]["providers"], json!(["email"]));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_session_cannot_finish_changing_the_email_address() {
    let api = TestApi::with_mails(json!({ "secure_email_change": false })).await;
    let (ann, new) = (api.sign_up(ANN, "authenticated").await, "thief@x.example");
    let path = api.admin_path(&ann).await;
    api.done("PUT", "/auth/v1/user", Some(&ann), &json!({ "email": new })).await;
    api.mail_to(new, "").await;
    api.revoke_session(&ann).await;
    let resend = json!({ "type": "email_change", "email": new });
    api.done("POST", "/auth/v1/resend", None, &resend).await;
    let location = api.press(&link_of(&api.nth_mail_to(new, "", 2).await)).await;
    assert!(location.contains("error_code=otp_expired"), "{location}");
    assert_eq!(api.get(&path).await.json()["email"], ANN);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_links_recheck_issuer_and_target() {
    let api = TestApi::start().await;
    let support = api.sign_up_operator("support").await;
    let ann = api.admin_path(&api.sign_up(ANN, "authenticated").await).await;
    let issuer = api.admin_path(&support).await;
    let expired = refused(403, "otp_expired");
    for (path, change, undo) in [
        (
            &ann,
            json!({ "role": "admin", "operator_role": "owner" }),
            json!({ "role": "authenticated" }),
        ),
        (&issuer, json!({ "operator_role": "viewer" }), json!({ "operator_role": "support" })),
        (&issuer, json!({ "ban_duration": "1h" }), json!({ "ban_duration": "none" })),
    ] {
        let link = api.issue_magic_link(&support).await;
        api.done("PUT", path, Some(KEY), &change).await;
        assert_eq!(api.refusal("POST", "verify", None, &link).await, expired, "{change}");
        api.done("PUT", path, Some(KEY), &undo).await;
        api.done("POST", "/auth/v1/verify", None, &link).await;
    }
    let link = api.issue_magic_link(&support).await;
    api.revoke_session(&support).await;
    assert_eq!(api.refusal("POST", "verify", None, &link).await, expired);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn promotion_revokes_only_sessions_of_lesser_operators() {
    let api = TestApi::with_mails(json!({})).await;
    let support = api.sign_up_operator("support").await;
    let by_password = api.sign_up(ANN, "authenticated").await;
    let ann = api.admin_path(&by_password).await;
    let refresh = "token?grant_type=refresh_token";
    let mut sessions = Vec::new();
    for operator in [KEY, &*support] {
        let link = api.issue_magic_link(operator).await;
        let session = api.done("POST", "/auth/v1/verify", None, &link).await;
        // A refresh rewrites the session, which must not change how it is treated.
        let token = json!({ "refresh_token": session["refresh_token"] });
        sessions.push(api.done("POST", &format!("/auth/v1/{refresh}"), None, &token).await);
    }
    let by_owner = sessions[0]["access_token"].as_str().unwrap();
    let by_support = sessions[1]["access_token"].as_str().unwrap();

    // An invitation goes to the user, whoever sends it.
    let email = "bob@x.example";
    api.done("POST", "/auth/v1/invite", Some(&support), &json!({ "email": email })).await;
    let location = api.press(&link_of(&api.mail_to(email, "").await)).await;
    let invited = location.split_once("access_token=").unwrap().1.split('&').next().unwrap();
    let bob = api.admin_path(invited).await;

    api.done("PUT", &ann, Some(KEY), &json!({ "role": "editor" })).await;
    assert_eq!(api.admin_path(by_support).await, ann);
    for user in [&ann, &bob] {
        api.done("PUT", user, Some(KEY), &json!({ "role": "admin", "operator_role": "owner" }))
            .await;
    }
    for (name, token, status) in [
        ("password", &*by_password, 200),
        ("owner's link", by_owner, 200),
        ("invitation", invited, 200),
        ("support's link", by_support, 401),
    ] {
        let response = api.ask("GET", "/admin/api-keys", Some(token), "").await;
        assert_eq!(response.status, status, "{name}: {response:?}");
    }
    let token = json!({ "refresh_token": sessions[1]["refresh_token"] });
    let refusal = api.refusal("POST", refresh, None, &token).await;
    assert_eq!(refusal, refused(400, "refresh_token_not_found"));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_links_and_their_use_are_audited() {
    let api = TestApi::with_mails(json!({})).await;
    let support = api.sign_up_operator("support").await;
    api.sign_up(ANN, "authenticated").await;
    let link = api.issue_magic_link(&support).await;
    api.done("POST", "/auth/v1/verify", None, &link).await;
    api.done("POST", "/auth/v1/invite", Some(&support), &json!({ "email": "bob@x.example" })).await;

    let path = api.admin_path(&support).await;
    let entries =
        api.audit_entries(&format!("actor=user%20{}", path.rsplit('/').next().unwrap())).await;
    let actions: Vec<_> = entries.iter().rev().map(|entry| &entry["action"]).collect();
    assert_eq!(actions, ["link_generated", "link_used", "user_created", "user_invited"]);
    assert!(!json!(entries).to_string().contains(link["token_hash"].as_str().unwrap()));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_operators_are_reported_and_audited() {
    let api = TestApi::start().await;
    let new = json!({ "email": "root@x.example", "role": "admin", "operator_role": "owner" });
    let created = api.done("POST", "/auth/v1/admin/users", Some(KEY), &new).await;
    assert!(created["warnings"][0].as_str().unwrap().contains("`owner`"), "{created}");
    let ann = api.admin_path(&api.sign_up(ANN, "authenticated").await).await;
    for (change, warns) in [
        (json!({ "role": "editor" }), false),
        (json!({ "role": "admin", "operator_role": "viewer" }), true),
        (json!({ "role": "admin", "user_metadata": { "a": 1 } }), false),
        (json!({ "operator_role": "developer" }), true),
        (json!({ "role": "authenticated" }), false),
    ] {
        let changed = api.done("PUT", &ann, Some(KEY), &change).await;
        assert_eq!(changed.get("warnings").is_some(), warns, "{change}");
    }
    let users = json!({ "users": [{ "id": "imported", "role": "admin" }] });
    api.done("POST", "/auth/v1/admin/users/import", Some(KEY), &users).await;
    assert_eq!(api.get("/auth/v1/admin/users/imported").await.json()["role"], "authenticated");

    let entries = api.audit_entries("action=operator_granted").await;
    let roles: Vec<_> = entries.iter().map(|entry| &entry["detail"]["operator_role"]).collect();
    assert_eq!(roles, ["developer", "viewer", "owner"]);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn oauth_flows_are_rate_limited() {
    let api = TestApi::with_oauth(json!({ "requests_per_address_max": 3 })).await;
    let mut statuses = Vec::new();
    for _ in 0..4 {
        let response = api.ask("GET", "/auth/v1/authorize?provider=company", None, "").await;
        statuses.push(response.status.as_u16());
    }
    assert_eq!(statuses, [302, 302, 302, 429]);
    let new = json!({ "email": ANN, "password": "correct horse" });
    api.done("POST", "/auth/v1/signup", None, &new).await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refreshing_in_a_loop_stops_writing() {
    let api = TestApi::start().await;
    let new = json!({ "email": ANN, "password": "correct horse" });
    let mut token = api.done("POST", "/auth/v1/signup", None, &new).await["refresh_token"].clone();
    let mut rotations = 0;
    loop {
        let body = json!({ "refresh_token": token });
        let session =
            api.done("POST", "/auth/v1/token?grant_type=refresh_token", None, &body).await;
        if session["refresh_token"] == token {
            break;
        }
        (token, rotations) = (session["refresh_token"].clone(), rotations + 1);
        assert!(rotations < 400, "every refresh rotates the token");
    }
    assert!(rotations >= 300, "{rotations}");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn email_change_links_recheck_their_issuer_and_are_audited() {
    let api = TestApi::start().await;
    let support = api.sign_up_operator("support").await;
    let ann = api.admin_path(&api.sign_up(ANN, "authenticated").await).await;
    let new = "new@x.example";
    let mut proofs = Vec::new();
    for kind in ["email_change_current", "email_change_new"] {
        let wanted = json!({ "type": kind, "email": ANN, "new_email": new });
        let link = api.done("POST", GENERATE_LINK, Some(&support), &wanted).await;
        proofs.push(json!({ "type": "email_change", "token_hash": link["hashed_token"] }));
    }
    api.done("POST", "/auth/v1/verify", None, &proofs[0]).await;
    // Support staff cannot manage an admin, even with a link from before the promotion.
    api.done("PUT", &ann, Some(KEY), &json!({ "role": "admin", "operator_role": "owner" })).await;
    let response = api.ask("POST", "/auth/v1/verify", None, &proofs[1].to_string()).await;
    assert_eq!(response.status, 403, "{response:?}");
    api.done("PUT", &ann, Some(KEY), &json!({ "role": "authenticated" })).await;
    api.done("POST", "/auth/v1/verify", None, &proofs[1]).await;
    assert_eq!(api.get(&ann).await.json()["email"], new);
    for action in ["link_generated", "link_used"] {
        assert_eq!(api.audit_entries(&format!("action={action}")).await.len(), 2, "{action}");
    }
    api.end().await;
}
