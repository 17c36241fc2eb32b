//! The parts of each table's definition that the catalog stores only as SQL.

use std::collections::BTreeMap;

use aerodb_sql::SqlResult;

use super::super::StoredCatalog;
use super::super::model::{DefinitionModel, ModelTable, ObjectKey, name_collection};
use super::super::render::{quote_key, render_index};
use super::load_model;
use crate::definitions::names::free_name;
use crate::{ForeignKey, PolicyStatement};

/// The security, indexes and foreign keys of a table.
#[derive(Debug, Default)]
pub struct TableOutline {
    /// Whether it holds the rows of a materialized view.
    pub is_materialized_view: bool,
    /// Whether row-level security is enabled.
    pub has_row_security: bool,
    /// Its policies.
    pub policies: Vec<PolicyStatement>,
    /// Its indexes, without the primary key.
    pub indexes: Vec<IndexOutline>,
    /// All its foreign keys, each with the referenced columns.
    pub foreign_keys: Vec<ForeignKey>,
}

/// An index.
#[derive(Debug)]
pub struct IndexOutline {
    /// The name.
    pub name: String,
    /// The name of the collection's index, if one is built.
    pub native_name: String,
    /// Whether it belongs to a `UNIQUE` or `EXCLUDE` constraint.
    pub is_constraint: bool,
    /// The `CREATE INDEX` statement.
    pub source: String,
}

/// The outline of each table, by its collection.
pub fn outline_tables(stored: &StoredCatalog) -> SqlResult<BTreeMap<String, TableOutline>> {
    let model = load_model(stored)?;
    let tables = model.tables.iter();
    Ok(tables.map(|(key, it)| (name_collection(key), outline_table(&model, key, it))).collect())
}

fn outline_table(model: &DefinitionModel, key: &ObjectKey, table: &ModelTable) -> TableOutline {
    let indexes = table.indexes.iter().map(|index| IndexOutline {
        name: index.name.clone(),
        native_name: free_name(&index.name, |_| false),
        is_constraint: index.is_constraint,
        source: render_index(index, &quote_key(key)),
    });
    let mut foreign_keys = table.foreign_keys.clone();
    for foreign_key in foreign_keys.iter_mut().filter(|it| it.referred.is_empty()) {
        let target = model.tables.get(&foreign_key.table);
        foreign_key.referred =
            target.map_or_else(|| vec!["id".to_owned()], |it| it.primary_key.clone());
    }
    TableOutline {
        is_materialized_view: model.views.contains_key(key),
        has_row_security: table.has_row_security,
        policies: table.policies.clone(),
        indexes: indexes.collect(),
        foreign_keys,
    }
}
