//! Delayed jobs on one node. Their webhook is a receiver that the test runs on loopback.

use serde_json::json;
use tokio::net::TcpListener;

use super::functions::with_functions;
use super::rpc_sql_requests::receive;
use super::*;
use crate::router::in_process;
use aerodb_api_core::outbox::{self, LeasedJob};
use aerodb_api_functions as functions;
use aerodb_engine::delayed_jobs::DELAYED_JOB;
use aerodb_engine::prepare::SystemWrite;

const JOBS: &str = "/admin/jobs";
const SINK: &str = "webhook.sink";
const FAILURES: &str = "/admin/functions/webhook.sink/failures";

async fn start_with_sink() -> (TestApi, TcpListener) {
    let private_networks = vec!["127.0.0.1/32".parse().unwrap()];
    let options = ApiOptions { private_networks, ..ApiOptions::default() };
    let api = TestApi::with(options, Limits::default(), Router::new()).await;
    functions::start(&api.state, in_process(&api.service));
    outbox::start(api.state.clone(), functions::outbox_jobs().into());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    for path in ["/admin/webhooks/sink", "/admin/webhooks/other"] {
        api.done("PUT", path, Some(KEY), &json!({ "url": url, "triggers": [] })).await;
    }
    (api, listener)
}

async fn schedule(api: &TestApi, job: Value) -> TestResponse {
    api.ask("POST", JOBS, Some(KEY), &job.to_string()).await
}

/// The keys of the pending jobs, read one per page.
async fn list_keys(api: &TestApi, filter: &str) -> Vec<String> {
    let (mut keys, mut cursor) = (Vec::new(), String::new());
    loop {
        let page = api.get(&format!("{JOBS}?limit=1{filter}{cursor}")).await.json();
        let jobs = page["items"].as_array().unwrap();
        keys.extend(jobs.iter().map(|job| job["key"].as_str().unwrap().to_owned()));
        let Some(next) = page["next_cursor"].as_str() else { return keys };
        cursor = format!("&cursor={next}");
    }
}

