//! Plans the next step from Raft's current membership toward the desired one in `_nodes`. This is a
//! pure function; `reconcile.rs` gathers its input and executes the step.

use std::collections::BTreeSet;
use std::fmt;

use super::record::{DesiredRole, MemberRecords};
use crate::base::types::Membership;

/// The leader's knowledge of the cluster.
pub(super) struct MembershipState<'a> {
    /// The leader itself.
    pub(super) leader: u64,
    pub(super) membership: &'a Membership,
    pub(super) records: &'a MemberRecords,
    /// Nodes that respond, including the leader and nodes that are not members yet.
    pub(super) up: BTreeSet<u64>,
    /// Learners that have caught up and are reachable from all running voters.
    pub(super) ready_learners: BTreeSet<u64>,
}

/// A single change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum MembershipStep {
    /// Completes a voter change, by leaving joint consensus.
    FinishJointConsensus,
    /// Starts replicating the log to a node.
    AddLearner(u64),
    /// Marks the second node for removal, now that the first can replace it.
    Replace(u64, u64),
    /// Begins a voter change. Previous voters that are not in the set will leave the cluster.
    SetVoters(BTreeSet<u64>),
    /// Removes a non-voting member.
    RemoveLearner(u64),
    /// Transfers leadership, because the leader itself is to be removed.
    TransferLeadership,
}

/// The step's description in logs.
impl fmt::Display for MembershipStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::FinishJointConsensus => f.write_str("finish the change of voters"),
            Self::AddLearner(id) => write!(f, "add node {id}"),
            Self::Replace(id, replaced) => write!(f, "replace node {replaced} with node {id}"),
            Self::SetVoters(voters) => {
                let voters: Vec<String> = voters.iter().map(u64::to_string).collect();
                write!(f, "set the voters to {}", voters.join(", "))
            }
            Self::RemoveLearner(id) => write!(f, "remove node {id}"),
            Self::TransferLeadership => f.write_str("transfer leadership"),
        }
    }
}

impl MembershipStep {
    /// The nodes that this step removes from the cluster.
    pub(super) fn departing_nodes(&self, current: &Membership) -> Vec<u64> {
        match self {
            Self::SetVoters(voters) => {
                current.voter_ids().filter(|id| !voters.contains(id)).collect()
            }
            Self::RemoveLearner(id) => vec![*id],
            Self::FinishJointConsensus
            | Self::AddLearner(_)
            | Self::Replace(..)
            | Self::TransferLeadership => Vec::new(),
        }
    }
}

/// Whether more than half of `voters` are up.
pub(super) fn has_majority(voters: &BTreeSet<u64>, up: &BTreeSet<u64>) -> bool {
    voters.intersection(up).count() > voters.len() / 2
}

