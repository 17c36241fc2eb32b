//! Rolling upgrades from released binaries to the current build under write load, and restores of
//! their backups.

mod access_rules;
mod migrations;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::ensure;
use cluster_tests::users::{UserFailureKind, UserLoad};
use cluster_tests::workload::{BackgroundLoad, Options as Work};
use cluster_tests::{Cluster, NodeId, Options, SQL_FEATURE_LEVEL, binary, skip_test};
use serde_json::json;
use tokio::process::Command;
use tokio_postgres::error::SqlState;

use crate::backup_target::restore;
use crate::backups::client_command;

/// Lists the released binaries, oldest first, separated by `:`.
const RELEASED: &str = "AERODB_RELEASED_BIN";
/// The first release does not report its feature level.
const FIRST_RELEASED_FEATURE_LEVEL: u64 = 5;
/// The last feature level whose SQL definitions the leader must convert.
const FEATURE_LEVEL_OF_0_2_0: u64 = 9;
const FEATURE_LEVEL_OF_0_3_0: u64 = 10;
const SOON: Duration = Duration::from_secs(30);

/// The number of writes to wait for after each stage of the upgrade. It is enough for every mix of
/// versions to decide, replicate and apply some.
const WRITES: usize = 200;

const SQL_DEFINITION: &str =
    "create function count_times() returns bigint language sql as 'select count(*) from times'";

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
    /// Simulated users of a sample app. `None` if the release lacks features that the app needs.
    users: Option<UserLoad>,
    /// When each node was last started with another binary.
    replaced_at: BTreeMap<NodeId, Instant>,
}

impl RollingUpgradeTest {
    /// Stops a node gracefully, restarts it with the binary at `path`, and waits for more writes.
    async fn replace(&mut self, id: NodeId, path: &Path) {
        let node = self.cluster.node(id);
        let ended = node.terminate(SOON).await.unwrap();
        assert!(ended.success(), "node {id} ended with {ended}");
        node.set_binary(path);
        self.replaced_at.insert(id, Instant::now());
        node.start().unwrap();
        self.cluster.wait_ready(SOON).await.unwrap();
        self.wait_for_writes().await;
    }

    /// Makes node `id` the leader, and waits for more writes.
    async fn lead(&self, id: NodeId) {
        self.cluster.promote(id, SOON).await.unwrap();
        self.wait_for_writes().await;
    }

