//! Collects the new rows of a *load*, a statement that inserts many rows into a marked table, and
//! turns them into [hidden batches](crate::decide::hidden).
//!
//! These rows are not staged, and have no place in the undo log, so no read finds them until they
//! have been queued. `decide/sql/loads.rs` checks them beforehand, and ends the load before
//! anything else can read.

use std::collections::BTreeMap;

use aerodb_proto::effect::Kind;
use aerodb_proto::{Effect, FEATURE_LEVEL_12, IndexBatch, KeyForm};
use aerodb_sql::LockMode;

use super::awaited_batches::SpilledKeys;
use super::checkpoint::RECORD_BYTES;
use super::index_entries::{self, IndexChangeSet, IndexFieldReader};
use super::used_keys::{FreeKeys, UsedKeys};
use super::{BatchSummary, Overlay};
use crate::catalog::sql::to_refusal;
use crate::decide::base::error::DecideError;
use crate::decide::hidden::{BATCH_BYTES, BATCH_ENTRIES_MAX, BATCH_ROWS_MAX};
use crate::decide::locks::LockTarget;
use crate::decide::xmin::RunXmin;
use crate::query::entry_sorter::EntrySorter;
use crate::storage::error::Error;
use crate::storage::state::record::DocumentRecord;
use crate::storage::state::row_run::RowRunBuilder;
use crate::storage::state::{DOC, keys};

/// A statement becomes a load after this many rows.
const LOAD_ROWS_MIN: usize = 10_000;

/// The state of a running load.
pub(super) struct BulkWriter {
    table: u32,
    used_keys: UsedKeys,
    field_reader: IndexFieldReader,
    buffer: LoadBuffer,
}

/// The rows since the last spill.
#[derive(Default)]
struct LoadBuffer {
    full_batches: Vec<RowBatch>,
    last_batch: RowBatch,
    /// By index ID. They are sorted across the batches, which speeds up their insertion.
    entries: BTreeMap<u32, IndexBuffer>,
    keys: SpilledKeys,
    bytes: usize,
}

#[derive(Default)]
struct RowBatch {
    run: RowRunBuilder,
    summary: BatchSummary,
}

struct IndexBuffer {
    id_form: KeyForm,
    sorter: EntrySorter,
}

impl BulkWriter {
    /// The size of the buffered rows, as it counts toward a spill.
    pub(super) fn measure_memory(&self) -> usize {
        self.buffer.bytes
    }
}

impl Overlay {
    /// The number of rows that a statement stages before it can become a load.
    pub(in crate::decide) fn choose_load_rows_min(&self) -> usize {
        LOAD_ROWS_MIN.min(self.limits().transaction_memory_rows_max)
    }

    /// Whether runs can store the new rows of `table`, and all their index entries.
    pub(in crate::decide) fn supports_load(&self, table: u32) -> bool {
        self.feature_level() >= FEATURE_LEVEL_12
            && self.can_mark(table)
            && !self.is_system_id(table)
            && !self.prefers_memory(table)
            && self.catalog().indexes(table).iter().all(|index| !index.is_incomplete())
    }

    /// Marks `table` before its rows outgrow memory, if it was empty. The locks must be free,
    /// because two loaders that waited for them could deadlock.
    pub(in crate::decide) fn mark_if_empty(&mut self, table: u32) -> Result<(), DecideError> {
        let requests = [
            LockTarget::Table(table).in_mode(LockMode::ShareRowExclusive),
            LockTarget::AllRows(table).in_mode(LockMode::Exclusive),
            LockTarget::Mark(table).in_mode(LockMode::Exclusive),
        ];
        if !self.hidden.has_marked(table)
            && self.count_applied(table)? == 0
            && requests.iter().all(|request| self.locks.is_uncontended(request))
        {
            self.lock_and_mark(table)?;
        }
        Ok(())
    }

    /// Begins a load of `table`, which must be marked and [support](Self::supports_load) it.
    pub(in crate::decide) fn begin_load(&mut self, table: u32) -> Result<(), Error> {
        self.spill.load = Some(Box::new(BulkWriter {
            table,
            used_keys: self.summarize_keys(table)?,
            field_reader: IndexFieldReader::default(),
            buffer: LoadBuffer::default(),
        }));
        Ok(())
    }

    /// The IDs and unique values that `table` has now. All are known if none of its rows is stored.
    fn summarize_keys(&self, table: u32) -> Result<UsedKeys, Error> {
        let snapshot = self.snapshot();
        let from = keys::collection_prefix(table);
        let is_reversed = true;
        let mut rows = snapshot.scan(DOC, &from, &keys::collection_end(table), is_reversed);
        let stored = rows.next()?.map(|(key, _)| keys::doc_id(key));
        let pending = self.pending_since(table, 0).map(|(id, _)| id.as_bytes()).max();
        // Generated IDs ascend, so only a primary key or a unique index needs the Bloom filter.
        let definition = self.catalog().by_id(table).and_then(|it| it.sql_table.as_deref());
        let has_keys = definition.is_some_and(|it| !it.primary_key.is_empty())
            || self.catalog().indexes(table).iter().any(|it| it.definition.unique);
        if has_keys
            && stored.or(pending).is_none()
            && let Some(keys) = self.list_staged_keys(table)
        {
            return Ok(keys);
        }
        let staged = self.list_staged_ids(table).map(str::as_bytes).max();
        Ok(UsedKeys::up_to(table, stored.max(pending).max(staged).unwrap_or_default()))
    }

