//! Hands a change trigger over to a new leader without repeating calls.
//!
//! The former leader finishes its calls and saves its position. The new leader waits for that
//! before it reads the position, so the leadership transfer itself never waits for a receiver.
//!
//! A trigger's *position* is the stored record of how far it has read the change feed. The ID of
//! that record identifies the trigger between nodes.

use std::time::Duration;

use aerodb_raft::MessageError;
use bytes::Bytes;
use tokio::time::{sleep, timeout};

use super::node::FunctionHost;
use aerodb_api_core::state::ApiState;

/// A request under this topic has the ID of a trigger's position.
const TOPIC: &str = "functions/trigger-handover";
/// The response of a node that still runs the trigger.
const RUNNING: &str = "running";
/// How long a former leader waits for its calls.
pub(super) const FINISH_TIME_MAX: Duration = Duration::from_secs(30);
/// How long a new leader waits for the former one, which also has to save its position.
const RELEASE_TIME_MAX: Duration = Duration::from_secs(35);
/// A node that does not respond within this time is assumed to have crashed.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Tells other nodes whether this one runs a trigger.
pub(super) async fn serve_requests(state: ApiState) {
    let mut inbox = state.messages().inbox(TOPIC);
    while let Some(request) = inbox.next().await {
        let position = String::from_utf8_lossy(&request.body);
        let is_running = FunctionHost::of(&state).receivers.contains(&position);
        request.answer(if is_running { RUNNING } else { "" });
    }
}

/// Waits until no reachable node runs the trigger whose position has the ID `position`.
pub(super) async fn wait_for_release(state: &ApiState, position: &str) {
    let may_be_running = |response: &Result<Bytes, MessageError>| match response {
        Ok(body) => body == RUNNING,
        Err(error) => matches!(error, MessageError::Busy(_)),
    };
    let messages = state.messages();
    let released = async {
        loop {
            let responses =
                messages.ask_others(TOPIC, position.to_owned(), RESPONSE_TIME_MAX).await;
            if !responses.values().any(may_be_running) {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    if timeout(RELEASE_TIME_MAX, released).await.is_err() {
        tracing::warn!(position, "another node still runs a trigger; some calls may be repeated");
    }
}
