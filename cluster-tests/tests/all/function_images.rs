//! JavaScript functions start from memory images, and still share nothing between invocations.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::ensure;
use cluster_tests::{Cluster, Options, TestClient};
use futures::future::join_all;
use reqwest::Method;
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(60);

/// Reports what earlier invocations have left behind, and then leaves as much behind as it can.
/// `TOP_LEVEL` stands for an expression that is evaluated outside of the handler.
const SOURCE: &str = r#"
const early = TOP_LEVEL;
const buffer = new Uint8Array(1 << 14);
let calls = 0;
Deno.serve((request) => {
  const key = Deno.env.get("SUPABASE_SERVICE_ROLE_KEY");
  const leftovers = [
    calls, buffer.indexOf(1), globalThis.left, {}.left, Deno.env.get("LEFT"), process.env.LEFT,
  ];
  calls += 1;
  buffer.fill(1);
  globalThis.left = process.env.LEFT = key;
  Deno.env.set("LEFT", key);
  Object.defineProperty(Object.prototype, "left", { value: key, writable: true });
  return Response.json({
    early, leftovers, key, secret: Deno.env.get("SECRET"), now: Date.now(),
    random: [Math.random(), Math.random()], uuid: crypto.randomUUID(),
    bytes: [...crypto.getRandomValues(new Uint8Array(16))],
  });
});"#;

async fn deploy(client: &TestClient, name: &str, top_level: &str) {
    let request = client.request(Method::PUT, &format!("/admin/functions/{name}"));
    let source = SOURCE.replace("TOP_LEVEL", top_level);
    request.bytes("text/javascript", source).send().await.unwrap().ok().unwrap();
}

/// Calls a function, and checks that the invocation has found no state of another.
async fn call(client: &TestClient, name: &str, query: &str) -> Value {
    let response = client.get(&format!("/functions/v1/{name}?{query}")).await.unwrap();
    let body = response.expect_status(200).unwrap().body;
    assert_eq!(body["leftovers"], json!([0, -1, null, null, null, null]), "{name}");
    body
}

/// The image that each recent invocation has started from, oldest first.
async fn list_images(client: &TestClient, name: &str) -> Vec<Value> {
    let response = client.get(&format!("/admin/functions/{name}/invocations")).await.unwrap();
    let body = response.expect_status(200).unwrap().body;
    body["items"].as_array().unwrap().iter().map(|item| item["image"].clone()).collect()
}

/// Waits until `calls` invocations are listed, and checks that all have started from `image`.
async fn check_images(cluster: &Cluster, name: &str, calls: usize, image: &str) {
    let client = cluster.client(1);
    let listed = || async {
        let images = list_images(&client, name).await;
        ensure!(images.len() >= calls, "{} invocations", images.len());
        Ok(images)
    };
    let images = cluster.wait_until(SOON, "invocations to be listed", listed).await.unwrap();
    assert_eq!(images, vec![json!(image); calls], "{name}");
}

