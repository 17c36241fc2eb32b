//! Creates and removes the identity *records* of objects, which hold their OIDs, comments and
//! annotations. `model::identities` defines them, and the *parts* of an object, such as columns.
//!
//! The statement that creates an object or a part assigns its ID, so a rename changes only a name.
//! The statement that drops it removes the record. Functions and triggers are not handled here: the
//! model has only their source, so their statements update their records themselves.

use std::collections::BTreeSet;

use aerodb_sql::FullName;

use crate::derivation::list_different_keys;
use crate::model::{DefinitionModel, ModelTable, ObjectName, ObjectPart, PartKind};

impl DefinitionModel {
    /// The objects that may have appeared, disappeared or changed their parts since `before`.
    pub(crate) fn list_changed_objects(&self, before: &Self) -> Vec<ObjectName> {
        let files = FullName::new("storage", "objects");
        let tables = self.tables().list_differences(before.tables(), ModelTable::is_shared_with);
        let mut relations = tables.clone();
        for key in tables {
            for table in self.tables().get(key).into_iter().chain(before.tables().get(key)) {
                relations.extend(table.list_shared_partitions());
            }
        }
        relations.extend(self.sequences().list_differences(before.sequences(), |_, _| true));
        relations.extend(self.views().list_differences(before.views(), |_, _| true));
        relations.extend(list_different_keys(&self.service_policies, &before.service_policies));
        if self.file_policies != before.file_policies {
            relations.insert(&files);
        }
        let mut types = self.enums().list_changed(before.enums());
        types.extend(self.domains().list_changed(before.domains()));
        types.extend(self.composite_types().list_changed(before.composite_types()));

        let mut objects: Vec<_> =
            relations.into_iter().cloned().map(ObjectName::Relation).collect();
        objects.extend(types.into_iter().cloned().map(ObjectName::Type));
        let collations = self.collations().list_changed(before.collations());
        objects.extend(collations.into_iter().cloned().map(ObjectName::Collation));
        // These have no parts, and only their disappearance matters.
        objects.extend(before.schemas.difference(&self.schemas).cloned().map(ObjectName::Schema));
        let extensions = before.extensions.difference(&self.extensions);
        objects.extend(extensions.cloned().map(ObjectName::Extension));
        let roles = before.roles.names().filter(|name| !self.roles.contains(name));
        objects.extend(roles.cloned().map(ObjectName::Role));
        let triggers = before.event_triggers.iter().filter(|it| !self.event_triggers.contains(it));
        objects.extend(triggers.map(|it| ObjectName::EventTrigger(it.name.clone())));
        objects
    }

    /// Assigns the missing IDs of `object` and its parts, if it is an existing relation or type.
    /// The objects of project files instead inherit the stored IDs first, and get any missing ones
    /// when they are stored.
    pub(crate) fn complete_record(&mut self, object: &ObjectName) {
        if matches!(object, ObjectName::Relation(_) | ObjectName::Type(_))
            && self.has_object(object, None)
        {
            let parts = self.list_parts(object, None);
            self.objects.assign_ids(object, &parts);
        }
    }

    /// Removes the record of `object` if that was dropped. Otherwise removes only the entries of
    /// its dropped parts.
    pub(super) fn release_record(&mut self, object: &ObjectName) {
        let Some(identity) = self.objects.get(object) else { return };
        if !self.has_object(object, None) {
            self.objects.remove(object);
            return;
        }
        let existing: BTreeSet<_> = self.list_parts(object, None).into_iter().collect();
        let is_kept = |part: &ObjectPart| match part.kind {
            PartKind::Whole | PartKind::Statistics | PartKind::Trigger => true,
            // Keep the columns of a relation, because `DROP COLUMN` removes their entries itself.
            // This check would miss a column that one statement drops and adds again.
            PartKind::Column => !matches!(object, ObjectName::Type(_)) || existing.contains(part),
            PartKind::Constraint | PartKind::Index | PartKind::Policy => existing.contains(part),
        };
        if !identity.parts.keys().all(is_kept) {
            self.objects.edit(object).parts.retain(|part, _| is_kept(part));
        }
    }
}
