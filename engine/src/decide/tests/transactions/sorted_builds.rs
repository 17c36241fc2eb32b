//! Tests index builds that sort their entries and add them in key order, both online and inside a
//! transaction.
//!
//! An online build consists of batches, each of which is one `BuildIndex` command. The first
//! batches scan the table, and each later one adds a *run* of sorted entries. `interactive.rs`
//! describes the syntax of the scripts.

use aerodb_sql::testing::{FullDisk, MemoryDisk};
use aerodb_sql::{SortSpace, SpoolDisk};
use proto::IndexState;

use super::hidden::apply_hidden_batches;
use super::*;
use crate::query::view::{BuildPosition, IndexBuilder};
use crate::testing::{create_index, delete, drop_index, relate};

const PLAIN: &str = r#"{"name":"by_n","fields":["n"]}"#;
const UNIQUE: &str = r#"{"name":"by_n","fields":["n"],"unique":true}"#;

/// The table `c` has 80 rows with distinct values of `n`, which are not in the order of their IDs.
fn start_with_rows() -> TestClients {
    let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
    clients.play(
        "a insert into c select g::text, 100 + g * 37 % 101, g from generate_series(3, 80) g
         a commit",
    );
    clients.replace_builder(Arc::new(MemoryDisk));
    clients
}

impl TestClients {
    /// Discards the builder's sorted entries, as a failover does. The new builder spills to `disk`
    /// after a few rows.
    fn replace_builder(&mut self, disk: Arc<dyn SpoolDisk>) {
        self.leader.builder = IndexBuilder::with_space(SortSpace { disk, memory_bytes: 256 });
    }

    fn prepare_build_batch(&mut self) -> Option<proto::BuildIndex> {
        let view = self.leader.node.view();
        self.leader.builder.prepare_next(&view, 1).unwrap()
    }

    /// Builds until the table is sorted and the first run is applied.
    fn add_first_run(&mut self) {
        loop {
            let batch = self.prepare_build_batch().unwrap();
            let entry_count = batch.sorted.as_ref().unwrap().entry_count;
            self.leader.submit(&command(Op::BuildIndex(batch)));
            if entry_count > 0 {
                return;
            }
        }
    }

    /// Completes the build, and compares the index with the entries that its rows should have.
    #[track_caller]
    fn finish_build(mut self, expected: IndexState) {
        self.leader.build(1);
        let table = self.leader.node.view().collection("c").unwrap();
        let index = table.indexes.last().unwrap();
        assert_eq!((index.state(), index.lacks_entries), (expected, false), "{index:?}");
        self.finish();
    }
}

#[test]
fn an_index_built_during_writes_and_failovers_equals_a_fresh_one() {
    let free: Arc<dyn SpoolDisk> = Arc::new(MemoryDisk);
    let full: Arc<dyn SpoolDisk> = Arc::new(FullDisk);
    for (seed, definition, disk) in
        [(1, PLAIN, &free), (2, UNIQUE, &free), (3, PLAIN, &full), (4, UNIQUE, &full)]
    {
        let mut random = SeededRandom::new(seed);
        let mut clients = start_with_rows();
        clients.replace_builder(Arc::clone(disk));
        clients.leader.submit(&create_index("c", definition));
        let mut unused_value = 1_000;
        let mut reported = 0;
        while let Some(batch) = clients.prepare_build_batch() {
            assert!(batch.sorted.is_some());
            let view = clients.leader.node.view();
            let table = view.collection("c").unwrap();
            assert_eq!(view.index_problems(&table).unwrap(), [""; 0]);
            let built = view.indexes(&table).unwrap().last().unwrap().built_documents.unwrap();
            assert!(built >= reported);
            reported = built;

            let following = BuildPosition::following(&batch).and_then(|position| {
                clients.leader.builder.prepare_at(&view, position, 1).unwrap()
            });
            for batch in std::iter::once(batch).chain(following) {
                unused_value += 1;
                let id = random.below(90);
                let write = match random.below(4) {
                    0 => format!("delete from c where id = '{id}'"),
                    1 => format!("insert into c (id, n) values ('{id}', {unused_value})"),
                    2 => format!("update c set n = {unused_value} where id = '{id}'"),
                    _ => format!("update c set code = {unused_value} where id = '{id}'"),
                };
                clients.leader.decide(&script(&[write.as_str()]));
                if random.once_in(2) {
                    clients.apply();
                }
                // Drop one in six batches, as if its command had been lost.
                if !random.once_in(6) {
                    clients.leader.decide(&command(Op::BuildIndex(batch)));
                }
            }
            clients.apply();
            if random.once_in(6) {
                clients.leader.new_term();
                clients.replace_builder(Arc::clone(disk));
            }
        }
        assert!(reported > 0);
        clients.finish_build(IndexState::Ready);
    }
}

