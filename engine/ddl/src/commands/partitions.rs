//! Partitioned tables, which are stored as one table. A partition names some of its rows. Only the
//! table's owner can use that name, so its privileges and policies have nothing to protect.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{FullName, SqlError, SqlResult};

use super::index_clauses::IndexClauses;
use super::partition_bounds::render_condition;
use super::reader::DefinitionReader;
use super::tables::USE_COLLECTION_API;
use crate::derivation::partitions::{USE_PARENT, report_overlap};
use crate::model::partitions::{BOUNDS_CHECK, PartitionBound, TablePartitioning};
use crate::model::{
    AnnotationKind, DefinitionModel, ModelCheck, ModelTable, ObjectName, ObjectPart, describe_key,
    report_duplicate_relation, report_missing_relation,
};
use crate::rendering::quote_key;
use crate::syntax::cursor::{StatementCursor, exceed, refuse};

/// The maximum number of partitions of one table.
const PARTITIONS_MAX: usize = 1_024;
/// The actions of `ALTER TABLE` that concern only the direct use of a partition.
const INERT_ACTIONS: [&str; 2] = ["replica identity full", "replica identity default"];

impl ModelTable {
    /// Regenerates the check that some partition accepts each row. It keeps its position among the
    /// checks, so that rendering and reloading the table gives the same order.
    fn update_bounds_check(&mut self) {
        let Some(expression) =
            self.partitioning.as_ref().and_then(|it| render_condition(&it.key, it.bounds.values()))
        else {
            self.checks.retain(|check| check.name != BOUNDS_CHECK);
            return;
        };
        let check = ModelCheck { name: BOUNDS_CHECK.to_owned(), expression, is_unvalidated: true };
        match self.checks.iter_mut().find(|check| check.name == BOUNDS_CHECK) {
            Some(known) => *known = check,
            None => self.checks.push(check),
        }
    }
}

