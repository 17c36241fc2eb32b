//! The plan of a table scan, with the conditions, order and search that were pushed down to it.
//!
//! The executor evaluates the expressions of a [`ScanPlan`] to build a [`crate::ScanRequest`].

use std::cmp::Reverse;
use std::sync::Arc;

use super::BoundExpr;
use crate::catalog::{ScanFunction, SqlTable, TableField};
use crate::plan::host::{ScanOperator, ScanOrder};
use crate::syntax::keywords::RowOperation;

/// Writes a table's fields into the slots from `base` on, and the row's key after them.
#[derive(Clone, Debug)]
pub(crate) struct ScanPlan {
    pub(crate) table: Arc<SqlTable>,
    pub(crate) base: usize,
    /// The write that the rows are read for, which selects the policies. `None` for a plain read.
    pub(crate) purpose: Option<RowOperation>,
    /// The write reads none of the table's columns, so it needs no permission to select the rows.
    pub(crate) is_blind_write: bool,
    pub(crate) conditions: Vec<ConditionPlan>,
    pub(crate) order: Option<ScanOrder>,
    pub(crate) search: Option<SearchPlan>,
    /// Whether a definer view reads the table, so that policies and privileges do not apply.
    pub(crate) as_owner: bool,
}

/// A [`crate::ScanTest`] before its value is computed.
#[derive(Clone, Debug)]
pub(crate) struct TestPlan {
    pub(crate) field: TableField,
    pub(crate) functions: Vec<ScanFunction>,
    pub(crate) operator: ScanOperator,
    pub(crate) value: BoundExpr,
}

/// A [`crate::ScanCondition`] before its values are computed.
#[derive(Clone, Debug)]
pub(crate) enum ConditionPlan {
    Test(TestPlan),
    /// A condition that does not read the row, as in `$1 is null or status = $1`.
    Guard(BoundExpr),
    AnyOf(Vec<Vec<ConditionPlan>>),
}

/// A search for a `tsquery`, or for the nearest vectors by a `distance`.
#[derive(Clone, Debug)]
pub(crate) struct SearchPlan {
    pub(crate) field: TableField,
    pub(crate) distance: Option<&'static str>,
    pub(crate) operand: BoundExpr,
    pub(crate) conversion: TextConversion,
}

/// How the field of a text search becomes a `tsvector`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TextConversion {
    /// The field is a `tsvector`.
    Stored,
    /// The field is text. The language is known unless `to_tsvector` computes it.
    Analyzed(Option<aerodb_search::text::TextLanguage>),
}

/// How many rows a plan is likely to read, judged by the catalog alone. Less is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AccessClass {
    /// One row, by a unique key.
    Unique,
    /// The rows of a function, list, CTE or limit, which no condition makes cheaper.
    Computed,
    /// The rows with given values in this many leading fields of an index.
    Indexed(Reverse<usize>),
    Full,
}

impl AccessClass {
    pub(crate) const INDEXED: Self = Self::Indexed(Reverse(1));

    pub(crate) fn uses_index(self) -> bool {
        matches!(self, Self::Unique | Self::Indexed(_))
    }

    /// Drops the index prefix length, which is not comparable between tables.
    pub(crate) fn without_prefix(self) -> Self {
        if matches!(self, Self::Indexed(_)) { Self::INDEXED } else { self }
    }
}
