//! Removes the records of dropped objects, so that a later object of the same name starts afresh.

use aerodb_sql::{FullName, SqlCatalog};

use super::identities::{AnnotationKind, ObjectName, ObjectPart, PartKind};
use super::{DefinitionModel, ModelTable};

impl DefinitionModel {
    /// Retires the number of a column that is about to be dropped.
    pub(crate) fn forget_column(&mut self, table: &FullName, column: &str) {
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
        for object in identities.names() {
            let schemas = identities.list_values(object, AnnotationKind::Schemas);
            if schemas.iter().any(|name| name == schema) {
                let kept = schemas.iter().filter(|name| *name != schema).cloned().collect();
                self.identities.annotate(object, AnnotationKind::Schemas, kept);
            }
        }
    }

    /// Whether a function or a trigger has a comment.
    pub(crate) fn has_routine_comments(&self) -> bool {
        self.identities.iter().any(|(object, identity)| {
            let is_function = matches!(object, ObjectName::Function { .. });
            identity.list_comments().any(|(part, _)| is_function || part.kind == PartKind::Trigger)
        })
    }

    /// Keeps a later object from inheriting the comments and column numbers of a dropped one with
    /// the same name. Functions and triggers are checked only with a `catalog`. `before` is the
    /// model before the statement.
    pub(crate) fn forget_dropped(&mut self, before: &Self, catalog: Option<&SqlCatalog>) {
        let identities = self.identities.clone();
        let mut keys = before.tables.list_differences(&self.tables, ModelTable::eq);
        for table in keys.clone().into_iter().filter_map(|key| before.tables.get(key)) {
            keys.extend(table.list_partitions());
        }
        keys.extend(before.sequences.list_differences(&self.sequences, |_, _| true));
        keys.extend(before.views.list_differences(&self.views, |_, _| true));
        let changed: Vec<_> = keys.into_iter().cloned().map(ObjectName::Relation).collect();
        // Only the catalog knows which relations have lost a trigger.
        let objects: Vec<_> = if catalog.is_some() {
            identities.names().collect()
        } else {
            identities.list_global().into_iter().chain(&changed).collect()
        };
        for object in objects {
            let Some(identity) = identities.get(object) else { continue };
            if !self.has_object(object, catalog) {
                self.identities.remove(object);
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
}
