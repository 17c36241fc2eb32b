//! Pipelined replication over one bidirectional stream: requests are sent without waiting, and
//! responses arrive in the same order.
//!
//! openraft's request stream is polled only here, and tonic gets the receiving end of a channel. If
//! tonic owned the request stream, it would outlive the response stream until the connection
//! noticed, and hold resources that the next stream needs.

use std::collections::VecDeque;
use std::time::Duration;

use aerodb_proto as proto;
use futures::stream::{self, BoxStream, Stream, StreamExt};
use openraft::RPCTypes;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use crate::storage::state_machine::effect_bytes;

use super::channels::PeerRpcClient;
use super::client::PeerLink;
use super::commit_delay::CommitDelay;
use super::errors::{self, RpcError};
use super::wire::{self, Append, AppendResult};

/// Opens a stream to the node, sends `input` and returns the responses. `stall_timeout` limits the
/// wait for each response.
pub(crate) async fn open<S>(
    link: &PeerLink,
    mut client: PeerRpcClient,
    mut input: S,
    stall_timeout: Duration,
) -> Result<BoxStream<'static, Result<AppendResult, RpcError>>, RpcError>
where
    S: Stream<Item = Append> + Send + Unpin + 'static,
{
    // openraft can back off inside `input` while a node is unreachable, so do not connect before
    // there is a request.
    let Some(first) = input.next().await else { return Ok(stream::empty().boxed()) };
    let (requests, outgoing) = mpsc::channel(link.options().append_in_flight_max);
    let opening = client.append(ReceiverStream::new(outgoing));
    let responses = match tokio::time::timeout(stall_timeout, opening).await {
        Ok(opened) => opened.map_err(|status| errors::from_status(&status))?.into_inner(),
        Err(_) => return Err(link.timeout(RPCTypes::AppendEntries, stall_timeout)),
    };
    let mut pipeline = Pipeline {
        link: link.clone(),
        input: Some(input),
        requests: Some(requests),
        responses,
        in_flight: VecDeque::new(),
        in_flight_bytes: 0,
        last_response_at: Instant::now(),
        stall_timeout,
        commit_delay: CommitDelay::default(),
        delayed_notice: None,
        sent_commit: 0,
    };
    pipeline.send(first);
    Ok(stream::unfold(Some(pipeline), |pipeline| async move {
        let mut pipeline = pipeline?;
        match pipeline.next().await? {
            Ok(Ok(matched)) => Some((Ok(Ok(matched)), Some(pipeline))),
            // A rejection or failure ends the stream.
            last => Some((last, None)),
        }
    })
    .boxed())
}

/// A stream and its in-flight requests.
struct Pipeline<S> {
    link: PeerLink,
    /// None once it has ended.
    input: Option<S>,
    /// `None` once the input has ended, which makes the node close its response stream.
    requests: Option<mpsc::Sender<proto::AppendRequest>>,
    responses: Streaming<proto::AppendResponse>,
    /// Requests that await a response, oldest first.
    in_flight: VecDeque<PendingAppend>,
    in_flight_bytes: usize,
    /// When the last response arrived.
    last_response_at: Instant,
    stall_timeout: Duration,
    commit_delay: CommitDelay,
    /// A commit notice, which is a request without entries, and when to send it unless a later
    /// request replaces it.
    delayed_notice: Option<(Append, Instant)>,
    /// The commit index in the latest request that was sent.
    sent_commit: u64,
}

/// A request that awaits a response.
struct PendingAppend {
    sent: Instant,
    bytes: usize,
    /// The index of its first entry, if it has entries.
    first_index: Option<u64>,
}

/// The next event on a stream.
enum PipelineEvent {
    Request(Option<Append>),
    Response(Result<Option<proto::AppendResponse>, tonic::Status>),
    NoticeDue,
    Stalled,
    /// An entry in flight is no longer kept.
    Released,
}

impl<S: Stream<Item = Append> + Send + Unpin> Pipeline<S> {
    /// The next response, or `None` once the input has ended and every request has its response.
    async fn next(&mut self) -> Option<Result<AppendResult, RpcError>> {
        loop {
            match self.wait().await {
                PipelineEvent::Request(Some(request)) if self.needs_snapshot(&request) => {
                    return Some(Err(report_purged_log()));
                }
                PipelineEvent::Released => return Some(Err(report_purged_log())),
                PipelineEvent::Request(Some(request)) => self.send_or_delay(request),
                PipelineEvent::Request(None) => {
                    self.send_delayed_notice();
                    (self.input, self.requests) = (None, None);
                }
                PipelineEvent::NoticeDue => self.send_delayed_notice(),
                PipelineEvent::Response(Ok(Some(response))) => {
                    return Some(self.handle_response(&response));
                }
                PipelineEvent::Response(Ok(None))
                    if self.input.is_none() && self.in_flight.is_empty() =>
                {
                    return None;
                }
                PipelineEvent::Response(Ok(None)) => {
                    return Some(Err(errors::broken("the node closed the stream")));
                }
                PipelineEvent::Response(Err(status)) => {
                    return Some(Err(errors::from_status(&status)));
                }
                PipelineEvent::Stalled => {
                    return Some(Err(self
                        .link
                        .timeout(RPCTypes::AppendEntries, self.stall_timeout)));
                }
            }
        }
    }

