//! One log on several nodes.

use proto::command::Op;

use super::*;
use crate::decide::CommandNumber;
use crate::prepare::{SystemCollection, SystemWrite};
use crate::testing::{at_least, random_catalog_changes, seeds, together};

/// The size of an occasional clock jump.
const JUMP_MS: u64 = 600_000;

/// A log with every kind of content: writes, rejected entries and the void ones after them, new
/// terms, memberships, sessions, acknowledgements, idempotency keys and watermarks.
fn random_leader(seed: u64) -> TestLeader {
    let mut dice = SeededRandom::new(seed);
    // Half of the clusters are upgraded during the run.
    let mut leader = if seed.is_multiple_of(2) {
        TestLeader::new()
    } else {
        TestLeader::at_level(proto::FEATURE_LEVEL_MIN)
    };
    let mut session = None;
    for n in 0..150 {
        leader.clock_ms += dice.below(700);
        if n == 75 {
            leader.append();
            let raise = proto::RaiseFeatureLevel { feature_level: proto::FEATURE_LEVEL };
            leader.decide(&command(Op::RaiseFeatureLevel(raise)));
        }
        let revision = leader.node.engine().meta().revision;
        match dice.below(30) {
            0 => {
                leader.append();
                let node_id = 1 + dice.below(2);
                leader.decide(&command(Op::OpenSession(proto::OpenSession { node_id })));
                session = leader.append();
                leader.apply();
            }
            1 => leader.push(ApplyPayload::Membership(membership(&mut dice))),
            2 => leader.new_term(),
            3 => leader.new_epoch(),
            4 if leader.decider.has_work() => leader.lose(),
            5 => {
                let watermarks =
                    leader.node.view().watermarks_due(leader.clock_ms + 3_598_000).unwrap();
                leader.decide(&command(Op::AdvanceWatermarks(proto::AdvanceWatermarks {
                    watermarks,
                })));
            }
            6 => {
                let idempotency_before_ms = leader.clock_ms - 2_000;
                let idempotency_keys =
                    leader.node.view().idempotency_before(idempotency_before_ms, 5).unwrap();
                let ahead_keys =
                    leader.node.view().find_future_idempotency_keys(leader.clock_ms, 5).unwrap();
                let garbage =
                    proto::CollectGarbage { idempotency_before_ms, idempotency_keys, ahead_keys };
                leader.decide(&command(Op::CollectGarbage(garbage)));
            }
            7 => {
                let first = dice.below(n + 1);
                leader
                    .decider
                    .acknowledge(session.unwrap_or(1), &ack(first, first + dice.below(90)))
                    .unwrap();
            }
            27 if leader.clock_ms > JUMP_MS + crate::testing::START_MS => {
                leader.clock_ms -= JUMP_MS
            }
            27 => leader.clock_ms += JUMP_MS,
            28 if leader.decider.has_work() => {
                leader.append();
                leader.build_batch(1 + dice.below(2) as usize);
            }
            29 => drop(leader.build_batch(1 + dice.below(2) as usize)),
            24..26 => drop(leader.decide(&together(&random_catalog_changes(&mut dice)))),
            26 => drop(leader.decide(&system_write(&mut dice))),
            8..12 => {
                let key = dice.below(20).to_string();
                leader.decide(&keyed(random(&mut dice, revision), "/", &key, ""));
            }
            12..18 => {
                let number =
                    CommandNumber { session: session.unwrap_or(1), number: n, first_attempt: true };
                leader.decide_as(number, &random(&mut dice, revision));
            }
            _ => {
                leader.decide(&random(&mut dice, revision));
            }
        }
        if dice.once_in(2) {
            leader.append();
        }
        if dice.once_in(5) {
            leader.apply();
        }
    }
    leader.append();
    leader.apply();
    leader
}

