//! The change cache: recent changes of each collection that has subscribers, read once and shared
//! by all of them. It has one size limit for all collections and evicts the oldest changes first.
//! Subscribers that are further behind read from disk.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use aerodb_engine::view::FeedEvent;
use aerodb_proto::Collection;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

/// A collection within a cluster epoch. Revisions of different epochs are not comparable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct CollectionEpoch {
    pub(super) epoch: u64,
    pub(super) collection: u32,
}

/// Changes that were read together.
pub(super) struct CachedBatch {
    /// Whole revisions, in order.
    pub(super) changes: Vec<Arc<FeedEvent>>,
    /// This batch and earlier ones contain all changes up to this revision.
    to: u64,
    pub(super) bytes: usize,
}

impl CachedBatch {
    fn new(changes: Vec<FeedEvent>, to: u64) -> Self {
        let bytes = changes.iter().map(bytes_of).sum();
        Self { changes: changes.into_iter().map(Arc::new).collect(), to, bytes }
    }
}

/// The memory used by a change, including overhead, which bounds the number of small changes.
fn bytes_of(change: &FeedEvent) -> usize {
    let image = |body: &Option<Bytes>| body.as_ref().map_or(0, Bytes::len);
    size_of::<FeedEvent>() + change.id.len() + image(&change.after) + image(&change.before)
}

/// Events after a revision.
pub(super) struct CacheLookup {
    /// The next batch, which may start before the requested revision. `None` if there is none yet.
    pub(super) batch: Option<Arc<CachedBatch>>,
    /// The revision up to which the lookup is complete.
    pub(super) to: u64,
    /// Whether there is another batch.
    pub(super) more: bool,
}

/// A collection with subscribers, and how far it was read.
pub(super) struct FollowedCollection {
    pub(super) place: CollectionEpoch,
    pub(super) collection: Arc<Collection>,
    /// Everything up to this revision was read.
    pub(super) to: u64,
    /// The collection's event marker at that revision. `None` if more events may be pending.
    pub(super) mark: Option<u64>,
}

/// Recent changes of all subscribed collections.
pub(super) struct ChangeCache {
    bytes_max: usize,
    state: Mutex<ChangeCacheState>,
    /// Notified when a collection gets its first subscriber, or a check is requested.
    joined: Notify,
}

#[derive(Default)]
struct ChangeCacheState {
    tracks: BTreeMap<CollectionEpoch, CachedChanges>,
    /// The total size of all batches.
    bytes: usize,
    /// The marker of the API keys at the last check.
    keys: Option<u64>,
}

/// Recent changes of one collection.
struct CachedChanges {
    collection: Arc<Collection>,
    /// Everything after this revision and up to `to` is in the batches.
    from: u64,
    to: u64,
    mark: Option<u64>,
    batches: VecDeque<Arc<CachedBatch>>,
    /// Wakes the subscribers, also when this entry is dropped.
    news: watch::Sender<()>,
}

impl CachedChanges {
    fn bytes(&self) -> usize {
        self.batches.iter().map(|batch| batch.bytes).sum()
    }
}

