//! Columns that are added, renamed and dropped without a rewrite.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use crate::catalog::column_changes::{COLUMN_CHANGES_MAX, follow_field};
use crate::decide::tests::*;
use crate::testing::{command, create_index, patch, replay, restore, snapshot};

type Rows = BTreeMap<String, Map<String, Value>>;

fn describe_change((from, to, value): (&str, &str, &str)) -> proto::ColumnChange {
    let (from, to, value) = (from.to_owned(), to.to_owned(), value.to_owned().into());
    proto::ColumnChange { from, to, value, ..Default::default() }
}

fn to_command(columns: proto::ChangeColumns) -> Command {
    let (collection, columns) = ("c".to_owned(), Some(Box::new(columns)));
    command(Op::ChangeSettings(proto::ChangeSettings { collection, columns, ..Default::default() }))
}

/// Each change is a field before it, a field after it, and the JSON of an added one.
pub(in crate::decide::tests) fn alter(changes: &[(&str, &str, &str)]) -> Command {
    let changes = changes.iter().copied().map(describe_change).collect();
    to_command(proto::ChangeColumns { changes, ..Default::default() })
}

fn revert(revision: u64) -> Command {
    to_command(proto::ChangeColumns { revert_revision: Some(revision), ..Default::default() })
}

fn find_code(outcome: &Outcome) -> Option<&str> {
    match &outcome.result {
        Some(proto::outcome::Result::Refusal(refusal)) => Some(&refusal.code),
        _ => None,
    }
}

fn read_fields(body: &[u8]) -> Map<String, Value> {
    let mut fields: Map<String, Value> = serde_json::from_slice(body).unwrap();
    fields.retain(|name, _| name != "id" && !name.starts_with('_'));
    fields
}

fn get(leader: &TestLeader, collection: &str, id: &str) -> Value {
    let view = leader.node.view();
    let found = view.get(&view.collection(collection).unwrap(), id).unwrap();
    read_fields(&found.unwrap().body).into()
}

/// The batch of a vacuum that rewrites the rows `ids`.
fn erase(leader: &TestLeader, ids: &[&str]) -> Command {
    command(Op::EraseDroppedValues(proto::EraseDroppedValues {
        collection_id: leader.node.view().collection("c").unwrap().id,
        ids: ids.iter().map(|id| (*id).to_owned()).collect(),
        up_to_revision: leader.node.view().revision(),
    }))
}

#[track_caller]
fn check_indexes(leader: &mut TestLeader) {
    leader.build(10);
    let view = leader.node.view();
    assert_eq!(view.index_problems(&view.collection("c").unwrap()).unwrap(), [""; 0]);
}

#[test]
fn earlier_view_keeps_the_values_that_a_vacuum_erases() {
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "1", r#"{"a":1}"#));
    let view = leader.node.view();
    leader.submit(&alter(&[("a", "", "")]));
    leader.submit(&erase(&leader, &["1"]));
    let found = view.get(&view.collection("c").unwrap(), "1").unwrap().unwrap();
    assert_eq!(Value::from(read_fields(&found.body)), json!({ "a": 1 }));
}

