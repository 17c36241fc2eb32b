//! Requests that run as SQL: those for views and function results, and those for tables whose
//! meaning depends on SQL types.
//!
//! `route` decides which requests do. `select` translates one into a query that runs with the
//! caller's rights, and `links` infers how its relations are related.

mod clauses;
mod links;
mod route;
mod select;
mod source;
mod view_writes;
mod written;

use aerodb_engine::Catalog;
use aerodb_engine::view::CountMode;
use aerodb_proto as proto;
use axum::response::Response;
use http::request::Parts;

pub(super) use self::route::{QueryRoute, choose_route};
pub(super) use self::select::QueryBuilder;
pub(super) use self::view_writes::{render_empty_write, write_view};
pub(super) use self::written::WrittenRowsQuery;
use crate::csv_types::CsvTypes;
use crate::error::RestFailure;
use crate::json_text::JsonText;
use crate::profiles::split_name;
use crate::read::{FoundRows, RowReader, check_offset};
use crate::request::{UrlQuery, find_time_zone};
use crate::sql_calls::describe_request;
use aerodb_api_core::access::DocumentReader;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::postgrest_query::QueryParameters;
use aerodb_api_core::sql::{SqlMode, SqlOutcome, SqlRequest, run_sql};
use aerodb_api_core::state::{ApiState, Freshness, FreshnessMode};
use aerodb_api_http::error::Problem;

/// Whether `name` is a view. A collection of the same name takes precedence.
pub(super) fn is_view(catalog: &Catalog, name: &str) -> bool {
    let mut views = catalog.sql_definitions().into_iter().flat_map(|all| &all.views);
    let (schema, own_name) = split_name(catalog, name);
    views.any(|view| view.schema == schema && view.name == own_name) && catalog.get(name).is_none()
}

/// Refuses tables that the caller cannot read. SQL would notice that only once it scans them.
pub(super) async fn check_readable(
    state: &ApiState,
    caller: &Caller,
    tables: &[String],
) -> Result<(), Problem> {
    let freshness = Freshness { mode: FreshnessMode::Stale { max_staleness: None }, as_of: None };
    for name in tables {
        DocumentReader::open_table(state, caller, freshness, name).await?;
    }
    Ok(())
}

impl RowReader<'_> {
    /// Responds with the rows of `name`, which a generated query reads.
    pub(super) async fn read_with_sql(
        &self,
        name: &str,
        asked: UrlQuery,
        parts: &Parts,
    ) -> Result<Response, RestFailure> {
        let Self { state, caller, mut freshness, preferences } = *self;
        // The query is built from definitions that are at least as recent as the data.
        let current = Freshness { as_of: None, ..freshness };
        let (view, _) = state.read(caller, current.consistency()).await?;
        freshness.mode = FreshnessMode::Session { min_revision: view.revision() };
        let (statements, parameters, tables) = {
            let catalog = state.catalog();
            let mut builder = QueryBuilder::new(&catalog, &asked, caller);
            builder.parameters = QueryParameters::starting_at(1);
            let statements = builder.build(name, preferences.count != CountMode::None)?;
            for collection in builder.list_collections() {
                caller.meter().count_read(Some(collection.as_str()))?;
            }
            let mut tables = builder.embedded_tables;
            tables.extend(catalog.get(name).map(|_| name.to_owned()));
            (statements, builder.parameters.into_values(), tables)
        };
        check_readable(state, caller, &tables).await?;
        let path = format!("/{}", split_name(&state.catalog(), name).1);
        let time_zone = find_time_zone(&parts.headers);
        let settings = describe_request(caller, parts, &path, time_zone);
        let settings = settings.into_iter().collect();
        let sql = proto::RunSql {
            statements,
            parameters,
            settings,
            is_generated: true,
            ..Default::default()
        };
        let request = SqlRequest { mode: SqlMode::ReadOnly, freshness, ..SqlRequest::new(sql) };
        let SqlOutcome { results, at, .. } = run_sql(state, caller, request).await?;

        let ((text, shown, count), offset) = (read_page(results.results)?, asked.rows.offset);
        check_offset(offset, count)?;
        let found = FoundRows { text, shown, offset, count, ends_early: false, at };
        let types = CsvTypes::of_relation(state, preferences.form, name, &asked.items);
        found.answer(state, preferences.form, &types).await
    }
}

/// Reads the results of generated statements: the rows, their number, and the total if counted.
pub(super) fn read_page(
    results: Vec<proto::SqlResultSet>,
) -> Result<(JsonText, usize, Option<u64>), Problem> {
    let mut results = results.into_iter();
    let rows = results.next().ok_or_else(|| Problem::internal("expected rows"))?;
    let count = results.next().map(|result| read_count(&result.json)).transpose()?;
    Ok((JsonText::from(Vec::<u8>::from(rows.json)), rows.row_count as usize, count))
}

fn read_count(json: &[u8]) -> Result<u64, Problem> {
    let rows: serde_json::Value = serde_json::from_slice(json).map_err(Problem::internal)?;
    rows[0]["count"].as_u64().ok_or_else(|| Problem::internal("expected a count"))
}
