//! Tests that packed rows, the binary storage format of SQL rows, are indistinguishable from the
//! JSON rows that they replace.

use aerodb_proto::command::Op;
use aerodb_proto::{
    Collection, ColumnChange, FEATURE_LEVEL_12, NewDocument, RaiseFeatureLevel, SqlCompositeType,
    SqlDefinitions, SqlDomain, SqlEnum,
};
use aerodb_sql::SqlValue;

use super::rows::{map, map_with};
use super::{accept, define, query, restore_row, statement, table};
use crate::base::limits::Limits;
use crate::catalog::column_changes::{DroppedValues, upgrade_body};
use crate::catalog::field_access::FieldAccess;
use crate::catalog::sql::row_formats::ByteaForm;
use crate::catalog::sql::{CONVERTED_COLUMN, MappedTable};
use crate::document::body;
use crate::document::json::MemberNames;
use crate::storage::state::body::{BodyView, RecordBody, RowStamp};
use crate::storage::state::record::{DocumentRecord, RecordView};
use crate::storage::state::row_cell::{CELL_DAYS, RowCell};
use crate::testing::{TestLeader, command, create, restore, snapshot};

const ID: &str = "a\"b";
const STAMP: RowStamp = RowStamp { revision: 10, created_ms: 5, updated_ms: 1_700_000_000_120 };

