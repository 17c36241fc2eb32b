//! Plans the upgrade of SQL definitions that an earlier release has stored.
//!
//! Each table has a stored *record* (`SqlTableSchema`). Its *translation* is the set of native
//! indexes, references and policies with which the document store implements the table.
//!
//! Records from below feature level 10 get structured declarations and OIDs. Tables with an older
//! `TRANSLATOR_VERSION` are translated again. Nothing is validated, so a definition that this
//! release would refuse cannot block the upgrade.

mod policy_owners;
mod row_checks;
mod value_repairs;

use std::collections::BTreeMap;

use aerodb_proto::{
    NativeTable, Policy, SqlDefinitions, SqlTableSchema, SqlTranslation, SqlUpgradeFinding,
};
use aerodb_sql::SqlResult;

pub use policy_owners::{InferredOwners, find_policy_source, infer_policy_owners};
pub(super) use row_checks::repeat_row_checks;
pub use row_checks::{KeyConversion, plan_key_conversion};
pub use value_repairs::find_repair_obstacle;

use super::load::find_table_key;
use super::ownership::{OBJECTS, avoid_names, is_untranslated};
use super::rebound_calls::list_rebound;
use super::stored_state::StoredState;
use super::{StoredCatalog, run_guarded};
use crate::derivation::TableTranslation;
use crate::derivation::codec::{TRANSLATOR_VERSION, decode_translation};
use crate::derivation::typed_records::RecordEncoder;
use crate::model::table_parts::PolicyStatement;

/// The upgraded records. They still contain their old translations. The caller replaces those after
/// merging each [`NewTranslation`] with the policies that are in force.
#[derive(Debug)]
pub struct CatalogUpgrade {
    /// The upgraded record and the new translation of each outdated table.
    pub tables: Vec<(SqlTableSchema, NewTranslation)>,
    /// The definitions that belong to no single table, such as functions and types.
    pub definitions: SqlDefinitions,
    /// The new translation of the policies on `storage.objects`. `None` if they are up to date.
    pub files: Option<NewTranslation>,
}

/// This release's translation of a table.
#[derive(Debug)]
pub struct NewTranslation {
    /// The native indexes, references and policies.
    pub plan: NativeTable,
    /// The names of the SQL policies that this release cannot translate.
    pub untranslated: Vec<String>,
    /// Descriptions of the calls that now resolve to a different function than before.
    pub rebound: Vec<String>,
    /// The findings that make the leader check the table's rows once the record is stored.
    pub row_checks: Vec<SqlUpgradeFinding>,
    /// Whether the table has SQL policies, and none of them can be translated.
    has_only_untranslated: bool,
}

impl NewTranslation {
    fn new(derived: &TableTranslation, policies: &[PolicyStatement]) -> Self {
        let untranslated = policies.iter().filter(|policy| is_untranslated(policy, &derived.notes));
        let untranslated: Vec<_> = untranslated.map(|policy| policy.name.clone()).collect();
        let has_only_untranslated = !policies.is_empty() && untranslated.len() == policies.len();
        Self {
            plan: derived.native.clone(),
            untranslated,
            rebound: Vec::new(),
            row_checks: Vec::new(),
            has_only_untranslated,
        }
    }

