//! Starts a node whose data is below the lowest supported feature level. Such a node never serves
//! at that level: it waits until the leader has raised it, and refuses to run beside members whose
//! binaries are too old for that. Until then, its directory stays usable by its previous binary.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::sleep;

use super::StartingNode;
use crate::base::start_error::StartError;
use crate::members::survey::name_nodes;
use crate::network::NodeIdentity;
use crate::network::peers::Peers;
use crate::node::RaftNode;

const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Where a starting node's data stands relative to the lowest supported feature level.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DataLevel {
    /// It has reached that level, or there is no data.
    Supported,
    /// The log has reached that level, but the state has not. The previous binary cannot return.
    Raising,
    /// It is below that level.
    Older,
}

impl StartingNode {
    /// Determines the level of this node's data.
    ///
    /// # Errors
    /// If that data, or the lack of any, would put the node into a cluster of older binaries.
    pub(super) async fn check_data_level(&self) -> Result<DataLevel, StartError> {
        let level_min = self.identity.feature_level_min();
        let meta = self.storage.engine.meta();
        if meta.level_in_force() >= level_min {
            return Ok(DataLevel::Supported);
        }
        let has_state = meta.revision > 0;
        let logged_level = self.storage.find_logged_level()?;
        if logged_level.is_some_and(|level| level >= level_min) {
            return Ok(if has_state { DataLevel::Raising } else { DataLevel::Supported });
        }
        let addresses = self.list_contacts(self.storage.find_newest_membership()?.as_ref());
        check_members(&self.peers, &self.identity, addresses).await?;
        Ok(if has_state || logged_level.is_some() {
            DataLevel::Older
        } else {
            DataLevel::Supported
        })
    }
}

/// Waits until the state of a node that has started at `level` has the lowest supported level.
pub(super) async fn wait_for_supported_level(
    node: &RaftNode,
    level: DataLevel,
) -> Result<(), StartError> {
    let identity = &node.network.identity;
    let is_too_low = || node.storage.engine.meta().level_in_force() < identity.feature_level_min();
    while level != DataLevel::Supported && is_too_low() {
        if level == DataLevel::Older {
            node.options.starting.set_step(
                "this node has the data of a version before 0.4.0, and is waiting for the leader \
                 to upgrade it; that needs this version on a majority of the voters, including \
                 the leader",
            );
            let members = node.network.peers.others().into_values();
            let addresses = members.map(|member| member.peer_addr).collect();
            check_members(&node.network.peers, identity, addresses).await?;
        }
        sleep(RETRY_DELAY).await;
    }
    Ok(())
}

/// Fails if a member runs an older binary. Once the cluster has reached the supported level, that
/// member is the one that is rejected.
async fn check_members(
    peers: &Peers,
    identity: &NodeIdentity,
    addresses: BTreeSet<String>,
) -> Result<(), StartError> {
    let level_min = identity.feature_level_min();
    let responses = join_all(addresses.iter().map(|addr| peers.probe_address(addr))).await;
    let members = responses.iter().flatten();
    let members = members.filter(|status| identity.check_cluster(&status.cluster_id).is_ok());
    if members.clone().any(|status| status.cluster_feature_level >= level_min) {
        return Ok(());
    }
    let older = members.filter(|status| status.feature_level < level_min);
    let older: BTreeSet<u64> = older.map(|status| status.node_id).collect();
    if older.is_empty() { Ok(()) } else { Err(StartError::OlderMembers(name_nodes(older))) }
}
