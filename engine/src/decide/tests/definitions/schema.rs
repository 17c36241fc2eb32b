//! Tests of schema enforcement, and of activating a new schema during writes.

use proto::Validation;

use crate::decide::tests::*;
use crate::testing::{at_least, delete, insert, patch, seeds, set_schema, transact};

#[test]
fn a_schema_comes_into_force_once_all_documents_fit() {
    check(
        r#"
        insert c [{"id":"a","n":1},{"id":"b","n":"x"},{"id":"d"}] => changed 3 a@3 b@3 d@3 created
        schema c {"properties":{"n":{"type":"integer"}}}    => changed 4 collection 2
        insert c {"id":"e","n":"y"}                         => schema_violation [0] e after 3
        insert c {"id":"e","n":5}                           => changed 5 e@5 created
        append                                              => seq 3
        apply                                               => [Effective]
        check 1                                             => unchanged 5
        append                                              => seq 4
        apply                                               => [Effective]
        schemas c                                           => none, checking {"properties":{"n":{"type":"integer"}}}
        check                                               => changed 6 collection 2
        append                                              => seq 5
        apply                                               => [Effective]
        schemas c                                           => none, failed {"properties":{"n":{"type":"integer"}}} b/n type
        check                                               => nothing
        insert c {"id":"f","n":"binds-no-more"}             => changed 7 f@7 created
        delete c f                                          => changed 8
        patch c b {"n":2}                                   => changed 9 b@9
        schema c {"properties":{"n":{"type":"integer"}}}    => changed 10 collection 2
        append                                              => seq 6
        apply                                               => [Effective]
        check                                               => changed 11 collection 2
        append                                              => seq 7
        apply                                               => [Effective]
        schemas c                                           => {"properties":{"n":{"type":"integer"}}} strict
        patch c a {"n":"x"}                                 => schema_violation a after 7
        put c a {"n":1.5}                                   => schema_violation a after 7
        patch c a {"$set":{"n":false}}                      => schema_violation a after 7
        change c {"id":"a"} {"n":"z"}                       => schema_violation a after 7
        schema c {"properties":{"n":{"type":"integer"}}}    => unchanged 11 collection 2 after 7
        schema c none                                       => changed 12 collection 2
        put c a {"n":"x"}                                   => changed 13 a@13
        "#,
    );
}

#[test]
fn schema_change_enforces_old_and_new_until_checked() {
    check(
        r#"
        schema c {"required":["a"]}             => changed 3 collection 2
        append                                  => seq 3
        apply                                   => [Effective]
        check                                   => changed 4 collection 2
        schema c {"required":["b"]}             => changed 5 collection 2
        put c x {"a":1}                         => schema_violation x after 4
        put c x {"b":1}                         => schema_violation x after 4
        put c x {"a":1,"b":1}                   => changed 6 x@6 created
        append                                  => seq 4
        apply                                   => [Effective]
        check                                   => changed 7 collection 2
        put c x {"b":1}                         => changed 8 x@8
        schema c {"required":["c"]} warn        => changed 9 collection 2
        put c x {"d":1}                         => changed 10 x@10
        schema c {"required":["d"]} off         => changed 11 collection 2
        put c x {}                              => changed 12 x@12
        schema d {"required":["d"]} off         => collection_not_found after 5
        "#,
    );
}

/// A schema in `warn` mode is active immediately, whatever its check finds. Setting it again
/// repeats the check.
#[test]
fn schema_in_warn_mode_reports_violations() {
    check(
        r#"
        insert c [{"id":"a","n":1},{"id":"b","n":"x"},{"id":"d","n":"y"},{"id":"e"}] => changed 3 a@3 b@3 d@3 e@3 created
        schema c {"properties":{"n":{"type":"integer"}}} warn   => changed 4 collection 2
        put c f {"n":false}                                     => changed 5 f@5 created
        append                                                  => seq 3
        apply                                                   => [Effective]
        schemas c                   => {"properties":{"n":{"type":"integer"}}} warn
        schema c {"properties":{"n":{"type":"integer"}}} warn   => unchanged 5 collection 2 after 3
        check 2                                                 => unchanged 5
        append                                                  => seq 4
        apply                                                   => [Effective]
        patch c d {"n":2}                                       => changed 6 d@6
        check                                                   => changed 7 collection 2
        append                                                  => seq 5
        apply                                                   => [Effective]
        schemas c                   => {"properties":{"n":{"type":"integer"}}} warn, 2 of 5 do not fit: b/n type f/n type
        check                                                   => nothing
        put c b {"n":3}                                         => changed 8 b@8
        schema c {"properties":{"n":{"type":"integer"}}} warn   => changed 9 collection 2
        append                                                  => seq 6
        apply                                                   => [Effective]
        check                                                   => changed 10 collection 2
        append                                                  => seq 7
        apply                                                   => [Effective]
        schemas c                   => {"properties":{"n":{"type":"integer"}}} warn, 1 of 5 do not fit: f/n type
        "#,
    );
}

