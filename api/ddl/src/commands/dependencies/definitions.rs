//! Lists, replaces and removes the pieces of SQL that a model stores.

use aerodb_sql::CodeFacts;
use aerodb_sql::names::{CatalogObject, ObjectRename};

use crate::model::source_schema::PolicyStatement;
use crate::model::{DefinitionModel, ValueSource, describe_key, is_key};
use crate::syntax::names::ObjectKey;
use crate::syntax::signatures::find_signature;
use crate::syntax::triggers::read_plain_trigger;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DefinitionKind {
    Policy,
    Default,
    Generated,
    Check,
    Index,
    PartitionKey,
    DomainDefault,
    DomainCheck,
    View,
    Function,
    Trigger,
}

/// One stored expression, query or statement. A policy or an index can have several.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Definition {
    pub(crate) kind: DefinitionKind,
    /// The table or domain that it belongs to, or the view. It is empty for functions and triggers,
    /// which their source identifies.
    pub(crate) parent: ObjectKey,
    /// The name of the policy, column, constraint or index.
    pub(crate) name: String,
    pub(crate) source: String,
}

impl Definition {
    pub(crate) fn describe(&self) -> String {
        let name = &self.name;
        let parent = describe_key(&self.parent);
        match self.kind {
            DefinitionKind::Policy => format!("policy \"{name}\" on table {parent}"),
            DefinitionKind::Default => format!("the default of column {name} of table {parent}"),
            DefinitionKind::Generated => format!("column {name} of table {parent}"),
            DefinitionKind::Check => format!("constraint {name} on table {parent}"),
            DefinitionKind::Index => format!("index {name}"),
            DefinitionKind::PartitionKey => format!("the partition key of table {parent}"),
            DefinitionKind::DomainDefault => format!("the default of domain {parent}"),
            DefinitionKind::DomainCheck => format!("constraint {name} of domain {parent}"),
            DefinitionKind::View => format!("view {parent}"),
            DefinitionKind::Function => format!("function {}", find_signature(&self.source)),
            DefinitionKind::Trigger => match read_plain_trigger(&self.source) {
                Ok(trigger) => format!("trigger {}", trigger.name),
                Err(_) => "a trigger".to_owned(),
            },
        }
    }

    /// What it reads and calls, including in a body that is bound only when it runs.
    pub(crate) fn collect_facts(&self) -> CodeFacts {
        match self.kind {
            DefinitionKind::View | DefinitionKind::Function | DefinitionKind::Trigger => {
                CodeFacts::of_script(&self.source)
            }
            _ => CodeFacts::of_expression(&self.source),
        }
    }

    /// The column whose values it computes.
    pub(super) fn find_column(&self) -> Option<CatalogObject> {
        matches!(self.kind, DefinitionKind::Default | DefinitionKind::Generated)
            .then(|| CatalogObject::column(&self.parent, &self.name))
    }

    /// Whether it is a part of `object`, and so is dropped with it.
    pub(super) fn belongs_to(&self, object: &CatalogObject) -> bool {
        match object {
            CatalogObject::Relation(key) if self.kind == DefinitionKind::Trigger => {
                read_plain_trigger(&self.source).is_ok_and(|trigger| trigger.table == *key)
            }
            CatalogObject::Relation(key) | CatalogObject::Type(key) => self.parent == *key,
            _ => self.find_column().as_ref() == Some(object),
        }
    }

    /// Updates where it is stored, but not its source.
    pub(super) fn follow(&mut self, rename: &ObjectRename) {
        if self.find_column().as_ref() == Some(&rename.from) {
            rename.to.name().clone_into(&mut self.name);
        }
        rename.follow_key(&mut self.parent);
    }
}

