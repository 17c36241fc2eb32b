//! Applies `select`, filters, `order`, ranges and `Accept` to the result of a function.
//!
//! Rows with known columns are read by a generated query, normally in the transaction of the call.
//! Whatever runs after a write is validated before the call, because the write cannot be undone.

use aerodb_engine::Catalog;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{RowType, SqlFunction, SqlType, UNDECLARED_FIELDS};
use aerodb_engine::view::CountMode;
use aerodb_proto as proto;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::StatusCode;
use serde_json::Value;

use crate::csv_types::CsvTypes;
use crate::error::{RestError, RestFailure};
use crate::function_rows::{FunctionRowQuery, refuse_max_affected, turn};
use crate::grouped_rows::array;
use crate::json_text::{JsonText, split_array};
use crate::read::{FoundRows, check_offset};
use crate::request::{ROWS_MAX, RequestPreferences, RowFormat, UrlQuery};
use crate::rows::NULL_TEXT;
use crate::settings::cap_rows;
use crate::sql_queries::{QueryBuilder, check_readable, read_page};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::postgrest_query::{QueryParameters, SelectItem, has_aggregates};
use aerodb_api_core::sql::{SqlMode, SqlOutcome, SqlRequest, run_sql};
use aerodb_api_core::state::{ApiState, Freshness, FreshnessMode};
use aerodb_api_http::error::Problem;

/// The CSV column of a result that is not a row.
const SCALAR_COLUMN: &str = "pgrst_scalar";
/// Smaller results without filters are processed on the request's own thread.
const INLINE_BYTES_MAX: usize = 4 << 10;

/// Where a function runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CallSite {
    /// On this node, because it cannot write.
    Local,
    Leader,
}

/// What a request asks of the result of one function.
pub(super) struct ResultQuery {
    /// The type of the result, or of each of its rows.
    result_type: SqlType,
    returns_set: bool,
    site: CallSite,
    selection: ResultSelection,
    csv_types: CsvTypes,
    offset: usize,
    preferences: RequestPreferences,
}

enum ResultSelection {
    /// A range of unchanged rows, or a selection of values without declared columns.
    Json(Box<FunctionRowQuery>),
    Sql {
        statements: Vec<String>,
        parameters: Vec<proto::SqlParameter>,
        /// The collections that they embed.
        tables: Vec<String>,
        /// They run on this node after the call has committed.
        is_deferred: bool,
    },
}

impl ResultQuery {
    pub(super) fn plan(
        catalog: &Catalog,
        caller: &Caller,
        function: &SqlFunction,
        mut asked: UrlQuery,
        preferences: RequestPreferences,
        site: CallSite,
    ) -> Result<Self, RestFailure> {
        let (result_type, returns_set) = (function.rpc_result_type(), function.returns_set());
        if !returns_set {
            refuse_max_affected(preferences)?;
        }
        let (offset, keeps_rows) = (asked.rows.offset, keeps_all_rows(&asked));
        let needs_count = site != CallSite::Local
            && !keeps_rows
            && matches!(preferences.form, RowFormat::Object { .. });
        let is_range = asked.items == [SelectItem::Everything]
            && asked.rows.conditions.is_empty()
            && asked.rows.order.is_none();
        let csv_types = match &result_type {
            _ if preferences.form != RowFormat::Csv => CsvTypes::default(),
            SqlType::Row(row_type) => CsvTypes::select(catalog, row_type.fields(), &asked.items),
            scalar => CsvTypes::select(
                catalog,
                &[(SCALAR_COLUMN.to_owned(), scalar.clone())],
                &asked.items,
            ),
        };
        let selection = match &result_type {
            SqlType::Row(row_type) if !is_range || needs_count => {
                let mut builder = QueryBuilder::new(catalog, &asked, caller);
                builder.parameters = QueryParameters::starting_at(2);
                let is_counted = preferences.count != CountMode::None;
                let (statements, tables) =
                    builder.build_for_call(function.name().1, row_type, is_counted)?;
                // Embedded rows would use the leader's time, and its much lower limits.
                let embeds = asked.items.iter().any(|it| matches!(it, SelectItem::Embedded(_)));
                // The returned JSON does not tell a JSON `null` from `NULL`.
                let is_json = |name: &str| {
                    let field = row_type.find(name).map(|at| &row_type.fields()[at].1);
                    matches!(field, Some(SqlType::Json | SqlType::Jsonb))
                };
                let mut conditions = asked.rows.conditions.iter().chain(&asked.rows.on_embedded);
                let filters_json = conditions.any(|it| it.find_column(&is_json).is_some());
                let is_deferred =
                    site == CallSite::Leader && embeds && !needs_count && !filters_json;
                let parameters = builder.parameters.into_values();
                ResultSelection::Sql { statements, parameters, tables, is_deferred }
            }
            _ => {
                if result_type != SqlType::Record {
                    refuse_columns(function.name().1, &asked)?;
                }
                let limit = asked.rows.limit.unwrap_or(ROWS_MAX).min(ROWS_MAX);
                asked.rows.limit = Some(cap_rows(catalog, limit));
                ResultSelection::Json(Box::new(FunctionRowQuery::of(asked, preferences)?))
            }
        };
        if needs_count && !matches!(selection, ResultSelection::Sql { is_deferred: false, .. }) {
            return Err(refuse_single().into());
        }
        Ok(Self { result_type, returns_set, site, selection, csv_types, offset, preferences })
    }

