//! `/rest/v1` returns the same bytes for packed rows as for JSON rows.

use super::*;

const STATEMENTS: [&str; 4] = [
    "create table lists (code uuid primary key, name text);
    create table tasks (id int primary key, list uuid references lists, title text,
      due timestamptz, price numeric(6, 2), extra json, rank int);
    create table tags (task int references tasks, tag text, primary key (task, tag));
    create table notes (id text primary key, body text, secret text);
    alter table tasks enable row level security;
    create policy ranked on tasks using (rank = 2);
    alter table lists enable row level security;
    create policy everyone on lists using (true);
    alter table tags enable row level security;
    create policy everyone on tags using (true);
    alter table notes enable row level security;
    create policy everyone on notes using (true);
    revoke all on notes from anon;
    grant select (id, body) on notes to anon",
    r#"insert into lists values ('00000000-0000-4000-8000-00000000000a', 'Zürich');
    insert into tasks values
      (1, '00000000-0000-4000-8000-00000000000a', 'a"b', '2030-01-01', 1.5, '{"b": 1}', 2),
      (2, null, 'hush', null, null, 'null', 3);
    insert into tags values (1, 'x');
    insert into notes values ('a"b', 'open', 'hush')"#,
    "alter table tasks add done boolean, add seen timestamptz default '2031-01-01'",
    "insert into tasks (id, title, rank, done) values (3, 'Z', 2, true)",
];

const QUERIES: [&str; 13] = [
    "tasks",
    "tasks?id=eq.1",
    "tasks?id=eq.2",
    "tasks?order=rank.desc,id",
    "tasks?order=rank.desc,id&offset=1",
    "tasks?select=done,at:due,id,extra",
    "tasks?select=*,label:title",
    "tasks?select=id,rank::text",
    "tasks?select=*,lists(*),tags(tag)",
    "tasks?select=id,...lists(name)",
    "lists?select=*,tasks(*)",
    "tags?select=*,tasks(id,due)",
    "notes?select=id,body",
];

async fn read_all(packed_rows_percent: u64) -> Vec<String> {
    let limits = Limits { packed_rows_percent, ..Limits::default() };
    let api = TestApi::with(ApiOptions::default(), limits, Router::new()).await;
    for statement in STATEMENTS {
        api.run_sql(statement).await;
    }
    let mut bodies = Vec::new();
    for query in QUERIES {
        for key in [Some(KEY), None] {
            let response = api.ask("GET", &format!("/rest/v1/{query}"), key, "").await;
            assert_eq!(response.status, 200, "{query}: {response:?}");
            let body = String::from_utf8_lossy(&response.body);
            assert!(key.is_some() || !body.contains("hush"), "{query}: {body}");
            bodies.push(format!("{query}: {body}"));
        }
    }
    api.end().await;
    bodies
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_do_not_depend_on_the_row_format() {
    let expected = read_all(0).await;
    for percent in [50, 100] {
        assert_eq!(read_all(percent).await, expected, "{percent} % of the rows are packed");
    }
}
