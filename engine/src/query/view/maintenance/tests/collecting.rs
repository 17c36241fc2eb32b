//! Tests of watermarks and of garbage collection below them.

use std::sync::Arc;

use aerodb_proto as proto;
use proto::command::Op;

use super::*;
use crate::storage::kv::Cf;
use crate::storage::state::{CHANGE, HISTORY};

/// How many records a column family holds for a collection.
fn records(leader: &TestLeader, cf: Cf, collection: u32) -> usize {
    records_between(
        leader,
        cf,
        (keys::collection_prefix(collection), keys::collection_end(collection)),
    )
}

fn records_between(leader: &TestLeader, cf: Cf, (from, to): (Vec<u8>, Vec<u8>)) -> usize {
    let snapshot = leader.node.engine().current().store.snapshot();
    let mut scan = snapshot.scan(cf, &from, &to, false);
    let mut count = 0;
    while scan.next().unwrap().is_some() {
        count += 1;
    }
    count
}

/// Exactly the versions that no reader can reach are deleted.
#[test]
fn garbage_collection_removes_history_below_the_watermark() {
    // Written at 3, 4, 5, deleted at 6, written at 7 and 8.
    let mut leader = check(
        r#"
        put c a {"n":1}
        put c a {"n":2}
        put c a {"n":3}
        delete c a
        put c a {"n":4}
        put c a {"n":5}
        append
        apply
        "#,
    );
    for (watermark, history, changes) in
        [(0, 4, 6), (3, 4, 5), (4, 3, 4), (5, 2, 3), (6, 1, 2), (7, 1, 1), (8, 0, 0)]
    {
        advance_watermark(&mut leader, "c", watermark);
        let before = leader.node.digest();
        let shared = Arc::downgrade(&leader.node.view());
        collect_garbage(&leader);
        assert!(
            shared.upgrade().is_none(),
            "it would keep on the disk what was collected, until the next write"
        );
        let left = (records(&leader, HISTORY, 2), records(&leader, CHANGE, 2));
        assert_eq!(left, (history, changes), "below {watermark}");
        assert_eq!(leader.node.digest(), before);
        let view = leader.node.view();
        let collection = view.collection("c").unwrap();
        for revision in 0..=8 {
            let found = view
                .get_at(&collection, "a", revision)
                .map(|found| found.map(|found| found.revision));
            match revision {
                _ if revision < watermark => {
                    assert_eq!(word(found), format!("compacted {watermark}"))
                }
                3..=5 | 7..=8 => assert_eq!(found.unwrap(), Some(revision)),
                _ => assert_eq!(found.unwrap(), None),
            }
        }
    }
}

/// A new collection shows nothing of a dropped one with the same name. The collection ID in the
/// keys and `drop_one` ensure this.
#[test]
fn garbage_collection_removes_dropped_collections() {
    let mut leader = check(
        r#"
        create d                        => changed 3 collection 3
        put d a {"n":1}
        put d a {"n":2}
        put d b {"n":3}
        put c a {"n":4}
        append
        apply
        drop d
        create d                        => changed 9 collection 4
        append
        apply
        get d a                         => none
        "#,
    );
    assert_eq!(records(&leader, DOC, 3), 2);
    let before = leader.node.digest();
    collect_garbage(&leader);
    assert_eq!(leader.node.digest(), before);
    for cf in [DOC, HISTORY, CHANGE] {
        assert_eq!(records(&leader, cf, 3), 0);
    }
    assert_eq!(
        (records(&leader, DOC, 2), records(&leader, DOC, 4)),
        (1, 0),
        "its neighbours are untouched"
    );
    leader.submit(&put("d", "a", "{}"));
    let view = leader.node.view();
    let (c, d) = (view.collection("c").unwrap(), view.collection("d").unwrap());
    assert_eq!(view.changes(&d, 0, 10, usize::MAX).unwrap().items.len(), 1);
    assert_eq!(all_versions(&view, &d, "a", 10).len(), 1);
    assert_eq!(view.changes(&c, 0, 10, usize::MAX).unwrap().items.len(), 1);
}

