//! Keeps the *identities* of objects (OIDs, column numbers, comments and annotations) correct. They
//! are stored by name, so a rename must move them, a drop must remove them, and a model that is
//! read from project files must copy them from the stored one.
//!
//! A *part* of an object is a column, constraint, index, policy or trigger, or the whole object.

use std::collections::BTreeMap;

use aerodb_sql::SqlCatalog;
use aerodb_sql::catalog::names::{CatalogObject, ObjectRename};

use super::DefinitionModel;
use super::extensions::DEFAULT_EXTENSIONS;
use super::identities::{AnnotationKind, ObjectIdentity, ObjectName, ObjectPart, PartKind};
use super::publications::PUBLICATION;
use crate::syntax::names::ObjectKey;

impl DefinitionModel {
    /// Moves an identity after its object has been renamed in the rest of the model.
    pub(crate) fn rename_identity(&mut self, rename: &ObjectRename) {
        match &rename.from {
            CatalogObject::Label { .. } => {}
            CatalogObject::Column { relation, name } => {
                let parent = self.name_column_parent(relation);
                self.rename_part(&parent, PartKind::Column, name, rename.to.name());
                self.identities.rename_published_column(&parent, name, rename.to.name());
            }
            from => {
                self.move_identity(&from.clone().into(), rename.to.clone().into());
                self.rename_input_type(rename);
            }
        }
    }

    /// A function is identified by its parameter types too, so renaming a type changes its key.
    fn rename_input_type(&mut self, rename: &ObjectRename) {
        for (mut object, identity) in std::mem::take(&mut self.identities.objects) {
            if let ObjectName::Function { inputs, .. } = &mut object {
                inputs.iter_mut().for_each(|input| rename.follow_key(&mut input.element));
            }
            self.identities.objects.insert(object, identity);
        }
    }

    /// Returns the object that owns the columns of `key`: a composite type, or else a relation.
    pub(crate) fn name_column_parent(&self, key: &ObjectKey) -> ObjectName {
        if self.composite_types.contains_key(key) {
            ObjectName::Type(key.clone())
        } else {
            ObjectName::Relation(key.clone())
        }
    }

    /// Returns the object that holds the annotations of the type `key`, if the app has defined it.
    pub(crate) fn find_type_object(&self, key: &ObjectKey) -> Option<ObjectName> {
        if self.has_type(key) {
            return Some(ObjectName::Type(key.clone()));
        }
        let is_row_type = self.tables.contains_key(key) || self.views.contains_key(key);
        is_row_type.then(|| ObjectName::Relation(key.clone()))
    }

    pub(crate) fn move_identity(&mut self, from: &ObjectName, to: ObjectName) {
        // Until an OID is assigned, it is computed from the name. Assign it under the old name,
        // because the script may already have read it.
        let parts = self.list_parts(&to, None);
        self.identities.assign_ids(&[(from.clone(), parts)]);
        if let Some(identity) = self.identities.objects.remove(from) {
            self.identities.objects.insert(to, identity);
        }
    }

    pub(crate) fn rename_part(
        &mut self,
        object: &ObjectName,
        kind: PartKind,
        from: &str,
        to: &str,
    ) {
        let from = ObjectPart::new(kind, from);
        // Assign the OID under the old name, as in `move_identity`. Columns have no OIDs.
        if kind != PartKind::Column {
            self.identities.assign_ids(&[(object.clone(), vec![from.clone()])]);
        }
        let parts = &mut self.identities.edit(object).parts;
        let identity = parts.remove(&from).unwrap_or_default();
        parts.insert(ObjectPart::new(kind, to), identity);
    }

    /// Follows the rename of an index, of a constraint, or of a key, which is both.
    pub(crate) fn rename_key_parts(&mut self, table: &ObjectKey, from: &str, to: &str) {
        let table = ObjectName::Relation(table.clone());
        let parts = self.list_parts(&table, None);
        for kind in [PartKind::Index, PartKind::Constraint] {
            if parts.contains(&ObjectPart::new(kind, to))
                && !parts.contains(&ObjectPart::new(kind, from))
            {
                self.rename_part(&table, kind, from, to);
            }
        }
    }

    /// Retires the number of a column that is about to be dropped.
    pub(crate) fn forget_column(&mut self, table: &ObjectKey, column: &str) {
        let table = ObjectName::Relation(table.clone());
        let parts = self.list_parts(&table, None);
        // Number all columns first, so that the dropped one leaves a gap, as in PostgreSQL.
        self.identities.assign_ids(&[(table.clone(), parts)]);
        self.identities.edit(&table).parts.remove(&ObjectPart::new(PartKind::Column, column));
        self.identities.edit_memberships(&table, |all| all.retain(|it| !it.uses_column(column)));
    }

    /// Removes a dropped schema from the publications and extensions that name it.
    pub(crate) fn forget_schema(&mut self, schema: &str) {
        // The identity of `public` outlives a drop, but its default privileges do not.
        let own = ObjectName::Schema(schema.to_owned());
        if !self.identities.list_values(&own, AnnotationKind::TypePrivileges).is_empty() {
            self.identities.annotate(&own, AnnotationKind::TypePrivileges, Vec::new());
        }
        let identities = self.identities.clone();
        for object in identities.objects.keys() {
            let schemas = identities.list_values(object, AnnotationKind::Schemas);
            if schemas.iter().any(|name| name == schema) {
                let kept = schemas.iter().filter(|name| *name != schema).cloned().collect();
                self.identities.annotate(object, AnnotationKind::Schemas, kept);
            }
        }
    }

    /// Whether a function or a trigger has a comment.
    pub(crate) fn has_routine_comments(&self) -> bool {
        self.identities.objects.iter().any(|(object, identity)| {
            let is_function = matches!(object, ObjectName::Function { .. });
            identity.list_comments().any(|(part, _)| is_function || part.kind == PartKind::Trigger)
        })
    }

