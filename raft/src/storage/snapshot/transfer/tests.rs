//! Tests snapshot transfers between two directories, with the sender and receiver in one process.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aerodb_proto as proto;

use crate::base::runtime::process_stats::ResourceMonitor;
use crate::base::runtime::spawn::TaskSpawner;
use crate::base::types::Vote;
use crate::storage::snapshot::{SnapshotDir, manifest};

use super::incoming::SnapshotReceiveError;
use super::{
    AcceptedOffer, CHUNK_BYTES_MAX, SnapshotFileChunk, SnapshotReadError, SnapshotReader,
    SnapshotReceiver, SpaceCheck, SpaceShortage,
};

const TERM: u64 = 5;

fn leader() -> Vote {
    Vote::new_committed(TERM, 1)
}

/// A snapshot on the sender's disk, with file sizes around chunk boundaries.
fn snapshot(dir: &Path, index: u64) -> SnapshotDir {
    let path = dir.join(format!("snapshot-{index}"));
    fs::create_dir_all(&path).unwrap();
    let sizes = [
        ("000012.sst", 5 * CHUNK_BYTES_MAX / 2),
        ("000013.sst", CHUNK_BYTES_MAX),
        ("000014.log", 0),
    ];
    for (name, size) in sizes {
        let body: Vec<u8> =
            (0..size as u64).map(|at| (at.wrapping_mul(31) ^ (at >> 8) ^ index) as u8).collect();
        fs::write(path.join(name), body).unwrap();
    }
    fs::write(path.join("CURRENT"), b"MANIFEST-000004\n").unwrap();
    let manifest = proto::SnapshotManifest {
        last_log_id: Some(proto::LogId { term: TERM, index }),
        files: manifest::scan(&path, None).unwrap(),
        revision: index,
        cluster_id: "c".to_owned(),
        membership: None,
    };
    SnapshotDir::new(path, manifest)
}

fn chunk(transfer: &str, piece: SnapshotFileChunk) -> proto::SnapshotChunk {
    proto::SnapshotChunk {
        transfer: transfer.to_owned(),
        file: piece.file,
        offset: piece.offset,
        crc32c: crc32c::crc32c(&piece.data),
        data: piece.data,
        ..Default::default()
    }
}

/// A restartable receiver and its directory.
struct ReceiverFixture {
    root: PathBuf,
    incoming: SnapshotReceiver,
}

impl ReceiverFixture {
    async fn open(dir: &Path) -> Self {
        let root = dir.join("incoming");
        let incoming = SnapshotReceiver::open(root.clone(), Arc::new(TaskSpawner)).await.unwrap();
        Self { root, incoming }
    }

    async fn restart(&mut self) {
        self.incoming =
            SnapshotReceiver::open(self.root.clone(), Arc::new(TaskSpawner)).await.unwrap();
    }

    async fn offer(&self, snapshot: &SnapshotDir) -> AcceptedOffer {
        self.incoming.offer(leader(), snapshot.manifest.clone()).await.unwrap()
    }

    /// Sends at most `pieces` chunks, and returns whether the transfer is complete.
    async fn send(&self, snapshot: &SnapshotDir, offered: &AcceptedOffer, pieces: usize) -> bool {
        let mut reader = SnapshotReader::new(snapshot, offered.have_bytes.clone()).unwrap();
        for _ in 0..pieces {
            let Some(piece) = reader.next().unwrap() else {
                return true;
            };
            self.incoming.write(chunk(&offered.transfer, piece)).await.unwrap();
        }
        reader.next().unwrap().is_none()
    }

    /// Finishes the transfer, compares it with what was sent, and moves it as an installation does.
    async fn install(&self, snapshot: &SnapshotDir, offered: &AcceptedOffer) {
        let received = self.incoming.finish(&offered.transfer).await.unwrap();
        assert_eq!(received.vote, leader());
        assert_eq!(
            received.snapshot.meta.last_log_id.unwrap().index(),
            snapshot.manifest.last_log_id.unwrap().index
        );
        let found = received.snapshot.snapshot;
        assert_eq!(found.manifest, snapshot.manifest);
        manifest::verify(found.path(), &snapshot.manifest).unwrap();
        self.incoming.installed(&offered.transfer, true).await;
        assert_eq!(self.folders(), Vec::<String>::new());
        assert_eq!(self.incoming.progress(), None);
    }

