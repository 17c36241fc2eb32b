//! Builds the model from the stored catalog or from project files.
//!
//! A *typed* record has a structured declaration, which is decoded. An *untyped* one, from below
//! feature level 10, has only rendered SQL in its `source`, which is parsed and applied.
//!
//! That SQL, like project files, has no order between files. Its statements are therefore sorted by
//! kind, so that types come before tables, and tables before views.

use aerodb_engine::sql::StoredTrigger;
use aerodb_proto::{SqlDefinitions, SqlObjectIdentity, SqlObjectKind, SqlTableSchema};
use aerodb_sql::FullName;
use aerodb_sql::base::sqlstate;

use super::stored_collections::CatalogDifference;
use super::{DefinitionError, SqlFile, StoredCatalog, StoredCollection};
use crate::commands::database_settings::read_setting_name;
use crate::commands::reader::DefinitionReader;
use crate::commands::script::{ScriptStatement, classify_script};
use crate::derivation::codec::{decode_identities, decode_object, decode_shared, decode_table};
use crate::derivation::records::holds_decimals;
use crate::model::{
    CopyOnWrite, DefinitionModel, ModelFunction, ModelObjects, ModelView, ObjectName,
    imply_collection,
};
use crate::rendering::settings::AUTO_ENABLE_RLS;
use crate::rendering::{is_generated, render_collection_clause, render_table_head};
use crate::syntax::cursor::{StatementCursor, refuse};
use crate::syntax::tokens::{SqlToken, TokenCursor, tokenize};

/// A statement, and the file that contains it.
pub(crate) type FileStatement<'s> = (&'s str, ScriptStatement<'s>);

/// The statements of all files, ordered so that each object precedes those that need it.
pub(crate) fn order_statements<'s>(
    files: &[SqlFile<'s>],
) -> Result<Vec<FileStatement<'s>>, DefinitionError> {
    let mut statements = Vec::new();
    for file in files {
        let locate =
            |error| DefinitionError { error, statement: None, file: Some(file.name.into()) };
        let script = classify_script(file.content).map_err(locate)?;
        script.iter().try_for_each(ScriptStatement::check_transaction_options).map_err(locate)?;
        statements.extend(script.into_iter().map(|statement| (file.name, statement)));
    }
    statements.sort_by_cached_key(|(file, statement)| (find_phase(statement), *file));
    Ok(statements)
}

