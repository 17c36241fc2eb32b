//! SQL predicates in policies, on reads and in decide.

use serde_json::json;

use super::*;
use crate::catalog::credential::AccessOperation;
use crate::catalog::policy::{DocumentAccess, PolicySide};
use crate::document::query_error::QueryError;
use crate::query::view::{CountMode, ListQuery};
use crate::testing::{create, create_index, delete, insert, patch, policy};

const IS_MEMBER: &str =
    "exists (select from members m where m.team = c.team and m.who = auth.uid())";

fn add_policy(leader: &mut TestLeader, collection: &str, operation: &str, source: &str) {
    let body = json!({ "name": operation, "operation": operation, "using": { "$sql": source } });
    accept(leader, &policy(collection, &body.to_string()));
}

/// Ann is in the team `red` and Bob in `blue`. `c` has one document of each team.
fn teams_leader() -> TestLeader {
    let mut leader = TestLeader::new();
    for user in [ANN, BOB] {
        accept(&mut leader, &crate::testing::sign_in(user, "authenticated", "{}"));
    }
    accept(&mut leader, &create("members"));
    accept(&mut leader, &create_index("members", r#"{"name":"team","fields":["team"]}"#));
    leader.build(100);
    let members = json!([
        { "id": "ann", "who": ANN, "team": "red" },
        { "id": "bob", "who": BOB, "team": "blue" },
    ]);
    accept(&mut leader, &insert("members", &members.to_string()));
    accept(&mut leader, &insert("c", r#"[{"id":"a","team":"red"},{"id":"b","team":"blue"}]"#));
    let definitions = functions(&[
        "create function in_team(wanted text) returns boolean language sql security definer as $$
           select exists (select from members m where m.team = wanted and m.who = auth.uid()) $$",
        "create function list_ids() returns setof text language sql as 'select id from c'",
        "create function clear() returns setof text language sql as 'delete from c returning id'",
    ]);
    define(&mut leader, Some(definitions), &[]);
    leader
}

fn find_access(leader: &TestLeader) -> Result<DocumentAccess, QueryError> {
    let (view, select) = (leader.node.view(), AccessOperation::Select);
    let collection = view.collection("c").unwrap();
    view.access(&collection, &identify(leader, ANN), select, PolicySide::Before, START_MS)
}

fn count(leader: &TestLeader, access: &DocumentAccess) -> Result<u64, QueryError> {
    let view = leader.node.view();
    let query = ListQuery { count: CountMode::Exact, ..ListQuery::of(1) }.within(access);
    Ok(view.list(&view.collection("c").unwrap(), &query, &|| false)?.count.unwrap())
}

/// The number of documents that Ann reads, or the SQLSTATE.
fn show_count(leader: &TestLeader) -> String {
    match find_access(leader).and_then(|access| count(leader, &access)) {
        Ok(count) => count.to_string(),
        Err(QueryError::Policy(refusal)) => name_refusal(&refusal),
        Err(other) => other.to_string(),
    }
}

fn submit_as_ann(leader: &mut TestLeader, command: Command) -> Option<String> {
    find_refusal(&leader.submit(&Command { caller: Some(user_caller(ANN)), ..command }))
}

#[test]
fn reads_evaluate_predicates_and_report_their_failures() {
    let mut leader = teams_leader();
    for (source, expected) in [
        ("in_team(team)", "1"),
        ("not in_team(team) and team <> 'blue'", "0"),
        ("in_team('red')", "2"),
        ("in_team('blue') or upper(team) = 'BLUE'", "1"),
        // No policy opens `members`.
        (IS_MEMBER, "0"),
        ("1 / (length(team) - 3) = 1", "22012"),
        ("missing(team)", "42883"),
        ("random() < 2", "0A000"),
        ("exists (select from auth.users)", "42501"),
        ("exists (select from c other where other.team = c.team)", "42P17"),
    ] {
        add_policy(&mut leader, "c", "select", source);
        assert_eq!(show_count(&leader), expected, "{source}");
        accept(&mut leader, &crate::testing::drop_policy("c", "select"));
    }
}

#[test]
fn a_restrictive_policy_is_recursive_only_with_a_permissive_one() {
    let mut leader = teams_leader();
    add_policy(&mut leader, "c", "select", IS_MEMBER);
    let using = json!({ "$sql": "exists (select from members other)" });
    let body = json!({ "name": "r", "operation": "select", "kind": "restrictive", "using": using });
    accept(&mut leader, &policy("members", &body.to_string()));
    assert_eq!(show_count(&leader), "0");
    add_policy(&mut leader, "members", "select", "in_team(team)");
    assert_eq!(show_count(&leader), "42P17");
}

#[test]
fn predicates_on_the_caller_become_constants() {
    let mut leader = teams_leader();
    add_policy(&mut leader, "c", "select", "in_team('red') or in_team(team)");
    assert_eq!(find_access(&leader).unwrap(), DocumentAccess::Open);
}

#[test]
fn lookups_obey_policies_and_detached_predicates_admit_nothing() {
    let mut leader = teams_leader();
    add_policy(&mut leader, "members", "select", "in_team(team)");
    add_policy(&mut leader, "c", "select", "exists (select from members m where m.team = c.team)");
    assert_eq!(call(&leader, &identify(&leader, ANN), "list_ids"), r#"["a"]"#);

    let DocumentAccess::Where(filter) = find_access(&leader).unwrap() else { panic!("no filter") };
    let filter = filter.detach_predicates();
    assert!(count(&leader, &DocumentAccess::Where(filter.clone())).is_err());
    let mark = |leader: &TestLeader| leader.node.view().mark_predicate_inputs(&filter).unwrap();
    let before = mark(&leader);
    accept(&mut leader, &delete("members", "ann"));
    assert_ne!(mark(&leader), before);
    let view = leader.node.view();
    let renewed = view.renew_read_access(&view.collection("c").unwrap(), &filter).unwrap();
    assert_eq!(count(&leader, &renewed).unwrap(), 0);
}

#[test]
fn dynamic_statements_depend_on_every_collection() {
    let mut leader = teams_leader();
    let source = "create function is_staffed(team text) returns boolean language plpgsql as $$
        declare total bigint;
        begin execute 'select count(*) from mem' || 'bers' into total; return total > 1; end $$";
    define(&mut leader, Some(functions(&[source])), &[]);
    add_policy(&mut leader, "c", "select", "is_staffed(team)");
    let DocumentAccess::Where(filter) = find_access(&leader).unwrap() else { panic!("no filter") };
    let mark = |leader: &TestLeader| leader.node.view().mark_predicate_inputs(&filter).unwrap();
    let before = mark(&leader);
    accept(&mut leader, &delete("members", "ann"));
    assert_ne!(mark(&leader), before);
}

#[test]
fn writes_see_the_state_before_the_statement() {
    let mut leader = teams_leader();
    add_policy(&mut leader, "members", "all", "in_team(team)");
    let forbidden = Some("forbidden".to_owned());
    let joined = json!({ "id": "new", "who": ANN, "team": "blue" }).to_string();
    assert_eq!(submit_as_ann(&mut leader, insert("members", &joined)), forbidden);
    let moved = patch("members", "ann", r#"{"team":"blue"}"#);
    assert_eq!(submit_as_ann(&mut leader, moved), forbidden);
    assert_eq!(submit_as_ann(&mut leader, patch("members", "ann", r#"{"who":null}"#)), None);
    assert_eq!(submit_as_ann(&mut leader, delete("members", "ann")), Some("not_found".to_owned()));
}

#[test]
fn bulk_writes_and_sql_change_only_admitted_documents() {
    for is_sql in [false, true] {
        let mut leader = teams_leader();
        add_policy(&mut leader, "c", "all", "in_team(team)");
        let clear =
            if is_sql { command(Op::RunSql(rpc("clear"))) } else { leader.bulk("c", "{}", None) };
        assert_eq!(submit_as_ann(&mut leader, clear), None);
        assert_eq!(query(&leader, "select id from c"), r#"[["b"]]"#);
    }
}

#[test]
fn a_request_cannot_set_a_parameter_that_its_policies_read() {
    let mut leader = teams_leader();
    let definitions = functions(&[
        "create function set_first() returns bigint language plpgsql as $$ begin
           perform set_config('App.Hide', 'on', true); return (select count(*) from c); end $$",
        "create function read_first() returns text language plpgsql as $$ begin
           perform id from c; return set_config('app.hide', 'on', true); end $$",
        "create function set_other() returns bigint language plpgsql as $$ begin
           perform set_config('app.other', 'on', true); return (select count(*) from c); end $$",
    ]);
    define(&mut leader, Some(definitions), &[]);
    add_policy(&mut leader, "c", "select", "current_setting('app.hide', true) is null");
    for name in ["set_first", "read_first"] {
        let refusal = submit_as_ann(&mut leader, command(Op::RunSql(rpc(name))));
        assert_eq!(refusal.as_deref(), Some("0A000"), "{name}");
    }
    let who = &identify(&leader, ANN);
    let context = SqlReadContext { who, now_ms: START_MS, seed: [7; 32], is_cancelled: &|| false };
    let outcome = leader.node.view().run_sql(&rpc("set_first"), &context);
    assert!(matches!(outcome, Err(QueryError::Policy(_))), "{outcome:?}");
    assert_eq!(call(&leader, who, "read_first"), "0A000");
    // Nothing outlasts a request.
    assert_eq!(call(&leader, who, "set_other"), "2");
    assert_eq!(show_count(&leader), "2");
}

#[test]
fn predicates_cannot_be_negated_or_malformed() {
    for using in [
        json!({ "$not": { "$sql": "true" } }),
        json!({ "$nor": [{ "$or": [{ "$sql": "true" }] }] }),
        json!({ "a": { "$in": { "$from": "c", "field": "a", "where": { "$sql": "true" } } } }),
        json!({ "$sql": "true) or (true" }),
        json!({ "$sql": true }),
    ] {
        let body = json!({ "name": "p", "operation": "all", "using": using }).to_string();
        let limits = crate::base::limits::Limits::default();
        assert!(crate::prepare::policy(body.as_bytes(), &limits).is_err(), "{using}");
    }
    let query = crate::document::json::tests::value(r#"{"$sql":"true"}"#);
    assert!(crate::document::filter::Filter::parse(&query).is_err());
}
