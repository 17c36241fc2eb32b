//! The last phase of planning, after all statements have been applied to the model:
//!
//! 1. Validate the resulting, *wanted* definitions, and translate them.
//! 2. Turn the translation's notes into errors, warnings and notices.
//! 3. Add the generated functions and triggers.
//! 4. Compare each table with the stored one, to list the collections that change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_proto::{SqlDefinitions, SqlTableSchema};
use aerodb_sql::{FullName, SqlError};

use super::index_forms::choose_forms;
use super::ownership::RecordedChange;
use super::sequence_moves::list_sequence_moves;
use super::stored_state::StoredState;
use super::table_changes::{CollectionOrigins, TableComparison, WantedTable, list_renamed};
use super::{CollectionChange, DefinitionError, DefinitionPlan};
use crate::commands::reader::DefinitionReader;
use crate::derivation::codec::encode_translation;
use crate::derivation::foreign_keys::check_key_targets;
use crate::derivation::owner_roles::check_owner_roles;
use crate::derivation::partitions::{check_partitions, close_partitions, list_partition_checks};
use crate::derivation::records::{describe_definitions, describe_native};
use crate::derivation::row_constraints::list_triggered;
use crate::derivation::service_policies::{render_bucket_function, render_channel_function};
use crate::derivation::validate::{
    bind_expressions, check_storage, refuse_hidden_types, run_probe,
};
use crate::derivation::{CatalogDerivation, is_local_change};
use crate::model::plan::{NoteCause, NoteKind, NoteSubject, PlanNote};
use crate::model::roles::is_server_role;
use crate::model::table_parts::ConstraintTiming;
use crate::model::{DefinitionModel, ModelTable, StatementOrigin, describe_key};
use crate::rendering::settings::CONVERTED_MARK;
use crate::rendering::{quote_key, render_definitions, render_table};
use crate::syntax::cursor::{advise, refuse};
use crate::translation::references::order_collections;

/// The wanted definitions.
struct WantedState {
    derivation: Arc<CatalogDerivation>,
    /// The tables that can differ from the stored ones, by collection.
    records: BTreeMap<String, (FullName, SqlTableSchema)>,
    /// The tables that are created, changed or dropped.
    changed: BTreeSet<FullName>,
    /// The shared record, without its entries for tables.
    definitions: SqlDefinitions,
}

/// Returns a function that attributes an error to the statement `origin`.
fn attribute(origin: StatementOrigin) -> impl Fn(SqlError) -> DefinitionError {
    move |error| DefinitionError { error, statement: origin, file: None }
}

