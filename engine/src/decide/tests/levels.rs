//! Tests of feature levels (A9), and of times that can go backwards.

use super::*;
use crate::apply::ApplyPayload;
use crate::testing::{START_MS, command, insert, keyed};

fn raise(feature_level: u32) -> Command {
    command(Op::RaiseFeatureLevel(proto::RaiseFeatureLevel { feature_level }))
}

/// The level of each entry in the log.
fn levels(leader: &TestLeader) -> Vec<u32> {
    let batches = leader.log.iter().filter_map(|entry| match &entry.payload {
        ApplyPayload::Batch(bytes) => Some(proto::Batch::decode(bytes.clone()).unwrap()),
        _ => None,
    });
    batches.map(|batch| batch.feature_level).collect()
}

/// Entries decided at the old level are applied at it. No leader ever lowers the level.
#[test]
fn feature_level_raise_begins_an_entry_and_stays() {
    let mut leader = TestLeader::at_level(11);
    assert_eq!(leader.decider.overlay.feature_level(), 11);
    leader.decide(&put("c", "a", "{}"));
    assert_eq!(leader.decide(&raise(12)), CommandVerdict::EntryFull);
    assert_eq!(leader.decider.overlay.feature_level(), 11);
    leader.append();
    assert!(matches!(leader.decide(&raise(12)), CommandVerdict::Proposed(_)));
    leader.decide(&put("c", "b", "{}"));
    // Lost with its entry, and proposed again.
    leader.lose();
    leader.new_epoch();
    assert_eq!(
        (leader.decider.overlay.feature_level(), leader.node.view().feature_level()),
        (11, 11)
    );
    leader.submit(&raise(12));
    assert_eq!(
        (leader.decider.overlay.feature_level(), leader.node.view().feature_level()),
        (12, 12)
    );
    assert!(
        matches!(leader.decide(&raise(11)), CommandVerdict::Read { .. }),
        "there is nothing to do"
    );
    assert!(
        show(&leader.decide(&raise(proto::FEATURE_LEVEL + 1))).starts_with("unknown_operation")
    );
    leader.new_term();
    leader.submit(&put("c", "b", "{}"));
    let mut replica = TestEngine::new();
    replica.apply(&leader.log, leader.log.len() as u64);
    replica.open().unwrap();
    assert_eq!(replica.view().feature_level(), 12);
    assert_eq!(levels(&leader), [11, 11, 11, 12, 12]);
    assert_eq!(
        levels(&TestLeader::new()),
        [proto::FEATURE_LEVEL; 2],
        "a new cluster begins at the newest level"
    );
}

#[test]
fn nothing_but_a_raise_is_decided_below_the_lowest_supported_level() {
    let mut leader = TestLeader::at_level(10);
    let create = crate::testing::create("d");
    assert!(show(&leader.decide(&create)).starts_with("upgrade_unfinished"));
    leader.submit(&raise(proto::FEATURE_LEVEL_MIN));
    assert!(leader.submit(&create).changed);
}

