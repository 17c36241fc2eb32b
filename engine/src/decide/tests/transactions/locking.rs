//! Tests lock queues, deadlocks, explicit locks, savepoints and sequences.
//!
//! A script line is `client action => expected`. `a`, `b` and `z` are connections, and `http`
//! writes outside a transaction. `resume` retries a statement that `waits`. The table `c` starts
//! with the rows `'1'` and `'2'`, whose `n` is 10 and 20, and has a unique column `code`. The
//! tables `bookings` and `orders` start empty, and `tickets` is a sequence.
//!
//! `undo` rolls back to the first savepoint, and `cancel` abandons a waiting statement. Between
//! `log lags` and `log catches up`, commits are not applied. `new_term` simulates a failover.

use super::*;

#[test]
fn transactions_and_commands_wait_in_order() {
    // Each writer appends a digit to `n`, so 1234 shows the order in which they ran.
    play(
        "
        a update c set n = 1 where id = '1'
        b update c set n = n * 10 + 2 where id = '1' => waits
        http update c set n = 0 where id = '2'
        http update c set n = n * 10 + 3 where id = '1' => waits
        z update c set n = n * 10 + 4 where id = '1' returning n => waits
        log lags
        a commit
        b resume => waits
        log catches up
        http resume => waits
        b resume
        b commit
        z resume => waits
        http resume
        z resume => [[1234]]",
    );
}

#[test]
fn a_large_command_that_is_blocked_twice_is_no_longer_overtaken() {
    // With 260 rows, the HTTP update counts as large. Once `a` and `b` have blocked it, `z` must
    // queue behind it, and so computes (0 + 1) * 10.
    play(
        "
        a insert into c select g::text, 0, g from generate_series(3, 260) g
        a commit
        a update c set n = 1 where id = '1'
        http update c set n = n + 1 => waits
        b update c set n = 1 where id = '2'
        a commit
        http resume => waits
        z update c set n = n * 10 where id = '3' returning n => waits
        b commit
        http resume
        z resume => [[10]]",
    );
}

#[test]
fn a_deadlock_fails_the_last_waiter_but_never_a_command() {
    play(
        "
        a delete from c where id = '1'
        b delete from c where id = '2'
        a delete from c where id = '2' => waits
        b delete from c where id = '1' => error 40P01
        a resume
        a rollback
        b rollback

        a update c set n = 1 where id = '1'
        b update c set n = 2 where id = '2'
        http update c set n = n + 1 returning n => waits
        a commit
        http resume => waits
        b update c set n = 2 where id = '1'
        b commit
        http resume => [[3],[3]]",
    );
}

#[test]
fn a_cycle_through_the_order_of_a_queue_is_no_deadlock() {
    // `a` waits for `z`, which is queued behind `b`, which waits for `a`. Letting `z` go before `b`
    // breaks the cycle.
    play(
        "
        a lock c in share mode
        b lock c => waits
        z select pg_advisory_xact_lock(1)
        z lock c in share mode => waits
        a select pg_advisory_xact_lock(1) => waits
        z resume
        z commit
        a resume
        a commit
        b resume",
    );
}

#[test]
fn a_repeated_statement_gives_up_the_rows_that_it_no_longer_finds() {
    play(
        "
        a update c set n = 30 where id = '1'
        b select id from c order by n limit 1 for update => waits
        z update c set code = 4 where id = '2'
        a commit
        b resume => waits
        z update c set code = 3 where id = '1'
        z commit
        b resume => [[2]]",
    );
}

#[test]
fn locking_clauses_lock_only_the_returned_rows() {
    play("
        a select id from c order by n desc limit 1 for update skip locked => [[2]]
        http select id from c order by n desc limit 1 for update skip locked => [[1]]
        http select id from c for share nowait => error 55P03
        b delete from c where id in (select id from c limit 1 for update skip locked) returning id => [[1]]
        z select id from c for key share skip locked => []
        z select exists (select from c where id = '2' order by n for share) => waits
        a rollback
        b rollback
        z resume => [[true]]
        a select x.id from c x join c y on x.n > y.n order by y.n for share of x nowait => [[2]]
        b select id from c where id = '1' for no key update of c nowait => [[1]]
        a select c.id from c left join bookings using (n) order by 1 for key share => [[1],[2]]
        a select id from (select id from c) s for share nowait => error 55P03");
}

#[test]
fn the_alias_of_a_join_does_not_hide_its_rows_from_locking() {
    play(
        "
        a select id from (c x join c y using (id)) j order by id desc limit 1 for update => [[2]]
        b select id from c for update skip locked => [[1]]",
    );
}

#[test]
fn table_locks_block_writers_but_not_readers() {
    play(
        "
        a do $$ begin lock table only c, bookings in exclusive mode; end $$
        b select count(*) from c => [[2]]
        b lock public.c in row exclusive mode nowait => error 55P03
        z lock missing => error 42P01
        http insert into bookings values ('a', 1, 1) => waits
        a commit
        http resume",
    );
}

#[test]
fn session_locks_are_counted_and_outlast_transactions() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    // After a failover, a lock that seems free may still be held.
    clients.leader.decider.locks().set_earlier_locks(aerodb_proto::EarlierLocks::Unknown);
    clients.play("a select pg_advisory_lock(1), pg_advisory_lock(1) => waits");
    clients.leader.decider.locks().set_earlier_locks(aerodb_proto::EarlierLocks::Released);
    clients.play(
        "
        a resume
        a rollback
        http select pg_try_advisory_xact_lock(1), pg_try_advisory_lock(0, 1) => [[false,true]]
        b select pg_advisory_unlock(1) => [[false]]
        b select pg_advisory_lock_shared(1) => waits",
    );
    let listed = clients.leader.decider.locks().list();
    assert_eq!((listed.len(), &listed[1].blockers[..]), (2, &[listed[0].owner][..]));
    clients.play(
        "
        a select pg_advisory_unlock(1) => [[true]]
        b resume => waits
        a select pg_advisory_unlock(1), pg_advisory_unlock(1) => [[true,false]]
        b resume
        a select pg_try_advisory_lock_shared(1), pg_try_advisory_lock(1) => [[true,false]]
        b disconnect
        a select pg_advisory_unlock_all()
        z select pg_try_advisory_xact_lock(1) => [[true]]",
    );
    clients.finish();
}