impl DefinitionModel {
    /// The table that has the partition `key`.
    pub(crate) fn find_parent(&self, key: &FullName) -> Option<FullName> {
        self.find_partitioned(key).map(|(parent, _)| parent.clone())
    }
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
        let edited = self.edit_table(table, USE_COLLECTION_API)?;
        edited.partitioning = Some(TablePartitioning { method, key, ..Default::default() });
        edited.update_bounds_check();
        let mut message = format!(
            "table {} is stored as one table, so only its owner can name its partitions",
            describe_key(table)
        );
        // Ranges are usually added by a scheduled function, which cannot define anything here.
        let advice = "; functions cannot add any, so give later rows a DEFAULT partition";
        message.extend((method == "range").then_some(advice));
        self.notify("warning", message);
        Ok(())
    }

    /// Applies a statement about a partition. Returns whether it is one.
    pub(super) fn apply_partition_statement(
        &mut self,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<bool> {
        let verbs = [
            "create table",
            "create unlogged table",
            "alter table",
            "alter index",
            "create index",
            "create unique index",
            "create policy",
            "alter policy",
            "drop policy",
            "create trigger",
        ];
        let mut ahead = *cursor;
        let is_applied = match ahead.eat_any(&verbs) {
            Some("create table" | "create unlogged table") => self.create_partition(&mut ahead)?,
            Some("alter table") => self.alter_partitions(&mut ahead)?,
            Some("alter index") => {
                if let Ok(FullName { name: parent_index, .. }) = ahead.read_key()
                    && ahead.eat("attach partition")
                {
                    self.attach_index(&parent_index, &ahead.read_key()?);
                    true
                } else {
                    false
                }
            }
            Some(verb) => self.accept_partition_object(&mut ahead, verb)?,
            None => false,
        };
        if is_applied {
            *cursor = ahead;
        }
        Ok(is_applied)
    }

    fn edit_partitioning(&mut self, parent: &FullName) -> SqlResult<&mut TablePartitioning> {
        self.edit_table(parent, USE_COLLECTION_API)?.partitioning.as_mut().ok_or_else(|| {
            SqlError::new(
                sqlstate::INVALID_OBJECT_DEFINITION,
                format!("table \"{}\" is not partitioned", parent.name),
            )
        })
    }

    fn create_partition(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<bool> {
        let is_optional = cursor.eat("if not exists");
        let key = cursor.read_key()?;
        if !cursor.eat("partition of") {
            return Ok(false);
        }
        self.require_own_schema(&key.schema)?;
        if self.model.has_relation(&key) {
            cursor.take_until(&[]);
            self.fail_unless(is_optional, report_duplicate_relation(&key))?;
            return Ok(true);
        }
        let parent = cursor.read_key()?;
        if cursor.is_at("(") {
            return Err(cursor.locate(refuse("a constraint of only one partition", USE_PARENT)));
        }
        self.add_partition(cursor, &parent, key).map(|()| true)
    }

    /// Reads the bound of a new partition.
    fn add_partition(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        parent: &FullName,
        key: FullName,
    ) -> SqlResult<()> {
        let is_new = !self.is_loading();
        let partitioning = self.edit_partitioning(parent)?;
        let bound = PartitionBound::read(cursor, partitioning.method)?;
        if partitioning.bounds.values().any(|known| known.overlaps(&bound)) {
            return Err(report_overlap(&key));
        }
        if partitioning.bounds.len() >= PARTITIONS_MAX {
            return Err(exceed("partitions_max", PARTITIONS_MAX));
        }
        partitioning.added.extend(is_new.then(|| key.clone()));
        partitioning.bounds.insert(key, bound);
        let units = partitioning.bounds.len() / 16;
        self.edit_table(parent, USE_COLLECTION_API)?.update_bounds_check();
        self.is_stale = true;
        self.spend(units)
    }

    /// Reads what follows `ALTER TABLE`, if it attaches or changes a partition.
    fn alter_partitions(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<bool> {
        cursor.eat("if exists");
        let key = cursor.read_table()?;
        if cursor.eat("attach partition") {
            return self.attach_partition(cursor, &key).map(|()| true);
        }
        let Some(parent) = self.model.find_parent(&key) else { return Ok(false) };
        if cursor.is_at("owner to") {
            self.change_owner(cursor, &ObjectName::Relation(key.clone()))?;
        } else if cursor.eat("enable row level security") {
            self.annotate(&key, ObjectPart::WHOLE, AnnotationKind::RowSecurity, Vec::new());
        } else if cursor.eat("disable row level security") {
            self.remove_annotation(&key, ObjectPart::WHOLE, AnnotationKind::RowSecurity);
        } else if cursor.eat_any(&INERT_ACTIONS).is_none()
            && !self.change_partition_key(cursor, &parent, &key)?
            && !self.apply_inert_action(cursor, &key)?
        {
            // Dumps repeat the parent's keys on each partition. They are only noted here, and
            // validation later requires the parent to have them.
            let start = *cursor;
            if cursor.eat("add constraint") {
                cursor.read_name()?;
            } else {
                cursor.eat("add");
            }
            let Some(kind) = cursor.eat_any(&["primary key", "unique"]) else {
                return Err(start.refuse_next(USE_PARENT));
            };
            let columns = cursor.read_group(StatementCursor::read_name)?;
            if kind == "primary key" {
                for column in &columns {
                    self.require_not_null(&parent, &key, column)?;
                }
            }
            self.edit_partitioning(&parent)?.unique_keys.push(columns);
        }
        Ok(true)
    }

    /// Notes that `column` is `NOT NULL` in `partition`. Only `parent` can enforce that, so
    /// validation later requires it to have the constraint.
    fn require_not_null(
        &mut self,
        parent: &FullName,
        partition: &FullName,
        column: &str,
    ) -> SqlResult<()> {
        if self.model.tables().get(parent).is_some_and(|table| table.is_not_null(column)) {
            return Ok(());
        }
        if self.is_strict() {
            self.edit_partitioning(parent)?.not_null_columns.push(column.to_owned());
        } else {
            // Earlier releases accepted this, so existing project files must stay valid.
            let message = format!(
                "NOT NULL on column \"{column}\" of partition {} is not enforced unless table {} \
                 has it too",
                describe_key(partition),
                describe_key(parent)
            );
            self.notify("warning", message);
        }
        Ok(())
    }

    /// Adds, validates or drops a foreign key of `partition`, and returns whether the next action
    /// is one of these. The key is stored with those of `parent`.
    fn change_partition_key(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        parent: &FullName,
        partition: &FullName,
    ) -> SqlResult<bool> {
        let mut ahead = *cursor;
        if let Some(verb) = ahead.eat_any(&["drop constraint", "validate constraint"]) {
            ahead.eat("if exists");
            let name = ahead.read_name()?;
            let mut keys =
                self.model.tables().get(parent).into_iter().flat_map(|it| &it.foreign_keys);
            if !keys.any(|it| it.name == name && it.partition.as_ref() == Some(partition)) {
                return Ok(false);
            }
            cursor.expect(verb)?;
            if verb == "drop constraint" {
                self.drop_constraint(cursor, parent)?;
            } else {
                self.validate_constraint(cursor, parent)?;
            }
        } else {
            if ahead.eat_any(&["add constraint", "add"]) == Some("add constraint") {
                ahead.read_name()?;
            }
            if !ahead.is_at("foreign key") {
                return Ok(false);
            }
            cursor.expect("add")?;
            self.add_constraint(cursor, parent, None)?;
            if let Some(added) =
                self.edit_table(parent, USE_COLLECTION_API)?.foreign_keys.last_mut()
            {
                added.partition = Some(partition.clone());
            }
        }
        self.is_stale = true;
        Ok(true)
    }

    /// Replaces an empty table by a partition. The parent must enforce all that the table did.
    fn attach_partition(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        parent: &FullName,
    ) -> SqlResult<()> {
        let key = cursor.read_key()?;
        self.edit_partitioning(parent)?;
        self.collect_routines();
        let model = &self.model;
        let find =
            |key: &FullName| model.tables().get(key).ok_or_else(|| report_missing_relation(key));
        let parent_table = find(parent)?;
        let attached = find(&key)?;
        if attached.partitioning.is_some() {
            return Err(refuse("attaching a partitioned table", "Use one level of partitions."));
        }
        let has_same_columns = attached.columns.len() == parent_table.columns.len()
            && attached.columns.iter().all(|column| {
                parent_table
                    .find_column(&column.name)
                    .is_some_and(|it| it.has_type_and_collation_of(column))
            });
        if !has_same_columns {
            let message =
                format!("table \"{}\" has other columns than \"{}\"", key.name, parent.name);
            return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
        }
        let is_shared = |check: &ModelCheck| {
            parent_table.checks.iter().any(|it| it.expression == check.expression)
        };
        let unique = attached.indexes.iter().filter(|index| index.restricts_rows());
        if !attached.checks.iter().all(is_shared)
            || !attached.foreign_keys.is_empty()
            || unique.clone().any(|it| !it.is_unique || it.keys.iter().any(|key| key.is_expression))
            || model.triggers.get(&model.name_collection(&key)).is_some_and(|all| !all.is_empty())
        {
            return Err(refuse("a constraint or trigger of only one partition", USE_PARENT));
        }
        let mut keys: Vec<Vec<String>> =
            unique.map(|index| index.list_columns().map(str::to_owned).collect()).collect();
        keys.extend((!attached.primary_key.is_empty()).then(|| attached.primary_key.clone()));
        let former = attached.clone();
        if !former.is_unstored() {
            // Its collection is dropped, which must not lose rows.
            self.renamed_collections.push(self.model.name_collection(&key));
        }
        self.apply_plain(&format!("drop table {}", quote_key(&key)))?;
        self.edit_partitioning(parent)?.unique_keys.extend(keys);
        for column in former.columns.iter().filter(|column| column.is_not_null) {
            self.require_not_null(parent, &key, &column.name)?;
        }
        self.add_partition(cursor, parent, key.clone())?;
        self.keep_attached_parts(parent, &key, &former);
        Ok(())
    }

    /// Handles an index, policy or trigger on a partition, and returns whether it is on one.
    /// Policies and non-unique indexes are only recorded.
    fn accept_partition_object(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        verb: &str,
    ) -> SqlResult<bool> {
        let mut ahead = *cursor;
        if !ahead.is_at("on") {
            ahead.take_until(&["on"]);
        }
        ahead.eat_any(&["on only", "on"]);
        let parent = ahead.read_key().ok().and_then(|key| self.model.find_parent(&key));
        let Some(parent) = parent else { return Ok(false) };
        let is_unique = verb == "create unique index";
        if is_unique {
            ahead.eat("using btree");
            let columns = ahead.read_group(StatementCursor::read_name)?;
            ahead.expect_end()?;
            self.edit_partitioning(&parent)?.unique_keys.push(columns);
        }
        match verb {
            "create trigger" => return Err(refuse("a trigger of only one partition", USE_PARENT)),
            "create index" | "create unique index" => self.create_index(cursor, is_unique)?,
            _ => self.change_partition_policy(cursor, verb)?,
        }
        Ok(true)
    }

    /// Drops `key` if it is a partition, and returns whether it is one.
    pub(super) fn drop_partition(&mut self, key: &FullName) -> SqlResult<bool> {
        let Some(parent) = self.model.find_parent(key) else { return Ok(false) };
        let partitioning = self.edit_partitioning(&parent)?;
        partitioning.bounds.remove(key);
        partitioning.has_dropped = true;
        let table = self.edit_table(&parent, USE_COLLECTION_API)?;
        table.update_bounds_check();
        table.foreign_keys.retain(|it| it.partition.as_ref() != Some(key));
        self.is_stale = true;
        Ok(true)
    }
}
