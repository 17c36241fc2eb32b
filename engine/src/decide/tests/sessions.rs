//! Rule 5: numbers, attempts, acknowledgements, and sessions that end.

use super::*;
use crate::testing::ack;

/// A number takes effect once, however often it is sent. Enforced by `look_up` at the start of
/// `Decider::decide`, with `remember_outcome` (pending) and `applied_outcome` (applied).
#[test]
fn session_command_number_takes_effect_once() {
    check(
        r#"
        session 1                       => unchanged 2 session 3
        append                          => seq 3
        apply                           => [Effective]
        put c a {"n":1} as=3.1          => changed 3 a@3 created
        put c a {"n":1} as=3.1 again    => changed 3 a@3 created after 4
        append                          => seq 4
        put c a {"n":1} as=3.1 again    => changed 3 a@3 created after 4
        put c a {"n":2} as=3.2          => changed 4 a@4
        put c a {"n":1} as=3.1 again    => changed 3 a@3 created after 5
        apply                           => [Effective]
        put c a {"n":1} as=3.1 again    => changed 3 a@3 created after 5
        append                          => seq 5
        apply                           => [Effective]
        term
        put c a {"n":1} as=3.1 again    => changed 3 a@3 created after 5
        put c a {"n":2} as=3.2 again    => changed 4 a@4 after 5
        get c a                         => @4 {"n":2}
        "#,
    );
}

/// If a command's entry was lost or void, its next attempt is decided again.
#[test]
fn session_retry_after_a_lost_entry_is_decided_again() {
    check(
        r#"
        session 1
        append
        apply
        put c a {} as=3.1               => changed 3 a@3 created
        lose
        put c b {} as=3.2               => changed 4 b@4 created
        append                          => seq 5
        epoch
        get c b                         => none
        put c b {} as=3.2 again         => changed 3 b@3 created
        put c a {} as=3.1 again         => changed 4 a@4 created
        append                          => seq 4
        apply                           => [Effective]
        put c a {} as=3.1 again         => changed 4 a@4 created after 4
        "#,
    );
}

/// An acknowledged outcome is deleted, so an old message would take effect again without
/// `CommandNumberState::Acknowledged` in `Overlay::look_up`.
#[test]
fn session_number_is_stale_once_acknowledged() {
    check(
        r#"
        session 1
        append
        apply
        put c a {"n":1} as=3.1          => changed 3 a@3 created
        append
        apply
        ack 3 1 1
        put c a {"n":1} as=3.1 again    => stale
        put c a {"n":1} as=3.1          => stale
        append                          => seq 5
        apply                           => [Effective]
        put c a {"n":1} as=3.1 again    => stale
        term
        put c a {"n":1} as=3.1 again    => stale
        put c a {"n":2} as=3.2          => changed 4 a@4
        ack 3 1 1
        append                          => seq 6
        "#,
    );
}

/// `sessions::open` marks the previous session, and `EffectWriter::new_session` deletes it.
#[test]
fn session_is_gone_once_replaced() {
    check(
        r#"
        session 1                       => unchanged 2 session 3
        append
        apply
        put c a {"n":1} as=3.1          => changed 3 a@3 created
        append
        session 1                       => unchanged 3 session 5
        put c a {"n":1} as=3.1 again    => session gone
        put c a {"n":2} as=3.2          => session gone
        append
        apply
        put c a {"n":1} as=3.1 again    => session gone
        put c a {"n":2} as=5.1          => changed 4 a@4
        term
        put c a {"n":1} as=3.1 again    => session gone
        put c a {"n":2} as=5.1 again    => changed 4 a@4
        session 2                       => unchanged 4 session 6
        put c a {"n":3} as=5.2          => changed 5 a@5
        put c a {"n":3} as=9.1          => session gone
        "#,
    );
}

