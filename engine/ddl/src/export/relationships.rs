//! The foreign keys of SQL tables, as generated types list them.

use std::collections::BTreeSet;

use aerodb_sql::SqlResult;

use super::load_model;
use crate::model::ModelTable;
use crate::planning::StoredCatalog;

/// A foreign key between two tables of the app.
#[derive(Clone, Debug)]
pub struct TableRelationship {
    /// The name of the constraint.
    pub name: String,
    /// The collection of the referencing table.
    pub collection: String,
    /// Its columns.
    pub columns: Vec<String>,
    /// The collection of the referenced table.
    pub referenced_collection: String,
    /// Its columns, in the order of `columns`.
    pub referenced_columns: Vec<String>,
    /// Whether `columns` are the primary key, or those of a unique constraint.
    pub is_one_to_one: bool,
}

/// The foreign keys of all tables, except those to `auth.users`.
pub fn list_relationships(stored: &StoredCatalog) -> SqlResult<Vec<TableRelationship>> {
    let (model, mut relationships) = (load_model(stored)?, Vec::new());
    for (key, table) in model.tables() {
        for foreign_key in table.list_whole_keys() {
            let referenced_columns = match model.tables().get(&foreign_key.table) {
                None if !model.is_native(&foreign_key.table) => continue,
                _ if !foreign_key.referred.is_empty() => foreign_key.referred.clone(),
                Some(target) => target.primary_key.clone(),
                None => vec!["id".to_owned()],
            };
            relationships.push(TableRelationship {
                name: foreign_key.name.clone(),
                collection: model.name_collection(key),
                columns: foreign_key.columns.clone(),
                referenced_collection: model.name_collection(&foreign_key.table),
                referenced_columns,
                is_one_to_one: is_unique(table, &foreign_key.columns),
            });
        }
    }
    Ok(relationships)
}

fn is_unique(table: &ModelTable, columns: &[String]) -> bool {
    let wanted: BTreeSet<&str> = columns.iter().map(String::as_str).collect();
    let mut constraints = table.indexes.iter().filter(|it| it.is_constraint && it.is_unique);
    wanted == table.primary_key.iter().map(String::as_str).collect()
        || constraints.any(|index| wanted == index.list_columns().collect())
}
