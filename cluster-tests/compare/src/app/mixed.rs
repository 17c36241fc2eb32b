//! The app under a closed-loop load: each user has one connection, and chooses among all operations
//! with equal probability.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aerodb_load::http::{Api, HttpSession, HttpTarget, RequestWriter};
use aerodb_load::{KeyDistribution, LoadOptions, LoadRequest, LoadRun, LoadTarget};
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio_postgres::Config;

use super::{AppBenchmarkArgs, AppOperation, AppUser, build_sign_in};
use crate::measured::LoadMeasurement;
use crate::product::aerodb::code;
use crate::product::postgres_users::{PostgresUser, PostgresUsers};
use crate::product::{Aerodb, Postgres};
use crate::table::{ComparisonReport, ComparisonTable, MedianSpread, millis};

const PRODUCTS: [&str; 2] = ["AeroDB", "PostgreSQL"];
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Measures both products in alternating rounds. Rates and latencies cover successful requests;
/// failed ones are counted, and reported as differences.
pub(super) fn measure_mixed_load(
    args: &AppBenchmarkArgs,
    aerodb: &Aerodb,
    postgres: &Postgres,
    users: &[AppUser],
    report: &mut ComparisonReport,
) -> Result<()> {
    let options = LoadOptions {
        connections: args.users,
        threads: 1,
        rate: None,
        warmup: Duration::try_from_secs_f64(args.warmup).context("invalid --warmup")?,
        duration: Duration::try_from_secs_f64(args.time).context("invalid --time")?,
        timeout: REQUEST_TIMEOUT,
        // The number of a read selects the operation, which may write.
        reads_percent: 100,
        inserts: false,
        documents: users[0].operations.len() as u64,
        value_bytes: 256,
        keys: KeyDistribution::Uniform,
    };
    let config = Arc::new(postgres.url("app").parse::<Config>()?);
    let columns = [" product", "per second", "p50 ms", "p99 ms", "server µs", "failed"];
    let mut table = ComparisonTable::new("A multi-tenant app under a mixed load", &columns);
    let mut results: [Vec<LoadMeasurement>; 2] = Default::default();
    for round in 0..args.rounds {
        for side in if round.is_multiple_of(2) { [0_usize, 1] } else { [1, 0] } {
            let product = PRODUCTS[side];
            let measurement = if side == 0 {
                measure_target(&options, &aerodb.pids(), build_aerodb_target(users))
            } else {
                measure_target(&options, &postgres.pids(), build_postgres_target(&config, users))
            };
            let (measurement, errors) =
                measurement.with_context(|| format!("{product}, round {round}"))?;
            eprintln!("round {round}: {product} {:.0}/s", measurement.rate);
            if !errors.is_empty() {
                report.differ(format!("round {round}: requests to {product} failed: {errors:?}"));
            }
            table.measured(measurement.value(json!({ "product": product, "round": round })));
            results[side].push(measurement);
        }
    }
    for (product, rounds) in PRODUCTS.into_iter().zip(&results) {
        table.row(vec![
            product.to_owned(),
            MedianSpread::of(rounds.iter().map(|one| one.rate)).whole(),
            millis(MedianSpread::of(rounds.iter().map(|one| one.latency_us["p50"])).median),
            millis(MedianSpread::of(rounds.iter().map(|one| one.latency_us["p99"])).median),
            format!("{:.0}", MedianSpread::of(rounds.iter().map(|one| one.server_us)).median),
            rounds.iter().map(|one| one.failed).sum::<u64>().to_string(),
        ]);
    }
    report.add(table);
    Ok(())
}

/// Returns one measurement, and its failed requests by cause.
fn measure_target(
    options: &LoadOptions,
    pids: &[u32],
    target: impl LoadTarget,
) -> Result<(LoadMeasurement, BTreeMap<String, u64>)> {
    let mut errors = BTreeMap::new();
    let measurement = LoadMeasurement::take(options.clone(), pids, |options| {
        let stats = LoadRun::start(options, target)?.finish()?;
        errors.clone_from(&stats.errors);
        ensure!(stats.succeeded() > 0, "no request succeeded within --time; failures: {errors:?}");
        Ok(stats)
    })?;
    Ok((measurement, errors))
}

fn build_postgres_target(config: &Arc<Config>, users: &[AppUser]) -> PostgresUsers {
    let users = users.iter().map(|user| PostgresUser {
        config: Arc::clone(config),
        sign_in: build_sign_in(&user.account),
        queries: user.operations.iter().map(|operation| operation.query.clone()).collect(),
    });
    PostgresUsers(users.collect())
}

fn build_aerodb_target(users: &[AppUser]) -> AerodbUsers {
    let targets = users.iter().map(|user| {
        HttpTarget::new(vec![user.account.endpoint.clone()], UserRequests(user.operations.clone()))
    });
    AerodbUsers(targets.collect())
}

/// One user for each connection.
struct AerodbUsers(Vec<HttpTarget<UserRequests>>);

impl LoadTarget for AerodbUsers {
    type Session = HttpSession<UserRequests>;

    fn session(&self, worker: u32) -> Result<Self::Session, String> {
        self.0.get(worker as usize).ok_or("more connections than users")?.session(0)
    }
}

struct UserRequests(Vec<AppOperation>);

impl Api for UserRequests {
    fn call(&self, request: &LoadRequest, call: &mut RequestWriter<'_>) {
        let index = if let LoadRequest::Read { number } = request { *number as usize } else { 0 };
        let request = &self.0[index].request;
        let body = request.body.as_ref().map(Value::to_string);
        let prefer = if body.is_some() { "prefer: return=representation\r\n" } else { "" };
        let path = ["/rest/v1/", request.path.as_str()];
        call.write_with(request.method.as_str(), &path, prefer, body.as_deref().map(str::as_bytes));
    }

    fn refusal(&self, status: u16, body: &[u8]) -> String {
        code(status, body)
    }
}
