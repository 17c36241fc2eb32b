//! Compiles a SQL schema in two layers, so that a change costs in proportion to what depends on it.
//!
//! The lower layer has the *independent* tables, which need no other definition. It is updated
//! table by table. The upper layer adds the shared definitions and the tables that use them. It is
//! compiled again, unless only tables have changed on which no view, function or type depends.

use std::sync::{Arc, OnceLock};

use aerodb_proto::{Collection, SqlDefinitions};
use aerodb_sql::{SqlTable, SqlType};

use super::{SqlSchema, find_own_access, list_service_keys};
use crate::catalog::{CollectionsById, is_system};

/// What differs from a compiled schema. A changed collection is both removed and added.
#[derive(Debug, Default)]
pub struct SchemaChange<'d> {
    /// The IDs of the collections to remove. The schema need not have them.
    pub removed: Vec<u32>,
    /// The collections to add afterwards.
    pub added: Vec<Arc<Collection>>,
    /// The shared definitions, if they differ.
    pub definitions: Option<&'d SqlDefinitions>,
}

/// The lower layer of a schema, and the inputs of the upper one.
#[derive(Clone, Debug, Default)]
pub(super) struct SchemaLayers {
    /// A schema with only the independent tables.
    independent: SqlSchema,
    /// All other collections, including those of services.
    pub(super) dependent: CollectionsById,
    definitions: Arc<SqlDefinitions>,
}

/// Whether compiling `collection` may involve a type, a trigger or a service's table.
fn may_depend_on_definitions(collection: &Collection) -> bool {
    let Some(table) = &collection.sql_table else {
        // A schemaless table comes last, so that it cannot replace an extension's type in a column.
        return is_system(&collection.name)
            || SqlType::from_replaceable_name(&collection.name).is_some();
    };
    is_system(&collection.name)
        || !table.triggers.is_empty()
        || list_service_keys(collection).next().is_some()
        // Any other name of a user-defined type does not resolve in the lower layer.
        || table.columns.iter().any(|column| column.sql_type.contains('.'))
}

impl SchemaLayers {
    fn new(definitions: &SqlDefinitions) -> Self {
        let mut layers = Self { definitions: Arc::new(definitions.clone()), ..Self::default() };
        layers.independent.add_table_settings(definitions);
        layers
    }

    fn insert(&mut self, collection: &Arc<Collection>, previous: Option<&SqlSchema>) {
        if may_depend_on_definitions(collection)
            || self.independent.try_add_collection(collection, previous).is_err()
        {
            self.dependent.insert(collection.id, collection.clone());
        }
    }

    fn remove(&mut self, id: u32) {
        if self.dependent.remove(&id).is_none() {
            self.independent.remove_collection(id);
        }
    }

    fn list_collections(&self) -> Vec<Arc<Collection>> {
        self.independent.table_inputs.values().chain(self.dependent.values()).cloned().collect()
    }

    /// Compiles the upper layer.
    fn complete(self, previous: Option<&SqlSchema>) -> SqlSchema {
        let layers = Arc::new(self);
        let definitions = &layers.definitions;
        let mut collections: Vec<_> = layers.dependent.values().cloned().collect();
        let mut schema = layers.independent.clone();
        schema.add_types_and_tables(&mut collections, definitions, previous);
        // If names collide, the order in which objects are added decides which one is valid. That
        // must not depend on the layers.
        if !schema.problems.is_empty() {
            collections = layers.list_collections();
            schema = SqlSchema::default();
            schema.add_types_and_tables(&mut collections, definitions, previous);
        }
        schema.layers = Some(layers.clone());
        schema.add_code(&collections, definitions, previous);
        schema
    }
}

impl SqlSchema {
    /// Compiles `definitions` and the tables of `collections`. Statements and tables that
    /// `previous` has too are not parsed again.
    pub fn compile(
        collections: &[Arc<Collection>],
        definitions: &SqlDefinitions,
        previous: Option<&Self>,
    ) -> Self {
        let mut layers = SchemaLayers::new(definitions);
        for collection in collections {
            layers.insert(collection, previous);
        }
        layers.complete(previous)
    }

