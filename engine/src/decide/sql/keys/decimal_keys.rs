//! Finds a row by a `numeric` primary key. The row's ID keeps the key's trailing zeros, so a lookup
//! by ID would miss `1.50` for `1.5`. Likewise, the floating-point keys `0` and `-0` are equal.

use aerodb_sql::{LockMode, ScanCondition, ScanRequest, SqlMeter, SqlValue, TableField};

use crate::catalog::policy::DocumentAccess;
use crate::catalog::sql::MappedTable;
use crate::decide::locks::LockTarget;
use crate::decide::sql::host::{HostError, OverlayHost};
use crate::query::sql;

impl OverlayHost<'_, '_> {
    /// Returns the ID of a row, other than `own_id`, whose primary key equals that of the row
    /// `values`. Returns `None` if there is none, or if equal keys always have the same ID.
    pub(in crate::decide::sql) fn find_equal_decimal_key(
        &self,
        table: &MappedTable,
        values: &[SqlValue],
        own_id: Option<&str>,
        meter: &mut SqlMeter,
    ) -> Result<Option<String>, HostError> {
        let key = table.id_column().map(|at| &values[at]);
        // These patterns also match `-0`.
        if matches!(key, Some(SqlValue::Float(0.0) | SqlValue::Real(0.0))) {
            return self.find_zero_key(table, own_id);
        }
        let Some(column) = table.decimal_id_column().filter(|at| !values[*at].is_null()) else {
            return Ok(None);
        };

        // Lock the key without trailing zeros, so that concurrent inserts of equal keys conflict.
        let digits = values[column].to_string();
        let digits = if digits.contains('.') { digits.trim_end_matches('0') } else { &digits };
        let lock_target = LockTarget::of_value(table.id(), digits.trim_end_matches('.'));
        self.writer.overlay.request_lock(lock_target, LockMode::Exclusive);

        // Scan for an equal key, bypassing row-level security.
        let field = TableField::Column(column);
        let conditions = [ScanCondition::equal(&field, values[column].clone())];
        let mut cursor = None;
        loop {
            let request = ScanRequest { cursor, ..ScanRequest::new(&table.table, &conditions) };
            let page =
                sql::scan_page(&self.source(), table, &request, &DocumentAccess::Open, meter)?;
            let mut others = page.rows.iter().filter(|row| Some(&*row.key) != own_id);
            let equal = others.find(|row| row.values[column] == values[column]);
            if equal.is_some() || page.next.is_none() {
                return Ok(equal.map(|row| row.key.to_string()));
            }
            cursor = page.next;
        }
    }

    /// Returns the ID of a row, other than `own_id`, whose key is a zero of either sign.
    fn find_zero_key(
        &self,
        table: &MappedTable,
        own_id: Option<&str>,
    ) -> Result<Option<String>, HostError> {
        let lock_target = LockTarget::of_value(table.id(), "0");
        self.writer.overlay.request_lock(lock_target, LockMode::Exclusive);
        for id in ["0", "-0"] {
            if own_id != Some(id) && self.writer.overlay.document(table.id(), id)?.is_some() {
                return Ok(Some(id.to_owned()));
            }
        }
        Ok(None)
    }
}