fn assert_distinct(responses: &[Value], field: &str) {
    let values: BTreeSet<String> = responses.iter().map(|body| body[field].to_string()).collect();
    assert_eq!(values.len(), responses.len(), "{field}: {values:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invocations_from_an_image_share_no_state_keys_or_random_numbers() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    deploy(&cluster.client(1), "f", "6 * 7").await;
    let mut responses = Vec::new();
    for node in cluster.ids() {
        let client = cluster.client(node);
        let deployed = || async { client.get("/admin/functions/f").await?.ok() };
        cluster.wait_until(SOON, "the function to arrive", deployed).await.unwrap();
        // Consecutive invocations get the same memory slot, and concurrent ones the same image.
        for _ in 0..3 {
            responses.push(call(&client, "f", "").await);
        }
        responses.extend(join_all((0..4).map(|_| call(&client, "f", ""))).await);
    }
    assert!(responses.iter().all(|body| body["early"] == 42), "{responses:?}");
    for field in ["key", "random", "uuid", "bytes"] {
        assert_distinct(&responses, field);
    }
    check_images(&cluster, "f", responses.len(), "evaluated").await;

    // A restarted node has no images. It runs the source until it has rebuilt them.
    cluster.node(2).kill().unwrap();
    cluster.node(2).start().unwrap();
    let client = cluster.client(2);
    let rebuilt = || async {
        let response = client.get("/functions/v1/f").await?.ok()?;
        ensure!(response.body["early"] == 42, "{}", response.body);
        let listed = client.get("/admin/functions/f/invocations?limit=1000").await?.ok()?;
        let items = listed.body["items"].as_array().unwrap();
        ensure!(items.iter().any(|item| item["node"] == 2 && item["image"] == "evaluated"));
        Ok(())
    };
    cluster.wait_until(SOON, "the image to be rebuilt", rebuilt).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn top_level_code_that_depends_on_the_invocation_runs_every_time() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let client = cluster.client(1);
    for (name, top_level) in [
        ("math", "[Math.random(), Math.random()]"),
        ("uuid", "crypto.randomUUID()"),
        // The caller has a service key, so the variable holds a token of this invocation.
        ("key", r#"Deno.env.get("SUPABASE_SERVICE_ROLE_KEY")"#),
        ("process", "process.env.SUPABASE_SERVICE_ROLE_KEY"),
        ("caught", "(() => { try { return crypto.randomUUID() } catch { return 0 } })()"),
        ("deferred", "await Promise.resolve().then(() => crypto.randomUUID())"),
    ] {
        deploy(&client, name, top_level).await;
        let responses = [call(&client, name, "a").await, call(&client, name, "b").await];
        assert_distinct(&responses, "early");
        check_images(&cluster, name, 2, "compiled").await;
    }

    deploy(&client, "clock", "Date.now()").await;
    let first = call(&client, "clock", "").await;
    let second = call(&client, "clock", "").await;
    assert!(second["early"].as_f64().unwrap() >= first["now"].as_f64().unwrap(), "{second}");
    check_images(&cluster, "clock", 2, "compiled").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handlers_read_current_variables() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let client = cluster.client(1);
    let set_secret = async |name: &str, secret: &str| {
        let settings = json!({ "env": { "SECRET": secret } });
        client.patch(&format!("/admin/functions/{name}"), &settings).await.unwrap().ok().unwrap();
    };
    // The same source, with different variables.
    for name in ["one", "other"] {
        deploy(&client, name, "0").await;
    }
    for secret in ["first-secret", "second-secret"] {
        set_secret("one", secret).await;
        let updated = || async {
            ensure!(call(&client, "one", "").await["secret"] == secret, "the old value");
            Ok(())
        };
        cluster.wait_until(SOON, "the variable to change", updated).await.unwrap();
        assert_eq!(call(&client, "other", "").await["secret"], Value::Null);
    }
    check_images(&cluster, "other", 2, "evaluated").await;
}

/// Calls a function until an invocation starts from an image in which its top-level code has run.
/// `check` sees every response.
async fn call_until_evaluated(
    cluster: &Cluster,
    client: &TestClient,
    name: &str,
    check: impl Fn(&Value),
) -> Value {
    let admin = cluster.client(1);
    let evaluated = || async {
        let calls = list_images(&admin, name).await.len();
        let body = call(client, name, "").await;
        check(&body);
        let listed = || async {
            let images = list_images(&admin, name).await;
            ensure!(images.len() > calls, "the invocation is not listed yet");
            Ok(images)
        };
        let images = cluster.wait_until(SOON, "the invocation to be listed", listed).await?;
        ensure!(images.last() == Some(&json!("evaluated")), "{images:?}");
        Ok(body)
    };
    cluster.wait_until(SOON, "an evaluated image", evaluated).await.unwrap()
}

/// The targets of the node's open files that contain `text`. This includes unlinked files.
fn find_files_with(cluster: &Cluster, text: &str) -> Vec<PathBuf> {
    let directory = format!("/proc/{}/fd", cluster.node(1).pid().unwrap());
    let open = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let has_text = |path: &PathBuf| {
        let bytes = std::fs::read(path).unwrap_or_default();
        String::from_utf8_lossy(&bytes).contains(text)
    };
    let files = open.filter(|path| path.is_file());
    files
        .filter_map(|path| {
            // The node's `pagemap` is as large as its address space.
            path.read_link().ok().filter(|target| !target.starts_with("/proc") && has_text(&path))
        })
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn image_with_a_secret_stays_in_memory_and_serves_only_its_function_and_value() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let client = cluster.client(1);
    // The database stores the secret itself, but only an image has it in upper case.
    for name in ["one", "other"] {
        deploy(&client, name, r#"Deno.env.get("SECRET")?.toUpperCase()"#).await;
    }
    for secret in ["first-secret", "second-secret"] {
        let settings = json!({ "env": { "SECRET": secret } });
        client.patch("/admin/functions/one", &settings).await.unwrap().ok().unwrap();
        let derived = secret.to_uppercase();
        call_until_evaluated(&cluster, &client, "one", |body| assert_eq!(body["early"], derived))
            .await;
        assert_eq!(call(&client, "other", "").await["early"], Value::Null);
        let files = find_files_with(&cluster, &derived);
        let is_in_memory = |path: &PathBuf| path.to_string_lossy().starts_with("/memfd:");
        assert!(!files.is_empty() && files.iter().all(is_in_memory), "{files:?}");
    }
    client.patch("/admin/functions/one", &json!({ "env": { "SECRET": null } })).await.unwrap();
    assert_eq!(call(&client, "one", "").await["early"], Value::Null);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_in_an_image_is_worth_nothing_outside_of_its_function() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let admin = cluster.client(1);
    deploy(&admin, "f", r#"Deno.env.get("SUPABASE_SERVICE_ROLE_KEY")"#).await;
    admin.patch("/admin/functions/f", &json!({ "access": "public" })).await.unwrap().ok().unwrap();
    let anonymous = admin.with_token(None);
    let is_consistent = |body: &Value| assert_eq!(body["early"], body["key"]);
    let body = call_until_evaluated(&cluster, &anonymous, "f", is_consistent).await;
    let leaked = body["early"].as_str().unwrap();
    let thief = admin.with_token(Some(leaked));
    thief.get("/admin/functions").await.unwrap().expect_status(401).unwrap();
    // A function that compares the key with what its caller has sent must not find them equal.
    assert_ne!(call(&thief, "f", "").await["key"], leaked);
    assert_ne!(call(&anonymous, "f", &format!("key={leaked}")).await["key"], leaked);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_invocations_need_little_of_the_memory_for_functions() {
    // Room for about five running instances.
    let args = vec!["--limit".to_owned(), format!("function_memory_bytes_max={}", 128 << 20)];
    let cluster = Cluster::start(1, Options { args, ..Options::unproxied() }).await.unwrap();
    let client = cluster.client(1);
    client.post("/admin/collections", &json!({ "name": "arrivals" })).await.unwrap().ok().unwrap();
    // Each invocation waits until all have arrived.
    let source = r#"Deno.serve(async () => {
      const url = `${Deno.env.get("SUPABASE_URL")}/api/arrivals`;
      const key = Deno.env.get("SUPABASE_SERVICE_ROLE_KEY");
      const headers = { authorization: `Bearer ${key}`, "content-type": "application/json" };
      await (await fetch(url, { method: "POST", headers, body: "{}" })).text();
      while ((await (await fetch(url, { headers })).json()).items.length < 30) {
        await new Promise((resolve) => setTimeout(resolve, 500));
      }
      return new Response("{}");
    })"#;
    let request = client.request(Method::PUT, "/admin/functions/f");
    request.bytes("text/javascript", source).send().await.unwrap().ok().unwrap();
    let call = || client.request(Method::GET, "/functions/v1/f").timeout(SOON).send();
    for response in join_all((0..30).map(|_| call())).await {
        response.unwrap().expect_status(200).unwrap();
    }
}
