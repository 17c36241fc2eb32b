//! Where SQL runs, its limits, and what is refused when it is defined.

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, Options, TestClient};
use serde_json::json;

use super::{SOON, TestAccount, assert_checks_pass, expect_result, expect_rows, expect_sqlstate};

/// Simultaneous infinite loops that exceed one user's share of the leader's time.
const RUNAWAY_CALLS: usize = 128;

const SCHEMA: &str = "
    create table marks (id uuid primary key default gen_random_uuid(), label text,
                        made_at timestamptz default now(), luck float8 default random());
    create function add_mark(name text) returns uuid language sql
    as 'insert into marks (label) values (name) returning id';
    create function count_marks(name text) returns bigint language sql
    as 'select count(*) from marks where label = name';
    create function descend(depth int) returns int language plpgsql
    as $$ begin return descend(depth + 1); end $$;";

#[tokio::test(flavor = "multi_thread")]
async fn sql_runs_within_limits_and_on_the_right_node() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    cluster.define_sql(SCHEMA).await.unwrap();
    let leader_id = cluster.wait_leader(SOON).await.unwrap().id;
    let (leader, follower) = (cluster.client(leader_id), cluster.client(leader_id % 3 + 1));
    assert_checks_pass(&[
        ("followers run reading functions", check_reading_functions(&leader, &follower).await),
        ("unsupported syntax is refused", check_refusals(&follower).await),
        ("limits cannot be caught", check_limits(&follower).await),
        ("each caller has a share", check_shares(&follower).await),
        ("the log carries effects", check_replicas_agree(&cluster).await),
    ]);
    cluster.check_alive().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_queries_share_a_memory_budget() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let script = "create function hold_memory() returns int language plpgsql as $$
        declare held text[];
        begin
          held := array(select repeat('x', 100000) from generate_series(1, 200));
          for i in 1..300000 loop end loop;
          return cardinality(held);
        end $$";
    cluster.define_sql(script).await.unwrap();
    let (client, before) = (cluster.client(1), cluster.node(1).peak_bytes().unwrap());
    // Together, these calls hold 640 MB.
    let arguments = json!({});
    let calls = (0..32).map(|_| client.call_rpc("hold_memory", &arguments));
    for response in futures::future::try_join_all(calls).await.unwrap() {
        assert!(response.body == 200 || response.status == 503, "{response}");
    }
    let added_mib = cluster.node(1).peak_bytes().unwrap().saturating_sub(before) >> 20;
    assert!(added_mib < 400, "the queries took {added_mib} MiB");
    expect_result(&client, "hold_memory", arguments, json!(200)).await.unwrap();
}

async fn check_reading_functions(leader: &TestClient, follower: &TestClient) -> Result<()> {
    for count in 1..=20 {
        leader.call_rpc("add_mark", &json!({ "name": "fresh" })).await?.ok()?;
        expect_result(follower, "count_marks", json!({ "name": "fresh" }), json!(count)).await?;
    }
    // The loop is too long for the decide task, so the function that can write needs the worker.
    // Only the call graph tells the two functions apart.
    let script = "
        create function count_up() returns int language plpgsql volatile as $$
        declare total int := 0;
        begin for i in 1..300000 loop total := total + 1; end loop; return total; end $$;
        create function count_up_and_mark() returns int language plpgsql as $$
        begin if count_up() < 0 then perform add_mark('never'); end if; return 0; end $$;";
    leader.query_rows(script).await?;
    expect_result(follower, "count_up", json!({}), json!(300_000)).await?;
    expect_result(follower, "count_up_and_mark", json!({}), json!(0)).await?;
    expect_sqlstate(&follower.get("/rest/v1/rpc/count_up_and_mark").await?, "25006")?;
    expect_sqlstate(&follower.get("/rest/v1/rpc/add_mark?name=by-get").await?, "25006")?;
    expect_result(follower, "count_marks", json!({ "name": "by-get" }), json!(0)).await
}

