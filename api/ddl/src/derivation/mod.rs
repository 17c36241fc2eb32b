//! Derives the engine's records and the native definitions from a model.
//!
//! A derivation starts from an earlier one, and shares the tables that the difference between the
//! two models cannot affect. The result is the same as without the earlier one.

pub(crate) mod auth_grants;
pub(crate) mod codec;
mod collections;
mod differences;
pub(crate) mod foreign_keys;
pub(crate) mod index_forms;
mod names;
pub(crate) mod owner_roles;
pub(crate) mod partitions;
pub(crate) mod records;
mod role_access;
pub(crate) mod row_constraints;
mod search_indexes;
mod sequence_usage;
pub(crate) mod service_policies;
pub(crate) mod translate;
pub(crate) mod typed_records;
pub(crate) mod validate;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_engine::sql::SqlSchema;
use aerodb_proto::{Collection, SqlClosedAccess};
use serde_json::Value;

pub(crate) use collections::list_collections;

use crate::model::plan::{CollectionPlan, NoteKind, PlanNote};
use crate::model::{API_ROLES, CopyOnWrite, DefinitionModel, name_collection};
use crate::syntax::names::ObjectKey;
use crate::translation::{COLLECTIONS_MAX, REFERRERS_MAX, order_collections};
use differences::{TableDifferences, list_triggers};
use names::{NameGraph, NameHash};
use translate::{TranslationScope, translate_tables};

const FILES_COLLECTION: &str = "_objects";

/// A model with everything that is derived from it.
pub(crate) struct CatalogDerivation {
    pub(crate) model: DefinitionModel,
    pub(crate) compiled: CopyOnWrite<SqlSchema>,
    pub(crate) plan: NativePlan,
    pub(crate) tables: BTreeMap<ObjectKey, Arc<DerivedTable>>,
    /// The names on which the policies of files can depend.
    file_inputs: BTreeSet<NameHash>,
}

/// The native form of all tables, and of the policies of files.
#[derive(Debug, Default)]
pub(crate) struct NativePlan {
    /// Referenced collections come first.
    pub(crate) collections: Vec<Arc<CollectionPlan>>,
    pub(crate) file_policies: Vec<Value>,
    pub(crate) file_notes: Vec<PlanNote>,
    file_closed_access: Vec<SqlClosedAccess>,
    /// The notes that concern no single table.
    pub(crate) notes: Vec<PlanNote>,
}

/// What is derived for one table.
#[derive(Debug)]
pub(crate) struct DerivedTable {
    /// What the interpreter compiles.
    pub(crate) collection: Arc<Collection>,
    pub(crate) plan: Arc<CollectionPlan>,
    closed_access: Vec<SqlClosedAccess>,
    /// The names on which its translation can depend.
    inputs: BTreeSet<NameHash>,
}

impl CatalogDerivation {
    /// `compiled` is the compiled form of `model`.
    pub(crate) fn new(
        model: DefinitionModel,
        compiled: CopyOnWrite<SqlSchema>,
        earlier: Option<&Self>,
    ) -> Self {
        let mut derivation = Self {
            model,
            compiled,
            plan: NativePlan::default(),
            tables: BTreeMap::new(),
            file_inputs: BTreeSet::new(),
        };
        if let Some(earlier) = earlier {
            derivation.share_unaffected(earlier);
        }
        derivation.derive_missing(earlier);
        let plans = derivation.tables.values().map(|table| table.plan.clone());
        derivation.plan.collections = order_collections(plans.collect());
        derivation
    }

    /// How PostgreSQL responds to the operations that the policies leave closed.
    pub(crate) fn list_closed_access(&self) -> Vec<SqlClosedAccess> {
        let tables = self.tables.values().flat_map(|table| &table.closed_access);
        tables.chain(&self.plan.file_closed_access).cloned().collect()
    }

    /// Whether both derivations have the very same result for the table `key`.
    pub(crate) fn shares_table(&self, other: &Self, key: &ObjectKey) -> bool {
        let both = self.tables.get(key).zip(other.tables.get(key));
        both.is_some_and(|(own, other)| Arc::ptr_eq(own, other))
    }

