//! `aerodb db advisors` and `aerodb db slow-queries`.

use clap::Args;
use serde::Deserialize;
use serde_json::Value;

use crate::shared::client::{ApiRequest, ConnectArgs, decode};
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::shared::units;
use crate::tools::readiness::{ReadinessReport, join_lines};

/// The flags of `aerodb db advisors`.
#[derive(Debug, Args)]
pub(crate) struct AdvisorsCommand {
    /// Report indexes that have been unused for this long [default: 168]
    #[arg(long, value_name = "HOURS")]
    unused_hours: Option<u64>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// The flags of `aerodb db slow-queries`.
#[derive(Debug, Args)]
pub(crate) struct SlowQueriesCommand {
    /// Number of queries to show
    #[arg(long, value_name = "N", default_value_t = 20)]
    limit: u64,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Deserialize)]
struct ClusterReport<T> {
    items: Vec<T>,
    unanswered: Vec<u64>,
}

#[derive(Deserialize)]
struct ListedFinding {
    kind: String,
    severity: String,
    object: String,
    detail: String,
    sql: Option<String>,
}

#[derive(Deserialize)]
struct ListedQuery {
    statement: Option<String>,
    collection: String,
    filter: Value,
    order: String,
    plan: String,
    calls: u64,
    total_ms: f64,
    examined: u64,
    missing_index: Option<Vec<String>>,
    index_sql: Option<String>,
}

pub(super) async fn list_findings(
    command: AdvisorsCommand,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let hours = command.unused_hours.map(|hours| hours.to_string());
    let request = ApiRequest::get("/admin/advisors").maybe_query("unused_hours", hours);
    let report: Value = command.connect.client()?.send(&request).await?.json()?;
    output.try_result(&report, || {
        let findings = render_report(&report, render_finding, "no problems found")?;
        let readiness: ReadinessReport = decode(&report)?;
        Ok(format!("{findings}\n\n{}", readiness.render()))
    })
}

pub(super) async fn list_slow_queries(
    command: SlowQueriesCommand,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let request = ApiRequest::get("/admin/slow-queries").query("limit", command.limit.to_string());
    let report: Value = command.connect.client()?.send(&request).await?.json()?;
    output.try_result(&report, || render_report(&report, render_query, "no slow queries"))
}

fn render_report<T: serde::de::DeserializeOwned>(
    report: &Value,
    render_item: fn(T) -> String,
    if_empty: &str,
) -> Result<String, UserError> {
    let report: ClusterReport<T> = decode(report)?;
    let mut sections: Vec<String> = report.items.into_iter().map(render_item).collect();
    if sections.is_empty() {
        sections.push(if_empty.to_owned());
    }
    for node in report.unanswered {
        sections.push(format!("node {node} did not respond, so this report is incomplete"));
    }
    Ok(sections.join("\n\n"))
}

fn render_finding(finding: ListedFinding) -> String {
    let ListedFinding { kind, severity, object, detail, sql } = finding;
    let fix = sql.map(|sql| format!("\n{sql}")).unwrap_or_default();
    format!("{severity} ({kind}): {}\n{}{fix}", join_lines(&object), join_lines(&detail))
}

fn render_query(query: ListedQuery) -> String {
    let ListedQuery { collection, filter, order, plan, total_ms, .. } = query;
    let shape = query.statement.unwrap_or_else(|| format!("{collection} {filter} {order}"));
    let (calls, rows) = (units::plural(query.calls, "call"), units::plural(query.examined, "row"));
    let index = query.index_sql.or(query.missing_index.map(|it| join_lines(&it.join(", "))));
    let index = index.map(|index| format!("\n  suggested index: {index}")).unwrap_or_default();
    format!(
        "{}\n  {total_ms} ms in {calls}, {rows} read\n  plan: {plan}{index}",
        join_lines(&shape)
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_report_shows_fixes_and_missing_nodes() {
        let finding = json!({
            "kind": "unused_index", "severity": "info", "object": "a\nb", "detail": "Unused.",
            "sql": "drop index a;",
        });
        let report = json!({ "items": [finding], "unanswered": [3] });
        let expected = "info (unused_index): a b\nUnused.\ndrop index a;\n\n\
                        node 3 did not respond, so this report is incomplete";
        assert_eq!(render_report(&report, render_finding, "").unwrap(), expected);
    }
}
