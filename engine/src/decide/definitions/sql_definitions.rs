//! Decides `ChangeSql`, which replaces stored SQL definitions. The API has planned the change from
//! DDL statements; this module checks that the plan is still valid and stores its result.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_proto::effect::Kind;
use aerodb_proto::{self as proto, ChangeSql, ChangeSqlTable, Collection, Effect, SqlDefinitions};
use aerodb_sql::LockMode;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlType, StructuredType};
use prost::Message;

use crate::catalog::column_changes::{self, ColumnChangeError};
use crate::catalog::column_fields::has_displaced_column;
use crate::catalog::field_access::name_field;
use crate::catalog::is_system;
use crate::catalog::sql::{
    OBJECTS_COLLECTION, ObjectRecords, SQL_COLLECTION, SqlSchema, sql_collection, to_refusal,
};
use crate::decide::base::error::{DecideError, collection_not_found};
use crate::decide::base::{CommitStamp, refusal};
use crate::decide::commands::system;
use crate::decide::locks::LockTarget;
use crate::decide::overlay::Overlay;
use crate::decide::write::writer::OverlayWriter;
use crate::document::order::list_sql_columns;
use crate::prepare::{SystemCollection, SystemWrite};
use crate::query::engine_state::decode_meta;
use crate::storage::error::Error;
use crate::storage::state::{self, META, keys};

