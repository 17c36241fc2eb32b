//! Runs a write on any node and discards it, so that a policy test sees the effects of defaults,
//! generated columns, triggers and constraints.

use std::cell::OnceCell;
use std::sync::Arc;

use aerodb_proto::{Command, Refusal};

use super::open_run::OpenRun;
use crate::catalog::credential::Principal;
use crate::decide::base::error::DecideError;
use crate::engine::Engine;
use crate::query::view::StateView;
use crate::storage::error::Error;

/// What a write would do.
pub struct DryRun {
    /// The new document on which the policies were checked, if the write got that far.
    pub document: Option<Vec<u8>>,
    /// Why the write would fail.
    pub refusal: Option<Refusal>,
}

impl DryRun {
    /// Runs `command`, which writes one document, as `who`. It takes no locks and advances no
    /// sequence. `secret` seeds its random values.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn run(
        engine: &Arc<Engine>,
        view: Arc<StateView>,
        command: &Command,
        who: Principal,
        (now_ms, secret): (u64, [u8; 32]),
    ) -> Result<Self, Error> {
        let mut run = OpenRun::begin(engine, view, now_ms, Arc::default());
        run.set_secret(secret);
        run.context.principal = Some(who);
        if let Some(state) = &mut run.overlay().detached {
            state.checked_document = Some(OnceCell::new());
        }
        let refusal = match run.run_command(command) {
            Ok(_) => None,
            Err(DecideError::Refused(refusal)) => Some(refusal),
            Err(DecideError::Failed(error)) => return Err(error),
        };
        let state = run.overlay().detached.as_mut();
        let document = state.and_then(|state| state.checked_document.take()?.into_inner());
        Ok(Self { document, refusal })
    }
}
