//! Tests large commands that commit through hidden batches (`decide/detached/batched.rs`).
//!
//! Such a command first executes on a snapshot, as a *detached run*. Its rows are then logged in
//! *hidden batches*, which stay invisible until a final entry commits them. With
//! `open_shop(2, 20)`, any write of more than two documents is large.

use proto::precondition::Kind as Condition;

use super::detached::{open_shop, race};
use super::quota::set_quota;
use super::sql_host::{describe, script};
use super::transactions::hidden::{apply_hidden_batches, take_over};
use super::*;
use crate::decide::base::without_bodies;
use crate::testing::{create, delete, insert, keyed, replay, transact, when};

const THREE_DOCUMENTS: &str = r#"[{"id":"x"},{"id":"y"},{"id":"z"}]"#;

/// Makes one attempt to decide `command`, and returns a deferral instead of retrying.
fn decide_once(
    leader: &mut TestLeader,
    command: &Command,
    grant: WorkGrant,
) -> Result<CommandVerdict, CommandDeferral> {
    leader.decider.decide_within(None, command, leader.clock_ms, grant).unwrap().verdict
}

/// Executes `command` as a detached run and validates it, which queues its hidden batches.
fn begin_batches(leader: &mut TestLeader, command: &Command) {
    let run = leader.run_detached(command, WriteHold::Nothing);
    leader.clock_ms += 5;
    let deferred = decide_once(leader, command, WorkGrant::Detached(run));
    assert!(matches!(deferred, Err(CommandDeferral::WritingBatches { .. })), "{deferred:?}");
}

/// Applies the queued batches of `command`, and then commits it.
fn commit_batches(leader: &mut TestLeader, command: &Command) -> Outcome {
    apply_hidden_batches(leader);
    leader.clock_ms += 5;
    let verdict = decide_once(leader, command, WorkGrant::AfterBatches).unwrap();
    leader.append();
    leader.apply();
    outcome(verdict)
}

fn count_lines(leader: &mut TestLeader) -> String {
    describe(&leader.submit(&script(&["select count(*)::text from lines"])))
}

