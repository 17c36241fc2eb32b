//! The cluster's feature level (A9): raised by a command, never lowered.

use aerodb_proto as proto;
use proto::command::Op;
use proto::{Command, Refusal, outcome};

use crate::base::levels;
use crate::decide::base::error::DecideError;
use crate::decide::base::{OperationDecision, refusal};
use crate::decide::overlay::Overlay;

/// Whether the command requests a higher feature level. Such a command starts a new log entry,
/// which is applied at the new level.
pub(in crate::decide) fn may_raise(overlay: &Overlay, command: &Command) -> bool {
    let level = match &command.op {
        Some(Op::RaiseFeatureLevel(raise)) => raise.feature_level,
        Some(Op::Bootstrap(bootstrap)) => bootstrap.feature_level,
        _ => 0,
    };
    level > overlay.feature_level()
}

/// Refuses `command` if the cluster has an earlier version's data, and has not reached the lowest
/// supported level yet. Only the commands that lead there are decided until then.
pub(in crate::decide) fn check_supported(
    overlay: &Overlay,
    command: &Command,
) -> Result<(), Refusal> {
    match command.op {
        Some(Op::RaiseFeatureLevel(_) | Op::Bootstrap(_) | Op::OpenSession(_)) => Ok(()),
        _ => overlay.require_level(proto::FEATURE_LEVEL_MIN, "Every request"),
    }
}

pub(in crate::decide) fn raise(
    overlay: &mut Overlay,
    raise: &proto::RaiseFeatureLevel,
    revision: u64,
) -> Result<OperationDecision, DecideError> {
    let (level, known) = (raise.feature_level, proto::FEATURE_LEVEL);
    if level > known {
        let detail = format!(
            "the leader does not support feature level {level}; its highest level is {known}"
        );
        return Err(refusal("unknown_operation", detail).into());
    }
    let result = outcome::Result::Done(proto::Done::default());
    if level <= overlay.feature_level() {
        return Ok(OperationDecision::Noop { revision, result });
    }
    overlay.set_feature_level(level);
    // No effect is needed, because the entry itself carries the new level.
    Ok(OperationDecision::Internal { effects: Vec::new(), result })
}

impl Overlay {
    /// Fails if the cluster's feature level is below `needed`. `what` names the feature at the
    /// start of the message.
    pub(in crate::decide) fn require_level(&self, needed: u32, what: &str) -> Result<(), Refusal> {
        levels::check(self.feature_level(), needed, what)
            .map_err(|detail| refusal(levels::UPGRADE_UNFINISHED, detail))
    }
}
