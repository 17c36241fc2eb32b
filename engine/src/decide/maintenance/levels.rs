//! The cluster's feature level (A9): raised by a command, never lowered.

use aerodb_proto as proto;
use aerodb_sql::SqlValue;
use proto::command::Op;
use proto::{Command, Refusal, outcome};

use crate::base::levels;
use crate::catalog::policy::has_custom_claim;
use crate::decide::base::error::DecideError;
use crate::decide::base::{OperationDecision, refusal};
use crate::decide::overlay::Overlay;
use crate::document::json;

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

    /// Rejects a row with an infinite date or interval below feature level 10, or `NaN` below 11.
    pub(in crate::decide) fn require_infinity_level(
        &self,
        row: &[SqlValue],
    ) -> Result<(), Refusal> {
        if self.feature_level() < proto::FEATURE_LEVEL_10 && row.iter().any(SqlValue::has_infinity)
        {
            self.require_level(proto::FEATURE_LEVEL_10, "Storing infinity")?;
        }
        if self.feature_level() < proto::FEATURE_LEVEL_11 && row.iter().any(SqlValue::has_nan) {
            self.require_level(proto::FEATURE_LEVEL_11, "Storing NaN")?;
        }
        Ok(())
    }

    /// Rejects a policy filter or default value that uses a custom JWT claim below feature level 8.
    pub(in crate::decide) fn require_claims_level(&self, template: &[u8]) -> Result<(), Refusal> {
        if json::parse(template, &json::STORED).is_ok_and(|parsed| has_custom_claim(&parsed)) {
            self.require_level(proto::FEATURE_LEVEL_8, "A custom claim")?;
        }
        Ok(())
    }
}
