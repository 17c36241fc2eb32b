//! Checks the simple conditions of a scan on decoded columns. They replace the document filter that
//! was derived from them, which would parse each document a second time.
//!
//! For `WHERE price > 5`, a scan decodes only `price`, and decodes the other columns only for the
//! rows that pass.

use std::mem::discriminant;

use aerodb_sql::{ScanCondition, ScanOperator, ScanTest, SqlValue, TableField};

use crate::base::work::Unmetered;
use crate::catalog::sql::tables::{ID_FIELD, MappedTable};
use crate::document::filter::{Filter, FilterCondition, split_like};
use crate::document::index::SubstringSet;

/// The maximum number of conditions. Tests have a fixed charge, so a scan with more conditions
/// keeps its document filter, which charges for each.
const CONDITIONS_MAX: usize = 16;
/// The maximum size of an operand, for the same reason.
const OPERAND_BYTES_MAX: usize = 192;
/// The maximum number of tests that search a whole string or array, for the same reason.
const SEARCHES_MAX: usize = 2;
/// The number of elements that a test for `@>` looks for. The interpreter checks the others.
const CONTAINED_OPERANDS_MAX: usize = 4;

/// The literal parts of a `LIKE` pattern, which every match contains. The interpreter matches the
/// pattern itself.
struct PatternLiterals {
    /// Empty for `ILIKE`, and for a pattern that starts with a wildcard.
    prefix: String,
    substrings: Option<SubstringSet>,
}

impl PatternLiterals {
    fn new(operator: ScanOperator, pattern: &str) -> Self {
        let parts = split_like(pattern);
        let prefix = if operator == ScanOperator::Like { parts[0].clone() } else { String::new() };
        Self { prefix, substrings: SubstringSet::from_literals(&parts) }
    }

    fn occur_in(&self, text: &str) -> bool {
        text.starts_with(&self.prefix)
            && self.substrings.as_ref().is_none_or(|all| all.occurs_in(text, Unmetered))
    }
}

/// A comparison of a column with constants.
pub(super) struct ColumnTest {
    pub(super) column: usize,
    /// Whether the column is stored as the document's ID.
    pub(super) is_id: bool,
    operator: ScanOperator,
    /// Sorted, of one type, and without nulls. Only `IN`, `@>` and `&&` can have more than one.
    operands: Vec<SqlValue>,
    /// Set for `LIKE` and `ILIKE`.
    literals: Option<PatternLiterals>,
}

impl ColumnTest {
    /// Returns `None` unless `test` compares a plain column with small values of one scalar type.
    fn new(table: &MappedTable, test: &ScanTest<'_>) -> Option<Self> {
        use ScanOperator::*;
        use SqlValue::*;
        let (TableField::Column(column), []) = (test.field, test.functions) else { return None };
        let mut operands: Vec<SqlValue> = match (test.operator, &test.value) {
            (IsNull | IsNotNull, _) => Vec::new(),
            (In | Contains | Overlaps, Array(items)) => {
                items.iter().filter(|item| !item.is_null()).cloned().collect()
            }
            (_, value) => vec![value.clone()],
        };
        let is_simple = |value: &SqlValue| match value {
            _ if discriminant(value) != discriminant(&operands[0]) => false,
            Bool(_) | Int(_) | Float(_) | Numeric(_) | Uuid(_) | Enum(..) => true,
            Date(_) | Time(_) | Timestamp(_) | TimestampTz(_) => true,
            // Their order depends on the collation.
            Text(_) | Structured(_) => {
                !matches!(test.operator, Less | LessOrEqual | Greater | GreaterOrEqual)
            }
            _ => false,
        };
        let is_small = |value: &SqlValue| {
            SqlValue::count_bytes(std::slice::from_ref(value)) <= OPERAND_BYTES_MAX
        };
        if !operands.iter().all(|value| is_simple(value) && is_small(value)) {
            return None;
        }
        operands.sort();
        operands.dedup();
        let literals = match (test.operator, &test.value) {
            (Like | ILike, Text(pattern)) => Some(PatternLiterals::new(test.operator, pattern)),
            _ => None,
        };
        let is_id = table.field_name(test.field) == ID_FIELD;
        Some(Self { column: *column, is_id, operator: test.operator, operands, literals })
    }

    /// Builds the tests that replace `residual`, the part of the document filter that the access
    /// path does not guarantee. `residual` must be derived from `conditions` alone, without
    /// policies. The tests are sorted by column. Returns `None` if a condition cannot be replaced.
    pub(super) fn replace_filter(
        table: &MappedTable,
        residual: &Filter,
        conditions: &[ScanCondition<'_>],
    ) -> Option<Vec<Self>> {
        if residual.conditions.is_empty() || conditions.len() > CONDITIONS_MAX {
            return None;
        }
        let mut fields = Vec::new();
        for condition in &residual.conditions {
            let FilterCondition::Field { path, .. } = condition else { return None };
            fields.push(path.segments().first()?.name());
        }
        let mut tests = Vec::new();
        for condition in conditions {
            let ScanCondition::Test(test) = condition else { return None };
            if fields.contains(&table.field_name(test.field)) {
                tests.push(Self::new(table, test)?);
            }
        }
        tests.sort_by_key(|test| test.column);
        let search_count = tests.iter().filter(|test| test.is_search()).count();
        (search_count <= SEARCHES_MAX).then_some(tests)
    }

    fn is_search(&self) -> bool {
        use ScanOperator::*;
        matches!(self.operator, Like | ILike | Contains | Overlaps)
    }

    /// Like [`Self::accepts`], for `@>` and `&&`.
    fn accepts_array(&self, array: &SqlValue) -> Option<bool> {
        let SqlValue::Array(items) = array else { return None };
        let operand_type = discriminant(self.operands.first()?);
        if items.iter().any(|item| !item.is_null() && discriminant(item) != operand_type) {
            return None;
        }
        Some(if self.operator == ScanOperator::Contains {
            self.operands.iter().take(CONTAINED_OPERANDS_MAX).all(|operand| items.contains(operand))
        } else {
            items.iter().any(|item| self.operands.binary_search(item).is_ok())
        })
    }

    /// Whether `value` passes. Returns `None` if it has another type than the operands.
    pub(super) fn accepts(&self, value: &SqlValue) -> Option<bool> {
        use ScanOperator::*;
        Some(match (self.operator, &self.operands[..]) {
            (operator, _) if value.is_null() => matches!(operator, IsNull),
            (Contains | Overlaps, _) => self.accepts_array(value)?,
            (Like | ILike, _) => {
                let SqlValue::Text(text) = value else { return None };
                self.literals.as_ref()?.occur_in(text)
            }
            // `IS NULL`, `IS NOT NULL` and an empty `IN` list have no operands.
            (operator, []) => matches!(operator, IsNotNull),
            (_, [first, ..]) if discriminant(value) != discriminant(first) => return None,
            (Equal, [operand]) => value == operand,
            (NotEqual, [operand]) => value != operand,
            (Less, [operand]) => value < operand,
            (LessOrEqual, [operand]) => value <= operand,
            (Greater, [operand]) => value > operand,
            (GreaterOrEqual, [operand]) => value >= operand,
            (In, operands) => operands.binary_search(value).is_ok(),
            _ => return None,
        })
    }
}
