//! `/rest/v1/rpc/{name}` for SQL functions, as supabase-js calls it.

use serde_json::json;

use super::rate_limits::{assert_limited, rule};
use super::*;

const SINGLE: (&str, &str) = ("accept", "application/vnd.pgrst.object+json");
const CSV: (&str, &str) = ("accept", "text/csv");

const SHOP: &str = "
    create table shelves (id text primary key, label text);
    create table items (
      id bigint primary key, name text, stock int check (stock >= 0), shelf text references shelves);
    insert into shelves values ('s', 'Top');
    insert into items values (1, 'pen', 5, 's'), (2, 'ink', 0, null), (3, 'pad', 9, 's');
    create function plus(a int, b int default 10) returns int language sql as 'select a + b';
    create function noop() returns void language plpgsql as 'begin end';
    create function stocked() returns setof items language sql
      as 'select * from items where stock > 0 order by id';
    create function item(wanted bigint) returns items language sql
      as 'select * from items where id = wanted';
    create function names() returns setof text language sql as 'select name from items order by id';
    create function take(at_least int) returns setof items language sql
      as 'update items set stock = stock - 1 where stock >= at_least returning *';
    create function pick(v int) returns text language sql as $$ select 'int' $$;
    create function pick(v text) returns text language sql as $$ select 'text' $$;
    create function pick(w bigint) returns text language sql as $$ select 'w' $$;
    create function whole(json) returns json language sql as 'select $1';
    create function member(doc jsonb) returns jsonb language sql as $$ select doc->'a' $$;
    create function touch() returns trigger language plpgsql as 'begin return new; end';
    create schema hidden;
    create function hidden.secret() returns int language sql as 'select 1';
";

impl TestApi {
    /// Runs a script with the service key.
    pub(super) async fn load_rpc_script(&self, sql: &str) {
        self.done("POST", "/admin/sql", Some(KEY), &json!({ "sql": sql })).await;
    }

    async fn with_sql_shop() -> Self {
        let api = Self::start().await;
        api.load_rpc_script(SHOP).await;
        api
    }

    /// Sends `asked`, which is `METHOD PATH BODY`, to `/rest/v1/rpc` with the service key.
    async fn call_rpc(&self, asked: &str, headers: &[(&str, &str)]) -> TestResponse {
        let mut parts = asked.splitn(3, ' ');
        let mut next = || parts.next().unwrap_or_default().to_owned();
        let (method, path, body) = (next(), format!("/rest/v1/rpc/{}", next()), next());
        self.send(method.parse().unwrap(), &path, headers, body).await
    }

    async fn read_stock(&self) -> Value {
        self.get("/rest/v1/items?select=stock&order=id").await.json()
    }
}

