//! The memory budgets for request bodies and responses.

use std::cell::RefCell;
use std::convert::Infallible;
use std::sync::atomic::AtomicBool;
use std::task::Poll;

use axum::extract::State;
use futures::channel::mpsc;
use futures::{FutureExt, StreamExt, stream};
use serde_json::json;
use tokio::task::JoinHandle;

use super::*;
use aerodb_api_core::request::body::read_body;
use aerodb_api_http::address::RemoteAddress;
use aerodb_api_http::budget::{self, BudgetCaller, MemoryBudget, REQUEST_ACCOUNT, Reservation};

const MIB: usize = 1 << 20;

type BodySender = mpsc::UnboundedSender<Result<Bytes, Infallible>>;

/// A request with a JSON body, with `credential`, from the address 192.0.2.`host`.
fn request(line: &str, credential: Option<&str>, host: u8, body: impl Into<Body>) -> Request<Body> {
    let (method, path) = line.split_once(' ').unwrap();
    let mut request = Request::builder()
        .method(method)
        .uri(path)
        .header("content-type", "application/json")
        .extension(RemoteAddress([192, 0, 2, host].into()));
    if let Some(credential) = credential {
        request = request.header("authorization", format!("Bearer {credential}"));
    }
    request.body(body.into()).unwrap()
}

/// A body of unknown length that begins with `bytes` blanks and then stalls.
fn stalled_body(bytes: usize) -> (BodySender, Body) {
    let (sender, parts) = mpsc::unbounded();
    sender.unbounded_send(Ok(vec![b' '; bytes].into())).unwrap();
    (sender, Body::from_stream(parts))
}

pub(super) async fn wait_until(what: &str, holds: impl Fn() -> bool) {
    let waiting = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(PATIENCE, waiting).await.expect(what);
}

/// Takes all of `budget` for other callers, with transfers that are never slow.
fn exhaust(budget: &Arc<MemoryBudget>) -> Vec<Reservation> {
    let reserve = |number: usize| {
        let reservation = budget.open(BudgetCaller::Client(number.to_string().into()));
        reservation.try_grow(16 << 10).ok().map(|()| reservation)
    };
    (0..).map_while(reserve).collect()
}

impl TestApi {
    /// A node with budgets of these sizes, and a collection `c` that is open to everybody.
    async fn with_budgets(bodies: usize, responses: usize) -> Self {
        Self::with_budgets_and(bodies, responses, ApiOptions::default()).await
    }

    async fn with_budgets_and(bodies: usize, responses: usize, others: ApiOptions) -> Self {
        let options = ApiOptions {
            body_bytes_in_flight_max: bodies,
            answer_bytes_unread_max: responses,
            trusted_proxies: vec!["192.0.2.200".parse().unwrap()],
            ..others
        };
        let api = Self::with(options, Limits::default(), Router::new()).await;
        api.create("c").await;
        let roles = ["anon", "authenticated"];
        let all = json!({ "name": "all", "operation": "all", "roles": roles, "using": {} });
        api.done("POST", "/admin/collections/c/policies", Some(KEY), &all).await;
        api
    }

    fn body_bytes(&self) -> usize {
        self.state.front().budgets().bodies.reserved_bytes()
    }

    fn response_bytes(&self) -> usize {
        self.state.front().budgets().responses.reserved_bytes()
    }

    fn spawn_request(&self, request: Request<Body>) -> JoinHandle<http::Response<Body>> {
        let service = self.service.clone();
        tokio::spawn(async move { service.answer(request).await })
    }

    async fn complete(&self, request: Request<Body>) -> TestResponse {
        let response = timeout(PATIENCE, self.service.answer(request)).await.unwrap();
        let (parts, body) = response.into_parts();
        let body = timeout(PATIENCE, axum::body::to_bytes(body, ANSWER_BYTES_MAX)).await.unwrap();
        TestResponse { status: parts.status, headers: parts.headers, body: body.unwrap() }
    }

    async fn put_text(&self, id: &str, bytes: usize) {
        let document = json!({ "text": "x".repeat(bytes) }).to_string();
        self.write(Method::PUT, &format!("/api/c/{id}"), document).await;
    }
}

