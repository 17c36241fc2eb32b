//! Drafts: code that all nodes have loaded, and that nothing calls yet. A push of a project makes
//! it a function's new version, in the same write as everything else.

use aerodb_engine::StateView;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_engine::view::ListQuery;
use aerodb_proto::precondition::Kind as Condition;
use aerodb_raft::ReadConsistency;
use axum::extract::{Path, Request, State};
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::content;
use super::deploy::{VERSIONS_MAX, receive};
use super::record::{FUNCTIONS_MAX, FunctionDocument, FunctionVersion, all};
use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

pub(crate) const DRAFTS: SystemCollection =
    SystemCollection { name: "_function_drafts", indexes: &[], history_seconds: 0 };
/// How long a push may take from its first upload on. Older drafts are leftovers.
const DRAFT_MS_MAX: u64 = 3_600_000;

/// Code of a function that is not called yet.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct FunctionDraft {
    #[serde(default, skip_serializing)]
    id: String,
    #[serde(rename = "_revision", default, skip_serializing)]
    revision: u64,
    /// When it was uploaded.
    uploaded_ms: u64,
    pub(super) version: FunctionVersion,
}

/// Uploaded function code that is not yet active.
#[derive(Serialize, ToSchema)]
pub(crate) struct UploadedDraft {
    name: String,
    /// The BLAKE3 digest, which identifies the code in a project.
    digest: String,
    /// The size in bytes.
    size: u64,
}

/// One function may have several drafts, of pushes at the same time.
fn draft_id(function: &str, digest: &str) -> String {
    // An id has at most 128 bytes.
    let digest: String = digest.chars().filter(char::is_ascii).take(60).collect();
    format!("{function}.{digest}")
}

/// The draft of a function with this digest.
pub(super) fn draft_in(
    view: &StateView,
    function: &str,
    digest: &str,
) -> Result<Option<FunctionDraft>, Problem> {
    DRAFTS.get(view, &draft_id(function, digest))
}

/// `write`, in which the draft ends: its code belongs to a version from then on.
pub(super) fn end(write: SystemWrite, draft: &FunctionDraft) -> Result<SystemWrite, Problem> {
    Ok(write.delete(&DRAFTS, &draft.id)?.when(Condition::IfRevision(draft.revision)))
}

/// `write`, in which the code of a version that goes is left to [`remove_leftovers`].
pub(super) fn abandon(
    write: SystemWrite,
    function: &str,
    version: FunctionVersion,
) -> Result<SystemWrite, Problem> {
    // Several versions may have the same digest, and not the same content.
    let id = draft_id(function, &version.content);
    let draft = FunctionDraft { id, revision: 0, uploaded_ms: 0, version };
    Ok(write.put(&DRAFTS, &draft.id, &draft)?)
}

/// Uploads function code as a draft. The code is validated and loaded by all reachable nodes.
/// Activate it with `PUT /admin/project` within an hour.
#[utoipa::path(
    put, path = "/admin/functions/{name}/draft", tag = "functions", operation_id = "putFunctionDraft",
    params(("name" = String, Path, description = "The function name. The function does not need to exist yet")),
    request_body(
        content = String, content_type = "application/wasm",
        description = "The same body as for `PUT /admin/functions/{name}`"
    ),
    responses((status = 200, description = "The draft was stored but is not active", body = UploadedDraft), ProblemResponses)
)]
pub(crate) async fn put(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    let version = receive(&state, &caller, &name, request).await?;
    let view = state.read(&caller, ReadConsistency::Linearizable).await?.0;
    let former = draft_in(&view, &name, &version.digest)?;
    drop(view);
    let unchanged = match &former {
        None => Condition::IfAbsent(true),
        Some(former) => Condition::IfRevision(former.revision),
    };
    let (id, uploaded_ms) = (draft_id(&name, &version.digest), state.now_ms());
    let draft = FunctionDraft { id, revision: 0, uploaded_ms, version };
    let write = SystemWrite::new().put(&DRAFTS, &draft.id, &draft)?.when(unchanged);
    if let Err(problem) = state.write_as_service(write, Some(&caller)).await {
        // Nobody knows whether a write happened whose answer is lost. Then the code stays.
        if problem.code() != Code::OutcomeUnknown {
            content::remove(&state, &draft.version.content, draft.version.parts).await;
        }
        return Err(problem);
    }
    if let Some(former) = former {
        content::remove(&state, &former.version.content, former.version.parts).await;
    }
    let FunctionVersion { digest, size, .. } = draft.version;
    serialized(StatusCode::OK, &UploadedDraft { name, digest, size })
}

/// Removes what pushes leave behind: versions beyond those that are kept, and drafts that no push
/// has put into force. What cannot be removed now goes after the next push.
pub async fn remove_leftovers(state: &ApiState) {
    if let Err(problem) = try_remove_leftovers(state).await {
        tracing::info!(code = problem.code().name(), "failed to remove unused function code");
    }
}

async fn try_remove_leftovers(state: &ApiState) -> Result<(), Problem> {
    let view = state.fresh(ReadConsistency::Linearizable).await?.view;
    let (functions, drafts) = (all(&view)?, old_drafts(&view, state.now_ms())?);
    drop(view);
    for draft in drafts {
        state.write_as_service(end(SystemWrite::new(), &draft)?, None).await?;
        content::remove(state, &draft.version.content, draft.version.parts).await;
    }
    for mut function in functions {
        let removed = take_surplus(&mut function);
        if removed.is_empty() {
            continue;
        }
        state.write_as_service(function.put_if_unchanged(SystemWrite::new())?, None).await?;
        for old in removed {
            content::remove(state, &old.content, old.parts).await;
        }
    }
    Ok(())
}

/// The drafts that no push waits for any more.
fn old_drafts(view: &StateView, now_ms: u64) -> Result<Vec<FunctionDraft>, Problem> {
    let mut drafts: Vec<FunctionDraft> = DRAFTS.list(view, &ListQuery::of(FUNCTIONS_MAX))?;
    drafts.retain(|draft| draft.uploaded_ms + DRAFT_MS_MAX < now_ms);
    Ok(drafts)
}

/// Takes the oldest versions out of `function` that are too many. The one that is called stays.
fn take_surplus(function: &mut FunctionDocument) -> Vec<FunctionVersion> {
    let surplus = function.versions.len().saturating_sub(VERSIONS_MAX);
    let oldest = function.versions.iter().filter(|one| one.version != function.version);
    let oldest: Vec<u64> = oldest.take(surplus).map(|one| one.version).collect();
    let (removed, kept) =
        function.versions.drain(..).partition(|one| oldest.contains(&one.version));
    function.versions = kept;
    removed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::FunctionKind;

    #[test]
    fn version_that_is_called_is_never_surplus() {
        let version = |version| FunctionVersion {
            version,
            kind: FunctionKind::Javascript,
            size: 1,
            digest: String::new(),
            deployed_at: String::new(),
            content: String::new(),
            parts: 1,
            by_developer: false,
            required_variables: Vec::new(),
        };
        let versions = (1..=VERSIONS_MAX as u64 + 2).map(version).collect();
        let mut function = FunctionDocument { version: 1, versions, ..Default::default() };
        let removed: Vec<u64> =
            take_surplus(&mut function).into_iter().map(|one| one.version).collect();
        assert_eq!(removed, [2, 3]);
        assert_eq!((function.versions.len(), function.versions[0].version), (VERSIONS_MAX, 1));
        assert!(take_surplus(&mut function).is_empty());
    }
}
