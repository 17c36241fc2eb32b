//! HTTP requests from SQL are sent after the commit, and only to permitted addresses.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, Options, TestClient};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;

use super::{SOON, expect_sqlstate};
use crate::mock_http::{MockConnection, read_request, start_server, start_server_at};

const SCHEMA: &str = "
    create table shipments (id text primary key, url text);
    create function announce() returns trigger language plpgsql security definer as $$
    begin
      perform net.http_post(url := new.url, body := jsonb_build_object('id', new.id));
      return new;
    end $$;
    create trigger announce after insert on shipments for each row execute function announce();
    create function ship_and_fail(target text) returns void language plpgsql as $$
    begin insert into shipments values ('failed', target); raise exception 'cancelled'; end $$;
    create function ship_and_recover(target text) returns void language plpgsql as $$
    begin
      begin
        insert into shipments values ('caught', target);
        raise exception 'cancelled';
      exception when others then null;
      end;
      insert into shipments values ('recovered', target);
    end $$;";

/// The ID in each received request, and whether its row was readable at that time.
type ReceivedShipments = Arc<Mutex<Vec<(String, bool)>>>;

/// Records a request, and redirects the shipment `redirected` to `redirect_url`.
async fn receive_shipment(
    mut connection: MockConnection,
    client: TestClient,
    received: ReceivedShipments,
    redirect_url: String,
) -> Result<()> {
    let body: Value = serde_json::from_slice(&read_request(&mut connection).await?.1)?;
    let id = body["id"].as_str().context("no id")?;
    let is_committed = client.get(&format!("/api/shipments/{id}")).await?.status == 200;
    let status = if id == "redirected" {
        format!("307 Temporary Redirect\r\nlocation: {redirect_url}")
    } else {
        "200 OK".to_owned()
    };
    let head = format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
    connection.write_all(head.as_bytes()).await?;
    received.lock().unwrap().push((id.to_owned(), is_committed));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_sends_requests_after_the_commit_and_under_the_network_guard() {
    let args = vec!["--private-networks=127.0.0.1/32".to_owned()];
    let cluster = Cluster::start(3, Options { args, ..Options::unproxied() }).await.unwrap();
    cluster.define_sql(SCHEMA).await.unwrap();
    let client = cluster.client(2);

    // A second mock, on a loopback address outside the permitted range.
    let forbidden_connections = Arc::new(AtomicUsize::new(0));
    let counter = forbidden_connections.clone();
    let forbidden_url = start_server_at("127.0.0.2", move |_| {
        counter.fetch_add(1, Ordering::Relaxed);
        async { Ok(()) }
    })
    .await;
    let received = ReceivedShipments::default();
    let (reader, log, redirect_url) = (cluster.client(3), received.clone(), forbidden_url.clone());
    let url = start_server(move |connection| {
        receive_shipment(connection, reader.clone(), log.clone(), redirect_url.clone())
    })
    .await;

    let target = json!({ "target": url });
    expect_sqlstate(&client.call_rpc("ship_and_fail", &target).await.unwrap(), "P0001").unwrap();
    client.call_rpc("ship_and_recover", &target).await.unwrap().ok().unwrap();
    let forbidden = json!({ "id": "forbidden", "url": forbidden_url });
    client.post("/rest/v1/shipments", &forbidden).await.unwrap().ok().unwrap();

    let wait_for = async |id: &str| {
        let has_arrived = || async {
            let received = received.lock().unwrap();
            ensure!(received.iter().any(|(found, _)| found == id), "{received:?}");
            Ok(())
        };
        cluster.wait_until(SOON, &format!("the request for {id}"), has_arrived).await.unwrap();
    };
    wait_for("recovered").await;
    // Each of these is queued after the previous one has arrived, so the earlier requests have had
    // their turn by the end.
    for id in ["redirected", "later", "last"] {
        let shipment = json!({ "id": id, "url": url });
        client.post("/api/shipments", &shipment).await.unwrap().ok().unwrap();
        wait_for(id).await;
    }

    let mut received = received.lock().unwrap().clone();
    received.sort();
    // Delivery is at least once.
    received.dedup();
    let expected = ["last", "later", "recovered", "redirected"].map(|id| (id.to_owned(), true));
    assert_eq!(received, expected);
    assert_eq!(forbidden_connections.load(Ordering::Relaxed), 0, "the guard let a request pass");
}