/// Plans the change from `old` to the definitions in `reader`.
///
/// `origins` is `None` for statements, which change the stored definitions incrementally. It is
/// `Some` for project files, which replace them, and then maps renamed tables to their collections.
pub(crate) fn plan_changes(
    old: &StoredState<'_>,
    mut reader: DefinitionReader,
    origins: Option<&CollectionOrigins>,
) -> Result<DefinitionPlan, DefinitionError> {
    let is_incremental = origins.is_none();
    choose_forms(&old.model, &mut reader.model, is_incremental);
    close_partitions(&old.model, &mut reader.model);
    let partition_checks = list_partition_checks(&old.model, &reader.model);
    reader.revalidated.extend(partition_checks.keys().cloned());
    let mut wanted = describe_wanted(old, &mut reader)?;
    let derivation = wanted.derivation.clone();
    review_notes(old, &derivation, &mut reader)?;
    add_service_functions(&derivation, &mut wanted, &mut reader);
    let mut unverified = add_row_constraints(old, &derivation, &mut wanted)?;
    unverified
        .extend(partition_checks.iter().map(|(key, check)| (key.clone(), check.describe(key))));
    let model = &reader.model;
    let no_origins = CollectionOrigins::new();
    let origins = origins.cloned().unwrap_or_else(|| list_renamed(old, model));
    let change = RecordedChange { old, wanted: &derivation, origins: &origins };
    let owned = change.complete_records(&mut wanted.records, &mut wanted.definitions)?;
    let compiled = &derivation.compiled;
    let unverified = &unverified;
    let mut comparison = TableComparison {
        old,
        model,
        compiled,
        origins: &origins,
        recorded: &owned.before,
        unverified,
        is_incremental,
    };
    // Created and altered tables, with referenced ones first.
    let tables = wanted.records.iter().filter_map(|(name, (key, record))| {
        let plan =
            owned.overrides.get(name).unwrap_or(&derivation.tables.get(key)?.translation.native);
        Some(WantedTable { key, table: model.tables().get(key)?, record, plan })
    });
    let mut tables: Vec<_> = tables.collect();
    tables.sort_by_key(|table| table.key);
    let tables = order_collections(tables, |table| table.plan);
    let compare = |comparison: TableComparison<'_>| -> Vec<_> {
        tables.iter().filter_map(|&table| Some((table, comparison.compare(table)?))).collect()
    };
    let mut changes = compare(comparison);
    // The leader checks by name that a table is empty, so such a table cannot be renamed as well.
    if changes.iter().any(|(_, it)| it.renamed_from.is_some() && it.requires_empty.is_some()) {
        comparison.origins = &no_origins;
        changes = compare(comparison);
    }
    let mut collections = Vec::new();
    let mut notices = Vec::new();
    for (WantedTable { key, table, .. }, change) in changes {
        let known = comparison.find_stored(change.stored_name());
        let known = if change.before.is_some() && !change.is_recreated { known } else { None };
        let known = known.map(|(key, it)| (it, old.model.is_exposed(&key.schema)));
        let current = (table, model.is_exposed(&key.schema));
        notices.extend(list_table_notices(key, known, current, model));
        collections.push(change);
    }
    // Collections that SQL did not create, of which only the triggers can change.
    let unchanged = |name: &str| CollectionChange { name: name.to_owned(), ..Default::default() };
    let triggered = reader.model.triggers.list_differences(&old.model.triggers, PartialEq::eq);
    for name in triggered.into_iter().filter(|it| reader.model.native_collections.contains_key(*it))
    {
        let table = describe_native(&reader.model, name);
        if table != describe_native(&old.model, name) {
            collections.push(CollectionChange { table, ..unchanged(name) });
        }
    }
    // Dropped tables, with referencing ones first.
    let is_kept = |name: &str| comparison.find_new_name(name).is_some();
    let replaced = wanted
        .changed
        .iter()
        .filter_map(|key| old.tables.get(key))
        .map(|it| &it.translation.native);
    let dropped =
        replaced.filter(|it| !wanted.records.contains_key(&it.name) && !is_kept(&it.name));
    for table in order_collections(dropped.cloned().collect(), |table| table).into_iter().rev() {
        let change = unchanged(&table.name);
        collections.push(CollectionChange { before: Some(table), ..change });
    }
    // A rename that has become a drop and a creation must not lose rows.
    for change in collections.iter_mut().filter(|it| it.before.is_some()) {
        let name = change.stored_name();
        if reader.renamed_collections.iter().any(|it| it == name) && !is_kept(name) {
            change.requires_empty = Some(format!(
                "renaming table {name} requires it to be empty in a transaction that also drops a \
                 table of either name or rewrites its rows"
            ));
        }
    }
    notices.extend(owned.warnings.into_iter().map(|message| ("warning", message)));
    for (level, message) in notices {
        reader.notify(level, message);
    }
    add_routine_notices(old, &wanted, &mut reader);
    let recreated_sequences = list_recreated_sequences(old, &wanted, &reader);
    let sequence_moves = if is_incremental {
        list_sequence_moves(old, &mut reader, &wanted.definitions, &collections)
    } else {
        Vec::new()
    };
    let must_store =
        !recreated_sequences.is_empty() || (collections.is_empty() && !sequence_moves.is_empty());
    let listed = list_unconverted(old, &wanted);
    let definitions = derivation.add_entries(wanted.definitions, &Vec::from_iter(&listed));
    let definitions = (must_store || definitions != *old.stored.definitions).then_some(definitions);
    old.keep_planned(derivation.clone());
    Ok(DefinitionPlan {
        collections,
        definitions,
        recreated_sequences,
        sequence_moves,
        native_histories: reader.native_histories,
        file_policies_before: owned.file_policies_before,
        file_policies_after: owned.file_policies_after,
        notices: reader.notices,
    })
}

