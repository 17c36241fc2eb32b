//! Checks the `hidden` workload, whose transactions spill rows to the log before they commit. Each
//! commit must make exactly the changes of one request. Reads, history and the change feed must
//! show all of those changes from the commit's revision on, and none before it.
//!
//! Each request inserts a unique *token* row, by which its commit is found in the log.

use std::collections::BTreeSet;
use std::fmt::Debug;

use aerodb_engine::sql::interpreter::SqlState;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::view::FeedEvent;
use aerodb_proto as proto;
use bytes::Bytes;
use serde::Deserialize;

use super::SimCoverage;
use super::canon::CommittedHistory;
use super::hidden_log::{HiddenLog, TableRows};
use super::observed_history::{ObservedHistory, ObservedWriteEnd};

/// The workload's `transaction_memory_rows_max`.
pub const MEMORY_ROWS_MAX: usize = 3;
/// The tables whose rows the clients contend for.
pub const TABLES: [&str; 2] = ["credits", "debits"];
/// The table of the tokens.
pub const TOKENS: &str = "spill_tokens";
/// The table into which `COPY` loads new rows.
pub const LOADS: &str = "loads";
/// The workload's collections. The reference model ignores them.
pub const COLLECTIONS: [&str; 4] = [TABLES[0], TABLES[1], TOKENS, LOADS];

/// A row of any of these tables.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CounterRow {
    id: String,
    pub(crate) n: i64,
}

pub(crate) fn parse_row(body: &[u8]) -> Result<CounterRow, String> {
    #[derive(Deserialize)]
    struct StoredRow {
        id: String,
        n: i64,
        parity: Option<String>,
    }

    let StoredRow { id, n, parity } =
        serde_json::from_slice(body).map_err(|error| format!("invalid row: {error}"))?;
    match parity {
        Some(parity) if parity != describe_parity(n) => {
            Err(format!("row {id} has the large value {parity:?} of another version than {n}"))
        }
        _ => Ok(CounterRow { id, n }),
    }
}

/// The column `parity` of a row with the value `n`, unless it is null.
pub(crate) fn describe_parity(n: i64) -> &'static str {
    if n % 2 == 0 { "even" } else { "odd" }
}

/// What a statement does to each of its rows.
#[derive(Clone, Copy, Debug)]
pub enum CounterAction {
    /// Adds to its value. A missing row starts at 0.
    Add(i64),
    /// Deletes it.
    Delete,
    /// Deletes all rows of the table, whatever their IDs.
    Truncate,
}

/// One statement.
#[derive(Clone, Debug)]
pub struct CounterChange {
    /// Its table.
    pub table: &'static str,
    /// The IDs of its rows.
    pub ids: Vec<String>,
    /// What it does to them.
    pub action: CounterAction,
}

impl CounterChange {
    fn apply(&self, rows: &mut TableRows) {
        match self.action {
            CounterAction::Add(amount) => {
                for id in &self.ids {
                    *rows.entry((self.table, id.clone())).or_default() += amount;
                }
            }
            CounterAction::Delete => {
                rows.retain(|(table, id), _| *table != self.table || !self.ids.contains(id));
            }
            CounterAction::Truncate => rows.retain(|(table, _), _| *table != self.table),
        }
    }
}

/// One transaction or command.
#[derive(Clone, Debug)]
pub struct ObservedTableWrite {
    /// The ID of the token row that it inserts.
    pub token: String,
    /// Its statements, except those that it rolls back to a savepoint.
    pub changes: Vec<CounterChange>,
    /// How it ended.
    pub end: ObservedWriteEnd,
}

impl ObservedTableWrite {
    /// Whether `refusal` reports a row that a `COPY` has repeated.
    fn has_caused(&self, refusal: &proto::Refusal) -> bool {
        let code = refusal.sql.as_ref().and_then(|sql| SqlState::parse(&sql.sqlstate));
        let mut pairs = self.changes.iter().flat_map(|change| change.ids.array_windows());
        code == Some(sqlstate::UNIQUE_VIOLATION) && pairs.any(|[left, right]| left == right)
    }

    /// Whether the response is consistent with the revision of its `commit`, if it has one.
    fn agrees_with(&self, commit: Option<u64>) -> bool {
        match &self.end {
            ObservedWriteEnd::Answered(outcome) => match &outcome.result {
                Some(proto::outcome::Result::Refusal(refusal)) => {
                    commit.is_none() && (is_expected(refusal) || self.has_caused(refusal))
                }
                _ => commit == Some(outcome.revision),
            },
            ObservedWriteEnd::Nothing => commit.is_none(),
            ObservedWriteEnd::Unknown => true,
        }
    }
}

/// Whether `refusal` is acceptable. A SQL error may be caused only by contention or an injected
/// fault.
pub(crate) fn is_expected(refusal: &proto::Refusal) -> bool {
    let expected = [
        sqlstate::DEADLOCK_DETECTED,
        sqlstate::SERIALIZATION_FAILURE,
        sqlstate::LOCK_NOT_AVAILABLE,
        sqlstate::QUERY_CANCELED,
    ];
    let code = refusal.sql.as_ref().and_then(|sql| SqlState::parse(&sql.sqlstate));
    code.is_none_or(|code| expected.contains(&code))
}

/// What a read has returned.
#[derive(Clone, Debug)]
pub enum ObservedTableContent {
    /// The row with this ID, if it exists.
    Row(String, Vec<Bytes>),
    /// All rows, and their count.
    Rows(Vec<Bytes>, Option<u64>),
    /// The change events after the read's revision, and the last revision that they cover.
    Events(Vec<FeedEvent>, u64),
}

