//! Finds the existing row that the proposed row of an upsert conflicts with.
//!
//! Most unique constraints are checked in their index. A constraint without an index has a *key
//! search* instead: a generated query that finds the row with the same key.

use crate::base::SqlResult;
use crate::catalog::SqlTable;
use crate::catalog::expression_keys::KeySearch;
use crate::plan::ConflictPlan;
use crate::plan::host::StoredRow;
use crate::run::{QueryContext, QueryFrame, SqlSession};
use crate::syntax::program::ProgramSyntax;
use crate::value::{SqlType, SqlValue};

impl SqlSession<'_> {
    /// Returns the first stored row that conflicts with `proposed` under the constraints of
    /// `conflict`. `base` is the first slot of the table's row.
    pub(super) fn find_conflicting_row(
        &mut self,
        frame: &mut QueryFrame<'_>,
        base: usize,
        conflict: &ConflictPlan,
        table: &SqlTable,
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
        for &index in &conflict.indexes {
            let found = if table.is_temporary {
                self.temporary.find_conflict(table, index, proposed, &mut self.meter)?
            } else {
                self.host.find_conflict(table, index, proposed, &mut self.meter)?
            };
            if let Some(row) = found
                && (!table.definition.indexes[index].is_partial || is_targeted(self, &row)?)
            {
                self.late_reads.record_row(table, &row.key);
                return Ok(Some(row));
            }
        }
        for search in conflict.searches.iter().map(|at| &table.key_searches[*at]) {
            // Like an index, the search ignores policies.
            let was_definer = self.set_definer(true);
            let found = self.search_key(table, search, proposed);
            self.set_definer(was_definer);
            if let Some(row) = found?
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
        let row_types = &table.field_types;
        if let Some(predicate) = &search.predicate {
            let (is_covered, _) = self.evaluate_now(predicate, proposed, row_types)?;
            if !is_covered.is_true() {
                return Ok(None);
            }
        }
        let keys = search.keys.iter().map(|key| self.evaluate_now(key, proposed, row_types));
        let (values, types): (Vec<_>, Vec<_>) = keys.collect::<SqlResult<_>>()?;
        let (storage_key, _) = self.evaluate_now(&search.query, &values, &types)?;
        if storage_key.is_null() { Ok(None) } else { self.host.read_row(table, storage_key.str()) }
    }

    /// Returns the value and type of the only expression in `program`, whose variables have
    /// `values`. It sees the rows that the statement has already written.
    fn evaluate_now(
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
