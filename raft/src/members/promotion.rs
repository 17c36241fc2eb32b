//! Promotion: transfers leadership to a chosen replica without losing writes or disrupting clients.
//!
//! 1. The leader lets its read lease expire, and waits until the replica is eligible.
//! 2. It lets open transactions finish, pauses writes, and waits until the replica has the whole
//!    log. On failure, writes resume.
//! 3. It stops proposing for the rest of its term, and has Raft transfer leadership.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::reports::{REFRESH_TIMEOUT, poll_status};
use crate::base::error::Error;
use crate::node::{NodeConsensus, NodeNetwork, RaftNode};
use crate::storage::log::VOTE_HOLD;

/// Whether a replica can be made the leader, and why not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Promotion {
    /// True if every check passes.
    pub eligible: bool,
    /// The individual checks.
    pub checks: Vec<EligibilityCheck>,
}

/// One condition of a promotion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EligibilityCheck {
    /// A stable identifier.
    pub name: String,
    /// True if the check passes.
    pub ok: bool,
    /// The observed value.
    pub detail: String,
}

/// A successful promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderPromotion {
    /// The new leader.
    pub leader: u64,
    /// Its term.
    pub term: u64,
    /// The duration in milliseconds, or 0 if the node was already the leader.
    pub took_ms: u64,
}

/// Why a promotion failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PromoteError {
    /// The replica is not eligible; nothing has changed.
    #[error("the replica is not currently eligible to become the leader")]
    NotEligible(Vec<EligibilityCheck>),
    /// There is no such member.
    #[error("node {0} is not a member of the cluster")]
    UnknownNode(u64),
    /// The promotion could not be attempted or did not succeed.
    #[error(transparent)]
    Failed(#[from] Error),
}

/// How long to wait for the new leader to announce itself.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);
/// The state of a replica that could lead.
const SERVING: &str = "serving";
/// How often a slightly lagging replica is checked again.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

impl Promotion {
    fn from_checks(checks: Vec<EligibilityCheck>) -> Self {
        Self { eligible: checks.iter().all(|check| check.ok), checks }
    }

    fn failed(self) -> Vec<EligibilityCheck> {
        self.checks.into_iter().filter(|check| !check.ok).collect()
    }
}

fn check(name: &str, ok: bool, detail: String) -> EligibilityCheck {
    EligibilityCheck { name: name.to_owned(), ok, detail }
}

impl RaftNode {
    /// Whether `node` can be made the leader, as this leader sees it.
    pub(crate) fn eligibility(&self, node: u64) -> Promotion {
        let voter = self.network.peers.voters().contains(&node);
        let role = if voter {
            format!("node {node} is a voter")
        } else {
            format!("node {node} is not a voter: run `aerodb cluster make-voter {node}`")
        };
        let mut checks = vec![check("voter", voter, role)];
        if node == self.options.node_id {
            return Promotion::from_checks(checks);
        }
        let contact = self.consensus.heartbeat_age(node);
        // The age includes a heartbeat interval and a round trip, which is long across zones.
        let timeout = self.options.election_max;
        checks.push(match contact {
            Some(age) => check(
                "contact",
                age <= timeout,
                format!(
                    "last contact {} ms ago (limit: {} ms)",
                    age.as_millis(),
                    timeout.as_millis()
                ),
            ),
            None => check(
                "contact",
                false,
                "no contact since the current leader was elected".to_owned(),
            ),
        });
        let (lag, max) = (self.consensus.replication_lag(node), self.options.promotion_lag_max);
        checks.push(match lag {
            Some(lag) => check("lag", lag <= max, format!("{lag} entries behind (limit: {max})")),
            None => check("lag", false, "replication lag is not known yet".to_owned()),
        });
        let status = self.upkeep.member_report(node).map(|report| report.status);
        let state = match status.unwrap_or_default() {
            status if status.recovering => "recovering its data",
            status if status.paused => "paused",
            _ => SERVING,
        };
        checks.push(check("state", state == SERVING, state.to_owned()));
        Promotion::from_checks(checks)
    }

    /// Makes `node` the leader. Runs on the leader, one promotion at a time. Continues if the
    /// caller is cancelled, because an aborted promotion would leave writes paused.
    pub(crate) async fn promote_as_leader(
        self: &Arc<Self>,
        node: u64,
        timeout: Duration,
    ) -> Result<LeaderPromotion, PromoteError> {
        let leader = self.clone();
        match tokio::spawn(async move { leader.run_promotion(node, timeout).await }).await {
            Ok(outcome) => outcome,
            Err(_) => Err(Error::ShuttingDown.into()),
        }
    }