async fn check_refusals(client: &TestClient) -> Result<()> {
    let header = "create function refused() returns trigger language plpgsql as $$";
    // The definitions start on line 2 of the script.
    for (definition, line, columns) in [
        (format!("{header}\nbegin\n  savepoint a;\nend $$"), 4, 3..=11),
        (format!("{header}\ndeclare\n  c money;\nbegin end $$"), 4, 3..=15),
        (
            "create trigger refused after insert on marks referencing new table as added\n\
             for each row execute function moddatetime()"
                .to_owned(),
            3,
            1..=20,
        ),
    ] {
        let script = format!("create sequence refused_numbers;\n{definition};");
        let response = client.run_sql(&script).await?.expect_status(400)?;
        let error = &response.body["sql"];
        ensure!(response.code() == Some("sql_error"), "{definition}: {response}");
        ensure!(error["sqlstate"] == "0A000", "{definition}: {response}");
        let column = error["column"].as_u64().unwrap_or(0);
        let is_located = error["statement"] == 2 && error["line"] == line;
        ensure!(
            is_located && columns.contains(&column),
            "{definition}: wrong position: {response}"
        );
        let has_alternative = error["hint"].as_str().is_some_and(|hint| !hint.is_empty());
        ensure!(has_alternative, "{definition}: no alternative: {response}");
    }
    let definitions = client.get("/admin/sql/definitions").await?.ok()?.body.to_string();
    ensure!(definitions.contains("add_mark") && !definitions.contains("refused"), "{definitions}");
    Ok(())
}

async fn check_limits(client: &TestClient) -> Result<()> {
    let define = async |statement: &str| {
        let function = format!(
            "create or replace function exceed() returns text language plpgsql as $$
             begin
               perform add_mark('exceeded');
               begin {statement}; exception when others then return 'caught'; end;
               return 'finished';
             end $$"
        );
        client.query_rows(&function).await
    };
    define("null").await?;
    let trigger = "
        create table fuses (id text primary key);
        create table numbers (id int primary key);
        create function blow_fuse() returns trigger language plpgsql
        as $$ begin perform exceed(); return new; end $$;
        create trigger blow_fuse after insert on fuses for each row execute function blow_fuse();";
    client.query_rows(trigger).await?;
    let excesses = [
        ("loop null; end loop", "54000"),
        ("perform descend(0)", "54001"),
        ("perform repeat('x', 200000000)", "53200"),
        ("insert into numbers select g from generate_series(1, 102000) g", "54000"),
    ];
    for (number, (statement, sqlstate)) in excesses.into_iter().enumerate() {
        define(statement).await?;
        // A new caller, because the earlier failures have used up their caller's share.
        let key = json!({ "name": format!("limits-{number}"), "kind": "service" });
        let key = client.post("/admin/api-keys", &key).await?.ok()?.body;
        let caller = client.with_token(Some(key["key"].as_str().context("no key")?));
        for (path, body) in
            [("/rest/v1/rpc/exceed", json!({})), ("/rest/v1/fuses", json!({ "id": "a" }))]
        {
            let response = caller.post(path, &body).await?;
            expect_sqlstate(&response, sqlstate).with_context(|| format!("{path}: {statement}"))?;
        }
    }
    let written = "select count_marks('exceeded'), (select count(*) from fuses)";
    expect_rows(client, written, json!([[0, 0]])).await
}

async fn check_shares(service: &TestClient) -> Result<()> {
    let function = "create function spin() returns void language plpgsql
        as $$ begin perform add_mark('spin'); loop null; end loop; end $$";
    service.query_rows(function).await?;
    let greedy = TestAccount::sign_up(service, "greedy").await?;
    let modest = TestAccount::sign_up(service, "modest").await?;
    let arguments = json!({});
    let calls = (0..RUNAWAY_CALLS).map(|_| greedy.client.call_rpc("spin", &arguments));
    let calls = futures::future::try_join_all(calls);
    let mark = json!({ "name": "modest" });
    let (responses, modest) = tokio::join!(calls, modest.client.call_rpc("add_mark", &mark));
    modest?.ok()?;
    let (throttled, failed): (Vec<_>, Vec<_>) =
        responses?.into_iter().partition(|it| it.status == 429);
    ensure!(!throttled.is_empty(), "{RUNAWAY_CALLS} infinite loops were not throttled");
    ensure!(throttled.iter().all(|it| it.header("retry-after").is_some()), "no Retry-After");
    failed.iter().try_for_each(|response| expect_sqlstate(response, "54000"))?;
    expect_result(service, "count_marks", json!({ "name": "spin" }), json!(0)).await
}

/// The marks have random and time-dependent columns, which would differ if each node ran the SQL.
async fn check_replicas_agree(cluster: &Cluster) -> Result<()> {
    let distinct = "select count(distinct id), count(distinct luck), count(made_at)
                    from marks where label = 'fresh'";
    expect_rows(&cluster.client(1), distinct, json!([[20, 20, 20]])).await?;
    let state = cluster.wait_converged(SOON).await?;
    ensure!(state.digest.is_some(), "the nodes report no digest");
    Ok(())
}
