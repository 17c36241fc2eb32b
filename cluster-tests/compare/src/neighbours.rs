//! One user calls functions, previews and large queries as fast as he can: what small requests of
//! others feel of it.

use std::io::Cursor;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::TestClient;
use futures::future::try_join_all;
use image::{ImageFormat, Rgb, RgbImage};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use crate::bystander::{FeltLatency, SmallRequests};
use crate::product::Aerodb;
use crate::table::{ComparisonReport, ComparisonTable, MedianSpread};

/// A small component, which says hello.
const FUNCTION: &[u8] = include_bytes!("../../../api/support/wasm/tests/guest.wasm");
/// Documents that are inserted at once.
const BATCH: u64 = 1_000;
/// The size of the picture that is previewed, in pixels.
const PICTURE: (u32, u32) = (3_000, 2_000);
/// How many times longer the slowest small requests may take.
const RATIO_MAX: f64 = 2.0;

#[derive(Debug, clap::Args)]
pub(crate) struct NeighbourArgs {
    /// Number of rounds
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds per measurement
    #[arg(long, value_name = "SECONDS", default_value_t = 10.0)]
    time: f64,
    /// Number of documents that the large queries read
    #[arg(long, default_value_t = 200_000, value_parser = clap::value_parser!(u64).range(1_000..))]
    documents: u64,
    /// Concurrent requests of the busy user
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=350))]
    connections: u32,
    /// The AeroDB binary [default: the one built beside this binary]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
}

/// What the busy user does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BusyWork {
    Nothing,
    Functions,
    Previews,
    Queries,
    All,
}

const WORK: [BusyWork; 5] =
    [BusyWork::Nothing, BusyWork::Functions, BusyWork::Previews, BusyWork::Queries, BusyWork::All];

pub(crate) async fn run(args: &NeighbourArgs, report: &mut ComparisonReport) -> Result<()> {
    let aerodb = Aerodb::start(args.binary.as_ref(), 3, &[]).await?;
    report.version("AeroDB", env!("CARGO_PKG_VERSION"));
    report.settings(json!({
        "rounds": args.rounds, "seconds": args.time, "documents": args.documents, "nodes": 3,
        "connections": args.connections,
    }));
    let small = SmallRequests::prepare(&aerodb.cluster).await?;
    let token = fill(&aerodb.cluster.client(1), args.documents).await?;
    let clients: Vec<TestClient> =
        aerodb.cluster.ids().map(|id| aerodb.cluster.client(id).with_token(Some(&token))).collect();
    let mut felt: [Vec<FeltLatency>; WORK.len()] = Default::default();
    let mut done: [Vec<f64>; WORK.len()] = Default::default();
    for round in 0..args.rounds {
        for (at, work) in WORK.into_iter().enumerate() {
            let (count, latency) = small.during(keep_busy(args, &clients, work)).await?;
            eprintln!("round {round}: {work:?}: p99 {:.2} ms", latency.p99_ms);
            done[at].push(count as f64 / latency.time.as_secs_f64());
            felt[at].push(latency);
        }
    }
    let columns =
        [" the busy user calls", "per second", "p99 of small requests, ms", "ratio", "failed"];
    let mut table = ComparisonTable::new("Small-request latency with a noisy neighbor", &columns);
    for (at, work) in WORK.into_iter().enumerate() {
        let rounds = felt[at].iter().zip(&felt[0]);
        let ratio = MedianSpread::of(rounds.map(|(own, quiet)| own.p99_ms / quiet.p99_ms)).median;
        table.row(vec![
            format!("{work:?}").to_lowercase(),
            MedianSpread::of(done[at].iter().copied()).rates(),
            MedianSpread::of(felt[at].iter().map(|one| one.p99_ms)).rates(),
            format!("{ratio:.2}"),
            felt[at].iter().map(|one| one.failed).sum::<u64>().to_string(),
        ]);
        if ratio > RATIO_MAX {
            report.differ(format!("small requests take {ratio:.1} times as long during {work:?}"));
        }
    }
    report.add(table);
    Ok(())
}

