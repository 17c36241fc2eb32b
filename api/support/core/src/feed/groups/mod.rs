//! Groups of identical subscriptions, for services with many subscribers.
//!
//! Subscribers with the same filters on the same collections form a [`SubscriberGroup`]. Each
//! change is filtered and serialized once per group, as a shared [`GroupEvent`]. A member is a
//! [`GroupFollower`], which has a position but no queue. Recent events of all groups are cached,
//! and a member that is further behind reads from disk. It also reads from disk, in parts, a
//! revision that has too many events for its group.
//!
//! Groups that test a field for equality are indexed by its value ([`index`]), so a change costs
//! one hash lookup instead of one filter evaluation per user.

mod event;
mod follower;
mod index;
mod pass;
mod ring;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use aerodb_engine::filter::Filter;
use aerodb_proto::{Collection, SqlClientRules};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, watch};

use super::FeedHandle;
use super::change_cache::CollectionEpoch;
use crate::postgrest_query::TableSchema;
pub use event::GroupEvent;
pub use follower::{EventBatch, GroupFollower};
use index::GroupIndex;
pub(super) use pass::DeliveryPass;
use ring::{EventRetention, EventRing};

/// Access of a group's members to one collection.
#[derive(Clone)]
pub struct CollectionAccess {
    /// The subscribed collection.
    pub collection: Arc<Collection>,
    /// The column types of its rows.
    pub types: Arc<TableSchema>,
    /// The documents that members can read, or `None` for all. Its SQL predicates are detached, so
    /// changes that need them are read from disk, where the policies are evaluated again.
    pub visible: Option<Filter>,
    /// The fields that members can read.
    pub fields: aerodb_engine::field_access::FieldAccess,
    /// The members' own filter, or `None` for all readable documents.
    pub wanted: Option<Filter>,
    /// Whether a document that stops matching `wanted` is delivered as a delete.
    pub tells_exits: bool,
    /// Set if the members receive only what the table's publication has.
    pub rules: Option<Arc<SqlClientRules>>,
}

/// Key of a group.
type GroupKey = blake3::Hash;

/// Subscribers with the same permissions, filters and output format.
pub(crate) struct SubscriberGroup {
    key: GroupKey,
    epoch: u64,
    /// Sorted by collection ID.
    sights: Vec<CollectionAccess>,
    ring: Mutex<EventRing>,
    /// Wakes the members. A member that follows the group twice is listed twice.
    members: Mutex<Vec<Arc<Notify>>>,
    /// Set when a collection was dropped or the cluster was restored.
    has_ended: AtomicBool,
    /// Keeps the collections in the change cache while the group exists.
    _followed: Vec<watch::Receiver<()>>,
}

impl SubscriberGroup {
    /// The collections that the group subscribes to.
    fn places(&self) -> impl Iterator<Item = CollectionEpoch> {
        self.sights
            .iter()
            .map(|sight| CollectionEpoch { epoch: self.epoch, collection: sight.collection.id })
    }

    fn sight(&self, collection: u32) -> Option<&CollectionAccess> {
        let at = self.sights.binary_search_by_key(&collection, |sight| sight.collection.id).ok()?;
        self.sights.get(at)
    }

    fn wake(&self) {
        self.members.lock().iter().for_each(|member| member.notify_one());
    }
}

/// All groups of this node.
#[derive(Default)]
pub(super) struct SubscriberGroups {
    state: RwLock<GroupsState>,
    /// All events up to this revision have been added to the groups.
    reached: AtomicU64,
    kept: Mutex<EventRetention>,
    /// Groups that may have events after `reached`. The next pass wakes them again.
    ahead: Mutex<Vec<Arc<SubscriberGroup>>>,
}

#[derive(Default)]
struct GroupsState {
    groups: HashMap<GroupKey, Arc<SubscriberGroup>>,
    /// Groups that see changes of each collection.
    by_place: HashMap<CollectionEpoch, GroupIndex>,
    /// Groups whose starting revision is not known yet. They receive no events until it is.
    new: Vec<Arc<SubscriberGroup>>,
}

impl SubscriberGroups {
    fn reached(&self) -> u64 {
        self.reached.load(Ordering::Acquire)
    }

