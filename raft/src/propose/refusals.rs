//! Logs the leader's refusals with the ID of their request, which another node may have received.

use aerodb_proto::outcome::Result as CommandResult;
use aerodb_proto::{Command, Outcome};

/// A separate log target, so that it can be enabled without all other debug logs.
const LOG_TARGET: &str = "aerodb_raft::refusals";

/// Logs `outcome` if it is a refusal.
pub(super) fn log(command: &Command, outcome: &Outcome) {
    if let Some(CommandResult::Refusal(refusal)) = &outcome.result
        && !command.request_id.is_empty()
    {
        let (request_id, code) = (command.request_id.as_str(), refusal.code.as_str());
        tracing::debug!(
            target: LOG_TARGET,
            event = "write_refused",
            request_id,
            code,
            "the leader rejected a write"
        );
    }
}
