//! `Handle` methods for the maintenance of any member.

use std::time::Duration;

use aerodb_proto as proto;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::Handle;
use crate::base::error::Error;
use crate::members::promotion::PromoteError;
use crate::members::{PauseError, reports};
use crate::network::Lane;
use crate::node::maintenance::MaintenanceKind;

/// How long a node may take to acknowledge a maintenance request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a leadership transfer may take before the node continues without it.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(5);

impl Handle {
    /// Waits until maintenance of this node is requested. Only one task may wait.
    pub async fn wait_for_maintenance(&self) -> MaintenanceKind {
        self.node.upkeep.plans.wait_for_request().await
    }

    /// Requests maintenance of a member.
    ///
    /// # Errors
    /// If there is no such member, or it does not respond.
    pub async fn request_maintenance(
        &self,
        id: u64,
        planned: MaintenanceKind,
    ) -> Result<(), PromoteError> {
        let node = &self.node;
        if id == self.node_id() {
            node.upkeep.plans.request(planned);
            return Ok(());
        }
        let Some(mut client) = node.network.peers.client(id, Lane::Control) else {
            return Err(PromoteError::UnknownNode(id));
        };
        if !node.network.peers.is_running(id).await {
            let why =
                format!("node {id} is not responding: check that it is running and reachable");
            return Err(Error::DeadlineExceeded(why).into());
        }
        let request = proto::PlanRequest {
            target: Some(node.network.peers.target(id)),
            restart: planned == MaintenanceKind::Restart,
            leave: planned == MaintenanceKind::Leave,
            pause: planned == MaintenanceKind::Pause,
            resume: planned == MaintenanceKind::Resume,
        };
        match timeout(REQUEST_TIMEOUT, client.plan(request)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(Error::OutcomeUnknown.into()),
        }
    }

    /// Asks a member to reject application requests until it is resumed.
    ///
    /// # Errors
    /// If too few other voters would be serving, or the member does not respond.
    pub async fn pause_node(&self, id: u64) -> Result<(), PauseError> {
        // Another member may have just been paused.
        reports::poll_all_statuses(&self.node).await;
        self.node.check_pause(id)?;
        let was_paused = self.node.serves(id) == Some(false);
        self.request_maintenance(id, MaintenanceKind::Pause).await?;
        if was_paused {
            return Ok(());
        }
        // Of two concurrent pauses, at least one now sees the other and is rolled back.
        reports::poll_all_statuses(&self.node).await;
        if let Err(refused) = self.node.check_others_serve(id) {
            let resumed = self.request_maintenance(id, MaintenanceKind::Resume).await;
            resumed.map_err(|_| PauseError::Failed(Error::OutcomeUnknown))?;
            return Err(refused);
        }
        Ok(())
    }

    /// Asks a member to accept application requests again.
    ///
    /// # Errors
    /// If there is no such member, or it does not respond.
    pub async fn resume_node(&self, id: u64) -> Result<(), PauseError> {
        reports::refresh_statuses(&self.node).await;
        self.node.check_can_pause(id)?;
        Ok(self.request_maintenance(id, MaintenanceKind::Resume).await?)
    }

    /// Sets whether this node is paused. A paused node is not ready, and leads only while no other
    /// node can.
    pub fn set_paused(&self, paused: bool) {
        self.node.upkeep.plans.set_paused(paused);
    }

    /// Sets whether client requests are accepted or in flight. A node finishes them before it is
    /// removed.
    pub fn set_serving(&self, serving: bool) {
        self.node.upkeep.plans.set_serving(serving);
    }

    /// Returns a token that is cancelled when replication stops, after the last client request has
    /// finished. Services that requests depend on must run until then.
    pub fn watch_stop(&self) -> CancellationToken {
        self.node.upkeep.stop.child_token()
    }

    /// Marks the node as not ready and stops it from standing for election. It keeps serving.
    pub fn begin_leaving(&self) {
        self.node.upkeep.plans.begin_leaving();
        self.node.consensus.raft.runtime_config().elect(false);
    }

    /// Transfers leadership if this node is the leader and there is another voter.
    pub async fn hand_over(&self) {
        let node = &self.node;
        if node.consensus.is_leader() && node.network.peers.voters().len() > 1 {
            match timeout(HAND_OVER_TIMEOUT, node.hand_over()).await {
                Ok(Ok(true)) => tracing::info!("transferred leadership to another node"),
                Ok(Ok(false) | Err(_)) | Err(_) => {
                    tracing::warn!("cannot transfer leadership to any other node")
                }
            }
        }
    }
}
