//! Ends the advisory locks of earlier leaders before a new leader grants any.
//!
//! Locks are not replicated, so the new leader asks every node to disconnect the clients that hold
//! them. A connection's locks last only while its node renews a *lease* with the leader. If a node
//! does not respond, the new leader therefore waits until those leases must have expired.
//!
//! If the previous leader is running, it reports which nodes had leases. A leadership transfer then
//! need not wait for a node that has been down for a while.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use aerodb_engine::planted;
use aerodb_proto::{EarlierLocks, LockRevocation, LockRevocationResponse};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use prost::Message as _;
use tokio::time::{sleep, timeout};

use super::limits::{LEASE_EXPIRY, REVOCATION_RETRY_DELAY, REVOCATION_WAIT_MAX};
use super::registry::ConnectionRegistry;
use crate::messages::Message;
use crate::node::RaftNode;

const REVOCATION_TOPIC: &str = "lock-revocations";

/// Starts the task that responds to revocations, and the task that sends them whenever this node
/// becomes the leader. Both run until the node stops.
pub(super) fn start(node: &Arc<RaftNode>) {
    let stop = &node.upkeep.stop;
    tokio::spawn(stop.clone().run_until_cancelled_owned(serve_revocations(node.clone())));
    tokio::spawn(stop.clone().run_until_cancelled_owned(revoke_in_each_epoch(node.clone())));
}

async fn serve_revocations(node: Arc<RaftNode>) {
    let mut inbox = node.network.messages.inbox(REVOCATION_TOPIC);
    while let Some(message) = inbox.next().await {
        // After this time, the leader no longer needs a response.
        let _ = timeout(LEASE_EXPIRY, confirm_revocation(&node, message)).await;
    }
}

/// Responds to a new leader once no client of this node relies on a lock from an earlier term.
async fn confirm_revocation(node: &RaftNode, message: Message) -> Option<()> {
    let term = LockRevocation::decode(message.body.clone()).ok()?.term;
    // Wait until this node knows the new term. Its earlier leases are lost from then on, so no
    // connection can claim their locks any more.
    node.consensus.leadership.clone().wait_for(|now| now.term >= term).await.ok()?;
    let host = node.consensus.proposer.host();
    host.claims.wait_until_none_before(term).await;
    let response = LockRevocationResponse { holders: host.find_earlier_holders(term) };
    message.answer(response.encode_to_vec());
    Some(())
}

/// Revokes the locks of earlier leaders at the start of each *epoch*, a period in which this node
/// is the leader.
async fn revoke_in_each_epoch(node: Arc<RaftNode>) {
    let mut epochs = node.consensus.proposer.host().current.subscribe();
    epochs.mark_changed();
    while epochs.changed().await.is_ok() {
        let Some(registry) = epochs.borrow_and_update().clone() else { continue };
        if registry.locks.earlier_locks() != EarlierLocks::Released {
            registry.ended.run_until_cancelled(revoke_earlier_locks(&node, &registry)).await;
        }
    }
}

/// Waits until the locks of earlier leaders are released, and then allows new ones. At first, even
/// try-locks wait. After `REVOCATION_WAIT_MAX`, every advisory lock counts as held instead, so
/// try-locks fail.
async fn revoke_earlier_locks(node: &RaftNode, registry: &ConnectionRegistry) {
    let mut revoked = pin!(timeout(LEASE_EXPIRY, collect_confirmations(node, registry.term)));
    if timeout(REVOCATION_WAIT_MAX, &mut revoked).await.is_err()
        && !planted!("silent-holder-ignored")
    {
        registry.locks.set_earlier_locks(EarlierLocks::Unknown);
        // A timeout is as good as a response, because the leases have expired by then.
        let _ = revoked.await;
    }
    registry.locks.set_earlier_locks(EarlierLocks::Released);
}

/// Completes when all nodes that can have locks from before `term` have given them up.
async fn collect_confirmations(node: &RaftNode, term: u64) {
    let mut required: BTreeSet<u64> = node.network.peers.all().keys().copied().collect();
    let mut responses: FuturesUnordered<_> =
        required.iter().map(|&id| async move { (id, ask_node(node, id, term).await) }).collect();
    let mut confirmed = BTreeSet::new();
    while let Some((id, response)) = responses.next().await {
        confirmed.insert(id);
        // This is the previous leader's list of the nodes that had leases. Only those must confirm.
        if let Some(holders) = response.holders {
            required = holders.node_ids.into_iter().collect();
        }
        if required.is_subset(&confirmed) {
            return;
        }
    }
    // A node with a lease has been removed from the cluster and cannot be asked, so wait for the
    // caller's timeout.
    std::future::pending().await
}

/// Repeats the request until the node responds.
async fn ask_node(node: &RaftNode, id: u64, term: u64) -> LockRevocationResponse {
    loop {
        let body = LockRevocation { term }.encode_to_vec();
        if let Ok(response) =
            node.network.messages.ask(id, REVOCATION_TOPIC, body, LEASE_EXPIRY).await
            && let Ok(response) = LockRevocationResponse::decode(response)
        {
            return response;
        }
        sleep(REVOCATION_RETRY_DELAY).await;
    }
}
