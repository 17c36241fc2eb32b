//! The SQL functions and triggers that abusers call.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::Cluster;
use serde_json::json;

use super::scenarios::Abuse;

/// The abuses that need these definitions.
pub(super) const SQL_ABUSES: [Abuse; 9] = [
    Abuse::SqlLoop,
    Abuse::SqlRecursion,
    Abuse::SqlCrossJoin,
    Abuse::SqlReads,
    Abuse::SqlTrigger,
    Abuse::SqlArguments,
    Abuse::SqlRowConversion,
    Abuse::SqlRegex,
    Abuse::SqlMemory,
];

const SCHEMA: &str = "
    create table numbers (id uuid primary key default gen_random_uuid(), n int);
    create table traces (id uuid primary key default gen_random_uuid(), n bigint);
    create table costly_rows (id uuid primary key default gen_random_uuid(), n bigint);
    create function read_loop() returns bigint language plpgsql as $$
    declare total bigint := 0;
    begin loop total := total + 1; end loop; end $$;
    create function read_cross_join() returns bigint language sql
    as 'select count(*) from numbers a, numbers b, numbers c where a.n + b.n > c.n';
    create function write_loop() returns void language plpgsql as $$
    begin insert into traces (n) values (0); perform read_loop(); end $$;
    create function write_recursion(depth int default 0) returns void language plpgsql as $$
    begin insert into traces (n) values (depth); perform write_recursion(depth + 1); end $$;
    create function write_cross_join() returns void language sql
    as 'insert into traces (n) values (read_cross_join())';
    create function sum_up() returns trigger language plpgsql as $$
    begin
      new.n := 0;
      for i in 1..15000 loop new.n := new.n + i; end loop;
      return new;
    end $$;
    create trigger sum_up before insert on costly_rows for each row execute function sum_up();
    create function count_forms(items forms[]) returns int language sql return cardinality(items);
    create function count_privately(items forms[]) returns int language sql return 0;
    revoke execute on function count_privately from public, anon, authenticated;
    create table curves (id int primary key, points float8[]);
    create function trace_curves() returns void language sql
    as 'insert into traces (n) select id from curves';
    create table essays (id int primary key, body text);
    create view essay_list as select * from essays;
    create function count_series() returns bigint language sql
    as 'select count(*) from generate_series(1, 1900000)';
    insert into numbers (n) select g from generate_series(1, 1000) g;";

/// The second function reads the collection of the other user, so it conflicts unless it holds that
/// user's writes.
const LARGE_SCHEMA: &str = "
    create table large_rows (id int primary key, n bigint not null);
    create function rewrite_rows() returns void language sql
    as 'update large_rows set n = n + 1';
    create function rewrite_rows_after_scan() returns void language plpgsql as $$
    declare seen bigint;
    begin
      select count(*) into seen from writes;
      update large_rows set n = n + seen + 1;
    end $$;";
const LARGE_ROWS: usize = 20_000;
const SHARE_WITHIN: Duration = Duration::from_secs(30);

/// Defines the large transactions, and checks that `user` can run them and anonymous callers
/// cannot.
pub(super) async fn define_large_transactions(cluster: &Cluster, user: &str) -> Result<()> {
    cluster.define_sql(LARGE_SCHEMA).await?;
    let (client, body) = (cluster.client(1), json!({}));
    let fill =
        format!("insert into large_rows select g, 0 from generate_series(1, {LARGE_ROWS}) g");
    client.query_rows(&fill).await?;
    for function in ["rewrite_rows", "rewrite_rows_after_scan"] {
        let response = client.with_token(None).call_rpc(function, &body).await?;
        ensure!(response.code() == Some("54000"), "{function}: expected 54000, got {response}");
        // The previous call may have used up the user's share.
        let call = || async {
            client.with_token(Some(user)).call_rpc(function, &body).await?.ok().map(drop)
        };
        cluster_tests::wait_until(SHARE_WITHIN, "a user's large transaction", call).await?;
    }
    Ok(())
}

/// Defines the functions, and checks that each reaches the limit that its scenario is about. A
/// runaway function that writes first exceeds the limits of the decide task, and then those of the
/// worker. Abusers also get 429 once they have used their share of the worker.
pub(super) async fn define_functions(cluster: &Cluster) -> Result<()> {
    let columns: Vec<_> = (0..100).map(|n| format!("field{n} text")).collect();
    cluster.define_sql(&format!("create table forms ({}); {SCHEMA}", columns.join(", "))).await?;
    let (client, body) = (cluster.client(1), json!({}));
    client
        .post("/rest/v1/curves", &json!({ "id": 1, "points": vec![1e308; 140_000] }))
        .await?
        .ok()?;
    client
        .post("/rest/v1/essays", &json!({ "id": 1, "body": "word".repeat(25_000) }))
        .await?
        .ok()?;
    for (path, sqlstate) in [
        ("costly_rows", None),
        ("rpc/count_series", None),
        ("rpc/write_loop", Some("54000")),
        ("rpc/write_recursion", Some("54001")),
        ("rpc/write_cross_join", Some("54000")),
    ] {
        let response = client.post(&format!("/rest/v1/{path}"), &body).await?;
        ensure!(response.code() == sqlstate, "{path}: expected {sqlstate:?}, got {response}");
    }
    Ok(())
}
