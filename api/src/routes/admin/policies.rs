//! `/admin/collections/{collection}/policies`: which callers may see and change which documents.

use aerodb_api_http::percent::COMPONENT_ESCAPES;
use aerodb_engine::json::{self, Value};
use aerodb_engine::policy::{SYSTEM_COLLECTIONS, inherit_array_check};
use aerodb_engine::prepare::{self, check_collection_name};
use aerodb_engine::view::StateView;
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use axum::extract::{Path, Request, State};
use axum::response::Response;
use http::request::Parts;
use http::{HeaderValue, StatusCode, header};
use percent_encoding::utf8_percent_encode;
use proto::change_policies::Change;
use proto::command::Op;
use proto::{PolicyOperation, outcome};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::policy_warnings::{PolicyCatalog, PolicyWarning};
use super::settings::raw;
use super::sql_literals::{hides_literals, redact_collection};
use aerodb_api_core::audit::command_with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::catalog_change::policies::find_collection;
use aerodb_api_core::request::body::{self, BufferedBody};
use aerodb_api_core::request::consistency::only_freshness;
use aerodb_api_core::request::described::{FreshnessParams, IdempotencyParam};
use aerodb_api_core::request::idempotency;
use aerodb_api_core::request::negotiate::require_json;
use aerodb_api_core::request::params::{NoQuery, QueryParams};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};

/// Attempts of a change that conflicts with others.
const ATTEMPTS: usize = 5;

/// A row-level security policy, which controls the documents that callers with the given roles can
/// access.
#[derive(Serialize, ToSchema)]
#[schema(as = Policy)]
pub(crate) struct PolicyDescription {
    name: String,
    operation: PolicyAction,
    /// The roles that the policy applies to: `anon` for unauthenticated callers, `authenticated`
    /// for all signed-in users, or custom roles.
    roles: Vec<String>,
    /// A filter that existing documents must match. Variables such as `"$auth.uid"` are replaced
    /// with the caller's values.
    #[schema(value_type = Object)]
    using: Box<RawValue>,
    /// A filter that written documents must match. Defaults to `using`.
    #[schema(value_type = Option<Object>)]
    #[serde(skip_serializing_if = "Option::is_none")]
    check: Option<Box<RawValue>>,
    /// For a field policy, the top-level fields that its roles can use. `*` stands for all.
    #[serde(skip_serializing_if = "Option::is_none")]
    fields: Option<Vec<String>>,
    kind: PolicyKind,
    enabled: bool,
    /// Warnings about the policy, returned when it is created or updated.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<PolicyWarning>,
}

/// The operations that a policy applies to.
#[derive(Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = PolicyFor)]
pub(crate) enum PolicyAction {
    Select,
    Insert,
    Update,
    Delete,
    All,
}

/// How a policy is combined with others.
#[derive(Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum PolicyKind {
    /// At least one permissive policy must match (OR).
    Permissive,
    /// Every restrictive policy must match (AND).
    Restrictive,
}

/// A policy to create or replace.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only its schema is used")]
pub(crate) struct NewPolicy {
    /// 1 to 64 bytes. Must not contain `/`.
    name: String,
    operation: PolicyAction,
    /// Defaults to all signed-in users. A restrictive policy without roles also applies to
    /// anonymous callers.
    roles: Option<Vec<String>>,
    /// Required, except in insert policies, which can have only `check`. Use `{}` to match all
    /// documents.
    #[schema(value_type = Option<Object>)]
    using: Option<()>,
    #[schema(value_type = Option<Object>)]
    check: Option<()>,
    /// Makes it a field policy, which takes no `using` or `check`: the top-level fields that its
    /// roles can read, insert or update. Roles without a field policy then get no fields.
    fields: Option<Vec<String>>,
    /// Defaults to `permissive`.
    kind: Option<PolicyKind>,
    enabled: Option<bool>,
}

/// The policies of a collection, in creation order.
#[derive(Serialize, ToSchema)]
#[schema(as = Policies)]
pub(crate) struct PolicyList {
    items: Vec<PolicyDescription>,
    /// Always null, because this list is not paginated.
    next_cursor: Option<String>,
    /// Whether `?` replaces strings that the caller cannot see. Absent if false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    redacted: bool,
    revision: u64,
}

