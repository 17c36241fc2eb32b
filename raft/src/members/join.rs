//! The leader's side of a join: assigns the node an ID.

use std::sync::Arc;
use std::time::Duration;

use aerodb_proto as proto;
use tonic::Status;

use super::record::{DesiredRole, MemberRecord, MemberRecords};
use crate::base::error::Error;
use crate::network::GROUP;
use crate::node::{NodeNetwork, RaftNode};
use crate::read::fresh_view::ReadConsistency;

/// The timeout of the linearizable read of `_nodes`.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(5);

impl RaftNode {
    /// Assigns the joining node an ID. The same data directory always gets the same ID.
    ///
    /// # Errors
    /// If the same request may succeed later. A permanent rejection is returned as a response.
    pub(crate) async fn join_as_leader(
        self: &Arc<Self>,
        request: &proto::JoinRequest,
    ) -> Result<proto::JoinResponse, Status> {
        let _guard = self.consensus.joining.lock().await;
        let refused = |refused: String| {
            Ok(proto::JoinResponse { group: GROUP, refused, ..Default::default() })
        };
        let level = request.feature_level;
        let in_force = self.storage.engine.meta().level_in_force().max(proto::FEATURE_LEVEL_MIN);
        if level < in_force {
            return refused(format!(
                "the joining node runs an older version that supports feature level {level}, but \
                 the cluster is at level {in_force}: upgrade it to the version of the other \
                 nodes"
            ));
        }
        if let Some(other) = self.network.node_at(&request.peer_addr, request.incarnation).await? {
            return refused(format!(
                "the advertised address {} is already used by node {other}: set a unique address \
                 with --advertise-peer",
                request.peer_addr
            ));
        }
        // The incarnation is a random ID of the node's data directory. It identifies a retry.
        let incarnation = format!("{:016x}", request.incarnation);
        // Repeat if the write to `_nodes` conflicts with another one.
        loop {
            self.read(ReadConsistency::Linearizable, READ_TIMEOUT).await.map_err(unavailable)?;
            let ((revision, records), members) =
                (self.storage.records().await.map_err(unavailable)?, self.network.peers.all());
            let known = records.iter().find(|(_, record)| record.incarnation == incarnation);
            if let Some((&node_id, record)) = known {
                if record.wanted == DesiredRole::Removed {
                    return refused(format!(
                        "the joining node was removed from the cluster as node {node_id}: to \
                         rejoin, start it with an empty data directory"
                    ));
                }
                if record.peer_addr != request.peer_addr {
                    return refused(format!(
                        "the node began to join at {}: start it at that address, or with an empty \
                         data directory",
                        record.peer_addr
                    ));
                }
                return Ok(self.network.build_join_response(node_id));
            }
            if let Err(why) =
                self.network.names.check_new(&request.certificate, &request.join_token)
            {
                return refused(why);
            }
            if request.replaces != 0 && !members.contains_key(&request.replaces) {
                return refused(format!(
                    "cannot replace node {}: the cluster has no such node; run `aerodb cluster \
                     status` to list the members",
                    request.replaces
                ));
            }
            // The joining node implicitly replaces a member with the same address or certificate
            // name. A member at the same address must be gone, but one with the same name may still
            // be running elsewhere.
            let same_certificate = records.iter().find(|(id, record)| {
                !request.certificate.is_empty()
                    && record.certificate == request.certificate
                    && members.contains_key(id)
            });
            let same_certificate = same_certificate.map(|(id, _)| *id);
            let same_address = members
                .iter()
                .find(|(_, peer)| peer.peer_addr == request.peer_addr)
                .map(|(id, _)| *id);
            let is_up = |id: &u64| {
                *id == self.options.node_id || self.upkeep.reachable_members().contains(id)
            };
            if let Some(other) =
                same_certificate.filter(|id| same_address != Some(*id) && is_up(id))
            {
                return refused(format!(
                    "node {other} is up and has a certificate for the same name, {}: issue a \
                     separate certificate for the joining node",
                    request.certificate
                ));
            }
            let record = MemberRecord {
                wanted: if request.learner { DesiredRole::Learner } else { DesiredRole::Voter },
                http_addr: request.http_addr.clone(),
                peer_addr: request.peer_addr.clone(),
                incarnation: incarnation.clone(),
                generation: 0,
                certificate: request.certificate.clone(),
                replaces: Some(request.replaces)
                    .filter(|id| *id != 0)
                    .or(same_certificate)
                    .or(same_address),
            };
            // Mark earlier joins from this address as removed if they never completed.
            let abandoned = records.iter().filter(|(id, other)| {
                other.peer_addr == request.peer_addr
                    && other.wanted != DesiredRole::Removed
                    && !members.contains_key(id)
            });
            let abandoned: MemberRecords = abandoned
                .map(|(id, other)| {
                    (*id, MemberRecord { wanted: DesiredRole::Removed, ..other.clone() })
                })
                .collect();
            let highest_id = records.keys().chain(members.keys()).max().copied().unwrap_or(0);
            if self
                .consensus
                .write_records(revision, Some((highest_id + 1, &record)), &abandoned)
                .await
                .map_err(unavailable)?
            {
                tracing::info!(
                    node = highest_id + 1,
                    addr = request.peer_addr,
                    "a node is joining the cluster"
                );
                return Ok(self.network.build_join_response(highest_id + 1));
            }
        }
    }
}

impl NodeNetwork {
    /// The response to a successful join.
    fn build_join_response(&self, node_id: u64) -> proto::JoinResponse {
        let cluster_id = self.identity.cluster_id().to_string();
        proto::JoinResponse { group: GROUP, refused: String::new(), node_id, cluster_id }
    }

    /// The ID of the node at the joining node's advertised address, if it is a different node.
    ///
    /// # Errors
    /// If nothing responds there. The fault may lie with the network rather than the address.
    pub(super) async fn node_at(
        &self,
        addr: &str,
        incarnation: u64,
    ) -> Result<Option<u64>, Status> {
        let Some(found) = self.peers.probe_address(addr).await else {
            return Err(Status::unavailable(format!(
                "node {} cannot reach the joining node at {addr}: if this persists, set \
                 --advertise-peer to an address that the other nodes can reach, and open that \
                 port",
                self.identity.node_id()
            )));
        };
        Ok((found.incarnation != incarnation).then_some(found.node_id))
    }
}

pub(super) fn unavailable(error: Error) -> Status {
    Status::unavailable(error.to_string())
}
