//! Guarantees of RocksDB that the engine and the log rely on.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tempfile::TempDir;

use super::RocksEnv;
use crate::storage::kv::{
    Cf, KvSnapshot, KvStore, StoreEnv, StoreErrorKind, StoreOptions, WalMode, WriteBatch,
};
use crate::testing::copy_dir;

pub(super) const A: Cf = Cf(0);
pub(super) const B: Cf = Cf(1);

pub(super) fn spec(logging: WalMode) -> StoreOptions {
    StoreOptions { families: &["a", "b"], logging, write_buffer_bytes: 1 << 20 }
}

fn open(dir: &Path, logging: WalMode) -> Arc<dyn KvStore> {
    RocksEnv::new(1 << 20).open(dir, &spec(logging)).unwrap()
}

/// A store without a write-ahead log, as the state is.
pub(super) fn store() -> (Arc<dyn KvStore>, TempDir) {
    let dir = TempDir::new().unwrap();
    (open(dir.path(), WalMode::None), dir)
}

/// Writes the steps as one batch: `key=value` puts, `-key` deletes, and `from..to` deletes a range.
/// The prefix `B:` selects the second column family.
pub(super) fn write(store: &dyn KvStore, steps: &str) {
    let mut batch = WriteBatch::new();
    for step in steps.split_whitespace() {
        let (cf, step) = step.strip_prefix("B:").map_or((A, step), |step| (B, step));
        if let Some((from, to)) = step.split_once("..") {
            batch.delete_range(cf, from, to);
        } else if let Some((key, value)) = step.split_once('=') {
            batch.put(cf, key, value.to_owned());
        } else {
            batch.delete(cf, step.strip_prefix('-').expect("a step is a put or a delete"));
        }
    }
    store.write(batch, false).unwrap();
}

fn scan(snapshot: &dyn KvSnapshot, cf: Cf, from: &str, to: &str, reverse: bool) -> String {
    let mut scan = snapshot.scan(cf, from.as_bytes(), to.as_bytes(), reverse);
    let mut found = Vec::new();
    while let Some((key, value)) = scan.next().unwrap() {
        found.push(format!("{}={}", String::from_utf8_lossy(key), String::from_utf8_lossy(value)));
    }
    assert!(scan.next().unwrap().is_none(), "a scan that ended stays ended");
    found.join(" ")
}

fn all(store: &dyn KvStore, cf: Cf) -> String {
    scan(&*store.snapshot(), cf, "", "~", false)
}

#[test]
fn zstd_compressed_tables_are_readable() {
    let dir = TempDir::new().unwrap();
    let mut options = rocksdb::Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_compression_type(rocksdb::DBCompressionType::Zstd);
    let families =
        ["a", "b"].map(|name| rocksdb::ColumnFamilyDescriptor::new(name, options.clone()));
    let former = rocksdb::DB::open_cf_descriptors(&options, dir.path(), families).unwrap();
    let family = former.cf_handle("a").unwrap();
    (0..2_000)
        .for_each(|n| former.put_cf(family, format!("{n:05}"), "a text that is packed").unwrap());
    former.flush_cf(family).unwrap();
    drop(former);
    let store = open(dir.path(), WalMode::None);
    let expected: Vec<String> =
        (0..2_000).map(|n| format!("{n:05}=a text that is packed")).collect();
    assert_eq!(all(&*store, A), expected.join(" "));
}

