//! Streams a whole list by cursor at one revision, with one page in memory at a time.

use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::credential::AccessOperation;
use aerodb_engine::view::{DocumentPage, ListQuery};
use aerodb_proto as proto;
use bytes::Bytes;

use super::fields::mask_page;
use super::{
    DocumentReader, ListRequest, PageSize, find_readable, find_readable_in_history, list,
    refuse_field,
};
use crate::audit::AuditedReader;
use crate::caller::Caller;
use crate::state::{ApiState, StreamPermit};
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::headers::ReadRevision;
use aerodb_api_http::metrics::GaugeGuard;

/// Iterates over the pages of a list at one revision.
///
/// The first page's view is released, so that a slow client does not block garbage collection. The
/// cursor records the revision, and later pages are read from history.
pub struct PageWalker {
    state: ApiState,
    caller: Caller,
    collection: Arc<proto::Collection>,
    query: ListQuery,
    size: PageSize,
    /// The next page to return, if already read.
    page: Option<DocumentPage>,
    /// Whether only one page was requested.
    limited: bool,
    /// The timeout for each page.
    timeout: Duration,
    /// Counts this walker as an open stream.
    _open: (StreamPermit, GaugeGuard),
}

/// List metadata that is known after the first page.
pub struct ListTotals {
    /// The revision of all pages.
    pub at: ReadRevision,
    /// The number of matching documents, if requested.
    pub count: Option<u64>,
    /// The next cursor, for a single-page list.
    pub next_cursor: Option<String>,
}

impl PageWalker {
    /// Reads the first page. Errors at this stage can still set the response status.
    pub async fn begin(
        state: &ApiState,
        caller: &Caller,
        collection: &str,
        mut request: ListRequest,
    ) -> Result<(Self, ListTotals), Problem> {
        let open = (state.acquire_stream_of(caller)?, state.metrics().stream());
        if !request.limited {
            request.query.limit =
                state.options().export_page_items.min(state.limits().page_items_max);
        }
        let (query, limited, timeout) = (request.query.clone(), request.limited, request.timeout);
        let mut size = PageSize::new(query.limit);
        let (documents, page) = loop {
            match list(state, caller, collection, request.clone()).await {
                Err(problem) if !limited && size.has_time_for(problem.page_items()) => {
                    request.query.limit = size.items()
                }
                answer => break answer?,
            }
        };
        let at = ReadRevision { revision: page.revision, ..documents.at() };
        let head = ListTotals {
            at,
            count: page.count,
            next_cursor: page.next_cursor.clone().filter(|_| limited),
        };
        let mut query = ListQuery { count: Default::default(), offset: 0, as_of: None, ..query };
        documents.convert_operands(&mut query.filter);
        if !limited && page.next_cursor.is_some() && size.items() == query.limit {
            size = PageSize::new(items_behind(&documents, &query, &page).await?);
        }
        let pages = Self {
            state: state.clone(),
            caller: caller.clone(),
            collection: documents.reading.collection,
            query,
            size,
            page: Some(page),
            limited,
            timeout,
            _open: open,
        };
        Ok((pages, head))
    }

    /// Restarts the list at `revision`.
    pub async fn restart_at(
        self,
        mut request: ListRequest,
        revision: u64,
    ) -> Result<Self, Problem> {
        if request.query.cursor.is_none() {
            request.query.as_of = Some(revision);
            request.freshness.as_of = request.query.as_of;
        }
        let (state, caller, collection) =
            (self.state.clone(), self.caller.clone(), self.collection.clone());
        // Release the stream permit before acquiring another.
        drop(self);
        let (again, _) = Self::begin(&state, &caller, &collection.name, request).await?;
        if again.collection.id != collection.id {
            return Err(dropped_error(&collection));
        }
        Ok(again)
    }

    /// Returns the next page, if any.
    pub async fn next(&mut self) -> Result<Option<DocumentPage>, Problem> {
        if let Some(page) = self.page.take() {
            self.query.cursor = page.next_cursor.clone().filter(|_| !self.limited);
            return Ok(Some(page));
        }
        if self.query.cursor.is_none() {
            return Ok(None);
        }
        loop {
            self.query.limit = self.size.items();
            match self.read_page().await {
                Ok(page) => {
                    self.size.was_read();
                    self.query.cursor = page.next_cursor.clone();
                    return Ok(Some(page));
                }
                Err(problem) if self.size.has_time_for(problem.page_items()) => {}
                Err(problem) => return Err(problem),
            }
        }
    }

