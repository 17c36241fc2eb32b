//! What requests add to the write path: concurrency, retries, transactions and assigned IDs.

use tokio::task::JoinSet;

use super::*;

const CLIENT_COUNT: u64 = 64;
const WRITES_PER_CLIENT: u64 = 3;

const SCHEMA: &str = "
    create table rooms (id int primary key, writer int, version int not null default 0);
    create function count_version() returns trigger language plpgsql
      as 'begin new.version := old.version + 1; return new; end';
    create trigger count_version before update on rooms
      for each row execute function count_version();
    create table visits (id serial primary key);
    create table jobs (id int primary key);
    create table teams (id text primary key, name text unique);
    create table members (id text primary key, team text references teams on delete cascade);
    create table kits (id text primary key, team text references teams (name) on update cascade);
    create table kit_updates (at timestamptz);
    create function log_update() returns trigger language plpgsql
      as 'begin insert into kit_updates values (now()); return null; end';
    create trigger log_update after update on kits execute function log_update();
    create table projects (id bigint generated always as identity primary key);
    create view new_projects with (security_invoker = on) as select id from projects;
    create function add_project() returns trigger language plpgsql security definer
      as 'begin insert into projects default values; return new; end';
    create trigger add instead of insert on new_projects
      for each row execute function add_project();
    grant insert on new_projects to public;
    insert into rooms values (1);
    insert into jobs values (1), (2), (3);
    insert into teams values ('a', 'A'), ('b', 'B');
    insert into members values ('x', 'a');";

#[tokio::test(flavor = "multi_thread")]
async fn requests_keep_their_guarantees_on_sql_tables() -> Result<()> {
    let cluster = Cluster::start(3, Options::unproxied()).await?;
    cluster.define_sql(SCHEMA).await?;
    let service = &cluster.client(1);
    assert_checks_pass(&[
        ("one row", write_one_row_concurrently(&cluster).await),
        ("retry", retry_a_limited_delete(service).await),
        ("transaction", enforce_keys_after_the_last_operation(service).await),
        ("identity", refuse_a_used_identity(service).await),
        ("explicit keys", number_documents_after_explicit_keys(service).await),
        ("scoped key", keep_a_scoped_key_from_definer_triggers(service).await),
    ]);
    Ok(())
}

async fn write_one_row_concurrently(cluster: &Cluster) -> Result<()> {
    let mut writers = JoinSet::new();
    for number in 0..CLIENT_COUNT {
        let client = cluster.client(1 + number % 3);
        // Upserts, limited updates and plain updates must each get a version of their own.
        let (method, query) = match number % 4 {
            0 => (Method::POST, "on_conflict=id"),
            1 => (Method::PATCH, "id=eq.1&order=id&limit=1"),
            _ => (Method::PATCH, "id=eq.1"),
        };
        writers.spawn(async move {
            let mut versions = Vec::new();
            for _ in 0..WRITES_PER_CLIENT {
                let request = client
                    .request(method.clone(), &format!("/rest/v1/rooms?{query}"))
                    .header("Prefer", "return=representation,resolution=merge-duplicates")
                    .json(&json!({ "id": 1, "writer": number }));
                let response = request.send().await?.ok()?;
                ensure!(response.body[0]["writer"] == number, "{response}");
                versions.extend(response.body[0]["version"].as_u64());
            }
            Ok(versions)
        });
    }
    let mut versions = writers.join_all().await.into_iter().collect::<Result<Vec<_>>>()?.concat();
    versions.sort_unstable();
    ensure!(versions.iter().copied().eq(1..=CLIENT_COUNT * WRITES_PER_CLIENT), "{versions:?}");
    Ok(())
}

async fn retry_a_limited_delete(service: &TestClient) -> Result<()> {
    for _ in 0..2 {
        let request = service
            .request(Method::DELETE, "/rest/v1/jobs?id=gt.0&order=id.desc&limit=1&select=id")
            .header("Prefer", "return=representation")
            .header("Idempotency-Key", "take-one");
        let response = request.send().await?;
        ensure!(response.body == json!([{ "id": 3 }]), "{response}");
    }
    expect_rows(service, "select count(*) from jobs", json!([[2]])).await
}

