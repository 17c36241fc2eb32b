//! `aerodb cluster wait-ready`: returns once the cluster takes requests, for scripts.

use std::time::{Duration, Instant};

use aerodb_api::responses::Topology;
use clap::Args;
use serde_json::Value;

use crate::shared::client::{ApiRequest, ClusterClient, ConnectArgs, decode};
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::shared::units;

/// How often the nodes are asked.
const POLL_EVERY: Duration = Duration::from_millis(200);
/// How long one node may take to answer that it is ready.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Arguments of `aerodb wait-ready`.
#[derive(Debug, Args)]
pub(crate) struct WaitReadyCommand {
    /// How long to wait for the cluster to become ready
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = units::parse_duration)]
    timeout: Duration,
    /// The number of nodes that must be ready [default: all members, or all nodes in --url if there
    /// is no token]
    #[arg(long, value_name = "N")]
    nodes: Option<usize>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Waits until enough nodes are ready, or the time is over.
pub(crate) async fn run(command: WaitReadyCommand, output: CommandOutput) -> anyhow::Result<()> {
    let mut client = command.connect.client()?;
    let begun = Instant::now();
    // Without --url the list is a guess, and one of its nodes that answers will do.
    let guessed = !command.connect.has_urls();
    loop {
        let seen = look(&client, command.nodes, guessed).await?;
        if seen.is_ready() {
            let took_ms = begun.elapsed().as_millis() as u64;
            let value =
                serde_json::json!({"ready": seen.ready, "wanted": seen.wanted, "took_ms": took_ms});
            return Ok(output.result(&value, || {
                format!("{} ready", units::plural(seen.ready as u64, "node"))
            })?);
        }
        if begun.elapsed() + POLL_EVERY >= command.timeout {
            let waited = units::millis(command.timeout.as_secs_f64() * 1e3);
            return Err(UserError::unavailable(format!("the cluster is not ready after {waited}"))
                .why(format!(
                    "{} of {} ready; {}",
                    seen.ready,
                    units::plural(seen.wanted as u64, "node"),
                    seen.missing
                ))
                .remedy("check the logs of the nodes that are not ready")
                .into());
        }
        tokio::time::sleep(POLL_EVERY).await;
        if guessed {
            // A node that starts for the first time makes its certificate meanwhile.
            client = command.connect.client().unwrap_or(client);
        }
    }
}

/// One reading of the cluster's state.
struct ClusterReadiness {
    ready: usize,
    wanted: usize,
    leader: bool,
    missing: String,
}

impl ClusterReadiness {
    fn is_ready(&self) -> bool {
        self.leader && self.ready >= self.wanted
    }
}

async fn look(
    client: &ClusterClient,
    wanted: Option<usize>,
    guessed: bool,
) -> Result<ClusterReadiness, UserError> {
    let mut last = String::new();
    if client.has_token() {
        for url in client.urls() {
            match client.probe(url, &ApiRequest::get("/cluster"), PROBE_TIMEOUT).await {
                Ok(answer) => match answer.json::<Value>() {
                    Ok(cluster) => return Ok(judge(&decode(&cluster)?, wanted)),
                    Err(error) => last = format!("{url}: {error}"),
                },
                Err(why) => last = format!("{url}: {why}"),
            }
        }
        return Ok(ClusterReadiness {
            ready: 0,
            wanted: wanted.unwrap_or(1),
            leader: false,
            missing: last,
        });
    }
    let probes = client.urls().iter().map(|url| async move {
        client
            .probe(url, &ApiRequest::get("/health/ready"), PROBE_TIMEOUT)
            .await
            .map_err(|why| format!("{url}: {why}"))
    });
    let results = futures::future::join_all(probes).await;
    let ready = results.iter().filter(|result| result.is_ok()).count();
    let missing: Vec<String> = results.into_iter().filter_map(Result::err).collect();
    let wanted = wanted.unwrap_or(if guessed { 1 } else { client.urls().len() });
    Ok(ClusterReadiness { ready, wanted, leader: true, missing: missing.join("; ") })
}

/// Whether a cluster, by what it says of itself, is ready.
fn judge(cluster: &Topology, wanted: Option<usize>) -> ClusterReadiness {
    let Topology { leader, quorum, nodes, .. } = cluster;
    let unhealthy = nodes.iter().filter(|node| node.state != "healthy");
    let problems: Vec<_> =
        unhealthy.map(|it| format!("node {} is {:?}", it.id, it.state)).collect();
    let leader = leader.is_some() && quorum.ok;
    let missing = if leader { problems.join("; ") } else { "there is no leader".to_owned() };
    ClusterReadiness {
        ready: nodes.len() - problems.len(),
        wanted: wanted.unwrap_or(nodes.len()).max(1),
        leader,
        missing,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ready_means_a_leader_and_enough_healthy_nodes() {
        let cluster = |leader: Option<u64>, states: &[&str]| {
            let nodes: Vec<Value> =
                states.iter().map(|state| serde_json::json!({"id":1,"state":state})).collect();
            let cluster = serde_json::json!({"leader":leader,"quorum":{"ok":true},"nodes":nodes});
            decode::<Topology>(&cluster).unwrap()
        };
        assert!(judge(&cluster(Some(1), &["healthy", "healthy"]), None).is_ready());
        assert!(!judge(&cluster(Some(1), &["healthy", "lagging"]), None).is_ready());
        assert!(judge(&cluster(Some(1), &["healthy", "lagging"]), Some(1)).is_ready());
        assert!(!judge(&cluster(None, &["healthy", "healthy"]), None).is_ready());
        assert!(!judge(&cluster(Some(1), &[]), None).is_ready());
        assert!(!judge(&cluster(Some(1), &["healthy"]), Some(3)).is_ready());
    }
}
