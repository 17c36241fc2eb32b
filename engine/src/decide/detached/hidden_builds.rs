//! Builds a transaction's new index on a table that does not fit into memory, as
//! [hidden batches](crate::decide::hidden) in key order.
//!
//! The build indexes the *stored* version of each row. If the transaction has a newer version in
//! memory, writing that version later replaces these entries, as in any other index.
//!
//! Each batch carries one *run*: a sorted, prefix-compressed block of entries. The table is
//! *marked*, so other transactions do not see the batches until the commit.

use std::collections::BTreeMap;

use aerodb_proto::Collection;
use aerodb_sql::SortSpace;

use super::build_errors::{check_cancelled, refuse_dangling, refuse_duplicate, refuse_unindexable};
use crate::catalog::column_changes::upgrade_record;
use crate::catalog::sql::to_refusal;
use crate::decide::base::error::DecideError;
use crate::decide::definitions::indexes::SortedReferenceCheck;
use crate::decide::hidden::BATCH_ENTRIES_MAX;
use crate::decide::overlay::Overlay;
use crate::document::body::BodyReader;
use crate::document::index::CompiledIndex;
use crate::query::entry_sorter::{
    EntrySorter, SORT_MEMORY_BYTES, SortError, SortedEntries, check_row_level,
};
use crate::storage::error::Error;
use crate::storage::kv::KvSnapshot;
use crate::storage::state::entry_run::RunEntries;
use crate::storage::state::record::DocumentRecord;
use crate::storage::state::{DOC, keys};

/// The maximum number of batches that wait in memory.
const QUEUED_BATCHES_MAX: usize = 8;

fn parse_id(id: &[u8]) -> Result<&str, Error> {
    std::str::from_utf8(id).map_err(|error| Error::malformed("a document ID", error))
}

/// Visits the stored rows of `table`, with its current columns.
pub(super) fn visit_stored_rows(
    snapshot: &dyn KvSnapshot,
    table: &Collection,
    mut visit: impl FnMut(&str, &DocumentRecord) -> Result<(), DecideError>,
) -> Result<(), DecideError> {
    let from = keys::collection_prefix(table.id);
    let mut scan = snapshot.scan(DOC, &from, &keys::collection_end(table.id), false);
    while let Some((key, value)) = scan.next().map_err(Error::from)? {
        let mut row =
            DocumentRecord::decode_pair(snapshot, key, value.to_vec()).map_err(Error::from)?;
        upgrade_record(&table.column_changes, &mut row)?;
        visit(parse_id(keys::doc_id(key))?, &row)?;
    }
    Ok(())
}

impl From<SortError> for DecideError {
    fn from(error: SortError) -> Self {
        match error {
            SortError::TemporaryFile(error) => to_refusal(&error).into(),
            SortError::Storage(error) => error.into(),
        }
    }
}

/// Receives a row and its ID.
type RowVisitor<'a> = &'a mut dyn FnMut(&str, &DocumentRecord) -> Result<(), DecideError>;

