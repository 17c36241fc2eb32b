//! A uniform view of all SQL that the model stores as text: policy conditions, defaults, checks,
//! view queries and so on. Renames and drops use it to find, rewrite and remove such SQL.

use std::collections::BTreeSet;

use aerodb_sql::catalog::names::{CatalogObject, ObjectRename};
use aerodb_sql::{CodeFacts, FullName};

use crate::model::table_parts::PolicyStatement;
use crate::model::{
    DefinitionModel, ModelCheck, ModelTable, ObjectPart, PartKind, ValueSource, describe_key,
    is_key,
};
use crate::syntax::signatures::find_signature;
use crate::syntax::triggers::TriggerParts;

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
    /// Statistics, or an index or policy of a partition, whose table is then the parent.
    Inert(PartKind),
}

/// One stored expression, query or statement. A policy or an index can have several.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Definition {
    pub(crate) kind: DefinitionKind,
    /// The table or domain that it belongs to, or the view. It is empty for functions and triggers,
    /// which their source identifies.
    pub(crate) parent: FullName,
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
            DefinitionKind::Index | DefinitionKind::Inert(PartKind::Index) => {
                format!("index {name}")
            }
            DefinitionKind::Inert(PartKind::Policy) => {
                format!("policy \"{name}\" on a partition of table {parent}")
            }
            DefinitionKind::Inert(_) => format!("statistics object {name}"),
            DefinitionKind::PartitionKey => format!("the partition key of table {parent}"),
            DefinitionKind::DomainDefault => format!("the default of domain {parent}"),
            DefinitionKind::DomainCheck => format!("constraint {name} of domain {parent}"),
            DefinitionKind::View => format!("view {parent}"),
            DefinitionKind::Function => format!("function {}", find_signature(&self.source)),
            DefinitionKind::Trigger => match TriggerParts::read(&self.source) {
                Ok(trigger) => format!("trigger {}", trigger.name),
                Err(_) => "a trigger".to_owned(),
            },
        }
    }

    /// Returns the tables and functions that the SQL uses, including inside a function body.
    pub(crate) fn collect_facts(&self) -> CodeFacts {
        match self.kind {
            DefinitionKind::View | DefinitionKind::Function | DefinitionKind::Trigger => {
                CodeFacts::of_script(&self.source)
            }
            _ => CodeFacts::of_expression(&self.source),
        }
    }

    /// Returns the column of a default or generation expression.
    pub(super) fn find_column(&self) -> Option<CatalogObject> {
        matches!(self.kind, DefinitionKind::Default | DefinitionKind::Generated)
            .then(|| CatalogObject::column(&self.parent, &self.name))
    }

    /// Whether it is a part of `object`, and so is dropped with it.
    pub(super) fn belongs_to(&self, object: &CatalogObject) -> bool {
        match object {
            CatalogObject::Relation(key) if self.kind == DefinitionKind::Trigger => {
                TriggerParts::read(&self.source).is_ok_and(|trigger| trigger.table == *key)
            }
            CatalogObject::Relation(key) | CatalogObject::Type(key) => self.parent == *key,
            _ => self.find_column().as_ref() == Some(object),
        }
    }

    /// Applies `rename` to the parent and the name. The source is rewritten separately.
    pub(super) fn follow(&mut self, rename: &ObjectRename) {
        if self.find_column().as_ref() == Some(&rename.from) {
            rename.to.name().clone_into(&mut self.name);
        }
        rename.follow_key(&mut self.parent);
    }
}

