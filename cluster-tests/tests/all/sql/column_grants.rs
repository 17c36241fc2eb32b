//! Privileges on columns, through a follower.

use cluster_tests::{Cluster, Options};
use serde_json::json;

use super::{SOON, TestAccount, expect_result, expect_rows, expect_sqlstate};

const SCHEMA: &str = "
    create table cards (
      id uuid primary key references auth.users, bio text, phone text, rank int not null default 0);
    alter table cards enable row level security;
    create policy everyone on cards for select using (true);
    create policy own on cards for update using (id = auth.uid());
    revoke all on cards from anon, authenticated;
    grant select (id, bio, rank), update (bio) on cards to authenticated;
    insert into cards (id, phone) select id, '555' from auth.users;
    create function peek() returns text language sql as 'select max(phone) from cards';
    create function own_phone() returns text language sql security definer
      as 'select phone from cards where id = auth.uid()';";

#[tokio::test(flavor = "multi_thread")]
async fn column_grants_limit_reads_and_writes() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let leader = cluster.wait_leader(SOON).await.unwrap();
    let service = cluster.client(leader.id % 3 + 1);
    let ann = TestAccount::sign_up(&service, "ann").await.unwrap();
    cluster.define_sql(SCHEMA).await.unwrap();
    let (user, own) = (&ann.client, format!("/rest/v1/cards?id=eq.{}", ann.id));

    user.patch(&own, &json!({ "bio": "hello" })).await.unwrap().ok().unwrap();
    expect_sqlstate(&user.patch(&own, &json!({ "rank": 9 })).await.unwrap(), "42501").unwrap();
    for query in ["select=*", "select=phone", "select=id&phone=eq.555", "select=id&order=phone"] {
        let response = user.get(&format!("/rest/v1/cards?{query}")).await.unwrap();
        expect_sqlstate(&response, "42501").unwrap();
    }
    let rows = user.get("/rest/v1/cards?select=bio,rank").await.unwrap().ok().unwrap();
    assert_eq!(rows.body, json!([{ "bio": "hello", "rank": 0 }]));
    expect_sqlstate(&user.call_rpc("peek", &json!({})).await.unwrap(), "42501").unwrap();
    expect_result(user, "own_phone", json!({}), json!("555")).await.unwrap();

    let document = format!("/api/cards/{}", ann.id);
    let written = user.patch(&document, &json!({ "bio": "again" })).await.unwrap().ok().unwrap();
    assert_eq!((&written.body["bio"], written.body.get("phone")), (&json!("again"), None));
    let stored = json!([["again", "555", 0]]);
    expect_rows(&service, "select bio, phone, rank from cards", stored).await.unwrap();

    // Revoking a privilege on the table also revokes it on the columns.
    service.query_rows("revoke update on cards from authenticated").await.unwrap();
    expect_sqlstate(&user.patch(&own, &json!({ "bio": "no" })).await.unwrap(), "42501").unwrap();
}