    fn share_unaffected(&mut self, earlier: &Self) {
        let Some(differences) = TableDifferences::find(&earlier.model, &self.model) else { return };
        let has_same_roles =
            list_policy_roles(&earlier.model).keys().eq(list_policy_roles(&self.model).keys());
        if !has_same_roles
            || earlier.compiled.problems() != self.compiled.problems()
            || earlier.plan.notes.iter().any(|note| note.kind == NoteKind::Missing)
            || exceeds_cluster_limits(&earlier.model)
            || exceeds_cluster_limits(&self.model)
        {
            return;
        }
        let mut changed = differences::list_changed_code(earlier, self);
        changed.extend(differences.changed.iter().map(|(_, name)| NameHash::of(name)));
        for (key, table) in &earlier.tables {
            if !differences.stale.contains(key) && table.inputs.is_disjoint(&changed) {
                self.tables.insert(key.clone(), table.clone());
            }
        }
        if earlier.file_inputs.is_disjoint(&changed) {
            self.file_inputs.clone_from(&earlier.file_inputs);
            self.plan.file_policies.clone_from(&earlier.plan.file_policies);
            self.plan.file_notes.clone_from(&earlier.plan.file_notes);
            self.plan.file_closed_access.clone_from(&earlier.plan.file_closed_access);
        }
    }

    fn derive_missing(&mut self, earlier: Option<&Self>) {
        let model = &self.model;
        let graph = NameGraph::new(model, &self.compiled);
        let missing = model.tables.keys().filter(|key| !self.tables.contains_key(*key));
        let inputs: BTreeMap<_, _> = missing
            .map(|key| {
                (key, graph.list_inputs(&key.1, list_triggers(model, &name_collection(key))))
            })
            .collect();
        let mut needed: BTreeSet<NameHash> = inputs.values().flatten().copied().collect();
        let has_files = self.file_inputs.is_empty();
        if has_files {
            self.file_inputs = graph.list_inputs(names::FILES_TABLE, &model.service_triggers);
            needed.extend(&self.file_inputs);
        }
        let scope = TranslationScope {
            translated: inputs.keys().copied().collect(),
            described: list_described(model, &needed),
            has_files,
        };
        let translation = translate_tables(model, &self.compiled, &scope);
        let mut closed_access = BTreeMap::<String, Vec<SqlClosedAccess>>::new();
        for closed in translation.closed_access {
            closed_access.entry(closed.collection.clone()).or_default().push(closed);
        }
        let plans = translation.collections.into_iter().map(|plan| (plan.name.clone(), plan));
        let mut plans: BTreeMap<_, _> = plans.collect();
        let collections: BTreeMap<_, _> =
            model.tables.keys().zip(list_collections(model, earlier)).collect();
        for (key, inputs) in inputs {
            let name = name_collection(key);
            let Some(plan) = plans.remove(&name) else { continue };
            let table = DerivedTable {
                collection: collections[key].clone(),
                plan: Arc::new(plan),
                closed_access: closed_access.remove(&name).unwrap_or_default(),
                inputs,
            };
            self.tables.insert(key.clone(), Arc::new(table));
        }
        self.plan.notes = translation.notes;
        if has_files {
            self.plan.file_policies = translation.file_policies;
            self.plan.file_notes = translation.file_notes;
            self.plan.file_closed_access =
                closed_access.remove(FILES_COLLECTION).unwrap_or_default();
        }
    }
}

/// The tables that a translation with these inputs has to know.
fn list_described<'m>(
    model: &'m DefinitionModel,
    inputs: &BTreeSet<NameHash>,
) -> BTreeSet<&'m ObjectKey> {
    // A policy for `authenticated` excludes the roles that the policies of any table name.
    let mut described: BTreeSet<_> = list_policy_roles(model).into_values().flatten().collect();
    for (key, table) in &model.tables {
        if inputs.contains(&NameHash::of(&key.1)) {
            described.insert(key);
            described.extend(table.foreign_keys.iter().map(|foreign_key| &foreign_key.table));
        }
    }
    described
}

/// The roles that policies name, each with one table that has such a policy, or none for files.
fn list_policy_roles(model: &DefinitionModel) -> BTreeMap<&str, Option<&ObjectKey>> {
    let tables = model.tables.iter().map(|(key, table)| (Some(key), &table.policies));
    let mut roles = BTreeMap::new();
    for (key, policies) in tables.chain([(None, &model.file_policies)]) {
        for role in policies.iter().flat_map(|policy| &policy.roles) {
            if !API_ROLES.contains(&role.as_str()) {
                roles.insert(role.as_str(), key);
            }
        }
    }
    roles
}

/// Whether a limit may apply that only a translation of all tables reports.
fn exceeds_cluster_limits(model: &DefinitionModel) -> bool {
    let mut referrers = BTreeMap::<&ObjectKey, usize>::new();
    for foreign_key in model.tables.values().flat_map(|table| &table.foreign_keys) {
        *referrers.entry(&foreign_key.table).or_default() += 1;
    }
    model.tables.len() + model.native_collections.len() > COLLECTIONS_MAX
        || referrers.values().any(|count| *count > REFERRERS_MAX)
}
