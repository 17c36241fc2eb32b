//! Every node shows the progress of long statements, and can stop them.

use std::io::Cursor;
use std::pin::pin;

use anyhow::{Result, ensure};
use cluster_tests::Cluster;
use futures::SinkExt;
use serde_json::json;

use super::{SOON, read_sqlstate, start_cluster};
use crate::backups::aerodb;

/// Waits until node 3 lists a connection that satisfies `condition`, and returns its process ID.
async fn wait_for_activity(cluster: &Cluster, condition: &str) -> Result<i32> {
    let operator = cluster.client(3);
    let query = format!("select pid from pg_stat_activity where {condition}");
    let find = || async {
        let rows = operator.query_rows(&query).await?;
        anyhow::Ok(serde_json::from_value::<i32>(rows[0][0].clone())?)
    };
    cluster.wait_until(SOON, condition, find).await
}

async fn run_cli(cluster: &Cluster, arguments: &[&str]) -> Result<String> {
    let output = aerodb(cluster, arguments).output().await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

#[tokio::test]
async fn only_owners_see_the_row_counters_of_a_connection() -> Result<()> {
    let (cluster, login) = start_cluster(3).await?;
    let holder = login.connect(cluster.node(1)).await?;
    let loader = login.connect(cluster.node(2)).await?;
    let reader =
        cluster.create_login("reader", "read_only").await?.connect(cluster.node(3)).await?;
    loader.batch_execute("create table items (id int primary key)").await?;
    loader.batch_execute("begin; insert into items select generate_series(1, 1200)").await?;
    let mut sink = pin!(loader.copy_in::<_, Cursor<&str>>("copy items from stdin").await?);
    sink.send(Cursor::new("-1\n-2\n-3\n")).await?;
    let pid = wait_for_activity(&cluster, "rows_written = 1200 and rows_received = 3").await?;
    let table = run_cli(&cluster, &["db", "activity"]).await?;
    let words: Vec<&str> = table.split_whitespace().collect();
    ensure!(words.join(" ").contains(" 3 1,200 copy items"), "{table}");

    let query = "select coalesce(rows_written, rows_received) from pg_stat_activity where pid = $1";
    assert_eq!(reader.query_one(query, &[&pid]).await?.get::<_, Option<i64>>(0), None);

    // The statement runs again after its wait, which must not count its rows twice.
    holder.batch_execute("begin; insert into items values (-3)").await?;
    let release = async {
        wait_for_activity(&cluster, "wait_event_type = 'Lock' and rows_written > 1200").await?;
        anyhow::Ok(holder.batch_execute("rollback").await?)
    };
    tokio::try_join!(async { anyhow::Ok(sink.as_mut().finish().await?) }, release)?;
    wait_for_activity(&cluster, "rows_written = 1203 and rows_received is null").await?;

    let terminate = "select pg_terminate_backend($1)";
    assert_eq!(read_sqlstate(reader.execute(terminate, &[&pid]).await), "42501");
    run_cli(&cluster, &["db", "terminate", &pid.to_string()]).await?;
    // This waits for the loader's lock, and succeeds only after its rollback.
    tokio::time::timeout(SOON, holder.batch_execute("insert into items values (1)")).await??;
    assert_eq!(cluster.client(3).query_rows("select id from items").await?, json!([[1]]));
    Ok(())
}

#[tokio::test]
async fn any_node_lists_and_stops_a_runaway_script_or_migration() -> Result<()> {
    let (cluster, _) = start_cluster(3).await?;
    let client = cluster.client(2);
    let operator = cluster.client(3);
    let reader =
        cluster.create_login("reader", "read_only").await?.connect(cluster.node(1)).await?;
    let sql = "begin; create table notes (body text primary key); \
               insert into notes values ('sesame'); \
               do $$ begin loop perform 'sesame' from notes; end loop; end $$; commit";
    let script = json!({ "sql": sql });
    let file = json!({ "version": "1", "name": "runaway", "sql": sql });
    let migration = json!({ "action": "start", "file": file, "snapshot": "none" });
    for (path, body, function) in [
        ("/admin/sql", &script, "pg_cancel_backend"),
        ("/admin/sql/migrations", &migration, "pg_terminate_backend"),
    ] {
        let stop = async {
            let pid = wait_for_activity(&cluster, "rows_written = 1 and query ~ 'sesame'").await?;
            let query = "select query from pg_stat_activity where pid = $1";
            let shown: String = reader.query_one(query, &[&pid]).await?.get(0);
            ensure!(shown.contains("notes") && !shown.contains("sesame"), "{shown}");
            let signal = format!("select {function}({pid})");
            assert_eq!(read_sqlstate(reader.batch_execute(&signal).await), "42501");
            assert_eq!(operator.query_rows(&signal).await?, json!([[true]]));
            anyhow::Ok(pid)
        };
        let (response, pid) = tokio::try_join!(client.post(path, body), stop)?;
        ensure!(response.body["sql"]["sqlstate"] == "57014", "{path}: {response}");
        let remains = format!(
            "select query from pg_stat_activity where pid = {pid} \
             union all select tablename::text from pg_tables where tablename = 'notes'"
        );
        assert_eq!(operator.query_rows(&remains).await?, json!([]));
    }
    Ok(())
}
