//! Native filters, sorts and aggregates use the column types of a SQL table.

use cluster_tests::{Cluster, Options};
use reqwest::Method;

use super::*;

const SCHEMA: &str = "
create extension citext;
create table customers (id bigint primary key);
create table orders (
  id int primary key, customer bigint references customers, email citext, wait interval,
  code text, token uuid);
insert into customers values (-1), (1), (2);
insert into orders values
  (1, 1, 'Ann@example.com', '10 days', '1000', 'abcdef00-0000-4000-8000-000000000000'),
  (2, 1, 'ben@example.com', '2 days', 'x', null),
  (3, 2, null, '48 hours', null, null),
  (4, -1, null, null, null, null);";

async fn send(client: &TestClient, method: Method, path: &str, filter: &Value) -> Result<Value> {
    let request = client.request(method, path).query(&[("filter", &filter.to_string())]);
    Ok(request.send().await?.ok()?.body)
}

fn list_keys(items: &Value) -> Vec<u64> {
    let items = items.as_array().into_iter().flatten();
    items.filter_map(|item| item["id"].as_str()?.parse().ok()).collect()
}

#[tokio::test]
async fn reads_compare_values_of_the_column_type() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    cluster.define_sql(SCHEMA).await?;
    let client = cluster.client(1);
    for (filter, expected) in [
        (json!({ "id": 2 }), &[2][..]),
        (json!({ "id": { "$gt": 2 } }), &[3, 4]),
        (json!({ "id": { "$gte": 1.5, "$lte": 3.5 } }), &[2, 3]),
        (json!({ "id": { "$not": { "$lt": "3" } } }), &[3, 4]),
        (json!({ "customer": "0000000000000001" }), &[1, 2]),
        (json!({ "customer": { "$lt": 0 } }), &[4]),
        (json!({ "customer": { "$nin": [1, "0000000000000002", "none"] } }), &[4]),
        (json!({ "$or": [{ "code": 1000 }, { "customer": 2.0 }] }), &[1, 3]),
        (json!({ "token": "ABCDEF00-0000-4000-8000-000000000000" }), &[1]),
        (json!({ "email": "ann@EXAMPLE.com" }), &[1]),
        (json!({ "email": { "$ne": "ANN@example.com" } }), &[2, 3, 4]),
        (json!({ "email": { "$in": ["BEN@example.com", null] } }), &[2, 3, 4]),
        (json!({ "wait": "2 days" }), &[2, 3]),
        (json!({ "wait": { "$gt": "3 days", "$exists": true } }), &[1]),
    ] {
        let page = send(&client, Method::GET, "/api/orders", &filter).await?;
        ensure!(list_keys(&page["items"]) == expected, "{filter}: {page}");
    }
    let page = client.get("/api/orders?order=wait.desc&limit=1").await?.ok()?.body;
    ensure!(list_keys(&page["items"]) == [1], "{page}");
    let totals = json!({ "aggregates": { "sum": { "sum": "customer" }, "mean": { "avg": "id" } } });
    let groups = client.post("/api/orders/query", &totals).await?.ok()?.body;
    ensure!(groups["items"] == json!([{ "sum": 3, "mean": 2.5 }]), "{groups}");
    Ok(())
}

#[tokio::test]
async fn writes_and_the_change_feed_compare_values_of_the_column_type() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    cluster.define_sql(SCHEMA).await?;
    let client = cluster.client(1);
    let since = client.get("/api/orders").await?.revision().context("no revision")?;
    let delete_if = |condition: Value| {
        let id = "0000000000000001";
        let delete = json!({ "op": "delete", "collection": "orders", "id": id, "if": condition });
        json!({ "operations": [delete] })
    };
    let unless_own = delete_if(json!({ "customer": { "$ne": 1 } }));
    client.post("/transactions", &unless_own).await?.expect_status(409)?;

    send(&client, Method::DELETE, "/api/orders", &json!({ "customer": { "$ne": 1 } })).await?;
    let others = json!({ "email": { "$ne": "ANN@example.com" }, "$and": [{ "id": { "$gt": 0 } }] });
    send(&client, Method::DELETE, "/api/orders?limit=10", &others).await?;
    expect_rows(&client, "select id from orders", json!([[1]])).await?;

    let path = format!("/api/orders/_changes?since={since}");
    let changes = send(&client, Method::GET, &path, &json!({ "customer": 2 })).await?;
    let lines = changes.as_str().context("the feed is not NDJSON")?.lines();
    let events = lines.map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
    ensure!(list_keys(&events.into()) == [3], "{changes}");
    Ok(())
}
