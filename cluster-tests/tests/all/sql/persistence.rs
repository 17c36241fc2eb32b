//! SQL definitions survive a restart and a restore from a backup.

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, Options, TestClient};
use serde_json::{Value, json};

use super::{SOON, expect_result, expect_rows, expect_sqlstate};
use crate::backup_target::restore;
use crate::backups::check;

const SCHEMA: &str = "
    create type urgency as enum ('low', 'high');
    create sequence repair_numbers start 100;
    create table repairs (
      id uuid primary key default gen_random_uuid(),
      number bigint unique default nextval('repair_numbers'),
      level urgency not null default 'low',
      hours int check (hours > 0),
      minutes int generated always as (hours * 60) stored
    );
    create table repair_log (id uuid primary key default gen_random_uuid(), number bigint);
    create function log_repair() returns trigger language plpgsql security definer as $$
    begin insert into repair_log (number) values (new.number); return new; end $$;
    create trigger log_repair after insert on repairs for each row execute function log_repair();
    create function open_repair(duration int) returns bigint language sql
    as 'insert into repairs (hours) values (duration) returning number';
    create function count_repairs() returns bigint language sql as 'select count(*) from repairs';
    revoke execute on function count_repairs() from public, anon;";

#[tokio::test(flavor = "multi_thread")]
async fn sql_definitions_survive_a_restart_and_a_restore() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    cluster.define_sql(SCHEMA).await.unwrap();
    let definitions = read_definitions(&cluster.client(1)).await.unwrap();
    check_next_repair(&cluster, &definitions, 0).await.unwrap();

    cluster.node(1).restart().unwrap();
    cluster.wait_ready(SOON).await.unwrap();
    check_next_repair(&cluster, &definitions, 1).await.context("after a restart").unwrap();

    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("repairs.aero");
    let file = file.to_str().unwrap();
    check(&cluster, &["backup", "create", file], 0, &[]).await;
    let restored = Cluster::start(1, Options::unproxied()).await.unwrap();
    restore(&cluster, &restored, &[file]).await;
    check_next_repair(&restored, &definitions, 2).await.context("after a restore").unwrap();
}

async fn read_definitions(client: &TestClient) -> Result<Value> {
    let mut definitions = client.get("/admin/sql/definitions").await?.ok()?.body;
    definitions.as_object_mut().context("no definitions")?.remove("revision");
    Ok(definitions)
}

/// Exercises each kind of definition on a cluster that has `earlier` repairs.
async fn check_next_repair(cluster: &Cluster, definitions: &Value, earlier: u64) -> Result<()> {
    let client = cluster.client(1);
    let found = cluster.wait_until(SOON, "the definitions", || read_definitions(&client)).await?;
    ensure!(found == *definitions, "expected {definitions}, got {found}");
    let number = 100 + earlier;
    expect_result(&client, "open_repair", json!({ "duration": 2 }), json!(number)).await?;
    let repair = format!("select level, minutes from repairs where number = {number}");
    expect_rows(&client, &repair, json!([["low", 120]])).await?;
    // One entry for each repair: recovery has not fired the trigger again.
    expect_rows(&client, "select count(*) from repair_log", json!([[earlier + 1]])).await?;
    let invalid = client.post("/rest/v1/repairs", &json!({ "number": 1, "hours": 0 })).await?;
    expect_sqlstate(&invalid, "23514")?;
    expect_sqlstate(&client.with_token(None).call_rpc("count_repairs", &json!({})).await?, "42501")
}
