//! Measures the nodes' resource usage from outside, through `/proc` and their directories.

use std::collections::HashSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_tests::{Cluster, TestNode};
use serde::Serialize;

use super::faults::LONG_LIVED_NODE;
use super::setup::locate_backups;

/// The position of `utime` in `/proc/PID/stat`, after the command name. `stime` follows it.
const OWN_TIME_FIELD: usize = 11;
/// The position of `cutime`, which `cstime` follows. They cover the children that have exited.
const CHILD_TIME_FIELD: usize = 13;
/// The unit of those fields, `USER_HZ`.
const TICK_MS: u64 = 10;

/// The usage at one point in time.
#[derive(Debug, Serialize)]
pub(super) struct UsageSample {
    /// The time since the load began.
    pub(super) seconds: f64,
    /// Successful requests so far.
    pub(super) requests: u64,
    /// The CPU time of all nodes so far, including their killed processes.
    pub(super) cpu_ms: u64,
    /// The anonymous resident memory of the long-lived node.
    pub(super) memory_bytes: u64,
    /// The file descriptors of the long-lived node.
    pub(super) open_files: u64,
    /// The average size of a node's data directory, without the next two parts.
    pub(super) data_bytes: u64,
    /// The average size of a node's Raft log.
    pub(super) raft_log_bytes: u64,
    /// The average size of a node's logs and metric history.
    pub(super) telemetry_bytes: u64,
    /// The size of the backup destination.
    pub(super) backup_bytes: u64,
}

impl UsageSample {
    pub(super) fn measure(cluster: &Cluster, elapsed: Duration, requests: u64) -> Result<Self> {
        let nodes = cluster.nodes();
        let mut cpu_ms = read_cpu_ms(std::process::id(), CHILD_TIME_FIELD)?;
        for pid in nodes.iter().filter_map(TestNode::pid) {
            cpu_ms += read_cpu_ms(pid, OWN_TIME_FIELD)?;
        }
        let pid = cluster.node(LONG_LIVED_NODE).pid().context("the long-lived node has exited")?;
        let mut counter = DiskCounter::default();
        let mut measure_part = |part: &str| {
            let sizes = nodes.iter().map(|node| counter.count_bytes(&node.data_dir().join(part)));
            sizes.sum::<u64>() / nodes.len() as u64
        };
        let raft_log_bytes = measure_part("log");
        let telemetry_bytes = measure_part("records") + measure_part("metrics");
        // The counter skips files that it has seen, so this is the rest of the directory.
        let data_bytes = measure_part(".");
        Ok(Self {
            seconds: elapsed.as_secs_f64(),
            requests,
            cpu_ms,
            memory_bytes: read_memory_bytes(pid)?,
            open_files: fs::read_dir(format!("/proc/{pid}/fd"))?.count() as u64,
            data_bytes,
            raft_log_bytes,
            telemetry_bytes,
            backup_bytes: counter.count_bytes(&locate_backups(cluster)),
        })
    }
}

fn read_cpu_ms(pid: u32, first_field: usize) -> Result<u64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let (_, fields) = stat.rsplit_once(')').context("no command name in /proc/PID/stat")?;
    let times = fields.split_whitespace().skip(first_field).take(2);
    Ok(times.map(str::parse::<u64>).sum::<Result<u64, _>>()? * TICK_MS)
}

fn read_memory_bytes(pid: u32) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    let kib = line.and_then(|line| line.split_whitespace().next()).context("no RssAnon")?;
    Ok(kib.parse::<u64>()? * 1_024)
}

/// Counts each file once, because snapshots consist of hard links.
#[derive(Default)]
struct DiskCounter {
    counted_inodes: HashSet<u64>,
}

impl DiskCounter {
    /// Ignores errors, because the nodes delete files during the walk.
    fn count_bytes(&mut self, directory: &Path) -> u64 {
        let mut bytes = 0;
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(metadata) if metadata.is_dir() => bytes += self.count_bytes(&entry.path()),
                Ok(metadata) if self.counted_inodes.insert(metadata.ino()) => {
                    bytes += metadata.len();
                }
                _ => {}
            }
        }
        bytes
    }
}
