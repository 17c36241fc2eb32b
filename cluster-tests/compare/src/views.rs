//! A view that joins three tables, filtered to one user, compared with PostgreSQL.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use aerodb_load::http::{Api, HttpTarget, RequestWriter};
use aerodb_load::{
    KeyDistribution, LoadOptions, LoadRequest, LoadRun, LoadSession, LoadTarget, RequestFailure,
};
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio_postgres::{Client, Statement};

use crate::measured::LoadMeasurement;
use crate::product::aerodb::code;
use crate::product::{Aerodb, Postgres, postgres};
use crate::table::{ComparisonReport, ComparisonTable, MedianSpread};

/// The orders of each user who has any.
const ORDERS_PER_USER: u32 = 20;
/// The rows that one request copies to AeroDB.
const BATCH_ROWS: u32 = 500;
/// A prime, by which consecutive requests and orders spread over a table.
const STRIDE: u64 = 7_919;

/// Both products run this unchanged. AeroDB's references are indexes too.
const SCHEMA: &str = "
    create table customers (id int primary key, name text not null);
    create table products (id int primary key, title text not null);
    create table orders (id int primary key, customer_id int not null references customers,
                         product_id int not null references products, quantity int not null);
    create index on orders (customer_id);
    create index on orders (product_id);
    create view order_list as
      select o.id, o.customer_id, c.name, p.title, o.quantity
      from orders o join customers c on c.id = o.customer_id
      join products p on p.id = o.product_id;";

/// It returns the same JSON as `/rest/v1`.
const POSTGRES_QUERY: &str =
    "select coalesce(json_agg(v), '[]')::text from order_list v where customer_id = $1";

#[derive(Debug, clap::Args)]
pub(crate) struct ViewBenchmarkArgs {
    /// Rows of each of the three tables
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(100..))]
    rows: u32,
    /// Number of rounds
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds per measurement
    #[arg(long, value_name = "SECONDS", default_value_t = 4.0)]
    time: f64,
    /// Connections
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=350))]
    connections: u32,
    /// The AeroDB binary [default: the one built beside this binary]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
}

/// Chooses the user of each request.
#[derive(Clone)]
struct UserSequence {
    users: u32,
    requests: Arc<AtomicU32>,
}

impl UserSequence {
    fn choose_user(&self) -> i32 {
        let request = u64::from(self.requests.fetch_add(1, Ordering::Relaxed));
        (1 + request * STRIDE % u64::from(self.users)) as i32
    }
}

pub(crate) async fn run(args: &ViewBenchmarkArgs, report: &mut ComparisonReport) -> Result<()> {
    let aerodb = Aerodb::start(args.binary.as_ref(), 1, &[]).await?;
    let postgres = Postgres::start(0, &[]).await?;
    report.version("AeroDB", env!("CARGO_PKG_VERSION"));
    report.version("PostgreSQL", &postgres.version);
    report.settings(json!({
        "rows": args.rows, "orders_per_user": ORDERS_PER_USER, "rounds": args.rounds,
        "seconds": args.time, "nodes": 1, "connections": args.connections, "loop": "closed",
    }));
    let users = UserSequence { users: args.rows / ORDERS_PER_USER, requests: Arc::default() };
    fill_tables(&aerodb, &postgres.connect().await?, args.rows, &users).await?;

    let labels = ["PostgreSQL, prepared statement", "AeroDB, `/rest/v1`"];
    let columns = [" product", "per second", "ratio", "server µs", "failed"];
    let mut table = ComparisonTable::new("A view of three tables, for one user", &columns);
    let mut measured: [Vec<LoadMeasurement>; 2] = Default::default();
    for round in 0..args.rounds {
        for side in if round.is_multiple_of(2) { [0, 1] } else { [1, 0] } {
            let (options, users) = (describe_load(args), users.clone());
            let found = if side == 0 {
                LoadMeasurement::take(options, &postgres.pids(), |options| {
                    LoadRun::start(options, PostgresOrders(postgres.config(), users))?.finish()
                })?
            } else {
                let nodes = aerodb.nodes()?;
                LoadMeasurement::take(options, &aerodb.pids(), |options| {
                    LoadRun::start(options, HttpTarget::new(nodes, users))?.finish()
                })?
            };
            eprintln!("round {round}: {} {:.0}/s", labels[side], found.rate);
            table.measured(found.value(json!({ "product": labels[side] })));
            measured[side].push(found);
        }
    }
    let rounds = measured[0].iter().zip(&measured[1]);
    let ratio = MedianSpread::of(rounds.map(|(baseline, found)| found.rate / baseline.rate)).median;
    if ratio < 1.0 {
        report.differ(format!("the view is slower than on PostgreSQL: ratio {ratio:.2}"));
    }
    for ((label, measured), ratio) in labels.into_iter().zip(&measured).zip([1.0, ratio]) {
        let failed: u64 = measured.iter().map(|one| one.failed).sum();
        if failed > 0 {
            report.differ(format!("{label}: {failed} requests failed"));
        }
        table.row(vec![
            label.to_owned(),
            MedianSpread::of(measured.iter().map(|one| one.rate)).whole(),
            format!("{ratio:.2}"),
            format!("{:.0}", MedianSpread::of(measured.iter().map(|one| one.server_us)).median),
            failed.to_string(),
        ]);
    }
    report.add(table);
    Ok(())
}

