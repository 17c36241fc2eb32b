//! Gives other crates a structured description of the stored SQL tables and storage policies, so
//! that they can list columns, constraints and indexes without parsing DDL.

use std::collections::BTreeMap;

use aerodb_proto::{SqlIndexDeclaration, SqlPolicyDeclaration, SqlTableDeclaration};
use aerodb_sql::{FullName, SqlResult};

use super::load_model;
use crate::derivation::codec::{decode_index, encode_policy, encode_table};
use crate::model::names::free_name;
use crate::planning::StoredCatalog;
use crate::rendering::{quote_key, render_index};

/// A SQL table and its structured definition.
#[derive(Debug)]
pub struct DeclaredTable {
    /// Its schema and name.
    pub key: FullName,
    /// Its columns, constraints, indexes, policies and grants.
    pub declaration: SqlTableDeclaration,
    /// Whether it holds the rows of a materialized view.
    pub is_materialized_view: bool,
    /// Whether the realtime publication includes it, by name or as part of a schema.
    pub is_published: bool,
}

/// The policies of `storage.objects`.
pub fn list_storage_policies(stored: &StoredCatalog) -> SqlResult<Vec<SqlPolicyDeclaration>> {
    Ok(load_model(stored)?.file_policies.iter().map(encode_policy).collect())
}

impl DeclaredTable {
    /// Returns all SQL tables, keyed by the name of the collection that stores their rows.
    pub fn list(stored: &StoredCatalog) -> SqlResult<BTreeMap<String, Self>> {
        let model = load_model(stored)?;
        let tables = model.tables().iter().map(|(key, table)| Self {
            key: key.clone(),
            declaration: encode_table(&model, key, table),
            is_materialized_view: model.views().contains_key(key),
            is_published: model.is_published(key),
        });
        Ok(tables.map(|table| (model.name_collection(&table.key), table)).collect())
    }

    /// The `CREATE INDEX` statement of one of its indexes.
    pub fn render_index(&self, index: &SqlIndexDeclaration) -> String {
        // The record was encoded from a loaded model, so it can be decoded.
        decode_index(index).map(|it| render_index(&it, &quote_key(&self.key))).unwrap_or_default()
    }

    /// Returns the name under which the table's collection stores `index`. It does not check that
    /// the collection has such an index.
    pub fn name_native_index(index: &SqlIndexDeclaration) -> String {
        free_name(&index.name, |_| false)
    }
}
