//! Delayed jobs survive the loss of leaders, and cost nothing until they are due.
//!
//! `AERODB_TEST_FULL=1` runs 10,000 jobs within one minute, and keeps a million pending.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, Exposition, Options, TestClient, figure, rounds};
use jiff::Timestamp;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::time::sleep;

use crate::mock_http::{MockConnection, read_request, start_server};
use crate::quiet::used;

const SOON: Duration = Duration::from_secs(30);
/// Longer than the lease of a job that a killed node had started.
const AFTER_LEASES: Duration = Duration::from_secs(90);
const FULL_JOBS: i64 = 10_000;
/// The time between two due times.
const STEP_MS: i64 = 6;
const JOBS_PER_STATEMENT: i64 = 500;
/// The jobs that two killed nodes can have started.
const INTERRUPTED_MAX: usize = 2 * 32;
/// How much of a core pending jobs can add on the three nodes together. It allows for noise.
const ADDED_CPU_MAX: f64 = 0.03;

/// When each job first arrived, by its number.
type ArrivalTimes = Arc<Mutex<HashMap<i64, i64>>>;

fn read_clock_ms() -> i64 {
    Timestamp::now().as_millisecond()
}

async fn sleep_until_ms(time_ms: i64) {
    sleep(Duration::from_millis((time_ms - read_clock_ms()).max(0).unsigned_abs())).await;
}

async fn receive_job(mut connection: MockConnection, arrivals: ArrivalTimes) -> Result<()> {
    loop {
        let body: Value = serde_json::from_slice(&read_request(&mut connection).await?.1)?;
        let number = body["n"].as_i64().context("no number")?;
        arrivals.lock().unwrap().entry(number).or_insert_with(read_clock_ms);
        connection.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await?;
    }
}

async fn start_with_sink() -> (Cluster, ArrivalTimes) {
    let args = vec!["--private-networks=127.0.0.1/32".to_owned()];
    let cluster = Cluster::start(3, Options { args, ..Options::unproxied() }).await.unwrap();
    cluster.define_sql("select 1").await.unwrap();
    let arrivals = ArrivalTimes::default();
    let recorded = arrivals.clone();
    let url = start_server(move |connection| receive_job(connection, recorded.clone())).await;
    let webhook = json!({ "url": url, "triggers": [] });
    cluster.client(1).put("/admin/webhooks/sink", &webhook).await.unwrap().ok().unwrap();
    (cluster, arrivals)
}

/// Schedules job `n` for `start_ms + n * STEP_MS`.
async fn schedule_jobs(cluster: &Cluster, numbers: Range<i64>, start_ms: i64) {
    let (client, start) = (cluster.client(1), Timestamp::from_millisecond(start_ms).unwrap());
    for first in numbers.clone().step_by(JOBS_PER_STATEMENT as usize) {
        let last = (first + JOBS_PER_STATEMENT).min(numbers.end) - 1;
        let sql = format!(
            "select jobs.schedule('webhook.sink', jsonb_build_object('n', n), key => n::text,
               run_at => '{start}'::timestamptz + n * interval '{STEP_MS} milliseconds')
             from generate_series({first}, {last}) as n"
        );
        // The leader can throttle SQL, and the keys make a retry harmless.
        cluster.wait_until(SOON, "jobs to be scheduled", || client.query_rows(&sql)).await.unwrap();
    }
}

/// Whether the cancellation succeeded, or `None` if its outcome is unknown.
async fn cancel_at(client: TestClient, number: i64, time_ms: i64) -> Option<bool> {
    sleep_until_ms(time_ms).await;
    let response = client.delete(&format!("/admin/jobs/webhook.sink/{number}")).await.ok()?;
    (!response.status.is_server_error()).then_some(response.status == 204)
}

async fn read_gauge(client: &TestClient, name: &str) -> Result<f64> {
    let metrics = client.get("/metrics").await?.ok()?;
    Exposition::parse(metrics.body.as_str().context("no metrics")?)?.value(name)
}