#[test]
fn random_changes_read_as_if_every_version_was_rewritten() {
    // The last name needs an escape.
    const FIELDS: [&str; 4] = ["a", "b", "c", "q\""];
    for seed in 0..6 {
        let (mut leader, mut dice) = (TestLeader::new(), SeededRandom::new(seed));
        leader.submit(&create_index("c", r#"{"name":"x","fields":["a"]}"#));
        leader.submit(&create_index("c", r#"{"name":"y","fields":["b"],"filter":{"c":1}}"#));
        let start = leader.node.view().revision();
        // The rows now, and after each write.
        let (mut rows, mut states) = (Rows::new(), Vec::<(u64, String, Rows)>::new());
        for _ in 0..40 {
            let (from, to, number) = (*dice.one_of(&FIELDS), *dice.one_of(&FIELDS), dice.below(3));
            if dice.once_in(2) {
                let (id, fields) = (dice.below(4).to_string(), json!({ from: number }).to_string());
                let is_new = !rows.contains_key(&id);
                let write = if is_new { put("c", &id, &fields) } else { patch("c", &id, &fields) };
                let written = outcome(leader.decide(&write));
                rows.entry(id.clone()).or_default().insert(from.to_owned(), number.into());
                states.extend(written.changed.then(|| (written.revision, id, rows.clone())));
            } else {
                let value = number.to_string();
                let change = match dice.below(3) {
                    0 => ("", to, value.as_str()),
                    1 if from != to => (from, to, ""),
                    _ => (from, "", ""),
                };
                assert_eq!(find_code(&outcome(leader.decide(&alter(&[change])))), None);
                let all = states.iter_mut().map(|state| &mut state.2).chain([&mut rows]);
                for row in all.flat_map(BTreeMap::values_mut) {
                    row.remove(change.1);
                    let value = if change.0.is_empty() {
                        Some(number.into())
                    } else {
                        row.remove(change.0)
                    };
                    row.extend(value.filter(|_| !change.1.is_empty()).map(|it| (to.into(), it)));
                }
            }
            if dice.once_in(3) {
                leader.decide(&erase(&leader, &["0", "1", "2", "3"]));
            }
            // Otherwise the next command finds this one pending.
            if dice.once_in(3) {
                leader.append();
                leader.apply();
                check_indexes(&mut leader);
            }
        }
        leader.append();
        leader.apply();
        check_indexes(&mut leader);
        let view = leader.node.view();
        let collection = view.collection("c").unwrap();
        assert_eq!(replay(&leader.log, &mut dice).digest(), leader.node.digest(), "seed {seed}");
        let events = view.changes(&collection, start, 100, usize::MAX).unwrap().items;
        assert_eq!(events.len(), states.len());
        for ((revision, id, rows), event) in states.iter().zip(events) {
            assert_eq!(read_fields(&event.after.unwrap()), rows[id], "seed {seed}");
            for (id, row) in rows {
                let found = view.get_at(&collection, id, *revision).unwrap().unwrap();
                assert_eq!(read_fields(&found.body), *row, "seed {seed}");
            }
        }
    }
}

#[test]
fn a_renamed_field_keeps_its_unique_index() {
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", r#"{"name":"x","fields":["a"],"unique":true}"#));
    leader.build(10);
    leader.submit(&put("c", "1", r#"{"a":1}"#));
    leader.submit(&alter(&[("a", "b", "")]));
    assert!(leader.build_batch(10).is_none());
    assert_eq!(find_code(&leader.submit(&put("c", "2", r#"{"b":1}"#))), Some("unique_violation"));
}

#[test]
fn a_refused_change_leaves_pending_documents_as_they_were() {
    let mut leader = TestLeader::new();
    leader.decide(&put("c", "1", r#"{"a":1}"#));
    let both = crate::testing::together(&[alter(&[("a", "", "")]), crate::testing::create("c")]);
    assert_eq!(find_code(&outcome(leader.decide(&both))), Some("collection_exists"));
    leader.submit(&patch("c", "1", r#"{"b":2}"#));
    assert_eq!(get(&leader, "c", "1"), json!({ "a": 1, "b": 2 }));
}

#[test]
fn a_write_by_filter_from_before_a_change_searches_again() {
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "1", "{}"));
    let delete = leader.bulk("c", r#"{"a":null}"#, None);
    leader.submit(&alter(&[("", "a", "1")]));
    assert_eq!(find_code(&leader.submit(&delete)), Some("prepared_too_early"));
}

#[test]
fn a_revert_restores_the_columns_of_earlier_and_later_rows() {
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", r#"{"name":"x","fields":["a","secret"]}"#));
    let start = leader.submit(&put("c", "early", r#"{"a":1,"secret":2}"#)).revision;
    leader.submit(&alter(&[("a", "b", ""), ("secret", "", ""), ("", "secret", "3")]));
    leader.submit(&put("c", "late", r#"{"b":4,"secret":5}"#));
    assert_eq!(get(&leader, "c", "early"), json!({ "b": 1, "secret": 3 }));
    let collection = leader.node.view().collection("c").unwrap();
    assert_eq!(["a", "secret"].map(|it| follow_field(&collection, it, start)), [Some("b"), None]);
    assert!(leader.submit(&revert(start)).changed);
    assert!(!leader.submit(&revert(start)).changed);
    assert_eq!(get(&leader, "c", "early"), json!({ "a": 1, "secret": 2 }));
    assert_eq!(get(&leader, "c", "late"), json!({ "a": 4 }));
    check_indexes(&mut leader);
}

#[test]
fn only_a_copy_from_a_snapshot_has_a_dropped_column() {
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "1", r#"{"a":1,"secret":2}"#));
    leader.submit(&snapshot("s"));
    leader.submit(&alter(&[("a", "b", ""), ("secret", "", "")]));
    leader.submit(&patch("c", "1", r#"{"b":9}"#));
    for (job, name) in [("first", ""), ("second", "copy")] {
        leader.submit(&restore(job, "s", "c", name));
        leader.restore(10);
    }
    assert_eq!(get(&leader, "c", "1"), json!({ "b": 1 }));
    assert_eq!(get(&leader, "copy", "1"), json!({ "a": 1, "secret": 2 }));
}

#[test]
fn a_full_list_accepts_changes_once_no_version_needs_the_old_ones() {
    let mut leader = TestLeader::new();
    let written = leader.submit(&put("c", "1", "{}")).revision;
    let filled = leader.submit(&alter(&vec![("", "a", "1"); COLUMN_CHANGES_MAX])).revision;
    assert_eq!(find_code(&leader.submit(&alter(&[("a", "b", "")]))), Some("too_large"));
    let view = leader.node.view();
    assert_eq!(view.find_oldest_revision(&view.collection("c").unwrap()).unwrap(), written);
    let changes = vec![describe_change(("a", "b", ""))];
    let pruning = proto::ChangeColumns { changes, oldest_revision: filled, ..Default::default() };
    leader.submit(&to_command(pruning));
    assert_eq!(leader.node.view().collection("c").unwrap().column_changes.len(), 1);
}

#[test]
fn a_vacuum_erases_only_the_dropped_values_that_no_snapshot_has() {
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "1", r#"{"early":1,"late":2,"old":3}"#));
    leader.submit(&alter(&[("early", "", ""), ("old", "new", "")]));
    leader.submit(&snapshot("between"));
    leader.submit(&alter(&[("late", "", "")]));
    let count_bytes = |leader: &TestLeader| {
        let view = leader.node.view();
        view.stats(&view.collection("c").unwrap()).unwrap().bytes as usize
    };
    let before = count_bytes(&leader);
    assert!(leader.submit(&erase(&leader, &["1", "missing"])).changed);
    assert!(!leader.submit(&erase(&leader, &["1"])).changed);
    assert_eq!(before - count_bytes(&leader), r#","early":1"#.len());
    assert_eq!(get(&leader, "c", "1"), json!({ "new": 3 }));
    leader.submit(&restore("job", "between", "c", "copy"));
    leader.restore(10);
    assert_eq!(get(&leader, "copy", "1"), json!({ "late": 2, "new": 3 }));
}

#[test]
fn a_vacuum_waits_only_for_earlier_views() {
    let mut leader = TestLeader::new();
    let earlier = leader.node.view();
    leader.submit(&crate::testing::put("c", "a", "{}"));
    let views = leader.node.engine().begin_vacuum().unwrap();
    let _later = leader.node.view();
    assert!(!leader.node.engine().are_closed(&views));
    std::mem::drop(earlier);
    assert!(leader.node.engine().are_closed(&views));
}
