//! Read-only API keys. `callers.rs` checks them against every route.

use serde_json::json;

use super::functions::with_functions;
use super::*;

const SHOP: &str = "
    create table notes (id text primary key, author uuid, topic text);
    alter table notes enable row level security;
    create policy own on notes to authenticated using (author = auth.uid());
    create sequence tickets;
    create function clear() returns void language sql as 'delete from notes';
    create function token() returns text language sql security definer as $$select 'hush'$$;
    insert into notes (id, topic) values ('a', 'tea')";

impl TestApi {
    /// Creates a read-only key, and returns its value.
    pub(super) async fn create_read_only_key(&self) -> String {
        let new = json!({ "name": "agent", "kind": "read_only" });
        let created = self.done("POST", "/admin/api-keys", Some(KEY), &new).await;
        created["key"].as_str().unwrap().to_owned()
    }
}

async fn post(api: &TestApi, key: &str, path: &str, body: Value) -> TestResponse {
    let bearer = format!("Bearer {key}");
    let headers = [("authorization", &*bearer), ("content-type", "application/json")];
    api.send(Method::POST, path, &headers, body.to_string()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_key_reads_past_policies_and_cannot_write_through_sql_or_rpc() {
    let api = TestApi::start().await;
    api.run_sql(SHOP).await;
    let key = api.create_read_only_key().await;
    for path in ["/api/notes/a", "/rest/v1/notes"] {
        let read = api.done("GET", path, Some(&key), &json!({})).await;
        assert!(read.to_string().contains("tea"), "{path}: {read}");
    }
    let read = post(&api, &key, "/admin/sql", json!({ "sql": "select topic from notes" })).await;
    assert_eq!(read.json()["results"][0]["rows"], json!([["tea"]]), "{read:?}");
    for sql in [
        "delete from notes",
        "select 1; update notes set topic = 'jam'",
        "insert into notes (id) values ('b') returning id",
        "select clear()",
        "select nextval('tickets')",
        "do $$ begin delete from notes; end $$",
        "drop table notes",
    ] {
        let body = json!({ "sql": sql, "read_only": false });
        let response = post(&api, &key, "/admin/sql", body).await;
        assert_eq!(response.json()["sql"]["sqlstate"], "25006", "{sql}: {response:?}");
    }
    let response = post(&api, &key, "/rest/v1/rpc/clear", json!({})).await;
    assert_eq!(response.status, 403, "{response:?}");
    assert_eq!(api.run_sql("select topic from notes").await, json!([["tea"]]));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_key_cannot_read_secrets_or_act_as_another_caller() {
    let api = TestApi::start().await;
    api.run_sql(SHOP).await;
    let key = api.create_read_only_key().await;
    for sql in ["select token()", "select * from auth.users", "select * from cron.job"] {
        let response = post(&api, &key, "/admin/sql", json!({ "sql": sql })).await;
        assert_eq!(response.json()["sql"]["sqlstate"], "42501", "{sql}: {response:?}");
    }
    let assumed = json!({ "sql": "select token()", "as_user": "anon" });
    post(&api, &key, "/admin/sql", assumed).await.refused(403, "forbidden");
    let listed = api.done("GET", "/admin/sql/definitions", Some(&key), &json!({})).await;
    assert!(listed.to_string().contains("token") && !listed.to_string().contains("hush"));

    let test = |using: Value| {
        let policies = json!([{ "name": "draft", "operation": "select", "using": using }]);
        let caller = json!({ "sub": "ann" });
        json!({ "collection": "notes", "caller": caller, "operation": "select", "id": "a", "policies": policies })
    };
    let tested = post(&api, &key, "/admin/policies/test", test(json!({ "topic": "tea" }))).await;
    assert_eq!(tested.json()["allowed"], true, "{tested:?}");
    let files =
        json!({ "collection": "_objects", "caller": "anon", "operation": "select", "filter": {} });
    for body in [test(json!({ "$sql": "token() like 'h%'" })), files] {
        post(&api, &key, "/admin/policies/test", body).await.refused(403, "forbidden");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_key_is_refused_by_functions_realtime_and_the_leader() {
    use aerodb_api_core::caller::RouteAccess;
    use aerodb_api_core::request::authenticate;
    use aerodb_engine::credential::CLIENT_KEYS;
    use aerodb_engine::prepare::SystemWrite;

    let dir = TempDir::new().unwrap();
    let api = TestApi::with(with_functions(&dir), Limits::default(), Router::new()).await;
    api.deploy_guest().await;
    let key = api.create_read_only_key().await;
    for path in ["/functions/v1/guest", "/rest/v1/rpc/guest"] {
        assert_eq!(post(&api, &key, path, json!({})).await.status, 403, "{path}");
    }
    // WebSockets and stored queries authorize their callers this way.
    let refused = authenticate::caller(&api.state, Some(&key), RouteAccess::OPEN).await;
    assert_eq!(refused.unwrap_err().code(), crate::Code::Forbidden);

    // The leader refuses a write even if a route has admitted the key by mistake.
    let access = RouteAccess { read_only_key: true, ..RouteAccess::OPEN };
    let caller = authenticate::caller(&api.state, Some(&key), access).await.unwrap();
    let write = SystemWrite::new().insert(&CLIENT_KEYS, "new", &json!({ "kind": "scoped" }));
    let refused = api.state.write_as_service(write.unwrap(), Some(&caller)).await;
    assert_eq!(refused.unwrap_err().code(), crate::Code::Forbidden);
    api.end().await;
}
