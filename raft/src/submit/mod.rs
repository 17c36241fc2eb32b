//! The receiving node's side of a write. It finds the leader and sends the command. While the
//! outcome is unknown, it resends the command with the same sequence number until the request's
//! deadline, so leader changes are transparent.

mod leader_stream;
mod session;
mod window;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aerodb_engine::planted;
use aerodb_proto as proto;
use parking_lot::Mutex;
use prost::Message;
use proto::command::Op;
use proto::{Command, ForwardedCommand, Outcome, outcome};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout_at};

use crate::base::error::Error;
use crate::base::metrics::Metrics;
use crate::leadership::Leadership;
use crate::network::peers::Peers;
use crate::node::RaftNode;
use crate::propose::{
    AttemptId, LeaderStages, PendingCommand, ProposeResult, Proposer, ReplySender,
    find_commit_ticket,
};
use leader_stream::{ForwardingOutage, LeaderStream, SendOutcome};
use session::SessionNumbers;
pub(crate) use window::SubmitWindow;

/// The delay before retrying a node that was overloaded or not the leader.
const RETRY_DELAY: Duration = Duration::from_millis(10);
/// How long to wait for a response before resending. Lost responses are rare, because a broken
/// stream reports an error.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a connection still waits for an unknown outcome once the cluster has no quorum.
const QUORUM_WAIT_MAX: Duration = Duration::from_secs(10);

/// Sends commands to the leader. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Submitter {
    inner: Arc<SubmitterState>,
}

struct SubmitterState {
    node_id: u64,
    proposer: Proposer,
    leadership: watch::Receiver<Leadership>,
    peers: Peers,
    link: Mutex<Option<LeaderStream>>,
    outage: Arc<ForwardingOutage>,
    session: Mutex<SessionNumbers>,
    /// Held while a session is being opened, so that only one is opened at a time.
    opening: tokio::sync::Mutex<()>,
    window: SubmitWindow,
    /// A counter that matches responses to internal commands, which have no session.
    internal_id_counter: AtomicU64,
    /// When the members were last probed to confirm quorum loss. Held during a probe.
    quorum_probed_at: tokio::sync::Mutex<Option<Duration>>,
    metrics: Arc<Metrics>,
}

/// Outcome of an attempt.
enum SubmitAttempt {
    Answered(ProposeResult),
    /// It never left this node.
    NotSent,
}

impl RaftNode {
    /// Submits a client's command and returns its outcome, with the leader's stage timings. The
    /// command is decided at most once. If a connection's write may have reached the log,
    /// `deadline` is extended for as long as the cluster has a quorum.
    ///
    /// # Errors
    /// [`Error::Overloaded`] immediately if this node or the leader is at capacity.
    /// [`Error::QuorumLost`] as soon as quorum loss is established, unless the command may have
    /// reached the log: then it is retried until `deadline`, and fails with
    /// [`Error::OutcomeUnknown`].
    pub(crate) async fn submit_write(
        self: &Arc<Self>,
        command: Arc<Command>,
        deadline: Instant,
    ) -> Result<(Outcome, Option<LeaderStages>), Error> {
        // Check this before taking a slot in the window. Without a quorum, retrying writes may hold
        // all slots, and the client would get `Overloaded` instead.
        if self.confirm_quorum_loss().await {
            return Err(Error::QuorumLost);
        }
        let submitter = &self.consensus.submitter.inner;
        let bytes = command.encoded_len();
        let _slot = match find_commit_ticket(&command) {
            // The limit of open transactions bounds their commits.
            Some(_) => None,
            None => Some(submitter.window.enter(bytes).ok_or(Error::Overloaded)?),
        };
        submitter.metrics.session_open.inc();
        let outcome = submitter.submit_with_retries(self, command, bytes, deadline).await;
        submitter.metrics.session_open.dec();
        outcome
    }
}

