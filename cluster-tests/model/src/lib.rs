//! An exhaustively checked model of how the leader decides writes before earlier log entries are
//! applied ("The nine rules" in docs/design/replication.md). The model is the specification, and
//! the implementation uses the same names. The crate's README.md lists what is not modeled.
//!
//! `action` defines the state transitions, `properties` the invariants, and [`rules`] the rules
//! that can be disabled. [`detached`], [`locks`] and [`hidden`] are separate models of large
//! transactions, connections and hidden writes.

// Nothing here runs in a simulation: the clock says how long a check took.
#![allow(clippy::disallowed_methods)]

mod action;
pub mod command;
pub mod config;
mod decide;
pub mod detached;
pub mod hidden;
pub mod locks;
pub mod machine;
pub mod print;
mod properties;
mod propose;
pub mod raft;
mod read;
pub mod rules;
pub mod run;
pub mod state;
mod submit;

pub use action::Action;
use config::ModelBounds;
use rules::OmittedRule;
use state::{ModelState, PropertyViolation};

/// How many nodes there are.
pub const NODES: usize = 3;

/// A node, from 0.
pub type NodeId = u8;
/// A term of leadership.
pub type Term = u8;
/// The number of application entries that were not void.
pub type Seq = u8;
/// A session: the `seq` of the entry that made it.
pub type ModelSessionId = u8;
/// A command's number in its session.
pub type ModelCommandNumber = u8;
/// An attempt at a command.
pub type ModelAttempt = u8;

/// The model: bounds, and the rule that is left out.
#[derive(Clone, Debug)]
pub struct DecideModel {
    /// The bounds.
    pub config: ModelBounds,
    /// The rule that is left out.
    pub broken: Option<OmittedRule>,
}

impl DecideModel {
    /// The rules within some bounds.
    #[must_use]
    pub fn new(config: ModelBounds) -> Self {
        Self { config, broken: None }
    }

    /// The rules without one, within the bounds that show what it is for.
    ///
    /// # Panics
    /// When a rule names bounds that are not there.
    #[must_use]
    pub fn without(rule: OmittedRule) -> Self {
        let config = config::named(rule.config()).expect("every rule names bounds that are there");
        Self { config, broken: Some(rule) }
    }

    /// Notes that a property is broken. Without a rule only the one that is looked for counts:
    /// others may break sooner.
    fn flag(&self, state: &mut ModelState, wrong: PropertyViolation) {
        if self.broken.is_none_or(|rule| rule.wrong().is_none_or(|looked_for| looked_for == wrong))
        {
            state.wrong.get_or_insert(wrong);
        }
    }

    /// Whether this rule is left out.
    #[must_use]
    pub fn broken(&self, rule: OmittedRule) -> bool {
        self.broken == Some(rule)
    }
}
