//! Tests the change feed, document versions and history retention for a large transaction.
//!
//! Such a transaction first *marks* a collection, then writes to it in *hidden batches* that each
//! have their own revision, and finally commits (`decide/hidden.rs`). These tests build its log
//! entries directly.

use aerodb_proto as proto;
use prost::Message;
use proto::command::Op;
use proto::effect::Kind;
use proto::hidden_batch::Action;

use crate::apply::{ApplyPayload, ApplyResult};
use crate::query::view::{ChangeKind, EventImages, FeedCursor, VersionsQuery};
use crate::testing::{START_MS, TestLeader, command, put, snapshot};

/// The ID of the collection `c`.
const COLLECTION: u32 = 2;

/// Applies an entry with one effect, and returns its revision.
fn apply_effect(leader: &mut TestLeader, kind: Kind) -> u64 {
    let revision = leader.node.view().revision() + 1;
    let effects = vec![proto::Effect { kind: Some(kind) }];
    let batch = proto::Batch {
        decided_term: leader.term,
        base_seq: leader.node.engine().meta().seq,
        revision,
        time_ms: leader.node.engine().meta().time_ms,
        effects: vec![proto::Effects { revision, effects, ..Default::default() }],
        feature_level: proto::FEATURE_LEVEL,
        ..Default::default()
    };
    leader.push(ApplyPayload::Batch(batch.encode_to_vec().into()));
    let applied = leader.node.apply(&leader.log, leader.log.len() as u64);
    assert_eq!(applied, [ApplyResult::Effective]);
    leader.new_epoch();
    revision
}

fn apply_hidden(leader: &mut TestLeader, action: Action) -> u64 {
    let batch = proto::HiddenBatch { collection_id: COLLECTION, action: Some(action) };
    apply_effect(leader, Kind::HiddenBatch(batch))
}

/// Writes or deletes a document in a hidden batch, and returns its revision.
fn write(leader: &mut TestLeader, id: &str, previous_revision: u64, body: Option<&str>) -> u64 {
    let collection_id = COLLECTION;
    let id = bytes::Bytes::copy_from_slice(id.as_bytes());
    let kind = match body {
        Some(body) => Kind::PutDoc(proto::PutDoc {
            collection_id,
            id,
            previous_revision,
            body: body.to_owned().into(),
            ..Default::default()
        }),
        None => Kind::DeleteDoc(proto::DeleteDoc {
            collection_id,
            id,
            previous_revision,
            indexes: Vec::new(),
        }),
    };
    let effects = vec![proto::Effect { kind: Some(kind) }];
    apply_hidden(leader, Action::Write(proto::HiddenWrites { effects }))
}

