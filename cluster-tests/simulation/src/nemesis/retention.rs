//! The scenarios of the `retention` workload, which check how much log a leader keeps and when a
//! follower discards its state. Each runs alone, because other faults would excuse a snapshot.
//! Random faults follow it, on disks that are all too small for two copies of the state.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::seq::SliceRandom;
use turmoil::Sim;

use super::{Nemesis, SimNodeState};
use crate::call::SimRequest;
use crate::check::{SimCoverage, SimLogPosition};
use crate::plan::RetentionScenario;
use crate::seams::Slowness;
use crate::store::SimStoreRole;
use crate::trace;

/// When the scenario begins. The cluster has written enough by then to take snapshots.
const START: Duration = Duration::from_secs(4);

/// One step of a scenario. The *victim* and the *bystander* are followers at its start.
#[derive(Clone, Copy, Debug)]
enum ScenarioStep {
    StopVictim {
        for_ms: u64,
    },
    StopBystander {
        for_ms: u64,
    },
    PromoteBystander,
    SlowVictim {
        blocking_ms: u64,
        log_ms: u64,
    },
    CrampFollowers,
    /// Remembers where the victim's log ends.
    MarkVictim,
    ExpectMarkPurged,
    ExpectNoSnapshot,
    ExpectOneSnapshot,
    End,
}

/// The steps of `scenario`, each with its time in milliseconds.
fn list_steps(scenario: RetentionScenario) -> Vec<(u64, ScenarioStep)> {
    use ScenarioStep::*;
    match scenario {
        RetentionScenario::Absence => vec![
            (0, StopVictim { for_ms: 4_000 }),
            (0, MarkVictim),
            (3_000, PromoteBystander),
            (10_000, ExpectNoSnapshot),
            (10_000, ExpectMarkPurged),
            (10_000, End),
        ],
        RetentionScenario::SlowTransfer => vec![
            (0, StopVictim { for_ms: 3_000 }),
            (0, SlowVictim { blocking_ms: 400, log_ms: 0 }),
            (13_000, ExpectOneSnapshot),
            (13_000, End),
        ],
        RetentionScenario::SlowFollower => vec![
            (0, SlowVictim { blocking_ms: 0, log_ms: 400 }),
            (2_000, MarkVictim),
            (7_000, ExpectMarkPurged),
            (7_000, End),
        ],
        RetentionScenario::SlowQuorum => vec![
            (0, SlowVictim { blocking_ms: 0, log_ms: 600 }),
            (500, StopBystander { for_ms: 5_000 }),
            (5_000, ExpectNoSnapshot),
            (5_000, End),
        ],
        RetentionScenario::CrampedWithoutQuorum => vec![
            (0, StopVictim { for_ms: 3_500 }),
            (3_000, CrampFollowers),
            (3_000, StopBystander { for_ms: 5_000 }),
            (13_000, End),
        ],
        RetentionScenario::TwoCramped => vec![
            (0, StopVictim { for_ms: 3_500 }),
            (0, StopBystander { for_ms: 3_500 }),
            (0, CrampFollowers),
            (13_000, End),
        ],
    }
}

/// A scenario that has not ended.
pub(super) struct ScenarioRun {
    steps: VecDeque<(u64, ScenarioStep)>,
    /// `None` until it has begun.
    cast: Option<ScenarioCast>,
}

#[derive(Clone, Copy)]
struct ScenarioCast {
    began: Duration,
    victim: u64,
    bystander: u64,
    /// The snapshots that the victim had installed before.
    former_installs: u64,
    /// The last index of the victim's log at [`ScenarioStep::MarkVictim`].
    mark: u64,
}

impl ScenarioRun {
    pub(super) fn new(scenario: RetentionScenario) -> Self {
        Self { steps: list_steps(scenario).into(), cast: None }
    }
}

impl Nemesis {
    /// Runs the steps that are due.
    pub(super) fn advance_scenario(&mut self, sim: &mut Sim<'_>, now: Duration) {
        let Some(mut run) = self.scenario.take() else { return };
        if run.cast.is_none() && now >= START {
            run.cast = self.choose_cast(now);
        }
        while let Some(cast) = &mut run.cast
            && let Some(&(at_ms, step)) = run.steps.front()
            && cast.began + Duration::from_millis(at_ms) <= now
        {
            run.steps.pop_front();
            trace::note(format!("{step:?}, with the victim n{}", cast.victim));
            if !self.run_step(sim, now, cast, step) {
                *self.world.places[&cast.victim].slowness.lock() = self.world.plan.slowness;
                return self.set_cramped(&self.all(), true);
            }
        }
        self.scenario = Some(run);
    }

