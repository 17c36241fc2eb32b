//! Tests of upserts, with pending writes.

use crate::decide::tests::*;
use crate::testing::{patch_or_create, upsert};

#[test]
fn upsert_patch_creates_missing_documents() {
    check(
        r#"
        upsert c a {"n":1,"m":null,"o":{"x":null}}      => changed 3 a@3 created
        upsert c a {"m":2}                              => changed 4 a@4
        upsert c a {"m":2}                              => unchanged 4 a@4 after 3
        upsert c b {"$inc":{"n":5},"$push":{"l.k":1}}   => changed 5 b@5 created
        upsert c b {"$inc":{"n":5}}                     => changed 6 b@6
        upsert c d {}                                   => changed 7 d@7 created
        append                                          => seq 3
        apply                                           => [Effective]
        get c a                                         => @4 {"n":1,"o":{},"m":2}
        get c b                                         => @6 {"n":10,"l":{"k":[1]}}
        get c d                                         => @7 {}
        upsert nowhere a {}                             => collection_not_found after 3
        "#,
    );
}

/// The state at the time of sending does not matter: the command is decided in log order.
#[test]
fn upsert_patch_is_decided_in_log_order() {
    check(
        r#"
        upsert c a {"n":1} if=2         => precondition_failed a after 2
        upsert c a {"n":1} exists       => precondition_failed a after 2
        upsert c a {"n":1} absent       => changed 3 a@3 created
        upsert c a {"n":2} absent       => precondition_failed a after 3
        upsert c a {"m":2} if=3         => changed 4 a@4
        delete c a                      => changed 5
        upsert c a {"m":3}              => changed 6 a@6 created
        append                          => seq 3
        apply                           => [Effective]
        get c a                         => @6 {"m":3}
        "#,
    );
}

#[test]
fn upsert_replaces_documents_with_equal_ids() {
    check(
        r#"
        clock 100
        insert c [{"id":"a","n":1},{"id":"b","n":1}]            => changed 3 a@3 b@3 created
        clock 200
        upsert c [{"id":"d"},{"id":"e"}]                        => changed 4 d@4 e@4 created
        upsert c [{"id":"f"},{"id":"a","m":2}]                  => changed 5 f@5 a@5
        upsert c {"id":"g"}                                     => changed 6 g@6 created
        upsert c {"id":"g"}                                     => changed 7 g@7
        upsert c [{"id":"h","n":1},{"id":"h","n":2}]            => changed 8 h@8 h@8 created
        upsert c []                                             => unchanged 8 after 3
        append                                                  => seq 3
        apply                                                   => [Effective]
        get c a                                                 => @5 {"m":2}
        times c a                                               => created 100 updated 200
        get c b                                                 => @3 {"n":1}
        get c h                                                 => @8 {"n":2}
        "#,
    );
}

