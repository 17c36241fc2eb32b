//! `{"$sql": "…"}`: a SQL predicate in a policy's filter.
//!
//! A parsed predicate has only its SQL text. The query layer then *binds* it to a caller and a view
//! (a snapshot of the state), through the traits in this file. A predicate is never negated, and an
//! unbound one matches nothing. Code that does not know about predicates therefore returns fewer
//! documents, never more.

use std::any::Any;
use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;

use super::{Filter, FilterCondition};
use crate::base::work::{Metering, WorkMeter};
use crate::document::json::{FieldPath, Value};
use crate::document::query_error::QueryError;

/// The maximum size of one predicate.
pub const PREDICATE_BYTES_MAX: usize = 16 << 10;

/// A SQL expression that must be true for a document.
#[derive(Clone)]
pub struct RowPredicate {
    /// The expression.
    pub(crate) source: Arc<str>,
    /// The caller that it is evaluated for, once that is known.
    pub(crate) caller: Option<Arc<dyn CallerIdentity>>,
    /// The part of the expression that depends on the row, after the caller is substituted.
    pub(crate) prepared: Option<Arc<dyn RowTest>>,
    /// Evaluates `prepared` against the snapshot that the predicate's subqueries read.
    pub(crate) evaluator: Option<Arc<dyn PredicateEvaluator>>,
}

/// The caller of a predicate. Only the query layer knows the concrete type.
pub(crate) trait CallerIdentity: Any + Send + Sync {
    /// A string that differs between callers.
    fn describe(&self) -> String;
}

/// The part of a predicate that depends on the row. It is valid for the state that it was prepared
/// in.
pub(crate) trait RowTest: Any + Send + Sync {
    /// The top-level fields that it reads.
    fn paths(&self) -> &[FieldPath];

    /// Conditions that every matching document meets, and that an index can serve.
    fn implied_conditions(&self) -> &[FilterCondition] {
        &[]
    }
}

/// Evaluates one predicate for the documents of one read.
pub(crate) trait PredicateEvaluator: Send + Sync {
    /// Whether `predicate` holds, and the work that this took. `None` after a failure.
    fn evaluate(&self, predicate: &dyn RowTest, document: &Value) -> Option<(bool, usize)>;

    /// The first failure, which also fails all later evaluations.
    fn failure(&self) -> Option<QueryError>;
}

/// The result of preparing a predicate for one caller.
pub(crate) enum PredicateOutcome {
    /// It is the same for all documents.
    Constant(bool),
    /// It depends on the document.
    PerRow(RowPredicate),
}

impl RowPredicate {
    /// A predicate that matches nothing.
    pub(crate) fn unbound(source: Arc<str>) -> Self {
        Self { source, caller: None, prepared: None, evaluator: None }
    }

    /// The fields that it reads.
    pub(super) fn paths(&self) -> &[FieldPath] {
        self.prepared.as_ref().map(|prepared| prepared.paths()).unwrap_or_default()
    }

    /// Whether the predicate is true for `document`. Halts `meter` if it is unbound or fails.
    pub(super) fn evaluate(&self, document: &Value, meter: impl Metering) -> bool {
        let bound = self.evaluator.as_deref().zip(self.prepared.as_deref());
        match bound.and_then(|(evaluator, prepared)| evaluator.evaluate(prepared, document)) {
            Some((holds, units)) => meter.allows(units) && holds,
            None => {
                meter.halt();
                false
            }
        }
    }

    /// Why an evaluation failed, if one has.
    pub(crate) fn find_failure(&self) -> Option<QueryError> {
        self.evaluator.as_ref()?.failure()
    }
}

impl PartialEq for RowPredicate {
    fn eq(&self, other: &Self) -> bool {
        let identify =
            |predicate: &Self| predicate.caller.as_ref().map(|it| Arc::as_ptr(it).addr());
        self.source == other.source && identify(self) == identify(other)
    }
}

impl fmt::Debug for RowPredicate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RowPredicate").field("source", &self.source).finish_non_exhaustive()
    }
}

impl FilterCondition {
    fn find_in_predicates<T>(&self, find: &mut dyn FnMut(&RowPredicate) -> Option<T>) -> Option<T> {
        match self {
            Self::Predicate(predicate) => find(predicate),
            Self::And(filters) | Self::Or(filters) => {
                filters.iter().find_map(|filter| filter.find_in_predicates(find))
            }
            _ => None,
        }
    }
}

impl Filter {
    /// Calls `find` on each SQL predicate, and returns the first result that is not `None`.
    pub(crate) fn find_in_predicates<T>(
        &self,
        find: &mut dyn FnMut(&RowPredicate) -> Option<T>,
    ) -> Option<T> {
        self.conditions.iter().find_map(|condition| condition.find_in_predicates(find))
    }

