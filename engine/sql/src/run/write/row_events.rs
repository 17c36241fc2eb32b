//! Queues the row changes for which AFTER triggers have yet to fire. Under `SqlLimits::STREAMING`,
//! which allows any number of written rows, the queues overflow to a temporary file.

use std::sync::Arc;

use super::RowChange;
use crate::base::SqlResult;
use crate::catalog::SqlTable;
use crate::run::SqlSession;
use crate::syntax::keywords::RowOperation;
use crate::value::{
    ItemDecoder, ItemEncoder, RowType, SpooledItem, SpooledList, SqlType, SqlValue,
};

/// An AFTER row trigger that waits to fire.
#[derive(Clone)]
pub(crate) struct PendingTrigger {
    pub(crate) change: RowChange,
    /// Its index in its table's trigger list.
    pub(crate) trigger: usize,
}

/// A trigger in the queue of its statement.
pub(super) struct RowEvent {
    /// The host's position in its sequence of writes (`mark_writes`), just after this row's write.
    pub(super) written: usize,
    /// The foreign key cascades of the writes before this position run before the trigger. It is
    /// `written - 1` if the trigger's name sorts before PostgreSQL's foreign key triggers, and
    /// otherwise `written`.
    pub(super) position: usize,
    pub(super) pending: PendingTrigger,
}

/// The old or the new rows of a statement, for the trigger that is running.
pub(crate) struct TransitionTable {
    pub(super) changes: SpooledList<RowChange>,
    pub(super) is_new: bool,
}

impl TransitionTable {
    /// Returns the row at `ordinal`, or `None` after the last one. All changes have the same
    /// operation, so a missing row, such as the old row of an insert, means that the table is
    /// empty.
    pub(crate) fn read_row(&mut self, ordinal: usize) -> SqlResult<Option<SqlValue>> {
        let Some(change) = self.changes.get(ordinal)? else { return Ok(None) };
        let row = if self.is_new { &change.new } else { &change.old };
        Ok((!row.is_null()).then(|| row.clone()))
    }
}

/// Builds a row that was read from a file, and gives its composite values the catalog's type
/// objects again. The unpacked copy of a type lacks the domains of its fields, and overload
/// resolution compares types by memory address.
fn restore_row(row_type: &Arc<RowType>, mut values: Vec<SqlValue>) -> SqlValue {
    for (value, (_, field_type)) in values.iter_mut().zip(row_type.fields()) {
        if let SqlType::Row(composite) = field_type.element().unwrap_or(field_type) {
            *value = restore_composites(composite, value);
        }
    }
    SqlValue::row(row_type, values)
}

/// Applies `restore_row` to a composite value, or to each composite in an array.
fn restore_composites(row_type: &Arc<RowType>, value: &SqlValue) -> SqlValue {
    match value {
        SqlValue::Row(..) => restore_row(row_type, value.items().to_vec()),
        SqlValue::Array(items) => {
            value.with_items(items.iter().map(|it| restore_composites(row_type, it)).collect())
        }
        _ => value.clone(),
    }
}

/// Reads the old or the new row of a change, which is preceded by a flag for its presence.
fn decode_row(decoder: &mut ItemDecoder<'_>, table: &SqlTable) -> SqlResult<Option<SqlValue>> {
    if !decoder.read_bool()? {
        return Ok(None);
    }
    Ok(Some(restore_row(&table.row_type, decoder.read_values()?)))
}

impl SpooledItem for RowChange {
    fn measure_memory(&self) -> usize {
        size_of::<Self>()
            + SqlValue::count_bytes(self.old.items())
            + SqlValue::count_bytes(self.new.items())
    }

    fn encode(&self, encoder: &mut ItemEncoder) {
        encoder.write_shared(&self.table);
        for row in [&self.old, &self.new] {
            encoder.write_bool(!row.is_null());
            if !row.is_null() {
                encoder.write_values(row.items());
            }
        }
    }

    fn decode(decoder: &mut ItemDecoder<'_>) -> SqlResult<Self> {
        let table = decoder.read_shared::<SqlTable>()?;
        let old = decode_row(decoder, &table)?;
        let new = decode_row(decoder, &table)?;
        let operation = RowOperation::classify(old.as_ref(), new.as_ref());
        Ok(Self { table, operation, old: old.unwrap_or_default(), new: new.unwrap_or_default() })
    }
}

impl SpooledItem for PendingTrigger {
    fn measure_memory(&self) -> usize {
        self.change.measure_memory()
    }

    fn encode(&self, encoder: &mut ItemEncoder) {
        self.change.encode(encoder);
        encoder.write_number(self.trigger);
    }

    fn decode(decoder: &mut ItemDecoder<'_>) -> SqlResult<Self> {
        Ok(Self { change: RowChange::decode(decoder)?, trigger: decoder.read_number()? })
    }
}

impl SpooledItem for RowEvent {
    fn measure_memory(&self) -> usize {
        self.pending.measure_memory()
    }

    fn encode(&self, encoder: &mut ItemEncoder) {
        encoder.write_number(self.written);
        encoder.write_number(self.position);
        self.pending.encode(encoder);
    }

    fn decode(decoder: &mut ItemDecoder<'_>) -> SqlResult<Self> {
        Ok(Self {
            written: decoder.read_number()?,
            position: decoder.read_number()?,
            pending: PendingTrigger::decode(decoder)?,
        })
    }
}

impl SqlSession<'_> {
    /// Adds `event` to `list`. Under streaming limits, this also lets the list overflow and checks
    /// its memory. Under other limits, the write has already been charged for the event's rows.
    pub(crate) fn push_event<T: SpooledItem>(
        &mut self,
        list: &mut SpooledList<T>,
        event: T,
    ) -> SqlResult<()> {
        list.push(event);
        if !self.meter.limits.is_streaming() {
            return Ok(());
        }
        list.overflow(self.host.find_spool())?;
        self.meter.check_memory(list.measure_memory())?;
        self.meter.spend(1)?;
        self.poll_interrupt()
    }

    /// Queues `pending` for the end of the transaction.
    pub(super) fn defer_trigger(&mut self, pending: &PendingTrigger) -> SqlResult<()> {
        let mut list = std::mem::take(&mut self.deferred_triggers);
        let result = self.push_event(&mut list, pending.clone());
        self.deferred_triggers = list;
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::wire::{pack_values, unpack_values};

    #[test]
    fn unpacked_composites_regain_their_type() {
        let build_type = |field| RowType::new(vec![("a".to_owned(), field)]).unwrap();
        let composite = build_type(SqlType::Int4);
        let row_type = build_type(SqlType::Row(composite.clone()).to_array());
        let item = SqlValue::row(&composite, vec![SqlValue::Int(1)]);
        let mut bytes = Vec::new();
        pack_values(&[SqlValue::array_from(5, vec![item])], &mut bytes);

        let row = restore_row(&row_type, unpack_values(&bytes).unwrap());
        let item = row.items()[0].find_item(5);
        assert!(matches!(item, Some(SqlValue::Row(own, _)) if Arc::ptr_eq(own, &composite)));
    }
}
