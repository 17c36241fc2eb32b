//! `GET /rest/v1/{collection}`: rows of a collection, with those of others embedded.

use aerodb_engine::RecordBody;
use aerodb_engine::prepare::EXCERPTS;
use aerodb_engine::sql::interpreter::SqlState;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::view::CountMode;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderValue, StatusCode, header};

use super::csv_types::CsvTypes;
use super::embed::{Embedder, query, query_time};
use super::embedded_order::{SORTED_ROWS_MAX, sorted_by_embedded, too_many_to_sort};
use super::error::{RestError, RestFailure, format_answer};
use super::grouped_rows::array;
use super::json_text::JsonText;
use super::profiles::{attach_request, get_schema, resolve_embedded, resolve_relation};
use super::relations::no_table;
use super::request::{
    ROWS_MAX, RequestPreferences, RowFormat, UrlQuery, find_time_zone, freshness,
};
use super::row_formats::respond_with_rows;
use super::rows::{DocumentRow, check_columns};
use super::settings::{AggregateSource, cap_rows, check_aggregates};
use super::sql_queries::{QueryRoute, choose_route};
use super::stored_queries::StoredQuery;
use aerodb_api_core::access::DocumentReader;
use aerodb_api_core::caller::{Caller, RouteAccess};
use aerodb_api_core::postgrest_query::{
    self, SelectItem, TableSchema, has_aggregates, with_own_count,
};
use aerodb_api_core::request::path::{CollectionPath, RelationPath};
use aerodb_api_core::request::{as_of, authenticate};
use aerodb_api_core::state::{ApiState, Freshness};
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::ReadRevision;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Bytes of the documents of one answer, after which it ends early.
const ANSWER_BYTES_MAX: usize = 32 << 20;

/// Reads documents as rows, with `select`, filters, `order`, `limit` and `offset`.
///
/// A response has at most 1,000 rows. `Content-Range` gives their range.
#[utoipa::path(
    get, path = "/rest/v1/{collection}", tag = "rest", operation_id = "readRows",
    security((), ("bearer" = ["user", "scoped"])),
    params(
        CollectionPath,
        ("select" = Option<String>, Query, description = "Columns and embedded resources, such as `id,task,author:users(name),comments(count)`"),
        ("order" = Option<String>, Query, description = "Sort order, such as `due.desc.nullslast,id`"),
        ("limit" = Option<u32>, Query, description = "Maximum number of rows, up to 1000"),
        ("offset" = Option<u32>, Query, description = "Number of rows to skip"),
        ("Prefer" = Option<String>, Header, description = "`count=exact` or `count=estimated`"),
        ("Aerodb-As-Of" = Option<String>, Header, description = "Read at this revision or named snapshot"),
        ("Aerodb-Min-Revision" = Option<u64>, Header, description = "Read data that is at least as recent as this revision"),
    ),
    responses((status = 200, body = Vec<aerodb_api_http::response::shapes::DocumentShape>), (status = 206, description = "Partial result; more rows match"), ProblemResponses)
)]
pub(super) async fn rows(
    State(state): State<ApiState>,
    caller: Caller,
    path: RelationPath,
    request: Request,
) -> Result<Response, RestFailure> {
    answer(&state, &caller, path, request).await
}

/// Answers `GET /rest/v1/{collection}` without the router: apps read most documents this way.
/// `access` are the access rules of the route.
pub async fn rows_at_once(
    state: &ApiState,
    collection: &str,
    request: Request,
    access: RouteAccess,
) -> Response {
    let answering = async {
        let (headers, extensions) = (request.headers(), request.extensions());
        let (_admitted, caller) =
            authenticate::authorize_request(state, headers, extensions, access).await?;
        answer(state, &caller, RelationPath(collection.to_owned()), request).await
    };
    format_answer(answering.await.into_response())
}

