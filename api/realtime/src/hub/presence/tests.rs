//! Runs random operations over a lossy network and compares the result with the union of the
//! entries that each node owns.

use std::collections::BTreeSet;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use super::*;

const NODES: usize = 3;
/// Small enough that most updates take several parts.
const BYTES_MAX: usize = 400;
/// Small enough to force full syncs.
const REMEMBERED: usize = 4;

fn id(topic: u32) -> ChannelId {
    ChannelId { topic: format!("room {topic}"), private: topic == 0 }
}

fn fresh(incarnation: u64) -> PresenceTracker {
    PresenceTracker {
        own: Roster::new(incarnation, REMEMBERED),
        ..PresenceTracker::new(incarnation)
    }
}

/// State of phoenix.js after a state and diffs: references by key.
type PhoenixClient = BTreeMap<String, BTreeSet<String>>;

fn fold(client: &mut PhoenixClient, payload: &Value, joins: bool) {
    for (key, presence) in payload.as_object().unwrap() {
        for meta in presence["metas"].as_array().unwrap() {
            let reference = meta["phx_ref"].as_str().unwrap().to_owned();
            let known = client.entry(key.clone()).or_default();
            let changed = if joins { known.insert(reference) } else { known.remove(&reference) };
            assert!(changed, "a diff repeats itself: {payload}");
        }
        if client[key].is_empty() {
            client.remove(key);
        }
    }
}

fn read(payload: &Bytes) -> Value {
    serde_json::from_slice(payload).unwrap()
}

struct PresenceCluster {
    nodes: Vec<PresenceTracker>,
    /// One client per node, subscribed to a channel from the start.
    clients: Vec<PhoenixClient>,
    /// References of each node's own entries.
    own: Vec<Vec<String>>,
    rng: SmallRng,
    count: u64,
}

impl PresenceCluster {
    fn new(seed: u64) -> Self {
        Self {
            nodes: (0..NODES as u64).map(|node| fresh(100 + node)).collect(),
            clients: vec![PhoenixClient::default(); NODES],
            own: vec![Vec::new(); NODES],
            rng: SmallRng::seed_from_u64(seed),
            count: 0,
        }
    }

    fn track(&mut self, at: usize) {
        self.count += 1;
        let reference = format!("{:08}", self.count);
        let (topic, key) =
            (self.rng.random_range(0..2), format!("user {}", self.rng.random_range(0..4)));
        let meta = json!({ "n": self.count, "phx_ref": "not this" }).as_object().unwrap().clone();
        self.nodes[at].track(PresenceEntry::new(reference.clone(), id(topic), &key, meta));
        self.own[at].push(reference);
    }

    fn untrack(&mut self, at: usize) {
        if !self.own[at].is_empty() {
            let chosen = self.rng.random_range(0..self.own[at].len());
            let reference = self.own[at].swap_remove(chosen);
            self.nodes[at].untrack(&reference);
        }
    }

    /// Sends the pending updates of `from`. `arrives` decides which are delivered.
    fn send(&mut self, from: usize, mut arrives: impl FnMut(&mut SmallRng) -> bool) {
        while let Some(update) = self.nodes[from].take_unsent(BYTES_MAX) {
            for to in (0..NODES).filter(|to| *to != from) {
                if arrives(&mut self.rng) {
                    self.nodes[to].apply_update(from as u64, update.clone(), 0);
                }
            }
        }
    }

    /// Delivers a heartbeat from `from` to `to`, which repairs its replica in at most `parts`
    /// requests.
    fn beat(&mut self, from: usize, to: usize, parts: usize) {
        let place = self.nodes[from].sent();
        if !self.nodes[to].note_beat(from as u64, place, 0) {
            return;
        }
        for _ in 0..parts {
            let asked = self.nodes[to].asks_from(from as u64);
            let update = self.nodes[from].since(asked, BYTES_MAX);
            let more = update.more;
            assert!(
                !self.nodes[to].apply_update(from as u64, update, 0),
                "an answer continues what was asked for"
            );
            if !more {
                break;
            }
        }
    }

    fn tell(&mut self, at: usize) {
        for (channel, diff) in self.nodes[at].take_diffs() {
            if channel == id(1) {
                let diff = read(&diff.render());
                fold(&mut self.clients[at], &diff["joins"], true);
                fold(&mut self.clients[at], &diff["leaves"], false);
            }
        }
        // A new member starts with the same state.
        let mut joined = PhoenixClient::default();
        fold(&mut joined, &read(&self.nodes[at].state(&id(1))), true);
        assert_eq!(joined, self.clients[at]);
    }