/// Sorts the entries of the rows that `visit_rows` provides.
fn sort_entries(
    overlay: &Overlay,
    table: &Collection,
    index: &CompiledIndex,
    visit_rows: impl FnOnce(RowVisitor<'_>) -> Result<(), DecideError>,
) -> Result<SortedEntries, DecideError> {
    let disk = overlay.spill.disk.clone();
    let space = disk.map(|disk| SortSpace { disk, memory_bytes: SORT_MEMORY_BYTES });
    let mut sorter = EntrySorter::new(space);
    let mut reader = BodyReader::new(index.members.clone());
    visit_rows(&mut |id: &str, row: &DocumentRecord| -> Result<(), DecideError> {
        // A replaced version gets its entries at any level, because the commit removes them.
        let allowed =
            check_row_level(index, &mut reader, row.body.view(), overlay.feature_level())?;
        let added = sorter.add_row(index, &mut reader, id.as_bytes(), row.body.view());
        match added.map(|indexed| indexed.and(allowed)) {
            // An unindexable stored version is no error if the transaction has replaced it.
            Ok(Err(error)) if !overlay.is_changed(table.id, id) => {
                Err(refuse_unindexable(index, id, &error))
            }
            Ok(_) => Ok(()),
            Err(error) => Err(error.into()),
        }
    })?;
    let is_cancelled = || overlay.detached.as_ref().is_some_and(|it| it.snapshot.is_cancelled());
    sorter.finish(&is_cancelled).map_err(|error| to_refusal(&error).into())
}

/// Writes the entries of all stored rows of a marked table to `index`, and checks its constraints
/// for the rows that the transaction has not changed in memory. `row_by_key` maps the unique keys
/// of the rows in memory to their IDs.
pub(super) fn store_entries(
    overlay: &mut Overlay,
    table: &Collection,
    index: &CompiledIndex,
    row_by_key: &BTreeMap<Vec<u8>, String>,
) -> Result<(), DecideError> {
    let stored = overlay.snapshot();
    let entries = sort_entries(overlay, table, index, |add| {
        visit_stored_rows(&*stored, table, |id, row| {
            if overlay.is_pending(table.id, id) { Ok(()) } else { add(id, row) }
        })
    })?;
    let mut validator = RunValidator {
        table,
        index,
        row_by_key,
        reference: SortedReferenceCheck::default(),
        previous_values: Vec::new(),
        previous_id: String::new(),
    };
    // The DDL locks this table and those that it references, so the reads cannot conflict with
    // other writes and need not be recorded.
    queue_runs(overlay, table, index, entries, |overlay, run| match &overlay.detached {
        Some(state) => state.snapshot.read_unrecorded(|| validator.validate(overlay, run)),
        None => validator.validate(overlay, run),
    })
}

/// Stores the entries of the loaded `rows` of a marked table, which are already validated.
pub(super) fn store_loaded_entries(
    overlay: &mut Overlay,
    table: u32,
    index: &CompiledIndex,
    rows: &[(String, DocumentRecord)],
) -> Result<(), DecideError> {
    let Some(table) = overlay.catalog().by_id(table).cloned() else { return Ok(()) };
    let entries = sort_entries(overlay, &table, index, |add| {
        rows.iter().try_for_each(|(id, row)| add(id, row))
    })?;
    queue_runs(overlay, &table, index, entries, |_, _| Ok(()))
}

/// Splits `entries` into runs, checks each with `validate`, and queues it as a hidden batch.
/// Returns once all batches are applied.
fn queue_runs(
    overlay: &mut Overlay,
    table: &Collection,
    index: &CompiledIndex,
    mut entries: SortedEntries,
    mut validate: impl FnMut(&Overlay, &[u8]) -> Result<(), DecideError>,
) -> Result<(), DecideError> {
    overlay.read_own_batches()?;
    let mut queued_count = 0;
    while !entries.is_exhausted() {
        // These batches change nothing that validation reads, so it continues while they are
        // applied.
        let run = entries.take_run(BATCH_ENTRIES_MAX);
        let run = run.map_err(|error| to_refusal(&error))?.finish();
        check_cancelled(overlay)?;
        validate(overlay, &run)?;
        if queued_count == QUEUED_BATCHES_MAX {
            overlay.read_own_batches()?;
            queued_count = 0;
        }
        queued_count += 1;
        overlay.queue_entries(table.id, index.definition.id, index.id_form(), run);
    }
    overlay.read_own_batches()
}

/// Checks the foreign key and the uniqueness of an index on its successive runs.
struct RunValidator<'a> {
    table: &'a Collection,
    index: &'a CompiledIndex,
    row_by_key: &'a BTreeMap<Vec<u8>, String>,
    reference: SortedReferenceCheck,
    /// The indexed values of the last entry that was checked. A duplicate would directly follow it.
    previous_values: Vec<u8>,
    previous_id: String,
}

impl RunValidator<'_> {
    /// Checks the entries of one run. It skips the rows that the transaction has changed in memory,
    /// because their stored versions will be replaced.
    fn validate(&mut self, overlay: &Overlay, run: &[u8]) -> Result<(), DecideError> {
        let table = self.table;
        let index = self.index;
        let mut entries = RunEntries::new(run);
        while let Some(entry) = entries.read_next()? {
            if overlay.is_changed(table.id, entry.id) {
                continue;
            }
            if let Some(reason) = self.reference.find_violation(overlay, table.id, index, entry)? {
                return Err(refuse_dangling(overlay, table, index, &reason));
            }
            if !index.definition.unique {
                continue;
            }
            if self.previous_values == entry.values && index.claims(entry.values) {
                return Err(refuse_duplicate(overlay, table, index, &self.previous_id, entry.id));
            }
            if let Some(other) = self.row_by_key.get(entry.values) {
                return Err(refuse_duplicate(overlay, table, index, entry.id, other));
            }
            entry.values.clone_into(&mut self.previous_values);
            entry.id.clone_into(&mut self.previous_id);
        }
        Ok(())
    }
}