async fn answer(
    state: &ApiState,
    caller: &Caller,
    RelationPath(name): RelationPath,
    request: Request,
) -> Result<Response, RestFailure> {
    let (mut parts, _) = request.into_parts();
    as_of::resolve_header(state, &mut parts.headers).await?;
    let name = resolve_relation(state, caller, &mut parts, name).await?;
    let reads_request =
        state.catalog().sql().reads_request() || find_time_zone(&parts.headers).is_some();
    let described =
        reads_request.then(|| attach_request(&state.catalog(), caller.clone(), &parts, &name));
    let caller = described.as_ref().unwrap_or(caller);
    let parse_query = || -> Result<UrlQuery, RestFailure> {
        let mut asked = UrlQuery::parse(&parts)?;
        resolve_embedded(&state.catalog(), get_schema(&parts), &mut asked.items)?;
        let catalog = state.catalog();
        check_aggregates(&catalog, &asked.items, || AggregateSource::of_relation(&catalog, &name))?;
        Ok(asked)
    };
    let asked = parse_query()?;
    let reader = RowReader::of(state, caller, &parts.headers)?;
    let needs_sql = |asked: &UrlQuery| match choose_route(&state.catalog(), caller, &name, asked) {
        QueryRoute::SqlOnly => true,
        // SQL reads only current data.
        _ if reader.freshness.as_of.is_some() => false,
        QueryRoute::Sql | QueryRoute::SqlPreferred => true,
        QueryRoute::Either => {
            let catalog = state.catalog();
            asked.choose_zone(&catalog).is_some() || catalog.sql().can_reads_notify()
        }
        QueryRoute::Documents => false,
    };
    if needs_sql(&asked) {
        let mut answer = Box::pin(reader.read_with_sql(&name, asked, &parts)).await;
        if answer.as_ref().is_err_and(is_sql_limit) {
            let asked = parse_query()?;
            let route = choose_route(&state.catalog(), caller, &name, &asked);
            if route == QueryRoute::SqlPreferred && asked.choose_zone(&state.catalog()).is_none() {
                answer = Box::pin(reader.answer(&name, asked)).await;
            }
        }
        return answer.map_err(|failure| failure.for_caller(caller));
    }
    // A collection goes before a stored query of its name.
    let is_collection = state.catalog().get(&name).is_some();
    let stored = if is_collection { None } else { StoredQuery::find(state, &name).await? };
    let mut answer = match stored {
        Some(stored) => reader.answer_view(&name, &stored, asked).await,
        None => reader.answer(&name, asked).await,
    };
    if answer.is_err() {
        // This node may have learned of a new view only while it read.
        let asked = parse_query()?;
        if needs_sql(&asked) {
            answer = Box::pin(reader.read_with_sql(&name, asked, &parts)).await;
        }
    }
    // Documents are read whole, so large values in other columns can fill a page. SQL skips them.
    if answer.as_ref().is_ok_and(|it| it.extensions().get::<ShortPage>().is_some())
        && reader.freshness.as_of.is_none()
        && state.catalog().get(&name).is_some_and(|it| it.is_sql_table())
        && let asked = parse_query()?
        && choose_route(&state.catalog(), caller, &name, &asked) == QueryRoute::Either
    {
        let complete = Box::pin(reader.read_with_sql(&name, asked, &parts)).await;
        if !complete.as_ref().is_err_and(is_sql_limit) {
            answer = complete;
        }
    }
    answer.map_err(|failure| failure.for_caller(caller))
}

/// Marks a response that has fewer rows than were requested, because of their size.
#[derive(Clone, Copy)]
struct ShortPage;

fn is_sql_limit(failure: &RestFailure) -> bool {
    let RestFailure::Problem(problem) = failure else { return false };
    problem.sql().is_some_and(|sql| {
        matches!(
            SqlState::decode(&sql.sqlstate),
            sqlstate::PROGRAM_LIMIT_EXCEEDED | sqlstate::OUT_OF_MEMORY
        )
    })
}

/// Reads rows for one request.
pub(super) struct RowReader<'a> {
    pub(super) state: &'a ApiState,
    pub(super) caller: &'a Caller,
    pub(super) freshness: Freshness,
    pub(super) preferences: RequestPreferences,
}

