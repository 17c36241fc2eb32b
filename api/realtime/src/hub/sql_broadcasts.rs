//! Delivers the messages that SQL has queued with `realtime.send`, after their commit.

use std::sync::{Arc, Weak};

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde::Deserialize;

use super::{ChannelHub, ChannelId, HubState, MessagePayload};
use aerodb_api_core::outbox::{JobOutcome, OutboxJob};
use aerodb_api_core::state::ApiState;

/// The hub of this node. The reference is weak because the hub owns the state that owns this.
#[derive(Default)]
struct RunningHub(Mutex<Weak<HubState>>);

/// The data of a job, as the engine stores it.
#[derive(Deserialize)]
struct QueuedBroadcast {
    topic: String,
    event: String,
    private: bool,
    /// JSON text.
    payload: String,
}

pub(super) fn register_hub(hub: &ChannelHub) {
    *hub.0.state.service::<RunningHub>().0.lock() = Arc::downgrade(&hub.0);
}

/// Broadcasts the message of a job. SQL has already checked that its caller can send it.
pub(crate) fn deliver_message(state: ApiState, job: OutboxJob) -> BoxFuture<'static, JobOutcome> {
    let hub = state.service::<RunningHub>().0.lock().upgrade().map(ChannelHub);
    async move {
        let Some(hub) = hub else {
            return JobOutcome::Failed("realtime is not running".to_owned());
        };
        let Ok(QueuedBroadcast { topic, event, private, payload }) =
            serde_json::from_value(job.data)
        else {
            return JobOutcome::Hopeless("the queued message cannot be decoded".to_owned());
        };
        let (channel, payload) =
            (ChannelId { topic, private }, MessagePayload::Json(payload.into()));
        match hub.broadcast(&channel, &event, payload).await {
            Ok(()) => JobOutcome::Done,
            Err(problem) if problem.status().is_client_error() => {
                JobOutcome::Hopeless(problem.detail().to_owned())
            }
            Err(problem) => JobOutcome::Failed(problem.detail().to_owned()),
        }
    }
    .boxed()
}