/// Whether `command` is a connection's autocommit statement, or the commit of its transaction.
fn is_connection_write(command: &Command) -> bool {
    find_commit_ticket(command).is_some()
        || matches!(&command.op, Some(Op::RunSql(run)) if run.connection.is_some())
}

/// Abandons a wait once quorum loss is established. Only for commands that cannot be in the log.
async fn unless_quorum_lost<T>(
    node: &Arc<RaftNode>,
    wait: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    tokio::select! {
        biased;
        result = wait => result,
        () = node.wait_for_quorum_loss() => Err(Error::QuorumLost),
    }
}

impl Submitter {
    pub(crate) fn new(
        node_id: u64,
        proposer: Proposer,
        leadership: watch::Receiver<Leadership>,
        peers: Peers,
        window: SubmitWindow,
        metrics: Arc<Metrics>,
    ) -> Self {
        let inner = SubmitterState {
            node_id,
            proposer,
            leadership,
            peers,
            link: Mutex::default(),
            outage: Arc::default(),
            session: Mutex::default(),
            opening: tokio::sync::Mutex::default(),
            window,
            internal_id_counter: AtomicU64::new(0),
            quorum_probed_at: tokio::sync::Mutex::default(),
            metrics,
        };
        Self { inner: Arc::new(inner) }
    }

    /// When the members were last probed to confirm quorum loss, on the monotonic clock.
    pub(crate) fn quorum_probed_at(&self) -> &tokio::sync::Mutex<Option<Duration>> {
        &self.inner.quorum_probed_at
    }

    /// Whether the window has capacity for a command.
    pub(crate) fn has_room(&self) -> bool {
        self.inner.window.has_room()
    }

    /// Submits one of the node's own commands. It has no sequence number, so it must be safe to
    /// decide twice.
    pub(crate) async fn submit_internal(
        &self,
        command: Command,
        deadline: Instant,
    ) -> Result<Outcome, Error> {
        self.inner.retry_internal(command, deadline).await
    }
}

/// A command's sequence number. Dropping it marks the number as answered, whatever the outcome.
struct SequenceGuard<'a> {
    inner: &'a SubmitterState,
    session: u64,
    number: u64,
}

impl Drop for SequenceGuard<'_> {
    fn drop(&mut self) {
        let mut session = self.inner.session.lock();
        if session.id == self.session {
            session.mark_answered(self.number);
        }
    }
}

impl SubmitterState {
    async fn submit_with_retries(
        &self,
        node: &Arc<RaftNode>,
        command: Arc<Command>,
        bytes: usize,
        mut deadline: Instant,
    ) -> Result<(Outcome, Option<LeaderStages>), Error> {
        let mut sequence = unless_quorum_lost(node, self.take_number(deadline)).await?;
        let mut attempt = 0;
        // True once an attempt may have reached the log.
        let mut may_be_logged = false;
        loop {
            let leader = if may_be_logged {
                self.wait_for_leader(deadline).await.map_err(|_| Error::OutcomeUnknown)?
            } else {
                unless_quorum_lost(node, self.wait_for_leader(deadline)).await?
            };
            attempt += 1;
            // Time without a leader does not indicate overload, so it is not measured.
            let began = Instant::now();
            let attempt_id =
                AttemptId { session: sequence.session, number: sequence.number, attempt };
            match self.send_attempt(attempt_id, leader, &command, bytes, deadline).await {
                SubmitAttempt::Answered(ProposeResult::Outcome(outcome, stages)) => {
                    self.window.record_decision(began);
                    let id = leader.leader.unwrap_or_default();
                    return Ok((
                        outcome,
                        stages.map(|stages| LeaderStages { leader: id, ..*stages }),
                    ));
                }
                SubmitAttempt::Answered(ProposeResult::SessionGone) => {
                    // The outcome of an earlier attempt under the old session is no longer known.
                    if may_be_logged {
                        return Err(Error::OutcomeUnknown);
                    }
                    self.forget_session(sequence.session);
                    sequence = unless_quorum_lost(node, self.take_number(deadline)).await?;
                    attempt = 0;
                }
                SubmitAttempt::Answered(ProposeResult::NotTaken { overloaded }) => {
                    if overloaded {
                        self.window.record_rejection();
                        if !may_be_logged && find_commit_ticket(&command).is_none() {
                            return Err(Error::Overloaded);
                        }
                    }
                    self.wait_before_retry(leader, deadline).await;
                }
                SubmitAttempt::NotSent => self.wait_before_retry(leader, deadline).await,
                SubmitAttempt::Answered(ProposeResult::Unknown | ProposeResult::Stale) => {
                    may_be_logged = true;
                    if planted!("retry-under-a-new-number") {
                        sequence = self.take_number(deadline).await?;
                        attempt = 0;
                    }
                    // Pause before retrying an unresponsive leader, but try a new one immediately.
                    self.wait_before_retry(leader, deadline).await;
                }
            }
            if !may_be_logged && node.confirm_quorum_loss().await {
                return Err(Error::QuorumLost);
            }
            // An unknown outcome closes the connection, which a slow commit does not justify.
            if may_be_logged && is_connection_write(&command) && node.has_quorum() {
                deadline = deadline.max(Instant::now() + QUORUM_WAIT_MAX);
            }
            if Instant::now() >= deadline {
                let never_taken = || {
                    Error::DeadlineExceeded(
                        "the leader did not accept the request before the deadline".into(),
                    )
                };
                return Err(if may_be_logged { Error::OutcomeUnknown } else { never_taken() });
            }
        }
    }

