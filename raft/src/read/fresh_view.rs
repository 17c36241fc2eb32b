//! Views of the state at a requested consistency level.

use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::{StateView, planted};
use tokio::time::{Instant, sleep, timeout_at};

use crate::base::applied_position::AppliedPosition;
use crate::base::error::Error;
use crate::node::{NodeStorage, RaftNode};

/// The delay between attempts of a read during an election.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// How much longer a read waits if its node is still applying at the deadline.
const LARGE_APPLY_TIME_MAX: Duration = Duration::from_secs(7);

/// The consistency level of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadConsistency {
    /// At least as new as every response that any client received before the read began.
    Linearizable,
    /// At least as new as the revision that the client saw last.
    Session {
        /// That revision.
        min_revision: u64,
    },
    /// This node's current state, however old.
    Stale {
        /// The maximum age of the data, if any. A node that cannot vouch for it asks the leader,
        /// unless the read's timeout is zero.
        max_staleness: Option<Duration>,
    },
    /// At least `revision`. If this node is behind it, a linearizable read checks whether the
    /// cluster has reached it.
    AtLeast {
        /// The revision.
        revision: u64,
    },
}

/// A view that satisfies the requested consistency level.
#[derive(Clone)]
pub struct FreshView {
    /// The data.
    pub view: Arc<StateView>,
    /// For stale reads, an upper bound on the data's age; `None` if unknown.
    pub age: Option<Duration>,
}

impl RaftNode {
    /// Returns a view that satisfies `consistency`.
    ///
    /// # Errors
    /// If no such view is available within `timeout`.
    pub(crate) async fn read(
        &self,
        consistency: ReadConsistency,
        timeout: Duration,
    ) -> Result<FreshView, Error> {
        self.check_fence()?;
        if matches!(consistency, ReadConsistency::Linearizable)
            && let Some(view) = self.try_read_linearizable()?
        {
            return Ok(FreshView { view, age: None });
        }
        let deadline = Instant::now() + timeout;
        match consistency {
            ReadConsistency::Linearizable => self.read_linearizable(deadline).await,
            ReadConsistency::Session { min_revision } => {
                let reached =
                    self.storage.catch_up(deadline, |now| now.revision >= min_revision).await;
                reached.map_err(|_| {
                    Error::DeadlineExceeded(format!(
                        "timed out waiting for this node to reach revision {min_revision}"
                    ))
                })?;
                Ok(FreshView { view: self.storage.local_view()?, age: None })
            }
            ReadConsistency::AtLeast { revision } => {
                if self.storage.applied.borrow().revision < revision {
                    let read = self.read_linearizable(deadline).await?;
                    let current = read.view.revision();
                    return if current < revision {
                        Err(Error::RevisionAhead { current })
                    } else {
                        Ok(read)
                    };
                }
                Ok(FreshView { view: self.storage.local_view()?, age: None })
            }
            ReadConsistency::Stale { max_staleness } => {
                let age = self.estimate_age();
                if let Some(max) = max_staleness
                    && age.is_none_or(|age| age > max)
                {
                    // Boxed, so that this rare path does not enlarge the future of every read.
                    let confirmed = Box::pin(self.confirm_age(timeout.min(max))).await;
                    return confirmed.ok_or(Error::TooStale { age: age.unwrap_or(Duration::MAX) });
                }
                Ok(FreshView { view: self.storage.local_view()?, age })
            }
        }
    }

    /// Gets a view that is at most `age_max` old from a ReadIndex round. The estimate of the age
    /// relies on periodic reports, which a healthy node lacks just after a restart or an election.
    /// A node that is cut off returns `None` without waiting.
    async fn confirm_age(&self, age_max: Duration) -> Option<FreshView> {
        if age_max.is_zero() || self.is_quorum_loss_suspected() {
            return None;
        }
        let begun = self.upkeep.clock.monotonic();
        let deadline = Instant::now() + age_max;
        let confirming = async {
            let mut recovered = self.upkeep.recovered.subscribe();
            recovered.wait_for(|recovered| *recovered).await.ok()?;
            self.read_linearizable(deadline).await.ok()
        };
        let view = timeout_at(deadline, confirming).await.ok()??.view;
        self.upkeep.commit_reports.lock().record(begun, view.applied_index());
        let age = self.upkeep.clock.monotonic().saturating_sub(begun);
        (age <= age_max).then_some(FreshView { view, age: Some(age) })
    }

    /// On the leader, records the commit report that it gives to its followers, so that it still
    /// knows the age of its data after it steps down.
    pub(crate) fn record_own_commit_report(&self) {
        let now = self.upkeep.clock.monotonic();
        let Some(age) = self.quorum_age() else { return };
        // An applied entry may be acknowledged before Raft updates its own commit index.
        let committed = self.consensus.committed_index().max(self.storage.applied.borrow().index);
        self.upkeep.commit_reports.lock().record(now.saturating_sub(age), committed);
    }

