//! The cluster under abuse, with its users and data.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::{Exposition, Options, TestClient, TestNode};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::AbuseArgs;
use super::memory_cap::{MemoryCap, NODE_BYTES_MAX};
use super::postgres::AbusingLogins;
use super::scenarios::Abuse;
use super::sql_functions::{SQL_ABUSES, define_functions, define_large_transactions};
use crate::product::{Aerodb, READY_WITHIN};

/// A small component: `/echo` returns its body, `/flood` writes without an end.
const FUNCTION: &[u8] = include_bytes!("../../../../api/support/wasm/tests/guest.wasm");
/// Does what the last segment of its path says.
const SCRIPT: &str = r#"
const { pbkdf2Sync } = process.getBuiltinModule("crypto");
const { gunzipSync, gzipSync } = process.getBuiltinModule("zlib");
const ACTIONS = {
  loop() { for (;;); },
  wait: () => new Promise((resolve) => setTimeout(resolve, 10_000)),
  derive: () => pbkdf2Sync("a", "b", 2_000_000, 32, "sha256"),
  inflate() {
    const packed = gzipSync(new Uint8Array(8 << 20));
    for (const kept = []; ; ) kept.push(gunzipSync(packed));
  },
};
Deno.serve(async (request) => new Response(await ACTIONS[request.url.split("/").at(-1)]()));"#;
/// The abusing user's storage quota, which is used up.
const QUOTA_BYTES: usize = 100_000;
/// Documents of 1 MB that together are just below the embedding limit of 256 MiB.
const EMBEDDED_DOCUMENTS: usize = 250;
const IDLE_WITHIN: Duration = Duration::from_secs(30);

pub(super) struct AbusedCluster {
    pub(super) aerodb: Aerodb,
    /// Access tokens of the user who abuses, of the one whose storage quota is used up, and of the
    /// one who writes.
    pub(super) abuser: String,
    pub(super) abuser_without_quota: String,
    pub(super) writer: String,
    pub(super) logins: AbusingLogins,
    /// Stands for the OAuth provider, to which callers are only redirected.
    _provider: TcpListener,
    /// After `aerodb`, so that the nodes have exited when these are dropped.
    _caps: Vec<MemoryCap>,
}

impl AbusedCluster {
    pub(super) async fn start(args: &AbuseArgs) -> Result<Self> {
        let caps =
            args.cgroup.iter().flat_map(|parent| (1..=3).map(|id| MemoryCap::create(parent, id)));
        let caps = caps.collect::<Result<Vec<_>>>()?;
        let mut options = Options { postgres: true, ..Options::default() };
        if caps.is_empty() {
            // The nodes would otherwise size their caches and budgets for the whole machine.
            options.args.push(format!("--limit=memory_bytes={NODE_BYTES_MAX}"));
        }
        let aerodb = Aerodb::start_with(args.binary.as_ref(), 3, options).await?;
        if !caps.is_empty() {
            restart_capped(&aerodb, &caps, args).await?;
        }
        let client = aerodb.cluster.client(1);
        create_collections(&client).await?;
        if args.abuse.is_empty() || args.abuse.contains(&Abuse::EmbeddedRows) {
            create_album(&client).await?;
        }
        if args.abuse.is_empty() || args.abuse.contains(&Abuse::EmbeddedNames) {
            create_comments(&client).await?;
        }
        if args.abuse.is_empty() || args.abuse.iter().any(|abuse| SQL_ABUSES.contains(abuse)) {
            define_functions(&aerodb.cluster).await?;
        }
        let (_, abuser) = sign_up(&client, "abuser").await?;
        if args.abuse.is_empty() || args.abuse.contains(&Abuse::LargeTransactions) {
            define_large_transactions(&aerodb.cluster, &abuser).await?;
        }
        let (_, writer) = sign_up(&client, "writer").await?;
        let abuser_without_quota = create_files(&client).await?;
        let deploy = client.request(Method::PUT, "/admin/functions/guest");
        deploy.bytes("application/wasm", FUNCTION).send().await?.ok()?;
        let deploy = client.request(Method::PUT, "/admin/functions/script");
        deploy.bytes("text/javascript", SCRIPT).send().await?.ok()?;
        for path in ["/admin/functions/guest", "/admin/functions/script"] {
            client.patch(path, &json!({ "access": "public" })).await?.ok()?;
        }
        let provider = TcpListener::bind("127.0.0.1:0").await?;
        let issuer = format!("http://{}", provider.local_addr()?);
        let github = json!({ "issuer": issuer, "client_id": "id", "client_secret": "secret" });
        let settings = json!({ "public_url": aerodb.cluster.node(1).url(), "providers": { "github": github } });
        client.patch("/admin/settings/auth", &settings).await?.ok()?;
        let logins = AbusingLogins::create(&aerodb.cluster).await?;
        Ok(Self {
            aerodb,
            logins,
            abuser,
            abuser_without_quota,
            writer,
            _provider: provider,
            _caps: caps,
        })
    }