/// The tables whose entries the shared record must have after the change.
fn list_unconverted(old: &StoredState<'_>, wanted: &WantedState) -> BTreeSet<FullName> {
    let tables = &wanted.derivation.tables;
    let mut keys: BTreeSet<_> =
        old.list_unconverted().filter(|it| tables.contains_key(*it)).collect();
    for (key, record) in wanted.records.values() {
        if record.access.is_some() {
            keys.remove(key);
        } else {
            keys.insert(key);
        }
    }
    keys.into_iter().cloned().collect()
}

/// Adds the generated functions that evaluate the policies of channels and buckets.
fn add_service_functions(
    derivation: &CatalogDerivation,
    wanted: &mut WantedState,
    reader: &mut DefinitionReader,
) {
    let channels = render_channel_function(&reader.model, &derivation.compiled);
    if let Some((function, warning)) = channels {
        wanted.definitions.functions.push(function);
        warning.into_iter().for_each(|message| reader.notify("warning", message));
    }
    match render_bucket_function(&reader.model, &derivation.compiled) {
        Some(Ok(function)) => wanted.definitions.functions.push(function),
        Some(Err(message)) => reader.notify("warning", message),
        None => {}
    }
}

/// Adds the generated triggers that enforce constraints. A new constraint does not check existing
/// rows, so this returns, for each table with one, the message that it must be empty.
fn add_row_constraints(
    old: &StoredState<'_>,
    derivation: &CatalogDerivation,
    wanted: &mut WantedState,
) -> Result<BTreeMap<FullName, String>, DefinitionError> {
    let mut unverified = BTreeMap::new();
    for key in derivation.constrained.keys() {
        let derived = &derivation.tables[key];
        let table = derivation.model.tables().expect(key);
        for constraint in list_triggered(key, table, &derived.translation) {
            // An earlier release can have stored the immediate form, whatever the timing.
            let (immediate, _) = constraint.render_trigger(ConstraintTiming::Immediate);
            let (function, trigger) = constraint.render_trigger(constraint.index.timing);
            let name = &constraint.index.name;
            let mut stored = old.stored.definitions.functions.iter();
            if stored.all(|it| it.source != function.source && it.source != immediate.source) {
                let violation = constraint.render_violation();
                // An earlier release can have stored the constraint with a native index that missed
                // duplicates. It gets its trigger with the next change, which must not fail.
                let is_stored =
                    old.model.tables().get(key).is_some_and(|it| constraint.is_declared_by(it));
                if !is_stored && constraint.index.origin.is_some() {
                    constraint
                        .refuse_volatile_calls(derivation.compiled.catalog())
                        .map_err(attribute(constraint.index.origin))?;
                }
                let query = format!("select 1 from {} where {violation}", quote_key(key));
                run_probe(&derivation.compiled, &query).map_err(|mut error| {
                    error.message = format!("constraint {name}: {}", error.message);
                    error.position = None;
                    attribute(table.origin)(error)
                })?;
                let reason = format!(
                    "validating constraint {name} requires table {} to be empty, unless a \
                     migration checks its rows (`aerodb sql --batched`)",
                    describe_key(key)
                );
                // A new name changes the function, but not what the rows satisfy.
                let earlier = old.model.tables().get(table.stored_key.as_ref().unwrap_or(key));
                let is_renamed = constraint.index.origin.is_none()
                    && earlier.is_none_or(|it| constraint.keeps_collations_of(it))
                    && (!table.column_edits.is_empty() || table.stored_key.is_some());
                if !is_renamed && !is_stored {
                    unverified.insert(key.clone(), reason);
                }
            }
            if let Some((_, record)) = wanted.records.get_mut(&derived.collection.name) {
                record.triggers.push(trigger);
            }
            wanted.definitions.functions.push(function);
        }
    }
    wanted.definitions.functions.sort_by(|a, b| a.source.cmp(&b.source));
    Ok(unverified)
}

