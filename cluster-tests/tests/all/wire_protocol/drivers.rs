//! psql, psycopg and tokio-postgres.

use std::path::Path;

use anyhow::{Result, ensure};
use cluster_tests::{PostgresServer, skip_test};
use serde_json::json;
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio_postgres::NoTls;

use super::{SOON, read_sqlstate, start_cluster};

#[tokio::test]
async fn psql_and_psycopg_work() -> Result<()> {
    let tools = PostgresServer::find_binaries().ok().zip(std::env::var_os("AERODB_PYTHON"));
    let Some((binaries, python)) = tools else {
        skip_test("psql or AERODB_PYTHON is missing; run deploy/test all");
        return Ok(());
    };
    let (cluster, login) = start_cluster(1).await?;
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/all/wire_protocol/drivers.py");
    let mut command = Command::new(python);
    command.arg(script).env("DATABASE_URL", login.url(cluster.node(1)));
    let output = command.env("PSQL", binaries.join("psql")).kill_on_drop(true).output().await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

#[tokio::test]
async fn a_portal_returns_binary_rows_in_parts() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let mut client = login.connect(cluster.node(1)).await?;
    let transaction = client.transaction().await?;
    let portal = transaction.bind("select unnest($1::int4[])", &[&vec![1_i32, 2, 3]]).await?;
    for expected in [vec![1, 2], vec![3], vec![]] {
        let rows = transaction.query_portal(&portal, 2).await?;
        assert_eq!(rows.iter().map(|row| row.get(0)).collect::<Vec<i32>>(), expected);
    }
    Ok(())
}

#[tokio::test]
async fn any_node_shows_cancels_and_terminates_a_connection() -> Result<()> {
    let (cluster, login) = start_cluster(3).await?;
    let holder = login.connect(cluster.node(1)).await?;
    let waiter = login.connect(cluster.node(2)).await?;
    let holder_id: i32 = holder.query_one("select pg_backend_pid()", &[]).await?.get(0);
    let lock = "select pg_advisory_lock(4711)";
    holder.batch_execute(lock).await?;
    let operator = cluster.client(3);
    let is_blocked = || async {
        let query = "select pg_blocking_pids(pid), query from pg_stat_activity \
                     join pg_locks using (pid) where not granted";
        let rows = operator.query_rows(query).await?;
        ensure!(rows == json!([[[holder_id], lock]]), "{rows}");
        Ok(())
    };
    // Node 3 has neither connection, but shows the wait and cancels it (57014, `query_canceled`).
    let cancel = async {
        cluster.wait_until(SOON, "the wait", is_blocked).await?;
        let list = operator.get("/admin/connections").await?.ok()?.body;
        ensure!(list["connections"][1]["blocked_by"] == json!([holder_id]), "{list}");
        let socket = TcpStream::connect(cluster.node(3).postgres_addr()).await?;
        anyhow::Ok(waiter.cancel_token().cancel_query_raw(socket, NoTls).await?)
    };
    let wait = async { anyhow::Ok(read_sqlstate(waiter.batch_execute(lock).await)) };
    assert_eq!(tokio::try_join!(wait, cancel)?.0, "57014");

    // A read-only login sees queries without their literals, and cannot terminate a connection.
    let reader =
        cluster.create_login("reader", "read_only").await?.connect(cluster.node(3)).await?;
    let query = "select query from pg_stat_activity where pid = $1";
    let shown: String = reader.query_one(query, &[&holder_id]).await?.get(0);
    assert_eq!(shown, "select pg_advisory_lock(?)");
    let terminate = "select pg_terminate_backend($1)";
    assert_eq!(read_sqlstate(reader.execute(terminate, &[&holder_id]).await), "42501");
    let as_client = waiter.batch_execute("set local role anon; table pg_stat_activity").await;
    assert_eq!(read_sqlstate(as_client), "42501");

    waiter.execute(terminate, &[&holder_id]).await?;
    tokio::time::timeout(SOON, waiter.batch_execute(lock)).await??;
    ensure!(holder.batch_execute("select 1").await.is_err());
    Ok(())
}
