//! Partitioned tables: a dump has the rows in the partitions, and the app knows the whole.

use std::collections::HashMap;

use aerodb_ddl::SourceDatabase;

use crate::postgres::dump::attached_partition;
use crate::postgres::rows::TableRows;

/// Partitions that lie within each other, at most.
const LEVELS_MAX: usize = 32;

/// Gives the rows of partitions to their table, and removes the partitions.
pub(crate) fn join_partitions(source: &mut SourceDatabase, rows: &mut TableRows) {
    let attached =
        source.statements.iter().filter_map(|statement| attached_partition(&statement.text));
    let wholes: HashMap<_, _> = attached.collect();
    if wholes.is_empty() {
        return;
    }
    for table in &source.tables {
        let key = &table.key;
        if let (true, Some(parts)) = (wholes.contains_key(key), rows.get_mut(key)) {
            // A partition may have the columns in another order than the whole.
            parts.iter_mut().for_each(|part| part.columns = part.columns_of(table));
        }
    }
    source.tables.retain(|it| !wholes.contains_key(&it.key));
    // In the order of their names, so that documents always come in the same order.
    let mut partitions: Vec<_> = wholes.keys().collect();
    partitions.sort_unstable();
    for partition in partitions {
        let mut whole = partition;
        for _ in 0..LEVELS_MAX {
            whole = wholes.get(whole).unwrap_or(whole);
        }
        if let Some(parts) = rows.remove(partition) {
            rows.entry(whole.clone()).or_default().extend(parts);
        }
    }
}
