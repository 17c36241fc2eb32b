//! Runs generated queries on PostgreSQL, and on one node for each set of `indexes.sql`. The files
//! beside this one are read at run time. `AERODB_TEST_SEED` selects other queries.

mod grammar;

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use cluster_tests::{
    Cluster, Options, PostgresServer, SupabaseProject, TestAnswer, TestClient, is_same_value,
    wait_until,
};
use reqwest::Method;
use serde_json::{Value, json};

use super::oracle::{quote, read_seed, start_postgres};
use super::{PASSWORD, SOON, TestAccount};
use grammar::{QueryCase, generate_cases};

/// The cases of one `psql` command, whose length is limited.
const BATCH_CASES: usize = 100;

fn read_file(name: &str) -> Result<String> {
    std::fs::read_to_string(format!("tests/all/sql/queries/{name}")).context(name.to_owned())
}

/// The rows of each case in PostgreSQL, where all must succeed.
fn query_postgres(postgres: &PostgresServer, cases: &[QueryCase]) -> Result<Vec<Vec<Value>>> {
    postgres.run_sql(SupabaseProject::PLATFORM_SQL)?;
    for name in ["schema.sql", "changes.sql", "oracle.sql"] {
        postgres.run_sql(&read_file(name)?)?;
    }
    let build_call = |case: &QueryCase| {
        let staged = quote(case.staged.as_deref().unwrap_or("select 1"));
        format!("(run_case({}, {staged}, {}))", case.is_user, quote(&case.sql))
    };
    let mut results = Vec::new();
    for batch in cases.chunks(BATCH_CASES) {
        let calls: Vec<String> = batch.iter().map(build_call).collect();
        for line in postgres.run_sql(&format!("values {}", calls.join(",")))?.lines() {
            results.push(serde_json::from_str(line)?);
        }
    }
    ensure!(results.len() == cases.len(), "PostgreSQL returned {} results", results.len());
    Ok(results)
}

/// Sends a request that can write, and retries while the caller's share of the leader is used up.
async fn post_write(client: &TestClient, path: &str, body: &Value) -> Result<TestAnswer> {
    let send = || async {
        let response = client.post(path, body).await?;
        ensure!(response.status.as_u16() != 429, "{response}");
        Ok(response)
    };
    wait_until(SOON, "the write budget", send).await?.ok()
}

/// A node with the test's rows and one set of indexes.
struct QueryNode {
    cluster: Cluster,
    user: TestAccount,
}

impl QueryNode {
    /// The indexes are built from existing rows, and then maintained through further writes.
    async fn start(indexes: &str) -> Result<Self> {
        let cluster = Cluster::start(1, Options::unproxied()).await?;
        cluster
            .define_sql("alter role authenticator set pgrst.db_aggregates_enabled = true")
            .await?;
        let owner = cluster.client(1);
        let script = [read_file("schema.sql")?, indexes.to_owned(), read_file("changes.sql")?];
        for sql in script.iter().flat_map(|it| it.split("\n\n")).filter(|it| it.contains(';')) {
            post_write(&owner, "/admin/sql", &json!({ "sql": sql }))
                .await
                .context(sql.to_owned())?;
        }
        let are_built = || async {
            let collections = owner.get("/admin/collections").await?.ok()?.body.to_string();
            ensure!(!collections.contains(r#""state":"building""#), "{collections}");
            Ok(())
        };
        wait_until(SOON, "the index builds", are_built).await?;
        let login = json!({ "email": "ann@example.com", "password": PASSWORD });
        let anonymous = owner.with_token(None);
        let session = anonymous.post("/auth/v1/token?grant_type=password", &login).await?;
        Ok(Self { user: TestAccount::from_session(&owner, &session.body)?, cluster })
    }

    /// Returns the rows as objects.
    async fn run_sql(&self, sql: &str, is_user: bool) -> Result<Vec<Value>> {
        let mut body = json!({ "sql": sql });
        if is_user {
            body["as_user"] = json!(self.user.id);
        }
        let response = self.cluster.client(1).post("/admin/sql", &body).await?.ok()?;
        let result = &response.body["results"][0];
        let columns = result["columns"].as_array().context("no columns")?;
        let name_values = |row: &Value| -> Value {
            let names = columns.iter().map(|it| it["name"].as_str().unwrap_or_default());
            names.enumerate().map(|(at, name)| (name, row[at].clone())).collect()
        };
        Ok(result["rows"].as_array().context("no rows")?.iter().map(name_values).collect())
    }

    async fn run_case(&self, case: &QueryCase) -> Result<Vec<Value>> {
        let owner = self.cluster.client(1);
        let client = if case.is_user { &self.user.client } else { &owner };
        let response = if let Some(change) = &case.staged {
            let arguments = json!({ "change": change, "source": case.sql });
            post_write(client, "/rest/v1/rpc/query_staged", &arguments).await?
        } else if let Some((path, query)) = case.path.as_ref().and_then(|it| it.split_once('?')) {
            let pairs: Vec<_> =
                query.split('&').filter_map(|it| it.trim().split_once('=')).collect();
            client
                .request(Method::GET, &format!("/rest/v1{path}"))
                .query(&pairs)
                .send()
                .await?
                .ok()?
        } else {
            return self.run_sql(&case.sql, case.is_user).await;
        };
        Ok(serde_json::from_value(response.body)?)
    }

    /// The indexes that the plan of no case mentions.
    async fn list_unused<'a>(&self, indexes: &'a str, cases: &[QueryCase]) -> Vec<&'a str> {
        let definitions = indexes.lines().filter(|line| line.starts_with("create"));
        let mut unused: Vec<&str> =
            definitions.filter_map(|line| line.split(" on ").next()?.rsplit(' ').next()).collect();
        for case in cases.iter().filter(|it| it.staged.is_none() && it.path.is_none()) {
            if unused.is_empty() {
                break;
            }
            let plan = self.run_sql(&format!("explain {}", case.sql), case.is_user).await;
            let plan = Value::from(plan.unwrap_or_default()).to_string();
            let is_separator = |it: char| !it.is_alphanumeric() && it != '_';
            unused.retain(|name| !plan.split(is_separator).any(|word| word == *name));
        }
        unused
    }
}

