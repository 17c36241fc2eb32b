//! Runs the same random transactions on a node that spills early and on one that does not, and
//! compares all rows, row counts and SQLSTATEs. `AERODB_SPILL_SEED` selects a single seed.

use anyhow::{Context, Result, ensure};
use cluster_tests::{SPILL_EARLY_FLAG, SeededDice, rounds};
use tokio::time::timeout;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, SimpleQueryMessage};

use super::{SOON, SpillFixture};

const LEVELS: [&str; 3] = ["read committed", "repeatable read", "serializable"];
/// The placeholder `:fresh` in `statements.sql` triples with each change, so this must be small
/// enough that it still fits into a `bigint` after all transactions of a seed.
const CHANGES_PER_TRANSACTION: usize = 7;
/// Reads every table, also by key and through its indexes.
const READ_ALL: &str = "select * from parents order by id; select * from children order by id; \
    select * from links order by id; select * from journal order by 1, 2, 3; \
    select count(*) from parents; select count(*) from children; \
    select * from parents where id in (1, 2, 9) order by id; \
    select code from parents where code > 0 order by code desc limit 12; \
    select id from parents where amount between 1 and 9 order by amount, id; \
    select id from children where amount between 1 and 9 order by amount, id; \
    select id from children where parent in (1, 2, 9) order by id";

/// The rows and row counts of a script, or its SQLSTATE.
type ScriptOutcome = Result<Vec<String>, SqlState>;

/// Runs `script`, and returns its outcome and its error message. The message is separate because it
/// is not compared: it can name any of several offending rows.
async fn run_script(client: &Client, script: &str) -> Result<(ScriptOutcome, String)> {
    let messages = match timeout(SOON, client.simple_query(script)).await? {
        Ok(messages) => messages,
        Err(error) => {
            let failure = error.as_db_error().with_context(|| error.to_string())?;
            return Ok((Err(failure.code().clone()), failure.message().to_owned()));
        }
    };
    let mut lines = Vec::new();
    for message in messages {
        match message {
            SimpleQueryMessage::Row(row) => {
                let cells: Vec<_> =
                    (0..row.len()).map(|at| row.get(at).unwrap_or("null")).collect();
                lines.push(cells.join(","));
            }
            SimpleQueryMessage::CommandComplete(count) => lines.push(format!("({count} rows)")),
            _ => {}
        }
    }
    // `RETURNING` has no defined order.
    if script.contains("returning") {
        lines.sort();
    }
    Ok((Ok(lines), String::new()))
}

/// A connection to each of the two nodes.
struct ComparedConnections {
    spilling: Client,
    reference: Client,
}

impl ComparedConnections {
    async fn open(spilling: &SpillFixture, reference: &SpillFixture) -> Result<Self> {
        Ok(Self { spilling: spilling.connect().await?, reference: reference.connect().await? })
    }

    /// Runs `script` on both nodes, and returns its outcome. Fails if the outcomes differ.
    async fn compare(&self, script: &str) -> Result<ScriptOutcome> {
        let ((actual, actual_message), (expected, expected_message)) = tokio::try_join!(
            run_script(&self.spilling, script),
            run_script(&self.reference, script)
        )?;
        ensure!(
            actual == expected,
            "in memory: {expected:?} {expected_message}\nspilled:   {actual:?} {actual_message}"
        );
        // An invalid script would fail on both nodes, and test nothing.
        if let Err(sqlstate) = &expected {
            // Class 42 has the syntax and access errors, and class XX the internal errors.
            let class = &sqlstate.code()[..2];
            ensure!(!["42", "XX"].contains(&class), "both nodes failed: {expected_message}");
        }
        Ok(expected)
    }
}

/// The transactions of one seed.
struct RandomTransactions {
    /// The connections that run the transactions.
    owner: ComparedConnections,
    /// The connections that read while those transactions are open.
    observer: ComparedConnections,
    dice: SeededDice,
    /// The current value of `:fresh`, from which statements derive unused keys.
    fresh_key: u64,
    /// What the owner has sent so far.
    scripts: Vec<String>,
    commits: usize,
}

impl RandomTransactions {
    /// Runs and compares `script` on the owner's connections. It may fail on both nodes.
    async fn send(&mut self, script: &str) -> Result<ScriptOutcome> {
        self.scripts.push(format!("{script};"));
        self.owner.compare(script).await
    }