/// Starts a transaction and leaves it open. Its net changes update `a`, insert `new` and delete
/// `b`. Returns the leader and the last revision before the mark.
fn begin_transaction() -> (TestLeader, u64) {
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "a", "{}"));
    leader.submit(&put("c", "b", "{}"));
    let before = apply_hidden(&mut leader, Action::Mark(true)) - 1;
    // `a` was written at revision `before - 1`, and `b` at `before`. A previous revision of 0 means
    // that the document does not exist.
    let updated = write(&mut leader, "a", before - 1, Some(r#"{"n":1}"#));
    write(&mut leader, "a", updated, None);
    for _ in 0..6 {
        let inserted = write(&mut leader, "temporary", 0, Some("{}"));
        write(&mut leader, "temporary", inserted, None);
    }
    write(&mut leader, "a", 0, Some(r#"{"n":2}"#));
    write(&mut leader, "new", 0, Some("{}"));
    write(&mut leader, "b", before, None);
    (leader, before)
}

/// Sets the revisions before which history expires, and garbage-collects that history.
fn advance_watermarks(leader: &mut TestLeader, watermarks: Vec<proto::Watermark>) {
    leader.submit(&command(Op::AdvanceWatermarks(proto::AdvanceWatermarks { watermarks })));
    while leader.node.engine().collect_batch().unwrap() {}
}

/// Expires all history that is due at a time far in the future.
fn expire_history(leader: &mut TestLeader) {
    let due = leader.node.view().watermarks_due(2 * START_MS).unwrap();
    advance_watermarks(leader, due);
}

#[test]
fn feed_delivers_net_changes_from_any_revision_of_a_transaction() {
    let (mut leader, before) = begin_transaction();
    let commit = apply_effect(&mut leader, Kind::CommitHidden(COLLECTION));
    leader.submit(&put("c", "a", "{}"));
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    let all = view.changes(&collection, before, usize::MAX, usize::MAX).unwrap().items;
    let summary: Vec<_> = all.iter().map(|it| (it.revision, it.kind, it.id.as_str())).collect();
    let expected = [
        (commit, ChangeKind::Update, "a"),
        (commit, ChangeKind::Insert, "new"),
        (commit, ChangeKind::Delete, "b"),
        (commit + 1, ChangeKind::Update, "a"),
    ];
    assert_eq!(summary, expected);
    assert_eq!(all[0].before, view.get_at(&collection, "a", before).unwrap().map(|it| it.body));
    assert_eq!(all[0].after.as_deref(), Some(r#"{"n":2}"#.as_bytes()));

    for since in before..commit {
        let mut cursor = FeedCursor::after(since);
        let mut pages = Vec::new();
        while cursor.revision < view.revision() {
            let (page, next) =
                view.read_feed_part(EventImages::Both, &collection, cursor, 1, 1 << 20).unwrap();
            assert!(next > cursor);
            pages.push(page.items);
            cursor = next;
        }
        assert_eq!(pages.concat(), all, "since {since}");
        assert!(pages.iter().any(Vec::is_empty), "skipped events count toward the page size");
    }
}

#[test]
fn versions_change_at_the_commit_of_a_transaction() {
    let (mut leader, before) = begin_transaction();
    let commit = apply_effect(&mut leader, Kind::CommitHidden(COLLECTION));
    leader.submit(&put("c", "a", "{}"));
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    let mut expected = [(before - 1, Some(commit)), (commit, Some(commit + 1)), (commit + 1, None)];
    for newest_first in [false, true] {
        let caller = String::new();
        let mut query =
            VersionsQuery { id: "a".into(), limit: 1, newest_first, cursor: None, caller };
        for lifetime in expected {
            let page = view.history(&collection, &query, &|| false).unwrap();
            assert_eq!((page.items[0].from, page.items[0].to), lifetime);
            query.cursor = page.next_cursor;
        }
        assert_eq!(query.cursor, None);
        expected.reverse();
    }
}

#[test]
fn watermarks_pass_a_transaction_only_as_a_whole() {
    let (mut leader, before) = begin_transaction();
    let inside = proto::Watermark { collection_id: COLLECTION, revision: before + 3 };
    advance_watermarks(&mut leader, vec![inside]);
    let commit = apply_effect(&mut leader, Kind::CommitHidden(COLLECTION));
    advance_watermarks(&mut leader, vec![inside]);
    assert_eq!(leader.node.view().watermark(COLLECTION).unwrap(), before);

    expire_history(&mut leader);
    let view = leader.node.view();
    assert_eq!(view.watermark(COLLECTION).unwrap(), commit);
    assert!(view.catalog.marks().list_committed(COLLECTION).is_empty());
}

#[test]
fn snapshot_within_a_transaction_keeps_the_rows_before_it() {
    let (mut leader, before) = begin_transaction();
    let pinned = leader.node.view().revision();
    leader.submit(&snapshot("inside"));
    let commit = apply_effect(&mut leader, Kind::CommitHidden(COLLECTION));
    expire_history(&mut leader);
    let view = leader.node.view();
    assert_eq!(view.watermark(COLLECTION).unwrap(), commit);
    let collection = view.collection("c").unwrap();
    let found = view.get_many_at::<bytes::Bytes>(&collection, &["a", "b", "new"], pinned).unwrap();
    assert_eq!(found.iter().map(|it| it.revision).collect::<Vec<_>>(), [before - 1, before]);
}
