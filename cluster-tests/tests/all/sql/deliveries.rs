//! Orderly restarts and leadership transfers neither repeat nor drop deliveries.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, Options};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;

use super::SOON;
use crate::mock_http::{read_request, start_server};

/// The receiver's latency, which keeps calls in flight when a node stops.
const RESPONSE_DELAY: Duration = Duration::from_millis(100);
const ROWS: usize = 400;

/// A cluster, and a mock that records the `record.number` of each request.
struct DeliveryTest {
    cluster: Cluster,
    url: String,
    received: Arc<Mutex<Vec<u64>>>,
}

impl DeliveryTest {
    async fn start(nodes: usize) -> Result<Self> {
        let args = vec!["--private-networks=127.0.0.1/32".to_owned()];
        let cluster = Cluster::start(nodes, Options { args, ..Options::unproxied() }).await?;
        let received = Arc::new(Mutex::new(Vec::new()));
        let log = received.clone();
        let url = start_server(move |mut connection| {
            let log = log.clone();
            async move {
                let body: Value = serde_json::from_slice(&read_request(&mut connection).await?.1)?;
                log.lock().unwrap().push(body["record"]["number"].as_u64().context("no number")?);
                tokio::time::sleep(RESPONSE_DELAY).await;
                Ok(connection.write_all(b"HTTP/1.1 204 OK\r\nconnection: close\r\n\r\n").await?)
            }
        });
        Ok(Self { cluster, url: url.await, received })
    }

    /// Waits for `count` different rows, and returns the number of requests.
    async fn wait_for_rows(&self, count: usize) -> Result<usize> {
        let have_arrived = || async {
            let received = self.received.lock().unwrap();
            let distinct = received.iter().collect::<BTreeSet<_>>().len();
            ensure!(distinct >= count, "{distinct} of {count} have arrived");
            Ok(received.len())
        };
        self.cluster.wait_until(SOON, "the deliveries", have_arrived).await
    }

    async fn restart_leader(&self) -> Result<()> {
        let leader = self.cluster.node(self.cluster.wait_leader(SOON).await?.id);
        leader.terminate(SOON).await?;
        leader.start()?;
        self.cluster.wait_ready(SOON).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_webhook_continues_within_a_transaction_on_the_next_leader() -> Result<()> {
    let test = DeliveryTest::start(3).await?;
    let client = test.cluster.client(1);
    client.query_rows("create table orders (number int, id serial primary key)").await?;
    let triggers = json!([{ "kind": "database", "collection": "orders" }]);
    client
        .put("/admin/webhooks/orders", &json!({ "url": test.url, "triggers": triggers }))
        .await?
        .ok()?;
    client
        .query_rows(&format!("insert into orders (number) select generate_series(1, {ROWS})"))
        .await?;
    test.wait_for_rows(ROWS / 10).await?;
    let follower = test.cluster.wait_leader(SOON).await?.id % 3 + 1;
    let path = format!("/cluster/nodes/{follower}/promote");
    let promote = || async { client.post(&path, &json!({})).await?.ok() };
    test.cluster.wait_until(SOON, "the promotion", promote).await?;
    test.wait_for_rows(ROWS / 2).await?;
    test.restart_leader().await?;
    assert_eq!(test.wait_for_rows(ROWS).await?, ROWS);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_webhook_follows_its_table_through_renames() -> Result<()> {
    let test = DeliveryTest::start(1).await?;
    let client = test.cluster.client(1);
    client.query_rows("create table orders (number int primary key, id int)").await?;
    let triggers = json!([{ "kind": "database", "collection": "orders", "form": "row" }]);
    let webhook = json!({ "url": test.url, "triggers": triggers });
    client.put("/admin/webhooks/orders", &webhook).await?.ok()?;
    client.query_rows("insert into orders values (1)").await?;
    test.wait_for_rows(1).await?;
    for statement in [
        "insert into orders values (2)",
        "alter table orders rename to sales",
        "alter table sales rename to purchases",
        "create table orders (number int primary key)",
        "insert into orders values (9)",
        "insert into purchases values (3)",
    ] {
        client.query_rows(statement).await?;
    }
    test.wait_for_rows(3).await?;
    let mut received = test.received.lock().unwrap().clone();
    received.sort_unstable();
    assert_eq!(received, [1, 2, 3]);
    let listed = client.get("/admin/webhooks").await?.ok()?.body;
    assert_eq!(listed["items"][0]["triggers"][0]["collection"], "purchases");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_node_finishes_the_requests_that_it_has_claimed() -> Result<()> {
    let test = DeliveryTest::start(1).await?;
    let send = format!(
        "select net.http_post('{}', jsonb_build_object('record', jsonb_build_object('number', n)))
         from generate_series(1, {ROWS}) n",
        test.url
    );
    test.cluster.client(1).query_rows(&send).await?;
    for part in 1..=5 {
        test.wait_for_rows(part * ROWS / 6).await?;
        test.restart_leader().await?;
    }
    assert_eq!(test.wait_for_rows(ROWS).await?, ROWS);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_and_redirected_requests_reach_the_receiver() -> Result<()> {
    let test = DeliveryTest::start(1).await?;
    let client = test.cluster.client(1);
    client.query_rows("create table orders (number int primary key)").await?;
    let triggers = json!([{ "kind": "database", "collection": "orders", "form": "row" }]);
    let webhook = json!({ "url": test.url, "triggers": triggers });
    client.put("/admin/webhooks/orders", &webhook).await?.ok()?;
    client.query_rows("insert into orders values (42)").await?;
    test.wait_for_rows(1).await?;

    let redirect =
        format!("HTTP/1.1 307 Moved\r\nlocation: {}\r\nconnection: close\r\n\r\n", test.url);
    let moved = start_server(move |mut connection| {
        let redirect = redirect.clone();
        async move {
            read_request(&mut connection).await?;
            Ok(connection.write_all(redirect.as_bytes()).await?)
        }
    });
    let body = json!({ "record": { "number": 43 } });
    client.query_rows(&format!("select net.http_post('{}', '{body}')", moved.await)).await?;
    test.wait_for_rows(2).await?;
    assert_eq!(*test.received.lock().unwrap(), [42, 43]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cli_attaches_functions_to_the_rows_of_a_table() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    cluster.define_sql("create table orders (id int primary key)").await?;
    let client = cluster.client(1);
    client.post("/admin/collections", &json!({ "name": "notes" })).await?.ok()?;
    let guest = concat!(env!("CARGO_MANIFEST_DIR"), "/../api/support/wasm/tests/guest.wasm");
    let deploy = ["function", "deploy", guest, "--on-change=orders", "--on-change=notes"];
    let deploy_and_list_forms = async || {
        crate::backups::check(&cluster, &deploy, 0, &[]).await;
        let triggers = &client.get("/admin/functions/guest").await?.ok()?.body["triggers"];
        anyhow::Ok(json!([triggers[0]["form"], triggers[1]["form"]]))
    };
    assert_eq!(deploy_and_list_forms().await?, json!(["row", null]));

    // A function that was written for documents keeps receiving them.
    let earlier = json!({ "triggers": [{ "kind": "database", "collection": "orders" }] });
    client.patch("/admin/functions/guest", &earlier).await?.ok()?;
    assert_eq!(deploy_and_list_forms().await?, json!([null, null]));
    Ok(())
}
