//! Derives catalog changes from the current and the wanted definition of a collection.

use std::collections::BTreeSet;

use aerodb_engine::{levels, prepare};
use aerodb_proto as proto;
use proto::IndexState;
use proto::catalog_change::Change;
use serde_json::Value;

use super::refuse_both_owners;
use crate::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// The parts of a collection that users configure, without internal state.
pub struct CollectionDefinition {
    /// The settings, in the form of the command that would create the collection.
    pub settings: proto::CreateCollection,
    /// The indexes, except those that implement references.
    pub indexes: Vec<proto::Index>,
    /// The names of indexes whose build has failed on existing documents. They are not part of the
    /// definition, but their names are still in use.
    pub failed_indexes: Vec<String>,
}

impl CollectionDefinition {
    /// Returns the definition of an existing collection. It includes a schema that is still being
    /// validated and indexes that are still being built. It omits those that have failed, so that
    /// pushing the same definition tries them again.
    pub fn of(collection: &proto::Collection) -> Self {
        let next = collection.next_schema.as_ref().filter(|next| !next.failed);
        let reference = |index: &proto::Index| {
            let reference = index.reference.as_ref()?;
            Some(proto::NewReference {
                field: index.fields.first()?.path.clone(),
                collection: reference.collection.clone(),
                on_delete: reference.on_delete,
            })
        };
        // Skip replacement indexes. While an index is rebuilt, the original still represents it.
        let lasting = collection.indexes.iter().filter(|index| index.replaces == 0);
        let (failed, whole): (Vec<&proto::Index>, Vec<&proto::Index>) =
            lasting.partition(|index| index.state() == IndexState::Failed);
        let is_own = |index: &&&proto::Index| index.reference.is_none();
        Self {
            settings: proto::CreateCollection {
                name: collection.name.clone(),
                history_retention_seconds: collection.history_retention_seconds,
                history_revisions_max: collection.history_revisions_max,
                history_bytes_max: collection.history_bytes_max,
                schema: next
                    .or(collection.schema.as_ref())
                    .map(|schema| proto::Schema::clone(schema)),
                references: whole.iter().copied().filter_map(reference).collect(),
                full_scans_forbidden: collection.full_scans_forbidden,
                audit: collection.audit,
                integer_ids: collection.integer_ids,
                defaults: collection
                    .defaults
                    .as_ref()
                    .map(|defaults| defaults.json.clone())
                    .unwrap_or_default(),
                id_name: collection.id_name.clone(),
                quota_bytes: collection.quota_bytes,
                client_history: (!collection.is_sql_table()).then_some(collection.client_history),
            },
            indexes: whole.iter().filter(is_own).copied().cloned().collect(),
            failed_indexes: failed.iter().filter(is_own).map(|index| index.name.clone()).collect(),
        }
    }

    /// A new collection with the default settings.
    pub fn new(name: &str, state: &ApiState) -> Result<Self, Problem> {
        prepare::check_collection_name(name)?;
        let settings = proto::CreateCollection {
            name: name.to_owned(),
            history_retention_seconds: state.limits().history_seconds_default,
            ..Default::default()
        };
        Ok(Self { settings, indexes: Vec::new(), failed_indexes: Vec::new() })
    }

    /// Removes the indexes and references that the SQL table `table` defines. The remaining indexes
    /// lose their build state, so that they can be created in a new collection.
    pub fn without_table(mut self, table: &proto::NativeTable) -> Self {
        self.settings
            .references
            .retain(|own| table.references.iter().all(|it| it.field != own.field));
        self.indexes.retain(|own| table.indexes.iter().all(|it| it.name != own.name));
        self.indexes = self.indexes.into_iter().map(remove_state).collect();
        self
    }

