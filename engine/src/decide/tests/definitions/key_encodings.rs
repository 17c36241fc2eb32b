//! Tests the compact index keys of SQL tables (`document/index/compact.rs`), and the background
//! rebuild that converts an index from plain to compact keys.

use aerodb_sql::SqlValue;

use crate::decide::tests::sql_host::{describe, script};
use crate::decide::tests::*;
use crate::document::index::IndexEntries;
use crate::document::json;
use crate::testing::{
    command, create, create_index, drop_index, index_upkeep, relate, replay, set_schema,
};

/// Each entry has a column type, the maximum size of its index keys in bytes, and sample values in
/// ascending order.
const TYPES: [(&str, usize, &str); 17] = [
    ("uuid", 18, "0190c3a2-00ff-7000-8000-0000000000ff f190c3a2-00ff-7000-8000-000000000000"),
    ("smallint", 5, "-32768 -1 0 255 256"),
    ("integer", 7, "-2147483648 -65537 0 65536 2147483647"),
    ("bigint", 11, "-9223372036854775808 -257 9007199254740993 9223372036854775807"),
    ("timestamp", 11, TIMESTAMPS),
    ("timestamptz", 11, TIMESTAMPS),
    ("timestamp(3)", 11, "1969-12-31T23:59:59.999 1970-01-01T00:00:00"),
    ("timestamptz(3)", 11, "1969-12-31T23:59:59.999 1970-01-01T00:00:00"),
    ("time", 18, "00:00:00 03:04:05 03:04:05.5 23:59:59.999999"),
    ("date", 13, "0001-01-01 2026-01-02"),
    ("boolean", 1, "false true"),
    ("text", 5, "a ab b"),
    ("varchar(2)", 5, "a ab b"),
    ("real", 11, "-2.5 0 0.25 1024"),
    ("numeric", 11, "-10 -1.5 0 2 12.25"),
    ("numeric(8,2)", 11, "-1.50 0.00 2.00 12.55"),
    ("double precision", 11, "-1e300 0.5 2 1e30"),
];
/// Further types, with sample values in ascending order. Their keys have no compact form, or may
/// sort differently than the values do in SQL.
const OTHER_TYPES: [(&str, &str); 18] = [
    ("timestamp", "-infinity 2026-01-02T03:04:00 infinity"),
    ("char(3)", "a ab b"),
    ("citext", "a B c"),
    ("bytea", r"\x00 \x00ff \xff"),
    ("interval", "PT1S PT25H P2D P10D"),
    ("timetz", "03:00:00+02 02:00:00+00"),
    ("inet", "9.0.0.1 10.0.0.1 ::1"),
    ("cidr", "9.0.0.0/8 10.0.0.0/8"),
    ("macaddr", "08:00:2b:01:02:03 f8:00:2b:01:02:03"),
    ("bit(2)", "00 01 10"),
    ("oid", "9 10"),
    ("int4range", "empty [2,3) [10,11)"),
    ("daterange", "empty [2026-01-01,2026-02-01)"),
    ("jsonb", r#""a" 1 true [1] {"a":1}"#),
    ("integer[]", "{} {-1,5} {2} {10}"),
    ("text[]", "{a} {a,b} {b}"),
    ("timestamp[]", "{} {2026-01-02T03:04:00}"),
    ("uuid[]", "{} {0190c3a2-00ff-7000-8000-0000000000ff}"),
];
const TIMESTAMPS: &str = "0001-01-01T00:00:00 1969-12-31T23:59:59.999999 2026-01-02T03:04:00
    2026-01-02T03:04:00.12 2026-01-02T03:04:00.123 2026-01-02T03:04:00.1234 9999-12-31T23:59:59";

/// Makes `c` a table with an integer key, a column `a` of `sql_type`, and a column `parent`.
fn define_table(leader: &TestLeader, sql_type: &str) -> Command {
    let define_column = |(name, sql_type): (&str, &str)| proto::SqlColumn {
        name: name.to_owned(),
        sql_type: sql_type.to_owned(),
        ..Default::default()
    };
    let columns =
        [("id", "bigint"), ("a", sql_type), ("parent", "uuid")].map(define_column).to_vec();
    let primary_key = vec!["id".to_owned()];
    let table = Some(proto::SqlTableSchema { columns, primary_key, ..Default::default() });
    let change = proto::catalog_change::Change::ChangeSql(proto::ChangeSql {
        catalog_revision: leader.node.view().catalog_revision(),
        tables: vec![proto::ChangeSqlTable {
            collection: "c".to_owned(),
            table,
            ..Default::default()
        }],
        ..Default::default()
    });
    let changes = vec![proto::CatalogChange { change: Some(change) }];
    command(Op::ChangeCatalog(proto::ChangeCatalog { changes, documents: None }))
}

/// Submits `change`, and asserts that it has changed the database.
#[track_caller]
fn commit(leader: &mut TestLeader, change: &Command) {
    let decided = leader.submit(change);
    assert!(decided.changed, "{decided:?}");
}

/// A leader that has begun to build an index on a column of `sql_type`.
fn start_with_index(sql_type: &str) -> TestLeader {
    let mut leader = TestLeader::new();
    if sql_type.starts_with("timestamptz") {
        let schema = r#"{"properties":{"a":{"format":"date-time"}}}"#;
        commit(&mut leader, &set_schema("c", schema, proto::Validation::Strict));
        while leader.schema_batch(10).is_some() {
            leader.append();
            leader.apply();
        }
    }
    let definition = define_table(&leader, sql_type);
    commit(&mut leader, &definition);
    commit(&mut leader, &create_index("c", r#"{"name":"x","fields":["a"]}"#));
    leader
}

#[test]
fn indexed_columns_are_found_and_sorted_as_in_sql() {
    let types = TYPES.map(|(sql_type, _, literals)| (sql_type, literals));
    for (sql_type, literals) in types.into_iter().chain(OTHER_TYPES) {
        let mut leader = start_with_index(sql_type);
        leader.build(10);
        // The IDs descend from 1, so they cover both compact IDs and negative ones, which are not.
        let rows: Vec<_> = (-9..=1_i64).rev().zip(literals.split_whitespace()).collect();
        for (id, literal) in &rows {
            let insert = format!("insert into c (id, a) values ({id}, '{literal}')");
            commit(&mut leader, &script(&[insert.as_str()]));
        }
        // Writes have filled the first index, and a sorted build fills the second.
        commit(&mut leader, &create_index("c", r#"{"name":"y","fields":["a.desc"]}"#));
        leader.build(1);
        assert_eq!(list_compact(&leader), [true, true], "{sql_type}");
        let ids: Vec<_> = rows.iter().map(|(id, _)| format!("[{id}]")).collect();
        for (at, (_, literal)) in rows.iter().enumerate() {
            for (operator, expected) in
                [("<", &ids[..at]), ("=", &ids[at..=at]), (">=", &ids[at..])]
            {
                let query =
                    format!("select id::int from c where a {operator} '{literal}' order by a");
                let found = describe(&leader.submit(&script(&[query.as_str()])));
                assert_eq!(found, format!("[{}]", expected.join(",")), "{sql_type}: {query}");
            }
        }
    }
}

#[test]
fn typed_and_json_keys_are_equal_and_sort_as_in_sql() {
    for (sql_type, bytes_max, literals) in TYPES {
        let leader = start_with_index(sql_type);
        let view = leader.node.view();
        let id = view.collection("c").unwrap().id;
        let (_, catalog, _) = view.share_state();
        let table = catalog.sql().table(id).unwrap();
        let index = &catalog.indexes(id)[0];
        let column_type = &table.table.definition.columns[1].column_type;
        let mut previous = Vec::new();
        for literal in literals.split_whitespace() {
            let mut row =
                [SqlValue::Int(1), SqlValue::parse(literal, column_type).unwrap(), SqlValue::Null];
            let body = table.write_fields(&mut row, None).unwrap().to_bytes();
            let mut key = Vec::new();
            let role = table.encode_index_entry(index, &row, &mut key).unwrap();
            let entries = index.entries(&json::parse_row(&body).unwrap()).unwrap();
            assert_eq!(entries, IndexEntries::from([(key.clone(), role)]), "{sql_type} {literal}");
            assert!(previous < key && key.len() <= bytes_max, "{sql_type} {literal}");
            previous = key;
        }
    }
}

const PARENT: &str = "0190c3a2-00ff-7000-8000-0000000000ff";

fn insert_row(id: u32, a: u32) -> Command {
    script(&[format!("insert into c values ({id}, {a}, '{PARENT}')").as_str()])
}

/// A leader that has just reached feature level 11. Its table has a unique index and a reference,
/// which both still have plain keys.
fn upgrade_table() -> TestLeader {
    let mut leader = TestLeader::new();
    commit(&mut leader, &create("p"));
    commit(&mut leader, &put("p", PARENT, "{}"));
    let definition = define_table(&leader, "integer");
    commit(&mut leader, &definition);
    let reference = r#"[{"field":"parent","collection":"p","on_delete":"cascade"}]"#;
    let unique = create_index("c", r#"{"name":"x","fields":["a"],"unique":true}"#);
    for command in [relate("c", reference), unique] {
        leader.submit_as_earlier_version(&command, |collection| {
            collection.indexes.iter_mut().for_each(|index| index.key_encoding = None);
        });
    }
    (1..=5).for_each(|id| commit(&mut leader, &insert_row(id, id)));
    leader
}

/// Returns the command that starts the conversion or, if the rebuild has finished, replaces the old
/// indexes with the new ones.
fn find_conversion(leader: &TestLeader) -> Command {
    index_upkeep(leader.node.view().find_due_rebuild().unwrap().expect("a conversion is due"))
}

/// Verifies the indexes, and returns whether each has compact keys.
fn list_compact(leader: &TestLeader) -> Vec<bool> {
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    assert_eq!(view.index_problems(&collection).unwrap(), [""; 0]);
    assert_eq!(view.find_due_rebuild().unwrap(), None);
    collection.indexes.iter().map(|index| index.key_encoding.is_some()).collect()
}

#[test]
fn constraints_hold_throughout_a_conversion() {
    let mut leader = upgrade_table();
    let start = find_conversion(&leader);
    commit(&mut leader, &start);
    assert_eq!(describe(&leader.submit(&insert_row(9, 5))), "23505 x");
    commit(&mut leader, &script(&["update c set a = 20 where id = 2"]));
    leader.new_term();
    leader.build(2);

    // Neither the new row nor the index swap is applied yet when the following commands are
    // decided.
    let swap = find_conversion(&leader);
    assert!(outcome(leader.decide(&insert_row(6, 6))).changed);
    assert!(outcome(leader.decide(&swap)).changed);
    for taken in [1, 6, 20] {
        assert_eq!(describe(&outcome(leader.decide(&insert_row(9, taken)))), "23505 x");
    }
    commit(&mut leader, &crate::testing::delete("p", PARENT));
    assert_eq!(describe(&leader.submit(&script(&["select id from c"]))), "[]");
    assert_eq!(list_compact(&leader), [true, true]);
    assert_eq!(replay(&leader.log, &mut SeededRandom::new(1)).digest(), leader.node.digest());
}

/// DDL that was planned before a key conversion still commits. It conflicts only once other DDL has
/// changed the catalog.
#[test]
fn planned_ddl_conflicts_with_other_ddl_but_not_with_a_conversion() {
    let mut leader = upgrade_table();
    let planned = define_table(&leader, "bigint");
    let start = find_conversion(&leader);
    commit(&mut leader, &start);
    leader.build(10);
    commit(&mut leader, &planned);
    commit(&mut leader, &drop_index("c", "x"));
    let swap = find_conversion(&leader);
    commit(&mut leader, &swap);
    assert_eq!(describe(&leader.submit(&planned)), "conflict");
    assert_eq!(list_compact(&leader), [true]);
}
