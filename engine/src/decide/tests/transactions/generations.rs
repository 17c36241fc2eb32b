//! Tests what readers see of the storage generations that `TRUNCATE` retires, and when their data
//! is deleted.

use std::collections::BTreeSet;

use super::hidden::apply_hidden_batches;
use super::*;
use crate::catalog::snapshots::SNAPSHOTS;
use crate::prepare::SystemWrite;
use crate::query::view::{ChangeKind, EventImages, FeedCursor};
use crate::storage::generations::RETIRED_GENERATIONS_MAX;
use crate::storage::state::{COLLECTION_FAMILIES, DOC, INDEX, keys};
use crate::testing::{SeededRandom, create_index, drop_index, restore, seeds, snapshot};

/// With these clients, every `TRUNCATE` of a table with rows retires a generation.
fn start() -> TestClients {
    TestClients::with_early_spills(IsolationLevel::ReadCommitted)
}

/// Empties `c` and its referrer, and inserts the rows `first..=last`, in the open transaction.
fn reload(clients: &mut TestClients, first: u64, last: u64) {
    clients.play(&format!(
        "a do $$ begin execute 'truncate c cascade'; end $$
         a insert into c select g::text, {first}, g from generate_series({first}, {last}) g"
    ));
}

/// Counts the pairs of `c` that the store has in `cf`, in all generations.
fn count_stored(leader: &TestLeader, table: u32, cf: crate::storage::kv::Cf) -> usize {
    let files = leader.node.engine().current().store.snapshot();
    let mut scan =
        files.scan(cf, &keys::collection_prefix(table), &keys::collection_end(table), false);
    let mut count = 0;
    while scan.next().unwrap().is_some() {
        count += 1;
    }
    count
}

fn find_table(leader: &TestLeader) -> u32 {
    leader.node.view().collection("c").unwrap().id
}

pub(super) fn expire_history(leader: &mut TestLeader) {
    let watermarks = leader.node.view().watermarks_due(2 * crate::testing::START_MS).unwrap();
    leader.submit(&command(Op::AdvanceWatermarks(proto::AdvanceWatermarks { watermarks })));
    while leader.node.engine().collect_batch().unwrap() {}
}

/// The rows of `c` at the latest revision, by ID.
fn read_rows(leader: &TestLeader) -> BTreeMap<String, bytes::Bytes> {
    let view = leader.node.view();
    let table = view.collection("c").unwrap();
    let read = |n: u64| Some((n.to_string(), view.get(&table, &n.to_string()).unwrap()?.body));
    (0..60).filter_map(read).collect()
}

#[test]
fn a_subscriber_that_resumes_anywhere_rebuilds_the_table() {
    for seed in seeds(6) {
        let mut dice = SeededRandom::new(seed);
        let mut clients = start();
        let first_revision = clients.leader.node.view().revision();
        let mut states = vec![(first_revision, read_rows(&clients.leader))];
        for _ in 0..5 {
            for _ in 0..=dice.below(2) {
                let first = dice.below(20);
                reload(&mut clients, first, first + dice.below(40));
                clients.play("a update c set n = n + 1 where code % 5 = 0");
            }
            clients.play(if dice.once_in(4) { "a rollback" } else { "a commit" });
            apply_hidden_batches(&mut clients.leader);
            states.push((clients.leader.node.view().revision(), read_rows(&clients.leader)));
        }

        // Each page is read from one of two nodes, so the second resumes where it has not been.
        let replica = replay(&clients.leader.log, &mut dice);
        let views = [clients.leader.node.view(), replica.view()];
        let table = views[0].collection("c").unwrap();
        let mut rows = states[0].1.clone();
        let mut cursor = FeedCursor::after(first_revision);
        let mut positions = BTreeSet::new();
        while cursor < FeedCursor::after(views[0].revision()) {
            let limit = 1 + dice.below(3) as usize;
            let read = dice.one_of(&views).read_feed_part(
                EventImages::Both,
                &table,
                cursor,
                limit,
                usize::MAX,
            );
            let (page, next) = read.unwrap();
            for event in page.items {
                assert!(positions.insert((event.revision, event.position)), "seed {seed}");
                assert_eq!(event.kind == ChangeKind::Delete, event.after.is_none());
                let before = match event.after {
                    Some(after) => rows.insert(event.id, after),
                    None => rows.remove(&event.id),
                };
                assert_eq!(event.before, before, "seed {seed}");
            }
            assert!(next > cursor, "seed {seed}");
            cursor = next;
        }
        assert_eq!(rows, states.last().unwrap().1, "seed {seed}");

        for (revision, expected) in &states {
            for id in (0..60).map(|n| n.to_string()) {
                let found = views[1].get_at(&table, &id, *revision).unwrap().map(|it| it.body);
                assert_eq!(found.as_ref(), expected.get(&id), "seed {seed}");
            }
        }
        clients.finish();
    }
}

