//! `/admin/secrets`: write-only environment variables that all functions share.

use std::collections::BTreeMap;

use aerodb_engine::StateView;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_proto::precondition::Kind as Condition;
use aerodb_raft::ReadConsistency;
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::ToSchema;

use super::manage::{VARIABLES_MAX, check_variable, parsed};
use super::record::{FunctionSettings, all};
use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};

/// All secrets are in one document, so that an invocation needs one read.
pub(crate) const SECRETS: SystemCollection =
    SystemCollection { name: "_function_secrets", indexes: &[], history_seconds: 0 };
const DOCUMENT_ID: &str = "shared";
/// The size of all values. Every invocation gets a copy.
const TOTAL_BYTES_MAX: usize = 256 << 10;
/// Attempts of a change that conflicts with others.
const ATTEMPTS_MAX: usize = 20;

#[derive(Default, Serialize, Deserialize)]
struct SecretsDocument {
    /// Zero until the first secret is set.
    #[serde(rename = "_revision", default, skip_serializing)]
    revision: u64,
    /// By name.
    secrets: BTreeMap<String, StoredSecret>,
}

#[derive(Serialize, Deserialize)]
struct StoredSecret {
    value: String,
    /// RFC 3339.
    updated_at: String,
}

/// A secret, without its value.
#[derive(Serialize, ToSchema)]
pub(crate) struct SecretInfo {
    name: String,
    /// When the value was last set.
    updated_at: String,
}

/// The secrets of all functions.
#[derive(Serialize, ToSchema)]
pub(crate) struct SecretList {
    items: Vec<SecretInfo>,
}

/// Changes to the secrets.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SecretsChange {
    /// Values by name. Null removes a secret, and omitted secrets are unchanged.
    #[schema(value_type = Object)]
    secrets: BTreeMap<String, Option<String>>,
}

/// A variable that deployed functions read, but that has no value for them.
#[derive(Debug)]
pub(crate) struct MissingSecret {
    /// The name of the variable.
    pub(crate) name: String,
    /// The names of the functions that lack it.
    pub(crate) functions: Vec<String>,
}

impl SecretsDocument {
    fn read(view: &StateView) -> Result<Self, Problem> {
        Ok(SECRETS.get::<Self>(view, DOCUMENT_ID)?.unwrap_or_default())
    }

    fn apply(&mut self, change: &SecretsChange, now_ms: u64) -> Result<(), Problem> {
        for (name, value) in &change.secrets {
            check_variable("secrets", name, value.as_deref())?;
            if let Some(value) = value {
                let updated_at = aerodb_engine::rfc3339(now_ms);
                self.secrets
                    .insert(name.clone(), StoredSecret { value: value.clone(), updated_at });
            } else {
                self.secrets.remove(name);
            }
        }
        let bytes: usize = self.secrets.values().map(|secret| secret.value.len()).sum();
        if self.secrets.len() > VARIABLES_MAX || bytes > TOTAL_BYTES_MAX {
            let detail = format!(
                "a cluster can have at most {VARIABLES_MAX} secrets with {TOTAL_BYTES_MAX} bytes \
                 in total: remove unused secrets, or set variables on single functions"
            );
            return Err(Problem::new(Code::TooLarge, detail));
        }
        Ok(())
    }

    fn respond(self, revision: u64) -> Result<Response, Problem> {
        let secrets = self.secrets.into_iter();
        let items =
            secrets.map(|(name, secret)| SecretInfo { name, updated_at: secret.updated_at });
        let response = serialized(StatusCode::OK, &SecretList { items: items.collect() })?;
        Ok(ReadRevision::revision(revision).add_to(response))
    }
}

/// The secrets together with a function's own variables, which take precedence.
pub(super) fn merge_variables(
    view: &StateView,
    settings: &FunctionSettings,
) -> Result<BTreeMap<String, String>, Problem> {
    let secrets = SecretsDocument::read(view)?.secrets.into_iter();
    let mut merged: BTreeMap<_, _> = secrets.map(|(name, secret)| (name, secret.value)).collect();
    merged.extend(settings.env.clone());
    Ok(merged)
}

/// The variables that active function versions require and lack, sorted by name.
pub(crate) fn list_missing_secrets(view: &StateView) -> Result<Vec<MissingSecret>, Problem> {
    let secrets = SecretsDocument::read(view)?.secrets;
    let mut missing: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for function in all(view)? {
        for name in &function.active()?.required_variables {
            if !secrets.contains_key(name) && !function.settings.env.contains_key(name) {
                missing.entry(name.clone()).or_default().push(function.name.clone());
            }
        }
    }
    Ok(missing.into_iter().map(|(name, functions)| MissingSecret { name, functions }).collect())
}

/// Lists the secrets that all functions share. Values are never returned.
#[utoipa::path(
    get, path = "/admin/secrets", tag = "functions", operation_id = "listSecrets",
    responses((status = 200, body = SecretList), ProblemResponses)
)]
pub(crate) async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    SecretsDocument::read(&view)?.respond(view.revision())
}

/// Sets and removes secrets atomically. Functions get them without a redeployment.
#[utoipa::path(
    patch, path = "/admin/secrets", tag = "functions", operation_id = "changeSecrets",
    request_body = SecretsChange,
    responses((status = 200, description = "All secrets", body = SecretList), ProblemResponses)
)]
pub(crate) async fn change(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> Result<Response, Problem> {
    let change: SecretsChange = parsed(&state, request).await?;
    let (set, removed): (Vec<&String>, Vec<&String>) =
        change.secrets.keys().partition(|name| change.secrets[*name].is_some());
    for _ in 0..ATTEMPTS_MAX {
        let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
        let mut document = SecretsDocument::read(&view)?;
        document.apply(&change, state.now_ms())?;
        let unchanged = match document.revision {
            0 => Condition::IfExists(false),
            revision => Condition::IfRevision(revision),
        };
        let write = SystemWrite::new().put(&SECRETS, DOCUMENT_ID, &document)?.when(unchanged);
        let detail = json!({ "set": set, "removed": removed });
        let write = with_audit_entry(write, &caller, "secrets_changed", "", detail)?;
        match state.write_as_service(write, Some(&caller)).await {
            Ok(outcome) => return document.respond(outcome.revision),
            Err(problem) if problem.code() == Code::Conflict => {}
            Err(problem) => return Err(problem),
        }
    }
    let detail = "the secrets are being changed concurrently: retry the request";
    Err(Problem::new(Code::Overloaded, detail))
}
