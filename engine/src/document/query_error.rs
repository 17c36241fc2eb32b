//! The errors of reads, including those of filters and policies.

use aerodb_proto as proto;

use crate::storage::error::Error;
use crate::storage::kv;

/// Errors of reads.
#[derive(Clone, Debug, thiserror::Error)]
pub enum QueryError {
    /// History does not reach back that far.
    #[error(
        "revisions before {oldest} have been compacted: read at a newer revision, or restart from \
         the current one"
    )]
    Compacted {
        /// The oldest revision that can be read.
        oldest: u64,
    },
    /// The revision has not been reached.
    #[error("the requested revision is ahead of the cluster's current revision {current}")]
    RevisionAhead {
        /// The revision reached.
        current: u64,
    },
    /// The cursor belongs to another query, or is damaged.
    #[error("{0}")]
    InvalidCursor(String),
    /// The order cannot be applied.
    #[error("{0}")]
    InvalidOrder(String),
    /// The grouping is invalid.
    #[error("{0}")]
    InvalidGroup(String),
    /// The query exceeds a limit.
    #[error("{0}")]
    TooExpensive(String),
    /// The deadline has passed.
    #[error("{}", timeout_message(*.page_items))]
    OutOfTime {
        /// A page size that would meet the deadline, or 0 if a smaller page takes as long.
        page_items: usize,
    },
    /// The query needs a full scan, which the collection forbids.
    #[error(
        "the query requires a full scan, which collection {collection:?} forbids: create an index \
         on a filtered field (explain lists the candidate plans), or allow `full_scans`"
    )]
    FullScan {
        /// The collection's name.
        collection: String,
    },
    /// The filter has a `$text` search that needs a text index, and there is none.
    #[error(
        "collection {collection:?} has no text index for this search: create one on the fields to \
         search, or search a single field, as in `{{\"title\":{{\"$text\":\"raft\"}}}}`"
    )]
    TextIndexMissing {
        /// The collection's name.
        collection: String,
    },
    /// A vector in the filter has a different length than the indexed vectors.
    #[error("the vector for `{path}` has {found} dimensions, but index {index:?} has {dimensions}")]
    VectorLength {
        /// The field.
        path: String,
        /// The vector index.
        index: String,
        /// The length of its vectors.
        dimensions: usize,
        /// The length of the filter's vector.
        found: usize,
    },
    /// A SQL predicate of a policy failed.
    #[error("{}", .0.detail)]
    Policy(Box<proto::Refusal>),
    /// The storage failed, so the node cannot trust its data.
    #[error(transparent)]
    Storage(#[from] Error),
}

impl From<kv::Error> for QueryError {
    fn from(error: kv::Error) -> Self {
        Self::Storage(error.into())
    }
}

impl From<crate::base::work::WorkExceeded> for QueryError {
    fn from(_: crate::base::work::WorkExceeded) -> Self {
        Self::TooExpensive(
            "the filter is too expensive to evaluate: simplify it or its regular expressions"
                .into(),
        )
    }
}

/// The timeout error message. A page of `page_items` would have met the deadline.
fn timeout_message(page_items: usize) -> String {
    let instead = match page_items {
        0 => "raise `timeout_ms` (up to the node's limit)".to_owned(),
        _ => format!("request {page_items} items per page (`limit`) and paginate with the cursor"),
    };
    format!("the query timed out: create an index, narrow the filter, or {instead}")
}
