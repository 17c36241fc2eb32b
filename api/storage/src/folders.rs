//! `/storage/v1/folder/move`: a folder gets another name or place, with all that is in it.
//!
//! Objects are moved a few hundred at a time, each group in one write. What an interrupted move has
//! left is still in the folder, so the same request goes on with it.

use aerodb_engine::prepare::SystemWrite;
use aerodb_proto::precondition::Kind as Condition;
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};

use super::bodies::read_json;
use super::error::{StorageFailure, StorageResult};
use super::files::{
    ATTEMPTS_MAX, FileAccess, bucket_in, check_rights, contended, is_race, object_in,
};
use super::list::{ObjectListing, ObjectQuery};
use super::object::{OBJECTS, check_name, document_id, without_empty_folders};
use crate::rate_limits;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Objects that one request moves.
const MOVED_MAX: usize = 1_000;
/// Objects that are moved in one write.
const MOVED_TOGETHER_MAX: usize = 250;
/// Documents of objects that one write carries, bytes. Long files and metadata make them large.
const MOVED_BYTES_MAX: usize = 2 << 20;

/// Parameters for moving a folder within a bucket.
#[derive(Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = FolderRoute)]
pub(super) struct FolderMoveRequest {
    bucket_id: String,
    source_folder: String,
    /// The destination folder, or an empty string for the bucket root. Existing objects are not
    /// overwritten.
    destination_folder: String,
    /// The `nextCursor` from the previous response.
    #[serde(default)]
    cursor: Option<String>,
}

/// What a move of a folder did.
#[derive(Debug, Default)]
struct FolderMoveResults {
    moved: usize,
    /// Names of objects that stay, with the reason.
    refused: Vec<(String, StorageFailure)>,
}

/// Moves a folder, up to 1,000 objects per request. While `hasNext` is true, repeat the request
/// with `cursor`.
#[utoipa::path(
    post, path = "/storage/v1/folder/move", tag = "storage", operation_id = "moveFolder",
    security((), ("bearer" = ["user", "scoped"])), request_body = FolderMoveRequest,
    responses((status = 200, description = "`moved`, `refused`, `hasNext` and `nextCursor`", body = Object), ProblemResponses)
)]
pub(super) async fn move_folder(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> StorageResult<Response> {
    let asked: FolderMoveRequest = read_json(&state, request).await?;
    caller.meter().count_bucket(&asked.bucket_id, rate_limits::MOVE)?;
    let (from, to) =
        (folder_prefix(&asked.source_folder), folder_prefix(&asked.destination_folder));
    if from.is_empty() {
        return Err(StorageFailure::invalid("sourceFolder: expected a folder name"));
    }
    if to.starts_with(&from) {
        return Err(StorageFailure::invalid(
            "destinationFolder: a folder cannot be moved into itself; choose another name",
        ));
    }
    let files = FileAccess::new(&state, &caller);
    let list = ObjectQuery {
        prefix: from.clone(),
        after: asked.cursor,
        limit: MOVED_MAX,
        ..ObjectQuery::default()
    };
    let ObjectListing { objects, next, .. } = files.list(&asked.bucket_id, list).await?;
    let names: Vec<String> = objects.into_iter().map(|object| object.name).collect();
    let mut results = FolderMoveResults::default();
    let mut rest = &names[..];
    while !rest.is_empty() {
        let done = files.move_some(&asked.bucket_id, rest, (&from, &to), &mut results).await?;
        rest = &rest[done..];
    }
    let refused: Vec<Value> = results
        .refused
        .iter()
        .map(|(name, failure)| json!({ "name": name, "error": failure.message() }))
        .collect();
    let mut answer =
        json!({ "moved": results.moved, "refused": refused, "hasNext": next.is_some() });
    if let Some(next) = next {
        answer["nextCursor"] = next.into();
    }
    Ok(serialized(StatusCode::OK, &answer)?)
}

/// What names of objects in `folder` begin with.
fn folder_prefix(folder: &str) -> String {
    let mut prefix = without_empty_folders(folder);
    if !prefix.is_empty() {
        prefix.push('/');
    }
    prefix
}

/// The name that an object of the folder `from` gets in `to`.
fn moved_name(name: &str, from: &str, to: &str) -> StorageResult<String> {
    let moved = [to, name.strip_prefix(from).unwrap_or(name)].concat();
    check_name(&moved)?;
    // Otherwise the next request would move it again.
    if moved.starts_with(from) {
        return Err(StorageFailure::invalid("The destination is inside the folder being moved"));
    }
    Ok(moved)
}

impl FileAccess {
    /// Moves the first of `names` in one write. Returns how many of them are done with.
    async fn move_some(
        &self,
        bucket: &str,
        names: &[String],
        (from, to): (&str, &str),
        results: &mut FolderMoveResults,
    ) -> StorageResult<usize> {
        for _ in 0..ATTEMPTS_MAX {
            let (view, rights) = self.read().await?;
            let bucket = bucket_in(&view, bucket)?;
            let mut write = SystemWrite::new();
            let (mut seen, mut moved, mut bytes) = (0, 0, 0);
            let mut refused = Vec::new();
            for name in names.iter().take(MOVED_TOGETHER_MAX) {
                seen += 1;
                // It was deleted or moved meanwhile.
                let Some(source) = object_in(&view, &bucket.id, name)? else { continue };
                let new_name = match moved_name(name, from, to) {
                    Ok(new_name) => new_name,
                    Err(failure) => {
                        refused.push((name.clone(), failure));
                        continue;
                    }
                };
                let existing = object_in(&view, &bucket.id, &new_name)?;
                let new = source.renamed_to(&bucket.id, &new_name);
                if let Err(failure) =
                    check_rights(&rights, &new, existing.as_ref(), false, Some(&source)).await
                {
                    refused.push((name.clone(), failure));
                    continue;
                }
                // What buckets and users store stays the same.
                write = write
                    .delete(&OBJECTS, &document_id(&bucket.id, name))?
                    .when(Condition::IfRevision(source.revision))
                    .put(&OBJECTS, &document_id(&bucket.id, &new_name), &new)?
                    .when(Condition::IfAbsent(true));
                moved += 1;
                bytes += source.stored.len();
                if bytes >= MOVED_BYTES_MAX {
                    break;
                }
            }
            let written = match moved {
                0 => Ok(()),
                _ => self.write_as_caller(write).await.map(drop),
            };
            match written {
                Ok(()) => {
                    results.moved += moved;
                    results.refused.extend(refused);
                    return Ok(seen);
                }
                Err(problem) if is_race(&problem) => {}
                Err(problem) => return Err(problem.into()),
            }
        }
        Err(contended().into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moved_objects_leave_their_folder() {
        for (name, from, to, expected) in [
            ("a/b.txt", "a/", "c/", Some("c/b.txt")),
            ("a/a/b.txt", "a/", "c/d/", Some("c/d/a/b.txt")),
            ("a/b/c", "a/b/", "a/", Some("a/c")),
            ("a/b", "a/", "", Some("b")),
            ("a/b/b/c", "a/b/", "a/", None),
            ("a/", "a/", "", None),
        ] {
            assert_eq!(moved_name(name, from, to).ok().as_deref(), expected, "{name} {from} {to}");
        }
        assert!(moved_name("a/b", "a/", &format!("{}/", "x".repeat(900))).is_err());
        assert_eq!((folder_prefix("/a//b"), folder_prefix("/")), ("a/b/".into(), String::new()));
    }
}
