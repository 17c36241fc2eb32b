//! Computes everything that follows from a model of SQL definitions: the *records* from which the
//! interpreter compiles its catalog, and each table's *translation* into the JSON Schema, indexes,
//! references and policies of a collection.
//!
//! This is incremental. A new [`CatalogDerivation`] reuses the tables of an earlier one that the
//! change cannot affect. The result is the same as if everything were computed again.

pub(crate) mod auth_grants;
pub(crate) mod codec;
mod collections;
mod differences;
pub(crate) mod foreign_keys;
pub(crate) mod index_forms;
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
pub(crate) mod typed_records;
pub(crate) mod validate;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_engine::sql::SqlSchema;
use aerodb_proto::{Collection, SqlClosedAccess};

pub(crate) use collections::list_collections;
pub(crate) use differences::list_different_keys;
pub(crate) use native_table::TableTranslation;

use crate::model::plan::{NoteKind, PlanNote};
use crate::model::{CopyOnWrite, DefinitionModel, format_origin};
use crate::syntax::names::ObjectKey;
use crate::translation::policies::{DatabaseFacts, FilterUse, describe_user_role};
use crate::translation::references::{REFERRERS_MAX, list_distinct_keys, report_too_many};
use differences::{TableDifferences, join_maps, list_triggers};
use names::{NameGraph, NameHash};
use native_table::{find_layout, translate_files, translate_table};

/// The maximum work, roughly in expressions, for translating the policies of one table.
const POLICY_STEPS_MAX: usize = 1_000_000;

/// A model with everything that is derived from it.
pub(crate) struct CatalogDerivation {
    pub(crate) model: DefinitionModel,
    pub(crate) compiled: CopyOnWrite<SqlSchema>,
    pub(crate) tables: BTreeMap<ObjectKey, Arc<DerivedTable>>,
    /// The policies of `storage.objects`.
    pub(crate) files: Arc<TableTranslation>,
    /// The notes that concern no single table.
    pub(crate) notes: Vec<PlanNote>,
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

impl CatalogDerivation {
    /// Derives all tables of `model`, reusing the unaffected ones of `earlier`. `compiled` is the
    /// compiled form of `model`.
    pub(crate) fn new(
        model: DefinitionModel,
        compiled: CopyOnWrite<SqlSchema>,
        earlier: Option<&Self>,
    ) -> Self {
        let excess_references = list_excess_references(&model);
        let mut derivation = Self {
            user_roles: model.list_user_roles(),
            model,
            compiled,
            tables: BTreeMap::new(),
            files: Arc::default(),
            notes: Vec::new(),
            file_inputs: BTreeSet::new(),
            has_reached_limit: !excess_references.is_empty(),
        };
        // Without `aerodb.postgres_rules`, note that `authenticated` policies skip custom roles.
        if !derivation.model.postgres_rules {
            derivation.notes.extend(derivation.user_roles.iter().map(|it| describe_user_role(it)));
        }
        if let Some(earlier) = earlier {
            derivation.share_unaffected(earlier);
        }
        derivation.derive_missing(excess_references);
        derivation
    }

    /// The table that `collection` stores.
    pub(crate) fn find_table(&self, collection: &str) -> Option<(&ObjectKey, &TableTranslation)> {
        let (key, table) = self.tables.iter().find(|(_, it)| it.collection.name == collection)?;
        Some((key, &table.translation))
    }

    /// How PostgreSQL responds to the operations that no native policy allows.
    pub(crate) fn list_closed_access(&self) -> Vec<SqlClosedAccess> {
        let tables = self.tables.values().flat_map(|table| &table.translation.closed_access);
        tables.chain(&self.files.closed_access).cloned().collect()
    }

    /// Whether one derivation has reused the other's result for the table `key`.
    pub(crate) fn shares_table(&self, other: &Self, key: &ObjectKey) -> bool {
        let both = self.tables.get(key).zip(other.tables.get(key));
        both.is_some_and(|(own, other)| Arc::ptr_eq(own, other))
    }

