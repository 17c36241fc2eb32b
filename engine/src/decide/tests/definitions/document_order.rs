//! Tests of online index builds in document order, which references and resumed builds use.

use crate::query::view;
use crate::testing::{TestLeader, check_on};

#[track_caller]
fn check(script: &str) {
    view::CHEAP.set(view::TestCosts::Fetches);
    let mut leader = TestLeader::new();
    leader.builder.forces_document_order = true;
    check_on(leader, script);
}

#[test]
fn index_build_runs_in_batches_while_writes_go_on() {
    check(
        r#"
        insert c [{"id":"a","n":3},{"id":"b","n":1},{"id":"d","n":2}] => changed 3 a@3 b@3 d@3 created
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
        build 2                                 => unchanged 7
        append                                  => seq 4
        apply                                   => [Effective]
        indexes c                               => by_n building 3
        build 2                                 => changed 8 collection 2
        append                                  => seq 5
        apply                                   => [Effective]
        build                                   => nothing
        indexes c                               => by_n ready 3
        list c {"n":{"$gte":4}} n               => e b by by_n
        list c {} n.desc                        => b e a by by_n
        "#,
    );
}

#[test]
fn unique_index_build_fails_on_duplicates() {
    check(
        r#"
        insert c [{"id":"a","n":1},{"id":"b","n":2},{"id":"d","n":1}] => changed 3 a@3 b@3 d@3 created
        index c {"name":"u","fields":["n"],"unique":true} => changed 4 collection 2
        append                                  => seq 3
        apply                                   => [Effective]
        build 2                                 => unchanged 4
        insert c {"id":"e","n":2}               => unique_violation [0] e after 4
        append                                  => seq 4
        apply                                   => [Effective]
        build 2                                 => changed 5 collection 2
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
    check(
        r#"
        insert c [{"id":"a","n":3},{"id":"b","n":1},{"id":"d","n":2}] => changed 3 a@3 b@3 d@3 created
        index c {"name":"by_n","fields":["n.desc"]} => changed 4 collection 2
        append                                  => seq 3
        apply                                   => [Effective]
        build 1                                 => unchanged 4
        append                                  => seq 4
        apply                                   => [Effective]
        build 1                                 => unchanged 4
        lose                                    => lost
        term                                    => begun
        indexes c                               => by_n building 1
        build 1                                 => unchanged 4
        append                                  => seq 5
        apply                                   => [Effective]
        build                                   => changed 5 collection 2
        append                                  => seq 6
        apply                                   => [Effective]
        list c {} n                             => b d a by by_n
        list c {"n":{"$lte":2}} n.desc          => d b by by_n
        "#,
    );
}
