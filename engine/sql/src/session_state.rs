//! Carries a transaction's settings and deferred triggers from one [`SqlSession`] to the next. A
//! session borrows its catalog, so a transaction needs a new session after each schema change.

use std::sync::Arc;

use crate::builtins::{SeededGenerator, SequenceValues, SessionSettings};
use crate::run::write::RowChange;
use crate::{SessionZone, SqlResult, SqlSession, is_identity_setting};

/// The settings, the time zone, the effect of `setseed` and the values of `currval`.
#[derive(Clone, Default)]
pub struct SessionState {
    settings: SessionSettings,
    zone: SessionZone,
    seeded_generator: Option<SeededGenerator>,
    sequence_values: SequenceValues,
    /// The triggers that the statements of a connection have deferred until the commit.
    /// They are kept in shared batches. Each entry is a changed row and the position of a trigger
    /// among those of its table.
    deferred_triggers: Vec<Arc<[(RowChange, usize)]>>,
    /// The chunks of the next statement's parameters that have arrived so far. Large parameters
    /// are sent in several requests.
    pub parameter_parts: Vec<Arc<[u8]>>,
}

impl SessionState {
    /// Whether [`SqlSession::fire_postponed_triggers`] has anything to do.
    pub fn has_deferred_triggers(&self) -> bool {
        !self.deferred_triggers.is_empty()
    }

    /// Returns a copy without any role or JWT claims that SQL has set, so the caller's own apply.
    #[must_use]
    pub fn without_identity(&self) -> Self {
        let mut state = self.clone();
        Arc::make_mut(&mut state.settings).retain(|name, _| !is_identity_setting(name));
        state
    }
}

impl SqlSession<'_> {
    /// Returns the state for [`Self::restore_state`]. Deferred triggers are not included;
    /// [`Self::postpone_triggers`] adds them.
    pub fn save_state(&self) -> SessionState {
        SessionState {
            settings: self.settings.clone(),
            zone: self.meter.zone.clone(),
            seeded_generator: self.seeded_generator,
            sequence_values: self.sequence_values.clone(),
            deferred_triggers: Vec::new(),
            parameter_parts: Vec::new(),
        }
    }

    /// Moves the deferred triggers of the last statement into `state`. If that statement made
    /// constraints immediate, first fires their triggers from earlier statements.
    pub fn postpone_triggers(&mut self, state: &mut SessionState) -> SqlResult<()> {
        // Each `SET CONSTRAINTS ... IMMEDIATE` leaves an entry in `replaced_triggers`.
        let made_constraints_immediate = !self.replaced_triggers.is_empty();
        if made_constraints_immediate && state.has_deferred_triggers() {
            self.deferred_triggers.splice(0..0, state.deferred_triggers.concat());
            // As in an ordinary statement, the service key has the owner's rights in the triggers.
            self.is_in_script = true;
            self.enter(Self::fire_immediate_triggers)?;
            state.deferred_triggers.clear();
        }
        let mut batch = std::mem::take(&mut self.deferred_triggers);
        if batch.is_empty() {
            return Ok(());
        }
        // The state is cloned for each statement, so keep the number of batches logarithmic.
        // Merge until each batch is at least twice as long as the next.
        while let Some(earlier) = state.deferred_triggers.pop_if(|it| it.len() < 2 * batch.len()) {
            batch.splice(0..0, earlier.iter().cloned());
        }
        state.deferred_triggers.push(batch.into());
        Ok(())
    }

    /// Fires the deferred triggers in `state`. The definitions of their tables must be unchanged.
    pub fn fire_postponed_triggers(&mut self, state: &mut SessionState) -> SqlResult<()> {
        self.deferred_triggers = state.deferred_triggers.concat();
        self.is_in_script = true;
        self.enter(Self::fire_deferred)?;
        state.deferred_triggers.clear();
        Ok(())
    }

    /// Continues an earlier session, with the role that it has set.
    pub fn restore_state(&mut self, state: &SessionState) -> SqlResult<()> {
        self.meter.zone = state.zone.clone();
        self.seeded_generator = state.seeded_generator;
        self.sequence_values.clone_from(&state.sequence_values);
        self.replace_settings(state.settings.clone())
    }
}
