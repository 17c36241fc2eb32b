//! Tracks ID collisions. A source row is not migrated if a document created in the cluster has its
//! ID, and neither are the rows that reference it, directly or indirectly. All their IDs count as
//! *taken*.
//!
//! Auto-incrementing IDs make this likely. If the app creates a post 101 in both the cluster and
//! the source, the source's comments must not attach to the cluster's post.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashSet};

use aerodb_migration::CollectionPlan;
use serde::Deserialize;
use serde_json::Value;

use super::cluster::{self, is_system};
use super::documents::MovedDocument;
use super::ledger::{EarlierMoves, digest};
use crate::shared::client::{ApiRequest, ClusterClient, segment};

/// Maximum IDs tracked per collection, about 16 bytes each. Rows that reference further IDs are
/// migrated unchecked.
const IDS_MAX: usize = 16 << 20;
/// The page size for listing IDs.
const PAGE: &str = "1000";

/// A field that holds ids of another collection's documents.
#[derive(Clone, Debug)]
pub(super) struct SourceReference {
    path: Vec<String>,
    collection: String,
}

/// Digests of taken ids, by collection.
#[derive(Debug, Default)]
pub(super) struct TakenIds(RefCell<BTreeMap<String, HashSet<u64>>>);

#[derive(Deserialize)]
struct IdPage {
    items: Vec<StoredId>,
    next_cursor: Option<String>,
}

#[derive(Deserialize)]
struct StoredId {
    id: String,
    #[serde(rename = "_revision")]
    revision: u64,
}

impl SourceReference {
    /// Lists a collection's references, except to system collections: user IDs are not sequential.
    pub(super) fn all_of(planned: &CollectionPlan) -> Vec<Self> {
        let reference = |reference: &Value| {
            let path = reference["field"].as_str()?.split('.').map(str::to_owned).collect();
            let collection = reference["collection"].as_str()?.to_owned();
            (!is_system(&collection)).then_some(Self { path, collection })
        };
        planned.references.iter().filter_map(reference).collect()
    }

    /// The referenced collection.
    pub(super) fn collection(&self) -> &str {
        &self.collection
    }
}

/// Calls `visit` with the ID and revision of each document of a collection.
pub(super) async fn scan_ids(
    client: &ClusterClient,
    collection: &str,
    mut visit: impl FnMut(String, u64),
) -> anyhow::Result<()> {
    let mut cursor: Option<String> = None;
    loop {
        let call = ApiRequest::get(format!("/api/{}", segment(collection)))
            .query("select", "id")
            .query("limit", PAGE)
            .maybe_query("cursor", cursor.as_deref());
        let page: IdPage = client.send(&call).await?.json()?;
        page.items.into_iter().for_each(|item| visit(item.id, item.revision));
        cursor = page.next_cursor;
        if cursor.is_none() {
            return Ok(());
        }
    }
}

impl TakenIds {
    /// Marks the IDs of the documents that were created in the cluster as taken.
    pub(super) async fn find(
        &self,
        client: &ClusterClient,
        collection: &str,
    ) -> anyhow::Result<()> {
        let path = segment(collection);
        let describe = ApiRequest::get(format!("/admin/collections/{path}"));
        let description: Value = match client.send(&describe).await {
            Ok(answer) => answer.json()?,
            Err(error) if error.problem().is_some_and(|problem| problem.status == 404) => {
                return Ok(());
            }
            Err(error) => return Err(error.into()),
        };
        if cluster::documents(client, collection).await? == 0 {
            return Ok(());
        }
        let created_revision = description["created_revision"].as_u64().unwrap_or_default();
        let earlier = EarlierMoves::read(client, collection, created_revision).await?;
        let mut found = HashSet::new();
        scan_ids(client, collection, |id, revision| {
            if found.len() < IDS_MAX && !earlier.have_brought(&id, revision) {
                found.insert(digest(&id));
            }
        })
        .await?;
        self.0.borrow_mut().insert(collection.to_owned(), found);
        Ok(())
    }

    /// Records that the source's row with this ID was not migrated.
    pub(super) fn take(&self, collection: &str, id: &str) {
        let mut taken = self.0.borrow_mut();
        let ids = taken.entry(collection.to_owned()).or_default();
        if ids.len() < IDS_MAX {
            ids.insert(digest(id));
        }
    }

