//! The dependency graph, which tells renames and drops which definitions use an object. A
//! *definition* here is a piece of stored SQL, such as a view's query, a default or a policy. To
//! *bind* it is to resolve the names in it.
//!
//! The graph is cached between DDL statements. Before each use it is compared with the current
//! model, and only the new definitions and the dependents of changed objects are bound again. It
//! therefore stays correct after deploys, restores and changes made through other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use aerodb_sql::catalog::names::{BoundNames, CatalogObject};
use aerodb_sql::{SqlCatalog, SqlResult};

use super::definitions::{Definition, DefinitionKind};
use crate::model::DefinitionModel;

/// A handle to the graph that is cached between DDL statements.
#[derive(Clone, Default)]
pub(crate) struct SharedDependencies(Arc<Mutex<DependencyGraph>>);

impl SharedDependencies {
    /// Brings the graph up to date with `model`, whose compiled form is `catalog`, and passes it to
    /// `inspect`.
    pub(super) fn read<T>(
        &self,
        model: &DefinitionModel,
        catalog: &SqlCatalog,
        inspect: impl FnOnce(&DependencyGraph) -> T,
    ) -> T {
        let mut shared = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // Take the graph out while updating it, so that a panic leaves an empty graph instead of a
        // partly updated one.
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
    /// The model for which the graph was last updated. `catalog` is its compiled form.
    model: DefinitionModel,
    catalog: SqlCatalog,
    /// What the names in each definition resolve to, or the error from binding it.
    bindings: BTreeMap<Arc<Definition>, SqlResult<Arc<BoundNames>>>,
    /// The reverse of `bindings`: the definitions that use each name.
    dependents: BTreeMap<DependencyTarget, BTreeSet<Arc<Definition>>>,
}

impl DependencyGraph {
    /// Returns what the names in `definition` resolve to, or `None` if it is not in the model.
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

    /// The definitions that use one of `names`, and those whose dependencies are unknown.
    fn list_dependents(&self, names: BTreeSet<String>) -> BTreeSet<Arc<Definition>> {
        let unknown = (!names.is_empty()).then_some(DependencyTarget::Unknown);
        let dependencies = names.into_iter().map(DependencyTarget::Named).chain(unknown);
        dependencies.filter_map(|it| self.dependents.get(&it)).flatten().cloned().collect()
    }

    /// Updates the graph to describe `model`. It removes the dropped definitions, and binds the new
    /// ones and those that use a changed object.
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

/// The keys under which `definition` is listed in `dependents`, given the result of binding it.
fn list_dependencies(
    definition: &Definition,
    names: &SqlResult<Arc<BoundNames>>,
) -> Vec<DependencyTarget> {
    let mut used = match names {
        Ok(names) if names.is_complete() => names.list_object_names(),
        _ => return vec![DependencyTarget::Unknown],
    };
    // A default or a domain check depends on the type of its column or domain without naming it, so
    // it also depends on the table or domain that contains it.
    if matches!(
        definition.kind,
        DefinitionKind::Default | DefinitionKind::DomainDefault | DefinitionKind::DomainCheck
    ) {
        used.insert(&definition.parent.name);
    }
    used.into_iter().map(|name| DependencyTarget::Named(name.to_owned())).collect()
}
