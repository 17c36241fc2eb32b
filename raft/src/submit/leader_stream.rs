//! The stream that forwards commands to a leader on another node and returns their responses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aerodb_proto::{ForwardRequest, ForwardResponse, ForwardedCommand};
use futures::stream::{self, Stream, StreamExt};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use crate::network::Lane;
use crate::network::peers::Peers;
use crate::propose::{AttemptId, ProposeResult};

/// The maximum number of commands buffered for the stream.
const BUFFERED_COMMANDS_MAX: usize = 1_024;
/// The target size of a message. The command that reaches it is the message's last, however large
/// it is.
const MESSAGE_BYTES: usize = 64 << 10;

/// The session, sequence number and attempt number of a command.
type AttemptKey = (u64, u64, u32);
/// The senders for outstanding responses. They are sorted by key, so that a broken stream wakes
/// callers in a deterministic order. `None` once the response stream has ended, after which nothing
/// can be sent.
type PendingResponses = Arc<Mutex<Option<BTreeMap<AttemptKey, oneshot::Sender<ProposeResult>>>>>;

/// Shared by successive streams, because every retry during an outage opens a new one.
#[derive(Default)]
pub(super) struct ForwardingOutage {
    is_ongoing: AtomicBool,
}

impl ForwardingOutage {
    /// Returns whether this failure is the first since a leader last responded.
    fn record_failure(&self) -> bool {
        !self.is_ongoing.swap(true, Ordering::Relaxed)
    }

    fn record_response(&self) {
        self.is_ongoing.store(false, Ordering::Relaxed);
    }
}

/// A stream to one leader. If it breaks, the outcome of every command on it is unknown.
pub(super) struct LeaderStream {
    leader: u64,
    commands: mpsc::Sender<ForwardedCommand>,
    waiting: PendingResponses,
}

impl LeaderStream {
    /// Opens a stream; `None` when the leader's address is not known.
    pub(super) fn open(peers: &Peers, leader: u64, outage: Arc<ForwardingOutage>) -> Option<Self> {
        let mut client = peers.client(leader, Lane::Forward)?;
        let (commands, queued) = mpsc::channel(BUFFERED_COMMANDS_MAX);
        let responses_ended = CancellationToken::new();
        // HTTP/2 closes each direction separately. Without this, the leader would keep accepting
        // commands whose responses can no longer be delivered.
        let requests = batch_commands(queued, peers.clone(), leader)
            .take_until(responses_ended.clone().cancelled_owned());
        let waiting: PendingResponses = Arc::new(Mutex::new(Some(BTreeMap::new())));
        let answers = waiting.clone();
        tokio::spawn(async move {
            let ended = match client.forward(requests).await {
                Ok(response) => deliver_responses(response.into_inner(), &answers, &outage).await,
                Err(status) => Err(status),
            };
            let unanswered = answers.lock().take().unwrap_or_default();
            responses_ended.cancel();
            log_stream_end(leader, ended.as_ref().err(), unanswered.len(), &outage);
            if ended.is_err_and(|status| never_connected(&status)) {
                for reply in unanswered.into_values() {
                    drop(reply.send(ProposeResult::NotTaken { overloaded: false }));
                }
            }
            // Dropping a sender tells its caller that the outcome is unknown.
        });
        Some(Self { leader, commands, waiting })
    }

    /// True while the stream to `leader` can be used: both directions are open.
    pub(super) fn serves(&self, leader: u64) -> bool {
        self.leader == leader && !self.commands.is_closed() && self.waiting.lock().is_some()
    }

    /// Sends a command. The receiver gets the response, or fails if the stream breaks.
    pub(super) fn send(&self, attempt_id: AttemptId, command: ForwardedCommand) -> SendOutcome {
        // Hold the lock while sending, so that the stream cannot end before the caller is
        // registered.
        let mut waiting = self.waiting.lock();
        let Some(waiting) = waiting.as_mut() else { return SendOutcome::Broken };
        match self.commands.try_send(command) {
            Ok(()) => {
                let (tx, rx) = oneshot::channel();
                waiting.insert((attempt_id.session, attempt_id.number, attempt_id.attempt), tx);
                SendOutcome::Waiting(rx)
            }
            Err(mpsc::error::TrySendError::Full(_)) => SendOutcome::Full,
            Err(mpsc::error::TrySendError::Closed(_)) => SendOutcome::Broken,
        }
    }
}

