//! Compares two versions of the schema model, so that a schema change recomputes (*derives*) the
//! catalog records and native policies only of the tables that it can affect.
//!
//! After `ALTER TABLE books ADD FOREIGN KEY (author) REFERENCES authors`, `books` is *changed*: the
//! policies of other tables that read it must be translated again too. `authors` is only *stale*:
//! its own record must be rebuilt, if it lists `books` as a table whose key SQL enforces.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_engine::sql::StoredTrigger;
use aerodb_sql::FullName;

use super::ModelCompilation;
use super::foreign_keys::describe_foreign_key;
use super::names::{FILES_TABLE, NameHash};
use crate::model::{DefinitionModel, ModelFunction, ModelTable, ObjectName};

/// The tables that a change affects directly.
pub(super) struct TableDifferences<'m> {
    /// The tables that must be derived again.
    pub(super) stale: BTreeSet<&'m FullName>,
    /// The subset of `stale` whose change can also affect the policies of other tables.
    pub(super) changed: BTreeSet<&'m FullName>,
    /// The sequences that have changed, or that a changed table uses or has used.
    pub(super) sequences: BTreeSet<&'m FullName>,
    /// The collections whose triggers have changed.
    pub(super) triggered: BTreeSet<&'m String>,
    /// See [`is_local_change`].
    pub(super) is_local: bool,
}

impl<'m> TableDifferences<'m> {
    /// Compares the models. Returns `None` if the change can affect every table.
    pub(super) fn find(before: &'m DefinitionModel, after: &'m DefinitionModel) -> Option<Self> {
        if !has_same_environment(before, after) {
            return None;
        }
        let is_local = is_local_change(before, after);
        let mut stale = before.tables().list_changed(after.tables());
        let mut changed = BTreeSet::new();
        let mut sequences = before.sequences().list_changed(after.sequences());
        let mut changed_primary_keys = BTreeSet::new();
        // First, find the tables whose own definitions have changed.
        for key in stale.clone() {
            let old = before.tables().get(key);
            let new = after.tables().get(key);
            if old.map(remove_local_parts) == new.map(remove_local_parts) {
                continue;
            }
            changed.insert(key);
            if is_local {
                continue;
            }
            if describe_primary_key(before, key) != describe_primary_key(after, key)
                || before.name_collection(key) != after.name_collection(key)
                || old.map(|it| it.is_partitioned()) != new.map(|it| it.is_partitioned())
            {
                changed_primary_keys.insert(key);
            }
            for (model, table) in [(before, old), (after, new)] {
                let Some(table) = table else { continue };
                // A record lists the tables that reference it, except through a plain reference.
                for foreign_key in &table.foreign_keys {
                    if describe_foreign_key(model, table, foreign_key).is_some() {
                        stale.insert(&foreign_key.table);
                    }
                }
                // A sequence is an ID counter only while one column uses it.
                // That of a partitioned table never is, however many partitions use it.
                let inherited =
                    model.find_parent(table).into_iter().flat_map(|(_, it)| &it.columns);
                let inherited: Vec<_> = inherited.filter_map(|it| it.source.sequence()).collect();
                let used = table.columns.iter().filter_map(|it| it.source.sequence());
                sequences.extend(used.filter(|it| !inherited.contains(it)));
            }
        }
        // Next, add the tables that own an affected sequence.
        for key in &sequences {
            let versions =
                before.sequences().get(key).into_iter().chain(after.sequences().get(key));
            stale.extend(versions.filter_map(|it| it.owner.as_ref()).map(|(table, _)| table));
        }
        // Then add the tables that use a changed primary key, sequence or trigger. A foreign key
        // column is stored in the form of the primary key that it references.
        let referencing = changed_primary_keys.iter().flat_map(|key| after.list_referencing(key));
        changed.extend(referencing.map(|(key, _)| key));
        let users = sequences.iter().flat_map(|key| after.list_sequence_users(key));
        stale.extend(users.map(|(key, _)| key));
        let mut triggered = before.triggers.list_differences(&after.triggers, PartialEq::eq);
        triggered.retain(|name| list_triggers(before, name) != list_triggers(after, name));
        stale.extend(triggered.iter().filter_map(|name| Some(after.find_stored_in(name)?.0)));
        // Last, add the tables whose ownership has changed, which is part of their identities.
        for object in before.objects.list_differences(&after.objects) {
            if let ObjectName::Relation(key) = object
                && after.tables().contains_key(key)
                && (before.find_relation_owner(key) != after.find_relation_owner(key)
                    || before.is_row_security_forced(key) != after.is_row_security_forced(key))
            {
                stale.insert(key);
            }
        }
        stale.extend(&changed);
        Some(Self { stale, changed, sequences, triggered, is_local })
    }
}

