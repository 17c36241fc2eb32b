//! The dependency graph: what each definition is bound to, and the dependents of each object.
//!
//! The graph outlives plans. It catches up with a model by binding only the new definitions and the
//! dependents of changed objects, so it also follows deploys, restores and other nodes' changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use aerodb_sql::catalog::names::{BoundNames, CatalogObject};
use aerodb_sql::{SqlCatalog, SqlResult};

use super::definitions::{Definition, DefinitionKind};
use crate::model::DefinitionModel;

/// A graph that successive plans share.
#[derive(Clone, Default)]
pub(crate) struct SharedDependencies(Arc<Mutex<DependencyGraph>>);

impl SharedDependencies {
    /// Passes the graph of `model`, whose compiled form is `catalog`, to `inspect`.
    pub(super) fn read<T>(
        &self,
        model: &DefinitionModel,
        catalog: &SqlCatalog,
        inspect: impl FnOnce(&DependencyGraph) -> T,
    ) -> T {
        let mut shared = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // A panic leaves an empty graph, instead of one that is partly updated.
        let mut graph = std::mem::take(&mut *shared);
        graph.catch_up(model, catalog);
        *shared = graph;
        inspect(&shared)
    }
}

/// What a definition depends on.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum DependencyTarget {
    /// The relations, types and functions that have this unqualified name.
    Named(String),
    /// Any object, because the definition is invalid or has an unresolved name.
    Unknown,
}

/// A definition, and what its names refer to.
pub(super) struct BoundDefinition {
    pub(super) definition: Definition,
    pub(super) names: SqlResult<Arc<BoundNames>>,
}

#[derive(Default)]
pub(super) struct DependencyGraph {
    /// The definitions that it describes, and their compiled form.
    model: DefinitionModel,
    catalog: SqlCatalog,
    bindings: BTreeMap<Arc<Definition>, SqlResult<Arc<BoundNames>>>,
    dependents: BTreeMap<DependencyTarget, BTreeSet<Arc<Definition>>>,
}

impl DependencyGraph {
    /// Returns `None` if the model lacks `definition`.
    pub(super) fn find_names(
        &self,
        definition: &Definition,
    ) -> Option<&SqlResult<Arc<BoundNames>>> {
        self.bindings.get(definition)
    }

    /// The definitions whose meaning can change if `objects` are added, renamed or dropped.
    pub(super) fn list_affected(&self, objects: &[CatalogObject]) -> Vec<BoundDefinition> {
        // The name of a column counts too, because `t.f` can be a call of the function `f`.
        let names = objects.iter().flat_map(|object| [object.key().name.as_str(), object.name()]);
        let affected = self.list_dependents(names.map(str::to_owned).collect());
        let bound = affected.into_iter().map(|definition| BoundDefinition {
            names: self.bindings[&definition].clone(),
            definition: Arc::unwrap_or_clone(definition),
        });
        bound.collect()
    }

    fn list_dependents(&self, names: BTreeSet<String>) -> BTreeSet<Arc<Definition>> {
        let unknown = (!names.is_empty()).then_some(DependencyTarget::Unknown);
        let dependencies = names.into_iter().map(DependencyTarget::Named).chain(unknown);
        dependencies.filter_map(|it| self.dependents.get(&it)).flatten().cloned().collect()
    }

    fn catch_up(&mut self, model: &DefinitionModel, catalog: &SqlCatalog) {
        let before = self.model.list_unshared_definitions(model);
        let after = model.list_unshared_definitions(&self.model);
        for dropped in before.difference(&after) {
            self.remove(dropped);
        }
        let mut unbound = match catalog.list_changed_names(&self.catalog) {
            Some(names) => self.list_dependents(names),
            None => self.bindings.keys().cloned().collect(),
        };
        unbound.extend(after.difference(&before).cloned().map(Arc::new));
        for definition in unbound {
            self.remove(&definition);
            let names = definition.bind(model, catalog).map(Arc::new);
            for dependency in list_dependencies(&definition, &names) {
                self.dependents.entry(dependency).or_default().insert(definition.clone());
            }
            self.bindings.insert(definition, names);
        }
        self.model.clone_from(model);
        self.catalog.clone_from(catalog);
    }

    fn remove(&mut self, definition: &Definition) {
        let Some(names) = self.bindings.remove(definition) else { return };
        for dependency in list_dependencies(definition, &names) {
            let Some(dependents) = self.dependents.get_mut(&dependency) else { continue };
            dependents.remove(definition);
            if dependents.is_empty() {
                self.dependents.remove(&dependency);
            }
        }
    }
}

fn list_dependencies(
    definition: &Definition,
    names: &SqlResult<Arc<BoundNames>>,
) -> Vec<DependencyTarget> {
    let mut used = match names {
        Ok(names) if names.is_complete() => names.list_object_names(),
        _ => return vec![DependencyTarget::Unknown],
    };
    // These are bound to the type of their column or domain, which they do not name.
    if matches!(
        definition.kind,
        DefinitionKind::Default | DefinitionKind::DomainDefault | DefinitionKind::DomainCheck
    ) {
        used.insert(&definition.parent.name);
    }
    used.into_iter().map(|name| DependencyTarget::Named(name.to_owned())).collect()
}
