//! Conversions between openraft's types and the protobuf storage and wire formats (A9).

use std::collections::{BTreeMap, BTreeSet};

use aerodb_proto as proto;
use prost::Message;

use crate::base::types::{
    CommittedLeaderId, LogId, MemberAddresses, Membership, Payload, Proposal, ReplicatedEntry,
    StoredMembership, Vote,
};

/// A message that cannot be decoded because it is corrupted or comes from a newer version.
#[derive(Debug, thiserror::Error)]
#[error("cannot decode a stored or received {what}: {detail}")]
pub(crate) struct MalformedMessage {
    what: &'static str,
    detail: String,
}

impl MalformedMessage {
    fn new(what: &'static str, detail: impl ToString) -> Self {
        Self { what, detail: detail.to_string() }
    }
}

impl From<MalformedMessage> for std::io::Error {
    fn from(error: MalformedMessage) -> Self {
        std::io::Error::new(std::io::ErrorKind::InvalidData, error)
    }
}

impl From<MalformedMessage> for tonic::Status {
    fn from(error: MalformedMessage) -> Self {
        tonic::Status::invalid_argument(error.to_string())
    }
}

pub(crate) fn log_id(id: &proto::LogId) -> LogId {
    LogId::new(CommittedLeaderId::new(id.term), id.index)
}

pub(crate) fn log_id_proto(id: &LogId) -> proto::LogId {
    proto::LogId { term: id.committed_leader_id().term, index: id.index() }
}

pub(crate) fn vote(vote: &proto::Vote) -> Vote {
    if vote.committed {
        Vote::new_committed(vote.term, vote.node_id)
    } else {
        Vote::new(vote.term, vote.node_id)
    }
}

pub(crate) fn vote_proto(vote: &Vote) -> proto::Vote {
    proto::Vote {
        term: vote.leader_id.term,
        node_id: vote.leader_id.voted_for,
        committed: vote.committed,
    }
}

/// Converts a required vote field.
pub(crate) fn required_vote(found: Option<&proto::Vote>) -> Result<Vote, MalformedMessage> {
    found.map(vote).ok_or_else(|| MalformedMessage::new("vote", "the field is missing"))
}

pub(crate) fn member_addresses(node: &proto::NodeInfo) -> MemberAddresses {
    MemberAddresses {
        http_addr: node.http_addr.clone(),
        peer_addr: node.peer_addr.clone(),
        generation: node.generation,
    }
}

pub(crate) fn membership(message: &proto::Membership) -> Result<Membership, MalformedMessage> {
    let configs = message
        .configs
        .iter()
        .map(|set| set.ids.iter().copied().collect::<BTreeSet<_>>())
        .collect();
    let nodes: BTreeMap<u64, MemberAddresses> =
        message.nodes.iter().map(|(id, node)| (*id, member_addresses(node))).collect();
    Membership::new(configs, nodes).map_err(|e| MalformedMessage::new("membership", e))
}

pub(crate) fn membership_proto(membership: &Membership) -> proto::Membership {
    let configs = membership.get_joint_config().iter();
    let nodes = membership.nodes();
    proto::Membership {
        configs: configs
            .map(|set| proto::VoterSet { ids: set.iter().copied().collect() })
            .collect(),
        nodes: nodes
            .map(|(id, node)| {
                let info = proto::NodeInfo {
                    http_addr: node.http_addr.clone(),
                    peer_addr: node.peer_addr.clone(),
                    generation: node.generation,
                };
                (*id, info)
            })
            .collect(),
    }
}

pub(crate) fn stored_membership(
    message: &proto::StoredMembership,
) -> Result<StoredMembership, MalformedMessage> {
    let configuration = match &message.membership {
        Some(found) if !found.configs.is_empty() => membership(found)?,
        _ => Membership::default(),
    };
    Ok(StoredMembership::new(message.log_id.as_ref().map(log_id), configuration))
}

pub(crate) fn stored_membership_proto(stored: &StoredMembership) -> proto::StoredMembership {
    let log_id = stored.log_id().as_ref().map(log_id_proto);
    proto::StoredMembership { log_id, membership: Some(membership_proto(stored.membership())) }
}

/// Encodes an entry in its storage and wire format.
pub(crate) fn encode_entry(entry: &ReplicatedEntry) -> bytes::Bytes {
    let payload = match &entry.payload {
        Payload::Blank => proto::log_entry::Payload::Blank(true),
        Payload::Normal(proposal) => proto::log_entry::Payload::Batch(proposal.0.clone()),
        Payload::Membership(found) => {
            proto::log_entry::Payload::Membership(membership_proto(found))
        }
    };
    proto::LogEntry { log_id: Some(log_id_proto(&entry.log_id)), payload: Some(payload) }
        .encode_to_vec()
        .into()
}

/// Decodes an entry. Its batch payload shares `bytes` instead of copying them.
pub(crate) fn decode_entry(bytes: bytes::Bytes) -> Result<ReplicatedEntry, MalformedMessage> {
    let message =
        proto::LogEntry::decode(bytes).map_err(|e| MalformedMessage::new("log entry", e))?;
    let id = message
        .log_id
        .ok_or_else(|| MalformedMessage::new("log entry", "the log ID is missing"))?;
    let payload = match message.payload {
        Some(proto::log_entry::Payload::Blank(_)) => Payload::Blank,
        Some(proto::log_entry::Payload::Batch(bytes)) => Payload::Normal(Proposal(bytes)),
        Some(proto::log_entry::Payload::Membership(found)) => {
            Payload::Membership(membership(&found)?)
        }
        None => {
            return Err(MalformedMessage::new(
                "log entry",
                "the entry type is not supported by this version",
            ));
        }
    };
    Ok(ReplicatedEntry { log_id: log_id(&id), payload })
}
