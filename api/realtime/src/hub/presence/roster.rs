//! One node's presence entries, and their replicas on other nodes.
//!
//! Only the owning node changes its entries. It assigns each change a version and keeps the latest
//! change of each entry in version order. A replica is therefore complete up to some version, and
//! recovers from message loss by requesting all later changes.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::PresenceEntry;

/// A change to one entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(in crate::hub) enum RosterChange {
    Joined(#[serde(with = "shared")] Arc<PresenceEntry>),
    /// The reference of a removed entry.
    Left(String),
}

impl RosterChange {
    /// The approximate serialized size.
    fn bytes(&self) -> usize {
        match self {
            Self::Joined(entry) => {
                128 + entry.channel.topic.len() + entry.key.len() + entry.fields.len()
            }
            Self::Left(reference) => 16 + reference.len(),
        }
    }
}

/// The position of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::hub) struct RosterPosition {
    /// The run of the owner's process that assigned the versions.
    pub(in crate::hub) incarnation: u64,
    /// The replica includes the changes up to this version.
    pub(in crate::hub) version: u64,
    /// During a multipart full sync, the owner's version at the first part. The replica lacks
    /// entries that have changed since.
    began: Option<u64>,
}

/// Serializes an entry that is shared through an `Arc` within a node.
mod shared {
    use std::sync::Arc;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::PresenceEntry;

    pub(super) fn serialize<S: Serializer>(
        entry: &Arc<PresenceEntry>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        PresenceEntry::serialize(entry, serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Arc<PresenceEntry>, D::Error> {
        PresenceEntry::deserialize(deserializer).map(Arc::new)
    }
}

/// The changes between two versions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::hub) struct RosterUpdate {
    incarnation: u64,
    /// Changes up to this version are omitted.
    after: u64,
    /// See [`RosterPosition`]. `None` for an incremental update of a complete replica.
    began: Option<u64>,
    /// The replica's version after it applies this update.
    version: u64,
    changes: Vec<RosterChange>,
    /// Whether more changes are already available.
    pub(in crate::hub) more: bool,
}

impl RosterUpdate {
    /// The replica's position after it applies this update.
    pub(super) fn position(&self) -> RosterPosition {
        let began = self.began.filter(|_| self.more);
        RosterPosition { incarnation: self.incarnation, version: self.version, began }
    }
}

/// The entries of this node.
#[derive(Debug)]
pub(super) struct Roster {
    incarnation: u64,
    /// The version of the last change.
    version: u64,
    /// The last change of each entry, by version.
    changes: BTreeMap<u64, RosterChange>,
    /// The version of each current entry.
    numbers: HashMap<String, u64>,
    /// The versions of the retained tombstones.
    removals: VecDeque<u64>,
    removals_max: usize,
    /// Tombstones up to this version have been discarded.
    forgotten: u64,
}

impl Roster {
    pub(super) fn new(incarnation: u64, removals_max: usize) -> Self {
        Self {
            incarnation,
            version: 0,
            changes: BTreeMap::new(),
            numbers: HashMap::new(),
            removals: VecDeque::new(),
            removals_max,
            forgotten: 0,
        }
    }

    /// The position of the last change.
    pub(super) fn position(&self) -> RosterPosition {
        RosterPosition { incarnation: self.incarnation, version: self.version, began: None }
    }

    pub(super) fn len(&self) -> usize {
        self.numbers.len()
    }

    pub(super) fn insert(&mut self, entry: Arc<PresenceEntry>) {
        self.version += 1;
        self.numbers.insert(entry.reference.clone(), self.version);
        self.changes.insert(self.version, RosterChange::Joined(entry));
    }

    /// Removes an entry. Returns false if it does not exist.
    pub(super) fn remove(&mut self, reference: &str) -> bool {
        let Some(number) = self.numbers.remove(reference) else { return false };
        self.changes.remove(&number);
        self.version += 1;
        self.changes.insert(self.version, RosterChange::Left(reference.to_owned()));
        self.removals.push_back(self.version);
        if self.removals.len() > self.removals_max
            && let Some(oldest) = self.removals.pop_front()
        {
            self.changes.remove(&oldest);
            self.forgotten = oldest;
        }
        true
    }

