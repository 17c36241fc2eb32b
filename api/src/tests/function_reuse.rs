//! Instance reuse: what consecutive invocations share, and when an instance is discarded.

use std::convert::Infallible;

use aerodb_api_functions as functions;
use axum::response::Redirect;
use axum::routing::{any, get, post};
use serde_json::json;

use super::functions::with_functions;
use super::*;
use crate::router::in_process;

/// Runs the action that its path names, and returns the result with the instance's call count.
const PROBE: &str = r#"let calls = 0, kept;
const events = [];
const key = () => Deno.env.get("SUPABASE_SERVICE_ROLE_KEY");
const send = (path, init, apikey = key()) => fetch(Deno.env.get("SUPABASE_URL") + path, { headers: { apikey }, ...init });
const readNote = async (apikey) => (await send("/api/notes/a", {}, apikey)).status;
const hasCallersKey = (env, request) => JSON.parse(env.SUPABASE_SECRET_KEYS).default === request.headers.get("apikey");
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const ACTIONS = {
  count() {},
  random: () => [Math.random(), crypto.randomUUID()],
  secret: () => Deno.env.get("SECRET"),
  async keep(request) {
    console.log("first");
    kept = { key: key(), token: request.headers.get("apikey"), env: process.env, response: await send("/api/notes/a") };
    return kept.response.status;
  },
  async recall(request) {
    console.log("second");
    const statuses = [await readNote(kept.token), await readNote(kept.key)];
    const body = await kept.response.text().catch(() => "closed");
    return [statuses, body, hasCallersKey(kept.env, request)];
  },
  topLevel: async (request) => [await Promise.all(topLevelKeys.map(readNote)), hasCallersKey(process.env, request)],
  reveal: () => key(),
  relay: (request) => readNote(new URL(request.url).searchParams.get("key")),
  timers() {
    const call = calls;
    const fire = () => void (calls === call || events.push("timer"));
    setTimeout(fire, 50);
    setInterval(fire, 50);
    AbortSignal.timeout(50).addEventListener("abort", fire);
    EdgeRuntime.waitUntil(sleep(1).then(() => events.push("background")));
  },
  events: () => sleep(100).then(() => events),
  request: () => void send("/test/never").catch(() => {}),
  aborted() {
    const controller = new AbortController();
    send("/test/never", { signal: controller.signal }).catch(() => {});
    controller.abort();
  },
  upload: () => void send("/test/never", { method: "POST", body: new ReadableStream() }).catch(() => {}),
  download: async () => void (await send("/test/endless")).text().catch(() => {}),
  reserved: () => fetch("http://invocation.invalid/200", { headers: { "x-secret": "a" } }).catch(String),
  misled: () => send("/test/mislead").catch(String),
  fail() {
    throw new Error("on purpose");
  },
  stuck: () => new Promise(() => {}),
  spin() {
    for (;;);
  },
  sleep: () => sleep(60000),
  grow: () => new Uint8Array(24 << 20).length,
  exhaust: () => new Uint8Array(100 << 20).length,
  small: () => new Response("s".repeat(2000), { status: 201, headers: [["set-cookie", "a=1"], ["set-cookie", "b=2"]] }),
  large: () => new Response("l".repeat(100000)),
  empty: () => new Response(null, { status: 204 }),
  echo: (request) => new Response(request.body),
  copy: async (request) => new Response(await new Request(request).text()),
  amend: async (request) => new Response(await new Request(new Request(request), { headers: { a: "b" } }).text()),
  pipe: (request) => new Response(request.body.pipeThrough(new TransformStream())),
  resend: async (request) => new Response(await (await fetch(request)).text()),
  proxy: async (request) => new Response(await (await fetch(new URL("resend", request.url), request)).text()),
  redirect: () => Response.redirect("/next?from=" + location.pathname, 307),
  describe: async (request) => Response.json([request.method, request.url, request.headers.get("x-name"), await request.text()]),
};
Deno.serve(async (request) => {
  calls += 1;
  const result = await ACTIONS[new URL(request.url).pathname.split("/")[2]](request);
  return result instanceof Response ? result : Response.json({ calls, result });
});"#;

