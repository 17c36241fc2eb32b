//! Parallelizes a large table scan by splitting it into ID ranges, called *parts*. While the
//! query's thread reads one part, *helper* threads read and filter the next ones (`prefetch.rs`).
//! The query's thread still decodes and returns all rows, in key order.
//!
//! The query does not wait for a helper to finish: it takes what the helper has, and reads the rest
//! of the part itself. Helpers therefore contribute only as far as they find an idle core.

use std::collections::VecDeque;
use std::sync::Arc;

use aerodb_sql::KeyFilter;

use super::ScanError;
use super::columns::ColumnDecoder;
use super::key_walk::KeyWalk;
use super::page::{PageReader, RowSelection};
use super::planning::ScannedTable;
use super::prefetch::{PREFETCHED_BYTES_MAX, PrefetchJob, PrefetchThread, PrefetchedRows};
use crate::catalog::sql::tables::MappedTable;
use crate::document::index::EntryRange;
use crate::query::view::StateView;

/// The maximum number of helpers for one scan. More would only wait for the query's thread.
const HELPERS_MAX: usize = 3;
/// The maximum estimated size of a part.
const PART_BYTES_MAX: u64 = PREFETCHED_BYTES_MAX as u64;

/// IDs that no thread has started to read.
struct UnreadRange {
    range: EntryRange,
    estimated_bytes: u64,
}

/// A part that has been assigned to a thread.
enum ScanPart {
    /// The query's thread reads it.
    Direct(KeyWalk),
    /// A helper reads it. The rows are filled in when the helper is stopped.
    Prefetched(PrefetchThread, PrefetchedRows),
}

/// The rest of a scan that has been split.
pub(super) struct ParallelScan {
    table: Arc<MappedTable>,
    /// The template for the decoders of helpers.
    decoder: Box<ColumnDecoder>,
    /// The assigned parts, in key order.
    parts: VecDeque<ScanPart>,
    /// The ranges that follow `parts`. The next one is last.
    unread: Vec<UnreadRange>,
}

impl ParallelScan {
    /// Takes over the rest of `walk`. Returns `None` unless it reads a large table in ascending ID
    /// order, and helpers can test all its conditions.
    pub(super) fn try_from_walk(
        scanned: ScannedTable<'_>,
        walk: &KeyWalk,
        selection: &RowSelection,
    ) -> Option<Self> {
        let range = walk.as_ascending_ids()?.clone();
        let decoder = selection.decoder.as_ref()?;
        let table = scanned.source.catalog().sql().table(scanned.collection.id)?;
        let estimated_bytes = scanned.source.as_view()?.stats(scanned.collection).ok()?.bytes;
        // The table must be large enough for several parts. Helpers use the catalog's table, so it
        // must be the scanned one, and their decoder must be able to test any conditions.
        let is_eligible = estimated_bytes > 2 * PART_BYTES_MAX
            && std::ptr::eq(&**table, scanned.table)
            && (selection.residual.conditions.is_empty() || !decoder.tests.is_empty());
        is_eligible.then(|| Self {
            table: table.clone(),
            decoder: Box::new(decoder.copy_tests()),
            parts: VecDeque::new(),
            unread: vec![UnreadRange { range, estimated_bytes }],
        })
    }

    /// Fills `page`. Returns whether the scan is complete.
    pub(super) fn read_page(
        &mut self,
        scanned: ScannedTable<'_>,
        page: &mut PageReader<'_>,
    ) -> Result<bool, ScanError> {
        while !page.is_full() {
            if self.parts.is_empty() {
                self.assign_parts(scanned, page.key_filters)?;
            }
            match self.parts.front_mut() {
                None => return Ok(true),
                Some(ScanPart::Direct(walk)) => {
                    if page.read_walk(walk, false)? {
                        self.parts.pop_front();
                    }
                }
                Some(ScanPart::Prefetched(thread, rows)) => {
                    if let Some(prefetched) = thread.stop() {
                        *rows = prefetched;
                    }
                    if page.read_prefetched(rows)? {
                        let rest = rows.unread.take().into_iter().collect();
                        self.parts[0] = read_directly(scanned, rest);
                    }
                }
            }
        }
        Ok(false)
    }

    /// Assigns the next part to the query's thread, and one more to each free helper.
    fn assign_parts(
        &mut self,
        scanned: ScannedTable<'_>,
        key_filters: &[Arc<KeyFilter>],
    ) -> Result<(), ScanError> {
        let source = scanned.source;
        let collection = scanned.collection.id;
        let Some(first) = self.take_range(scanned)? else { return Ok(()) };
        self.parts.push_back(read_directly(scanned, vec![first]));
        let last_change = source.catalog().column_changes(collection).last();
        while self.parts.len() <= HELPERS_MAX
            && let Some(permit) = source.as_view().and_then(StateView::reserve_helper)
            && let Some(range) = self.take_range(scanned)?
        {
            let job = PrefetchJob {
                snapshot: source.applied().1,
                collection,
                range: range.clone(),
                table: self.table.clone(),
                columns_revision: last_change.map_or(0, |change| change.revision),
                decoder: self.decoder.copy_tests(),
                key_filters: key_filters.to_vec(),
            };
            self.parts.push_back(match PrefetchThread::spawn(job, permit) {
                Some(thread) => ScanPart::Prefetched(thread, PrefetchedRows::default()),
                None => read_directly(scanned, vec![range]),
            });
        }
        Ok(())
    }

    /// Takes the range of the next part, by halving the next unread one until it is small enough.
    fn take_range(&mut self, scanned: ScannedTable<'_>) -> Result<Option<EntryRange>, ScanError> {
        let Some(UnreadRange { mut range, mut estimated_bytes }) = self.unread.pop() else {
            return Ok(None);
        };
        while estimated_bytes > PART_BYTES_MAX
            && let Some(view) = scanned.source.as_view()
            && let Some(middle) = view.find_middle_id(scanned.collection.id, &range)?
        {
            estimated_bytes /= 2;
            let end = std::mem::replace(&mut range.1, middle.clone());
            self.unread.push(UnreadRange { range: (middle, end), estimated_bytes });
        }
        Ok(Some(range))
    }
}

/// Creates a part in which the query's thread reads `ranges` itself.
fn read_directly(scanned: ScannedTable<'_>, ranges: Vec<EntryRange>) -> ScanPart {
    ScanPart::Direct(KeyWalk::over_ids(scanned.collection.id, ranges, false))
}
