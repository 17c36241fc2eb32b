//! Tests of online index builds, index maintenance and uniqueness.

use crate::decide::tests::*;
use crate::testing::{create_index, delete};

#[test]
fn index_build_runs_in_batches_while_writes_go_on() {
    view::CHEAP.set(view::TestCosts::Fetches);
    check(
        r#"
        insert c [{"id":"a","n":3},{"id":"b","n":1},{"id":"d","n":2},{"id":"x","n":0},{"id":"y","n":-1}] => changed 3 a@3 b@3 d@3 x@3 y@3 created
        index c {"name":"by_n","fields":["n"]}  => changed 4 collection 2
        index c {"name":"by_n","fields":["m"]}  => index_exists after 3
        index d {"name":"by_n","fields":["m"]}  => collection_not_found after 3
        append                                  => seq 3
        apply                                   => [Effective]
        indexes c                               => by_n building 0
        list c {"n":{"$gte":2}} n               => d a by scan sorted
        put c b {"n":5}                         => changed 5 b@5
        delete c d                              => changed 6
        insert c {"id":"e","n":4}               => changed 7 e@7 created
        build 1                                 => unchanged 7
        append                                  => seq 4
        apply                                   => [Effective]
        indexes c                               => by_n building 4
        build 1                                 => changed 8 collection 2
        append                                  => seq 5
        apply                                   => [Effective]
        build                                   => nothing
        indexes c                               => by_n ready 5
        list c {"n":{"$gte":4}} n               => e b by by_n
        list c {} n.desc                        => b e a x y by by_n
        patch c a {"n":9}                       => changed 9 a@9
        append                                  => seq 6
        apply                                   => [Effective]
        list c {"n":{"$gte":4}} n.desc          => a b e by by_n
        unindex c by_n                          => changed 10 collection 2
        unindex c by_n                          => index_not_found after 7
        append                                  => seq 7
        apply                                   => [Effective]
        list c {"n":{"$gte":4}} n.desc          => a b e by scan sorted
        indexes c                               =>
        "#,
    );
}

