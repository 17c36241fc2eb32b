//! The same steps with some documents and with ten times as many, on clusters of their own: what
//! grows faster than the data, and what small requests feel meanwhile.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use cluster_tests::{SERVICE_KEY, SeededDice, TestClient, TestNode, binary};
use futures::{StreamExt, TryStreamExt, stream};
use reqwest::Method;
use serde_json::{Value, json};

use crate::bystander::{FeltLatency, SmallRequests};
use crate::product::Aerodb;
use crate::table::{ComparisonReport, ComparisonTable, thousands};
use crate::words::SeededWords;

/// Documents that are inserted at once, and batches on their way at the same time.
const BATCH: u64 = 1_000;
const BATCHES_MAX: usize = 6;
/// Attempts to send a batch, and the time between two.
const ATTEMPTS_MAX: u32 = 20;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Bytes of a document's text.
const TEXT_BYTES: usize = 440;
/// Queries of a step, and pages of another one, with so many documents each.
const QUERIES: u64 = 2_000;
const PAGES: u64 = 200;
const PAGE: u64 = 50;
/// Counts of a step.
const COUNTS: u64 = 20;
/// Bytes that a node may take beside its caches.
const MEMORY_BYTES_MAX: u64 = 512 << 20;
/// How many times longer a step may take, for each time that the data grows.
const RATIO_MAX: f64 = 1.2;
/// How long a node may take to start, to join, or to build an index.
const STEP_TIME_MAX: Duration = Duration::from_secs(3_600);

#[derive(Debug, clap::Args)]
pub(crate) struct GrowthArgs {
    /// Initial number of documents, of 500 bytes each
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(10_000..))]
    documents: u64,
    /// Factor by which the number of documents grows
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(2..=100))]
    times: u64,
    /// Bytes of each node's cache
    #[arg(long, default_value_t = 1 << 30)]
    cache: u64,
    /// The AeroDB binary [default: the one built beside this binary]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
}

