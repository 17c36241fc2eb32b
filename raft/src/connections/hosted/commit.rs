//! Prepares commits, and registers them under their tickets.
//!
//! The leader *offers* the ticket of a small transaction in advance. A follower then only forwards
//! the commit command: the first attempt to arrive prepares the transaction, and its outcome ends
//! it. Other attempts wait for that preparation, so they are decided like any resent command.

use std::sync::Arc;

use aerodb_engine::planted;
use aerodb_proto::outcome::Result as CommandResult;
use aerodb_proto::{CommitPreparation, Outcome, SqlResults};
use tokio::sync::Mutex;
use tokio::time::Instant;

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
    /// Returns the ticket of the open transaction, if that has written and is small. The client
    /// could not cancel the longer preparation of any other.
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

    /// Prepares the transaction of `ticket`, if it is still open. Returns its outcome if nothing
    /// remains to decide. The proposer refuses the ticket of a transaction that is lost.
    async fn prepare_offered(&mut self, ticket: u64) -> Option<Outcome> {
        if self.offered_ticket != Some(ticket) || self.transaction.is_none() {
            return None;
        }
        let interrupt = RequestInterrupt { cancel: self.context.ended.clone(), lock_timeout: None };
        let preparation = CommitPreparation::default();
        // A command does not carry the vote of its sender.
        let supported_term = 0;
        let prepared = self.prepare_commit(&preparation, supported_term, &interrupt).await;
        self.idle_since = Instant::now();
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
        // Without a log entry, nothing else shows that the results and locks were valid.
        if self.ticket.is_none() && !planted!("empty-commit-without-round") {
            self.context.confirm_leadership(supported_term).await?;
        }
        Ok(build_outcome(result))
    }
}
