//! Runs files of scenarios on three connections, one to each node.
//!
//! A paragraph is a scenario, and a line is `CONNECTION: SCRIPT [=> RESULT]`. A script whose result
//! is `waits` must wait for a lock, and the next line with `resumes` has its result.
//!
//! A result of the form `A | B | C` has one alternative for each isolation level in `LEVELS`. The
//! first paragraph of a file is a comment, and the first line of a scenario is its title.

use std::sync::Arc;

use anyhow::{Context, Result};
use cluster_tests::Cluster;
use tokio::time::timeout;
use tokio_postgres::Client;

use super::{OK, RESET_ROWS, SOON, check_result, expect, start_cluster, wait_for_waiter};

const LEVELS: [&str; 3] = ["read committed", "repeatable read", "serializable"];

struct ScenarioRunner {
    cluster: Cluster,
    /// The connections `a`, `b` and `c`.
    clients: Vec<Arc<Client>>,
    observer: Client,
}

impl ScenarioRunner {
    async fn start() -> Result<Self> {
        let (cluster, login) = start_cluster(3).await?;
        let mut clients = Vec::new();
        for node in cluster.nodes() {
            clients.push(Arc::new(login.connect(node).await?));
        }
        let observer = login.connect(cluster.node(1)).await?;
        Ok(Self { cluster, clients, observer })
    }

    async fn run_file(&self, file: &str, level: usize) -> Result<()> {
        for scenario in file.split("\n\n").skip(1) {
            let (title, lines) = scenario.split_once('\n').context("an empty scenario")?;
            let lines = lines.replace("$level", &format!("isolation level {}", LEVELS[level]));
            let ran = self.run_scenario(&lines, level).await;
            ran.with_context(|| format!("{title}, {}", LEVELS[level]))?;
            for client in &self.clients {
                expect(client, "rollback; discard all", OK).await?;
            }
            expect(&self.observer, RESET_ROWS, OK).await?;
        }
        Ok(())
    }

    async fn run_scenario(&self, lines: &str, level: usize) -> Result<()> {
        let mut waiting = None;
        for line in lines.lines() {
            let (name, rest) = line.split_once(": ").context("a line without a connection")?;
            let client = self.clients["abc".find(name).context("an unknown connection")?].clone();
            let (script, results) = rest.split_once(" => ").unwrap_or((rest, OK));
            let expected = results.split(" | ").nth(level).unwrap_or(results);
            if expected == "waits" {
                let script = script.to_owned();
                waiting = Some(tokio::spawn(async move { client.simple_query(&script).await }));
                wait_for_waiter(&self.cluster, &self.observer).await?;
            } else if script == "resumes" {
                let task = waiting.take().context("no script is waiting")?;
                check_result(line, timeout(SOON, task).await??, expected)?;
            } else {
                expect(&client, script, expected).await?;
            }
        }
        Ok(())
    }
}

#[tokio::test]
async fn each_isolation_level_prevents_the_anomalies_that_postgres_prevents() -> Result<()> {
    let runner = ScenarioRunner::start().await?;
    for level in 0..LEVELS.len() {
        runner.run_file(include_str!("hermitage.txt"), level).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_transaction_can_read_its_own_xmin_at_any_point() -> Result<()> {
    let runner = ScenarioRunner::start().await?;
    for level in 0..LEVELS.len() {
        runner.run_file(include_str!("row_versions.txt"), level).await?;
    }
    Ok(())
}

#[tokio::test]
async fn transactions_settings_and_definitions_behave_as_in_postgres() -> Result<()> {
    ScenarioRunner::start().await?.run_file(include_str!("sessions.txt"), 0).await
}

#[tokio::test]
async fn temporary_objects_behave_as_in_postgres() -> Result<()> {
    ScenarioRunner::start().await?.run_file(include_str!("temporary_objects.txt"), 0).await
}

#[tokio::test]
async fn functions_can_run_definitions() -> Result<()> {
    ScenarioRunner::start().await?.run_file(include_str!("function_definitions.txt"), 0).await
}

#[tokio::test]
async fn parameters_behave_as_in_postgres() -> Result<()> {
    ScenarioRunner::start().await?.run_file(include_str!("parameters.txt"), 0).await
}

#[tokio::test]
async fn locks_and_side_effects_cover_only_the_returned_rows() -> Result<()> {
    ScenarioRunner::start().await?.run_file(include_str!("row_locks.txt"), 0).await
}

#[tokio::test]
async fn a_transaction_continues_if_others_truncate_or_alter_what_it_has_read() -> Result<()> {
    ScenarioRunner::start().await?.run_file(include_str!("read_relations.txt"), 0).await
}

#[tokio::test]
async fn one_statement_locks_as_many_tables_as_pg_dump_names() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let observer = login.connect(cluster.node(1)).await?;
    let client = login.connect(cluster.node(1)).await?;
    expect(&client, "create table last (id int primary key)", OK).await?;
    let names = ["public.test"; 8_000].join(", ");
    expect(&client, &format!("begin; lock table {names}, last in access share mode"), OK).await?;
    expect(&observer, "begin; lock table last nowait", "55P03").await
}

#[tokio::test]
async fn a_portal_locks_the_rows_of_each_execute_message() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let observer = login.connect(cluster.node(1)).await?;
    let mut client = login.connect(cluster.node(1)).await?;
    let transaction = client.transaction().await?;
    let query = "select id from test where value > $1 order by id for update";
    let portal = transaction.bind(query, &[&0_i32]).await?;
    for (id, free) in [(1, "2"), (2, OK)] {
        assert_eq!(transaction.query_portal(&portal, 1).await?[0].get::<_, i32>(0), id);
        expect(&observer, "select id from test for update skip locked", free).await?;
    }
    Ok(())
}
