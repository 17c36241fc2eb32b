//! Slow query statistics, grouped by query shape. Each node counts the document queries and the SQL
//! that it has run since it started, so the leader counts all writes. Values are never recorded.
//!
//! A *shape* is a query without its values. Each shape has timings under its current and previous
//! plans, suggested indexes, and the limit that it came closest to exceeding.

mod sql_shapes;

use std::collections::HashMap;
use std::time::{Duration, Instant};

use aerodb_api_http::clock::now_ms;
use aerodb_engine::sql::{LimitUse, SqlObserver, SqlOrigin, SqlTrace};
use aerodb_engine::view::{AccessPath, IndexAdvice, ListQuery, PlanCandidate, QueryCost};
use aerodb_engine::{Catalog, StateView};
use aerodb_proto::Collection;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Maximum shapes per node. A new shape evicts the least important one.
const SHAPES_MAX: usize = 500;
/// Larger filters are not tracked, and longer statements are truncated.
const SHAPE_BYTES_MAX: usize = 2 << 10;
/// A shape is tracked once one of its queries takes at least this long, or lacks an index.
const SLOW: Duration = Duration::from_millis(2);
/// Histogram buckets start at 10 µs and grow by 20% each.
const DURATIONS: usize = 96;
const DURATION_MIN_MS: f64 = 0.01;
const DURATION_FACTOR: f64 = 1.2;
/// Maximum suggested indexes per shape.
const DEMANDS_MAX: usize = 4;
/// A query that uses this much of a limit is approaching it.
pub const NEAR_LIMIT_RATIO: f64 = 0.5;
/// How long the use of a limit counts toward the metric, and how long it is listed.
const LIMIT_METRIC_MS: u64 = 3_600_000;
const LIMIT_LISTED_MS: u64 = 24 * LIMIT_METRIC_MS;
/// Takes the place of a collection ID in the keys of SQL shapes.
const SQL_KEY: u32 = u32::MAX;

/// What has run a query.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum QueryKind {
    /// A native query, or a `/rest/v1` request that needs no SQL.
    #[default]
    Documents,
    /// A `/rest/v1` request that runs as SQL.
    Rest,
    /// Statements of an operator.
    Sql,
    /// A scheduled job that writes.
    Job,
    /// A call of a SQL function.
    Function,
    /// The triggers, checks and cascades of a write.
    Write,
}

/// The limit that a recent call came closest to.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct QueryLimitUse {
    /// The name of the limit.
    pub name: String,
    /// The amount used.
    pub used: u64,
    /// The amount above which a call fails.
    pub max: u64,
    /// When the call ended, in milliseconds since the Unix epoch.
    at_ms: u64,
}

impl QueryLimitUse {
    /// The fraction used.
    pub fn ratio(&self) -> f64 {
        self.used as f64 / self.max.max(1) as f64
    }

    fn is_within(&self, period_ms: u64) -> bool {
        now_ms().saturating_sub(self.at_ms) < period_ms
    }
}

/// An index that the calls of one shape have lacked.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct IndexDemand {
    /// The index.
    pub advice: IndexAdvice,
    /// The number of those calls.
    pub calls: u64,
    /// The rows that they read from its collection.
    pub examined: u64,
}

/// Timing statistics for one query shape.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct QueryTimes {
    /// The number of queries.
    pub calls: u64,
    /// Their total duration.
    pub total_ms: f64,
    /// A histogram of their durations.
    durations: Vec<u64>,
    /// The number of documents examined, where known.
    pub examined: u64,
    /// The number of documents or groups returned.
    pub returned: u64,
}

impl QueryTimes {
    fn add(&mut self, took: Duration, cost: Option<&QueryCost>) {
        let ms = took.as_secs_f64() * 1e3;
        self.calls += 1;
        self.total_ms += ms;
        self.durations.resize(DURATIONS, 0);
        let place = ((ms / DURATION_MIN_MS).max(1.0).ln() / DURATION_FACTOR.ln()).ceil() as usize;
        self.durations[place.min(DURATIONS - 1)] += 1;
        if let Some(cost) = cost {
            self.examined += cost.examined;
            self.returned += cost.returned;
        }
    }

