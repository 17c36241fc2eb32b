//! Snapshots, and restores from them.

use aerodb_search::vectors::PackedVector;

use super::*;
use crate::catalog::snapshots::RestoreState;
use crate::prepare::{SystemCollection, SystemWrite};
use crate::testing::{
    command, create_index, create_with, delete, drop, policy, relate, restore, set_schema, snapshot,
};

/// `command`, for a caller who wants a snapshot before much is lost.
fn careful(command: Command) -> Command {
    Command { snapshot_first: true, ..command }
}

/// The fields `n` of the collection's documents, by id; `None` if there is no such collection.
fn numbers(leader: &TestLeader, name: &str) -> Option<String> {
    let view = leader.node.view();
    let collection = view.collection(name)?;
    let page = view.list(&collection, &view::ListQuery::of(100), &|| false).unwrap();
    let number = |item: &bytes::Bytes| {
        let document: serde_json::Value = serde_json::from_slice(item).unwrap();
        format!("{}{}", document["id"].as_str().unwrap(), document["n"])
    };
    Some(page.items.iter().map(number).collect::<Vec<_>>().join(" "))
}

#[track_caller]
fn refused(leader: &mut TestLeader, command: &Command, code: &str) {
    let shown = show(&leader.decide(command));
    assert!(shown.starts_with(code), "{shown}");
}

/// Another node that applies the same log has the same state.
#[track_caller]
fn check_replica(leader: &TestLeader) {
    let replica = TestEngine::new();
    replica.apply(&leader.log, leader.log.len() as u64);
    assert_eq!(replica.digest(), leader.node.digest());
}

/// The names of the snapshots that the cluster made by itself.
fn automatic(leader: &TestLeader) -> Vec<String> {
    let mut snapshots = leader.node.view().snapshots().unwrap();
    snapshots.retain(|found| found.before.is_some());
    snapshots.into_iter().map(|found| found.name).collect()
}

/// The last snapshot that the cluster made by itself.
fn last_automatic(leader: &TestLeader) -> String {
    automatic(leader).pop().expect("there is one")
}