#[tokio::test(flavor = "multi_thread")]
async fn delayed_jobs_run_on_time_while_two_leaders_are_killed() {
    let count = rounds(1_000, FULL_JOBS as usize) as i64;
    let is_full = count >= FULL_JOBS;
    let (cluster, arrivals) = start_with_sink().await;
    let start_ms = read_clock_ms() + 2_000 + count;
    let due_ms = |number: i64| start_ms + number * STEP_MS;
    schedule_jobs(&cluster, 0..count, start_ms).await;

    // Every tenth job is cancelled, between 40 ms before its due time and 20 ms after it.
    let cancel = |number: i64| {
        let (client, turn) = (cluster.client(number.unsigned_abs() % 3 + 1), number / 10);
        (number, tokio::spawn(cancel_at(client, number, due_ms(number) + turn % 7 * 10 - 40)))
    };
    let cancellations: Vec<_> = (5..count).step_by(10).map(cancel).collect();
    let last = count - 1;
    assert_eq!(cancel_at(cluster.client(2), last, 0).await, Some(true));

    for number in [count / 5, count * 3 / 5] {
        sleep_until_ms(due_ms(number)).await;
        let leader = cluster.wait_leader(SOON).await.unwrap();
        cluster.node(leader.id).kill().unwrap();
        cluster.wait_leader_after(leader.term, SOON).await.unwrap();
        cluster.node(leader.id).start().unwrap();
        cluster.wait_ready(SOON).await.unwrap();
    }
    let mut outcomes: HashMap<_, _> = (0..count).map(|number| (number, Some(false))).collect();
    outcomes.insert(last, Some(true));
    for (number, cancellation) in cancellations {
        outcomes.insert(number, cancellation.await.unwrap());
    }
    let select = |outcome: Option<bool>| -> Vec<i64> {
        (0..count).filter(|number| outcomes[number] == outcome).collect()
    };
    let (cancelled, expected) = (select(Some(true)), select(Some(false)));

    // The short run does not wait a minute for leases: it checks that the outbox has those jobs.
    sleep_until_ms(due_ms(count)).await;
    let client = cluster.client(1);
    let have_all_run = || async {
        let pending = client.get("/admin/jobs?limit=1").await?.ok()?;
        ensure!(pending.body["items"] == json!([]), "{pending}");
        let unfinished = read_gauge(&client, "aerodb_jobs_unfinished").await? as usize;
        let arrivals = arrivals.lock().unwrap();
        let missing = expected.iter().filter(|number| !arrivals.contains_key(*number)).count();
        let allowed = if is_full { 0 } else { INTERRUPTED_MAX };
        ensure!(
            missing <= unfinished && unfinished <= allowed,
            "{missing} jobs have not arrived, and {unfinished} are unfinished"
        );
        Ok(())
    };
    cluster.wait_until(AFTER_LEASES, "all jobs to run", have_all_run).await.unwrap();

    let arrivals = arrivals.lock().unwrap().clone();
    let ran: Vec<_> = cancelled.iter().filter(|number| arrivals.contains_key(*number)).collect();
    assert!(ran.is_empty(), "cancelled jobs ran: {ran:?}");
    let mut delays_ms: Vec<_> = arrivals.iter().map(|(number, at)| at - due_ms(*number)).collect();
    delays_ms.sort_unstable();
    let percentile = |percent: usize| delays_ms[(delays_ms.len() * percent).div_ceil(100) - 1];
    figure(
        "delayed_jobs",
        json!({
            "jobs": count, "ran": delays_ms.len(), "cancelled": cancelled.len(),
            "min_ms": delays_ms[0], "p50_ms": percentile(50), "p99_ms": percentile(99),
            "max_ms": percentile(100),
        }),
    );
    assert!(delays_ms[0] >= 0, "a job ran {} ms early", -delays_ms[0]);
    // The short run shares its machine, and the failovers take up much of it.
    assert!(!is_full || percentile(99) <= 5_000, "99 % took up to {} ms", percentile(99));
}

/// The cores that the nodes use during `window`.
async fn measure_cpu(cluster: &Cluster, window: Duration) -> f64 {
    let read_seconds = || cluster.ids().map(|id| used(cluster, id).0).sum::<f64>();
    let before = read_seconds();
    sleep(window).await;
    (read_seconds() - before) / window.as_secs_f64()
}

#[tokio::test(flavor = "multi_thread")]
async fn delayed_jobs_add_no_idle_cpu_load() {
    let count = rounds(2_000, 1_000_000) as i64;
    let window = Duration::from_secs(if count > FULL_JOBS { 20 } else { 2 });
    let (cluster, arrivals) = start_with_sink().await;
    let without_jobs = measure_cpu(&cluster, window).await;
    schedule_jobs(&cluster, 0..count, read_clock_ms() + 86_400_000).await;
    // Compactions and the cleanup of history continue for a while after the writes.
    let client = cluster.client(1);
    let is_idle = || async {
        let with_jobs = measure_cpu(&cluster, window).await;
        ensure!(
            with_jobs <= without_jobs + ADDED_CPU_MAX,
            "{with_jobs} after {without_jobs} cores"
        );
        let pending = read_gauge(&client, "aerodb_jobs_pending").await?;
        ensure!(pending as i64 == count, "{pending} jobs are pending");
        Ok(with_jobs)
    };
    let with_jobs = cluster.wait_until(window * 20, "idle nodes", is_idle).await.unwrap();
    figure(
        "delayed_jobs_idle",
        json!({ "jobs": count, "cores_without": without_jobs, "cores_with": with_jobs }),
    );
    assert!(arrivals.lock().unwrap().is_empty());
}
