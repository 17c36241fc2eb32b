//! Alerts: rules over metrics, and notifications when an alert fires or resolves.
//!
//! - `rule`: the definition of a rule
//! - `evaluate`: evaluates a rule against the metric history of all nodes, so that a new leader
//!   reaches the same result and no pending alert is lost
//! - `watch`: the leader fires and resolves alerts. Notifications are enqueued in the write that
//!   changes the alert, so each is delivered at least once, always with the same ID.
//! - `without_leader`: a node without a leader sends an alert on its own
//! - `message`: emails and signed webhooks; `slack`: the payload for chat services
//! - `delivery`: sends queued notifications and reports failures
//! - `warnings`: rules that name receivers that do not exist
//! - `manage`: the routes; `project`: rules and receivers as project files
//! - [`AlertDependencies`]: what alerts need from other services

// This crate is not part of the replicated state machine, so it may read the clock and generate
// random values.
#![allow(clippy::disallowed_methods)]

mod defaults;
mod delivery;
mod dependencies;
mod evaluate;
mod manage;
mod message;
mod peer_states;
mod project;
mod records;
mod rule;
mod slack;
mod unreachable_peers;
mod warnings;
mod watch;
mod without_leader;

use aerodb_api_core::outbox::JobHandler;
use aerodb_api_core::state::ApiState;
pub use dependencies::{AlertDependencies, set_dependencies};
pub use manage::admin_routes;
pub use project::AlertsProject;

/// The system collections that this crate declares.
pub const SYSTEM_COLLECTIONS: &[aerodb_engine::prepare::SystemCollection] =
    &[records::RULES, records::RECEIVERS, records::SILENCES, records::ALERTS];

/// Starts the tasks that evaluate rules on the leader and report the loss of a leader.
pub fn start(state: &ApiState) {
    tokio::spawn(watch::run(state.clone()));
    tokio::spawn(without_leader::run(state.clone()));
}

/// The outbox jobs that send notifications.
pub fn outbox_jobs() -> [(&'static str, JobHandler); 1] {
    [(message::ALERT, delivery::send_queued)]
}
