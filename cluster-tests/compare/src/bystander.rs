//! Small requests of another client while something is measured: how long their answers take.

use std::future::Future;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, TestClient};
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

/// The collection of the small documents, and how many there are.
const COLLECTION: &str = "bystanders";
const DOCUMENTS: u64 = 1_000;
/// The time between two requests: they cost little, and are enough for a 99th percentile.
const PACE: Duration = Duration::from_millis(5);
/// One request in so many is a write.
const WRITE_EVERY: u64 = 5;

/// Gets and replaces small documents at a steady pace, at all nodes in turn.
pub(crate) struct SmallRequests {
    clients: Vec<TestClient>,
}

/// What small requests felt during some work.
#[derive(Clone, Copy)]
pub(crate) struct FeltLatency {
    /// How long the work took.
    pub(crate) time: Duration,
    /// The 99th percentile of the requests meanwhile, in milliseconds.
    pub(crate) p99_ms: f64,
    /// Requests that failed.
    pub(crate) failed: u64,
}

impl SmallRequests {
    /// Makes their documents.
    pub(crate) async fn prepare(cluster: &Cluster) -> Result<Self> {
        let client = cluster.client(1);
        client.post("/admin/collections", &json!({ "name": COLLECTION })).await?.ok()?;
        let documents = (0..DOCUMENTS).map(|number| json!({ "id": id(number), "n": number }));
        client.post(&format!("/api/{COLLECTION}"), &documents.collect()).await?.ok()?;
        Ok(Self { clients: cluster.ids().map(|node| cluster.client(node)).collect() })
    }

    /// Sends requests while `work` is done.
    pub(crate) async fn during<T>(
        &self,
        work: impl Future<Output = Result<T>>,
    ) -> Result<(T, FeltLatency)> {
        let (mut ticks, mut requests) = (interval(PACE), JoinSet::new());
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let (mut millis, mut failed, mut number) = (Vec::new(), 0, 0);
        let started = Instant::now();
        tokio::pin!(work);
        let done = loop {
            tokio::select! {
                done = &mut work => break done?,
                _ = ticks.tick() => {
                    let client = &self.clients[number as usize % self.clients.len()];
                    requests.spawn(answer_time(client.clone(), number));
                    number += 1;
                }
                Some(answered) = requests.join_next() => match answered? {
                    Ok(time) => millis.push(time.as_secs_f64() * 1e3),
                    Err(_) => failed += 1,
                },
            }
        };
        let time = started.elapsed();
        // Those that are still on their way may be the slowest.
        while let Some(answered) = requests.join_next().await {
            match answered? {
                Ok(time) => millis.push(time.as_secs_f64() * 1e3),
                Err(_) => failed += 1,
            }
        }
        ensure!(!millis.is_empty(), "no small request completed within {time:?}");
        millis.sort_by(f64::total_cmp);
        let p99_ms = millis[(millis.len() - 1) * 99 / 100];
        Ok((done, FeltLatency { time, p99_ms, failed }))
    }
}

fn id(number: u64) -> String {
    format!("b{number:04}")
}

/// How long a request takes.
async fn answer_time(client: TestClient, number: u64) -> Result<Duration> {
    let path = format!("/api/{COLLECTION}/{}", id(number * 7 % DOCUMENTS));
    let started = Instant::now();
    if number.is_multiple_of(WRITE_EVERY) {
        client.put(&path, &json!({ "n": number })).await?.ok()?;
    } else {
        client.get(&path).await?.ok()?;
    }
    Ok(started.elapsed())
}
