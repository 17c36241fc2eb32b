//! Reads a subscription's changes from disk in batches, and applies its policies and filter.

use std::sync::Arc;

use aerodb_engine::FilterMatcher;
use aerodb_engine::field_access::FieldAccess;
use aerodb_engine::filter::Filter;
use aerodb_engine::policy::DocumentAccess;
use aerodb_engine::view::{ChangeKind, EventImages, FeedEvent, FeedRange, QueryError, StateView};
use aerodb_engine::work::WorkMeter;
use bytes::Bytes;

use super::filter_work::page_meter;
use super::{FeedHandle, Options, SubscriptionRequest};
use crate::caller::{RECENT_STATE, RIGHTS_AGE_MAX};
use aerodb_api_http::error::Problem;
use aerodb_api_http::panics;

/// One batch of a subscription.
pub struct ChangeBatch {
    /// The changes in order, as whole revisions unless `resume_at` is set. May be empty.
    pub changes: Vec<SubscribedChange>,
    /// All changes up to this revision have been delivered.
    pub revision: u64,
    /// Whether more changes are already available.
    pub more: bool,
    /// Whether this is the subscription's last batch.
    pub last: bool,
    /// Set if the batch ends within the revision after `revision`: the position at which the next
    /// batch continues it.
    pub resume_at: Option<u32>,
}

impl ChangeBatch {
    /// Removes the fields that the subscriber cannot read.
    pub(super) fn mask(mut self, fields: &FieldAccess) -> Self {
        if !fields.is_all() {
            for delivered in &mut self.changes {
                delivered.change = crate::access::mask_change(fields, &delivered.change);
            }
        }
        self
    }
}

/// A change delivered to a subscriber.
pub struct SubscribedChange {
    /// The underlying feed event.
    pub change: Arc<FeedEvent>,
    /// Whether the new document matches the filter, or `None` without a filter.
    pub matches: Option<bool>,
}

/// Selects the changes whose old or new document is allowed by `access` and matches `filter`.
///
/// `is_visible_now` reports whether the current version of a document is readable. If it is not,
/// earlier versions are hidden too, even from the filter, and only the change that hid the document
/// is delivered. Returns `None` if `is_visible_now` does.
pub(super) fn matching_changes(
    changes: impl Iterator<Item = Arc<FeedEvent>>,
    access: &DocumentAccess,
    filter: Option<&Filter>,
    meter: &WorkMeter<'_>,
    is_visible_now: impl Fn(&str) -> Result<Option<bool>, QueryError>,
) -> Result<Option<Vec<SubscribedChange>>, QueryError> {
    let mut visible = match access {
        DocumentAccess::Open => None,
        DocumentAccess::Closed => return Ok(Some(Vec::new())),
        DocumentAccess::Where(visible) => Some(FilterMatcher::new(visible)),
    };
    let (mut filter, mut told) = (filter.map(FilterMatcher::new), Vec::new());
    for change in changes {
        let mut sees = |body: &Option<Bytes>| match (&mut visible, body) {
            (None, _) => Ok(true),
            (Some(visible), Some(body)) => visible.matches_within::<QueryError>(body, meter),
            (Some(_), None) => Ok(false),
        };
        let (before, after) = (sees(&change.before)?, sees(&change.after)?);
        if !before && !after {
            continue;
        }
        if visible.is_some() {
            match is_visible_now(&change.id)? {
                Some(true) => {}
                Some(false) => {
                    let left =
                        (before && !after).then(|| partly(&change, ChangeKind::Delete, None));
                    let matches = filter.as_ref().map(|_| false);
                    told.extend(left.map(|change| SubscribedChange { change, matches }));
                    continue;
                }
                None => return Ok(None),
            }
        }
        let matches = match &mut filter {
            None => None,
            Some(filter) => {
                let mut matches =
                    |body: &Option<Bytes>, sees: bool| match body.as_ref().filter(|_| sees) {
                        Some(body) => filter.matches_within::<QueryError>(body, meter),
                        None => Ok(false),
                    };
                let (before, after) =
                    (matches(&change.before, before)?, matches(&change.after, after)?);
                if !before && !after {
                    continue;
                }
                Some(after)
            }
        };
        told.extend(seen(change, before, after).map(|change| SubscribedChange { change, matches }));
    }
    Ok(Some(told))
}

