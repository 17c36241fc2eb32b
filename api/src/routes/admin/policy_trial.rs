//! `POST /admin/policies/test`: what a caller may do to a document, by policies that need not be
//! stored, and which clause decides.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_engine::credential::{AccessOperation, Principal};
use aerodb_engine::decide::{preview_insert, preview_update};
use aerodb_engine::filter::Filter;
use aerodb_engine::json::{self, Value};
use aerodb_engine::policy::{
    CollectionPolicies, PolicyOutcome, PolicyResult, PolicySide, PolicyTrial, SYSTEM_COLLECTIONS,
    TrialDocuments, TrialVerdict, has_predicates,
};
use aerodb_engine::view::ListQuery;
use aerodb_engine::{InCollection, StateView, prepare};
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::policies::policies;
use super::policy_trial_sql::SqlPolicies;
use super::policy_trial_writes::{preview_policies, run_write};
use super::policy_warnings::{PolicyCatalog, PolicyWarning};
use super::settings::raw;
use super::sql_literals::{hides_literals, redact_filter, rewrite_json};
use aerodb_api_core::access::assumed_identity;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::catalog_change::policies::find_collection;
use aerodb_api_core::request::body;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::convert::refusal_problem;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};

/// Documents that a filter tries at once.
const DOCUMENTS_MAX: usize = 100;

/// An operation to test against policies. Nothing is written.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewTrial {
    pub(super) collection: String,
    /// The caller to test as: `"anon"`, a user ID or email address, or access token claims such as
    /// `{"sub":"ann","role":"editor"}`.
    #[schema(value_type = Object)]
    caller: Box<RawValue>,
    pub(super) operation: TrialOperation,
    /// Tests the stored document with this ID.
    id: Option<String>,
    /// Tests this document, which does not have to be stored. For an insert, this is the new
    /// document.
    #[schema(value_type = Option<Object>)]
    pub(super) document: Option<Box<RawValue>>,
    /// Tests the first 100 documents that match this filter.
    #[schema(value_type = Option<Object>)]
    filter: Option<Box<RawValue>>,
    /// For an update: a merge patch or update operators.
    #[schema(value_type = Option<Object>)]
    pub(super) change: Option<Box<RawValue>>,
    /// The policies to test. Defaults to the collection's current policies.
    #[schema(value_type = Option<Vec<Object>>)]
    policies: Option<Vec<Box<RawValue>>>,
    /// Documents to use instead of the contents of other collections in policy lookups.
    #[schema(value_type = Option<Object>)]
    others: Option<BTreeMap<String, Vec<Box<RawValue>>>>,
}

/// The operation to test.
#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = Tried)]
pub(crate) enum TrialOperation {
    Select,
    Insert,
    Update,
    Delete,
}

/// The result of the test.
#[derive(Serialize, ToSchema)]
pub(crate) struct TrialResult {
    /// Whether the operation is allowed for every tested document.
    allowed: bool,
    /// The result for each tested document.
    items: Vec<TrialItem>,
    /// Warnings about the given policies.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<PolicyWarning>,
}

/// Result for one document.
#[derive(Serialize, ToSchema)]
struct TrialItem {
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    allowed: bool,
    /// `allowed`, `closed` (no policy grants the operation to the caller's role), `hidden` (the
    /// caller cannot read the document), `refused`, or `failed` (a trigger, a constraint or a
    /// missing privilege rejects the write).
    outcome: &'static str,
    /// The HTTP status that the request would return.
    status: u16,
    /// A human-readable explanation of the outcome.
    reason: String,
    /// The policy that allows the operation, or the policies that deny it.
    deciding: Vec<PolicyFinding>,
}

/// Result of one policy for a document.
#[derive(Serialize, ToSchema)]
struct PolicyFinding {
    policy: String,
    /// `permissive` or `restrictive`.
    kind: &'static str,
    holds: bool,
    /// The first condition that failed, with the caller's values substituted.
    #[schema(value_type = Option<Object>)]
    #[serde(skip_serializing_if = "Option::is_none")]
    clause: Option<Box<RawValue>>,
    /// The reason that the policy cannot match any document.
    #[serde(skip_serializing_if = "Option::is_none")]
    unmet: Option<String>,
    /// For a policy that SQL created, its condition. It replaces `clause` and `unmet`.
    #[serde(skip_serializing_if = "Option::is_none")]
    sql: Option<String>,
}

