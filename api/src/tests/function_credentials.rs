//! Functions never receive, and their logs never show, the credential of an operator.

use aerodb_api_functions as functions;
use aerodb_api_http::address::RemoteAddress;
use serde_json::json;

use super::functions::with_functions;
use super::*;
use crate::router::in_process;

/// Logs and returns all that it receives. With `x-path` it calls the API instead, as its caller or
/// with the key in `x-variable`.
const PROBE: &str = r#"Deno.serve(async (request) => {
  const { headers } = request;
  const body = await request.text();
  if (headers.has("x-path")) {
    const variable = headers.get("x-variable");
    const authorization = variable ? `Bearer ${Deno.env.get(variable)}` : headers.get("authorization");
    const response = await fetch(Deno.env.get("SUPABASE_URL") + headers.get("x-path"), {
      method: headers.get("x-method"),
      headers: { ...JSON.parse(headers.get("x-headers") ?? "{}"), authorization, ...(variable && { apikey: Deno.env.get(variable) }) },
      body: body || undefined,
    });
    return new Response(await response.text(), { status: response.status });
  }
  const seen = { url: request.url, headers: Object.fromEntries(headers), env: Deno.env.toObject(), body };
  delete seen.env.AERODB_FUNCTION_SOURCE;
  console.log(JSON.stringify(seen));
  return Response.json(seen);
})"#;

impl TestApi {
    /// The access token of a new admin with this operator role.
    pub(super) async fn sign_up_operator(&self, role: &str) -> String {
        let new = json!({
            "email": format!("{role}@x.example"), "password": "correct horse",
            "email_confirm": true, "role": "admin", "operator_role": role,
        });
        self.done("POST", "/auth/v1/admin/users", Some(KEY), &new).await;
        let session = self.done("POST", "/auth/v1/token?grant_type=password", None, &new).await;
        session["access_token"].as_str().unwrap().to_owned()
    }

    /// A node with the probe as `by-owner` and `by-developer`.
    async fn with_probes(dir: &TempDir) -> Self {
        let api = Self::with(with_functions(dir), Limits::default(), Router::new()).await;
        functions::start(&api.state, in_process(&api.service));
        let developer = api.sign_up_operator("developer").await;
        for (name, deployer) in [("by-owner", KEY), ("by-developer", &developer)] {
            let bearer = format!("Bearer {deployer}");
            let headers = [("content-type", "text/javascript"), ("authorization", &bearer)];
            let path = format!("/admin/functions/{name}");
            let deployed = api.send(Method::PUT, &path, &headers, PROBE).await;
            assert_eq!(deployed.status, 200, "{deployed:?}");
        }
        api
    }