/// The maximum size of all definitions that belong to no collection. Each node assembles them
/// again when one changes.
const DEFINITIONS_BYTES_MAX: usize = 32 << 20;
/// The maximum size of the record of `_sql`, which each change of those definitions logs.
const SHARED_RECORD_BYTES_MAX: usize = 4 << 20;
/// The maximum size of one table's columns, checks, triggers and source.
const TABLE_BYTES_MAX: usize = 512 << 10;
/// The further size of typed records, comments and translations. They have their own limit, so that
/// an upgrade can add them to definitions of any permitted size.
const TYPED_RECORDS_BYTES_MAX: usize = 8 << 20;
/// The maximum number of dropped columns that a table records. PostgreSQL cannot drop more.
const DROPPED_FIELDS_MAX: usize = 1_600;
/// The index that foreign keys to `storage.objects` need. It is created with the first such key.
const OBJECTS_BY_ID: SystemCollection = SystemCollection {
    name: OBJECTS_COLLECTION,
    indexes: &[r#"{"name":"object_id","fields":["object_id"]}"#],
    history_seconds: 0,
};
/// The system collection of stored queries, which share `/rest/v1/rpc` with SQL functions. A
/// deployed function has its own URL, so it can have the name of a SQL function.
const STORED_QUERIES: &str = "_stored_queries";

/// Refuses a change if the catalog has changed since it was planned. Must be called before the
/// command itself changes the catalog.
pub(in crate::decide) fn check_revision(
    overlay: &Overlay,
    change: &ChangeSql,
) -> Result<(), DecideError> {
    if overlay.catalog().list_restores().any(|it| it.definitions.is_some()) {
        let detail = "a restore is changing the SQL definitions: retry when it has finished";
        return Err(refusal("restoring", detail).into());
    }
    let applied = overlay.get_meta(keys::STATE)?.map(|bytes| decode_meta(&bytes)).transpose()?;
    let applied = applied.unwrap_or_default();
    let has_pending_change = overlay.catalog().revision > applied.revision;
    if has_pending_change || !applied.has_definitions_of(change.catalog_revision) {
        let detail = "the catalog changed while the SQL statements were planned: retry the request";
        return Err(refusal("conflict", detail).into());
    }
    Ok(())
}

/// Refuses a change that needs an empty table if the table has rows. It must run before the command
/// changes the catalog, because a new primary key replaces the collection with an empty one.
pub(in crate::decide) fn check_empty_tables(
    overlay: &Overlay,
    change: &ChangeSql,
) -> Result<(), DecideError> {
    for table in change.tables.iter().filter(|table| table.requires_empty) {
        let name = &table.collection;
        let Some(collection) = overlay.catalog().get(name) else { continue };
        // Open transactions can have rows in it, and its own record may not change.
        overlay.request_lock(LockTarget::Table(collection.id), LockMode::ShareRowExclusive);
        if has_documents(overlay, collection)? {
            let message = format!("table \"{name}\" must be empty for this change");
            let mut error = SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
            error.hint = Some("Create a new table and copy the rows.".to_owned());
            return Err(to_refusal(&error).into());
        }
    }
    Ok(())
}

/// Records added, renamed and dropped columns in `collection`. Returns the indexes whose entries
/// must be deleted.
pub(in crate::decide) fn change_columns(
    overlay: &Overlay,
    collection: &mut Collection,
    columns: &proto::ChangeColumns,
    stamp: CommitStamp,
) -> Result<Vec<u32>, DecideError> {
    let latest = collection.column_changes.last().map_or(0, |change| change.revision);
    let mut pending = overlay.pending_since(collection.id, 0).filter_map(|(_, it)| it);
    // Refuse a revert while writes from before the latest column change are pending. The overlay
    // has converted their documents to the new columns, and lacks the values that a revert needs.
    if columns.revert_revision.is_some() && pending.any(|it| it.revision < latest) {
        let detail = "earlier writes to the table are still being applied: retry the request";
        return Err(refusal("conflict", detail).into());
    }
    let revert_revision = columns
        .revert_revision
        .map(|since| overlay.catalog().stable_revision(collection.id, since));
    let columns = &proto::ChangeColumns { revert_revision, ..columns.clone() };
    column_changes::change_columns(collection, columns, stamp.revision).map_err(|error| match error
    {
        ColumnChangeError::Storage(error) => error.into(),
        ColumnChangeError::TooMany(_) => refusal("too_large", error.to_string()).into(),
    })
}

/// Whether `change` removes a column of `collection`, whose values SQL then no longer shows.
pub(in crate::decide) fn drops_column(collection: &Collection, change: &ChangeSqlTable) -> bool {
    let new_columns = || change.table.iter().flat_map(|table| &table.columns);
    let mut current = collection.sql_table.iter().flat_map(|table| &table.columns);
    current.any(|column| new_columns().all(|kept| kept.name != column.name))
}

/// Stores the definitions. Fails if an object no longer compiles, unless it was already broken in
/// `before`, the schema from before the command.
pub(in crate::decide) fn change_definitions(
    writer: &mut OverlayWriter<'_>,
    change: &ChangeSql,
    before: &SqlSchema,
) -> Result<Vec<Effect>, DecideError> {
    let mut effects = Vec::new();
    for table in &change.tables {
        effects.extend(change_table(writer.overlay, table, writer.stamp.revision)?);
    }
    let mut keys = change.tables.iter().flat_map(|it| &it.table).flat_map(|it| &it.foreign_keys);
    if keys.any(|key| key.collection == OBJECTS_COLLECTION) {
        let write = SystemWrite::new().create(&OBJECTS_BY_ID);
        let write = write.map_err(|error| Error::malformed("a system collection", error))?;
        for declaration in &write.message().collections {
            effects.extend(system::ensure(writer.overlay, declaration, writer.stamp)?);
        }
    }
    if let Some(definitions) = &change.definitions {
        effects.extend(replace_definitions(writer, definitions.clone(), change)?);
    }
    let after = writer.overlay.catalog().sql();
    after.check_against(before).map_err(|error| to_refusal(&error))?;
    if writer.overlay.feature_level() < proto::FEATURE_LEVEL_12
        && after.catalog().functions().any(|it| it.is_procedure_with_outputs())
    {
        writer.overlay.require_level(proto::FEATURE_LEVEL_12, "A procedure with outputs")?;
    }
    if writer.overlay.feature_level() < proto::FEATURE_LEVEL_12
        && let Some(feature) = find_new_type(after, before)
    {
        writer.overlay.require_level(proto::FEATURE_LEVEL_12, feature)?;
    }
    check_rpc_names(writer.overlay, after, before)?;
    Ok(effects)
}

/// Names a type of feature level 12 that `after` uses where `before` does not. A definition of an
/// earlier release can seem to use one, because it names an app's own `varbit` or a quoted `"bit"`.
fn find_new_type(after: &SqlSchema, before: &SqlSchema) -> Option<&'static str> {
    let uses = list_level_12_uses(after);
    if uses.is_empty() {
        return None;
    }
    let earlier = list_level_12_uses(before);
    uses.difference(&earlier).next().map(|(_, feature)| *feature)
}

