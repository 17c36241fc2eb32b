//! Converts an unoptimized plan into the types of [`crate::plan::logical`], from which policies are
//! translated into document filters.
//!
//! Only a select over inner joins of tables has such a form, as in `SELECT team FROM members WHERE
//! member = auth.uid()`. Any other query or expression is marked as *opaque*.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::base::limits::with_stack;
use crate::builtins::list_overloads;
use crate::catalog::SqlTable;
use crate::plan::logical::{
    LogicalComparison, LogicalExpr, LogicalQuery, LogicalTable, OpaqueQuery, SubqueryUse, TypeCast,
};
use crate::plan::{BoundExpr, ElementTest, ExprKind, NullHandling, PlanNode, ValueComparison};
use crate::syntax::tree::{JoinKind, SubqueryKind};
use crate::value::SqlValue;

/// Converts one policy condition or function body, with its subqueries.
pub(in crate::bind) struct LogicalConverter<'p> {
    /// The tables of the source, each with its first slot, in ascending order.
    tables: &'p [(usize, Arc<SqlTable>)],
    /// The variables that are the function's inputs.
    inputs: &'p [usize],
    /// The expressions that select lists write to slots.
    projected: BTreeMap<usize, &'p BoundExpr>,
    /// The value that the enclosing `Let` evaluates once, and that each `Subject` refers to.
    subject: Option<&'p BoundExpr>,
}

impl<'p> LogicalConverter<'p> {
    pub(in crate::bind) fn new(tables: &'p [(usize, Arc<SqlTable>)], inputs: &'p [usize]) -> Self {
        Self { tables, inputs, projected: BTreeMap::new(), subject: None }
    }

    /// Converts one `SELECT` by unwrapping its nodes from the top: `LIMIT`, `DISTINCT`, `ORDER BY`,
    /// the select list, a set-returning call, and finally `FROM` and `WHERE`. `output` is the
    /// expression that reads its result, or `None` under `EXISTS`.
    pub(in crate::bind) fn convert_query(
        &mut self,
        mut plan: &'p PlanNode,
        output: Option<&'p BoundExpr>,
    ) -> Result<LogicalQuery, OpaqueQuery> {
        // Only a positive constant `LIMIT` is accepted, because it never empties a result.
        let mut is_limited = false;
        if let PlanNode::Limit { input, limit, offset, ties } = plan {
            let count = limit.as_ref().map(|limit| &limit.kind);
            if offset.is_some()
                || !ties.is_empty()
                || !matches!(count, Some(ExprKind::Constant(SqlValue::Int(1..))))
            {
                return Err(OpaqueQuery::Sliced);
            }
            is_limited = true;
            plan = &**input;
        }
        let mut distinct_slots: &[usize] = &[];
        if let PlanNode::Distinct(input, slots) = plan {
            distinct_slots = slots;
            plan = &**input;
        }
        if let PlanNode::Sort(sort) = plan {
            plan = &sort.input;
        }
        let PlanNode::Project(input, outputs, base) = plan else {
            return Err(OpaqueQuery::Complex);
        };
        // `DISTINCT ON` another expression than the first output can drop values of that output.
        if distinct_slots.first().is_some_and(|slot| slot != base) {
            return Err(OpaqueQuery::Sliced);
        }
        // The select list of `EXISTS` must not contain user-defined calls or subqueries.
        let mut is_call =
            |kind: &ExprKind| matches!(kind, ExprKind::Call(..) | ExprKind::Subquery(_));
        if output.is_none() && outputs.iter().any(|it| it.any(&mut is_call)) {
            return Err(OpaqueQuery::Computed);
        }
        // Later reads of the first output slot resolve to the expression that fills it.
        self.projected.extend(outputs.first().map(|first| (*base, first)));
        let mut query = LogicalQuery {
            tables: Vec::new(),
            conditions: Vec::new(),
            output: LogicalExpr::Opaque,
            is_limited,
        };
        // A set-returning call must be the whole query, as in `SELECT unnest(teams)`.
        if let PlanNode::Expand { input, calls, .. } = &**input {
            self.add_rows(input, &mut query)?;
            let ([set], [selected]) = (&calls[..], &outputs[..]) else {
                return Err(OpaqueQuery::Complex);
            };
            let is_only_call = selected.as_slot() == Some(set.slots.start);
            if !is_only_call || is_limited || query.as_value().is_none() {
                return Err(OpaqueQuery::Complex);
            }
            self.projected.insert(*base, &set.call);
        } else {
            self.add_rows(input, &mut query)?;
        }
        let only_output = if let [only] = &outputs[..] { Some(only) } else { None };
        if let Some(output) = output.or(only_output) {
            query.output = self.convert(output);
        }
        Ok(query)
    }

    /// Adds the tables and conditions of `FROM` and `WHERE`.
    fn add_rows(
        &mut self,
        plan: &'p PlanNode,
        query: &mut LogicalQuery,
    ) -> Result<(), OpaqueQuery> {
        match plan {
            PlanNode::Unit => {}
            // A scan with a `purpose` reads for a write or `FOR UPDATE`, which no filter expresses.
            PlanNode::Scan(scan) if scan.purpose.is_none() => {
                let key = scan.table.full_name();
                query.tables.push(LogicalTable { id: scan.base, key });
            }
            PlanNode::Filter(input, conditions) => {
                self.add_rows(input, query)?;
                self.add_conjuncts(conditions, query);
            }
            PlanNode::Join(join) if join.kind == JoinKind::Inner => {
                for side in &join.sides {
                    with_stack(|| self.add_rows(side, query))?;
                }
                self.add_conjuncts(&join.conditions, query);
            }
            PlanNode::Aggregate { .. } => return Err(OpaqueQuery::Computed),
            _ => return Err(OpaqueQuery::Complex),
        }
        Ok(())
    }

