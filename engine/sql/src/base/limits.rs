//! Limits, and the meter that enforces them. Work is counted, never timed, so a call meets the
//! same limit on every machine. The exception is a [timed](SqlLimits::timed) read, which runs until
//! its host interrupts it, as does a [streaming](SqlLimits::STREAMING) call.

use super::memory_pool::is_memory_contended;
use crate::base::profile::ScanPath;
use crate::base::{MemoryLease, QueryProfile, SqlError, SqlResult, sqlstate};
use crate::value::{SessionZone, SqlValue};

/// The size of one script.
pub(crate) const SCRIPT_BYTES_MAX: usize = 4 << 20;
/// The size of one statement or definition.
pub(crate) const SOURCE_BYTES_MAX: usize = 1 << 20;
/// The size of the source that `EXECUTE` runs in a function.
pub(crate) const DYNAMIC_SOURCE_BYTES_MAX: usize = 64 << 10;
/// The maximum number of tokens on one path through a statement's syntax tree. `sqlparser` parses
/// chains such as `a + b + c` in a loop, so its recursion limit does not bound their depth.
pub(crate) const CHAIN_TOKENS_MAX: usize = 2_000;
/// Nesting of expressions, queries, joins and blocks.
pub(crate) const SYNTAX_DEPTH_MAX: usize = 100;
/// Tables, subqueries and functions in the `FROM` clauses of one statement.
pub(crate) const RELATIONS_MAX: usize = 200;
/// Grouping sets in one `GROUP BY`, as in PostgreSQL.
pub(crate) const GROUPING_SETS_MAX: usize = 4_096;
/// Keys in all the sets that are built to expand the `GROUP BY` clauses of one statement.
pub(crate) const GROUPING_SET_KEYS_MAX: usize = 100_000;
/// Expressions that `sqlparser` may try for each token. Its backtracking can be exponential.
pub(crate) const PARSE_ATTEMPTS_PER_TOKEN_MAX: usize = 32;
/// Expressions and columns that one statement expands to.
pub(crate) const PLAN_NODES_MAX: usize = 100_000;
/// Commas in one statement. Nearly every one precedes an expression, so this refuses a statement
/// that exceeds [`PLAN_NODES_MAX`] before it is parsed.
pub(crate) const LIST_ITEMS_MAX: usize = PLAN_NODES_MAX + PLAN_NODES_MAX / 10;
/// The estimated size of `sqlparser`'s tree for one query.
pub(crate) const SYNTAX_TREE_BYTES_MAX: usize = 192 << 20;
/// Columns of a table or result, and arguments of a function.
pub(crate) const COLUMNS_MAX: usize = 1_600;
/// The size of a row type. A nested row type counts twice, which also bounds the nesting.
pub(crate) const ROW_TYPE_WEIGHT_MAX: usize = 10_000;
/// Nesting of JSON values, arrays and rows.
pub(crate) const VALUE_DEPTH_MAX: usize = 100;
/// Digits of a `numeric` before the decimal point, and after it in an inexact result.
pub(crate) const NUMERIC_DIGITS_MAX: u32 = 1_000;
/// Digits of a `numeric` after the decimal point, as in PostgreSQL.
pub(crate) const NUMERIC_SCALE_MAX: u32 = 16_383;
/// The length of a regular expression.
pub(crate) const PATTERN_BYTES_MAX: usize = 2_048;
/// Nesting of parentheses in a regular expression.
pub(crate) const REGEX_DEPTH_MAX: usize = 32;
/// The size of a compiled regular expression.
pub(crate) const REGEX_BYTES_MAX: usize = 2 << 20;
/// The size of a compiled regular expression that a catalog caches.
pub(crate) const CACHED_REGEX_BYTES_MAX: usize = 128 << 10;
/// Compiled regular expressions that a catalog keeps.
pub(crate) const CACHED_REGEXES_MAX: usize = 128;
/// Nesting of views.
pub(crate) const VIEW_DEPTH_MAX: usize = 16;
/// Precomputed values in the conditions that are pushed down into one definer view. Further
/// conditions are evaluated outside the view.
pub(crate) const BARRIER_OPERANDS_MAX: usize = 16;
/// Relations in a join that is planned by cost. Larger joins run in their written order.
pub(crate) const COSTED_RELATIONS_MAX: usize = 24;
/// The size, in nodes and expressions, of a join or subquery of which a plan keeps one more copy.
pub(crate) const RETAINED_NODES_MAX: usize = 2_000;
/// Inner-joined relations that the binder reorders without statistics.
pub(crate) const REORDERED_RELATIONS_MAX: usize = 12;
/// Orders of one join that a plan keeps.
pub(crate) const JOIN_ORDERS_MAX: usize = 4;
/// The maximum size, in nodes and expressions, of a join or subquery that the optimizer copies to
/// build alternative plans.
pub(crate) const COPIED_NODES_MAX: usize = 300;
/// The number of candidates that a nearest-neighbor query first requests from a vector index.
pub(crate) const NEAREST_ROWS_MIN: usize = 40;
/// The maximum number of candidates that such a query requests if its conditions reject too many.
pub(crate) const NEAREST_ROWS_MAX: usize = 1_000;
/// Rows in one page of a scan.
pub(crate) const PAGE_ROWS_MAX: usize = 256;
/// The rows that a streaming statement queues before it writes them.
pub(crate) const SLICE_ROWS_MAX: usize = 1_024;
/// The size of those rows.
pub(crate) const SLICE_BYTES_MAX: usize = 1 << 20;
/// A count that no call reaches, and that hosts can still add to or convert to their own units.
const UNLIMITED: u64 = 1 << 56;
/// Steps between two calls of [`crate::SessionHost::check_interrupt`].
pub(crate) const INTERRUPT_INTERVAL_STEPS: u64 = 50_000;
/// Bytes that count as one step when they are read or written.
pub(crate) const BYTES_PER_STEP: usize = 16;
/// The most steps that a sort costs for each byte of its rows. It is charged in advance.
const SORT_STEPS_PER_BYTE_MAX: u64 = 2;
/// Values above this size count as memory until their statement ends.
const TRANSIENT_BYTES_MAX: usize = 4_096;
/// Free stack below which a new segment is allocated. It covers the recursion over values and
/// syntax trees that does not pass through [`with_stack`].
const STACK_RESERVE_BYTES: usize = 512 << 10;
const STACK_SEGMENT_BYTES: usize = 4 << 20;

