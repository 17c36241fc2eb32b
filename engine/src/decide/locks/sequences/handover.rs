//! Stores the current values of the leader's in-memory sequence allocator before a planned leader
//! change, which is called a *handover*.
//!
//! Clients may keep the values of failed statements and of transactions that did not commit, so the
//! next leader must not issue them again.

use std::collections::BTreeSet;

use aerodb_proto::{Command, Outcome, Refusal, SqlResults, outcome};
use aerodb_sql::LockMode;

use super::has_sequence;
use crate::base::hash_maps::DocKey;
use crate::base::work::WorkMeter;
use crate::decide::base::error::DecideError;
use crate::decide::base::{CommandVerdict, CommitStamp, OperationDecision, refusal};
use crate::decide::decider::Decider;
use crate::decide::locks::{FIRST_COMMAND_OWNER, LockTarget};
use crate::decide::write::writer::OverlayWriter;
use crate::storage::error::Error;

impl Decider {
    /// Adds the last value of every sequence to the log entry under construction. Until
    /// [`Self::cancel_handover`], transactions cannot draw further values, and the caller must not
    /// decide any command.
    ///
    /// Returns a refusal, and cancels the handover, if the values cannot be stored now.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn begin_handover(&mut self, now_ms: u64) -> Result<Result<(), Refusal>, Error> {
        self.locks().state().is_handing_over = true;
        let command = Command::default();
        let time_ms = self.times.command_time_ms(now_ms);
        self.begin_locking(&command);
        self.overlay.sql.begin_command(&command);
        let verdict = match self.stage_all_sequences(time_ms) {
            Ok(decision) => self
                .admit(&command, &decision)
                .unwrap_or_else(|| Ok(self.accept_decision(None, None, decision, time_ms))),
            Err(DecideError::Refused(refused)) => Ok(self.refuse(refused)),
            Err(DecideError::Failed(error)) => return Err(error),
        };
        self.end_locking(&command, verdict.as_ref().ok());
        let refused = match verdict {
            Ok(CommandVerdict::Read {
                outcome: Outcome { result: Some(outcome::Result::Refusal(refused)), .. },
                ..
            }) => refused,
            Ok(_) => return Ok(Ok(())),
            // A running statement has locked a sequence since `list_storable_sequences` ran.
            Err(_) => refusal("conflict", "a transaction is changing a sequence"),
        };
        self.cancel_handover();
        Ok(Err(refused))
    }

    /// Lets transactions continue, because this node remains the leader.
    pub fn cancel_handover(&mut self) {
        let mut state = self.locks().state();
        state.is_handing_over = false;
        state.wake_connections();
    }

    /// Lists the allocator's sequences, except those that an open transaction is redefining.
    fn list_storable_sequences(&self) -> BTreeSet<DocKey> {
        let state = self.locks().state();
        let mut keys = BTreeSet::new();
        for sequence in state.sequences.keys() {
            let request = sequence.clone().in_mode(LockMode::RowShare);
            if let LockTarget::Row(collection, id) = sequence
                && has_sequence(self.overlay.catalog(), *collection, id)
                && !state.is_held_against(FIRST_COMMAND_OWNER, &request)
            {
                keys.insert((*collection, id.to_string()));
            }
        }
        keys
    }

    fn stage_all_sequences(&mut self, time_ms: u64) -> Result<OperationDecision, DecideError> {
        for key in self.list_storable_sequences() {
            self.overlay.locks.use_sequence(&key, None);
        }
        let mut writer = OverlayWriter {
            overlay: &mut self.overlay,
            stamp: CommitStamp { revision: self.revision + 1, time_ms },
            limits: &self.limits,
            meter: &WorkMeter::with_limit(self.limits.command_steps_max),
            caller: None,
            principal: None,
            guard: None,
            snapshot_first: false,
        };
        writer.finish(outcome::Result::Sql(SqlResults::default()))
    }
}
