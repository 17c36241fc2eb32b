//! `ALTER TABLE ... RENAME COLUMN`.

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::{CatalogObject, ObjectRename};
use aerodb_sql::{FullName, SqlError, SqlResult};

use super::reader::DefinitionReader;
use super::tables::USE_COLLECTION_API;
use crate::model::ObjectName;
use crate::model::column_edits::ColumnEdit;
use crate::model::list_keys;
use crate::syntax::cursor::StatementCursor;

impl DefinitionReader {
    /// Reads what follows `RENAME`.
    pub(crate) fn rename_column(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
    ) -> SqlResult<()> {
        cursor.eat("column");
        let from = cursor.read_name()?;
        cursor.expect("to")?;
        let to = cursor.read_name()?;
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        table.require_column(&from)?;
        if table.find_column(&to).is_some() {
            return Err(SqlError::new(
                sqlstate::DUPLICATE_COLUMN,
                format!("column \"{to}\" already exists"),
            ));
        }
        let rename = ObjectRename {
            from: CatalogObject::column(key, &from),
            to: CatalogObject::column(key, &to),
        };
        self.rename_object(&rename, |reader| reader.set_column_name(key, from, to))
    }

    /// Renames a column in its table, and in the keys and sequences that list it.
    fn set_column_name(&mut self, key: &FullName, from: String, to: String) -> SqlResult<()> {
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        table.require_column(&from)?.name.clone_from(&to);
        let table = &mut **table;
        for columns in [&mut table.inexact_columns, &mut table.rewritten_columns] {
            if columns.remove(&from) {
                columns.insert(to.clone());
            }
        }
        table.column_edits.push(ColumnEdit::Rename { from: from.clone(), to: to.clone() });
        table.grants.rename_column(&from, Some(&to));

        // Update the table's own keys and indexes.
        let rename = |name: &mut String| {
            if *name == from {
                name.clone_from(&to);
            }
        };
        table.primary_key.iter_mut().for_each(rename);
        table
            .foreign_keys
            .iter_mut()
            .flat_map(|it| it.columns.iter_mut().chain(&mut it.assigned_on_delete))
            .for_each(rename);
        for index in &mut table.indexes {
            index.included.iter_mut().for_each(rename);
            let columns = index.keys.iter_mut().filter(|part| !part.is_expression);
            columns.map(|part| &mut part.source).for_each(rename);
        }

        let object = ObjectName::Relation(key.clone());
        self.model.objects.rename_published_column(&object, &from, &to);

        // Update the foreign keys that refer to the column, and the sequences that it owns.
        self.model
            .edit_keys_to(key, |foreign_key| foreign_key.referred.iter_mut().for_each(rename));
        for sequence in list_keys(self.model.list_owned_sequences(Some(key))) {
            let sequence = self.model.objects.sequences_mut().get_mut(&sequence);
            if let Some((_, column)) = sequence.and_then(|it| it.owner.as_mut()) {
                rename(column);
            }
        }
        Ok(())
    }
}
