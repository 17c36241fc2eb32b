//! `LOCK` in HTTP scripts and migrations, while a connection has an open transaction.

use std::pin::pin;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;
use tokio::time::timeout;

use super::{OK, RESET_ROWS, expect, start_cluster};

/// How long a request must stay unfinished to count as waiting.
const BLOCKED_FOR: Duration = Duration::from_millis(500);
const SCHEMA: &str = "
    create table archive (id int primary key, value int);
    create view listed as select * from test;
    create table events (kind int) partition by list (kind);
    create table first_events partition of events for values in (1)";
const COPY_ROWS: &str = "insert into archive select * from test";
const DEFINITION: &str = "create table if not exists other (id int)";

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
