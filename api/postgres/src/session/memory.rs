//! Charges the state that a session keeps between statements to its memory quota.

use aerodb_sql::SqlResult;

use super::DatabaseSession;

/// The estimated memory of a channel, or of the last value of a sequence.
pub(super) const NAMED_ENTRY_BYTES: usize = 128;
/// State is charged in whole units of this size, so that most statements change no shared counter.
const STATE_UNIT_BYTES: usize = 4 << 10;

impl DatabaseSession {
    /// Updates the charge after a statement. If the state does not fit, the session ends, because
    /// a rollback would not free it.
    pub(super) fn account_for_state(&mut self) -> SqlResult<()> {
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
        // A commit must be reported as a success. The next statement tries again.
        if self.has_committed {
            return Ok(());
        }
        self.is_closed |= charged.is_err();
        charged
    }
}
