//! Renders the partitions of a table.

use super::quote_key;
use crate::model::partitions::{PartitionBound, TablePartitioning};
use crate::syntax::names::ObjectKey;

impl TablePartitioning {
    /// The clause that follows the table's columns.
    pub(super) fn render_clause(&self) -> String {
        format!(" partition by {} ({})", self.method, self.key)
    }

    /// The statements that create the partitions of the table `parent`.
    pub(super) fn render_partitions(&self, parent: &str) -> Vec<String> {
        let render = |(key, bound): (&ObjectKey, &PartitionBound)| {
            format!("create table {} partition of {parent} {}", quote_key(key), bound.render())
        };
        self.bounds.iter().map(render).collect()
    }
}
