//! Visits every state.

use std::fmt::{self, Display, Formatter};
use std::hash::Hash;
use std::time::{Duration, Instant};

use stateright::{Checker, Expectation, HasDiscoveries, Model};

/// A run: states, each with the step that followed.
pub type ModelTrace<M> = Vec<(<M as Model>::State, Option<<M as Model>::Action>)>;

/// Result of a check.
pub struct ModelCheckReport<M: Model> {
    /// States visited, each counted once.
    pub states: usize,
    /// Steps between them.
    pub steps: usize,
    /// States of the longest run.
    pub depth: usize,
    /// How long it took.
    pub took: Duration,
    /// Properties that do not hold, each with a run that breaks it.
    pub broken: Vec<(&'static str, ModelTrace<M>)>,
    /// Required events that occur in no run.
    pub missing: Vec<&'static str>,
}

impl<M: Model> Display for ModelCheckReport<M> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { states, steps, depth, .. } = self;
        write!(f, "{states} states, {steps} steps, depth {depth}, {:.1} s", self.took.as_secs_f64())
    }
}

/// Visits all states until a property is broken. `shortest`: in order of their distance, so that
/// the run that breaks it is one of the shortest; this takes more memory.
#[must_use]
pub fn check<M>(model: &M, shortest: bool) -> ModelCheckReport<M>
where
    M: Model + Clone + Send + Sync + 'static,
    M::State: Hash + Send + Sync + Clone + PartialEq + 'static,
    M::Action: Clone + PartialEq,
{
    let begun = Instant::now();
    let checker = model.clone().checker().threads(1).finish_when(HasDiscoveries::AnyFailures);
    match shortest {
        true => report(&checker.spawn_bfs().join(), begun),
        false => report(&checker.spawn_dfs().join(), begun),
    }
}

fn report<M>(checker: &impl Checker<M>, begun: Instant) -> ModelCheckReport<M>
where
    M: Model,
    M::State: Clone + PartialEq,
    M::Action: Clone + PartialEq,
{
    let mut discoveries = checker.discoveries();
    let (mut broken, mut missing) = (Vec::new(), Vec::new());
    for property in checker.model().properties() {
        match (property.expectation, discoveries.remove(property.name)) {
            (Expectation::Sometimes, None) => missing.push(property.name),
            (Expectation::Always, Some(path)) => broken.push((property.name, path.into_vec())),
            _ => {}
        }
    }
    ModelCheckReport {
        states: checker.unique_state_count(),
        steps: checker.state_count(),
        depth: checker.max_depth(),
        took: begun.elapsed(),
        broken,
        missing,
    }
}
