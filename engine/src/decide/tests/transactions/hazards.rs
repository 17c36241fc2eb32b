//! Tests that constraints, the outbox and expiry stay correct when transactions overlap.
//!
//! A script line is `client action => expected`. `a`, `b` and `c` are connections, and `http`
//! writes outside a transaction. `log lags` delays applying commits. The main table is also named
//! `c`.
//!
//! `resume` continues an action that `waits`. The table `c (id, n, code)` starts with the rows
//! `('1', 10, 1)` and `('2', 20, 2)`, and `code` is unique. `children.parent` references it, and
//! `loose` has no constraints. The *outbox* queues the requests of `net.http_post`.

use super::*;
use crate::testing::{create_index, delete};

/// The planner samples `c` to plan the join, but the join itself matches none of its rows.
#[test]
fn rows_that_only_an_estimate_has_read_cause_no_conflict() {
    let mut clients = TestClients::new(IsolationLevel::Serializable);
    clients.play(
        "
        http insert into c select g::text, 0, g from generate_series(3, 300) g
        a select count(*) from generate_series(1, 100) g left join c on c.id = 'x' || g => [[100]]
        a insert into loose (id) values ('a')
        http update c set n = 0 where id = '1'
        a commit",
    );
    clients.finish();
}

/// In `bookings (id, room, n)`, the rows of one room must differ by at least 2 in `n`. So only the
/// inserts for room 1 wait, and then fail with an exclusion violation.
#[test]
fn a_constraint_that_searches_its_table_locks_its_equal_columns() {
    play(
        "
        a insert into bookings values ('a', 1, 5)
        c insert into bookings values ('c', 2, 5)
        b insert into bookings values ('b', 1, 6) => waits
        http insert into bookings values ('h', 1, 4) => waits
        a commit
        b resume => error 23P01
        http resume => error 23P01",
    );
}

/// Both searches of `a` find a conflict and are postponed, but their lock must stay.
#[test]
fn a_deferred_constraint_keeps_the_lock_of_its_first_search() {
    let insert = "do $$ begin set constraints all deferred; insert into bookings values";
    play(&format!(
        "
        a {insert} ('a', 1, 5), ('x', 1, 5); delete from bookings where id = 'x'; end $$
        b {insert} ('b', 1, 6); set constraints all immediate; end $$ => waits
        http {insert} ('h', 1, 4); end $$ => waits
        a commit
        b resume => error 23P01
        http resume => error 23P01"
    ));
}

#[test]
fn a_statement_sees_what_the_previous_holder_of_its_lock_wrote() {
    for lock in ["1 from c where id = '1' for update", "pg_advisory_xact_lock(7)"] {
        let add_first = |id: &str| {
            format!(
                "do $$ begin perform {lock}; insert into loose (id) select '{id}' \
                 where not exists (select from loose); end $$"
            )
        };
        play(&format!(
            "
            a select 1
            log lags
            http {}
            a {} => waits
            log catches up
            a resume
            a select id from loose => [[h]]",
            add_first("h"),
            add_first("a")
        ));
    }
}

/// A write from before any transaction has taken no locks, so it must be applied first.
#[test]
fn the_first_transaction_waits_for_untracked_writes() {
    play(
        "
        log lags
        http update c set n = 0
        a update c set n = n + 1 returning n => waits
        log catches up
        a resume => [[1],[1]]",
    );
}

#[test]
fn a_commit_is_validated_even_if_a_write_has_bypassed_its_locks() {
    for (id, expected) in [("1", "error 40001"), ("2", "error unique_violation")] {
        let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
        clients.play("a update c set code = 5 where id = '1'");

        // Swap in an empty lock table, so that the next write does not see the locks of `a`.
        let locks = &mut clients.leader.decider.overlay.locks;
        let table = std::mem::replace(&mut locks.table, LockTable::new(0));
        clients.play(&format!("http update c set code = 5 where id = '{id}'"));
        clients.leader.decider.overlay.locks.table = table;
        clients.play(&format!("a commit => {expected}"));
        clients.finish();
    }
}

#[test]
fn transactions_on_one_snapshot_queue_distinct_requests() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    let post = "select net.http_post('https://example.invalid')";
    // The first request creates the outbox, which is a change of the catalog.
    clients.play(&format!("a {post} \n b {post} => waits \n a commit \n b resume \n b commit"));
    assert_ne!(clients.act("a", post), clients.act("b", post));
    clients.play(&format!("a {post} \n b {post} \n a commit \n b commit"));
    let overlay = &clients.leader.decider.overlay;
    let outbox = overlay.catalog().get(SQL_OUTBOX.name).unwrap().id;

    // Both connections have posted three times.
    assert_eq!(overlay.count_applied(outbox).unwrap(), 6);
    clients.finish();
}

