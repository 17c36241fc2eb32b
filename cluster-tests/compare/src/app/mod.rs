//! The latency and throughput of a multi-tenant help desk, compared with PostgreSQL. The schema,
//! the rows and the operations are files beside this one, which are read at run time.

mod mixed;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::{SupabaseProject, TestClient, is_same_value, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use tokio_postgres::Client;

use crate::product::aerodb::SignedInUser;
use crate::product::{Aerodb, Postgres, postgres};
use crate::table::{ComparisonReport, ComparisonTable, MedianSpread, millis};

/// The rows that one request copies to AeroDB.
const BATCH_ROWS: usize = 500;
/// How long a request is retried while it is rate limited.
const RETRY_WITHIN: Duration = Duration::from_secs(60);
/// A database with the collation that Supabase uses.
const CREATE_DATABASE: &str = "create database app template template0 encoding 'UTF8' \
     locale 'C.UTF-8' locale_provider icu icu_locale 'en-US'";

#[derive(Debug, clap::Args)]
pub(crate) struct AppBenchmarkArgs {
    /// Tickets. The first user's tenant has a tenth of them, and each has one reply on average
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(2_000..))]
    rows: u32,
    /// Measurements of each operation, after one warm-up, or of the mixed load
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rounds: u32,
    /// Run all operations concurrently on three nodes, and give PostgreSQL a synchronous standby
    #[arg(long)]
    mixed: bool,
    /// Users of the mixed load. Each has its own tenant, and there is a tenant per 200 tickets
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=350))]
    users: u32,
    /// Seconds per measurement of the mixed load
    #[arg(long, value_name = "SECONDS", default_value_t = 10.0)]
    time: f64,
    /// Warm-up seconds before each measurement of the mixed load
    #[arg(long, value_name = "SECONDS", default_value_t = 3.0)]
    warmup: f64,
    /// The directory with schema.sql, rows.sql, triggers.sql, parameters.sql and operations.txt
    #[arg(long, value_name = "DIRECTORY", default_value = "cluster-tests/compare/src/app")]
    workload: PathBuf,
    /// The AeroDB binary [default: the one built beside this binary]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
}

impl AppBenchmarkArgs {
    fn read_file(&self, name: &str) -> Result<String> {
        let path = self.workload.join(name);
        std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
    }
}

/// An agent, with the operations on the rows of its tenant.
struct AppUser {
    account: SignedInUser,
    operations: Vec<AppOperation>,
}

#[derive(Clone)]
struct AppOperation {
    name: String,
    request: AppRequest,
    /// Returns the same rows from PostgreSQL, as one JSON array.
    query: String,
}

impl AppOperation {
    fn parse(section: &str) -> Result<Self> {
        let (name, forms) = section.split_once('\n').context("an operation has only a name")?;
        let (request, query) = forms.split_once('\n').context("an operation has no SQL")?;
        let query = format!("with q as ({query}) select coalesce(json_agg(q), '[]')::text from q");
        Ok(Self { name: name.to_owned(), request: AppRequest::parse(request)?, query })
    }
}

/// A request below `/rest/v1`.
#[derive(Clone)]
struct AppRequest {
    method: Method,
    path: String,
    body: Option<Value>,
}

impl AppRequest {
    /// Parses `METHOD path [body]`.
    fn parse(line: &str) -> Result<Self> {
        let mut words = line.splitn(3, ' ');
        Ok(Self {
            method: words.next().unwrap_or_default().parse()?,
            path: words.next().context("the request has no path")?.to_owned(),
            body: words.next().map(serde_json::from_str::<Value>).transpose()?,
        })
    }

    /// Returns the response's body and its latency. Attempts that were rate limited do not count.
    async fn send(&self, client: &TestClient, prefer: &str) -> Result<(Value, Duration)> {
        let attempt = || async {
            let mut request =
                client.request(self.method.clone(), &format!("/rest/v1/{}", self.path));
            if let Some(body) = &self.body {
                request = request.header("prefer", prefer).json(body);
            }
            let start = Instant::now();
            let response = request.send().await;
            ensure!(!response.as_ref().is_ok_and(|it| it.status.as_u16() == 429), "rate limited");
            Ok((response, start.elapsed()))
        };
        let (response, latency) = wait_until(RETRY_WITHIN, self.path.as_str(), attempt).await?;
        Ok((response?.ok()?.body, latency))
    }
}

pub(crate) async fn run(args: &AppBenchmarkArgs, report: &mut ComparisonReport) -> Result<()> {
    let (nodes, standbys, connections) = if args.mixed { (3, 1, args.users) } else { (1, 0, 1) };
    let aerodb = Aerodb::start(args.binary.as_ref(), nodes, &[]).await?;
    let server =
        Postgres::start(standbys, &["timezone=UTC", "jit=off", "shared_buffers=512MB"]).await?;
    report.version("AeroDB", env!("CARGO_PKG_VERSION"));
    report.version("PostgreSQL", &server.version);
    report.settings(json!({
        "rows": args.rows, "rounds": args.rounds, "connections": connections, "nodes": nodes,
        "synchronous_standbys": standbys, "seconds": args.mixed.then_some(args.time),
    }));
    server.connect().await?.batch_execute(CREATE_DATABASE).await?;
    let sql = postgres::connect(&server.url("app").parse::<tokio_postgres::Config>()?).await?;
    let accounts = aerodb.sign_up_users(connections).await?;
    load_app(args, &aerodb, &sql, &accounts).await?;
    let mut users = Vec::new();
    for (tenant, account) in (1_i64..).zip(accounts) {
        users.push(AppUser { account, operations: read_operations(args, &sql, tenant).await? });
    }
    if !args.mixed {
        return measure_latencies(&users[0], &sql, args.rounds, report).await;
    }
    // The load only checks for errors, so the rows of every user's operations are compared first.
    for (tenant, user) in (1_i64..).zip(&users) {
        sql.batch_execute(&build_sign_in(&user.account)).await?;
        for operation in &user.operations {
            let compared = measure_operation(operation, &user.account.client, &sql, 0).await;
            compared.with_context(|| format!("{}, tenant {tenant}", operation.name))?;
        }
    }
    mixed::measure_mixed_load(args, &aerodb, &server, &users, report)
}

