//! Applies `select`, filters, `order`, ranges and `Accept` to the result of a function. Everything
//! that can be validated without the result is validated before the call, because a write cannot be
//! undone afterwards.

use std::sync::Arc;

use aerodb_engine::Catalog;
use aerodb_engine::json;
use aerodb_engine::sql::TableKind;
use aerodb_engine::sql::interpreter::{RowType, SqlFunction, SqlType, UNDECLARED_FIELDS};
use aerodb_engine::view::CountMode;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::StatusCode;
use serde_json::Value;

use crate::embed::Embedder;
use crate::error::{RestError, RestFailure};
use crate::function_rows::{FunctionRowQuery, turn};
use crate::grouped_rows::array;
use crate::json_text::{JsonText, split_array};
use crate::read::FoundRows;
use crate::request::{ROWS_MAX, RequestPreferences, RowFormat, UrlQuery};
use crate::rows::{DocumentRow, NULL_TEXT};
use crate::settings::cap_rows;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::postgrest_query::{SelectItem, TableSchema, has_aggregates, with_own_count};
use aerodb_api_core::sql::SqlOutcome;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// The CSV column of a result that is not a row.
const SCALAR_COLUMN: &str = "pgrst_scalar";
/// Smaller results without filters are processed on the request's own thread.
const INLINE_BYTES_MAX: usize = 4 << 10;

/// What a request asks of the result of one function.
pub(super) struct ResultQuery {
    /// The type of the result, or of each of its rows.
    result_type: SqlType,
    returns_set: bool,
    selection: FunctionRowQuery,
    embedding: Option<RowEmbedding>,
    offset: usize,
    preferences: RequestPreferences,
}

/// A `select` that embeds other tables in the rows of a collection.
struct RowEmbedding {
    collection: String,
    types: TableSchema,
    asked: UrlQuery,
}

impl ResultQuery {
    pub(super) fn plan(
        catalog: &Catalog,
        function: &SqlFunction,
        mut asked: UrlQuery,
        preferences: RequestPreferences,
        can_write: bool,
        now_ms: u64,
    ) -> Result<Self, RestFailure> {
        let (result_type, returns_set) = (function.rpc_result_type(), function.returns_set());
        let fields = match &result_type {
            SqlType::Row(row) => row.fields(),
            _ => &[],
        };
        let types = TableSchema::of_result(&result_type, now_ms);
        asked.items = with_own_count(std::mem::take(&mut asked.items), &types);
        check_column_names(function, &asked)?;
        if can_write && matches!(preferences.form, RowFormat::Object { .. }) {
            check_row_count_is_known(&asked)?;
        }
        asked.rows.limit =
            Some(cap_rows(catalog, asked.rows.limit.unwrap_or(ROWS_MAX).min(ROWS_MAX)));
        let (offset, mut embedding) = (asked.rows.offset, None);
        if asked.items.iter().any(|item| matches!(item, SelectItem::Embedded(_))) {
            let (items, rows) = (vec![SelectItem::Everything], asked.rows.clone());
            let whole_rows = UrlQuery { items, rows, ..UrlQuery::default() };
            let with_embedded = std::mem::replace(&mut asked, whole_rows);
            embedding = Some(RowEmbedding::plan(catalog, function, with_embedded)?);
        }
        let timestamps = fields.iter().filter(|(_, field)| field.base() == SqlType::TimestampTz);
        let timestamps: Vec<String> = timestamps.map(|(name, _)| name.clone()).collect();
        let selection =
            FunctionRowQuery::of_typed(asked, preferences, &types)?.with_timestamps(&timestamps);
        Ok(Self { result_type, returns_set, selection, embedding, offset, preferences })
    }

    /// Whether the call must fail, and change nothing, unless it returns exactly one row.
    pub(super) fn expects_one_row(&self) -> bool {
        self.returns_set && matches!(self.preferences.form, RowFormat::Object { .. })
    }