fn compare_rows(case: &QueryCase, mut expected: Vec<Value>, mut found: Vec<Value>) -> Result<()> {
    if !case.sql.contains("order by") {
        for rows in [&mut expected, &mut found] {
            rows.iter_mut().for_each(Value::sort_all_objects);
            rows.sort_by_cached_key(Value::to_string);
        }
    }
    let same = expected.iter().zip(&found).take_while(|(a, b)| is_same_value(a, b)).count();
    let describe = |rows: &[Value]| {
        let next: Value = rows.iter().skip(same).take(3).cloned().collect();
        format!("{next} of {} rows", rows.len())
    };
    ensure!(
        same == expected.len().max(found.len()),
        "after {same} equal rows, expected {}, got {}",
        describe(&expected),
        describe(&found)
    );
    Ok(())
}

fn describe_case(case: &QueryCase) -> String {
    let parts = [case.staged.as_deref(), Some(case.sql.as_str()), case.path.as_deref()];
    let parts: Vec<&str> = parts.into_iter().flatten().collect();
    format!("as {}: {}", if case.is_user { "user" } else { "owner" }, parts.join("; "))
}

/// Returns each failure, after what failed.
async fn check_indexes(
    indexes: &str,
    cases: &[QueryCase],
    expected: &[Vec<Value>],
) -> Result<Vec<(String, String)>> {
    let (node, mut failures) = (QueryNode::start(indexes).await?, Vec::new());
    for (case, expected) in cases.iter().zip(expected) {
        let found = node.run_case(case).await;
        if let Err(error) = found.and_then(|found| compare_rows(case, expected.clone(), found)) {
            node.cluster.check_alive().with_context(|| describe_case(case))?;
            failures.push((describe_case(case), format!("{error:#}")));
        }
    }
    for name in node.list_unused(indexes, cases).await {
        failures.push((format!("index {name}"), "no query used it".to_owned()));
    }
    Ok(failures)
}

#[tokio::test(flavor = "multi_thread")]
async fn queries_return_the_rows_of_postgresql_with_and_without_indexes() -> Result<()> {
    let Some(postgres) = start_postgres().await? else { return Ok(()) };
    let seed = read_seed()?;
    let cases = generate_cases(&read_file("grammar.txt")?, seed);
    let expected = query_postgres(&postgres, &cases)?;
    let with_rows = expected.iter().filter(|rows| !rows.is_empty()).count();
    println!("{} queries, of which {with_rows} return rows in PostgreSQL", cases.len());
    ensure!(with_rows > cases.len() / 2, "too few queries return rows");

    let indexes = read_file("indexes.sql")?;
    let sets: Vec<_> =
        indexes.split("\n-- set: ").skip(1).filter_map(|it| it.split_once('\n')).collect();
    ensure!(sets.len() > 1, "indexes.sql needs at least two sets");
    let checks = sets.iter().map(|set| check_indexes(set.1, &cases, &expected));
    let mut failures = BTreeMap::<_, Vec<&str>>::new();
    for (set, found) in sets.iter().zip(futures::future::join_all(checks).await) {
        let found =
            found.unwrap_or_else(|error| vec![("the node".to_owned(), format!("{error:#}"))]);
        for (subject, failure) in found {
            failures.entry((subject.len(), subject, failure)).or_default().push(set.0);
        }
    }
    for ((_, subject, failure), sets) in &failures {
        println!("{subject}\n    with indexes {sets:?}: {failure}");
    }
    ensure!(failures.is_empty(), "{} failures with seed {seed}", failures.len());
    Ok(())
}
