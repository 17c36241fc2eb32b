//! The latency of a multi-tenant help desk's requests, compared with PostgreSQL. The schema, the
//! rows and the operations are files beside this one, which are read at run time.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::{SupabaseProject, TestClient, is_same_value, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use tokio_postgres::Client;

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
    /// Tickets. The user's tenant has a tenth of them, and each has one reply on average
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(2_000..))]
    rows: u32,
    /// Measurements of each operation, after one warm-up
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rounds: u32,
    /// The directory with schema.sql, rows.sql, triggers.sql and operations.txt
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

/// A request below `/rest/v1`.
struct AppRequest<'a> {
    method: Method,
    path: &'a str,
    body: Option<Value>,
}

impl<'a> AppRequest<'a> {
    /// Parses `METHOD path [body]`.
    fn parse(line: &'a str) -> Result<Self> {
        let mut words = line.splitn(3, ' ');
        Ok(Self {
            method: words.next().unwrap_or_default().parse()?,
            path: words.next().context("the request has no path")?,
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
        let (response, latency) = wait_until(RETRY_WITHIN, self.path, attempt).await?;
        Ok((response?.ok()?.body, latency))
    }
}

pub(crate) async fn run(args: &AppBenchmarkArgs, report: &mut ComparisonReport) -> Result<()> {
    let operations = args.read_file("operations.txt")?;
    let aerodb = Aerodb::start(args.binary.as_ref(), 1, &[]).await?;
    let server = Postgres::start(0, &["timezone=UTC", "jit=off", "shared_buffers=512MB"]).await?;
    report.version("AeroDB", env!("CARGO_PKG_VERSION"));
    report.version("PostgreSQL", &server.version);
    report.settings(json!({ "rows": args.rows, "rounds": args.rounds, "connections": 1 }));
    server.connect().await?.batch_execute(CREATE_DATABASE).await?;
    let sql = postgres::connect(&server.url("app").parse::<tokio_postgres::Config>()?).await?;
    let user = load_app(args, &aerodb, &sql).await?;

    let columns = [" operation", "AeroDB ms", "PostgreSQL ms", "ratio"];
    let mut table = ComparisonTable::new("A multi-tenant app", &columns);
    let mut logarithms = Vec::new();
    for operation in operations.split("\n== ").skip(1) {
        let (name, forms) = operation.split_once('\n').context("an operation has only a name")?;
        match measure_operation(forms, &user, &sql, args.rounds).await {
            Ok(micros) => {
                table.measured(json!({ "operation": name, "microseconds": micros }));
                let [own, peer] = micros.map(|all| MedianSpread::of(all).median);
                logarithms.push((peer / own).ln());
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
    let mean = (logarithms.iter().sum::<f64>() / logarithms.len() as f64).exp();
    let label = format!("Geometric mean of {}", logarithms.len());
    table.row(vec![label, String::new(), String::new(), format!("{mean:.2}")]);
    report.add(table);
    Ok(())
}

/// Gives both products the same rows. Returns a client of the user, whose role `sql` takes on too.
async fn load_app(args: &AppBenchmarkArgs, aerodb: &Aerodb, sql: &Client) -> Result<TestClient> {
    let (schema, triggers) = (args.read_file("schema.sql")?, args.read_file("triggers.sql")?);
    aerodb.cluster.define_sql(&schema).await?;
    let owner = aerodb.cluster.client(1);
    let login = json!({ "email": "ann@example.com", "password": "a long password 7" });
    let session = owner.with_token(None).post("/auth/v1/signup", &login).await?.ok()?.body;
    let claims = json!({ "role": "authenticated", "sub": session["user"]["id"] });
    let settings = format!("set request.jwt.claims = '{claims}'; set app.size = {}", args.rows);
    let rows = args.read_file("rows.sql")?;
    for script in [SupabaseProject::PLATFORM_SQL, &settings, &schema, &rows, &triggers] {
        sql.batch_execute(script).await?;
    }
    for path in rows.lines().filter_map(|it| it.strip_prefix("insert into ")?.split(' ').next()) {
        let query = format!("select to_json(t)::text from {path} t");
        for batch in sql.query(query.as_str(), &[]).await?.chunks(BATCH_ROWS) {
            let batch = batch.iter().map(|row| serde_json::from_str::<Value>(row.get(0)));
            let body = Some(Value::Array(batch.collect::<Result<_, _>>()?));
            AppRequest { method: Method::POST, path, body }.send(&owner, "return=minimal").await?;
        }
    }
    aerodb.cluster.define_sql(&triggers).await?;
    for statement in ["vacuum analyze", "checkpoint", "set role authenticated"] {
        sql.batch_execute(statement).await?;
    }
    Ok(owner.with_token(Some(session["access_token"].as_str().context("no access token")?)))
}

/// The latencies of AeroDB and of PostgreSQL in microseconds. Fails if their rows ever differ.
async fn measure_operation(
    forms: &str,
    user: &TestClient,
    sql: &Client,
    rounds: u32,
) -> Result<[Vec<f64>; 2]> {
    let (request, query) = forms.split_once('\n').context("the operation has no SQL")?;
    let request = AppRequest::parse(request)?;
    let query = format!("with q as ({query}) select coalesce(json_agg(q), '[]')::text from q");
    let statement = sql.prepare(&query).await?;
    let mut micros = [Vec::new(), Vec::new()];
    for round in 0..=rounds {
        let (found, own) = request.send(user, "return=representation").await?;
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
