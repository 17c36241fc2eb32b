//! Logs that no leader may write.

use super::*;

fn batch(decided_term: u64, base_seq: u64) -> Option<Bytes> {
    Some(proto::Batch { decided_term, base_seq, ..Default::default() }.encode_to_vec().into())
}

/// The log of term 3 in which two entries took effect.
fn canon() -> CommittedHistory {
    let mut canon = CommittedHistory::default();
    canon.commit(SimLogId { index: 0, term: 3 }, None).unwrap();
    canon.commit(SimLogId { index: 1, term: 3 }, batch(3, 0)).unwrap();
    canon.commit(SimLogId { index: 2, term: 3 }, batch(3, 1)).unwrap();
    canon
}

#[test]
fn void_entries_have_a_hole_in_front() {
    let next = SimLogId { index: 3, term: 3 };
    let mut canon = canon();
    canon.commit(next, batch(3, 3)).unwrap();
    assert_eq!((canon.voids, canon.after(3)), (1, Some((2, 0))));
    canon.commit(SimLogId { index: 4, term: 3 }, batch(3, 2)).unwrap();
    assert_eq!(canon.after(4), Some((3, 0)), "what was decided anew");
}

#[test]
fn two_deciders_are_found_out() {
    assert!(canon().commit(SimLogId { index: 3, term: 3 }, batch(3, 1)).is_err());
}

#[test]
fn an_entry_is_bound_to_the_leader_that_decided_it() {
    assert!(canon().commit(SimLogId { index: 3, term: 4 }, batch(3, 2)).is_err());
}

/// A number that is given up while its command is being decided is acknowledged in the same batch.
/// Only an acknowledgement in an earlier batch forbids the command.
#[test]
fn command_number_given_up_while_it_is_decided_takes_effect() {
    // A session is named after the `seq` of the batch that opens it.
    const SESSION: u64 = 3;
    let mut canon = canon();
    let mut commit = |index: u64, effects, acks| {
        let batch = proto::Batch {
            decided_term: 3,
            base_seq: index - 1,
            effects: vec![effects],
            acks,
            ..Default::default()
        };
        canon.commit(SimLogId { index, term: 3 }, Some(batch.encode_to_vec().into()))
    };
    let open = proto::Effect { kind: Some(Kind::NewSession(proto::NewSession { node_id: 1 })) };
    commit(3, proto::Effects { effects: vec![open], ..Default::default() }, Vec::new()).unwrap();
    let command = |number| proto::Effects { session: SESSION, number, ..Default::default() };
    let ranges = vec![proto::NumberRange { first: 1, last: 2 }];
    commit(4, command(1), vec![proto::SessionAck { session: SESSION, ranges }]).unwrap();
    let error = commit(5, command(2), Vec::new()).unwrap_err();
    assert!(error.contains("after its answer has arrived"), "{error}");
}
