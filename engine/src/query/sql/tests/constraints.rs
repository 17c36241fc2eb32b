//! Constraints whose checks take a shortcut for typed rows.

use aerodb_proto::Validation;
use serde_json::json;

use super::*;
use crate::testing::{create, create_index, set_schema};

fn write(leader: &mut TestLeader, source: &str) -> Option<String> {
    find_refusal(&leader.submit(&command(Op::RunSql(statement(source)))))
}

#[test]
fn composite_key_is_unique_among_rows_whose_ids_are_not_derived_from_it() {
    let mut leader = TestLeader::new();
    accept(&mut leader, &create("t"));
    accept(&mut leader, &create_index("t", r#"{"name":"k","fields":["a","b"],"unique":true}"#));
    leader.build(10);
    let columns = [("a", "integer"), ("b", "integer"), ("note", "text")];
    define(&mut leader, None, &[("t", table(&columns, &["a", "b"]))]);
    let duplicate = Some("23505".to_owned());

    // The restored row is first decided but not applied, and then applied.
    leader.decide(&restore_row("t", "any", r#""a":1,"b":2"#));
    assert_eq!(write(&mut leader, "insert into t values (1, 2)"), duplicate);
    assert_eq!(write(&mut leader, "insert into t values (1, 2)"), duplicate);
    let changed = "do $$ begin update t set note = 'x'; insert into t values (1, 2); end $$";
    assert_eq!(write(&mut leader, changed), duplicate);
    assert_eq!(write(&mut leader, "insert into t values (1, 3)"), None);
    assert_eq!(query(&leader, "select a, b from t order by b"), "[[1,2],[1,3]]");
}

#[test]
fn string_whose_length_the_interpreter_has_not_checked_is_refused() {
    let mut leader = TestLeader::new();
    accept(&mut leader, &create("t"));
    let text = json!({ "type": ["string", "null"], "maxLength": 3 });
    let schema = json!({ "type": "object", "properties": { "c": text } });
    accept(&mut leader, &set_schema("t", &schema.to_string(), Validation::Strict));
    while leader.schema_batch(10).is_some() {
        leader.append();
        leader.apply();
    }
    define(&mut leader, None, &[("t", table(&[("id", "integer"), ("c", "varchar(3)")], &["id"]))]);

    // In the recursive term, `c` has the type of the first term although it is longer.
    let source = "with recursive r(n, c, w) as (
                    select 1, 'a'::varchar(3), null::t
                    union all select n + 1, c || 'xxx', row(n, c)::t from r where n < 3)
                  insert into t select (w).* from r where n = 3";
    assert!(write(&mut leader, source).is_some());
    assert_eq!(write(&mut leader, &source.replace("n = 3", "n = 2")), None);
    assert_eq!(query(&leader, "select c from t"), r#"[["a"]]"#);
}
