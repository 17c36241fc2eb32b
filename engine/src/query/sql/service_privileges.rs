//! Enforces what was revoked from `service_role`. This applies where the service key acts for an
//! app: in `/rest/v1`, and in the functions and triggers that run with its rights. In scripts and
//! the native API, it acts as the owner.

use aerodb_proto::{SqlGrantObject, SqlTableSchema};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{FieldUse, RowOperation, SqlError, SqlResult, TableField};

use crate::catalog::Catalog;
use crate::catalog::credential::AccessOperation;
use crate::catalog::sql::errors::with_hint;
use crate::catalog::sql::{MappedTable, SqlSchema};

const SERVICE_ROLE: &str = "service_role";

/// An operation that `service_role` cannot apply to a whole table.
struct ServiceLimit<'c> {
    /// The table's name in SQL.
    name: &'c str,
    /// The columns on which the role has the privilege.
    columns: Vec<String>,
}

impl<'c> ServiceLimit<'c> {
    fn find(catalog: &'c Catalog, collection: &'c str, operation: AccessOperation) -> Option<Self> {
        let operation = operation.name();
        let table = catalog.get(collection)?.sql_table.as_ref()?;
        if table.service_denials.iter().all(|denied| denied != operation) {
            return None;
        }

        // `service_denials` has all operations for which the role lacks a privilege. Only those
        // that were explicitly revoked, or granted on some columns, are limited here.
        let access = table.declaration.as_ref()?.read_access();
        let grants: Vec<_> = access
            .list_granted(SqlGrantObject::Column)
            .filter(|it| it.privilege == operation)
            .collect();
        let is_revoked =
            access.list_revoked(SqlGrantObject::Relation).any(|it| it.privilege == operation);
        if !is_revoked && grants.iter().all(|grant| grant.role != SERVICE_ROLE) {
            return None;
        }
        let mut columns = Vec::new();
        if can_use_schema(catalog, table) {
            let holders = [SERVICE_ROLE, aerodb_sql::BACKEND_ROLE, "public"];
            let held = grants.iter().filter(|grant| holders.contains(&grant.role.as_str()));
            columns.extend(held.map(|grant| grant.name.clone()));
        }
        let name = if table.name.is_empty() { collection } else { &table.name };
        Some(Self { name, columns })
    }
}

fn can_use_schema(catalog: &Catalog, table: &SqlTableSchema) -> bool {
    let mut schemas = catalog.sql_definitions().into_iter().flat_map(|all| &all.schemas);
    let schema = if table.schema.is_empty() { "public" } else { table.schema.as_str() };
    let usage = schemas.find(|usage| usage.schema == schema);
    usage.is_none_or(|usage| usage.grantees.iter().any(|role| role == SERVICE_ROLE))
}

fn report_denial(kind: &str, name: &str) -> SqlError {
    let message = format!("permission denied for {kind} {name}");
    let error = SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message);
    with_hint(error, "Grant the privilege to service_role.")
}

/// Checks that `operation` on the whole of `collection` was not revoked from `service_role`.
///
/// # Errors
/// `42501` if it was, and is not granted to `public` either.
pub fn check_service_revocation(
    catalog: &Catalog,
    collection: &str,
    operation: AccessOperation,
) -> SqlResult<()> {
    let limit = ServiceLimit::find(catalog, collection, operation);
    limit.map_or(Ok(()), |limit| Err(report_denial("table", limit.name)))
}

/// Like [`check_service_revocation`], but the privilege on any column is enough.
pub(crate) fn check_service_scan(
    catalog: &Catalog,
    collection: &str,
    operation: AccessOperation,
) -> SqlResult<()> {
    match ServiceLimit::find(catalog, collection, operation) {
        Some(limit) if limit.columns.is_empty() => Err(report_denial("table", limit.name)),
        _ => Ok(()),
    }
}

/// Whether `service_role` can apply `operation` only to some columns of `collection`. Its requests
/// must then run as SQL, which checks each column.
pub fn has_service_columns(
    catalog: &Catalog,
    collection: &str,
    operation: AccessOperation,
) -> bool {
    ServiceLimit::find(catalog, collection, operation).is_some_and(|it| !it.columns.is_empty())
}

/// Checks that `service_role` can generate the `serial` key of `table`, which the collection's
/// counter fills without calling `nextval`.
///
/// # Errors
/// `42501` if the privileges that `nextval` needs were revoked.
pub fn check_service_id_sequence(catalog: &Catalog, table: &MappedTable) -> SqlResult<()> {
    let Some((schema, name)) = table.id_sequence() else { return Ok(()) };
    if catalog.sql().catalog().denies_next_value_to_service(schema, name) {
        return Err(report_denial("sequence", name));
    }
    Ok(())
}

/// Checks all tables and columns of a statement.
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
        let Some(limit) = ServiceLimit::find(catalog, &table.collection, operation) else {
            continue;
        };
        let declared = &used.table.definition.columns;
        let is_granted = |field: &TableField| match field {
            TableField::Column(at) => limit.columns.contains(&declared[*at].name),
            TableField::Undeclared(_) => false,
        };
        if limit.columns.is_empty() || !used.fields.iter().all(is_granted) {
            return Err(report_denial("table", limit.name));
        }
    }
    Ok(())
}
