//! Alerts: rules over metrics, and notifications when an alert fires or resolves.
//!
//! - [`rule`]: the definition of a rule
//! - [`evaluate`]: evaluates a rule against the metric history of all nodes, so that a new leader
//!   reaches the same result and no pending alert is lost
//! - [`watch`]: the leader fires and resolves alerts. Notifications are enqueued in the write that
//!   changes the alert, so each is delivered at least once, always with the same ID.
//! - [`without_leader`]: a node without a leader sends an alert on its own
//! - [`message`]: emails and signed webhooks; [`slack`]: the payload for chat services
//! - [`delivery`]: sends queued notifications and reports failures
//! - [`warnings`]: rules that name receivers that do not exist
//! - [`manage`]: the routes; [`project`]: rules and receivers as project files

mod defaults;
mod delivery;
mod evaluate;
pub(crate) mod manage;
mod message;
mod project;
mod records;
mod recovering_peers;
mod rule;
mod slack;
mod unreachable_peers;
mod warnings;
mod watch;
mod without_leader;

use aerodb_api_core::outbox::JobHandler;
use aerodb_api_core::state::ApiState;
pub(crate) use project::AlertsProject;

/// Has this node evaluate the rules while it leads, and tell when nobody does.
pub(crate) fn start(state: &ApiState) {
    tokio::spawn(watch::run(state.clone()));
    tokio::spawn(without_leader::run(state.clone()));
}

/// The outbox jobs that send notifications.
pub(crate) fn outbox_jobs() -> [(&'static str, JobHandler); 1] {
    [(message::ALERT, delivery::send_queued)]
}
