//! The joining node's side of a join: it requests an ID before it participates.

use std::collections::BTreeSet;
use std::error::Error;
use std::io::{self, ErrorKind};
use std::time::Duration;

use aerodb_engine::kv::KvStore;
use aerodb_proto as proto;
use futures::future::join_all;
use tokio::time::{sleep, timeout};
use tonic::Status;

use crate::base::runtime::Random;
use crate::base::start_error::StartError;
use crate::network::{NodeIdentity, PeerConnections};
use crate::node::options::Options;
use crate::storage::log::{read_node_record, write_node_record};

/// The timeout of a join request.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// How long to wait for members to report their cluster ID. A node that has data starts without
/// their responses, because they may all be starting.
const CLUSTER_ID_TIMEOUT: Duration = Duration::from_secs(1);
/// The ID of a node that starts on a restored directory without one, as the first member of a new
/// cluster.
const FIRST_ID: u64 = 1;

/// What a data directory contains at startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DataDirContent {
    /// No data yet.
    New,
    /// The state of a former cluster, restored or recovered, which has no members.
    Restored,
    /// The data of a member.
    Data,
}

/// A node's stored identity.
#[derive(Clone, Debug)]
pub(crate) struct StoredNodeIdentity(proto::NodeRecord);

impl StoredNodeIdentity {
    /// Reads the record, and fills in missing fields from the configuration.
    pub(crate) fn load(
        store: &dyn KvStore,
        options: &Options,
        random: &Random,
        content: DataDirContent,
    ) -> Result<Self, StartError> {
        let data_error = |reason: String| StartError::Data {
            dir: options.data_dir.display().to_string(),
            reason,
        };
        let found = read_node_record(store).map_err(|error| data_error(error.to_string()))?;
        let mut own = found.clone().unwrap_or_default();
        if own.node_id != 0 && options.node_id != 0 && own.node_id != options.node_id {
            return Err(StartError::OtherNode {
                dir: options.data_dir.display().to_string(),
                id: own.node_id,
                wanted: options.node_id,
            });
        }
        if own.node_id != 0 && options.node_id == 0 && !own.joined && content == DataDirContent::New
        {
            let id = own.node_id;
            return Err(StartError::Options(format!(
                "{} was created for node {id}, an initial member of a cluster that has not \
                 started yet: start it with --node-id {id} and --peers, or use an empty data \
                 directory to join another cluster",
                options.data_dir.display()
            )));
        }
        if own.node_id == 0 {
            own.node_id = options.node_id;
        }
        if own.node_id == 0 && content == DataDirContent::Restored {
            own.node_id = FIRST_ID;
        }
        if own.node_id == 0 && content == DataDirContent::Data {
            let why = "the data belongs to an initial member and does not record its node ID: \
                       specify it with --node-id";
            return Err(data_error(why.to_owned()));
        }
        if own.incarnation == 0 {
            own.incarnation = generate_incarnation(random);
        }
        if content != DataDirContent::Data {
            own.peer_addr.clone_from(&options.peer_addr);
        }
        if content == DataDirContent::Restored {
            // Moves in the former cluster do not apply to the new one.
            own.generation = 0;
            own.rejoins_as_voter = false;
            own.address_overrides.clear();
        }
        if found.as_ref() != Some(&own) {
            write_node_record(store, &own).map_err(|error| data_error(error.to_string()))?;
        }
        Ok(Self(own))
    }

    /// The record as it was at startup, or after a move.
    pub(super) fn record(&self) -> &proto::NodeRecord {
        &self.0
    }

    /// Changes the stored record durably.
    pub(super) fn update(
        store: &dyn KvStore,
        change: impl FnOnce(&mut proto::NodeRecord),
    ) -> io::Result<Self> {
        let mut record = read_node_record(store)?.unwrap_or_default();
        change(&mut record);
        write_node_record(store, &record)?;
        Ok(Self(record))
    }

    pub(crate) fn node_id(&self) -> u64 {
        self.0.node_id
    }

    /// The recorded cluster ID; empty if there is none.
    pub(crate) fn cluster_id(&self) -> &str {
        &self.0.cluster_id
    }

    /// The random ID of the data directory, by which the leader recognizes a repeated join.
    pub(crate) fn incarnation(&self) -> u64 {
        self.0.incarnation
    }

    /// Whether the node's ID was or will be assigned by the cluster.
    pub(crate) fn is_joining(&self) -> bool {
        self.0.joined || self.0.node_id == 0
    }
}

