//! Slow query statistics, grouped by query shape. Each node counts its own queries since it
//! started. Filter values are never recorded.

use std::collections::HashMap;
use std::time::Duration;

use aerodb_api_http::clock::now_ms;
use aerodb_engine::StateView;
use aerodb_engine::view::{AccessPath, ListQuery, PlanCandidate, QueryCost};
use aerodb_proto::Collection;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// Maximum shapes per node. A new shape evicts the one with the least total time.
const SHAPES_MAX: usize = 500;
/// Larger shapes are not tracked.
const SHAPE_BYTES_MAX: usize = 2 << 10;
/// A shape is tracked once one of its queries takes at least this long.
const SLOW: Duration = Duration::from_millis(2);
/// Histogram buckets start at 10 µs and grow by 20% each.
const DURATIONS: usize = 96;
const DURATION_MIN_MS: f64 = 0.01;
const DURATION_FACTOR: f64 = 1.2;
/// An index is recommended if at least this many documents are examined per document returned.
const LOOKED_AT_MIN: u64 = 10;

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
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct QueryStatistics {
    /// The queried collection.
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
    /// The fields of a recommended index.
    pub advised_index: Vec<String>,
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
    /// its plan is unknown and [`Self::plan`] must be called.
    pub(crate) fn count(
        &self,
        (view, collection, query): (&StateView, &Collection, &ListQuery),
        took: Duration,
        cost: Option<&QueryCost>,
    ) -> bool {
        let key = (collection.id, query.shape_hash());
        let index_fingerprint = view.index_fingerprint(collection);
        if let Some(known) = self.0.lock().get_mut(&key) {
            known.statistics.now.add(took, cost);
            let is_planned = known.index_fingerprint == index_fingerprint;
            known.index_fingerprint = index_fingerprint;
            return !is_planned;
        }
        if took < SLOW {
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
            plan: String::new(),
            planned_ms: 0,
            advised_index: Vec::new(),
            now: QueryTimes::default(),
            before: None,
            plan_before: String::new(),
        };
        statistics.now.add(took, cost);
        let mut shapes = self.0.lock();
        if shapes.len() >= SHAPES_MAX {
            let time = |(_, shape): &(&(u32, u64), &CountedShape)| shape.statistics.now.total_ms;
            let least = shapes.iter().min_by(|one, other| time(one).total_cmp(&time(other)));
            if let Some(least) = least.map(|(key, _)| *key) {
                shapes.remove(&least);
            }
        }
        shapes.insert(key, CountedShape { statistics, index_fingerprint });
        true
    }

    /// Determines the current plan for this query's shape. This may read from disk.
    pub(crate) fn plan(&self, view: &StateView, collection: &Collection, query: &ListQuery) {
        let plan = plan_of(view, collection, query);
        let advised = query.advised_index();
        let is_there = view.has_index_on(collection, &advised);
        let mut shapes = self.0.lock();
        let Some(shape) = shapes.get_mut(&(collection.id, query.shape_hash())) else { return };
        let known = &mut shape.statistics;
        known.advised_index = if is_there { Vec::new() } else { advised };
        if known.plan == plan {
            return;
        }
        if !known.plan.is_empty() {
            known.before = Some(std::mem::take(&mut known.now));
            known.plan_before = std::mem::take(&mut known.plan);
        }
        (known.plan, known.planned_ms) = (plan, now_ms());
    }

    /// Returns this node's statistics, without recommending indexes that already exist in `view`.
    pub fn all(&self, view: &StateView) -> Vec<QueryStatistics> {
        let mut all: Vec<QueryStatistics> =
            self.0.lock().values().map(|shape| shape.statistics.clone()).collect();
        for query in &mut all {
            let collection = view.collection(&query.collection);
            if collection.is_some_and(|found| view.has_index_on(&found, &query.advised_index)) {
                query.advised_index.clear();
            }
        }
        all
    }
}

impl QueryStatistics {
    /// Adds another node's statistics for the same shape. If that node has not run the query since
    /// the indexes changed, they count toward the previous plan.
    pub fn merge(&mut self, mut other: Self) {
        if self.planned_ms < other.planned_ms {
            std::mem::swap(self, &mut other);
        }
        if self.plan == other.plan {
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

    /// The recommended index, if one would help.
    pub fn missing_index(&self) -> Option<&[String]> {
        let wastes = self.now.examined >= LOOKED_AT_MIN * self.now.returned.max(self.now.calls);
        let is_advised = wastes && !self.advised_index.is_empty();
        is_advised.then_some(self.advised_index.as_slice())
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
            advised_index: Vec::new(),
            now: times(now),
            before: before.map(times),
            plan_before: before.map(|_| "scan".to_owned()).unwrap_or_default(),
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
