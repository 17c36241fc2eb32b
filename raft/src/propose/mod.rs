//! The leader's side of a write: one task decides commands serially, and submits entries to Raft in
//! order.
//!
//! ```text
//! waiting ──first entry of my term applied──▶ epoch
//!    ▲                                          │
//!    └───────────term over, or transfer─────────┘
//! ```
//!
//! Commands that arrive while entries are in flight are batched into the next entry, together with
//! those of clients that have just received a response.
//!
//! An *epoch* is the part of a term in which its leader decides commands ([`epoch`]).

mod batch_delay;
mod bulk_queue;
mod caller_queue;
mod epoch;
mod hidden_batches;
mod intake;
mod lock_waiters;
mod pipeline_depth;
mod refusals;
mod task;
mod worker;

use std::sync::Arc;

use aerodb_engine::Engine;
use aerodb_engine::decide::Decider;
use tokio::sync::{mpsc, oneshot, watch};

use crate::base::applied_position::AppliedPosition;
use crate::base::fence::Fence;
use crate::base::metrics::Metrics;
use crate::base::runtime::spawn::Spawner;
use crate::base::time::cluster_clock::ClusterClock;
use crate::base::time::sleep_until_deadline;
use crate::connections::ConnectionHost;
use crate::leadership::Leadership;
use crate::read::read_index::LeaderReads;
use crate::storage::Raft;
use epoch::{Epoch, EpochEnd};
use intake::{IntakeQueue, IntakeSender, intake};
use pipeline_depth::PipelineDepth;
pub(crate) use task::{AttemptId, PendingCommand, ProposeResult, ReplySender, find_commit_ticket};
pub use task::{CommandObserver, LeaderStages};

/// The dependencies and settings of the proposer.
pub(crate) struct ProposerContext {
    pub(crate) node_id: u64,
    pub(crate) raft: Raft,
    pub(crate) engine: Arc<Engine>,
    pub(crate) clock: Arc<ClusterClock>,
    /// Draws the secret of each epoch, from which SQL's random values derive.
    pub(crate) random: crate::base::runtime::Random,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) applied: watch::Receiver<AppliedPosition>,
    pub(crate) reads: LeaderReads,
    pub(crate) spawner: Arc<dyn Spawner>,
    pub(crate) fence: Fence,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) entry_bytes_max: usize,
    pub(crate) entries_in_flight_min: usize,
    pub(crate) entries_in_flight_max: usize,
    pub(crate) intake_max: usize,
    pub(crate) intake_bytes_max: usize,
    pub(crate) running_requests_max: usize,
}

/// Hands commands to the proposer. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Proposer {
    sender: IntakeSender,
    control: mpsc::Sender<ProposerControl>,
    host: Arc<ConnectionHost>,
}

/// The control messages with which a leadership transfer pauses and resumes the proposer.
pub(crate) enum ProposerControl {
    /// Stop accepting commands, and signal once all submitted entries are applied. The sender is
    /// dropped if this node does not lead.
    Drain(oneshot::Sender<()>),
    /// The promotion did not happen, so resume.
    Resume,
    /// Leadership is being transferred. Propose nothing more in this term, because openraft cannot
    /// cancel a transfer.
    Bar,
}

impl Proposer {
    /// Starts the task that decides.
    pub(crate) fn start(context: ProposerContext) -> Self {
        let (sender, tasks) =
            intake(context.intake_max, context.intake_bytes_max, context.metrics.clone());
        let (control, controls) = mpsc::channel(16);
        let depth =
            PipelineDepth::new(context.entries_in_flight_min, context.entries_in_flight_max);
        let host = Arc::new(ConnectionHost::new(context.running_requests_max));
        let proposer = Self { sender, control, host: host.clone() };
        tokio::spawn(ProposerLoop { context, tasks, controls, depth, host, barred: None }.run());
        proposer
    }

    /// The transactions of database connections, which belong to this proposer's epochs.
    pub(crate) fn host(&self) -> &Arc<ConnectionHost> {
        &self.host
    }

