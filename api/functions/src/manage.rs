//! `/admin/functions`: lists functions, changes how they may be called, and rolls them back.

use std::collections::BTreeMap;

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto::precondition::Kind as Condition;
use aerodb_raft::ReadConsistency;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::json;
use utoipa::ToSchema;

use super::activity::CallTotals;
use super::content;
use super::node::{FunctionQuery, ask_everywhere, load_everywhere, read};
use super::record::{
    FUNCTIONS, FunctionAccess, FunctionDocument, FunctionKind, LimitOverrides, all, function_in,
    function_not_found,
};
use super::triggers::{self, Trigger, TriggerInfo};
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body;
use aerodb_api_core::request::params::{NoQuery, QueryParams};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized, typed, untrusted};

/// Bytes of a change.
const BODY_BYTES_MAX: usize = 256 << 10;
pub(super) const VARIABLES_MAX: usize = 200;
const VARIABLE_BYTES_MAX: usize = 32 << 10;
/// Variables that every function has.
const RESERVED: [&str; 2] = ["SUPABASE_", "AERODB_FUNCTION_"];

/// A function.
#[derive(Serialize, ToSchema)]
#[schema(as = Function)]
pub(crate) struct FunctionInfo {
    name: String,
    /// The active version.
    version: u64,
    kind: FunctionKind,
    /// The size of the active version in bytes.
    size: u64,
    access: FunctionAccess,
    /// The names of the environment variables. Values are never returned.
    env: Vec<String>,
    /// The effective limits.
    #[schema(value_type = Object)]
    limits: BTreeMap<&'static str, u64>,
    /// The hosts that the function can connect to. Null allows all public hosts.
    allowed_hosts: Option<Vec<String>>,
    triggers: Vec<TriggerInfo>,
    /// The versions, newest first.
    versions: Vec<VersionInfo>,
    created_at: String,
    updated_at: String,
    /// Totals across all nodes since each node started.
    #[serde(skip_serializing_if = "Option::is_none")]
    stats: Option<CallTotals>,
}

/// A version of a function.
#[derive(Serialize, ToSchema)]
#[schema(as = FunctionVersion)]
pub(crate) struct VersionInfo {
    version: u64,
    kind: FunctionKind,
    size: u64,
    /// The BLAKE3 digest of the deployed code.
    digest: String,
    deployed_at: String,
}

/// A list of functions.
#[derive(Serialize, ToSchema)]
#[schema(as = Functions)]
pub(crate) struct FunctionList {
    items: Vec<FunctionInfo>,
    /// Always null, because the list is not paginated.
    next_cursor: Option<String>,
    revision: u64,
    /// Nodes that did not respond. Their statistics are not included.
    unanswered: Vec<u64>,
}

/// Changes to a function. Omitted fields are unchanged.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct FunctionChange {
    /// `public`, `key`, `user`, or a list of roles.
    #[serde(default)]
    access: Option<FunctionAccess>,
    /// Environment variables to set. A null value removes a variable, and omitted variables are
    /// unchanged.
    #[serde(default)]
    #[schema(value_type = Option<Object>)]
    env: Option<BTreeMap<String, Option<String>>>,
    /// The complete set of limits that differ from the defaults.
    #[serde(default)]
    limits: Option<LimitOverrides>,
    /// Allowed hosts, such as `api.example.com` or `*.example.com`. Null allows all public hosts.
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<Vec<String>>)]
    allowed_hosts: Option<Option<Vec<String>>>,
    /// The complete list of triggers. Unchanged triggers keep their position.
    #[serde(default)]
    triggers: Option<Vec<Trigger>>,
}

/// The version to roll back to.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = FunctionRollback)]
pub(crate) struct RollbackRequest {
    /// Defaults to the version before the active one.
    version: Option<u64>,
}

/// Tells a member that is null from one that is missing.
fn present<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Option<Vec<String>>>, D::Error> {
    Option::deserialize(deserializer).map(Some)
}

