//! `/storage/v1/search`: objects of a whole bucket by any part of their names.

use axum::extract::{Path, Request, State};
use axum::response::Response;
use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};

use super::bodies::read_json;
use super::error::{StorageFailure, StorageResult};
use super::files::{FileAccess, bucket_in};
use super::list::{ListingEntry, ObjectQuery, ObjectScan};
use crate::rate_limits;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Names that one request looks at: no index has the middles of names.
const SEARCHED_MAX: usize = 100_000;
/// Objects that one request finds, unless it says otherwise, and at most.
const FOUND_DEFAULT: u64 = 100;
const FOUND_MAX: u64 = 1_000;

/// Parameters for searching object names.
#[derive(Deserialize, utoipa::ToSchema)]
#[schema(as = ObjectSearch)]
pub(super) struct SearchRequest {
    /// A case-insensitive substring of the object or folder name.
    text: String,
    /// A prefix of the full object name.
    #[serde(default)]
    prefix: String,
    /// The page size (default 100, maximum 1000).
    #[serde(default)]
    limit: Option<u64>,
    /// The `nextCursor` from the previous response.
    #[serde(default)]
    cursor: Option<String>,
}

/// Objects that were found.
#[derive(Debug, Default)]
struct NameMatches {
    objects: Vec<ListingEntry>,
    /// Names that were looked at.
    searched: usize,
    /// There are more names behind this one.
    next: Option<String>,
}

/// Searches for objects by a substring of their names. Each request scans up to 100,000 names.
/// While `hasNext` is true, repeat the request with `cursor`.
#[utoipa::path(
    post, path = "/storage/v1/search/{bucket}", tag = "storage", operation_id = "searchObjects",
    security((), ("bearer" = ["user", "scoped"])), params(("bucket" = String, Path)), request_body = SearchRequest,
    responses((status = 200, description = "`objects`, `searched`, `hasNext` and `nextCursor`", body = Object), ProblemResponses)
)]
pub(super) async fn search(
    State(state): State<ApiState>,
    caller: Caller,
    Path(bucket): Path<String>,
    request: Request,
) -> StorageResult<Response> {
    caller.meter().count_bucket(&bucket, rate_limits::READ)?;
    let asked: SearchRequest = read_json(&state, request).await?;
    let text = asked.text.to_lowercase();
    if text.is_empty() {
        return Err(StorageFailure::invalid("text: expected a substring to search for"));
    }
    let limit = asked.limit.unwrap_or(FOUND_DEFAULT).clamp(1, FOUND_MAX);
    let list = ObjectQuery {
        prefix: asked.prefix,
        after: asked.cursor,
        limit: usize::try_from(limit).unwrap_or(1),
        ..ObjectQuery::default()
    };
    let NameMatches { objects, searched, next } =
        FileAccess::new(&state, &caller).search(&bucket, list, text).await?;
    let shown = objects.iter().filter_map(|entry| match entry {
        ListingEntry::Object(object) => Some(object.listed(&object.name)),
        ListingEntry::Folder(_) => None,
    });
    let mut answer = json!({
        "objects": shown.collect::<Vec<Value>>(),
        "searched": searched,
        "hasNext": next.is_some(),
    });
    if let Some(next) = next {
        answer["nextCursor"] = next.into();
    }
    Ok(serialized(StatusCode::OK, &answer)?)
}

impl FileAccess {
    /// Objects of `list` in whose names `text` occurs, which is in small letters.
    async fn search(
        &self,
        bucket: &str,
        list: ObjectQuery,
        text: String,
    ) -> StorageResult<NameMatches> {
        let (view, rights) = self.read().await?;
        let (bucket, readable) = (bucket_in(&view, bucket)?.id, rights.readable()?);
        let searching = self.state.blocking_of(self.caller.as_ref(), move |expired| {
            let scan = ObjectScan { view: &view, readable: &readable, bucket: &bucket, expired };
            let mut found = NameMatches::default();
            let (mut last, mut is_cut) = (None, false);
            scan.each(&list, &mut |entry| {
                is_cut = found.searched == SEARCHED_MAX || found.objects.len() == list.limit;
                if !is_cut {
                    found.searched += 1;
                    last = Some(entry.name().to_owned());
                    if entry.name().to_lowercase().contains(&text) {
                        found.objects.push(entry);
                    }
                }
                !is_cut
            })?;
            found.next = last.filter(|_| is_cut);
            Ok(found)
        });
        Ok(searching.await.map_err(with_advice)?)
    }
}

/// Names that the caller may not read take time and are not counted, so a search can run out of
/// time. What helps other queries, such as an index, does not help here.
fn with_advice(problem: Problem) -> Problem {
    match problem.code() {
        Code::QueryTooExpensive => Problem::new(
            Code::QueryTooExpensive,
            "the search timed out because the bucket has too many files: narrow it to a \
             folder with `prefix`",
        ),
        _ => problem,
    }
}
