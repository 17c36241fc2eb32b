//! Transactions that spill their rows as hidden batches.

use super::*;
use crate::decide::BatchPacing;

const LOAD: &str =
    "a insert into c (id, n, code) select n::text, n, n from generate_series(3, 12) n";

impl TestClients {
    pub(super) fn with_early_spills(isolation: IsolationLevel) -> Self {
        Self::with_limits(isolation, Limits { transaction_memory_rows_max: 3, ..Limits::default() })
    }

    /// Runs `work` on another thread, while this one acts as the decide task.
    pub(super) fn serve_hidden_batches<T: Send>(&mut self, work: impl FnOnce() -> T + Send) -> T {
        std::thread::scope(|scope| {
            let worker = scope.spawn(work);
            while !worker.is_finished() {
                apply_hidden_batches(&mut self.leader);
                std::thread::park_timeout(std::time::Duration::from_micros(200));
            }
            worker.join().unwrap()
        })
    }
}

pub(in crate::decide::tests) fn apply_hidden_batches(leader: &mut TestLeader) {
    while leader.decider.locks().has_hidden_batch() {
        leader.append();
        leader.decider.decide_hidden_batch(leader.clock_ms).unwrap();
        leader.append();
        leader.apply();
    }
}

/// A new leader whose log ends after `length` entries of `former`.
pub(in crate::decide::tests) fn take_over(former: &TestLeader, length: usize) -> TestLeader {
    let node = TestEngine::new();
    let mut leader = TestLeader {
        builder: Default::default(),
        decider: Decider::begin(node.engine().clone(), 0).unwrap(),
        node,
        log: former.log[..length].to_vec(),
        term: former.term,
        clock_ms: former.clock_ms,
    };
    leader.new_term();
    leader
}

/// Checks the counter and the index of the table `c`, and its feed after the revision `since`.
#[track_caller]
fn check_readers(leader: &mut TestLeader, since: u64, row_count: u64, event_count: usize) {
    let view = leader.node.view();
    let table = view.collection("c").unwrap();
    assert_eq!(view.stats(&table).unwrap().documents, row_count);
    assert_eq!(view.changes(&table, since, 100, 1 << 20).unwrap().items.len(), event_count);
    let counted = leader.submit(&script(&["select count(*) from c where code > 0"]));
    assert_eq!(summarize(&counted), format!("[[{row_count}]]"));
}

#[test]
fn a_failover_after_any_entry_restores_the_digest() {
    let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
    let digest = clients.leader.node.view().collections_digest().unwrap();
    let since = clients.leader.node.view().revision();
    let first_length = clients.leader.log.len() + 1;
    clients.play(LOAD);
    clients.play(
        "a update c set code = code + 1
         a savepoint
         a delete from c
         a undo
         a delete from c where code > 9
         a commit
         b select count(*), sum(code) from c => [[8,44]]",
    );
    assert!(clients.leader.log.len() > first_length + 10);
    for length in first_length..clients.leader.log.len() {
        let mut leader = take_over(&clients.leader, length);
        assert!(leader.node.engine().has_hidden_writes(), "{length}");
        assert_eq!(leader.node.view().collections_digest().unwrap(), digest, "{length}");
        check_readers(&mut leader, since, 2, 0);
        leader.set_headroom(0, 0);
        apply_hidden_batches(&mut leader);
        assert!(!leader.node.engine().has_hidden_writes(), "{length}");
        assert_eq!(leader.node.view().collections_digest().unwrap(), digest, "{length}");
        check_readers(&mut leader, since, 2, 0);
    }
    let mut leader = take_over(&clients.leader, clients.leader.log.len());
    assert!(!leader.node.engine().has_hidden_writes());
    check_readers(&mut leader, since, 8, 8);
    clients.finish();
}

#[test]
fn a_full_disk_rolls_the_transaction_back() {
    let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
    let digest = clients.leader.node.view().collections_digest().unwrap();
    clients.play(LOAD);
    clients.leader.set_headroom(0, 0);
    clients.play("a update c set n = 0 => error 53100");
    apply_hidden_batches(&mut clients.leader);
    assert!(!clients.leader.node.engine().has_hidden_writes());
    assert_eq!(clients.leader.node.view().collections_digest().unwrap(), digest);
    clients.finish();
}

