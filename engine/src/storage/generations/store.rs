//! Reads and writes the state by ordinary keys, and stores rows in their current generation.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;

use super::{GenerationSnapshot, StorageId, TableStorage, decode_generations};
use crate::base::shared_bytes::SharedBytes;
use crate::storage::kv::{Cf, KvSnapshot, KvStore, Result, StoreWrite, WriteBatch};
use crate::storage::state::{DOC, INDEX, INDEX_HISTORY, META, keys};

/// The tables that have been truncated, by collection ID.
pub(super) type TruncatedTables = BTreeMap<u32, Arc<TableStorage>>;

/// The state's store, behind the translation of its keys.
pub(crate) struct GenerationStore {
    files: Arc<dyn KvStore>,
    /// Mirrors the records in `meta`. It is locked while a batch changes them, so that a read never
    /// combines one state's generations with another's data.
    tables: RwLock<Arc<TruncatedTables>>,
}

impl GenerationStore {
    pub(crate) fn open(files: Arc<dyn KvStore>) -> Result<Self> {
        let mut tables = TruncatedTables::new();
        let snapshot = files.snapshot();
        let (from, to) = keys::all_generations();
        let mut scan = snapshot.scan(META, &from, &to, false);
        while let Some((key, value)) = scan.next()? {
            if let Some(id) = keys::parse_generations(key) {
                let table = TableStorage::new(id, decode_generations(value)?, None);
                tables.insert(id, Arc::new(table));
            }
        }
        Ok(Self { files, tables: RwLock::new(Arc::new(tables)) })
    }

    /// The newest value of `key`, which must not be in a history.
    pub(crate) fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>> {
        if !matches!(cf, DOC | INDEX) {
            return self.files.get(cf, key);
        }
        let tables = self.tables.read();
        match tables.get(&keys::doc_collection(key)) {
            Some(table) => self.files.get(cf, &table.current.encode_key(key)),
            None => self.files.get(cf, key),
        }
    }

    /// A consistent view of the state as of now.
    pub(crate) fn snapshot(&self) -> Arc<dyn KvSnapshot> {
        self.snapshot_generations().into_translated()
    }

    /// Like [`Self::snapshot`], with access to single generations.
    pub(crate) fn snapshot_generations(&self) -> GenerationSnapshot {
        let tables = self.tables.read();
        GenerationSnapshot { files: self.files.snapshot(), tables: tables.clone() }
    }

    /// Writes `batch` atomically, and deletes the generations that it removes from a table's
    /// record. Its rows go to the generations from before the batch. Calls must not overlap.
    pub(crate) fn write(&self, mut batch: WriteBatch) -> Result<()> {
        let mut tables = self.tables.read().clone();
        let mut changed = BTreeMap::new();
        for (key, value) in batch.single_writes(META) {
            if let Some(collection) = keys::parse_generations(key) {
                changed.insert(collection, value.map(decode_generations).transpose()?);
            }
        }
        if !tables.is_empty() {
            translate_batch(&tables, &mut batch);
        }
        if changed.is_empty() {
            return self.files.write(batch, false);
        }

        for (collection, record) in changed {
            let former = Arc::make_mut(&mut tables).remove(&collection);
            let has_record = record.is_some();
            let table =
                TableStorage::new(collection, record.unwrap_or_default(), former.as_deref());
            let mut discarded: Vec<StorageId> = match &former {
                Some(former) => former.list_ids().collect(),
                None => Vec::new(),
            };
            discarded.retain(|id| table.list_ids().all(|kept| kept != *id));
            for (from, to) in discarded.into_iter().map(StorageId::range) {
                batch.delete_range(DOC, from.clone(), to.clone());
                batch.delete_range(INDEX, from, to);
            }
            if has_record {
                Arc::make_mut(&mut tables).insert(collection, Arc::new(table));
            }
        }
        let mut published = self.tables.write();
        self.files.write(batch, false)?;
        *published = tables;
        Ok(())
    }
}

/// Replaces the keys in `batch` with the stored ones. A deleted range must lie in one collection.
fn translate_batch(tables: &TruncatedTables, batch: &mut WriteBatch) {
    let find = |key: &[u8]| tables.get(&keys::doc_collection(key));
    let mut shared = SharedBytes::default();
    let mut retired_entries = WriteBatch::new();
    for write in batch.writes_mut() {
        match write {
            StoreWrite::Put { cf: DOC | INDEX, key, .. }
            | StoreWrite::Delete { cf: DOC | INDEX, key } => {
                if let Some(table) = find(key) {
                    let stored: Bytes = shared.build(|stored| table.current.write_key(key, stored));
                    *key = stored;
                }
            }
            StoreWrite::DeleteRange { cf: DOC | INDEX, from, to } => {
                if let Some(table) = find(from) {
                    (*from, *to) = table.current.encode_range(from, to);
                }
            }
            StoreWrite::DeleteRange { cf: INDEX_HISTORY, from, to }
                if !keys::is_value_chunk(from) =>
            {
                for retired in find(from).into_iter().flat_map(|table| &table.retired) {
                    let (from, to) = retired.id.encode_range(from, to);
                    retired_entries.delete_range(INDEX, from, to);
                }
            }
            _ => {}
        }
    }
    batch.append(retired_entries);
}
