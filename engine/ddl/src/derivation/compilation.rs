//! Describes the model's tables as collections, from which the SQL interpreter's catalog is
//! compiled. The planner needs that catalog to check definitions before they are stored, so these
//! collections exist only in memory and have made-up IDs.

use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_engine::sql::SqlSchema;
use aerodb_proto::{
    Collection, SqlIndexDeclaration, SqlIndexKey, SqlTableDeclaration, SqlTableSchema,
};
use aerodb_sql::FullName;
use aerodb_sql::base::SharedMap;

use super::codec::encode_partitioning;
use super::differences::{TableDifferences, has_same_code};
use super::names::hash_bytes;
use super::records::{describe_definitions, describe_native, extend_table, list_sequences};
use crate::model::{CopyOnWrite, DefinitionModel, ModelTable};

/// The number of possible IDs for these collections. Views and built-in tables have higher IDs.
const ID_RANGE: u32 = 1 << 24;

/// A model with its compiled form.
pub(crate) struct ModelCompilation {
    pub(crate) model: DefinitionModel,
    pub(crate) compiled: CopyOnWrite<SqlSchema>,
    /// The collection that describes each table. Successive compilations share the `Arc` of a table
    /// as long as no change affects it.
    pub(crate) collections: SharedMap<FullName, Arc<Collection>>,
}

impl ModelCompilation {
    /// Compiles `model`, reusing what has not changed since the compilation `earlier`. `previous`
    /// is a more recent catalog, if there is one, whose parsed statements are reused.
    pub(crate) fn new(
        model: DefinitionModel,
        earlier: Option<&Self>,
        previous: Option<&SqlSchema>,
    ) -> Self {
        let differences = earlier.and_then(|it| TableDifferences::find(&it.model, &model));
        let base = earlier.zip(differences.as_ref());
        let collections = describe_collections(&model, base);
        // Reuse the earlier list of sequences if the change is local (see `is_local_change`).
        let sequences = match base {
            Some((earlier, differences)) if differences.is_local => {
                earlier.compiled.sequences().to_vec()
            }
            _ => list_sequences(&model),
        };
        // If only tables have changed, replace them in the earlier catalog. Otherwise compile all.
        let compiled = if let Some((earlier, _)) = base
            && earlier.compiled.sequences() == sequences
            && has_same_code(&earlier.model, &model)
            && let Some(replaced) = earlier.replace_tables(&collections)
        {
            replaced
        } else {
            CopyOnWrite::from(SqlSchema::compile(
                &list_inputs(&model, &collections),
                &describe_definitions(&model, sequences),
                previous.or(earlier.map(|earlier| &*earlier.compiled)),
            ))
        };
        Self { model, compiled, collections }
    }

    /// Returns a copy of the compiled catalog in which the changed tables are replaced by those of
    /// `wanted`. Returns `None` if that is not enough, and a full compilation is needed.
    fn replace_tables(
        &self,
        wanted: &SharedMap<FullName, Arc<Collection>>,
    ) -> Option<CopyOnWrite<SqlSchema>> {
        let keys = self
            .collections
            .list_differences(wanted, |old, new| Arc::ptr_eq(old, new) || old == new);
        if keys.is_empty() {
            return Some(self.compiled.clone());
        }
        let changed: Option<Vec<_>> =
            keys.into_iter().map(|key| wanted.get(key).cloned()).collect();
        self.compiled.replace_tables(&changed?).map(CopyOnWrite::from)
    }

    /// Whether the table `key` has the same description in both compilations, because no change
    /// between them has affected it directly.
    pub(crate) fn shares_collection(&self, other: &Self, key: &FullName) -> bool {
        let both = self.collections.get(key).zip(other.collections.get(key));
        both.is_some_and(|(own, other)| Arc::ptr_eq(own, other))
    }
}

/// Describes all tables of `model`. With a `base`, only the tables that differ from that earlier
/// compilation are described again.
fn describe_collections(
    model: &DefinitionModel,
    base: Option<(&ModelCompilation, &TableDifferences<'_>)>,
) -> SharedMap<FullName, Arc<Collection>> {
    let Some((earlier, differences)) = base else {
        let tables = model.tables.iter();
        return tables
            .map(|(key, it)| (key.clone(), describe_collection(model, key, it, None)))
            .collect();
    };
    let mut collections = earlier.collections.clone();
    for &key in &differences.stale {
        let known = if differences.is_local { earlier.collections.get(key) } else { None };
        let known = known.and_then(|collection| collection.sql_table.as_deref());
        if let Some(table) = model.tables.get(key) {
            collections.insert(key.clone(), describe_collection(model, key, table, known));
        } else {
            collections.remove(key);
        }
    }
    collections
}

/// The collections to compile: those of `tables`, followed by those that SQL did not create.
fn list_inputs(
    model: &DefinitionModel,
    tables: &SharedMap<FullName, Arc<Collection>>,
) -> Vec<Arc<Collection>> {
    let mut collections: Vec<_> = tables.values().cloned().collect();
    for (name, has_integer_ids) in &model.native_collections {
        collections.push(Arc::new(Collection {
            id: choose_id(name),
            name: name.clone(),
            integer_ids: *has_integer_ids,
            sql_table: describe_native(model, name).map(Box::new),
            ..Collection::default()
        }));
    }
    resolve_id_collisions(&mut collections);
    collections
}

/// Describes one table. `known` is its earlier record, if parts of that can be reused.
fn describe_collection(
    model: &DefinitionModel,
    key: &FullName,
    table: &ModelTable,
    known: Option<&SqlTableSchema>,
) -> Arc<Collection> {
    let name = table.name_collection(key);
    let mut record = extend_table(model, key, table, known);
    record.declaration = describe_declared_parts(table).map(Box::new);
    Arc::new(Collection {
        id: choose_id(&name),
        name,
        integer_ids: model.find_integer_id(table).is_some(),
        // A single-column primary key is the document ID. An empty name stands for `id`.
        id_name: match &table.primary_key[..] {
            [name] if name != "id" => name.clone(),
            _ => String::new(),
        },
        sql_table: Some(Box::new(record)),
        ..Collection::default()
    })
}

/// What binding needs, and only a declaration records: the partitions, which statements can name,
/// and the columns of a primary key that is stored as an index, which `GROUP BY` relies on.
fn describe_declared_parts(table: &ModelTable) -> Option<SqlTableDeclaration> {
    let partitioning = table.partitioning.as_ref().map(encode_partitioning);
    let mut indexes = Vec::new();
    if let Some(index) = table.indexes.iter().find(|index| index.is_primary) {
        let keys = index
            .list_columns()
            .map(|column| SqlIndexKey { source: column.to_owned(), ..SqlIndexKey::default() });
        indexes.push(SqlIndexDeclaration {
            name: index.name.clone(),
            keys: keys.collect(),
            is_primary: true,
            ..SqlIndexDeclaration::default()
        });
    }
    if partitioning.is_none() && indexes.is_empty() {
        return None;
    }
    Some(SqlTableDeclaration { partitioning, indexes, ..SqlTableDeclaration::default() })
}

/// Derives a collection's ID from a hash of its name. Numbering by position would shift IDs
/// whenever a table is added, and a table whose ID changes must be compiled again.
fn choose_id(collection: &str) -> u32 {
    1 + hash_bytes(collection.bytes()) % ID_RANGE
}

/// Resolves hash collisions by taking the next free ID.
fn resolve_id_collisions(collections: &mut [Arc<Collection>]) {
    let mut taken = BTreeSet::new();
    for collection in collections {
        while !taken.insert(collection.id) {
            Arc::make_mut(collection).id += 1;
        }
    }
}
