//! Determines which commands can become a *detached run*, which executes on a worker thread instead
//! of the leader's decide task, and which callers get its higher size limits.

use aerodb_proto as proto;
use proto::Command;
use proto::command::Op;

use crate::catalog::credential::Principal;

/// Advice in the error for a write that exceeds even the limits of a large write.
pub(in crate::decide) const BATCH_ADVICE: &str =
    "To change existing rows in batches, use `aerodb update`, or `aerodb delete` with `--cascade`.";

/// Whether the operation can run on the worker.
pub(in crate::decide) fn can_detach(command: &Command) -> bool {
    matches!(
        command.op,
        Some(
            Op::Insert(_)
                | Op::Put(_)
                | Op::Patch(_)
                | Op::PatchOrCreate(_)
                | Op::Upsert(_)
                | Op::Delete(_)
                | Op::Transaction(_)
                | Op::System(_)
                | Op::Bulk(_)
                | Op::RunSql(_)
                | Op::SqlTransaction(_)
        )
    )
}

/// Whether the caller gets the size limits of a large write on the worker.
pub(in crate::decide) fn may_write_large(principal: Option<&Principal>) -> bool {
    !matches!(principal, Some(Principal::Anonymous))
}
