//! Applies random schema changes to populated tables, here and in PostgreSQL. After each one, both
//! must list the same objects, accept the same rows, and show each role the same rows. A change
//! that AeroDB refuses is rolled back in PostgreSQL, so it must have changed nothing.
//!
//! `AERODB_TEST_SEED` is the first sequence, and `AERODB_TEST_ROUNDS` their number.

mod generator;

use std::collections::BTreeSet;

use anyhow::bail;
use cluster_tests::{Cluster, Options, SeededDice, rounds};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

use super::oracle::{read_seed, start_postgres};
use super::*;
use crate::backups::aerodb;
use generator::{
    CHANGES, CREATIONS, INITIAL_ROWS, INITIAL_SCHEMA, StatementGenerator, name_object,
};

/// A sequence starts with creations, and then mostly makes changes.
const LEADING_CREATIONS: u64 = 6;
const STEPS: u64 = 16;
/// Most drawn names do not exist, or have the wrong type.
const DRAWS_MAX: usize = 100;

const RESET: &str = "
    drop schema public cascade;
    create schema public;
    grant usage on schema public to public, anon, authenticated, service_role;
    alter default privileges grant execute on functions to public;
    alter default privileges in schema public grant all on tables
      to anon, authenticated, service_role;";

const RELATIONS: &str =
    "select relname from pg_class where relnamespace = 'public'::regnamespace and relkind in";

const OBJECTS: &str = "
    select polname from pg_policy
    union all select conname from pg_constraint where conname like 'object%'
    union all select relname from pg_class where relname like 'object%'
    union all select 'relation ' || relname from pg_class
      where relnamespace = 'public'::regnamespace and relkind in ('r', 'v')
    union all select 'function ' || proname from pg_proc where pronamespace = 'public'::regnamespace
    union all select 'enum ' || typname from pg_type where typtype = 'e'";

