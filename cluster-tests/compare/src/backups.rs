//! What a backup costs: memory of the node, the rate of small writes meanwhile, bytes of the next
//! one, and the time of a restore beside a plain copy of the same files.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use aerodb_load::{KeyDistribution, LoadOptions, LoadRun};
use anyhow::{Context, Result, ensure};
use cluster_tests::{SeededDice, TestClient, binary, give_up, wait_until};
use futures::{StreamExt, TryStreamExt, future, stream};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::time::interval;

use crate::growth::run_program;
use crate::packages::run as run_tool;
use crate::processes::{anonymous_bytes, usage};
use crate::product::{Aerodb, BenchmarkMix};
use crate::table::{ComparisonReport, ComparisonTable, MedianSpread, thousands};
use crate::words::SeededWords;

/// Documents of a gigabyte, of 1 KB each.
const DOCUMENTS_PER_GIGABYTE: u64 = 1_000_000;
/// Bytes of a document's text.
const TEXT_BYTES: usize = 840;
/// Documents that are inserted at once, and batches on their way at the same time.
const BATCH: u64 = 500;
const BATCHES_MAX: usize = 4;
/// One new document for so many others comes before the next backup.
const NEW_EVERY: u64 = 100;

/// Small documents that are replaced, their size, and the connections that write them.
const SMALL_DOCUMENTS: u64 = 10_000;
const SMALL_BYTES: u32 = 128;
const WRITERS: u32 = 16;
/// Windows in which writes are counted. They are few: a backup is slow while clients write.
const WINDOW: Duration = Duration::from_millis(500);
const WINDOWS: u32 = 20;
/// Runs of all windows before the first one that counts.
const WARM_UPS: u32 = 3;
/// Time between two looks at the memory.
const MEMORY_PACE: Duration = Duration::from_millis(200);
/// A node is quiet once it has used a twentieth of a processor for so long.
const QUIET_TIME: Duration = Duration::from_secs(2);
/// How long a backup, its proof, or a batch may take.
const STEP_TIME_MAX: Duration = Duration::from_secs(3_600);

const SCHEDULE: &str = "/admin/backups/schedule";
/// Never while this runs.
const NEW_YEAR: &str = "0 0 1 1 *";

/// MiB that a node may take for a backup.
const MEMORY_MIB_MAX: f64 = 64.0;
/// Part of the first backup's bytes that the next one may send.
const BYTES_MAX: f64 = 0.2;
/// How many times longer than a copy of the target a restore may take.
const RESTORE_MAX: f64 = 2.0;

#[derive(Debug, clap::Args)]
pub(crate) struct BackupCostArgs {
    /// Size of the data set in GB. Requires about six times as much disk space
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1_000))]
    gigabytes: u64,
    /// The AeroDB binary [default: the one built beside this binary]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
}

pub(crate) async fn run(args: &BackupCostArgs, report: &mut ComparisonReport) -> Result<()> {
    report.version("AeroDB", env!("CARGO_PKG_VERSION"));
    report.settings(json!({
        "gigabytes": args.gigabytes, "nodes": 1, "writers": WRITERS, "windows": WINDOWS,
        "window_ms": WINDOW.as_millis() as u64,
    }));
    let title = format!("Backups of {} GB", args.gigabytes);
    let columns = [" what", "first", "second", "compared", "at most"];
    let mut rows = BackupCostRows { table: ComparisonTable::new(&title, &columns), report };
    let measured = measure(args, &mut rows).await;
    // Also after an error: the rows before it are right.
    let BackupCostRows { table, report } = rows;
    report.add(table);
    measured
}

/// The rows so far, and where a missed aim is told.
struct BackupCostRows<'r> {
    table: ComparisonTable,
    report: &'r mut ComparisonReport,
}

impl BackupCostRows<'_> {
    /// Adds two figures and what they are compared, which may be `most`.
    fn add(&mut self, what: &str, figures: [f64; 3], most: Option<f64>) {
        let text = |figure: f64| match figure {
            ..100.0 => format!("{figure:.2}"),
            _ => thousands(figure),
        };
        let aim = most.map(|most| most.to_string()).unwrap_or_default();
        let cells = [what.to_owned()].into_iter().chain(figures.into_iter().map(text));
        self.table.row(cells.chain([aim]).collect());
        self.table.measured(json!({ "what": what, "figures": figures, "at_most": most }));
        let found = figures[2];
        if let Some(most) = most.filter(|most| found > *most) {
            self.report.differ(format!("{what}: {found:.2}, not {most}"));
        }
    }
}

