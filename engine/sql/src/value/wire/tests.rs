//! Tests the binary formats against bytes recorded from PostgreSQL, and the format between nodes.

use super::*;
use crate::run::eval::scalar::ScalarExpression;
use crate::value::{EnumType, ObjectClass, RowType, StringType, TextOrder};

const INT4_OID: u32 = 23;

#[test]
fn formats_equal_those_of_postgres() {
    let decoder = ValueDecoder { zone: SessionZone::default(), now_micros: 0 };
    for line in include_str!("formats.txt").lines().skip(1) {
        // Each line has a type, the text form of a value, and its binary form in hex.
        let parts: Vec<_> = line.split(" ; ").collect();
        let value_type = &ScalarExpression::parse_type(parts[0]).unwrap();
        let binary = hex::decode(parts[2]).unwrap();
        let value = decoder
            .decode(Some(&binary[..]), value_type, WireFormat::Binary, &mut limit_conversion())
            .expect(line);
        assert_eq!(value.to_string(), parts[1], "{line}");
        let encoder = ValueEncoder {
            value_type,
            declared: &DeclaredType::default(),
            wire_type: WireType { element_oid: INT4_OID, ..WireType::UNKNOWN },
            format: WireFormat::Binary,
            zone: &decoder.zone,
            identify: &|_, _| WireType::UNKNOWN,
        };
        let mut encoded = Vec::new();
        encoder.encode(&value, &mut encoded).unwrap();
        assert_eq!(hex::encode(&encoded), parts[2], "{line}");
        for length in 0..=binary.len() {
            crate::fuzzing::fuzz_wire_formats(&binary[..length]);
        }
    }
}

#[test]
fn packed_rows_keep_their_types() {
    let labels = vec!["low".to_owned(), "high".to_owned()];
    let level =
        std::sync::Arc::new(EnumType { schema: "public".into(), name: "level".into(), labels });
    let fields =
        vec![("name".into(), SqlType::Text), ("level".into(), SqlType::Enum(level.clone()))];
    let row_type = RowType::with_declared(fields, &[StringType::Name.into()]).unwrap();
    let row = vec![
        SqlValue::row(&row_type, vec![SqlValue::Null, SqlValue::Enum(level, 1)]),
        SqlValue::object_name(ObjectClass::Relation, 16_384, "notes".to_owned()),
        SqlValue::catalog_vector(vec![SqlValue::Int(1)]),
    ];
    let rows = [row.clone(), row];
    let mut packed = Vec::new();
    pack_rows(&rows, &mut packed);
    assert_eq!(format!("{:?}", unpack_rows(&packed).unwrap()), format!("{rows:?}"));
    assert!((1..packed.len()).all(|length| unpack_rows(&packed[..length]).is_err()));
}

#[test]
fn packed_records_keep_their_collations() {
    let records = [TextOrder::Bytes, TextOrder::Inherited].map(|collation| {
        let declared = DeclaredType { collation, ..DeclaredType::from(StringType::Name) };
        let fields = vec![("name".into(), SqlType::Text)];
        SqlValue::row(&RowType::with_declared(fields, &[declared]).unwrap(), vec![SqlValue::Null])
    });
    let mut packed = Vec::new();
    pack_values(&records, &mut packed);
    assert_eq!(format!("{:?}", unpack_values(&packed).unwrap()), format!("{records:?}"));
}