    /// Like `send`, but the script must succeed.
    async fn require(&mut self, script: &str) -> Result<()> {
        let outcome = self.send(script).await?;
        ensure!(outcome.is_ok(), "both nodes failed: {outcome:?}");
        Ok(())
    }

    /// Picks a random statement from `statements.sql`, and fills in its placeholders.
    fn draw_change(&mut self) -> String {
        let templates: Vec<_> = include_str!("statements.sql").split("\n\n").skip(1).collect();
        self.fresh_key *= 3;
        templates[self.dice.below(templates.len() as u64) as usize]
            .replace(":few", &(2 + self.dice.below(3)).to_string())
            .replace(":any", &(1 + self.dice.below(20)).to_string())
            .replace(":fresh", &self.fresh_key.to_string())
    }

    /// Runs one random transaction at each isolation level.
    async fn run(&mut self) -> Result<()> {
        for level in LEVELS {
            self.require(&format!("begin isolation level {level}")).await?;
            let outcome = self.run_changes().await?;
            let observed = self.observer.compare(READ_ALL).await.context("another connection")?;
            ensure!(observed.is_ok(), "another connection cannot read: {observed:?}");
            if outcome.is_err() || self.dice.below(4) == 0 {
                self.require("rollback").await?;
            } else if self.send("commit").await?.is_ok() {
                self.commits += 1;
            }
            self.require(READ_ALL).await?;
        }
        Ok(())
    }

    /// Runs random changes, savepoints and cursor fetches in the open transaction. Stops early
    /// after an error if there is no savepoint to roll back to.
    async fn run_changes(&mut self) -> Result<ScriptOutcome> {
        let mut savepoints = 0;
        let mut cursor: Option<String> = None;
        for position in 0..CHANGES_PER_TRANSACTION {
            match self.dice.below(10) {
                0..=2 => {
                    self.require("savepoint s").await?;
                    savepoints += 1;
                }
                3 if savepoints > 0 => {
                    self.require("release s").await?;
                    savepoints -= 1;
                }
                4 => {
                    let name = format!("cursor_{position}");
                    let query = "select id, code, amount from parents order by id";
                    self.require(&format!("declare {name} cursor for {query}")).await?;
                    cursor = Some(name);
                }
                _ => {}
            }
            let change = self.draw_change();
            let mut outcome = self.send(&change).await?;
            if outcome.is_ok()
                && let Some(name) = &cursor
            {
                outcome = self.send(&format!("fetch 4 from {name}")).await?;
            }
            if savepoints > 0 && (outcome.is_err() || self.dice.below(5) == 0) {
                self.require("rollback to s").await?;
                cursor = None;
            } else if outcome.is_err() {
                return Ok(outcome);
            }
            if self.dice.below(3) == 0 {
                self.require(READ_ALL).await?;
            }
        }
        self.send(READ_ALL).await
    }
}

#[tokio::test]
async fn spilling_changes_no_result_of_random_transactions() -> Result<()> {
    let spilling = SpillFixture::start_empty(1, &[SPILL_EARLY_FLAG]).await?;
    let reference = SpillFixture::start_empty(1, &[]).await?;
    let seeds: Vec<u64> = match std::env::var("AERODB_SPILL_SEED") {
        Ok(seed) => vec![seed.parse()?],
        Err(_) => (0..rounds(20, 300) as u64).collect(),
    };
    let mut commits = 0;
    let mut steps = 0.0_f64;
    for &seed in &seeds {
        let mut transactions = RandomTransactions {
            owner: ComparedConnections::open(&spilling, &reference).await?,
            observer: ComparedConnections::open(&spilling, &reference).await?,
            dice: SeededDice(seed),
            fresh_key: 100,
            scripts: Vec::new(),
            commits: 0,
        };
        transactions.require(include_str!("schema.sql")).await.context("schema.sql")?;
        let earlier = spilling.count_batches().await?;
        let result = transactions.run().await;
        result.with_context(|| {
            format!("AERODB_SPILL_SEED={seed}\n{}", transactions.scripts.join("\n"))
        })?;
        steps += spilling.count_batches().await? - earlier;
        commits += transactions.commits;
    }
    ensure!(steps >= seeds.len() as f64, "only {steps} hidden steps");
    ensure!(commits >= seeds.len() / 2, "only {commits} transactions have committed");
    Ok(())
}
