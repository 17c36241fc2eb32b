//! The triggers of `auth.identities` and `auth.mfa_factors`. These tables are called parts of a
//! user, because their rows are stored inside the user's document. The auth service's writes to
//! them are found by comparing the old and new versions of that document.

use aerodb_sql::{HostWrite, RowVerdict, SqlError, StoredRow, TableField};

use super::refuse_sql;
use super::rows::list_changes;
use crate::catalog::sql::user_rows::read_user_rows;
use crate::catalog::sql::{MappedTable, TableKind};
use crate::decide::DecideError;
use crate::decide::writer::OverlayWriter;
use crate::storage::state::record::DocumentRecord;

/// The writes that turn the rows `old` into `new`.
fn compare_rows(
    part: &MappedTable,
    mut old: Vec<StoredRow>,
    new: Vec<StoredRow>,
) -> Vec<HostWrite> {
    let describe = |old, new, assigned| HostWrite { table: part.table.clone(), old, new, assigned };
    let mut writes = Vec::new();
    for row in new {
        let before = old.iter().position(|it| it.key == row.key).map(|at| old.remove(at));
        let assigned = match &before {
            Some(before) => list_changes(part, &before.values, &row.values),
            None => (0..row.values.len()).map(TableField::Column).collect(),
        };
        if !assigned.is_empty() {
            writes.push(describe(before, Some(row.values), assigned));
        }
    }
    old.into_iter().map(|row| describe(Some(row), None, Vec::new())).chain(writes).collect()
}

impl OverlayWriter<'_> {
    /// If `table` is `auth.users`, fires the BEFORE triggers of the parts that differ between two
    /// versions of a user. Returns the writes for the AFTER triggers.
    pub(super) fn prepare_user_parts(
        &mut self,
        table: &MappedTable,
        old: Option<&DocumentRecord>,
        new: Option<&[u8]>,
    ) -> Result<Vec<HostWrite>, DecideError> {
        let mut writes = Vec::new();
        if table.kind != TableKind::AuthUsers {
            return Ok(writes);
        }
        let schema = self.overlay.catalog().sql().clone();
        for part in schema.list_user_views_with_triggers() {
            let read = |body: Option<&[u8]>| {
                body.map_or(Ok(Vec::new()), |body| read_user_rows(part, body)).map_err(refuse_sql)
            };
            for mut write in compare_rows(part, read(old.map(|it| &it.body[..]))?, read(new)?) {
                let proposed = write.new.clone();
                if let RowVerdict::Invalid(error) = self.prepare_row(part, &mut write)? {
                    return Err(refuse_sql(error));
                }
                if write.new != proposed {
                    let name = part.table.qualified_name();
                    let message = format!("a trigger on {name} cannot change the row");
                    return Err(refuse_sql(SqlError::new("0A000", message)));
                }
                writes.push(write);
            }
        }
        Ok(writes)
    }
}