/// Covers ranges with few, many or all keys deleted within and between them.
#[test]
fn scan_ranges_equals_a_scan_of_each_range() {
    let (store, _dir) = store();
    let keys = 20_000;
    let mut batch = WriteBatch::new();
    (0..keys).for_each(|n| batch.put(A, format!("{n:05}"), format!("v{n}")));
    store.write(batch, false).unwrap();
    store.flush().unwrap();
    let mut batch = WriteBatch::new();
    let is_removed =
        |n: &i32| (1_000..7_000).contains(n) || (8_000..13_500).contains(n) || n % 3 == 0;
    (0..keys).filter(is_removed).for_each(|n| batch.delete(A, format!("{n:05}")));
    store.write(batch, false).unwrap();
    let snapshot = store.snapshot();
    let key = |n: i32| format!("{n:05}").into_bytes();
    let bounds =
        |of: &[(i32, i32)]| of.iter().map(|(from, to)| (key(*from), key(*to))).collect::<Vec<_>>();
    let in_memory = snapshot.in_memory();
    let error = in_memory.scan_ranges(A, bounds(&[(1_000, 7_010)])).next().unwrap_err();
    assert_eq!(error.kind, StoreErrorKind::NotInMemory);
    for (ranges, pairs) in [
        (&[(0, 10), (10, 12), (500, 501), (900, 7_100), (7_100, 7_103)][..], 144),
        (&[(5, 8), (990, 1_000), (14_000, 14_010)], 15),
        (&[(5, 8), (2_000, 2_010), (3_000, 9_000), (9_001, 9_002), (13_600, 13_603)], 671),
        (&[(3, 4), (19_999, 30_000), (40_000, 50_000)], 1),
        (&[(1_000, 1_500), (2_000, 6_999)], 0),
        (&[(7, 7)], 0),
        (&[], 0),
    ] {
        let mut expected = Vec::new();
        for (from, to) in bounds(ranges) {
            let mut scan = snapshot.scan(A, &from, &to, false);
            while let Some((key, value)) = scan.next().unwrap() {
                expected.push((key.to_vec(), value.to_vec()));
            }
        }
        assert_eq!(expected.len(), pairs, "{ranges:?}");
        let mut found = Vec::new();
        let mut scan = snapshot.scan_ranges(A, bounds(ranges));
        while let Some((key, value)) = scan.next().unwrap() {
            found.push((key.to_vec(), value.to_vec()));
        }
        assert!(scan.next().unwrap().is_none(), "a scan that ended stays ended");
        assert_eq!(found, expected, "{ranges:?}");
    }
}

/// A multi-get matches single gets at the snapshot, for keys in memtables and tables, including
/// deleted and overwritten ones.
#[test]
fn get_many_equals_single_gets() {
    let (store, _dir) = store();
    write(&*store, "a=1 b=2 c=3 d=4 B:a=other");
    store.flush().unwrap();
    write(&*store, "b=5 -c e=6");
    let snapshot = store.snapshot();
    write(&*store, "a=7 -b d=8 f=9");
    let keys = ["f", "e", "b", "x", "a", "c", "d", "a"].map(str::as_bytes);
    let found = snapshot.get_many(A, &keys).unwrap();
    let each: Vec<_> = keys.iter().map(|key| snapshot.get(A, key).unwrap()).collect();
    assert_eq!(found, each);
    let text = found
        .into_iter()
        .map(|value| value.map_or("-".into(), |value| String::from_utf8(value).unwrap()));
    assert_eq!(text.collect::<Vec<_>>(), ["-", "6", "5", "-", "1", "-", "4", "1"]);
    assert_eq!(snapshot.get_many(B, &keys[4..5]).unwrap(), [Some(b"other".to_vec())]);
    assert_eq!(snapshot.get_many(A, &[]).unwrap(), Vec::<Option<Vec<u8>>>::new());
}