#[test]
fn a_build_pauses_for_a_large_transaction() {
    for end in ["a commit", "a rollback"] {
        let disks: [Arc<dyn SpoolDisk>; 2] = [Arc::new(MemoryDisk), Arc::new(FullDisk)];
        for disk in disks {
            let mut clients = start_with_rows();
            clients.replace_builder(disk);
            clients.leader.submit(&create_index("c", PLAIN));
            for _ in 0..6 {
                let batch = clients.prepare_build_batch().unwrap();
                clients.leader.submit(&command(Op::BuildIndex(batch)));
            }
            let prepared = clients.prepare_build_batch().unwrap();
            clients.play("a update c set n = n + 1000 where code % 2 = 0");
            let view = clients.leader.node.view();
            let position = BuildPosition::following(&prepared).unwrap();
            assert!(clients.leader.builder.prepare_at(&view, position, 1).unwrap().is_none());
            assert!(clients.prepare_build_batch().is_none());
            clients.play(end);
            apply_hidden_batches(&mut clients.leader);
            clients.leader.submit(&command(Op::BuildIndex(prepared)));
            clients.finish_build(IndexState::Ready);
        }
    }
}

/// A build ends after a transaction has taken its snapshot, but before that transaction starts to
/// spill its writes to the log. The transaction commits if the index is ready, and conflicts if the
/// build has failed.
#[test]
fn a_build_ends_between_a_snapshot_and_the_first_spill() {
    for state in [IndexState::Ready, IndexState::Failed] {
        let mut clients = start_with_rows();
        clients.isolation = IsolationLevel::RepeatableRead;
        clients.leader.submit(&create_index("c", PLAIN));
        clients.play("a select count(*) from c");
        let update = "a update c set n = n + 1000";
        if state == IndexState::Ready {
            clients.leader.build(1);
            clients.play(&format!("{update} \n a commit"));
        } else {
            let mut batch = clients.prepare_build_batch().unwrap();
            batch.documents.push(proto::IndexableDocument {
                id: "4".to_owned(),
                entries: Vec::new(),
                unfit: "the value is too long".to_owned(),
            });
            clients.leader.submit(&command(Op::BuildIndex(batch)));
            clients.play(&format!("{update} => error 40001"));
        }
        apply_hidden_batches(&mut clients.leader);
        clients.finish_build(state);
    }
}

#[test]
fn uniqueness_is_decided_by_the_current_rows() {
    // Row 4 already has `n = 147`.
    let duplicate = "http insert into c (id, n) values ('x', 147)";
    for (before_sort, after_sort, expected) in [
        (duplicate, "", IndexState::Failed),
        ("", duplicate, IndexState::Failed),
        (duplicate, "http delete from c where id = '4'", IndexState::Ready),
    ] {
        let mut clients = start_with_rows();
        clients.play(before_sort);
        clients.leader.submit(&create_index("c", UNIQUE));
        clients.add_first_run();
        assert!(clients.act("http", "update c set n = 10 where id = '5'").starts_with("error"));
        clients.play(after_sort);
        clients.finish_build(expected);
    }
}

