//! A script of `/admin/sql` runs on one session: its savepoints, settings, temporary tables,
//! cursors and locks last until it ends.

use serde_json::json;

use super::*;

const PATH: &str = "/admin/sql";
const JSON: (&str, &str) = ("content-type", "application/json");
const IDS: &str = "select id from notes order by id";

/// Starts a node whose table `notes` has the row 1.
async fn start_with_notes() -> TestApi {
    let api = TestApi::start().await;
    api.run_sql("create table notes (id int primary key, body text); insert into notes values (1)")
        .await;
    api
}

async fn send_script(api: &TestApi, headers: &[(&str, &str)], body: Value) -> TestResponse {
    let mut headers = headers.to_vec();
    headers.push(JSON);
    api.send(Method::POST, PATH, &headers, body.to_string()).await
}

/// Runs a script that must succeed, and returns the results of all its statements.
async fn read_results(api: &TestApi, headers: &[(&str, &str)], sql: &str) -> Value {
    let response = send_script(api, headers, json!({ "sql": sql })).await;
    assert_eq!(response.status, 200, "{sql}: {response:?}");
    response.json()["results"].clone()
}

/// Runs a script that must fail with `sqlstate`, and returns the member `sql` of the error.
async fn expect_failure(api: &TestApi, sql: &str, sqlstate: &str) -> Value {
    let response = send_script(api, &[], json!({ "sql": sql })).await.json();
    assert_eq!(response["sql"]["sqlstate"], sqlstate, "{sql}: {response}");
    response["sql"].clone()
}

async fn has_table(api: &TestApi, name: &str) -> bool {
    api.run_sql(&format!("select to_regclass('{name}') is not null")).await == json!([[true]])
}

