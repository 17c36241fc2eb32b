//! Rolling upgrades from the last release to the current build under write load, and restores of
//! its backups.

mod access_rules;
mod migrations;
mod partitions;
mod stored_data;
mod table_entries;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::ensure;
use cluster_tests::users::{UserFailureKind, UserLoad};
use cluster_tests::workload::{BackgroundLoad, Options as Work};
use cluster_tests::{Cluster, NodeId, Options, binary, skip_test};
use serde_json::json;
use tokio_postgres::error::SqlState;

use crate::backup_target::restore;
use crate::backups::client_command;

/// The path of the binary of 0.4.0.
const RELEASED: &str = "AERODB_RELEASED_BIN";
const SOON: Duration = Duration::from_secs(30);

/// The number of writes to wait for after each stage of the upgrade. It is enough for every mix of
/// versions to decide, replicate and apply some.
const WRITES: usize = 200;

/// The kinds of request failure that clients may see during a rolling upgrade.
const ALLOWED_ERROR_CODES: [&str; 8] = [
    "connect",
    "broken",
    "starting",
    "shutting_down",
    "no_leader",
    "quorum_lost",
    "deadline_exceeded",
    "outcome_unknown",
];

struct RollingUpgradeTest {
    cluster: Cluster,
    load: BackgroundLoad,
    /// Simulated users of a sample app.
    users: Option<UserLoad>,
}

impl RollingUpgradeTest {
    /// Stops a node gracefully, restarts it with the binary at `path`, and waits for more writes.
    async fn replace(&self, id: NodeId, path: &Path) {
        let node = self.cluster.node(id);
        let ended = node.terminate(SOON).await.unwrap();
        assert!(ended.success(), "node {id} ended with {ended}");
        node.set_binary(path);
        node.start().unwrap();
        self.cluster.wait_ready(SOON).await.unwrap();
        self.wait_for_writes().await;
    }

    /// Makes node `id` the leader, and waits for more writes.
    async fn lead(&self, id: NodeId) {
        self.cluster.promote(id, SOON).await.unwrap();
        self.wait_for_writes().await;
    }

    /// Waits until the background load has made progress, and checks that no node has crashed.
    async fn wait_for_writes(&self) {
        self.load.wait_progress(WRITES, SOON).await.unwrap();
        if let Some(users) = &self.users {
            users.wait_for_round().await.unwrap();
        }
        self.cluster.check_alive().unwrap();
    }
}

/// Waits until every node reports the highest feature level that its binary supports.
async fn wait_for_current_level(cluster: &Cluster) {
    let finished = || async {
        for id in cluster.ids() {
            let status = cluster.status(id).await?;
            let supported = &status["nodes"][0]["feature_level"];
            ensure!(
                status["feature_level"] == *supported && supported.is_u64(),
                "node {id}: {status}"
            );
        }
        Ok(())
    };
    cluster.wait_until(SOON, "the feature level to rise", finished).await.unwrap();
}

/// Starts three nodes of the release, which begin at a lower feature level if one of them is late.
async fn start_release(release: &Path, options: Options) -> Cluster {
    let cluster = Cluster::start_binary(release, 3, options).await.unwrap();
    wait_for_current_level(&cluster).await;
    cluster
}

/// Returns the released binary, or reports the test as skipped.
fn find_release() -> Option<PathBuf> {
    let path = std::env::var_os(RELEASED).filter(|path| !path.is_empty());
    if path.is_none() {
        skip_test(&format!("{RELEASED} names no released binary to upgrade from"));
    }
    path.map(PathBuf::from)
}

async fn upgrade_node(cluster: &Cluster, id: NodeId) -> anyhow::Result<()> {
    let node = cluster.node(id);
    node.terminate(SOON).await?;
    node.set_binary(&binary()?);
    node.start()?;
    cluster.wait_ready(SOON).await?;
    Ok(())
}

