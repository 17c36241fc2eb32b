//! The partitions of a table, which is stored as one collection.

use std::collections::BTreeMap;

use super::ModelTable;
use crate::syntax::names::ObjectKey;

/// The check that refuses the rows which no partition accepts.
pub(crate) const BOUNDS_CHECK: &str = "partition bounds";

/// How a table is partitioned.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TablePartitioning {
    pub(crate) method: &'static str,
    /// The source of the columns or expressions.
    pub(crate) key: String,
    pub(crate) bounds: BTreeMap<ObjectKey, PartitionBound>,
    /// The columns that the current statements make unique in a partition.
    pub(crate) unique_keys: Vec<Vec<String>>,
    /// The current statements drop a partition.
    pub(crate) has_dropped: bool,
    /// The partitions that the current statements add.
    pub(crate) added: Vec<ObjectKey>,
}

impl ModelTable {
    pub(crate) fn has_partition(&self, key: &ObjectKey) -> bool {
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