/// Inserts `count` new rows in one statement, and then the last of them again.
fn load_with_duplicate(count: usize) -> String {
    format!(
        "a insert into c (id, n) select 'x' || least(g, {count}), g \
         from generate_series(1, {count} + 1) g"
    )
}

#[test]
fn a_load_finds_the_keys_of_batches_in_flight() {
    let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
    clients.play(LOAD);
    clients.play("a savepoint");
    // One of these ends a spill just before the duplicate.
    for count in 1..=8 {
        clients.play(&format!("{} => error 23505 \n a undo", load_with_duplicate(count)));
    }
    clients.play("a commit \n b select count(*) from c => [[12]]");
    clients.finish();
}

#[test]
fn a_load_finds_the_unique_values_of_batches_in_flight() {
    let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
    clients.play(LOAD);
    clients.play("a savepoint");
    for count in 1..=8 {
        // The last row repeats the value of its predecessor, or one from an earlier statement.
        for repeated in [100 + count, 12] {
            clients.play(&format!(
                "a insert into c select 'x' || g, g, case when g <= {count} then 100 + g \
                 else {repeated} end from generate_series(1, {count} + 1) g => error 23505
                 a undo"
            ));
        }
    }
    clients.play("a commit \n b select count(*) from c => [[12]]");
    clients.finish();
}

#[test]
fn a_read_that_waits_for_a_refused_batch_reports_the_refusal() {
    let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
    clients.play(LOAD);
    clients.leader.set_headroom(0, 0);
    // Each unique value occurs twice, so its second check can need the batches in flight.
    clients.play(
        "a insert into c select 'x' || g, g, g / 2 from generate_series(202, 241) g \
         on conflict do nothing => error 53100",
    );
    apply_hidden_batches(&mut clients.leader);
    assert!(!clients.leader.node.engine().has_hidden_writes());
    clients.finish();
}

#[test]
fn a_write_waits_until_a_rollback_is_complete() {
    let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
    clients.play(LOAD);
    clients.play(
        "http select count(*) from c => [[2]]
         a rollback
         http insert into c (id, n, code) values ('3', 0, 3) => waits",
    );
    apply_hidden_batches(&mut clients.leader);
    clients.play("http resume \n b select count(*) from c => [[3]]");
    clients.finish();
}

#[test]
fn a_wait_for_a_rollback_differs_from_one_for_a_transaction() {
    for (end, expected) in [("", false), ("a rollback", true)] {
        let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
        clients.play(LOAD);
        clients.play(end);
        clients.play("http insert into c (id, n, code) values ('3', 0, 3) => waits");
        let (_, wait) = clients.blocked_command.as_ref().unwrap();
        assert_eq!(wait.is_behind_rollback(), expected);
    }
}

#[test]
fn a_load_that_waits_for_its_table_reuses_its_sequence_values() {
    let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
    clients.play(
        "b update c set n = 0 where id = '1'
         a insert into c select 'x' || g, nextval('tickets') from generate_series(1, 9) g => waits
         b commit
         a resume
         a commit
         b select min(n), max(n), count(distinct n) from c where id like 'x%' => [[1,9,9]]",
    );
    clients.finish();
}

#[test]
fn a_serializable_reader_conflicts_with_the_commit() {
    let mut clients = TestClients::with_early_spills(IsolationLevel::Serializable);
    clients.play(LOAD);
    clients.play(
        "b select count(*) from c => [[2]]
         b insert into bookings (id, room, n) values ('b', 1, 1)
         a commit
         b commit => error 40001",
    );
    clients.finish();
}

