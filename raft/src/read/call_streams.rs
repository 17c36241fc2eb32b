//! Sends the calls of ReadIndex rounds on one long-lived gRPC stream per peer. A unary call would
//! add headers, trailers, buffers and a task on both nodes to every round.
//!
//! A response proves leadership only for reads that arrived before its own request. A call
//! therefore owns its stream, and puts it back only after the response. A call that is cancelled
//! closes the stream, so that no later call can receive its response.

use std::collections::BTreeMap;

use aerodb_proto::{ReadIndexRequest, ReadIndexResponse, SecondRequest, SecondResponse};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

use crate::network::peers::Peers;
use crate::network::{Lane, PeerRpcClient};

/// A method of the peer service.
type PeerMethod<Request, Response> =
    fn(PeerRpcClient, Request) -> BoxFuture<'static, Result<tonic::Response<Response>, Status>>;

/// A member and its peer address. The address is part of the key, so that a stream to a member's
/// former address is never used after it has moved.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct PeerLocation {
    id: u64,
    addr: String,
}

/// A stream on which every request has had its response.
struct IdleStream<Request, Response> {
    requests: mpsc::UnboundedSender<Request>,
    responses: Streaming<Response>,
}

/// Makes one kind of call, which must be safe to repeat.
pub(super) struct CallStreams<Request, Response> {
    peers: Peers,
    streaming: PeerMethod<UnboundedReceiverStream<Request>, Streaming<Response>>,
    idle: Mutex<BTreeMap<PeerLocation, IdleStream<Request, Response>>>,
}

impl CallStreams<SecondRequest, SecondResponse> {
    /// Creates the streams on which a leader asks voters to confirm (*second*) its leadership.
    pub(super) fn for_voter_checks(peers: Peers) -> Self {
        Self {
            peers,
            streaming: |mut client, requests| {
                Box::pin(async move { client.stream_second(requests).await })
            },
            idle: Mutex::default(),
        }
    }
}

impl CallStreams<ReadIndexRequest, ReadIndexResponse> {
    /// For a follower that asks the leader for read indexes.
    pub(super) fn for_read_indexes(peers: Peers) -> Self {
        Self {
            peers,
            streaming: |mut client, requests| {
                Box::pin(async move { client.stream_read_index(requests).await })
            },
            idle: Mutex::default(),
        }
    }
}

impl<Request: Clone, Response> CallStreams<Request, Response> {
    /// Calls member `id`. Returns `None` if it is unknown or unreachable, or rejects the request.
    pub(super) async fn call(&self, id: u64, request: Request) -> Option<Response> {
        let peer = PeerLocation { id, addr: self.peers.find_peer_addr(id)? };
        let idle = self.idle.lock().remove(&peer);
        if let Some(mut stream) = idle
            && stream.requests.send(request.clone()).is_ok()
            && let Ok(Some(response)) = stream.responses.message().await
        {
            self.idle.lock().insert(peer, stream);
            return Some(response);
        }
        // A stream may have broken long ago, while it was idle, so its failure is not final.
        self.call_on_new_stream(peer, request).await
    }

    /// Opens a stream for `request`, and keeps it for later calls.
    async fn call_on_new_stream(&self, peer: PeerLocation, request: Request) -> Option<Response> {
        let client = self.peers.client_at(peer.id, &peer.addr, Lane::Control);
        let (requests, queued) = mpsc::unbounded_channel();
        // The request follows the headers at once, so opening takes no additional round trip.
        requests.send(request).ok()?;
        let mut responses = (self.streaming)(client, queued.into()).await.ok()?.into_inner();
        let response = responses.message().await.ok()??;
        self.idle.lock().insert(peer, IdleStream { requests, responses });
        Some(response)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::network::fake::{self, NODE, TestPeerServer};

    type VoterCalls = CallStreams<SecondRequest, SecondResponse>;

    async fn start() -> (TestPeerServer, VoterCalls) {
        let server = TestPeerServer::start(fake::FakeRaft::default()).await;
        let peers = fake::peers(BTreeMap::from([(NODE, server.peer())]));
        (server, CallStreams::for_voter_checks(peers))
    }

    /// The test server echoes `asks_lease`, which identifies the request that it responds to.
    async fn echo(calls: &VoterCalls, asks_lease: bool) -> Option<bool> {
        let request = SecondRequest { target: Some(calls.peers.target(NODE)), asks_lease };
        calls.call(NODE, request).await.map(|response| response.grants_lease)
    }

    fn refuse_new_streams(calls: &mut VoterCalls) {
        calls.streaming = |_, _| Box::pin(async { Err(Status::unavailable("refused")) });
    }

    #[tokio::test]
    async fn calls_share_a_stream_that_checks_every_target() {
        let (_server, mut calls) = start().await;
        assert_eq!(echo(&calls, true).await, Some(true));
        refuse_new_streams(&mut calls);
        assert_eq!(echo(&calls, false).await, Some(false));
        let target = Some(calls.peers.target(NODE + 1));
        assert!(calls.call(NODE, SecondRequest { target, asks_lease: false }).await.is_none());
    }

    #[tokio::test]
    async fn response_to_a_cancelled_call_is_never_used() {
        let (_server, calls) = start().await;
        assert_eq!(echo(&calls, true).await, Some(true));
        assert_eq!(echo(&calls, true).now_or_never(), None);
        assert_eq!(echo(&calls, false).await, Some(false));
    }

    #[tokio::test]
    async fn stream_to_a_former_address_is_never_used() {
        let (_server, mut calls) = start().await;
        assert_eq!(echo(&calls, true).await, Some(true));
        let (_moved_server, moved) = start().await;
        calls.peers = moved.peers;
        refuse_new_streams(&mut calls);
        assert_eq!(echo(&calls, true).await, None);
    }
}
