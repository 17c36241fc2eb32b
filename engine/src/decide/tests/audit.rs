//! The audit log: its hash chain, and entries for documents.

use proto::AuditScope;
use serde_json::{Value, json};

use super::*;
use crate::document::audit_chain::{AUDIT_CHAIN, AUDIT_CHAIN_END, audit_entry_hash};
use crate::document::order::SortOrder;
use crate::prepare::{SystemCollection, SystemWrite};
use crate::query::view::ListQuery;
use crate::testing::{caller, command, create, insert, patch, transact};

const AUDIT: SystemCollection =
    SystemCollection { name: "_audit", indexes: &[], history_seconds: 0 };

fn entry(id: &str) -> Command {
    SystemWrite::new().insert(&AUDIT, id, &json!({ "action": "sign_in" })).unwrap().command(None)
}

/// All entries as they are stored, in the order of their numbers.
fn entries(leader: &TestLeader) -> Vec<bytes::Bytes> {
    let view = leader.node.view();
    let audit = view.system_collection("_audit").unwrap();
    let order = SortOrder::parse("sequence.asc").unwrap();
    view.list(&audit, &ListQuery { order, ..ListQuery::of(100) }, &|| false).unwrap().items
}

/// The entries, after verifying their whole chain.
pub(super) fn checked_entries(leader: &TestLeader) -> Vec<Value> {
    let stored = entries(leader);
    let read: Vec<Value> =
        stored.iter().map(|entry| serde_json::from_slice(entry).unwrap()).collect();
    for (at, entry) in read.iter().enumerate() {
        assert_eq!(entry["sequence"], at + 1);
        match at {
            0 => assert!(entry.get("previous").is_none()),
            _ => assert_eq!(entry["previous"], audit_entry_hash(&stored[at - 1])),
        }
    }
    let view = leader.node.view();
    let chain = view.system_collection(AUDIT_CHAIN).unwrap();
    let end = view.get(&chain, AUDIT_CHAIN_END).unwrap().unwrap();
    let end: Value = serde_json::from_slice(&end.body).unwrap();
    assert_eq!(end["sequence"], read.len());
    assert_eq!(end["hash"], audit_entry_hash(stored.last().unwrap()));
    read
}

#[test]
fn audit_chain_goes_on_over_pending_lost_and_new_terms() {
    let mut leader = TestLeader::new();
    // Two audit entries in one log entry. The second builds on the first.
    leader.decide(&entry("a"));
    leader.decide(&entry("b"));
    leader.append();
    leader.apply();
    // A lost log entry leaves no gap in the chain.
    leader.decide(&entry("c"));
    leader.lose();
    leader.new_epoch();
    leader.submit(&entry("d"));
    leader.new_term();
    leader.submit(&entry("e"));
    let ids: Vec<Value> =
        checked_entries(&leader).into_iter().map(|entry| entry["id"].clone()).collect();
    assert_eq!(ids, ["a", "b", "d", "e"]);
}

#[test]
fn writes_of_documents_are_audited_where_the_collection_asks_for_it() {
    let mut leader = TestLeader::new();
    leader.submit(&create("other"));
    leader.submit(&command(Op::ChangeSettings(proto::ChangeSettings {
        collection: "c".into(),
        audit: Some(AuditScope::Writes.into()),
        ..Default::default()
    })));
    leader.submit(&insert("other", r#"{"id":"x"}"#));
    leader.submit(&insert("c", r#"[{"id":"a"},{"id":"b"}]"#));
    // A no-op and a refusal.
    leader.submit(&patch("c", "a", "{}"));
    leader.decide(&patch("c", "z", r#"{"n":1}"#));
    leader.submit(&transact(
        r#"{"operations":[{"op":"patch","collection":"c","id":"a","patch":{"n":1}},
            {"op":"delete","collection":"c","id":"b"},{"op":"delete","collection":"other","id":"x"}]}"#,
    ));
    let written = checked_entries(&leader);
    let told: Vec<Value> = written.iter().map(|entry| entry["detail"].clone()).collect();
    assert_eq!(
        told,
        [
            json!({"inserted": 2, "changed": 0, "deleted": 0, "ids": ["a", "b"]}),
            json!({"inserted": 0, "changed": 1, "deleted": 1, "ids": ["a", "b"]}),
        ]
    );
    for entry in &written {
        assert_eq!(
            (&entry["action"], &entry["target"], &entry["actor"]),
            (&json!("documents_written"), &json!("c"), &json!(caller().key_id))
        );
    }
}

#[test]
fn a_detached_run_joins_the_chain_at_its_commit() {
    let mut leader = TestLeader::new();
    leader.submit(&entry("a"));
    let run = leader.run_detached(&entry("c"), WriteHold::Nothing);
    leader.clock_ms += 5;
    leader.decide(&entry("b"));
    let grant = WorkGrant::Detached(run);
    let decided = leader.decider.decide_within(None, &entry("c"), leader.clock_ms, grant).unwrap();
    assert!(outcome(decided.verdict.unwrap()).changed);
    leader.append();
    leader.apply();
    let ids: Vec<Value> =
        checked_entries(&leader).into_iter().map(|entry| entry["id"].clone()).collect();
    assert_eq!(ids, ["a", "b", "c"]);
}
