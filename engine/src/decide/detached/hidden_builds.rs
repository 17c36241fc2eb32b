//! Builds a transaction's new index on a table that does not fit into memory, as
//! [hidden steps](crate::decide::hidden).
//!
//! The build adds the *stored* version of each row. If the transaction has a newer one in memory,
//! that later replaces these entries as in any other index.

use aerodb_proto::effect::Kind;
use aerodb_proto::{Collection, Effect, IndexStep, IndexedDocument};
use prost::Message;

use crate::catalog::column_changes::upgrade_record;
use crate::decide::error::DecideError;
use crate::decide::hidden::{STEP_BYTES, STEP_ROWS_MAX};
use crate::decide::overlay::{Overlay, StepSummary};
use crate::decide::stored::parse_members;
use crate::document::index::CompiledIndex;
use crate::storage::error::Error;
use crate::storage::kv::KvSnapshot;
use crate::storage::state::entry_id::EntryId;
use crate::storage::state::record::DocumentRecord;
use crate::storage::state::{DOC, INDEX, keys};

fn parse_id(id: &[u8]) -> Result<&str, Error> {
    std::str::from_utf8(id).map_err(|error| Error::malformed("a document ID", error))
}

/// Visits the stored rows of `table`, with its current columns.
pub(super) fn visit_stored_rows(
    snapshot: &dyn KvSnapshot,
    table: &Collection,
    mut visit: impl FnMut(&str, &DocumentRecord) -> Result<(), DecideError>,
) -> Result<(), DecideError> {
    let from = keys::collection_prefix(table.id);
    let mut scan = snapshot.scan(DOC, &from, &keys::collection_end(table.id), false);
    while let Some((key, value)) = scan.next().map_err(Error::from)? {
        let mut row =
            DocumentRecord::decode(keys::doc_id(key), value.to_vec()).map_err(Error::from)?;
        upgrade_record(&table.column_changes, &mut row)?;
        visit(parse_id(keys::doc_id(key))?, &row)?;
    }
    Ok(())
}

/// Stores the entries of a marked table in `index`, except those of loaded rows.
pub(super) fn store_entries(
    overlay: &mut Overlay,
    table: &Collection,
    index: &CompiledIndex,
) -> Result<(), DecideError> {
    let queue = |overlay: &mut Overlay, documents: Vec<IndexedDocument>| {
        let index_id = index.definition.id;
        let step = IndexStep {
            collection_id: table.id,
            index_id,
            documents,
            progress: None,
            id_form: index.id_form().into(),
        };
        let summary = StepSummary { collection: table.id, ..StepSummary::default() };
        overlay.queue_writes(vec![Effect { kind: Some(Kind::IndexStep(step)) }], summary);
    };
    let mut documents = Vec::new();
    let mut bytes = 0;
    visit_stored_rows(&*overlay.snapshot(), table, |id, row| {
        // Validation reports a row that cannot be indexed.
        let entries = index.entries(&parse_members(row, &index.members)?).unwrap_or_default();
        if entries.is_empty() || overlay.is_pending(table.id, id) {
            return Ok(());
        }
        let added = entries.iter().map(|(values, role)| role.entry(values)).collect();
        let document = IndexedDocument { id: id.to_owned().into(), added };
        bytes += document.encoded_len();
        documents.push(document);
        if bytes >= STEP_BYTES || documents.len() == STEP_ROWS_MAX {
            // The previous step was applied while this one was computed.
            overlay.read_own_steps()?;
            queue(overlay, std::mem::take(&mut documents));
            bytes = 0;
        }
        Ok(())
    })?;
    if !documents.is_empty() {
        queue(overlay, documents);
    }
    overlay.read_own_steps()
}

/// Returns the IDs of two rows that share a key of the unique `index`, at least one of which is
/// only in storage. `find_in_memory` returns the row in memory that has a key.
pub(super) fn find_stored_duplicate(
    overlay: &Overlay,
    table: u32,
    index: &CompiledIndex,
    find_in_memory: impl Fn(&[u8]) -> Option<String>,
) -> Result<Option<[String; 2]>, Error> {
    let snapshot = overlay.snapshot();
    let from = keys::index_prefix(table, index.definition.id);
    let mut scan = snapshot.scan(INDEX, &from, &keys::index_end(table, index.definition.id), false);
    let mut previous_values = Vec::new();
    let mut previous_id = String::new();
    while let Some((key, _)) = scan.next()? {
        let entry = keys::index_parts(key);
        let parts = index.values_length(entry).and_then(|length| entry.split_at_checked(length));
        let (values, id) =
            parts.ok_or_else(|| Error::malformed("an index entry", "corrupt key"))?;
        let id = EntryId::decode(id)?;
        let id = id.as_str()?;
        if overlay.is_changed(table, id) || !index.claims(values) {
            continue;
        }
        if values == previous_values {
            return Ok(Some([previous_id, id.to_owned()]));
        }
        if let Some(other) = find_in_memory(values) {
            return Ok(Some([id.to_owned(), other]));
        }
        values.clone_into(&mut previous_values);
        id.clone_into(&mut previous_id);
    }
    Ok(None)
}
