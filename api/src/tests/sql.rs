//! `/admin/sql`: scripts, their transactions and errors, and who can run them.

use serde_json::json;

use super::*;

const JSON: (&str, &str) = ("content-type", "application/json");
const WEBHOOK: &str = r#"
create function notify_shop() returns void language plpgsql as $$
begin
  perform net.http_post('https://shop.example/hush1', headers := '{"Authorization":"Bearer hush2"}');
end $$;"#;

impl TestApi {
    async fn send_sql(&self, body: Value) -> TestResponse {
        self.send(Method::POST, "/admin/sql", &[JSON], body.to_string()).await
    }

    /// Gives new objects Supabase's default grants, which most tests assume.
    pub(super) async fn enable_default_grants(&self) {
        if self.get("/admin/sql/definitions").await.json()["supabase_default_grants"] == false {
            let sql = aerodb_ddl::SUPABASE_DEFAULT_GRANTS_ON;
            assert_eq!(self.send_sql(json!({ "sql": sql })).await.status, 200);
        }
    }

    /// Runs a script that must succeed, and returns the rows of its last statement. Its objects get
    /// Supabase's default grants.
    pub(super) async fn run_sql(&self, sql: &str) -> Value {
        if sql.contains("create ") {
            self.enable_default_grants().await;
        }
        let response = self.send_sql(json!({ "sql": sql })).await;
        assert_eq!(response.status, 200, "{sql}: {response:?}");
        response.json()["results"].as_array().unwrap().last().unwrap()["rows"].clone()
    }

    /// Runs a script that must fail, and returns the member `sql` of the error.
    pub(super) async fn fail_sql(&self, sql: &str, status: u16) -> Value {
        self.send_sql(json!({ "sql": sql })).await.refused(status, "sql_error")["sql"].clone()
    }

