//! `POST /offline/v1/{collection}/pull`: the first copy of a collection, then its changes.
//!
//! The first copy is read id by id, each page at the revision of its time, so that it can be
//! continued at any node and after any pause. It is complete with the changes since the revision of
//! its first page.

use std::collections::BTreeMap;
use std::time::Duration;

use aerodb_engine::Limits;
use aerodb_engine::filter::Filter;
use aerodb_engine::json::Value;
use aerodb_engine::view::{ChangeKind, ListQuery, RevisionOrigin};
use axum::extract::{Request, State};
use axum::response::Response;
use bytes::Bytes;
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::members::{BodyMembers, invalid};
use super::{FRESH, between, respond_to_read};
use aerodb_api_core::access::DocumentReader;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::feed::Subscription;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::request::path::CollectionPath;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::{DocumentShape, ProblemResponses};

/// Parts of the change feed that one answer is made of: with a filter, each may have few changes.
const PARTS_MAX: usize = 16;
/// The documents of one revision that a response can hold. A pull cannot end within a revision, so
/// the client gets a larger one through a comparison, which has pages.
const REVISION_DOCUMENTS_MAX: usize = 10_000;
/// Writes of the whole cluster that a client may have missed and still count as present.
const REVISIONS_SOON: u64 = 200;
/// Documents that are read by id at a time, before their bytes are counted.
const IDS_AT_ONCE: usize = 16;

/// A request for documents. Set one of `since`, `ids` and `after`, or none of them for the first
/// page of an initial sync.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only its schema is used")]
pub(crate) struct PullRequest {
    /// Return only documents that match this filter.
    #[schema(value_type = Option<Object>)]
    filter: Option<()>,
    /// The ID of the user who owns the local copy, or null. A different caller receives 401.
    user: Option<String>,
    /// Continue the initial sync after this ID.
    after: Option<String>,
    /// Return the changes after this revision. Requires `access`.
    since: Option<u64>,
    /// The `access` value of the response that `since` came from.
    access: Option<String>,
    /// Return the documents with these IDs that the caller can read.
    ids: Option<Vec<String>>,
    /// The approximate number of documents or changes to return, from 1 to 1,000.
    limit: Option<u64>,
}

/// Documents to apply to a client's local copy.
#[derive(Serialize, ToSchema)]
pub(crate) struct PullAnswer {
    /// New and changed documents.
    #[schema(value_type = Vec<DocumentShape>)]
    documents: Vec<Box<RawValue>>,
    /// IDs of documents that were deleted, no longer match the filter, or are no longer readable.
    removed: Vec<String>,
    /// For changes, the revision up to which the copy is now complete. For an initial sync, the
    /// revision at which this page was read.
    revision: u64,
    /// A digest of the caller's read permissions.
    access: String,
    /// Whether more results remain. Pull again with `after` set to the last ID, with `since` set to
    /// `revision`, or with the `ids` that follow the last returned document.
    more: bool,
    /// Whether the client must run a comparison, because its permissions have changed, or the
    /// changes are no longer retained or are too large for one response.
    compare: bool,
    /// The cluster's time in milliseconds since the Unix epoch, for devices with an inaccurate
    /// clock.
    now_ms: u64,
}

/// Which documents are wanted.
enum PullPosition {
    /// Those behind an id.
    Copy { after: Option<String> },
    /// Those that have changed.
    Changes { since: u64, access: String },
    /// Those with these ids.
    Documents(Vec<String>),
}

/// Pulls documents for a client's local copy: first an initial sync in pages, then the changes
/// since a revision.
#[utoipa::path(
    post, path = "/offline/v1/{collection}/pull", tag = "offline", operation_id = "pullDocuments", security((), ("bearer" = ["user", "scoped"])),
    params(CollectionPath), request_body = PullRequest,
    responses((status = 200, body = PullAnswer), ProblemResponses)
)]
pub(super) async fn pull(
    State(state): State<ApiState>,
    caller: Caller,
    CollectionPath(name): CollectionPath,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let mut members =
        BodyMembers::read(&state, &parts.headers, body, ("ids", state.limits().page_items_max))
            .await?;
    members.check_user(&caller)?;
    let filter = members.take_filter()?;
    let items_max = state.limits().page_items_max;
    let limit = members.take_number("limit", 1, items_max as u64)?;
    let limit = limit.map_or(items_max, |limit| limit as usize);
    let position = PullPosition::take(&mut members, state.limits())?;
    members.finish()?;
    let is_long = position.is_long(state.front().revision().unwrap_or_default());
    let answering = pulled(state.clone(), caller, name, filter, limit, position);
    if is_long { state.in_background(answering).await } else { answering.await }
}

