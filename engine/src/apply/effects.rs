//! Translates the effects in log entries into key-value writes: documents, history, change events,
//! catalog records and counters.
//!
//! A *run* is a sequence of entries that is applied as one atomic batch. Nodes split the log into
//! runs differently, so the resulting state must not depend on the boundaries.

use std::sync::Arc;

use aerodb_proto as proto;
use bytes::Bytes;
use hashbrown::hash_map::Entry;
use prost::Message;
use proto::{CollectionCounts, Effects, IdempotencyRecord, StateMeta, effect::Kind};

use super::hidden::{find_hidden_batch, list_hidden_effects};
use super::indexes::{IndexWrites, PREFETCH_BATCH_ENTRIES};
use super::large_values::FormerValues;
use super::sessions::SessionOutcomes;
use crate::base::hash_maps::HashMap;
use crate::base::packed_keys::PackedKeys;
use crate::base::shared_bytes::SharedBytes;
use crate::catalog;
use crate::catalog::key_conversions::is_conversion_batch;
use crate::query::scan_threads::ThreadBudget;
use crate::storage::document_cache::DocumentCache;
use crate::storage::error::Error;
use crate::storage::generations::GenerationStore;
use crate::storage::kv::WriteBatch;
use crate::storage::state::large_value::ValueReference;
use crate::storage::state::packed_row::RowView;
use crate::storage::state::record::{self, ChangeKind, ChangeRecord, HistoryRecord, RecordView};
use crate::storage::state::{self, CHANGE, DOC, HISTORY, INDEX, INDEX_HISTORY, META, keys};

/// Collects the writes of a run of entries.
pub(super) struct EffectWriter<'a> {
    pub(super) store: &'a GenerationStore,
    cached: &'a DocumentCache,
    pub(super) helpers: &'a Arc<ThreadBudget>,
    pub(super) meta: StateMeta,
    pub(super) batch: WriteBatch,
    /// This run's writes to the `meta` column family so far (`None`: deleted). Later effects read
    /// them.
    pending: HashMap<Vec<u8>, Option<Bytes>>,
    /// Last version of each document that this run writes (`None`: deleted), by its key in `doc`.
    documents: HashMap<Bytes, Option<Bytes>>,
    /// The memory of document keys and change events.
    shared: SharedBytes,
    /// For each insert of the current log entry, in order: whether the document was absent from the
    /// store before this run. `copy_to_history` consumes one flag per insert.
    absent: std::vec::IntoIter<bool>,
    /// The stored version for each update and deletion of the current hidden batch, in order.
    replaced: std::vec::IntoIter<Option<Bytes>>,
    /// The keys and values that this run adds to the `history` column family.
    history: Vec<(Vec<u8>, Vec<u8>)>,
    pub(super) indexes: IndexWrites,
    /// The counts of each collection, including this run's changes.
    counts: HashMap<u32, CollectionCounts>,
    /// Whether change events record the bytes written to history. This depends on the current log
    /// entry's feature level.
    counts_history: bool,
    pub(super) outcomes: SessionOutcomes,
    /// Whether the next effect is the hidden batch that starts the current log entry.
    pub(super) expects_hidden_batch: bool,
    /// The collection in which this run reverts hidden writes.
    pub(super) reverted: Option<u32>,
    /// The collection whose generation this run retires.
    pub(super) truncated: Option<u32>,
    /// The collection into which this run inserts a [`proto::RowRun`].
    pub(super) loaded: Option<u32>,
    /// The revision of the latest commit of hidden writes, and the history bytes of its ranges.
    pub(super) revealed: (u64, u64),
    /// The inconsistent indexes of each collection whose hidden writes the current command commits.
    pub(super) indexes_to_flag: Vec<(u32, Vec<u32>)>,
    pub(super) partition_changes: super::partitions::PartitionChanges,
}

/// A version that has moved to history.
struct ReplacedVersion {
    /// The size of its body.
    body_bytes: usize,
    /// The size of its record and of the large values that it leaves behind.
    history_bytes: usize,
    references: Vec<ValueReference>,
}

