//! The tools of `--allow-writes`, and the snapshots that precede their changes.

use std::time::Duration;

use anyhow::Context;
use jiff::Timestamp;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::output::ToolOutput;
use super::tool::{McpTool, fetch_text};
use crate::shared::client::{ApiRequest, ClusterClient, segment};
use crate::tools::commands::sql_migration::CheckedMigration;

const SNAPSHOTS: &str = "/admin/snapshots";
/// Identifies the snapshots that this command may delete.
const SNAPSHOT_PREFIX: &str = "before-mcp-";
const SNAPSHOT_RETENTION: Duration = Duration::from_secs(24 * 60 * 60);
/// The snapshots that are retained, of the 100 that a cluster can have.
const SNAPSHOTS_MAX: usize = 30;
/// The oldest snapshots are never deleted early, so that many writes cannot displace the state from
/// before them.
const OLDEST_SNAPSHOTS_KEPT: usize = 10;

#[derive(Deserialize)]
struct SnapshotList {
    /// Newest first.
    items: Vec<ListedSnapshot>,
}

#[derive(Deserialize)]
struct ListedSnapshot {
    name: String,
}

/// The snapshots to delete after a new one was taken. `names` is sorted newest first.
fn select_surplus(mut names: Vec<String>) -> Vec<String> {
    names.retain(|name| name.starts_with(SNAPSHOT_PREFIX));
    names.truncate(names.len().saturating_sub(OLDEST_SNAPSHOTS_KEPT));
    names.into_iter().skip(SNAPSHOTS_MAX - OLDEST_SNAPSHOTS_KEPT).collect()
}

/// Takes a snapshot of all collections and files, and returns its name.
async fn take_snapshot(client: &ClusterClient) -> anyhow::Result<String> {
    let name = format!("{SNAPSHOT_PREFIX}{:08x}", rand::random::<u32>());
    let until = Timestamp::now().checked_add(SNAPSHOT_RETENTION)?;
    let body = json!({ "name": name, "until": format!("{until:.0}") });
    let request = ApiRequest::post(SNAPSHOTS).json(&body)?;
    client.send(&request).await.context("nothing was changed, because the snapshot failed")?;
    if let Err(error) = delete_surplus_snapshots(client).await {
        tracing::warn!(%error, "cannot delete earlier snapshots");
    }
    Ok(name)
}

async fn delete_surplus_snapshots(client: &ClusterClient) -> anyhow::Result<()> {
    let list: SnapshotList = client.send(&ApiRequest::get(SNAPSHOTS)).await?.json()?;
    let surplus = select_surplus(list.items.into_iter().map(|item| item.name).collect());
    for name in surplus {
        let request = ApiRequest::delete(format!("{SNAPSHOTS}/{}", segment(&name)));
        client.send(&request).await?;
    }
    Ok(())
}

fn describe_failure(snapshot: &str) -> String {
    format!("the call failed, and the snapshot {snapshot} has the data from before it")
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ExecuteSql {
    /// Statements separated by semicolons. Consecutive data statements are one transaction.
    sql: String,
}

impl McpTool for ExecuteSql {
    const NAME: &'static str = "execute_sql";
    const DESCRIPTION: &'static str = "Takes a snapshot, then runs SQL that changes data, \
        bypassing row-level security. Use apply_migration to change the schema.";
    const WRITES: bool = true;

    async fn run(self, client: &ClusterClient) -> anyhow::Result<ToolOutput> {
        // A script that does not parse needs no snapshot.
        let check = json!({ "sql": self.sql, "dry_run": true });
        fetch_text(client, ApiRequest::read_with_body("/admin/sql").json(&check)?).await?;
        let snapshot = take_snapshot(client).await?;
        let request = ApiRequest::post("/admin/sql").json(&json!({ "sql": self.sql }))?;
        let response = fetch_text(client, request).await.context(describe_failure(&snapshot))?;
        Ok(ToolOutput::Untrusted(format!(r#"{{"snapshot":"{snapshot}","response":{response}}}"#)))
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ApplyMigration {
    /// A name of letters, digits and underscores, such as `create_orders`.
    name: String,
    /// Definitions and data statements, separated by semicolons.
    sql: String,
    /// The digits that start the file's name, if the file exists already. Defaults to the current
    /// time. A version is applied only once.
    version: Option<String>,
    /// Check the migration without changing anything.
    #[serde(default)]
    dry_run: bool,
}

impl McpTool for ApplyMigration {
    const NAME: &'static str = "apply_migration";
    const DESCRIPTION: &'static str = "Checks a SQL migration, takes a snapshot, applies it and \
        records it. Afterward, save exactly the same SQL in the project's migrations directory \
        (usually supabase/migrations) under the returned file name. Enable row-level security on \
        each new table, and grant it to the roles that need it: anon or authenticated.";
    const WRITES: bool = true;

    async fn run(self, client: &ClusterClient) -> anyhow::Result<ToolOutput> {
        let migration = CheckedMigration::check(client, self.version, self.name, &self.sql).await?;
        let (state, snapshot) = if migration.is_applied {
            ("already applied", None)
        } else if self.dry_run {
            ("checked", None)
        } else {
            let snapshot = take_snapshot(client).await?;
            migration.apply(client).await.context(describe_failure(&snapshot))?;
            ("applied", Some(snapshot))
        };
        let result = json!({
            "state": state,
            "file": migration.file_name(),
            "snapshot": snapshot,
            "notices": migration.notices,
        });
        Ok(ToolOutput::Untrusted(result.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mcp_keeps_its_oldest_and_newest_snapshots_and_all_others() {
        let name = |number: usize| format!("{SNAPSHOT_PREFIX}{number}");
        let list = |count: usize| -> Vec<String> {
            (1..=count).rev().flat_map(|number| [name(number), format!("own-{number}")]).collect()
        };
        for count in [0, 1, SNAPSHOTS_MAX] {
            assert!(select_surplus(list(count)).is_empty(), "{count}");
        }
        assert_eq!(select_surplus(list(SNAPSHOTS_MAX + 2)), [name(12), name(11)]);
    }
}
