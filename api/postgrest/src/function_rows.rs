//! What a client asks of the rows that a function returns: `rpc("f").eq("id", 2).order("n")`.
//!
//! Functions are a service of their own, and this is a layer around their route. It holds an answer
//! in memory only if something is asked of its rows.

use aerodb_engine::filter::Filter;
use aerodb_engine::json::{self, Value};
use aerodb_engine::order::SortOrder;
use aerodb_engine::prepare::check_collection_name;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::view::{CountMode, QueryError};
use aerodb_engine::work::{WORK_UNITS_MAX, WorkMeter};
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use axum::middleware::Next;
use axum::response::Response;
use http::uri::PathAndQuery;
use http::{HeaderMap, Method, StatusCode, Uri, header};
use serde_json::value::RawValue;

use super::aggregates::RowGroups;
use super::csv_types::CsvTypes;
use super::embed::query;
use super::error::{RestError, RestFailure};
use super::grouped_rows::{array, is_row_count};
use super::profiles::{get_schema, select_schema};
use super::query_checks::check_aggregate_filters;
use super::read::content_range;
use super::request::{RequestPreferences, RowFormat, UrlQuery, check_headers};
use super::row_formats::convert_rows;
use super::rows::{check_columns, column_of};
use super::sql_calls;
use super::stored_queries::{self, StoredQuery};
use aerodb_api_core::postgrest_query::{
    self, RowCondition, SelectItem, TableSchema, has_aggregates,
};
use aerodb_api_core::request::body::read_body;
use aerodb_api_core::request::params;
use aerodb_api_core::sql::{EXPOSED_SCHEMA, has_function_now};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::budget::{SMALL_RESPONSE_BYTES, mark_read_only, response_reservation};
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response;

/// Bytes of an answer whose rows are selected.
const ANSWER_BYTES_MAX: usize = 8 << 20;
/// Rows of such an answer.
const ANSWER_ROWS_MAX: usize = 100_000;
/// Bytes of an answer from which on its rows are selected in turn with queries: it takes a multiple
/// of them in memory.
const LARGE_BYTES_MIN: usize = 1 << 20;
/// Bytes that the names of selected columns may add to such rows in total.
const NAME_BYTES_MAX: usize = 64 << 20;
/// The parameters of `GET` that are no arguments of the function.
pub(super) const OF_ROWS: [&str; 4] = ["select", "order", "limit", "offset"];

/// What is asked of a function's rows, or of those of a stored query.
pub(super) struct FunctionRowQuery {
    items: Vec<SelectItem>,
    filter: Option<Filter>,
    order: SortOrder,
    limit: usize,
    offset: usize,
    preferences: RequestPreferences,
}

/// The rows that were asked for, as JSON.
pub(super) struct SelectedRows {
    pub(super) text: Vec<u8>,
    pub(super) shown: usize,
    pub(super) matched: usize,
}

/// Calls a SQL function or a stored query, or else selects rows from the response of a function.
pub(super) async fn select_rows(
    State(state): State<ApiState>,
    name: Result<Path<String>, PathRejection>,
    request: Request,
    next: Next,
) -> Response {
    let Ok(Path(name)) = name else { return next.run(request).await };
    let answering = async {
        let (mut parts, body) = request.into_parts();
        select_schema(&state, &mut parts).await?;
        // Stored queries and deployed functions are in `public`.
        let is_public = get_schema(&parts) == EXPOSED_SCHEMA;
        let mut request = Request::from_parts(parts, body);
        if !is_public || sql_calls::is_defined(&state, &name) {
            return sql_calls::call(&state, &name, request).await;
        }
        // Functions answer also while nobody can say what queries there are.
        if let Some(stored) = StoredQuery::find(&state, &name).await.unwrap_or_default() {
            return stored_queries::call(&state, &name, &stored, request).await.map(mark_read_only);
        }
        // This node may have been lagging. Searching for a stored query made it catch up, unless
        // none can have the name.
        let is_sql = if check_collection_name(&name).is_ok() {
            sql_calls::is_defined(&state, &name)
        } else {
            has_function_now(&state, &name).await
        };
        if is_sql {
            return sql_calls::call(&state, &name, request).await;
        }
        // A count needs the function's result, which it would not return to `HEAD`.
        if request.method() == Method::HEAD
            && RequestPreferences::of(request.headers()).count != CountMode::None
        {
            *request.method_mut() = Method::GET;
        }
        if ![Method::GET, Method::POST].contains(request.method()) {
            check_headers(request.headers())?;
            return Ok(next.run(request).await);
        }
        let Some(query) = FunctionRowQuery::take(&mut request)? else {
            return Ok(next.run(request).await);
        };
        query.answer(&state, next.run(request).await).await
    };
    answering.await.unwrap_or_else(RestFailure::into_formatted)
}

