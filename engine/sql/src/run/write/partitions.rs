//! Routes written rows to partitions.
//!
//! The table that the statement names decides privileges, policies, defaults and statement
//! triggers. The partition decides the constraints. The row triggers of both fire, the parent's
//! first. An update that moves a row to another partition fires them as a delete and an insert.

use std::sync::Arc;

use super::PendingWrite;
use super::statements::StatementEvents;
use crate::base::{FullName, SqlResult};
use crate::catalog::{PartitionSet, SqlCatalog, SqlTable};
use crate::run::SqlSession;
use crate::value::{SqlType, SqlValue};

/// The tables that a write to a partitioned table or a partition concerns.
pub(super) struct PartitionRoute {
    parent: Arc<SqlTable>,
    /// The partition of the old row. A table that is being converted has its old rows itself.
    source: Option<Arc<SqlTable>>,
    /// The partition of the new row.
    pub(super) target: Option<Arc<SqlTable>>,
}

impl PendingWrite<'_> {
    /// The delete and the insert that make up an update.
    pub(super) fn split_move(&self) -> [Self; 2] {
        let build = |old, new| Self { old, new, assigned: Vec::new(), route: None, ..*self };
        [build(self.old.clone(), None), build(None, self.new.clone())]
    }

    /// A copy of this write for the triggers of `table`.
    fn copy_for<'t>(&'t self, table: &'t Arc<SqlTable>) -> PendingWrite<'t> {
        let assigned = self.assigned.clone();
        PendingWrite {
            table,
            old: self.old.clone(),
            new: self.new.clone(),
            assigned,
            route: None,
            ..*self
        }
    }
}

impl<'a> SqlSession<'a> {
    /// The partitions of `parent`, and the partition key of `row`.
    fn compute_partition_key(
        &mut self,
        parent: &SqlTable,
        row: &[SqlValue],
    ) -> SqlResult<(&'a PartitionSet, Vec<SqlValue>)> {
        let catalog: &'a SqlCatalog = self.catalog;
        let partitions = catalog.load_partitions(parent)?;
        let mut key = Vec::with_capacity(partitions.key.len());
        for part in &partitions.key {
            key.push(match part.column {
                Some(at) => row[at].clone(),
                None => {
                    let author = self.find_table_author(parent);
                    self.evaluate_standalone(
                        author,
                        &part.expression,
                        row,
                        &parent.field_types,
                        &part.value_type,
                    )?
                }
            });
        }
        self.meter.spend(key.len())?;
        Ok((partitions, key))
    }