/// Applies the result of [`order_statements`], and returns the statements' indexes in the order in
/// which they succeeded. Views, functions and types can depend on each other, so one that names a
/// missing object is retried after the others.
pub(crate) fn apply_files(
    reader: &mut DefinitionReader,
    statements: &[FileStatement<'_>],
) -> Result<Vec<usize>, DefinitionError> {
    reader.is_reading_files = true;
    let mut order = Vec::new();

    // The `CREATE TYPE` statements that are postponed to the next phase, and the error to report if
    // they never succeed.
    let mut waiting_types = Vec::new();
    let mut type_failure = None;
    let numbered: Vec<_> = statements.iter().map(|(_, statement)| statement).enumerate().collect();
    for group in numbered.chunk_by(|a, b| find_phase(a.1) == find_phase(b.1)) {
        let mut pending = group.to_vec();
        pending.append(&mut waiting_types);
        match apply_phase(reader, &mut pending, &mut order)? {
            Some(failure) if pending.iter().any(|(_, it)| it.command != "CREATE TYPE") => {
                return Err(failure);
            }
            failure => type_failure = failure,
        }
        // A composite type can contain the row type of a table, which comes in a later phase.
        waiting_types = pending;
    }
    type_failure.map_or(Ok(order), Err)
}

/// Applies the numbered statements in `pending` repeatedly, until a pass makes no progress. Each
/// one that succeeds moves its index to `order`. If some still name a missing object, they stay in
/// `pending`, and the result is the error of the first.
fn apply_phase(
    reader: &mut DefinitionReader,
    pending: &mut Vec<(usize, &ScriptStatement<'_>)>,
    order: &mut Vec<usize>,
) -> Result<Option<DefinitionError>, DefinitionError> {
    loop {
        let count_before = pending.len();
        let mut first_failure = None;
        for (index, statement) in std::mem::take(pending) {
            // Objects record the statement that changed them, so that later errors can name it.
            reader.origin = Some(index);
            let Err(error) = reader.apply(statement.text) else {
                order.push(index);
                continue;
            };
            let failure = DefinitionError { error, statement: Some(index), file: None };
            if !can_retry(statement, &failure) {
                return Err(failure);
            }
            first_failure.get_or_insert(failure);
            pending.push((index, statement));
        }
        if pending.is_empty() || pending.len() == count_before {
            return Ok(first_failure);
        }
    }
}

/// Whether `statement` has failed for lack of an object that a later statement may create.
fn can_retry(statement: &ScriptStatement<'_>, failure: &DefinitionError) -> bool {
    matches!(
        &*statement.command,
        "CREATE VIEW" | "CREATE FUNCTION" | "CREATE AGGREGATE" | "CREATE TYPE" | "CREATE COLLATION"
    ) && matches!(
        failure.error.code,
        sqlstate::UNDEFINED_TABLE | sqlstate::UNDEFINED_OBJECT | sqlstate::UNDEFINED_FUNCTION
    )
}

/// Refuses a `REVOKE` on all objects of a schema. It would run before every `GRANT` on one object,
/// and so leave that object open although the file says otherwise.
pub(super) fn check_order_independent(
    statements: &[FileStatement<'_>],
) -> Result<(), DefinitionError> {
    let is_broad = |it: &ScriptStatement<'_>| it.command == "REVOKE" && is_schema_wide(it);
    let Some((file, statement)) = statements.iter().find(|(_, it)| is_broad(it)) else {
        return Ok(());
    };
    let alternative = "Revoke on each object, or run the statement with `aerodb sql` and pull.";
    let error = refuse("REVOKE on all objects of a schema in a project file", alternative);
    let error = statement.locate_error(error);
    let file = Some((*file).to_owned());
    Err(DefinitionError { error, statement: None, file })
}

fn is_schema_wide(statement: &ScriptStatement<'_>) -> bool {
    let tokens = tokenize(statement.text);
    let mut cursor = TokenCursor(&tokens);
    cursor.take_until(&["on"]);
    cursor.starts_with("on all")
}

/// The action of `ALTER TYPE` or `ALTER DATABASE`.
fn find_action(tokens: &[SqlToken]) -> TokenCursor<'_> {
    let mut cursor = TokenCursor(tokens);
    cursor.eat_any(&["alter type", "alter database"]);
    cursor.qualified_name();
    cursor
}

/// Whether an `ALTER TYPE` can wait until the tables exist, because no column depends on it.
fn can_follow_tables(statement: &ScriptStatement<'_>) -> bool {
    let actions =
        ["add attribute", "alter attribute", "drop attribute", "rename attribute", "owner to"];
    find_action(&tokenize(statement.text)).eat_any(&actions)
}

fn sets_automatic_rls(statement: &ScriptStatement<'_>) -> bool {
    let tokens = tokenize(statement.text);
    let mut action = StatementCursor { text: statement.text, tokens: find_action(&tokens) };
    action.eat_any(&["set", "reset"]).is_some()
        && read_setting_name(&mut action).is_ok_and(|name| name == AUTO_ENABLE_RLS)
}

/// Whether an `ALTER TABLE` starts with `ENABLE ALWAYS` or `ENABLE REPLICA`.
fn sets_trigger_state(statement: &ScriptStatement<'_>) -> bool {
    let tokens = tokenize(statement.text);
    let mut cursor = StatementCursor::new(statement.text, &tokens);
    cursor.eat_any(&["alter table if exists", "alter table"]);
    cursor.read_table().is_ok() && cursor.eat_any(&["enable always", "enable replica"]).is_some()
}

fn attaches_partition(statement: &ScriptStatement<'_>) -> bool {
    let tokens = tokenize(statement.text);
    let mut cursor = StatementCursor::new(statement.text, &tokens);
    cursor.eat_any(&["alter table if exists", "alter table", "alter index"]);
    cursor.read_table().is_ok() && cursor.is_at("attach partition")
}

/// The phases in which statements are applied, in order. The sort is stable, so statements of one
/// phase keep their order within a file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum LoadPhase {
    DatabaseSetup,
    DefaultPrivileges,
    Types,
    Domains,
    Tables,
    SequencesAndTypeChanges,
    TableChanges,
    SequenceChanges,
    Attachments,
    RoutinesAndViews,
    PublicationsAndSchemaGrants,
    Other,
    TriggerStates,
    Comments,
}

fn find_phase(statement: &ScriptStatement<'_>) -> LoadPhase {
    let (verb, object) = statement.command.split_once(' ').unwrap_or((&statement.command, ""));
    match (verb, object) {
        // Files state the row-level security of each table, which this setting must not change.
        (_, "DATABASE") if sets_automatic_rls(statement) => LoadPhase::Other,
        (_, "DATABASE" | "SCHEMA" | "EXTENSION" | "ROLE") => LoadPhase::DatabaseSetup,
        (_, "DEFAULT PRIVILEGES") => LoadPhase::DefaultPrivileges,
        // A composite type can contain the row type of a table.
        ("ALTER", "TYPE") if can_follow_tables(statement) => LoadPhase::SequencesAndTypeChanges,
        (_, "TYPE" | "COLLATION") | ("DO", _) => LoadPhase::Types,
        (_, "DOMAIN") => LoadPhase::Domains,
        ("CREATE" | "DROP", "TABLE") => LoadPhase::Tables,
        ("CREATE" | "DROP", "SEQUENCE") => LoadPhase::SequencesAndTypeChanges,
        ("ALTER", "TABLE") if sets_trigger_state(statement) => LoadPhase::TriggerStates,
        // Both tables have all their indexes by then, so none is copied twice.
        ("ALTER", "TABLE" | "INDEX") if attaches_partition(statement) => LoadPhase::Attachments,
        (_, "TABLE" | "INDEX") => LoadPhase::TableChanges,
        (_, "SEQUENCE") => LoadPhase::SequenceChanges,
        ("CREATE" | "DROP", "FUNCTION" | "PROCEDURE" | "AGGREGATE" | "VIEW") => {
            LoadPhase::RoutinesAndViews
        }
        ("CREATE" | "DROP", "PUBLICATION") => LoadPhase::PublicationsAndSchemaGrants,
        ("GRANT" | "REVOKE", _) if is_schema_wide(statement) => {
            LoadPhase::PublicationsAndSchemaGrants
        }
        ("COMMENT", _) => LoadPhase::Comments,
        _ => LoadPhase::Other,
    }
}

/// Returns the name of the SQL table that `collection` stores. Returns `None` for a collection that
/// SQL did not create, including a copy whose record still describes the original.
pub(crate) fn find_table_key(collection: &str, record: &SqlTableSchema) -> Option<FullName> {
    let schema = if record.schema.is_empty() { "public" } else { &record.schema };
    let name = if record.name.is_empty() { collection } else { &record.name };
    let key = FullName::new(schema, name);
    let is_implied = || imply_collection(&key) == collection;

    // The record belongs to this collection if it names the collection, or if the table's name
    // implies the collection's name.
    let is_own = match &record.declaration {
        Some(declaration) => {
            declaration.collection.as_ref().map_or_else(is_implied, |it| it == collection)
        }
        None => {
            record.source.contains(&render_table_head(&key))
                && (is_implied() || record.source.contains(&render_collection_clause(collection)))
        }
    };
    is_own.then_some(key)
}

impl StoredCollection {
    /// Returns the name of the SQL table that this collection stores, if any.
    pub(crate) fn find_table_key(&self) -> Option<FullName> {
        find_table_key(&self.name, self.table.as_ref()?)
    }
}

/// The model of a project that has only the native collections of `stored`.
pub(crate) fn load_native(stored: &StoredCatalog) -> DefinitionModel {
    let native =
        stored.collections.iter().filter(|collection| collection.find_table_key().is_none());
    let native_collections = native.map(|it| (it.name.clone(), it.has_integer_ids)).collect();
    DefinitionModel { native_collections, ..DefinitionModel::new() }
}

/// Builds the model by decoding the typed records and parsing the SQL of the untyped ones.
pub(crate) fn load_stored(stored: &StoredCatalog) -> Result<DefinitionModel, DefinitionError> {
    let definitions = &stored.definitions;
    let mut model = start_model(stored, ModelObjects::default())?;
    let collections = stored.collections.iter();
    let tables: Vec<_> = collections.filter_map(|it| add_collection(&mut model, it)).collect();
    let untyped: Vec<_> = tables.iter().filter(|(_, it)| it.declaration.is_none()).collect();
    let has_untyped = !untyped.is_empty() || has_untyped_definitions(stored);
    if has_untyped {
        let imported = import_sources(stored, &untyped)?;

        // The *shared* definitions belong to no table. If they are untyped too, the parsed model
        // replaces the empty one. Otherwise only its tables and sequences are needed.
        if definitions.declaration.is_none() {
            model = DefinitionModel { triggers: model.triggers, ..imported };
        } else {
            model.objects.tables_mut().extend(imported.tables().to_vec());
            model.objects.sequences_mut().extend(imported.sequences().to_vec());
        }
    }
    add_shared_objects(&mut model, stored)?;
    let mut model = complete_model(model, stored, tables)?;
    // Untyped records have no IDs.
    if has_untyped {
        for object in model.list_changed_objects(&DefinitionModel::default()) {
            model.complete_record(&object);
        }
    }
    Ok(model)
}

/// Returns the same as [`load_stored`], but starts from an earlier model with its shared record,
/// and decodes only the records that differ. Both catalogs must have independent records.
pub(super) fn load_similar(
    stored: &StoredCatalog,
    (earlier, earlier_shared): (&DefinitionModel, &CopyOnWrite<SqlDefinitions>),
    difference: &CatalogDifference<'_>,
) -> Result<DefinitionModel, DefinitionError> {
    let CatalogDifference { removed, added } = difference;
    let mut model = earlier.clone();
    for collection in removed {
        model.native_collections.remove(&collection.name);
        model.triggers.remove(&collection.name);
        if let Some((_, record)) = collection.find_table_key().zip(collection.table.as_ref()) {
            remove_objects(&mut model, &record.identities)?;
        }
    }
    if *earlier_shared != stored.definitions {
        remove_objects(&mut model, &earlier_shared.identities)?;
        for key in earlier.collations().keys() {
            model.objects.remove(&ObjectName::Collation(key.clone()));
        }
        model = DefinitionModel {
            native_collections: model.native_collections,
            triggers: model.triggers,
            index: model.index,
            ..start_model(stored, model.objects)?
        };
        add_shared_objects(&mut model, stored)?;
    }
    let tables = added.iter().filter_map(|it| add_collection(&mut model, it)).collect();
    complete_model(model, stored, tables)
}

pub(super) fn has_untyped_definitions(stored: &StoredCatalog) -> bool {
    stored.definitions.declaration.is_none() && !stored.definitions.source.is_empty()
}

fn remove_objects(
    model: &mut DefinitionModel,
    records: &[SqlObjectIdentity],
) -> Result<(), DefinitionError> {
    for record in records {
        model.objects.remove(&decode_object(record)?);
    }
    Ok(())
}

fn start_model(
    stored: &StoredCatalog,
    objects: ModelObjects,
) -> Result<DefinitionModel, DefinitionError> {
    match &stored.definitions.declaration {
        Some(declaration) => Ok(decode_shared(&stored.definitions, declaration, objects)?),
        None => Ok(DefinitionModel { objects, ..DefinitionModel::new() }),
    }
}

/// Adds a collection with its triggers. Returns its table, which remains to be decoded.
fn add_collection<'c>(
    model: &mut DefinitionModel,
    collection: &'c StoredCollection,
) -> Option<(FullName, &'c SqlTableSchema)> {
    let key = collection.find_table_key();
    if key.is_none() {
        model.native_collections.insert(collection.name.clone(), collection.has_integer_ids);
    }
    let record = collection.table.as_ref()?;

    // A record that has columns but does not describe this collection was copied from another
    // table. Its triggers belong to that table too, so they are ignored.
    if key.is_some() || !record.defines_table() {
        let mut triggers = StoredTrigger::decode_table(record);
        triggers.retain(|trigger| !is_generated(&trigger.source));
        model.triggers.insert(collection.name.clone(), triggers);
    }
    Some((key?, record))
}