impl ChangeCache {
    /// Creates an empty cache that holds at most `bytes_max` bytes.
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, state: Mutex::default(), joined: Notify::new() }
    }

    /// Starts caching a collection's changes after `since`. The receiver is notified of new changes
    /// and when caching ends.
    pub(super) fn follow(
        &self,
        place: CollectionEpoch,
        collection: &Arc<Collection>,
        since: u64,
    ) -> watch::Receiver<()> {
        let mut state = self.state.lock();
        let track = state.tracks.entry(place).or_insert_with(|| {
            self.joined.notify_one();
            let (collection, news) = (collection.clone(), watch::Sender::new(()));
            CachedChanges {
                collection,
                from: since,
                to: since,
                mark: None,
                batches: VecDeque::new(),
                news,
            }
        });
        track.news.subscribe()
    }

    /// Events after `since`; `None` if they are not in memory.
    pub(super) fn after(&self, place: CollectionEpoch, since: u64) -> Option<CacheLookup> {
        let state = self.state.lock();
        let track = state.tracks.get(&place).filter(|track| track.from <= since)?;
        let next = track.batches.partition_point(|batch| batch.to <= since);
        let batch = track.batches.get(next).cloned();
        let to = batch.as_ref().map_or(track.to.max(since), |batch| batch.to);
        Some(CacheLookup { batch, to, more: next + 1 < track.batches.len() })
    }

    /// Asks the tailer to check the collections even if nothing was written.
    pub(super) fn request_check(&self) {
        self.joined.notify_one();
    }

    /// Waits until a collection gets its first subscriber, or [`Self::request_check`] is called.
    pub(super) async fn joined(&self) {
        self.joined.notified().await;
    }

    /// Whether any collection had subscribers at the last check.
    pub(super) fn is_followed(&self) -> bool {
        !self.state.lock().tracks.is_empty()
    }

    /// Returns the subscribed collections, and removes those without subscribers.
    pub(super) fn followed(&self) -> Vec<FollowedCollection> {
        let mut state = self.state.lock();
        let ChangeCacheState { tracks, bytes, .. } = &mut *state;
        tracks.retain(|_, track| {
            let is_followed = track.news.receiver_count() > 0;
            if !is_followed {
                *bytes -= track.bytes();
            }
            is_followed
        });
        let followed = tracks.iter().map(|(&place, track)| {
            let collection = track.collection.clone();
            FollowedCollection { place, collection, to: track.to, mark: track.mark }
        });
        followed.collect()
    }

    /// Appends a collection's changes up to `to` and wakes its subscribers. Returns the new batch,
    /// if there were any changes.
    pub(super) fn add(
        &self,
        place: CollectionEpoch,
        changes: Vec<FeedEvent>,
        to: u64,
        mark: Option<u64>,
    ) -> Option<Arc<CachedBatch>> {
        let batch = (!changes.is_empty()).then(|| Arc::new(CachedBatch::new(changes, to)));
        let mut state = self.state.lock();
        let ChangeCacheState { tracks, bytes, .. } = &mut *state;
        let track = tracks.get_mut(&place)?;
        (track.to, track.mark) = (to, mark);
        if let Some(batch) = &batch {
            *bytes += batch.bytes;
            track.batches.push_back(batch.clone());
            track.news.send_replace(());
            state.trim(self.bytes_max);
        }
        batch
    }

    /// Moves past the changes up to `to` without caching them, and wakes the subscribers so that
    /// they read them from disk.
    pub(super) fn skip(&self, place: CollectionEpoch, to: u64) {
        let mut state = self.state.lock();
        let ChangeCacheState { tracks, bytes, .. } = &mut *state;
        let Some(track) = tracks.get_mut(&place) else { return };
        *bytes -= track.bytes();
        track.batches.clear();
        (track.from, track.to, track.mark) = (to, to, None);
        track.news.send_replace(());
    }

    /// Drops the cached changes of a table whose columns have changed since they were read.
    pub(super) fn replace_record(&self, place: CollectionEpoch, collection: Arc<Collection>) {
        let mut state = self.state.lock();
        let ChangeCacheState { tracks, bytes, .. } = &mut *state;
        let Some(track) = tracks.get_mut(&place) else { return };
        *bytes -= track.bytes();
        track.batches.clear();
        (track.from, track.collection) = (track.to, collection);
    }

    /// Wakes all subscribers if API keys have changed since the last check, since a key may have
    /// been revoked.
    pub(super) fn note_keys(&self, mark: u64) {
        let mut state = self.state.lock();
        if state.keys.replace(mark) != Some(mark) {
            state.tracks.values().for_each(|track| track.news.send_replace(()));
        }
    }

    /// Stops caching a collection, and wakes its subscribers so that they detect the cause.
    pub(super) fn forget(&self, place: CollectionEpoch) {
        let mut state = self.state.lock();
        if let Some(track) = state.tracks.remove(&place) {
            state.bytes -= track.bytes();
        }
    }

    /// Stops caching all collections, and wakes their subscribers so that they detect the cause.
    pub(super) fn forget_all(&self) {
        *self.state.lock() = ChangeCacheState::default();
    }
}