/// Whether a change is *local*: it keeps the settings, tables, columns, keys and sequences, and so
/// everything that links one table's record to that of another. Most changes are local, such as a
/// new column, policy, index or function.
pub(crate) fn is_local_change(before: &DefinitionModel, after: &DefinitionModel) -> bool {
    let keeps_links = |old: &ModelTable, new: &ModelTable| {
        if old.is_shared_with(new) {
            return true;
        }
        let added = new.columns.strip_prefix(old.columns.as_slice());
        added.is_some_and(|added| added.iter().all(|column| !column.has_sequence()))
            && new.list_field_names().starts_with(&old.list_field_names())
            && old.collection == new.collection
            && old.primary_key == new.primary_key
            && old.partitioning == new.partitioning
            && old.partition_of == new.partition_of
            && old.foreign_keys == new.foreign_keys
            && old.inexact_columns == new.inexact_columns
            && old.indexes.iter().filter(|index| index.is_unique).all(|index| {
                let mut kept = new.indexes.iter().filter(|it| it.is_unique);
                kept.any(|it| it.keys == index.keys && it.condition == index.condition)
            })
    };
    has_same_environment(before, after)
        && before.sequences() == after.sequences()
        && before.tables().list_differences(after.tables(), keeps_links).is_empty()
}

/// Whether two models with the same environment compile alike, apart from tables and sequences.
pub(super) fn has_same_code(before: &DefinitionModel, after: &DefinitionModel) -> bool {
    before.schemas == after.schemas
        && before.grants == after.grants
        && before.roles == after.roles
        && before.enums() == after.enums()
        && before.collations() == after.collations()
        && before.domains() == after.domains()
        && before.composite_types() == after.composite_types()
        && before.views() == after.views()
        && before.functions == after.functions
        && before.service_triggers == after.service_triggers
        && before.describe_owner_roles() == after.describe_owner_roles()
        && before.describe_login_access(&[]) == after.describe_login_access(&[])
}

/// The names of the changed views, sequences, types and functions, which policies can use.
pub(super) fn list_changed_code(
    before: &ModelCompilation,
    after: &ModelCompilation,
) -> BTreeSet<NameHash> {
    let old = &before.model;
    let new = &after.model;
    let relations =
        [old.views().list_changed(new.views()), old.sequences().list_changed(new.sequences())];
    let types = [
        old.enums().list_changed(new.enums()),
        old.domains().list_changed(new.domains()),
        old.composite_types().list_changed(new.composite_types()),
    ];
    let mut names: BTreeSet<_> =
        relations.iter().flatten().map(|key| NameHash::of(&key.name)).collect();
    names.extend(types.iter().flatten().map(|key| NameHash::of_type(&key.name)));
    let has_same_triggers =
        BTreeSet::from_iter(&old.service_triggers) == BTreeSet::from_iter(&new.service_triggers);
    if old.file_policies != new.file_policies || !has_same_triggers {
        names.insert(NameHash::of(FILES_TABLE));
    }
    if old.functions != new.functions {
        let old_functions = index_functions(old);
        let new_functions = index_functions(new);
        let sources = list_different_keys(&old_functions, &new_functions);
        for derivation in [before, after] {
            let functions = derivation.compiled.catalog().functions();
            let changed = functions.filter(|function| sources.contains(&function.source()));
            names.extend(changed.map(|function| NameHash::of(function.name().1)));
        }
    }
    names
}

fn index_functions(model: &DefinitionModel) -> BTreeMap<&str, &ModelFunction> {
    model.functions.iter().map(|function| (function.source.as_str(), function)).collect()
}