fn shown(
    function: FunctionDocument,
    places: &triggers::TriggerPositions,
    now: (&StateView, u64),
    stats: Option<CallTotals>,
) -> Result<FunctionInfo, Problem> {
    let active = function.active()?.clone();
    let triggers = function.settings.triggers.iter();
    let triggers = triggers.map(|trigger| places.show(now, &function.name, trigger));
    let triggers = triggers.collect::<Result<_, _>>()?;
    let versions = function.versions.into_iter().rev().map(|version| VersionInfo {
        version: version.version,
        kind: version.kind,
        size: version.size,
        digest: version.digest,
        deployed_at: version.deployed_at,
    });
    Ok(FunctionInfo {
        name: function.name,
        version: active.version,
        kind: active.kind,
        size: active.size,
        access: function.settings.access,
        env: function.settings.env.into_keys().collect(),
        limits: function.settings.limits.effective_limits(),
        allowed_hosts: function.settings.allowed_hosts,
        triggers,
        versions: versions.collect(),
        created_at: function.created_at,
        updated_at: function.updated_at,
        stats,
    })
}

/// Lists functions with their invocation statistics.
#[utoipa::path(
    get, path = "/admin/functions", tag = "functions", operation_id = "listFunctions",
    responses((status = 200, body = FunctionList), ProblemResponses)
)]
pub(crate) async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let (answers, unanswered) = ask_everywhere(&state, FunctionQuery::Totals).await?;
    let mut sums: BTreeMap<String, CallTotals> = BTreeMap::new();
    for (name, totals) in answers.into_iter().flat_map(|answer| answer.totals) {
        sums.entry(name).or_default().add(&totals);
    }
    let (places, now) = (triggers::TriggerPositions::of(&view)?, (&*view, state.now_ms()));
    let items = all(&view)?.into_iter().map(|function| {
        let totals = sums.remove(&function.name).unwrap_or_default();
        shown(function, &places, now, Some(totals))
    });
    let functions = FunctionList {
        items: items.collect::<Result<_, _>>()?,
        next_cursor: None,
        revision: view.revision(),
        unanswered,
    };
    serialized(StatusCode::OK, &functions)
}

/// Retrieves a function, including its versions and access settings.
#[utoipa::path(
    get, path = "/admin/functions/{name}", tag = "functions", operation_id = "getFunction",
    params(("name" = String, Path, description = "The function name")),
    responses((status = 200, body = FunctionInfo), ProblemResponses)
)]
pub(crate) async fn show(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let function = function_in(&view, &name)?.ok_or_else(|| function_not_found(&name))?;
    let (places, now) = (triggers::TriggerPositions::of(&view)?, (&*view, state.now_ms()));
    let found = shown(function, &places, now, None)?;
    Ok(ReadRevision::revision(view.revision()).add_to(serialized(StatusCode::OK, &found)?))
}

/// Updates a function's access settings, environment variables, limits, allowed hosts and triggers.
#[utoipa::path(
    patch, path = "/admin/functions/{name}", tag = "functions", operation_id = "changeFunction",
    params(("name" = String, Path, description = "The function name")), request_body = FunctionChange,
    responses((status = 200, description = "The updated function", body = FunctionInfo), ProblemResponses)
)]
pub(crate) async fn change(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    let change: FunctionChange = parsed(&state, request).await?;
    let view = state.read(&caller, ReadConsistency::Linearizable).await?.0;
    let mut function = function_in(&view, &name)?.ok_or_else(|| function_not_found(&name))?;
    let mut write = SystemWrite::new();
    let changed = change.names();
    let former = function.settings.clone();
    let settings = &mut function.settings;
    if let Some(access) = change.access {
        settings.access = access;
    }
    if let Some(env) = change.env {
        change_variables(&mut settings.env, env)?;
    }
    if let Some(limits) = change.limits {
        limits.check()?;
        settings.limits = limits;
    }
    if let Some(allowed_hosts) = change.allowed_hosts {
        let lower = |hosts: Vec<String>| {
            hosts.iter().map(|host| host.trim().to_ascii_lowercase()).collect()
        };
        settings.allowed_hosts = allowed_hosts.map(lower);
    }
    if let Some(wanted) = change.triggers {
        triggers::check(&view, &wanted)?;
        write = triggers::replace_triggers(write, &view, &name, &wanted, state.now_ms())?;
        settings.triggers = wanted;
    }
    let mut detail = json!({ "settings": changed });
    // Settings steer the code: a variable may hold the URL that receives its service key. All
    // versions share them, so a rollback must not bring owner rights back.
    if !caller.is_owner() && !function.settings.has_same_inputs(&former) {
        detail["rights_lowered"] = json!(function.lower_rights(|_| true));
    }
    let write = with_audit_entry(
        function.put_if_unchanged(write)?,
        &caller,
        "function_changed",
        &name,
        detail,
    )?;
    let outcome = state.write_as_service(write, Some(&caller)).await?;
    let view =
        state.read(&caller, ReadConsistency::Session { min_revision: outcome.revision }).await?.0;
    let function = function_in(&view, &name)?.ok_or_else(|| function_not_found(&name))?;
    let (places, now) = (triggers::TriggerPositions::of(&view)?, (&*view, state.now_ms()));
    let found = shown(function, &places, now, None)?;
    Ok(ReadRevision::revision(outcome.revision).add_to(serialized(StatusCode::OK, &found)?))
}