/// Documents changed during the check need not fit a schema in `warn` mode. Their last version
/// counts.
#[test]
fn schema_in_warn_mode_checks_documents_changed_meanwhile() {
    check(
        r#"
        insert c [{"id":"a","n":"x"},{"id":"b","n":"y"}]        => changed 3 a@3 b@3 created
        schema c {"properties":{"n":{"type":"integer"}}} warn   => changed 4 collection 2
        append                                                  => seq 3
        apply                                                   => [Effective]
        put c a {"n":"z"}                                       => changed 5 a@5
        put c b {"n":1}                                         => changed 6 b@6
        check                                                   => changed 7 collection 2
        append                                                  => seq 4
        apply                                                   => [Effective]
        schemas c                   => {"properties":{"n":{"type":"integer"}}} warn, 1 of 2 do not fit: a/n type
        "#,
    );
}

/// A new schema is checked before the active `warn` schema, and a late batch of one check does not
/// count for the other.
#[test]
fn a_new_schema_is_checked_before_the_one_that_warns() {
    let mut leader = check(
        r#"
        insert c [{"id":"a","n":1},{"id":"b"}]  => changed 3 a@3 b@3 created
        schema c {"required":["n"]} warn        => changed 4 collection 2
        schema c {"required":["m"]}             => changed 5 collection 2
        append                                  => seq 3
        apply                                   => [Effective]
        "#,
    );
    let batch = leader.node.view().schema_batch(u64::MAX, usize::MAX).unwrap().unwrap();
    let batch = crate::testing::command(proto::command::Op::CheckSchema(batch));
    assert_eq!(show(&leader.decide(&batch)), "changed 6 collection 2");
    assert_eq!(show(&leader.decide(&batch)), "unchanged 6 after 4", "it was decided");
    leader.append();
    leader.apply();
    assert_eq!(
        leader.schema_batch(u64::MAX).map(|verdict| show(&verdict)).as_deref(),
        Some("changed 7 collection 2")
    );
    leader.append();
    leader.apply();
    let collection = leader.node.view().collection("c").unwrap();
    let found =
        |schema: &Option<Box<proto::Schema>>| schema.as_ref().map(|schema| schema.offending);
    assert_eq!((found(&collection.schema), found(&collection.next_schema)), (Some(1), Some(2)));
}