#[test]
fn unique_values_wait_for_the_transaction_that_claims_or_frees_them() {
    play(
        "
        a insert into c values ('3', 0, 3)
        b insert into c values ('4', 0, 3) => waits
        c insert into c values ('3', 0, 9) on conflict (id) do nothing returning id => waits
        a commit
        b resume => error 23505
        c resume => []
        a delete from c where id = '3'
        c insert into c values ('3', 0, 3) => waits
        a commit
        c resume
        c set constraints all deferred
        c update c set code = 1 where id = '3'
        c commit => error 23505",
    );
}

#[test]
fn a_new_child_blocks_only_the_removal_of_its_parent() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    clients.play(
        "
        a insert into children (id, parent) values ('x', '1')
        http update c set n = 0 where id = '1'
        b delete from c where id = '2'
        c delete from c where id = '1' => waits",
    );
    assert_eq!(clients.submit(delete("c", "1"), WorkGrant::Whole), "waits");
    assert_eq!(
        clients.submit(put("children", "y", r#"{"parent":"2"}"#), WorkGrant::Whole),
        "waits"
    );
    clients.play(
        "
        a commit
        b commit
        c resume => error 23503
        http resume => error reference_violation",
    );
    clients.finish();
}

/// A *detached* command runs on a worker thread, and is committed afterwards.
#[test]
fn a_detached_run_waits_for_locks_at_its_commit() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    clients.play("a update c set n = 0 where id = '1'");
    let update = script(&["update c set n = n + 1 returning n"]);
    let run = clients.leader.run_detached(&update, WriteHold::Nothing);
    assert_eq!(clients.submit(update, WorkGrant::Detached(run)), "waits");
    clients.play("a commit \n http resume => [[1],[21]]");
    clients.finish();
}

#[test]
fn a_detached_run_without_writes_waits_for_its_locks() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    clients.play("a update c set n = 0 where id = '1'");
    let read = script(&["select n from c where id = '1' for update"]);
    let run = clients.leader.run_detached(&read, WriteHold::Nothing);
    assert_eq!(clients.submit(read, WorkGrant::Detached(run)), "waits");
    clients.play("a commit \n http resume => [[0]]");
    clients.finish();
}

#[test]
fn a_command_that_fails_on_a_locked_row_waits_and_runs_again() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    clients.play(
        "
        a update c set n = 50 where id = '1'
        http do $$ declare v int; begin select n into v from c where id = '1' for update; \
            if v < 50 then raise 'too low'; end if; end $$ => waits
        a commit
        http resume",
    );
    clients.finish();
}

#[test]
fn a_detached_run_that_fails_on_a_locked_row_runs_again() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    let block = "do $$ declare v int; begin select n into v from c where id = '1' for update;
        if v < 50 then raise 'too low'; end if; end $$";
    let request = script(&[block]);
    let run = clients.leader.run_detached(&request, WriteHold::Nothing);
    assert_eq!(clients.submit(request.clone(), WorkGrant::Detached(run)), "error P0001");

    // The holder commits during the run.
    clients.play("a update c set n = 40 where id = '1'");
    let grant = WorkGrant::Detached(clients.leader.run_detached(&request, WriteHold::Nothing));
    clients.play("a commit");
    let now_ms = clients.leader.clock_ms;
    let decided = clients.leader.decider.decide_within(None, &request, now_ms, grant).unwrap();
    assert!(matches!(decided.verdict, Err(CommandDeferral::Conflict(_))));

    // The holder commits after the run.
    clients.play("a update c set n = 50 where id = '1'");
    let run = clients.leader.run_detached(&request, WriteHold::Nothing);
    assert_eq!(clients.submit(request, WorkGrant::Detached(run)), "waits");
    clients.play("a commit \n http resume");
    clients.finish();
}

#[test]
fn expiry_skips_locked_rows() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    clients
        .leader
        .submit(&create_index("loose", r#"{"name":"t","fields":["at"],"ttl_seconds":0}"#));
    for id in ["x", "y"] {
        clients.leader.submit(&put("loose", id, r#"{"at":"2001-01-01T00:00:00Z"}"#));
    }
    clients.leader.build(usize::MAX);
    clients.play("a select 1 from loose where id = 'x' for share");
    clients.leader.expire(10).unwrap();
    clients.play("http select id from loose => [[x]]");
}
