//! Checks the `partitions` workload. Its table always has the same names in its rows, which move
//! between two partitions. A subscriber must rebuild it from the change feed of any node.

use std::collections::BTreeMap;

use aerodb_engine::StateView;
use aerodb_engine::kv::Cf;
use aerodb_engine::view::{ListQuery, QueryError};
use serde::Deserialize;

use super::hidden_writes::describe_parity;
use crate::store::SimStoreContent;

/// The partitioned table.
pub const PARENT: &str = "shards";
/// Its partitions, each of which has [`PARTITION_WIDTH`] values of `n`.
pub const PARTITIONS: [&str; 2] = ["low_shards", "high_shards"];
/// The workload's collections. The reference model ignores them.
pub const COLLECTIONS: [&str; 3] = [PARENT, PARTITIONS[0], PARTITIONS[1]];
pub(crate) const PARTITION_WIDTH: i64 = 500;
/// The number of rows in both partitions together, once they are filled.
pub(crate) const ROWS: usize = 12;
/// The column families with rows, index entries, their history and large values.
const ROW_FAMILIES: [Cf; 4] = [Cf(0), Cf(1), Cf(3), Cf(4)];

#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
struct ShardRow {
    id: String,
    name: String,
    n: i64,
    /// A large value.
    parity: String,
}

/// Rows by ID.
type ShardRows = BTreeMap<String, ShardRow>;

/// Why a check has not passed.
pub(crate) enum CheckFailure {
    /// The node cannot answer, because of its disk or because the revision has expired.
    Unavailable,
    Violation(String),
}

impl From<QueryError> for CheckFailure {
    fn from(error: QueryError) -> Self {
        match error {
            QueryError::Storage(_) | QueryError::Compacted { .. } => Self::Unavailable,
            other => Self::Violation(format!("a read failed: {other}")),
        }
    }
}

fn parse_row(body: &[u8]) -> Result<ShardRow, CheckFailure> {
    let row = serde_json::from_slice::<ShardRow>(body).ok();
    row.filter(|row| row.parity == describe_parity(row.n)).ok_or_else(|| {
        CheckFailure::Violation(format!("invalid row {}", String::from_utf8_lossy(body)))
    })
}

fn read_rows(view: &StateView, table: &str, as_of: Option<u64>) -> Result<ShardRows, CheckFailure> {
    let collection = view.collection(table).ok_or(CheckFailure::Unavailable)?;
    let query = ListQuery { as_of, ..ListQuery::of(2 * ROWS) };
    let mut rows = ShardRows::new();
    for body in view.list(&collection, &query, &|| false)?.items {
        let row = parse_row(&body)?;
        if let Some(twin) = rows.insert(row.id.clone(), row) {
            return Err(CheckFailure::Violation(format!("{table} has {twin:?} twice")));
        }
    }
    Ok(rows)
}

/// Whether `partition` belongs to the parent in `view`.
pub(crate) fn is_attached(view: &StateView, partition: &str) -> bool {
    view.collection(partition).is_some_and(|it| it.parent_name().is_some())
}

/// Checks that each row is in exactly one partition, within its bounds, and that the parent shows
/// the rows of those that are attached.
pub(crate) fn check_placement(view: &StateView) -> Result<(), CheckFailure> {
    let mut names = Vec::new();
    let mut attached = ShardRows::new();
    for (number, partition) in (0..).zip(PARTITIONS) {
        let rows = read_rows(view, partition, None)?;
        if let Some(row) = rows.values().find(|row| row.n / PARTITION_WIDTH != number) {
            return Err(CheckFailure::Violation(format!("{partition} has {row:?}")));
        }
        names.extend(rows.values().map(|row| row.name.clone()));
        check_size(view, partition)?;
        if is_attached(view, partition) {
            check_lookups(view, &rows)?;
            attached.extend(rows);
        }
    }
    let count = names.len();
    names.sort();
    names.dedup();
    if count != names.len() || ![0, ROWS].contains(&count) {
        return Err(CheckFailure::Violation(format!("{count} rows have the names {names:?}")));
    }
    compare(&read_rows(view, PARENT, None)?, &attached, "its partitions")
}

