//! Native writes to tables with typed columns.

use proto::SqlColumnSource::{Default as DefaultValue, Generated, Plain};

use super::*;

const ANN: &str = "00000000-0000-4000-8000-000000000001";

fn column(
    name: &str,
    sql_type: &str,
    source: proto::SqlColumnSource,
    expression: &str,
) -> proto::SqlColumn {
    proto::SqlColumn {
        name: name.into(),
        sql_type: sql_type.into(),
        not_null: true,
        source: source.into(),
        expression: expression.into(),
        ..Default::default()
    }
}

/// `c` is a table that Ann can write, with a row for each user.
fn start_with_table() -> TestLeader {
    let mut leader = start();
    let table = proto::SqlTableSchema {
        columns: vec![
            column("id", "uuid", DefaultValue, "auth.uid()"),
            column("n", "integer", DefaultValue, "1"),
            column("twice", "integer", Generated, "n * 2"),
            column("label", "text", Plain, ""),
        ],
        primary_key: vec!["id".into()],
        checks: vec![proto::SqlCheck { name: "small".into(), expression: "twice < 20".into() }],
        triggers: vec![trigger("t", "before insert", "c", "f")],
        ..Default::default()
    };
    let fill = trigger_function("f", "new.label := coalesce(new.label, 'new'); return new;");
    define(&mut leader, &[fill], Vec::new(), vec![("c", table)]);
    accept(&mut leader, &sign_in(ANN, "authenticated", "{}"));
    let all = r#"{"name":"all","operation":"all","using":{}}"#;
    accept(&mut leader, &policy("c", all));
    leader
}

/// Ann's insert of a row without an ID, as the PostgREST API sends it.
fn insert_row(row: Json, ignores_duplicates: Option<bool>) -> Command {
    let body = json!({ "operations": [{ "op": "insert", "collection": "c", "document": row }] });
    let mut new_id = || "generated".to_owned();
    let mut transaction =
        prepare::transaction(body.to_string().as_bytes(), &mut new_id, &Limits::default()).unwrap();
    transaction.on_conflict = ignores_duplicates
        .map(|ignores_duplicates| proto::OnConflict { columns: Vec::new(), ignores_duplicates });
    by_user(ANN, command(Op::Transaction(transaction)))
}

#[test]
fn defaults_triggers_and_generated_columns_complete_a_row() {
    let mut leader = start_with_table();
    accept(&mut leader, &insert_row(json!({}), None));
    assert_eq!(read(&leader, "c", ANN), json!({ "n": 1, "twice": 2, "label": "new" }));
    assert_eq!(refuse(&mut leader, &insert_row(json!({}), None)), "already_exists");
    accept(&mut leader, &put("c", ANN, r#"{"n":3,"twice":2,"label":"read"}"#));
    assert_eq!(read(&leader, "c", ANN), json!({ "n": 3, "twice": 6, "label": "read" }));
    for (change, sqlstate) in [
        (r#"{"n":10}"#, "23514"),
        (r#"{"label":null}"#, "23502"),
        (r#"{"twice":8}"#, "428C9"),
        (r#"{"n":"many"}"#, "22P02"),
        (r#"{"other":1}"#, "42703"),
    ] {
        assert_eq!(refuse(&mut leader, &patch("c", ANN, change)), sqlstate, "{change}");
    }
}

#[test]
fn upsert_finds_its_conflict_after_defaults() {
    let mut leader = start_with_table();
    accept(&mut leader, &insert_row(json!({ "label": "mine" }), Some(false)));
    accept(&mut leader, &insert_row(json!({ "n": 4 }), Some(false)));
    accept(&mut leader, &insert_row(json!({ "n": 5 }), Some(true)));
    assert_eq!(read(&leader, "c", ANN), json!({ "n": 4, "twice": 8, "label": "mine" }));
}

#[test]
fn generated_primary_key_refuses_an_explicit_id() {
    let mut leader = start();
    let table = proto::SqlTableSchema {
        columns: vec![
            column("id", "text", Generated, "upper(label)"),
            column("label", "text", Plain, ""),
        ],
        primary_key: vec!["id".into()],
        ..Default::default()
    };
    define(&mut leader, &[], Vec::new(), vec![("c", table)]);
    assert_eq!(refuse(&mut leader, &insert("c", r#"{"id":"B","label":"a"}"#)), "428C9");
}

#[test]
fn a_write_by_filter_searches_again_if_a_partition_was_attached() {
    let mut leader = start();
    let columns = vec![column("n", "integer", Plain, "")];
    let partitioning = proto::SqlPartitioning {
        method: "list".into(),
        key: "n".into(),
        key_parts: vec!["n".into()],
        storage: proto::SqlPartitionStorage::Separate.into(),
        ..Default::default()
    };
    let table = proto::SqlTableSchema { columns, ..Default::default() };
    let parent = proto::SqlTableSchema { partitioning: Some(partitioning), ..table.clone() };
    accept(&mut leader, &create("part"));
    define(&mut leader, &[], Vec::new(), vec![("c", parent), ("part", table.clone())]);
    accept(&mut leader, &put("part", "row", r#"{"n":1}"#));
    let delete = leader.bulk("c", r#"{"n":1}"#, None);

    let values = proto::sql_partition::ListBound { values: vec!["1".into()] };
    let partition = Some(proto::SqlPartition {
        name: Some(proto::SqlName { schema: "public".into(), name: "c".into() }),
        bound: Some(proto::sql_partition::Bound::List(values)),
        ..Default::default()
    });
    let link = proto::SqlPartitionLink { partition, collection: "c".into() };
    let attached = proto::SqlTableSchema { partition_of: Some(link), ..table };
    define(&mut leader, &[], Vec::new(), vec![("part", attached)]);
    let shown = show(&leader.decide(&delete));
    assert!(shown.starts_with("prepared_too_early"), "{shown}");
    let delete = leader.bulk("c", r#"{"n":1}"#, None);
    let shown = show(&leader.decide(&delete));
    assert!(shown.contains("matched 1"), "{shown}");
}
