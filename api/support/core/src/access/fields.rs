//! Field-level permissions for reads and for the responses to writes.
//!
//! Documents reach a caller in four ways, and each removes hidden fields as its last step, after
//! policies have seen the whole document: [`super::DocumentReader`] with its pages and history,
//! subscriptions, subscriber groups, and [`ApiState::submit`]. Handlers never hold a hidden field,
//! so they cannot reveal one.

use std::sync::Arc;

use aerodb_engine::credential::AccessOperation;
use aerodb_engine::field_access::{FieldAccess, FieldDenied, has_field_policies};
use aerodb_engine::view::{DocumentPage, FeedEvent, ListQuery};
use aerodb_engine::{ReturnedBody, StateView};
use aerodb_proto::{Collection, Outcome};
use aerodb_raft::ReadConsistency;

use crate::caller::Caller;
use crate::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// The fields of `collection` to which `caller` can apply `operation` in `view`.
pub(super) fn find_field_access(
    view: &StateView,
    caller: &Caller,
    collection: &Collection,
    operation: AccessOperation,
) -> Result<FieldAccess, Problem> {
    if !caller.is_bound_by_policies() {
        return Ok(FieldAccess::default());
    }
    // A stream holds the collection definition from when it started. Use the current one, unless
    // the collection was dropped.
    let current = view.collection_by_id(collection.id);
    let collection = current.as_deref().unwrap_or(collection);
    let mut fields = FieldAccess::default();
    if has_field_policies(collection) {
        fields = FieldAccess::of(collection, &caller.who(view)?, operation);
    }
    if operation == AccessOperation::Select && view.find_client_rules(collection).is_some() {
        fields = fields.hide_stamps(collection);
    }
    Ok(fields)
}

/// The fields of `collection` that `caller` can read.
pub(crate) fn find_readable(
    view: &StateView,
    caller: &Caller,
    collection: &Collection,
) -> Result<FieldAccess, Problem> {
    let fields = find_field_access(view, caller, collection, AccessOperation::Select)?;
    if collection.dropped_fields.is_empty() || !caller.is_bound_by_policies() {
        return Ok(fields);
    }
    // A restore can bring the values of a dropped column back into the current rows.
    let current = view.collection_by_id(collection.id);
    Ok(fields.limit_to_columns(current.as_deref().unwrap_or(collection)))
}

/// The error for a request that uses a field without permission.
pub fn refuse_field(denied: FieldDenied) -> Problem {
    Problem::new(Code::Forbidden, denied.to_string()).with_reason(Some(denied.into_reason()))
}

/// Removes hidden fields from the page of `query`. Groups have only fields that were checked.
pub(super) fn mask_page<Body: ReturnedBody>(
    fields: &FieldAccess,
    query: &ListQuery,
    page: &mut DocumentPage<Body>,
) {
    if !fields.is_all() && query.grouping.is_none() {
        page.items.iter_mut().for_each(|item| fields.mask(item));
    }
}

/// `change` without hidden fields.
pub(crate) fn mask_change(fields: &FieldAccess, change: &Arc<FeedEvent>) -> Arc<FeedEvent> {
    if fields.is_all() {
        return change.clone();
    }
    let mut masked = FeedEvent::clone(change);
    masked.before.iter_mut().chain(&mut masked.after).for_each(|image| fields.mask(image));
    Arc::new(masked)
}

/// Removes hidden fields from the documents of a write's outcome. The write has committed, so if
/// the permissions cannot be determined, the documents are removed instead.
pub(crate) async fn mask_outcome(state: &ApiState, caller: &Caller, outcome: &mut Outcome) {
    let (may_hide_fields, revision) = (outcome.may_hide_fields, outcome.revision);
    let view = if may_hide_fields {
        // This node may not have applied the field policies under which the write was decided.
        let consistency = ReadConsistency::Session { min_revision: outcome.revision };
        state.read(caller, consistency).await.ok().map(|(view, _)| view)
    } else {
        state.local().ok()
    };
    let find = |id| {
        let view = view.as_ref()?;
        match view.collection_by_id(id) {
            // An idempotent retry returns the original documents, which may predate the history
            // that clients can read.
            Some(collection) if revision < collection.client_history_start => None,
            Some(collection) => super::find_readable_in_history(view, caller, &collection).ok(),
            // A system collection has no field policies, but a dropped one may have had some.
            None => (!may_hide_fields).then(FieldAccess::default),
        }
    };
    let hides_revisions = |id| {
        view.as_ref().is_none_or(|view| {
            let collection = view.collection_by_id(id);
            collection.is_some_and(|it| super::revisions::hides_revisions(view, caller, &it))
        })
    };
    let mut last: Option<(u32, Option<FieldAccess>)> = None;
    for (id, document) in outcome.documents_mut() {
        last.take_if(|(known, _)| *known != id);
        match &last.get_or_insert_with(|| (id, find(id))).1 {
            Some(fields) => fields.mask(&mut document.body),
            None => document.body.clear(),
        }
        // A row that the write left unchanged has an earlier revision.
        if may_hide_fields && document.revision != revision && hides_revisions(id) {
            document.revision = revision;
        }
    }
}
