//! Scans return the rows that the conditions accept, whatever path they take.

use serde_json::json;

use super::*;
use crate::testing::{create_index, insert, outcome, policy, set_schema};

/// More than one page.
const ROWS: usize = 300;

fn add_index(leader: &mut TestLeader, name: &str, fields: &str) {
    accept(leader, &create_index("c", &format!(r#"{{"name":"{name}","fields":{fields}}}"#)));
}

fn typed_leader() -> TestLeader {
    let mut leader = TestLeader::new();
    let schema = r#"{"properties":{"ts":{"type":"string","format":"date-time"}}}"#;
    accept(&mut leader, &set_schema("c", schema, proto::Validation::Strict));
    while let Some(verdict) = leader.schema_batch(10) {
        outcome(verdict);
        leader.append();
        leader.apply();
    }
    let row = |n: usize| {
        let (id, ts) =
            (format!("r{n:03}"), format!("2026-01-02T{:02}:00:00+0{}:00", n % 24, n % 3));
        let (price, maybe) = (n as f64 / 4.0, (!n.is_multiple_of(7)).then_some(n % 50));
        json!({ "id": id, "kind": n % 3, "n": n * 7 % ROWS, "price": price, "ts": ts, "maybe": maybe })
    };
    accept(&mut leader, &insert("c", &json!((0..ROWS).map(row).collect::<Vec<_>>()).to_string()));
    let columns = [
        ("id", "text"),
        ("kind", "int!"),
        ("n", "int!"),
        ("price", "numeric"),
        ("ts", "timestamptz!"),
        ("maybe", "int"),
    ];
    define(&mut leader, None, &[("c", table(&columns, &["id"]))]);
    add_index(&mut leader, "kind_n", r#"["kind","n"]"#);
    for field in ["n", "price", "ts", "maybe"] {
        add_index(&mut leader, field, &format!(r#"["{field}"]"#));
    }
    leader
}

/// Compares a query with one whose condition and order are hidden from the planner.
#[track_caller]
fn compare_with_full_scan(leader: &TestLeader, condition: &str, (key, direction): (&str, &str)) {
    let select = |condition: &str, key: &str| {
        query(leader, &format!("select {key} from c where {condition} order by {key} {direction}"))
    };
    let expected =
        select(&format!("coalesce({condition}, false)"), &format!("coalesce({key}, {key})"));
    assert!(expected.starts_with("[["), "{condition}: {expected}");
    assert_eq!(select(condition, key), expected, "{condition}, by {key} {direction}");
}

#[test]
fn indexes_do_not_change_results() {
    let mut leader = typed_leader();
    for _building_then_ready in 0..2 {
        for condition in [
            "true",
            "id = 'r007'",
            "id in ('r001', 'r299', 'missing')",
            "id > 'r010'",
            "kind = 1",
            "kind in (0, 2) and n >= 30",
            "n < 290 and n > 2",
            "price = 1.25",
            "price > 70.1",
            "ts = '2026-01-02 03:00:00Z'",
            "ts < '2026-01-02 05:00:00+01'",
            "maybe <= 3",
        ] {
            for order in
                [("id", "desc"), ("n", "asc"), ("n", "desc"), ("ts", "asc"), ("maybe", "asc")]
            {
                compare_with_full_scan(&leader, condition, order);
            }
        }
        leader.build(1_000);
    }
}

#[test]
fn indexed_conditions_and_limits_avoid_full_scans() {
    let mut leader = typed_leader();
    leader.build(1_000);
    let change = proto::ChangeSettings {
        collection: "c".into(),
        full_scans_forbidden: Some(true),
        ..Default::default()
    };
    accept(&mut leader, &command(Op::ChangeSettings(change)));
    for (source, expected) in [
        ("select n from c where id = 'r002'", "[[14]]"),
        ("select id from c where price = 0.5", r#"[["r002"]]"#),
        ("select n from c order by n desc limit 2", "[[299],[298]]"),
        ("select n from c where convert_to(id, 'UTF8') < convert_to('r001', 'UTF8')", "[[0]]"),
        ("select id from c order by convert_to(id, 'UTF8') desc limit 1", r#"[["r299"]]"#),
        ("select n from c where kind = 1 order by n limit 2", "[[1],[4]]"),
        ("select count(*) from c where ts > '2027-01-01'", "[[0]]"),
        ("select count(*) from c", "54000"),
        ("select id from c where n + 1 = 2", "54000"),
    ] {
        assert_eq!(query(&leader, source), expected, "{source}");
    }
}

#[test]
fn dynamic_fields_compare_as_jsonb_with_an_index_too() {
    let mut leader = TestLeader::new();
    let documents = r#"[{"id":"a","v":5},{"id":"b","v":5.0},{"id":"c","v":"5"},{"id":"d","v":[5,6]},
        {"id":"e","v":true},{"id":"f"},{"id":"g","v":9}]"#;
    accept(&mut leader, &insert("c", documents));
    add_index(&mut leader, "v", r#"["v"]"#);
    leader.build(100);
    for condition in [
        "v = 5",
        "v = '5'::text",
        "v > 5",
        "v < 9",
        "v in (5, 6)",
        "id >= 'c'",
        "id < 5 or id = 'a'",
    ] {
        compare_with_full_scan(&leader, condition, ("id", "asc"));
    }
    assert_eq!(query(&leader, "select id from c where v = 5"), r#"[["a"],["b"]]"#);
    assert_eq!(query(&leader, "select _revision from c"), "42703");
}

#[test]
fn document_with_several_index_entries_is_returned_once() {
    let mut leader = TestLeader::new();
    let row = |n: usize| json!({ "id": format!("r{n}"), "teams": ["a", "b", "c"] });
    accept(&mut leader, &insert("c", &json!((0..ROWS).map(row).collect::<Vec<_>>()).to_string()));
    add_index(&mut leader, "teams", r#"["teams"]"#);
    leader.build(1_000);
    let body =
        r#"{"name":"p","operation":"select","roles":["anon"],"using":{"teams":{"$in":["b","c"]}}}"#;
    accept(&mut leader, &policy("c", body));
    let count = "create function total() returns bigint language sql as 'select count(*) from c'";
    define(&mut leader, Some(functions(&[count])), &[]);
    assert_eq!(call(&leader, &Principal::Anonymous, "total"), ROWS.to_string());
}
