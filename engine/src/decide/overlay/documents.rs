//! Reads and stages documents. A read returns the current command's staged version if there is one,
//! then a pending version from an unapplied command, and otherwise the applied version.

use aerodb_proto::{FEATURE_LEVEL_12, NewDocument};
use smallvec::SmallVec;

use super::spill::measure_body;
use super::{Overlay, StagedDocument};
use crate::base::hash_maps::{DocKey, DocRef};
use crate::base::packed_keys::PackedKeys;
use crate::decide::locks::LockRole;
use crate::decide::overlay::quota::StagedVersions;
use crate::document::body;
use crate::planted;
use crate::storage::error::Error;
use crate::storage::state::body::{RecordBody, RowStamp};
use crate::storage::state::record::DocumentRecord;
use crate::storage::state::{DOC, keys};

impl Overlay {
    /// The document as the command sees it, including its own writes.
    pub(in crate::decide) fn document(
        &self,
        collection: u32,
        id: &str,
    ) -> Result<Option<DocumentRecord>, Error> {
        match self.staged.get(&DocRef(collection, id)) {
            Some(staged) => Ok(staged.now.clone()),
            None => match self.read_decided(collection, id)? {
                None => {
                    self.search_partitions(collection, |partition| self.document(partition, id))
                }
                found => Ok(found),
            },
        }
    }

    /// The documents as the command sees them, in the order of `ids`. All are held in memory, so
    /// request only a few.
    pub(in crate::decide) fn documents(
        &self,
        collection: u32,
        ids: &[&str],
    ) -> Result<Vec<Option<DocumentRecord>>, Error> {
        if self.catalog().is_partitioned(collection) {
            return ids.iter().map(|id| self.document(collection, id)).collect();
        }
        let (mut found, mut positions, mut keys) =
            (Vec::with_capacity(ids.len()), Vec::new(), PackedKeys::default());
        for id in ids {
            let staged = self.staged.get(&DocRef(collection, id)).map(|staged| &staged.now);
            let known = staged.or_else(|| self.find_pending(collection, id));
            if known.is_none() {
                positions.push(found.len());
                keys.push(keys::doc_parts(&collection.to_be_bytes(), id.as_bytes()));
            }
            found.push(known.cloned().flatten());
        }
        for (position, document) in positions.into_iter().zip(self.read_applied_many(&keys)?) {
            found[position] = self.catalog().upgrade_record(collection, document)?;
        }
        Ok(found)
    }

    /// The document as it was before the command.
    pub(in crate::decide) fn base(
        &self,
        collection: u32,
        id: &str,
    ) -> Result<Option<DocumentRecord>, Error> {
        match self.staged.get(&DocRef(collection, id)) {
            Some(staged) => Ok(staged.base.clone()),
            None => match self.read_decided(collection, id)? {
                None => self.search_partitions(collection, |partition| self.base(partition, id)),
                found => Ok(found),
            },
        }
    }

    /// The revision at which a pending command has deleted the document.
    pub(in crate::decide) fn pending_deletion(&self, collection: u32, id: &str) -> Option<u64> {
        let pending = self.documents.get(&DocRef(collection, id))?;
        pending.document.is_none().then_some(pending.revision)
    }

    /// Whether a command that is decided and not applied yet has written the document.
    pub(in crate::decide) fn is_pending(&self, collection: u32, id: &str) -> bool {
        self.documents.contains_key(&DocRef(collection, id))
    }

    /// The latest pending version of each document in a collection that was written after
    /// `revision`.
    pub(in crate::decide) fn pending_since(
        &self,
        collection: u32,
        revision: u64,
    ) -> impl Iterator<Item = (&str, Option<&DocumentRecord>)> {
        let pending = self.documents.iter();
        let pending = pending.filter(move |((collection_id, _), pending)| {
            *collection_id == collection && pending.revision > revision
        });
        pending.map(|((_, id), pending)| (id.as_str(), pending.document.as_ref()))
    }

    /// The total size of the command's writes so far and of the versions that they replace.
    pub(in crate::decide) fn staged_bytes(&self) -> usize {
        self.staged_bytes
    }

    /// How many documents the command writes.
    pub(in crate::decide) fn staged_count(&self) -> usize {
        self.staged.len()
    }