/// Runs one level of a recursion, on a new stack segment if the current one is nearly full.
#[inline]
pub(crate) fn with_stack<T>(run: impl FnOnce() -> T) -> T {
    stacker::maybe_grow(STACK_RESERVE_BYTES, STACK_SEGMENT_BYTES, run)
}

/// A callback that receives the size in bytes of each part that a conversion builds, and returns an
/// error to abort it. A few bytes of input can become a whole row, a padded string or a number with
/// a thousand digits.
pub type ConversionCharge<'a> = &'a mut dyn FnMut(usize) -> SqlResult<()>;

/// Creates a [`ConversionCharge`] callback for use without a meter. It enforces the memory limit of
/// a read-only call.
pub fn limit_conversion() -> impl FnMut(usize) -> SqlResult<()> {
    let (mut total, bytes_max) = (0, SqlLimits::READING.memory_bytes_max);
    move |bytes| {
        total += bytes;
        if total > bytes_max {
            return Err(SqlError::limit(sqlstate::OUT_OF_MEMORY, "memory_bytes_max", bytes_max));
        }
        Ok(())
    }
}

/// When the operators of a call move their rows to temporary files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpillThreshold {
    /// The memory that all operators share.
    pub memory_bytes: usize,
    /// The rows that one operator keeps in memory. Only tests need a low value.
    pub rows_max: usize,
}

impl SpillThreshold {
    /// Operators leave this fraction of the memory to values, and to each other's minimum.
    const RESERVE_DIVISOR: usize = 4;
    /// An operator can always keep this fraction. Spilling less would free too little.
    const MINIMUM_DIVISOR: usize = 64;
    /// The fraction that an operator uses as its buffer once it has spilled.
    const BUFFER_DIVISOR: usize = 8;
    /// The size of a row by which a low `rows_max` reduces that buffer.
    const BUFFERED_ROW_BYTES: usize = 1 << 10;

