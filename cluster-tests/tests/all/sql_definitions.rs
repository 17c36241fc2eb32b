//! SQL definitions in project files and backups, through the CLI.

use std::fs;

use cluster_tests::{Cluster, Options, TestClient};
use serde_json::{Value, json};

use crate::backups::check;

const SCHEMA: &str = "
create table log (id uuid primary key default gen_random_uuid(), line text);
create sequence tickets;
create table orders (id text primary key, ticket bigint not null default nextval('tickets'));
create function log_order() returns trigger language plpgsql as $$
begin
  insert into log (line) values (new.id);
  return new;
end $$;
create trigger logged after insert on orders for each row execute function log_order();
";

/// Runs a script and returns the rows of its last statement.
async fn run_sql(client: &TestClient, sql: &str) -> Value {
    let response = client.post("/admin/sql", &json!({ "sql": sql })).await.unwrap().ok().unwrap();
    response.body["results"].as_array().unwrap().last().unwrap()["rows"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_files_are_pushed_and_pulled() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let directory = tempfile::tempdir().unwrap();
    let project = directory.path().to_str().unwrap();
    check(&cluster, &["project", "pull", project], 0, &[]).await;
    // As Windows PowerShell writes a file.
    let script = format!("\u{feff}{}", SCHEMA.replace('\n', "\r\n"));
    let bytes: Vec<u8> = script.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::create_dir(directory.path().join("sql")).unwrap();
    fs::write(directory.path().join("sql/shop.sql"), bytes).unwrap();
    check(&cluster, &["project", "push", project], 0, &["sql/orders"]).await;
    check(&cluster, &["project", "diff", project], 0, &[]).await;
    check(&cluster, &["project", "pull", project], 0, &["sql/orders.sql"]).await;
    check(&cluster, &["project", "diff", project], 0, &[]).await;

    let orders = directory.path().join("sql/orders.sql");
    let edited =
        fs::read_to_string(&orders).unwrap() + "alter table orders add column note text;\n";
    fs::write(&orders, edited).unwrap();
    check(&cluster, &["project", "diff", project], 1, &["note"]).await;
    check(&cluster, &["project", "push", project], 0, &[]).await;
    let sql = "insert into orders (id, note) values ('a', 'b'); select line from log";
    assert_eq!(run_sql(&cluster.client(1), sql).await, json!([["a"]]));
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_into_keeps_definitions_and_sequences_without_firing_triggers() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let client = cluster.client(1);
    run_sql(&client, &format!("{SCHEMA} insert into orders (id) values ('a'), ('b')")).await;
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("all.aero");
    let file = file.to_str().unwrap();
    check(&cluster, &["backup", "create", file], 0, &[]).await;
    run_sql(&client, "drop table orders; drop function log_order; drop sequence tickets").await;

    let url = cluster.node(1).url();
    let into = ["backup", "restore", file, "--into", &url, "--collection", "orders"];
    check(&cluster, &into, 0, &["2 documents"]).await;
    let sql = "insert into orders (id) values ('c') returning ticket";
    assert_eq!(run_sql(&client, sql).await, json!([[3]]));
    let lines = run_sql(&client, "select line from log order by line").await;
    assert_eq!(lines, json!([["a"], ["b"], ["c"]]));
    check(&cluster, &[&into[..], &["--as", "copy"]].concat(), 0, &["SQL defaults"]).await;
    let earlier = run_sql(&client, "select * from orders where id < 'c' order by id").await;
    assert_eq!(run_sql(&client, "select * from copy order by id").await, earlier);
    let denied = client.with_token(None).get("/rest/v1/copy").await.unwrap();
    assert_eq!(denied.code(), Some("42501"), "{denied}");
}

#[tokio::test]
async fn a_query_without_columns_returns_its_rows() -> anyhow::Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    cluster.define_sql("create table marks ()").await?;
    let script = json!({ "sql": "insert into marks default values; select * from marks" });
    let response = cluster.client(1).post("/admin/sql", &script).await?.ok()?;
    assert_eq!(response.body["results"][0]["rows"], json!([]));
    assert_eq!(response.body["results"][1]["rows"], json!([[]]));
    Ok(())
}
