//! Applies a selection that needs SQL to the rows that a write returns.
//!
//! The rows are passed to the query of `select` as JSON, because deleted ones can no longer be
//! read. The embedded rows are at least as recent as the write.

use aerodb_engine::Catalog;
use aerodb_proto as proto;
use http::request::Parts;

use super::select::{QueryBuilder, WRITTEN_ROWS_SETTING};
use super::{QueryRoute, check_readable, choose_route, read_page};
use crate::error::RestFailure;
use crate::json_text::JsonText;
use crate::profiles::split_name;
use crate::request::UrlQuery;
use crate::sql_calls::describe_request;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::postgrest_query::{QueryParameters, SelectItem};
use aerodb_api_core::sql::{SqlMode, SqlRequest, run_sql};
use aerodb_api_core::state::{ApiState, Freshness, FreshnessMode};

/// The query that turns the written rows of a SQL table into the response.
pub(crate) struct WrittenRowsQuery {
    statement: String,
    parameters: Vec<proto::SqlParameter>,
    settings: Vec<(String, String)>,
    /// The collections that it reads by name.
    tables: Vec<String>,
}

impl WrittenRowsQuery {
    /// Returns `None` unless the selection needs SQL. A resource that filters the rows to write is
    /// left to the native embedding, which refuses what it cannot relate.
    pub(crate) fn plan(
        catalog: &Catalog,
        caller: &Caller,
        collection: &str,
        asked: &UrlQuery,
        parts: &Parts,
    ) -> Result<Option<Self>, RestFailure> {
        let is_filter =
            |item: &SelectItem| matches!(item, SelectItem::Embedded(it) if it.required.is_some());
        let needs_sql = match choose_route(catalog, caller, collection, asked) {
            QueryRoute::Either => asked.choose_zone(catalog).is_some(),
            route => route != QueryRoute::Documents,
        };
        if !needs_sql || asked.items.iter().any(is_filter) || !asked.rows.on_embedded.is_empty() {
            return Ok(None);
        }
        let mut builder = QueryBuilder::new(catalog, asked, caller);
        builder.parameters = QueryParameters::starting_at(1);
        let (statement, tables) = builder.build_for_written(collection)?;
        let path = format!("/{}", split_name(catalog, collection).1);
        let settings = describe_request(caller, parts, &path, asked.time_zone.as_deref());
        Ok(Some(Self { statement, parameters: builder.parameters.into_values(), settings, tables }))
    }

    /// Refuses, before anything is written, what would fail whatever the rows are.
    pub(crate) async fn check(&self, state: &ApiState, caller: &Caller) -> Result<(), RestFailure> {
        let mode = FreshnessMode::Stale { max_staleness: None };
        check_readable(state, caller, &self.tables).await?;
        self.run(state, caller, mode, b"[]").await.map(drop)
    }

    /// The response for `rows`, a JSON array with all their columns, and its number of rows.
    pub(crate) async fn run(
        &self,
        state: &ApiState,
        caller: &Caller,
        mode: FreshnessMode,
        rows: &[u8],
    ) -> Result<(JsonText, usize), RestFailure> {
        let rows = (WRITTEN_ROWS_SETTING.to_owned(), String::from_utf8_lossy(rows).into_owned());
        let sql = proto::RunSql {
            statements: vec![self.statement.clone()],
            settings: self.settings.iter().cloned().chain([rows]).collect(),
            parameters: self.parameters.clone(),
            is_generated: true,
            ..Default::default()
        };
        let freshness = Freshness { mode, as_of: None };
        let request = SqlRequest { mode: SqlMode::ReadOnly, freshness, ..SqlRequest::new(sql) };
        let results = run_sql(state, caller, request).await?.results.results;
        let (text, shown, _) = read_page(results)?;
        Ok((text, shown))
    }
}