impl PolicyDescription {
    pub(crate) fn of(policy: &proto::Policy) -> Result<Self, Problem> {
        let operation = match policy.operation() {
            PolicyOperation::Select => PolicyAction::Select,
            PolicyOperation::Insert => PolicyAction::Insert,
            PolicyOperation::Update => PolicyAction::Update,
            PolicyOperation::Delete => PolicyAction::Delete,
            PolicyOperation::All => PolicyAction::All,
            PolicyOperation::Unknown => {
                return Err(Problem::internal(
                    "the policy was written by a newer version of AeroDB",
                ));
            }
        };
        Ok(Self {
            name: policy.name.clone(),
            operation,
            roles: policy.roles.clone(),
            using: raw(&policy.using)?,
            check: (!policy.check.is_empty()).then(|| raw(&policy.check)).transpose()?,
            fields: (!policy.fields.is_empty()).then(|| policy.fields.clone()),
            kind: if policy.restrictive { PolicyKind::Restrictive } else { PolicyKind::Permissive },
            enabled: !policy.disabled,
            warnings: Vec::new(),
        })
    }

    /// The description of `policy` for its author, with warnings.
    fn written(
        policy: &proto::Policy,
        collection: &str,
        state: &ApiState,
    ) -> Result<Self, Problem> {
        let view = state.local()?;
        let mut catalog = PolicyCatalog::of(&view);
        // This node may not have applied the change yet.
        let siblings = catalog.policies.entry(collection.to_owned()).or_default();
        let mut written = policy.clone();
        if let Some(stored) = siblings.iter().find(|sibling| sibling.name == policy.name) {
            inherit_array_check(&mut written, stored);
        }
        let policy = &written;
        siblings.retain(|sibling| sibling.name != policy.name);
        siblings.push(policy.clone());
        let warnings = catalog.checker(&view).check(policy, collection)?;
        Ok(Self { warnings, ..Self::of(policy)? })
    }
}

/// Lists the policies of a collection.
#[utoipa::path(
    get, path = "/admin/collections/{collection}/policies", tag = "admin", operation_id = "listPolicies",
    params(("collection" = String, Path, description = "The collection name. Use `_objects` for files and `_messages` for persistent topics"), FreshnessParams),
    responses((status = 200, body = PolicyList), ProblemResponses)
)]
pub(super) async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    let (view, age) = state.read(&caller, only_freshness(&request)?.consistency()).await?;
    let collection = find_collection(&view, &name)?;
    let redacted = hides_literals(&caller, &collection);
    let shown = redact_collection(&caller, &collection)?.policies;
    let items = shown.iter().map(PolicyDescription::of).collect::<Result<_, _>>()?;
    let answer = serialized(
        StatusCode::OK,
        &PolicyList { items, next_cursor: None, redacted, revision: view.revision() },
    )?;
    let age = only_freshness(&request)?.shows_age().then_some(age);
    Ok(ReadRevision { revision: view.revision(), age }.add_to(answer))
}

/// Returns a policy.
#[utoipa::path(
    get, path = "/admin/collections/{collection}/policies/{policy}", tag = "admin", operation_id = "describePolicy",
    params(("collection" = String, Path, description = "The collection name"), ("policy" = String, Path, description = "The policy name"), FreshnessParams),
    responses((status = 200, body = PolicyDescription), ProblemResponses)
)]
pub(super) async fn describe(
    State(state): State<ApiState>,
    caller: Caller,
    Path((name, policy)): Path<(String, String)>,
    request: Request,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, only_freshness(&request)?.consistency()).await?;
    let collection = find_collection(&view, &name)?;
    let shown = redact_collection(&caller, &collection)?.policies;
    let found = shown.into_iter().find(|found| found.name == policy);
    let found = found.ok_or_else(|| unknown(&name, &policy))?;
    Ok(ReadRevision::revision(view.revision())
        .add_to(serialized(StatusCode::OK, &PolicyDescription::of(&found)?)?))
}

