//! Prepares the commits of interactive transactions on the leader. A prepared commit is stored
//! under a *ticket*, a number that the commit command then names (see `connections/mod.rs`).
//!
//! To save a round trip, the leader *offers* the ticket of a small transaction in advance. A
//! follower then skips the request to prepare, and only forwards the commit command. It may resend
//! that command. The first copy to arrive prepares the transaction, and its outcome ends the
//! transaction. Later copies wait for the preparation, and are then deduplicated as usual.

use std::sync::Arc;

use aerodb_engine::planted;
use aerodb_proto::outcome::Result as CommandResult;
use aerodb_proto::{CommitPreparation, Outcome, SqlResults};
use tokio::sync::Mutex;

use super::{HostedConnection, LeaseContext, RequestInterrupt, RequestResult, build_outcome};
use crate::node::RaftNode;
use crate::propose::{PendingCommand, ProposeResult, Proposer, ReplySender, find_commit_ticket};

/// Passes a follower's command to the proposer. A commit with an offered ticket is prepared first.
pub(crate) fn submit_forwarded(node: &RaftNode, task: PendingCommand) {
    let proposer = &node.consensus.proposer;
    if let Some(ticket) = find_commit_ticket(&task.command)
        && let Some(registry) = proposer.host().find_registry(task.term)
        && let Some(connection) = registry.find_offering_connection(ticket)
    {
        proposer.host().runtime.spawn(commit_offered(proposer.clone(), connection, ticket, task));
    } else {
        proposer.submit(task);
    }
}

/// Prepares the transaction of an offered ticket and submits its commit command. Once the outcome
/// is known, it ends the transaction and responds to the follower.
async fn commit_offered(
    proposer: Proposer,
    connection: Arc<Mutex<HostedConnection>>,
    ticket: u64,
    mut task: PendingCommand,
) {
    let (own_reply, decided) = ReplySender::local();
    let reply = std::mem::replace(&mut task.reply, own_reply);
    let early_outcome = connection.lock().await.prepare_offered(ticket).await;
    let result = if let Some(outcome) = early_outcome {
        ProposeResult::Outcome(outcome, None)
    } else {
        proposer.submit(task);
        decided.await.unwrap_or(ProposeResult::Unknown)
    };
    if matches!(result, ProposeResult::Outcome(..)) {
        let mut connection = connection.lock().await;
        if connection.offered_ticket == Some(ticket) {
            connection.end_transaction();
        }
    }
    reply.send(result);
}

impl HostedConnection {
    /// Offers a ticket for the open transaction, if it has writes and is small. A larger one gets
    /// no offer, because its preparation takes longer and the client could not cancel it.
    pub(super) fn offer_ticket(&mut self) -> Option<u64> {
        if !self.has_writes() || !self.transaction.as_ref()?.is_small() {
            return None;
        }
        if self.offered_ticket.is_none() {
            let ticket = self.allocate_ticket();
            self.context.registry.offers.lock().insert(ticket, self.context.key);
            self.offered_ticket = Some(ticket);
        }
        self.offered_ticket
    }

    pub(super) fn withdraw_offer(&mut self) {
        if let Some(ticket) = self.offered_ticket.take() {
            self.context.registry.offers.lock().remove(&ticket);
        }
    }

    fn allocate_ticket(&self) -> u64 {
        let LeaseContext { node, registry, .. } = &self.context;
        node.consensus.proposer.host().allocate_ticket(registry.term)
    }

    /// Prepares the transaction of `ticket`, if it is still open. Returns its outcome if it was
    /// refused or has nothing to write. After `None`, the caller submits the command, and the
    /// proposer refuses it if the transaction is lost.
    async fn prepare_offered(&mut self, ticket: u64) -> Option<Outcome> {
        if self.offered_ticket != Some(ticket) || self.transaction.is_none() {
            return None;
        }
        let interrupt = RequestInterrupt { cancel: self.context.ended.clone(), lock_timeout: None };
        let preparation = CommitPreparation::default();
        // A forwarded command does not carry the term of the follower's vote, so the follower
        // cannot count toward the quorum that confirms leadership.
        let supported_term = 0;
        let prepared = self.prepare_commit(&preparation, supported_term, &interrupt).await;
        // Preparing sets `self.ticket` only if there are writes, which the command must commit.
        if self.ticket.is_some() { None } else { prepared.ok() }
    }

    /// Checks the transaction, and registers it under a ticket if it has writes.
    pub(super) async fn prepare_commit(
        &mut self,
        preparation: &CommitPreparation,
        supported_term: u64,
        interrupt: &RequestInterrupt,
    ) -> RequestResult<Outcome> {
        let prepared = self.run_to_end(preparation, interrupt).await;
        self.transaction = None;
        let result = match prepared? {
            Ok(commit) => {
                if commit.has_writes() {
                    let ticket = self.offered_ticket.unwrap_or_else(|| self.allocate_ticket());
                    self.context.registry.commits.lock().insert(ticket, commit);
                    self.ticket = Some(ticket);
                }
                CommandResult::Sql(SqlResults::default())
            }
            Err(refusal) => CommandResult::Refusal(refusal),
        };
        // If there is nothing to log, confirm leadership instead. Otherwise, a deposed leader could
        // report success although its results and locks were no longer valid.
        if self.ticket.is_none() && !planted!("empty-commit-without-round") {
            self.context.confirm_leadership(supported_term).await?;
        }
        Ok(build_outcome(result))
    }
}