    /// The keys of the staged rows of `table`, unless one of those cannot be indexed.
    fn list_staged_keys(&self, table: u32) -> Option<UsedKeys> {
        let mut keys = UsedKeys::empty(table, self.choose_spill_bytes());
        let mut reader = IndexFieldReader::default();
        for ((_, id), staged) in self.staged.iter().filter(|(key, _)| key.0 == table) {
            let row = staged.now.as_ref();
            let entries = index_entries::compute_changes(self, &mut reader, table, id, None, row);
            keys.add_row(id, &entries.ok()?);
        }
        Some(keys)
    }

    /// The table of the running load.
    #[inline]
    pub(in crate::decide) fn find_loaded_table(&self) -> Option<u32> {
        self.spill.load.as_ref().map(|load| load.table)
    }

    /// Ends the load, and drops the rows that it has not queued.
    #[inline]
    pub(in crate::decide) fn discard_load(&mut self) {
        self.spill.load = None;
    }

    /// Computes the index entries of a new row of the loaded table, and records its keys. Returns
    /// `None` if the entries are invalid, or if a buffered row may have one of those keys.
    pub(in crate::decide) fn index_loaded_row(
        &mut self,
        id: &str,
        row: &DocumentRecord,
    ) -> Option<(IndexChangeSet, FreeKeys)> {
        let mut load = self.spill.load.take()?;
        let reader = &mut load.field_reader;
        let changes = index_entries::compute_changes(self, reader, load.table, id, None, Some(row));
        let load = self.spill.load.insert(load);
        let changes = changes.ok()?;
        let free = load.used_keys.add_row(id, &changes);
        let buffered = &load.buffer.keys;
        let is_repeated = (!free.id && buffered.may_have_row(load.table, id.as_bytes()))
            || (!free.values && changes.list_claimed().any(|key| buffered.may_have_value(key)));
        if is_repeated && !crate::planted!("load-misses-own-keys") {
            return None;
        }
        Some((changes, free))
    }

    /// Whether a run can hold `row`, and the transaction has no other version of it in memory.
    pub(in crate::decide) fn can_buffer_row(
        &self,
        table: u32,
        id: &str,
        row: &DocumentRecord,
    ) -> bool {
        row.body.packed_row().is_some()
            && !row.body.has_large_values()
            && row.created_ms == self.spill.provisional_ms
            && !self.is_changed(table, id)
    }

    /// Adds a row that [can be buffered](Self::can_buffer_row), and satisfies all its keys.
    pub(in crate::decide) fn buffer_row(
        &mut self,
        id: &str,
        row: &DocumentRecord,
        changes: &IndexChangeSet,
    ) -> Result<(), DecideError> {
        let (Some(load), Some(packed)) = (&mut self.spill.load, row.body.packed_row()) else {
            return Err(Error::Inconsistent("a row is buffered outside a load".into()).into());
        };
        let buffer = &mut load.buffer;
        buffer.bytes += RECORD_BYTES + row.body.measure_memory();
        buffer.keys.add_row(load.table, id);
        changes.list_claimed().for_each(|key| buffer.keys.add_value(key));
        for change in &changes.indexes {
            let create =
                || IndexBuffer { id_form: change.id_form(), sorter: EntrySorter::new(None) };
            let index = buffer.entries.entry(change.index_id).or_insert_with(create);
            for entry in &change.added {
                index.sorter.add_entry(id.as_bytes(), entry)?;
            }
            buffer.bytes += index_entries::measure_bytes(change) + change.added.len() * id.len();
        }

        let batch = &mut buffer.last_batch;
        batch.run.push(id, packed);
        batch.summary.add_row(load.table, None, Some(row));
        batch.summary.balance_bytes += row.body.measure_memory() as i64;
        if batch.run.measure_bytes() >= BATCH_BYTES || batch.run.row_count() == BATCH_ROWS_MAX {
            buffer.full_batches.push(std::mem::take(batch));
        }
        self.spill.row_count += 1;
        Ok(())
    }

    /// Queues the buffered rows and then their index entries, and returns their keys. No row may be
    /// read until [`Self::read_own_batches`].
    pub(in crate::decide) fn queue_loaded_rows(&mut self) -> Result<SpilledKeys, DecideError> {
        let Some(load) = &mut self.spill.load else { return Ok(SpilledKeys::default()) };
        let collection = load.table;
        let buffer = std::mem::take(&mut load.buffer);
        let reserved_xmin = if let RunXmin::Reserved(xmin) = self.locks.xmin { xmin } else { 0 };
        let batches = buffer.full_batches.into_iter().chain([buffer.last_batch]);
        for batch in batches.filter(|batch| batch.run.row_count() > 0) {
            let run = Kind::RowRun(batch.run.finish(reserved_xmin));
            self.queue_writes(vec![Effect { kind: Some(run) }], batch.summary);
        }
        for (index_id, index) in buffer.entries {
            let mut entries = index.sorter.finish(&|| false).map_err(|error| to_refusal(&error))?;
            while !entries.is_exhausted() {
                let run =
                    entries.take_run(BATCH_ENTRIES_MAX).map_err(|error| to_refusal(&error))?;
                self.queue_entries(collection, index_id, index.id_form, run.finish());
            }
        }
        Ok(buffer.keys)
    }

    /// Queues a batch that adds a sorted `run` of entries to an index of a marked table.
    pub(in crate::decide) fn queue_entries(
        &mut self,
        collection: u32,
        index_id: u32,
        id_form: KeyForm,
        run: Vec<u8>,
    ) {
        let batch = IndexBatch {
            collection_id: collection,
            index_id,
            documents: Vec::new(),
            run: run.into(),
            id_form: id_form.into(),
            progress: None,
        };
        let summary = BatchSummary { collection, ..BatchSummary::default() };
        self.queue_writes(vec![Effect { kind: Some(Kind::IndexBatch(batch)) }], summary);
    }
}