/// Creates a row-level security policy.
///
/// The policy applies on all nodes from the revision in the response.
///
/// Anonymous callers and non-admin users can access only the documents that policies allow, and
/// have no access by default. Permissive policies are combined with OR, and restrictive policies
/// with AND.
#[utoipa::path(
    post, path = "/admin/collections/{collection}/policies", tag = "admin", operation_id = "createPolicy",
    request_body = NewPolicy,
    params(("collection" = String, Path, description = "The collection name. Use `_objects` for files and `_messages` for persistent topics"), IdempotencyParam),
    responses((status = 201, body = PolicyDescription), ProblemResponses)
)]
pub(super) async fn create(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = read(&state, request).await?;
    let policy = prepare::policy(&body.bytes, state.limits())?;
    let changed =
        change(&state, &caller, &parts, &body, &name, Change::Create(policy.clone()), None).await?;
    let mut answer =
        serialized(StatusCode::CREATED, &PolicyDescription::written(&policy, &name, &state)?)?;
    let location = HeaderValue::from_str(&format!(
        "{}/{}",
        parts.uri.path().trim_end_matches('/'),
        utf8_percent_encode(&policy.name, COMPONENT_ESCAPES)
    ));
    answer.headers_mut().extend(location.ok().map(|location| (header::LOCATION, location)));
    Ok(ReadRevision::revision(changed).add_to(answer))
}

/// Creates or replaces a policy.
#[utoipa::path(
    put, path = "/admin/collections/{collection}/policies/{policy}", tag = "admin", operation_id = "putPolicy",
    request_body = NewPolicy,
    params(("collection" = String, Path, description = "The collection name"), ("policy" = String, Path, description = "The policy name"), IdempotencyParam),
    responses((status = 200, body = PolicyDescription), ProblemResponses)
)]
pub(super) async fn put(
    State(state): State<ApiState>,
    caller: Caller,
    Path((name, policy)): Path<(String, String)>,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = read(&state, request).await?;
    let Value::Object(members) = prepare::body(&body.bytes, state.limits())? else {
        return Err(no_object());
    };
    let policy = prepare::policy(&named(members, &policy)?, state.limits())?;
    let revision =
        change(&state, &caller, &parts, &body, &name, Change::Put(policy.clone()), None).await?;
    Ok(ReadRevision::revision(revision)
        .add_to(serialized(StatusCode::OK, &PolicyDescription::written(&policy, &name, &state)?)?))
}

/// Updates the given fields of a policy, such as `{"enabled":false}`.
#[utoipa::path(
    patch, path = "/admin/collections/{collection}/policies/{policy}", tag = "admin", operation_id = "changePolicy",
    request_body = Object,
    params(("collection" = String, Path, description = "The collection name"), ("policy" = String, Path, description = "The policy name"), IdempotencyParam),
    responses((status = 200, body = PolicyDescription), ProblemResponses)
)]
pub(super) async fn patch(
    State(state): State<ApiState>,
    caller: Caller,
    Path((name, policy)): Path<(String, String)>,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = read(&state, request).await?;
    let Value::Object(members) = prepare::body(&body.bytes, state.limits())? else {
        return Err(no_object());
    };
    for attempt in 1.. {
        let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
        let found = policies(&view, &name)?.into_iter().find(|found| found.name == policy);
        let found = found.ok_or_else(|| unknown(&name, &policy))?;
        let shown =
            serde_json::to_vec(&PolicyDescription::of(&found)?).map_err(Problem::internal)?;
        let Value::Object(mut wanted) =
            json::parse(&shown, &json::STORED).map_err(Problem::internal)?
        else {
            return Err(no_object());
        };
        wanted.retain(|(known, _)| members.iter().all(|(name, _)| name != known));
        wanted.extend(members.iter().cloned());
        let changed = prepare::policy(&named(wanted, &policy)?, state.limits())?;
        let put = Change::Put(changed.clone());
        match change(&state, &caller, &parts, &body, &name, put, Some(found)).await {
            Err(problem) if problem.code() == Code::Conflict && attempt < ATTEMPTS => {}
            revision => {
                return Ok(ReadRevision::revision(revision?).add_to(serialized(
                    StatusCode::OK,
                    &PolicyDescription::written(&changed, &name, &state)?,
                )?));
            }
        }
    }
    Err(Problem::internal("the policy update retry loop ended unexpectedly"))
}