    async fn has_collection(&self, name: &str) -> bool {
        self.get(&format!("/admin/collections/{name}")).await.status == 200
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn script_defines_tables_and_returns_a_result_for_each_statement() {
    let api = TestApi::start().await;
    let sql = "create table notes (id text primary key, stars int not null default 3);
               begin; insert into notes (id) values ('a'), ('b'); commit;
               select id, stars from notes order by id";
    let planned = api.send_sql(json!({ "sql": sql, "dry_run": true })).await;
    assert_eq!(planned.status, 200, "{planned:?}");
    assert!(!api.has_collection("notes").await);
    let done = api.send_sql(json!({ "sql": sql })).await.json();
    let results = done["results"].as_array().unwrap_or_else(|| panic!("{done}"));
    let commands: Vec<_> = results.iter().map(|it| it["command"].as_str().unwrap()).collect();
    assert_eq!(commands, ["CREATE TABLE", "BEGIN", "INSERT", "COMMIT", "SELECT"]);
    assert_eq!(results[2]["row_count"], 2);
    assert_eq!(results[4]["columns"][1], json!({ "name": "stars", "type": "integer" }));
    assert_eq!(results[4]["rows"], json!([["a", 3], ["b", 3]]));
    let listed = api.get("/admin/sql/definitions").await.json();
    assert_eq!(listed["tables"][0]["columns"][1]["source"], "default", "{listed}");
    for sql in ["delete from notes", "drop table notes"] {
        let refused = api.send_sql(json!({ "sql": sql, "read_only": true })).await;
        assert_eq!(refused.refused(400, "sql_error")["sql"]["sqlstate"], "25006");
    }
    api.run_sql("drop table notes").await;
    assert!(api.get("/admin/snapshots").await.json()["items"].to_string().contains("notes"));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_name_their_statement_and_what_was_committed() {
    let api = TestApi::start().await;
    let create = "create table notes (id text primary key, n int);\n";
    for (rest, statement) in [
        ("select 1; select 1 +", 3),
        ("select 1; alter table missing add column a int", 3),
        ("insert into storage.buckets (id, name) values ('a', 'a')", 2),
        ("rollback", 2),
        ("commit", 2),
        ("begin; select 1", 2),
        ("savepoint a", 2),
        ("listen changes", 2),
        ("begin; select 1; drop table missing; commit", 4),
        ("create function transaction() returns int language sql as 'select 1'", 2),
    ] {
        let error = api.fail_sql(&format!("{create}{rest}"), 400).await;
        let found = [&error["statement"], &error["line"], &error["committed_statements"]];
        assert_eq!(json!(found), json!([statement, 2, 0]), "{rest}: {error}");
        assert!(!api.has_collection("notes").await, "{rest}");
    }
    let twice = "insert into notes values ('a', 1);\ninsert into notes values ('a', 1)";
    let error = api.fail_sql(&format!("{create}{twice}"), 409).await;
    let found = [&error["statement"], &error["line"], &error["committed_statements"]];
    assert_eq!(json!(found), json!([3, 3, 1]), "{error}");
    assert_eq!(api.run_sql("select count(*) from notes").await, json!([[0]]));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn constraint_that_existing_rows_violate_undoes_its_transaction() {
    let api = TestApi::start().await;
    api.run_sql(
        "create table tags (id text primary key); create table notes (id text primary key, tag text);
         insert into tags values ('y'); insert into notes values ('a', 'x'), ('b', 'x')",
    )
    .await;
    let files = pull(&api).await;
    for (constraint, sqlstate) in
        [("unique (tag)", "23505"), ("foreign key (tag) references tags", "23503")]
    {
        let sql = format!(
            "create table more (a int); alter table notes add column m int, add {constraint}"
        );
        let error = api.fail_sql(&sql, 409).await;
        let found = [&error["sqlstate"], &error["statement"], &error["committed_statements"]];
        assert_eq!(json!(found), json!([sqlstate, 2, 0]), "{error}");
        assert_eq!(pull(&api).await, files, "{constraint}");
        let indexes = api.get("/admin/collections/notes/indexes").await.json();
        assert_eq!(indexes["items"], json!([]), "{constraint}");
    }
    let error = api.fail_sql("drop table tags; alter table notes add unique (tag)", 409).await;
    assert_eq!(error["sqlstate"], "23505", "{error}");
    assert_eq!(api.run_sql("select id from tags").await, json!([["y"]]));
    api.run_sql("drop table tags; alter table notes add unique (tag, id)").await;
    assert!(!api.has_collection("tags").await);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn script_that_fails_before_it_protects_its_objects_leaves_them_closed() {
    let api = TestApi::start().await;
    let sql = "create table pins (pin text); create table copies (pin text);
               create function peek() returns text language sql security definer
                 as 'select pin from pins';
               insert into pins values ('hush'); insert into copies values ('hush');
               create index on pins (pin);
               select 1 / 0;
               alter table pins enable row level security; drop table copies;
               revoke execute on function peek from public, anon";
    assert_eq!(api.fail_sql(sql, 400).await["committed_statements"], 6);
    assert_eq!(api.run_sql("select peek()").await, json!([["hush"]]));
    for path in ["pins", "copies", "rpc/peek"] {
        let response = api.ask("GET", &format!("/rest/v1/{path}"), None, "").await;
        assert!(!response.json().to_string().contains("hush"), "{path}: {response:?}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idempotency_key_covers_one_transaction_of_data_statements() {
    let api = TestApi::start().await;
    api.run_sql("create table notes (id uuid primary key default gen_random_uuid())").await;
    let send = async |sql: &str| {
        let headers = [JSON, ("idempotency-key", "one")];
        api.send(Method::POST, "/admin/sql", &headers, json!({ "sql": sql }).to_string()).await
    };
    let insert = "insert into notes default values returning id";
    assert_eq!(send(insert).await.json()["results"], send(insert).await.json()["results"]);
    assert_eq!(api.run_sql("select count(*) from notes").await, json!([[1]]));
    send("drop table notes").await.refused(400, "invalid_header");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn native_additions_survive_and_contradictions_are_refused() {
    let api = TestApi::start().await;
    api.run_sql(
        "create table notes (id text primary key, n int, changed timestamptz);
         create index by_n on notes (n);
         alter table notes enable row level security;
         create policy positive on notes for select using (n > 0);
         create trigger touch before update on notes for each row
           execute function moddatetime(changed)",
    )
    .await;
    let path = "/admin/collections/notes";
    let described = api.get(path).await.json();
    assert_eq!(described["defined_in_sql"], true, "{described}");
    assert_eq!(described["sql_triggers"], json!(["touch"]));
    let policies = api.get(&format!("{path}/policies")).await.json();
    let policy = format!("/policies/{}", policies["items"][0]["name"].as_str().unwrap());
    for (method, rest, body) in [
        (Method::PATCH, "", r#"{"schema":null}"#),
        (Method::PATCH, "", r#"{"defaults":{"n":1}}"#),
        (Method::DELETE, "/indexes/by_n", ""),
        (Method::DELETE, &policy.replace(' ', "%20"), ""),
    ] {
        let response = api.send(method, &format!("{path}{rest}"), &[JSON], body).await;
        response.refused(409, "defined_in_sql");
    }
    api.write(Method::PATCH, path, r#"{"full_scans":false}"#).await;
    let index = r#"{"name":"extra","fields":["changed"]}"#;
    api.write(Method::POST, &format!("{path}/indexes"), index).await;
    let policy = r#"{"name":"extra","operation":"select","using":{"n":0}}"#;
    api.write(Method::POST, &format!("{path}/policies"), policy).await;
    api.run_sql("alter table notes add column m int; drop index by_n").await;
    assert_eq!(api.get(path).await.json()["full_scans"], false);
    for (rest, status) in [("indexes/extra", 200), ("policies/extra", 200), ("indexes/by_n", 404)] {
        assert_eq!(api.get(&format!("{path}/{rest}")).await.status, status, "{rest}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lesser_admins_cannot_run_sql_or_read_its_literals() {
    let api = TestApi::start().await;
    let run = async |token: &str, sql: &str| {
        let bearer = format!("Bearer {token}");
        let headers = [JSON, ("authorization", bearer.as_str())];
        api.send(Method::POST, "/admin/sql", &headers, json!({ "sql": sql }).to_string()).await
    };
    let developer = api.sign_up_operator("developer").await;
    let sql = format!(
        "create table notes (id text primary key, owner uuid references auth.users); {WEBHOOK}
         insert into notes (id) values ('hush3')"
    );
    let response = run(&developer, &sql).await;
    assert_eq!(response.status, 200, "{response:?}");
    let listed = api.ask("GET", "/admin/sql/definitions", Some(&developer), "").await.json();
    assert!(listed.to_string().contains("hush2"), "{listed}");
    for role in ["support", "viewer"] {
        let token = api.sign_up_operator(role).await;
        run(&token, "select 1").await.refused(403, "forbidden");
        for (path, expected) in [
            ("/admin/sql/definitions", "net.http_post('?'"),
            ("/admin/audit?action=sql_defined", "create function notify_shop"),
            ("/admin/audit?action=sql_executed", "insert into notes (id) values ('?')"),
        ] {
            let body = api.ask("GET", path, Some(&token), "").await.json().to_string();
            assert!(body.contains(expected) && !body.contains("hush"), "{path}: {body}");
        }
    }
    api.end().await;
}

/// Pushes `body` as a project and returns the response.
async fn push(api: &TestApi, query: &str, body: Value) -> TestResponse {
    api.send(Method::PUT, &format!("/admin/project?{query}"), &[JSON], body.to_string()).await
}

async fn pull(api: &TestApi) -> Value {
    api.get("/admin/project").await.json()["files"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_pull_of_an_older_release_is_converted_on_a_new_cluster() {
    let table = "create table public.notes (id text primary key);
                 revoke all on table public.notes from public, anon, authenticated;";
    let older = json!({
        "defined_in_sql": true, "history": {}, "full_scans": true, "references": [], "indexes": [],
    });
    let mut current = older.clone();
    current["format"] = 2.into();
    for (collection, is_converted) in [(older, true), (current, false)] {
        let api = TestApi::start().await;
        let project = json!({ "files": { "sql/notes": table, "collections/notes": collection } });
        assert_eq!(push(&api, "", project.clone()).await.status, 200);
        let files = pull(&api).await;
        let script = files["sql/notes"].as_str().unwrap();
        assert_eq!(script.contains("alter publication"), is_converted, "{script}");
        assert_eq!(files["collections/notes"]["format"], 2);
        assert_eq!(push(&api, "dry_run=true", project).await.json()["changes"], json!([]));
        api.end().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn project_files_carry_definitions_to_another_cluster() {
    let (source, target) = (TestApi::start().await, TestApi::start().await);
    let table = "create table notes (id text primary key, n int check (n > 0));
                 create index by_n on notes (n);";
    source.run_sql(&format!("{table}{WEBHOOK}")).await;
    let index = r#"{"name":"extra","fields":["n","id"]}"#;
    source.write(Method::POST, "/admin/collections/notes/indexes", index).await;
    let files = pull(&source).await;
    assert!(!files.to_string().contains("hush"), "{files}");
    assert!(files["collections/notes"].get("schema").is_none(), "{files}");
    assert_eq!(files["collections/notes"]["indexes"].as_array().unwrap().len(), 1, "{files}");
    let mut windows = files.clone();
    for file in ["sql/notes", "sql/_definitions"] {
        windows[file] = files[file].as_str().unwrap().replace('\n', "\r\n").into();
    }
    let same = push(&source, "dry_run=true&delete=true", json!({ "files": windows })).await.json();
    assert_eq!((&same["changes"], &same["missing_secrets"]), (&json!([]), &json!([])), "{same}");

    push(&target, "", json!({ "files": files })).await.refused(400, "invalid_parameter");
    assert!(!target.has_collection("notes").await);
    let secrets = json!({
        "AERODB_SECRET_SQL__DEFINITIONS__1": "https://other.example/a",
        "AERODB_SECRET_SQL__DEFINITIONS__2": "other",
    });
    let pushed = push(&target, "", json!({ "files": files, "secrets": secrets })).await;
    assert_eq!(pushed.status, 200, "{pushed:?}");
    assert_eq!(pull(&target).await, files);
    assert!(target.get("/admin/sql/definitions").await.json().to_string().contains("Bearer other"));
    assert_eq!(
        target.fail_sql("insert into notes values ('a', 0)", 400).await["sqlstate"],
        "23514"
    );
    source.end().await;
    target.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn push_drops_definitions_only_on_request() {
    let api = TestApi::start().await;
    api.run_sql(&format!("create table notes (id text primary key); {WEBHOOK}")).await;
    let files = pull(&api).await;
    // As a client without SQL support sends it.
    let mut others = files.as_object().unwrap().clone();
    others.retain(|file, _| !file.starts_with("sql/") && !file.ends_with("/notes"));
    let kept = push(&api, "delete=true", json!({ "files": others })).await.json();
    assert_eq!(kept["changes"], json!([]), "{kept}");
    assert!(kept["kept"].as_array().unwrap().contains(&json!("sql/notes")), "{kept}");
    for (file, content, place) in [
        ("collections/notes", json!({}), "collections/notes"),
        (
            "collections/notes",
            json!({ "defined_in_sql": true, "schema": {} }),
            "collections/notes#/schema",
        ),
        ("sql/more", json!("create table more (id text primary key)"), "sql"),
        ("sql/more", json!("create tabel more"), "sql/more"),
    ] {
        let refused = push(&api, "", json!({ "files": { file: content }, "sql": true })).await;
        assert_eq!(refused.refused(400, "invalid_parameter")["errors"][0]["path"], place);
    }
    assert_eq!(pull(&api).await, files);
    let dropped = push(&api, "delete=true", json!({ "files": others, "sql": true })).await.json();
    assert!(dropped.to_string().contains("drops function public.notify_shop()"), "{dropped}");
    assert!(!api.has_collection("notes").await);
    assert_eq!(api.get("/admin/sql/definitions").await.json()["functions"], json!([]));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn push_refuses_clashing_rpc_names_and_reports_differences() {
    let api = TestApi::start().await;
    api.run_sql("create sequence numbers").await;
    let table =
        "create table notes (id text primary key, up text references notes on update cascade);
         grant select on notes to anon";
    let definitions = "create sequence numbers;
                       create function q() returns int language sql as 'select 1'";
    let both = json!({ "sql/notes": table, "sql/_definitions": definitions });
    let with = |file: &str, content: Value| {
        let mut files = both.clone();
        files[file] = content;
        files
    };
    let revoke = json!("revoke all on all tables in schema public from anon");
    for (files, expected) in [
        (with("queries/q", json!({ "query": "notes?select=id" })), "same RPC name"),
        (with("sql/closed", revoke), "REVOKE on all objects"),
        (json!({ "sql/notes": table }), "no file defines sequence public.numbers"),
    ] {
        let refused = push(&api, "", json!({ "files": files, "sql": true })).await;
        let refused = refused.refused(400, "invalid_parameter");
        assert!(refused.to_string().contains(expected), "{refused}");
    }
    let pushed = push(&api, "", json!({ "files": both, "sql": true })).await.json();
    assert!(pushed["warnings"].to_string().contains("disabled on table notes"), "{pushed}");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_adds_only_the_definitions_that_a_table_uses() {
    let api = TestApi::start().await;
    api.run_sql(&format!(
        "create type mood as enum ('calm'); {WEBHOOK}
         create function one() returns int language sql as 'select 1';
         create table notes (id text primary key, feeling mood, n int default one())"
    ))
    .await;
    let scripts = crate::SqlBackupScripts::read(&api.state.local().unwrap(), &["notes"]).unwrap();
    api.run_sql("drop table notes; drop type mood; drop function one; drop function notify_shop")
        .await;
    api.done("POST", "/admin/sql/restore", Some(KEY), &json!(scripts)).await;
    let rows =
        api.run_sql("insert into notes (id, feeling) values ('a', 'calm') returning n").await;
    assert_eq!(rows, json!([[1]]));
    let listed = api.get("/admin/sql/definitions").await.json();
    assert_eq!(listed["functions"].as_array().unwrap().len(), 1, "{listed}");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_adoption_notices_other_file_policies() {
    let api = TestApi::start().await;
    let open = "create policy seen on storage.objects for select using (bucket_id = 'covers')";
    let narrowed = open.replace("using", "to authenticated using");
    for (sql, is_installed) in [(open, false), (open, true), (narrowed.as_str(), false)] {
        let body = json!({ "sql": sql, "collections": [] }).to_string();
        let response = api.send(Method::POST, "/admin/sql/adopt", &[JSON], body).await;
        assert_eq!(response.json()["was_installed"] == true, is_installed, "{sql}: {response:?}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn migration_check_reports_the_deletion_of_users() {
    let api = TestApi::start().await;
    let file = json!({ "version": "1", "name": "reset", "sql": "delete from auth.users" });
    let check = json!({ "action": "check", "files": [file] });
    let checked = api.done("POST", "/admin/sql/migrations", Some(KEY), &check).await;
    assert_eq!(checked["dangers"], json!([]));
    api.sign_up("ada@x.example", "authenticated").await;
    let checked = api.done("POST", "/admin/sql/migrations", Some(KEY), &check).await;
    assert_eq!(checked["dangers"], json!(["1: line 1 can delete rows"]));
    api.end().await;
}

const MIGRATIONS: &str = "/admin/sql/migrations";

#[tokio::test(flavor = "multi_thread")]
async fn migration_history_shows_values_only_to_developers() {
    let api = TestApi::start().await;
    let developer = api.sign_up_operator("developer").await;
    let scripts = [
        ("1", "create table notes (id text primary key default 'hush'); -- hush", 200),
        ("2", "\nselect 'hush'::int", 400),
        ("3", "copy notes (id) from stdin;\nhush\n\\.\n", 200),
    ];
    for (version, sql, status) in scripts {
        let file = json!({ "version": version, "name": "notes", "sql": sql });
        let start = json!({ "action": "start", "file": file, "snapshot": "none" }).to_string();
        assert_eq!(api.ask("POST", MIGRATIONS, Some(&developer), &start).await.status, status);
    }
    let runs = api.get(MIGRATIONS).await.json()["runs"].clone();
    assert_eq!(runs[0]["author"], "developer@x.example");
    assert!(runs[0]["duration_ms"].is_u64() && runs[1]["duration_ms"].is_null(), "{runs}");
    assert_eq!(runs[1]["failure"]["line"], 2);
    assert!(runs[1]["failure"]["message"].as_str().unwrap().contains("hush"), "{runs}");
    let others = [api.sign_up_operator("support").await, api.sign_up_operator("viewer").await];
    for (version, sql, status) in scripts {
        let path = format!("{MIGRATIONS}?version={version}");
        assert_eq!(api.ask("GET", &path, Some(&developer), "").await.json()["script"], sql);
        for token in &others {
            let body = api.ask("GET", &path, Some(token), "").await.json();
            assert_eq!(body["script"] == "", status != 200, "{body}");
            assert!(!body.to_string().contains("hush"), "{body}");
        }
    }
    let save = json!({ "action": "save", "file": { "version": "1", "name": "a", "sql": "" } });
    api.ask("POST", MIGRATIONS, Some(KEY), &save.to_string()).await.refused(403, "forbidden");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn development_node_saves_only_applied_migrations_with_plain_names() {
    let directory = tempfile::tempdir().unwrap();
    let migrations_dir = Some(directory.path().to_owned());
    let options = ApiOptions { migrations_dir, ..ApiOptions::default() };
    let api = TestApi::with(options, Limits::default(), Router::new()).await;
    for (version, name, status) in [("1", "notes", 200), ("2", "a/b", 400), ("x", "a", 400)] {
        let file = json!({ "version": version, "name": name, "sql": "select 1" });
        let save = json!({ "action": "save", "file": file }).to_string();
        assert_eq!(api.ask("POST", MIGRATIONS, Some(KEY), &save).await.status, 400);
        let mark = json!({ "action": "mark", "files": [file] });
        api.done("POST", MIGRATIONS, Some(KEY), &mark).await;
        for _ in 0..2 {
            assert_eq!(api.ask("POST", MIGRATIONS, Some(KEY), &save).await.status, status);
        }
    }
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1);
    assert_eq!(std::fs::read(directory.path().join("1_notes.sql")).unwrap(), b"select 1");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_writes_more_rows_than_one_command_can() {
    let limits = Limits {
        bulk_documents_max: 20,
        large_documents_max: 100,
        transaction_memory_rows_max: 100,
        ..Limits::default()
    };
    let api = TestApi::with(ApiOptions::default(), limits, Router::new()).await;
    api.run_sql("create table numbers (id int primary key)").await;
    let insert = "insert into numbers select g from generate_series(1, 500) g";
    let error = api.fail_sql(&format!("{insert}; insert into numbers values (1)"), 409).await;
    assert_eq!(error["sqlstate"], "23505", "{error}");
    assert_eq!(error["statement"], 2, "{error}");
    let count = api.run_sql(&format!("{insert}; select count(*) from numbers")).await;
    assert_eq!(count, json!([[500]]));

    let delete = json!({ "sql": "delete from numbers where id > $1", "params": [100] });
    for _ in 0..2 {
        let headers = [JSON, ("idempotency-key", "one")];
        let response = api.send(Method::POST, "/admin/sql", &headers, delete.to_string()).await;
        assert_eq!(response.json()["results"][0]["row_count"], 400, "{response:?}");
    }

    let definitions = "
        create function refuse() returns trigger language plpgsql as $$ begin raise 'no'; end $$;
        create trigger refuse before insert on numbers for each row execute function refuse();
        create function clear_numbers() returns bigint language plpgsql security definer
        as $$ begin truncate numbers; return (select count(*) from numbers); end $$";
    api.run_sql(definitions).await;
    let load = json!({ "sql": "insert into numbers select g from generate_series(101, 500) g" });
    let headers = [JSON, ("aerodb-skip-triggers", "true")];
    let response = api.send(Method::POST, "/admin/sql", &headers, load.to_string()).await;
    assert_eq!(response.json()["results"][0]["row_count"], 400, "{response:?}");

    let path = "/rest/v1/rpc/clear_numbers";
    let response = api.send(Method::POST, path, &[JSON], json!({}).to_string()).await;
    assert_eq!(response.json(), json!(0), "{response:?}");
    assert_eq!(api.run_sql("select count(*) from numbers").await, json!([[0]]));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_final_error_of_a_block_leaves_a_sequence_gap() {
    let api = TestApi::start().await;
    let schema = "create table tickets (id serial primary key);
        create function fail(code text) returns int language plpgsql
        as $$ begin raise exception 'failed' using errcode = code; end $$";
    api.run_sql(schema).await;
    let insert = "insert into tickets default values returning id";
    for (sqlstate, next_id) in [("54000", 1), ("40001", 2), ("22012", 4)] {
        let sql = format!(
            "begin; create table unused (id int primary key);
             {insert}; select fail('{sqlstate}'); commit"
        );
        let response = api.send_sql(json!({ "sql": sql })).await;
        assert_eq!(response.json()["sql"]["sqlstate"], sqlstate, "{response:?}");
        assert_eq!(api.run_sql(insert).await, json!([[next_id]]), "{sqlstate}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retried_block_returns_the_results_of_its_only_commit() {
    let api = TestApi::start().await;
    let send = async |sql: &str| {
        let headers = [JSON, ("idempotency-key", "one")];
        api.send(Method::POST, "/admin/sql", &headers, json!({ "sql": sql }).to_string()).await
    };
    let block = "begin; create table notes (id uuid primary key default gen_random_uuid());
                 insert into notes default values returning id; commit";
    let (first, concurrent) = tokio::join!(send(block), send(block));
    let rows = api.run_sql("select id from notes").await;
    for response in [first, concurrent, send(block).await] {
        assert_eq!(response.json()["results"][2]["rows"], rows, "{response:?}");
    }
    let other = send("begin; drop table notes; commit").await;
    assert_eq!(other.json()["code"], "idempotency_key_reused", "{other:?}");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_runs_in_steps_on_request_but_not_because_of_a_limit() {
    let api = TestApi::start().await;
    api.run_sql("create table notes (id int primary key, n int)").await;
    let start = async |sql: &str| {
        let file = json!({ "version": "1", "name": "notes", "sql": sql });
        let request = json!({ "action": "start", "file": file, "snapshot": "none" }).to_string();
        api.send(Method::POST, "/admin/sql/migrations", &[JSON], request).await.json()
    };
    let beyond_limit = "do $$ begin insert into notes values (1, 1);
                        raise exception 'too large' using errcode = '54000'; end $$";
    let failed = start(beyond_limit).await;
    assert!(failed["detail"].to_string().contains("aerodb:no-transaction"), "{failed}");
    let started = start("create unique index concurrently on notes (n)").await;
    assert_eq!(started["current"]["version"], "1", "{started}");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_block_builds_an_index_that_is_larger_than_a_commit_on_a_small_table() {
    let limits = Limits { large_bytes_max: 128 << 10, ..Limits::default() };
    let api = TestApi::with(ApiOptions::default(), limits, Router::new()).await;
    let schema = "create extension if not exists pg_trgm;
        create table notes (id uuid primary key default gen_random_uuid(), n int, body text);
        insert into notes (n, body)
        select g % 20, string_agg(md5(g::text), '') from generate_series(1, 160) g group by 1";
    api.run_sql(schema).await;
    let block = "begin; create index on notes using gin (body gin_trgm_ops);
        update notes set body = 'replaced' where n = 2; commit";
    api.run_sql(block).await;
    // The first two start the hashes of 1 and 2.
    for (part, rows) in
        [("c4ca4238", json!([[1]])), ("c81e728d", json!([])), ("replaced", json!([[2]]))]
    {
        let search = format!("select n from notes where body like '%{part}%'");
        assert_eq!(api.run_sql(&search).await, rows, "{part}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_block_fails_if_no_transaction_can_validate_its_table() {
    let limits = Limits { large_documents_max: 100, ..Limits::default() };
    let api = TestApi::with(ApiOptions::default(), limits, Router::new()).await;
    api.run_sql("create table notes (id int primary key, n int, code int)").await;
    let index = r#"{"name":"by_time","fields":["n","_created_at"],"unique":true}"#;
    api.write(Method::POST, "/admin/collections/notes/indexes", index).await;
    for range in ["1, 60", "61, 120"] {
        let insert = format!("insert into notes select g, g, g from generate_series({range}) g");
        api.run_sql(&insert).await;
    }
    let error = api.fail_sql("begin; alter table notes add unique (code); commit", 400).await;
    assert_eq!(error["sqlstate"], "54000", "{error}");
    api.run_sql("alter table notes add unique (code)").await;
    let error = api.fail_sql("insert into notes values (0, 0, 1)", 409).await;
    assert_eq!(error["sqlstate"], "23505", "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn functions_can_together_exceed_the_size_of_a_command() {
    let api = TestApi::start().await;
    let padding = "x".repeat(500_000);
    for number in 0..20 {
        let body = format!("select {number} -- {padding}");
        api.run_sql(&format!("create function f{number}() returns int language sql as '{body}'"))
            .await;
    }
    let replace = "create or replace function f3() returns int language sql as 'select -3'";
    api.run_sql(&format!("begin; {replace}; select f3(); drop function f4; commit")).await;
    api.run_sql("begin; drop function f5; select 1; rollback").await;
    assert_eq!(api.run_sql("select f3(), f5(), f19()").await, json!([[-3, 5, 19]]));
    assert_eq!(api.fail_sql("select f4()", 400).await["sqlstate"], "42883");
}
