//! Sends random writes through SQL, `/rest/v1` and the document API, each to its own copy of a
//! random schema, and to PostgreSQL. All must agree on the error, the rows and the order of
//! triggers.
//!
//! `AERODB_TEST_SEED` is the first schema, and `AERODB_TEST_ROUNDS` their number.

mod generator;
mod requests;

use cluster_tests::{Cluster, Options, SeededDice, rounds};
use reqwest::Method;
use tokio_postgres::{Client, NoTls};

use super::oracle::{read_seed, start_postgres};
use super::*;
use generator::{GeneratedWrite, TABLE_COUNT, WriteGenerator, WriteKind};

const WRITE_COUNT: usize = 24;
const RESET: &str = "
    drop schema public cascade;
    create schema public;
    grant usage on schema public to public, authenticated, service_role;
    alter default privileges in schema public grant all on tables to service_role;";

#[derive(Clone, Copy, Debug)]
enum WritePath {
    Sql,
    Rest,
    Native,
}

impl WritePath {
    const ALL: [Self; 3] = [Self::Sql, Self::Rest, Self::Native];

    /// `sql` for this path's copy of the schema.
    fn localize(self, sql: &str) -> String {
        sql.replace('@', &format!("{self:?}_").to_lowercase())
    }
}

/// Lists all rows, followed by the triggers that have fired.
fn render_state_query() -> String {
    let tables = (1..=TABLE_COUNT).map(|number| {
        format!("(select string_agg('t{number} ' || r::text, ';' order by id) from @t{number} r)")
    });
    let log = "(select string_agg(line, ';' order by position) from @log)";
    format!("select concat_ws(';', {}, {log})", tables.collect::<Vec<_>>().join(", "))
}

/// A function that runs one of `writes`, because users cannot send SQL.
fn render_write_function(writes: &[GeneratedWrite]) -> String {
    let steps = writes.iter().enumerate();
    let cases: Vec<_> =
        steps.map(|(step, it)| format!("when {step} then {};", it.to_sql())).collect();
    WritePath::Sql.localize(&format!(
        "create function run_write(step int) returns void language plpgsql
           as $$ begin case step {} end case; end $$;
         grant execute on function run_write to authenticated, service_role",
        cases.join("\n")
    ))
}

/// The SQLSTATE of a failure. The document API has its own codes for some.
fn read_sqlstate(response: &TestAnswer) -> Option<&str> {
    if response.status.is_success() {
        return None;
    }
    Some(match response.body["sql"]["sqlstate"].as_str().or(response.code()) {
        Some("already_exists" | "unique_violation") => "23505",
        Some("reference_violation") => "23503",
        Some("forbidden") => "42501",
        other => other.unwrap_or("no code"),
    })
}

/// Returns the document ID of the row with the integer key `id`.
fn format_id(id: u64) -> String {
    format!("{id:016}")
}

async fn send_rest(client: &TestClient, table: &str, kind: &WriteKind) -> Result<TestAnswer> {
    let request =
        |method, query: String| client.request(method, &format!("/rest/v1/{table}?{query}"));
    // A request with `order` selects its rows by SQL. Only some get it, to test both code paths.
    let filter = |first: &u64, last: &u64| {
        format!("id=gte.{first}&id=lte.{last}{}", if *first > 3 { "&order=id" } else { "" })
    };
    let request = match kind {
        WriteKind::Insert { rows } => {
            request(Method::POST, "select=*".to_owned()).json(&json!(rows))
        }
        WriteKind::Upsert { row, key, is_ignored } => {
            let resolution = if *is_ignored { "ignore" } else { "merge" };
            let request = request(Method::POST, format!("on_conflict={key}")).json(row);
            return request
                .header("Prefer", format!("resolution={resolution}-duplicates"))
                .send()
                .await;
        }
        WriteKind::Update { first, last, values } => {
            request(Method::PATCH, filter(first, last)).json(values)
        }
        WriteKind::Delete { first, last } => request(Method::DELETE, filter(first, last)),
    };
    request.header("Prefer", "return=representation").send().await
}

