//! Decides two commands: recording a completed backup, and resuming external side effects such as
//! webhooks, which are suspended after a cluster is restored.

use aerodb_proto as proto;
use proto::effect::Kind;
use proto::{Effect, FEATURE_LEVEL_6};

use crate::decide::base::error::DecideError;
use crate::decide::base::{DONE, OperationDecision};
use crate::decide::overlay::Overlay;

/// Allows external side effects to resume (`StateMeta::outside_effects_held`).
pub(in crate::decide) fn resume_side_effects(
    overlay: &Overlay,
) -> Result<OperationDecision, DecideError> {
    overlay.require_level(FEATURE_LEVEL_6, "Releasing a cluster")?;
    Ok(OperationDecision::Internal {
        effects: vec![Effect { kind: Some(Kind::Release(true)) }],
        result: DONE,
    })
}

/// Records that a backup has completed.
pub(in crate::decide) fn record_backup(
    overlay: &Overlay,
    backup: &proto::BackupNote,
) -> Result<OperationDecision, DecideError> {
    overlay.require_level(FEATURE_LEVEL_6, "Recording a backup")?;
    Ok(OperationDecision::Internal {
        effects: vec![Effect { kind: Some(Kind::Backup(backup.clone())) }],
        result: DONE,
    })
}
