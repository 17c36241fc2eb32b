//! Findings about queries: those that approach a limit, and the indexes that they lack.

use std::cmp::Reverse;

use aerodb_engine::StateView;
use aerodb_engine::view::IndexAdvice;

use super::super::slow_queries::render_index;
use super::policies::list_unindexed_policies;
use super::{AdvisorFinding, AdvisorKind, AdvisorSeverity};
use aerodb_api_core::slow_queries::{IndexDemand, NEAR_LIMIT_RATIO, QueryStatistics};
use aerodb_api_http::error::Problem;

/// A query that has used this much of a limit is critical.
const CRITICAL_LIMIT_RATIO: f64 = 0.8;
/// An index is not worth creating for fewer calls.
const ADVISED_CALLS_MIN: u64 = 3;
/// A missing index is a warning once calls read this many rows on average.
const WARNING_ROWS_MIN: u64 = 1_000;

fn describe_query(query: &QueryStatistics) -> String {
    match &query.statement {
        Some(statement) => statement.clone(),
        None if query.order.is_empty() => format!("{} {}", query.collection, query.filter),
        None => format!("{} {} ordered by {}", query.collection, query.filter, query.order),
    }
}

pub(super) fn find_near_limits(
    view: &StateView,
    queries: &[QueryStatistics],
) -> Vec<AdvisorFinding> {
    let describe = |query: &QueryStatistics| {
        let limit = query.find_application_limit().filter(|it| it.ratio() >= NEAR_LIMIT_RATIO)?;
        let remedy = match query.missing_index() {
            Some(it) => format!("Create an index on {} ({}).", it.collection, it.fields.join(", ")),
            None => "Make it read or write fewer rows in each call.".to_owned(),
        };
        let is_critical = limit.ratio() >= CRITICAL_LIMIT_RATIO;
        Some(AdvisorFinding {
            kind: AdvisorKind::QueryNearLimit,
            severity: if is_critical {
                AdvisorSeverity::Critical
            } else {
                AdvisorSeverity::Warning
            },
            object: describe_query(query),
            collection: Some(query.collection.clone()).filter(|name| !name.is_empty()),
            detail: format!(
                "A recent call used {:.0}% of the limit {} ({} of {}). Calls that exceed it fail. {remedy}",
                limit.ratio() * 100.0,
                limit.name,
                limit.used,
                limit.max
            ),
            sql: query.missing_index().and_then(|advice| render_index(view, advice)),
        })
    };
    queries.iter().filter_map(describe).collect()
}

/// One finding for each index. An index that serves several queries or policies is listed once.
pub(super) fn find_missing_indexes(
    view: &StateView,
    queries: &[QueryStatistics],
) -> Result<Vec<AdvisorFinding>, Problem> {
    let mut demands: Vec<(&IndexDemand, &QueryStatistics)> = Vec::new();
    for query in queries {
        let repeated = query.demands.iter().filter(|it| it.calls >= ADVISED_CALLS_MIN);
        demands.extend(repeated.map(|demand| (demand, query)));
    }
    demands.sort_by_key(|(demand, _)| Reverse((demand.advice.fields.len(), demand.examined)));
    let (mut findings, mut listed) = (Vec::new(), Vec::<IndexAdvice>::new());
    let mut add = |kind, severity, advice: IndexAdvice, detail: String| {
        if listed.iter().any(|other| advice.is_covered_by(other)) {
            return;
        }
        let object = format!("{} ({})", advice.collection, advice.fields.join(", "));
        let (collection, sql) = (Some(advice.collection.clone()), render_index(view, &advice));
        findings.push(AdvisorFinding { kind, severity, object, collection, detail, sql });
        listed.push(advice);
    };
    for (demand, query) in demands {
        let (calls, rows) = (demand.calls, demand.examined / demand.calls);
        let severity =
            if rows >= WARNING_ROWS_MIN { AdvisorSeverity::Warning } else { AdvisorSeverity::Info };
        let detail = format!(
            "Without this index, {calls} calls read {rows} rows on average and needed few of them. \
             The query is: {}",
            describe_query(query)
        );
        add(AdvisorKind::MissingIndex, severity, demand.advice.clone(), detail);
    }
    for (policy, advice) in list_unindexed_policies(view)? {
        let detail = format!(
            "The policy {policy} looks up the caller's rows, and no index serves that lookup. A \
             query that relies on it reads all of {}.",
            advice.collection
        );
        add(AdvisorKind::UnindexedPolicy, AdvisorSeverity::Warning, advice, detail);
    }
    Ok(findings)
}