#[test]
fn long_index_entries_and_keys_need_level_12() {
    let mut leader = TestLeader::at_level(11);
    leader.submit(&crate::testing::create_index("c", r#"{"name":"by_url","fields":["url"]}"#));
    leader.build(10);
    let long_entry = put("c", "a", &format!(r#"{{"url":"{}"}}"#, "x".repeat(2_700)));
    let limits = Limits::default().with_any_nested_names();
    let document = crate::prepare::put(&"k".repeat(2_700), b"{}", &limits).unwrap();
    let long_key = command(Op::Put(proto::PutDocument {
        collection: "c".into(),
        document: Some(document),
        ..Default::default()
    }));
    for write in [&long_entry, &long_key] {
        assert!(show(&leader.decide(write)).starts_with("upgrade_unfinished"));
    }
    leader.submit(&raise(12));
    for write in [&long_entry, &long_key] {
        assert!(leader.submit(write).changed);
    }
    let view = leader.node.view();
    assert_eq!(view.index_problems(&view.collection("c").unwrap()).unwrap(), [""; 0]);
}

#[test]
fn building_long_index_entries_needs_level_12() {
    for (level, expected) in [(11, proto::IndexState::Failed), (12, proto::IndexState::Ready)] {
        let mut leader = TestLeader::at_level(level);
        leader.submit(&put("c", "a", &format!(r#"{{"url":"{}"}}"#, "x".repeat(2_700))));
        leader.submit(&crate::testing::create_index("c", r#"{"name":"by_url","fields":["url"]}"#));
        leader.build(10);
        let view = leader.node.view();
        let collection = view.collection("c").unwrap();
        assert_eq!(collection.indexes[0].state(), expected);
    }
}

/// After a clock that was an hour ahead is corrected, document times follow it and keys expire on
/// time.
#[test]
fn clock_correction_reaches_document_times_and_idempotency_keys() {
    const HOUR: u64 = 3_600_000;
    let mut leader = TestLeader::new();
    let created = |leader: &TestLeader, id: &str| {
        let key = crate::storage::state::keys::doc(2, id.as_bytes());
        leader.node.engine().current().document(&key).unwrap().unwrap().created_ms - START_MS
    };
    let use_key = |leader: &mut TestLeader, id: &str| {
        leader.submit(&keyed(insert("c", &format!(r#"{{"id":"{id}"}}"#)), "POST", id, ""));
    };
    leader.clock_ms = START_MS + HOUR;
    use_key(&mut leader, "ahead");
    leader.clock_ms = START_MS + 1_000;
    use_key(&mut leader, "corrected");
    leader.new_term();
    leader.clock_ms = START_MS + 2_000;
    use_key(&mut leader, "later");
    let expected = [HOUR, 1_000, 2_000];
    assert_eq!(["ahead", "corrected", "later"].map(|id| created(&leader, id)), expected);
    let meta = leader.node.engine().meta();
    assert_eq!((meta.time_ms - START_MS, meta.last_clock_ms() - START_MS), (HOUR, expected[2]));

    // The leader's upkeep, a moment later.
    leader.clock_ms = START_MS + 20_000;
    let collect = |leader: &mut TestLeader, before_ms: u64| {
        let view = leader.node.view();
        let garbage = proto::CollectGarbage {
            idempotency_before_ms: before_ms,
            idempotency_keys: view.idempotency_before(before_ms, 10).unwrap(),
            ahead_keys: view.find_future_idempotency_keys(leader.clock_ms, 10).unwrap(),
        };
        leader.submit(&command(Op::CollectGarbage(garbage)));
        leader.node.view().idempotency_before(u64::MAX, 10).unwrap().len()
    };
    assert_eq!(collect(&mut leader, START_MS + 10_000), 1);
    assert_eq!(collect(&mut leader, START_MS + 20_001), 0);
    assert_eq!(leader.node.engine().meta().idempotency_bytes, 0);
    // History retention uses the same times.
    leader.submit(&put("c", "ahead", "{}"));
    let due = leader.node.view().watermarks_due(START_MS + 2 * HOUR - 10_000).unwrap();
    assert!(due.iter().any(|mark| mark.collection_id == 2), "{due:?}");
}

/// Expiry uses the deciding leader's clock, not an earlier time from a wrong clock.
#[test]
fn ttl_ignores_times_of_a_former_wrong_clock() {
    let mut leader = TestLeader::new();
    leader.submit(&crate::testing::create_index(
        "c",
        r#"{"name":"t","fields":["at"],"ttl_seconds":60}"#,
    ));
    leader.build(10);
    // The start time of the test's clock.
    leader.submit(&put("c", "a", r#"{"at":"2023-11-14T22:13:20Z"}"#));
    let is_there = |leader: &TestLeader| {
        let view = leader.node.view();
        view.get(&view.collection("c").unwrap(), "a").unwrap().is_some()
    };
    let due = |leader: &TestLeader, now_ms: u64| {
        let index = leader.node.view().expiring()[0];
        leader.node.view().find_expired(index, None, now_ms, 10).unwrap().command
    };
    leader.clock_ms = START_MS + 3_600_000;
    leader.submit(&put("c", "b", "{}"));
    let early = due(&leader, leader.clock_ms);
    assert_eq!(early.documents.len(), 1);
    leader.clock_ms = START_MS + 30_000;
    leader.submit(&command(Op::Expire(early)));
    assert!(is_there(&leader));
    leader.clock_ms = START_MS + 60_000;
    let now = due(&leader, leader.clock_ms);
    leader.submit(&command(Op::Expire(now)));
    assert!(!is_there(&leader));
}
