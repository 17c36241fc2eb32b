//! One subscriber's position in the events of its groups.
//!
//! [`GroupFollower::take`] merges the cached events of the groups in revision order. If any are
//! missing from the cache, it starts a background disk read and returns that page on a later call.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use aerodb_engine::policy::DocumentAccess;
use aerodb_engine::view::{EventImages, FeedCursor, FeedEvent, QueryError, StateView};
use aerodb_proto::Collection;
use tokio::sync::{Notify, oneshot};
use tokio_util::task::AbortOnDropHandle;

use super::event::LazyChange;
use super::{CollectionAccess, GroupEvent, SubscriberGroup};
use crate::feed::FeedHandle;
use crate::feed::filter_work::page_meter;
use aerodb_api_http::budget::{
    BACKLOG_RETRY, BacklogHold, BacklogItem, SMALL_RESPONSE_BYTES, SocketBacklog,
};
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::metrics::GaugeGuard;
use aerodb_api_http::panics;

/// The approximate number of events per batch. Only a disk read splits a revision.
const TAKEN_MAX: usize = 256;
/// The approximate memory of a batch, including the serialized events.
const TAKEN_BYTES_MAX: usize = 4 << 20;
/// Changes per disk read and collection.
const READ_MAX: usize = TAKEN_MAX;
/// Bytes of documents per disk read.
const READ_BYTES_MAX: usize = 1 << 20;
/// Disk reads per page, when few changes match.
const READS_MAX: usize = 16;

/// Reads the events of several groups in revision order.
pub struct GroupFollower {
    feed: FeedHandle,
    groups: Vec<Arc<SubscriberGroup>>,
    /// Notified when events may be available.
    woken: Arc<Notify>,
    /// All events up to this revision have been taken.
    since: u64,
    /// The resume position within the next revision, if that revision was partly consumed.
    resume_at: Option<u32>,
    /// Events up to this revision precede the subscription and are read from disk, because the
    /// cached ones may show documents that have since become hidden.
    replayed: u64,
    /// The catalog revision from which the subscriber's permissions were derived.
    catalog: u64,
    /// The revision at which delivery pauses while a subscribed collection is being restored. The
    /// end of the restore changes the catalog, which forces a new subscription.
    held: u64,
    reading: Option<PendingPage>,
    /// A timer that wakes the subscriber to retry when the backlog budget was full.
    retry: Option<AbortOnDropHandle<()>>,
    _counted: GaugeGuard,
}

/// A page that is being read from disk.
struct PendingPage {
    page: oneshot::Receiver<Result<EventBatch, Problem>>,
    _task: AbortOnDropHandle<()>,
}

/// A batch of events for a subscriber.
pub struct EventBatch {
    /// The events in order, each with the index of its group.
    pub events: Vec<(usize, Arc<GroupEvent>)>,
    /// All events up to this revision have been taken.
    pub revision: u64,
    /// Set if the batch ends within the revision after `revision`: the position at which the next
    /// batch continues it.
    pub resume_at: Option<u32>,
    /// Whether more changes are already available.
    pub more: bool,
    /// Counts the events against the backlog budget until the batch is dropped.
    _hold: Option<BacklogHold>,
}

impl EventBatch {
    fn new(mut events: Vec<(usize, Arc<GroupEvent>)>, end: FeedCursor, more: bool) -> Self {
        events.sort_by_key(|(group, event)| (event.place(), event.collection.id, *group));
        Self { events, revision: end.revision, resume_at: end.resume_at, more, _hold: None }
    }

    /// The position after the batch.
    fn end(&self) -> FeedCursor {
        FeedCursor { revision: self.revision, resume_at: self.resume_at }
    }

    /// Counts the batch against `backlog` if it exceeds `free_bytes`; `None` if it does not fit.
    fn hold_in(self, backlog: &SocketBacklog, free_bytes: usize) -> Option<Self> {
        let bytes = self.events.iter().map(|(_, event)| event.bytes()).sum();
        let _hold = match self.events.first().filter(|_| bytes > free_bytes) {
            // Members of a group that are at the same position share the batch.
            Some((_, first)) => Some(backlog.try_hold(BacklogItem::of(&**first, bytes))?),
            None => None,
        };
        Some(Self { _hold, ..self })
    }

