//! The advisory locks of SQL that runs on a snapshot, outside a PostgreSQL connection.
//!
//! Such a read takes effect at one point in time, so it needs its locks to be free then, but never
//! holds them. It compares its calls with a list of the locks that the leader has granted.

use std::collections::BTreeSet;

use aerodb_proto::{ConnectionLock, EarlierLocks};
use aerodb_sql::{AdvisoryKey, LockMode};

/// The most advisory locks that the leader lists.
pub(crate) const LISTED_ADVISORY_LOCKS_MAX: usize = 8_192;
/// The most table and catalog locks that the leader lists for one connection.
pub(crate) const LISTED_LOCKS_MAX: usize = 256;

/// The advisory locks that connections hold or wait for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeldAdvisoryLocks {
    listed: BTreeSet<(AdvisoryKey, LockMode)>,
    earlier: EarlierLocks,
}

impl HeldAdvisoryLocks {
    /// Reads the leader's list of locks. Returns `None` if it may be incomplete.
    pub fn from_list(listed: &[ConnectionLock], earlier: EarlierLocks) -> Option<Self> {
        let locks = listed.iter().filter_map(|it| it.lock.as_ref());
        let mut held = Vec::new();
        for lock in locks.filter(|lock| lock.lock_type == "advisory") {
            let key = AdvisoryKey { value: lock.advisory_key, is_pair: lock.is_key_pair };
            let mode = if lock.mode == "ShareLock" { LockMode::Share } else { LockMode::Exclusive };
            held.push((key, mode));
        }
        (held.len() < LISTED_ADVISORY_LOCKS_MAX)
            .then(|| Self { listed: held.into_iter().collect(), earlier })
    }

    /// Whether `key` could be locked in `mode` without waiting.
    pub fn is_free(&self, key: AdvisoryKey, mode: LockMode) -> bool {
        let is_blocking =
            |held: LockMode| held.conflicts_with(mode) && self.listed.contains(&(key, held));
        self.earlier == EarlierLocks::Released
            && !is_blocking(LockMode::Share)
            && !is_blocking(LockMode::Exclusive)
    }
}

/// How the result of a read depends on advisory locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdvisoryLockUse {
    /// It has asked for none.
    Unused,
    /// The result is valid if the read was given the current locks.
    Tested,
    /// The result is invalid. The read must run again when this lock is free.
    Blocked(AdvisoryKey, LockMode),
}