struct Comparison {
    cluster: Cluster,
    postgres: Client,
    /// Each role with its client.
    roles: [(&'static str, TestClient); 3],
    /// The statements of the current sequence.
    history: Vec<String>,
    valid_steps: usize,
    /// Steps that both systems reject because of a dependency.
    blocked_steps: usize,
    refusals: Vec<String>,
}

impl Comparison {
    /// The first column of a query in PostgreSQL.
    async fn query(&self, sql: &str) -> Result<Vec<String>, tokio_postgres::Error> {
        let messages = self.postgres.simple_query(sql).await?;
        let values = messages.iter().filter_map(|message| match message {
            SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
            _ => None,
        });
        Ok(values.collect())
    }

    async fn run_sequence(&mut self, seed: u64) -> Result<()> {
        self.history.clear();
        self.query("rollback").await?;
        for script in [RESET, INITIAL_SCHEMA, INITIAL_ROWS] {
            self.query(script).await?;
            self.cluster.client(1).query_rows(script).await?;
        }
        let mut generator = StatementGenerator { dice: SeededDice(seed), step: 0 };
        for step in 0..STEPS {
            generator.step = step;
            let creates = step < LEADING_CREATIONS || generator.dice.below(5) == 0;
            let template = generator.choose(if creates { CREATIONS } else { CHANGES });
            let shape = generator.choose_shape(template);
            for _ in 0..DRAWS_MAX {
                if self.try_step(&generator.fill_names(&shape)).await? {
                    self.compare_objects().await?;
                    self.compare_inserts(&mut generator).await?;
                    self.compare_reads().await?;
                    break;
                }
            }
        }
        Ok(())
    }

    /// Applies a statement to both systems. Returns false if it is not meaningful in PostgreSQL.
    async fn try_step(&mut self, statement: &str) -> Result<bool> {
        // PostgreSQL's transaction stays open until AeroDB has accepted or refused the statement.
        // If a dependent object blocks the change there, AeroDB must refuse it too.
        let outcome = self.query(&format!("begin; {statement}")).await;
        let is_blocked = outcome.as_ref().is_err_and(|error| {
            error.code() == Some(&SqlState::DEPENDENT_OBJECTS_STILL_EXIST)
                || error.code() == Some(&SqlState::FEATURE_NOT_SUPPORTED)
        });
        if !is_blocked && (outcome.is_err() || self.has_recursive_policy(statement).await?) {
            self.query("rollback").await?;
            return Ok(false);
        }
        self.history.push(statement.to_owned());
        let refusal = self.apply(statement).await?;
        self.query(if refusal.is_some() { "rollback" } else { "commit" }).await?;
        match refusal {
            None if is_blocked => bail!("accepted, but PostgreSQL says {outcome:?}"),
            Some(_) if is_blocked => self.blocked_steps += 1,
            None => self.valid_steps += 1,
            Some(reason) => {
                self.valid_steps += 1;
                self.history.push("-- refused".to_owned());
                self.refusals.push(format!("{statement}: {reason}"));
            }
        }
        Ok(true)
    }

    /// PostgreSQL accepts such a policy, and then fails every query.
    async fn has_recursive_policy(&self, statement: &str) -> Result<bool> {
        if !statement.starts_with("create policy") {
            return Ok(false);
        }
        let tables = self.query(&format!("{RELATIONS} ('r')")).await?.join(", ");
        let reads = ["anon", "authenticated"]
            .map(|role| format!("set local role {role}; select from {tables} limit 0;"));
        Ok(self.query(&reads.concat()).await.is_err())
    }

    /// Applies a statement here, as a migration if it rewrites rows. Returns why it was refused.
    async fn apply(&self, statement: &str) -> Result<Option<String>> {
        let response = self.cluster.client(1).run_sql(statement).await?;
        ensure!(!response.status.is_server_error(), "{response}");
        if response.status.is_success() {
            return Ok(None);
        }
        if response.body["sql"]["sqlstate"] != SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE.code() {
            return Ok(Some(response.body["detail"].to_string()));
        }
        let output = aerodb(&self.cluster, &["sql", "--batched", statement]).output().await?;
        Ok((!output.status.success()).then(|| String::from_utf8_lossy(&output.stderr).into_owned()))
    }

    async fn compare_objects(&self) -> Result<()> {
        let listing = self.cluster.client(1).get("/admin/sql/definitions").await?.ok()?.body;
        let text = listing.to_string();
        let mut ours: Vec<_> = (0..STEPS).map(name_object).filter(|it| text.contains(it)).collect();
        for (kind, member) in [
            ("relation", "tables"),
            ("relation", "views"),
            ("function", "functions"),
            ("enum", "enums"),
        ] {
            let objects = listing[member].as_array().unwrap().iter();
            let public = objects.filter(|object| object["schema"] == "public");
            ours.extend(public.map(|it| format!("{kind} {}", it["name"].as_str().unwrap())));
        }
        let mut theirs = self.query(OBJECTS).await?;
        ours.sort();
        theirs.sort();
        ensure!(ours == theirs, "objects: {ours:?}, in PostgreSQL {theirs:?}");
        Ok(())
    }

    /// Inserts a random row into each table, as a random role.
    async fn compare_inserts(&mut self, generator: &mut StatementGenerator) -> Result<()> {
        for table in self.query(&format!("{RELATIONS} ('r') order by 1")).await? {
            let columns = format!(
                "select typcategory::text || attname from pg_attribute
                 join pg_type t on t.oid = atttypid
                 where attrelid = '{table}'::regclass and attnum > 1 order by attnum"
            );
            let mut row = json!({ "id": 101 + generator.step });
            for column in self.query(&columns).await? {
                // The first letter is the type category: `N` for numbers and `E` for enums.
                let (category, name) = column.split_at(1);
                row[name] = match category {
                    "N" => json!(1 + generator.dice.below(4)),
                    "E" => json!(generator.choose(&["low", "org", "abs"])),
                    _ => json!(generator.choose(&["low", "org", "Org", "A"])),
                };
            }
            let (role, client) = &self.roles[generator.dice.below(3) as usize];
            let insert = format!(
                "set local role {role};
                 insert into {table} select * from json_populate_record(null::{table}, '{row}')"
            );
            let theirs = self.query(&insert).await;
            let ours = client.post(&format!("/rest/v1/{table}"), &row).await?;
            ensure!(
                ours.status.is_success() == theirs.is_ok(),
                "{role} inserts {row} into {table}: {ours}, in PostgreSQL {theirs:?}"
            );
        }
        Ok(())
    }

    async fn compare_reads(&self) -> Result<()> {
        let describe = |rows: &Value| -> Vec<BTreeSet<String>> {
            let rows = rows.as_array().unwrap().iter().map(|row| row.as_object().unwrap());
            let mut rows: Vec<_> = rows
                .map(|row| row.iter().map(|(name, value)| format!("{name}={value}")).collect())
                .collect();
            rows.sort();
            rows
        };
        for relation in self.query(&format!("{RELATIONS} ('r', 'v')")).await? {
            for (role, client) in &self.roles {
                let select = format!(
                    "set local role {role}; select coalesce(json_agg(r), '[]') from {relation} r"
                );
                let theirs = describe(&serde_json::from_str(&self.query(&select).await?[0])?);
                let ours = describe(&client.get(&format!("/rest/v1/{relation}")).await?.ok()?.body);
                ensure!(ours == theirs, "{role} reads {relation}: {ours:?}, not {theirs:?}");
            }
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn random_schema_changes_have_the_effects_that_they_have_in_postgres() -> Result<()> {
    let Some(server) = start_postgres().await? else { return Ok(()) };
    server.run_sql(
        "create role anon; create role authenticated; create role service_role bypassrls",
    )?;
    let (postgres, connection) = tokio_postgres::connect(server.url(), NoTls).await?;
    tokio::spawn(connection);
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    let service = cluster.client(1).clone();
    let user = TestAccount::sign_up(&service, "ann").await?.client;
    let mut comparison = Comparison {
        cluster,
        postgres,
        roles: [
            ("anon", service.with_token(None)),
            ("service_role", service),
            ("authenticated", user),
        ],
        history: Vec::new(),
        valid_steps: 0,
        blocked_steps: 0,
        refusals: Vec::new(),
    };
    let mut failures = Vec::new();
    for seed in (read_seed()?..).take(rounds(10, 500)) {
        if let Err(error) = comparison.run_sequence(seed).await {
            failures
                .push(format!("seed {seed}: {error:#}\n  {}", comparison.history.join(";\n  ")));
        }
    }
    let Comparison { valid_steps, blocked_steps, refusals, .. } = comparison;
    eprintln!("{}", refusals.join("\n"));
    eprintln!("{valid_steps} valid steps, {} refused; {blocked_steps} blocked", refusals.len());
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(refusals.len() * 20 < valid_steps, "more than 5 % of the steps were refused");
    Ok(())
}