impl From<TrialOperation> for AccessOperation {
    fn from(tried: TrialOperation) -> Self {
        match tried {
            TrialOperation::Select => Self::Select,
            TrialOperation::Insert => Self::Insert,
            TrialOperation::Update => Self::Update,
            TrialOperation::Delete => Self::Delete,
        }
    }
}

impl PolicyFinding {
    fn of(finding: &PolicyResult) -> Result<Self, Problem> {
        Ok(Self {
            policy: finding.policy.clone(),
            kind: if finding.restrictive { "restrictive" } else { "permissive" },
            holds: finding.holds,
            clause: finding
                .clause
                .as_ref()
                .map(|clause| raw(clause.to_string().as_bytes()))
                .transpose()?,
            unmet: finding.unmet.as_ref().map(ToString::to_string),
            sql: finding.sql.clone(),
        })
    }
}

impl TrialItem {
    fn of(id: Option<String>, verdict: &TrialVerdict, who: &Principal) -> Result<Self, Problem> {
        let (outcome, status) = match verdict.outcome {
            PolicyOutcome::Allowed => ("allowed", 200),
            PolicyOutcome::Closed if *who == Principal::Anonymous => ("closed", 401),
            PolicyOutcome::Closed => ("closed", 403),
            PolicyOutcome::Hidden => ("hidden", 404),
            PolicyOutcome::Refused => ("refused", 403),
        };
        let deciding =
            verdict.deciding().into_iter().map(PolicyFinding::of).collect::<Result<_, _>>()?;
        Ok(Self {
            id,
            allowed: verdict.is_allowed(),
            outcome,
            status,
            reason: verdict.to_string(),
            deciding,
        })
    }

    /// Records that the write fails for another reason than a policy.
    fn fail(&mut self, problem: &Problem) {
        self.allowed = false;
        self.outcome = "failed";
        self.status = problem.status().as_u16();
        self.reason = format!("the write fails: {}", problem.detail());
    }

    /// Removes the literals of the policies that led to `verdict`.
    fn redact(&mut self, mut verdict: TrialVerdict) -> Result<(), Problem> {
        for clause in self.deciding.iter_mut().filter_map(|finding| finding.clause.as_mut()) {
            let json: Vec<u8> = rewrite_json(clause.get().as_bytes(), redact_filter)?;
            *clause = raw(&json)?;
        }
        for unmet in self.deciding.iter_mut().filter_map(|finding| finding.unmet.as_mut()) {
            "the policy cannot be evaluated for this caller".clone_into(unmet);
        }
        for finding in &mut verdict.findings {
            (finding.clause, finding.unmet) = (None, None);
        }
        self.reason = verdict.to_string();
        Ok(())
    }
}

/// Tests an operation against row-level security policies.
///
/// Reports whether a caller can perform the operation on a document, and which policy clause
/// determines the result. Nothing is written.
#[utoipa::path(
    post, path = "/admin/policies/test", tag = "admin", operation_id = "testPolicies", request_body = NewTrial,
    responses((status = 200, body = TrialResult), ProblemResponses)
)]
pub(super) async fn test(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let body = body::read_default_body(&state, &parts, body).await?;
    let wanted: NewTrial = serde_json::from_slice(&body.bytes).map_err(|error| {
        let shape = r#"such as {"collection":"notes","caller":{"sub":"ann"},"operation":"select","id":"a"}"#;
        Problem::new(Code::InvalidParameter, format!("expected a JSON object {shape}: {error}"))
    })?;
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let at = ReadRevision::revision(view.revision());
    let testing = state.clone();
    let trying = state.blocking(move |_| Ok(tried(&testing, &caller, &view, &wanted)));
    Ok(at.add_to(serialized(StatusCode::OK, &trying.await??)?))
}