    /// Completes `call`, and refuses what would fail after it, whatever the function returns.
    pub(super) async fn prepare(
        &self,
        state: &ApiState,
        caller: &Caller,
        call: &proto::RunSql,
    ) -> Result<proto::RunSql, Problem> {
        let is_single = matches!(self.preferences.form, RowFormat::Object { .. });
        let mut sql = proto::RunSql {
            expects_one_row: is_single && self.site != CallSite::Local,
            affected_rows_max: self.preferences.affected_max,
            ..call.clone()
        };
        if let ResultSelection::Sql { statements, parameters, tables, is_deferred } =
            &self.selection
        {
            check_readable(state, caller, tables).await?;
            if *is_deferred {
                let rows = Bytes::from_static(b"[]");
                select_returned(
                    state,
                    caller,
                    call,
                    statements.clone(),
                    parameters.clone(),
                    rows,
                    0,
                )
                .await?;
            } else {
                (sql.statements, sql.is_generated) = (statements.clone(), true);
                sql.parameters.clone_from(parameters);
            }
        }
        Ok(sql)
    }

    pub(super) async fn respond(
        self,
        state: &ApiState,
        caller: &Caller,
        call: &proto::RunSql,
        SqlOutcome { results, at, is_write }: SqlOutcome,
    ) -> Result<Response, RestFailure> {
        let Self { result_type, returns_set, selection, csv_types, offset, preferences, .. } = self;
        let mut results = results.results.into_iter();
        let result = results.next().unwrap_or_default().json;
        let selected: Vec<_> = results.collect();
        if result.is_empty() && selected.is_empty() {
            return Ok(at.add_to(StatusCode::NO_CONTENT.into_response()));
        }
        // The selected rows are a second copy.
        state.front().budgets().reserve_response(2 * result.len()).await?;
        let rows = if returns_set { result } else { wrap_in_array(&result, &result_type) };
        let (text, shown, count) = match selection {
            // The outcome decides, because that of a retry can come from an older version.
            _ if !selected.is_empty() => read_page(selected)?,
            ResultSelection::Sql { statements, parameters, .. } => read_page(
                select_returned(state, caller, call, statements, parameters, rows, at.revision)
                    .await?,
            )?,
            ResultSelection::Json(selection) => {
                let page = if rows.len() <= INLINE_BYTES_MAX && selection.is_unfiltered() {
                    selection.select(&rows)?
                } else {
                    // Released before waiting for memory, which requests that need a turn can hold.
                    let _turn = turn(state, rows.len()).await?;
                    state.fetching(move || Ok(selection.select(&rows))).await??
                };
                let page = page.ok_or_else(|| Problem::internal("expected an array of rows"))?;
                let count = (preferences.count != CountMode::None).then_some(page.matched as u64);
                (JsonText::from(page.text), page.shown, count)
            }
        };
        check_offset(offset, count.filter(|_| !is_write))?;
        let text = match preferences.form {
            RowFormat::Csv => convert_to_csv_rows(text, &result_type)?,
            RowFormat::Array { .. } if !returns_set && shown == 0 => {
                JsonText::from_static(NULL_TEXT)
            }
            RowFormat::Array { .. } if !returns_set => text.without_brackets(),
            RowFormat::Array { .. } | RowFormat::Object { .. } => text,
        };
        let found = FoundRows { text, shown, offset, count, ends_early: false, at };
        found.answer(state, preferences.form, &csv_types).await
    }
}

/// Runs `statements` on this node, over the JSON array of `rows` that `call` has returned.
async fn select_returned(
    state: &ApiState,
    caller: &Caller,
    call: &proto::RunSql,
    statements: Vec<String>,
    parameters: Vec<proto::SqlParameter>,
    rows: Bytes,
    min_revision: u64,
) -> Result<Vec<proto::SqlResultSet>, Problem> {
    let sql = proto::RunSql {
        statements,
        parameters,
        is_generated: true,
        returned_rows: rows,
        ..call.clone()
    };
    let freshness = Freshness { mode: FreshnessMode::Session { min_revision }, as_of: None };
    let request = SqlRequest { mode: SqlMode::ReadOnly, freshness, ..SqlRequest::new(sql) };
    let outcome = Box::pin(run_sql(state, caller, request)).await?;
    Ok(outcome.results.results.into_iter().skip(1).collect())
}

/// Whether the response has one row for each row of the function.
fn keeps_all_rows(asked: &UrlQuery) -> bool {
    let is_join = |it: &SelectItem| matches!(it, SelectItem::Embedded(it) if it.required.is_some());
    !asked.is_filtered
        && (asked.rows.limit, asked.rows.offset) == (None, 0)
        && !has_aggregates(&asked.items)
        && !asked.items.iter().any(is_join)
}

/// Refuses a query that names a column of a scalar.
fn refuse_columns(function: &str, asked: &UrlQuery) -> Result<(), RestError> {
    let selected = asked.items.iter().filter_map(|item| match item {
        SelectItem::Column(column) => Some(column.path.as_str()),
        SelectItem::Aggregate(aggregate) => aggregate.path.as_deref(),
        SelectItem::Everything | SelectItem::Embedded(_) => None,
    });
    let filtered = asked.rows.conditions.iter().filter_map(|it| it.find_column(&|_| true));
    let paths = selected.chain(filtered).chain(asked.rows.order.as_deref());
    let name = paths.filter_map(|path| path.split(['.', ',']).next()).find(|it| !it.is_empty());
    name.map_or(Ok(()), |name| {
        Err(RestError::new(
            400,
            sqlstate::UNDEFINED_COLUMN.as_str(),
            format!("column {function}.{name} does not exist"),
        ))
    })
}

/// The leader cannot roll back for a number of rows that is known only after the call.
fn refuse_single() -> RestError {
    let message = "single() cannot be combined with filters, ranges or aggregates on this \
                   function, which can write";
    RestError::new(400, sqlstate::FEATURE_NOT_SUPPORTED.as_str(), message)
        .details("Nothing was executed")
        .hint("select the row inside the function, or read the first element of the array")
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
