//! Fills in two fields of catalog records:
//!
//! - `declaration`: the definitions in structured form, so that loading them parses no DDL.
//! - `identities`: the OIDs and comments of objects.

use std::collections::BTreeMap;

use aerodb_proto::{SqlDefinitions, SqlObjectIdentity, SqlTableSchema};
use aerodb_sql::plan::logical::TypeRules;
use aerodb_sql::{FullName, SqlCatalog, SqlResult};

use super::codec::{encode_identity, encode_shared, encode_table};
use crate::model::{DefinitionModel, ModelObjects, ObjectName};
use crate::rendering::render_comment_target;

/// Adds declarations and identities to catalog records, and assigns OIDs to new objects.
pub(crate) struct RecordEncoder<'m> {
    model: &'m DefinitionModel,
    catalog: &'m SqlCatalog,
    identities: ModelObjects,
    /// The objects that belong to no table, such as types and functions.
    shared: Vec<ObjectName>,
    /// The objects of each table whose record is completed.
    tables: BTreeMap<FullName, Vec<ObjectName>>,
}

impl<'m> RecordEncoder<'m> {
    /// Assigns OIDs to the new objects in `tables`, and to new objects outside any table.
    pub(crate) fn new<'k>(
        model: &'m DefinitionModel,
        catalog: &'m SqlCatalog,
        tables: impl Iterator<Item = &'k FullName>,
    ) -> Self {
        let shared = model.list_shared_objects(catalog);
        let mut objects = shared.clone();
        let mut groups = BTreeMap::new();
        // The order decides which of two objects gets an OID to which both hash.
        for key in tables {
            let group = model.list_table_objects(key);
            objects.extend_from_slice(&group);
            groups.insert(key.clone(), group);
        }
        let identities = model.identify_objects(objects, catalog);
        Self { model, catalog, identities, shared, tables: groups }
    }

    /// `key` must be one of the tables that [`Self::new`] was given.
    pub(crate) fn complete_table(
        &self,
        key: &FullName,
        record: &mut SqlTableSchema,
    ) -> SqlResult<()> {
        let table = self.model.tables().get(key);
        record.declaration = table.map(|table| Box::new(encode_table(self.model, key, table)));
        record.identities = self.encode_identities(&self.tables[key])?;
        Ok(())
    }

    pub(crate) fn complete_definitions(&self, record: &mut SqlDefinitions) -> SqlResult<()> {
        record.declaration = record.has_objects().then(|| Box::new(encode_shared(self.model)));
        if let Some(declaration) = &mut record.declaration {
            // `lenient_helpers` lists functions that are exempt from strict type checks. Keep only
            // those that would fail the checks.
            declaration.lenient_helpers.retain(|source| self.is_mistyped(source));
        }
        record.identities = self.encode_identities(&self.shared)?;
        Ok(())
    }

    /// Whether the function defined by `source` passes the lenient type rules but not the strict.
    fn is_mistyped(&self, source: &str) -> bool {
        self.catalog.functions().filter(|it| it.source() == source).any(|function| {
            let is_accepted = |rules| {
                let body = self.catalog.bind_logical_body(function, None, rules);
                body.is_some_and(|body| body.query.is_ok())
            };
            is_accepted(TypeRules::Lenient) && !is_accepted(TypeRules::Strict)
        })
    }

    fn encode_identities(&self, objects: &[ObjectName]) -> SqlResult<Vec<SqlObjectIdentity>> {
        let mut records = Vec::new();
        for object in objects {
            let Some(identity) = self.identities.get(object) else { continue };
            let parts = self.model.list_parts(object, Some(self.catalog));
            records.push(encode_identity(object, identity, &parts, |part| {
                render_comment_target(self.model, self.catalog, object, part)
            })?);
        }
        Ok(records)
    }
}
