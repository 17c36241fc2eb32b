//! Applies the *hidden batches* by which a large transaction writes its rows before it commits, and
//! applies their rollback or commit. `decide/hidden.rs` produces them.
//!
//! The first batch *marks* a collection: until the transaction ends, everyone else reads it at the
//! revision before the mark. Each write batch stores an undo record. The commit turns the mark into
//! a *committed range* of revisions (see `catalog/marks.rs`).
//!
//! A *run* is a sequence of log entries that is applied as one atomic write. A hidden batch is the
//! first command of its run, and no other command of that run touches its collection. The batch can
//! therefore read the store directly, without looking at the run's unwritten changes.

use aerodb_proto::effect::Kind;
use aerodb_proto::hidden_batch::Action;
use aerodb_proto::{
    Batch, CollectionMarks, CommittedRange, Effect, FEATURE_LEVEL_12, ForgetRange, HiddenBatch,
    HiddenClear, HiddenUndo, OpenMark,
};
use bytes::Bytes;
use prost::Message;

use super::effects::EffectWriter;
use super::indexes::PREFETCH_BATCH_ENTRIES;
use super::row_runs::list_inserted_keys;
use crate::storage::before_mark::FormerPair;
use crate::storage::error::Error;
use crate::storage::kv::{Cf, EmptyScan, KvScan, KvSnapshot};
use crate::storage::state::entry_run::visit_batch_keys;
use crate::storage::state::marks::{decode_marks, read_counters};
use crate::storage::state::record::IndexEntry;
use crate::storage::state::stored_event::StoredEvent;
use crate::storage::state::{
    CHANGE, DOC, HISTORY, INDEX, INDEX_HISTORY, META, collection_counts, keys,
};

/// The hidden batch that starts a log entry.
pub(super) fn find_hidden_batch(batch: &Batch) -> Option<&HiddenBatch> {
    match batch.effects.first()?.effects.as_slice() {
        [Effect { kind: Some(Kind::HiddenBatch(hidden)) }] => Some(hidden),
        _ => None,
    }
}

/// The effects inside the hidden batch that starts a log entry.
pub(super) fn list_hidden_effects(batch: &Batch) -> &[Effect] {
    match find_hidden_batch(batch) {
        Some(HiddenBatch { action: Some(Action::Write(writes)), .. }) => &writes.effects,
        _ => &[],
    }
}

