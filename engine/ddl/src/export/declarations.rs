//! The declarations of tables, for listings.

use std::collections::BTreeMap;

use aerodb_proto::{SqlIndexDeclaration, SqlPolicyDeclaration, SqlTableDeclaration};
use aerodb_sql::SqlResult;

use super::load_model;
use crate::derivation::codec::{decode_index, encode_policy, encode_table};
use crate::model::names::free_name;
use crate::planning::StoredCatalog;
use crate::rendering::{quote_key, render_index};
use crate::syntax::names::ObjectKey;

/// A table with its typed record.
#[derive(Debug)]
pub struct DeclaredTable {
    /// Its schema and name.
    pub key: ObjectKey,
    /// Its record, which is imported if the catalog has none yet.
    pub declaration: SqlTableDeclaration,
    /// Whether it holds the rows of a materialized view.
    pub is_materialized_view: bool,
    /// Whether the publication of realtime includes it, also as part of a schema.
    pub is_published: bool,
}

/// The policies of `storage.objects`.
pub fn list_storage_policies(stored: &StoredCatalog) -> SqlResult<Vec<SqlPolicyDeclaration>> {
    Ok(load_model(stored)?.file_policies.iter().map(encode_policy).collect())
}

impl DeclaredTable {
    /// All tables, by collection.
    pub fn list(stored: &StoredCatalog) -> SqlResult<BTreeMap<String, Self>> {
        let model = load_model(stored)?;
        let tables = model.tables.iter().map(|(key, table)| Self {
            key: key.clone(),
            declaration: encode_table(&model, key, table),
            is_materialized_view: model.views.contains_key(key),
            is_published: model.is_published(key),
        });
        Ok(tables.map(|table| (model.name_collection(&table.key), table)).collect())
    }

    /// The `CREATE INDEX` statement of one of its indexes.
    pub fn render_index(&self, index: &SqlIndexDeclaration) -> String {
        render_index(&decode_index(index), &quote_key(&self.key))
    }

    /// The name of the collection's index, if one is built.
    pub fn name_native_index(index: &SqlIndexDeclaration) -> String {
        free_name(&index.name, |_| false)
    }
}
