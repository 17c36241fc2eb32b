//! Keeps the state of a sequence when a catalog change stores it in another document, such as the
//! ID counter of the collection that a new primary key creates.

use aerodb_proto::sql_sequence_location::Kind;
use aerodb_proto::{SqlSequenceLocation, SqlSequenceMove};
use aerodb_sql::SequenceRow;

use crate::base::hash_maps::DocKey;
use crate::catalog::Catalog;
use crate::catalog::sql::to_refusal;
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::decide::overlay::Overlay;
use crate::decide::write::writer::OverlayWriter;
use crate::query::sql::sequences::{SequenceLayout, StoredSequence};

/// The state of a new sequence that is an ID counter.
const UNUSED_COUNTER: SequenceRow = SequenceRow { last_value: 1, is_called: false };

struct PendingMove {
    source: Option<DocKey>,
    row: SequenceRow,
    destination: Option<SqlSequenceLocation>,
}

/// The sequences that a command moves, with their state from before it.
#[derive(Default)]
pub(in crate::decide) struct SequenceMoves(Vec<PendingMove>);

impl SequenceMoves {
    /// Must be called before the command changes the catalog, which can drop the sources.
    pub(in crate::decide) fn read(
        overlay: &Overlay,
        moves: &[SqlSequenceMove],
    ) -> Result<Self, DecideError> {
        let mut pending = Vec::with_capacity(moves.len());
        for planned in moves {
            let destination = planned.destination.clone();
            if planned.source.is_none() {
                pending.push(PendingMove { source: None, row: UNUSED_COUNTER, destination });
                continue;
            }
            let (layout, key) = resolve_location(overlay.catalog(), planned.source.as_ref())?;
            let row = layout.build_row(read_state(overlay, &key)?);
            pending.push(PendingMove { source: Some(key), row, destination });
        }
        Ok(Self(pending))
    }

    /// Writes the destinations, once the catalog has them.
    pub(in crate::decide) fn stage(
        self,
        writer: &mut OverlayWriter<'_>,
    ) -> Result<(), DecideError> {
        for PendingMove { source, row, destination } in self.0 {
            let (layout, key) = resolve_location(writer.overlay.catalog(), destination.as_ref())?;
            // A renamed collection keeps its counter.
            if source.as_ref() == Some(&key) {
                continue;
            }
            writer.write_sequence(&key, layout.encode_row(row))?;
            if writer.overlay.locks.is_transaction() {
                // A value that another session draws before the commit would be issued again.
                for altered in source.into_iter().chain([key]) {
                    writer.overlay.locks.lock_altered_sequence(altered);
                }
            }
        }
        Ok(())
    }
}

/// Returns how the sequence at `location` counts, and its document.
fn resolve_location(
    catalog: &Catalog,
    location: Option<&SqlSequenceLocation>,
) -> Result<(SequenceLayout, DocKey), DecideError> {
    let layout = match location.and_then(|it| it.kind.as_ref()) {
        Some(Kind::Sequence(name)) => SequenceLayout::find(catalog, catalog.sql(), name),
        Some(Kind::Counter(name)) => SequenceLayout::find_counter(catalog, name),
        None => return Err(refusal("invalid_request", "a moved sequence has no location").into()),
    };
    let layout = layout.map_err(|error| to_refusal(&error))?;
    let Some(collection) = catalog.get(layout.collection) else {
        return Err(refusal("internal", "the system collection for sequences is missing").into());
    };
    let key = (collection.id, layout.document_id.clone());
    Ok((layout, key))
}

/// Reads a sequence, including the values that only the allocator has. Those count even if the
/// command itself does not use the allocator.
fn read_state(overlay: &Overlay, key: &DocKey) -> Result<StoredSequence, DecideError> {
    let stored = match overlay.document(key.0, &key.1)? {
        Some(document) => StoredSequence::parse(&document.body)?,
        None => StoredSequence::default(),
    };
    if overlay.is_staged(key.0, &key.1) {
        return Ok(stored);
    }
    Ok(overlay.locks.peek_sequence(key, stored))
}
