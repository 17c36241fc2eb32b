//! The row source of `COPY ... FROM`, which has one batch of rows in memory at a time.
//!
//! The statement is an `INSERT` that selects the elements of `$1`. That parameter only gives the
//! rows their type; their values come from a [`ParameterSpool`].

use crate::base::{SqlResult, sqlstate};
use crate::plan::{BoundExpr, ExprKind, SetCall};
use crate::run::{QueryFrame, RowSink, SqlSession};
use crate::value::wire::copy::CopyBatchReader;
use crate::value::{ParameterSpool, SqlType, SqlValue};

/// Whether `$1` is the only input of `expression`.
fn reads_first_parameter(expression: &BoundExpr) -> bool {
    match &expression.operands[..] {
        [only] => reads_first_parameter(only),
        _ => matches!(expression.kind, ExprKind::Variable(0)),
    }
}

impl<'a> SqlSession<'a> {
    /// Makes the session's statement read the elements of `$1` from the batches in `rows`.
    pub fn set_copy_rows(&mut self, rows: ParameterSpool) {
        self.copy_rows = Some(rows);
    }

    /// Returns the rows of `COPY` if `call` stands for them.
    pub(in crate::run) fn find_copy_rows(&self, call: &SetCall) -> Option<ParameterSpool> {
        let rows = self.copy_rows.as_ref()?;
        // Functions, triggers and stored expressions have their own variables.
        let is_top_level = self.call_depth == 0 && !self.is_in_stored_expression;
        (is_top_level && reads_first_parameter(&call.call)).then(|| rows.clone())
    }

    /// Sends `rows` to `sink`, in the slots of `call`.
    pub(in crate::run) fn run_copy_rows(
        &mut self,
        frame: &mut QueryFrame<'_>,
        rows: &ParameterSpool,
        call: &SetCall,
        ordinal_slot: usize,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let outer_computed_bytes = self.meter.computed_bytes;
        let mut offset = 0;
        let mut ordinal = 0;
        let mut row = Vec::new();
        while offset < rows.len() {
            let batch = rows.read_batch(&mut offset)?;
            let (mut reader, source) = CopyBatchReader::open(&batch)?;
            let target = match &call.call.result {
                SqlType::Row(target) if target.fields.len() == source.fields.len() => target,
                _ => bail!(sqlstate::INTERNAL_ERROR, "the rows of COPY do not match its columns"),
            };
            while reader.has_fields() {
                for ((_, from), (_, to)) in source.fields.iter().zip(&target.fields) {
                    row.push(reader.read_field()?.cast(from, to, &mut self.meter)?);
                }
                row = target.truncate_fields(row);
                self.meter.check_memory(SqlValue::count_bytes(&row))?;
                ordinal += 1;
                frame.slots[ordinal_slot] = SqlValue::Int(ordinal);
                if !self.emit_rows(frame, [row.drain(..)], call.slots.clone(), sink)? {
                    return Ok(false);
                }
                // The sink has counted the values that it keeps.
                self.meter.computed_bytes = outer_computed_bytes;
            }
        }
        Ok(true)
    }
}
