//! Top-k: the first rows of an order, for lists that have to be sorted.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use crate::document::json::Value;
use crate::document::order::SortOrder;
use crate::storage::state::body::RecordBody;

/// The approximate memory of a row without its sort key, ID and document.
const ROW_BYTES: usize = 128;

/// A candidate for the page.
pub(super) struct CandidateRow {
    /// The sort key.
    pub(super) key: Vec<Value>,
    pub(super) id: String,
    /// `None` if the document is fetched again when it is returned.
    pub(super) body: Option<RecordBody>,
}

impl CandidateRow {
    /// Approximate size in memory.
    fn bytes(&self) -> usize {
        let key: usize = self.key.iter().map(Value::memory_bytes).sum();
        ROW_BYTES + key + self.id.len() + self.body.as_ref().map_or(0, RecordBody::len)
    }
}

/// The first rows so far.
pub(super) struct TopK<'a> {
    order: &'a SortOrder,
    /// The number of rows to keep.
    rows_max: usize,
    /// Rows beyond this total size are not kept.
    enough_bytes: usize,
    heap: BinaryHeap<RankedRow<'a>>,
    /// Approximate size of all rows.
    pub(super) bytes: usize,
    /// Documents that matched.
    pub(super) matched: u64,
    /// More rows matched than are kept.
    pub(super) more: bool,
}

impl<'a> TopK<'a> {
    /// An empty heap for `rows_max` rows, or fewer if they take more than `enough_bytes`.
    pub(super) fn new(order: &'a SortOrder, rows_max: usize, enough_bytes: usize) -> Self {
        Self {
            order,
            rows_max,
            enough_bytes,
            heap: BinaryHeap::new(),
            bytes: 0,
            matched: 0,
            more: false,
        }
    }

    /// The last row, if the heap is full. Rows that sort after it are not needed.
    pub(super) fn peek_last_if_full(&self) -> Option<&CandidateRow> {
        let are_enough = self.heap.len() >= self.rows_max || self.bytes > self.enough_bytes;
        self.heap.peek().filter(|_| are_enough).map(|last| &last.row)
    }

    /// Adds `row` and drops rows that are no longer needed.
    pub(super) fn add(&mut self, row: CandidateRow) {
        self.bytes += row.bytes();
        self.heap.push(RankedRow { order: self.order, row });
        while let Some(last) = self.heap.peek().map(|last| last.row.bytes())
            && (self.heap.len() > self.rows_max || self.bytes - last > self.enough_bytes)
        {
            self.heap.pop();
            self.bytes -= last;
            self.more = true;
        }
    }

    /// Merges rows of another part.
    pub(super) fn add_all(&mut self, other: Self) {
        self.matched += other.matched;
        self.more |= other.more;
        other.heap.into_iter().for_each(|ranked| self.add(ranked.row));
    }

    /// The rows, in their order.
    pub(super) fn into_rows(self) -> impl Iterator<Item = CandidateRow> {
        self.heap.into_sorted_vec().into_iter().map(|ranked| ranked.row)
    }
}

struct RankedRow<'a> {
    order: &'a SortOrder,
    row: CandidateRow,
}

impl Ord for RankedRow<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.order.compare(&(&self.row.key, &self.row.id), &(&other.row.key, &other.row.id))
    }
}

impl PartialOrd for RankedRow<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for RankedRow<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for RankedRow<'_> {}