/// Validates the model, and builds its records.
fn describe_wanted(
    old: &StoredState<'_>,
    reader: &mut DefinitionReader,
) -> Result<WantedState, DefinitionError> {
    let model = reader.model.clone();
    let edited = model.list_edited_tables(&old.model);
    for &(key, table) in &edited {
        // The order in which `source` lists them decides which of two equal indexes is created.
        if !table.indexes.is_sorted_by_key(|index| !index.is_constraint)
            && let Some(table) = reader.model.objects.tables_mut().get_mut(key)
        {
            table.indexes.sort_by_key(|index| !index.is_constraint);
        }
    }
    let revalidated = reader.revalidated.clone();
    // Unless it is local, a change of one table can remove what the key of another needs.
    let checked = if reader.revalidates_all
        || model.domains() != old.model.domains()
        || model.native_collections != old.model.native_collections
    {
        model.tables().iter().collect()
    } else if revalidated.is_empty() && is_local_change(&old.model, &model) {
        edited
    } else {
        let mut changed = model.tables().list_changed(old.model.tables());
        changed.extend(&revalidated);
        let referencing = changed
            .iter()
            .flat_map(|key| [model.list_referencing(key), model.list_partitions(key)])
            .flatten();
        let existing = changed.iter().filter_map(|key| model.tables().get_key_value(key));
        BTreeMap::from_iter(existing.chain(referencing)).into_iter().collect()
    };
    let revalidates_all = reader.revalidates_all;
    let is_affected = |key: &FullName, table: &ModelTable| {
        revalidates_all || table.origin.is_some() || revalidated.contains(key)
    };
    for (_, table) in checked.iter().filter(|(key, it)| is_affected(key, it)) {
        check_storage(&reader.model, table).map_err(attribute(table.origin))?;
    }
    refuse_hidden_types(&reader.model)?;
    for (key, table) in checked {
        check_partitions(&reader.model, key, table).map_err(attribute(table.origin))?;
        check_key_targets(&reader.model, key, table).map_err(attribute(table.origin))?;
    }
    reader.collect_routines();
    let derivation = if let Some(planned) = old.find_planned(&reader.model) {
        planned
    } else {
        let compilation = reader.update_compilation()?;
        compilation.compiled.check_against(&old.compiled)?;
        Arc::new(CatalogDerivation::new(compilation, Some(&old.derivation)))
    };
    let model = &reader.model;
    let changed = list_changed_tables(old, &derivation);
    // A conversion can change any table.
    let keys: BTreeSet<_> = if reader.revalidates_all || old.stored.awaits_access_conversion() {
        model.tables().keys().collect()
    } else {
        changed.iter().chain(old.outdated()).chain(&revalidated).collect()
    };
    let mut records = BTreeMap::new();
    for (key, table) in keys.into_iter().filter_map(|key| model.tables().get_key_value(key)) {
        let source = render_table(model, key, table);
        let described = derivation.collections[key].sql_table.as_deref().cloned();
        // Its declaration is partial, and only for the compiled catalog.
        let described = described.map(|record| SqlTableSchema { declaration: None, ..record });
        let access = old.has_separate_records().then(|| Box::new(derivation.describe_access(key)));
        let record =
            SqlTableSchema { source, access, ..described.expect("each table has a record") };
        if is_affected(key, table) {
            bind_expressions(&derivation.compiled, key, table, &record)
                .map_err(attribute(table.origin))?;
        }
        records.insert(table.name_collection(key), (key.clone(), record));
    }
    let mut definitions = describe_definitions(model, derivation.compiled.sequences().to_vec());
    definitions.source = render_definitions(model);
    // The order of triggers and functions means nothing, and must not look like a change.
    definitions.service_triggers.sort();
    // Separate records are read in the order of their names.
    if old.has_separate_records() {
        definitions.composite_types.sort_by(|a, b| (&a.schema, &a.name).cmp(&(&b.schema, &b.name)));
    }
    check_owner_roles(
        &definitions.owner_roles,
        &old.stored.definitions.owner_roles,
        &derivation.compiled,
    )?;
    let mut wanted = WantedState { derivation, records, changed, definitions };
    if old.stored.has_had_former_rules() || reader.has_converted_files {
        wanted.definitions.source.push_str(CONVERTED_MARK);
    }
    Ok(wanted)
}

