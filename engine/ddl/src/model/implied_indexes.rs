//! The index of a primary key, which PostgreSQL has but the model does not list.

use aerodb_sql::IndexKind;

use super::{IndexKey, ModelIndex, ModelTable};

/// Builds the definition of a B-tree index on `columns`.
pub(crate) fn describe_index(name: &str, columns: &[String], kind: IndexKind) -> ModelIndex {
    let keys = columns.iter().map(|it| IndexKey { source: it.clone(), ..IndexKey::default() });
    ModelIndex {
        name: name.to_owned(),
        keys: keys.collect(),
        is_unique: kind != IndexKind::Plain,
        is_constraint: kind == IndexKind::Primary,
        is_primary: kind == IndexKind::Primary,
        method: "btree".to_owned(),
        ..ModelIndex::default()
    }
}

impl ModelTable {
    /// Returns the index of the primary key, followed by the other indexes.
    pub(crate) fn list_declared_indexes(&self) -> Vec<ModelIndex> {
        let mut indexes = self.indexes.clone();
        if !self.primary_key.is_empty() {
            indexes.insert(
                0,
                describe_index(&self.primary_key_name, &self.primary_key, IndexKind::Primary),
            );
        }
        indexes
    }
}
