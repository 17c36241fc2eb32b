//! The load generator on a processor of its own, so that what it costs is no part of what is
//! compared: on shared ones a product that takes half the time of another cannot have twice its
//! rate, because the load generator takes as long for either.

use anyhow::{Context, Result, ensure};
use rustix::process::Pid;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// Processors for the products, and one for the load generator. Cheap to clone.
#[derive(Clone, Copy)]
pub(super) struct CpuPartition {
    products: CpuSet,
    load: CpuSet,
}

impl CpuPartition {
    /// Parts the processors that this program has, and leaves itself, and whatever it starts, those
    /// of the products.
    pub(super) fn split_processors() -> Result<Self> {
        let all = sched_getaffinity(None).context("reading the CPU affinity")?;
        let last = (0..CpuSet::MAX_CPU)
            .rev()
            .find(|cpu| all.is_set(*cpu))
            .context("no CPU is available")?;
        let (mut products, mut load) = (all, CpuSet::new());
        products.unset(last);
        load.set(last);
        ensure!(
            products.count() > 0,
            "only one CPU is available: cannot reserve one for the load generator"
        );
        // Of each thread that is there: any of them may start a process.
        for task in
            std::fs::read_dir("/proc/self/task").context("listing this process's threads")?
        {
            let id =
                task?.file_name().to_str().and_then(|id| id.parse().ok()).and_then(Pid::from_raw);
            sched_setaffinity(id, &products).context("reserving a CPU for the load generator")?;
        }
        Ok(Self { products, load })
    }

    /// Runs `start` so that the threads which it starts are the load generator's.
    pub(super) fn start_load<T>(&self, start: impl FnOnce() -> T) -> Result<T> {
        sched_setaffinity(None, &self.load).context("pinning the load generator to its CPU")?;
        let started = start();
        sched_setaffinity(None, &self.products).context("restoring the CPU affinity")?;
        Ok(started)
    }
}