    /// Adds `member` to the matching group, creating it at revision `at` if necessary.
    fn join(
        &self,
        feed: &FeedHandle,
        (epoch, at): (u64, u64),
        mut sights: Vec<CollectionAccess>,
        form: &str,
        member: &Arc<Notify>,
    ) -> Arc<SubscriberGroup> {
        sights.sort_by_key(|sight| sight.collection.id);
        let key = key_of(epoch, &sights, form);
        let mut state = self.state.write();
        if let Some(group) = state.groups.get(&key) {
            group.members.lock().push(member.clone());
            return group.clone();
        }
        let recent = &feed.0.recent;
        let follow = |sight: &CollectionAccess| {
            let place = CollectionEpoch { epoch, collection: sight.collection.id };
            recent.follow(place, &sight.collection, at)
        };
        let group = Arc::new(SubscriberGroup {
            key,
            epoch,
            _followed: sights.iter().map(follow).collect(),
            sights,
            ring: Mutex::default(),
            members: Mutex::new(vec![member.clone()]),
            has_ended: AtomicBool::new(false),
        });
        state.groups.insert(key, group.clone());
        for (place, sight) in group.places().zip(&group.sights) {
            state.by_place.entry(place).or_default().add(&group, sight);
        }
        state.new.push(group.clone());
        drop(state);
        // The next delivery pass starts the group.
        recent.request_check();
        group
    }

    /// Removes a member, and the group with its last member.
    fn leave(&self, group: &Arc<SubscriberGroup>, member: &Arc<Notify>) {
        let mut state = self.state.write();
        let mut members = group.members.lock();
        if let Some(at) = members.iter().position(|known| Arc::ptr_eq(known, member)) {
            members.swap_remove(at);
        }
        if members.is_empty() {
            state.remove(group);
        }
    }

    /// Ends the groups of a collection, and wakes their members so that they detect the cause.
    pub(super) fn end(&self, place: CollectionEpoch) {
        let mut state = self.state.write();
        let ended = state.by_place.get(&place).map(GroupIndex::groups).unwrap_or_default();
        for group in ended {
            state.remove(&group);
            group.has_ended.store(true, Ordering::Release);
            group.wake();
        }
    }

    /// Ends the groups of all collections.
    pub(super) fn end_all(&self) {
        let places: Vec<CollectionEpoch> = self.state.read().by_place.keys().copied().collect();
        places.into_iter().for_each(|place| self.end(place));
    }
}

impl GroupsState {
    fn remove(&mut self, group: &Arc<SubscriberGroup>) {
        if self.groups.get(&group.key).is_some_and(|known| Arc::ptr_eq(known, group)) {
            self.groups.remove(&group.key);
        }
        self.new.retain(|known| !Arc::ptr_eq(known, group));
        for place in group.places() {
            if let Some(index) = self.by_place.get_mut(&place) {
                index.remove(group);
                if index.is_empty() {
                    self.by_place.remove(&place);
                }
            }
        }
    }
}

/// The key shared by subscribers with the same permissions, filters and output format.
fn key_of(epoch: u64, sights: &[CollectionAccess], form: &str) -> GroupKey {
    let mut hasher = blake3::Hasher::new();
    let mut add = |part: &[u8]| {
        hasher.update(&(part.len() as u64).to_le_bytes());
        hasher.update(part);
    };
    add(&epoch.to_le_bytes());
    add(form.as_bytes());
    for sight in sights {
        add(&sight.collection.id.to_le_bytes());
        add(format!("{:?}", sight.types).as_bytes());
        for filter in [&sight.visible, &sight.wanted] {
            add(&filter.as_ref().map_or_else(Vec::new, |filter| filter.to_value().to_bytes()));
        }
        add(format!("{:?}", sight.fields.names()).as_bytes());
        let caller = sight.visible.as_ref().and_then(Filter::describe_predicate_caller);
        add(caller.unwrap_or_default().as_bytes());
        add(&[u8::from(sight.tells_exits)]);
        add(format!("{:?}", sight.rules).as_bytes());
    }
    hasher.finalize()
}