    fn step(&mut self) {
        let at = self.rng.random_range(0..NODES);
        let other = (at + self.rng.random_range(1..NODES)) % NODES;
        match self.rng.random_range(0..100) {
            0..35 => self.track(at),
            35..60 => self.untrack(at),
            60..75 => self.send(at, |rng| rng.random_bool(0.7)),
            75..85 => self.beat(at, other, 2),
            85..95 => self.tell(at),
            95..98 => self.nodes[at].forget(other as u64),
            _ => {
                // Simulate a crash: the members are lost, and the new process starts empty.
                self.own[at].clear();
                self.clients[at].clear();
                self.count += 1;
                self.nodes[at] = fresh(1_000 + self.count);
            }
        }
    }

    fn heal(&mut self) {
        for from in 0..NODES {
            self.send(from, |_| true);
            for to in (0..NODES).filter(|to| *to != from) {
                self.beat(from, to, usize::MAX);
            }
        }
        (0..NODES).for_each(|at| self.tell(at));
    }
}

#[test]
fn presence_converges_on_all_nodes() {
    for seed in 0..400 {
        let mut world = PresenceCluster::new(seed);
        for _ in 0..4 {
            (0..80).for_each(|_| world.step());
            world.heal();
            let expected: BTreeSet<&String> = world.own.iter().flatten().collect();
            for node in &mut world.nodes {
                let shown = node
                    .channels
                    .values()
                    .flat_map(|shown| shown.told.keys())
                    .collect::<BTreeSet<_>>();
                assert_eq!(shown, expected, "seed {seed}");
                assert!(
                    node.channels.values().all(|shown| shown.changed.is_empty()),
                    "seed {seed}"
                );
            }
            let states: Vec<Bytes> =
                world.nodes.iter_mut().map(|node| node.state(&id(1))).collect();
            assert!(states.iter().all(|state| *state == states[0]), "seed {seed}");
        }
    }
}

#[test]
fn presence_payloads_are_those_of_phoenix() {
    let mut presence = PresenceTracker::new(1);
    let entry = |reference: &str, key: &str, meta: Value| {
        PresenceEntry::new(reference.into(), id(1), key, meta.as_object().unwrap().clone())
    };
    presence.track(entry("a", "ann \"1\"", json!({ "at": { "x": 1 } })));
    presence.track(entry("b", "ann \"1\"", json!({})));
    let diffs = presence.take_diffs();
    let ann = json!({ "ann \"1\"": { "metas": [{ "phx_ref": "a", "at": { "x": 1 } }, { "phx_ref": "b" }] } });
    assert_eq!(read(&diffs[0].1.render()), json!({ "joins": ann, "leaves": {} }));
    assert_eq!(read(&presence.state(&id(1))), ann);
    // Replacing an entry produces one diff with both the leave and the join.
    presence.untrack("b");
    presence.track(entry("c", "bob", json!({ "n": 2 })));
    presence.track(entry("d", "eve", json!({})));
    presence.untrack("d");
    let diffs = presence.take_diffs();
    let expected = json!({
        "joins": { "bob": { "metas": [{ "phx_ref": "c", "n": 2 }] } },
        "leaves": { "ann \"1\"": { "metas": [{ "phx_ref": "b" }] } },
    });
    assert_eq!(read(&diffs[0].1.render()), expected);
    assert_eq!(read(&presence.state(&id(0))), json!({}));
}

#[test]
fn presence_removes_members_of_silent_nodes() {
    let (mut here, mut there) = (PresenceTracker::new(1), PresenceTracker::new(2));
    there.track(PresenceEntry::new("a".into(), id(1), "ann", Map::new()));
    assert!(!here.apply_update(2, there.take_unsent(BYTES_MAX).unwrap(), 1_000));
    here.take_diffs();
    assert_eq!(here.totals(), (0, 1));
    assert!(here.forget_silent(1_000).is_empty());
    assert_eq!(here.forget_silent(1_001), [2]);
    assert_eq!(here.take_diffs()[0].1.leaves.len(), 1);
    assert!(here.note_beat(2, there.sent(), 2_000), "it is back, and all of it is missing");
}
