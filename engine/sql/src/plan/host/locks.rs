//! The locks that SQL requests from its host. The host decides how long they last and how to wait.

use crate::base::SqlResult;
use crate::catalog::SqlTable;
use crate::syntax::keywords::{LockMode, LockPolicy};
use crate::value::SqlMeter;

/// How long a lock lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockScope {
    /// Until the transaction ends, or returns to an earlier savepoint.
    Transaction,
    /// Until it is unlocked as often as it was locked, or the connection ends.
    Session,
}

/// The key of an advisory lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AdvisoryKey {
    /// The key. If it was given as two 32-bit integers, the first one is the upper half.
    pub value: i64,
    /// Whether it was given as two integers. The two forms never name the same lock.
    pub is_pair: bool,
}

/// The argument of [`crate::LockHost::lock`].
#[derive(Clone, Copy, Debug)]
pub enum LockCall<'a> {
    /// Tells whether the row with this key could be locked now.
    ProbeRow(&'a SqlTable, &'a str, LockMode),
    /// Locks the row with this key. Under `SKIP LOCKED`, a probe has found it free.
    Row(&'a SqlTable, &'a str, LockMode, LockPolicy),
    /// `LOCK TABLE`.
    Table(&'a SqlTable, LockMode, LockPolicy),
    /// Takes an advisory lock.
    Advisory(AdvisoryKey, LockMode, LockScope, LockPolicy),
    /// Releases one of the session's advisory locks, and tells whether it was held.
    Unlock(AdvisoryKey, LockMode),
    /// Releases all advisory locks of the session.
    UnlockAll,
}

/// Tells whether a row has changed between being read and being locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowVersion {
    /// Another transaction has written it.
    Committed {
        /// The revision that identifies that transaction. It can precede the commit.
        revision: u64,
        /// Distinguishes the row from a later one with the same key.
        created_ms: u64,
    },
    /// This transaction has written or deleted it.
    Uncommitted {
        /// The number of those writes since the row was last spilled. A large transaction spills
        /// its rows from memory to storage before it commits.
        write_count: usize,
        /// The revision at which the row was last spilled, or `None` if it never was.
        spill_revision: Option<u64>,
    },
}

/// Takes locks, and identifies the versions of rows.
pub trait LockHost {
    /// Takes, probes or releases a lock, and returns whether that succeeded. This never blocks: to
    /// wait for a lock, the host aborts the call and runs it again later. A host that only reads a
    /// snapshot needs no locks.
    fn lock(&mut self, call: LockCall<'_>) -> SqlResult<bool>;

    /// The version of the row `key` that the statement's scans see, if the host can tell.
    fn read_scanned_version(
        &mut self,
        table: &SqlTable,
        key: &str,
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<RowVersion>>;
}

/// A host that has no concurrent writers, so it grants every lock.
pub trait WithoutLocks {}

impl<Host: WithoutLocks> LockHost for Host {
    fn lock(&mut self, _: LockCall<'_>) -> SqlResult<bool> {
        Ok(true)
    }

    fn read_scanned_version(
        &mut self,
        _: &SqlTable,
        _: &str,
        _: &mut SqlMeter,
    ) -> SqlResult<Option<RowVersion>> {
        Ok(None)
    }
}
