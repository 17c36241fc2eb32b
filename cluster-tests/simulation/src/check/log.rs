//! Invariants of the logs: votes are kept, a term has one leader, the same place holds the same
//! entry everywhere, and nothing that was durable is lost.

use std::collections::BTreeMap;
use std::ops::Range;

use aerodb_engine::kv::{StoreWrite, WriteBatch};
use aerodb_proto as proto;
use bytes::Bytes;
use prost::Message;
use xxhash_rust::xxh3::xxh3_64;

use super::records::{self, CheckedRecordKey, ENTRY, META};
use super::{CheckedEntry, InvariantChecker, SimLogId};
use crate::store::{SimStoreContent, SimStoreRole};
use crate::trace;

impl InvariantChecker {
    pub(super) fn log_wrote(
        &mut self,
        id: u64,
        batch: &WriteBatch,
        content: &SimStoreContent,
        durable: bool,
    ) {
        for write in batch.writes() {
            match write {
                StoreWrite::Put { cf, key, value } if *cf == ENTRY => {
                    self.entry(id, key, value, content)
                }
                StoreWrite::Put { cf, key, value } if *cf == META => {
                    self.log_record(id, key, value)
                }
                StoreWrite::DeleteRange { cf, from, to } if *cf == ENTRY && from.is_empty() => {
                    self.check_discarded(id, records::index(to));
                }
                StoreWrite::DeleteRange { cf, from, to } if *cf == ENTRY => {
                    self.truncated(id, records::index(from), records::index(to));
                }
                _ => {}
            }
        }
        if durable {
            let synced = std::mem::take(&mut self.node(id).unsynced);
            trace::detail(|| format!("n{id} has durably {synced:?}"));
            for (at, under) in synced {
                self.node(id).held.insert(at);
                if let Some(entry) = self.entries.get_mut(&at) {
                    entry.holders.entry(id).or_insert(under);
                }
            }
        }
    }

    fn entry(&mut self, id: u64, key: &[u8], value: &Bytes, content: &SimStoreContent) {
        let Some(entry) = records::entry(value) else {
            return self.violate(format!("n{id} wrote an entry that cannot be read"));
        };
        let at = SimLogId::from(entry.log_id.unwrap_or_default());
        if records::index(key) != at.index {
            self.violate(format!(
                "n{id} wrote entry {at:?} in the place of {}",
                records::index(key)
            ));
        }
        let before = at.index.checked_sub(1).and_then(|before| {
            let node = self.nodes.get(&id)?;
            let purged =
                node.purged.filter(|purged| purged.index == before).map(|purged| purged.term);
            node.log.get(&before).copied().or(purged).or_else(|| records::term_of(content, before))
        });
        // Entries after the new one would reappear after a crash.
        if let Some(former) = self.node(id).log.insert(at.index, at.term)
            && former != at.term
        {
            self.violate(format!(
                "n{id} writes {at:?} over an entry of term {former} that it has not removed"
            ));
        }
        let node = self.node(id);
        let under = node.vote.map_or(0, |vote| vote.term);
        node.unsynced.push((at, under));
        self.appears(id, at, before, entry);
    }