/// Delivers each response to its caller until the response stream ends.
async fn deliver_responses(
    mut responses: Streaming<ForwardResponse>,
    waiting: &PendingResponses,
    outage: &ForwardingOutage,
) -> Result<(), Status> {
    while let Some(response) = responses.message().await? {
        outage.record_response();
        let mut waiting = waiting.lock();
        let Some(waiting) = waiting.as_mut() else { break };
        for answer in response.answers {
            let key = (answer.session, answer.number, answer.attempt);
            if let Some(reply) = waiting.remove(&key) {
                drop(reply.send(ProposeResult::from_wire(answer)));
            }
        }
    }
    Ok(())
}

/// Logs why a stream ended. That is normal when the leader changes or stops, but if commands are in
/// flight, it explains why they are resent. Only the first failure of an outage is a warning.
fn log_stream_end(
    leader: u64,
    error: Option<&Status>,
    unanswered: usize,
    outage: &ForwardingOutage,
) {
    let reason = error.map_or("closed by the leader", Status::message);
    if unanswered == 0 || !outage.record_failure() {
        tracing::debug!(leader, reason, "write forwarding stream to the leader closed");
    } else {
        tracing::warn!(
            leader,
            reason,
            unanswered,
            "write forwarding stream to the leader closed; retrying pending writes"
        );
    }
}

/// Batches queued commands into messages, because the overhead of a message costs as much as a
/// command does.
fn batch_commands(
    queued: mpsc::Receiver<ForwardedCommand>,
    peers: Peers,
    leader: u64,
) -> impl Stream<Item = ForwardRequest> {
    stream::unfold(queued, move |mut queued| {
        let target = Some(peers.target(leader));
        async move {
            let first = queued.recv().await?;
            let mut bytes = first.encoded_len();
            let mut commands = vec![first];
            while bytes < MESSAGE_BYTES
                && let Ok(next) = queued.try_recv()
            {
                bytes += next.encoded_len();
                commands.push(next);
            }
            Some((ForwardRequest { target, commands }, queued))
        }
    })
}

/// Outcome of sending.
pub(super) enum SendOutcome {
    Waiting(oneshot::Receiver<ProposeResult>),
    /// Not sent: the stream is full.
    Full,
    /// Not sent: the stream has ended.
    Broken,
}

/// Whether the connection was never established, so that no command can have been sent.
fn never_connected(status: &tonic::Status) -> bool {
    let mut cause: Option<&(dyn std::error::Error + 'static)> = std::error::Error::source(status);
    while let Some(error) = cause {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        cause = error.source();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::fake::{self, ENDS_ANSWERS, NODE, TestPeerServer};

    fn send(link: &LeaderStream, number: u64) -> SendOutcome {
        let attempt_id = AttemptId { session: 1, number, attempt: 1 };
        link.send(
            attempt_id,
            ForwardedCommand { session: 1, number, attempt: 1, ..Default::default() },
        )
    }

    async fn answer(link: &LeaderStream, number: u64) -> Option<ProposeResult> {
        match send(link, number) {
            SendOutcome::Waiting(answer) => answer.await.ok(),
            SendOutcome::Full | SendOutcome::Broken => panic!("command {number} was not sent"),
        }
    }

    /// The leader ends its responses but still accepts commands, because HTTP/2 leaves that
    /// direction of the stream open.
    #[tokio::test]
    async fn leader_stream_without_answers_is_given_up() {
        let server = TestPeerServer::start(fake::FakeRaft::default()).await;
        let peers = fake::peers(BTreeMap::from([(NODE, server.peer())]));
        let outage = Arc::new(ForwardingOutage::default());
        let link = LeaderStream::open(&peers, NODE, outage.clone()).unwrap();
        assert!(answer(&link, 1).await.is_some());
        assert_eq!(answer(&link, ENDS_ANSWERS).await, None, "its fate is unknown");
        assert!(!link.serves(NODE));
        assert!(matches!(send(&link, 2), SendOutcome::Broken));
        assert!(!outage.record_failure(), "the outage has been logged");
        let next = LeaderStream::open(&peers, NODE, outage.clone()).unwrap();
        assert!(answer(&next, 2).await.is_some());
        assert!(outage.record_failure(), "a response ends the outage");
    }
}
