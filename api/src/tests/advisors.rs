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
    // The scan would get these statements tracked, with the misquoted value.
    let invalid = r#"delete from notes where topic = 'a'; select "hush""#;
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

/// The objects of the findings of `kind`, without the schema `public`.
async fn list_objects(api: &TestApi, kind: &str) -> Vec<String> {
    let findings = list_items(api, "/admin/advisors", kind).await;
    findings.iter().map(|it| it["object"].as_str().unwrap().replace("public.", "")).collect()
}

async fn apply_all_fixes(api: &TestApi) {
    let report = api.done("GET", "/admin/advisors", Some(KEY), &Value::Null).await;
    for sql in report["items"].as_array().unwrap().iter().filter_map(|it| it["sql"].as_str()) {
        api.run_sql(sql).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn advisor_fixes_keep_what_policies_open() {
    let api = TestApi::start().await;
    api.run_sql(
        "create table topics (id int primary key);
         create table features (id int primary key);
         alter table features enable row level security;
         create view featured as select id from features;
         create function is_editor() returns boolean language sql stable security definer
           as 'select auth.uid() is not null';
         create function is_free(n int) returns boolean language sql stable security definer
           as 'select n = 1';
         create function is_free(n text) returns boolean language sql security definer
           as 'select true';
         create function can_see(n int) returns boolean language plpgsql stable
           as 'begin return is_free(n); end';
         create function next_id() returns int language sql security definer as 'select 9';
         create table articles (id int primary key, rank int default next_id());
         alter table articles enable row level security;
         create policy drafts on articles for select using (is_editor() or can_see(id));
         create policy by_topic on articles for select using (id in (select id from topics));
         create policy by_view on articles for select using (id in (select id from featured));
         create policy submit on articles for insert with check (true);
         insert into topics values (2);
         insert into features values (3);
         insert into articles values (1), (2), (3), (4)",
    )
    .await;
    apply_all_fixes(&api).await;
    let rows = api.done("GET", "/rest/v1/articles?select=id&order=id", None, &Value::Null).await;
    assert_eq!(rows, json!([{ "id": 1 }, { "id": 2 }, { "id": 3 }]));
    assert_eq!(api.ask("POST", "/rest/v1/articles", None, r#"{"id":5}"#).await.status, 201);
    assert_eq!(list_objects(&api, "anonymous_definer").await, ["is_free(n int)", "next_id()"]);
    assert_eq!(list_objects(&api, "rls_disabled").await, ["topics"]);
    assert_eq!(list_objects(&api, "security_definer_view").await, ["featured"]);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_views_that_reveal_protected_rows_are_reported() {
    let api = TestApi::start().await;
    api.run_sql(
        "create table posts (id int primary key, author uuid, is_public boolean);
         alter table posts enable row level security;
         create policy readers on posts for select using (is_public or author = auth.uid());
         create table tags (id int primary key);
         alter table tags enable row level security;
         create policy users on tags for select using ((select auth.role()) = 'authenticated');
         create table replies (id int primary key, post int);
         alter table replies enable row level security;
         create policy readers on replies for select
           using (exists (select from posts p where p.id = post and p.is_public));
         insert into posts values (1, null, true), (2, null, false);

         create view leak as select id, author = (select auth.uid()) as is_mine from posts;
         create view nested with (security_invoker) as select id from leak;
         create view outer_join as select p.id from posts p
           left join posts mine on mine.id = p.id and mine.author = auth.uid();
         create view signed_in as select id from posts where auth.uid() is not null;
         create view united as select id from posts where author = auth.uid()
           union all select id from posts;
         create view emails as select email from auth.users;

         create view invoker with (security_invoker) as select * from posts;
         create view over_invoker as select * from invoker;
         create view published as select id from posts where is_public = true and id > 0;
         create view own_email as select email from auth.users where id = (select auth.uid());
         create view shadowed as with posts as (select 1 as id) select id from posts;
         create view thread as select r.id from replies r join posts p on p.id = r.post
           where p.is_public;
         create view user_tags as select id from tags where auth.role() = 'authenticated';
         create view all_tags as select * from tags;
         revoke all on all_tags from anon;
         create schema private;
         create view private.hidden as select * from posts",
    )
    .await;
    assert_eq!(
        list_objects(&api, "security_definer_view").await,
        ["leak", "nested", "outer_join", "signed_in", "united"]
    );
    check_fix(
        &api,
        "auth_users_exposed",
        "revoke select on public.emails from public, anon, authenticated;",
    )
    .await;
    api.run_sql("create materialized view report as select id from invoker").await;
    check_fix(
        &api,
        "materialized_view_in_api",
        "revoke select on public.report from public, anon, authenticated;",
    )
    .await;
    apply_all_fixes(&api).await;
    assert!(list_objects(&api, "security_definer_view").await.is_empty());
    assert_eq!(api.done("GET", "/rest/v1/nested", None, &Value::Null).await, json!([{ "id": 1 }]));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn recursive_policies_are_reported_if_requests_fail() {
    let api = TestApi::start().await;
    for (table, security, condition, is_recursive) in [
        ("direct", "invoker", "id in (select id from direct)", true),
        ("called", "invoker", "in_called(id)", true),
        ("bypassed", "definer", "in_bypassed(id)", false),
        ("ended", "invoker", "id = 1 or in_ended(id - 1)", false),
    ] {
        api.run_sql(&format!(
            "create table {table} (id int primary key);
             alter table {table} enable row level security;
             create function in_{table}(n int) returns boolean language sql stable
               security {security} as 'select exists (select from {table} where id = n)';
             create policy members on {table} for select using ({condition});
             insert into {table} values (1), (2)"
        ))
        .await;
        let response = api.ask("GET", &format!("/rest/v1/{table}"), None, "").await;
        assert_eq!(response.status != 200, is_recursive, "{table}");
    }
    assert_eq!(list_objects(&api, "recursive_policy").await, ["called", "direct"]);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_helper_is_reported_if_its_limit_picks_any_row() {
    let api = TestApi::start().await;
    api.run_sql(
        "create table members (person uuid, team int, level int, primary key (person, team));
         create table teams (id int primary key, parent int);
         alter table teams enable row level security;
         create function my_team() returns int language sql stable security definer as 'select 1';
         create policy own on teams using (id = my_team())",
    )
    .await;
    let own = "from members where person = auth.uid()";
    let joined = "from teams join members on team = id where person = auth.uid()";
    for (query, is_arbitrary) in [
        (format!("select team {own} limit 1"), true),
        (format!("select coalesce((select team {own} limit 1), 0)"), true),
        (format!("select parent {joined} limit 1"), true),
        (format!("select parent {joined} and team = 1 limit 1"), false),
        (format!("select team {own} order by team limit 1"), false),
        (format!("select level {own} and team = 1 limit 1"), false),
        (format!("select max(team) {own} limit 1"), false),
        (format!("select 1 {own} limit 1"), false),
        (format!("select 1 where exists (select team {own} limit 1)"), false),
    ] {
        api.run_sql(&format!(
            "create or replace function my_team() returns int language sql stable
               security definer as '{query}'"
        ))
        .await;
        let reported = list_objects(&api, "unordered_policy_limit").await;
        assert_eq!(reported == ["my_team()"], is_arbitrary, "{query}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_that_serves_no_query_is_reported() {
    let api = TestApi::start().await;
    api.run_sql(
        "create table events (id int primary key, kind text, payload jsonb);
         create index by_kind on events (kind);
         create index by_payload on events using gin (payload);
         insert into events (id) select generate_series(1, 300)",
    )
    .await;
    let findings = list_items(&api, "/admin/advisors", "skipped_index").await;
    assert_eq!(findings.len(), 1, "{findings:?}");
    assert_eq!(findings[0]["object"], "public.by_payload");
    assert_eq!(findings[0]["severity"], "warning");
    api.end().await;
}
