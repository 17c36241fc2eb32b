//! The cost of a trigger compared with a plain insert, and a function that updates one hot row
//! compared with PostgreSQL.

use std::path::PathBuf;
use std::time::Duration;

use aerodb_load::http::{Api, HttpEndpoint, HttpTarget, RequestWriter};
use aerodb_load::{KeyDistribution, LoadOptions, LoadRequest, LoadRun};
use anyhow::{Result, ensure};
use serde_json::json;

use crate::measured::LoadMeasurement;
use crate::product::aerodb::code;
use crate::product::postgres_users::{PostgresUser, PostgresUsers};
use crate::product::{Aerodb, Postgres};
use crate::table::{ComparisonReport, ComparisonTable, MedianSpread};

/// The share of the rate of plain inserts that inserts with a trigger must reach.
const TRIGGER_RATIO_MIN: f64 = 0.85;
/// How many times as fast as on PostgreSQL `take_seat` must be.
const HOT_ROW_RATIO_MIN: f64 = 2.0;
const EVENT_ID: &str = "00000000-0000-4000-8000-000000000001";
const TAKE_SEAT_PATH: &str = "/rest/v1/rpc/take_seat";

const TRIGGER_SCHEMA: &str = r#"
    create table plain_rows (id uuid primary key default gen_random_uuid(), n int, "text" text,
                             updated_at timestamptz);
    create table stamped_rows (id uuid primary key default gen_random_uuid(), n int, "text" text,
                               updated_at timestamptz);
    create function set_updated_at() returns trigger language plpgsql as $$
    begin new.updated_at := now(); return new; end $$;
    create trigger stamp before insert or update on stamped_rows
    for each row execute function set_updated_at();
    create trigger stamp before insert or update on stamped_documents
    for each row execute function set_updated_at();"#;

/// Both products run this unchanged.
const SEAT_SCHEMA: &str = "
    create table events (id uuid primary key, seats int not null);
    create table bookings (id uuid primary key default gen_random_uuid(),
                           event_id uuid not null references events, user_id uuid not null);
    create function take_seat(event uuid) returns int language plpgsql security definer as $$
    declare free int;
    begin
      update events set seats = seats - 1 where id = event and seats > 0 returning seats into free;
      if not found then raise exception 'sold out'; end if;
      insert into bookings (event_id, user_id) values (event, auth.uid());
      return free;
    end $$;";

const POSTGRES_AUTH_SCHEMA: &str = "
    create schema auth;
    create function auth.uid() returns uuid language sql stable
    as $$ select current_setting('request.jwt.claim.sub')::uuid $$;";

#[derive(Debug, clap::Args)]
pub(crate) struct SqlBenchmarkArgs {
    /// Number of rounds
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds per measurement
    #[arg(long, value_name = "SECONDS", default_value_t = 4.0)]
    time: f64,
    /// Warm-up seconds before each measurement
    #[arg(long, value_name = "SECONDS", default_value_t = 1.0)]
    warmup: f64,
    /// Connections, spread over three nodes. Each calls `take_seat` as a different user
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=350))]
    connections: u32,
    /// The AeroDB binary [default: the one built beside this binary]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
}