/// A step, and what small requests felt during it.
type MeasuredStep = (&'static str, FeltLatency);

pub(crate) async fn run(args: &GrowthArgs, report: &mut ComparisonReport) -> Result<()> {
    report.version("AeroDB", env!("CARGO_PKG_VERSION"));
    report.settings(json!({
        "documents": args.documents, "times": args.times, "cache_bytes": args.cache, "nodes": 3,
    }));
    let few = GrowthRun::measure(args, args.documents).await?;
    let many = GrowthRun::measure(args, args.documents * args.times).await?;
    let title =
        format!("{} documents, and {} times as many", thousands(args.documents as f64), args.times);
    let columns = [" step", "seconds", "then", "ratio", "p99 of small requests, ms", "then"];
    let mut table = ComparisonTable::new(&title, &columns);
    for ((what, before), (_, after)) in few.steps.iter().zip(&many.steps) {
        let ratio = after.time.as_secs_f64() / before.time.as_secs_f64();
        table.row(vec![
            (*what).to_owned(),
            format!("{:.2}", before.time.as_secs_f64()),
            format!("{:.2}", after.time.as_secs_f64()),
            format!("{ratio:.2}"),
            format!("{:.1}", before.p99_ms),
            format!("{:.1}", after.p99_ms),
        ]);
        if ratio > RATIO_MAX * args.times as f64 {
            report.differ(format!("{what} takes {ratio:.1} times as long"));
        }
    }
    report.add(table);
    let mut table =
        ComparisonTable::new("Peak memory of a node, excluding its cache", &["MB", "then"]);
    let memory = [&few, &many].map(|run| run.memory_bytes.saturating_sub(args.cache));
    table.row(memory.iter().map(|bytes| thousands(*bytes as f64 / 1e6)).collect());
    report.add(table);
    if memory[1] > MEMORY_BYTES_MAX {
        report.differ(format!("a node uses {} bytes in addition to its cache", memory[1]));
    }
    Ok(())
}

/// All steps with one number of documents.
struct GrowthRun {
    steps: Vec<MeasuredStep>,
    /// The most that a node has had resident, in bytes.
    memory_bytes: u64,
}

impl GrowthRun {
    async fn measure(args: &GrowthArgs, documents: u64) -> Result<Self> {
        let limit = format!("--limit=cache_bytes_max={}", args.cache);
        let mut aerodb = Aerodb::start(args.binary.as_ref(), 3, &[&limit]).await?;
        let small = SmallRequests::prepare(&aerodb.cluster).await?;
        let clients: Vec<TestClient> =
            aerodb.cluster.ids().map(|id| aerodb.cluster.client(id)).collect();
        let client = &clients[0];
        client.post("/admin/collections", &json!({ "name": "data" })).await?.ok()?;
        let mut steps = Vec::new();
        let mut add = |what: &'static str, felt: FeltLatency| {
            let seconds = felt.time.as_secs_f64();
            eprintln!("{documents} documents: {what}: {seconds:.2} s, p99 {:.1} ms", felt.p99_ms);
            steps.push((what, felt));
        };

        let ((), quiet) = small
            .during(async {
                tokio::time::sleep(Duration::from_secs(10)).await;
                Ok(())
            })
            .await?;
        add("ten seconds without a load", quiet);
        add("import", small.during(import(&clients, documents)).await?.1);
        add("new index", small.during(build_index(&aerodb, client)).await?.1);
        add("2,000 queries by the index", small.during(query(client, documents)).await?.1);
        add("200 pages, one after the other", small.during(pages(client)).await?.1);
        add("20 counts of 1 % by the index", small.during(count(client, documents, true)).await?.1);
        add("20 counts of all", small.during(count(client, documents, false)).await?.1);
        add("20 sums of all, by the index", small.during(sums(client, documents)).await?.1);
        let follower = (aerodb.first_leader as u64 + 1) % 3 + 1;
        let restart = async {
            let node = aerodb.cluster.node(follower);
            node.kill()?;
            node.start()?;
            aerodb.cluster.wait_ready(STEP_TIME_MAX).await
        };
        // Its own small requests fail meanwhile.
        add("a node is killed and starts again", small.during(restart).await?.1);
        aerodb.cluster.add(4, &[&limit])?;
        let join = async {
            aerodb.cluster.node(4).start()?;
            aerodb.cluster.wait_until(STEP_TIME_MAX, "a fourth voter", || votes(client, 4)).await
        };
        add("a node joins", small.during(join).await?.1);

        let folder = tempfile::tempdir()?;
        let program = args.binary.clone().map_or_else(binary, Ok)?;
        let file = folder.path().join("backup.aero");
        let urls: Vec<String> = aerodb.cluster.nodes().iter().map(TestNode::url).collect();
        let backup = run_program(&program, &["backup", "create", "-"], &urls, Some(&file));
        add("backup", small.during(backup).await?.1);
        let restored = folder.path().join("restored");
        let (file, restored) = (file.display().to_string(), restored.display().to_string());
        let restore = ["backup", "restore", &file, "--data-dir", &restored];
        let restore = run_program(&program, &restore, &urls, None);
        add("restore", small.during(restore).await?.1);

        let peaks = aerodb.cluster.nodes().iter().map(TestNode::peak_bytes);
        let memory_bytes = peaks.collect::<Result<Vec<u64>>>()?.into_iter().max().unwrap_or(0);
        Ok(Self { steps, memory_bytes })
    }
}

/// Its text is a part of one long text: making each anew would take the processors from the nodes.
fn document(number: u64) -> Value {
    static TEXT: LazyLock<String> =
        LazyLock::new(|| SeededWords::new().text(&mut SeededDice(1), 4 << 20));
    let from = SeededDice(number).below((TEXT.len() - TEXT_BYTES) as u64) as usize;
    let text = &TEXT[from..from + TEXT_BYTES];
    json!({ "id": aerodb_load::id(number), "n": number, "kind": number % 97, "text": text })
}

async fn import(clients: &[TestClient], documents: u64) -> Result<()> {
    let batches = (0..documents).step_by(usize::try_from(BATCH)?).map(|from| {
        let client = clients[(from / BATCH) as usize % clients.len()].clone();
        async move {
            // On a thread of its own: making documents takes time, too.
            let sent = async move {
                let batch = (from..documents.min(from + BATCH)).map(document).collect();
                insert(&client, &format!("batch-{from}"), &batch).await
            };
            tokio::spawn(sent).await?
        }
    });
    stream::iter(batches).buffer_unordered(BATCHES_MAX).try_collect().await
}