/// Several threads write batches of puts and range deletes, which RocksDB inserts into the memtable
/// concurrently.
#[test]
fn range_deletes_work_beside_concurrent_writes() {
    const THREADS: usize = 4;
    const BATCHES: usize = 400;
    let (store, _dir) = store();
    std::thread::scope(|scope| {
        for thread in 0..THREADS {
            let store = &*store;
            scope.spawn(move || {
                for n in 0..BATCHES {
                    let (kept, gone) = (format!("{thread}k{n:03}"), format!("{thread}g{n:03}"));
                    write(
                        store,
                        &format!("{kept}=1 {gone}a=1 {gone}b=1 {gone}..{gone}z {kept}x=2"),
                    );
                }
            });
        }
    });
    let key = |thread, n| format!("{thread}k{n:03}=1 {thread}k{n:03}x=2");
    let expected: Vec<_> =
        (0..THREADS).flat_map(|thread| (0..BATCHES).map(move |n| key(thread, n))).collect();
    assert!(all(&*store, A) == expected.join(" "), "a key is lost, or one that went is there");
    store.flush().unwrap();
    assert!(all(&*store, A) == expected.join(" "), "the same, in a table");
}

#[test]
fn batch_applies_later_writes_over_earlier_ones() {
    for (steps, left) in [
        ("a=1 a=2", "a=2"),
        ("a=1 -a", ""),
        ("-a a=1", "a=1"),
        ("a..c a=1", "a=1"),
        ("a=1 b=1 c=1 a..c", "c=1"),
        ("a=1 a..c b=2", "b=2"),
        ("a=1 B:a..c", "a=1"),
    ] {
        let (store, _dir) = store();
        write(&*store, "a=0 b=0");
        store.flush().unwrap();
        write(&*store, "-a -b");
        write(&*store, steps);
        assert_eq!(all(&*store, A), left, "{steps}");
        store.flush().unwrap();
        assert_eq!(all(&*store, A), left, "{steps}, flushed");
    }
}

#[test]
fn snapshot_does_not_see_later_writes() {
    let (store, _dir) = store();
    write(&*store, "a=1 b=1 B:x=1");
    let before = store.snapshot();
    write(&*store, "a=2 -b c=2 B:x..z");
    store.flush().unwrap();
    assert_eq!(scan(&*before, A, "", "~", false), "a=1 b=1");
    assert_eq!(before.get(B, b"x").unwrap().as_deref(), Some(&b"1"[..]));
    assert_eq!(all(&*store, A), "a=2 c=2");
    assert_eq!(store.get(B, b"x").unwrap(), None);
    // A snapshot keeps the store open.
    drop(store);
    assert_eq!(scan(&*before, A, "", "~", true), "b=1 a=1");
}

#[test]
fn scans_keep_to_their_bounds() {
    let (store, _dir) = store();
    write(&*store, "a=1 b=2 ba=3 c=4 B:b=9");
    for (from, to, forward) in [
        ("", "~", "a=1 b=2 ba=3 c=4"),
        ("a", "c", "a=1 b=2 ba=3"),
        ("b", "b", ""),
        ("b", "b\0", "b=2"),
        ("c", "a", ""),
        ("aa", "bb", "b=2 ba=3"),
        ("d", "~", ""),
        ("", "a", ""),
    ] {
        let snapshot = store.snapshot();
        assert_eq!(scan(&*snapshot, A, from, to, false), forward, "{from:?}..{to:?}");
        let backward: Vec<&str> = forward.split_whitespace().rev().collect();
        assert_eq!(
            scan(&*snapshot, A, from, to, true),
            backward.join(" "),
            "{from:?}..{to:?} backward"
        );
    }
}

/// A crash keeps nothing before a flush, and all column families after it.
#[test]
fn flush_makes_writes_durable_without_a_wal() {
    let (store, dir) = store();
    let durable =
        || store.get_durable(A, b"a").unwrap().map(|value| String::from_utf8(value).unwrap());
    let survives = || {
        let copy = TempDir::new().unwrap();
        copy_dir(dir.path(), copy.path());
        let copy = open(copy.path(), WalMode::None);
        (all(&*copy, A), all(&*copy, B))
    };
    write(&*store, "a=1 B:b=1");
    assert_eq!((durable(), survives()), (None, (String::new(), String::new())));
    store.flush().unwrap();
    assert_eq!((durable(), survives()), (Some("1".into()), ("a=1".into(), "b=1".into())));
    write(&*store, "a=2 B:b=2");
    assert_eq!((durable(), survives()), (Some("1".into()), ("a=1".into(), "b=1".into())));
    assert_eq!(store.get(A, b"a").unwrap().as_deref(), Some(&b"2"[..]));
    store.flush().unwrap();
    assert_eq!((durable(), survives()), (Some("2".into()), ("a=2".into(), "b=2".into())));
    assert_eq!(store.write(WriteBatch::new(), true).unwrap_err().kind, StoreErrorKind::Misuse);
}

