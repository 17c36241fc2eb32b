//! Traces as a collector gets them: one for a write through two nodes, without anything that
//! clients have sent. A collector that hangs slows no request.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Options, SERVICE_KEY, skip_test};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use crate::mock_http::{MockConnection, read_request, start_server};

const SOON: Duration = Duration::from_secs(30);
/// Stands for everything that clients send.
const SECRET: &str = "canary-7f3a91";
/// A trace that its caller records, and one that it does not.
const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
const UNSAMPLED: &str = "1bf7651916cd43dd8448eb211c80319d";
/// The caller's span.
const CALLER: &str = "00f067aa0ba902b7";

/// Head and body of each request.
type KeptRequests = Arc<Mutex<Vec<(String, Vec<u8>)>>>;

/// A collector on this machine that keeps what it is sent.
struct TestCollector {
    url: String,
    requests: KeptRequests,
}

impl TestCollector {
    /// Starts one; without `answers` it takes requests and never answers.
    async fn start(answers: bool) -> Self {
        let requests: KeptRequests = Arc::default();
        let kept = requests.clone();
        let url = start_server(move |stream| serve(stream, kept.clone(), answers)).await;
        Self { url, requests }
    }

    fn requests(&self) -> Vec<(String, Vec<u8>)> {
        self.requests.lock().unwrap().clone()
    }

    /// Three nodes that send it their traces at once.
    async fn cluster(&self, more: &[(&str, &str)]) -> Cluster {
        let own =
            [("OTEL_EXPORTER_OTLP_ENDPOINT", self.url.as_str()), ("OTEL_BSP_SCHEDULE_DELAY", "20")];
        let all = own.iter().chain(more);
        let env = all.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Cluster::start(3, Options { proxy: false, env, ..Options::default() }).await.unwrap()
    }
}