/// The builder prepares only a limited number of batches ahead of those that have been applied.
#[test]
fn the_builder_stops_preparing_batches_if_none_is_applied() {
    let mut clients = start_with_rows();
    clients.leader.submit(&create_index("c", PLAIN));
    clients.add_first_run();
    let view = clients.leader.node.view();
    let mut next = clients.prepare_build_batch();
    while let Some(batch) = next {
        let position = BuildPosition::following(&batch).expect("the builder stops before the end");
        next = clients.leader.builder.prepare_at(&view, position, 1).unwrap();
    }
    drop(view);
    clients.finish_build(IndexState::Ready);
}

/// A leader whose table `c` has a text column `r`. In the row `x`, that column has `value`. In
/// every other row, it has the ID of an existing row, so it can serve as a reference.
fn start_with_text_column(value: &str) -> TestLeader {
    let mut leader = TestLeader::with(Limits { reference_lookups_max: 1, ..Limits::default() });
    for (id, r) in [("a", "d"), ("b", "a"), ("d", "b"), ("e", "a"), ("x", value)] {
        leader.submit(&put("c", id, &format!(r#"{{"r":"{r}"}}"#)));
    }
    let mut table = describe_table(&["r"]);
    table.columns[1].sql_type = "text".to_owned();
    let table =
        proto::ChangeSqlTable { collection: "c".into(), table: Some(table), ..Default::default() };
    let change = proto::catalog_change::Change::ChangeSql(proto::ChangeSql {
        catalog_revision: leader.node.view().catalog_revision(),
        definitions: Some(proto::SqlDefinitions::default()),
        tables: vec![table],
        ..Default::default()
    });
    let changes = vec![proto::CatalogChange { change: Some(change) }];
    leader.submit(&command(Op::ChangeCatalog(proto::ChangeCatalog { changes, documents: None })));
    leader
}

#[test]
fn an_invalid_row_fails_the_build_unless_it_is_deleted_first() {
    let reference = relate("c", r#"[{"field":"r","collection":"c"}]"#);
    let index = create_index("c", r#"{"name":"by_r","fields":["r"]}"#);
    for (definition, value) in [(reference, "missing".to_owned()), (index, "long".repeat(2_000))] {
        for expected in [IndexState::Failed, IndexState::Ready] {
            let mut leader = start_with_text_column(&value);
            leader.submit(&definition);
            let batch = leader.builder.prepare_next(&leader.node.view(), 10).unwrap().unwrap();
            assert!(batch.sorted.is_some());
            if expected == IndexState::Ready {
                leader.submit(&delete("c", "x"));
            }
            leader.submit(&command(Op::BuildIndex(batch)));
            leader.build(10);
            let view = leader.node.view();
            let table = view.collection("c").unwrap();
            assert_eq!(table.indexes[0].state(), expected);
            assert_eq!(view.index_problems(&table).unwrap(), [""; 0]);
        }
    }
}

#[test]
fn a_search_index_loses_the_entries_of_a_partly_indexed_row() {
    let mut leader = start_with_text_column("amber birch cedar delta ember fjord grove heath ivy");
    leader.submit(&create_index("c", r#"{"name":"words","text":["r"]}"#));
    for _ in 0..2 {
        let batch = leader.builder.prepare_next(&leader.node.view(), 1).unwrap().unwrap();
        assert!(batch.sorted.is_some() && !batch.last);
        leader.submit(&command(Op::BuildIndex(batch)));
    }
    leader.submit(&delete("c", "x"));
    leader.build(1);
    let view = leader.node.view();
    let table = view.collection("c").unwrap();
    assert_eq!(table.indexes[0].state(), IndexState::Ready);
    assert_eq!(view.index_problems(&table).unwrap(), [""; 0]);
}

#[test]
fn a_collection_is_indexed_in_key_order_while_its_arrays_change() {
    for definition in [PLAIN, UNIQUE] {
        let mut leader = crate::testing::TestLeader::new();
        leader.submit(&crate::testing::create("lists"));
        let put = |id: &str, json: &str| crate::testing::put("lists", id, json);
        leader.submit(&put("a", r#"{"n":[1,4,7,10,10]}"#));
        leader.submit(&put("b", r#"{"n":[2,5,8,11]}"#));
        leader.submit(&put("c", r#"{"n":[3,6,9,12]}"#));
        leader.submit(&create_index("lists", definition));
        let batch = leader.builder.prepare_next(&leader.node.view(), 1).unwrap().unwrap();
        assert!(batch.sorted.as_ref().is_some_and(|range| range.entry_count > 0) && !batch.last);
        leader.submit(&command(Op::BuildIndex(batch)));

        // The index has only some entries of each document.
        leader.submit(&put("b", r#"{"n":[2,11,13]}"#));
        leader.submit(&delete("lists", "c"));
        leader.build(1);
        let view = leader.node.view();
        let collection = view.collection("lists").unwrap();
        assert_eq!(collection.indexes[0].state(), IndexState::Ready);
        assert_eq!(view.index_problems(&collection).unwrap(), [""; 0]);
    }
}

#[test]
fn a_build_skips_changed_rows_whose_events_have_expired() {
    let mut clients = start_with_rows();
    clients.leader.submit(&create_index("c", PLAIN));
    clients.add_first_run();
    clients.play("http delete from c where id = '4'");
    let watermarks =
        clients.leader.node.view().watermarks_due(2 * crate::testing::START_MS).unwrap();
    clients.leader.submit(&command(Op::AdvanceWatermarks(proto::AdvanceWatermarks { watermarks })));
    while clients.leader.node.engine().collect_batch().unwrap() {}
    clients.finish_build(IndexState::Ready);
}

#[test]
fn a_build_resumes_in_key_order_without_disk_space() {
    for (write, expected) in [
        ("http delete from c where id = '4'", IndexState::Ready),
        ("http insert into c (id, n) values ('x', 147)", IndexState::Failed),
    ] {
        let mut clients = start_with_rows();
        clients.leader.submit(&create_index("c", UNIQUE));
        clients.add_first_run();
        clients.replace_builder(Arc::new(FullDisk));
        clients.add_first_run();
        clients.play(write);
        clients.finish_build(expected);
    }
}

#[test]
fn dropping_the_index_ends_its_sort() {
    let mut clients = start_with_rows();
    let disk = Arc::new(MemoryDisk);
    clients.replace_builder(disk.clone());
    // A sort holds a reference to the disk, so the count shows whether it still exists.
    let idle_count = Arc::strong_count(&disk);
    clients.leader.submit(&create_index("c", PLAIN));
    clients.leader.build_batch(1);
    assert!(Arc::strong_count(&disk) > idle_count);
    clients.leader.submit(&drop_index("c", "by_n"));
    assert!(clients.prepare_build_batch().is_none());
    assert_eq!(Arc::strong_count(&disk), idle_count);
    clients.finish();
}

#[test]
fn a_transaction_checks_stored_rows_and_rows_in_memory() {
    let dangling = relate("c", r#"[{"field":"n","collection":"loose"}]"#);
    let unique = create_index("c", UNIQUE);
    for (writes, definition, expected) in [
        ("http insert into c (id, n) values ('x', 147)", &unique, "error 23505"),
        ("a insert into c (id, n) values ('x', 147)", &unique, "error 23505"),
        ("", &dangling, "error 23503"),
        (
            "http insert into c (id, n) values ('x', 147)
             a update c set n = 0 where id = '4'",
            &unique,
            "ok",
        ),
    ] {
        let mut clients = start_with_rows();
        clients.play(writes);
        assert_eq!(clients.define(b'a', std::slice::from_ref(definition)), expected, "{writes}");
        if expected == "ok" {
            assert!(clients.leader.node.engine().has_hidden_writes());
            clients.play("a commit");
            clients.finish_build(IndexState::Ready);
        }
    }
}