    /// Submits a command. It is rejected immediately if the intake is full.
    pub(crate) fn submit(&self, task: PendingCommand) {
        self.sender.submit(task);
    }

    #[cfg(test)]
    pub(crate) async fn ended(&self) {
        self.sender.closed().await;
    }

    /// Stops deciding and waits until all submitted entries are applied. Returns false if this node
    /// does not lead, or cannot store its sequences. It then has not stopped.
    pub(crate) async fn drain(&self) -> bool {
        let (tx, rx) = oneshot::channel();
        self.control.send(ProposerControl::Drain(tx)).await.is_ok() && rx.await.is_ok()
    }

    /// Resumes after [`Proposer::drain`].
    pub(crate) async fn resume(&self) {
        drop(self.control.send(ProposerControl::Resume).await);
    }

    /// Proposes nothing more in this term.
    pub(crate) async fn bar(&self) {
        drop(self.control.send(ProposerControl::Bar).await);
    }
}

struct ProposerLoop {
    context: ProposerContext,
    tasks: IntakeQueue,
    controls: mpsc::Receiver<ProposerControl>,
    depth: PipelineDepth,
    host: Arc<ConnectionHost>,
    /// A term in which this node proposes nothing more.
    barred: Option<u64>,
}

impl ProposerLoop {
    async fn run(mut self) {
        while let Some(term) = self.wait_to_lead().await {
            tracing::info!(event = "leader_elected", term, "this node is now the leader");
            let outcome = self.lead(term).await;
            tracing::info!(event = "leader_left", term, "this node is no longer the leader");
            if let Err(error) = outcome {
                self.context.fence.fence(&error.to_string());
                return;
            }
        }
    }

    /// Waits until this node leads and the first entry of its term is applied. Rejects commands
    /// while it does not lead.
    async fn wait_to_lead(&mut self) -> Option<u64> {
        loop {
            // An error means that Raft has stopped, and that the last known leader is out of date.
            self.context.leadership.has_changed().ok()?;
            let leadership = *self.context.leadership.borrow_and_update();
            let applied = *self.context.applied.borrow_and_update();
            let leads = leadership.leader == Some(self.context.node_id)
                && self.barred != Some(leadership.term);
            if leads && applied.term == leadership.term {
                return Some(leadership.term);
            }
            tokio::select! {
                changed = self.context.leadership.changed() => changed.ok()?,
                // Watch applied entries only as the leader. On a follower, this would wake a worker
                // thread for every entry.
                changed = self.context.applied.changed(), if leads => changed.ok()?,
                // A newly elected leader keeps commands queued until its first entry is applied.
                task = self.tasks.recv_any(), if !leads => task?.reply.send(ProposeResult::NotTaken { overloaded: false }),
                // Dropping the sender says that this node does not lead.
                control = self.controls.recv() => drop(control?),
            }
        }
    }

    /// Runs the epoch of `term`.
    async fn lead(&mut self, term: u64) -> Result<(), aerodb_engine::Error> {
        // Latencies from an earlier term do not apply, because the followers are different.
        self.depth = PipelineDepth::new(
            self.context.entries_in_flight_min,
            self.context.entries_in_flight_max,
        );
        self.tasks.bulk.forget_round_trips();
        self.tasks.begin_grace_period();
        self.context.clock.continue_from(self.context.engine.view()?.time_ms());
        let mut decider = Decider::begin(self.context.engine.clone(), term)?;
        let random = self.context.random.clone();
        decider.set_secret_source(move || {
            let mut secret = [0; 32];
            random(&mut secret);
            secret
        });
        self.tasks.reset_queue_age();
        let connections = self.host.begin_epoch(&decider);
        let mut epoch = Epoch::new(&mut self.context, &mut self.depth, decider, connections);
        let end = epoch.run(&mut self.tasks, &mut self.controls).await;
        self.host.end_epoch();
        let end = end?;
        tracing::debug!(term, ?end, "an epoch ended");
        if end == EpochEnd::Barred {
            self.barred = Some(term);
        }
        Ok(())
    }
}
