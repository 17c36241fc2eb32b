//! Statements whose rows go through the bulk writer.

use prost::Message;
use proto::effect::Kind;
use proto::hidden_batch::Action as HiddenAction;

use super::*;
use crate::apply::ApplyPayload;
use crate::query::view::{EventImages, FeedRange};

/// Rows from 3 to 60. As text, their IDs are not in ascending order.
const SOURCE: &str = "generate_series(3, 60) n";

fn start() -> TestClients {
    TestClients::with_early_spills(IsolationLevel::ReadCommitted)
}

/// The number of rows that the log has in runs.
fn count_loaded_rows(clients: &TestClients) -> usize {
    let mut count = 0;
    for entry in &clients.leader.log {
        let ApplyPayload::Batch(bytes) = &entry.payload else { continue };
        let batch = proto::Batch::decode(bytes.clone()).unwrap();
        for effect in batch.effects.into_iter().flat_map(|it| it.effects) {
            if let Some(Kind::HiddenBatch(hidden)) = effect.kind
                && let Some(HiddenAction::Write(writes)) = hidden.action
                && let Some(Kind::RowRun(run)) = &writes.effects[0].kind
            {
                count += run.row_sizes.len();
            }
        }
    }
    count
}

#[test]
fn loaded_rows_are_indexed_and_hidden_until_the_commit() {
    let mut clients = start();
    clients.play(&format!(
        "a insert into c (id, n, code) select n::text, n, n from {SOURCE}
         a select count(*), sum(n) from c where code > 2 => [[58,1827]]
         http select count(*) from c where code > 0 => [[2]]
         a update c set code = -code where id = '40'
         a commit
         http select id from c where code = -40 => [[40]]
         http select count(*) from c where code > 0 => [[59]]"
    ));
    assert!(count_loaded_rows(&clients) > 50);
    let view = clients.leader.node.view();
    assert_eq!(view.stats(&view.collection("c").unwrap()).unwrap().documents, 60);
    clients.finish();
}

#[test]
fn a_load_finds_a_duplicate_wherever_its_twin_is() {
    // The twin is committed, staged before the load, stored, in flight, or still in the writer.
    check_duplicates(start, &[1, 3, 20, 50, 55, 57, 58, 59]);
}

#[test]
fn a_load_of_an_empty_table_finds_a_duplicate() {
    let start_empty = || {
        let mut clients = start();
        clients.play("http delete from c");
        clients
    };
    check_duplicates(start_empty, &[3, 20, 50, 55, 57, 58, 59]);
}

/// Checks that a load fails if its last row has the ID or the unique value of one of the `twins`.
fn check_duplicates(start: impl Fn() -> TestClients, twins: &[u32]) {
    for twin in twins {
        let repeated = format!("case n when 60 then {twin} else n end");
        for columns in [format!("({repeated})::text, n, n"), format!("n::text, n, {repeated}")] {
            let mut clients = start();
            let digest = clients.leader.node.view().collections_digest().unwrap();
            clients.play(&format!(
                "a insert into c (id, n, code) select {columns} from {SOURCE} => error 23505
                 a rollback"
            ));
            hidden::apply_hidden_batches(&mut clients.leader);
            assert!(count_loaded_rows(&clients) > 40);
            assert_eq!(clients.leader.node.view().collections_digest().unwrap(), digest);
        }
    }
}

#[test]
fn a_load_replaces_rows_that_are_deleted_only_in_memory() {
    let mut clients = start();
    clients.play(
        "a delete from c where id = '2'
         a savepoint
         a insert into c (id, n, code) select n::text, 0, n from generate_series(60, 2, -1) n
         a select count(*), sum(n) from c => [[60,10]]
         a undo
         a select count(*), sum(n) from c => [[1,10]]
         a insert into c (id, n, code) select n::text, 0, n from generate_series(60, 2, -1) n
         a commit
         http select count(*), sum(n) from c where code > 0 => [[60,10]]",
    );
    clients.finish();
}

#[test]
fn a_load_does_not_read_its_own_rows() {
    let mut clients = start();
    clients.play(&format!(
        "a insert into c (id, n, code) select n::text, n, n from {SOURCE}
         a insert into c (id, n, code) select 'x' || id, n, -code from c
         a select count(*), sum(code) from c => [[120,0]]
         a commit"
    ));
    assert!(count_loaded_rows(&clients) > 100);
    clients.finish();
}

#[test]
fn the_feed_of_a_load_keeps_its_order_and_resumes_anywhere() {
    let mut clients = start();
    let since = clients.leader.node.view().revision();
    clients.play(&format!(
        "a insert into c (id, n, code) select n::text, n, n from {SOURCE}
         a commit"
    ));
    let view = clients.leader.node.view();
    let table = view.collection("c").unwrap();
    let events = view.changes(&table, since, usize::MAX, usize::MAX).unwrap().items;
    let ids: Vec<u32> = events.iter().map(|event| event.id.parse().unwrap()).collect();
    assert_eq!(ids, (3..=60).collect::<Vec<_>>());
    for (at, event) in events.iter().enumerate() {
        let range = FeedRange {
            since: event.revision - 1,
            position: event.position,
            limit: usize::MAX,
            bytes_max: usize::MAX,
            split_bytes: usize::MAX,
            split_events: usize::MAX,
        };
        let (page, _) = view.changes_in(EventImages::Both, &table, range).unwrap();
        assert_eq!(page.items, events[at..]);
    }
}
