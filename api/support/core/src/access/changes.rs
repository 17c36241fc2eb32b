//! Subscriptions to a collection's change feed.

use aerodb_engine::InCollection;
use aerodb_engine::filter::Filter;
use aerodb_engine::view::{EventImages, QueryError, RevisionOrigin};

use super::{DocumentReader, find_readable, refuse_field};
use crate::audit::AuditedReader;
use crate::caller::Caller;
use crate::feed::{Subscription, SubscriptionEnd, SubscriptionRequest, refuse_restored};
use crate::state::{ApiState, CollectionView, Freshness, FreshnessMode};
use aerodb_api_http::error::Problem;
use aerodb_api_http::headers::ReadRevision;

/// The parameters of a change feed request.
pub struct ChangesRequest {
    /// The consistency of the initial read.
    pub mode: FreshnessMode,
    /// Only changes after this revision.
    pub since: u64,
    /// Only changes to documents that match before or after the change.
    pub filter: Option<Filter>,
    /// The document images that are required. Events may contain more.
    pub images: EventImages,
    /// Whether to keep streaming new changes.
    pub follows: bool,
    /// The approximate maximum number of changes.
    pub limit: Option<usize>,
}

/// Subscribes to the changes of `collection`. Also returns the revision at which it was opened.
pub async fn subscribe(
    state: &ApiState,
    caller: Caller,
    collection: &str,
    changes: ChangesRequest,
) -> Result<(ReadRevision, Subscription), Problem> {
    let ChangesRequest { mode, since, filter, images, follows, limit } = changes;
    let mut reading =
        state.read_collection(&caller, Freshness { mode, as_of: None }, collection).await?;
    if reading.view.find_revision_origin(since)? == RevisionOrigin::Discarded {
        return Err(refuse_restored(&reading.view));
    }
    if reading.view.revision() < since {
        // This node may be lagging. Wait for the revision, or confirm that the cluster has not
        // reached it either.
        let freshness = Freshness { mode, as_of: Some(since) };
        reading = state.read_collection(&caller, freshness, collection).await?;
    }
    if let Some(audited) = AuditedReader::of(&caller, &reading.collection) {
        audited.note_following(state);
    }
    let at = ReadRevision { revision: reading.view.revision(), ..reading.at };
    if let Some(filter) = &filter {
        let fields = find_readable(&reading.view, &caller, &reading.collection)?;
        fields.check_filter(&reading.collection, filter).map_err(refuse_field)?;
    }
    let converted = reading.view.convert_operands(&reading.collection, filter.as_ref());
    let filter = converted.or(filter).in_collection(&reading.collection);
    if filter.as_ref().is_some_and(Filter::lacks_text_index) {
        let collection = reading.collection.name.clone();
        return Err(QueryError::TextIndexMissing { collection }.into());
    }
    let wanted = SubscriptionRequest {
        caller,
        epoch: reading.view.epoch(),
        filter,
        collection: reading.collection,
        images,
        end: (!follows).then(|| SubscriptionEnd {
            revision: at.revision,
            changes: limit.unwrap_or(usize::MAX),
        }),
        view: None,
    };
    // The feed opens its own views, so that a slow client does not block garbage collection.
    Ok((at, state.feed().subscribe(wanted, since)))
}

impl DocumentReader<'_> {
    /// Returns about `limit` changes after revision `since`, up to this reader's revision.
    ///
    /// They are read from this reader's snapshot, so [`Self::access_digest`] describes the
    /// permissions that were applied.
    pub fn changes(
        &self,
        caller: Caller,
        since: u64,
        filter: Option<Filter>,
        limit: usize,
    ) -> Subscription {
        if let Some(audited) = &self.audited {
            audited.note_following(self.state);
        }
        let CollectionView { view, collection, at, .. } = &self.reading;
        let wanted = SubscriptionRequest {
            caller,
            epoch: view.epoch(),
            filter: filter.in_collection(collection),
            collection: collection.clone(),
            images: EventImages::After,
            end: Some(SubscriptionEnd { revision: at.revision, changes: limit }),
            view: Some(view.clone()),
        };
        self.state.feed().subscribe(wanted, since)
    }
}