    fn folders(&self) -> Vec<String> {
        let name = |entry: std::io::Result<fs::DirEntry>| {
            entry.unwrap().file_name().into_string().unwrap()
        };
        fs::read_dir(&self.root).unwrap().map(name).collect()
    }

    fn path(&self, snapshot: &SnapshotDir, file: &str) -> PathBuf {
        self.root.join(manifest::name(&snapshot.manifest)).join(file)
    }
}

#[tokio::test]
async fn a_transfer_resumes_after_a_break_at_each_chunk_boundary() {
    for restarted in [false, true] {
        for broken_after in 0..=5 {
            let dir = tempfile::tempdir().unwrap();
            let sent = snapshot(dir.path(), 10);
            let mut receiver = ReceiverFixture::open(dir.path()).await;
            let first = receiver.offer(&sent).await;
            assert_eq!(first.have_bytes, [0, 0, 0, 0]);
            assert_eq!(receiver.send(&sent, &first, broken_after).await, broken_after == 5);
            if restarted {
                receiver.restart().await;
            }

            let second = receiver.offer(&sent).await;
            assert!(restarted || second.transfer != first.transfer);
            let have: u64 = second.have_bytes.iter().sum();
            let total: u64 = sent.manifest.files.iter().map(|f| f.size_bytes).sum();
            assert_eq!(have == total, broken_after == 5, "{:?}", second.have_bytes);
            assert_eq!(have == 0, broken_after == 0, "{:?}", second.have_bytes);
            assert_eq!(receiver.incoming.progress(), Some((have, total)));
            assert!(
                receiver.send(&sent, &second, 5 - broken_after).await,
                "nothing was sent twice"
            );
            assert_eq!(receiver.incoming.progress(), Some((total, total)));
            receiver.install(&sent, &second).await;
        }
    }
}

#[tokio::test]
async fn a_transfer_resumes_in_the_middle_of_a_piece() {
    let dir = tempfile::tempdir().unwrap();
    let sent = snapshot(dir.path(), 10);
    let mut receiver = ReceiverFixture::open(dir.path()).await;
    let offered = receiver.offer(&sent).await;
    receiver.send(&sent, &offered, 2).await;
    let path = receiver.path(&sent, "000012.sst");
    let torn = CHUNK_BYTES_MAX as u64 + 77;
    fs::OpenOptions::new().write(true).open(&path).unwrap().set_len(torn).unwrap();
    receiver.restart().await;
    let offered = receiver.offer(&sent).await;
    assert_eq!(offered.have_bytes[0], torn);
    assert!(receiver.send(&sent, &offered, usize::MAX).await);
    receiver.install(&sent, &offered).await;
}

#[tokio::test]
async fn a_corrupt_chunk_is_refused_and_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let sent = snapshot(dir.path(), 10);
    let receiver = ReceiverFixture::open(dir.path()).await;
    let offered = receiver.offer(&sent).await;
    let piece =
        SnapshotReader::new(&sent, offered.have_bytes.clone()).unwrap().next().unwrap().unwrap();
    let mut damaged = chunk(&offered.transfer, piece);
    let mut bytes = damaged.data.to_vec();
    bytes[1000] ^= 1;
    damaged.data = bytes.into();
    let refused = receiver.incoming.write(damaged).await.unwrap_err();
    assert!(matches!(refused, SnapshotReceiveError::Broken(_)), "{refused}");
    assert!(receiver.send(&sent, &offered, usize::MAX).await);
    receiver.install(&sent, &offered).await;
}

