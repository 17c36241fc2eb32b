//! Users stay signed in while leaders die: clients delete their session after a 4xx on refresh.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use cluster_tests::{Cluster, Options, TestClient, figure, rounds};
use serde_json::json;
use tokio::sync::Mutex;

const REFRESH: &str = "/auth/v1/token?grant_type=refresh_token";
const TABS: usize = 2;
/// How long a client waits for an answer, and before it tries again.
const TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(200);

/// State shared by all tabs.
#[derive(Default)]
struct RefreshCounters {
    stopped: AtomicBool,
    refreshed: AtomicUsize,
    failed: AtomicUsize,
}

/// A tab refreshes the session that it shares with others, at one node after the other. It ends
/// with the refusal that would sign the user out.
async fn tab(
    nodes: Vec<TestClient>,
    token: Arc<Mutex<String>>,
    seen: Arc<RefreshCounters>,
    first: usize,
) -> Result<(), String> {
    for node in nodes.iter().cycle().skip(first) {
        if seen.stopped.load(Ordering::Relaxed) {
            break;
        }
        let body = json!({ "refresh_token": *token.lock().await });
        let asking =
            node.request(reqwest::Method::POST, REFRESH).json(&body).timeout(TIMEOUT).send();
        match asking.await {
            Ok(answer) if answer.status.is_success() => {
                let next = answer.body["refresh_token"].as_str().unwrap_or_default();
                next.clone_into(&mut *token.lock().await);
                seen.refreshed.fetch_add(1, Ordering::Relaxed);
            }
            Ok(answer) if answer.status.is_client_error() => return Err(answer.to_string()),
            _ => {
                seen.failed.fetch_add(1, Ordering::Relaxed);
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_sessions_survive_killed_leaders() {
    let (kills, users) = (rounds(2, 10), rounds(20, 500));
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let nodes: Vec<TestClient> = cluster.ids().map(|id| cluster.client(id)).collect();
    let seen = Arc::new(RefreshCounters::default());
    let mut tabs = Vec::new();
    for user in 0..users {
        let new = json!({ "email": format!("u{user}@x.example"), "password": "correct horse" });
        // A cluster may need a moment until all nodes are known to run this version.
        let sign_up =
            || async { cluster.client(1).post("/auth/v1/signup", &new).await?.expect_status(200) };
        let session =
            cluster.wait_until(Duration::from_secs(20), "a session", sign_up).await.unwrap();
        let token =
            Arc::new(Mutex::new(session.body["refresh_token"].as_str().unwrap().to_owned()));
        tabs.extend(
            (0..TABS)
                .map(|at| tokio::spawn(tab(nodes.clone(), token.clone(), seen.clone(), user + at))),
        );
    }
    for _ in 0..kills {
        let leader = cluster.wait_leader(Duration::from_secs(10)).await.unwrap();
        cluster.node(leader.id).kill().unwrap();
        cluster.wait_leader_after(leader.term, Duration::from_secs(10)).await.unwrap();
        cluster.node(leader.id).start().unwrap();
        cluster.wait_ready(Duration::from_secs(30)).await.unwrap();
        let before = seen.refreshed.load(Ordering::Relaxed);
        let goes_on = || async {
            let more = seen.refreshed.load(Ordering::Relaxed) - before;
            anyhow::ensure!(more > users, "{more} refreshes");
            Ok(())
        };
        cluster.wait_until(Duration::from_secs(30), "refreshes go on", goes_on).await.unwrap();
    }
    seen.stopped.store(true, Ordering::Relaxed);
    for tab in tabs {
        tab.await.unwrap().expect("nobody is signed out");
    }
    let (refreshed, failed) =
        (seen.refreshed.load(Ordering::Relaxed), seen.failed.load(Ordering::Relaxed));
    figure(
        "refreshes",
        json!({ "users": users, "kills": kills, "refreshed": refreshed, "failed": failed }),
    );
    assert!(failed > 0, "some were under way when a leader died");
}
