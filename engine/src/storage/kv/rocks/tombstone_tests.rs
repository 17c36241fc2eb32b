//! Scans over deleted keys: their results, and their cost in skipped keys.
//!
//! `A` and `B` are column families.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::range_tracker::RangeTracker;
use super::scan::ScanOrder::{self, Ascending, Descending};
use super::tests::{A, B, store, write};
use crate::storage::kv::{KvScan, KvSnapshot, KvStore, WriteBatch};

const ALL: Range<u32> = 0..u32::MAX;

fn key(number: u32) -> Vec<u8> {
    number.to_be_bytes().to_vec()
}

fn put(store: &dyn KvStore, numbers: impl IntoIterator<Item = u32>) {
    let mut batch = WriteBatch::new();
    numbers.into_iter().for_each(|number| batch.put(A, key(number), "value"));
    store.write(batch, false).unwrap();
}

fn delete(store: &dyn KvStore, numbers: impl IntoIterator<Item = u32>) {
    let mut batch = WriteBatch::new();
    numbers.into_iter().for_each(|number| batch.delete(A, key(number)));
    store.write(batch, false).unwrap();
}

fn collect(mut scan: Box<dyn KvScan + '_>) -> Vec<u32> {
    let mut numbers = Vec::new();
    while let Some((key, _)) = scan.next().unwrap() {
        numbers.push(u32::from_be_bytes(key.try_into().unwrap()));
    }
    numbers
}

/// Returns the keys in ascending order, whatever the order of the scan.
fn scan(snapshot: &dyn KvSnapshot, range: Range<u32>, order: ScanOrder) -> Vec<u32> {
    let reverse = matches!(order, Descending);
    let mut numbers = collect(snapshot.scan(A, &key(range.start), &key(range.end), reverse));
    if reverse {
        numbers.reverse();
    }
    numbers
}

#[test]
fn polling_a_queue_does_not_pay_for_finished_jobs() {
    let in_order: fn(u32) -> u32 = |job| job;
    let scattered: fn(u32) -> u32 = |job| job.wrapping_mul(2_654_435_761);
    for job_key in [in_order, scattered] {
        let (store, _dir) = store();
        for round in 0..30 {
            let jobs = (round * 200..(round + 1) * 200).map(job_key);
            put(&*store, jobs.clone());
            delete(&*store, jobs);
            assert!(scan(&*store.snapshot(), ALL, Ascending).is_empty());
            let skipped = store.take_skipped_keys();
            // The first scan skips 200 tombstones and their 200 values. Later ones know that the
            // range is empty, and seek past it.
            let expected = if round == 0 { 400..500 } else { 0..50 };
            assert!(expected.contains(&skipped), "round {round} skipped {skipped} keys");
        }
    }
}

#[test]
fn old_index_entries_of_a_hot_row_are_skipped_once() {
    for order in [Ascending, Descending] {
        let (store, _dir) = store();
        put(&*store, [1, 2, 100]);
        let mut snapshot = store.snapshot();
        for entry in (100..5_000).step_by(100) {
            // The scan uses a snapshot that writes have overtaken.
            put(&*store, entry + 1..=entry + 100);
            delete(&*store, entry..entry + 100);
            assert_eq!(scan(&*snapshot, ALL, order), [1, 2, entry]);
            let skipped = store.take_skipped_keys();
            assert!(skipped < 600, "skipped {skipped} keys at entry {entry}");
            snapshot = store.snapshot();
        }
    }
}

#[test]
fn scans_of_any_snapshot_equal_a_model() {
    const KEYS: u32 = 600;
    for seed in 0..8 {
        let mut random = SmallRng::seed_from_u64(seed);
        let (store, _dir) = store();
        let mut live = BTreeSet::new();
        let mut snapshots: Vec<(Arc<dyn KvSnapshot>, BTreeSet<u32>)> = Vec::new();
        for step in 0..300 {
            let mut batch = WriteBatch::new();
            for _ in 0..random.random_range(1..5) {
                let first = random.random_range(0..KEYS);
                let end = first + [1, 2, 150][random.random_range(0..3)];
                // Sparse puts and dense deletes leave long runs of tombstones between live keys.
                match random.random_range(0..10) {
                    0..4 => (first..end).step_by(45).for_each(|number| {
                        batch.put(A, key(number), "value");
                        live.insert(number);
                    }),
                    4..8 => (first..end).for_each(|number| {
                        batch.delete(A, key(number));
                        live.remove(&number);
                    }),
                    8 => (first..end).for_each(|number| batch.delete(B, key(number))),
                    _ => {
                        batch.delete_range(A, key(first), key(end));
                        live.retain(|number| !(first..end).contains(number));
                    }
                }
            }
            store.write(batch, false).unwrap();
            if step % 100 == 50 {
                store.flush().unwrap();
            }
            snapshots.push((store.snapshot(), live.clone()));
            if snapshots.len() > 4 {
                snapshots.remove(random.random_range(0..4));
            }
            let (snapshot, model) = &snapshots[random.random_range(0..snapshots.len())];
            let from = random.random_range(0..KEYS);
            let to = from + random.random_range(0..KEYS);
            let middle = from.midpoint(to);
            let halves = vec![(key(from), key(middle)), (key(middle), key(to))];
            let found = match random.random_range(0..3) {
                0 => scan(&**snapshot, from..to, Ascending),
                1 => scan(&**snapshot, from..to, Descending),
                _ => collect(snapshot.scan_ranges(A, halves)),
            };
            let expected: Vec<u32> = model.range(from..to).copied().collect();
            assert_eq!(found, expected, "seed {seed}, step {step}");
        }
    }
}

