//! Conditions that an index must serve. A table that forbids full scans has to return the rows for
//! which the interpreter finds the condition true, also before they are committed.

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Options, TestClient};
use reqwest::Method;
use serde_json::{Value, json};

use super::{assert_checks_pass, expect_rows};

const SCHEMA: &str = r#"
    create type size as enum ('small', 'medium', 'large');
    create table plain (
      id int primary key, name text, email citext, team citext, body text, tags text[], size size);
    create table indexed (like plain including all);
    create unique index on indexed (lower(name));
    create index on indexed (name collate "en-x-icu");
    create unique index on indexed (email);
    create index on indexed (team);
    create index on indexed (upper(trim(body)));
    create index on indexed using gin (body gin_trgm_ops);
    create index on indexed using gin (tags);
    create index on indexed (size);"#;
const ROWS: &str = "insert into plain values
    (1, 'ALİ', 'Ann@x.org', 'Red', ' Straße ', '{a,b}', 'small'),
    (2, 'ΟΔΟΣ', 'ΟΔΟΣ', 'RED', 'Fix the Résumé export', '{b,NULL}', 'medium'),
    (3, 'Alice', 'ben@x.org', 'ΟΔΟΣ', '50% of a_b', '{}', 'large'),
    (4, 'émile', null, null, repeat('long ', 900) || 'export', '{c}', null),
    (5, 'iiiiiiiiiİ', null, 'blue', 'STRASSE', null, 'small'),
    (6, null, null, null, null, '{a}', 'large')";
/// A SQL condition, and the same as a `/rest/v1` filter if there is one.
const CONDITIONS: [(&str, &str); 21] = [
    ("lower(name) = 'ali'", ""),
    ("lower(name) in ('οδοσ', 'iiiiiiiiii', null)", ""),
    ("lower(name) like 'ali%'", ""),
    ("upper(trim(body)) = 'STRAßE'", ""),
    ("email = 'ANN@X.ORG'", "email=eq.ANN@X.ORG"),
    ("email in ('οδοσ', 'BEN@x.org')", "email=in.(οδοσ,BEN@x.org)"),
    ("team = 'red'", "team=eq.red"),
    ("team = 'οδοσ'", "team=eq.οδοσ"),
    ("tags @> '{a,b}'", "tags=cs.{a,b}"),
    ("tags && '{b,c,NULL}'", "tags=ov.{b,c,NULL}"),
    ("tags = '{a}'", "tags=eq.{a}"),
    ("body ilike '%RÉSUMÉ EX%'", "body=ilike.*RÉSUMÉ EX*"),
    ("body like '%export'", "body=like.*export"),
    ("body ilike '%tra_e%'", "body=ilike.*tra_e*"),
    (r"body like '%a\_b'", r"body=like.*a\_b"),
    ("lower(body) like '%fix%'", ""),
    ("name like 'Al%'", "name=like.Al*"),
    ("name > 'Alice' and name < 'F'", "and=(name.gt.Alice,name.lt.F)"),
    ("size > 'small'", "size=gt.small"),
    ("size is null", "size=is.null"),
    ("team = 'BLUE' or tags @> '{c}'", "or=(team.eq.BLUE,tags.cs.{c})"),
];

async fn expect_filtered(client: &TestClient, filter: &str, expected: &Value) -> Result<()> {
    let Some(pair) = filter.split_once('=') else { return Ok(()) };
    let request = client.request(Method::GET, "/rest/v1/indexed?select=id&order=id");
    let response = request.query(&[pair]).send().await?.ok()?;
    let rows = response.body.as_array().into_iter().flatten();
    let ids: Value = rows.map(|row| json!([row["id"]])).collect();
    ensure!(ids == *expected, "{filter}: expected {expected}, got {ids}");
    Ok(())
}

async fn check_condition(client: &TestClient, condition: &str, filter: &str) -> Result<()> {
    // The cast keeps the condition from narrowing the scan.
    let reference = format!("select id from plain where ({condition})::text = 'true' order by id");
    let expected = client.query_rows(&reference).await?;
    ensure!(expected != json!([]), "no row matches");
    let query = format!("select id from indexed where {condition} order by id");
    client.query_rows("delete from indexed where id < 100 returning id").await?;
    let staged = format!("insert into indexed select * from plain; {query}");
    let response = client.run_sql(&staged).await?.ok()?;
    ensure!(response.body["results"][1]["rows"] == expected, "expected {expected}: {response}");
    expect_filtered(client, filter, &expected).await?;
    expect_rows(client, &query, expected).await
}

async fn check_text_order(client: &TestClient) -> Result<()> {
    for order in ["name", "name desc"] {
        let query = |table: &str| format!("select id from {table} order by {order} limit 4");
        expect_rows(client, &query("indexed"), client.query_rows(&query("plain")).await?).await?;
    }
    Ok(())
}

async fn check_nested_arrays(client: &TestClient) -> Result<()> {
    let rows = json!([
        { "id": 7, "tags": [["x"], ["z"]] },
        { "id": 8, "tags": [["z", "y".repeat(2_000)]] },
        { "id": 9, "tags": [["x"]] },
    ]);
    client.post("/rest/v1/indexed", &rows).await?.ok()?;
    expect_filtered(client, "tags=cs.{z}", &json!([[7], [8]])).await
}

#[tokio::test(flavor = "multi_thread")]
async fn indexes_serve_functions_arrays_patterns_and_text_order() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    cluster.define_sql(SCHEMA).await?;
    cluster.define_sql(ROWS).await?;
    let (client, mut checks) = (cluster.client(1), Vec::new());
    client.patch("/admin/collections/indexed", &json!({ "full_scans": false })).await?.ok()?;
    for (condition, filter) in CONDITIONS {
        checks.push((condition, check_condition(&client, condition, filter).await));
    }
    checks.push(("text order", check_text_order(&client).await));
    checks.push(("nested arrays", check_nested_arrays(&client).await));
    assert_checks_pass(&checks);
    Ok(())
}
