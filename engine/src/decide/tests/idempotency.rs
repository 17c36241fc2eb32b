//! Rule 6: a retry with an `Idempotency-Key` gets the original response.

use super::*;
use crate::testing::{command, insert, keyed};

/// Enforced by `idempotency::look_up` before the operation, and by the record that
/// `Decider::accept_decision` writes.
#[test]
fn idempotency_key_takes_effect_once() {
    check(
        r#"
        put c a {"n":1} key=k           => changed 3 a@3 created
        put c a {"n":1} key=k           => changed 3 a@3 created after 3
        put c a {"n":2} key=k           => idempotency_key_reused after 3
        put c a {"n":1} key=k scope=b   => changed 4 a@4
        append                          => seq 3
        put c a {"n":1} key=k           => changed 3 a@3 created after 3
        apply                           => [Effective]
        put c a {"n":1} key=k           => changed 3 a@3 created after 3
        delete c a                      => changed 5
        put c a {"n":1} key=k           => changed 3 a@3 created after 4
        append                          => seq 4
        term
        put c a {"n":1} key=k           => changed 3 a@3 created after 4
        put c a {"n":2} key=k           => idempotency_key_reused after 4
        get c a                         => none
        "#,
    );
}

/// An idempotency key belongs to its caller: another caller may use an equal key.
#[test]
fn idempotency_key_is_scoped_to_its_caller() {
    check(
        r#"
        grant other
        put c a {"n":1} key=k           => changed 3 a@3 created
        put c a {"n":1} key=k by=other  => changed 4 a@4
        put c a {"n":1} key=k by=other  => changed 4 a@4 after 3
        put c a {"n":1} key=k           => changed 3 a@3 created after 3
        "#,
    );
}

/// A key can be reused after a refusal, or after its entry was lost.
#[test]
fn idempotency_remembers_only_successes() {
    check(
        r#"
        patch c a {"n":1} key=k         => not_found a after 2
        put c a {}                      => changed 3 a@3 created
        patch c a {"n":1} key=k         => changed 4 a@4
        lose
        epoch
        put c a {}                      => changed 3 a@3 created
        patch c a {"n":1} key=k         => changed 4 a@4
        "#,
    );
}

/// A no-op with a key is written to the log. Otherwise a retry could get a different response.
#[test]
fn idempotency_remembers_no_ops() {
    check(
        r#"
        put c a {"n":1}                 => changed 3 a@3 created
        append                          => seq 3
        apply                           => [Effective]
        patch c a {"n":1}               => unchanged 3 a@3 after 3
        patch c a {"n":1} key=k         => unchanged 3 a@3
        append                          => seq 4
        apply                           => [Effective]
        state                           => index 5 seq 4 revision 3
        put c a {"n":2}                 => changed 4 a@4
        patch c a {"n":1} key=k         => unchanged 3 a@3 after 5
        append
        term
        patch c a {"n":1} key=k         => unchanged 3 a@3 after 5
        get c a                         => @4 {"n":2}
        "#,
    );
}

/// At the limit, new keys are rejected and old ones still replay. Expiring keys frees capacity, and
/// the byte count never drifts.
#[test]
fn idempotency_keys_are_bounded_and_forgotten() {
    let mut leader = TestLeader::with(Limits { idempotency_bytes_max: 1, ..Limits::default() });
    let use_key = |leader: &mut TestLeader, key: &str| {
        let verdict = leader.decide(&keyed(put("c", key, "{}"), "PUT", key, "{}"));
        leader.append();
        leader.apply();
        show(&verdict)
    };
    let garbage = |leader: &TestLeader, before_ms: u64| {
        let idempotency_keys = leader.node.view().idempotency_before(before_ms, 10).unwrap();
        command(Op::CollectGarbage(proto::CollectGarbage {
            idempotency_before_ms: before_ms,
            idempotency_keys,
            ahead_keys: Vec::new(),
        }))
    };
    for round in 0..3 {
        let (first, second) = (format!("a{round}"), format!("b{round}"));
        assert!(use_key(&mut leader, &first).starts_with("changed"));
        assert!(use_key(&mut leader, &second).starts_with("idempotency_full"));
        assert!(use_key(&mut leader, &first).contains("created after"));
        assert!(leader.node.engine().meta().idempotency_bytes > 0);
        // Only keys older than the cutoff are removed, even if prepare lists others.
        let soon = garbage(&leader, leader.clock_ms + 1);
        let Some(Op::CollectGarbage(mut early)) = soon.op.clone() else { panic!("it is garbage") };
        early.idempotency_before_ms -= 1;
        leader.submit(&command(Op::CollectGarbage(early)));
        assert!(use_key(&mut leader, &second).starts_with("idempotency_full"));
        // Sent twice before either is applied: the bytes are counted once.
        leader.decide(&soon);
        leader.append();
        leader.decide(&soon);
        leader.append();
        leader.apply();
        assert_eq!(leader.node.engine().meta().idempotency_bytes, 0);
        assert_eq!(leader.node.view().idempotency_before(u64::MAX, 10).unwrap().len(), 0);
    }
}

/// With a minimal response, the key's record stores no document IDs, so an import of millions
/// leaves capacity for other keys.
#[test]
fn idempotency_of_minimal_answers_stores_no_ids() {
    let documents: Vec<_> = (0..100).map(|n| format!(r#"{{"id":"document-{n}"}}"#)).collect();
    let remembered = |minimal: bool| {
        let mut leader = TestLeader::new();
        let mut command =
            keyed(insert("c", &format!("[{}]", documents.join(","))), "POST", "k", "");
        command.idempotency.as_mut().unwrap().minimal = minimal;
        leader.submit(&command);
        assert!(show(&leader.decide(&command)).starts_with("changed 3"), "it was written once");
        leader.node.engine().meta().idempotency_bytes
    };
    let (named, unnamed) = (remembered(false), remembered(true));
    assert!(named > 1_500 && unnamed < 150, "{named} {unnamed}");
}
