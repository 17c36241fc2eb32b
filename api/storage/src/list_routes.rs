//! `/storage/v1/object/list` and `list-v2`: lists of a folder and of a bucket.

use axum::extract::{Path, Request, State};
use axum::response::Response;
use http::StatusCode;
use serde::Deserialize;
use serde_json::json;

use super::bodies::read_json;
use super::error::{StorageFailure, StorageResult};
use super::files::FileAccess;
use super::list::{ListingEntry, ObjectListing, ObjectQuery, SortColumn};
use super::object::{StoredObject, without_empty_folders};
use crate::rate_limits;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Entries of a page.
const ENTRIES_MAX: usize = 1_500;
/// Entries of a list that are skipped, at most.
const OFFSET_MAX: u64 = 100_000;

/// The sort order of a listing.
#[derive(Clone, Debug, Default, Deserialize, utoipa::ToSchema)]
#[schema(as = ObjectOrder)]
struct SortBy {
    /// `name`, `created_at` or `updated_at`.
    #[serde(default)]
    column: Option<String>,
    /// `asc` or `desc`.
    #[serde(default)]
    order: Option<String>,
}

impl SortBy {
    fn read(&self) -> StorageResult<(SortColumn, bool)> {
        let column = match self.column.as_deref() {
            None | Some("" | "name") => SortColumn::Name,
            Some("created_at") => SortColumn::Created,
            // An object that is read does not change.
            Some("updated_at" | "last_accessed_at") => SortColumn::Updated,
            Some(_) => {
                return Err(StorageFailure::invalid(
                    "sortBy.column: expected `name`, `created_at` or `updated_at`",
                ));
            }
        };
        match self.order.as_deref() {
            None | Some("" | "asc") => Ok((column, false)),
            Some("desc") => Ok((column, true)),
            Some(_) => Err(StorageFailure::invalid("sortBy.order: expected `asc` or `desc`")),
        }
    }
}

/// The entries of a page: as many as are asked for, up to [`ENTRIES_MAX`].
fn page_entries(asked: Option<u64>, default: usize) -> StorageResult<usize> {
    match asked {
        None => Ok(default),
        Some(0) => Err(StorageFailure::invalid("limit: expected an integer of at least 1")),
        Some(limit) => Ok(usize::try_from(limit).unwrap_or(usize::MAX).min(ENTRIES_MAX)),
    }
}

/// Parameters for listing a folder.
#[derive(Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = ObjectFolder)]
pub(super) struct FolderQuery {
    /// The folder to list. Defaults to the bucket root.
    #[serde(default)]
    prefix: String,
    #[serde(default)]
    limit: Option<u64>,
    #[serde(default)]
    offset: Option<u64>,
    #[serde(default)]
    sort_by: SortBy,
    /// A case-insensitive prefix of names in the folder.
    #[serde(default)]
    search: Option<String>,
}

/// Lists the objects and subfolders in a folder. Subfolders have a null `id`.
#[utoipa::path(
    post, path = "/storage/v1/object/list/{bucket}", tag = "storage", operation_id = "listFolder",
    security((), ("bearer" = ["user", "scoped"])), params(("bucket" = String, Path)), request_body = FolderQuery,
    responses((status = 200, body = Vec<Object>), ProblemResponses)
)]
pub(super) async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    Path(bucket): Path<String>,
    request: Request,
) -> StorageResult<Response> {
    caller.meter().count_bucket(&bucket, rate_limits::READ)?;
    let asked: FolderQuery = read_json(&state, request).await?;
    let mut prefix = without_empty_folders(&asked.prefix);
    if !prefix.is_empty() {
        prefix.push('/');
    }
    let limit = page_entries(asked.limit, 100)?;
    let offset = asked.offset.unwrap_or(0);
    if offset > OFFSET_MAX {
        return Err(StorageFailure::invalid(format!(
            "offset: expected at most {OFFSET_MAX}; use `list-v2` for cursor pagination"
        )));
    }
    let (column, descending) = asked.sort_by.read()?;
    let from = prefix.len();
    let list = ObjectQuery {
        prefix,
        search: asked.search.unwrap_or_default().to_lowercase(),
        delimiter: true,
        descending,
        offset: usize::try_from(offset).unwrap_or(usize::MAX),
        limit,
        ..ObjectQuery::default()
    };
    let files = FileAccess::new(&state, &caller);
    let entries = match column {
        SortColumn::Name => files.entries(&bucket, list).await?.0,
        column => files.sorted(&bucket, list, column).await?,
    };
    let shown = entries.iter().map(|entry| match entry {
        ListingEntry::Object(object) => object.listed(&object.name[from..]),
        ListingEntry::Folder(folder) => json!({
            "name": folder[from..].trim_end_matches('/'),
            "id": null,
            "updated_at": null,
            "created_at": null,
            "last_accessed_at": null,
            "metadata": null,
        }),
    });
    Ok(serialized(StatusCode::OK, &shown.collect::<Vec<_>>())?)
}

