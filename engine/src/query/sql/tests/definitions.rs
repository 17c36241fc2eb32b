//! Storing, compiling and repairing definitions.

use std::sync::Arc;

use aerodb_sql::RowOperation;

use super::*;
use crate::catalog::sql::SqlSchema;
use crate::testing::{create, create_index, drop, insert, outcome, policy, restore, snapshot};

const ONE: &str = "create function one() returns int language sql as 'select 1'";
const GUARD: &str =
    "create function guard() returns trigger language plpgsql as $$ begin raise 'no'; end $$";
const TRIGGER: &str = "create trigger t before update on c for each row execute function guard()";

fn guarded() -> SqlTableSchema {
    SqlTableSchema { triggers: vec![TRIGGER.to_owned()], ..SqlTableSchema::default() }
}

fn refuse(leader: &mut TestLeader, change: ChangeSql) -> String {
    find_refusal(&leader.submit(&to_command(change))).unwrap()
}

#[test]
fn change_is_refused_unless_it_is_current_and_compiles() {
    let mut leader = TestLeader::new();
    let stale = plan_change(&leader, Some(functions(&[ONE])), &[]);
    outcome(leader.decide(&create("d")));
    assert_eq!(refuse(&mut leader, stale.clone()), "conflict", "while the other one is pending");
    assert_eq!(refuse(&mut leader, stale), "conflict");

    let change = plan_change(&leader, None, &[("c", guarded())]);
    assert_eq!(refuse(&mut leader, change), "42883");
    let change = plan_change(&leader, Some(functions(&[GUARD])), &[("d", guarded())]);
    assert_eq!(refuse(&mut leader, change), "42P17", "the trigger names another table");
    let change = plan_change(&leader, None, &[("_api_keys", guarded())]);
    assert_eq!(refuse(&mut leader, change), "collection_not_found");
    let change = plan_change(&leader, Some(functions(&[&ONE.replace("one", "transaction")])), &[]);
    assert_eq!(refuse(&mut leader, change), "42723");

    accept(&mut leader, &insert("c", r#"{"id":"a"}"#));
    let mut change = plan_change(&leader, None, &[("c", table(&[("id", "text")], &["id"]))]);
    change.tables[0].requires_empty = true;
    assert_eq!(refuse(&mut leader, change), "55000");
    assert_eq!(*leader.node.view().sql_definitions(), SqlDefinitions::default());

    define(&mut leader, Some(functions(&[ONE, GUARD])), &[("c", guarded())]);
    let change = plan_change(&leader, Some(functions(&[ONE])), &[]);
    assert_eq!(refuse(&mut leader, change), "42883", "the trigger needs its function");
    assert_eq!(call(&leader, &Principal::Anonymous, "one"), "1");
}

#[test]
fn recreated_table_must_be_empty_before_it_is_dropped() {
    let mut leader = TestLeader::new();
    accept(&mut leader, &insert("c", r#"{"id":"a"}"#));
    let mut change = plan_change(&leader, None, &[("c", table(&[("id", "text")], &["id"]))]);
    change.tables[0].requires_empty = true;
    let changes = [
        Change::DropCollection(proto::DropCollection { name: "c".into() }),
        Change::CreateCollection(proto::CreateCollection {
            name: "c".into(),
            ..Default::default()
        }),
        Change::ChangeSql(change),
    ];
    let changes = changes.map(|change| proto::CatalogChange { change: Some(change) }).into();
    let recreate = Op::ChangeCatalog(proto::ChangeCatalog { changes, ..Default::default() });
    assert_eq!(find_refusal(&leader.submit(&command(recreate))).as_deref(), Some("55000"));
}

#[test]
fn schema_is_compiled_again_only_for_changes_that_matter() {
    let mut leader = TestLeader::new();
    accept(&mut leader, &insert("c", r#"[{"id":"a","n":1},{"id":"b","n":2}]"#));
    define(&mut leader, Some(functions(&[ONE])), &[]);
    let first = leader.node.view().sql_schema().clone();
    accept(&mut leader, &create_index("c", r#"{"name":"n","fields":["n"]}"#));
    let second = leader.node.view().sql_schema().clone();
    assert!(!Arc::ptr_eq(&first, &second));
    leader.build(1);
    let body = r#"{"name":"p","operation":"select","roles":["anon"],"using":{}}"#;
    accept(&mut leader, &policy("c", body));
    assert!(Arc::ptr_eq(&second, leader.node.view().sql_schema()));
}

#[test]
fn table_that_returns_without_its_trigger_function_takes_no_writes_until_repaired() {
    let mut leader = TestLeader::new();
    accept(&mut leader, &insert("c", r#"{"id":"a"}"#));
    define(&mut leader, Some(functions(&[GUARD])), &[("c", guarded())]);
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    assert!(view.has_sql_behavior(&collection, RowOperation::Update));
    assert!(!view.has_sql_behavior(&collection, RowOperation::Insert));

    accept(&mut leader, &snapshot("s"));
    accept(&mut leader, &drop("c"));
    define(&mut leader, Some(functions(&[ONE])), &[]);
    accept(&mut leader, &restore("j", "s", "c", ""));
    leader.restore(10);
    let write = insert("c", r#"{"id":"b"}"#);
    assert_eq!(find_refusal(&leader.submit(&write)).unwrap(), "55000");
    assert_eq!(query(&leader, "select id from c"), r#"[["a"]]"#);

    let broken = SqlSchema::clone(leader.node.view().sql_schema());
    assert_eq!(broken.problems()[0].object, "trigger t on public.c");
    let triggers = crate::catalog::sql::StoredTrigger::decode_table(&guarded());
    assert_eq!(broken.list_stored_triggers("c"), triggers);
    let mut dropped = broken.clone();
    dropped.define("drop trigger t on c").unwrap();
    assert!(dropped.problems().is_empty() && dropped.list_stored_triggers("c").is_empty());
    let mut repaired = broken;
    repaired.define(GUARD).unwrap();
    assert!(repaired.problems().is_empty());
    assert_eq!(repaired.list_stored_triggers("c"), triggers);
    define(&mut leader, Some(repaired.definitions()), &[]);
    accept(&mut leader, &write);
}

#[test]
fn restored_copy_has_no_triggers_and_is_closed_to_clients() {
    let mut leader = TestLeader::new();
    accept(&mut leader, &insert("c", r#"{"id":"a"}"#));
    let body = r#"{"name":"p","operation":"all","roles":["anon"],"using":{}}"#;
    accept(&mut leader, &policy("c", body));
    define(&mut leader, Some(functions(&[GUARD])), &[("c", guarded())]);
    accept(&mut leader, &snapshot("s"));
    accept(&mut leader, &restore("j", "s", "c", "copied"));
    leader.restore(10);
    let view = leader.node.view();
    let copy = view.collection("copied").unwrap();
    assert!(copy.sql_table.is_none() && view.sql_schema().problems().is_empty());
    assert!(copy.policies[0].disabled);
    assert_eq!(query(&leader, "select id from copied"), r#"[["a"]]"#);
}

#[test]
fn grants_survive_storing_and_compiling() {
    let mut schema = SqlSchema::compile(&[], &SqlDefinitions::default(), None);
    schema.define(ONE).unwrap();
    schema.define("revoke execute on function one from public, anon").unwrap();
    let stored = schema.definitions();
    assert_eq!(stored.functions[0].grantees, ["authenticated", "service_role"]);
    assert_eq!(SqlSchema::compile(&[], &stored, Some(&schema)).definitions(), stored);
}