    /// The document after all earlier commands: its pending version, or else the applied one.
    pub(in crate::decide) fn read_decided(
        &self,
        collection: u32,
        id: &str,
    ) -> Result<Option<DocumentRecord>, Error> {
        match self.find_pending(collection, id) {
            Some(pending) => Ok(pending.clone()),
            None => {
                let mut key = SmallVec::<u8, 64>::new();
                for part in keys::doc_parts(&collection.to_be_bytes(), id.as_bytes()) {
                    key.extend_from_slice_copy(part);
                }
                let stored = self.read_applied(&key)?;
                self.catalog().upgrade_record(collection, stored)
            }
        }
    }

    #[inline]
    fn read_applied(&self, key: &[u8]) -> Result<Option<DocumentRecord>, Error> {
        let Some(state) = &self.detached else {
            if self.catalog.marks().find_open(keys::doc_collection(key)).is_some() {
                let snapshot = self.snapshot();
                let decode = |bytes| DocumentRecord::decode_pair(&*snapshot, key, bytes);
                return Ok(snapshot.get(DOC, key)?.map(decode).transpose()?);
            }
            return self.engine.current().document(key);
        };
        state.snapshot.record_document(key)?;
        if let Some(record) = state.prefetched.find(&state.view, key) {
            return Ok(Some(record.clone()));
        }
        state.view.read_stored_document(key)
    }

    fn read_applied_many(&self, keys: &PackedKeys) -> Result<Vec<Option<DocumentRecord>>, Error> {
        let Some(state) = &self.detached else {
            if self.catalog.marks().has_open() {
                return keys.iter().map(|key| self.read_applied(key)).collect();
            }
            return self.engine.current().documents(keys);
        };
        keys.iter().try_for_each(|key| state.snapshot.record_document(key))?;
        state.view.read_stored(keys)
    }

    /// The document after pending commands, if one of them writes it.
    pub(super) fn find_pending(
        &self,
        collection: u32,
        id: &str,
    ) -> Option<&Option<DocumentRecord>> {
        let pending = self
            .documents
            .get(&DocRef(collection, id))
            .filter(|_| !planted!("decide-without-overlay"))?;
        Some(&pending.document)
    }

    /// The document before the command and now, if the command has written it.
    pub(in crate::decide) fn written(
        &self,
        collection: u32,
        id: &str,
    ) -> Option<(Option<DocumentRecord>, Option<DocumentRecord>)> {
        if self.catalog().is_partitioned(collection) {
            // A row that has moved is written in two partitions.
            let partitions = self.list_staged_partitions(collection);
            let versions = partitions.filter_map(|partition| self.written(partition, id));
            return versions.reduce(|left, right| (left.0.or(right.0), left.1.or(right.1)));
        }
        let staged = self.staged.get(&DocRef(collection, id))?;
        Some((staged.base.clone(), staged.now.clone()))
    }

    /// The ids of documents of a collection that the command has written.
    pub(in crate::decide) fn list_staged_ids(&self, collection: u32) -> impl Iterator<Item = &str> {
        let count = if self.may_have_staged(collection) { self.staged.len() } else { 0 };
        let keys = self.staged.keys().take(count);
        keys.filter(move |(collection_id, _)| *collection_id == collection)
            .map(|(_, id)| id.as_str())
    }

    /// False if the command has written no document of the collection.
    pub(in crate::decide) fn may_have_staged(&self, collection: u32) -> bool {
        self.staged_collections.contains(&collection)
    }

    /// Whether the command has written the document.
    pub(in crate::decide) fn is_staged(&self, collection: u32, id: &str) -> bool {
        self.staged.contains_key(&DocRef(collection, id))
            || (self.catalog().is_partitioned(collection)
                && self
                    .list_staged_partitions(collection)
                    .any(|partition| self.is_staged(partition, id)))
    }

    /// Notes that the staged deletion of `id` is part of an update of its primary key.
    pub(in crate::decide) fn mark_moved(&mut self, collection: u32, id: &str) {
        if let Some(staged) = self.staged.get_mut(&DocRef(collection, id)) {
            staged.is_moved = staged.base.is_some();
        }
    }

    /// The documents that the command deletes from referenced collections.
    pub(in crate::decide) fn staged_deletions(&self) -> Vec<DocKey> {
        let is_deleted = |(key, staged): &(&DocKey, &StagedDocument)| {
            staged.base.is_some()
                && staged.now.is_none()
                && !self.catalog().referrers(key.0).is_empty()
        };
        self.staged.iter().filter(is_deleted).map(|(key, _)| key.clone()).collect()
    }