async fn measure(args: &BackupCostArgs, rows: &mut BackupCostRows<'_>) -> Result<()> {
    let documents = args.gigabytes * DOCUMENTS_PER_GIGABYTE;
    // Removed after the node has ended, which writes there.
    let folder = tempfile::Builder::new().prefix("aerodb-compare-backups-").tempdir()?;
    let target = folder.path().join("target");
    let aerodb = Aerodb::start(args.binary.as_ref(), 1, &[]).await?;
    let client = aerodb.cluster.client(1);
    client.post("/admin/collections", &json!({ "name": "notes" })).await?.ok()?;
    let index = json!({ "name": "author", "fields": ["author"] });
    client.post("/admin/collections/notes/indexes", &index).await?.ok()?;
    let words = Arc::new(SeededWords::new());
    let started = Instant::now();
    import(&client, &words, documents, 1, "").await?;
    eprintln!("{documents} documents were imported within {:.0?}", started.elapsed());
    aerodb.create(SMALL_BYTES).await?;
    let small = aerodb.target(BenchmarkMix::Write, SMALL_BYTES)?;
    aerodb_load::fill(small, SMALL_DOCUMENTS, SMALL_BYTES).await?;

    wait_quiet(&aerodb).await?;
    first_backup(&aerodb, &target, rows).await?;

    let first_bytes = folder_bytes(&target);
    import(&client, &words, documents, NEW_EVERY, "-new").await?;
    client.request(Method::POST, "/admin/backups/now").send().await?.ok()?;
    wait_backup(&client, 2, "the next backup", is_whole).await?;
    // With the log of small writes that was not sent before.
    let next_bytes = folder_bytes(&target).saturating_sub(first_bytes);
    let (first, next) = (first_bytes as f64 / 1e6, next_bytes as f64 / 1e6);
    let what = "MB of the first backup and of the next one after 1 % new documents; ratio";
    rows.add(what, [first, next, next / first], Some(BYTES_MAX));

    wait_quiet(&aerodb).await?;
    let program = args.binary.clone().map_or_else(binary, Ok)?;
    restore(&program, &aerodb, &target, folder.path(), rows).await
}

/// Makes the first backup while clients write, and waits until it is proven.
async fn first_backup(aerodb: &Aerodb, target: &Path, rows: &mut BackupCostRows<'_>) -> Result<()> {
    let client = &aerodb.cluster.client(1);
    let pid = aerodb.cluster.node(1).pid().context("the node does not run")?;
    // The writes fill memtables of their own first, which is no cost of the backup.
    for _ in 0..WARM_UPS {
        write_rates(aerodb).await?;
    }
    let (alone, memory_before) = memory_during(pid, write_rates(aerodb)).await?;
    let backup = async {
        let place = json!({ "type": "folder", "path": target });
        let schedule = json!({ "target": place, "schedule": NEW_YEAR });
        client.put(SCHEDULE, &schedule).await?.ok()?;
        wait_backup(client, 1, "a running backup", |backup| backup["node"] != 0).await?;
        let begun = Instant::now();
        let whole = async {
            wait_backup(client, 1, "a complete backup", is_whole).await?;
            anyhow::Ok(Instant::now())
        };
        let (whole, beside) = future::try_join(whole, write_rates(aerodb)).await?;
        anyhow::Ok((begun, whole, beside))
    };
    let ((begun, whole, mut beside), memory) = memory_during(pid, backup).await?;
    let [before, during] = [memory_before, memory].map(|bytes| bytes as f64 / 1_048_576.0);
    let what = "memory of the node before and during a backup, MiB; growth";
    rows.add(what, [before, during, during - before], Some(MEMORY_MIB_MAX));

    // What came after the backup is no part of it.
    beside.retain(|window| window.ended <= whole);
    ensure!(!beside.is_empty(), "the backup finished before any write was measured");
    let [alone, beside] = [alone, beside]
        .map(|windows| MedianSpread::of(windows.iter().map(|window| window.per_second)).median);
    let what = "small writes per second before and during the backup; ratio";
    rows.add(what, [alone, beside, beside / alone], None);

    let is_done = |backup: &Value| backup["state"] == "done";
    let proven = wait_backup(client, 1, "a verified backup", is_done).await?;
    ensure!(proven["proven_ms"].is_u64(), "backup verification failed: {proven}");
    let (making, proving) = ((whole - begun).as_secs_f64(), whole.elapsed().as_secs_f64());
    // A node that leads leaves each step to others for some seconds, also if there are none.
    let what = "seconds for the backup and for its verification, including the wait; ratio";
    rows.add(what, [making, proving, proving / making], None);
    Ok(())
}

