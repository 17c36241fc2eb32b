//! Restricts which earlier versions of documents users and anonymous callers can read.
//!
//! They get no dropped column, and no version that was replaced before their request arrived. One
//! request can still read several times at one revision.

use aerodb_engine::StateView;
use aerodb_engine::field_access::FieldAccess;
use aerodb_proto::Collection;

use super::{DocumentReader, find_readable};
use crate::caller::Caller;
use aerodb_api_http::error::{Code, Problem};

/// Refuses the routes that exist to read history.
pub(crate) fn check_history(
    view: &StateView,
    caller: &Caller,
    collection: &Collection,
) -> Result<(), Problem> {
    if !caller.is_bound_by_policies() || !view.has_private_history(collection) {
        return Ok(());
    }
    let name = &collection.name;
    let remedy = if collection.is_sql_table() {
        "ALTER TABLE ... SET (aerodb.client_history = on)".to_owned()
    } else {
        format!("aerodb collection update {name} --client-history true")
    };
    let detail = format!(
        "clients cannot use the history, change feed or offline sync of {name:?}: to allow it, \
         run {remedy}"
    );
    Err(Problem::new(Code::Forbidden, detail))
}

/// Refuses to read at `revision`, or the changes after it, if that can show what `caller` must not
/// see. `start` is the revision at which its request or subscription began.
pub(crate) fn check_revision(
    view: &StateView,
    caller: &Caller,
    collection: &Collection,
    revision: u64,
    start: u64,
) -> Result<(), Problem> {
    let mut oldest = collection.client_history_start;
    if revision < start && view.has_private_history(collection) {
        oldest = oldest.max(start.min(view.settled_revision(collection)));
    }
    if revision >= oldest
        || !caller.is_bound_by_policies()
        || (collection.dropped().is_none() && !view.has_former_versions(collection, revision))
    {
        return Ok(());
    }
    let detail = format!(
        "clients cannot read {:?} as it was at revision {revision}: read its current rows",
        collection.name
    );
    Err(Problem::new(Code::Compacted, detail).with("oldest", oldest))
}

/// The fields that `caller` can read in earlier versions.
pub(crate) fn find_readable_in_history(
    view: &StateView,
    caller: &Caller,
    collection: &Collection,
) -> Result<FieldAccess, Problem> {
    let fields = find_readable(view, caller, collection)?;
    if !caller.is_bound_by_policies() || collection.sql_table.is_none() {
        return Ok(fields);
    }
    // A stream holds the collection definition from when it started, so look up the current one.
    let current = view.collection_by_id(collection.id);
    Ok(fields.limit_to_columns(current.as_deref().unwrap_or(collection)))
}

impl DocumentReader<'_> {
    /// Fails unless the caller can read the collection's history, as offline sync does.
    pub fn check_history(&self, caller: &Caller) -> Result<(), Problem> {
        check_history(&self.reading.view, caller, &self.reading.collection)
    }

    /// Checks a read at `revision`, or at the current one, and returns the fields that it can show.
    pub(super) fn authorize_revision(&self, revision: Option<u64>) -> Result<FieldAccess, Problem> {
        let (view, collection) = (&self.reading.view, &self.reading.collection);
        let caller = self.caller.as_ref().filter(|_| self.reading.is_bound);
        let (Some(caller), Some(revision)) = (caller, revision) else {
            return Ok(self.fields.clone());
        };
        let start = caller.arrival_revision();
        check_revision(view, caller, collection, revision, start)?;
        let (fields, is_old) = (self.fields.clone(), revision < start.max(view.catalog_revision()));
        Ok(if is_old { fields.limit_to_columns(collection) } else { fields })
    }
}
