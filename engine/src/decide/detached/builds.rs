//! Builds indexes and validates constraints inside a transaction.
//!
//! The table's rows are [loaded](Overlay::load_rows) and validated by the step that adds the index.
//! Its entries are computed only after the last step: rows that the transaction has written carry
//! their own, and one build batch adds those of all other rows.
//!
//! A connection's transaction does not load a large table, but uses [`hidden_builds`]. Those also
//! store the entries of loaded rows if their table is marked.
//!
//! For example, `BEGIN; CREATE UNIQUE INDEX ...; INSERT ...; COMMIT` must reject duplicates before
//! the index is stored. The *overlay* holds the transaction's uncommitted rows and catalog.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_proto::effect::Kind;
use aerodb_proto::{Collection, Effect, IndexBatch, IndexState, IndexedDocument};
use aerodb_sql::SqlError;
use aerodb_sql::base::sqlstate;
use bytes::Bytes;

use super::build_errors::{check_cancelled, refuse_dangling, refuse_duplicate, refuse_unindexable};
use super::hidden_builds;
use crate::catalog::is_system;
use crate::catalog::sql::to_refusal;
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::decide::base::stored::parse_members;
use crate::decide::definitions::indexes;
use crate::decide::overlay::{LOCKED_MEMORY_DIVISOR, Overlay};
use crate::decide::write::references;
use crate::decide::write::writer::OverlayWriter;
use crate::document::index::{CompiledIndex, IndexEntries};
use crate::storage::state::entry_run::encode_run;
use crate::storage::state::record::DocumentRecord;
use crate::storage::state::{self, META, keys};

/// The largest table on which a transaction builds an index that enforces no constraint. On a
/// larger one, the build runs after the commit, unless the rows are loaded anyway.
const PLAIN_BUILD_ROWS_MAX: u64 = 2_000;

/// Whether the rows are examined before a constraint takes effect.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RowValidation {
    Performed,
    /// Only for a catalog that is never committed.
    Assumed,
}

/// Where validation finds the rows that the transaction has not changed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RowSource {
    Memory,
    Storage,
}

fn choose_row_source(overlay: &Overlay, table: u32) -> Result<RowSource, DecideError> {
    if overlay.hidden.has_marked(table) {
        return Ok(RowSource::Storage);
    }
    let is_loaded = overlay.detached.as_ref().is_some_and(|it| it.loaded_tables.contains(&table));
    if is_loaded || !overlay.can_mark(table) {
        return Ok(RowSource::Memory);
    }
    let limits = overlay.limits();
    let stored = overlay.snapshot();
    let counts = state::collection_counts(&|key| stored.get(META, key), table)?;
    let row_count = overlay.count_loaded() + counts.documents as usize;
    let bytes = overlay.detached.as_ref().map_or(0, |it| it.loaded_bytes) + counts.bytes as usize;
    let fits = if overlay.prefers_memory(table) {
        row_count <= limits.large_documents_max && bytes <= limits.large_bytes_max
    } else {
        row_count <= limits.transaction_memory_rows_max / LOCKED_MEMORY_DIVISOR
            && bytes <= limits.large_bytes_max / LOCKED_MEMORY_DIVISOR
    };
    Ok(if fits { RowSource::Memory } else { RowSource::Storage })
}

/// Visits the current version of every row of `table`.
fn visit_rows(
    overlay: &Overlay,
    table: &Collection,
    source: RowSource,
    mut visit: impl FnMut(&str, &DocumentRecord) -> Result<(), DecideError>,
) -> Result<(), DecideError> {
    for (id, row) in overlay.list_rows(table.id) {
        check_cancelled(overlay)?;
        visit(id, row)?;
    }
    if source == RowSource::Memory {
        return Ok(());
    }
    let Some(state) = &overlay.detached else { return Ok(()) };
    // The DDL locks this table and those that it references, so the reads need no validation.
    state.snapshot.read_unrecorded(|| {
        hidden_builds::visit_stored_rows(&*state.snapshot, table, |id, row| {
            state.snapshot.forget_reads();
            if overlay.is_changed(table.id, id) { Ok(()) } else { visit(id, row) }
        })
    })
}

/// Completes the index builds and schema checks that the transaction has started.
pub(super) fn complete_builds(
    writer: &mut OverlayWriter<'_>,
    validation: RowValidation,
) -> Result<(), DecideError> {
    writer.overlay.check_marked_definitions()?;
    let changed = writer.overlay.catalog().list_unshared(writer.overlay.decided_catalog());
    let mut tables: Vec<_> = changed.filter(|table| !is_system(&table.name)).cloned().collect();
    tables.sort_by(|a, b| a.name.cmp(&b.name));
    for id in tables.into_iter().map(|table| table.id) {
        // A new schema can start the replacement of indexes, which the second round builds.
        for _ in 0..2 {
            complete_table(writer, id, validation)?;
        }
        expose_new_indexes(writer, id)?;
    }
    Ok(())
}

