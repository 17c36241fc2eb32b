//! Tests that migrations and seeds that 0.3.0 has left unfinished can be resumed or reverted after
//! an upgrade to feature level 11.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Options};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{
    FEATURE_LEVEL_OF_0_2_0, FEATURE_LEVEL_OF_0_3_0, find_release, upgrade_node,
    wait_for_level_above,
};
use crate::backups::{check, client_command};

/// The later files insert a duplicate into `gate`, so they fail halfway until its row is deleted.
/// The rule on `notes` discards the rows of an `INSERT` but not those of a `COPY`, which shows how
/// a resumed statement has run.
const SCHEMA: &str = "
create table gate (id int primary key);
create table pages (id serial primary key, body text);
create table notes (id int primary key);
create table items (id int primary key, code int unique, label text, amount text);
alter table items enable row level security;
grant select on items to anon;
create policy visible on items for select using (id = 1);
insert into gate values (1);
insert into notes values (1), (2);
insert into items values (1, 1, 'a', '10'), (2, 2, 'b', '20');
create rule closed as on insert to notes do instead nothing;
";

/// A migration that fails halfway. In its stored plan, 0.3.0 represents the `TRUNCATE` as a
/// `DELETE`, and the `COPY` as an `INSERT`.
const RELOAD: &str = r"-- aerodb:no-transaction
delete from notes where id = 1;
alter table items drop column label;
drop policy visible on items;
create policy visible on items for select using (id = 2);
create function ping() returns int language sql as 'select 1';
grant execute on function ping() to anon;
insert into gate values (1);
truncate notes;
copy notes (id) from stdin;
7
8
\.
alter table items alter column amount type int using amount::int;
";

/// An upgraded node, on which 0.3.0 has failed in the middle of a file.
struct UnfinishedProject {
    cluster: Cluster,
    root: TempDir,
}

impl UnfinishedProject {
    /// Applies `SCHEMA` and `file` with the `release` binary, expects `file` to fail, and then
    /// upgrades the node. `sql` is the file's content, and `flags` go to `migration up`.
    async fn start(release: &Path, file: &str, sql: &str, flags: &[&str]) -> Result<Self> {
        let cluster = Cluster::start_binary(release, 1, Options::unproxied()).await?;
        wait_for_level_above(&cluster, FEATURE_LEVEL_OF_0_2_0).await;
        let project = Self { cluster, root: tempfile::tempdir()? };
        let directory = project.locate("migrations");
        fs::create_dir(&directory)?;
        fs::write(project.locate("migrations/1_schema.sql"), SCHEMA)?;
        fs::write(project.locate(file), sql)?;
        let up = ["migration", "up", "--dir", directory.as_str()];
        let output = client_command(release, &project.cluster, &up).args(flags).output().await?;
        ensure!(String::from_utf8_lossy(&output.stderr).contains("failed at"), "{output:?}");
        upgrade_node(&project.cluster, 1).await?;
        wait_for_level_above(&project.cluster, FEATURE_LEVEL_OF_0_3_0).await;
        Ok(project)
    }

    fn locate(&self, path: &str) -> String {
        self.root.path().join(path).display().to_string()
    }

    async fn query(&self, sql: &str) -> Result<Value> {
        self.cluster.client(1).query_rows(sql).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_of_0_3_0_resumes() -> Result<()> {
    let Some(release) = find_release(FEATURE_LEVEL_OF_0_3_0).await else { return Ok(()) };
    let project =
        UnfinishedProject::start(&release.path, "migrations/2_reload.sql", RELOAD, &[]).await?;
    let anonymous = project.cluster.client(1).with_token(None);
    anonymous.get("/rest/v1/items").await?.expect_status(503)?;

    project.query("delete from gate").await?;
    check(&project.cluster, &["migration", "resume"], 0, &["applied 2"]).await;
    assert_eq!(project.query("select id from notes order by id").await?, json!([[7], [8]]));
    let items = anonymous.get("/rest/v1/items?select=id,amount").await?.body;
    assert_eq!(items, json!([{ "id": 2, "amount": 20 }]));
    assert_eq!(anonymous.call_rpc("ping", &json!({})).await?.body, 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_of_0_3_0_reverts() -> Result<()> {
    let Some(release) = find_release(FEATURE_LEVEL_OF_0_3_0).await else { return Ok(()) };
    let project =
        UnfinishedProject::start(&release.path, "migrations/2_reload.sql", RELOAD, &[]).await?;
    assert_eq!(project.query("select id from notes").await?, json!([[2]]));

    check(&project.cluster, &["migration", "revert", "--yes"], 0, &["reverted 2"]).await;
    assert_eq!(project.query("select id from notes order by id").await?, json!([[1], [2]]));
    let anonymous = project.cluster.client(1).with_token(None);
    let items = anonymous.get("/rest/v1/items?select=label,amount").await?.body;
    assert_eq!(items, json!([{ "label": "a", "amount": "10" }]));
    ensure!(project.query("select ping()").await.is_err(), "the function remains");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_seed_of_0_3_0_resumes_after_its_last_part() -> Result<()> {
    const COUNT: &str = "select count(*) from pages";
    let Some(release) = find_release(FEATURE_LEVEL_OF_0_3_0).await else { return Ok(()) };
    let rows = format!("{}\n", "x".repeat(50_000)).repeat(95);
    let seed = format!("copy pages (body) from stdin;\n{rows}\\.\ninsert into gate values (1);\n");
    let project =
        UnfinishedProject::start(&release.path, "seed.sql", &seed, &["--include-seed"]).await?;
    assert_ne!(project.query(COUNT).await?, json!([[0]]));

    project.query("delete from gate").await?;
    let directory = project.locate("migrations");
    let up = ["migration", "up", "--include-seed", "--dir", directory.as_str()];
    check(&project.cluster, &up, 0, &[]).await;
    assert_eq!(project.query(COUNT).await?, json!([[95]]));
    assert_eq!(project.query("select id from gate").await?, json!([[1]]));
    Ok(())
}
