//! `POST /api/{collection}/explain`: how a query is found, and why so.

use std::borrow::Cow;
use std::time::Instant;

use aerodb_engine::json::Value;
use aerodb_engine::policy::DocumentAccess;
use aerodb_engine::prepare;
use aerodb_engine::view::{self, ListQuery, PlanCandidate, QueryPlan};
use aerodb_proto as proto;
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::query;
use aerodb_api_core::access::DocumentReader;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::as_of;
use aerodb_api_core::request::body;
use aerodb_api_core::request::described::FreshnessParams;
use aerodb_api_core::request::negotiate::require_json;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::request::path::CollectionPath;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};

/// The execution plan of a query.
#[derive(Serialize, ToSchema)]
#[schema(as = Explanation)]
pub(crate) struct QueryExplanation {
    /// The chosen access path.
    plan: PlanNode,
    /// Whether the access path returns documents in the requested order. If false, they are sorted
    /// afterward.
    ordered: bool,
    /// Whether this is an index-only scan, which reads no documents.
    index_only: bool,
    /// Whether the matching IDs are collected first and the documents are then fetched in ID order.
    gathered: bool,
    /// The conditions that bound the index scan, each as a separate filter. All of them apply.
    #[schema(value_type = Vec<Object>)]
    bounds: Vec<Box<RawValue>>,
    /// Every access path that the planner considered, and why it was chosen or rejected.
    candidates: Vec<PlanNode>,
    /// Conditions that policies add for `caller`.
    #[schema(value_type = Option<Object>)]
    #[serde(skip_serializing_if = "Option::is_none")]
    policy: Option<Box<RawValue>>,
    /// Measured cost, with `analyze`.
    #[serde(skip_serializing_if = "Option::is_none")]
    actual: Option<MeasuredCost>,
    revision: u64,
}

/// An access path.
#[derive(Clone, Serialize, ToSchema)]
#[schema(as = Way)]
struct PlanNode {
    /// `scan` (full collection scan), `ids` (lookup by the IDs in the filter), `index`,
    /// `intersection` (documents found by all of several paths) or `union` (documents found by any
    /// of several paths, for `$or`).
    access: &'static str,
    /// The index name, if `access` is `index`.
    index: Option<String>,
    /// The inputs of an `intersection` or `union`: index names, or `id`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ways: Vec<String>,
    /// The estimated number of documents or index entries to examine.
    rows: u64,
    /// Estimated cost, where skipping one document costs 1; null if the path cannot be used.
    cost: Option<f64>,
    chosen: bool,
    reason: String,
}

/// Measured cost of a query.
#[derive(Serialize, ToSchema)]
#[schema(as = Actual)]
struct MeasuredCost {
    /// The number of documents examined, or of index entries in an index-only scan.
    examined: u64,
    /// The number of documents that matched the filter.
    matched: u64,
    /// The number of documents returned in the page.
    returned: u64,
    /// The total size of the examined documents, in bytes.
    examined_bytes: u64,
    milliseconds: f64,
}

impl From<&PlanCandidate> for PlanNode {
    fn from(candidate: &PlanCandidate) -> Self {
        let (access, index, ways) = match &candidate.path {
            view::AccessPath::Scan => ("scan", None, Vec::new()),
            view::AccessPath::Ids => ("ids", None, Vec::new()),
            view::AccessPath::Index(name) => ("index", Some(name.clone()), Vec::new()),
            view::AccessPath::Intersection(ways) => ("intersection", None, names(ways)),
            view::AccessPath::Union(ways) => ("union", None, names(ways)),
        };
        Self {
            access,
            index,
            ways,
            rows: candidate.rows.round() as u64,
            cost: candidate.cost.is_finite().then(|| (candidate.cost * 10.0).round() / 10.0),
            chosen: candidate.chosen,
            reason: candidate.reason.clone(),
        }
    }
}

fn names(ways: &[view::AccessPath]) -> Vec<String> {
    let name = |path: &view::AccessPath| match path {
        view::AccessPath::Index(name) => vec![name.clone()],
        view::AccessPath::Scan | view::AccessPath::Ids => vec!["id".to_owned()],
        view::AccessPath::Intersection(ways) | view::AccessPath::Union(ways) => names(ways),
    };
    ways.iter().flat_map(name).collect()
}