/// Two sessions opened in one entry would have the same ID. `opens_session` prevents that.
#[test]
fn sessions_open_one_per_entry() {
    check(
        r#"
        session 0                       => invalid_request after 2
        session 1                       => unchanged 2 session 3
        session 2                       => entry full
        put c a {}                      => changed 3 a@3 created
        append                          => seq 3
        session 2                       => unchanged 3 session 4
        append                          => seq 4
        apply                           => [Effective, Effective]
        put c b {} as=3.1               => changed 4 b@4 created
        put c d {} as=4.1               => changed 5 d@5 created
        "#,
    );
}

/// An outcome shares a record with others of its entry, and records of other entries can precede
/// it.
#[test]
fn session_outcomes_are_found_among_others() {
    check(
        r#"
        session 1                       => unchanged 2 session 3
        append                          => seq 3
        apply                           => [Effective]
        put c a {"n":1} as=3.1          => changed 3 a@3 created
        put c b {"n":4} as=3.4          => changed 4 b@4 created
        append                          => seq 4
        put c d {"n":2} as=3.2          => changed 5 d@5 created
        append                          => seq 5
        put c e {"n":3} as=3.3          => changed 6 e@6 created
        append                          => seq 6
        apply                           => [Effective, Effective, Effective]
        term
        put c a {"n":1} as=3.1 again    => changed 3 a@3 created after 6
        put c d {"n":2} as=3.2 again    => changed 5 d@5 created after 6
        put c e {"n":3} as=3.3 again    => changed 6 e@6 created after 6
        put c b {"n":4} as=3.4 again    => changed 4 b@4 created after 6
        put c f {"n":5} as=3.5 again    => changed 7 f@7 created
        "#,
    );
}

/// Remembered outcomes are removed with their session and when acknowledged: the state does not
/// grow.
#[test]
fn session_outcomes_are_forgotten() {
    use crate::storage::state::{META, keys};
    let mut leader = check(
        r#"
        session 1
        append
        apply
        put c a {"n":1} as=3.1
        put c b {"n":2} as=3.2
        append
        put c a {"n":3} as=3.3
        append
        apply
        "#,
    );
    let held = |leader: &TestLeader| -> Vec<u64> {
        let store = leader.node.engine().current().store.clone();
        (1..=9)
            .filter(|&largest| store.get(META, &keys::outcomes(3, largest)).unwrap().is_some())
            .collect()
    };
    assert_eq!(held(&leader), [2, 3], "one record for what one entry decided");
    let acknowledge = |leader: &mut TestLeader, first, last| {
        leader.decider.acknowledge(3, &ack(first, last)).unwrap();
        leader.append();
        leader.apply();
    };
    acknowledge(&mut leader, 2, 3);
    assert_eq!(held(&leader), [2, 3], "the first may be sent again");
    acknowledge(&mut leader, 1, 1);
    assert_eq!(held(&leader), [] as [u64; 0]);
    // A command can be abandoned while it is decided. Its outcome and acknowledgement then share an
    // entry.
    let write = |leader: &mut TestLeader, number| {
        let number = CommandNumber { session: 3, number, first_attempt: true };
        leader.decide_as(number, &crate::testing::put("c", "b", "{}"));
    };
    write(&mut leader, 4);
    acknowledge(&mut leader, 4, 4);
    assert_eq!(held(&leader), [] as [u64; 0]);
    // The same with several entries that are applied together.
    write(&mut leader, 5);
    leader.append();
    write(&mut leader, 6);
    leader.append();
    acknowledge(&mut leader, 5, 6);
    assert_eq!(held(&leader), [] as [u64; 0]);
    // However large the range, applying it takes no time.
    write(&mut leader, 8);
    acknowledge(&mut leader, 8, u64::MAX);
    assert_eq!(held(&leader), [8]);
    leader.submit(&crate::testing::command(Op::OpenSession(proto::OpenSession { node_id: 1 })));
    assert_eq!(held(&leader), [] as [u64; 0]);
    let store = leader.node.engine().current().store.clone();
    assert_eq!(store.get(META, &keys::session(3)).unwrap(), None);
}