impl ChangeCacheState {
    /// Evicts the oldest changes until at most `bytes_max` bytes remain.
    fn trim(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max {
            let oldest = |track: &&mut CachedChanges| {
                track.batches.front().map_or(u64::MAX, |batch| batch.to)
            };
            let Some(track) = self.tracks.values_mut().min_by_key(oldest) else { return };
            let Some(batch) = track.batches.pop_front() else { return };
            track.from = batch.to;
            self.bytes -= batch.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use aerodb_engine::view::ChangeKind;

    use super::*;

    /// Size of a document in tests, much larger than its overhead.
    const IMAGE_BYTES: usize = 10_000;

    fn place(collection: u32) -> CollectionEpoch {
        CollectionEpoch { epoch: 0, collection }
    }

    fn follow(recent: &ChangeCache, id: u32) -> watch::Receiver<()> {
        recent.follow(place(id), &Arc::new(Collection { id, ..Collection::default() }), 0)
    }

    /// Adds a batch with a change at each of these revisions.
    fn add(recent: &ChangeCache, id: u32, revisions: &[u64]) {
        let change = |&revision: &u64| {
            let (kind, before) = (ChangeKind::Delete, Some(vec![b'x'; IMAGE_BYTES].into()));
            FeedEvent { revision, position: 0, kind, id: "a".into(), after: None, before }
        };
        let to = revisions.last().copied().unwrap_or_default();
        recent.add(place(id), revisions.iter().map(change).collect(), to, None);
    }

    /// The revisions in the batch after `since`, its end, and whether another batch follows.
    fn after(recent: &ChangeCache, id: u32, since: u64) -> Option<(Vec<u64>, u64, bool)> {
        let found = recent.after(place(id), since)?;
        let changes = found.batch.as_ref().map_or(&[][..], |batch| batch.changes.as_slice());
        Some((changes.iter().map(|change| change.revision).collect(), found.to, found.more))
    }

    #[test]
    fn change_cache_finds_the_batch_after_a_revision() {
        let recent = ChangeCache::new(usize::MAX);
        let _following = follow(&recent, 1);
        assert_eq!(after(&recent, 1, 0), Some((vec![], 0, false)));
        add(&recent, 1, &[3, 4]);
        add(&recent, 1, &[7]);
        // Only other collections change.
        recent.add(place(1), Vec::new(), 9, None);
        for (since, expected) in [
            (0, (vec![3, 4], 4, true)),
            (3, (vec![3, 4], 4, true)),
            (4, (vec![7], 7, false)),
            (6, (vec![7], 7, false)),
            (7, (vec![], 9, false)),
            (12, (vec![], 12, false)),
        ] {
            assert_eq!(after(&recent, 1, since), Some(expected), "behind {since}");
        }
        assert_eq!(after(&recent, 2, 0), None, "it has no subscribers");
        assert!(
            recent.after(CollectionEpoch { epoch: 1, collection: 1 }, 0).is_none(),
            "the epoch differs"
        );
    }

    #[test]
    fn change_cache_evicts_the_oldest_of_all_collections() {
        let recent = ChangeCache::new(3 * IMAGE_BYTES + IMAGE_BYTES / 2);
        let _following = [follow(&recent, 1), follow(&recent, 2)];
        for (id, revision) in [(1, 1), (2, 2), (1, 3), (1, 4)] {
            add(&recent, id, &[revision]);
        }
        assert_eq!(after(&recent, 1, 0), None);
        assert_eq!(after(&recent, 1, 1), Some((vec![3], 3, true)));
        assert_eq!(after(&recent, 2, 0), Some((vec![2], 2, false)));
        add(&recent, 1, &[5]);
        assert_eq!(after(&recent, 2, 0), None);
        assert_eq!(after(&recent, 2, 2), Some((vec![], 2, false)));
        // A batch larger than the cache evicts everything, and no range counts as complete.
        add(&recent, 2, &[6, 7, 8, 9]);
        assert_eq!((after(&recent, 1, 4), after(&recent, 2, 8)), (None, None));
        assert_eq!(after(&recent, 2, 9), Some((vec![], 9, false)));
        assert_eq!(recent.state.lock().bytes, 0);
    }

    #[test]
    fn change_cache_wakes_only_subscribers_of_changed_collections() {
        let recent = ChangeCache::new(usize::MAX);
        let mut following = [follow(&recent, 1), follow(&recent, 2)];
        let mut woken = || {
            following.each_mut().map(|news| {
                let woken = news.has_changed().unwrap();
                news.mark_unchanged();
                woken
            })
        };
        add(&recent, 1, &[1]);
        assert_eq!(woken(), [true, false]);
        recent.add(place(1), Vec::new(), 2, None);
        assert_eq!(woken(), [false, false], "the collection did not change");
        // The first check of the keys has no earlier marker to compare with, and wakes all
        // subscribers.
        for (mark, expected) in [(5, true), (5, false), (6, true)] {
            recent.note_keys(mark);
            assert_eq!(woken(), [expected; 2], "{mark}");
        }
        recent.forget(place(1));
        let [one, two] = &following;
        assert!(
            one.has_changed().is_err() && two.has_changed().is_ok(),
            "only its subscribers are notified"
        );
    }

    #[test]
    fn change_cache_sends_subscribers_to_disk_for_skipped_revisions() {
        let recent = ChangeCache::new(usize::MAX);
        let mut news = follow(&recent, 1);
        add(&recent, 1, &[3]);
        news.mark_unchanged();
        recent.skip(place(1), 5);
        assert!(news.has_changed().unwrap());
        assert_eq!(recent.state.lock().bytes, 0);
        add(&recent, 1, &[6]);
        assert_eq!(after(&recent, 1, 4), None);
        assert_eq!(after(&recent, 1, 5), Some((vec![6], 6, false)));
    }

    #[test]
    fn change_cache_drops_collections_without_subscribers() {
        let recent = ChangeCache::new(usize::MAX);
        let following = [follow(&recent, 1), follow(&recent, 1), follow(&recent, 2)];
        add(&recent, 1, &[1]);
        let followed = || {
            recent.followed().iter().map(|followed| followed.place.collection).collect::<Vec<_>>()
        };
        assert_eq!(followed(), [1, 2]);
        let [one, other, two] = following;
        drop((other, two));
        assert_eq!(followed(), [1]);
        drop(one);
        assert!(followed().is_empty() && !recent.is_followed());
        assert_eq!(recent.state.lock().bytes, 0);
    }
}