/// Fills both products with the same rows, and checks that their views agree.
async fn fill_tables(aerodb: &Aerodb, sql: &Client, rows: u32, users: &UserSequence) -> Result<()> {
    aerodb.cluster.define_sql(SCHEMA).await?;
    sql.batch_execute(SCHEMA).await?;
    let client = aerodb.cluster.client(1);
    let order = format!("i, 1 + i % {}, 1 + i::bigint * {STRIDE} % {rows}, i % 9", users.users);
    for (table, values) in [
        ("customers", "i, 'Customer ' || i"),
        ("products", "i, 'Product ' || i"),
        ("orders", order.as_str()),
    ] {
        let insert =
            format!("insert into {table} select {values} from generate_series(1, {rows}) i");
        sql.batch_execute(&insert).await?;
        for first in (0..rows).step_by(BATCH_ROWS as usize) {
            let range = format!("id > {first} and id <= {}", first + BATCH_ROWS);
            let query =
                format!("select json_agg(t order by id)::text from {table} t where {range}");
            let batch: Value = serde_json::from_str(sql.query_one(&query, &[]).await?.get(0))?;
            client.post(&format!("/rest/v1/{table}"), &batch).await?.ok()?;
        }
    }
    sql.batch_execute("vacuum analyze").await?;
    let user = users.choose_user();
    let ordered = POSTGRES_QUERY.replace("json_agg(v)", "json_agg(v order by id)");
    let expected: Value = serde_json::from_str(sql.query_one(&ordered, &[&user]).await?.get(0))?;
    let path = format!("/rest/v1/order_list?customer_id=eq.{user}&order=id");
    let found = client.get(&path).await?.ok()?.body;
    ensure!(found == expected && found[0].is_object(), "PostgreSQL: {expected}\nAeroDB: {found}");
    Ok(())
}

fn describe_load(args: &ViewBenchmarkArgs) -> LoadOptions {
    LoadOptions {
        connections: args.connections,
        threads: 1,
        rate: None,
        warmup: Duration::from_secs(1),
        duration: Duration::from_secs_f64(args.time),
        timeout: Duration::from_secs(10),
        reads_percent: 100,
        inserts: false,
        documents: 1,
        value_bytes: 256,
        keys: KeyDistribution::Uniform,
    }
}

impl Api for UserSequence {
    fn call(&self, _request: &LoadRequest, call: &mut RequestWriter<'_>) {
        let user = self.choose_user().to_string();
        call.write("GET", &["/rest/v1/order_list?customer_id=eq.", user.as_str()], None);
    }

    fn refusal(&self, status: u16, body: &[u8]) -> String {
        code(status, body)
    }
}

struct PostgresOrders(Arc<tokio_postgres::Config>, UserSequence);

struct PostgresOrderSession {
    config: Arc<tokio_postgres::Config>,
    users: UserSequence,
    prepared: Option<(Client, Statement)>,
}

impl LoadTarget for PostgresOrders {
    type Session = PostgresOrderSession;

    fn session(&self, _worker: u32) -> Result<PostgresOrderSession, String> {
        Ok(PostgresOrderSession { config: self.0.clone(), users: self.1.clone(), prepared: None })
    }
}

impl PostgresOrderSession {
    async fn connect(&mut self) -> Result<&(Client, Statement)> {
        if self.prepared.is_none() {
            let client = postgres::connect(&self.config).await?;
            let statement = client.prepare(POSTGRES_QUERY).await?;
            self.prepared = Some((client, statement));
        }
        self.prepared.as_ref().context("no connection")
    }
}

impl LoadSession for PostgresOrderSession {
    async fn open(&mut self) {
        // The first query reports a failure.
        let _ = self.connect().await;
    }

    async fn perform(&mut self, _request: &LoadRequest) -> Result<(), RequestFailure> {
        let user = self.users.choose_user();
        let (client, statement) = self.connect().await.map_err(|_| RequestFailure::CONNECT)?;
        client.query_one(statement, &[&user]).await.map(drop).map_err(postgres::failure)
    }

    fn switch_node(&mut self) {
        self.prepared = None;
    }
}