    /// Returns a linearizable view without waiting, if this node is the sole voter or holds a
    /// lease, and has applied the read index.
    fn try_read_linearizable(&self) -> Result<Option<Arc<StateView>>, Error> {
        let leased = self.confirm_by_lease();
        let Some(point) = leased.or_else(|| self.consensus.reads.confirm_as_sole_voter()) else {
            return Ok(None);
        };
        // Taken after the read arrived, so it includes every write acknowledged before then.
        let view = self.storage.local_view()?;
        let is_current = view.applied_index() >= point.index;
        if is_current && leased.is_some() {
            self.upkeep.metrics.lease_reads.inc();
        }
        Ok(is_current.then_some(view))
    }

    async fn read_linearizable(&self, deadline: Instant) -> Result<FreshView, Error> {
        if planted!("read-without-round") {
            return Ok(FreshView { view: self.storage.local_view()?, age: None });
        }
        loop {
            let round = match self.confirm_by_lease() {
                Some(point) => {
                    self.upkeep.metrics.lease_reads.inc();
                    Ok(Ok(point))
                }
                None => timeout_at(deadline, self.consensus.reads.confirm()).await,
            };
            match round {
                Ok(Ok(_)) if planted!("read-before-applied") => {
                    return Ok(FreshView { view: self.storage.local_view()?, age: None });
                }
                Ok(Ok(point)) => {
                    let reached =
                        self.storage.catch_up(deadline, |now| now.index >= point.index).await;
                    reached.map_err(|_| {
                        Error::DeadlineExceeded(
                            "this node did not catch up with the leader in time".into(),
                        )
                    })?;
                    return Ok(FreshView { view: self.storage.local_view()?, age: None });
                }
                // Retry during an election. A partitioned node returns the error at the deadline.
                Ok(Err(error @ (Error::NoLeader | Error::QuorumLost))) => {
                    if Instant::now() + RETRY_DELAY >= deadline {
                        return Err(error);
                    }
                    sleep(RETRY_DELAY).await;
                }
                Ok(Err(error)) => return Err(error),
                Err(_) => return Err(Error::NoLeader),
            }
        }
    }

    /// An upper bound on the age of this node's data, or `None` if the node has not learned how
    /// current its data is since it started.
    fn estimate_age(&self) -> Option<Duration> {
        if !*self.upkeep.recovered.borrow() {
            return None;
        }
        let now = self.upkeep.clock.monotonic();
        let applied = self.storage.applied.borrow().index;
        if planted!("age-of-zero") {
            return Some(Duration::ZERO);
        }
        if let Some(age) = self.quorum_age() {
            // On the leader, the age is the time since its last quorum, plus the time for which
            // committed entries have been unapplied here. Other nodes may already serve those.
            let complete = self.consensus.committed_index() <= applied;
            let complete_at = if complete {
                now
            } else {
                tracing::debug!("the age of a stale read includes unapplied entries");
                self.upkeep.lag_clock.lock().nothing_beyond_at(applied)
            };
            return Some(age + now.saturating_sub(complete_at));
        }
        // On a follower, it is the time since the leader's commit index was at most `applied`.
        Some(now.saturating_sub(self.upkeep.commit_reports.lock().caught_up_at(applied)?))
    }

    /// Fails if this node is fenced or shutting down.
    pub(crate) fn check_fence(&self) -> Result<(), Error> {
        match self.storage.fence.reason() {
            Some(reason) => Err(Error::Fenced(reason.to_string())),
            None if self.upkeep.stop.is_cancelled() => Err(Error::ShuttingDown),
            None => Ok(()),
        }
    }
}

impl NodeStorage {
    /// A view of this node's current state, however old.
    ///
    /// # Errors
    /// If the storage fails, which also fences the node.
    pub(crate) fn local_view(&self) -> Result<Arc<StateView>, Error> {
        self.engine.view().map_err(|error| {
            self.fence.fence(&error.to_string());
            Error::Fenced(error.to_string())
        })
    }

    /// Like [`Self::wait_for_applied`], but waits longer for a large write that is being applied.
    async fn catch_up(
        &self,
        deadline: Instant,
        condition: impl Fn(&AppliedPosition) -> bool + Copy,
    ) -> Result<(), ()> {
        match self.wait_for_applied(deadline, condition).await {
            Err(()) if self.engine.is_applying() => {
                self.wait_for_applied(deadline + LARGE_APPLY_TIME_MAX, condition).await
            }
            reached => reached,
        }
    }

    /// Waits until the applied position satisfies `condition`.
    pub(crate) async fn wait_for_applied(
        &self,
        deadline: Instant,
        condition: impl FnMut(&AppliedPosition) -> bool,
    ) -> Result<(), ()> {
        let mut applied = self.applied.clone();
        match timeout_at(deadline, applied.wait_for(condition)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(()),
        }
    }
}
