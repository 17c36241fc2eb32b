//! Lists and signals the connections of other nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_proto as proto;
use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::registry::{ActivityRegistry, ConnectionActivity, ConnectionSignal, list_process_ids};

const TOPIC: &str = "postgres-activity";
const REQUEST_TIME_MAX: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Serialize, Deserialize)]
enum PeerRequest {
    /// The response is a [`NodeReport`].
    List,
    /// The response tells whether the connection exists.
    Signal { process_id: i32, signal: ConnectionSignal },
}

#[derive(Serialize, Deserialize)]
struct NodeReport {
    endpoint: ConnectionEndpoint,
    connections: Vec<ConnectionActivity>,
}

/// The PostgreSQL port of a node.
#[derive(Serialize, Deserialize, ToSchema)]
pub(crate) struct ConnectionEndpoint {
    node: u64,
    /// `host:port`, or null if the port is closed.
    address: Option<String>,
    /// Whether it offers TLS.
    tls: bool,
}

/// The PostgreSQL ports and connections of a cluster.
#[derive(Default, Serialize, ToSchema)]
pub(crate) struct ConnectionList {
    nodes: Vec<ConnectionEndpoint>,
    /// The nodes that did not respond. Their connections are missing.
    unreachable_nodes: Vec<u64>,
    /// The connection string with the well-known login of a local development node.
    pub(crate) local_url: Option<String>,
    /// The CA certificates, in PEM format, that verify the nodes under their own names.
    pub(crate) ca_certificate: Option<String>,
    /// The domains of the certificate that the cluster orders through ACME.
    pub(crate) domains: Option<Vec<String>>,
    pub(crate) connections: Vec<ConnectionActivity>,
}

impl ConnectionList {
    /// Adds what only the leader knows: the progress and the blockers of each connection.
    pub(crate) fn add_transactions(&mut self, report: &proto::ConnectionResponse) {
        for connection in &mut self.connections {
            connection.rows_written = report.written_rows.get(&(connection.pid as u32)).copied();
        }
        for lock in report.locks.iter().filter(|lock| !lock.blocking_process_ids.is_empty()) {
            if let Some(waiter) =
                self.connections.iter_mut().find(|it| it.pid as u32 == lock.process_id)
            {
                waiter.blocked_by.extend(&lock.blocking_process_ids);
            }
        }
    }
}

/// Responds to all nodes, including this one, until it stops.
pub(crate) async fn serve_peer_requests(state: ApiState) {
    let mut inbox = state.messages().inbox(TOPIC);
    let stopped = state.handle().watch_stop();
    let registry = state.service::<ActivityRegistry>();
    while let Some(Some(message)) = stopped.run_until_cancelled(inbox.next()).await {
        let response = serde_json::from_slice(&message.body).and_then(|request| match request {
            PeerRequest::List => serde_json::to_vec(&NodeReport {
                endpoint: ConnectionEndpoint {
                    node: state.node_id(),
                    address: registry.address.get().cloned(),
                    tls: state.options().https,
                },
                connections: registry.list(),
            }),
            PeerRequest::Signal { process_id, signal } => {
                serde_json::to_vec(&registry.signal(process_id, signal))
            }
        });
        message.answer(response.unwrap_or_default());
    }
}

fn list_nodes(state: &ApiState) -> Vec<u64> {
    let mut nodes = state.messages().others();
    nodes.push(state.node_id());
    nodes.sort_unstable();
    nodes
}

async fn ask_node<T: DeserializeOwned>(
    state: &ApiState,
    node: u64,
    request: PeerRequest,
) -> Result<T, Problem> {
    let body = serde_json::to_vec(&request).map_err(Problem::internal)?;
    let response = state.messages().ask(node, TOPIC, body, REQUEST_TIME_MAX).await;
    let response =
        response.map_err(|error| Problem::new(Code::NodeUnanswered, error.to_string()))?;
    serde_json::from_slice(&response).map_err(Problem::internal)
}

pub(crate) async fn list_connections(state: &ApiState) -> ConnectionList {
    let requests = list_nodes(state).into_iter().map(|node| async move {
        ask_node::<NodeReport>(state, node, PeerRequest::List).await.map_err(|_| node)
    });
    let mut list = ConnectionList::default();
    for response in futures::future::join_all(requests).await {
        match response {
            Ok(report) => {
                list.nodes.push(report.endpoint);
                list.connections.extend(report.connections);
            }
            Err(node) => list.unreachable_nodes.push(node),
        }
    }
    list
}

pub(crate) async fn describe_transactions(
    state: &ApiState,
) -> Result<proto::ConnectionResponse, Problem> {
    Ok(state.handle().describe_transactions(state.options().read_timeout).await?)
}

/// Closes the connections of `roles` that keep anyone else waiting for a lock, on all nodes.
pub(crate) fn disconnect_roles(state: ApiState, roles: Vec<String>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        // The caller repeats this for as long as it has to wait, so failures can be ignored.
        let Ok(transactions) = describe_transactions(&state).await else { return };
        let connections = list_connections(&state).await.connections;
        let of_roles = connections.iter().filter(|it| roles.contains(&it.user));
        let pids: BTreeSet<u32> = of_roles.map(|it| it.pid.cast_unsigned()).collect();
        let of_others = transactions.locks.iter().filter(|it| !pids.contains(&it.process_id));
        let blockers: BTreeSet<u32> =
            of_others.flat_map(|it| &it.blocking_process_ids).copied().collect();
        for pid in &pids & &blockers {
            let _ = signal_connection(&state, pid.cast_signed(), ConnectionSignal::Terminate).await;
        }
    })
}

/// Sends `signal` to a connection on any node. Returns whether the connection exists.
pub(crate) async fn signal_connection(
    state: &ApiState,
    process_id: i32,
    signal: ConnectionSignal,
) -> Result<bool, Problem> {
    for node in list_nodes(state) {
        if list_process_ids(node).contains(&process_id)
            && ask_node::<bool>(state, node, PeerRequest::Signal { process_id, signal }).await?
        {
            return Ok(true);
        }
    }
    Ok(false)
}