/// Sends a batch as `aerodb import` does: again with its key while the cluster is too busy.
async fn insert(client: &TestClient, key: &str, batch: &Value) -> Result<()> {
    for _ in 0..ATTEMPTS_MAX {
        let request = client.request(Method::POST, "/api/data").header("idempotency-key", key);
        let answer = request.header("prefer", "return=minimal").json(batch).send().await?;
        if ![503, 504].contains(&answer.status.as_u16()) {
            return answer.ok().map(drop);
        }
        eprintln!("retrying {key}: {}", answer.body["code"]);
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    bail!("{key} failed after {ATTEMPTS_MAX} attempts")
}

async fn build_index(aerodb: &Aerodb, client: &TestClient) -> Result<()> {
    let index = json!({ "name": "n", "fields": ["n"] });
    client.post("/admin/collections/data/indexes", &index).await?.ok()?;
    let is_ready = || async {
        let index = client.get("/admin/collections/data/indexes/n").await?.ok()?.body;
        ensure!(index["state"] == "ready", "{index}");
        Ok(())
    };
    aerodb.cluster.wait_until(STEP_TIME_MAX, "an index that is ready", is_ready).await
}

async fn query(client: &TestClient, documents: u64) -> Result<()> {
    let mut dice = SeededDice(1);
    for _ in 0..QUERIES {
        let from = dice.below(documents - PAGE);
        let filter = json!({ "n": { "$gte": from, "$lt": from + PAGE } });
        let query = json!({ "filter": filter, "limit": PAGE });
        let found = client.post("/api/data/query", &query).await?.ok()?.body;
        let items = found["items"].as_array().map_or(0, Vec::len);
        ensure!(items as u64 == PAGE, "{items} documents from {from} on");
    }
    Ok(())
}

async fn pages(client: &TestClient) -> Result<()> {
    let mut query = json!({ "order": "n", "limit": PAGE });
    for _ in 1..PAGES {
        let page = client.post("/api/data/query", &query).await?.ok()?.body;
        query["cursor"] = page["next_cursor"].clone();
        ensure!(query["cursor"].is_string(), "the pages end early");
    }
    Ok(())
}

/// Counts all documents, or one in a hundred, which an index finds.
async fn count(client: &TestClient, documents: u64, by_index: bool) -> Result<()> {
    let part = if by_index { documents / 100 } else { documents };
    for number in 0..COUNTS {
        let from = if by_index { number * part } else { 0 };
        let filter = json!({ "n": { "$gte": from, "$lt": from + part } });
        let filter = if by_index { filter } else { json!({}) };
        let aggregates = json!({ "count": { "count": "*" } });
        let query = json!({ "filter": filter, "aggregates": aggregates });
        let found = client.post("/api/data/query", &query).await?.ok()?.body;
        ensure!(found["items"][0]["count"] == part, "{found}, not {part}");
    }
    Ok(())
}

/// Adds up a field of all documents: no statistic has the answer.
async fn sums(client: &TestClient, documents: u64) -> Result<()> {
    let (query, sum) =
        (json!({ "aggregates": { "sum": { "sum": "n" } } }), (0..documents).sum::<u64>());
    for _ in 0..COUNTS {
        let found = client.post("/api/data/query", &query).await?.ok()?.body;
        ensure!(found["items"][0]["sum"] == sum, "{found}, not {sum}");
    }
    Ok(())
}

/// Whether this node has a vote.
async fn votes(client: &TestClient, id: u64) -> Result<()> {
    let status = client.get("/cluster").await?.ok()?.body;
    let nodes = status["nodes"].as_array().into_iter().flatten();
    let role = nodes.filter(|node| node["id"] == id).map(|node| node["role"].clone()).next();
    ensure!(role.as_ref().is_some_and(|role| *role != "learner"), "{status}");
    Ok(())
}

/// Runs `aerodb` with these arguments; what it prints goes to `output`.
pub(crate) async fn run_program(
    program: &Path,
    args: &[&str],
    urls: &[String],
    output: Option<&Path>,
) -> Result<()> {
    let mut command = tokio::process::Command::new(program);
    command.args(args).env("AERODB_URL", urls.join(",")).env("AERODB_SERVICE_KEY", SERVICE_KEY);
    command.stdout(output.map(File::create).transpose()?.map_or_else(Stdio::null, Stdio::from));
    command.stdin(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true);
    // Not `output`, which would take standard output away from the file.
    let child = command.spawn().context("start aerodb")?;
    let done = tokio::time::timeout(STEP_TIME_MAX, child.wait_with_output()).await;
    let done = done.with_context(|| format!("aerodb {} timed out", args.join(" ")))?;
    let done = done.context("run aerodb")?;
    let said = String::from_utf8_lossy(&done.stderr);
    ensure!(done.status.success(), "aerodb {}: {said}", args.join(" "));
    Ok(())
}
