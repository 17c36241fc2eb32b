//! `aerodb cluster remove` and `make-voter`. Both repeat an idempotent request until the change is
//! complete. If they give up, they report whether it can still take effect.

use std::time::{Duration, Instant};

use clap::Args;
use serde_json::Value;

use crate::shared::client::{ApiRequest, ConnectArgs, Error};
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::shared::units;

const RETRY_DELAY: Duration = Duration::from_millis(250);

/// The node whose role changes.
#[derive(Debug, Args)]
pub(crate) struct RoleChangeCommand {
    /// The node ID
    #[arg(value_name = "NODE")]
    id: u64,
    /// How long to wait for the change to complete
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = units::parse_duration)]
    timeout: Duration,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// How to request and describe a change.
struct RoleChange {
    request: ApiRequest,
    /// The field of the response that is true once the change is complete.
    done_field: &'static str,
    /// Completes the sentence "node 3 was ...".
    result: &'static str,
    /// Describes what an accepted change is still waiting for. It is shown after a timeout.
    condition: &'static str,
}

/// What the attempts so far have established, in increasing order of progress.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ChangeProgress {
    NotStarted,
    Unknown,
    Accepted,
}

/// Removes a node, and waits until it is gone.
pub(crate) async fn remove(
    command: RoleChangeCommand,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let change = RoleChange {
        request: ApiRequest::delete(format!("/cluster/nodes/{}", command.id)).without_repeats(),
        done_field: "removed",
        result: "removed from the cluster",
        condition: "the removal completes when a majority of the remaining nodes is available",
    };
    change.run(command, output).await
}

/// Makes a read replica a voter, and waits until it votes.
pub(crate) async fn make_voter(
    command: RoleChangeCommand,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let change = RoleChange {
        request: ApiRequest::post(format!("/cluster/nodes/{}/make-voter", command.id)),
        done_field: "voter",
        result: "made a voter",
        condition: "it votes once it has caught up and all running voters can reach it",
    };
    change.run(command, output).await
}

impl RoleChange {
    /// Repeats the request until the change is complete, an error ends it, or the timeout passes.
    async fn run(self, command: RoleChangeCommand, output: CommandOutput) -> anyhow::Result<()> {
        let RoleChangeCommand { id, timeout, connect } = command;
        let client = connect.client()?;
        let deadline = Instant::now() + timeout;
        let mut progress = ChangeProgress::NotStarted;
        loop {
            let why = match client.send(&self.request).await {
                Ok(response) => {
                    let status: Value = response.json()?;
                    if status[self.done_field] == true {
                        let describe = || format!("node {id} was {}", self.result);
                        return Ok(output.result(&status, describe)?);
                    }
                    progress = ChangeProgress::Accepted;
                    self.condition.to_owned()
                }
                Err(Error::OutcomeUnknown { url, why }) => {
                    progress = progress.max(ChangeProgress::Unknown);
                    format!("{url}: {why}")
                }
                Err(refusal @ Error::Problem(_)) if progress == ChangeProgress::NotStarted => {
                    return Err(refusal.into());
                }
                Err(error) => {
                    let failure = self.describe_failure(id, progress).with_exit(error.exit());
                    return Err(failure.why(describe_cause(&error)).into());
                }
            };
            if Instant::now() >= deadline {
                return Err(self.describe_failure(id, progress).why(why).into());
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    fn describe_failure(&self, id: u64, progress: ChangeProgress) -> UserError {
        let result = self.result;
        let what = match progress {
            ChangeProgress::NotStarted => format!("node {id} was not {result}"),
            ChangeProgress::Unknown => {
                format!("the outcome is unknown: node {id} may still be {result}")
            }
            ChangeProgress::Accepted => {
                format!("the change was accepted and is pending: node {id} will be {result}")
            }
        };
        UserError::failed(what).remedy(
            "check `aerodb cluster status` once the cluster has a quorum; it is safe to run this \
             command again",
        )
    }
}

/// Describes `error`. If no node was available, it lists only each node's error, and omits the
/// general advice that the client would add.
fn describe_cause(error: &Error) -> String {
    let Error::Unavailable { tried, .. } = error else { return error.to_string() };
    tried.iter().map(|(url, why)| format!("{url}: {why}")).collect::<Vec<_>>().join("; ")
}
