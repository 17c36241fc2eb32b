//! Charges one request against the rate limit rules.
//!
//! A request often touches its target several times: it is checked before its body is read, reads
//! before it writes, or is retried internally. So the meter remembers what each rule was charged,
//! and charges only what a later step needs beyond that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::credential::AccessOperation;
use aerodb_proto::command::Op;
use parking_lot::Mutex;

use super::client::RateLimitClient;
use super::limiter::{NamedRule, RateLimiter};
use super::rule::RateLimitKind;
use super::writes::count_operations;
use aerodb_api_http::error::Problem;

const SELECT: &[AccessOperation] = &[AccessOperation::Select];

/// Counts one request against the rate limit rules. Clones share what was counted. The default
/// value has no rules, and allows everything.
///
/// Each `count_…` method fails with `rate_limited` if a rule is exceeded.
#[derive(Clone, Default)]
pub struct RequestMeter(Option<Arc<MeterState>>);

struct MeterState {
    limiter: Arc<RateLimiter>,
    /// The rules as they were when the request arrived.
    rules: Arc<[NamedRule]>,
    client: RateLimitClient,
    usage: Mutex<RequestUsage>,
}

#[derive(Default)]
struct RequestUsage {
    /// What each rule was charged, by its index.
    charged: BTreeMap<usize, u64>,
    /// The collection that the request writes. Reads of it count as part of the write.
    written: Option<String>,
    /// The request writes by filter, so the number of documents does not count.
    is_by_filter: bool,
}

/// One use of a target.
struct TargetAccess<'a> {
    kind: RateLimitKind,
    /// `None`: every target of this kind.
    target: Option<&'a str>,
    operations: &'a [AccessOperation],
    /// The number of documents written by ID. A request that writes none counts once.
    documents: u64,
}

impl RequestMeter {
    pub(super) fn new(
        limiter: Arc<RateLimiter>,
        rules: Arc<[NamedRule]>,
        client: RateLimitClient,
    ) -> Self {
        Self(Some(Arc::new(MeterState { limiter, rules, client, usage: Mutex::default() })))
    }

    /// Counts a read of, or a subscription to, a collection; `None` stands for all collections.
    pub fn count_read(&self, collection: Option<&str>) -> Result<(), Problem> {
        self.count_once(RateLimitKind::Collection, collection, SELECT)
    }

    /// Counts a call of a stored query.
    pub fn count_rpc(&self, name: &str) -> Result<(), Problem> {
        self.count_once(RateLimitKind::Rpc, Some(name), &[])
    }

    /// Counts a call of a function.
    pub fn count_function(&self, name: &str) -> Result<(), Problem> {
        self.count_once(RateLimitKind::Function, Some(name), &[])
    }

    /// Counts a request that may do any of `operations` to the files of a bucket.
    pub fn count_bucket(&self, name: &str, operations: &[AccessOperation]) -> Result<(), Problem> {
        self.count_once(RateLimitKind::Bucket, Some(name), operations)
    }

    /// Whether a rule would count a call of this function.
    pub fn limits_function(&self, name: &str) -> bool {
        let covers =
            |named: &NamedRule| named.rule.covers(RateLimitKind::Function, Some(name), &[]);
        self.0.as_ref().is_some_and(|state| state.rules.iter().any(covers))
    }

    /// Makes a write by filter count once, even if it is carried out document by document.
    pub fn mark_write_by_filter(&self) {
        if let Some(state) = &self.0 {
            state.usage.lock().is_by_filter = true;
        }
    }

    /// Counts the first document of a write, before the request body is read.
    pub(crate) fn count_write_start(
        &self,
        collection: &str,
        operation: AccessOperation,
    ) -> Result<(), Problem> {
        let Some(state) = &self.0 else { return Ok(()) };
        self.count_once(RateLimitKind::Collection, Some(collection), &[operation])?;
        state.usage.lock().written = Some(collection.to_owned());
        Ok(())
    }

    /// Counts the rows of a write to a table that runs as a SQL statement.
    pub fn count_sql_write(
        &self,
        collection: &str,
        operations: &[AccessOperation],
        rows: u64,
    ) -> Result<(), Problem> {
        let Some(state) = &self.0 else { return Ok(()) };
        let kind = RateLimitKind::Collection;
        state.charge(&[TargetAccess {
            kind,
            target: Some(collection),
            operations,
            documents: rows,
        }])
    }

    /// Counts each document that a command names.
    pub(crate) fn count_command(&self, op: Option<&Op>) -> Result<(), Problem> {
        let (Some(state), Some(op)) = (&self.0, op) else { return Ok(()) };
        let accesses: Vec<TargetAccess<'_>> = count_operations(op)
            .into_iter()
            .map(|((collection, operations), count)| TargetAccess {
                kind: RateLimitKind::Collection,
                target: Some(collection),
                operations,
                documents: if operations == SELECT { 0 } else { count },
            })
            .collect();
        state.charge(&accesses)
    }

    /// A meter for the next of several independent writes in one request. The first of them takes
    /// over what the request was charged so far.
    pub(crate) fn split_off(&self) -> Self {
        Self(self.0.as_ref().map(|state| {
            let usage = std::mem::take(&mut *state.usage.lock());
            Arc::new(MeterState {
                limiter: state.limiter.clone(),
                rules: state.rules.clone(),
                client: state.client.clone(),
                usage: Mutex::new(usage),
            })
        }))
    }

    fn count_once(
        &self,
        kind: RateLimitKind,
        target: Option<&str>,
        operations: &[AccessOperation],
    ) -> Result<(), Problem> {
        let Some(state) = &self.0 else { return Ok(()) };
        state.charge(&[TargetAccess { kind, target, operations, documents: 0 }])
    }
}

impl RequestUsage {
    fn is_part_of_write(&self, access: &TargetAccess<'_>) -> bool {
        access.kind == RateLimitKind::Collection
            && access.operations == SELECT
            && self.written.is_some()
            && self.written.as_deref() == access.target
    }

    /// The cost of `accesses` under a rule, or `None` if the rule covers none of them.
    fn count_against(&self, named: &NamedRule, accesses: &[TargetAccess<'_>]) -> Option<u64> {
        let documents = accesses
            .iter()
            .filter(|access| named.rule.covers(access.kind, access.target, access.operations))
            .filter(|access| !self.is_part_of_write(access))
            .map(|access| access.documents)
            .reduce(u64::saturating_add)?;
        Some(if self.is_by_filter { 1 } else { documents.max(1) })
    }
}

impl MeterState {
    fn charge(&self, accesses: &[TargetAccess<'_>]) -> Result<(), Problem> {
        let mut usage = self.usage.lock();
        let (mut due, mut totals) = (Vec::new(), Vec::new());
        for (index, named) in self.rules.iter().enumerate() {
            if !named.rule.applies_to(self.client.class) {
                continue;
            }
            let Some(total) = usage.count_against(named, accesses) else { continue };
            if total > u64::from(named.rule.requests) {
                let period = Duration::from_secs(u64::from(named.rule.period_seconds));
                let advice = format!(
                    "each of the {total} documents counts as a request; write fewer at a time"
                );
                return Err(self.limiter.reject(named, period, &advice));
            }
            let charged = usage.charged.get(&index).copied().unwrap_or(0);
            if total > charged {
                due.push((named, total - charged));
                totals.push((index, total));
            }
        }
        if !due.is_empty() {
            self.limiter.take(&self.client, &due)?;
            usage.charged.extend(totals);
        }
        Ok(())
    }
}