impl ReplacedVersion {
    /// Adds the chunks of the large values that `successor` lacks to the event's `former_entries`,
    /// so that they are garbage-collected with it.
    #[inline]
    fn release_values(
        &mut self,
        collection: u32,
        successor: Option<RowView<'_>>,
        former_entries: &mut Vec<Vec<u8>>,
    ) {
        if !self.references.is_empty() {
            let former = FormerValues::collect(collection, &self.references, successor);
            self.history_bytes += former.bytes;
            former_entries.extend(former.keys);
        }
    }
}

impl<'a> EffectWriter<'a> {
    pub(super) fn new(
        store: &'a GenerationStore,
        cached: &'a DocumentCache,
        helpers: &'a Arc<ThreadBudget>,
        meta: StateMeta,
    ) -> Self {
        Self {
            store,
            cached,
            helpers,
            meta,
            batch: WriteBatch::new(),
            pending: HashMap::new(),
            documents: HashMap::new(),
            shared: SharedBytes::default(),
            absent: Vec::new().into_iter(),
            replaced: Vec::new().into_iter(),
            history: Vec::new(),
            indexes: IndexWrites::default(),
            counts: HashMap::new(),
            counts_history: false,
            outcomes: SessionOutcomes::default(),
            expects_hidden_batch: false,
            reverted: None,
            truncated: None,
            loaded: None,
            revealed: (0, 0),
            indexes_to_flag: Vec::new(),
            partition_changes: Default::default(),
        }
    }

    /// The collections whose documents have changed so far.
    pub(super) fn changed_collections(&self) -> Vec<u32> {
        self.counts.keys().copied().collect()
    }

    /// Returns the write batch.
    ///
    /// A document that changed several times is written once. Scattered keys are written in sorted
    /// order, so that each insertion lands near the previous one.
    ///
    /// # Errors
    /// When the storage fails.
    pub(super) fn finish(mut self) -> Result<WriteBatch, Error> {
        for (collection, counts) in &self.counts {
            put_counters(&mut self.batch, keys::collection_counts(*collection), counts);
        }
        self.indexes.finish(self.store, &mut self.batch)?;
        let mut documents: Vec<_> = self.documents.into_iter().collect();
        documents.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        for (key, document) in documents {
            self.batch.set(DOC, key, document);
        }
        self.history.sort_unstable();
        for (key, past) in self.history {
            self.batch.put(HISTORY, key, past);
        }
        Ok(self.batch)
    }

    pub(super) fn put_membership(&mut self, log_id: proto::LogId, membership: proto::Membership) {
        let stored = proto::StoredMembership { log_id: Some(log_id), membership: Some(membership) };
        self.batch.put(META, keys::MEMBERSHIP, stored.encode_to_vec());
    }

    /// Applies the commands and acknowledgements of one log entry.
    pub(super) fn apply_batch(&mut self, batch: proto::Batch) -> Result<(), Error> {
        // `time_ms` never decreases. `clock_ms` is the leader's actual clock, or 0 if the two are
        // equal.
        let clock_ms = match batch.clock_ms {
            0 => batch.time_ms,
            clock_ms => clock_ms,
        };
        if batch.revision < self.meta.revision || batch.time_ms < self.meta.time_ms {
            return Err(Error::Inconsistent(
                "a log entry would move the revision or the timestamp backwards".into(),
            ));
        }
        // `seq` counts the batches that have taken effect.
        self.meta.seq += 1;
        self.meta.time_ms = batch.time_ms;
        self.meta.clock_ms = batch.clock_ms;
        self.meta.raise_level(batch.feature_level);
        self.counts_history = batch.feature_level >= proto::FEATURE_LEVEL_HISTORY_BYTES;
        self.indexes.counts_roles = batch.feature_level >= proto::FEATURE_LEVEL_ROLES;
        self.indexes.can_rebuild = batch.feature_level >= proto::FEATURE_LEVEL_7;
        self.absent = self.check_new_are_absent(&batch)?.into_iter();
        self.expects_hidden_batch = find_hidden_batch(&batch).is_some();
        for effects in batch.effects {
            self.apply_effects(effects)?;
        }
        self.write_entry_outcomes();
        // Acknowledge after recording the outcomes. A node can abandon a command while it is being
        // decided, so one entry can hold both an outcome and the acknowledgement that deletes it.
        for ack in &batch.acks {
            self.acknowledge(ack)?;
        }
        if self.meta.revision != batch.revision {
            return Err(Error::Inconsistent(format!(
                "a log entry declares final revision {}, but applying it results in revision {}",
                batch.revision, self.meta.revision
            )));
        }
        self.batch.put(
            META,
            keys::revision_time(clock_ms / 1_000),
            batch.revision.to_be_bytes().to_vec(),
        );
        Ok(())
    }

