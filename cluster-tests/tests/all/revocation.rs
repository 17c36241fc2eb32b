//! Rights are taken away while users write and the leader is killed: no request that starts after
//! the acknowledgement passes by the former rights.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use cluster_tests::{Cluster, Options, TestAnswer, TestClient, figure, rounds};
use reqwest::Method;
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(5);
/// Reads that may be old go by former rights for so long at most.
const OLD_MAX: Duration = Duration::from_secs(5);
const NOTES: usize = 16;

/// Where the rights are in their circle: open, being closed, closed, being opened.
const OPEN: usize = 0;
const CLOSED: usize = 2;
const PHASES: usize = 4;

#[derive(Default)]
struct RevocationCounters {
    /// Counts phases.
    phase: AtomicUsize,
    /// Rights have been closed for longer than [`OLD_MAX`].
    is_long_closed: AtomicBool,
    stopped: AtomicBool,
    admitted: AtomicUsize,
    refused: AtomicUsize,
    /// No answer, or none that says whether the caller may.
    unknown: AtomicUsize,
}

impl RevocationCounters {
    fn next_phase(&self) {
        self.phase.fetch_add(1, Ordering::SeqCst);
    }
}

/// Whether the caller was let in, if the answer says so.
fn is_admitted(answer: &TestAnswer) -> Option<bool> {
    match answer.status.as_u16() {
        200 | 201 => Some(answer.body["items"].as_array().is_none_or(|items| !items.is_empty())),
        401 | 403 | 404 => Some(false),
        429 | 500.. => None,
        _ => panic!("{answer}"),
    }
}