impl DefinitionModel {
    /// Calls `visit` with the kind, parent, name and source of each definition.
    pub(super) fn visit_definitions(
        &mut self,
        visit: &mut dyn FnMut(DefinitionKind, &ObjectKey, &str, &mut String),
    ) {
        let objects = ("storage".to_owned(), "objects".to_owned());
        let tables = self.tables.iter_mut().map(|(key, table)| (key, &mut table.policies));
        let services = self.service_policies.iter_mut();
        for (key, policies) in tables.chain(services).chain([(&objects, &mut self.file_policies)]) {
            for policy in policies {
                for source in policy.using.iter_mut().chain(&mut policy.check) {
                    visit(DefinitionKind::Policy, key, &policy.name, source);
                }
            }
        }
        for (key, table) in &mut self.tables {
            for column in &mut table.columns {
                let (kind, source) = match &mut column.source {
                    ValueSource::Default(source) => (DefinitionKind::Default, source),
                    ValueSource::Generated(source) => (DefinitionKind::Generated, source),
                    _ => continue,
                };
                visit(kind, key, &column.name, source);
            }
            for check in &mut table.checks {
                visit(DefinitionKind::Check, key, &check.name, &mut check.expression);
            }
            for index in &mut table.indexes {
                let expressions = index.keys.iter_mut().filter(|part| part.is_expression);
                for source in expressions.map(|part| &mut part.source).chain(&mut index.condition) {
                    visit(DefinitionKind::Index, key, &index.name, source);
                }
            }
            if let Some(partitioning) = &mut table.partitioning {
                visit(DefinitionKind::PartitionKey, key, "", &mut partitioning.key);
            }
        }
        for (key, domain) in &mut self.domains {
            if let Some(source) = &mut domain.default {
                visit(DefinitionKind::DomainDefault, key, "", source);
            }
            for check in &mut domain.checks {
                visit(DefinitionKind::DomainCheck, key, &check.name, &mut check.expression);
            }
        }
        for (key, view) in &mut self.views {
            visit(DefinitionKind::View, key, "", &mut view.query);
        }
        let no_parent = ObjectKey::default();
        for function in &mut self.functions {
            visit(DefinitionKind::Function, &no_parent, "", &mut function.source);
        }
        for source in self.triggers.values_mut().flatten().chain(&mut self.service_triggers) {
            visit(DefinitionKind::Trigger, &no_parent, "", source);
        }
    }

    /// The definitions whose kind and source pass `is_wanted`.
    pub(crate) fn list_definitions(
        &mut self,
        mut is_wanted: impl FnMut(DefinitionKind, &str) -> bool,
    ) -> Vec<Definition> {
        // A visit copies every table. The originals stay shared, and so are cheap to compare.
        let tables = self.tables.clone();
        let mut found = Vec::new();
        self.visit_definitions(&mut |kind, parent, name, source| {
            if is_wanted(kind, source) {
                found.push(Definition {
                    kind,
                    parent: parent.clone(),
                    name: name.to_owned(),
                    source: source.clone(),
                });
            }
        });
        self.tables = tables;
        found
    }

    fn find_policies(&mut self, key: &ObjectKey) -> Option<&mut Vec<PolicyStatement>> {
        if is_key(key, "storage", "objects") {
            return Some(&mut self.file_policies);
        }
        let table = self.tables.get_mut(key);
        table.map(|table| &mut table.policies).or(self.service_policies.get_mut(key))
    }

    /// Removes the policy, constraint, default or routine that has this definition. `None` if its
    /// parent is already gone.
    pub(super) fn remove_definition(&mut self, definition: &Definition) -> Option<()> {
        let Definition { kind, parent, name, source } = definition;
        match kind {
            DefinitionKind::Policy => self.find_policies(parent)?.retain(|it| it.name != *name),
            DefinitionKind::Default => {
                self.tables.get_mut(parent)?.require_column(name).ok()?.source = ValueSource::Plain;
            }
            DefinitionKind::Check => {
                self.tables.get_mut(parent)?.checks.retain(|check| check.name != *name);
            }
            DefinitionKind::Index => {
                self.tables.get_mut(parent)?.indexes.retain(|index| index.name != *name);
            }
            DefinitionKind::DomainCheck => {
                self.domains.get_mut(parent)?.checks.retain(|check| check.name != *name);
            }
            DefinitionKind::Function => self.functions.retain(|it| it.source != *source),
            DefinitionKind::Trigger => {
                for triggers in self.triggers.values_mut().chain([&mut self.service_triggers]) {
                    triggers.retain(|trigger| trigger != source);
                }
            }
            // These go only together with their column, table, domain or view.
            DefinitionKind::Generated
            | DefinitionKind::PartitionKey
            | DefinitionKind::DomainDefault
            | DefinitionKind::View => {}
        }
        Some(())
    }
}