/// A collection `c` of the documents `a1`, `b2` and `c3`.
fn three_documents() -> TestLeader {
    let mut leader = TestLeader::new();
    for (id, n) in [("a", 1), ("b", 2), ("c", 3)] {
        leader.submit(&put("c", id, &format!(r#"{{"n":{n}}}"#)));
    }
    leader
}

#[test]
fn dropped_collection_comes_back_as_it_was() {
    let mut leader = three_documents();
    leader.submit(&create_index("c", r#"{"name":"n","fields":["n"]}"#));
    leader.build(10);
    leader.submit(&policy("c", r#"{"name":"p","operation":"all","using":{}}"#));
    let former = leader.node.view().collection("c").unwrap();
    leader.submit(&careful(drop("c")));
    assert_eq!(numbers(&leader, "c"), None);
    let dropped = last_automatic(&leader);
    // A new collection with the same name blocks the restore of the dropped one.
    leader.submit(&crate::testing::create("c"));
    refused(&mut leader, &restore("r", &dropped, "c", ""), "collection_exists");
    leader.submit(&drop("c"));
    for round in 0..3 {
        leader.submit(&restore(&format!("there {round}"), &dropped, "c", ""));
        let job = leader.restore(2);
        assert_eq!((job.state, job.written, job.deleted), (RestoreState::Done, 3, 0));
        assert_eq!(numbers(&leader, "c").as_deref(), Some("a1 b2 c3"));
        let back = leader.node.view().collection("c").unwrap();
        assert_eq!((&back.indexes, &back.policies), (&former.indexes, &former.policies));
        assert!(leader.node.view().index_problems(&back).unwrap().is_empty());
        // Undo the restore, which drops the collection again.
        leader.submit(&restore(&format!("back {round}"), &job.undo, "", ""));
        let job = leader.restore(2);
        assert_eq!((job.state, job.written, job.deleted), (RestoreState::Done, 0, 3));
        assert_eq!(numbers(&leader, "c"), None);
    }
    check_replica(&leader);
}

#[test]
fn restore_of_a_dropped_collection_counts_all_documents_that_came_back() {
    let mut leader = three_documents();
    leader.submit(&snapshot("s"));
    leader.submit(&put("c", "a", r#"{"n":9}"#));
    leader.submit(&delete("c", "b"));
    leader.submit(&put("c", "d", r#"{"n":4}"#));
    leader.submit(&drop("c"));
    leader.submit(&restore("r", "s", "c", ""));
    let job = leader.restore(1);
    assert_eq!((job.state, job.written, job.deleted), (RestoreState::Done, 3, 0));
    assert_eq!(numbers(&leader, "c").as_deref(), Some("a1 b2 c3"));
}

#[test]
fn readers_see_nothing_of_a_restore_before_its_end() {
    let mut leader = three_documents();
    leader.submit(&snapshot("s"));
    leader.submit(&put("c", "a", r#"{"n":9}"#));
    leader.submit(&delete("c", "b"));
    leader.submit(&put("c", "d", r#"{"n":4}"#));
    let before = leader.node.view().revision();
    leader.submit(&restore("r", "s", "c", ""));
    let mut batches = 0;
    loop {
        let view = leader.node.view();
        let collection = view.collection("c").unwrap();
        if view.running_restore().unwrap().is_none() {
            break;
        }
        assert_eq!(numbers(&leader, "c").as_deref(), Some("a9 c3 d4"), "after {batches} batches");
        assert!(view.get(&collection, "b").unwrap().is_none());
        assert!(view.changes(&collection, before, 10, usize::MAX).unwrap().items.is_empty());
        refused(&mut leader, &put("c", "a", "{}"), "restoring");
        refused(&mut leader, &drop("c"), "restoring");
        refused(&mut leader, &restore("other", "s", "c", ""), "restoring");
        leader.restore_batch(1);
        leader.append();
        leader.apply();
        // A new leader resumes the restore.
        leader.new_term();
        batches += 1;
    }
    assert_eq!(numbers(&leader, "c").as_deref(), Some("a1 b2 c3"));
    assert!(batches > 3, "{batches} batches");
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    // The feed has only the differences, and no earlier revision shows a partial restore.
    assert_eq!(view.changes(&collection, before, 10, usize::MAX).unwrap().items.len(), 3);
    for revision in before..view.revision() {
        let found = view.get_at(&collection, "b", revision).unwrap();
        assert!(found.is_none(), "at {revision}");
    }
    leader.submit(&put("c", "a", r#"{"n":5}"#));
    assert_eq!(numbers(&leader, "c").as_deref(), Some("a5 b2 c3"));
    check_replica(&leader);
}

#[test]
fn what_cannot_come_back_is_listed_and_nothing_changes() {
    let mut leader = three_documents();
    leader.submit(&create_with("d", r#"[{"field":"c","collection":"c"}]"#));
    leader.submit(&snapshot("s"));
    leader.submit(&put("c", "new", r#"{"n":7}"#));
    leader.submit(&put("d", "x", r#"{"c":"new"}"#));
    leader.submit(&delete("c", "a"));
    leader.submit(&set_schema(
        "c",
        r#"{"properties":{"n":{"minimum":2}}}"#,
        proto::Validation::Strict,
    ));
    while leader.schema_batch(10).is_some() {
        leader.append();
        leader.apply();
    }
    let shown = numbers(&leader, "c");
    leader.submit(&restore("r", "s", "c", ""));
    let job = leader.restore(10);
    assert_eq!(job.state, RestoreState::Refused);
    let found: Vec<&str> = job.problems.iter().map(|problem| &*problem.id).collect();
    assert_eq!(found, ["a", "new"], "{:?}", job.problems);
    assert_eq!(numbers(&leader, "c"), shown);
    assert!(show(&leader.decide(&put("c", "b", r#"{"n":8}"#))).starts_with("changed"));
}

/// Values that documents have exchanged are unique at the end, not at each batch.
#[test]
fn exchanged_unique_values_come_back() {
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", r#"{"name":"n","fields":["n"],"unique":true}"#));
    leader.build(10);
    leader.submit(&put("c", "a", r#"{"n":1}"#));
    leader.submit(&put("c", "b", r#"{"n":2}"#));
    leader.submit(&snapshot("s"));
    leader.submit(&put("c", "a", r#"{"n":3}"#));
    leader.submit(&put("c", "b", r#"{"n":1}"#));
    leader.submit(&put("c", "a", r#"{"n":2}"#));
    leader.submit(&restore("r", "s", "c", ""));
    assert_eq!(leader.restore(1).state, RestoreState::Done);
    assert_eq!(numbers(&leader, "c").as_deref(), Some("a1 b2"));
    refused(&mut leader, &put("c", "x", r#"{"n":1}"#), "unique_violation");
    let view = leader.node.view();
    assert!(view.index_problems(&view.collection("c").unwrap()).unwrap().is_empty());
}

#[test]
fn collection_comes_back_beside_the_one_that_is_there() {
    let mut leader = three_documents();
    leader.submit(&snapshot("s"));
    leader.submit(&delete("c", "b"));
    leader.submit(&restore("r", "s", "c", "old"));
    leader.append();
    leader.apply();
    refused(&mut leader, &crate::testing::create("old"), "restoring");
    assert_eq!(numbers(&leader, "old"), None);
    assert_eq!(leader.restore(1).state, RestoreState::Done);
    assert_eq!(numbers(&leader, "old").as_deref(), Some("a1 b2 c3"));
    assert_eq!(numbers(&leader, "c").as_deref(), Some("a1 c3"));
}

/// History that a snapshot needs is never deleted, even by a new leader that has not seen the
/// snapshot yet. Enforced by `snapshots::purge`.
#[test]
fn leader_that_lags_removes_nothing_that_a_snapshot_needs() {
    let mut leader = three_documents();
    leader.submit(&careful(drop("c")));
    let dropped = last_automatic(&leader);
    let purge = crate::testing::command(Op::PurgeCollection(2));
    // The snapshot that needs it is decided but not applied, so the proposal is based on an older
    // state.
    let forget = crate::prepare::SystemWrite::new();
    let forget =
        forget.delete(&crate::catalog::snapshots::SNAPSHOTS, &dropped).unwrap().command(None);
    assert!(show(&leader.decide(&purge)).starts_with("unchanged"));
    leader.decide(&restore("r", &dropped, "c", ""));
    leader.decide(&forget);
    assert!(show(&leader.decide(&purge)).starts_with("unchanged"));
    assert_eq!(leader.restore(10).state, RestoreState::Done);
    assert_eq!(numbers(&leader, "c").as_deref(), Some("a1 b2 c3"));
    // Without a snapshot, the collection is removed immediately.
    leader.submit(&drop("c"));
    let undo = last_automatic(&leader);
    assert!(undo.starts_with("before-restore"), "{undo}");
    assert_eq!(leader.node.view().unneeded_collection().unwrap(), None);
}

#[test]
fn snapshots_are_made_before_much_is_lost() {
    let mut leader = TestLeader::with(Limits {
        automatic_snapshots_max: 3,
        snapshot_documents_min: 2,
        ..Limits::default()
    });
    for id in ["a", "b", "c"] {
        leader.submit(&put("c", id, r#"{"n":1}"#));
    }
    let all = |leader: &TestLeader| leader.bulk("c", "{}", Some(r#"{"n":2}"#));
    leader.submit(&all(&leader));
    assert_eq!(automatic(&leader), Vec::<String>::new(), "its caller asked for none");
    leader.submit(&careful(put("c", "a", r#"{"n":3}"#)));
    assert_eq!(automatic(&leader), Vec::<String>::new(), "it is one document");
    let changed = leader.bulk("c", "{}", Some(r#"{"n":4}"#));
    leader.submit(&careful(changed));
    let first = automatic(&leader);
    assert_eq!(first.len(), 1);
    // A change of many documents comes in many commands.
    let changed = leader.bulk("c", "{}", Some(r#"{"n":5}"#));
    leader.submit(&careful(changed));
    assert_eq!(automatic(&leader), first);
    leader.submit(&restore("r", &first[0], "c", ""));
    assert_eq!(leader.restore(10).state, RestoreState::Done);
    assert_eq!(numbers(&leader, "c").as_deref(), Some("a3 b2 c2"));
    let schema = set_schema("c", "{}", proto::Validation::Warn);
    leader.submit(&careful(schema.clone()));
    assert_eq!(automatic(&leader).len(), 3);
    leader.submit(&careful(drop("c")));
    let left = automatic(&leader);
    // The first snapshot was used for a restore, so that restore's undo snapshot was evicted
    // instead.
    assert_eq!((left.len(), left.contains(&first[0])), (3, true), "{left:?}");
    assert!(!left.iter().any(|name| name.starts_with("before-restore")), "{left:?}");
    // What changes nothing leaves no snapshot.
    refused(&mut leader, &careful(schema), "collection_not_found");
    assert_eq!(automatic(&leader), left);
}

#[test]
fn snapshot_names_are_taken_once() {
    let mut leader = TestLeader::new();
    leader.submit(&snapshot("s"));
    refused(&mut leader, &snapshot("s"), "snapshot_exists");
    refused(&mut leader, &restore("r", "t", "", ""), "snapshot_not_found");
    refused(&mut leader, &restore("r", "s", "nothing", ""), "collection_not_in_snapshot");
    refused(&mut leader, &restore("r", "s", "", "c"), "collection_exists");
}

#[test]
fn automatic_snapshots_take_names_that_are_free() {
    let mut leader = three_documents();
    let taken = format!("before-drop-{}", leader.node.view().revision() + 1);
    leader.submit(&snapshot(&taken));
    leader.submit(&careful(drop("c")));
    assert_eq!(automatic(&leader), [format!("{taken}-2")]);
    check_replica(&leader);
}

/// Buckets and users have file counters, which would be wrong if only the files were restored.
#[test]
fn files_come_back_with_all_that_counts_them() {
    let write = |name: &'static str, id: &str, n: u64| {
        let to = SystemCollection { name, indexes: &[], history_seconds: 0 };
        SystemWrite::new().put(&to, id, &serde_json::json!({ "n": n })).unwrap().command(None)
    };
    let stored = |leader: &TestLeader, name: &str, id: &str| {
        let view = leader.node.view();
        let found = view.get(&view.system_collection(name).unwrap(), id).unwrap()?;
        serde_json::from_slice::<serde_json::Value>(&found.body).unwrap()["n"].as_u64()
    };
    let mut leader = TestLeader::new();
    leader.submit(&write("_buckets", "b", 1));
    leader.submit(&write("_objects", "b/f", 1));
    leader.submit(&snapshot("s"));
    leader.submit(&write("_buckets", "b", 2));
    leader.submit(&write("_objects", "b/g", 1));
    // The first file of a user.
    leader.submit(&write("_storage_usage", "u", 1));
    leader.submit(&restore("r", "s", "_objects", ""));
    refused(&mut leader, &write("_buckets", "b", 3), "restoring");
    let job = leader.restore(1);
    assert_eq!(job.state, RestoreState::Done);
    assert_eq!(stored(&leader, "_buckets", "b"), Some(1));
    assert_eq!(stored(&leader, "_objects", "b/g"), None);
    assert_eq!(stored(&leader, "_storage_usage", "u"), None);
    leader.submit(&restore("back", &job.undo, "_objects", ""));
    assert_eq!(leader.restore(1).state, RestoreState::Done);
    assert_eq!(stored(&leader, "_buckets", "b"), Some(2));
    assert_eq!(stored(&leader, "_storage_usage", "u"), Some(1));
    check_replica(&leader);
}

/// Writes enough to `collection` that its space is worth reclaiming.
fn fill_collection(leader: &mut TestLeader, collection: &str) {
    let document = format!(r#"{{"text":"{}"}}"#, "x".repeat(400_000));
    for id in ["a", "b", "d"] {
        assert!(leader.submit(&put(collection, id, &document)).changed);
    }
}

#[test]
fn only_an_automatic_snapshot_that_frees_space_is_reclaimable() {
    let mut leader = TestLeader::new();
    fill_collection(&mut leader, "c");
    leader.submit(&crate::testing::snapshot("named"));
    leader.submit(&careful(drop("c")));
    leader.submit(&crate::testing::create("empty"));
    leader.submit(&careful(drop("empty")));
    assert_eq!(leader.node.view().find_reclaimable_snapshot().unwrap(), None);

    leader.submit(&crate::testing::create("large"));
    fill_collection(&mut leader, "large");
    leader.submit(&careful(drop("large")));
    let found = leader.node.view().find_reclaimable_snapshot().unwrap();
    assert_eq!(found, Some(last_automatic(&leader)));
}

#[test]
fn snapshot_that_is_restored_makes_no_room() {
    let mut leader = TestLeader::with(Limits { automatic_snapshots_max: 2, ..Limits::default() });
    fill_collection(&mut leader, "c");
    leader.submit(&crate::testing::create("d"));
    leader.submit(&careful(drop("c")));
    let source = last_automatic(&leader);
    leader.submit(&careful(drop("d")));
    leader.submit(&restore("r", &source, "c", ""));
    assert!(automatic(&leader).contains(&source), "{:?}", automatic(&leader));
    // The other snapshot is needed to undo the restore.
    assert_eq!(leader.node.view().find_reclaimable_snapshot().unwrap(), None);
    assert_eq!(leader.restore(1).state, RestoreState::Done);
    // The source snapshot may be used again, so another one is evicted first.
    leader.submit(&careful(drop("c")));
    assert!(automatic(&leader).contains(&source), "{:?}", automatic(&leader));
    assert_eq!(automatic(&leader).len(), 2);
}

/// Readers see the state before a restore, even at revisions that contain a part of it.
#[test]
fn writes_that_rest_on_reads_during_a_restore_heed_what_came_back() {
    let mut leader = three_documents();
    leader.submit(&snapshot("s"));
    leader.submit(&put("c", "a", r#"{"n":9}"#));
    leader.submit(&restore("r", "s", "c", ""));
    leader.restore_batch(1);
    leader.append();
    leader.apply();
    assert_eq!(leader.node.view().running_restore().unwrap().unwrap().written, 1);
    let read = leader.node.view().revision();
    let change = SystemWrite::new().put("c", "a", &serde_json::json!({ "n": 10 })).unwrap();
    let deletion = leader.bulk("c", r#"{"n":9}"#, None);
    assert_eq!(leader.restore(1).state, RestoreState::Done);
    refused(&mut leader, &change.read_at(read).command(None), "conflict");
    leader.submit(&deletion);
    assert_eq!(numbers(&leader, "c").as_deref(), Some("a1 b2 c3"));
}

/// Its documents are unchanged, but their targets may have been deleted since the drop.
#[test]
fn dropped_collection_comes_back_only_with_what_it_refers_to() {
    let mut leader = three_documents();
    leader.submit(&create_with("d", r#"[{"field":"c","collection":"c"}]"#));
    leader.submit(&put("d", "x", r#"{"c":"a"}"#));
    leader.submit(&careful(drop("d")));
    let dropped = last_automatic(&leader);
    leader.submit(&delete("c", "a"));
    leader.submit(&restore("r", &dropped, "d", ""));
    let job = leader.restore(10);
    assert_eq!((job.state, job.problem_count), (RestoreState::Refused, 1), "{:?}", job.problems);
    leader.submit(&put("c", "a", "{}"));
    leader.submit(&restore("again", &dropped, "d", ""));
    refused(&mut leader, &delete("c", "a"), "restoring");
    refused(&mut leader, &drop("c"), "collection_referenced");
    assert_eq!(leader.restore(10).state, RestoreState::Done);
    refused(&mut leader, &delete("c", "a"), "reference_violation");
    check_replica(&leader);
}

/// The reference would dangle forever, even if no document uses it yet.
#[test]
fn dropped_collection_comes_back_only_with_the_collection_that_it_refers_to() {
    let mut leader = three_documents();
    leader.submit(&create_with("d", r#"[{"field":"c","collection":"c"}]"#));
    leader.submit(&snapshot("s"));
    leader.submit(&drop("d"));
    leader.submit(&drop("c"));
    leader.submit(&restore("alone", "s", "d", ""));
    let job = leader.restore(10);
    assert_eq!((job.state, job.problem_count), (RestoreState::Refused, 1), "{:?}", job.problems);
    leader.submit(&restore("both", "s", "", ""));
    assert_eq!(leader.restore(10).state, RestoreState::Done);
    leader.submit(&put("d", "x", r#"{"c":"a"}"#));
    refused(&mut leader, &delete("c", "a"), "reference_violation");
    check_replica(&leader);
}

/// All problems must fit in the job's document.
#[test]
fn obstacles_do_not_quote_long_texts_in_full() {
    let mut leader = three_documents();
    leader.submit(&crate::testing::create("d"));
    leader.submit(&put("d", "x", &format!(r#"{{"c":"{}"}}"#, "x".repeat(900))));
    leader.submit(&snapshot("s"));
    leader.submit(&put("d", "x", "{}"));
    leader.submit(&relate("d", r#"[{"field":"c","collection":"c"}]"#));
    leader.build(10);
    leader.submit(&restore("r", "s", "d", ""));
    let job = leader.restore(10);
    assert_eq!((job.state, job.problems.len()), (RestoreState::Refused, 1));
    assert!(job.problems[0].message.len() < 600, "{:?}", job.problems);
}

/// How many collections are kept after their drop.
fn kept_after_drop(leader: &TestLeader) -> usize {
    let catalog = leader.node.engine().catalog();
    catalog.iter().filter(|found| found.dropped().is_some()).count()
}

/// Test suites create and drop collections all the time.
#[test]
fn dropped_collections_go_with_the_last_snapshot_of_them() {
    let mut leader = TestLeader::with(Limits { automatic_snapshots_max: 2, ..Limits::default() });
    for n in 0..10 {
        let name = format!("t{n}");
        leader.submit(&crate::testing::create(&name));
        leader.submit(&careful(drop(&name)));
    }
    assert_eq!(kept_after_drop(&leader), 2);
    check_replica(&leader);
}

#[test]
fn snapshots_keep_a_bounded_number_of_dropped_collections() {
    let mut leader = TestLeader::with(Limits { collections_max: 8, ..Limits::default() });
    for n in 0..8 {
        let name = format!("t{n}");
        leader.submit(&crate::testing::create(&name));
        leader.submit(&snapshot(&format!("s{n}")));
        leader.submit(&drop(&name));
    }
    assert_eq!(kept_after_drop(&leader), 8);
    refused(&mut leader, &crate::testing::create("more"), "too_many_collections");
}

/// While a unique index is built, there may be documents with equal values.
#[test]
fn equal_values_do_not_come_back_into_a_unique_index() {
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "a", r#"{"n":1}"#));
    leader.submit(&put("c", "b", r#"{"n":1}"#));
    leader.submit(&create_index("c", r#"{"name":"n","fields":["n"],"unique":true}"#));
    leader.submit(&snapshot("s"));
    leader.submit(&delete("c", "b"));
    leader.build(10);
    for (job, new_name) in [("there", ""), ("beside", "old")] {
        leader.submit(&restore(job, "s", "c", new_name));
        let job = leader.restore(10);
        assert_eq!((job.state, job.problem_count), (RestoreState::Refused, 1), "{new_name:?}");
    }
    assert_eq!(numbers(&leader, "c").as_deref(), Some("a1"));
    assert_eq!(numbers(&leader, "old"), None);
    check_replica(&leader);
}

/// Sets the number of centroids of the only index of `c`, whose vectors have eight dimensions.
fn train(leader: &mut TestLeader, centers: u16) {
    let numbers = |n: u16| (1..=8_u8).map(move |at| (f32::from(n) * f32::from(at)).sin());
    let packed = |n: u16| PackedVector::pack(&numbers(n).collect::<Vec<f32>>());
    let bytes: Vec<u8> = (1..=centers).flat_map(packed).collect();
    let index_id = leader.node.view().collection("c").unwrap().indexes[0].id;
    let centers = Some(proto::VectorCenters { centers: bytes.into(), trained_documents: 9 });
    leader.submit(&command(Op::ChangeSettings(proto::ChangeSettings {
        collection: "c".into(),
        trained_index: Some(proto::TrainedIndex { index_id, centers }),
        ..Default::default()
    })));
    leader.build(10);
}

/// Settings are compressed and omit vector centroids. Otherwise a snapshot of a few hundred
/// collections would be too large, and a collection with many vectors could not be dropped.
#[test]
fn settings_of_many_collections_and_vectors_fit_into_a_snapshot() {
    let mut leader = TestLeader::with(Limits { document_bytes_max: 12 << 10, ..Limits::default() });
    let field = |n: usize| format!(r#""field_{n}":{{"type":"string","maxLength":{}}}"#, 100 + n);
    let fields: Vec<String> = (0..40).map(field).collect();
    let schema = format!(r#"{{"properties":{{{}}}}}"#, fields.join(","));
    for n in 0..10 {
        let name = format!("t{n}");
        leader.submit(&crate::testing::create(&name));
        leader.submit(&set_schema(&name, &schema, proto::Validation::Warn));
    }
    leader.submit(&put("c", "a", r#"{"n":1,"v":[1,2,3,4,5,6,7,8]}"#));
    leader.submit(&create_index("c", r#"{"name":"v","vector":{"path":"v","dimensions":8}}"#));
    leader.build(10);
    train(&mut leader, 1_000);
    let index = leader.node.view().collection("c").unwrap().indexes[0].clone();
    assert_eq!(index.vector.unwrap().centers.len(), 16_000);

    assert!(show(&leader.decide(&snapshot("s"))).starts_with("changed"));
    leader.submit(&careful(drop("c")));
    assert_eq!((numbers(&leader, "c"), automatic(&leader).len()), (None, 1));
    leader.submit(&restore("r", "s", "c", "old"));
    assert_eq!(leader.restore(10).state, RestoreState::Done);
    assert_eq!(numbers(&leader, "old").as_deref(), Some("a1"));
    let view = leader.node.view();
    assert!(view.index_problems(&view.collection("old").unwrap()).unwrap().is_empty());
    check_replica(&leader);
}
