//! `PARTITION BY`, and the statements that create, attach and detach partitions. Their bounds are
//! validated after the last statement, once the tables are compiled.

use aerodb_proto::SqlPartitionStorage;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{FullName, SqlError, SqlResult};

use super::index_clauses::IndexClauses;
use super::partition_bounds::read_bound;
use super::reader::DefinitionReader;
use super::tables::{TABLE_CONSTRAINTS, USE_COLLECTION_API};
use crate::derivation::partitions::refuse_subpartitions;
use crate::model::partitions::{PartitionLink, TablePartitioning};
use crate::model::{
    ModelColumn, ModelTable, ObjectName, ValueSource, describe_key, report_duplicate_relation,
    report_missing_relation,
};
use crate::syntax::cursor::{StatementCursor, advise, refuse};

/// Fails unless the columns of `attached` fit those of `parent`.
fn check_columns(attached: &ModelTable, parent: &ModelTable, names: [&str; 2]) -> SqlResult<()> {
    let [name, parent_name] = names;
    let fail = |message| Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
    if let Some(extra) = attached.columns.iter().find(|it| parent.find_column(&it.name).is_none()) {
        return fail(format!(
            "table \"{name}\" contains column \"{}\" not found in parent \"{parent_name}\"",
            extra.name
        ));
    }
    for wanted in &parent.columns {
        let column = &wanted.name;
        let Some(own) = attached.find_column(column) else {
            return fail(format!("child table is missing column \"{column}\""));
        };
        if !own.has_type_and_collation_of(wanted) {
            return fail(format!(
                "child table \"{name}\" has different type for column \"{column}\""
            ));
        }
        if wanted.is_not_null && !own.is_not_null {
            return fail(format!(
                "column \"{column}\" in child table \"{name}\" must be marked NOT NULL"
            ));
        }
        if own.is_generated() != wanted.is_generated() {
            return fail(format!(
                "column \"{column}\" must be generated in both tables, or in neither"
            ));
        }
        if matches!(own.source, ValueSource::Identity { .. }) {
            let message =
                format!("table \"{name}\" being attached contains an identity column \"{column}\"");
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
    }
    Ok(())
}

impl DefinitionReader {
    /// Reads what follows `PARTITION BY`.
    pub(super) fn read_partitioning(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        table: &FullName,
    ) -> SqlResult<()> {
        let method = cursor.eat_any(&["hash", "list", "range"]);
        let method = method.ok_or_else(|| cursor.reject("HASH, LIST or RANGE"))?;
        let mut elements = *cursor;
        if elements
            .read_group(|cursor| IndexClauses::default().read_key(&self.model, cursor))
            .is_ok_and(|keys| keys.iter().any(|key| !key.operator_class.is_empty()))
        {
            return Err(cursor.locate(refuse("an operator class in a partition key", "Remove it.")));
        }
        let key = cursor.read_enclosed()?;
        // Only earlier releases have stored a table without its declaration.
        let is_shared = self.is_loading() || self.shared_tables.contains(table);
        let storage =
            if is_shared { SqlPartitionStorage::Shared } else { SqlPartitionStorage::Separate };
        self.edit_table(table, USE_COLLECTION_API)?.partitioning =
            Some(TablePartitioning { method, key, storage, ..Default::default() });
        Ok(())
    }

    /// Applies a statement that changes the partitions of a table. Returns whether it is one.
    pub(super) fn apply_partition_statement(
        &mut self,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<bool> {
        let mut ahead = *cursor;
        let is_applied = match ahead.eat_any(&[
            "create table",
            "create unlogged table",
            "alter table",
            "alter index",
        ]) {
            Some("alter table") => self.alter_partitions(&mut ahead)?,
            Some("alter index") => {
                if let Ok(original) = ahead.read_key()
                    && ahead.eat("attach partition")
                {
                    self.attach_index(&original, &ahead.read_key()?)?;
                    true
                } else {
                    false
                }
            }
            Some(_) => self.create_partition(&mut ahead)?,
            None => false,
        };
        if is_applied {
            *cursor = ahead;
        }
        Ok(is_applied)
    }

    /// The table `key`, which must be partitioned.
    fn find_partitioned(&self, key: &FullName) -> SqlResult<(ModelTable, TablePartitioning)> {
        let table = self.model.tables().get(key).ok_or_else(|| report_missing_relation(key))?;
        let Some(partitioning) = table.partitioning.clone() else {
            let message = format!("table \"{}\" is not partitioned", key.name);
            return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
        };
        if !table.is_partitioned() && self.is_strict() {
            return Err(report_unconverted(key));
        }
        Ok((table.clone(), partitioning))
    }

    fn create_partition(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<bool> {
        let is_optional = cursor.eat("if not exists");
        let key = cursor.read_key()?;
        if !cursor.eat("partition of") {
            return Ok(false);
        }
        self.require_table_schema(&key.schema)?;
        if self.model.has_relation(&key) {
            cursor.take_until(&[]);
            self.fail_unless(is_optional, report_duplicate_relation(&key))?;
            return Ok(true);
        }
        let parent_key = cursor.read_key()?;
        let (parent, partitioning) = self.find_partitioned(&parent_key)?;
        let mut elements = *cursor;
        if cursor.is_at("(") {
            cursor.take_group()?;
        }
        let bound = read_bound(cursor, partitioning.method)?;
        if !parent.is_partitioned() {
            self.add_shared_partition(&parent_key, key, bound)?;
            return Ok(true);
        }
        if cursor.is_at("partition by") {
            return Err(cursor.locate(refuse_subpartitions()));
        }
        self.insert_table(&key)?;
        self.edit_table(&key, USE_COLLECTION_API)?.partition_of =
            Some(PartitionLink { parent: parent_key, bound });
        self.inherit_parts(&key, None)?;
        if elements.is_at("(") {
            elements.read_group(|cursor| {
                if TABLE_CONSTRAINTS.iter().any(|word| cursor.is_at(word)) {
                    return self.add_constraint(cursor, &key, None);
                }
                let column = cursor.read_name()?;
                cursor.eat("with options");
                self.edit_table(&key, USE_COLLECTION_API)?.require_column(&column)?;
                self.read_column_options(cursor, &key, &column)
            })?;
        }
        self.read_table_options(cursor, &key).map(|()| true)
    }

    /// Reads what follows `ALTER TABLE`, if it changes the partitions of the table.
    fn alter_partitions(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<bool> {
        let is_optional = cursor.eat("if exists");
        let key = cursor.read_table()?;
        match cursor.eat_any(&["attach partition", "detach partition"]) {
            Some(_) if is_optional && !self.model.has_relation(&key) => {
                cursor.take_until(&[]);
                self.fail_unless(true, report_missing_relation(&key))?;
            }
            Some("attach partition") => self.attach_partition(cursor, &key)?,
            Some(_) => self.detach_partition(cursor, &key)?,
            None => return self.alter_shared_table(cursor, &key),
        }
        Ok(true)
    }

    fn attach_partition(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        parent_key: &FullName,
    ) -> SqlResult<()> {
        let key = cursor.read_key()?;
        if self.is_loading() {
            return self.load_attachment(cursor, parent_key, &key);
        }
        let (parent, partitioning) = self.find_partitioned(parent_key)?;
        if !parent.is_partitioned() {
            return Err(report_unconverted(parent_key));
        }
        let bound = read_bound(cursor, partitioning.method)?;
        if self.model.find_query_view(&key).is_some() || self.model.views().contains_key(&key) {
            return Err(SqlError::new(
                sqlstate::WRONG_OBJECT_TYPE,
                format!("\"{}\" is not a table", key.name),
            ));
        }
        let attached = self.edit_table(&key, USE_COLLECTION_API)?;
        if attached.partition_of.is_some() {
            let message = format!("\"{}\" is already a partition", key.name);
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
        }
        if attached.partitioning.is_some() {
            return Err(refuse_subpartitions());
        }
        check_columns(attached, &parent, [&key.name, &parent_key.name])?;
        // Rows pass between a table and its partitions by position.
        let find_position =
            |column: &ModelColumn| parent.columns.iter().position(|it| it.name == column.name);
        attached.columns.sort_by_key(find_position);
        attached.partition_of = Some(PartitionLink { parent: parent_key.clone(), bound });
        self.inherit_parts(&key, None)
    }

    /// Reads the attachment in the stored source of the partition `key`, which has all its parts.
    fn load_attachment(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        parent: &FullName,
        key: &FullName,
    ) -> SqlResult<()> {
        let methods = ["list", "range", "hash"].into_iter();
        let start = *cursor;
        let mut bounds = methods.filter_map(|method| {
            *cursor = start;
            read_bound(cursor, method).ok()
        });
        let bound = bounds.next().ok_or_else(|| start.reject("a partition bound"))?;
        self.edit_table(key, USE_COLLECTION_API)?.partition_of =
            Some(PartitionLink { parent: parent.clone(), bound });
        if let Some(table) = self.model.objects.tables_mut().get_mut(parent)
            && let Some(partitioning) =
                table.partitioning.as_mut().filter(|it| it.shared_bounds.is_empty())
        {
            partitioning.storage = SqlPartitionStorage::Separate;
        }
        Ok(())
    }

    fn detach_partition(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        parent_key: &FullName,
    ) -> SqlResult<()> {
        let key = cursor.read_key()?;
        // Detaching changes only the catalog, so it is as quick without this.
        cursor.eat("concurrently");
        let (parent, _) = self.find_partitioned(parent_key)?;
        let detached = self.edit_table(&key, USE_COLLECTION_API)?;
        if detached.partition_of.take_if(|it| it.parent == *parent_key).is_none() {
            let message = format!(
                "relation \"{}\" is not a partition of relation \"{}\"",
                key.name, parent_key.name
            );
            return Err(SqlError::new(sqlstate::UNDEFINED_TABLE, message));
        }
        for (own, original) in detached.columns.iter_mut().zip(&parent.columns) {
            if matches!(original.source, ValueSource::Identity { .. }) {
                own.source = ValueSource::Plain;
            }
        }
        // The policies of its parent no longer protect its rows.
        let needs_protection =
            parent.has_row_security && !std::mem::replace(&mut detached.has_row_security, true);
        self.is_stale = true;
        if needs_protection {
            let message = format!(
                "enabled row-level security on table {}, as on its former parent",
                describe_key(&key)
            );
            self.notify("notice", message);
        }
        Ok(())
    }

    /// Makes `copy` the index that stands for `original` in its partition. An equivalent index that
    /// the partition has inherited meanwhile is dropped, as a dump expects.
    fn attach_index(&mut self, original: &FullName, copy: &FullName) -> SqlResult<()> {
        let find_table = |index| {
            self.model
                .find_indexed_table(index)
                .cloned()
                .ok_or_else(|| report_missing_relation(index))
        };
        let parent = self.model.tables().expect(&find_table(original)?).clone();
        let key = find_table(copy)?;
        let table = self.edit_table(&key, USE_COLLECTION_API)?;
        let pairs = table.match_indexes(&parent);
        if pairs.iter().any(|(_, name)| name.as_ref() == Some(&copy.name)) {
            return Ok(());
        }
        let inherited = pairs.into_iter().find(|(index, _)| index.name == original.name);
        let own = table.indexes.iter().find(|index| index.name == copy.name);
        let Some((_, Some(inherited))) =
            inherited.filter(|(index, _)| own.is_some_and(|it| it.is_equivalent(index)))
        else {
            let message = format!(
                "cannot attach index \"{}\" as a partition of index \"{}\"",
                copy.name, original.name
            );
            let error = SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message);
            return Err(advise(error, "The index definitions do not match."));
        };
        table.indexes.retain(|index| index.name != inherited);
        self.touch_record(&ObjectName::Relation(key));
        Ok(())
    }
}

pub(super) fn report_unconverted(table: &FullName) -> SqlError {
    let message = format!(
        "the partitions of table {} cannot change until it is converted to this version's storage",
        describe_key(table)
    );
    let hint = "Finish the upgrade of all nodes. If that is done, the leader's log says what \
                prevents the conversion.";
    advise(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message), hint)
}