/// The tables that were dropped or derived again, except those for which a change of another object
/// has only reproduced the stored translation.
fn list_changed_tables(old: &StoredState<'_>, new: &CatalogDerivation) -> BTreeSet<FullName> {
    let is_reproduced = |key: &FullName| {
        let translation = &new.tables[key].translation;
        let recorded =
            old.find_record(&translation.native.name).and_then(|it| it.translation.as_deref());
        let earlier = &old.tables[key].translation;
        translation.row_constraints == earlier.row_constraints
            && translation.closed_access == earlier.closed_access
            && recorded == Some(&encode_translation(&translation.native, Vec::new()))
    };
    let keys = new.tables.list_differences(&old.tables, Arc::ptr_eq).into_iter();
    keys.filter(|key| !(old.shares_collection(new, key) && is_reproduced(key))).cloned().collect()
}

/// The notes of `derivation`, except those of the tables that it shares with `other`.
fn list_notes<'p>(
    derivation: &'p CatalogDerivation,
    other: &'p CatalogDerivation,
) -> impl Iterator<Item = (String, &'p PlanNote)> {
    let tables = derivation.list_unshared(other).flat_map(|(FullName { schema, name }, table)| {
        table.translation.notes.iter().map(move |note| (format!("{schema}.{name}"), note))
    });
    let files = derivation.files.notes.iter().map(|note| ("storage.objects".to_owned(), note));
    tables.chain(files).chain(derivation.notes.iter().map(|note| (String::new(), note)))
}

/// The notes of `new` about new or changed objects, as `(table, note, is_also_in_old)`.
fn list_changed_notes<'p>(
    old: &'p CatalogDerivation,
    new: &'p CatalogDerivation,
) -> Vec<(String, &'p PlanNote, bool)> {
    let known: BTreeSet<_> =
        list_notes(old, new).map(|(at, it)| (at, &it.subject, &it.text)).collect();
    let mut changed = Vec::new();
    for (table, note) in list_notes(new, old) {
        // `list_table_notices` replaces these.
        let is_replaced = matches!(note.subject, NoteSubject::Table(_) | NoteSubject::Schema(_));
        let is_known = known.contains(&(table.clone(), &note.subject, &note.text));
        // A note without a place is about an object that no current statement has touched.
        if !(is_replaced || (is_known && note.place.is_empty())) {
            changed.push((table, note, is_known));
        }
    }
    changed
}

fn describe_subject(table: &str, note: &PlanNote) -> String {
    let place = if table.is_empty() { String::new() } else { format!(" on {table}") };
    format!("{}{place}", note.subject)
}

/// The notes about what has no native form, each with its table and its error.
pub(super) fn list_refusals<'p>(
    old: &'p CatalogDerivation,
    new: &'p CatalogDerivation,
) -> Vec<(String, &'p PlanNote, SqlError)> {
    let mut refusals = Vec::new();
    for (table, note, _) in list_changed_notes(old, new) {
        // An index that is not unique cannot change a result.
        if note.kind == NoteKind::Missing && !matches!(note.subject, NoteSubject::Index(_)) {
            let subject = describe_subject(&table, note);
            let mut error = refuse(&subject, "Use the SQL that functions support.");
            error.message = format!("{}: {}", error.message, note.text);
            let error = if note.advice.is_empty() { error } else { advise(error, &note.advice) };
            refusals.push((table, note, error));
        }
    }
    refusals
}