/// Precedes [`PROBE`] to read keys as a client at the top level does.
const TOP_LEVEL_KEYS: &str = r#"const topLevelKeys = [
  Deno.env.get("SUPABASE_SERVICE_ROLE_KEY"),
  JSON.parse(Deno.env.get("SUPABASE_SECRET_KEYS")).default,
];"#;

const SETTINGS: &str = "/admin/functions/probe";

/// A node with [`PROBE`] as the function `probe`.
struct ProbeNode {
    api: TestApi,
    dir: TempDir,
}

/// An invocation that has ended.
#[derive(Debug)]
struct ProbeCall {
    /// Its body is empty if it was interrupted.
    response: TestResponse,
    /// Its entry in the list of invocations.
    record: Value,
}

impl ProbeNode {
    async fn start(memory_bytes_max: usize) -> Self {
        let dir = TempDir::new().unwrap();
        let mut options = with_functions(&dir);
        options.functions.as_mut().unwrap().memory_bytes_max = memory_bytes_max;
        let routes = Router::new()
            .route("/test/never", any(never))
            .route("/test/endless", get(endless))
            .route("/test/mislead", get(mislead))
            // The URL that the action `resend` sees as its own.
            .route("/probe/resend", post(echo));
        let api = TestApi::with(options, Limits::default(), routes).await;
        functions::start(&api.state, in_process(&api.service));
        let node = Self { api, dir };
        node.deploy("probe").await;
        node
    }

    async fn start_reusing() -> Self {
        let node = Self::start(512 << 20).await;
        node.change(json!({ "reuse_instances": true })).await;
        node
    }

    async fn deploy(&self, name: &str) {
        self.deploy_source(name, PROBE.to_owned()).await;
    }

    async fn deploy_source(&self, name: &str, source: String) {
        let (path, kind) =
            (format!("/admin/functions/{name}"), ("content-type", "text/javascript"));
        let deployed = self.api.send(Method::PUT, &path, &[kind], source).await;
        assert_eq!(deployed.status, 200, "{deployed:?}");
    }

    async fn change(&self, change: Value) -> Value {
        self.api.done("PATCH", SETTINGS, Some(KEY), &change).await
    }

    async fn list_items(&self, list: &str) -> Vec<Value> {
        let page = self.api.get(&format!("{SETTINGS}/{list}")).await.json();
        page["items"].as_array().unwrap().clone()
    }

