//! A command that waits for a decision, with the channel for its response.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::decide::LockWait;
use aerodb_proto as proto;
use proto::{Command, ForwardedAnswer, NumberRange, Outcome, forwarded_answer};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// A command's session, sequence number and attempt number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AttemptId {
    /// 0 for commands of the nodes themselves, which are not numbered.
    pub(crate) session: u64,
    pub(crate) number: u64,
    pub(crate) attempt: u32,
}

/// A command to decide.
pub(crate) struct PendingCommand {
    pub(crate) attempt_id: AttemptId,
    /// The only term in which it can be decided.
    pub(crate) term: u64,
    pub(crate) command: Arc<Command>,
    /// The command's encoded size.
    pub(crate) bytes: usize,
    /// When it arrived at the leader.
    pub(crate) arrived: Instant,
    /// When it left the queue.
    pub(crate) taken: Instant,
    /// When its request times out.
    pub(crate) deadline: Instant,
    /// Its position in the queue of a lock, once it has had to wait for one.
    pub(crate) lock_wait: Option<LockWait>,
    /// The session's sequence numbers whose responses have arrived.
    pub(crate) acknowledged: Vec<NumberRange>,
    pub(crate) reply: ReplySender,
}

/// The ticket of the interactive transaction that `command` commits. Load shedding spares such a
/// command, because the other commands may be waiting for its locks.
pub(crate) fn find_commit_ticket(command: &Command) -> Option<u64> {
    match command.op {
        Some(proto::command::Op::CommitTransaction(ticket)) => Some(ticket),
        _ => None,
    }
}

impl PendingCommand {
    /// If this resends one of the `queued` commands, takes its place. Otherwise returns itself.
    pub(super) fn replace_earlier_attempt<'a>(
        mut self,
        mut queued: impl Iterator<Item = &'a mut Self>,
    ) -> Option<Self> {
        let id = |task: &Self| (task.attempt_id.session, task.attempt_id.number);
        if self.attempt_id.attempt > 1
            && let Some(earlier) = queued.find(|task| id(task) == id(&self))
        {
            self.lock_wait = earlier.lock_wait.take();
            std::mem::replace(earlier, self).reply.send(ProposeResult::Stale);
            return None;
        }
        Some(self)
    }

    /// Its stage timings, if its entry was submitted at `proposed` and the response is sent at
    /// `now`.
    pub(super) fn stages(&self, proposed: Instant, now: Instant) -> Box<LeaderStages> {
        Box::new(LeaderStages {
            leader: 0,
            queue: self.taken.saturating_duration_since(self.arrived),
            decide: proposed.saturating_duration_since(self.taken),
            commit: now.saturating_duration_since(proposed),
        })
    }
}

/// How long a command took at the leader. Each stage begins where the one before it ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderStages {
    /// The leader's ID, which the node that received the request fills in.
    pub leader: u64,
    /// Waiting to be decided.
    pub queue: Duration,
    /// Deciding it, and waiting for the other commands of its entry.
    pub decide: Duration,
    /// From submission to response, when a majority has the entry and the leader has applied it.
    /// For a command without effects, until a majority has confirmed the leader.
    pub commit: Duration,
}

/// Receives the `traceparent` and the stage timings of a command from another node. It is called
/// between two decisions, and must return immediately.
pub type CommandObserver = Arc<dyn Fn(&str, LeaderStages) + Send + Sync>;

/// The leader's response to one attempt of a command.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ProposeResult {
    /// It is decided, and the response can be sent.
    Outcome(Outcome, Option<Box<LeaderStages>>),
    /// This attempt was not submitted to the log, so it can be sent elsewhere.
    NotTaken {
        /// The leader is at capacity, so wait before resending.
        overloaded: bool,
    },
    /// The session has ended.
    SessionGone,
    /// It was submitted to the log, and its outcome is unknown.
    Unknown,
    /// The number was acknowledged or a later attempt has arrived, so no caller is waiting.
    Stale,
}

/// Sends a command's response. If dropped without one, it reports the outcome as unknown.
pub(crate) struct ReplySender(Option<ReplyRoute>);

enum ReplyRoute {
    Local(oneshot::Sender<ProposeResult>),
    Stream {
        attempt_id: AttemptId,
        responses: mpsc::UnboundedSender<ForwardedAnswer>,
        trace: Option<Box<TracedReply>>,
    },
}

/// A reply to a request that is traced.
struct TracedReply {
    traceparent: String,
    observer: CommandObserver,
}

impl ReplySender {
    /// A reply to a caller on this node.
    pub(crate) fn local() -> (Self, oneshot::Receiver<ProposeResult>) {
        let (tx, rx) = oneshot::channel();
        (Self(Some(ReplyRoute::Local(tx))), rx)
    }

    /// A reply over the stream that the command arrived on.
    pub(crate) fn stream(
        attempt_id: AttemptId,
        responses: mpsc::UnboundedSender<ForwardedAnswer>,
    ) -> Self {
        Self(Some(ReplyRoute::Stream { attempt_id, responses, trace: None }))
    }

