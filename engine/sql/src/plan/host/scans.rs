//! The request and response of [`crate::ScanHost::scan`], which reads a table one page at a time.
//!
//! The interpreter describes the rows that it wants, and the host chooses the index.

use std::cmp::Ordering;
use std::sync::Arc;

use aerodb_search::text::TextSearch;

use crate::base::SqlResult;
use crate::catalog::{ScanFunction, SqlTable, TableField};
use crate::plan::host::{KeyFilter, StoredRow};
use crate::syntax::keywords::RowOperation;
use crate::syntax::tree::SortDirection;
use crate::value::{SqlMeter, SqlType, SqlValue, build_sort_key};

/// The operator of a [`ScanTest`], with its SQL meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanOperator {
    /// `=`. A boolean column alone, or under `NOT`, is compared with `true` or `false`.
    Equal,
    /// `<>`.
    NotEqual,
    /// `<`.
    Less,
    /// `<=`.
    LessOrEqual,
    /// `>`.
    Greater,
    /// `>=`.
    GreaterOrEqual,
    /// Equal to an element of an array.
    In,
    /// `IS NULL`.
    IsNull,
    /// `IS NOT NULL`.
    IsNotNull,
    /// `@>` between arrays. The value can be empty or have `NULL` elements.
    Contains,
    /// `&&` between arrays.
    Overlaps,
    /// `LIKE`, with the backslash as the escape character.
    Like,
    /// `ILIKE`, or `LIKE` on `citext`.
    ILike,
}

/// A test of one field.
#[derive(Clone, Debug)]
pub struct ScanTest<'a> {
    /// The left operand.
    pub field: &'a TableField,
    /// The functions that are applied to the field, innermost first.
    pub functions: &'a [ScanFunction],
    /// The operator.
    pub operator: ScanOperator,
    /// The right operand, which is `NULL` only for `IS [NOT] NULL`. It has the left operand's
    /// representation, or is a `bytea` that the bytes of a text column are compared with. Patterns
    /// and the results of `functions` are `text`, also for a `citext` column.
    pub value: SqlValue,
}

/// A condition that every wanted row meets.
#[derive(Clone, Debug)]
pub enum ScanCondition<'a> {
    /// The test is true.
    Test(ScanTest<'a>),
    /// `OR`: all conditions of some branch hold. It has at least two branches, and none is empty.
    AnyOf(Vec<Vec<ScanCondition<'a>>>),
}

impl<'a> ScanCondition<'a> {
    /// `field = value`.
    pub fn equal(field: &'a TableField, value: SqlValue) -> Self {
        Self::Test(ScanTest { field, functions: &[], operator: ScanOperator::Equal, value })
    }

    /// The size of its values.
    pub fn count_bytes(&self) -> usize {
        match self {
            Self::Test(test) => SqlValue::count_bytes(std::slice::from_ref(&test.value)),
            Self::AnyOf(branches) => branches.iter().flatten().map(Self::count_bytes).sum(),
        }
    }
}

/// An order that would save a sort, or a part of it.
#[derive(Clone, Debug)]
pub struct ScanOrder {
    /// The text columns among `keys` that sort by their bytes instead of linguistically.
    pub encoded_columns: Vec<usize>,
    /// The columns to order by.
    pub keys: Vec<(usize, SortDirection)>,
}

impl ScanOrder {
    /// The number of leading keys that [`Self::compare`] orders as `ORDER BY` does. Other types
    /// contain strings, whose order it ignores.
    pub fn count_comparable_keys(&self, table: &SqlTable) -> usize {
        use SqlType::*;
        let is_comparable = |(at, _): &&(usize, SortDirection)| {
            matches!(
                table.field_types[*at],
                Bool | Int2
                    | Int4
                    | Int8
                    | Numeric(_)
                    | Float4
                    | Float8
                    | Text
                    | Varchar(_)
                    | Bytea
                    | Uuid
                    | Date
                    | Time
                    | Timestamp
                    | TimestampTz
                    | RoundedTimestamp { .. }
                    | Enum(_)
            )
        };
        self.keys.iter().take_while(is_comparable).count()
    }

    /// What [`Self::compare`] needs of `row`.
    pub fn read_key(&self, row: &[SqlValue]) -> Vec<SqlValue> {
        let read = |(at, _): &(usize, SortDirection)| match &row[*at] {
            SqlValue::Text(text) if !self.encoded_columns.contains(at) => {
                SqlValue::Bytes(build_sort_key(text).into())
            }
            value => value.clone(),
        };
        self.keys.iter().map(read).collect()
    }

    /// Compares two results of [`Self::read_key`], or their prefixes.
    pub fn compare(&self, left: &[SqlValue], right: &[SqlValue]) -> Ordering {
        let compare =
            |((left, right), (_, direction)): ((&SqlValue, &SqlValue), &(usize, SortDirection))| {
                if left.is_null() || right.is_null() {
                    let nulls_last = left.is_null().cmp(&right.is_null());
                    if direction.nulls_first { nulls_last.reverse() } else { nulls_last }
                } else if direction.is_descending {
                    right.cmp(left)
                } else {
                    left.cmp(right)
                }
            };
        left.iter()
            .zip(right)
            .zip(&self.keys)
            .map(compare)
            .find(|it| it.is_ne())
            .unwrap_or(Ordering::Equal)
    }
}

/// A search in one field, which a text or vector index may serve.
#[derive(Debug)]
pub struct ScanSearch<'a> {
    /// The field.
    pub field: &'a TableField,
    /// What is searched for.
    pub kind: SearchKind,
}

