//! Policy lookups see the state before the statement, so no write authorizes itself.

use crate::decide::tests::*;
use crate::testing::{insert, patch, transact, user_caller};

/// Users may change anything in a team that they own a document of.
const TEAMS: &str = r#"
    user ann authenticated
    policy c {"name":"read","operation":"select","using":{}}
    policy c {"name":"team","operation":"all","using":{"team":{"$in":{"$from":"c","field":"team","where":{"user":"$auth.uid"}}}}}
    insert c [{"id":"a","user":"ann","team":"red"},{"id":"b","user":"bob","team":"red"}]
    append
    apply
"#;

/// The refusal code of `command` when Ann sends it, or `changed`.
fn decide_for_ann(leader: &mut TestLeader, command: proto::Command) -> String {
    let shown =
        show(&leader.decide(&proto::Command { caller: Some(user_caller("ann")), ..command }));
    shown.split(' ').next().unwrap().to_owned()
}

fn transaction(operations: &[&str], is_one_statement: bool) -> proto::Command {
    let operation = |rest: &&str| format!(r#"{{"collection":"c","op":{rest}}}"#);
    let operations: Vec<String> = operations.iter().map(operation).collect();
    let mut command = transact(&format!(r#"{{"operations":[{}]}}"#, operations.join(",")));
    let Some(Op::Transaction(transaction)) = &mut command.op else { unreachable!() };
    transaction.is_one_statement = is_one_statement;
    command
}

#[test]
fn a_change_does_not_authorize_itself() {
    use crate::testing::{patch_or_create, put, upsert};
    let mut leader = check(TEAMS);
    let joined = r#"{"user":"ann","team":"blue"}"#;
    for command in [
        patch("c", "a", joined),
        put("c", "a", joined),
        put("c", "new", joined),
        patch_or_create("c", "new", joined),
        upsert("c", r#"[{"id":"a","user":"ann","team":"blue"}]"#),
        upsert("c", r#"[{"id":"new","user":"ann","team":"blue"}]"#),
        leader.bulk("c", "{}", Some(joined)),
        transaction(&[&format!(r#""patch","id":"a","patch":{joined}"#)], false),
        transaction(&[&format!(r#""put","id":"new","document":{joined}"#)], false),
    ] {
        assert_eq!(decide_for_ann(&mut leader, command.clone()), "forbidden", "{command:?}");
    }
}

#[test]
fn a_user_can_give_up_the_right_that_allows_the_change() {
    let mut leader = check(TEAMS);
    let leave = leader.bulk("c", "{}", Some(r#"{"user":"eve"}"#));
    assert_eq!(decide_for_ann(&mut leader, leave), "changed");
    assert_eq!(decide_for_ann(&mut leader, patch("c", "b", r#"{"n":1}"#)), "forbidden");
}

#[test]
fn operations_of_a_transaction_see_earlier_ones_and_rows_of_a_statement_do_not() {
    let operations = [
        r#""patch","id":"b","patch":{"n":1}"#,
        r#""patch","id":"a","patch":{"n":1}"#,
        r#""patch","id":"a","patch":{"user":"eve"}"#,
        r#""delete","id":"b""#,
    ];
    let mut leader = check(TEAMS);
    assert_eq!(decide_for_ann(&mut leader, transaction(&operations, false)), "forbidden");
    assert_eq!(decide_for_ann(&mut leader, transaction(&operations[..3], false)), "changed");
    let mut leader = check(TEAMS);
    assert_eq!(decide_for_ann(&mut leader, transaction(&operations, true)), "changed");
}

#[test]
fn policies_are_checked_before_ids_and_schemas_and_without_a_change() {
    let mut leader = check(
        r#"
        user ann authenticated
        insert c {"id":"a","n":2}
        policy c {"name":"p","operation":"all","using":{},"check":{"n":1}}
        schema c {"properties":{"n":{"type":"integer"}}}
        "#,
    );
    for command in [
        insert("c", r#"{"id":"a","n":3}"#),
        patch("c", "a", r#"{"n":"text"}"#),
        patch("c", "a", r#"{"n":2}"#),
    ] {
        assert_eq!(decide_for_ann(&mut leader, command.clone()), "forbidden", "{command:?}");
    }
}

#[test]
fn a_lookup_follows_the_operations_of_a_long_transaction() {
    let limits = Limits { command_steps_max: 20_000_000, ..Limits::default() };
    let mut leader = check_with(limits, TEAMS);
    let insert = |n| format!(r#""insert","document":{{"id":"{n}","user":"ann","team":"red"}}"#);
    let delete = |n| format!(r#""delete","id":"{n}""#);
    // Ann stays in the team until the last of her documents is gone.
    let mut operations: Vec<String> = (0..200).map(insert).collect();
    operations.push(r#""delete","id":"a""#.to_owned());
    operations.extend((0..200).map(delete));
    operations.push(r#""delete","id":"b""#.to_owned());
    let operations: Vec<&str> = operations.iter().map(String::as_str).collect();
    assert_eq!(decide_for_ann(&mut leader, transaction(&operations, false)), "forbidden");
    assert_eq!(decide_for_ann(&mut leader, transaction(&operations[..401], false)), "changed");
}