pub(super) fn list_triggers<'m>(
    model: &'m DefinitionModel,
    collection: &str,
) -> &'m [StoredTrigger] {
    model.triggers.get(collection).map_or(&[], Vec::as_slice)
}

/// The columns of a table's primary key, and whether it is stored as an integer ID.
fn describe_primary_key<'m>(
    model: &'m DefinitionModel,
    key: &FullName,
) -> Option<(&'m [String], bool)> {
    let table = model.tables().get(key)?;
    Some((&table.primary_key, model.find_integer_id(table).is_some()))
}

/// A table without what no other table can depend on: its checks, its plain indexes, its realtime
/// settings, and the record of what the current statements have done to it.
fn remove_local_parts(table: &ModelTable) -> ModelTable {
    let mut table = table.clone();
    table.checks.clear();
    // The condition of an index is part of the `NameGraph`.
    table.indexes.retain(|index| index.restricts_rows() || index.condition.is_some());
    table.is_published = false;
    table.has_full_identity = false;
    table.origin = None;
    table.is_new = false;
    table.is_reindexed = false;
    table.stored_key = None;
    table.column_edits.clear();
    table.rewritten_columns.clear();
    table.indexes.iter_mut().for_each(|index| index.origin = None);
    table.policies.iter_mut().for_each(|policy| policy.place.clear());
    table
}

/// The keys that only one map has, or whose values differ.
pub(crate) fn list_different_keys<'m, K: Ord, V: PartialEq>(
    before: &'m BTreeMap<K, V>,
    after: &'m BTreeMap<K, V>,
) -> BTreeSet<&'m K> {
    before.keys().chain(after.keys()).filter(|key| before.get(*key) != after.get(*key)).collect()
}

/// Whether the models have the same global state, such as roles and settings. The pattern lists
/// every field, so that a new one cannot be forgotten here.
fn has_same_environment(before: &DefinitionModel, after: &DefinitionModel) -> bool {
    let DefinitionModel {
        exposed_schemas,
        api_settings,
        database_settings,
        extensions,
        lenient_helpers,
        publication,
        statement_timeouts_ms,
        parameter_defaults,
        native_collections,
        service_policies,
        event_triggers,
        // `has_same_privileges` compares these.
        schemas: _,
        roles: _,
        grants: _,
        // These are compared one by one.
        objects: _,
        file_policies: _,
        functions: _,
        triggers: _,
        service_triggers: _,
        index: _,
    } = before;
    let mut types = before.enums().list_changed(after.enums());
    types.extend(before.domains().list_changed(after.domains()));
    types.extend(before.composite_types().list_changed(after.composite_types()));
    // A new type affects no existing table, unless a restored table already uses it.
    let has_only_new_types =
        types.iter().all(|key| !before.has_type(key) && before.list_type_users(key).is_empty());
    has_only_new_types
        && has_same_privileges(before, after)
        && *exposed_schemas == after.exposed_schemas
        && *api_settings == after.api_settings
        && *database_settings == after.database_settings
        && *extensions == after.extensions
        && *lenient_helpers == after.lenient_helpers
        && *publication == after.publication
        && *statement_timeouts_ms == after.statement_timeouts_ms
        && *parameter_defaults == after.parameter_defaults
        && *native_collections == after.native_collections
        && *service_policies == after.service_policies
        && *event_triggers == after.event_triggers
        && before.collations() == after.collations()
}

/// Whether the models have the same roles, schemas and grants. A schema that only one of them has
/// does not count, because no table that both have can depend on it.
fn has_same_privileges(before: &DefinitionModel, after: &DefinitionModel) -> bool {
    if before.schemas == after.schemas {
        return before.roles == after.roles && before.grants == after.grants;
    }
    let different: Vec<_> = before.schemas.symmetric_difference(&after.schemas).collect();
    let [old, new] = [before, after].map(|model| {
        let mut roles = model.roles.clone();
        let mut grants = model.grants.clone();
        for schema in &different {
            grants.forget_schema(schema);
            roles.edit_all(|role| role.grants.forget_schema(schema));
        }
        (roles, grants)
    });
    // A restored table can have outlived its schema.
    old == new
        && !different
            .iter()
            .any(|it| before.tables().has_any_in(it) && after.tables().has_any_in(it))
}