/// Parameters for listing objects.
#[derive(Deserialize, utoipa::ToSchema)]
#[schema(as = ObjectPage)]
pub(super) struct ObjectPageQuery {
    /// A prefix of the full object name.
    #[serde(default)]
    prefix: String,
    #[serde(default)]
    limit: Option<u64>,
    /// The `nextCursor` from the previous page.
    #[serde(default)]
    cursor: Option<String>,
    /// Whether to list each folder as a single entry instead of listing its contents.
    #[serde(default)]
    with_delimiter: bool,
    #[serde(default, rename = "sortBy")]
    sort_by: SortBy,
}

/// Lists objects with cursor pagination.
#[utoipa::path(
    post, path = "/storage/v1/object/list-v2/{bucket}", tag = "storage", operation_id = "listObjects",
    security((), ("bearer" = ["user", "scoped"])), params(("bucket" = String, Path)), request_body = ObjectPageQuery,
    responses((status = 200, description = "`objects`, `folders`, `hasNext` and `nextCursor`", body = Object), ProblemResponses)
)]
pub(super) async fn list_v2(
    State(state): State<ApiState>,
    caller: Caller,
    Path(bucket): Path<String>,
    request: Request,
) -> StorageResult<Response> {
    caller.meter().count_bucket(&bucket, rate_limits::READ)?;
    let asked: ObjectPageQuery = read_json(&state, request).await?;
    let limit = page_entries(asked.limit, 1_000)?;
    let (column, descending) = asked.sort_by.read()?;
    let list = ObjectQuery {
        prefix: asked.prefix,
        after: asked.cursor,
        delimiter: asked.with_delimiter,
        descending,
        limit,
        ..ObjectQuery::default()
    };
    let files = FileAccess::new(&state, &caller);
    let (entries, next) = match column {
        SortColumn::Name => files.entries(&bucket, list).await?,
        // Entries are sorted again for each page, whose cursor is a number.
        column => {
            let offset = match &list.after {
                None => Some(0),
                Some(cursor) => cursor.parse::<u64>().ok().filter(|offset| *offset <= OFFSET_MAX),
            };
            let offset = offset.ok_or_else(|| {
                StorageFailure::invalid("cursor: expected the `nextCursor` from the previous page")
            })?;
            let offset = usize::try_from(offset).unwrap_or(usize::MAX);
            let list = ObjectQuery { after: None, offset, limit: limit + 1, ..list };
            let mut entries = files.sorted(&bucket, list, column).await?;
            let next = (entries.len() > limit).then(|| (offset + limit).to_string());
            entries.truncate(limit);
            (entries, next)
        }
    };
    let ObjectListing { objects, folders, next } = ObjectListing::of(entries, next);
    let shown = |object: &StoredObject| {
        let mut shown = object.listed(&object.name);
        shown["key"] = object.name.as_str().into();
        shown
    };
    // As in Supabase Storage, a folder's `key` is the last segment of its path.
    let show_folder = |name: &String| {
        let key = name.strip_suffix('/').unwrap_or(name).rsplit('/').next();
        json!({ "name": name, "key": key })
    };
    let mut page = json!({
        "hasNext": next.is_some(),
        "folders": folders.iter().map(show_folder).collect::<Vec<_>>(),
        "objects": objects.iter().map(shown).collect::<Vec<_>>(),
    });
    if let Some(next) = next {
        page["nextCursor"] = next.into();
    }
    Ok(serialized(StatusCode::OK, &page)?)
}
