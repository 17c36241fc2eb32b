//! Decides how a node starts: as a founder of a new cluster, as a new member, with the data that it
//! has, or after losing part of its log.
//!
//! A member that lost part of its log may have cast votes and acknowledged entries that it does not
//! remember. If it simply rejoined, nodes that never saw an acknowledged write could form a
//! majority. It therefore first asks **all** other voters for their term
//! ([`crate::members::survey`]) and gives up its vote in the highest one. Only then does it accept
//! entries, and it abstains from elections until that is safe ([`super::relearn`]).
//!
//! A [`LossMarker`] in the log store records such a loss across restarts. `planted!` guards
//! deliberate bugs that tests must detect, and is false in normal builds.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::kv::KvStore;
use aerodb_engine::{Engine, planted};
use aerodb_proto::{self as proto, LogLoss};
use openraft::errors::{InitializeError, RaftError};
use openraft::storage::RaftLogStorage;
use tokio::time::sleep;

use super::joining::StoredNodeIdentity;
use super::relearn::relearn;
use crate::base::convert;
use crate::base::fence::SUPERSEDED;
use crate::base::runtime::Random;
use crate::base::start_error::StartError;
use crate::base::types::Vote;
use crate::integrity::Integrity;
use crate::members::generate_cluster_id;
use crate::members::survey::{LearnedMembership, MemberSurvey, name_nodes};
use crate::network::NodeIdentity;
use crate::network::peers::Peers;
use crate::node::RaftNode;
use crate::node::options::Options;
use crate::storage::log::{LogStore, write_cluster_id};
use crate::storage::loss_marker::{self, LossMarker};

/// How a node starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BootstrapMode {
    /// It is a founding member of a new cluster.
    New,
    /// It has joined a cluster, and gets its data from there.
    Join,
    /// It has its data.
    Resume,
    /// It has lost data and recovers from the rest of the cluster.
    Relearn,
}

const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The number of rounds after which a waiting node logs its reason again.
const LOG_EVERY_ROUNDS: u32 = 50;

/// The state of the data directory, which the node reports to other members until Raft runs.
pub(crate) fn data_status(
    options: &Options,
    own: &StoredNodeIdentity,
    log: &LogStore,
    engine: &Engine,
    integrity: &Integrity,
) -> proto::StatusResponse {
    let (last, vote, applied) = (log.last_log_id(), log.vote(), engine.meta().applied);
    let is_blank = last.is_none() && vote.is_none();
    let recorded_loss = integrity.log_loss();
    proto::StatusResponse {
        group: crate::network::GROUP,
        node_id: own.node_id(),
        incarnation: own.incarnation(),
        // A member that has started to recover must not be mistaken for a new one.
        initialized: !is_blank || applied.is_some() || recorded_loss == LogLoss::Entries,
        vote: vote.as_ref().map(convert::vote_proto),
        last_log_id: last.as_ref().map(convert::log_id_proto).or(applied),
        applied,
        version: options.version.clone(),
        is_optimized: options.is_optimized,
        http_addr: options.http_addr.clone(),
        peer_addr: options.peer_addr.clone(),
        zone: options.zone.clone(),
        recovering: true,
        feature_level: options.feature_level,
        vault_key_fingerprint: crate::members::vault_keys::compute_fingerprint(engine),
        cluster_feature_level: engine.meta().level_in_force(),
        log_loss: if is_blank { LogLoss::Entries } else { recorded_loss }.into(),
        integrity: Some(integrity.status()),
        ..proto::StatusResponse::default()
    }
}

/// What a node needs to decide how it starts.
pub(crate) struct BootstrapContext<'a> {
    pub(crate) options: &'a Options,
    pub(crate) log_db: &'a dyn KvStore,
    pub(crate) peers: &'a Peers,
    pub(crate) learned: &'a LearnedMembership,
    pub(crate) identity: &'a NodeIdentity,
    pub(crate) random: &'a Random,
    /// The term of the last entry in this node's state.
    pub(crate) applied_term: u64,
}

