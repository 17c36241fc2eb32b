//! Policies from SQL on routes other than `/rest/v1`: tables in private schemas, and files.

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Options, TestClient};
use reqwest::Method;
use serde_json::json;

use super::{TestAccount, assert_checks_pass, expect_result};

const SCHEMA: &str = "
    create table ranks (id text primary key, holder uuid);
    create function has_rank() returns boolean language plpgsql security definer
      set search_path = '' as $$
      begin return exists (select 1 from ranks where holder = auth.uid()); end $$;

    create schema inner_circle;
    grant usage on schema inner_circle to authenticated;
    create table inner_circle.passes (id text primary key, holder uuid);
    alter table inner_circle.passes enable row level security;
    grant select on inner_circle.passes to authenticated;
    create policy own on inner_circle.passes for select using (holder = auth.uid());
    create function count_passes() returns bigint language sql
      as 'select count(*) from inner_circle.passes';

    create policy readers on storage.objects for select using (true);
    create policy uploaders on storage.objects for insert with check (true);
    create policy cleaners on storage.objects for delete using (has_rank());";

#[tokio::test(flavor = "multi_thread")]
async fn policies_protect_private_schemas_and_files() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    cluster.define_sql(SCHEMA).await.unwrap();
    let service = cluster.client(2);
    let TestAccount { id, client: ann, .. } = TestAccount::sign_up(&service, "ann").await.unwrap();
    let rows = format!(
        "insert into ranks values ('1', '{id}');
         insert into inner_circle.passes values ('a', '{id}'), ('b', null)"
    );
    service.query_rows(&rows).await.unwrap();
    assert_checks_pass(&[
        ("other schemas", check_other_schemas(&ann).await),
        ("files", check_files(&service, &ann).await),
    ]);
}

async fn check_other_schemas(ann: &TestClient) -> Result<()> {
    expect_result(ann, "count_passes", json!({}), json!(1)).await?;
    let direct = ann.get("/api/inner_circle_passes/a").await?;
    ensure!(direct.status.is_client_error(), "{direct}");
    let get = json!({ "op": "get", "collection": "inner_circle_passes", "id": "a" });
    for response in [
        ann.get("/api/inner_circle_passes").await?,
        ann.get("/api/inner_circle_passes/a/_history").await?,
        ann.get("/api/inner_circle_passes/_changes?limit=100").await?,
        ann.post("/offline/v1/inner_circle_passes/pull", &json!({})).await?,
        ann.post("/transactions", &json!({ "operations": [get] })).await?,
    ] {
        ensure!(!response.body.to_string().contains(r#""holder""#), "{response}");
    }
    let rows = ann.get("/rest/v1/inner_circle_passes").await?;
    ensure!(rows.body == json!([]), "{rows}");
    Ok(())
}

/// The policy for deletes fails, which must not affect other operations.
async fn check_files(service: &TestClient, ann: &TestClient) -> Result<()> {
    service.post("/storage/v1/bucket", &json!({ "name": "files" })).await?.ok()?;
    let path = "/storage/v1/object/files/plan.txt";
    ann.request(Method::POST, path).bytes("text/plain", "1").send().await?.ok()?;
    ensure!(!ann.delete(path).await?.status.is_success());
    ann.get(path).await?.ok().map(drop)
}
