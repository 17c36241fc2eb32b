//! `aerodb db activity` and `aerodb db terminate`.

use clap::Args;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::shared::client::{ApiRequest, ConnectArgs, decode};
use crate::shared::exit::UserError;
use crate::shared::output::{Align, CommandOutput, TextTable};
use crate::shared::units;
use crate::tools::commands::status::now_ms;
use crate::tools::readiness::join_lines;

const CONNECTIONS: &str = "/admin/connections";

/// The flags of `aerodb db activity`.
#[derive(Debug, Args)]
pub(crate) struct ActivityCommand {
    #[command(flatten)]
    connect: ConnectArgs,
}

/// The arguments of `aerodb db terminate`.
#[derive(Debug, Args)]
pub(crate) struct TerminateCommand {
    /// Process ID, as listed by `aerodb db activity`
    pid: u32,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Deserialize)]
struct ActivityReport {
    connections: Vec<ListedConnection>,
    unreachable_nodes: Vec<u64>,
}

#[derive(Deserialize)]
struct ListedConnection {
    pid: u32,
    user: String,
    application_name: String,
    state: String,
    state_changed_ms: u64,
    rows_received: Option<u64>,
    rows_written: Option<u64>,
    blocked_by: Vec<u32>,
    query: String,
}

pub(super) async fn list_activity(
    command: ActivityCommand,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let request = ApiRequest::get(CONNECTIONS);
    let report: Value = command.connect.client()?.send(&request).await?.json()?;
    output.try_result(&report, || render_activity(&report))
}

pub(super) async fn terminate_connection(
    command: TerminateCommand,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let TerminateCommand { pid, connect } = command;
    connect.client()?.send(&ApiRequest::delete(format!("{CONNECTIONS}/{pid}"))).await?;
    let result = json!({ "pid": pid, "terminated": true });
    Ok(output.result(&result, || format!("terminated connection {pid}"))?)
}

fn render_activity(report: &Value) -> Result<String, UserError> {
    let report: ActivityReport = decode(report)?;
    let mut table = TextTable::new([
        ("pid", Align::Left),
        ("user", Align::Left),
        ("application", Align::Left),
        ("state", Align::Left),
        ("seconds", Align::Right),
        ("rows received", Align::Right),
        ("rows written", Align::Right),
        ("waits for", Align::Left),
        ("query", Align::Left),
    ]);
    for connection in report.connections {
        let blockers: Vec<String> = connection.blocked_by.iter().map(u32::to_string).collect();
        table.row([
            connection.pid.to_string(),
            connection.user,
            connection.application_name,
            connection.state,
            units::count(now_ms().saturating_sub(connection.state_changed_ms) / 1_000),
            connection.rows_received.map(units::count).unwrap_or_default(),
            connection.rows_written.map(units::count).unwrap_or_default(),
            blockers.join(", "),
            join_lines(&connection.query),
        ]);
    }
    let mut sections = vec![table.to_string()];
    for node in report.unreachable_nodes {
        sections.push(format!("node {node} did not respond, so its connections are missing"));
    }
    Ok(sections.join("\n\n"))
}