impl BootstrapContext<'_> {
    /// Decides how this node starts. Waits for other nodes for as long as it takes.
    pub(crate) async fn decide(&self, log: &mut LogStore) -> Result<BootstrapMode, StartError> {
        let is_blank = log.last_log_id().is_none() && log.vote().is_none();
        let recorded_loss = match loss_marker::read(self.log_db).map_err(wrap_io_error)? {
            // An earlier start has already restored the vote.
            Some(LossMarker { has_vote: true, .. }) => return Ok(BootstrapMode::Relearn),
            Some(_) if planted!("damaged-log-votes") => return Ok(BootstrapMode::Resume),
            None if !is_blank => return Ok(BootstrapMode::Resume),
            // The very first write was torn, so this is the same as an empty directory.
            Some(LossMarker { loss: LogLoss::TornTail, .. }) if is_blank => {
                loss_marker::clear(self.log_db).map_err(wrap_io_error)?;
                None
            }
            marker => marker.map(|marker| marker.loss),
        };
        let mut round = 0_u32;
        loop {
            let survey = MemberSurvey::take(self.peers, self.learned, self.identity).await;
            survey.check_admission()?;
            let has_had_leader = self.learned.has_had_leader() || survey.shows_earlier_leader();
            // An empty log in a cluster that has had a leader means that this node was wiped.
            let attempt = if recorded_loss.is_some()
                || (has_had_leader && !planted!("wiped-node-votes"))
            {
                self.try_relearn(&survey, recorded_loss.unwrap_or(LogLoss::Entries), log).await?
            } else {
                self.try_create_cluster(&survey)?
            };
            let reason = match attempt {
                Ok(mode) => return Ok(mode),
                Err(reason) => reason,
            };
            if self.options.starting.set_step(&reason) || round.is_multiple_of(LOG_EVERY_ROUNDS) {
                tracing::info!("{reason}");
            }
            round = round.wrapping_add(1);
            sleep(RETRY_DELAY).await;
        }
    }

    /// Restores the vote if all other voters have responded; otherwise returns why the node waits.
    async fn try_relearn(
        &self,
        survey: &MemberSurvey,
        loss: LogLoss,
        log: &mut LogStore,
    ) -> Result<Result<BootstrapMode, String>, StartError> {
        let what = describe_loss(loss);
        if survey.configs.is_empty() {
            return Ok(Err(format!("{what}; waiting for a cluster member to contact this node")));
        }
        if let Err(reason) = self.confirm_address(survey).await? {
            return Ok(Err(format!("{what}; {reason}")));
        }
        if let Some(silent) = survey.describe_silent_voters() {
            return Ok(Err(format!(
                "{what}, and it needs a response from all other voters; waiting for {silent}"
            )));
        }
        if survey.voters.is_empty() && loss != LogLoss::Entries {
            // This is the only voter, so no other node can have newer entries.
            loss_marker::clear(self.log_db).map_err(wrap_io_error)?;
            return Ok(Ok(BootstrapMode::Resume));
        }
        if let Some(reason) = survey.describe_lost_majority(loss) {
            return Ok(Err(reason));
        }
        if let Err(conflict) = self.adopt_cluster_id(survey)? {
            return Ok(Err(conflict));
        }
        loss_marker::write(self.log_db, LossMarker { loss, has_vote: false })
            .map_err(wrap_io_error)?;
        self.adopt_generation(survey).map_err(wrap_io_error)?;
        // Use up the vote in the highest term on node 0, which does not exist, because this node
        // may have cast a vote in that term and forgotten it.
        let term = survey.highest_term().max(self.applied_term);
        if log.vote().is_none_or(|held| held.leader_id.term < term) {
            log.save_vote(&Vote::new(term, 0)).await.map_err(wrap_io_error)?;
        }
        loss_marker::write(self.log_db, LossMarker { loss, has_vote: true })
            .map_err(wrap_io_error)?;
        tracing::warn!("{what}; it does not vote until it has caught up");
        Ok(Ok(BootstrapMode::Relearn))
    }

    /// Checks that the other members expect this node at its address; otherwise returns why the
    /// node waits.
    async fn confirm_address(
        &self,
        survey: &MemberSurvey,
    ) -> Result<Result<(), String>, StartError> {
        let Some(listed) = &survey.own_entry else { return Ok(Ok(())) };
        let generation = self.identity.generation();
        if listed.generation < self.identity.overridden_generation(self.options.node_id) {
            // A voter without the override could still form a quorum with the former process.
            let unaware =
                survey.voters.values().filter(|status| status.requester_generation < generation);
            let unaware = name_nodes(unaware.map(|status| status.node_id));
            if !unaware.is_empty() {
                return Ok(Err(format!(
                    "also run `aerodb cluster readdress` on {unaware}; if you did, its data is \
                     older: repeat the command on all nodes with --generation {generation}"
                )));
            }
        }
        let own_addr = &self.options.peer_addr;
        let is_only_voter = survey.voters.is_empty() && survey.silent.is_empty();
        if is_only_voter || listed.generation < generation || listed.peer_addr == *own_addr {
            return Ok(Ok(()));
        }
        let found = self.peers.probe_address(&listed.peer_addr).await;
        if found.is_some_and(|status| status.peer_addr == *own_addr) {
            return Ok(Ok(()));
        }
        if listed.generation > generation {
            return Err(StartError::Refused(SUPERSEDED.to_owned()));
        }
        Ok(Err(format!(
            "the cluster expects it at {}, not {own_addr}: start it there, or with an empty data \
             directory, --join and --replace {}",
            listed.peer_addr, self.options.node_id
        )))
    }

    /// Restores this node's generation, which it may have lost with its log.
    fn adopt_generation(&self, survey: &MemberSurvey) -> io::Result<()> {
        let generation = survey.own_entry.as_ref().map_or(0, |listed| listed.generation);
        if generation > self.identity.generation() {
            StoredNodeIdentity::update(self.log_db, |record| record.generation = generation)?;
            self.identity.set_generation(generation);
        }
        Ok(())
    }

    /// Founds a cluster if all founders have responded; otherwise returns why the node waits.
    fn try_create_cluster(
        &self,
        survey: &MemberSurvey,
    ) -> Result<Result<BootstrapMode, String>, StartError> {
        // Wait for all founders, because an unresponsive one may have an existing cluster's data.
        if let Some(silent) = survey.describe_silent_voters() {
            let present = survey.voters.len() + 1;
            return Ok(Err(format!(
                "{present} of {} members are up; a new cluster starts when all are; waiting for {silent}",
                present + survey.silent.len()
            )));
        }
        if let Err(conflict) = self.adopt_cluster_id(survey)? {
            return Ok(Err(conflict));
        }
        // The founder with the lowest node ID chooses the cluster ID, and the others adopt it.
        if self.identity.cluster_id().is_empty() {
            match survey.voters.keys().next().filter(|lowest| **lowest < self.options.node_id) {
                Some(lowest) => {
                    return Ok(Err(format!("waiting for node {lowest} to choose the cluster ID")));
                }
                None => self.store_cluster_id(&generate_cluster_id(self.random))?,
            }
        }
        Ok(Ok(BootstrapMode::New))
    }

    /// Stores the other voters' cluster ID if this node has none. Returns why the node waits if
    /// they disagree.
    fn adopt_cluster_id(&self, survey: &MemberSurvey) -> Result<Result<(), String>, StartError> {
        let ids = survey.voters.values().map(|status| status.cluster_id.as_str());
        let ids: BTreeSet<&str> = ids.filter(|id| !id.is_empty()).collect();
        if ids.len() > 1 {
            let nodes = name_nodes(survey.voters.keys().copied());
            return Ok(Err(format!("{nodes} belong to different clusters; check --peers")));
        }
        if let Some(id) = ids.first().filter(|_| self.identity.cluster_id().is_empty()) {
            self.store_cluster_id(id)?;
        }
        Ok(Ok(()))
    }

    fn store_cluster_id(&self, id: &str) -> Result<(), StartError> {
        write_cluster_id(self.log_db, id).map_err(|error| wrap_io_error(error.into()))?;
        self.identity.set_cluster_id(id);
        Ok(())
    }
}