/// Refuses `max-affected` for a call whose rows are not counted before it commits.
pub(super) fn refuse_max_affected(preferences: RequestPreferences) -> Result<(), RestError> {
    if preferences.affected_max.is_none() {
        return Ok(());
    }
    Err(RestError::new(400, "PGRST128", "max-affected is not supported for this call")
        .details("Nothing was executed")
        .hint("set the limit on the individual updates and deletes inside the function"))
}

impl FunctionRowQuery {
    /// Takes from a request what concerns the rows. `None` if the answer stays as it is.
    pub(super) fn take(request: &mut Request) -> Result<Option<Self>, RestFailure> {
        let preferences = RequestPreferences::of(request.headers());
        refuse_max_affected(preferences)?;
        preferences.refuse_time_zone()?;
        let is_get = request.method() == Method::GET;
        // What cannot be read is for the function.
        let mut pairs = params::pairs(request.uri().query()).unwrap_or_default();
        pairs.retain(|(name, value)| match name.as_str() {
            name if OF_ROWS.contains(&name) => true,
            _ if is_get => false,
            "and" | "or" | "not.and" | "not.or" => value.starts_with('('),
            // A function can have parameters of its own.
            _ => RowCondition::begins_with_operator(value),
        });
        if is_get && !pairs.is_empty() {
            *request.uri_mut() = without_row_parameters(request.uri())?;
        }
        let query = Self::of(UrlQuery::of_request(pairs, request.headers())?, preferences)?;
        Ok(Some(query).filter(|query| !query.is_everything()))
    }

    /// `asked` of rows that are no documents.
    pub(super) fn of(
        asked: UrlQuery,
        preferences: RequestPreferences,
    ) -> Result<Self, RestFailure> {
        let types = &TableSchema::untyped();
        let UrlQuery { items, rows, .. } = asked;
        if items.iter().any(|item| matches!(item, SelectItem::Embedded(_))) {
            return Err(RestError::new(
                400,
                "PGRST200",
                "Could not find a relationship between the function and another collection",
            )
            .hint("a function's result cannot embed collections: query them separately")
            .into());
        }
        check_columns(&items, types)?;
        check_aggregate_filters(&rows, &items, types)?;
        let order = rows.order.as_deref().map(|order| postgrest_query::order(order, types));
        let order = order.transpose().map_err(|error| error.within("order"))?.unwrap_or_default();
        let invalid = |error: aerodb_engine::order::Error| {
            Problem::new(Code::InvalidOrder, error.to_string())
        };
        Ok(Self {
            items,
            filter: query(&rows.conditions, None, types, Vec::new())?.filter,
            order: SortOrder::parse_for_groups(&order).map_err(invalid)?,
            limit: rows.limit.unwrap_or(usize::MAX),
            offset: rows.offset,
            preferences,
        })
    }

    /// Whether rows are copied without being parsed.
    pub(super) fn is_unfiltered(&self) -> bool {
        self.items == [SelectItem::Everything] && self.filter.is_none() && self.order.is_by_id()
    }

    fn is_everything(&self) -> bool {
        self.is_unfiltered()
            && (self.limit, self.offset) == (usize::MAX, 0)
            && self.preferences.form == (RowFormat::Array { without_nulls: false })
            && self.preferences.count == CountMode::None
    }

