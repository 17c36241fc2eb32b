//! Measure the cost of offline sync

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::{SERVICE_KEY, SeededDice, TestAnswer, TestClient, TestNode, http};
use futures::future;
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::product::Aerodb;
use crate::table::{ComparisonReport, ComparisonTable, thousands};

/// Documents that are inserted at once.
const BATCH: u64 = 1_000;
/// Documents of a range that is compared by its checksum, and ranges of a request.
const RANGE_DOCUMENTS: usize = 12;
const RANGES_MAX: usize = 2_000;
/// Documents that are fetched by their ids at once.
const FETCHED_MAX: usize = 1_000;
/// One document in so many changes while the client is away.
const CHANGED_EVERY: u64 = 100;
/// Connections that write beside the clients that come back.
const WRITERS: u64 = 16;
/// How long one request may take, and all clients that come back.
const PULLED_WITHIN: Duration = Duration::from_secs(600);
/// The time until a client that was refused asks again.
const REFUSED_PAUSE: Duration = Duration::from_millis(200);
/// Part of the bytes of the first copy that a week away may cost, and of the rate that others keep.
const BYTES_MAX: f64 = 0.03;
const RATE_MIN: f64 = 0.9;

#[derive(Debug, clap::Args)]
pub(crate) struct OfflineCostArgs {
    /// Number of documents in the collection
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1_000..))]
    documents: u64,
    /// Number of clients that reconnect at the same time
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    clients: u64,
    /// Seconds for which other clients' throughput is measured, before and after
    #[arg(long, value_name = "SECONDS", default_value_t = 10.0)]
    time: f64,
    /// The AeroDB binary [default: the one built beside this binary]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
}

/// A copy as a client keeps it.
#[derive(Default)]
struct MeasuredCopy {
    /// The revision of each document.
    versions: BTreeMap<String, u64>,
    /// Bytes of bodies in both directions.
    bytes: usize,
    /// From the requests to the parsed answers.
    waited: Duration,
}

impl MeasuredCopy {
    async fn ask(&mut self, client: &TestClient, action: &str, body: Value) -> Result<Value> {
        let started = Instant::now();
        let answer = ask(client, action, &body).await?;
        self.waited += started.elapsed();
        self.bytes += body.to_string().len() + answer.body.to_string().len();
        for document in answer.body["documents"].as_array().into_iter().flatten() {
            let revision = document["_revision"].as_u64().context("no revision")?;
            self.versions.insert(document["id"].as_str().unwrap_or_default().to_owned(), revision);
        }
        Ok(answer.body)
    }

    /// The first copy, page by page. Gives the revision and the digest to go on with.
    async fn fill(&mut self, client: &TestClient) -> Result<(u64, String)> {
        let (mut after, mut begun) = (Value::Null, None);
        loop {
            let page = self.ask(client, "pull", json!({ "user": null, "after": after })).await?;
            begun.get_or_insert((
                page["revision"].as_u64().context("no revision")?,
                page["access"].as_str().unwrap_or_default().to_owned(),
            ));
            if page["more"] != true {
                return begun.context("no page");
            }
            after = self.versions.last_key_value().map(|(id, _)| json!(id)).unwrap_or_default();
        }
    }

    /// Finds by checksums what has changed, and fetches that.
    async fn compare(&mut self, client: &TestClient) -> Result<()> {
        let known: Vec<(String, u64)> =
            self.versions.iter().map(|(id, revision)| (id.clone(), *revision)).collect();
        let mut after = Value::Null;
        loop {
            let from =
                known.partition_point(|(id, _)| after.as_str().is_some_and(|at| **id <= *at));
            let ranges: Vec<Value> = known[from..]
                .chunks(RANGE_DOCUMENTS)
                .take(RANGES_MAX)
                .enumerate()
                .map(|(at, range)| {
                    let is_last = from + at * RANGE_DOCUMENTS + range.len() == known.len();
                    let to = range.last().filter(|_| !is_last).map(|(id, _)| id);
                    json!({ "to": to, "checksum": checksum(range) })
                })
                .collect();
            let body = json!({ "user": null, "after": after, "ranges": ranges });
            let answer = self.ask(client, "compare", body).await?;
            let found = answer["ranges"].as_array().into_iter().flatten();
            let versions =
                found.flat_map(|range| range["documents"].as_array().into_iter().flatten());
            let changed: Vec<&Value> = versions
                .filter(|version| {
                    let known = version[0].as_str().and_then(|id| self.versions.get(id));
                    known.copied() != version[1].as_u64()
                })
                .map(|version| &version[0])
                .collect();
            for ids in changed.chunks(FETCHED_MAX) {
                self.ask(client, "pull", json!({ "user": null, "ids": ids })).await?;
            }
            after = answer["reached"].clone();
            if after.is_null() {
                return Ok(());
            }
        }
    }
}