/// The columns, functions, domains and composite types that have a type of feature level 12. Each
/// is a key for the object, and the name of the feature.
fn list_level_12_uses(schema: &SqlSchema) -> BTreeSet<(String, &'static str)> {
    let catalog = schema.catalog();
    let mut uses = BTreeSet::new();
    for mapped in schema.tables() {
        let table = &mapped.table.definition;
        for column in &table.columns {
            if let Some(feature) = name_level_12_type(&column.column_type) {
                uses.insert((format!("column {}.{}", table.id, column.name), feature));
            }
        }
    }
    for function in catalog.functions() {
        let types = function.inputs().map(|(_, input, _)| input).chain([function.result_type()]);
        for feature in types.filter_map(name_level_12_type) {
            uses.insert((format!("function {:?}", function.name()), feature));
        }
    }
    let definitions = schema.definitions();
    let name_feature = |written: &str| name_level_12_type(&catalog.parse_type(written).ok()?);
    for domain in &definitions.domains {
        if let Some(feature) = name_feature(&domain.base_type) {
            uses.insert((format!("type {}.{}", domain.schema, domain.name), feature));
        }
    }
    for composite in &definitions.composite_types {
        for feature in composite.fields.iter().filter_map(|field| name_feature(&field.sql_type)) {
            uses.insert((format!("type {}.{}", composite.schema, composite.name), feature));
        }
    }
    uses
}

/// Names the part of `used` that nodes below feature level 12 cannot read, if it has one.
fn name_level_12_type(used: &SqlType) -> Option<&'static str> {
    match used {
        SqlType::Array(element) => name_level_12_type(element),
        SqlType::Row(row) => row.fields().iter().find_map(|(_, field)| name_level_12_type(field)),
        SqlType::Structured(StructuredType::VaryingBits) => Some("The type bit varying"),
        SqlType::Structured(StructuredType::MacAddress8) => Some("The type macaddr8"),
        SqlType::Structured(StructuredType::LabelPath) => Some("The type ltree"),
        SqlType::Structured(StructuredType::LabelPattern) => Some("The type lquery"),
        SqlType::RoundedTime { .. } => Some("The precision of a time or an interval"),
        _ => None,
    }
}

fn check_size(what: &str, bytes: usize, bytes_max: usize) -> Result<(), proto::Refusal> {
    if bytes <= bytes_max {
        return Ok(());
    }
    let detail = format!("{what} total {bytes} bytes, which exceeds the limit of {bytes_max}");
    Err(refusal("too_large", detail))
}

/// Leaves the form of feature level 9, which the planner imports from `source`.
pub(in crate::decide) fn remove_typed_records(table: &mut proto::SqlTableSchema) {
    table.declaration = None;
    table.identities.clear();
    table.translation = None;
    table.access = None;
}

fn check_typed_size(bytes: usize) -> Result<(), proto::Refusal> {
    check_size("the SQL records and comments", bytes, TYPED_RECORDS_BYTES_MAX)
}

/// Stores `collection` without its staged indexes, which were planned for the earlier definition.
fn store_record(overlay: &mut Overlay, mut collection: Collection) -> Result<Effect, DecideError> {
    let mut cleared_indexes = Vec::new();
    for index in collection.indexes.extract_if(.., |index| index.is_staged()) {
        overlay.forget_owners(keys::index_prefix(collection.id, index.id));
        cleared_indexes.push(index.id);
    }
    overlay.catalog_mut().insert(collection.clone())?;
    let change = proto::ChangeCollection { collection: Some(collection), cleared_indexes };
    Ok(Effect { kind: Some(Kind::ChangeCollection(change)) })
}

fn change_table(
    overlay: &mut Overlay,
    change: &ChangeSqlTable,
    revision: u64,
) -> Result<Option<Effect>, DecideError> {
    let name = &change.collection;
    if change.requires_empty && change.table.is_none() && overlay.catalog().get(name).is_none() {
        // The command has dropped the collection of a renamed table.
        return Ok(None);
    }
    let Some(collection) = overlay.catalog().get(name).filter(|_| !is_system(name)).cloned() else {
        return Err(collection_not_found(name, "no SQL definition was changed").into());
    };
    if collection.restore().is_some() {
        return Err(crate::decide::base::error::refuse_during_restore(name).into());
    }
    let mut untyped = change.table.clone().unwrap_or_default();
    if has_displaced_column(&untyped) {
        let what = "A table with similar column names, such as `name` and `_name`,";
        overlay.require_level(proto::FEATURE_LEVEL_12, what)?;
    }
    if untyped.partitioning.is_some() || untyped.partition_of.is_some() {
        overlay.require_level(proto::FEATURE_LEVEL_12, "A change of a table's partitions")?;
    }
    if untyped.access.is_some() {
        overlay.require_level(proto::FEATURE_LEVEL_12, "A table's own record of its access")?;
    }
    let indexes = untyped.declaration.iter().flat_map(|it| &it.indexes);
    if untyped.columns.iter().any(|it| it.named_collation.is_some())
        || indexes.flat_map(|it| &it.keys).any(|it| it.named_collation.is_some())
    {
        overlay.require_level(proto::FEATURE_LEVEL_12, "An ICU collation")?;
    }
    let total_bytes = untyped.encoded_len();
    remove_typed_records(&mut untyped);
    let bytes = untyped.encoded_len();
    check_typed_size(total_bytes - bytes)?;
    check_size(&format!("the SQL definitions of {name:?}"), bytes, TABLE_BYTES_MAX)?;
    let sql_table = change.table.clone().map(Box::new);
    let mut changed = Collection { sql_table, ..Collection::clone(&collection) };
    if has_history(overlay, &collection)? {
        track_dropped_fields(&collection, &mut changed, revision);
        // Hide earlier history from clients. A change that requires an empty table can drop a
        // column and add it again, which comparing the names does not detect.
        if change.requires_empty {
            changed.client_history_start = revision;
        }
    }
    if changed == *collection {
        return Ok(None);
    }
    store_record(overlay, changed).map(Some)
}

