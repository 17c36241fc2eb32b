//! Time: the local clock, cluster time, and the ages derived from them.

pub(crate) mod clock;
pub(crate) mod cluster_clock;
pub(crate) mod lag;
pub(crate) mod min_latency;
