//! `aerodb function logs`: what a function printed, on all nodes.

use std::time::Duration;

use clap::Args;
use serde_json::Value;

use super::super::items;
use super::path;
use crate::shared::client::{ApiRequest, ClusterClient, ConnectArgs};
use crate::shared::output::{CommandOutput, cell};

/// How often new lines are asked for.
const FOLLOW: Duration = Duration::from_secs(1);
const LINES_MAX: u64 = 1_000;

/// The lines to show.
#[derive(Debug, Args)]
pub(crate) struct LogsCommand {
    /// Function name
    name: String,
    /// Stream new entries until Ctrl-C
    #[arg(long, short)]
    follow: bool,
    /// Maximum number of lines to show
    #[arg(long, default_value_t = 100, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1000))]
    limit: u64,
    /// Filter by request ID (the `x-request-id` response header)
    #[arg(long, value_name = "ID")]
    request_id: Option<String>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Prints the lines.
pub(super) async fn run(command: LogsCommand, output: CommandOutput) -> anyhow::Result<()> {
    let client = command.connect.client()?;
    let mut tail = FunctionLogTail {
        name: command.name,
        request_id: command.request_id,
        limit: command.limit,
        since: None,
    };
    loop {
        tail.print(&client, output).await?;
        if !command.follow {
            return Ok(());
        }
        tokio::time::sleep(FOLLOW).await;
    }
}

/// How far a function's lines were printed.
pub(super) struct FunctionLogTail {
    name: String,
    request_id: Option<String>,
    limit: u64,
    /// The time of the last line.
    since: Option<String>,
}

impl FunctionLogTail {
    /// Lines after this time, RFC 3339.
    pub(super) fn since(name: &str, time: String) -> Self {
        Self { name: name.to_owned(), request_id: None, limit: LINES_MAX, since: Some(time) }
    }

    /// Prints the lines that are new.
    pub(super) async fn print(
        &mut self,
        client: &ClusterClient,
        output: CommandOutput,
    ) -> anyhow::Result<()> {
        let call = ApiRequest::get(format!("{}/logs", path(&self.name)))
            .query("limit", self.limit.to_string());
        let call = call.maybe_query("request_id", self.request_id.as_deref());
        let lines: Value =
            client.send(&call.maybe_query("since", self.since.as_deref())).await?.json()?;
        for line in items(&lines, "items") {
            match output.is_json() {
                true => output.json(line)?,
                false => output.line(shown(line))?,
            }
            self.since = line["time"].as_str().map(str::to_owned);
        }
        Ok(())
    }
}

fn shown(line: &Value) -> String {
    let [time, node, text] = ["time", "node", "text"].map(|name| cell(line.get(name)));
    let mark = match line["stream"].as_str() {
        Some("stderr") => " error:",
        Some("system") => " aerodb:",
        _ => "",
    };
    format!("{time} node {node}{mark} {text}")
}