    /// The tables whose results are not shared with `other`, and so may differ.
    pub(crate) fn list_unshared<'d>(
        &'d self,
        other: &'d Self,
    ) -> impl Iterator<Item = (&'d ObjectKey, &'d Arc<DerivedTable>)> {
        let different = differences::list_keys_unless(&self.tables, &other.tables, Arc::ptr_eq);
        different.into_iter().filter_map(|key| self.tables.get_key_value(key))
    }

    /// Takes over the results of `earlier` whose inputs have not changed.
    fn share_unaffected(&mut self, earlier: &Self) {
        let Some(differences) = TableDifferences::find(&earlier.model, &self.model) else { return };
        if earlier.user_roles != self.user_roles
            || earlier.compiled.problems() != self.compiled.problems()
            || earlier.has_reached_limit
            || self.has_reached_limit
        {
            return;
        }
        let mut changed = differences::list_changed_code(earlier, self);
        changed.extend(differences.changed.iter().map(|(_, name)| NameHash::of(name)));
        self.tables.clone_from(&earlier.tables);
        // Keep a table unless the change affects it directly (`stale`) or through a name it uses.
        self.tables.retain(|key, table| {
            !differences.stale.contains(key) && !changed.iter().any(|it| table.inputs.contains(it))
        });
        if earlier.file_inputs.is_disjoint(&changed) {
            self.file_inputs.clone_from(&earlier.file_inputs);
            self.files = earlier.files.clone();
        }
    }

    /// Derives whatever was not reused. `excess_references` has the notes to add to each table for
    /// foreign keys that exceed the limit.
    fn derive_missing(&mut self, mut excess_references: BTreeMap<ObjectKey, Vec<PlanNote>>) {
        let model = &self.model;
        let graph = NameGraph::new(model, &self.compiled);
        let facts = DatabaseFacts {
            model,
            catalog: self.compiled.catalog(),
            find_layout: &|key| find_layout(model, key),
            policy_use: FilterUse::Exact,
            memberships: model.resolve_memberships(),
            user_roles: self.user_roles.clone(),
            unknown_functions: Vec::new(),
            steps_left: Cell::new(POLICY_STEPS_MAX),
            cache: Default::default(),
        };
        let missing = join_maps(&model.tables, &self.tables).filter(|(_, _, it)| it.is_none());
        let missing: Vec<_> = missing.map(|(key, _, _)| key.clone()).collect();
        for key in &missing {
            let collection = collections::describe_collection(model, key, &model.tables[key]);
            let Some(layout) = facts.find_table(key) else { continue };
            let mut translation = translate_table(&facts, &layout);
            translation.notes.extend(excess_references.remove(key).unwrap_or_default());
            let inputs = graph.list_inputs(&key.1, list_triggers(model, &collection.name));
            self.tables
                .insert(key.clone(), Arc::new(DerivedTable { collection, translation, inputs }));
            // Each table gets a fresh budget. An exhausted one stays at 0, and is reported below.
            if facts.steps_left.get() > 0 {
                facts.steps_left.set(POLICY_STEPS_MAX);
            }
        }
        // The inputs are empty unless `share_unaffected` has reused the policies of files.
        if self.file_inputs.is_empty() {
            self.file_inputs = graph.list_inputs(names::FILES_TABLE, &model.service_triggers);
            self.files = Arc::new(translate_files(&facts));
        }
        if facts.steps_left.get() == 0 {
            let text = format!("translating them exceeds policy_steps_max ({POLICY_STEPS_MAX})");
            let note = PlanNote::new(NoteKind::Missing, "policies", text);
            self.notes.push(note.advise("simplify the policies and the functions that they call"));
            self.has_reached_limit = true;
        }
    }
}

/// Returns a note for each foreign key whose target already has `REFERRERS_MAX` references. The
/// notes are grouped by referencing table.
fn list_excess_references(model: &DefinitionModel) -> BTreeMap<ObjectKey, Vec<PlanNote>> {
    let mut excess_references = BTreeMap::<_, Vec<_>>::new();
    if model.tables.values().map(|table| table.foreign_keys.len()).sum::<usize>() <= REFERRERS_MAX {
        return excess_references;
    }
    let mut counts = BTreeMap::<&ObjectKey, usize>::new();
    for (key, table) in &model.tables {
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
