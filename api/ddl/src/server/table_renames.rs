//! `ALTER TABLE ... RENAME TO`, `SET SCHEMA` and `RENAME CONSTRAINT`.
//!
//! A collection cannot be renamed. The old one is dropped and a new one is created, so the table
//! must be empty.

use aerodb_sql::{SqlError, SqlResult};

use super::cursor::{StatementCursor, refuse};
use super::model::{ObjectKey, ValueSource, describe_key, mentions, name_collection};
use super::reader::{DefinitionReader, report_duplicate_relation};
use super::render::quote_key;
use super::tables::USE_COLLECTION_API;
use crate::definitions::tokens::{SqlToken, tokenize};

impl DefinitionReader {
    pub(super) fn rename_table(&mut self, from: &ObjectKey, to: ObjectKey) -> SqlResult<()> {
        self.require_own_schema(&to.0)?;
        if self.model.has_relation(&to) {
            return Err(report_duplicate_relation(&to));
        }
        self.check_table_name(&to)?;
        self.spend(self.measure_model())?;
        self.collect_routines();
        // Their expressions are stored as they were written, with the old name.
        let mut dependents = self.remove_policies(|table, condition| {
            let is_qualifier =
                |pair: &[SqlToken]| pair[0].name() == Some(from.1.as_str()) && pair[1].is(".");
            condition.read_tables().any(|read| read.resolve() == *from)
                || (table == from && condition.0.windows(2).any(is_qualifier))
        })?;
        let views = self.compile()?.definitions().views;
        let views = views.iter().filter(|view| mentions(&view.query, &from.1));
        dependents.extend(views.map(|view| format!("view {}", view.name)));
        if let Some(dependent) = dependents.first() {
            let what = format!("renaming table {}, which {dependent} names,", describe_key(from));
            return Err(refuse(&what, "Drop that first, and create it again afterwards."));
        }
        let Some(mut table) = self.model.tables.remove(from) else { return Ok(()) };
        table.is_new = true;
        for column in &table.columns {
            // An identity sequence is always in the schema of its table.
            if matches!(column.source, ValueSource::Identity { .. }) && from.0 != to.0 {
                let what = "moving a table with an identity column to another schema";
                return Err(refuse(what, "Create the table in that schema."));
            }
        }
        self.model.tables.insert(to.clone(), table);
        let keys = self.model.tables.values_mut().flat_map(|it| &mut it.foreign_keys);
        keys.filter(|key| key.table == *from).for_each(|key| key.table.clone_from(&to));
        let owners = self.model.sequences.values_mut().filter_map(|it| it.owner.as_mut());
        owners.filter(|owner| owner.0 == *from).for_each(|owner| owner.0.clone_from(&to));
        let triggers = self.model.triggers.remove(&name_collection(from)).unwrap_or_default();
        let triggers = triggers.iter().map(|source| retarget_trigger(source, &to));
        self.model.triggers.insert(name_collection(&to), triggers.collect::<SqlResult<_>>()?);
        self.renamed_collections.push(name_collection(from));
        (self.is_stale, self.revalidates_all) = (true, true);
        Ok(())
    }

    /// Reads what follows `RENAME CONSTRAINT`.
    pub(super) fn rename_constraint(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &ObjectKey,
    ) -> SqlResult<()> {
        let from = cursor.read_name()?;
        cursor.expect("to")?;
        let to = cursor.read_name()?;
        let is_taken = self.model.has_relation(&(key.0.clone(), to.clone()));
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        if !table.has_constraint(&from) {
            let message = format!("constraint \"{from}\" for table \"{}\" does not exist", key.1);
            return Err(SqlError::new("42704", message));
        }
        if table.has_constraint(&to) || (is_taken && table.has_index(&from)) {
            return Err(SqlError::new("42710", format!("the name \"{to}\" is already in use")));
        }
        let indexes = table.indexes.iter_mut().filter(|index| index.is_constraint);
        let names = indexes
            .map(|index| &mut index.name)
            .chain(table.checks.iter_mut().map(|check| &mut check.name))
            .chain(table.foreign_keys.iter_mut().map(|key| &mut key.name))
            .chain([&mut table.primary_key_name]);
        names.filter(|name| **name == from).for_each(|name| name.clone_from(&to));
        self.is_stale = true;
        Ok(())
    }
}

/// A `CREATE TRIGGER` statement with another table after its first `ON`.
fn retarget_trigger(source: &str, table: &ObjectKey) -> SqlResult<String> {
    let tokens = tokenize(source);
    let mut cursor = StatementCursor::new(source, &tokens);
    cursor.take_until(&["on"]);
    cursor.expect("on")?;
    let start = cursor.offset();
    cursor.read_key()?;
    Ok(format!("{}{} {}", &source[..start], quote_key(table), &source[cursor.offset()..]))
}
