//! Field-level permissions for SQL that runs with the caller's rights.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{FieldUse, RowOperation, SqlError, SqlResult};

use crate::catalog::Catalog;
use crate::catalog::credential::{AccessOperation, Principal};
use crate::catalog::field_access::FieldAccess;
use crate::catalog::sql::SqlSchema;

/// Fails with `42501` unless `who` can use all tables and fields of a statement.
pub(crate) fn authorize_fields(
    catalog: &Catalog,
    schema: &SqlSchema,
    who: &Principal,
    uses: &[FieldUse],
) -> SqlResult<()> {
    if !who.is_bound_by_policies() {
        return Ok(());
    }
    for used in uses {
        let table = schema.mapped(&used.table)?;
        let Some(collection) = catalog.get(&table.collection) else { continue };
        let operation = match used.write {
            None => AccessOperation::Select,
            Some(RowOperation::Insert) => AccessOperation::Insert,
            Some(RowOperation::Update) => AccessOperation::Update,
            Some(RowOperation::Delete) => AccessOperation::Delete,
        };
        super::check_privilege(catalog, &table.collection, who, operation)?;
        let access = FieldAccess::of(collection, who, operation);
        if access.is_all() {
            continue;
        }
        let definition = &used.table.definition;
        let mut names = used.fields.iter().map(|field| table.field_name(field));
        // As in the native API, any caller can choose the ID of a new document.
        let is_id_free = definition.is_schemaless && operation == AccessOperation::Insert;
        let checked = names.try_for_each(|name| {
            if is_id_free && name == "id" { Ok(()) } else { access.check(name) }
        });
        if let Err(denied) = checked {
            let message = format!("permission denied for table {}", definition.name);
            let mut error = SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message);
            error.detail = Some(denied.to_string());
            return Err(error);
        }
    }
    Ok(())
}
