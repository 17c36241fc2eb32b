//! The readiness list of `/admin/advisors`, and incomplete email settings.

use serde_json::json;

use super::*;

async fn list_issues(api: &TestApi, kind: &str) -> Vec<String> {
    let report = api.done("GET", "/admin/advisors", Some(KEY), &Value::Null).await;
    // The report must never contain the SMTP password.
    assert!(!report.to_string().contains("hush"), "{report}");
    let issues = report["readiness"].as_array().unwrap().iter();
    issues.filter(|issue| issue["kind"] == kind).map(Value::to_string).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn smtp_without_public_url_fails_sign_ups_and_names_the_setting() {
    let api = TestApi::start().await;
    assert_eq!(list_issues(&api, "email").await.len(), 2);
    assert_eq!(list_issues(&api, "urls").await.len(), 2);
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let smtp_url = format!("smtp://app:hush@{}", server.local_addr().unwrap());
    let smtp = json!({ "smtp_url": smtp_url, "mail_sender": "app@x.example" });
    api.done("PATCH", "/admin/settings/auth", Some(KEY), &smtp).await;
    let user = r#"{"email":"ada@x.example","password":"correct horse 9!"}"#;
    for path in ["/auth/v1/signup", "/auth/v1/recover", "/auth/v1/otp"] {
        let response = api.ask("POST", path, None, user).await;
        assert_eq!(response.status, 422, "{path}");
        assert!(String::from_utf8_lossy(&response.body).contains("set public_url"), "{path}");
    }
    assert!(list_issues(&api, "email").await[0].contains("Set public_url"));

    let urls = json!({ "public_url": "https://db.example", "site_url": "https://app.example" });
    api.done("PATCH", "/admin/settings/auth", Some(KEY), &urls).await;
    assert!(list_issues(&api, "email").await.is_empty());
    assert!(list_issues(&api, "urls").await.is_empty());
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn readiness_reports_backups_until_they_are_fixed() {
    let api = TestApi::start().await;

    assert!(list_issues(&api, "backups").await[0].contains("No backups"));
    let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
    // An old backup is still an issue, and a recent one resolves it.
    for (age_days, count) in [(9, 1), (1, 0)] {
        let time_ms = now_ms - age_days * 86_400_000;
        let backup = json!({ "id": "b", "revision": 1, "time_ms": time_ms, "bytes": 1 });
        api.done("POST", "/admin/backups", Some(KEY), &backup).await;
        assert_eq!(list_issues(&api, "backups").await.len(), count);
    }
    api.end().await;
}