    /// Truncates to about [`TAKEN_MAX`] events and [`TAKEN_BYTES_MAX`] at a revision boundary.
    fn cut(mut self) -> Self {
        let mut bytes = 0;
        let last = self.events.iter().enumerate().find(|(index, (_, event))| {
            bytes += event.bytes();
            *index == TAKEN_MAX || bytes > TAKEN_BYTES_MAX
        });
        if let Some((_, (_, last))) = last {
            let last = last.change.revision;
            let kept = self.events.partition_point(|(_, event)| event.change.revision <= last);
            if kept < self.events.len() {
                self.events.truncate(kept);
                (self.revision, self.resume_at, self.more) = (last, None, true);
            }
        }
        self
    }
}

impl FeedHandle {
    /// Subscribes to the events after `since` for each entry of `seen`, which pairs collections
    /// with an output format. `view` must be one that this node has applied. `woken` is notified
    /// when events may be available.
    pub fn follow(
        &self,
        view: &StateView,
        seen: Vec<(Vec<CollectionAccess>, String)>,
        since: u64,
        woken: &Arc<Notify>,
    ) -> GroupFollower {
        let (epoch, at, catalog) = (view.epoch(), view.revision(), view.catalog_revision());
        let is_replayed = |sight: &CollectionAccess| {
            sight.visible.is_some() && view.has_former_versions(&sight.collection, since)
        };
        let replays = seen.iter().any(|(sights, _)| sights.iter().any(is_replayed));
        let replayed = if replays { at } else { 0 };
        let sights = seen.iter().flat_map(|(sights, _)| sights);
        let settled = sights.map(|sight| view.settled_revision(&sight.collection));
        let held = settled.min().filter(|settled| *settled < at).unwrap_or(u64::MAX);
        let join = |(sights, form): (Vec<CollectionAccess>, String)| {
            self.0.groups.join(self, (epoch, at), sights, &form, woken)
        };
        let groups = seen.into_iter().map(join).collect();
        // Earlier events are not signalled again.
        woken.notify_one();
        let _counted = GaugeGuard::new(self.0.metrics.subscriptions.clone());
        GroupFollower {
            feed: self.clone(),
            groups,
            woken: woken.clone(),
            since,
            resume_at: None,
            replayed,
            catalog,
            held,
            reading: None,
            retry: None,
            _counted,
        }
    }
}

impl GroupFollower {
    /// All events up to this revision have been taken.
    pub fn since(&self) -> u64 {
        self.since
    }

    /// Skips the part of the next revision that an earlier subscription has delivered, as given by
    /// [`EventBatch::resume_at`]. Must be called before the first [`Self::take`].
    pub fn resume_at(&mut self, position: Option<u32>) {
        self.resume_at = position;
    }

    /// Takes over the position of `former`. Must be called before the first [`Self::take`].
    pub(crate) fn continue_from(&mut self, former: &mut Self) {
        self.since = former.advance();
        self.resume_at = former.resume_at;
    }

    /// Whether collections or policies have changed. If so, no more events are returned and the
    /// owner must subscribe again, so that it neither misses a new collection nor reads a closed
    /// one.
    pub fn is_outdated(&self) -> bool {
        self.feed.0.node.catalog().revision != self.catalog
    }

    /// Moves the position past revisions without events for this subscriber, and returns it.
    /// Changes in other collections do not wake the subscriber.
    pub fn advance(&mut self) -> u64 {
        let reached = self.feed.0.groups.reached().min(self.held);
        // Check the catalog afterwards, so that it is at least as recent as `reached`.
        let passes = self.reading.is_none()
            && !self.is_outdated()
            && reached > self.since
            && self.recent(reached).is_some_and(|taken| taken.events.is_empty());
        if passes {
            self.since = reached;
        } else if self.since < self.replayed.min(reached) {
            // No new event may arrive to wake it for the replay.
            self.woken.notify_one();
        }
        self.since
    }

