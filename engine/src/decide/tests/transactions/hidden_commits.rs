//! Tests which writes of a large transaction move to hidden batches, and which constraints and
//! limits its commit checks.
//!
//! A *hidden batch* logs rows before the commit, in a collection that the transaction has *marked*
//! (`decide/hidden.rs`). Rows that *spill* or *leave memory* have moved to such batches. *Beyond a
//! large write* means larger than `large_bytes_max`. `interactive.rs` describes the syntax of the
//! scripts.

use super::hidden::apply_hidden_batches;
use super::*;
use crate::catalog::sql::SQL_NOTIFICATIONS;
use crate::decide::tests::audit::checked_entries;
use crate::decide::tests::quota::{applied_bytes, set_quota};
use crate::testing::{create_index, sign_in};

const INSERT_USERS: &str = "a insert into auth.users (id, email, encrypted_password) \
    select gen_random_uuid(), 'u' || g || '@example.com', '' from generate_series(1, 200) g";

impl TestClients {
    /// Creates a database with one auth user, and with limits so low that 200 rows exceed
    /// `large_bytes_max`.
    fn with_low_spill_limits() -> Self {
        let mut clients = Self::without_users();
        let id = "00000000-0000-4000-8000-000000000001";
        clients.leader.submit(&sign_in(id, "authenticated", "{}"));
        // This creates the collection of secrets.
        clients.play("http update auth.users set encrypted_password = ''");
        clients
    }

    /// Creates a database with the same low limits, but without the auth service's collections.
    fn without_users() -> Self {
        let limits = Limits {
            transaction_memory_rows_max: 3,
            large_bytes_max: 16 << 10,
            ..Limits::default()
        };
        Self::with_limits(IsolationLevel::ReadCommitted, limits)
    }

    /// Whether an open transaction has marked `table`.
    fn is_marked(&self, table: &str) -> bool {
        let catalog = self.leader.decider.overlay.catalog();
        catalog.marks().find_open(catalog.get(table).unwrap().id).is_some()
    }

    /// How many transactions have committed hidden batches in `table`.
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
fn a_commit_of_many_rows_uses_batches() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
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
    apply_hidden_batches(&mut clients.leader);
    // A table above its quota accepts writes that do not grow it.
    clients.leader.submit(&set_quota("c", 1));
    clients.play("a update c set n = 0 \n a commit \n b select count(*) from c => [[15]]");
    assert_eq!(clients.count_hidden_commits("c"), 2);
    clients.finish();
}

