//! Tests DDL inside interactive transactions, and concurrent with them.
//!
//! A script line is `client action => expected`; the parent module describes the format.
//!
//! `a`, `b` and `c` are connections, and `http` writes outside a transaction. `resume` continues an
//! action that `waits`. The tables are `c`, with the rows `1` and `2`, and the empty `loose`.

use super::*;
use crate::decide::tests::sql_transactions::{check_indexes, draw_step, join, open_tables};
use crate::testing::{create, create_index, relate};

const UNIQUE: &str = r#"{"name":"u","fields":["n"],"unique":true}"#;

impl TestClients {
    /// Runs `commands` as one DDL request of the connection whose letter is `owner`.
    pub(super) fn define(&mut self, owner: u8, commands: &[Command]) -> String {
        let Some(Op::SqlTransaction(steps)) = join(&self.leader, commands).op else { panic!() };
        self.run(owner.into(), Action::Define(steps))
    }
}

#[test]
fn a_definition_waits_for_writers_and_then_blocks_them() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    clients.play("a insert into loose (id, n) values ('x', 1)");
    assert_eq!(clients.define(b'b', &[create_index("loose", UNIQUE)]), "waits");

    // Other DDL, sent as `http`, waits too. A write to an unrelated table does not.
    assert_eq!(clients.submit(create("other"), WorkGrant::Whole), "waits");
    clients.play(
        "
        c update c set n = 0
        a commit
        b resume
        a insert into loose (id, n) values ('y', 1) => waits
        b commit
        a resume => error 23505
        http resume
        c commit",
    );
    clients.finish();
}

#[test]
fn a_truncation_waits_for_the_rows_that_it_cannot_see_yet() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    clients.play("a insert into loose (id) values ('x')");
    assert_eq!(clients.truncate(b'b', "loose"), "waits");
    clients.play("a commit \n b resume \n b commit \n http select count(*) from loose => [[0]]");
    clients.finish();
}

#[test]
fn commits_are_checked_against_indexes_that_were_built_meanwhile() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    clients.play("http insert into loose (id, n, parent) values ('x', 1, '1'), ('z', 2, '2')");
    clients.leader.submit(&create_index("loose", UNIQUE));
    clients.leader.submit(&relate("loose", r#"[{"field":"parent","collection":"c"}]"#));
    clients.play(
        "
        a insert into loose (id, n) values ('y', 1)
        b delete from c where id = '1'
        c update loose set n = 3 where id = 'z'",
    );

    // Build the new constraints. `a` has duplicated `n = 1`, and `b` has deleted a referenced row.
    clients.leader.build(1);
    clients.play("a commit => error unique_violation \n b commit => error 40001 \n c commit");
    clients.finish();
}

#[test]
fn random_transactions_with_savepoints_equal_their_surviving_steps() {
    let mut random = SeededRandom::new(7);
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    clients.leader = open_tables(Limits::default());

    // The reference runs each request that is not rolled back as a command of its own.
    let mut reference = open_tables(Limits::default());
    let read = "select id, a, b, r from c order by id";
    for round in 0..60 {
        let mut kept = Vec::new();
        for position in 0..6 {
            // Every request gets a newer snapshot.
            clients.leader.submit(&put("other", &format!("{round}-{position}"), "{}"));
            clients.play("a savepoint");
            let steps = draw_step(&mut random);
            if clients.define(b'a', &steps) == "ok" {
                kept.extend(steps);
            }
            if random.once_in(8) {
                // Roll back to the transaction's first savepoint.
                clients.play("a undo");
                kept.clear();
            }
        }
        for step in &kept {
            assert_eq!(summarize(&reference.submit(step)), "ok", "round {round}: {kept:?}");
            reference.build(usize::MAX);
        }
        let rows = summarize(&reference.submit(&script(&[read])));
        clients.play(&format!("a {read} => {rows} \n a commit \n http {read} => {rows}"));
        check_indexes(&clients.leader);
    }
    clients.finish();
}
