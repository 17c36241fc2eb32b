//! Stored queries: `rpc("orders_of", { city: "Oslo" })`, and `from("open_orders")` where a call
//! needs no arguments. They take the place of views.
//!
//! A query is kept as the URL that it stands for, and reads as its caller: policies bind it.

mod admin;
mod merge;
mod project;

use std::collections::BTreeSet;

use aerodb_engine::prepare::{SystemCollection, check_collection_name};
use aerodb_engine::rfc3339;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::view::CountMode;
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use http::{HeaderMap, Method};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub(crate) use self::admin::routes;
pub use self::project::QueriesProject;
use crate::csv_types::CsvTypes;
use crate::error::{RestError, RestFailure};
use crate::function_rows::{FunctionRowQuery, OF_ROWS, turn};
use crate::read::{FoundRows, RowReader};
use crate::request::{ROWS_MAX, RequestPreferences, RowFormat, UrlQuery};
use crate::settings::{AggregateSource, cap_rows, check_aggregates};
use aerodb_api_core::access::SystemDocuments;
use aerodb_api_core::caller::{Caller, RouteAccess};
use aerodb_api_core::postgrest_query::{
    MissingArgument, QueryArguments, RowCondition, bind_text, parameters,
};
use aerodb_api_core::request::authenticate::authorize_request;
use aerodb_api_core::request::body::read_body;
use aerodb_api_core::request::{as_of, params};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::route::record_function;

/// The stored queries by their names.
pub(crate) const QUERIES: SystemCollection =
    SystemCollection { name: "_stored_queries", indexes: &[], history_seconds: 0 };
/// Rows of a stored query, at most, where a request selects among them once they are found.
const FOUND_ROWS_MAX: usize = 10_000;
/// Bytes of the arguments of a call.
const ARGUMENTS_BYTES_MAX: usize = 1 << 20;
/// The parameter that is the user who calls.
const USER_ID: &str = "auth.uid";
/// The parameter that is the time.
const NOW: &str = "now";

/// A query that is kept under a name.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct StoredQuery {
    /// What it reads, as a URL has it behind `/rest/v1/`.
    query: String,
    /// Arguments that a call may leave out.
    #[serde(default)]
    defaults: QueryArguments,
}

/// Names and values of a URL.
type UrlPairs = Vec<(String, String)>;

impl StoredQuery {
    /// The query called `name`, if there is one.
    pub(super) async fn find(state: &ApiState, name: &str) -> Result<Option<Self>, Problem> {
        if check_collection_name(name).is_err() {
            return Ok(None);
        }
        let known = SystemDocuments::on_this_node(state, &QUERIES)?.get(name)?;
        if known.is_some() {
            return Ok(known);
        }
        // This node may lag behind.
        SystemDocuments::fresh(state, &QUERIES).await?.get(name)
    }

    /// The collection, and the parameters of the URL.
    fn parts(&self) -> Result<(&str, UrlPairs), Problem> {
        let (collection, query) = self.query.split_once('?').unwrap_or((self.query.as_str(), ""));
        Ok((collection, params::pairs(Some(query))?))
    }

    /// The names of its parameters, without those that every query has.
    fn parameters(&self) -> Result<BTreeSet<String>, Problem> {
        let (_, pairs) = self.parts()?;
        let names = pairs.iter().flat_map(|(_, value)| parameters(value));
        Ok(names.filter(|name| ![USER_ID, NOW].contains(name)).map(str::to_owned).collect())
    }

    /// The parameters that a call must have arguments for.
    fn required(&self) -> Result<BTreeSet<String>, Problem> {
        let mut names = self.parameters()?;
        names.retain(|name| !self.defaults.contains_key(name));
        Ok(names)
    }

