//! Connections to the other nodes: one per kind of traffic, so that heartbeats never queue behind
//! entries, snapshots or commands. They connect lazily and reconnect after a failure.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::sync::Arc;

use aerodb_proto::peer_client::PeerClient;
use futures::future::BoxFuture;
use hyper::rt::Executor;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tonic::transport::{Channel, Endpoint, Uri};

use super::connector::{Connector, Traffic};
use super::options::{
    CONNECTION_WINDOW_BYTES, FRAME_BYTES_MAX, MESSAGE_BYTES_MAX, NetworkOptions,
    STREAM_WINDOW_BYTES,
};
use crate::base::runtime::spawn::Spawner;

/// A client for one connection. Clones share it.
pub(crate) type PeerRpcClient = PeerClient<Channel>;

/// Purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    /// Entries.
    Replication,
    /// Small, latency-sensitive calls: heartbeats, votes, leadership transfers, ReadIndex, status.
    Control,
    /// Snapshots.
    Snapshot,
    /// Commands forwarded to the leader.
    Forward,
    /// Messages between services.
    Messages,
}

impl Lane {
    fn traffic(self) -> Traffic {
        match self {
            Self::Replication | Self::Control => Traffic::Raft,
            Self::Snapshot | Self::Forward | Self::Messages => Traffic::Other,
        }
    }
}

/// The connections to one node at one address.
#[derive(Clone)]
pub(crate) struct Lanes {
    addr: Arc<str>,
    replication: PeerRpcClient,
    control: PeerRpcClient,
    snapshot: PeerRpcClient,
    forward: PeerRpcClient,
    messages: PeerRpcClient,
}

impl Lanes {
    pub(crate) fn client(&self, lane: Lane) -> PeerRpcClient {
        match lane {
            Lane::Replication => self.replication.clone(),
            Lane::Control => self.control.clone(),
            Lane::Snapshot => self.snapshot.clone(),
            Lane::Forward => self.forward.clone(),
            Lane::Messages => self.messages.clone(),
        }
    }
}

impl fmt::Debug for Lanes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Lanes({})", self.addr)
    }
}

/// Runs a connection's tasks on the consensus thread, whichever thread opened it.
struct ConsensusExecutor(Arc<dyn Spawner>);

impl Executor<BoxFuture<'static, ()>> for ConsensusExecutor {
    fn execute(&self, task: BoxFuture<'static, ()>) {
        self.0.consensus(task);
    }
}

/// Runs a connection's tasks on the client threads, whichever thread opened it.
struct ClientExecutor(Handle);

impl Executor<BoxFuture<'static, ()>> for ClientExecutor {
    fn execute(&self, task: BoxFuture<'static, ()>) {
        self.0.spawn(task);
    }
}

/// The connections to all nodes.
pub(crate) struct PeerConnections {
    connector: Arc<dyn Connector>,
    spawner: Arc<dyn Spawner>,
    client_runtime: Handle,
    options: NetworkOptions,
    nodes: Mutex<BTreeMap<u64, Lanes>>,
}

impl PeerConnections {
    /// Must be called on the Tokio runtime that serves clients.
    pub(crate) fn new(
        connector: Arc<dyn Connector>,
        spawner: Arc<dyn Spawner>,
        options: NetworkOptions,
    ) -> Self {
        Self {
            connector,
            spawner,
            client_runtime: Handle::current(),
            options,
            nodes: Mutex::default(),
        }
    }

    /// Whether this node presents a certificate to its peers.
    pub(crate) fn has_certificate(&self) -> bool {
        self.connector.certificate_expires_ms().is_some()
    }

    pub(crate) fn options(&self) -> &NetworkOptions {
        &self.options
    }

    /// The connections to node `id` at `addr`. They are reopened if its address has changed.
    pub(crate) fn connections_to(&self, id: u64, addr: &str) -> Lanes {
        let mut nodes = self.nodes.lock();
        match nodes.get(&id) {
            Some(lanes) if *lanes.addr == *addr => lanes.clone(),
            _ => {
                let lanes = self.open(addr);
                nodes.insert(id, lanes.clone());
                lanes
            }
        }
    }

    /// A client for node `id` at `addr`.
    pub(crate) fn client(&self, id: u64, addr: &str, lane: Lane) -> PeerRpcClient {
        self.connections_to(id, addr).client(lane)
    }

    /// A client for a node known only by its address, for status and join requests.
    pub(crate) fn client_at_address(&self, addr: &str) -> PeerRpcClient {
        self.open_channel(addr.into(), Lane::Control)
    }

    fn open(&self, addr: &str) -> Lanes {
        let addr: Arc<str> = addr.into();
        let open = |lane| self.open_channel(addr.clone(), lane);
        Lanes {
            replication: open(Lane::Replication),
            control: open(Lane::Control),
            snapshot: open(Lane::Snapshot),
            forward: open(Lane::Forward),
            messages: open(Lane::Messages),
            addr: addr.clone(),
        }
    }

    fn open_channel(&self, addr: Arc<str>, lane: Lane) -> PeerRpcClient {
        let traffic = lane.traffic();
        let (connector, limit) = (self.connector.clone(), self.options.connect_timeout);
        // The endpoint's URI is never resolved: `connector` uses `addr` for every connection
        // attempt.
        let connect = tower::service_fn(move |_: Uri| {
            let connecting = connector.connect(&addr, traffic);
            async move {
                match tokio::time::timeout(limit, connecting).await {
                    Ok(connected) => connected.map(TokioIo::new),
                    Err(_) => Err(io::Error::new(
                        io::ErrorKind::TimedOut,
                        format!("connection timed out after {limit:?}"),
                    )),
                }
            }
        });
        PeerClient::new(self.build_endpoint(lane).connect_with_connector_lazy(connect))
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    fn build_endpoint(&self, lane: Lane) -> Endpoint {
        let (probe_interval, probe_timeout) = match lane {
            Lane::Control => (self.options.keepalive_interval, self.options.keepalive_timeout),
            // A keepalive ping with a long timeout need not be sent often.
            Lane::Replication | Lane::Snapshot | Lane::Forward | Lane::Messages => {
                (self.options.keepalive_timeout_bulk, self.options.keepalive_timeout_bulk)
            }
        };
        let endpoint = Endpoint::from_static("http://aerodb.peer");
        let endpoint = match lane.traffic() {
            Traffic::Raft => endpoint.executor(ConsensusExecutor(self.spawner.clone())),
            // Snapshots must not delay heartbeats. Tasks that await command responses run on the
            // client threads, so the task that wakes them runs there too.
            Traffic::Other => endpoint.executor(ClientExecutor(self.client_runtime.clone())),
        };
        endpoint
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(FRAME_BYTES_MAX)
            .http2_keep_alive_interval(probe_interval)
            .keep_alive_timeout(probe_timeout)
            .keep_alive_while_idle(true)
    }
}

impl fmt::Debug for PeerConnections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Channels").field("nodes", &*self.nodes.lock()).finish_non_exhaustive()
    }
}
