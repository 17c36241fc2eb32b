//! Runs `pg_sleep` in an interactive transaction.
//!
//! Under `READ COMMITTED`, the first statement that begins after a sleep moves the transaction to a
//! new snapshot. The statements around it are then *outdated*: they still read their own snapshots,
//! and their locks are checked against those.

use std::time::Duration;

use aerodb_sql::{LockCall, LockHost, LockMode, LockPolicy, SqlError, SqlResult, SqlTable};

use super::{HostError, OverlayHost};
use crate::decide::base::error::DecideError;
use crate::decide::locks::require_transaction;

impl OverlayHost<'_, '_> {
    /// Acquires the locks of the writes so far, and sleeps.
    pub(super) fn sleep_with_locks(&mut self, duration: Duration) -> Result<(), HostError> {
        let overlay = &mut *self.writer.overlay;
        // A command would delay all other writes, and could not be cancelled.
        if !overlay.locks.is_transaction() {
            if crate::planted!("sleep-in-decide") {
                std::thread::sleep(duration);
                return Ok(());
            }
            return Err(HostError::Request(require_transaction()));
        }
        overlay.locks.acquire_requested();
        // An attempt that will be discarded must not sleep first.
        if overlay.locks.conflict.is_some() {
            return Err(HostError::Request(overlay.locks.stop()));
        }
        // An inline attempt has no sleeper, so it fails and is repeated on a thread.
        let sleeper = overlay.detached.as_mut().and_then(|state| state.sleeper.as_mut());
        let sleeper = sleeper.ok_or_else(SqlError::unsupported_sleep)?;
        Ok(sleeper.sleep(duration)?)
    }

    /// Takes a new snapshot for the statements that begin from now on, if the transaction can.
    pub(super) fn move_to_latest(&mut self) -> Result<(), DecideError> {
        if self.writer.overlay.locks.has_fixed_snapshot() {
            return Ok(());
        }
        self.end_load()?;
        self.read_own_batches()?;
        self.pin_statement_views();
        self.applied.take();
        self.renewed_revision = Some(self.writer.overlay.move_to_latest()?);
        Ok(())
    }

    /// Locks a row that an outdated statement is about to change. The request of its write does not
    /// suffice, because a later statement may have acquired that lock on a newer snapshot.
    #[inline]
    pub(super) fn lock_if_outdated(&mut self, table: &SqlTable, key: &str) -> SqlResult<()> {
        let revision = self.writer.overlay.locks.snapshot_revision();
        if self.renewed_revision.is_some_and(|latest| revision < latest) {
            self.lock(LockCall::Row(table, key, LockMode::Exclusive, LockPolicy::Wait))?;
        }
        Ok(())
    }
}
