//! Checks the `locks` workload against the committed log. Each transaction is one revision, no
//! increment or job is lost, no slot is taken twice, and every response matches the log.
//!
//! Each transaction inserts a unique *token* row, by which its commit is found in the log. A *slot*
//! is a number that at most one row of a table may have.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_engine::decide::SQL_OUTBOX;
use aerodb_engine::sql::interpreter::SqlState;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_proto as proto;
use parking_lot::Mutex;
use serde_json::Value;

use super::SimCoverage;
use super::canon::CommittedHistory;
use super::observed_history::ObservedWriteEnd;
use super::results::{CounterValues, ObservedResult};

/// The table with the exclusion constraint.
pub const RESERVATIONS: &str = "reservations";
const COUNTERS: &str = "counters";
const PLAYERS: &str = "players";
const TEAMS: &str = "teams";
const TOKENS: &str = "tokens";
/// The workload's collections. The reference model ignores them.
pub const COLLECTIONS: [&str; 5] = [COUNTERS, PLAYERS, RESERVATIONS, TEAMS, TOKENS];

/// What a transaction does, besides inserting its token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockingWork {
    /// Increments two counters, in any order.
    Increment,
    /// Takes a slot that an exclusion constraint protects.
    Reserve,
    /// Takes a slot that the lock on another row protects.
    Join,
    /// Adds a job to the outbox.
    Enqueue,
}

impl LockingWork {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::Increment, Self::Reserve, Self::Join, Self::Enqueue];

    /// The collection of each row that it writes.
    fn list_written(self) -> Vec<&'static str> {
        match self {
            Self::Increment => vec![COUNTERS, COUNTERS],
            Self::Reserve => vec![RESERVATIONS],
            Self::Join => vec![PLAYERS],
            Self::Enqueue => vec![SQL_OUTBOX.name],
        }
    }
}

/// One transaction or command.
#[derive(Clone, Debug)]
pub struct ObservedLocking {
    /// Identifies it.
    pub token: String,
    /// What it does.
    pub work: LockingWork,
    /// The highest revision that any client had seen before it.
    pub floor: u64,
    /// How it ended.
    pub end: ObservedWriteEnd,
    /// Present if it begins by locking and reading all counters.
    pub result: Option<Arc<Mutex<ObservedResult>>>,
}

impl ObservedLocking {
    /// The SQLSTATE of its refusal, or else the error code.
    fn find_refusal(&self) -> Option<&str> {
        let ObservedWriteEnd::Answered(outcome) = &self.end else { return None };
        let Some(proto::outcome::Result::Refusal(refusal)) = &outcome.result else { return None };
        Some(refusal.sql.as_ref().map_or(refusal.code.as_str(), |sql| sql.sqlstate.as_str()))
    }

    /// Counts its result, and a refusal that proves contention.
    pub fn count_coverage(&self, coverage: &mut SimCoverage) {
        if let Some(result) = &self.result {
            result.lock().count_coverage(coverage);
        }
        match self.find_refusal().and_then(SqlState::parse) {
            Some(sqlstate::DEADLOCK_DETECTED) => coverage.deadlocks += 1,
            Some(sqlstate::EXCLUSION_VIOLATION) => coverage.overlaps_refused += 1,
            Some(sqlstate::RAISE_EXCEPTION) => coverage.guards_held += 1,
            _ => {}
        }
    }

    fn may_fail_with(&self, code: &str) -> bool {
        let Some(code) = SqlState::parse(code) else { return code == "upgrade_unfinished" };
        match code {
            sqlstate::DEADLOCK_DETECTED => self.work != LockingWork::Reserve,
            sqlstate::EXCLUSION_VIOLATION => self.work == LockingWork::Reserve,
            sqlstate::RAISE_EXCEPTION => self.work == LockingWork::Join,
            sqlstate::SERIALIZATION_FAILURE
            | sqlstate::LOCK_NOT_AVAILABLE
            | sqlstate::QUERY_CANCELED => true,
            _ => false,
        }
    }

