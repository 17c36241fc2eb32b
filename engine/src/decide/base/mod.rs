//! The basics that all of `decide` uses: decisions, errors, timestamps, and the parsing and
//! patching of documents. Rule numbers refer to "The nine rules" in `docs/design/replication.md`.

pub(super) mod change;
pub(super) mod detachable;
pub(super) mod error;
pub(super) mod response_size;
pub(super) mod stored;
pub(super) mod times;

use aerodb_proto as proto;
use proto::{Effect, Outcome, Refusal, outcome};

/// Outcome of a command.
#[derive(Clone, Debug, PartialEq)]
pub enum CommandVerdict {
    /// Its effects are in the entry under construction. The outcome is valid once that entry is
    /// applied.
    Proposed(Outcome),
    /// It writes nothing: a refusal, a no-op, or the response of an earlier attempt. The response
    /// is a linearizable read (rule 4). It can be sent once the entry `after_seq` is applied and a
    /// ReadIndex that starts after this decision has succeeded.
    Read {
        /// The response.
        outcome: Outcome,
        /// The entry that must be applied first.
        after_seq: u64,
    },
    /// The sequence number was already acknowledged, so this is an old message that no caller waits
    /// for.
    Stale,
    /// The session has ended. The outcome of an earlier attempt is unknown.
    SessionGone,
    /// Close the entry under construction, and then decide the command again.
    EntryFull,
}

/// Result of deciding one operation.
pub(super) enum OperationDecision {
    /// It changes documents or the catalog: it takes the next revision.
    Change { effects: Vec<Effect>, result: proto::outcome::Result },
    /// It changes only what carries no revision (sessions, watermarks).
    Internal { effects: Vec<Effect>, result: proto::outcome::Result },
    /// It changes nothing and succeeds, at this revision.
    Noop { revision: u64, result: proto::outcome::Result },
}

impl OperationDecision {
    pub(super) fn into_result(self) -> proto::outcome::Result {
        let (Self::Change { result, .. }
        | Self::Internal { result, .. }
        | Self::Noop { result, .. }) = self;
        result
    }
}

pub(super) fn refusal(code: &str, detail: impl Into<String>) -> Refusal {
    Refusal { code: code.into(), detail: detail.into(), ..Refusal::default() }
}

/// Returns `outcome` without document bodies, which is the form in which it is stored. The response
/// to a retried command reads the bodies from the state (rule 6).
pub(super) fn without_bodies(outcome: &Outcome) -> Outcome {
    let Some(proto::outcome::Result::Documents(documents)) = &outcome.result else {
        let mut record = outcome.clone();
        record.documents_mut().for_each(|(_, document)| document.body.clear());
        return record;
    };
    // There can be many documents, so avoid cloning each body only to clear it.
    let bodiless = |one: &proto::DocumentRef| {
        let (id, revision, body) = (one.id.clone(), one.revision, bytes::Bytes::new());
        proto::DocumentRef { id, revision, body }
    };
    let record = proto::Documents {
        collection: documents.collection.clone(),
        documents: documents.documents.iter().map(bodiless).collect(),
        ..*documents
    };
    Outcome { result: Some(proto::outcome::Result::Documents(record)), ..*outcome }
}

pub(super) const DONE: outcome::Result =
    outcome::Result::Done(proto::Done { kept: Vec::new(), kept_because: String::new() });

/// The revision and the time that a command gets if it changes anything.
#[derive(Clone, Copy)]
pub(super) struct CommitStamp {
    pub(super) revision: u64,
    pub(super) time_ms: u64,
}

/// A command's session and sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CommandNumber {
    /// The session ID. It is the value of the cluster's batch counter (`seq`) for the log entry
    /// that opened the session.
    pub session: u64,
    /// The command's sequence number within the session.
    pub number: u64,
    /// True if the command was never sent to a leader before, so it cannot have been decided.
    pub first_attempt: bool,
}
