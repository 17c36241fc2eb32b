//! Errors of reads and writes.

use std::time::Duration;

/// A request that failed in the replication layer. Each variant says whether the request may have
/// taken effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// No leader is known or reachable. The request had no effect.
    #[error(
        "no leader is reachable: an election is in progress, or this node is partitioned from \
         the majority"
    )]
    NoLeader,
    /// The leader cannot reach a majority. The request had no effect.
    #[error("the cluster has no quorum: a majority of the voters is unreachable or recovering")]
    QuorumLost,
    /// Too many requests are queued. The request had no effect.
    #[error("too many requests are queued: retry later")]
    Overloaded,
    /// The request was submitted, but no response arrived in time. It may have taken effect or may
    /// still do so.
    #[error("the outcome of the request is unknown: retry with the same Idempotency-Key")]
    OutcomeUnknown,
    /// The deadline passed before the request was accepted, or before this node reached the
    /// requested revision.
    #[error("{0}")]
    DeadlineExceeded(String),
    /// The cluster has not reached the requested revision.
    #[error("the requested revision is ahead of the cluster's current revision {current}")]
    RevisionAhead {
        /// The cluster's current revision.
        current: u64,
    },
    /// This node's state is older than the request allows.
    #[error("this node's data is too stale because it last heard from a leader {} ms ago: retry on \
             another node, or raise `max_staleness_ms`", age.as_millis())]
    TooStale {
        /// An upper bound on the state's age.
        age: Duration,
    },
    /// This node cannot trust its data and is exiting.
    #[error("this node has stopped: {0}")]
    Fenced(String),
    /// This node is stopping.
    #[error("this node is stopping: retry on another node")]
    ShuttingDown,
    /// This node's state is an earlier version's, below the lowest supported feature level.
    #[error("this node is still upgrading the data of an earlier version: retry on another node")]
    UpgradeUnfinished,
    /// The command exceeds the size limit.
    #[error("{0}")]
    TooLarge(String),
}

impl Error {
    /// The public error code.
    pub fn code(&self) -> &'static str {
        match self {
            Self::NoLeader => "no_leader",
            Self::QuorumLost => "quorum_lost",
            Self::Overloaded => "overloaded",
            Self::OutcomeUnknown => "outcome_unknown",
            Self::DeadlineExceeded(_) => "deadline_exceeded",
            Self::RevisionAhead { .. } => "revision_ahead",
            Self::TooStale { .. } => "too_stale",
            Self::Fenced(_) => "fenced",
            Self::ShuttingDown => "shutting_down",
            Self::UpgradeUnfinished => aerodb_engine::levels::UPGRADE_UNFINISHED,
            Self::TooLarge(_) => "too_large",
        }
    }

    /// How long to wait before retrying, if waiting helps.
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::RevisionAhead { .. } | Self::TooLarge(_) | Self::OutcomeUnknown => None,
            Self::Fenced(_) | Self::ShuttingDown => Some(Duration::from_secs(5)),
            _ => Some(Duration::from_secs(1)),
        }
    }
}
