//! Accounts: limits on wrong passwords, lists of sessions, mailed codes, profiles.

use aerodb_engine::credential::SESSIONS;
use aerodb_engine::prepare::SystemWrite;
use serde_json::json;

use super::*;

const PASSWORD: &str = "/auth/v1/token?grant_type=password";

impl TestApi {
    /// The session of a new user.
    async fn new_user(&self, email: &str) -> Value {
        let new = json!({ "email": email, "password": "correct horse", "data": { "name": "Ada", "role": "admin" } });
        self.done("POST", "/auth/v1/signup", None, &new).await
    }

    /// The status and the code with which a request is refused.
    async fn refusal_of(
        &self,
        method: &str,
        path: &str,
        credential: Option<&str>,
        body: &Value,
    ) -> (u16, String) {
        let answer = self.ask(method, path, credential, &body.to_string()).await;
        (answer.status.as_u16(), answer.json()["code"].as_str().unwrap_or_default().to_owned())
    }
}

fn refused(status: u16, code: &str) -> (u16, String) {
    (status, code.to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn password_sign_in_is_rate_limited_per_account() {
    let api = TestApi::start().await;
    let settings = json!({ "limits": { "failures_per_account_max": 3 } });
    api.done("PATCH", "/admin/settings/auth", Some(KEY), &settings).await;
    api.new_user("ada@x.example").await;
    api.new_user("bob@x.example").await;
    let with = |email: &str, password: &str| json!({ "email": email, "password": password });
    // Whether there is such an account shows in nothing.
    for email in ["ada@x.example", "nobody@x.example"] {
        for _ in 0..3 {
            let wrong = api.refusal_of("POST", PASSWORD, None, &with(email, "wrong")).await;
            assert_eq!(wrong, refused(400, "invalid_credentials"));
        }
        let answer =
            api.ask("POST", PASSWORD, None, &with(email, "correct horse").to_string()).await;
        assert_eq!(
            (answer.status.as_u16(), answer.json()["code"].as_str()),
            (429, Some("over_request_rate_limit"))
        );
        assert!(
            (1_000..=1_201).contains(&answer.header("retry-after").parse::<u32>().unwrap()),
            "{answer:?}"
        );
    }
    for _ in 0..5 {
        api.done("POST", PASSWORD, None, &with("bob@x.example", "correct horse")).await;
    }
    let path = "/admin/audit?action=sign_in_failed&target=ada@x.example";
    let noted = timeout(PATIENCE, async {
        loop {
            let found = api.done("GET", path, Some(KEY), &json!({})).await;
            // Failures of some seconds are one entry; a busy machine may spread them over several.
            let entries = found["items"].as_array().unwrap().clone();
            let count: u64 =
                entries.iter().filter_map(|entry| entry["detail"]["count"].as_u64()).sum();
            match entries.first() {
                Some(entry) if count >= 3 => return (entry["detail"]["code"].clone(), count),
                _ => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    });
    assert_eq!(noted.await.expect("failures are noted"), ("invalid_credentials".into(), 3));
    api.end().await;
}

/// The entry comes with the change: what is refused, or changes nothing, has none.
#[tokio::test(flavor = "multi_thread")]
async fn audit_log_has_changes_of_permissions() {
    let api = TestApi::start().await;
    api.done("POST", "/admin/collections", Some(KEY), &json!({ "name": "notes" })).await;
    let policy = json!({ "name": "own", "operation": "all", "using": { "owner": "$auth.uid" } });
    let policies = "/admin/collections/notes/policies";
    api.done("POST", policies, Some(KEY), &policy).await;
    assert_eq!(
        api.refusal_of("POST", policies, Some(KEY), &policy).await,
        refused(409, "policy_exists")
    );
    api.done("PATCH", &format!("{policies}/own"), Some(KEY), &json!({ "enabled": false })).await;
    api.done("PATCH", &format!("{policies}/own"), Some(KEY), &json!({ "enabled": false })).await;
    api.done("DELETE", &format!("{policies}/own"), Some(KEY), &Value::Null).await;
    api.done("DELETE", "/admin/collections/notes", Some(KEY), &Value::Null).await;
    api.done("POST", "/storage/v1/bucket", Some(KEY), &json!({ "id": "notes", "name": "notes" }))
        .await;
    let key = api.done("POST", "/admin/s3-keys", Some(KEY), &json!({ "name": "backup" })).await;
    let log = api.done("GET", "/admin/audit?target=notes", Some(KEY), &Value::Null).await;
    let entries = log["items"].as_array().unwrap();
    let actions: Vec<&str> =
        entries.iter().rev().map(|entry| entry["action"].as_str().unwrap()).collect();
    let expected = [
        "collection_created",
        "policy_created",
        "policy_changed",
        "policy_dropped",
        "collection_dropped",
        "bucket_created",
    ];
    assert_eq!(actions, expected);
    let changed = &entries[3];
    assert_eq!(
        (&changed["detail"]["name"], &changed["detail"]["enabled"]),
        (&json!("own"), &json!(false))
    );
    let log = api.done("GET", "/admin/audit?action=s3_key_created", Some(KEY), &Value::Null).await;
    assert_eq!(log["items"][0]["target"], key["access_key_id"]);
    assert!(!log.to_string().contains(key["secret_access_key"].as_str().unwrap()));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_are_listed_and_ended_by_their_user() {
    let api = TestApi::start().await;
    let first = api.new_user("ada@x.example").await;
    let second = api
        .done(
            "POST",
            PASSWORD,
            None,
            &json!({ "email": "ada@x.example", "password": "correct horse" }),
        )
        .await;
    let (first, second) = (first["access_token"].as_str(), second["access_token"].as_str());
    let other = api.new_user("bob@x.example").await;
    let sessions = |listed: &Value| -> Vec<(String, bool)> {
        let one = |session: &Value| {
            (session["id"].as_str().unwrap().into(), session["is_current"].as_bool().unwrap())
        };
        listed["items"].as_array().unwrap().iter().map(one).collect()
    };
    let listed = sessions(&api.done("GET", "/auth/v1/user/sessions", first, &json!({})).await);
    assert_eq!(listed.iter().map(|(_, is_current)| *is_current).collect::<Vec<_>>(), [false, true]);
    let path = format!("/auth/v1/user/sessions/{}", listed[0].0);
    assert_eq!(
        api.refusal_of("DELETE", &path, other["access_token"].as_str(), &json!({})).await.0,
        404
    );
    api.done("DELETE", &path, first, &json!({})).await;
    let gone = refused(401, "session_not_found");
    assert_eq!(api.refusal_of("GET", "/auth/v1/user", second, &json!({})).await, gone);
    assert_eq!(
        sessions(&api.done("GET", "/auth/v1/user/sessions", first, &json!({})).await).len(),
        1
    );
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reauthentication_needs_a_mailed_code_for_a_new_password() {
    let api = TestApi::start().await;
    aerodb_api_core::outbox::start(api.state.clone(), aerodb_api_auth::outbox_jobs().into());
    let settings = json!({
        "public_url": "https://db.example", "mail_sender": "App <app@x.example>", "smtp_url": "keep:",
        "autoconfirm": true, "reauthentication": true,
    });
    api.done("PATCH", "/admin/settings/auth", Some(KEY), &settings).await;
    let session = api.new_user("ada@x.example").await;
    let token = session["access_token"].as_str();
    let change = |password: &str, nonce: &str| json!({ "password": password, "nonce": nonce });
    api.done("PUT", "/auth/v1/user", token, &change("battery staple", "")).await;
    let listed = api.done("GET", "/auth/v1/user/sessions", token, &json!({})).await;
    let id = listed["items"][0]["id"].as_str().unwrap();
    let aged = SystemWrite::new().patch(&SESSIONS, id, &json!({ "started_ms": 0 })).unwrap();
    api.state.write_as_service(aged, None).await.unwrap();

    let put = async |nonce: &str| {
        api.refusal_of("PUT", "/auth/v1/user", token, &change("correct horse", nonce)).await
    };
    assert_eq!(put("").await, refused(400, "reauthentication_needed"));
    api.done("GET", "/auth/v1/reauthenticate", token, &json!({})).await;
    assert_eq!(put("none").await, refused(422, "reauthentication_not_valid"));
    let mail = timeout(PATIENCE, async {
        loop {
            let kept = api.done("GET", "/admin/mails", Some(KEY), &json!({})).await;
            let mut mails = kept["items"].as_array().unwrap().iter();
            match mails.find(|mail| mail["subject"] == "Your verification code") {
                Some(mail) => return mail.clone(),
                None => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    });
    let mail = mail.await.expect("the mail is kept");
    let code = mail["text"].as_str().unwrap().split_once("password: ").unwrap().1[..6].to_owned();
    // It does not sign in.
    let proof = json!({ "type": "email", "email": "ada@x.example", "token": code });
    assert_eq!(
        api.refusal_of("POST", "/auth/v1/verify", None, &proof).await,
        refused(403, "otp_expired")
    );
    api.done("PUT", "/auth/v1/user", token, &change("correct horse", &code)).await;
    assert_eq!(put(&code).await, refused(422, "reauthentication_not_valid"), "a code counts once");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn user_documents_are_created_and_deleted_with_the_user() {
    let api = TestApi::start().await;
    let profiles = json!({ "profiles": { "collection": "profiles", "fields": ["name"] } });
    api.ask("PATCH", "/admin/settings/auth", Some(KEY), &profiles.to_string())
        .await
        .refused(404, "collection_not_found");
    let reference = json!({ "field": "user_id", "collection": "_users", "on_delete": "cascade" });
    for name in ["profiles", "notes"] {
        let new = json!({ "name": name, "references": [reference] }).to_string();
        api.write(Method::POST, "/admin/collections", new).await;
    }
    api.done("PATCH", "/admin/settings/auth", Some(KEY), &profiles).await;
    let id = api.new_user("ada@x.example").await["user"]["id"].as_str().unwrap().to_owned();
    let profile = api.get(&format!("/api/profiles/{id}")).await.json();
    assert_eq!(
        (&profile["name"], &profile["user_id"], &profile["role"]),
        (&"Ada".into(), &id.as_str().into(), &Value::Null)
    );
    api.write(Method::PUT, "/api/notes/a", json!({ "user_id": id }).to_string()).await;
    let typed = [("content-type", "application/json")];
    let lost = api.send(Method::PUT, "/api/notes/b", &typed, r#"{"user_id":"nobody"}"#).await;
    lost.refused(409, "reference_violation");
    api.done("DELETE", &format!("/auth/v1/admin/users/{id}"), Some(KEY), &json!({})).await;
    for path in [format!("/api/profiles/{id}"), "/api/notes/a".to_owned()] {
        api.get(&path).await.refused(404, "not_found");
    }
    api.end().await;
}

#[tokio::test]
async fn users_have_random_ids_and_are_listed_newest_first() {
    let api = TestApi::with(ApiOptions::default(), Limits::default(), Router::new()).await;
    for number in 0..8 {
        let new = json!({ "email": format!("u{number}@x.example") });
        let user = api.done("POST", "/auth/v1/admin/users", Some(KEY), &new).await;
        assert_eq!(&user["id"].as_str().unwrap()[13..15], "-4", "{user}");
    }
    let listed = api.get("/auth/v1/admin/users").await.json();
    let users = listed["users"].as_array().unwrap();
    assert_eq!(users.len(), 8);
    assert!(users.iter().rev().is_sorted_by_key(|user| user["created_at"].as_str()), "{listed}");
    api.end().await;
}
