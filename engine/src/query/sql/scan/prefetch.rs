//! Reads a range of a table on a helper thread, and keeps the records that can match the scan.
//!
//! A helper reports no errors and evaluates no policies. It keeps any record that it cannot test,
//! and gives up if a read fails. The query's thread then gets the same error when it reaches that
//! position in the scan.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aerodb_sql::{KeyFilter, MemoryLease};

use super::columns::ColumnDecoder;
use crate::base::packed_keys::PackedKeys;
use crate::catalog::sql::tables::MappedTable;
use crate::document::index::EntryRange;
use crate::query::scan_threads::{HelperThread, ThreadPermit};
use crate::storage::kv::KvSnapshot;
use crate::storage::state::record::RecordView;
use crate::storage::state::{DOC, keys};

/// The size of the rows that one helper buffers.
pub(super) const PREFETCHED_BYTES_MAX: usize = if cfg!(test) { 64 << 10 } else { 4 << 20 };
/// A helper checks whether it must stop after this many rows.
const STOP_CHECK_ROWS: usize = 64;

/// What a helper has found out about a row.
#[derive(Clone, Copy)]
pub(super) enum RowVerdict {
    /// It fails the conditions of the scan.
    Rejected { body_bytes: usize },
    /// It meets the conditions, but the Bloom filter of a hash join excludes it.
    Excluded { body_bytes: usize },
    /// It may match. The number is its position in [`PrefetchedRows::ids`] and in `records`.
    Kept(usize),
}

/// The result of a helper, which covers the start of its range or all of it.
#[derive(Default)]
pub(super) struct PrefetchedRows {
    /// One for each row, so that the query counts the same work as without a helper.
    pub(super) verdicts: VecDeque<RowVerdict>,
    pub(super) ids: PackedKeys,
    pub(super) records: PackedKeys,
    /// The rest of the range.
    pub(super) unread: Option<EntryRange>,
}

/// The input of a helper.
pub(super) struct PrefetchJob {
    pub(super) snapshot: Arc<dyn KvSnapshot>,
    pub(super) collection: u32,
    pub(super) range: EntryRange,
    pub(super) table: Arc<MappedTable>,
    /// The revision of the table's last column change. Older records have different columns than
    /// `table`, so they are kept without being tested.
    pub(super) columns_revision: u64,
    /// Tests the rows. If it has tests, they cover all conditions of the scan.
    pub(super) decoder: ColumnDecoder,
    pub(super) key_filters: Vec<Arc<KeyFilter>>,
}

impl PrefetchJob {
    /// Reads until the range ends, the buffer is full or `must_stop` is set.
    fn read_rows(mut self, must_stop: &AtomicBool) -> PrefetchedRows {
        let (mut from, to) = std::mem::take(&mut self.range);
        let start = keys::doc(self.collection, &from);
        let prefix_bytes = start.len() - from.len();
        let snapshot = self.snapshot.clone();
        let mut scan = snapshot.scan(DOC, &start, &keys::doc(self.collection, &to), false);
        let mut rows = PrefetchedRows::default();
        let mut bytes = 0;
        while let Ok(pair) = scan.next() {
            let Some((key, record)) = pair else { return rows };
            let id = &key[prefix_bytes..];
            let skipped = self.try_skip(id, record);
            bytes += size_of::<RowVerdict>();
            if skipped.is_none() {
                bytes += id.len() + record.len();
            }
            let is_check_due = (rows.verdicts.len() + 1).is_multiple_of(STOP_CHECK_ROWS);
            if bytes > PREFETCHED_BYTES_MAX || (is_check_due && must_stop.load(Ordering::Relaxed)) {
                id.clone_into(&mut from);
                return PrefetchedRows { unread: Some((from, to)), ..rows };
            }
            rows.verdicts.push_back(skipped.unwrap_or(RowVerdict::Kept(rows.ids.len())));
            if skipped.is_none() {
                rows.ids.push([id]);
                rows.records.push([record]);
            }
        }
        // A read has failed, so leave the whole range to the query's thread.
        PrefetchedRows { unread: Some((from, to)), ..PrefetchedRows::default() }
    }

    /// Returns why the scan would skip the row, or `None` if that is not certain.
    fn try_skip(&mut self, id: &[u8], record: &[u8]) -> Option<RowVerdict> {
        let Self { table, decoder, key_filters, columns_revision, .. } = self;
        let has_tests = !decoder.tests.is_empty();
        if !has_tests && key_filters.is_empty() {
            return None;
        }
        let record = RecordView::parse(record).ok()?;
        if record.revision < *columns_revision {
            return None;
        }
        let body = record.body(id).ok()?;
        let body_bytes = body.len();
        let id = std::str::from_utf8(id).ok()?;
        decoder.begin_document(table, &body);
        if has_tests && !decoder.test_document(table, id, body)? {
            return Some(RowVerdict::Rejected { body_bytes });
        }
        let is_excluded = key_filters.iter().any(|it| decoder.test_exclusion(table, id, body, it));
        is_excluded.then_some(RowVerdict::Excluded { body_bytes })
    }
}

/// A helper that buffers rows.
pub(super) struct PrefetchThread {
    thread: HelperThread<PrefetchedRows>,
    /// Reserves query memory for the prefetched rows, so this struct must live as long as they do.
    _lease: MemoryLease,
}

impl PrefetchThread {
    /// Returns `None` if there is no memory for the rows, or the system refuses another thread.
    pub(super) fn spawn(job: PrefetchJob, permit: ThreadPermit) -> Option<Self> {
        let lease = MemoryLease::default();
        lease.cover(PREFETCHED_BYTES_MAX).ok()?;
        let thread = HelperThread::spawn(permit, move |must_stop| job.read_rows(must_stop))?;
        Some(Self { thread, _lease: lease })
    }

    /// Stops the helper and takes the rows that it has read so far. Later calls return `None`.
    pub(super) fn stop(&mut self) -> Option<PrefetchedRows> {
        self.thread.stop()
    }
}
