//! Publishes the current term and leader, as this node knows them, on a watch channel.

use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;

use crate::storage::Raft;

/// The term and its leader, once a quorum has confirmed it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Leadership {
    pub(crate) term: u64,
    pub(crate) leader: Option<u64>,
}

/// Follows the leader that openraft reports, until Raft stops.
pub(crate) fn follow(raft: &Raft) -> watch::Receiver<Leadership> {
    let mut metrics = raft.server_metrics();
    let read_leadership = {
        let metrics = metrics.clone();
        move || {
            let metrics = metrics.borrow_watched();
            let (term, voted_for) = (metrics.vote.leader_id.term, metrics.vote.leader_id.voted_for);
            // A restarted leader finds its own committed vote on disk, but no longer leads.
            let is_former_leader = voted_for == metrics.id && !metrics.state.is_leader();
            let is_elected = metrics.vote.committed && !is_former_leader;
            Leadership { term, leader: is_elected.then_some(voted_for) }
        }
    };
    let (tx, rx) = watch::channel(read_leadership());
    tokio::spawn(async move {
        while metrics.changed().await.is_ok() {
            let leadership = read_leadership();
            tx.send_if_modified(|current| std::mem::replace(current, leadership) != leadership);
        }
    });
    rx
}