#[derive(Clone, Copy)]
enum SqlLoad {
    /// Inserts one row per request at this path.
    Insert(&'static str),
    TakeSeat,
    TakeSeatOnPostgres,
}

/// A load and its baseline, each with a label.
struct LoadPair {
    loads: [(&'static str, SqlLoad); 2],
    /// The lowest acceptable ratio of the second load's rate to the first one's.
    ratio_min: f64,
}

const PAIRS: [LoadPair; 3] = [
    LoadPair {
        loads: [
            ("insert into a table", SqlLoad::Insert("/rest/v1/plain_rows")),
            ("insert into a table with a trigger", SqlLoad::Insert("/rest/v1/stamped_rows")),
        ],
        ratio_min: TRIGGER_RATIO_MIN,
    },
    LoadPair {
        loads: [
            ("insert into a collection", SqlLoad::Insert("/api/plain_documents")),
            ("insert into a collection with a trigger", SqlLoad::Insert("/api/stamped_documents")),
        ],
        ratio_min: TRIGGER_RATIO_MIN,
    },
    LoadPair {
        loads: [
            ("`take_seat` on PostgreSQL", SqlLoad::TakeSeatOnPostgres),
            ("`take_seat` on AeroDB", SqlLoad::TakeSeat),
        ],
        ratio_min: HOT_ROW_RATIO_MIN,
    },
];

pub(crate) async fn run(args: &SqlBenchmarkArgs, report: &mut ComparisonReport) -> Result<()> {
    let benchmark = SqlBenchmark::start(args).await?;
    report.version("AeroDB", env!("CARGO_PKG_VERSION"));
    report.version("PostgreSQL", &benchmark.postgres.version);
    report.settings(json!({
        "rounds": args.rounds, "seconds": args.time, "warmup_seconds": args.warmup, "nodes": 3,
        "synchronous_standbys": 1, "connections": args.connections, "loop": "closed",
    }));
    let columns = [" request", "per second", "ratio", "target", "server µs", "failed"];
    let mut table = ComparisonTable::new("SQL functions and triggers", &columns);
    let mut all: [[Vec<LoadMeasurement>; 2]; PAIRS.len()] = Default::default();
    for round in 0..args.rounds {
        for (pair, measured) in PAIRS.iter().zip(&mut all) {
            // The order alternates, so that neither load always follows the other's compactions.
            for side in if round.is_multiple_of(2) { [0, 1] } else { [1, 0] } {
                let (label, load) = pair.loads[side];
                let found = benchmark.measure(load, args)?;
                eprintln!("round {round}: {label} {:.0}/s", found.rate);
                table.measured(found.value(json!({ "request": label })));
                measured[side].push(found);
            }
        }
    }
    for (pair, measured) in PAIRS.iter().zip(&all) {
        add_rows(pair, measured, &mut table, report);
    }
    report.add(table);
    Ok(())
}

fn add_rows(
    pair: &LoadPair,
    measured: &[Vec<LoadMeasurement>; 2],
    table: &mut ComparisonTable,
    report: &mut ComparisonReport,
) {
    let rounds = measured[0].iter().zip(&measured[1]);
    let ratio = MedianSpread::of(rounds.map(|(baseline, found)| found.rate / baseline.rate)).median;
    if ratio < pair.ratio_min {
        report.differ(format!("{}: ratio {ratio:.2} is below {}", pair.loads[1].0, pair.ratio_min));
    }
    let ratios = [Default::default(), (format!("{ratio:.2}"), format!("{:.2}", pair.ratio_min))];
    for (((label, _), measured), (ratio, target)) in pair.loads.iter().zip(measured).zip(ratios) {
        let failed: u64 = measured.iter().map(|one| one.failed).sum();
        if failed > 0 {
            report.differ(format!("{label}: {failed} requests failed"));
        }
        table.row(vec![
            (*label).to_owned(),
            MedianSpread::of(measured.iter().map(|one| one.rate)).whole(),
            ratio,
            target,
            format!("{:.0}", MedianSpread::of(measured.iter().map(|one| one.server_us)).median),
            failed.to_string(),
        ]);
    }
}

struct SqlBenchmark {
    aerodb: Aerodb,
    postgres: Postgres,
    /// One endpoint for each connection, with the access token of its user.
    users: Vec<HttpEndpoint>,
}

impl SqlBenchmark {
    async fn start(args: &SqlBenchmarkArgs) -> Result<Self> {
        let aerodb = Aerodb::start(args.binary.as_ref(), 3, &[]).await?;
        let postgres = Postgres::start(1, &[]).await?;
        let seats =
            format!("{SEAT_SCHEMA} insert into events values ('{EVENT_ID}', {});", i32::MAX);
        postgres.connect().await?.batch_execute(&format!("{POSTGRES_AUTH_SCHEMA} {seats}")).await?;
        let client = aerodb.cluster.client(1);
        for name in ["plain_documents", "stamped_documents"] {
            client.post("/admin/collections", &json!({ "name": name })).await?.ok()?;
        }
        aerodb.cluster.define_sql(&format!("{TRIGGER_SCHEMA} {seats}")).await?;
        // A trigger that does not fire would be fast too.
        for name in ["stamped_rows", "stamped_documents"] {
            let row = client.post(&format!("/api/{name}"), &json!({ "n": 0 })).await?.ok()?.body;
            ensure!(row["updated_at"].is_string(), "the trigger of {name} did not fire: {row}");
        }
        let users = aerodb.sign_up_users(args.connections).await?;
        let users = users.into_iter().map(|user| user.endpoint).collect();
        Ok(Self { aerodb, postgres, users })
    }

    fn measure(&self, load: SqlLoad, args: &SqlBenchmarkArgs) -> Result<LoadMeasurement> {
        let options = LoadOptions {
            connections: args.connections,
            threads: 1,
            rate: None,
            warmup: Duration::from_secs_f64(args.warmup),
            duration: Duration::from_secs_f64(args.time),
            timeout: Duration::from_secs(10),
            reads_percent: 0,
            inserts: true,
            documents: 1,
            value_bytes: 256,
            keys: KeyDistribution::Uniform,
        };
        let (nodes, requests) = match load {
            SqlLoad::Insert(path) => (self.aerodb.nodes()?, PostRequests { path, body: None }),
            SqlLoad::TakeSeat => {
                let body = Some(json!({ "event": EVENT_ID }).to_string());
                (self.users.clone(), PostRequests { path: TAKE_SEAT_PATH, body })
            }
            SqlLoad::TakeSeatOnPostgres => {
                let users = (0..args.connections).map(|user| PostgresUser {
                    config: self.postgres.config(),
                    sign_in: format!("set request.jwt.claim.sub = '{user:032x}'"),
                    queries: vec![format!("select take_seat('{EVENT_ID}')")],
                });
                return LoadMeasurement::take(options, &self.postgres.pids(), |options| {
                    LoadRun::start(options, PostgresUsers(users.collect()))?.finish()
                });
            }
        };
        LoadMeasurement::take(options, &self.aerodb.pids(), |options| {
            LoadRun::start(options, HttpTarget::new(nodes, requests))?.finish()
        })
    }
}

/// Posts `body`, or else the load generator's documents.
struct PostRequests {
    path: &'static str,
    body: Option<String>,
}

impl Api for PostRequests {
    fn call(&self, request: &LoadRequest, call: &mut RequestWriter<'_>) {
        let document = match request {
            LoadRequest::Insert { document } | LoadRequest::Write { document, .. } => {
                Some(&document[..])
            }
            LoadRequest::Read { .. } => None,
        };
        call.write("POST", &[self.path], self.body.as_deref().map(str::as_bytes).or(document));
    }

    fn refusal(&self, status: u16, body: &[u8]) -> String {
        code(status, body)
    }
}
