//! Binds subscripts, and assignments to the parts of a column, which `lower_parts` describes.

use super::QueryBinder;
use super::expr::{assign, convert};
use crate::plan::{BoundExpr, ExprKind};
use crate::syntax::lower_parts::{ASSIGN_PART, OMITTED_BOUNDS};
use crate::syntax::tree::SyntaxExpr;
use crate::value::dimensions::check_dimension_count;
use crate::value::parts::PartStep;
use crate::{SqlResult, SqlType, SqlValue};

fn find_bound(bound: &SyntaxExpr) -> Option<&SyntaxExpr> {
    match bound {
        SyntaxExpr::Constant(SqlValue::Int(it), ..) if OMITTED_BOUNDS.contains(it) => None,
        _ => Some(bound),
    }
}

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

/// Like [`assign`], and completes an assignment to parts, which needs the type of its column.
pub(super) fn assign_whole(
    mut value: BoundExpr,
    whole: &SqlType,
    place: &str,
) -> SqlResult<BoundExpr> {
    let ExprKind::WithPart(steps) = &value.kind else { return assign(value, whole, place) };
    let part_type = whole.find_part(steps)?;
    let base = assign_whole(value.operands.remove(0), whole, place)?;
    let part = assign(value.operands.remove(0), part_type, &format!("the part of {place}"))?;
    value.operands.splice(0..0, [base, part]);
    value.result = whole.clone();
    Ok(value)
}

/// Casts the subscripts that follow an array in `operands` to integers.
pub(super) fn convert_subscripts(operands: &mut [BoundExpr]) -> SqlResult<()> {
    check_dimension_count(operands.len() / 2)?;
    for subscript in &mut operands[1..] {
        if !subscript.result.is_integer() {
            *subscript = assign(subscript.clone(), &SqlType::Int4, "an array subscript")?;
        }
    }
    Ok(())
}

impl QueryBinder<'_> {
    /// `TG_ARGV` starts at 0, which a stored array cannot. Triggers of earlier versions could store
    /// it, so it is renumbered from 1 by a slice without bounds.
    fn bind_stored_arguments(&mut self, name: &SyntaxExpr) -> SqlResult<BoundExpr> {
        let arguments = self.bind_expr(name)?;
        if arguments.result.element().is_none() {
            return Ok(arguments);
        }
        let [lower, upper] =
            OMITTED_BOUNDS.map(|bound| BoundExpr::constant(SqlValue::Int(bound), SqlType::Int8));
        self.bind_built_in_operator("[:]", vec![arguments, lower, upper])
    }

    /// Binds the value of a column, which [`assign_whole`] must then cast. An `UPDATE` names the
    /// `column` whose other parts it keeps.
    pub(super) fn bind_parts(
        &mut self,
        value: &SyntaxExpr,
        column: Option<&str>,
    ) -> SqlResult<BoundExpr> {
        let operands = match value {
            SyntaxExpr::Operator(symbol, operands, _) if symbol == ASSIGN_PART => operands,
            SyntaxExpr::Name(path, _) if path[..] == ["tg_argv"] => {
                return self.bind_stored_arguments(value);
            }
            _ => return self.bind_expr(value),
        };
        let base = match (&operands[0], column) {
            (SyntaxExpr::Constant(..), Some(column)) => {
                let target = self.scopes.last().and_then(|scope| scope.relations.first());
                let relation = target.map(|it| it.name.clone()).unwrap_or_default();
                self.bind_name(&[relation, column.to_owned()])?
            }
            (earlier, _) => self.bind_parts(earlier, column)?,
        };
        let mut bound = vec![base, self.bind_expr(&operands[2])?];
        let mut steps = Vec::new();
        add_steps(&operands[1], &mut steps);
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
