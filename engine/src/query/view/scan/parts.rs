//! Parallel scans: several threads each read a part of the documents. Only for work that does not
//! depend on the order of documents.

use std::sync::atomic::{AtomicBool, Ordering};

use aerodb_proto::Collection;
use aerodb_sql::MemoryLease;
use parking_lot::Mutex;

use super::run::{MemberReads, QueryRun};
use super::source::SourceDocument;
use crate::document::index::{EntryRange, IndexScan};
use crate::document::json::Value;
use crate::document::query_error::QueryError;
use crate::query::scan_threads::ThreadPermit;
use crate::query::view::StateView;
use crate::query::view::plan::{IdRangeScan, PlannedAccess};
use crate::storage::kv::Cf;
use crate::storage::state::{DOC, INDEX, keys};

/// Collections with fewer documents are scanned by one thread.
const DOCUMENTS_MIN: u64 = if cfg!(test) { 1_000 } else { 50_000 };
/// Ranges with fewer bytes are scanned by one thread.
const BYTES_MIN: f64 = if cfg!(test) { 1.0 } else { 1_048_576.0 };
/// The maximum number of threads for one query.
const THREADS_MAX: usize = 8;
/// How many key bytes after the common prefix are used to place a boundary between parts.
const POSITION_BYTES: usize = 16;
/// The tolerated difference in size between parts, as a fraction.
const SIZE_TOLERANCE: f64 = 0.02;

/// The memory limit of a query, shared by its threads.
pub(in crate::query::view) struct MemoryBudget<B> {
    /// Measures the memory of a thread's state.
    pub(in crate::query::view) bytes: B,
    pub(in crate::query::view) bytes_max: usize,
    /// The error message if the limit is exceeded.
    pub(in crate::query::view) problem: &'static str,
}

/// Takes `bytes` from the memory that the node's queries share.
fn cover_memory(lease: &MemoryLease, bytes: usize) -> Result<(), QueryError> {
    lease.cover(bytes).map_err(|error| QueryError::TooExpensive(error.message.clone()))
}

/// Reasons why a part ended early.
enum PartError {
    Error(QueryError),
    /// The part exceeded its share of memory. The scan is retried on one thread, which can use the
    /// whole limit.
    MemoryShareExceeded,
}

impl QueryRun<'_> {
    /// Calls `visit` with each matching document and its parsed fields, on several threads if
    /// possible. Each part of the scan gets its own state from `new`, and ends early if `visit`
    /// returns false. Returns the states in key order.
    ///
    /// The parts share `memory` equally. If one exceeds its share, the scan is repeated on a single
    /// thread, so the result does not depend on the number of free threads.
    pub(in crate::query::view) fn visit_in_parallel<T: Send>(
        &self,
        access: &PlannedAccess,
        memory: MemoryBudget<impl Fn(&T) -> usize + Sync>,
        new: impl Fn() -> T + Sync,
        visit: impl Fn(&mut T, &SourceDocument<'_>, &Value) -> Result<bool, QueryError> + Sync,
    ) -> Result<Vec<T>, QueryError> {
        let MemoryBudget { bytes, bytes_max, problem } = memory;
        let scan_serially = || {
            let (mut state, lease) = (new(), MemoryLease::default());
            self.visit_matches(access, None, MemberReads::Always, |scanned, value| {
                let continues = visit(&mut state, scanned, value)?;
                let used_bytes = bytes(&state) + scanned.ids_bytes;
                if used_bytes > bytes_max {
                    return Err(QueryError::TooExpensive(problem.into()));
                }
                cover_memory(&lease, used_bytes).map(|()| continues)
            })?;
            Ok(vec![state])
        };
        let (parts, Some(permit)) = self.view.split_scan(self.collection, access)? else {
            return scan_serially();
        };
        // The first failure cancels the other parts, and their resulting errors are ignored.
        let (failure, failed) = (Mutex::new(None), AtomicBool::new(false));
        let fail = |found: PartError| {
            failure.lock().get_or_insert(found);
            failed.store(true, Ordering::Relaxed);
        };
        let is_cancelled = || failed.load(Ordering::Relaxed) || (self.expired)();
        let actual = Mutex::default();
        let scan_part = |part: &PlannedAccess| -> Option<T> {
            let members = self.members.clone();
            let run =
                QueryRun { expired: &is_cancelled, start: None, members, actual: &actual, ..*self };
            let (mut state, lease) = (new(), MemoryLease::default());
            let mut exceeds_share = false;
            let done = run.visit_matches(part, None, MemberReads::Always, |scanned, value| {
                let continues = visit(&mut state, scanned, value)?;
                exceeds_share = bytes(&state) > bytes_max / parts.len();
                // Only the query's own thread has a memory pool, so it is charged for all parts.
                cover_memory(&lease, bytes(&state) * parts.len())?;
                Ok(continues && !exceeds_share)
            });
            match done {
                Ok(()) if !exceeds_share => return Some(state),
                Ok(()) => fail(PartError::MemoryShareExceeded),
                Err(error) => fail(PartError::Error(error)),
            }
            None
        };
        let states: Option<Vec<T>> = permit.map_parts(&parts, scan_part).into_iter().collect();
        match (failure.into_inner(), states) {
            (Some(PartError::Error(error)), _) => Err(error),
            (None, Some(states)) => {
                self.actual.lock().add(&actual.into_inner());
                Ok(states)
            }
            _ => scan_serially(),
        }
    }
}

/// The keys to divide: `prefix` followed by a key within `range`.
pub(in crate::query::view) struct DividedRange<'a> {
    pub(in crate::query::view) cf: Cf,
    pub(in crate::query::view) prefix: Vec<u8>,
    pub(in crate::query::view) range: &'a EntryRange,
    /// The smallest byte that can follow the prefix.
    pub(in crate::query::view) byte_min: u8,
}

