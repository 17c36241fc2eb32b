//! The version history of a document.

use aerodb_engine::view::{VersionsPage, VersionsQuery};

use super::{check_history, find_readable_in_history};
use crate::audit::AuditedReader;
use crate::caller::Caller;
use crate::state::{ApiState, CollectionView, Freshness, FreshnessMode};
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::headers::ReadRevision;

/// Reads the document versions that `query` selects, at the requested consistency.
pub async fn history(
    state: &ApiState,
    caller: &Caller,
    collection: &str,
    mode: FreshnessMode,
    query: VersionsQuery,
) -> Result<(ReadRevision, VersionsPage), Problem> {
    let page = read_versions(state, caller, collection, mode, &query).await;
    match page {
        // A cursor from another node can refer to a revision that this node has not applied yet.
        Err(problem) if problem.code() == Code::RevisionAhead && query.cursor.is_some() => {
            read_versions(state, caller, collection, FreshnessMode::Linearizable, &query).await
        }
        page => page,
    }
}

async fn read_versions(
    state: &ApiState,
    caller: &Caller,
    collection: &str,
    mode: FreshnessMode,
    query: &VersionsQuery,
) -> Result<(ReadRevision, VersionsPage), Problem> {
    let CollectionView { view, collection, at, access, .. } =
        state.read_collection(caller, Freshness { mode, as_of: None }, collection).await?;
    check_history(&view, caller, &collection)?;
    if let Some(audited) = AuditedReader::of(caller, &collection) {
        audited.note_history(state, &query.id);
    }
    let fields = find_readable_in_history(&view, caller, &collection)?;
    let oldest = if caller.is_bound_by_policies() { collection.client_history_start } else { 0 };
    loop {
        let (view, collection) = (view.clone(), collection.clone());
        let (access, query, fields) = (access.clone(), query.clone(), fields.clone());
        let reading = state.blocking_of(Some(caller), move |expired| {
            let mut page = view.history_within(&access, &collection, &query, expired)?;
            page.items.retain(|version| version.to.unwrap_or(page.revision + 1) > oldest);
            page.items.iter_mut().for_each(|version| fields.mask(&mut version.body));
            Ok(page)
        });
        let page = reading.await.map_err(|problem| problem.at(at))?;
        let bytes = page.items.iter().map(|version| version.body.len()).sum();
        if let Some(page) = state.front().budgets().admit_read(page, bytes).await? {
            return Ok((ReadRevision { revision: page.revision, ..at }, page));
        }
    }
}
