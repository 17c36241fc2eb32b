//! Warnings about rules that name receivers that do not exist. Such rules are accepted, because the
//! receiver may be created later.

use axum::response::Response;
use http::StatusCode;
use serde::Serialize;
use utoipa::ToSchema;

use super::records::AlertReceiver;
use super::rule::AlertRule;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::serialized;

/// Problems with a change that was saved nevertheless.
#[derive(Serialize, ToSchema)]
pub(crate) struct AlertWarnings {
    warnings: Vec<String>,
}

/// Returns a warning if the rule names receivers that are not among `receivers`.
pub(super) fn describe_unknown_receivers(
    name: &str,
    rule: &AlertRule,
    receivers: &[AlertReceiver],
) -> Option<String> {
    let is_unknown = |wanted: &&String| receivers.iter().all(|known| known.name != **wanted);
    let unknown: Vec<&String> = rule.receivers.iter().filter(is_unknown).collect();
    if unknown.is_empty() {
        return None;
    }
    let effect = if unknown.len() == rule.receivers.len() { ", so it notifies nobody" } else { "" };
    Some(format!(
        "rule {name:?} names the unknown receivers {unknown:?}{effect}; create them or correct the \
         rule's `receivers`"
    ))
}

/// Replaces the empty response of a write with one that lists `warnings`, if there are any.
pub(super) fn add_warnings(written: Response, warnings: Vec<String>) -> Result<Response, Problem> {
    if warnings.is_empty() {
        return Ok(written);
    }
    let mut response = serialized(StatusCode::OK, &AlertWarnings { warnings })?;
    response.headers_mut().extend(written.headers().clone());
    Ok(response)
}