/// Waits until the list at `path` has an item that `is_wanted`.
async fn wait_for_item(api: &TestApi, path: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
    let waiting = async {
        loop {
            let list = api.get(path).await.json();
            if let Some(item) = list["items"].as_array().unwrap().iter().find(|it| is_wanted(it)) {
                return item.clone();
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(PATIENCE, waiting).await.expect("the item is listed")
}

fn read_header<'a>(request: &'a str, name: &str) -> &'a str {
    request.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn delayed_jobs_are_deduplicated_listed_and_cancelled() {
    let (api, _listener) = start_with_sink().await;
    for (target, key, delay_seconds, n, replace, status, stored) in [
        (SINK, "a/1", 3_000, 1, false, 201, 1),
        (SINK, "a/1", 1_000, 2, false, 200, 1),
        (SINK, "b", 4_000, 3, true, 201, 3),
        (SINK, "b", 2_000, 4, true, 200, 4),
        ("webhook.other", "b", 5_000, 5, false, 201, 5),
    ] {
        let job = json!({
            "target": target, "key": key, "delay_seconds": delay_seconds, "payload": n,
            "replace": replace,
        });
        let response = schedule(&api, job).await;
        assert_eq!(response.status.as_u16(), status, "{response:?}");
        assert_eq!(response.json()["payload"], stored, "{response:?}");
    }
    assert_eq!(list_keys(&api, "").await, ["b", "a/1", "b"]);
    assert_eq!(list_keys(&api, "&target=webhook.sink").await, ["b", "a/1"]);

    let path = "/admin/jobs/webhook.sink/a%2F1";
    assert_eq!(api.get(path).await.json()["payload"], 1);
    let viewer = api.sign_up_operator("viewer").await;
    for method in ["GET", "DELETE"] {
        api.ask(method, path, Some(&viewer), "").await.refused(403, "forbidden");
    }
    let developer = api.sign_up_operator("developer").await;
    assert_eq!(api.ask("DELETE", path, Some(&developer), "").await.status, 204);
    let gone = api.ask("DELETE", path, Some(KEY), "").await.refused(404, "not_found");
    assert_eq!(gone["title"], "Job not found");
    assert!(gone["detail"].as_str().unwrap().contains(r#""a/1" of "webhook.sink""#), "{gone}");
    wait_for_item(&api, "/admin/audit", |entry| entry["action"] == "job_cancelled").await;

    schedule(&api, json!({ "target": "missing" })).await.refused(404, "function_not_found");
    for invalid in [
        json!({ "target": "https://example.com" }),
        json!({ "target": SINK, "run_at": "tomorrow" }),
        json!({ "target": SINK, "run_at": "2030-01-01T00:00:00Z", "delay_seconds": 1 }),
        json!({ "target": SINK, "delay_seconds": 1e30 }),
        json!({ "target": SINK, "delay": 60 }),
        json!({ "target": SINK, "key": "" }),
        json!({ "target": SINK, "payload": "x".repeat(70_000) }),
    ] {
        schedule(&api, invalid).await.refused(400, "invalid_parameter");
    }
    api.get("/admin/jobs?cursor=x").await.refused(400, "invalid_parameter");
    assert_eq!(list_keys(&api, "").await, ["b", "b"]);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn delayed_jobs_run_when_due_and_retry_into_the_failure_list() {
    let (api, listener) = start_with_sink().await;
    let job = |wait: f64| {
        let payload = json!({ "n": 1 });
        json!({ "target": SINK, "key": "k", "payload": payload, "delay_seconds": wait })
    };
    let earliest_ms = api.state.now_ms() + 300;
    let scheduled = schedule(&api, job(0.3)).await.json();
    let first = receive(&listener, "503 Service Unavailable").await;
    assert!(api.state.now_ms() >= earliest_ms);
    assert!(first.ends_with(r#"{"n":1}"#), "{first}");
    assert_eq!(read_header(&first, "ce-type"), "aerodb.job");
    assert_eq!(scheduled["run_at"], read_header(&first, "ce-time"));
    let failure = wait_for_item(&api, FAILURES, |failure| failure["key"] == "k").await;
    assert_eq!(failure["cause"], "job");

    // A job that has started cannot be cancelled, and its key is free.
    api.ask("DELETE", "/admin/jobs/webhook.sink/k", Some(KEY), "").await.refused(404, "not_found");
    assert_eq!(schedule(&api, job(3_600.0)).await.status, 201);

    let second = receive(&listener, "503 Service Unavailable").await;
    assert_eq!(read_header(&second, "ce-id"), read_header(&first, "ce-id"));
    let path = format!("{FAILURES}/{}", failure["id"].as_str().unwrap());
    api.done("DELETE", &path, Some(KEY), &Value::Null).await;
    assert_eq!(api.get(FAILURES).await.json()["items"], json!([]));
    let metrics = api.get("/metrics").await;
    let metrics = String::from_utf8_lossy(&metrics.body);
    for series in ["aerodb_jobs_pending 1", "aerodb_jobs_failures_total{target=\"webhook.sink\"}"] {
        assert!(metrics.contains(series), "{series}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn delayed_jobs_of_a_crashed_node_run_when_their_lease_expires() {
    let (api, listener) = start_with_sink().await;
    let started_ms = api.state.now_ms() - 60_000;
    let data = json!({
        "id": "lost", "function": SINK, "cause": "job", "key": "k", "payload": "{}",
        "due_ms": started_ms,
    });
    let lease = LeasedJob::new("lost".to_owned(), DELAYED_JOB, data, started_ms);
    api.state.write_as_service(lease.add_to(SystemWrite::new()).unwrap(), None).await.unwrap();
    assert_eq!(read_header(&receive(&listener, "200 OK").await, "ce-id"), "lost");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn delayed_jobs_from_a_trigger_commit_with_the_write() {
    let dir = TempDir::new().unwrap();
    let api = TestApi::with(with_functions(&dir), Limits::default(), Router::new()).await;
    api.deploy_guest().await;
    // The guest stores the events that it receives here.
    api.create("effects").await;
    api.load_rpc_script(
        "create table orders (id text primary key, wait int not null);
         alter table orders enable row level security;
         create policy signed_in on orders for all to authenticated using (true) with check (true);
         create function remind() returns trigger language plpgsql security definer as $$
         begin
           if tg_op = 'DELETE' then perform jobs.cancel('guest', old.id); return old; end if;
           perform jobs.schedule('guest', jsonb_build_object('order', new.id),
                                 delay => new.wait * interval '1 second', key => new.id);
           if new.id = 'refused' then raise exception 'refused'; end if;
           return new;
         end $$;
         create trigger remind after insert or delete on orders
           for each row execute function remind();",
    )
    .await;
    let user = api.sign_up("ann@x.example", "authenticated").await;
    for (id, wait, status) in
        [("later", 3_600, 201), ("refused", 3_600, 400), ("deleted", 3_600, 201), ("now", 0, 201)]
    {
        let order = json!({ "id": id, "wait": wait }).to_string();
        let response = api.ask("POST", "/rest/v1/orders", Some(&user), &order).await;
        assert_eq!(response.status.as_u16(), status, "{response:?}");
    }
    api.done("DELETE", "/api/orders/deleted", Some(KEY), &Value::Null).await;
    let invocations = "/admin/functions/guest/invocations";
    wait_for_item(&api, invocations, |call| call["cause"] == "job").await;
    assert_eq!(list_keys(&api, "").await, ["later"]);
    api.end().await;
}
