//! `/rest/v1/rpc/{name}` for SQL functions.
//!
//! `arguments` chooses the overload, `settings` describes the request to the function, and
//! `results` applies the query string to what it returns.

mod arguments;
mod response_settings;
mod results;

use aerodb_engine::Catalog;
use aerodb_engine::sql::interpreter::SqlFunction;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::{SqlSchema, to_failure};
use aerodb_proto as proto;
use axum::extract::Request;
use axum::response::Response;
use bytes::Bytes;
use http::Method;
use http::request::Parts;

use self::arguments::CallArguments;
use self::response_settings::apply_response_settings;
use self::results::{CallSite, ResultQuery};
use crate::error::{RestError, RestFailure};
use crate::profiles::{check_exposed, get_schema, resolve_embedded};
use crate::request::{RequestPreferences, UrlQuery, find_time_zone, freshness};
use crate::settings::{AggregateSource, check_aggregates};
use aerodb_api_core::caller::{Caller, RouteAccess};
use aerodb_api_core::request::as_of;
use aerodb_api_core::request::authenticate::authorize_request;
use aerodb_api_core::request::body::read_body;
pub(super) use aerodb_api_core::request::sql_settings::describe_request;
use aerodb_api_core::sql::{EXPOSED_SCHEMA, SqlMode, SqlRequest, run_sql};
use aerodb_api_core::state::{ApiState, Freshness, FreshnessMode};
use aerodb_api_http::budget::mark_read_only;
use aerodb_api_http::error::Problem;
use aerodb_api_http::route::record_function;

/// The maximum size of a request body.
const ARGUMENTS_BYTES_MAX: usize = 1 << 20;

/// Whether this node knows a SQL function that `rpc(name)` refers to.
pub(super) fn is_defined(state: &ApiState, name: &str) -> bool {
    state.catalog().sql().has_function(EXPOSED_SCHEMA, name)
}

/// Responds to `rpc(name, arguments)`.
pub(super) async fn call(
    state: &ApiState,
    name: &str,
    request: Request,
) -> Result<Response, RestFailure> {
    if is_defined(state, name) {
        record_function(name);
    }
    let (mut parts, body) = request.into_parts();
    let (_permit, caller) =
        authorize_request(state, &parts.headers, &parts.extensions, RouteAccess::OPEN).await?;
    if ![Method::GET, Method::HEAD, Method::POST].contains(&parts.method) {
        let message = format!("Cannot use the {} method on RPC", parts.method);
        return Err(RestError::new(405, "PGRST101", message).into());
    }
    caller.meter().count_rpc(name)?;
    as_of::resolve_header(state, &mut parts.headers).await?;
    let body = read_body(state, &parts.headers, body, ARGUMENTS_BYTES_MAX).await?;
    let call = SqlCall { state, caller: &caller, name, parts: &parts, body: &body.bytes };
    call.respond().await.map_err(|failure| failure.for_caller(&caller))
}

/// One request to call a function.
struct SqlCall<'a> {
    state: &'a ApiState,
    caller: &'a Caller,
    name: &'a str,
    parts: &'a Parts,
    body: &'a Bytes,
}

/// A call whose overload and query string have been validated.
struct PlannedCall {
    arguments: Bytes,
    site: CallSite,
    query: ResultQuery,
}

impl SqlCall<'_> {
    async fn respond(&self) -> Result<Response, RestFailure> {
        let Self { state, caller, name, parts, body } = *self;
        let (given, mut freshness) =
            (CallArguments::read(parts, body)?, freshness(&parts.headers)?);
        let is_post = parts.method == Method::POST;
        // A write is ordered by the leader, so it is planned without waiting for a current view.
        let early = if is_post { self.plan(&state.catalog(), &given).ok() } else { None };
        let planned = match early.filter(|planned| planned.site != CallSite::Local) {
            Some(planned) => planned,
            None => {
                let current = Freshness { as_of: None, ..freshness };
                let (view, _) = state.read(caller, current.consistency()).await?;
                freshness.mode = FreshnessMode::Session { min_revision: view.revision() };
                self.plan(&state.catalog(), &given)?
            }
        };
        let (schema, name) = (get_schema(parts).to_owned(), name.to_owned());
        let time_zone = find_time_zone(&parts.headers);
        let path = format!("/rpc/{name}");
        let settings = describe_request(caller, parts, &path, time_zone);
        let call = proto::RunSql {
            call: Some(proto::SqlCall { schema, name, arguments: planned.arguments }),
            settings: settings.into_iter().collect(),
            ..Default::default()
        };
        let described = (time_zone.is_some() || state.catalog().sql().reads_request())
            .then(|| caller.clone().with_request_settings(call.settings.clone()));
        let sql = planned.query.prepare(state, described.as_ref().unwrap_or(caller), &call).await?;
        let request = SqlRequest {
            mode: if is_post && planned.site != CallSite::Local {
                SqlMode::Inferred
            } else {
                SqlMode::ReadOnly
            },
            freshness,
            idempotency: crate::profiles::build_idempotency_key(parts, body)?,
            ..SqlRequest::new(sql)
        };
        let outcome = run_sql(state, caller, request).await?;
        let is_write = outcome.is_write;
        let first = outcome.results.results.first();
        let changes = first.map(|it| it.response_settings.clone()).unwrap_or_default();
        let response = planned.query.respond(state, caller, &call, outcome).await;
        let response = response.and_then(|it| apply_response_settings(it, &changes));
        if is_write {
            response.map_err(RestFailure::after_write)
        } else {
            response.map(mark_read_only)
        }
    }

    /// Whether the call must see the locks of connections, which the leader keeps.
    fn needs_locks(&self, catalog: &Catalog, function: &SqlFunction) -> bool {
        self.parts.method == Method::POST && catalog.sql().catalog().can_call_lock(function)
    }

    fn plan(&self, catalog: &Catalog, given: &CallArguments) -> Result<PlannedCall, RestFailure> {
        let (schema, headers) = (catalog.sql(), &self.parts.headers);
        let selected = get_schema(self.parts);
        check_exposed(catalog, selected)?;
        let mut asked = UrlQuery::of_request(given.row_parameters.clone(), headers)?;
        resolve_embedded(catalog, selected, &mut asked.items)?;
        check_aggregates(catalog, &asked.items, || AggregateSource::Sql)?;
        let preferences = RequestPreferences::of(headers);
        let (function, arguments) =
            given.choose_overload(schema.catalog(), selected, self.name).map_err(|error| {
                report_broken(schema, selected, self.name)
                    .map_or(RestFailure::Refused(error), RestFailure::Problem)
            })?;
        let can_write = schema.catalog().can_call_write(function);
        let site = if !can_write && !self.needs_locks(catalog, function) {
            CallSite::Local
        } else {
            CallSite::Leader
        };
        let query = ResultQuery::plan(catalog, self.caller, function, asked, preferences, site)?;
        Ok(PlannedCall { arguments, site, query })
    }
}

/// The error for a stored function that this version cannot compile, and that no call matches.
fn report_broken(compiled: &SqlSchema, schema: &str, name: &str) -> Option<Problem> {
    let (schema, name) = (schema.to_owned(), name.to_owned());
    let call = proto::SqlCall { schema, name, ..Default::default() };
    let error = compiled
        .find_function(&call)
        .err()
        .filter(|error| error.code == sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE)?;
    Some(to_failure(&error).into())
}