    pub(crate) fn choose_buffer_bytes(self) -> usize {
        let row_bytes = self.rows_max.saturating_mul(Self::BUFFERED_ROW_BYTES);
        let divisor =
            if is_memory_contended() { Self::MINIMUM_DIVISOR } else { Self::BUFFER_DIVISOR };
        row_bytes.min(self.memory_bytes / divisor)
    }
}

/// The limits of one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SqlLimits {
    /// Steps. A step is about the work of evaluating one operator.
    pub steps_max: u64,
    /// Rows read from the host.
    pub read_rows_max: u64,
    /// Rows written and HTTP requests queued.
    pub written_rows_max: u64,
    /// Memory held in variables, buffers, results and written rows.
    pub memory_bytes_max: usize,
    /// Nested function and trigger calls.
    pub call_depth_max: usize,
    /// Whether the host enforces a deadline. `steps_max` then limits only the work between two
    /// checks of that deadline, so that no single operation can run far beyond it.
    pub is_timed: bool,
    /// Set if the host provides temporary files. Otherwise operators fail at `memory_bytes_max`.
    pub spill: Option<SpillThreshold>,
}

impl SqlLimits {
    /// Whether these limits are for a call that can write. Those of a read can allow one write, so
    /// that the host gets to refuse it.
    pub(crate) fn allows_writes(&self) -> bool {
        self.written_rows_max > 1
    }

    /// Whether these limits derive from [`Self::STREAMING`].
    #[inline]
    pub fn is_streaming(&self) -> bool {
        self.written_rows_max >= UNLIMITED
    }

    /// Whether large computed values stop counting as memory once their row is processed.
    #[inline]
    pub(crate) fn recounts_values(&self) -> bool {
        self.is_timed || self.is_streaming()
    }

    /// The memory of a statement up to which it buffers rows that it could also read again.
    pub(crate) fn cache_bytes_max(&self) -> usize {
        self.memory_bytes_max / if self.is_timed { 2 } else { 8 }
    }

    /// For calls that can write, which delay all other writes. The steps are meant to take about
    /// 10 ms in a release build.
    pub const WRITING: Self = Self {
        steps_max: 200_000,
        read_rows_max: 10_000,
        written_rows_max: 2_000,
        memory_bytes_max: 16 << 20,
        call_depth_max: 64,
        is_timed: false,
        spill: None,
    };
    /// For calls that can write, and run on a snapshot while other writes continue.
    pub const DETACHED: Self =
        Self { steps_max: 10_000_000, read_rows_max: Self::READING.read_rows_max, ..Self::WRITING };
    /// Like [`Self::DETACHED`], for a caller that may write large transactions.
    pub const LARGE: Self =
        Self { written_rows_max: 404_000, memory_bytes_max: 160 << 20, ..Self::DETACHED };
    /// For calls that are limited only by memory and by [`crate::SessionHost::check_interrupt`].
    /// Statements write while they read, so the host's scan cursors must survive writes. Written
    /// rows do not count as memory: the host must limit how many it holds.
    pub const STREAMING: Self = Self {
        steps_max: UNLIMITED,
        read_rows_max: UNLIMITED,
        written_rows_max: UNLIMITED,
        ..Self::LARGE
    };
    /// For calls that only read.
    pub const READING: Self = Self {
        steps_max: 40_000_000,
        read_rows_max: 1_000_000,
        written_rows_max: 0,
        memory_bytes_max: 64 << 20,
        call_depth_max: 64,
        is_timed: false,
        spill: None,
    };

    /// Lets operators continue in temporary files from `threshold` on.
    #[must_use]
    pub fn with_spilling(self, threshold: SpillThreshold) -> Self {
        let memory_bytes_max = self.memory_bytes_max.max(threshold.memory_bytes);
        Self { memory_bytes_max, spill: Some(threshold), ..self }
    }

