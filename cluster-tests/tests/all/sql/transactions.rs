//! `BEGIN` blocks that mix definitions and data: random ones compared with PostgreSQL, and their
//! atomicity under concurrent writes and a failing leader.
//!
//! `AERODB_TEST_SEED` is the first sequence of blocks, and `AERODB_TEST_ROUNDS` their number.

use std::time::Instant;

use cluster_tests::{Cluster, Options, SeededDice, rounds};
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

use super::oracle::{read_seed, start_postgres};
use super::*;

const BLOCKS: u64 = 5;
const TABLES: [&str; 3] = ["p", "q", "r"];
const COLUMNS: [&str; 3] = ["a", "b", "c"];
const RESET: &str = "
    begin;
    drop table if exists p, q, r cascade;
    create table p (id int primary key, a int, b int);
    insert into p select n, n, n % 3 from generate_series(1, 5) n;
    create table q (id int primary key, a int references p on delete cascade, b text unique);
    insert into q values (1, 1, '1'), (2, 1, '2'), (3, 4, null);
    commit";

/// `$T` and `$U` are tables, `$C` and `$D` columns, and `$N` and `$M` numbers.
const STATEMENTS: &[&str] = &[
    "create table $T (id int primary key, $C int unique, $D int references $U)",
    "create table $T (id int primary key, $C text)",
    "drop table $T",
    "alter table $T rename to $U",
    "alter table $T add column $C int",
    "alter table $T add column $C int not null default $N",
    "alter table $T drop column $C",
    "alter table $T rename column $C to $D",
    "alter table $T alter column $C set not null",
    "alter table $T alter column $C drop not null",
    "alter table $T alter column $C type text",
    "alter table $T alter column $C type int using $C::int + 1",
    "alter table $T add constraint k$N check ($C::int <> $M)",
    "alter table $T add constraint k$N foreign key ($C) references $U on delete cascade",
    "alter table $T add constraint k$N foreign key ($C) references $U ($D)",
    "alter table $T drop constraint k$N",
    "create unique index i$N on $T ($C)",
    "create index i$N on $T ($C, $D)",
    "drop index i$N",
    "truncate $T cascade",
    "insert into $T (id, $C) values ($N, '$M')",
    "insert into $T (id, $C) values ($N, '$M') on conflict do nothing",
    "insert into $T (id, $C) select id, id from $U on conflict (id) do nothing",
    "update $T set $C = id where $C is null",
    "update $T set $C = '$M' where id = $N",
    "delete from $T where id = $N",
    "delete from $T where $C = '$M'",
    "select id from $T where $C = '$M'",
];