    fn choose_cast(&mut self, now: Duration) -> Option<ScenarioCast> {
        let mut followers = self.others(self.leader()?);
        followers.shuffle(&mut self.rng);
        let victim = followers[0];
        let bystander = followers[1];
        let former_installs = self.locate_log(victim).installs;
        Some(ScenarioCast { began: now, victim, bystander, former_installs, mark: 0 })
    }

    /// Returns whether the scenario continues.
    fn run_step(
        &mut self,
        sim: &mut Sim<'_>,
        now: Duration,
        cast: &mut ScenarioCast,
        step: ScenarioStep,
    ) -> bool {
        let ScenarioCast { victim, bystander, mark, .. } = *cast;
        let installs = self.locate_log(victim).installs - cast.former_installs;
        let purged = self.leader().map(|leader| self.locate_log(leader).purged);
        match step {
            ScenarioStep::StopVictim { for_ms } => self.stop_for(sim, now, victim, for_ms),
            ScenarioStep::StopBystander { for_ms } => self.stop_for(sim, now, bystander, for_ms),
            ScenarioStep::PromoteBystander => {
                let promote = SimRequest::Promote(bystander, Duration::from_secs(3));
                drop(self.world.send(bystander, promote));
            }
            ScenarioStep::SlowVictim { blocking_ms, log_ms } => {
                *self.world.places[&victim].slowness.lock() = Slowness {
                    blocking: Duration::from_millis(blocking_ms),
                    log: Duration::from_millis(log_ms),
                };
            }
            ScenarioStep::CrampFollowers => self.set_cramped(&[victim, bystander], true),
            ScenarioStep::MarkVictim => cast.mark = self.locate_log(victim).last,
            ScenarioStep::ExpectMarkPurged => self.expect(
                purged.is_none_or(|purged| purged > mark),
                |coverage| &mut coverage.unneeded_logs_purged,
                format!("the leader has purged only up to {purged:?}, and n{victim} had {mark}"),
            ),
            ScenarioStep::ExpectNoSnapshot => self.expect(
                // A slow victim can still be writing entries that it received before a purge.
                installs == 0 && purged.is_none_or(|it| it <= self.locate_log(victim).last),
                |coverage| &mut coverage.caught_up_from_log,
                format!("n{victim} needs a snapshot, although the log should have been kept"),
            ),
            ScenarioStep::ExpectOneSnapshot => {
                let mut logged = SimCoverage::default();
                trace::copy_log_counts(&mut logged);
                self.expect(
                    (1..=1 + logged.transfers_outrun).contains(&installs),
                    |coverage| &mut coverage.caught_up_from_snapshot,
                    format!("n{victim} needed one snapshot, and installed {installs}"),
                );
            }
            ScenarioStep::End => return false,
        }
        true
    }

    fn expect(&self, holds: bool, counter: fn(&mut SimCoverage) -> &mut u64, problem: String) {
        let mut checker = self.world.checker.lock();
        if holds {
            *counter(&mut checker.coverage) += 1;
        } else {
            checker.violate(problem);
        }
    }

    fn locate_log(&self, host: u64) -> SimLogPosition {
        self.world.checker.lock().locate_log(host)
    }

    fn stop_for(&mut self, sim: &mut Sim<'_>, now: Duration, id: u64, ms: u64) {
        self.crash(sim, now, id, false);
        self.lives.insert(id, SimNodeState::Down(now + Duration::from_millis(ms)));
    }

    pub(super) fn set_cramped(&self, hosts: &[u64], is_cramped: bool) {
        for host in hosts {
            self.world.places[host].is_cramped.store(is_cramped, Ordering::Relaxed);
        }
    }

    /// `id` has exited in order to discard its state, which frees enough space.
    pub(super) fn note_discard(&mut self, id: u64) {
        // A random fault can stop a voter just after it has responded.
        let stopped = if self.scenario.is_some() {
            self.others(id).into_iter().find(|other| !self.running().contains(other))
        } else {
            None
        };
        let lacking = self.spoiled.iter().copied().find(|other| *other != id);
        let problem = match (lacking, stopped) {
            (Some(other), _) => format!("n{id} discards its state while n{other} has none"),
            (None, Some(other)) => format!("n{id} discards its state while n{other} is down"),
            (None, None) => String::new(),
        };
        self.expect(problem.is_empty(), |coverage| &mut coverage.states_discarded, problem);
        self.set_cramped(&[id], false);
        self.spoiled.insert(id);
        self.world.checker.lock().excuse_loss(id, SimStoreRole::State);
    }
}