    /// Waits for a query permit and reads a page.
    async fn read_page(&self) -> Result<DocumentPage, Problem> {
        let turn = self.state.query_permit(Some(&self.caller)).await?;
        // Open the view only now, because an open view blocks garbage collection.
        let view = self.state.local()?;
        self.caller.confirm(&view)?;
        let is_there = match self.collection.dropped() {
            Some(_) => view.keeps_dropped(&self.collection),
            None => view
                .collection(&self.collection.name)
                .is_some_and(|now| now.id == self.collection.id),
        };
        if !is_there {
            return Err(dropped_error(&self.collection));
        }
        let (collection, mut query) = (self.collection.clone(), self.query.clone());
        let fields = if query.find_revision()
            < Some(self.caller.arrival_revision().max(view.catalog_revision()))
        {
            find_readable_in_history(&view, &self.caller, &collection)?
        } else {
            find_readable(&view, &self.caller, &collection)?
        };
        fields.check_query(&collection, &query).map_err(refuse_field)?;
        if self.caller.is_bound_by_policies() {
            // Policies may have changed since the previous page.
            self.state.check_age(&self.caller).await?;
            let who = self.caller.who(&view)?;
            let (current, read, now_ms) = (view.clone(), collection.clone(), self.state.now_ms());
            let (select, side) =
                (AccessOperation::Select, aerodb_engine::policy::PolicySide::Before);
            // The page's query permit covers the predicates too.
            let resolve = move || current.access(&read, &who, select, side, now_ms);
            let access = self.state.fetching(resolve).await?;
            if access.is_closed() {
                return Err(self
                    .caller
                    .operation_denied(AccessOperation::Select, &collection.name));
            }
            query = query.within(&access);
        }
        let audited = AuditedReader::of(&self.caller, &collection);
        let page = self
            .state
            .blocking_with_permit(Some(&self.caller), turn, self.timeout, move |expired| {
                let mut page = view.list(&collection, &query, expired)?;
                mask_page(&fields, &query, &mut page);
                Ok(page)
            })
            .await?;
        if let Some(audited) = audited {
            audited.note(&self.state, &page.items);
        }
        Ok(page)
    }
}

/// The error for a dropped collection. It also applies if a new collection has the same name.
fn dropped_error(collection: &proto::Collection) -> Problem {
    Problem::new(
        Code::CollectionNotFound,
        format!("collection {:?} was dropped while it was being read", collection.name),
    )
}

/// Chooses the size of the pages after `first`. If every page repeats the whole query (to sort,
/// collect IDs or group), pages are as large as possible. Otherwise a long list would be sorted
/// thousands of times.
async fn items_behind(
    documents: &DocumentReader<'_>,
    query: &ListQuery,
    first: &DocumentPage,
) -> Result<usize, Problem> {
    let DocumentReader { state, reading, .. } = documents;
    let item_bytes = if query.grouping.is_some() {
        let text = first.items.iter().map(Bytes::len).sum::<usize>() / first.items.len().max(1);
        // Rows count against `query_bytes_max`, and take much more memory than their JSON.
        2 * text + 32
    } else {
        let (view, collection) = (reading.view.clone(), reading.collection.clone());
        let next = ListQuery {
            cursor: None,
            as_of: Some(first.revision),
            ..documents.restrict_query(query).into_owned()
        };
        let told = state.fetching(move || {
            let explained = view.explain(&collection, &next, false, &|| false)?;
            Ok((explained.ordered && !explained.gathered, view.stats(&collection)?))
        });
        let (goes_on, stats) = told.await?;
        if goes_on {
            return Ok(query.limit);
        }
        usize::try_from(stats.bytes / stats.documents.max(1)).unwrap_or(usize::MAX)
    };
    let page_bytes = state.options().export_sorted_page_bytes.min(state.limits().page_bytes_max);
    Ok((page_bytes / item_bytes.max(1)).max(query.limit))
}
