//! Voters and their hosts, according to the log: a host whose node is replaced gets another one.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_proto as proto;

use super::{InvariantChecker, SimLogId};

/// Sets of voters of which each needs a majority: two while the voters change.
pub(super) type JointVoterSets = Vec<BTreeSet<u64>>;

/// A node that has no id yet is told apart by its host.
const WITHOUT_ID: u64 = 1_000_000;

/// Added to the ID of a node's copy. The checker treats the copy as another node, so that an
/// acknowledgment from one process never counts for the other.
const COPY_OFFSET: u64 = 2_000_000;

/// The memberships in the logs.
pub(super) struct LoggedMemberships {
    /// Every membership that was written anywhere; the first one is that of the founders.
    all: Vec<(Option<SimLogId>, JointVoterSets)>,
    /// Nodes that live on another host than that of their number.
    nodes: BTreeMap<u64, u64>,
}

impl LoggedMemberships {
    pub(super) fn new(founders: u64) -> Self {
        Self { all: vec![(None, vec![(1..=founders).collect()])], nodes: BTreeMap::new() }
    }

    /// The place in the list of the membership that is in force at `at`, behind an entry where
    /// `before` was.
    pub(super) fn enter(
        &mut self,
        at: SimLogId,
        before: usize,
        membership: Option<&proto::Membership>,
    ) -> usize {
        let Some(membership) = membership else { return before };
        let identify = |id: &u64| {
            let has_moved = membership.nodes.get(id).is_some_and(|node| node.generation > 0);
            if has_moved { id + COPY_OFFSET } else { *id }
        };
        let voters =
            membership.configs.iter().map(|set| set.ids.iter().map(identify).collect()).collect();
        self.all.push((Some(at), voters));
        self.all.len() - 1
    }

    /// Whether `holders` are enough to commit an entry of the leader of `end.term`. It counts by
    /// the last membership in its log, which may lie behind `end`.
    pub(super) fn is_quorum(
        &self,
        end: SimLogId,
        in_force: usize,
        holders: &BTreeMap<u64, u64>,
    ) -> bool {
        let has = |id: &u64| holders.get(id) == Some(&end.term);
        let is_majority =
            |set: &BTreeSet<u64>| set.iter().filter(|id| has(id)).count() > set.len() / 2;
        let later = |at: &Option<SimLogId>| {
            at.is_some_and(|at| at.term == end.term && at.index > end.index)
        };
        let all =
            self.all.iter().enumerate().filter(|(place, (at, _))| *place == in_force || later(at));
        { all }.any(|(_, (_, voters))| voters.iter().all(is_majority))
    }
}

impl InvariantChecker {
    /// The node that lives on `host`.
    pub fn node_on(&self, host: u64) -> u64 {
        self.members.nodes.get(&host).copied().unwrap_or(host)
    }

    /// Where `node` lives, if it is not replaced.
    pub fn host_of(&self, node: u64) -> Option<u64> {
        let moved =
            self.members.nodes.iter().find(|(_, other)| **other == node).map(|(host, _)| *host);
        moved.or_else(|| (!self.members.nodes.contains_key(&node)).then_some(node))
    }

    /// The node on `host` is gone for good; one that is to join takes its place.
    pub fn replaced(&mut self, host: u64) {
        self.members.nodes.insert(host, WITHOUT_ID + host);
        self.coverage.replaced += 1;
    }

    /// `host` has a copy of the disk of `node`.
    pub fn note_copy(&mut self, host: u64, node: u64) {
        self.members.nodes.insert(host, node + COPY_OFFSET);
    }

    /// The host of the process that votes as `node`.
    pub(super) fn find_voting_host(&self, node: u64) -> Option<u64> {
        let copy = self.members.nodes.iter().find(|(_, other)| **other == node + COPY_OFFSET);
        match copy {
            Some((&host, _)) if self.has_joined(host) => Some(host),
            _ => self.host_of(node),
        }
    }

    /// The node on `host` has this id.
    pub(super) fn named(&mut self, host: u64, node: u64) {
        if node != 0 && node != self.node_on(host) % COPY_OFFSET {
            self.members.nodes.insert(host, node);
        }
    }

    /// Whether the node on `host` votes and its predecessor there no longer does, according to
    /// committed entries.
    pub fn has_joined(&self, host: u64) -> bool {
        let last = self
            .committed
            .last_key_value()
            .map(|(index, known)| SimLogId { index: *index, term: known.term });
        let voters = last
            .and_then(|last| self.entries.get(&last))
            .map(|entry| &self.members.all[entry.members].1);
        let is_settled = |set: &BTreeSet<u64>| {
            set.contains(&self.node_on(host))
                && set.iter().all(|node| self.host_of(*node).is_some())
        };
        voters.is_some_and(|voters| matches!(voters.as_slice(), [set] if is_settled(set)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_sets_of_voters_need_a_majority() {
        let mut members = LoggedMemberships::new(3);
        let set = |ids: &[u64]| proto::VoterSet { ids: ids.to_vec() };
        let joint = proto::Membership {
            configs: vec![set(&[1, 2, 3]), set(&[1, 2, 4])],
            ..Default::default()
        };
        let change = SimLogId { index: 7, term: 2 };
        let place = members.enter(change, 0, Some(&joint));
        assert_eq!((place, members.enter(SimLogId { index: 8, term: 2 }, place, None)), (1, 1));
        let check = |end: SimLogId, in_force: usize, ids: &[u64], expected: bool| {
            let holders = ids.iter().map(|id| (*id, end.term)).collect();
            assert_eq!(members.is_quorum(end, in_force, &holders), expected, "{end:?} {ids:?}");
        };
        check(change, 1, &[1, 4], false);
        check(change, 1, &[1, 3], false);
        check(change, 1, &[1, 3, 4], true);
        check(SimLogId { index: 6, term: 2 }, 0, &[1, 3], true);
        check(SimLogId { index: 6, term: 1 }, 0, &[2, 4], false);
    }
}
