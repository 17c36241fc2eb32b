//! Embeds views, and tables along keys that only SQL enforces, in the rows that a write returns.
//!
//! The rows are passed to the query of `select` as JSON, because deleted ones can no longer be
//! read. The embedded rows are at least as recent as the write.

use aerodb_engine::Catalog;
use aerodb_proto as proto;
use http::request::Parts;

use super::requires_sql;
use super::select::{QueryBuilder, WRITTEN_ROWS_SETTING};
use crate::error::RestFailure;
use crate::json_text::JsonText;
use crate::profiles::split_name;
use crate::request::UrlQuery;
use crate::sql_calls::describe_request;
use aerodb_api_core::access::DocumentReader;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::postgrest_query::{SelectItem, has_aggregates};
use aerodb_api_core::sql::{SqlMode, SqlRequest, run_sql};
use aerodb_api_core::state::{ApiState, Freshness, FreshnessMode};
use aerodb_api_http::error::Problem;

/// The query that turns the written rows of a SQL table into the response.
pub(crate) struct WrittenRowsQuery {
    statement: String,
    settings: [(String, String); 3],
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
        if !requires_sql(catalog, collection, &asked.items)
            || has_aggregates(&asked.items)
            || asked.items.iter().any(is_filter)
            || !asked.rows.on_embedded.is_empty()
        {
            return Ok(None);
        }
        let mut builder = QueryBuilder::new(catalog, asked, caller);
        let (statement, tables) = builder.build_for_written(collection)?;
        let settings = describe_request(parts, &format!("/{}", split_name(catalog, collection).1));
        Ok(Some(Self { statement, settings, tables }))
    }

    /// Refuses, before anything is written, what would fail whatever the rows are.
    pub(crate) async fn check(&self, state: &ApiState, caller: &Caller) -> Result<(), RestFailure> {
        let mode = FreshnessMode::Stale { max_staleness: None };
        for name in &self.tables {
            let freshness = Freshness { mode, as_of: None };
            DocumentReader::open_table(state, caller, freshness, name).await?;
        }
        self.run(state, caller, mode, b"[]").await.map(drop)
    }

    /// The response for `rows`, a JSON array with all their columns.
    pub(crate) async fn run(
        &self,
        state: &ApiState,
        caller: &Caller,
        mode: FreshnessMode,
        rows: &[u8],
    ) -> Result<JsonText, RestFailure> {
        let rows = (WRITTEN_ROWS_SETTING.to_owned(), String::from_utf8_lossy(rows).into_owned());
        let sql = proto::RunSql {
            statements: vec![self.statement.clone()],
            settings: self.settings.iter().cloned().chain([rows]).collect(),
            is_generated: true,
            ..Default::default()
        };
        let freshness = Freshness { mode, as_of: None };
        let request = SqlRequest { mode: SqlMode::ReadOnly, freshness, ..SqlRequest::new(sql) };
        let results = run_sql(state, caller, request).await?.results.results;
        let rows = results.into_iter().next().ok_or_else(|| Problem::internal("expected rows"))?;
        Ok(JsonText::from(Vec::<u8>::from(rows.json)))
    }
}