#[tokio::test(flavor = "multi_thread")]
async fn savepoints_and_rollbacks_undo_rows_and_definitions() {
    let api = start_with_notes().await;
    let savepoints = "begin;
        insert into notes values (2);
        savepoint undone;
        create table drafts (id int primary key);
        alter table notes add stars int;
        insert into notes values (3, 'c', 5);
        rollback to undone;
        savepoint kept;
        create table tags (id int primary key);
        insert into tags select id from notes;
        release kept;
        commit;
        select * from notes order by id";
    assert_eq!(api.run_sql(savepoints).await, json!([[1, null], [2, null]]));
    assert_eq!(api.run_sql("select id from tags order by id").await, json!([[1], [2]]));
    assert!(!has_table(&api, "drafts").await);

    for change in ["select 1", "drop table tags", "create table drafts (id int primary key)"] {
        let sql =
            format!("begin; {change}; delete from notes where id = 1; {IDS}; rollback; {IDS}");
        let results = read_results(&api, &[], &sql).await;
        assert_eq!(results[3]["rows"], json!([[2]]), "{sql}");
        assert_eq!(results[5]["rows"], json!([[1], [2]]), "{sql}");
    }
    assert!(has_table(&api, "tags").await);
    assert!(!has_table(&api, "drafts").await);
    expect_failure(&api, "savepoint outside", "25P01").await;
    expect_failure(&api, "begin; rollback to missing; commit", "3B001").await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_after_a_savepoint_names_its_statement_and_what_was_committed() {
    let api = start_with_notes().await;
    for undone in ["insert into notes values (3)", "create table drafts (id int primary key)"] {
        let lines = [
            "insert into notes values (2);",
            "begin; insert into notes values (4);",
            &format!("savepoint undone; {undone}; rollback to undone;"),
            "  insert into notes values (1);",
            "commit",
        ];
        let error = expect_failure(&api, &lines.join("\n"), "23505").await;
        let fields = ["statement", "line", "column", "committed_statements"].map(|it| &error[it]);
        assert_eq!(json!(fields), json!([7, 4, 3, 1]), "{undone}: {error}");
        assert_eq!(api.run_sql(IDS).await, json!([[1], [2]]), "{undone}");
        api.run_sql("delete from notes where id = 2").await;
    }

    // A statement that needs a client is refused before anything runs.
    let listen = "insert into notes values (2); create table drafts (id int);\nlisten news";
    let error = expect_failure(&api, listen, "0A000").await;
    let fields = ["statement", "line", "committed_statements"].map(|it| &error[it]);
    assert_eq!(json!(fields), json!([3, 2, 0]), "{error}");
    assert_eq!(api.run_sql(IDS).await, json!([[1]]));
    assert!(!has_table(&api, "drafts").await);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn search_path_and_temporary_tables_last_until_the_script_ends() {
    let api = start_with_notes().await;
    let shop = "create schema shop;
        set search_path = shop;
        create table notes (id int primary key);
        begin; insert into notes values (7); commit;
        alter table notes add stock int default 3;
        begin; insert into notes values (8, 4); commit;
        select id, stock from notes order by id";
    assert_eq!(api.run_sql(shop).await, json!([[7, 3], [8, 4]]));
    assert_eq!(api.run_sql("select count(*) from shop.notes").await, json!([[2]]));
    assert_eq!(api.run_sql("select * from notes").await, json!([[1, null]]));
    let local = format!("begin; set local search_path = shop; {IDS}; commit; {IDS}");
    let results = read_results(&api, &[], &local).await;
    assert_eq!(results[2]["rows"], json!([[7], [8]]));
    assert_eq!(results[4]["rows"], json!([[1]]));

    let temporary = "create temp table scratch (n int);
        begin; insert into scratch values (1); commit;
        create table tags (id int primary key);
        begin; insert into scratch values (2); commit;
        begin; insert into scratch values (3); rollback;
        insert into tags select n from scratch";
    api.run_sql(temporary).await;
    assert_eq!(api.run_sql("select id from tags order by id").await, json!([[1], [2]]));
    expect_failure(&api, "select n from scratch", "42P01").await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_undoes_the_search_path_for_later_definitions() {
    let api = TestApi::start().await;
    let sql = "begin; create schema shop; set search_path = shop; rollback;
        create table tags (id int primary key)";
    api.run_sql(sql).await;
    assert!(has_table(&api, "public.tags").await);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn definitions_see_custom_parameters() {
    let api = start_with_notes().await;
    let column = "set app.tenant = 'acme';
        alter table notes add tenant text default current_setting('app.tenant')";
    api.run_sql(column).await;
    assert_eq!(api.run_sql("select tenant from notes").await, json!([["acme"]]));
    assert_eq!(api.run_sql("select current_setting('app.tenant', true)").await, json!([[null]]));

    let guarded = "do $$ begin
          if current_setting('app.environment', true) is distinct from 'production' then
            drop table notes;
          end if;
        end $$";
    for (setting, is_kept) in [
        ("set app.environment = 'production'", true),
        ("select set_config('app.environment', 'production', false)", true),
        ("set app.environment = 'test'", false),
    ] {
        api.run_sql(&format!("{setting}; {guarded}")).await;
        assert_eq!(has_table(&api, "notes").await, is_kept, "{setting}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_can_prepare_fetch_explain_and_copy() {
    let api = start_with_notes().await;
    let prepared = "prepare add_note (int, text) as insert into notes values ($1, $2) returning id;
        execute add_note (2, 'b');
        create table tags (id int primary key);
        execute add_note (1 + 2, 'c')";
    let results = read_results(&api, &[], prepared).await;
    assert_eq!(results[1]["rows"], json!([[2]]));
    assert_eq!(results[3]["rows"], json!([[3]]));
    expect_failure(&api, "execute add_note (4, 'd')", "26000").await;

    let copy = r#"copy notes (id, body) from stdin with (format csv, header);
id,body
4,"it's a; ""b"", c"
5,
6,""
\.
select id, body from notes where id > 3 order by id"#;
    let results = read_results(&api, &[], copy).await;
    assert_eq!(results[0]["row_count"], 3);
    assert_eq!(results[1]["rows"], json!([[4, "it's a; \"b\", c"], [5, null], [6, ""]]));

    let cursor = format!(
        "begin; declare ids cursor with hold for {IDS}; fetch 2 from ids; move 1 from ids; commit;
         fetch all from ids"
    );
    let results = read_results(&api, &[], &cursor).await;
    assert_eq!(results[2]["rows"], json!([[1], [2]]));
    assert_eq!(results[3]["row_count"], 1);
    assert_eq!(results[5]["rows"], json!([[4], [5], [6]]));
    let closed = format!("begin; declare ids cursor for {IDS}; commit; fetch all from ids");
    expect_failure(&api, &closed, "34000").await;

    let explain = format!(
        "delete from notes where id > 1; explain select * from notes where body = 'x'; {IDS}"
    );
    let results = read_results(&api, &[], &explain).await;
    assert_eq!(results[0]["row_count"], 5);
    assert_eq!(results[1]["command"], "EXPLAIN");
    assert_eq!(results[1]["rows"], json!([["public.notes", "full scan", null]]));
    assert_eq!(results[2]["rows"], json!([[1]]));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_statement_lifts_the_limits_of_a_read_only_request() {
    let api = start_with_notes().await;
    let function = "create function clear_notes() returns int language plpgsql
        as $$ begin execute 'delete from notes'; return 1; end $$";
    api.run_sql(function).await;
    let bearer = format!("Bearer {}", api.create_read_only_key().await);
    let key = [("authorization", bearer.as_str())];

    for sql in [
        "begin; set transaction read write; delete from notes; commit",
        "prepare wipe as delete from notes; execute wipe",
        "prepare wipe as delete from notes;
         begin; set transaction read write; execute wipe; commit",
        "set default_transaction_read_only = off; begin read write; select clear_notes(); commit",
        "prepare wipe as select clear_notes(); execute wipe",
        "begin; declare wipe cursor for select clear_notes(); fetch all from wipe; commit",
    ] {
        let flagged = send_script(&api, &[], json!({ "sql": sql, "read_only": true })).await;
        assert_eq!(flagged.json()["sql"]["sqlstate"], "25006", "{sql}: {flagged:?}");
        let keyed = send_script(&api, &key, json!({ "sql": sql })).await;
        assert_eq!(keyed.json()["sql"]["sqlstate"], "25006", "{sql}: {keyed:?}");
    }
    for sql in [
        "set role service_role",
        "begin; set local role authenticated; commit",
        "set session_replication_role = replica",
    ] {
        let refused = send_script(&api, &key, json!({ "sql": sql })).await;
        assert_eq!(refused.json()["sql"]["sqlstate"], "42501", "{sql}: {refused:?}");
    }
    let read = format!("prepare ids as {IDS}; execute ids");
    assert_eq!(read_results(&api, &key, &read).await[1]["rows"], json!([[1]]));

    // `READ ONLY` restricts only its own block.
    for write in ["delete from notes", "select clear_notes()", "drop table notes"] {
        expect_failure(&api, &format!("begin read only; {write}; commit"), "25006").await;
    }
    let sql = format!("begin read only; {IDS}; commit; insert into notes values (2); {IDS}");
    let results = read_results(&api, &[], &sql).await;
    assert_eq!(results[1]["rows"], json!([[1]]));
    assert_eq!(results[4]["rows"], json!([[1], [2]]));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_advisory_lock_lasts_until_its_script_ends_or_fails() {
    let api = start_with_notes().await;
    let lock = "begin; select pg_advisory_lock(7); commit";
    let unlock = format!("{lock}; select pg_advisory_unlock(7)");
    assert_eq!(api.run_sql(&unlock).await, json!([[true]]));

    let try_lock = "select pg_try_advisory_lock(7)";
    api.run_sql(lock).await;
    assert_eq!(api.run_sql(try_lock).await, json!([[true]]));
    for start in [lock, "select pg_advisory_lock(7)"] {
        expect_failure(&api, &format!("{start}; insert into notes values (1)"), "23505").await;
        assert_eq!(api.run_sql(try_lock).await, json!([[true]]), "{start}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_keyed_script_returns_the_same_results() {
    let api = TestApi::start().await;
    let columns = "(id uuid primary key default gen_random_uuid(), seen timestamptz default now())";
    api.run_sql(&format!("create table visits {columns}")).await;
    let write = "insert into visits default values returning id, seen; select count(*) from visits";
    let block = format!(
        "begin; create table events {columns};
         savepoint undone; insert into events default values; rollback to undone;
         insert into events default values returning id, seen; commit"
    );
    for (table, sql, returning) in [("visits", write, 0_usize), ("events", block.as_str(), 5)] {
        let headers = [("idempotency-key", table)];
        let first = read_results(&api, &headers, sql).await;
        assert_eq!(first[returning]["row_count"], 1, "{sql}");
        assert_eq!(read_results(&api, &headers, sql).await, first, "{sql}");
        let stored = api.run_sql(&format!("select id, seen from {table}")).await;
        assert_eq!(first[returning]["rows"], stored, "{sql}");
    }
    api.end().await;
}
