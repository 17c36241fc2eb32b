//! Planned work on any node, by its handle.

use std::time::Duration;

use aerodb_proto as proto;
use tokio::time::timeout;

use super::Handle;
use crate::error::Error;
use crate::maintenance::MaintenanceKind;
use crate::members::promotion::PromoteError;
use crate::members::{PauseError, reports};
use crate::network::Lane;

/// How long a node that is asked may take to say that it has understood.
const ASK_PATIENCE: Duration = Duration::from_secs(5);
/// How long it may take to hand the leadership over, before the node goes on without.
const HAND_OVER_PATIENCE: Duration = Duration::from_secs(5);

impl Handle {
    /// Waits until maintenance of this node is requested. Only one task may wait.
    pub async fn wait_for_maintenance(&self) -> MaintenanceKind {
        self.node.upkeep.plans.planned().await
    }

    /// Asks a member for planned work.
    ///
    /// # Errors
    /// When there is no such member, or it does not answer.
    pub async fn request_maintenance(
        &self,
        id: u64,
        planned: MaintenanceKind,
    ) -> Result<(), PromoteError> {
        let node = &self.node;
        if id == self.node_id() {
            node.upkeep.plans.note(planned);
            return Ok(());
        }
        let Some(mut client) = node.network.peers.client(id, Lane::Control) else {
            return Err(PromoteError::UnknownNode(id));
        };
        let request = proto::PlanRequest {
            target: Some(node.network.peers.target(id)),
            restart: planned == MaintenanceKind::Restart,
            leave: planned == MaintenanceKind::Leave,
            pause: planned == MaintenanceKind::Pause,
            resume: planned == MaintenanceKind::Resume,
        };
        match timeout(ASK_PATIENCE, client.plan(request)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(Error::DeadlineExceeded(format!(
                "node {id} is not responding: check that it is running and reachable"
            ))
            .into()),
        }
    }

    /// Asks a member to refuse requests of apps until it is resumed.
    ///
    /// # Errors
    /// When the others could not serve alone, or the member does not answer.
    pub async fn pause_node(&self, id: u64) -> Result<(), PauseError> {
        // Another one may have been paused just now.
        reports::ask_anew(&self.node).await;
        self.node.check_pause(id)?;
        let was_paused = self.node.serves(id) == Some(false);
        self.request_maintenance(id, MaintenanceKind::Pause).await?;
        if was_paused {
            return Ok(());
        }
        // Of two pauses in the same moment at least one sees the other by now, and is taken back.
        reports::ask_anew(&self.node).await;
        if let Err(refused) = self.node.check_others_serve(id) {
            self.request_maintenance(id, MaintenanceKind::Resume).await?;
            return Err(refused);
        }
        Ok(())
    }

    /// Asks a member to take requests of apps again.
    ///
    /// # Errors
    /// When there is no such member, or it does not answer.
    pub async fn resume_node(&self, id: u64) -> Result<(), PauseError> {
        reports::refresh_statuses(&self.node).await;
        self.node.check_can_pause(id)?;
        Ok(self.request_maintenance(id, MaintenanceKind::Resume).await?)
    }

    /// Says whether this node is paused. While it is, it is not ready, and leads only as long as no
    /// other node can.
    pub fn set_paused(&self, paused: bool) {
        self.node.upkeep.plans.set_paused(paused);
    }

    /// Says whether requests of clients are taken or under way. A node that is removed finishes
    /// them first.
    pub fn set_serving(&self, serving: bool) {
        self.node.upkeep.plans.set_serving(serving);
    }

    /// From now on the node is not ready, and does not stand for election. It goes on serving.
    pub fn begin_leaving(&self) {
        self.node.upkeep.plans.begin_leaving();
        self.node.consensus.raft.runtime_config().elect(false);
    }

    /// Has another node lead, if this one does and there is one.
    pub async fn hand_over(&self) {
        let node = &self.node;
        if node.consensus.is_leader() && node.network.peers.voters().len() > 1 {
            match timeout(HAND_OVER_PATIENCE, node.hand_over()).await {
                Ok(Ok(true)) => tracing::info!("transferred leadership to another node"),
                Ok(Ok(false) | Err(_)) | Err(_) => {
                    tracing::warn!("cannot transfer leadership to any other node")
                }
            }
        }
    }
}