    /// `entry` is in the log of `id`, behind one of term `before`.
    fn appears(&mut self, id: u64, at: SimLogId, before: Option<u64>, entry: proto::LogEntry) {
        let hash = xxh3_64(&entry.encode_to_vec());
        trace::fold(&[1, id, at.index, at.term, hash]);
        trace::detail(|| format!("n{id} writes {at:?} behind term {before:?}"));
        let (batch, membership) = match entry.payload {
            Some(proto::log_entry::Payload::Batch(batch)) => (Some(batch), None),
            Some(proto::log_entry::Payload::Membership(membership)) => (None, Some(membership)),
            _ => (None, None),
        };
        match self.entries.get(&at) {
            None => {
                self.coverage.entries += 1;
                let former = before
                    .zip(at.index.checked_sub(1))
                    .map(|(term, index)| SimLogId { index, term });
                let former = former
                    .and_then(|former| self.entries.get(&former))
                    .map_or(0, |entry| entry.members);
                let members = self.members.enter(at, former, membership.as_ref());
                self.entries.insert(
                    at,
                    CheckedEntry { before, hash, members, batch, holders: BTreeMap::new() },
                );
                if before.is_none_or(|before| before != at.term) {
                    self.first_of_term(at);
                }
            }
            // Log matching: the same place holds the same entry behind the same entry, everywhere
            // and for ever.
            Some(known) if known.hash != hash || (known.before != before && before.is_some()) => {
                let known = (known.hash, known.before);
                self.violate(format!(
                    "log matching: n{id} has {:?} at {at:?}, another has {known:?}",
                    (hash, before)
                ));
            }
            Some(_) => {}
        }
    }

    /// Leader completeness: the first entry of a term stands behind everything committed before.
    fn first_of_term(&mut self, at: SimLogId) {
        if at.term > 0 {
            self.coverage.terms += 1;
        }
        if let Some(other) = self.firsts.insert(at.term, at.index) {
            self.violate(format!("term {} begins at {other} and at {}", at.term, at.index));
        }
        // A leader that later ones have overtaken may write its first entry late: it need not have
        // what those committed.
        let before = self.committed.iter().rev().find(|(_, known)| known.by < at.term);
        if let Some(last) =
            before.map(|(index, known)| SimLogId { index: *index, term: known.term })
        {
            self.check_complete(at, last);
        }
    }

    /// A write that failed is in doubt: what it removes may be gone when the log is opened again.
    /// Whether it was allowed to remove that is no less a question.
    pub(super) fn log_failed(&mut self, id: u64, batch: &WriteBatch) {
        for write in batch.writes() {
            if let StoreWrite::DeleteRange { cf, from, to } = write
                && *cf == ENTRY
                && !from.is_empty()
            {
                let removed = records::index(from)..records::index(to);
                self.check_truncated(id, removed.clone());
                self.node(id).in_doubt.push(removed);
            }
        }
    }

    fn check_truncated(&mut self, id: u64, removed: Range<u64>) {
        let node = self.node(id);
        // Only a leader that later ones have overtaken may still have it removed.
        let under = node.vote.map_or(0, |vote| vote.term);
        let gone: Vec<(u64, u64)> =
            node.log.range(removed).map(|(index, term)| (*index, *term)).collect();
        for (index, term) in gone {
            if self
                .committed
                .get(&index)
                .is_some_and(|known| known.term == term && known.by <= under)
            {
                self.violate(format!(
                    "n{id} truncated entry {index} of term {term}, which is committed"
                ));
            }
        }
    }

    fn truncated(&mut self, id: u64, from: u64, to: u64) {
        self.check_truncated(id, from..to);
        self.node(id).log.retain(|index, _| !(from..to).contains(index));
        trace::fold(&[2, id, from, to]);
        trace::detail(|| format!("n{id} truncates {from}..{to}"));
        self.coverage.truncations += 1;
    }

    /// Entries may be discarded only after the purge that covers them was written.
    fn check_discarded(&mut self, id: u64, last: u64) {
        let purged = self.node(id).purged;
        if purged.is_none_or(|purged| purged.index < last) {
            self.violate(format!("n{id} discarded entries up to {last}, but purged {purged:?}"));
        }
    }

    fn log_record(&mut self, id: u64, key: &[u8], value: &Bytes) {
        match CheckedRecordKey::of(key) {
            Some(CheckedRecordKey::Vote) => match records::message::<proto::Vote>(value) {
                Some(vote) => self.vote(id, vote),
                None => self.violate(format!("n{id} wrote a vote that cannot be read")),
            },
            Some(CheckedRecordKey::Committed) => {
                if let Some(committed) = records::message::<proto::LogId>(value) {
                    self.check_committed(id, committed.into(), "says that it is committed");
                }
            }
            Some(CheckedRecordKey::Purged) => {
                if let Some(purged) = records::message::<proto::LogId>(value) {
                    self.purged(id, purged.into());
                }
            }
            None => {}
        }
    }

