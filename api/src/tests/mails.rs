//! The mail server as operators set and try it, and the mail that welcomes new users.

use serde_json::json;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn every_new_user_is_welcomed_once() {
    let welcome = json!({ "subject": "Welcome", "text": "Hello {{ .Email }}", "html": "" });
    let api = TestApi::with_mails(json!({ "templates": { "welcome": welcome } })).await;
    // An operator vouches for the address.
    let new =
        json!({ "email": "ada@x.example", "password": "correct horse", "email_confirm": true });
    api.done("POST", "/auth/v1/admin/users", Some(KEY), &new).await;
    assert_eq!(api.mail_to("ada@x.example", "Welcome").await, "Hello ada@x.example");
    // The user confirms it.
    let new = json!({ "email": "eve@x.example", "password": "correct horse" });
    api.done("POST", "/auth/v1/signup", None, &new).await;
    let mail = api.mail_to("eve@x.example", "Confirm").await;
    let link = mail.lines().find(|line| line.contains("/auth/v1/verify?")).unwrap();
    api.press(link).await;
    api.mail_to("eve@x.example", "Welcome").await;
    // Mails go out in the order of their jobs: one to the imported user would be there by then.
    let hash = bcrypt::hash("from elsewhere", 4).unwrap();
    let imported =
        json!({ "email": "old@x.example", "password_hash": hash, "email_confirm": true });
    api.done("POST", "/auth/v1/admin/users", Some(KEY), &imported).await;
    let new = json!({ "email": "last@x.example", "email_confirm": true });
    api.done("POST", "/auth/v1/admin/users", Some(KEY), &new).await;
    api.mail_to("last@x.example", "Welcome").await;
    let kept = api.done("GET", "/admin/mails", Some(KEY), &json!({})).await;
    let mails = kept["items"].as_array().unwrap().iter();
    assert_eq!(mails.filter(|mail| mail["subject"] == "Welcome").count(), 3);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mail_server_is_shown_without_its_password_and_tried() {
    let api = TestApi::with_mails(json!({})).await;
    let path = "/admin/settings/auth";
    let set = json!({ "smtp_url": "smtps://app:secret@mail.example" });
    let shown = api.done("PATCH", path, Some(KEY), &set).await;
    assert_eq!(shown["mail_server"], "smtps://app@mail.example");
    // A port without a listener.
    let free = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let trial = json!({ "to": "ada@x.example", "smtp_url": format!("smtp://{free}") });
    let answer = api.done("POST", "/admin/mails", Some(KEY), &trial).await;
    assert_eq!(answer["accepted"], false);
    assert!(answer["answer"].as_str().unwrap().to_lowercase().contains("refused"), "{answer}");
    let trial = json!({ "to": "ada@x.example", "smtp_url": "keep:" });
    let answer = api.done("POST", "/admin/mails", Some(KEY), &trial).await;
    assert_eq!(answer["accepted"], true);
    api.mail_to("ada@x.example", "AeroDB test email").await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn otp_reveals_an_unknown_address_only_where_sign_up_does() {
    let api = TestApi::with_mails(json!({})).await;
    for (signup, autoconfirm) in [(true, false), (false, true), (true, true)] {
        let settings = json!({ "signup": signup, "autoconfirm": autoconfirm });
        api.done("PATCH", "/admin/settings/auth", Some(KEY), &settings).await;
        let email = format!("{signup}.{autoconfirm}@x.example");
        let request = json!({ "email": email, "create_user": false });
        if signup && autoconfirm {
            let refusal = api.refusal("POST", "otp", None, &request).await;
            assert_eq!(refusal, (422, "otp_disabled".to_owned()));
            api.done("POST", "/auth/v1/recover", None, &request).await;
        } else {
            api.done("POST", "/auth/v1/otp", None, &request).await;
        }
    }
    api.end().await;
}