    /// Has `function` send a request with the `Authorization` that it receives from `caller`.
    async fn relay(
        &self,
        (function, caller): (&str, &str),
        (method, path): (&str, &str),
        headers: &Value,
        body: &str,
    ) -> TestResponse {
        let (bearer, headers) = (format!("Bearer {caller}"), headers.to_string());
        let headers = [
            ("authorization", &*bearer),
            ("x-method", method),
            ("x-path", path),
            ("x-headers", &headers),
        ];
        self.send(Method::POST, &format!("/functions/v1/{function}"), &headers, body.to_owned())
            .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invocation_tokens_have_the_rights_of_both_caller_and_deployer() {
    let dir = TempDir::new().unwrap();
    let api = TestApi::with_probes(&dir).await;
    let (owner, support) =
        (api.sign_up_operator("owner").await, api.sign_up_operator("support").await);
    let user = api.sign_up("ann@x.example", "authenticated").await;
    api.create("notes").await;
    let none = json!({});
    let job = r#"{"target":"by-owner","delay_seconds":3600}"#;
    for (function, caller, method, path, body, status) in [
        ("by-owner", KEY, "GET", "/admin/api-keys", "", 200),
        ("by-owner", &owner, "GET", "/admin/api-keys", "", 200),
        ("by-owner", &support, "GET", "/admin/api-keys", "", 403),
        ("by-owner", &support, "GET", "/auth/v1/admin/users", "", 200),
        ("by-developer", KEY, "GET", "/admin/api-keys", "", 403),
        ("by-developer", KEY, "POST", "/api/notes", "{}", 201),
        ("by-developer", &owner, "GET", "/admin/api-keys", "", 403),
        ("by-developer", &owner, "GET", "/admin/webhooks", "", 200),
        ("by-developer", KEY, "POST", "/admin/jobs", job, 201),
        ("by-developer", &user, "POST", "/admin/jobs", job, 403),
        ("by-developer", &owner, "GET", "/auth/v1/user", "", 200),
        ("by-developer", &owner, "PUT", "/auth/v1/user", r#"{"password":"taken over 1"}"#, 403),
        ("by-developer", &owner, "POST", "/auth/v1/factors", r#"{"factor_type":"totp"}"#, 403),
        ("by-developer", &support, "GET", "/auth/v1/admin/users", "", 403),
        ("by-developer", &support, "GET", "/api/notes", "", 200),
        ("by-developer", &support, "POST", "/api/notes", "{}", 403),
        ("by-developer", &user, "PUT", "/auth/v1/user", r#"{"data":{"a":1}}"#, 200),
    ] {
        let json = json!({ "content-type": "application/json" });
        let response = api.relay((function, caller), (method, path), &json, body).await;
        assert_eq!(response.status, status, "{function} {method} {path}: {response:?}");
    }
    let me = api.relay(("by-developer", &owner), ("GET", "/auth/v1/user"), &none, "").await;
    assert_eq!(me.json()["email"], "owner@x.example");

    // The limit survives a call of an owner's function, also an asynchronous one.
    let (outer, inner) = (("by-developer", &*owner), ("POST", "/functions/v1/by-owner"));
    let mut headers = json!({ "x-method": "GET", "x-path": "/admin/api-keys" });
    assert_eq!(api.relay(outer, inner, &headers, "").await.status, 403);
    aerodb_api_core::outbox::start(api.state.clone(), functions::outbox_jobs().into());
    headers["prefer"] = "respond-async".into();
    assert_eq!(api.relay(outer, inner, &headers, "").await.status, 202);
    let finished = async {
        loop {
            let calls = api.get("/admin/functions/by-owner/invocations").await.json();
            let mut calls = calls["items"].as_array().unwrap().iter();
            if let Some(call) = calls.find(|call| call["cause"] == "async") {
                return call["status"].clone();
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    assert_eq!(timeout(PATIENCE, finished).await.expect("the call is made"), 403);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_by_a_developer_lower_the_rights_of_a_function() {
    const FUNCTION: &str = "/admin/functions/keys";
    const ROLLBACK: &str = "/admin/functions/keys/rollback";
    /// Responds with the status that its service key gets on a route for owners.
    const SOURCE: &str = r#"Deno.serve(async () => {
      const headers = { apikey: Deno.env.get("SUPABASE_SERVICE_ROLE_KEY") };
      const response = await fetch(Deno.env.get("SUPABASE_URL") + "/admin/api-keys", { headers });
      await response.text();
      return Response.json(response.status);
    })"#;
    let dir = TempDir::new().unwrap();
    let api = TestApi::with(with_functions(&dir), Limits::default(), Router::new()).await;
    functions::start(&api.state, in_process(&api.service));
    let developer = api.sign_up_operator("developer").await;
    let (bearer, none) = (format!("Bearer {KEY}"), json!({}));
    let deploy = async || {
        let headers = [("content-type", "text/javascript"), ("authorization", &*bearer)];
        let deployed = api.send(Method::PUT, FUNCTION, &headers, SOURCE).await;
        assert_eq!(deployed.status, 200, "{deployed:?}");
    };
    let invoke = async || api.done("POST", "/functions/v1/keys", Some(KEY), &none).await;

    deploy().await;
    api.done("PATCH", FUNCTION, Some(KEY), &json!({ "env": { "A": "1" } })).await;
    let harmless = json!({ "access": "key", "limits": { "requests_max": 5 } });
    api.done("PATCH", FUNCTION, Some(&developer), &harmless).await;
    assert_eq!(invoke().await, 200);
    for (method, path, change) in [
        ("POST", ROLLBACK, json!({})),
        ("PATCH", FUNCTION, json!({ "access": "public" })),
        ("PATCH", FUNCTION, json!({ "allowed_hosts": ["api.example.com"] })),
        ("PATCH", FUNCTION, json!({ "env": { "A": "2" } })),
    ] {
        deploy().await;
        assert_eq!(invoke().await, 200, "{path} {change}");
        api.done(method, path, Some(&developer), &change).await;
        assert_eq!(invoke().await, 403, "{path} {change}");
    }
    // This version was not active during any of the changes, but it has the same settings.
    api.done("POST", ROLLBACK, Some(KEY), &json!({ "version": 2 })).await;
    assert_eq!(invoke().await, 403);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn functions_and_their_logs_see_no_credential_of_an_operator() {
    let dir = TempDir::new().unwrap();
    let api = TestApi::with_probes(&dir).await;
    let (owner, viewer) =
        (api.sign_up_operator("owner").await, api.sign_up_operator("viewer").await);
    let user = api.sign_up("ann@x.example", "authenticated").await;
    let variables = json!({ "env": { "STORED_KEY": KEY } });
    api.done("PATCH", "/admin/functions/by-developer", Some(KEY), &variables).await;
    let encoded_key = KEY.replace(' ', "%20");

    let (bearer, cookie) = (format!("Bearer {owner}"), format!("theme=dark; token={owner}"));
    let headers = [("authorization", &*bearer), ("cookie", &cookie), ("x-forwarded-key", KEY)];
    let path = format!("/functions/v1/by-developer/{owner}?apikey={encoded_key}&a=b%20c");
    let seen = api.send(Method::POST, &path, &headers, "").await.json();
    let by_rpc = api.get(&format!("/rest/v1/rpc/by-developer?apikey={encoded_key}")).await.json();
    for secret in [KEY, &encoded_key, &owner] {
        assert!(!format!("{seen}{by_rpc}").contains(secret), "{secret}: {seen} {by_rpc}");
    }
    let key = seen["headers"]["apikey"].as_str().unwrap();
    assert!(seen["url"].as_str().unwrap().ends_with(&format!("?apikey={key}&a=b%20c")), "{seen}");
    assert_eq!(seen["env"]["STORED_KEY"], key);
    assert_eq!(seen["env"]["SUPABASE_SECRET_KEYS"], json!({ "default": key }).to_string());

    let token = seen["headers"]["authorization"].as_str().unwrap().trim_start_matches("Bearer ");
    let ended = async {
        for token in [key, token] {
            while api.ask("GET", "/admin/webhooks", Some(token), "").await.status != 401 {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    };
    timeout(PATIENCE, ended).await.expect("the tokens end with their invocation");

    let seen = api.done("POST", "/functions/v1/by-developer", Some(&user), &json!([owner])).await;
    assert_eq!(seen["headers"]["authorization"], format!("Bearer {user}"));
    let logs =
        api.done("GET", "/admin/functions/by-developer/logs", Some(&viewer), &json!({})).await;
    assert_eq!(logs["items"].as_array().unwrap().len(), 3, "{logs}");
    for secret in [KEY, &owner, &user, key, token, "aerodb_call_"] {
        assert!(!logs.to_string().contains(secret), "{secret}: {logs}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn anonymous_asynchronous_invocations_are_limited() {
    let dir = TempDir::new().unwrap();
    let api = TestApi::with(with_functions(&dir), Limits::default(), Router::new()).await;
    api.deploy_guest().await;
    api.done("PATCH", "/admin/functions/guest", Some(KEY), &json!({ "access": "public" })).await;
    let call = async |key: &str| {
        let request = Request::post("/functions/v1/guest").header("prefer", "respond-async");
        let mut request = request.header("apikey", key).body(Body::empty()).unwrap();
        request.extensions_mut().insert(RemoteAddress([192, 0, 2, 1].into()));
        api.service.answer(request).await.status().as_u16()
    };
    // More than twice the limit, because the bucket leaks while the test runs.
    let mut statuses = Vec::new();
    while statuses.len() < 1_300 && !statuses.contains(&429) {
        statuses.extend(futures::future::join_all((0..50).map(|_| call(""))).await);
    }
    assert!(statuses[..600].iter().all(|status| *status == 202), "{statuses:?}");
    assert!(statuses.contains(&429), "{statuses:?}");
    assert_eq!(call(KEY).await, 202);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_full_service_keys_equal_the_service_role_key() {
    let dir = TempDir::new().unwrap();
    let api = TestApi::with_probes(&dir).await;
    let owner = api.sign_up_operator("owner").await;
    let user = api.sign_up("ann@x.example", "authenticated").await;
    let is_equal = |seen: &Value| {
        assert!(!seen.to_string().contains(KEY), "{seen}");
        let key = seen["env"]["SUPABASE_SERVICE_ROLE_KEY"].as_str().expect("the probe has run");
        seen["headers"]["authorization"] == format!("Bearer {key}")
    };
    let bearer = format!("Bearer {user}");
    for path in ["/functions/v1/by-owner", "/functions/v1/by-developer"] {
        for (caller, expected) in [(KEY, true), (&*owner, false), (&*user, false)] {
            assert_eq!(is_equal(&api.done("POST", path, Some(caller), &json!({})).await), expected);
        }
    }
    for (outer, variable, inner, expected) in [
        ("by-owner", "SUPABASE_SERVICE_ROLE_KEY", "/functions/v1/by-owner", true),
        ("by-owner", "SUPABASE_SERVICE_ROLE_KEY", "/rest/v1/rpc/by-developer", true),
        ("by-owner", "SUPABASE_ANON_KEY", "/functions/v1/by-owner", false),
        ("by-developer", "SUPABASE_SERVICE_ROLE_KEY", "/functions/v1/by-developer", true),
        ("by-developer", "SUPABASE_SERVICE_ROLE_KEY", "/functions/v1/by-owner", false),
    ] {
        let headers = [
            ("authorization", &*bearer),
            ("x-method", "POST"),
            ("x-path", inner),
            ("x-variable", variable),
        ];
        let seen = api.send(Method::POST, &format!("/functions/v1/{outer}"), &headers, "").await;
        assert_eq!(is_equal(&seen.json()), expected, "{outer} {variable} {inner}");
        let of_header = json!({ "default": seen.json()["headers"]["apikey"] }).to_string();
        assert_eq!(seen.json()["env"]["SUPABASE_SECRET_KEYS"] == of_header, expected);
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn secrets_reach_all_functions_and_only_owners_change_them() {
    const SECRETS: &str = "/admin/secrets";
    let dir = TempDir::new().unwrap();
    let api = TestApi::with_probes(&dir).await;
    let none = json!({});
    let script = [("content-type", "text/javascript")];
    let code = r#"Deno.serve(() => new Response(Deno.env.get("SHARED")))"#;
    assert_eq!(api.send(Method::PUT, "/admin/functions/pay", &script, code).await.status, 200);
    let list_missing = || functions::list_readiness_issues(&api.state.local().unwrap(), 0).unwrap();
    assert_eq!(list_missing()[0].title, "The secret SHARED is not set");

    let change = json!({ "secrets": { "SHARED": "open sesame", "OWN": "shared", "STORED": KEY } });
    let body = change.to_string();
    let by_developer = api.relay(("by-developer", KEY), ("PATCH", SECRETS), &none, &body).await;
    assert_eq!(by_developer.status, 403);
    let reserved = r#"{"secrets":{"A":"1","SUPABASE_URL":"a"}}"#;
    assert_eq!(api.ask("PATCH", SECRETS, Some(KEY), reserved).await.status, 400);
    let listed = api.done("PATCH", SECRETS, Some(KEY), &change).await;
    assert_eq!(listed["items"].as_array().unwrap().len(), 3);
    let own = json!({ "env": { "OWN": "own" } });
    api.done("PATCH", "/admin/functions/by-owner", Some(KEY), &own).await;
    assert!(list_missing().is_empty());

    let invoke = async || api.done("POST", "/functions/v1/by-owner", Some(KEY), &none).await;
    let env = invoke().await["env"].clone();
    assert_eq!(json!([env["SHARED"], env["OWN"]]), json!(["open sesame", "own"]));
    assert!(env["STORED"].as_str().unwrap().starts_with("aerodb_call_caller_"));
    for path in [SECRETS, "/admin/audit", "/admin/project", "/admin/functions/by-owner/logs"] {
        assert!(!api.get(path).await.json().to_string().contains("sesame"), "{path}");
    }
    api.done("PATCH", SECRETS, Some(KEY), &json!({ "secrets": { "SHARED": null } })).await;
    assert!(invoke().await["env"]["SHARED"].is_null());
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_to_the_public_url_have_only_their_own_rights() {
    // Nothing listens there, and loopback addresses are blocked.
    const URL: &str = "https://127.0.0.1:1/db";
    let dir = TempDir::new().unwrap();
    let api = TestApi::with_probes(&dir).await;
    let user = api.sign_up("ann@x.example", "authenticated").await;
    let none = json!({});
    api.done("PATCH", "/admin/settings/auth", Some(KEY), &json!({ "public_url": URL })).await;
    let seen = api.done("POST", "/functions/v1/by-owner", Some(KEY), &none).await;
    assert_eq!(seen["env"]["SUPABASE_URL"], URL);
    for (caller, status) in [(KEY, 200), (&*user, 403)] {
        let response = api.relay(("by-owner", caller), ("GET", "/admin/api-keys"), &none, "").await;
        assert_eq!(response.status, status);
    }

    aerodb_api_core::outbox::start(api.state.clone(), functions::outbox_jobs().into());
    let target = format!("{URL}/functions/v1/by-developer");
    let sql = format!(
        r#"select net.http_post('{target}', timeout_milliseconds := 30000);
           select net.http_post('{target}', headers := '{{"apikey":"{KEY}"}}',
             timeout_milliseconds := 30000)"#
    );
    api.done("POST", "/admin/sql", Some(KEY), &json!({ "sql": sql })).await;
    let wait_for_item = async |path: &str| loop {
        if let Some(item) = api.get(path).await.json()["items"].get(0) {
            return item.clone();
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    };
    let failure = timeout(PATIENCE, wait_for_item("/admin/sql/failures")).await.unwrap();
    assert_eq!(failure["error"], "the receiver returned 401 Unauthorized");
    let calls = "/admin/functions/by-developer/invocations";
    let call = timeout(PATIENCE, wait_for_item(calls)).await.unwrap();
    assert_eq!(json!([call["status"], call["error"]]), json!([200, null]));
    api.end().await;
}
