//! Which commands the leader refuses when the disks are nearly full. `interactive` tests the same
//! for large transactions.

use super::sql_host::script;
use super::*;
use crate::credential::{SESSIONS, USERS};
use crate::prepare::SystemWrite;
use crate::testing::{
    create, create_index, create_with, delete, drop, insert, patch, replay, restore, sign_in,
    snapshot, transact, user_caller,
};

const RESERVE_BYTES: u64 = 10_000;

#[track_caller]
fn assert_refused(leader: &mut TestLeader, command: &Command) {
    let Some(proto::outcome::Result::Refusal(refusal)) = leader.submit(command).result else {
        panic!("accepted: {command:?}");
    };
    assert_eq!(refusal.code, "storage_full", "{command:?}");
    assert_eq!(refusal.sql.unwrap().sqlstate, "53100");
}

#[track_caller]
fn assert_accepted(leader: &mut TestLeader, command: &Command) {
    let outcome = leader.submit(command);
    assert!(outcome.changed, "{outcome:?}: {command:?}");
}

fn build_document(bytes: u64) -> String {
    format!(r#"{{"text":"{}"}}"#, "x".repeat(bytes as usize))
}

#[test]
fn growth_is_refused_until_space_returns() {
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "a", r#"{"n":1000}"#));
    leader.submit(&snapshot("s"));
    let exchange = r#"{"operations":[{"op":"delete","collection":"c","id":"b"},
        {"op":"put","collection":"c","id":"d","document":{"longer":"than before"}}]}"#;
    leader.submit(&put("c", "b", "{}"));
    let growing = [
        insert("c", r#"{"id":"e"}"#),
        // The old version moves to history.
        patch("c", "a", r#"{"n":1}"#),
        leader.bulk("c", "{}", Some(r#"{"n":2}"#)),
        transact(exchange),
        script(&["insert into c (n) values (5)"]),
        sign_in("new", "authenticated", "{}"),
        create_index("c", r#"{"name":"by_n","fields":["n"]}"#),
        restore("r", "s", "c", "copy"),
    ];
    leader.set_headroom(0, RESERVE_BYTES);
    let digest = leader.node.view().collections_digest().unwrap();
    for command in &growing {
        assert_refused(&mut leader, command);
    }
    assert_eq!(leader.node.view().collections_digest().unwrap(), digest);

    leader.set_headroom(1 << 20, 2 << 20);
    for command in &growing {
        assert_accepted(&mut leader, command);
    }
}

#[test]
fn sign_ins_and_drops_need_no_headroom() {
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "a", "{}"));
    leader.submit(&sign_in("ada", "authenticated", "{}"));
    leader.set_headroom(0, 0);
    let sign_out = SystemWrite::new().delete(&SESSIONS, &user_caller("ada").session_id).unwrap();
    let commands = [
        sign_out.command(None),
        sign_in("ada", "authenticated", r#"{"signed_in":true}"#),
        snapshot("s"),
        drop("c"),
        create("d"),
    ];
    for command in &commands {
        assert_accepted(&mut leader, command);
    }

    // A replica knows nothing of the leader's budget (A1).
    assert_eq!(replay(&leader.log, &mut SeededRandom::new(1)).digest(), leader.node.digest());
}

#[test]
fn deletions_use_up_the_reserve() {
    let mut leader = TestLeader::new();
    for id in ["a", "b", "d"] {
        leader.submit(&put("c", id, &build_document(RESERVE_BYTES * 2 / 5)));
    }
    leader.set_headroom(0, RESERVE_BYTES);
    let delete_all = leader.bulk("c", "{}", None);
    assert_refused(&mut leader, &delete_all);
    assert_accepted(&mut leader, &delete("c", "a"));
    assert_accepted(&mut leader, &script(&["delete from c where id = 'b'"]));
    assert_refused(&mut leader, &delete("c", "d"));
}

#[test]
fn a_deletion_may_update_the_documents_that_refer_to_it() {
    let mut leader = TestLeader::new();
    let reference = r#"[{"field":"parent","collection":"c","on_delete":"set_null"}]"#;
    leader.submit(&create_with("children", reference));
    leader.submit(&put("c", "mother", "{}"));
    leader.submit(&put("children", "b", r#"{"parent":"mother"}"#));
    leader.set_headroom(0, RESERVE_BYTES);
    assert_accepted(&mut leader, &delete("c", "mother"));
}

#[test]
fn a_small_deletion_does_not_admit_larger_updates() {
    let mut leader = TestLeader::new();
    let document = build_document(1_000);
    leader.submit(&put("c", "a", &document));
    leader.submit(&put("c", "b", "{}"));
    leader.set_headroom(0, RESERVE_BYTES);
    let mixed = format!(
        r#"{{"operations":[{{"op":"delete","collection":"c","id":"b"}},
        {{"op":"put","collection":"c","id":"a","document":{}}}]}}"#,
        document.replace('x', "y")
    );
    assert_refused(&mut leader, &transact(&mixed));
}

#[test]
fn changes_of_users_leave_the_last_space_to_sign_ins() {
    let mut leader = TestLeader::new();
    leader.submit(&sign_in("ada", "authenticated", "{}"));
    let user = serde_json::json!({ "role": "authenticated", "user_metadata": { "n": 1 } });
    let change = SystemWrite::new().put(&USERS, "ada", &user).unwrap().command(None);
    leader.set_headroom(0, 0);
    assert_refused(&mut leader, &change);
    leader.set_headroom(0, RESERVE_BYTES);
    assert_accepted(&mut leader, &change);
}

#[test]
fn writes_stop_without_a_new_report() {
    let mut leader = TestLeader::new();
    leader.set_headroom(RESERVE_BYTES, 2 * RESERVE_BYTES);
    // Each is stored twice: in the log and in the state.
    let document = build_document(RESERVE_BYTES / 4);
    assert_accepted(&mut leader, &put("c", "a", &document));
    assert_accepted(&mut leader, &put("c", "b", &document));
    assert_refused(&mut leader, &put("c", "d", "{}"));
}

#[test]
fn a_running_index_build_waits_for_space() {
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "a", r#"{"n":1}"#));
    leader.submit(&create_index("c", r#"{"name":"by_n","fields":["n"]}"#));
    leader.set_headroom(0, RESERVE_BYTES);
    let verdict = show(&leader.build_batch(10).unwrap());
    assert!(verdict.starts_with("storage_full"), "{verdict}");

    leader.set_headroom(RESERVE_BYTES, RESERVE_BYTES);
    leader.build(10);
    let collection = leader.node.view().collection("c").unwrap();
    assert_eq!(collection.indexes[0].state(), proto::IndexState::Ready);
}

/// A follower may become the leader before it hears what these writes have left of the disks.
#[test]
fn leaders_and_followers_count_each_write_once() {
    const DOCUMENT_BYTES: u64 = 100_000;
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "a", &build_document(DOCUMENT_BYTES)));
    leader.apply();
    let follower = TestEngine::new();
    follower.apply(&leader.log, leader.log.len() as u64);
    // The log and the state each have the document.
    let expected = 2 * DOCUMENT_BYTES..3 * DOCUMENT_BYTES;
    for engine in [leader.node.engine(), follower.engine()] {
        let spent_bytes = engine.disk_budget().spent_bytes();
        assert!(expected.contains(&spent_bytes), "{spent_bytes}");
    }
}
