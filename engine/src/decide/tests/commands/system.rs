//! Tests of writes by internal services.

use proto::precondition::Kind as Condition;
use serde_json::json;

use crate::decide::tests::*;
use crate::document::filter::Filter;
use crate::prepare::{SystemCollection, SystemWrite};
use crate::query::view::ListQuery;
use crate::testing::{
    SECRET, caller, create, create_index, delete, drop, drop_policy, patch, policy, transact,
};

const PEOPLE: SystemCollection = SystemCollection {
    name: "_people",
    indexes: &[r#"{"name":"email","fields":["email"],"unique":true}"#],
    history_seconds: 60,
};

fn insert(id: &str, email: &str) -> SystemWrite {
    SystemWrite::new().insert(&PEOPLE, id, &json!({ "email": email })).unwrap()
}

/// The ids of documents with this email.
fn found(leader: &TestLeader, email: &str) -> Vec<String> {
    let view = leader.node.view();
    let people = view.system_collection("_people").unwrap();
    let filter =
        Filter::parse(&crate::document::json::tests::value(&json!({ "email": email }).to_string()))
            .unwrap();
    let page = view
        .list(&people, &ListQuery { filter: Some(filter), ..ListQuery::of(10) }, &|| false)
        .unwrap();
    let id = |item: &bytes::Bytes| {
        serde_json::from_slice::<serde_json::Value>(item).unwrap()["id"].to_string()
    };
    page.items.iter().map(id).collect()
}

#[test]
fn system_collection_is_created_with_its_first_document() {
    let mut leader = TestLeader::new();
    // A refusal leaves no collection behind.
    let refused = insert("a", "a@x").when(Condition::IfExists(true));
    assert_eq!(show(&leader.decide(&refused.command(None))), "conflict [0] a after 2");
    // Reads from before the collection existed stay valid.
    let both = insert("a", "a@x").read_at(2).put("c", "profile", &json!({ "of": "a" })).unwrap();
    assert_eq!(show(&leader.decide(&both.command(None))), "changed 3 a@3+ profile@3+");
    // Decided in the same entry, after the first insert.
    assert_eq!(
        show(&leader.decide(&insert("b", "a@x").command(None))),
        "unique_violation [0] b after 3"
    );
    assert_eq!(show(&leader.decide(&insert("b", "b@x").command(None))), "changed 4 b@4+");
    leader.append();
    leader.apply();
    assert_eq!(
        (found(&leader, "a@x"), found(&leader, "b@x")),
        (vec!["\"a\"".to_owned()], vec!["\"b\"".to_owned()])
    );
    let only_read = SystemWrite::new().get(&PEOPLE, "a").unwrap().read_at(3);
    assert_eq!(show(&leader.decide(&only_read.command(None))), "unchanged 4 a@3 after 3");
}

#[test]
fn system_collections_are_closed_to_callers() {
    let mut leader = TestLeader::new();
    leader.submit(&insert("a", "a@x").command(None));
    assert!(leader.node.view().collection("_people").is_none());
    for command in [
        put("_people", "a", "{}"),
        patch("_people", "a", "{}"),
        delete("_people", "a"),
        drop("_people"),
        create_index("_people", r#"{"name":"i","fields":["n"]}"#),
    ] {
        assert!(show(&leader.decide(&command)).starts_with("collection_not_found"), "{command:?}");
    }
    let mut command = transact(r#"{"operations":[{"op":"get","collection":"people","id":"a"}]}"#);
    if let Some(Op::Transaction(transaction)) = &mut command.op {
        transaction.operations[0].collection = "_people".into();
    }
    assert!(show(&leader.decide(&command)).starts_with("collection_not_found"));
}

/// Decide checks the caller of a service's write, unless the service writes for itself.
#[test]
fn system_writes_check_their_caller() {
    let mut leader = TestLeader::new();
    assert_eq!(show(&leader.decide(&insert("a", "a@x").command(Some(caller())))), "changed 3 a@3+");
    leader.decider.note_key(SECRET, false);
    assert!(
        show(&leader.decide(&insert("b", "b@x").command(Some(caller()))))
            .starts_with("unauthorized")
    );
    assert_eq!(show(&leader.decide(&insert("b", "b@x").command(None))), "changed 4 b@4+");
}

#[test]
fn system_collection_gains_indexes_of_later_versions() {
    const LATER: SystemCollection = SystemCollection {
        indexes: &[PEOPLE.indexes[0], r#"{"name":"age","fields":["age"]}"#],
        ..PEOPLE
    };
    let mut leader = TestLeader::new();
    leader.submit(&insert("a", "a@x").command(None));
    leader.submit(
        &SystemWrite::new().patch(&LATER, "a", &json!({ "age": 7 })).unwrap().command(None),
    );
    let states = |leader: &TestLeader| {
        let people = leader.node.view().system_collection("_people").unwrap();
        people
            .indexes
            .iter()
            .map(|index| index.state().as_str_name().to_owned())
            .collect::<Vec<_>>()
    };
    let (first, second) = (states(&leader), {
        leader.build(10);
        states(&leader)
    });
    assert_ne!(first[0], first[1]);
    assert_eq!((&second[0], &second[1]), (&first[0], &first[0]));
}

/// The audit entry for a catalog change is written exactly if the change is.
#[test]
fn audit_entry_is_written_with_each_catalog_change() {
    let mut leader = TestLeader::new();
    let entry = |id: &str| Some(insert(id, &format!("{id}@x")).message());
    let audited = |id: &str, command: Command| Command { audit: entry(id), ..command };
    let policy = || policy("c", r#"{"name":"p","operation":"all","using":{}}"#);
    for (id, command, changes) in [
        ("a", create("d"), true),
        ("b", policy(), true),
        ("refused", policy(), false),
        ("c", drop_policy("c", "p"), true),
        ("d", drop("d"), true),
        // For document writes, the service writes the entry itself.
        ("e", put("c", "x", "{}"), true),
    ] {
        let shown = show(&leader.decide(&audited(id, command)));
        assert_eq!(shown.starts_with("changed"), changes, "{id}: {shown}");
    }
    leader.append();
    leader.apply();
    for (id, is_there) in
        [("a", true), ("b", true), ("refused", false), ("c", true), ("d", true), ("e", false)]
    {
        assert_eq!(found(&leader, &format!("{id}@x")).len(), usize::from(is_there), "{id}");
    }
}
