//! Tests `/admin/sql/migrations`: which writers a file is predicted to block, large files that are
//! uploaded in parts, and whether a file runs atomically or in separately committed steps.

use serde_json::json;

use super::*;

const PATH: &str = "/admin/sql/migrations";

#[tokio::test(flavor = "multi_thread")]
async fn a_check_names_the_populated_tables_whose_writers_wait() {
    let api = TestApi::start().await;
    let schema = "create table teams (id text primary key, score int);
        create table people (id text primary key, team text references teams on delete cascade);
        create table unused (id text primary key, score int);
        insert into teams values ('red', 1); insert into people values ('ada', 'red')";
    api.run_sql(schema).await;
    let locked = Some("writers of teams wait until it commits");
    for (sql, expected) in [
        ("create index on teams (score)", locked),
        ("alter table teams alter score type text", locked),
        ("create table games (id text primary key, team text references teams)", locked),
        ("lock table teams in share mode", locked),
        ("update teams set score = 2", Some("writers of teams wait if")),
        ("delete from teams", Some("writers of people, teams wait if")),
        ("lock table teams in row exclusive mode", None),
        ("insert into teams values ('blue', 1)", None),
        ("create index on unused (score)", None),
        ("-- aerodb:no-transaction\ncreate index on teams (score)", None),
    ] {
        let file = json!({ "version": "1", "name": "change", "sql": sql });
        let check = json!({ "action": "check", "files": [file] });
        let response = api.send(Method::POST, PATH, &[], check.to_string()).await;
        assert_eq!(response.status, 200, "{sql}: {response:?}");
        let remark = response.json()["atomicity"][0]["remark"].to_string();
        assert!(expected.is_none_or(|it| remark.contains(it)), "{sql}: {remark}");
        let has_advice = remark.contains("add the line `-- aerodb:no-transaction`");
        assert_eq!(has_advice, expected.is_some(), "{sql}: {remark}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_parts_of_a_file_commit_together_and_once() {
    let api = TestApi::start().await;
    api.run_sql("create table notes (id int primary key)").await;
    let first = "insert into notes values (1); create table tags (id int primary key)";
    let first = json!({ "sql": first, "line_offset": 0 });
    let build_body = |last: &str| {
        let last = json!({ "sql": last, "line_offset": 40 });
        let record = json!({ "version": "1", "name": "load", "sql": "-- checksum" });
        format!("{first}\n{last}\n{record}\n")
    };

    let truncated = api.send(Method::PUT, PATH, &[], format!("{first}\n{first}\n")).await;
    assert_eq!(truncated.json()["code"], "invalid_parameter", "{truncated:?}");
    for last in ["\ninsert into notes values (1)", "\ninsert into missing values (1)"] {
        let failed = api.send(Method::PUT, PATH, &[], build_body(last)).await;
        assert_eq!(failed.json()["step_line"], 42, "{failed:?}");
    }
    let body = build_body("-- aerodb:no-transaction\nselect 1");
    let declined = api.send(Method::PUT, PATH, &[], body).await;
    assert_eq!(declined.json()["applied"], json!([]), "{declined:?}");
    assert_eq!(api.run_sql("select id from notes").await, json!([]));

    for _ in 0..2 {
        let body = build_body("insert into tags select id from notes");
        let applied = api.send(Method::PUT, PATH, &[], body).await;
        assert_eq!(applied.json()["applied"][0]["version"], "1", "{applied:?}");
        assert_eq!(api.run_sql("select id from tags").await, json!([[1]]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_online_file_stays_atomic_on_small_tables_and_with_deferred_keys() {
    const BATCHED: &str = "-- aerodb:batched";
    const INDEX: &str = "create index concurrently on few (n)";
    let limits = Limits { large_documents_max: 100, ..Limits::default() };
    let api = TestApi::with(ApiOptions::default(), limits, Router::new()).await;
    let schema = "create table few (id int primary key, n int);
        create table many (id int primary key, n int);
        create table ranks (id int primary key, n int unique deferrable initially deferred);
        insert into few values (1, 1)";
    api.run_sql(schema).await;
    for table in ["many", "ranks"] {
        for range in ["1, 60", "61, 101"] {
            let insert = format!("insert into {table} select g, g from generate_series({range}) g");
            api.run_sql(&insert).await;
        }
    }
    let swap = "update ranks set n = 2 where id = 1; create table notes (id int primary key);
        update ranks set n = 1 where id = 2";
    for (statements, request, is_atomic) in [
        ("update few set n = 2", BATCHED, true),
        ("update few set n = 2", INDEX, true),
        ("update many set n = 2", BATCHED, false),
        ("update many set n = 2", INDEX, false),
        ("alter table many alter n type text", BATCHED, false),
        (swap, BATCHED, true),
        (swap, INDEX, true),
    ] {
        let sql = format!("{statements};\n{request}");
        let file = json!({ "version": "1", "name": "change", "sql": sql });
        let check = json!({ "action": "check", "files": [file] });
        let status = api.send(Method::POST, PATH, &[], check.to_string()).await.json();
        assert_eq!(status["atomicity"][0]["is_atomic"], is_atomic, "{sql}: {status}");
    }

    let file = json!({ "version": "1", "name": "swap", "sql": format!("{swap};\n{BATCHED}") });
    let start = json!({ "action": "start", "file": file, "snapshot": "none" });
    let status = api.send(Method::POST, PATH, &[], start.to_string()).await.json();
    assert_eq!(status["applied"][0]["version"], "1", "{status}");
}

async fn start_file(api: &TestApi, sql: &str) -> Value {
    let file = json!({ "version": "1", "name": "change", "sql": sql });
    let start = json!({ "action": "start", "file": file, "snapshot": "none" });
    api.send(Method::POST, PATH, &[], start.to_string()).await.json()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_stays_atomic_if_its_results_together_exceed_the_limit() {
    let api = TestApi::start().await;
    let query = "select repeat('x', 900000) from generate_series(1, 10)";
    let sql = format!("{query}; create table notes (id int primary key); {query}");
    let status = start_file(&api, &sql).await;
    assert_eq!(status["applied"][0]["version"], "1", "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_oversized_value_fails_a_file_without_starting_steps() {
    let api = TestApi::start().await;
    let sql = "create table notes (id int primary key, title text);
        insert into notes values (1, 'a');
        select title ~ repeat('[ab]', 1000) from notes";
    let failed = start_file(&api, sql).await;
    assert_eq!(failed["sql"]["sqlstate"], "54000", "{failed}");
    assert_eq!(api.get(PATH).await.json()["current"], Value::Null);
    assert_eq!(api.get("/admin/collections/notes").await.status, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_online_file_truncates_a_large_table_at_one_revision() {
    let limits = Limits {
        bulk_documents_max: 20,
        large_documents_max: 100,
        transaction_memory_rows_max: 100,
        ..Limits::default()
    };
    let api = TestApi::with(ApiOptions::default(), limits, Router::new()).await;
    // `nodes` references itself, so deleting its rows in batches would violate the foreign key.
    let schema = "create table nodes (id int primary key, parent int references nodes);
        create table labels (id int primary key, node int references nodes);
        insert into nodes select g, 1 from generate_series(1, 300) g;
        insert into labels values (1, 1);
        create table fees (year int) partition by range (year);
        create table early_fees partition of fees for values from (0) to (301);
        create table other_fees partition of fees default;
        insert into fees select g from generate_series(1, 305) g";
    api.run_sql(schema).await;
    let sql = "-- aerodb:no-transaction\ntruncate nodes, early_fees cascade";
    let file = json!({ "version": "1", "name": "clear", "sql": sql });
    let start = json!({ "action": "start", "file": file, "snapshot": "before" });
    let advance = json!({ "action": "advance", "version": "1" });
    for request in [&start, &advance, &advance] {
        let response = api.send(Method::POST, PATH, &[], request.to_string()).await;
        assert_eq!(response.status, 200, "{request}: {response:?}");
    }
    let counts = "select (select count(*) from nodes), (select count(*) from labels)";
    assert_eq!(api.run_sql(counts).await, json!([[0, 0]]));
    assert_eq!(api.run_sql("select count(*) from fees").await, json!([[5]]));
}

#[tokio::test(flavor = "multi_thread")]
async fn buckets_commit_with_the_other_statements_of_their_file() {
    let api = TestApi::start().await;
    api.run_sql("create table prices (amount int); insert into prices values (5), (null)").await;
    for id in ["kept", "full", "old"] {
        let bucket = json!({ "id": id, "quota_bytes": 100 }).to_string();
        let created = api.send(Method::POST, "/storage/v1/bucket", &[], bucket).await;
        assert_eq!(created.status, 200, "{created:?}");
    }
    let headers = [("content-type", "text/plain")];
    let uploaded = api.send(Method::POST, "/storage/v1/object/full/a", &headers, "a").await;
    assert_eq!(uploaded.status, 200, "{uploaded:?}");
    let state = "select (select max(amount) from prices),
        (select string_agg(id || ':' || public, ' ' order by id) from storage.buckets)";
    let changes = "insert into storage.buckets (id, name) values ('new', 'new');
        update storage.buckets set public = true where id = 'kept';
        delete from storage.buckets where id = 'old';
        update prices set amount = amount * 100";

    let invalid = "insert into storage.buckets (id, name) values ('a/b', 'a/b')";
    for (last, sqlstate) in [
        ("alter table prices alter amount set not null", "23502"),
        ("delete from storage.buckets where id = 'full'", "23503"),
        (invalid, "22023"),
        (&format!("-- aerodb:no-transaction\n{invalid}"), "22023"),
    ] {
        let failed = start_file(&api, &format!("{changes};\n{last}")).await;
        assert_eq!(failed["sql"]["sqlstate"], sqlstate, "{last}: {failed}");
        assert_eq!(api.get(PATH).await.json()["current"], Value::Null, "{last}");
        assert_eq!(api.run_sql(state).await, json!([[5, "full:false kept:false old:false"]]));
    }

    let status = start_file(&api, changes).await;
    assert_eq!(status["applied"][0]["version"], "1", "{status}");
    assert_eq!(api.run_sql(state).await, json!([[500, "full:false kept:true new:false"]]));
    assert_eq!(api.get("/storage/v1/bucket/kept").await.json()["quota_bytes"], 100);

    // The parts of a large file can change the same bucket.
    let parts = [
        "insert into storage.buckets (id, name) values ('brief', 'brief'), ('last', 'last')",
        "delete from storage.buckets where id in ('brief', 'kept', 'new')",
        "update storage.buckets set public = true where id = 'last'",
    ];
    let lines = parts.map(|sql| format!("{}\n", json!({ "sql": sql, "line_offset": 0 })));
    let record = json!({ "version": "2", "name": "load", "sql": "-- checksum" });
    let status = api.send(Method::PUT, PATH, &[], format!("{}{record}\n", lines.concat())).await;
    assert_eq!(status.json()["applied"][1]["version"], "2", "{status:?}");
    assert_eq!(api.run_sql(state).await, json!([[500, "full:false last:true"]]));
}