    /// Returns whether each document that `batch` inserts is absent from the store, using one
    /// batched read. Individual lookups would each wait for the Bloom filters of all SST files.
    /// With fewer than two inserts, returns an empty list, and `copy_to_history` does the lookup.
    fn check_new_are_absent(&self, batch: &proto::Batch) -> Result<Vec<bool>, Error> {
        let mut keys = PackedKeys::default();
        let visible = batch.effects.iter().flat_map(|effects| &effects.effects);
        for effect in list_hidden_effects(batch).iter().chain(visible) {
            if let Some(Kind::PutDoc(put)) = &effect.kind
                && put.previous_revision == 0
            {
                keys.push(keys::doc_parts(&put.collection_id.to_be_bytes(), &put.id));
            }
        }
        let keys: Vec<&[u8]> = keys.iter().collect();
        if keys.len() < 2 {
            return Ok(Vec::new());
        }
        let found = self.store.snapshot().get_many(DOC, &keys)?;
        Ok(found.iter().map(Option::is_none).collect())
    }

    /// Reads the documents that `effects` replace, in batches. They must be applied next.
    pub(super) fn prefetch_replaced(&mut self, effects: &[proto::Effect]) -> Result<(), Error> {
        let mut packed = PackedKeys::default();
        for effect in effects {
            let (collection, id) = match &effect.kind {
                Some(Kind::PutDoc(it)) if it.previous_revision != 0 => (it.collection_id, &it.id),
                Some(Kind::DeleteDoc(it)) => (it.collection_id, &it.id),
                _ => continue,
            };
            packed.push(keys::doc_parts(&collection.to_be_bytes(), id));
        }
        let keys: Vec<&[u8]> = packed.iter().collect();
        let mut found = self.cached.get_many(&keys);
        let mut misses: Vec<usize> = (0..found.len()).filter(|at| found[*at].is_none()).collect();
        misses.sort_unstable_by_key(|at| keys[*at]);
        let snapshot = self.store.snapshot();
        for batch in misses.chunks(PREFETCH_BATCH_ENTRIES) {
            let batch_keys: Vec<&[u8]> = batch.iter().map(|at| keys[*at]).collect();
            for (at, stored) in batch.iter().zip(snapshot.get_many(DOC, &batch_keys)?) {
                found[*at] = stored.map(Bytes::from);
            }
        }
        self.replaced = found.into_iter();
        self.documents.reserve(effects.len());
        Ok(())
    }

    /// Applies one command. Its revision is 0 if it changes nothing that readers see.
    fn apply_effects(&mut self, mut effects: Effects) -> Result<(), Error> {
        if effects.revision != 0 {
            if effects.revision != self.meta.revision + 1 {
                return Err(Error::Inconsistent(format!(
                    "revision {} is out of sequence: the current revision is {}",
                    effects.revision, self.meta.revision
                )));
            }
            self.meta.revision = effects.revision;
        }
        let outcome = effects.outcome.take().unwrap_or_default();
        self.indexes.prefetch(self.store, self.helpers, &effects.effects)?;
        for (position, effect) in effects.effects.into_iter().enumerate() {
            let kind =
                effect.kind.ok_or_else(|| Error::UnknownOperation("unknown effect kind".into()))?;
            if effects.revision == 0 && takes_revision(&kind) {
                return Err(Error::Inconsistent(
                    "a log entry changes a document or the catalog without assigning a revision"
                        .into(),
                ));
            }
            self.apply_effect(kind, position as u32)?;
        }
        while let Some((collection, indexes)) = self.indexes_to_flag.pop() {
            self.flag_indexes(collection, &indexes)?;
        }
        if self.meta.catalog_revision == self.meta.revision {
            self.finish_partition_changes()?;
        }
        if effects.session != 0 {
            self.outcomes.record(effects.session, effects.number, outcome);
        }
        if let Some(record) = effects.idempotency {
            let bytes = record.encode_to_vec();
            self.meta.idempotency_bytes += bytes.len() as u64;
            self.batch.put(META, keys::idempotency_time(record.time_ms, &record.key), Vec::new());
            self.put_meta(keys::idempotency(&record.key), bytes);
        }
        Ok(())
    }

