//! A burst of one caller's expensive writes does not keep other writes waiting.

use std::time::Duration;

use cluster_tests::{Cluster, Options};
use futures::future::join_all;
use serde_json::json;

const SOON: Duration = Duration::from_secs(30);
const BURST: usize = 4;

#[tokio::test(flavor = "multi_thread")]
async fn cheap_writes_pass_a_burst_of_expensive_ones() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    cluster.wait_leader(SOON).await.unwrap();
    let client = cluster.client(1);
    // Only the last branch accepts the value 1.
    let branches: Vec<_> = (1..=2_000).rev().map(|least| json!({ "minimum": least })).collect();
    let schema = json!({ "properties": { "values": { "items": { "anyOf": branches } } } });
    let collection = json!({ "name": "series", "schema": schema });
    client.post("/admin/collections", &collection).await.unwrap().ok().unwrap();
    let policy = json!({ "name": "all", "operation": "all", "roles": ["anon"], "using": {} });
    client.post("/admin/collections/series/policies", &policy).await.unwrap().ok().unwrap();

    // Each takes about 25 million work units, which a slow machine does within the deadline.
    let (anonymous, expensive) = (client.with_token(None), json!({ "values": vec![1; 3_000] }));
    let burst = join_all((0..BURST).map(|_| anonymous.post("/api/series", &expensive)));
    let mut passed = 0;
    let write_cheaply = async {
        loop {
            client.post("/api/series", &json!({})).await.unwrap().ok().unwrap();
            passed += 1;
        }
    };
    let responses = tokio::select! {
        responses = burst => responses,
        never = write_cheaply => never,
    };
    let statuses: Vec<_> = responses.into_iter().map(|it| it.unwrap().status.as_u16()).collect();
    assert!(statuses.contains(&201), "{statuses:?}");
    // On a busy machine, a write that began before its deadline can end after it.
    assert!(statuses.iter().all(|status| [201, 429, 504].contains(status)), "{statuses:?}");
    // If the leader validated while deciding, about one cheap write would pass each expensive one.
    assert!(passed >= 5 * BURST, "only {passed} cheap writes passed");
}
