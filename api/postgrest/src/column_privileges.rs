//! Refuses requests that name tables or columns without permission, as PostgreSQL does.
//!
//! Hidden columns never reach this crate. Without these checks they would appear as null, and an
//! update that matches no row would succeed.

use aerodb_engine::Catalog;
use aerodb_engine::credential::AccessOperation;
use aerodb_engine::json::Value;
use aerodb_engine::sql::{check_service_id_sequence, has_service_columns};

use super::embed::Embedder;
use super::error::RestFailure;
use super::relations::CollectionRelation;
use aerodb_api_core::access::{find_granted_fields, refuse_field};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::postgrest_query::{SelectItem, TableSchema};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// Whether `caller` is the service key, and can read only some columns of `collection`.
pub(super) fn is_limited_service_read(
    catalog: &Catalog,
    caller: &Caller,
    collection: &str,
) -> bool {
    caller.is_service() && has_service_columns(catalog, collection, AccessOperation::Select)
}

/// Whether `caller` is the service key, and its write depends on privileges that only SQL checks:
/// those on columns, and on the sequence of a `serial` key.
pub(super) fn is_limited_service_write(
    catalog: &Catalog,
    caller: &Caller,
    collection: &str,
    action: AccessOperation,
) -> bool {
    if !caller.is_service() {
        return false;
    }
    let has_columns = |operation| has_service_columns(catalog, collection, operation);
    if has_columns(action) || has_columns(AccessOperation::Select) {
        return true;
    }
    if action != AccessOperation::Insert {
        return false;
    }
    let table = catalog.get(collection).and_then(|found| catalog.sql().table(found.id));
    // An upsert also updates.
    has_columns(AccessOperation::Update)
        || table.is_some_and(|table| check_service_id_sequence(catalog, table).is_err())
}

/// Checks the columns that `patch` assigns with `$set`, and the primary key if it `assigns_id`.
pub(super) fn check_assigned(
    state: &ApiState,
    caller: &Caller,
    collection: &str,
    (patch, assigns_id): (&Value, bool),
) -> Result<(), Problem> {
    if !caller.is_bound_by_policies() {
        return Ok(());
    }
    let assigned = patch.get("$set").and_then(Value::as_object).unwrap_or_default();
    let fields = assigned.iter().map(|(name, _)| name.split('.').next().unwrap_or_default());
    let fields = fields.chain(assigns_id.then_some("id"));
    check_fields(state, caller, collection, AccessOperation::Update, fields)
}

fn check_fields<'f>(
    state: &ApiState,
    caller: &Caller,
    collection: &str,
    operation: AccessOperation,
    mut fields: impl Iterator<Item = &'f str>,
) -> Result<(), Problem> {
    let access = find_granted_fields(state, caller, collection, operation)?;
    fields.try_for_each(|field| access.check(field)).map_err(refuse_field)
}

/// Checks the columns that `items` select from `collection` itself.
fn check_selected(
    state: &ApiState,
    caller: &Caller,
    collection: &str,
    items: &[SelectItem],
) -> Result<(), Problem> {
    let readable = find_granted_fields(state, caller, collection, AccessOperation::Select)?;
    let names_system_field = |item: &SelectItem| match item {
        SelectItem::Column(column) => column.path.starts_with('_'),
        SelectItem::Aggregate(it) => it.path.as_deref().is_some_and(|path| path.starts_with('_')),
        SelectItem::Everything | SelectItem::Embedded(_) => false,
    };
    if readable.has_all_content() && !items.iter().any(names_system_field) {
        return Ok(());
    }
    let catalog = state.catalog();
    let Some(collection) = catalog.get(collection) else { return Ok(()) };
    let types = TableSchema::of(collection);
    let check = |path: &str| {
        let column = path.split('.').next().unwrap_or_default();
        readable.check(types.stored_path(column)).map_err(refuse_field)
    };
    for item in items {
        match item {
            SelectItem::Column(column) => check(&column.path)?,
            SelectItem::Aggregate(aggregate) => aggregate.path.as_deref().map_or(Ok(()), check)?,
            // A collection without declared columns returns the readable fields instead.
            SelectItem::Everything => {
                for column in collection.sql_table.iter().flat_map(|table| &table.columns) {
                    let field = if column.field.is_empty() { &column.name } else { &column.field };
                    readable.check(field).map_err(refuse_field)?;
                }
            }
            SelectItem::Embedded(_) => {}
        }
    }
    Ok(())
}

impl Embedder<'_> {
    fn needs_privileges(&self) -> bool {
        self.caller.is_bound_by_policies() || self.caller.is_service()
    }

    /// Checks everything that `items` select from `collection` and from embedded resources.
    pub(super) fn check_privileges(
        &self,
        collection: &str,
        items: &[SelectItem],
    ) -> Result<(), RestFailure> {
        if !self.needs_privileges() {
            return Ok(());
        }
        check_selected(self.state, self.caller, collection, items)?;
        self.check_embedded_privileges(collection, items)
    }

    /// Checks the resources that `items` embed, and the columns that join them.
    pub(super) fn check_embedded_privileges(
        &self,
        collection: &str,
        items: &[SelectItem],
    ) -> Result<(), RestFailure> {
        if !self.needs_privileges() {
            return Ok(());
        }
        for item in items {
            let SelectItem::Embedded(wanted) = item else { continue };
            // Embedding reports an unknown relation itself.
            let Ok((target, relation)) = self.relation(collection, wanted) else { continue };
            let check = |table: &str, columns: &[&String]| {
                let fields = columns.iter().map(|it| it.split('.').next().unwrap_or_default());
                check_fields(self.state, self.caller, table, AccessOperation::Select, fields)
            };
            if let CollectionRelation::One { column, .. } = &relation {
                check(collection, &[column])?;
            } else if let CollectionRelation::Many { column, .. } = &relation {
                check(&target, &[column])?;
            } else if let CollectionRelation::Through { junction, near, far, .. } = &relation {
                check(junction, &[near, far])?;
            }
            self.check_privileges(&target, &wanted.items)?;
        }
        Ok(())
    }
}
