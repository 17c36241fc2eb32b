//! Opens a collection for an update or a delete by filter.

use aerodb_engine::credential::{AccessOperation, Principal};
use aerodb_proto as proto;

use super::DocumentReader;
use crate::caller::Caller;
use crate::state::{ApiState, CollectionView, Freshness, FreshnessMode};
use aerodb_api_http::error::Problem;

/// A collection at one revision, in which some policy allows the caller an operation.
///
/// The policies are not evaluated yet, because they can run queries, and only a search needs them.
/// The leader evaluates them for every write.
pub struct WriteTarget<'a> {
    /// Its access is `Closed` if policies bind the caller, until [`Self::apply_policies`].
    pub(super) documents: DocumentReader<'a>,
    pub(super) operation: AccessOperation,
    /// The caller as resolved at this revision, if policies bind it.
    bound_principal: Option<Principal>,
}

impl<'a> WriteTarget<'a> {
    /// Opens `collection` at the latest revision, or at `as_of`. Fails if no policy allows
    /// `operation`.
    pub async fn open(
        state: &'a ApiState,
        caller: &Caller,
        collection: &str,
        operation: AccessOperation,
        as_of: Option<u64>,
    ) -> Result<Self, Problem> {
        let freshness = Freshness { mode: FreshnessMode::Linearizable, as_of };
        let (reading, bound_principal) = state.find_table(caller, freshness, collection).await?;
        let documents = DocumentReader::new(state, caller, freshness, reading)?;
        let CollectionView { view, collection: definition, at, .. } = &documents.reading;
        if let Some(who) = &bound_principal
            && view.is_closed(definition, who, operation)?
        {
            return Err(caller.report_closed(view, definition, operation).at(*at));
        }
        Ok(Self { documents, operation, bound_principal })
    }

    /// The collection: its schema, indexes and references.
    pub fn collection(&self) -> &proto::Collection {
        self.documents.collection()
    }

    /// The revision at which the collection was opened.
    pub fn revision(&self) -> u64 {
        self.documents.at().revision
    }

    /// Evaluates the policies, and returns the documents that `caller` can both read and change.
    pub async fn apply_policies(self, caller: &Caller) -> Result<DocumentReader<'a>, Problem> {
        let Self { mut documents, operation, bound_principal } = self;
        let Some(who) = bound_principal else { return Ok(documents) };
        let state = documents.state;
        let CollectionView { view, collection, .. } = &documents.reading;
        let readable =
            state.access((caller, who.clone()), view, collection, AccessOperation::Select).await?;
        let writable = state.access((caller, who), view, collection, operation).await?;
        documents.reading.access = readable.or_match_nothing().and(writable);
        Ok(documents)
    }
}