    fn nodes(&self) -> impl Iterator<Item = &TestNode> {
        self.aerodb.cluster.nodes().iter()
    }

    pub(super) async fn find_leader(&self) -> Result<&TestNode> {
        let nodes = &self.aerodb.cluster;
        Ok(nodes.node(nodes.wait_leader(READY_WITHIN).await?.id))
    }

    /// Waits until the nodes have finished the requests that abusers left behind.
    pub(super) async fn wait_until_idle(&self) -> Result<()> {
        for node in self.nodes() {
            let client = self.aerodb.cluster.client(node.id());
            let is_idle = || async {
                let metrics = client.get("/metrics").await?.ok()?.body;
                let metrics = Exposition::parse(metrics.as_str().context("no metrics")?)?;
                let requests = metrics.value("aerodb_http_requests_in_flight")?;
                // One of them asks for the metrics.
                ensure!(requests <= 1.0, "{requests} requests are in flight");
                Ok(())
            };
            cluster_tests::wait_until(IDLE_WITHIN, "an idle node", is_idle).await?;
        }
        Ok(())
    }

    pub(super) fn reset_peak_memory(&self) -> Result<()> {
        for pid in self.aerodb.pids() {
            std::fs::write(format!("/proc/{pid}/clear_refs"), "5").context("resetting peak RSS")?;
        }
        Ok(())
    }

    /// The highest peak RSS among the nodes that still run.
    pub(super) fn peak_bytes(&self) -> u64 {
        self.nodes().filter_map(|node| node.peak_bytes().ok()).max().unwrap_or(0)
    }

    pub(super) fn count_exited(&self) -> usize {
        self.nodes().filter(|node| !node.is_running()).count()
    }
}

/// Restarts each node inside its cgroup.
async fn restart_capped(aerodb: &Aerodb, caps: &[MemoryCap], args: &AbuseArgs) -> Result<()> {
    let cluster = &aerodb.cluster;
    let binary = args.binary.clone().map_or_else(cluster_tests::binary, Ok)?;
    for (node, cap) in cluster.nodes().iter().zip(caps) {
        node.kill()?;
        node.set_binary(&cap.write_launcher(cluster.folder(), &binary)?);
    }
    cluster.nodes().iter().try_for_each(TestNode::start)?;
    cluster.wait_ready(READY_WITHIN).await?;
    cluster.wait_leader(READY_WITHIN).await?;
    for (node, cap) in cluster.nodes().iter().zip(caps) {
        cap.check_member(node.pid().context("a node has exited")?)?;
    }
    Ok(())
}

/// The id and access token of a new user.
async fn sign_up(client: &TestClient, name: &str) -> Result<(String, String)> {
    let user = json!({ "email": format!("{name}@example.com"), "password": "a long password 7" });
    let session = client.post("/auth/v1/signup", &user).await?.ok()?.body;
    let text = |value: &Value| value.as_str().map(str::to_owned).context("no session");
    Ok((text(&session["user"]["id"])?, text(&session["access_token"])?))
}

async fn open_to_all(client: &TestClient, collection: &str) -> Result<()> {
    let roles = ["anon", "authenticated"];
    let policy = json!({ "name": "all", "operation": "all", "roles": roles, "using": {} });
    client.post(&format!("/admin/collections/{collection}/policies"), &policy).await?.ok()?;
    Ok(())
}