    /// The command's writes to collections with indexes, with the versions before and after.
    pub(in crate::decide) fn staged_writes(
        &self,
    ) -> impl Iterator<Item = (&DocKey, Option<&DocumentRecord>, &DocumentRecord)> {
        let indexed =
            self.staged.iter().filter(move |(key, _)| !self.catalog().indexes(key.0).is_empty());
        indexed.filter_map(|(key, staged)| Some((key, staged.base.as_ref(), staged.now.as_ref()?)))
    }

    /// For each staged document: its collection, its ID, whether it existed before, and whether it
    /// exists now.
    pub(in crate::decide) fn staged_documents(
        &self,
    ) -> impl Iterator<Item = (u32, &str, bool, bool)> {
        self.staged.iter().map(|((collection, id), staged)| {
            (*collection, id.as_str(), staged.base.is_some(), staged.now.is_some())
        })
    }

    /// The versions of each staged document before and after the command.
    pub(in crate::decide) fn staged_versions(&self) -> impl Iterator<Item = StagedVersions<'_>> {
        self.staged.iter().map(StagedDocument::versions)
    }

    /// Returns the version that stores a restored `document`, in the format of its collection.
    pub(in crate::decide) fn encode_restored(
        &self,
        collection: u32,
        document: &NewDocument,
        stamp: RowStamp,
    ) -> DocumentRecord {
        let RowStamp { revision, created_ms, updated_ms } = stamp;
        let catalog = self.catalog();
        let body = if catalog.by_id(collection).is_some_and(|it| it.is_sql_table())
            && let Some(table) = catalog.sql().table(collection)
        {
            let body = table.encode_document(document, stamp, self.choose_row_format(&document.id));
            self.separate_values(body, None)
        } else {
            body::render(document, created_ms, updated_ms, revision).into()
        };
        DocumentRecord { revision, created_ms, reserved_xmin: 0, body }
    }

    /// Moves the large values out of a SQL row that is about to replace `replaced`.
    #[inline]
    pub(in crate::decide) fn separate_values(
        &self,
        body: RecordBody,
        replaced: Option<&RecordBody>,
    ) -> RecordBody {
        if self.feature_level() < FEATURE_LEVEL_12 {
            return body;
        }
        body.separate_values(replaced, self.limits().inline_value_bytes_max)
    }

    /// Stages a write that replaces `found` with `now`.
    pub(in crate::decide) fn stage_document(
        &mut self,
        collection: u32,
        id: &str,
        mut found: Option<DocumentRecord>,
        mut now: Option<DocumentRecord>,
    ) {
        if matches!(self.locks.role, LockRole::Inline | LockRole::Transaction) {
            self.request_write_locks(collection, id, found.as_ref(), now.as_ref());
        }
        // The command keeps these versions, but not the large values that were loaded for them.
        for version in found.iter_mut().chain(&mut now).filter(|it| it.body.has_large_values()) {
            version.body = version.body.clone();
        }
        let length = |document: &Option<DocumentRecord>| measure_body(document.as_ref());
        self.staged_bytes += length(&now);
        self.changed_keys.get_mut().invalidate(collection, id, || true);
        let entry = self.staged.entry((collection, id.to_owned()));
        let document = entry.index();
        // Versions are copied to the undo log only if a statement or savepoint has started it.
        let after = self.log.is_started.then(|| now.clone());
        let last_write = self.log.is_started.then_some(self.log.writes.len());
        let (before, previous) = match entry {
            indexmap::map::Entry::Occupied(staged) => {
                let staged = staged.into_mut();
                staged.write_count += 1;
                let previous = std::mem::replace(&mut staged.last_write, last_write);
                (std::mem::replace(&mut staged.now, now), previous)
            }
            indexmap::map::Entry::Vacant(vacant) => {
                self.staged_bytes += length(&found);
                if !self.staged_collections.contains(&collection) {
                    self.staged_collections.push(collection);
                }
                let before = after.as_ref().and_then(|_| found.clone());
                vacant.insert(StagedDocument {
                    base: found,
                    now,
                    last_write,
                    write_count: 1,
                    is_moved: false,
                });
                (before, None)
            }
        };
        if let Some(after) = after {
            self.log.push(document, before, after, previous);
        }
    }

    /// The collection of each existing document that the command changes or deletes.
    pub(in crate::decide) fn staged_replacements(&self) -> impl Iterator<Item = u32> {
        let replaced = self.staged.iter().filter(|(_, staged)| staged.base.is_some());
        replaced.map(|((collection, _), _)| *collection)
    }
}
