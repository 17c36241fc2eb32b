//! Receives the requests of connections on the leader, and grants, renews and ends their leases.
//!
//! A *lease* keeps a connection's transaction and locks alive on the leader while the connection's
//! node renews it. An *epoch* is an uninterrupted period in which this node is the leader.

use std::sync::Arc;

use aerodb_proto::connection_request::Action;
use aerodb_proto::{ConnectionFailure, ConnectionRequest, ConnectionResponse};
use prost::Message as _;
use tokio::sync::{Mutex, OwnedSemaphorePermit, TryAcquireError};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::hosted::{HostedConnection, LeaseContext};
use super::limits::{LEASE_EXPIRY, LEASES_MAX, SMALL_REQUEST_BYTES_MAX};
use super::registry::{ConnectionRegistry, GrantedLease, LeaseKey};
use super::{LARGE_REQUEST_TOPIC, REQUEST_TOPIC};
use crate::messages::Message;
use crate::node::RaftNode;

/// Serves requests until the node stops.
pub(crate) fn start(node: &Arc<RaftNode>) {
    super::revocation::start(node);
    super::copy_source::start(node);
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
        let Ok(reserved) = reserve_role_bytes(&registry, &request, message.body.len()) else {
            // The sender renews its lease while it retries.
            let opened = open_lease(node, &registry, key, &request);
            return respond(message, opened.err().unwrap_or(ConnectionFailure::RoleBusy));
        };
        let AdmittedRequest { connection, cancel } = match admit(node, message.from, &request) {
            Ok(admitted) => admitted,
            Err(failure) => return respond(message, failure),
        };
        tokio::spawn(async move {
            let response = connection.lock().await.serve_message(&request, cancel).await;
            drop(reserved);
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
        Some(Action::RenewLease(_)) => {
            lease.expires = Instant::now() + LEASE_EXPIRY;
            let ended = lease.ended.clone();
            let context =
                LeaseContext { node: node.clone(), registry: registry.clone(), key, ended };
            tokio::spawn(confirm_renewal(context, lease.owner, request.supported_term, message));
        }
        _ => respond(message, ConnectionFailure::Lost),
    }
}

/// The ID of the password of the login role that sent `request`, or else an empty string.
fn read_password_id(request: &ConnectionRequest) -> &str {
    match &request.action {
        Some(Action::Interactive(interactive)) => {
            interactive.caller.as_ref().map_or("", |caller| &caller.password_id)
        }
        _ => "",
    }
}

/// Counts a large request against the share of its login role, if it has one.
fn reserve_role_bytes(
    registry: &ConnectionRegistry,
    request: &ConnectionRequest,
    bytes: usize,
) -> Result<Option<OwnedSemaphorePermit>, TryAcquireError> {
    if bytes <= SMALL_REQUEST_BYTES_MAX {
        return Ok(None);
    }
    let share = registry.find_role_share(read_password_id(request));
    share.map(|share| share.request_bytes.try_acquire_many_owned(bytes as u32)).transpose()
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
    open_lease(node, &registry, key, request)?;
    let mut leases = registry.leases.lock();
    let lease = leases.get_mut(&key).ok_or(ConnectionFailure::Lost)?;
    if lease.ended.is_cancelled() || request.number != lease.number + 1 {
        return Err(ConnectionFailure::Lost);
    }
    lease.number = request.number;
    lease.cancel = lease.ended.child_token();
    let connection = lease.find_connection().ok_or(ConnectionFailure::Lost)?;
    Ok(AdmittedRequest { connection, cancel: lease.cancel.clone() })
}

/// Creates the lease `key` if `request` is its first, unless it exists.
fn open_lease(
    node: &Arc<RaftNode>,
    registry: &Arc<ConnectionRegistry>,
    key: LeaseKey,
    request: &ConnectionRequest,
) -> Result<(), ConnectionFailure> {
    if request.number != 1 || request.begin.is_none() {
        return Ok(());
    }
    let mut leases = registry.leases.lock();
    if leases.len() >= LEASES_MAX as usize {
        return Err(ConnectionFailure::TooManyTransactions);
    }
    let ended = registry.ended.child_token();
    let context = LeaseContext { node: node.clone(), registry: registry.clone(), key, ended };
    leases.entry(key).or_insert_with(|| grant_lease(context, request));
    Ok(())
}

fn respond(message: Message, failure: ConnectionFailure) {
    let response = ConnectionResponse { failure: failure.into(), ..ConnectionResponse::default() };
    message.answer(response.encode_to_vec());
}

/// Creates the state of a connection, and starts the task that supervises it.
fn grant_lease(context: LeaseContext, first: &ConnectionRequest) -> GrantedLease {
    let owner = context.node.consensus.proposer.host().allocate_id();
    let password_id = read_password_id(first);
    let role_share = context.registry.find_role_share(password_id);
    let shared = Arc::new(Mutex::new(HostedConnection::new(context.clone(), owner, role_share)));
    let connection = Arc::downgrade(&shared);
    let ended = context.ended.clone();
    let expires = Instant::now() + LEASE_EXPIRY;
    tokio::spawn(async move {
        context.ended.run_until_cancelled(expire_lease(&context, expires)).await;
        // A running statement is awaited first, because it could still acquire a lock.
        shared.lock().await.release_all();
        context.registry.leases.lock().remove(&context.key);
    });
    let cancel = CancellationToken::new();
    GrantedLease {
        owner,
        process_id: first.process_id,
        role: (!first.is_script).then(|| password_id.to_owned()),
        connection,
        number: 0,
        cancel,
        expires,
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

async fn confirm_renewal(context: LeaseContext, owner: u64, supported_term: u64, message: Message) {
    if let Err(failure) = context.confirm_leadership(supported_term).await {
        return respond(message, failure);
    }
    let is_obstructing = context.registry.is_obstructing(owner);
    message.answer(ConnectionResponse { is_obstructing, ..Default::default() }.encode_to_vec());
}