    fn apply_effect(&mut self, kind: Kind, position: u32) -> Result<(), Error> {
        match kind {
            Kind::PutDoc(put) => self.put_doc(put, position)?,
            Kind::DeleteDoc(delete) => self.delete_doc(&delete, position)?,
            Kind::RewriteDoc(rewrite) => self.rewrite_doc(rewrite)?,
            Kind::CreateCollection(collection) => self.create_collection(&collection)?,
            Kind::DropCollection(dropped) => {
                self.drop_ranges(dropped.collection_id)?;
                self.drop_generations(dropped.collection_id)?;
                if let Some(stored) = self.get_meta(&keys::collection(dropped.collection_id))? {
                    let before = proto::Collection::decode(stored)
                        .map_err(|e| Error::malformed("a collection", e))?;
                    self.note_partition_change(&before, None)?;
                }
                self.delete_meta(keys::collection(dropped.collection_id));
                self.batch.put(
                    META,
                    keys::dropped(dropped.collection_id),
                    self.meta.revision.to_be_bytes().to_vec(),
                );
                self.delete_meta(keys::watermark(dropped.collection_id));
                self.counts.remove(&dropped.collection_id);
                self.batch.delete(META, keys::collection_counts(dropped.collection_id));
                self.indexes.forget_collection(dropped.collection_id);
                for (from, to) in keys::index_meta_ranges(dropped.collection_id) {
                    self.batch.delete_range(META, from, to);
                }
                self.meta.record_catalog_change();
            }
            Kind::ChangeCollection(change) => self.change_collection(change)?,
            Kind::ChangeSqlObjects(objects) => {
                for proto::SqlObjectChange { key, record } in objects.changes {
                    let stored = record.map(|record| record.encode_to_vec());
                    self.batch.set(META, keys::sql_object(&key).into(), stored.map(Bytes::from));
                }
                self.meta.record_catalog_change();
            }
            Kind::IndexBatch(batch) => self.apply_index_batch(batch)?,
            Kind::HiddenBatch(batch) => self.apply_hidden_batch(batch)?,
            Kind::RowRun(_) => {
                return Err(Error::Inconsistent("a run of rows is not a batch of its own".into()));
            }
            Kind::CommitHidden(collection) => self.commit_hidden(collection)?,
            Kind::ForgetRange(forget) => self.forget_range(forget)?,
            Kind::DiscardGeneration(discard) => self.discard_generation(discard)?,
            Kind::NewSession(session) => self.new_session(session.node_id)?,
            Kind::Identity(identity) => {
                self.batch.put(META, keys::IDENTITY, identity.encode_to_vec())
            }
            Kind::Watermark(mark) => self.advance_watermark(mark)?,
            // Resumes the email, webhooks and schedules that were suspended after a restore.
            Kind::Release(_) => self.meta.outside_effects_held = false,
            Kind::Backup(backup) => self.batch.put(META, keys::BACKUP, backup.encode_to_vec()),
            Kind::ForgetIdempotency(forget) => {
                for digest in &forget.keys {
                    self.forget_idempotency(digest)?;
                }
            }
            Kind::RedateIdempotency(redate) => {
                for digest in &redate.keys {
                    self.redate_idempotency(digest, redate.time_ms)?;
                }
            }
        }
        Ok(())
    }

    /// The key of a document in `doc`.
    #[inline]
    pub(super) fn build_key(&mut self, collection: u32, id: &[u8]) -> Bytes {
        self.shared.build(|key| {
            for part in keys::doc_parts(&collection.to_be_bytes(), id) {
                key.extend_from_slice(part);
            }
        })
    }

