//! Whatever a caller can make the leader evaluate stops at the command's work budget.

use super::*;
use crate::testing::{patch, transact, user_caller};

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

/// A leader whose small grant is 500,000 work units, and whose collection `c` has the policy
/// `using`.
fn shared_leader(using: &str, script: &str) -> TestLeader {
    let policy = format!(r#"policy c {{"name":"p","operation":"all","using":{using}}}"#);
    let limits = Limits { command_steps_max: 50_000_000, ..Limits::default() };
    check_with(limits, &format!("user ann authenticated\n{policy}\n{script}\nappend\napply"))
}

fn by_ann(command: proto::Command) -> proto::Command {
    proto::Command { caller: Some(user_caller("ann")), ..command }
}

/// The verdict, or the deferral.
fn decide_within(leader: &mut TestLeader, command: &proto::Command, grant: WorkGrant) -> String {
    let decided = leader.decider.decide_within(None, command, leader.clock_ms, grant).unwrap();
    decided.verdict.as_ref().map_or_else(|deferral| format!("{deferral:?}"), show)
}

/// Checks that `command` exceeds the small grant, and has the `expected` result on the worker.
#[track_caller]
fn check_detached(leader: &mut TestLeader, command: proto::Command, expected: &str) {
    let command = by_ann(command);
    let deferred = decide_within(leader, &command, WorkGrant::Small);
    assert_eq!(deferred, r#"Expensive("ann", User)"#);
    let run = leader.run_detached(&command, WriteHold::Nothing);
    let shown = decide_within(leader, &command, WorkGrant::Detached(run));
    assert!(shown.starts_with(expected), "{shown}");
}

fn values(count: usize, value: u32) -> String {
    serde_json::json!({ "n": vec![value; count] }).to_string()
}

#[test]
fn expensive_validation_is_detached() {
    let branches: Vec<String> = (0..500).map(|n| format!(r#"{{"minimum":{}}}"#, 500 - n)).collect();
    let schema =
        format!(r#"{{"properties":{{"n":{{"items":{{"anyOf":[{}]}}}}}}}}"#, branches.join(","));
    let mut leader = shared_leader("{}", &format!("schema c {schema}"));
    check_detached(&mut leader, put("c", "a", &values(500, 1)), "changed");
    let invalid = serde_json::json!({ "n": [0], "others": vec![0; 30_000] }).to_string();
    check_detached(&mut leader, put("c", "b", &invalid), "schema_violation");
    check_detached(&mut leader, put("c", "c", &values(50_000, 1)), "query_too_expensive");
}

#[test]
fn expensive_patches_policies_and_patterns_are_detached() {
    let tests = [r#"{"n":{"$gt":0}}"#; 10].join(",");
    let mut leader = shared_leader(&format!(r#"{{"$nor":[{tests}]}}"#), "");
    check_detached(&mut leader, put("c", "a", &values(20_000, 0)), "changed");
    check_detached(
        &mut leader,
        put("c", "b", &values(100_000, 0).replace("0]", "1]")),
        "forbidden",
    );
    let increment = r#"{"patch":{"$inc":{"m":1}},"op":"patch","collection":"c","id":"a"}"#;
    let twice = transact(&format!(r#"{{"operations":[{increment},{increment}]}}"#));
    check_detached(&mut leader, twice, "changed");

    let mut leader = shared_leader("{}", r#"insert c {"id":"a","text":"a"}"#);
    let bulk = leader.bulk("c", r#"{"text":{"$regex":"(?i)[\\s\\S]"}}"#, None);
    check_detached(&mut leader, bulk, "changed");
}

#[test]
fn keys_get_the_whole_work_limit_on_the_decide_task() {
    let mut leader = shared_leader("{}", r#"schema c {"type":"object"}"#);
    let shown = decide_within(&mut leader, &put("c", "a", &values(50_000, 0)), WorkGrant::Minimal);
    assert!(shown.starts_with("changed"), "{shown}");
}

#[test]
fn a_denial_does_not_apply_to_a_command_that_was_decided() {
    let (mut leader, command) = (shared_leader("{}", ""), by_ann(put("c", "a", "{}")));
    let deny = || WorkGrant::Denied(DenialReason::Conflicts);
    assert!(decide_within(&mut leader, &command, deny()).starts_with("rate_limited"));

    let open = Op::OpenSession(proto::OpenSession { node_id: 1 });
    let opened = leader.submit(&proto::Command { op: Some(open), ..Default::default() });
    let Some(proto::outcome::Result::Session(opened)) = opened.result else { panic!("no session") };
    let first = CommandNumber { session: opened.session, number: 1, first_attempt: true };
    assert!(show(&leader.decide_as(first, &command)).starts_with("changed"));
    let again = Some(CommandNumber { first_attempt: false, ..first });
    let decided = leader.decider.decide_within(again, &command, leader.clock_ms, deny());
    assert!(outcome(decided.unwrap().verdict.unwrap()).changed);
}
