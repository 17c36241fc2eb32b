//! Locks in HTTP scripts, large RPCs and migrations, while a connection has an open transaction.

use std::pin::pin;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use reqwest::Method;
use serde_json::json;
use tokio::time::timeout;

use super::{OK, RESET_ROWS, SOON, expect, start_cluster};

/// How long a request must stay unfinished to count as waiting.
const BLOCKED_FOR: Duration = Duration::from_millis(500);
const SCHEMA: &str = "
    create table archive (id int primary key, value int);
    create view listed as select * from test;
    create table events (kind int) partition by list (kind);
    create table first_events partition of events for values in (1)";
const COPY_ROWS: &str = "insert into archive select * from test";
const DEFINITION: &str = "create table if not exists other (id int)";
const HOLD_LOCKS: &str =
    "begin; update test set value = 11 where id = 1; select pg_advisory_xact_lock(1)";
const LOCK_NOT_AVAILABLE: &str = "55P03";

#[tokio::test]
async fn a_lock_in_a_script_or_migration_waits_for_an_open_insert() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let holder = login.connect(cluster.node(1)).await?;
    let client = cluster.client(1);
    client.query_rows(SCHEMA).await?;
    let scripts = [
        format!("lock table test; {COPY_ROWS}"),
        format!("lock listed in share mode; lock archive; {COPY_ROWS}"),
        format!("begin; lock test; {DEFINITION}; {COPY_ROWS}; commit"),
        format!("do $$ begin lock test; {DEFINITION}; {COPY_ROWS}; end $$"),
        format!("do $$ begin execute 'lock table test'; {DEFINITION}; {COPY_ROWS}; end $$"),
    ];
    for (index, sql) in scripts.iter().enumerate() {
        let file = json!({ "version": (index + 1).to_string(), "name": "copy", "sql": sql });
        let migration = json!({ "action": "start", "file": file, "snapshot": "none" });
        let script = json!({ "sql": sql });
        for (path, body) in [("/admin/sql", script), ("/admin/sql/migrations", migration)] {
            expect(&holder, &format!("{RESET_ROWS}; delete from archive"), OK).await?;
            expect(&holder, "begin; insert into test values (3, 30)", OK).await?;
            let mut request = pin!(client.post(path, &body));
            ensure!(timeout(BLOCKED_FOR, &mut request).await.is_err(), "no wait: {body}");
            expect(&holder, "commit", OK).await?;
            let response = request.await?.ok()?;
            ensure!(!response.body.to_string().contains("LOCK "), "{body}: {response}");
            expect(&holder, "select id from archive order by id", "1 2 3").await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_script_can_lock_any_relation_and_warns_if_the_lock_cannot_last() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let holder = login.connect(cluster.node(1)).await?;
    let client = cluster.client(1);
    client.query_rows(SCHEMA).await?;
    // Requests take locks only while some connection has one.
    expect(&holder, "begin; lock archive", OK).await?;
    let locks = "lock auth.users, storage.objects, supabase_migrations.schema_migrations";
    assert_eq!(client.query_rows(locks).await?, json!([]));
    expect(&holder, "commit", OK).await?;

    for (sql, warns) in [
        ("lock listed, first_events; select 1", false),
        ("create table fresh (id int); lock fresh", false),
        ("begin; lock test; commit; select 1", false),
        ("lock test; create table later (id int); select 1", true),
        ("lock missing", true),
    ] {
        let response = client.run_sql(sql).await?.ok()?;
        let notices = response.body["notices"].to_string();
        assert_eq!(notices.contains("LOCK"), warns, "{sql}: {response}");
    }
    Ok(())
}

#[tokio::test]
async fn nowait_fails_a_script_or_migration_at_once() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let holder = login.connect(cluster.node(1)).await?;
    let client = cluster.client(1);
    client.query_rows(SCHEMA).await?;
    holder.batch_execute(HOLD_LOCKS).await?;
    for sql in [
        format!("lock archive; {COPY_ROWS}; select * from test for update nowait"),
        format!("begin; lock test nowait; {COPY_ROWS}; commit"),
        format!("begin; {COPY_ROWS}; lock test nowait; alter table test add extra int; commit"),
    ] {
        let file = json!({ "version": "1", "name": "copy", "sql": sql });
        let migration = json!({ "action": "start", "file": file, "snapshot": "none" });
        let script = json!({ "sql": sql });
        for (path, body) in [("/admin/sql", script), ("/admin/sql/migrations", migration)] {
            let response = timeout(SOON, client.post(path, &body)).await??;
            // A lock timeout has the same SQLSTATE, but the status 429.
            ensure!(response.status != 200 && response.status != 429, "{body}: {response}");
            ensure!(response.body.to_string().contains(LOCK_NOT_AVAILABLE), "{body}: {response}");
        }
    }
    expect(&holder, "select count(*) from archive", "0").await
}

