//! Operations on a table of JSON documents, independent of any product's protocol.

use std::sync::atomic::{AtomicU64, Ordering};

use aerodb_load::{LoadRequest, RequestFailure, id};
use rand::RngExt;

/// The longest scan, as in YCSB workload E.
pub(crate) const SCAN_DOCUMENTS_MAX: u32 = 100;
/// Preloaded documents have numbers below this one, and inserted documents start at it.
pub(crate) const LOADED_DOCUMENTS_MAX: u64 = 1_000_000_000;

/// Shared by all measurements, so that an insert never repeats an ID.
static NEXT_INSERTED_NUMBER: AtomicU64 = AtomicU64::new(LOADED_DOCUMENTS_MAX);

/// A document that is loaded before measuring.
pub(crate) struct StoredDocument {
    pub(crate) id: String,
    /// An object with the integer `n` and the string `text`.
    pub(crate) json: String,
}

/// What a read does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadKind {
    /// Reads one document by ID.
    Get,
    /// Reads consecutive documents in ID order.
    Scan,
}

/// What a write does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteKind {
    /// Replaces a document.
    Replace,
    /// Inserts a document with a new ID.
    Insert,
    /// Adds one to the field `n` atomically.
    Increment,
}

/// The consistency of reads. PostgreSQL always reads from its primary, which does not check that
/// it is still the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadGuarantee {
    /// Linearizable in AeroDB and etcd, where that is the default. MongoDB reads majority-committed
    /// data from its primary.
    Typical,
    /// Linearizable wherever the product offers it.
    Linearizable,
    /// Served by one node without contacting the others.
    Local,
}

/// Defines the operations that the load generator's reads and writes stand for.
#[derive(Clone, Debug)]
pub(crate) struct TableWorkload {
    /// The name of the table, collection or key prefix.
    pub(crate) table: String,
    pub(crate) read: ReadKind,
    pub(crate) write: WriteKind,
    pub(crate) guarantee: ReadGuarantee,
}

/// One operation.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum TableOperation<'a> {
    Get { id: String },
    Scan { first: u64, length: u32 },
    Replace { id: String, json: &'a [u8] },
    Insert { id: String, json: &'a [u8] },
    Increment { id: String },
}

impl TableWorkload {
    /// Returns the operation for a request of the load generator.
    pub(crate) fn choose_operation<'a>(&self, request: &'a LoadRequest) -> TableOperation<'a> {
        match request {
            LoadRequest::Read { number } => match self.read {
                ReadKind::Get => TableOperation::Get { id: id(*number) },
                ReadKind::Scan => {
                    let length = rand::rng().random_range(1..=SCAN_DOCUMENTS_MAX);
                    TableOperation::Scan { first: *number, length }
                }
            },
            LoadRequest::Write { number, document } => match self.write {
                WriteKind::Replace => {
                    TableOperation::Replace { id: id(*number), json: &document[..] }
                }
                WriteKind::Insert => build_insert(document),
                WriteKind::Increment => TableOperation::Increment { id: id(*number) },
            },
            LoadRequest::Insert { document } => build_insert(document),
        }
    }
}

fn build_insert(json: &[u8]) -> TableOperation<'_> {
    TableOperation::Insert { id: id(NEXT_INSERTED_NUMBER.fetch_add(1, Ordering::Relaxed)), json }
}

/// Fails an operation that matched no document, which would otherwise count as a fast success.
pub(crate) fn require_match(has_matched: bool) -> Result<(), RequestFailure> {
    if has_matched { Ok(()) } else { Err(RequestFailure::Refused("not_found".to_owned())) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inserts_use_new_ids_that_sort_after_loaded_ones() {
        let workload = TableWorkload {
            table: "t".to_owned(),
            read: ReadKind::Get,
            write: WriteKind::Insert,
            guarantee: ReadGuarantee::Typical,
        };
        let request = LoadRequest::Write { number: 7, document: "{}".into() };
        let insert = || match workload.choose_operation(&request) {
            TableOperation::Insert { id, .. } => id,
            other => panic!("{other:?}"),
        };
        let (first, second) = (insert(), insert());
        assert!(id(LOADED_DOCUMENTS_MAX - 1) < first && first < second, "{first} {second}");
    }
}
