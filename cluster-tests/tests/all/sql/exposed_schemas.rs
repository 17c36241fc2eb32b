//! `aerodb migration up` exposes the schemas that `config.toml` lists.

use cluster_tests::{Cluster, Options};
use reqwest::Method;

use super::*;
use crate::backups::check;

const CONFIG: &str = "[api]\nschemas = [\"shop\", \"graphql_public\", \"auth\"]\n";
const SCHEMA: &str = "
create schema shop;
create schema hidden;
create table shop.items (id int primary key);
create table hidden.codes (id int primary key);
grant usage on schema shop, hidden to service_role;
grant select on shop.items, hidden.codes to service_role;
insert into shop.items values (1);
";

async fn read(client: &TestClient, schema: &str, path: &str) -> Result<TestAnswer> {
    let request = client.request(Method::GET, &format!("/rest/v1/{path}"));
    request.header("accept-profile", schema).send().await
}

#[tokio::test(flavor = "multi_thread")]
async fn migrations_expose_the_configured_schemas() -> Result<()> {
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
    assert_eq!(read(&service, "shop", "items").await?.ok()?.body, json!([{ "id": 1 }]));
    expect_sqlstate(&read(&service, "hidden", "codes").await?, "PGRST106")?;
    expect_sqlstate(&read(&service, "auth", "users").await?, "PGRST106")
}