/// One read.
#[derive(Clone, Debug)]
pub struct ObservedTableRead {
    /// Its table.
    pub table: &'static str,
    /// The revision that it shows, or after which its events begin.
    pub revision: u64,
    /// Its result.
    pub content: ObservedTableContent,
}

/// The net change of a row in one commit.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct CounterEvent {
    revision: u64,
    id: String,
    before: Option<i64>,
    after: Option<i64>,
}

impl ObservedTableRead {
    fn check(&self, log: &HiddenLog) -> Result<(), String> {
        let rows = log.read_rows(self.revision).into_iter();
        let rows = rows.filter(|((table, _), _)| *table == self.table);
        let mut expected: Vec<_> = rows.map(|((_, id), n)| CounterRow { id, n }).collect();
        let bodies = match &self.content {
            ObservedTableContent::Row(id, bodies) => {
                expected.retain(|row| row.id == *id);
                bodies
            }
            ObservedTableContent::Rows(bodies, count) => {
                compare(count, &Some(expected.len() as u64))?;
                bodies
            }
            ObservedTableContent::Events(events, last) => {
                return compare(&parse_events(events)?, &self.list_events(log, *last));
            }
        };
        let mut found = bodies.iter().map(|body| parse_row(body)).collect::<Result<Vec<_>, _>>()?;
        found.sort();
        compare(&found, &expected)
    }

    /// The net changes that the feed must show after the read's revision, up to `last`.
    fn list_events(&self, log: &HiddenLog, last: u64) -> Vec<CounterEvent> {
        let mut events = Vec::new();
        let later = log.commits.range(self.revision + 1..);
        for (&revision, rows) in later.take_while(|(revision, _)| **revision <= last) {
            let earlier = log.read_rows(revision - 1);
            for key in earlier.keys().chain(rows.keys()).collect::<BTreeSet<_>>() {
                let (table, id) = key;
                let before = earlier.get(key).copied();
                let after = rows.get(key).copied();
                if *table == self.table && before != after {
                    events.push(CounterEvent { revision, id: id.clone(), before, after });
                }
            }
        }
        events
    }
}

fn parse_events(events: &[FeedEvent]) -> Result<Vec<CounterEvent>, String> {
    if !events.is_sorted_by_key(|event| (event.revision, event.position)) {
        return Err(format!("the events are out of order: {events:?}"));
    }
    let mut parsed = Vec::new();
    for event in events {
        let before = event.before.as_deref().map(parse_row).transpose()?.map(|row| row.n);
        let after = event.after.as_deref().map(parse_row).transpose()?.map(|row| row.n);
        // Skip events without a net change, as when a row is deleted and reinserted with its value.
        if before != after || before.is_none() {
            parsed.push(CounterEvent {
                revision: event.revision,
                id: event.id.clone(),
                before,
                after,
            });
        }
    }
    parsed.sort();
    Ok(parsed)
}

fn compare<T: PartialEq + Debug>(found: &T, expected: &T) -> Result<(), String> {
    if found == expected { Ok(()) } else { Err(format!("found {found:?}, expected {expected:?}")) }
}

/// Checks that each write's response agrees with the log, that its commit has made exactly its
/// changes, and that every commit belongs to a write.
fn check_writes(log: &HiddenLog, writes: &[ObservedTableWrite]) -> Result<(), String> {
    let mut unexplained: BTreeSet<u64> = log.commits.keys().copied().collect();
    for write in writes {
        let token = (TOKENS, write.token.clone());
        let commit = log.commits.iter().find(|(_, rows)| rows.contains_key(&token));
        let revision = commit.map(|(revision, _)| *revision);
        if !write.agrees_with(revision) {
            return Err(format!("{write:?} has the commit {revision:?} in the log"));
        }
        let Some((&revision, rows)) = commit else { continue };
        let mut expected = log.read_rows(revision - 1);
        expected.insert(token, 0);
        write.changes.iter().for_each(|change| change.apply(&mut expected));
        compare(rows, &expected)
            .map_err(|problem| format!("{write:?} at {revision}: {problem}"))?;
        unexplained.remove(&revision);
    }
    unexplained.first().map_or(Ok(()), |it| Err(format!("revision {it} has rows but no token")))
}

/// Checks all observed writes and reads against the log, and returns the first violation. Also
/// counts in `coverage` which situations the simulation has exercised.
pub(crate) fn check(
    committed: &CommittedHistory,
    observed: &ObservedHistory,
    coverage: &mut SimCoverage,
) -> Result<(), String> {
    let log = HiddenLog::replay(committed)?;
    coverage.spills_committed = log.spills_committed;
    coverage.spills_reverted = log.spills_reverted;
    coverage.truncation_batches = log.truncation_batches;
    let last_rows = log.read_rows(u64::MAX);
    coverage.rows_copied = last_rows.keys().filter(|(table, _)| *table == LOADS).count() as u64;
    coverage.runs_loaded = log.runs_loaded;
    check_writes(&log, &observed.table_writes)?;
    if let Some(revision) = log.batch_revisions.intersection(&observed.catalog_revisions).next() {
        return Err(format!("the hidden batch at revision {revision} has changed the catalog"));
    }
    for read in &observed.table_reads {
        let ObservedTableRead { table, revision, .. } = *read;
        coverage.reads_in_hidden_ranges += u64::from(log.hidden.contains(&(table, revision)));
        read.check(&log).map_err(|problem| format!("reading {table} at {revision}: {problem}"))?;
    }
    Ok(())
}
