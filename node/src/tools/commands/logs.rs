//! `aerodb logs`: failed and slow requests, log lines and events of all nodes.

use std::collections::BTreeSet;

use aerodb_api::telemetry::records::{RecordLine, RecordTime};
use clap::Args;
use serde::Deserialize;
use serde_json::Value;

use crate::shared::client::{ApiRequest, ClusterClient, ConnectArgs};
use crate::shared::output::CommandOutput;
use crate::shared::units;

/// Records that were printed and are known again, when another node repeats them.
const KNOWN_MAX: usize = 10_000;
/// Records of a node may arrive so much later than those of another.
const OVERLAP_SECONDS: u64 = 5;
/// Records in one answer.
const PAGE: u64 = 1_000;

/// The records to show.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  aerodb logs --level error --since 1h
  aerodb logs --name request --status 5xx --follow
  aerodb logs --request-id 019b2f6e-…        all entries for one request (`x-request-id`)")]
pub(crate) struct LogsCommand {
    /// Show only entries that contain this text
    text: Option<String>,
    /// Stream new entries until Ctrl-C
    #[arg(long, short)]
    follow: bool,
    /// Minimum level: debug, info, warn or error
    #[arg(long, value_name = "LEVEL")]
    level: Option<String>,
    /// Filter by name: request, function, an event such as leader_elected, or a module such as
    /// aerodb_raft
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Filter by node ID
    #[arg(long, value_name = "ID")]
    node: Option<u64>,
    /// Filter by request ID (the `x-request-id` response header)
    #[arg(long, value_name = "ID")]
    request_id: Option<String>,
    /// Filter by caller: `user` followed by a user ID, or an API key ID
    #[arg(long, value_name = "ID")]
    caller: Option<String>,
    /// Filter by HTTP status, such as 404 or 5xx
    #[arg(long, value_name = "STATUS")]
    status: Option<String>,
    /// Show entries at or after this time: a relative duration such as 15m or 2h, or an RFC 3339
    /// timestamp
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<RecordTime>,
    /// Show entries before this time
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    until: Option<RecordTime>,
    /// Maximum number of entries to show; the most recent entries are selected
    #[arg(long, default_value_t = 100, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: u64,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// `15m` before now, or a time.
fn parse_time(text: &str) -> Result<RecordTime, String> {
    if let Ok(time) = text.parse() {
        return Ok(time);
    }
    let before = units::parse_duration(text).map_err(|_| {
        "expected a duration such as 15m, or a timestamp such as 2026-12-20T12:00:00Z".to_owned()
    })?;
    Ok(RecordTime::now().seconds_before(before.as_secs()))
}

#[derive(Deserialize)]
struct LogPage {
    items: Vec<RecordLine>,
    next_cursor: Option<String>,
    unanswered: Vec<u64>,
}

/// Prints the records, the oldest first.
pub(crate) async fn run(command: LogsCommand, output: CommandOutput) -> anyhow::Result<()> {
    let client = command.connect.client()?;
    let mut unanswered = Vec::new();
    let last = newest(&command, &client, output, &mut unanswered).await?;
    print(&last, output)?;
    match command.follow {
        true => follow(&command, &client, output, &last).await,
        false => Ok(()),
    }
}

/// Prints records as they come, until Ctrl-C. When a node ends, another one is asked.
async fn follow(
    command: &LogsCommand,
    client: &ClusterClient,
    output: CommandOutput,
    printed: &[RecordLine],
) -> anyhow::Result<()> {
    let place = |record: &RecordLine| (record.time, record.node);
    let mut known: BTreeSet<_> = printed.iter().map(place).collect();
    let mut since = printed.last().map_or_else(RecordTime::now, |record| record.time.next());
    loop {
        let request = ApiRequest::get("/admin/logs/stream").query("since", since.to_string());
        let mut answer = client.open(&command.conditions(request, PAGE), None).await?;
        let mut rest = Vec::new();
        while let Ok(Some(part)) = client.read_chunk(&mut answer).await {
            rest.extend_from_slice(&part);
            while let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = rest.drain(..=end).collect();
                match line.strip_prefix(b"data: ").map(serde_json::from_slice) {
                    Some(Ok(StreamedData::Record(record))) if known.insert(place(&record)) => {
                        print(&[*record], output)?;
                    }
                    Some(Ok(StreamedData::Nodes { unanswered })) => tell(&unanswered, output),
                    _ => {}
                }
            }
            while known.len() > KNOWN_MAX {
                known.pop_first();
            }
        }
        // What the others wrote meanwhile may be a little older than what was printed last.
        let last = known.last().map_or(since, |(time, _)| *time);
        since = last.seconds_before(OVERLAP_SECONDS).max(since);
    }
}