#[tokio::test]
async fn a_script_skips_the_locks_of_a_connection_but_not_its_own() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let holder = login.connect(cluster.node(1)).await?;
    let client = cluster.client(1);
    client.query_rows(SCHEMA).await?;
    holder.batch_execute(HOLD_LOCKS).await?;
    for filter in ["for update skip locked", "where pg_try_advisory_xact_lock(id)"] {
        let sql = format!("lock archive; delete from archive where true; {COPY_ROWS} {filter}");
        timeout(SOON, client.run_sql(&sql)).await??.ok()?;
        let reader = login.connect(cluster.node(1)).await?;
        expect(&reader, "select id from archive", "2").await?;
    }

    let mut request = pin!(client.run_sql("lock test; lock test in share mode nowait"));
    ensure!(timeout(BLOCKED_FOR, &mut request).await.is_err(), "the first lock did not wait");
    expect(&holder, "commit", OK).await?;
    request.await?.ok()?;
    Ok(())
}

#[tokio::test]
async fn a_large_rpc_of_a_user_sees_the_locks_of_a_connection() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let holder = login.connect(cluster.node(1)).await?;
    for statement in [
        "create table filler (id int primary key)",
        "grant all on test, filler to authenticated",
        "alter table test enable row level security",
        "alter table filler enable row level security",
        "create policy everyone on test to authenticated using (true)",
        "create policy everyone on filler to authenticated using (true)",
        "create function claim(needs_all boolean) returns jsonb language plpgsql as $$
         declare free_id int;
         begin
           insert into filler select g from generate_series(1, 5000) g;
           if needs_all then perform id from test for update nowait; end if;
           select id into free_id from test order by id limit 1 for update skip locked;
           return jsonb_build_array(free_id, pg_try_advisory_xact_lock(1));
         end $$",
        "grant execute on function claim(boolean) to authenticated",
    ] {
        holder.batch_execute(statement).await?;
    }
    let anonymous = cluster.client(1).with_token(None);
    let account = json!({ "email": "ann@example.com", "password": "a long password" });
    let session = anonymous.post("/auth/v1/signup", &account).await?.ok()?;
    let token = session.body["access_token"].as_str().context("no access token")?;
    let user = cluster.client(1).with_token(Some(token));

    holder.batch_execute(HOLD_LOCKS).await?;
    let path = "/rest/v1/rpc/claim";
    let response = user.post(path, &json!({ "needs_all": true })).await?;
    ensure!(response.status != 429 && response.body["code"] == LOCK_NOT_AVAILABLE, "{response}");
    let response = user.post(path, &json!({ "needs_all": false })).await?.ok()?;
    assert_eq!(response.body, json!([2, false]));
    expect(&holder, "select count(*) from filler", "5000").await
}

#[tokio::test]
async fn the_first_use_of_a_service_does_not_wait_for_ddl() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let holder = login.connect(cluster.node(1)).await?;
    expect(&holder, &format!("begin; {DEFINITION}; insert into other values (1)"), OK).await?;

    let account = json!({ "email": "ann@example.com", "password": "a long password" });
    cluster.client(1).with_token(None).post("/auth/v1/signup", &account).await?.ok()?;
    let client = cluster.client(1);
    client.post("/storage/v1/bucket", &json!({ "name": "files" })).await?.ok()?;
    let upload = client.request(Method::POST, "/storage/v1/object/files/first");
    upload.bytes("text/plain", "first").send().await?.ok()?;
    expect(&holder, "commit; select id from other", "1").await
}