async fn serve(mut stream: MockConnection, kept: KeptRequests, answers: bool) -> Result<()> {
    loop {
        let request = read_request(&mut stream).await?;
        kept.lock().unwrap().push(request);
        if !answers {
            std::future::pending::<()>().await;
        }
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await?;
    }
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

/// The id as it is sent.
fn trace_bytes(trace: &str) -> [u8; 16] {
    u128::from_str_radix(trace, 16).unwrap().to_be_bytes()
}

/// The spans in `requests`, as OpenTelemetry's package for Python reads them; `None` without it.
async fn read(folder: &Path, requests: &[(String, Vec<u8>)]) -> Option<Vec<Value>> {
    let python = std::env::var("AERODB_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let module = "import opentelemetry.proto.collector.trace.v1.trace_service_pb2";
    let is_here = Command::new(&python).args(["-c", module]).output().await;
    if !is_here.is_ok_and(|output| output.status.success()) {
        skip_test("opentelemetry-proto is not installed for AERODB_PYTHON");
        return None;
    }
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/all/clients/traces.py");
    let mut command = Command::new(&python);
    command.arg(script);
    for (number, (_, body)) in requests.iter().enumerate() {
        let file = folder.join(format!("trace-{number}"));
        std::fs::write(&file, body).unwrap();
        command.arg(file);
    }
    let output = command.output().await.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Some(serde_json::from_slice(&output.stdout).unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_at_a_follower_is_one_trace_without_values() {
    let collector = TestCollector::start(true).await;
    let cluster = collector.cluster(&[]).await;
    let leader = cluster.wait_leader(SOON).await.unwrap().id;
    let follower = leader % 3 + 1;
    let client = cluster.client(follower);
    client.post("/admin/collections", &json!({"name": "notes"})).await.unwrap().ok().unwrap();
    let find = client.request(Method::GET, "/api/notes");
    let find = find.query(&[("filter", &json!({"text": SECRET}).to_string())]);
    let find = find.header("traceparent", format!("00-{UNSAMPLED}-{CALLER}-00"));
    find.send().await.unwrap().ok().unwrap();
    let path = format!("/api/notes/{SECRET}");
    let write = client.request(Method::PUT, &path).json(&json!({"text": SECRET}));
    let write = write.header("traceparent", format!("00-{TRACE}-{CALLER}-01"));
    write.send().await.unwrap().ok().unwrap();

    let has_both = || async {
        let requests = collector.requests();
        let has = |name: &[u8]| {
            let mut bodies = requests.iter().map(|(_, body)| body);
            bodies.any(|body| contains(body, &trace_bytes(TRACE)) && contains(body, name))
        };
        ensure!(has(b"read_body") && has(b"decide"), "{} requests", requests.len());
        Ok(requests)
    };
    let requests = cluster.wait_until(SOON, "spans of both nodes", has_both).await.unwrap();
    for (head, body) in &requests {
        assert!(head.starts_with("POST /v1/traces "), "{head}");
        let sent = [head.as_bytes(), body].concat();
        for value in [SECRET.as_bytes(), SERVICE_KEY.as_bytes(), &trace_bytes(UNSAMPLED)] {
            assert!(!contains(&sent, value), "{}", String::from_utf8_lossy(&sent));
        }
    }

    let Some(spans) = read(cluster.folder(), &requests).await else { return };
    let spans: Vec<_> = spans.iter().filter(|span| span["trace"] == TRACE).collect();
    let named = |name: &str| {
        let found = spans.iter().find(|span| span["name"] == name);
        *found.unwrap_or_else(|| panic!("no span {name}: {spans:?}"))
    };
    let request = named("PUT /api/{collection}/{id}");
    assert_eq!(request["parent"], CALLER);
    assert_eq!(request["service"], "aerodb");
    assert_eq!(request["attributes"]["http.route"], "/api/{collection}/{id}");
    assert_eq!(request["attributes"]["http.request.method"], "PUT");
    assert!(request["attributes"]["http.response.status_code"].is_u64(), "{request}");
    let write = named("write");
    assert_eq!(write["parent"], request["id"]);
    for (span, parent, node) in [
        (request, &json!(CALLER), follower),
        (write, &request["id"], follower),
        (named("queue"), &write["id"], leader),
        (named("decide"), &write["id"], leader),
        (named("commit"), &write["id"], leader),
    ] {
        assert_eq!((&span["parent"], &span["node"]), (parent, &json!(node.to_string())), "{span}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn collector_that_hangs_slows_no_request() {
    let collector = TestCollector::start(false).await;
    // It holds the first request of each node for as long as the test takes.
    let patience = ("OTEL_EXPORTER_OTLP_TIMEOUT", "600000");
    let held = ("OTEL_BSP_EXPORT_TIMEOUT", "600000");
    let cluster = collector.cluster(&[patience, held, ("OTEL_BSP_MAX_QUEUE_SIZE", "5")]).await;
    let client = cluster.client(1);
    client.post("/admin/collections", &json!({"name": "notes"})).await.unwrap().ok().unwrap();
    let is_held = || async {
        for id in cluster.ids() {
            cluster.client(id).get("/api/notes").await?.ok()?;
        }
        let held = collector.requests().len();
        ensure!(held == 3, "{held} nodes wait for the collector");
        Ok(())
    };
    cluster.wait_until(SOON, "the collector to hold a request", is_held).await.unwrap();
    for number in 0..100 {
        let path = format!("/api/notes/{number}");
        client.put(&path, &json!({"n": number})).await.unwrap().ok().unwrap();
        client.get(&path).await.unwrap().ok().unwrap();
    }
    assert_eq!(collector.requests().len(), 3, "it still holds the first ones");
    let figures = client.get("/metrics").await.unwrap().ok().unwrap().body;
    let dropped = figures.as_str().unwrap().lines();
    let dropped = dropped.filter_map(|line| line.strip_prefix("aerodb_spans_dropped_total "));
    let dropped: Vec<f64> = dropped.map(|value| value.parse().unwrap()).collect();
    assert!(dropped.len() == 1 && dropped[0] > 0.0, "{dropped:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn record_of_a_failed_write_has_the_stages_of_the_leader() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let leader = cluster.wait_leader(SOON).await.unwrap().id;
    let client = cluster.client(leader % 3 + 1);
    client.post("/admin/collections", &json!({"name": "notes"})).await.unwrap().ok().unwrap();
    let note = json!({"id": "a"});
    client.post("/api/notes", &note).await.unwrap().ok().unwrap();
    let twice = client.post("/api/notes", &note).await.unwrap().expect_status(409).unwrap();
    let id = twice.header("x-request-id").unwrap();
    let path = format!("/admin/logs?name=request&request_id={id}");
    let stages = || async {
        let found = client.get(&path).await?.ok()?.body;
        let stages = found["items"][0]["fields"]["stages"].clone();
        ensure!(stages.is_array(), "{found}");
        Ok(stages)
    };
    let stages: Result<Value> = cluster.wait_until(SOON, "the record", stages).await;
    let stages = stages.unwrap();
    let stages = stages.as_array().unwrap();
    let find = |name: &str| stages.iter().find(|stage| stage["name"] == name).unwrap();
    assert!(find("read_body")["ms"].is_number());
    assert_eq!(find("write").get("node"), None);
    assert_eq!(find("decide")["node"], leader);
}
