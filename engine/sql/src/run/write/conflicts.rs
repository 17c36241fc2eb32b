//! Finds the existing row that the proposed row of an upsert conflicts with.
//!
//! Most unique constraints are checked in their index. A constraint without an index has a *key
//! search* instead: a generated query that finds the row with the same key.

use std::borrow::Cow;

use crate::base::SqlResult;
use crate::catalog::SqlTable;
use crate::catalog::expression_keys::KeySearch;
use crate::plan::ConflictPlan;
use crate::plan::host::StoredRow;
use crate::run::{QueryContext, QueryFrame, SqlSession};
use crate::syntax::keywords::IndexKind;
use crate::syntax::program::ProgramSyntax;
use crate::value::{SqlType, SqlValue};

/// The key of a row under a constraint without an index.
pub(super) struct SearchedKey {
    pub(super) values: Vec<SqlValue>,
    pub(super) types: Vec<SqlType>,
}

/// The positions of the unique indexes of `partition` that `conflict` checks.
fn list_partition_indexes(
    conflict: &ConflictPlan,
    parent: &SqlTable,
    partition: &SqlTable,
) -> Vec<usize> {
    let mut positions = Vec::new();
    for (at, index) in partition.definition.indexes.iter().enumerate() {
        let mut named = conflict.indexes.iter().map(|at| &parent.definition.indexes[*at]);
        let is_named =
            named.any(|it| it.fields == index.fields && it.is_partial == index.is_partial);
        if index.kind != IndexKind::Plain && (is_named || !conflict.has_target) {
            positions.push(at);
        }
    }
    positions
}

impl SqlSession<'_> {
    /// Returns the first stored row that conflicts with `proposed` under the constraints of
    /// `conflict`. `base` is the first slot of the table's row, and `partition` is that of the
    /// proposed one.
    pub(super) fn find_conflicting_row(
        &mut self,
        frame: &mut QueryFrame<'_>,
        base: usize,
        conflict: &ConflictPlan,
        (table, partition): (&SqlTable, Option<&SqlTable>),
        proposed: &[SqlValue],
    ) -> SqlResult<Option<StoredRow>> {
        // A conflict in a partial constraint counts only if both rows satisfy the `WHERE` clause of
        // the conflict target.
        let mut is_targeted = |session: &mut Self, row: &StoredRow| {
            for values in [proposed, &row.values[..]] {
                frame.restore(base.., values.iter().cloned());
                if !session.test_all(frame, &conflict.predicate)? {
                    return Ok(false);
                }
            }
            SqlResult::Ok(true)
        };
        let mut searches: Vec<_> =
            conflict.searches.iter().map(|at| (table, &table.key_searches[*at])).collect();
        let (table, indexes) = match partition.filter(|it| it.definition.id != table.definition.id)
        {
            Some(partition) => {
                if !conflict.has_target {
                    searches = partition.key_searches.iter().map(|it| (partition, it)).collect();
                }
                (partition, Cow::Owned(list_partition_indexes(conflict, table, partition)))
            }
            None => (table, Cow::Borrowed(&conflict.indexes)),
        };
        for &index in indexes.iter() {
            let found = if table.is_temporary {
                self.temporary.find_conflict(table, index, proposed, &mut self.meter)?
            } else {
                self.host.find_conflict(table, index, proposed, &mut self.meter)?
            };
            if let Some(row) = found
                && (!table.definition.indexes[index].is_partial || is_targeted(self, &row)?)
            {
                return Ok(Some(row));
            }
        }
        for (table, search) in searches {
            let found = self.run_search(table, |it| it.search_key(table, search, proposed))?;
            if let Some(row) = found
                && (search.predicate.is_none() || is_targeted(self, &row)?)
            {
                return Ok(Some(row));
            }
        }
        Ok(None)
    }

    /// Computes the key of `proposed`, and returns the stored row with the same key. Returns `None`
    /// if there is none, or if `proposed` is outside a partial constraint.
    fn search_key(
        &mut self,
        table: &SqlTable,
        search: &KeySearch,
        proposed: &[SqlValue],
    ) -> SqlResult<Option<StoredRow>> {
        let Some(key) = self.compute_key(table, search, proposed)? else { return Ok(None) };
        let (storage_key, _) = self.evaluate_now(&search.query, &key.values, &key.types)?;
        if storage_key.is_null() {
            return Ok(None);
        }
        self.host.await_conflicting_row(table, storage_key.str());
        self.host.read_row(table, storage_key.str())
    }

    /// The key of `row`, or `None` if it is outside a partial constraint.
    pub(super) fn compute_key(
        &mut self,
        table: &SqlTable,
        search: &KeySearch,
        row: &[SqlValue],
    ) -> SqlResult<Option<SearchedKey>> {
        let row_types = &table.field_types;
        if let Some(predicate) = &search.predicate {
            let (is_covered, _) = self.evaluate_now(predicate, row, row_types)?;
            if !is_covered.is_true() {
                return Ok(None);
            }
        }
        let keys = search.keys.iter().map(|key| self.evaluate_now(key, row, row_types));
        let (values, types): (Vec<_>, Vec<_>) = keys.collect::<SqlResult<_>>()?;
        Ok(Some(SearchedKey { values, types }))
    }

    /// Runs a part of a key search on `table`. Like an index, it ignores the caller's policies.
    pub(super) fn run_search<T>(
        &mut self,
        table: &SqlTable,
        run: impl FnOnce(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<T> {
        let was_definer = self.set_definer(true);
        let author = self.find_table_author(table);
        let result = self.run_as_author(author, run);
        self.set_definer(was_definer);
        result
    }

    /// Returns the value and type of the only expression in `program`, whose variables have
    /// `values`. It sees the rows that the statement has already written.
    pub(super) fn evaluate_now(
        &mut self,
        program: &ProgramSyntax,
        values: &[SqlValue],
        types: &[SqlType],
    ) -> SqlResult<(SqlValue, SqlType)> {
        let cache = self.catalog.load_program(program, None, types, None)?;
        let context =
            QueryContext { program, cache: &cache, path: None, values, types, is_stable: false };
        self.evaluate(&context, 0)
    }
}
