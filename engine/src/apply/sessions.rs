//! Stores the outcome of each command, so that a resent command gets its original outcome and does
//! not run twice.
//!
//! Each node submits commands in a *session*, and gives them increasing sequence numbers. It
//! *acknowledges* a number once it has received the outcome or stopped waiting, after which the
//! outcome can be deleted. One stored record holds all of a session's outcomes from one log entry,
//! and is keyed by their highest sequence number.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_proto as proto;
use prost::Message;

use super::effects::EffectWriter;
use crate::base::ranges::RangeSet;
use crate::storage::error::Error;
use crate::storage::state::{META, keys, record};

/// Tracks the outcomes of the current run: the log entries that are applied as one atomic batch.
#[derive(Default)]
pub(super) struct SessionOutcomes {
    /// The outcomes of the current entry, by session. Each session gets one record for all of them.
    entry: BTreeMap<u64, Vec<proto::NumberedOutcome>>,
    /// The records written in this run, as a session and the record's largest sequence number.
    records: BTreeSet<(u64, u64)>,
}

impl SessionOutcomes {
    pub(super) fn record(&mut self, session: u64, number: u64, outcome: proto::Outcome) {
        let outcome = proto::NumberedOutcome { number, outcome: Some(outcome) };
        self.entry.entry(session).or_default().push(outcome);
    }
}

impl EffectWriter<'_> {
    /// Writes the outcomes of the current entry, after its effects.
    pub(super) fn write_entry_outcomes(&mut self) {
        for (session, outcomes) in std::mem::take(&mut self.outcomes.entry) {
            let largest = outcomes.iter().map(|one| one.number).max().unwrap_or(0);
            self.outcomes.records.insert((session, largest));
            self.batch.put(
                META,
                keys::outcomes(session, largest),
                proto::Outcomes { outcomes }.encode_to_vec(),
            );
        }
    }

    /// Opens a session for a node, and deletes its previous session and outcomes. The session ID is
    /// `meta.seq`, the number of batches applied so far.
    pub(super) fn new_session(&mut self, node_id: u64) -> Result<(), Error> {
        let node_session_key = keys::node_session(node_id);
        if let Some(previous_session) = self.get_meta(&node_session_key)? {
            let previous_session = record::number(&previous_session)?;
            self.delete_meta(keys::session(previous_session));
            let (from, to) = keys::outcomes_from(previous_session, 0);
            self.batch.delete_range(META, from, to);
            self.outcomes.entry.remove(&previous_session);
            self.outcomes.records.retain(|(session, _)| *session != previous_session);
        }
        let session = proto::Session { node_id, acknowledged: Vec::new() };
        self.put_meta(keys::session(self.meta.seq), session.encode_to_vec());
        self.put_meta(node_session_key, self.meta.seq.to_be_bytes().to_vec());
        Ok(())
    }

    pub(super) fn acknowledge(&mut self, ack: &proto::SessionAck) -> Result<(), Error> {
        let key = keys::session(ack.session);
        // The session may have ended in the meantime.
        let Some(bytes) = self.get_meta(&key)? else { return Ok(()) };
        let mut session =
            proto::Session::decode(&*bytes).map_err(|e| Error::malformed("a session", e))?;
        let mut acknowledged = RangeSet::from_proto(&session.acknowledged);
        let before = acknowledged.contiguous_end();
        for range in &ack.ranges {
            acknowledged.insert(range.first, range.last);
        }
        self.delete_outcomes(ack.session, before, acknowledged.contiguous_end())?;
        session.acknowledged = acknowledged.to_proto();
        self.put_meta(key, session.encode_to_vec());
        Ok(())
    }

    /// Deletes the records whose highest sequence number is in `before + 1..=until`. All numbers up
    /// to `until` must be acknowledged. A stalled command therefore delays the deletion of later
    /// records, but only until its request times out.
    fn delete_outcomes(&mut self, session: u64, before: u64, until: u64) -> Result<(), Error> {
        if until <= before {
            return Ok(());
        }
        let (from, to) = keys::outcomes_between(session, before + 1, until);
        let snapshot = self.store.snapshot();
        let mut scan = snapshot.scan(META, &from, &to, false);
        while let Some((key, _)) = scan.next()? {
            self.batch.delete(META, key.to_vec());
        }
        drop(scan);
        // Also delete the records of this run, which are not in the store yet.
        let unwritten: Vec<_> = self
            .outcomes
            .records
            .range((session, before + 1)..=(session, until))
            .copied()
            .collect();
        for record in unwritten {
            self.outcomes.records.remove(&record);
            self.batch.delete(META, keys::outcomes(record.0, record.1));
        }
        Ok(())
    }
}
