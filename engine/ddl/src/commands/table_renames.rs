//! The renaming of tables, constraints, indexes and sequences.

use aerodb_proto::FORMER_TABLE;
use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::{CatalogObject, ObjectRename};
use aerodb_sql::{FullName, SqlError, SqlResult};

use super::reader::DefinitionReader;
use super::tables::USE_COLLECTION_API;
use crate::derivation::records::is_id_counter;
use crate::model::list_keys;
use crate::model::{
    ModelColumn, ModelTable, ObjectName, PartKind, TableDeclaration, ValueSource, imply_collection,
    report_duplicate_relation, report_missing_relation,
};
use crate::syntax::cursor::{StatementCursor, refuse};

/// The internal `ALTER TABLE` action that moves a table's rows to [`FORMER_TABLE`].
pub(crate) const SET_ASIDE: &str = "aerodb set rows aside";

impl DefinitionReader {
    /// Gives the collection of the table `key` to [`FORMER_TABLE`], which clients cannot access.
    /// The table keeps its definition, and gets a new, empty collection.
    pub(super) fn set_rows_aside(&mut self, key: &FullName) -> SqlResult<()> {
        let former = FullName::new(key.schema.clone(), FORMER_TABLE);
        if self.model.has_relation(&former) {
            return Err(report_duplicate_relation(&former));
        }
        self.check_table_name(&former)?;
        self.check_collection_name(&imply_collection(&former))?;
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        let to_plain = |it: &ModelColumn| ModelColumn { source: ValueSource::Plain, ..it.clone() };
        let rows = ModelTable::from(TableDeclaration {
            columns: table.columns.iter().map(to_plain).collect(),
            primary_key: table.primary_key.clone(),
            primary_key_name: format!("{FORMER_TABLE}_pkey"),
            // They determine how their columns are stored, and deletes must still cascade.
            foreign_keys: table.list_whole_keys().cloned().collect(),
            inexact_columns: std::mem::take(&mut table.inexact_columns),
            has_row_security: true,
            origin: table.origin,
            is_new: true,
            stored_key: (!table.is_new).then(|| key.clone()),
            ..TableDeclaration::default()
        });
        table.is_new = true;
        self.model.objects.tables_mut().insert(former, rows);
        self.renamed_collections.push(self.model.name_collection(key));
        self.is_stale = true;
        Ok(())
    }

    pub(super) fn rename_table(&mut self, from: &FullName, to: &FullName) -> SqlResult<()> {
        self.require_table_schema(&to.schema)?;
        if self.model.has_relation(to) {
            return Err(report_duplicate_relation(to));
        }
        let rename = ObjectRename {
            from: CatalogObject::Relation(from.clone()),
            to: CatalogObject::Relation(to.clone()),
        };
        self.rename_object(&rename, |reader| reader.move_table(from, to))
    }

    fn move_table(&mut self, from: &FullName, to: &FullName) -> SqlResult<()> {
        self.model.follow_type(from, to);
        let Some(mut table) = self.model.objects.tables_mut().remove(from) else { return Ok(()) };
        self.check_table_name(to)?;
        let old_collection = table.name_collection(from);
        table.collection = self.model.choose_collection(to);
        let new_collection = table.name_collection(to);
        // Only the first rename of a stored table records where its rows are.
        if !std::mem::replace(&mut table.is_new, true) {
            table.stored_key = Some(from.clone());
        }
        self.model.objects.tables_mut().insert(to.clone(), table);
        self.model.edit_keys_to(from, |key| key.table.clone_from(to));
        for key in list_keys(self.model.list_partitions(from)) {
            if let Some(link) = &mut self.edit_table(&key, USE_COLLECTION_API)?.partition_of {
                link.parent.clone_from(to);
            }
        }
        let owned = list_keys(self.model.list_owned_sequences(Some(from)));
        for key in &owned {
            if let Some(owner) =
                self.model.objects.sequences_mut().get_mut(key).and_then(|it| it.owner.as_mut())
            {
                owner.0.clone_from(to);
            }
        }
        // A sequence is always in the schema of the table that owns it.
        for key in owned.into_iter().filter(|key| key.schema != to.schema) {
            self.rename_sequence(&key, FullName::new(to.schema.clone(), key.name.clone()))?;
        }
        let triggers = self.model.triggers.remove(&old_collection).unwrap_or_default();
        self.model.triggers.insert(new_collection, triggers);
        self.renamed_collections.push(old_collection);
        Ok(())
    }

    /// Reads `RENAME TO` or `OWNER TO` of a sequence.
    pub(super) fn change_sequence_name(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
    ) -> SqlResult<()> {
        if !cursor.eat("rename to") {
            return self.change_owner(cursor, &ObjectName::Relation(key.clone()));
        }
        self.rename_sequence(key, FullName::new(key.schema.clone(), cursor.read_name()?))
    }

