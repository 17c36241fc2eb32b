//! Where policies make PostgreSQL fail a statement, and where they only leave it without rows.

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Options, TestAnswer, TestClient};
use reqwest::Method;
use serde_json::{Value, json};

use super::{TestAccount, assert_checks_pass, expect_result, expect_sqlstate};

const SCHEMA: &str = "
    create table shelves (id text primary key, holder uuid, label text);
    create table vaults (id text primary key, shelf text references shelves);
    create table tips (id text primary key, note text);
    create table staff_notes (id text primary key);
    create table crews (id text primary key, member uuid);
    create table ranks (id text primary key, holder uuid, title text);
    create table plans (id text primary key);
    create table drafts (id text primary key, is_hidden boolean not null default false);
    create table maps (id text primary key);
    create table boxes (id text primary key, shelf text references shelves);
    alter table shelves enable row level security;
    alter table tips enable row level security;
    alter table staff_notes enable row level security;
    alter table crews enable row level security;
    alter table plans enable row level security;
    alter table drafts enable row level security;
    alter table maps enable row level security;
    alter table boxes enable row level security;
    revoke all on vaults from anon, authenticated;
    create function count_vaults() returns bigint language sql as 'select count(*) from vaults';

    create policy own on shelves for select using (holder = auth.uid());
    create policy anyone on tips for insert with check (true);
    create policy staff on staff_notes for select
      using (exists (select from auth.users u where u.id = auth.uid()));
    create policy own on crews for select using (member = (select auth.uid()));
    create policy once on crews for insert
      with check (not exists (select from crews c where c.member = auth.uid()));
    create policy chiefs on plans for select
      using ((select title from ranks where holder = auth.uid()) = 'chief');
    create policy everyone on drafts using (true);
    create policy shown on drafts as restrictive for select using (not is_hidden);
    create function has_rank() returns boolean language plpgsql security definer
      set search_path = '' as $$
      begin return exists (select 1 from ranks where holder = auth.uid()); end $$;
    create policy ranked on maps for select using (has_rank());
    create policy own on boxes
      using (shelf in (select id from shelves where holder = auth.uid()));

    create table lids (id text primary key, shelf text);
    alter table lids enable row level security;
    create policy own on lids using (exists (select from shelves s where s.id = lids.shelf
      and (s.holder = auth.uid() or auth.jwt() -> 'app_metadata' ->> 'rank' = 'chief')));
    insert into lids values ('l', 's');

    create table badges (id text primary key, code text unique, site text, unique (site, code));
    create table visits (
      id text primary key, badge text references badges (code),
      shelf text constraint stored_on references shelves);
    create table scans (
      id text primary key, site text, code text,
      foreign key (site, code) references badges (site, code));

    create table words (word text primary key, edits int not null default 0);
    create function count_edit() returns trigger language plpgsql
      as 'begin new.edits := old.edits + 1; return new; end';
    create trigger counted before update on words for each row execute function count_edit();
    insert into words values ('Zoo'), ('ant'), ('bee');

    create sequence knocks;
    create table knock_log (id text primary key);
    create table doors (id text primary key);
    alter table doors enable row level security;
    create function log_knock() returns trigger language plpgsql security definer
      as $$ begin insert into knock_log values (nextval('knocks')::text); return new; end $$;
    create trigger logged before insert on doors for each row execute function log_knock();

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
async fn policies_fail_or_filter_as_in_postgresql() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    cluster.define_sql(SCHEMA).await.unwrap();
    let service = cluster.client(2);
    let TestAccount { id, client: ann, .. } = TestAccount::sign_up(&service, "ann").await.unwrap();
    let rows = format!(
        "insert into shelves values ('s', '{id}', 'old'), ('other', null, null);
         insert into ranks values ('1', '{id}', 'chief'), ('2', '{id}', 'cook');
         insert into plans values ('p');
         insert into badges values ('b', 'code', 'north');
         insert into visits values ('v', 'code', 's');
         insert into scans values ('x', 'north', 'code');
         insert into maps values ('m');
         insert into drafts values ('d', false);
         insert into boxes values ('mine', 's'), ('theirs', 'other');
         insert into inner_circle.passes values ('a', '{id}'), ('b', null)"
    );
    service.query_rows(&rows).await.unwrap();
    assert_checks_pass(&[
        ("missing grants", check_missing_grants(&ann).await),
        ("missing policies", check_missing_policies(&ann).await),
        ("rejected inserts", check_rejected_inserts(&service, &ann).await),
        ("new rows that are read", check_new_rows(&service, &ann).await),
        ("failing policies", check_failing_policies(&ann).await),
        ("other schemas", check_other_schemas(&ann).await),
        ("embedding", check_embedding(&ann).await),
        ("text keys", check_text_keys(&service).await),
        ("files", check_files(&service, &ann).await),
        ("large lookups", check_large_lookups(&service, &ann, &id).await),
    ]);
}

async fn send(
    client: &TestClient,
    (method, path): (Method, &str),
    prefer: &str,
    row: &Value,
) -> Result<TestAnswer> {
    client.request(method, path).header("prefer", prefer).json(row).send().await
}

async fn expect_body(client: &TestClient, path: &str, expected: Value) -> Result<()> {
    let response = client.get(path).await?;
    ensure!(response.body == expected, "{path}: {response}");
    Ok(())
}

async fn check_missing_grants(ann: &TestClient) -> Result<()> {
    expect_sqlstate(&ann.get("/rest/v1/vaults").await?, "42501")?;
    expect_sqlstate(&ann.get("/rest/v1/shelves?select=id,vaults(id)").await?, "42501")?;
    expect_sqlstate(&ann.delete("/rest/v1/vaults?id=eq.v").await?, "42501")?;
    expect_sqlstate(&ann.call_rpc("count_vaults", &json!({})).await?, "42501")
}

