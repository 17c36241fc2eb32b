//! Deduplicates commands (rule 5 in `docs/design/replication.md`).
//!
//! Each node opens a session and gives every command that it submits a sequence number. The outcome
//! of a logged command is stored under that number. If the node resends the command, for example
//! after a leader change, it gets the stored outcome and the command does not run again. Once the
//! node has received an outcome, it *acknowledges* the number, and the outcome is deleted.

use std::collections::HashMap;

use aerodb_proto as proto;
use prost::Message;
use proto::{NumberRange, OpenSession, Outcome, effect::Kind};

use crate::base::ranges::RangeSet;
use crate::decide::base::error::DecideError;
use crate::decide::base::{CommandNumber, OperationDecision, refusal};
use crate::decide::overlay::Overlay;
use crate::planted;
use crate::storage::error::Error;
use crate::storage::state::{META, keys, record};

/// What the leader knows about a submitted command.
pub(in crate::decide) enum CommandNumberState {
    /// No outcome is stored, so the command must be decided.
    New,
    /// The session has ended, so the outcome of an earlier attempt is unknown.
    Gone,
    /// The submitting node has already received the outcome, so this is a delayed duplicate.
    Acknowledged,
    /// The command is a duplicate. Holds the original outcome.
    Decided(Outcome),
}

/// The sessions as of the last decision, with `None` for one that has ended. The cache stays valid,
/// because only the decider that owns it changes sessions.
#[derive(Default)]
pub(in crate::decide) struct SessionCache {
    sessions: HashMap<u64, Option<CachedSession>>,
    /// The current session ID of each node.
    by_node: HashMap<u64, u64>,
}

struct CachedSession {
    /// The sequence numbers whose outcomes the session's node has received.
    acknowledged: RangeSet,
}

impl Overlay {
    /// Looks up the state of `number`.
    pub(in crate::decide) fn look_up(
        &mut self,
        number: CommandNumber,
    ) -> Result<CommandNumberState, Error> {
        let Some(session) = self.load_session(number.session)? else {
            // `planted!` is a deliberate bug that tests must detect. It is false in normal builds.
            return Ok(if planted!("session-lives-twice") {
                CommandNumberState::New
            } else {
                CommandNumberState::Gone
            });
        };
        if session.acknowledged.contains(number.number) {
            return Ok(CommandNumberState::Acknowledged);
        }
        if let Some(outcome) = self.outcome(number)? {
            return Ok(CommandNumberState::Decided(outcome));
        }
        if number.first_attempt {
            return Ok(CommandNumberState::New);
        }
        Ok(self
            .applied_outcome(number)?
            .map_or(CommandNumberState::New, CommandNumberState::Decided))
    }

    /// Looks up an outcome in the applied state. Each record stores several outcomes and is keyed
    /// by their highest sequence number. The scan is short, because acknowledged records are
    /// deleted.
    fn applied_outcome(&self, number: CommandNumber) -> Result<Option<Outcome>, Error> {
        let snapshot = self.snapshot();
        let (from, to) = keys::outcomes_from(number.session, number.number);
        let mut scan = snapshot.scan(META, &from, &to, false);
        while let Some((_, value)) = scan.next()? {
            let record =
                proto::Outcomes::decode(value).map_err(|e| Error::malformed("outcomes", e))?;
            if let Some(found) = record.outcomes.into_iter().find(|one| one.number == number.number)
            {
                return Ok(found.outcome);
            }
        }
        Ok(None)
    }

    fn load_session(&mut self, id: u64) -> Result<Option<&mut CachedSession>, Error> {
        if !self.sessions.sessions.contains_key(&id) {
            let found = match self.get_meta(&keys::session(id))? {
                None => None,
                Some(bytes) => {
                    let session = proto::Session::decode(&*bytes)
                        .map_err(|e| Error::malformed("a session", e))?;
                    let acknowledged = RangeSet::from_proto(&session.acknowledged);
                    self.sessions.by_node.insert(session.node_id, id);
                    Some(CachedSession { acknowledged })
                }
            };
            self.sessions.sessions.insert(id, found);
        }
        Ok(self.sessions.sessions.get_mut(&id).and_then(Option::as_mut))
    }

    /// Records that the session's node has received the outcomes in `ranges`. Returns the ranges
    /// that were not acknowledged before.
    pub(in crate::decide) fn acknowledge(
        &mut self,
        session: u64,
        ranges: &[NumberRange],
    ) -> Result<Vec<NumberRange>, Error> {
        let Some(view) = self.load_session(session)? else { return Ok(Vec::new()) };
        let new =
            ranges.iter().flat_map(|range| view.acknowledged.insert_new(range.first, range.last));
        Ok(new.map(|(first, last)| NumberRange { first, last }).collect())
    }
}

/// Opens a session for a node, and ends the node's previous session.
pub(in crate::decide) fn open(
    overlay: &mut Overlay,
    open: &OpenSession,
    session_id: u64,
) -> Result<OperationDecision, DecideError> {
    if open.node_id == 0 {
        return Err(refusal("invalid_request", "cannot open a session without a node ID").into());
    }
    // Find the node's previous session in the cache, or else in storage. It is only marked as ended
    // here; apply deletes its record.
    let former = match overlay.sessions.by_node.insert(open.node_id, session_id) {
        Some(former) => Some(former),
        None => {
            let bytes = overlay.get_meta(&keys::node_session(open.node_id))?;
            bytes.map(|bytes| record::number(&bytes)).transpose().map_err(Error::from)?
        }
    };
    if let Some(former) = former {
        overlay.sessions.sessions.insert(former, None);
    }
    overlay
        .sessions
        .sessions
        .insert(session_id, Some(CachedSession { acknowledged: RangeSet::default() }));
    let effect = Kind::NewSession(proto::NewSession { node_id: open.node_id });
    Ok(OperationDecision::Internal {
        effects: vec![proto::Effect { kind: Some(effect) }],
        result: proto::outcome::Result::Session(proto::SessionOpened { session: session_id }),
    })
}