/// Checks that the size of `table`, which quotas limit, includes the large values of its rows.
fn check_size(view: &StateView, table: &str) -> Result<(), CheckFailure> {
    let collection = view.collection(table).ok_or(CheckFailure::Unavailable)?;
    let bodies = view.list(&collection, &ListQuery::of(2 * ROWS), &|| false)?.items;
    let expected: usize = bodies.iter().map(|body| body.len()).sum();
    let counted = view.stats(&collection)?.bytes;
    if counted == expected as u64 {
        return Ok(());
    }
    Err(CheckFailure::Violation(format!("{table} has {expected} bytes, but counts {counted}")))
}

/// Checks that the parent finds each of `rows` by its ID.
fn check_lookups(view: &StateView, rows: &ShardRows) -> Result<(), CheckFailure> {
    let parent = view.collection(PARENT).ok_or(CheckFailure::Unavailable)?;
    let mut found = ShardRows::new();
    for id in rows.keys() {
        if let Some(document) = view.get(&parent, id)? {
            found.insert(id.clone(), parse_row(&document.body)?);
        }
    }
    compare(&found, rows, "one partition has")
}

fn compare(parent: &ShardRows, other: &ShardRows, source: &str) -> Result<(), CheckFailure> {
    if parent == other {
        return Ok(());
    }
    Err(CheckFailure::Violation(format!("{PARENT} has {parent:?}, but {source} {other:?}")))
}

/// A copy of the parent that follows its change feed.
#[derive(Default)]
pub(crate) struct TableSubscriber {
    position: u64,
    /// The latest revision of a node that it has read. A node that is behind may not know yet of a
    /// detached partition, whose events the subscriber has skipped on its way to the reload.
    latest_seen: u64,
    rows: ShardRows,
}

/// What a subscriber has done with one page of the feed.
pub(crate) enum SubscriberProgress {
    Unchanged,
    Rebuilt,
    Reloaded,
}

impl TableSubscriber {
    /// Applies about `limit` events, and compares the result with the table at that revision.
    pub(crate) fn advance(
        &mut self,
        view: &StateView,
        limit: usize,
    ) -> Result<SubscriberProgress, CheckFailure> {
        let parent = view.collection(PARENT).ok_or(CheckFailure::Unavailable)?;
        if view.revision() < self.latest_seen {
            return Err(CheckFailure::Unavailable);
        }
        self.latest_seen = view.revision();
        let page = match view.changes(&parent, self.position, limit, 1 << 20) {
            Err(QueryError::Compacted { .. }) => {
                self.rows = read_rows(view, PARENT, None)?;
                self.position = view.revision();
                return Ok(SubscriberProgress::Reloaded);
            }
            page => page?,
        };
        for event in &page.items {
            match &event.after {
                Some(body) => self.rows.insert(event.id.clone(), parse_row(body)?),
                None => self.rows.remove(&event.id),
            };
        }
        self.position = match page.items.last() {
            Some(last) if page.more => last.revision,
            _ if page.more => self.position,
            _ => view.revision(),
        };
        compare(&read_rows(view, PARENT, Some(self.position))?, &self.rows, "its feed gives")?;
        if page.items.is_empty() {
            return Ok(SubscriberProgress::Unchanged);
        }
        Ok(SubscriberProgress::Rebuilt)
    }
}

/// Describes a pair of `collection` in `state`, of any generation.
pub(crate) fn find_stored_pair(state: &SimStoreContent, collection: u32) -> Option<String> {
    ROW_FAMILIES.into_iter().find_map(|family| {
        let mut keys = state.iter(family).map(|(key, _)| key);
        let key = keys.find(|key| key.starts_with(&collection.to_be_bytes()))?;
        Some(format!("{key:?} in {family:?}"))
    })
}
