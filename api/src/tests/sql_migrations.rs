//! `/admin/sql/migrations`: the preview of waiting writers, and files that arrive in parts.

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
