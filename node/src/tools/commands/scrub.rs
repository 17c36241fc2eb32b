//! `aerodb cluster scrub`: verifies the data of one node or of all nodes on demand.

use std::time::{Duration, Instant};

use aerodb_api::responses::{ClusterNode, Topology};
use anyhow::Context;
use clap::Args;
use serde_json::{Value, json};

use super::{items, status};
use crate::shared::client::{ApiRequest, ClusterClient, ConnectArgs, decode};
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::shared::units;

/// How often `--wait` polls the cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long `--wait` tolerates a node that is unreachable or reports damage. A repair involves a
/// leadership transfer and a restart.
const REPAIR_WAIT_MAX: Duration = Duration::from_secs(20);

/// Arguments of `aerodb cluster scrub`.
#[derive(Debug, Args)]
pub(crate) struct ScrubCommand {
    /// The node ID [default: all nodes]
    #[arg(value_name = "NODE")]
    node: Option<u64>,
    /// Wait for the scrub and any repair to finish, and exit with code 1 if corruption remains
    #[arg(long)]
    wait: bool,
    /// Timeout for --wait. The scrub keeps running after the timeout
    #[arg(long, value_name = "TIME", default_value = "24h", requires = "wait")]
    #[arg(value_parser = units::parse_duration)]
    timeout: Duration,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// The state of a requested scrub.
#[derive(Debug, PartialEq, Eq)]
enum ScrubProgress {
    Running,
    /// A problem that a repair or a more recent status may still resolve.
    Blocked(String),
    Finished(String),
}

/// Starts the scrubs, and waits for them if requested.
pub(crate) async fn run(command: ScrubCommand, output: CommandOutput) -> anyhow::Result<()> {
    let client = command.connect.client()?;
    let before = read_cluster(&client).await?;
    let all = decode::<Topology>(&before)?.nodes.into_iter().map(|node| node.id);
    let ids: Vec<u64> = command.node.map_or_else(|| all.collect(), |id| vec![id]);
    let (mut started, mut failures) = (Vec::new(), Vec::new());
    for id in ids {
        match client.send(&ApiRequest::post(format!("/cluster/nodes/{id}/scrub"))).await {
            Ok(_) => started.push(id),
            Err(error) if command.node.is_some() => return Err(error.into()),
            // One node that is down must not prevent the scrub of the others.
            Err(error) => failures.push(format!("node {id}: {error}")),
        }
    }
    let (mut lines, mut results) = (Vec::new(), Vec::new());
    let waiting_since = Instant::now();
    for id in started {
        if !command.wait {
            lines.push(format!("node {id}: scrub started"));
            results.push(json!({ "id": id }));
            continue;
        }
        let timeout = command.timeout.saturating_sub(waiting_since.elapsed());
        let (node, result) = wait_for_scrub(&client, find_node(&before, id), id, timeout).await;
        match result {
            Ok(summary) => lines.push(format!("node {id}: {summary}")),
            Err(problem) => failures.push(problem),
        }
        results.push(json!({ "id": id, "integrity": node["integrity"] }));
    }
    if output.is_json() || !lines.is_empty() {
        output.result(&json!({ "nodes": results }), || lines.join("\n"))?;
    }
    if failures.is_empty() {
        return Ok(());
    }
    let error = UserError::failed("the scrub did not succeed on every node");
    Err(error.why(failures.join("; ")).remedy("check `aerodb cluster status`").into())
}

async fn read_cluster(client: &ClusterClient) -> anyhow::Result<Value> {
    let response = client.send(&ApiRequest::get("/cluster")).await;
    Ok(response.context("failed to read the cluster status")?.json()?)
}

/// The node's entry in `/cluster`, or null.
fn find_node(cluster: &Value, id: u64) -> &Value {
    items(cluster, "nodes").iter().find(|node| node["id"] == id).unwrap_or(&Value::Null)
}

/// Returns the node's last status, and a summary or a problem.
async fn wait_for_scrub(
    client: &ClusterClient,
    before: &Value,
    id: u64,
    timeout: Duration,
) -> (Value, Result<String, String>) {
    let (started, mut blocked_since) = (Instant::now(), None);
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        // The node that serves the request may be the one that restarts for a repair.
        let cluster = read_cluster(client).await.unwrap_or_default();
        let node = find_node(&cluster, id).clone();
        let progress = match judge_progress(id, before, &node) {
            Ok(progress) => progress,
            Err(error) => return (node, Err(format!("node {id}: {error}"))),
        };
        match progress {
            ScrubProgress::Finished(summary) => return (node, Ok(summary)),
            ScrubProgress::Blocked(problem) => {
                if blocked_since.get_or_insert_with(Instant::now).elapsed() >= REPAIR_WAIT_MAX {
                    return (node, Err(problem));
                }
            }
            ScrubProgress::Running => blocked_since = None,
        }
        if started.elapsed() >= timeout {
            return (node, Err(format!("timed out waiting for node {id}")));
        }
    }
}

