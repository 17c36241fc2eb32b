//! Collections and their indexes as files of a project.

use std::collections::BTreeSet;

use aerodb_engine::{levels, prepare};
use aerodb_proto as proto;
use proto::IndexState;
use proto::catalog_change::Change;
use serde_json::{Value, json};

use super::super::definition::new_collection;
use super::super::description::AuditSetting;
use super::super::indexes::{TextIndexSpec, VectorIndexSpec};
use super::super::references::OnDelete;
use super::super::settings::ValidationMode;
use super::sql_parts::refuse_both_owners;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// What people set of a collection.
pub(in crate::routes::admin) struct CollectionDefinition {
    /// As if it were to be made.
    settings: proto::CreateCollection,
    /// Those that are no references.
    indexes: Vec<proto::Index>,
    /// Names of indexes that documents stood against: no file has them, but the names are taken.
    failed_indexes: Vec<String>,
}

impl CollectionDefinition {
    /// The definition of a collection that is there. A schema that is still being checked counts,
    /// and so does an index that is being built. What has failed does not: a push tries it again.
    pub(in crate::routes::admin) fn of(collection: &proto::Collection) -> Self {
        let next = collection.next_schema.as_ref().filter(|next| !next.failed);
        let reference = |index: &proto::Index| {
            let reference = index.reference.as_ref()?;
            Some(proto::NewReference {
                field: index.fields.first()?.path.clone(),
                collection: reference.collection.clone(),
                on_delete: reference.on_delete,
            })
        };
        // Another index takes the place of one while it is built again.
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
            },
            indexes: whole.iter().filter(is_own).copied().cloned().collect(),
            failed_indexes: failed.iter().filter(is_own).map(|index| index.name.clone()).collect(),
        }
    }

    /// Reads a file: the body of `POST /admin/collections` without the name, and `indexes`, each as
    /// in the body that creates it.
    pub(super) fn read(name: &str, mut file: Value, state: &ApiState) -> Result<Self, Problem> {
        let Some(members) = file.as_object_mut() else {
            return Err(Problem::parameter("", "the collection definition must be a JSON object"));
        };
        let indexes = members.remove("indexes").unwrap_or_else(|| json!([]));
        if members.insert("name".to_owned(), name.into()).is_some_and(|given| given != name) {
            return Err(Problem::parameter(
                "/name",
                "the collection name must match the file name",
            ));
        }
        let mut settings = new_collection(file.to_string().as_bytes(), state)?.definition(state)?;
        if settings.history_retention_seconds == 0 {
            settings.history_retention_seconds = state.limits().history_seconds_default;
        }
        let Some(indexes) = indexes.as_array() else {
            return Err(Problem::parameter("/indexes", "expected an array of indexes"));
        };
        let index = |(at, index): (usize, &Value)| {
            prepare::index(index.to_string().as_bytes(), state.limits())
                .map_err(|error| Problem::from(error).under_path(&format!("/indexes/{at}")))
        };
        let indexes: Vec<proto::Index> =
            indexes.iter().enumerate().map(index).collect::<Result<_, _>>()?;
        for (at, index) in indexes.iter().enumerate() {
            if indexes[..at].iter().any(|other| other.name == index.name) {
                let message = format!("duplicate index name {:?}", index.name);
                return Err(Problem::parameter(&format!("/indexes/{at}/name"), message));
            }
        }
        Ok(Self { settings, indexes, failed_indexes: Vec::new() })
    }

    /// A new collection with the default settings.
    pub(in crate::routes::admin) fn new(name: &str, state: &ApiState) -> Result<Self, Problem> {
        prepare::check_collection_name(name)?;
        let settings = proto::CreateCollection {
            name: name.to_owned(),
            history_retention_seconds: state.limits().history_seconds_default,
            ..Default::default()
        };
        Ok(Self { settings, indexes: Vec::new(), failed_indexes: Vec::new() })
    }

    /// The definition without the indexes and references of a SQL table. The others lose their
    /// state, so that a new collection can have them too.
    pub(in crate::routes::admin) fn without_table(mut self, table: &proto::NativeTable) -> Self {
        self.settings
            .references
            .retain(|own| table.references.iter().all(|it| it.field != own.field));
        self.indexes.retain(|own| table.indexes.iter().all(|it| it.name != own.name));
        self.indexes = self.indexes.into_iter().map(remove_state).collect();
        self
    }

    /// Validates and adds what a SQL table defines, apart from its policies.
    pub(in crate::routes::admin) fn with_table(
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
    pub(super) fn check_feature_level(&self, level: u32) -> Result<(), Problem> {
        if self.settings.quota_bytes == 0 {
            return Ok(());
        }
        levels::check(level, proto::FEATURE_LEVEL_8, "A size quota")
            .map_err(|detail| Problem::new(Code::UpgradeUnfinished, detail))
    }

    /// The parts of the collection that warnings about its policies depend on.
    pub(super) fn preview(&self) -> proto::Collection {
        // A reference is kept in an index of its field.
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
    pub(super) fn targets(&self) -> impl Iterator<Item = &str> {
        self.settings.references.iter().map(|reference| reference.collection.as_str())
    }

    /// The definition without its references to the collections `targets`.
    pub(in crate::routes::admin) fn without_references_to(
        mut self,
        targets: &BTreeSet<&str>,
    ) -> Self {
        self.settings.references.retain(|it| !targets.contains(it.collection.as_str()));
        self
    }

    /// The change that declares its references, even if the collection seems to have them.
    pub(in crate::routes::admin) fn redeclare_references(&self) -> Change {
        Change::ChangeSettings(proto::ChangeSettings {
            collection: self.settings.name.clone(),
            references: Some(proto::NewReferences { references: self.settings.references.clone() }),
            ..Default::default()
        })
    }

    /// The file as a pull writes it.
    pub(in crate::routes::admin) fn file(&self) -> Result<Value, Problem> {
        let settings = &self.settings;
        let bound = |max: u64| Some(max).filter(|max| *max != 0);
        let references = self.sort_references();
        let reference = |reference: &&proto::NewReference| {
            let on_delete = OnDelete::from(reference.on_delete());
            let (field, collection) = (&reference.field, &reference.collection);
            json!({ "field": field, "collection": collection, "on_delete": on_delete })
        };
        let mut indexes: Vec<_> = self.indexes.iter().collect();
        indexes.sort_by(|a, b| a.name.cmp(&b.name));
        let indexes: Vec<Value> = indexes.into_iter().map(index_file).collect::<Result<_, _>>()?;
        let mut file = json!({
            "history": {
                "retention_seconds": settings.history_retention_seconds,
                "revisions_max": bound(settings.history_revisions_max),
                "bytes_max": bound(settings.history_bytes_max),
            },
            "ids": if settings.integer_ids { "integer" } else { "text" },
            "full_scans": !settings.full_scans_forbidden,
            "audit": AuditSetting::from(settings.audit()),
            "references": references.iter().map(reference).collect::<Vec<_>>(),
            "indexes": indexes,
        });
        if !settings.id_name.is_empty() {
            file["id_name"] = settings.id_name.as_str().into();
        }
        if settings.quota_bytes != 0 {
            file["quota_bytes"] = settings.quota_bytes.into();
        }
        if let Some(schema) = &settings.schema {
            file["schema"] = parsed(&schema.json)?;
            file["validation"] = json!(ValidationMode::from(schema.validation()));
        }
        if !settings.defaults.is_empty() {
            file["defaults"] = parsed(&settings.defaults)?;
        }
        Ok(file)
    }

    fn sort_references(&self) -> Vec<&proto::NewReference> {
        let mut references: Vec<_> = self.settings.references.iter().collect();
        references.sort_by(|a, b| a.field.cmp(&b.field));
        references
    }

    /// The changes that make it.
    pub(in crate::routes::admin) fn creation(&self) -> Vec<Change> {
        let name = &self.settings.name;
        let indexes = self.indexes.iter().map(|index| create_index(name, index));
        std::iter::once(Change::CreateCollection(self.settings.clone())).chain(indexes).collect()
    }

    /// The changes that make it of `former`.
    pub(in crate::routes::admin) fn changes_from(
        &self,
        former: &Self,
    ) -> Result<Vec<Change>, Problem> {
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
            // Without it a new schema is as strict as the one in force, which may be an older one.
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
            trained_index: None,
            columns: None,
            quota_bytes: changed(old.quota_bytes, new.quota_bytes),
            audit: (old.audit() != new.audit()).then_some(new.audit),
        };
        let has_new_settings = settings
            != proto::ChangeSettings { collection: new.name.clone(), ..Default::default() };
        let mut changes = Vec::new();
        if has_new_settings {
            changes.push(Change::ChangeSettings(settings));
        }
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

/// An index as a request would define it.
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

/// Whether two indexes are defined alike. Text analyses are compared by their names.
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

/// Compares two filters, JSON Schemas or defaults. The order of members is no difference.
fn is_same_json(one: &[u8], other: &[u8]) -> bool {
    let parse = serde_json::from_slice::<Value>;
    one == other || matches!((parse(one), parse(other)), (Ok(one), Ok(other)) if one == other)
}

fn index_file(index: &proto::Index) -> Result<Value, Problem> {
    let field = |field: &proto::IndexField| {
        let order = if field.descending { "desc" } else { "asc" };
        json!({ "path": field.path, "order": order })
    };
    let mut file = json!({ "name": index.name });
    if let Some(text) = &index.text {
        file["text"] = json!(TextIndexSpec::from(text.clone()));
    } else if let Some(place) = &index.place {
        file["place"] = place.path.as_str().into();
    } else if let Some(vector) = &index.vector {
        file["vector"] = json!(VectorIndexSpec::from(vector.clone()));
    } else {
        file["fields"] = index.fields.iter().map(field).collect();
        file["unique"] = index.unique.into();
    }
    if !index.filter.is_empty() {
        file["filter"] = parsed(&index.filter)?;
    }
    if let Some(seconds) = index.ttl_seconds {
        file["ttl_seconds"] = seconds.into();
    }
    Ok(file)
}

fn parsed(json: &[u8]) -> Result<Value, Problem> {
    serde_json::from_slice(json).map_err(Problem::internal)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn index(name: &str, path: &str) -> proto::Index {
        let field = proto::IndexField { path: path.to_owned(), descending: false };
        proto::Index { name: name.to_owned(), fields: vec![field], ..Default::default() }
    }

    fn definition(
        schema: Option<&'static str>,
        indexes: Vec<proto::Index>,
    ) -> CollectionDefinition {
        let schema = schema.map(|json| proto::Schema { json: json.into(), ..Default::default() });
        let settings =
            proto::CreateCollection { name: "notes".to_owned(), schema, ..Default::default() };
        CollectionDefinition { settings, indexes, failed_indexes: Vec::new() }
    }

    #[test]
    fn only_what_differs_is_changed() {
        let former = definition(Some(r#"{"type":"object","title":"a"}"#), vec![index("a", "a")]);
        // The order of members is no difference.
        let same = definition(Some(r#"{"title":"a","type":"object"}"#), vec![index("a", "a")]);
        assert!(same.changes_from(&former).unwrap().is_empty());
        let changed = definition(None, vec![index("a", "b"), index("c", "c")]);
        let changes = changed.changes_from(&former).unwrap();
        let [Change::ChangeSettings(settings), Change::DropIndex(drop), rest @ ..] = &changes[..]
        else {
            panic!("{changes:?}");
        };
        assert!(settings.drop_schema && settings.references.is_none());
        assert_eq!((drop.name.as_str(), rest.len()), ("a", 2));
    }

    /// A schema that is being checked is what the file shows; the one in force may only warn.
    #[test]
    fn new_schema_is_as_strict_as_its_file_says() {
        let former = definition(Some(r#"{"title":"a"}"#), Vec::new());
        let changes =
            definition(Some(r#"{"title":"b"}"#), Vec::new()).changes_from(&former).unwrap();
        let [Change::ChangeSettings(settings)] = &changes[..] else { panic!("{changes:?}") };
        assert_eq!(settings.validation, Some(proto::Validation::Strict.into()));
    }

    #[test]
    fn failed_indexes_are_made_again() {
        let mut failed = index("a", "a");
        failed.set_state(IndexState::Failed);
        let found = proto::Collection { indexes: vec![failed], ..Default::default() };
        let former = CollectionDefinition::of(&found);
        assert_eq!(former.file().unwrap()["indexes"], json!([]));
        assert!(definition(None, Vec::new()).changes_from(&former).unwrap().is_empty());
        let changes = definition(None, vec![index("a", "a")]).changes_from(&former).unwrap();
        assert!(matches!(&changes[..], [Change::DropIndex(_), Change::CreateIndex(_)]));
    }

    #[test]
    fn geo_and_place_indexes_do_not_differ() {
        let with_index = |body: &str| {
            let limits = aerodb_engine::Limits::default();
            definition(None, vec![prepare::index(body.as_bytes(), &limits).unwrap()])
        };
        let former = with_index(r#"{"name":"p","place":"at"}"#);
        let wanted = with_index(r#"{"name":"p","geo":"at"}"#);
        assert!(wanted.changes_from(&former).unwrap().is_empty());
        assert_eq!(wanted.file().unwrap(), former.file().unwrap());
    }

    #[test]
    fn indexes_for_searches_keep_all_their_settings() {
        for body in [
            json!({
                "name": "t", "filter": { "open": true },
                "text": {
                    "fields": [{ "path": "title", "weight": 3 }, { "path": "body", "weight": 1 }],
                    "language": "german", "stop_words": ["der", "die"],
                },
            }),
            json!({ "name": "p", "place": "home.at" }),
            json!({
                "name": "v", "vector": { "path": "v", "dimensions": 8, "distance": "euclidean" },
            }),
        ] {
            let limits = aerodb_engine::Limits::default();
            let mut index = prepare::index(body.to_string().as_bytes(), &limits).unwrap();
            if let Some(vector) = &mut index.vector {
                // What the cluster has learned of the documents is no setting.
                (vector.centers, vector.trained_documents) = (vec![7_u8; 16].into(), 9);
            }
            assert_eq!(index_file(&index).unwrap(), body);
        }
    }
}
