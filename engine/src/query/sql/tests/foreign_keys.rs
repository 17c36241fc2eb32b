//! Foreign keys of several columns, for SQL statements and native writes.

use proto::{SqlForeignKey, SqlKeyAction};

use super::*;
use crate::testing::{create, insert};

/// The rows of `uses` reference the columns `a` and `b` of `c`.
fn prepare(action: SqlKeyAction) -> TestLeader {
    let mut leader = TestLeader::new();
    accept(&mut leader, &create("uses"));
    let columns = [("id", "text"), ("a", "int"), ("b", "text")];
    let names = vec!["a".to_owned(), "b".to_owned()];
    let key = SqlForeignKey {
        name: "uses_fkey".to_owned(),
        columns: names.clone(),
        collection: "c".to_owned(),
        referenced: names,
        on_delete: action.into(),
        on_update: action.into(),
        has_reference: false,
        assigned_on_delete: Vec::new(),
        partition: None,
    };
    let target = SqlTableSchema { referenced_by: vec!["uses".into()], ..table(&columns, &["id"]) };
    let referrer = SqlTableSchema { foreign_keys: vec![key], ..table(&columns, &["id"]) };
    define(&mut leader, None, &[("c", target), ("uses", referrer)]);
    accept(&mut leader, &insert("c", r#"[{"id":"p","a":1,"b":"x"},{"id":"q","a":2,"b":"x"}]"#));
    accept(&mut leader, &insert("uses", r#"[{"id":"u","a":1,"b":"x"},{"id":"v","a":9}]"#));
    leader
}

fn write(source: &str) -> Command {
    command(Op::RunSql(statement(source)))
}

#[test]
fn writes_that_leave_a_dangling_key_are_refused() {
    let mut leader = prepare(SqlKeyAction::Restrict);
    for refused in [
        insert("uses", r#"{"id":"w","a":1,"b":"y"}"#),
        write("update uses set b = 'x' where id = 'v'"),
        write("update c set a = 3 where id = 'p'"),
        write("delete from c"),
    ] {
        assert_eq!(find_refusal(&leader.submit(&refused)).as_deref(), Some("23503"));
    }
    let delete_all = leader.bulk("c", "{}", None);
    assert_eq!(find_refusal(&leader.submit(&delete_all)).as_deref(), Some("23503"));
    accept(&mut leader, &write("delete from c where id = 'q'"));
}

#[test]
fn each_referencing_row_follows_one_change() {
    let mut leader = prepare(SqlKeyAction::Cascade);
    accept(&mut leader, &write("update c set a = a + 1"));
    assert_eq!(query(&leader, "select a from uses order by id"), "[[2],[9]]");
    let delete_all = leader.bulk("c", "{}", None);
    accept(&mut leader, &delete_all);
    assert_eq!(query(&leader, "select id from uses"), r#"[["v"]]"#);
}

#[test]
fn set_null_clears_every_column_of_the_key() {
    let mut leader = prepare(SqlKeyAction::SetNull);
    accept(&mut leader, &write("delete from c"));
    assert_eq!(query(&leader, "select a, b from uses where id = 'u'"), "[[null,null]]");
}
