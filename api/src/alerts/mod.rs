//! Alerts: rules over metrics, and messages when one holds.
//!
//! - [`rule`]: what a rule is, and the ones that are there from the start
//! - [`evaluate`]: whether it holds, by the past metrics of all nodes. So a new leader comes to the
//!   same answer as the one before, and nothing pending is lost with it.
//! - [`watch`]: the leader begins and ends alerts. A message is enqueued in the write that begins
//!   an alert, and therefore sent once.
//! - [`without_leader`]: a node that knows no leader tells that by itself
//! - [`message`]: mails and signed webhooks
//! - [`manage`]: the routes; [`project`]: rules and receivers as files

mod defaults;
mod evaluate;
pub(crate) mod manage;
mod message;
mod project;
mod records;
mod recovering_peers;
mod rule;
mod unreachable_peers;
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

/// What has to be sent.
pub(crate) fn outbox_jobs() -> [(&'static str, JobHandler); 1] {
    [(message::ALERT, message::send)]
}