    /// Returns about `bytes_max` of the changes that a replica at `place` is missing.
    pub(super) fn since(&self, place: RosterPosition, bytes_max: usize) -> RosterUpdate {
        // A replica needs a full sync if it may contain entries whose tombstones were discarded.
        let knows_removals = place.began.unwrap_or(place.version) >= self.forgotten;
        let goes_on = place.incarnation == self.incarnation
            && place.version <= self.version
            && knows_removals;
        let (after, began) =
            if goes_on { (place.version, place.began) } else { (0, Some(self.version)) };
        let (mut bytes, mut changes, mut version) = (0, Vec::new(), after);
        let mut left = self.changes.range(after + 1..).peekable();
        while let Some((number, change)) = left.next_if(|_| bytes < bytes_max) {
            bytes += change.bytes();
            version = *number;
            changes.push(change.clone());
        }
        let more = left.peek().is_some();
        let version = if more { version } else { self.version };
        RosterUpdate { incarnation: self.incarnation, after, began, version, changes, more }
    }
}

/// An entry that was added (`Some`) or removed.
pub(super) type EntryChange = (String, Option<Arc<PresenceEntry>>);

/// The update does not follow the replica's position, so the missing changes must be requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MissingChanges;

/// This node's replica of another node's entries.
#[derive(Debug, Default)]
pub(super) struct RosterReplica {
    known: RosterCopy,
    /// A multipart full sync in progress. `known` stays in use until it completes.
    next: Option<RosterCopy>,
}

/// A node's entries at one position.
#[derive(Debug, Default)]
struct RosterCopy {
    place: RosterPosition,
    entries: HashMap<String, Arc<PresenceEntry>>,
}

impl RosterReplica {
    pub(super) fn position(&self) -> RosterPosition {
        self.known.place
    }

    /// The position from which to request changes: that of the full sync, if one is in progress.
    pub(super) fn asks_from(&self) -> RosterPosition {
        self.next.as_ref().unwrap_or(&self.known).place
    }

    pub(super) fn len(&self) -> usize {
        self.known.entries.len()
    }

    /// The references of all entries.
    pub(super) fn into_references(self) -> impl Iterator<Item = String> {
        self.known.entries.into_keys()
    }

    /// Applies an update, unless it was already applied.
    pub(super) fn take(
        &mut self,
        update: RosterUpdate,
    ) -> Result<Vec<EntryChange>, MissingChanges> {
        let known = &mut self.known;
        let is_known =
            update.incarnation == known.place.incarnation && update.version <= known.place.version;
        if is_known && !update.more {
            // Later updates have overtaken this one.
            return Ok(Vec::new());
        }
        if update.began.is_none() && known.is_continued_by(&update) {
            return Ok(if is_known { Vec::new() } else { known.take(update) });
        }
        // A single update that contains all of a node's changes is also a full sync.
        if update.began.is_none() && (update.after != 0 || update.more) {
            return Err(MissingChanges);
        }
        let more = update.more;
        match self.next.as_mut().filter(|next| update.after != 0 && next.is_continued_by(&update)) {
            Some(next) => next.take(update),
            None if update.after == 0 => self.next.insert(RosterCopy::default()).take(update),
            None => return Err(MissingChanges),
        };
        if more {
            return Ok(Vec::new());
        }
        let next = self.next.take().unwrap_or_default();
        let former = std::mem::replace(&mut self.known, next);
        let left =
            former.entries.keys().filter(|reference| !self.known.entries.contains_key(*reference));
        let left = left.map(|reference| (reference.clone(), None));
        let joined = self
            .known
            .entries
            .iter()
            .filter(|(reference, _)| !former.entries.contains_key(*reference));
        Ok(left
            .chain(joined.map(|(reference, entry)| (reference.clone(), Some(entry.clone()))))
            .collect())
    }
}

impl RosterCopy {
    fn is_continued_by(&self, update: &RosterUpdate) -> bool {
        let RosterPosition { incarnation, version, began } = self.place;
        update.incarnation == incarnation && update.began == began && update.after <= version
    }

    fn take(&mut self, update: RosterUpdate) -> Vec<EntryChange> {
        self.place = update.position();
        update.changes.into_iter().filter_map(|change| self.apply(change)).collect()
    }

    fn apply(&mut self, change: RosterChange) -> Option<EntryChange> {
        match change {
            RosterChange::Joined(entry) => {
                let reference = entry.reference.clone();
                let is_new = self.entries.insert(reference.clone(), entry.clone()).is_none();
                is_new.then_some((reference, Some(entry)))
            }
            RosterChange::Left(reference) => {
                self.entries.remove(&reference).map(|_| (reference, None))
            }
        }
    }
}
