//! Asks the other members for their status on behalf of a node that cannot trust its own data.
//!
//! The members on its command line may have been replaced. Responses and incoming status requests
//! both carry a membership, so the survey repeats until it finds no newer one. That is sufficient:
//! if this node helped to commit a later membership, one of the surveyed voters knows of it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aerodb_proto as proto;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::base::convert;
use crate::base::fence::REMOVED;
use crate::base::start_error::StartError;
use crate::base::types::MemberAddresses;
use crate::network::peers::Peers;
use crate::network::{Lane, NodeIdentity};

const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);

/// The newest membership that this node has seen.
#[derive(Debug, Default)]
pub(crate) struct LearnedMembership(Mutex<Option<proto::StoredMembership>>);

impl LearnedMembership {
    /// Records a membership from another node, ignoring the initial one at index 0.
    pub(crate) fn record(&self, received: Option<&proto::StoredMembership>) {
        self.record_own(received.filter(|received| received.log_id.is_some_and(|id| id.index > 0)));
    }

    /// Records a membership from this node's own data.
    pub(crate) fn record_own(&self, found: Option<&proto::StoredMembership>) {
        let mut newest = self.0.lock();
        *newest = newest_membership([newest.take(), found.cloned()]);
    }

    /// Whether the membership shows that the cluster has had a leader.
    pub(crate) fn has_had_leader(&self) -> bool {
        self.newest().and_then(|newest| newest.log_id).is_some_and(|id| id.index > 0)
    }

    pub(crate) fn newest(&self) -> Option<proto::StoredMembership> {
        self.0.lock().clone()
    }
}

/// The membership with the highest log ID among those that have members.
pub(crate) fn newest_membership(
    candidates: impl IntoIterator<Item = Option<proto::StoredMembership>>,
) -> Option<proto::StoredMembership> {
    let candidates = candidates.into_iter().flatten();
    candidates
        .filter(|stored| stored.membership.as_ref().is_some_and(|found| !found.nodes.is_empty()))
        .max_by_key(|stored| stored.log_id.map(|id| (id.term, id.index)))
}

/// The responses to one round of status requests.
#[derive(Debug, Default)]
pub(crate) struct MemberSurvey {
    /// The sets of voters: two during a membership change, none if the membership is unknown.
    pub(crate) configs: Vec<Vec<u64>>,
    /// The other voters that responded.
    pub(crate) voters: BTreeMap<u64, proto::StatusResponse>,
    /// The learners that responded.
    pub(crate) learners: BTreeMap<u64, proto::StatusResponse>,
    /// The other voters that did not respond, or responded for another cluster.
    pub(crate) silent: BTreeSet<u64>,
    /// The nodes that responded for another cluster.
    pub(crate) foreign: BTreeSet<u64>,
    /// This node's entry in the membership, without address overrides.
    pub(crate) own_entry: Option<MemberAddresses>,
}

impl MemberSurvey {
    /// Asks all members of the newest membership that can be found.
    pub(crate) async fn take(
        peers: &Peers,
        learned: &LearnedMembership,
        identity: &NodeIdentity,
    ) -> Self {
        loop {
            let known = learned.newest();
            if let Some(Ok(stored)) = known.as_ref().map(convert::stored_membership) {
                peers.learn(stored.membership());
            }
            let members = known.as_ref().and_then(|known| known.membership.as_ref());
            let survey = Self::ask_members(peers, members, identity).await;
            survey.responses().for_each(|status| learned.record(status.membership.as_ref()));
            if learned.newest() == known || survey.check_admission().is_err() {
                return survey;
            }
        }
    }

    async fn ask_members(
        peers: &Peers,
        members: Option<&proto::Membership>,
        identity: &NodeIdentity,
    ) -> Self {
        let cluster = &*identity.cluster_id();
        let locate = |(id, node): (&u64, &proto::NodeInfo)| {
            (*id, identity.locate_member(*id, &convert::member_addresses(node)).peer_addr)
        };
        let own_entry = members.and_then(|members| members.nodes.get(&peers.node_id()));
        let own_entry = own_entry.map(convert::member_addresses);
        let (mut addresses, mut configs): (BTreeMap<u64, String>, Vec<Vec<u64>>) = match members {
            Some(members) => (
                members.nodes.iter().map(locate).collect(),
                members.configs.iter().map(|voters| voters.ids.clone()).collect(),
            ),
            None => (
                peers.all().into_iter().map(|(id, node)| (id, node.peer_addr)).collect(),
                vec![peers.voters()],
            ),
        };
        addresses.remove(&peers.node_id());
        configs.retain(|voters| !voters.is_empty());
        let requests = addresses.iter().map(|(&id, address)| async move {
            let target = Some(peers.target(id));
            let request = proto::StatusRequest { target, asks_membership: true, membership: None };
            let mut client = peers.client_at(id, address, Lane::Control);
            let response = timeout(RESPONSE_TIMEOUT, client.status(request)).await;
            (id, response.ok().and_then(Result::ok).map(tonic::Response::into_inner))
        });
        let mut survey = Self { configs, own_entry, ..Self::default() };
        for (id, response) in join_all(requests).await {
            let is_foreign = response.as_ref().is_some_and(|status| {
                !cluster.is_empty() && !status.cluster_id.is_empty() && status.cluster_id != cluster
            });
            survey.foreign.extend(is_foreign.then_some(id));
            let is_voter = survey.configs.iter().any(|voters| voters.contains(&id));
            match response.filter(|_| !is_foreign) {
                Some(status) if is_voter => survey.voters.extend([(id, status)]),
                Some(status) => survey.learners.extend([(id, status)]),
                None => survey.silent.extend(is_voter.then_some(id)),
            }
        }
        survey
    }

