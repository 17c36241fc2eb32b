//! Linearizable reads on any node: ReadIndex rounds, shared by all waiting reads.
//!
//! A *round* confirms that the leader still leads, and yields the log index that a read must wait
//! for. [`LeaderReads`] uses the cheapest method that applies: [`SoleVoter`], [`VoterCheck`], or
//! Raft's heartbeats. On a follower, [`ReadIndexClient`] requests the index from the leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aerodb_proto as proto;
use openraft::raft::ReadPolicy;
use tokio::sync::watch;

use super::call_streams::CallStreams;
use super::rounds::SharedRounds;
use super::sole_voter::SoleVoter;
use super::voter_check::{Voter, VoterCheck};
use crate::base::error::Error;
use crate::leadership::Leadership;
use crate::network::peers::Peers;
use crate::storage::Raft;

/// The log index that a read must wait for, confirmed by a quorum in `term`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadPoint {
    pub(crate) term: u64,
    pub(crate) index: u64,
}

/// ReadIndex on the leader itself.
pub(crate) type LeaderRound = SharedRounds<Result<ReadPoint, Error>>;

/// Confirms that this node is still the leader. Cheap to clone.
#[derive(Clone)]
pub(crate) struct LeaderReads {
    heartbeats: HeartbeatCheck,
    rounds: LeaderRound,
    sole_voter: SoleVoter,
    voter_check: VoterCheck,
    round_timeout: Duration,
    /// Set by reads and cleared by the proposer, which throttles bulk commands while reads are
    /// active.
    was_asked: Arc<AtomicBool>,
    /// The result of the previous round, for a deliberate bug that tests must detect.
    #[cfg(planted)]
    former: Arc<parking_lot::Mutex<Option<ReadPoint>>>,
}

impl LeaderReads {
    /// `round_timeout` limits one ReadIndex round.
    pub(crate) fn start(
        raft: Raft,
        sole_voter: SoleVoter,
        voter_check: VoterCheck,
        round_timeout: Duration,
    ) -> Self {
        let heartbeats = HeartbeatCheck { raft, silent: watch::Sender::new(false) };
        let checks = Arc::new((sole_voter.clone(), voter_check.clone(), heartbeats.clone()));
        let rounds = SharedRounds::start(move || {
            let checks = checks.clone();
            Box::pin(async move {
                let (sole_voter, voter_check, heartbeats) = &*checks;
                // The timeout also covers the Raft core, because all later reads wait for this
                // round.
                let round = run_round(sole_voter, voter_check, heartbeats);
                let round = tokio::time::timeout(round_timeout, round);
                round.await.unwrap_or(Err(Error::QuorumLost))
            })
        });
        Self {
            heartbeats,
            rounds,
            sole_voter,
            voter_check,
            round_timeout,
            was_asked: Arc::default(),
            #[cfg(planted)]
            former: Default::default(),
        }
    }

    /// Suspends or resumes the heartbeats that reads trigger.
    pub(crate) fn set_silent(&self, silent: bool) {
        self.heartbeats.silent.send_replace(silent);
    }

    /// Whether this leader has suspended its heartbeats, so that the others can elect a successor.
    pub(crate) fn is_silent(&self) -> bool {
        *self.heartbeats.silent.borrow()
    }

    /// Whether a read has asked for a round since the last call.
    pub(crate) fn take_had_reads(&self) -> bool {
        self.was_asked.swap(false, Ordering::Relaxed)
    }

    fn record_request(&self) {
        // Load first: most calls then skip the store, which avoids cache-line contention.
        if !self.was_asked.load(Ordering::Relaxed) {
            self.was_asked.store(true, Ordering::Relaxed);
        }
    }

    /// Returns a read index for the follower `voter`. `supported_term` is the term in which that
    /// follower recognized this node as leader when it asked, or 0 if it did not. If the two nodes
    /// form a majority, no round is needed.
    pub(crate) async fn confirm_for(
        &self,
        voter: u64,
        supported_term: u64,
    ) -> Result<ReadPoint, Error> {
        self.record_request();
        match self.voter_check.confirm_by_voter(voter, supported_term).await? {
            Some(point) => Ok(point),
            // Do not use the sole voter's cached read index, which can predate later writes. The
            // requester may not have applied those.
            None => self.join_round().await,
        }
    }

    /// Gets a read index through Raft's heartbeats. Unlike [`VoterCheck`], they also renew
    /// openraft's leader lease, without which it rejects writes.
    pub(crate) async fn confirm_by_heartbeats(&self) -> Result<ReadPoint, Error> {
        tokio::time::timeout(self.round_timeout, self.heartbeats.request_read_point())
            .await
            .unwrap_or(Err(Error::QuorumLost))
    }

