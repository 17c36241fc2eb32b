//! Runs the write of a policy test on a SQL table as a real request would, without committing it.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_engine::credential::Principal;
use aerodb_engine::decide::DryRun;
use aerodb_engine::{StateView, prepare};
use aerodb_proto as proto;
use proto::command::Op;

use super::policy_trial::{NewTrial, TrialOperation};
use aerodb_api_core::access::new_id;
use aerodb_api_core::catalog_change::policies::list_policy_changes;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// Returns a copy of `view` in which the unsaved policies `given` replace the `stored` ones.
/// Returns `None` if saving those policies would be refused.
pub(super) fn preview_policies(
    state: &ApiState,
    view: &Arc<StateView>,
    collection: &str,
    stored: &[proto::Policy],
    given: &[proto::Policy],
) -> Result<Option<Arc<StateView>>, Problem> {
    let changes = list_policy_changes(collection, stored, given)?;
    if changes.is_empty() {
        return Ok(Some(view.clone()));
    }
    let changes = changes.into_iter().map(|it| proto::CatalogChange { change: Some(it) }).collect();
    let mut preview = state.handle().preview_catalog(view.clone());
    let applied = preview.apply(&proto::ChangeCatalog { changes, documents: None });
    Ok(applied.map_err(Problem::internal)?.is_ok().then(|| Arc::new(preview.view())))
}

/// Runs the write of the policy test `trial` as `who`, in a dry run. `id` identifies the stored row
/// under test, if there is one. Returns `None` if no real request corresponds to the test, as for
/// an update of a row that is not stored.
pub(super) fn run_write(
    state: &ApiState,
    view: &Arc<StateView>,
    trial: &NewTrial,
    id: Option<&str>,
    who: &Principal,
) -> Result<Option<DryRun>, Problem> {
    let collection = trial.collection.clone();
    let limits = state.write_limits(&collection);
    let (method, op) = match (trial.operation, id, &trial.document) {
        (TrialOperation::Insert, None, Some(document)) => {
            let body = prepare::insert(document.get().as_bytes(), &mut new_id, &limits)?;
            let insert = proto::InsertDocuments {
                collection,
                documents: body.documents,
                generated_ids: body.generated_ids,
                ..Default::default()
            };
            ("POST", Op::Insert(insert))
        }
        (TrialOperation::Update, Some(id), _) => {
            let change = trial.change.as_deref().map_or("{}", |change| change.get());
            let patch = proto::PatchDocument {
                collection,
                id: id.to_owned(),
                patch: prepare::patch(id, change.as_bytes(), &limits)?,
                preconditions: Vec::new(),
            };
            ("PATCH", Op::Patch(patch))
        }
        (TrialOperation::Delete, Some(id), _) => {
            let delete =
                proto::DeleteDocument { collection, id: id.to_owned(), preconditions: Vec::new() };
            ("DELETE", Op::Delete(delete))
        }
        _ => return Ok(None),
    };
    let request_settings = BTreeMap::from([
        ("request.method".to_owned(), method.to_owned()),
        ("request.path".to_owned(), format!("/{}", trial.collection)),
        ("request.headers".to_owned(), "{}".to_owned()),
    ]);
    let command = proto::Command { op: Some(op), request_settings, ..Default::default() };
    let inputs = (state.now_ms(), rand::random());
    let run = state.handle().preview_write(view.clone(), &command, who.clone(), inputs);
    run.map(Some).map_err(Problem::internal)
}