    /// For reads that are limited only by memory and by [`crate::SessionHost::check_interrupt`].
    pub fn timed(memory_bytes_max: usize) -> Self {
        let sort_steps = (memory_bytes_max as u64).saturating_mul(SORT_STEPS_PER_BYTE_MAX);
        Self {
            steps_max: sort_steps.max(Self::READING.steps_max),
            read_rows_max: u64::MAX,
            memory_bytes_max,
            is_timed: true,
            ..Self::READING
        }
    }
}

/// Counts the work of one call against its limits.
#[derive(Debug)]
pub struct SqlMeter {
    pub(crate) limits: SqlLimits,
    /// The session's time zone. It is here because every conversion receives the meter.
    pub(crate) zone: SessionZone,
    steps: u64,
    /// The step count beyond which the call fails.
    last_step: u64,
    read_rows: u64,
    written_rows: u64,
    /// Memory that is released when the running statement ends.
    pub(crate) statement_bytes: usize,
    /// The large values that a timed or streaming statement has computed. They are recounted
    /// between rows.
    pub(crate) computed_bytes: usize,
    /// Memory that is released when the running function returns.
    pub(crate) function_bytes: usize,
    session_bytes: usize,
    lease: MemoryLease,
    /// Set if the statement may have large temporary tables.
    pub(crate) table_allowance: Option<super::memory_pool::TableAllowance>,
    /// The parts of the system catalog whose building has been charged.
    pub(crate) catalog_builds: std::collections::BTreeSet<(u32, u32)>,
    /// The path of the running scan.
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
            steps: 0,
            last_step: limits.steps_max,
            read_rows: 0,
            written_rows: 0,
            statement_bytes: 0,
            computed_bytes: 0,
            function_bytes: 0,
            session_bytes: 0,
            lease: MemoryLease::default(),
            table_allowance: None,
            path: None,
            missing_index: None,
            catalog_builds: Default::default(),
            profile: QueryProfile::default(),
        }
    }

    /// The steps counted so far, including those of failed statements.
    pub fn steps(&self) -> u64 {
        self.steps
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

    /// Whether the call is a read that is limited by time instead of steps.
    pub fn is_timed(&self) -> bool {
        self.limits.is_timed
    }

    /// The steps that are left.
    pub fn remaining_steps(&self) -> u64 {
        self.last_step.saturating_sub(self.steps)
    }

    /// Gives a timed call its whole step limit again, when its deadline is checked.
    pub(crate) fn renew_steps(&mut self) {
        if self.limits.is_timed {
            self.last_step = self.steps.saturating_add(self.limits.steps_max);
        }
    }

    /// Raises the step limit by up to `steps`, but not above `ceiling`. Returns the increase.
    pub fn raise_step_limit(&mut self, steps: u64, ceiling: u64) -> u64 {
        let increase = steps.min(ceiling.saturating_sub(self.limits.steps_max));
        self.limits.steps_max += increase;
        self.last_step += increase;
        increase
    }

    /// Raises the limits on the rows that are read and written.
    pub fn raise_row_limits(&mut self, read_rows: u64, written_rows: u64) {
        self.limits.read_rows_max = self.limits.read_rows_max.saturating_add(read_rows);
        self.limits.written_rows_max += written_rows;
    }

    /// Counts steps, and fails beyond the limit.
    #[inline]
    pub fn spend(&mut self, steps: usize) -> SqlResult<()> {
        self.steps = self.steps.saturating_add(steps as u64);
        if self.steps > self.last_step {
            return Err(self.build_step_error());
        }
        Ok(())
    }

    #[cold]
    fn build_step_error(&self) -> SqlError {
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
        self.read_rows += 1;
        if self.read_rows > self.limits.read_rows_max {
            return Err(SqlError::limit(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                "read_rows_max",
                self.limits.read_rows_max,
            ));
        }
        self.charge_read(bytes)
    }

    /// Charges for reading a row of this size, without counting it as another row.
    pub fn charge_read(&mut self, bytes: usize) -> SqlResult<()> {
        self.spend(4 + bytes / BYTES_PER_STEP)
    }

    /// Counts a written row, for which the session holds `bytes`.
    pub fn count_write(&mut self, bytes: usize) -> SqlResult<()> {
        self.written_rows += 1;
        self.check_written_rows(self.written_rows)?;
        self.hold_for_session(bytes)?;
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

    /// Counts a write to a table, whose old and new rows have `bytes`.
    pub(crate) fn count_row_write(&mut self, bytes: usize) -> SqlResult<()> {
        if !self.limits.is_streaming() {
            return self.count_write(bytes);
        }
        self.count_write(0)?;
        self.spend(bytes / BYTES_PER_STEP)
    }

    /// Counts an HTTP request, which the host has to serialize.
    pub(crate) fn count_request(&mut self, bytes: usize) -> SqlResult<()> {
        self.count_write(bytes)?;
        self.spend(bytes / BYTES_PER_STEP)
    }

    /// Counts the memory of a temporary table, which raises the limit while the allowance can grow.
    pub(crate) fn hold_for_table(&mut self, bytes: usize) -> SqlResult<()> {
        if self.table_allowance.as_mut().is_some_and(|it| it.try_grow(bytes)) {
            self.limits.memory_bytes_max = self.limits.memory_bytes_max.saturating_add(bytes);
        }
        self.hold_for_session(bytes)
    }

    /// Counts memory that is never released.
    pub(crate) fn hold_for_session(&mut self, bytes: usize) -> SqlResult<()> {
        self.reserve(bytes)?;
        self.session_bytes += bytes;
        Ok(())
    }

    #[inline]
    fn count_held_bytes(&self) -> usize {
        self.statement_bytes + self.computed_bytes + self.function_bytes + self.session_bytes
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

    /// Like [`Self::must_spill`], for an operator that will retain `further_bytes` for these rows.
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

    /// Runs a conversion, and charges `max(steps_min, bytes built / BYTES_PER_STEP)` steps.
    pub fn convert<T, E: From<SqlError>>(
        &mut self,
        steps_min: usize,
        run: impl FnOnce(ConversionCharge<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        self.spend(steps_min)?;
        let (mut total, mut paid_steps) = (0_usize, steps_min);
        run(&mut |bytes| {
            total += bytes;
            let steps = (total / BYTES_PER_STEP).saturating_sub(paid_steps);
            paid_steps += steps;
            self.spend(steps)?;
            self.check_memory(total)
        })
    }

    /// Fails unless `bytes` more can be allocated, and charges for filling them.
    pub(crate) fn reserve(&mut self, bytes: usize) -> SqlResult<()> {
        self.check_memory(bytes)?;
        self.spend(bytes / BYTES_PER_STEP)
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

    /// Like [`Self::release`], if the call can spill. Other calls keep counting the memory, which
    /// covers their large results and ends an infinite recursion.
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
            self.spend(bytes / BYTES_PER_STEP)?;
        } else if self.limits.recounts_values() {
            self.reserve(bytes)?;
            self.computed_bytes += bytes;
        } else {
            self.retain(bytes)?;
        }
        Ok(value)
    }
}

#[inline]
pub(crate) fn check_value_depth(depth: usize) -> SqlResult<()> {
    if depth > VALUE_DEPTH_MAX {
        return Err(SqlError::limit(
            sqlstate::STATEMENT_TOO_COMPLEX,
            "value_depth_max",
            VALUE_DEPTH_MAX,
        ));
    }
    Ok(())
}

pub(crate) fn check_syntax_depth(depth: usize) -> SqlResult<()> {
    if depth > SYNTAX_DEPTH_MAX {
        return Err(too_complex("syntax_depth_max", SYNTAX_DEPTH_MAX));
    }
    Ok(())
}

pub(crate) fn too_complex(name: &str, limit: usize) -> SqlError {
    let mut error =
        error!(sqlstate::STATEMENT_TOO_COMPLEX, "the statement exceeds {name} ({limit})");
    error.hint = Some("Split it into smaller statements or functions.".to_owned());
    error.with_kind(crate::base::ErrorKind::Limit)
}
