//! SQL functions at `/rest/v1/rpc/{name}`: rate limits, request settings and reserved names. Their
//! results and errors are tested in `cluster-tests/sql/cases/rpc`.

use serde_json::json;

use super::rate_limits::{assert_limited, rule};
use super::*;

impl TestApi {
    /// Runs a script with the service key.
    pub(super) async fn load_rpc_script(&self, sql: &str) {
        self.enable_default_grants().await;
        self.done("POST", "/admin/sql", Some(KEY), &json!({ "sql": sql })).await;
    }
}

fn assert_error(response: &TestResponse, status: u16, code: &str) {
    let found = (response.status.as_u16(), response.json()["code"].clone());
    assert_eq!(found, (status, code.into()), "{response:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_calls_obey_grants_and_rate_limits_and_hide_credentials() {
    let api = TestApi::start().await;
    api.load_rpc_script(
        "create function request() returns jsonb language sql as $$ select jsonb_build_object(
           'headers', current_setting('request.headers')::jsonb,
           'method', current_setting('request.method'),
           'role', current_setting('request.jwt.claims')::jsonb->>'role') $$;
         revoke execute on function request from public, anon;
         create function closed() returns int language sql as 'select 1';
         revoke execute on function closed from public, anon, authenticated;",
    )
    .await;
    let user = api.sign_up("ann@x.example", "authenticated").await;
    assert_error(&api.ask("POST", "/rest/v1/rpc/request", None, "{}").await, 401, "42501");
    assert_error(&api.ask("POST", "/rest/v1/rpc/closed", Some(&user), "{}").await, 403, "42501");

    api.set_rate_limit("calls", &rule("rpc", "request", &[], 1)).await;
    let seen = api.done("POST", "/rest/v1/rpc/request", Some(&user), &json!({})).await;
    // Only an end user's verified token is passed on.
    let headers = json!({ "authorization": format!("Bearer {user}"), "x-supabase-api-version": "2024-01-01" });
    assert_eq!(seen, json!({ "headers": headers, "method": "POST", "role": "authenticated" }));
    assert_limited(&api.ask("POST", "/rest/v1/rpc/request", Some(&user), "{}").await);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_sees_only_the_authorization_of_apps() {
    let api = TestApi::start().await;
    api.load_rpc_script(
        "create function header() returns text language sql as $$
           select current_setting('request.headers', true)::jsonb ->> 'authorization' $$;
         create table notes (id serial primary key, seen text);
         create function stamp() returns trigger language plpgsql as $$
           begin new.seen := header(); return new; end $$;
         create trigger stamp before insert on notes for each row execute function stamp();",
    )
    .await;
    let create_key = async |body: Value| {
        let created = api.done("POST", "/admin/api-keys", Some(KEY), &body).await;
        created["key"].as_str().unwrap().to_owned()
    };
    let publishable = create_key(json!({ "name": "app", "kind": "publishable" })).await;
    let service = create_key(json!({ "name": "server", "kind": "service" })).await;
    let user = api.sign_up("ann@x.example", "authenticated").await;
    let admin = api.sign_up("root@x.example", "admin").await;
    let cases = [(user, true), (publishable, true), (admin, false), (service, false)];
    for (id, (token, is_shown)) in (1..).zip(cases) {
        let expected = json!(is_shown.then(|| format!("Bearer {token}")));
        let called = api.done("POST", "/rest/v1/rpc/header", Some(&token), &json!({})).await;
        assert_eq!(called, expected);
        let row = json!({ "id": id }).to_string();
        assert_eq!(api.ask("POST", "/rest/v1/notes", Some(&token), &row).await.status, 201);
        let written = api.get(&format!("/rest/v1/notes?select=seen&id=eq.{id}")).await.json();
        assert_eq!(written, json!([{ "seen": expected }]));
    }
    // The next write does not inherit the settings.
    api.done("POST", "/api/notes", Some(KEY), &json!({ "id": "9" })).await;
    let written = api.get("/rest/v1/notes?select=seen&id=eq.9").await.json();
    assert_eq!(written, json!([{ "seen": null }]));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_definitions_reserve_rpc_names_and_describe_columns() {
    let api = TestApi::start().await;
    api.load_rpc_script(
        "create table items (id bigint primary key, stock int check (stock >= 0));
         create function plus(a int, b int) returns int language sql as 'select a + b'",
    )
    .await;
    let query = json!({ "query": "items?select=id" }).to_string();
    let refused = api.ask("PUT", "/admin/queries/plus", Some(KEY), &query).await;
    let detail = refused.refused(400, "invalid_parameter")["detail"].to_string();
    assert!(detail.contains("SQL function public.plus"), "{detail}");
    let columns = &api.get("/rest/v1/").await.json()["definitions"]["items"]["properties"];
    assert_eq!(columns["stock"], json!({ "type": "integer", "format": "integer" }));
    api.end().await;
}
