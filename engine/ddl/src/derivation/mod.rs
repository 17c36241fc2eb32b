//! Computes everything that follows from a model of SQL definitions: the *records* from which the
//! interpreter compiles its catalog, and each table's *translation* into the JSON Schema, indexes,
//! references and policies of a collection.
//!
//! This is incremental. A new [`CatalogDerivation`] reuses the tables of an earlier one that the
//! change cannot affect. The result is the same as if everything were computed again.

pub(crate) mod auth_grants;
pub(crate) mod codec;
mod compilation;
mod differences;
pub(crate) mod foreign_keys;
pub(crate) mod index_forms;
mod login_access;
mod names;
mod native_table;
pub(crate) mod owner_roles;
pub(crate) mod partitions;
pub(crate) mod records;
mod role_access;
pub(crate) mod row_constraints;
mod search_indexes;
mod sequence_usage;
pub(crate) mod service_policies;
mod table_entries;
pub(crate) mod typed_records;
pub(crate) mod validate;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use aerodb_engine::sql::SqlSchema;
use aerodb_proto::Collection;
use aerodb_sql::FullName;
use aerodb_sql::base::SharedMap;

pub(crate) use compilation::ModelCompilation;
pub(crate) use differences::{is_local_change, list_different_keys};
pub(crate) use native_table::TableTranslation;

use crate::model::plan::{NoteKind, PlanNote};
use crate::model::{DefinitionModel, format_origin};
use crate::translation::policies::{DatabaseFacts, FilterUse, list_user_roles};
use crate::translation::references::{REFERRERS_MAX, list_distinct_keys, report_too_many};
use differences::{TableDifferences, list_triggers};
use names::{NameGraph, NameHash};
use native_table::{find_layout, translate_files, translate_table};

/// The maximum work, roughly in expressions, for translating the policies of one table.
const POLICY_STEPS_MAX: usize = 1_000_000;

/// A model with everything that is derived from it.
pub(crate) struct CatalogDerivation {
    pub(crate) compilation: Arc<ModelCompilation>,
    pub(crate) tables: SharedMap<FullName, Arc<DerivedTable>>,
    /// Pairs each name with the tables that have it among their inputs.
    users: SharedMap<(NameHash, FullName), ()>,
    /// The tables with a constraint that a generated trigger enforces.
    pub(crate) constrained: SharedMap<FullName, ()>,
    /// The policies of `storage.objects`.
    pub(crate) files: Arc<TableTranslation>,
    /// The notes that concern no single table.
    pub(crate) notes: Vec<PlanNote>,
    graph: NameGraph,
    /// The names on which the policies of files can depend.
    file_inputs: BTreeSet<NameHash>,
    /// The custom roles. They affect all tables, because policies for `authenticated` exclude them.
    user_roles: BTreeSet<String>,
    /// Whether `REFERRERS_MAX` or `POLICY_STEPS_MAX` was exceeded. One table's result can then
    /// depend on unrelated tables, so no result is reused.
    has_reached_limit: bool,
}

/// What is derived for one table.
#[derive(Debug)]
pub(crate) struct DerivedTable {
    /// The table's description, from which the interpreter's catalog is compiled.
    pub(crate) collection: Arc<Collection>,
    pub(crate) translation: TableTranslation,
    /// The names on which its translation can depend.
    inputs: BTreeSet<NameHash>,
}

impl Deref for CatalogDerivation {
    type Target = ModelCompilation;

    fn deref(&self) -> &ModelCompilation {
        &self.compilation
    }
}