/// What an event of the stream holds.
#[derive(Deserialize)]
#[serde(untagged)]
enum StreamedData {
    Record(Box<RecordLine>),
    Nodes { unanswered: Vec<u64> },
}

impl LogsCommand {
    /// `request` with the conditions of this command.
    fn conditions(&self, request: ApiRequest, limit: u64) -> ApiRequest {
        request
            .query("limit", limit.to_string())
            .maybe_query("text", self.text.as_deref())
            .maybe_query("level", self.level.as_deref())
            .maybe_query("name", self.name.as_deref())
            .maybe_query("node", self.node.map(|node| node.to_string()))
            .maybe_query("request_id", self.request_id.as_deref())
            .maybe_query("caller", self.caller.as_deref())
            .maybe_query("status", self.status.as_deref())
    }
}

/// The newest records that the command asks for, the oldest of them first.
async fn newest(
    command: &LogsCommand,
    client: &ClusterClient,
    output: CommandOutput,
    unanswered: &mut Vec<u64>,
) -> anyhow::Result<Vec<RecordLine>> {
    let (mut found, mut cursor) = (Vec::new(), None::<String>);
    loop {
        let left = command.limit - found.len() as u64;
        let request = command
            .conditions(ApiRequest::get("/admin/logs"), left.min(PAGE))
            .maybe_query("since", command.since.map(|time| time.to_string()))
            .maybe_query("until", command.until.map(|time| time.to_string()))
            .maybe_query("cursor", cursor);
        let page: LogPage = client.send(&request).await?.json()?;
        tell_unanswered(&page, output, unanswered);
        found.extend(page.items);
        cursor = page.next_cursor;
        if cursor.is_none() || found.len() as u64 >= command.limit {
            found.reverse();
            return Ok(found);
        }
    }
}

/// Says once which nodes are missing.
fn tell_unanswered(page: &LogPage, output: CommandOutput, known: &mut Vec<u64>) {
    if page.unanswered != *known {
        tell(&page.unanswered, output);
        known.clone_from(&page.unanswered);
    }
}

fn tell(unanswered: &[u64], output: CommandOutput) {
    for node in unanswered {
        output.note(format!("node {node} is not responding; its log entries are not included"));
    }
}

fn print(records: &[RecordLine], output: CommandOutput) -> anyhow::Result<()> {
    for record in records {
        match output.is_json() {
            true => output.json(record)?,
            false => output.line(shown(record))?,
        }
    }
    Ok(())
}

/// One line: time, node, level, name, text, and what belongs to it.
fn shown(record: &RecordLine) -> String {
    let level = record.level.name();
    let mut line =
        format!("{} node {} {level:5} {}: {}", record.time, record.node, record.name, record.text);
    for (name, value) in &record.fields {
        let value = match value {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        line.push_str(&format!(" {name}={value}"));
    }
    let ids = [("request_id", &record.request_id), ("caller", &record.caller)];
    for (name, id) in ids {
        if let Some(id) = id {
            line.push_str(&format!(" {name}={id}"));
        }
    }
    // A function may print anything, and a terminal would obey.
    line.chars().map(|one| if one.is_control() { ' ' } else { one }).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_record_is_one_line() {
        let record: RecordLine = serde_json::from_value(json!({
            "time": "2026-12-21T09:41:00.000001Z", "level": "warn", "name": "request", "node": 2,
            "text": "Not\nfound", "request_id": "r-1", "fields": {"status": 404, "route": "/api"},
        }))
        .unwrap();
        let expected = "2026-12-21T09:41:00.000001Z node 2 warn  request: Not found route=/api \
                        status=404 request_id=r-1";
        assert_eq!(shown(&record), expected);
    }
}