#[test]
fn an_audit_entry_has_the_net_changes_of_hidden_batches() {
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
fn a_few_schemaless_documents_leave_memory_only_during_the_commit() {
    let mut clients = TestClients::with_early_spills(IsolationLevel::ReadCommitted);
    clients.play("a insert into loose (id, n) select g::text, g from generate_series(1, 12) g");
    assert!(!clients.leader.node.engine().has_hidden_writes());
    clients.play("a commit \n http select count(*) from loose => [[12]]");
    assert_eq!(clients.count_hidden_commits("loose"), 1);
    clients.finish();
}

#[test]
fn schemaless_documents_beyond_a_large_write_leave_memory_at_once() {
    let mut clients = TestClients::with_low_spill_limits();
    clients.play("a insert into loose (id, n) select g::text, g from generate_series(1, 200) g");
    assert!(clients.is_marked("loose"));
    clients.play(
        "http select count(*) from loose => [[0]]
         a update loose set n = 0
         a commit
         http select count(*) from loose where n = 0 => [[200]]",
    );
    clients.finish();
}

#[test]
fn spilled_users_are_hidden_unique_indexed_and_audited() {
    let mut clients = TestClients::with_low_spill_limits();
    clients.play(INSERT_USERS);
    assert!(clients.is_marked("_users"));
    let view = clients.leader.node.view();
    let users = view.system_collection("_users").unwrap();
    assert_eq!(view.stats(&users).unwrap().documents, 1);
    // Advance the clock, so that later batches get a different time than the transaction assumed.
    clients.leader.clock_ms += 1_000;
    clients.play(
        "http select count(*) from auth.users where email = 'u1@example.com' => [[0]]
         a savepoint
         a update auth.users set email = 'u1@example.com' where email is null => error 23505
         a undo
         a delete from auth.users where email = 'u2@example.com'
         a insert into auth.users (id, encrypted_password) values (gen_random_uuid(), '')
         a commit
         http select count(*) from auth.users => [[201]]",
    );
    assert_eq!(clients.leader.node.view().index_problems(&users).unwrap(), [""; 0]);
    assert_eq!(checked_entries(&clients.leader).last().unwrap()["detail"]["inserted"], 200);
    clients.finish();
}

#[test]
fn a_large_load_with_a_few_users_does_not_mark_them() {
    let mut clients = TestClients::with_low_spill_limits();
    clients.play(&INSERT_USERS.replace("200", "5"));
    clients.play("a insert into loose (id, n) select g::text, g from generate_series(1, 200) g");
    assert!(clients.is_marked("loose") && !clients.is_marked("_users"));
    clients.play("a commit \n http select count(*) from auth.users => [[6]]");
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

#[test]
fn many_messages_commit_in_batches_and_do_not_block_other_senders_until_then() {
    for (queue, send) in [
        (&crate::decide::SQL_OUTBOX, "net.http_post('https://example.invalid')"),
        (&SQL_NOTIFICATIONS, "pg_notify('changes', g::text)"),
    ] {
        let mut clients = TestClients::with_low_spill_limits();
        let creation = crate::prepare::SystemWrite::new().create(queue).unwrap();
        clients.leader.submit(&creation.command(None));
        clients.play(&format!(
            "a select {send} from generate_series(1, 200) g
             a savepoint
             a select {send} from generate_series(1, 50) g
             a undo
             a insert into c select g::text, g, g from generate_series(3, 200) g
             b select {send} from generate_series(1, 1) g
             b commit
             a commit"
        ));
        assert_eq!(clients.count_hidden_commits(queue.name), 1, "{send}");
        let view = clients.leader.node.view();
        let stored = view.system_collection(queue.name).unwrap();
        assert_eq!(view.stats(&stored).unwrap().documents, 201, "{send}");
        assert_eq!(view.index_problems(&stored).unwrap(), [""; 0]);
        clients.finish();
    }
}

#[test]
fn rows_with_an_indexed_system_field_leave_memory_beyond_a_large_write() {
    let mut clients = TestClients::with_low_spill_limits();
    clients.leader.submit(&create_index("c", r#"{"name":"by_time","fields":["_updated_at"]}"#));
    clients.leader.build(usize::MAX);
    clients.play("a insert into c select g::text, g, g from generate_series(3, 200) g");
    assert!(clients.is_marked("c"));
    clients.leader.clock_ms += 1_000;
    clients.play(
        "http select count(*) from c => [[2]]
         a update c set n = 0
         a delete from c where id = '7'
         a commit
         http select count(*) from c where n = 0 => [[199]]",
    );
    clients.finish();
}

#[test]
fn bulk_jobs_keep_their_order_and_do_not_count_as_backlog() {
    use crate::storage::state::{DOC, keys};

    let mut clients = TestClients::with_low_spill_limits();
    let creation = crate::prepare::SystemWrite::new().create(&crate::decide::SQL_OUTBOX).unwrap();
    clients.leader.submit(&creation.command(None));
    let send = "a select net.http_post('https://example.invalid/' || g || '/') \
                from generate_series(1, 120) g \n a commit";
    clients.play(send);
    let overlay = &clients.leader.decider.overlay;
    let outbox = overlay.catalog().get(crate::decide::SQL_OUTBOX.name).unwrap().id;
    {
        let stored = overlay.snapshot();
        let from = keys::collection_prefix(outbox);
        let mut jobs = stored.scan(DOC, &from, &keys::collection_end(outbox), false);
        for number in 1..=120 {
            let (_, job) = jobs.next().unwrap().unwrap();
            assert!(String::from_utf8_lossy(job).contains(&format!("invalid/{number}/")));
        }
    }
    clients.play(send);
    // Each of the two transactions has sent 120 jobs. The total comes from the ID of its last job,
    // which counts the 119 jobs before it.
    assert_eq!(clients.leader.decider.overlay.measure_bulk_jobs(outbox).unwrap().count, 2 * 119);
    clients.finish();
}

#[test]
fn a_sign_in_waits_while_the_users_are_marked() {
    let mut clients = TestClients::with_low_spill_limits();
    clients.play(INSERT_USERS);
    let session = sign_in("00000000-0000-4000-8000-000000000001", "editor", "{}");
    assert_eq!(clients.submit(session, WorkGrant::Whole), "waits");
    clients.play("a commit \n http resume \n http select count(*) from auth.users => [[201]]");
    clients.finish();
}

#[test]
fn system_collections_that_the_transaction_creates_get_batches() {
    let mut clients = TestClients::without_users();
    clients.play("a select net.http_post('https://example.invalid') from generate_series(1, 200)");
    clients.leader.clock_ms += 1_000;
    clients.play(INSERT_USERS);
    clients.play(
        "a savepoint
         a insert into auth.users (id, email) values (gen_random_uuid(), 'u1@example.com') \
           => error 23505
         a undo
         a commit",
    );
    let view = clients.leader.node.view();
    for name in ["_users", crate::decide::SQL_OUTBOX.name] {
        let stored = view.system_collection(name).unwrap();
        assert_eq!(clients.count_hidden_commits(name), 1, "{name}");
        assert_eq!(view.stats(&stored).unwrap().documents, 200, "{name}");
        assert_eq!(view.index_problems(&stored).unwrap(), [""; 0]);
    }
    clients.finish();
}

#[test]
fn a_marked_table_with_an_indexed_system_field_can_be_redefined() {
    let mut clients = TestClients::with_low_spill_limits();
    clients.leader.submit(&create_index("c", r#"{"name":"by_time","fields":["_updated_at"]}"#));
    clients.leader.build(usize::MAX);
    clients.play("a insert into c select g::text, g, g from generate_series(3, 200) g");
    let index = create_index("c", r#"{"name":"by_n","fields":["n"]}"#);
    assert_eq!(clients.define(b'a', &[index]), "ok");
    clients.leader.clock_ms += 1_000;
    clients.play(
        "a update c set n = 0
         a commit
         http select count(*) from c where n = 0 => [[200]]",
    );
    clients.finish();
}

#[test]
fn a_commit_needs_hidden_batches_for_many_messages_but_not_for_one() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    let creation = crate::prepare::SystemWrite::new().create(&SQL_NOTIFICATIONS).unwrap();
    clients.leader.submit(&creation.command(None));
    let owner = u64::from(b'a');
    clients.play("a update c set n = 0 \n a select pg_notify('changes', 'c')");
    assert!(!clients.transactions[&owner].needs_hidden_batches());
    clients.play("a select pg_notify('changes', g::text) from generate_series(1, 600) g");
    assert!(clients.transactions[&owner].needs_hidden_batches());
    assert!(!clients.transactions[&owner].is_small());
    clients.play("a commit");
    clients.finish();
}
