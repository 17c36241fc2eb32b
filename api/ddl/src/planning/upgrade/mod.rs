//! Brings stored definitions up to date: it imports those from below feature level 10, and derives
//! the policies of an older translator again. Nothing is validated, so no definition can block it.

mod policy_owners;

use std::collections::BTreeMap;

use aerodb_proto::{SqlDefinitions, SqlTableSchema, SqlTranslation};
use aerodb_sql::SqlResult;
use serde_json::Value;

pub use policy_owners::{InferredOwners, infer_policy_owners};

use super::load::find_table_key;
use super::ownership::{OBJECTS, describe_files, is_untranslated};
use super::stored_state::StoredState;
use super::table_changes::remove_notes;
use super::{StoredCatalog, run_guarded};
use crate::derivation::codec::{TRANSLATOR_VERSION, decode_translation};
use crate::derivation::typed_records::{RecordEncoder, has_shared_objects};
use crate::model::plan::{CollectionPlan, PlanNote};
use crate::model::source_schema::PolicyStatement;

/// The outdated records, with their declarations and identities. They still have their former
/// translations, because the new ones depend on the policies that are in force.
#[derive(Debug)]
pub struct CatalogUpgrade {
    /// The outdated tables.
    pub tables: Vec<(SqlTableSchema, NewTranslation)>,
    /// The shared definitions.
    pub definitions: SqlDefinitions,
    /// The policies of files. `None` if their record is up to date.
    pub files: Option<NewTranslation>,
}

/// What this translator makes of a table.
#[derive(Debug)]
pub struct NewTranslation {
    /// Its native form.
    pub plan: CollectionPlan,
    /// The SQL policies that it cannot translate.
    pub untranslated: Vec<String>,
    has_only_untranslated: bool,
}

impl NewTranslation {
    fn new(plan: CollectionPlan, policies: &[PolicyStatement], notes: &[PlanNote]) -> Self {
        let untranslated = policies.iter().filter(|policy| is_untranslated(policy, notes));
        let untranslated: Vec<_> = untranslated.map(|policy| policy.name.clone()).collect();
        let has_only_untranslated = !policies.is_empty() && untranslated.len() == policies.len();
        Self { plan, untranslated, has_only_untranslated }
    }

    /// The new form, with those of the policies `in_force` that depend on an untranslated one.
    pub fn merge(&self, in_force: &[Value]) -> CollectionPlan {
        let is_kept = |policy: &&Value| {
            let name = policy["name"].as_str().unwrap_or_default();
            self.has_only_untranslated
                || self.untranslated.iter().any(|source| policy_owners::depends_on(name, source))
        };
        let translated = self.plan.policies.iter().filter(|policy| !is_kept(policy));
        let policies = translated.chain(in_force.iter().filter(is_kept)).cloned().collect();
        CollectionPlan { policies, ..self.plan.clone() }
    }
}

fn is_outdated(translation: Option<&SqlTranslation>) -> bool {
    translation.is_none_or(|it| it.translator_version < TRANSLATOR_VERSION)
}

/// Whether the record of `collection` needs an upgrade.
pub fn is_table_outdated(collection: &str, record: &SqlTableSchema) -> bool {
    is_outdated(record.translation.as_deref()) && find_table_key(collection, record).is_some()
}

/// Whether the shared definitions need an upgrade.
pub fn are_definitions_outdated(definitions: &SqlDefinitions) -> bool {
    is_outdated(definitions.file_translation.as_deref()) && has_shared_objects(definitions)
}

/// Plans the upgrade of all outdated records.
pub fn plan_upgrade(stored: &StoredCatalog) -> SqlResult<CatalogUpgrade> {
    run_guarded(|| Ok(upgrade_records(&StoredState::load(stored)?)?))
        .map_err(|failure| failure.error)
}

fn upgrade_records(old: &StoredState<'_>) -> SqlResult<CatalogUpgrade> {
    let model = &old.model;
    let encoder = RecordEncoder::new(model, old.compiled.catalog(), model.tables.keys());
    let mut definitions = old.stored.definitions.clone();
    let mut tables = Vec::new();
    for derived in &old.plan.collections {
        let mut plan = remove_notes(derived);
        let record = old.find_record(&plan.name).filter(|it| is_table_outdated(&plan.name, it));
        let Some(mut record) = record.cloned() else { continue };
        let Some(key) = find_table_key(&plan.name, &record) else { continue };
        encoder.complete_table(&key, &mut record)?;
        if let Some(recorded) = &record.translation {
            // Indexes stay as they were built, until a statement changes the table.
            let built = decode_translation(&plan.name, recorded)?;
            plan = CollectionPlan { policies: plan.policies, ..built };
        }
        tables.push((
            record,
            NewTranslation::new(plan, model.list_policies_on(&key), &derived.notes),
        ));
    }
    let files = are_definitions_outdated(&definitions).then(|| {
        let plan = describe_files(old.plan.file_policies.clone());
        NewTranslation::new(plan, &model.file_policies, &old.plan.file_notes)
    });
    encoder.complete_definitions(&mut definitions)?;
    definitions.closed_access = old.list_closed_access();
    Ok(CatalogUpgrade { tables, definitions, files })
}

/// What SQL owns in each collection that it created, and in `_objects`. Only records that have not
/// been upgraded yet are translated for this.
pub fn read_translations(stored: &StoredCatalog) -> SqlResult<BTreeMap<String, CollectionPlan>> {
    let mut records = Vec::new();
    for collection in &stored.collections {
        if let Some(table) = &collection.table
            && find_table_key(&collection.name, table).is_some()
        {
            records.push((collection.name.as_str(), &table.translation));
        }
    }
    if has_shared_objects(&stored.definitions) {
        records.push((OBJECTS, &stored.definitions.file_translation));
    }
    let mut plans = vec![describe_files(Vec::new())];
    if records.iter().any(|(_, recorded)| recorded.is_none()) {
        let imported =
            run_guarded(|| StoredState::load(stored)).map_err(|failure| failure.error)?;
        plans.extend(imported.plan.collections.iter().map(|plan| remove_notes(plan)));
        plans.push(describe_files(imported.plan.file_policies.clone()));
    }
    let mut owned = BTreeMap::new();
    owned.extend(plans.into_iter().map(|plan| (plan.name.clone(), plan)));
    for (name, recorded) in records {
        if let Some(recorded) = recorded {
            owned.insert(name.to_owned(), decode_translation(name, recorded)?);
        }
    }
    Ok(owned)
}
