//! Documents that are restored from a backup.

use super::*;
use crate::prepare;
use crate::testing::{
    command, create_index, create_with, policy, replay, sign_in, snapshot, user_caller,
};

const TIMES: &str =
    r#""_created_at":"2020-01-02T03:04:05.678Z","_updated_at":"2021-01-02T03:04:05.000Z""#;

/// Restores one document with `fields`, whose references to `pending` may not exist yet.
fn restore_document(collection: &str, id: &str, fields: &str, pending: &[&str]) -> Command {
    let json = format!(r#"{{"id":"{id}","_revision":900,{TIMES},{fields}}}"#);
    let mut saved =
        prepare::backup_document(collection, json.as_bytes(), &Limits::default()).unwrap();
    for id in pending {
        let (collection, id) = (collection.to_owned(), (*id).to_owned());
        saved.pending.push(proto::PendingTarget { collection, id });
    }
    command(Op::RestoreDocuments(proto::RestoreDocuments { documents: vec![saved] }))
}

#[track_caller]
fn assert_verdict(leader: &mut TestLeader, command: &Command, expected: &str) {
    let verdict = show(&leader.decide(command));
    assert!(verdict.starts_with(expected), "{verdict}: {command:?}");
    leader.append();
    leader.apply();
}

#[track_caller]
fn assert_stored(leader: &TestLeader, collection: &str, id: &str, fields: &str) {
    let view = leader.node.view();
    let stored = view.get(&view.collection(collection).unwrap(), id).unwrap().unwrap();
    let expected = format!(r#"{{"id":"{id}","_revision":{},{TIMES},{fields}}}"#, stored.revision);
    assert_eq!(std::str::from_utf8(&stored.body).unwrap(), expected);
}

#[test]
fn restored_document_keeps_its_timestamps_and_gets_no_defaults() {
    let mut leader = check(r#"defaults c {"state":"new"}"#);
    leader.submit(&put("c", "replaced", r#"{"n":0}"#));
    for id in ["new", "replaced"] {
        let restore = restore_document("c", id, r#""n":1"#, &[]);
        assert_verdict(&mut leader, &restore, "changed");
        assert_stored(&leader, "c", id, r#""n":1"#);
        assert_verdict(&mut leader, &restore, "unchanged");
    }
    // A replica that replays the log with crashes has the same state (A1, A2).
    let replica = replay(&leader.log, &mut SeededRandom::new(1));
    assert_eq!(replica.digest(), leader.node.digest());

    leader.submit(&put("c", "replaced", r#"{"n":2}"#));
    let view = leader.node.view();
    let updated = view.get(&view.collection("c").unwrap(), "replaced").unwrap().unwrap();
    let updated = std::str::from_utf8(&updated.body).unwrap();
    assert!(updated.contains(r#""_created_at":"2020-01-02T03:04:05.678Z""#), "{updated}");
}

#[test]
fn constraints_hold_after_each_batch_of_restoring_a_cycle() {
    let mut leader = TestLeader::new();
    let references = r#"[{"field":"next","collection":"ring","on_delete":"restrict"}]"#;
    leader.submit(&create_with("ring", references));
    let complete = restore_document("ring", "a", r#""next":"b""#, &[]);
    assert_verdict(&mut leader, &complete, "reference_violation");
    let other_pending = restore_document("ring", "a", r#""next":"b""#, &["x"]);
    assert_verdict(&mut leader, &other_pending, "reference_violation");
    assert_verdict(&mut leader, &restore_document("ring", "a", r#""next":"b""#, &["b"]), "changed");
    assert_stored(&leader, "ring", "a", r#""next":null"#);
    // The next leader needs to know nothing about the restore.
    leader.new_term();
    assert_verdict(&mut leader, &restore_document("ring", "b", r#""next":"a""#, &["a"]), "changed");
    assert_stored(&leader, "ring", "b", r#""next":"a""#);
    assert_verdict(&mut leader, &complete, "changed");
    assert_stored(&leader, "ring", "a", r#""next":"b""#);

    leader.submit(&create_index("c", r#"{"name":"n","fields":["n"],"unique":true}"#));
    leader.build(usize::MAX);
    assert_verdict(&mut leader, &restore_document("c", "a", r#""n":1"#, &[]), "changed");
    assert_verdict(&mut leader, &restore_document("c", "b", r#""n":1"#, &[]), "unique_violation");
}

#[test]
fn restoring_documents_needs_permission() {
    let restore = restore_document("c", "a", r#""n":1"#, &[]);

    let mut leader = TestLeader::new();
    leader.submit(&sign_in("ann", "authenticated", "{}"));
    let open = r#"{"name":"open","operation":"all","roles":["anon","authenticated"],"using":{}}"#;
    leader.submit(&policy("c", open));
    for (user, expected) in [("ann", "forbidden"), ("", "unauthorized")] {
        let caller = Some(user_caller(user));
        let write =
            Command { caller: caller.clone(), ..put("c", "b", &format!(r#"{{"by":"{user}"}}"#)) };
        assert_verdict(&mut leader, &write, "changed");
        assert_verdict(&mut leader, &Command { caller, ..restore.clone() }, expected);
    }
    let system = restore_document("_users", "ann", r#""role":"admin""#, &[]);
    assert_verdict(&mut leader, &system, "collection_not_found");

    // A snapshot restore locks the collection.
    leader.submit(&snapshot("s"));
    leader.submit(&crate::testing::restore("job", "s", "c", ""));
    assert_verdict(&mut leader, &restore, "restoring");
}

#[test]
fn backup_document_needs_an_id_and_exact_timestamps() {
    let without_id = format!("{{{TIMES}}}");
    let rounded = format!(r#"{{"id":"a",{}}}"#, TIMES.replace(".678Z", ".6789Z"));
    for (json, path) in [
        (without_id.as_str(), "/id"),
        (rounded.as_str(), "/_created_at"),
        (r#"{"id":"a","_created_at":"2020-01-02T03:04:05.678Z"}"#, "/_updated_at"),
    ] {
        let error = prepare::backup_document("c", json.as_bytes(), &Limits::default()).unwrap_err();
        assert_eq!(error.path, path, "{json}");
    }
}
