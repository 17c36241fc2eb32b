//! The meter that enforces the [`SqlLimits`] of a *call*: one request to the interpreter, which can
//! run several statements. It counts rows, memory and *work units*, an abstract measure of CPU
//! time.
//!
//! A *streaming* call ([`SqlLimits::STREAMING`]) has no limit on work units or rows, and its host
//! bounds the memory of written rows. A *timed* call is a read that is limited by a deadline.

use crate::base::limits::{BYTES_PER_UNIT, check_value_depth};
use crate::base::memory_pool::{TableAllowance, is_memory_contended};
use crate::base::profile::ScanPath;
use crate::base::{
    ConversionCharge, MemoryLease, QueryProfile, SpillThreshold, SqlError, SqlLimits, SqlResult,
    sqlstate,
};
use crate::value::{SessionZone, SqlValue};

/// Computed values up to this size cost work units, but do not count as memory.
const TRANSIENT_BYTES_MAX: usize = 4_096;

/// Counts the work of one call against its limits.
#[derive(Debug)]
pub struct SqlMeter {
    pub(crate) limits: SqlLimits,
    /// The session's time zone. It is here because every conversion receives the meter.
    pub(crate) zone: SessionZone,
    units: u64,
    /// The count of work units beyond which the call fails.
    last_unit: u64,
    read_rows: u64,
    written_rows: u64,
    /// Memory that is released when the running statement ends.
    pub(crate) statement_bytes: usize,
    /// The memory of the large values that a timed or streaming statement has computed. It is
    /// recounted between rows, so that the values of finished rows no longer count.
    pub(crate) computed_bytes: usize,
    /// Memory that is released when the running function returns.
    pub(crate) function_bytes: usize,
    /// Memory that is held until the call ends.
    call_bytes: usize,
    lease: MemoryLease,
    /// Set if the statement may have large temporary tables.
    pub(crate) table_allowance: Option<TableAllowance>,
    /// The cached parts of the system catalog for which this call has paid. Each is charged once.
    pub(crate) catalog_builds: std::collections::BTreeSet<(u32, u32)>,
    /// How the running scan finds its rows.
    pub(crate) path: Option<ScanPath>,
    /// The `CREATE INDEX` that would narrow the running scan.
    pub(crate) missing_index: Option<String>,
    /// The scans so far.
    pub(crate) profile: QueryProfile,
}

impl SqlMeter {
    /// A meter on which nothing has been spent.
    pub fn new(limits: SqlLimits) -> Self {
        Self {
            limits,
            zone: SessionZone::default(),
            units: 0,
            last_unit: limits.steps_max,
            read_rows: 0,
            written_rows: 0,
            statement_bytes: 0,
            computed_bytes: 0,
            function_bytes: 0,
            call_bytes: 0,
            lease: MemoryLease::default(),
            table_allowance: None,
            path: None,
            missing_index: None,
            catalog_builds: Default::default(),
            profile: QueryProfile::default(),
        }
    }

    /// The work units counted so far, including those of failed statements.
    pub fn units(&self) -> u64 {
        self.units
    }

    /// The most memory that was counted at one time.
    pub fn peak_bytes(&self) -> usize {
        self.lease.bytes()
    }

    /// The rows that the host has examined so far.
    pub fn read_rows(&self) -> u64 {
        self.read_rows
    }

    /// The rows written so far, counting each write of a row.
    pub fn written_rows(&self) -> u64 {
        self.written_rows
    }

    /// Whether the call is a read that is limited by time instead of work units.
    pub fn is_timed(&self) -> bool {
        self.limits.is_timed
    }

    /// The work units that are left.
    pub fn remaining_units(&self) -> u64 {
        self.last_unit.saturating_sub(self.units)
    }

    /// Gives a timed call a full budget of work units again. This happens whenever its deadline is
    /// checked, so the work limit only bounds the work between two checks.
    pub(crate) fn renew_units(&mut self) {
        if self.limits.is_timed {
            self.last_unit = self.units.saturating_add(self.limits.steps_max);
        }
    }

    /// Raises the work limit by up to `units`, but not above `ceiling`. Returns the increase.
    pub fn raise_work_limit(&mut self, units: u64, ceiling: u64) -> u64 {
        let increase = units.min(ceiling.saturating_sub(self.limits.steps_max));
        self.limits.steps_max += increase;
        self.last_unit += increase;
        increase
    }

