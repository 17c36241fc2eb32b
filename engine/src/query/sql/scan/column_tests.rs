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
pub(super) const CONDITIONS_MAX: usize = 16;
/// The maximum size of an operand, for the same reason.
const OPERAND_BYTES_MAX: usize = 192;
/// The maximum number of tests that search a whole string or array, for the same reason.
const SEARCHES_MAX: usize = 2;
/// The number of elements that a test for `@>` looks for. The interpreter checks the others.
const CONTAINED_OPERANDS_MAX: usize = 4;

/// The literal parts of a `LIKE` pattern, which every match contains. The interpreter matches the
/// pattern itself.
#[derive(Clone)]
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

/// A condition on the columns of a row.
#[derive(Clone)]
pub(super) enum ColumnCondition {
    /// A test, and the position of its decoded value, which all tests of a column share.
    Test(ColumnTest, usize),
    /// All conditions of some branch hold.
    AnyOf(Vec<Vec<ColumnCondition>>),
}

impl ColumnCondition {
    /// Builds the conditions that replace `residual`, the part of the document filter that the
    /// access path does not guarantee. `residual` must be derived from `conditions` alone, without
    /// policies. Returns `None` if a condition cannot be replaced.
    pub(super) fn replace_filter(
        table: &MappedTable,
        residual: &Filter,
        conditions: &[ScanCondition<'_>],
    ) -> Option<Vec<Self>> {
        if residual.conditions.is_empty() {
            return None;
        }
        let mut builder =
            ConditionBuilder { table, fields: Vec::new(), condition_count: 0, search_count: 0 };
        builder.add_fields(residual)?;
        builder.build_all(conditions)
    }

    /// Translates all `conditions`, if they are simple tests.
    pub(super) fn from_tests(
        table: &MappedTable,
        conditions: &[ScanCondition<'_>],
    ) -> Option<Vec<Self>> {
        let mut built = Vec::with_capacity(conditions.len());
        for (position, condition) in conditions.iter().enumerate() {
            let ScanCondition::Test(test) = condition else { return None };
            built.push(Self::Test(ColumnTest::new(table, test)?, position));
        }
        (built.len() <= CONDITIONS_MAX).then_some(built)
    }

    /// Whether all `conditions` hold. Returns `None` as soon as `accepts` does.
    pub(super) fn test_all(
        conditions: &[Self],
        accepts: &mut impl FnMut(&ColumnTest, usize) -> Option<bool>,
    ) -> Option<bool> {
        for condition in conditions {
            let is_met = match condition {
                Self::Test(test, position) => accepts(test, *position)?,
                Self::AnyOf(branches) => {
                    let mut is_any_met = false;
                    for branch in branches {
                        is_any_met = is_any_met || Self::test_all(branch, accepts)?;
                    }
                    is_any_met
                }
            };
            if !is_met {
                return Some(false);
            }
        }
        Some(true)
    }
}

/// Translates conditions, within the limits on their number.
struct ConditionBuilder<'a> {
    table: &'a MappedTable,
    /// The distinct fields that the replaced filter reads.
    fields: Vec<&'a str>,
    condition_count: usize,
    search_count: usize,
}

impl<'a> ConditionBuilder<'a> {
    fn add_fields(&mut self, filter: &'a Filter) -> Option<()> {
        for condition in &filter.conditions {
            match condition {
                FilterCondition::Field { path, .. } if self.fields.len() < CONDITIONS_MAX => {
                    let name = path.segments().first()?.name();
                    if !self.fields.contains(&name) {
                        self.fields.push(name);
                    }
                }
                FilterCondition::Or(branches) => {
                    branches.iter().try_for_each(|branch| self.add_fields(branch))?;
                }
                _ => return None,
            }
        }
        Some(())
    }

    fn build_all(&mut self, conditions: &[ScanCondition<'_>]) -> Option<Vec<ColumnCondition>> {
        self.condition_count += conditions.len();
        if self.condition_count > CONDITIONS_MAX {
            return None;
        }
        let mut built = Vec::new();
        for condition in conditions {
            match condition {
                ScanCondition::Test(test) => {
                    let name = self.table.field_name(test.field);
                    if let Some(position) = self.fields.iter().position(|field| *field == name) {
                        let test = ColumnTest::new(self.table, test)?;
                        self.search_count += usize::from(test.is_search());
                        built.push(ColumnCondition::Test(test, position));
                    }
                }
                ScanCondition::AnyOf(branches) => {
                    let branches = branches.iter().map(|branch| self.build_all(branch));
                    built.push(ColumnCondition::AnyOf(branches.collect::<Option<_>>()?));
                }
            }
        }
        (self.search_count <= SEARCHES_MAX).then_some(built)
    }
}

/// A comparison of a column with constants.
#[derive(Clone)]
pub(super) struct ColumnTest {
    pub(super) column: usize,
    /// Whether the column is stored as the document's ID.
    pub(super) is_id: bool,
    pub(super) operator: ScanOperator,
    /// Sorted, of one type, and without nulls. Only `IN`, `@>` and `&&` can have more than one.
    pub(super) operands: Vec<SqlValue>,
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
