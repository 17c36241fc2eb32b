//! `/admin/rate-limits`: rate limit rules, also as the files `rate_limits/NAME` of a project.

use std::collections::BTreeMap;

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use aerodb_raft::ReadConsistency;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use super::definition::shape;
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::project::{
    FileSchema, PlannedFile, ProjectFiles, ProjectPart, ProjectSecrets, PushContext, file_of,
    read_file,
};
use aerodb_api_core::rate_limits::{RATE_LIMITS, RULES_MAX, RateLimitRule, read_rules};
use aerodb_api_core::request::body::BoundedBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};

const BODY_BYTES_MAX: usize = 4 << 10;
const FILE_KIND: &str = "rate_limits";

/// All rate limit rules.
#[derive(Serialize, ToSchema)]
pub(crate) struct RateLimitRules {
    /// The rules, keyed by name.
    rules: BTreeMap<String, RateLimitRule>,
    revision: u64,
}

/// Lists the rate limit rules.
#[utoipa::path(
    get, path = "/admin/rate-limits", tag = "admin", operation_id = "listRateLimits",
    responses((status = 200, body = RateLimitRules), ProblemResponses)
)]
pub(super) async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let list = RateLimitRules { rules: read_rules(&view)?, revision: view.revision() };
    Ok(ReadRevision::revision(list.revision).add_to(serialized(StatusCode::OK, &list)?))
}

/// Creates or replaces a rate limit rule.
///
/// Changing a rule resets its counters.
#[utoipa::path(
    put, path = "/admin/rate-limits/{name}", tag = "admin", operation_id = "putRateLimit",
    params(("name" = String, Path, description = "The name of the rule")),
    request_body = RateLimitRule,
    responses((status = 200, body = RateLimitRule), ProblemResponses)
)]
pub(super) async fn put(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    _: NoQuery,
    body: BoundedBody<BODY_BYTES_MAX>,
) -> Result<Response, Problem> {
    let rule: RateLimitRule = serde_json::from_slice(&body.bytes)
        .map_err(|error| Problem::new(Code::InvalidParameter, shape(&error)))?;
    rule.validate(&name)?;
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let rules = read_rules(&view)?;
    drop(view);
    if rules.len() >= RULES_MAX && !rules.contains_key(&name) {
        let detail =
            format!("a cluster can have at most {RULES_MAX} rate limit rules; delete one first");
        return Err(Problem::new(Code::InvalidParameter, detail));
    }
    let write = SystemWrite::new().put(&RATE_LIMITS, &name, &rule)?;
    let write = with_audit_entry(write, &caller, "rate_limit_set", &name, file_of(&rule)?)?;
    let revision = state.write_as_service(write, Some(&caller)).await?.revision;
    Ok(ReadRevision::revision(revision).add_to(serialized(StatusCode::OK, &rule)?))
}

/// Deletes a rate limit rule.
#[utoipa::path(
    delete, path = "/admin/rate-limits/{name}", tag = "admin", operation_id = "deleteRateLimit",
    params(("name" = String, Path, description = "The name of the rule")),
    responses((status = 204, description = "The rule was deleted"), ProblemResponses)
)]
pub(super) async fn delete(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    _: NoQuery,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    if !read_rules(&view)?.contains_key(&name) {
        return Err(Problem::new(Code::NotFound, format!("rate limit rule {name:?} not found")));
    }
    drop(view);
    let write = SystemWrite::new().delete(&RATE_LIMITS, &name)?;
    let write = with_audit_entry(write, &caller, "rate_limit_deleted", &name, Value::Null)?;
    let revision = state.write_as_service(write, Some(&caller)).await?.revision;
    Ok(ReadRevision::revision(revision).add_to(StatusCode::NO_CONTENT.into_response()))
}

/// The rules as project files.
pub(super) struct RateLimitsProject;

impl ProjectPart for RateLimitsProject {
    fn has_file(&self, kind: &str, _: &str) -> bool {
        kind == FILE_KIND
    }

    fn describe_files(&self) -> Vec<FileSchema> {
        vec![FileSchema::of::<RateLimitRule>(FILE_KIND)]
    }

    fn files(&self, view: &StateView) -> Result<ProjectFiles, Problem> {
        let mut files = ProjectFiles::new();
        for (name, rule) in read_rules(view)? {
            files.insert(format!("{FILE_KIND}/{name}"), file_of(&rule)?);
        }
        Ok(files)
    }

    fn plan(
        &self,
        _: &PushContext,
        (_, name): (&str, &str),
        wanted: Value,
        _: &mut ProjectSecrets,
    ) -> Result<PlannedFile, Problem> {
        let rule: RateLimitRule = read_file(wanted)?;
        rule.validate(name)?;
        let name = name.to_owned();
        Ok(PlannedFile {
            file: file_of(&rule)?,
            has_new_secret: false,
            write: Box::new(move |write: SystemWrite| Ok(write.put(&RATE_LIMITS, &name, &rule)?)),
        })
    }

    fn remove(
        &self,
        _: &PushContext,
        (_, name): (&str, &str),
        write: SystemWrite,
    ) -> Result<SystemWrite, Problem> {
        Ok(write.delete(&RATE_LIMITS, name)?)
    }
}
