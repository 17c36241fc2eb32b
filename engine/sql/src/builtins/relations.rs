//! The built-in function that implements the system column `xmin`.

use super::FunctionRegistry;
use crate::SqlValue;

pub(super) fn register(r: &mut FunctionRegistry) {
    // The binder rewrites the column `xmin` into a call with `(schema, table, row key)`, which
    // returns the row's revision. SQL cannot call this function by name.
    r.add("pg_catalog.xmin", "text, text, text -> int8", |c, a| {
        let session = &mut *c.session;
        let Some(table) = session.catalog.table(a[0].str(), a[1].str()) else {
            return Ok(SqlValue::Null);
        };
        session.late_reads.record_row(table, a[2].str());
        let revision = session.host.read_revision(table, a[2].str(), &mut session.meter)?;
        Ok(revision.map_or(SqlValue::Null, |it| SqlValue::Int(it as i64)))
    });
}
