//! Functions on one node: deployed, called, limited, rolled back, and caused by changes.

use serde_json::json;

use super::*;
use crate::router::in_process;
use crate::{FunctionCompiler, FunctionOptions};
use aerodb_api_core::outbox;
use aerodb_api_functions as functions;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::view::ListQuery;

/// `api/support/wasm/tests/guest.c`: its path says what it does.
const GUEST: &[u8] = include_bytes!("../../support/wasm/tests/guest.wasm");

/// Options of a node that runs functions, and keeps them in `dir`.
pub(super) fn with_functions(dir: &TempDir) -> ApiOptions {
    let place = FunctionOptions {
        dir: dir.path().to_owned(),
        compiler: FunctionCompiler::Here,
        threads: 1,
        memory_bytes_max: 512 << 20,
    };
    ApiOptions { functions: Some(place), ..ApiOptions::default() }
}

impl TestApi {
    /// Starts functions, and deploys `guest`.
    pub(super) async fn deploy_guest(&self) {
        functions::start(&self.state, in_process(&self.service));
        let wasm = [("content-type", "application/wasm")];
        let answer = self.send(Method::PUT, "/admin/functions/guest", &wasm, GUEST).await;
        assert!(answer.status.is_success(), "{answer:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn functions_are_deployed_called_and_rolled_back() {
    let dir = TempDir::new().unwrap();
    let api = TestApi::with(with_functions(&dir), Limits::default(), Router::new()).await;
    functions::start(&api.state, in_process(&api.service));
    api.create("notes").await;
    // The guest keeps the events of triggers here.
    api.create("effects").await;
    api.write(Method::PUT, "/api/notes/a", r#"{"text":"hello"}"#).await;

    let wasm = [("content-type", "application/wasm")];
    let deploy = async |body: &'static [u8]| {
        api.send(Method::PUT, "/admin/functions/guest", &wasm, body).await
    };
    let refused = deploy(b"\0asm\x01\0\0\0").await.refused(400, "invalid_function");
    assert!(refused["detail"].as_str().unwrap().contains("wasm-tools component new"), "{refused}");
    for version in [1, 2] {
        assert_eq!(
            deploy(GUEST).await.json(),
            json!({"name":"guest","version":version,"size":GUEST.len()})
        );
    }

    let call = async |path: &str, key: Option<&str>| api.ask("POST", path, key, "").await;
    let said = |answer: &TestResponse| String::from_utf8(answer.body.to_vec()).unwrap();
    assert_eq!(said(&call("/functions/v1/guest/version?a=b", Some(KEY)).await), "2hello\n");
    let read = call("/functions/v1/guest/fetch/api/notes/a", Some(KEY)).await;
    assert_eq!(read.json()["text"], "hello", "by the caller's key");
    for (path, key, status, code) in [
        ("/functions/v1/guest", None, 401, "unauthorized"),
        ("/functions/v1/nothing", Some(KEY), 404, "function_not_found"),
        ("/functions/v1/guest/trap", Some(KEY), 500, "function_failed"),
        ("/functions/v1/guest/memory", Some(KEY), 500, "function_limit"),
    ] {
        let answer = call(path, key).await;
        answer.refused(status, code);
        assert_eq!(answer.header("x-relay-error"), "true", "{path}");
    }

    // All calls of the node together have less.
    let own = json!({"limits":{"memory_bytes_max":1 << 30}});
    api.done("PATCH", "/admin/functions/guest", Some(KEY), &own).await;
    let answer = call("/functions/v1/guest/memory", Some(KEY)).await;
    let refused = answer.refused(503, "overloaded");
    assert!(refused["detail"].as_str().unwrap().contains("function_memory_bytes_max"), "{refused}");
    assert_eq!(answer.header("retry-after"), "1");

    let secret = json!({"access":"public","env":{"SECRET":"sesame-1"},"triggers":[{"kind":"database","collection":"notes"}]});
    let changed = api.done("PATCH", "/admin/functions/guest", Some(KEY), &secret).await;
    assert_eq!((&changed["access"], &changed["env"]), (&json!("public"), &json!(["SECRET"])));
    assert_eq!(said(&call("/functions/v1/guest/print", None).await), "hello\n");
    api.write(Method::DELETE, "/api/notes/a", Body::empty()).await;
    let caused = async {
        loop {
            let calls =
                api.done("GET", "/admin/functions/guest/invocations", Some(KEY), &json!({})).await;
            let mut calls = calls["items"].as_array().unwrap().clone().into_iter();
            if let Some(call) = calls.find(|call| call["cause"] == "database") {
                return call;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let caused = timeout(PATIENCE, caused).await.expect("the change causes a call");
    assert_eq!((&caused["status"], &caused["error"]), (&json!(201), &Value::Null), "{caused}");
    let lines = api.done("GET", "/admin/functions/guest/logs", Some(KEY), &json!({})).await;
    assert!(
        lines.to_string().contains("the secret is ***") && !lines.to_string().contains("sesame"),
        "{lines}"
    );

    let back = api.done("POST", "/admin/functions/guest/rollback", Some(KEY), &json!({})).await;
    assert_eq!(back["version"], 1);
    assert_eq!(said(&call("/functions/v1/guest/version", None).await), "1hello\n");
    let source = api.get("/admin/functions/guest/source").await;
    assert_eq!(
        (source.header("content-type"), source.body.len()),
        ("application/wasm", GUEST.len())
    );
    api.done("DELETE", "/admin/functions/guest", Some(KEY), &json!({})).await;
    call("/functions/v1/guest", Some(KEY)).await.refused(404, "function_not_found");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_may_send_all_services_headers_of_their_own() {
    let dir = TempDir::new().unwrap();
    let api = TestApi::with(with_functions(&dir), Limits::default(), Router::new()).await;
    api.deploy_guest().await;
    let page = ("origin", "https://app.example");
    let asks = [
        page,
        ("access-control-request-method", "POST"),
        ("access-control-request-headers", "apikey,x-tenant"),
    ];
    for path in ["/functions/v1/guest/hello", "/functions/v1/none", "/rest/v1/notes"] {
        let asked = api.send(Method::OPTIONS, path, &asks, Body::empty()).await;
        let allowed = ["access-control-allow-origin", "access-control-allow-headers"]
            .map(|name| asked.header(name).to_owned());
        assert!(asked.status.is_success(), "{path}: {asked:?}");
        assert_eq!(allowed, [page.1, "apikey,x-tenant"], "{path}");
    }
    let called = api.send(Method::POST, "/functions/v1/guest/hello", &[page], "").await;
    assert_eq!(called.header("access-control-allow-origin"), page.1);
    assert!(called.header("access-control-expose-headers").contains("x-relay-error"));
    api.end().await;
}

/// The collection of calls that are to be made.
const OUTBOX: &str = "_outbox";

#[tokio::test(flavor = "multi_thread")]
async fn asynchronous_calls_have_their_callers_rights_and_store_no_secret() {
    let dir = TempDir::new().unwrap();
    let api = TestApi::with(with_functions(&dir), Limits::default(), Router::new()).await;
    api.deploy_guest().await;
    outbox::start(api.state.clone(), functions::outbox_jobs().into());
    api.create("notes").await;
    let own = json!({ "name": "own", "operation": "all", "using": { "owner": "$auth.uid" } });
    api.done("POST", "/admin/collections/notes/policies", Some(KEY), &own).await;
    let defaults = json!({ "defaults": { "owner": "$auth.uid" } });
    api.done("PATCH", "/admin/collections/notes", Some(KEY), &defaults).await;
    let (ann, bob) = (
        api.sign_up("ann@x.example", "authenticated").await,
        api.sign_up("bob@x.example", "authenticated").await,
    );
    api.done("POST", "/api/notes", Some(&ann), &json!({ "id": "a" })).await;
    let scoped = json!({ "name": "reads", "kind": "scoped", "collections": ["notes"] });
    let scoped = api.done("POST", "/admin/api-keys", Some(KEY), &scoped).await;
    let scoped = scoped["key"].as_str().unwrap().to_owned();

    // The guest reads with the `Authorization` that it gets, and answers with the status.
    let call = async |path: &str, key: &str| {
        let bearer = format!("Bearer {key}");
        let headers = [
            ("authorization", &*bearer),
            ("apikey", "another key"),
            ("cookie", "session=sesame"),
            ("x-api-key", "sesame"),
            ("prefer", "respond-async"),
        ];
        let path = format!("/functions/v1/guest{path}");
        let answer = api.send(Method::POST, &path, &headers, Body::empty()).await;
        assert_eq!(answer.status, 202, "{answer:?}");
        answer.json()["id"].as_str().unwrap().to_owned()
    };
    let finished = async |count: usize| {
        loop {
            let path = "/admin/functions/guest/invocations";
            let calls = api.done("GET", path, Some(KEY), &json!({})).await;
            let calls = calls["items"].as_array().unwrap().iter();
            let calls = calls.filter(|call| call["cause"] == "async" && !call["status"].is_null());
            let statuses: Vec<u64> = calls.map(|call| call["status"].as_u64().unwrap()).collect();
            if statuses.len() >= count {
                return statuses;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let finished = async |count| timeout(PATIENCE, finished(count)).await.expect("calls are made");
    // A function that calls another one hands the caller on.
    let nested = "/fetch/functions/v1/guest/fetch/api/notes/a";
    let mut count = 0;
    for (path, key) in [
        ("/fetch/api/notes/a", &*ann),
        ("/fetch/auth/v1/user", &ann),
        (nested, &ann),
        ("/fetch/api/notes/a", &scoped),
        ("/fetch/api/notes/a", KEY),
    ] {
        call(path, key).await;
        count += 1;
        assert_eq!(finished(count).await, vec![200; count], "{path}");
    }

    // A call that fails is kept for days.
    let id = call("/fetch/api/notes/a", &bob).await;
    let failures = "/admin/functions/guest/failures";
    let failed = async {
        loop {
            let failed = api.done("GET", failures, Some(KEY), &json!({})).await;
            if let Some(failed) = failed["items"].get(0) {
                return failed.clone();
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let failed = timeout(PATIENCE, failed).await.expect("the call fails");
    assert_eq!((&failed["event"], &failed["cause"]), (&json!(id), &json!("async")), "{failed}");
    assert!(failed["error"].as_str().unwrap().contains("404"), "{failed}");
    let stored = || {
        let view = api.state.local().unwrap();
        let jobs = view.system_collection(OUTBOX).unwrap();
        let page = view.list(&jobs, &ListQuery::of(10), &|| false).unwrap();
        page.items.iter().map(|job| String::from_utf8(job.to_vec()).unwrap()).collect::<String>()
    };
    let jobs = stored();
    assert!(jobs.contains(&id), "{jobs}");
    for secret in [&*bob, "sesame", "another key", "cookie"] {
        assert!(!jobs.contains(secret), "{secret}: {jobs}");
    }
    let succeeded = async |count: usize| {
        while finished(0).await.iter().filter(|status| **status == 200).count() < count {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let change = json!({ "owner": user_id(&api, &bob).await }).to_string();
    api.write(Method::PATCH, "/api/notes/a", change).await;
    let again = format!("{failures}/{}/resend", failed["id"].as_str().unwrap());
    // It may be under way again by itself.
    api.ask("POST", &again, Some(KEY), "").await;
    timeout(PATIENCE, succeeded(count + 1)).await.expect("bob may read it now");

    // An older version has stored the headers as they came.
    let call = json!({
        "id": "old", "function": "guest", "cause": "async", "method": "POST", "path": "/guest/fetch/api/notes/a",
        "headers": [["authorization", format!("Bearer {bob}")]], "body": "",
    });
    let job = outbox::enqueue(SystemWrite::new(), "function", call, api.state.now_ms()).unwrap();
    api.state.write_as_service(job, None).await.unwrap();
    timeout(PATIENCE, succeeded(count + 2)).await.expect("the old call is made");

    // The tokens of a call name no session: nobody else can use them.
    let now = api.state.now_ms() / 1_000;
    let claims = json!({ "aud": "authenticated", "sub": user_id(&api, &bob).await, "iat": now, "exp": now + 60 });
    let keys = api.state.token_keys().await.unwrap();
    let token = keys.sign(&claims, api.state.now_ms()).unwrap();
    api.ask("GET", "/api/notes/a", Some(&token), "").await.refused(401, "unauthorized");
    api.end().await;
}

/// The id of the user who signed in with `token`.
async fn user_id(api: &TestApi, token: &str) -> Value {
    api.done("GET", "/auth/v1/user", Some(token), &Value::Null).await["id"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sql_function_and_a_deployed_one_share_a_name() {
    let dir = TempDir::new().unwrap();
    let api = TestApi::with(with_functions(&dir), Limits::default(), Router::new()).await;
    let create = "create function guest() returns int language sql as 'select 7'";
    api.run_sql(create).await;
    api.deploy_guest().await;
    api.run_sql("drop function guest").await;
    api.run_sql(create).await;
    assert_eq!(api.ask("POST", "/rest/v1/rpc/guest", Some(KEY), "{}").await.json(), 7);
    let deployed = api.ask("POST", "/functions/v1/guest/version", Some(KEY), "").await;
    assert_eq!(&deployed.body[..], b"1hello\n");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retried_rpc_runs_no_deployed_function() {
    let dir = TempDir::new().unwrap();
    let api = TestApi::with(with_functions(&dir), Limits::default(), Router::new()).await;
    api.run_sql("create function seven() returns int language sql as 'select 7'").await;
    api.deploy_guest().await;
    let headers = [("content-type", "application/json"), ("aerodb-retry", "true")];
    let retry = async |path: &str| api.send(Method::POST, path, &headers, "{}").await;
    assert_eq!(retry("/rest/v1/rpc/seven").await.json(), 7);
    assert_eq!(retry("/rest/v1/rpc/missing").await.status, 404);
    let refused = retry("/rest/v1/rpc/guest").await;
    assert_eq!(refused.status, 504, "{refused:?}");
    assert_eq!(refused.json()["code"], "outcome_unknown");
    api.end().await;
}
