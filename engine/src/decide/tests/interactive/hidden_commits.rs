//! What the commit of a large transaction moves to hidden steps, and what it checks.

use super::*;
use crate::testing::create_index;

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
