//! Frees the disk space of purged entries by deleting whole table files.
//!
//! A purge only writes the `purged` record. A range tombstone would make its table overlap all
//! retained entries, and RocksDB would rewrite them after every purge. Purged entries therefore
//! stay in the store until their table is deleted, and **nothing may read at or below `purged`**:
//! such entries can have gaps, or belong to a history that a snapshot has replaced.
//!
//! Files are deleted only after the record is durable. Deleting them can take long enough to delay
//! commits, so it runs on its own thread. Files that remain, also after a crash, are deleted after
//! a later purge.

use std::sync::Arc;

use tokio::sync::watch;

use super::Error;
use super::records::{ENTRY, entry_key};
use super::shared::LogCore;

/// Deletes files as the durably purged index advances, until the writer exits or the log fails.
pub(super) async fn run(shared: Arc<LogCore>, mut purged: watch::Receiver<u64>) {
    while purged.changed().await.is_ok() && shared.check().is_ok() {
        let last = entry_key(*purged.borrow_and_update());
        if let Err(error) = shared.store.discard_files(ENTRY, &[], &last) {
            shared.fail(Error::Storage(error));
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::ErrorKind;
    use std::path::Path;
    use std::sync::Arc;
    use std::sync::atomic::Ordering;
    use std::time::Duration;

    use aerodb_engine::kv::KvStore;
    use openraft::RaftLogReader;
    use openraft::storage::RaftLogStorage;
    use tempfile::TempDir;
    use tokio::time::{sleep, timeout};

    use crate::base::types::Vote;
    use crate::storage::log::records::{ENTRY, entry_key};
    use crate::storage::log::testing::{LogFixture, entries, id, open_store};
    use crate::storage::log::{Error, check, read_from};

    const TIMEOUT: Duration = Duration::from_secs(20);

    async fn wait_until(condition: impl Fn() -> bool) {
        let polling = async {
            while !condition() {
                sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(TIMEOUT, polling).await.expect("the condition is met");
    }

    /// Entries 0 to 119 in tables of ten. At least the first six tables have left level 0.
    async fn fill_tables() -> LogFixture {
        let mut rig = LogFixture::new();
        rig.log.save_vote(&Vote::new(1, 1)).await.unwrap();
        for first in (0..120).step_by(10) {
            rig.append(entries(1, first..first + 10)).await;
            rig.probe.flush().unwrap();
        }
        wait_until(|| rig.probe.figures().contains(&("compaction_backlog_tables", 0.0))).await;
        rig
    }

    fn is_stored(store: &dyn KvStore, index: u64) -> bool {
        store.get(ENTRY, &entry_key(index)).unwrap().is_some()
    }

    /// Copies the files of an open store, as killing the process would leave them.
    fn copy_files(from: &Path, to: &Path) {
        for file in fs::read_dir(from).unwrap().map(Result::unwrap) {
            // RocksDB deletes obsolete write-ahead logs in the background.
            if let Err(error) = fs::copy(file.path(), to.join(file.file_name())) {
                assert_eq!(error.kind(), ErrorKind::NotFound);
            }
        }
    }

    #[tokio::test]
    async fn log_survives_a_crash_before_and_after_its_files_are_deleted() {
        let mut rig = fill_tables().await;
        let dir = rig.dir.path().join("log");
        let (before, after) = (TempDir::new().unwrap(), TempDir::new().unwrap());
        let (from, to) = (dir.clone(), before.path().to_owned());
        *rig.probe.before_discard.lock() = Some(Box::new(move || copy_files(&from, &to)));
        rig.log.purge(id(1, 54)).await.unwrap();
        wait_until(|| rig.probe.discards.load(Ordering::SeqCst) == 1).await;
        copy_files(&dir, after.path());

        for (image, has_first_tables) in [(&before, true), (&after, false)] {
            let store = open_store(image.path().to_owned());
            let stored = [0, 49, 50].map(|index| is_stored(&*store, index));
            assert_eq!(stored, [has_first_tables, has_first_tables, true]);
            assert_eq!(check(&*store, true).unwrap().first_index, 55);
            assert_eq!(read_from(&*store, 55, u64::MAX).unwrap(), entries(1, 55..120));
        }
    }

    #[tokio::test]
    async fn the_newest_table_is_deleted_too() {
        let mut rig = LogFixture::new();
        rig.append(entries(1, 0..10)).await;
        rig.probe.flush().unwrap();
        wait_until(|| rig.probe.list_files().iter().all(|it| it.flushed.is_empty())).await;
        rig.log.purge(id(1, 9)).await.unwrap();
        wait_until(|| !is_stored(&*rig.probe, 0)).await;
    }

    #[tokio::test]
    async fn no_file_is_deleted_unless_the_purge_is_durable() {
        let mut rig = fill_tables().await;
        rig.probe.broken.store(true, Ordering::SeqCst);
        // The disk would work again for a deletion.
        let probe = Arc::downgrade(&rig.probe);
        let repair_disk = move || probe.upgrade().unwrap().broken.store(false, Ordering::SeqCst);
        *rig.probe.before_discard.lock() = Some(Box::new(repair_disk));
        rig.log.purge(id(1, 54)).await.unwrap();
        assert!(rig.log.sync().await.is_err());
        let rig = rig.reopen().await;
        assert_eq!(rig.log.reader().try_get_log_entries(..).await.unwrap(), entries(1, 0..120));
    }

    #[tokio::test]
    async fn failed_deletion_ends_the_node_and_a_later_purge_frees_the_files() {
        let mut rig = fill_tables().await;
        let probe = Arc::downgrade(&rig.probe);
        let break_disk = move || probe.upgrade().unwrap().broken.store(true, Ordering::SeqCst);
        *rig.probe.before_discard.lock() = Some(Box::new(break_disk));
        rig.log.purge(id(1, 24)).await.unwrap();
        wait_until(|| rig.fatal.lock().len() == 1).await;
        assert!(rig.log.get_log_state().await.is_err());

        let mut rig = rig.reopen().await;
        assert!(is_stored(&*rig.probe, 0));
        assert_eq!(rig.log.first_index(), 25);
        rig.log.purge(id(1, 39)).await.unwrap();
        let rig = rig.reopen().await;
        assert!(!is_stored(&*rig.probe, 0) && !is_stored(&*rig.probe, 39));
        assert_eq!(rig.log.reader().try_get_log_entries(..).await.unwrap(), entries(1, 40..120));
    }

    /// A snapshot of term 2 replaces entries of term 1 that were never committed.
    #[tokio::test]
    async fn purged_entries_that_are_still_stored_are_never_read() {
        let mut rig = LogFixture::new();
        rig.append(entries(1, 0..10)).await;
        rig.log.purge(id(2, 9)).await.unwrap();
        let mut rig = rig.reopen().await;
        assert!(is_stored(&*rig.probe, 9));
        assert_eq!(rig.log.last_log_id(), Some(id(2, 9)));
        assert_eq!(read_from(&*rig.probe, 5, u64::MAX).unwrap(), []);

        rig.append(entries(2, 10..12)).await;
        let rig = rig.reopen().await;
        assert!(matches!(read_from(&*rig.probe, 5, u64::MAX), Err(Error::Damaged(_))));
        let mut reader = rig.log.reader();
        assert_eq!(reader.try_get_log_entries(..).await.unwrap(), entries(2, 10..12));
        assert_eq!(reader.limited_get_log_entries(5, 12).await.unwrap(), []);
    }
}