/// With both budgets exhausted, no route may read a byte of its body or send a byte of its own.
#[tokio::test(flavor = "multi_thread")]
async fn every_documented_route_is_covered_by_both_budgets() {
    // So small that even responses of a few bytes count.
    let directory = TempDir::new().unwrap();
    let api = TestApi::with_budgets_and(MIB, 8, functions::with_functions(&directory)).await;
    api.deploy_guest().await;
    api.put_text("a", 10).await;
    api.write(Method::POST, "/storage/v1/bucket", r#"{"id":"c"}"#).await;
    let document = serde_json::to_value(crate::openapi("0")).unwrap();
    let mut routes = Vec::new();
    for (template, item) in document["paths"].as_object().unwrap() {
        let segments = template.split('/').map(|segment| match segment {
            "{collection}" | "{bucket}" => "c",
            "{node}" => "9",
            "{name}" if !template.starts_with("/admin/") => "guest",
            _ if segment.starts_with('{') => "a",
            _ => segment,
        });
        let path = segments.collect::<Vec<_>>().join("/");
        let operations = item.as_object().unwrap().iter();
        let operations = operations.filter(|(_, operation)| operation["responses"].is_object());
        routes.extend(operations.map(|(method, _)| format!("{} {path}", method.to_uppercase())));
    }
    // Deletions last, so that other routes find the collection and the bucket.
    routes.sort_by_key(|line| line.starts_with("DELETE"));
    assert!(routes.len() > 200, "{} routes", routes.len());
    let budgets = api.state.front().budgets();

    let held = exhaust(&budgets.bodies);
    let mut refused = Vec::new();
    for line in &routes {
        let was_read = Arc::new(AtomicBool::new(false));
        let flag = was_read.clone();
        let body = Body::from_stream(stream::poll_fn(move |_| {
            flag.store(true, Ordering::Relaxed);
            Poll::Ready(None::<Result<Bytes, Infallible>>)
        }));
        let response = api.spawn_request(request(line, Some(KEY), 1, body));
        let response = timeout(PATIENCE, response).await.expect(line).unwrap();
        assert!(!was_read.load(Ordering::Relaxed), "{line} reads its body outside of the budget");
        if response.status() == StatusCode::SERVICE_UNAVAILABLE {
            refused.push(line.as_str());
        }
    }
    for line in [
        "POST /api/c",
        "POST /transactions",
        "POST /rest/v1/c",
        "POST /offline/v1/c/push",
        "POST /auth/v1/token",
        "POST /storage/v1/object/c/a",
        "PATCH /admin/functions/a",
        "POST /realtime/v1/api/broadcast",
        "POST /admin/collections",
    ] {
        assert!(refused.contains(&line), "{line} is not among {refused:?}");
    }
    drop(held);

    let held = exhaust(&budgets.responses);
    let mut replaced = 0;
    for line in &routes {
        let response = api.spawn_request(request(line, Some(KEY), 1, ""));
        let (parts, body) = timeout(PATIENCE, response).await.expect(line).unwrap().into_parts();
        let mut body = body
            .into_data_stream()
            .filter(|part| std::future::ready(!part.as_ref().is_ok_and(|part| part.is_empty())));
        // An empty response needs no memory, and a stream that had begun is cut off.
        if let Some(Ok(part)) = timeout(PATIENCE, body.next()).await.expect(line) {
            let text = String::from_utf8_lossy(&part);
            let is_refusal = text.contains("memory budget for unread responses")
                || text.contains("no memory for its response");
            assert!(is_refusal, "{line} responds outside of the budget: {} {text}", parts.status);
            replaced += 1;
        }
    }
    assert!(replaced > routes.len() * 3 / 4, "{replaced} of {}", routes.len());
    drop(held);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_bodies_reserve_only_what_has_arrived() {
    let api = TestApi::with_budgets(256 * MIB, 256 * MIB).await;
    let stall = |_| {
        let (sender, body) = stalled_body(1);
        (sender, api.spawn_request(request("POST /transactions", None, 1, body)))
    };
    let stalled: Vec<_> = (0..40).map(stall).collect();
    wait_until("all have begun", || api.body_bytes() == 2 * stalled.len()).await;
    // Even from the same address.
    assert_eq!(api.complete(request("POST /rest/v1/c", None, 1, "{}")).await.status, 201);
    for (sender, response) in stalled {
        drop(sender);
        assert_eq!(response.await.unwrap().status(), 400);
    }
    assert_eq!(api.body_bytes(), 0);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn body_shares_belong_to_users_keys_and_client_addresses() {
    let api = TestApi::with_budgets(4 * MIB, 256 * MIB).await;
    let ann = api.sign_up("ann@x.example", "authenticated").await;
    let bob = api.sign_up("bob@x.example", "authenticated").await;
    let mut stalled = Vec::new();
    for credential in [None, Some(ann.as_str())] {
        let (sender, body) = stalled_body(MIB);
        stalled.push((sender, api.spawn_request(request("POST /api/c", credential, 1, body))));
    }
    wait_until("both have arrived", || api.body_bytes() > 2 * MIB).await;
    for (credential, host, forwarded, status) in [
        (None, 1, None, 503),
        (None, 2, None, 201),
        (None, 1, Some("192.0.2.2"), 503),
        (None, 200, Some("192.0.2.1"), 503),
        (None, 200, Some("192.0.2.2"), 201),
        (Some(ann.as_str()), 2, None, 503),
        (Some(bob.as_str()), 1, None, 201),
        (Some(KEY), 1, None, 201),
    ] {
        let body = json!({ "text": "x".repeat(50_000) }).to_string();
        let mut request = request("POST /rest/v1/c", credential, host, body);
        // It is refused at once, where HTTP/1 would wait.
        *request.version_mut() = http::Version::HTTP_2;
        if let Some(address) = forwarded {
            request.headers_mut().insert("x-forwarded-for", address.parse().unwrap());
        }
        let response = api.complete(request).await;
        assert_eq!(response.status, status, "{credential:?} {host} {forwarded:?}");
        if status == 503 {
            assert_eq!(response.json()["code"], "overloaded");
            assert!(response.json()["message"].as_str().unwrap().contains("share"));
        }
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn streamed_bodies_release_what_they_have_stored() {
    let api = TestApi::with_budgets(256 * MIB, 256 * MIB).await;
    api.write(Method::POST, "/storage/v1/bucket", r#"{"id":"b"}"#).await;
    let (sender, body) = stalled_body(5 * MIB);
    let upload = api.spawn_request(request("POST /storage/v1/object/b/f", Some(KEY), 1, body));
    wait_until("one chunk is left", || (MIB..2 * MIB).contains(&api.body_bytes())).await;
    drop(sender);
    assert_eq!(upload.await.unwrap().status(), 200);

    // The lines of an NDJSON insert count while they are in memory.
    let (sender, body) = stalled_body(MIB);
    let mut insert = request("POST /api/c", Some(KEY), 1, body);
    insert.headers_mut().insert("content-type", "application/x-ndjson".parse().unwrap());
    let report = api.service.answer(insert).await;
    wait_until("the incomplete line counts", || api.body_bytes() > MIB).await;
    sender.unbounded_send(Ok("\n{}\n".into())).unwrap();
    wait_until("it is released", || api.body_bytes() < 100).await;
    drop((sender, report));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_responses_are_limited_to_the_share_of_their_caller() {
    let api = TestApi::with_budgets(256 * MIB, 4 * MIB).await;
    api.put_text("a", 600_000).await;
    for (line, body) in [
        ("GET /api/c/a", ""),
        ("GET /api/c", ""),
        ("POST /api/c/query", "{}"),
        ("GET /api/c/_changes", ""),
        ("GET /rest/v1/c", ""),
        ("POST /offline/v1/c/pull", "{}"),
    ] {
        let mut unread = Vec::new();
        for status in [200, 200, 503] {
            unread.push(api.service.answer(request(line, None, 1, body)).await);
            assert_eq!(unread[unread.len() - 1].status(), status, "{line}");
        }
        let other = api.complete(request(line, None, 2, body)).await;
        assert!(other.status == 200 && other.body.len() > 600_000, "{line}");
        drop(unread);
        assert_eq!(api.response_bytes(), 0, "{line}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_responses_are_built_only_with_a_slot_of_their_caller() {
    let api = TestApi::with_budgets(256 * MIB, 256 * MIB).await;
    let first = api.done("POST", "/offline/v1/c/pull", None, &json!({})).await;
    let since = json!({ "since": first["revision"], "access": first["access"] }).to_string();
    for id in ["a", "a", "b", "c", "d", "e"] {
        api.put_text(id, 600_000).await;
    }
    let references = json!([{ "field": "c", "collection": "c" }]);
    let links = json!({ "name": "links", "references": references });
    api.done("POST", "/admin/collections", Some(KEY), &links).await;
    let all = json!({ "name": "all", "operation": "select", "roles": ["anon"], "using": {} });
    api.done("POST", "/admin/collections/links/policies", Some(KEY), &all).await;
    api.done("POST", "/api/links", Some(KEY), &json!(vec![json!({ "c": "a" }); 3])).await;

    // With the caller's slot taken and its queue full, a request that needs a slot fails at once.
    let budgets = api.state.front().budgets();
    let acquire = || {
        Box::pin(REQUEST_ACCOUNT.scope(RefCell::default(), async {
            budget::charge_to(BudgetCaller::at(Some([192, 0, 2, 1].into())));
            budgets.acquire_build_slot().await.map(|()| REQUEST_ACCOUNT.with(RefCell::take))
        }))
    };
    for (line, body, documents) in [
        ("GET /api/c", "", 5),
        ("GET /api/c?order=_revision.desc&count=exact", "", 5),
        ("POST /api/c/query", "{}", 5),
        ("GET /api/c/a/_history", "", 2),
        ("GET /api/c/_changes?images=after", "", 6),
        ("GET /rest/v1/c", "", 5),
        ("GET /rest/v1/links?select=c(*)", "", 3),
        ("POST /offline/v1/c/pull", "{}", 5),
        ("POST /offline/v1/c/pull", r#"{"after":"a"}"#, 4),
        ("POST /offline/v1/c/pull", r#"{"ids":["a","b"]}"#, 2),
        ("POST /offline/v1/c/pull", &since, 5),
    ] {
        let slot = acquire().await.unwrap();
        let wait = |mut waiter| FutureExt::now_or_never(&mut waiter).is_none().then_some(waiter);
        let waiters: Vec<_> = (0..1_000).map(|_| acquire()).map_while(wait).collect();
        let send = |host| api.complete(request(line, None, host, body.to_owned()));
        assert_eq!(send(1).await.status, 503, "{line} {body}");
        let small = api.complete(request("GET /rest/v1/c?limit=1", None, 1, "")).await;
        assert_eq!(small.status, 200);
        assert_eq!(send(2).await.body.len() / 600_000, documents, "{line} {body}");
        drop((slot, waiters));
        // Requests that wait for each other get complete responses.
        for response in futures::future::join_all([1; 4].map(send)).await {
            assert_eq!(response.body.len() / 600_000, documents, "{line} {body}");
        }
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn embedded_rows_are_reserved_while_the_response_is_built() {
    const LINE: &str = "GET /rest/v1/links?select=id,c(text)";
    const LINKS: usize = 10;
    let api = TestApi::with_budgets(256 * MIB, 4 * MIB).await;
    api.put_text("a", 600_000).await;
    let links = json!({ "name": "links", "references": [{ "field": "c", "collection": "c" }] });
    api.done("POST", "/admin/collections", Some(KEY), &links).await;
    api.done("POST", "/api/links", Some(KEY), &json!(vec![json!({ "c": "a" }); LINKS])).await;
    let check = |body: &[u8]| {
        let rows: Vec<Value> = serde_json::from_slice(body).unwrap();
        let sizes: Vec<_> =
            rows.iter().map(|row| row["c"]["text"].as_str().map(str::len)).collect();
        assert_eq!(sizes, [Some(600_000); LINKS]);
    };

    // It waits for memory instead of building a response that the budget would reject.
    let held = exhaust(&api.state.front().budgets().responses);
    let mut waiting = api.spawn_request(request(LINE, Some(KEY), 1, ""));
    assert!(timeout(Duration::from_millis(300), &mut waiting).await.is_err());
    drop(held);
    let response = timeout(PATIENCE, waiting).await.unwrap().unwrap();
    let reserved = api.response_bytes();
    let body = axum::body::to_bytes(response.into_body(), ANSWER_BYTES_MAX).await.unwrap();
    assert_eq!(reserved, body.len());
    check(&body);

    // Each of these is larger than the whole budget, so they take turns.
    let send = |host| api.complete(request(LINE, Some(KEY), host, ""));
    for response in futures::future::join_all([1; 4].map(send)).await {
        check(&response.body);
    }
    assert_eq!(api.response_bytes(), 0);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_to_small_patches_count_and_never_invite_a_retry() {
    let api = TestApi::with_budgets(256 * MIB, 4 * MIB).await;
    api.put_text("a", 600_000).await;
    let patch = || request("PATCH /api/c/a", None, 1, r#"{"$inc":{"n":1}}"#);
    let mut unread = Vec::new();
    for _ in 0..4 {
        unread.push(api.service.answer(patch()).await);
    }
    assert!(unread.iter().all(|response| response.status() == 200));
    assert!(api.response_bytes() > 4 * 600_000);
    api.complete(patch()).await.refused(500, "response_dropped");
    assert_eq!(api.get("/api/c/a?select=n").await.json()["n"], 5);
    drop(unread);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_transfers_make_way_for_other_callers() {
    let api = TestApi::with_budgets(2 * MIB, 2 * MIB).await;
    api.put_text("a", 600_000).await;
    api.write(Method::POST, "/storage/v1/bucket", r#"{"id":"b","public":true}"#).await;
    api.write(Method::POST, "/storage/v1/object/b/f", vec![7; 600_000]).await;
    let (mut unread, mut stalled) = (Vec::new(), Vec::new());
    for host in 1..=4 {
        unread.push(api.service.answer(request("GET /rest/v1/c", None, host, "")).await);
        let (sender, body) = stalled_body(600_000);
        stalled.push((sender, api.spawn_request(request("POST /api/c", None, host, body))));
    }
    wait_until("all have arrived", || api.body_bytes() > 4 * 600_000).await;
    // Downloads have a budget of their own.
    let download =
        api.service.answer(request("GET /storage/v1/object/public/b/f", None, 9, "")).await;
    assert_eq!(download.status(), 200);
    assert_eq!(api.state.front().budgets().downloads.reserved_bytes(), 600_000);
    drop(download);
    // The write waits until the others count as slow.
    let document = json!({ "text": "x".repeat(50_000) }).to_string();
    assert_eq!(api.complete(request("POST /api/c", None, 9, document)).await.status, 201);
    let read =
        async { while api.complete(request("GET /rest/v1/c", None, 9, "")).await.status != 200 {} };
    timeout(PATIENCE, read).await.expect("an unread response is cut off");
    assert!(axum::body::to_bytes(unread.swap_remove(0).into_body(), usize::MAX).await.is_err());
    let (_senders, responses): (Vec<_>, Vec<_>) = stalled.into_iter().unzip();
    let (first, ..) = futures::future::select_all(responses).await;
    assert_eq!(first.unwrap().status(), StatusCode::REQUEST_TIMEOUT);
    api.end().await;
}

/// Each body is malformed behind its last item, which a handler that counts while it parses never
/// sees.
#[tokio::test(flavor = "multi_thread")]
async fn too_many_items_are_refused_before_the_body_is_parsed() {
    let api = TestApi::with_budgets(256 * MIB, 256 * MIB).await;
    for (path, beginning, status, expected) in [
        ("/api/c", "[", 413, "too_many_documents"),
        ("/rest/v1/c", "[", 413, "too_many_documents"),
        ("/transactions", r#"{"operations":["#, 413, "too_many_documents"),
        ("/rest/v1/rpc/transaction", r#"{"operations":["#, 413, "too_many_documents"),
        ("/offline/v1/c/push", r#"{"changes":["#, 400, "an array of at most"),
        ("/offline/v1/c/pull", r#"{"ids":["#, 400, "an array of at most"),
        ("/offline/v1/c/compare", r#"{"ranges":["#, 400, "an array of at most"),
        ("/realtime/v1/api/broadcast", r#"{"messages":["#, 413, "at most 1000 messages"),
        ("/auth/v1/admin/users/import", r#"{"users":["#, 400, "at most 250"),
    ] {
        let item_count = if path == "/rest/v1/c" { 102_000 } else { 5_000 };
        let body = format!("{beginning}{}oops", "{},".repeat(item_count));
        let response = api.ask("POST", path, Some(KEY), &body).await;
        let is_expected = String::from_utf8_lossy(&response.body).contains(expected);
        assert!(response.status == status && is_expected, "{path}: {response:?}");
    }
    let row = format!(r#"{{"a":[{}oops"#, "0,".repeat(MIB));
    let response = api.ask("PATCH", "/rest/v1/c?id=eq.a", Some(KEY), &row).await;
    assert_eq!(response.json()["code"], "document_too_large");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn work_on_a_large_body_does_not_block_other_requests() {
    let (began, mut has_begun) = mpsc::unbounded();
    let (finish, may_finish) = std::sync::mpsc::channel();
    let may_finish = Arc::new(parking_lot::Mutex::new(may_finish));
    let parse = move |State(state): State<ApiState>, body: Body| async move {
        read_body(&state, &HeaderMap::new(), body, MIB).await.unwrap();
        began.unbounded_send(()).unwrap();
        // Occupies its thread, as parsing does.
        may_finish.lock().recv_timeout(PATIENCE).is_ok().to_string()
    };
    let routes = Router::new().route("/test/parse", axum::routing::post(parse));
    let api = TestApi::with(ApiOptions::default(), Limits::default(), routes).await;
    let parsing = api.spawn_request(request("POST /test/parse", None, 1, vec![b' '; MIB]));
    has_begun.next().await.unwrap();
    let other = api.spawn_request(request("GET /health/live", None, 2, "")).await.unwrap();
    assert_eq!(other.status(), 200);
    finish.send(()).unwrap();
    let was_overtaken = axum::body::to_bytes(parsing.await.unwrap().into_body(), 5).await;
    assert_eq!(was_overtaken.unwrap(), "true");
    api.end().await;
}
