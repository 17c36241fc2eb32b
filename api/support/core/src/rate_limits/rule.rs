//! Rate limit rules, and how they are stored: one document per rule, with its name as the id.

use std::collections::BTreeMap;

use aerodb_engine::StateView;
use aerodb_engine::credential::AccessOperation;
use aerodb_engine::prepare::{SystemCollection, check_collection_name};
use aerodb_engine::view::ListQuery;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

use aerodb_api_http::error::Problem;

/// The collection of the rules.
pub const RATE_LIMITS: SystemCollection =
    SystemCollection { name: "_rate_limits", indexes: &[], history_seconds: 0 };
/// Maximum rules in a cluster.
pub const RULES_MAX: usize = 1_000;
const REQUESTS_MAX: u32 = 1_000_000;
const PERIOD_SECONDS_MAX: u32 = 86_400;
/// Bucket names are the longest targets.
const TARGET_BYTES_MAX: usize = 100;
/// The target that matches every name.
const ANY_TARGET: &str = "*";

/// Allows each user, API key or IP address a number of requests per period, on each node.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RateLimitRule {
    pub(super) kind: RateLimitKind,
    /// The name of the collection, RPC, function or bucket; `*` counts all of them together.
    pub(super) target: String,
    /// The operations to count, for collections and buckets. If empty, all operations count.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) operations: Vec<RateLimitOperation>,
    /// The callers that the rule applies to. If empty, it applies to all callers except service
    /// keys. Admins are never limited.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) callers: Vec<RateLimitCaller>,
    pub(super) per: RateLimitKey,
    /// Requests per period, 1 to 1,000,000. All may be used at once; they refill evenly.
    pub(super) requests: u32,
    /// The length of the period in seconds, 1 to 86,400.
    pub(super) period_seconds: u32,
}

/// The type of resource that a rule protects. `rpc` covers stored queries and functions, and
/// `function` covers only functions. Both apply on every route that calls the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum RateLimitKind {
    Collection,
    Rpc,
    Function,
    Bucket,
}

/// An operation on documents or files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum RateLimitOperation {
    Select,
    Insert,
    Update,
    Delete,
}

/// A class of callers. Publishable keys are `anonymous`; S3 keys are `scoped_key`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum RateLimitCaller {
    Anonymous,
    User,
    ScopedKey,
    ServiceKey,
}

/// The key by which requests are counted. If a caller has no such key, its user, its secret key or
/// its IP address is used instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum RateLimitKey {
    User,
    ApiKey,
    Ip,
}

impl From<AccessOperation> for RateLimitOperation {
    fn from(operation: AccessOperation) -> Self {
        match operation {
            AccessOperation::Select => Self::Select,
            AccessOperation::Insert => Self::Insert,
            AccessOperation::Update => Self::Update,
            AccessOperation::Delete => Self::Delete,
        }
    }
}

impl RateLimitRule {
    /// Checks that the rule can be stored under `name`.
    ///
    /// # Errors
    /// If a field is invalid.
    pub fn validate(&self, name: &str) -> Result<(), Problem> {
        const NAME: &str = "1 to 64 letters, digits, `_` and `-`, beginning with a letter";
        if check_collection_name(name).is_err() {
            return Err(Problem::parameter("name", format!("expected {NAME}")));
        }
        let target = self.target.as_str();
        let is_name = if self.kind == RateLimitKind::Collection {
            check_collection_name(target).is_ok()
        } else {
            (1..=TARGET_BYTES_MAX).contains(&target.len())
                && !target.chars().any(|c| c == '/' || c.is_control())
        };
        if target != ANY_TARGET && !is_name {
            let message = "expected the name of a collection, RPC, function or bucket, or `*`";
            return Err(Problem::parameter("/target", message));
        }
        let is_call = matches!(self.kind, RateLimitKind::Rpc | RateLimitKind::Function);
        if is_call && !self.operations.is_empty() {
            let message = "only rules for collections and buckets have operations";
            return Err(Problem::parameter("/operations", message));
        }
        for (path, value, max) in [
            ("/requests", self.requests, REQUESTS_MAX),
            ("/period_seconds", self.period_seconds, PERIOD_SECONDS_MAX),
        ] {
            if !(1..=max).contains(&value) {
                return Err(Problem::parameter(path, format!("expected 1 to {max}, got {value}")));
            }
        }
        Ok(())
    }

    pub(super) fn applies_to(&self, caller: RateLimitCaller) -> bool {
        if self.callers.is_empty() {
            caller != RateLimitCaller::ServiceKey
        } else {
            self.callers.contains(&caller)
        }
    }

    /// Whether the rule counts one of `operations` on `target`; `None` stands for every target.
    pub(super) fn covers(
        &self,
        kind: RateLimitKind,
        target: Option<&str>,
        operations: &[AccessOperation],
    ) -> bool {
        // Every function can also be called as an RPC.
        let is_kind =
            self.kind == kind || (self.kind, kind) == (RateLimitKind::Rpc, RateLimitKind::Function);
        let is_counted = |operation: &AccessOperation| {
            self.operations.contains(&RateLimitOperation::from(*operation))
        };
        is_kind
            && (self.target == ANY_TARGET || target.is_none_or(|target| target == self.target))
            && (self.operations.is_empty() || operations.iter().any(is_counted))
    }
}

/// All rules in `view`, by name.
///
/// # Errors
/// If the state cannot be read.
pub fn read_rules(view: &StateView) -> Result<BTreeMap<String, RateLimitRule>, Problem> {
    let mut rules = BTreeMap::new();
    let Some(collection) = view.system_collection(RATE_LIMITS.name) else { return Ok(rules) };
    let mut query = ListQuery::of(RULES_MAX);
    loop {
        let page = view.list(&collection, &query, &|| false)?;
        for document in &page.items {
            let mut fields: Map<String, Value> =
                serde_json::from_slice(document).map_err(Problem::internal)?;
            let name = fields.get("id").and_then(Value::as_str).unwrap_or_default().to_owned();
            fields.retain(|field, _| field != "id" && !field.starts_with('_'));
            let rule = serde_json::from_value(Value::Object(fields)).map_err(Problem::internal)?;
            rules.insert(name, rule);
        }
        // Concurrent requests can create a few rules more than the maximum.
        query.cursor = page.next_cursor;
        if query.cursor.is_none() {
            return Ok(rules);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn rule(field: &str, value: Value) -> RateLimitRule {
        let mut rule = json!({
            "kind": "collection", "target": "notes", "operations": ["insert"], "per": "user",
            "requests": 10, "period_seconds": 60,
        });
        rule[field] = value;
        serde_json::from_value(rule).unwrap()
    }

    #[test]
    fn rate_limit_rules_are_validated() {
        for (field, value, path) in [
            ("target", json!("_users"), "/target"),
            ("target", json!("note*"), "/target"),
            ("kind", json!("function"), "/operations"),
            ("requests", json!(0), "/requests"),
            ("period_seconds", json!(86_401), "/period_seconds"),
        ] {
            let problem = rule(field, value).validate("a").unwrap_err();
            assert_eq!(problem.mistakes()[0].path, path);
        }
        let valid = rule("target", json!("*"));
        valid.validate("a").unwrap();
        assert!(valid.validate("a b").is_err());
    }
}
