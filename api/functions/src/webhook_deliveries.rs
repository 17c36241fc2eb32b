//! Webhook deliveries: listing recent ones, sending a test event, and resending pending ones.

use std::time::Instant;

use aerodb_raft::ReadConsistency;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;
use uuid::Uuid;

use super::events::CallEvent;
use super::logs::{InvocationList, newest};
use super::node::{FunctionQuery, ask_everywhere};
use super::triggers::Trigger;
use super::webhook_requests::{AnswerBody, send_event};
use super::webhooks::{WebhookDocument, owner, webhook_in};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::outbox::JobOutcome;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

const ITEMS: u64 = 100;
const ITEMS_MAX: u64 = 1_000;

/// The result of a test delivery.
#[derive(Serialize, ToSchema)]
pub(crate) struct WebhookTrial {
    /// Whether the receiver returned a 2xx status.
    delivered: bool,
    /// The HTTP status of the response, or null if there was no response.
    status: Option<u16>,
    /// The beginning of the response body.
    answer: String,
    /// The reason the delivery failed.
    error: Option<String>,
    duration_ms: f64,
}

/// The webhook `name`, as new as it can be.
async fn find(state: &ApiState, caller: &Caller, name: &str) -> Result<WebhookDocument, Problem> {
    let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
    webhook_in(&view, name)?
        .ok_or_else(|| Problem::new(Code::NotFound, format!("webhook {name:?} not found")))
}

/// Lists a webhook's recent deliveries, including the responses to failed ones. Nodes keep them in
/// memory and retain failures longer.
#[utoipa::path(
    get, path = "/admin/webhooks/{name}/deliveries", tag = "functions", operation_id = "listWebhookDeliveries",
    params(
        ("name" = String, Path, description = "The webhook name"),
        ("limit" = Option<u64>, Query, description = "Maximum number of results (default 100, maximum 1000)"),
    ),
    responses(
        (status = 200, description = "The deliveries, oldest first. `request_id` is the event's `ce-id`", body = InvocationList),
        ProblemResponses,
    )
)]
pub(crate) async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    mut params: QueryParams,
) -> Result<Response, Problem> {
    let limit = params.take_number("limit", 1, ITEMS_MAX)?.unwrap_or(ITEMS);
    params.finish()?;
    find(&state, &caller, &name).await?;
    let limit = usize::try_from(limit).unwrap_or(1);
    let question =
        FunctionQuery::Invocations { function: owner(&name), since: String::new(), limit };
    let (answers, unanswered) = ask_everywhere(&state, question).await?;
    let all: Vec<_> = answers.into_iter().flat_map(|answer| answer.invocations).collect();
    let items = newest(all, limit, |one| &one.time);
    serialized(StatusCode::OK, &InvocationList { items, unanswered })
}

/// Sends a test event and returns the receiver's response. The event's `ce-type` is `aerodb.trial`,
/// and its body has the format of the webhook's first trigger.
#[utoipa::path(
    post, path = "/admin/webhooks/{name}/test", tag = "functions", operation_id = "testWebhook",
    params(("name" = String, Path, description = "The webhook name")),
    responses((status = 200, description = "The result, even if the delivery failed", body = WebhookTrial), ProblemResponses)
)]
pub(crate) async fn send_test(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    let webhook = find(&state, &caller, &name).await?;
    let headers = [
        ("ce-id", format!("trial-{}", Uuid::now_v7())),
        ("ce-type", "aerodb.trial".to_owned()),
        ("ce-source", format!("/admin/webhooks/{name}")),
    ];
    let time = aerodb_engine::rfc3339(state.now_ms());
    let body = trial_body(webhook.triggers.first(), &time);
    let event = CallEvent::cloud(&owner(&name), "trial", &headers, &body);
    let began = Instant::now();
    let trial = match send_event(&state, &name, &event, AnswerBody::OfAll).await {
        Ok(answer) => WebhookTrial {
            delivered: answer.error.is_none(),
            status: answer.status.map(|status| status.as_u16()),
            answer: answer.text,
            error: answer.error,
            duration_ms: 0.0,
        },
        Err(JobOutcome::Failed(error) | JobOutcome::Hopeless(error)) => WebhookTrial {
            delivered: false,
            status: None,
            answer: String::new(),
            error: Some(error),
            duration_ms: 0.0,
        },
        Err(JobOutcome::Done) => {
            return Err(Problem::internal("the test delivery returned no result"));
        }
    };
    let duration_ms = (began.elapsed().as_secs_f64() * 10_000.0).round() / 10.0;
    serialized(StatusCode::OK, &WebhookTrial { duration_ms, ..trial })
}

/// The body of a trial: as the trigger's own, about a document or user that does not exist.
fn trial_body(trigger: Option<&Trigger>, time: &str) -> Value {
    let insert = |schema: &str, table: &str| {
        let record = json!({ "id": "trial" });
        json!({ "type": "INSERT", "schema": schema, "table": table, "record": record, "old_record": null })
    };
    match trigger {
        Some(Trigger::Database { collection, .. }) => insert("public", collection),
        Some(Trigger::Signup {}) => insert("auth", "users"),
        Some(Trigger::Cron { .. }) | None => json!({ "scheduled_at": time }),
    }
}

/// Retries a webhook's pending changes immediately, skipping the backoff. Failed deliveries that no
/// longer block others are listed at `/admin/functions/webhook.{name}/failures`.
#[utoipa::path(
    post, path = "/admin/webhooks/{name}/resend", tag = "functions", operation_id = "resendToWebhook",
    params(("name" = String, Path, description = "The webhook name")),
    responses((status = 202, description = "The retry has started"), ProblemResponses)
)]
pub(crate) async fn resend(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    find(&state, &caller, &name).await?;
    // The node that leads follows the triggers.
    let question = FunctionQuery::SendAgain { function: owner(&name) };
    let (_, unanswered) = ask_everywhere(&state, question).await?;
    let leader = panics::of_cluster(state.handle().topology()).await.leader;
    if leader.is_some_and(|leader| unanswered.contains(&leader)) {
        let message = "the leader, which sends webhooks, did not respond: retry the request";
        return Err(Problem::new(Code::NodeUnanswered, message));
    }
    Ok(StatusCode::ACCEPTED.into_response())
}