async fn send_native(client: &TestClient, table: &str, kind: &WriteKind) -> Result<TestAnswer> {
    let path = format!("/api/{table}");
    let request = |method, first: &u64, last: &u64| {
        let filter = json!({ "id": { "$gte": format_id(*first), "$lte": format_id(*last) } });
        client.request(method, &path).query(&[("filter", filter.to_string().as_str())])
    };
    match kind {
        WriteKind::Insert { rows } => {
            let mut documents = rows.clone();
            for document in &mut documents {
                document["id"] = json!(document["id"].as_u64().map(format_id));
            }
            client.post(&path, &json!(documents)).await
        }
        WriteKind::Update { first, last, values } if values.get("id").is_none() => {
            request(Method::PATCH, first, last).json(&json!({ "$set": values })).send().await
        }
        WriteKind::Delete { first, last } => request(Method::DELETE, first, last).send().await,
        // The document API has no `ON CONFLICT`, and cannot change an ID.
        _ => send_rest(client, table, kind).await,
    }
}

struct WriteComparison {
    postgres: Client,
    service: TestClient,
    user: TestAccount,
    /// The statements of the current schema.
    history: Vec<String>,
}

impl WriteComparison {
    async fn run_sequence(&mut self, seed: u64) -> Result<()> {
        let mut generator = WriteGenerator(SeededDice(seed));
        let schema = generator.generate_schema();
        self.history = vec![schema.clone()];
        self.postgres.batch_execute(&format!("{RESET}{}", schema.replace('@', ""))).await?;
        self.service.query_rows(RESET).await?;
        self.service
            .query_rows(&WritePath::ALL.map(|path| path.localize(&schema)).concat())
            .await?;
        for number in 1..=TABLE_COUNT {
            // These make PostgreSQL's actions visit rows in the order of their IDs.
            let indexes =
                format!("create index on t{number} (a, id); create index on t{number} (b, id)");
            self.postgres.batch_execute(&indexes).await?;
        }
        let mut writes: Vec<_> = (1..=TABLE_COUNT).map(|it| generator.generate_rows(it)).collect();
        writes.extend((0..WRITE_COUNT).map(|_| generator.generate_write()));
        self.service.query_rows(&render_write_function(&writes)).await?;
        for (step, write) in writes.iter().enumerate() {
            self.compare(step, write).await?;
        }
        Ok(())
    }

    async fn compare(&mut self, step: usize, write: &GeneratedWrite) -> Result<()> {
        let mut sql = write.to_sql();
        let mut client = &self.service;
        if write.is_by_user {
            sql = format!("set local role authenticated; {sql}");
            client = &self.user.client;
        }
        self.history.push(sql.clone());
        let failure = self.postgres.batch_execute(&sql.replace('@', "")).await.err();
        // PostgreSQL 18 has its own code for `RESTRICT`.
        let expected =
            failure.as_ref().and_then(|it| Some(it.code()?.code().replace("23001", "23503")));
        let state = render_state_query();
        let theirs: String = self.postgres.query_one(&state.replace('@', ""), &[]).await?.get(0);
        self.postgres.batch_execute("delete from log").await?;
        for path in WritePath::ALL {
            let table = path.localize(&write.table);
            let response = match path {
                WritePath::Sql => {
                    client.post("/rest/v1/rpc/run_write", &json!({ "step": step })).await?
                }
                WritePath::Rest => send_rest(client, &table, &write.kind).await?,
                WritePath::Native => send_native(client, &table, &write.kind).await?,
            };
            ensure!(
                read_sqlstate(&response) == expected.as_deref(),
                "{path:?}: {response}, in PostgreSQL {failure:?}"
            );
            let ours = self
                .service
                .query_rows(&path.localize(&format!("{state}; delete from @log")))
                .await?;
            ensure!(ours[0][0] == theirs, "{path:?}:\n{}\nin PostgreSQL:\n{theirs:?}", ours[0][0]);
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn random_writes_have_the_same_effects_on_every_path_and_in_postgres() -> Result<()> {
    let Some(server) = start_postgres().await? else { return Ok(()) };
    server.run_sql("create role authenticated; create role service_role")?;
    let (postgres, connection) = tokio_postgres::connect(server.url(), NoTls).await?;
    tokio::spawn(connection);
    postgres
        .batch_execute("set enable_seqscan = off; set enable_bitmapscan = off; set jit = off")
        .await?;
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    cluster.define_sql("select 1").await?;
    let service = cluster.client(1);
    let user = TestAccount::sign_up(&service, "ann").await?;
    let mut comparison = WriteComparison { postgres, service, user, history: Vec::new() };
    let mut failures = Vec::new();
    for seed in (read_seed()?..).take(rounds(10, 500)) {
        if let Err(error) = comparison.run_sequence(seed).await {
            failures.push(format!("{}\nseed {seed}: {error:#}", comparison.history.join("\n")));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    Ok(())
}
