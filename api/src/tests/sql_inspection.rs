//! `/admin/sql`: `EXPLAIN`, and statements that run as a user.

use serde_json::json;

use super::*;

const NOTES: &str = "
    create table notes (id text primary key, author uuid, topic text, secret text);
    create index by_topic on notes (topic);
    alter table notes enable row level security;
    create policy own on notes to authenticated using (author = auth.uid());
    revoke all on notes from authenticated;
    grant select (id, author, topic), delete on notes to authenticated;
    create function clear() returns void language sql as 'delete from notes';
    insert into notes (id, topic, secret) values ('a', 'tea', 'x'), ('b', 'tea', 'y'),
      ('c', 'jam', 'z')";

async fn send_script(api: &TestApi, token: &str, body: Value) -> TestResponse {
    api.ask("POST", "/admin/sql", Some(token), &body.to_string()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn explain_analyze_counts_the_work_of_each_scan() {
    let api = TestApi::start().await;
    api.run_sql(NOTES).await;
    for option in ["analyze", "(analyze)", "analyse", "(analyse)"] {
        let sql = format!("explain {option} select count(*) from notes where topic = 'tea'");
        let response = send_script(&api, KEY, json!({ "sql": sql })).await.json();
        let result = &response["results"][0];
        assert_eq!(result["command"], "EXPLAIN", "{response}");
        let [scan, total] = [0, 1].map(|row| result["rows"][row].as_array().unwrap());
        assert_eq!(json!(scan[3..6]), json!([1, 2, 2]), "{response}");
        assert_eq!(json!(total[..6]), json!([null, "total", null, 1, 2, 1]), "{response}");
        assert!(total[6].as_u64().unwrap() > scan[6].as_u64().unwrap(), "{response}");
    }
    api.end().await;
}

const PLAYERS: &str = "
    create table teams (id int primary key, name text);
    create table players (id int primary key, team int not null, score int);
    create index on players (team);
    create table scouts (id uuid primary key, team int);
    alter table teams enable row level security;
    create policy scouted on teams using (id in (select team from scouts where id = auth.uid()));
    insert into teams select g, 't' || g from generate_series(1, 200) g;
    insert into players select g, g % 200 + 1, g from generate_series(1, 1000) g";

#[tokio::test(flavor = "multi_thread")]
async fn explain_analyze_lists_joins_sorts_and_policy_lookups() {
    let api = TestApi::start().await;
    api.run_sql(PLAYERS).await;
    let new = json!({ "email": "ann@x.example", "password": "correct horse" });
    api.done("POST", "/auth/v1/admin/users", Some(KEY), &new).await;
    for (user, query, expected) in [
        (
            None,
            "select * from players p join teams t on t.id = p.team where t.id = 3",
            json!(["public.players", "lookup join", null, 1, 1, 5, null]),
        ),
        (
            None,
            "select * from players p left join teams t on t.id = p.score",
            json!(["public.teams", "hash join", null, 1, 1000, 1000, null]),
        ),
        (
            None,
            "select * from players order by score limit 3",
            json!([null, "top-k sort", null, 1, 1000, 3, null]),
        ),
        (
            None,
            "select * from players order by team, score limit 3",
            json!([null, "incremental sort", null, 1, 6, 3, null]),
        ),
        (
            Some("ann@x.example"),
            "select * from teams",
            json!(["public.scouts", "policy lookup", null, 1, 0, 0, null]),
        ),
    ] {
        let script = json!({ "sql": format!("explain analyze {query}"), "as_user": user });
        let response = send_script(&api, KEY, script).await.json();
        let rows = response["results"][0]["rows"].as_array();
        assert!(rows.is_some_and(|rows| rows.contains(&expected)), "{query}: {response}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_run_with_the_rights_of_the_chosen_user() {
    let api = TestApi::start().await;
    api.run_sql(NOTES).await;
    let new = json!({ "email": "ann@x.example", "password": "correct horse" });
    let user = api.done("POST", "/auth/v1/admin/users", Some(KEY), &new).await;
    let id = user["id"].as_str().unwrap();
    api.run_sql(&format!("update notes set author = '{id}' where id = 'b'")).await;
    let developer = api.sign_up_operator("developer").await;
    let run = async |user: &str, sql: &str| {
        send_script(&api, &developer, json!({ "sql": sql, "as_user": user })).await
    };
    for (user, sql, rows) in [
        (id, "select id, auth.uid() from notes", json!([["b", id]])),
        ("ann@x.example", "select id from notes where topic <> 'hush'", json!([["b"]])),
        ("anon", "select count(*), auth.uid() from notes", json!([[0, null]])),
        ("anon", "explain select id from notes", json!([["public.notes", "not read", null]])),
    ] {
        let response = run(user, sql).await;
        assert_eq!(response.json()["results"][0]["rows"], rows, "{sql}: {response:?}");
    }
    for (sql, sqlstate) in [
        ("select secret from notes", "42501"),
        ("select email from auth.users", "42501"),
        ("delete from notes", "25006"),
        ("select clear()", "25006"),
        ("drop table notes", "25006"),
    ] {
        let response = run(id, sql).await;
        assert_eq!(response.json()["sql"]["sqlstate"], sqlstate, "{sql}: {response:?}");
    }
    assert_eq!(api.run_sql("select count(*) from notes").await, json!([[3]]));

    let viewer = api.sign_up_operator("viewer").await;
    for user in ["viewer@x.example", "developer@x.example", "nobody", ""] {
        run(user, "select 1").await.refused(400, "invalid_parameter");
    }
    let body = json!({ "sql": "select 1", "as_user": id });
    send_script(&api, &viewer, body).await.refused(403, "forbidden");

    let log = api.get("/admin/audit?action=sql_run_as_user").await.json();
    let entries = log["items"].as_array().unwrap();
    let targets = |target: &str| entries.iter().filter(|entry| entry["target"] == target).count();
    assert_eq!((targets(id), targets("anonymous")), (4, 2), "{log}");
    let account = api.ask("GET", "/auth/v1/user", Some(&developer), "").await.json();
    let actor = format!("user {}", account["id"].as_str().unwrap());
    assert!(entries.iter().all(|entry| entry["actor"] == actor.as_str()), "{log}");
    assert!(!log.to_string().contains("hush"), "{log}");
    api.end().await;
}
