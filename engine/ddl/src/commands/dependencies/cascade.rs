//! Drops objects together with what depends on them. All dependents are found before the model
//! changes, because their names would no longer resolve afterwards.

use std::collections::BTreeSet;

use aerodb_sql::catalog::names::CatalogObject;
use aerodb_sql::{FullName, SqlResult};

use super::definitions::{Definition, DefinitionKind};
use crate::commands::reader::DefinitionReader;
use crate::model::{ObjectName, PartKind, describe_key};
use crate::syntax::triggers::TriggerParts;

/// Everything that one `DROP` removes.
#[derive(Default)]
struct DropSet {
    objects: Vec<CatalogObject>,
    definitions: BTreeSet<Definition>,
    /// Descriptions of what only `CASCADE` drops.
    cascaded: Vec<String>,
    /// Descriptions of what prevents the drop even with `CASCADE`.
    blockers: Vec<String>,
}

impl DropSet {
    fn add_object(&mut self, object: CatalogObject, description: String) {
        if !self.objects.contains(&object) {
            self.objects.push(object);
            self.cascaded.push(description);
        }
    }
}

impl DefinitionReader {
    /// Drops `objects` and, if `cascades`, their dependents. `subject` names the objects in error
    /// messages. Functions in `objects` must be removed by the caller.
    pub(crate) fn drop_with_dependents(
        &mut self,
        objects: Vec<CatalogObject>,
        subject: &str,
        cascades: bool,
    ) -> SqlResult<()> {
        let named_count = objects.len();
        let mut set = DropSet { objects, ..DropSet::default() };
        let mut visited = 0;
        // The list grows while it is visited, so indirect dependents are found too.
        while let Some(object) = set.objects.get(visited).cloned() {
            visited += 1;
            if let CatalogObject::Type(key) = &object {
                self.add_typed_objects(key, &mut set);
            }
            for definition in self.list_dependents(&object, &set.objects)? {
                self.add_dependent(definition, &object, &mut set)?;
            }
        }

        // Fail if there is any blocker, as if the statement had no `CASCADE`.
        self.report_dependents(subject, set.blockers, false)?;
        for object in &set.objects[named_count..] {
            // Only views and materialized views are dropped as dependent relations.
            if let CatalogObject::Relation(key) = object {
                self.dependent_views.dropped.insert(key.clone());
            }
        }
        for definition in &set.definitions {
            self.model.remove_definition(definition);
            if definition.kind == DefinitionKind::Trigger
                && let Ok(trigger) = TriggerParts::read(&definition.source)
            {
                self.release_trigger(trigger.table, &trigger.name);
            }
            self.touch_inert_definition(definition);
            self.is_stale = true;
        }
        let mut dependents = self.remove_objects(&set.objects, cascades)?;
        dependents.extend(set.cascaded);
        // Without `CASCADE`, this fails, and the changed model is discarded.
        self.report_dependents(subject, dependents, cascades)
    }

    /// An inert definition is an annotation, so changing it does not mark its table as changed.
    pub(super) fn touch_inert_definition(&mut self, definition: &Definition) {
        if matches!(definition.kind, DefinitionKind::Inert(_)) {
            self.touch_record(&ObjectName::Relation(definition.parent.clone()));
        }
    }

    /// Adds the columns and domains that have the type `key`.
    fn add_typed_objects(&self, key: &FullName, set: &mut DropSet) {
        for (name, domain) in self.model.domains() {
            if domain.base.named() == Some(key) {
                let description = format!("domain {}", describe_key(name));
                set.add_object(CatalogObject::Type(name.clone()), description);
            }
        }
        for (name, table) in self.model.tables() {
            for column in table.columns.iter().filter(|it| it.column_type.named() == Some(key)) {
                let description = format!("column {} of table {}", column.name, describe_key(name));
                set.add_object(CatalogObject::column(name, &column.name), description);
            }
        }
    }

    /// Adds a definition that depends on `dropped`.
    fn add_dependent(
        &mut self,
        definition: Definition,
        dropped: &CatalogObject,
        set: &mut DropSet,
    ) -> SqlResult<()> {
        let description = definition.describe();
        let parent = &definition.parent;
        let is_own_column =
            matches!(dropped, CatalogObject::Column { relation, .. } if relation == parent);
        match definition.kind {
            // As in PostgreSQL, a column takes its table's checks and indexes with it.
            DefinitionKind::Check | DefinitionKind::Index if is_own_column => {}
            DefinitionKind::Inert(PartKind::Index | PartKind::Statistics) if is_own_column => {}
            DefinitionKind::PartitionKey | DefinitionKind::DomainDefault => {
                set.blockers.push(description);
            }
            DefinitionKind::Generated => {
                set.add_object(CatalogObject::column(parent, &definition.name), description);
            }
            DefinitionKind::View => match self.model.find_materialized_view(parent) {
                Some(table) => {
                    let description = format!("materialized view {}", describe_key(table));
                    set.add_object(CatalogObject::Relation(table.clone()), description);
                }
                None => set.add_object(CatalogObject::Relation(parent.clone()), description),
            },
            DefinitionKind::Function => {
                let catalog = self.compile()?.catalog();
                if let Some(function) = definition.find_function(catalog) {
                    set.add_object(catalog.identify_function(function), description);
                }
            }
            _ => set.cascaded.push(description),
        }
        set.definitions.insert(definition);
        Ok(())
    }
}