/// Drops a policy.
#[utoipa::path(
    delete, path = "/admin/collections/{collection}/policies/{policy}", tag = "admin", operation_id = "dropPolicy",
    params(("collection" = String, Path, description = "The collection name"), ("policy" = String, Path, description = "The policy name"), IdempotencyParam),
    responses((status = 204, description = "Gone"), ProblemResponses)
)]
pub(super) async fn delete(
    State(state): State<ApiState>,
    caller: Caller,
    Path((name, policy)): Path<(String, String)>,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let body = body::read_default_body(&state, &parts, body).await?;
    let revision =
        change(&state, &caller, &parts, &body, &name, Change::Drop(policy), None).await?;
    let mut answer = Response::new(axum::body::Body::empty());
    *answer.status_mut() = StatusCode::NO_CONTENT;
    Ok(ReadRevision::revision(revision).add_to(answer))
}

/// The policies of a collection, which may be one of the system's that has some.
pub(super) fn policies(view: &StateView, name: &str) -> Result<Vec<proto::Policy>, Problem> {
    Ok(find_collection(view, name)?.policies.clone())
}

async fn read(state: &ApiState, request: Request) -> Result<(Parts, BufferedBody), Problem> {
    let (parts, body) = request.into_parts();
    QueryParams::parse(parts.uri.query())?.finish()?;
    require_json(&parts.headers)?;
    let body = body::read_default_body(state, &parts, body).await?;
    Ok((parts, body))
}

/// Has the cluster make a change; returns its revision.
async fn change(
    state: &ApiState,
    caller: &Caller,
    parts: &Parts,
    body: &BufferedBody,
    collection: &str,
    change: Change,
    expected: Option<proto::Policy>,
) -> Result<u64, Problem> {
    let is_system = SYSTEM_COLLECTIONS.contains(&collection);
    if !is_system && check_collection_name(collection).is_err() {
        return Err(Problem::collection_not_found(collection));
    }
    if let Change::Put(proto::Policy { name, .. }) | Change::Drop(name) = &change {
        aerodb_api_sql::guard::check_policy(state, caller, collection, name).await?;
    }
    let system = is_system
        .then(|| proto::SystemCollection { name: collection.to_owned(), ..Default::default() });
    let (action, detail) = match &change {
        Change::Create(policy) => ("policy_created", json_of(policy)?),
        Change::Put(policy) => ("policy_changed", json_of(policy)?),
        Change::Drop(name) => ("policy_dropped", serde_json::json!({ "name": name })),
    };
    let change = proto::ChangePolicies {
        collection: collection.to_owned(),
        change: Some(change),
        expected,
        system,
    };
    let key = idempotency::build_scoped_key(
        &parts.headers,
        &parts.method,
        parts.uri.path(),
        &body.bytes,
    )?;
    let command = proto::Command {
        idempotency: key,
        op: Some(Op::ChangePolicies(change)),
        ..Default::default()
    };
    let outcome = state
        .submit(caller, command_with_audit_entry(command, caller, action, collection, detail)?)
        .await?;
    match outcome.result {
        Some(outcome::Result::Collection(_)) => Ok(outcome.revision),
        other => {
            Err(Problem::internal(format!("unexpected result from updating policies: {other:?}")))
        }
    }
}

fn json_of(policy: &proto::Policy) -> Result<serde_json::Value, Problem> {
    serde_json::to_value(PolicyDescription::of(policy)?).map_err(Problem::internal)
}

/// The body of a policy whose name stands in the path.
fn named(mut members: Vec<(String, Value)>, name: &str) -> Result<Vec<u8>, Problem> {
    match members.iter().find(|(member, _)| member == "name") {
        Some((_, Value::String(given))) if given == name => {}
        Some(_) => {
            return Err(Problem::parameter(
                "/name",
                "must match the policy name in the path; policies cannot be renamed",
            ));
        }
        None => members.push(("name".to_owned(), Value::from(name))),
    }
    Ok(Value::Object(members).to_bytes())
}

fn no_object() -> Problem {
    Problem::new(Code::InvalidPolicy, "the policy must be a JSON object")
}

fn unknown(collection: &str, policy: &str) -> Problem {
    Problem::new(
        Code::PolicyNotFound,
        format!("collection {collection:?} has no policy named {policy:?}"),
    )
}
