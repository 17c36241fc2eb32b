//! Changes the type of a column in a transaction, by writing each row once.
//!
//! The table first gets its new definition, and a column that reads the stored values with their
//! former type. One `UPDATE` then converts the rows, which also enforces the table's checks.

use aerodb_engine::sql::FORMER_COLUMN;
use aerodb_proto::{Index, SqlColumn, SqlColumnSource, SqlTableSchema};
use aerodb_sql::{CodeFacts, CodeFeature, FullName, SqlCatalog, SqlResult};
use serde::{Deserialize, Serialize};

use super::actions::list_inputs;
use super::rewrite::{ColumnConversion, TableState, define};
use super::{StepAction, is_part_of};
use crate::planning::column_edits::replace_column;
use crate::planning::{CollectionChange, StoredCatalog};
use crate::rendering::quote_always;
use crate::syntax::cursor::refuse;

/// A column whose rows still have values of its former type.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RetypedColumn {
    collection: String,
    name: String,
}

impl RetypedColumn {
    /// Whether the table `record` in `collection` has the column, as partitions do with their
    /// parent.
    pub fn belongs_to(&self, collection: &str, record: &SqlTableSchema) -> bool {
        is_part_of(&self.collection, collection, record)
    }

    /// Prepares the table of `change` for the conversion of its rows, if it has the column.
    /// `catalog` is the state before the change.
    pub fn begin_conversion(&self, catalog: &StoredCatalog, change: &mut CollectionChange) {
        let name = &self.name;
        let stored = catalog.collections.get(&change.name).and_then(|it| it.table.as_ref());
        let former = stored.and_then(|table| table.columns.iter().find(|it| it.name == *name));
        let Some((table, former)) = change.table.as_mut().zip(former) else { return };
        if !self.belongs_to(&change.name, table) {
            return;
        }
        table.columns.push(SqlColumn {
            name: FORMER_COLUMN.to_owned(),
            field: name.clone(),
            source: SqlColumnSource::Plain.into(),
            expression: String::new(),
            ..former.clone()
        });
        change.columns.get_or_insert_default().rewrites_rows = true;

        // The next definition builds these from the converted rows. A converted value could equal
        // one that is not converted yet, and a new index would be filled twice.
        let Some((before, after)) = change.before.as_ref().zip(change.after.as_mut()) else {
            return;
        };
        let may_read_column = |index: &Index| {
            !index.filter.is_empty()
                || index.vector.is_some()
                || index.text.is_some()
                || index.fields.iter().any(|it| it.path.split('.').next() == Some(name))
        };
        after.indexes.retain(|index| {
            !may_read_column(index) || (!index.unique && before.indexes.contains(index))
        });
    }
}

/// Rewrites the expression of `conversion` so that it reads the column's former values.
fn read_former_values(table: &TableState, conversion: &ColumnConversion) -> String {
    let ColumnConversion { column, expression } = conversion;
    if list_inputs(expression, &table.key.name.to_lowercase()).is_some()
        && !CodeFacts::of_expression(expression).has(CodeFeature::Subquery)
    {
        return replace_column(expression, column, FORMER_COLUMN);
    }
    // It has a subquery, or reads the whole row. Both must see the row as it was.
    let items = table.record.columns.iter().map(|other| {
        let name = quote_always(&other.name);
        if other.name == *column { format!("{FORMER_COLUMN} as {name}") } else { name }
    });
    let items = items.collect::<Vec<_>>().join(", ");
    format!("select {expression} from (select {items}) {}", quote_always(&table.key.name))
}

/// Fails if the expression of `conversion` queries its own table, whose rows are being converted.
pub(super) fn check_conversion(
    catalog: &SqlCatalog,
    table: &FullName,
    conversion: &ColumnConversion,
) -> SqlResult<()> {
    let mut facts = CodeFacts::of_expression(&conversion.expression);
    catalog.add_reachable_code(&mut facts);
    catalog.add_partitioned_tables(&mut facts);
    if facts.relations().any(|name| name.can_mean(&table.schema, &table.name)) {
        let advice = "Compute the values in a new column, and drop the old one.";
        return Err(refuse("a USING expression that queries its own table", advice));
    }
    Ok(())
}

/// The steps of `statement`, which makes `conversion` and so turns `old` into `new`.
pub(super) fn list_retyping_actions(
    statement: String,
    old: &TableState,
    new: &TableState,
    conversion: &ColumnConversion,
) -> Option<Vec<StepAction>> {
    let name = new.find_column(&conversion.column)?.name.clone();
    let assignment = format!("{} = ({})", quote_always(&name), read_former_values(old, conversion));
    let column = RetypedColumn { collection: new.table.name_collection(&new.key), name };
    let mut actions = old.verify_unvalidated();
    actions.extend([
        StepAction::Retype { statement, column },
        new.update(&assignment, "true".to_owned()),
        define(None, None),
    ]);
    actions.extend(new.verify_conflicts(None));
    Some(actions)
}
