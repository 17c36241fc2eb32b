//! [`WriteHost`], the host capability for writing rows, and its fallback for the hosts that
//! implement `WithoutWrites`.

use crate::base::{SqlError, SqlResult};
use crate::catalog::SqlTable;
use crate::plan::host::StoredRow;
use crate::syntax::keywords::RowOperation;
use crate::value::{SqlMeter, SqlValue};

/// Authorizes and writes rows.
pub trait WriteHost {
    /// The row with this key, regardless of policies.
    fn read_row(&mut self, table: &SqlTable, key: &str) -> SqlResult<Option<StoredRow>>;

    /// The row that `values` collides with in the table's unique index at position `index`,
    /// regardless of policies.
    fn find_conflict(
        &mut self,
        table: &SqlTable,
        index: usize,
        values: &[SqlValue],
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<StoredRow>>;

    /// Fails with `42501` unless the policies let the caller read and change this existing row.
    /// `ON CONFLICT DO UPDATE` and `MERGE` ask before they compute its new values.
    fn authorize_conflict(
        &mut self,
        table: &SqlTable,
        operation: RowOperation,
        row: &StoredRow,
        meter: &mut SqlMeter,
    ) -> SqlResult<()>;

    /// Fails with `42501` unless the policies allow the new row, including the changes of BEFORE
    /// triggers. If `is_returned` is set, the caller must also be allowed to read the row.
    fn authorize_write(
        &mut self,
        table: &SqlTable,
        old: Option<&StoredRow>,
        values: &[SqlValue],
        is_returned: bool,
        meter: &mut SqlMeter,
    ) -> SqlResult<()>;

    /// Fails if the caller cannot use `COPY FROM` on `table`, even for rows that it could insert.
    fn authorize_copy(&self, table: &SqlTable) -> SqlResult<()>;

    /// Inserts (no `old`), updates or deletes (no `new`) a row. An update can change the primary
    /// key. A duplicate primary key may fail here, before
    /// [`super::StatementHost::check_constraints`]. The host overwrites values in `new` with their
    /// stored form.
    fn write_row(
        &mut self,
        table: &SqlTable,
        old: Option<&StoredRow>,
        new: Option<&mut [SqlValue]>,
        meter: &mut SqlMeter,
    ) -> SqlResult<()>;
}

/// A host that is read-only, so a write fails with `25006`.
pub trait WithoutWrites {}

impl<Host: WithoutWrites> WriteHost for Host {
    fn read_row(&mut self, _: &SqlTable, _: &str) -> SqlResult<Option<StoredRow>> {
        Err(SqlError::read_only())
    }

    fn find_conflict(
        &mut self,
        _: &SqlTable,
        _: usize,
        _: &[SqlValue],
        _: &mut SqlMeter,
    ) -> SqlResult<Option<StoredRow>> {
        Err(SqlError::read_only())
    }

    fn authorize_conflict(
        &mut self,
        _: &SqlTable,
        _: RowOperation,
        _: &StoredRow,
        _: &mut SqlMeter,
    ) -> SqlResult<()> {
        Err(SqlError::read_only())
    }

    fn authorize_write(
        &mut self,
        _: &SqlTable,
        _: Option<&StoredRow>,
        _: &[SqlValue],
        _: bool,
        _: &mut SqlMeter,
    ) -> SqlResult<()> {
        Err(SqlError::read_only())
    }

    fn authorize_copy(&self, _: &SqlTable) -> SqlResult<()> {
        Err(SqlError::read_only())
    }

    fn write_row(
        &mut self,
        _: &SqlTable,
        _: Option<&StoredRow>,
        _: Option<&mut [SqlValue]>,
        _: &mut SqlMeter,
    ) -> SqlResult<()> {
        Err(SqlError::read_only())
    }
}
