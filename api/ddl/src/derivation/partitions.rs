//! Checks that the constraints of a partitioned table hold for one collection.

use aerodb_sql::SqlResult;

use super::foreign_keys::is_unique;
use crate::model::ModelTable;
use crate::syntax::cursor::refuse;

pub(crate) const USE_PARENT: &str = "Use the partitioned table instead.";

impl ModelTable {
    /// Whether no row can exist, because the current statements created it.
    pub(crate) fn is_unstored(&self) -> bool {
        self.is_new && self.stored_key.is_none()
    }

    /// Refuses the changes to partitions that the last statement leaves incomplete.
    pub(super) fn check_partitions(&self) -> SqlResult<()> {
        let Some(partitioning) = &self.partitioning else { return Ok(()) };
        if partitioning.has_dropped && !self.is_unstored() {
            let what = "dropping a partition without its partitioned table";
            return Err(refuse(what, "Delete its rows from the partitioned table."));
        }
        if partitioning.unique_keys.iter().any(|columns| !is_unique(self, columns)) {
            return Err(refuse("a unique key of only one partition", USE_PARENT));
        }
        Ok(())
    }
}
