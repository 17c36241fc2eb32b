//! Planning at run time, which supplies the optimizer's cost model with the host's estimates.

pub(super) mod cardinality;
pub(super) mod estimate;
pub(super) mod join_planning;
