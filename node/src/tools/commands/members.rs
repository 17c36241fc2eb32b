//! `aerodb cluster drain | pause | resume | restart`: taking nodes out of service temporarily.

use std::time::{Duration, Instant};

use aerodb_api::responses::Topology;
use anyhow::Context;
use clap::Args;
use serde_json::{Value, json};

use crate::shared::client::{ApiRequest, ClusterClient, ConnectArgs, Error, decode};
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::shared::units;

/// How often the cluster is looked at.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// How long one look may take: the node that is asked may be the one that restarts.
const LOOK_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node may be unreachable before a restart of the cluster is refused: a busy one may
/// miss a moment.
const REACH_PATIENCE: Duration = Duration::from_secs(3);

/// Why a restart of the cluster ends early.
const NOT_WELL: &str = "rolling restart stopped: the cluster is not healthy";

/// Which node is to be drained, paused or resumed.
#[derive(Debug, Args)]
pub(crate) struct NodeCommand {
    /// The node ID
    #[arg(value_name = "NODE")]
    id: u64,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// How to restart a cluster.
#[derive(Debug, Args)]
pub(crate) struct RestartCommand {
    /// The nodes to restart [default: all]
    #[arg(value_name = "NODE")]
    nodes: Vec<u64>,
    /// How long to wait for each node to become healthy
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = units::parse_duration)]
    timeout: Duration,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Adds to an unknown outcome how the operator can find out what happened.
pub(super) fn explain_failure(error: Error) -> anyhow::Error {
    let Error::OutcomeUnknown { url, why } = error else { return error.into() };
    UserError::failed("the outcome is unknown: the command may still take effect")
        .why(format!("{url}: {why}"))
        .remedy("check `aerodb cluster status` and the node's /health/ready before you retry")
        .into()
}

/// Drains a node.
pub(crate) async fn drain(command: NodeCommand, output: CommandOutput) -> anyhow::Result<()> {
    ask(command, "drain", "is draining; it reports not ready until it is stopped", output).await
}

/// Has a node serve no apps.
pub(crate) async fn pause(command: NodeCommand, output: CommandOutput) -> anyhow::Result<()> {
    ask(command, "pause", "is paused; run `aerodb cluster resume` to resume it", output).await
}

/// Has a paused node serve apps again.
pub(crate) async fn resume(command: NodeCommand, output: CommandOutput) -> anyhow::Result<()> {
    ask(command, "resume", "has resumed serving requests", output).await
}

/// Asks for planned work on a node; `done` tells what has become of it.
async fn ask(
    command: NodeCommand,
    work: &str,
    done: &str,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let id = command.id;
    let request = ApiRequest::post(format!("/cluster/nodes/{id}/{work}"));
    let answer: Value =
        command.connect.client()?.send(&request).await.map_err(explain_failure)?.json()?;
    Ok(output.result(&answer, || format!("node {id} {done}"))?)
}

/// Restarts one node after the other, the leader last.
pub(crate) async fn restart(command: RestartCommand, output: CommandOutput) -> anyhow::Result<()> {
    let client = command.connect.client()?;
    let cluster = look(&client).await.context("failed to list the cluster's nodes")?;
    let known: Vec<u64> = cluster.nodes.iter().map(|node| node.id).collect();
    if let Some(unknown) = command.nodes.iter().find(|id| !known.contains(id)) {
        return Err(UserError::usage(format!("node {unknown} is not a member of the cluster"))
            .remedy("run `aerodb cluster status` to list the nodes")
            .into());
    }
    let mut nodes = if command.nodes.is_empty() { known } else { command.nodes.clone() };
    nodes.sort_by_key(|id| (cluster.leader == Some(*id), *id));
    check_reachable(&client).await?;
    wait_until_well(&client, command.timeout, None).await?;
    for &id in &nodes {
        let begun = Instant::now();
        let request = ApiRequest::post(format!("/cluster/nodes/{id}/restart"));
        client.send(&request).await.map_err(explain_failure)?;
        wait_until_well(&client, command.timeout, Some((id, begun))).await?;
        if !output.is_json() {
            output.note(format!(
                "node {id} restarted in {}",
                units::millis(begun.elapsed().as_secs_f64() * 1e3)
            ));
        }
    }
    Ok(output.result(&json!({ "restarted": nodes }), || {
        format!("{} restarted", units::plural(nodes.len() as u64, "node"))
    })?)
}

