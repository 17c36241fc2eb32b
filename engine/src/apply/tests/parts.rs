//! Batches that are split into parts.

use super::*;
use ApplyResult::{Effective, Internal, Void};

/// Decides an insert of `id`, and returns its batch as one entry and as three parts.
fn split_insert(leader: &mut TestLeader, id: &str) -> (Bytes, Vec<Bytes>) {
    leader.decide(&put("c", id, r#"{"n":1}"#));
    let (_, batch) = leader.decider.close().unwrap();
    let whole = Bytes::from(batch.encode_to_vec());
    let batch_id = leader.node.applied_index();
    let parts = split_batch(&batch, whole.clone(), batch_id, whole.len().div_ceil(3));
    (whole, parts)
}

fn apply_parts(leader: &mut TestLeader, parts: &[Bytes], order: &[usize]) -> Vec<ApplyResult> {
    for &position in order {
        leader.push(ApplyPayload::Batch(parts[position].clone()));
    }
    leader.apply()
}

/// Checks that the log entries from position `first` on produce the same state as the unsplit batch
/// `whole`, also if the node restarts after any of them.
#[track_caller]
fn check_equivalent(leader: &TestLeader, first: usize, whole: Bytes) {
    let mut log = leader.log.clone();
    for entry in &mut log[first..] {
        entry.payload = ApplyPayload::Blank;
    }
    log.last_mut().unwrap().payload = ApplyPayload::Batch(whole);
    let end = log.len() as u64;
    let expected = TestEngine::new();
    expected.apply(&log, end);
    assert_eq!(leader.node.digest(), expected.digest());
    for boundary in first as u64..end {
        let mut node = TestEngine::new();
        node.apply(&leader.log, boundary);
        node.engine().current().store.flush().unwrap();
        node.crash();
        assert_eq!(node.applied_index(), boundary);
        node.apply(&leader.log, end);
        assert_eq!(node.digest(), expected.digest(), "restart after entry {boundary}");
    }
}

#[test]
fn resubmitted_parts_apply_their_batch_once() {
    let mut leader = TestLeader::new();
    let first = leader.log.len();
    let revision = leader.node.engine().meta().revision;
    let (whole, parts) = split_insert(&mut leader, "a");
    assert_eq!(apply_parts(&mut leader, &parts, &[1, 0, 2]), [Void, Internal, Void]);
    assert_eq!(leader.node.engine().meta().revision, revision);
    assert_eq!(apply_parts(&mut leader, &parts, &[0, 1, 2]), [Internal, Internal, Effective]);
    assert_eq!(apply_parts(&mut leader, &parts, &[0, 1, 2]), [Void; 3]);
    check_equivalent(&leader, first, whole);
}

#[test]
fn abandoned_parts_are_never_continued_and_leave_nothing() {
    for begin in [TestLeader::new_epoch, TestLeader::new_term] {
        let mut leader = TestLeader::new();
        let first = leader.log.len();
        let (_, abandoned) = split_insert(&mut leader, "a");
        assert_eq!(apply_parts(&mut leader, &abandoned, &[0, 1]), [Internal; 2]);
        begin(&mut leader);
        let (whole, parts) = split_insert(&mut leader, "b");
        assert_eq!(apply_parts(&mut leader, &parts, &[2]), [Void]);
        leader.push(ApplyPayload::Batch(whole.clone()));
        assert_eq!(leader.apply(), [Effective]);
        check_equivalent(&leader, first, whole);
    }
}