    pub(super) fn put_doc(&mut self, put: proto::PutDoc, position: u32) -> Result<(), Error> {
        let (collection, revision) = (put.collection_id, self.meta.revision);
        let key = self.build_key(collection, &put.id);
        let mut replaced =
            self.copy_to_history(collection, &put.id, &key, put.previous_revision)?;
        let document = RecordView::from_put(&put, revision);
        let mut added_bytes = document.measure_json()?;
        if crate::planted!("value-uncounted") {
            added_bytes -= put.large_values.iter().map(|it| it.content.len()).sum::<usize>();
        }
        let referring = document.find_referring_row()?;
        let encoded = match referring {
            None => document.encode(),
            Some(row) => {
                let kept = replaced.as_ref().map_or(&[][..], |it| &it.references);
                let row =
                    self.store_large_values(collection, position, row, kept, &put.large_values)?;
                document.with_row(&row).encode()
            }
        };
        self.documents.insert(key, Some(encoded.into()));
        let kind = if put.previous_revision == 0 { ChangeKind::Insert } else { ChangeKind::Update };
        // A document that did not exist has no index entries: its deletion removed them.
        let fresh = put.previous_revision == 0;
        let mut former_entries = self.indexes.change(
            self.store,
            revision,
            (collection, &put.id),
            &put.indexes,
            fresh,
        )?;
        self.mark_inconsistent_indexes(collection)?;
        if let Some(replaced) = &mut replaced {
            replaced.release_values(collection, referring, &mut former_entries);
        }
        let (previous, id) = (put.previous_revision, put.id);
        let event = ChangeRecord { kind, previous, written: 0, id, former_entries };
        self.record_event(collection, position, event, Some(added_bytes), replaced)
    }

    pub(super) fn delete_doc(
        &mut self,
        delete: &proto::DeleteDoc,
        position: u32,
    ) -> Result<(), Error> {
        let (collection, revision, previous) =
            (delete.collection_id, self.meta.revision, delete.previous_revision);
        if previous == 0 {
            return Err(Error::Inconsistent(
                "a log entry contains a deletion of a document that does not exist".into(),
            ));
        }
        let key = self.build_key(collection, &delete.id);
        let mut replaced = self.copy_to_history(collection, &delete.id, &key, previous)?;
        self.documents.insert(key, None);
        let mut former_entries = self.indexes.change(
            self.store,
            revision,
            (collection, &delete.id),
            &delete.indexes,
            false,
        )?;
        self.mark_inconsistent_indexes(collection)?;
        if let Some(replaced) = &mut replaced {
            replaced.release_values(collection, None, &mut former_entries);
        }
        let (kind, id) = (ChangeKind::Delete, delete.id.clone());
        let event = ChangeRecord { kind, previous, written: 0, id, former_entries };
        self.record_event(collection, position, event, None, replaced)
    }

    /// Deletes a document that a scan has found. Its event takes over `former_entries`.
    pub(super) fn delete_scanned(
        &mut self,
        key: &[u8],
        stored: &[u8],
        former_entries: Vec<Vec<u8>>,
        position: u32,
    ) -> Result<(), Error> {
        let collection = keys::doc_collection(key);
        let id = Bytes::copy_from_slice(keys::doc_id(key));
        let document = RecordView::parse(stored)?;
        let previous = document.revision;
        let replaced = self.push_history(collection, &id, &document, stored)?;
        self.documents.insert(self.shared.copy(key), None);
        let event =
            ChangeRecord { kind: ChangeKind::Delete, previous, written: 0, id, former_entries };
        self.record_event(collection, position, event, None, Some(replaced))
    }

