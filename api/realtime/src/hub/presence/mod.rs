//! Cluster-wide presence. This module is pure: it uses neither the clock nor the network.
//!
//! Each node owns the entries of its members ([`Roster`]) and keeps replicas of the other nodes'
//! entries. Nothing goes through the Raft log. The entries of a stopped or unreachable node
//! disappear until it returns.

mod roster;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::event::ChannelId;
use super::limits::REMOVALS_MAX;
use roster::{EntryChange, MissingChanges, Roster, RosterReplica};
pub(super) use roster::{RosterPosition, RosterUpdate};

/// One member's presence state. Entries are immutable; an update replaces the entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct PresenceEntry {
    /// Its `phx_ref`. Later entries have greater references.
    pub(super) reference: String,
    pub(super) channel: ChannelId,
    /// Presence key. Members may share one.
    pub(super) key: String,
    /// The fields of its JSON object, without the braces.
    fields: String,
}

impl PresenceEntry {
    pub(super) fn new(
        reference: String,
        channel: ChannelId,
        key: &str,
        mut meta: Map<String, Value>,
    ) -> Self {
        meta.remove("phx_ref");
        let text = Value::Object(meta).to_string();
        let fields = text
            .strip_prefix('{')
            .and_then(|text| text.strip_suffix('}'))
            .unwrap_or_default()
            .to_owned();
        Self { reference, channel, key: key.to_owned(), fields }
    }

    /// The approximate size of its JSON object.
    pub(super) fn bytes(&self) -> usize {
        self.fields.len()
    }

    /// Appends its JSON object to a state or diff.
    fn write(&self, out: &mut String) {
        // A reference is alphanumeric, so it needs no escaping.
        out.push_str(r#"{"phx_ref":""#);
        out.push_str(&self.reference);
        out.push('"');
        if !self.fields.is_empty() {
            out.push(',');
            out.push_str(&self.fields);
        }
        out.push('}');
    }
}

/// State sent to the members of a channel, and the changes since.
#[derive(Debug, Default)]
struct PresenceView {
    told: BTreeMap<String, Arc<PresenceEntry>>,
    /// Pending changes that have not been sent yet.
    changed: HashMap<String, Option<Arc<PresenceEntry>>>,
    /// `told` as the payload of `presence_state`.
    state: Option<Bytes>,
}

/// Changes to send to the members of a channel.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct PresenceChanges {
    joins: Vec<Arc<PresenceEntry>>,
    leaves: Vec<Arc<PresenceEntry>>,
}

