//! Orders `name` and `"char"` by their bytes, as their collation `C` does. They share the values of
//! `text`, so they are converted to `bytea` wherever their order matters.

use super::query::sort_rows;
use super::{QueryBinder, QueryOutput};
use crate::builtins::{AggregateKind, FunctionBody};
use crate::plan::{BoundExpr, ExprKind, PlanNode};
use crate::{SortDirection, SqlResult, SqlType, SqlValue, StringType};

fn is_name(value: &BoundExpr) -> bool {
    value.result == SqlType::Text
        && matches!(value.declared.string_type, Some(StringType::Name | StringType::Char))
}

/// The length to which `value` is truncated, if it is a name.
fn find_bytes_max(value: &BoundExpr) -> Option<usize> {
    if is_name(value) { value.declared.string_type?.bytes_max() } else { None }
}

/// Truncates `value` if it is an untyped literal of more than `bytes_max` bytes.
fn truncate_literal(value: &BoundExpr, bytes_max: usize) -> Option<BoundExpr> {
    match (&value.kind, &value.result) {
        (ExprKind::Constant(SqlValue::Text(text)), SqlType::Unknown) if text.len() > bytes_max => {
            let prefix = &text[..text.floor_char_boundary(bytes_max)];
            Some(BoundExpr::constant(SqlValue::text(prefix), SqlType::Unknown))
        }
        _ => None,
    }
}

/// Extends the operands of `name IN (...)` with the truncated form of each long literal. The whole
/// literal stays, because earlier versions stored values without truncating them.
pub(super) fn add_truncated_literals(operands: &mut Vec<BoundExpr>) {
    let Some(bytes_max) = operands.first().and_then(find_bytes_max) else { return };
    let truncated: Vec<_> =
        operands.iter().filter_map(|it| truncate_literal(it, bytes_max)).collect();
    operands.extend(truncated);
}

/// Whether `call` is `min` or `max` of a name.
pub(super) fn is_extreme_name(call: &BoundExpr) -> bool {
    let ExprKind::BuiltIn(function) = call.kind else { return false };
    matches!(function.body, FunctionBody::Aggregate(AggregateKind::Extreme(_)))
        && call.operands.iter().all(is_name)
}

fn build_encoding() -> BoundExpr {
    BoundExpr::constant(SqlValue::text("UTF8"), SqlType::Text)
}

impl QueryBinder<'_> {
    pub(super) fn encode_name(&mut self, name: BoundExpr) -> SqlResult<BoundExpr> {
        self.call_built_in("convert_to", vec![name, build_encoding()])
    }

    pub(super) fn decode_name(&mut self, bytes: BoundExpr) -> SqlResult<BoundExpr> {
        self.call_built_in("convert_from", vec![bytes, build_encoding()])
    }

    /// The sort key for `value`, if it is a name.
    pub(super) fn bind_name_order(&mut self, value: &BoundExpr) -> SqlResult<Option<BoundExpr>> {
        if !is_name(value) || value.is_volatile() {
            return Ok(None);
        }

        // The key is a copy of `value`, so its nodes count toward the size limit of the query.
        let mut nodes = 0;
        value.any(&mut |_| {
            nodes += 1;
            false
        });
        self.count_nodes(nodes)?;
        self.encode_name(value.clone()).map(Some)
    }

    /// Converts the operands of an inequality if one is a name.
    pub(super) fn encode_compared_names(
        &mut self,
        operands: Vec<BoundExpr>,
    ) -> SqlResult<Vec<BoundExpr>> {
        let is_string =
            |it: &BoundExpr| matches!(it.result.base(), SqlType::Text | SqlType::Unknown);
        if !operands.iter().any(is_name) || !operands.iter().all(is_string) {
            return Ok(operands);
        }
        let bytes_max = operands.iter().find_map(find_bytes_max).unwrap_or(usize::MAX);
        let truncated =
            operands.into_iter().map(|it| truncate_literal(&it, bytes_max).unwrap_or(it));
        truncated.map(|operand| self.encode_name(operand)).collect()
    }

    /// Binds a test for equality between a name and a literal that is too long for it, as `IN`.
    /// Returns `None` for any other operation.
    pub(super) fn bind_long_name_equality(
        &mut self,
        symbol: &str,
        operands: &[BoundExpr],
    ) -> SqlResult<Option<BoundExpr>> {
        let (name, literal) = match operands {
            [name, literal] if is_name(name) => (name, literal),
            [literal, name] => (name, literal),
            _ => return Ok(None),
        };
        if find_bytes_max(name).and_then(|max| truncate_literal(literal, max)).is_none() {
            return Ok(None);
        }
        let outer_operator = match symbol {
            "=" => None,
            "<>" => Some("not"),
            "is not distinct from" => Some("is true"),
            "is distinct from" => Some("is not true"),
            _ => return Ok(None),
        };
        let test = self.bind_operator("in", vec![name.clone(), literal.clone()])?;
        match outer_operator {
            Some(operator) => self.bind_operator(operator, vec![test]).map(Some),
            None => Ok(Some(test)),
        }
    }

    /// Sorts a query other than a `SELECT` by the output columns at the positions in `keys`.
    pub(super) fn sort_output(
        &mut self,
        mut output: QueryOutput,
        mut keys: Vec<(usize, SortDirection)>,
    ) -> SqlResult<QueryOutput> {
        let mut encoded = Vec::new();
        for (at, direction) in &mut keys {
            *direction = direction.for_type(&output.columns[*at].1.result);
            if let Some(bytes) = self.bind_name_order(&output.columns[*at].1)? {
                *at = output.columns.len() + encoded.len();
                encoded.push(bytes);
            }
        }
        let width = output.columns.len() + encoded.len();

        // The encoded keys become hidden columns after the output columns.
        let mut base = output.columns.first().and_then(|(_, column)| column.as_slot()).unwrap_or(0);
        if !encoded.is_empty() {
            base = self.allocate_slots(width)?;
            let columns = output.columns.iter().map(|(_, column)| column.clone());
            let values = columns.chain(encoded).collect();
            output.plan = PlanNode::Project(Box::new(output.plan), values, base);
            for ((_, column), slot) in output.columns.iter_mut().zip(base..) {
                column.kind = ExprKind::Slot(slot);
            }
        }
        output.plan = sort_rows(output.plan, base..base + width, keys);
        Ok(output)
    }
}
