//! No route shows the literals of SQL to lesser admins or read-only keys.

use serde_json::json;

use super::*;

const MARKER: &str = "hush";
/// Has the marker in each kind of literal. The table stays empty, because rows are not secret.
const DEFINITIONS: &str = r#"
    create table notes ( -- hush
      id text primary key,
      topic text default 'hush' check (topic <> 'hush_check'),
      kind text check (kind in ('hush_a', 'hush_b')),
      extra jsonb default '{"hush": 1}',
      label text generated always as (topic || 'hush') stored);
    create unique index by_kind on notes (kind) where topic = 'hush';
    alter table notes enable row level security;
    create policy plain on notes using (topic = 'hush') with check (kind = 'hush_a');
    create policy computed on notes for select using (md5(topic) = 'hush');
    create policy files on storage.objects for select using (bucket_id = 'hush');
    create view topics as select id from notes where topic = 'hush';
    create view unprintable as values ('hush'), /* hush */ ($$hush$$) order by 1;
    create function peek(token text default 'hush') returns text
      language sql security definer as $$ select $a$hush$a$::text $$;
    create function stamp() returns trigger language plpgsql as $$
      begin set local app.a = hush; set local app.b to "hush"; return new; end $$;
    create trigger stamp before update on notes
      for each row execute function stamp('hush', hush, "hush");
    alter database postgres set app.settings.token = "hush";"#;
const JOB: &str = "select cron.schedule('yearly', '0 0 1 1 *', $$select 'hush'$$)";
/// Routes that show the marker to a developer, which proves that it was stored.
const REVEALING_PATHS: &[&str] = &[
    "/admin/sql/definitions",
    "/admin/sql/migrations?version=2",
    "/admin/collections/notes/indexes",
    "/admin/collections/notes/policies",
    "/admin/collections/_objects/policies",
];
/// The same for the system catalog.
const CATALOG_QUERIES: &[&str] = &[
    "select * from pg_policies",
    "select * from pg_indexes",
    "select to_json(v) from pg_views v where viewname = 'unprintable'",
    "select pg_get_expr(polqual, polrelid) from pg_policy",
    "select * from pg_views where schemaname = 'public'",
    "select * from information_schema.columns where table_name = 'notes'",
    "select *, pg_get_constraintdef(oid) from pg_constraint",
    "select *, pg_get_functiondef(oid) from pg_proc where proname in ('peek', 'stamp')",
    "select encode(tgargs, 'escape'), pg_get_triggerdef(oid) from pg_trigger",
    "select 'hush' from pg_policies where qual = '(topic = ''hush''::text)'",
];

async fn start_migration(api: &TestApi, version: &str, sql: &str) -> TestResponse {
    let file = json!({ "version": version, "name": "notes", "sql": sql });
    let start = json!({ "action": "start", "file": file, "snapshot": "none" });
    api.ask("POST", "/admin/sql/migrations", Some(KEY), &start.to_string()).await
}

/// Every `GET` route, with the parameters that lead to the definitions.
async fn list_paths(api: &TestApi) -> Vec<String> {
    let mut paths: Vec<String> = REVEALING_PATHS.iter().map(|&path| path.to_owned()).collect();
    paths.push("/admin/sql/migrations?version=1".to_owned());
    for kind in ["indexes", "policies"] {
        let path = format!("/admin/collections/notes/{kind}");
        let listed = api.get(&path).await.json();
        for item in listed["items"].as_array().unwrap() {
            paths.push(format!("{path}/{}", item["name"].as_str().unwrap().replace(' ', "%20")));
        }
    }
    let described = api.get("/openapi.json").await.json();
    for (template, methods) in described["paths"].as_object().unwrap() {
        if methods.get("get").is_some() {
            let path = template.replace("{collection}", "notes").replace("{node}", "1");
            paths.push(path.replace(['{', '}', '*'], ""));
        }
    }
    paths
}

fn has_marker(response: &TestResponse) -> bool {
    String::from_utf8_lossy(&response.body).contains(MARKER)
}

async fn assert_literals_are_hidden(api: &TestApi) {
    api.run_sql(JOB).await;
    let failed = start_migration(api, "2", r#"insert into notes (id) values ("hush")"#).await;
    assert!(failed.status.is_client_error(), "{failed:?}");
    let developer = api.sign_up_operator("developer").await;
    let key = api.create_read_only_key().await;
    for path in REVEALING_PATHS {
        let response = api.ask("GET", path, Some(&developer), "").await;
        assert!(has_marker(&response), "{path}: {response:?}");
        assert_eq!(api.ask("GET", path, Some(&key), "").await.status, 200, "{path}");
    }
    let support = api.sign_up_operator("support").await;
    let viewer = api.sign_up_operator("viewer").await;
    for path in list_paths(api).await {
        for (role, token) in [("support", &support), ("viewer", &viewer), ("read-only", &key)] {
            let response = api.ask("GET", &path, Some(token.as_str()), "").await;
            assert!(!has_marker(&response), "{role} {path}: {response:?}");
        }
    }

    for sql in CATALOG_QUERIES {
        for (token, is_shown) in [(&developer, true), (&key, false)] {
            let query = json!({ "sql": sql });
            let result = api.done("POST", "/admin/sql", Some(token.as_str()), &query).await;
            assert_eq!(result.to_string().contains(MARKER), is_shown, "{sql}: {result}");
        }
    }

    let document = json!({ "id": "a", "topic": "tea" });
    let test = json!({
        "collection": "notes", "caller": "anon", "operation": "select", "document": document,
    });
    for (token, is_shown) in [(&developer, true), (&key, false)] {
        let result = api.done("POST", "/admin/policies/test", Some(token.as_str()), &test).await;
        assert_eq!(result.to_string().contains(MARKER), is_shown, "{result}");
        let path = "/admin/collections/notes/policies";
        let listed = api.ask("GET", path, Some(token.as_str()), "").await.json();
        assert_eq!(listed["redacted"].is_null(), is_shown, "{listed}");
    }
    let query = json!({ "filter": { "kind": "a" } });
    let plan = api.done("POST", "/api/notes/explain", Some(&key), &query).await;
    assert!(!plan.to_string().contains(MARKER), "{plan}");
}

#[tokio::test(flavor = "multi_thread")]
async fn literals_of_a_migration_are_hidden_on_every_route() {
    let api = TestApi::start().await;
    api.enable_default_grants().await;
    let applied = start_migration(&api, "1", DEFINITIONS).await;
    assert_eq!(applied.json()["applied"][0]["version"], "1", "{applied:?}");
    assert_literals_are_hidden(&api).await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn literals_of_a_script_are_hidden_on_every_route() {
    let api = TestApi::start().await;
    api.run_sql(DEFINITIONS).await;
    assert_literals_are_hidden(&api).await;
    api.end().await;
}
