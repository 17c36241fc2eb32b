//! Tests `TRUNCATE` in interactive transactions and in detached runs, which execute one command on
//! a snapshot.
//!
//! A small table is deleted row by row in memory. A large one is cleared by a *hidden batch*, which
//! retires its storage generation (`overlay/truncation.rs`). With `TestClients::with_early_spills`,
//! even a SQL table with one row counts as large. `interactive.rs` describes the scripts' syntax.

use super::hidden::{apply_hidden_batches, take_over};
use super::*;
use crate::decide::tests::audit::checked_entries;
use crate::decide::tests::detached::race;
use crate::decide::tests::quota::set_quota;
use crate::query::view::ChangeKind;
use crate::storage::state::{CHANGE, DOC, HISTORY, INDEX, INDEX_HISTORY, keys};

const TRUNCATE: &str = "a do $$ begin execute 'truncate c cascade'; end $$";
/// A table of this size counts as large with the default limits.
const ROW_COUNT: usize = 2_100;

/// Creates a database whose table `c` has `ROW_COUNT` rows.
fn start_with_rows() -> TestClients {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    clients.play(&format!(
        "a insert into c (id, n, code) select n::text, n, n from generate_series(3, {ROW_COUNT}) n
         a commit"
    ));
    clients
}

#[test]
fn a_truncation_logs_no_rows_and_survives_a_failover_after_any_entry() {
    let mut clients = start_with_rows();
    let digest = clients.leader.node.view().collections_digest().unwrap();
    let start = clients.leader.log.len();
    clients.play(TRUNCATE);
    clients.play("a commit");
    // The log has an entry for the mark, one for the truncation, and one for the commit.
    assert!(clients.leader.log.len() >= start + 3);
    for entry in &clients.leader.log[start..] {
        let crate::apply::ApplyPayload::Batch(bytes) = &entry.payload else { panic!() };
        assert!(bytes.len() < 1_000, "{}", bytes.len());
    }
    for length in start + 1..clients.leader.log.len() {
        let mut leader = take_over(&clients.leader, length);
        assert_eq!(leader.node.view().collections_digest().unwrap(), digest, "{length}");
        leader.set_headroom(0, 0);
        apply_hidden_batches(&mut leader);
        assert!(!leader.node.engine().has_hidden_writes(), "{length}");
        assert_eq!(leader.node.view().collections_digest().unwrap(), digest, "{length}");
    }
    clients.finish();
}

#[test]
fn a_truncation_and_its_rollback_need_no_disk_space() {
    let mut clients = start_with_rows();
    clients.leader.set_headroom(0, 4 << 10);
    clients.play(&format!("{TRUNCATE} \n a rollback"));
    apply_hidden_batches(&mut clients.leader);
    clients.play(&format!(
        "b select count(*) from c => [[{ROW_COUNT}]]
         b commit
         {TRUNCATE}
         a commit
         b select count(*) from c => [[0]]"
    ));
    clients.finish();
}

#[test]
fn a_large_deletion_needs_space_for_its_rollback() {
    let statement = "a delete from c";
    let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
    clients.play(
        "a insert into c (id, n, code) select n::text, n, n from generate_series(3, 40) n
         a commit",
    );
    let digest = clients.leader.node.view().collections_digest().unwrap();
    let engine = clients.leader.node.engine().clone();
    let spent_before = engine.disk_budget().spent_bytes();
    clients.leader.set_headroom(0, 10 << 20);
    clients.play(statement);
    apply_hidden_batches(&mut clients.leader);
    let needed_bytes = engine.disk_budget().spent_bytes() - spent_before;
    clients.play("a rollback");
    apply_hidden_batches(&mut clients.leader);

    clients.leader.set_headroom(0, needed_bytes);
    clients.play(&format!("{statement} => error 53100"));
    apply_hidden_batches(&mut clients.leader);
    assert!(!clients.leader.node.engine().has_hidden_writes());
    assert_eq!(clients.leader.node.view().collections_digest().unwrap(), digest);

    clients.leader.set_headroom(0, 3 * needed_bytes);
    clients.play("a rollback");
    clients.play(statement);
    clients.play("a commit \n b select count(*) from c => [[0]]");
    clients.finish();
}

