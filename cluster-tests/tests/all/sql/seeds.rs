//! Loads the output of `pg_dump --data-only` as a seed, and compares the rows with PostgreSQL's.

use std::process::Command;

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Options, PostgresServer};
use serde_json::{Value, json};

use super::oracle::start_postgres;
use crate::backups::aerodb;

/// The keys form a cycle, and each team has a row in `history` that its trigger wrote.
const SCHEMA: &str = r#"
create table history (id int generated always as identity primary key, team text);
create table "Teams" (name text primary key, lead text, "odd ""name" bytea, tags text[]);
create table people (
  id serial primary key, team text references "Teams", boss int references people, note text);
create table leads (name text primary key, team text references "Teams" on delete cascade);
alter table "Teams" add foreign key (lead) references leads;
create table unused (id int primary key);
create function remember() returns trigger language plpgsql as $$
  begin insert into public.history (team) values (new.name); return new; end $$;
create trigger remember after insert on "Teams" for each row execute function remember();
"#;
const ROWS: &str = r#"
insert into "Teams" values ('red', null, '\x00ff5c', array['a "b"', null]), ('it''s', null, '', '{}');
insert into people (team, note) select 'red', repeat('x', 40) || n from generate_series(1, 400) n;
update people set boss = 401 - id;
insert into people (note) values (e'a\tb\r\n\\.\n'), ('\N'), (''), (null), ('COPY t FROM stdin;');
insert into leads values ('ada', 'red');
update "Teams" set lead = 'ada';
"#;
const SERVICE_ROWS: &str = r#"
INSERT INTO "auth"."sessions" ("id") VALUES ('00000000-0000-4000-8000-000000000002');
INSERT INTO auth.users (id, email, recovery_token)
  VALUES ('00000000-0000-4000-8000-000000000001', 'a@example.test', 'sent-earlier');
SELECT pg_catalog.setval('"auth"."refresh_tokens_id_seq"', 9, true);
"#;
/// Triggers fire again, and both sequences continue.
const LATER_ROWS: &str = r#"
RESET ALL;
insert into public."Teams" (name) values ('blue');
insert into public.people (team) values ('blue');
"#;
const STATE: &str = r#"select jsonb_build_array(
  (select jsonb_agg(t order by id) from history t),
  (select jsonb_agg(t order by name) from "Teams" t),
  (select jsonb_agg(t order by id) from people t))"#;

