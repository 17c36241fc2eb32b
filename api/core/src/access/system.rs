//! Reads a system collection on behalf of the service that owns it. Policies do not apply.

use std::sync::Arc;

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemCollection;
use aerodb_engine::view::{DocumentPage, EventImages, FeedPage, ListQuery};
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use serde::de::DeserializeOwned;

use crate::state::ApiState;
use aerodb_api_http::error::Problem;

/// A system collection at one revision.
pub struct SystemDocuments<'a> {
    state: &'a ApiState,
    view: Arc<StateView>,
    /// `None` until the first write creates the collection.
    collection: Option<Arc<proto::Collection>>,
}

impl<'a> SystemDocuments<'a> {
    /// Opens this node's local state, which may be stale.
    pub fn on_this_node(
        state: &'a ApiState,
        collection: &SystemCollection,
    ) -> Result<Self, Problem> {
        Ok(Self::of(state, state.local()?, collection))
    }

    /// Opens a linearizable view.
    pub async fn fresh(
        state: &'a ApiState,
        collection: &SystemCollection,
    ) -> Result<Self, Problem> {
        Ok(Self::of(state, state.fresh(ReadConsistency::Linearizable).await?.view, collection))
    }

    fn of(state: &'a ApiState, view: Arc<StateView>, collection: &SystemCollection) -> Self {
        let collection = view.system_collection(collection.name);
        Self { state, view, collection }
    }

    /// The revision that the documents are read at.
    pub fn revision(&self) -> u64 {
        self.view.revision()
    }

    /// A counter that changes with every write to the collection.
    pub fn write_counter(&self) -> Result<u64, Problem> {
        Ok(self
            .collection
            .as_ref()
            .map_or(Ok(0), |collection| self.view.events_mark(collection))?)
    }

    /// Returns the document `id`, if it exists.
    pub fn get<T: DeserializeOwned>(&self, id: &str) -> Result<Option<T>, Problem> {
        let Some(collection) = &self.collection else { return Ok(None) };
        let found = self.view.get(collection, id)?;
        found
            .map(|found| serde_json::from_slice(&found.body).map_err(Problem::internal))
            .transpose()
    }

    /// Reads a page of matching documents.
    pub async fn list(&self, query: ListQuery) -> Result<DocumentPage, Problem> {
        let (view, collection) = (self.view.clone(), self.collection.clone());
        let revision = view.revision();
        let Some(collection) = collection else {
            return Ok(DocumentPage {
                items: Vec::new(),
                next_cursor: None,
                count: None,
                revision,
            });
        };
        self.state.blocking(move |expired| view.list(&collection, &query, expired)).await
    }

    /// Reads the changes after revision `since`. `events` and `bytes` are approximate limits.
    pub async fn changes(
        &self,
        since: u64,
        events: usize,
        bytes: usize,
    ) -> Result<FeedPage, Problem> {
        let (view, collection) = (self.view.clone(), self.collection.clone());
        let Some(collection) = collection else { return Ok(FeedPage::default()) };
        self.state
            .fetching(move || {
                view.changes_with(EventImages::After, &collection, since, events, bytes)
            })
            .await
    }
}
