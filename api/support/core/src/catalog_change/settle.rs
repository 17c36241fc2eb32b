//! Waits briefly for background work on a collection, such as an index build or a schema
//! validation, so that the response can usually report its outcome.

use std::time::Duration;

use aerodb_engine::StateView;
use aerodb_proto as proto;
use proto::IndexState;
use tokio::time::{Instant, timeout_at};

use crate::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// How long a response waits for background work. Most of it finishes within this time, which saves
/// the client from polling.
const PATIENCE: Duration = Duration::from_secs(1);

/// Calls `look` on this node's state, at `revision` or later, until the work is done or the wait
/// times out. `look` returns a result and whether the work is done. Returns the last result, or
/// `None` if there is none by the deadline.
///
/// # Errors
/// When `look` fails.
pub async fn wait_until_done<T>(
    state: &ApiState,
    revision: u64,
    look: impl Fn(&StateView) -> Result<Option<(T, bool)>, Problem>,
) -> Result<Option<T>, Problem> {
    let deadline = Instant::now() + PATIENCE;
    let (mut changed, mut ended) = (state.changed(), false);
    loop {
        let view = state.local()?;
        let found = if view.revision() >= revision { look(&view)? } else { None };
        let patience_is_over = ended || Instant::now() >= deadline;
        match found {
            Some((found, over)) if over || patience_is_over => return Ok(Some(found)),
            None if patience_is_over => return Ok(None),
            _ => {}
        }
        // The channel closes when the node shuts down. Check once more then, as after a timeout.
        ended = matches!(timeout_at(deadline, changed.changed()).await, Ok(Err(_)));
    }
}

/// Whether existing documents are still being validated against a new reference of `collection`.
pub fn are_references_building(collection: &proto::Collection) -> bool {
    references(collection).any(|index| index.state() == IndexState::Building)
}

/// Returns the error for the first reference that existing documents violate, if there is one.
pub fn find_reference_failure(collection: &proto::Collection) -> Option<Problem> {
    let index = references(collection).find(|index| index.state() == IndexState::Failed)?;
    let field = index.fields.first().map_or("", |field| &field.path);
    let detail = format!(
        "existing documents violate the reference on {field:?}: {}. The reference is not \
         enforced; fix the documents and set the references again",
        index.failure
    );
    Some(Problem::new(Code::ReferenceFailed, detail))
}

fn references(collection: &proto::Collection) -> impl Iterator<Item = &proto::Index> {
    collection.indexes.iter().filter(|index| index.reference.is_some())
}

/// The error for a new schema that existing documents violate.
pub fn report_schema_failure(next: &proto::Schema, name: &str) -> Problem {
    let detail = format!(
        "the schema was not applied because {} documents in {name:?} violate it; fix them and set \
         the schema again",
        next.offending
    );
    let problem =
        Problem::new(Code::SchemaCheckFailed, detail).with("offending_documents", next.offending);
    next.offenders.iter().fold(problem, |problem, offender| {
        let violation = offender.violation.clone().unwrap_or_default();
        problem.with_violation(
            format!("{}#{}", offender.id, violation.path),
            violation.keyword,
            violation.message,
        )
    })
}