fn assert_error(response: &TestResponse, status: u16, code: &str) {
    let found = (response.status.as_u16(), response.json()["code"].clone());
    assert_eq!(found, (status, code.into()), "{response:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_functions_return_scalars_rows_and_sets() {
    let api = TestApi::with_sql_shop().await;
    let no_item = json!({ "id": null, "name": null, "stock": null, "shelf": null });
    for (asked, headers, expected) in [
        (r#"POST plus {"a":1,"b":2}"#, &[][..], json!(3)),
        (r#"POST plus {"a":1}"#, &[SINGLE], json!(11)),
        ("GET plus?b=2&a=5", &[], json!(7)),
        (r#"POST pick {"w":1}"#, &[], json!("w")),
        (r#"POST whole {"any":[1]}"#, &[], json!({ "any": [1] })),
        ("POST whole [1,2]", &[], json!([1, 2])),
        ("GET member?doc=%7B%22a%22:1%7D", &[], json!(1)),
        ("POST names", &[], json!(["pen", "ink", "pad"])),
        ("GET names?offset=1&limit=1", &[], json!(["ink"])),
        ("GET item?wanted=2&select=name", &[], json!({ "name": "ink" })),
        ("GET item?wanted=9", &[], no_item),
        ("POST stocked?select=id&order=stock.desc {}", &[], json!([{ "id": 3 }, { "id": 1 }])),
        ("GET stocked?select=n:name&stock=gt.5", &[SINGLE], json!({ "n": "pad" })),
        (
            "GET stocked?select=id,shelves(label)&id=eq.1",
            &[],
            json!([{ "id": 1, "shelves": { "label": "Top" } }]),
        ),
    ] {
        let response = api.call_rpc(asked, headers).await;
        assert_eq!((response.status.as_u16(), response.json()), (200, expected), "{asked}");
    }
    let void = api.call_rpc("POST noop {}", &[]).await;
    assert_eq!((void.status.as_u16(), void.body.len()), (204, 0));
    let counted = api.call_rpc("HEAD stocked?limit=1", &[("prefer", "count=exact")]).await;
    assert_eq!((counted.status.as_u16(), counted.header("content-range")), (206, "0-0/2"));
    assert_eq!(
        api.call_rpc("GET stocked?select=id,name", &[CSV]).await.body,
        "id,name\n1,pen\n3,pad\n"
    );
    assert_eq!(api.call_rpc("GET plus?a=1", &[CSV]).await.body, "pgrst_scalar\n11\n");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_sql_calls_change_nothing() {
    let api = TestApi::with_sql_shop().await;
    let before = api.read_stock().await;
    for (asked, headers, status, code) in [
        (r#"POST plus {"c":1}"#, &[][..], 404, "PGRST202"),
        ("POST touch {}", &[], 404, "PGRST202"),
        ("POST secret {}", &[], 404, "PGRST202"),
        ("POST plus {}", &[("content-profile", "hidden")], 406, "PGRST106"),
        (r#"POST pick {"v":1}"#, &[], 300, "PGRST203"),
        ("POST plus {", &[], 400, "PGRST102"),
        ("GET plus?a=x", &[], 400, "22P02"),
        ("GET take?at_least=1", &[], 405, "25006"),
        (r#"POST take {"at_least":0}"#, &[], 400, "23514"),
        (r#"POST take {"at_least":1}"#, &[SINGLE], 406, "PGRST116"),
        (r#"POST take?id=eq.7 {"at_least":9}"#, &[SINGLE], 400, "0A000"),
        (r#"POST take?select=nothing {"at_least":1}"#, &[], 400, "42703"),
        (r#"POST take?nothing=eq.1 {"at_least":1}"#, &[], 400, "42703"),
        (r#"POST take?order=nothing {"at_least":1}"#, &[], 400, "42703"),
        (r#"POST take?stock=eq.x {"at_least":1}"#, &[], 400, "22P02"),
        (r#"POST take?select=nothing(id) {"at_least":1}"#, &[], 400, "PGRST200"),
        (r#"POST take?select=shelves!inner(id) {"at_least":1}"#, &[], 400, "0A000"),
        (r#"POST take {"at_least":1}"#, &[("prefer", "max-affected=1")], 400, "PGRST128"),
    ] {
        assert_error(&api.call_rpc(asked, headers).await, status, code);
        assert_eq!(api.read_stock().await, before, "{asked}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_sql_calls_write_once_and_respond_alike() {
    let api = TestApi::with_sql_shop().await;
    for _ in 0..2 {
        let asked = r#"POST take?select=stock {"at_least":6}"#;
        let response = api.call_rpc(asked, &[SINGLE, ("idempotency-key", "k")]).await;
        assert_eq!(response.json(), json!({ "stock": 8 }), "{response:?}");
    }
    assert_eq!(api.read_stock().await[2], json!({ "stock": 8 }));
    api.end().await;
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
    let headers = json!({ "x-supabase-api-version": "2024-01-01" });
    assert_eq!(seen, json!({ "headers": headers, "method": "POST", "role": "authenticated" }));
    assert_limited(&api.ask("POST", "/rest/v1/rpc/request", Some(&user), "{}").await);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_of_triggers_have_the_format_of_each_api() {
    let api = TestApi::start().await;
    api.load_rpc_script(
        "create table notes (id text primary key, code text);
         create function refuse() returns trigger language plpgsql as $$ begin
           raise exception 'no' using errcode = new.code, detail = 'why', hint = 'how'; end $$;
         create trigger refuse before insert on notes for each row execute function refuse();",
    )
    .await;
    for (code, rest_status, native_status) in
        [("P0001", 400, 400), ("PT402", 402, 400), ("42501", 403, 403), ("23505", 409, 409)]
    {
        let note = json!({ "id": "a", "code": code }).to_string();
        let rest = api.ask("POST", "/rest/v1/notes", Some(KEY), &note).await;
        let expected = json!({ "code": code, "message": "no", "details": "why", "hint": "how" });
        assert_eq!((rest.status.as_u16(), rest.json()), (rest_status, expected));
        let native = api.ask("POST", "/api/notes", Some(KEY), &note).await;
        assert_eq!(native.refused(native_status, "sql_error")["sql"]["sqlstate"], code);
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_definitions_reserve_rpc_names_and_describe_columns() {
    let api = TestApi::with_sql_shop().await;
    let query = json!({ "query": "items?select=id" }).to_string();
    let refused = api.ask("PUT", "/admin/queries/plus", Some(KEY), &query).await;
    let detail = refused.refused(400, "invalid_parameter")["detail"].to_string();
    assert!(detail.contains("SQL function public.plus"), "{detail}");
    let columns = &api.get("/rest/v1/").await.json()["definitions"]["items"]["properties"];
    assert_eq!(columns["stock"], json!({ "type": "integer", "format": "integer" }));
    api.end().await;
}