impl StateView {
    /// Reserves one helper thread, if any is free.
    pub(crate) fn reserve_helper(&self) -> Option<ThreadPermit> {
        Some(self.helpers.take(1)).filter(|permit| permit.threads() > 0)
    }

    /// A position that divides a range of IDs about equally, unless the range is small.
    pub(crate) fn find_middle_id(
        &self,
        collection: u32,
        range: &EntryRange,
    ) -> Result<Option<Vec<u8>>, QueryError> {
        let middle = self.find_boundaries(&DividedRange::from_ids(collection, range), 2)?.pop();
        Ok(middle.filter(|middle| range.0 < *middle && *middle < range.1))
    }

    /// Splits a scan into parts of about equal size, and reserves threads for all but the first.
    /// Returns no parts if that is not worthwhile.
    fn split_scan(
        &self,
        collection: &Collection,
        access: &PlannedAccess,
    ) -> Result<(Vec<PlannedAccess>, Option<ThreadPermit>), QueryError> {
        let none = Ok((Vec::new(), None));
        let Some(whole) = DividedRange::from_access(collection.id, access) else { return none };
        if self.counts(collection)?.documents < DOCUMENTS_MIN {
            return none;
        }
        let permit = self.helpers.take(THREADS_MAX - 1);
        if permit.threads() == 0 {
            return none;
        }
        let mut cuts = self.find_boundaries(&whole, permit.threads() + 1)?;
        if cuts.is_empty() {
            return none;
        }
        let (from, end) = whole.range.clone();
        cuts.insert(0, from);
        cuts.push(end);
        let part = |cut: &[Vec<u8>]| access.clone().within((cut[0].clone(), cut[1].clone()));
        Ok((cuts.windows(2).map(part).collect(), Some(permit)))
    }

    /// Ascending boundaries between parts of about equal size; fewer than `parts - 1` if the keys
    /// cannot be divided further.
    ///
    /// The bytes after the common prefix of all keys are treated as a number. Each boundary is
    /// found by a binary search on that number, using RocksDB's size estimates.
    pub(in crate::query::view) fn find_boundaries(
        &self,
        DividedRange { cf, prefix, range: (from, to), byte_min }: &DividedRange<'_>,
        parts: usize,
    ) -> Result<Vec<Vec<u8>>, QueryError> {
        let key = |suffix: &[u8]| [prefix, suffix].concat();
        let (begin, end) = (key(from), key(to));
        let read_edge_key = |reverse| -> Result<Vec<u8>, QueryError> {
            let mut scan = self.snapshot.scan(*cf, &begin, &end, reverse);
            Ok(scan.next()?.map(|(key, _)| key[prefix.len()..].to_vec()).unwrap_or_default())
        };
        let (first, last) = (read_edge_key(false)?, read_edge_key(true)?);
        let common = first.iter().zip(&last).take_while(|(a, b)| a == b).count();
        let key_to_number = |suffix: &[u8]| {
            let mut bytes = [0; POSITION_BYTES];
            let rest = &suffix[common..suffix.len().min(common + POSITION_BYTES)];
            bytes[..rest.len()].copy_from_slice(rest);
            u128::from_be_bytes(bytes)
        };
        let number_to_key = |number: u128| {
            let bytes = number.to_be_bytes().map(|byte| byte.max(*byte_min));
            [&first[..common], &bytes].concat()
        };
        let bytes_before = |number: u128| -> Result<f64, QueryError> {
            Ok(self.snapshot.bytes_between(*cf, &begin, &key(&number_to_key(number)))? as f64)
        };
        let all = self.snapshot.bytes_between(*cf, &begin, &end)? as f64;
        if all < BYTES_MIN {
            return Ok(Vec::new());
        }
        let mut cuts: Vec<Vec<u8>> = Vec::new();
        for part in 1..parts {
            let target_bytes = all * part as f64 / parts as f64;
            let (mut low, mut high) = (key_to_number(&first), key_to_number(&last));
            while high - low > 1 {
                let middle = low + (high - low) / 2;
                let found = bytes_before(middle)?;
                if found < target_bytes {
                    low = middle
                } else {
                    high = middle
                }
                if (found - target_bytes).abs() < all * SIZE_TOLERANCE {
                    (low, high) = (middle, middle);
                }
            }
            let cut = number_to_key(high);
            if cuts.last().is_none_or(|last| *last < cut) {
                cuts.push(cut);
            }
        }
        Ok(cuts)
    }
}

impl<'a> DividedRange<'a> {
    fn from_ids(collection: u32, range: &'a EntryRange) -> Self {
        let prefix = keys::collection_prefix(collection);
        // IDs contain no bytes below a space. A boundary with such a byte could fall
        // between the keys of a document's current and historical versions.
        Self { cf: DOC, prefix, range, byte_min: b' ' }
    }

    /// Returns the keys of `access` if it can be split: it must be a full scan, or an index-only
    /// scan of a single range.
    fn from_access(collection: u32, access: &'a PlannedAccess) -> Option<Self> {
        match access {
            PlannedAccess::Ids(IdRangeScan { bounded: false, ranges, .. }) => {
                Some(Self::from_ids(collection, ranges.first()?))
            }
            PlannedAccess::Index(IndexScan {
                index_only: true,
                distinct: None,
                index,
                ranges,
                ..
            }) => {
                let [range] = &ranges[..] else { return None };
                let prefix = keys::index_prefix(collection, index.definition.id);
                Some(Self { cf: INDEX, prefix, range, byte_min: 0 })
            }
            _ => None,
        }
    }
}
