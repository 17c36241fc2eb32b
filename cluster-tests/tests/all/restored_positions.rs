//! Clients cannot resume silently from a revision that a restore has discarded.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, Options, SERVICE_KEY, TestClient};
use futures::{SinkExt, StreamExt};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_tungstenite::client_async;
use tokio_tungstenite::tungstenite::Message;

use crate::status::run_command;

const SOON: Duration = Duration::from_secs(30);
const PULL: &str = "/offline/v1/notes/pull";

/// A single node and its backup.
struct BackedUpNode {
    cluster: Cluster,
    client: TestClient,
    /// The revision of the last note in the backup.
    kept: u64,
    file: String,
}

impl BackedUpNode {
    async fn start() -> Result<Self> {
        let cluster = Cluster::start(1, Options::unproxied()).await?;
        let client = cluster.client(1);
        client.post("/admin/collections", &json!({"name": "notes"})).await?.ok()?;
        let kept = write_note(&client).await?;
        let file = cluster.folder().join("backup.aero").display().to_string();
        run_command(&cluster, 1, &format!("backup create {file}"), 0, &[]).await?;
        Ok(Self { cluster, client, kept, file })
    }

    async fn restore(&self) -> Result<()> {
        let node = self.cluster.node(1);
        node.kill()?;
        node.wipe()?;
        let args = format!("backup restore {} --data-dir {}", self.file, node.data_dir().display());
        run_command(&self.cluster, 1, &args, 0, &[]).await?;
        node.start()?;
        self.cluster.wait_ready(SOON).await
    }

    /// Whether a realtime channel that resumes from revision `since` is told to reload its data.
    async fn is_told_to_reload(&self, config: &Value, since: u64) -> Result<bool> {
        let host = self.client.url().trim_start_matches("http://");
        let url = format!("ws://{host}/realtime/v1/websocket?vsn=2.0.0&apikey={SERVICE_KEY}");
        let (mut socket, _) = client_async(url, TcpStream::connect(host).await?).await?;
        let payload = json!({"resume": {"since": since}, "config": config});
        let join = json!(["1", "1", "realtime:notes", "phx_join", payload]);
        // The heartbeat's reply follows all messages about the join.
        for request in [join, json!([null, "2", "phoenix", "heartbeat", {}])] {
            socket.send(Message::text(request.to_string())).await?;
        }
        loop {
            let frame = timeout(SOON, socket.next()).await?.context("the socket closed")??;
            let message: Value = serde_json::from_str(frame.to_text()?)?;
            // A message is the array `[join_ref, ref, topic, event, payload]`.
            ensure!(message[4]["status"] != "error", "{message}");
            let is_reload = message[4]["code"] == "compacted";
            if is_reload || message[2] == "phoenix" {
                return Ok(is_reload);
            }
        }
    }
}

async fn write_note(client: &TestClient) -> Result<u64> {
    client.post("/api/notes", &json!({})).await?.ok()?.revision().context("no revision")
}

#[tokio::test(flavor = "multi_thread")]
async fn change_feed_refuses_discarded_revisions() -> Result<()> {
    let node = BackedUpNode::start().await?;
    let read =
        async |since: u64| node.client.get(&format!("/api/notes/_changes?since={since}")).await;
    let mut discarded = vec![write_note(&node.client).await?];
    for _ in 0..2 {
        node.restore().await?;
        let own = write_note(&node.client).await?;
        for &since in &discarded {
            ensure!(read(since).await?.expect_status(410)?.code() == Some("compacted"));
        }
        for since in [0, node.kept, own] {
            read(since).await?.ok()?;
        }
        discarded.push(own);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn realtime_tells_channels_to_reload() -> Result<()> {
    let node = BackedUpNode::start().await?;
    let discarded = write_note(&node.client).await?;
    node.restore().await?;
    let own = write_note(&node.client).await?;
    let changes = json!([{"event": "*", "schema": "public", "table": "notes"}]);
    for config in [json!({"postgres_changes": changes}), json!({})] {
        for (since, expected) in [(discarded, true), (node.kept, true), (own, false)] {
            ensure!(node.is_told_to_reload(&config, since).await? == expected, "{config} {since}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn offline_sync_requires_a_full_comparison_after_each_restore() -> Result<()> {
    let node = BackedUpNode::start().await?;
    for round in 1..=2 {
        write_note(&node.client).await?;
        let copy = node.client.post(PULL, &json!({})).await?.ok()?.body;
        let position = json!({"since": copy["revision"], "access": copy["access"]});
        ensure!(node.client.post(PULL, &position).await?.ok()?.body["compare"] == false);
        node.restore().await?;
        // Advance past the client's revision, so that the restore cannot be detected merely because
        // that revision is in the future.
        for _ in 0..round * 10 {
            write_note(&node.client).await?;
        }
        ensure!(node.client.post(PULL, &position).await?.ok()?.body["compare"] == true);
    }
    Ok(())
}
