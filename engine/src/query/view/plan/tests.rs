//! Tests of access paths and of the planner's statistics.

use crate::query::view::tests::*;

mod access_paths;
mod covers;
mod estimates;
mod orders;
mod scans;
