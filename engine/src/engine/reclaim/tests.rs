//! Space returns after deletions and drops, and no reader, checkpoint or crash loses data by it.

use aerodb_proto::command::Op;
use aerodb_proto::{AdvanceWatermarks, Watermark};

use super::{CompactionResult, Engine};
use crate::catalog::vacuum::VacuumScope;
use crate::engine::VacuumCursor;
use crate::storage::kv::{KvSnapshot, WriteBatch};
use crate::storage::state::{DOC, INDEX, keys};
use crate::testing::{self, SeededRandom, TestLeader, command, create_index, delete, put};

const ROWS: usize = 64;
/// The random bytes in each row, which compression cannot shrink.
const ROW_BYTES: u64 = 8 << 10;
const TABLE_BYTES: u64 = ROWS as u64 * ROW_BYTES;
/// The ID of the collection `c`.
const COLLECTION: u32 = 2;

fn write_rows(leader: &mut TestLeader, seed: u64) {
    let mut dice = SeededRandom::new(seed);
    for id in 0..ROWS {
        let body: String = (0..ROW_BYTES).map(|_| format!("{:02x}", dice.below(256))).collect();
        leader.submit(&put("c", &id.to_string(), &format!(r#"{{"body":"{body}"}}"#)));
    }
}

fn vacuum(engine: &Engine, spare_bytes: u64) -> CompactionResult {
    let mut cursor = VacuumCursor::new(&VacuumScope::Database);
    loop {
        match engine.vacuum_batch(&mut cursor, spare_bytes).unwrap() {
            CompactionResult::Compacted => {}
            result => return result,
        }
    }
}

/// A leader whose rows of `c` have a file of their own in the last level.
fn load() -> TestLeader {
    let mut leader = TestLeader::new();
    let store = leader.node.engine().current().store.clone();
    store.compact(DOC, &[], &[u8::MAX]).unwrap();
    write_rows(&mut leader, 0);
    leader.node.engine().current().forget_view();
    let from = keys::collection_prefix(COLLECTION);
    let to = keys::collection_end(COLLECTION);
    store.compact(DOC, &from, &to).unwrap();
    let files = &store.list_files()[DOC.index()];
    assert!(files.levels.iter().flatten().any(|file| file.keys.start().starts_with(&from)));
    leader
}

fn expire_history(leader: &mut TestLeader) {
    let revision = leader.node.view().revision();
    let watermarks = vec![Watermark { collection_id: COLLECTION, revision }];
    leader.submit(&command(Op::AdvanceWatermarks(AdvanceWatermarks { watermarks })));
    collect(leader.node.engine());
}

fn collect(engine: &Engine) {
    while engine.collect_batch().unwrap() {}
}

fn reclaim(engine: &Engine, spare_bytes: u64) -> CompactionResult {
    engine.flush().unwrap();
    for _ in 0..100 {
        match engine.reclaim_batch(&engine.find_dead_data().unwrap(), spare_bytes).unwrap() {
            CompactionResult::Compacted => {}
            result => return result,
        }
    }
    panic!("the compactions never end");
}

fn count_file_bytes(engine: &Engine) -> u64 {
    engine.current().store.list_files().iter().map(|family| family.count_bytes()).sum()
}

fn count_rows(snapshot: &dyn KvSnapshot) -> usize {
    let from = keys::collection_prefix(COLLECTION);
    let to = keys::collection_end(COLLECTION);
    let mut scan = snapshot.scan(DOC, &from, &to, false);
    std::iter::from_fn(|| scan.next().unwrap().map(drop)).count()
}

#[test]
fn overwritten_rows_are_reclaimed_after_a_restart() {
    let mut leader = load();
    for seed in 1..=3 {
        write_rows(&mut leader, seed);
        leader.node.engine().flush().unwrap();
    }
    let space = leader.node.engine().measure_space().unwrap();
    assert!(space.history > 3 * TABLE_BYTES && space.dead > 2 * TABLE_BYTES, "{space:?}");
    expire_history(&mut leader);
    assert!(leader.node.engine().estimate_unflushed_dead_bytes() > 3 * TABLE_BYTES);
    leader.node.engine().flush().unwrap();
    let digest = leader.node.digest();

    leader.node.crash();
    let engine = leader.node.engine();
    assert_eq!(reclaim(engine, u64::MAX), CompactionResult::Finished);
    assert!(count_file_bytes(engine) < TABLE_BYTES * 3 / 2, "{:?}", engine.measure_space());
    assert_eq!(leader.node.digest(), digest);
}

#[test]
fn versions_that_a_reader_kept_are_reclaimed_once_it_has_finished() {
    let mut leader = load();
    let engine = leader.node.engine().clone();
    let reader = leader.node.view();
    write_rows(&mut leader, 1);
    expire_history(&mut leader);
    assert_eq!(vacuum(&engine, u64::MAX), CompactionResult::Finished);
    assert_eq!(reclaim(&engine, u64::MAX), CompactionResult::Finished);
    assert!(count_file_bytes(&engine) > 2 * TABLE_BYTES);
    drop(reader);
    assert_eq!(reclaim(&engine, u64::MAX), CompactionResult::Finished);
    assert!(count_file_bytes(&engine) < TABLE_BYTES * 3 / 2, "{:?}", engine.measure_space());
}

#[test]
fn a_compaction_needs_space_only_for_live_rows() {
    for compact in [reclaim, vacuum] {
        let mut leader = load();
        let engine = leader.node.engine().clone();
        let mut delete_rows = |ids: std::ops::Range<usize>| {
            for id in ids {
                leader.submit(&delete("c", &id.to_string()));
            }
            expire_history(&mut leader);
        };
        delete_rows(0..ROWS / 2);
        assert_eq!(compact(&engine, TABLE_BYTES / 4), CompactionResult::NeedsSpace);
        delete_rows(ROWS / 2..ROWS);
        assert_eq!(compact(&engine, TABLE_BYTES / 4), CompactionResult::Finished);
        assert!(count_file_bytes(&engine) < TABLE_BYTES / 4, "{:?}", engine.measure_space());
    }
}

#[test]
fn deleting_every_other_row_frees_a_nearly_full_disk() {
    const DISK_BYTES: u64 = 80 << 20;
    const BATCH_ROWS: u64 = 64;
    let leader = TestLeader::new();
    let engine = leader.node.engine().clone();
    let store = engine.current().store.clone();
    let count_free_bytes = || DISK_BYTES - count_file_bytes(&engine);
    let key = |row: u64| [&keys::collection_prefix(COLLECTION)[..], &row.to_be_bytes()].concat();
    let mut dice = SeededRandom::new(0);
    let mut row_count = 0;
    while count_free_bytes() > DISK_BYTES * 3 / 10 {
        engine.adjust_compactions(count_free_bytes()).unwrap();
        let mut batch = WriteBatch::new();
        for row in row_count..row_count + BATCH_ROWS {
            let words = (0..ROW_BYTES / 8).flat_map(|_| dice.below(u64::MAX).to_le_bytes());
            batch.put(DOC, key(row), words.collect::<Vec<u8>>());
        }
        row_count += BATCH_ROWS;
        engine.write_raw(batch);
        engine.flush().unwrap();
        store.wait_for_compactions();
    }
    let full_bytes = count_file_bytes(&engine);

    let mut batch = WriteBatch::new();
    for row in (0..row_count).step_by(2) {
        batch.delete(DOC, key(row));
    }
    engine.write_raw(batch);
    assert_eq!(reclaim(&engine, count_free_bytes() * 3 / 4), CompactionResult::Finished);
    assert!(count_file_bytes(&engine) < full_bytes * 2 / 3, "{:?}", engine.measure_space());
}

#[test]
fn a_dropped_index_is_reclaimed() {
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", r#"{"name":"by_n","fields":["n"]}"#));
    leader.build(100);
    let engine = leader.node.engine().clone();
    let index = engine.catalog().indexes(COLLECTION)[0].definition.id;
    let mut dice = SeededRandom::new(0);
    let mut batch = WriteBatch::new();
    for number in 0..ROWS {
        let value: Vec<u8> = (0..ROW_BYTES).map(|_| dice.below(256) as u8).collect();
        batch.put(INDEX, keys::index_position(COLLECTION, index, &number.to_be_bytes()), value);
    }
    engine.write_raw(batch);
    vacuum(&engine, u64::MAX);
    assert!(engine.measure_space().unwrap().indexes >= TABLE_BYTES);
    leader.submit(&testing::drop_index("c", "by_n"));
    assert_eq!(reclaim(&engine, u64::MAX), CompactionResult::Finished);
    assert!(count_file_bytes(&engine) < TABLE_BYTES / 4, "{:?}", engine.measure_space());
}

#[test]
fn files_of_a_dropped_collection_outlast_its_readers_and_checkpoints() {
    let mut leader = load();
    let engine = leader.node.engine().clone();
    let copy = tempfile::tempdir().unwrap();
    let checkpoint = copy.path().join("checkpoint");
    engine.checkpoint(&checkpoint).unwrap();
    let digest = engine.digest_checkpoint(&checkpoint, &mut || {}).unwrap();
    let reader = leader.node.view();
    leader.submit(&testing::drop("c"));
    collect(&engine);
    assert_eq!(count_rows(reader.storage().0), ROWS);
    assert!(engine.measure_space().unwrap().dropped > TABLE_BYTES * 9 / 10);

    drop(reader);
    collect(&engine);
    assert!(count_file_bytes(&engine) < TABLE_BYTES / 4, "without any compaction");
    assert_eq!(engine.digest_checkpoint(&checkpoint, &mut || {}).unwrap(), digest);
}

#[test]
fn a_crash_never_restores_a_collection_without_its_files() {
    let mut leader = load();
    leader.submit(&testing::drop("c"));
    collect(leader.node.engine());
    assert!(count_file_bytes(leader.node.engine()) < TABLE_BYTES / 4);
    leader.node.crash();
    assert!(leader.node.view().collection("c").is_none());
    collect(leader.node.engine());
    assert_eq!(count_rows(leader.node.view().storage().0), 0);
}
