//! The database's time zone applies to every form in which a request sends rows.

use serde_json::json;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn imported_rows_use_the_time_zone_of_the_database() {
    let api = TestApi::start().await;
    let run = async |sql: &str| {
        let response = api.done("POST", "/admin/sql", Some(KEY), &json!({ "sql": sql })).await;
        response["results"][0]["rows"].clone()
    };
    run("create table sales (id int primary key, at timestamptz, times timestamptz[])").await;
    run("alter database postgres set timezone = 'Asia/Tokyo'").await;
    let local = "2026-03-02 05:00";
    let csv = |id: u32| format!("id,at,times\n{id},{local},\"[\"\"{local}\"\"]\"\n");
    let row = json!({ "id": 3, "at": local, "times": [local] });
    let cells = json!({ "id": "4", "at": local, "times": format!("{{\"{local}\"}}") });
    for (path, content_type, body) in [
        ("/rest/v1/sales", "text/csv", csv(1)),
        ("/api/sales", "text/csv", csv(2)),
        ("/api/sales?form=row", "application/json", row.to_string()),
        ("/api/sales?form=text", "application/json", cells.to_string()),
    ] {
        let response = api.send(Method::POST, path, &[("content-type", content_type)], body).await;
        assert!(response.status.is_success(), "{path}: {response:?}");
    }
    let query =
        "select id from sales where at = '2026-03-01 20:00Z' and times = array[at] order by 1";
    assert_eq!(run(query).await, json!([[1], [2], [3], [4]]));
    api.end().await;
}
