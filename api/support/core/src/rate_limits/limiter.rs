//! The active rate limit rules on this node, with their counters and metrics.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};

use aerodb_engine::StateView;
use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use prometheus::{IntCounterVec, IntGauge, Opts, Registry};

use super::client::RateLimitClient;
use super::leaky_buckets::{BucketCost, LeakyBuckets};
use super::rule::{RATE_LIMITS, RateLimitRule, read_rules};
use crate::caller::state_position;
use aerodb_api_http::error::{Code, Problem};

const SECOND_NS: u64 = 1_000_000_000;

/// A rule with its name.
#[derive(Hash)]
pub(super) struct NamedRule {
    name: String,
    pub(super) rule: RateLimitRule,
}

/// Enforces the rules on one node.
pub(crate) struct RateLimiter {
    cached: ArcSwapOption<CachedRules>,
    buckets: Mutex<LeakyBuckets<RuleCost>>,
    /// Randomly keyed, so that a client cannot force a collision with another client's counter.
    hasher: RandomState,
    /// Counters use a monotonic clock: a correction of the cluster's time does not affect them.
    started: Instant,
    rejected: IntCounterVec,
    counters: IntGauge,
}

struct CachedRules {
    /// The epoch and revision at which the rules were last found unchanged.
    position: (u64, u64),
    /// The epoch, and a number that changes with every write to the rules.
    version: (u64, u64),
    rules: Arc<[NamedRule]>,
}

/// The cost of requests under one rule, in nanoseconds.
struct RuleCost {
    /// A hash of the rule and the subject: keys have a fixed size, and a changed rule starts over.
    key: u64,
    amount_ns: u64,
    capacity_ns: u64,
}

impl BucketCost for RuleCost {
    type Key = u64;

    fn key(&self) -> &u64 {
        &self.key
    }

    fn amount(&self) -> u64 {
        self.amount_ns
    }

    fn capacity(&self) -> u64 {
        self.capacity_ns
    }
}

impl RateLimiter {
    pub(crate) fn new(registry: &Registry) -> Result<Self, prometheus::Error> {
        let help = "Requests rejected by a rate limit rule.";
        let rejected = IntCounterVec::new(Opts::new("aerodb_rate_limited_total", help), &["rule"])?;
        let help = "Number of rate limit counters on this node.";
        let counters = IntGauge::new("aerodb_rate_limit_counters", help)?;
        registry.register(Box::new(rejected.clone()))?;
        registry.register(Box::new(counters.clone()))?;
        Ok(Self {
            cached: ArcSwapOption::empty(),
            buckets: Mutex::new(LeakyBuckets::default()),
            hasher: RandomState::new(),
            started: Instant::now(),
            rejected,
            counters,
        })
    }

    /// The rules in `view`; `None` if there are none.
    pub(super) fn rules(&self, view: &StateView) -> Result<Option<Arc<[NamedRule]>>, Problem> {
        let Some(collection) = view.system_collection(RATE_LIMITS.name) else { return Ok(None) };
        let (position, guard) = (state_position(view), self.cached.load());
        let cached: Option<&CachedRules> = guard.as_deref();
        let rules = match cached.filter(|cached| cached.position == position) {
            Some(cached) => cached.rules.clone(),
            None => {
                let version = (view.epoch(), view.events_mark(&collection)?);
                let rules = match cached.filter(|cached| cached.version == version) {
                    Some(cached) => cached.rules.clone(),
                    None => self.load_rules(view, cached)?,
                };
                let current = CachedRules { position, version, rules: rules.clone() };
                self.cached.store(Some(Arc::new(current)));
                rules
            }
        };
        Ok(if rules.is_empty() { None } else { Some(rules) })
    }

    /// Reads the rules, and drops the metrics of those that were deleted.
    fn load_rules(
        &self,
        view: &StateView,
        former: Option<&CachedRules>,
    ) -> Result<Arc<[NamedRule]>, Problem> {
        let rules = read_rules(view)?;
        for named in former.iter().flat_map(|former| former.rules.iter()) {
            if !rules.contains_key(&named.name) {
                // A rule that has rejected nothing has no series.
                let _ = self.rejected.remove_label_values(&[named.name.as_str()]);
            }
        }
        Ok(rules.into_iter().map(|(name, rule)| NamedRule { name, rule }).collect())
    }

    /// Counts requests of `client` against several rules, all or none.
    pub(super) fn take(
        &self,
        client: &RateLimitClient,
        requests: &[(&NamedRule, u64)],
    ) -> Result<(), Problem> {
        let costs: Vec<RuleCost> =
            requests.iter().map(|(named, count)| self.cost(client, named, *count)).collect();
        let now_ns = u64::try_from(self.started.elapsed().as_nanos()).unwrap_or(u64::MAX);
        let mut buckets = self.buckets.lock();
        let taken = buckets.take(&costs, now_ns);
        self.counters.set(i64::try_from(buckets.bucket_count()).unwrap_or(i64::MAX));
        drop(buckets);
        taken.map_err(|(wait_ns, index)| {
            self.reject(requests[index].0, Duration::from_nanos(wait_ns), "retry later")
        })
    }

    fn cost(&self, client: &RateLimitClient, named: &NamedRule, count: u64) -> RuleCost {
        let requests = u64::from(named.rule.requests.max(1));
        let interval_ns = u64::from(named.rule.period_seconds) * SECOND_NS / requests;
        RuleCost {
            key: self.hasher.hash_one((named, client.subject(named.rule.per))),
            amount_ns: interval_ns.saturating_mul(count),
            capacity_ns: interval_ns * requests,
        }
    }

    /// The 429 for a request that exceeds a rule.
    pub(super) fn reject(&self, named: &NamedRule, wait: Duration, advice: &str) -> Problem {
        let NamedRule { name, rule: RateLimitRule { requests, period_seconds, .. } } = named;
        self.rejected.with_label_values(&[name.as_str()]).inc();
        let detail = format!(
            "rate limit {name:?} of {requests} requests per {period_seconds} s exceeded: {advice}"
        );
        // Rounded up, so that a client that waits this long succeeds.
        let wait = wait + Duration::from_nanos(999_999);
        Problem::new(Code::RateLimited, detail)
            .with("rule", name.as_str())
            .with_retry_after(Some(wait))
    }
}