/// With retention by time, the watermark can advance to the last revision before the retention
/// period.
#[test]
fn history_retention_follows_the_clock() {
    let mut leader = TestLeader::new();
    let start = leader.clock_ms;
    // Revision 3 + n in second n.
    for n in 0..10 {
        leader.clock_ms = start + n * 1_000;
        leader.submit(&put("c", "a", &format!(r#"{{"n":{n}}}"#)));
    }
    let due = |leader: &TestLeader, now_ms: u64| {
        let due = leader.node.view().watermarks_due(now_ms).unwrap();
        due.into_iter().find(|mark| mark.collection_id == 2).map_or(0, |mark| mark.revision)
    };
    let retention = 3_600_000;
    assert_eq!(due(&leader, start), 0);
    assert_eq!(due(&leader, start + retention), 0);
    assert_eq!(due(&leader, start + retention + 1_000), 3);
    assert_eq!(due(&leader, start + retention + 4_999), 6);
    assert_eq!(due(&leader, start + retention + 1_000_000), 12);
    advance_watermark(&mut leader, "c", 6);
    assert_eq!(due(&leader, start + retention + 4_999), 0, "nothing above the watermark in force");
    // Garbage collection forgets times that no later query needs, and no others.
    let watermarks = leader.node.view().watermarks_due(start + retention + 4_999).unwrap();
    leader.submit(&command(Op::AdvanceWatermarks(proto::AdvanceWatermarks { watermarks })));
    collect_garbage(&leader);
    assert_eq!(due(&leader, start + retention + 6_000), 8);
    assert_eq!(due(&leader, start + retention + 1_000_000), 12);
}

/// A watermark means that history was removed, which never happens in a new or idle collection.
#[test]
fn history_without_removals_is_readable_from_the_beginning() {
    const HOUR_MS: u64 = 3_600_000;
    let mut leader = TestLeader::new();
    let raise = |leader: &mut TestLeader| {
        let watermarks = leader.node.view().watermarks_due(leader.clock_ms).unwrap();
        leader.submit(&command(Op::AdvanceWatermarks(proto::AdvanceWatermarks { watermarks })));
        collect_garbage(leader);
    };
    let check = |leader: &TestLeader, name: &str, since: u64, expected: &str| {
        let view = leader.node.view();
        let collection = view.collection(name).unwrap();
        assert_eq!(
            word(view.changes(&collection, since, 10, usize::MAX)),
            expected,
            "{name} since {since}"
        );
        assert_eq!(word(view.get_at(&collection, "a", since)), expected, "{name} at {since}");
    };
    // Write at revision 3, and hours later at 4, so that the cluster is older than its retention.
    leader.submit(&put("c", "a", "{}"));
    leader.clock_ms += 5 * HOUR_MS;
    leader.submit(&create("d"));
    raise(&mut leader);
    check(&leader, "d", 0, "fine");
    check(&leader, "c", 0, "compacted 3");
    check(&leader, "c", 3, "fine");
    // Write at revision 5, and then only to the other collection for a long time.
    leader.submit(&put("d", "a", "{}"));
    for n in 0..300 {
        leader.clock_ms += HOUR_MS / 60;
        leader.submit(&put("c", "a", &format!(r#"{{"n":{n}}}"#)));
    }
    raise(&mut leader);
    check(&leader, "d", 4, "compacted 5");
    check(&leader, "d", 5, "fine");
    // An idle collection does not block garbage collection: only the last hour's revision times
    // remain.
    let times = records_between(&leader, META, keys::revision_times_until(u64::MAX - 1));
    assert!((59..=63).contains(&times), "{times}");
}

fn settings(change: proto::ChangeSettings) -> proto::Command {
    command(Op::ChangeSettings(proto::ChangeSettings { collection: "c".into(), ..change }))
}

/// Retention by revisions and by bytes uses whichever limit is exceeded first.
#[test]
fn history_retention_follows_revisions_and_bytes() {
    let mut leader = TestLeader::new();
    for n in 0..100 {
        leader.submit(&put("c", "a", &format!(r#"{{"n":{n},"text":"{}"}}"#, "x".repeat(500))));
    }
    let now = leader.clock_ms;
    let due = |leader: &TestLeader| {
        let due = leader.node.view().watermarks_due(now).unwrap();
        due.into_iter().find(|mark| mark.collection_id == 2).map(|mark| mark.revision)
    };
    let kept = |leader: &TestLeader| {
        let view = leader.node.view();
        view.stats(&view.collection("c").unwrap()).unwrap().history_bytes
    };
    assert_eq!(due(&leader), None, "there is no such bound");
    let all = kept(&leader);
    assert!((99 * 600..100 * 800).contains(&all), "{all} bytes");
    leader.submit(&settings(proto::ChangeSettings {
        history_revisions_max: Some(60),
        ..Default::default()
    }));
    let revision = leader.node.view().revision();
    assert_eq!(due(&leader), Some(revision - 60));
    leader.submit(&settings(proto::ChangeSettings {
        history_bytes_max: Some(all / 4),
        ..Default::default()
    }));
    let quarter = due(&leader).unwrap();
    let events = |leader: &TestLeader, after: u64| {
        let view = leader.node.view();
        view.changes(&view.collection("c").unwrap(), after, 1_000, usize::MAX).unwrap().items.len()
    };
    let left = events(&leader, quarter);
    assert!((23..=26).contains(&left), "{left} events are left of a hundred");
    advance_watermark(&mut leader, "c", quarter);
    collect_garbage(&leader);
    assert_eq!(due(&leader), None, "what is kept is within the bounds");
    assert!(kept(&leader) <= all / 4, "{} bytes of {all}", kept(&leader));
    // The watermark follows later writes, and stops at the limit.
    for n in 0..10 {
        leader.submit(&put("c", "a", &format!(r#"{{"n":{n},"text":"{}"}}"#, "y".repeat(500))));
    }
    assert!(due(&leader).unwrap() > quarter);
    let none = proto::ChangeSettings {
        history_bytes_max: Some(0),
        history_revisions_max: Some(0),
        ..Default::default()
    };
    leader.submit(&settings(none));
    assert_eq!(due(&leader), None);
}

/// A command with many documents is removed as a whole, and the latest revision is kept however
/// small the limit.
#[test]
fn history_retention_removes_whole_revisions() {
    let mut leader = TestLeader::new();
    let documents: Vec<String> = (0..50).map(|n| format!(r#"{{"id":"d{n:02}"}}"#)).collect();
    leader.submit(&settings(proto::ChangeSettings {
        history_bytes_max: Some(1),
        ..Default::default()
    }));
    leader.submit(&crate::testing::insert("c", &format!("[{}]", documents.join(","))));
    let inserted = leader.node.view().revision();
    assert_eq!(leader.node.view().watermarks_due(leader.clock_ms).unwrap(), []);
    leader.submit(&delete("c", "d07"));
    let due = leader.node.view().watermarks_due(leader.clock_ms).unwrap().remove(0);
    assert_eq!(due.revision, inserted);
    advance_watermark(&mut leader, "c", due.revision);
    collect_garbage(&leader);
    assert_eq!((records(&leader, HISTORY, 2), records(&leader, CHANGE, 2)), (1, 1));
    assert_eq!(leader.node.view().watermarks_due(leader.clock_ms).unwrap(), []);
}