async fn pulled(
    state: ApiState,
    caller: Caller,
    name: String,
    mut filter: Option<Filter>,
    limit: usize,
    position: PullPosition,
) -> Result<Response, Problem> {
    let documents = DocumentReader::open_table(&state, &caller, FRESH, &name).await?;
    documents.check_history(&caller)?;
    documents.convert_operands(&mut filter);
    let seen = documents.access_digest(&caller, filter.as_ref()).await?;
    let mut answer = PullAnswer {
        documents: Vec::new(),
        removed: Vec::new(),
        revision: documents.at().revision,
        access: seen.digest,
        more: false,
        compare: false,
        now_ms: state.now_ms(),
    };
    match position {
        PullPosition::Copy { after } => {
            let filter = between(filter, after.as_deref(), None)?;
            let query =
                ListQuery { filter, caller: caller.id().to_owned(), ..ListQuery::of(limit) };
            let (found, more) = page(&state, &documents, query).await?;
            answer.documents = raw(found)?;
            answer.more = more;
        }
        PullPosition::Documents(ids) => {
            let (mut found, mut bytes) = (Vec::new(), 0);
            for some in ids.chunks(IDS_AT_ONCE) {
                answer.more = bytes >= state.limits().page_bytes_max;
                if answer.more {
                    break;
                }
                let some = documents.get_many(some).await?;
                bytes += some.iter().map(Bytes::len).sum::<usize>();
                found.extend(some);
            }
            answer.documents = raw(found)?;
        }
        PullPosition::Changes { access, .. } if access != answer.access => answer.compare = true,
        PullPosition::Changes { since, .. }
            if state.find_revision_origin(since)? == RevisionOrigin::Discarded =>
        {
            answer.compare = true;
        }
        // There is nothing that could change.
        PullPosition::Changes { .. } if seen.is_closed => {}
        PullPosition::Changes { since, .. } => {
            let subscribe = || documents.changes(caller.clone(), since, filter.clone(), limit);
            match latest_changes(&state, subscribe, since).await {
                Ok(changes) if changes.is_too_large => answer.compare = true,
                Ok(changes) => changes.fill(&mut answer)?,
                Err(problem)
                    if [Code::Compacted, Code::RevisionAhead].contains(&problem.code()) =>
                {
                    answer.compare = true;
                }
                Err(problem) => return Err(problem),
            }
        }
    }
    respond_to_read(&answer)
}

impl PullPosition {
    /// Whether the answer may take long: a first copy behind its first page, and the changes for a
    /// client that comes back.
    fn is_long(&self, revision: u64) -> bool {
        match self {
            Self::Copy { after } => after.is_some(),
            Self::Changes { since, .. } => revision.saturating_sub(*since) > REVISIONS_SOON,
            Self::Documents(_) => false,
        }
    }

    fn take(members: &mut BodyMembers, limits: &Limits) -> Result<Self, Problem> {
        let after = members.take_text("after")?;
        let since = members.take_number("since", 0, u64::MAX)?;
        let access = members.take_text("access")?;
        let ids = members.take_items("ids", limits.page_items_max)?;
        match (after, since, access, ids) {
            (after, None, None, None) => Ok(Self::Copy { after }),
            (None, Some(since), Some(access), None) => Ok(Self::Changes { since, access }),
            (None, None, None, Some(ids)) => {
                let text = |id: Value| match id {
                    Value::String(id) => Ok(id),
                    _ => Err(invalid("ids", "expected an array of IDs")),
                };
                Ok(Self::Documents(ids.into_iter().map(text).collect::<Result<_, _>>()?))
            }
            (None, Some(_), None, None) => {
                Err(invalid("access", "`since` requires the `access` value from the same response"))
            }
            _ => Err(Problem::new(
                Code::InvalidParameter,
                "specify at most one of `after`, `ids`, or `since` together with `access`",
            )),
        }
    }
}