    /// Raises the limits on the rows that are read and written.
    pub fn raise_row_limits(&mut self, read_rows: u64, written_rows: u64) {
        self.limits.read_rows_max = self.limits.read_rows_max.saturating_add(read_rows);
        self.limits.written_rows_max += written_rows;
    }

    /// Counts work units, and fails beyond the limit.
    #[inline]
    pub fn spend(&mut self, units: usize) -> SqlResult<()> {
        self.units = self.units.saturating_add(units as u64);
        if self.units > self.last_unit {
            return Err(self.build_work_limit_error());
        }
        Ok(())
    }

    #[cold]
    fn build_work_limit_error(&self) -> SqlError {
        SqlError::limit(sqlstate::PROGRAM_LIMIT_EXCEEDED, "steps_max", self.limits.steps_max)
    }

    /// Records the `CREATE INDEX` that would narrow the running scan.
    pub fn report_missing_index(&mut self, statement: String) {
        self.missing_index = Some(statement);
    }

    /// Records how the running scan finds its rows.
    pub fn report_path(&mut self, path: ScanPath) {
        self.path = Some(path);
    }

    /// How the running scan finds its rows.
    pub fn path(&self) -> Option<&ScanPath> {
        self.path.as_ref()
    }

    /// Counts a row of `bytes` that the host examined, whether or not it matched.
    #[inline]
    pub fn count_read(&mut self, bytes: usize) -> SqlResult<()> {
        self.count_read_rows(1)?;
        self.charge_read(bytes)
    }

    /// Counts rows that the host examined, without charging for them.
    #[inline]
    pub fn count_read_rows(&mut self, count: u64) -> SqlResult<()> {
        self.read_rows += count;
        if self.read_rows > self.limits.read_rows_max {
            return Err(SqlError::limit(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                "read_rows_max",
                self.limits.read_rows_max,
            ));
        }
        Ok(())
    }

    /// Charges for reading a row of this size, without counting it as another row.
    pub fn charge_read(&mut self, bytes: usize) -> SqlResult<()> {
        // Each row costs a fixed 4 work units, in addition to the units for its size.
        self.spend(4 + bytes / BYTES_PER_UNIT)
    }

    /// Counts a written row, which holds `bytes` until the call ends.
    pub fn count_write(&mut self, bytes: usize) -> SqlResult<()> {
        self.written_rows += 1;
        self.check_written_rows(self.written_rows)?;
        self.hold_for_call(bytes)?;
        // The fixed cost in work units of writing one row.
        self.spend(64)
    }

    /// Fails if a call may not write `count` rows in total.
    #[inline]
    pub fn check_written_rows(&self, count: u64) -> SqlResult<()> {
        if count > self.limits.written_rows_max {
            return Err(SqlError::limit(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                "written_rows_max",
                self.limits.written_rows_max,
            ));
        }
        Ok(())
    }

    /// Counts a write to a table, whose old and new rows have `bytes`. Under streaming limits,
    /// these do not count as memory, because the host limits the rows that it holds.
    pub(crate) fn count_row_write(&mut self, bytes: usize) -> SqlResult<()> {
        if !self.limits.is_streaming() {
            return self.count_write(bytes);
        }
        self.count_write(0)?;
        self.spend(bytes / BYTES_PER_UNIT)
    }

    /// Counts an HTTP request, broadcast, notification or job like a written row. Under streaming
    /// limits, the host limits their memory.
    pub(crate) fn count_message(&mut self, bytes: usize) -> SqlResult<()> {
        self.count_row_write(bytes)?;
        self.spend(bytes / BYTES_PER_UNIT)
    }

    /// Counts the memory of a temporary table. If the table allowance can cover it, the memory
    /// limit rises by the same amount.
    pub(crate) fn hold_for_table(&mut self, bytes: usize) -> SqlResult<()> {
        if self.table_allowance.as_mut().is_some_and(|it| it.try_grow(bytes)) {
            self.limits.memory_bytes_max = self.limits.memory_bytes_max.saturating_add(bytes);
        }
        self.hold_for_call(bytes)
    }

    /// Counts memory that is held until the call ends.
    pub(crate) fn hold_for_call(&mut self, bytes: usize) -> SqlResult<()> {
        self.reserve(bytes)?;
        self.call_bytes += bytes;
        Ok(())
    }