    /// Adds another node's statistics.
    pub fn merge(&mut self, other: &Self) {
        self.calls += other.calls;
        self.total_ms += other.total_ms;
        self.examined += other.examined;
        self.returned += other.returned;
        self.durations.resize(DURATIONS, 0);
        for (own, other) in self.durations.iter_mut().zip(&other.durations) {
            *own += other;
        }
    }

    /// The 99th percentile duration, accurate to 20%.
    pub fn p99_ms(&self) -> f64 {
        let rank = (self.calls as f64 * 0.99).ceil() as u64;
        let mut below = 0;
        let place = self.durations.iter().position(|count| {
            below += count;
            below >= rank
        });
        DURATION_MIN_MS * DURATION_FACTOR.powi(place.unwrap_or(0) as i32)
    }
}

/// One node's statistics for one query shape.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct QueryStatistics {
    /// The origin of the query.
    pub kind: QueryKind,
    /// The SQL without its literals, or the function or write that has run SQL.
    pub statement: Option<String>,
    /// Suggested indexes.
    pub demands: Vec<IndexDemand>,
    /// The limit that a recent call came closest to.
    pub limit: Option<QueryLimitUse>,
    /// For SQL, the catalog revision of the latest call.
    catalog_revision: Option<u64>,
    /// The queried collection. For SQL, the one from which it reads the most rows.
    pub collection: String,
    /// The filter, with `?` for each value.
    pub filter: String,
    /// The sort order. Empty means by ID.
    pub order: String,
    /// The grouping fields.
    pub group_by: Vec<String>,
    /// The current plan, such as `scan` or `index by_owner`.
    pub plan: String,
    /// When the current plan was first seen, in milliseconds since the Unix epoch.
    planned_ms: u64,
    /// Statistics under the current plan.
    pub now: QueryTimes,
    /// Statistics under the previous plan.
    pub before: Option<QueryTimes>,
    /// The previous plan.
    pub plan_before: String,
}

struct CountedShape {
    statistics: QueryStatistics,
    /// Identifies the indexes that existed when the plan was chosen.
    index_fingerprint: u64,
}

/// The queries of this node, by shape.
#[derive(Default)]
pub struct SlowQueries(Mutex<HashMap<(u32, u64), CountedShape>>);

impl SlowQueries {
    /// Records a completed query if it was slow or its shape is already tracked. Returns true if
    /// its plan is unknown and [`Self::plan`] must be called. `measured` has its cost and timeout.
    pub(crate) fn count(
        &self,
        (view, collection, query): (&StateView, &Collection, &ListQuery),
        took: Duration,
        measured: Option<(&QueryCost, Duration)>,
    ) -> bool {
        let key = (collection.id, query.shape_hash());
        let index_fingerprint = view.index_fingerprint(collection);
        let advice = measured.and_then(|(cost, _)| view.suggest_index(collection, query, cost));
        let record = |statistics: &mut QueryStatistics| {
            statistics.now.add(took, measured.map(|(cost, _)| cost));
            let Some((cost, timeout)) = measured else { return };
            let (used, max) = (took.as_millis() as u64, timeout.as_millis() as u64);
            statistics.record_limit(LimitUse { name: "timeout_ms", used, max });
            if let Some(advice) = &advice {
                statistics.add_demand(advice, 1, cost.examined);
            }
        };
        if let Some(known) = self.0.lock().get_mut(&key) {
            record(&mut known.statistics);
            let is_planned = known.index_fingerprint == index_fingerprint;
            known.index_fingerprint = index_fingerprint;
            return !is_planned;
        }
        if took < SLOW && advice.is_none() {
            return false;
        }
        let shape = query.shape();
        if shape.filter.len() + shape.order.len() > SHAPE_BYTES_MAX {
            return false;
        }
        let mut statistics = QueryStatistics {
            collection: collection.name.clone(),
            filter: shape.filter,
            order: shape.order,
            group_by: shape.group_by,
            ..QueryStatistics::default()
        };
        record(&mut statistics);
        self.insert_shape(key, CountedShape { statistics, index_fingerprint });
        true
    }

