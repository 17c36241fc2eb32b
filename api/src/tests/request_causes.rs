//! The log entry of a failed request names its cause, and contains no user values.

use aerodb_api_functions as functions;
use aerodb_api_http::route::CallingFunction;
use aerodb_telemetry::Telemetry;
use aerodb_telemetry::records::{RecordLimits, RecordLog};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;

use super::functions::with_functions;
use super::*;
use crate::router::in_process;

const DASHBOARD: (&str, &str) = ("x-client-info", "aerodb-dashboard");
const JSON_BODY: (&str, &str) = ("content-type", "application/json");

async fn start_with_logs(dir: &TempDir) -> TestApi {
    let records = RecordLog::open(&dir.path().join("records"), RecordLimits::default()).unwrap();
    let telemetry = Telemetry { records, ..Telemetry::default() };
    let options = ApiOptions { telemetry, ..with_functions(dir) };
    TestApi::with(options, Limits::default(), Router::new()).await
}

/// The newest log entry that matches `query`. Every value that the tests send contains "secret".
async fn find_entry(api: &TestApi, query: &str) -> Value {
    api.state.options().telemetry.records.flush(PATIENCE);
    let page = api.get(&format!("/admin/logs?{query}")).await.json();
    assert!(!page.to_string().contains("secret"), "{page}");
    assert!(page["items"][0].is_object(), "{query}: {page}");
    page["items"][0].clone()
}

async fn find_entry_of(api: &TestApi, response: &TestResponse) -> Value {
    assert!(!response.status.is_success(), "{response:?}");
    find_entry(api, &format!("name=request&request_id={}", response.header("x-request-id"))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_requests_are_logged_with_their_cause_and_without_values() {
    let dir = TempDir::new().unwrap();
    let api = start_with_logs(&dir).await;
    api.load_rpc_script(
        "create table seats (id text primary key);
        create function book(seat text) returns void language plpgsql as $$
          begin raise exception 'seat % is taken', seat; end $$;
        create function echo(seat text) returns void language plpgsql as $$
          begin raise exception using message = seat, detail = seat; end $$;
        create function number(seat text) returns int language sql as 'select seat::int';",
    )
    .await;
    api.done("POST", "/storage/v1/bucket", Some(KEY), &json!({ "name": "photos" })).await;
    let seat = r#"{"seat":"secret"}"#;
    let script = r#"{"sql":"do $$ begin raise exception 'secret'; end $$"}"#;
    let raised = "a function or trigger raised an exception";
    for (method, path, body, expected) in [
        (
            Method::POST,
            "/rest/v1/rpc/book",
            seat,
            json!({ "function": "book", "sqlstate": "P0001", "message": "seat … is taken" }),
        ),
        (Method::POST, "/rest/v1/rpc/echo", seat, json!({ "function": "echo", "message": raised })),
        (Method::POST, "/rest/v1/rpc/number", seat, json!({ "sqlstate": "22P02" })),
        (Method::POST, "/rest/v1/rpc/secret", seat, json!({ "function": null })),
        (Method::POST, "/admin/sql", script, json!({ "message": raised })),
        (
            Method::GET,
            "/rest/v1/seats?id=secret",
            "",
            json!({ "collection": "seats", "code": "PGRST100" }),
        ),
        (
            Method::GET,
            "/storage/v1/object/photos/secret",
            "",
            json!({ "bucket": "photos", "code": "NoSuchKey" }),
        ),
        (Method::GET, "/storage/v1/object/secret/a", "", json!({ "bucket": null })),
    ] {
        let response = api.send(method, path, &[JSON_BODY], body).await;
        let entry = find_entry_of(&api, &response).await;
        for (field, value) in expected.as_object().unwrap() {
            assert_eq!(&entry["fields"][field], value, "{path}: {entry}");
        }
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_operators_can_mark_requests_as_dashboard_lookups() {
    let dir = TempDir::new().unwrap();
    let api = start_with_logs(&dir).await;
    let user = format!("Bearer {}", api.sign_up("u@x.example", "authenticated").await);
    let path = "/rest/v1/missing";
    let by_operator = api.send(Method::GET, path, &[DASHBOARD], "").await;
    let entry = find_entry_of(&api, &by_operator).await;
    assert_eq!(json!([entry["level"], entry["fields"]["client"]]), json!(["info", "dashboard"]));
    let by_user = api.send(Method::GET, path, &[DASHBOARD, ("authorization", &user)], "").await;
    let entry = find_entry_of(&api, &by_user).await;
    assert_eq!(json!([entry["level"], entry["fields"]["client"]]), json!(["warn", null]));

    // A function that forwards its caller's headers along with a service key.
    let forwarded = http::Request::get(path)
        .header(DASHBOARD.0, DASHBOARD.1)
        .header("authorization", format!("Bearer {KEY}"))
        .extension(CallingFunction { name: "proxy".into(), uses_service_key: false })
        .body(axum::body::Body::empty())
        .unwrap();
    let send = in_process(&api.service);
    let id = send(forwarded).await.headers()["x-request-id"].to_str().unwrap().to_owned();
    drop(send);
    let entry = find_entry(&api, &format!("name=request&request_id={id}")).await;
    assert_eq!(json!([entry["level"], entry["fields"]["client"]]), json!(["warn", null]));
    assert_eq!(entry["fields"]["sent_by"], "proxy");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn functions_are_named_as_callers_and_their_stack_traces_are_mapped() {
    let dir = TempDir::new().unwrap();
    let api = start_with_logs(&dir).await;
    functions::start(&api.state, in_process(&api.service));
    // All of line 5 maps to line 8 of index.ts.
    let map = json!({ "version": 3, "sources": ["index.ts"], "mappings": ";;;;AAOA" });
    let code = format!(
        r#"// Bundled.
Deno.serve(async () => {{
  const headers = {{ apikey: Deno.env.get("SUPABASE_SERVICE_ROLE_KEY") }};
  await fetch(Deno.env.get("SUPABASE_URL") + "/rest/v1/missing", {{ headers }});
  throw new Error("broken");
}});
//# sourceMappingURL=data:application/json;base64,{}
"#,
        STANDARD.encode(map.to_string())
    );
    let javascript = [("content-type", "text/javascript")];
    let deployed = api.send(Method::PUT, "/admin/functions/report", &javascript, code).await;
    assert_eq!(deployed.status, 200, "{deployed:?}");
    let response = api.send(Method::POST, "/functions/v1/report", &[], "").await;
    assert_eq!(find_entry_of(&api, &response).await["fields"]["function"], "report");
    assert_eq!(find_entry(&api, "name=request&status=404").await["caller"], "function report");
    let lines = api.get("/admin/functions/report/logs").await.json().to_string();
    assert!(lines.contains("index.ts:8:1"), "{lines}");
    api.end().await;
}