/// Reads and writes notes of the team at one node after the other.
async fn member(
    nodes: Vec<TestClient>,
    token: String,
    seen: Arc<RevocationCounters>,
    number: usize,
) {
    let nodes: Vec<TestClient> = nodes.iter().map(|node| node.with_token(Some(&token))).collect();
    for turn in number.. {
        if seen.stopped.load(Ordering::SeqCst) {
            return;
        }
        let (node, note) = (&nodes[turn % nodes.len()], format!("n{}", turn % NOTES));
        let change = json!({ "by": number, "turn": turn });
        let operation =
            json!({ "op": "patch", "collection": "notes", "id": note, "patch": change });
        let ask = |method, path: &str| node.request(method, path).timeout(TIMEOUT);
        let (before, is_long_closed) =
            (seen.phase.load(Ordering::SeqCst), seen.is_long_closed.load(Ordering::SeqCst));
        let mut may_be_old = false;
        let request = match turn / nodes.len() % 8 {
            0 => ask(Method::GET, &format!("/api/notes/{note}")),
            1 => ask(Method::GET, "/api/notes?limit=3"),
            2 => {
                may_be_old = true;
                ask(Method::GET, "/api/notes?limit=3&consistency=stale")
            }
            3 => ask(Method::POST, "/api/notes").json(&json!({ "team": "red", "by": number })),
            4 => ask(Method::POST, "/transactions").json(&json!({ "operations": [operation] })),
            _ => ask(Method::PATCH, &format!("/api/notes/{note}")).json(&change),
        };
        let answer = request.send().await;
        let after = seen.phase.load(Ordering::SeqCst);
        let Some(is_admitted) = answer.as_ref().ok().and_then(is_admitted) else {
            seen.unknown.fetch_add(1, Ordering::Relaxed);
            continue;
        };
        let place = || format!("turn {turn} of {number} in phase {before}: {answer:?}");
        if before == after && before % PHASES == CLOSED && (!may_be_old || is_long_closed) {
            assert!(!is_admitted, "after the acknowledgement: {}", place());
            seen.refused.fetch_add(1, Ordering::Relaxed);
        }
        if before == after && before % PHASES == OPEN && !may_be_old {
            assert!(is_admitted, "{}", place());
            seen.admitted.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Numbers the idempotency keys of [`done`].
static KEYS: AtomicUsize = AtomicUsize::new(0);

/// Asks until it is done, once; its revision.
async fn done(cluster: &Cluster, method: Method, path: &str, body: &Value) -> u64 {
    let nodes: Vec<TestClient> = cluster.ids().map(|id| cluster.client(id)).collect();
    let (key, mut turn) = (format!("change {}", KEYS.fetch_add(1, Ordering::Relaxed)), 0);
    let ask = || {
        turn += 1;
        let request = nodes[turn % nodes.len()].request(method.clone(), path).timeout(TIMEOUT);
        let request = request.header("idempotency-key", &key);
        let request = if body.is_null() { request } else { request.json(body) };
        async { Ok(request.send().await?.ok()?.revision()) }
    };
    cluster.wait_until(SOON, path, ask).await.unwrap().unwrap()
}

/// Closes the rights of all members in one of two ways, or opens them again.
async fn set_rights(cluster: &Cluster, by_policy: bool, open: bool) -> u64 {
    if by_policy {
        return done(
            cluster,
            Method::PATCH,
            "/admin/collections/notes/policies/team",
            &json!({ "enabled": open }),
        )
        .await;
    }
    let change = json!({ "team": if open { "red" } else { "none" } });
    done(cluster, Method::PATCH, "/api/members?filter=%7B%7D", &change).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoked_rights_end_with_the_acknowledgement() {
    let (rounds, clients, closed_for) = (rounds(2, 12), rounds(6, 64), rounds(0, 7));
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    for name in ["notes", "members"] {
        done(&cluster, Method::POST, "/admin/collections", &json!({ "name": name })).await;
    }
    let index = json!({ "name": "user", "fields": ["user"] });
    done(&cluster, Method::POST, "/admin/collections/members/indexes", &index).await;
    let teams =
        json!({ "$in": { "$from": "members", "field": "team", "where": { "user": "$auth.uid" } } });
    let policy = json!({ "operation": "all", "using": { "team": teams } });
    done(&cluster, Method::PUT, "/admin/collections/notes/policies/team", &policy).await;
    for note in 0..NOTES {
        done(&cluster, Method::PUT, &format!("/api/notes/n{note}"), &json!({ "team": "red" }))
            .await;
    }
    let nodes: Vec<TestClient> = cluster.ids().map(|id| cluster.client(id)).collect();
    let mut tokens = Vec::new();
    for user in 0..4 {
        let new = json!({ "email": format!("u{user}@x.example"), "password": "correct horse" });
        // An attempt whose answer was lost may have made the account.
        let sign_up = || async {
            match nodes[0].post("/auth/v1/signup", &new).await?.expect_status(200) {
                Ok(session) => Ok(session),
                Err(_) => nodes[0]
                    .post("/auth/v1/token?grant_type=password", &new)
                    .await?
                    .expect_status(200),
            }
        };
        let session = cluster.wait_until(SOON, "a session", sign_up).await.unwrap().body;
        let member = json!({ "user": session["user"]["id"], "team": "red" });
        done(&cluster, Method::PUT, &format!("/api/members/{user}"), &member).await;
        tokens.push(session["access_token"].as_str().unwrap().to_owned());
    }

    let seen = Arc::new(RevocationCounters::default());
    let start = |number: usize| {
        tokio::spawn(member(
            nodes.clone(),
            tokens[number % tokens.len()].clone(),
            seen.clone(),
            number,
        ))
    };
    let members: Vec<_> = (0..clients).map(start).collect();
    let reach = |count: fn(&RevocationCounters) -> &AtomicUsize, more: usize| {
        let (seen, enough) = (seen.clone(), count(&seen).load(Ordering::Relaxed) + more);
        let look = move || {
            let now = count(&seen).load(Ordering::Relaxed);
            async move {
                anyhow::ensure!(now >= enough, "{now}, not {enough}");
                Ok(())
            }
        };
        cluster.wait_until(SOON, "requests in this phase", look)
    };
    let mut closed = Vec::new();
    for round in 0..rounds {
        reach(|seen| &seen.admitted, 5 * clients).await.unwrap();
        let leader = cluster.wait_leader(SOON).await.unwrap();
        seen.next_phase();
        // The leader dies while it decides, or as soon as it has answered.
        let dies_first = round % 4 > 1;
        if dies_first {
            cluster.node(leader.id).kill().unwrap();
        }
        let from = set_rights(&cluster, round % 2 == 0, false).await;
        seen.next_phase();
        let acknowledged = Instant::now();
        if !dies_first {
            cluster.node(leader.id).kill().unwrap();
        }
        reach(|seen| &seen.refused, 5 * clients).await.unwrap();
        cluster.node(leader.id).start().unwrap();
        cluster.wait_ready(SOON).await.unwrap();
        if closed_for > 0 {
            tokio::time::sleep(OLD_MAX.saturating_sub(acknowledged.elapsed())).await;
            seen.is_long_closed.store(true, Ordering::SeqCst);
            reach(|seen| &seen.refused, 20 * clients).await.unwrap();
            seen.is_long_closed.store(false, Ordering::SeqCst);
        }
        let to = done(&cluster, Method::GET, "/api/notes?limit=1", &Value::Null).await;
        seen.next_phase();
        set_rights(&cluster, round % 2 == 0, true).await;
        seen.next_phase();
        closed.push(from..=to);
    }
    reach(|seen| &seen.admitted, clients).await.unwrap();
    seen.stopped.store(true, Ordering::SeqCst);
    for member in members {
        member.await.unwrap();
    }

    // Nothing was written meanwhile, also by requests that got no answer.
    let (mut since, mut written) = (0, 0);
    loop {
        let path = format!("/api/notes/_changes?images=none&limit=1000&since={since}");
        let page = nodes[0].get(&path).await.unwrap().ok().unwrap().body;
        let lines: Vec<Value> = match &page {
            Value::String(text) => {
                text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
            }
            bookmark => vec![bookmark.clone()],
        };
        for change in lines.iter().filter(|line| line["type"] != "bookmark") {
            let revision = change["revision"].as_u64().unwrap();
            assert!(
                !closed.iter().any(|closed| closed.contains(&revision)),
                "{change} within {closed:?}"
            );
            written += 1;
        }
        let bookmark = lines.last().unwrap();
        since = bookmark["revision"].as_u64().unwrap();
        if bookmark["more"] != true {
            break;
        }
    }
    let count = |count: &AtomicUsize| count.load(Ordering::Relaxed);
    figure(
        "revocation",
        json!({
            "rounds": rounds, "clients": clients, "admitted": count(&seen.admitted), "refused": count(&seen.refused),
            "unknown": count(&seen.unknown), "written": written,
        }),
    );
}
