//! Parameters of `/admin/sql`, and joins that are planned from samples of stored rows.

use serde_json::json;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_takes_parameters() {
    let api = TestApi::start().await;
    api.run_sql("create table t (id int primary key, name text, data jsonb, day date)").await;
    let send = async |sql: &str, params: Value| {
        let body = json!({ "sql": sql, "params": params });
        api.ask("POST", "/admin/sql", Some(KEY), &body.to_string()).await
    };
    let row = json!([7, "o'clock", { "a": [1] }, null]);
    let inserted = send("insert into t values ($1, $2, $3, $4)", row.clone()).await;
    assert_eq!(inserted.status, 200, "{inserted:?}");
    let select = "select * from t where id = any($1)";
    for (ids, rows) in [("{7,8}", json!([row])), ("{8}", json!([]))] {
        assert_eq!(send(select, json!([ids])).await.json()["results"][0]["rows"], rows);
    }
    for (params, sqlstate) in [(json!(["{x}"]), "22P02"), (json!([]), "42P02")] {
        let problem = send(select, params).await.json();
        assert_eq!(problem["sql"]["sqlstate"], sqlstate, "{problem}");
    }
    send("select $1; select $1", json!([1])).await.refused(400, "invalid_parameter");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_starts_at_the_table_with_the_selective_filter() {
    let api = TestApi::start().await;
    let schema = "
        create table shelves (id int primary key, label text);
        create table books (id int primary key, shelf int);
        create index on books (shelf);
        insert into shelves select n, 's' || n from generate_series(1, 300) n;
        insert into books select n, n % 300 + 1 from generate_series(1, 3000) n";
    api.run_sql(schema).await;
    for tables in ["books, shelves", "shelves, books"] {
        let query = format!("select 1 from {tables} where shelves.id = shelf and label = 's9'");
        let plan = api.run_sql(&format!("explain analyze {query}")).await;
        // The last row has the totals. Starting at `shelves` reads its 300 rows and the ten
        // matching books, whereas starting at `books` would read at least 3,000 rows.
        let total = plan.as_array().unwrap().last().unwrap();
        assert!(total[4].as_u64().unwrap() < 600, "{plan}");
        assert_eq!(total[5], 10, "{plan}");
    }
    api.end().await;
}
