//! [`CatalogSnapshot`], which serves `pg_catalog` and `information_schema` to the SQL interpreter
//! for one version of the database schema.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock};

use aerodb_engine::sql::SqlSchema;
use aerodb_sql::catalog::system::{CatalogVersion, RELATION_OID_FUNCTION};
use aerodb_sql::value::wire::{WireColumn, WireType};
use aerodb_sql::{
    DeclaredType, FullName, ScanPage, ScanRequest, SqlCatalog, SqlResult, SqlTable, SqlType,
    SqlValue, SystemCatalog, SystemContext,
};

use super::declarations::Oid;
use super::objects::{
    ConstraintEntry, ObjectAddress, ObjectDirectory, RelationEntry, RoutineEntry, TriggerEntry,
    TypeEntry,
};
use super::row_set::RowSet;
use crate::model::{DefinitionModel, ModelObjects, ObjectName, ObjectPart, PartKind};

/// The work that a query is charged for loading one table, function or type.
const LOADED_OBJECT_UNITS: usize = 8;

/// Identifies cached rows: the OID of a system relation such as `pg_attribute`, and the OID of the
/// one relation that the rows describe. `None` stands for all rows of the system relation.
type RowSetKey = (Oid, Option<Oid>);

/// An immutable copy of the SQL definitions. The `OnceLock` fields are filled on first use by the
/// methods in `objects`, and `row_sets` is filled by `scan`.
#[derive(Default)]
pub(crate) struct CatalogSnapshot {
    pub(crate) model: DefinitionModel,
    pub(crate) compiled: SqlCatalog,
    /// The OIDs, comments and annotations of the model's objects.
    pub(super) identities: ModelObjects,
    /// The tables that present system collections, such as `auth.users`.
    pub(super) service_tables: Vec<FullName>,
    /// Tells a session whether its copy with temporary tables is still current.
    pub(super) version: CatalogVersion,
    /// In such a copy, the owner of each temporary table, view and sequence.
    pub(super) temporary_owners: BTreeMap<FullName, String>,
    /// The ordinary tables that stand for the temporary tables of a running migration.
    pub(super) migration_tables: OnceLock<BTreeSet<FullName>>,
    pub(super) schemas: OnceLock<BTreeMap<String, Oid>>,
    pub(super) roles: OnceLock<BTreeMap<String, Oid>>,
    pub(super) relations: OnceLock<ObjectDirectory<RelationEntry>>,
    pub(super) types: OnceLock<ObjectDirectory<TypeEntry>>,
    pub(super) routines: OnceLock<ObjectDirectory<RoutineEntry>>,
    pub(super) constraints: OnceLock<BTreeMap<Oid, ConstraintEntry>>,
    /// The tables on either side of a foreign key.
    pub(super) linked_tables: OnceLock<BTreeSet<FullName>>,
    pub(super) triggers: OnceLock<BTreeMap<Oid, TriggerEntry>>,
    pub(super) comments: OnceLock<BTreeMap<ObjectAddress, String>>,
    pub(super) row_sets: Mutex<BTreeMap<RowSetKey, Arc<RowSet>>>,
    /// Whether the snapshot serves the queries of a migration that is being planned.
    pub(crate) is_in_planner: bool,
}

impl CatalogSnapshot {
    /// Creates a snapshot with empty caches. `schema` must be the compiled form of `model`.
    pub(crate) fn new(model: DefinitionModel, schema: &SqlSchema) -> Self {
        let identities = model.list_identities(schema.catalog(), model.tables().keys());
        Self::with_identities(model, identities, schema)
    }

    /// Like [`Self::new`], if the tables were decoded from records that have all their IDs.
    pub(crate) fn of_typed_tables(model: DefinitionModel, schema: &SqlSchema) -> Self {
        let identities = model.list_identities(schema.catalog(), []);
        Self::with_identities(model, identities, schema)
    }

    fn with_identities(
        model: DefinitionModel,
        identities: ModelObjects,
        schema: &SqlSchema,
    ) -> Self {
        let services = schema.list_service_views();
        let definitions = services.map(|mapped| &mapped.table.definition);
        let mut service_tables: Vec<_> = definitions
            .map(|table| FullName::new(table.schema.clone(), table.name.clone()))
            .collect();
        // Queries cannot read this table, but it can have policies.
        service_tables.push(FullName::new("realtime", "messages"));
        service_tables.sort();
        Self {
            identities,
            compiled: schema.catalog().clone(),
            model,
            service_tables,
            ..Self::default()
        }
    }

    /// Charges for decoding the definitions and listing their objects.
    pub(super) fn charge_loading(&self, context: &mut dyn SystemContext) -> SqlResult<()> {
        // No system relation has the OID 0, so this key differs from those of all row sets.
        context.charge_build((0, 0), self.identities.len() * LOADED_OBJECT_UNITS)
    }
}

impl SystemCatalog for CatalogSnapshot {
    fn scan(
        &self,
        request: &ScanRequest<'_>,
        context: &mut dyn SystemContext,
    ) -> SqlResult<ScanPage> {
        if let Some(catalog) = self.find_session_catalog(context)? {
            return catalog.scan(request, context);
        }
        super::scan::read_page(self, request, context)
    }

    fn estimate_rows(&self, request: &ScanRequest<'_>) -> SqlResult<usize> {
        Ok(super::scan::estimate_rows(self, request))
    }

    fn identify_type(&self, resolved: &SqlType, declared: &DeclaredType) -> WireType {
        self.find_wire_type(resolved, declared)
    }

    fn identify_column(&self, table: &SqlTable, name: &str) -> Option<WireColumn> {
        let key = FullName::new(&table.definition.schema, &table.definition.name);
        // Most queries ask this, so it must not list all relations.
        if self.model.tables().contains_key(&key) {
            let object = ObjectName::Relation(key);
            let number =
                self.identities.find_id(&object, &ObjectPart::new(PartKind::Column, name))?;
            let table_oid = self.identities.find_id(&object, &ObjectPart::WHOLE)?;
            return Some(WireColumn { table_oid, number: number.try_into().ok()? });
        }
        let relation = self.find_relation(&key)?;
        let number = self.find_column(relation, name)?.number.try_into().ok()?;
        Some(WireColumn { table_oid: relation.oid, number })
    }

    fn find_type(&self, oid: Oid) -> SqlResult<SqlType> {
        self.find_compiled_type(oid)
    }

    fn find_declared_type(&self, oid: Oid) -> DeclaredType {
        self.find_type_details(oid)
    }

    fn call(
        &self,
        name: &str,
        arguments: &[SqlValue],
        result: &SqlType,
        context: &mut dyn SystemContext,
    ) -> SqlResult<SqlValue> {
        // Temporary tables have no triggers, so `TG_RELID` need not pay for listing them.
        if name != RELATION_OID_FUNCTION
            && let Some(catalog) = self.find_session_catalog(context)?
        {
            return catalog.call(name, arguments, result, context);
        }
        super::functions::call_function(self, name, arguments, result, context)
    }
}