    /// A read index from a round that starts after this call, or from the sole voter's log.
    pub(crate) async fn confirm(&self) -> Result<ReadPoint, Error> {
        match self.sole_voter.confirm() {
            Some(point) => Ok(point),
            None => self.join_round().await,
        }
    }

    async fn join_round(&self) -> Result<ReadPoint, Error> {
        self.record_request();
        #[cfg(planted)]
        if aerodb_engine::planted!("round-used-twice") {
            let former = *self.former.lock();
            let now = self.rounds.join().await.unwrap_or(Err(Error::ShuttingDown));
            *self.former.lock() = now.clone().ok();
            return former.map_or(now, Ok);
        }
        self.rounds.join().await.unwrap_or(Err(Error::ShuttingDown))
    }
}

async fn run_round(
    sole_voter: &SoleVoter,
    voter_check: &VoterCheck,
    heartbeats: &HeartbeatCheck,
) -> Result<ReadPoint, Error> {
    if let Some(point) = sole_voter.request_read_point().await? {
        return Ok(point);
    }
    match voter_check.request_read_point().await? {
        Some(point) => Ok(point),
        None => heartbeats.request_read_point().await,
    }
}

/// openraft's own ReadIndex, by a round of heartbeats.
#[derive(Clone)]
struct HeartbeatCheck {
    raft: Raft,
    /// True while this leader has suspended its heartbeats (`upkeep/silence.rs`). Rounds that need
    /// heartbeats wait.
    silent: watch::Sender<bool>,
}

impl HeartbeatCheck {
    async fn request_read_point(&self) -> Result<ReadPoint, Error> {
        // An error means that the node is stopping, which Raft also reports.
        drop(self.silent.subscribe().wait_for(|silent| !silent).await);
        let linearizer = self
            .raft
            .get_read_linearizer(ReadPolicy::ReadIndex)
            .await
            .map_err(|error| convert_read_error(&error))?;
        // The read log ID never precedes the leader's first entry, so it has the confirmed term.
        let point = linearizer.read_log_id();
        Ok(ReadPoint { term: point.committed_leader_id().term, index: point.index() })
    }
}

type ReadIndexError = openraft::errors::RaftError<
    crate::base::types::TypeConfig,
    openraft::errors::LinearizableReadError<crate::base::types::TypeConfig>,
>;

fn convert_read_error(error: &ReadIndexError) -> Error {
    use openraft::errors::{LinearizableReadError, RaftError};
    match error {
        RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => Error::QuorumLost,
        RaftError::APIError(LinearizableReadError::ForwardToLeader(_)) => Error::NoLeader,
        RaftError::Fatal(fatal) => Error::Fenced(fatal.to_string()),
    }
}

/// ReadIndex from any node.
#[derive(Clone)]
pub(crate) struct ReadIndexClient {
    node_id: u64,
    leader: LeaderReads,
    leadership: watch::Receiver<Leadership>,
    /// Requests to the leader.
    rounds: LeaderRound,
}

impl ReadIndexClient {
    pub(crate) fn start(
        node_id: u64,
        leader: LeaderReads,
        voter: Voter,
        leadership: watch::Receiver<Leadership>,
        peers: Peers,
        round_timeout: Duration,
    ) -> Self {
        let calls = CallStreams::for_read_indexes(peers.clone());
        let shared = Arc::new((leader.clone(), leadership.clone(), voter, peers, calls));
        let rounds = SharedRounds::start(move || {
            let shared = shared.clone();
            Box::pin(async move {
                let (leader, leadership, voter, peers, calls) = &*shared;
                let known = leadership.borrow().leader.ok_or(Error::NoLeader)?;
                if known == node_id {
                    // This node has become the leader in the meantime.
                    return leader.confirm().await;
                }
                let seconds_term = voter.find_supported_term(known);
                let request =
                    proto::ReadIndexRequest { target: Some(peers.target(known)), seconds_term };
                let call = tokio::time::timeout(round_timeout, calls.call(known, request));
                let response = call.await.ok().flatten().ok_or(Error::NoLeader)?;
                let index = response.read_log_id.unwrap_or_default().index;
                Ok(ReadPoint { term: response.term, index })
            })
        });
        Self { node_id, leader, leadership, rounds }
    }

    /// Returns a read index without waiting, if this node is the cluster's only member.
    pub(crate) fn confirm_as_sole_voter(&self) -> Option<ReadPoint> {
        self.leader.sole_voter.confirm()
    }

    /// A read index, from a round that begins after this call.
    pub(crate) async fn confirm(&self) -> Result<ReadPoint, Error> {
        if self.leadership.borrow().leader == Some(self.node_id) {
            return self.leader.confirm().await;
        }
        self.rounds.join().await.unwrap_or(Err(Error::ShuttingDown))
    }
}