/// Returns the execution plan of a query.
///
/// The response shows the chosen access path and the alternatives. Set `"analyze": true` to also
/// run the query. Set `caller` to `"anon"`, a user ID or email address, or token claims to plan the
/// query as that caller. With `caller`, `policies` overrides the collection's current policies.
#[utoipa::path(
    post, path = "/api/{collection}/explain", tag = "data", operation_id = "explainQuery", security(("bearer" = ["scoped"])),
    params(
        CollectionPath,
        FreshnessParams,
        ("as_of" = Option<String>, Query, description = "The revision or snapshot name to read at"),
    ),
    request_body(content = aerodb_api_http::response::shapes::QueryBody, description = "A query. Set `\"analyze\": true` to also run it"),
    responses((status = 200, body = QueryExplanation), ProblemResponses)
)]
pub(super) async fn explain(
    State(state): State<ApiState>,
    caller: Caller,
    CollectionPath(name): CollectionPath,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    require_json(&parts.headers)?;
    let mut params = QueryParams::parse(parts.uri.query())?;
    let body = body::read_default_body(&state, &parts, body).await?;
    let bytes = if body.bytes.is_empty() { &b"{}"[..] } else { &body.bytes };
    let (bytes, assumed) = AssumedCaller::take(bytes, &state)?;
    if assumed.is_some() && !caller.is_developer() {
        return Err(Problem::new(
            Code::Forbidden,
            "explaining a query as another caller requires an admin account or the service key",
        ));
    }
    as_of::resolve_in_body(&state, &mut params, &bytes).await?;
    let (mut list, analyze) =
        query::list_to_explain(&bytes, params, &parts.headers, &state.query_limits(), caller.id())?;
    let documents = DocumentReader::open(&state, &caller, list.freshness, &name).await?;
    documents.convert_operands(&mut list.query.filter);
    let access = match assumed {
        Some(AssumedCaller { caller, policies }) => {
            Some(documents.readable_by(caller, policies, state.now_ms()).await?)
        }
        None => None,
    };
    let query = access.iter().fold(list.query, ListQuery::within);
    let begun = Instant::now();
    let explained = documents.explain(query, analyze, list.timeout).await;
    let explained = explained.map_err(|problem| problem.at(documents.at()))?;
    let at = ReadRevision { revision: explained.revision, ..documents.at() };
    Ok(at.add_to(serialized(
        StatusCode::OK,
        &explanation(&explained, access.as_ref(), begun.elapsed().as_secs_f64() * 1_000.0)?,
    )?))
}

/// Whose query it is said to be.
struct AssumedCaller {
    caller: Value,
    policies: Option<Vec<proto::Policy>>,
}

impl AssumedCaller {
    /// Takes it out of a body.
    fn take<'b>(
        body: &'b [u8],
        state: &ApiState,
    ) -> Result<(Cow<'b, [u8]>, Option<Self>), Problem> {
        // Bodies that are no objects are refused with all others.
        let Ok(Value::Object(mut members)) = prepare::body(body, state.limits()) else {
            return Ok((body.into(), None));
        };
        let mut take = |name: &str| {
            let at = members.iter().position(|(known, _)| known == name)?;
            Some(members.remove(at).1)
        };
        let (caller, policies) = (take("caller"), take("policies"));
        let Some(caller) = caller else {
            return match policies {
                Some(_) => Err(Problem::parameter("/policies", "requires `caller`")),
                None => Ok((body.into(), None)),
            };
        };
        let read = |(at, policy): (usize, &Value)| {
            let read = prepare::policy(&policy.to_bytes(), state.limits());
            read.map_err(|error| Problem::from(error).under_path(&format!("/policies/{at}")))
        };
        let policies = policies.as_ref().map(|all| {
            all.as_array()
                .unwrap_or_default()
                .iter()
                .enumerate()
                .map(read)
                .collect::<Result<_, _>>()
        });
        Ok((
            Value::Object(members).to_bytes().into(),
            Some(Self { caller, policies: policies.transpose()? }),
        ))
    }
}

fn explanation(
    explained: &QueryPlan,
    access: Option<&DocumentAccess>,
    milliseconds: f64,
) -> Result<QueryExplanation, Problem> {
    let chosen = explained.candidates.iter().find(|candidate| candidate.chosen);
    let chosen = chosen.ok_or_else(|| Problem::internal("the query plan has no access path"))?;
    let actual = explained.actual.map(|actual| MeasuredCost {
        examined: actual.examined,
        matched: actual.matched,
        returned: actual.returned,
        examined_bytes: actual.examined_bytes,
        milliseconds: (milliseconds * 1_000.0).round() / 1_000.0,
    });
    let policy = match access {
        Some(DocumentAccess::Where(filter)) => Some(filter.to_string()),
        Some(DocumentAccess::Closed) => Some("false".to_owned()),
        Some(DocumentAccess::Open) | None => None,
    };
    let bounds = explained.bounds.iter().map(|filter| RawValue::from_string(filter.to_string()));
    Ok(QueryExplanation {
        plan: chosen.into(),
        ordered: explained.ordered,
        index_only: explained.index_only,
        gathered: explained.gathered,
        bounds: bounds.collect::<Result<_, _>>().map_err(Problem::internal)?,
        candidates: explained.candidates.iter().map(PlanNode::from).collect(),
        policy: policy.map(RawValue::from_string).transpose().map_err(Problem::internal)?,
        actual,
        revision: explained.revision,
    })
}
