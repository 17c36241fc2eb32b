//! Files beside the same machine without AeroDB: uploads beside local files that are written and
//! synced, downloads beside a bare axum handler that streams a file.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use axum::body::Bytes;
use cluster_tests::{SERVICE_KEY, wait_until};
use serde_json::json;

use crate::product::{Aerodb, BareServer, READY_WITHIN};
use crate::table::{ComparisonReport, ComparisonTable, MedianSpread};

/// How long one transfer may take.
const TRANSFER_WITHIN: Duration = Duration::from_secs(600);
/// Nodes, and so copies of each file.
const COPIES: usize = 3;

#[derive(Debug, clap::Args)]
pub(crate) struct FileComparisonArgs {
    /// Size of the file, MB
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    megabytes: u32,
    /// Number of rounds per transfer
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// The AeroDB binary [default: the one built beside this binary]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
}

pub(crate) async fn run(args: &FileComparisonArgs, report: &mut ComparisonReport) -> Result<()> {
    let folder = tempfile::Builder::new().prefix("aerodb-compare-files-").tempdir()?;
    let mut content = vec![0; usize::try_from(args.megabytes)? * 1_000_000];
    rand::fill(&mut content[..]);
    let content = Bytes::from(content);
    let file = folder.path().join("file");
    std::fs::write(&file, &content)?;

    let bare = BareServer::serving(Some(&file)).await?;
    let ours = Aerodb::start(args.binary.as_ref(), COPIES, &[]).await?;
    report.version("AeroDB", env!("CARGO_PKG_VERSION"));
    let bucket = json!({ "id": "files" });
    let create =
        || async { ours.cluster.client(1).post("/storage/v1/bucket", &bucket).await?.ok() };
    wait_until(READY_WITHIN, "a bucket", create).await?;

    let http = cluster_tests::http().no_proxy().timeout(TRANSFER_WITHIN).build()?;
    let object = |node| format!("{}/storage/v1/object/files/file", ours.cluster.node(node).url());
    let columns = [" what", "MB per second", "ratio"];
    let mut table = ComparisonTable::new(&format!("A file of {} MB", args.megabytes), &columns);
    let mut rates: [Vec<f64>; 4] = Default::default();
    for round in 0..args.rounds {
        let (to, copy) = (folder.path().to_owned(), content.clone());
        let times = [
            tokio::task::spawn_blocking(move || write_synced(&to, &copy)).await??,
            upload(&http, &object(1), content.clone()).await?,
            download(&http, &bare.file_url(), content.len()).await?,
            download(&http, &object(2), content.len()).await?,
        ];
        eprintln!("round {round}: {times:?}");
        let of_round = times.map(|time| f64::from(args.megabytes) / time.as_secs_f64());
        rates.iter_mut().zip(of_round).for_each(|(rates, rate)| rates.push(rate));
        let [local, upload, bare, download] = of_round;
        table.measured(
            json!({ "local": local, "upload": upload, "bare": bare, "download": download }),
        );
    }
    let [local, upload, bare, download] = &rates;
    for (what, found, beside) in [
        ("local: written and synced three times", local, None),
        ("upload to three nodes", upload, Some(local)),
        ("bare axum handler", bare, None),
        ("download from a node", download, Some(bare)),
    ] {
        // Of each round: the machine may be busier in another one.
        let ratios = |beside: &Vec<f64>| {
            MedianSpread::of(found.iter().zip(beside).map(|(rate, other)| rate / other))
        };
        let ratio = beside.map(|beside| ratios(beside).rates()).unwrap_or_default();
        table.row(vec![what.to_owned(), MedianSpread::of(found.iter().copied()).rates(), ratio]);
    }
    report.add(table);
    Ok(())
}

/// Writes as many files as there are copies, one after the other, each until it is on the disk.
fn write_synced(folder: &Path, content: &[u8]) -> Result<Duration> {
    let began = Instant::now();
    for number in 0..COPIES {
        let mut file = File::create(folder.join(format!("copy-{number}")))?;
        file.write_all(content)?;
        file.sync_all()?;
    }
    Ok(began.elapsed())
}

async fn upload(http: &reqwest::Client, url: &str, content: Bytes) -> Result<Duration> {
    let began = Instant::now();
    let request =
        http.put(url).bearer_auth(SERVICE_KEY).header("content-type", "application/octet-stream");
    let answer = request.body(content).send().await?;
    let status = answer.status();
    ensure!(status.is_success(), "upload failed: {status} {}", answer.text().await?);
    Ok(began.elapsed())
}

async fn download(http: &reqwest::Client, url: &str, bytes: usize) -> Result<Duration> {
    let began = Instant::now();
    let mut answer = http.get(url).bearer_auth(SERVICE_KEY).send().await?.error_for_status()?;
    let mut found = 0;
    while let Some(part) = answer.chunk().await.context("download interrupted")? {
        found += part.len();
    }
    ensure!(found == bytes, "received {found} of {bytes} bytes");
    Ok(began.elapsed())
}