/// A page of documents, and whether there are more.
pub(super) async fn page(
    state: &ApiState,
    documents: &DocumentReader<'_>,
    mut query: ListQuery,
) -> Result<(Vec<Bytes>, bool), Problem> {
    let time = Duration::from_millis(state.live_limits().query_ms_max());
    loop {
        match documents.page(&query, time).await {
            Ok(page) => return Ok((page.items, page.next_cursor.is_some())),
            // Few documents match: there is time for a smaller page.
            Err(problem) if (1..query.limit).contains(&problem.page_items()) => {
                query.limit = problem.page_items();
            }
            Err(problem) => return Err(problem),
        }
    }
}

/// What has become of documents.
struct LatestChanges {
    /// The last version of each; `None` where the client must not have it any more.
    documents: BTreeMap<String, Option<Bytes>>,
    /// Everything up to here is in them.
    revision: u64,
    more: bool,
    /// Whether the read was abandoned at a revision that does not fit into a response.
    is_too_large: bool,
}

async fn latest_changes(
    state: &ApiState,
    subscribe: impl Fn() -> Subscription,
    since: u64,
) -> Result<LatestChanges, Problem> {
    loop {
        if let Some(latest) = read_changes(state, subscribe(), since).await? {
            return Ok(latest);
        }
    }
}

/// `None` if the changes were discarded to wait for a build slot, which the request now has.
async fn read_changes(
    state: &ApiState,
    mut subscription: Subscription,
    since: u64,
) -> Result<Option<LatestChanges>, Problem> {
    let (budgets, bytes_max) = (state.front().budgets(), state.limits().page_bytes_max);
    let mut latest = LatestChanges {
        documents: BTreeMap::new(),
        revision: since,
        more: false,
        is_too_large: false,
    };
    let mut bytes = 0;
    let mut parts = 0;
    // The documents and bytes that were read when a part last ended between revisions.
    let (mut complete_documents, mut complete_bytes) = (0, 0);
    while let Some(part) = subscription.next().await? {
        (latest.revision, latest.more) = (part.revision, part.more);
        let bytes_before = bytes;
        for told in part.changes {
            let is_gone = told.change.kind == ChangeKind::Delete || told.matches == Some(false);
            let document = told.change.after.clone().filter(|_| !is_gone);
            bytes += document.as_ref().map_or(0, Bytes::len);
            latest.documents.insert(told.change.id.clone(), document);
        }
        let Some(admitted) = budgets.admit_read(latest, bytes - bytes_before).await? else {
            return Ok(None);
        };
        latest = admitted;
        if part.resume_at.is_some() {
            latest.is_too_large = latest.documents.len() - complete_documents
                > REVISION_DOCUMENTS_MAX
                || bytes - complete_bytes > bytes_max;
            if latest.is_too_large {
                break;
            }
            // A pull ends between revisions only.
            continue;
        }
        (complete_documents, complete_bytes) = (latest.documents.len(), bytes);
        parts += 1;
        if part.last || bytes >= bytes_max || parts == PARTS_MAX {
            break;
        }
    }
    Ok(Some(latest))
}

impl LatestChanges {
    fn fill(self, answer: &mut PullAnswer) -> Result<(), Problem> {
        (answer.revision, answer.more) = (self.revision, self.more);
        let mut changed = Vec::new();
        for (id, document) in self.documents {
            match document {
                Some(document) => changed.push(document),
                None => answer.removed.push(id),
            }
        }
        answer.documents = raw(changed)?;
        Ok(())
    }
}

/// Documents as they are stored: their numbers are not rounded.
fn raw(documents: Vec<Bytes>) -> Result<Vec<Box<RawValue>>, Problem> {
    let raw = |document: Bytes| {
        let text = String::from_utf8(document.into()).map_err(Problem::internal)?;
        RawValue::from_string(text).map_err(Problem::internal)
    };
    documents.into_iter().map(raw).collect()
}
