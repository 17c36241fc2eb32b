//! Index-only scans: index entries decoded into the fields of their documents.

use super::{CompiledIndex, EntryRole, encode};
use crate::document::json::{FieldPath, Value};

/// Decodes successive entries, reusing memory.
pub(crate) struct EntryDecoder<'a> {
    index: &'a CompiledIndex,
    document: Value,
    /// For each field, the member positions that lead to it in `document`, outermost first.
    field_positions: Vec<Vec<usize>>,
}

impl<'a> EntryDecoder<'a> {
    pub(crate) fn new(index: &'a CompiledIndex) -> Self {
        let mut document = Value::empty_object();
        let field_positions = index
            .fields
            .iter()
            .map(|field| resolve_positions(&mut document, &field.path))
            .collect();
        Self { index, document, field_positions }
    }

    /// Decodes an entry into its encoded ID and a document with only the indexed fields. Missing
    /// fields are null. Returns `None` if the entry does not hold exact values.
    pub(crate) fn read<'k>(
        &mut self,
        key: &'k [u8],
        role: EntryRole,
    ) -> Option<(&'k [u8], &Value)> {
        // Only a `Whole` entry holds exact values. `1.0` and `1` have the same key, so `floats`
        // records which fields were written as floats.
        let EntryRole::Whole(floats) = role else { return None };
        let mut rest = key;
        for (at, (field, positions)) in
            self.index.fields.iter().zip(&self.field_positions).enumerate()
        {
            let mut value = &mut self.document;
            for member in positions {
                let Value::Object(members) = value else { return None };
                value = &mut members.get_mut(*member)?.1;
            }
            let length = encode::decode(rest, field.is_descending(), floats.has(at), value)?;
            rest = &rest[length..];
        }
        Some((rest, &self.document))
    }
}

/// The member positions that lead to `path` in `value`. Creates missing objects.
fn resolve_positions(mut value: &mut Value, path: &FieldPath) -> Vec<usize> {
    let mut positions = Vec::new();
    for segment in path.segments() {
        if !matches!(value, Value::Object(_)) {
            *value = Value::empty_object();
        }
        let Value::Object(members) = value else { break };
        let at = members.iter().position(|(name, _)| name == segment.name()).unwrap_or_else(|| {
            members.push((segment.name().to_owned(), Value::Null));
            members.len() - 1
        });
        positions.push(at);
        value = &mut members[at].1;
    }
    positions
}