    /// Keeps a later object from inheriting the comments and column numbers of a dropped one with
    /// the same name. Functions and triggers are checked only with a `catalog`.
    pub(crate) fn forget_dropped(&mut self, catalog: Option<&SqlCatalog>) {
        // This clone is shallow. The map is copied only if something is removed below.
        let identities = self.identities.clone();
        for (object, identity) in &identities.objects {
            if !self.has_object(object, catalog) {
                self.identities.objects.remove(object);
                continue;
            }
            let is_type = matches!(object, ObjectName::Type(_));
            // Table columns are handled by `forget_column`.
            let can_prune = |part: &ObjectPart| match part.kind {
                PartKind::Whole | PartKind::Statistics => false,
                PartKind::Column => is_type,
                PartKind::Trigger => catalog.is_some(),
                PartKind::Constraint | PartKind::Index | PartKind::Policy => true,
            };
            // Listing the existing parts is needed only if a dropped one could pass something on:
            // the number of a type's field, a comment or an annotation.
            let mut described = identity
                .parts
                .iter()
                .filter(|(_, known)| !known.comment.is_empty() || !known.annotations.is_empty());
            if is_type || described.any(|(part, _)| can_prune(part)) {
                let existing = self.list_parts(object, catalog);
                let is_kept = |part: &ObjectPart| !can_prune(part) || existing.contains(part);
                if !identity.parts.keys().all(is_kept) {
                    self.identities.edit(object).parts.retain(|part, _| is_kept(part));
                }
            }
        }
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
                self.identities.objects.contains_key(object)
            }
            ObjectName::Publication(name) => {
                name == PUBLICATION || self.identities.objects.contains_key(object)
            }
            ObjectName::EventTrigger(name) => self.event_triggers.iter().any(|it| it.name == *name),
            ObjectName::BuiltInFunction(_) => true,
            ObjectName::Relation(key) => self.has_relation(key) || self.is_service_relation(key),
            ObjectName::Type(key) => self.has_type(key),
            ObjectName::Function { .. } => {
                catalog.is_none_or(|it| object.find_function(it).is_some())
            }
        }
    }

    /// Copies IDs and `inexact_columns`, which project files do not contain, from the matching
    /// objects of `stored`. `origins` maps the new collection of a renamed table to its old one.
    pub(crate) fn inherit_stored(&mut self, stored: &Self, origins: &BTreeMap<String, String>) {
        let stored_keys: BTreeMap<_, _> =
            stored.tables.keys().map(|key| (stored.name_collection(key), key)).collect();
        for (key, table) in &mut self.tables {
            let collection = table.name_collection(key);
            let origin = match origins.get(&collection) {
                Some(origin) => origin,
                // This is a new table that reuses the old name of a renamed one.
                None if origins.values().any(|taken| *taken == collection) => continue,
                None => &collection,
            };
            let Some(&stored_key) = stored_keys.get(origin) else { continue };
            table.inexact_columns.clone_from(&stored.tables[stored_key].inexact_columns);
            if let Some(known) =
                stored.identities.objects.get(&ObjectName::Relation(stored_key.clone()))
            {
                let identity = self.identities.edit(&ObjectName::Relation(key.clone()));
                identity.inherit_ids(known);
                identity.inherit_column_numbers(known, table.columns.iter().map(|it| &it.name));
            }
        }
        // Copy the IDs of all other objects. Tables were handled above.
        for (object, known) in &stored.identities.objects {
            match object {
                ObjectName::Relation(key)
                    if stored.tables.contains_key(key) || self.tables.contains_key(key) => {}
                ObjectName::Type(key) => {
                    let fields = self.composite_types.get(key).into_iter().flatten();
                    let identity = self.identities.edit(object);
                    identity.inherit_ids(known);
                    identity.inherit_column_numbers(known, fields.map(|(name, _)| name));
                }
                // The columns of a view are numbered by their positions.
                _ => self.identities.edit(object).inherit_ids(known),
            }
        }
    }
}

impl ObjectIdentity {
    /// Copies the OIDs of `stored`, and those of its annotations that this identity lacks.
    fn inherit_ids(&mut self, stored: &Self) {
        // Rendered files omit the clauses that have no effect.
        for (part, known) in &stored.parts {
            for (kind, values) in &known.annotations {
                let annotations = &mut self.parts.entry(part.clone()).or_default().annotations;
                annotations.entry(*kind).or_insert_with(|| values.clone());
            }
        }
        for (part, known) in stored.parts.iter().filter(|(part, _)| part.kind != PartKind::Column) {
            self.parts.entry(part.clone()).or_default().id = known.id;
        }
    }

    /// Keeps the stored column numbers where possible. They must ascend in the order of `columns`,
    /// which a file can change.
    fn inherit_column_numbers<'c>(
        &mut self,
        stored: &Self,
        columns: impl Iterator<Item = &'c String>,
    ) {
        let parts: Vec<_> = columns.map(|name| ObjectPart::new(PartKind::Column, name)).collect();

        // The position of the last column that already has a stored number.
        let last_known = parts.iter().rposition(|part| stored.parts.contains_key(part));
        let mut number = 0;
        for (position, part) in parts.into_iter().enumerate() {
            number = match stored.parts.get(&part) {
                Some(known) => known.id.max(number + 1),
                // A column that a revert brings back fills the gap that it left.
                None if Some(position) < last_known => number + 1,
                // A column at the end never reuses the number of a dropped one.
                None => number.max(stored.last_column_number) + 1,
            };
            self.parts.entry(part).or_default().id = number;
        }
        self.last_column_number = number.max(stored.last_column_number);
    }
}