    /// The collection and the query of a call by `caller`.
    fn bound(
        &self,
        mut arguments: QueryArguments,
        caller: &Caller,
    ) -> Result<(String, UrlQuery), RestFailure> {
        for (name, value) in &self.defaults {
            arguments.entry(name.clone()).or_insert_with(|| value.clone());
        }
        arguments.insert(USER_ID.to_owned(), caller.user_id().into());
        arguments.insert(NOW.to_owned(), rfc3339(caller.now_ms()).into());
        let missing = |MissingArgument(name)| {
            RestError::new(
                400,
                sqlstate::UNDEFINED_PARAMETER.as_str(),
                format!("missing argument ${name}"),
            )
        };
        let (collection, pairs) = self.parts()?;
        let mut bound = Vec::with_capacity(pairs.len());
        for (name, value) in pairs {
            // Numbers have to be known when the query is read. Null is no limit.
            let is_number = matches!(name.rsplit('.').next(), Some("limit" | "offset"));
            let value = match is_number {
                true => bind_text(&value, &arguments).map_err(missing)?,
                false => Some(value),
            };
            bound.extend(value.map(|value| (name, value)));
        }
        let mut query = UrlQuery::of_pairs(bound)?;
        for rows in [&mut query.rows].into_iter().chain(query.embedded.values_mut()) {
            for conditions in [&mut rows.conditions, &mut rows.on_embedded] {
                let all = std::mem::take(conditions).into_iter();
                let all = all.map(|condition| condition.bind(&arguments));
                *conditions = all.collect::<Result<Vec<RowCondition>, _>>().map_err(missing)?;
            }
        }
        Ok((collection.to_owned(), query))
    }
}

/// Answers `rpc(name, arguments)`.
pub(super) async fn call(
    state: &ApiState,
    name: &str,
    stored: &StoredQuery,
    request: Request,
) -> Result<Response, RestFailure> {
    record_function(name);
    let (mut parts, body) = request.into_parts();
    let (_permit, caller) =
        authorize_request(state, &parts.headers, &parts.extensions, RouteAccess::OPEN).await?;
    as_of::resolve_header(state, &mut parts.headers).await?;
    let (known, required) = (stored.parameters()?, stored.required()?);
    let mut pairs = params::pairs(parts.uri.query())?;
    let arguments = match parts.method == Method::POST {
        true => arguments_in(state, &parts.headers, body).await?,
        false => {
            let (own, others): (Vec<_>, Vec<_>) =
                pairs.into_iter().partition(|(name, value)| is_argument(name, value, &known));
            pairs = others;
            own.into_iter().map(|(name, value)| (name, Value::from(value))).collect()
        }
    };
    let is_whole = required.iter().all(|name| arguments.contains_key(name));
    if !is_whole || !arguments.keys().all(|name| known.contains(name)) {
        return Err(not_callable(name, &arguments, &known).into());
    }
    let asked = UrlQuery::of_request(pairs, &parts.headers)?;
    check_aggregates(&state.catalog(), &asked.items, || AggregateSource::Documents)?;
    let reader = RowReader::of(state, &caller, &parts.headers)?;
    reader.answer_stored(name, stored, arguments, asked).await
}

/// Whether a parameter of a URL is an argument: it has the name of one, or is no condition on rows.
pub(super) fn is_argument(name: &str, value: &str, known: &BTreeSet<String>) -> bool {
    // That of embedded rows has their path before it.
    let last = name.rsplit('.').next().unwrap_or(name);
    let is_of_rows = OF_ROWS.contains(&last)
        || ["and", "or"].contains(&last)
        || RowCondition::begins_with_operator(value);
    known.contains(name) || !is_of_rows
}

/// The arguments in a body.
async fn arguments_in(
    state: &ApiState,
    headers: &HeaderMap,
    body: Body,
) -> Result<QueryArguments, RestFailure> {
    let body = read_body(state, headers, body, ARGUMENTS_BYTES_MAX).await?;
    if body.bytes.is_empty() {
        return Ok(QueryArguments::new());
    }
    serde_json::from_slice(&body.bytes).map_err(|_| {
        RestError::new(400, "PGRST102", "Empty or invalid json")
            .hint("the body must be a JSON object of arguments")
            .into()
    })
}

fn not_callable(name: &str, given: &QueryArguments, known: &BTreeSet<String>) -> RestError {
    let given: Vec<&str> = given.keys().map(String::as_str).collect();
    let known: Vec<&str> = known.iter().map(String::as_str).collect();
    function_not_found("public", name, &given, false)
        .hint(format!("Perhaps you meant to call the function public.{name}({})", known.join(", ")))
}

