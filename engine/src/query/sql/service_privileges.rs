//! Enforces what was revoked from `service_role`. This applies where the service key acts for an
//! app: in `/rest/v1`, and in the functions and triggers that run with its rights. In scripts and
//! the native API, it acts as the owner.

use aerodb_sql::{FieldUse, RowOperation, SqlError, SqlResult, sqlstate};

use crate::catalog::Catalog;
use crate::catalog::credential::AccessOperation;
use crate::catalog::sql::SqlSchema;
use crate::catalog::sql::errors::with_hint;

/// Checks that `operation` on `collection` was not revoked from `service_role`.
///
/// # Errors
/// `42501` if it was, and is not granted to `public` either.
pub fn check_service_revocation(
    catalog: &Catalog,
    collection: &str,
    operation: AccessOperation,
) -> SqlResult<()> {
    let operation = operation.name();

    // `service_denials` has all operations for which the role lacks a privilege. Only those that
    // were explicitly revoked are refused here.
    if let Some(table) = catalog.get(collection).and_then(|found| found.sql_table.as_ref())
        && table.service_denials.iter().any(|denied| denied == operation)
        && let Some(declaration) = &table.declaration
        && declaration.service_revocations.iter().any(|revoked| revoked == operation)
    {
        let name = if table.name.is_empty() { collection } else { &table.name };
        let message = format!("permission denied for table {name}");
        let error = SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message);
        return Err(with_hint(error, "Grant the privilege to service_role."));
    }
    Ok(())
}

/// Checks all tables of a statement.
pub(crate) fn authorize_service_uses(
    catalog: &Catalog,
    schema: &SqlSchema,
    uses: &[FieldUse],
) -> SqlResult<()> {
    for used in uses {
        let Ok(table) = schema.mapped(&used.table) else { continue };
        let operation = match used.write {
            None => AccessOperation::Select,
            Some(RowOperation::Insert) => AccessOperation::Insert,
            Some(RowOperation::Update) => AccessOperation::Update,
            Some(RowOperation::Delete) => AccessOperation::Delete,
        };
        check_service_revocation(catalog, &table.collection, operation)?;
    }
    Ok(())
}