    /// Whether it has a SQL predicate.
    pub fn has_predicates(&self) -> bool {
        self.find_in_predicates(&mut |_| Some(())).is_some()
    }

    /// Why one of its predicates has failed, if one has. A metered evaluation reports only that it
    /// was stopped.
    pub fn find_failure(&self) -> Option<QueryError> {
        self.find_in_predicates(&mut RowPredicate::find_failure)
    }

    /// Identifies the caller that predicates are evaluated for. The printed filter omits it.
    pub fn describe_predicate_caller(&self) -> Option<String> {
        self.find_in_predicates(&mut |predicate| {
            predicate.caller.as_ref().map(|caller| caller.describe())
        })
    }

    /// Unbinds the predicates from their snapshot, so that the filter can be kept without holding
    /// that snapshot open. They match nothing until [`crate::StateView::renew_read_access`] binds
    /// them again.
    #[must_use]
    pub fn detach_predicates(self) -> Self {
        self.replace_predicates(|predicate| {
            PredicateOutcome::PerRow(RowPredicate { prepared: None, evaluator: None, ..predicate })
        })
    }

    /// Replaces each predicate with true, so that the result matches a superset of the documents.
    pub(crate) fn widen(self) -> Self {
        self.replace_predicates(|_| PredicateOutcome::Constant(true))
    }

    fn replace_predicates(self, replace: impl Fn(RowPredicate) -> PredicateOutcome) -> Self {
        if !self.has_predicates() {
            return self;
        }
        let Ok(replaced) = self.resolve_predicates::<Infallible>(&mut |it| Ok(replace(it)));
        replaced.unwrap_or_else(crate::document::filter::nothing)
    }

    /// Replaces each predicate with the result of `resolve` and folds constants. The remaining
    /// predicates are moved after the cheaper conditions. Returns `None` if no document can match.
    pub(crate) fn resolve_predicates<E>(
        self,
        resolve: &mut dyn FnMut(RowPredicate) -> Result<PredicateOutcome, E>,
    ) -> Result<Option<Self>, E> {
        let mut conditions = Vec::new();
        for condition in self.conditions {
            match condition {
                FilterCondition::Predicate(predicate) => match resolve(predicate)? {
                    PredicateOutcome::Constant(true) => {}
                    PredicateOutcome::Constant(false) => return Ok(None),
                    PredicateOutcome::PerRow(it) => {
                        if let Some(prepared) = &it.prepared {
                            conditions.extend_from_slice(prepared.implied_conditions());
                        }
                        conditions.push(FilterCondition::Predicate(it));
                    }
                },
                FilterCondition::And(filters) => {
                    for filter in filters {
                        let Some(filter) = filter.resolve_predicates(resolve)? else {
                            return Ok(None);
                        };
                        conditions.extend(filter.conditions);
                    }
                }
                FilterCondition::Or(filters) => {
                    let mut alternatives = Vec::new();
                    for filter in filters {
                        alternatives.extend(filter.resolve_predicates(resolve)?);
                    }
                    alternatives.sort_by_key(Self::has_predicates);
                    match alternatives.len() {
                        0 => return Ok(None),
                        // An empty filter is always true, and then so is the `$or`.
                        _ if alternatives.iter().any(|filter| filter.conditions.is_empty()) => {}
                        1 => conditions.extend(alternatives.remove(0).conditions),
                        _ => conditions.push(FilterCondition::Or(alternatives)),
                    }
                }
                other => conditions.push(other),
            }
        }
        conditions.sort_by_key(|it| it.find_in_predicates(&mut |_| Some(())).is_some());
        Ok(Some(Self { conditions }))
    }

    /// As [`Filter::matches_within`], where `test` evaluates the predicates.
    pub(crate) fn matches_with(
        &self,
        document: &Value,
        meter: &WorkMeter<'_>,
        test: &dyn Fn(&RowPredicate) -> Result<bool, QueryError>,
    ) -> Result<bool, QueryError> {
        // Short-circuits at the first filter that returns an error or evaluates to `decisive`.
        let find = |filters: &[Self], decisive: bool| {
            let mut results = filters.iter().map(|it| it.matches_with(document, meter, test));
            results.find(|it| !matches!(it, Ok(holds) if *holds != decisive)).transpose()
        };
        for condition in &self.conditions {
            let holds = match condition {
                FilterCondition::Predicate(predicate) => test(predicate)?,
                FilterCondition::And(filters) => find(filters, false)?.is_none(),
                FilterCondition::Or(filters) => find(filters, true)?.is_some(),
                other => meter.unless_exceeded(other.evaluate(document, meter))?,
            };
            if !holds {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