/// The error for a call whose arguments, named in `given`, fit no function.
pub(super) fn function_not_found(
    schema: &str,
    name: &str,
    given: &[&str],
    tried_body: bool,
) -> RestError {
    let unnamed = if tried_body { " or with a single unnamed json/jsonb parameter" } else { "" };
    let (shown, searched) = match given.len() {
        0 => (" without parameters".to_owned(), " without parameters".to_owned()),
        1 => (format!("({})", given[0]), format!(" with parameter {}", given[0])),
        _ => {
            let given = given.join(", ");
            (format!("({given})"), format!(" with parameters {given}"))
        }
    };
    RestError::new(
        404,
        "PGRST202",
        format!("Could not find the function {schema}.{name}{shown} in the schema cache"),
    )
    .details(format!(
        "Searched for the function {schema}.{name}{searched}{unnamed}, but no matches were found \
         in the schema cache."
    ))
}

impl RowReader<'_> {
    /// Answers with rows of a stored query that is read like a collection.
    pub(super) async fn answer_view(
        &self,
        name: &str,
        stored: &StoredQuery,
        asked: UrlQuery,
    ) -> Result<Response, RestFailure> {
        if let Some(parameter) = stored.required()?.first() {
            return Err(RestError::new(
                404,
                "PGRST205",
                format!("Could not find the table 'public.{name}' in the schema cache"),
            )
            .hint(format!(
                "this stored query requires arguments: call `rpc('{name}', {{ {parameter}: .. }})`"
            ))
            .into());
        }
        self.answer_stored(name, stored, QueryArguments::new(), asked).await
    }

    /// Answers with what `asked` selects among the rows of a stored query.
    async fn answer_stored(
        &self,
        name: &str,
        stored: &StoredQuery,
        arguments: QueryArguments,
        mut asked: UrlQuery,
    ) -> Result<Response, RestFailure> {
        self.caller.meter().count_rpc(name)?;
        let (collection, query) = stored.bound(arguments, self.caller)?;
        if let Some(merged) = merge::merged(name, &query, &asked)? {
            return self.answer(&collection, merged).await;
        }
        let limit = query.rows.limit.unwrap_or(usize::MAX).min(FOUND_ROWS_MAX + 1);
        let preferences = RequestPreferences {
            form: RowFormat::Array { without_nulls: false },
            count: CountMode::None,
            ..self.preferences
        };
        let found = RowReader { preferences, ..*self }.find(&collection, query, limit).await?;
        if found.ends_early || found.shown > FOUND_ROWS_MAX {
            return Err(RestError::new(
                400,
                sqlstate::PROGRAM_LIMIT_EXCEEDED.as_str(),
                format!("the result of stored query {name} exceeds {FOUND_ROWS_MAX} rows or the size limit"),
            )
            .hint("add a narrower filter or a limit to the stored query")
            .into());
        }
        // The selected rows are a second copy.
        self.state.front().budgets().reserve_response(2 * found.text.size()).await?;
        let (at, text, offset) = (found.at, found.text.into_bytes(), asked.rows.offset);
        asked.rows.limit = Some(cap_rows(
            &self.state.catalog(),
            asked.rows.limit.unwrap_or(ROWS_MAX).min(ROWS_MAX),
        ));
        let selection = FunctionRowQuery::of(asked, self.preferences)?;
        let selected = {
            // Released before waiting for memory, which may be held by requests that need a turn.
            let _turn = turn(self.state, text.len()).await?;
            self.state.fetching(move || Ok(selection.select(&text))).await??
        };
        let selected =
            selected.ok_or_else(|| Problem::internal("expected a JSON array of rows"))?;
        let is_counted = self.preferences.count != CountMode::None;
        let found = FoundRows {
            text: selected.text.into(),
            shown: selected.shown,
            offset,
            count: is_counted.then_some(selected.matched as u64),
            ends_early: false,
            at,
        };
        found.answer(self.state, self.preferences.form, &CsvTypes::default()).await
    }
}
