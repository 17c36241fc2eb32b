//! Conversion between openraft's messages and protobuf. Incoming messages are validated here,
//! because openraft panics on messages that no correct peer sends.

use aerodb_proto as proto;
use openraft::raft::{
    AppendEntriesRequest, AppendError, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use tonic::Status;

use crate::base::convert;
use crate::base::types::{LogId, ReplicatedEntry, TypeConfig, Vote};

use crate::base::identity::GROUP;

pub(crate) type Append = AppendEntriesRequest<TypeConfig>;
pub(crate) type AppendResult = openraft::raft::AppendResult<TypeConfig>;
pub(crate) type Ballot = VoteRequest<TypeConfig>;
pub(crate) type VoteResult = VoteResponse<TypeConfig>;
pub(crate) type LeaderTransfer = TransferLeaderRequest<TypeConfig>;
pub(crate) type LeaderTransferResult = TransferLeaderResponse<TypeConfig>;

/// The wire codes for a rejected leadership transfer.
const VOTE_CHANGED: &str = "vote_changed";
const LOG_NOT_FLUSHED: &str = "log_not_flushed";

pub(crate) fn append_to_wire(request: &Append, target: proto::Target) -> proto::AppendRequest {
    proto::AppendRequest {
        target: Some(target),
        vote: Some(convert::vote_proto(&request.vote)),
        prev_log_id: optional_to_wire(request.prev_log_id.as_ref()),
        entries: request.entries.iter().map(convert::encode_entry).collect(),
        leader_commit: optional_to_wire(request.leader_commit.as_ref()),
    }
}

/// Decodes and validates an append request. The entries share the message's bytes.
pub(crate) fn append_from_wire(message: proto::AppendRequest) -> Result<Append, Status> {
    let vote = convert::required_vote(message.vote.as_ref())?;
    let prev_log_id = message.prev_log_id.as_ref().map(convert::log_id);
    let entries =
        message.entries.into_iter().map(convert::decode_entry).collect::<Result<Vec<_>, _>>()?;
    check_append(&vote, prev_log_id.as_ref(), &entries)?;
    Ok(Append {
        vote,
        prev_log_id,
        entries,
        leader_commit: message.leader_commit.as_ref().map(convert::log_id),
    })
}

/// Checks that the sender is an elected leader, that the entries are consecutive, and that none is
/// from a later term than the leader's.
fn check_append(
    vote: &Vote,
    prev: Option<&LogId>,
    entries: &[ReplicatedEntry],
) -> Result<(), Status> {
    if !vote.committed {
        return Err(Status::invalid_argument(
            "received entries from a node that is not an elected leader",
        ));
    }
    let mut next = prev.map_or(Some(0), |id| id.index().checked_add(1));
    let mut term = prev.map_or(0, |id| id.committed_leader_id().term);
    for entry in entries {
        let (id, entry_term) = (&entry.log_id, entry.log_id.committed_leader_id().term);
        if Some(id.index()) != next || entry_term < term || entry_term > vote.leader_id.term {
            return Err(Status::invalid_argument(format!(
                "entry {id} does not follow the previous entry"
            )));
        }
        (next, term) = (id.index().checked_add(1), entry_term);
    }
    Ok(())
}

pub(crate) fn appended_to_wire(result: &AppendResult) -> proto::AppendResponse {
    use proto::append_response::Result as Wire;
    let result = match result {
        Ok(matched) => Wire::Matched(proto::Matched { log_id: optional_to_wire(matched.as_ref()) }),
        Err(AppendError::Conflict { log_id, .. }) => Wire::Conflict(convert::log_id_proto(log_id)),
        Err(AppendError::HigherVote(vote)) => Wire::HigherVote(convert::vote_proto(vote)),
    };
    proto::AppendResponse { group: GROUP, result: Some(result) }
}

pub(crate) fn appended_from_wire(message: &proto::AppendResponse) -> Result<AppendResult, Status> {
    use proto::append_response::Result as Wire;
    match &message.result {
        Some(Wire::Matched(matched)) => Ok(Ok(matched.log_id.as_ref().map(convert::log_id))),
        Some(Wire::Conflict(id)) => {
            Ok(Err(AppendError::Conflict { log_id: convert::log_id(id), hint: None }))
        }
        Some(Wire::HigherVote(vote)) => Ok(Err(AppendError::HigherVote(convert::vote(vote)))),
        None => Err(Status::invalid_argument(
            "the AppendEntries response type is not supported by this version",
        )),
    }
}

pub(crate) fn ballot_to_wire(request: &Ballot, target: proto::Target) -> proto::VoteRequest {
    proto::VoteRequest {
        target: Some(target),
        vote: Some(convert::vote_proto(&request.vote)),
        last_log_id: optional_to_wire(request.last_log_id.as_ref()),
        leadership_transfer: request.leadership_transfer_from.is_some(),
        transfer_from: request.leadership_transfer_from.as_ref().map(convert::vote_proto),
    }
}

pub(crate) fn ballot_from_wire(message: &proto::VoteRequest) -> Result<Ballot, Status> {
    let vote = convert::required_vote(message.vote.as_ref())?;
    let mut ballot = Ballot::new(vote, message.last_log_id.as_ref().map(convert::log_id));
    ballot.leadership_transfer_from = message.transfer_from.as_ref().map(convert::vote);
    Ok(ballot)
}

pub(crate) fn voted_to_wire(response: &VoteResult) -> proto::VoteResponse {
    proto::VoteResponse {
        group: GROUP,
        vote: Some(convert::vote_proto(&response.vote)),
        granted: response.vote_granted,
        last_log_id: optional_to_wire(response.last_log_id.as_ref()),
    }
}

pub(crate) fn voted_from_wire(message: &proto::VoteResponse) -> Result<VoteResult, Status> {
    let vote = convert::required_vote(message.vote.as_ref())?;
    Ok(VoteResult::new(vote, message.last_log_id.as_ref().map(convert::log_id), message.granted))
}

pub(crate) fn transfer_to_wire(
    request: &LeaderTransfer,
    target: proto::Target,
) -> proto::TransferLeaderRequest {
    proto::TransferLeaderRequest {
        target: Some(target),
        from_leader: Some(convert::vote_proto(request.from_leader())),
        to_node_id: *request.to_node_id(),
        last_log_id: optional_to_wire(request.last_log_id()),
    }
}

pub(crate) fn transfer_from_wire(
    message: &proto::TransferLeaderRequest,
) -> Result<LeaderTransfer, Status> {
    let from = convert::required_vote(message.from_leader.as_ref())?;
    Ok(LeaderTransfer::new(
        from,
        message.to_node_id,
        message.last_log_id.as_ref().map(convert::log_id),
    ))
}

pub(crate) fn transferred_to_wire(
    response: &LeaderTransferResult,
) -> proto::TransferLeaderResponse {
    let mut message = proto::TransferLeaderResponse { group: GROUP, ..Default::default() };
    match response {
        Ok(()) => {}
        Err(TransferLeaderError::VoteChanged { actual, .. }) => {
            message.refused = VOTE_CHANGED.to_owned();
            message.actual_vote = Some(convert::vote_proto(actual));
        }
        Err(TransferLeaderError::LogNotFlushed { actual, .. }) => {
            message.refused = LOG_NOT_FLUSHED.to_owned();
            message.actual_log_id = optional_to_wire(actual.as_ref());
        }
    }
    message
}

/// Decodes the response to `request`.
pub(crate) fn transferred_from_wire(
    message: &proto::TransferLeaderResponse,
    request: &LeaderTransfer,
) -> Result<LeaderTransferResult, Status> {
    match message.refused.as_str() {
        "" => Ok(Ok(())),
        VOTE_CHANGED => Ok(Err(TransferLeaderError::VoteChanged {
            expected: *request.from_leader(),
            actual: convert::required_vote(message.actual_vote.as_ref())?,
        })),
        LOG_NOT_FLUSHED => Ok(Err(TransferLeaderError::LogNotFlushed {
            expected: request.last_log_id().copied(),
            actual: message.actual_log_id.as_ref().map(convert::log_id),
        })),
        other => Err(Status::failed_precondition(format!("leadership check failed: {other}"))),
    }
}

fn optional_to_wire(id: Option<&LogId>) -> Option<proto::LogId> {
    id.map(convert::log_id_proto)
}