    fn rename_sequence(&mut self, from: &FullName, to: FullName) -> SqlResult<()> {
        if self.model.has_relation(&to) {
            return Err(report_duplicate_relation(&to));
        }
        // A sequence's last value is stored under its name, and would be lost. A collection's
        // counter of IDs does not depend on the name.
        if !is_id_counter(&self.model, from) {
            let what = format!("renaming or moving sequence {}", from.name);
            return Err(refuse(&what, "Create another sequence, and call setval."));
        }
        for key in list_keys(self.model.list_sequence_users(from)) {
            let Some(table) = self.model.objects.tables_mut().get_mut(&key) else { continue };
            for column in table.columns.iter_mut().filter(|it| it.source.sequence() == Some(from)) {
                if let ValueSource::Sequence(sequence) | ValueSource::Identity { sequence, .. } =
                    &mut column.source
                {
                    sequence.clone_from(&to);
                }
            }
        }
        self.model
            .objects
            .rename(&ObjectName::Relation(from.clone()), &ObjectName::Relation(to.clone()));
        let origin = self.sequence_origins.remove(from).unwrap_or_else(|| Some(from.clone()));
        if self.is_strict() && origin.as_ref() != Some(&to) {
            self.sequence_origins.insert(to.clone(), origin);
        } else {
            self.sequence_origins.remove(&to);
        }
        Ok(())
    }

    /// Reads what follows `ALTER INDEX`.
    pub(super) fn alter_index(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let is_optional = cursor.eat("if exists");
        let key = cursor.read_key()?;
        if self.model.has_relation(&key) {
            return self.change_index(cursor, &key);
        }
        cursor.take_until(&[]);
        self.fail_unless(is_optional, report_missing_relation(&key))
    }

    /// Reads the action of `ALTER INDEX`, or of `ALTER TABLE` on an index.
    pub(super) fn change_index(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
    ) -> SqlResult<()> {
        if cursor.eat_default_tablespace("set tablespace") {
            return Ok(());
        }
        if let Some(change) = super::annotations::OptionChange::read(cursor) {
            if let Some((ObjectName::Relation(table), part)) = self.identify_index(key) {
                self.annotate_options(*cursor, &table, part, change)?;
            }
            return cursor.take_group().map(drop);
        }
        if !cursor.eat("rename to") {
            return self.change_owner(cursor, &ObjectName::Relation(key.clone()));
        }
        let to = FullName::new(key.schema.clone(), cursor.read_name()?);
        if self.model.has_relation(&to) {
            return Err(report_duplicate_relation(&to));
        }
        let parent = self.model.find_indexed_table(key).cloned();
        let table =
            parent.as_ref().and_then(|parent| self.model.objects.tables_mut().get_mut(parent));
        let Some((parent, table)) = parent.zip(table) else {
            return Err(SqlError::new(
                sqlstate::WRONG_OBJECT_TYPE,
                format!("\"{}\" is not an index", key.name),
            ));
        };
        let table = &mut **table;
        let names = table.indexes.iter_mut().map(|index| &mut index.name);
        let names = names.chain([&mut table.primary_key_name]);
        names.filter(|name| **name == key.name).for_each(|name| name.clone_from(&to.name));
        table.origin = self.origin;
        self.is_stale = true;
        let is_constraint = table.has_indexed_constraint(&to.name);
        let parent = ObjectName::Relation(parent);
        self.model.objects.rename_part(&parent, PartKind::Index, &key.name, &to.name);
        if is_constraint {
            self.model.objects.rename_part(&parent, PartKind::Constraint, &key.name, &to.name);
        }
        Ok(())
    }

    /// Reads what follows `RENAME CONSTRAINT`.
    pub(super) fn rename_constraint(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
    ) -> SqlResult<()> {
        let from = cursor.read_name()?;
        cursor.expect("to")?;
        let to = cursor.read_name()?;
        let is_taken = self.model.has_relation(&FullName::new(key.schema.clone(), to.clone()));
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        if !table.has_constraint(&from) {
            let message =
                format!("constraint \"{from}\" for table \"{}\" does not exist", key.name);
            return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message));
        }
        if table.has_constraint(&to) || (is_taken && table.has_index(&from)) {
            return Err(SqlError::new(
                sqlstate::DUPLICATE_OBJECT,
                format!("the name \"{to}\" is already in use"),
            ));
        }
        let table = &mut **table;
        let indexes = table.indexes.iter_mut().filter(|index| index.is_constraint);
        let names = indexes
            .map(|index| &mut index.name)
            .chain(table.checks.iter_mut().map(|check| &mut check.name))
            .chain(table.foreign_keys.iter_mut().map(|key| &mut key.name))
            .chain([&mut table.primary_key_name]);
        names.filter(|name| **name == from).for_each(|name| name.clone_from(&to));
        let has_index = table.has_indexed_constraint(&to);
        let parent = ObjectName::Relation(key.clone());
        self.model.objects.rename_part(&parent, PartKind::Constraint, &from, &to);
        if has_index {
            self.model.objects.rename_part(&parent, PartKind::Index, &from, &to);
        }
        self.is_stale = true;
        Ok(())
    }
}
