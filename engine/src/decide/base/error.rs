//! The error type of decide, and the refusals that several operations share.

use aerodb_proto::Refusal;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlState};

use crate::base::work::WorkExceeded;
use crate::catalog::sql::to_refusal;
use crate::decide::base::refusal;
use crate::storage::error::Error;
use crate::storage::kv::StoreErrorKind;

/// Why an operation did not complete.
pub(in crate::decide) enum DecideError {
    /// The operation is rejected.
    Refused(Refusal),
    /// The storage failed.
    Failed(Error),
}

impl From<Refusal> for DecideError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<Error> for DecideError {
    fn from(error: Error) -> Self {
        match error {
            Error::Storage(error) if error.kind == StoreErrorKind::Interrupted => {
                Self::Refused(refuse_lost_transaction())
            }
            error => Self::Failed(error),
        }
    }
}

impl From<WorkExceeded> for DecideError {
    fn from(_: WorkExceeded) -> Self {
        let detail = "the write exceeds the work limit for filters, policies, updates and schema \
                      validation: write fewer or smaller documents in one request";
        Self::Refused(refusal("query_too_expensive", detail))
    }
}

impl DecideError {
    /// Names the document `id` in a refusal.
    pub(in crate::decide) fn with_document_id(self, id: &str) -> Self {
        match self {
            DecideError::Refused(refusal) => {
                DecideError::Refused(Refusal { document_id: id.to_owned(), ..refusal })
            }
            failed @ DecideError::Failed(_) => failed,
        }
    }

    /// Adds to a refusal the index, within the request, of the document that it names.
    pub(in crate::decide) fn with_index_of_document(
        self,
        find: impl FnOnce(&str) -> Option<usize>,
    ) -> Self {
        match &self {
            DecideError::Refused(refusal) => match find(&refusal.document_id) {
                Some(index) => self.with_index(index),
                None => self,
            },
            DecideError::Failed(_) => self,
        }
    }

    /// Shifts the index of a refusal past `count` earlier parts of the request.
    pub(in crate::decide) fn with_index_offset(self, count: usize) -> Self {
        match self {
            DecideError::Refused(refusal) => {
                let index = refusal.index.map(|index| index + count as u32);
                DecideError::Refused(Refusal { index, ..refusal })
            }
            failed @ DecideError::Failed(_) => failed,
        }
    }

    /// Adds to a refusal the index of its operation within the request.
    pub(in crate::decide) fn with_index(self, index: usize) -> Self {
        match self {
            DecideError::Refused(refusal) => {
                DecideError::Refused(Refusal { index: Some(index as u32), ..refusal })
            }
            failed @ DecideError::Failed(_) => failed,
        }
    }
}

pub(in crate::decide) fn collection_not_found(name: &str, advice: &str) -> Refusal {
    refusal("collection_not_found", format!("collection {name:?} does not exist: {advice}"))
}

pub(in crate::decide) fn already_exists(collection: &str, id: &str) -> Refusal {
    let detail = format!("document {id:?} already exists in collection {collection:?}");
    Refusal { document_id: id.to_owned(), ..refusal("already_exists", detail) }
}

pub(in crate::decide) fn document_not_found(collection: &str, id: &str) -> Refusal {
    let detail = format!("document {id:?} does not exist in collection {collection:?}");
    Refusal { document_id: id.to_owned(), ..refusal("not_found", detail) }
}

/// The refusal of a commit whose transaction this leader does not have.
pub(in crate::decide) fn refuse_lost_transaction() -> Refusal {
    let message = "the transaction is no longer open on the leader and was rolled back: retry it";
    refuse_with_sqlstate(sqlstate::SERIALIZATION_FAILURE, message)
}

/// The serialization failure for another transaction's `change`.
pub(in crate::decide) fn refuse_concurrent(change: &str) -> Refusal {
    let message = format!("could not serialize access due to concurrent {change}");
    refuse_with_sqlstate(sqlstate::SERIALIZATION_FAILURE, message)
}

pub(in crate::decide) fn refuse_with_sqlstate(
    code: SqlState,
    message: impl Into<String>,
) -> Refusal {
    let message: String = message.into();
    to_refusal(&SqlError::new(code, message))
}

/// The refusal of a write to a collection that a restore is writing to.
pub(in crate::decide) fn refuse_during_restore(name: &str) -> Refusal {
    let detail = format!(
        "collection {name:?} is being restored and rejects writes until the restore has finished"
    );
    refusal("restoring", detail)
}
