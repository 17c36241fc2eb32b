//! Orders the documents of a backup so that each follows the documents that it references. This is
//! a depth-first search; only references that close a cycle point forward.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use aerodb_engine::StateView;
use aerodb_engine::json::{self, FieldPath, Value};
use aerodb_engine::view::ListQuery;
use aerodb_proto::Collection;
use anyhow::Context;
use bytes::Bytes;

/// The number of documents that are read from the backup at a time.
const PAGE_ITEMS: usize = 500;

/// A collection that is being restored.
pub(super) struct RestoredCollection {
    /// The collection in the backup.
    pub(super) source: Arc<Collection>,
    /// Its name in the cluster.
    pub(super) name: String,
    /// The references that the cluster enforces among the restored collections: each field, with
    /// the position of the collection that it points to.
    pub(super) references: Vec<(FieldPath, usize)>,
}

/// Identifies a document of the backup.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct DocumentKey {
    /// The position of its collection among the restored ones.
    pub(super) collection: usize,
    pub(super) id: String,
}

/// A document to restore.
pub(super) struct OrderedDocument {
    pub(super) key: DocumentKey,
    /// The stored JSON.
    pub(super) body: Bytes,
    /// Referenced documents that come later in the order.
    pub(super) pending: Vec<DocumentKey>,
}

/// A document that waits for those that it references. It does not hold its JSON, because a chain
/// of references can be as long as the collection.
struct OpenDocument {
    key: DocumentKey,
    unvisited: BTreeSet<DocumentKey>,
    pending: Vec<DocumentKey>,
}

enum VisitState {
    Open,
    Returned,
}

/// Returns each document of the restored collections once.
pub(super) struct ReferenceOrder<'a> {
    view: &'a StateView,
    collections: &'a [RestoredCollection],
    /// The collection and the cursor of the next page.
    position: (usize, Option<String>),
    /// The rest of the current page, with the position of its collection.
    page: VecDeque<(usize, Bytes)>,
    stack: Vec<OpenDocument>,
    /// Has only documents of referenced collections: others cannot be reached twice.
    visits: HashMap<DocumentKey, VisitState>,
}

impl<'a> ReferenceOrder<'a> {
    pub(super) fn new(view: &'a StateView, collections: &'a [RestoredCollection]) -> Self {
        let (page, stack, visits) = (VecDeque::new(), Vec::new(), HashMap::new());
        Self { view, collections, position: (0, None), page, stack, visits }
    }

    pub(super) fn read_next(&mut self) -> anyhow::Result<Option<OrderedDocument>> {
        loop {
            let Some(mut open) = self.stack.pop() else {
                let Some((collection, body)) = self.read_listed()? else { return Ok(None) };
                self.open_document(collection, &body)?;
                continue;
            };
            let Some(target) = open.unvisited.pop_first() else {
                if let Some(state) = self.visits.get_mut(&open.key) {
                    *state = VisitState::Returned;
                }
                let document = self.read_document(open.key)?;
                return Ok(Some(OrderedDocument { pending: open.pending, ..document }));
            };
            let body = match self.visits.get(&target) {
                Some(VisitState::Open) => {
                    open.pending.push(target.clone());
                    None
                }
                Some(VisitState::Returned) => None,
                // If the backup lacks it, the cluster must have it.
                None => self.find_body(&target)?,
            };
            self.stack.push(open);
            if let Some(body) = body {
                self.open_document(target.collection, &body)?;
            }
        }
    }

    /// Reads a document that is known to be in the backup.
    pub(super) fn read_document(&self, key: DocumentKey) -> anyhow::Result<OrderedDocument> {
        let body = self.find_body(&key)?;
        let body =
            body.with_context(|| format!("cannot read document {:?} of the backup", key.id))?;
        Ok(OrderedDocument { key, body, pending: Vec::new() })
    }

    fn find_body(&self, key: &DocumentKey) -> anyhow::Result<Option<Bytes>> {
        let found = self.view.get(&self.collections[key.collection].source, &key.id)?;
        Ok(found.map(|found| found.body))
    }

    /// Reads the next document in the order of collections and IDs.
    fn read_listed(&mut self) -> anyhow::Result<Option<(usize, Bytes)>> {
        while self.page.is_empty() {
            let at = self.position.0;
            let Some(collection) = self.collections.get(at) else { break };
            // Its partitions follow with their rows.
            if collection.source.is_partitioned() && collection.name == collection.source.name {
                self.position = (at + 1, None);
                continue;
            }
            let query = ListQuery { cursor: self.position.1.take(), ..ListQuery::of(PAGE_ITEMS) };
            let page = self.view.list(&collection.source, &query, &|| false)?;
            self.page.extend(page.items.into_iter().map(|body| (at, body)));
            self.position = (at + usize::from(page.next_cursor.is_none()), page.next_cursor);
        }
        Ok(self.page.pop_front())
    }

    /// Pushes a document onto the stack, unless it has been visited.
    fn open_document(&mut self, collection: usize, body: &[u8]) -> anyhow::Result<()> {
        let document = json::parse(body, &json::STORED)?;
        let id = document.get("id").and_then(Value::as_str);
        let id = id.context("a document in the backup has no ID")?.to_owned();
        let key = DocumentKey { collection, id };
        if self.visits.contains_key(&key) {
            return Ok(());
        }
        let mut references = self.collections.iter().flat_map(|other| &other.references);
        if references.any(|(_, target)| *target == collection) {
            self.visits.insert(key.clone(), VisitState::Open);
        }
        let mut unvisited = BTreeSet::new();
        for (field, target) in &self.collections[collection].references {
            field.any(&document, &mut |value| {
                let values = value.as_array().unwrap_or(std::slice::from_ref(value));
                for id in values.iter().filter_map(Value::as_str) {
                    unvisited.insert(DocumentKey { collection: *target, id: id.to_owned() });
                }
                false
            });
        }
        self.stack.push(OpenDocument { key, unvisited, pending: Vec::new() });
        Ok(())
    }
}
