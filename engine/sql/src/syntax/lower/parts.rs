//! Lowers array slices, and assignments to a *part* of a column: an element, slice or field.
//!
//! `SET a[1] = x` becomes the assignment of a whole column, `SET a = ASSIGN_PART(NULL, NULL[1],
//! x)`. The operands are the base value, the path to the part, and the new value. `NULL` stands for
//! the column. If the statement assigns another part of `a`, this whole expression becomes the base
//! value of that assignment.

use sqlparser::ast::{self, AccessExpr, Expr, Subscript};

use super::expr::TreeLowering;
use crate::base::limits::check_syntax_depth;
use crate::base::{SqlResult, sqlstate};
use crate::syntax::tree::{QueryBody, QuerySyntax, SyntaxExpr};
use crate::value::{SqlType, SqlValue};

/// The internal operator that replaces one part of a value.
pub(crate) const ASSIGN_PART: &str = ":=";
/// The values that stand for an omitted lower and upper bound of a slice.
pub(crate) const OMITTED_BOUNDS: [i64; 2] = [i64::MIN, i64::MAX];

fn make_null() -> SyntaxExpr {
    SyntaxExpr::constant(SqlValue::Null, SqlType::Unknown)
}

/// Returns a target such as `a[1].b`, which `enclose` has wrapped in a call. Returns `None` for a
/// plain column name.
pub(in crate::syntax) fn find_part(target: &ast::ObjectName) -> Option<&Expr> {
    let [ast::ObjectNamePart::Function(call)] = &target.0[..] else { return None };
    let [ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(part))] = &call.args[..] else {
        return None;
    };
    Some(part)
}

/// Replaces the column at the start of `part` with `NULL`, and returns its name.
fn detach_column(part: &mut SyntaxExpr) -> SqlResult<String> {
    match part {
        SyntaxExpr::Field(row, ..) => detach_column(row),
        SyntaxExpr::Operator(_, operands, _) => detach_column(&mut operands[0]),
        SyntaxExpr::Name(path, position) => {
            check_syntax_depth(path.len())?;
            let column = path.remove(0);
            let fields = path
                .drain(..)
                .fold(make_null(), |row, name| SyntaxExpr::Field(Box::new(row), name, *position));
            *part = fields;
            Ok(column)
        }
        _ => bail!(sqlstate::SYNTAX_ERROR, "the target of an assignment must start with a column"),
    }
}

/// The number of parts that `value` assigns.
fn count_parts(value: &SyntaxExpr) -> usize {
    match value {
        SyntaxExpr::Operator(symbol, operands, _) if symbol == ASSIGN_PART => {
            1 + count_parts(&operands[0])
        }
        _ => 0,
    }
}

impl TreeLowering<'_> {
    /// Lowers `root` with its `chain` of subscripts and fields, if the chain ends in a slice. The
    /// operands of the result are the array, and then both bounds of each dimension. Next to a
    /// slice, an index counts as a slice from 1: `a[2][3:4]` means `a[1:2][3:4]`.
    pub(in crate::syntax) fn lower_slice(
        &mut self,
        root: &Expr,
        chain: &[AccessExpr],
    ) -> SqlResult<Option<SyntaxExpr>> {
        let count =
            chain.iter().rev().take_while(|it| matches!(it, AccessExpr::Subscript(_))).count();
        let (before, subscripts) = chain.split_at(chain.len() - count);
        if !subscripts.iter().any(|it| matches!(it, AccessExpr::Subscript(Subscript::Slice { .. })))
        {
            return Ok(None);
        }
        let make_bound = |bound: i64| SyntaxExpr::constant(SqlValue::Int(bound), SqlType::Int8);
        let mut operands = vec![self.descend(|this| this.lower_access(root, before))?];
        for subscript in subscripts {
            match subscript {
                AccessExpr::Subscript(Subscript::Index { index }) => {
                    operands.extend([make_bound(1), self.lower_expr(index)?])
                }
                AccessExpr::Subscript(Subscript::Slice {
                    lower_bound,
                    upper_bound,
                    stride: None,
                }) => {
                    for (bound, omitted) in
                        [lower_bound, upper_bound].into_iter().zip(OMITTED_BOUNDS)
                    {
                        operands.push(
                            self.lower_optional(bound.as_ref())?.unwrap_or(make_bound(omitted)),
                        );
                    }
                }
                _ => bail!(sqlstate::SYNTAX_ERROR, "a slice has at most two bounds"),
            }
        }
        Ok(Some(SyntaxExpr::Operator("[:]".to_owned(), operands, self.position)))
    }

    /// Adds `target = value` to `assignments`. The parts of one column share an assignment.
    pub(in crate::syntax) fn add_assignment(
        &mut self,
        assignments: &mut Vec<(String, SyntaxExpr)>,
        target: &ast::ObjectName,
        value: SyntaxExpr,
    ) -> SqlResult<()> {
        let Some(part) = find_part(target) else {
            assignments.push((self.lower_column(target)?, value));
            return Ok(());
        };
        let mut part = self.lower_expr(part)?;
        let column = detach_column(&mut part)?;
        let earlier = assignments
            .iter()
            .position(|(name, assigned)| *name == column && count_parts(assigned) > 0);
        let at = earlier.unwrap_or(assignments.len());
        match value {
            SyntaxExpr::Default => {
                bail!(sqlstate::FEATURE_NOT_SUPPORTED, "cannot set a part of a column to DEFAULT")
            }
            // The fields of `SET (a[1], b, a[2]) = (SELECT ...)` must stay in their order, but
            // merging `a[2]` into the assignment of `a[1]` would move it before `b`.
            SyntaxExpr::AssignedField { .. } if at + 1 < assignments.len() => {
                refuse!("this order of assignments", "List the parts of a column together.")
            }
            _ => {}
        }
        let base = earlier.map_or_else(make_null, |at| assignments.remove(at).1);
        check_syntax_depth(count_parts(&base))?;
        let assigned =
            SyntaxExpr::Operator(ASSIGN_PART.to_owned(), vec![base, part, value], self.position);
        assignments.insert(at, (column, assigned));
        Ok(())
    }

    /// The columns of an `INSERT`. If `targets` has parts, the rows of `source` are rewritten to
    /// have one value for each column.
    pub(in crate::syntax) fn lower_insert_targets(
        &mut self,
        targets: &[ast::ObjectName],
        source: Option<&mut QuerySyntax>,
    ) -> SqlResult<Vec<String>> {
        if targets.iter().all(|target| find_part(target).is_none()) {
            return self.lower_all(targets, Self::lower_column);
        }
        let Some(QuerySyntax { body: QueryBody::Values(rows), .. }) = source else {
            refuse!("INSERT ... SELECT into a part of a column", "Use VALUES, ARRAY or ROW.");
        };
        let mut columns = Vec::new();
        for row in rows {
            if row.len() != targets.len() {
                bail!(
                    sqlstate::SYNTAX_ERROR,
                    "INSERT has {} expressions for {} target columns",
                    row.len(),
                    targets.len()
                );
            }
            let mut assignments = Vec::new();
            for (target, value) in targets.iter().zip(row.drain(..)) {
                self.add_assignment(&mut assignments, target, value)?;
            }
            (columns, *row) = assignments.into_iter().unzip();
        }
        Ok(columns)
    }
}