async fn enforce_keys_after_the_last_operation(service: &TestClient) -> Result<()> {
    // In between, member `y` has no team and two teams are named `B`. Only the final state counts,
    // so deleting and reinserting team `a` does not cascade to its member either.
    let operations = json!([
        { "op": "insert", "collection": "members", "document": { "id": "y", "team": "c" } },
        { "op": "delete", "collection": "teams", "id": "a" },
        { "op": "insert", "collection": "teams", "document": { "id": "a", "name": "B" } },
        { "op": "patch", "collection": "teams", "id": "b", "patch": { "name": "A" } },
        { "op": "insert", "collection": "teams", "document": { "id": "c" } },
    ]);
    service.post("/transactions", &json!({ "operations": operations })).await?.ok()?;
    let renames = json!([
        { "op": "patch", "collection": "teams", "id": "b", "patch": { "name": "C" } },
        { "op": "insert", "collection": "teams", "document": { "id": "d" } },
    ]);
    service.post("/transactions", &json!({ "operations": renames })).await?.ok()?;
    // Each transaction has renamed one team.
    expect_rows(service, "select count(*) from kit_updates", json!([[2]])).await?;
    let dangling = json!([
        { "op": "delete", "collection": "teams", "id": "a" },
        { "op": "insert", "collection": "members", "document": { "id": "z", "team": "a" } },
    ]);
    let response = service.post("/transactions", &json!({ "operations": dangling })).await?;
    ensure!(response.code() == Some("reference_violation"), "{response}");
    expect_rows(service, "select team from members order by id", json!([["a"], ["c"]])).await
}

/// A user cannot reuse the ID of a deleted row (428C9, `generated_always`), but the service key
/// can.
async fn refuse_a_used_identity(service: &TestClient) -> Result<()> {
    let user = TestAccount::sign_up(service, "ann").await?.client;
    let id = user.post("/api/projects", &json!({})).await?.ok()?.body["id"].take();
    service.query_rows("delete from projects").await?;
    let document = json!({ "id": id });
    for response in [
        user.post("/api/projects", &document).await?,
        user.put(&format!("/api/projects/{}", format_id(1)), &json!({})).await?,
        user.post("/rest/v1/projects", &json!({ "id": 1 })).await?,
    ] {
        ensure!(read_sqlstate(&response) == Some("428C9"), "{response}");
    }
    service.post("/api/projects", &document).await?.ok().map(drop)
}

/// Offline sync and the document API skip the keys that SQL has inserted, and an explicit ID in
/// the document API advances the sequence.
async fn number_documents_after_explicit_keys(service: &TestClient) -> Result<()> {
    let seed = "insert into visits select n from generate_series(2, 7) n where n <> 5";
    service.query_rows(seed).await?;
    let operations = json!([
        { "op": "insert", "id": "0197c6a0-1c1e-7f3a-8a44-6f7d3d2b1a00", "document": {} },
        { "op": "insert", "id": "0197c6a0-1c1e-7f3a-8a44-6f7d3d2b1a01", "document": {} },
    ]);
    let push = json!({ "client": "x", "changes": [{ "key": "one", "operations": operations }] });
    let response = service.post("/offline/v1/visits/push", &push).await?.ok()?;
    ensure!(response.body["accepted"] == "one", "{response}");
    service.post("/api/visits", &json!({})).await?.ok()?;
    expect_rows(service, "select count(*), max(id) from visits", json!([[8, 8]])).await?;
    service.post("/api/visits", &json!({ "id": format_id(50) })).await?.ok()?;
    expect_rows(service, "select nextval('visits_id_seq')", json!([[51]])).await
}

async fn keep_a_scoped_key_from_definer_triggers(service: &TestClient) -> Result<()> {
    let key = json!({ "name": "worker", "kind": "scoped", "collections": ["jobs"] });
    let key = service.post("/admin/api-keys", &key).await?.ok()?.body;
    let scoped = service.with_token(key["key"].as_str());
    expect_sqlstate(&scoped.post("/rest/v1/new_projects", &json!({ "id": 7 })).await?, "42501")
}
