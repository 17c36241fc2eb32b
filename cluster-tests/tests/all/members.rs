//! Nodes join, are replaced and removed while clients write.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::ensure;
use cluster_tests::workload::{BackgroundLoad, Options as Work};
use cluster_tests::{
    CERTIFICATES, Cluster, ClusterTestLeader, Exposition, NodeId, Options, SERVICE_KEY, SeededDice,
    binary, make_certificates, rounds, wait_until,
};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const SOON: Duration = Duration::from_secs(20);
const LATER: Duration = Duration::from_secs(90);

/// Requests fail while a node is away or a leader is elected; never for another reason.
const FAILURES: [&str; 9] = [
    "connect",
    "broken",
    "starting",
    "no_leader",
    "quorum_lost",
    "deadline_exceeded",
    "outcome_unknown",
    "shutting_down",
    "fenced",
];

/// The members that vote, and those that do not, as the leader says.
async fn members(cluster: &Cluster) -> anyhow::Result<(BTreeSet<u64>, BTreeSet<u64>)> {
    let leader = cluster.leader().await.ok_or_else(|| anyhow::anyhow!("nobody leads"))?;
    let status = cluster.status(leader.id).await?;
    let with = |learners: bool| {
        let nodes = status["nodes"].as_array().into_iter().flatten();
        let nodes = nodes.filter(|node| (node["role"] == "learner") == learners);
        nodes.filter_map(|node| node["id"].as_u64()).collect()
    };
    Ok((with(false), with(true)))
}

async fn wait_voters(cluster: &Cluster, wanted: &[NodeId]) {
    let wanted: BTreeSet<u64> = wanted.iter().copied().collect();
    let seen = || async {
        let (voters, learners) = members(cluster).await?;
        ensure!(
            voters == wanted && learners.is_empty(),
            "voters {voters:?}, learners {learners:?}, not {wanted:?}"
        );
        Ok(())
    };
    wait_until(LATER, "the members to be those that are wanted", seen).await.unwrap();
}

/// Asks `at` to remove a node, until the cluster has taken the request.
async fn remove(cluster: &Cluster, at: NodeId, id: NodeId) {
    let asked = || async {
        let answer = cluster.client(at).delete(&format!("/cluster/nodes/{id}")).await?;
        ensure!(answer.status.is_success(), "{answer}");
        Ok(())
    };
    wait_until(LATER, "a node to be removed", asked).await.unwrap();
}

/// The leader of a later term than `term`. Nodes may end meanwhile, because they are removed.
async fn leader_after(cluster: &Cluster, term: u64) -> ClusterTestLeader {
    let known = || async {
        let leader = cluster.leader().await.filter(|leader| leader.term > term);
        leader.ok_or_else(|| anyhow::anyhow!("nobody leads after term {term}"))
    };
    wait_until(SOON, "a leader", known).await.unwrap()
}

/// Kills the leader `after` a while and starts it again.
async fn kill_leader(cluster: &Cluster, after: Duration) {
    tokio::time::sleep(after).await;
    let leader = leader_after(cluster, 0).await;
    eprintln!("killing the leader, node {}", leader.id);
    cluster.node(leader.id).kill().unwrap();
    leader_after(cluster, leader.term).await;
    cluster.node(leader.id).start().unwrap();
}

/// A removed node ends, and its log says why.
async fn wait_ended(cluster: &Cluster, id: NodeId) {
    let ended = || async {
        let node = cluster.node(id);
        ensure!(node.exit_status().is_some(), "it runs: {}", node.log_tail(3));
        ensure!(node.log_tail(20).contains("removed from the cluster"), "{}", node.log_tail(20));
        Ok(())
    };
    wait_until(SOON, "the removed node to end", ended).await.unwrap();
}