    /// Waits for the end of the invocation, because its instance is busy until then.
    async fn invoke(&self, action: &str) -> ProbeCall {
        let earlier = self.list_items("invocations").await.len();
        let path = format!("/functions/v1/probe/{action}");
        let invoking = async {
            let response =
                self.api.open(Method::POST, &path, &[("x-name", "Ada")], Body::from("sent")).await;
            let (parts, body) = response.into_parts();
            let body = axum::body::to_bytes(body, ANSWER_BYTES_MAX).await.unwrap_or_default();
            let response = TestResponse { status: parts.status, headers: parts.headers, body };
            loop {
                if let Some(record) = self.list_items("invocations").await.get(earlier) {
                    return ProbeCall { response, record: record.clone() };
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(PATIENCE, invoking).await.expect("the invocation ends")
    }

    /// Returns the number of invocations that the instance has handled, and the action's result.
    async fn run_action(&self, action: &str) -> (u64, Value) {
        let call = self.invoke(action).await;
        assert!(call.response.status == 200 && call.record["error"].is_null(), "{call:?}");
        let body = call.response.json();
        let calls = body["calls"].as_u64().unwrap();
        assert_eq!(call.record["reused"], calls > 1, "{call:?}");
        (calls, body["result"].clone())
    }

    async fn count_calls(&self) -> u64 {
        self.run_action("count").await.0
    }

    async fn end(self) {
        self.api.end().await;
        drop(self.dir);
    }
}

async fn never() -> StatusCode {
    std::future::pending().await
}

async fn echo(body: Bytes) -> Bytes {
    body
}

async fn mislead() -> Redirect {
    Redirect::temporary("http://invocation.invalid/200")
}

async fn endless() -> Body {
    Body::from_stream(futures::stream::pending::<Result<Bytes, Infallible>>())
}

#[tokio::test(flavor = "multi_thread")]
async fn instances_are_reused_only_on_request_and_until_the_function_changes() {
    let node = ProbeNode::start(512 << 20).await;
    assert_eq!(node.api.get(SETTINGS).await.json()["reuse_instances"], false);
    let (first, second) = (node.run_action("random").await, node.run_action("random").await);
    assert_eq!((first.0, second.0), (1, 1));
    assert!(first.1[0] != second.1[0] && first.1[1] != second.1[1], "{first:?} {second:?}");

    let changed = node.change(json!({ "reuse_instances": true, "env": { "SECRET": "a" } })).await;
    assert_eq!(changed["reuse_instances"], true);
    assert_eq!(node.run_action("secret").await, (1, json!("a")));
    assert_eq!(node.run_action("secret").await, (2, json!("a")));
    node.change(json!({ "env": { "SECRET": "b" } })).await;
    assert_eq!(node.run_action("secret").await, (1, json!("b")));
    node.change(json!({ "access": "user" })).await;
    assert_eq!([node.count_calls().await, node.count_calls().await], [1, 2]);
    node.deploy("probe").await;
    assert_eq!([node.count_calls().await, node.count_calls().await], [1, 2]);
    node.change(json!({ "reuse_instances": false })).await;
    assert_eq!([node.count_calls().await, node.count_calls().await], [1, 1]);
    node.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reused_instances_exchange_the_same_requests_and_responses() {
    let node = ProbeNode::start(512 << 20).await;
    let mut outcomes = Vec::new();
    for is_reusing in [false, true] {
        node.change(json!({ "reuse_instances": is_reusing })).await;
        node.count_calls().await;
        let mut responses = Vec::new();
        for action in ["small", "large", "empty", "echo", "redirect", "describe"] {
            let ProbeCall { response, record } = node.invoke(action).await;
            assert_eq!(record["reused"], is_reusing, "{action}: {record}");
            assert!(record["error"].is_null(), "{action}: {record}");
            assert!(response.status.as_u16() < 400, "{action}: {response:?}");
            let mut headers = Vec::new();
            for name in ["content-type", "host", "location", "set-cookie"] {
                headers.extend(response.headers.get_all(name).iter().cloned());
            }
            responses.push((response.status, headers, response.body));
        }
        outcomes.push(responses);
    }
    assert_eq!(outcomes[0], outcomes[1]);
    node.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn request_bodies_can_be_copied_piped_and_forwarded() {
    let node = ProbeNode::start(512 << 20).await;
    for is_reusing in [false, true] {
        node.change(json!({ "reuse_instances": is_reusing })).await;
        for action in ["copy", "amend", "pipe", "resend", "proxy"] {
            let call = node.invoke(action).await;
            assert!(call.record["error"].is_null(), "{action}, reuse {is_reusing}: {call:?}");
            assert_eq!(call.response.body, "sent", "{action}, reuse {is_reusing}: {call:?}");
        }
    }
    node.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_bodies_limits_and_logs_belong_to_one_invocation() {
    let node = ProbeNode::start_reusing().await;
    node.api.create("notes").await;
    node.api.write(Method::PUT, "/api/notes/a", r#"{"text":"hello"}"#).await;
    // The two invocations send three requests in total.
    node.change(json!({ "limits": { "requests_max": 2 } })).await;
    assert_eq!(node.run_action("keep").await, (1, json!(200)));
    assert_eq!(node.run_action("recall").await, (2, json!([[401, 200], "closed", true])));

    let (calls, lines) = (node.list_items("invocations").await, node.list_items("logs").await);
    assert_ne!(calls[0]["request_id"], calls[1]["request_id"]);
    for (text, call) in [("first", 0_usize), ("second", 1)] {
        let line = lines.iter().find(|line| line["text"].as_str().unwrap().contains(text));
        let line = line.unwrap_or_else(|| panic!("{text:?} is not in {lines:?}"));
        assert_eq!(line["request_id"], calls[call]["request_id"], "{text}");
    }
    node.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_from_the_top_level_work_in_their_instance_and_nowhere_else() {
    let node = ProbeNode::start_reusing().await;
    node.api.create("notes").await;
    node.api.write(Method::PUT, "/api/notes/a", r#"{"text":"hello"}"#).await;
    node.deploy("other").await;
    node.deploy_source("probe", format!("{TOP_LEVEL_KEYS}\n{PROBE}")).await;
    for calls in 1..=3_u64 {
        assert_eq!(node.run_action("topLevel").await, (calls, json!([[200, 200], true])));
    }

    let revealed = node.run_action("reveal").await.1;
    let key = revealed.as_str().unwrap();
    assert_eq!(node.api.ask("GET", "/api/notes/a", Some(key), "").await.status, 401);
    let relayed = node.api.get(&format!("/functions/v1/other/relay?key={key}")).await;
    assert_eq!(relayed.json()["result"], 401);
    // A caller who presents the key gets a new instance, which has other keys.
    assert_eq!(node.run_action(&format!("relay?key={key}")).await, (1, json!(401)));
    assert_eq!(node.run_action("topLevel").await, (2, json!([[200, 200], true])));

    node.change(json!({ "reuse_instances": false })).await;
    assert_ne!(node.run_action("reveal").await.1, node.run_action("reveal").await.1);
    node.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn top_level_code_does_not_keep_the_first_callers_publishable_key() {
    const SOURCE: &str = r#"const read = () => JSON.parse(Deno.env.get("SUPABASE_PUBLISHABLE_KEYS")).default;
const topLevel = read();
Deno.serve(() => Response.json([topLevel === Deno.env.get("SUPABASE_ANON_KEY"), read()]));"#;
    let node = ProbeNode::start_reusing().await;
    node.deploy_source("probe", SOURCE.to_owned()).await;
    let new = json!({ "name": "web", "kind": "publishable" });
    let created = node.api.done("POST", "/admin/api-keys", Some(KEY), &new).await;
    let key = created["key"].as_str().unwrap();
    let request = Request::post("/functions/v1/probe").header("apikey", key);
    let response = node.api.service.answer(request.body(Body::empty()).unwrap()).await;
    let body = axum::body::to_bytes(response.into_body(), ANSWER_BYTES_MAX).await.unwrap();
    assert_eq!(serde_json::from_slice::<Value>(&body).unwrap(), json!([true, key]));
    node.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn instances_become_idle_before_later_invocations_start() {
    const CLIENTS: usize = 12;
    // Enough memory that no idle instance is evicted.
    let node = ProbeNode::start(2 << 30).await;
    node.change(json!({ "reuse_instances": true })).await;
    node.count_calls().await;
    let count_new_instances = async || {
        let mut created = 0_usize;
        for _ in 0..15 {
            let response = node.api.get("/functions/v1/probe/count").await;
            assert_eq!(response.status, 200, "{response:?}");
            created += usize::from(response.json()["calls"] == 1);
        }
        created
    };
    let counts = futures::future::join_all((0..CLIENTS).map(|_| count_new_instances())).await;
    // A client's next request can overlap the end of its previous invocation.
    assert!(counts.iter().sum::<usize>() <= 2 * CLIENTS, "{counts:?}");
    node.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn outgoing_requests_cannot_become_the_response() {
    let node = ProbeNode::start_reusing().await;
    for action in ["reserved", "misled"] {
        let error = node.run_action(action).await.1;
        assert!(error.to_string().contains("the host is reserved"), "{action}: {error}");
    }
    node.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unfinished_work_never_resumes_in_a_later_invocation() {
    let node = ProbeNode::start_reusing().await;
    node.run_action("timers").await;
    assert_eq!(node.run_action("events").await, (2, json!(["background"])));
    for action in ["request", "aborted", "upload", "download"] {
        assert!(node.run_action(action).await.0 > 1, "{action}");
        assert_eq!(node.count_calls().await, 1, "{action}");
    }
    node.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failures_and_exceeded_limits_discard_the_instance() {
    let node = ProbeNode::start_reusing().await;
    for (action, limits, error) in [
        ("fail", json!({}), None),
        ("stuck", json!({}), Some("never responded")),
        ("spin", json!({ "cpu_ms_max": 500 }), Some("cpu_ms_max")),
        ("sleep", json!({ "wall_ms_max": 2_000 }), Some("wall_ms_max")),
        ("exhaust", json!({ "memory_bytes_max": 64 << 20 }), Some("memory_bytes_max")),
        // It succeeds, but leaves less than half of the memory.
        ("grow", json!({ "memory_bytes_max": 64 << 20 }), None),
        ("small", json!({ "response_bytes_max": 1_000 }), Some("response_bytes_max")),
    ] {
        node.change(json!({ "limits": limits })).await;
        assert_eq!(node.count_calls().await, 1, "{action}");
        let record = node.invoke(action).await.record;
        assert_eq!(record["reused"], true, "{action}: {record}");
        match error {
            Some(error) => assert!(record["error"].to_string().contains(error), "{record}"),
            None => assert!(record["error"].is_null(), "{action}: {record}"),
        }
        assert_eq!(node.count_calls().await, 1, "{action}");
    }
    node.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_instances_give_their_memory_to_running_invocations() {
    // Enough for two new instances, or for one that has grown.
    let node = ProbeNode::start(64 << 20).await;
    node.deploy("other").await;
    node.change(json!({ "reuse_instances": true })).await;
    assert_eq!([node.count_calls().await, node.count_calls().await], [1, 2]);
    let grown = node.api.get("/functions/v1/other/grow").await;
    assert_eq!(grown.json(), json!({ "calls": 1, "result": 24 << 20 }));
    assert_eq!(node.count_calls().await, 1);
    node.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn project_files_set_instance_reuse_and_components_refuse_it() {
    let node = ProbeNode::start(512 << 20).await;
    let api = &node.api;
    let pull = async || api.get("/admin/project").await.json()["files"]["functions/probe"].clone();
    let mut file = pull().await;
    file["reuse_instances"] = json!(true);
    let project = json!({ "files": { "functions/probe": file } }).to_string();
    let kind = [("content-type", "application/json")];
    let plan = api.send(Method::PUT, "/admin/project?dry_run=true", &kind, project.clone()).await;
    assert!(plan.json()["changes"][0]["opens"].to_string().contains("share"), "{plan:?}");
    let pushed = api.send(Method::PUT, "/admin/project", &kind, project).await;
    assert!(pushed.status.is_success(), "{pushed:?}");
    assert_eq!(pull().await, file);

    let wasm = [("content-type", "application/wasm")];
    let guest: &'static [u8] = include_bytes!("../../wasm/tests/guest.wasm");
    api.send(Method::PUT, SETTINGS, &wasm, guest).await.refused(400, "invalid_parameter");
    node.change(json!({ "reuse_instances": false })).await;
    assert_eq!(api.send(Method::PUT, SETTINGS, &wasm, guest).await.status, 200);
    let refused = api.ask("PATCH", SETTINGS, Some(KEY), r#"{"reuse_instances":true}"#).await;
    refused.refused(400, "invalid_parameter");
    node.end().await;
}