/// Refuses tests that would reveal what a read-only key cannot read: files, messages, and the
/// results of `security definer` functions.
fn check_read_only_key(wanted: &NewTrial, limits: &aerodb_engine::Limits) -> Result<(), Problem> {
    if wanted.document.is_none() && SYSTEM_COLLECTIONS.contains(&wanted.collection.as_str()) {
        let detail = "a read-only API key cannot test stored files or messages: specify `document`";
        return Err(Problem::new(Code::Forbidden, detail));
    }
    for policy in unsaved(wanted.policies.as_deref().unwrap_or_default(), limits)? {
        if has_predicates(&policy).map_err(Problem::internal)? {
            let detail = "a read-only API key cannot test unsaved policies that contain `$sql`";
            return Err(Problem::new(Code::Forbidden, detail));
        }
    }
    Ok(())
}

fn tried(
    state: &ApiState,
    caller: &Caller,
    view: &Arc<StateView>,
    wanted: &NewTrial,
) -> Result<TrialResult, Problem> {
    let limits = state.limits();
    let now_ms = state.now_ms();
    if caller.is_read_only_key() {
        check_read_only_key(wanted, limits)?;
    }
    let is_redacted = wanted.policies.is_none()
        && find_collection(view, &wanted.collection).is_ok_and(|it| hides_literals(caller, &it));
    let parsed = |place: &str, value: &RawValue| {
        json::parse(value.get().as_bytes(), &prepare::json_limits(limits))
            .map_err(|error| Problem::parameter(place, error.to_string()))
    };
    let who = assumed_identity(view, &parsed("/caller", &wanted.caller)?)?;
    let stored = policies(view, &wanted.collection)?;
    let given = wanted.policies.as_ref().map(|all| unsaved(all, limits)).transpose()?;
    let mut warnings = Vec::new();
    let is_sql_write = !matches!(wanted.operation, TrialOperation::Select)
        && view.collection(&wanted.collection).is_some_and(|found| found.sql_table.is_some());
    let write_view = match &given {
        _ if !is_sql_write => None,
        // An admin's triggers would run with more rights than the tester has.
        _ if !who.is_bound_by_policies() => None,
        // The outcome could reveal what `security definer` triggers read.
        _ if !caller.is_developer() => None,
        Some(given) => preview_policies(state, view, &wanted.collection, &stored, given)?,
        None => Some(view.clone()),
    };
    let sql_policies =
        if given.is_none() { SqlPolicies::find(view, &wanted.collection) } else { None };
    if let Some(given) = &given {
        let mut catalog = PolicyCatalog::of(view);
        catalog.policies.insert(wanted.collection.clone(), given.clone());
        let checker = catalog.checker(view);
        for policy in given {
            warnings.extend(checker.check(policy, &wanted.collection)?);
        }
    }
    let policies =
        CollectionPolicies::of(given.as_ref().unwrap_or(&stored)).map_err(Problem::internal)?;
    let name = &wanted.collection;
    let policies = match view.collection(name).or_else(|| view.system_collection(name)) {
        Some(collection) if given.is_none() => {
            view.find_policies(&collection, &who).unwrap_or_default()
        }
        Some(collection) => Arc::new(policies.in_collection(&collection)),
        None => Arc::new(policies),
    };
    let mut others = TrialDocuments::new();
    for (name, documents) in wanted.others.iter().flatten() {
        let documents = documents
            .iter()
            .map(|document| parsed("/others", document))
            .collect::<Result<_, _>>()?;
        others.insert(name.clone(), documents);
    }
    let change = wanted.change.as_deref().map(|change| parsed("/change", change)).transpose()?;
    let defaults = view.collection(&wanted.collection).and_then(|found| found.defaults.clone());
    let defaults = defaults.map(|defaults| prepare::body(&defaults.json, limits)).transpose()?;
    let mut items = Vec::new();
    let mut has_skipped_sql = false;
    for (id, document) in documents(view, wanted, &parsed)? {
        let mut after = document.clone();
        if let Some(change) = &change {
            after = preview_update(after, change, limits)
                .map_err(|message| Problem::parameter("/change", message))?;
        }
        if let (TrialOperation::Insert, Some(defaults)) = (wanted.operation, &defaults) {
            after = preview_insert(after, defaults, &who, now_ms, limits);
        }
        let run = match &write_view {
            Some(view) => run_write(state, view, wanted, id.as_deref(), &who)?,
            None => None,
        };
        has_skipped_sql |= is_sql_write && run.is_none();
        let checked = run.as_ref().and_then(|run| run.document.as_deref());
        let is_checked = checked.is_some();
        if let Some(checked) = checked {
            after = json::parse_with_verbatim(checked).map_err(Problem::internal)?;
        }
        let trial = PolicyTrial {
            who: &who,
            operation: wanted.operation.into(),
            before: &document,
            after: &after,
            now_ms,
        };
        let mut verdict = view.verdict(&policies, &trial, &others)?;
        let mut refusal = None;
        // The write decides, unless the lookups are to read other documents than it did.
        if let Some(run) = run
            && others.is_empty()
        {
            refusal = run.refusal;
            let has_failed_early = verdict.side == PolicySide::After && !is_checked;
            if !verdict.is_allowed() && (refusal.is_none() || has_failed_early) {
                // A trigger has skipped or rejected the row, or has changed what a policy reads.
                verdict.outcome = PolicyOutcome::Allowed;
                verdict.side = PolicySide::After;
                verdict.findings.clear();
            }
        }
        if let Some(sql_policies) = &sql_policies
            && !is_redacted
        {
            sql_policies.explain(&mut verdict);
        }
        let mut item = TrialItem::of(id, &verdict, &who)?;
        if is_redacted {
            item.redact(verdict)?;
        }
        if let Some(refusal) = refusal
            && item.allowed
        {
            item.fail(&refusal_problem(refusal, view.revision()));
        }
        items.push(item);
    }
    if has_skipped_sql {
        let message = "this test did not run SQL defaults, generated columns, triggers or \
                       constraints: include the values that they set";
        warnings.push(PolicyWarning { code: "sql_not_evaluated", message: message.to_owned() });
    }
    Ok(TrialResult { allowed: items.iter().all(|item| item.allowed), items, warnings })
}

