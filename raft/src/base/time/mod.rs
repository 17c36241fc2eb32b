//! Time: the local clock, cluster time, and the ages derived from them.

pub(crate) mod clock;
pub(crate) mod cluster_clock;
pub(crate) mod lag;
pub(crate) mod min_latency;

use tokio::time::Instant;

/// Sleeps until `deadline`, or forever if there is none.
pub(crate) async fn sleep_until_deadline(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}
