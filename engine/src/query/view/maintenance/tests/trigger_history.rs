//! Tests of history that triggers have not received yet.

use serde_json::json;

use super::*;
use crate::base::limits::Limits;
use crate::prepare::SystemWrite;
use crate::query::view::{TRIGGER_POSITIONS, UnreadChanges};

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;

/// Writes a document every minute. Returns the first revision.
fn write_ten(leader: &mut TestLeader) -> u64 {
    let begun = leader.clock_ms;
    for n in 0..10 {
        leader.clock_ms = begun + n * MINUTE_MS;
        leader.submit(&put("c", "a", &format!(r#"{{"n":{n},"text":"{}"}}"#, "x".repeat(500))));
    }
    leader.node.view().revision() - 9
}

/// Records that the trigger has received all changes up to `revision`.
fn note_position(leader: &mut TestLeader, revision: u64) {
    let position = json!({ "function": "f", "collection": "c", "revision": revision });
    let write = SystemWrite::new().put(&TRIGGER_POSITIONS, "f.1", &position).unwrap();
    leader.submit(&write.command(None));
}

/// The revision up to which the history of `c` can be removed.
fn due(leader: &TestLeader, now_ms: u64) -> u64 {
    let view = leader.node.view();
    let id = view.collection("c").unwrap().id;
    let due = view.watermarks_due(now_ms).unwrap();
    due.into_iter().find(|mark| mark.collection_id == id).map_or(0, |mark| mark.revision)
}

fn unread(leader: &TestLeader, position: u64, now_ms: u64) -> Option<UnreadChanges> {
    let view = leader.node.view();
    view.unread_changes(&view.collection("c").unwrap(), position, now_ms).unwrap()
}

#[test]
fn history_waits_for_triggers_for_some_time() {
    let limits = Limits { trigger_history_seconds: 4 * 3_600, ..Limits::default() };
    let mut leader = TestLeader::with(limits);
    let begun = leader.clock_ms;
    let first = write_ten(&mut leader);
    let last = first + 9;
    assert_eq!(due(&leader, begun + 2 * HOUR_MS), last, "nobody follows it");
    note_position(&mut leader, first + 3);
    assert_eq!(due(&leader, begun + 2 * HOUR_MS), first + 3);
    // The collection's own retention applies regardless of what triggers have received.
    assert_eq!(due(&leader, begun + HOUR_MS), 0);
    let waiting = unread(&leader, first + 3, begun + 2 * HOUR_MS).unwrap();
    assert_eq!(waiting.since_ms / 1_000, (begun + 4 * MINUTE_MS) / 1_000);
    assert!((0.47..0.5).contains(&waiting.room_used), "{waiting:?}");
    assert_eq!(due(&leader, begun + 4 * HOUR_MS + 5 * MINUTE_MS), first + 4, "its time is over");
    assert_eq!(due(&leader, begun + 5 * HOUR_MS), last);
    note_position(&mut leader, last);
    assert_eq!(due(&leader, begun + 2 * HOUR_MS), last);
    assert_eq!(unread(&leader, last, begun + 2 * HOUR_MS), None);
}

#[test]
fn history_for_triggers_is_bounded_by_bytes() {
    let limits = Limits { trigger_history_bytes_max: 3_000, ..Limits::default() };
    let mut leader = TestLeader::with(limits);
    let begun = leader.clock_ms;
    let first = write_ten(&mut leader);
    note_position(&mut leader, first);
    let due = due(&leader, begun + 2 * HOUR_MS);
    assert!((first + 3..first + 8).contains(&due), "{due} of {first}");
    assert!(unread(&leader, first, begun + 2 * HOUR_MS).unwrap().room_used > 1.0);
    let kept = unread(&leader, due, begun + 2 * HOUR_MS).unwrap();
    assert!(kept.room_used <= 1.0, "{kept:?}");
}