    /// Returns the next events, if any, without waiting. If they must be read from disk, `woken` is
    /// notified when they are ready.
    ///
    /// # Errors
    /// When the next changes are no longer retained, a collection was dropped, or storage
    /// failed.
    pub fn take(&mut self, backlog: &SocketBacklog) -> Result<Option<EventBatch>, Problem> {
        let taken = match &mut self.reading {
            Some(reading) => match reading.page.try_recv() {
                Err(oneshot::error::TryRecvError::Empty) => return Ok(None),
                Err(oneshot::error::TryRecvError::Closed) => {
                    self.reading = None;
                    return Err(Problem::internal(
                        "the task that reads a page of changes ended unexpectedly",
                    ));
                }
                Ok(page) => {
                    self.reading = None;
                    self.feed.0.metrics.from_disk.inc();
                    // The signal for newer changes may have been consumed during the read.
                    EventBatch { more: true, ..page? }
                }
            },
            None => {
                let reached = self.feed.0.groups.reached();
                if self.groups.iter().any(|group| group.has_ended.load(Ordering::Acquire)) {
                    return Err(self.end());
                }
                // A group wakes its members when it starts.
                let begun = self.groups.iter().all(|group| group.ring.lock().has_begun());
                if !begun || reached <= self.since {
                    return Ok(None);
                }
                if self.is_outdated() {
                    self.woken.notify_one();
                    return Ok(None);
                }
                let reached = reached.min(self.held);
                if reached <= self.since {
                    return Ok(None);
                }
                match self.recent(reached) {
                    Some(taken) => {
                        let Some(taken) = taken.hold_in(backlog, SMALL_RESPONSE_BYTES) else {
                            self.retry_later();
                            return Ok(None);
                        };
                        taken
                    }
                    None => {
                        self.read(backlog.clone());
                        return Ok(None);
                    }
                }
            }
        };
        (self.since, self.resume_at) = (taken.revision, taken.resume_at);
        Ok(Some(taken))
    }

    /// Events in memory up to `reached`; `None` if some have to be read from disk.
    fn recent(&self, reached: u64) -> Option<EventBatch> {
        if self.since < self.replayed || self.resume_at.is_some() {
            return None;
        }
        let mut events = Vec::new();
        for (place, group) in self.groups.iter().enumerate() {
            let ring = group.ring.lock();
            events.extend(ring.between(self.since, reached)?.map(|event| (place, event.clone())));
        }
        if !events.is_empty() {
            self.feed.0.metrics.from_memory.inc();
        }
        Some(EventBatch::new(events, FeedCursor::after(reached), false).cut())
    }

    fn retry_later(&mut self) {
        let woken = self.woken.clone();
        self.retry = Some(AbortOnDropHandle::new(panics::spawn(async move {
            tokio::time::sleep(BACKLOG_RETRY).await;
            woken.notify_one();
        })));
    }

    /// Starts reading the next page from disk.
    fn read(&mut self, backlog: SocketBacklog) {
        let (sender, page) = oneshot::channel();
        let (feed, groups, woken) = (self.feed.clone(), self.groups.clone(), self.woken.clone());
        let since = FeedCursor { revision: self.since, resume_at: self.resume_at };
        let catalog = self.catalog;
        let task = panics::spawn(async move {
            let _ = sender.send(from_disk(&feed, groups, since, catalog, &backlog).await);
            woken.notify_one();
        });
        self.reading = Some(PendingPage { page, _task: AbortOnDropHandle::new(task) });
    }

    /// The reason that the subscription has ended.
    fn end(&self) -> Problem {
        match self.feed.0.node.local_view() {
            Err(error) => error.into(),
            Ok(view) => match self.groups.iter().try_for_each(|group| confirm(group, &view)) {
                Err(problem) => problem,
                Ok(()) => Problem::new(
                    Code::CollectionNotFound,
                    "the change feed ended because one of its collections was dropped",
                ),
            },
        }
    }
}

impl Drop for GroupFollower {
    fn drop(&mut self) {
        self.groups.iter().for_each(|group| self.feed.0.groups.leave(group, &self.woken));
    }
}

/// Fails if a collection of `group` was dropped or the cluster was restored.
fn confirm(group: &SubscriberGroup, view: &StateView) -> Result<(), Problem> {
    let dropped = |collection: &&Arc<Collection>| !crate::feed::is_there(collection, view);
    if let Some(collection) = group.sights.iter().map(|sight| &sight.collection).find(dropped) {
        return Err(Problem::collection_not_found(&collection.name));
    }
    if view.epoch() != group.epoch {
        let detail = "the cluster was restored, so earlier revisions are no longer valid";
        return Err(Problem::new(Code::Compacted, detail).with("oldest", view.revision()));
    }
    Ok(())
}

