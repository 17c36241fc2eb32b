//! `aerodb audit list | verify`.

use std::collections::HashMap;

use clap::{Args, Subcommand};
use serde::Deserialize;
use serde_json::{Value, json};

use super::items;
use crate::shared::client::{ApiRequest, ConnectArgs};
use crate::shared::exit::UserError;
use crate::shared::output::{Align, CommandOutput, TextTable, cell};

/// Ids of keys are digests in hexadecimal.
const KEY_ID_CHARS: usize = 64;
const KEY_ID_CHARS_SHOWN: usize = 12;

/// Commands for the audit log.
#[derive(Debug, Subcommand)]
pub(crate) enum AuditCommand {
    /// List audit log entries, newest first
    List(AuditListCommand),
    /// Verify that no audit log entry has been modified or removed
    Verify {
        #[command(flatten)]
        connect: ConnectArgs,
    },
}

/// The entries to show.
#[derive(Debug, Args)]
pub(crate) struct AuditListCommand {
    /// Filter by action, such as sign_in or policy_changed
    #[arg(long, value_name = "NAME")]
    action: Option<String>,
    /// Filter by actor: `user` followed by a user ID, or an API key ID
    #[arg(long, value_name = "ID")]
    actor: Option<String>,
    /// Filter by the ID or name of the affected user, key or collection
    #[arg(long, value_name = "ID")]
    target: Option<String>,
    /// Show entries at or after this time, such as 2026-12-20T12:00:00Z
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Show entries before this time
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// Maximum number of entries to show; the most recent entries are selected
    #[arg(long, default_value_t = 50, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1_000))]
    limit: u64,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Does what was asked.
pub(crate) async fn run(command: AuditCommand, output: CommandOutput) -> anyhow::Result<()> {
    match command {
        AuditCommand::List(command) => list(command, output).await,
        AuditCommand::Verify { connect } => verify(&connect, output).await,
    }
}

async fn list(command: AuditListCommand, output: CommandOutput) -> anyhow::Result<()> {
    let request = ApiRequest::get("/admin/audit")
        .query("limit", command.limit.to_string())
        .maybe_query("action", command.action)
        .maybe_query("actor", command.actor)
        .maybe_query("target", command.target)
        .maybe_query("since", command.since)
        .maybe_query("until", command.until);
    let client = command.connect.client()?;
    let page: Value = client.send(&request).await?.json()?;
    let keys = match output.is_json() {
        true => Value::Null,
        // Who may read the audit log may not read the keys: their ids are shown then.
        false => match client.send(&ApiRequest::get("/admin/api-keys")).await {
            Ok(answer) => answer.json().unwrap_or_default(),
            Err(_) => Value::Null,
        },
    };
    let names = key_names(items(&keys, "items"));
    Ok(output.result(&page, || table(items(&page, "items"), &names).to_string())?)
}

/// The names of keys by their ids.
fn key_names(keys: &[Value]) -> HashMap<&str, &str> {
    let named = keys.iter().filter_map(|key| Some((key["id"].as_str()?, key["name"].as_str()?)));
    named.filter(|(_, name)| !name.is_empty()).collect()
}

/// A caller or a target, a key by its name. Of a key without one, such as one that was revoked, the
/// begin of the id is shown.
fn party(id: Option<&Value>, names: &HashMap<&str, &str>) -> String {
    let id = cell(id);
    let is_key = id.len() == KEY_ID_CHARS && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    match names.get(id.as_str()) {
        Some(name) => format!("key {name}"),
        None if is_key => format!("key {}…", &id[..KEY_ID_CHARS_SHOWN]),
        None => id,
    }
}

fn table(entries: &[Value], keys: &HashMap<&str, &str>) -> TextTable {
    let names = ["time", "action", "by", "on", "details"];
    let mut table = TextTable::new(
        names.map(|name| (name, if name == "details" { Align::Whole } else { Align::Left })),
    );
    for entry in entries {
        table.row([
            cell(entry.get("time")),
            cell(entry.get("action")),
            party(entry.get("actor"), keys),
            party(entry.get("target"), keys),
            cell(entry.get("detail")),
        ]);
    }
    table
}

/// A part of the log.
#[derive(Deserialize)]
struct VerifiedPart {
    entries: u64,
    last: Option<u64>,
    hash: Option<String>,
    next: Option<u64>,
    fault: Option<ReportedFault>,
}

#[derive(Deserialize)]
struct ReportedFault {
    sequence: u64,
    reason: String,
}

async fn verify(connect: &ConnectArgs, output: CommandOutput) -> anyhow::Result<()> {
    let client = connect.client()?;
    let (mut entries, mut after) = (0, None::<u64>);
    loop {
        let request = ApiRequest::get("/admin/audit/verify")
            .maybe_query("after", after.map(|sequence| sequence.to_string()));
        let part: VerifiedPart = client.send(&request).await?.json()?;
        entries += part.entries;
        if let Some(ReportedFault { sequence, reason }) = part.fault {
            return Err(UserError::failed(format!(
                "audit log entry {sequence} failed verification"
            ))
            .why(reason)
            .remedy(format!(
                "compare the entries around `sequence` {sequence} with a backup; the \
                     {entries} entries before it are intact"
            ))
            .into());
        }
        after = part.next;
        if after.is_some() {
            continue;
        }
        let result = json!({ "entries": entries, "last": part.last, "hash": part.hash });
        return Ok(output.result(&result, || match (part.last, &part.hash) {
            (Some(last), Some(hash)) => format!(
                "verified {entries} entries\nentry {last} has the hash {hash}: store it outside \
                 the cluster to detect later tampering"
            ),
            _ => "the audit log has no entries yet".to_owned(),
        })?);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audit_entries_name_keys() {
        let (known, revoked) = ("a1".repeat(32), "b2".repeat(32));
        let keys = [json!({"id": known, "name": "deploy"})];
        let entry = |actor: &str, target: &str| json!({"time": "t", "action": "x", "actor": actor, "target": target});
        let entries = [entry(&known, "notes"), entry("user ada", &revoked)];
        let expected = "\
TIME  ACTION  BY          ON                 DETAILS
t     x       key deploy  notes
t     x       user ada    key b2b2b2b2b2b2…";
        assert_eq!(table(&entries, &key_names(&keys)).to_string(), expected);
    }
}