/// The SQL that makes a PostgreSQL connection act as `user`.
fn build_sign_in(user: &SignedInUser) -> String {
    let claims = json!({ "role": "authenticated", "sub": user.id });
    format!("set request.jwt.claims = '{claims}'; set role authenticated")
}

/// Reads the operations, and fills their placeholders with values of `tenant`.
async fn read_operations(
    args: &AppBenchmarkArgs,
    sql: &Client,
    tenant: i64,
) -> Result<Vec<AppOperation>> {
    let (mut text, query) = (args.read_file("operations.txt")?, args.read_file("parameters.sql")?);
    let values = sql.query_one(query.as_str(), &[&tenant]).await?;
    for column in values.columns() {
        let value: &str = values.try_get(column.name())?;
        text = text.replace(&format!("<{}>", column.name()), value);
    }
    text.split("\n== ").skip(1).map(AppOperation::parse).collect()
}

async fn measure_latencies(
    user: &AppUser,
    sql: &Client,
    rounds: u32,
    report: &mut ComparisonReport,
) -> Result<()> {
    sql.batch_execute(&build_sign_in(&user.account)).await?;
    let columns = [" operation", "AeroDB ms", "PostgreSQL ms", "ratio"];
    let mut table = ComparisonTable::new("A multi-tenant app", &columns);
    let mut ratios = Vec::new();
    for operation in &user.operations {
        let name = operation.name.as_str();
        match measure_operation(operation, &user.account.client, sql, rounds).await {
            Ok(micros) => {
                table.measured(json!({ "operation": name, "microseconds": micros }));
                let [own, peer] = micros.map(|all| MedianSpread::of(all).median);
                ratios.push(peer / own);
                table.row(vec![
                    name.to_owned(),
                    millis(own),
                    millis(peer),
                    format!("{:.2}", peer / own),
                ]);
            }
            Err(error) => report.differ(format!("{name}: {error:#}")),
        }
    }
    table.summarize_ratios(&ratios);
    report.add(table);
    Ok(())
}

/// Gives both products the same rows. The first user works for tenant 1, the second for 2, etc.
async fn load_app(
    args: &AppBenchmarkArgs,
    aerodb: &Aerodb,
    sql: &Client,
    users: &[SignedInUser],
) -> Result<()> {
    let (schema, triggers) = (args.read_file("schema.sql")?, args.read_file("triggers.sql")?);
    aerodb.cluster.define_sql(&schema).await?;
    aerodb
        .cluster
        .define_sql("alter role authenticator set pgrst.db_aggregates_enabled = true")
        .await?;
    let owner = aerodb.cluster.client(1);
    let claims = json!({ "role": "authenticated", "sub": users[0].id });
    let settings = format!("set request.jwt.claims = '{claims}'; set app.size = {}", args.rows);
    let rows = args.read_file("rows.sql")?;
    for script in [SupabaseProject::PLATFORM_SQL, &settings, &schema, &rows, &triggers] {
        sql.batch_execute(script).await?;
    }
    for (tenant, user) in (1_i64..).zip(users).skip(1) {
        let insert = format!("insert into agents values ({tenant}, '{}')", user.id);
        sql.batch_execute(&insert).await.context("each user needs a tenant: increase --rows")?;
    }
    for path in rows.lines().filter_map(|it| it.strip_prefix("insert into ")?.split(' ').next()) {
        let query = format!("select to_json(t)::text from {path} t");
        for batch in sql.query(query.as_str(), &[]).await?.chunks(BATCH_ROWS) {
            let batch = batch.iter().map(|row| serde_json::from_str::<Value>(row.get(0)));
            let body = Some(Value::Array(batch.collect::<Result<_, _>>()?));
            AppRequest { method: Method::POST, path: path.to_owned(), body }
                .send(&owner, "return=minimal")
                .await?;
        }
    }
    aerodb.cluster.define_sql(&triggers).await?;
    for statement in ["vacuum analyze", "checkpoint"] {
        sql.batch_execute(statement).await?;
    }
    Ok(())
}

/// The latencies of AeroDB and of PostgreSQL in microseconds. Fails if their rows ever differ.
async fn measure_operation(
    operation: &AppOperation,
    user: &TestClient,
    sql: &Client,
    rounds: u32,
) -> Result<[Vec<f64>; 2]> {
    let statement = sql.prepare(&operation.query).await?;
    let mut micros = [Vec::new(), Vec::new()];
    for round in 0..=rounds {
        let (found, own) = operation.request.send(user, "return=representation").await?;
        let start = Instant::now();
        let expected: Value = serde_json::from_str(sql.query_one(&statement, &[]).await?.get(0))?;
        let peer = start.elapsed();
        ensure!(expected.get(0).is_some(), "PostgreSQL returned no rows");
        ensure!(is_same_value(&expected, &found), "PostgreSQL: {expected}\nAeroDB: {found}");
        if round > 0 {
            micros[0].push(own.as_secs_f64() * 1e6);
            micros[1].push(peer.as_secs_f64() * 1e6);
        }
    }
    Ok(micros)
}
