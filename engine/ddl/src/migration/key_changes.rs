//! The steps that change the primary key of a table with rows.
//!
//! The key determines the ID of each document, so the rows are copied. The table's collection
//! becomes [`FORMER_TABLE`], and the statement changes a new, empty table with the original name.
//! The rows are inserted into that one, and the former table is dropped.

use aerodb_proto::{FORMER_TABLE, SqlColumnSource};
use aerodb_sql::{FullName, SqlResult};

use super::rewrite::{ColumnConversion, TableState};
use super::{MigrationPlanner, PlacedStatement, RowSelection, StepAction, eat_table_head};
use crate::commands::table_renames::SET_ASIDE;
use crate::derivation::foreign_keys::is_key_to_id;
use crate::model::DefinitionModel;
use crate::model::column_edits::ColumnEdit;
use crate::planning::column_edits::follow_column;
use crate::planning::rewrites::changes_id_counter;
use crate::rendering::{quote_always, quote_key};
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::tokenize;

/// A table before and after one statement.
pub(super) struct KeyChange<'k> {
    pub(super) old: &'k TableState,
    pub(super) new: &'k TableState,
    /// All definitions after the statement.
    pub(super) model: &'k DefinitionModel,
    /// The change of a column's type that the statement makes, if any.
    pub(super) conversion: Option<&'k ColumnConversion>,
}

impl KeyChange<'_> {
    /// The statement that copies the rows, up to its `WHERE`. `None` if the key does not change, or
    /// a copy cannot make the change.
    fn render_insert(&self) -> Option<String> {
        let Self { old, new, model, conversion } = *self;
        let changes_key = old.record.primary_key != new.record.primary_key
            || changes_id_counter(&old.record, &new.record)
            || conversion.is_some_and(|it| new.record.primary_key.contains(&it.column));
        // References would fail while the rows that they point to are missing.
        let keys = model.tables().values().flat_map(|table| &table.foreign_keys);
        let own = old.table.foreign_keys.iter().chain(&new.table.foreign_keys);
        let mut needing_rows = keys.filter(|key| is_key_to_id(model, key)).chain(own);
        let edits = &new.table.column_edits;
        // The copy fills a new column with its final default. That is wrong if the statement adds
        // the column with one default and then changes it.
        let has_lost_default = edits.iter().any(|edit| {
            matches!(edit, ColumnEdit::Add(added)
                if new.find_column(&added.name).is_none_or(|it| it.source != added.source
                    || (it.expression != added.expression && !it.stores_integer_id)))
        });
        if !changes_key
            || needing_rows.any(|key| key.table == new.key)
            || has_lost_default
            || (conversion.is_none() && !new.table.rewritten_columns.is_empty())
        {
            return None;
        }
        let mut targets = Vec::new();
        let mut values = Vec::new();
        for column in &old.record.columns {
            let target = follow_column(edits, &column.name).and_then(|it| new.find_column(it));
            let Some(target) = target.filter(|it| it.source() != SqlColumnSource::Generated) else {
                continue;
            };
            targets.push(quote_always(&target.name));
            values.push(match conversion.filter(|it| it.column == column.name) {
                Some(ColumnConversion { expression, .. }) => format!("({expression})"),
                None => quote_always(&column.name),
            });
        }
        let RowSelection { table, alias, .. } = self.select_former_rows();
        (!targets.is_empty()).then(|| {
            format!(
                "insert into {} ({}) overriding system value select {} from {table} {alias}",
                quote_key(&new.key),
                targets.join(", "),
                values.join(", ")
            )
        })
    }

    fn select_former_rows(&self) -> RowSelection {
        let old = self.old;
        let table = quote_key(&FullName::new(old.key.schema.clone(), FORMER_TABLE));
        RowSelection { table, ..old.select("true".to_owned()) }
    }
}

impl MigrationPlanner<'_, '_> {
    /// Adds the steps of `change`. Returns false, and adds none, if a copy cannot make it.
    pub(super) fn plan_key_change(
        &mut self,
        statement: &PlacedStatement,
        change: &KeyChange<'_>,
    ) -> SqlResult<bool> {
        let Some(head) = change.render_insert() else { return Ok(false) };
        let KeyChange { old, new, .. } = *change;
        let position = statement.1;
        let set_aside = format!("alter table {} {SET_ASIDE}", quote_key(&old.key));
        self.flush(vec![(set_aside, position), statement.clone()])?;
        let rows = change.select_former_rows();
        let drop = format!("drop table {}", rows.table);
        self.push(position, StepAction::Write { rows, head, fires_triggers: false });
        self.inputs.populated.insert(new.table.name_collection(&new.key));
        for action in new.verify_constraints(Some(old)) {
            self.push(position, action);
        }
        self.flush(vec![(drop, position)]).map(|()| true)
    }
}

/// Joins `ALTER TABLE t DROP CONSTRAINT ...` and a following `ALTER TABLE t ADD PRIMARY KEY ...`
/// into one statement, so that the rows are copied only once.
pub(super) fn join_key_statements(first: &str, second: &str) -> Option<String> {
    let tokens = [first, second].map(tokenize);
    let mut drop = StatementCursor::new(first, &tokens[0]);
    let mut add = StatementCursor::new(second, &tokens[1]);
    let is_pair = eat_table_head(&mut drop)
        && eat_table_head(&mut add)
        && drop.is_at("drop constraint")
        && add.is_at("add")
        && first[..drop.offset()].trim() == second[..add.offset()].trim()
        && super::adds_primary_key(add);
    let end = tokens[0].iter().rfind(|token| !token.is(";"))?.end;
    is_pair.then(|| format!("{}, {}", &first[..end], &second[add.offset()..]))
}
