//! What alerts need from other services. Services do not import each other, so the `api` crate
//! passes these functions in.

use std::sync::OnceLock;

use aerodb_telemetry::metrics::{MetricQuery, MetricQueryError, MetricSeries};
use futures::future::BoxFuture;
use serde_json::Value;

use aerodb_api_core::outbox::JobOutcome;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

type MetricResult = Result<(Vec<MetricSeries>, Vec<u64>), MetricQueryError>;
type MetricReader = for<'a> fn(&'a ApiState, &'a MetricQuery) -> BoxFuture<'a, MetricResult>;
type MailSender =
    for<'a> fn(&'a ApiState, &'a str, &'a str, &'a str, &'a str) -> BoxFuture<'a, JobOutcome>;
type WebhookSender =
    for<'a> fn(&'a ApiState, &'a str, &'a str, &'a str, &'a Value) -> BoxFuture<'a, JobOutcome>;
type WebhookProbe = for<'a> fn(&'a ApiState, &'a str) -> BoxFuture<'a, Result<(), String>>;

/// The metric history and the channels that deliver notifications.
pub struct AlertDependencies {
    /// Queries the metric history of all nodes. Also returns the nodes that did not respond.
    pub query_metrics: MetricReader,
    /// Sends an email, given its ID, recipient, subject and text.
    pub send_mail: MailSender,
    /// Sends a signed webhook request, given its URL, secret, ID and body.
    pub send_webhook: WebhookSender,
    /// Checks that the webhook receiver at a URL responds.
    pub reach_webhook: WebhookProbe,
    /// Validates the URL of a webhook.
    pub check_webhook_url: fn(&str) -> Result<(), Problem>,
    /// Validates the signing secret of a webhook.
    pub check_webhook_secret: fn(&str) -> Result<(), Problem>,
}

type DependencySlot = OnceLock<&'static AlertDependencies>;

/// Sets the dependencies of this node. Call it before any route, task or outbox job of alerts runs.
pub fn set_dependencies(state: &ApiState, dependencies: &'static AlertDependencies) {
    state.service::<DependencySlot>().get_or_init(|| dependencies);
}

pub(crate) fn get_dependencies(state: &ApiState) -> &'static AlertDependencies {
    let slot = state.service::<DependencySlot>();
    slot.get().copied().expect("`set_dependencies` is called at startup")
}