/// From three nodes to five and back, with certificates. No first member is left, and nothing that
/// was acknowledged is lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_are_all_replaced_while_the_leader_dies() {
    for round in 1..=rounds(1, 20) {
        let mut dice = SeededDice(round as u64);
        let mut cluster =
            Cluster::start(3, Options { tls: true, ..Options::unproxied() }).await.unwrap();
        for (id, flags) in [(4, &[][..]), (5, &[]), (6, &["--replace", "2"])] {
            cluster.add(id, flags).unwrap();
        }
        let load =
            BackgroundLoad::start(&cluster, Work { clients: 6, ..Work::default() }).await.unwrap();
        let mut voters = vec![1, 2, 3];
        for (joins, leaves) in
            [(Some(4), None), (Some(5), None), (None, Some(1)), (Some(6), Some(2)), (None, Some(3))]
        {
            load.wait_progress(50, SOON).await.unwrap();
            let begun = Instant::now();
            if let Some(id) = joins {
                cluster.node(id).start().unwrap();
                voters.push(id);
            }
            let step = async {
                // Otherwise the node that joins replaces it.
                if let (None, Some(id)) = (joins, leaves) {
                    remove(&cluster, 4, id).await;
                }
            };
            let kill = async {
                if dice.below(2) == 0 {
                    kill_leader(&cluster, Duration::from_millis(dice.below(2_500))).await;
                }
            };
            tokio::join!(step, kill);
            voters.retain(|id| Some(*id) != leaves);
            wait_voters(&cluster, &voters).await;
            eprintln!(
                "round {round}: {joins:?} joined, {leaves:?} left after {:.0?}",
                begun.elapsed()
            );
            if let Some(id) = leaves {
                wait_ended(&cluster, id).await;
                cluster.forget(id).unwrap();
            }
        }
        let audited = || async {
            let path = "/admin/audit?action=node_replaced&target=2";
            let log = cluster.client(4).get(path).await?.ok()?.body;
            ensure!(log["items"][0]["detail"]["replaced_by"].is_u64(), "{log}");
            Ok(())
        };
        wait_until(SOON, "the replacement in the audit log", audited).await.unwrap();
        refuses_the_leaders_namesake(&mut cluster).await;
        wait_voters(&cluster, &voters).await;
        let report = load.stop().await;
        cluster.wait_ready(LATER).await.unwrap();
        cluster.wait_converged(LATER).await.unwrap();
        let verified = report.verify(&cluster, LATER).await;
        eprintln!("verified: {verified:?}; {}", report.figures());
        report.assert_only_failures(&FAILURES);
        assert!(report.unresolved.is_empty(), "{:?}", report.unresolved);
    }
}

/// A node whose certificate has the name of the leader is refused, and replaces no member.
async fn refuses_the_leaders_namesake(cluster: &mut Cluster) {
    let (leader, certificates) =
        (leader_after(cluster, 0).await.id, cluster.folder().join(CERTIFICATES));
    let copy = cluster.folder().join("copy");
    std::fs::create_dir_all(&copy).unwrap();
    for file in ["ca.crt", "ca.key"] {
        std::fs::copy(certificates.join(file), copy.join(file)).unwrap();
    }
    make_certificates(&binary().unwrap(), &copy, [format!("n{leader}=127.0.0.8")]).unwrap();
    cluster.add(7, &["--cert-dir", copy.join(format!("n{leader}")).to_str().unwrap()]).unwrap();
    cluster.node(7).start().unwrap();
    let refused = || async {
        ensure!(cluster.node(7).exit_status().is_some(), "{}", cluster.node(7).log_tail(5));
        Ok(())
    };
    wait_until(SOON, "the namesake to be refused", refused).await.unwrap();
    let log = cluster.node(7).log_tail(10);
    assert!(log.contains("has a certificate for the same name"), "{log}");
    cluster.forget(7).unwrap();
}

/// The node's command line names members that are gone: it learns the present ones from a member
/// that dials it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_disk_recovers_after_all_others_were_replaced() {
    let mut cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    for id in [4, 5] {
        cluster.add(id, &[]).unwrap();
        cluster.node(id).start().unwrap();
        wait_voters(&cluster, &(1..=id).collect::<Vec<_>>()).await;
    }
    for id in [2, 3] {
        remove(&cluster, 1, id).await;
        wait_ended(&cluster, id).await;
        cluster.forget(id).unwrap();
    }
    wait_voters(&cluster, &[1, 4, 5]).await;
    cluster.node(1).kill().unwrap();
    cluster.node(1).wipe().unwrap();
    cluster.node(1).start().unwrap();
    cluster.wait_ready(LATER).await.unwrap();
    cluster.wait_converged(LATER).await.unwrap();

    // One that has joined comes back too, as a new node in the place of the former one.
    cluster.node(5).kill().unwrap();
    cluster.node(5).wipe().unwrap();
    cluster.node(5).start().unwrap();
    wait_voters(&cluster, &[1, 4, 6]).await;
    cluster.wait_ready(LATER).await.unwrap();
    cluster.wait_converged(LATER).await.unwrap();
}

