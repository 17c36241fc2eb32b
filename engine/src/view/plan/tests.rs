//! Access paths, and what the planner knows of them.

use crate::view::tests::*;

mod access_paths;
mod covers;
mod estimates;
mod orders;
mod scans;
