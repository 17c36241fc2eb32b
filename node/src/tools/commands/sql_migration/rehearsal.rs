//! `aerodb migration up --rehearse`: applies the pending files to a fork, and reports the effect.

use std::collections::BTreeMap;
use std::time::Instant;

use aerodb_api::responses::SnapshotDifferences;
use serde::Serialize;
use serde_json::{Value, json};

use super::project::MigrationProject;
use super::session::MigrationSession;
use super::{CHECK_TIME, RunOptions, list_pending};
use crate::shared::client::{ApiRequest, ClusterClient, segment};
use crate::shared::exit::UserError;
use crate::shared::output::{Align, TextTable};
use crate::shared::units;
use crate::tools::admin_requests::read_json;
use crate::tools::commands::items;
use crate::tools::fork::{ForkPorts, TemporaryFork, until_stopped};

/// What the files did to one table. A renamed table counts as dropped and created.
#[derive(Serialize)]
struct TableChange {
    table: String,
    /// `created`, `dropped` or `kept`.
    state: &'static str,
    inserted: u64,
    updated: u64,
    deleted: u64,
}

/// `source` is only read.
pub(super) async fn rehearse(
    project: MigrationProject,
    source: &MigrationSession<'_>,
    include_all: bool,
) -> anyhow::Result<()> {
    let output = source.output;
    if list_pending(source, &project.files, include_all).await?.is_empty() {
        let result = json!({ "rehearsed": [], "seconds": 0, "tables": [] });
        return Ok(output.result(&result, || "no pending migrations".to_owned())?);
    }
    let rehearsal = until_stopped(async {
        output.hint("copying the cluster; everything below happens on the copy");
        let fork = TemporaryFork::start(source.client, ForkPorts::Http, output).await?;
        let client = fork.client(CHECK_TIME)?;
        let session = MigrationSession { client: &client, output };
        let (snapshot, started) = (session.take_run_snapshot().await?, Instant::now());
        let applied =
            project.apply(&session, RunOptions { include_all, ..RunOptions::default() }).await;
        let seconds = started.elapsed().as_secs_f64();
        let versions = applied.map_err(|error| describe_failure(&error, seconds))?;
        Ok((versions, seconds, compare_tables(&client, &snapshot).await?))
    });
    let (versions, seconds, tables) = rehearsal.await?.ok_or_else(|| {
        UserError::failed("the rehearsal was interrupted; the cluster is unchanged")
    })?;
    let result = json!({ "rehearsed": versions, "seconds": seconds, "tables": tables });
    Ok(output.result(&result, || {
        format!(
            "{}\nrehearsed {} in {}; the cluster is unchanged",
            render_changes(&tables),
            versions.join(", "),
            units::millis(seconds * 1e3)
        )
    })?)
}

/// The advice in the error is about the fork, and `revert` or `resume` would go to the cluster.
fn describe_failure(error: &anyhow::Error, seconds: f64) -> UserError {
    let text = format!("{error:#}");
    let lines: Vec<&str> = text.lines().filter(|it| !it.trim_start().starts_with("do: ")).collect();
    let duration = units::millis(seconds * 1e3);
    UserError::failed(format!("the rehearsal failed after {duration}: {}", lines.join("\n")))
        .remedy("correct the file or the rows, and rehearse again; the cluster is unchanged")
}

/// The tables whose rows or existence differ from `snapshot`.
async fn compare_tables(
    client: &ClusterClient,
    snapshot: &str,
) -> anyhow::Result<Vec<TableChange>> {
    let path = format!("/admin/snapshots/{}/differences", segment(snapshot));
    let differences: SnapshotDifferences = client.send(&ApiRequest::get(path)).await?.json()?;
    let mut tables = BTreeMap::new();
    for collection in items(&read_json(client, "/admin/collections").await?, "collections") {
        let table = collection["name"].as_str().unwrap_or_default().to_owned();
        if differences.collections.iter().any(|it| it.name == table) {
            continue;
        }
        let count = ApiRequest::get(format!("/api/{}", segment(&table)));
        let count = count.query("count", "exact").query("limit", "1");
        let page: Value = client.send(&count).await?.json()?;
        let inserted = page["count"].as_u64().unwrap_or_default();
        let change = TableChange { table, state: "created", inserted, updated: 0, deleted: 0 };
        tables.insert(change.table.clone(), change);
    }
    for found in differences.collections {
        let (inserted, updated, deleted) = (found.added, found.changed, found.deleted);
        let state = if found.exists { "kept" } else { "dropped" };
        let change = TableChange { table: found.name, state, inserted, updated, deleted };
        tables.insert(change.table.clone(), change);
    }
    tables.retain(|_, it| it.state != "kept" || it.inserted + it.updated + it.deleted > 0);
    Ok(tables.into_values().collect())
}

fn render_changes(tables: &[TableChange]) -> String {
    if tables.is_empty() {
        return "no rows changed".to_owned();
    }
    let counts = ["inserted", "updated", "deleted"].map(|title| (title, Align::Right));
    let [inserted, updated, deleted] = counts;
    let mut rendered = TextTable::new([
        ("table", Align::Left),
        ("state", Align::Left),
        inserted,
        updated,
        deleted,
    ]);
    for it in tables {
        let [inserted, updated, deleted] = [it.inserted, it.updated, it.deleted].map(units::count);
        rendered.row([it.table.clone(), it.state.to_owned(), inserted, updated, deleted]);
    }
    rendered.to_string()
}
