//! `aerodb cluster …`: status, lag, settings, promote, remove, drain, pause, resume, restart,
//! recover, release, wait-ready.

use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use serde_json::Value;

use super::{items, members, node_settings, status, wait_ready};
use crate::backup::{self, RecoverCommand};
use crate::client::{ApiRequest, ConnectArgs, Problem};
use crate::exit::UserError;
use crate::output::CommandOutput;
use crate::units;

/// The longest that a promotion may take: the node gives a replica 5 s to catch up, and drains what
/// is in flight.
const PROMOTE_TIMEOUT: Duration = Duration::from_secs(30);

/// Commands for a running cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum ClusterClientCommand {
    /// Show the nodes of the cluster, who leads, and whether all is well
    Status {
        /// Exit with 1 if a node is not healthy, and with 3 if there is no leader or no quorum
        #[arg(long)]
        check: bool,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Show how far each replica is behind
    Lag {
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Show what a node runs with and where each value comes from, and change some of it
    Settings(node_settings::SettingsCommand),
    /// Make a replica the leader; nothing acknowledged is lost and requests in flight succeed
    Promote(PromoteCommand),
    /// Remove a node for good, whether it is up or not
    Remove(members::RemoveCommand),
    /// Take a node out of service for planned work: another one leads, and clients go elsewhere
    Drain(members::NodeCommand),
    /// Have a node serve no apps until it is resumed; it replicates and votes meanwhile
    Pause(members::NodeCommand),
    /// Have a paused node serve apps again
    Resume(members::NodeCommand),
    /// Restart one node after the other, the leader last, with the program that is installed now
    Restart(members::RestartCommand),
    /// After a majority was lost for good: make a cluster of one out of the data folder of a member
    /// that survived
    Recover(RecoverCommand),
    /// Let a cluster that was restored or recovered send mail, call webhooks and run schedules
    /// again
    Release {
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Wait until the cluster takes requests
    WaitReady(wait_ready::WaitReadyCommand),
}

/// Which replica is to lead.
#[derive(Debug, Args)]
pub(crate) struct PromoteCommand {
    /// The id of the node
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
            output.result(&cluster, || status::render(&cluster))?;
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
        ClusterClientCommand::Remove(command) => members::remove(command, output).await,
        ClusterClientCommand::Drain(command) => members::drain(command, output).await,
        ClusterClientCommand::Pause(command) => members::pause(command, output).await,
        ClusterClientCommand::Resume(command) => members::resume(command, output).await,
        ClusterClientCommand::Restart(command) => members::restart(command, output).await,
        ClusterClientCommand::Recover(command) => backup::recover(&command, output),
        ClusterClientCommand::Release { connect } => backup::release(&connect, output).await,
        ClusterClientCommand::WaitReady(command) => wait_ready::run(command, output).await,
    }
}

async fn promote(command: PromoteCommand, output: CommandOutput) -> anyhow::Result<()> {
    let call =
        ApiRequest::post(format!("/cluster/nodes/{}/promote", command.id)).timeout(PROMOTE_TIMEOUT);
    let begun = Instant::now();
    let answer: Value = match command.connect.client()?.send(&call).await {
        Ok(answer) => answer.json()?,
        Err(error) => {
            // The reason in full; the answer itself stays the cause, so that JSON output has it
            // too.
            let reason = error
                .problem()
                .filter(|problem| problem.status == 409)
                .map(|p| refusal(command.id, p));
            return Err(match reason {
                Some(reason) => anyhow::Error::from(error).context(reason),
                None => error.into(),
            });
        }
    };
    Ok(output.result(&answer, || promoted(&answer, begun.elapsed()))?)
}

/// What a promotion has changed; `waited` stands for the time that an answer does not say.
fn promoted(answer: &Value, waited: Duration) -> String {
    let took = answer["took_ms"].as_f64().unwrap_or(waited.as_secs_f64() * 1e3);
    match took > 0.0 {
        true => format!("node {} leads now; it took {}", answer["leader"], units::millis(took)),
        false => format!("node {} leads already: nothing has changed", answer["leader"]),
    }
}

/// Which checks failed, with their figures.
fn refusal(id: u64, problem: &Problem) -> UserError {
    let mut text = format!("node {id} cannot be promoted; nothing has changed");
    for check in items(&problem.body["checks"], "checks") {
        let ok = check["ok"].as_bool().or(check["passed"].as_bool()).unwrap_or(false);
        let name = crate::output::cell(check.get("name").or(check.get("check")));
        let detail = crate::output::cell(check.get("detail").or(check.get("message")));
        text.push_str(&format!("\n  {} {name}: {detail}", if ok { "ok    " } else { "FAILED" }));
    }
    UserError::failed(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn promotion_of_the_leader_changes_nothing() {
        let says = |took_ms: u64| {
            promoted(&serde_json::json!({"leader": 2, "took_ms": took_ms}), Duration::ZERO)
        };
        assert_eq!(says(0), "node 2 leads already: nothing has changed");
        assert!(says(12).starts_with("node 2 leads now"), "{}", says(12));
    }

    #[test]
    fn promotion_refusal_names_the_checks() {
        let body = br#"{"title":"Not eligible","code":"not_eligible","checks":[
            {"name":"reachable","ok":true,"detail":"12 ms ago"},{"name":"caught_up","ok":false,"detail":"812 entries behind"}]}"#;
        let text = refusal(3, &Problem::from_answer(409, None, body)).to_string();
        assert!(
            text.contains("FAILED caught_up: 812 entries behind")
                && text.contains("ok     reachable"),
            "{text}"
        );
    }
}
