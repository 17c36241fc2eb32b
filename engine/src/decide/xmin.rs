//! Gives a transaction an `xmin` that its commit does not change.
//!
//! A row's `xmin` is normally its revision, which a transaction outside the decide task does not
//! know until it commits. If it reads the `xmin` of its own rows, it therefore *reserves* a
//! revision: an empty command takes the next one, and the rows store it besides their own. As in
//! PostgreSQL, values are then unique, and ascend in the order of their assignment.
//!
//! An interactive transaction repeats its statement after the reservation. A detached run assumes
//! that no other write commits first, and needs a reservation and another run only if one does.

use aerodb_proto::{SqlResults, outcome};

use super::base::OperationDecision;
use super::base::error::DecideError;
use super::conflicts::journal::WriteHold;
use super::decider::Decider;
use super::work_shares::CommandDeferral;
use super::write::writer::OverlayWriter;

/// The `xmin` of a detached run or an interactive transaction. No savepoint resets it.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum RunXmin {
    Unused,
    /// SQL has asked for it, and no revision is reserved.
    Requested,
    Reserved(u64),
}

/// A decision that only takes a revision.
pub(super) fn reserve_revision() -> OperationDecision {
    let result = outcome::Result::Sql(SqlResults::default());
    OperationDecision::Change { effects: Vec::new(), result }
}

impl OverlayWriter<'_> {
    /// Returns the `xmin` of the staged rows, or ends an attempt that needs a reservation first.
    pub(super) fn assign_xmin(&mut self) -> Result<u64, DecideError> {
        if self.overlay.detached.is_none() {
            return Ok(self.stamp.revision);
        }
        let locks = &mut self.overlay.locks;
        if let RunXmin::Reserved(revision) = locks.xmin {
            return Ok(revision);
        }
        locks.xmin = RunXmin::Requested;
        if locks.is_transaction() {
            // Lock the rows now, so that nobody changes them during the reservation.
            locks.acquire_requested();
            return Err(locks.stop().into());
        }
        Ok(self.stamp.revision)
    }
}

impl Decider {
    /// Defers a detached run that has assumed the wrong `xmin`. `hold` is for its other conflicts.
    pub(super) fn defer_for_xmin(&mut self, hold: WriteHold, time_ms: u64) -> CommandDeferral {
        drop(self.accept_decision(None, None, reserve_revision(), time_ms));
        CommandDeferral::Reserved { xmin: self.revision, hold }
    }
}
