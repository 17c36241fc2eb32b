//! Decides when a running node that may have lost log entries can vote again.
//!
//! Normally it abstains until it has caught up from a leader that the other nodes elected. If too
//! many nodes abstain for that, as after a power cut of all of them, it may vote for a candidate
//! whose log reaches the *election floor*: the most up-to-date log among all voters. Such a log has
//! every committed entry of which any voter has a copy. The floor exists only if all voters respond
//! and fewer than a majority are known to have lost entries. Otherwise a committed entry could be
//! missing from all logs, and the cluster waits.

use std::sync::Arc;
use std::time::Duration;

use aerodb_proto::{self as proto, LogLoss};
use tokio::time::sleep;

use super::bootstrap::describe_loss;
use crate::base::convert;
use crate::base::runtime::spawn::run_blocking;
use crate::base::types::MemberAddresses;
use crate::members::survey::{LearnedMembership, MemberSurvey, has_lost_entries};
use crate::node::RaftNode;
use crate::storage::loss_marker;

const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The term and index of the last entry of a log, which order logs as Raft does.
type LogEnd = (u64, u64);

/// Waits until this node has caught up, and then lets it vote without restriction.
pub(super) async fn relearn(node: Arc<RaftNode>, learned: Arc<LearnedMembership>) {
    tokio::select! {
        biased;
        () = node.upkeep.stop.cancelled() => return,
        () = catch_up(&node, &learned) => {}
    }
    // Sync the log before clearing the loss marker, because Raft applies entries before they are
    // durable locally.
    let mut cleared = node.storage.log.sync().await;
    if cleared.is_ok() {
        let store = node.storage.log_db.clone();
        let clear = move || loss_marker::clear(&*store);
        cleared = run_blocking(node.storage.spawner.as_ref(), clear).await;
    }
    if let Err(error) = cleared {
        return node.storage.fence.fence(&error.to_string());
    }
    node.storage.integrity.set_log_loss(LogLoss::None);
    node.consensus.gate.set_accept_votes(true);
    node.consensus.raft.runtime_config().elect(!node.upkeep.plans.is_leaving());
    node.consensus.relearning.send_replace(false);
    tracing::info!("this node has caught up with the leader and votes again");
}

