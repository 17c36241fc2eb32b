//! A full disk. A node whose write failed for lack of space cannot continue, because it does not
//! know which part was written (A7). It stops as after any storage error, but its process restarts
//! and deletes the [ballast](super::ballast). If there is none, it waits for free space without
//! open ports or files.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use aerodb_raft::{DiskPurpose, DiskSpace, SystemResourceMonitor};
use anyhow::Error;
use tokio::time::sleep;

use super::ballast;
use super::run::{NodeFenced, wait_for_stop_signal};
use crate::shared::os;

/// Tells the restarted process the reason.
const VARIABLE: &str = "AERODB_DISK_WAS_FULL";
/// How often it is looked for.
const LOOK: Duration = Duration::from_secs(1);

/// True when `error` ended a node because there was no room on the disk that holds `dir`.
pub(super) fn is_disk_full(error: &Error, dir: &Path) -> bool {
    // Errors of background flushes and compactions lack a message, so the free space is checked.
    // Other errors, such as a port in use, have nothing to do with space.
    says_so(error) || (error.is::<NodeFenced>() && lacks_space(dir))
}

/// RocksDB gives the system's own words, and no code.
fn says_so(error: &Error) -> bool {
    error.chain().any(|cause| cause.to_string().contains("No space left on device"))
}

/// Restarts this process with the same id and arguments; returns the error if that fails.
pub(super) async fn restart_for_full_disk(error: Error) -> Error {
    tracing::error!(error = format!("{error:#}"), "the disk is full");
    // A node that finds its disk full at each start must not restart in a tight loop.
    tokio::select! {
        () = sleep(LOOK) => {}
        () = wait_for_stop_signal() => return error,
    }
    let failed = again().env(VARIABLE, "1").exec();
    error.context(format!("cannot restart the process: {failed}"))
}

/// Restarts this process for planned work; returns only if that fails.
pub(super) fn restart() -> Error {
    let failed = again().env_remove(VARIABLE).exec();
    Error::new(failed).context("cannot restart the process")
}

/// This process with its arguments, and the program that is installed now.
fn again() -> Command {
    let mut command = Command::new(os::find_installed_binary());
    command.args(std::env::args_os().skip(1));
    command
}

/// Returns once the disk that holds `dir` has space for a start.
pub(super) async fn make_space_for_start(dir: &Path) {
    let was_full = std::env::var_os(VARIABLE).is_some();
    if (was_full || ballast::is_needed(dir)) && ballast::release(dir) {
        return;
    }
    if !was_full {
        return;
    }
    let disk = DiskSpace::measure(&SystemResourceMonitor, dir);
    tracing::warn!(
        dir = %dir.display(),
        free_bytes = disk.free_bytes,
        wanted_bytes = disk.kept_bytes(DiskPurpose::Deletion),
        "the disk is full: the node will restart when disk space is available"
    );
    while lacks_space(dir) {
        sleep(LOOK).await;
    }
    tracing::info!("disk space is available again; starting the node");
}

/// Whether less is free than a node needs for itself. A disk of unknown size is tried.
fn lacks_space(dir: &Path) -> bool {
    DiskSpace::measure(&SystemResourceMonitor, dir).available_bytes(DiskPurpose::Deletion) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_told_from_a_broken_one() {
        let full = anyhow::anyhow!(
            "IO error: No space left on device: While appending to file: 000012.log"
        );
        assert!(says_so(&full.context("the node did not start")));
        assert!(!says_so(&anyhow::anyhow!("IO error: Input/output error")));
    }
}