#[test]
fn only_conflicting_writes_wait_for_the_batches() {
    let mut leader = open_shop(2, 20);
    let command = delete("c", "a");
    begin_batches(&mut leader, &command);
    let held = [put("lines", "9", "{}"), put("locks", "9", r#"{"item":"a"}"#), create("new")];
    while leader.decider.locks().has_run_batches() {
        for write in &held {
            let deferred = decide_once(&mut leader, write, WorkGrant::Large);
            assert_eq!(deferred, Err(CommandDeferral::Held));
        }
        let id = format!("other{}", leader.log.len());
        assert!(leader.submit(&put("locks", &id, r#"{"item":"b"}"#)).changed);
        leader.decider.decide_hidden_batch(leader.clock_ms).unwrap();
        assert!(leader.append().is_some());
        leader.apply();
        assert_eq!(count_lines(&mut leader), r#"[["5"]]"#);
    }
    assert!(commit_batches(&mut leader, &command).changed);
    assert_eq!(count_lines(&mut leader), r#"[["1"]]"#);
    assert_eq!(replay(&leader.log, &mut SeededRandom::new(1)).digest(), leader.node.digest());
}

#[test]
fn a_conflict_after_the_batches_reverts_them() {
    let mut leader = open_shop(2, 20);
    let digest = leader.node.view().collections_digest().unwrap();
    let command = delete("c", "a");
    begin_batches(&mut leader, &command);
    apply_hidden_batches(&mut leader);
    // Simulate an overflow of the journal of concurrent writes, which counts as a conflict.
    let revision = leader.decider.revision;
    leader.decider.journal.as_mut().unwrap().record_barrier(revision);
    let deferred = decide_once(&mut leader, &command, WorkGrant::AfterBatches);
    assert_eq!(deferred, Err(CommandDeferral::Conflict(WriteHold::All)));
    assert!(leader.decider.locks().has_run_batches());
    apply_hidden_batches(&mut leader);
    assert_eq!(leader.node.view().collections_digest().unwrap(), digest);
    assert!(outcome(race(&mut leader, &command, &[]).unwrap()).changed);
}

#[test]
fn batches_count_against_a_quota() {
    let mut leader = open_shop(2, 20);
    leader.submit(&set_quota("locks", 100));
    let verdict = race(&mut leader, &insert("locks", THREE_DOCUMENTS), &[]).unwrap();
    assert!(show(&verdict).starts_with("quota_exceeded"), "{verdict:?}");
    apply_hidden_batches(&mut leader);
    assert!(!leader.node.engine().has_hidden_writes());
}

#[test]
fn a_failover_before_the_commit_leaves_nothing() {
    let mut former = open_shop(2, 20);
    let digest = former.node.view().collections_digest().unwrap();
    let command = delete("c", "a");
    begin_batches(&mut former, &command);
    let first_length = former.log.len();
    assert!(commit_batches(&mut former, &command).changed);
    for length in first_length..former.log.len() {
        let mut leader = take_over(&former, length);
        apply_hidden_batches(&mut leader);
        assert!(!leader.node.engine().has_hidden_writes(), "{length}");
        assert_eq!(leader.node.view().collections_digest().unwrap(), digest, "{length}");
    }
}

#[test]
fn responses_and_replays_name_the_stored_versions() {
    let mut leader = open_shop(2, 20);
    let command = keyed(insert("notes", THREE_DOCUMENTS), "notes", "key", "body");
    begin_batches(&mut leader, &command);
    let mut written = commit_batches(&mut leader, &command);
    assert_eq!(leader.submit(&command), without_bodies(&written));
    assert_eq!(written.documents_mut().count(), 3);
    let notes = leader.node.view().collection("notes").unwrap();
    for (_, document) in written.documents_mut() {
        let removal = when(delete("notes", &document.id), Condition::IfRevision(document.revision));
        assert!(leader.submit(&removal).changed);
        let stored = leader.node.view().get_version(&notes, &document.id, document.revision);
        assert_eq!(stored.unwrap().unwrap().body, document.body);
    }
}

#[test]
fn a_precondition_accepts_the_revision_of_the_commit() {
    let mut leader = open_shop(2, 20);
    leader.submit(&put("notes", "earlier", "{}"));
    let command = insert("notes", THREE_DOCUMENTS);
    begin_batches(&mut leader, &command);
    let revision = commit_batches(&mut leader, &command).revision;
    leader.submit(&put("notes", "y", r#"{"n":1}"#));
    for (id, is_deleted) in [("x", true), ("y", false), ("earlier", false)] {
        let removal = when(delete("notes", id), Condition::IfRevision(revision));
        assert_eq!(leader.submit(&removal).changed, is_deleted, "{id}");
    }
}

#[test]
fn an_index_has_the_revision_of_the_batch() {
    let mut leader = open_shop(2, 20);
    let command = insert("notes", THREE_DOCUMENTS);
    begin_batches(&mut leader, &command);
    // The only write batch directly precedes the commit.
    let batch_revision = commit_batches(&mut leader, &command).revision - 1;
    let search = leader.bulk("notes", &format!(r#"{{"_revision":{batch_revision}}}"#), None);
    let Some(Op::Bulk(search)) = search.op else { panic!() };
    assert_eq!(search.candidates.len(), 3);
}

/// `aerodb move` relies on this: it recognizes the documents that it has written because they have
/// the same revision as its ledger entry.
#[test]
fn an_ordinary_write_above_4_mib_has_one_revision() {
    let text = "x".repeat(900_000);
    let describe_put =
        |n| format!(r#"{{"op":"put","collection":"c","id":"d{n}","document":{{"t":"{text}"}}}}"#);
    let operations: Vec<_> = (0..5).map(describe_put).collect();
    let command = transact(&format!(r#"{{"operations":[{}]}}"#, operations.join(",")));
    let mut leader = TestLeader::new();
    let mut written = outcome(decide_once(&mut leader, &command, WorkGrant::Large).unwrap());
    let revisions: Vec<_> = written.documents_mut().map(|(_, it)| it.revision).collect();
    assert_eq!(revisions, [written.revision; 5]);
}

#[test]
fn a_run_above_4_mib_uses_batches() {
    let text = "x".repeat(900_000);
    let documents: Vec<_> = (0..5).map(|n| format!(r#"{{"id":"d{n}","t":"{text}"}}"#)).collect();
    let command = insert("c", &format!("[{}]", documents.join(",")));
    let mut leader = TestLeader::new();
    begin_batches(&mut leader, &command);
    assert!(commit_batches(&mut leader, &command).changed);
}
