//! Auth hooks as SQL functions, and as URLs of a mock that follows Supabase's documentation.

use std::collections::VecDeque;
use std::sync::Mutex;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use ring::hmac;
use serde_json::json;
use tokio::net::TcpListener;

use super::auth::refused;
use super::third_party::ShiftedClock;
use super::*;
use crate::router::in_process;

const SIGNING_KEY: &[u8] = b"thirty-two bytes to sign a hook!";
const SETTINGS: &str = "/admin/settings/auth";
const PASSWORD: &str = "token?grant_type=password";
const REFRESH: &str = "/auth/v1/token?grant_type=refresh_token";

/// Role-based access control with a claim that the token hook reads from a table.
const ROLES: &str = "
    create table members (user_id uuid primary key references auth.users, rank text not null);
    alter table members enable row level security;
    create function enroll() returns trigger language plpgsql security definer as $$ begin
      insert into public.members values (new.id, 'reader'); return new; end $$;
    create trigger enroll after insert on auth.users for each row execute function enroll();
    create function public.add_rank(event jsonb) returns jsonb language plpgsql stable as $$
    declare found_rank text;
    begin
      select rank into found_rank from public.members where user_id = (event->>'user_id')::uuid;
      if found_rank = 'banned' then
        return jsonb_build_object('error', jsonb_build_object('http_code', 403, 'message', 'No'));
      elsif found_rank = 'broken' then
        raise exception 'a secret detail';
      elsif found_rank in ('admin', 'editor') then
        event := jsonb_set(event, '{claims,role}', to_jsonb(found_rank));
      end if;
      return jsonb_set(event, '{claims,rank}', to_jsonb(found_rank));
    end $$;
    grant usage on schema public to supabase_auth_admin;
    grant execute on function public.add_rank to supabase_auth_admin;
    revoke execute on function public.add_rank from authenticated, anon, public, service_role;
    grant all on table public.members to supabase_auth_admin;
    revoke all on table public.members from authenticated, anon, public;
    create policy hook on public.members for select to supabase_auth_admin using (true);
    create table reports (id int primary key);
    alter table reports enable row level security;
    create policy chiefs on reports for select using (auth.jwt() ->> 'rank' = 'chief');
    insert into reports values (1);
    create role editor;
    grant authenticated to editor;
    grant editor to authenticator;
    create function own_role() returns text language sql as 'select auth.role()';
";

/// A receiver of hooks, which verifies signatures and gives scripted responses.
#[derive(Default)]
pub(super) struct HookMock {
    payloads: Mutex<Vec<Value>>,
    responses: Mutex<VecDeque<(u16, Value)>>,
}

impl HookMock {
    fn respond(&self, headers: &HeaderMap, body: &str) -> http::Response<Body> {
        let read = |name: &str| headers[name].to_str().unwrap();
        let content = format!("{}.{}.{body}", read("webhook-id"), read("webhook-timestamp"));
        let signature = STANDARD.decode(&read("webhook-signature")["v1,".len()..]).unwrap();
        let key = hmac::Key::new(hmac::HMAC_SHA256, SIGNING_KEY);
        hmac::verify(&key, content.as_bytes(), &signature).expect("the signature is valid");
        self.payloads.lock().unwrap().push(serde_json::from_str(body).unwrap());
        let (status, body) = self.responses.lock().unwrap().pop_front().unwrap_or((200, json!({})));
        let response = http::Response::builder().status(status).header("retry-after", "true");
        response.body(Body::from(body.to_string())).unwrap()
    }

    pub(super) fn script(&self, status: u16, body: Value) {
        self.responses.lock().unwrap().push_back((status, body));
    }

    /// The payloads since the last call.
    pub(super) fn take(&self) -> Vec<Value> {
        std::mem::take(&mut *self.payloads.lock().unwrap())
    }

    pub(super) fn take_one(&self) -> Value {
        let mut payloads = self.take();
        assert_eq!(payloads.len(), 1, "{payloads:?}");
        payloads.remove(0)
    }
}

pub(super) fn refusal(status: u16) -> Value {
    json!({ "error": { "http_code": status, "message": "Refused by the hook" } })
}