fn checksum(range: &[(String, u64)]) -> String {
    let mut lines = String::new();
    for (id, revision) in range {
        // Writing to memory cannot fail.
        let _ = writeln!(lines, "{id} {revision}");
    }
    hex::encode(&Sha256::digest(lines)[..8])
}

async fn ask(client: &TestClient, action: &str, body: &Value) -> Result<TestAnswer> {
    let request = client.request(Method::POST, &format!("/offline/v1/todos/{action}"));
    request.json(body).timeout(PULLED_WITHIN).send().await?.ok()
}

pub(crate) async fn run(args: &OfflineCostArgs, report: &mut ComparisonReport) -> Result<()> {
    let aerodb = Aerodb::start(args.binary.as_ref(), 3, &[]).await?;
    report.version("AeroDB", env!("CARGO_PKG_VERSION"));
    report.settings(json!({
        "documents": args.documents, "nodes": 3, "clients": args.clients, "writers": WRITERS,
    }));
    let client = aerodb.cluster.client(1);
    for name in ["todos", "others"] {
        client.post("/admin/collections", &json!({ "name": name })).await?.ok()?;
    }
    for from in (0..args.documents).step_by(usize::try_from(BATCH)?) {
        let batch = (from..args.documents.min(from + BATCH)).map(|number| todo(number, 0));
        client.post("/api/todos", &batch.collect()).await?.ok()?;
    }

    let started = Instant::now();
    let export = client
        .request(Method::GET, "/api/todos")
        .header("accept", "application/x-ndjson")
        .timeout(PULLED_WITHIN);
    let exported = export.send().await?.ok()?.body;
    let exported = exported.as_str().context("no lines")?;
    // As the answers of a copy are, too.
    for line in exported.lines() {
        serde_json::from_str::<Value>(line)?;
    }
    let exporting = started.elapsed();
    let mut copy = MeasuredCopy::default();
    let (since, access) = copy.fill(&client).await?;
    let copying = std::mem::take(&mut copy.waited);
    ensure!(copy.versions.len() as u64 == args.documents, "{} documents", copy.versions.len());
    let first_bytes = std::mem::take(&mut copy.bytes);

    for number in (0..args.documents).step_by(usize::try_from(CHANGED_EVERY)?) {
        client.put(&format!("/api/todos/{}", id(number)), &todo(number, 1)).await?.ok()?;
    }
    copy.compare(&client).await?;
    let comparing = copy.waited;
    let part = copy.bytes as f64 / first_bytes as f64;
    let mut table = ComparisonTable::new(
        &format!("A copy of {} documents", thousands(args.documents as f64)),
        &[" request", "seconds", "MB"],
    );
    for (what, time, bytes) in [
        ("export", exporting, exported.len()),
        ("first copy", copying, first_bytes),
        ("compared after 1 % has changed", comparing, copy.bytes),
    ] {
        let seconds = format!("{:.2}", time.as_secs_f64());
        table.row(vec![what.to_owned(), seconds, format!("{:.2}", bytes as f64 / 1e6)]);
    }
    report.add(table);
    if part > BYTES_MAX {
        report.differ(format!("a comparison costs {part:.3} of the first copy, not {BYTES_MAX}"));
    }

    let alone = rate_beside(args, &aerodb, None).await?;
    let beside = rate_beside(args, &aerodb, Some((since, &access))).await?;
    let kept = beside / alone;
    let mut table = ComparisonTable::new(
        &format!("Writes while {} clients reconnect", thousands(args.clients as f64)),
        &["before", "during", "ratio"],
    );
    table.row(vec![thousands(alone), thousands(beside), format!("{kept:.2}")]);
    report.add(table);
    if kept < RATE_MIN {
        report.differ(format!("others keep {kept:.2} of their rate, not {RATE_MIN}"));
    }
    Ok(())
}