#[test]
fn large_memtables_flush_late_into_compressed_tables() {
    let dir = TempDir::new().unwrap();
    let env = RocksEnv::new(1 << 20).with_state_memtables(64 << 20);
    let store = env.open(dir.path(), &spec(WalMode::None)).unwrap();
    for n in 0..400u64 {
        let mut batch = WriteBatch::new();
        batch.put(A, n.to_be_bytes(), vec![n as u8; 16 << 10]);
        store.write(batch, false).unwrap();
    }
    let table_bytes = || store.figures().iter().find(|(name, _)| *name == "sst_bytes").unwrap().1;
    assert_eq!(table_bytes(), 0.0);
    store.flush().unwrap();
    assert!((1.0..1e6).contains(&table_bytes()), "{}", table_bytes());
}

/// A full write buffer of one family flushes all of them: otherwise the counters could be durable
/// ahead of the documents.
#[test]
fn flush_covers_all_column_families_at_once() {
    let (store, dir) = store();
    let mut batch = WriteBatch::new();
    batch.put(B, "last", "0");
    store.write(batch, false).unwrap();
    for n in 0..400u64 {
        let mut batch = WriteBatch::new();
        batch.put(A, n.to_be_bytes(), vec![n as u8; 16 << 10]);
        batch.put(B, "last", n.to_string());
        store.write(batch, false).unwrap();
    }
    let deadline = std::time::Duration::from_secs(20);
    for _ in 0..deadline.as_millis() / 20 {
        if store.get_durable(B, b"last").unwrap().is_some() {
            break;
        }
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
    let durable: u64 = String::from_utf8(store.get_durable(B, b"last").unwrap().unwrap())
        .unwrap()
        .parse()
        .unwrap();
    let copy = TempDir::new().unwrap();
    copy_dir(dir.path(), copy.path());
    let copy = open(copy.path(), WalMode::None);
    let last: u64 =
        String::from_utf8(copy.get(B, b"last").unwrap().unwrap()).unwrap().parse().unwrap();
    assert!(durable <= last, "{durable} was called durable and {last} survived");
    let mut held = 0;
    let snapshot = copy.snapshot();
    let mut scan = snapshot.scan(A, b"", &[255; 9], false);
    while scan.next().unwrap().is_some() {
        held += 1;
    }
    assert_eq!(held, last + 1, "both families end at the same batch");
}

#[test]
fn wal_keeps_synced_writes() {
    let dir = TempDir::new().unwrap();
    let store = open(dir.path(), WalMode::WriteAhead);
    let mut batch = WriteBatch::new();
    batch.put(A, "a", "1");
    batch.put(B, "b", "1");
    store.write(batch, true).unwrap();
    let copy = TempDir::new().unwrap();
    copy_dir(dir.path(), copy.path());
    let copy = open(copy.path(), WalMode::WriteAhead);
    assert_eq!((all(&*copy, A), all(&*copy, B)), ("a=1".into(), "b=1".into()));
}

#[test]
fn checkpoint_contains_all_earlier_writes() {
    for logging in [WalMode::None, WalMode::WriteAhead] {
        let dir = TempDir::new().unwrap();
        let store = open(dir.path(), logging);
        write(&*store, "a=1 B:b=1");
        store.flush().unwrap();
        write(&*store, "a=2 c=2 B:b..c");
        let copy = dir.path().join("copy");
        store.checkpoint(&copy).unwrap();
        write(&*store, "a=3");
        assert!(store.checkpoint(&copy).is_err(), "the folder exists");
        let read = RocksEnv::new(1 << 20).open_read_only(&copy, &spec(logging)).unwrap();
        assert_eq!((all(&*read, A), all(&*read, B)), ("a=2 c=2".into(), String::new()));
        if logging == WalMode::None {
            assert_eq!(
                store.get_durable(A, b"a").unwrap().as_deref(),
                Some(&b"2"[..]),
                "a checkpoint flushes"
            );
        }
        assert_eq!(all(&*store, A), "a=3 c=2", "the store is unharmed");
    }
}

#[test]
fn open_errors_name_their_kind() {
    let (store, dir) = store();
    let env = RocksEnv::new(1 << 20);
    let kind =
        |result: crate::storage::kv::Result<Arc<dyn KvStore>>| result.map(|_| ()).unwrap_err().kind;
    assert_eq!(
        kind(env.open(dir.path(), &spec(WalMode::None))),
        StoreErrorKind::Busy,
        "it is open already"
    );
    assert_eq!(store.get(Cf(9), b"a").unwrap_err().kind, StoreErrorKind::Misuse);
    assert_eq!(
        store.snapshot().scan(Cf(9), b"a", b"b", false).next().unwrap_err().kind,
        StoreErrorKind::Misuse
    );
    let nowhere = dir.path().join("nowhere");
    assert!(env.open_read_only(&nowhere, &spec(WalMode::None)).is_err(), "reading makes no store");
    assert!(!nowhere.join("CURRENT").exists());
    drop(store);
    env.open(dir.path(), &spec(WalMode::None)).unwrap();
}

/// Found by the fault harness, model × corrupt, seed 301: RocksDB reads such a record for ever.
#[test]
fn wal_with_a_recycled_record_is_refused() {
    let dir = TempDir::new().unwrap();
    let store = open(dir.path(), WalMode::WriteAhead);
    write(&*store, "one=1");
    write(&*store, "two=2");
    let files = std::fs::read_dir(dir.path())
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let logs: Vec<String> =
        files.filter(|name| name.starts_with("MANIFEST-") || name.ends_with(".log")).collect();
    assert!(logs.len() >= 2, "{logs:?}");
    for name in logs {
        let copy = TempDir::new().unwrap();
        copy_dir(dir.path(), copy.path());
        let path = copy.path().join(&name);
        let mut bytes = std::fs::read(&path).unwrap();
        // The second record: the first one's length is in its fifth and sixth byte.
        let second = 7 + usize::from(u16::from_le_bytes([bytes[4], bytes[5]]));
        bytes[second + 6] ^= 4;
        std::fs::write(&path, bytes).unwrap();
        for opened in [
            RocksEnv::new(1 << 20).open(copy.path(), &spec(WalMode::WriteAhead)),
            RocksEnv::new(1 << 20).open_read_only(copy.path(), &spec(WalMode::WriteAhead)),
        ] {
            let error = opened.err().unwrap_or_else(|| panic!("{name} was opened"));
            assert_eq!(error.kind, StoreErrorKind::Corruption, "{name}: {error}");
        }
    }
}

#[test]
fn loaded_pairs_lie_between_those_that_were_written() {
    let ((source, _a), (target, dir)) = (store(), store());
    write(&*source, "c=3 d=4 e=5");
    write(&*target, "a=1 z=9 B:c=0");
    let snapshot = source.snapshot();
    for (from, to) in [(b"d", b"f"), (b"c", b"d"), (b"x", b"y")] {
        target.load(A, &mut *snapshot.scan(A, from, to, false)).unwrap();
    }
    assert_eq!((&*all(&*target, A), &*all(&*target, B)), ("a=1 c=3 d=4 e=5 z=9", "c=0"));
    target.flush().unwrap();
    drop(target);
    assert_eq!(all(&*open(dir.path(), WalMode::None), A), "a=1 c=3 d=4 e=5 z=9");
}

#[test]
fn compaction_backlog_counts_flushed_tables_beyond_the_usual() {
    let dir = TempDir::new().unwrap();
    let (env, spec) = (RocksEnv::new(1 << 20), spec(WalMode::None));
    let families = RocksEnv::build_descriptors(&spec, &env.cache, None);
    let db = rocksdb::DB::open_cf_descriptors(&env.options(&spec), dir.path(), families).unwrap();
    let store = super::RocksStore::new(db, &spec);
    let set_paused = |paused| {
        let option = [("disable_auto_compactions", paused)];
        store.db.set_options_cf(store.family(B).unwrap(), &option).unwrap();
    };
    set_paused("true");
    let backlog_after_flush = |_| {
        write(&store, "B:a=1 B:z=1");
        store.flush().unwrap();
        store.compaction_backlog()
    };
    assert_eq!((0..9).map(backlog_after_flush).collect::<Vec<_>>(), [0, 0, 0, 0, 0, 0, 1, 2, 3]);
    set_paused("false");
    store.wait_for_compactions();
    assert_eq!(store.compaction_backlog(), 0);
}

fn list_tables(dir: &Path) -> BTreeSet<PathBuf> {
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|extension| extension == "sst")).collect()
}

