//! Keeps each partition's copies of its parent's columns, constraints and indexes.
//!
//! After every statement, the partitions of the tables that it has changed are brought up to date.
//! Only renaming, retyping and dropping a column are repeated for each partition instead, because
//! they also affect what depends on the partition's own column.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{FullName, SqlError, SqlResult};

use super::reader::DefinitionReader;
use super::tables::USE_COLLECTION_API;
use crate::derivation::records::describe_column;
use crate::model::column_edits::ColumnEdit;
use crate::model::partitions::remove_qualifiers;
use crate::model::table_parts::{ForeignKey, IntegerForm};
use crate::model::{
    AnnotationKind, DefinitionModel, ModelCheck, ModelColumn, ModelIndex, ModelTable, ObjectName,
    ObjectPart, PartKind, ValueSource, list_keys,
};
use crate::syntax::cursor::StatementCursor;

/// What fills the copy of a column. Partitions draw from the sequence of their parent's identity.
fn copy_source(source: &ValueSource) -> ValueSource {
    match source {
        ValueSource::Identity { sequence, .. } => ValueSource::Sequence(sequence.clone()),
        ValueSource::Generated(expression) => ValueSource::Generated(remove_qualifiers(expression)),
        other => other.clone(),
    }
}

/// Adds the new columns of `parent` to `table`, and copies what has changed since `former`.
fn copy_columns(table: &mut ModelTable, parent: &ModelTable, former: Option<&ModelTable>) {
    for original in &parent.columns {
        let source = copy_source(&original.source);
        let Some(own) = table.columns.iter_mut().find(|it| it.name == original.name) else {
            table.columns.push(ModelColumn { source, ..original.clone() });
            let mut edits = parent.column_edits.iter().rev();
            let added = edits
                .find(|it| matches!(it, ColumnEdit::Add(added) if added.name == original.name));
            table.column_edits.extend(added.filter(|_| former.is_some()).cloned());
            continue;
        };
        let known = former.and_then(|it| it.find_column(&original.name));
        let is_computed =
            matches!(original.source, ValueSource::Identity { .. } | ValueSource::Generated(_));
        if known.map_or(is_computed, |it| it.source != original.source) {
            own.source = source;
        }
        if known.is_some_and(|it| it.is_not_null != original.is_not_null) {
            own.is_not_null = original.is_not_null;
        }
    }
    table.inexact_columns.clone_from(&parent.inexact_columns);
}

fn copy_constraints(table: &mut ModelTable, parent: &ModelTable, former: Option<&ModelTable>) {
    if let Some(former) = former {
        let is_dropped = |name: &str| former.has_constraint(name) && !parent.has_constraint(name);
        table.checks.retain(|it| !is_dropped(&it.name));
        table.foreign_keys.retain(|it| !is_dropped(&it.name));
    }
    for original in &parent.checks {
        let is_unchanged = former.is_some_and(|it| it.checks.contains(original));
        let copy =
            ModelCheck { expression: remove_qualifiers(&original.expression), ..original.clone() };
        match table.checks.iter_mut().find(|it| it.name == original.name) {
            Some(_) if is_unchanged => {}
            Some(own) => *own = copy,
            None => table.checks.push(copy),
        }
    }
    for original in &parent.foreign_keys {
        // An attached table's equal key takes the name of the original.
        let is_copy = |own: &ForeignKey| {
            own.name == original.name
                || (!parent.has_constraint(&own.name)
                    && *own
                        == ForeignKey {
                            name: own.name.clone(),
                            creation_order: own.creation_order,
                            ..original.clone()
                        })
        };
        match table.foreign_keys.iter_mut().find(|own| is_copy(own)) {
            Some(own) => own.clone_from(original),
            None => table.foreign_keys.push(original.clone()),
        }
    }
}

/// Gives the primary key of `table` the same form as that of `parent`, which determines the IDs of
/// their rows. Any other primary key is an index.
fn align_primary_key(table: &mut ModelTable, parent: &ModelTable) {
    if table.primary_key != parent.primary_key {
        table.move_key_to_index();
    }
    let is_same = |it: &ModelIndex| it.is_primary && it.list_columns().eq(&parent.primary_key);
    if let Some(at) = table.indexes.iter().position(is_same) {
        table.primary_key_name = table.indexes.remove(at).name;
        table.primary_key.clone_from(&parent.primary_key);
    }
}

impl DefinitionReader {
    /// Updates the partitions of the tables that differ from those in `before`.
    pub(super) fn update_partitions(&mut self, before: &DefinitionModel) -> SqlResult<()> {
        let edited = self.model.list_edited_tables(before).into_iter();
        for parent in list_keys(edited.filter(|(_, table)| table.is_partitioned()).collect()) {
            let Some(former) = before.tables().get(&parent).filter(|it| it.is_partitioned()) else {
                continue;
            };
            let table = self.model.tables().expect(&parent);
            if table.columns == former.columns
                && table.list_declared_indexes() == former.list_declared_indexes()
                && table.checks == former.checks
                && table.foreign_keys == former.foreign_keys
                && table.inexact_columns == former.inexact_columns
            {
                continue;
            }
            for key in list_keys(self.model.list_partitions(&parent)) {
                self.inherit_parts(&key, Some(former))?;
            }
        }
        Ok(())
    }

