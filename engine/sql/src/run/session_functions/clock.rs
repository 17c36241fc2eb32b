//! Computes `clock_timestamp()`, and resolves words such as `today`, from the host's clock.

use crate::base::SqlResult;
use crate::run::SqlSession;
use crate::value::SqlType;
use crate::value::SqlValue::{self, Text};
use crate::value::datetime::relative_times::replace_relative_words;

/// The meter's work units that an optimized build runs in a microsecond. If the host has no clock,
/// the elapsed time is estimated from them.
const UNITS_PER_MICROSECOND: u64 = 20;

impl SqlSession<'_> {
    /// The value of `clock_timestamp()`. Each reading is later than the previous one.
    pub(super) fn read_advancing_clock(&mut self) -> SqlResult<i64> {
        self.meter.spend(UNITS_PER_MICROSECOND as usize)?;
        let connection = self.connection.unwrap_or_default();
        // Measure how long this statement has run. `elapsed_micros` is the time from the start of
        // the transaction to the start of the statement.
        let measured = match self.started.zip(self.host.read_clock()) {
            Some((started, now)) => now.saturating_duration_since(started).as_micros() as i64,
            None => {
                (self.meter.units() / UNITS_PER_MICROSECOND).cast_signed() + connection.slept_micros
            }
        };
        self.running_micros = measured.max(self.running_micros + 1);
        let estimate = self.host.now_micros() + connection.elapsed_micros + self.running_micros;
        Ok(self.host.advance_clock(estimate))
    }

    /// Replaces words such as `today` in a string that is about to be cast to `target`.
    pub(crate) fn resolve_relative_times(
        &mut self,
        value: SqlValue,
        target: &SqlType,
    ) -> SqlResult<SqlValue> {
        match &value {
            Text(text)
                if target.is_relative_literal(text)
                    && !self.is_in_stored_expression
                    && self.host.allows_relative_times() =>
            {
                // Reserve for the worst case, in which each `now` expands to a whole timestamp.
                self.meter.spend(text.len() * 4)?;
                self.meter.check_memory(text.len() * 16)?;
                let now = self.host.now_micros();
                Ok(SqlValue::text(replace_relative_words(
                    text,
                    now,
                    self.meter.zone.find_offset(now),
                )))
            }
            _ => Ok(value),
        }
    }
}
