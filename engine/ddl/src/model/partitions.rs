//! Partitioned tables. All rows are stored in one collection, so a partition is only a name and the
//! bounds of the rows that it accepts.

use std::collections::BTreeMap;

use aerodb_sql::FullName;

use super::ModelTable;
use super::table_parts::ForeignKey;

/// The name of the generated check that refuses rows which no partition accepts.
pub(crate) const BOUNDS_CHECK: &str = "partition bounds";

/// How a table is partitioned.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TablePartitioning {
    /// `range`, `list` or `hash`.
    pub(crate) method: &'static str,
    /// The partition key as SQL.
    pub(crate) key: String,
    pub(crate) bounds: BTreeMap<FullName, PartitionBound>,
    /// The unique keys that the statements being planned declare on single partitions. By the last
    /// statement, the whole table must have them too.
    pub(crate) unique_keys: Vec<Vec<String>>,
    /// Like `unique_keys`, for the columns that they make `NOT NULL` in a partition while the whole
    /// table accepts nulls.
    pub(crate) not_null_columns: Vec<String>,
    /// Whether the statements being planned drop a partition.
    pub(crate) has_dropped: bool,
    /// The partitions that the statements being planned add, whose bounds must be validated.
    pub(crate) added: Vec<FullName>,
}

impl ModelTable {
    /// The foreign keys that apply to all rows, and not only to one partition.
    pub(crate) fn list_whole_keys(&self) -> impl Iterator<Item = &ForeignKey> {
        self.foreign_keys.iter().filter(|key| key.partition.is_none())
    }

    pub(crate) fn has_partition(&self, key: &FullName) -> bool {
        self.partitioning.as_ref().is_some_and(|it| it.bounds.contains_key(key))
    }
}

/// Which rows a partition accepts.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum PartitionBound {
    Default,
    List(Vec<String>),
    Range { from: Vec<String>, to: Vec<String> },
    Hash { modulus: i64, remainder: i64 },
}
