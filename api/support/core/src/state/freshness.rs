//! Read consistency levels.

use std::time::Duration;

use aerodb_raft::ReadConsistency;

/// Freshness that a read requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Freshness {
    /// Which writes the read must see.
    pub mode: FreshnessMode,
    /// Read history at this revision.
    pub as_of: Option<u64>,
}

/// The consistency level of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FreshnessMode {
    /// Sees every write that was acknowledged before the read.
    Linearizable,
    /// Sees every write up to a revision that the client specifies.
    Session {
        /// The revision that the client has seen.
        min_revision: u64,
    },
    /// Reads this node's local state, unless it is too stale.
    Stale {
        /// The maximum staleness, if the client specifies one.
        max_staleness: Option<Duration>,
    },
}

impl Freshness {
    /// Converts to the Raft read consistency. With `as_of`, the node only needs to reach that
    /// revision, because history is immutable.
    pub fn consistency(self) -> ReadConsistency {
        match (self.as_of, self.mode) {
            (Some(revision), _) => ReadConsistency::AtLeast { revision },
            (None, FreshnessMode::Linearizable) => ReadConsistency::Linearizable,
            (None, FreshnessMode::Session { min_revision }) => {
                ReadConsistency::Session { min_revision }
            }
            (None, FreshnessMode::Stale { max_staleness }) => {
                ReadConsistency::Stale { max_staleness }
            }
        }
    }

    /// Whether this is a historical read in linearizable mode.
    pub(super) fn reads_back(self) -> bool {
        self.as_of.is_some() && self.mode == FreshnessMode::Linearizable
    }

    /// Whether the response must report its staleness.
    pub fn shows_age(self) -> bool {
        self.as_of.is_none() && matches!(self.mode, FreshnessMode::Stale { .. })
    }
}
