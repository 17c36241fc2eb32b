//! Several changes of the catalog in one command.

use std::collections::BTreeSet;

use serde_json::json;

use crate::apply::ApplyPayload;
use crate::catalog::credential::USERS;
use crate::catalog::snapshots::RestoreState;
use crate::decide::tests::*;
use crate::prepare::{SystemCollection, SystemWrite};
use crate::testing::{
    IDS, at_least, create, create_index, create_with, delete, drop, drop_index, policy,
    random_catalog_changes, relate, restore, seeds, set_schema, sign_in, together, transact,
    user_caller,
};

const BUCKETS: SystemCollection = SystemCollection {
    name: "_buckets",
    indexes: &[r#"{"name":"n","fields":["n"],"unique":true}"#],
    history_seconds: 0,
};

/// `changes` with documents of system collections, for a caller who wants a snapshot first.
fn with_documents(changes: &[Command], documents: SystemWrite) -> Command {
    let mut command = Command { snapshot_first: true, ..together(changes) };
    if let Some(Op::ChangeCatalog(change)) = &mut command.op {
        change.documents = Some(documents.message());
    }
    command
}

fn careful(changes: &[Command]) -> Command {
    with_documents(changes, SystemWrite::new())
}

/// The code and index of a refusal, or `None` if the command was accepted.
fn refused(outcome: &Outcome) -> Option<(String, Option<u32>)> {
    match &outcome.result {
        Some(proto::outcome::Result::Refusal(refusal)) => {
            Some((refusal.code.clone(), refusal.index))
        }
        _ => None,
    }
}

/// Runs all index builds and schema checks to completion.
fn settle(leader: &mut TestLeader) {
    loop {
        leader.build(10);
        let Some(verdict) = leader.schema_batch(10) else { return };
        outcome(verdict);
        leader.append();
        leader.apply();
    }
}

/// The collections of users, without ids, revisions and times.
fn collections(leader: &TestLeader) -> Vec<proto::Collection> {
    let view = leader.node.view();
    let plain = |name: String| {
        let found = view.collection(&name).unwrap();
        assert_eq!(view.index_problems(&found).unwrap(), Vec::<String>::new());
        let mut plain = proto::Collection::clone(&found);
        (plain.id, plain.next_index_id, plain.schema_version) = (0, 0, 0);
        (plain.created_revision, plain.created_ms) = (0, 0);
        for schema in plain.schema.iter_mut().chain(&mut plain.next_schema) {
            schema.created_revision = 0;
        }
        plain.date_times = plain.date_times.filter(|fields| !fields.paths.is_empty());
        if let Some(fields) = &mut plain.date_times {
            fields.revision = 0;
        }
        for index in &mut plain.indexes {
            (index.id, index.created_revision, index.ready_revision) = (0, 0, 0);
            index.failure.clear();
            index.replaces = index.replaces.min(1);
            if let Some(reference) = &mut index.reference {
                reference.collection_id = 0;
            }
        }
        plain
    };
    view.collections().iter().map(|found| plain(found.name.clone())).collect()
}

/// The names of the automatic snapshots.
fn automatic(leader: &TestLeader) -> Vec<String> {
    let snapshots = leader.node.view().snapshots().unwrap();
    let automatic = snapshots.into_iter().filter(|found| found.before.is_some());
    automatic.map(|found| found.name).collect()
}

#[track_caller]
fn check_replica(leader: &TestLeader) {
    let replica = TestEngine::new();
    replica.apply(&leader.log, leader.log.len() as u64);
    assert_eq!(replica.digest(), leader.node.digest());
}

/// Random changes have the same result together as one by one, or are rejected at the same position
/// and leave nothing behind.
#[test]
fn changes_together_equal_the_same_changes_one_by_one() {
    let (mut made, mut stopped) = (0, 0);
    for seed in seeds(20) {
        let mut dice = SeededRandom::new(seed);
        let (mut singly, mut jointly) = (TestLeader::new(), TestLeader::new());
        for round in 0..12 {
            for _ in 0..3 {
                let (name, id) = (*dice.one_of(&["c", "d", "e"]), *dice.one_of(&IDS));
                let written = match dice.below(4) {
                    0 => delete(name, id),
                    n => put(name, id, &format!(r#"{{"n":{n},"s":"{}"}}"#, dice.one_of(&IDS))),
                };
                let outcomes = [&mut singly, &mut jointly].map(|leader| leader.submit(&written));
                let [one, other] = outcomes.map(|outcome| refused(&outcome));
                assert_eq!(one, other, "seed {seed}, round {round}: {written:?}");
            }
            // Omit most changes that fail on their own, so that many commands succeed.
            let (mut changes, mut stop) = (Vec::new(), None);
            for _ in 0..3 {
                for change in random_catalog_changes(&mut dice) {
                    if stop.is_none()
                        && let Some((code, _)) = refused(&outcome(singly.decide(&change)))
                    {
                        if !dice.once_in(4) {
                            continue;
                        }
                        stop = Some((code, Some(changes.len() as u32)));
                    }
                    changes.push(change);
                }
            }
            let before = jointly.node.digest();
            let answer = outcome(
                jointly.decide(&Command { snapshot_first: dice.once_in(2), ..together(&changes) }),
            );
            let context = format!("seed {seed}, round {round}: {changes:?}");
            match stop {
                None => {
                    assert_eq!(refused(&answer), None, "{context}");
                    made += 1;
                }
                Some(stop) => {
                    // In one command, changes can refer to later ones.
                    let is_of_order =
                        matches!(&*stop.0, "collection_not_found" | "collection_referenced");
                    if !is_of_order {
                        assert_eq!(refused(&answer), Some(stop), "{context}");
                    }
                    singly.new_epoch();
                    if refused(&answer).is_none() {
                        jointly.new_epoch();
                    }
                    assert!(!jointly.decider.has_work(), "{context}");
                    stopped += 1;
                }
            }
            let has_work = jointly.decider.has_work();
            settle(&mut singly);
            settle(&mut jointly);
            if !has_work {
                assert_eq!(jointly.node.digest(), before, "{context}");
            }
            assert_eq!(collections(&jointly), collections(&singly), "{context}");
        }
        check_replica(&jointly);
    }
    assert!(made > at_least(40) && stopped > at_least(40), "{made} made, {stopped} stopped");
}

/// Rejected changes leave no trace in the overlay: not in the owners of unique values, the progress
/// of a schema check, or collection IDs.
#[test]
fn refused_changes_leave_nothing_with_the_leader() {
    let play = |is_asked: bool| {
        let mut leader = TestLeader::new();
        for (id, n) in [("a", 1), ("b", 2), ("d", 3)] {
            leader.submit(&put("c", id, &format!(r#"{{"n":{n}}}"#)));
        }
        leader.submit(&create_index("c", r#"{"name":"u","fields":["n"],"unique":true}"#));
        leader.build(10);
        let schema = r#"{"properties":{"n":{"minimum":1}}}"#;
        leader.submit(&set_schema("c", schema, proto::Validation::Strict));
        leader.schema_batch(1);
        leader.append();
        leader.apply();
        leader.decide(&put("c", "e", r#"{"n":9}"#));
        if is_asked {
            let changes = [
                drop_index("c", "u"),
                set_schema("c", r#"{"required":["x"]}"#, proto::Validation::Strict),
                create("d"),
                create("c"),
            ];
            let answer = outcome(leader.decide(&careful(&changes)));
            assert_eq!(refused(&answer), Some(("collection_exists".into(), Some(3))));
        }
        let taken = outcome(leader.decide(&put("c", "f", r#"{"n":9}"#)));
        assert_eq!(refused(&taken).unwrap().0, "unique_violation");
        leader.decide(&create("later"));
        settle(&mut leader);
        let checked = leader.node.view().collection("c").unwrap();
        assert!(checked.schema.is_some() && checked.next_schema.is_none());
        leader.node.digest()
    };
    assert_eq!(play(true), play(false));
}

#[test]
fn collections_that_refer_to_each_other_come_and_go_together() {
    let mut leader = TestLeader::new();
    let revision = leader.node.view().revision();
    let members = r#"{"$in":{"$from":"team","field":"s","where":{}}}"#;
    let changes = [
        create_with("person", r#"[{"field":"team","collection":"team"}]"#),
        create_index("person", r#"{"name":"n","fields":["n"]}"#),
        policy(
            "person",
            &format!(r#"{{"name":"p","operation":"select","using":{{"s":{members}}}}}"#),
        ),
        relate(
            "c",
            r#"[{"field":"lead","collection":"person"},{"field":"team","collection":"team"}]"#,
        ),
        create("team"),
        set_schema("team", r#"{"required":["lead"]}"#, proto::Validation::Strict),
        relate("team", r#"[{"field":"lead","collection":"person"}]"#),
    ];
    let answer = leader.submit(&careful(&changes));
    assert_eq!((refused(&answer), answer.revision), (None, revision + 1));
    // New collections have nothing left to build or check.
    let view = leader.node.view();
    for (name, indexes) in [("person", 2), ("team", 1)] {
        let found = view.collection(name).unwrap();
        assert_eq!(found.indexes.len(), indexes);
        assert!(found.indexes.iter().all(|index| index.state() == proto::IndexState::Ready));
        assert!(found.next_schema.is_none());
    }
    assert_eq!(view.collection("c").unwrap().indexes.len(), 2);
    settle(&mut leader);
    let alone = leader.submit(&put("team", "t", r#"{"lead":"p"}"#));
    assert_eq!(refused(&alone).unwrap().0, "reference_violation");
    let both = leader.submit(&transact(
        r#"{"operations":[
            {"op":"put","collection":"team","id":"t","document":{"lead":"p"}},
            {"op":"put","collection":"person","id":"p","document":{"team":"t"}}]}"#,
    ));
    assert_eq!(refused(&both), None);

    let unknown = leader
        .submit(&together(&[create("x"), relate("x", r#"[{"field":"r","collection":"y"}]"#)]));
    assert_eq!(refused(&unknown), Some(("collection_not_found".into(), Some(1))));
    let referenced = leader.submit(&together(&[drop("person"), drop("team")]));
    assert_eq!(refused(&referenced), Some(("collection_referenced".into(), Some(0))), "by c");
    let snapshots = automatic(&leader).len();
    leader.submit(&careful(&[relate("c", "[]"), drop("person"), drop("team")]));
    assert_eq!(collections(&leader).len(), 1);
    let made = automatic(&leader);
    assert_eq!(made.len(), snapshots + 1, "one for all: {made:?}");
    let last = made.iter().find(|name| name.starts_with("before-drop")).unwrap();
    leader.submit(&restore("r", last, "", ""));
    assert_eq!(leader.restore(10).state, RestoreState::Done);
    assert!(leader.node.view().collection("team").is_some());
    check_replica(&leader);
}

#[test]
fn indexes_for_searches_come_with_all_their_settings() {
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "a", r#"{"title":"two houses","at":[10,59],"v":[1,2]}"#));
    let mut changes = vec![create("d")];
    for index in [
        r#"{"name":"t","text":{"fields":[{"path":"title","weight":3}],"language":"german"}}"#,
        r#"{"name":"p","place":"at"}"#,
        r#"{"name":"v","vector":{"path":"v","dimensions":2,"distance":"product"}}"#,
    ] {
        changes.extend(["c", "d"].map(|name| create_index(name, index)));
    }
    assert_eq!(refused(&leader.submit(&together(&changes))), None);
    settle(&mut leader);
    let found = collections(&leader);
    let [old, new] = &found[..] else { panic!("{found:?}") };
    assert_eq!(old.indexes, new.indexes);
    let [text, place, vector] = &new.indexes[..] else { panic!("{new:?}") };
    let text = text.text.as_ref().unwrap();
    assert_eq!((text.fields[0].weight, &*text.language), (3, "german"));
    assert_eq!(place.place.as_ref().unwrap().path, "at");
    let vector = vector.vector.as_ref().unwrap();
    assert_eq!((vector.dimensions, &*vector.distance), (2, "product"));
    check_replica(&leader);
}

#[test]
fn documents_are_written_with_the_changes_or_not_at_all() {
    let mut leader = TestLeader::new();
    let write =
        |id: &str, n: u64| SystemWrite::new().insert(&BUCKETS, id, &json!({ "n": n })).unwrap();
    let stored = |leader: &TestLeader| {
        let view = leader.node.view();
        let buckets = view.system_collection("_buckets")?;
        let ids = ["a", "b"].into_iter().filter(|id| view.get(&buckets, id).unwrap().is_some());
        Some(ids.collect::<BTreeSet<_>>())
    };
    let failed = leader.submit(&with_documents(&[create("d"), create("d")], write("a", 1)));
    assert_eq!(refused(&failed), Some(("collection_exists".into(), Some(1))));
    assert_eq!(stored(&leader), None);
    let done = leader.submit(&with_documents(&[create("d")], write("a", 1)));
    assert_eq!((refused(&done), stored(&leader)), (None, Some(["a"].into())));
    // A document's index follows those of the changes, also for a unique violation.
    for (id, n, code) in [("a", 2, "already_exists"), ("b", 1, "unique_violation")] {
        let failed = leader.submit(&with_documents(&[create("e")], write(id, n)));
        assert_eq!(refused(&failed), Some((code.into(), Some(1))));
        assert!(leader.node.view().collection("e").is_none());
    }
    let users = SystemWrite::new().put("c", "x", &json!({})).unwrap();
    let failed = leader.submit(&with_documents(&[], users));
    assert_eq!(refused(&failed), Some(("invalid_collection_name".into(), Some(0))));
    check_replica(&leader);
}

/// An owner can be demoted to developer while their push is waiting.
#[test]
fn changes_together_are_for_owners() {
    let mut leader = TestLeader::new();
    leader.submit(&sign_in("ann", "admin", "{}"));
    let by_ann = |command: Command| Command { caller: Some(user_caller("ann")), ..command };
    assert_eq!(refused(&leader.submit(&by_ann(together(&[create("d")])))), None);
    let developer = json!({ "operator_role": "developer" });
    let demoted = SystemWrite::new().patch(&USERS, "ann", &developer).unwrap();
    leader.submit(&demoted.command(None));
    assert_eq!(refused(&leader.submit(&by_ann(create("e")))), None);
    let stopped = leader.submit(&by_ann(together(&[create("f")])));
    assert_eq!(refused(&stopped), Some(("forbidden".into(), None)));
}

/// As with single changes, a no-op needs neither a revision nor a snapshot.
#[test]
fn changes_of_nothing_leave_no_snapshot() {
    let mut leader = TestLeader::new();
    let schema = set_schema("c", "{}", proto::Validation::Warn);
    leader.submit(&schema);
    settle(&mut leader);
    let none = set_schema("c", "none", proto::Validation::Warn);
    leader.submit(&none);
    let same = leader.submit(&careful(&[none.clone(), relate("c", "[]")]));
    assert_eq!((same.changed, refused(&same)), (false, None));
    assert!(leader.submit(&careful(&[none, create("d")])).changed);
    assert_eq!(automatic(&leader), Vec::<String>::new());
    assert!(leader.submit(&careful(&[schema, create("e")])).changed);
    assert_eq!(automatic(&leader).len(), 1);
}

#[test]
fn changes_together_are_bounded() {
    let limits = Limits { catalog_changes_max: 2, ..Limits::default() };
    let mut leader = TestLeader::with(limits);
    let three = ["d", "e", "f"].map(create);
    assert_eq!(refused(&leader.submit(&together(&three))).unwrap().0, "too_large");
    assert_eq!(refused(&leader.submit(&together(&three[..2]))), None);
    let limits = Limits { catalog_change_bytes_max: 20, ..Limits::default() };
    let mut leader = TestLeader::with(limits);
    assert_eq!(refused(&leader.submit(&together(&three))).unwrap().0, "too_large");
    assert_eq!(collections(&leader).len(), 1);
}

/// A project of 500 collections with 20 indexes and 20 policies each must fit. A hundredth of it
/// takes less than a hundredth of the limits, in the command and in the log.
#[test]
fn large_projects_fit_into_one_command() {
    const PART: usize = 100;
    let mut changes = Vec::new();
    for collection in 0..500 / PART {
        let name = format!("collection_with_a_long_name_{collection}");
        changes.push(create(&name));
        for n in 0..20 {
            let index =
                format!(r#"{{"name":"by_field_{n}","fields":["field_{n}","created_at.desc"]}}"#);
            changes.push(create_index(&name, &index));
            let filter = r#"{"$or":[{"owner":"$auth.uid"},{"visibility":"public"}]}"#;
            let rule = format!(r#"{{"name":"policy_{n}","operation":"all","using":{filter}}}"#);
            changes.push(policy(&name, &rule));
        }
    }
    let limits = Limits::default();
    let project = together(&changes);
    assert!(changes.len() * PART <= limits.catalog_changes_max);
    assert!(project.encoded_len() * PART <= limits.command_bytes_max);
    let mut leader = TestLeader::new();
    assert_eq!(refused(&leader.submit(&project)), None);
    let Some(ApplyPayload::Batch(entry)) = leader.log.last().map(|entry| &entry.payload) else {
        panic!("the last entry has the changes");
    };
    assert!(entry.len() * PART <= limits.catalog_change_bytes_max, "{} bytes", entry.len());
}