/// Records dropped columns. If a column reuses such a name, the history that clients can read
/// restarts at `revision`, because earlier versions would expose the dropped values under that
/// name.
fn track_dropped_fields(before: &Collection, after: &mut Collection, revision: u64) {
    let [old, new]: [BTreeSet<String>; 2] =
        [before, &*after].map(|it| list_sql_columns(it).iter().map(name_field).cloned().collect());
    // The former names of the columns that this command renames or drops.
    let vacated = after.column_changes.iter().filter(|it| it.revision == revision);
    if vacated.map(|it| &it.from).chain(&after.dropped_fields).any(|field| new.contains(field)) {
        after.client_history_start = revision;
        after.dropped_fields.retain(|field| !new.contains(field));
    }
    after.dropped_fields.splice(0..0, old.difference(&new).cloned());
    after.dropped_fields.truncate(DROPPED_FIELDS_MAX);
}

/// Whether a document was ever written to `collection`.
fn has_history(overlay: &Overlay, collection: &Collection) -> Result<bool, DecideError> {
    let applied = overlay.snapshot();
    let counts = state::collection_counts(&|key| applied.get(META, key), collection.id)?;
    Ok(counts.history_bytes_written > 0 || overlay.pending_since(collection.id, 0).next().is_some())
}

/// Whether `collection` has documents. Pending deletions are ignored, so this errs towards true.
pub(in crate::decide) fn has_documents(
    overlay: &Overlay,
    collection: &Collection,
) -> Result<bool, DecideError> {
    let id = collection.id;
    let mut deleted = 0;
    for (_, _, existed, exists) in overlay.staged_documents().filter(|staged| staged.0 == id) {
        if exists {
            return Ok(true);
        }
        deleted += u64::from(existed);
    }
    let mut pending = overlay.pending_since(id, 0);
    Ok(overlay.count_applied(id)? > deleted
        || pending.any(|(key, document)| document.is_some() && !overlay.is_staged(id, key)))
}