impl EffectWriter<'_> {
    /// Applies one hidden batch. Fails if it is not the first effect of its log entry.
    pub(super) fn apply_hidden_batch(&mut self, batch: HiddenBatch) -> Result<(), Error> {
        let collection = batch.collection_id;
        if !std::mem::take(&mut self.expects_hidden_batch) {
            return Err(mark_error(collection, "has a hidden step that does not start its entry"));
        }
        let raw = self.store.snapshot();
        match batch.action {
            Some(Action::Mark(_)) => self.mark(&*raw, collection),
            Some(Action::Write(writes)) => self.write_hidden(&*raw, collection, writes.effects),
            Some(Action::Clear(clear)) => self.clear(&*raw, collection, &clear),
            Some(Action::Truncate(_)) => {
                self.record_undo(&*raw, collection, HiddenUndo::default())?;
                self.retire_generation(&*raw, collection)
            }
            Some(Action::Revert(_)) => self.revert(&*raw, collection),
            None => Err(Error::UnknownOperation("unknown hidden step".into())),
        }
    }

    /// Opens a mark on `collection`, and saves the revision and counters that other readers see
    /// until the transaction ends.
    fn mark(&mut self, raw: &dyn KvSnapshot, collection: u32) -> Result<(), Error> {
        let mut marks = self.get_marks(collection)?;
        if marks.open.is_some() {
            return Err(mark_error(collection, "is marked twice"));
        }
        marks.open = Some(OpenMark {
            before: self.meta.revision - 1,
            counters: read_counters(raw, collection)?,
            ..OpenMark::default()
        });
        self.publish_marks(collection, &marks);
        Ok(())
    }

    /// Stores the undo record of a write batch, whose new index entries are listed in `added`.
    fn record_undo(
        &mut self,
        raw: &dyn KvSnapshot,
        collection: u32,
        added: HiddenUndo,
    ) -> Result<(), Error> {
        let mut marks = self.get_marks(collection)?;
        let mark = marks.open.as_mut().ok_or_else(|| unmarked_error(collection))?;
        let undo = HiddenUndo {
            revision: self.meta.revision,
            counters: read_counters(raw, collection)?,
            ..added
        };
        self.batch.put(META, keys::hidden_undo(collection, mark.writes), undo.encode_to_vec());
        mark.writes += 1;
        self.put_marks(collection, &marks);
        Ok(())
    }

    /// Replays one batch of a `TRUNCATE` at feature level 11: deletes the consecutive rows and the
    /// consecutive index entries that `clear` names. The entries need not belong to those rows.
    ///
    /// Rollbacks and garbage collection find deleted index entries through the change events of
    /// their revision, no matter which row an event is about. The entries are therefore divided
    /// evenly among the events of the deleted rows.
    fn clear(
        &mut self,
        raw: &dyn KvSnapshot,
        collection: u32,
        clear: &HiddenClear,
    ) -> Result<(), Error> {
        self.record_undo(raw, collection, HiddenUndo::default())?;
        let revision = self.meta.revision;
        let missing = || mark_error(collection, "lacks a row or an index entry to truncate");
        let end = keys::collection_end(collection);
        let mut first_entry = keys::collection_prefix(collection);
        first_entry.extend_from_slice(&clear.first_entry);
        // Skip the scan if there are no entries to delete. It would start at the beginning of the
        // collection, and step over the tombstones of all earlier batches.
        let mut entries: Box<dyn KvScan + '_> = if clear.entry_count == 0 {
            Box::new(EmptyScan)
        } else {
            raw.scan(INDEX, &first_entry, &end, false)
        };
        let mut rows = raw.scan(DOC, &keys::doc(collection, &clear.first_id), &end, false);
        let mut entries_left = clear.entry_count;
        for position in 0..clear.row_count {
            let share = entries_left.div_ceil(clear.row_count - position);
            entries_left -= share;
            let mut former_entries = Vec::new();
            for _ in 0..share {
                let (key, stored) = entries.next()?.ok_or_else(missing)?;
                let index = keys::entry_index(key).ok_or_else(missing)?;
                let entry = IndexEntry::decode(stored)?;
                let key = Bytes::copy_from_slice(key);
                let past = self.indexes.remove((collection, index), key, entry, revision);
                former_entries.push(past);
            }
            let (key, stored) = rows.next()?.ok_or_else(missing)?;
            self.delete_scanned(key, stored, former_entries, position)?;
        }
        Ok(())
    }

    /// Applies the row writes and index entries of one write batch, and stores its undo record. Any
    /// other effect is refused, because a rollback could not undo it.
    fn write_hidden(
        &mut self,
        raw: &dyn KvSnapshot,
        collection: u32,
        effects: Vec<Effect>,
    ) -> Result<(), Error> {
        match &effects[..] {
            [Effect { kind: Some(Kind::RowRun(run)) }] => {
                self.insert_run(collection, run)?;
                return self.record_undo(raw, collection, HiddenUndo::default());
            }
            [Effect { kind: Some(Kind::IndexBatch(batch)) }]
                if batch.collection_id == collection
                    && batch.progress.is_none()
                    && self.meta.level_in_force() >= FEATURE_LEVEL_12 =>
            {
                self.indexes.add_batch(batch, self.meta.revision)?;
                let added = HiddenUndo { added_run: Some(batch.clone()), ..HiddenUndo::default() };
                return self.record_undo(raw, collection, added);
            }
            _ => {}
        }
        self.prefetch_replaced(&effects)?;
        self.indexes.prefetch(self.store, self.helpers, &effects)?;
        for (position, effect) in effects.into_iter().enumerate() {
            match effect.kind {
                Some(Kind::PutDoc(put)) if put.collection_id == collection => {
                    self.put_doc(put, position as u32)?;
                }
                Some(Kind::DeleteDoc(delete)) if delete.collection_id == collection => {
                    self.delete_doc(&delete, position as u32)?;
                }
                Some(Kind::IndexBatch(batch))
                    if batch.collection_id == collection && batch.progress.is_none() =>
                {
                    self.indexes.add_batch(&batch, self.meta.revision)?;
                }
                _ => return Err(mark_error(collection, "has an irreversible hidden effect")),
            }
        }
        // The batch starts its run, so all added keys are its own.
        let added_index_keys = self.indexes.sort_added_keys();
        self.record_undo(raw, collection, HiddenUndo { added_index_keys, ..HiddenUndo::default() })
    }

    /// Undoes the latest write batch of `collection`, or removes its mark if no write batch is
    /// left.
    fn revert(&mut self, raw: &dyn KvSnapshot, collection: u32) -> Result<(), Error> {
        let mut marks = self.get_marks(collection)?;
        let mark = marks.open.as_mut().ok_or_else(|| unmarked_error(collection))?;
        if mark.writes == 0 {
            marks.open = None;
            self.publish_marks(collection, &marks);
            return Ok(());
        }
        mark.writes -= 1;
        let key = keys::hidden_undo(collection, mark.writes);
        self.put_marks(collection, &marks);
        let stored =
            raw.get(META, &key)?.ok_or_else(|| mark_error(collection, "lacks an undo record"))?;
        let undo = HiddenUndo::decode(Bytes::from(stored))
            .map_err(|e| Error::malformed("an undo record", e))?;
        self.batch.delete(META, key);
        self.reverted = Some(collection);
        self.undo_writes(raw, collection, undo)
    }

    /// Restores the rows, index entries and counters that one write batch has changed, and deletes
    /// its change events. The batch's keys are deleted before the earlier values are restored,
    /// because a key can be in both sets.
    fn undo_writes(
        &mut self,
        raw: &dyn KvSnapshot,
        collection: u32,
        undo: HiddenUndo,
    ) -> Result<(), Error> {
        for counter in read_counters(raw, collection)? {
            self.batch.delete(META, counter.key.to_vec());
        }
        for counter in undo.counters {
            self.batch.put(META, counter.key.to_vec(), counter.value);
        }
        for key in undo.added_index_keys {
            self.batch.set(INDEX, key, None);
        }
        if let Some(run) = &undo.added_run {
            visit_batch_keys(run, |key, _| self.batch.delete(INDEX, key))?;
        }
        let from = keys::change(collection, undo.revision, 0);
        let to = keys::change(collection, undo.revision + 1, 0);
        let mut events = raw.scan(CHANGE, &from, &to, false);
        let mut inserted = Vec::new();
        let mut versions = Vec::new();
        let mut entries = Vec::new();
        while let Some((key, value)) = events.next()? {
            self.batch.delete(CHANGE, key);
            let event = match StoredEvent::decode(value)? {
                StoredEvent::Row(event) => event,
                StoredEvent::Truncation(_) => {
                    self.reinstate_generation(collection, undo.revision)?;
                    continue;
                }
                StoredEvent::Inserts(..) if crate::planted!("load-kept-after-rollback") => continue,
                StoredEvent::Inserts(_, ids) => {
                    inserted.extend(list_inserted_keys(collection, ids)?);
                    continue;
                }
            };
            // Revision 0 means that the row had no previous version, so the batch inserted it.
            if event.previous == 0 {
                inserted.push(keys::doc(collection, &event.id));
            } else {
                versions.push(keys::history(collection, &event.id, event.previous));
            }
            // The large values of replaced versions have not moved.
            let former_entries = event.former_entries.into_iter();
            entries.extend(former_entries.filter(|key| !keys::is_value_chunk(key)));
        }
        self.revert_large_values(raw, collection, undo.revision)?;
        inserted.sort_unstable();
        for key in inserted {
            self.batch.delete(DOC, key);
        }
        self.restore_from_history(raw, DOC, versions, undo.revision - 1)?;
        self.restore_from_history(raw, INDEX, entries, undo.revision - 1)
    }

    /// Deletes `former_keys` from the history of `cf`, and moves the versions that were current at
    /// `revision` back to `cf`. The keys are sorted first, because neighboring keys are cheaper to
    /// look up and insert.
    fn restore_from_history(
        &mut self,
        raw: &dyn KvSnapshot,
        cf: Cf,
        mut former_keys: Vec<Vec<u8>>,
        revision: u64,
    ) -> Result<(), Error> {
        let history = if cf == DOC { HISTORY } else { INDEX_HISTORY };
        former_keys.sort_unstable();
        for batch in former_keys.chunks(PREFETCH_BATCH_ENTRIES) {
            let batch_keys: Vec<&[u8]> = batch.iter().map(Vec::as_slice).collect();
            for (key, stored) in batch.iter().zip(raw.get_many(history, &batch_keys)?) {
                let stored = stored.ok_or_else(|| {
                    mark_error(keys::doc_collection(key), "lacks the history for a rollback")
                })?;
                let former = FormerPair::decode(cf, key, &stored, revision)?;
                if let Some(value) = former.value {
                    self.batch.put(cf, former.key, value);
                }
            }
        }
        for key in former_keys {
            self.batch.delete(history, key);
        }
        Ok(())
    }

    /// Makes the hidden writes of `collection` visible, by turning its mark into a committed range.
    /// The undo records are deleted.
    pub(super) fn commit_hidden(&mut self, collection: u32) -> Result<(), Error> {
        let mut marks = self.get_marks(collection)?;
        let mark = marks.open.take().ok_or_else(|| unmarked_error(collection))?;
        for ordinal in 0..mark.writes {
            self.batch.delete(META, keys::hidden_undo(collection, ordinal));
        }
        // Loading the counts also lists the collection as changed, so that change feed subscribers
        // look for its events.
        let written = self.load_counts(collection)?.history_bytes_written;
        let find_saved = |key: &[u8]| {
            mark.counters.iter().find(|counter| counter.key == key).map(|it| it.value.to_vec())
        };
        let saved = collection_counts(&|key| Ok(find_saved(key)), collection)?;
        let commit = self.meta.revision;
        let (last_commit, last_bytes) = self.revealed;
        // Add up the history bytes of the collections that this transaction commits, so that their
        // positions in the change feed do not overlap.
        let preceding_bytes = if last_commit == commit { last_bytes } else { 0 };
        self.revealed =
            (commit, preceding_bytes + written.saturating_sub(saved.history_bytes_written));
        marks.committed.push(CommittedRange { before: mark.before, commit, preceding_bytes });
        self.publish_marks(collection, &marks);
        if !mark.inconsistent_indexes.is_empty() {
            self.indexes_to_flag.push((collection, mark.inconsistent_indexes));
        }
        Ok(())
    }

    /// Records in the collection's mark that these `indexes` are inconsistent. They are flagged at
    /// the commit, because a new index is not in the catalog before then.
    pub(super) fn remember_inconsistent_indexes(
        &mut self,
        collection: u32,
        indexes: &[u32],
    ) -> Result<(), Error> {
        let mut marks = self.get_marks(collection)?;
        let Some(mark) = &mut marks.open else { return Ok(()) };
        mark.inconsistent_indexes.extend_from_slice(indexes);
        mark.inconsistent_indexes.sort_unstable();
        mark.inconsistent_indexes.dedup();
        self.put_marks(collection, &marks);
        Ok(())
    }

    /// Deletes the committed range that `forget` names, if it still exists.
    pub(super) fn forget_range(&mut self, forget: ForgetRange) -> Result<(), Error> {
        let mut marks = self.get_marks(forget.collection_id)?;
        let found = marks.committed.iter().position(|it| it.commit == forget.commit_revision);
        if let Some(position) = found {
            marks.committed.remove(position);
            self.publish_marks(forget.collection_id, &marks);
        }
        Ok(())
    }

    /// Deletes the ranges of a collection that is being dropped.
    pub(super) fn drop_ranges(&mut self, collection: u32) -> Result<(), Error> {
        let marks = self.get_marks(collection)?;
        if marks.open.is_some() {
            return Err(mark_error(collection, "is dropped while it is marked"));
        }
        if !marks.committed.is_empty() {
            self.publish_marks(collection, &CollectionMarks::default());
        }
        Ok(())
    }

    fn get_marks(&self, collection: u32) -> Result<CollectionMarks, Error> {
        Ok(decode_marks(&self.get_meta(&keys::marks(collection))?.unwrap_or_default())?)
    }

    /// Stores `marks`, or deletes their record if they are empty. Unlike `publish_marks`, this does
    /// not make the catalog reload them.
    fn put_marks(&mut self, collection: u32, marks: &CollectionMarks) {
        if marks.open.is_none() && marks.committed.is_empty() {
            self.delete_meta(keys::marks(collection));
        } else {
            self.put_meta(keys::marks(collection), marks.encode_to_vec());
        }
    }

    /// Stores `marks`, and raises their version so that the in-memory catalog reloads them.
    fn publish_marks(&mut self, collection: u32, marks: &CollectionMarks) {
        self.put_marks(collection, marks);
        self.meta.marks_version += 1;
    }
}

fn unmarked_error(collection: u32) -> Error {
    mark_error(collection, "has a hidden step or commit, but no mark")
}

fn mark_error(collection: u32, problem: &str) -> Error {
    Error::Inconsistent(format!("collection {collection} {problem}"))
}
