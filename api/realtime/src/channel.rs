//! A channel that a connection has joined.

use super::changes::ChangeSubscription;
use super::hub::{ChannelId, ChannelMembership};
use super::rights::ChannelRights;
use crate::position::{RENEWAL_MS, ResumePosition};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// Prefix of topics on the wire.
pub(super) const PREFIX: &str = "realtime:";

/// A channel that a connection has joined. Dropping it leaves the channel.
pub(super) struct JoinedChannel {
    /// The topic as the client sent it, including the prefix.
    pub(super) topic: String,
    /// The reference of the join message.
    pub(super) join_ref: Option<String>,
    pub(super) id: ChannelId,
    pub(super) caller: Caller,
    pub(super) rights: ChannelRights,
    pub(super) member: ChannelMembership,
    /// Whether broadcasts are acknowledged.
    pub(super) acknowledges: bool,
    /// The client's presence key.
    pub(super) presence_key: String,
    pub(super) changes: Option<ChangeSubscription>,
    /// Set if the client requested progress reports.
    pub(super) progress: Option<ResumePoint>,
}

/// The progress of a client that can resume after a disconnect.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ResumePoint {
    /// The client has all persistent messages up to this revision.
    pub(super) messages: Option<u64>,
    /// The last revision reported to the client.
    pub(super) told: u64,
    /// When the last position was signed, unless it was bare.
    pub(super) signed_ms: Option<u64>,
}

impl JoinedChannel {
    /// The position that lets the client resume after `revision`.
    pub(super) fn issue_position(&mut self, state: &ApiState, revision: u64) -> ResumePosition {
        let signed = self.changes.as_ref().and_then(|it| it.sign(state, &self.caller, revision));
        if let Some(progress) = &mut self.progress {
            progress.signed_ms = signed.map(|_| state.now_ms());
        }
        signed.unwrap_or(ResumePosition::bare(revision))
    }

    /// Has the position reported again before its signature gets old.
    pub(super) fn renew_position(&mut self, now_ms: u64) {
        if let Some(progress) = &mut self.progress
            && progress.signed_ms.is_some_and(|signed_ms| now_ms >= signed_ms + RENEWAL_MS)
        {
            progress.told = 0;
        }
    }

    /// Returns the revision up to which the client has everything, if it has not been reported yet.
    pub(super) fn unreported_revision(&mut self) -> Option<u64> {
        let progress = self.progress.as_mut()?;
        let changes = self.changes.as_ref().map(ChangeSubscription::since);
        let reached = match (changes, progress.messages) {
            (Some(changes), Some(messages)) => changes.min(messages),
            // The topic is persistent, and the client has not caught up on its messages.
            (Some(_), None) if self.member.is_persistent() => return None,
            (changes, messages) => changes.or(messages)?,
        };
        (reached > progress.told).then(|| {
            progress.told = reached;
            reached
        })
    }
}

/// Formats an error as the `reason` that is sent to the client.
pub(super) fn reason(problem: &Problem) -> String {
    match problem.code().status() {
        401 | 403 => format!("Unauthorized: {}", problem.detail()),
        _ => format!("{}: {}", problem.code().name(), problem.detail()),
    }
}
