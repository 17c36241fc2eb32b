//! Tests that functions, views, types and sequences have their own records from feature level 12.

use aerodb_proto::{FEATURE_LEVEL_MIN, SqlCompositeType, SqlEnum, SqlSequence, SqlViewSource};
use prost::Message;

use super::*;
use crate::apply::ApplyPayload;
use crate::catalog::Catalog;

/// `count` functions of about 10 kB each, in the order in which they are stored.
fn build_large_functions(count: usize) -> SqlDefinitions {
    let render = |number| {
        let padding = "x".repeat(10_000);
        format!(
            "create function f{number:04}() returns int language sql as 'select {number} --{padding}'"
        )
    };
    let sources: Vec<_> = (0..count).map(render).collect();
    functions(&Vec::from_iter(sources.iter().map(String::as_str)))
}

fn build_all_kinds() -> SqlDefinitions {
    let schema = "public".to_owned();
    let composite = |name: &str, field_type: &str| SqlCompositeType {
        schema: schema.clone(),
        name: name.to_owned(),
        fields: table(&[("field", field_type)], &[]).columns,
    };
    SqlDefinitions {
        enums: vec![SqlEnum {
            schema: schema.clone(),
            name: "mood".to_owned(),
            labels: vec!["calm".to_owned()],
        }],
        composite_types: vec![
            composite("a_inner", "public.mood"),
            composite("b", "public.a_inner"),
        ],
        sequences: vec![SqlSequence {
            schema: schema.clone(),
            name: "numbers".to_owned(),
            start: 1,
            increment: 1,
            bounds: None,
        }],
        views: vec![SqlViewSource {
            schema: schema.clone(),
            name: "seven".to_owned(),
            query: "select f0007() as number".to_owned(),
            ..Default::default()
        }],
        ..build_large_functions(10)
    }
}

/// Asserts that the node has `expected`, both in memory and after reading its storage again.
#[track_caller]
fn assert_stored(leader: &TestLeader, expected: &SqlDefinitions) {
    let view = leader.node.view();
    assert!(*view.sql_definitions() == *expected);
    assert_eq!(view.sql_schema().problems(), []);
    let loaded = Catalog::load(&**view.raw_snapshot(), view.catalog_revision()).unwrap();
    assert!(loaded.sql_definitions() == Some(expected));
}

#[test]
fn a_change_sends_and_logs_only_its_own_function() {
    let mut leader = TestLeader::new();
    // More than the record of `_sql` can hold.
    let mut definitions = build_large_functions(500);
    define(&mut leader, Some(definitions.clone()), &[]);
    assert_stored(&leader, &definitions);

    definitions.functions[7].source = definitions.functions[7].source.replace("t 7", "t -7");
    definitions.functions.remove(8);
    let mut change = plan_change(&leader, Some(definitions.clone()), &[]);
    leader.node.view().omit_unchanged_objects(&mut change);
    assert!(change.encoded_len() < 11_000, "{} bytes", change.encoded_len());
    leader.decide(&to_command(change));
    let (_, batch) = leader.decider.close().unwrap();
    assert!(batch.encoded_len() < 11_000, "{} bytes", batch.encoded_len());
    leader.push(ApplyPayload::Batch(batch.encode_to_vec().into()));
    leader.apply();
    assert_stored(&leader, &definitions);
    assert_eq!(query(&leader, "select f0007(), f0009()"), "[[-7,9]]");
}

#[test]
fn each_kind_of_object_is_stored_and_removed() {
    let mut leader = TestLeader::new();
    let mut definitions = build_all_kinds();
    // Records are read by name, so a type can precede the one that it contains.
    definitions.composite_types[0].fields[0].sql_type = "public.b".to_owned();
    definitions.composite_types[1].fields[0].sql_type = "public.mood".to_owned();
    define(&mut leader, Some(definitions.clone()), &[]);
    assert_stored(&leader, &definitions);
    assert!(!leader.node.view().has_objects_in_shared_record());
    assert_eq!(query(&leader, "select * from seven"), "[[7]]");

    define(&mut leader, Some(SqlDefinitions::default()), &[]);
    assert_stored(&leader, &SqlDefinitions::default());
}

#[test]
fn level_11_keeps_the_form_that_earlier_releases_read() {
    let mut leader = TestLeader::at_level(FEATURE_LEVEL_MIN);
    let definitions = build_all_kinds();
    define(&mut leader, Some(definitions.clone()), &[]);
    assert_stored(&leader, &definitions);
    let view = leader.node.view();
    assert!(view.has_objects_in_shared_record());
    let record = view.system_collection(crate::catalog::sql::SQL_COLLECTION).unwrap();
    assert!(record.sql_definitions.as_deref() == Some(&definitions));
}
