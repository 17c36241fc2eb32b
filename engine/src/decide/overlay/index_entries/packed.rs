//! Computes the index entries of packed rows directly from their cells (binary fields). This is a
//! fast path for rows with exactly one entry in an index. Its functions return `None` if the caller
//! must use the general path, which parses the row as a document.

use aerodb_proto::IndexChange;
use bytes::Bytes;

use super::IndexChangeSet;
use crate::base::shared_bytes::SharedBytes;
use crate::catalog::sql::row_formats::has_same_cells;
use crate::document::index::CompiledIndex;
use crate::storage::state::body::BodyView;
use crate::storage::state::keys;
use crate::storage::state::record::DocumentRecord;

/// An upper bound of what the log adds to an entry: tags, lengths and the index ID.
const ENTRY_OVERHEAD_BYTES: usize = 20;

/// Appends the only entry of `row` in its log format: the `EntryRole` byte, and then the values.
fn append_entry(index: &CompiledIndex, row: &DocumentRecord, out: &mut Vec<u8>) -> Option<()> {
    let BodyView::Packed(body) = row.body.view() else { return None };
    let start = out.len();
    // Reserve the role byte, which is known only once the values are encoded.
    out.push(0);
    let role = index.encode_packed_entry(&body, out)?;
    out[start] = role.byte();
    Some(())
}

/// Returns the values of the only entry of `row`, if the row is packed and the uniqueness
/// constraint of `index` applies to them.
pub(in crate::decide) fn read_unique_value(
    index: &CompiledIndex,
    row: &DocumentRecord,
) -> Option<Vec<u8>> {
    let BodyView::Packed(body) = row.body.view() else { return None };
    let mut values = Vec::new();
    index.encode_packed_entry(&body, &mut values)?;
    index.claims(&values).then_some(values)
}

/// An upper bound of the log bytes for the entry of `row`, or `None` if it needs the general path.
pub(in crate::decide) fn bound_entry_bytes(
    index: &CompiledIndex,
    row: &DocumentRecord,
    scratch: &mut Vec<u8>,
) -> Option<usize> {
    scratch.clear();
    append_entry(index, row, scratch)?;
    Some(ENTRY_OVERHEAD_BYTES + scratch.len())
}

/// Copies `entry` into a list of one element. An empty `entry` means that there is no row, and
/// gives an empty list.
fn list_entry(entry: &[u8], shared: &mut SharedBytes) -> Vec<Bytes> {
    if entry.is_empty() { Vec::new() } else { vec![shared.copy(entry)] }
}

/// The memory that is reused for the entries of successive rows.
#[derive(Default)]
pub(super) struct EntryBuffers {
    pub(super) scratch: Vec<u8>,
    pub(super) shared: SharedBytes,
}

impl IndexChangeSet {
    /// Adds the change to `index` for a row that goes from version `base` to `now`. Returns `None`
    /// if the row or the index needs the general path.
    pub(super) fn add_packed(
        &mut self,
        collection: u32,
        index: &CompiledIndex,
        base: Option<&DocumentRecord>,
        now: Option<&DocumentRecord>,
        buffers: &mut EntryBuffers,
    ) -> Option<()> {
        if index.is_incomplete() {
            return None;
        }
        if base.zip(now).is_some_and(|(base, now)| has_same_cells(base, now, &index.members)) {
            return Some(());
        }
        let EntryBuffers { scratch, shared } = buffers;
        scratch.clear();
        if let Some(base) = base {
            append_entry(index, base, scratch)?;
        }
        let before_bytes = scratch.len();
        if let Some(now) = now {
            append_entry(index, now, scratch)?;
        }
        let (before, after) = scratch.split_at(before_bytes);
        if before == after {
            return Some(());
        }

        let index_id = index.definition.id;
        // Skip the role byte, because uniqueness depends only on the values.
        if index.definition.unique && before.get(1..) != after.get(1..) {
            let find_claim = |entry: &[u8]| {
                let values = entry.get(1..).filter(|values| index.claims(values))?;
                Some(keys::index_position(collection, index_id, values))
            };
            self.freed.extend(find_claim(before));
            self.claimed.extend(find_claim(after).map(|key| (key, index.definition.name.clone())));
        }
        self.indexes.push(IndexChange {
            index_id,
            id_form: index.id_form().into(),
            removed: list_entry(before, shared),
            added: list_entry(after, shared),
            building: false,
        });
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use aerodb_proto::{Index, IndexField};

    use super::*;
    use crate::decide::base::stored::parse_stored;
    use crate::storage::state::body::{RecordBody, RowStamp};
    use crate::storage::state::packed_row::RowPacker;
    use crate::storage::state::row_cell::RowCell;

    #[test]
    fn entries_equal_those_of_the_json() {
        let fields = [("a", true), ("id", false)]
            .map(|(path, descending)| IndexField { path: path.into(), descending });
        let definition = Index { fields: fields.into(), tells_values: true, ..Index::default() };
        let index = CompiledIndex::compile(definition).unwrap();
        for cell in [
            RowCell::Null,
            RowCell::Bool(true),
            RowCell::Int(-7),
            RowCell::Uuid([0xab; 16]),
            RowCell::Date(20_000),
            RowCell::Text(b"a\"b"),
            RowCell::Json(b"2.0"),
            RowCell::Json(b"\"a\\nb\""),
        ] {
            let mut packer = RowPacker::new(b"k", 1, 0);
            packer.push(b"a", cell);
            let stamp = RowStamp { revision: 1, created_ms: 0, updated_ms: 0 };
            let body = RecordBody::packed("k", stamp, packer.finish().unwrap());
            let row = DocumentRecord { revision: 1, created_ms: 0, reserved_xmin: 0, body };
            let mut entry = Vec::new();
            append_entry(&index, &row, &mut entry).unwrap();
            let expected = index.new_entries(&parse_stored(&row).unwrap(), &mut Vec::new());
            assert_eq!(Ok(vec![Bytes::from(entry)]), expected, "{cell:?}");
        }
    }
}
