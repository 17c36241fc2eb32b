//! The read-only host: rights, results, restores and cancellation.

use serde_json::json;

use super::*;
use crate::catalog::credential::CLIENT_KEYS;
use crate::document::query_error::QueryError;
use crate::prepare::SystemWrite;
use crate::testing::{create, delete, insert, policy, restore, sign_in, snapshot};

fn notes_leader() -> TestLeader {
    let mut leader = TestLeader::new();
    accept(&mut leader, &sign_in(ANN, "authenticated", r#"{"plan":"pro"}"#));
    accept(&mut leader, &sign_in(BOB, "service_role", "{}"));
    let notes = json!([{ "id": "a", "owner": ANN }, { "id": "b", "owner": BOB }]);
    accept(&mut leader, &insert("c", &notes.to_string()));
    let body = r#"{"name":"p","operation":"select","roles":["authenticated"],"using":{"owner":"$auth.uid"}}"#;
    accept(&mut leader, &policy("c", body));
    let mut definitions = functions(&[
        "create function mine() returns setof text language sql as 'select id from c'",
        "create function every_note() returns setof text language sql security definer as 'select id from c'",
        "create function users() returns bigint language sql as 'select count(*) from auth.users'",
        "create function plan() returns text language sql security definer as $$
           select raw_app_meta_data->>'plan' from auth.users where id = auth.uid() $$",
        "create function claim() returns text language sql as $$
           select auth.jwt()->'app_metadata'->>'plan' $$",
        "create function pair() returns table (zebra int, a text) language sql as $$ select 1, 'x' $$",
        "create function internal() returns int language sql as 'select 1'",
    ]);
    definitions.functions.last_mut().unwrap().grantees = vec!["service_role".to_owned()];
    define(&mut leader, Some(definitions), &[]);
    leader
}

fn create_scoped_key(leader: &mut TestLeader, collection: &str) -> Principal {
    let key = json!({ "kind": "scoped", "collections": [collection] });
    accept(leader, &SystemWrite::new().put(&CLIENT_KEYS, collection, &key).unwrap().command(None));
    let caller = proto::Caller { client_key_id: collection.to_owned(), ..Default::default() };
    leader.node.view().identify_caller(&caller, START_MS).unwrap().unwrap()
}

#[test]
fn callers_have_the_rights_of_direct_reads() {
    let mut leader = notes_leader();
    let (inside, outside) =
        (create_scoped_key(&mut leader, "c"), create_scoped_key(&mut leader, "d"));
    let (ann, bob) = (identify(&leader, ANN), identify(&leader, BOB));
    for (who, name, expected) in [
        (&ann, "mine", r#"["a"]"#),
        (&Principal::Anonymous, "mine", "[]"),
        (&Principal::Service, "mine", r#"["a","b"]"#),
        (&inside, "mine", r#"["a","b"]"#),
        (&outside, "mine", "42501"),
        (&ann, "every_note", r#"["a","b"]"#),
        (&inside, "every_note", "42501"),
        (&ann, "users", "42501"),
        (&inside, "users", "42501"),
        (&Principal::Service, "users", "2"),
        (&ann, "plan", r#""pro""#),
        (&ann, "claim", r#""pro""#),
        (&bob, "internal", "42501"),
        (&inside, "internal", "42501"),
        (&Principal::Service, "internal", "1"),
    ] {
        assert_eq!(call(&leader, who, name), expected, "{name} as {who:?}");
    }
    assert_eq!(show(&run(&leader, &ann, &statement("select 1"))), "42501");
    for table in ["_users", "_sessions", "_sql", "_api_keys"] {
        assert_eq!(query(&leader, &format!("select * from {table}")), "42P01");
    }
    assert_eq!(query(&leader, "select count(*) from storage.objects"), "[[0]]");
    assert_eq!(query(&leader, "delete from c"), "25006");
}

#[test]
fn results_are_rendered_in_column_order_and_bounded() {
    let leader = notes_leader();
    let who = &Principal::Service;
    assert_eq!(call(&leader, who, "pair"), r#"[{"zebra":1,"a":"x"}]"#);
    assert_eq!(
        show(&run(&leader, who, &RunSql { expects_one_row: true, ..rpc("mine") })),
        "PGRST116"
    );
    assert_eq!(query(&leader, "select repeat('x', 1000000) from generate_series(1, 17)"), "54000");
    let statements = vec!["select 1".to_owned(), "select 1 / 0".to_owned()];
    let refusal =
        run(&leader, who, &RunSql { statements, ..RunSql::default() }).result.unwrap_err();
    assert_eq!((name_refusal(&refusal).as_str(), refusal.index), ("22012", Some(1)));
}

#[test]
fn reads_of_audited_collections_are_reported_even_if_the_call_fails() {
    let mut leader = TestLeader::new();
    let mut audited = create("d");
    if let Some(Op::CreateCollection(create)) = &mut audited.op {
        create.set_audit(proto::AuditScope::ReadsAndWrites);
    }
    accept(&mut leader, &audited);
    let source = "select 1 / ((select count(*) from c) + (select count(*) from d))";
    let outcome = run(&leader, &Principal::Service, &statement(source));
    assert_eq!(show(&outcome), "22012");
    assert_eq!(outcome.audited.iter().map(|it| &*it.name).collect::<Vec<_>>(), ["d"]);
}

#[test]
fn restore_in_progress_is_invisible() {
    let mut leader = notes_leader();
    accept(&mut leader, &snapshot("s"));
    accept(&mut leader, &delete("c", "a"));
    accept(&mut leader, &restore("j", "s", "c", ""));
    while leader.node.view().running_restore().unwrap().is_some() {
        assert_eq!(query(&leader, "select id from c order by id"), r#"[["b"]]"#);
        assert!(leader.restore_batch(1).is_some());
        leader.append();
        leader.apply();
    }
    assert_eq!(query(&leader, "select id from c order by id"), r#"[["a"],["b"]]"#);
}

#[test]
fn cancellation_stops_a_loop_and_cannot_be_caught() {
    let leader = TestLeader::new();
    let source = "do $$ begin loop null; end loop; exception when others then null; end $$";
    let who = &Principal::Service;
    let context = SqlReadContext { who, now_ms: START_MS, seed: [7; 32], is_cancelled: &|| true };
    let outcome = leader.node.view().run_sql(&statement(source), &context);
    assert!(matches!(outcome, Err(QueryError::OutOfTime { .. })), "{outcome:?}");
}
