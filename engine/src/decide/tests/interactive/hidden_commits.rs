//! What the commit of a large transaction moves to hidden steps, and what it checks.

use super::hidden::apply_hidden_steps;
use super::*;
use crate::decide::tests::audit::checked_entries;
use crate::decide::tests::quota::{applied_bytes, set_quota};
use crate::testing::create_index;

impl TestClients {
    /// How many transactions have committed hidden steps in `table`.
    fn count_hidden_commits(&self, table: &str) -> usize {
        let catalog = self.leader.decider.overlay.catalog();
        catalog.marks().list_committed(catalog.get(table).unwrap().id).len()
    }
}

#[test]
fn a_commit_checks_a_unique_index_that_was_built_meanwhile() {
    let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
    clients.leader.submit(&create_index("c", r#"{"name":"by_n","fields":["n"],"unique":true}"#));
    // The existing row with `n = 10` is not in the index yet.
    clients.play("a insert into c select g::text, g, g from generate_series(3, 12) g");
    clients.leader.build(usize::MAX);
    assert!(clients.act("a", "commit").starts_with("error"));
    clients.play("b select count(*) from c => [[2]]");
    clients.finish();
}

#[test]
fn a_commit_of_many_rows_uses_steps_even_if_disk_space_is_low() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    clients.disk_space = DiskSpace::Low;
    clients.play(
        "a insert into c select g::text, g, g from generate_series(3, 17000) g
         a insert into bookings (id, room, n) values ('a', 1, 1)
         b update c set n = 0 where id = '1'
         a commit
         b commit
         b select count(*), min(n) from c => [[17000,0]]",
    );
    assert_eq!(clients.count_hidden_commits("c"), 1);
    assert_eq!(clients.count_hidden_commits("bookings"), 0);
    clients.finish();
}

#[test]
fn hidden_rows_count_toward_a_quota() {
    let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
    let row_bytes = applied_bytes(&clients.leader) / 2;
    clients.leader.submit(&set_quota("c", 20 * row_bytes));
    // The first insert makes the leader cache the size.
    clients.play(
        "http insert into c values ('3', 3, 3)
         a insert into c select g::text, g, g from generate_series(4, 15) g
         a commit
         http insert into c select g::text from generate_series(16, 27) g => error quota_exceeded
         a insert into c select g::text, g, g from generate_series(16, 27) g
         a commit => error quota_exceeded",
    );
    apply_hidden_steps(&mut clients.leader, DiskSpace::Sufficient);
    // A table above its quota accepts writes that do not grow it.
    clients.leader.submit(&set_quota("c", 1));
    clients.play("a update c set n = 0 \n a commit \n b select count(*) from c => [[15]]");
    assert_eq!(clients.count_hidden_commits("c"), 2);
    clients.finish();
}

#[test]
fn an_audit_entry_has_the_net_changes_of_hidden_steps() {
    let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
    clients.leader.submit(&command(Op::ChangeSettings(proto::ChangeSettings {
        collection: "c".into(),
        audit: Some(proto::AuditScope::Writes.into()),
        ..Default::default()
    })));
    clients.play(
        "a insert into c select g::text, g, g from generate_series(3, 20) g
         a delete from c
         a insert into c select g::text, g, g from generate_series(2, 9) g
         a savepoint
         a delete from c
         a undo
         a commit",
    );
    assert_eq!(clients.count_hidden_commits("c"), 1);
    let entries = checked_entries(&clients.leader);
    assert_eq!(entries.len(), 1);
    let detail = &entries[0]["detail"];
    let counts = ["inserted", "changed", "deleted"].map(|name| detail[name].as_u64().unwrap());
    assert_eq!(counts, [7, 1, 1]);
    assert_eq!(detail["ids"].as_array().unwrap().len(), 9);
    clients.finish();
}

#[test]
fn schemaless_documents_leave_memory_only_during_the_commit() {
    let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
    clients.play("a insert into loose (id, n) select g::text, g from generate_series(1, 12) g");
    assert!(!clients.leader.node.engine().has_hidden_writes());
    clients.play("a commit \n http select count(*) from loose => [[12]]");
    assert_eq!(clients.count_hidden_commits("loose"), 1);
    clients.finish();
}

#[test]
fn thousands_of_small_rows_commit_at_one_revision() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    clients.play(
        "a insert into c select g::text, g, g from generate_series(3, 2100) g
         a commit",
    );
    let update = script(&["update c set n = 0"]);
    let run = clients.leader.run_detached(&update, WriteHold::Nothing);
    assert_eq!(clients.submit(update, WorkGrant::Detached(run)), "ok");
    clients.play("b select count(*), max(n) from c => [[2100,0]]");
    assert_eq!(clients.count_hidden_commits("c"), 0);
    clients.finish();
}
