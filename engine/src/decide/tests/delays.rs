//! Tests that decisions do not depend on when entries are applied, because the overlay matches the
//! future state.

use super::*;
use crate::testing::{ack, command, keyed, random, random_catalog_changes, seeds, together};

/// One step of the history that is played under several delays.
#[derive(Clone)]
enum HistoryStep {
    Decide(Option<CommandNumber>, Box<Command>),
    Acknowledge(u64, u64, u64),
    Close,
}

fn steps(seed: u64) -> Vec<HistoryStep> {
    let mut dice = SeededRandom::new(seed);
    let open = |node_id| Box::new(command(Op::OpenSession(proto::OpenSession { node_id })));
    // The sessions 3 and 4.
    let mut steps = vec![
        HistoryStep::Decide(None, open(1)),
        HistoryStep::Close,
        HistoryStep::Decide(None, open(2)),
        HistoryStep::Close,
    ];
    for n in 0..120 {
        let command = match dice.below(15) {
            0 => together(&random_catalog_changes(&mut dice)),
            _ => random(&mut dice, 2 + n / 3),
        };
        let command = match dice.below(8) {
            0 => keyed(command, "/", &dice.below(6).to_string(), &dice.below(2).to_string()),
            _ => command,
        };
        let number = CommandNumber {
            session: 3 + dice.below(2),
            number: dice.below(30),
            first_attempt: false,
        };
        steps.push(match dice.below(24) {
            0 => HistoryStep::Acknowledge(
                number.session,
                number.number,
                number.number + dice.below(3),
            ),
            1 => HistoryStep::Decide(None, open(1 + dice.below(4))),
            2..12 => HistoryStep::Decide(Some(number), command.into()),
            _ => HistoryStep::Decide(None, command.into()),
        });
        if dice.once_in(3) {
            steps.push(HistoryStep::Close);
        }
    }
    steps.push(HistoryStep::Close);
    steps
}

/// Plays the steps; `delay` says how many entries may wait to be applied.
fn play(
    steps: &[HistoryStep],
    mut delay: impl FnMut() -> u64,
) -> (String, crate::query::view::EngineDigest) {
    let mut leader = TestLeader::new();
    let mut verdicts = String::new();
    for (n, step) in steps.iter().enumerate() {
        leader.clock_ms += 1;
        match step {
            HistoryStep::Decide(Some(number), command) => {
                verdicts += &format!("{n}: {}\n", show(&leader.decide_as(*number, command)));
            }
            HistoryStep::Decide(None, command) => {
                verdicts += &format!("{n}: {}\n", show(&leader.decide(command)))
            }
            HistoryStep::Acknowledge(session, first, last) => {
                leader.decider.acknowledge(*session, &ack(*first, *last)).unwrap()
            }
            HistoryStep::Close => {
                leader.append();
                let waiting = leader.log.len() as u64 - leader.node.applied_index();
                leader.apply_some(waiting.saturating_sub(delay()));
            }
        }
    }
    leader.apply();
    (verdicts, leader.node.digest())
}

/// This requires that the overlay tracks every change, and that `prune` drops none too early.
#[test]
fn decisions_do_not_depend_on_apply_delays() {
    for seed in seeds(12) {
        let steps = steps(seed);
        let at_once = play(&steps, || 0);
        for delays in 1..4 {
            let mut dice = SeededRandom::new(seed * 10 + delays);
            let late = play(&steps, || if delays == 1 { u64::MAX } else { dice.below(6) });
            assert_eq!(late.0, at_once.0, "seed {seed}, delays {delays}");
            assert_eq!(late.1, at_once.1, "seed {seed}, delays {delays}");
        }
    }
}

/// Random losses: acknowledged writes are found, and no others appear.
#[test]
fn lost_entries_leave_no_writes() {
    for seed in seeds(12) {
        let mut dice = SeededRandom::new(seed);
        let mut leader = TestLeader::new();
        let mut expected = None;
        for n in 0..60u64 {
            let verdict = leader.decide(&put("c", "a", &format!(r#"{{"n":{n}}}"#)));
            let revision = outcome(verdict).revision;
            assert!(
                revision > expected.unwrap_or(2),
                "the revision of an applied write is given again"
            );
            if dice.once_in(4) {
                leader.lose();
            } else {
                leader.append();
            }
            if dice.once_in(3) {
                for applied in leader.apply() {
                    assert_ne!(applied, ApplyResult::Internal);
                }
                leader.new_epoch();
                expected =
                    Some(leader.node.engine().meta().revision).filter(|&revision| revision > 2);
            }
            let view = leader.node.view();
            let found =
                view.get(&view.collection("c").unwrap(), "a").unwrap().map(|found| found.revision);
            assert_eq!(found, expected);
        }
    }
}
