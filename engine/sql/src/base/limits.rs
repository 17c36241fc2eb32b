//! The interpreter's limits: constants for sizes and nesting, and the `SqlLimits` of one call,
//! which the `SqlMeter` enforces.
//!
//! Work is counted in *work units* instead of being timed, so a call reaches its limit at the same
//! point on every machine. The exceptions are [timed](SqlLimits::timed) reads and
//! [streaming](SqlLimits::STREAMING) calls, which run until their host interrupts them.

use super::memory_pool::is_memory_contended;
use crate::base::{SqlError, SqlResult, sqlstate};

/// The size of one script, other than the query string of a connection.
pub(crate) const SCRIPT_BYTES_MAX: usize = 4 << 20;
/// The size of a definition, a block or a generated query. A client's own query can be larger.
pub(crate) const SOURCE_BYTES_MAX: usize = 1 << 20;
/// The tokens of one statement, including each comment and each character of white space.
pub(crate) const STATEMENT_TOKENS_MAX: usize = 2_000_000;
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
/// The expressions that each value in `INSERT ... VALUES` adds to [`PLAN_NODES_MAX`]: a literal and
/// its cast. They are written out, so the size of the statement already bounds them.
pub(crate) const NODES_PER_INSERTED_VALUE: usize = 2;
/// Commas in one statement other than an `INSERT`. Nearly every one precedes an expression, so this
/// refuses a statement that exceeds [`PLAN_NODES_MAX`] before it is parsed.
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
/// The maximum size, in nodes and expressions, of a join or subquery of which a plan keeps an extra
/// copy, such as the one for planning a join again at run time.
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
/// The same for an insert, whose rows then stay in the CPU's cache until they are written.
pub(crate) const INSERT_SLICE_ROWS_MAX: usize = 128;
/// The maximum total size of the rows that a streaming statement queues.
pub(crate) const SLICE_BYTES_MAX: usize = 1 << 20;
/// Stands for no limit. No call reaches it, yet hosts can add to it or convert it to their own
/// units without an overflow.
const UNLIMITED: u64 = 1 << 56;
/// Work units between two calls of [`crate::SessionHost::check_interrupt`].
pub(crate) const INTERRUPT_INTERVAL_UNITS: u64 = 50_000;
/// Bytes that count as one work unit when they are read or written.
pub(crate) const BYTES_PER_UNIT: usize = 16;
/// The maximum number of work units that a sort costs for each byte of its rows. A sort is charged
/// in advance, so a timed read must allow that many units at once.
const SORT_UNITS_PER_BYTE_MAX: u64 = 2;
/// Free stack below which a new segment is allocated. It covers the recursion over values and
/// syntax trees that does not pass through [`with_stack`].
const STACK_RESERVE_BYTES: usize = 512 << 10;
/// The size of each stack segment that `with_stack` allocates.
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
    /// Operators spill once all but `1 / RESERVE_DIVISOR` of the memory is in use. The rest is left
    /// for computed values, and for the minimum that each operator can keep.
    pub(crate) const RESERVE_DIVISOR: usize = 4;
    /// An operator can always keep `1 / MINIMUM_DIVISOR` of the memory, because spilling less than
    /// that would free too little.
    pub(crate) const MINIMUM_DIVISOR: usize = 64;
    /// An operator that has spilled uses `1 / BUFFER_DIVISOR` of the memory as its buffer.
    const BUFFER_DIVISOR: usize = 8;
    /// The assumed size of a row, with which a low `rows_max` also limits that buffer.
    const BUFFERED_ROW_BYTES: usize = 1 << 10;

    /// The buffer size for an operator that has spilled. It is smaller while memory is contended.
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
    /// Work units. One is about the cost of evaluating one operator.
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
    /// Whether these limits are for a call that can write. The limits of a read can allow one
    /// written row, so that the attempt reaches the host, which then refuses it.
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

    /// A statement buffers rows that it could also read again only while it uses less memory than
    /// this.
    pub(crate) fn cache_bytes_max(&self) -> usize {
        // A timed read may cache up to half of its memory, and any other call an eighth.
        self.memory_bytes_max / if self.is_timed { 2 } else { 8 }
    }

    /// For calls that can write, which delay all other writes. The work limit is meant to allow
    /// about 10 ms in a release build.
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
    /// `written_rows_max` allows four writes to each of the 101,000 rows of such a transaction.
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

    /// Returns these limits with spilling enabled: operators move their rows to temporary files
    /// when they reach `threshold`.
    #[must_use]
    pub fn with_spilling(self, threshold: SpillThreshold) -> Self {
        let memory_bytes_max = self.memory_bytes_max.max(threshold.memory_bytes);
        Self { memory_bytes_max, spill: Some(threshold), ..self }
    }

    /// For reads that are limited only by memory and by [`crate::SessionHost::check_interrupt`].
    pub fn timed(memory_bytes_max: usize) -> Self {
        let sort_units = (memory_bytes_max as u64).saturating_mul(SORT_UNITS_PER_BYTE_MAX);
        Self {
            steps_max: sort_units.max(Self::READING.steps_max),
            read_rows_max: u64::MAX,
            memory_bytes_max,
            is_timed: true,
            ..Self::READING
        }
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
