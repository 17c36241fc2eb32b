//! The ballast: a file that holds disk space for a restart. If something else fills the disk, the
//! node deletes it, and can then start and serve reads.
//!
//! A start can apply and flush the whole Raft log, so the ballast follows the log's size. Its
//! blocks are allocated, but never written.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::Duration;

use aerodb_raft::{DiskPurpose, DiskSpace, Handle, SystemResourceMonitor};
use rustix::fs::FallocateFlags;

/// Its name in the data directory.
const FILE_NAME: &str = "reserve";
/// What a start needs besides the log's size, mostly to flush the memtable of the log's store.
const BYTES_MIN: u64 = 40 << 20;
/// The file's size changes in multiples of this.
const STEP_BYTES: u64 = 8 << 20;
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

fn measure_file(dir: &Path) -> u64 {
    fs::metadata(dir.join(FILE_NAME)).map_or(0, |found| found.len())
}

/// Whether the disk has less free space than the ballast holds for a start.
pub(super) fn is_needed(dir: &Path) -> bool {
    DiskSpace::measure(&SystemResourceMonitor, dir).free_bytes < measure_file(dir)
}

/// Deletes the ballast, and returns whether there was one.
pub(super) fn release(dir: &Path) -> bool {
    let bytes = measure_file(dir);
    let is_released = bytes > 0 && fs::remove_file(dir.join(FILE_NAME)).is_ok();
    if is_released {
        tracing::warn!(bytes, "the disk is full: deleted the reserve file in order to start");
    }
    is_released
}

/// The new size of a ballast of `current_bytes`, if it should change. It never takes the space
/// that other writes could use only from the reserve.
fn choose_size(current_bytes: u64, log_bytes: u64, disk: DiskSpace) -> Option<u64> {
    let wanted_bytes = BYTES_MIN + log_bytes / STEP_BYTES * STEP_BYTES;
    let wanted_bytes = wanted_bytes.min(disk.kept_bytes(DiskPurpose::Deletion));
    let added_bytes = wanted_bytes.saturating_sub(current_bytes);
    let fits = added_bytes < disk.available_bytes(DiskPurpose::Growth);
    (wanted_bytes < current_bytes || (added_bytes > 0 && fits)).then_some(wanted_bytes)
}

/// Blocks on the disk.
fn resize(dir: &Path, log_bytes: u64) -> io::Result<()> {
    let disk = DiskSpace::measure(&SystemResourceMonitor, dir);
    let Some(bytes) = choose_size(measure_file(dir), log_bytes, disk) else { return Ok(()) };
    let file =
        File::options().write(true).create(true).truncate(false).open(dir.join(FILE_NAME))?;
    rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, bytes)?;
    file.set_len(bytes)
}

/// Creates the ballast, and adjusts its size whenever the disk has space for that.
pub(super) async fn maintain(handle: Handle) {
    loop {
        let dir = handle.data_dir().to_owned();
        let log_bytes = handle.log_bytes();
        match tokio::task::spawn_blocking(move || resize(&dir, log_bytes)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) if error.kind() == io::ErrorKind::StorageFull => {}
            Ok(Err(error)) => {
                return tracing::warn!(
                    %error,
                    "cannot allocate the reserve file: this node will not start on a full disk"
                );
            }
            // The process is stopping.
            Err(_) => return,
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn the_ballast_follows_the_log_while_the_disk_has_space() {
        let cases = [
            (0, 0, 4_000, Some(40)),
            (40, 7, 4_000, None),
            (40, 100, 4_000, Some(136)),
            (136, 0, 0, Some(40)),
            (112, 2_000, 4_000, Some(256)),
            (0, 100, 800, None),
        ];
        for (current, log, free, expected) in cases {
            let disk = DiskSpace { size_bytes: 10_000 * MIB, free_bytes: free * MIB };
            let chosen = choose_size(current * MIB, log * MIB, disk);
            assert_eq!(chosen, expected.map(|size| size * MIB), "{current} {log} {free}");
        }
    }
}
