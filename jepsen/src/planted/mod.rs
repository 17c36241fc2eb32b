//! Bugs that stand in our own code on purpose, and what must catch each: whether the harness bites.
//!
//! They are behind `--cfg planted`, which no usual build has. [`PlantedBuild`] makes one that has
//! it, [`hunt`] goes after a bug with what is said to catch it, and `bugs.rs` is the list.

mod bugs;
mod build;
mod hunt;

use anyhow::{Context, Result};
use serde::Serialize;

pub use bugs::BUGS;
pub use build::PlantedBuild;
pub use hunt::{BugHunt, hunt};

/// Environment variable with the active bugs of a build.
pub(crate) const VARIABLE: &str = "AERODB_PLANTED";

/// A bug on purpose.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct PlantedBug {
    /// The name under which the code asks for it.
    pub name: &'static str,
    /// The mistake that it stands for.
    pub models: &'static str,
    /// Check that must catch it.
    pub caught_by: BugTrap,
    /// Within how many seconds, on two cores.
    pub within_s: u64,
}

/// Something that catches bugs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum BugTrap {
    /// Seeds of the deterministic simulation, counted from here.
    Simulation {
        /// The first seed.
        from: u64,
        /// Whether every seed has corruption among its faults.
        corruption: bool,
        /// The workload of every seed, instead of the seed's choice.
        workload: Option<&'static str>,
    },
    /// A run of real processes; if it sees nothing, another one with the next seed.
    Cell {
        /// The workload.
        workload: &'static str,
        /// The faults.
        nemesis: &'static str,
        /// Seconds of load in one run.
        time_s: u64,
        /// The first seed.
        seed: u64,
    },
    /// A unit test, for what the simulation does not have, such as RocksDB's files and the API.
    Test {
        /// The name of the test's function.
        name: &'static str,
    },
}

impl std::fmt::Display for BugTrap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Simulation { from, corruption, workload } => {
                let faults = if *corruption { " with corruption" } else { "" };
                let workload = workload.map(|name| format!(" of {name}")).unwrap_or_default();
                write!(f, "simulation{workload}{faults} from seed {from}")
            }
            Self::Cell { workload, nemesis, time_s, seed } => {
                write!(f, "{workload} × {nemesis}, {time_s} s, seed {seed}")
            }
            Self::Test { name } => write!(f, "test {name}"),
        }
    }
}

/// The bug of this name.
///
/// # Errors
/// When there is none.
pub fn named(name: &str) -> Result<&'static PlantedBug> {
    let bug = BUGS.iter().find(|bug| bug.name == name);
    bug.with_context(|| {
        format!("no bug is planted under the name {name:?}: see `jepsen planted --list`")
    })
}