    /// Validates and adds what a SQL table defines, apart from its policies.
    pub fn with_table(
        mut self,
        table: &proto::NativeTable,
        state: &ApiState,
    ) -> Result<Self, Problem> {
        let limits = state.limits();
        let settings = &mut self.settings;
        settings.integer_ids = table.integer_ids;
        settings.id_name.clone_from(&table.id_name);
        settings.defaults.clear();
        settings.schema = if table.schema.is_empty() {
            None
        } else {
            Some(proto::Schema {
                json: prepare::schema(&table.schema, limits)?,
                ..Default::default()
            })
        };
        let is_taken =
            |new: &&proto::NewReference| settings.references.iter().any(|it| it.field == new.field);
        if let Some(taken) = table.references.iter().find(is_taken) {
            return Err(refuse_both_owners("/references", &taken.field));
        }
        settings.references.extend_from_slice(&table.references);
        prepare::check_references(&settings.references, limits)?;
        for index in &table.indexes {
            if self.indexes.iter().any(|own| own.name == index.name) {
                return Err(refuse_both_owners("/indexes", &index.name));
            }
            self.indexes.push(prepare::derived_index(index.clone(), limits)?);
        }
        Ok(self)
    }

    /// Refuses settings that a leader at the cluster's feature level would silently drop.
    pub fn check_feature_level(&self, level: u32) -> Result<(), Problem> {
        if self.settings.client_history() != proto::ClientHistory::Off {
            return Ok(());
        }
        levels::check(level, proto::FEATURE_LEVEL_12, "A private history")
            .map_err(|detail| Problem::new(Code::UpgradeUnfinished, detail))
    }

    /// Returns a partial collection, with only the fields that the warnings about policies need.
    pub fn preview(&self) -> proto::Collection {
        // Each reference is implemented by an index on its field.
        let of_reference = |reference: &proto::NewReference| proto::Index {
            fields: vec![proto::IndexField { path: reference.field.clone(), ..Default::default() }],
            ..Default::default()
        };
        let references = self.settings.references.iter().map(of_reference);
        proto::Collection {
            name: self.settings.name.clone(),
            schema: self.settings.schema.clone().map(Into::into),
            indexes: self.indexes.iter().cloned().chain(references).collect(),
            ..Default::default()
        }
    }

    /// The collections that it refers to.
    pub fn targets(&self) -> impl Iterator<Item = &str> {
        self.settings.references.iter().map(|reference| reference.collection.as_str())
    }

    /// The definition without its references to the collections `targets`.
    pub fn without_references_to(mut self, targets: &BTreeSet<&str>) -> Self {
        self.settings.references.retain(|it| !targets.contains(it.collection.as_str()));
        self
    }

    /// Returns a change that sets all references, even if the collection already seems to have
    /// them.
    pub fn redeclare_references(&self) -> Change {
        Change::ChangeSettings(proto::ChangeSettings {
            collection: self.settings.name.clone(),
            references: Some(proto::NewReferences { references: self.settings.references.clone() }),
            ..Default::default()
        })
    }

    /// Its references, ordered by field.
    pub fn sort_references(&self) -> Vec<&proto::NewReference> {
        let mut references: Vec<_> = self.settings.references.iter().collect();
        references.sort_by(|a, b| a.field.cmp(&b.field));
        references
    }

    /// Returns the changes that create the collection and its indexes.
    pub fn creation(&self) -> Vec<Change> {
        let name = &self.settings.name;
        let indexes = self.indexes.iter().map(|index| create_index(name, index));
        std::iter::once(Change::CreateCollection(self.settings.clone())).chain(indexes).collect()
    }