#[test]
fn a_large_deletion_may_write_less_than_it_deletes() {
    let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
    clients.play(
        "a insert into c (id, n, code) select n::text, n, n from generate_series(3, 80) n
         a commit",
    );
    clients.leader.set_headroom(0, 10 << 20);
    clients.play(
        "a delete from c
         a insert into c (id, n, code) select n::text, n, n from generate_series(101, 120) n
         a commit
         b select count(*) from c => [[20]]",
    );
    clients.finish();
}

#[test]
fn truncated_rows_stay_in_the_feed_and_in_history_until_they_expire() {
    let mut clients = start_with_rows();
    let before = clients.leader.node.view().revision();
    clients.play(TRUNCATE);
    clients.play("a commit");
    let view = clients.leader.node.view();
    let table = view.collection("c").unwrap();
    let commit = view.revision();
    let events = view.changes(&table, before, usize::MAX, usize::MAX).unwrap().items;
    assert_eq!(events.len(), ROW_COUNT);
    for event in &events {
        assert_eq!((event.kind, event.revision), (ChangeKind::Delete, commit));
        let former = view.get_at(&table, &event.id, commit - 1).unwrap().unwrap();
        assert_eq!(event.before, Some(former.body));
    }

    let watermarks = view.watermarks_due(2 * crate::testing::START_MS).unwrap();
    clients.leader.submit(&command(Op::AdvanceWatermarks(proto::AdvanceWatermarks { watermarks })));
    while clients.leader.node.engine().collect_batch().unwrap() {}
    let stored = clients.leader.node.engine().current().store.snapshot();
    let from = keys::collection_prefix(table.id);
    for cf in [DOC, INDEX, CHANGE, HISTORY, INDEX_HISTORY] {
        let mut scan = stored.scan(cf, &from, &keys::collection_end(table.id), false);
        assert_eq!(scan.next().unwrap(), None, "{cf:?}");
    }
}

#[test]
fn a_truncation_covers_earlier_writes_and_can_be_undone() {
    let caught = "a do $$ begin execute 'truncate c cascade'; raise 'undone'; \
                  exception when raise_exception then null; end $$";
    let reload = format!("{TRUNCATE} \n a insert into c (id, n, code) values ('1', 0, 2)");
    for (lines, expected) in [
        (TRUNCATE.to_owned(), "[[0,null]]"),
        (format!("{reload} \n {reload}"), "[[1,2]]"),
        (format!("a savepoint \n {reload} \n a undo"), "[[2,8]]"),
        (caught.to_owned(), "[[2,8]]"),
    ] {
        for start in [TestClients::new, TestClients::with_early_spills] {
            let mut clients = start(IsolationLevel::ReadCommitted);
            clients.play(&format!(
                "a update c set code = 5 where id = '1'
                 a delete from c where id = '2'
                 a insert into c (id, n, code) values ('3', 0, 3)
                 {lines}
                 a select count(*), sum(code) from c => {expected}
                 http select count(*), sum(code) from c => [[2,3]]
                 a commit
                 b select count(*), sum(code) from c => {expected}"
            ));
            clients.finish();
        }
    }
}

#[test]
fn a_command_truncates_rows_that_are_not_applied_yet() {
    play(
        "log lags
         http insert into c (id, n, code) values ('3', 0, 3)
         http do $$ begin execute 'truncate c cascade'; end $$
         log continues
         b select count(*) from c => [[0]]",
    );
}

#[test]
fn a_table_above_its_quota_accepts_only_a_reload_that_does_not_grow_it() {
    let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
    clients.leader.submit(&set_quota("c", 1));
    clients.play(&format!(
        "{TRUNCATE}
         a insert into c values ('3', 3, 3)
         a commit
         {TRUNCATE}
         a insert into c values ('4', 4, 4), ('5', 5, 5)
         a commit => error quota_exceeded"
    ));
    apply_hidden_batches(&mut clients.leader);
    clients.play("b select sum(n) from c => [[3]]");
    clients.finish();
}