/// Reads a page once `backlog` has capacity for it.
async fn from_disk(
    feed: &FeedHandle,
    groups: Vec<Arc<SubscriberGroup>>,
    since: FeedCursor,
    catalog: u64,
    backlog: &SocketBacklog,
) -> Result<EventBatch, Problem> {
    loop {
        backlog.wait_to_prefetch().await;
        let permit = feed.0.reads.clone().acquire_owned().await.map_err(Problem::internal)?;
        // The socket's other channels may have read their pages during the wait for the permit.
        if !backlog.may_prefetch() {
            continue;
        }
        let view = feed.0.node.local_view()?;
        groups.iter().try_for_each(|group| confirm(group, &view))?;
        if view.catalog_revision() != catalog {
            return Ok(EventBatch::new(Vec::new(), since, true));
        }
        let (groups, backlog) = (groups.clone(), backlog.clone());
        let reading = panics::spawn_blocking(move || {
            let _permit = permit;
            // Even small pages count, because each channel of a socket can have one waiting.
            read(&view, &groups, since).map(|page| page.hold_in(&backlog, 0))
        });
        if let Some(page) = reading.await.map_err(Problem::from_join_error)?? {
            return Ok(page);
        }
    }
}

/// Reads about one page of events, or all that are available.
fn read(
    view: &StateView,
    groups: &[Arc<SubscriberGroup>],
    since: FeedCursor,
) -> Result<EventBatch, QueryError> {
    let mut taken = read_once(view, groups, since)?;
    for _ in 1..READS_MAX {
        let bytes: usize = taken.events.iter().map(|(_, event)| event.bytes()).sum();
        if !taken.more || taken.events.len() >= TAKEN_MAX / 2 || bytes >= READ_BYTES_MAX {
            break;
        }
        let next = read_once(view, groups, taken.end())?;
        taken.events.extend(next.events);
        (taken.revision, taken.resume_at, taken.more) = (next.revision, next.resume_at, next.more);
    }
    Ok(taken.cut())
}

/// Reads each collection once, and returns the events up to the position that all reads reached.
fn read_once(
    view: &StateView,
    groups: &[Arc<SubscriberGroup>],
    since: FeedCursor,
) -> Result<EventBatch, QueryError> {
    let sights = groups.iter().flat_map(|group| &group.sights);
    let settled = sights.map(|sight| view.settled_revision(&sight.collection)).min();
    let reached = FeedCursor::after(settled.unwrap_or(view.revision())).max(since);
    let (mut events, mut to) = (Vec::new(), reached);
    // Groups share each collection's page and the size limit, because the subscriber controls their
    // number.
    let mut pages: HashMap<u32, Vec<Arc<FeedEvent>>> = HashMap::new();
    let bytes_max = READ_BYTES_MAX / groups.len().max(1);
    for (place, group) in groups.iter().enumerate() {
        for sight in &group.sights {
            let changes = match pages.entry(sight.collection.id) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(vacant) => {
                    let (images, collection) = (EventImages::Both, &sight.collection);
                    let (page, next) =
                        view.read_feed_part(images, collection, since, READ_MAX, bytes_max)?;
                    // A cursor divides the events of every collection at the same position.
                    to = to.min(next);
                    vacant.insert(page.items.into_iter().map(Arc::new).collect())
                }
            };
            if changes.is_empty() {
                continue;
            }
            let access = match &sight.visible {
                Some(visible) => view.renew_read_access(&sight.collection, visible)?,
                None => DocumentAccess::Open,
            };
            let visible = match &access {
                DocumentAccess::Where(filter) => Some(filter.clone()),
                DocumentAccess::Open => None,
                DocumentAccess::Closed => continue,
            };
            let sight = &CollectionAccess { visible, ..sight.clone() };
            let meter = page_meter(changes.iter().map(Arc::as_ref));
            for change in changes.iter().take_while(|change| !to.precedes(change)) {
                let lazy = LazyChange::new(change);
                let event = if view.admits_latest(&access, &sight.collection, &change.id)? {
                    lazy.seen(sight, &meter)
                } else {
                    lazy.departed(sight)
                };
                let event = access.find_failure().map_or(event, Err)?;
                events.extend(event.map(|event| (place, Arc::new(event))));
            }
        }
    }
    events.retain(|(_, event)| !to.precedes(&event.change));
    Ok(EventBatch::new(events, to, to < reached))
}