/// Adapts a change to whether the caller can read the document `before` and `after` it. A document
/// that becomes visible is an insert. One that becomes hidden is a delete with only its ID.
fn seen(change: Arc<FeedEvent>, before: bool, after: bool) -> Option<Arc<FeedEvent>> {
    match (before, after) {
        (false, false) => None,
        (true, true) => Some(change),
        (true, false) if change.kind == ChangeKind::Delete => Some(change),
        (true, false) => Some(partly(&change, ChangeKind::Delete, None)),
        (false, true) => Some(partly(&change, ChangeKind::Insert, change.after.clone())),
    }
}

/// A copy of `change` with another kind and without the old document.
pub(super) fn partly(change: &FeedEvent, kind: ChangeKind, after: Option<Bytes>) -> Arc<FeedEvent> {
    let FeedEvent { revision, position, ref id, .. } = *change;
    Arc::new(FeedEvent { revision, position, kind, id: id.clone(), after, before: None })
}

/// Waits for a read permit, then reads about `changes_max` changes from disk, starting at
/// `position` in the revision after `since`.
pub(super) async fn read_changes(
    feed: FeedHandle,
    wanted: Arc<SubscriptionRequest>,
    (since, position): (u64, u32),
    changes_max: usize,
) -> Result<ChangeBatch, Problem> {
    if wanted.caller.is_bound_by_policies() {
        // A lagging node catches up here, so that it does not wait while holding a permit.
        feed.0.node.read(RECENT_STATE, RIGHTS_AGE_MAX).await?;
    }
    // No timeout: on a busy node, a subscription slows down instead of failing.
    let place = feed.0.reads.clone().acquire_owned().await.map_err(Problem::internal)?;
    if wanted.caller.is_bound_by_policies() {
        // A partitioned node could apply outdated policies.
        feed.0.node.read(RECENT_STATE, std::time::Duration::ZERO).await?;
    }
    let view = match &wanted.view {
        Some(view) => view.clone(),
        // Use a fresh snapshot, so that a slow client does not prevent storage from being
        // reclaimed.
        None => feed.0.node.local_view()?,
    };
    wanted.confirm(&view)?;
    let fields = wanted.readable_fields(&view, since)?;
    feed.0.metrics.from_disk.inc();
    let options = feed.0.options;
    let reading = panics::spawn_blocking(move || {
        let _place = place;
        read(&view, &wanted, (since, position), changes_max, &options).map(|it| it.mask(&fields))
    });
    Ok(reading.await.map_err(Problem::from_join_error)??)
}

fn read(
    view: &StateView,
    wanted: &SubscriptionRequest,
    (since, position): (u64, u32),
    changes_max: usize,
    options: &Options,
) -> Result<ChangeBatch, QueryError> {
    let access = wanted.access(view)?;
    // A filter can discard any number of events, so read a full page.
    let (events, images) = match wanted.filter.is_some() || access != DocumentAccess::Open {
        true => (usize::MAX, EventImages::Both),
        false => (changes_max, wanted.images),
    };
    let events = events.min(options.page_events_max);
    let end = wanted.end.map_or(u64::MAX, |end| end.revision);
    let reached = view.settled_revision(&wanted.collection).min(end);
    let (bytes_max, split_bytes) = (options.page_bytes_max, options.split_bytes());
    let split_events = options.split_events();
    let range = FeedRange { since, position, limit: events, bytes_max, split_bytes, split_events };
    let (mut found, split) = view.changes_in(images, &wanted.collection, range)?;
    found.items.retain(|change| change.revision <= end);
    let page_end = found.items.last().map(|change| change.revision).filter(|_| found.more);
    let is_visible_now = |id: &str| view.admits_latest(&access, &wanted.collection, id).map(Some);
    let (filter, meter) = (wanted.filter.as_ref(), page_meter(&found.items));
    let changes = found.items.into_iter().map(Arc::new);
    let mut changes = matching_changes(changes, &access, filter, &meter, is_visible_now)
        .map_err(|error| access.find_failure().unwrap_or(error))?
        .unwrap_or_default();
    let cut_at = cut(&mut changes, changes_max);
    if let Some((revision, position)) =
        split.filter(|(revision, _)| cut_at.is_none() && *revision <= end)
    {
        let (revision, resume_at) = (revision - 1, Some(position));
        return Ok(ChangeBatch { changes, revision, more: true, last: false, resume_at });
    }
    // The revision at which this batch stops, if later ones are available.
    let stopped_at = cut_at.or(page_end).filter(|revision| *revision < reached);
    let (revision, more) = (stopped_at.unwrap_or(reached.max(since)), stopped_at.is_some());
    let last = wanted.end.is_some() && (!more || changes.len() >= changes_max);
    Ok(ChangeBatch { changes, revision, more, last, resume_at: None })
}

