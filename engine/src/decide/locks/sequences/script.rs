//! Tracks the sequence values that a script has *drawn*, as with `nextval`, while it runs as an
//! interactive transaction.
//!
//! The client's node retries the script after a conflict or a lock timeout. The values of the
//! discarded attempt are returned to the allocator, so that it leaves no gap, because seed files
//! rely on the IDs that their rows get.

use aerodb_sql::SqlState;
use aerodb_sql::base::sqlstate;

use super::DrawnValue;
use crate::decide::base::error::DecideError;
use crate::decide::locks::admission::may_be_retried;
use crate::decide::locks::{CommandLocks, LockTable};

/// The values that the finished requests of a script have drawn. No client has seen them yet, so
/// they can be issued again.
pub(in crate::decide) struct ScriptDraws {
    table: LockTable,
    drawn: Vec<DrawnValue>,
}

impl ScriptDraws {
    pub(in crate::decide) fn new(locks: &CommandLocks) -> Self {
        Self { table: locks.table.clone(), drawn: Vec::new() }
    }

    /// Takes over the values that the current request has drawn in all its attempts, when it ends.
    pub(in crate::decide) fn take_from(&mut self, locks: &mut CommandLocks) {
        self.drawn.append(&mut locks.sequences.drawn);
        self.drawn.extend(std::mem::take(&mut locks.sequences.reserved).into_values().flatten());
    }

    /// Gives the values back to the allocator if the script may run again after `error`.
    pub(in crate::decide) fn return_if_retried(self, error: &DecideError) {
        let DecideError::Refused(refused) = error else { return };
        let conflicts = [sqlstate::SERIALIZATION_FAILURE, sqlstate::DEADLOCK_DETECTED];
        let state = refused.sql.as_ref().map(|it| SqlState::decode(&it.sqlstate));
        if may_be_retried(refused) || state.is_some_and(|state| conflicts.contains(&state)) {
            self.return_all();
        }
    }

    /// Gives the values back to the allocator, except where another transaction has since drawn a
    /// later one.
    pub(in crate::decide) fn return_all(self) {
        let mut locks = CommandLocks::new(self.table);
        locks.sequences.drawn = self.drawn;
        locks.return_values();
    }
}