async fn look(client: &ClusterClient) -> anyhow::Result<Topology> {
    let mut failed = anyhow::anyhow!("no node URL is configured");
    for url in client.urls() {
        match client.probe(url, &ApiRequest::get("/cluster"), LOOK_TIMEOUT).await {
            Ok(answer) => return Ok(decode(&answer.json()?)?),
            Err(why) => failed = anyhow::anyhow!("{url}: {why}"),
        }
    }
    Err(failed)
}

/// Refuses the restart if a node is down: nothing has restarted that could bring it back.
async fn check_reachable(client: &ClusterClient) -> anyhow::Result<()> {
    let deadline = Instant::now() + REACH_PATIENCE;
    while let Some(id) = node_in_state(&look(client).await?, "unreachable") {
        if Instant::now() >= deadline {
            return Err(UserError::unavailable(
                "rolling restart not started: the cluster is not healthy",
            )
            .why(format!("node {id} is unreachable"))
            .remedy(format!("start it, or remove it with `aerodb cluster remove {id}`"))
            .into());
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    Ok(())
}

/// Waits until there is a leader, all nodes are healthy, and the node `restarted` is back. A paused
/// node ends it at once.
async fn wait_until_well(
    client: &ClusterClient,
    timeout: Duration,
    restarted: Option<(u64, Instant)>,
) -> anyhow::Result<()> {
    let deadline = Instant::now() + timeout;
    loop {
        let why = match look(client).await {
            Ok(cluster) => {
                // It stays so until it is resumed: to wait would not help.
                if let Some(id) = node_in_state(&cluster, "paused") {
                    return Err(UserError::unavailable(NOT_WELL)
                        .why(format!("node {id} is paused"))
                        .remedy(format!("run `aerodb cluster resume {id}`"))
                        .into());
                }
                match unwell(&cluster, restarted.map(|(id, since)| (id, since.elapsed()))) {
                    None => return Ok(()),
                    Some(why) => why,
                }
            }
            Err(error) => error.to_string(),
        };
        if Instant::now() >= deadline {
            return Err(UserError::unavailable(NOT_WELL)
                .why(why)
                .remedy(
                    "check that node's log, and run this command again when all nodes are healthy",
                )
                .into());
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// The first node in this state.
fn node_in_state(cluster: &Topology, state: &str) -> Option<u64> {
    cluster.nodes.iter().find(|node| node.state == state).map(|node| node.id)
}

/// The first problem of the cluster, if there is one. The process of the node `restarted` must be
/// younger than that.
fn unwell(cluster: &Topology, restarted: Option<(u64, Duration)>) -> Option<String> {
    let Topology { leader, nodes, .. } = cluster;
    if leader.is_none() {
        return Some("there is no leader".to_owned());
    }
    nodes.iter().find_map(|node| {
        let id = node.id;
        // A drained node replicates and votes, and only a restart ends the drain.
        if !matches!(node.state.as_str(), "healthy" | "drained") {
            return Some(format!("node {id} is {}", node.state));
        }
        let older =
            |age: Duration| node.uptime_ms.is_none_or(|ms| u128::from(ms) > age.as_millis());
        let waits = restarted.is_some_and(|(node, age)| node == id && older(age));
        waits.then(|| format!("node {id} has not restarted yet"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restarted_node_is_healthy_once_its_process_is_new() {
        let cluster = |state: &str, uptime_ms: u64| {
            let nodes = json!([{"id":1,"state":"healthy","uptime_ms":90_000},{"id":2,"state":state,"uptime_ms":uptime_ms}]);
            decode::<Topology>(&json!({"leader":1,"nodes":nodes})).unwrap()
        };
        let restarted = Some((2, Duration::from_secs(5)));
        assert_eq!(unwell(&cluster("healthy", 90_000), None), None);
        assert_eq!(
            unwell(&cluster("healthy", 90_000), restarted).as_deref(),
            Some("node 2 has not restarted yet")
        );
        assert_eq!(unwell(&cluster("healthy", 3_000), restarted), None);
        assert_eq!(
            unwell(&cluster("unreachable", 3_000), restarted).as_deref(),
            Some("node 2 is unreachable")
        );
        assert_eq!(node_in_state(&cluster("paused", 3_000), "paused"), Some(2));
        assert_eq!(node_in_state(&cluster("healthy", 3_000), "paused"), None);
        assert!(unwell(&Topology::default(), None).is_some());
    }
}