    async fn wait(&mut self) -> PipelineEvent {
        let (deadline, has_capacity) = (self.deadline(), self.has_capacity());
        let (input, responses) = (&mut self.input, &mut self.responses);
        let request = async {
            match input {
                Some(input) if has_capacity => input.next().await,
                _ => std::future::pending().await,
            }
        };
        let notice_due = self.delayed_notice.as_ref().map(|(_, due)| *due);
        let awaited_commit = &self.link.awaited_commit;
        let sent_commit = self.sent_commit;
        let notice = async move {
            match notice_due {
                Some(due) => awaited_commit.wait_until_due(sent_commit, due).await,
                None => std::future::pending().await,
            }
        };
        let stall = async move {
            match deadline {
                Some(deadline) => tokio::time::sleep_until(deadline).await,
                None => std::future::pending().await,
            }
        };
        let oldest_entry = self.in_flight.iter().find_map(|request| request.first_index);
        let retention = &self.link.retention;
        let released = async move {
            match oldest_entry {
                Some(index) => retention.wait_until_released(index).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            response = responses.message() => PipelineEvent::Response(response),
            request = request => PipelineEvent::Request(request),
            () = notice => PipelineEvent::NoticeDue,
            () = stall => PipelineEvent::Stalled,
            () = released => PipelineEvent::Released,
        }
    }

    /// Whether a request is empty because the next entries were purged. openraft would repeat it
    /// forever, because it switches to a snapshot only after this stream ends. A stream's first
    /// request is always sent, because it may be a one-time probe for where the logs match.
    fn needs_snapshot(&self, request: &Append) -> bool {
        let next = request.prev_log_id.map_or(0, |id| id.index() + 1);
        request.entries.is_empty() && next < self.link.retention.first_kept()
    }

    /// The response deadline of the oldest in-flight request, if any.
    fn deadline(&self) -> Option<Instant> {
        let oldest = self.in_flight.front()?;
        let rate = self.link.options().append_bytes_per_second_min.max(1);
        let transfer_time = Duration::from_millis(self.in_flight_bytes as u64 * 1000 / rate);
        Some(oldest.sent.max(self.last_response_at) + self.stall_timeout + transfer_time)
    }

    fn has_capacity(&self) -> bool {
        let options = self.link.options();
        self.in_flight.is_empty()
            || (self.in_flight.len() < options.append_in_flight_max
                && self.in_flight_bytes < options.append_in_flight_bytes_max)
    }

    /// openraft matches responses to requests by log ID, so a replaced notice needs no response.
    fn send_or_delay(&mut self, request: Append) {
        self.delayed_notice = None;
        if !request.entries.is_empty() {
            self.commit_delay.record_entries(Instant::now());
        } else if let Some(due) = self.commit_delay.record_notice(Instant::now()) {
            self.delayed_notice = Some((request, due));
            return;
        }
        self.send(request);
    }

    /// There is room for the notice, because nothing has been sent since it was accepted.
    fn send_delayed_notice(&mut self) {
        if let Some((notice, _)) = self.delayed_notice.take() {
            self.send(notice);
        }
    }

    fn send(&mut self, request: Append) {
        self.sent_commit = request.leader_commit.map_or(0, |id| id.index());
        let bytes: usize = request.entries.iter().map(effect_bytes).sum();
        if let Some(requests) = &self.requests {
            // The channel's capacity is the in-flight limit, so it is never full. If it is closed,
            // the stream has failed and its response side reports why.
            let _ = requests.try_send(self.link.announce(&request));
        }
        self.in_flight.push_back(PendingAppend {
            sent: Instant::now(),
            bytes,
            first_index: request.entries.first().map(|entry| entry.log_id.index()),
        });
        self.in_flight_bytes += bytes;
    }

    fn handle_response(
        &mut self,
        response: &proto::AppendResponse,
    ) -> Result<AppendResult, RpcError> {
        let Some(request) = self.in_flight.pop_front() else {
            return Err(errors::broken("the node sent an unexpected response"));
        };
        self.in_flight_bytes -= request.bytes;
        self.last_response_at = Instant::now();
        wire::appended_from_wire(response).map_err(|status| errors::from_status(&status))
    }
}

/// The error that ends a stream whose next entries are no longer kept.
fn report_purged_log() -> RpcError {
    tracing::debug!("the log was purged under an append stream");
    errors::broken(
        "the node needs a snapshot because the log entries that it is missing have been purged",
    )
}
