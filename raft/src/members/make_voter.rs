//! Marks a read replica as a future voter.

use std::sync::Arc;

use super::record::{DesiredRole, MemberRecord, MemberRecords};
use super::remove::{MembershipError, READ_TIMEOUT};
use crate::node::RaftNode;
use crate::read::fresh_view::ReadConsistency;

impl RaftNode {
    /// Records that member `id` is to vote. The leader adds it to the voters once it has caught up.
    pub(crate) async fn mark_as_voter(self: &Arc<Self>, id: u64) -> Result<(), MembershipError> {
        // Repeat if the write to `_nodes` conflicts with another one.
        loop {
            self.read(ReadConsistency::Linearizable, READ_TIMEOUT).await?;
            let (revision, mut records) = self.storage.records().await?;
            if !self.network.peers.is_member(id) {
                return Err(MembershipError::UnknownNode(id));
            }
            // Only the cluster's initial members can lack a record, and they are voters already.
            let Some(record) = records.remove(&id) else { return Ok(()) };
            match record.wanted {
                DesiredRole::Voter => return Ok(()),
                DesiredRole::Removed => {
                    return Err(MembershipError::Refused(format!("node {id} is being removed")));
                }
                DesiredRole::Learner => {}
            }
            if id != self.options.node_id && !self.network.peers.is_running(id).await {
                return Err(MembershipError::Refused(format!(
                    "node {id} is not responding: start it before you make it a voter"
                )));
            }
            let voter = MemberRecord { wanted: DesiredRole::Voter, ..record };
            let changed = MemberRecords::from([(id, voter)]);
            if self.consensus.write_records(revision, None, &changed).await? {
                return Ok(());
            }
        }
    }
}
