//! A leader that has lost its majority falls silent, so that the others can elect one.
//!
//! A follower that hears a leader refuses its vote to others. So a leader that reaches a follower,
//! and no majority, keeps even a majority of nodes that reach each other without a leader. openraft
//! cannot step down by itself. Its `quorum_loss_probe_interval` would silence a leader as soon as
//! its lease has run out: a majority that answers one heartbeat later than the next is due, as on a
//! busy machine, would cost an election. Here the leader waits until the quorum counts as lost.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::node::RaftNode;

/// How often a leader looks whether it has a majority.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// How long it is silent, in multiples of `election_max`: a follower refuses its vote for one of
/// them, and another one stands for election within the second.
const SILENT_ELECTIONS: u32 = 4;
/// In between it sends heartbeats for as long as this many of them take, at least: the majority may
/// be back, and behind it still.
const PROBE_HEARTBEATS: u32 = 2;

/// Runs as long as the node does; works while it leads.
pub(super) async fn yield_without_majority(node: Arc<RaftNode>) {
    let mut leadership = node.consensus.leadership.clone();
    loop {
        node.set_silent(false);
        let leads = leadership.borrow_and_update().leader == Some(node.options.node_id);
        tokio::select! {
            () = node.upkeep.stop.cancelled() => return,
            changed = leadership.changed() => if changed.is_err() { return },
            () = node.lead_by_majority(), if leads => {}
        }
    }
}

impl RaftNode {
    /// Sends heartbeats while a majority answers them, and only now and then while none does. Ends
    /// never.
    async fn lead_by_majority(&self) {
        let look_every = LOOK_EVERY.max(self.options.heartbeat * PROBE_HEARTBEATS);
        let begun = self.upkeep.clock.monotonic();
        loop {
            sleep(look_every).await;
            let led = || self.upkeep.clock.monotonic().saturating_sub(begun);
            if self.majority_answer_age().unwrap_or_else(led) <= self.quorum_age_max() {
                continue;
            }
            tracing::debug!(
                "this leader has lost contact with the majority: suspending heartbeats temporarily"
            );
            self.set_silent(true);
            sleep(self.options.election_max * SILENT_ELECTIONS).await;
            self.set_silent(false);
        }
    }

    /// Reads have heartbeats sent, too: they wait while the node is silent.
    fn set_silent(&self, silent: bool) {
        self.consensus.raft.runtime_config().heartbeat(!silent);
        self.consensus.leader_reads.set_silent(silent);
    }
}