    /// Gives the partition `key` the parts of its parent. If it had those of `former`, it also
    /// loses the ones that the parent has lost since.
    pub(super) fn inherit_parts(
        &mut self,
        key: &FullName,
        former: Option<&ModelTable>,
    ) -> SqlResult<()> {
        let Some((parent_key, parent)) = self.model.find_parent(self.model.tables().expect(key))
        else {
            return Ok(());
        };
        let parent_key = parent_key.clone();
        let parent = parent.clone();
        self.spend(parent.columns.len() + parent.indexes.len())?;
        self.is_stale = true;
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        copy_columns(table, &parent, former);
        copy_constraints(table, &parent, former);
        if let Some(former) = former {
            let kept: Vec<_> =
                table.match_indexes(&parent).into_iter().filter_map(|(_, copy)| copy).collect();
            let copies = table.match_indexes(former).into_iter().filter_map(|(_, copy)| copy);
            for name in copies.filter(|name| !kept.contains(name)) {
                table.indexes.retain(|index| index.name != name);
                if table.primary_key_name == name {
                    table.primary_key.clear();
                    table.primary_key_name.clear();
                }
            }
        }
        align_primary_key(table, &parent);
        for (original, _) in
            table.match_indexes(&parent).into_iter().filter(|(_, copy)| copy.is_none())
        {
            self.copy_index(key, (&parent_key, &parent), original)?;
        }
        self.align_stored_forms(key, &parent)
    }

    fn copy_index(
        &mut self,
        key: &FullName,
        (parent_key, parent): (&FullName, &ModelTable),
        mut index: ModelIndex,
    ) -> SqlResult<()> {
        let part = ObjectPart::new(PartKind::Index, &index.name);
        let object = ObjectName::Relation(parent_key.clone());
        let included =
            self.model.objects.find_annotation(&object, &part, AnnotationKind::IncludedColumns);
        index.name = if index.is_primary {
            self.choose_relation_name(key, "", "pkey")
        } else {
            self.name_index(key, &index, included.unwrap_or(&index.included))
        };
        index.origin = self.origin;
        let expressions =
            index.keys.iter_mut().filter(|it| it.is_expression).map(|it| &mut it.source);
        for source in expressions.chain(&mut index.condition) {
            *source = remove_qualifiers(source);
        }
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        if index.is_primary && table.list_declared_indexes().iter().any(|it| it.is_primary) {
            let message =
                format!("multiple primary keys for table \"{}\" are not allowed", key.name);
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
        }
        table.indexes.push(index);
        align_primary_key(table, parent);
        Ok(())
    }

    /// Makes the partition `key` store its integers as `parent` does.
    fn align_stored_forms(&mut self, key: &FullName, parent: &ModelTable) -> SqlResult<()> {
        for (at, original) in parent.columns.iter().enumerate() {
            let Some(own) = self.edit_table(key, USE_COLLECTION_API)?.columns.get_mut(at) else {
                break;
            };
            own.stored_form = original.stored_form;
            if !self.model.resolve_type(&original.column_type).is_integer() {
                continue;
            }
            let table = self.model.tables().expect(key);
            let is_id = describe_column(&self.model, parent, original).stores_integer_id;
            if describe_column(&self.model, table, &table.columns[at]).stores_integer_id != is_id {
                let form = if is_id { IntegerForm::Id } else { IntegerForm::Number };
                self.edit_table(key, USE_COLLECTION_API)?.columns[at].stored_form = Some(form);
            }
        }
        Ok(())
    }

    /// Applies the action at `cursor` to the table `key`, and to each of its partitions.
    pub(super) fn apply_with_partitions(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
        apply: impl Fn(&mut Self, &mut StatementCursor<'_>, &FullName) -> SqlResult<()>,
    ) -> SqlResult<()> {
        let start = *cursor;
        let before = self.model.clone();
        apply(self, cursor, key)?;
        let partitions = list_keys(self.model.list_partitions(key));
        if partitions.is_empty() {
            return Ok(());
        }
        // An earlier action of the statement may have added the column.
        let former = before.tables().expect(key);
        for partition in partitions {
            let table = self.edit_table(&partition, USE_COLLECTION_API)?;
            if table.columns.len() < former.columns.len() {
                copy_columns(table, former, Some(former));
            }
            apply(self, &mut start.clone(), &partition)?;
        }
        Ok(())
    }

    /// Handles a new `index` of the table `key` if that is a partition which has already inherited
    /// it, and returns whether it has. A dump repeats the parent's indexes on each partition.
    pub(super) fn reuse_inherited_index(
        &mut self,
        key: &FullName,
        name: Option<&str>,
        index: &ModelIndex,
    ) -> SqlResult<bool> {
        let Some(table) = self.model.tables().get(key) else { return Ok(false) };
        let Some((_, parent)) = self.model.find_parent(table) else { return Ok(false) };
        let pairs = table
            .match_indexes(parent)
            .into_iter()
            .filter(|(original, _)| index.is_equivalent(original));
        let mut copies = pairs.filter_map(|(_, copy)| copy);
        let Some(copy) = copies.find(|copy| index.is_constraint || Some(copy.as_str()) == name)
        else {
            // The generated name of another copy can be the one that the dump gives this index.
            if let Some(name) = name.filter(|name| self.model.find_original(table, name).is_some())
                && let Some(at) =
                    table.indexes.iter().position(|it| it.name == name && !it.is_primary)
            {
                let free = self.name_index(key, &table.indexes[at], &[]);
                self.edit_table(key, USE_COLLECTION_API)?.indexes[at].name = free;
            }
            return Ok(false);
        };
        if let Some(name) = name.filter(|name| *name != copy) {
            let name = self.claim_index_name(key, name.to_owned())?;
            let table = self.edit_table(key, USE_COLLECTION_API)?;
            match table.indexes.iter_mut().find(|it| it.name == copy) {
                Some(index) => index.name = name,
                None => table.primary_key_name = name,
            }
        }
        Ok(true)
    }
}
