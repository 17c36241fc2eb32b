//! Tests of when `date-time` fields start to be compared as timestamps, and of their indexes.

use super::*;
use crate::testing::{index_upkeep, insert, set_schema};

const SCHEMA: &str = r#"{"properties":{"at":{"format":"date-time"}}}"#;

#[test]
fn date_times_are_compared_as_moments_where_the_schema_says_so() {
    check(
        r#"
        insert c [{"id":"a","at":"2026-03-01T13:00:00+02:00"},{"id":"b","at":"2026-03-01T11:30:00Z"}] => changed 3 a@3 b@3 created
        append                                      => seq 3
        apply                                       => [Effective]
        list c {"at":{"$lte":"2026-03-01T12:00Z"}} at => b by scan sorted
        schema c {"properties":{"at":{"format":"date-time"}}} off => changed 4 collection 2
        append                                      => seq 4
        apply                                       => [Effective]
        list c {"at":{"$lte":"2026-03-01T12:00Z"}} at => a b by scan sorted
        list c {"at":"2026-03-01T11:00:00Z"}        => a by scan
        change c {"at":{"$lt":"2026-03-01T11:30Z"}} {"n":1} => changed 5 matched 1 modified 1
        transact {"operations":[{"op":"delete","collection":"c","id":"a","if":{"at":"2026-03-01T11:00:00Z"}}]} => changed 6 -
        schema c none                               => changed 7 collection 2
        append                                      => seq 5
        apply                                       => [Effective]
        list c {"at":"2026-03-01T12:30:00+01:00"}   => by scan
        "#,
    );
}

/// Fields and indexes switch at one revision (`index_replacements::settle`).
#[test]
fn date_times_are_compared_as_texts_until_their_indexes_are_ready() {
    view::CHEAP.set(view::TestCosts::Fetches);
    check(
        r#"
        insert c [{"id":"a","at":"2026-03-01T13:00:00+02:00"},{"id":"b","at":"2026-03-01T11:30:00Z"},{"id":"x"},{"id":"y"},{"id":"z"}] => changed 3 a@3 b@3 x@3 y@3 z@3 created
        index c {"name":"by_at","fields":["at"]}    => changed 4 collection 2
        index c {"name":"by_n","fields":["n"]}      => changed 5 collection 2
        append                                      => seq 3
        apply                                       => [Effective]
        build                                       => changed 6 collection 2
        append                                      => seq 4
        apply                                       => [Effective]
        build                                       => changed 7 collection 2
        append                                      => seq 5
        apply                                       => [Effective]
        schema c {"properties":{"at":{"format":"date-time"}}} off => changed 8 collection 2
        append                                      => seq 6
        apply                                       => [Effective]
        indexes c                                   => by_at ready 5, then building 0; by_n ready 5
        list c {"at":{"$lte":"2026-03-01T12:00Z"}} at => b by by_at
        insert c {"id":"d","at":"2026-03-01T12:00:00+01:00"} => changed 9 d@9 created
        append                                      => seq 7
        apply                                       => [Effective]
        build 1                                     => unchanged 9
        append                                      => seq 8
        apply                                       => [Effective]
        list c {"at":{"$lte":"2026-03-01T12:00Z"}} at => b d by by_at
        build                                       => changed 10 collection 2
        append                                      => seq 9
        apply                                       => [Effective]
        indexes c                                   => by_at ready 6; by_n ready 6
        list c {"at":{"$lte":"2026-03-01T12:00Z"}} at => a d b by by_at
        list c {"at":"2026-03-01T11:00:00Z"}        => a d by by_at
        index c {"name":"by_at","fields":["at"]}    => index_exists after 9
        unindex c by_at                             => changed 11 collection 2
        "#,
    );
}

#[test]
fn unique_index_with_two_texts_of_a_moment_goes_on_with_texts() {
    check(
        r#"
        insert c [{"id":"a","at":"2026-03-01T12:00:00+01:00"},{"id":"b","at":"2026-03-01T11:00:00Z"}] => changed 3 a@3 b@3 created
        index c {"name":"u","fields":["at"],"unique":true} => changed 4 collection 2
        append                                      => seq 3
        apply                                       => [Effective]
        build                                       => changed 5 collection 2
        schema c {"properties":{"at":{"format":"date-time"}}} off => changed 6 collection 2
        append                                      => seq 4
        apply                                       => [Effective]
        build                                       => changed 7 collection 2
        append                                      => seq 5
        apply                                       => [Effective]
        indexes c                                   => u ready 2, then failed 0: documents "a" and "b" have duplicate values
        build                                       => nothing
        insert c {"id":"d","at":"2026-03-01T13:00:00+02:00"} => changed 8 d@8 created
        insert c {"id":"e","at":"2026-03-01T13:00:00+02:00"} => unique_violation [0] e after 6
        delete c d                                  => changed 9
        delete c b                                  => changed 10
        schema c {"properties":{"at":{"format":"date-time"}}} off => changed 11 collection 2
        append                                      => seq 6
        apply                                       => [Effective]
        build                                       => changed 12 collection 2
        append                                      => seq 7
        apply                                       => [Effective]
        indexes c                                   => u ready 1
        insert c {"id":"b","at":"2026-03-01T11:00:00Z"} => unique_violation [0] b after 7
        insert c {"id":"b","at":"2026-03-01T11:00:01Z"} => changed 13 b@13 created
        "#,
    );
}

/// Older nodes compare strings, so the switch waits until all are upgraded.
#[test]
fn date_times_of_an_earlier_version_are_compared_as_strings_until_converted() {
    let mut leader = TestLeader::new();
    leader.submit(&insert("c", r#"{"id":"a","at":"2026-03-01T13:00:00+02:00"}"#));
    let declare = set_schema("c", SCHEMA, proto::Validation::Off);
    leader.submit_as_earlier_version(&declare, |collection| collection.date_times = None);
    let fields = |leader: &TestLeader| {
        leader.node.view().collection("c").unwrap().date_time_fields().to_vec()
    };
    let unsettled = |leader: &TestLeader| leader.node.view().find_due_rebuild().unwrap();
    assert_eq!(fields(&leader), [""; 0]);
    let change = unsettled(&leader).expect("an older version has left it");
    leader.submit(&index_upkeep(change));
    leader.apply();
    assert_eq!((fields(&leader), unsettled(&leader)), (vec!["at".to_owned()], None));
}