/// Lists the indexes of `table` that this transaction has created and that are in `state`.
fn list_new_indexes(overlay: &Overlay, table: u32, state: IndexState) -> Vec<Arc<CompiledIndex>> {
    let all = overlay.catalog().indexes(table).iter();
    all.filter(|index| index.definition.state() == state && overlay.is_new_index(table, index))
        .cloned()
        .collect()
}

fn has_schema_from(table: &Collection, revision: u64) -> bool {
    table.next_schema.as_ref().is_some_and(|it| it.created_revision == revision)
}

/// Whether the transaction at `revision` has added a constraint that is not validated yet.
fn has_new_constraint(overlay: &Overlay, table: &Collection, revision: u64) -> bool {
    let building = list_new_indexes(overlay, table.id, IndexState::Building);
    has_schema_from(table, revision)
        || building.iter().any(|index| index.definition.unique || index.reference().is_some())
}

/// Validates the rows of the table `id` against its new indexes and schema, and activates those.
fn complete_table(
    writer: &mut OverlayWriter<'_>,
    id: u32,
    validation: RowValidation,
) -> Result<(), DecideError> {
    let overlay = &mut *writer.overlay;
    let revision = writer.stamp.revision;
    let Some(table) = overlay.catalog().by_id(id).cloned() else { return Ok(()) };
    let building = list_new_indexes(overlay, id, IndexState::Building);
    let has_new_schema = has_schema_from(&table, revision);
    if building.is_empty() && !has_new_schema {
        return Ok(());
    }

    if validation == RowValidation::Performed {
        let has_constraint = has_new_constraint(overlay, &table, revision);
        let is_loaded = overlay.detached.as_ref().is_some_and(|it| it.loaded_tables.contains(&id));
        if !has_constraint && !is_loaded && overlay.count_applied(id)? > PLAIN_BUILD_ROWS_MAX {
            return Ok(());
        }
        let source = choose_row_source(overlay, id)?;
        match source {
            RowSource::Memory => {
                overlay.load_rows(&table)?;
                if overlay.can_mark(id) && has_large_entries(overlay, id, &building)? {
                    overlay.request_definition_locks();
                    overlay.lock_and_mark(id)?;
                }
            }
            RowSource::Storage => {
                overlay.request_definition_locks();
                if !building.is_empty() && !overlay.hidden.has_marked(id) {
                    overlay.lock_and_mark(id)?;
                }
            }
        }
        if has_new_schema {
            validate_schema(overlay, &table, source)?;
        }
        for index in &building {
            let row_by_key = validate_rows_in_memory(overlay, &table, index)?;
            if source == RowSource::Storage {
                hidden_builds::store_entries(overlay, &table, index, &row_by_key)?;
            }
        }
    }

    let mut table = Collection::clone(&table);
    if has_new_schema {
        table.schema = table.next_schema.take();
    }
    for index in &mut table.indexes {
        if building.iter().any(|built| built.definition.id == index.id) {
            index.set_state(IndexState::Ready);
            index.ready_revision = revision;
        }
    }
    indexes::replace_collection(overlay, table, writer.stamp, Vec::new(), Vec::new()).map(drop)
}

