//! The indexes that PostgreSQL has but the model does not list: that of a primary key, and the
//! copies of a table's indexes in its partitions.

use aerodb_sql::catalog::names::quote_key;
use aerodb_sql::{FullName, IndexKind};

use super::{
    AnnotationKind, DefinitionModel, IndexKey, ModelIndex, ModelTable, ObjectName, ObjectPart,
    PartKind, choose_name,
};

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

/// The name that PostgreSQL generates for the copy of `index` in a partition.
fn name_inherited(partition: &str, index: &ModelIndex, earlier: &[ModelIndex]) -> String {
    let is_taken = |name: &str| earlier.iter().any(|other| other.name == name);
    if index.is_primary {
        return choose_name(partition, "", "pkey", is_taken);
    }
    let (columns, label) = index.list_name_parts(&index.included);
    choose_name(partition, &columns, label, is_taken)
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

    pub(crate) fn list_partitions(&self) -> impl Iterator<Item = &FullName> {
        self.partitioning.iter().flat_map(|it| it.bounds.keys())
    }
}

impl DefinitionModel {
    /// Whether `partition` is a partition that has the index `name`.
    pub(crate) fn has_inherited_index(&self, partition: &FullName, name: &str) -> bool {
        self.list_inherited_indexes(partition).iter().any(|index| index.name == name)
    }

    /// Returns the renamed copy that `partition` has of each index of its table.
    pub(crate) fn list_inherited_indexes(&self, partition: &FullName) -> Vec<ModelIndex> {
        let Some((key, table)) = self.find_partitioned(partition) else { return Vec::new() };
        let object = ObjectName::Relation(key.clone());
        // The partition's own indexes are listed only to reserve their names.
        let mut indexes = self.list_inert_indexes(partition);
        let own_count = indexes.len();
        let partition_name = quote_key(partition);
        for mut index in table.list_declared_indexes() {
            let part = ObjectPart::new(PartKind::Index, &index.name);
            if index.is_constraint {
                let included =
                    self.objects.find_annotation(&object, &part, AnnotationKind::IncludedColumns);
                index.included = included.unwrap_or_default().to_vec();
            }
            let attached =
                self.objects.find_annotation(&object, &part, AnnotationKind::AttachedIndexes);
            let (pairs, _) = attached.unwrap_or_default().as_chunks::<2>();
            index.name = match pairs.iter().find(|[holder, _]| *holder == partition_name) {
                Some([_, name]) => name.clone(),
                None => name_inherited(&partition.name, &index, &indexes),
            };
            indexes.push(index);
        }
        indexes.split_off(own_count)
    }
}