#[tokio::test]
async fn a_corrupt_partial_file_is_noticed_by_the_whole_checksum_and_sent_again() {
    let dir = tempfile::tempdir().unwrap();
    let sent = snapshot(dir.path(), 10);
    let mut receiver = ReceiverFixture::open(dir.path()).await;
    let offered = receiver.offer(&sent).await;
    receiver.send(&sent, &offered, 2).await;
    let path = receiver.path(&sent, "000012.sst");
    let mut bytes = fs::read(&path).unwrap();
    bytes[4711] ^= 0x10;
    fs::write(&path, bytes).unwrap();
    receiver.restart().await;

    let offered = receiver.offer(&sent).await;
    assert_ne!(offered.have_bytes[0], 0);
    assert!(receiver.send(&sent, &offered, usize::MAX).await);
    let refused = receiver.incoming.finish(&offered.transfer).await.unwrap_err();
    assert!(
        matches!(&refused, SnapshotReceiveError::Damaged(name) if name == "000012.sst"),
        "{refused}"
    );
    assert!(!path.exists());

    let offered = receiver.offer(&sent).await;
    assert_eq!(offered.have_bytes[0], 0, "only the damaged file is sent again");
    assert_eq!(offered.have_bytes[1], sent.manifest.files[1].size_bytes);
    assert!(receiver.send(&sent, &offered, usize::MAX).await);
    receiver.install(&sent, &offered).await;
}

#[tokio::test]
async fn hostile_manifests_and_pieces_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let sent = snapshot(dir.path(), 10);
    let receiver = ReceiverFixture::open(dir.path()).await;
    for name in ["../escaped", "/tmp/escaped", "a/b", "..", "", manifest::FILE_NAME] {
        let mut hostile = sent.manifest.clone();
        hostile.files[0].name = name.to_owned();
        let refused = receiver.incoming.offer(leader(), hostile).await.unwrap_err();
        assert!(matches!(refused, SnapshotReceiveError::Invalid(_)), "{name}: {refused}");
    }
    let mut huge = sent.manifest.clone();
    (huge.files[0].size_bytes, huge.files[1].size_bytes) = (u64::MAX, u64::MAX);
    assert!(matches!(
        receiver.incoming.offer(leader(), huge).await,
        Err(SnapshotReceiveError::Invalid(_))
    ));
    assert_eq!(receiver.folders(), Vec::<String>::new());

    let not_elected = receiver.incoming.offer(Vote::new(TERM, 1), sent.manifest.clone()).await;
    assert!(matches!(not_elected, Err(SnapshotReceiveError::Invalid(_))));
    let too_old =
        receiver.incoming.offer(Vote::new_committed(TERM - 1, 1), sent.manifest.clone()).await;
    assert!(matches!(too_old, Err(SnapshotReceiveError::Invalid(_))));

    let offered = receiver.offer(&sent).await;
    let piece = |file, offset, data: Vec<u8>| {
        chunk(&offered.transfer, SnapshotFileChunk { file, offset, data: data.into() })
    };
    for hostile in [
        piece(99, 0, vec![1]),
        piece(0, 1, vec![1]),
        piece(0, u64::MAX, vec![1]),
        piece(2, 0, vec![1]),
        piece(3, 0, vec![0; 17]),
        piece(0, 0, vec![0; CHUNK_BYTES_MAX + 1]),
    ] {
        let what = format!("file {} at {}", hostile.file, hostile.offset);
        let refused = receiver.incoming.write(hostile).await.unwrap_err();
        assert!(
            matches!(refused, SnapshotReceiveError::Invalid(_) | SnapshotReceiveError::Broken(_)),
            "{what}: {refused}"
        );
    }
    assert!(receiver.send(&sent, &offered, usize::MAX).await);
    receiver.install(&sent, &offered).await;
}

#[tokio::test]
async fn another_snapshot_replaces_the_one_that_was_coming() {
    let dir = tempfile::tempdir().unwrap();
    let (old, new) = (snapshot(dir.path(), 10), snapshot(dir.path(), 20));
    let receiver = ReceiverFixture::open(dir.path()).await;
    let first = receiver.offer(&old).await;
    receiver.send(&old, &first, 2).await;
    let second = receiver.offer(&new).await;
    assert_eq!(receiver.folders(), [manifest::name(&new.manifest)]);
    assert_eq!(second.have_bytes, [0, 0, 0, 0]);

    let late = SnapshotReader::new(&old, vec![0; 4]).unwrap().next().unwrap().unwrap();
    let refused = receiver.incoming.write(chunk(&first.transfer, late)).await.unwrap_err();
    assert!(matches!(refused, SnapshotReceiveError::Superseded(_)), "{refused}");
    assert!(matches!(
        receiver.incoming.finish(&first.transfer).await,
        Err(SnapshotReceiveError::Superseded(_))
    ));
    assert!(receiver.send(&new, &second, usize::MAX).await);
    receiver.install(&new, &second).await;
}

