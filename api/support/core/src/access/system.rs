//! Access to a system collection on behalf of the service that owns it. Policies do not apply.

use std::sync::Arc;

use aerodb_engine::StateView;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_engine::view::{DocumentPage, EventImages, FeedCursor, FeedPage, ListQuery};
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use serde::de::DeserializeOwned;

use crate::caller::Caller;
use crate::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::headers::ReadRevision;

/// Typed reads of a [`SystemCollection`]. One that no write has created yet is empty.
pub trait TypedCollection {
    /// Returns the document `id`, if it exists.
    fn get<T: DeserializeOwned>(&self, view: &StateView, id: &str) -> Result<Option<T>, Problem>;

    /// Returns the first page of `query`. It runs on the calling thread without a deadline, so the
    /// query must be small.
    fn list<T: DeserializeOwned>(
        &self,
        view: &StateView,
        query: &ListQuery,
    ) -> Result<Vec<T>, Problem>;
}

impl TypedCollection for SystemCollection {
    fn get<T: DeserializeOwned>(&self, view: &StateView, id: &str) -> Result<Option<T>, Problem> {
        let Some(collection) = view.system_collection(self.name) else { return Ok(None) };
        view.get(&collection, id)?.map(|found| parse_document(&found.body)).transpose()
    }

    fn list<T: DeserializeOwned>(
        &self,
        view: &StateView,
        query: &ListQuery,
    ) -> Result<Vec<T>, Problem> {
        let Some(collection) = view.system_collection(self.name) else { return Ok(Vec::new()) };
        let page = view.list(&collection, query, &|| false)?;
        page.items.iter().map(|document| parse_document(document)).collect()
    }
}

fn parse_document<T: DeserializeOwned>(document: &[u8]) -> Result<T, Problem> {
    serde_json::from_slice(document).map_err(Problem::internal)
}

/// Commits `write` on behalf of `caller`, and responds with 204 and the new revision.
pub async fn write_and_respond(
    state: &ApiState,
    caller: &Caller,
    write: SystemWrite,
) -> Result<Response, Problem> {
    let outcome = state.submit(caller, write.command(Some(caller.identity()))).await?;
    Ok(ReadRevision::revision(outcome.revision).add_to(StatusCode::NO_CONTENT.into_response()))
}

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
        self.view.get(collection, id)?.map(|found| parse_document(&found.body)).transpose()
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

    /// Reads the changes after `from`, and returns them with the cursor that follows them. `events`
    /// and `bytes` are approximate limits.
    pub async fn changes(
        &self,
        from: FeedCursor,
        events: usize,
        bytes: usize,
    ) -> Result<(FeedPage, FeedCursor), Problem> {
        let (view, collection) = (self.view.clone(), self.collection.clone());
        let Some(collection) = collection else {
            return Ok((FeedPage::default(), from.max(FeedCursor::after(view.revision()))));
        };
        self.state
            .fetching(move || {
                view.read_feed_part(EventImages::After, &collection, from, events, bytes)
            })
            .await
    }
}
