//! Delayed jobs: invocations of a function or webhook at a later time.
//! [`aerodb_engine::delayed_jobs`] describes how they are stored, and why a cancelled job cannot
//! run.
//!
//! - `routes`: `/admin/jobs`
//! - `dispatcher`: starts the jobs that are due; `attempt`: one invocation
//! - `metrics`: series for `/metrics`

pub(super) mod attempt;
pub(super) mod dispatcher;
mod metrics;
pub(super) mod routes;

use aerodb_api_http::error::Problem;
use aerodb_engine::StateView;
use aerodb_engine::filter::Filter;
use aerodb_engine::json::Value;
use aerodb_engine::order::SortOrder;
use aerodb_engine::prepare::SystemCollection;
use aerodb_engine::view::ListQuery;

/// The query for the first `limit` pending jobs, in the order in which they are due, whose
/// position satisfies a comparison.
fn build_pending_query(
    target: Option<&str>,
    (operator, position): (&str, &str),
    limit: usize,
) -> Result<ListQuery, Problem> {
    let comparison = Value::Object(vec![(operator.to_owned(), position.into())]);
    let mut conditions = vec![("position".to_owned(), comparison)];
    conditions.extend(target.map(|target| ("target".to_owned(), Value::from(target))));
    let filter = Filter::parse(&Value::Object(conditions)).map_err(Problem::internal)?;
    let order = SortOrder::parse("position").map_err(Problem::internal)?;
    Ok(ListQuery { filter: Some(filter), order, ..ListQuery::of(limit) })
}

/// The number of jobs in `queue`, and their size in bytes.
fn measure_queue(view: &StateView, queue: &SystemCollection) -> Result<(u64, u64), Problem> {
    let Some(collection) = view.system_collection(queue.name) else { return Ok((0, 0)) };
    let stats = view.stats(&collection)?;
    Ok((stats.documents, stats.bytes))
}