/// Documents that changed since a batch was read are skipped, whether applied
/// (`recent_changes::changed_since`) or still in the overlay.
#[test]
fn index_build_batch_skips_changed_documents() {
    let mut leader = check(
        r#"
        insert c [{"id":"a","n":1},{"id":"b","n":2},{"id":"d","n":3},{"id":"e","n":4},{"id":"f","n":5}] => changed 3 a@3 b@3 d@3 e@3 f@3 created
        index c {"name":"by_n","fields":["n"]}  => changed 4 collection 2
        append                                  => seq 3
        apply                                   => [Effective]
        "#,
    );
    let batch = leader
        .builder
        .prepare_next(&leader.node.view(), 10)
        .unwrap()
        .expect("an index is being built");
    for (id, other) in [("a", "b"), ("d", "e")] {
        leader.append();
        leader.apply();
        for change in [put("c", id, r#"{"n":7}"#), crate::testing::delete("c", other)] {
            leader.decide(&change);
        }
    }
    let build =
        |batch: proto::BuildIndex| crate::testing::command(proto::command::Op::BuildIndex(batch));
    assert!(
        matches!(leader.decide(&build(batch.clone())), CommandVerdict::Proposed(outcome) if outcome.changed)
    );
    // A resent or outdated batch has no effect.
    assert!(matches!(leader.decide(&build(batch)), CommandVerdict::Read { .. }));
    leader.append();
    leader.apply();
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    assert_eq!(view.indexes(&collection).unwrap()[0].entries, 3);
}

/// Enforced by `index_entries::claim_unique_values`, and for unapplied writes by the owners in the
/// overlay.
#[test]
fn unique_index_refuses_duplicate_values() {
    view::CHEAP.set(view::TestCosts::Fetches);
    check(
        r#"
        index c {"name":"u","fields":["n"],"unique":true} => changed 3 collection 2
        insert c {"id":"a","n":1}               => changed 4 a@4 created
        insert c {"id":"b","n":1.0}             => unique_violation [0] b after 3
        insert c {"id":"b","n":2}               => changed 5 b@5 created
        append                                  => seq 3
        apply                                   => [Effective]
        build                                   => changed 6 collection 2
        append                                  => seq 4
        apply                                   => [Effective]
        indexes c                               => u ready 2
        put c b {"n":1}                         => unique_violation b after 4
        insert c [{"id":"x"},{"id":"y"},{"id":"z","n":null}] => changed 7 x@7 y@7 z@7 created
        insert c [{"id":"v","n":9},{"id":"w","n":9}] => unique_violation [1] w after 5
        put c v {"n":[1,3]}                     => unique_violation v after 5
        transact {"operations":[{"op":"put","collection":"c","id":"a","document":{"n":2}},{"op":"put","collection":"c","id":"b","document":{"n":1}}]} => changed 8 a@8 b@8
        delete c a                              => changed 9
        put c x {"n":2}                         => changed 10 x@10
        put c y {"n":2}                         => unique_violation y after 5
        append                                  => seq 5
        apply                                   => [Effective]
        put c y {"n":2}                         => unique_violation y after 5
        put c x {"n":2,"m":1}                   => changed 11 x@11
        list c {"n":{"$gt":0}} n                => b x by u
        "#,
    );
}

#[test]
fn unique_index_build_fails_on_duplicates() {
    view::CHEAP.set(view::TestCosts::Fetches);
    check(
        r#"
        insert c [{"id":"a","n":9},{"id":"b","n":2},{"id":"d","n":9},{"id":"x","n":[3,4,5]}] => changed 3 a@3 b@3 d@3 x@3 created
        index c {"name":"u","fields":["n"],"unique":true} => changed 4 collection 2
        append                                  => seq 3
        apply                                   => [Effective]
        build 1                                 => unchanged 4
        insert c {"id":"e","n":2}               => unique_violation [0] e after 4
        append                                  => seq 4
        apply                                   => [Effective]
        build 1                                 => changed 5 collection 2
        insert c {"id":"e","n":2}               => changed 6 e@6 created
        append                                  => seq 5
        apply                                   => [Effective]
        indexes c                               => u failed 0: documents "a" and "d" have duplicate values
        list c {"n":2}                          => b e by scan
        unindex c u                             => changed 7 collection 2
        append                                  => seq 6
        apply                                   => [Effective]
        indexes c                               =>
        "#,
    );
}

#[test]
fn index_build_continues_under_a_new_leader() {
    view::CHEAP.set(view::TestCosts::Fetches);
    check(
        r#"
        insert c [{"id":"a","n":3},{"id":"b","n":1},{"id":"d","n":2},{"id":"e","n":4},{"id":"f","n":5},{"id":"g","n":6},{"id":"h","n":7},{"id":"i","n":8},{"id":"j","n":9}] => changed 3 a@3 b@3 d@3 e@3 f@3 g@3 h@3 i@3 j@3 created
        index c {"name":"by_n","fields":["n.desc"]} => changed 4 collection 2
        append                                  => seq 3
        apply                                   => [Effective]
        build 1                                 => unchanged 4
        append                                  => seq 4
        apply                                   => [Effective]
        build 1                                 => unchanged 4
        lose                                    => lost
        term                                    => begun
        indexes c                               => by_n building 4
        build 1                                 => unchanged 4
        append                                  => seq 5
        apply                                   => [Effective]
        build                                   => changed 5 collection 2
        append                                  => seq 6
        apply                                   => [Effective]
        list c {} n                             => b d a e f g h i j by by_n
        list c {"n":{"$lte":2}} n.desc          => d b by by_n
        "#,
    );
}

#[test]
fn planner_chooses_the_cheapest_index() {
    let documents: Vec<String> = (0..200)
        .map(|n| format!(r#"{{"id":"{n:03}","n":{n},"m":{},"t":["x{}","y"]}}"#, n % 10, n % 4))
        .collect();
    let script = format!(
        r#"
        insert c [{}] => {}
        index c {{"name":"n","fields":["n"]}}             => changed 4 collection 2
        index c {{"name":"m_n","fields":["m","n.desc"]}}  => changed 5 collection 2
        index c {{"name":"t","fields":["t"]}}             => changed 6 collection 2
        index c {{"name":"few","fields":["m"],"filter":{{"n":{{"$lt":3}}}}}} => changed 7 collection 2
        append => seq 3
        apply => [Effective]
        build => changed 8 collection 2
        append => seq 4
        apply => [Effective]
        build => changed 9 collection 2
        append => seq 5
        apply => [Effective]
        build => changed 10 collection 2
        append => seq 6
        apply => [Effective]
        build => changed 11 collection 2
        append => seq 7
        apply => [Effective]
        list c {{"n":7}}                          => 007 by n
        list c {{"n":{{"$gt":197}}}} n.desc         => 199 198 by n
        list c {{"m":3,"n":{{"$lt":25}}}} n.desc    => 023 013 003 by m_n
        list c {{"m":3,"n":{{"$lt":25}}}} m,n       => 003 013 023 by m_n
        list c {{"m":3,"n":{{"$lt":4}}}}            => 003 by m_n
        list c {{"m":2,"n":{{"$lt":3}}}}            => 002 by few
        list c {{"t":"x3","n":{{"$gte":195}}}}      => 195 199 by n
        list c {{"n":{{"$ne":7}},"m":{{"$contains":"x"}}}} => by scan
        "#,
        documents.join(","),
        "IGNORED"
    );
    // The first line's response names every document.
    let script = script.replacen("=> IGNORED", "", 1);
    check(&script);
}

/// `expire` rechecks the documents that the search has found before it deletes them.
#[test]
fn ttl_removes_expired_documents() {
    view::CHEAP.set(view::TestCosts::Fetches);
    // The clock of the test begins at 22:13:20.
    check(
        r#"
        index c {"name":"end","fields":["at"],"ttl_seconds":10,"filter":{"keep":null}} => changed 3 collection 2
        build                                   => nothing
        append                                  => seq 3
        apply                                   => [Effective]
        build                                   => changed 4 collection 2
        insert c [{"id":"a","at":"2023-11-14T22:13:12Z"},{"id":"b","at":"2023-11-14T22:13:13.5Z"}] => changed 5 a@5 b@5 created
        insert c [{"id":"d","at":"2023-11-14T22:13:05Z","keep":1},{"id":"e","at":12},{"id":"f"}] => changed 6 d@6 e@6 f@6 created
        append                                  => seq 4
        apply                                   => [Effective]
        clock 1999                              => set
        expire                                  => nothing
        clock 2000                              => set
        list c {"at":{"$gte":""}} at            => d a b by scan sorted
        expire                                  => changed 7
        append                                  => seq 5
        apply                                   => [Effective]
        get c a                                 => none
        clock 9999                              => set
        patch c b {"at":"2023-11-14T22:13:20Z"} => changed 8 b@8
        expire                                  => unchanged 8 after 6
        append                                  => seq 6
        apply                                   => [Effective]
        clock 10000                             => set
        expire                                  => changed 9
        unindex c end                           => changed 10 collection 2
        append                                  => seq 7
        apply                                   => [Effective]
        clock 90000000                          => set
        expire                                  => nothing
        list c {}                               => d e f by scan
        "#,
    );
}

/// An object that is too long for an entry is indexed as null, which is exempt from uniqueness, so
/// it must be rejected.
#[test]
fn unique_index_refuses_values_too_long_to_compare() {
    let script = r#"
        insert c {"id":"o","s":{"x":"LONG"}}    => changed 3 o@3 created
        index c {"name":"u","fields":["s"],"unique":true} => changed 4 collection 2
        insert c {"id":"a","s":{"x":"LONG"}}    => index_entry_too_large [0] a after 3
        insert c {"id":"a","s":[1,[["LONG"]]]}  => index_entry_too_large [0] a after 3
        insert c {"id":"a","s":[NULLS]}         => index_entry_too_large [0] a after 3
        insert c {"id":"a","s":[1,2,NUMBERS]}   => changed 5 a@5 created
        insert c {"id":"b","s":[NUMBERS]}       => unique_violation [0] b after 3
        append                                  => seq 3
        apply                                   => [Effective]
        build                                   => changed 6 collection 2
        append                                  => seq 4
        apply                                   => [Effective]
        indexes c                               => u failed 0: unique index "u" cannot index an object, a nested array, or an array of nulls larger than 1024 bytes (document "o")
    "#;
    let numbers: Vec<_> = (100..600).map(|n| n.to_string()).collect();
    let script = script.replace("LONG", &"x".repeat(1_100)).replace("NUMBERS", &numbers.join(","));
    check(&script.replace("NULLS", &["null"; 1_100].join(",")));
}

#[test]
fn search_indexes_say_what_their_fields_hold() {
    check(
        r#"
        index c {"name":"p","place":"at"}       => changed 3 collection 2
        index c {"name":"v","vector":{"path":"v","dimensions":2}} => changed 4 collection 2
        insert c {"id":"a","at":"Oslo"}         => schema_violation [0] a after 3
        insert c {"id":"a","v":[1,2,3]}         => schema_violation [0] a after 3
        insert c {"id":"a","at":{"lat":59.91,"lng":10.75},"v":[1,2]} => changed 5 a@5 created
        "#,
    );
}

/// A document expires regardless of the format of its timestamp.
#[test]
fn ttl_accepts_times_of_any_form() {
    // The clock of the test begins at 22:13:20.
    check(
        r#"
        index c {"name":"end","fields":["at"],"ttl_seconds":0} => changed 3 collection 2
        append                                  => seq 3
        apply                                   => [Effective]
        build                                   => changed 4 collection 2
        insert c [{"id":"a","at":"2023-11-15T00:13:21+02:00"},{"id":"b","at":"2023-11-14T15:14-07:00"}] => changed 5 a@5 b@5 created
        append                                  => seq 4
        apply                                   => [Effective]
        expire                                  => nothing
        clock 1000                              => set
        expire                                  => changed 6
        append                                  => seq 5
        apply                                   => [Effective]
        get c a                                 => none
        clock 40000                             => set
        expire                                  => changed 7
        append                                  => seq 6
        apply                                   => [Effective]
        get c b                                 => none
        "#,
    );
}

/// An index from before feature level 6 keeps its entry format when the level rises, because a
/// missing entry would stop the node.
#[test]
fn index_of_the_first_release_keeps_comparing_times_as_strings() {
    let mut leader = TestLeader::new();
    let definitions = |n: usize| {
        let late = r#"{"_updated_at":{"$gte":"2023-11-14T22:13:20Z"}}"#;
        [
            format!(r#"{{"name":"end{n}","fields":["at"],"ttl_seconds":60}}"#),
            format!(r#"{{"name":"late{n}","fields":["at"],"filter":{late}}}"#),
        ]
    };
    let create = |leader: &mut TestLeader, n: usize| {
        for definition in definitions(n) {
            leader.submit_as_earlier_version(&create_index("c", &definition), |collection| {
                let earlier = collection.indexes.iter_mut().filter(|it| it.name.ends_with('0'));
                earlier.for_each(|index| index.reads_times = false);
            });
        }
    };
    let documents =
        [("a", "2023-11-15T00:13:20+02:00"), ("b", "2023-11-14T22:13Z"), ("d", "2023-11-14")];
    let write = |leader: &mut TestLeader, more: u64| {
        leader.clock_ms += more;
        for (id, at) in documents {
            let body = format!(r#"{{"at":"{at}","n":{}}}"#, leader.clock_ms);
            let outcome = leader.submit(&put("c", id, &body));
            assert!(outcome.changed, "{outcome:?}");
        }
        let view = leader.node.view();
        let collection = view.collection("c").unwrap();
        assert_eq!(view.index_problems(&collection).unwrap(), Vec::<String>::new());
        view.indexes(&collection)
            .unwrap()
            .into_iter()
            .map(|index| index.entries)
            .collect::<Vec<_>>()
    };
    create(&mut leader, 0);
    // As a string, 22:13:20.000Z sorts before 22:13:20Z.
    assert_eq!(write(&mut leader, 0), [3, 0]);
    assert_eq!(write(&mut leader, 1), [3, 0]);
    create(&mut leader, 1);
    assert_eq!(write(&mut leader, 1), [3, 0, 6, 3]);
    for (id, _) in documents {
        leader.submit(&delete("c", id));
    }
    let view = leader.node.view();
    assert!(
        view.indexes(&view.collection("c").unwrap())
            .unwrap()
            .iter()
            .all(|index| index.entries == 0)
    );
}
