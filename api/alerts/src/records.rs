//! What is stored of alerts: rules of operators, receivers, silences, and the alerts themselves.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_engine::StateView;
use aerodb_engine::filter::Filter;
use aerodb_engine::json;
use aerodb_engine::order::SortOrder;
use aerodb_engine::prepare::SystemCollection;
use aerodb_engine::view::ListQuery;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use utoipa::ToSchema;

use super::defaults;
use super::evaluate::AlertLabels;
use super::rule::{AlertRule, AlertSeverity};
use aerodb_api_core::access::TypedCollection;
use aerodb_api_http::error::Problem;

/// Rules of operators, by name. One that is there from the start is replaced by its name.
pub(super) const RULES: SystemCollection =
    SystemCollection { name: "_alert_rules", indexes: &[], history_seconds: 0 };
/// Who is told, by name.
pub(super) const RECEIVERS: SystemCollection =
    SystemCollection { name: "_alert_receivers", indexes: &[], history_seconds: 0 };
/// Until when nobody is told, by rule.
pub(super) const SILENCES: SystemCollection =
    SystemCollection { name: "_alert_silences", indexes: &[], history_seconds: 0 };
/// Alerts: active ones by what they are about, and ended ones for 90 days.
pub(super) const ALERTS: SystemCollection = SystemCollection {
    name: "_alerts",
    indexes: &[
        r#"{"name":"began","fields":["began_at"]}"#,
        r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#,
    ],
    history_seconds: 0,
};

/// Documents of each of these collections, at most.
pub(super) const DOCUMENTS_MAX: usize = 1_000;
const KEPT_MS: u64 = 90 * 86_400_000;

/// Somebody who is told.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct AlertReceiver {
    #[serde(rename = "id", default, skip_serializing)]
    pub(super) name: String,
    /// A mail goes here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) email: Option<String>,
    /// A signed webhook goes here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) url: Option<String>,
    /// With it the receiver checks the webhook's signature.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) secret: Option<String>,
    /// The webhook's payload format, if it is not the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) format: Option<WebhookFormat>,
}

/// An alternative payload format for a webhook.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = AlertWebhookFormat)]
pub(crate) enum WebhookFormat {
    /// Only the fields of a Slack incoming webhook.
    Slack,
}

impl AlertReceiver {
    /// Rejects a `format` without a URL.
    pub(super) fn check_format(&self) -> Result<(), Problem> {
        if self.format.is_some() && self.url.is_none() {
            return Err(Problem::parameter("/format", "applies only to a receiver with a `url`"));
        }
        Ok(())
    }
}

/// Until when nobody is told of a rule.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct AlertSilence {
    #[serde(rename = "id", default, skip_serializing)]
    pub(super) rule: String,
    pub(super) until_ms: u64,
}

/// An alert.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Alert)]
pub(crate) struct AlertRecord {
    /// The name of its rule.
    pub(super) rule: String,
    pub(super) severity: AlertSeverity,
    /// A description of the problem.
    pub(super) summary: String,
    /// The recommended action.
    pub(super) advice: String,
    /// The labels that identify the alert, such as `node`.
    pub(super) labels: AlertLabels,
    /// When the alert fired, in RFC 3339 format.
    pub(super) began_at: String,
    /// When the alert was resolved, in RFC 3339 format. Absent while it is firing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) ended_at: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expires_at: Option<String>,
}

/// The document of an alert that is firing.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct FiringAlert {
    #[serde(rename = "_revision", default, skip_serializing)]
    pub(super) revision: u64,
    /// The receivers for which a notification has been enqueued. Early releases omit it, and the
    /// rule's receivers are then assumed to have been notified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) notified: Option<BTreeSet<String>>,
    #[serde(flatten)]
    pub(super) alert: AlertRecord,
}

impl AlertRecord {
    /// An alert of `rule`, which begins now.
    pub(super) fn begin(
        name: &str,
        rule: &AlertRule,
        labels: &AlertLabels,
        value: f64,
        now_ms: u64,
    ) -> Self {
        Self {
            rule: name.to_owned(),
            severity: rule.severity,
            summary: rule.summary_of(labels, value),
            advice: rule.advice.clone(),
            labels: labels.clone(),
            began_at: aerodb_engine::rfc3339(now_ms),
            ended_at: None,
            expires_at: None,
        }
    }

    /// The same once it is over.
    pub(super) fn end(self, now_ms: u64) -> Self {
        Self {
            ended_at: Some(aerodb_engine::rfc3339(now_ms)),
            expires_at: Some(aerodb_engine::rfc3339(now_ms + KEPT_MS)),
            ..self
        }
    }

    /// The id of the active alert about these labels: there is one of each.
    pub(super) fn id(rule: &str, labels: &AlertLabels) -> String {
        let mut hash = Sha256::new();
        for part in std::iter::once(rule).chain(labels.iter().flat_map(|(a, b)| [&**a, &**b])) {
            hash.update(part.len().to_le_bytes());
            hash.update(part);
        }
        let hash = hash.finalize();
        hex::encode(&hash[..16])
    }
}

/// All documents of `collection`.
pub(super) fn all<T: DeserializeOwned>(
    view: &StateView,
    collection: &SystemCollection,
) -> Result<Vec<T>, Problem> {
    collection.list(view, &ListQuery::of(DOCUMENTS_MAX))
}

/// The rules of operators, by name.
pub(super) fn own_rules(view: &StateView) -> Result<BTreeMap<String, AlertRule>, Problem> {
    #[derive(Deserialize)]
    struct StoredRule {
        id: String,
        rule: AlertRule,
    }
    let own: Vec<StoredRule> = all(view, &RULES)?;
    Ok(own.into_iter().map(|stored| (stored.id, stored.rule)).collect())
}

/// All rules: those from the start, and those of operators in their place.
pub(super) fn rules(view: &StateView) -> Result<BTreeMap<String, AlertRule>, Problem> {
    let mut rules = defaults::rules().clone();
    rules.extend(own_rules(view)?);
    Ok(rules)
}

/// The firing or the resolved alerts, newest first.
pub(super) fn alerts<T: DeserializeOwned>(
    view: &StateView,
    is_active: bool,
) -> Result<Vec<T>, Problem> {
    let there = json::Value::Object(vec![("$exists".to_owned(), (!is_active).into())]);
    let filter = json::Value::Object(vec![("ended_at".to_owned(), there)]);
    let query = ListQuery {
        filter: Some(Filter::parse(&filter).map_err(Problem::internal)?),
        order: SortOrder::parse("began_at.desc").map_err(Problem::internal)?,
        ..ListQuery::of(DOCUMENTS_MAX)
    };
    ALERTS.list(view, &query)
}
