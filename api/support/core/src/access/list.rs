//! Paginated lists.

use std::time::Duration;

use aerodb_engine::view::{CursorRevision, DocumentPage, ListQuery};

use super::DocumentReader;
use crate::caller::Caller;
use crate::state::{ApiState, Freshness, FreshnessMode};
use aerodb_api_http::error::{Code, Problem};

/// The parameters of a list request.
#[derive(Clone, Debug)]
pub struct ListRequest {
    /// The filter, sort order and page limits.
    pub query: ListQuery,
    /// The required read consistency.
    pub freshness: Freshness,
    /// Whether the request has an explicit limit, in which case a stream returns a single page.
    pub limited: bool,
    /// The timeout for each page, excluding time spent queued.
    pub timeout: Duration,
}

impl ListRequest {
    /// Makes the request linearizable, for a cursor whose revision this node has not applied yet.
    fn caught_up(self) -> Self {
        Self {
            freshness: Freshness { mode: FreshnessMode::Linearizable, ..self.freshness },
            ..self
        }
    }
}

/// Reads the requested page. Also returns the snapshot that it was read from.
pub async fn list<'a>(
    state: &'a ApiState,
    caller: &Caller,
    collection: &str,
    mut request: ListRequest,
) -> Result<(DocumentReader<'a>, DocumentPage), Problem> {
    let documents = DocumentReader::open(state, caller, request.freshness, collection).await?;
    documents.convert_operands(&mut request.query.filter);
    let query = &mut request.query;
    if query.cursor.is_some()
        && query.as_of.is_none()
        && documents.check_history(caller).is_err()
        && let Err(refusal) = documents.authorize_revision(query.find_revision())
    {
        // The caller cannot read at the cursor's revision, so the list continues with current rows.
        query.cursor_revision = CursorRevision::Current;
        return match documents.page(query, request.timeout).await {
            Ok(page) => Ok((documents, page)),
            // A write can change the corrections of a fuzzy search, which is then another query.
            Err(problem) if problem.code() == Code::InvalidCursor => {
                Err(refusal.at(documents.at()))
            }
            Err(problem) => Err(problem.at(documents.at())),
        };
    }
    match documents.page(&request.query, request.timeout).await {
        // A cursor from another node can refer to a revision that this node has not applied yet.
        Err(problem) if problem.code() == Code::RevisionAhead && request.query.cursor.is_some() => {
            let request = request.caught_up();
            let documents =
                DocumentReader::open(state, caller, request.freshness, collection).await?;
            let page = documents.page(&request.query, request.timeout).await?;
            Ok((documents, page))
        }
        Err(problem) => Err(problem.at(documents.at())),
        Ok(page) => Ok((documents, page)),
    }
}
