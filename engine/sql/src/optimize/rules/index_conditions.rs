//! Extracts index conditions from a `WHERE` clause, and rates how well a table's indexes serve
//! them.
//!
//! The host uses these conditions to narrow a scan to fewer rows. The interpreter still tests the
//! whole clause on every row, so an extracted condition only has to be implied by it.

use std::cmp::Reverse;

use crate::base::limits::with_stack;
use crate::catalog::{ScanFunction, TableField};
use crate::plan::host::ScanOperator;
use crate::plan::patterns::is_call_of;
use crate::plan::*;
use crate::syntax::keywords::IndexKind;
use crate::value::{SqlType, SqlValue};

/// The `string` operand, if `expr` is `convert_to(string, 'UTF8')`. That expression sorts by bytes,
/// as indexes sort strings.
pub(crate) fn strip_utf8_encoding(expr: &BoundExpr) -> Option<&BoundExpr> {
    let ExprKind::BuiltIn(function) = &expr.kind else { return None };
    let is_encoding = crate::builtins::find_overloads("convert_to").first() == Some(*function);
    expr.operands.first().filter(|_| is_encoding)
}

/// The function that `expr` calls, if an expression index can have it in its key.
fn find_key_function(expr: &BoundExpr) -> Option<ScanFunction> {
    let is_space = |it: &BoundExpr| it.kind == ExprKind::Constant(SqlValue::text(" "));
    match &expr.operands[..] {
        _ if expr.result != SqlType::Text => None,
        [_] if is_call_of(expr, "lower") => Some(ScanFunction::Lower),
        [_] if is_call_of(expr, "upper") => Some(ScanFunction::Upper),
        [_, trimmed] if is_call_of(expr, "btrim") && is_space(trimmed) => Some(ScanFunction::Trim),
        _ => None,
    }
}

/// The scan operator for a comparison, given whether it accepts less, equal and greater.
fn find_operator(accepts: [bool; 3]) -> Option<ScanOperator> {
    Some(match accepts {
        [false, true, false] => ScanOperator::Equal,
        [true, false, true] => ScanOperator::NotEqual,
        [true, false, false] => ScanOperator::Less,
        [true, true, false] => ScanOperator::LessOrEqual,
        [false, false, true] => ScanOperator::Greater,
        [false, true, true] => ScanOperator::GreaterOrEqual,
        _ => return None,
    })
}

impl ScanPlan {
    /// The field of the scanned table, if `expr` is a plain reference to one.
    pub(crate) fn find_field(&self, expr: &BoundExpr) -> Option<TableField> {
        let find = |expr: &BoundExpr| expr.as_slot()?.checked_sub(self.base);
        let columns = self.table.definition.columns.len();
        match &expr.kind {
            ExprKind::Member(name)
                if self.table.definition.is_schemaless
                    && find(&expr.operands[0]) == Some(columns) =>
            {
                Some(TableField::Undeclared(name.clone()))
            }
            _ => find(expr).filter(|at| *at < columns).map(TableField::Column),
        }
    }

    /// Whether `value` can be computed before the scan.
    pub(crate) fn is_row_independent(&self, value: &BoundExpr) -> bool {
        !value.is_volatile()
            && !value.reads(|slot| (self.base..=self.base + self.table.width()).contains(&slot))
    }