    fn rewrite_doc(&mut self, rewrite: proto::RewriteDoc) -> Result<(), Error> {
        let key = self.build_key(rewrite.collection_id, &rewrite.id);
        let stored = self.read_document(&key)?;
        let stored = stored.as_deref().map(RecordView::parse).transpose()?;
        let Some(stored) = stored.filter(|stored| stored.revision == rewrite.revision) else {
            return Err(Error::Inconsistent(format!(
                "a log entry rewrites revision {} of a document, which is not its current version",
                rewrite.revision
            )));
        };
        let document = stored.rewrite(&rewrite);
        let counts = self.load_counts(rewrite.collection_id)?;
        counts.bytes += document.measure_json()? as u64;
        counts.bytes = counts.bytes.saturating_sub(stored.measure_json()? as u64);

        // A rewrite has no event, and removes only what no read can see.
        let collection = rewrite.collection_id;
        let references = stored.list_references()?;
        let referring = document.find_referring_row()?;
        for chunk in FormerValues::collect(collection, &references, referring).keys {
            self.batch.delete(INDEX_HISTORY, chunk);
        }
        let encoded = match referring {
            None => document.encode(),
            Some(row) => {
                let row = self.store_large_values(collection, 0, row, &references, &[])?;
                document.with_row(&row).encode()
            }
        };
        self.documents.insert(key, Some(encoded.into()));
        Ok(())
    }

