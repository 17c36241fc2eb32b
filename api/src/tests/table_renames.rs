//! What names a table outside SQL follows its rename.

use serde_json::json;

use super::rate_limits::{assert_limited, rule};
use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn key_scopes_rate_limits_and_lookups_follow_a_renamed_table() {
    let api = TestApi::start().await;
    let run =
        async |sql: &str| api.done("POST", "/admin/sql", Some(KEY), &json!({ "sql": sql })).await;
    let create = "create table members (id int primary key, team text, who text)";
    run(&format!("{create}; insert into members values (1, 'red', 'ann')")).await;
    api.create("notes").await;
    api.write(Method::PUT, "/api/notes/a", r#"{"team":"red"}"#).await;
    let teams = json!({ "$from": "members", "field": "team", "where": { "who": "ann" } });
    let policy = json!({
        "name": "team", "operation": "select", "roles": ["anon"],
        "using": { "team": { "$in": teams } },
    });
    for collection in ["notes", "members"] {
        let path = format!("/admin/collections/{collection}/policies");
        api.done("POST", &path, Some(KEY), &policy).await;
    }
    let key = json!({ "name": "job", "kind": "scoped", "collections": ["members", "notes"] });
    let key = api.done("POST", "/admin/api-keys", Some(KEY), &key).await;
    let key = key["key"].as_str();
    let mut limit = rule("collection", "members", &["select"], 1);
    limit["callers"] = json!(["scoped_key"]);
    api.set_rate_limit("reads", &limit).await;

    let get =
        async |path: &str, credential: Option<&str>| api.ask("GET", path, credential, "").await;
    // A new primary key copies the table under a temporary name, which nothing follows.
    let new_key = "alter table staff drop constraint members_pkey, add primary key (id, who)";
    run(&format!("alter table members rename to staff; {create}")).await;
    run(new_key).await;

    assert_eq!(get("/api/notes/a", None).await.status, 200);
    let own = get("/admin/collections/staff/policies/team", Some(KEY)).await.json();
    assert_eq!(own["using"]["team"]["$in"]["$from"], "staff");
    assert_eq!(get("/api/members", key).await.status, 403);
    assert_eq!(get("/api/notes", key).await.status, 200);
    assert_eq!(get("/api/staff", key).await.status, 200);
    assert_limited(&get("/api/staff", key).await);
    api.end().await;
}