/// Applies the schema and `seed`, and returns whether that succeeded, and the messages.
async fn apply_seed(cluster: &Cluster, seed: &str) -> Result<(bool, String)> {
    let project = tempfile::tempdir()?;
    let migrations = project.path().join("migrations");
    std::fs::create_dir(&migrations)?;
    std::fs::write(migrations.join("1_schema.sql"), SCHEMA)?;
    std::fs::write(project.path().join("seed.sql"), seed)?;
    let arguments = ["migration", "up", "--include-seed", "--dir", &migrations.to_string_lossy()];
    let output = aerodb(cluster, &arguments).output().await?;
    Ok((output.status.success(), String::from_utf8([output.stdout, output.stderr].concat())?))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_dump_loads_as_it_does_in_postgresql() -> Result<()> {
    let Some(postgres) = start_postgres().await? else { return Ok(()) };
    postgres.run_sql(&[SCHEMA, ROWS].concat())?;
    let mut dumps = Vec::new();
    for options in [&["--disable-triggers"][..], &["--column-inserts", "--rows-per-insert=1000"]] {
        let mut command = Command::new(PostgresServer::find_binaries()?.join("pg_dump"));
        let output = command.args(["--data-only", postgres.url()]).args(options).output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        dumps.push(String::from_utf8(output.stdout)?);
    }
    postgres.run_sql(LATER_ROWS)?;
    let expected: Value = serde_json::from_str(&postgres.run_sql(STATE)?)?;
    for (dump, prefix) in dumps.iter().zip(["", "SET session_replication_role = replica;\n"]) {
        let cluster = Cluster::start(1, Options::unproxied()).await?;
        let seed = format!("{prefix}{dump}{SERVICE_ROWS}{LATER_ROWS}");
        let (is_applied, messages) = apply_seed(&cluster, &seed).await?;
        ensure!(is_applied && messages.contains("auth.sessions are skipped"), "{messages}");
        let client = cluster.client(1);
        assert_eq!(client.query_rows(STATE).await?[0][0], expected);
        assert_eq!(
            client.query_rows("select email from auth.users").await?,
            json!([["a@example.test"]])
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dump_that_cannot_be_loaded_names_its_line() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    let copies = "COPY unused (id) FROM stdin;\n\\.\nCOPY unused (id)\nFROM stdin;\n1\n2\n\\.\n";
    for (rest, expected) in [
        ("COPY unused FROM stdin;\n3\n", "the file is incomplete"),
        ("COPY unused FROM stdin with (format binary);\n3\n\\.\n", "COPY in this form"),
        ("COPY unused FROM stdin;\r3\r\\.\r", "the lines of this COPY end in CR"),
        ("insert into auth.mfa_factors (id) values (gen_random_uuid());", "mfa_factors"),
        ("insert into missing values (1);", "does not exist"),
    ] {
        let (is_applied, messages) = apply_seed(&cluster, &format!("{copies}{rest}")).await?;
        ensure!(!is_applied && messages.contains(expected), "{messages}");
        ensure!(messages.contains("LINE 8:"), "{messages}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_in_a_script_takes_a_delimiter_and_a_null_string() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    let script = "create table pairs (id int primary key, note text);
        copy pairs from stdin (delimiter ';', null '-');\n1;it's\\;\n2;-\r\n3;a\rb\\\n4;\\\\\n\\.\n";
    let output = aerodb(&cluster, &["sql", script]).output().await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let rows = cluster.client(1).query_rows("select note from pairs order by id").await?;
    assert_eq!(rows, json!([["it's;"], [null], ["a\rb\\"], ["\\"]]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_in_a_seed_skips_generated_columns_and_rejects_an_invalid_field() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    let head = "create table sizes (doubled int generated always as (n * 2) stored, n int, m int);
        copy sizes from stdin;\n1\n";
    let (is_applied, messages) = apply_seed(&cluster, &format!("{head}two\n\\.\n")).await?;
    ensure!(!is_applied && messages.contains("two"), "{messages}");
    let (is_applied, messages) = apply_seed(&cluster, &format!("{head}2\n\\.\n")).await?;
    ensure!(is_applied, "{messages}");
    let rows = cluster.client(1).query_rows("select doubled from sizes order by n").await?;
    assert_eq!(rows, json!([[2], [4]]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_seed_is_atomic() -> Result<()> {
    check_corrected_seed("", false).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_seed_without_a_transaction_resumes_after_a_correction() -> Result<()> {
    check_corrected_seed("-- aerodb:no-transaction", true).await
}

/// Applies a large seed whose last statement fails, and then twice after correcting that.
async fn check_corrected_seed(head: &str, keeps_parts: bool) -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    let rows = format!("{}\n", "x".repeat(50_000)).repeat(90);
    let seed = |name: &str| {
        format!(
            "{head}\nset session_replication_role = replica;\n\
             copy people (note) from stdin;\n{rows}\\.\n\
             insert into \"Teams\" (name) values ({name});\n"
        )
    };
    let (is_applied, messages) = apply_seed(&cluster, &seed("null")).await?;
    ensure!(!is_applied && messages.contains("line 95"), "{messages}");
    let client = cluster.client(1);
    let has_rows = client.query_rows("select exists (select 1 from people)").await?;
    assert_eq!(has_rows, json!([[keeps_parts]]), "{messages}");
    for _ in 0..2 {
        let (is_applied, messages) = apply_seed(&cluster, &seed("'red'")).await?;
        ensure!(is_applied, "{messages}");
        let counts = "select count(*), (select count(*) from history) from people";
        assert_eq!(client.query_rows(counts).await?, json!([[90, 0]]));
    }
    let status = client.get("/admin/sql/migrations").await?.ok()?.body;
    assert_eq!(status["applied"].as_array().map(Vec::len), Some(2), "{status}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seed_in_replica_mode_fires_triggers_that_are_always_enabled() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    let seed = r#"alter table "Teams" enable always trigger remember;
        set session_replication_role = replica;
        insert into "Teams" (name) values ('red');"#;
    let (is_applied, messages) = apply_seed(&cluster, seed).await?;
    ensure!(is_applied, "{messages}");
    assert_eq!(cluster.client(1).query_rows("select team from history").await?, json!([["red"]]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seed_in_replica_mode_loads_circular_integer_keys() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    let seed = "create table shops (id int primary key, manager int);
        create table clerks (id int primary key, shop int references shops);
        alter table shops add foreign key (manager) references clerks;
        set session_replication_role = replica;
        insert into clerks values (5, 2);
        insert into shops values (2, 5);";
    let (is_applied, messages) = apply_seed(&cluster, seed).await?;
    ensure!(is_applied, "{messages}");
    assert_eq!(cluster.client(1).query_rows("select shop from clerks").await?, json!([[2]]));
    assert!(cluster.client(1).query_rows("update clerks set shop = 3 returning id").await.is_err());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seed_in_replica_mode_empties_parents_before_children() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    // The padding puts the deletions into separate transactions.
    let padding = " ".repeat(10_000);
    let seed = format!(
        "-- aerodb:no-transaction
        create table shelves (id int primary key);
        create table jars (shelf int references shelves on delete cascade);
        insert into shelves values (1);
        insert into jars values (1);
        set session_replication_role = replica;
        delete from shelves;
        delete from {padding} jars;"
    );
    let (is_applied, messages) = apply_seed(&cluster, &seed).await?;
    ensure!(is_applied, "{messages}");
    assert_eq!(cluster.client(1).query_rows("select id from shelves").await?, json!([]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seed_in_replica_mode_reloads_a_referenced_table_in_steps() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    // The padding exceeds the size of an ordinary step.
    let padding = " ".repeat(10_000);
    let seed = format!(
        "-- aerodb:no-transaction
        create table shelves (id int primary key);
        create table jars (shelf int references shelves on delete cascade);
        insert into shelves values (1), (2);
        insert into jars values (1), (2);
        set session_replication_role = replica;
        delete from shelves;
        insert into {padding} shelves values (1), (3);
        delete from jars where shelf = 2;
        insert into jars values (3);
        reset session_replication_role;"
    );
    let (is_applied, messages) = apply_seed(&cluster, &seed).await?;
    ensure!(is_applied, "{messages}");
    let rows = cluster.client(1).query_rows("select shelf from jars order by 1").await?;
    assert_eq!(rows, json!([[1], [3]]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_load_with_disabled_triggers_checks_exclusion_constraints() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    let seed = "create table stays (during int4range, exclude using gist (during with &&));
        alter table stays disable trigger all;
        insert into stays values ('[1,5)'), ('[4,6)');
        alter table stays enable trigger all;";
    let (is_applied, messages) = apply_seed(&cluster, seed).await?;
    ensure!(!is_applied && messages.contains("stays_during_excl"), "{messages}");
    Ok(())
}

/// The first lines of an atomic file and of one that runs in steps.
const FILE_HEADS: [&str; 2] = ["", "-- aerodb:no-transaction"];

#[tokio::test(flavor = "multi_thread")]
async fn a_load_with_disabled_triggers_checks_constraints_but_fires_no_trigger() -> Result<()> {
    for head in FILE_HEADS {
        let cluster = Cluster::start(1, Options::unproxied()).await?;
        let seed = |second: &str| {
            format!(
                "{head}
                create table stays (name text, span int4range, exclude using gist (span with &&));
                create trigger noted after insert on stays for each row execute function remember();
                alter table stays enable always trigger noted;
                alter table stays disable trigger all;
                insert into stays values ('a', '[1,5)'), ('b', '{second}');
                alter table stays enable trigger all;"
            )
        };
        let (is_applied, messages) = apply_seed(&cluster, &seed("[4,6)")).await?;
        ensure!(!is_applied && messages.contains("violates exclusion"), "{messages}");
        let (is_applied, messages) = apply_seed(&cluster, &seed("[5,6)")).await?;
        ensure!(is_applied, "{messages}");
        let state = "select (select count(*) from stays), (select count(*) from history),
            tgenabled::text from pg_trigger where tgname = 'noted'";
        assert_eq!(cluster.client(1).query_rows(state).await?, json!([[2, 0, "O"]]));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_copy_and_replica_mode_skip_rules() -> Result<()> {
    for head in FILE_HEADS {
        let cluster = Cluster::start(1, Options::unproxied()).await?;
        for seed in [
            "create rule closed as on insert to unused do instead nothing;
            copy unused from stdin;\n1\n\\.\n",
            "alter table unused disable trigger all;
            insert into unused values (2);
            copy unused (id) from stdin;\n3\n\\.
            alter table unused enable trigger all;",
            "set session_replication_role = replica;
            insert into unused values (4) returning id;",
            "create temp table scratch (id int);
            insert into unused values (5); /* rows */ copy unused from stdin;\n6\n\\.
            insert into unused as aerodb_copy values (7);",
        ] {
            let (is_applied, messages) = apply_seed(&cluster, &format!("{head}\n{seed}")).await?;
            ensure!(is_applied, "{messages}");
        }
        let rows = cluster.client(1).query_rows("select id from unused order by id").await?;
        assert_eq!(rows, json!([[1], [3], [4], [6]]));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_that_exceeds_a_limit_is_halved_and_runs_each_statement_once() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    // The results of seven statements exceed `result_bytes_max`, and those of three do not.
    let insert = |id| format!("insert into loads values ({id}) returning repeat('x', 3000000);");
    let inserts = (1..=7).map(insert).collect::<Vec<_>>().join("\n");
    let seed = format!(
        "-- aerodb:no-transaction
        create table loads (id int, started timestamptz default now());
        set session_replication_role = replica;
        {inserts}"
    );
    let (is_applied, messages) = apply_seed(&cluster, &seed).await?;
    ensure!(is_applied, "{messages}");
    let batches = "select jsonb_agg(id order by id) from loads group by started order by min(id)";
    let batches = cluster.client(1).query_rows(batches).await?;
    assert_eq!(batches, json!([[[1, 2, 3]], [[4, 5, 6]], [[7]]]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_is_reported_only_if_its_file_runs_in_steps() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    for head in FILE_HEADS {
        for lock in ["lock table unused", "do $$ begin lock unused; end $$"] {
            let seed = format!("{head}\nbegin; {lock}; delete from unused; commit;");
            let (is_applied, messages) = apply_seed(&cluster, &seed).await?;
            ensure!(is_applied, "{messages}");
            assert_eq!(messages.contains("LOCK does not block"), !head.is_empty(), "{messages}");
            assert!(!messages.contains("LOCK is ignored"), "{messages}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn the_catalog_lists_the_temporary_tables_of_a_file_as_temporary() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    let seed = "create temp table passing_rows (id serial primary key);
        create temp table passing_copy as select 1 as n;
        do $$ declare seen text; begin
          select string_agg(relname, ' ' order by relname) into seen from pg_class
          where relpersistence = 't' and relnamespace = pg_my_temp_schema() and reloptions is null;
          assert seen = 'passing_copy passing_rows passing_rows_id_seq passing_rows_pkey';
        end $$;";
    let (is_applied, messages) = apply_seed(&cluster, seed).await?;
    ensure!(is_applied, "{messages}");
    Ok(())
}