    /// Waits until every node reports the highest feature level that the current build supports.
    async fn wait_for_current_level(&self) {
        let finished = || async {
            for id in self.cluster.ids() {
                let status = self.cluster.status(id).await?;
                let supported = &status["nodes"][0]["feature_level"];
                ensure!(
                    status["feature_level"] == *supported && supported.is_u64(),
                    "node {id}: {status}"
                );
            }
            Ok(())
        };
        self.cluster.wait_until(SOON, "the feature level to rise", finished).await.unwrap();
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

/// A released binary.
struct ReleasedBinary {
    path: PathBuf,
    /// The highest feature level that it supports.
    feature_level: u64,
}

/// Returns the released binaries, oldest first, or reports the test as skipped.
async fn list_releases() -> Vec<ReleasedBinary> {
    let paths = std::env::var_os(RELEASED).unwrap_or_default();
    let mut releases = Vec::new();
    for path in std::env::split_paths(&paths).filter(|path| !path.as_os_str().is_empty()) {
        let cluster = Cluster::start_binary(&path, 1, Options::unproxied()).await.unwrap();
        let status = cluster.status(1).await.unwrap();
        let reported = status["nodes"][0]["feature_level"].as_u64();
        let feature_level = reported.unwrap_or(FIRST_RELEASED_FEATURE_LEVEL);
        releases.push(ReleasedBinary { path, feature_level });
    }
    if releases.is_empty() {
        skip_test(&format!("{RELEASED} lists no released binary to upgrade from"));
    }
    releases
}

/// Returns the release with a feature level, or reports the test as skipped.
async fn find_release(feature_level: u64) -> Option<ReleasedBinary> {
    let releases = list_releases().await;
    let release = releases.into_iter().find(|release| release.feature_level == feature_level);
    if release.is_none() {
        skip_test(&format!("{RELEASED} lists no binary with feature level {feature_level}"));
    }
    release
}

/// This upgrade passes through the feature levels of all later releases.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_upgrade_from_the_oldest_release() {
    if let Some(release) = list_releases().await.first() {
        upgrade_from(release).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_upgrade_from_0_2_0() {
    if let Some(release) = find_release(FEATURE_LEVEL_OF_0_2_0).await {
        upgrade_from(&release).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_upgrade_from_the_newest_release() {
    if let Some(release) = list_releases().await.last() {
        upgrade_from(release).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_of_all_releases_are_restored() {
    for release in list_releases().await {
        eprintln!("testing {}", release.path.display());
        let cluster = Cluster::start_binary(&release.path, 1, Options::unproxied()).await.unwrap();
        restore_backup_of(&release.path, &cluster).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upgraded_cluster_closes_only_new_tables() -> anyhow::Result<()> {
    let Some(release) = find_release(FEATURE_LEVEL_OF_0_3_0).await else { return Ok(()) };
    let options = Options { postgres: true, ..Options::unproxied() };
    let cluster = Cluster::start_binary(&release.path, 1, options).await?;
    let login = cluster.create_login("app", "service").await?;
    cluster.define_sql("create table earlier (n int); insert into earlier values (1)").await?;
    let node = cluster.node(1);
    node.terminate(SOON).await?;
    node.set_binary(&binary()?);
    node.start()?;
    cluster.wait_ready(SOON).await?;
    wait_for_level_above(&cluster, release.feature_level).await;

    login.connect(node).await?.batch_execute("create table connected as select 1 as n").await?;
    cluster.client(1).query_rows("create table scripted as select 1 as n").await?;
    let anonymous = cluster.client(1).with_token(None);
    assert_eq!(anonymous.get("/rest/v1/earlier").await?.body[0]["n"], 1);
    for path in ["/rest/v1/connected", "/rest/v1/scripted"] {
        assert_eq!(anonymous.get(path).await?.body["code"], "42501");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sql_definitions_are_upgraded_although_the_leader_is_killed() {
    let Some(release) = find_release(FEATURE_LEVEL_OF_0_2_0).await else { return };
    let cluster = Cluster::start_binary(&release.path, 3, Options::unproxied()).await.unwrap();
    cluster.define_sql(OLDER_TABLE).await.unwrap();
    for node in cluster.nodes() {
        node.terminate(SOON).await.unwrap();
        node.set_binary(&binary().unwrap());
        node.start().unwrap();
        cluster.wait_ready(SOON).await.unwrap();
    }
    wait_for_level_above(&cluster, release.feature_level).await;
    let leader = cluster.node(cluster.wait_leader(SOON).await.unwrap().id);
    leader.kill().unwrap();
    leader.start().unwrap();
    cluster.wait_ready(SOON).await.unwrap();
    wait_for_upgraded_definitions(&cluster).await;
    check_sql_owns_its_policy(&cluster).await;
    cluster.wait_converged(SOON).await.unwrap();
}

const GRANTED_TABLES: &str = "
    create table cards (id int primary key, label text, pin text);
    insert into cards values (1, 'a', '1234');
    revoke all on cards from anon, service_role;
    revoke delete on cards from authenticated;
    grant select (id, label) on cards to anon, service_role;
    grant update (label) on cards to service_role;
    create table tickets (id serial primary key, note text);
    revoke all on sequence tickets_id_seq from anon, service_role;
    create table visits (n int)";

/// The status of each request for each role, with the rows that it returns.
async fn list_access_decisions(cluster: &Cluster, user_token: &str) -> anyhow::Result<Vec<String>> {
    let list = || async {
        let mut decisions = Vec::new();
        for (role, client) in [
            ("anon", cluster.client(2).with_token(None)),
            ("authenticated", cluster.client(2).with_token(Some(user_token))),
            ("service_role", cluster.client(2)),
        ] {
            let card = "/rest/v1/cards?id=eq.1";
            for (request, response) in [
                ("reads drafts", client.get("/rest/v1/drafts?select=id&order=id").await?),
                ("reads label", client.get("/rest/v1/cards?select=label").await?),
                ("reads pin", client.get("/rest/v1/cards?select=pin").await?),
                ("writes label", client.patch(card, &json!({ "label": "a" })).await?),
                ("writes pin", client.patch(card, &json!({ "pin": "1234" })).await?),
                ("deletes", client.delete(card).await?),
                ("draws an ID", client.post("/rest/v1/tickets", &json!({ "note": "a" })).await?),
            ] {
                ensure!(!response.status.is_server_error(), "{response}");
                let rows = response.body.as_array();
                decisions.push(format!("{role} {request}: {} {rows:?}", response.status.as_u16()));
            }
        }
        Ok(decisions)
    };
    cluster.wait_until(SOON, "the access decisions", list).await
}

/// The committed commands that upgrade SQL definitions.
#[derive(Debug)]
struct UpgradeProgress {
    commands: usize,
    /// A pass over the catalog ends with a command that names no table.
    passes: usize,
}

/// Polls the audit log until the upgrade of SQL definitions satisfies `is_reached`.
async fn wait_for_upgrade_progress(
    cluster: &Cluster,
    is_reached: impl Fn(&UpgradeProgress) -> bool,
) -> anyhow::Result<UpgradeProgress> {
    let read = || async {
        let mut page = cluster.client(2).get("/admin/audit?action=sql_upgraded").await?.ok()?.body;
        let entries: Vec<serde_json::Value> = serde_json::from_value(page["items"].take())?;
        let passes = entries.iter().filter(|it| it["detail"]["tables"] == json!([])).count();
        let progress = UpgradeProgress { commands: entries.len(), passes };
        ensure!(is_reached(&progress), "{progress:?}");
        Ok(progress)
    };
    cluster.wait_until(SOON, "the upgrade of SQL definitions", read).await
}

async fn upgrade_node(cluster: &Cluster, id: NodeId) -> anyhow::Result<()> {
    let node = cluster.node(id);
    node.terminate(SOON).await?;
    node.set_binary(&binary()?);
    node.start()?;
    cluster.wait_ready(SOON).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grants_of_0_3_0_are_converted_although_the_leader_is_killed() -> anyhow::Result<()> {
    let Some(release) = find_release(FEATURE_LEVEL_OF_0_3_0).await else { return Ok(()) };
    let options = Options { postgres: true, ..Options::unproxied() };
    let cluster = Cluster::start_binary(&release.path, 3, options).await?;
    let login = cluster.create_login("app", "service").await?;
    cluster.define_sql("alter database postgres set aerodb.postgres_rules = on").await?;
    cluster.define_sql(OLDER_TABLE).await?;
    cluster.define_sql(GRANTED_TABLES).await?;
    let user = json!({ "email": "ann@example.com", "password": "a long password 7" });
    let session = cluster.client(1).with_token(None).post("/auth/v1/signup", &user).await?.ok()?;
    let token = session.body["access_token"].as_str().unwrap();
    let expected = list_access_decisions(&cluster, token).await?;
    for decision in ["anon reads label: 200", "service_role reads pin: 403"] {
        ensure!(expected.iter().any(|it| it.starts_with(decision)), "{expected:#?}");
    }

    // The upgraded leader rewrites all definitions, still in the format of 0.3.0. Node 2, which
    // runs 0.3.0, must make the same access decisions from them.
    upgrade_node(&cluster, 1).await?;
    cluster.promote(1, SOON).await?;
    let translated = wait_for_upgrade_progress(&cluster, |it| it.passes == 1).await?;
    assert_eq!(list_access_decisions(&cluster, token).await?, expected);
    upgrade_node(&cluster, 2).await?;

    // The lock on the last table stops the conversion halfway, unless an election releases it.
    let locking_leader = cluster.wait_leader(SOON).await?;
    let holder = login.connect(cluster.node(1)).await?;
    holder.batch_execute("begin; insert into visits values (1)").await?;
    upgrade_node(&cluster, 3).await?;
    let begun = wait_for_upgrade_progress(&cluster, |it| it.commands > translated.commands).await?;
    let leader = cluster.wait_leader(SOON).await?;
    ensure!(begun.passes == 1 || leader != locking_leader, "the conversion has already finished");
    cluster.node(leader.id).kill()?;
    drop(holder);
    cluster.node(leader.id).start()?;
    cluster.wait_ready(SOON).await?;
    assert_eq!(list_access_decisions(&cluster, token).await?, expected);
    wait_for_upgrade_progress(&cluster, |it| it.passes == 2).await?;
    assert_eq!(list_access_decisions(&cluster, token).await?, expected);

    // A change derives the policies again, now from the converted grants.
    for table in ["cards", "drafts", "tickets"] {
        cluster.define_sql(&format!("alter table {table} add remark text")).await?;
    }
    assert_eq!(list_access_decisions(&cluster, token).await?, expected);
    cluster.wait_converged(SOON).await?;
    Ok(())
}

/// Each node is replaced during a transaction that is larger than a log entry.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_upgrade_from_0_3_0_keeps_large_transactions_atomic() -> anyhow::Result<()> {
    const ROWS: i64 = 80;
    const BODY: &str = "repeat(md5(n::text), 2048)";
    let Some(release) = find_release(FEATURE_LEVEL_OF_0_3_0).await else { return Ok(()) };
    let options = Options { postgres: true, ..Options::unproxied() };
    let cluster = Cluster::start_binary(&release.path, 3, options).await?;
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
            wait_for_level_above(&cluster, release.feature_level).await;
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn indexes_of_0_3_0_are_converted_although_the_leader_is_killed() -> anyhow::Result<()> {
    const ROWS: u64 = 3_000;
    const TABLES: &str = "create table owners (id int primary key);
        create table tasks (id uuid primary key, n int unique, owner_id int references owners,
            due timestamptz default now());
        create index on tasks (due desc)";
    let Some(release) = find_release(FEATURE_LEVEL_OF_0_3_0).await else { return Ok(()) };
    let cluster = Cluster::start_binary(&release.path, 3, Options::unproxied()).await?;
    cluster.define_sql(TABLES).await?;
    cluster.define_sql("insert into owners values (1)").await?;
    // Each attempt draws new IDs, so only the unique index prevents duplicates.
    let build_insert = |first: u64, last: u64| {
        format!(
            "insert into tasks (id, n, owner_id)
             select gen_random_uuid(), n, 1 from generate_series({first}, {last}) n
             on conflict (n) do update set due = now()"
        )
    };
    for first in (1..ROWS).step_by(500) {
        cluster.define_sql(&build_insert(first, first + 499)).await?;
    }
    let is_finished = AtomicBool::new(false);
    let load = async {
        let mut count = ROWS;
        while !is_finished.load(Ordering::Relaxed) {
            count += 1;
            for sql in [build_insert(count, count), build_insert(count / 2, count / 2)] {
                let write = || async { cluster.client(2).query_rows(&sql).await };
                cluster_tests::wait_until(SOON * 2, "a write", write).await?;
            }
        }
        anyhow::Ok(count)
    };
    let upgrade = async {
        upgrade_and_interrupt_conversion(&cluster).await?;
        is_finished.store(true, Ordering::Relaxed);
        anyhow::Ok(())
    };
    let (count, ()) = tokio::try_join!(load, upgrade)?;
    cluster.wait_converged(SOON).await?;
    for index in list_task_indexes(&cluster).await? {
        ensure!(index["entries"] == count, "expected {count} entries: {index}");
    }
    let client = cluster.client(3);
    let expected = client.query_rows(&format!("select {count}::bigint as total")).await?;
    for condition in ["true", "n > 0", "owner_id = 1", "due > '2000-01-01'"] {
        let query = format!("select count(id) as total from tasks where {condition}");
        assert_eq!(client.query_rows(&query).await?, expected, "{query}");
    }
    Ok(())
}

async fn list_task_indexes(cluster: &Cluster) -> anyhow::Result<Vec<serde_json::Value>> {
    let mut body = cluster.client(1).get("/admin/collections/tasks/indexes").await?.ok()?.body;
    Ok(serde_json::from_value(body["items"].take())?)
}

/// Upgrades all nodes, kills the leader while it rebuilds the indexes of `tasks` in the new key
/// format, and waits for that conversion to finish.
async fn upgrade_and_interrupt_conversion(cluster: &Cluster) -> anyhow::Result<()> {
    let is_converting = |index: &serde_json::Value| index.get("replacement").is_some();
    for node in cluster.nodes() {
        cluster.wait_ready(SOON).await?;
        node.terminate(SOON).await?;
        node.set_binary(&binary()?);
        node.start()?;
    }
    let has_started = || async {
        // Poll without pausing, because the conversion could otherwise finish between two requests.
        while !list_task_indexes(cluster).await?.iter().all(is_converting) {}
        Ok(())
    };
    cluster.wait_until(SOON, "the conversion to start", has_started).await?;
    let leader = cluster.node(cluster.wait_leader(SOON).await?.id);
    leader.kill()?;
    leader.start()?;
    cluster.wait_ready(SOON).await?;
    let has_finished = || async {
        let indexes = list_task_indexes(cluster).await?;
        ensure!(!indexes.iter().any(is_converting), "{indexes:?}");
        Ok(())
    };
    cluster.wait_until(SOON * 2, "the conversion to finish", has_finished).await
}

async fn wait_for_level_above(cluster: &Cluster, level: u64) {
    let has_risen = || async {
        let status = cluster.status(1).await?;
        ensure!(status["feature_level"].as_u64() > Some(level), "{status}");
        Ok(())
    };
    cluster.wait_until(SOON, "the feature level to rise", has_risen).await.unwrap();
}

/// Creates a backup with the released binary, and checks that the current build restores it.
async fn restore_backup_of(released: &Path, cluster: &Cluster) {
    let help = Command::new(released).args(["backup", "--help"]).output().await.unwrap();
    if !help.status.success() {
        return eprintln!("it makes no backups yet");
    }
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

/// Writes two timestamps to an indexed field. Their UTC offsets make them sort differently as
/// strings than chronologically.
async fn write_times(cluster: &Cluster) {
    let schema = json!({ "properties": { "at": { "type": "string", "format": "date-time" } } });
    let times = json!([
        { "id": "early", "at": "2026-01-01T12:00:00+05:00" },
        { "id": "late", "at": "2026-01-01T09:00:00Z" },
    ]);
    for (path, body) in [
        ("/admin/collections", json!({ "name": "times", "schema": schema })),
        ("/admin/collections/times/indexes", json!({ "name": "at", "fields": ["at"] })),
        ("/api/times", times),
    ] {
        cluster.client(1).post(path, &body).await.unwrap().ok().unwrap();
    }
}

/// Waits until the timestamps sort chronologically. After the upgrade, the leader rebuilds an older
/// index in that order automatically.
async fn wait_for_chronological_order(cluster: &Cluster) {
    let is_in_order = || async {
        let page = cluster.client(1).get("/api/times?order=at").await?.ok()?.body;
        ensure!(page["items"][0]["id"] == "early", "{page}");
        Ok(())
    };
    cluster.wait_until(SOON, "timestamps in chronological order", is_in_order).await.unwrap();
}

const POSTGRES_RULES_FEATURE_LEVEL: u64 = 9;

/// Node 1 runs the current binary, and must refuse SQL that older nodes could not store.
async fn check_sql_is_refused(cluster: &Cluster) {
    let level = cluster.status(1).await.unwrap()["feature_level"].as_u64();
    if level < Some(SQL_FEATURE_LEVEL) {
        for sql in [SQL_DEFINITION, "create table early (id int)", "delete from times"] {
            let response = cluster.client(1).run_sql(sql).await.unwrap();
            assert_eq!(response.code(), Some("upgrade_unfinished"), "{sql}: {response}");
        }
    }
    if level < Some(POSTGRES_RULES_FEATURE_LEVEL) {
        let sql = "alter database postgres set aerodb.postgres_rules = on";
        let response = cluster.client(1).run_sql(sql).await.unwrap();
        assert_eq!(response.code(), Some("upgrade_unfinished"), "{sql}: {response}");
    }
}

const OLDER_TABLE: &str = "
    create table drafts (id text primary key, hidden_at timestamptz, title text unique);
    alter table drafts enable row level security;
    create policy visible on drafts for select using (hidden_at isnull);
    insert into drafts values ('shown', null, 'a'), ('hidden', now(), 'b')";

/// Waits until the leader has automatically converted the SQL definitions of `drafts`.
async fn wait_for_upgraded_definitions(cluster: &Cluster) {
    let is_upgraded = || async {
        let entries = cluster.client(1).get("/admin/audit?target=sql").await?.ok()?.body;
        let mut items = entries["items"].as_array().into_iter().flatten();
        let is_found = items.any(|it| {
            it["action"] == "sql_upgraded" && it["detail"].to_string().contains("drafts")
        });
        ensure!(is_found, "{entries}");
        Ok(())
    };
    cluster.wait_until(SOON, "the upgrade of SQL definitions", is_upgraded).await.unwrap();
}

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

/// Upgrades three nodes from `release` under write load, including one temporary downgrade. It then
/// checks the stored data, the SQL definitions and the errors that clients have seen.
async fn upgrade_from(release: &ReleasedBinary) {
    let released = &release.path;
    let current = binary().unwrap();
    let cluster = Cluster::start_binary(released, 3, Options::unproxied()).await.unwrap();
    restore_backup_of(released, &cluster).await;
    write_times(&cluster).await;
    let has_sql = release.feature_level >= SQL_FEATURE_LEVEL;
    if has_sql {
        cluster.define_sql(OLDER_TABLE).await.unwrap();
    }
    let users = if release.feature_level >= POSTGRES_RULES_FEATURE_LEVEL {
        Some(UserLoad::start(&cluster, cluster.install_user_app(3).await.unwrap()))
    } else {
        None
    };
    let load =
        BackgroundLoad::start(&cluster, Work { clients: 6, ..Work::default() }).await.unwrap();
    let mut upgrade = RollingUpgradeTest { cluster, load, users, replaced_at: BTreeMap::new() };
    upgrade.wait_for_writes().await;

    upgrade.replace(1, &current).await;
    // The two older nodes must be able to apply everything that the upgraded leader logs.
    upgrade.lead(1).await;
    check_sql_is_refused(&upgrade.cluster).await;
    upgrade.replace(2, &current).await;
    // A majority now runs the current build, but a downgrade must still be possible.
    upgrade.replace(2, released).await;
    upgrade.replace(2, &current).await;
    upgrade.replace(3, &current).await;
    upgrade.wait_for_current_level().await;
    upgrade.lead(3).await;
    if has_sql {
        if release.feature_level <= FEATURE_LEVEL_OF_0_2_0 {
            wait_for_upgraded_definitions(&upgrade.cluster).await;
        }
        check_sql_owns_its_policy(&upgrade.cluster).await;
    }
    wait_for_chronological_order(&upgrade.cluster).await;
    upgrade.cluster.define_sql(SQL_DEFINITION).await.unwrap();
    let count = upgrade.cluster.client(2).call_rpc("count_times", &json!({})).await.unwrap();
    assert_eq!(count.body, 2, "{count}");

    let RollingUpgradeTest { cluster, load, users, replaced_at } = upgrade;
    if let Some(users) = users {
        let finished = users.finish(|failed| match failed.failure.kind {
            UserFailureKind::NodeAway => true,
            // Release 0.2.0 refuses users after it has stepped down or restarted.
            UserFailureKind::Unavailable => failed.begun < replaced_at[&failed.node],
            UserFailureKind::Incorrect => false,
        });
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
