//! Deletes files that documents have lost, once it is time.

use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_engine::StateView;
use aerodb_engine::filter::Filter;
use aerodb_engine::json;
use aerodb_engine::view::ListQuery;
use aerodb_proto::Collection;
use aerodb_raft::ReadConsistency;
use futures::FutureExt;
use futures::future::BoxFuture;
use serde_json::Value;

use super::LostFiles;
use super::fields::{FileField, file_fields, names_in};
use crate::error::StorageResult;
use crate::files::{FileAccess, object_in, problem};
use aerodb_api_core::outbox::{JobOutcome, OutboxJob};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// Documents that are looked at for files which are still used.
const USERS_MAX: usize = 1_000;

/// Deletes the files of a job that no document has again.
pub(crate) fn delete(state: ApiState, job: OutboxJob) -> BoxFuture<'static, JobOutcome> {
    async move {
        let Ok(lost) = serde_json::from_value::<LostFiles>(job.data) else {
            return JobOutcome::Hopeless(
                "cannot delete the files because their queued job cannot be decoded".to_owned(),
            );
        };
        match lost.delete(&state).await {
            Ok(()) => JobOutcome::Done,
            Err(problem) => JobOutcome::Failed(problem.detail().to_owned()),
        }
    }
    .boxed()
}

impl LostFiles {
    async fn delete(self, state: &ApiState) -> Result<(), Problem> {
        let view = state.fresh(ReadConsistency::Linearizable).await?.view;
        // A dropped collection may come back, and then has its files.
        let Some(collection) = view.collection(&self.collection) else { return Ok(()) };
        if view.settled_revision(&collection) < view.revision() {
            // Documents that come back may name the files.
            let message = "the collection is being restored: file deletion is postponed";
            return Err(Problem::new(Code::Overloaded, message));
        }
        // The schema may have changed its mind.
        for FileField { name: field, bucket, .. } in file_fields(&collection) {
            let of_field =
                self.files.iter().filter(|file| file.field == field && file.bucket == bucket);
            // Looking for users of a file can take a scan of the collection.
            let names = of_field.filter_map(|file| {
                let found = object_in(&view, &bucket, &file.name).transpose()?;
                Some(found.map(|_| file.name.clone()))
            });
            let names = names.collect::<StorageResult<BTreeSet<String>>>().map_err(problem)?;
            if names.is_empty() {
                continue;
            }
            let used = used_names(state, &view, &collection, &field, &names).await?;
            let Some(used) = used else { continue };
            let unused: Vec<String> = names.difference(&used).cloned().collect();
            // `a//b` must not stand for `a/b`, which others may use.
            let files = FileAccess::trusted(state, None).with_exact_names();
            match files.delete(&bucket, &unused).await {
                Ok(_) => {}
                // The bucket has gone, with all that was in it.
                Err(failure) if failure.status() == 404 => {}
                Err(failure) => return Err(problem(failure)),
            }
        }
        Ok(())
    }
}

/// Those of `names` that a document has in `field`; `None`: too many documents share them.
async fn used_names(
    state: &ApiState,
    view: &Arc<StateView>,
    collection: &Arc<Collection>,
    field: &str,
    names: &BTreeSet<String>,
) -> Result<Option<BTreeSet<String>>, Problem> {
    let names = names.iter().map(|name| json::Value::from(name.as_str())).collect::<Vec<_>>();
    let condition = json::Value::Object(vec![("$in".to_owned(), json::Value::Array(names))]);
    let filter = json::Value::Object(vec![(field.to_owned(), condition)]);
    let filter = Filter::parse(&filter).map_err(Problem::internal)?;
    let query = ListQuery { filter: Some(filter), ..ListQuery::of(USERS_MAX) };
    let (view, collection) = (view.clone(), collection.clone());
    let page = state.blocking(move |expired| view.list(&collection, &query, expired)).await?;
    if page.next_cursor.is_some() {
        return Ok(None);
    }
    let documents = page.items.iter().map(|document| serde_json::from_slice::<Value>(document));
    let documents = documents.collect::<Result<Vec<_>, _>>().map_err(Problem::internal)?;
    Ok(Some(documents.iter().flat_map(|document| names_in(document, field)).collect()))
}