/// A service's write to its own collection and possibly a user collection. It sometimes declares an
/// additional index.
fn system_write(dice: &mut SeededRandom) -> proto::Command {
    const INDEXES: [&str; 2] =
        [r#"{"name":"n","fields":["n"],"unique":true}"#, r#"{"name":"m","fields":["m"]}"#];
    let name = *dice.one_of(&["_people", "_files"]);
    let indexes = if dice.once_in(2) { &INDEXES[..1] } else { &INDEXES };
    let to = SystemCollection { name, indexes, history_seconds: 1 };
    let fields = serde_json::json!({ "n": dice.below(9), "m": [dice.below(3), 1] });
    let write =
        SystemWrite::new().put(&to, dice.one_of::<&str>(&crate::testing::IDS), &fields).unwrap();
    let write = if dice.once_in(3) { write.patch("c", "a", &fields).unwrap() } else { write };
    write.command(None)
}

fn membership(dice: &mut SeededRandom) -> proto::Membership {
    let ids: Vec<u64> = (1..2 + dice.below(3)).collect();
    // Only one node, because protobuf does not guarantee the order of map entries.
    let nodes =
        [(1, proto::NodeInfo { http_addr: "h".into(), peer_addr: "p".into(), generation: 0 })]
            .into();
    proto::Membership { configs: vec![proto::VoterSet { ids }], nodes }
}

/// Adding and removing an entry leaves the same state in one run as in two; see `put_counters`.
#[test]
fn index_counts_do_not_depend_on_batch_boundaries() {
    let mut leader = TestLeader::new();
    let index = crate::testing::create_index("c", r#"{"name":"i","fields":["n"]}"#);
    for command in [index, put("c", "a", r#"{"n":1}"#), crate::testing::delete("c", "a")] {
        leader.decide(&command);
        leader.append();
    }
    one_state_in_one_run_and_in_many(&leader.log);
}

/// Index entries from below the feature level that counts roles are not counted, but are removed
/// like all others.
#[test]
fn index_roles_from_old_feature_levels_leave_one_state() {
    let mut leader = TestLeader::new();
    leader.decide(&crate::testing::create_index("c", r#"{"name":"i","fields":["n"]}"#));
    leader.decide(&put("c", "a", r#"{"n":[1,2]}"#));
    leader.append();
    if let Some(ApplyEntry { payload: ApplyPayload::Batch(bytes), .. }) = leader.log.last_mut() {
        let batch = Batch {
            feature_level: proto::FEATURE_LEVEL_ROLES - 1,
            ..Batch::decode(bytes.clone()).unwrap()
        };
        *bytes = batch.encode_to_vec().into();
    }
    for command in [put("c", "a", r#"{"n":1}"#), put("c", "b", r#"{"n":[1,2]}"#)] {
        leader.decide(&command);
        leader.append();
    }
    one_state_in_one_run_and_in_many(&leader.log);
}

#[track_caller]
fn one_state_in_one_run_and_in_many(log: &[ApplyEntry]) {
    let (at_once, one_by_one) = (TestEngine::new(), TestEngine::new());
    at_once.apply(log, log.len() as u64);
    for index in 1..=log.len() as u64 {
        one_by_one.apply(log, index);
    }
    assert_eq!(at_once.digest(), one_by_one.digest());
}

#[test]
fn replicas_of_one_log_have_equal_digests() {
    let mut void = 0;
    for seed in seeds(20) {
        let leader = random_leader(seed);
        let expected = leader.node.digest();
        let whole = TestEngine::new();
        let applied = whole.apply(&leader.log, leader.log.len() as u64);
        void += applied.iter().filter(|applied| **applied == ApplyResult::Void).count();
        assert!(
            applied.contains(&ApplyResult::Effective) && applied.contains(&ApplyResult::Internal),
            "seed {seed}"
        );
        assert_eq!(whole.digest(), expected, "seed {seed}, as one batch");
        for way in 0..2 {
            let mut dice = SeededRandom::new(seed * 100 + way);
            assert_eq!(replay(&leader.log, &mut dice).digest(), expected, "seed {seed}, way {way}");
        }
    }
    assert!(void > at_least(20), "the logs hold void entries: {void}");
}

/// The digest covers every part of the state. Otherwise, comparing digests would prove nothing.
#[test]
fn digest_differs_for_different_states() {
    let base = |last: &dyn Fn(&mut TestLeader)| {
        let mut leader = TestLeader::new();
        leader.submit(&put("c", "a", "{}"));
        leader.submit(&put("c", "a", r#"{"n":1}"#));
        last(&mut leader);
        leader.append();
        leader.apply();
        leader.node.digest().digest
    };
    let open = |node_id| command(Op::OpenSession(proto::OpenSession { node_id }));
    let mark = |leader: &TestLeader, revision| {
        let collection_id = leader.node.view().collection("c").unwrap().id;
        let watermarks = vec![proto::Watermark { collection_id, revision }];
        command(Op::AdvanceWatermarks(proto::AdvanceWatermarks { watermarks }))
    };
    let digests = [
        base(&|_| {}),
        base(&|leader| drop(leader.submit(&put("c", "a", r#"{"n":2}"#)))),
        base(&|leader| drop(leader.submit(&put("c", "b", r#"{"n":2}"#)))),
        base(&|leader| drop(leader.submit(&crate::testing::delete("c", "a")))),
        base(&|leader| drop(leader.submit(&crate::testing::create("d")))),
        base(&|leader| drop(leader.submit(&crate::testing::drop("c")))),
        base(&|leader| drop(leader.submit(&open(1)))),
        base(&|leader| drop(leader.submit(&open(2)))),
        base(&|leader| drop(leader.submit(&keyed(put("c", "a", r#"{"n":2}"#), "/", "k", "")))),
        base(&|leader| drop(leader.submit(&mark(leader, 3)))),
        base(&|leader| drop(leader.submit(&mark(leader, 4)))),
        base(&|leader| leader.new_term()),
        base(&|leader| {
            leader.push(ApplyPayload::Membership(membership(&mut SeededRandom::new(1))))
        }),
    ];
    let distinct: std::collections::BTreeSet<_> = digests.iter().collect();
    assert_eq!(distinct.len(), digests.len(), "{digests:?}");
}