    fn vote(&mut self, id: u64, vote: proto::Vote) {
        trace::fold(&[3, id, vote.term, vote.node_id, u64::from(vote.committed)]);
        trace::detail(|| format!("n{id} votes {vote:?}"));
        let former = self.node(id).vote.replace(vote);
        if let Some(former) = former {
            // A node that voted for the loser follows the winner of the same term, but votes only
            // once.
            let again = vote.term == former.term && former.node_id != vote.node_id;
            let back = vote.term < former.term
                || (vote.term == former.term && former.committed && !vote.committed)
                || (again && (former.committed || !vote.committed));
            if back {
                self.violate(format!("n{id} took its vote back: {former:?}, then {vote:?}"));
            }
        }
        if vote.committed && vote.term > 0 {
            let leader = *self.leaders.entry(vote.term).or_insert(vote.node_id);
            if leader != vote.node_id {
                self.violate(format!(
                    "election safety: term {} is led by {leader} and {}",
                    vote.term, vote.node_id
                ));
            }
        }
    }

    fn purged(&mut self, id: u64, purged: SimLogId) {
        trace::fold(&[4, id, purged.index, purged.term]);
        trace::detail(|| format!("n{id} purges up to {purged:?}"));
        self.coverage.purges += 1;
        self.node(id).log.retain(|index, _| *index > purged.index);
        let former = self.node(id).purged.replace(purged);
        if former.is_some_and(|former| former.index > purged.index) {
            self.violate(format!("n{id} purged up to {purged:?} after {former:?}"));
        }
        let durable = self.node(id).durable;
        if durable < purged.index {
            self.violate(format!(
                "n{id} purged up to {purged:?} and its state is durable up to {durable}"
            ));
        }
        self.check_committed(id, purged, "purged it");
    }

    pub(super) fn opened_log(&mut self, id: u64, content: &SimStoreContent) {
        let (vote, purged) =
            (records::vote_of(content), records::purged_of(content).map(SimLogId::from));
        // Purged entries may still be stored, but are not part of the log.
        let kept: BTreeMap<u64, u64> = records::terms(content)
            .filter(|(index, _)| purged.is_none_or(|purged| purged.index < *index))
            .collect();
        if self.node(id).damaged.contains(&SimStoreRole::Log) {
            self.forget_damaged_log(id, vote, &kept, purged);
        }
        if let Some(former) = self.node(id).vote
            && vote.is_none_or(|vote| vote.term < former.term)
        {
            self.violate(format!("n{id} forgot its vote {former:?} and has {vote:?}"));
        }
        trace::detail(|| {
            format!("n{id} opens a log with {vote:?}, {:?}, {purged:?}", kept.last_key_value())
        });
        let lost: Vec<SimLogId> = self.lost(id, &kept, purged);
        if let Some(at) = lost.first() {
            self.violate(format!(
                "n{id} lost {} entries that were durable, {at:?} first",
                lost.len()
            ));
        }
        self.survived(id, content, &kept, purged);
        let node = self.node(id);
        (node.vote, node.purged, node.log) = (vote.or(node.vote), purged, kept);
        node.in_doubt.clear();
    }

    /// A damaged log may have lost entries and its vote. The node's acknowledgements still count,
    /// so election safety and leader completeness must hold without them.
    fn forget_damaged_log(
        &mut self,
        id: u64,
        vote: Option<proto::Vote>,
        kept: &BTreeMap<u64, u64>,
        purged: Option<SimLogId>,
    ) {
        self.coverage.durable_entries_lost += self.lost(id, kept, purged).len() as u64;
        let former = std::mem::replace(&mut self.node(id).vote, vote);
        self.coverage.votes_lost += u64::from(former != vote);
        self.node(id).held.clear();
    }

