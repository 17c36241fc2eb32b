//! Replication over one bidirectional stream: requests go out as they come, answers come back in
//! their order.
//!
//! openraft's stream of requests is polled in here and nowhere else. tonic gets the other end of a
//! channel: were it to hold the requests themselves, they would outlive the answers' stream by the
//! time that the connection needs to notice, and keep what the next stream needs.

use std::collections::VecDeque;
use std::time::Duration;

use aerodb_proto as proto;
use futures::stream::{self, BoxStream, Stream, StreamExt};
use openraft::RPCTypes;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::channels::PeerRpcClient;
use super::client::PeerLink;
use super::errors::{self, RpcError};
use super::wire::{self, Append, AppendResult};

/// Opens a stream to the node and answers `input` over it. `stall` is how long a request may stay
/// unanswered.
pub(crate) async fn open<S>(
    link: &PeerLink,
    mut client: PeerRpcClient,
    mut input: S,
    stall: Duration,
) -> Result<BoxStream<'static, Result<AppendResult, RpcError>>, RpcError>
where
    S: Stream<Item = Append> + Send + Unpin + 'static,
{
    // openraft waits in here when a node cannot be reached: without a request there is no reason to
    // connect.
    let Some(first) = input.next().await else { return Ok(stream::empty().boxed()) };
    let (requests, outgoing) = mpsc::channel(link.options().append_in_flight_max);
    let opening = client.append(ReceiverStream::new(outgoing));
    let answers = match tokio::time::timeout(stall, opening).await {
        Ok(opened) => opened.map_err(|status| errors::from_status(&status))?.into_inner(),
        Err(_) => return Err(link.timeout(RPCTypes::AppendEntries, stall)),
    };
    let mut pipeline = Pipeline {
        link: link.clone(),
        input: Some(input),
        requests: Some(requests),
        answers,
        in_flight: VecDeque::new(),
        in_flight_bytes: 0,
        heard: Instant::now(),
        stall,
    };
    pipeline.send(&first);
    Ok(stream::unfold(Some(pipeline), |pipeline| async move {
        let mut pipeline = pipeline?;
        match pipeline.next().await? {
            Ok(Ok(matched)) => Some((Ok(Ok(matched)), Some(pipeline))),
            // A refusal or a failure is the last word of this stream.
            last => Some((last, None)),
        }
    })
    .boxed())
}

/// One stream and what is under way on it.
struct Pipeline<S> {
    link: PeerLink,
    /// None once it has ended.
    input: Option<S>,
    /// None once the input has ended: the node then ends its answers.
    requests: Option<mpsc::Sender<proto::AppendRequest>>,
    answers: Streaming<proto::AppendResponse>,
    /// Requests that are not answered yet, oldest first.
    in_flight: VecDeque<PendingAppend>,
    in_flight_bytes: usize,
    /// When the last answer came.
    heard: Instant,
    stall: Duration,
}

/// A request that is not answered yet.
struct PendingAppend {
    sent: Instant,
    bytes: usize,
}

/// The next event on a stream.
enum PipelineEvent {
    Request(Option<Append>),
    Answer(Result<Option<proto::AppendResponse>, tonic::Status>),
    Stalled,
}

impl<S: Stream<Item = Append> + Send + Unpin> Pipeline<S> {
    /// The next answer; None when all of an input that ended is answered.
    async fn next(&mut self) -> Option<Result<AppendResult, RpcError>> {
        loop {
            match self.wait().await {
                PipelineEvent::Request(Some(request)) if self.leads_nowhere(&request) => {
                    tracing::debug!("the log was purged under an append stream");
                    return Some(Err(errors::broken(
                        "the node needs a snapshot because the log entries that it is missing have \
                         been purged",
                    )));
                }
                PipelineEvent::Request(Some(request)) => self.send(&request),
                PipelineEvent::Request(None) => (self.input, self.requests) = (None, None),
                PipelineEvent::Answer(Ok(Some(answer))) => return Some(self.answered(&answer)),
                PipelineEvent::Answer(Ok(None))
                    if self.input.is_none() && self.in_flight.is_empty() =>
                {
                    return None;
                }
                PipelineEvent::Answer(Ok(None)) => {
                    return Some(Err(errors::broken("the node closed the stream")));
                }
                PipelineEvent::Answer(Err(status)) => {
                    return Some(Err(errors::from_status(&status)));
                }
                PipelineEvent::Stalled => {
                    return Some(Err(self.link.timeout(RPCTypes::AppendEntries, self.stall)));
                }
            }
        }
    }

    async fn wait(&mut self) -> PipelineEvent {
        let (deadline, room) = (self.deadline(), self.has_room());
        let (input, answers) = (&mut self.input, &mut self.answers);
        let request = async {
            match input {
                Some(input) if room => input.next().await,
                _ => std::future::pending().await,
            }
        };
        let stalled = async {
            match deadline {
                Some(deadline) => tokio::time::sleep_until(deadline).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            answer = answers.message() => PipelineEvent::Answer(answer),
            request = request => PipelineEvent::Request(request),
            () = stalled => PipelineEvent::Stalled,
        }
    }

    /// True for a request without entries because the next ones were purged. openraft would repeat
    /// it for ever: it takes up what it has decided since, to send a snapshot, only once this
    /// stream has ended. The first request of a stream is always sent: it may be a question about
    /// where the logs agree, and is asked once.
    fn leads_nowhere(&self, request: &Append) -> bool {
        let next = request.prev_log_id.map_or(0, |id| id.index() + 1);
        request.entries.is_empty() && next < self.link.log_begins()
    }

    /// Until when the oldest request must be answered, if there is one.
    fn deadline(&self) -> Option<Instant> {
        let oldest = self.in_flight.front()?;
        let rate = self.link.options().append_bytes_per_second_min.max(1);
        let carrying = Duration::from_millis(self.in_flight_bytes as u64 * 1000 / rate);
        Some(oldest.sent.max(self.heard) + self.stall + carrying)
    }

    fn has_room(&self) -> bool {
        let options = self.link.options();
        self.in_flight.is_empty()
            || (self.in_flight.len() < options.append_in_flight_max
                && self.in_flight_bytes < options.append_in_flight_bytes_max)
    }

    fn send(&mut self, request: &Append) {
        let message = wire::append_to_wire(request, self.link.target());
        let bytes = message.entries.iter().map(bytes::Bytes::len).sum();
        if let Some(requests) = &self.requests {
            // The channel holds as many as may be in flight, so it is never full. Closed: the
            // stream broke, and its answers say why.
            let _ = requests.try_send(message);
        }
        self.in_flight.push_back(PendingAppend { sent: Instant::now(), bytes });
        self.in_flight_bytes += bytes;
    }

    fn answered(&mut self, answer: &proto::AppendResponse) -> Result<AppendResult, RpcError> {
        let Some(request) = self.in_flight.pop_front() else {
            return Err(errors::broken("the node sent an unexpected response"));
        };
        self.in_flight_bytes -= request.bytes;
        self.heard = Instant::now();
        wire::appended_from_wire(answer).map_err(|status| errors::from_status(&status))
    }
}
