//! Tools that read logs, slow queries and advisor findings.

use schemars::JsonSchema;
use serde::Deserialize;

use super::output::ToolOutput;
use super::tool::{McpTool, fetch_text};
use crate::shared::client::{ApiRequest, ClusterClient};

/// The entries in a result, unless the call sets a limit.
const ENTRIES_DEFAULT: u64 = 30;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ReadLogs {
    /// The minimum level: `debug`, `info`, `warn` or `error`.
    level: Option<String>,
    /// `request` for failed and slow requests, `function` for function output, or an event's name.
    name: Option<String>,
    /// An HTTP status such as `404`, or a class such as `5xx`.
    status: Option<String>,
    /// The `X-Request-Id` of a response.
    request_id: Option<String>,
    /// Text that the entries contain.
    text: Option<String>,
    /// The start of the time range, in RFC 3339 format.
    since: Option<String>,
    /// The end of the time range, in RFC 3339 format.
    until: Option<String>,
    /// The page size. Defaults to 30.
    limit: Option<u64>,
    /// The `next_cursor` of the previous page.
    cursor: Option<String>,
}

impl McpTool for ReadLogs {
    const NAME: &'static str = "read_logs";
    const DESCRIPTION: &'static str = "Searches the logs of all nodes, newest first: failed and \
        slow requests, function output and cluster events.";

    async fn run(self, client: &ClusterClient) -> anyhow::Result<ToolOutput> {
        let request = ApiRequest::get("/admin/logs")
            .query("limit", self.limit.unwrap_or(ENTRIES_DEFAULT).to_string())
            .maybe_query("level", self.level)
            .maybe_query("name", self.name)
            .maybe_query("status", self.status)
            .maybe_query("request_id", self.request_id)
            .maybe_query("text", self.text)
            .maybe_query("since", self.since)
            .maybe_query("until", self.until)
            .maybe_query("cursor", self.cursor);
        Ok(ToolOutput::Untrusted(fetch_text(client, request).await?))
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListSlowQueries {
    /// The number of queries. Defaults to 30.
    limit: Option<u64>,
}

impl McpTool for ListSlowQueries {
    const NAME: &'static str = "list_slow_queries";
    const DESCRIPTION: &'static str = "Lists the queries, SQL statements, functions and triggers \
        that took the most time in total, with their plans and suggested indexes.";

    async fn run(self, client: &ClusterClient) -> anyhow::Result<ToolOutput> {
        let limit = self.limit.unwrap_or(ENTRIES_DEFAULT).to_string();
        let request = ApiRequest::get("/admin/slow-queries").query("limit", limit);
        Ok(ToolOutput::Untrusted(fetch_text(client, request).await?))
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListAdvisorFindings {
    /// How many hours an index must have been unused to be listed. Defaults to 168.
    unused_hours: Option<u64>,
}

impl McpTool for ListAdvisorFindings {
    const NAME: &'static str = "list_advisor_findings";
    const DESCRIPTION: &'static str = "Lists problems with the SQL that fixes them: tables without \
        row-level security, definer functions open to anonymous callers, missing and unused \
        indexes, and queries that are approaching a limit.";

    async fn run(self, client: &ClusterClient) -> anyhow::Result<ToolOutput> {
        let hours = self.unused_hours.map(|hours| hours.to_string());
        let request = ApiRequest::get("/admin/advisors").maybe_query("unused_hours", hours);
        Ok(ToolOutput::Untrusted(fetch_text(client, request).await?))
    }
}
