//! The leader's side of a removal: checks that a member can be removed, and marks it for removal.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::plan::has_majority;
use super::record::{DesiredRole, MemberRecord, MemberRecords};
use super::reports;
use crate::base::error::Error;
use crate::node::RaftNode;
use crate::read::fresh_view::ReadConsistency;

/// The timeout of the linearizable read of `_nodes`.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a member's role was not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// There is no such member.
    #[error("node {0} is not a member of the cluster")]
    UnknownNode(u64),
    /// The change is not possible now. The message says what to do first.
    #[error("{0}")]
    Refused(String),
    /// The request could not be carried out.
    #[error(transparent)]
    Failed(#[from] Error),
}

fn format_ids(ids: impl IntoIterator<Item = u64>) -> String {
    let ids: Vec<String> = ids.into_iter().map(|id| id.to_string()).collect();
    match ids.as_slice() {
        [] => "none".to_owned(),
        [one] => format!("node {one}"),
        [first @ .., last] => format!("nodes {} and {last}", first.join(", ")),
    }
}

impl RaftNode {
    /// Marks a member for removal. The reconciler then changes the membership.
    pub(crate) async fn remove_as_leader(self: &Arc<Self>, id: u64) -> Result<(), MembershipError> {
        let _guard = self.consensus.joining.lock().await;
        loop {
            self.read(ReadConsistency::Linearizable, READ_TIMEOUT).await?;
            if self.mark_for_removal(id).await? {
                return Ok(());
            }
        }
    }

    /// Returns `Ok(false)` on a conflict with a concurrent write.
    async fn mark_for_removal(self: &Arc<Self>, id: u64) -> Result<bool, MembershipError> {
        let ((revision, records), members) =
            (self.storage.records().await?, self.network.peers.all());
        let known = records.get(&id).cloned();
        if known.as_ref().is_some_and(|record| record.wanted == DesiredRole::Removed) {
            return Ok(true);
        }
        let known = known
            .or_else(|| members.get(&id).map(|peer| MemberRecord::new(peer, DesiredRole::Voter)));
        let Some(record) = known else { return Err(MembershipError::UnknownNode(id)) };
        reports::refresh_statuses(self).await;
        if let Some(why) = self.find_removal_obstacle(id) {
            return Err(MembershipError::Refused(why));
        }
        let removed = MemberRecord { wanted: DesiredRole::Removed, replaces: None, ..record };
        Ok(self
            .consensus
            .write_records(revision, None, &MemberRecords::from([(id, removed)]))
            .await?)
    }

    /// Why `id` cannot be removed now, if so. The current and the remaining voters both need a
    /// reachable majority, and that of the remaining voters must have fetched all files.
    pub(super) fn find_removal_obstacle(&self, id: u64) -> Option<String> {
        let voters: BTreeSet<u64> = self.network.peers.voters().into_iter().collect();
        if !voters.contains(&id) {
            return None;
        }
        let mut up = self.upkeep.reachable_members();
        up.insert(self.options.node_id);
        let rest: BTreeSet<u64> = voters.iter().copied().filter(|voter| *voter != id).collect();
        if rest.is_empty() {
            return Some(format!(
                "node {id} is the last voter and cannot be removed: add another node first \
                 (`aerodb server --join`)"
            ));
        }
        if has_majority(&voters, &up) && has_majority(&rest, &up) {
            // Chunks missing on all nodes are lost and do not delay the removal.
            let fetches = |voter: &u64| {
                if *voter == self.options.node_id {
                    self.storage.files.lock().fetching
                } else {
                    self.upkeep
                        .member_report(*voter)
                        .is_some_and(|report| report.status.fetches_files)
                }
            };
            let fetching: BTreeSet<u64> = rest.iter().copied().filter(fetches).collect();
            let complete = up.difference(&fetching).copied().collect();
            let waits = || {
                format!(
                    "files that node {id} may hold are still being replicated to {}: retry when \
                     that has finished",
                    format_ids(fetching.clone())
                )
            };
            return (!has_majority(&rest, &complete)).then(waits);
        }
        if !has_majority(&voters, &up) {
            let down = format_ids(voters.difference(&up).copied());
            let voters = format_ids(voters);
            return Some(format!(
                "the membership cannot be changed because a majority of {voters} is not \
                 available: start {down} first"
            ));
        }
        let down = format_ids(rest.difference(&up).copied());
        Some(format!(
            "removing node {id} would leave {} without a quorum: start {down} first",
            format_ids(rest)
        ))
    }
}