#[test]
fn a_detached_run_keeps_its_locks_and_sequence_values_during_its_batches() {
    let limits = Limits { bulk_documents_max: 1, entry_documents_max: 1, ..Limits::default() };
    let mut clients = TestClients::with_limits(IsolationLevel::ReadCommitted, limits);
    let update = script(&["update c set n = nextval('tickets')"]);
    let leader = &mut clients.leader;
    let grant = WorkGrant::Detached(leader.run_detached(&update, WriteHold::Nothing));
    let decided = leader.decider.decide_within(None, &update, leader.clock_ms, grant).unwrap();
    assert!(matches!(decided.verdict, Err(CommandDeferral::WritingBatches { .. })));
    apply_hidden_batches(leader);
    clients.play(
        "b select nextval('tickets') => [[3]]
         b commit
         a update c set n = n + 100 where id = '1' returning n => waits",
    );
    assert_eq!(clients.submit(update, WorkGrant::AfterBatches), "ok");
    clients.play("a resume => [[101]] \n a commit");
    clients.finish();
}

#[test]
fn a_held_commit_waits_for_the_revert_of_a_detached_run() {
    let limits = Limits { bulk_documents_max: 1, entry_documents_max: 1, ..Limits::default() };
    let mut clients = TestClients::with_limits(IsolationLevel::ReadCommitted, limits);
    clients.play("a insert into c (id, n, code) values ('3', 3, 3)");
    let mut transaction = clients.transactions.remove(&u64::from(b'a')).unwrap();
    let leader = &mut clients.leader;
    let progress = transaction.prepare_commit(None, leader.clock_ms, Arc::default()).unwrap();
    let RequestProgress::Done(Ok(prepared)) = progress else {
        panic!("the commit is not prepared")
    };

    let update = script(&["update c set n = 0"]);
    let grant = WorkGrant::Detached(leader.run_detached(&update, WriteHold::Nothing));
    let decided = leader.decider.decide_within(None, &update, leader.clock_ms, grant).unwrap();
    assert!(matches!(decided.verdict, Err(CommandDeferral::WritingBatches { .. })));
    apply_hidden_batches(leader);
    leader.decider.end_journal();
    assert!(leader.decider.holds_commit(&prepared));
    assert!(leader.decider.may_hold_writes());

    apply_hidden_batches(leader);
    assert!(!leader.decider.holds_commit(&prepared));
    assert!(!leader.decider.may_hold_writes());
    let commit = command(Op::CommitTransaction(0));
    assert_eq!(clients.submit(commit, WorkGrant::Commit(prepared)), "ok");
    clients.play("b select sum(n) from c => [[33]]");
    clients.finish();
}

/// Decides all batches that can be in flight together, applies them, and returns their number.
fn apply_overlapping_batches(leader: &mut TestLeader) -> usize {
    let mut count = 0;
    leader.append();
    while leader.decider.locks().has_hidden_batch() {
        leader.decider.decide_hidden_batch(leader.clock_ms).unwrap();
        count += usize::from(leader.append().is_some());
    }
    leader.apply();
    count
}

#[test]
fn pipelined_writes_overlap_but_marks_and_reverts_do_not() {
    let limits = Limits { bulk_documents_max: 1, entry_documents_max: 1, ..Limits::default() };
    let mut clients = TestClients::with_limits(IsolationLevel::ReadCommitted, limits);
    let insert = script(&["insert into c select g::text, g, g from generate_series(3, 4100) g"]);
    let leader = &mut clients.leader;
    let digest = leader.node.view().collections_digest().unwrap();
    leader.decider.locks().pace_hidden_batches(BatchPacing::Pipelined);
    let grant = WorkGrant::Detached(leader.run_detached(&insert, WriteHold::Nothing));
    let decided = leader.decider.decide_within(None, &insert, leader.clock_ms, grant).unwrap();
    assert!(matches!(decided.verdict, Err(CommandDeferral::WritingBatches { .. })));
    for expected in [1, 2, 1, 0] {
        assert_eq!(apply_overlapping_batches(leader), expected);
    }

    leader.decider.end_journal();
    for expected in [1, 1, 1, 1, 0] {
        assert_eq!(apply_overlapping_batches(leader), expected);
    }
    assert!(!leader.node.engine().has_hidden_writes());
    assert_eq!(leader.node.view().collections_digest().unwrap(), digest);
    clients.finish();
}
