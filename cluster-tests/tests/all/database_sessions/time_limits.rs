//! Tests that a connection is limited by its own timeout settings, and not by the timeouts of HTTP
//! requests.

use anyhow::Result;
use cluster_tests::Options;
use serde_json::json;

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
async fn an_idle_transaction_is_ended_only_if_a_request_waits_for_it() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let name = "idle_in_transaction_session_timeout";
    let connect = || login.connect(cluster.node(1));
    let harmless = connect().await?;
    let awaited = connect().await?;
    let unlimited = connect().await?;
    let restored = connect().await?;
    for (client, id, change) in [
        (&harmless, 3, String::new()),
        (&awaited, 4, String::new()),
        (&unlimited, 5, format!("set {name} = 0")),
        (&restored, 6, format!("set {name} = 0; reset {name}")),
    ] {
        expect(client, &format!("begin; insert into test values ({id}, 0); {change}"), OK).await?;
    }
    // A request gives up sooner than the limit, so each is sent until it succeeds.
    let http = cluster.client(1);
    let request = async |id: i32| {
        while !http.post("/rest/v1/test", &json!({ "id": id })).await?.status.is_success() {}
        anyhow::Ok(())
    };
    // `restored` became idle last, so the others have been idle for longer when it is ended.
    let waiter = connect().await?;
    tokio::select! {
        biased;
        result = waiter.batch_execute("insert into test values (4, 40)") => panic!("{result:?}"),
        result = request(5) => panic!("{result:?}"),
        result = tokio::time::timeout(SOON * 3, request(6)) => result??,
    }
    wait_until_closed(&cluster, &restored).await?;
    for client in [&harmless, &awaited, &unlimited] {
        expect(client, "commit", OK).await?;
    }
    expect(&harmless, "select id from test where value = 0 order by id", "3 4 5").await
}

#[tokio::test(flavor = "multi_thread")]
async fn hundreds_of_transactions_can_be_open_at_once() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let mut clients = Vec::new();
    for id in 3..303 {
        let client = login.connect(cluster.node(1)).await?;
        expect(&client, &format!("begin; insert into test values ({id}, 0)"), OK).await?;
        clients.push(client);
    }
    for client in &clients {
        expect(client, "commit", OK).await?;
    }
    expect(&clients[0], "select count(*) from test", "302").await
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