    fn add_conjuncts(&mut self, conditions: &'p [BoundExpr], query: &mut LogicalQuery) {
        for condition in conditions {
            if condition.kind == ExprKind::And {
                with_stack(|| self.add_conjuncts(&condition.operands, query));
            } else {
                query.conditions.push(self.convert(condition));
            }
        }
    }

    fn convert(&mut self, expr: &'p BoundExpr) -> LogicalExpr {
        with_stack(|| self.convert_node(expr)).unwrap_or(LogicalExpr::Opaque)
    }

    fn convert_all(&mut self, exprs: &'p [BoundExpr]) -> Vec<LogicalExpr> {
        exprs.iter().map(|expr| self.convert(expr)).collect()
    }

    /// Returns `None` if `expr` has no logical form.
    fn convert_node(&mut self, expr: &'p BoundExpr) -> Option<LogicalExpr> {
        Some(match (&expr.kind, &expr.operands[..]) {
            (ExprKind::Constant(value), _) => LogicalExpr::Constant(value.clone()),
            (ExprKind::Slot(slot), _) => self.convert_slot(*slot)?,
            (ExprKind::Variable(variable), _) => {
                LogicalExpr::Parameter(self.inputs.iter().position(|input| input == variable)?)
            }
            // The subject is copied to each use, so nesting would take exponential space.
            (ExprKind::Let, [subject, body]) if self.subject.is_none() => {
                self.subject = Some(subject);
                let body = self.convert(body);
                self.subject = None;
                body
            }
            (ExprKind::Subject, _) => self.convert(self.subject?),
            (ExprKind::Cast(source, target), [operand]) => {
                let cast = TypeCast { source: source.clone(), target: target.clone() };
                LogicalExpr::Cast(Box::new(self.convert(operand)), cast)
            }
            (ExprKind::BuiltIn(function), operands) => {
                let (name, _) =
                    list_overloads().find(|(_, overload)| overload.has_form(function))?;
                LogicalExpr::BuiltIn(name, self.convert_all(operands))
            }
            // The call must pass every argument, in the declared order.
            (ExprKind::Call(function, inputs), operands)
                if inputs.positions.iter().copied().eq(0..function.0.inputs.len()) =>
            {
                LogicalExpr::Call(function.0.clone(), self.convert_all(operands))
            }
            (ExprKind::Compare(comparison), [left, right]) => {
                self.convert_comparison(*comparison, left, right)?
            }
            (
                ExprKind::Quantified {
                    test: ElementTest::Search | ElementTest::Compare(ValueComparison::EQUAL),
                    is_all: false,
                },
                [value, array],
            ) => LogicalExpr::In(Box::new([self.convert(value), self.convert(array)])),
            (ExprKind::And, operands) => LogicalExpr::And(self.convert_all(operands)),
            (ExprKind::Or, operands) => LogicalExpr::Or(self.convert_all(operands)),
            (ExprKind::Not, [operand]) => LogicalExpr::Not(Box::new(self.convert(operand))),
            (ExprKind::Coalesce, operands) => LogicalExpr::Coalesce(self.convert_all(operands)),
            (ExprKind::Array, operands) => LogicalExpr::Array(self.convert_all(operands)),
            (ExprKind::Subquery(subquery), _) => {
                let subquery = &*subquery.0;
                let usage = match subquery.kind {
                    SubqueryKind::Scalar => SubqueryUse::Scalar,
                    SubqueryKind::Exists => SubqueryUse::Exists,
                    SubqueryKind::Array | SubqueryKind::Rows => SubqueryUse::Rows,
                    SubqueryKind::Row => return None,
                };
                let output = (usage != SubqueryUse::Exists).then_some(&subquery.output);
                LogicalExpr::Subquery(usage, Box::new(self.convert_query(&subquery.plan, output)))
            }
            _ => return None,
        })
    }

    /// Resolves a slot to the select-list expression or the table column that fills it.
    fn convert_slot(&mut self, slot: usize) -> Option<LogicalExpr> {
        if let Some(projected) = self.projected.get(&slot).copied() {
            return Some(self.convert(projected));
        }
        let (base, table) = self.tables.iter().rfind(|(base, _)| *base <= slot)?;
        let column = table.definition.columns.get(slot - base)?;
        Some(LogicalExpr::Column { table: *base, name: column.name.clone() })
    }

    fn convert_comparison(
        &mut self,
        comparison: ValueComparison,
        left: &'p BoundExpr,
        right: &'p BoundExpr,
    ) -> Option<LogicalExpr> {
        // The flags are the results if `left` is less than, equal to and greater than `right`.
        let operator = match comparison.accepts {
            [false, true, false] => LogicalComparison::Equal,
            [true, false, true] => LogicalComparison::Different,
            [true, false, false] => LogicalComparison::Less,
            [true, true, false] => LogicalComparison::LessOrEqual,
            [false, false, true] => LogicalComparison::Greater,
            [false, true, true] => LogicalComparison::GreaterOrEqual,
            _ => return None,
        };
        match (comparison.nulls, &right.kind) {
            (NullHandling::Strict, _) => {
                let operands = [self.convert(left), self.convert(right)];
                Some(LogicalExpr::Compare(operator, Box::new(operands)))
            }
            // `IS [NOT] TRUE` and `IS [NOT] FALSE`.
            (NullHandling::Comparable, ExprKind::Constant(SqlValue::Bool(expected))) => {
                let test = LogicalExpr::Is(Box::new(self.convert(left)), *expected);
                let is_negated = operator == LogicalComparison::Different;
                Some(if is_negated { LogicalExpr::Not(Box::new(test)) } else { test })
            }
            _ => None,
        }
    }
}
