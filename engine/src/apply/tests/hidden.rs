//! Tests that hidden batches are invisible until their commit, and that a revert restores the state
//! exactly. `apply/hidden.rs` defines batches, marks and runs.

use std::collections::{BTreeMap, BTreeSet};

use proto::hidden_batch::Action;

use super::*;
use crate::storage::kv::{Cf, KvSnapshot};
use crate::storage::state::entry_role::EntryRole;
use crate::storage::state::{CHANGE, DOC, HISTORY, INDEX, INDEX_HISTORY, count_hidden_writes};
use crate::testing::{IDS, seeds};

/// The collection `c` of a new [`TestLeader`].
const EXISTING: u32 = 2;
/// The ID of a collection that the catalog does not have, like one that is not yet committed.
const NOT_IN_CATALOG: u32 = 255;
/// The index that every row write maintains.
const MAINTAINED_INDEX: u32 = 1;
/// The index that hidden batches build.
const BUILT_INDEX: u32 = 2;

type Pairs = Vec<(Cf, Vec<u8>, Vec<u8>)>;

#[derive(Clone)]
struct IndexedRowVersion {
    revision: u64,
    entry: Bytes,
}

/// Builds log entries directly, without a leader, and applies each one in a separate run.
struct HiddenLogWriter {
    node: TestEngine,
    log: Vec<ApplyEntry>,
    dice: SeededRandom,
    collection_id: u32,
    rows: BTreeMap<&'static str, IndexedRowVersion>,
}

fn to_effects(kinds: Vec<Kind>) -> Vec<Effect> {
    kinds.into_iter().map(|kind| Effect { kind: Some(kind) }).collect()
}

fn scan(snapshot: &dyn KvSnapshot, cf: Cf, from: &[u8], to: &[u8], reverse: bool) -> Pairs {
    let mut pairs = Vec::new();
    let mut scan = snapshot.scan(cf, from, to, reverse);
    while let Some((key, value)) = scan.next().unwrap() {
        pairs.push((cf, key.to_vec(), value.to_vec()));
    }
    pairs
}

impl HiddenLogWriter {
    fn new(seed: u64, collection_id: u32) -> Self {
        let log = TestLeader::new().log.clone();
        let node = TestEngine::new();
        node.apply(&log, log.len() as u64);
        Self { node, log, dice: SeededRandom::new(seed), collection_id, rows: BTreeMap::new() }
    }

    /// Applies one log entry with these effects, and returns its revision.
    fn try_apply(&mut self, kinds: Vec<Kind>) -> Result<u64, Error> {
        let meta = self.node.engine().meta();
        let revision = meta.revision + 1;
        let batch = Batch {
            decided_term: 1,
            base_seq: meta.seq,
            revision,
            time_ms: meta.time_ms,
            effects: vec![Effects { revision, effects: to_effects(kinds), ..Effects::default() }],
            feature_level: proto::FEATURE_LEVEL,
            ..Batch::default()
        };
        let entry = ApplyEntry {
            log_id: LogId { term: 1, index: self.log.len() as u64 + 1 },
            payload: ApplyPayload::Batch(batch.encode_to_vec().into()),
        };
        let results = self.node.engine().apply(std::slice::from_ref(&entry))?;
        assert_eq!(results, [ApplyResult::Effective]);
        self.log.push(entry);
        Ok(revision)
    }

    fn apply_hidden(&mut self, action: Action) {
        let batch = proto::HiddenBatch { collection_id: self.collection_id, action: Some(action) };
        self.try_apply(vec![Kind::HiddenBatch(batch)]).unwrap();
    }

