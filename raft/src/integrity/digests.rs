//! Compares the replicas' states, to find differences that checksums cannot: bugs and faulty
//! memory.
//!
//! The leader holds writes for one round trip, so that all replicas can take a view at the same log
//! index. Each computes a digest of its view in the background and reports it in its status. A
//! divergence is only reported, because a node cannot tell which state is right.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use aerodb_proto as proto;
use futures::future::join_all;
use tokio::time::timeout;

use crate::base::runtime::spawn::run_in_background;
use crate::messages::Inbox;
use crate::node::RaftNode;

/// An empty message asks the leader for a comparison. The leader's message has the log index, as 8
/// big-endian bytes.
pub(super) const TOPIC: &str = "raft/digest";
/// How often a node compares its digest with those that the others reported.
pub(super) const COMPARE_EVERY: Duration = Duration::from_secs(2);
/// The number of bytes that a digest reads between pauses.
const PAUSE_BYTES: f64 = (1 << 20) as f64;

/// Asks the leader to have all replicas compute a digest.
pub(super) fn request_comparison(node: &RaftNode) {
    let leader = node.consensus.leadership.borrow().leader;
    if let Some(leader) = leader
        && let Err(error) = node.network.messages.send(leader, TOPIC, Vec::new())
    {
        tracing::debug!(%error, "the state digests are not compared after this scrub");
    }
}

/// Handles the messages of [`TOPIC`]. Ignores them while a digest is being computed.
pub(super) async fn serve(node: Arc<RaftNode>, mut requests: Inbox) {
    while let Some(request) = requests.next().await {
        if node.storage.integrity.live.lock().is_digesting {
            continue;
        }
        match request.body.first_chunk().copied().map(u64::from_be_bytes) {
            Some(index) => {
                let mut applied = node.storage.applied.clone();
                let reached = applied.wait_for(|now| now.index >= index);
                if timeout(node.options.election_min, reached).await.is_ok() {
                    start_digest(&node);
                }
                request.answer("done");
            }
            None if node.consensus.is_leader() => start_digests_everywhere(&node).await,
            None => {}
        }
    }
}

/// On the leader: pauses writes, has every healthy replica take a view, and resumes writes.
async fn start_digests_everywhere(node: &Arc<RaftNode>) {
    let (consensus, step_timeout) = (&node.consensus, node.options.election_min);
    // Exclude leadership transfers, which also pause and resume writes.
    let Ok(_promoting) = consensus.promoting.try_lock() else { return };
    // Writes must not wait for a replica that is down or far behind.
    let mut replicas = node.network.messages.others();
    replicas.retain(|id| {
        consensus.heartbeat_age(*id).is_some_and(|age| age <= node.options.election_max)
            && consensus
                .replication_lag(*id)
                .is_some_and(|lag| lag <= node.options.promotion_lag_max)
    });
    if replicas.is_empty() {
        return;
    }
    match timeout(step_timeout, consensus.proposer.drain()).await {
        // Writes have not paused, usually because this node is no longer the leader.
        Ok(false) => return,
        Ok(true) => {
            let index = node.storage.applied.borrow().index.to_be_bytes();
            start_digest(node);
            let ask = |id: u64| node.network.messages.ask(id, TOPIC, index.to_vec(), step_timeout);
            join_all(replicas.into_iter().map(ask)).await;
        }
        Err(_) => {}
    }
    consensus.proposer.resume().await;
}

/// Takes a view now, and computes its digest in the background.
fn start_digest(node: &Arc<RaftNode>) {
    let Ok(view) = node.storage.engine.view() else { return };
    let (integrity, spawner) = (node.storage.integrity.clone(), node.storage.spawner.clone());
    let pause = PAUSE_BYTES / node.options.scrub_bytes_per_second.max(1) as f64;
    let digest =
        move || view.digest_with_pauses(&mut || std::thread::sleep(Duration::from_secs_f64(pause)));
    integrity.live.lock().is_digesting = true;
    super::spawn_until_stopped(node, async move {
        let digested = run_in_background(&*spawner, "aerodb-digest", digest).await;
        let mut live = integrity.live.lock();
        live.is_digesting = false;
        match digested {
            Ok(found) => (live.digest_index, live.digest) = (found.applied_index, found.digest),
            Err(error) => tracing::error!(%error, "cannot compute the state digest"),
        }
    });
}

/// Finds the members whose state has diverged. Among the digests taken at the same log index, a
/// digest has diverged unless more than half of them are equal to it.
pub(crate) fn diverged_members(node: &RaftNode) -> BTreeSet<u64> {
    let mut statuses = BTreeMap::from([(node.options.node_id, node.storage.integrity.status())]);
    let reports = node.upkeep.member_reports.lock();
    statuses
        .extend(reports.iter().filter_map(|(id, it)| Some((*id, it.status.integrity.clone()?))));
    find_diverged(&statuses)
}

fn find_diverged(statuses: &BTreeMap<u64, proto::IntegrityStatus>) -> BTreeSet<u64> {
    let digested = || statuses.iter().filter(|(_, status)| !status.digest.is_empty());
    let is_diverged = |own: &proto::IntegrityStatus| {
        let comparable = || digested().filter(|(_, other)| other.digest_index == own.digest_index);
        let agreeing = comparable().filter(|(_, other)| other.digest == own.digest).count();
        agreeing <= comparable().count() / 2
    };
    digested().filter(|(_, status)| is_diverged(status)).map(|(id, _)| *id).collect()
}

/// Updates this node's metric, and logs when it starts to diverge.
pub(super) async fn report_divergence(node: Arc<RaftNode>) {
    let is_diverged = diverged_members(&node).contains(&node.options.node_id);
    let gauge = &node.storage.integrity.metrics.diverged;
    if is_diverged && gauge.get() == 0 {
        tracing::error!(
            event = "state_diverged",
            index = node.storage.integrity.status().digest_index,
            "this node's state differs from that of another replica at the same log index"
        );
    }
    gauge.set(i64::from(is_diverged));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn diverged(digests: &[(u64, &str)]) -> Vec<u64> {
        let statuses = digests.iter().map(|(index, digest)| proto::IntegrityStatus {
            digest_index: *index,
            digest: (*digest).to_owned(),
            ..Default::default()
        });
        find_diverged(&(1..).zip(statuses).collect()).into_iter().collect()
    }

    #[test]
    fn only_digests_at_the_same_index_are_compared() {
        assert_eq!(diverged(&[(7, "a"), (7, "b"), (7, "a")]), [2]);
        assert_eq!(diverged(&[(7, "a"), (7, "b"), (9, "a")]), [1, 2]);
        assert!(diverged(&[(7, "a"), (8, "b"), (0, "")]).is_empty());
    }
}