    /// Refuses embedded resources that cannot be read, whatever the function returns.
    pub(super) async fn check_embedding(
        &self,
        state: &ApiState,
        caller: &Caller,
    ) -> Result<(), RestFailure> {
        let Some(RowEmbedding { collection, asked, .. }) = &self.embedding else { return Ok(()) };
        let embedder = Embedder::new(state, caller, 0, asked);
        embedder.check_embedded_privileges(collection, &asked.items)?;
        embedder.check(collection, &asked.items, "").await
    }

    pub(super) async fn respond(
        self,
        state: &ApiState,
        caller: &Caller,
        SqlOutcome { results, at, is_write }: SqlOutcome,
    ) -> Result<Response, RestFailure> {
        let Self { result_type, returns_set, selection, embedding, offset, preferences } = self;
        let result = results.results.into_iter().next().map(|result| result.json);
        let Some(result) = result.filter(|json| !json.is_empty()) else {
            return Ok(at.add_to(StatusCode::NO_CONTENT.into_response()));
        };
        // The selected rows are a second copy.
        state.front().budgets().reserve_response(2 * result.len()).await?;
        let rows = if returns_set { result } else { wrap_in_array(&result, &result_type) };
        let selected = if rows.len() <= INLINE_BYTES_MAX && selection.is_unfiltered() {
            selection.select(&rows)?
        } else {
            // Released before waiting for memory, which may be held by requests that need a turn.
            let _turn = turn(state, rows.len()).await?;
            state.fetching(move || Ok(selection.select(&rows))).await??
        };
        let selected = selected.ok_or_else(|| Problem::internal("expected an array of rows"))?;
        let (shown, matched) = (selected.shown, selected.matched);
        let count = (preferences.count != CountMode::None).then_some(matched as u64);
        if count.is_some() && offset > matched && !is_write {
            let details =
                format!("An offset of {offset} was requested, but there are only {matched} rows.");
            let error = RestError::new(416, "PGRST103", "Requested range not satisfiable");
            return Err(error.details(details).into());
        }
        let text = match &embedding {
            Some(embedding) => embedding.embed(state, caller, at.revision, &selected.text).await?,
            None => JsonText::from(selected.text),
        };
        let text = match preferences.form {
            RowFormat::Csv => convert_to_csv_rows(text, &result_type)?,
            RowFormat::Array { .. } if !returns_set && shown == 0 => {
                JsonText::from_static(NULL_TEXT)
            }
            RowFormat::Array { .. } if !returns_set => text.without_brackets(),
            RowFormat::Array { .. } | RowFormat::Object { .. } => text,
        };
        let found = FoundRows { text, shown, offset, count, ends_early: false, at };
        found.answer(state, preferences.form).await
    }
}

impl RowEmbedding {
    fn plan(catalog: &Catalog, function: &SqlFunction, asked: UrlQuery) -> Result<Self, RestError> {
        let table = catalog.sql().tables().find(|table| {
            table.kind == TableKind::Collection
                && matches!(function.result_type(), SqlType::Row(row)
                    if Arc::ptr_eq(row, &table.table.row_type))
        });
        let Some(collection) = table.and_then(|table| catalog.get(&table.collection)) else {
            let name = function.name().1;
            let message = format!("Could not find a relationship between '{name}' and a table");
            return Err(RestError::new(400, "PGRST200", message)
                .hint("only a function that returns the rows of a table can embed other tables"));
        };
        let is_join = |item: &SelectItem| match item {
            SelectItem::Embedded(inner) => inner.required.is_some(),
            _ => false,
        };
        if asked.items.iter().any(is_join)
            || !asked.rows.on_embedded.is_empty()
            || has_aggregates(&asked.items)
        {
            let message = "the result of a function cannot be filtered or grouped by embedded rows";
            return Err(
                RestError::new(400, "0A000", message).hint("join the tables inside the function")
            );
        }
        let types = TableSchema::of(collection);
        Ok(Self { collection: collection.name.clone(), types, asked })
    }

