//! In what a snapshot differs from another one, or from what is there now.

use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use aerodb_engine::StateView;
use aerodb_engine::snapshots::{NamedSnapshot, SnapshotCollection};
use aerodb_engine::sql::{ColumnDifference, ColumnDifferenceKind, compare_columns};
use aerodb_engine::view::{DifferenceKind, DocumentDifference, PastCollection};
use aerodb_proto::{Collection, Index, VectorIndex};
use aerodb_raft::ReadConsistency;

use super::not_found;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};

/// Documents of a page.
const DOCUMENTS_DEFAULT: u64 = 100;
const DOCUMENTS_MAX: u64 = 1_000;

/// The changes since a snapshot.
#[derive(Default, Serialize, Deserialize, ToSchema)]
pub struct SnapshotDifferences {
    pub collections: Vec<CollectionDifferences>,
}

/// The changes in one collection.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct CollectionDifferences {
    pub name: String,
    /// Whether the collection exists now, or in the snapshot being compared.
    pub exists: bool,
    /// The number of documents added.
    pub added: u64,
    /// The number of documents modified.
    pub changed: u64,
    /// The number of documents deleted.
    pub deleted: u64,
    /// The settings that differ: `schema`, `indexes`, `policies` or `defaults`.
    pub settings: Vec<String>,
    /// The changes to the columns of a SQL table. They do not count as modified documents.
    pub columns: Vec<ChangedColumn>,
    /// The changed documents, sorted by ID. Returned only when `collection` is specified.
    pub documents: Vec<ChangedDocument>,
    /// The document ID to pass as `after` to get the next page.
    pub next: Option<String>,
}

/// A change to a column of a SQL table.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct ChangedColumn {
    /// The column's name in the snapshot, or that of an added column.
    pub name: String,
    /// `added`, `dropped`, `renamed` or `retyped`.
    pub change: String,
    /// The new name or type.
    pub to: Option<String>,
}

impl From<ColumnDifference> for ChangedColumn {
    fn from(found: ColumnDifference) -> Self {
        let (change, to) = match found.kind {
            ColumnDifferenceKind::Added => ("added", None),
            ColumnDifferenceKind::Dropped => ("dropped", None),
            ColumnDifferenceKind::Renamed(name) => ("renamed", Some(name)),
            ColumnDifferenceKind::Retyped(sql_type) => ("retyped", Some(sql_type)),
        };
        Self { name: found.column, change: change.to_owned(), to }
    }
}

/// A document that was added, modified or deleted.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct ChangedDocument {
    pub id: String,
    /// `added`, `changed` or `deleted`.
    pub change: String,
}

impl From<DocumentDifference> for ChangedDocument {
    fn from(found: DocumentDifference) -> Self {
        let change = match found.kind {
            DifferenceKind::Added => "added",
            DifferenceKind::Changed => "changed",
            DifferenceKind::Deleted => "deleted",
        };
        Self { id: found.id, change: change.to_owned() }
    }
}

/// Compares a snapshot with the current state or another snapshot.
///
/// Returns change counts for each collection. If `collection` is specified, also lists the changed
/// documents.
#[utoipa::path(
    get, path = "/admin/snapshots/{snapshot}/differences", tag = "snapshots", operation_id = "compareSnapshots",
    params(
        ("snapshot" = String, Path, description = "The snapshot name"),
        ("with" = Option<String>, Query, description = "A later snapshot to compare with. Defaults to the current state"),
        ("collection" = Option<String>, Query, description = "Compare only this collection, and list its changed documents"),
        ("after" = Option<String>, Query, description = "The `next` value of the previous page"),
        ("limit" = Option<u32>, Query, description = "Documents, 1 to 1000; 100 without"),
    ),
    responses((status = 200, body = SnapshotDifferences), ProblemResponses)
)]
pub(super) async fn read(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    mut params: QueryParams,
) -> Result<Response, Problem> {
    let (with, only, after) =
        (params.take("with"), params.take("collection"), params.take("after"));
    let limit = params.take_number("limit", 1, DOCUMENTS_MAX)?.unwrap_or(DOCUMENTS_DEFAULT);
    params.finish()?;
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let snapshot = view.snapshot(&name)?.ok_or_else(|| not_found(&name))?;
    let other = match with {
        Some(with) => Some(view.snapshot(&with)?.ok_or_else(|| not_found(&with))?),
        None => None,
    };
    if let Some(only) = &only
        && snapshot.collection(only).is_none()
    {
        let detail = format!("snapshot {name:?} has no collection named {only:?}");
        return Err(Problem::new(Code::CollectionNotInSnapshot, detail));
    }
    let revision = view.revision();
    let limit = if only.is_some() { limit as usize } else { 0 };
    let comparing = state.blocking(move |expired| {
        let is_wanted =
            |found: &&SnapshotCollection| only.as_ref().is_none_or(|only| found.name == *only);
        let mut collections = Vec::new();
        for before in snapshot.collections.iter().filter(is_wanted) {
            let (now, settings) = later(&view, other.as_ref(), &before.name);
            let sides = (PastCollection { id: before.id, revision: snapshot.revision }, now);
            let page = view.differences(sides, after.as_deref(), limit, expired)?;
            let [added, changed, deleted] = page.counts;
            let next = page.items.last().map(|last| last.id.clone()).filter(|_| page.more);
            let saved = before.settings();
            let saved_revision = view.stable_revision(before.id, snapshot.revision);
            let columns = match (&saved, &settings) {
                (Some(saved), Some(later)) => compare_columns(saved, saved_revision, later),
                _ => Vec::new(),
            };
            collections.push(CollectionDifferences {
                name: before.name.clone(),
                exists: now.id != 0,
                added,
                changed,
                deleted,
                settings: changed_settings(saved, settings),
                columns: columns.into_iter().map(ChangedColumn::from).collect(),
                documents: page.items.into_iter().map(ChangedDocument::from).collect(),
                next,
            });
        }
        Ok(collections)
    });
    let differences = SnapshotDifferences { collections: comparing.await? };
    Ok(ReadRevision::revision(revision).add_to(serialized(StatusCode::OK, &differences)?))
}

