//! Tests that garbage collection preserves what snapshots need.

use crate::catalog::snapshots::SNAPSHOTS;
use crate::prepare::SystemWrite;
use crate::query::view::tests::*;
use crate::storage::kv::Cf;
use crate::storage::state::{CHANGE, HISTORY, INDEX_HISTORY};
use crate::testing::{self, TestEngine, at_least, seeds, snapshot};
use std::collections::BTreeMap;

use aerodb_proto::command::Op;

/// All documents with a number, by id, found through the index and by a scan.
fn state_at(view: &StateView, revision: u64) -> Vec<String> {
    let collection = view.collection("c").unwrap();
    let find = |condition: &str| {
        let query = ListQuery { as_of: Some(revision), filter: filter(condition), ..query(100) };
        let page = view.list(&collection, &query, &|| false).unwrap();
        page.items.iter().map(|item| String::from_utf8(item.to_vec()).unwrap()).collect::<Vec<_>>()
    };
    let found = find(r#"{"n":{"$gte":0}}"#);
    assert_eq!(find(r#"{"m":{"$exists":false}}"#), found, "at {revision}");
    found
}

/// How many records a column family holds for the collection `c`.
fn records(node: &TestEngine, cf: Cf) -> usize {
    let snapshot = node.engine().current().store.snapshot();
    let (from, to) = (keys::collection_prefix(2), keys::collection_end(2));
    let mut scan = snapshot.scan(cf, &from, &to, false);
    let mut count = 0;
    while scan.next().unwrap().is_some() {
        count += 1;
    }
    count
}

fn forget(leader: &mut TestLeader, name: &str) {
    leader.submit(&SystemWrite::new().delete(&SNAPSHOTS, name).unwrap().command(None));
}

/// Every node can read every snapshot, whenever it collects garbage (`garbage_collection::trim`).
/// Nothing remains once the last snapshot is deleted.
#[test]
fn snapshots_can_be_read_whatever_each_node_collects() {
    let mut compared = 0;
    for seed in seeds(20) {
        let mut dice = SeededRandom::new(seed);
        let (mut leader, other) = (TestLeader::new(), TestEngine::new());
        leader.submit(&create_index("c", r#"{"name":"n","fields":["n"]}"#));
        leader.build(10);
        let mut expected: BTreeMap<String, (u64, Vec<String>)> = BTreeMap::new();
        for step in 0..150 {
            let id = *dice.one_of(&IDS);
            match dice.below(12) {
                0 => {
                    let name = format!("s{step}");
                    let revision = leader.node.view().revision();
                    expected
                        .insert(name.clone(), (revision, state_at(&leader.node.view(), revision)));
                    leader.submit(&snapshot(&name));
                }
                1 => {
                    if let Some((name, _)) = expected.pop_first() {
                        forget(&mut leader, &name);
                    }
                }
                2 => {
                    let revision = leader.node.view().revision();
                    advance_watermark(&mut leader, "c", revision);
                    collect_garbage(&leader);
                }
                3 => drop(leader.decide(&delete("c", id))),
                _ => drop(leader.decide(&put("c", id, &format!(r#"{{"n":{}}}"#, dice.below(5))))),
            }
            leader.append();
            leader.apply();
            if dice.once_in(5) {
                other.apply(&leader.log, leader.log.len() as u64);
                while dice.once_in(2) && other.engine().collect_batch().unwrap() {}
            }
        }
        other.apply(&leader.log, leader.log.len() as u64);
        assert_eq!(leader.node.digest(), other.digest(), "seed {seed}");
        for node in [&leader.node, &other] {
            while node.engine().collect_batch().unwrap() {}
            for (name, (revision, state)) in &expected {
                assert_eq!(state_at(&node.view(), *revision), *state, "seed {seed}, {name}");
                compared += 1;
            }
        }
        for name in expected.keys() {
            forget(&mut leader, name);
        }
        let revision = leader.node.view().revision();
        advance_watermark(&mut leader, "c", revision);
        collect_garbage(&leader);
        for cf in [HISTORY, CHANGE, INDEX_HISTORY] {
            assert_eq!(records(&leader.node, cf), 0, "seed {seed}");
        }
    }
    assert!(compared > at_least(40), "{compared} snapshots");
}

/// Versions after a snapshot are collected as usual, as are revisions that no snapshot pins.
#[test]
fn snapshot_keeps_one_version_of_each_document() {
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "a", r#"{"n":0}"#));
    leader.submit(&snapshot("s"));
    for n in 1..20 {
        leader.submit(&put("c", "a", &format!(r#"{{"n":{n}}}"#)));
    }
    let revision = leader.node.view().revision();
    advance_watermark(&mut leader, "c", revision);
    collect_garbage(&leader);
    assert_eq!((records(&leader.node, HISTORY), records(&leader.node, CHANGE)), (1, 1));
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    assert_eq!(word(view.get_at(&collection, "a", 3)), "fine");
    assert_eq!(word(view.get_at(&collection, "a", 5)), format!("compacted {revision}"));
    assert_eq!(word(view.changes(&collection, 3, 10, 100)), format!("compacted {revision}"));
    let stored = view.snapshot("s").unwrap().unwrap();
    assert!(view.snapshot_bytes(&stored).unwrap() > 0);
}

#[test]
fn differences_are_counted_and_paged() {
    let mut leader = TestLeader::new();
    for id in ["a", "b", "c"] {
        leader.submit(&put("c", id, r#"{"n":1}"#));
    }
    let before = PastCollection { id: 2, revision: leader.node.view().revision() };
    leader.submit(&put("c", "a", r#"{"n":2}"#));
    leader.submit(&delete("c", "b"));
    leader.submit(&put("c", "d", "{}"));
    // Change the document and change it back.
    leader.submit(&put("c", "c", r#"{"n":2}"#));
    leader.submit(&put("c", "c", r#"{"n":1}"#));
    let view = leader.node.view();
    let now = PastCollection { id: 2, revision: view.revision() };
    let page = |after: Option<&str>, limit: usize| {
        let page = view.differences((before, now), after, limit, &|| false).unwrap();
        let ids = page.items.into_iter().map(|found| format!("{:?} {}", found.kind, found.id));
        (ids.collect::<Vec<_>>(), page.more, page.counts)
    };
    assert_eq!(page(None, 2), (vec!["Changed a".into(), "Deleted b".into()], true, [1, 1, 1]));
    assert_eq!(page(Some("b"), 2), (vec!["Added d".into()], false, [1, 0, 0]));
}

/// A dropped collection can be read at a revision at which it existed.
#[test]
fn dropped_collection_is_found_by_revision() {
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "a", r#"{"n":1}"#));
    leader.submit(&snapshot("s"));
    leader.submit(&testing::drop("c"));
    leader.submit(&create("c"));
    let view = leader.node.view();
    let former = view.collection_at("c", 3).unwrap();
    assert_eq!((former.id, &*former.name), (2, "c"));
    assert!(view.get_at(&former, "a", 3).unwrap().is_some());
    assert_ne!(view.collection_at("c", view.revision()).unwrap().id, 2);
    assert_eq!(view.unneeded_collection().unwrap(), None);
    forget(&mut leader, "s");
    assert_eq!(leader.node.view().unneeded_collection().unwrap(), Some(2));
    leader.submit(&command(Op::PurgeCollection(2)));
    collect_garbage(&leader);
    assert_eq!(records(&leader.node, crate::storage::state::DOC), 0);
}

/// Every large write reads the snapshots, and one can have 1 MiB of settings.
#[test]
fn snapshots_are_read_again_only_when_they_have_changed() {
    let summaries = |leader: &TestLeader| leader.node.view().snapshot_summaries().unwrap();
    let mut leader = TestLeader::new();
    leader.submit(&snapshot("s"));
    let before = summaries(&leader);
    leader.submit(&put("c", "a", "{}"));
    assert!(std::sync::Arc::ptr_eq(&before, &summaries(&leader)));
    forget(&mut leader, "s");
    assert!(summaries(&leader).is_empty());
    leader.submit(&snapshot("t"));
    assert_eq!(summaries(&leader)[0].name, "t");
}

/// While a restored collection was dropped, another one had its name.
#[test]
fn former_collection_is_found_where_another_one_has_come_back() {
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "a", r#"{"n":1}"#));
    leader.submit(&snapshot("first"));
    leader.submit(&testing::drop("c"));
    let gone = leader.node.view().revision();
    leader.submit(&create("c"));
    let second = leader.node.view().revision();
    leader.submit(&snapshot("second"));
    leader.submit(&testing::drop("c"));
    leader.submit(&testing::restore("r", "first", "c", ""));
    leader.restore(10);
    let view = leader.node.view();
    let found = |revision: u64| view.collection_at("c", revision).map(|found| found.id);
    assert_eq!((found(3), found(view.revision())), (Some(2), Some(2)));
    assert_eq!(found(gone), None);
    assert!(found(second).is_some_and(|id| id != 2));
}
