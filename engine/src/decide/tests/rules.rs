//! Rules 1 to 4: epochs, void entries, and when a read may be answered.

use super::*;
use crate::apply::ApplyPayload;

/// Rule 1. `Decider::begin` starts with an empty `Overlay::new`. A reused overlay would return
/// `already_exists` for a document that was never committed.
#[test]
fn epoch_begins_with_an_empty_overlay() {
    check(
        r#"
        put c a {"n":1}                 => changed 3 a@3 created
        create d                        => changed 4 collection 3
        lose
        epoch
        insert c {"id":"a"}             => changed 3 a@3 created
        create d                        => changed 4 collection 3
        append                          => seq 3
        term
        insert c {"id":"a"}             => already_exists [0] a after 3
        get c a                         => @3 {}
        "#,
    );
}

/// Rules 2 and 3. For any pattern of losses, commands decided after a rejected entry never take
/// effect, and earlier ones do. Enforced by `base_seq` in `apply::batch`.
#[test]
fn entries_behind_a_lost_entry_are_void() {
    for pattern in 0..1u32 << 6 {
        let mut leader = TestLeader::new();
        let mut expected = Vec::new();
        for n in 0..6 {
            leader.decide(&put("c", "a", &format!(r#"{{"n":{n}}}"#)));
            if pattern >> n & 1 == 1 {
                leader.lose();
            } else {
                leader.append();
                let all_before_came = pattern & ((1 << n) - 1) == 0;
                expected.push(if all_before_came {
                    ApplyResult::Effective
                } else {
                    ApplyResult::Void
                });
            }
        }
        let kept =
            expected.iter().filter(|applied| **applied == ApplyResult::Effective).count() as u64;
        assert_eq!(leader.apply(), expected, "{pattern:06b}");
        let meta = leader.node.engine().meta();
        assert_eq!((meta.seq, meta.revision), (2 + kept, 2 + kept), "{pattern:06b}");
        // Lost and void commands are decided again in the next epoch without conflict.
        leader.new_epoch();
        leader.decide(&put("c", "b", "{}"));
        leader.append();
        assert_eq!(leader.apply(), [ApplyResult::Effective], "{pattern:06b}");
    }
}

/// Rule 2. If a deposed leader's entry is appended again in a later term, it has the right `seq`
/// but must still be void, because the new leader does not know it. Enforced by `decided_term` in
/// `apply::batch`.
#[test]
fn entries_of_a_former_term_are_void() {
    let mut leader = TestLeader::new();
    leader.decide(&put("c", "a", "{}"));
    let (seq, batch) = leader.decider.close().unwrap();
    assert_eq!((seq, batch.base_seq), (3, leader.node.engine().meta().seq));
    let batch = batch.encode_to_vec();
    leader.new_term();
    leader.push(ApplyPayload::Batch(batch.into()));
    assert_eq!(leader.apply(), [ApplyResult::Void]);
    assert_eq!(leader.node.engine().meta().seq, 2);
    // The new term's epoch continues, because the void entry consumed no `seq`.
    leader.decide(&put("c", "a", "{}"));
    leader.append();
    assert_eq!(leader.apply(), [ApplyResult::Effective]);
}

/// Rule 2. `EffectWriter::batch` increments `meta.seq` for every entry, and `has_work` counts
/// acknowledgements.
#[test]
fn entries_without_documents_advance_seq() {
    check(
        r#"
        session 1                       => unchanged 2 session 3
        append                          => seq 3
        ack 3 1 1
        append                          => seq 4
        append                          => nothing
        apply                           => [Effective, Effective]
        state                           => index 5 seq 4 revision 2
        put c a {}                      => changed 3 a@3 created
        append                          => seq 5
        apply                           => [Effective]
        state                           => index 6 seq 5 revision 3
        "#,
    );
}

/// Rule 4. A response depends on everything decided so far, including the entry under construction.
/// Enforced by `Decider::respond_as_read`.
#[test]
fn answers_without_effects_wait_for_pending_entries() {
    check(
        r#"
        delete c a                      => not_found a after 2
        put c a {"n":1}                 => changed 3 a@3 created
        insert c {"id":"a"}             => already_exists [0] a after 3
        append                          => seq 3
        insert c {"id":"a"}             => already_exists [0] a after 3
        patch c a {"n":1}               => unchanged 3 a@3 after 3
        put c b {}                      => changed 4 b@4 created
        patch c a {"n":1}               => unchanged 4 a@3 after 4
        put c a {} if=2                 => precondition_failed a after 4
        put nowhere a {}                => collection_not_found after 4
        append                          => seq 4
        apply                           => [Effective, Effective]
        insert c {"id":"a"}             => already_exists [0] a after 4
        insert c []                     => unchanged 4 after 4
        "#,
    );
}

/// Rule 4. A credential is checked as of the command's position in the log, because `caller::check`
/// reads the overlay.
#[test]
fn credentials_are_checked_in_log_order() {
    check(
        r#"
        put c a {} by=other             => unauthorized after 2
        grant other
        put c a {} by=other             => changed 3 a@3 created
        revoke other
        put c a {} by=other             => unauthorized after 3
        put c a {}                      => changed 4 a@4
        revoke secret
        put c a {}                      => unauthorized after 3
        session 1                       => unchanged 4 session 3
        append                          => seq 3
        "#,
    );
}
