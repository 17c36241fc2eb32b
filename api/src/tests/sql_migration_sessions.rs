//! A migration file runs as one transaction of one session, even if it is uploaded in parts.

use serde_json::json;

use super::*;

const PATH: &str = "/admin/sql/migrations";
const NOTES: &str = "create table notes (id int primary key); insert into notes values (1)";
const IDS: &str = "select id from notes order by id";
/// Lists the tables that the tests can create, including leftovers of temporary ones.
const TABLES: &str = "select schemaname || '.' || tablename from pg_tables
    where schemaname in ('public', 'shop') order by 1";

async fn start_file(api: &TestApi, version: &str, sql: &str) -> Value {
    let file = json!({ "version": version, "name": "change", "sql": sql });
    let start = json!({ "action": "start", "file": file, "snapshot": "none" });
    api.send(Method::POST, PATH, &[], start.to_string()).await.json()
}

/// Applies a file, which must be recorded at once.
async fn apply_file(api: &TestApi, version: &str, sql: &str) {
    let status = start_file(api, version, sql).await;
    let last = status["applied"].as_array().and_then(|applied| applied.last());
    assert!(last.is_some_and(|it| it["version"] == version), "{sql}: {status}");
}

/// Checks that the node has only what [`NOTES`] creates.
async fn assert_unchanged(api: &TestApi) {
    assert_eq!(api.run_sql(TABLES).await, json!([["public.notes"]]));
    assert_eq!(api.run_sql(IDS).await, json!([[1]]));
    assert_eq!(api.run_sql("select id from storage.buckets").await, json!([]));
    let status = api.get(PATH).await.json();
    assert_eq!(status["applied"], json!([]), "{status}");
    assert_eq!(status["current"], Value::Null, "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_can_use_savepoints_rollbacks_and_a_search_path() {
    let api = TestApi::start().await;
    let savepoints = format!(
        "{NOTES};
         savepoint undone;
         create table drafts (id int primary key); insert into notes values (2);
         rollback to undone;
         savepoint kept; insert into notes values (3); release kept"
    );
    apply_file(&api, "1", &savepoints).await;
    assert_eq!(api.run_sql(IDS).await, json!([[1], [3]]));

    let blocks = "insert into notes values (4);
        begin; create table drafts (id int primary key); delete from notes; rollback;
        begin; insert into notes values (5); commit";
    apply_file(&api, "2", blocks).await;
    assert_eq!(api.run_sql(IDS).await, json!([[1], [3], [4], [5]]));

    let shop = "create schema shop;
        set search_path = shop;
        create table notes (id int primary key);
        insert into notes values (7);
        alter table notes add stock int default 3";
    apply_file(&api, "3", shop).await;
    assert_eq!(api.run_sql("select * from shop.notes").await, json!([[7, 3]]));

    // The next file starts with the default search path.
    apply_file(&api, "4", "delete from notes where id > 1").await;
    assert_eq!(api.run_sql("select * from notes").await, json!([[1]]));
    assert_eq!(api.run_sql(TABLES).await, json!([["public.notes"], ["shop.notes"]]));

    apply_file(&api, "5", "").await;
    apply_file(&api, "6", "-- Nothing to do.\n/* Not even; here. */\n").await;
    assert_eq!(api.get(PATH).await.json()["applied"].as_array().unwrap().len(), 6);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_temporary_function_lasts_until_its_file_ends() {
    let api = TestApi::start().await;
    api.run_sql(NOTES).await;
    // Without the savepoint, the file needs no session and is rewritten as if it ran in steps.
    for (version, start) in [("1", ""), ("2", "savepoint unused;")] {
        let sql = format!(
            "{start}
             create function pg_temp.twice(n int) returns int language sql as 'select n * 2';
             insert into notes values (pg_temp.twice(1));
             delete from notes where id > 2;
             create table tags_{version} (id int primary key);
             insert into tags_{version} select pg_temp.twice(id) from notes;
             delete from notes where id = pg_temp.twice(1)"
        );
        apply_file(&api, version, &sql).await;
        let tags = api.run_sql(&format!("select id from tags_{version} order by id")).await;
        assert_eq!(tags, json!([[2], [4]]), "{sql}");
        assert_eq!(api.run_sql(IDS).await, json!([[1]]), "{sql}");
        let functions = "select proname from pg_proc where proname like '%twice%'";
        assert_eq!(api.run_sql(functions).await, json!([]), "{sql}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_or_refused_file_leaves_nothing() {
    let api = TestApi::start().await;
    api.run_sql(NOTES).await;
    let changes = "begin; create table tags (id int primary key); insert into notes values (2);
        savepoint kept; insert into storage.buckets (id, name) values ('covers', 'covers');
        release kept; commit;";

    let failed = start_file(&api, "1", &format!("{changes}\ninsert into notes values (1)")).await;
    assert_eq!(failed["sql"]["sqlstate"], "23505", "{failed}");
    assert_eq!(failed["step_line"], 4, "{failed}");
    assert_unchanged(&api).await;

    let refused = start_file(&api, "1", &format!("-- aerodb:no-transaction\n{changes}")).await;
    assert_eq!(refused["sql"]["sqlstate"], "0A000", "{refused}");
    let message = refused["sql"]["message"].as_str().unwrap();
    assert!(message.contains("SAVEPOINT in line 3 needs an atomic migration"), "{message}");
    assert_unchanged(&api).await;

    apply_file(&api, "1", changes).await;
    assert_eq!(api.run_sql(TABLES).await, json!([["public.notes"], ["public.tags"]]));
    assert_eq!(api.run_sql(IDS).await, json!([[1], [2]]));
    assert_eq!(api.run_sql("select id from storage.buckets").await, json!([["covers"]]));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_parts_of_a_large_file_share_a_session() {
    const SETTING: &str = "set search_path = shop;\n";
    let api = TestApi::start().await;
    api.run_sql(NOTES).await;
    let upload = async |last: &str| {
        let first = format!(
            "create schema shop;\n{SETTING}create temp table scratch (n int);
             insert into scratch values (1);"
        );
        let second = "create table items (id int primary key);\ninsert into scratch values (2);";
        let third = format!("{SETTING}insert into items select n from scratch;\n\n{last}");
        let lines = [
            json!({ "sql": first, "line_offset": 0 }),
            json!({ "sql": second, "line_offset": 4 }),
            json!({ "sql": third, "line_offset": 39, "repeated_bytes": SETTING.len() }),
            json!({ "version": "1", "name": "load", "sql": "-- checksum" }),
        ];
        let body = lines.map(|line| format!("{line}\n")).concat();
        api.send(Method::PUT, PATH, &[], body).await.json()
    };

    for (last, sqlstate) in
        [("insert into items values (2)", "23505"), ("alter table missing add n int", "42P01")]
    {
        let failed = upload(last).await;
        assert_eq!(failed["sql"]["sqlstate"], sqlstate, "{last}: {failed}");
        assert_eq!(failed["step_line"], 43, "{last}: {failed}");
        assert_unchanged(&api).await;
    }

    let status = upload("insert into items values (3)").await;
    assert_eq!(status["applied"][0]["version"], "1", "{status}");
    assert_eq!(api.run_sql("select id from shop.items order by id").await, json!([[1], [2], [3]]));
    assert_eq!(api.run_sql(TABLES).await, json!([["public.notes"], ["shop.items"]]));
    api.end().await;
}
