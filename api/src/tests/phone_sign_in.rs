//! Phone sign-in through the SMS hook.

use aerodb_api_http::address::RemoteAddress;
use serde_json::json;

use super::auth::refused;
use super::auth_hooks::{HookMock, read_claims, refusal};
use super::*;

const NUMBER: &str = "15555550100";
const OTHER_NUMBER: &str = "15555550101";
const PASSWORD: &str = "token?grant_type=password";

async fn start_with_limits(limits: Value) -> (TestApi, Arc<HookMock>) {
    TestApi::with_hook_mock("send_sms", json!({ "limits": { "sms": limits } })).await
}

/// The request that verifies the code which was just sent.
fn take_code(mock: &HookMock, kind: &str) -> Value {
    let payload = mock.take_one();
    json!({ "type": kind, "phone": payload["user"]["phone"], "token": payload["sms"]["otp"] })
}

#[tokio::test(flavor = "multi_thread")]
async fn phone_code_signs_in_once_and_confirms_a_new_number() {
    let (api, mock) = start_with_limits(json!({ "pause_seconds": 0 })).await;
    let request = json!({ "phone": "+1 555 555 0100" });
    mock.script(200, refusal(422));
    assert_eq!(api.refusal("POST", "otp", None, &request).await, refused(422, "unknown"));
    assert_eq!((mock.take().len(), api.count_hook_users().await), (1, 0));

    api.done("POST", "/auth/v1/otp", None, &request).await;
    let code = take_code(&mock, "sms");
    let expired = refused(403, "otp_expired");
    for (name, value) in [("token", "x"), ("phone", OTHER_NUMBER), ("type", "phone_change")] {
        let mut wrong = code.clone();
        wrong[name] = value.into();
        assert_eq!(api.refusal("POST", "verify", None, &wrong).await, expired, "{name}");
    }
    let session = api.done("POST", "/auth/v1/verify", None, &code).await;
    assert_eq!(read_claims(&session)["phone"], NUMBER);
    assert_eq!(session["user"]["app_metadata"]["provider"], "phone");
    assert_eq!(api.refusal("POST", "verify", None, &code).await, expired);

    let (token, change) = (session["access_token"].as_str(), json!({ "phone": OTHER_NUMBER }));
    let user = api.done("PUT", "/auth/v1/user", token, &change).await;
    assert_eq!((&user["phone"], &user["new_phone"]), (&NUMBER.into(), &OTHER_NUMBER.into()));
    let changed =
        api.done("POST", "/auth/v1/verify", None, &take_code(&mock, "phone_change")).await;
    assert_eq!(
        (&changed["user"]["id"], &changed["user"]["phone"]),
        (&user["id"], &change["phone"])
    );
    let former = json!({ "phone": NUMBER, "create_user": false });
    api.done("POST", "/auth/v1/otp", None, &former).await;
    assert!(mock.take().is_empty(), "the former number still gets codes");

    // A change ends with the session that asked for it.
    api.done("PUT", "/auth/v1/user", token, &json!({ "phone": NUMBER })).await;
    api.done("POST", "/auth/v1/logout", token, &json!({})).await;
    let late = take_code(&mock, "phone_change");
    assert_eq!(api.refusal("POST", "verify", None, &late).await, expired);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn phone_change_is_reserved_for_one_user_and_notified() {
    let settings = json!({
        "public_url": "https://db.example", "mail_sender": "App <app@x.example>",
        "smtp_url": "keep:", "limits": { "sms": { "pause_seconds": 0 } },
    });
    let (api, mock) = TestApi::with_hook_mock("send_sms", settings).await;
    aerodb_api_core::outbox::start(api.state.clone(), aerodb_api_auth::outbox_jobs().into());
    let owner = api.sign_up("ada@x.example", "authenticated").await;
    let other = api.sign_up("bob@x.example", "authenticated").await;
    let change = json!({ "phone": NUMBER });
    api.done("PUT", "/auth/v1/user", Some(&owner), &change).await;
    let second = api.refusal("PUT", "user", Some(&other), &change).await;
    assert_eq!(second, refused(422, "phone_exists"));
    let session =
        api.done("POST", "/auth/v1/verify", None, &take_code(&mock, "phone_change")).await;
    assert_eq!(session["user"]["email"], "ada@x.example");
    api.mail_to("ada@x.example", "phone number was changed").await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn phone_password_counts_only_with_the_code_of_its_sign_up() {
    let (api, mock) = start_with_limits(json!({ "pause_seconds": 0 })).await;
    let own = json!({ "phone": NUMBER, "password": "correct horse" });
    api.done("POST", "/auth/v1/signup", None, &own).await;
    assert_eq!(
        api.refusal("POST", PASSWORD, None, &own).await,
        refused(400, "phone_not_confirmed")
    );
    mock.take_one();
    // Repeating the sign-up and resending the code both keep the password.
    api.done("POST", "/auth/v1/signup", None, &own).await;
    mock.take_one();
    api.done("POST", "/auth/v1/resend", None, &json!({ "type": "sms", "phone": NUMBER })).await;
    api.done("POST", "/auth/v1/verify", None, &take_code(&mock, "sms")).await;
    api.done("POST", &format!("/auth/v1/{PASSWORD}"), None, &own).await;

    let planted = json!({ "phone": OTHER_NUMBER, "password": "battery staple" });
    api.done("POST", "/auth/v1/signup", None, &planted).await;
    mock.take_one();
    api.done("POST", "/auth/v1/otp", None, &json!({ "phone": OTHER_NUMBER })).await;
    api.done("POST", "/auth/v1/verify", None, &take_code(&mock, "sms")).await;
    let refusal = api.refusal("POST", PASSWORD, None, &planted).await;
    assert_eq!(refusal, refused(400, "invalid_credentials"));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn phone_codes_reach_imported_users_but_not_admins() {
    let (api, mock) = start_with_limits(json!({})).await;
    let user = json!({ "id": "u1", "phone": NUMBER, "phone_confirmed_at": "2024-01-02T03:04:05Z" });
    api.done("POST", "/auth/v1/admin/users/import", Some(KEY), &json!({ "users": [user] })).await;
    api.done("POST", "/auth/v1/otp", None, &json!({ "phone": NUMBER })).await;
    assert_eq!(mock.take_one()["user"]["id"], "u1");
    let taken = api.refusal("POST", "admin/users", Some(KEY), &json!({ "phone": NUMBER })).await;
    assert_eq!(taken, refused(422, "phone_exists"));
    let admin = json!({
        "phone": OTHER_NUMBER, "phone_confirm": true, "role": "admin", "operator_role": "owner",
    });
    api.done("POST", "/auth/v1/admin/users", Some(KEY), &admin).await;
    api.done("POST", "/auth/v1/otp", None, &json!({ "phone": OTHER_NUMBER })).await;
    assert!(mock.take().is_empty(), "the hook got the code of an admin");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sms_are_limited_per_number_per_address_and_in_total() {
    let limits =
        json!({ "per_number_max": 2, "per_address_max": 3, "total_max": 5, "pause_seconds": 0 });
    let (api, mock) = start_with_limits(limits).await;
    for (client, number, status) in [
        (1, 0, 200),
        (1, 0, 200),
        // The number has had its two messages.
        (2, 0, 429),
        (1, 1, 200),
        // The address has had its three.
        (1, 2, 429),
        (2, 2, 200),
        (3, 3, 200),
        // The cluster has sent its five.
        (4, 4, 429),
    ] {
        let body = json!({ "phone": format!("1555555010{number}") }).to_string();
        let mut request = Request::post("/auth/v1/otp").body(Body::from(body)).unwrap();
        request.extensions_mut().insert(RemoteAddress([192, 0, 2, client].into()));
        let response = api.service.answer(request).await;
        assert_eq!(response.status().as_u16(), status, "client {client}, number {number}");
        assert_eq!(mock.take().len(), usize::from(status == 200));
        if status == 429 {
            assert_eq!(response.headers()["x-sb-error-code"], "over_sms_send_rate_limit");
        }
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sms_total_counts_only_messages_that_are_sent() {
    let (api, mock) = start_with_limits(json!({ "total_max": 1, "pause_seconds": 0 })).await;
    let unknown = json!({ "phone": OTHER_NUMBER, "create_user": false });
    for _ in 0..2 {
        api.done("POST", "/auth/v1/otp", None, &unknown).await;
    }
    let request = json!({ "phone": NUMBER });
    mock.script(200, refusal(422));
    assert_eq!(api.refusal("POST", "otp", None, &request).await, refused(422, "unknown"));
    api.done("POST", "/auth/v1/otp", None, &request).await;
    assert_eq!(mock.take().len(), 2);
    // At the limit, the response is the same whether or not a user has the number.
    for body in [&request, &unknown] {
        let response = api.refusal("POST", "otp", None, body).await;
        assert_eq!(response, refused(429, "over_sms_send_rate_limit"), "{body}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unverified_sign_up_does_not_block_a_phone_change() {
    let (api, mock) = start_with_limits(json!({ "pause_seconds": 0 })).await;
    let owner = api.sign_up("ada@x.example", "authenticated").await;
    let other = api.sign_up("bob@x.example", "authenticated").await;
    let request = json!({ "phone": NUMBER });
    api.done("POST", "/auth/v1/otp", None, &request).await;
    let stale = take_code(&mock, "sms");
    api.done("PUT", "/auth/v1/user", Some(&owner), &request).await;
    let session =
        api.done("POST", "/auth/v1/verify", None, &take_code(&mock, "phone_change")).await;
    assert_eq!(session["user"]["email"], "ada@x.example");
    assert_eq!(session["user"]["phone"], NUMBER);
    assert_eq!(api.refusal("POST", "verify", None, &stale).await, refused(403, "otp_expired"));
    let taken = api.refusal("PUT", "user", Some(&other), &request).await;
    assert_eq!(taken, refused(422, "phone_exists"));
    api.end().await;
}
