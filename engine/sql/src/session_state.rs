//! Carries a transaction's settings from one [`SqlSession`] to the next. A session borrows its
//! catalog, so a transaction needs a new one after each definition.

use std::sync::Arc;

use crate::builtins::{SeededGenerator, SequenceValues, SessionSettings};
use crate::{SessionZone, SqlResult, SqlSession, is_identity_setting};

/// The settings, the time zone, the effect of `setseed` and the values of `currval`.
#[derive(Clone, Debug, Default)]
pub struct SessionState {
    settings: SessionSettings,
    zone: SessionZone,
    seeded_generator: Option<SeededGenerator>,
    sequence_values: SequenceValues,
}

impl SessionState {
    /// A copy with the role and the claims of the original caller.
    #[must_use]
    pub fn without_identity(&self) -> Self {
        let mut state = self.clone();
        Arc::make_mut(&mut state.settings).retain(|name, _| !is_identity_setting(name));
        state
    }
}

impl SqlSession<'_> {
    /// Returns the state for [`Self::restore_state`].
    pub fn save_state(&self) -> SessionState {
        SessionState {
            settings: self.settings.clone(),
            zone: self.meter.zone.clone(),
            seeded_generator: self.seeded_generator,
            sequence_values: self.sequence_values.clone(),
        }
    }

    /// Continues an earlier session, with the role that it has set.
    pub fn restore_state(&mut self, state: &SessionState) -> SqlResult<()> {
        self.meter.zone = state.zone.clone();
        self.seeded_generator = state.seeded_generator;
        self.sequence_values.clone_from(&state.sequence_values);
        self.replace_settings(state.settings.clone())
    }
}
