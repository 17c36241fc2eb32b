//! Tracks the clients of this node that rely on advisory locks.
//!
//! A connection *claims* its locks before it tells its client that they are granted. An advisory
//! lock can guard work outside the database, so if it is lost, the client must be told before
//! anybody else gets it. The claim lasts until the client has been told or the locks are released.
//! While it exists, this node does not confirm a new leader's [revocation](super::revocation).

use std::collections::BTreeMap;

use aerodb_engine::sql::interpreter::LockScope;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::error::TransactionError;

/// The number of claims on this node, by the term in which their locks were granted.
#[derive(Clone, Default)]
pub(super) struct LockClaims(watch::Sender<BTreeMap<u64, usize>>);

impl LockClaims {
    /// Registers a claim on locks that were granted in `term`. It lasts until the result is
    /// dropped. `lost` is cancelled when those locks are lost.
    pub(super) fn register(
        &self,
        term: u64,
        scope: LockScope,
        lost: CancellationToken,
    ) -> LockClaim {
        self.0.send_modify(|counts| *counts.entry(term).or_default() += 1);
        LockClaim { claims: self.clone(), term, scope, is_committing: false, lost }
    }

    /// Waits until this node has no claim from a term before `term`.
    pub(super) async fn wait_until_none_before(&self, term: u64) {
        // The wait cannot fail, because `self` keeps the channel's sender alive.
        drop(self.0.subscribe().wait_for(|counts| counts.range(..term).next().is_none()).await);
    }
}

/// The claim of one connection.
pub(super) struct LockClaim {
    claims: LockClaims,
    term: u64,
    /// The scope of its longest-lived lock.
    pub(super) scope: LockScope,
    /// Whether a commit has been sent whose outcome the client has not seen.
    pub(super) is_committing: bool,
    lost: CancellationToken,
}

impl Drop for LockClaim {
    fn drop(&mut self) {
        self.claims.0.send_modify(|counts| {
            counts.entry(self.term).and_modify(|count| *count -= 1);
            counts.retain(|_, count| *count > 0);
        });
    }
}

/// Observes the claimed locks of a connection, also while it runs a statement.
pub struct LockWatch(pub(super) watch::Receiver<Option<LockClaim>>);

impl LockWatch {
    /// Completes when claimed locks are lost. The caller must send the error to the client, and
    /// then drop the connection.
    pub async fn wait_for_loss(mut self) -> TransactionError {
        loop {
            let lost = match &*self.0.borrow_and_update() {
                Some(claim) if claim.lost.is_cancelled() => {
                    return match claim.scope {
                        _ if claim.is_committing => TransactionError::OutcomeUnknown,
                        LockScope::Session => TransactionError::LocksLost,
                        LockScope::Transaction => TransactionError::Lost,
                    };
                }
                Some(claim) => claim.lost.clone(),
                None => CancellationToken::new(),
            };
            if let Some(Err(_)) = lost.run_until_cancelled(self.0.changed()).await {
                // The connection has been dropped.
                return TransactionError::LocksLost;
            }
        }
    }
}