    /// Whether the response that the client saw is consistent with its `commit` in the log, or with
    /// the absence of one.
    fn agrees_with(&self, commit: Option<&LoggedCommit>) -> bool {
        if let Some(code) = self.find_refusal() {
            return commit.is_none() && self.may_fail_with(code);
        }
        let Some(commit) = commit else {
            return !matches!(self.end, ObservedWriteEnd::Answered(_));
        };
        let is_reported = match &self.end {
            ObservedWriteEnd::Answered(outcome) => outcome.revision == commit.revision,
            ObservedWriteEnd::Unknown => true,
            // The client was told that nothing had happened.
            ObservedWriteEnd::Nothing => false,
        };
        is_reported && commit.revision > self.floor && commit.written == self.work.list_written()
    }
}

#[derive(Debug)]
struct LoggedCommit {
    revision: u64,
    /// See [`LockingWork::list_written`].
    written: Vec<&'static str>,
}

/// The committed state.
#[derive(Default)]
struct LockLedger {
    counters: CounterValues,
    /// The counters after each revision.
    counter_history: BTreeMap<u64, CounterValues>,
    /// The taken slots, with their collections.
    slots: BTreeSet<(&'static str, u64)>,
    jobs: BTreeSet<String>,
    /// By token.
    commits: BTreeMap<String, LoggedCommit>,
}

impl LockLedger {
    fn add_revision(
        &mut self,
        revision: u64,
        rows: &[(&'static str, Value)],
    ) -> Result<(), String> {
        let mut tokens = Vec::new();
        let mut written = Vec::new();
        for &(collection, ref row) in rows {
            let id = row["id"].as_str().unwrap_or_default().to_owned();
            match collection {
                // A team's row is only a lock target. The first transaction to need it inserts it.
                TEAMS => {}
                TOKENS => tokens.push(id),
                _ => {
                    self.add_row(collection, id, row["n"].as_u64().unwrap_or_default())?;
                    written.push(collection);
                }
            }
        }
        self.counter_history.insert(revision, self.counters.clone());
        let [token] = &tokens[..] else { return Err(format!("expected one token in {rows:?}")) };
        match self.commits.insert(token.clone(), LoggedCommit { revision, written }) {
            Some(first) => Err(format!("{token} already committed at {}", first.revision)),
            None => Ok(()),
        }
    }

    fn read_counters(&self, revision: u64) -> CounterValues {
        let latest = self.counter_history.range(..=revision).next_back();
        latest.map(|(_, counters)| counters.clone()).unwrap_or_default()
    }

    fn add_row(&mut self, collection: &'static str, id: String, value: u64) -> Result<(), String> {
        let problem = format!("{collection} {id} with the value {value} ignores an earlier commit");
        let is_valid = match collection {
            COUNTERS => self.counters.insert(id, value).unwrap_or_default() + 1 == value,
            RESERVATIONS | PLAYERS => self.slots.insert((collection, value)),
            _ => self.jobs.insert(id),
        };
        if is_valid { Ok(()) } else { Err(problem) }
    }
}

/// Returns the first violation.
pub fn find_violation(history: &CommittedHistory, requests: &[ObservedLocking]) -> Option<String> {
    let mut ledger = LockLedger::default();
    let collections = [&COLLECTIONS[..], &[SQL_OUTBOX.name][..]].concat();
    for (revision, rows) in history.list_documents(&collections) {
        if let Err(problem) = ledger.add_revision(revision, &rows) {
            return Some(format!("revision {revision}: {problem}"));
        }
    }
    for request in requests {
        let commit = ledger.commits.remove(&request.token);
        if !request.agrees_with(commit.as_ref()) {
            return Some(format!("{request:?} has {commit:?} in the log"));
        }
        let Some(result) = &request.result else { continue };
        let before_begin = ledger.read_counters(request.floor);
        let before_commit = commit.map(|commit| ledger.read_counters(commit.revision - 1));
        let checked = result.lock().check(&before_begin, before_commit.as_ref());
        if let Err(problem) = checked {
            return Some(format!("{problem} in the result of {request:?}"));
        }
    }
    ledger.commits.keys().next().map(|token| format!("nobody asked for the transaction {token}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_repeated_value_slot_or_job_is_a_violation() {
        for collection in [COUNTERS, RESERVATIONS, PLAYERS, SQL_OUTBOX.name] {
            let write = |token: &str| {
                [(collection, json!({ "id": "x", "n": 1 })), (TOKENS, json!({ "id": token }))]
            };
            let mut ledger = LockLedger::default();
            assert_eq!(ledger.add_revision(1, &write("a")), Ok(()));
            assert!(ledger.add_revision(2, &write("b")).is_err(), "{collection}");
        }
    }
}
