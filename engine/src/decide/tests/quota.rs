//! Size quotas of collections.

use super::*;
use crate::testing::{command, create_with, delete, insert, patch, transact, upsert};

pub(super) fn set_quota(collection: &str, quota_bytes: u64) -> Command {
    command(Op::ChangeSettings(proto::ChangeSettings {
        collection: collection.to_owned(),
        quota_bytes: Some(quota_bytes),
        ..Default::default()
    }))
}

pub(super) fn applied_bytes(leader: &TestLeader) -> u64 {
    let view = leader.node.view();
    view.stats(&view.collection("c").unwrap()).unwrap().bytes
}

#[track_caller]
fn assert_verdict(leader: &mut TestLeader, command: &Command, expected: &str) {
    let verdict = show(&leader.decide(command));
    assert!(verdict.starts_with(expected), "{verdict}: {command:?}");
}

#[test]
fn quota_refuses_every_kind_of_write_that_grows_a_collection() {
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "a", r#"{"n":1}"#));
    let size = applied_bytes(&leader);
    leader.submit(&set_quota("c", size + 1));
    let growing = [
        insert("c", r#"{"id":"b"}"#),
        upsert("c", r#"{"id":"a","n":100}"#),
        put("c", "a", r#"{"n":100}"#),
        patch("c", "a", r#"{"n":100}"#),
        leader.bulk("c", "{}", Some(r#"{"n":100}"#)),
        transact(r#"{"operations":[{"op":"put","collection":"c","id":"b","document":{}}]}"#),
    ];
    for command in &growing {
        assert_verdict(&mut leader, command, "quota_exceeded");
    }
    assert_verdict(&mut leader, &patch("c", "a", r#"{"n":10}"#), "changed");
    leader.submit(&set_quota("c", 0));
    assert_verdict(&mut leader, &growing[0], "changed");
}

#[test]
fn quota_allows_writes_that_do_not_grow_a_collection() {
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "a", r#"{"n":1000}"#));
    leader.submit(&put("c", "b", r#"{"n":1000}"#));
    leader.submit(&set_quota("c", 1));
    // The revision gains a digit on the way.
    for n in 1001..1012 {
        assert_verdict(&mut leader, &put("c", "a", &format!(r#"{{"n":{n}}}"#)), "changed");
    }
    assert_verdict(&mut leader, &patch("c", "a", r#"{"n":1}"#), "changed");
    let exchange = r#"{"operations":[{"op":"put","collection":"c","id":"d","document":{}},
        {"op":"delete","collection":"c","id":"b"}]}"#;
    assert_verdict(&mut leader, &transact(exchange), "changed");
    assert_verdict(&mut leader, &delete("c", "a"), "changed");
}

#[test]
fn quota_allows_a_delete_that_sets_references_to_null() {
    let mut leader = TestLeader::new();
    leader.submit(&create_with("d", r#"[{"field":"of","collection":"c","on_delete":"set_null"}]"#));
    leader.submit(&put("c", "a", "{}"));
    // `null` is longer than `"a"`.
    leader.submit(&put("d", "x", r#"{"of":"a"}"#));
    leader.submit(&set_quota("d", 1));
    assert_verdict(&mut leader, &delete("c", "a"), "changed");
}

/// Whenever entries are applied and leaders change, the verdicts are those of a leader that applies
/// every command at once.
#[test]
fn quota_verdicts_do_not_depend_on_what_is_applied() {
    let (mut eager, mut lagging) = (TestLeader::new(), TestLeader::new());
    let (mut random, mut refused) = (SeededRandom::new(1), 0);
    for step in 0..400 {
        let id = random.below(8).to_string();
        let text = "x".repeat(random.below(100) as usize);
        let command = match random.below(8) {
            // A change of the catalog makes the leader compute the size again.
            _ if step % 10 == 0 => set_quota("c", 800 + random.below(100)),
            0 => delete("c", &id),
            _ => put("c", &id, &format!(r#"{{"text":"{text}"}}"#)),
        };
        let (before, expected) = (applied_bytes(&eager), eager.submit(&command));
        assert_eq!(outcome(lagging.decide(&command)).result, expected.result, "step {step}");
        // An update of the same length may gain digits in its revision.
        assert!(applied_bytes(&eager) <= (before + 2).max(900), "step {step}");
        refused += u32::from(matches!(
            &expected.result,
            Some(proto::outcome::Result::Refusal(refusal)) if refusal.code == "quota_exceeded"
        ));
        if random.once_in(3) {
            lagging.append();
        }
        if random.once_in(5) {
            lagging.apply_some(1);
        }
        if random.once_in(50) {
            lagging.append();
            lagging.apply();
            lagging.new_term();
        }
    }
    assert!(refused > 10, "{refused}");
}