pub(super) fn read_claims(session: &Value) -> Value {
    let encoded = session["access_token"].as_str().unwrap().split('.').nth(1).unwrap();
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(encoded).unwrap()).unwrap()
}

fn credentials(email: &str) -> Value {
    json!({ "email": email, "password": "correct horse", "data": { "name": "O'Neil \\" } })
}

impl TestApi {
    /// A node whose `hook` is a mock.
    pub(super) async fn with_hook_mock(hook: &str, mut settings: Value) -> (Self, Arc<HookMock>) {
        let private_networks = vec!["127.0.0.0/8".parse().unwrap()];
        let options = ApiOptions { private_networks, ..ApiOptions::default() };
        let api = Self::with(options, Limits::default(), Router::new()).await;
        aerodb_api_functions::start(&api.state, in_process(&api.service));
        aerodb_api_auth::set_hook_transport(&api.state, &crate::router::HOOK_TRANSPORT);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let uri = format!("http://{}/hook", listener.local_addr().unwrap());
        let mock = Arc::new(HookMock::default());
        let receiver = mock.clone();
        let routes = Router::new().fallback(move |headers: HeaderMap, body: String| {
            std::future::ready(receiver.respond(&headers, &body))
        });
        tokio::spawn(async move { axum::serve(listener, routes).await });
        let secret = format!("v1,whsec_{}", STANDARD.encode(SIGNING_KEY));
        settings["hooks"] = json!({ (hook): { "uri": uri, "secret": secret } });
        let shown = api.done("PATCH", SETTINGS, Some(KEY), &settings).await;
        assert_eq!(shown["hooks"], json!({ (hook): { "uri": uri } }));
        (api, mock)
    }

    async fn set_sql_hook(&self, hook: &str, function: &str) {
        let uri = format!("pg-functions://postgres/public/{function}");
        self.done("PATCH", SETTINGS, Some(KEY), &json!({ "hooks": { (hook): { "uri": uri } } }))
            .await;
    }

    pub(super) async fn count_hook_users(&self) -> usize {
        let listed = self.done("GET", "/auth/v1/admin/users", Some(KEY), &json!({})).await;
        listed["users"].as_array().unwrap().len()
    }