/// Setting a new schema during a check makes the batches for the old one no-ops.
#[test]
fn schema_check_batches_belong_to_one_schema() {
    let mut leader = check(
        r#"
        insert c [{"id":"a","n":1},{"id":"b","n":"x"}] => changed 3 a@3 b@3 created
        schema c {"required":["a"]}             => changed 4 collection 2
        append                                  => seq 3
        apply                                   => [Effective]
        "#,
    );
    let batch = leader.node.view().schema_batch(1, usize::MAX).unwrap().unwrap();
    leader.decide(&set_schema("c", r#"{"required":["n"]}"#, Validation::Strict));
    let late = leader.decide(&crate::testing::command(proto::command::Op::CheckSchema(batch)));
    assert!(matches!(late, CommandVerdict::Read { .. }), "{late:?}");
    leader.append();
    leader.apply();
    while leader.schema_batch(1).is_some() {
        leader.append();
        leader.apply();
    }
    let collection = leader.node.view().collection("c").unwrap();
    assert_eq!(
        collection.schema.as_ref().map(|schema| &schema.json[..]),
        Some(&br#"{"required":["n"]}"#[..])
    );
}

/// A check by the receiving node counts only for the schema version that it used.
#[test]
fn schema_version_mismatch_repeats_the_check() {
    let mut leader = check(r#"schema c {"required":["a"]} => changed 3 collection 2"#);
    let mut command = put("c", "x", "{}");
    // A version is the revision that set the schema, so it is unique even across collections with
    // the same name.
    for (version, refused) in [(0, true), (1, true), (2, true), (4, true), (3, false)] {
        if let Some(proto::command::Op::Put(put)) = &mut command.op {
            put.schema_version = version;
        }
        let verdict = leader.decide(&command);
        assert_eq!(
            matches!(verdict, CommandVerdict::Read { .. }),
            refused,
            "{version}: {verdict:?}"
        );
    }
}

/// At every revision with an active strict schema, every document satisfies it, for any
/// interleaving of writes, batches, entries and leader changes.
#[test]
fn schema_in_force_fits_all_documents() {
    let schemas = [
        r#"{"required":["a"]}"#,
        r#"{"properties":{"a":{"maximum":3}}}"#,
        r#"{"required":["b"]}"#,
        "none",
    ];
    let bodies =
        ["{}", r#"{"a":1}"#, r#"{"a":9}"#, r#"{"b":1}"#, r#"{"a":2,"b":2}"#, r#"{"a":7,"b":0}"#];
    let (mut in_force, mut failed, mut refused) = (0, 0, 0);
    for seed in seeds(40) {
        let (mut dice, mut leader) = (SeededRandom::new(seed), check(""));
        let id = |dice: &mut SeededRandom| *dice.one_of(&["p", "q", "r", "s", "t", "u"]);
        for _ in 0..150 {
            let (id, body) = (id(&mut dice), *dice.one_of(&bodies[..]));
            let command = match dice.below(12) {
                0 | 1 => {
                    let validation =
                        if dice.once_in(6) { Validation::Warn } else { Validation::Strict };
                    let schema = *dice.one_of(&schemas);
                    set_schema("c", schema, validation)
                }
                2 | 3 => delete("c", id),
                4 | 5 => patch("c", id, body),
                6 => {
                    let comma = if body == "{}" { "" } else { "," };
                    insert("c", &body.replacen('{', &format!(r#"{{"id":"{id}"{comma}"#), 1))
                }
                7 => transact(&format!(
                    r#"{{"operations":[{{"op":"put","collection":"c","id":"{id}","document":{body}}},{{"op":"put","collection":"c","id":"v","document":{}}}]}}"#,
                    dice.one_of(&bodies[..])
                )),
                _ => put("c", id, body),
            };
            let verdict = leader.decide(&command);
            refused += usize::from(show(&verdict).starts_with("schema_violation"));
            if dice.once_in(3) {
                leader.append();
            }
            if dice.once_in(3) {
                leader.append();
                leader.apply();
                drop(leader.schema_batch(1 + dice.below(4)));
            }
            if dice.once_in(25) {
                leader.append();
                leader.apply();
                leader.new_term();
            }
            let view = leader.node.view();
            let collection = view.collection("c").unwrap();
            failed += usize::from(collection.next_schema.as_ref().is_some_and(|next| next.failed));
            let Some(strict) =
                collection.schema.as_ref().filter(|s| s.validation() == Validation::Strict)
            else {
                continue;
            };
            in_force += 1;
            let schema = crate::catalog::schema::Schema::new((**strict).clone());
            let page = view.list(&collection, &view::ListQuery::of(100), &|| false).unwrap();
            for body in page.items {
                assert_eq!(
                    schema.first_violation_of(&body),
                    Ok(None),
                    "seed {seed}: {body:?} and {schema:?}"
                );
            }
        }
    }
    assert!(
        in_force > at_least(300) && failed > at_least(100) && refused > at_least(300),
        "{in_force} {failed} {refused}"
    );
}

#[test]
fn schema_that_failed_is_not_set_by_other_changes() {
    check(
        r#"
        schema c {"required":["a"]}             => changed 3 collection 2
        append                                  => seq 3
        apply                                   => [Effective]
        check                                   => changed 4 collection 2
        put c x {"a":1}                         => changed 5 x@5 created
        schema c {"required":["b"]}             => changed 6 collection 2
        append                                  => seq 4
        apply                                   => [Effective]
        check                                   => changed 7 collection 2
        append                                  => seq 5
        apply                                   => [Effective]
        schemas c                               => {"required":["a"]} strict, failed {"required":["b"]} x required
        validation c warn                       => changed 8 collection 2
        append                                  => seq 6
        apply                                   => [Effective]
        schemas c                               => {"required":["a"]} warn
        "#,
    );
}

/// A validation against a dropped collection does not count for a new one with the same name.
#[test]
fn schema_version_of_a_dropped_collection_does_not_count() {
    let mut leader = check("");
    leader.submit(&crate::testing::drop("c"));
    let versions: Vec<u64> = (0..2)
        .map(|_| {
            leader.submit(&crate::testing::create("c"));
            leader.submit(&set_schema("c", r#"{"required":["a"]}"#, Validation::Strict));
            let version = leader.node.view().collection("c").unwrap().schema_version;
            leader.submit(&crate::testing::drop("c"));
            version
        })
        .collect();
    assert!(0 < versions[0] && versions[0] < versions[1], "{versions:?}");
}
