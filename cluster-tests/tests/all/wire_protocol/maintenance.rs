//! What happens to connections when their node is paused or drained.

use anyhow::{Result, ensure};
use serde_json::json;
use tokio::time::timeout;
use tokio_postgres::NoTls;

use super::{SOON, read_sqlstate, start_cluster};

#[tokio::test]
async fn maintenance_lets_transactions_finish_and_refuses_new_connections() -> Result<()> {
    let (cluster, login) = start_cluster(3).await?;
    let leader = cluster.wait_leader(SOON).await?.id;
    let operator = cluster.client(leader);
    let follower = cluster.node(leader % 3 + 1);
    let url = login.url(follower);
    let request = |action: &str| {
        let path = format!("/cluster/nodes/{}/{action}", follower.id());
        let operator = &operator;
        async move { operator.post(&path, &json!({})).await?.ok() }
    };
    login.connect(follower).await?.batch_execute("create table events (name text)").await?;
    for action in ["pause", "drain"] {
        let writer = cluster.wait_until(SOON, "a connection", || login.connect(follower)).await?;
        writer.batch_execute(&format!("begin; insert into events values ('{action}')")).await?;
        let (_client, idle) = tokio_postgres::connect(&url, NoTls).await?;

        cluster.wait_until(SOON, action, || request(action)).await?;
        // Idle connections get `admin_shutdown`, and new ones `cannot_connect_now`.
        assert_eq!(read_sqlstate(timeout(SOON, idle).await?), "57P01");
        assert_eq!(read_sqlstate(tokio_postgres::connect(&url, NoTls).await), "57P03");
        writer.batch_execute("commit").await?;
        ensure!(writer.batch_execute("select 1").await.is_err());
        if action == "pause" {
            request("resume").await?;
        }
    }
    assert_eq!(operator.query_rows("select count(*) from events").await?, json!([[2]]));
    Ok(())
}
