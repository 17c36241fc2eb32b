//! Tests that the column cache stays correct when a `TRUNCATE` or a Raft snapshot replaces all rows
//! of a table. `interactive.rs` describes the syntax of the scripts.

use super::hidden::apply_hidden_batches;
use super::*;
use crate::catalog::credential::Principal;
use crate::query::view::{SqlReadContext, StateView};
use crate::testing::START_MS;

/// Truncates and refills `c`. This changes the sum of `n` from 30 to 7, and reuses one old ID.
const RELOAD: &str = "a do $$ begin execute 'truncate c cascade'; end $$
                      a insert into c (id, n, code) values ('1', 3, 1), ('3', 4, 3)";

/// With these limits, a table of any size is cached.
fn build_limits() -> Limits {
    Limits { query_memory_rows_max: 1, ..Limits::default() }
}

/// Returns the sum of `n`. It queries `view` directly, because the statements of [`TestClients`]
/// bypass the cache.
fn read_sum(view: &StateView) -> String {
    let statements = vec!["select sum(n)::int from c".to_owned()];
    let run = proto::RunSql { statements, ..Default::default() };
    let is_cancelled = &|| false;
    let context =
        SqlReadContext { who: &Principal::Service, now_ms: START_MS, seed: [7; 32], is_cancelled };
    let outcome = view.run_sql(&run, &context).unwrap();
    String::from_utf8(outcome.result.as_ref().unwrap().results[0].json.to_vec()).unwrap()
}

fn count_hits(node: &TestEngine) -> f64 {
    let figures = node.engine().figures();
    figures.into_iter().find(|(name, _)| *name == "derived_cache_hits").unwrap().1
}

/// Reads twice. The first scan may fill the cache, and the second must use it.
#[track_caller]
fn assert_cached_sum(node: &TestEngine, expected: &str) {
    assert_eq!(read_sum(&node.view()), expected);
    let hits = count_hits(node);
    assert_eq!(read_sum(&node.view()), expected);
    assert!(count_hits(node) > hits);
}

#[test]
fn cached_columns_follow_a_truncation_and_its_rollback() {
    // With the first limits, `TRUNCATE` deletes the rows in memory. With the second, it uses hidden
    // batches.
    for limits in [build_limits(), Limits { transaction_memory_rows_max: 3, ..build_limits() }] {
        let mut clients = TestClients::with_limits(IsolationLevel::ReadCommitted, limits);
        let old_view = clients.leader.node.view();
        assert_cached_sum(&clients.leader.node, "[[30]]");
        for (end, expected) in [("a rollback", "[[30]]"), ("a commit", "[[7]]")] {
            clients.play(RELOAD);
            clients.play("a select sum(n) from c => [[7]]");
            let concurrent_view = clients.leader.node.view();
            assert_eq!(read_sum(&concurrent_view), "[[30]]");
            clients.play(end);
            apply_hidden_batches(&mut clients.leader);
            assert_cached_sum(&clients.leader.node, expected);
            assert_eq!(read_sum(&concurrent_view), "[[30]]");
        }
        assert_eq!(read_sum(&old_view), "[[30]]");
        assert_cached_sum(&clients.leader.node, "[[7]]");
        clients.finish();
    }
}

#[test]
fn a_snapshot_install_discards_cached_columns() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    let directory = tempfile::TempDir::new().unwrap();
    let before = directory.path().join("before");
    let after = directory.path().join("after");
    clients.leader.node.engine().checkpoint(&before).unwrap();
    clients.play(RELOAD);
    clients.play("a commit");
    clients.leader.node.engine().checkpoint(&after).unwrap();

    let replica = TestEngine::with(build_limits());
    replica.engine().install(&before).unwrap();
    assert_cached_sum(&replica, "[[30]]");
    let old_view = replica.view();
    replica.engine().install(&after).unwrap();
    assert_eq!(read_sum(&old_view), "[[30]]");
    assert_cached_sum(&replica, "[[7]]");
}