    /// `answer` with the rows that were asked for. One that has none stays as it is.
    pub(super) async fn answer(
        self,
        state: &ApiState,
        answer: Response,
    ) -> Result<Response, RestFailure> {
        if answer.status() != StatusCode::OK || !may_have_rows(answer.headers()) {
            return Ok(answer);
        }
        let (mut head, body) = answer.into_parts();
        let read = read_body(state, &head.headers, body, ANSWER_BYTES_MAX).await;
        let read = read.and_then(|body| {
            // It may have to wait for its turn.
            if body.bytes.len() > SMALL_RESPONSE_BYTES {
                response_reservation(&state.front().budgets().responses)
                    .try_grow(body.bytes.len())?;
            }
            Ok(body)
        });
        let body = read.map_err(|problem| match problem.code() {
            Code::BodyTooLarge => too_large(&format!("{ANSWER_BYTES_MAX} bytes")),
            // Not 503: clients would call the function again.
            _ => RestError::new(
                500,
                sqlstate::OUT_OF_MEMORY.as_str(),
                format!("invalid function response: {}", problem.detail()),
            )
            .details(HAS_RUN),
        })?;
        let (form, count, offset) = (self.preferences.form, self.preferences.count, self.offset);
        let (_turn, text) = (turn(state, body.bytes.len()).await?, body.bytes.clone());
        let Some(rows) = state.fetching(move || Ok(self.select(&text))).await?? else {
            if count != CountMode::None {
                // A single value is one row.
                head.headers.insert(header::CONTENT_RANGE, content_range(0, 1, Some(1)));
            }
            return Ok(Response::from_parts(head, body.bytes.into()));
        };
        let (content_type, text) =
            convert_rows(rows.text.into(), rows.shown, form, &CsvTypes::default())?;
        let shaped = response::typed(head.status, content_type, text.into_bytes());
        let counted = (count != CountMode::None).then_some(rows.matched as u64);
        let (shape, body) = shaped.into_parts();
        head.headers.remove(header::CONTENT_LENGTH);
        head.headers.remove(header::ETAG);
        head.headers.extend(shape.headers);
        head.headers.insert(header::CONTENT_RANGE, content_range(offset, rows.shown, counted));
        Ok(Response::from_parts(head, body))
    }

    /// Selects among the rows in `answer`. `None` if it has none: it is a number, a text or null.
    pub(super) fn select(&self, answer: &[u8]) -> Result<Option<SelectedRows>, RestFailure> {
        if json::has_more_items(answer, None, ANSWER_ROWS_MAX) {
            return Err(too_large(&format!("{ANSWER_ROWS_MAX} rows")).into());
        }
        let (rows, is_list) = match serde_json::from_slice::<Vec<&RawValue>>(answer) {
            Ok(rows) => (rows, true),
            Err(_) => match serde_json::from_slice::<&RawValue>(answer) {
                Ok(row) if row.get().starts_with('{') => (vec![row], false),
                _ => return Ok(None),
            },
        };
        let parse = |row: &RawValue| {
            json::parse(row.get().as_bytes(), &json::EXACT).map_err(|error| {
                Problem::new(
                    Code::FunctionFailed,
                    format!("invalid row in the function response: {error}"),
                )
            })
        };
        let (mut matched, meter) =
            (Vec::with_capacity(rows.len()), WorkMeter::with_limit(WORK_UNITS_MAX));
        for row in rows {
            let mut key = Vec::new();
            if self.filter.is_some() || !self.order.is_by_id() {
                let value = parse(row)?;
                let matches = self.filter.as_ref().map(|it| it.matches_within(&value, &meter));
                if matches.transpose().map_err(QueryError::from).map_err(Problem::from)?
                    == Some(false)
                {
                    continue;
                }
                let sorted = self.order.key(&value);
                key =
                    sorted.map_err(|error| Problem::new(Code::InvalidOrder, error.to_string()))?;
            }
            matched.push(((key, ""), row));
        }
        matched.sort_by(|(a, _), (b, _)| self.order.compare(a, b));
        let is_grouped = has_aggregates(&self.items);
        let written = if is_grouped { matched.len() } else { matched.len().min(self.limit) };
        if written.saturating_mul(measure_names(&self.items)) > NAME_BYTES_MAX {
            return Err(too_large(&format!("{NAME_BYTES_MAX} bytes of column names")).into());
        }
        if is_grouped {
            let rows = matched.iter().map(|(_, row)| parse(row));
            return Ok(Some(self.group(&rows.collect::<Result<Vec<_>, _>>()?)));
        }
        let (mut text, mut shown) = (Vec::new(), 0);
        for (_, row) in matched.iter().skip(self.offset).take(self.limit) {
            text.push(if shown == 0 { b'[' } else { b',' });
            shown += 1;
            match &self.items[..] {
                [SelectItem::Everything] => text.extend_from_slice(row.get().as_bytes()),
                items => columns_of(parse(row)?, items).write(&mut text),
            }
        }
        if text.is_empty() {
            text.push(b'[');
        }
        text.push(b']');
        if !is_list && matches!(self.preferences.form, RowFormat::Array { .. }) {
            text = if shown == 0 { b"null".to_vec() } else { text[1..text.len() - 1].to_vec() };
        }
        Ok(Some(SelectedRows { text, shown, matched: matched.len() }))
    }