/// The collection `name` in `other`, or as it is now, and its settings.
fn later(
    view: &StateView,
    other: Option<&NamedSnapshot>,
    name: &str,
) -> (PastCollection, Option<Collection>) {
    let missing = PastCollection { id: 0, revision: view.revision() };
    match other {
        Some(other) => match other.collection(name) {
            Some(found) => {
                (PastCollection { id: found.id, revision: other.revision }, found.settings())
            }
            None => (missing, None),
        },
        None => match view.collection(name).or_else(|| view.system_collection(name)) {
            Some(found) => {
                let revision = view.settled_revision(&found);
                (PastCollection { id: found.id, revision }, Some(Collection::clone(&found)))
            }
            None => (missing, None),
        },
    }
}

fn changed_settings(before: Option<Collection>, now: Option<Collection>) -> Vec<String> {
    let (Some(before), Some(now)) = (before, now) else { return Vec::new() };
    let schema = |of: &Collection| of.schema.as_ref().map(|schema| schema.json.clone());
    let indexes = |of: &Collection| {
        // Another index takes the place of one while it is built again.
        let lasting = of.indexes.iter().filter(|index| index.replaces == 0);
        lasting.map(definition).collect::<Vec<_>>()
    };
    let changed = [
        ("schema", schema(&before) != schema(&now)),
        ("indexes", indexes(&before) != indexes(&now)),
        ("policies", before.policies != now.policies),
        ("defaults", before.defaults != now.defaults),
    ];
    changed.into_iter().filter(|(_, changed)| *changed).map(|(name, _)| name.to_owned()).collect()
}

/// What an owner has set of an index, without what the cluster notes of it.
fn definition(index: &Index) -> Index {
    let Index { name, fields, unique, filter, ttl_seconds, text, place, vector, .. } =
        index.clone();
    // A rebuild changes the tokenizer version, but not the definition.
    let text = text.map(|text| aerodb_proto::TextIndex { analysis_version: 0, ..text });
    let vector = vector.map(|vector| {
        let VectorIndex { path, dimensions, distance, .. } = vector;
        VectorIndex { path, dimensions, distance, ..VectorIndex::default() }
    });
    Index { name, fields, unique, filter, ttl_seconds, text, place, vector, ..Index::default() }
}

#[cfg(test)]
mod tests {
    use aerodb_engine::{Limits, prepare};

    use super::*;

    #[test]
    fn indexes_differ_in_what_their_owner_has_set() {
        let with = |index: &str| {
            let index = prepare::index(index.as_bytes(), &Limits::default()).unwrap();
            Collection { indexes: vec![index], ..Collection::default() }
        };
        let vectors = with(r#"{"name":"i","vector":{"path":"v","dimensions":8}}"#);
        let mut trained = vectors.clone();
        trained.indexes[0].vector.as_mut().unwrap().trained_documents = 9;
        let texts = with(r#"{"name":"i","text":["a"]}"#);
        let weighted = with(r#"{"name":"i","text":[{"path":"a","weight":3}]}"#);
        let unique = with(r#"{"name":"i","fields":["a"],"unique":true}"#);
        for (before, now, differs) in [
            (&vectors, &trained, false),
            (&texts, &weighted, true),
            (&unique, &with(r#"{"name":"i","fields":["a"]}"#), true),
        ] {
            let changed = changed_settings(Some(before.clone()), Some(now.clone()));
            assert_eq!(changed == ["indexes"], differs, "{changed:?}");
        }
    }
}
