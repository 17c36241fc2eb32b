//! Binds array subscripts, and assignments to a *part* of a column: an element, slice or field.
//!
//! The parser (`syntax::lower::parts`) turns `SET items[2].price = 5` into an assignment of the
//! whole column, whose value is the operator [`ASSIGN_PART`]. [`QueryBinder::bind_parts`] binds
//! that as an [`ExprKind::WithPart`] with the operands `[old value, new part, subscripts..]`.
//! [`assign_whole`] then casts the new part, once the column's type is known.

use super::casts::{assign, convert};
use crate::base::SqlResult;
use crate::bind::QueryBinder;
use crate::plan::{BoundExpr, ExprKind};
use crate::syntax::lower::parts::{ASSIGN_PART, OMITTED_BOUNDS};
use crate::syntax::tree::SyntaxExpr;
use crate::value::dimensions::check_dimension_count;
use crate::value::parts::PartStep;
use crate::value::{SqlType, SqlValue};

/// Returns a bound of a slice, or `None` if it is omitted, like the lower one in `a[:3]`.
fn find_bound(bound: &SyntaxExpr) -> Option<&SyntaxExpr> {
    match bound {
        SyntaxExpr::Constant(SqlValue::Int(it), ..) if OMITTED_BOUNDS.contains(it) => None,
        _ => Some(bound),
    }
}

/// Appends the path from a column to `part`. For `items[2].price`, that is an index and a field.
fn add_steps<'s>(part: &'s SyntaxExpr, steps: &mut Vec<PartStep<&'s SyntaxExpr>>) {
    match part {
        SyntaxExpr::Field(row, name, _) => {
            add_steps(row, steps);
            steps.push(PartStep::Field(name.clone()));
        }
        SyntaxExpr::Operator(_, operands, _) => {
            add_steps(&operands[0], steps);
            steps.extend(operands[1..].chunks(2).map(|subscripts| match subscripts {
                [lower, upper] => {
                    PartStep::Slice { lower: find_bound(lower), upper: find_bound(upper) }
                }
                _ => PartStep::Index(&subscripts[0]),
            }));
        }
        _ => {}
    }
}

/// Casts `value` for a column of the type `whole`, like [`assign`]. If `value` replaces only a part
/// of the column, the new part is cast to that part's type. `place` names the column in errors.
pub(in crate::bind) fn assign_whole(
    mut value: BoundExpr,
    whole: &SqlType,
    place: &str,
) -> SqlResult<BoundExpr> {
    let ExprKind::WithPart(steps) = &value.kind else { return assign(value, whole, place) };
    let part_type = whole.find_part(steps)?;
    // Cast the first two operands, the old value and the new part, and put them back.
    let base = assign_whole(value.operands.remove(0), whole, place)?;
    let part = assign(value.operands.remove(0), part_type, &format!("the part of {place}"))?;
    value.operands.splice(0..0, [base, part]);
    value.result = whole.clone();
    Ok(value)
}

/// Casts the subscripts that follow an array in `operands` to integers.
pub(in crate::bind) fn convert_subscripts(operands: &mut [BoundExpr]) -> SqlResult<()> {
    // A slice has two operands, its bounds, for each dimension.
    check_dimension_count(operands.len() / 2)?;
    for subscript in &mut operands[1..] {
        if !subscript.result.is_integer() {
            *subscript = assign(subscript.clone(), &SqlType::Int4, "an array subscript")?;
        }
    }
    Ok(())
}

impl QueryBinder<'_> {
    /// Binds the value that is assigned to a column. The caller must cast it with [`assign_whole`].
    /// `column` is set for an `UPDATE`, which keeps the other parts of that column's current value.
    pub(in crate::bind) fn bind_parts(
        &mut self,
        value: &SyntaxExpr,
        column: Option<&str>,
    ) -> SqlResult<BoundExpr> {
        let operands = match value {
            SyntaxExpr::Operator(symbol, operands, _) if symbol == ASSIGN_PART => operands,
            _ => return self.bind_expr(value),
        };
        // `old_value` is an earlier assignment to the same column, or else a placeholder constant.
        let [old_value, part, new_part] = &operands[..] else { return self.bind_expr(value) };
        let base = match (old_value, column) {
            (SyntaxExpr::Constant(..), Some(column)) => {
                let target = self.scopes.last().and_then(|scope| scope.relations.first());
                let relation = target.map(|it| it.name.clone()).unwrap_or_default();
                self.bind_name(&[relation, column.to_owned()])?
            }
            (earlier, _) => self.bind_parts(earlier, column)?,
        };
        let mut bound = vec![base, self.bind_expr(new_part)?];
        let mut steps = Vec::new();
        add_steps(part, &mut steps);
        // Each subscript becomes an operand, to which its step refers by position.
        let steps = steps.iter().map(|step| {
            step.map_subscripts(|subscript| {
                let subscript = self.bind_expr(subscript)?;
                let result = if subscript.result.is_untyped() {
                    SqlType::Text
                } else {
                    subscript.result.clone()
                };
                bound.push(convert(subscript, &result)?);
                Ok(bound.len() - 1)
            })
        });
        let kind = ExprKind::WithPart(steps.collect::<SqlResult<_>>()?);
        Ok(BoundExpr::new(kind, bound, SqlType::Unknown))
    }
}