/// Truncates to about `wanted` changes at a revision boundary. Returns the last retained revision
/// if anything was removed.
fn cut(told: &mut Vec<SubscribedChange>, wanted: usize) -> Option<u64> {
    let last = told.get(wanted.checked_sub(1)?)?.change.revision;
    let kept = told.partition_point(|told| told.change.revision <= last);
    (kept < told.len()).then(|| {
        told.truncate(kept);
        last
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(revision: u64, images: (Option<&str>, Option<&str>)) -> Arc<FeedEvent> {
        let bytes = |text: Option<&str>| text.map(|text| Bytes::copy_from_slice(text.as_bytes()));
        let (after, before) = (bytes(images.0), bytes(images.1));
        Arc::new(FeedEvent {
            revision,
            position: 0,
            kind: ChangeKind::Update,
            id: "a".into(),
            after,
            before,
        })
    }

    /// The changes delivered to a caller, depending on whether their documents are visible now.
    fn told(
        changes: impl IntoIterator<Item = Arc<FeedEvent>>,
        access: &DocumentAccess,
        filter: Option<&Filter>,
        is_visible_now: bool,
    ) -> Vec<SubscribedChange> {
        let is_visible_now = |_: &str| Ok(Some(is_visible_now));
        matching_changes(changes.into_iter(), access, filter, &page_meter(&[]), is_visible_now)
            .unwrap()
            .unwrap()
    }

    fn filter(text: &str) -> Filter {
        let filter = aerodb_engine::json::parse(text.as_bytes(), &aerodb_engine::json::STORED);
        Filter::parse(&filter.unwrap()).unwrap()
    }

    #[test]
    fn feed_pages_never_split_a_revision() {
        let cut_at = |wanted| {
            let changes = [1, 2, 2, 3].map(|revision| change(revision, (Some("{}"), Some("{}"))));
            let mut told = told(changes, &DocumentAccess::Open, None, true);
            (cut(&mut told, wanted), told.len())
        };
        let cuts = [0, 1, 2, 3, 4, usize::MAX].map(cut_at);
        assert_eq!(
            cuts,
            [(None, 4), (Some(1), 1), (Some(2), 3), (Some(2), 3), (None, 4), (None, 4)]
        );
    }

    #[test]
    fn feed_filters_pass_changes_that_match_before_or_after() {
        let (one, two) = (Some(r#"{"n":1}"#), Some(r#"{"n":2}"#));
        let images = [(one, None), (two, one), (None, two), (None, one), (two, two)];
        let changes = images.map(|images| change(7, images));
        let told = told(changes, &DocumentAccess::Open, Some(&filter(r#"{"n":1}"#)), true);
        assert_eq!(
            told.iter().map(|told| told.matches).collect::<Vec<_>>(),
            [Some(true), Some(false), Some(false)]
        );
        assert_eq!(told[1].change.before.as_deref(), one.map(str::as_bytes));
    }

    #[test]
    fn feed_shows_documents_that_come_into_sight_or_leave_it() {
        let (mine, other) = (Some(r#"{"o":1}"#), Some(r#"{"o":2}"#));
        let deleted = |before| {
            Arc::new(FeedEvent { kind: ChangeKind::Delete, ..(*change(7, (None, before))).clone() })
        };
        let changes = [
            change(7, (mine, mine)),
            change(7, (mine, other)),
            change(7, (other, mine)),
            change(7, (other, other)),
            deleted(mine),
            deleted(other),
        ];
        let access = DocumentAccess::Where(filter(r#"{"o":1}"#));
        let shown = |filter: Option<&Filter>, is_visible_now| {
            let told = told(changes.clone(), &access, filter, is_visible_now).into_iter();
            told.map(|told| {
                (told.change.kind, told.change.after.clone(), told.change.before.clone())
            })
            .collect::<Vec<_>>()
        };
        let mine = mine.map(|text| Bytes::from_static(text.as_bytes()));
        let expected = [
            (ChangeKind::Update, mine.clone(), mine.clone()),
            (ChangeKind::Insert, mine.clone(), None),
            (ChangeKind::Delete, None, None),
            (ChangeKind::Delete, None, mine),
        ];
        assert_eq!(shown(None, true), expected);
        // Earlier versions of a hidden document are neither delivered nor matched by a filter.
        let left = [(ChangeKind::Delete, None, None), (ChangeKind::Delete, None, None)];
        assert_eq!(shown(None, false), left);
        assert_eq!(shown(Some(&filter(r#"{"n":5}"#)), false), left);
    }
}