/// Each node is replaced during a transaction that is larger than a log entry.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_upgrade_keeps_large_transactions_atomic() -> anyhow::Result<()> {
    const ROWS: i64 = 80;
    const BODY: &str = "repeat(md5(n::text), 2048)";
    let Some(release) = find_release() else { return Ok(()) };
    let options = Options { postgres: true, ..Options::unproxied() };
    let cluster = start_release(&release, options).await;
    let login = cluster.create_login("app", "service").await?;
    cluster.define_sql("create table pages (batch int, n int, body text)").await?;
    let mut outcomes = Vec::new();
    // `relay` is the node to which the client connects. The first transaction loses its leader, the
    // second has an older relay and a newer leader, and the third commits at a higher feature level
    // than it began with.
    for (replaced, relay) in [(1, 2), (2, 3), (3, 2)] {
        cluster.promote(1, SOON).await?;
        let leader = cluster.wait_leader(SOON).await?;
        let owner = login.connect(cluster.node(relay)).await?;
        let load = format!(
            "begin; insert into pages
             select {replaced}, n, {BODY} from generate_series(1, {ROWS}) n"
        );
        owner.batch_execute(&load).await?;
        upgrade_node(&cluster, replaced).await?;
        if replaced == 3 {
            wait_for_current_level(&cluster).await;
        }
        let outcome = owner.batch_execute("commit").await;
        let has_same_leader = cluster.wait_leader(SOON).await? == leader;
        ensure!(outcome.is_ok() || !has_same_leader, "batch {replaced}: {outcome:?}");
        outcomes.push((replaced, outcome));
    }
    cluster.wait_converged(SOON).await?;
    let reader = login.connect(cluster.node(3)).await?;
    for (batch, outcome) in outcomes {
        let query = format!("select count(*) from pages where batch = {batch} and body = {BODY}");
        let count: i64 = reader.query_one(&query, &[]).await?.get(0);
        let allowed: &[i64] = match &outcome {
            Ok(()) => &[ROWS],
            Err(error) if error.code() == Some(&SqlState::T_R_SERIALIZATION_FAILURE) => &[0],
            Err(_) => &[0, ROWS],
        };
        ensure!(allowed.contains(&count), "batch {batch} has {count} rows after {outcome:?}");
    }
    Ok(())
}

/// Creates a backup with the released binary, and checks that the current build restores it.
async fn restore_backup_of(released: &Path, cluster: &Cluster) {
    let client = cluster.client(1);
    client.post("/admin/collections", &json!({"name": "kept"})).await.unwrap().ok().unwrap();
    client.put("/api/kept/a", &json!({"n": 7})).await.unwrap().ok().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("released.aero");
    let file = file.to_str().unwrap();
    let made = client_command(released, cluster, &["backup", "create", file]).output().await;
    let made = made.unwrap();
    assert!(made.status.success(), "{made:?}");
    let other = Cluster::start(1, Options::unproxied()).await.unwrap();
    restore(cluster, &other, &[file]).await;
    let kept = other.client(1).get("/api/kept/a").await.unwrap().ok().unwrap();
    assert_eq!(kept.body["n"], 7);
}

const OLDER_TABLE: &str = "
    create table drafts (id text primary key, hidden_at timestamptz, title text unique);
    alter table drafts enable row level security;
    create policy visible on drafts for select using (hidden_at isnull);
    insert into drafts values ('shown', null, 'a'), ('hidden', now(), 'b')";

/// The policy of [`OLDER_TABLE`] is in force, and only SQL can drop it.
async fn check_sql_owns_its_policy(cluster: &Cluster) {
    let anonymous = cluster.client(2).with_token(None);
    let rows = anonymous.get("/rest/v1/drafts?select=id").await.unwrap();
    assert_eq!(rows.body, json!([{ "id": "shown" }]));
    let refused = cluster.client(2).delete("/admin/collections/drafts/policies/visible").await;
    assert_eq!(refused.unwrap().code(), Some("defined_in_sql"));
    cluster.define_sql("drop policy visible on drafts").await.unwrap();
    let rows = anonymous.get("/rest/v1/drafts?select=id").await.unwrap();
    assert_eq!(rows.body, json!([]));
}

/// Upgrades three nodes under write load, including one temporary downgrade. It then checks the
/// stored data, the SQL definitions and the errors that clients have seen.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_upgrade_loses_nothing_and_can_be_rolled_back() {
    let Some(released) = &find_release() else { return };
    let current = binary().unwrap();
    let cluster = start_release(released, Options::unproxied()).await;
    restore_backup_of(released, &cluster).await;
    cluster.define_sql(OLDER_TABLE).await.unwrap();
    let users = Some(UserLoad::start(&cluster, cluster.install_user_app(3).await.unwrap()));
    let load =
        BackgroundLoad::start(&cluster, Work { clients: 6, ..Work::default() }).await.unwrap();
    let upgrade = RollingUpgradeTest { cluster, load, users };
    upgrade.wait_for_writes().await;

    upgrade.replace(1, &current).await;
    // The two older nodes must be able to apply everything that the upgraded leader logs.
    upgrade.lead(1).await;
    upgrade.replace(2, &current).await;
    // A majority now runs the current build, but a downgrade must still be possible.
    upgrade.replace(2, released).await;
    upgrade.replace(2, &current).await;
    upgrade.replace(3, &current).await;
    wait_for_current_level(&upgrade.cluster).await;
    upgrade.lead(3).await;
    check_sql_owns_its_policy(&upgrade.cluster).await;

    let RollingUpgradeTest { cluster, load, users } = upgrade;
    if let Some(users) = users {
        let finished =
            users.finish(|failed| matches!(failed.failure.kind, UserFailureKind::NodeAway));
        finished.await.unwrap();
    }
    let report = load.stop().await;
    let verified = report.verify(&cluster, SOON).await;
    eprintln!("verified: {verified:?}");
    report.assert_only_failures(&ALLOWED_ERROR_CODES);
    assert!(
        report.unresolved.is_empty(),
        "every write had its answer in the end: {:?}",
        report.unresolved
    );
}