#[test]
fn a_truncation_fails_if_its_snapshot_lacks_a_row() {
    for start in [TestClients::new, TestClients::with_early_spills] {
        start(IsolationLevel::RepeatableRead).play(&format!(
            "a select count(*) from c => [[2]]
             http insert into c values ('3', 3, 3)
             {TRUNCATE} => error 40001"
        ));
    }
}

#[test]
fn an_audit_entry_counts_truncated_rows() {
    for start in [TestClients::new, TestClients::with_early_spills] {
        let mut clients = start(IsolationLevel::ReadCommitted);
        clients.leader.submit(&command(Op::ChangeSettings(proto::ChangeSettings {
            collection: "c".into(),
            audit: Some(proto::AuditScope::Writes.into()),
            ..Default::default()
        })));
        clients.play(&format!("a update c set n = 0 where id = '1' \n {TRUNCATE} \n a commit"));
        let entries = checked_entries(&clients.leader);
        assert_eq!(entries.len(), 1);
        assert_eq!(entries[0]["detail"]["deleted"].as_u64(), Some(2));
        clients.finish();
    }
}

/// A command that truncates `c`, between two fragments of PL/pgSQL.
fn truncate_between(before: &str, after: &str) -> Command {
    script(&[&format!("do $$ begin {before} execute 'truncate c cascade'; {after} end $$")])
}

impl TestClients {
    /// Runs a top-level `TRUNCATE` on the connection whose letter is `owner`.
    pub(super) fn truncate(&mut self, owner: u8, table: &str) -> String {
        let truncation =
            proto::SqlTruncation { collections: vec![table.to_owned()], partitions: Vec::new() };
        let action = Some(proto::sql_transaction_step::Action::Truncate(truncation));
        let steps = proto::SqlTransaction {
            catalog_revision: self.leader.node.view().catalog_revision(),
            steps: vec![proto::SqlTransactionStep { action }],
            ..Default::default()
        };
        self.run(owner.into(), Action::Define(steps))
    }

    /// Commits `command` as a detached run.
    fn commit_detached(&mut self, command: &Command) -> String {
        let verdict = race(&mut self.leader, command, &[]).unwrap();
        self.apply();
        summarize(&outcome(verdict))
    }
}

#[test]
fn a_detached_truncation_logs_no_rows() {
    let mut clients = start_with_rows();
    let start = clients.leader.log.len();
    assert_eq!(clients.commit_detached(&truncate_between("", "")), "ok");
    for entry in &clients.leader.log[start..] {
        let crate::apply::ApplyPayload::Batch(bytes) = &entry.payload else { panic!() };
        assert!(bytes.len() < 1_000, "{}", bytes.len());
    }
    clients.play("b select count(*) from c => [[0]]");
    clients.finish();
}

#[test]
fn a_detached_run_reads_reloads_and_undoes_its_truncation() {
    let writes = "update c set code = 5 where id = '1'; insert into c values ('3', 0, 3);";
    let reload = "insert into c select '1', 0, 2 + count(*) from c;";
    let undo = "raise 'undone'; exception when raise_exception then null; end;";
    for (before, after, expected) in [
        (writes.to_owned(), String::new(), "[[0,null]]"),
        (writes.to_owned(), reload.to_owned(), "[[1,2]]"),
        (format!("execute 'truncate c cascade'; {reload}"), reload.to_owned(), "[[1,2]]"),
        (
            format!("{writes} begin"),
            format!("{reload} {undo} update c set code = 20 where code = 2;"),
            "[[3,28]]",
        ),
    ] {
        let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
        assert_eq!(clients.commit_detached(&truncate_between(&before, &after)), "ok", "{after}");
        clients.play(&format!("b select count(*), sum(code) from c => {expected}"));
        clients.finish();
    }
}

#[test]
fn a_detached_truncation_yields_to_concurrent_writers() {
    let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
    let truncate = truncate_between("", "");
    let insert = script(&["insert into c values ('3', 3, 3)"]);
    let raced = race(&mut clients.leader, &truncate, &[insert]);
    assert!(matches!(raced, Err(CommandDeferral::Conflict(_))), "{raced:?}");
    clients.apply();
    clients.play("a insert into c values ('4', 4, 4)");
    let raced = race(&mut clients.leader, &truncate, &[]);
    assert!(matches!(raced, Err(CommandDeferral::Locked(_))), "{raced:?}");
}

