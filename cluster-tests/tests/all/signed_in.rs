//! A node serves signed-in users from its start to its shutdown, unless it is cut off.

use std::time::Duration;

use anyhow::ensure;
use cluster_tests::users::{AppUser, UserAction, UserFailureKind, send_user_request};
use cluster_tests::{Cluster, Options, TestClient};
use reqwest::Method;
use serde_json::json;

const SOON: Duration = Duration::from_secs(30);
/// Reads no data, so only authentication can refuse it.
const FUNCTION: &str = "/functions/v1/relay/version";

/// Returns how a starting node fails the first request that it takes, if it does.
async fn call_when_started(user: &AppUser, node: &TestClient) -> Option<String> {
    loop {
        match send_user_request(user.authorize(node).request(Method::GET, FUNCTION)).await {
            Err(failure) if failure.kind == UserFailureKind::NodeAway => {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            outcome => return outcome.err().map(|failure| failure.detail),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_node_serves_users_at_once_but_no_revoked_session() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let users = cluster.install_user_app(2).await.unwrap();
    cluster.wait_converged(SOON).await.unwrap();
    cluster.node(3).terminate(SOON).await.unwrap();
    let leaving = users[1].authorize(&cluster.client(1));
    leaving.post("/auth/v1/logout", &json!({})).await.unwrap().ok().unwrap();
    cluster.node(3).start().unwrap();

    let node = cluster.client(3);
    let calls = futures::future::join(
        call_when_started(&users[0], &node),
        call_when_started(&users[1], &node),
    );
    let (valid, revoked) = tokio::time::timeout(SOON, calls).await.unwrap();
    assert_eq!(valid, None);
    assert!(revoked.as_ref().is_some_and(|detail| detail.starts_with("401")), "{revoked:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_node_runs_the_functions_of_its_last_requests() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let users = cluster.install_user_app(1).await.unwrap();
    let client = users[0].authorize(&cluster.client(1));
    let calls = async {
        while client.get(FUNCTION).await?.ok()?.header("connection") != Some("close") {
            // The shutdown should begin between two requests.
            tokio::time::sleep(Duration::from_millis(30)).await;
        }
        anyhow::Ok(())
    };
    let (called, stopped) = tokio::join!(calls, cluster.node(1).terminate(SOON));
    called.unwrap();
    assert!(stopped.unwrap().success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn uploads_use_a_restarted_node_when_the_next_one_stops() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let mut users = cluster.install_user_app(1).await.unwrap();
    cluster.promote(1, SOON).await.unwrap();
    for id in [2, 3, 2] {
        cluster.wait_ready(SOON).await.unwrap();
        cluster.node(id).terminate(SOON).await.unwrap();
        users[0].perform(UserAction::Upload, &cluster.client(1)).await.unwrap();
        cluster.node(id).start().unwrap();
    }
}

/// The nodes are a leader, a leader that has just stepped down, and a follower.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_are_cut_off_refuse_users_in_every_service() {
    let cluster = Cluster::start(3, Options::default()).await.unwrap();
    let mut users = cluster.install_user_app(3).await.unwrap();
    for (id, user) in cluster.ids().zip(&mut users) {
        user.perform(UserAction::Receive, &cluster.client(id)).await.unwrap();
    }
    let next = cluster.wait_leader(SOON).await.unwrap().id % 3 + 1;
    cluster.promote(next, SOON).await.unwrap();
    cluster.ids().for_each(|id| cluster.partition(id));
    let checks = cluster.ids().zip(&mut users).map(|(id, user)| check_refusals(&cluster, id, user));
    futures::future::join_all(checks).await;

    cluster.heal();
    cluster.wait_ready(SOON).await.unwrap();
    for (id, user) in cluster.ids().zip(&mut users) {
        for action in UserAction::ALL {
            user.perform(action, &cluster.client(id)).await.unwrap();
        }
    }
}

async fn check_refusals(cluster: &Cluster, id: u64, user: &mut AppUser) {
    let node = cluster.client(id);
    let stale_read = "/api/counters?consistency=stale";
    let client = user.authorize(&node);
    let is_refused = || async {
        let response = client.get(stale_read).await?;
        ensure!(response.code() == Some("too_stale"), "node {id}: {response}");
        Ok(())
    };
    // The limit is five seconds.
    cluster.wait_until(Duration::from_secs(8), "a refusal", is_refused).await.unwrap();
    node.get(stale_read).await.unwrap().ok().expect("the service key is exempt");
    let subscription_ends = async {
        while user.perform(UserAction::Receive, &node).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(SOON, subscription_ends).await.unwrap();
    for action in UserAction::ALL {
        let outcome = user.perform(action, &node).await;
        let is_refused = outcome.as_ref().is_err_and(|failure| failure.detail.starts_with("503"));
        assert!(is_refused, "{action:?} on node {id}: {outcome:?}");
    }
}
