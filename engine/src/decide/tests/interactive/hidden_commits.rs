//! What the commit of a large transaction moves to hidden steps, and what it checks.

use super::*;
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
        "a insert into c select g::text, g, g from generate_series(3, 2100) g
         a insert into bookings (id, room, n) values ('a', 1, 1)
         b update c set n = 0 where id = '1'
         a commit
         b commit
         b select count(*), min(n) from c => [[2100,0]]",
    );
    assert_eq!(clients.count_hidden_commits("c"), 1);
    assert_eq!(clients.count_hidden_commits("bookings"), 0);
    clients.finish();
}