    /// Records that this ID identifies the source's row in the cluster too.
    pub(super) fn free(&self, collection: &str, id: &str) {
        if let Some(ids) = self.0.borrow_mut().get_mut(collection) {
            ids.remove(&digest(id));
        }
    }

    /// Returns the collection and ID of a taken row that `document` references, if any.
    pub(super) fn referred(
        &self,
        collection: &str,
        references: &[SourceReference],
        document: &MovedDocument,
    ) -> Option<String> {
        let taken = self.0.borrow();
        let taken_of =
            |to: &SourceReference| taken.get(&to.collection).filter(|ids| !ids.is_empty());
        if !references.iter().any(|to| taken_of(to).is_some()) {
            return None;
        }
        let fields: Value = serde_json::from_str(&document.json).ok()?;
        references.iter().find_map(|to| {
            let taken = taken_of(to)?;
            let mut ids = Vec::new();
            ids_at(&fields, &to.path, &mut ids);
            let is_itself = |id: &str| to.collection == collection && id == document.id;
            let id = ids.into_iter().find(|&id| !is_itself(id) && taken.contains(&digest(id)))?;
            Some(format!("{} {id}", to.collection))
        })
    }
}

/// Collects the IDs at `path`, descending into arrays.
fn ids_at<'v>(value: &'v Value, path: &[String], found: &mut Vec<&'v str>) {
    match (value, path) {
        (Value::Array(items), _) => items.iter().for_each(|item| ids_at(item, path, found)),
        (Value::Object(members), [name, rest @ ..]) => {
            if let Some(member) = members.get(name) {
                ids_at(member, rest, found);
            }
        }
        (Value::String(id), []) => found.push(id),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::shared::client::tests::{FakeNode, ScriptedReply, client};

    #[test]
    fn references_to_taken_ids_are_found_at_any_depth() {
        let planned = CollectionPlan {
            references: vec![
                json!({ "field": "post_id", "collection": "posts" }),
                json!({ "field": "parts.posts", "collection": "posts" }),
                json!({ "field": "parent_id", "collection": "comments" }),
                json!({ "field": "author_id", "collection": "_users" }),
            ],
            ..CollectionPlan::default()
        };
        let references = SourceReference::all_of(&planned);
        assert_eq!(references.len(), 3);
        let taken = TakenIds::default();
        let check = |fields: Value, expected: Option<&str>| {
            let json = fields.to_string();
            let document = MovedDocument { id: "c7".into(), json, place: String::new() };
            let found = taken.referred("comments", &references, &document);
            assert_eq!(found.as_deref(), expected, "{fields}");
        };
        check(json!({ "post_id": "101" }), None);
        taken.take("posts", "101");
        taken.take("comments", "c7");
        check(json!({ "post_id": "101" }), Some("posts 101"));
        check(json!({ "post_id": "7", "parts": [{ "posts": ["7", "101"] }] }), Some("posts 101"));
        check(json!({ "post_id": null, "parent_id": "c7", "author_id": "101" }), None);
        taken.free("posts", "101");
        check(json!({ "post_id": "101" }), None);
    }

    #[tokio::test]
    async fn documents_that_no_move_has_written_are_found() {
        let node = FakeNode::answering(|request| {
            let body = match request.split_whitespace().nth(1).unwrap_or_default() {
                path if path.contains("/stats") => json!({ "documents": 2 }),
                path if path.contains("/admin/") => json!({ "created_revision": 3 }),
                path if path.contains("aerodb_moves") => json!({ "next_cursor": null, "items": [{
                    "_revision": 5, "collection": "posts", "created_revision": 3,
                    "has_written": true, "documents": "",
                }] }),
                _ => json!({ "next_cursor": null, "items": [
                    { "id": "100", "_revision": 5 }, { "id": "101", "_revision": 9 },
                ] }),
            };
            Some(ScriptedReply::Say(200, "", body.to_string()))
        })
        .await;
        let taken = TakenIds::default();
        taken.find(&client(&[&node.url]), "posts").await.unwrap();
        let expected = HashSet::from([digest("101")]);
        assert_eq!(taken.0.borrow().get("posts"), Some(&expected));
    }
}