/// Fails if something new has no native form, and reports new harmless differences.
fn review_notes(
    old: &CatalogDerivation,
    new: &CatalogDerivation,
    reader: &mut DefinitionReader,
) -> Result<(), DefinitionError> {
    if let Some((_, note, error)) = list_refusals(old, new).into_iter().next() {
        return Err(attribute(note.place.parse().ok())(error));
    }
    for (table, note, _) in list_changed_notes(old, new).into_iter().filter(|it| !it.2) {
        let subject = describe_subject(&table, note);
        let text = &note.text;
        if note.kind == NoteKind::Missing {
            reader.notify("warning", format!("{subject} is not built: {text}; {}", note.advice));
        } else {
            let level = if note.cause == NoteCause::UnusedIndex { "warning" } else { "notice" };
            reader.notify(level, format!("{subject}: {text}"));
        }
    }
    Ok(())
}

/// The notices that apply to the `new` version of a table but not to the `old` one, such as that
/// row-level security is off. Each version is paired with whether its schema is exposed.
pub(super) fn list_table_notices(
    key: &FullName,
    old: Option<(&ModelTable, bool)>,
    new: (&ModelTable, bool),
    model: &DefinitionModel,
) -> Vec<(&'static str, String)> {
    let name = describe_key(key);
    let is_client = |role: &str| {
        let is_backend =
            model.roles.get(role).is_for_logins() || model.find_relation_owner(key) == Some(role);
        !is_server_role(role) && (!is_backend || model.list_client_roles().contains(role))
    };
    let list = |(table, is_exposed): (&ModelTable, bool)| {
        let mut notices = Vec::new();
        let roles: BTreeSet<_> = table.grants.list_roles().filter(|role| is_client(role)).collect();
        let roles = Vec::from_iter(roles);
        if key.schema == "public" && table.name_collection(key) != key.name {
            let collection = table.name_collection(key);
            notices.push(("notice", format!("/api serves table {name} as {collection}")));
        }
        let roles = roles.join(" and ");
        if !is_exposed {
            let message = format!(
                "table {name} is the collection {}, which the app's callers can reach only \
                 through functions, views and policies",
                table.name_collection(key)
            );
            notices.push(("notice", message));
        } else if !table.has_row_security && !roles.is_empty() {
            let message = format!(
                "row-level security is disabled on table {name}, so all its rows are open to \
                 {roles}"
            );
            notices.push(("warning", message));
        }
        notices
    };
    let known = old.map(list).unwrap_or_default();
    list(new).into_iter().filter(|notice| !known.contains(notice)).collect()
}

/// Warns of new functions that call something unavailable.
fn add_routine_notices(old: &StoredState<'_>, wanted: &WantedState, reader: &mut DefinitionReader) {
    if old.model.functions == reader.model.functions {
        return;
    }
    let known: BTreeSet<_> = old.model.functions.iter().map(|it| it.source.as_str()).collect();
    let catalog = wanted.derivation.compiled.catalog();
    for function in catalog.functions().filter(|function| !known.contains(function.source())) {
        for missing in catalog.list_missing_calls(function) {
            let name = function.name().1;
            let used = match missing.strip_suffix(" in a function") {
                Some(verb) => format!("{verb}, which only a connection or a script can run"),
                None => format!("{missing}, which is not available"),
            };
            reader.notify("warning", format!("function {name} uses {used}"));
        }
    }
}

/// The sequences that must start over.
fn list_recreated_sequences(
    old: &StoredState<'_>,
    wanted: &WantedState,
    reader: &DefinitionReader,
) -> Vec<String> {
    let mut recreated = Vec::new();
    for FullName { schema, name } in reader.sequence_origins.keys() {
        let has_it = |definitions: &SqlDefinitions| {
            definitions.sequences.iter().any(|it| it.schema == *schema && it.name == *name)
        };
        if has_it(&old.stored.definitions) && has_it(&wanted.definitions) {
            recreated.push(format!("{schema}.{name}"));
        }
    }
    recreated
}
