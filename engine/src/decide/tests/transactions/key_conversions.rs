//! Tests the background rebuild that converts an index from plain to compact keys, while
//! transactions and other builds run. The index of the table `c` was created before its columns had
//! types, so it starts with plain keys. `interactive.rs` describes the syntax of the scripts.

use super::hidden::apply_hidden_batches;
use super::*;
use crate::query::view::BuildPosition;
use crate::testing::{create_index, index_upkeep, set_schema};

const LARGE_UPDATE: &str = "a update c set code = code + 100";
const OTHER_INDEX: &str = r#"{"name":"by_n","fields":["n"]}"#;

/// Creates a database whose table `c` has 30 rows, so that updating all of them needs hidden
/// batches.
fn start_with_rows() -> TestClients {
    let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
    clients.play("a insert into c select g::text, g, g from generate_series(3, 30) g \n a commit");
    clients
}

impl TestClients {
    /// Starts the rebuild or, if it has finished, replaces the old index with the new one.
    fn advance_conversion(&mut self) -> String {
        let change = self.leader.node.view().find_due_rebuild().unwrap().unwrap();
        assert!(change.converts_keys);
        self.submit(index_upkeep(change), WorkGrant::Whole)
    }

    /// Finishes the rebuild, replaces the old index, and checks that only a complete index with
    /// compact keys remains.
    fn complete_conversion(&mut self) {
        self.leader.build(1);
        assert_eq!(self.advance_conversion(), "ok");
        let table = self.leader.node.view().collection("c").unwrap();
        assert!(
            matches!(&table.indexes[..], [it] if it.key_encoding.is_some() && !it.lacks_entries)
        );
    }

    /// Starts the rebuild and applies its first batch of entries. Returns the command for the
    /// second batch without submitting it.
    fn convert_partly(&mut self) -> proto::BuildIndex {
        assert_eq!(self.advance_conversion(), "ok");
        self.leader.build_batch(1);
        self.apply();
        self.leader.builder.prepare_next(&self.leader.node.view(), 1).unwrap().unwrap()
    }

    /// Fetches one row from a locking cursor over `bookings`, as client `a`. `number` counts the
    /// fetches from 0.
    fn fetch_booking(&mut self, number: u64) -> String {
        let fetch = Some(proto::SqlPortalFetch { id: 1, number, row_count: 1, open_ids: vec![1] });
        let run = proto::RunSql {
            statements: vec!["select n from bookings order by id for update".to_owned()],
            connection: Some(Box::new(proto::SqlConnectionCall { fetch, ..Default::default() })),
            ..Default::default()
        };
        self.run(b'a'.into(), Action::Run(run))
    }
}

#[test]
fn a_conversion_resumes_after_a_large_transaction() {
    for write in [LARGE_UPDATE, "a do $$ begin execute 'truncate c cascade'; end $$"] {
        for (end, expected) in [("a commit", "error prepared_too_early"), ("a rollback", "ok")] {
            let mut clients = start_with_rows();
            let batch = clients.convert_partly();
            clients.play(write);
            assert!(clients.leader.build_batch(1).is_none(), "{write}");
            let paused_version = clients.leader.node.engine().meta().catalog_version();
            clients.play(end);
            apply_hidden_batches(&mut clients.leader);
            assert!(clients.leader.node.engine().meta().catalog_version() > paused_version);
            assert_eq!(clients.submit(command(Op::BuildIndex(batch)), WorkGrant::Whole), expected);
            clients.complete_conversion();
            clients.finish();
        }
    }
}

#[test]
fn a_conversion_yields_to_builds_and_schema_checks() {
    let schema = set_schema("c", r#"{"required":["n"]}"#, proto::Validation::Strict);
    for change in [create_index("c", OTHER_INDEX), schema] {
        let mut clients = start_with_rows();
        let position = BuildPosition::following(&clients.convert_partly()).unwrap();
        assert!(clients.leader.submit(&change).changed);
        let view = clients.leader.node.view();
        assert_eq!(clients.leader.builder.prepare_at(&view, position, 1).unwrap(), None);
    }
}

#[test]
fn the_swap_waits_for_staged_unique_values() {
    let mut clients = start_with_rows();
    clients.convert_partly();
    clients.play("a insert into c values ('x', 0, 77)");
    clients.leader.build(1);
    assert_eq!(clients.advance_conversion(), "waits");
    clients.play("a commit \n http resume \n b insert into c values ('y', 0, 77) => error 23505");
    clients.finish();
}

#[test]
fn a_transaction_from_before_a_conversion_can_spill() {
    let mut clients = start_with_rows();
    clients.play("a select 1");
    clients.convert_partly();
    clients.complete_conversion();
    clients.play(LARGE_UPDATE);
    assert!(clients.leader.node.engine().has_hidden_writes());
    clients.play("a commit \n http select count(*) from c where code > 100 => [[30]]");
    clients.finish();
}

#[test]
fn a_cursor_survives_a_conversion_but_not_a_new_index() {
    let mut clients = start_with_rows();
    clients.play("http insert into bookings values ('1', 1, 0), ('2', 2, 0), ('3', 3, 0)");
    assert_eq!(clients.fetch_booking(0), "ok");
    // Change the remaining rows, so that the cursor has to read them again when it locks them.
    clients.play("http update bookings set n = 1 where room > 1");
    clients.convert_partly();
    clients.complete_conversion();
    assert_eq!(clients.fetch_booking(1), "ok");
    clients.leader.submit(&create_index("c", OTHER_INDEX));
    assert_eq!(clients.fetch_booking(2), "error 40001");
}

#[test]
fn a_table_is_not_converted_while_it_forbids_full_scans() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    for is_forbidden in [true, false] {
        clients.leader.submit(&command(Op::ChangeSettings(proto::ChangeSettings {
            collection: "c".to_owned(),
            full_scans_forbidden: Some(is_forbidden),
            ..Default::default()
        })));
        assert_eq!(clients.leader.node.view().find_due_rebuild().unwrap().is_none(), is_forbidden);
    }
}
