//! Tables, views and functions that a request selects with `Accept-Profile` or `Content-Profile`.

use cluster_tests::{Cluster, Options};
use reqwest::Method;

use super::*;
use crate::backups::check;

const CONFIG: &str = "[api]\nschemas = [\"shop\", \"graphql_public\", \"auth\"]\n";
const SCHEMA: &str = "
create schema shop;
create schema hidden;
grant usage on schema shop, hidden to authenticated;
create table public.orders (id int primary key);
create table shop.items (id int primary key, label text unique);
create table shop.reviews (id int primary key, about text references shop.items (label));
create table shop.orders (id int primary key, item int references shop.items,
  buyer uuid default auth.uid());
create table hidden.codes (id int primary key);
alter table shop.orders enable row level security;
create policy own on shop.orders to authenticated using (buyer = auth.uid());
create view shop.labels as select id, label from shop.items;
create function shop.twice(n int) returns int language sql as 'select 2 * n';
grant select on shop.items, shop.labels, hidden.codes to anon, authenticated;
grant select, insert on shop.orders, shop.reviews to authenticated;
grant select on shop.items to service_role;
create function shop.own() returns int language sql as 'select 1';
revoke execute on function shop.own() from public;
create table shop.sums (id int primary key, total numeric(38, 0));
grant select, insert on shop.sums to service_role;
insert into shop.items values (1, 'tea');
insert into shop.orders (id, item) values (1, 1);
";

async fn read(client: &TestClient, schema: &str, path: &str) -> Result<TestAnswer> {
    let request = client.request(Method::GET, &format!("/rest/v1/{path}"));
    request.header("accept-profile", schema).send().await
}

async fn post(client: &TestClient, path: &str, body: Value) -> Result<TestAnswer> {
    let request = client.request(Method::POST, &format!("/rest/v1/{path}"));
    let request = request.header("content-profile", "shop");
    request.header("prefer", "return=representation").json(&body).send().await
}

#[tokio::test(flavor = "multi_thread")]
async fn exposed_schemas_are_served_under_their_grants_and_policies() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    cluster.define_sql("select 1").await?;
    let project = tempfile::tempdir()?;
    let directory = project.path().join("migrations");
    std::fs::create_dir(&directory)?;
    std::fs::write(directory.join("1_schema.sql"), SCHEMA)?;
    std::fs::write(project.path().join("config.toml"), CONFIG)?;
    let path = directory.to_str().context("the path is not UTF-8")?;
    check(&cluster, &["migration", "up", "--dir", path], 0, &["exposing the schemas"]).await;

    let service = cluster.client(1);
    let ann = TestAccount::sign_up(&service, "ann").await?.client;
    let tea = json!({ "label": "tea" });
    let ordered =
        post(&ann, "orders?select=id,items(label)", json!({ "id": 2, "item": 1 })).await?;
    assert_eq!(ordered.ok()?.body, json!([{ "id": 2, "items": tea }]));
    // Only SQL knows a key that does not refer to a primary key.
    let review = json!({ "id": 7, "about": "tea" });
    let reviewed = post(&ann, "reviews?select=id,items(id)", review).await?;
    assert_eq!(reviewed.ok()?.body, json!([{ "id": 7, "items": { "id": 1 } }]));
    assert_eq!(post(&ann, "rpc/twice", json!({ "n": 4 })).await?.ok()?.body, json!(8));
    for (schema, path, rows) in [
        ("shop", "orders?select=id", json!([{ "id": 2 }])),
        ("shop", "orders?select=labels(label)", json!([{ "labels": tea }])),
        ("shop", "labels?select=label", json!([tea])),
        ("public", "orders", json!([])),
    ] {
        assert_eq!(read(&ann, schema, path).await?.ok()?.body, rows, "{schema}: {path}");
    }

    // One idempotency key and body in two schemas are two writes.
    for schema in ["public", "shop"] {
        let request = ann.request(Method::POST, "/rest/v1/orders").header("idempotency-key", "k");
        request.header("content-profile", schema).json(&json!({ "id": 3 })).send().await?.ok()?;
        let rows = read(&ann, schema, "orders?select=id&id=eq.3").await?.ok()?.body;
        assert_eq!(rows, json!([{ "id": 3 }]), "{schema}");
    }

    let anonymous = service.with_token(None);
    for (client, schema, path, code) in [
        (&anonymous, "shop", "items", "42501"),
        (&anonymous, "shop", "labels", "42501"),
        (&anonymous, "shop", "rpc/twice?n=1", "42501"),
        (&ann, "shop", "codes", "PGRST205"),
        (&ann, "shop", "rpc/triple?n=1", "PGRST202"),
        (&ann, "hidden", "codes", "PGRST106"),
        (&service, "auth", "users", "PGRST106"),
        (&service, "shop", "orders", "42501"),
    ] {
        let response = read(client, schema, path).await?;
        expect_sqlstate(&response, code).with_context(|| format!("{schema}: {path}"))?;
    }
    expect_sqlstate(&post(&ann, "items", json!({ "id": 2 })).await?, "42501")?;

    assert_eq!(read(&service, "shop", "items?select=label").await?.ok()?.body, json!([tea]));
    expect_sqlstate(&post(&service, "items", json!({ "id": 2 })).await?, "42501")?;
    expect_sqlstate(&post(&service, "rpc/own", json!({})).await?, "42501")?;
    let exact = json!({ "id": 1, "total": 123_456_789_012_345_678_i64 });
    assert_eq!(post(&service, "sums", exact.clone()).await?.ok()?.body, json!([exact]));
    expect_sqlstate(&post(&service, "sums", json!({ "id": 2, "total": 1e17 })).await?, "22003")?;

    cluster.define_sql("alter role authenticator reset pgrst.db_schemas").await?;
    expect_sqlstate(&read(&ann, "shop", "items").await?, "PGRST106")?;
    let direct = ann.get("/rest/v1/shop_items").await?;
    ensure!(!direct.body.to_string().contains(r#""tea""#), "the table is still open: {direct}");
    Ok(())
}