impl FunctionChange {
    /// The settings that it changes.
    fn names(&self) -> Vec<&'static str> {
        let all = [
            ("access", self.access.is_some()),
            ("env", self.env.is_some()),
            ("limits", self.limits.is_some()),
            ("allowed_hosts", self.allowed_hosts.is_some()),
            ("triggers", self.triggers.is_some()),
        ];
        all.into_iter().filter_map(|(name, is_given)| is_given.then_some(name)).collect()
    }
}

pub(super) fn change_variables(
    env: &mut BTreeMap<String, String>,
    change: BTreeMap<String, Option<String>>,
) -> Result<(), Problem> {
    for (name, value) in change {
        check_variable("env", &name, value.as_deref())?;
        match value {
            Some(value) => drop(env.insert(name, value)),
            None => drop(env.remove(&name)),
        }
    }
    if env.len() > VARIABLES_MAX {
        return Err(refuse_variable("env", "", "a function can have at most 200 variables"));
    }
    Ok(())
}

/// Validates a variable in the member `field` of a request.
pub(super) fn check_variable(field: &str, name: &str, value: Option<&str>) -> Result<(), Problem> {
    let is_valid_name = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && name.len() <= 128
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    let message = if !is_valid_name {
        "a variable name can contain only letters, digits and `_`, and cannot start with a digit"
    } else if RESERVED.iter().any(|reserved| name.starts_with(reserved)) {
        "this variable name is reserved: choose another name"
    } else if value.is_some_and(|value| value.len() > VARIABLE_BYTES_MAX) {
        "the value cannot exceed 32 KiB"
    } else {
        return Ok(());
    };
    Err(refuse_variable(field, name, message))
}

fn refuse_variable(field: &str, name: &str, message: &str) -> Problem {
    let name: String = name.chars().take(100).collect();
    Problem::new(Code::InvalidParameter, format!("{field}/{name}: {message}"))
        .with_mistake(format!("/{field}/{name}"), message)
}

/// Rolls a function back to an earlier version.
#[utoipa::path(
    post, path = "/admin/functions/{name}/rollback", tag = "functions", operation_id = "rollBackFunction",
    params(("name" = String, Path, description = "The function name")), request_body = RollbackRequest,
    responses((status = 200, description = "The updated function", body = FunctionInfo), ProblemResponses)
)]
pub(crate) async fn roll_back(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    let RollbackRequest { version } = parsed(&state, request).await?;
    let view = state.read(&caller, ReadConsistency::Linearizable).await?.0;
    let mut function = function_in(&view, &name)?.ok_or_else(|| function_not_found(&name))?;
    let before = || {
        function.versions.iter().rev().map(|one| one.version).find(|one| *one < function.version)
    };
    let wanted = version.or_else(before).ok_or_else(|| {
        Problem::new(
            Code::FunctionNotFound,
            format!("function {name:?} has no version earlier than version {}", function.version),
        )
    })?;
    load_everywhere(&state, &function.name, function.version(wanted)?).await?;
    let mut detail = json!({ "version": wanted });
    // An owner may have replaced that version because it was unsafe.
    if !caller.is_owner() && wanted != function.version {
        detail["rights_lowered"] = json!(function.lower_rights(|version| version == wanted));
    }
    function.version = wanted;
    let write = function.put_if_unchanged(SystemWrite::new())?;
    let write = with_audit_entry(write, &caller, "function_rolled_back", &name, detail)?;
    let outcome = state.write_as_service(write, Some(&caller)).await?;
    let (places, now) = (triggers::TriggerPositions::of(&view)?, (&*view, state.now_ms()));
    let found = shown(function, &places, now, None)?;
    Ok(ReadRevision::revision(outcome.revision).add_to(serialized(StatusCode::OK, &found)?))
}