/// Restores the last state into `folder`, after a copy of the target there.
async fn restore(
    program: &Path,
    aerodb: &Aerodb,
    target: &Path,
    folder: &Path,
    rows: &mut BackupCostRows<'_>,
) -> Result<()> {
    let node = aerodb.cluster.node(1);
    // `cp` fails if the log archiver renames a temporary file during the copy.
    let copy = || copy_time(target, &folder.join("copy"));
    let copying = aerodb.cluster.run_while_paused(aerodb.cluster.ids(), copy)?.as_secs_f64();
    let restored = folder.join("restored");
    let (from, to) = (target.display().to_string(), restored.display().to_string());
    let command = ["backup", "restore", "--from", &from, "--data-dir", &to];
    let started = Instant::now();
    run_program(program, &command, &[node.url()], None).await?;
    let restoring = started.elapsed().as_secs_f64();
    let what = "seconds of a copy of the target and of a restore; ratio";
    rows.add(what, [copying, restoring, restoring / copying], Some(RESTORE_MAX));

    let [data, target, restored] =
        [node.data_dir(), target, &restored].map(|folder| folder_bytes(folder) as f64 / 1e9);
    let what = "GB on disk of the node and of the target; including the restored directory";
    rows.add(what, [data, target, data + target + restored], None);
    Ok(())
}

/// The document with this number, which follows from the number alone.
fn document(words: &SeededWords, number: u64, suffix: &str) -> Value {
    let dice = &mut SeededDice(number ^ ((suffix.len() as u64) << 40));
    json!({
        "id": format!("n{number:010}{suffix}"), "author": format!("user {}", dice.below(9_000)),
        "title": words.text(dice, 40), "text": words.text(dice, TEXT_BYTES),
        "likes": dice.below(1_000), "public": dice.below(4) > 0,
    })
}

/// Inserts a document for every so many of these numbers.
async fn import(
    client: &TestClient,
    words: &Arc<SeededWords>,
    documents: u64,
    every: u64,
    suffix: &'static str,
) -> Result<()> {
    let step = usize::try_from(every)?;
    let batches = (0..documents).step_by(usize::try_from(BATCH * every)?).map(|from| {
        let (client, words) = (client.clone(), words.clone());
        async move {
            // On a thread of its own: making documents takes time, too.
            let insert = async move {
                let numbers = (from..documents.min(from + BATCH * every)).step_by(step);
                let batch = numbers.map(|number| document(&words, number, suffix)).collect();
                let request = client.request(Method::POST, "/api/notes").timeout(STEP_TIME_MAX);
                let request = request.header("prefer", "return=minimal").json(&batch);
                request.send().await?.ok().map(drop)
            };
            tokio::spawn(insert).await?
        }
    });
    stream::iter(batches).buffer_unordered(BATCHES_MAX).try_collect().await
}

/// Waits until the node has done what an import leaves behind.
async fn wait_quiet(aerodb: &Aerodb) -> Result<()> {
    let pids = &aerodb.pids();
    let is_quiet = || async move {
        let before = usage(pids).cpu;
        tokio::time::sleep(QUIET_TIME).await;
        let used = usage(pids).cpu.saturating_sub(before);
        ensure!(used <= QUIET_TIME / 20, "{used:.1?} of CPU time in {QUIET_TIME:?}");
        Ok(())
    };
    wait_until(STEP_TIME_MAX, "a quiet node", is_quiet).await
}