    async fn run_promotion(
        self: &Arc<Self>,
        node: u64,
        timeout: Duration,
    ) -> Result<LeaderPromotion, PromoteError> {
        let begun = Instant::now();
        if !self.network.peers.all().contains_key(&node) {
            return Err(PromoteError::UnknownNode(node));
        }
        let _guard = self.consensus.promoting.lock().await;
        let leadership = *self.consensus.leadership.borrow();
        if leadership.leader == Some(node) {
            return Ok(LeaderPromotion { leader: node, term: leadership.term, took_ms: 0 });
        }
        if leadership.leader != Some(self.options.node_id) {
            return Err(Error::NoLeader.into());
        }
        // Voters promise not to vote during a read lease. Holding `promoting` stops the lease's
        // renewal, so wait for the promises to expire before pausing writes.
        let expiry = self.storage.log.vote_hold().wait_for_expiry();
        // Limit the wait: if this node is deposed meanwhile, the new leader renews its promise.
        let _ = tokio::time::timeout(VOTE_HOLD, expiry).await;
        if *self.consensus.leadership.borrow() != leadership {
            return Err(Error::NoLeader.into());
        }
        self.wait_until_eligible(node, begun + timeout.min(self.options.promotion_catch_up))
            .await?;
        // New transactions wait until the promotion ends, and then start on whichever node leads.
        let _drained = self.consensus.proposer.host().drain(leadership.term).await;
        match tokio::time::timeout(self.options.election_max, self.consensus.proposer.drain()).await
        {
            Ok(true) => {}
            Ok(false) => return Err(Error::NoLeader.into()),
            Err(_) => {
                self.consensus.proposer.resume().await;
                let detail = format!(
                    "in-flight writes did not complete within {:?}",
                    self.options.election_max
                );
                return Err(PromoteError::NotEligible(vec![check("drain", false, detail)]));
            }
        }
        // Writes are now paused, and all accepted ones are applied. Wait until the replica has
        // them.
        let timeout = self.options.election_min;
        let ready = self.consensus.wait_until_replicated(node, timeout).await
            && self.network.is_responding(node, timeout).await;
        let final_check = self.eligibility(node);
        if !ready || !final_check.eligible {
            self.consensus.proposer.resume().await;
            let behind = check(
                "lag",
                false,
                "did not catch up with the leader while writes were paused".to_owned(),
            );
            let failed = final_check.failed();
            return Err(PromoteError::NotEligible(if failed.is_empty() {
                vec![behind]
            } else {
                failed
            }));
        }
        // Stop proposing for the rest of the term, because a transfer cannot be cancelled.
        self.consensus.proposer.bar().await;
        if let Err(fatal) = self.consensus.raft.trigger().transfer_leader(node).await {
            return Err(Error::Fenced(fatal.to_string()).into());
        }
        let mut changes = self.consensus.leadership.clone();
        let changed = changes.wait_for(|now| now.term > leadership.term && now.leader.is_some());
        match tokio::time::timeout(TRANSFER_TIMEOUT, changed).await {
            Ok(Ok(now)) if now.leader == Some(node) => Ok(LeaderPromotion {
                leader: node,
                term: now.term,
                took_ms: (begun.elapsed().as_millis() as u64).max(1),
            }),
            Ok(Ok(now)) => {
                let detail = format!("node {} was elected instead", now.leader.unwrap_or_default());
                Err(PromoteError::NotEligible(vec![check("transfer", false, detail)]))
            }
            Ok(Err(_)) | Err(_) => Err(Error::OutcomeUnknown.into()),
        }
    }

    /// Waits until `deadline` for a replica whose only failed check is its lag.
    async fn wait_until_eligible(
        self: &Arc<Self>,
        node: u64,
        deadline: Instant,
    ) -> Result<(), PromoteError> {
        // The stored status can predate the end of the replica's recovery or pause.
        if self.eligibility(node).failed().iter().any(|check| check.name == "state") {
            drop(tokio::time::timeout(REFRESH_TIMEOUT, poll_status(self.clone(), node)).await);
        }
        loop {
            let now = self.eligibility(node);
            if now.eligible {
                return Ok(());
            }
            let has_other_failure = now.checks.iter().any(|check| !check.ok && check.name != "lag");
            if has_other_failure || Instant::now() >= deadline {
                return Err(PromoteError::NotEligible(now.failed()));
            }
            sleep(CHECK_INTERVAL).await;
        }
    }
}

impl NodeNetwork {
    /// Whether the replica responds right now. A transfer to one that has just crashed would leave
    /// the cluster without a leader.
    async fn is_responding(&self, node: u64, timeout: Duration) -> bool {
        let Some(client) = self.peers.client(node, crate::network::Lane::Control) else {
            return false;
        };
        self.peers
            .fetch_status(node, client, timeout)
            .await
            .is_some_and(|status| !status.recovering)
    }
}

impl NodeConsensus {
    /// Waits, with writes paused, until the replica has the whole log. Returns false on timeout.
    async fn wait_until_replicated(&self, node: u64, timeout: Duration) -> bool {
        let deadline = Instant::now() + timeout;
        while self.replication_lag(node) != Some(0) {
            if Instant::now() >= deadline {
                return false;
            }
            sleep(Duration::from_millis(1)).await;
        }
        true
    }
}