#[test]
fn concurrent_scans_always_find_a_moving_key() {
    let (store, _dir) = store();
    delete(&*store, 0..1_000);
    put(&*store, [0]);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for step in 0..5_000 {
                let mut batch = WriteBatch::new();
                batch.delete(A, key(step * 337 % 1_000));
                batch.put(A, key((step + 1) * 337 % 1_000), "value");
                store.write(batch, false).unwrap();
            }
        });
        while !writer.is_finished() {
            for order in [Ascending, Descending] {
                assert_eq!(scan(&*store.snapshot(), ALL, order).len(), 1);
            }
        }
    });
}

#[test]
fn key_of_a_write_in_progress_is_not_known_to_be_absent() {
    let tracker = RangeTracker::new(1);
    let take_snapshot = || tracker.track_snapshot(|| ()).1;
    let may_have_key = || take_snapshot().known(A).first_unknown(b"k", b"k\0").is_some();
    take_snapshot().record_empty(A, b"a", b"z");
    assert!(!may_have_key());
    let mut batch = WriteBatch::new();
    batch.put(A, "k", "value");
    let mut during = None;
    let write = || {
        assert!(may_have_key());
        during = Some(take_snapshot());
        Ok(())
    };
    tracker.track_write(&batch, write).unwrap();

    // A snapshot from during the write may lack the key, but must not hide it from later ones.
    during.unwrap().record_empty(A, b"a", b"z");
    assert!(may_have_key());
}

#[test]
fn old_snapshot_hides_neither_forgotten_puts_nor_loaded_keys() {
    let put_and_forget: fn(&dyn KvStore) = |store| {
        put(store, [70]);

        // Overflow the tracker's list of recent puts, so that it forgets key 70.
        put(store, 1_000..120_000);
    };
    let load: fn(&dyn KvStore) = |target| {
        let (source, _dir) = store();
        put(&*source, [70]);
        target.load(A, &mut *source.snapshot().scan(A, &key(0), &key(100), false)).unwrap();
    };
    for add_key in [put_and_forget, load] {
        let (store, _dir) = store();
        put(&*store, 0..100);
        // Keeps compactions from dropping the tombstones.
        let _pinned = store.snapshot();
        delete(&*store, 0..100);
        let old = store.snapshot();
        assert!(scan(&*store.snapshot(), 0..100, Ascending).is_empty());
        add_key(&*store);
        assert!(scan(&*old, 0..100, Ascending).is_empty());
        assert_eq!(scan(&*store.snapshot(), 0..100, Ascending), [70]);
    }
}

#[test]
fn flush_starts_a_compaction_of_scattered_tombstones() {
    let (store, _dir) = store();
    put(&*store, 0..10_000);
    store.flush().unwrap();
    delete(&*store, (0..10_000).filter(|number| number % 10 != 0));
    store.flush().unwrap();
    store.wait_for_compactions();
    assert_eq!(scan(&*store.snapshot(), ALL, Ascending).len(), 1_000);
    assert_eq!(store.take_skipped_keys(), 0);
}

#[test]
fn compact_removes_deleted_keys_from_all_files() {
    let (store, _dir) = store();
    put(&*store, 0..10);
    let pinned = store.snapshot();
    delete(&*store, 0..9);
    store.compact(A, &key(0), &key(10)).unwrap();
    assert_eq!(scan(&*pinned, ALL, Ascending).len(), 10);
    drop(pinned);
    store.compact(A, &key(0), &key(10)).unwrap();
    store.take_skipped_keys();
    assert_eq!(scan(&*store.snapshot(), ALL, Ascending), [9]);
    assert_eq!(store.take_skipped_keys(), 0);
}

#[test]
fn deleted_keys_can_be_erased_from_the_manifest() {
    const SECRET: &str = "ann@example.com";
    let (store, dir) = store();
    let is_in_manifest = || {
        let name = std::fs::read_to_string(dir.path().join("CURRENT")).unwrap();
        let manifest = std::fs::read(dir.path().join(name.trim())).unwrap();
        String::from_utf8_lossy(&manifest).contains(SECRET)
    };
    write(&*store, &format!("{SECRET}=1"));
    store.flush().unwrap();
    assert!(is_in_manifest());
    write(&*store, &format!("-{SECRET}"));
    store.compact(A, b"a", b"b").unwrap();
    store.forget_deleted_files().unwrap();
    assert!(!is_in_manifest());
}

#[test]
fn estimate_of_unflushed_pairs_omits_deleted_ones() {
    let (store, _dir) = store();
    put(&*store, 0..2_000);
    delete(&*store, 0..1_900);
    let unflushed = store.snapshot().unflushed_between(A, &key(0), &key(2_000)).unwrap();
    assert!((1..=100).contains(&unflushed.pairs), "{unflushed:?}");
}
