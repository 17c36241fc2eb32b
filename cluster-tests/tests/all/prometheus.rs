//! A real Prometheus with the shipped configuration: the Grafana dashboard's queries return data,
//! and the nodes' own metric history agrees with it.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::{ChildGuard, Cluster, Options, PortLease, TestClient, figure, skip_test};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::time::{MissedTickBehavior, interval, sleep};

const SOON: Duration = Duration::from_secs(30);
/// How long requests come evenly.
const LOAD: Duration = Duration::from_secs(35);
/// Seconds between two samples that the nodes keep.
const SAMPLE_S: i64 = 10;
/// By how much figures may differ.
const DIFFERENCE_MAX: f64 = 0.02;

fn read_shipped_file(name: &str) -> String {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/monitoring");
    std::fs::read_to_string(directory.join(name)).unwrap()
}

/// Scrapes the nodes of `cluster`; `None` where there is no Prometheus (Debian: `prometheus`).
fn start_prometheus(cluster: &Cluster, addr: &str) -> Option<ChildGuard> {
    let targets: Vec<_> =
        cluster.nodes().iter().map(|node| node.url().replace("http://", "")).collect();
    let targets = json!(targets).to_string();
    let mut config = read_shipped_file("prometheus.yml");
    for (shipped, replacement) in [
        (r#"["127.0.0.1:7401", "127.0.0.1:7402", "127.0.0.1:7403"]"#, targets.as_str()),
        ("scrape_interval: 15s", "scrape_interval: 2s"),
    ] {
        assert!(config.contains(shipped), "prometheus.yml lacks {shipped}");
        config = config.replace(shipped, replacement);
    }
    let file = cluster.folder().join("prometheus.yml");
    let data = cluster.folder().join("prometheus");
    std::fs::write(&file, config).unwrap();
    std::fs::write(cluster.folder().join("alerts.yml"), read_shipped_file("alerts.yml")).unwrap();
    let started = Command::new("prometheus")
        .arg(format!("--config.file={}", file.display()))
        .arg(format!("--storage.tsdb.path={}", data.display()))
        .arg(format!("--web.listen-address={addr}"))
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    match started {
        Ok(child) => Some(ChildGuard(child)),
        Err(error) => {
            skip_test(&format!("cannot run prometheus (Debian package: prometheus): {error}"));
            None
        }
    }
}

/// What Prometheus says to `query` at `time`, seconds since the epoch.
async fn ask_prometheus(prometheus: &TestClient, query: &str, time: i64) -> Result<f64> {
    let request = prometheus.request(Method::GET, "/api/v1/query");
    let answer = request.query(&[("query", query), ("time", &time.to_string())]).send().await?;
    let value = &answer.ok()?.body["data"]["result"][0]["value"][1];
    ensure!(value.is_string(), "no answer to {query}");
    Ok(value.as_str().unwrap_or_default().parse()?)
}

/// Requires a number from each of a panel's targets, or of the dashboard's annotations.
async fn check_grafana_queries(prometheus: &TestClient, queries: &Value) -> Result<()> {
    let queries = queries.as_array().context("expected a list of queries")?;
    ensure!(!queries.is_empty(), "the list of queries is empty");
    for query in queries {
        let query = query["expr"].as_str().context("a query has no expression")?;
        let query = query.replace("$job", "aerodb").replace("$__rate_interval", "1m");
        let value = ask_prometheus(prometheus, &query, jiff::Timestamp::now().as_second()).await?;
        // The quantile of a histogram without observations is NaN.
        ensure!(value.is_finite(), "{query} returned {value}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_grafana_panel_has_data() -> Result<()> {
    let cluster = Cluster::start(3, Options { postgres: true, ..Options::unproxied() }).await?;
    let port = PortLease::take()?;
    let Some(_prometheus) = start_prometheus(&cluster, &port.addr()) else { return Ok(()) };
    let prometheus = TestClient::new(format!("http://{}", port.addr()), None)?;
    let dashboard: Value = serde_json::from_str(&read_shipped_file("grafana-dashboard.json"))?;
    let panels = dashboard["panels"].as_array().context("the dashboard has no panels")?;
    ensure!(panels.iter().all(|panel| panel["collapsed"] != true), "a row hides its panels");
    let login = cluster.create_login("app", "service").await?;
    let connection = login.connect(cluster.node(1)).await?;
    connection.batch_execute("create table visits (id serial primary key, page text)").await?;

    // Rates need activity between two scrapes, so every attempt adds some.
    let has_data = || async {
        connection.batch_execute("insert into visits (page) values ('home')").await?;
        ensure!(connection.batch_execute("select 1 / 0").await.is_err());
        for id in cluster.ids() {
            cluster.client(id).get("/rest/v1/visits?limit=1").await?.ok()?;
        }
        let now = jiff::Timestamp::now().as_second();
        let scraped = ask_prometheus(&prometheus, "sum(up)", now).await?;
        ensure!(scraped >= 3.0, "Prometheus has scraped {scraped} of 3 nodes");
        for panel in panels.iter().filter(|panel| panel["type"] != "row") {
            check_grafana_queries(&prometheus, &panel["targets"]).await?;
        }
        Ok(())
    };
    cluster.wait_until(SOON, "data in every panel", has_data).await?;

    let follower = cluster.wait_leader(SOON).await?.id % 3 + 1;
    cluster.promote(follower, SOON).await?;
    let is_marked = || check_grafana_queries(&prometheus, &dashboard["annotations"]["list"]);
    cluster.wait_until(SOON, "an annotation of the leader change", is_marked).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn past_metrics_agree_with_prometheus() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let port = PortLease::take().unwrap();
    let Some(_prometheus) = start_prometheus(&cluster, &port.addr()) else { return };
    let prometheus = TestClient::new(format!("http://{}", port.addr()), None).unwrap();
    let is_up = || async { prometheus.get("/-/ready").await?.ok() };
    cluster.wait_until(SOON, "Prometheus", is_up).await.unwrap();
    let client = cluster.client(1);
    client.post("/admin/collections", &json!({"name": "notes"})).await.unwrap().ok().unwrap();
    client.put("/api/notes/a", &json!({})).await.unwrap().ok().unwrap();
    for id in cluster.ids() {
        cluster.client(id).get("/api/notes/a").await.unwrap().ok().unwrap();
    }
    let labels = r#"{route="/api/{collection}/{id}",method="GET"}"#;
    let seconds = "aerodb_http_request_duration_seconds";
    let (count, buckets) = (format!("{seconds}_count"), format!("{seconds}_bucket"));
    // Prometheus is ready several seconds before its first scrape, and would miss the requests
    // that are sent in between.
    let scraped_nodes = format!("count(sum by (instance) ({count}{labels}) > 0)");
    let has_scraped_all = || async {
        let now = jiff::Timestamp::now().as_second();
        let scraped = ask_prometheus(&prometheus, &scraped_nodes, now).await?;
        ensure!(scraped >= 3.0, "Prometheus has scraped {scraped} of 3 nodes");
        Ok(())
    };
    cluster.wait_until(SOON, "a scrape of every node", has_scraped_all).await.unwrap();
    let begin = next_sample().await;

    let load = cluster.ids().map(|id| {
        let client = cluster.client(id);
        tokio::spawn(async move {
            let mut ticks = interval(Duration::from_millis(20));
            ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
            loop {
                ticks.tick().await;
                client.get("/api/notes/a").await.unwrap().ok().unwrap();
            }
        })
    });
    let load: Vec<_> = load.collect();
    sleep(LOAD).await;
    load.iter().for_each(tokio::task::JoinHandle::abort);

    let end = next_sample().await;
    // The last samples may still be on their way.
    sleep(Duration::from_secs(2)).await;

    let time = |seconds: i64| jiff::Timestamp::from_second(seconds).unwrap().to_string();
    let ask = async |metric: &str, function: &str, from: i64, to: i64| -> Result<f64> {
        let question = json!({
            "metric": metric, "function": function, "step_seconds": to - from, "from": time(from), "to": time(to),
            "labels": {"route": "/api/{collection}/{id}", "method": "GET"},
        });
        let answer: Value = client.post("/admin/metrics/query", &question).await?.ok()?.body;
        let value = answer["series"][0]["values"][0].as_f64();
        value.ok_or_else(|| anyhow::anyhow!("no answer to {question}: {answer}"))
    };
    // The rate while requests come; the quantile of all of them, so that both sides see the same.
    for (what, metric, function, from, to) in [
        ("rate", &*count, "rate", begin + SAMPLE_S, begin + 3 * SAMPLE_S),
        ("p99", seconds, "quantile", begin, end),
    ] {
        let range = to - from;
        let query = match what {
            "rate" => format!("sum(rate({count}{labels}[{range}s]))"),
            // Unlike `rate`, the difference includes requests before the range's first scrape.
            _ => {
                let increase = format!("{buckets}{labels} - {buckets}{labels} offset {range}s");
                format!("histogram_quantile(0.99, sum by (le) ({increase}))")
            }
        };
        let theirs = ask_prometheus(&prometheus, &query, to).await.unwrap();
        let ours = ask(metric, function, from, to).await.unwrap();
        figure("past metrics", json!({"what": what, "prometheus": theirs, "aerodb": ours}));
        let difference = (ours / theirs - 1.0).abs();
        assert!(difference <= DIFFERENCE_MAX, "{what}: {ours}, and {theirs} in Prometheus");
    }
}

/// Waits until the nodes have taken their next sample, and returns when that was.
async fn next_sample() -> i64 {
    let now = jiff::Timestamp::now().as_second();
    let next = (now / SAMPLE_S + 1) * SAMPLE_S;
    // A moment later, as the nodes take some time for it.
    sleep(Duration::from_millis(500) + Duration::from_secs((next - now) as u64)).await;
    next
}
