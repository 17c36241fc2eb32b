//! Policies that need SQL predicates, through DDL and on each kind of route.

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Options, TestClient};
use reqwest::Method;
use serde_json::{Value, json};

use super::{TestAccount, assert_checks_pass, expect_sqlstate};

const SCHEMA: &str = "
    create type grade as enum ('lead', 'guest');
    create table seats (id text primary key, team text not null, holder uuid, grade grade);
    create table cards (id text primary key, team text not null, note text);
    create table loops (id text primary key, parent text);
    alter table seats enable row level security;
    alter table cards enable row level security;
    alter table loops enable row level security;
    create function sits_in(wanted text, as_grade grade default null) returns boolean
    language plpgsql stable security definer as $$
    begin
      return exists (select from seats where holder = auth.uid() and team = wanted
                     and (as_grade is null or grade = as_grade));
    end $$;
    create function has_grade(wanted grade) returns boolean language sql security definer
    as 'select exists (select from seats where holder = auth.uid() and grade = wanted)';
    create function has_grade(wanted text) returns boolean language sql as 'select false';
    create policy teammates on seats using (sits_in(team));
    create policy readers on cards for select
    using (exists (select from seats where seats.team = cards.team));
    create policy writers on cards for insert with check (has_grade('lead'::grade));
    create policy editors on cards for update using (sits_in(team, 'lead'));
    create policy parents on loops using (exists (select from loops p where p.id = loops.parent));
    create policy shared on storage.objects using (sits_in((storage.foldername(name))[1]));
    create table pins (id text primary key, card text references cards);
    create table memos (id text primary key, team text, body text);
    alter table memos enable row level security;
    create policy teammates on memos using (sits_in(team));
    create index on memos using gin (to_tsvector('english', body));
    alter table cards set (aerodb.client_history = on);
    alter role authenticator set pgrst.db_aggregates_enabled = true;
    insert into cards values ('r', 'red', null), ('b', 'blue', null);
    insert into pins values ('1', 'r'), ('2', 'b');
    insert into memos values ('r', 'red', 'green tea'), ('b', 'blue', 'black tea');";

#[tokio::test(flavor = "multi_thread")]
async fn policies_with_predicates_apply_on_every_route() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    cluster.define_sql(SCHEMA).await.unwrap();
    let service = cluster.client(2);
    let ann = TestAccount::sign_up(&service, "ann").await.unwrap();
    let ben = TestAccount::sign_up(&service, "ben").await.unwrap();
    let seats = format!(
        "insert into seats values ('ann', 'red', '{}', 'lead'), ('ben', 'blue', '{}', 'guest')",
        ann.id, ben.id
    );
    service.query_rows(&seats).await.unwrap();
    assert_checks_pass(&[
        ("reads", check_reads(&ann.client).await),
        ("embedding and the feed", check_other_reads(&ann.client).await),
        ("writes", check_writes(&ann.client, &ben.client).await),
        ("files", check_files(&service, &ann.client, &ben.client).await),
        ("offline sync", check_offline_sync(&cluster, &service, &ben.client).await),
        ("a change does not authorize itself", check_own_seat(&ann.client).await),
    ]);
}

async fn check_reads(ann: &TestClient) -> Result<()> {
    let rows = ann.get("/rest/v1/cards?select=id").await?;
    ensure!(rows.body == json!([{ "id": "r" }]), "{rows}");
    let page = ann.get("/api/cards?count=exact").await?.ok()?;
    ensure!(page.body["count"] == 1, "{page}");
    ann.get("/api/cards/r").await?.ok()?;
    ann.get("/api/cards/r/_history").await?.ok()?;
    ann.get("/api/cards/b").await?.expect_status(404)?;
    expect_sqlstate(&ann.get("/rest/v1/loops").await?, "42P17")
}

async fn check_other_reads(ann: &TestClient) -> Result<()> {
    for (path, expected) in [
        ("pins?select=cards(id)&order=id", json!([{ "cards": { "id": "r" } }, { "cards": null }])),
        ("pins?select=id,cards!inner()", json!([{ "id": "1" }])),
        ("cards?select=count()", json!([{ "count": 1 }])),
        ("memos?select=id&body=wfts(english).tea", json!([{ "id": "r" }])),
    ] {
        let rows = ann.get(&format!("/rest/v1/{path}")).await?;
        ensure!(rows.body == expected, "{path}: {rows}");
    }
    let feed = ann.get("/api/cards/_changes?limit=100").await?.ok()?.body.to_string();
    ensure!(feed.contains("red") && !feed.contains("blue"), "{feed}");
    Ok(())
}

async fn check_writes(ann: &TestClient, ben: &TestClient) -> Result<()> {
    let card = json!({ "id": "s", "team": "red" });
    expect_sqlstate(&ben.post("/rest/v1/cards", &card).await?, "42501")?;
    ann.post("/rest/v1/cards", &card).await?.ok()?;
    let note = json!({ "note": "seen" });
    ann.patch("/rest/v1/cards?note=is.null", &note).await?.ok()?;
    ensure!(ann.get("/api/cards/s").await?.body["note"] == "seen");
    ensure!(ben.get("/api/cards/b").await?.ok()?.body["note"] == Value::Null);
    ben.patch("/api/cards/b", &note).await?.expect_status(403).map(drop)
}

async fn check_files(service: &TestClient, ann: &TestClient, ben: &TestClient) -> Result<()> {
    service.post("/storage/v1/bucket", &json!({ "name": "files" })).await?.ok()?;
    let path = "/storage/v1/object/files/red/plan.txt";
    let upload = |client: &TestClient| client.request(Method::POST, path).bytes("text/plain", "1");
    ensure!(upload(ben).send().await?.status.is_client_error());
    upload(ann).send().await?.ok()?;
    ann.get(path).await?.ok()?;
    ensure!(ben.get(path).await?.status.is_client_error());
    Ok(())
}

async fn check_offline_sync(
    cluster: &Cluster,
    service: &TestClient,
    ben: &TestClient,
) -> Result<()> {
    let path = "/offline/v1/cards/pull";
    // A change of the catalog, such as the end of an index build, also asks for a comparison.
    let settle = || async {
        let first = ben.post(path, &json!({})).await?.ok()?;
        ensure!(first.body["documents"].as_array().map(Vec::len) == Some(1), "{first}");
        let next = json!({ "since": first.body["revision"], "access": first.body["access"] });
        ensure!(ben.post(path, &next).await?.ok()?.body["compare"] == false);
        Ok(next)
    };
    let next = cluster.wait_until(super::SOON, "a stable access digest", settle).await?;
    service.delete("/api/seats/ben").await?.ok()?;
    ensure!(ben.post(path, &next).await?.ok()?.body["compare"] == true);
    Ok(())
}

async fn check_own_seat(ann: &TestClient) -> Result<()> {
    let path = "/rest/v1/seats?id=eq.ann";
    expect_sqlstate(&ann.patch(path, &json!({ "team": "blue" })).await?, "42501")?;
    ann.patch(path, &json!({ "holder": null })).await?.ok()?;
    let rows = ann.get("/rest/v1/cards").await?;
    ensure!(rows.body == json!([]), "{rows}");
    Ok(())
}
