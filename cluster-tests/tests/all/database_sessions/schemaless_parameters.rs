//! Tests how an untyped parameter is interpreted when it is compared with, or assigned to, a field
//! of a schemaless collection.

use anyhow::Result;
use serde_json::json;

use super::{OK, expect, start_cluster};

#[tokio::test]
async fn a_parameter_beside_a_schemaless_field_is_json_if_possible() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let service = cluster.client(1);
    service.post("/admin/collections", &json!({ "name": "parts" })).await?.ok()?;
    let client = login.connect(cluster.node(1)).await?;
    // The ID stays a string, although it is valid JSON.
    client.execute("insert into parts (id, size) values ($1, $2)", &[&"7", &"1"]).await?;
    for (text, stored) in [
        ("large", json!("large")),
        ("007", json!("007")),
        (r#""8""#, json!("8")),
        ("[true]", json!([true])),
        ("30", json!(30)),
    ] {
        client.execute("update parts set size = $1 where id = $2", &[&text, &"7"]).await?;
        assert_eq!(service.get("/api/parts/7").await?.body["size"], stored);
    }
    for (condition, text, count) in [
        ("size > $1", "200", 0),
        ("size > $1", "4", 1),
        ("size in ($1, 'x')", "30", 1),
        ("size = $1::text", "30", 0),
        ("id in ($1, 'x')", "7", 1),
    ] {
        let sql = format!("select id from parts where {condition}");
        assert_eq!(client.query(sql.as_str(), &[&text]).await?.len(), count, "{sql}");
        let response = service.post("/admin/sql", &json!({ "sql": sql, "params": [text] })).await?;
        assert_eq!(response.body["results"][0]["row_count"], count, "{sql}: {response}");
    }
    expect(&client, "prepare listed as select count(*) from parts where size = any($1)", OK)
        .await?;
    expect(&client, "execute listed('{30,large}')", "1").await?;
    expect(&client, "prepare above as select count(*) from parts where size > $1", OK).await?;
    expect(&client, "execute above(200)", "0").await
}