    fn insert_shape(&self, key: (u32, u64), shape: CountedShape) {
        let mut shapes = self.0.lock();
        if shapes.len() >= SHAPES_MAX {
            let least = shapes.iter().min_by_key(|(_, shape)| shape.statistics.rank_retention());
            if let Some(least) = least.map(|(key, _)| *key) {
                shapes.remove(&least);
            }
        }
        shapes.insert(key, shape);
    }

    /// Determines the current plan for this query's shape. This may read from disk.
    pub(crate) fn plan(&self, view: &StateView, collection: &Collection, query: &ListQuery) {
        let plan = plan_of(view, collection, query);
        if let Some(shape) = self.0.lock().get_mut(&(collection.id, query.shape_hash())) {
            shape.statistics.set_plan(plan);
        }
    }

    /// Returns this node's statistics.
    pub fn all(&self) -> Vec<QueryStatistics> {
        let mut all: Vec<QueryStatistics> =
            self.0.lock().values().map(|shape| shape.statistics.clone()).collect();
        for query in &mut all {
            query.limit.take_if(|limit| !limit.is_within(LIMIT_LISTED_MS));
        }
        all
    }

    /// The largest fraction of a limit that an application's query has used in the last hour.
    pub fn measure_limit_ratio(&self) -> f64 {
        let shapes = self.0.lock();
        let limits = shapes.values().filter_map(|shape| shape.statistics.find_application_limit());
        let recent = limits.filter(|limit| limit.is_within(LIMIT_METRIC_MS));
        recent.map(QueryLimitUse::ratio).fold(0.0, f64::max)
    }
}

impl SqlObserver for SlowQueries {
    fn read_clock(&self) -> Instant {
        Instant::now()
    }

    fn record_sql(&self, catalog: &Catalog, origin: SqlOrigin<'_>, trace: &SqlTrace) {
        let (took, key) = (trace.started.elapsed(), (SQL_KEY, sql_shapes::hash_origin(origin)));
        if let Some(known) = self.0.lock().get_mut(&key) {
            known.statistics.add_trace(catalog.revision, took, trace);
            return;
        }
        let is_near_limit = trace.limit.is_some_and(|limit| limit.ratio() >= NEAR_LIMIT_RATIO);
        if took < SLOW && !is_near_limit && trace.scans.iter().all(|scan| scan.advice.is_none()) {
            return;
        }
        let mut statistics = QueryStatistics {
            kind: sql_shapes::classify_origin(origin),
            statement: Some(sql_shapes::describe_origin(origin)),
            filter: "{}".to_owned(),
            ..QueryStatistics::default()
        };
        statistics.add_trace(catalog.revision, took, trace);
        self.insert_shape(key, CountedShape { statistics, index_fingerprint: 0 });
    }
}

impl QueryStatistics {
    /// The lowest rank is evicted first. Any caller can create shapes of reads, which must not
    /// displace a warning about a limit.
    fn rank_retention(&self) -> (bool, bool, u64) {
        let is_near_limit = self
            .limit
            .as_ref()
            .is_some_and(|it| it.ratio() >= NEAR_LIMIT_RATIO && it.is_within(LIMIT_LISTED_MS));
        let is_defined =
            matches!(self.kind, QueryKind::Write | QueryKind::Function | QueryKind::Job);
        (is_near_limit, is_near_limit && is_defined, (self.now.total_ms * 1e3) as u64)
    }

    /// Starts new statistics if the plan has changed.
    fn set_plan(&mut self, plan: String) {
        if self.plan == plan {
            return;
        }
        if !self.plan.is_empty() {
            self.before = Some(std::mem::take(&mut self.now));
            self.plan_before = std::mem::take(&mut self.plan);
            (self.demands, self.limit) = (Vec::new(), None);
        }
        (self.plan, self.planned_ms) = (plan, now_ms());
    }

