//! Enumerates what needs an OID or can have a comment: *objects*, such as tables, types and
//! functions, and their *parts*, such as columns, constraints and policies.
//!
//! Functions and triggers come from the compiled catalog, because the model has only their source.

use aerodb_sql::{FullName, SqlCatalog};

use super::extensions::DEFAULT_EXTENSIONS;
use super::identities::{AnnotationKind, ObjectName, ObjectPart, PartKind};
use super::publications::PUBLICATION;
use super::table_parts::PolicyStatement;
use super::{DefinitionModel, ModelObjects, is_key};

/// Supabase's tables on which an app can define triggers.
const TRIGGER_TABLES: [(&str, &str); 5] = [
    ("auth", "identities"),
    ("auth", "mfa_factors"),
    ("auth", "sessions"),
    ("auth", "users"),
    ("storage", "objects"),
];

impl DefinitionModel {
    /// The identities of all objects. It adds the IDs that `tables` and the shared objects lack.
    pub(crate) fn list_identities<'k>(
        &self,
        catalog: &SqlCatalog,
        tables: impl IntoIterator<Item = &'k FullName>,
    ) -> ModelObjects {
        let mut objects = self.list_shared_objects(catalog);
        objects.extend(tables.into_iter().flat_map(|key| self.list_table_objects(key)));
        objects.extend(self.list_native_objects());
        self.identify_objects(objects, catalog)
    }

    pub(super) fn list_native_objects(&self) -> Vec<ObjectName> {
        let names = self.native_collections.keys();
        names.map(|name| ObjectName::Relation(FullName::new("public", name.clone()))).collect()
    }

    /// The model's identities, with IDs for all parts of `objects`.
    pub(crate) fn identify_objects(
        &self,
        objects: Vec<ObjectName>,
        catalog: &SqlCatalog,
    ) -> ModelObjects {
        let mut identities = self.objects.clone();
        for object in objects {
            identities.assign_ids(&object, &self.list_parts(&object, Some(catalog)));
        }
        identities
    }

    /// A table, with its shared partitions and the sequences that it owns.
    pub(crate) fn list_table_objects(&self, key: &FullName) -> Vec<ObjectName> {
        let partitions =
            self.tables().get(key).into_iter().flat_map(|it| it.list_shared_partitions());
        let sequences = self.list_owned_sequences(Some(key)).into_iter().map(|(name, _)| name);
        let keys = [key].into_iter().chain(partitions).chain(sequences);
        keys.cloned().map(ObjectName::Relation).collect()
    }

    /// The objects that belong to no collection. One of Supabase's tables is among them if the app
    /// has defined something on it.
    pub(crate) fn list_shared_objects(&self, catalog: &SqlCatalog) -> Vec<ObjectName> {
        let mut objects: Vec<_> = self.schemas.iter().cloned().map(ObjectName::Schema).collect();
        // These objects are known only through their entries in `identities`.
        let native = self.list_native_objects();
        let candidates = self.objects.list_global().into_iter().chain(&native);
        let recorded = candidates.filter(|object| {
            let Some(identity) = self.objects.get(object) else { return false };
            let is_commented = || identity.list_comments().next().is_some();
            match object {
                ObjectName::ForeignServer(_) | ObjectName::ForeignWrapper(_) => true,
                ObjectName::EventTrigger(_) | ObjectName::BuiltInFunction(_) => is_commented(),
                ObjectName::Schema(_) | ObjectName::Extension(_) | ObjectName::Publication(_) => {
                    identity.is_described() && self.has_object(object, None)
                }
                ObjectName::Relation(key) => {
                    (self.is_service_relation(key) || self.is_native(key))
                        && identity.is_described()
                }
                _ => false,
            }
        });
        objects.extend(recorded.cloned());
        objects.extend(self.roles.names().cloned().map(ObjectName::Role));
        let types =
            self.enums().keys().chain(self.domains().keys()).chain(self.composite_types().keys());
        objects.extend(types.cloned().map(ObjectName::Type));
        let sequences = self.list_owned_sequences(None).into_iter();
        let relations = sequences.map(|(key, _)| key).chain(self.views().keys());
        objects.extend(relations.cloned().map(ObjectName::Relation));
        objects
            .extend(catalog.functions().map(|it| ObjectName::from(catalog.identify_function(it))));
        let services = TRIGGER_TABLES.map(|(schema, name)| FullName::new(schema, name));
        for key in services.iter().chain(self.service_policies.keys()) {
            let table = ObjectName::Relation(key.clone());
            if self.list_parts(&table, Some(catalog)) != [ObjectPart::WHOLE] {
                objects.push(table);
            }
        }
        objects.sort();
        objects.dedup();
        objects
    }

    /// An object itself and its parts. Without a `catalog`, triggers and the columns of views are
    /// omitted.
    pub(crate) fn list_parts(
        &self,
        object: &ObjectName,
        catalog: Option<&SqlCatalog>,
    ) -> Vec<ObjectPart> {
        let mut parts = vec![ObjectPart::WHOLE];
        match object {
            ObjectName::Relation(key) => {
                parts.extend(self.list_table_parts(key));
                parts.extend(self.list_inert_parts(key).into_iter().map(|it| it.part));
                let policies = self.list_policies_on(key).iter();
                parts.extend(policies.map(|it| ObjectPart::new(PartKind::Policy, &it.name)));
                parts.extend(catalog.into_iter().flat_map(|it| list_compiled_parts(it, key)));
            }
            ObjectName::Type(key) => {
                let fields = self.composite_types().get(key).into_iter().flatten();
                parts.extend(fields.map(|(name, _)| ObjectPart::new(PartKind::Column, name)));
                let checks = self.domains().get(key).into_iter().flat_map(|domain| &domain.checks);
                parts.extend(checks.map(|it| ObjectPart::new(PartKind::Constraint, &it.name)));
            }
            ObjectName::Schema(_)
            | ObjectName::Role(_)
            | ObjectName::Extension(_)
            | ObjectName::ForeignServer(_)
            | ObjectName::ForeignWrapper(_)
            | ObjectName::Publication(_)
            | ObjectName::EventTrigger(_)
            | ObjectName::BuiltInFunction(_)
            | ObjectName::Collation(_)
            | ObjectName::Function { .. } => {}
        }
        parts
    }

    fn list_table_parts(&self, key: &FullName) -> Vec<ObjectPart> {
        let mut parts = Vec::new();
        let Some(table) = self.tables().get(key) else { return self.list_implied_parts(key) };
        parts.extend(table.columns.iter().map(|it| ObjectPart::new(PartKind::Column, &it.name)));
        if !table.primary_key.is_empty() {
            parts.push(ObjectPart::new(PartKind::Index, &table.primary_key_name));
            parts.push(ObjectPart::new(PartKind::Constraint, &table.primary_key_name));
        }
        for index in &table.indexes {
            parts.push(ObjectPart::new(PartKind::Index, &index.name));
            if index.is_constraint {
                parts.push(ObjectPart::new(PartKind::Constraint, &index.name));
            }
        }
        let checks = table.checks.iter().map(|check| &check.name);
        let constraints = table.foreign_keys.iter().map(|key| &key.name).chain(checks);
        parts.extend(constraints.map(|name| ObjectPart::new(PartKind::Constraint, name)));
        parts
    }

    /// Whether `object` exists. Without a `catalog`, every function is assumed to exist.
    pub(crate) fn has_object(&self, object: &ObjectName, catalog: Option<&SqlCatalog>) -> bool {
        match object {
            ObjectName::Schema(name) => {
                name == "public"
                    || !super::names::is_app_schema(name)
                    || self.schemas.contains(name)
            }
            ObjectName::Role(name) => self.roles.contains(name),
            ObjectName::Extension(name) => {
                self.extensions.contains(name) || DEFAULT_EXTENSIONS.contains(&name.as_str())
            }
            ObjectName::ForeignServer(_) | ObjectName::ForeignWrapper(_) => {
                self.objects.contains(object)
            }
            ObjectName::Publication(name) => name == PUBLICATION || self.objects.contains(object),
            ObjectName::EventTrigger(name) => self.event_triggers.iter().any(|it| it.name == *name),
            ObjectName::BuiltInFunction(_) => true,
            ObjectName::Relation(key) => self.has_relation(key) || self.is_service_relation(key),
            ObjectName::Type(key) => self.has_type(key),
            ObjectName::Collation(key) => self.collations().contains_key(key),
            ObjectName::Function { .. } => {
                catalog.is_none_or(|it| object.find_function(it).is_some())
            }
        }
    }

    /// Returns the object that owns the columns of `key`: a composite type, or else a relation.
    pub(crate) fn name_column_parent(&self, key: &FullName) -> ObjectName {
        if self.composite_types().contains_key(key) {
            ObjectName::Type(key.clone())
        } else {
            ObjectName::Relation(key.clone())
        }
    }

    /// Returns the object that holds the annotations of the type `key`, if the app has defined it.
    pub(crate) fn find_type_object(&self, key: &FullName) -> Option<ObjectName> {
        if self.has_type(key) {
            return Some(ObjectName::Type(key.clone()));
        }
        let is_row_type = self.tables().contains_key(key) || self.views().contains_key(key);
        is_row_type.then(|| ObjectName::Relation(key.clone()))
    }

    /// The values of `enumsortorder` for the labels of an enum.
    pub(crate) fn list_label_orders(&self, key: &FullName) -> Vec<f32> {
        let count = self.enums().get(key).map_or(0, Vec::len);
        let object = ObjectName::Type(key.clone());
        match self.objects.find_annotation(&object, &ObjectPart::WHOLE, AnnotationKind::LabelOrder)
        {
            Some(orders) if orders.len() == count => {
                orders.iter().map(|order| order.parse().unwrap_or_default()).collect()
            }
            _ => (1..=count).map(|number| number as f32).collect(),
        }
    }

    /// Whether a relation has *implied* columns and constraints, which the model does not list. A
    /// shared partition has those of its parent, Supabase's tables have built-in ones, and a
    /// schemaless table has those of its collection.
    pub(crate) fn has_implied_parts(&self, key: &FullName) -> bool {
        self.is_service_relation(key)
            || self.is_native(key)
            || self.find_shared_table(key).is_some()
    }

    /// The implied parts of a relation that have comments. The others need no identities.
    fn list_implied_parts(&self, key: &FullName) -> Vec<ObjectPart> {
        let identity = self.objects.get(&ObjectName::Relation(key.clone()));
        let commented =
            identity.into_iter().flat_map(|it| it.list_comments()).map(|(part, _)| part);
        commented
            .filter(|part| match part.kind {
                PartKind::Column | PartKind::Constraint => self.has_implied_parts(key),
                PartKind::Index => self.find_shared_table(key).is_some(),
                _ => false,
            })
            .cloned()
            .collect()
    }

    /// The policies of a table, which can be one of Supabase's.
    pub(crate) fn list_policies_on(&self, key: &FullName) -> &[PolicyStatement] {
        if is_key(key, "storage", "objects") {
            return &self.file_policies;
        }
        let own = self.tables().get(key).map(|table| &table.policies);
        own.or_else(|| self.service_policies.get(key)).map(Vec::as_slice).unwrap_or_default()
    }
}

fn list_compiled_parts(
    catalog: &SqlCatalog,
    FullName { schema, name }: &FullName,
) -> Vec<ObjectPart> {
    let mut parts = Vec::new();
    let triggers = if let Some(view) = catalog.view(schema, name) {
        for (column, _) in view.row_type.fields() {
            parts.push(ObjectPart::new(PartKind::Column, column));
        }
        catalog.triggers(&view.table)
    } else {
        catalog.table(schema, name).map(|table| catalog.triggers(table)).unwrap_or_default()
    };
    parts.extend(triggers.iter().map(|it| ObjectPart::new(PartKind::Trigger, it.name())));
    parts
}
