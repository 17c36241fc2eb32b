//! `ALTER TABLE` on tables with rows: columns change at once, and no row is written.

use serde_json::json;

use super::*;

const JSON: (&str, &str) = ("content-type", "application/json");
const TASKS: &str = "
    create table lists (id int primary key);
    create table tasks (id int primary key, list int references lists, title text, secret text,
      due timestamptz, rank int check (rank > 0));
    create unique index one_title on tasks (list, title) where rank > 1;
    create index by_due on tasks (due);
    create index by_secret on tasks (secret);
    alter table tasks enable row level security;
    create policy ranked on tasks using (rank = 2);
    insert into lists values (1);
    insert into tasks values (1, 1, 'a', 'hush', '2030-01-01', 2), (2, 1, 'b', 'hush', null, 3)";

impl TestApi {
    async fn read_anonymously(&self, path: &str) -> Value {
        self.ask("GET", path, None, "").await.json()
    }

    /// The ID of each index of `tasks`, which changes when the index is built again.
    fn list_index_ids(&self) -> Vec<u32> {
        let tasks = self.state.local().unwrap().collection("tasks").unwrap();
        tasks.indexes.iter().map(|index| index.id).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn renamed_columns_keep_their_values_indexes_and_policies() {
    let api = TestApi::start().await;
    api.run_sql(TASKS).await;
    let indexes = api.list_index_ids();
    api.run_sql(
        "alter table tasks rename list to parent; alter table tasks rename title to label;
         alter table tasks rename rank to title; alter table tasks rename due to deadline",
    )
    .await;
    assert_eq!(api.list_index_ids(), indexes);
    let path = "/rest/v1/tasks?select=label,title,lists(id)&deadline=gt.2029-12-31T00:00:00Z";
    let expected = json!([{ "label": "a", "title": 2, "lists": { "id": 1 } }]);
    assert_eq!(api.read_anonymously(path).await, expected);
    for (values, status, sqlstate) in
        [("1, 'a', 2", 409, "23505"), ("7, 'c', 2", 409, "23503"), ("1, 'c', 0", 400, "23514")]
    {
        let insert = format!("insert into tasks (id, parent, label, title) values (3, {values})");
        assert_eq!(api.fail_sql(&insert, status).await["sqlstate"], sqlstate);
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn existing_rows_get_the_first_default_and_never_a_dropped_value() {
    let api = TestApi::start().await;
    api.run_sql(TASKS).await;
    api.run_sql("update tasks set title = 'c' where id = 2").await;
    let row = "/api/tasks/0000000000000002";
    let written = api.get(row).await.json()["_revision"].as_u64().unwrap();
    api.run_sql(
        "alter table tasks drop secret, add secret text not null default 'open',
           add seen timestamptz not null default now(), add price numeric(6, 2) default 1.5;
         alter table tasks alter secret set default 'later';
         create index by_secret on tasks (secret)",
    )
    .await;
    assert_eq!(api.get(row).await.json()["_revision"], written);
    api.run_sql("insert into tasks (id) values (3); update tasks set rank = 4 where id = 1").await;
    let rows = "select secret, seen > '2020-01-01', price::text from tasks order by id";
    let expected = json!([["open", true, "1.50"], ["open", true, "1.50"], ["later", true, "1.50"]]);
    assert_eq!(api.run_sql(rows).await, expected);
    assert_eq!(api.run_sql("select count(*) from tasks where secret = 'open'").await, json!([[2]]));
    for path in ["/api/tasks", "/api/tasks/0000000000000002/_history", "/rest/v1/tasks"] {
        let body = api.get(path).await.json().to_string();
        assert!(body.contains("open") && !body.contains("hush"), "{path}: {body}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_exchange_their_names_and_keep_their_rows() {
    let api = TestApi::start().await;
    api.run_sql(TASKS).await;
    let created = api.send(Method::POST, "/admin/snapshots", &[JSON], r#"{"name":"before"}"#).await;
    assert!(created.status.is_success(), "{created:?}");
    api.run_sql(
        "alter table lists rename to spare; alter table tasks rename to lists;
         alter table spare rename to tasks",
    )
    .await;
    let expected = json!([{ "title": "a", "tasks": { "id": 1 } }]);
    assert_eq!(api.read_anonymously("/rest/v1/lists?select=title,tasks(id)").await, expected);
    assert_eq!(api.fail_sql("delete from tasks", 409).await["sqlstate"], "23503");
    let restore = api.send(Method::POST, "/admin/snapshots/before/restore", &[JSON], "{}").await;
    assert!(restore.json().to_string().contains("has been renamed"), "{restore:?}");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_violated_constraint_undoes_the_column_changes_of_its_transaction() {
    let api = TestApi::start().await;
    api.run_sql(TASKS).await;
    let before = api.get("/api/tasks").await.json()["items"].clone();
    let sql = "alter table tasks rename list to parent; alter table tasks rename id to number;
               alter table tasks rename to jobs; alter table jobs add code int default 1 unique";
    assert_eq!(api.fail_sql(sql, 409).await["sqlstate"], "23505");
    assert_eq!(api.get("/api/tasks").await.json()["items"], before);
    let sql = "alter table tasks drop secret, add unique (list)";
    assert_eq!(api.fail_sql(sql, 409).await["sqlstate"], "23505");
    assert_eq!(api.get("/api/tasks").await.json()["items"], before);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_rewrites_and_verifies_rows_without_begin() {
    let api = TestApi::start().await;
    api.run_sql(TASKS).await;
    let sql = "alter table tasks add size int default 0; update tasks set size = id;
               alter table tasks alter size type text; select size from tasks order by id";
    assert_eq!(api.run_sql(sql).await, json!([["1"], ["2"]]));
    let error = api.fail_sql("select 1; alter table tasks alter due set not null", 400).await;
    assert_eq!(error["sqlstate"], "23502", "{error}");
    assert_eq!(error["committed_statements"], 1, "{error}");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_that_reshapes_a_table_is_atomic() {
    let api = TestApi::start().await;
    api.run_sql("create table sizes (id int primary key, n int); insert into sizes values (1, 7)")
        .await;
    for reshape in [
        "alter table sizes alter n type text",
        "alter table sizes add m int default 0; update sizes set m = n;
         alter table sizes alter m type text",
    ] {
        let error = api.fail_sql(&format!("{reshape}; select 1 / 0"), 400).await;
        assert_eq!(error["sqlstate"], "22012", "{error}");
        assert_eq!(error["committed_statements"], 0, "{error}");
        assert_eq!(api.run_sql("select * from sizes").await, json!([[1, 7]]));
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_type_writes_only_the_rows_whose_stored_form_changes() {
    let api = TestApi::start().await;
    api.run_sql(
        "create table prices (id int primary key, amount numeric(6, 2) unique);
         create index on prices (amount desc);
         insert into prices values (1, 1.5), (2, 20.25), (3, null)",
    )
    .await;
    let list_revisions = async || {
        let page = api.get("/api/prices?order=id").await.json();
        page["items"].as_array().unwrap().iter().map(|it| it["_revision"].clone()).collect()
    };
    let before: Vec<Value> = list_revisions().await;
    api.run_sql(
        "alter table prices alter amount type float8
           using case id when 2 then amount * 2 else amount end",
    )
    .await;
    let after: Vec<Value> = list_revisions().await;
    assert_eq!([0, 1, 2].map(|at| before[at] == after[at]), [true, false, true]);
    let rows = "select id, amount::text from prices where amount > 1 order by amount desc";
    assert_eq!(api.run_sql(rows).await, json!([[2, "40.5"], [1, "1.5"]]));
    let duplicate = api.fail_sql("insert into prices values (4, 1.5)", 409).await;
    assert_eq!(duplicate["sqlstate"], "23505");
    api.end().await;
}
