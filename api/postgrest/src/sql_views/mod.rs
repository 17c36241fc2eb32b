//! `GET /rest/v1/{view}`, and reads that embed a view or follow a key that only SQL enforces.
//!
//! `select` translates the request into one SQL query, which runs with the caller's rights. Its
//! filters, order and range therefore reach the indexes beneath the view. `links` infers how views
//! and tables are related.

mod links;
mod select;
mod written;

use aerodb_engine::Catalog;
use aerodb_engine::view::CountMode;
use aerodb_proto as proto;
use axum::response::Response;
use http::request::Parts;

use self::select::QueryBuilder;
pub(super) use self::written::WrittenRowsQuery;
use crate::error::{RestError, RestFailure};
use crate::json_text::JsonText;
use crate::profiles::split_name;
use crate::read::{FoundRows, RowReader};
use crate::request::{RowFormat, UrlQuery};
use crate::sql_calls::describe_request;
use aerodb_api_core::postgrest_query::SelectItem;
use aerodb_api_core::sql::{SqlMode, SqlOutcome, SqlRequest, run_sql};
use aerodb_api_core::state::{Freshness, FreshnessMode};
use aerodb_api_http::error::Problem;

/// Whether `name` is a view. A collection of the same name takes precedence.
pub(super) fn is_view(catalog: &Catalog, name: &str) -> bool {
    let mut views = catalog.sql_definitions().into_iter().flat_map(|all| &all.views);
    let (schema, own_name) = split_name(catalog, name);
    views.any(|view| view.schema == schema && view.name == own_name) && catalog.get(name).is_none()
}

/// Whether a read has to run as SQL, because it involves a view or a key without a reference.
pub(super) fn requires_sql(catalog: &Catalog, name: &str, items: &[SelectItem]) -> bool {
    involves_view(catalog, name, items) || links::embeds_by_sql_key(catalog, name, items)
}

/// Whether `name` is a view, or `items` embed one.
fn involves_view(catalog: &Catalog, name: &str, items: &[SelectItem]) -> bool {
    is_view(catalog, name)
        || items.iter().any(|item| match item {
            SelectItem::Embedded(inner) => involves_view(catalog, &inner.target, &inner.items),
            _ => false,
        })
}

/// The error for a write to the view `name`.
pub(super) fn refuse_write(name: &str, operation: &str) -> RestFailure {
    RestError::new(405, "55000", format!("cannot {operation} rows of view \"{name}\""))
        .details("Views are not updatable.")
        .hint("write to the table that the view reads")
        .into()
}

impl RowReader<'_> {
    /// Responds with the rows of `name`, for a request that [`requires_sql`].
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
        let statements = {
            let catalog = state.catalog();
            let mut builder = QueryBuilder::new(&catalog, &asked, caller);
            let statements = builder.build(name, preferences.count != CountMode::None)?;
            for collection in builder.list_collections() {
                caller.meter().count_read(Some(collection.as_str()))?;
            }
            statements
        };
        let path = format!("/{}", split_name(&state.catalog(), name).1);
        let settings = describe_request(parts, &path).into_iter().collect();
        let sql = proto::RunSql { statements, settings, is_generated: true, ..Default::default() };
        let request = SqlRequest { mode: SqlMode::ReadOnly, freshness, ..SqlRequest::new(sql) };
        let SqlOutcome { results, at, .. } = run_sql(state, caller, request).await?;

        let mut results = results.results.into_iter();
        let rows = results.next().ok_or_else(|| Problem::internal("expected rows"))?;
        let count = results.next().map(|result| read_count(&result.json)).transpose()?;
        let (shown, offset) = (rows.row_count as usize, asked.rows.offset);
        if let Some(count) = count.filter(|count| offset as u64 > *count) {
            let details =
                format!("An offset of {offset} was requested, but there are only {count} rows.");
            let error = RestError::new(416, "PGRST103", "Requested range not satisfiable");
            return Err(error.details(details).into());
        }
        if matches!(preferences.form, RowFormat::Object { .. }) && shown != 1 {
            return Err(RestError::not_single(shown).into());
        }
        let text = JsonText::from(Vec::<u8>::from(rows.json));
        let found = FoundRows { text, shown, offset, count, ends_early: false, at };
        found.answer(state, preferences.form).await
    }
}

fn read_count(json: &[u8]) -> Result<u64, Problem> {
    let rows: serde_json::Value = serde_json::from_slice(json).map_err(Problem::internal)?;
    rows[0]["count"].as_u64().ok_or_else(|| Problem::internal("expected a count"))
}