    /// Everything left after a crash is durable, including failed writes, which may have reached
    /// the disk.
    fn survived(
        &mut self,
        id: u64,
        content: &SimStoreContent,
        kept: &BTreeMap<u64, u64>,
        purged: Option<SimLogId>,
    ) {
        let under = records::vote_of(content).map_or(0, |vote| vote.term);
        for (_, value) in content.iter(ENTRY) {
            let Some(entry) = records::entry(value) else { continue };
            let at = SimLogId::from(entry.log_id.unwrap_or_default());
            if !kept.contains_key(&at.index) {
                continue;
            }
            let before = at.index.checked_sub(1).and_then(|index| {
                let purged =
                    purged.filter(|purged| purged.index == index).map(|purged| purged.term);
                kept.get(&index).copied().or(purged)
            });
            self.appears(id, at, before, entry);
            self.node(id).held.insert(at);
            if let Some(entry) = self.entries.get_mut(&at) {
                entry.holders.entry(id).or_insert(under);
            }
        }
    }

    /// Entries that were durable in the log of `id` and are not in `kept`, nor purged.
    fn lost(&self, id: u64, kept: &BTreeMap<u64, u64>, purged: Option<SimLogId>) -> Vec<SimLogId> {
        let Some(node) = self.nodes.get(&id) else { return Vec::new() };
        let missing = |(&index, &term): (&u64, &u64)| {
            let at = SimLogId { index, term };
            let held = node.held.contains(&at);
            let gone =
                kept.get(&index) != Some(&term) && purged.is_none_or(|purged| purged.index < index);
            let in_doubt = node.in_doubt.iter().any(|removed| removed.contains(&index));
            (held && gone && !in_doubt).then_some(at)
        };
        node.log.iter().filter_map(missing).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A truncation can reach the disk although its write failed. Only the entries in its range are
    /// excused, and only until the log is reopened.
    #[test]
    fn failed_truncation_may_have_reached_the_disk() {
        let mut checker = InvariantChecker::new(3);
        let hold_entry = |checker: &mut InvariantChecker, index| {
            checker.node(2).held.insert(SimLogId { index, term: 1 });
            checker.node(2).log.insert(index, 1);
        };
        hold_entry(&mut checker, 4);
        hold_entry(&mut checker, 5);
        let mut truncation = WriteBatch::new();
        truncation.delete_range(ENTRY, 5_u64.to_be_bytes(), 6_u64.to_be_bytes());
        checker.log_failed(2, &truncation);
        assert_eq!(checker.lost(2, &BTreeMap::new(), None), [SimLogId { index: 4, term: 1 }]);

        let empty = SimStoreContent::new(2);
        checker.node(2).log.remove(&4);
        checker.opened_log(2, &empty);
        assert!(checker.violations().is_empty(), "{:?}", checker.violations());
        hold_entry(&mut checker, 5);
        checker.opened_log(2, &empty);
        assert_eq!(checker.violations().len(), 1);
    }

    #[test]
    fn a_disk_that_is_new_has_lost_nothing() {
        let mut checker = InvariantChecker::new(3);
        let at = SimLogId { index: 5, term: 1 };
        let holders = BTreeMap::from([(1, 1), (2, 1)]);
        checker
            .entries
            .insert(at, CheckedEntry { before: None, hash: 0, members: 0, batch: None, holders });
        checker.node(2).held.insert(at);
        checker.node(2).log.insert(5, 1);
        assert_eq!(checker.lost(2, &BTreeMap::new(), None), [at]);
        checker.wiped(2);
        // Written again, and gone again before it was durable.
        checker.node(2).log.insert(5, 1);
        assert!(checker.lost(2, &BTreeMap::new(), None).is_empty());
        assert_eq!(
            checker.committed_by(SimLogId { index: 5, term: 1 }),
            Some(1),
            "it was acknowledged before"
        );
    }
}