/// Adds the routines, and the identities of the objects that belong to no table.
fn add_shared_objects(
    model: &mut DefinitionModel,
    stored: &StoredCatalog,
) -> Result<(), DefinitionError> {
    let definitions = &stored.definitions;
    add_routines(model, stored);

    // An earlier release accepted these functions, so exempt them from strict type checks.
    if definitions.declaration.is_none() && !definitions.postgres_rules {
        model.lenient_helpers = model.functions.iter().map(|it| it.source.clone()).collect();
    }
    Ok(decode_identities(&mut model.objects, &definitions.identities)?)
}

/// Adds the typed records of `tables`.
fn complete_model(
    mut model: DefinitionModel,
    stored: &StoredCatalog,
    tables: Vec<(FullName, &SqlTableSchema)>,
) -> Result<DefinitionModel, DefinitionError> {
    let definitions = &stored.definitions;
    for (key, record) in tables {
        decode_identities(&mut model.objects, &record.identities)?;
        if let Some(declaration) = &record.declaration {
            decode_table(&mut model, key, declaration)?;
        }
    }
    // The native API drops a collection without removing its comments.
    for record in definitions.identities.iter().filter(|it| it.kind() == SqlObjectKind::Relation) {
        let object = decode_object(record)?;
        if !model.has_object(&object, None) {
            model.objects.remove(&object);
        }
    }
    Ok(model)
}