#[tokio::test]
async fn a_partial_snapshot_is_deleted_once_its_entries_are_applied() {
    for is_restarted in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let sent = snapshot(dir.path(), 10);
        let mut receiver = ReceiverFixture::open(dir.path()).await;
        let offered = receiver.offer(&sent).await;
        assert!(!receiver.send(&sent, &offered, 1).await);
        if is_restarted {
            receiver.restart().await;
        }
        receiver.incoming.remove_outdated(9).await;
        assert_eq!(receiver.folders().len(), 1);
        receiver.incoming.remove_outdated(10).await;
        assert_eq!(receiver.folders(), Vec::<String>::new());
        assert_eq!(receiver.incoming.progress(), None);
    }
}

#[tokio::test]
async fn an_incomplete_transfer_is_not_installed() {
    let dir = tempfile::tempdir().unwrap();
    let sent = snapshot(dir.path(), 10);
    let receiver = ReceiverFixture::open(dir.path()).await;
    let offered = receiver.offer(&sent).await;
    assert!(!receiver.send(&sent, &offered, 4).await);
    assert!(matches!(
        receiver.incoming.finish(&offered.transfer).await,
        Err(SnapshotReceiveError::Broken(_))
    ));
    let offered = receiver.offer(&sent).await;
    assert!(receiver.send(&sent, &offered, 1).await, "what was there is kept");
    receiver.install(&sent, &offered).await;
}

#[tokio::test]
async fn snapshot_offers_are_refused_during_an_installation() {
    let dir = tempfile::tempdir().unwrap();
    let (old, new) = (snapshot(dir.path(), 10), snapshot(dir.path(), 20));
    let receiver = ReceiverFixture::open(dir.path()).await;
    let offered = receiver.offer(&old).await;
    receiver.send(&old, &offered, usize::MAX).await;
    let received = receiver.incoming.finish(&offered.transfer).await.unwrap();
    assert!(matches!(
        receiver.incoming.offer(leader(), new.manifest.clone()).await,
        Err(SnapshotReceiveError::Busy)
    ));
    assert!(received.snapshot.snapshot.path().exists());
    receiver.incoming.installed(&offered.transfer, true).await;
    receiver.offer(&new).await;
}

#[tokio::test]
async fn restart_keeps_only_resumable_snapshot_transfers() {
    let dir = tempfile::tempdir().unwrap();
    let (old, new) = (snapshot(dir.path(), 10), snapshot(dir.path(), 20));
    let mut receiver = ReceiverFixture::open(dir.path()).await;
    let offered = receiver.offer(&new).await;
    receiver.send(&new, &offered, 2).await;
    // A leftover transfer, a directory without a manifest, a stray file, and a misnamed manifest.
    let other = receiver.root.join(manifest::name(&old.manifest));
    fs::create_dir(&other).unwrap();
    manifest::write(&other, &old.manifest).unwrap();
    fs::create_dir(receiver.root.join("99999999999999999999-x")).unwrap();
    fs::write(receiver.root.join("stray"), b"x").unwrap();
    let misnamed = receiver.root.join("99999999999999999999-y");
    fs::create_dir(&misnamed).unwrap();
    manifest::write(&misnamed, &new.manifest).unwrap();
    fs::write(receiver.path(&new, "stray"), b"x").unwrap();

    receiver.restart().await;
    assert_eq!(receiver.folders(), [manifest::name(&new.manifest)]);
    let offered = receiver.offer(&new).await;
    assert_eq!(offered.have_bytes[0], 2 * CHUNK_BYTES_MAX as u64);
    assert!(!receiver.path(&new, "stray").exists());
    assert!(receiver.send(&new, &offered, usize::MAX).await);
    receiver.install(&new, &offered).await;
}