/// LZ4 cannot compress random hexadecimal digits, such as those of UUIDs.
#[test]
fn last_level_compresses_hexadecimal_text() {
    let (store, dir) = store();
    let mut random = crate::testing::SeededRandom::new(1);
    for table in 0..4 {
        for key in 0..100 {
            let digits: String = (0..1_000).map(|_| format!("{:x}", random.below(16))).collect();
            write(&*store, &format!("{key}-{table}={digits}"));
        }
        store.flush().unwrap();
    }
    store.wait_for_compactions();
    let bytes: u64 = list_tables(dir.path()).iter().map(|it| it.metadata().unwrap().len()).sum();
    assert!(bytes < 260_000, "400,000 digits take {bytes} bytes");
}

/// The access pattern of the Raft log: ascending keys, snapshots for reads, and a discarded prefix.
#[test]
fn log_tables_are_deleted_whole_and_never_rewritten() {
    let dir = TempDir::new().unwrap();
    let store = open(dir.path(), WalMode::WriteAhead);
    let mut created = BTreeSet::new();
    for table in 0..12 {
        write(&*store, &format!("{table:02}a=1 {table:02}z=1"));
        store.flush().unwrap();
        created.extend(list_tables(dir.path()));
        drop(store.snapshot());
        store.wait_for_compactions();
    }
    assert_eq!((created.len(), &list_tables(dir.path())), (12, &created));

    for (last, deleted, first) in [("00a", 0, "00a"), ("04y", 4, "04a"), ("04z", 5, "05a")] {
        store.discard_files(A, b"", last.as_bytes()).unwrap();
        store.wait_for_compactions();
        let expected: BTreeSet<_> = created.iter().skip(deleted).cloned().collect();
        assert_eq!(list_tables(dir.path()), expected, "{last}");
        assert!(all(&*store, A).starts_with(first), "{last}");
    }
}

#[test]
fn a_quiet_family_does_not_keep_flushed_write_ahead_logs() {
    let dir = TempDir::new().unwrap();
    let store = open(dir.path(), WalMode::WriteAhead);
    let value = "x".repeat(64 << 10);
    for key in 0..320 {
        write(&*store, &format!("{key:03}={value} B:position={key}"));
    }
    drop(store);
    let files = std::fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().path());
    let logs = files.filter(|path| path.extension().is_some_and(|it| it == "log"));
    let bytes: u64 = logs.map(|path| path.metadata().unwrap().len()).sum();
    assert!(bytes < 10 << 20, "{bytes} bytes remain of 20 MiB");
}