    pub(super) fn load_counts(&mut self, collection: u32) -> Result<&mut CollectionCounts, Error> {
        Ok(match self.counts.entry(collection) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(vacant) => vacant
                .insert(state::collection_counts(&|key| self.store.get(META, key), collection)?),
        })
    }

    /// Records a change event and updates the collection's counts. `added_bytes` is the size of the
    /// new body, and `replaced` the version that moved to history.
    fn record_event(
        &mut self,
        collection: u32,
        position: u32,
        mut event: ChangeRecord,
        added_bytes: Option<usize>,
        replaced: Option<ReplacedVersion>,
    ) -> Result<(), Error> {
        let counts_history = self.counts_history;
        let counts = self.load_counts(collection)?;
        if let Some(body) = added_bytes {
            counts.documents += 1;
            counts.bytes += body as u64;
        }
        if let Some(replaced) = &replaced {
            counts.documents = counts.documents.saturating_sub(1);
            counts.bytes = counts.bytes.saturating_sub(replaced.body_bytes as u64);
        }
        if counts_history {
            counts.history_bytes_written +=
                event.bytes() + replaced.map_or(0, |replaced| replaced.history_bytes) as u64;
            event.written = counts.history_bytes_written;
        }
        let key = self.shared.copy(&keys::encode_change(collection, self.meta.revision, position));
        self.batch.set(CHANGE, key, Some(self.shared.build(|bytes| event.write(bytes))));
        Ok(())
    }

    /// Copies the document's current version to history before it is replaced, and returns its
    /// size. Fails unless that version has the revision `previous`, where 0 means that no version
    /// exists. Also fails if the current command wrote it, because a command has only one effect
    /// per document.
    fn copy_to_history(
        &mut self,
        collection: u32,
        id: &[u8],
        key: &[u8],
        previous: u64,
    ) -> Result<Option<ReplacedVersion>, Error> {
        let prefetched = if previous == 0 {
            (self.absent.next() == Some(true)).then_some(None)
        } else {
            self.replaced.next()
        };
        let stored = match prefetched {
            Some(stored) if !self.documents.contains_key(key) => stored,
            _ => self.read_document(key)?,
        };
        let old = stored.as_deref().map(RecordView::parse).transpose()?;
        let found = old.as_ref().map_or(0, |document| document.revision);
        if found != previous || found == self.meta.revision {
            let problem = format!(
                "revision {} replaces revision {previous}, but the stored revision is {found}",
                self.meta.revision
            );
            return Err(Error::Inconsistent(problem));
        }
        let (Some(document), Some(stored)) = (&old, &stored) else { return Ok(None) };
        self.push_history(collection, id, document, stored).map(Some)
    }

    #[inline]
    fn push_history(
        &mut self,
        collection: u32,
        id: &[u8],
        document: &RecordView<'_>,
        encoded: &[u8],
    ) -> Result<ReplacedVersion, Error> {
        let body_bytes = document.measure_json()?;
        let key = keys::history(collection, id, document.revision);
        let past = HistoryRecord::encode(self.meta.revision, encoded);
        let history_bytes = key.len() + past.len();
        self.history.push((key, past));
        Ok(ReplacedVersion { body_bytes, history_bytes, references: document.list_references()? })
    }

    fn create_collection(&mut self, collection: &proto::Collection) -> Result<(), Error> {
        if collection.id < self.meta.next_collection_id.max(catalog::API_KEYS) {
            return Err(Error::Inconsistent(format!(
                "collection ID {} is already allocated and cannot be reused",
                collection.id
            )));
        }
        self.put_meta(keys::collection(collection.id), collection.encode_to_vec());
        self.meta.next_collection_id = collection.id + 1;
        self.meta.record_catalog_change();
        Ok(())
    }

    fn change_collection(&mut self, change: proto::ChangeCollection) -> Result<(), Error> {
        let collection = change.collection.unwrap_or_default();
        let key = keys::collection(collection.id);
        let Some(stored) = self.get_meta(&key)? else {
            return Err(Error::Inconsistent(format!(
                "a log entry modifies collection {}, which does not exist",
                collection.id
            )));
        };
        let before =
            proto::Collection::decode(stored).map_err(|e| Error::malformed("a collection", e))?;
        for index in change.cleared_indexes {
            self.indexes.forget(collection.id, index);
            for cf in [INDEX, INDEX_HISTORY] {
                let (from, to) = (
                    keys::index_prefix(collection.id, index),
                    keys::index_end(collection.id, index),
                );
                self.batch.delete_range(cf, from, to);
            }
            self.batch.delete(META, keys::index_counts(collection.id, index));
            self.batch.delete(META, keys::walk_progress(collection.id, index));
        }
        self.put_meta(key, collection.encode_to_vec());
        self.note_partition_change(&before, Some(&collection))?;
        if is_conversion_batch(&before, &collection) {
            self.meta.record_key_conversion();
        } else {
            self.meta.record_catalog_change();
        }
        Ok(())
    }

    /// Flags the indexes that the last document write found to be inconsistent. Queries do not use
    /// them until they have been rebuilt.
    fn mark_inconsistent_indexes(&mut self, collection: u32) -> Result<(), Error> {
        let inconsistent = self.indexes.take_inconsistent();
        if inconsistent.is_empty() {
            return Ok(());
        }
        self.remember_inconsistent_indexes(collection, &inconsistent)?;
        self.flag_indexes(collection, &inconsistent)
    }

    /// Flags those of the `inconsistent` indexes that are in the catalog.
    fn flag_indexes(&mut self, collection: u32, inconsistent: &[u32]) -> Result<(), Error> {
        let key = keys::collection(collection);
        let Some(stored) = self.get_meta(&key)? else { return Ok(()) };
        let mut collection =
            proto::Collection::decode(stored).map_err(|e| Error::malformed("a collection", e))?;
        let mut has_changed = false;
        for index in collection.indexes.iter_mut().filter(|index| inconsistent.contains(&index.id))
        {
            has_changed |= !std::mem::replace(&mut index.lacks_entries, true);
        }
        if has_changed {
            self.put_meta(key, collection.encode_to_vec());
            self.meta.record_catalog_change();
        }
        Ok(())
    }

    /// Applies one batch of an online index build: adds the entries of its documents, and records
    /// the progress.
    fn apply_index_batch(&mut self, batch: proto::IndexBatch) -> Result<(), Error> {
        let (collection, index) = (batch.collection_id, batch.index_id);
        self.indexes.add_batch(&batch, self.meta.revision)?;
        let key = keys::walk_progress(collection, index);
        match batch.progress {
            Some(progress) => self.batch.put(META, key, progress.encode_to_vec()),
            None => self.batch.delete(META, key),
        }
        Ok(())
    }

    /// Advances a collection's watermark, the oldest revision that can be read. Older versions can
    /// be garbage-collected immediately, so it must never decrease or exceed the current revision.
    fn advance_watermark(&mut self, mark: proto::Watermark) -> Result<(), Error> {
        let key = keys::watermark(mark.collection_id);
        let former =
            self.get_meta(&key)?.map(|bytes| record::number(&bytes)).transpose()?.unwrap_or(0);
        if mark.revision < former || mark.revision > self.meta.revision {
            let problem = format!(
                "a log entry would move the compaction watermark from revision {former} to {}, \
                 which is backwards or beyond the current revision {}",
                mark.revision, self.meta.revision
            );
            return Err(Error::Inconsistent(problem));
        }
        self.put_meta(key, mark.revision.to_be_bytes().to_vec());
        Ok(())
    }

    fn forget_idempotency(&mut self, digest: &[u8]) -> Result<(), Error> {
        let key = keys::idempotency(digest);
        let Some(bytes) = self.get_meta(&key)? else { return Ok(()) };
        let record = IdempotencyRecord::decode(&*bytes)
            .map_err(|e| Error::malformed("an idempotency record", e))?;
        self.meta.idempotency_bytes =
            self.meta.idempotency_bytes.saturating_sub(bytes.len() as u64);
        self.batch.delete(META, keys::idempotency_time(record.time_ms, digest));
        self.delete_meta(key);
        Ok(())
    }

    /// Changes the timestamp from which an idempotency key's expiry is measured.
    fn redate_idempotency(&mut self, digest: &[u8], time_ms: u64) -> Result<(), Error> {
        let key = keys::idempotency(digest);
        let Some(bytes) = self.get_meta(&key)? else { return Ok(()) };
        let mut record = IdempotencyRecord::decode(&*bytes)
            .map_err(|e| Error::malformed("an idempotency record", e))?;
        self.batch.delete(META, keys::idempotency_time(record.time_ms, digest));
        record.time_ms = time_ms;
        self.batch.put(META, keys::idempotency_time(time_ms, digest), Vec::new());
        let redated = record.encode_to_vec();
        let others = self.meta.idempotency_bytes.saturating_sub(bytes.len() as u64);
        self.meta.idempotency_bytes = others + redated.len() as u64;
        self.put_meta(key, redated);
        Ok(())
    }

    /// The document at `key`, including this run's writes.
    fn read_document(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        if let Some(document) = self.documents.get(key) {
            return Ok(document.clone());
        }
        match self.cached.get(key) {
            Some(cached) => Ok(Some(cached)),
            None => Ok(self.store.get(DOC, key)?.map(Bytes::from)),
        }
    }

    pub(super) fn get_meta(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        match self.pending.get(key) {
            Some(pending) => Ok(pending.clone()),
            None => Ok(self.store.get(META, key)?.map(Bytes::from)),
        }
    }

    pub(super) fn put_meta(&mut self, key: Vec<u8>, value: Vec<u8>) {
        let value = Bytes::from(value);
        self.pending.insert(key.clone(), Some(value.clone()));
        self.batch.put(META, key, value);
    }

    pub(super) fn delete_meta(&mut self, key: Vec<u8>) {
        self.pending.insert(key.clone(), None);
        self.batch.delete(META, key);
    }
}