    /// Returns what [`Self::compile`] would after `change`. Statements that [`Self::define`] or
    /// [`Self::add_view`] have added must be part of `change`. `recent` is a later version of this
    /// schema, if there is one, whose parsed statements are reused.
    pub fn update(&self, change: &SchemaChange<'_>, recent: Option<&Self>) -> Self {
        let previous = recent.or(Some(self));
        let mut layers = self.layers.as_deref().cloned().unwrap_or_default();
        for id in &change.removed {
            layers.remove(*id);
        }
        for collection in &change.added {
            layers.insert(collection, previous);
        }
        let Some(definitions) = change.definitions else {
            return match self.replace_tables(change, &layers) {
                Some(schema) => Self { layers: Some(Arc::new(layers)), ..schema },
                None => layers.complete(previous),
            };
        };
        // All tables depend on these.
        if definitions.extensions != layers.definitions.extensions
            || definitions.api_settings != layers.definitions.api_settings
        {
            return Self::compile(&layers.list_collections(), definitions, previous);
        }
        layers.definitions = Arc::new(definitions.clone());
        layers.complete(previous)
    }

    /// Makes `change` in a copy of this schema. Returns `None` if more than its tables and their
    /// triggers may have to be compiled again. `layers` already have the change.
    fn replace_tables(&self, change: &SchemaChange<'_>, layers: &SchemaLayers) -> Option<Self> {
        if !self.problems.is_empty() || self.late_composite_count > 0 {
            return None;
        }
        let mut schema = self.clone();
        schema.reads_request = OnceLock::new();
        schema.has_notifying_policy = OnceLock::new();
        schema.notifying_collections = OnceLock::new();
        for id in &change.removed {
            // A former ID counter has its privileges in the shared record, and must keep them.
            let access = self.table_inputs.get(id).and_then(|it| find_own_access(it));
            let mut usage = access.iter().flat_map(|it| &it.sequence_usage);
            if usage.any(|it| self.sequences.contains_key(&it.sequence)) {
                return None;
            }
            schema.remove_collection(*id);
        }
        for collection in change.added.iter().filter(|it| !is_system(&it.name)) {
            let is_independent = !layers.dependent.contains_key(&collection.id);
            let known = if is_independent { &layers.independent } else { self };
            schema.try_add_collection(collection, Some(known)).ok()?;
        }
        for collection in change.added.iter().filter(|it| !is_system(&it.name)) {
            schema.add_triggers(collection, Some(self));
        }
        let mut ids = change.removed.iter().copied().chain(change.added.iter().map(|it| it.id));
        let is_isolated = ids.all(|id| self.is_isolated_change(&schema, layers, id));
        (is_isolated && schema.problems.is_empty()).then_some(schema)
    }

    /// Whether the collection `id` can differ in `new`, whose layers are `layers`, without
    /// affecting any other compiled object, such as a view or a function signature.
    fn is_isolated_change(&self, new: &Self, layers: &SchemaLayers, id: u32) -> bool {
        let earlier = self.layers.as_ref().and_then(|it| it.dependent.get(&id));
        let later = layers.dependent.get(&id);
        // The view of a service's collection lists the tables that reference it.
        if earlier.into_iter().chain(later).any(|it| is_system(&it.name))
            || list_service_links(earlier) != list_service_links(later)
        {
            return false;
        }
        let old_table = self.table(id).map(|mapped| &mapped.table);
        let new_table = new.table(id).map(|mapped| &mapped.table);
        if old_table.zip(new_table).is_some_and(|(old, new)| Arc::ptr_eq(old, new)) {
            return true;
        }
        // Whether a row type resolves depends on the order in which objects are added.
        let columns = new_table.into_iter().flat_map(|table| &table.definition.columns);
        let mut types = columns.map(|column| &column.column_type);
        !types.any(|it| matches!(it.element().unwrap_or(it), SqlType::Row(_)))
            && old_table.into_iter().chain(new_table).all(|table| !self.is_used_by_code(table))
    }

    fn is_used_by_code(&self, table: &SqlTable) -> bool {
        let is_read_by_view = self.stored.views.iter().any(|stored| {
            let view = self.catalog.view(&stored.schema, &stored.name);
            view.is_none_or(|view| self.catalog.may_view_read(view, &stored.query, table))
        });
        let composites = self.stored.composite_types.iter().map(|it| (&it.schema, &it.name));
        let mut types =
            composites.chain(self.stored.domains.iter().map(|it| (&it.schema, &it.name)));
        is_read_by_view
            || self.catalog.may_signature_use(table)
            || types.any(|(schema, name)| self.catalog.may_type_use(schema, name, table))
    }
}

/// The name of `collection`, paired with each service's collection that it references.
fn list_service_links(collection: Option<&Arc<Collection>>) -> Vec<(&str, &str)> {
    let Some(collection) = collection else { return Vec::new() };
    list_service_keys(collection).map(|target| (collection.name.as_str(), target)).collect()
}
