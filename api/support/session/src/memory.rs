//! Charges the state that a session keeps between statements to its memory quota.

use aerodb_sql::SqlResult;

use crate::DatabaseSession;

/// The estimated size of one entry: a `LISTEN` channel, or the last value drawn from a sequence.
pub(crate) const NAMED_ENTRY_BYTES: usize = 128;
/// State is charged in whole units of this size, so that most statements change no shared counter.
const STATE_UNIT_BYTES: usize = 4 << 10;

impl DatabaseSession {
    /// Recomputes the size of the session's state after a statement, and charges it to the quota.
    /// If it exceeds the quota, the session is closed, because a rollback would not free that
    /// memory.
    pub(crate) fn account_for_state(&mut self) -> SqlResult<()> {
        let variables = &self.variables;
        if self.segment_keys.count_bytes() > 0 && !variables.temporary_tables.has_segments() {
            self.segment_keys = Default::default();
        }
        let staged_channels = self.transaction.effects.channels.as_ref().map_or(0, |it| it.len());
        let entries =
            variables.sequence_values.len() + self.listener.channels.len() + staged_channels;
        let bytes = variables.settings.count_bytes()
            + variables.temporary_tables.count_bytes()
            + variables.temporary_functions.count_bytes()
            + self.segment_keys.count_bytes()
            + entries * NAMED_ENTRY_BYTES;
        let charged = self.state_memory.resize(bytes - bytes % STATE_UNIT_BYTES);
        // A statement that has committed must be reported as a success, even if the state exceeds
        // the quota. The charge is attempted again after the next statement.
        if self.has_committed {
            return Ok(());
        }
        self.is_closed |= charged.is_err();
        charged
    }
}
