//! Receives the requests of connections on the leader, and grants, renews and ends their leases.
//!
//! A *lease* keeps a connection's transaction and locks alive on the leader while the connection's
//! node renews it. An *epoch* is an uninterrupted period in which this node is the leader.

use std::sync::Arc;

use aerodb_proto::connection_request::Action;
use aerodb_proto::{ConnectionFailure, ConnectionRequest, ConnectionResponse};
use prost::Message as _;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::hosted::{HostedConnection, LeaseContext};
use super::limits::{LEASE_EXPIRY, LEASES_MAX};
use super::registry::{GrantedLease, LeaseKey};
use super::{LARGE_REQUEST_TOPIC, REQUEST_TOPIC};
use crate::messages::Message;
use crate::node::RaftNode;

/// Serves requests until the node stops.
pub(crate) fn start(node: &Arc<RaftNode>) {
    super::revocation::start(node);
    for topic in [REQUEST_TOPIC, LARGE_REQUEST_TOPIC] {
        let mut inbox = node.network.messages.inbox(topic);
        let node = node.clone();
        tokio::spawn(async move {
            while let Some(Some(message)) = node.upkeep.stop.run_until_cancelled(inbox.next()).await
            {
                dispatch(&node, message);
            }
        });
    }
}

/// Handles cancellations and the messages about a lease. Each other request gets a task.
fn dispatch(node: &Arc<RaftNode>, message: Message) {
    let Ok(request) = ConnectionRequest::decode(message.body.clone()) else {
        return respond(message, ConnectionFailure::Lost);
    };
    let Some(registry) = node.consensus.proposer.host().find_registry(request.term) else {
        return respond(message, ConnectionFailure::Lost);
    };
    if matches!(request.action, Some(Action::ListLocks(_))) {
        return node.storage.spawner.blocking(Box::new(move || {
            message.answer(registry.describe_transactions().encode_to_vec());
        }));
    }
    let key = LeaseKey { node_id: message.from, lease_id: request.lease_id };
    if !matches!(
        request.action,
        Some(Action::Cancel(_) | Action::EndLease(_) | Action::RenewLease(_))
    ) {
        let AdmittedRequest { connection, cancel } = match admit(node, message.from, &request) {
            Ok(admitted) => admitted,
            Err(failure) => return respond(message, failure),
        };
        tokio::spawn(async move {
            let response = connection.lock().await.serve_message(&request, cancel).await;
            message.answer(response);
        });
        return;
    }
    let mut leases = registry.leases.lock();
    let Some(lease) = leases.get_mut(&key).filter(|lease| !lease.ended.is_cancelled()) else {
        return respond(message, ConnectionFailure::Lost);
    };
    match request.action {
        Some(Action::Cancel(_)) if request.number == lease.number => lease.cancel.cancel(),
        // The cancellation is for another request than the current one.
        Some(Action::Cancel(_)) => {}
        Some(Action::EndLease(_)) => lease.ended.cancel(),
        Some(Action::RenewLease(_)) if !lease.is_renewable => {
            respond(message, ConnectionFailure::Lost)
        }
        Some(Action::RenewLease(_)) => {
            lease.expires = Instant::now() + LEASE_EXPIRY;
            let ended = lease.ended.clone();
            let context =
                LeaseContext { node: node.clone(), registry: registry.clone(), key, ended };
            tokio::spawn(confirm_renewal(context, request.supported_term, message));
        }
        _ => respond(message, ConnectionFailure::Lost),
    }
}

/// An ordered request that may run.
pub(super) struct AdmittedRequest {
    pub(super) connection: Arc<Mutex<HostedConnection>>,
    /// Cancelled by the client, or with the lease.
    pub(super) cancel: CancellationToken,
}

/// Finds the connection of an *ordered* request from `node_id`. Such requests must have consecutive
/// numbers, and the first one creates the lease.
pub(super) fn admit(
    node: &Arc<RaftNode>,
    node_id: u64,
    request: &ConnectionRequest,
) -> Result<AdmittedRequest, ConnectionFailure> {
    let host = node.consensus.proposer.host();
    let registry = host.find_registry(request.term).ok_or(ConnectionFailure::Lost)?;
    let key = LeaseKey { node_id, lease_id: request.lease_id };
    let mut leases = registry.leases.lock();
    if request.number == 1 && request.begin.is_some() {
        if leases.len() >= LEASES_MAX {
            return Err(ConnectionFailure::TooManyTransactions);
        }
        let ended = registry.ended.child_token();
        let context = LeaseContext { node: node.clone(), registry: registry.clone(), key, ended };
        leases.entry(key).or_insert_with(|| grant_lease(context, request.process_id));
    }
    let lease = leases.get_mut(&key).ok_or(ConnectionFailure::Lost)?;
    if lease.ended.is_cancelled() || request.number != lease.number + 1 {
        return Err(ConnectionFailure::Lost);
    }
    lease.number = request.number;
    lease.cancel = lease.ended.child_token();
    let connection = lease.find_connection().ok_or(ConnectionFailure::Lost)?;
    Ok(AdmittedRequest { connection, cancel: lease.cancel.clone() })
}

fn respond(message: Message, failure: ConnectionFailure) {
    let response = ConnectionResponse { failure: failure.into(), ..ConnectionResponse::default() };
    message.answer(response.encode_to_vec());
}

/// Creates the state of a connection, and starts the task that supervises it.
fn grant_lease(context: LeaseContext, process_id: u32) -> GrantedLease {
    let owner = context.node.consensus.proposer.host().allocate_id();
    let shared = Arc::new(Mutex::new(HostedConnection::new(context.clone(), owner)));
    let connection = Arc::downgrade(&shared);
    let ended = context.ended.clone();
    let expires = Instant::now() + LEASE_EXPIRY;
    tokio::spawn(async move {
        let supervising = HostedConnection::supervise(&shared, &context.ended);
        let expiring = context.ended.run_until_cancelled(expire_lease(&context, expires));
        tokio::join!(supervising, expiring);
        context.registry.leases.lock().remove(&context.key);
    });
    let cancel = CancellationToken::new();
    GrantedLease {
        owner,
        process_id,
        connection,
        number: 0,
        cancel,
        expires,
        is_renewable: true,
        ended,
    }
}

/// Ends the lease once it is no longer renewed.
async fn expire_lease(context: &LeaseContext, mut expires: Instant) {
    loop {
        sleep_until(expires).await;
        // The lease ends under the mutex, so that no renewal succeeds in between.
        let leases = context.registry.leases.lock();
        match leases.get(&context.key) {
            Some(lease) if lease.expires > expires => expires = lease.expires,
            _ => return context.ended.cancel(),
        }
    }
}

async fn confirm_renewal(context: LeaseContext, supported_term: u64, message: Message) {
    let confirmed = context.confirm_leadership(supported_term).await;
    respond(message, confirmed.err().unwrap_or(ConnectionFailure::None));
}