/// A write whose body is still on its way when the node is removed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_node_finishes_its_requests() {
    // A busy machine must not run out of the time for requests under way.
    let args = vec!["--limit=drain_ms_max=60000".to_owned()];
    let cluster = Cluster::start(3, Options { args, ..Options::unproxied() }).await.unwrap();
    let leader = cluster.wait_leader(SOON).await.unwrap().id;
    let client = cluster.client(leader);
    client.post("/admin/collections", &json!({"name": "notes"})).await.unwrap().ok().unwrap();
    let leaver = leader % 3 + 1;
    let addr = cluster.node(leaver).url().trim_start_matches("http://").to_owned();
    let (body, head) = (r#"{"n":1}"#, format!("authorization: Bearer {SERVICE_KEY}\r\nhost: x"));
    let mut stream = TcpStream::connect(&addr).await.unwrap();
    let request = format!(
        "PUT /api/notes/late HTTP/1.1\r\n{head}\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{}",
        body.len(),
        &body[..3]
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let taken = || async {
        let metrics = cluster.client(leaver).get("/metrics").await?.ok()?;
        let metrics = Exposition::parse(metrics.body.as_str().unwrap_or_default())?;
        let open = metrics.value("aerodb_http_requests_in_flight")?;
        ensure!(open >= 2.0, "{open} requests are under way, this one with them");
        Ok(())
    };
    wait_until(SOON, "the write to be under way", taken).await.unwrap();

    let closed = || async {
        ensure!(TcpStream::connect(&addr).await.is_err(), "it takes connections");
        Ok(())
    };
    let finish = async {
        wait_until(SOON, "the node to take no more requests", closed).await.unwrap();
        assert!(cluster.node(leaver).is_running(), "{}", cluster.node(leaver).log_tail(5));
        stream.write_all(&body.as_bytes()[3..]).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    };
    let (answer, ()) = tokio::join!(finish, remove(&cluster, leader, leaver));
    assert!(answer.starts_with("HTTP/1.1 20"), "{answer}");
    wait_ended(&cluster, leaver).await;
    assert_eq!(client.get("/api/notes/late").await.unwrap().ok().unwrap().body["n"], 1);
}

/// Impossible requests are refused with a reason and change nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn impossible_member_changes_are_refused_with_advice() {
    let mut cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let refused = |id: u64| {
        let client = cluster.client(1);
        async move { client.delete(&format!("/cluster/nodes/{id}")).await.unwrap() }
    };
    let last = refused(1).await;
    assert_eq!(
        (last.status.as_u16(), &last.body["code"]),
        (409, &Value::from("not_removable")),
        "{last}"
    );
    assert!(last.body["detail"].as_str().unwrap().contains("last voter"), "{last}");
    assert_eq!(refused(9).await.status.as_u16(), 404);

    // No node listens at the address that it names. That may be the network's fault: it goes on
    // asking, and says what to do if that does not pass.
    cluster.add(2, &["--advertise-peer", "127.0.0.1:9"]).unwrap();
    cluster.node(2).start().unwrap();
    let told = || async {
        let log = cluster.node(2).log_tail(10);
        ensure!(log.contains("--advertise-peer"), "{log}");
        Ok(())
    };
    wait_until(SOON, "the node to say why it waits", told).await.unwrap();
    assert!(cluster.node(2).exit_status().is_none(), "{}", cluster.node(2).log_tail(10));
    cluster.forget(2).unwrap();
    wait_voters(&cluster, &[1]).await;

    // A replica does not vote.
    cluster.add(2, &["--learner"]).unwrap();
    cluster.node(2).start().unwrap();
    cluster.wait_ready(LATER).await.unwrap();
    let (voters, learners) = members(&cluster).await.unwrap();
    assert_eq!((voters.len(), learners.len()), (1, 1));
    cluster.wait_converged(LATER).await.unwrap();
}
