//! Decides two commands: recording a completed backup, and resuming external side effects such as
//! webhooks, which are suspended after a cluster is restored.

use aerodb_proto as proto;
use proto::Effect;
use proto::effect::Kind;

use crate::decide::base::{DONE, OperationDecision};

/// Allows external side effects to resume (`StateMeta::outside_effects_held`).
pub(in crate::decide) fn resume_side_effects() -> OperationDecision {
    OperationDecision::Internal {
        effects: vec![Effect { kind: Some(Kind::Release(true)) }],
        result: DONE,
    }
}

/// Records that a backup has completed.
pub(in crate::decide) fn record_backup(backup: &proto::BackupNote) -> OperationDecision {
    OperationDecision::Internal {
        effects: vec![Effect { kind: Some(Kind::Backup(backup.clone())) }],
        result: DONE,
    }
}