    #[inline]
    fn count_held_bytes(&self) -> usize {
        self.statement_bytes + self.computed_bytes + self.function_bytes + self.call_bytes
    }

    /// The memory that is left.
    pub(crate) fn count_free_bytes(&self) -> usize {
        self.limits.memory_bytes_max.saturating_sub(self.count_held_bytes())
    }

    /// Whether an operator that has retained `bytes` for its rows must move them to a file.
    #[inline]
    pub(crate) fn must_spill(&self, row_count: usize, bytes: usize) -> bool {
        self.must_spill_before(row_count, bytes, 0)
    }

    /// Like [`Self::must_spill`], for an operator that will later need another `further_bytes` for
    /// these rows.
    #[inline]
    pub(crate) fn must_spill_before(
        &self,
        row_count: usize,
        bytes: usize,
        further_bytes: usize,
    ) -> bool {
        let Some(SpillThreshold { memory_bytes, rows_max }) = self.limits.spill else {
            return false;
        };
        let shared_bytes = memory_bytes - memory_bytes / SpillThreshold::RESERVE_DIVISOR;
        // Beyond its guaranteed minimum, an operator spills if the operators' shared memory is used
        // up, or if other calls are competing for memory.
        row_count > rows_max
            || (bytes + further_bytes > memory_bytes / SpillThreshold::MINIMUM_DIVISOR
                && (self.count_held_bytes() + further_bytes > shared_bytes
                    || is_memory_contended()))
    }

    /// Fails unless `bytes` more can be allocated.
    pub fn check_memory(&self, bytes: usize) -> SqlResult<()> {
        let held = self.count_held_bytes();
        if held.saturating_add(bytes) > self.limits.memory_bytes_max {
            return Err(self.build_memory_error());
        }
        self.lease.cover(held + bytes)
    }

    #[cold]
    pub(crate) fn build_memory_error(&self) -> SqlError {
        let bytes_max = self.limits.memory_bytes_max;
        let mut error = SqlError::limit(sqlstate::OUT_OF_MEMORY, "memory_bytes_max", bytes_max);
        if self.limits.is_timed {
            error.hint = Some("Select fewer rows, or raise the limit query_bytes_max.".to_owned());
        }
        error
    }

    /// Runs a conversion, and charges `max(units_min, bytes built / BYTES_PER_UNIT)` work units.
    pub fn convert<T, E: From<SqlError>>(
        &mut self,
        units_min: usize,
        run: impl FnOnce(ConversionCharge<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        self.spend(units_min)?;
        let (mut total, mut paid_units) = (0_usize, units_min);
        run(&mut |bytes| {
            total += bytes;
            let units = (total / BYTES_PER_UNIT).saturating_sub(paid_units);
            paid_units += units;
            self.spend(units)?;
            self.check_memory(total)
        })
    }

    /// Fails unless `bytes` more can be allocated, and charges for filling them.
    pub(crate) fn reserve(&mut self, bytes: usize) -> SqlResult<()> {
        self.check_memory(bytes)?;
        self.spend(bytes / BYTES_PER_UNIT)
    }

    /// Counts memory that is held until the statement ends.
    pub(crate) fn retain(&mut self, bytes: usize) -> SqlResult<()> {
        self.reserve(bytes)?;
        self.statement_bytes += bytes;
        Ok(())
    }

    /// Stops counting memory that was retained.
    pub(crate) fn release(&mut self, bytes: usize) {
        self.statement_bytes = self.statement_bytes.saturating_sub(bytes);
    }

    /// Like [`Self::release`], but only if the call can spill to disk. Other calls keep counting
    /// the memory, because that limits the size of their results and stops an infinite recursion.
    pub(crate) fn release_spillable(&mut self, bytes: usize) {
        if self.limits.spill.is_some() {
            self.release(bytes);
        }
    }

    /// Checks the depth of a newly computed value, charges for its size, and returns it.
    #[inline]
    pub(crate) fn charge_value(&mut self, value: SqlValue) -> SqlResult<SqlValue> {
        let (bytes, depth) = value.measure();
        check_value_depth(depth)?;
        if bytes <= TRANSIENT_BYTES_MAX {
            self.spend(bytes / BYTES_PER_UNIT)?;
        } else if self.limits.recounts_values() {
            self.reserve(bytes)?;
            self.computed_bytes += bytes;
        } else {
            self.retain(bytes)?;
        }
        Ok(value)
    }
}