impl CatalogDerivation {
    /// Derives all tables of `compilation`, reusing the unaffected ones of `earlier`.
    pub(crate) fn new(compilation: Arc<ModelCompilation>, earlier: Option<&Self>) -> Self {
        let model = &compilation.model;
        let earlier = earlier.filter(|earlier| !earlier.has_reached_limit);
        let base = earlier.and_then(|it| Some((it, TableDifferences::find(&it.model, model)?)));
        let excess_references = match &base {
            Some((_, differences)) if !may_exceed_references(model, differences) => BTreeMap::new(),
            _ => list_excess_references(model),
        };
        let user_roles = match &base {
            Some((earlier, _)) if names_same_roles(&earlier.model, model) => {
                earlier.user_roles.clone()
            }
            _ => model.list_user_roles(),
        };
        let mut derivation = Self {
            user_roles,
            compilation: compilation.clone(),
            tables: SharedMap::default(),
            users: SharedMap::default(),
            constrained: SharedMap::default(),
            graph: NameGraph::default(),
            files: Arc::default(),
            notes: Vec::new(),
            file_inputs: BTreeSet::new(),
            has_reached_limit: !excess_references.is_empty(),
        };
        let affected = if let Some((earlier, differences)) = &base
            && earlier.user_roles == derivation.user_roles
            && earlier.compiled.problems() == compilation.compiled.problems()
            && !derivation.has_reached_limit
        {
            derivation.share_unaffected(earlier, differences)
        } else {
            derivation.graph.update_code(model, &compilation.compiled, None);
            for key in model.tables().keys() {
                derivation.graph.update_table(model, key);
            }
            model.tables().keys().collect()
        };
        derivation.derive_affected(&affected, excess_references);
        derivation
    }

    /// Compiles and derives `model`, which is a variant of this one's.
    pub(crate) fn derive_variant(&self, model: DefinitionModel, previous: &SqlSchema) -> Self {
        let compilation = ModelCompilation::new(model, Some(&*self.compilation), Some(previous));
        Self::new(Arc::new(compilation), Some(self))
    }

    /// The table that `collection` stores.
    pub(crate) fn find_table(&self, collection: &str) -> Option<(&FullName, &TableTranslation)> {
        let (key, _) = self.model.find_stored_in(collection)?;
        Some((key, &self.tables.get(key)?.translation))
    }

    /// Whether one derivation has reused the other's result for the table `key`.
    pub(crate) fn shares_table(&self, other: &Self, key: &FullName) -> bool {
        let both = self.tables.get(key).zip(other.tables.get(key));
        both.is_some_and(|(own, other)| Arc::ptr_eq(own, other))
    }

    /// The tables whose results are not shared with `other`, and so may differ.
    pub(crate) fn list_unshared<'d>(
        &'d self,
        other: &'d Self,
    ) -> impl Iterator<Item = (&'d FullName, &'d Arc<DerivedTable>)> {
        let different = self.tables.list_differences(&other.tables, Arc::ptr_eq);
        different.into_iter().filter_map(|key| self.tables.get_key_value(key))
    }

    /// Takes over the results of `earlier`, and returns the tables whose inputs have changed.
    fn share_unaffected<'m>(
        &mut self,
        earlier: &'m Self,
        differences: &TableDifferences<'m>,
    ) -> BTreeSet<&'m FullName> {
        let ModelCompilation { model, compiled, .. } = &*self.compilation;
        self.tables.clone_from(&earlier.tables);
        self.users.clone_from(&earlier.users);
        self.constrained.clone_from(&earlier.constrained);
        self.graph.clone_from(&earlier.graph);
        let mut changed = differences::list_changed_code(&earlier.compilation, &self.compilation);
        if !changed.is_empty() {
            self.graph.update_code(model, compiled, Some(&changed));
        }
        for key in &differences.changed {
            self.graph.update_table(model, key);
            changed.insert(NameHash::of(&key.name));
        }
        if earlier.file_inputs.is_disjoint(&changed) {
            self.file_inputs.clone_from(&earlier.file_inputs);
            self.files = earlier.files.clone();
        }
        // A change affects a table directly (`stale`), or through a name that it uses.
        let mut affected = differences.stale.clone();
        for name in &changed {
            let entries = earlier.users.iter_from(&(*name, FullName::default()));
            affected.extend(entries.map_while(|((used, key), ())| (used == name).then_some(key)));
        }
        affected
    }

    /// Replaces or removes the result for the table `key`.
    fn set_table(&mut self, key: &FullName, table: Option<DerivedTable>) {
        let none = BTreeSet::new();
        let old = self.tables.get(key).map_or(&none, |it| &it.inputs);
        let new = table.as_ref().map_or(&none, |it| &it.inputs);
        for name in old.symmetric_difference(new) {
            self.users.set((*name, key.clone()), new.contains(name).then_some(()));
        }
        let is_constrained =
            table.as_ref().is_some_and(|it| !it.translation.row_constraints.is_empty());
        self.constrained.set(key.clone(), is_constrained.then_some(()));
        self.tables.set(key.clone(), table.map(Arc::new));
    }

    /// Derives or removes the `affected` tables. `excess_references` has the notes to add to each
    /// table for foreign keys that exceed the limit.
    fn derive_affected(
        &mut self,
        affected: &BTreeSet<&FullName>,
        mut excess_references: BTreeMap<FullName, Vec<PlanNote>>,
    ) {
        let compilation = self.compilation.clone();
        let ModelCompilation { model, compiled, collections } = &*compilation;
        let facts = DatabaseFacts {
            model,
            catalog: compiled.catalog(),
            find_layout: &|key| find_layout(model, key),
            policy_use: FilterUse::Exact,
            memberships: model.resolve_memberships(),
            user_roles: self.user_roles.clone(),
            unknown_functions: Vec::new(),
            units_left: Cell::new(POLICY_STEPS_MAX),
            cache: Default::default(),
        };
        for &key in affected {
            let Some(collection) = collections.get(key).cloned() else {
                self.set_table(key, None);
                continue;
            };
            let Some(layout) = facts.find_table(key) else { continue };
            let mut translation = translate_table(&facts, &layout);
            translation.notes.extend(excess_references.remove(key).unwrap_or_default());
            let inputs = self.graph.list_table_inputs(key, list_triggers(model, &collection.name));
            self.set_table(key, Some(DerivedTable { collection, translation, inputs }));
            // Each table gets a fresh budget. An exhausted one stays at 0, and is reported below.
            if facts.units_left.get() > 0 {
                facts.units_left.set(POLICY_STEPS_MAX);
            }
        }
        // The inputs are empty unless `share_unaffected` has reused the policies of files.
        if self.file_inputs.is_empty() {
            self.file_inputs = self.graph.list_file_inputs(&model.service_triggers);
            self.files = Arc::new(translate_files(&facts));
        }
        if facts.units_left.get() == 0 {
            let text = format!("translating them exceeds policy_steps_max ({POLICY_STEPS_MAX})");
            let note = PlanNote::new(NoteKind::Missing, "policies", text);
            self.notes.push(note.advise("simplify the policies and the functions that they call"));
            self.has_reached_limit = true;
        }
    }
}