    /// Extracts the scan conditions that `conditions` imply.
    pub(crate) fn narrow_by<'e>(
        &self,
        conditions: impl IntoIterator<Item = &'e BoundExpr>,
    ) -> Vec<ConditionPlan> {
        conditions.into_iter().flat_map(|it| with_stack(|| self.narrow_condition(it))).collect()
    }

    fn narrow_condition(&self, condition: &BoundExpr) -> Vec<ConditionPlan> {
        let operands = &condition.operands;
        let test = match condition.kind {
            _ if self.is_row_independent(condition) => {
                // A guard does not depend on the row, so it is evaluated before the scan.
                return vec![ConditionPlan::Guard(condition.clone())];
            }
            ExprKind::And => return self.narrow_by(operands),
            ExprKind::Or => {
                // An `OR` narrows the scan only if each of its branches does.
                let branches: Vec<_> = operands.iter().map(|it| self.narrow_by([it])).collect();
                if branches.iter().any(Vec::is_empty) {
                    return Vec::new();
                }
                return vec![ConditionPlan::AnyOf(branches)];
            }
            ExprKind::Not => self.find_test(&operands[0], false),
            _ => self.find_test(condition, true),
        };
        test.map(ConditionPlan::Test).into_iter().collect()
    }

    /// Finds a test on a field that passes whenever `condition` evaluates to `truth`. `truth` is
    /// false below a `NOT`.
    fn find_test(&self, condition: &BoundExpr, truth: bool) -> Option<TestPlan> {
        match (&condition.kind, &condition.operands[..]) {
            (ExprKind::Slot(_), _) => {
                let value = BoundExpr::constant(SqlValue::Bool(truth), SqlType::Bool);
                self.build_test(condition, ScanOperator::Equal, &value)
            }
            (ExprKind::Compare(comparison), [a, b]) => {
                let [less, equal, greater] = comparison.accepts.map(|it| it == truth);
                self.find_comparison(a, [less, equal, greater], comparison.nulls, b).or_else(|| {
                    self.find_comparison(b, [greater, equal, less], comparison.nulls, a)
                })
            }
            // Skip composite values, for which `IS NULL` also holds if all their fields are null.
            (ExprKind::BuiltIn(_), [operand]) if !operand.result.is_row() => {
                let is_null = is_call_of(condition, "is null");
                if !is_null && !is_call_of(condition, "is not null") {
                    return None;
                }
                let operator =
                    if is_null == truth { ScanOperator::IsNull } else { ScanOperator::IsNotNull };
                let null = BoundExpr::constant(SqlValue::Null, SqlType::Unknown);
                self.build_test(operand, operator, &null)
            }
            _ if !truth => None,
            (ExprKind::BuiltIn(_), [a, b]) => self.find_operator_test(condition, a, b),
            // A decorrelated `EXISTS` is equivalent to `key IN (subquery)`.
            (ExprKind::Exists(keys), [key]) => {
                let kind = ExprKind::Subquery(keys.clone());
                let keys = BoundExpr::new(kind, Vec::new(), SqlType::Unknown);
                self.build_test(key, ScanOperator::In, &keys)
            }
            (
                ExprKind::Quantified {
                    test: ElementTest::Search | ElementTest::Compare(ValueComparison::EQUAL),
                    is_all: false,
                },
                [item, array],
            ) => self.build_test(item, ScanOperator::In, array).or_else(|| {
                let items =
                    BoundExpr::new(ExprKind::Array, vec![item.clone()], array.result.clone());
                self.build_test(array, ScanOperator::Contains, &items)
            }),
            _ => None,
        }
    }

    /// Converts a comparison of `key` with `value` to a test. `accepts` says whether the comparison
    /// holds if `key` is less, equal and greater.
    fn find_comparison(
        &self,
        key: &BoundExpr,
        accepts: [bool; 3],
        nulls: NullHandling,
        value: &BoundExpr,
    ) -> Option<TestPlan> {
        match (nulls, &key.kind, &value.kind) {
            (NullHandling::Strict, ..) => self.build_test(key, find_operator(accepts)?, value),
            (NullHandling::Comparable, _, ExprKind::Constant(constant))
                if !constant.is_null() && accepts == ValueComparison::EQUAL.accepts =>
            {
                self.build_test(key, ScanOperator::Equal, value)
            }
            // Keyset pagination: `(a, b) < (x, y)` implies `a <= x`.
            (NullHandling::Fieldwise, ExprKind::Row(_), _) => {
                let first = key.operands.first()?;
                let bound =
                    BoundExpr::new(ExprKind::Field(0), vec![value.clone()], first.result.clone());
                self.build_test(first, find_operator([accepts[0], true, accepts[2]])?, &bound)
            }
            _ => None,
        }
    }

    fn find_operator_test(
        &self,
        call: &BoundExpr,
        a: &BoundExpr,
        b: &BoundExpr,
    ) -> Option<TestPlan> {
        let has_arrays = a.result.element().is_some() && b.result.element().is_some();
        // Each entry is (SQL operator, whether it takes arrays, indexed key, scan operator, value).
        let forms = [
            ("~~", false, a, ScanOperator::Like, b),
            ("~~*", false, a, ScanOperator::ILike, b),
            ("@>", true, a, ScanOperator::Contains, b),
            ("<@", true, b, ScanOperator::Contains, a),
            ("&&", true, a, ScanOperator::Overlaps, b),
            ("&&", true, b, ScanOperator::Overlaps, a),
        ];
        forms
            .into_iter()
            .filter(|(symbol, on_arrays, ..)| *on_arrays == has_arrays && is_call_of(call, symbol))
            .find_map(|(_, _, key, operator, value)| self.build_test(key, operator, value))
    }

    /// Builds `key operator value`, if `key` is a field or an indexable function of one, and
    /// `value` can be computed before the scan.
    fn build_test(
        &self,
        mut key: &BoundExpr,
        operator: ScanOperator,
        value: &BoundExpr,
    ) -> Option<TestPlan> {
        let mut functions = Vec::new();
        while let Some(function) = find_key_function(key) {
            functions.insert(0, function);
            key = &key.operands[0];
        }
        // Look through the cast that a `citext` column gets for `ILIKE` or a string function.
        if matches!(key.kind, ExprKind::Cast(SqlType::Citext, SqlType::Text))
            && (operator == ScanOperator::ILike || !functions.is_empty())
        {
            key = &key.operands[0];
        }
        let field = self.find_field(strip_utf8_encoding(key).unwrap_or(key))?;
        self.is_row_independent(value).then(|| TestPlan {
            field,
            functions,
            operator,
            value: value.clone(),
        })
    }

    /// Predicts how the table is read under the `=` and `IN` tests in `conditions`: by a unique
    /// lookup, by an index prefix (the longer, the better), or by a full scan.
    pub(crate) fn rate_access(&self, conditions: &[ConditionPlan]) -> AccessClass {
        // `keys` lists each tested field, and whether it is fixed to one value (`=`, not `IN`).
        let (mut best, mut keys) = (AccessClass::Full, Vec::new());
        for condition in conditions {
            match condition {
                ConditionPlan::Test(test)
                    if matches!(test.operator, ScanOperator::Equal | ScanOperator::In)
                        && !test.value.as_probed().is_some_and(|(_, probe)| probe.is_exists) =>
                {
                    let key = self.table.find_index_field(&test.field, &test.functions);
                    keys.push((key, test.operator == ScanOperator::Equal));
                }
                ConditionPlan::AnyOf(branches)
                    if branches.iter().all(|it| self.rate_access(it) != AccessClass::Full) =>
                {
                    best = AccessClass::INDEXED;
                }
                _ => {}
            }
        }
        for index in self.table.definition.indexes.iter().filter(|index| !index.is_partial) {
            let is_fixed = |field: &TableField| keys.iter().any(|key| key.0 == *field && key.1);
            if index.kind != IndexKind::Plain && index.fields.iter().all(is_fixed) {
                return AccessClass::Unique;
            }
            let is_tested = |field: &&TableField| keys.iter().any(|key| key.0 == **field);
            let prefix = index.fields.iter().take_while(is_tested).count();
            if prefix > 0 {
                best = best.min(AccessClass::Indexed(Reverse(prefix)));
            }
        }
        best
    }
}

pub(super) fn narrow_scan(plan: &mut PlanNode, conditions: &[BoundExpr]) {
    if let PlanNode::Scan(scan) = plan {
        scan.conditions = scan.narrow_by(conditions);
    }
}