    /// Adds the embedded resources to `rows`, a JSON array, with the caller's own rights.
    async fn embed(
        &self,
        state: &ApiState,
        caller: &Caller,
        revision: u64,
        rows: &[u8],
    ) -> Result<JsonText, RestFailure> {
        let Self { collection, types, asked } = self;
        let mut embedder = Embedder::new(state, caller, revision, asked);
        embedder.admit_rows(rows.len()).await?;
        let mut documents = Vec::new();
        for row in split_array(rows)? {
            let row = if row.get() == "null" { "{}" } else { row.get() };
            let row = json::parse(row.as_bytes(), &json::STORED).map_err(Problem::from)?;
            documents.push(DocumentRow::new(types.row_to_document(row).to_bytes().into()));
        }
        embedder.embed(collection, &mut documents, &asked.items, "").await?;
        embedder.write_array(documents, &asked.items, types).await
    }
}

/// Refuses a query that names a column which the result does not have.
fn check_column_names(function: &SqlFunction, asked: &UrlQuery) -> Result<(), RestError> {
    let result_type = function.rpc_result_type();
    let is_unknown = |name: &str| match &result_type {
        SqlType::Row(row) => row.find(name).is_none() && row.find(UNDECLARED_FIELDS).is_none(),
        SqlType::Record => false,
        _ => true,
    };
    let selected = asked.items.iter().filter_map(|item| match item {
        SelectItem::Column(column) => Some(column.path.as_str()),
        SelectItem::Aggregate(aggregate) => aggregate.path.as_deref(),
        SelectItem::Everything | SelectItem::Embedded(_) => None,
    });
    let sorted = asked.rows.order.iter().flat_map(|order| order.split(','));
    let sorted = sorted.filter_map(|key| key.split("->").next()).filter(|key| !key.is_empty());
    let columns = selected.chain(sorted).filter_map(|path| path.split('.').next());
    let mut columns = columns.map(|name| name.trim().trim_matches('"'));
    let unknown = columns.find(|name| is_unknown(name)).or_else(|| {
        asked.rows.conditions.iter().find_map(|condition| condition.find_column(&is_unknown))
    });
    unknown.map_or(Ok(()), |name| {
        let message = format!("column {}.{name} does not exist", function.name().1);
        Err(RestError::new(400, "42703", message))
    })
}

/// The leader rolls back a call that does not return one row, but it counts the rows before the
/// query string is applied.
fn check_row_count_is_known(asked: &UrlQuery) -> Result<(), RestError> {
    let rows = &asked.rows;
    if rows.conditions.is_empty()
        && (rows.limit, rows.offset) == (None, 0)
        && !has_aggregates(&asked.items)
    {
        return Ok(());
    }
    let message = "single() cannot be combined with filters, ranges or aggregates on a function \
                   that can write";
    Err(RestError::new(400, "0A000", message)
        .details("Nothing was executed")
        .hint("select the row inside the function, or read the first element of the array"))
}

/// A result that is not a set, as an array of one row. A null row has null in each column.
fn wrap_in_array(result: &[u8], result_type: &SqlType) -> Bytes {
    let null_row = |row: &RowType| {
        let names = row.fields().iter().filter(|(name, _)| name != UNDECLARED_FIELDS);
        Value::Object(names.map(|(name, _)| (name.clone(), Value::Null)).collect()).to_string()
    };
    match result_type {
        SqlType::Row(row) if result == NULL_TEXT => format!("[{}]", null_row(row)).into(),
        _ => [&b"["[..], result, b"]"].concat().into(),
    }
}

/// Makes every element of `rows` an object, because CSV has named columns.
fn convert_to_csv_rows(rows: JsonText, result_type: &SqlType) -> Result<JsonText, Problem> {
    let (rows, is_row) =
        (rows.into_bytes(), matches!(result_type, SqlType::Row(_) | SqlType::Record));
    let objects = split_array(&rows)?.into_iter().map(|row| match row.get() {
        "null" if is_row => b"{}".to_vec(),
        object if is_row => object.as_bytes().to_vec(),
        scalar => format!(r#"{{"{SCALAR_COLUMN}":{scalar}}}"#).into_bytes(),
    });
    Ok(array(&objects.collect::<Vec<_>>()).into())
}
