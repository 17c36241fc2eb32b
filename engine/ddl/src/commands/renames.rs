//! `ALTER TABLE ... RENAME COLUMN`, and the change that any rename makes to an object's record.

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::{CatalogObject, ObjectRename};
use aerodb_sql::{FullName, SqlError, SqlResult};

use super::reader::DefinitionReader;
use super::tables::USE_COLLECTION_API;
use crate::model::column_edits::ColumnEdit;
use crate::model::{DefinitionModel, ObjectName, ObjectPart, PartKind};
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

        // Update the foreign keys that refer to the column, and the sequences that it owns.
        for foreign_key in self.model.tables.values_mut().flat_map(|it| &mut it.foreign_keys) {
            if foreign_key.table == *key {
                foreign_key.referred.iter_mut().for_each(rename);
            }
        }
        for sequence in self.model.sequences.values_mut() {
            if let Some((owner_table, owner_column)) = &mut sequence.owner
                && *owner_table == *key
            {
                rename(owner_column);
            }
        }
        Ok(())
    }
}

impl DefinitionModel {
    /// Updates the record of an object that has been renamed in the rest of the model.
    pub(crate) fn rename_identity(&mut self, rename: &ObjectRename) {
        match &rename.from {
            CatalogObject::Label { .. } => {}
            CatalogObject::Column { relation, name } => {
                let parent = self.name_column_parent(relation);
                self.rename_part(&parent, PartKind::Column, name, rename.to.name());
                self.identities.rename_published_column(&parent, name, rename.to.name());
            }
            from => {
                self.rename_record(&from.clone().into(), rename.to.clone().into());
                self.rename_input_type(rename);
            }
        }
    }

    /// A function is identified by its parameter types too, so renaming a type changes its name.
    fn rename_input_type(&mut self, rename: &ObjectRename) {
        let before = self.identities.clone();
        for object in before.list_global() {
            let mut renamed = object.clone();
            if let ObjectName::Function { inputs, .. } = &mut renamed {
                inputs.iter_mut().for_each(|input| rename.follow_key(&mut input.element));
            }
            if renamed != *object {
                self.identities.rename(object, renamed);
            }
        }
    }

    pub(crate) fn rename_record(&mut self, from: &ObjectName, to: ObjectName) {
        // Until an OID is assigned, it is computed from the name. Assign it under the old name,
        // because the script may already have read it.
        let parts = self.list_parts(&to, None);
        self.identities.assign_ids(&[(from.clone(), parts)]);
        self.identities.rename(from, to);
    }

    pub(crate) fn rename_part(
        &mut self,
        object: &ObjectName,
        kind: PartKind,
        from: &str,
        to: &str,
    ) {
        let from = ObjectPart::new(kind, from);
        // Assign the OID under the old name, as in `rename_record`. Columns have no OIDs.
        if kind != PartKind::Column {
            self.identities.assign_ids(&[(object.clone(), vec![from.clone()])]);
        }
        let parts = &mut self.identities.edit(object).parts;
        let identity = parts.remove(&from).unwrap_or_default();
        parts.insert(ObjectPart::new(kind, to), identity);
    }

    /// Follows the rename of an index, of a constraint, or of a key, which is both.
    pub(crate) fn rename_key_parts(&mut self, table: &FullName, from: &str, to: &str) {
        let table = ObjectName::Relation(table.clone());
        let parts = self.list_parts(&table, None);
        for kind in [PartKind::Index, PartKind::Constraint] {
            if parts.contains(&ObjectPart::new(kind, to))
                && !parts.contains(&ObjectPart::new(kind, from))
            {
                self.rename_part(&table, kind, from, to);
            }
        }
    }
}