impl DefinitionModel {
    /// Calls `visit` with the kind, parent, name and source of each definition. It skips the
    /// tables, views, functions and triggers that are known to be the same in `other`.
    fn visit_definitions(
        &self,
        other: &Self,
        visit: &mut dyn FnMut(DefinitionKind, &FullName, &str, &str),
    ) {
        // Equal tables can differ in their inert parts, so only a shared one is skipped.
        let keys = self.tables().list_differences(other.tables(), ModelTable::is_shared_with);
        let unshared: Vec<_> =
            keys.into_iter().filter_map(|key| self.tables().get_key_value(key)).collect();
        let objects = FullName::new("storage", "objects");
        let tables = unshared.iter().map(|&(key, table)| (key, &table.policies));
        let services = self.service_policies.iter();
        for (key, policies) in tables.chain(services).chain([(&objects, &self.file_policies)]) {
            for policy in policies {
                for source in policy.using.iter().chain(&policy.check) {
                    visit(DefinitionKind::Policy, key, &policy.name, source);
                }
            }
        }
        for &(key, table) in &unshared {
            for column in &table.columns {
                let (kind, source) = match &column.source {
                    ValueSource::Default(source) => (DefinitionKind::Default, source),
                    ValueSource::Generated(source) => (DefinitionKind::Generated, source),
                    _ => continue,
                };
                visit(kind, key, &column.name, source);
            }
            for check in &table.checks {
                visit(DefinitionKind::Check, key, &check.name, &check.expression);
            }
            for index in &table.indexes {
                let expressions = index.keys.iter().filter(|part| part.is_expression);
                for source in expressions.map(|part| &part.source).chain(&index.condition) {
                    visit(DefinitionKind::Index, key, &index.name, source);
                }
            }
            let holders = table.list_shared_partitions().chain([key]);
            for inert in holders.flat_map(|holder| self.list_inert_parts(holder)) {
                for source in inert.expressions.iter().filter(|source| !source.is_empty()) {
                    visit(DefinitionKind::Inert(inert.part.kind), key, &inert.part.name, source);
                }
            }
            if let Some(partitioning) = &table.partitioning {
                visit(DefinitionKind::PartitionKey, key, "", &partitioning.key);
            }
        }
        for (key, domain) in self.domains() {
            if let Some(source) = &domain.default {
                visit(DefinitionKind::DomainDefault, key, "", source);
            }
            for check in &domain.checks {
                visit(DefinitionKind::DomainCheck, key, &check.name, &check.expression);
            }
        }
        let views =
            self.views().list_differences(other.views(), |left, right| left.query == right.query);
        for (key, view) in views.into_iter().filter_map(|key| self.views().get_key_value(key)) {
            visit(DefinitionKind::View, key, "", &view.query);
        }
        let no_parent = FullName::default();
        if self.functions != other.functions {
            for function in self.functions.iter() {
                visit(DefinitionKind::Function, &no_parent, "", &function.source);
            }
        }
        let collections = self.triggers.list_differences(&other.triggers, PartialEq::eq);
        let triggers = collections.into_iter().filter_map(|name| self.triggers.get(name)).flatten();
        for trigger in triggers.chain(&self.service_triggers) {
            visit(DefinitionKind::Trigger, &no_parent, "", &trigger.source);
        }
    }

    /// Returns the stored SQL strings that have the kind, parent and name of `definition`, for
    /// rewriting. Returns `None` if its parent has been dropped.
    pub(super) fn edit_sources(&mut self, definition: &Definition) -> Option<Vec<&mut String>> {
        let Definition { kind, parent, name, .. } = definition;
        Some(match kind {
            DefinitionKind::Policy => {
                let policy = self.find_policies(parent)?.iter_mut().find(|it| it.name == *name)?;
                policy.using.iter_mut().chain(&mut policy.check).collect()
            }
            DefinitionKind::Default | DefinitionKind::Generated => {
                match &mut self
                    .objects
                    .tables_mut()
                    .get_mut(parent)?
                    .require_column(name)
                    .ok()?
                    .source
                {
                    ValueSource::Default(source) | ValueSource::Generated(source) => vec![source],
                    _ => Vec::new(),
                }
            }
            DefinitionKind::Check => {
                edit_checks(&mut self.objects.tables_mut().get_mut(parent)?.checks, name)
            }
            DefinitionKind::Index => {
                let indexes = &mut self.objects.tables_mut().get_mut(parent)?.indexes;
                let index = indexes.iter_mut().find(|it| it.name == *name)?;
                let expressions = index.keys.iter_mut().filter(|part| part.is_expression);
                expressions.map(|part| &mut part.source).chain(&mut index.condition).collect()
            }
            DefinitionKind::PartitionKey => {
                vec![&mut self.objects.tables_mut().get_mut(parent)?.partitioning.as_mut()?.key]
            }
            DefinitionKind::DomainDefault => {
                vec![self.objects.domains_mut().get_mut(parent)?.default.as_mut()?]
            }
            DefinitionKind::DomainCheck => {
                edit_checks(&mut self.objects.domains_mut().get_mut(parent)?.checks, name)
            }
            DefinitionKind::Inert(kind) => {
                self.edit_inert_sources(parent, &ObjectPart::new(*kind, name))
            }
            DefinitionKind::View => vec![&mut self.objects.views_mut().get_mut(parent)?.query],
            DefinitionKind::Function => {
                self.functions.iter_mut().map(|it| &mut it.source).collect()
            }
            DefinitionKind::Trigger => {
                let all = self.triggers.values_mut().flatten().chain(&mut self.service_triggers);
                all.map(|trigger| &mut trigger.source).collect()
            }
        })
    }