    async fn create_hook_admin(&self, email: &str) {
        let mut admin = credentials(email);
        (admin["role"], admin["email_confirm"]) = ("admin".into(), true.into());
        admin["operator_role"] = "owner".into();
        self.done("POST", "/auth/v1/admin/users", Some(KEY), &admin).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn token_hook_gives_policies_claims_from_a_table() {
    let api = TestApi::start().await;
    api.load_rpc_script(ROLES).await;
    api.set_sql_hook("custom_access_token", "add_rank").await;
    let ada = credentials("ada@x.example");
    let first = api.done("POST", "/auth/v1/signup", None, &ada).await;
    assert_eq!(read_claims(&first)["rank"], "reader", "the hook sees the trigger's row");
    assert_eq!(read_claims(&first)["user_metadata"], ada["data"]);
    let set_rank = async |rank: &str| {
        api.load_rpc_script(&format!("update members set rank = '{rank}'")).await;
    };
    let refresh = async |session: &Value| {
        api.done("POST", REFRESH, None, &json!({ "refresh_token": session["refresh_token"] })).await
    };
    let read = async |session: &Value, path: &str| {
        api.done("GET", path, session["access_token"].as_str(), &json!({})).await
    };
    api.create("notes").await;
    api.write(Method::PUT, "/api/notes/a", r#"{"rank":"chief"}"#).await;
    let using = json!({ "rank": "$auth.claims.rank" });
    let policy = json!({ "name": "ranked", "operation": "select", "using": using });
    api.done("POST", "/admin/collections/notes/policies", Some(KEY), &policy).await;

    set_rank("chief").await;
    assert_eq!(read(&first, "/rest/v1/reports").await, json!([]));
    assert_eq!(read(&first, "/rest/v1/notes?select=id").await, json!([]));
    let chief = refresh(&first).await;
    assert_eq!(read(&chief, "/rest/v1/reports").await, json!([{ "id": 1 }]));
    assert_eq!(read(&chief, "/rest/v1/notes?select=id").await, json!([{ "id": "a" }]));

    set_rank("editor").await;
    let editor = refresh(&chief).await;
    assert_eq!(read(&editor, "/rest/v1/rpc/own_role").await, "editor");
    assert_eq!(read(&editor, "/rest/v1/reports").await, json!([]));

    for (rank, expected) in [
        ("banned", refused(403, "unknown")),
        ("admin", refused(500, "unexpected_failure")),
        ("broken", refused(500, "unexpected_failure")),
    ] {
        set_rank(rank).await;
        assert_eq!(api.refusal("POST", PASSWORD, None, &ada).await, expected, "{rank}");
    }
    let failed = api.ask("POST", &format!("/auth/v1/{PASSWORD}"), None, &ada.to_string()).await;
    assert_eq!(failed.json()["message"], "Error running the custom_access_token hook");

    // Without the hook, the next token and its session are as before.
    api.done("PATCH", SETTINGS, Some(KEY), &json!({ "hooks": null })).await;
    let plain = refresh(&editor).await;
    assert_eq!(read_claims(&plain).get("rank"), None);
    assert_eq!(read(&plain, "/rest/v1/rpc/own_role").await, "authenticated");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn change_stream_with_hook_claims_ends_when_the_token_expires() {
    let (api, clock) = ShiftedClock::start_api().await;
    api.load_rpc_script(ROLES).await;
    api.set_sql_hook("custom_access_token", "add_rank").await;
    api.create("notes").await;
    let using = json!({ "rank": "$auth.claims.rank" });
    let policy = json!({ "name": "ranked", "operation": "select", "using": using });
    api.done("POST", "/admin/collections/notes/policies", Some(KEY), &policy).await;
    let session = api.done("POST", "/auth/v1/signup", None, &credentials("ada@x.example")).await;
    let bearer = format!("Bearer {}", session["access_token"].as_str().unwrap());
    let headers = [("authorization", bearer.as_str()), ("accept", "text/event-stream")];
    let response = api.open(Method::GET, "/api/notes/_changes", &headers, Body::empty()).await;
    assert_eq!(response.status(), 200);
    clock.advance(&api, session["expires_in"].as_u64().unwrap() + 60).await;
    api.write(Method::PUT, "/api/notes/too-late", r#"{"rank":"reader"}"#).await;
    let body = axum::body::to_bytes(Body::new(response.into_body()), 1 << 20);
    let sent = tokio::time::timeout(PATIENCE, body).await.expect("the stream ends").unwrap();
    assert!(!String::from_utf8_lossy(&sent).contains("too-late"));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_token_hook_refuses_users_but_not_admins() {
    let api = TestApi::start().await;
    api.create_hook_admin("root@x.example").await;
    api.set_sql_hook("custom_access_token", "missing").await;
    let signed_up = api.refusal("POST", "signup", None, &credentials("ada@x.example")).await;
    assert_eq!(signed_up, refused(500, "unexpected_failure"));
    assert_eq!(api.password_status("root@x.example", "correct horse").await, 200);
    for hook in [
        json!({ "uri": "https://app.example/hook" }),
        json!({ "uri": "https://app.example/hook", "secret": "plain" }),
        json!({ "uri": "my_function" }),
    ] {
        let patch = json!({ "hooks": { "send_sms": hook } }).to_string();
        api.ask("PATCH", SETTINGS, Some(KEY), &patch).await.refused(400, "invalid_parameter");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn user_hook_refuses_sign_ups_and_invitations() {
    let settings = json!({ "anonymous_users": true });
    let (api, mock) = TestApi::with_hook_mock("before_user_created", settings).await;
    let ada = credentials("ada@x.example");
    let link = json!({ "type": "invite", "email": "ada@x.example" });
    for (path, key, body, status) in [
        ("signup", None, &ada, 200),
        ("signup", None, &json!({}), 403),
        ("admin/generate_link", Some(KEY), &link, 200),
    ] {
        mock.script(status, refusal(403));
        assert_eq!(api.refusal("POST", path, key, body).await, refused(403, "unknown"), "{path}");
        let payload = mock.take_one();
        assert_eq!(payload["metadata"]["name"], "before-user-created");
        assert_eq!(payload["user"]["email"], body["email"].as_str().unwrap_or_default());
    }
    assert_eq!(api.count_hook_users().await, 0);
    mock.script(429, json!({}));
    let session = api.done("POST", "/auth/v1/signup", None, &ada).await;
    let payloads = mock.take();
    assert_eq!((payloads.len(), &payloads[1]["user"]["id"]), (2, &session["user"]["id"]));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn email_hook_replaces_the_smtp_server() {
    let settings =
        json!({ "public_url": "https://db.example", "limits": { "mail_pause_seconds": 0 } });
    let (api, mock) = TestApi::with_hook_mock("send_email", settings).await;
    let verify = async |body: Value| api.done("POST", "/auth/v1/verify", None, &body).await;
    let ada = credentials("ada@x.example");
    mock.script(200, refusal(429));
    assert_eq!(api.refusal("POST", "signup", None, &ada).await, refused(429, "unknown"));
    assert_eq!((mock.take().len(), api.count_hook_users().await), (1, 0));

    api.done("POST", "/auth/v1/signup", None, &ada).await;
    let payload = mock.take_one();
    let data = &payload["email_data"];
    assert_eq!(payload["user"]["email"], "ada@x.example");
    assert_eq!(data["email_action_type"], "signup");
    assert_eq!(data["site_url"], "https://db.example/auth/v1");
    let session = verify(json!({ "type": "signup", "token_hash": data["token_hash"] })).await;

    let change = json!({ "email": "new@x.example" });
    api.done("PUT", "/auth/v1/user", session["access_token"].as_str(), &change).await;
    let payload = mock.take_one();
    let data = &payload["email_data"];
    assert_eq!(payload["user"]["new_email"], "new@x.example");
    let half = json!({ "type": "email_change", "token_hash": data["token_hash_new"] });
    assert_eq!(verify(half).await.get("access_token"), None);
    let rest =
        json!({ "type": "email_change", "email": "new@x.example", "token": data["token_new"] });
    assert_eq!(verify(rest).await["user"]["email"], "new@x.example");

    api.create_hook_admin("root@x.example").await;
    api.done("POST", "/auth/v1/recover", None, &json!({ "email": "root@x.example" })).await;
    assert!(mock.take().is_empty(), "the hook got the link of an admin");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn promotion_revokes_the_codes_and_sessions_that_a_hook_saw() {
    let limits = json!({ "mail_pause_seconds": 0, "sms": { "pause_seconds": 0 } });
    for (hook, login, kind, pointer) in [
        ("send_email", json!({ "email": "ada@x.example" }), "email", "/email_data/token"),
        ("send_sms", json!({ "phone": "15555550100" }), "sms", "/sms/otp"),
    ] {
        let (api, mock) = TestApi::with_hook_mock(hook, json!({ "limits": limits })).await;
        let request_code = async || {
            api.done("POST", "/auth/v1/otp", None, &login).await;
            let mut proof = login.clone();
            proof["type"] = kind.into();
            proof["token"] = mock.take_one().pointer(pointer).unwrap().clone();
            proof
        };
        let session = api.done("POST", "/auth/v1/verify", None, &request_code().await).await;
        let unused = request_code().await;
        let user = format!("/auth/v1/admin/users/{}", session["user"]["id"].as_str().unwrap());
        api.done("PUT", &user, Some(KEY), &json!({ "role": "admin", "operator_role": "owner" }))
            .await;
        let response = api.ask("GET", SETTINGS, session["access_token"].as_str(), "").await;
        assert_eq!(response.json()["code"], "session_not_found", "{hook}");
        let late = api.refusal("POST", "verify", None, &unused).await;
        assert_eq!(late, refused(403, "otp_expired"), "{hook}");
        api.end().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_hook_can_queue_an_email_in_a_table() {
    let api = TestApi::start().await;
    api.load_rpc_script(
        "create table queue (email text primary key, token text);
         create function enqueue_email(event jsonb) returns void language plpgsql as $$ begin
           insert into queue values (event->'user'->>'email', event->'email_data'->>'token');
         end $$;",
    )
    .await;
    api.set_sql_hook("send_email", "enqueue_email").await;
    api.done("POST", "/auth/v1/otp", None, &json!({ "email": "ada@x.example" })).await;
    let mut queued = api.get("/rest/v1/queue?select=email,token").await.json()[0].clone();
    queued["type"] = "email".into();
    let session = api.done("POST", "/auth/v1/verify", None, &queued).await;
    assert_eq!(session["user"]["email"], "ada@x.example");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mfa_verification_that_the_token_hook_refuses_changes_nothing() {
    let api = TestApi::start().await;
    api.load_rpc_script(
        "create function refuse_mfa(event jsonb) returns jsonb language plpgsql stable as $$ begin
           if (event->'claims'->>'aal') = 'aal2' then
             return jsonb_build_object('error', jsonb_build_object('http_code', 403));
           end if;
           return event;
         end $$;",
    )
    .await;
    api.set_sql_hook("custom_access_token", "refuse_mfa").await;
    let session = api.done("POST", "/auth/v1/signup", None, &credentials("ada@x.example")).await;
    let (token, new) = (session["access_token"].as_str(), json!({ "factor_type": "totp" }));
    let factor = api.done("POST", "/auth/v1/factors", token, &new).await;
    let path = format!("factors/{}", factor["id"].as_str().unwrap());
    let challenge =
        api.done("POST", &format!("/auth/v1/{path}/challenge"), token, &json!({})).await;
    let secret = totp_rs::Secret::try_from_base32(factor["totp"]["secret"].as_str().unwrap());
    let totp = totp_rs::Builder::new().with_secret(secret.unwrap()).build().unwrap();
    let code = totp.generate(aerodb_api_http::clock::now_ms() / 1_000).to_string();
    let proof = json!({ "challenge_id": challenge["id"], "code": code });
    let response = api.refusal("POST", &format!("{path}/verify"), token, &proof).await;
    assert_eq!(response, refused(403, "unknown"));
    let refresh = json!({ "refresh_token": session["refresh_token"] });
    let refreshed = api.done("POST", REFRESH, None, &refresh).await;
    assert_eq!(read_claims(&refreshed)["aal"], "aal1");
    assert_eq!(refreshed["user"]["factors"][0]["status"], "unverified");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn password_verification_hook_sees_and_rejects_attempts() {
    let (api, mock) = TestApi::with_hook_mock("password_verification_attempt", json!({})).await;
    let token = api.sign_up("ada@x.example", "authenticated").await;
    assert_eq!(mock.take_one()["valid"], true);
    assert_eq!(api.password_status("ada@x.example", "wrong").await, 400);
    assert_eq!(mock.take_one()["valid"], false);
    for signs_out in [false, true] {
        mock.script(200, json!({ "decision": "reject", "should_logout_user": signs_out }));
        let found = api.refusal("POST", PASSWORD, None, &credentials("ada@x.example")).await;
        assert_eq!(found, refused(400, "invalid_credentials"));
        let user = api.ask("GET", "/auth/v1/user", Some(&token), "").await;
        assert_eq!(user.status.is_client_error(), signs_out);
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mfa_verification_hook_rejects_and_signs_out() {
    let (api, mock) = TestApi::with_hook_mock("mfa_verification_attempt", json!({})).await;
    let token = api.sign_up("ada@x.example", "authenticated").await;
    let (token, id, _) = api.with_factor(&token).await;
    assert_eq!(mock.take_one()["valid"], true);
    let path = format!("/auth/v1/factors/{id}/challenge");
    let challenge = api.done("POST", &path, Some(&token), &json!({})).await;
    mock.script(200, json!({ "decision": "reject" }));
    let proof = json!({ "challenge_id": challenge["id"], "code": "wrong" });
    let found = api.refusal("POST", &format!("factors/{id}/verify"), Some(&token), &proof).await;
    assert_eq!(found, refused(403, "mfa_verification_rejected"));
    assert_eq!(mock.take_one()["valid"], false);
    assert!(api.ask("GET", "/auth/v1/user", Some(&token), "").await.status.is_client_error());
    api.end().await;
}