/// What a client that comes back needs of an answer. It only passes over the documents: this
/// process has the same processors as the nodes.
#[derive(Deserialize)]
struct PulledPart {
    revision: u64,
    more: bool,
    compare: bool,
}

/// Fetches what a client has missed since a revision.
async fn come_back(http: &reqwest::Client, node: &str, mut since: u64, access: &str) -> Result<()> {
    let url = format!("{node}/offline/v1/todos/pull");
    loop {
        let body = json!({ "user": null, "since": since, "access": access });
        let request = http.post(&url).bearer_auth(SERVICE_KEY).json(&body).timeout(PULLED_WITHIN);
        let answer = request.send().await?;
        if answer.status() == StatusCode::SERVICE_UNAVAILABLE {
            // Too many have come at once.
            tokio::time::sleep(REFUSED_PAUSE).await;
            continue;
        }
        let part: PulledPart = serde_json::from_slice(&answer.error_for_status()?.bytes().await?)?;
        ensure!(!part.compare, "the changes since {since} are unavailable");
        if !part.more {
            return Ok(());
        }
        since = part.revision;
    }
}

/// Writes per second of some connections to another collection, while clients fetch what they have
/// missed: again and again until the time is over.
async fn rate_beside(
    args: &OfflineCostArgs,
    aerodb: &Aerodb,
    since: Option<(u64, &str)>,
) -> Result<f64> {
    let clients: Vec<TestClient> =
        aerodb.cluster.ids().map(|node| aerodb.cluster.client(node)).collect();
    let nodes: Vec<String> = aerodb.cluster.nodes().iter().map(TestNode::url).collect();
    let http = http().no_proxy().build()?;
    let (stop, written) = (AtomicBool::new(false), AtomicU64::new(0));
    let (stop, written) = (&stop, &written);
    let writers = (0..WRITERS).map(|writer| {
        let client = clients[usize::try_from(writer).unwrap_or_default() % clients.len()].clone();
        async move {
            let mut dice = SeededDice(writer);
            while !stop.load(Ordering::Relaxed) {
                let number = dice.below(10_000);
                let path = format!("/api/others/{}", id(number));
                let answer = client.put(&path, &todo(number, 2)).await?;
                if answer.status == StatusCode::SERVICE_UNAVAILABLE {
                    tokio::time::sleep(REFUSED_PAUSE).await;
                    continue;
                }
                answer.ok()?;
                written.fetch_add(1, Ordering::Relaxed);
            }
            anyhow::Ok(())
        }
    });
    let measured = async {
        let (started, time) = (Instant::now(), Duration::from_secs_f64(args.time));
        match since {
            None => tokio::time::sleep(time).await,
            Some((since, access)) => {
                while started.elapsed() < time {
                    let pulls = (0..args.clients).map(|number| {
                        let node =
                            &nodes[usize::try_from(number).unwrap_or_default() % nodes.len()];
                        come_back(&http, node, since, access)
                    });
                    let pulls = future::try_join_all(pulls);
                    tokio::time::timeout(PULLED_WITHIN, pulls)
                        .await
                        .context("not all clients have caught up")??;
                    eprintln!(
                        "{} clients caught up within {:.1?}",
                        args.clients,
                        started.elapsed()
                    );
                }
            }
        }
        let rate = written.load(Ordering::Relaxed) as f64 / started.elapsed().as_secs_f64();
        stop.store(true, Ordering::Relaxed);
        anyhow::Ok(rate)
    };
    let (_, rate) = future::try_join(future::try_join_all(writers), measured).await?;
    Ok(rate)
}

fn id(number: u64) -> String {
    format!("t{number:08}")
}

fn todo(number: u64, version: u64) -> Value {
    let text = "a task as people write them, with a few words about what is to be done and why";
    json!({
        "id": id(number), "task": format!("{number}: {text}"), "done": version > 0,
        "owner": format!("5f1c2e7a-0000-4000-8000-{:012}", number % 1_000), "version": version,
        "created_at": "2026-12-01T09:41:00Z", "labels": ["home", "week"],
    })
}