impl PresenceChanges {
    /// The payload of `presence_diff`.
    pub(super) fn render(&self) -> Bytes {
        let mut out = String::from(r#"{"joins":"#);
        write(self.joins.iter(), &mut out);
        out.push_str(r#","leaves":"#);
        write(self.leaves.iter(), &mut out);
        out.push('}');
        out.into()
    }
}

/// Writes `{"key":{"metas":[..]},..}`.
fn write<'a>(entries: impl Iterator<Item = &'a Arc<PresenceEntry>>, out: &mut String) {
    let mut keys: BTreeMap<&str, Vec<&PresenceEntry>> = BTreeMap::new();
    for entry in entries {
        keys.entry(&entry.key).or_default().push(entry);
    }
    out.push('{');
    for (at, (key, entries)) in keys.into_iter().enumerate() {
        if at > 0 {
            out.push(',');
        }
        out.push_str(&Value::from(key).to_string());
        out.push_str(r#":{"metas":["#);
        for (at, entry) in entries.into_iter().enumerate() {
            if at > 0 {
                out.push(',');
            }
            entry.write(out);
        }
        out.push_str("]}");
    }
    out.push('}');
}

/// This node's replica of a peer's entries, and when the peer was last heard from.
#[derive(Debug)]
struct PresencePeer {
    copy: RosterReplica,
    heard_ms: u64,
}

/// This node's view of presence.
#[derive(Debug)]
pub(super) struct PresenceTracker {
    own: Roster,
    /// The position up to which changes have been sent to other nodes.
    sent: RosterPosition,
    others: BTreeMap<u64, PresencePeer>,
    channels: HashMap<ChannelId, PresenceView>,
    /// The channel of each entry.
    places: HashMap<String, ChannelId>,
    changed: HashSet<ChannelId>,
}

impl PresenceTracker {
    /// Creates an empty tracker. `incarnation` distinguishes this run of the process from earlier
    /// ones.
    pub(super) fn new(incarnation: u64) -> Self {
        let own = Roster::new(incarnation, REMOVALS_MAX);
        Self {
            sent: own.position(),
            own,
            others: BTreeMap::new(),
            channels: HashMap::new(),
            places: HashMap::new(),
            changed: HashSet::new(),
        }
    }

    /// Adds the entry of a local member.
    pub(super) fn track(&mut self, entry: PresenceEntry) {
        let entry = Arc::new(entry);
        self.record_change((entry.reference.clone(), Some(entry.clone())));
        self.own.insert(entry);
    }

    /// Removes the local entry `reference`.
    pub(super) fn untrack(&mut self, reference: &str) {
        if self.own.remove(reference) {
            self.record_change((reference.to_owned(), None));
        }
    }

    /// Takes about `bytes_max` of the local changes that have not been sent to other nodes.
    pub(super) fn take_unsent(&mut self, bytes_max: usize) -> Option<RosterUpdate> {
        if self.sent == self.own.position() {
            return None;
        }
        let update = self.own.since(self.sent, bytes_max);
        self.sent = update.position();
        Some(update)
    }

    /// The position up to which changes have been sent to other nodes.
    pub(super) fn sent(&self) -> RosterPosition {
        self.sent
    }

    /// Returns the changes that a replica at `place` is missing.
    pub(super) fn since(&self, place: RosterPosition, bytes_max: usize) -> RosterUpdate {
        self.own.since(place, bytes_max)
    }

    /// Applies an update from `node`. Returns true if earlier changes are missing.
    pub(super) fn apply_update(&mut self, node: u64, update: RosterUpdate, now_ms: u64) -> bool {
        let other = self.touch_peer(node, now_ms);
        match other.copy.take(update) {
            Ok(differences) => {
                differences.into_iter().for_each(|difference| self.record_change(difference));
                false
            }
            Err(MissingChanges) => true,
        }
    }

    /// Records a heartbeat from `node`, which has sent changes up to `sent`. Returns true if some
    /// are missing here.
    pub(super) fn note_beat(&mut self, node: u64, sent: RosterPosition, now_ms: u64) -> bool {
        let known = self.touch_peer(node, now_ms).copy.position();
        // The replica can be ahead, because repair responses can overtake heartbeats.
        known.incarnation != sent.incarnation || known.version < sent.version
    }

    /// The position from which to request changes from `node`.
    pub(super) fn asks_from(&self, node: u64) -> RosterPosition {
        self.others.get(&node).map(|other| other.copy.asks_from()).unwrap_or_default()
    }

    /// Removes `node` and its entries.
    pub(super) fn forget(&mut self, node: u64) {
        if let Some(other) = self.others.remove(&node) {
            other
                .copy
                .into_references()
                .for_each(|reference| self.record_change((reference, None)));
        }
    }

    /// Removes and returns the nodes that have not been heard from since `since_ms`.
    pub(super) fn forget_silent(&mut self, since_ms: u64) -> Vec<u64> {
        let silent = self.others.iter().filter(|(_, other)| other.heard_ms < since_ms);
        let silent: Vec<u64> = silent.map(|(node, _)| *node).collect();
        silent.iter().for_each(|node| self.forget(*node));
        silent
    }

    /// Changes in each channel since the last call.
    pub(super) fn take_diffs(&mut self) -> Vec<(ChannelId, PresenceChanges)> {
        let mut diffs = Vec::new();
        for channel in std::mem::take(&mut self.changed) {
            let Some(shown) = self.channels.get_mut(&channel) else { continue };
            let mut diff = PresenceChanges::default();
            for (reference, now) in std::mem::take(&mut shown.changed) {
                match (now, shown.told.contains_key(&reference)) {
                    (Some(entry), false) => {
                        diff.joins.push(entry.clone());
                        shown.told.insert(reference, entry);
                    }
                    (None, true) => diff.leaves.extend(shown.told.remove(&reference)),
                    // The entry was added and removed within one batch.
                    _ => {}
                }
            }
            if shown.told.is_empty() {
                self.channels.remove(&channel);
            } else {
                shown.state = None;
            }
            if diff != PresenceChanges::default() {
                diff.joins.sort_by(|a, b| a.reference.cmp(&b.reference));
                diff.leaves.sort_by(|a, b| a.reference.cmp(&b.reference));
                diffs.push((channel, diff));
            }
        }
        diffs
    }

    /// The payload of `presence_state`, consistent with the diffs sent so far.
    pub(super) fn state(&mut self, channel: &ChannelId) -> Bytes {
        let Some(shown) = self.channels.get_mut(channel) else { return Bytes::from_static(b"{}") };
        let PresenceView { told, state, .. } = shown;
        let render = || {
            let mut out = String::new();
            write(told.values(), &mut out);
            out.into()
        };
        state.get_or_insert_with(render).clone()
    }

    /// The number of presence entries in each channel.
    pub(super) fn counts(&self) -> impl Iterator<Item = (&ChannelId, usize)> {
        self.channels.iter().map(|(channel, shown)| (channel, shown.told.len()))
    }

    /// The numbers of local and remote presence entries.
    pub(super) fn totals(&self) -> (usize, usize) {
        (self.own.len(), self.others.values().map(|other| other.copy.len()).sum())
    }

    fn touch_peer(&mut self, node: u64, now_ms: u64) -> &mut PresencePeer {
        let other = self
            .others
            .entry(node)
            .or_insert_with(|| PresencePeer { copy: RosterReplica::default(), heard_ms: now_ms });
        other.heard_ms = now_ms;
        other
    }

    fn record_change(&mut self, (reference, now): EntryChange) {
        let channel = match &now {
            Some(entry) => {
                self.places.insert(reference.clone(), entry.channel.clone());
                entry.channel.clone()
            }
            None => match self.places.remove(&reference) {
                Some(channel) => channel,
                None => return,
            },
        };
        self.channels.entry(channel.clone()).or_default().changed.insert(reference, now);
        self.changed.insert(channel);
    }
}
