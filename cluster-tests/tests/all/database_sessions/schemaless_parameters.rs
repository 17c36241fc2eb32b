//! Tests how an untyped parameter is interpreted when it is compared with, or assigned to, a field
//! of a schemaless collection.

use anyhow::Result;
use serde_json::json;

use super::{OK, expect, start_cluster};

#[tokio::test]
async fn an_untyped_parameter_is_compared_in_the_type_of_each_value() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let service = cluster.client(1);
    service.post("/admin/collections", &json!({ "name": "parts" })).await?.ok()?;
    let parts = json!([
        { "id": "1", "size": 30 }, { "id": "2", "size": "30" }, { "id": "3", "size": "large" },
    ]);
    service.post("/api/parts", &parts).await?.ok()?;
    let client = login.connect(cluster.node(1)).await?;
    // The IDs for an untyped parameter, and for the same string in a JSON request.
    for (condition, text, untyped, declared) in [
        ("size = $1", "30", "1,2", "2"),
        ("$1 <> size", "30", "3", "1,3"),
        ("size > $1", "4", "1,3", "1,3"),
        ("size < $1", "200", "1", ""),
        ("$1 > size", "200", "1", ""),
        ("size in ($1, 'x')", "30", "1,2", "2"),
        ("size = $1 or $1 is null", "30", "1,2", "2"),
        ("size = $1::text", "30", "2", "2"),
        ("id in ($1, 'x')", "1", "1", "1"),
    ] {
        let ids = "coalesce(string_agg(id::text, ',' order by id), '')";
        let sql = format!("select {ids} from parts where {condition}");
        let found: String = client.query_one(sql.as_str(), &[&text]).await?.get(0);
        assert_eq!(found, untyped, "{sql}");
        let response = service.post("/admin/sql", &json!({ "sql": sql, "params": [text] })).await?;
        assert_eq!(response.body["results"][0]["rows"], json!([[declared]]), "{sql}: {response}");
    }
    expect(&client, "prepare listed as select count(*) from parts where size = any($1)", OK)
        .await?;
    expect(&client, "execute listed('{30,huge}')", "2").await?;
    expect(&client, "prepare equal as select count(*) from parts where size = $1", OK).await?;
    expect(&client, "execute equal(30)", "1").await
}

#[tokio::test]
async fn an_ambiguous_parameter_is_not_assigned() -> Result<()> {
    const UPDATE: &str = "update parts set size = $1 where id = '7'";
    let (cluster, login) = start_cluster(1).await?;
    let service = cluster.client(1);
    service.post("/admin/collections", &json!({ "name": "parts" })).await?.ok()?;
    let client = login.connect(cluster.node(1)).await?;
    // The ID stays a string, although it is valid JSON.
    client.execute("insert into parts (id, size) values ($1, $2)", &[&"7", &"007"]).await?;
    let coalesce = "update parts set size = coalesce($1, size)";
    for (sql, text) in [(UPDATE, "30"), (UPDATE, "null"), (UPDATE, "[true]"), (coalesce, "30")] {
        let outcome = client.execute(sql, &[&text]).await;
        let error = outcome.as_ref().err().and_then(|error| error.as_db_error());
        let message = error.map_or("", |error| error.message());
        assert!(message.ends_with("write $1::text or $1::jsonb"), "{sql}: {outcome:?}");
    }
    assert_eq!(service.get("/api/parts/7").await?.body["size"], "007");
    for value in [json!("30"), json!(30), json!("null"), json!([true])] {
        service.post("/admin/sql", &json!({ "sql": UPDATE, "params": [value] })).await?.ok()?;
        assert_eq!(service.get("/api/parts/7").await?.body["size"], value);
    }
    Ok(())
}