    fn add_trace(&mut self, catalog_revision: u64, took: Duration, trace: &SqlTrace) {
        // A SQL call's scans depend on its values, so only a catalog change starts a new plan.
        // Otherwise the description is replaced when a call reads more rows than all earlier calls
        // together. A call that skips the most expensive table cannot start a new plan.
        let is_comparable = self.collection.is_empty()
            || trace.scans.iter().any(|scan| scan.collection == self.collection);
        let has_new_catalog = is_comparable && self.catalog_revision < Some(catalog_revision);
        if has_new_catalog || trace.examined > self.now.examined {
            let plan = sql_shapes::describe_plan(trace);
            if has_new_catalog {
                self.catalog_revision = Some(catalog_revision);
                self.set_plan(plan);
            } else {
                self.plan = plan;
            }
            let largest = trace.scans.iter().max_by_key(|scan| scan.examined);
            self.collection = largest.map(|scan| scan.collection.clone()).unwrap_or_default();
        }
        let (examined, returned) = (trace.examined, trace.returned);
        self.now.add(took, Some(&QueryCost { examined, returned, ..QueryCost::default() }));
        if let Some(limit) = trace.limit {
            self.record_limit(limit);
        }
        for scan in &trace.scans {
            if let Some(advice) = &scan.advice {
                self.add_demand(advice, 1, scan.examined);
            }
        }
    }

    fn add_demand(&mut self, advice: &IndexAdvice, calls: u64, examined: u64) {
        if let Some(known) = self.demands.iter_mut().find(|known| known.advice == *advice) {
            known.calls += calls;
            known.examined += examined;
        } else if self.demands.len() < DEMANDS_MAX {
            self.demands.push(IndexDemand { advice: advice.clone(), calls, examined });
        }
    }

    /// Records the highest recent usage of a limit. A near-limit sample is kept for longer, unless
    /// another near-limit sample follows.
    fn record_limit(&mut self, limit: LimitUse) {
        let is_kept = |known: &QueryLimitUse| {
            let is_only_warning =
                known.ratio() >= NEAR_LIMIT_RATIO && limit.ratio() < NEAR_LIMIT_RATIO;
            // Renewing it early keeps the metric up while the calls continue.
            let period_ms = if is_only_warning { LIMIT_LISTED_MS } else { LIMIT_METRIC_MS / 2 };
            known.ratio() >= limit.ratio() && known.is_within(period_ms)
        };
        if !self.limit.as_ref().is_some_and(is_kept) {
            let LimitUse { name, used, max } = limit;
            self.limit = Some(QueryLimitUse { name: name.to_owned(), used, max, at_ms: now_ms() });
        }
    }

    /// The limit usage, except for an operator's statement, whose failure affects no user.
    pub fn find_application_limit(&self) -> Option<&QueryLimitUse> {
        self.limit.as_ref().filter(|_| self.kind != QueryKind::Sql)
    }

    /// Adds another node's statistics for the same shape. If that node has not run the query since
    /// the indexes changed, they count toward the previous plan.
    pub fn merge(&mut self, mut other: Self) {
        if self.planned_ms < other.planned_ms {
            std::mem::swap(self, &mut other);
        }
        let has_same_catalog =
            self.catalog_revision.is_some() && self.catalog_revision == other.catalog_revision;
        let has_same_plan = self.plan == other.plan || has_same_catalog;
        // The use of a limit under another plan is listed while that node's alert fires.
        other.limit.take_if(|limit| !has_same_plan && !limit.is_within(LIMIT_METRIC_MS));
        let ratio = |query: &Self| query.limit.as_ref().map(QueryLimitUse::ratio);
        if ratio(self) < ratio(&other) {
            self.limit = other.limit.take();
        }
        if has_same_plan {
            for demand in &other.demands {
                self.add_demand(&demand.advice, demand.calls, demand.examined);
            }
            self.now.merge(&other.now);
        } else {
            self.plan_before.clone_from(&other.plan);
            self.before.get_or_insert_default().merge(&other.now);
        }
        if let Some(before) = &other.before {
            self.before.get_or_insert_default().merge(before);
            if self.plan_before.is_empty() {
                self.plan_before = other.plan_before;
            }
        }
    }