/// Compares a node's status with the one from before the scrub was requested.
fn judge_progress(id: u64, before: &Value, node: &Value) -> Result<ScrubProgress, UserError> {
    let node = decode::<Option<ClusterNode>>(node)?.filter(|node| node.state != "unreachable");
    let Some(node) = node else {
        return Ok(ScrubProgress::Blocked(format!("node {id} is unreachable")));
    };
    let (old, new) = (decode::<ClusterNode>(before)?.integrity, &node.integrity);
    Ok(if node.state == "recovering" || new.is_scrubbing {
        ScrubProgress::Running
    } else if let Some(problem) = status::describe_data_problems(&node).into_iter().next() {
        ScrubProgress::Blocked(problem)
    } else if new.repairs > old.repairs {
        let repair = new.last_repair.as_deref().unwrap_or_default();
        ScrubProgress::Finished(format!("repaired: {repair}"))
    } else if new.last_scrub_ms > old.last_scrub_ms {
        let bytes = units::bytes(new.last_scrub_bytes);
        let time = units::millis(new.last_scrub_duration_ms as f64);
        ScrubProgress::Finished(format!("verified {bytes} in {time}"))
    } else {
        ScrubProgress::Blocked(format!("the scrub of node {id} was interrupted; run it again"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scrub_succeeds_only_with_a_new_result_and_no_damage() {
        let before = json!({"integrity": {"repairs": 1, "last_scrub_ms": 5}});
        let judge = |state: &str, integrity: Value| {
            judge_progress(2, &before, &json!({"id": 2, "state": state, "integrity": integrity}))
                .unwrap()
        };
        let running = json!({"is_scrubbing": true, "last_scrub_ms": 9});
        assert_eq!(judge("healthy", running), ScrubProgress::Running);
        assert_eq!(judge("recovering", json!({"repairs": 2})), ScrubProgress::Running);
        let clean = json!({"last_scrub_ms": 9, "last_scrub_bytes": 7, "last_scrub_duration_ms": 3});
        let verified = ScrubProgress::Finished("verified 7 B in 3 ms".to_owned());
        assert_eq!(judge("healthy", clean.clone()), verified);
        assert!(matches!(judge("unreachable", clean), ScrubProgress::Blocked(_)));
        let repaired = ScrubProgress::Finished("repaired: state".to_owned());
        assert_eq!(judge("healthy", json!({"repairs": 2, "last_repair": "state"})), repaired);
        let damaged = json!({"last_scrub_ms": 9, "damage": "checksum mismatch"});
        assert!(matches!(judge("healthy", damaged), ScrubProgress::Blocked(_)));
        let restarted = json!({"repairs": 1, "last_scrub_ms": 5});
        assert!(matches!(judge("healthy", restarted), ScrubProgress::Blocked(_)));
    }
}