fn draw_statement(dice: &mut SeededDice) -> String {
    let mut choose = |all: &[&'static str]| all[dice.below(all.len() as u64) as usize];
    let mut statement = choose(STATEMENTS).to_owned();
    let numbers = ["1", "2", "3", "4", "5", "6"];
    for (names, values) in
        [(["$T", "$U"], &TABLES[..]), (["$C", "$D"], &COLUMNS[..]), (["$N", "$M"], &numbers[..])]
    {
        for name in names {
            statement = statement.replace(name, choose(values));
        }
    }
    statement
}

/// A block that is open in PostgreSQL.
#[derive(Default)]
struct GeneratedBlock {
    statements: Vec<String>,
    row_counts: Vec<u64>,
    /// The SQLSTATE of the constraint that the last statement violates.
    violation: Option<String>,
}

async fn generate_block(postgres: &Client, dice: &mut SeededDice) -> Result<GeneratedBlock> {
    let mut block = GeneratedBlock::default();
    let length = 3 + dice.below(8) as usize;
    postgres.batch_execute("begin").await?;
    while block.statements.len() < length && block.violation.is_none() {
        let statement = draw_statement(dice);
        match postgres.simple_query(&format!("savepoint s; {statement}")).await {
            Ok(messages) => {
                if let Some(SimpleQueryMessage::CommandComplete(count)) = messages.last() {
                    block.row_counts.push(*count);
                }
            }
            Err(error) => {
                postgres.batch_execute("rollback to s").await?;
                let code = error.code().context("PostgreSQL has failed")?.code();
                // Half of the constraint violations (class 23) end the block. Any other failing
                // statement is replaced by a new one.
                if !code.starts_with("23") || dice.below(2) == 0 {
                    continue;
                }
                block.violation = Some(code.to_owned());
            }
        }
        block.statements.push(statement);
    }
    Ok(block)
}

/// Compares the rows, and checks that each index has one entry for each of them.
async fn compare_tables(postgres: &Client, client: &TestClient) -> Result<()> {
    for table in TABLES {
        let query =
            format!("select coalesce(jsonb_agg(to_jsonb(t) order by id), '[]') from {table} t");
        let ours = client.query_rows(&query).await;
        let Ok(row) = postgres.query_one(&format!("select ({query})::text"), &[]).await else {
            ensure!(ours.is_err(), "{table} exists");
            continue;
        };
        let theirs: Vec<Value> = serde_json::from_str(row.get(0))?;
        let ours = ours?;
        ensure!(ours[0][0] == json!(theirs), "{table} has {ours}, not {}", json!(theirs));
        check_indexes(client, table, theirs.len()).await?;
    }
    Ok(())
}

async fn check_indexes(client: &TestClient, table: &str, rows: usize) -> Result<()> {
    let indexes = client.get(&format!("/admin/collections/{table}/indexes")).await?.ok()?.body;
    for index in indexes["items"].as_array().context("no indexes")? {
        ensure!(index["state"] == "ready" && index["entries"] == rows, "{rows} rows: {index}");
    }
    Ok(())
}

/// Runs `block` here, and ends it in PostgreSQL. Returns false if it is refused as unsupported.
async fn compare_block(
    postgres: &Client,
    client: &TestClient,
    block: &GeneratedBlock,
) -> Result<bool> {
    let response =
        client.run_sql(&format!("begin; {}; commit", block.statements.join(";"))).await?;
    let is_committed = response.status.is_success();
    postgres.batch_execute(if is_committed { "commit" } else { "rollback" }).await?;
    let sqlstate = response.body["sql"]["sqlstate"].as_str();
    // These are `feature_not_supported` and `object_not_in_prerequisite_state`.
    let is_supported = !matches!(sqlstate, Some("0A000" | "55000"));
    if is_supported {
        ensure!(sqlstate == block.violation.as_deref(), "{response}, not {:?}", block.violation);
        ensure!(is_committed == block.violation.is_none(), "{response}");
    } else {
        eprintln!("refused: {}", response.body["detail"]);
    }
    if is_committed {
        for (at, count) in block.row_counts.iter().enumerate() {
            // The first result belongs to `BEGIN`.
            let result = &response.body["results"][at + 1];
            ensure!(result["row_count"] == *count, "statement {at}: {result}, not {count}");
        }
    }
    compare_tables(postgres, client).await?;
    Ok(is_supported)
}

async fn start_cluster() -> Result<Cluster> {
    let cluster = Cluster::start(3, Options::unproxied()).await?;
    cluster.client(1).query_rows(RESET).await?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread")]
async fn random_blocks_have_the_results_that_they_have_in_postgres() -> Result<()> {
    let Some(server) = start_postgres().await? else { return Ok(()) };
    let (postgres, connection) = tokio_postgres::connect(server.url(), NoTls).await?;
    tokio::spawn(connection);
    let cluster = start_cluster().await?;
    let mut failures = Vec::new();
    let mut refusals = 0;
    let sequences = rounds(6, 300);
    for seed in (read_seed()?..).take(sequences) {
        let mut dice = SeededDice(seed);
        let mut history = String::new();
        postgres.batch_execute(RESET).await?;
        cluster.client(1).query_rows(RESET).await?;
        for number in 0..BLOCKS {
            let block = generate_block(&postgres, &mut dice).await?;
            history += &format!("\n  begin; {}; commit;", block.statements.join("; "));
            match compare_block(&postgres, &cluster.client(number % 3 + 1), &block).await {
                Ok(is_supported) => refusals += u64::from(!is_supported),
                Err(error) => {
                    failures.push(format!("seed {seed}: {error:#}{history}"));
                    break;
                }
            }
        }
    }
    cluster.wait_converged(SOON).await?;
    let blocks = BLOCKS * sequences as u64;
    eprintln!("{refusals} of {blocks} blocks were refused");
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    ensure!(refusals * 5 < blocks, "too many blocks were refused");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_block_is_atomic_with_other_writers_and_a_killed_leader() -> Result<()> {
    const ROWS: usize = 1_000;
    let cluster = start_cluster().await?;
    let mut dice = SeededDice(read_seed()?);
    let mut window_ms = 0;
    for round in 0..rounds(3, 20) {
        let leader = cluster.wait_leader(SOON).await?.id;
        let client = cluster.client(leader % 3 + 1);
        let reset = format!(
            "begin; drop table if exists items, codes;
             create table items (id int primary key, n int, hits int);
             insert into items select n, 0, 0 from generate_series(1, {ROWS}) n; commit"
        );
        client.query_rows(&reset).await?;
        let block = "
            begin;
            alter table items add column code text;
            update items set code = id, n = n + 1;
            alter table items alter column code set not null;
            create table codes (id text primary key);
            insert into codes select code from items;
            alter table items add unique (code), add foreign key (code) references codes;
            commit";
        let began = Instant::now();
        let is_done = std::cell::Cell::new(false);
        let run = async {
            let response = client.run_sql(block).await;
            is_done.set(true);
            response
        };
        // Round 0 runs concurrent updates, and measures how long the block takes. Each later round
        // kills the leader at a random time within that duration.
        let disturb = async {
            let mut hits = 0;
            if round > 0 {
                // This chooses when the fault occurs. The test must pass with any delay.
                tokio::time::sleep(Duration::from_millis(dice.below(window_ms))).await;
                cluster.node(leader).kill()?;
                return anyhow::Ok(hits);
            }
            while !is_done.get() {
                client.query_rows("update items set hits = hits + 1 where id = 1").await?;
                hits += 1;
            }
            Ok(hits)
        };
        let (response, hits) = tokio::join!(run, disturb);
        let response = response?;
        if round == 0 {
            // The conflict made the block run twice.
            window_ms = began.elapsed().as_millis() as u64 / 2 + 1;
        } else {
            cluster.node(leader).start()?;
            cluster.wait_ready(SOON).await?;
        }
        if !response.status.is_success() {
            ensure!(response.status.is_server_error() || response.status == 429, "{response}");
            // This fails at its first statement if the block has committed after all.
            client.run_sql(block).await?;
        }
        let totals = "select sum(n), sum(hits), (select count(*) from codes) from items";
        expect_rows(&client, totals, json!([[ROWS, hits?, ROWS]])).await?;
        check_indexes(&client, "items", ROWS).await?;
    }
    cluster.wait_converged(SOON).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_violated_new_constraint_keeps_its_error_code_in_an_atomic_migration() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    let client = cluster.client(1);
    client.query_rows("create table items (id text primary key, parent text)").await?;
    client.query_rows("insert into items values ('a', 'x'), ('b', 'x')").await?;
    for (constraint, code) in [
        ("unique (parent)", "index_failed"),
        ("foreign key (parent) references items", "reference_failed"),
    ] {
        let sql = format!("alter table items add {constraint}");
        let file = json!({ "version": "1", "name": "constraint", "sql": sql });
        let request = json!({ "action": "start", "file": file, "snapshot": "none" });
        let response = client.post("/admin/sql/migrations", &request).await?;
        ensure!(response.body["code"] == code, "{sql}: {response}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_block_commits_although_the_table_that_it_reads_keeps_changing() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    let client = cluster.client(1);
    let schema = "create table hits (id int primary key, n int); insert into hits values (1, 0)";
    client.query_rows(schema).await?;
    let block = "begin; create table copies (id int primary key, n int);
        insert into copies select g, n from hits, generate_series(1, 2000) g; commit";
    let is_done = std::cell::Cell::new(false);
    let copy = async {
        let result = client.query_rows(block).await;
        is_done.set(true);
        result
    };
    let disturb = async {
        while !is_done.get() {
            client.query_rows("update hits set n = n + 1 where id = 1").await?;
        }
        anyhow::Ok(())
    };
    tokio::try_join!(copy, disturb)?;
    expect_rows(&client, "select count(*), count(distinct n) from copies", json!([[2000, 1]])).await
}