/// A violation of a schema, a unique index or a reference rejects all documents.
#[test]
fn upsert_respects_schemas_indexes_and_references() {
    let mut leader = check(
        r#"
        create users                                            => changed 3 collection 3
        create posts [{"field":"by","collection":"users"}]      => changed 4 collection 4
        index users {"name":"mail","fields":["mail"],"unique":true} => changed 5 collection 3
        schema users {"required":["mail"]}                      => changed 6 collection 3
        "#,
    );
    leader.build(10);
    while leader.schema_batch(10).is_some() {
        leader.append();
        leader.apply();
    }
    let mut tell = |command: &Command, expected: &str| {
        let told = show(&leader.decide(command));
        assert!(told.starts_with(expected), "{told}, not {expected}: {command:?}");
    };
    tell(&upsert("users", r#"[{"id":"a","mail":"x"},{"id":"b","mail":"y"}]"#), "changed");
    tell(
        &upsert("users", r#"[{"id":"d","mail":"z"},{"id":"b","mail":"x"}]"#),
        "unique_violation [1] b",
    );
    tell(&upsert("users", r#"[{"id":"a","mail":"y"},{"id":"b","mail":"x"}]"#), "changed");
    tell(&upsert("users", r#"[{"id":"d","mail":"z"},{"id":"b"}]"#), "schema_violation [1] b");
    tell(&patch_or_create("users", "d", r#"{"name":"d"}"#), "schema_violation d");
    tell(&upsert("posts", r#"{"id":"p","by":"a"}"#), "changed");
    tell(&upsert("posts", r#"{"id":"p","by":"d"}"#), "reference_violation [0] p");
    tell(&patch_or_create("posts", "q", r#"{"by":"d"}"#), "reference_violation q");
}

/// A retry gets the original response, although the document now exists.
#[test]
fn upsert_retry_still_answers_created() {
    check(
        r#"
        upsert c a {"$inc":{"n":1}} key=k               => changed 3 a@3 created
        upsert c a {"$inc":{"n":1}} key=k               => changed 3 a@3 created after 3
        upsert c [{"id":"a"},{"id":"b"}] key=l          => changed 4 a@4 b@4
        append                                          => seq 3
        apply                                           => [Effective]
        upsert c [{"id":"a"},{"id":"b"}] key=l          => changed 4 a@4 b@4 after 3
        "#,
    );
}

#[test]
fn upsert_works_in_transactions() {
    check(
        r#"
        transact {"operations":[{"op":"patch","collection":"c","id":"a","patch":{"$inc":{"n":1}},"upsert":true},{"op":"patch","collection":"c","id":"a","patch":{"$inc":{"n":1}},"upsert":true}]} => changed 3 a@3+ a@3
        transact {"operations":[{"op":"delete","collection":"c","id":"a"},{"op":"patch","collection":"c","id":"a","patch":{"m":1},"upsert":true}]} => changed 4 - a@4+
        transact {"operations":[{"op":"patch","collection":"c","id":"b","patch":{},"upsert":true,"if_exists":true}]} => conflict [0] b after 3
        append                                          => seq 3
        apply                                           => [Effective]
        get c a                                         => @4 {"m":1}
        "#,
    );
}

/// Replaced documents may be much larger than the sent ones.
#[test]
fn upsert_bounds_the_bytes_of_replaced_documents() {
    let limits = Limits { transaction_bytes_max: 400, ..Limits::default() };
    let long = "x".repeat(500);
    check_with(
        limits,
        &format!(
            r#"
            put c a {{"t":"{long}"}}                    => changed 3 a@3 created
            put c b {{"t":"{long}"}}                    => changed 4 b@4 created
            upsert c [{{"id":"a"}},{{"id":"b"}}]        => too_large [1] after 3
            upsert c {{"id":"a"}}                       => changed 5 a@5
            upsert c [{{"id":"a"}},{{"id":"d"}}]        => changed 6 a@6 d@6
            "#
        ),
    );
}

/// The response has the final version of a document as often as the request names it. With one ID,
/// 1,000 short elements and a long last one would return 1,000 long documents.
#[test]
fn answer_size_is_checked_before_writing() {
    let limits = Limits { answer_bytes_max: 1_500, ..Limits::default() };
    let long = "x".repeat(500);
    let twice = format!(r#"[{{"id":"a"}},{{"id":"a","t":"{long}"}}]"#);
    let often = format!(r#"[{{"id":"a"}},{{"id":"a"}},{{"id":"a","t":"{long}"}}]"#);
    let patch = r#"{"op":"patch","collection":"c","id":"a","patch":{"$inc":{"n":1}}}"#;
    let put = format!(r#"{{"op":"put","collection":"c","id":"a","document":{{"t":"{long}"}}}}"#);
    let mut leader = check_with(
        limits,
        &format!(
            r#"
            upsert c {often}                                            => too_large after 2
            get c a                                                     => none
            upsert c {twice}                                            => changed 3 a@3 a@3 created
            transact {{"operations":[{patch},{patch},{put}]}}           => too_large after 3
            transact {{"operations":[{put}]}}                           => changed 4 a@4
            "#
        ),
    );
    let minimal = Command { minimal: true, ..upsert("c", &often) };
    assert_eq!(show(&leader.decide(&minimal)), "changed 5 a@5 a@5 a@5");
}
