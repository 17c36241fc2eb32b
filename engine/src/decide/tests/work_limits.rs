//! Whatever a caller can make the leader evaluate stops at the command's work budget.

use super::*;
use crate::testing::{patch, user_caller};

/// A regular expression whose DFA has more states than any cache holds.
const PATTERN: &str = r#"{"text":{"$regex":"a[ab]{200}c"}}"#;

fn leader_after(script: &str) -> TestLeader {
    let limits = Limits { command_steps_max: 10_000_000, ..Limits::default() };
    check_with(limits, &format!("user ann authenticated\n{script}\nappend\napply"))
}

/// A write of a document in which [`PATTERN`] is expensive to search.
fn put_long_text() -> proto::Command {
    put_text(20_000)
}

fn put_text(letters: usize) -> proto::Command {
    let mut dice = SeededRandom::new(1);
    let text: String = (0..letters).map(|_| *dice.one_of(&['a', 'b'])).collect();
    put("c", "a", &format!(r#"{{"text":"{text}"}}"#))
}

#[track_caller]
fn check_refused(leader: &mut TestLeader, command: &proto::Command, code: &str) {
    let shown = show(&leader.decide(command));
    assert!(shown.starts_with(code), "{shown}");
    let next = show(&leader.decide(&put("c", "next", r#"{"text":"ab"}"#)));
    assert!(next.starts_with("changed"), "the next command has its own budget: {next}");
}

#[test]
fn a_policy_over_a_long_array_is_bounded() {
    let tests = vec![r#"{"n":{"$gt":0}}"#; 60].join(",");
    let policy =
        format!(r#"policy c {{"name":"p","operation":"all","using":{{"$nor":[{tests}]}}}}"#);
    let document = serde_json::json!({ "n": vec![0; 50_000] }).to_string();
    let command = proto::Command { caller: Some(user_caller("ann")), ..put("c", "a", &document) };
    check_refused(&mut leader_after(&policy), &command, "query_too_expensive");
}

#[test]
fn a_pattern_in_a_partial_index_is_bounded() {
    let index = format!(r#"index c {{"name":"i","fields":["n"],"filter":{PATTERN}}}"#);
    check_refused(&mut leader_after(&index), &put_long_text(), "query_too_expensive");
}

#[test]
fn a_pattern_in_a_bulk_write_is_left_to_a_new_search() {
    let mut leader = leader_after("");
    let bulk = leader.bulk("c", PATTERN, None);
    leader.decide(&put_long_text());
    check_refused(&mut leader, &bulk, "prepared_too_early");
}

#[test]
fn a_schema_is_bounded() {
    let branches: Vec<String> = (0..500).map(|n| format!(r#"{{"minimum":{}}}"#, 500 - n)).collect();
    let schema =
        format!(r#"{{"properties":{{"n":{{"items":{{"anyOf":[{}]}}}}}}}}"#, branches.join(","));
    let mut leader = leader_after(&format!("schema c {schema}"));
    let document = serde_json::json!({ "n": vec![1; 10_000] }).to_string();
    check_refused(&mut leader, &put("c", "a", &document), "query_too_expensive");
}

#[test]
fn a_large_patch_of_many_documents_is_bounded() {
    let documents: Vec<String> = (0..100).map(|n| format!(r#"{{"id":"{n}"}}"#)).collect();
    let mut leader = leader_after(&format!("insert c [{}]", documents.join(",")));
    let update = serde_json::json!({ "$addToSet": { "n": { "$each": vec![1; 20_000] } } });
    assert!(show(&leader.decide(&patch("c", "1", &update.to_string()))).starts_with("changed"));
    let bulk = leader.bulk("c", "{}", Some(&update.to_string()));
    check_refused(&mut leader, &bulk, "query_too_expensive");
}

#[test]
fn large_documents_expire_in_several_revisions() {
    let limits = Limits { transaction_bytes_max: 1_000, ..Limits::default() };
    let mut leader =
        check_with(limits, r#"index c {"name":"end","fields":["at"],"ttl_seconds":0}"#);
    leader.append();
    leader.apply();
    leader.build(100);
    let document = serde_json::json!({ "at": "2020-01-01T00:00:00Z", "text": "x".repeat(1_000) });
    for id in 0..6 {
        leader.submit(&put("c", &id.to_string(), &document.to_string()));
    }
    let mut revisions = 0;
    while leader.expire(usize::MAX).is_some() {
        leader.append();
        leader.apply();
        revisions += 1;
    }
    assert_eq!(revisions, 3);
}

#[test]
fn a_caller_cannot_repeat_expensive_writes() {
    let script = format!(
        r#"
        user ann authenticated
        user bob authenticated
        policy c {{"name":"p","operation":"all","using":{{}}}}
        index c {{"name":"i","fields":["n"],"filter":{PATTERN}}}
        append
        apply
        "#
    );
    // A thousandth of the limit is free, and must cover the policy of a cheap write.
    let mut leader =
        check_with(Limits { command_steps_max: 50_000_000, ..Limits::default() }, &script);
    let put_long_text = || put_text(100_000);
    let by = |user: &str, command| proto::Command { caller: Some(user_caller(user)), ..command };
    check_refused(&mut leader, &by("ann", put_long_text()), "query_too_expensive");
    let CommandVerdict::Read { outcome, .. } = leader.decide(&by("ann", put_long_text())) else {
        panic!("the write was accepted");
    };
    let Some(proto::outcome::Result::Refusal(refusal)) = outcome.result else {
        panic!("the write was not refused");
    };
    assert_eq!(refusal.code, "rate_limited");
    assert!((39_000..=40_000).contains(&refusal.retry_after_ms), "{refusal:?}");

    // Cheap writes, other users and the service key are not affected.
    let cheap = show(&leader.decide(&by("ann", put("c", "cheap", r#"{"n":1}"#))));
    assert!(cheap.starts_with("changed"), "{cheap}");
    for command in [by("bob", put_long_text()), put_long_text(), put_long_text()] {
        assert!(show(&leader.decide(&command)).starts_with("query_too_expensive"));
    }

    // A command that takes long is charged although it counted few steps.
    leader.clock_ms += refusal.retry_after_ms;
    leader.decide(&by("ann", put("c", "slow", r#"{"n":2}"#)));
    leader.decider.charge_time(std::time::Duration::from_secs(1), leader.clock_ms);
    assert!(show(&leader.decide(&by("ann", put_long_text()))).starts_with("rate_limited"));

    leader.clock_ms += 8_000;
    assert!(show(&leader.decide(&by("ann", put_long_text()))).starts_with("query_too_expensive"));
}

#[test]
fn compiling_the_patterns_of_a_bulk_write_is_charged() {
    let mut leader = leader_after("");
    let pattern = format!("(?i){}", r"[\x{20000}-\x{10FFFF}]".repeat(8));
    let filter = serde_json::json!({ "text": { "$regex": pattern } }).to_string();
    let bulk = leader.bulk("c", &filter, None);
    check_refused(&mut leader, &bulk, "query_too_expensive");
}

#[test]
fn parsing_is_charged_by_the_number_of_values() {
    let dense = serde_json::json!({ "values": vec![0; 450_000] }).to_string();
    let sparse = serde_json::json!({ "text": "x".repeat(900_000) }).to_string();
    let increment = |id| patch("c", id, r#"{"$inc":{"n":1}}"#);
    let mut leader = leader_after("");
    leader.decide(&put("c", "dense", &dense));
    leader.decide(&put("c", "sparse", &sparse));
    assert!(show(&leader.decide(&increment("sparse"))).starts_with("changed"));
    check_refused(&mut leader, &increment("dense"), "query_too_expensive");

    let mut leader = leader_after(r#"schema c {"type":"object"}"#);
    check_refused(&mut leader, &put("c", "dense", &dense), "query_too_expensive");
}