    async fn retry_internal(&self, command: Command, deadline: Instant) -> Result<Outcome, Error> {
        let (bytes, command) = (command.encoded_len(), Arc::new(command));
        loop {
            let leader = self.wait_for_leader(deadline).await?;
            let number = self.internal_id_counter.fetch_add(1, Ordering::Relaxed) + 1;
            let attempt_id = AttemptId { session: 0, number, attempt: 1 };
            match self.send_attempt(attempt_id, leader, &command, bytes, deadline).await {
                SubmitAttempt::Answered(ProposeResult::Outcome(outcome, _)) => return Ok(outcome),
                _ if Instant::now() >= deadline => return Err(Error::NoLeader),
                _ => self.wait_before_retry(leader, deadline).await,
            }
        }
    }

    /// Sends one attempt, and waits for its response, a leader change or the deadline.
    async fn send_attempt(
        &self,
        attempt_id: AttemptId,
        to: Leadership,
        command: &Arc<Command>,
        bytes: usize,
        deadline: Instant,
    ) -> SubmitAttempt {
        let Some(leader) = to.leader else { return SubmitAttempt::NotSent };
        let acknowledged = if attempt_id.session == 0 {
            Vec::new()
        } else {
            self.session.lock().take_unreported()
        };
        let response = if leader == self.node_id {
            let (reply, response) = ReplySender::local();
            let (term, command, arrived) = (to.term, command.clone(), Instant::now());
            self.proposer.submit(PendingCommand {
                attempt_id,
                term,
                command,
                bytes,
                arrived,
                taken: arrived,
                deadline,
                lock_wait: None,
                acknowledged,
                reply,
            });
            response
        } else {
            let AttemptId { session, number, attempt } = attempt_id;
            let (term, command) = (to.term, command.encode_to_vec().into());
            let timeout_ms = deadline.saturating_duration_since(Instant::now()).as_millis() as u64;
            let command = ForwardedCommand {
                session,
                number,
                attempt,
                term,
                command,
                acknowledged,
                timeout_ms,
            };
            match self.send(leader, attempt_id, command) {
                SendOutcome::Waiting(response) => response,
                // The stream can fill up, as after an election. The caller retries shortly.
                SendOutcome::Full | SendOutcome::Broken => return SubmitAttempt::NotSent,
            }
        };
        self.wait_for_response(response, to, deadline).await
    }