impl<'a> RowReader<'a> {
    pub(super) fn of(
        state: &'a ApiState,
        caller: &'a Caller,
        headers: &HeaderMap,
    ) -> Result<Self, RestFailure> {
        let (freshness, preferences) = (freshness(headers)?, RequestPreferences::of(headers));
        Ok(Self { state, caller, freshness, preferences })
    }

    /// Answers with rows of `collection`.
    pub(super) async fn answer(
        &self,
        collection: &str,
        asked: UrlQuery,
    ) -> Result<Response, RestFailure> {
        let limit =
            cap_rows(&self.state.catalog(), asked.rows.limit.unwrap_or(ROWS_MAX).min(ROWS_MAX));
        let form = self.preferences.form;
        let types = CsvTypes::of_relation(self.state, form, collection, &asked.items);
        self.find(collection, asked, limit).await?.answer(self.state, form, &types).await
    }

    /// Finds the rows of `collection` that are asked for, `limit` at most.
    pub(super) async fn find(
        &self,
        collection: &str,
        mut asked: UrlQuery,
        limit: usize,
    ) -> Result<FoundRows, RestFailure> {
        let Self { state, caller, freshness, preferences } = *self;
        preferences.refuse_time_zone()?;
        let opened = DocumentReader::open_table(state, caller, freshness, collection).await;
        let documents = opened.map_err(|problem| with_table(problem, state, caller, collection))?;
        let types = TableSchema::for_filters(
            &state.catalog(),
            documents.collection(),
            Some(state.now_ms()),
        );
        asked.items = with_own_count(std::mem::take(&mut asked.items), &types);
        check_columns(&asked.items, &types)?;
        let revision = freshness.as_of.unwrap_or(documents.at().revision);
        let at = ReadRevision { revision, ..documents.at() };
        let offset = asked.rows.offset;
        let mut embedder = Embedder::new(state, caller, revision, &asked);
        embedder.check_filters("", &asked.items, &types)?;
        embedder.check_privileges(collection, &asked.items)?;
        if has_aggregates(&asked.items) {
            let groups = embedder.grouped(collection, offset, limit).await?;
            let count = match preferences.count {
                CountMode::None => None,
                // The same related rows are read again: they count once.
                mode => {
                    let mut counted = Embedder::new(state, caller, revision, &asked);
                    counted.count_total(collection, mode).await?
                }
            };
            let (text, shown) = (JsonText::from(array(&groups)), groups.len());
            return Ok(FoundRows { text, shown, offset, count, ends_early: false, at });
        }
        let joined = embedder.inner_join_filters(collection, &asked.items, "").await?;
        let order = asked.rows.order.as_deref();
        let embedded_order = order.map(postgrest_query::embedded_order).transpose();
        let embedded_order = embedded_order.map_err(|error| error.within("order"))?.flatten();
        // The selection was checked above, and the reader checks any other order.
        let documents = if embedded_order.is_none() { documents.keep_stamps() } else { documents };
        // No index has such an order: all rows that match are found, and sorted here.
        let (order, first, found_max) = match embedded_order {
            Some(_) => (None, 0, SORTED_ROWS_MAX + 1),
            None => (order, offset, limit),
        };
        let mut query = query(&asked.rows.conditions, order, &types, joined)?;
        (query.limit, query.offset, query.count) =
            (found_max.clamp(1, ROWS_MAX), first, preferences.count);
        query.as_of = Some(revision);
        if shows_excerpts(&asked.items) {
            let filter = query.filter.iter();
            let fields = filter.flat_map(|filter| filter.searched_fields(documents.collection()));
            query.excerpts = fields.collect();
        }
        let (mut rows, mut count, mut bytes) = (Vec::new(), None, 0);
        let ends_early = loop {
            let page = documents.page_as::<RecordBody>(&query, query_time(state)).await?;
            count = count.or(page.count);
            let page_bytes = page.items.iter().map(RecordBody::len).sum::<usize>();
            embedder.admit_rows(page_bytes).await?;
            bytes += page_bytes;
            rows.extend(page.items.into_iter().map(DocumentRow::from_body));
            if page.next_cursor.is_none() || rows.len() >= found_max {
                break false;
            }
            if bytes > ANSWER_BYTES_MAX {
                break true;
            }
            // A page ends early where its documents are large.
            (query.cursor, query.offset, query.count) = (page.next_cursor, 0, CountMode::None);
            query.limit = (found_max - rows.len()).min(ROWS_MAX);
        };
        if let Some(order) = &embedded_order {
            if ends_early || rows.len() > SORTED_ROWS_MAX {
                return Err(too_many_to_sort().into());
            }
            rows = sorted_by_embedded(rows, order, &mut embedder, collection, &types).await?;
            rows.drain(..offset.min(rows.len()));
        }
        rows.truncate(limit);
        check_offset(offset, count)?;
        if matches!(preferences.form, RowFormat::Object { .. }) && rows.len() != 1 {
            // An invalid embedding comes first, because apps read this error as "not found".
            embedder.embed(collection, &mut [], &asked.items, "").await?;
            return Err(RestError::not_single(rows.len()).into());
        }
        embedder.embed(collection, &mut rows, &asked.items, "").await?;
        let shown = rows.len();
        let text = embedder.write_array(rows, &asked.items, &types).await?;
        Ok(FoundRows { text, shown, offset, count, ends_early, at })
    }
}

