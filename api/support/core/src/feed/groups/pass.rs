//! Delivers changes to groups in passes over all subscribed collections. A pass becomes visible to
//! members only when it ends, so that changes of different collections arrive in revision order.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use aerodb_engine::view::{FeedEvent, QueryError};

use super::event::LazyChange;
use super::{SubscriberGroup, SubscriberGroups};
use crate::feed::change_cache::{CollectionEpoch, FollowedCollection};
use crate::feed::filter_work::shared_thread_meter;

/// One pass over the subscribed collections.
pub(in crate::feed) struct DeliveryPass<'g> {
    groups: &'g SubscriberGroups,
    /// Everything up to this revision was read in all collections that have groups.
    reached: Option<u64>,
    /// The highest revision that was read in any of them.
    furthest: u64,
    /// Groups whose members have something to read.
    told: Vec<Arc<SubscriberGroup>>,
    /// The total size of the events that the groups can cache.
    kept_bytes_max: usize,
}

impl SubscriberGroups {
    /// Starts a pass at the positions in `followed`.
    pub(in crate::feed) fn pass(
        &self,
        followed: &[FollowedCollection],
        kept_bytes_max: usize,
    ) -> DeliveryPass<'_> {
        let mut told = std::mem::take(&mut *self.ahead.lock());
        if !self.state.read().new.is_empty() {
            let mut state = self.state.write();
            state.new.retain(|group| {
                let read_to = |place| {
                    followed.iter().find(|known| known.place == place).map(|known| known.to)
                };
                // Some of its collections are not in this pass, so it starts with the next one.
                let Some(from) = group.places().map(read_to).collect::<Option<Vec<_>>>() else {
                    return true;
                };
                group.ring.lock().begin(from.into_iter().max().unwrap_or(0));
                told.push(group.clone());
                false
            });
        }
        DeliveryPass { groups: self, reached: None, furthest: 0, told, kept_bytes_max }
    }
}

impl DeliveryPass<'_> {
    /// Whether groups follow this collection.
    pub(in crate::feed) fn has_groups(&self, place: CollectionEpoch) -> bool {
        self.groups.state.read().by_place.contains_key(&place)
    }

    /// Delivers a collection's next changes, which are complete up to `to`.
    pub(in crate::feed) fn add(
        &mut self,
        place: CollectionEpoch,
        changes: &[Arc<FeedEvent>],
        to: u64,
    ) -> Result<(), QueryError> {
        if self.has_groups(place) {
            self.reached = Some(self.reached.map_or(to, |reached| reached.min(to)));
            self.furthest = self.furthest.max(to);
        }
        self.deliver(place, changes, to)
    }

    /// Delivers some of a collection's changes up to `to`. [`Self::add`] must follow in this pass.
    pub(in crate::feed) fn deliver(
        &mut self,
        place: CollectionEpoch,
        changes: &[Arc<FeedEvent>],
        to: u64,
    ) -> Result<(), QueryError> {
        let state = self.groups.state.read();
        let Some(index) = state.by_place.get(&place) else { return Ok(()) };
        for change in changes {
            let (revision, change) = (change.revision, LazyChange::new(change));
            index.each(&change, &mut |group| {
                let Some(sight) = group.sight(place.collection) else { return Ok(()) };
                if !group.ring.lock().takes(revision) {
                    self.told.push(group.clone());
                    return Ok(());
                }
                let event = match change.seen(sight, &shared_thread_meter()) {
                    Ok(Some(event)) => event,
                    Ok(None) => return Ok(()),
                    Err(QueryError::TooExpensive(_)) => {
                        // Its members read these changes from disk instead, which delays no other
                        // group.
                        group.ring.lock().restart(to);
                        self.told.push(group.clone());
                        return Ok(());
                    }
                    Err(error) => return Err(error),
                };
                let bytes = event.bytes();
                if group.ring.lock().push(Arc::new(event)) {
                    self.groups.kept.lock().add(group, bytes);
                }
                self.told.push(group.clone());
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Makes a collection's groups read from disk up to `to`. [`Self::add`] must follow in this
    /// pass.
    pub(in crate::feed) fn skip(&mut self, place: CollectionEpoch, to: u64) {
        let state = self.groups.state.read();
        let Some(index) = state.by_place.get(&place) else { return };
        for group in index.groups() {
            group.ring.lock().restart(to);
            self.told.push(group);
        }
    }

    /// Skips a collection that is being restored. Its events arrive late, so its groups read from
    /// disk up to `revision` to keep them in order.
    pub(in crate::feed) fn hold(&mut self, place: CollectionEpoch, revision: u64) {
        let state = self.groups.state.read();
        let Some(index) = state.by_place.get(&place) else { return };
        self.reached = Some(self.reached.map_or(revision, |reached| reached.min(revision)));
        index.groups().iter().for_each(|group| group.ring.lock().restart(revision));
    }

    /// Evicts events that exceed the cache, and lists each group to be woken only once.
    pub(in crate::feed) fn trim(&mut self) {
        self.groups.kept.lock().trim(self.kept_bytes_max);
        self.told.sort_by_key(Arc::as_ptr);
        self.told.dedup_by(|a, b| Arc::ptr_eq(a, b));
    }

    /// Makes the delivered events visible and wakes the members.
    pub(in crate::feed) fn end(mut self) {
        if let Some(reached) = self.reached {
            self.groups.reached.store(reached, Ordering::Release);
        }
        self.trim();
        self.told.iter().for_each(|group| group.wake());
        // A collection that lags hides the later events of the others until it has caught up.
        if self.reached.is_some_and(|reached| reached < self.furthest) {
            *self.groups.ahead.lock() = self.told;
        }
    }
}