fn unsaved(
    policies: &[Box<RawValue>],
    limits: &aerodb_engine::Limits,
) -> Result<Vec<proto::Policy>, Problem> {
    let read = |(at, policy): (usize, &RawValue)| {
        let read = prepare::policy(policy.get().as_bytes(), limits);
        read.map_err(|error| Problem::from(error).under_path(&format!("/policies/{at}")))
    };
    policies.iter().map(|policy| &**policy).enumerate().map(read).collect()
}

/// The documents that are tried, with their ids.
fn documents(
    view: &StateView,
    wanted: &NewTrial,
    parsed: &dyn Fn(&str, &RawValue) -> Result<Value, Problem>,
) -> Result<Vec<(Option<String>, Value)>, Problem> {
    let stored = |body: &[u8]| json::parse_with_verbatim(body).map_err(Problem::internal);
    let collection = || {
        let found = view
            .collection(&wanted.collection)
            .or_else(|| view.system_collection(&wanted.collection));
        found.ok_or_else(|| Problem::collection_not_found(&wanted.collection))
    };
    match (&wanted.id, &wanted.document, &wanted.filter) {
        (Some(id), None, None) => {
            let found = view.get(&*collection()?, id)?;
            let found = found.ok_or_else(|| Problem::document_not_found(&wanted.collection, id))?;
            Ok(vec![(Some(id.clone()), stored(&found.body)?)])
        }
        (None, Some(document), None) => Ok(vec![(None, parsed("/document", document)?)]),
        (None, None, Some(filter)) => {
            let filter = Filter::parse(&parsed("/filter", filter)?)
                .map_err(|error| Problem::parameter("/filter", error.to_string()))?;
            let collection = collection()?;
            let filter = view.convert_operands(&collection, Some(&filter)).or(Some(filter));
            let query = ListQuery { filter, ..ListQuery::of(DOCUMENTS_MAX) };
            let page = view.list(&collection, &query, &|| false)?;
            let with_id = |body: &bytes::Bytes| {
                let document = stored(body)?;
                let id = document.get("id").and_then(Value::as_str).map(str::to_owned);
                Ok((id, document))
            };
            page.items.iter().map(with_id).collect()
        }
        _ => Err(Problem::new(
            Code::InvalidParameter,
            "specify exactly one of `id`, `document` or `filter`",
        )),
    }
}
