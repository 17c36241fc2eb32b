//! Finds the queries that order `jsonb`, whose strings PostgreSQL collates. Here they sort by code
//! point, because `jsonb` shares its values with schemaless fields, which sort as they are stored.

use super::QueryBinder;
use crate::differences::KnownDifference;
use crate::plan::{BoundExpr, ExprKind};
use crate::{SqlType, SqlValue};

fn has_jsonb(value_type: &SqlType) -> bool {
    let is_jsonb = |it: &SqlType| matches!(it.element().unwrap_or(it), SqlType::Jsonb);
    match value_type {
        SqlType::Row(row_type) => row_type.fields.iter().any(|(_, field)| is_jsonb(field)),
        other => is_jsonb(other),
    }
}

/// Whether `value` is a literal such as `'5'`, which has no string if it is read as JSON.
fn lacks_strings(value: &BoundExpr) -> bool {
    matches!(&value.kind, ExprKind::Constant(SqlValue::Text(text)) if !text.contains('"'))
}

impl QueryBinder<'_> {
    /// Records a warning if the sort key `key` has `jsonb`.
    pub(super) fn note_json_order(&mut self, key: &BoundExpr) {
        if has_jsonb(&key.result) {
            self.differences.insert(KnownDifference::JsonOrder);
        }
    }

    /// Likewise for the operands of an inequality, if at least two of them can have strings.
    pub(super) fn note_json_comparison(&mut self, operands: &[BoundExpr]) {
        if operands.iter().filter(|it| !lacks_strings(it)).count() > 1 {
            for operand in operands {
                self.note_json_order(operand);
            }
        }
    }
}