/// Adds the views, functions and shared triggers, which typed records also store as source.
fn add_routines(model: &mut DefinitionModel, stored: &StoredCatalog) {
    model.objects.views_mut().extend(stored.definitions.views.iter().map(ModelView::decode));
    let functions = stored.definitions.functions.iter().filter(|it| !is_generated(&it.source));
    model.functions = functions.cloned().map(ModelFunction::decode).collect::<Vec<_>>().into();
    model.service_triggers = StoredTrigger::decode_shared(&stored.definitions);
    model.event_triggers.clone_from(&stored.definitions.event_triggers);
}

/// Reads the shared definitions and `tables` from their `source`.
fn import_sources(
    stored: &StoredCatalog,
    tables: &[&(FullName, &SqlTableSchema)],
) -> Result<DefinitionModel, DefinitionError> {
    let names: Vec<_> = tables.iter().map(|(key, _)| imply_collection(key)).collect();
    let mut files = vec![SqlFile { name: "_sql", content: &stored.definitions.source }];
    files.extend(
        names.iter().zip(tables).map(|(name, (_, it))| SqlFile { name, content: &it.source }),
    );
    let mut model = load_native(stored);
    add_routines(&mut model, stored);
    let mut model = read_sources(model, &files)?;
    // SQL source does not record the order in which foreign keys were created; mark it unknown.
    model.inherit_key_order(None);
    for (key, record) in tables {
        let Some(table) = model.objects.tables_mut().get_mut(key) else { continue };
        table.is_new = false;
        // `source` does not show which columns round their numbers.
        let inexact =
            record.columns.iter().filter(|it| !it.is_exact && holds_decimals(&it.sql_type));
        table.inexact_columns = inexact.map(|column| column.name.clone()).collect();
    }
    Ok(model)
}

/// Applies rendered `source` fields to `model`.
fn read_sources(
    model: DefinitionModel,
    sources: &[SqlFile<'_>],
) -> Result<DefinitionModel, DefinitionError> {
    let mut reader = DefinitionReader::new(model);
    for (name, statement) in order_statements(sources)? {
        reader.apply(statement.text).map_err(|mut error| {
            error.message = format!("the definition of {name} is invalid: {}", error.message);
            error.position = None;
            DefinitionError::from(error)
        })?;
    }
    Ok(reader.model)
}