fn wrap_io_error(error: io::Error) -> StartError {
    StartError::Raft(error.to_string())
}

/// Describes the loss for an operator.
pub(super) fn describe_loss(loss: LogLoss) -> &'static str {
    match loss {
        LogLoss::TornTail => "this node dropped an incomplete write from its log",
        LogLoss::Moved => "this node has a new address and its data may be stale",
        LogLoss::None | LogLoss::Entries => "this node has lost its log",
    }
}

/// Starts the node's participation in Raft.
pub(crate) async fn start_participating(
    node: &Arc<RaftNode>,
    mode: BootstrapMode,
    learned: Arc<LearnedMembership>,
) -> Result<(), StartError> {
    node.consensus.gate.set_accept_appends(true);
    match mode {
        BootstrapMode::Resume | BootstrapMode::Join => node.consensus.gate.set_accept_votes(true),
        BootstrapMode::New => {
            let initialized = node.consensus.raft.initialize(node.network.peers.all()).await;
            match initialized {
                // Another member or an earlier run already initialized it, with the same members.
                Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
                Err(error) => return Err(StartError::Raft(error.to_string())),
            }
            node.consensus.gate.set_accept_votes(true);
        }
        BootstrapMode::Relearn => {
            tokio::spawn(relearn(node.clone(), learned));
        }
    }
    Ok(())
}
