//! Tests that a connection is limited by its own timeout settings, and not by the timeouts of HTTP
//! requests.

use anyhow::Result;
use cluster_tests::Options;

use super::{OK, SOON, expect, start_cluster, start_cluster_with, wait_until_closed};

#[tokio::test]
async fn slow_statements_outlast_the_request_timeout_on_a_follower() -> Result<()> {
    let args = vec!["--limit".to_owned(), "request_ms_max=500".to_owned()];
    let (cluster, login) = start_cluster_with(3, Options { args, ..Options::unproxied() }).await?;
    let leader = cluster.wait_leader(SOON).await?;
    let client = login.connect(cluster.node(leader.id % 3 + 1)).await?;
    expect(&client, "create table notes (id serial primary key, body text)", OK).await?;
    let rows = vec!["('a note')"; 20_000].join(", ");
    client.batch_execute(&format!("insert into notes (body) values {rows}")).await?;
    let bodies = vec!["a longer note"; 6_000];
    client.execute("insert into notes (body) select unnest($1::text[])", &[&bodies]).await?;
    expect(&client, "alter table notes add check (body <> '')", OK).await?;
    expect(&client, "select count(*) from notes", "26000").await
}

#[tokio::test]
async fn the_idle_limit_can_be_raised_switched_off_and_restored() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let name = "idle_in_transaction_session_timeout";
    let raised = login.connect(cluster.node(1)).await?;
    let unlimited = login.connect(cluster.node(1)).await?;
    let restored = login.connect(cluster.node(1)).await?;
    for (client, id, change) in [
        (&raised, 3, format!("set local {name} = '1h'")),
        (&unlimited, 4, format!("set {name} = 0")),
        (&restored, 5, format!("set {name} = 0; reset {name}")),
    ] {
        expect(client, &format!("begin; insert into test values ({id}, 0); {change}"), OK).await?;
    }
    // This insert waits for the row lock of `restored`, until the default idle timeout ends that
    // transaction. It became idle last, so the other two have been idle for longer by then.
    let observer = login.connect(cluster.node(1)).await?;
    let waiting = observer.batch_execute("insert into test values (5, 50)");
    tokio::time::timeout(SOON * 2, waiting).await??;
    wait_until_closed(&cluster, &restored).await?;
    expect(&raised, "commit", OK).await?;
    expect(&unlimited, "commit", OK).await?;
    expect(&observer, "select id from test where value = 0 order by id", "3 4").await
}

#[tokio::test]
async fn the_transaction_timeout_interrupts_a_statement_on_the_leader() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let holder = login.connect(cluster.node(1)).await?;
    let waiter = login.connect(cluster.node(1)).await?;
    expect(&holder, "begin; update test set value = 0", OK).await?;
    expect(&waiter, "begin; set transaction_timeout = 200; delete from test", "25P04").await?;
    wait_until_closed(&cluster, &waiter).await?;
    expect(&holder, "commit; select count(*) from test", "2").await
}