    /// All responses from this cluster.
    pub(crate) fn responses(&self) -> impl Iterator<Item = &proto::StatusResponse> {
        self.voters.values().chain(self.learners.values())
    }

    /// Fails if a response shows that this node cannot be a member.
    pub(crate) fn check_admission(&self) -> Result<(), StartError> {
        if let Some(problem) = self.responses().find_map(describe_unsupported_level) {
            return Err(StartError::BinaryTooOld(problem));
        }
        if self.responses().any(|status| status.removed) {
            return Err(StartError::Refused(REMOVED.to_owned()));
        }
        Ok(())
    }

    /// Whether a voter has, or has lost, entries that a leader wrote.
    pub(crate) fn shows_earlier_leader(&self) -> bool {
        self.voters.values().filter(|status| status.initialized).any(|status| {
            status.last_log_id.is_some_and(|last| last.index > 0)
                || status.log_loss() == proto::LogLoss::Entries
        })
    }

    /// Returns an explanation if a majority of the voters is known to have lost log entries. The
    /// cluster must then wait, because they may have committed writes that no other node has. Call
    /// this only after all voters have responded: an ID without a response is taken to be this
    /// node.
    pub(crate) fn describe_lost_majority(&self, own_loss: proto::LogLoss) -> Option<String> {
        let has_lost = |id: &u64| {
            self.voters.get(id).map_or(own_loss == proto::LogLoss::Entries, has_lost_entries)
        };
        self.configs.iter().find_map(|voters| {
            let lost: Vec<u64> = voters.iter().copied().filter(has_lost).collect();
            (lost.len() > voters.len() / 2).then(|| {
                format!(
                    "a majority of the voters lost their logs ({}), so committed writes may be \
                     missing; restore a backup or run `aerodb cluster recover` on the best \
                     remaining node",
                    name_nodes(lost)
                )
            })
        })
    }

    /// The highest term that a voter knows of.
    pub(crate) fn highest_term(&self) -> u64 {
        let terms = self.voters.values().flat_map(|status| {
            let entries = [status.last_log_id, status.applied].map(|id| Some(id?.term));
            entries.into_iter().chain([status.vote.map(|vote| vote.term)])
        });
        terms.flatten().max().unwrap_or(0)
    }

    /// The voters that did not respond, for an operator; `None` if all did.
    pub(crate) fn describe_silent_voters(&self) -> Option<String> {
        let silent = name_nodes(self.silent.iter().copied());
        let foreign = name_nodes(self.foreign.intersection(&self.silent).copied());
        match (silent.is_empty(), foreign.is_empty()) {
            (true, _) => None,
            (false, true) => Some(silent),
            (false, false) => Some(format!("{silent} (another cluster responds as {foreign})")),
        }
    }
}

/// Whether a member is known to have lost log entries that it has not relearned yet.
pub(crate) fn has_lost_entries(status: &proto::StatusResponse) -> bool {
    status.log_loss() == proto::LogLoss::Entries
}

/// For example, "node 1, node 3".
pub(crate) fn name_nodes(ids: impl IntoIterator<Item = u64>) -> String {
    ids.into_iter().map(|id| format!("node {id}")).collect::<Vec<_>>().join(", ")
}

/// Why this binary is too old for the responding member's cluster, if it is.
pub(crate) fn describe_unsupported_level(member: &proto::StatusResponse) -> Option<String> {
    let (theirs, known) = (member.cluster_feature_level, proto::FEATURE_LEVEL);
    (theirs > known).then(|| {
        format!(
            "the cluster is at feature level {theirs}, but this binary only supports up to \
             {known}: upgrade this node"
        )
    })
}