    /// Returns random inserts, updates and deletes, and records their results in `rows`.
    fn draw_row_writes(&mut self) -> Vec<Kind> {
        let collection_id = self.collection_id;
        let revision = self.node.engine().meta().revision + 1;
        let mut kinds = Vec::new();
        for name in IDS {
            if self.dice.once_in(2) {
                continue;
            }
            let id = Bytes::from_static(name.as_bytes());
            let old = self.rows.remove(name);
            let previous_revision = old.as_ref().map_or(0, |row| row.revision);
            let mut indexes = vec![proto::IndexChange {
                index_id: MAINTAINED_INDEX,
                removed: old.into_iter().map(|row| row.entry).collect(),
                ..Default::default()
            }];
            if previous_revision != 0 && self.dice.once_in(3) {
                let delete = proto::DeleteDoc { collection_id, id, previous_revision, indexes };
                kinds.push(Kind::DeleteDoc(delete));
                continue;
            }
            let role = *self.dice.one_of(&[EntryRole::WHOLE, EntryRole::Member]);
            let entry = role.entry(&[self.dice.below(3) as u8]);
            indexes[0].added.push(entry.clone());
            self.rows.insert(name, IndexedRowVersion { revision, entry });
            kinds.push(Kind::PutDoc(proto::PutDoc {
                collection_id,
                id,
                body: format!(r#"{{"n":{revision}}}"#).into(),
                previous_revision,
                indexes,
                ..Default::default()
            }));
        }
        kinds
    }

    /// Applies a hidden batch with random row writes, and with one new entry of `BUILT_INDEX`.
    fn write_hidden(&mut self) {
        let mut kinds = self.draw_row_writes();
        let added = vec![EntryRole::WHOLE.entry(&self.log.len().to_be_bytes())];
        kinds.push(Kind::IndexBatch(proto::IndexBatch {
            collection_id: self.collection_id,
            index_id: BUILT_INDEX,
            documents: vec![proto::IndexedDocument { id: Bytes::from_static(b"a"), added }],
            ..Default::default()
        }));
        self.apply_hidden(Action::Write(proto::HiddenWrites { effects: to_effects(kinds) }));
    }

    /// Truncates the collection. A replica does so row by row, with the batch of feature level 11,
    /// and both must then show the same rows, index entries and histories.
    fn truncate(&mut self) {
        let log = self.log.clone();
        let node = TestEngine::new();
        node.apply(&log, log.len() as u64);
        let mut replica = Self { node, log, ..Self::new(0, self.collection_id) };
        let mut stored = self.dump_store();
        stored.retain(|(_, key, _)| keys::doc_collection(key) == self.collection_id);
        let count = |family: Cf| stored.iter().filter(|(cf, ..)| *cf == family).count() as u32;
        let clear = proto::HiddenClear {
            row_count: count(DOC),
            entry_count: count(INDEX),
            ..Default::default()
        };
        replica.apply_hidden(Action::Clear(clear));
        self.apply_hidden(Action::Truncate(true));
        self.rows.clear();

        let counts_key = keys::collection_counts(self.collection_id);
        let [expected, found] = [&replica, &*self].map(|writer| {
            let mut pairs = writer.dump_store();
            pairs.retain(|(cf, key, _)| *cf != CHANGE && *key != counts_key);
            pairs
        });
        assert_eq!(found, expected);
    }

    /// Returns all stored data and the collection's counters. Also checks that forward scans,
    /// reverse scans and point lookups agree.
    fn dump(&self, snapshot: &dyn KvSnapshot) -> Pairs {
        let mut all = Vec::new();
        for cf in [DOC, INDEX, CHANGE, HISTORY, INDEX_HISTORY] {
            let pairs = scan(snapshot, cf, &[], &[u8::MAX], false);
            assert!(scan(snapshot, cf, &[], &[u8::MAX], true).iter().rev().eq(&pairs));
            for (position, (_, key, value)) in pairs.iter().enumerate() {
                assert_eq!(snapshot.get(cf, key).unwrap().as_ref(), Some(value));
                let next = [key.as_slice(), &[0]].concat();
                assert_eq!(scan(snapshot, cf, key, &next, true), pairs[position..=position]);
                if matches!(cf, DOC | INDEX) {
                    assert_eq!(scan(snapshot, cf, &next, &[u8::MAX], false), pairs[position + 1..]);
                }
                if cf == HISTORY {
                    let (id, _) = keys::history_parts(key).unwrap();
                    let end = keys::history_end(keys::doc_collection(key), id);
                    let older = pairs[position..].iter().take_while(|(_, key, _)| *key < end);
                    assert!(scan(snapshot, cf, key, &end, false).iter().eq(older));
                }
            }
            all.extend(pairs);
        }
        for key in [
            keys::collection_counts(self.collection_id),
            keys::index_counts(self.collection_id, MAINTAINED_INDEX),
            keys::index_counts(self.collection_id, BUILT_INDEX),
        ] {
            all.extend(snapshot.get(META, &key).unwrap().map(|value| (META, key, value)));
        }
        all
    }

    fn dump_store(&self) -> Pairs {
        self.dump(&*self.node.engine().current().tables.snapshot())
    }

    /// Checks that `view` contains exactly `expected`, also when each document is read through the
    /// document cache.
    fn check_view(&self, view: &crate::StateView, expected: &Pairs) {
        assert_eq!(&self.dump(view.storage().0), expected);
        for id in IDS {
            let key = keys::doc(self.collection_id, id.as_bytes());
            let stored = expected.iter().find(|(cf, found, _)| *cf == DOC && *found == key);
            let read = view.read_stored_document(&key).unwrap().map(|record| record.encode());
            assert_eq!(read.as_ref(), stored.map(|(_, _, value)| value));
        }
    }

    /// Marks the collection, writes and reverts at random, and then commits or rolls back.
    fn run_transaction(&mut self, commits: bool) {
        let collection_id = self.collection_id;
        let start = self.node.view();
        let earlier = self.dump_store();
        let mut savepoints = Vec::new();
        self.apply_hidden(Action::Mark(true));
        // The first eight rounds write or revert at random. If the transaction rolls back, the
        // other eight revert the remaining writes.
        for round in 0..16 {
            if round < 8 && !self.dice.once_in(3) {
                savepoints.push((self.dump_store(), self.rows.clone()));
                if !self.rows.is_empty() && self.dice.once_in(5) {
                    self.truncate();
                } else {
                    self.write_hidden();
                }
            } else if (round < 8 || !commits)
                && let Some((pairs, rows)) = savepoints.pop()
            {
                self.apply_hidden(Action::Revert(true));
                assert_eq!(self.dump_store(), pairs);
                self.rows = rows;
            } else {
                continue;
            }
            let view = self.node.view();
            self.check_view(&view, &earlier);
            let own = start.with_own_writes(&view, &BTreeSet::from([collection_id]));
            self.check_view(&own, &self.dump_store());
            let writes = count_hidden_writes(view.storage().0, collection_id).unwrap();
            assert_eq!(writes, savepoints.len());
        }
        let expected = if commits { self.dump_store() } else { earlier };
        if commits {
            let commit = self.try_apply(vec![Kind::CommitHidden(collection_id)]).unwrap();
            let catalog = self.node.engine().catalog();
            assert_eq!(catalog.settled_revision(collection_id, commit - 1), start.revision());
            assert_eq!(catalog.settled_revision(collection_id, commit), commit);
            let events = self.node.engine().current().event_revisions.clone();
            assert!(events.has_events_after(collection_id, commit - 1));
            let forget = proto::ForgetRange { collection_id, commit_revision: commit };
            // Forget the range twice, to check that a repetition is harmless.
            self.try_apply(vec![Kind::ForgetRange(forget); 2]).unwrap();
        } else {
            // No write is left, so this removes the mark.
            self.apply_hidden(Action::Revert(true));
        }
        let view = self.node.view();
        self.check_view(&view, &expected);
        assert_eq!(view.catalog_revision(), start.catalog_revision());
        for key in [keys::marks(collection_id), keys::hidden_undo(collection_id, 0)] {
            assert_eq!(view.storage().0.get(META, &key).unwrap(), None);
        }
    }
}

#[test]
fn hidden_batches_are_invisible_reversible_and_replay_identically() {
    for seed in seeds(20) {
        let mut scenario =
            HiddenLogWriter::new(seed, [EXISTING, NOT_IN_CATALOG][seed as usize % 2]);
        for commits in [false, true, false, true] {
            scenario.run_transaction(commits);
            let writes = scenario.draw_row_writes();
            scenario.try_apply(writes).unwrap();
        }
        // Leave a transaction open. A replica that applies the log in other runs must reach the
        // same state, and must still hide the write after a restart.
        let earlier = scenario.dump_store();
        scenario.apply_hidden(Action::Mark(true));
        scenario.write_hidden();
        let mut replica = replay(&scenario.log, &mut scenario.dice);
        assert_eq!(replica.digest(), scenario.node.digest(), "seed {seed}");
        replica.engine().flush().unwrap();
        replica.open().unwrap();
        scenario.check_view(&replica.view(), &earlier);
    }
}

#[test]
fn misplaced_hidden_batches_are_refused() {
    let batch = |action: Action| {
        Kind::HiddenBatch(proto::HiddenBatch { collection_id: EXISTING, action: Some(action) })
    };
    let mut scenario = HiddenLogWriter::new(0, EXISTING);
    for kinds in [
        vec![batch(Action::Revert(true))],
        vec![batch(Action::Write(proto::HiddenWrites::default()))],
        vec![Kind::CommitHidden(EXISTING)],
        vec![Kind::Release(true), batch(Action::Mark(true))],
    ] {
        assert!(matches!(scenario.try_apply(kinds), Err(Error::Inconsistent(_))));
    }
    scenario.apply_hidden(Action::Mark(true));
    let effects = to_effects(vec![Kind::Release(true)]);
    for action in [Action::Mark(true), Action::Write(proto::HiddenWrites { effects })] {
        assert!(matches!(scenario.try_apply(vec![batch(action)]), Err(Error::Inconsistent(_))));
    }
}