/// Refuses an offset beyond the rows that were counted.
pub(super) fn check_offset(offset: usize, count: Option<u64>) -> Result<(), RestError> {
    let Some(count) = count.filter(|count| offset as u64 > *count) else { return Ok(()) };
    Err(RestError::new(416, "PGRST103", "Requested range not satisfiable")
        .details(format!("An offset of {offset} was requested, but there are only {count} rows.")))
}

/// Whether the excerpts of a search are among the columns, or one of them is.
fn shows_excerpts(items: &[SelectItem]) -> bool {
    items.iter().any(|item| match item {
        SelectItem::Column(column) => column.path.split('.').next() == Some(EXCERPTS),
        _ => false,
    })
}

/// `problem`, in the words of PostgREST where there is no such collection.
pub(super) fn with_table(
    problem: Problem,
    state: &ApiState,
    caller: &Caller,
    name: &str,
) -> RestFailure {
    match problem.code() {
        Code::CollectionNotFound => {
            no_table(&state.catalog(), name, !caller.is_bound_by_policies()).into()
        }
        _ => problem.into(),
    }
}

/// Rows of an answer.
pub(super) struct FoundRows {
    /// The rows as a JSON array.
    pub(super) text: JsonText,
    /// How many these are.
    pub(super) shown: usize,
    /// How many were passed over.
    pub(super) offset: usize,
    /// How many match, if they were counted.
    pub(super) count: Option<u64>,
    /// More were asked for than an answer has room for.
    pub(super) ends_early: bool,
    pub(super) at: ReadRevision,
}

impl FoundRows {
    pub(super) async fn answer(
        self,
        state: &ApiState,
        form: RowFormat,
        types: &CsvTypes,
    ) -> Result<Response, RestFailure> {
        let partial = self.count.is_some_and(|count| (self.shown as u64) < count);
        let status = if partial { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
        let mut response =
            respond_with_rows(state, status, (self.text, self.shown), form, types).await?;
        let range = content_range(self.offset, self.shown, self.count);
        response.headers_mut().insert(header::CONTENT_RANGE, range);
        if self.ends_early {
            response.extensions_mut().insert(ShortPage);
        }
        Ok(self.at.add_to(response))
    }
}

/// `0-9/57`; `*` where there are no rows, or they were not counted.
pub(super) fn content_range(offset: usize, rows: usize, count: Option<u64>) -> HeaderValue {
    let count = count.map_or("*".to_owned(), |count| count.to_string());
    let range = match rows {
        0 => format!("*/{count}"),
        _ => format!("{offset}-{}/{count}", offset + rows - 1),
    };
    HeaderValue::from_str(&range).unwrap_or(HeaderValue::from_static("*/*"))
}