const TIMES: &[&str] = &[
    "0001-01-01 00:00:00",
    "1969-12-31 23:59:59.999999",
    "2024-02-29 03:04:50.12",
    "9999-12-31 23:59:59.000001",
    "infinity",
];
const SAMPLES: &[(&str, &[&str])] = &[
    ("boolean", &["true", "false"]),
    ("smallint", &["0", "-32768"]),
    ("integer", &["-1", "128", "2147483647"]),
    ("bigint", &["-9223372036854775808", "9223372036854775807"]),
    ("real", &["1.5", "-0", "3"]),
    ("double precision", &["0.1", "1e300", "-0", "3"]),
    ("numeric", &["1.50", "7", "0.33333333333333333333"]),
    ("numeric(8,2)", &["12.55", "10", "-0.1"]),
    ("numeric(16,4)", &["0", "-0.0001", "100.05", "99999999999.9999", "999999999999.9999"]),
    ("numeric(8,5)", &["0.00001"]),
    ("text", &["", "Zürich", "\"a\"", "a\\n\n\t\u{1}\u{1f}\u{7f}"]),
    ("varchar(3)", &["äöü"]),
    ("char(3)", &["a"]),
    ("citext", &["Ab"]),
    ("bytea", &[r"\x", r"\x00ff", r"\x225c"]),
    ("uuid", &["0123ABCD-0000-4000-8000-00000000000a"]),
    ("date", &["0001-01-01", "1970-01-01", "9999-12-31", "-infinity"]),
    ("time", &["03:04:05.6"]),
    ("timetz", &["03:04:05+02"]),
    ("timestamp", TIMES),
    ("timestamptz", TIMES),
    ("timestamptz(3)", &["2026-01-02 03:04:05.678+02"]),
    ("interval", &["1 mon 2 days 03:00:00"]),
    ("json", &["null", "[1, 2]", r#"{"b":1,"a":2}"#, r#""x""#]),
    ("jsonb", &["null", "true", r#""x\n""#, r#"{"a":[1.50,null],"$b":{}}"#]),
    ("vector(2)", &["[1,2.5]"]),
    ("inet", &["10.0.0.1/8"]),
    ("point", &["(1,2)"]),
    ("int4range", &["[1,5)"]),
    ("tsvector", &["'cat':1"]),
    ("text[]", &["{}", "{a,NULL}", "[0:1]={a,b}"]),
    ("integer[]", &["{{1,2},{3,4}}"]),
    ("mood", &["calm", r#"a"b\c"#]),
    ("mood[]", &["{calm,NULL}"]),
    ("visit", &["(,,,)", r#"(1.50,"a b",calm,"2026-01-02 03:04:05+00")"#]),
    ("visit[]", &[r#"{"(1,a,calm,)",NULL}"#]),
    ("amount", &["12.55", "10"]),
    ("amount[]", &["{1.5,NULL}"]),
    ("deadline", TIMES),
];

/// The enum, the composite type and the domains of [`SAMPLES`].
fn define_types() -> SqlDefinitions {
    let labels = vec!["calm".into(), r#"a"b\c"#.into()];
    let fields = [("cost", "numeric"), ("note", "text"), ("mood", "mood"), ("at", "timestamptz")];
    let fields = table(&fields, &[]).columns;
    let define_domain = |name: &str, base_type: &str| SqlDomain {
        schema: "public".into(),
        name: name.into(),
        base_type: base_type.into(),
        ..SqlDomain::default()
    };
    SqlDefinitions {
        enums: vec![SqlEnum { schema: "public".into(), name: "mood".into(), labels }],
        composite_types: vec![SqlCompositeType {
            schema: "public".into(),
            name: "visit".into(),
            fields,
        }],
        domains: vec![
            define_domain("amount", "numeric(8,2)"),
            define_domain("deadline", "timestamptz"),
        ],
        ..SqlDefinitions::default()
    }
}

fn render(document: &NewDocument) -> bytes::Bytes {
    body::render(document, STAMP.created_ms, STAMP.updated_ms, STAMP.revision)
}

/// Replaces [`ID`] with `plain`. JSON rows with an escaped ID cannot be read field by field.
fn use_plain_id(json: &[u8]) -> Vec<u8> {
    let json = std::str::from_utf8(json).unwrap();
    let rest = json.strip_prefix(r#"{"id":"a\"b""#).unwrap();
    format!(r#"{{"id":"plain"{rest}"#).into_bytes()
}

/// Packs a document with the JSON `fields`, and checks that it reads like the original.
fn pack_fields(table: &MappedTable, fields: &'static str) -> RecordBody {
    let document = NewDocument { id: ID.to_owned(), fields: fields.into() };
    let row = table.pack_document(&document, ByteaForm::Bytes).unwrap();
    let packed = RecordBody::packed(ID, STAMP, row);
    assert_reads_as(table, &packed, &render(&document));
    packed
}

/// Checks that `packed` and `json` give the same JSON, size, SQL row and fields, and are still
/// equal after their system fields are hidden.
#[track_caller]
fn assert_reads_as(table: &MappedTable, packed: &RecordBody, json: &[u8]) {
    assert_eq!(String::from_utf8_lossy(packed), String::from_utf8_lossy(json));
    assert_eq!(packed.len(), json.len());
    for body in [packed.view(), BodyView::Json(json), BodyView::Json(&use_plain_id(json))] {
        let row = table.read_body_within(body, &mut |_| Ok(())).unwrap();
        assert_eq!(row, table.read_row(&body.to_json()).unwrap());
    }
    for names in [&["a"][..], &["id", "_revision", "_created_at", "_updated_at", "a", "c"]] {
        let mut wanted = MemberNames::default();
        names.iter().for_each(|name| wanted.add_name(name));
        assert_eq!(body::read_view(packed.view(), &wanted), body::read(json, &wanted));
    }

    let readable = FieldAccess::default().hide_stamps(&Collection::default());
    let mut masked = [packed.clone(), RecordBody::from(json.to_vec())];
    masked.iter_mut().for_each(|body| readable.mask(body));
    assert_eq!(masked[0], masked[1]);
}

/// Encodes `values` in three ways and checks that they are equivalent: as JSON, as a row packed
/// from that JSON, and as a row packed directly. `old` is the version that an update replaces.
#[track_caller]
fn write_row(table: &MappedTable, values: &[SqlValue], old: Option<&RecordBody>) -> RecordBody {
    let limits = Limits::default();
    let mut expected = values.to_vec();
    let fields = table.write_fields(&mut expected, old.map(|old| &old[..])).unwrap();
    let document = table.prepare_document(ID, &fields, &limits).unwrap();
    let row = table.pack_document(&document, ByteaForm::Bytes).unwrap();
    let converted = RecordBody::packed(ID, STAMP, row);
    assert_reads_as(table, &converted, &render(&document));

    let mut rounded = values.to_vec();
    let Some(row) = table
        .pack_row(ID, &mut rounded, old, ByteaForm::Bytes, limits.document_bytes_max, &limits)
        .unwrap()
    else {
        assert!(fields.has_verbatim(), "{fields} must be packed directly");
        return converted;
    };
    assert_eq!(rounded, expected);
    let packed = RecordBody::packed(ID, STAMP, row);
    assert_reads_as(table, &packed, &render(&document));

    // The format of the old version makes no difference, and neither does the form of `bytea`.
    let old = old.map(|old| RecordBody::from(use_plain_id(old)));
    for bytea_form in [ByteaForm::Hexadecimal, ByteaForm::Bytes] {
        let row = table.pack_row(
            ID,
            &mut values.to_vec(),
            old.as_ref(),
            bytea_form,
            limits.document_bytes_max,
            &limits,
        );
        let body = RecordBody::packed(ID, STAMP, row.unwrap().unwrap());
        assert_reads_as(table, &body, &render(&document));
    }
    packed
}

/// A table with the integer columns `a`, `b` and `c`, and with its key `id` at position 1.
fn map_integers() -> std::sync::Arc<MappedTable> {
    map(Some(table(&[("a", "int"), ("id", "text"), ("b", "int"), ("c", "int")], &["id"])))
}

#[test]
fn every_type_renders_the_same_json() {
    let definitions = define_types();
    for &(sql_type, texts) in SAMPLES {
        let mut mapped =
            MappedTable::clone(&map_with(Some(table(&[("a", sql_type)], &[])), &definitions));
        for is_exact in [false, true] {
            mapped.keeps_json_verbatim = is_exact;
            mapped.columns[0].is_exact = is_exact;
            let null = write_row(&mapped, &[SqlValue::Null], None);
            for text in texts {
                let column_type = &mapped.table.definition.columns[0].column_type;
                let values = [SqlValue::parse(text, column_type).unwrap()];
                let inserted = write_row(&mapped, &values, None);
                write_row(&mapped, &values, Some(&null));
                write_row(&mapped, &values, Some(&inserted));
                write_row(&mapped, &[SqlValue::Null], Some(&inserted));
            }
        }
    }
}

#[test]
fn dates_follow_the_calendar_of_sql() {
    for days in CELL_DAYS.step_by(211).chain(10_000..12_000) {
        let mut json = Vec::new();
        RowCell::Date(days).write_json(&mut json);
        assert_eq!(String::from_utf8(json).unwrap(), format!("\"{}\"", SqlValue::Date(days)));
    }
}

#[test]
fn an_update_keeps_the_order_and_absent_fields() {
    let mapped = map_integers();
    for fields in ["{}", r#"{"c":1,"a":null}"#, r#"{"a":1,"c":2}"#, r#"{"b":1,"a":2,"c":3}"#] {
        let old = pack_fields(&mapped, fields);
        for at in [0, 2, 3] {
            let mut values = mapped.read_row(&old).unwrap().values;
            values[at] = SqlValue::Int(9);
            write_row(&mapped, &values, Some(&old));
        }
    }
}

#[test]
fn a_null_in_the_type_conversion_column_is_not_stored() {
    let mapped = map(Some(table(&[("a", "int"), (CONVERTED_COLUMN, "int")], &[])));
    let has_field = |body: &RecordBody| String::from_utf8_lossy(body).contains(CONVERTED_COLUMN);
    let converted = write_row(&mapped, &[SqlValue::Null, SqlValue::Int(1)], None);
    assert!(has_field(&converted));
    for old in [None, Some(&converted)] {
        assert!(!has_field(&write_row(&mapped, &[SqlValue::Int(1), SqlValue::Null], old)));
    }
}

#[test]
fn pack_row_declines_unknown_fields_and_rows_over_limits() {
    let mapped = map(Some(table(&[("a", "timestamptz"), ("b", "jsonb")], &[])));
    let adopted = pack_fields(&mapped, r#"{"x":[1],"a":"2026-01-02T03:04:05.10Z","b":[[1]]}"#);
    let mut values = mapped.read_row(&adopted).unwrap().values;
    for (old, limits) in [
        (Some(&adopted), Limits::default()),
        (None, Limits { json_depth_max: 2, ..Limits::default() }),
        (None, Limits { document_bytes_max: 100, ..Limits::default() }),
    ] {
        let row = mapped.pack_row(
            ID,
            &mut values,
            old,
            ByteaForm::Bytes,
            limits.document_bytes_max,
            &limits,
        );
        assert_eq!(row.unwrap(), None);
    }
}

#[test]
fn column_changes_have_the_same_effect_on_both_formats() {
    let mapped = map_integers();
    let packed = pack_fields(&mapped, r#"{"a":1,"b":2,"c":null}"#);
    // Drop `a`, rename `b` to `a`, add `b` with the value 7, and rename `c`. The last new name
    // needs an escape, which a packed row cannot store, so the row becomes JSON.
    let steps = [("a", "", ""), ("b", "a", ""), ("", "b", "7"), ("c", "needs\"escape", "")];
    let changes = steps.map(|(from, to, value)| ColumnChange {
        revision: STAMP.revision + 1,
        from: from.into(),
        to: to.into(),
        value: value.into(),
        ..ColumnChange::default()
    });
    for count in 1..=changes.len() {
        let changes = &changes[..count];
        let bodies = [packed.view(), BodyView::Json(&packed)];
        let [found, json] =
            bodies.map(|body| upgrade_body(changes, STAMP.revision, body).unwrap().unwrap());
        assert_reads_as(&mapped, &found, &json);
        assert_eq!(matches!(found, RecordBody::Packed(_)), count < steps.len());

        let dropped = DroppedValues { changes, pins: &[], up_to_revision: u64::MAX, watermark: 0 };
        let [found, json] =
            bodies.map(|body| dropped.remove_from(STAMP.revision, body).unwrap().unwrap());
        assert_reads_as(&mapped, &found, &json);
    }
}

#[test]
fn a_row_keeps_its_final_stamp_in_the_log_and_the_state() {
    let packed = pack_fields(&map_integers(), r#"{"a":1}"#);
    let stamp = RowStamp { revision: 1_000, created_ms: 7, updated_ms: 8 };
    let expected = body::restamp(&packed, Some(7), (1_000, 8)).unwrap();
    for reserved_xmin in [0, 9] {
        let mut record =
            DocumentRecord { revision: 10, created_ms: 5, reserved_xmin, body: packed.clone() };
        body::set_stamp(&mut record, stamp).unwrap();
        assert_eq!(record.body.to_json(), expected);

        let put = record.to_put(2, ID.into(), None, Vec::new());
        assert!(put.body.is_empty());
        let applied = RecordView::from_put(&put, stamp.revision);
        assert_eq!(applied.measure_json().unwrap(), expected.len());
        assert_eq!(applied.encode(), record.encode());
        assert_eq!(DocumentRecord::decode_inline(ID.as_bytes(), applied.encode()).unwrap(), record);
    }
}

#[test]
fn restores_write_packed_rows() {
    let mut leader = TestLeader::new();
    accept(&mut leader, &create("t"));
    define(&mut leader, None, &[("t", table(&[("id", "text"), ("n", "integer")], &["id"]))]);
    let is_packed = |leader: &TestLeader| {
        let view = leader.node.view();
        let collection = view.collection("t").unwrap();
        let row = view.get_as::<RecordBody>(&collection, "a", None).unwrap().unwrap();
        matches!(row.body, RecordBody::Packed(_))
    };

    accept(&mut leader, &restore_row("t", "a", r#""n":1"#));
    assert!(is_packed(&leader));

    accept(&mut leader, &snapshot("s"));
    accept(&mut leader, &command(Op::RunSql(statement("delete from t"))));
    accept(&mut leader, &restore("j", "s", "t", ""));
    leader.restore(10);
    assert!(is_packed(&leader));
    assert_eq!(query(&leader, "select id, n from t"), r#"[["a",1]]"#);
}

#[test]
fn bytea_is_stored_as_bytes_from_level_12() {
    let mut leader = TestLeader::at_level(11);
    accept(&mut leader, &create("t"));
    define(&mut leader, None, &[("t", table(&[("id", "text"), ("b", "bytea")], &["id"]))]);
    let run_sql = |source: &str| command(Op::RunSql(statement(source)));
    let check = |leader: &TestLeader, id: &str, expected: RowCell<'_>| {
        let view = leader.node.view();
        let collection = view.collection("t").unwrap();
        let row = view.get_as::<RecordBody>(&collection, id, None).unwrap().unwrap();
        let BodyView::Packed(packed) = row.body.view() else { panic!("{id} is not packed") };
        assert_eq!(packed.row.find("b"), Some(expected), "{id}");
    };

    accept(&mut leader, &run_sql(r"insert into t values ('old', '\x01'), ('updated', '\x02')"));
    accept(&mut leader, &restore_row("t", "restored", r#""b":"\\x03""#));
    check(&leader, "old", RowCell::Text(br"\x01"));
    check(&leader, "restored", RowCell::Json(br#""\\x03""#));

    let raise = RaiseFeatureLevel { feature_level: FEATURE_LEVEL_12 };
    accept(&mut leader, &command(Op::RaiseFeatureLevel(raise)));
    accept(&mut leader, &run_sql(r"update t set b = '\x04' where id = 'updated'"));
    accept(&mut leader, &restore_row("t", "restored", r#""b":"\\x05""#));
    check(&leader, "old", RowCell::Text(br"\x01"));
    check(&leader, "updated", RowCell::Bytes(&[4]));
    check(&leader, "restored", RowCell::Bytes(&[5]));
    assert_eq!(
        query(&leader, "select encode(b, 'hex') from t order by b"),
        r#"[["01"],["04"],["05"]]"#
    );
}

#[test]
fn bytea_in_another_spelling_keeps_its_json() {
    let mapped = map(Some(table(&[("a", "bytea")], &[])));
    for fields in [r#"{"a":"\\xAB"}"#, r#"{"a":"\\xab cd"}"#, r#"{"a":"ab"}"#] {
        let packed = pack_fields(&mapped, fields);
        assert_eq!(packed.measure_for_limit(), packed.len());
    }
}