/// What a [`ScanSearch`] asks for.
#[derive(Debug)]
pub enum SearchKind {
    /// At least the rows that match.
    Text(TextSearch),
    /// The rows that have a vector, nearest first. The order can be approximate.
    Nearest {
        /// `cosine`, `euclidean` or `product`.
        distance: &'static str,
        /// The vector to compare with.
        vector: Arc<[f32]>,
    },
}

/// The host's opaque state of an unfinished scan, including its access path. It can be used once.
pub type ScanCursor = std::rc::Rc<dyn std::any::Any>;

/// A request for one page of a table's rows.
#[derive(Debug)]
pub struct ScanRequest<'a> {
    /// The table.
    pub table: &'a SqlTable,
    /// The write that the rows are read for, whose policies apply too. `FOR UPDATE` is an update.
    pub purpose: Option<RowOperation>,
    /// The write reads none of the table's columns, so it needs no permission to select the rows.
    pub is_blind_write: bool,
    /// Conditions to narrow the scan with. The host can ignore any; the interpreter checks them.
    pub conditions: &'a [ScanCondition<'a>],
    /// Filters from the joins above the scan. Each holds for all later pages too. The host can
    /// ignore any.
    pub key_filters: Vec<Arc<KeyFilter>>,
    /// The preferred order. The host reports in [`ScanPage::ordered_keys`] how many of its keys the
    /// scan satisfies.
    pub order: Option<&'a ScanOrder>,
    /// The required search. It is set only if [`crate::StatisticsHost::can_search`] accepted it.
    pub search: Option<&'a ScanSearch<'a>>,
    /// For each field of the row type, whether it is read. The others can have any value.
    /// `None` asks for whole rows.
    pub columns: Option<&'a [bool]>,
    /// The number of rows after which the scan is likely to stop, provided that it has `order`.
    pub limit: Option<usize>,
    /// How many rows to put into this page. The page can have more or fewer.
    pub rows_wanted: usize,
    /// [`ScanPage::next`] of the previous page.
    pub cursor: Option<ScanCursor>,
    /// Used rows of the previous page, whose memory the host can take for this one. Their values
    /// are arbitrary.
    pub spare_rows: std::cell::RefCell<Vec<StoredRow>>,
}

impl<'a> ScanRequest<'a> {
    /// A request for the first page of whole rows, in any order.
    pub fn new(table: &'a SqlTable, conditions: &'a [ScanCondition<'a>]) -> Self {
        Self {
            table,
            purpose: None,
            is_blind_write: false,
            conditions,
            key_filters: Vec::new(),
            order: None,
            search: None,
            columns: None,
            limit: None,
            rows_wanted: crate::base::limits::PAGE_ROWS_MAX,
            cursor: None,
            spare_rows: Default::default(),
        }
    }
}

/// Rows of a scan.
#[derive(Debug, Default)]
pub struct ScanPage {
    /// The rows.
    pub rows: Vec<StoredRow>,
    /// The size of their values, if the host has measured it.
    pub bytes: Option<usize>,
    /// Where the scan continues, unless it is complete.
    pub next: Option<ScanCursor>,
    /// How many leading keys of the requested order the whole scan is sorted by, with SQL's
    /// comparison of values and nulls. Only the first page's value counts.
    pub ordered_keys: usize,
}

/// The size of a table, and rows from all over it.
#[derive(Debug, Default)]
pub struct TableSample {
    /// About how many rows the table has.
    pub table_rows: usize,
    /// How many rows were drawn, including those that policies hide.
    pub drawn_rows: usize,
    /// The drawn rows that the caller can read.
    pub rows: Vec<Vec<SqlValue>>,
}

impl TableSample {
    /// How many adjacent rows a host can draw together.
    pub const RUN_ROWS: usize = 4;
}

/// Reads tables. A scan sees the call's writes before its statement.
pub trait ScanHost {
    /// Reads rows that the policies allow. Calls [`SqlMeter::report_path`] before it reads, and
    /// [`SqlMeter::count_read`] for each row examined.
    fn scan(&mut self, request: &ScanRequest<'_>, meter: &mut SqlMeter) -> SqlResult<ScanPage>;
}
