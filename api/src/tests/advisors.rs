//! `/admin/advisors`, and SQL in `/admin/slow-queries`.

use serde_json::json;

use super::*;

async fn list_items(api: &TestApi, path: &str, kind: &str) -> Vec<Value> {
    let report = api.done("GET", path, Some(KEY), &Value::Null).await;
    report["items"].as_array().unwrap().iter().filter(|it| it["kind"] == kind).cloned().collect()
}

/// Expects one finding of `kind`, and that its SQL removes it.
async fn check_fix(api: &TestApi, kind: &str, expected_sql: &str) {
    let path = "/admin/advisors?unused_hours=0";
    let findings = list_items(api, path, kind).await;
    assert_eq!(findings.len(), 1, "{kind}: {findings:?}");
    assert_eq!(findings[0]["sql"], expected_sql);
    api.run_sql(expected_sql).await;
    assert_eq!(list_items(api, path, kind).await, Vec::<Value>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn security_findings_have_quoted_fixes() {
    let api = TestApi::start().await;
    api.run_sql(
        r#"create table "a""; drop <b>" (id int primary key);
           create table closed (id int primary key);
           revoke all on closed from anon, authenticated;
           create schema private;
           create table private.hidden (id int primary key);
           create function "Peek"(token text default 'hush') returns int
             language sql security definer as 'select 1';
           create function plain() returns int language sql as 'select 1'"#,
    )
    .await;
    let enable = r#"alter table public."a""; drop <b>" enable row level security;"#;
    check_fix(&api, "rls_disabled", enable).await;
    let function = r#"execute on function public."Peek"(token text)"#;
    let revoke = format!(
        "revoke {function} from public, anon;\ngrant {function} to authenticated, service_role;"
    );
    check_fix(&api, "anonymous_definer", &revoke).await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sign_up_trigger_gets_its_missing_index() {
    let api = TestApi::start().await;
    api.run_sql(
        "create table profiles (id int primary key, name text);
         insert into profiles select g, 'User' || g from generate_series(1, 600) g;
         create function check_name() returns trigger language plpgsql security definer as $$ begin
           perform 1 from public.profiles where lower(name) = lower(new.email);
           return new;
         end $$;
         create trigger checked after insert on auth.users
           for each row execute function check_name()",
    )
    .await;
    let sign_up = async |number: u32| {
        let user = json!({ "email": format!("user{number}@example.com") });
        api.done("POST", "/auth/v1/admin/users", Some(KEY), &user).await;
    };
    for number in 0..3 {
        sign_up(number).await;
    }
    check_fix(&api, "missing_index", "create index on public.profiles (lower(name));").await;
    sign_up(3).await;
    let write = list_items(&api, "/admin/slow-queries", "write").await.remove(0);
    assert_eq!(write["statement"], "insert into auth.users");
    assert_eq!(write["before"]["plan"], "profiles: full scan", "{write}");
    assert_eq!(json!([write["before"]["examined"], write["examined"]]), json!([1_800, 0]));
    // Only the leader's SQL has used the new index.
    assert!(list_items(&api, "/admin/advisors?unused_hours=0", "unused_index").await.is_empty());
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_and_requests_are_grouped_without_their_values() {
    let api = TestApi::start().await;
    api.run_sql(
        "create table notes (id int primary key, topic text, author uuid, stars int);
         create index by_stars on notes (stars);
         create view all_notes as select * from notes;
         alter table notes enable row level security;
         create policy own on notes to authenticated using (author = auth.uid());
         insert into notes (id, topic) select g, 'hush' || g from generate_series(1, 600) g",
    )
    .await;
    for number in 1..=3 {
        api.run_sql(&format!("select id from notes where topic = 'hush{number}'")).await;
        let path = format!("/rest/v1/all_notes?topic=eq.hush{number}");
        api.done("GET", &path, Some(KEY), &Value::Null).await;
    }
    // The scan would get this script tracked, with the misquoted value.
    let invalid = r#"begin; select id from notes where topic = 'a'; select "hush"; commit"#;
    api.fail_sql(invalid, 400).await;
    // The audit entry of this write is not one of its rows.
    api.run_sql("update notes set stars = 1 where topic = 'hush1'").await;
    let is_update = |it: &Value| it["statement"].as_str().unwrap().starts_with("update");
    let statements = list_items(&api, "/admin/slow-queries", "sql").await;
    assert_eq!(statements.into_iter().find(is_update).unwrap()["returned"], 1);
    let create = "create index on public.notes (topic);";
    for kind in ["sql", "rest"] {
        let queries = list_items(&api, "/admin/slow-queries", kind).await;
        assert!(!json!(queries).to_string().contains("hush"), "{queries:?}");
        let query = queries.iter().find(|it| it["index_sql"] == create && !is_update(it)).unwrap();
        let counts = json!([query["calls"], query["examined"], query["returned"]]);
        assert_eq!(counts, json!([3, 1_800, 3]), "{query}");
    }
    assert!(list_items(&api, "/admin/advisors", "unused_index").await.is_empty());
    check_fix(&api, "unused_index", "drop index public.by_stars;").await;
    check_fix(&api, "missing_index", create).await;
    check_fix(&api, "unindexed_policy", "create index on public.notes (author);").await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_function_is_reported_before_it_reaches_a_limit() {
    let api = TestApi::start().await;
    api.run_sql(
        "create table marks (id int primary key);
         create function mark(low int, high int) returns void language sql
           as 'insert into marks select g from generate_series(low, high) g'",
    )
    .await;
    for (low, high, count) in [(1, 100, 0), (101, 1_300, 1)] {
        api.done("POST", "/rest/v1/rpc/mark", None, &json!({ "low": low, "high": high })).await;
        assert_eq!(list_items(&api, "/admin/advisors", "query_near_limit").await.len(), count);
    }
    let finding = list_items(&api, "/admin/advisors", "query_near_limit").await.remove(0);
    assert_eq!(finding["object"], "public.mark()");
    let detail = finding["detail"].as_str().unwrap();
    assert!(detail.contains("written_rows_max (1200 of 2000)"), "{detail}");
    let metrics = api.ask("GET", "/metrics", Some(KEY), "").await;
    let metrics = String::from_utf8_lossy(&metrics.body);
    assert!(metrics.contains("aerodb_query_limit_used_ratio 0.6"), "{metrics}");
    api.end().await;
}