    /// Returns the translation to install. A SQL policy that cannot be translated keeps its old
    /// native policies from `in_force`. The result avoids `reserved_names`, which belong to the
    /// policies that a user created without SQL.
    pub fn merge(&self, in_force: &[Policy], reserved_names: &[String]) -> NativeTable {
        let keeps_old_version = |policy: &&Policy| {
            let name = &policy.name;
            self.has_only_untranslated
                || self.untranslated.iter().any(|source| policy_owners::depends_on(name, source))
        };
        let translated = self.plan.policies.iter().filter(|policy| !keeps_old_version(policy));
        let mut policies: Vec<_> =
            translated.chain(in_force.iter().filter(keeps_old_version)).cloned().collect();
        avoid_names(&mut policies, reserved_names);
        NativeTable { policies, ..self.plan.clone() }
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
    is_outdated(definitions.file_translation.as_deref()) && definitions.has_objects()
}

/// Plans the upgrade of all outdated records.
pub fn plan_upgrade(stored: &StoredCatalog) -> SqlResult<CatalogUpgrade> {
    run_guarded(|| Ok(upgrade_records(&StoredState::load(stored)?)?))
        .map_err(|failure| failure.error)
}

fn upgrade_records(old: &StoredState<'_>) -> SqlResult<CatalogUpgrade> {
    let model = &old.model;
    let encoder = RecordEncoder::new(model, old.compiled.catalog(), model.tables().keys());
    let mut definitions = SqlDefinitions::clone(&old.stored.definitions);
    let mut tables = Vec::new();
    let mut rebound = list_rebound(old);

    for (key, derived) in &old.tables {
        let name = &derived.collection.name;
        let record = old.find_record(name).filter(|it| is_table_outdated(name, it));
        let Some(mut record) = record.cloned() else { continue };
        encoder.complete_table(key, &mut record)?;
        if let Some(access) = &mut record.access {
            **access = old.describe_access(key);
        }
        if let Some(current) = &derived.collection.sql_table {
            // Earlier releases did not always store these.
            record.implied_keys.clone_from(&current.implied_keys);
            record.domain_columns.clone_from(&current.domain_columns);
        }
        let mut new = NewTranslation::new(&derived.translation, model.list_policies_on(key));
        new.row_checks = row_checks::list_row_checks(model, model.tables().expect(key));
        match &record.translation {
            Some(recorded) => keep_constraints(&mut new.plan, decode_translation(name, recorded)),
            // This is the upgrade to level 10, the only one that changes how calls resolve.
            None => new.rebound.extend(rebound.remove(name).unwrap_or_default()),
        }
        tables.push((record, new));
    }

    let files = are_definitions_outdated(&definitions).then(|| {
        let mut new = NewTranslation::new(&old.files, &model.file_policies);
        if definitions.file_translation.is_none() {
            new.rebound.extend(rebound.remove(OBJECTS).unwrap_or_default());
        }
        new
    });
    encoder.complete_definitions(&mut definitions)?;
    let listed: Vec<_> = old.list_unconverted().collect();
    definitions.sequence_usage = model.describe_shared_usage(&definitions, &listed);
    definitions.closed_access = old.list_closed_access(&listed);
    Ok(CatalogUpgrade { tables, definitions, files })
}

/// The records of feature level 12, in which each table has its own entries.
pub struct EntryConversion {
    /// The new records, with their collections.
    pub tables: Vec<(String, SqlTableSchema)>,
    /// The shared record without their entries. It must not be stored before the last of them.
    pub definitions: SqlDefinitions,
}

/// Whether the entries of the table that `collection` stores are still in the shared record.
pub fn has_shared_entries(collection: &str, record: &SqlTableSchema) -> bool {
    record.access.is_none() && find_table_key(collection, record).is_some()
}

/// Plans to move the entries of all tables from the shared record to their own.
pub fn plan_entry_conversion(stored: &StoredCatalog) -> SqlResult<EntryConversion> {
    let plan = || {
        let old = StoredState::load(stored)?;
        let tables = old.list_unconverted().filter_map(|key| {
            let name = &old.tables[key].collection.name;
            let access = Some(Box::new(old.describe_access(key)));
            Some((name.clone(), SqlTableSchema { access, ..old.find_record(name)?.clone() }))
        });
        let definitions = old.add_entries(SqlDefinitions::clone(&stored.definitions), &[]);
        Ok(EntryConversion { tables: tables.collect(), definitions })
    };
    run_guarded(plan).map_err(|failure| failure.error)
}

/// Carries over from `existing` the kind of document IDs, and each unique index and reference that
/// `new` lacks. Only a statement that changes the table can safely replace those.
fn keep_constraints(new: &mut NativeTable, mut existing: NativeTable) {
    existing.indexes.retain(|old| old.unique && new.indexes.iter().all(|it| it.name != old.name));
    existing.references.retain(|old| new.references.iter().all(|it| it.field != old.field));
    new.indexes.extend(existing.indexes);
    new.references.extend(existing.references);
    new.integer_ids = existing.integer_ids;
    new.id_name = existing.id_name;
}

/// The translation in force for each SQL table and for `_objects`, by collection. It is read from
/// the record, or computed if the record has not been upgraded yet.
pub fn read_translations(stored: &StoredCatalog) -> SqlResult<BTreeMap<String, NativeTable>> {
    let mut records = Vec::new();
    for collection in stored.collections.iter() {
        if let Some(table) = &collection.table
            && find_table_key(&collection.name, table).is_some()
        {
            records.push((collection.name.as_str(), &table.translation));
        }
    }
    if stored.definitions.has_objects() {
        records.push((OBJECTS, &stored.definitions.file_translation));
    }

    let mut plans = vec![NativeTable { name: OBJECTS.to_owned(), ..NativeTable::default() }];
    if records.iter().any(|(_, recorded)| recorded.is_none()) {
        let imported =
            run_guarded(|| StoredState::load(stored)).map_err(|failure| failure.error)?;
        plans.extend(imported.tables.values().map(|table| table.translation.native.clone()));
        plans.push(imported.files.native.clone());
    }

    // A recorded translation takes precedence over a computed one.
    let mut by_collection = BTreeMap::new();
    by_collection.extend(plans.into_iter().map(|plan| (plan.name.clone(), plan)));
    for (name, recorded) in records {
        if let Some(recorded) = recorded {
            by_collection.insert(name.to_owned(), decode_translation(name, recorded));
        }
    }
    Ok(by_collection)
}