/// Whether the loaded rows of `table` have too many entries in `indexes` to leave them to the
/// commit. A trigram index can be many times as large as its table.
fn has_large_entries(
    overlay: &Overlay,
    table: u32,
    indexes: &[Arc<CompiledIndex>],
) -> Result<bool, DecideError> {
    let bytes_max = overlay.limits().large_bytes_max / LOCKED_MEMORY_DIVISOR;
    let mut bytes = 0;
    let rows = overlay.list_rows(table).into_iter();
    for (id, row) in rows.filter(|(id, _)| !overlay.is_staged(table, id)) {
        check_cancelled(overlay)?;
        // Validation reports a row that cannot be indexed.
        for index in indexes {
            let entries = compute_entries(overlay, index, id, row).unwrap_or_default();
            bytes += entries.keys().map(|values| values.len() + id.len()).sum::<usize>();
        }
        if bytes > bytes_max {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Lets later statements of the transaction use its new indexes. A scan uses only the indexes that
/// were ready at its snapshot, so `ready_revision` is backdated until the commit. Search indexes
/// are left out, because their readers use caches of stored entries.
fn expose_new_indexes(writer: &mut OverlayWriter<'_>, id: u32) -> Result<(), DecideError> {
    let (snapshot_revision, _) = writer.overlay.applied();
    let mut hidden_indexes = list_new_indexes(writer.overlay, id, IndexState::Ready);
    hidden_indexes.retain(|index| index.search.is_none() && !index.serves(snapshot_revision));
    if hidden_indexes.is_empty() {
        return Ok(());
    }
    let Some(table) = writer.overlay.catalog().by_id(id) else { return Ok(()) };
    let mut table = Collection::clone(table);
    for index in &mut table.indexes {
        if hidden_indexes.iter().any(|found| found.definition.id == index.id) {
            index.ready_revision = snapshot_revision;
        }
    }
    Ok(writer.overlay.catalog_mut().insert(table)?)
}

/// Fails if a row of `table` violates its pending JSON schema.
fn validate_schema(
    overlay: &Overlay,
    table: &Collection,
    source: RowSource,
) -> Result<(), DecideError> {
    let schemas = overlay.catalog().schemas(table.id);
    let Some(schema) = schemas.and_then(|schemas| schemas.next.as_ref()) else { return Ok(()) };
    visit_rows(overlay, table, source, |id, row| {
        let reason = match schema.first_violation_of(&row.body) {
            Ok(None) => return Ok(()),
            Ok(Some(violation)) => format!("{}: {}", violation.path, violation.message),
            Err(message) => message,
        };
        let message = format!("row {id:?} does not fit the columns of {:?}: {reason}", table.name);
        Err(to_refusal(&SqlError::new(sqlstate::CHECK_VIOLATION, message)).into())
    })
}

/// Fails if a row in memory violates the foreign key or the uniqueness of `index`. Returns the IDs
/// of those rows by their unique keys.
fn validate_rows_in_memory(
    overlay: &Overlay,
    table: &Collection,
    index: &CompiledIndex,
) -> Result<BTreeMap<Vec<u8>, String>, DecideError> {
    let mut row_by_key = BTreeMap::<Vec<u8>, String>::new();
    let mut lookup_count = 0;
    visit_rows(overlay, table, RowSource::Memory, |id, row| {
        if let Some(reason) =
            references::reference_violation(overlay, (table.id, index), id, &mut lookup_count)?
        {
            return Err(refuse_dangling(overlay, table, index, &reason));
        }
        for values in compute_entries(overlay, index, id, row)?.keys() {
            // `claims` is false for a key that is exempt from uniqueness because it has a null.
            if index.definition.unique
                && index.claims(values)
                && let Some(owner) = row_by_key.insert(values.clone(), id.to_owned())
            {
                return Err(refuse_duplicate(overlay, table, index, &owner, id));
            }
        }
        Ok(())
    })?;
    Ok(row_by_key)
}

fn compute_entries(
    overlay: &Overlay,
    index: &CompiledIndex,
    id: &str,
    row: &DocumentRecord,
) -> Result<IndexEntries, DecideError> {
    let members = parse_members(row, &index.members)?;
    let entries = index
        .check_comparable(&members)
        .and_then(|()| index.check_level(&members, overlay.feature_level()))
        .and_then(|()| index.entries(&members));
    entries.map_err(|error| refuse_unindexable(index, id, &error))
}

/// Returns the effects that add a table's unchanged rows to the transaction's new indexes. Also
/// records those rows' unique values and references in the overlay, so that later commands see them
/// before the commit is applied. A marked table gets hidden batches instead.
pub(super) fn stage_entries(overlay: &mut Overlay) -> Result<Vec<Effect>, DecideError> {
    let tables = overlay.detached.as_ref().map(|state| state.loaded_tables.clone());
    let bytes_max = overlay.limits().large_bytes_max;
    let mut bytes = 0;
    let mut effects = Vec::new();
    for table in tables.unwrap_or_default() {
        let rows = overlay.list_rows(table).into_iter();
        let rows = rows.filter(|(id, _)| !overlay.is_staged(table, id));
        let rows: Vec<_> = rows.map(|(id, row)| (id.to_owned(), row.clone())).collect();
        for index in list_new_indexes(overlay, table, IndexState::Ready) {
            if overlay.hidden.has_marked(table) {
                hidden_builds::store_loaded_entries(overlay, table, &index, &rows)?;
                continue;
            }
            let mut documents = Vec::new();
            for (id, row) in &rows {
                let added = stage_row_entries(overlay, table, &index, id, row)?;
                bytes += added.iter().map(|entry| entry.len() + id.len()).sum::<usize>();
                if bytes > bytes_max {
                    let detail = format!("the transaction's new indexes exceed {bytes_max} bytes");
                    return Err(refusal("too_large", detail).into());
                }
                if !added.is_empty() {
                    documents.push(IndexedDocument { id: id.clone().into(), added });
                }
            }
            if !documents.is_empty() {
                let batch = IndexBatch {
                    collection_id: table,
                    index_id: index.definition.id,
                    id_form: index.id_form().into(),
                    run: encode_run(&documents)?.into(),
                    ..IndexBatch::default()
                };
                effects.push(Effect { kind: Some(Kind::IndexBatch(batch)) });
            }
        }
    }
    Ok(effects)
}

/// Stages the unique values and references of one row, and returns its encoded entries in `index`.
fn stage_row_entries(
    overlay: &mut Overlay,
    table: u32,
    index: &CompiledIndex,
    id: &str,
    row: &DocumentRecord,
) -> Result<Vec<Bytes>, DecideError> {
    check_cancelled(overlay)?;
    let entries = compute_entries(overlay, index, id, row)?;
    if index.definition.unique {
        for values in entries.keys().filter(|values| index.claims(values)) {
            // Record the row as the owner of this unique value. The key omits the row ID.
            let key = keys::index_position(table, index.definition.id, values);
            overlay.stage_owner(key, Some(id.to_owned()));
        }
    }
    let added: Vec<Bytes> = entries.iter().map(|(values, role)| role.entry(values)).collect();
    overlay.stage_built_references(table, index, id, &added);
    Ok(added)
}