/// Sends one request after the other on each connection until the time is over. Gives how many were
/// answered.
async fn keep_busy(args: &NeighbourArgs, clients: &[TestClient], work: BusyWork) -> Result<u64> {
    let end = Instant::now() + Duration::from_secs_f64(args.time);
    let connections = (0..args.connections).map(|connection| async move {
        let client = &clients[connection as usize % clients.len()];
        let (mut done, mut number) = (0, connection);
        // The request on its way at the end is cancelled, as by a user who leaves.
        while let Ok(answered) = timeout_at(end, request(client, work, number)).await {
            done += u64::from(answered?);
            number += args.connections;
        }
        anyhow::Ok(done)
    });
    Ok(try_join_all(connections).await?.into_iter().sum())
}

/// One request of the busy user. Says whether it was served: a node may refuse what is too much.
async fn request(client: &TestClient, work: BusyWork, number: u32) -> Result<bool> {
    let answer = match (work, number % 3) {
        (BusyWork::Nothing, _) => std::future::pending().await,
        (BusyWork::Functions, _) | (BusyWork::All, 0) => client.get("/functions/v1/hello").await?,
        (BusyWork::Previews, _) | (BusyWork::All, 1) => {
            // Another width each time: results are cached.
            let width = 200 + number % 1_500;
            let path = format!("/storage/v1/render/image/public/photos/a.jpg?width={width}");
            client.get(&path).await?
        }
        (BusyWork::Queries | BusyWork::All, _) => {
            let filter = json!({ "n": { "$gte": number } });
            let query = json!({ "order": "text.desc", "limit": 100, "filter": filter });
            client.post("/api/notes/query", &query).await?
        }
    };
    ensure!(answer.status.is_success() || answer.status == 503, "{answer}");
    Ok(answer.status.is_success())
}

/// Makes what the busy user calls, and the user, whose access token this gives.
async fn fill(client: &TestClient, documents: u64) -> Result<String> {
    let user = json!({ "email": "busy@example.com", "password": "a long word for a user 7" });
    let session = client.post("/auth/v1/signup", &user).await?.ok()?.body;
    let token =
        session["access_token"].as_str().context("the sign-up response has no access token")?;
    client.post("/admin/collections", &json!({ "name": "notes" })).await?.ok()?;
    let policy = json!({
        "name": "read", "operation": "select", "roles": ["authenticated"], "using": {},
    });
    client.post("/admin/collections/notes/policies", &policy).await?.ok()?;
    for from in (0..documents).step_by(usize::try_from(BATCH)?) {
        let document = |number: u64| {
            let text = format!("{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
            json!({ "id": aerodb_load::id(number), "n": number, "text": text.repeat(10) })
        };
        let batch: Vec<Value> = (from..documents.min(from + BATCH)).map(document).collect();
        client.post("/api/notes", &Value::Array(batch)).await?.ok()?;
    }
    let deployed = client.request(Method::PUT, "/admin/functions/hello");
    deployed.bytes("application/wasm", FUNCTION).send().await?.ok()?;
    let bucket = json!({ "id": "photos", "name": "photos", "public": true });
    client.post("/storage/v1/bucket", &bucket).await?.ok()?;
    let upload = client.request(Method::POST, "/storage/v1/object/photos/a.jpg");
    upload.bytes("image/jpeg", picture()?).send().await?.ok()?;
    Ok(token.to_owned())
}

/// A picture with colours that change everywhere, as those of cameras do.
fn picture() -> Result<Vec<u8>> {
    let colour = |x: u32, y: u32| {
        let [low, high, ..] = (x * 31 + y * 17 + x * y / 97).to_le_bytes();
        Rgb([low, high.wrapping_mul(40), low ^ high])
    };
    let mut bytes = Cursor::new(Vec::new());
    RgbImage::from_fn(PICTURE.0, PICTURE.1, colour).write_to(&mut bytes, ImageFormat::Jpeg)?;
    Ok(bytes.into_inner())
}
