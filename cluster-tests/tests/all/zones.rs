//! A cluster across zones: leadership returns to the preferred zone without a failed request.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::ensure;
use cluster_tests::users::UserLoad;
use cluster_tests::workload::{BackgroundLoad, Options as Work};
use cluster_tests::{Cluster, LinkTreatment, NodeId, Options, TestRequest, figure, median};
use reqwest::Method;
use serde_json::{Value, json};

const DEADLINE: Duration = Duration::from_secs(90);
/// The round-trip times between nodes, in milliseconds. Node 1 is in the preferred zone.
const ROUND_TRIPS_MS: [(NodeId, NodeId, u64); 3] = [(1, 2, 40), (1, 3, 80), (2, 3, 40)];

fn delay_links(cluster: &Cluster) {
    let links = ROUND_TRIPS_MS.into_iter().flat_map(|(a, b, ms)| {
        let link = LinkTreatment { delay: Duration::from_millis(ms / 2), ..Default::default() };
        [((a, b), link), ((b, a), link)]
    });
    cluster.network().replace_faults(BTreeMap::new(), links.collect());
}

async fn measure_ms(request: impl Fn() -> TestRequest) -> f64 {
    let mut times = Vec::new();
    for _ in 0..9 {
        let started = Instant::now();
        request().send().await.unwrap().ok().unwrap();
        times.push(started.elapsed());
    }
    median(&times).as_micros() as f64 / 1e3
}

async fn measure_latencies(cluster: &Cluster, id: NodeId) -> Value {
    let (client, path, document) = (cluster.client(id), "/api/zones/a", || json!({"node": id}));
    let write = measure_ms(|| client.request(Method::POST, "/api/zones").json(&document())).await;
    let revision = client.put(path, &document()).await.unwrap().revision().unwrap();
    let read = || client.request(Method::GET, path);
    let session =
        || read().query(&[("consistency", "session")]).header("Aerodb-Min-Revision", revision);
    json!({"node": id, "write": write, "linearizable": measure_ms(read).await, "session": measure_ms(session).await})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_returns_to_the_preferred_zone() {
    let options = Options { args: vec!["--leader-leases".to_owned()], ..Options::default() };
    let cluster = Cluster::start(3, options).await.unwrap();
    let users = cluster.install_user_app(6).await.unwrap();
    for (id, zone) in [(3, "--zone=c"), (2, "--zone=b"), (1, "--zone=a")] {
        cluster.node(id).add_args(&[zone, "--leader-zone=a"]);
        cluster.node(id).kill().unwrap();
        let has_other_leader = || async {
            ensure!(cluster.leader().await.is_some_and(|leader| leader.id != id));
            Ok(())
        };
        cluster.wait_until(DEADLINE, "a leader in another zone", has_other_leader).await.unwrap();
        cluster.node(id).start().unwrap();
        cluster.wait_ready(DEADLINE).await.unwrap();
    }
    delay_links(&cluster);
    let load = BackgroundLoad::start(&cluster, Work::default()).await.unwrap();
    let users = UserLoad::start(&cluster, users);
    assert_ne!(cluster.wait_leader(DEADLINE).await.unwrap().id, 1, "it must first stay healthy");
    let has_returned = || async {
        ensure!(cluster.leader().await.is_some_and(|leader| leader.id == 1));
        Ok(())
    };
    cluster.wait_until(DEADLINE, "a leader in the preferred zone", has_returned).await.unwrap();
    let leader = cluster.wait_leader(DEADLINE).await.unwrap();
    load.wait_progress(50, DEADLINE).await.unwrap();
    users.finish(|_| false).await.unwrap();
    let report = load.stop().await;
    assert!(report.failures.is_empty() && report.unresolved.is_empty(), "{:#?}", report.failures);

    let client = cluster.client(1);
    client.post("/admin/collections", &json!({"name": "zones"})).await.unwrap().ok().unwrap();
    for id in cluster.ids() {
        figure("zone_latency_ms", measure_latencies(&cluster, id).await);
    }
    assert_eq!(cluster.wait_leader(DEADLINE).await.unwrap(), leader, "leadership stays there");
    let status = cluster.status(2).await.unwrap();
    let zones = status["nodes"].as_array().unwrap().iter();
    let zones: Value = zones.map(|node| json!([node["zone"], node["preferred_leader"]])).collect();
    assert_eq!(zones, json!([["a", true], ["b", false], ["c", false]]));
    cluster.heal();
    report.verify(&cluster, DEADLINE).await;
}
