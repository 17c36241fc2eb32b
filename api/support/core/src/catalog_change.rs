//! Applies several changes to collections, indexes, settings and policies atomically, at one
//! revision.

pub mod collections;
pub mod policies;
pub mod settle;

use aerodb_engine::prepare::SystemWrite;
use aerodb_proto as proto;
use proto::catalog_change::Change;
use proto::command::Op;
use serde_json::Value;

use crate::audit::write_with_audit_entry;
use crate::caller::Caller;
use crate::state::ApiState;
use aerodb_api_http::error::Problem;

/// The changes in one command.
#[derive(Clone, Debug, Default)]
pub struct CatalogChangeSet {
    /// Applied in order, and built as for single changes. References and policies can name
    /// collections that a later change creates.
    pub changes: Vec<Change>,
    /// System documents, such as settings and buckets, to write after the changes. The system
    /// collections that this write declares are created first, so that references can point to
    /// `_users`.
    pub documents: SystemWrite,
}

/// Applies `set` for `caller` with a single audit entry. The caller must be a developer, or an
/// owner if `set` writes documents. The outcome contains the revision and whether anything changed.
///
/// # Errors
/// If any change is rejected, none is applied, and the error's `index` identifies it. Documents are
/// numbered after the last change.
pub async fn change_catalog(
    state: &ApiState,
    caller: &Caller,
    idempotency: Option<proto::IdempotencyKey>,
    set: CatalogChangeSet,
    entry: (&str, &str, Value),
) -> Result<proto::Outcome, Problem> {
    let change = |change| proto::CatalogChange { change: Some(change) };
    let changes = set.changes.into_iter().map(change).collect();
    let op = proto::ChangeCatalog { changes, documents: Some(set.documents.message()) };
    write_with_audit_entry(state, caller, (idempotency, Op::ChangeCatalog(op)), entry).await
}

/// The error for a name that both SQL and the native API define.
pub fn refuse_both_owners(path: &str, name: &str) -> Problem {
    let message = format!("{name:?} is defined both natively and in SQL; remove one of them");
    Problem::parameter(path, message)
}
