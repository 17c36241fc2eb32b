//! `aerodb cluster …`: status, lag, settings, promote, make-voter, remove, drain, pause, resume,
//! restart, scrub, readdress, recover, release, wait-ready.

use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use serde_json::Value;

use super::{items, members, node_settings, readdress, role_changes, scrub, status, wait_ready};
use crate::shared::client::{ApiRequest, ConnectArgs, Error, Problem};
use crate::shared::output::CommandOutput;
use crate::shared::units;
use crate::tools::backup::{self, RecoverCommand};

/// The longest that a promotion may take: the node gives a replica 5 s to catch up, and drains what
/// is in flight.
const PROMOTE_TIMEOUT: Duration = Duration::from_secs(30);

/// Commands for a running cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum ClusterClientCommand {
    /// Show the leader, the quorum and the state of each node
    Status {
        /// Exit with code 1 if a node is not healthy, or with code 3 if there is no leader or no
        /// quorum
        #[arg(long)]
        check: bool,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Show the replication lag of each node
    Lag {
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Show or change the settings of a running node
    Settings(node_settings::SettingsCommand),
    /// Transfer leadership to a node without losing writes or failing requests
    Promote(PromoteCommand),
    /// Make a read replica a voter, so that it can be promoted
    MakeVoter(role_changes::RoleChangeCommand),
    /// Permanently remove a node from the cluster, whether or not it is running
    Remove(role_changes::RoleChangeCommand),
    /// Take a node out of service for maintenance: transfer leadership and close its connections
    Drain(members::NodeCommand),
    /// Stop serving application requests on a node; it continues to replicate and vote
    Pause(members::NodeCommand),
    /// Resume serving application requests on a paused node
    Resume(members::NodeCommand),
    /// Perform a rolling restart with the installed binary, restarting the leader last
    Restart(members::RestartCommand),
    /// Verify the checksums of all stored data, and repair corruption from the other nodes
    Scrub(scrub::ScrubCommand),
    /// Change the peer addresses of most or all nodes at once. Stop all nodes, and run this on each
    Readdress(readdress::ReaddressCommand),
    /// Recover from permanent quorum loss: create a single-node cluster from the data directory of
    /// a surviving node
    Recover(RecoverCommand),
    /// Allow a restored or recovered cluster to send email, call webhooks and run schedules
    Release {
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Wait until the cluster is ready to serve requests
    WaitReady(wait_ready::WaitReadyCommand),
}

/// Which replica is to lead.
#[derive(Debug, Args)]
pub(crate) struct PromoteCommand {
    /// The node ID
    #[arg(value_name = "NODE")]
    id: u64,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Does what was asked.
pub(crate) async fn run(
    command: ClusterClientCommand,
    output: CommandOutput,
) -> anyhow::Result<()> {
    match command {
        ClusterClientCommand::Status { check, connect } => {
            let cluster: Value =
                connect.client()?.send(&ApiRequest::get("/cluster")).await?.json()?;
            output.try_result(&cluster, || status::render(&cluster))?;
            if check {
                status::check_health(&cluster)?;
            }
            Ok(())
        }
        ClusterClientCommand::Lag { connect } => {
            let lag: Value =
                connect.client()?.send(&ApiRequest::get("/cluster/lag")).await?.json()?;
            Ok(output.result(&lag, || status::render_lag(items(&lag, "nodes")))?)
        }
        ClusterClientCommand::Settings(command) => node_settings::run(command, output).await,
        ClusterClientCommand::Promote(command) => promote(command, output).await,
        ClusterClientCommand::MakeVoter(command) => role_changes::make_voter(command, output).await,
        ClusterClientCommand::Remove(command) => role_changes::remove(command, output).await,
        ClusterClientCommand::Drain(command) => members::drain(command, output).await,
        ClusterClientCommand::Pause(command) => members::pause(command, output).await,
        ClusterClientCommand::Resume(command) => members::resume(command, output).await,
        ClusterClientCommand::Restart(command) => members::restart(command, output).await,
        ClusterClientCommand::Scrub(command) => scrub::run(command, output).await,
        ClusterClientCommand::Readdress(command) => readdress::run(&command, output),
        ClusterClientCommand::Recover(command) => backup::recover(&command, output),
        ClusterClientCommand::Release { connect } => backup::release(&connect, output).await,
        ClusterClientCommand::WaitReady(command) => wait_ready::run(command, output).await,
    }
}

async fn promote(command: PromoteCommand, output: CommandOutput) -> anyhow::Result<()> {
    let call =
        ApiRequest::post(format!("/cluster/nodes/{}/promote", command.id)).timeout(PROMOTE_TIMEOUT);
    let begun = Instant::now();
    let response = command.connect.client()?.send(&call).await;
    let answer: Value = response.map_err(explain_failed_promotion)?.json()?;
    Ok(output.result(&answer, || promoted(&answer, begun.elapsed()))?)
}

/// What a promotion has changed; `waited` stands for the time that an answer does not say.
fn promoted(answer: &Value, waited: Duration) -> String {
    let took = answer["took_ms"].as_f64().unwrap_or(waited.as_secs_f64() * 1e3);
    match took > 0.0 {
        true => {
            format!("node {} is now the leader (took {})", answer["leader"], units::millis(took))
        }
        false => format!("node {} is already the leader", answer["leader"]),
    }
}

/// Adds to the node's reasons whether the leader is still the same, if that is known.
fn explain_failed_promotion(error: Error) -> anyhow::Error {
    if error.problem().is_some_and(is_refused_before_transfer) {
        return anyhow::Error::from(error).context("the leader is unchanged");
    }
    members::explain_failure(error)
}

/// A transfer that fails ends in an election, whereas the checks before it change nothing.
fn is_refused_before_transfer(problem: &Problem) -> bool {
    let checks = items(&problem.body["checks"], "checks");
    problem.status == 409 && checks.iter().all(|check| check["name"] != "transfer")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn promotion_of_the_leader_changes_nothing() {
        let says = |took_ms: u64| {
            promoted(&serde_json::json!({"leader": 2, "took_ms": took_ms}), Duration::ZERO)
        };
        assert_eq!(says(0), "node 2 is already the leader");
        assert!(says(12).starts_with("node 2 is now the leader"), "{}", says(12));
    }

    #[test]
    fn failed_promotion_gives_its_reason_once() {
        let explain = |check: &str| {
            let body = serde_json::json!({
                "code": "not_eligible",
                "detail": format!("cannot promote node 3: {check}: too slow"),
                "checks": [{ "name": check, "detail": "too slow" }],
            });
            let problem = Problem::from_answer(409, None, body.to_string().as_bytes());
            format!("{:#}", explain_failed_promotion(Error::Problem(problem.into())))
        };
        for (check, is_unchanged) in [("caught_up", true), ("transfer", false)] {
            let text = explain(check);
            assert_eq!(text.matches("too slow").count(), 1, "{text}");
            assert_eq!(text.contains("the leader is unchanged"), is_unchanged, "{text}");
        }
    }
}