/// Waits until this node has applied the whole log of a confirmed leader. While there is no leader,
/// it sets the election floor, and stands for election if its own log reaches that floor.
async fn catch_up(node: &RaftNode, learned: &LearnedMembership) {
    let what = describe_loss(node.storage.integrity.log_loss());
    let set_step = |step: &str| {
        if node.options.starting.set_step(&format!("{what}; {step}")) {
            tracing::info!("{what}; {step}");
        }
    };
    loop {
        let leadership = *node.consensus.leadership.borrow();
        let confirmed = node.consensus.reads.confirm().await;
        let own = node.network.peers.membership();
        learned.record_own(own.map(|own| convert::stored_membership_proto(&own)).as_ref());
        let survey = MemberSurvey::take(&node.network.peers, learned, &node.network.identity).await;
        let status = node.status();
        let leader = leadership.leader.and_then(|leader| {
            if leader == status.node_id { Some(&status) } else { survey.voters.get(&leader) }
        });
        if let (Ok(point), Some(leader)) = (confirmed, leader) {
            set_step("it is catching up from the leader");
            // Catch up to the end of the leader's log, not only to its commit index. The leader may
            // still commit later entries by counting acknowledgments from before the loss.
            let index = point.index.max(leader.last_log_id.map_or(0, |last| last.index));
            let (mut applied, mut changes) =
                (node.storage.applied.clone(), node.consensus.leadership.clone());
            let has_caught_up = tokio::select! {
                biased;
                _ = changes.wait_for(|now| *now != leadership) => false,
                reached = applied.wait_for(|now| now.index >= index) => reached.is_ok(),
            };
            if has_caught_up {
                return;
            }
        } else if survey.own_entry.as_ref().is_some_and(|entry| is_outdated(node, entry)) {
            set_step("waiting for the leader to send the current membership");
        } else {
            match election_floor(&status, &survey) {
                Ok(floor) => {
                    set_step("waiting for the node with the most up-to-date log to be elected");
                    node.consensus.gate.set_election_floor(floor);
                    let is_eligible = log_end(&status) >= floor && !node.upkeep.plans.is_leaving();
                    node.consensus.raft.runtime_config().elect(is_eligible);
                }
                Err(reason) => set_step(&reason),
            }
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Whether `entry` predates this node's move. The vote in that membership belongs to the former
/// process.
fn is_outdated(node: &RaftNode, entry: &MemberAddresses) -> bool {
    let identity = &node.network.identity;
    identity.locate_member(node.options.node_id, entry).generation < identity.generation()
}

/// The end of the most up-to-date log of all voters, or why it cannot be trusted.
fn election_floor(own: &proto::StatusResponse, survey: &MemberSurvey) -> Result<LogEnd, String> {
    if let Some(silent) = survey.describe_silent_voters() {
        return Err(format!(
            "it does not vote until it has caught up; waiting for a leader to be elected or for \
             {silent} to respond"
        ));
    }
    if let Some(reason) = survey.describe_lost_majority(own.log_loss()) {
        return Err(reason);
    }
    // A node that is still opening its data has not reported whether its log has a newer
    // membership.
    let is_starting =
        |status: &proto::StatusResponse| status.membership.is_none() && !has_lost_entries(status);
    if survey.configs.is_empty() || survey.voters.values().any(is_starting) {
        return Err("waiting for the other voters to start".to_owned());
    }
    Ok(survey.voters.values().map(log_end).fold(log_end(own), LogEnd::max))
}

fn log_end(status: &proto::StatusResponse) -> LogEnd {
    let last = status.last_log_id.unwrap_or_default();
    let applied = status.applied.unwrap_or_default();
    (last.term, last.index).max((applied.term, applied.index))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(loss: LogLoss, (term, index): LogEnd) -> proto::StatusResponse {
        proto::StatusResponse {
            last_log_id: Some(proto::LogId { term, index }),
            log_loss: loss.into(),
            membership: Some(proto::StoredMembership::default()),
            integrity: Some(proto::IntegrityStatus::default()),
            ..Default::default()
        }
    }

    /// The floor for node 1 of three. Node 3 is silent if its status is missing.
    fn floor(nodes: &[proto::StatusResponse]) -> Result<LogEnd, String> {
        let mut survey = MemberSurvey::default();
        survey.configs.push(vec![1, 2, 3]);
        survey.voters.extend((2..).zip(nodes[1..].iter().cloned()));
        survey.silent.extend((nodes.len() < 3).then_some(3));
        election_floor(&nodes[0], &survey)
    }

    #[test]
    fn most_up_to_date_log_is_the_floor_when_all_tails_are_torn() {
        let torn = |end| status(LogLoss::TornTail, end);
        assert_eq!(floor(&[torn((2, 9)), torn((3, 7)), torn((3, 6))]), Ok((3, 7)));
    }

    #[test]
    fn there_is_no_floor_while_a_voter_is_silent() {
        let nodes = [status(LogLoss::TornTail, (1, 5)), status(LogLoss::None, (1, 4))];
        assert!(floor(&nodes).unwrap_err().contains("node 3"));
    }

    #[test]
    fn there_is_no_floor_when_a_majority_has_lost_entries() {
        let (lost, intact) = (status(LogLoss::Entries, (0, 0)), status(LogLoss::None, (1, 4)));
        let reason = floor(&[lost.clone(), intact.clone(), lost.clone()]).unwrap_err();
        assert!(reason.contains("(node 1, node 3)"), "{reason}");
        assert_eq!(floor(&[lost, intact, status(LogLoss::TornTail, (1, 3))]), Ok((1, 4)));
    }
}
