//! Hides row revisions from clients, also from preconditions. A revision would reveal the order in
//! which rows were written, and when a hidden column changed.

use aerodb_engine::StateView;
use aerodb_proto::precondition::Kind;
use aerodb_proto::{Collection, Precondition};

use super::DocumentReader;
use crate::caller::Caller;
use crate::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

pub(super) fn hides_revisions(view: &StateView, caller: &Caller, collection: &Collection) -> bool {
    caller.is_bound_by_policies() && view.find_client_rules(collection).is_some()
}

/// The error for a request that tests for a hidden revision.
pub fn refuse_revision_test(collection: &str) -> Problem {
    let detail = format!(
        "clients cannot use the revisions of table {collection:?}: filter by a column instead, or \
         run ALTER TABLE ... SET (aerodb.client_history = on)"
    );
    Problem::new(Code::Forbidden, detail)
}

/// Refuses a write whose `conditions` or `read_revision`, unless 0, test for a hidden revision.
pub fn check_revision_tests(
    state: &ApiState,
    caller: &Caller,
    collection: &str,
    conditions: &[Precondition],
    read_revision: u64,
) -> Result<(), Problem> {
    let is_test =
        |it: &Precondition| matches!(it.kind, Some(Kind::IfRevision(_) | Kind::IfAnyRevision(_)));
    if caller.is_bound_by_policies() && (read_revision > 0 || conditions.iter().any(is_test)) {
        let view = state.local()?;
        if view.collection(collection).is_some_and(|it| hides_revisions(&view, caller, &it)) {
            return Err(refuse_revision_test(collection));
        }
    }
    Ok(())
}

impl DocumentReader<'_> {
    /// Whether `caller` must not learn the revisions of the documents.
    pub fn hides_revisions(&self, caller: &Caller) -> bool {
        hides_revisions(&self.reading.view, caller, &self.reading.collection)
    }
}