    /// Tells `observer` how long the command took, if its request is traced.
    pub(crate) fn observed(
        mut self,
        traceparent: &str,
        observer: Option<&CommandObserver>,
    ) -> Self {
        if let Some(ReplyRoute::Stream { trace, .. }) = &mut self.0
            && let Some(observer) = observer
            && !traceparent.is_empty()
        {
            let (traceparent, observer) = (traceparent.to_owned(), observer.clone());
            *trace = Some(Box::new(TracedReply { traceparent, observer }));
        }
        self
    }

    /// Sends the response. It is not an error if the caller is gone.
    pub(crate) fn send(mut self, response: ProposeResult) {
        self.send_result(response);
    }

    fn send_result(&mut self, response: ProposeResult) {
        match self.0.take() {
            None => {}
            Some(ReplyRoute::Local(tx)) => drop(tx.send(response)),
            Some(ReplyRoute::Stream { attempt_id, responses, trace }) => {
                let stages = match &response {
                    ProposeResult::Outcome(_, Some(stages)) => Some(**stages),
                    _ => None,
                };
                drop(responses.send(to_wire(attempt_id, response)));
                if let (Some(trace), Some(stages)) = (trace, stages) {
                    (trace.observer)(&trace.traceparent, stages);
                }
            }
        }
    }
}

impl Drop for ReplySender {
    fn drop(&mut self) {
        self.send_result(ProposeResult::Unknown);
    }
}

fn to_wire(attempt_id: AttemptId, response: ProposeResult) -> ForwardedAnswer {
    use forwarded_answer::Result as Wire;
    let mut stages = None;
    let result = match response {
        ProposeResult::Outcome(mut outcome, took) => {
            stages = took.map(|took| stages_to_wire(&took));
            omit_repeated_bodies(&mut outcome);
            Wire::Outcome(outcome)
        }
        ProposeResult::NotTaken { overloaded } => {
            Wire::NotTaken(proto::NotTaken { overloaded, ..Default::default() })
        }
        ProposeResult::SessionGone => Wire::SessionGone(true),
        ProposeResult::Unknown => Wire::Unknown(true),
        ProposeResult::Stale => Wire::Stale(true),
    };
    let AttemptId { session, number, attempt } = attempt_id;
    ForwardedAnswer { session, number, attempt, result: Some(result), stages }
}

fn stages_to_wire(stages: &LeaderStages) -> proto::LeaderStages {
    let us = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    proto::LeaderStages {
        queue_us: us(stages.queue),
        decide_us: us(stages.decide),
        commit_us: us(stages.commit),
    }
}

fn stages_from_wire(stages: proto::LeaderStages) -> LeaderStages {
    LeaderStages {
        leader: 0,
        queue: Duration::from_micros(stages.queue_us),
        decide: Duration::from_micros(stages.decide_us),
        commit: Duration::from_micros(stages.commit_us),
    }
}

/// Omits the body of a document that the response already contains, because an upsert can name one
/// a thousand times. The node that received the request copies it back.
fn omit_repeated_bodies(outcome: &mut Outcome) {
    let mut carried = HashSet::new();
    for (collection, document) in outcome.documents_mut() {
        let proto::DocumentRef { id, revision, body } = document;
        if !carried.insert((collection, &**id, *revision)) {
            body.clear();
        }
    }
}

impl ProposeResult {
    /// Converts a response from a stream. An unknown kind from a newer version counts as an unknown
    /// outcome.
    pub(crate) fn from_wire(response: ForwardedAnswer) -> Self {
        use forwarded_answer::Result as Wire;
        match response.result {
            Some(Wire::Outcome(outcome)) => {
                let stages = response.stages.map(|stages| Box::new(stages_from_wire(stages)));
                Self::Outcome(outcome, stages)
            }
            Some(Wire::NotTaken(not_taken)) => Self::NotTaken { overloaded: not_taken.overloaded },
            Some(Wire::SessionGone(_)) => Self::SessionGone,
            Some(Wire::Stale(_)) => Self::Stale,
            Some(Wire::Unknown(_)) | None => Self::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    const PLACE: AttemptId = AttemptId { session: 1, number: 2, attempt: 1 };

    #[test]
    fn leader_stages_travel_with_the_answer_and_to_the_observer() {
        let ms = Duration::from_millis;
        let stages = LeaderStages { leader: 0, queue: ms(1), decide: ms(2), commit: ms(3) };
        let seen: Arc<Mutex<Vec<(String, LeaderStages)>>> = Arc::default();
        let observed = seen.clone();
        let observer: CommandObserver = Arc::new(move |traceparent: &str, stages| {
            observed.lock().push((traceparent.to_owned(), stages));
        });
        let response = ProposeResult::Outcome(Outcome::default(), Some(Box::new(stages)));
        for (traceparent, told) in [("", 0), ("00-1", 1)] {
            let (responses, mut given) = mpsc::unbounded_channel();
            let reply =
                ReplySender::stream(PLACE, responses).observed(traceparent, Some(&observer));
            reply.send(response.clone());
            assert_eq!(ProposeResult::from_wire(given.try_recv().unwrap()), response);
            assert_eq!(seen.lock().len(), told);
        }
        assert_eq!(*seen.lock(), [("00-1".to_owned(), stages)]);
    }
}