/// The next change, or `None` if none is needed or currently possible. Steps are considered in the
/// order of [`MembershipStep`]'s variants, so nodes are added before others are removed.
pub(super) fn next(current: &MembershipState<'_>) -> Option<MembershipStep> {
    let [voters] = current.membership.get_joint_config().as_slice() else {
        return Some(MembershipStep::FinishJointConsensus);
    };
    let members: BTreeSet<u64> = current.membership.nodes().map(|(id, _)| *id).collect();
    let records = || current.records.iter().map(|(id, record)| (*id, record));
    let wanted = |id: u64, wanted: DesiredRole| {
        current.records.get(&id).is_some_and(|record| record.wanted == wanted)
    };
    // A member that moves leaves at its former address, and is then added at the new one.
    let is_moving = |id: u64| match (current.records.get(&id), current.membership.get_node(&id)) {
        (Some(record), Some(listed)) => record.generation > listed.generation,
        _ => false,
    };
    let must_leave = |id: u64| wanted(id, DesiredRole::Removed) || is_moving(id);

    let missing = records().find(|(id, record)| {
        // Add a moved node even if it is down, so that it never disappears from the topology.
        let is_due = current.up.contains(id) || record.generation > 0;
        record.wanted != DesiredRole::Removed && !members.contains(id) && is_due
    });
    if let Some((id, _)) = missing {
        return Some(MembershipStep::AddLearner(id));
    }
    let replacing = records().find_map(|(id, record)| {
        let replaced = record.replaces.filter(|_| {
            record.wanted != DesiredRole::Removed && current.ready_learners.contains(&id)
        })?;
        Some(MembershipStep::Replace(id, replaced))
    });
    if replacing.is_some() {
        return replacing;
    }
    let joins = current
        .ready_learners
        .iter()
        .copied()
        .find(|id| wanted(*id, DesiredRole::Voter) && !voters.contains(id) && !is_moving(*id));
    let leaves = voters.iter().copied().find(|id| must_leave(*id) && *id != current.leader);
    // Prefer swapping one voter for another; otherwise add or remove one.
    for (joins, leaves) in [(joins, leaves), (joins, None), (None, leaves)] {
        let mut target = voters.clone();
        target.extend(joins);
        target.retain(|id| Some(*id) != leaves);
        if target != *voters
            && has_majority(voters, &current.up)
            && has_majority(&target, &current.up)
        {
            return Some(MembershipStep::SetVoters(target));
        }
    }
    if let Some(&id) = members.iter().find(|id| !voters.contains(*id) && must_leave(**id)) {
        return Some(MembershipStep::RemoveLearner(id));
    }
    (must_leave(current.leader) && voters.len() > 1).then_some(MembershipStep::TransferLeadership)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::super::record::MemberRecord;
    use super::*;
    use crate::base::types::MemberAddresses;

    fn set(ids: &[u64]) -> BTreeSet<u64> {
        ids.iter().copied().collect()
    }

    /// The next step for these voters (several sets while they change) and learners, when these
    /// nodes are up and these are fit to vote. Records name a node, its desired role, and the
    /// node that it replaces. Node 1 leads.
    #[track_caller]
    fn check(
        voters: &[&[u64]],
        learners: &[u64],
        records: &[(u64, DesiredRole, u64)],
        up: &[u64],
        ready_learners: &[u64],
        expected: Option<MembershipStep>,
    ) {
        let ids = voters.iter().flat_map(|ids| ids.iter()).chain(learners);
        let nodes: BTreeMap<u64, MemberAddresses> =
            ids.map(|id| (*id, MemberAddresses::default())).collect();
        let membership =
            Membership::new(voters.iter().map(|ids| set(ids)).collect(), nodes).unwrap();
        let record = |&(id, wanted, replaces): &(u64, DesiredRole, u64)| {
            (
                id,
                MemberRecord {
                    wanted,
                    replaces: (replaces > 0).then_some(replaces),
                    ..MemberRecord::default()
                },
            )
        };
        let records = records.iter().map(record).collect();
        let current = MembershipState {
            leader: 1,
            membership: &membership,
            records: &records,
            up: set(up),
            ready_learners: set(ready_learners),
        };
        assert_eq!(next(&current), expected);
    }

    const THREE: &[&[u64]] = &[&[1, 2, 3]];
    const ALL: &[u64] = &[1, 2, 3, 4];

    #[test]
    fn membership_steps_are_logged_in_words() {
        assert_eq!(MembershipStep::Replace(4, 2).to_string(), "replace node 2 with node 4");
        assert_eq!(MembershipStep::SetVoters(set(&[1, 3])).to_string(), "set the voters to 1, 3");
    }

    #[test]
    fn membership_plan_adds_a_node() {
        check(THREE, &[], &[], ALL, &[], None);
        check(THREE, &[], &[(4, DesiredRole::Voter, 0)], &[1, 2, 3], &[], None);
        check(
            THREE,
            &[],
            &[(4, DesiredRole::Voter, 0)],
            ALL,
            &[],
            Some(MembershipStep::AddLearner(4)),
        );
        check(THREE, &[4], &[(4, DesiredRole::Voter, 0)], ALL, &[], None);
        check(
            THREE,
            &[4],
            &[(4, DesiredRole::Voter, 0)],
            ALL,
            &[4],
            Some(MembershipStep::SetVoters(set(ALL))),
        );
        check(THREE, &[4], &[(4, DesiredRole::Learner, 0)], ALL, &[4], None);
    }

    #[test]
    fn membership_plan_replaces_a_node() {
        check(THREE, &[4], &[(4, DesiredRole::Voter, 3)], ALL, &[], None);
        check(
            THREE,
            &[4],
            &[(4, DesiredRole::Voter, 3)],
            ALL,
            &[4],
            Some(MembershipStep::Replace(4, 3)),
        );
        let noted = &[(3, DesiredRole::Removed, 0), (4, DesiredRole::Voter, 0)];
        check(
            THREE,
            &[4],
            noted,
            &[1, 2, 4],
            &[4],
            Some(MembershipStep::SetVoters(set(&[1, 2, 4]))),
        );
    }

    #[test]
    fn membership_plan_removes_a_node() {
        check(
            THREE,
            &[],
            &[(3, DesiredRole::Removed, 0)],
            &[1, 2],
            &[],
            Some(MembershipStep::SetVoters(set(&[1, 2]))),
        );
        // Two would remain, and one of them is down.
        check(THREE, &[], &[(3, DesiredRole::Removed, 0)], &[1, 3], &[], None);
        check(
            THREE,
            &[4],
            &[(4, DesiredRole::Removed, 0)],
            &[1, 2, 3],
            &[],
            Some(MembershipStep::RemoveLearner(4)),
        );
        check(
            THREE,
            &[],
            &[(1, DesiredRole::Removed, 0)],
            ALL,
            &[],
            Some(MembershipStep::TransferLeadership),
        );
        check(&[&[1]], &[], &[(1, DesiredRole::Removed, 0)], &[1], &[], None);
        check(THREE, &[], &[(4, DesiredRole::Removed, 0)], ALL, &[], None);
    }

    #[test]
    fn membership_plan_settles_a_half_done_change_first() {
        check(
            &[&[1, 2, 3], &[1, 2]],
            &[],
            &[(3, DesiredRole::Removed, 0)],
            ALL,
            &[],
            Some(MembershipStep::FinishJointConsensus),
        );
    }
}
