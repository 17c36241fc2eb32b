//! Resolves snapshot names to revisions, in the `as_of` query parameter or body field and in the
//! `Aerodb-As-Of` header.

use aerodb_engine::snapshots::check_name;
use aerodb_raft::ReadConsistency;
use http::{HeaderMap, HeaderValue};
use serde::Deserialize;

use super::params::QueryParams;
use crate::state::ApiState;
use aerodb_api_http::error::Problem;

const AS_OF: &str = "as_of";
const HEADER: &str = "aerodb-as-of";

/// Whether `text` is a valid snapshot name. Revision numbers are not.
pub fn is_name(text: &str) -> bool {
    check_name(text).is_ok()
}

/// Replaces a snapshot name in the query string with its revision.
pub async fn resolve(state: &ApiState, params: &mut QueryParams) -> Result<(), Problem> {
    if let Some(name) = params.value(AS_OF).filter(|text| is_name(text)).map(str::to_owned) {
        // Boxed to keep the future small, because most requests name no snapshot.
        let revision = Box::pin(revision_of(state, &name)).await?;
        params.set(AS_OF, revision.to_string());
    }
    Ok(())
}

/// Like [`resolve`], but also accepts the name in a JSON body.
pub async fn resolve_in_body(
    state: &ApiState,
    params: &mut QueryParams,
    body: &[u8],
) -> Result<(), Problem> {
    #[derive(Deserialize)]
    struct AsOfMember {
        as_of: String,
    }
    resolve(state, params).await?;
    if !body.windows(AS_OF.len()).any(|part| part == AS_OF.as_bytes()) {
        return Ok(());
    }
    // A malformed body is reported later, when it is fully parsed.
    let named = serde_json::from_slice(body).ok().map(|AsOfMember { as_of }| as_of);
    let Some(name) = named.filter(|text| is_name(text)) else { return Ok(()) };
    let revision = Box::pin(revision_of(state, &name)).await?.to_string();
    if params.value(AS_OF).is_some_and(|other| other != revision) {
        return Err(Problem::parameter("/as_of", "conflicts with the `as_of` revision in the URL"));
    }
    params.set(AS_OF, revision);
    Ok(())
}

/// Like [`resolve`], for the header.
pub async fn resolve_header(state: &ApiState, headers: &mut HeaderMap) -> Result<(), Problem> {
    let named = headers.get(HEADER).and_then(|value| value.to_str().ok());
    if let Some(name) = named.filter(|text| is_name(text)).map(str::to_owned) {
        let revision = Box::pin(revision_of(state, &name)).await?;
        headers.insert(HEADER, HeaderValue::from(revision));
    }
    Ok(())
}

async fn revision_of(state: &ApiState, name: &str) -> Result<u64, Problem> {
    let mut view = state.local()?;
    for is_fresh in [false, true] {
        if is_fresh {
            // This node may not have applied the snapshot's creation yet.
            view = state.fresh(ReadConsistency::Linearizable).await?.view;
        }
        let (view, name) = (view.clone(), name.to_owned());
        if let Some(found) = state.fetching(move || view.snapshot(&name)).await? {
            return Ok(found.revision);
        }
    }
    let message = format!(
        "snapshot {name:?} not found: expected a revision or a name from `aerodb snapshot list`"
    );
    Err(Problem::parameter(AS_OF, message))
}