    /// The groups of the rows that match.
    fn group(&self, rows: &[Value]) -> SelectedRows {
        let has_count = rows.first().is_some_and(|row| row.get("count").is_some());
        let items = self.items.iter().cloned().map(|item| match item {
            SelectItem::Aggregate(aggregate) if aggregate.is_bare && has_count => {
                aggregate.into_column()
            }
            item => item,
        });
        let items: Vec<SelectItem> = items.collect();
        let groups: Vec<Vec<u8>> = if has_aggregates(&items) {
            RowGroups::of_rows(rows.iter(), &items).into_rows()
        } else {
            rows.iter().map(|row| columns_of(row.clone(), &items).to_bytes()).collect()
        };
        let matched = if is_row_count(&items) { rows.len() } else { groups.len() };
        let shown = groups.into_iter().skip(self.offset).take(self.limit);
        let shown: Vec<Vec<u8>> = shown.collect();
        SelectedRows { text: array(&shown), shown: shown.len(), matched }
    }
}

/// A turn among the queries, if as many `bytes` of rows are large.
pub(super) async fn turn(state: &ApiState, bytes: usize) -> Result<impl Sized, Problem> {
    Ok(match bytes >= LARGE_BYTES_MIN {
        true => Some(state.query_permit(None).await?),
        false => None,
    })
}

const HAS_RUN: &str = "The function was executed";

fn too_large(bound: &str) -> RestError {
    RestError::new(
        400,
        sqlstate::PROGRAM_LIMIT_EXCEEDED.as_str(),
        format!("the function's response exceeds {bound}"),
    )
    .details(HAS_RUN)
    .hint("filter the rows inside the function")
}

/// The bytes that the names in `items` take in each row.
fn measure_names(items: &[SelectItem]) -> usize {
    let names = items.iter().filter_map(|item| match item {
        SelectItem::Column(column) => Some(&column.name),
        SelectItem::Aggregate(aggregate) => Some(&aggregate.name),
        SelectItem::Everything | SelectItem::Embedded(_) => None,
    });
    names.map(|name| name.len() + r#""":null,"#.len()).sum()
}

/// The columns of a row that were selected. What is no object has none, and stays as it is.
fn columns_of(row: Value, items: &[SelectItem]) -> Value {
    let Some(members) = row.as_object() else { return row };
    let mut columns: Vec<(String, Value)> = Vec::with_capacity(items.len());
    let mut put =
        |name: &str, value: Value| match columns.iter_mut().find(|(known, _)| known == name) {
            Some((_, known)) => *known = value,
            None => columns.push((name.to_owned(), value)),
        };
    for item in items {
        match item {
            SelectItem::Everything => {
                members.iter().for_each(|(name, value)| put(name, value.clone()));
            }
            SelectItem::Column(column) => put(&column.name, column_of(&row, column)),
            SelectItem::Embedded(_) | SelectItem::Aggregate(_) => {}
        }
    }
    Value::Object(columns)
}

/// Whether an answer can be JSON. Functions often name no type for it.
fn may_have_rows(headers: &HeaderMap) -> bool {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let kind = text(header::CONTENT_TYPE);
    (kind.is_empty() || kind.contains("json") || kind.starts_with("text/plain"))
        && !headers.contains_key(header::CONTENT_ENCODING)
}

/// The URL of a call by `GET` with nothing but the function's arguments.
fn without_row_parameters(uri: &Uri) -> Result<Uri, Problem> {
    let parameters = uri.query().unwrap_or_default().split('&');
    let is_argument = |part: &&str| !OF_ROWS.contains(&part.split('=').next().unwrap_or(part));
    let arguments = parameters.filter(is_argument).collect::<Vec<_>>().join("&");
    let mut parts = uri.clone().into_parts();
    let path = PathAndQuery::try_from(format!("{}?{arguments}", uri.path()));
    parts.path_and_query = Some(path.map_err(Problem::internal)?);
    Uri::from_parts(parts).map_err(Problem::internal)
}
