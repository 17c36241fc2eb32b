//! Some unique and exclusion constraints are enforced by a generated trigger that searches the
//! table for a conflicting row. This module makes such a trigger act like an index: it locks only
//! the written key, waits for the writer of a conflicting row, and names the key in its error.

use std::hash::{DefaultHasher, Hash, Hasher};

use super::RowChange;
use crate::base::quoting::{quote_always, quote_name};
use crate::base::{SqlError, SqlResult, sqlstate};
use crate::catalog::expression_keys::KeySearch;
use crate::catalog::{SqlTable, SqlTrigger};
use crate::run::SqlSession;
use crate::value::SqlValue;

/// Whether the trigger of a unique or exclusion constraint has found a conflicting row.
pub(super) fn is_conflict(error: &SqlError) -> bool {
    matches!(error.code, sqlstate::UNIQUE_VIOLATION | sqlstate::EXCLUSION_VIOLATION)
}

/// Returns the query that finds conflicts for the constraint `name`, and the new row of `change`.
fn find_search<'c>(change: &'c RowChange, name: &str) -> Option<(&'c KeySearch, &'c [SqlValue])> {
    let SqlValue::Row(_, row) = &change.new else { return None };
    Some((change.table.key_searches.iter().find(|it| it.name == name)?, &row[..]))
}

/// Whether `value` has the same hash in all transactions. An enum does not, because it is hashed by
/// its position, which changes when a label is inserted.
fn has_stable_hash(value: &SqlValue) -> bool {
    match value {
        SqlValue::Enum(..) => false,
        SqlValue::Array(items) | SqlValue::Row(_, items) => items.iter().all(has_stable_hash),
        _ => true,
    }
}

/// A key as in `(room, hours)=(7, [9,12))`.
fn describe_key(table: &SqlTable, search: &KeySearch, values: &[SqlValue]) -> String {
    let mut names = search.definition.expressions.clone();
    for name in &mut names {
        let mut columns = table.definition.columns.iter();
        if let Some(column) = columns.find(|it| quote_always(&it.name) == *name) {
            *name = quote_name(&column.name);
        }
    }
    let show = |it: &SqlValue| if it.is_null() { "null".to_owned() } else { it.to_string() };
    let values: Vec<_> = values.iter().map(show).collect();
    format!("({})=({})", names.join(", "), values.join(", "))
}

impl SqlSession<'_> {
    /// Tells the host which key to lock before the trigger of the constraint `name` searches the
    /// table. The key is identified by a hash that is equal for rows that can conflict.
    pub(super) fn announce_search(&mut self, name: &str, change: &RowChange) -> SqlResult<()> {
        let table = &*change.table;
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        if let Some((search, row)) = find_search(change, name)
            && let Some(key) = self.run_search(table, |it| it.compute_key(table, search, row))?
        {
            // A key with a null conflicts with no other.
            if !search.definition.has_equal_nulls && key.values.iter().any(SqlValue::is_null) {
                return Ok(());
            }
            for value in search.locked_keys.iter().map(|at| &key.values[*at]) {
                if has_stable_hash(value) {
                    value.hash(&mut hasher);
                }
            }
        }
        self.host.set_searched_key(Some(hasher.finish()));
        Ok(())
    }

    /// Passes on `fired`, the result of `trigger`. If that is a constraint violation, this adds the
    /// key to the error, and lets the statement wait for any transaction that is changing the
    /// conflicting row.
    pub(super) fn report_conflict(
        &mut self,
        trigger: &SqlTrigger,
        change: &RowChange,
        fired: SqlResult<()>,
    ) -> SqlResult<()> {
        let Err(mut error) = fired else { return Ok(()) };
        if is_conflict(&error)
            && let Some(name) = trigger.enforced_constraint()
            && let Some((search, row)) = find_search(change, name)
        {
            let table = &*change.table;
            let detail = self.run_search(table, |it| it.examine_conflict(table, search, row))?;
            if self.host.can_reveal_keys(table) {
                error.detail = detail;
            }
            error = error.with_table(&table.definition.schema, &table.definition.name);
        }
        Err(error)
    }

    /// Finds the row that conflicts with `row`, which is already written, and returns the detail
    /// for the error. The host lets the statement wait and retry if another transaction is changing
    /// it.
    fn examine_conflict(
        &mut self,
        table: &SqlTable,
        search: &KeySearch,
        row: &[SqlValue],
    ) -> SqlResult<Option<String>> {
        let Some(key) = self.compute_key(table, search, row)? else { return Ok(None) };
        let (found, _) = self.evaluate_now(&search.pair_query, &key.values, &key.types)?;
        let SqlValue::Array(storage_keys) = &found else { return Ok(None) };
        let written = describe_key(table, search, &key.values);
        // One of the rows found is `row` itself. The other has a different key only under an
        // exclusion constraint, so the written key is the default.
        let mut existing = written.clone();
        for storage_key in &storage_keys[..] {
            self.host.await_conflicting_row(table, storage_key.str());
            if let Some(other) = self.host.read_row(table, storage_key.str())?
                && let Some(other_key) = self.compute_key(table, search, &other.values[..])?
                && other_key.values != key.values
            {
                existing = describe_key(table, search, &other_key.values);
            }
        }
        Ok(Some(if search.is_exclusion {
            format!("Key {written} conflicts with existing key {existing}.")
        } else {
            format!("Key {written} already exists.")
        }))
    }
}
