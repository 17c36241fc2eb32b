//! Makes the generated trigger of a unique or exclusion constraint act like an index: it locks only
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

/// The search of the constraint `name`, and the written row.
fn find_search<'c>(change: &'c RowChange, name: &str) -> Option<(&'c KeySearch, &'c [SqlValue])> {
    let SqlValue::Row(_, row) = &change.new else { return None };
    Some((change.table.key_searches.iter().find(|it| it.name == name)?, &row[..]))
}

/// Whether all transactions hash `value` alike. A new label can shift the positions of an enum.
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
    /// Tells the host what to lock if the trigger of the constraint `name` searches the table.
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

    /// Returns `fired`, the result of `trigger`. If it violates a constraint, this adds the detail,
    /// and lets the statement wait for a transaction that is changing the other row.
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

    /// Awaits a row that conflicts with the stored `row`, and describes the conflict.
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
