//! Compares thousands of random operation sequences with the naive model. A failing sequence is
//! shrunk to the shortest one that fails.

use std::cell::RefCell;

use aerodb_model::{DatabaseModel as Naive, FILTERS, ModelOperation, OperationResponse, sequence};
use aerodb_proto as proto;
use proptest::prelude::*;
use proptest::test_runner::{Config, TestCaseError, TestRunner};
use proto::outcome::Result as Outcome;
use serde_json::Value as Json;

use super::*;
use crate::apply::ApplyEntry;
use crate::testing::{TestEngine, cases, command_of, drop, outcome, replay};

/// The number of sequences in a run, and their maximum length.
const SEQUENCES: u32 = 3_000;
const LONGEST: usize = 20;

/// The number of sequences whose logs are also applied in other ways. Each needs its own stores.
const LOGS: u32 = 16;
const LOG_LONGEST: usize = 60;

/// The number of sequences that share one store, which grows with each.
const SEQUENCES_A_STORE: u32 = 500;

fn config(cases: u32) -> Config {
    Config { cases, failure_persistence: None, max_shrink_iters: 4_000, ..Config::default() }
}

/// A leader that plays one sequence after the other, each in collections of its own.
struct SequenceRunner {
    leader: TestLeader,
    sequences: u32,
}

#[test]
fn engine_matches_the_model() {
    CHEAP.set(TestCosts::Fetches);
    let stage = RefCell::new(SequenceRunner { leader: TestLeader::new(), sequences: 0 });
    let mut runner = TestRunner::new_with_rng(config(cases(SEQUENCES)), rng(1));
    let played = runner.run(&sequence(LONGEST), |ops| {
        let stage = &mut *stage.borrow_mut();
        if stage.sequences.is_multiple_of(SEQUENCES_A_STORE) {
            stage.leader = TestLeader::new();
        }
        stage.sequences += 1;
        let prefix = format!("x{}", stage.sequences);
        play(&mut stage.leader, &ops, &prefix)?;
        for name in ["c", "d"] {
            stage.leader.submit(&drop(&format!("{prefix}{name}")));
        }
        Ok(())
    });
    played.unwrap_or_else(|problem| panic!("{problem}"));
}

#[test]
fn log_replay_ends_in_one_state() {
    let mut runner = TestRunner::new_with_rng(config(cases(LOGS)), rng(2));
    let played = runner.run(&(sequence(LOG_LONGEST), any::<u64>()), |(ops, ways)| {
        let mut leader = TestLeader::new();
        play(&mut leader, &ops, "y")?;
        let expected = leader.node.digest();
        let at_once = TestEngine::new();
        at_once.apply(&leader.log, leader.log.len() as u64);
        prop_assert_eq!(at_once.digest(), expected.clone());
        let dice = &mut SeededRandom::new(ways);
        let log: &[ApplyEntry] = &leader.log;
        prop_assert_eq!(replay(log, dice).digest(), expected);
        Ok(())
    });
    played.unwrap_or_else(|problem| panic!("{problem}"));
}

/// A fixed seed, so that only a code change can cause a new failure.
fn rng(seed: u8) -> proptest::test_runner::TestRng {
    proptest::test_runner::TestRng::from_seed(
        proptest::test_runner::RngAlgorithm::ChaCha,
        &[seed; 32],
    )
}

fn play(
    leader: &mut TestLeader,
    ops: &[ModelOperation],
    prefix: &str,
) -> Result<(), TestCaseError> {
    let mut model = Naive::new(leader.node.view().revision());
    for op in ops {
        leader.clock_ms += 1;
        let Some(command) = command_of(leader, op, prefix) else {
            prop_assert_eq!(
                model.play(op).answer,
                OperationResponse::Refused("collection_not_found")
            );
            continue;
        };
        let outcome = leader.submit(&command);
        let done = model.play(op);
        prop_assert_eq!(answer(&outcome), done.answer.clone(), "{:?}", op);
        prop_assert_eq!(
            outcome.changed,
            done.changed,
            "{:?}: {:?}, and the model {:?}",
            op,
            outcome,
            done
        );
        prop_assert_eq!(
            outcome.revision,
            done.revision,
            "{:?}: {:?}, and the model {:?}",
            op,
            outcome,
            done
        );
        settle(leader);
        prop_assert_eq!(
            leader.node.view().revision(),
            model.revision(),
            "{:?}: {:?}",
            op,
            done.settles
        );
    }
    look(leader, &model, prefix)
}

/// Runs index builds and schema checks to completion.
fn settle(leader: &mut TestLeader) {
    leader.build(2);
    while let Some(verdict) = leader.schema_batch(2) {
        outcome(verdict);
        leader.append();
        leader.apply();
    }
}

/// Compares the final state with the model.
fn look(leader: &TestLeader, model: &Naive, prefix: &str) -> Result<(), TestCaseError> {
    let view = leader.node.view();
    let names: Vec<String> = view.collections().iter().map(|found| found.name.clone()).collect();
    let own: Vec<&str> = names.iter().filter_map(|name| name.strip_prefix(prefix)).collect();
    // One prefix can be a prefix of another.
    let own: Vec<&str> = own.into_iter().filter(|name| matches!(*name, "c" | "d")).collect();
    prop_assert!(own.iter().copied().eq(model.collections()), "{:?}", own);
    for name in own {
        let collection = view.collection(&format!("{prefix}{name}")).expect("it is in the list");
        prop_assert_eq!(view.index_problems(&collection).unwrap(), Vec::<String>::new());
        for text in FILTERS {
            let query = ListQuery { filter: filter(text), ..query(100) };
            let page = view.list(&collection, &query, &|| false).unwrap();
            let found: Vec<Json> = page.items.iter().map(|body| without_times(body)).collect();
            let expected = model.list(name, &serde_json::from_str(text).unwrap());
            prop_assert_eq!(found, expected, "{} of {}", text, name);
        }
    }
    Ok(())
}

fn without_times(body: &[u8]) -> Json {
    let mut shown: Json = serde_json::from_slice(body).unwrap();
    let fields = shown.as_object_mut().unwrap();
    for name in ["_created_at", "_updated_at"] {
        fields.remove(name).expect("a stored document has its times");
    }
    shown
}

/// Converts an outcome into the model's response type.
fn answer(outcome: &proto::Outcome) -> OperationResponse {
    let shown = |document: &proto::DocumentRef| without_times(&document.body);
    match outcome.result.as_ref().unwrap() {
        Outcome::Refusal(refusal) => {
            OperationResponse::Refused(Box::leak(refusal.code.clone().into_boxed_str()))
        }
        Outcome::Documents(documents) => OperationResponse::Documents(
            documents.documents.iter().map(|one| Some(shown(one))).collect(),
        ),
        Outcome::Transacted(transacted) => OperationResponse::Documents(
            transacted.operations.iter().map(|one| one.document.as_ref().map(shown)).collect(),
        ),
        Outcome::Affected(affected) => {
            OperationResponse::Affected(affected.matched, affected.modified)
        }
        _ => OperationResponse::Done,
    }
}
