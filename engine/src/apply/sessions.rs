//! Stores the outcome of each command until the submitting node acknowledges it, so that a resent
//! command gets its original outcome and does not run twice (rule 5).

use std::collections::{BTreeMap, BTreeSet};

use aerodb_proto as proto;
use prost::Message;

use super::effects::EffectWriter;
use crate::base::ranges::RangeSet;
use crate::storage::error::Error;
use crate::storage::state::{META, keys, record};

/// The outcomes in the current run, which is the log entries that are applied as one batch.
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
    pub(super) fn remember_outcomes(&mut self) {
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

    /// Opens a session whose ID is this entry's `seq`, and deletes the node's previous session and
    /// its outcomes.
    pub(super) fn new_session(&mut self, node_id: u64) -> Result<(), Error> {
        let pointer = keys::node_session(node_id);
        if let Some(former) = self.get_meta(&pointer)? {
            let former = record::number(&former)?;
            self.delete_meta(keys::session(former));
            let (from, to) = keys::outcomes_from(former, 0);
            self.batch.delete_range(META, from, to);
            self.outcomes.entry.remove(&former);
            self.outcomes.records.retain(|(session, _)| *session != former);
        }
        let session = proto::Session { node_id, acknowledged: Vec::new() };
        self.put_meta(keys::session(self.meta.seq), session.encode_to_vec());
        self.put_meta(pointer, self.meta.seq.to_be_bytes().to_vec());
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
        self.forget_outcomes(ack.session, before, acknowledged.contiguous_end())?;
        session.acknowledged = acknowledged.to_proto();
        self.put_meta(key, session.encode_to_vec());
        Ok(())
    }

    /// Deletes the records that are fully acknowledged now that the acknowledged prefix has grown
    /// from `before` to `until`. A stalled command delays the deletion of later records, but only
    /// until its request times out.
    fn forget_outcomes(&mut self, session: u64, before: u64, until: u64) -> Result<(), Error> {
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
