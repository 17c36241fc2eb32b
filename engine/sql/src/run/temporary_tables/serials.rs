//! The counters of `serial` and identity columns. Like sequences, they never roll back, so a table
//! only refers to them by ID. `RESTART IDENTITY` gives it new counters, which a rollback can undo.

use std::collections::{BTreeMap, BTreeSet};

use super::TemporaryTables;
use super::packing::unpack_definition;
use crate::base::SqlResult;
use crate::catalog::SqlTable;
use crate::run::SqlSession;
use crate::run::connection::ConnectionState;
use crate::syntax::keywords::SerialKind;
use crate::value::SqlValue;
use crate::value::cast::check_integer;

/// The name under which `lastval` finds the latest value of any counter.
const LATEST_SERIAL: &str = "pg_temp.serial";

/// A column that a counter fills.
#[derive(Clone, Copy)]
pub(crate) struct SerialColumn {
    pub(crate) kind: SerialKind,
    pub(crate) counter_id: i64,
}

/// The counters of a session. A later counter has a higher ID.
#[derive(Default)]
pub(crate) struct SerialCounters {
    /// The last value of each counter, by its ID.
    values: BTreeMap<i64, i64>,
    /// The highest ID that an earlier statement of the connection has created.
    last_inherited_id: i64,
}

fn find_last_id(values: &BTreeMap<i64, i64>) -> i64 {
    values.last_key_value().map_or(0, |(id, _)| *id)
}

impl SerialCounters {
    pub(crate) fn inherit(values: BTreeMap<i64, i64>) -> Self {
        Self { last_inherited_id: find_last_id(&values), values }
    }

    /// Creates a counter whose first value is 1, and returns its ID.
    pub(crate) fn create(&mut self) -> i64 {
        let id = find_last_id(&self.values) + 1;
        self.values.insert(id, 0);
        id
    }
}

impl TemporaryTables {
    /// The last value of a column's counter, unless it is unused.
    pub(crate) fn find_last_serial(&self, table: &str, column: &str) -> Option<i64> {
        let rows = self.tables.iter().find(|it| it.table.definition.name == table)?;
        let position = rows.table.definition.columns.iter().position(|it| it.name == column)?;
        let serial = rows.properties.serials.get(&position)?;
        self.counters.values.get(&serial.counter_id).copied().filter(|last| *last > 0)
    }

    /// Returns the counters, except those that this statement has both created and discarded.
    pub(crate) fn save_counters(&self) -> BTreeMap<i64, i64> {
        let serials = self.tables.iter().flat_map(|rows| rows.properties.serials.values());
        let used: BTreeSet<_> = serials.map(|serial| serial.counter_id).collect();
        let mut values = self.counters.values.clone();
        values.retain(|id, _| *id <= self.counters.last_inherited_id || used.contains(id));
        values
    }
}

impl ConnectionState {
    /// The highest ID in [`Self::serial_values`], or 0.
    pub fn last_counter_id(&self) -> i64 {
        find_last_id(&self.serial_values)
    }

    /// Removes the counters that no table uses. Those up to `last_restorable_id` stay, because a
    /// rollback can bring their tables back.
    pub fn remove_unused_counters(&mut self, last_restorable_id: i64) {
        if self.last_counter_id() <= last_restorable_id {
            return;
        }
        let mut used = BTreeSet::new();
        for table in &self.temporary_tables.0 {
            // The next statement reports a malformed definition.
            let Ok((_, properties)) = unpack_definition(table) else { return };
            used.extend(properties.serials.values().map(|serial| serial.counter_id));
        }
        self.serial_values.retain(|id, _| *id <= last_restorable_id || used.contains(id));
    }
}

impl SqlSession<'_> {
    /// Returns the next value of the column's counter, or null if it has none.
    pub(crate) fn draw_serial(&mut self, table: &SqlTable, column: usize) -> SqlResult<SqlValue> {
        let position = self.temporary.locate(table)?;
        let Some(serial) = self.temporary.tables[position].properties.serials.get(&column) else {
            return Ok(SqlValue::Null);
        };
        let last = self.temporary.counters.values.entry(serial.counter_id).or_default();
        *last += 1;
        let value = check_integer(Some(*last), &table.field_types[column])?;
        self.sequence_values.record(LATEST_SERIAL.to_owned(), *last);
        Ok(value)
    }
}
