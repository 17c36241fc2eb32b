//! The stored form of rows.

use std::sync::Arc;

use aerodb_sql::{JsonValue, SqlType, SqlValue};
use proto::Collection;

use super::*;
use crate::catalog::sql::{MappedTable, SqlSchema, TableKind};

pub(super) fn map(table: Option<SqlTableSchema>) -> Arc<MappedTable> {
    map_with(table, &SqlDefinitions::default())
}

pub(super) fn map_with(
    table: Option<SqlTableSchema>,
    definitions: &SqlDefinitions,
) -> Arc<MappedTable> {
    let sql_table = table.map(Box::new);
    let collection = Collection { id: 9, name: "t".to_owned(), sql_table, ..Collection::default() };
    let schema = SqlSchema::compile(&[collection.into()], definitions, None);
    assert!(schema.problems().is_empty(), "{:?}", schema.problems());
    schema.table(9).unwrap().clone()
}

fn parse_row(table: &MappedTable, texts: &[&str]) -> Vec<SqlValue> {
    let columns = table.table.definition.columns.iter().zip(texts);
    columns.map(|(column, text)| SqlValue::parse(text, &column.column_type).unwrap()).collect()
}

#[test]
fn rows_are_stored_as_a_migration_stores_them() {
    let columns = [
        ("code", "bigint"),
        ("at", "timestamptz"),
        ("local", "timestamp"),
        ("price", "numeric(10,2)"),
        ("tags", "text[]"),
        ("data", "bytea"),
        ("v", "vector(2)"),
    ];
    let table = map(Some(table(&columns, &["code"])));
    let texts =
        ["42", "2026-01-02 05:04:05.5+02", "2026-01-02 03:04:05", "1.5", "{a}", r"\x00ff", "[1,2]"];
    let mut row = parse_row(&table, &texts);
    assert_eq!(table.derive_id(&row).unwrap().unwrap(), "0000000000000042");
    let fields = table.write_fields(&mut row, None).unwrap();
    assert_eq!(
        fields.to_string(),
        r#"{"at":"2026-01-02T03:04:05.5Z","local":"2026-01-02T03:04:05","price":1.5,"tags":["a"],"data":"\\x00ff","v":"[1,2]"}"#
    );
    assert_eq!(table.read_values(Some("0000000000000042"), &fields).unwrap(), row);
}

#[test]
fn an_inexact_column_reports_what_it_would_round() {
    let table = map(Some(table(&[("amount", "numeric")], &[])));
    for (text, is_rounded) in
        [("1.50", false), ("0.30000000000000004", false), ("0.30000000000000001", true)]
    {
        let (row, fields) =
            (parse_row(&table, &[text]), crate::document::json::Value::empty_object());
        assert_eq!(table.describe_rounding(&row).len(), usize::from(is_rounded), "{text}");
        assert_eq!(table.check_sent_numbers(&fields, None, &row).is_err(), is_rounded, "{text}");
    }
}

#[test]
fn composite_keys_give_the_ids_of_a_migration() {
    let table = map(Some(table(&[("a", "text"), ("b", "integer")], &["a", "b"])));
    let derive = |a: &str| table.derive_id(&parse_row(&table, &[a, "7"])).unwrap().unwrap();
    assert_eq!(derive("x"), "x:7");
    assert_eq!(derive("_x:"), "%5Fx%3A:7");
    assert_eq!(derive(&"x".repeat(200)).len(), 32);
}

#[test]
fn update_keeps_order_absent_fields_and_unknown_members() {
    let table =
        map(Some(table(&[("id", "text"), ("a", "int"), ("b", "int"), ("c", "int")], &["id"])));
    let old = br#"{"id":"x","_revision":3,"c":1,"extra":true,"a":null}"#;
    let mut row = table.read_row(old).unwrap().values;
    row[3] = SqlValue::Int(2);
    let fields = table.write_fields(&mut row, Some(old)).unwrap();
    assert_eq!(fields.to_string(), r#"{"c":2,"extra":true,"a":null}"#);

    let schemaless = map(None);
    let old = br#"{"id":"x","_revision":3,"zz":{"bb":1.0,"a":2},"a":1e300}"#;
    let mut row = schemaless.read_row(old).unwrap().values;
    let fields = schemaless.write_fields(&mut row, Some(old)).unwrap();
    assert_eq!(fields, crate::document::json::tests::value(r#"{"zz":{"bb":1.0,"a":2},"a":1e300}"#));
    row[1] = SqlValue::Json(JsonValue::parse(r#"{"_revision": 1}"#).unwrap());
    assert_eq!(schemaless.write_fields(&mut row, Some(old)).unwrap_err().code, "42939");
}

#[test]
fn an_update_cannot_set_a_token_or_make_an_operator() {
    let schema = SqlSchema::compile(&[], &SqlDefinitions::default(), None);
    let users = schema.tables().find(|table| table.kind == TableKind::AuthUsers).unwrap();
    let change = |role: &str, column: &str, value: SqlValue| {
        let old =
            format!(r#"{{"id":"{ANN}","role":"{role}","session_epoch":2,"app_metadata":{{}}}}"#);
        let mut row = users.read_row(old.as_bytes()).unwrap().values;
        row[users.table.row_type.find(column).unwrap()] = value;
        let written = users.write_fields(&mut row, Some(old.as_bytes()));
        written.map_or_else(|error| error.code.to_string(), |fields| fields.to_string())
    };
    let json = |text: &str| SqlValue::parse(text, &SqlType::Jsonb).unwrap();
    assert_eq!(
        change("authenticated", "raw_app_meta_data", json(r#"{"plan":"pro"}"#)),
        r#"{"role":"authenticated","session_epoch":2,"app_metadata":{"plan":"pro"}}"#
    );
    assert_eq!(change("authenticated", "role", SqlValue::text("admin")), "0A000");
    assert_eq!(change("authenticated", "recovery_token", SqlValue::text("known")), "0A000");
    assert_eq!(change("authenticated", "raw_app_meta_data", json("[]")), "22023");
    let large = json(&format!(r#"{{"a":"{}"}}"#, "x".repeat(5_000)));
    assert_eq!(change("authenticated", "raw_user_meta_data", large), "22001");
    assert_eq!(change("admin", "raw_app_meta_data", json(r#"{"a":1}"#)), "42501");
}
