//! Checkers of a run.
//!
//! A checker reads the clients' history and the cluster's final state, and finds the run valid,
//! invalid or unknown. Unknown is not a pass.

pub mod accounts;
pub mod availability;
pub mod bank;
pub mod converged;
pub mod counter;
pub mod coverage;
pub mod cycles;
pub mod feed;
pub mod files;
pub mod linearizable;
pub mod logs;
pub mod paging;
pub mod replay;
pub mod seats;
pub mod session;
pub mod set;
pub mod users;

mod finding;
mod last;
mod query;
#[cfg(test)]
pub(crate) mod testing;

pub use finding::{Anomaly, CheckerVerdict, Finding};
pub use last::{FinalClusterState, FinalNodeState, RecordedChange};

use crate::history::RecordedHistory;
use crate::nemesis;

/// Results of a run.
#[derive(Clone, Debug, Default)]
pub struct RecordedRun {
    /// The clients' history.
    pub history: RecordedHistory,
    /// The nodes' state once everything was healed.
    pub last: FinalClusterState,
    /// Effects of the faults.
    pub coverage: nemesis::FaultCoverage,
    /// The nemesis.
    pub nemesis: String,
    /// The nodes.
    pub nodes: Vec<u64>,
    /// Lines of their logs that none may ever write.
    pub complaints: Vec<String>,
}

/// Judges a run.
pub trait Checker: Send + Sync {
    /// Its name.
    fn name(&self) -> &'static str;

    /// The verdict and what it rests on.
    fn check(&self, run: &RecordedRun) -> Finding;
}

/// Checkers of every run, whatever its workload.
pub fn common() -> Vec<Box<dyn Checker>> {
    vec![
        Box::new(replay::ReplayChecker),
        Box::new(converged::ConvergenceChecker),
        Box::new(availability::AvailabilityChecker),
        Box::new(coverage::CoverageChecker),
        Box::new(logs::LogChecker),
    ]
}