    /// The suggested index that would save the most rows.
    pub fn missing_index(&self) -> Option<&IndexAdvice> {
        self.demands.iter().max_by_key(|demand| demand.examined).map(|demand| &demand.advice)
    }
}

/// Summarizes a query's plan.
fn plan_of(view: &StateView, collection: &Collection, query: &ListQuery) -> String {
    let plan = view.explain(collection, query, false, &|| false);
    let chosen = plan.ok().and_then(|plan| plan.candidates.into_iter().find(|way| way.chosen));
    chosen.map(|PlanCandidate { path, .. }| path_text(&path)).unwrap_or_default()
}

fn path_text(path: &AccessPath) -> String {
    let all =
        |ways: &[AccessPath], word: &str| ways.iter().map(path_text).collect::<Vec<_>>().join(word);
    match path {
        AccessPath::Scan => "scan".to_owned(),
        AccessPath::Ids => "ids".to_owned(),
        AccessPath::Index(name) => format!("index {name}"),
        AccessPath::Intersection(ways) => all(ways, " and "),
        AccessPath::Union(ways) => all(ways, " or "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_of_nodes_are_added_by_their_plan() {
        let times = |calls: u64| QueryTimes { calls, ..QueryTimes::default() };
        let node = |plan: &str, planned_ms: u64, now: u64, before: Option<u64>| QueryStatistics {
            collection: "notes".into(),
            filter: "{}".into(),
            order: String::new(),
            group_by: Vec::new(),
            plan: plan.into(),
            planned_ms,
            now: times(now),
            before: before.map(times),
            plan_before: before.map(|_| "scan".to_owned()).unwrap_or_default(),
            ..QueryStatistics::default()
        };
        let nodes = [("scan", 1, 5, None), ("index a", 9, 3, Some(7)), ("index a", 8, 2, Some(1))];
        let mut nodes = nodes.map(|(plan, ms, now, before)| node(plan, ms, now, before));
        for _ in 0..nodes.len() {
            nodes.rotate_left(1);
            let [mut all, second, third] = nodes.clone();
            all.merge(second);
            all.merge(third);
            assert_eq!((&*all.plan, &*all.plan_before), ("index a", "scan"));
            assert_eq!((all.now.calls, all.before.unwrap().calls), (5, 13));
        }
    }

    #[test]
    fn slower_reads_do_not_evict_a_warning() {
        let queries = SlowQueries::default();
        let mut statistics = QueryStatistics { kind: QueryKind::Write, ..Default::default() };
        statistics.record_limit(LimitUse { name: "steps_max", used: 3, max: 4 });
        queries.insert_shape((SQL_KEY, 0), CountedShape { statistics, index_fingerprint: 0 });
        for shape in 0..=SHAPES_MAX as u64 {
            let mut statistics = QueryStatistics::default();
            statistics.now.add(Duration::from_secs(1), None);
            queries.insert_shape((1, shape), CountedShape { statistics, index_fingerprint: 0 });
        }
        assert_eq!((queries.all().len(), queries.measure_limit_ratio()), (SHAPES_MAX, 0.75));
    }

    #[test]
    fn query_times_have_a_p99_to_a_fifth() {
        let (mut one, mut other) = (QueryTimes::default(), QueryTimes::default());
        (0..990).for_each(|_| one.add(Duration::from_millis(3), None));
        (0..10).for_each(|_| other.add(Duration::from_millis(500), None));
        assert!((3.0..3.6).contains(&one.p99_ms()), "{}", one.p99_ms());
        other.add(Duration::from_millis(500), None);
        one.merge(&other);
        assert!((500.0..600.0).contains(&one.p99_ms()), "{}", one.p99_ms());
        assert_eq!(one.calls, 1_001);
    }
}