/// Whether the policies that differ between two models name the same custom roles.
fn names_same_roles(before: &DefinitionModel, after: &DefinitionModel) -> bool {
    let list = |model: &DefinitionModel, other: &DefinitionModel| {
        let tables = model.list_edited_tables(other).into_iter();
        list_user_roles(tables.flat_map(|(_, table)| &table.policies).chain(&model.file_policies))
    };
    list(before, after) == list(after, before)
}

/// Whether a change can have taken a table beyond `REFERRERS_MAX` references.
fn may_exceed_references(model: &DefinitionModel, differences: &TableDifferences<'_>) -> bool {
    let tables = differences.stale.iter().filter_map(|key| model.tables().get(key));
    let targets: BTreeSet<_> = tables.flat_map(|it| &it.foreign_keys).map(|it| &it.table).collect();
    !differences.is_local
        && targets.into_iter().any(|it| model.list_keys_to(it).len() > REFERRERS_MAX)
}

/// Returns a note for each foreign key whose target already has `REFERRERS_MAX` references. The
/// notes are grouped by referencing table.
fn list_excess_references(model: &DefinitionModel) -> BTreeMap<FullName, Vec<PlanNote>> {
    let mut excess_references = BTreeMap::<_, Vec<_>>::new();
    if model.tables().values().map(|table| table.foreign_keys.len()).sum::<usize>() <= REFERRERS_MAX
    {
        return excess_references;
    }
    let mut counts = BTreeMap::<&FullName, usize>::new();
    // Partitions repeat the keys of their parent.
    for (key, table) in model.tables().iter().filter(|(_, it)| it.partition_of.is_none()) {
        let distinct = list_distinct_keys(model, table).into_iter();
        for foreign_key in distinct.filter(|it| foreign_keys::has_reference(model, table, it)) {
            let count = counts.entry(&foreign_key.table).or_default();
            *count += 1;
            if *count > REFERRERS_MAX {
                let note = report_too_many(foreign_key).at(&format_origin(table.origin));
                excess_references.entry(key.clone()).or_default().push(note);
            }
        }
    }
    excess_references
}
