//! A snapshot on request, for a node whose state is lost but whose log is intact.
//!
//! Raft cannot start if there is a gap between the applied state and the log, and a leader sends no
//! snapshot to a node whose log matches. The node therefore asks before it starts Raft. A snapshot
//! has only committed data, so any member can send one, even while there is no leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::base::fence::SUPERSEDED;
use crate::base::start_error::StartError;
use crate::base::startup_status::StartupStatus;
use crate::members::survey::{LearnedMembership, MemberSurvey};
use crate::messages::{Inbox, Messages};
use crate::network::peers::Peers;
use crate::network::{NodeIdentity, PeerClientFactory};
use crate::node::RaftNode;
use crate::storage::snapshot::SnapshotStore;
use crate::storage::snapshot::transfer::SnapshotReceiver;

/// A request contains the log index that the snapshot must reach, as 8 big-endian bytes.
pub(super) const TOPIC: &str = "raft/snapshot";
/// The response of a member that is going to send a snapshot.
const ACCEPTED: &[u8] = b"accepted";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the request is repeated while the transfer makes no progress.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// How long the receiver may take to verify a snapshot.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(3_600);

/// The request of a starting node.
pub(crate) struct SnapshotRequest<'a> {
    /// The snapshot must have all entries before this index.
    pub(crate) next_index_min: u64,
    pub(crate) peers: &'a Peers,
    pub(crate) learned: &'a LearnedMembership,
    pub(crate) identity: &'a NodeIdentity,
    pub(crate) messages: &'a Messages,
    pub(crate) incoming: &'a SnapshotReceiver,
    pub(crate) starting: &'a StartupStatus,
}

impl SnapshotRequest<'_> {
    /// Asks the other members until `snapshots` has a snapshot that is recent enough.
    pub(crate) async fn wait_for(&self, snapshots: &SnapshotStore) -> Result<(), StartError> {
        let (mut sender, mut progress) = (None, None);
        while snapshots.current().is_none_or(|found| found.next_index() < self.next_index_min) {
            let before = std::mem::replace(&mut progress, self.incoming.progress());
            if before == progress {
                let survey = MemberSurvey::take(self.peers, self.learned, self.identity).await;
                survey.check_admission()?;
                let generation = self.identity.generation();
                if survey.responses().any(|status| status.requester_generation > generation) {
                    return Err(StartError::Refused(SUPERSEDED.to_owned()));
                }
                sender = self.find_sender(&survey, sender).await;
                let step = match (sender, survey.describe_silent_voters()) {
                    (Some(id), _) => format!("receiving a snapshot from node {id}"),
                    (None, Some(silent)) => format!("waiting for {silent} to send a snapshot"),
                    (None, None) => "no member can send a snapshot yet; the sender must run this \
                                     version and have an intact, recent state"
                        .to_owned(),
                };
                if self.starting.set_step(&format!("this node has lost its state; {step}")) {
                    tracing::warn!("this node has lost its state; {step}");
                }
            }
            sleep(RETRY_INTERVAL).await;
        }
        Ok(())
    }

    /// The first member that accepts. The previous sender is asked first so that its transfer
    /// resumes, and then the leader, which may be sending a snapshot anyway.
    async fn find_sender(&self, survey: &MemberSurvey, previous: Option<u64>) -> Option<u64> {
        let mut members: Vec<_> = survey.responses().collect();
        // `false` sorts first. Only a leader reports a quorum age.
        members.sort_by_key(|it| (Some(it.node_id) != previous, it.quorum_age_ms.is_none()));
        for id in members.into_iter().map(|status| status.node_id) {
            let request = self.next_index_min.to_be_bytes().to_vec();
            let response = self.messages.ask(id, TOPIC, request, REQUEST_TIMEOUT).await;
            if response.is_ok_and(|response| response == ACCEPTED) {
                return Some(id);
            }
        }
        None
    }
}

/// Sends snapshots to the members that ask, one transfer per member at a time.
pub(super) async fn serve(node: Arc<RaftNode>, mut requests: Inbox, sender: PeerClientFactory) {
    let mut transfers: BTreeMap<u64, JoinHandle<Option<()>>> = BTreeMap::new();
    while let Some(request) = requests.next().await {
        let Some(next_index_min) = request.body.first_chunk().copied().map(u64::from_be_bytes)
        else {
            continue;
        };
        if node.storage.applied.borrow().index + 1 < next_index_min {
            request.answer("behind");
            continue;
        }
        let to = request.from;
        transfers.retain(|_, transfer| !transfer.is_finished());
        let is_leader_sending = node.network.transfers.running().iter().any(|(id, ..)| *id == to);
        if !is_leader_sending && !transfers.contains_key(&to) {
            let sending = send(node.clone(), sender.clone(), to, next_index_min);
            let stop = node.upkeep.stop.clone();
            let transfer = tokio::spawn(async move { stop.run_until_cancelled(sending).await });
            transfers.insert(to, transfer);
        }
        request.answer(ACCEPTED);
    }
}

/// Sends the current snapshot, or builds a newer one for the next request.
async fn send(node: Arc<RaftNode>, sender: PeerClientFactory, to: u64, next_index_min: u64) {
    let raft = &node.consensus.raft;
    let current = raft.get_snapshot().await.ok().flatten().map(|current| current.snapshot);
    let Some(snapshot) = current.filter(|current| current.next_index() >= next_index_min) else {
        drop(raft.trigger().snapshot().await);
        return;
    };
    let Some(peer) = node.network.peers.all().remove(&to) else { return };
    if let Err(error) = sender.send_requested_snapshot(to, &peer, &snapshot, VERIFY_TIMEOUT).await {
        tracing::warn!(%error, node = to, "cannot send the requested snapshot");
    }
}
