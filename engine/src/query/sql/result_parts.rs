//! Splits a query result that may be too large for one response into parts. The parts are kept in
//! the transaction's *spool*, a buffer that overflows to a temporary file, until the connection
//! requests them.

use std::sync::Arc;

use aerodb_proto::{SqlConnectionResult, SqlResultPart, SqlResultSet, SqlResults};
use aerodb_sql::base::sqlstate;
use aerodb_sql::value::wire::pack_rows;
use aerodb_sql::{ParameterSpool, ResultSink, RowType, SqlError, SqlMeter, SqlResult, SqlValue};

use crate::base::limits::LARGE_VALUES_BYTES_MAX;

/// The maximum in-memory size of the rows in one part. A single larger row gets its own part.
const PART_BYTES_MAX: usize = 2 << 20;
/// The size of such a row. Any stored row fits.
pub(super) const ROW_BYTES_MAX: usize = LARGE_VALUES_BYTES_MAX + (8 << 20);

/// Collects the rows of a result, and writes each full part to `spool`. The final rows stay in
/// `rows`.
pub(super) struct PartWriter<'a> {
    pub(super) spool: &'a mut ParameterSpool,
    pub(super) parts: &'a mut Vec<SqlResultPart>,
    /// The rows that are not in a part yet. `row_bytes` is their size in memory.
    pub(super) rows: Vec<Vec<SqlValue>>,
    pub(super) row_bytes: usize,
}

impl ResultSink for PartWriter<'_> {
    fn begin_result(&mut self, _: &Arc<RowType>) -> SqlResult<()> {
        Ok(())
    }

    fn stores_result(&self) -> bool {
        true
    }

    fn push_row(&mut self, row: &[SqlValue], _: &mut SqlMeter) -> SqlResult<bool> {
        let bytes = size_of::<Vec<SqlValue>>() + SqlValue::count_bytes(row);
        if self.row_bytes + bytes > PART_BYTES_MAX && !self.rows.is_empty() {
            let mut packed = Vec::new();
            pack_rows(&self.rows, &mut packed);
            if packed.len() > ROW_BYTES_MAX {
                let message = format!("a row exceeds result_bytes_max ({ROW_BYTES_MAX})");
                return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
            }
            let start = self.spool.len();
            self.spool.append(&packed)?;
            self.parts.push(SqlResultPart { start, end: self.spool.len() });
            self.rows.clear();
            self.row_bytes = 0;
        }
        self.rows.push(row.to_vec());
        self.row_bytes += bytes;
        Ok(true)
    }
}

/// Returns the rows of `part`, and empties `spool` after the last one.
pub(crate) fn read_result_part(
    spool: &mut ParameterSpool,
    part: &SqlResultPart,
) -> SqlResult<SqlResults> {
    let rows = spool.read(part.start..part.end)?.into();
    if part.end == spool.len() {
        drop(spool.take());
    }
    let connection = Some(Box::new(SqlConnectionResult { rows, ..Default::default() }));
    let results = vec![SqlResultSet { connection, ..Default::default() }];
    Ok(SqlResults { results, ..Default::default() })
}