    /// Returns the changes that turn the definition `former` into this one.
    pub fn changes_from(&self, former: &Self) -> Result<Vec<Change>, Problem> {
        let old = &former.settings;
        let new = &self.settings;
        for (member, differs) in
            [("ids", old.integer_ids != new.integer_ids), ("id_name", old.id_name != new.id_name)]
        {
            if differs {
                let message =
                    "cannot be changed; create a new collection and copy the documents to it";
                return Err(Problem::parameter(&format!("/{member}"), message));
            }
        }
        let changed = |old: u64, new: u64| (old != new).then_some(new);
        let schema = new.schema.as_ref();
        let is_new_schema = |schema: &&proto::Schema| {
            old.schema.as_ref().is_none_or(|old| !is_same_json(&old.json, &schema.json))
        };
        let old_validation = old.schema.as_ref().map(proto::Schema::validation);
        let settings = proto::ChangeSettings {
            collection: new.name.clone(),
            history_retention_seconds: changed(
                old.history_retention_seconds,
                new.history_retention_seconds,
            ),
            history_revisions_max: changed(old.history_revisions_max, new.history_revisions_max),
            history_bytes_max: changed(old.history_bytes_max, new.history_bytes_max),
            schema: schema.filter(is_new_schema).map(|schema| schema.json.clone()),
            // Always send the validation mode with a new schema. Otherwise it would inherit the
            // mode of the schema in force, which may be older than the one in `former`.
            validation: schema
                .filter(|it| is_new_schema(it) || Some(it.validation()) != old_validation)
                .map(|schema| schema.validation),
            drop_schema: schema.is_none() && old.schema.is_some(),
            references: (former.sort_references() != self.sort_references())
                .then(|| proto::NewReferences { references: new.references.clone() }),
            full_scans_forbidden: (old.full_scans_forbidden != new.full_scans_forbidden)
                .then_some(new.full_scans_forbidden),
            defaults: (!is_same_json(&old.defaults, &new.defaults)).then(|| new.defaults.clone()),
            lacking_indexes: Vec::new(),
            converts_keys: false,
            trained_index: None,
            columns: None,
            quota_bytes: changed(old.quota_bytes, new.quota_bytes),
            client_history: new
                .client_history
                .filter(|new| old.client_history.is_some_and(|old| old != *new)),
            audit: (old.audit() != new.audit()).then_some(new.audit),
        };
        let has_new_settings = settings
            != proto::ChangeSettings { collection: new.name.clone(), ..Default::default() };
        let mut changes = Vec::new();
        if has_new_settings {
            changes.push(Change::ChangeSettings(settings));
        }
        // Drop the indexes that were removed or changed, and the failed ones whose names are needed
        // again. Then create the new and the changed ones.
        let gone =
            former.indexes.iter().filter(|old| !self.indexes.iter().any(|new| is_same(new, old)));
        let is_taken = |name: &&String| self.indexes.iter().any(|new| new.name == **name);
        let names = gone.map(|old| &old.name).chain(former.failed_indexes.iter().filter(is_taken));
        changes.extend(names.map(|name| {
            let (collection, name) = (new.name.clone(), name.clone());
            Change::DropIndex(proto::DropIndex { collection, name })
        }));
        let is_new = |new: &&proto::Index| !former.indexes.iter().any(|old| is_same(new, old));
        changes
            .extend(self.indexes.iter().filter(is_new).map(|index| create_index(&new.name, index)));
        Ok(changes)
    }
}

/// Returns the definition of `index` as a request would give it, without its ID and build state.
fn remove_state(index: proto::Index) -> proto::Index {
    let proto::Index { name, fields, unique, filter, ttl_seconds, text, place, vector, .. } = index;
    let vector = vector.map(|proto::VectorIndex { path, dimensions, distance, .. }| {
        proto::VectorIndex { path, dimensions, distance, ..Default::default() }
    });
    proto::Index {
        name,
        fields,
        unique,
        filter,
        ttl_seconds,
        text,
        place,
        vector,
        ..Default::default()
    }
}

fn create_index(collection: &str, index: &proto::Index) -> Change {
    Change::CreateIndex(proto::CreateIndex {
        collection: collection.to_owned(),
        index: Some(index.clone()),
    })
}

/// Whether two indexes have the same definition. Text analyzers are compared by name.
fn is_same(one: &proto::Index, other: &proto::Index) -> bool {
    let define = |index: &proto::Index| {
        let mut index = remove_state(index.clone());
        index.filter.clear();
        if let Some(text) = &mut index.text {
            text.language = aerodb_engine::index::name_analysis(text);
            text.analysis_version = 0;
        }
        index
    };
    one.name == other.name
        && define(one) == define(other)
        && is_same_json(&one.filter, &other.filter)
}

/// Whether two JSON values, such as filters, schemas or defaults, are equal apart from the order of
/// their object members.
pub(super) fn is_same_json(one: &[u8], other: &[u8]) -> bool {
    let parse = serde_json::from_slice::<Value>;
    one == other || matches!((parse(one), parse(other)), (Ok(one), Ok(other)) if one == other)
}
