//! An in-memory hash index over an integer or UUID column of a cached table. A lookup that uses it
//! needs no query planning, no index seek and no reads from the store.

use aerodb_sql::{ScanCondition, ScanOperator, SqlValue, TableField};

use super::GROUP_ROWS;
use super::chunk::RowGroup;
use crate::storage::state::row_cell::RowCell;

/// The multiplier for Fibonacci hashing: 2^64 divided by the golden ratio. The hash needs no random
/// seed against collisions, because a lookup does not use this index if its buckets are too large.
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// Returns the column and the values of `condition`, if it is an equality or an `IN` list.
pub(super) fn find_keys<'c>(condition: &'c ScanCondition<'_>) -> Option<(usize, &'c [SqlValue])> {
    let ScanCondition::Test(test) = condition else { return None };
    let (TableField::Column(column), []) = (test.field, test.functions) else { return None };
    match (test.operator, &test.value) {
        (ScanOperator::Equal, value) => Some((*column, std::slice::from_ref(value))),
        (ScanOperator::In, SqlValue::Array(values)) => Some((*column, &values[..])),
        _ => None,
    }
}

/// Reduces a UUID to a 64-bit key by XORing its halves.
fn fold_uuid(uuid: [u8; 16]) -> i64 {
    let number = u128::from_be_bytes(uuid);
    (number ^ (number >> u64::BITS)) as i64
}

/// Hashes `key`, and scales the hash to `0..bucket_count` without a division.
fn find_bucket(key: i64, bucket_count: usize) -> usize {
    let hash = key.cast_unsigned().wrapping_mul(MULTIPLIER);
    ((u128::from(hash) * bucket_count as u128) >> u64::BITS) as usize
}

/// Calls `visit` with each non-null key of `column` and its row number. Returns `None` if the
/// column is not cached, or has a cell that is neither an integer nor a UUID.
fn visit_keys(groups: &[RowGroup], column: usize, mut visit: impl FnMut(i64, u32)) -> Option<()> {
    for (position, group) in groups.iter().enumerate() {
        let chunk = group.columns[column].as_ref()?;
        for row in 0..group.count_rows() {
            let key = match chunk.cells.get(chunk.find_code(row).unwrap_or(row)) {
                None | Some(RowCell::Null) => continue,
                Some(RowCell::Int(number)) => number,
                Some(RowCell::Uuid(uuid)) => fold_uuid(uuid),
                // Rows from before feature level 11 are JSON.
                Some(RowCell::Json(b"null")) => continue,
                Some(RowCell::Json(json)) => str::from_utf8(json).ok()?.parse::<i64>().ok()?,
                Some(_) => return None,
            };
            visit(key, u32::try_from(position * GROUP_ROWS + row).ok()?);
        }
    }
    Some(())
}

/// A column that is the first field of the stored index `index_id`. Lookups in the cache count as
/// uses of that index.
#[derive(Clone, Copy)]
pub(super) struct KeyColumn {
    pub(super) column: usize,
    pub(super) index_id: u32,
}

/// The row numbers of a table, grouped by the hash of one column.
pub(super) struct KeyIndex {
    pub(super) key: KeyColumn,
    /// The start of each bucket in `rows`, and then the end of the last.
    starts: Vec<u32>,
    rows: Vec<u32>,
}

impl KeyIndex {
    /// The maximum size in bytes of an index over `group_count` groups. It has one `u32` for each
    /// row, and one bucket for every two rows.
    pub(super) fn measure(group_count: usize) -> usize {
        group_count * GROUP_ROWS / 2 * 3 * size_of::<u32>()
    }

    /// Returns `None` unless the column is cached, and has only integers, UUIDs and nulls.
    pub(super) fn build(groups: &[RowGroup], key: KeyColumn) -> Option<Self> {
        let bucket_count = groups.len() * GROUP_ROWS / 2;
        let mut starts = vec![0_u32; bucket_count + 1];
        visit_keys(groups, key.column, |value, _| starts[find_bucket(value, bucket_count)] += 1)?;
        // This is a counting sort. Each element of `starts` is first set to the end of its bucket.
        // Inserting a row decrements it, so it ends up at the start.
        let mut total = 0_u32;
        for start in &mut starts {
            total += *start;
            *start = total;
        }
        let mut rows = vec![0_u32; total as usize];
        visit_keys(groups, key.column, |value, row| {
            let start = &mut starts[find_bucket(value, bucket_count)];
            *start -= 1;
            rows[*start as usize] = row;
        })?;
        Some(Self { key, starts, rows })
    }

    /// Returns the numbers of the rows that may have one of `values`, in descending order. Hash
    /// collisions can add other rows. Returns `None` if there are more than `rows_max`, or if a
    /// value is neither an integer nor a UUID.
    pub(super) fn list_rows(&self, values: &[SqlValue], rows_max: usize) -> Option<Vec<u32>> {
        let mut found: Vec<u32> = Vec::new();
        for value in values {
            let key = match value {
                SqlValue::Null => continue,
                SqlValue::Int(number) => *number,
                SqlValue::Uuid(uuid) => fold_uuid(*uuid),
                _ => return None,
            };
            let bucket = find_bucket(key, self.starts.len() - 1);
            let rows = &self.rows[self.starts[bucket] as usize..self.starts[bucket + 1] as usize];
            if found.len() + rows.len() > rows_max {
                return None;
            }
            found.extend_from_slice(rows);
        }
        found.sort_unstable();
        found.dedup();
        found.reverse();
        Some(found)
    }
}