/// Writes counters, or deletes their record if all are zero. Adding and then removing something
/// thus leaves the same state in one run as in two.
pub(super) fn put_counters<M: Message + Default + PartialEq>(
    batch: &mut WriteBatch,
    key: Vec<u8>,
    counters: &M,
) {
    if *counters == M::default() {
        batch.delete(META, key)
    } else {
        batch.put(META, key, counters.encode_to_vec())
    }
}

/// Whether the effect is visible to readers, and therefore needs a revision.
fn takes_revision(kind: &Kind) -> bool {
    match kind {
        Kind::PutDoc(_)
        | Kind::DeleteDoc(_)
        | Kind::RowRun(_)
        | Kind::CreateCollection(_)
        | Kind::DropCollection(_)
        | Kind::CommitHidden(_)
        | Kind::ChangeCollection(_)
        | Kind::ChangeSqlObjects(_) => true,
        // The new revision keeps older readers from caching the former bytes again.
        Kind::RewriteDoc(_) | Kind::HiddenBatch(_) => true,
        Kind::NewSession(_)
        | Kind::Identity(_)
        | Kind::Watermark(_)
        | Kind::ForgetIdempotency(_)
        | Kind::RedateIdempotency(_)
        | Kind::IndexBatch(_)
        | Kind::ForgetRange(_)
        | Kind::DiscardGeneration(_)
        | Kind::Release(_)
        | Kind::Backup(_) => false,
    }
}
