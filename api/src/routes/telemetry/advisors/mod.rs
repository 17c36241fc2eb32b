//! `/admin/advisors`: security and performance problems, each with the SQL that fixes it, and
//! the production readiness list.
//!
//! Foreign keys need no advisor, because each one gets an index when it is created.

mod access;
mod definitions;
mod policies;
mod queries;
mod readiness;
mod translations;
pub(super) mod unused_indexes;

use aerodb_ddl::SchemaAdvisor;
use aerodb_engine::StateView;
use aerodb_raft::ReadConsistency;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::Serialize;
use utoipa::ToSchema;

use super::slow_queries::collect_statistics;
use crate::routes::cluster::topology;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::readiness::ReadinessIssue;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::slow_queries::QueryStatistics;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_sql::stored::read_catalog;
use unused_indexes::UnusedIndexes;

/// How long an index must have been unused. A week includes weekly jobs.
const UNUSED_HOURS_DEFAULT: u64 = 7 * 24;
const UNUSED_HOURS_MAX: u64 = 365 * 24;

/// The problems that the advisors have found.
#[derive(Serialize, ToSchema)]
pub(crate) struct AdvisorReport {
    /// The problems, most severe first.
    items: Vec<AdvisorFinding>,
    /// What the cluster still lacks for production, most important first.
    readiness: Vec<ReadinessIssue>,
    /// Nodes that did not respond. Their queries are not included, and no index counts as unused.
    unanswered: Vec<u64>,
}

/// A problem and its fix.
#[derive(Serialize, ToSchema)]
struct AdvisorFinding {
    kind: AdvisorKind,
    severity: AdvisorSeverity,
    /// The table, function, index or query.
    object: String,
    collection: Option<String>,
    /// The problem, and what to do about it.
    detail: String,
    /// The statements that fix it, or null if there are none.
    sql: Option<String>,
}

/// The kind of a problem.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum AdvisorKind {
    QueryNearLimit,
    RlsDisabled,
    AuthUsersExposed,
    SecurityDefinerView,
    MaterializedViewInApi,
    RecursivePolicy,
    AnonymousDefiner,
    UnorderedPolicyLimit,
    PolicyTranslationKept,
    PolicyOwnerUnknown,
    /// A stored call now reaches a function of the app instead of a built-in one.
    FunctionCallChanged,
    /// An upgrade has changed an index or the references of a SQL table.
    IndexTranslationChanged,
    /// Unique keys on intervals, names or JSON paths still compare as an earlier release did.
    UniqueKeyOutdated,
    /// The stored values of a generated column differ from the result of its expression.
    GeneratedValueStale,
    PolicyTranslationChanged,
    MissingIndex,
    SkippedIndex,
    UnindexedPolicy,
    UnusedIndex,
}

/// How urgent a problem is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum AdvisorSeverity {
    Critical,
    Warning,
    Info,
}

/// Lists security and performance problems, and what the cluster lacks for production.
///
/// Findings about queries and index usage cover all nodes since they started.
#[utoipa::path(
    get, path = "/admin/advisors", tag = "operations", operation_id = "listAdvisorFindings",
    params(
        ("unused_hours" = Option<u64>, Query, description = "How long all nodes must have observed an index before it counts as unused. Defaults to 168; the maximum is 8760"),
    ),
    responses((status = 200, body = AdvisorReport), ProblemResponses)
)]
pub(crate) async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    mut params: QueryParams,
) -> Result<Response, Problem> {
    let hours = params.take_number("unused_hours", 0, UNUSED_HOURS_MAX)?;
    let hours = hours.unwrap_or(UNUSED_HOURS_DEFAULT);
    params.finish()?;
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let (queries, mut unanswered) = collect_statistics(&state, &view).await?;
    let (unused, silent) = unused_indexes::collect_usage(&state, hours).await?;
    unanswered.extend(silent);
    unanswered.sort_unstable();
    unanswered.dedup();
    let nodes = topology(&state).await.nodes;
    let permit = state.query_permit(Some(&caller)).await?;
    let task_state = state.clone();
    let build_report = move || -> Result<AdvisorReport, Problem> {
        let _permit = permit;
        let stored = read_catalog(&view);
        let advisor = definitions::load_advisor(&stored, &view)?;
        let items = list_findings(&view, &advisor, &queries, &unused)?;
        let readiness = readiness::list_issues(&task_state, &view, &advisor, &nodes)?;
        Ok(AdvisorReport { items, readiness, unanswered })
    };
    let report = state.fetching(move || Ok(build_report())).await??;
    serialized(StatusCode::OK, &report)
}

fn list_findings(
    view: &StateView,
    advisor: &SchemaAdvisor<'_>,
    statistics: &[QueryStatistics],
    unused: &UnusedIndexes,
) -> Result<Vec<AdvisorFinding>, Problem> {
    let mut findings = queries::find_near_limits(view, statistics);
    findings.extend(queries::find_missing_indexes(view, statistics)?);
    findings.extend(definitions::list_findings(view, advisor, unused)?);
    findings.sort_by_key(|finding| (finding.severity, finding.kind));
    Ok(findings)
}