async fn create_collections(client: &TestClient) -> Result<()> {
    for name in ["writes", "notes", "texts", "counters"] {
        let settings = json!({ "name": name, "client_history": true });
        client.post("/admin/collections", &settings).await?.ok()?;
        open_to_all(client, name).await?;
    }
    let pages = json!({ "name": "pages", "schema": rich_text_schema() });
    client.post("/admin/collections", &pages).await?.ok()?;
    open_to_all(client, "pages").await?;
    // Only the last branch accepts the value 1.
    let branches: Vec<_> = (1..=2_000).rev().map(|least| json!({ "minimum": least })).collect();
    let schema = json!({ "properties": { "values": { "items": { "anyOf": branches } } } });
    client
        .post("/admin/collections", &json!({ "name": "series", "schema": schema }))
        .await?
        .ok()?;
    open_to_all(client, "series").await?;
    let dense = json!({ "id": "dense", "values": vec![0; 500_000] });
    client.post("/api/counters", &dense).await?.ok()?;
    // A page of 15 MB.
    for _ in 0..10 {
        let notes = (0..50).map(|_| json!({ "text": random_text(30_000) }));
        client.post("/api/notes", &notes.collect()).await?.ok()?;
    }
    client.post("/api/texts", &json!({ "text": random_text(900_000) })).await?.ok()?;
    Ok(())
}

/// Creates an album of large photos, and as many likes of one photo.
async fn create_album(client: &TestClient) -> Result<()> {
    let refer =
        |field: &str, collection: &str| json!([{ "field": field, "collection": collection }]);
    for (name, references) in [
        ("albums", json!([])),
        ("photos", refer("album", "albums")),
        ("likes", refer("photo", "photos")),
    ] {
        let collection = json!({ "name": name, "references": references });
        client.post("/admin/collections", &collection).await?.ok()?;
        open_to_all(client, name).await?;
    }
    client.post("/api/albums", &json!({ "id": "all" })).await?.ok()?;
    let data = "x".repeat(1_000_000);
    for number in 0..EMBEDDED_DOCUMENTS {
        let photo = json!({ "id": number.to_string(), "album": "all", "data": data });
        client.post("/rest/v1/photos", &photo).await?.ok()?;
    }
    let likes = vec![json!({ "photo": "0" }); EMBEDDED_DOCUMENTS];
    client.post("/api/likes", &Value::Array(likes)).await?.ok()?;
    Ok(())
}

/// Creates a post with 20,000 comments.
async fn create_comments(client: &TestClient) -> Result<()> {
    let to_post = json!([{ "field": "post", "collection": "posts" }]);
    for (name, references) in [("posts", json!([])), ("comments", to_post)] {
        let collection = json!({ "name": name, "references": references });
        client.post("/admin/collections", &collection).await?.ok()?;
        open_to_all(client, name).await?;
    }
    client.post("/api/posts", &json!({ "id": "popular" })).await?.ok()?;
    let comments = Value::Array(vec![json!({ "post": "popular" }); 1_000]);
    for _ in 0..20 {
        client.post("/api/comments", &comments).await?.ok()?;
    }
    Ok(())
}

/// Creates the buckets and a large file. Returns the token of a user whose quota is used up.
async fn create_files(client: &TestClient) -> Result<String> {
    client.post("/storage/v1/bucket", &json!({ "id": "files", "public": true })).await?.ok()?;
    // Too small for the metadata of one upload.
    client
        .post("/storage/v1/bucket", &json!({ "id": "full", "quota_bytes": 1_000 }))
        .await?
        .ok()?;
    open_to_all(client, "_objects").await?;
    let upload = async |client: &TestClient, name: &str, bytes: usize| {
        let request = client.request(Method::POST, &format!("/storage/v1/object/files/{name}"));
        request.bytes("application/octet-stream", vec![7; bytes]).send().await?.ok()
    };
    upload(client, "large", 32 << 20).await?;
    let (id, token) = sign_up(client, "hoarder").await?;
    client
        .patch("/admin/storage", &json!({ "user": id, "quota_bytes": QUOTA_BYTES }))
        .await?
        .ok()?;
    // A little less, in case the name counts too.
    upload(&client.with_token(Some(&token)), "full", QUOTA_BYTES - 2_000).await?;
    Ok(token)
}

/// Random letters `a` and `b`, on which a regex automaton keeps building new states.
fn random_text(bytes: usize) -> String {
    (0..bytes).map(|_| if rand::random() { 'a' } else { 'b' }).collect()
}

fn rich_text_schema() -> Value {
    let node = json!({ "$ref": "#/$defs/node" });
    let kinds = ["paragraph", "list", "item"].map(|kind| {
        let content = json!({ "type": "array", "items": node });
        let properties = json!({ "type": { "const": kind }, "content": content });
        json!({ "type": "object", "required": ["type"], "properties": properties })
    });
    json!({ "properties": { "body": node }, "$defs": { "node": { "oneOf": kinds } } })
}
