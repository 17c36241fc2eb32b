//! Checks the privileges of the database role `supabase_auth_admin`.
//!
//! A trigger that fires when the auth service writes to an `auth` table runs as that role. Triggers
//! that a foreign key action fires on other tables keep the owner's privileges, as in PostgreSQL
//! 18.

use std::sync::LazyLock;

use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlCaller, SqlError, SqlResult, SqlTable};

use super::host::OverlayHost;
use crate::catalog::credential::AccessOperation;
use crate::catalog::sql::errors::{unsupported, with_hint};
use crate::catalog::sql::{AUTH_SERVICE_ROLE, MappedTable};

pub(super) static AUTH_CALLER: LazyLock<SqlCaller> = LazyLock::new(|| SqlCaller {
    role: AUTH_SERVICE_ROLE.to_owned(),
    claims: None,
    is_owner: false,
});

const HINT: &str = "Make the trigger function SECURITY DEFINER.";

fn is_auth_table(table: &SqlTable) -> bool {
    &*table.definition.schema == "auth"
}

impl OverlayHost<'_, '_> {
    pub(super) fn is_written_by_auth_service(&self, table: &SqlTable) -> bool {
        let overlay = &*self.writer.overlay;
        overlay.sql.native.writes_user && self.request.is_none() && is_auth_table(table)
    }

    /// Returns true if `supabase_auth_admin` may apply `operation` to all rows, and false if
    /// row-level security admits none. Fails if the role lacks the privilege.
    pub(super) fn admits_auth_role(
        &self,
        table: &MappedTable,
        operation: AccessOperation,
    ) -> SqlResult<bool> {
        if is_auth_table(&table.table) {
            return Ok(true);
        }
        let mut grants = self.writer.overlay.catalog().list_auth_grants(&table.collection);
        let grant = grants.find(|it| it.operation == operation.name());
        let Some(grant) = grant else {
            let message = format!("permission denied for table {}", table.table.definition.name);
            return Err(with_hint(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message), HINT));
        };
        let message = "supabase_auth_admin cannot use column grants or conditional policies";
        grant.admits_rows.ok_or_else(|| unsupported(message, HINT))
    }
}
