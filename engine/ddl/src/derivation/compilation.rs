//! Describes the model's tables as collections, from which the SQL interpreter's catalog is
//! compiled. The planner needs that catalog to check definitions before they are stored, so these
//! collections exist only in memory and have made-up IDs.

use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_engine::sql::{SchemaChange, SqlSchema};
use aerodb_proto::{
    Collection, SqlIndexDeclaration, SqlIndexKey, SqlTableDeclaration, SqlTableSchema,
};
use aerodb_sql::FullName;
use aerodb_sql::base::SharedMap;

use super::differences::{TableDifferences, has_same_code};
use super::names::hash_bytes;
use super::records::{describe_definitions, describe_native, extend_table, list_sequences};
use crate::model::{CopyOnWrite, DefinitionModel, ModelTable};

/// The number of possible IDs for these collections. Views and built-in tables have higher IDs.
const ID_RANGE: u32 = 1 << 24;

type TableCollections = SharedMap<FullName, Arc<Collection>>;

/// A model with its compiled form.
pub(crate) struct ModelCompilation {
    pub(crate) model: DefinitionModel,
    pub(crate) compiled: CopyOnWrite<SqlSchema>,
    /// The collection that describes each table. Successive compilations share the `Arc` of a table
    /// as long as no change affects it.
    pub(crate) collections: TableCollections,
}

impl ModelCompilation {
    /// Compiles `model`, reusing what has not changed since the compilation `earlier`. `previous`
    /// is a more recent catalog, if there is one, whose parsed statements are reused.
    pub(crate) fn new(
        model: DefinitionModel,
        earlier: Option<&Self>,
        previous: Option<&SqlSchema>,
    ) -> Self {
        model.update_index();
        let differences = earlier.and_then(|it| TableDifferences::find(&it.model, &model));
        let (compiled, collections) = match earlier.zip(differences) {
            Some((earlier, differences)) => earlier.update(&model, &differences, previous),
            None => compile_all(&model, previous.or(earlier.map(|earlier| &*earlier.compiled))),
        };
        Self { model, compiled, collections }
    }

    /// Compiles `model` by replacing the parts of this compilation that `differences` affect.
    fn update(
        &self,
        model: &DefinitionModel,
        differences: &TableDifferences<'_>,
        previous: Option<&SqlSchema>,
    ) -> (CopyOnWrite<SqlSchema>, TableCollections) {
        let mut collections = self.collections.clone();
        let mut change = SchemaChange::default();
        let mut ids = CollectionIds { taken: Some(&self.compiled), chosen: BTreeSet::new() };
        for &key in &differences.stale {
            let old = self.collections.get(key);
            let known = if differences.is_local {
                old.and_then(|it| it.sql_table.as_deref())
            } else {
                None
            };
            let new = model.tables().get(key).map(|table| {
                let id = old.map_or_else(|| ids.choose(&table.name_collection(key)), |it| it.id);
                describe_collection(model, (key, table), id, known)
            });
            if old != new.as_ref() {
                change.removed.extend(old.map(|collection| collection.id));
                change.added.extend(new.clone());
            }
            collections.set(key.clone(), new);
        }
        for name in
            differences.triggered.iter().filter(|it| model.native_collections.contains_key(**it))
        {
            let Some(id) = self.compiled.find_table(name).map(|table| table.id()) else { continue };
            change.removed.push(id);
            change.added.push(describe_native_collection(model, name, id));
        }
        let mut sequences = self.compiled.sequences().to_vec();
        if !differences.sequences.is_empty() {
            sequences
                .retain(|it| !differences.sequences.contains(&FullName::new(&it.schema, &it.name)));
            sequences.extend(list_sequences(model, differences.sequences.iter().copied()));
            sequences.sort_by(|a, b| (&a.schema, &a.name).cmp(&(&b.schema, &b.name)));
        }
        let is_same = self.compiled.sequences() == sequences && has_same_code(&self.model, model);
        if is_same && change.removed.is_empty() && change.added.is_empty() {
            return (self.compiled.clone(), collections);
        }
        let definitions = (!is_same).then(|| describe_definitions(model, sequences));
        change.definitions = definitions.as_ref();
        (self.compiled.update(&change, previous).into(), collections)
    }

    /// Whether the table `key` has the same description in both compilations, because no change
    /// between them has affected it directly.
    pub(crate) fn shares_collection(&self, other: &Self, key: &FullName) -> bool {
        let both = self.collections.get(key).zip(other.collections.get(key));
        both.is_some_and(|(own, other)| Arc::ptr_eq(own, other))
    }
}

fn compile_all(
    model: &DefinitionModel,
    previous: Option<&SqlSchema>,
) -> (CopyOnWrite<SqlSchema>, TableCollections) {
    let mut ids = CollectionIds { taken: None, chosen: BTreeSet::new() };
    let mut collections = TableCollections::default();
    for (key, table) in model.tables() {
        let id = ids.choose(&table.name_collection(key));
        collections.insert(key.clone(), describe_collection(model, (key, table), id, None));
    }
    let mut inputs: Vec<_> = collections.values().cloned().collect();
    for name in model.native_collections.keys() {
        inputs.push(describe_native_collection(model, name, ids.choose(name)));
    }
    let definitions = describe_definitions(model, list_sequences(model, model.sequences().keys()));
    (SqlSchema::compile(&inputs, &definitions, previous).into(), collections)
}

/// Describes a collection that SQL did not create.
fn describe_native_collection(model: &DefinitionModel, name: &str, id: u32) -> Arc<Collection> {
    Arc::new(Collection {
        id,
        name: name.to_owned(),
        integer_ids: model.native_collections[name],
        sql_table: describe_native(model, name).map(Box::new),
        ..Collection::default()
    })
}

/// Describes one table. `known` is its earlier record, if parts of that can be reused.
fn describe_collection(
    model: &DefinitionModel,
    (key, table): (&FullName, &ModelTable),
    id: u32,
    known: Option<&SqlTableSchema>,
) -> Arc<Collection> {
    let name = table.name_collection(key);
    let mut record = extend_table(model, key, table, known);
    record.declaration = describe_declared_parts(table).map(Box::new);
    // The planner runs the code of login roles, but no request of a client.
    record.access = Some(Box::new(model.describe_login_entries(key)));
    Arc::new(Collection {
        id,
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

/// What binding needs, and only a declaration records: the columns of a primary key that is stored
/// as an index, which `GROUP BY` relies on.
fn describe_declared_parts(table: &ModelTable) -> Option<SqlTableDeclaration> {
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
    if indexes.is_empty() {
        return None;
    }
    Some(SqlTableDeclaration { indexes, ..SqlTableDeclaration::default() })
}

/// Derives a collection's ID from a hash of its name. Numbering by position would shift IDs
/// whenever a table is added, and a table whose ID changes must be compiled again.
struct CollectionIds<'s> {
    /// A catalog whose IDs are in use.
    taken: Option<&'s SqlSchema>,
    chosen: BTreeSet<u32>,
}

impl CollectionIds<'_> {
    /// Resolves hash collisions by taking the next free ID.
    fn choose(&mut self, collection: &str) -> u32 {
        let mut id = 1 + hash_bytes(collection.bytes()) % ID_RANGE;
        while self.taken.is_some_and(|taken| taken.table(id).is_some()) || !self.chosen.insert(id) {
            id += 1;
        }
        id
    }
}
