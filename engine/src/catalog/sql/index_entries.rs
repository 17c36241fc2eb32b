//! Computes index entries from the values of a SQL row.

use aerodb_sql::{SqlValue, TableField};

use super::tables::{MappedTable, TableKind};
use crate::document::index::{CompiledIndex, EntryRole, TypedKey};
use crate::document::sql_values::StoredForm;

impl MappedTable {
    /// Appends the index entry of a row that is about to be stored, as
    /// [`CompiledIndex::encode_typed_entry`] does. Do not use it for existing rows: an older JSON
    /// row can format the same `values` differently, and then has a different entry.
    pub(crate) fn encode_index_entry(
        &self,
        index: &CompiledIndex,
        values: &[SqlValue],
        out: &mut Vec<u8>,
    ) -> Option<EntryRole> {
        if self.kind != TableKind::Collection || self.table.definition.is_schemaless {
            return None;
        }
        let read = |field: &str| match self.find_column(field)? {
            TableField::Column(at) => self.to_typed_key(at, values.get(at)?),
            TableField::Undeclared(_) => None,
        };
        index.encode_typed_entry(read, out)
    }

    fn to_typed_key<'v>(&self, at: usize, value: &'v SqlValue) -> Option<TypedKey<'v>> {
        Some(match (self.columns[at].form, value) {
            (_, SqlValue::Text(text)) => TypedKey::Text(text),
            (_, SqlValue::Uuid(uuid)) => TypedKey::Uuid(*uuid),
            (StoredForm::IntegerId, SqlValue::Int(number)) => TypedKey::IntegerId(*number),
            (StoredForm::Plain, SqlValue::Timestamp(micros)) => TypedKey::Timestamp(*micros),
            (StoredForm::Plain, SqlValue::TimestampTz(micros)) => TypedKey::TimestampTz(*micros),
            // Use the general path, because equal decimal IDs can differ in their trailing zeros.
            (StoredForm::TextId, SqlValue::Numeric(_)) => return None,
            _ => TypedKey::Stored(self.write_column(at, value).ok()?),
        })
    }
}