/// The most anonymous memory that a process has resident while `work` is done.
async fn memory_during<T>(pid: u32, work: impl Future<Output = Result<T>>) -> Result<(T, u64)> {
    let (mut ticks, mut most) = (interval(MEMORY_PACE), 0_u64);
    tokio::pin!(work);
    loop {
        tokio::select! {
            done = &mut work => return Ok((done?, most)),
            _ = ticks.tick() => most = most.max(anonymous_bytes(pid)?),
        }
    }
}

/// Writes in a short time.
struct WriteWindow {
    ended: Instant,
    per_second: f64,
}

/// Replaces small documents as fast as the node answers.
async fn write_rates(aerodb: &Aerodb) -> Result<Vec<WriteWindow>> {
    let load = LoadOptions {
        connections: WRITERS,
        threads: 1,
        rate: None,
        warmup: Duration::from_secs(1),
        duration: WINDOW * WINDOWS,
        timeout: Duration::from_secs(10),
        reads_percent: 0,
        inserts: false,
        documents: SMALL_DOCUMENTS,
        value_bytes: SMALL_BYTES,
        keys: KeyDistribution::Uniform,
    };
    let load = LoadRun::start(load, aerodb.target(BenchmarkMix::Write, SMALL_BYTES)?)?;
    tokio::time::sleep_until(load.measured_from().into()).await;
    let mut windows = Vec::new();
    // The load ends within the last one.
    for _ in 1..WINDOWS {
        let (started, before) = (Instant::now(), load.answered());
        tokio::time::sleep(WINDOW).await;
        let written = load.answered() - before;
        let per_second = written as f64 / started.elapsed().as_secs_f64();
        windows.push(WriteWindow { ended: Instant::now(), per_second });
    }
    let stats = tokio::task::spawn_blocking(move || load.finish()).await??;
    ensure!(stats.failed() == 0, "{} small writes failed", stats.failed());
    Ok(windows)
}

fn is_whole(backup: &Value) -> bool {
    backup["revision"].is_u64()
}

/// The newest backup, once it is the `number`th and as wanted.
async fn wait_backup(
    client: &TestClient,
    number: usize,
    what: &str,
    is_wanted: fn(&Value) -> bool,
) -> Result<Value> {
    let look = || async move {
        let backups = client.get(SCHEDULE).await?.ok()?.body["backups"].take();
        let newest = &backups[0];
        if newest["state"] == "failed" {
            return Err(give_up(newest));
        }
        let is_there = backups.as_array().is_some_and(|all| all.len() == number);
        ensure!(is_there && is_wanted(newest), "{backups}");
        Ok(newest.clone())
    };
    wait_until(STEP_TIME_MAX, what, look).await
}

/// The time until a copy of a folder is on the disk. The copy is removed again.
fn copy_time(folder: &Path, copy: &Path) -> Result<Duration> {
    let started = Instant::now();
    run_tool(Command::new("cp").arg("-r").args([folder, copy]))?;
    run_tool(Command::new("sync").arg("-f").arg(copy))?;
    let time = started.elapsed();
    std::fs::remove_dir_all(copy)?;
    Ok(time)
}

/// Bytes of all files below a folder. One that is removed meanwhile has none.
fn folder_bytes(folder: &Path) -> u64 {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let bytes = entries.map(|entry| match entry.metadata() {
        Ok(about) if about.is_dir() => folder_bytes(&entry.path()),
        Ok(about) => about.len(),
        Err(_) => 0,
    });
    bytes.sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_have_a_kilobyte_and_follow_from_their_numbers() {
        let words = SeededWords::new();
        let bytes: usize = (0..1_000).map(|n| document(&words, n, "").to_string().len()).sum();
        assert!((950_000..1_050_000).contains(&bytes), "{bytes}");
        assert_eq!(document(&words, 7, ""), document(&SeededWords::new(), 7, ""));
        assert_ne!(document(&words, 7, "")["text"], document(&words, 7, "-new")["text"]);
        assert_ne!(document(&words, 7, "")["text"], document(&words, 8, "")["text"]);
    }

    #[test]
    fn files_below_a_folder_are_summed() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(folder.path().join("a/b")).unwrap();
        std::fs::write(folder.path().join("a/b/c"), [0; 30]).unwrap();
        std::fs::write(folder.path().join("d"), [0; 12]).unwrap();
        assert_eq!(folder_bytes(folder.path()), 42);
        assert_eq!(folder_bytes(&folder.path().join("missing")), 0);
    }
}
