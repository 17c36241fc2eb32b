//! Receives the requests of connections on the leader, and grants, renews and ends their leases.
//!
//! A *lease* keeps a connection's transaction and locks alive on the leader while the connection's
//! node renews it. An *epoch* is an uninterrupted period in which this node is the leader.

use std::sync::Arc;

use aerodb_proto::connection_request::Action;
use aerodb_proto::{ConnectionFailure, ConnectionRequest, ConnectionResponse};
use prost::Message as _;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::hosted::{HostedConnection, LeaseContext};
use super::limits::{LEASE_EXPIRY, LEASES_MAX};
use super::registry::{GrantedLease, HostedRequest, LeaseKey};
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

/// Routes a request to its lease, which the first step creates. Cancellations and the messages
/// about a lease are handled here. The others are *ordered*: they go to the connection's task, and
/// must have consecutive numbers.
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
    let build_context =
        |ended| LeaseContext { node: node.clone(), registry: registry.clone(), key, ended };
    let mut leases = registry.leases.lock();

    // The first request of a connection creates its lease.
    if request.number == 1 && request.begin.is_some() {
        if leases.len() >= LEASES_MAX {
            return respond(message, ConnectionFailure::TooManyTransactions);
        }
        let context = build_context(registry.ended.child_token());
        leases.entry(key).or_insert_with(|| grant_lease(context, request.process_id));
    }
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
            let context = build_context(lease.ended.clone());
            tokio::spawn(confirm_renewal(context, request.supported_term, message));
        }
        _ if request.number == lease.number + 1 => {
            lease.number = request.number;
            lease.cancel = lease.ended.child_token();
            let cancel = lease.cancel.clone();
            // If the task cannot take the request, it gets no response, and its node abandons the
            // lease.
            drop(lease.requests.try_send(HostedRequest { request, message, cancel }));
        }
        _ => respond(message, ConnectionFailure::Lost),
    }
}

fn respond(message: Message, failure: ConnectionFailure) {
    let response = ConnectionResponse { failure: failure.into(), ..ConnectionResponse::default() };
    message.answer(response.encode_to_vec());
}

/// Starts the task of a connection.
fn grant_lease(context: LeaseContext, process_id: u32) -> GrantedLease {
    let owner = context.node.consensus.proposer.host().allocate_id();
    let (requests, receiver) = mpsc::channel(1);
    let ended = context.ended.clone();
    let expires = Instant::now() + LEASE_EXPIRY;
    tokio::spawn(async move {
        let serving = HostedConnection::new(context.clone(), owner).serve(receiver);
        let expiring = context.ended.run_until_cancelled(expire_lease(&context, expires));
        tokio::join!(serving, expiring);
        context.registry.leases.lock().remove(&context.key);
    });
    let cancel = CancellationToken::new();
    GrantedLease {
        owner,
        process_id,
        requests,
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
