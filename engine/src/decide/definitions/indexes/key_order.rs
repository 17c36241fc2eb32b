//! Checks one batch of an online index build that adds entries in key order. The parent module
//! describes builds.
//!
//! A batch carries a *run*: a sorted, prefix-compressed block of entries. A *reference* is a
//! foreign key, and the *owner* of a unique value is the row that has it.

use std::collections::HashSet;

use aerodb_proto::{BuildIndex, IndexBatch, SortedRange, WalkProgress};
use aerodb_sql::PrefixEncoder;

use super::{BatchCheck, describe_duplicate, describe_unindexable};
use crate::base::limits::Limits;
use crate::decide::base::error::DecideError;
use crate::decide::overlay::Overlay;
use crate::decide::write::references;
use crate::document::index::{CompiledIndex, EntryRole};
use crate::storage::error::Error;
use crate::storage::state::entry_run::{RunEntries, RunEntry};
use crate::storage::state::{INDEX, keys};

/// Checks a foreign key for entries that arrive in key order, with one lookup for each distinct
/// value.
#[derive(Default)]
pub(in crate::decide) struct SortedReferenceCheck {
    /// The values of the last entry that passed the check.
    valid_values: Vec<u8>,
    lookups: usize,
}

impl SortedReferenceCheck {
    /// Returns why the row of `entry` violates the foreign key of `index`. Returns `None` if it
    /// does not, or if the index has no foreign key.
    pub(in crate::decide) fn find_violation(
        &mut self,
        overlay: &Overlay,
        table: u32,
        index: &CompiledIndex,
        entry: RunEntry<'_>,
    ) -> Result<Option<String>, DecideError> {
        // The key encoding loses detail. Equal keys imply equal values only for the role `WHOLE`,
        // so only then can the previous lookup be reused.
        let is_exact = entry.role == EntryRole::WHOLE;
        if index.reference().is_none() || (is_exact && self.valid_values == entry.values) {
            return Ok(None);
        }
        let violation =
            references::reference_violation(overlay, (table, index), entry.id, &mut self.lookups)?;
        if violation.is_none() {
            entry.values.clone_into(&mut self.valid_values);
        }
        Ok(violation)
    }
}

/// Finds the owners of unique values, which must be requested in ascending order. Within a batch's
/// range, the stored index has only the entries of concurrent writes, so one seek usually rules out
/// many values.
struct OwnerSearch {
    /// The key of the batch's last value.
    last: Vec<u8>,
    /// The next stored key, or `last` if there is none. Values before it need no further seek.
    gap_end: Vec<u8>,
}

impl OwnerSearch {
    /// Returns the ID of the row that has the unique value `key`, if there is one.
    fn find_owner(&mut self, overlay: &Overlay, key: &[u8]) -> Result<Option<String>, Error> {
        if key >= self.last.as_slice() || overlay.has_unapplied_owner(key) {
            return overlay.owner(key);
        }
        if key > self.gap_end.as_slice() {
            let snapshot = overlay.snapshot();
            let mut scan = snapshot.scan(INDEX, key, &self.last, false);
            let stored = scan.next()?.map(|(stored, _)| stored.to_vec());
            self.gap_end = stored.unwrap_or_else(|| self.last.clone());
        }
        if self.gap_end.starts_with(key) { overlay.owner(key) } else { Ok(None) }
    }
}

/// Checks the entries of `range` against the index's constraints, adds them to `effect`, and
/// advances the build's progress. It skips the `rewritten` rows, which have changed since the batch
/// was read, because those writes have already indexed them.
pub(super) fn check_batch(
    overlay: &mut Overlay,
    index: &CompiledIndex,
    batch: &BuildIndex,
    range: &SortedRange,
    rewritten: &HashSet<String>,
    limits: &Limits,
    effect: &mut IndexBatch,
) -> Result<BatchCheck, DecideError> {
    // In key order, `batch.documents` lists only the rows that could not be indexed.
    if let Some(row) = batch.documents.iter().find(|row| !rewritten.contains(&row.id)) {
        return Ok(BatchCheck::Violation(describe_unindexable(row)));
    }
    let progress: &mut WalkProgress = effect.progress.get_or_insert_default();
    // Progress has two halves: scanning a row counts as half a document, and adding its entries as
    // the other half. A new leader scans again from zero, so keep the maximum.
    progress.documents = progress.documents.max(range.documents);
    progress.after_entry = range.up_to.clone();
    let has_constraint = index.definition.unique || index.reference().is_some();
    // There is nothing to check or to leave out, so pass the run on without decoding it.
    if range.run.is_empty() || (!has_constraint && rewritten.is_empty()) {
        effect.run = range.run.clone();
        return Ok(BatchCheck::Complete);
    }

    let table = batch.collection_id;
    let prefix = keys::index_prefix(table, batch.index_id);
    let build_key = |values: &[u8]| [prefix.as_slice(), values].concat();
    let last = build_key(RunEntry::decode(&range.up_to)?.values);
    let mut owners = OwnerSearch { last, gap_end: Vec::new() };
    let mut reference = SortedReferenceCheck::default();
    let mut kept = PrefixEncoder::default();
    let mut check = BatchCheck::Complete;
    let mut entries = RunEntries::new(&range.run);
    while let Some(entry) = entries.read_next()? {
        if rewritten.contains(entry.id) {
            continue;
        }
        // The batch has used up its lookups. End it here, and let the next one resume after the
        // last entry that was kept.
        if reference.lookups > limits.reference_lookups_max {
            progress.after_entry = kept.last_record().to_vec().into();
            check = BatchCheck::Partial;
            break;
        }
        if let Some(violation) = reference.find_violation(overlay, table, index, entry)? {
            return Ok(BatchCheck::Violation(violation));
        }
        if index.definition.unique && index.claims(entry.values) {
            // Staging each owner detects duplicates within this batch, and lets later writes find
            // the value before the batch is applied.
            let key = build_key(entry.values);
            match owners.find_owner(overlay, &key)? {
                Some(owner) if owner != entry.id => {
                    return Ok(BatchCheck::Violation(describe_duplicate(&owner, entry.id)));
                }
                _ => overlay.stage_owner(key, Some(entry.id.to_owned())),
            }
        }
        if index.reference().is_some() {
            let added = [entry.role.entry(entry.values)];
            overlay.stage_built_references(table, index, entry.id, &added);
        }
        kept.push(entry.record);
    }
    effect.run = kept.finish().into();
    Ok(check)
}