#[test]
fn an_audit_entry_has_the_net_changes_of_a_detached_truncation() {
    let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
    clients.leader.submit(&command(Op::ChangeSettings(proto::ChangeSettings {
        collection: "c".into(),
        audit: Some(proto::AuditScope::Writes.into()),
        ..Default::default()
    })));
    let reload = truncate_between("", "insert into c values ('1', 0, 2), ('3', 0, 3);");
    assert_eq!(clients.commit_detached(&reload), "ok");
    let entries = checked_entries(&clients.leader);
    for kind in ["inserted", "changed", "deleted"] {
        assert_eq!(entries[0]["detail"][kind].as_u64(), Some(1), "{kind}");
    }
}

#[test]
fn an_unfinished_index_is_cleared_and_completes_afterwards() {
    let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
    let index = crate::testing::create_index("c", r#"{"name":"by_n","fields":["n"]}"#);
    assert!(clients.leader.submit(&index).changed);
    clients.play(TRUNCATE);
    assert!(clients.leader.node.engine().has_hidden_writes());
    clients.play("a insert into c values ('1', 7, 7) \n a commit");
    clients.leader.build(usize::MAX);
    clients.play("b select code from c where n > 0 => [[7]]");
    clients.finish();
}

#[test]
fn documents_follow_the_deletion_rules_of_their_references() {
    for (rule, outcome, expected) in [
        ("cascade", "ok", "[[1,0]]"),
        ("set_null", "ok", "[[3,0]]"),
        ("restrict", "error 23503", "[[2,1]]"),
    ] {
        for start in [TestClients::new, TestClients::with_early_spills] {
            let mut clients = start(IsolationLevel::ReadCommitted);
            let references =
                format!(r#"[{{"field":"parent","collection":"c","on_delete":"{rule}"}}]"#);
            clients.leader.submit(&crate::testing::relate("children", &references));
            clients.play(
                "http insert into children (id, parent) values ('x', '1'), ('y', null)
                 a insert into c values ('3', 3, 3)
                 a insert into children (id, parent) values ('z', '3')",
            );
            assert_eq!(clients.truncate(b'a', "c"), outcome, "{rule}");
            if outcome == "ok" {
                clients.play("a commit \n http select count(*) from c => [[0]]");
            }
            clients
                .play(&format!("http select count(*), count(parent) from children => {expected}"));
        }
    }
}

#[test]
fn a_table_that_documents_reference_is_cleared_without_logging_its_rows() {
    let mut clients = start_with_rows();
    let start = clients.leader.log.len();
    assert_eq!(clients.truncate(b'a', "c"), "ok");
    clients.play("a commit \n b select count(*) from c => [[0]]");
    for entry in &clients.leader.log[start..] {
        let crate::apply::ApplyPayload::Batch(bytes) = &entry.payload else { panic!() };
        assert!(bytes.len() < 1_000, "{}", bytes.len());
    }
    clients.finish();
}

#[test]
fn collections_that_index_a_system_field_are_cleared_and_reloaded() {
    for table in ["c", "loose"] {
        let limits = Limits { transaction_memory_rows_max: 10, ..Limits::default() };
        let mut clients = TestClients::with_limits(IsolationLevel::ReadCommitted, limits);
        let index = r#"{"name":"by_time","fields":["_updated_at"]}"#;
        assert!(clients.leader.submit(&crate::testing::create_index(table, index)).changed);
        clients.leader.build(usize::MAX);
        let load = format!(
            "insert into {table} (id, code) select g::text, g from generate_series(3, 22) g"
        );
        clients.play(&format!("http {load}"));
        assert_eq!(clients.truncate(b'a', table), "ok");
        assert!(clients.leader.node.engine().has_hidden_writes(), "{table}");
        clients.play(&format!("a {load} \n a commit \n b select count(*) from {table} => [[20]]"));
        clients.finish();
    }
}