    /// The definitions that have an effect, and whose kind and source pass `is_wanted`.
    pub(crate) fn list_definitions(
        &self,
        mut is_wanted: impl FnMut(DefinitionKind, &str) -> bool,
    ) -> Vec<Definition> {
        self.select_definitions(&Self::default(), |kind, source| {
            !matches!(kind, DefinitionKind::Inert(_)) && is_wanted(kind, source)
        })
    }

    /// The definitions, including inert ones, that `other` may lack.
    pub(super) fn list_unshared_definitions(&self, other: &Self) -> BTreeSet<Definition> {
        self.select_definitions(other, |_, _| true).into_iter().collect()
    }

    fn select_definitions(
        &self,
        other: &Self,
        mut is_wanted: impl FnMut(DefinitionKind, &str) -> bool,
    ) -> Vec<Definition> {
        let mut found = Vec::new();
        self.visit_definitions(other, &mut |kind, parent, name, source| {
            if is_wanted(kind, source) {
                found.push(Definition {
                    kind,
                    parent: parent.clone(),
                    name: name.to_owned(),
                    source: source.to_owned(),
                });
            }
        });
        found
    }

    fn find_policies(&mut self, key: &FullName) -> Option<&mut Vec<PolicyStatement>> {
        if is_key(key, "storage", "objects") {
            return Some(&mut self.file_policies);
        }
        let table = self.objects.tables_mut().get_mut(key);
        table.map(|table| &mut table.policies).or(self.service_policies.get_mut(key))
    }

    /// Removes the policy, constraint, default or routine that has this definition. `None` if its
    /// parent is already gone.
    pub(super) fn remove_definition(&mut self, definition: &Definition) -> Option<()> {
        let Definition { kind, parent, name, source } = definition;
        match kind {
            DefinitionKind::Policy => self.find_policies(parent)?.retain(|it| it.name != *name),
            DefinitionKind::Default => {
                self.objects.tables_mut().get_mut(parent)?.require_column(name).ok()?.source =
                    ValueSource::Plain;
            }
            DefinitionKind::Check => {
                self.objects
                    .tables_mut()
                    .get_mut(parent)?
                    .checks
                    .retain(|check| check.name != *name);
            }
            DefinitionKind::Index => {
                self.objects
                    .tables_mut()
                    .get_mut(parent)?
                    .indexes
                    .retain(|index| index.name != *name);
            }
            DefinitionKind::DomainCheck => {
                self.objects
                    .domains_mut()
                    .get_mut(parent)?
                    .checks
                    .retain(|check| check.name != *name);
            }
            DefinitionKind::Function => self.functions.retain(|it| it.source != *source),
            DefinitionKind::Trigger => {
                for triggers in self.triggers.values_mut().chain([&mut self.service_triggers]) {
                    triggers.retain(|trigger| trigger.source != *source);
                }
            }
            DefinitionKind::Inert(kind) => {
                self.remove_inert_uses(parent, &ObjectPart::new(*kind, name), source);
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

fn edit_checks<'c>(checks: &'c mut [ModelCheck], name: &str) -> Vec<&'c mut String> {
    checks.iter_mut().filter(|it| it.name == name).map(|it| &mut it.expression).collect()
}
