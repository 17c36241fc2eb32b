//! Finds the partitions of rows. Row triggers see the partition's name, and an update that moves a
//! row to another partition fires them as a delete and an insert.

use super::PendingWrite;
use crate::base::{SqlResult, sqlstate};
use crate::catalog::{SqlTable, TablePartition};
use crate::plan::host::StoredRow;
use crate::run::SqlSession;
use crate::value::{SqlType, SqlValue};

impl PendingWrite<'_> {
    /// The delete and the insert that make up an update.
    pub(super) fn split_move(&self) -> [Self; 2] {
        let build = |old, new| Self { old, new, assigned: Vec::new(), ..*self };
        [build(self.old.clone(), None), build(None, self.new.clone())]
    }
}

impl SqlSession<'_> {
    /// Only the owner of `table` may name its partitions, whose own grants and policies are not
    /// enforced.
    pub(in crate::run) fn authorize_partitions(&self, table: &SqlTable) -> SqlResult<()> {
        if !self.owns_table(table) {
            let name = &table.definition.name;
            return Err(error!(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                "only the owner of table {name} can name its partitions"
            )
            .restricted());
        }
        Ok(())
    }

    /// Returns the partition whose bounds contain `row`, or else the `DEFAULT` partition, which has
    /// no condition.
    pub(in crate::run) fn find_partition<'t>(
        &mut self,
        table: &'t SqlTable,
        row: &[SqlValue],
    ) -> SqlResult<Option<&'t TablePartition>> {
        let mut default = None;
        // Partitions are usually named by date, and recent ones receive the most writes.
        for (at, partition) in table.definition.partitions.iter().enumerate().rev() {
            if partition.condition.is_none() {
                default = Some(partition);
                continue;
            }
            if self.is_in_partitions(table, &[at], row)? {
                return Ok(Some(partition));
            }
        }
        Ok(default)
    }

    /// For each of `rows`, whether it belongs to one of the partitions at `positions`.
    pub fn match_partitions(
        &mut self,
        table: &SqlTable,
        positions: &[usize],
        rows: impl Iterator<Item = SqlResult<StoredRow>>,
    ) -> SqlResult<Vec<bool>> {
        self.enter(|session| {
            rows.map(|row| session.is_in_partitions(table, positions, &row?.values)).collect()
        })
    }

    fn is_in_partitions(
        &mut self,
        table: &SqlTable,
        positions: &[usize],
        row: &[SqlValue],
    ) -> SqlResult<bool> {
        for &at in positions {
            let condition = table.load_partition_condition(at)?;
            let author = self.find_table_author(table);
            if self
                .evaluate_standalone(author, condition, row, &table.field_types, &SqlType::Bool)?
                .is_true()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// If `write` moves its row, fires the BEFORE triggers of the delete and the insert. Returns
    /// false if one skips the row.
    pub(super) fn fire_move_triggers(&mut self, write: &mut PendingWrite<'_>) -> SqlResult<bool> {
        let table = write.table;
        let (Some(old), Some(new)) = (&write.old, &write.new) else { return Ok(true) };
        if table.definition.partitions.is_empty()
            || self.catalog.triggers(table).is_empty()
            || self.find_partition(table, &old.values)? == self.find_partition(table, new)?
        {
            return Ok(true);
        }
        write.is_move = true;
        let [mut deletion, mut insertion] = write.split_move();
        if !self.fire_before_triggers(&mut deletion)? {
            return Ok(false);
        }
        if !self.fire_before_triggers(&mut insertion)? {
            refuse!(
                "a trigger that skips the insert of a row that changes its partition",
                "Delete the row instead."
            );
        }
        write.new = insertion.new;
        Ok(true)
    }
}