/// Deletes a function and all of its versions, variables and triggers.
#[utoipa::path(
    delete, path = "/admin/functions/{name}", tag = "functions", operation_id = "deleteFunction",
    params(("name" = String, Path, description = "The function name")),
    responses((status = 204, description = "The function was deleted"), ProblemResponses)
)]
pub(crate) async fn delete(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    let view = state.read(&caller, ReadConsistency::Linearizable).await?.0;
    let function = function_in(&view, &name)?.ok_or_else(|| function_not_found(&name))?;
    let write = triggers::replace_triggers(SystemWrite::new(), &view, &name, &[], state.now_ms())?;
    let write = write.delete(&FUNCTIONS, &name)?.when(Condition::IfRevision(function.revision));
    let write =
        with_audit_entry(write, &caller, "function_deleted", &name, serde_json::Value::Null)?;
    let outcome = state.write_as_service(write, Some(&caller)).await?;
    for version in function.versions {
        content::remove(&state, &version.content, version.parts).await;
    }
    Ok(ReadRevision::revision(outcome.revision).add_to(StatusCode::NO_CONTENT.into_response()))
}

/// Downloads the deployed source or component of a function version.
#[utoipa::path(
    get, path = "/admin/functions/{name}/source", tag = "functions", operation_id = "getFunctionSource",
    params(
        ("name" = String, Path, description = "The function name"),
        ("version" = Option<u64>, Query, description = "The version. Defaults to the active version"),
    ),
    responses(
        (status = 200, description = "`text/javascript`, or `application/wasm`", body = String),
        ProblemResponses,
    )
)]
pub(crate) async fn source(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    mut params: QueryParams,
) -> Result<Response, Problem> {
    let version = params.take_number("version", 1, u64::MAX)?;
    params.finish()?;
    let view = state.read(&caller, ReadConsistency::Linearizable).await?.0;
    let function = function_in(&view, &name)?.ok_or_else(|| function_not_found(&name))?;
    let version = function.version(version.unwrap_or(function.version))?;
    let kind = match version.kind {
        FunctionKind::Component => "application/wasm",
        FunctionKind::Javascript => "text/javascript; charset=utf-8",
    };
    Ok(untrusted(typed(StatusCode::OK, kind, read(&state, version).await?)))
}

/// The body of a request, which may be left out where nothing has to be said.
pub(super) async fn parsed<T: DeserializeOwned>(
    state: &ApiState,
    request: Request,
) -> Result<T, Problem> {
    let (parts, body) = request.into_parts();
    QueryParams::parse(parts.uri.query())?.finish()?;
    let body = body::read_body(state, &parts.headers, body, BODY_BYTES_MAX).await?;
    let text = if body.bytes.trim_ascii().is_empty() { b"{}" } else { &body.bytes[..] };
    serde_json::from_slice(text)
        .map_err(|error| Problem::new(Code::InvalidParameter, error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn function_variables_are_set_one_by_one() {
        let mut env =
            BTreeMap::from([("A".to_owned(), "1".to_owned()), ("B".to_owned(), "2".to_owned())]);
        let change =
            BTreeMap::from([("A".to_owned(), None), ("C".to_owned(), Some("3".to_owned()))]);
        change_variables(&mut env, change).unwrap();
        assert_eq!(env.keys().collect::<Vec<_>>(), ["B", "C"]);
        for name in ["1A", "A-B", "", "SUPABASE_URL"] {
            let change = BTreeMap::from([(name.to_owned(), Some(String::new()))]);
            assert!(change_variables(&mut env, change).is_err(), "{name}");
        }
    }

    #[test]
    fn allowed_hosts_can_be_reset_to_all() {
        let change: FunctionChange = serde_json::from_str(r#"{"allowed_hosts":null}"#).unwrap();
        assert_eq!(change.allowed_hosts, Some(None));
        assert!(serde_json::from_str::<FunctionChange>(r#"{"enf":{}}"#).is_err());
    }
}