#[tokio::test]
async fn snapshot_transfer_recovers_when_its_folder_is_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let sent = snapshot(dir.path(), 10);
    for pieces in 0..=5 {
        let receiver = ReceiverFixture::open(dir.path()).await;
        let offered = receiver.offer(&sent).await;
        receiver.send(&sent, &offered, pieces).await;
        fs::remove_dir_all(&receiver.root).unwrap();
        // The remaining writes fail or are lost. An incomplete snapshot is never returned.
        let mut reader = SnapshotReader::new(&sent, offered.have_bytes.clone()).unwrap();
        for _ in 0..pieces {
            reader.next().unwrap();
        }
        while let Some(piece) = reader.next().unwrap() {
            if receiver.incoming.write(chunk(&offered.transfer, piece)).await.is_err() {
                break;
            }
        }
        assert!(receiver.incoming.finish(&offered.transfer).await.is_err(), "{pieces}");
        let offered = receiver.offer(&sent).await;
        assert_eq!(offered.have_bytes, [0, 0, 0, 0]);
        assert!(receiver.send(&sent, &offered, usize::MAX).await);
        receiver.install(&sent, &offered).await;
    }
}

#[test]
fn snapshot_sender_detects_its_own_damaged_files() {
    let dir = tempfile::tempdir().unwrap();
    let sent = snapshot(dir.path(), 10);
    let read = |have: Vec<u64>| -> Result<(), SnapshotReadError> {
        let mut reader = SnapshotReader::new(&sent, have)?;
        while reader.next()?.is_some() {}
        Ok(())
    };
    read(vec![0; 4]).unwrap();
    assert!(matches!(read(vec![0; 3]), Err(SnapshotReadError::Offer(_))));
    assert!(matches!(read(vec![u64::MAX; 4]), Err(SnapshotReadError::Offer(_))));

    let path = sent.path().join("000013.sst");
    let whole = fs::read(&path).unwrap();
    let mut damaged = whole.clone();
    damaged[5] ^= 1;
    fs::write(&path, &damaged).unwrap();
    assert!(matches!(read(vec![0; 4]), Err(SnapshotReadError::Damaged(_))));
    fs::write(&path, &whole[..100]).unwrap();
    assert!(matches!(read(vec![0; 4]), Err(SnapshotReadError::Damaged(_))));
    fs::remove_file(&path).unwrap();
    assert!(matches!(read(vec![0; 4]), Err(SnapshotReadError::Gone(_))));
}

/// A disk with this many free bytes.
struct SmallDisk(u64);

impl ResourceMonitor for SmallDisk {
    fn cpu_micros(&self) -> u64 {
        0
    }

    fn memory_bytes(&self) -> u64 {
        0
    }

    fn disk_free_bytes(&self, _dir: &Path) -> u64 {
        self.0
    }

    /// Too small for a reserve.
    fn disk_size_bytes(&self, _dir: &Path) -> u64 {
        1
    }

    fn disk_used_bytes(&self, _dir: &Path) -> u64 {
        0
    }
}

#[tokio::test]
async fn an_offer_is_refused_unless_its_missing_bytes_fit() {
    let dir = tempfile::tempdir().unwrap();
    let sent = snapshot(dir.path(), 10);
    let total: u64 = sent.manifest.files.iter().map(|file| file.size_bytes).sum();
    let open = async |free_bytes| {
        let ReceiverFixture { root, incoming } = ReceiverFixture::open(dir.path()).await;
        let space = SpaceCheck::new(Arc::new(SmallDisk(free_bytes)));
        ReceiverFixture { root, incoming: incoming.with_space_check(space) }
    };
    let receiver = open(total - 1).await;
    let refused = receiver.incoming.offer(leader(), sent.manifest.clone()).await;
    assert!(matches!(refused, Err(SnapshotReceiveError::NoSpace(_))), "{refused:?}");
    let shortage = *receiver.incoming.watch_shortage().unwrap().borrow();
    assert_eq!(shortage, Some(SpaceShortage { next_index: sent.next_index(), lacking_bytes: 1 }));

    let receiver = open(total).await;
    receiver.send(&sent, &receiver.offer(&sent).await, 1).await;
    let receiver = open(total - 1).await;
    assert!(receiver.send(&sent, &receiver.offer(&sent).await, usize::MAX).await);
}