    /// The partition of `parent` that accepts `row`.
    fn locate_row(
        &mut self,
        parent: &SqlTable,
        row: &[SqlValue],
    ) -> SqlResult<Option<&'a Arc<SqlTable>>> {
        let (partitions, key) = self.compute_partition_key(parent, row)?;
        Ok(partitions.locate(&key).map(|at| &partitions.tables[at]))
    }

    /// The partition that stores `row` if it is written to `table`.
    fn require_partition(
        &mut self,
        table: &SqlTable,
        parent: &SqlTable,
        row: &[SqlValue],
    ) -> SqlResult<Arc<SqlTable>> {
        let (partitions, key) = self.compute_partition_key(parent, row)?;
        partitions.require_partition(table, &key).cloned()
    }

    /// The name of the table that row triggers see for `row` of `table`.
    pub(in crate::run) fn name_storing_table(
        &mut self,
        table: &SqlTable,
        row: &SqlValue,
    ) -> SqlResult<FullName> {
        let mut name = None;
        if !row.is_null() && table.definition.partitioning.is_some() {
            name = self.locate_row(table, row.items())?.map(|it| it.full_name());
        } else if !row.is_null() {
            name = self.find_shared_partition(table, row.items())?.cloned();
        }
        Ok(name.unwrap_or_else(|| table.full_name()))
    }

    /// The partition of `row` in a table that has not been converted.
    fn find_shared_partition<'t>(
        &mut self,
        table: &'t SqlTable,
        row: &[SqlValue],
    ) -> SqlResult<Option<&'t FullName>> {
        let mut default = None;
        // Partitions are usually named by date, and recent ones receive the most writes.
        for (at, partition) in table.definition.shared_partitions.iter().enumerate().rev() {
            if partition.condition.is_none() {
                default = Some(&partition.name);
                continue;
            }
            let condition = table.load_partition_condition(at)?;
            let author = self.find_table_author(table);
            if self
                .evaluate_standalone(author, condition, row, &table.field_types, &SqlType::Bool)?
                .is_true()
            {
                return Ok(Some(&partition.name));
            }
        }
        Ok(default)
    }

    /// Fires the BEFORE row triggers of `table` for `write`. Returns false if one skips the row.
    fn fire_triggers_of(
        &mut self,
        table: Option<&Arc<SqlTable>>,
        write: &mut PendingWrite<'_>,
    ) -> SqlResult<bool> {
        let Some(table) = table.filter(|it| !self.catalog.triggers(it).is_empty()) else {
            return Ok(true);
        };
        let mut copy = write.copy_for(table);
        let is_kept = self.fire_before_triggers(&mut copy)?;
        write.new = copy.new;
        Ok(is_kept)
    }

    /// Fires the BEFORE row triggers of a write to a partitioned table or a partition, and sets its
    /// route. Returns false if a trigger skips the row.
    pub(super) fn route_write(&mut self, write: &mut PendingWrite<'_>) -> SqlResult<bool> {
        let table = write.table;
        self.catalog.load_partitions(table)?;
        let parent =
            self.catalog.find_partition_group(table).map_or(table, |(parent, _)| parent).clone();
        let is_converting =
            parent.definition.partitioning.as_ref().is_some_and(|it| it.is_converting);
        let is_direct = table.definition.partition_of.is_some();
        let source = match &write.old {
            Some(_) if is_direct => Some(table.clone()),
            Some(old) if !is_converting => self.locate_row(&parent, &old.values)?.cloned(),
            _ => None,
        };
        self.check_domain_columns(write)?;
        if !self.fire_triggers_of(Some(&parent), write)?
            || !self.fire_triggers_of(source.as_ref(), write)?
        {
            return Ok(false);
        }

        let mut target = None;
        if let Some(row) = &write.new {
            let partition = if is_direct {
                table.clone()
            } else {
                self.require_partition(table, &parent, row)?
            };
            let has_moved = source.as_ref().is_some_and(|it| !Arc::ptr_eq(it, &partition));
            let is_kept = if has_moved {
                self.fire_move_triggers(
                    write,
                    [Some(&parent), source.as_ref()],
                    [Some(&parent), Some(&partition)],
                )?
            } else {
                write.old.is_some() || self.fire_triggers_of(Some(&partition), write)?
            };
            if !is_kept {
                return Ok(false);
            }
            // The partition's triggers, and those of a move, can have changed the key.
            if let Some(row) = write
                .new
                .as_ref()
                .filter(|_| is_direct || has_moved || !self.catalog.triggers(&partition).is_empty())
            {
                self.require_partition(&partition, &parent, row)?;
            }
            target = Some(partition);
        }
        write.route = Some(Box::new(PartitionRoute { parent, source, target }));
        Ok(true)
    }

    /// Fires the triggers of a move, if `write` moves a row within a table that has not been
    /// converted. Returns false if one skips the row.
    pub(super) fn route_shared_write(&mut self, write: &mut PendingWrite<'_>) -> SqlResult<bool> {
        let table = write.table;
        let (Some(old), Some(new)) = (&write.old, &write.new) else { return Ok(true) };
        if table.definition.shared_partitions.is_empty()
            || self.catalog.triggers(table).is_empty()
            || self.find_shared_partition(table, &old.values)?
                == self.find_shared_partition(table, new)?
        {
            return Ok(true);
        }
        self.fire_move_triggers(write, [Some(table), None], [Some(table), None])
    }

    /// Fires the BEFORE triggers of the delete from `sources` and the insert into `targets`.
    fn fire_move_triggers(
        &mut self,
        write: &mut PendingWrite<'_>,
        sources: [Option<&Arc<SqlTable>>; 2],
        targets: [Option<&Arc<SqlTable>>; 2],
    ) -> SqlResult<bool> {
        write.is_move = true;
        let [mut deletion, mut insertion] = write.split_move();
        for table in sources {
            if !self.fire_triggers_of(table, &mut deletion)? {
                return Ok(false);
            }
        }
        for table in targets {
            if !self.fire_triggers_of(table, &mut insertion)? {
                refuse!(
                    "a trigger that skips the insert of a row that changes its partition",
                    "Delete the row instead."
                );
            }
        }
        write.new = insertion.new;
        Ok(true)
    }

    /// Tells the host the partitions of the row that the next call concerns.
    pub(super) fn announce_route(&mut self, write: &PendingWrite<'_>) {
        if let Some(route) = &write.route {
            self.host.select_partitions(route.source.as_deref(), route.target.as_deref());
        }
    }

    /// Queues the AFTER row triggers of the tables in `route`.
    pub(super) fn queue_routed_events(
        &mut self,
        write: &PendingWrite<'_>,
        route: &PartitionRoute,
        events: &mut StatementEvents,
    ) -> SqlResult<()> {
        let mut queue = |write: &PendingWrite<'_>, partition: &Option<Arc<SqlTable>>| {
            for table in std::iter::once(&route.parent).chain(partition) {
                if !self.catalog.triggers(table).is_empty() {
                    self.queue_row_events(&write.copy_for(table), events)?;
                }
            }
            Ok(())
        };
        if write.is_move {
            let [deletion, insertion] = write.split_move();
            queue(&deletion, &route.source)?;
            queue(&insertion, &route.target)
        } else if write.new.is_some() {
            queue(write, &route.target)
        } else {
            queue(write, &route.source)
        }
    }
}
