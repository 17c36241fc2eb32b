//! A leader that has lost its quorum suspends its heartbeats, so that the others can elect a new
//! one.
//!
//! A follower that receives heartbeats does not vote for other candidates. A leader that reaches
//! one follower but no majority can therefore block an election even among a connected majority.
//! openraft cannot step down by itself. Its `quorum_loss_probe_interval` would suspend heartbeats
//! as soon as the lease expires, so one late round of heartbeat responses, as on a busy machine,
//! would cause an election. This module waits until the quorum counts as lost.
//!
//! The quorum also counts as lost while no entry commits, as when followers write a large one. The
//! leader therefore asks the voters directly before it suspends heartbeats. This confirms no read
//! and extends no lease.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::node::RaftNode;
use crate::read::lease::{VoterSupport, collect_supporters};

/// How often a leader checks its quorum.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long heartbeats are suspended, in election timeouts (`election_max`). Followers refuse to
/// vote during the first timeout, and one of them stands for election within the second.
const SILENT_ELECTIONS: u32 = 4;
/// The minimum number of heartbeat intervals between suspensions, in case the majority is back and
/// still supports this leader.
const PROBE_HEARTBEATS: u32 = 2;
/// How long reachable voters may take to flush their logs. It is bounded so that a voter with a
/// hung disk cannot keep a leader in place while other voters could form a working majority.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(20);

/// Suspends heartbeats whenever this node leads without a quorum. Runs until the node stops.
pub(super) async fn suspend_heartbeats_on_quorum_loss(node: Arc<RaftNode>) {
    let mut leadership = node.consensus.leadership.clone();
    loop {
        node.set_silent(false);
        let leads = leadership.borrow_and_update().leader == Some(node.options.node_id);
        tokio::select! {
            () = node.upkeep.stop.cancelled() => return,
            changed = leadership.changed() => if changed.is_err() { return },
            () = node.regulate_heartbeats(), if leads => {}
        }
    }
}

impl RaftNode {
    /// Sends heartbeats continuously while a majority responds, and intermittently otherwise. Never
    /// returns.
    async fn regulate_heartbeats(&self) {
        let check_interval = CHECK_INTERVAL.max(self.options.heartbeat * PROBE_HEARTBEATS);
        let begun = self.upkeep.clock.monotonic();
        loop {
            sleep(check_interval).await;
            let time_as_leader = || self.upkeep.clock.monotonic().saturating_sub(begun);
            let age = self.majority_response_age().unwrap_or_else(time_as_leader);
            if age <= self.quorum_age_max()
                || (age <= FLUSH_TIME_MAX && self.probe_majority().await)
            {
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

    /// Asks the voters for their votes, and returns whether a majority still follows this node.
    async fn probe_majority(&self) -> bool {
        let term = self.consensus.leadership.borrow().term;
        let supporters = collect_supporters(self, term, VoterSupport::Vote).await;
        supporters.len() >= self.network.peers.voters().len() / 2
    }

    /// Suspends or resumes both the periodic heartbeats and those that linearizable reads trigger.
    fn set_silent(&self, silent: bool) {
        self.consensus.raft.runtime_config().heartbeat(!silent);
        self.consensus.leader_reads.set_silent(silent);
    }
}