fn replace_definitions(
    writer: &mut OverlayWriter<'_>,
    mut shared: SqlDefinitions,
    change: &ChangeSql,
) -> Result<Vec<Effect>, DecideError> {
    let overlay = &mut *writer.overlay;
    let recreated_sequences = &change.recreated_sequences;
    let objects = if let Some(objects) = &change.objects {
        overlay.require_level(proto::FEATURE_LEVEL_12, "A change of single SQL objects")?;
        overlay.catalog().sql_objects().apply(objects)
    } else if overlay.feature_level() >= proto::FEATURE_LEVEL_12 {
        ObjectRecords::take_from(&mut shared)
    } else {
        ObjectRecords::default()
    };
    check_shared_size(&shared)?;
    let current = overlay.catalog().share_sql_definitions().cloned().unwrap_or_default();
    let stored = overlay.catalog().find_shared_record();
    if shared == *stored.unwrap_or(&SqlDefinitions::default())
        && overlay.catalog().sql_objects().describe_change(&objects).is_none()
        && recreated_sequences.is_empty()
    {
        return Ok(Vec::new());
    }
    let access = shared.declaration.as_deref().and_then(|shared| shared.access.as_ref());
    if access.is_some_and(|it| it.roles.iter().any(|role| role.connection_limit.is_some())) {
        overlay.require_level(proto::FEATURE_LEVEL_12, "CONNECTION LIMIT")?;
    }
    if !shared.collations.is_empty() {
        overlay.require_level(proto::FEATURE_LEVEL_12, "CREATE COLLATION")?;
    }
    let mut groups = access.into_iter().flat_map(|it| &it.roles).flat_map(|role| &role.groups);
    if groups.any(|group| group == aerodb_sql::READ_ALL_ROLE) {
        overlay.require_level(proto::FEATURE_LEVEL_12, "GRANT pg_read_all_data")?;
    }
    let mut effects = Vec::from_iter(system::ensure(overlay, &sql_collection(), writer.stamp)?);
    let Some(record) = overlay.catalog().get(SQL_COLLECTION).cloned() else {
        return Err(refusal("internal", "the system collection for SQL is missing").into());
    };
    let objects = overlay.catalog_mut().replace_sql_objects(objects);
    let changed = Collection {
        sql_definitions: Some(Box::new(shared)),
        sql_objects_version: record.sql_objects_version + u64::from(objects.is_some()),
        ..Collection::clone(&record)
    };
    effects.push(store_record(overlay, changed)?);
    effects.extend(objects.map(|it| Effect { kind: Some(Kind::ChangeSqlObjects(it)) }));
    let definitions = overlay.catalog().share_sql_definitions().cloned().unwrap_or_default();
    check_size("the SQL definitions", definitions.encoded_len(), DEFINITIONS_BYTES_MAX)?;

    let list_names = |definitions: &SqlDefinitions| -> BTreeSet<String> {
        definitions.sequences.iter().map(|it| format!("{}.{}", it.schema, it.name)).collect()
    };
    // Delete the last values of dropped sequences, so that a new one with the same name starts
    // over. Staging a missing document has no effect, except that it resets the allocator.
    let before = list_names(&current);
    for id in before.symmetric_difference(&list_names(&definitions)).chain(recreated_sequences) {
        let existing = overlay.document(record.id, id)?;
        if before.contains(id) || (existing.is_none() && overlay.locks.is_transaction()) {
            overlay.stage_document(record.id, id, existing, None);
        }
    }
    if overlay.locks.is_transaction() {
        let wanted: BTreeMap<_, _> =
            definitions.sequences.iter().map(|it| ((&it.schema, &it.name), it)).collect();
        for sequence in &current.sequences {
            let id = format!("{}.{}", sequence.schema, sequence.name);
            let is_kept = wanted.get(&(&sequence.schema, &sequence.name)) == Some(&sequence);
            if !is_kept || recreated_sequences.contains(&id) {
                overlay.locks.lock_altered_sequence((record.id, id));
            }
        }
    }
    Ok(effects)
}

fn check_shared_size(shared: &SqlDefinitions) -> Result<(), proto::Refusal> {
    let untyped = SqlDefinitions {
        declaration: None,
        identities: Vec::new(),
        file_translation: None,
        ..shared.clone()
    };
    let bytes = untyped.encoded_len();
    check_size("the shared SQL definitions", bytes, SHARED_RECORD_BYTES_MAX)?;
    check_typed_size(shared.encoded_len() - bytes)
}

/// Refuses a new function whose name already means something else under `/rest/v1/rpc`.
fn check_rpc_names(
    overlay: &Overlay,
    after: &SqlSchema,
    before: &SqlSchema,
) -> Result<(), DecideError> {
    for function in after.catalog().functions().filter(|function| !function.is_trigger()) {
        let (schema, name) = function.name();
        if schema != "public" || before.has_function(schema, name) {
            continue;
        }
        let mut owner = (name == "transaction").then_some("the built-in RPC");
        if let Some(collection) = overlay.catalog().get(STORED_QUERIES)
            && overlay.document(collection.id, name)?.is_some()
        {
            owner = Some("a stored query");
        }
        if let Some(owner) = owner {
            let mut error = SqlError::new(
                sqlstate::DUPLICATE_FUNCTION,
                format!("the name \"{name}\" is used by {owner}"),
            );
            error.hint = Some("Choose another name or schema for the function.".to_owned());
            return Err(to_refusal(&error).into());
        }
    }
    Ok(())
}

/// Removes the SQL definitions of a collection that is restored under a new name, because they name
/// the original. Like every new object, the copy starts closed to clients: its permissive policies
/// are disabled.
pub fn detach_copy(copy: &mut Collection) {
    copy.column_changes.clear();
    if copy.sql_table.take().is_none() {
        return;
    }
    for policy in copy.policies.iter_mut().filter(|policy| !policy.restrictive) {
        policy.disabled = true;
    }
}