async fn check_missing_policies(ann: &TestClient) -> Result<()> {
    let (path, label) = ("/rest/v1/shelves?id=eq.s", json!({ "label": "new" }));
    let updated = send(ann, (Method::PATCH, path), "return=representation", &label).await?;
    ensure!(updated.body == json!([]), "{updated}");
    ann.delete(path).await?.expect_status(204)?;
    let anonymous = ann.with_token(None);
    anonymous.delete(path).await?.expect_status(204)?;
    let inserted = anonymous.post("/rest/v1/shelves", &json!({ "id": "n" })).await?;
    expect_sqlstate(&inserted, "42501")?;
    inserted.expect_status(401)?;
    expect_body(ann, "/rest/v1/shelves?select=label", json!([{ "label": "old" }])).await
}

/// The trigger runs before the row is rejected, and must leave nothing behind.
async fn check_rejected_inserts(service: &TestClient, ann: &TestClient) -> Result<()> {
    for client in [ann, &ann.with_token(None)] {
        expect_sqlstate(&client.post("/rest/v1/doors", &json!({ "id": "d" })).await?, "42501")?;
    }
    service.post("/rest/v1/doors", &json!({ "id": "d" })).await?.ok()?;
    expect_body(service, "/rest/v1/knock_log?select=id", json!([{ "id": "1" }])).await
}

async fn check_new_rows(service: &TestClient, ann: &TestClient) -> Result<()> {
    let (insert, tip) = ((Method::POST, "/rest/v1/tips"), json!({ "id": "t" }));
    for prefer in ["return=representation", "resolution=ignore-duplicates"] {
        expect_sqlstate(&send(ann, insert.clone(), prefer, &tip).await?, "42501")?;
    }
    expect_body(service, "/rest/v1/tips", json!([])).await?;
    send(ann, insert, "return=minimal", &tip).await?.expect_status(201)?;
    let hidden = ann.patch("/rest/v1/drafts?id=eq.d", &json!({ "is_hidden": true })).await?;
    expect_sqlstate(&hidden, "42501")
}

async fn check_failing_policies(ann: &TestClient) -> Result<()> {
    expect_sqlstate(&ann.get("/rest/v1/staff_notes").await?, "42501")?;
    expect_body(ann, "/rest/v1/crews", json!([])).await?;
    // A claim that the caller lacks does not fail the rest of a subquery.
    expect_body(ann, "/rest/v1/lids?select=id", json!([{ "id": "l" }])).await?;
    expect_sqlstate(&ann.post("/rest/v1/crews", &json!({ "id": "c" })).await?, "42P17")?;
    expect_sqlstate(&ann.get("/rest/v1/plans").await?, "21000")?;
    expect_sqlstate(&ann.get("/rest/v1/maps").await?, "42P01")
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
    expect_body(ann, "/rest/v1/inner_circle_passes", json!([])).await
}

/// Keys that are not to a primary key, and a hint that names a constraint.
async fn check_embedding(ann: &TestClient) -> Result<()> {
    let visits = json!([{ "badges": { "id": "b" }, "shelves": { "id": "s" } }]);
    expect_body(ann, "/rest/v1/visits?select=badges(id),shelves(id)", visits).await?;
    let badges = json!([{ "visits": [{ "id": "v" }], "scans": [{ "id": "x" }] }]);
    expect_body(ann, "/rest/v1/badges?select=visits(id),scans(id)", badges).await?;
    let hinted = json!([{ "shelves": { "id": "s" } }]);
    expect_body(ann, "/rest/v1/visits?select=shelves!stored_on(id)", hinted).await
}

async fn check_text_keys(service: &TestClient) -> Result<()> {
    service.patch("/rest/v1/words?word=eq.ant", &json!({ "word": "ant" })).await?.ok()?;
    service.delete("/rest/v1/words?word=gt.ant&word=lt.Cat").await?.ok()?;
    let words = json!([{ "word": "ant", "edits": 1 }, { "word": "Zoo", "edits": 0 }]);
    expect_body(service, "/rest/v1/words?select=word,edits&order=word", words).await
}

/// The policy for deletes fails, which must not affect other operations.
async fn check_files(service: &TestClient, ann: &TestClient) -> Result<()> {
    service.post("/storage/v1/bucket", &json!({ "name": "files" })).await?.ok()?;
    let path = "/storage/v1/object/files/plan.txt";
    ann.request(Method::POST, path).bytes("text/plain", "1").send().await?.ok()?;
    ensure!(!ann.delete(path).await?.status.is_success());
    ann.get(path).await?.ok().map(drop)
}

async fn check_large_lookups(service: &TestClient, ann: &TestClient, id: &str) -> Result<()> {
    for first in [0, 400, 800] {
        let shelves =
            (first..first + 400).map(|it| json!({ "id": format!("n{it}"), "holder": id }));
        service.post("/rest/v1/shelves", &Value::Array(shelves.collect())).await?.ok()?;
    }
    ann.post("/rest/v1/boxes", &json!({ "id": "new", "shelf": "n1100" })).await?.ok()?;
    let foreign = ann.post("/rest/v1/boxes", &json!({ "id": "no", "shelf": "other" })).await?;
    expect_sqlstate(&foreign, "42501")?;
    let own = json!([{ "id": "mine" }, { "id": "new" }]);
    expect_body(ann, "/rest/v1/boxes?select=id&order=id", own).await
}