#[test]
fn a_generation_is_deleted_once_neither_history_nor_a_snapshot_needs_it() {
    let mut clients = start();
    let table = find_table(&clients.leader);
    for (first, last) in [(10, 19), (30, 32), (40, 40)] {
        reload(&mut clients, first, last);
        clients.play("a commit");
        if first == 10 {
            assert!(clients.leader.submit(&snapshot("kept")).changed);
        }
    }
    assert_eq!(count_stored(&clients.leader, table, DOC), 2 + 10 + 3 + 1);
    let view = clients.leader.node.view();
    let history_bytes = view.stats(&view.collection("c").unwrap()).unwrap().history_bytes;
    assert!(history_bytes > 15 * 100, "{history_bytes}");

    expire_history(&mut clients.leader);
    assert_eq!(count_stored(&clients.leader, table, DOC), 10 + 1);
    assert_eq!(count_stored(&clients.leader, table, INDEX), 10 + 1);
    let view = clients.leader.node.view();
    assert!(view.snapshot_bytes(&view.snapshots().unwrap()[0]).unwrap() > 10 * 100);
    assert_eq!(view.watermarks_due(2 * crate::testing::START_MS).unwrap(), []);

    assert!(clients.leader.submit(&restore("job", "kept", "c", "")).changed);
    clients.leader.restore(4);
    clients.play("b select count(*), min(code) from c where code > 0 => [[10,10]] \n b commit");

    let deletion = SystemWrite::new().delete(&SNAPSHOTS, "kept").unwrap();
    assert!(clients.leader.submit(&deletion.command(None)).changed);
    expire_history(&mut clients.leader);
    assert_eq!(count_stored(&clients.leader, table, DOC), 10);
    assert_eq!(count_stored(&clients.leader, table, INDEX), 10);
    clients.finish();
}

#[test]
fn a_vacuum_erases_the_truncated_rows_that_are_newer_than_every_snapshot() {
    let mut clients = start();
    let table = find_table(&clients.leader);
    assert!(clients.leader.submit(&snapshot("kept")).changed);
    clients.play("http insert into c select g::text, 0, g from generate_series(10, 19) g");
    reload(&mut clients, 30, 30);
    clients.play("a commit");
    expire_history(&mut clients.leader);
    assert_eq!(count_stored(&clients.leader, table, DOC), 2 + 10 + 1);

    let digest = clients.leader.node.view().digest().unwrap();
    drop(clients.leader.node.engine().begin_vacuum().unwrap());
    clients.leader.node.engine().current().forget_view();
    assert_eq!(count_stored(&clients.leader, table, DOC), 2 + 1);
    assert_eq!(count_stored(&clients.leader, table, INDEX), 2 + 1);
    assert_eq!(clients.leader.node.view().digest().unwrap(), digest);

    assert!(clients.leader.submit(&restore("job", "kept", "c", "")).changed);
    clients.leader.restore(4);
    clients.play("b select sum(code) from c => [[3]] \n b commit");
}

#[test]
fn dropping_an_index_or_the_table_covers_all_generations() {
    let mut clients = start();
    clients.leader.submit(&create_index("loose", r#"{"name":"by_n","fields":["n"]}"#));
    clients.leader.build(usize::MAX);
    let table = clients.leader.node.view().collection("loose").unwrap().id;
    for _ in 0..3 {
        assert_eq!(clients.truncate(b'a', "loose"), "ok");
        clients.play("a commit");
        let documents: Vec<_> =
            (0..1_000).map(|n| serde_json::json!({"id": n.to_string(), "n": n})).collect();
        let documents = serde_json::to_string(&documents).unwrap();
        assert!(clients.leader.submit(&crate::testing::insert("loose", &documents)).changed);
    }
    assert_eq!(count_stored(&clients.leader, table, INDEX), 3_000);
    assert!(clients.leader.submit(&drop_index("loose", "by_n")).changed);
    assert_eq!(count_stored(&clients.leader, table, INDEX), 0);

    assert!(clients.leader.submit(&crate::testing::drop("loose")).changed);
    while clients.leader.node.engine().collect_batch().unwrap() {}
    for cf in COLLECTION_FAMILIES {
        assert_eq!(count_stored(&clients.leader, table, cf), 0, "{cf:?}");
    }
    assert_eq!(clients.leader.node.view().generations().list_retiring().count(), 0);
}

#[test]
fn a_cached_row_does_not_survive_its_truncation() {
    let mut clients = start();
    let earlier = clients.leader.node.view();
    let table = earlier.collection("c").unwrap();
    assert!(earlier.get(&table, "1").unwrap().is_some());
    reload(&mut clients, 5, 5);
    clients.play("a commit");
    // This reader must not put its row back into the cache.
    assert!(earlier.get(&table, "1").unwrap().is_some());
    assert_eq!(clients.leader.node.view().get(&table, "1").unwrap(), None);
    clients.play("http insert into c values ('1', 1, 1)");
    clients.finish();
}

#[test]
fn an_earlier_snapshot_reads_a_retired_generation_but_cannot_write_to_it() {
    let mut clients = TestClients::with_early_spills(IsolationLevel::RepeatableRead);
    clients.play("b select count(*) from bookings => [[0]]");
    reload(&mut clients, 5, 5);
    clients.play(
        "a commit
         b select sum(code) from c => [[3]]
         b update c set n = 0 where id = '1' => error 40001",
    );
}

#[test]
fn the_number_of_retired_generations_is_bounded() {
    let mut clients = start();
    let table = find_table(&clients.leader);
    for round in 0..RETIRED_GENERATIONS_MAX as u64 + 2 {
        reload(&mut clients, round, round);
        clients.play("a commit");
    }
    let view = clients.leader.node.view();
    assert_eq!(view.generations().list_retired(table).len(), RETIRED_GENERATIONS_MAX);
    clients.play("b select count(*) from c => [[1]]");
}
