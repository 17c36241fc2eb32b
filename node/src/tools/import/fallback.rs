//! One record at a time: what is done with the records of a batch that was refused as a whole.

use std::collections::BTreeSet;

use aerodb_file_formats::{ImportDocument, ImportRecord};

use super::identity::ImportIdentity;
use super::options::{ImportCommand, OnConflict, OnError};
use crate::shared::client::{ApiRequest, ApiResponse, ClusterClient, Error, segment};

/// How many records are under way at one time, where their order does not matter.
const AT_ONCE_MAX: usize = 16;

/// Result of a record.
pub(super) enum RecordOutcome {
    /// It is a document now.
    Done(ApiResponse),
    /// There was a document with its id, which stays.
    Skipped,
    /// It is bad, and this is why.
    Refused(String),
}

/// How many records of a batch may be under way at one time. Those behind a record that stops the
/// import must not have been sent, unless sending them again changes nothing; and of two with one
/// id the later one must win.
pub(super) fn records_in_flight_max(batch: &[ImportRecord], command: &ImportCommand) -> usize {
    let ids: Vec<&String> =
        batch.iter().filter_map(|record| record.content.as_ref().ok()?.id.as_ref()).collect();
    let all_have_ids = ids.len() == batch.len();
    let distinct = ids.iter().collect::<BTreeSet<_>>().len() == ids.len();
    let may_run_ahead = command.on_error == OnError::Skip
        || (all_have_ids && command.on_conflict() != OnConflict::Error);
    if distinct && may_run_ahead { AT_ONCE_MAX } else { 1 }
}

/// Sends one record.
pub(super) async fn send(
    client: &ClusterClient,
    command: &ImportCommand,
    identity: &ImportIdentity,
    record: &ImportRecord,
    row_form: Option<&'static str>,
) -> Result<RecordOutcome, Error> {
    let document = match &record.content {
        Ok(document) => document,
        Err(why) => return Ok(RecordOutcome::Refused(why.clone())),
    };
    let key = identity.key("record", record.start, record.next.offset);
    let on_conflict = command.on_conflict();
    let call = match row_form {
        Some(form) => ApiRequest::post(format!("/api/{}", segment(&command.collection)))
            .query("form", form)
            .maybe_query("upsert", (on_conflict == OnConflict::Replace).then_some("true"))
            .raw_json(document.json.clone()),
        None => call(&command.collection, on_conflict, document),
    };
    match client.send(&call.idempotency_key(key)).await {
        Ok(answer) => Ok(RecordOutcome::Done(answer)),
        Err(error) => match error.problem() {
            // There is a document with this ID, for which `If-None-Match: *` fails with 412.
            Some(problem)
                if on_conflict == OnConflict::Skip
                    && (problem.status == 412 || problem.code() == "already_exists") =>
            {
                Ok(RecordOutcome::Skipped)
            }
            Some(problem) if problem.code() == "already_exists" => {
                let hint = "use --upsert to replace the document, or --on-conflict skip to keep it";
                Ok(RecordOutcome::Refused(format!("{}; {hint}", problem.reason())))
            }
            // Whether this record is at fault or all of them are: the caller decides whether to go
            // on.
            Some(problem) if matches!(problem.status, 400 | 409 | 412 | 413 | 422) => {
                Ok(RecordOutcome::Refused(problem.reason()))
            }
            _ => Err(error),
        },
    }
}

/// The request for one record. With an id, a replacement says exactly what is to happen if the id
/// is taken.
fn call(collection: &str, on_conflict: OnConflict, document: &ImportDocument) -> ApiRequest {
    let collection = format!("/api/{}", segment(collection));
    let call = match (&document.id, on_conflict) {
        (None, _) | (Some(_), OnConflict::Error) => ApiRequest::post(collection),
        (Some(id), OnConflict::Replace) => ApiRequest::put(format!("{collection}/{}", segment(id))),
        (Some(id), OnConflict::Skip) => {
            ApiRequest::put(format!("{collection}/{}", segment(id))).header("if-none-match", "*")
        }
    };
    call.raw_json(document.json.clone())
}