/// A random, nonzero ID for a data directory.
pub(super) fn generate_incarnation(random: &Random) -> u64 {
    let mut bytes = [0; 8];
    random(&mut bytes);
    u64::from_le_bytes(bytes).max(1)
}

/// Checks that the data belongs to the same cluster as the members given with `--join`.
/// Unresponsive members are ignored.
///
/// # Errors
/// If members respond, and none of them is in the cluster that the data belongs to.
pub(crate) async fn check_cluster(
    options: &Options,
    channels: &PeerConnections,
    identity: &NodeIdentity,
) -> Result<(), StartError> {
    let own = identity.cluster_id();
    if own.is_empty() || options.join.is_empty() {
        return Ok(());
    }
    let asked = options.join.iter().map(|addr| async move {
        let request =
            proto::StatusRequest { target: Some(identity.target(0)), ..Default::default() };
        let mut client = channels.client_at_address(addr);
        let response = timeout(CLUSTER_ID_TIMEOUT, client.status(request)).await.ok()?.ok()?;
        Some(response.into_inner().cluster_id).filter(|id| !id.is_empty())
    });
    let found: BTreeSet<String> = join_all(asked).await.into_iter().flatten().collect();
    if found.is_empty() || found.contains(&*own) {
        tracing::info!(
            cluster = &*own,
            "this node already has data and remains in its cluster; --join only applies to an \
             empty data directory"
        );
        return Ok(());
    }
    let (dir, other) =
        (options.data_dir.display(), found.into_iter().collect::<Vec<_>>().join(", "));
    Err(StartError::Refused(format!(
        "{dir} contains data of cluster {own}, but --join points to a node of cluster {other}: \
         to join that cluster, start with an empty data directory; to stay in the current \
         cluster, omit --join"
    )))
}

/// Sends join requests to the configured members until one responds. Returns the assigned ID.
///
/// # Errors
/// If the cluster rejects the node.
pub(crate) async fn join(
    options: &Options,
    own: &StoredNodeIdentity,
    store: &dyn KvStore,
    channels: &PeerConnections,
    identity: &NodeIdentity,
) -> Result<u64, StartError> {
    let mut addresses = options.join.iter().cycle();
    loop {
        let Some(addr) = addresses.next() else {
            let why =
                "this node has no data and is not in a cluster: specify a member's address with \
                 --join"
                    .to_owned();
            return Err(StartError::Options(why));
        };
        let request = proto::JoinRequest {
            target: Some(identity.target(0)),
            incarnation: own.incarnation(),
            http_addr: options.http_addr.clone(),
            peer_addr: options.peer_addr.clone(),
            learner: options.learner,
            replaces: options.replaces,
            join_token: options.join_token.clone(),
            ..Default::default()
        };
        let why = match timeout(JOIN_TIMEOUT, channels.client_at_address(addr).join(request)).await
        {
            Ok(Ok(response)) => {
                let response = response.into_inner();
                if !response.refused.is_empty() {
                    return Err(StartError::Refused(response.refused));
                }
                let cluster_id = response.cluster_id.clone();
                let record = proto::NodeRecord {
                    node_id: response.node_id,
                    joined: true,
                    cluster_id,
                    ..own.0.clone()
                };
                let written = write_node_record(store, &record);
                written.map_err(|error| StartError::Raft(error.to_string()))?;
                identity.set_node_id(response.node_id);
                identity.set_cluster_id(&response.cluster_id);
                tracing::info!(node = response.node_id, "this node is joining the cluster");
                return Ok(response.node_id);
            }
            Ok(Err(status)) => describe_failure(&status, channels.has_certificate()),
            Err(_) => "no response".to_owned(),
        };
        if options
            .starting
            .set_step(&format!("this node is requesting to join the cluster through {addr}: {why}"))
        {
            tracing::info!(addr, why, "requesting to join the cluster");
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Describes a failed join request. A member that uses TLS closes connections from a node without a
/// certificate.
pub(super) fn describe_failure(status: &Status, has_certificate: bool) -> String {
    let Some(cause) = std::iter::successors(status.source(), |cause| (*cause).source()).last()
    else {
        return status.message().to_owned();
    };
    let broke = cause.downcast_ref::<io::Error>().is_none_or(|error| {
        matches!(
            error.kind(),
            ErrorKind::BrokenPipe | ErrorKind::ConnectionReset | ErrorKind::UnexpectedEof
        )
    });
    if broke && !has_certificate {
        "the member closed the connection; if the members use certificates, this node also \
             needs one (--cert-dir)"
            .to_owned()
    } else {
        cause.to_string()
    }
}