    async fn wait_for_response(
        &self,
        response: oneshot::Receiver<ProposeResult>,
        to: Leadership,
        deadline: Instant,
    ) -> SubmitAttempt {
        let mut leadership = self.leadership.clone();
        // Stop waiting once a later term has a leader, because the former one may never respond.
        let replaced = async {
            let newer = |now: &Leadership| now.term > to.term && now.leader.is_some();
            drop(leadership.wait_for(newer).await);
        };
        let response_deadline = deadline.min(Instant::now() + RESPONSE_TIMEOUT);
        tokio::select! {
            biased;
            result = response => SubmitAttempt::Answered(result.unwrap_or(ProposeResult::Unknown)),
            () = replaced => SubmitAttempt::Answered(ProposeResult::Unknown),
            () = tokio::time::sleep_until(response_deadline) => {
                SubmitAttempt::Answered(ProposeResult::Unknown)
            }
        }
    }

    fn send(&self, leader: u64, attempt_id: AttemptId, command: ForwardedCommand) -> SendOutcome {
        let mut link = self.link.lock();
        if !link.as_ref().is_some_and(|link| link.serves(leader)) {
            *link = LeaderStream::open(&self.peers, leader, self.outage.clone());
        }
        match link.as_ref() {
            Some(link) => link.send(attempt_id, command),
            None => SendOutcome::Broken,
        }
    }

    /// The leader; waits until there is one.
    async fn wait_for_leader(&self, deadline: Instant) -> Result<Leadership, Error> {
        let mut leadership = self.leadership.clone();
        let known = timeout_at(deadline, leadership.wait_for(|now| now.leader.is_some())).await;
        match known {
            Ok(Ok(known)) => Ok(*known),
            Ok(Err(_)) => Err(Error::ShuttingDown),
            Err(_) => Err(Error::NoLeader),
        }
    }

    /// Waits briefly, or until the leader changes.
    async fn wait_before_retry(&self, asked: Leadership, deadline: Instant) {
        let mut leadership = self.leadership.clone();
        let until = deadline.min(Instant::now() + RETRY_DELAY);
        let changed = leadership.wait_for(|now| *now != asked && now.leader.is_some());
        let ended = matches!(timeout_at(until, changed).await, Ok(Err(_)));
        if ended {
            // Raft has stopped, so no new leader will be reported. Still wait for the full pause.
            tokio::time::sleep_until(until).await;
        }
    }

    /// Allocates the next sequence number, first opening a session if there is none (ID 0).
    async fn take_number(&self, deadline: Instant) -> Result<SequenceGuard<'_>, Error> {
        loop {
            {
                let mut session = self.session.lock();
                if session.id != 0 {
                    return Ok(SequenceGuard {
                        inner: self,
                        session: session.id,
                        number: session.take_number(),
                    });
                }
            }
            // Boxed, so that this rare path does not enlarge the future of every write.
            Box::pin(self.open_session(deadline)).await?;
        }
    }

    /// Opens a session, unless another task does so first.
    async fn open_session(&self, deadline: Instant) -> Result<(), Error> {
        let opening = timeout_at(deadline, self.opening.lock()).await;
        let _opening = opening.map_err(|_| Error::NoLeader)?;
        if self.session.lock().id != 0 {
            return Ok(());
        }
        let open = proto::OpenSession { node_id: self.node_id };
        let command = Command { op: Some(Op::OpenSession(open)), ..Command::default() };
        match self.retry_internal(command, deadline).await?.result {
            Some(outcome::Result::Session(opened)) => {
                *self.session.lock() = SessionNumbers::new(opened.session);
                Ok(())
            }
            other => Err(Error::Fenced(format!(
                "unexpected response from the leader when opening a session: {other:?}"
            ))),
        }
    }

    /// Forgets a session that has ended. The next command opens a new one.
    fn forget_session(&self, id: u64) {
        let mut session = self.session.lock();
        if session.id == id {
            *session = SessionNumbers::default();
        }
    }
}