#[test]
fn a_failed_request_releases_the_locks_since_its_savepoint() {
    play(
        "
        a update c set n = 1 where id = '1'
        a savepoint
        a update c set n = 2
        b update c set n = n + 1 where id = '2' => waits
        a select 1 / 0 => error 22012
        b resume
        a undo
        a delete from c => waits
        a cancel
        b commit
        http update c set n = n + 1 where id = '2'
        a commit
        http select n from c order by id => [[1],[22]]",
    );
}

#[test]
fn sequences_neither_wait_nor_repeat_values() {
    // `b` draws 6 before its update blocks and keeps it for the retry, so `a` draws 7.
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    clients.play(
        "
        a insert into orders (n) values (nextval('tickets')) returning id::int, n => [[1,1]]
        http insert into orders (n) values (nextval('tickets')) returning id::int, n => [[2,2]]
        b insert into orders (n) values (nextval('tickets')) returning id::int, n => [[3,3]]
        b commit
        a commit
        a select nextval('tickets') => [[4]]
        a rollback
        http select nextval('tickets') => [[5]]
        a update c set n = 0
        b update c set n = nextval('tickets') where id = '1' returning n => waits
        a select nextval('tickets') => [[7]]
        a commit
        b resume => [[6]]
        http select setval('tickets', 1) => [[1]]
        b commit
        a select nextval('tickets') => [[2]]
        a commit",
    );
    clients.leader.new_term();
    clients.play(
        "a insert into orders (n) values (nextval('tickets')) returning id::int, n => [[4,3]]",
    );
    clients.finish();
}

#[test]
fn the_next_commit_stores_sequence_values_drawn_before_a_rollback() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    for (rollback, value) in [("undo", 1), ("rollback", 2), ("undo", 3)] {
        clients.play(&format!(
            "
            a savepoint
            a select nextval('tickets') => [[{value}]]
            a {rollback}
            a update c set n = {value}
            a commit"
        ));
        clients.leader.new_term();
    }
}

#[test]
fn inspecting_a_sequence_is_charged_to_the_caller() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    clients.play("a select nextval('tickets') => [[1]]");
    let run = proto::RunSql { inspected_sequence: "public.tickets".into(), ..Default::default() };
    let read = Command { caller: Some(proto::Caller::default()), ..command(Op::RunSql(run)) };
    let now_ms = clients.leader.clock_ms;
    let decided =
        clients.leader.decider.decide_within(None, &read, now_ms, WorkGrant::Small).unwrap();
    assert_eq!(decided.holder.as_deref(), Some("_anonymous"));
    let Some(proto::outcome::Result::Sql(sql)) = outcome(decided.verdict.unwrap()).result else {
        panic!("the read was refused");
    };
    assert_eq!(String::from_utf8_lossy(&sql.results[0].json), "[1,true]");
    clients.finish();
}

#[test]
fn a_statement_that_waits_twice_keeps_the_lock_of_its_reserved_values() {
    // `b` draws 1 and waits for `a`. Its retry sees row 3, and waits for `z` before `nextval`.
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    let draw = script(&["select nextval('tickets')"]);
    let block = "do $$ begin \
        if (select count(*) from c) = 3 then perform n from c where id = '2' for update; end if; \
        update c set n = nextval('tickets') where id = '1'; end $$";
    // The detached run also draws 1, from its copy of the allocator.
    let run = clients.leader.run_detached(&draw, WriteHold::Nothing);
    clients.play(&format!(
        "
        z update c set n = 0 where id = '2'
        a update c set n = 0 where id = '1'
        b {block} => waits
        http insert into c (id, n, code) values ('3', 30, 3)
        a rollback
        b resume => waits"
    ));
    assert_eq!(clients.submit(draw, WorkGrant::Detached(run)), "waits");
    clients.play(
        "
        z rollback
        b resume
        b select n from c where id = '1' => [[1]]
        b commit
        http resume => [[2]]",
    );
    clients.finish();
}
